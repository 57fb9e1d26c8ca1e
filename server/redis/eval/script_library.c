/* server/redis/eval/script_library.c - the Lua libraries available to scripts.
 * Functions that reach outside the Lua state are removed, and potentially slow
 * functions charge their work first. */
#include "server/redis/eval/script.h"

#include <lualib.h>
#include <math.h>

enum {
    PATTERN_WORK_STEP = 6,   /* A step runs twice: in the estimate and in Lua. */
    PATTERN_STEPS_MATCH = 8, /* Per match, excluding its replacement. */
};

#define GLOBALS_TEMPLATE "globals" /* In Lua's registry. */

/* Calls the wrapped function with the wrapper's arguments. */
static int call_wrapped(lua_State *lua)
{
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, lua_gettop(lua) - 1, LUA_MULTRET);
    return lua_gettop(lua);
}

/* Wraps the functions of the same names in the table on top of the stack. */
static void wrap_all(lua_State *lua, const luaL_Reg *wrappers)
{
    for (; wrappers->name != NULL; wrappers++) {
        lua_getfield(lua, -1, wrappers->name);
        lua_pushcclosure(lua, wrappers->func, 1);
        lua_setfield(lua, -2, wrappers->name);
    }
}

/* Opens a library into a new table. With a table that it has seen, the script could
 * capture functions before they are wrapped. */
static void open_with(lua_State *lua, lua_CFunction open)
{
    lua_pushnil(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, "_LOADED");
    lua_pushcfunction(lua, open);
    lua_call(lua, 0, 1);
}

/* ---- string ---- */

static struct kv_bytes text_arg(lua_State *lua, int index)
{
    (void)luaL_checkstring(lua, index);
    return script_text(lua, index);
}

static size_t offset_arg(lua_State *lua, size_t len)
{
    lua_Integer at = luaL_optinteger(lua, 3, 1);

    /* Lua counts from 1, or from the end if the position is negative. */
    if (at < 0) {
        at += (lua_Integer)len;
    } else {
        at--;
    }
    return at < 0 ? 0 : KV_MIN((size_t)at, len);
}

static void pattern_spend(lua_State *lua, struct kv_bytes pattern, size_t from,
                          uint32_t each)
{
    script_spend(lua, PATTERN_WORK_STEP *
                          script_pattern_steps(pattern, text_arg(lua, 1), from, each,
                                               EVAL_WORK_MAX / PATTERN_WORK_STEP));
}

static int string_match(lua_State *lua)
{
    pattern_spend(lua, text_arg(lua, 2), offset_arg(lua, text_arg(lua, 1).len), 0);
    return call_wrapped(lua);
}

/* Searches for plain text in linear time; Lua would compare at every offset. */
static int string_find(lua_State *lua)
{
    struct kv_bytes text = text_arg(lua, 1), part = text_arg(lua, 2);
    size_t from = offset_arg(lua, text.len);
    const uint8_t *at;

    if (lua_toboolean(lua, 4) == 0 &&
        strpbrk((const char *)part.data, "^$*+?.([%-") != NULL) {
        return string_match(lua);
    }
    at = memmem(text.data + from, text.len - from, part.data, part.len);
    script_spend(lua,
                 part.len + (at == NULL ? text.len : (size_t)(at - text.data)) - from);
    if (at == NULL) {
        lua_pushnil(lua);
        return 1;
    }
    lua_pushinteger(lua, at - text.data + 1);
    lua_pushinteger(lua, at - text.data + (lua_Integer)part.len);
    return 2;
}

/* Each match costs the length of the replacement, even if that expands to nothing. */
static int string_gsub(lua_State *lua)
{
    size_t each = 3 * (size_t)PATTERN_STEPS_MATCH;

    if (lua_type(lua, 3) == LUA_TSTRING) {
        each = script_text(lua, 3).len;
    }
    pattern_spend(lua, text_arg(lua, 2), 0, PATTERN_STEPS_MATCH + 2 * (uint32_t)each);
    return call_wrapped(lua);
}

static int string_gmatch(lua_State *lua)
{
    int top = lua_gettop(lua);
    const char *pattern = luaL_checkstring(lua, 2);

    /* In gmatch, ^ is an ordinary character. */
    lua_pushstring(lua, pattern[0] == '^' ? "%" : "");
    lua_pushvalue(lua, 2);
    lua_concat(lua, 2);
    pattern_spend(lua, script_text(lua, -1), 0, 1);
    lua_settop(lua, top);
    return call_wrapped(lua);
}

static int string_rep(lua_State *lua)
{
    int times = (int)luaL_checkinteger(lua, 2);

    script_spend(lua, (uint64_t)KV_MAX(times, 0) * (4 + text_arg(lua, 1).len / 4));
    return call_wrapped(lua);
}

static void open_string(lua_State *lua)
{
    static const luaL_Reg wrappers[] = {
        {"find", string_find},
        {"match", string_match},
        {"gsub", string_gsub},
        {"gmatch", string_gmatch},
        {"gfind", string_gmatch},
        {"rep", string_rep},
        {NULL, NULL},
    };

    open_with(lua, luaopen_string);
    wrap_all(lua, wrappers);
    lua_pop(lua, 1);
}

/* ---- table, math ---- */

static int table_compare(lua_State *lua)
{
    script_spend(lua, 2 * EVAL_WORK_MEMBER);
    if (lua_isnil(lua, lua_upvalueindex(1))) {
        lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
        return 1;
    }
    return call_wrapped(lua);
}

static int table_sort(lua_State *lua)
{
    lua_settop(lua, 2);
    lua_pushcclosure(lua, table_compare, 1);
    return call_wrapped(lua);
}

/* table.foreach and foreachi. Each call of the function is charged as in table.sort,
 * because a C function executes no instructions. */
static int table_foreach(lua_State *lua)
{
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    return table_sort(lua);
}

/* Charges for shifting the elements between the position and the end. The position may
 * be far below 1, and the end of a table with holes far above its size. */
static int table_moves(lua_State *lua)
{
    int64_t at = INT32_MAX;

    luaL_checktype(lua, 1, LUA_TTABLE);
    if (lua_type(lua, 2) == LUA_TNUMBER || lua_gettop(lua) > 2) {
        at = (int)luaL_optinteger(lua, 2, 1);
    } else if (lua_isstring(lua, 2)) {
        at = (int)lua_tointeger(lua, 2);
    }
    script_spend(lua,
                 8 * (uint64_t)KV_MAX((int64_t)lua_objlen(lua, 1) - at, (int64_t)0));
    return call_wrapped(lua);
}

static int table_insert(lua_State *lua)
{
    if (lua_gettop(lua) == 2) {
        return call_wrapped(lua); /* Appending shifts nothing. */
    }
    return table_moves(lua);
}

static int math_random(lua_State *lua)
{
    struct prng *prng = &script_of(lua)->eval->prng;
    int count = lua_gettop(lua);
    lua_Number low = 1, high = 1, share;

    if (count == 1) {
        high = floor(luaL_checknumber(lua, 1));
    } else if (count > 1) {
        low = floor(luaL_checknumber(lua, 1));
        high = floor(luaL_checknumber(lua, 2));
    }
    share = (lua_Number)(prng_next(prng) >> 11) * 0x1p-53;
    luaL_argcheck(lua, low <= high, count, "interval is empty");
    lua_pushnumber(lua, count == 0 ? share : floor(share * (high - low + 1)) + low);
    return 1;
}

static int math_randomseed(lua_State *lua)
{
    prng_init(&script_of(lua)->eval->prng, (uint64_t)luaL_checkinteger(lua, 1));
    return 0;
}

/* ---- cjson ---- */

/* Only Debian has a header for lua-cjson. */
int luaopen_cjson(lua_State *lua);

static int json_encode(lua_State *lua)
{
    luaL_checkany(lua, 1);
    script_json_reserve(lua);
    return call_wrapped(lua);
}

/* cjson.encode_keep_buffer only remembers its argument: a buffer that the library does
 * not keep would leak when a limit stops the script. */
static int json_keep_buffer(lua_State *lua)
{
    if (lua_isboolean(lua, 1)) {
        lua_pushvalue(lua, 1);
        lua_replace(lua, lua_upvalueindex(1));
    }
    lua_pushvalue(lua, lua_upvalueindex(1));
    return 1;
}

static void open_json(lua_State *lua)
{
    static const char *const unwrapped[] = {"null",
                                            "encode_sparse_array",
                                            "encode_max_depth",
                                            "decode_max_depth",
                                            "encode_number_precision",
                                            "encode_invalid_numbers",
                                            "decode_invalid_numbers"};

    lua_newtable(lua);
    open_with(lua, luaopen_cjson);
    lua_getfield(lua, -1, "encode");
    lua_pushvalue(lua, -2);
    lua_pushcclosure(lua, json_encode, 2);
    lua_setfield(lua, -3, "encode");
    lua_getfield(lua, -1, "null");
    lua_pushvalue(lua, -2);
    lua_pushcclosure(lua, script_json_decode, 2);
    lua_setfield(lua, -3, "decode");
    lua_pushboolean(lua, true);
    lua_pushcclosure(lua, json_keep_buffer, 1);
    lua_setfield(lua, -3, "encode_keep_buffer");
    for (size_t i = 0; i < KV_ARRAY_COUNT(unwrapped); i++) {
        lua_getfield(lua, -1, unwrapped[i]);
        lua_setfield(lua, -3, unwrapped[i]);
    }
    lua_pop(lua, 1);
}

/* ---- globals ---- */

/* Lua's xpcall runs the handler with hooks disabled if a hook raised the error. */
static int base_xpcall(lua_State *lua)
{
    luaL_checkany(lua, 2);
    lua_settop(lua, 2);
    lua_insert(lua, 1);
    if (lua_pcall(lua, 0, LUA_MULTRET, 0) == 0) {
        lua_pushboolean(lua, true);
        lua_replace(lua, 1);
        return lua_gettop(lua);
    }
    script_spend(lua, 0);
    lua_call(lua, 1, 1);
    lua_pushboolean(lua, false);
    lua_insert(lua, 1);
    return 2;
}

/* Lua's unpack overruns its stack if the number of values overflows an int. */
static int base_unpack(lua_State *lua)
{
    int64_t first, last;

    luaL_checktype(lua, 1, LUA_TTABLE);
    first = (int)luaL_optinteger(lua, 2, 1);
    last = (int)luaL_optinteger(lua, 3, (lua_Integer)lua_objlen(lua, 1));
    if (last < first) {
        return 0;
    }
    if (last - first >= LUAI_MAXCSTACK ||
        !lua_checkstack(lua, (int)(last - first + 1))) {
        return luaL_error(lua, "too many results to unpack");
    }
    script_spend(lua, (uint64_t)(last - first) * 8);
    for (int64_t i = first; i <= last; i++) {
        lua_rawgeti(lua, 1, (int)i);
    }
    return (int)(last - first + 1);
}

/* Opens a library on first use, because most scripts need few. */
static int global_missing(lua_State *lua)
{
    static const luaL_Reg tables[] = {
        {"sort", table_sort},        {"insert", table_insert},
        {"remove", table_moves},     {"foreach", table_foreach},
        {"foreachi", table_foreach}, {NULL, NULL}};
    static const luaL_Reg randoms[] = {
        {"random", math_random}, {"randomseed", math_randomseed}, {NULL, NULL}};
    const char *name = luaL_checkstring(lua, 2);

    if (strlen(name) != lua_objlen(lua, 2)) {
        name = ""; /* A name that contains a NUL must not match a library. */
    }
    if (strcmp(name, "redis") == 0 || strcmp(name, "server") == 0) {
        script_open_redis(lua);
    } else if (strcmp(name, "table") == 0) {
        open_with(lua, luaopen_table);
        wrap_all(lua, tables);
    } else if (strcmp(name, "math") == 0) {
        open_with(lua, luaopen_math);
        luaL_register(lua, NULL, randoms);
    } else if (strcmp(name, "cjson") == 0) {
        open_json(lua);
    } else {
        return luaL_error(
            lua, "Script attempted to access nonexistent global variable '%s'", name);
    }
    lua_pushvalue(lua, 2);
    lua_pushvalue(lua, -2);
    lua_rawset(lua, LUA_GLOBALSINDEX);
    return 1;
}

void script_open_library(lua_State *lua)
{
    static const char *const gone[] = {
        "collectgarbage", "coroutine",  "dofile",   "gcinfo", "getfenv", "load",
        "loadfile",       "loadstring", "newproxy", "print",  "setfenv",
    };

    open_with(lua, luaopen_base);
    lua_pop(lua, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(gone); i++) {
        lua_pushnil(lua);
        lua_setglobal(lua, gone[i]);
    }
    lua_register(lua, "xpcall", base_xpcall);
    lua_register(lua, "unpack", base_unpack);
    open_string(lua);
    script_open_redis(lua);
    lua_setglobal(lua, "redis");
    lua_createtable(lua, 0, 2);
    lua_pushboolean(lua, false);
    lua_setfield(lua, -2, "__metatable");
    lua_pushcfunction(lua, global_missing);
    lua_setfield(lua, -2, "__index");
    (void)lua_setmetatable(lua, LUA_GLOBALSINDEX);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_setfield(lua, LUA_REGISTRYINDEX, GLOBALS_TEMPLATE);
}

/* Replaces the table on top of the stack with a shallow copy. */
static void table_copy(lua_State *lua)
{
    lua_createtable(lua, 0, 32);
    for (lua_pushnil(lua); lua_next(lua, -3) != 0;) {
        lua_pushvalue(lua, -2);
        lua_insert(lua, -2);
        lua_rawset(lua, -4);
    }
    if (lua_getmetatable(lua, -2) != 0) { /* Of the globals; scripts cannot get it. */
        (void)lua_setmetatable(lua, -2);
    }
    lua_replace(lua, -2);
}

/* The template contains three tables: _G, redis and string. */
void script_globals_new(lua_State *lua)
{
    (void)lua_pushthread(lua);
    lua_getfield(lua, LUA_REGISTRYINDEX, GLOBALS_TEMPLATE);
    table_copy(lua);
    (void)lua_setfenv(lua, -2);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_setglobal(lua, "_G");
    lua_getglobal(lua, "redis");
    table_copy(lua);
    lua_setglobal(lua, "redis");
    lua_pushliteral(lua, "");
    lua_createtable(lua, 0, 1);
    lua_getglobal(lua, "string");
    table_copy(lua);
    lua_pushvalue(lua, -1);
    lua_setglobal(lua, "string");
    lua_setfield(lua, -2, "__index");
    (void)lua_setmetatable(lua, -2);
    lua_pop(lua, 2);
}
