/* server/redis/eval/script_redis.c - the Lua table `redis`, and conversion between RESP
 * replies and Lua values. */
#include <math.h>

#include "server/redis/eval/script.h"

enum {
    ANSWER_DEPTH_MAX = 64,
};

/* Wraps the value on top of the stack: {name = value}. */
static void wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

/* ---- replies to Lua values ---- */

/* NOLINTNEXTLINE(misc-no-recursion): commands nest their answers twice at most. */
static void push_answer(lua_State *lua, struct kv_bytes *io)
{
    struct resp_item item;
    double number = 0;

    KV_ASSERT(resp_next(io, &item));
    script_poll(lua);
    if (item.type == ':') {
        lua_pushnumber(lua, (lua_Number)item.number);
    } else if (item.type == '_' && script_of(lua)->is_3) {
        lua_pushnil(lua);
    } else if (item.type == '_' || item.type == '#') {
        lua_pushboolean(lua, item.number == 1);
    } else if (item.type == ',') {
        lua_pushnumber(lua, resp_parse_double(item.text, &number) ? number : 0);
        wrap(lua, "double");
    } else if (item.type == RESP_ARRAY || item.type == RESP_MAP ||
               item.type == RESP_SET) {
        luaL_checkstack(lua, 4, "answer");
        lua_newtable(lua);
        for (int64_t i = 1; i <= item.number; i++) {
            if (item.type == RESP_ARRAY) {
                lua_pushnumber(lua, (lua_Number)i);
            } else {
                push_answer(lua, io);
            }
            if (item.type == RESP_SET) {
                lua_pushboolean(lua, true);
            } else {
                push_answer(lua, io);
            }
            lua_rawset(lua, -3);
        }
        if (item.type != RESP_ARRAY) {
            wrap(lua, item.type == RESP_MAP ? "map" : "set");
        }
    } else {
        lua_pushlstring(lua, (const char *)item.text.data, item.text.len);
        if (item.type != '$') {
            wrap(lua, item.type == '-' ? "err" : "ok");
        }
    }
}

/* Copies the arguments from the stack, because changed keys keep views into them. */
static struct resp_args call_args(lua_State *lua, struct eval *r)
{
    struct resp_args a = {.count = (uint32_t)lua_gettop(lua)};
    char space[RESP_NUMBER_BYTES];

    if (a.count == 0) {
        (void)luaL_error(
            lua, "Please specify at least one argument for this redis lib call");
    }
    a.v = eval_alloc(r, a.count * sizeof *a.v);
    script_spend(lua, (uint64_t)a.count * EVAL_WORK_MEMBER);
    for (int i = 1; i <= (int)a.count; i++) {
        struct kv_bytes text = lua_type(lua, i) == LUA_TNUMBER
                                   ? resp_print_double(lua_tonumber(lua, i), space)
                                   : script_text(lua, i);

        if (text.data == NULL) {
            (void)luaL_error(
                lua, "Lua redis lib command arguments must be strings or integers");
        }
        if (text.len > KV_VALUE_BYTES_MAX) {
            eval_fail_too_large(r);
        } else {
            r->error = arena_copy(&r->arena, text, &a.v[i - 1]);
        }
        if (eval_has_failed(r) || text.len > EVAL_WORK_ROW) {
            script_spend(lua, text.len);
        }
    }
    return a;
}

/* Executes the command and pushes its reply. Returns false if the reply is an error. */
static bool call(lua_State *lua)
{
    struct script *s = script_of(lua);
    struct eval *r = s->eval;
    struct resp_args a = call_args(lua, r);
    size_t mark = buf_mark(&r->answers);
    bool is_3 = r->out.is_3, ok;
    struct kv_bytes answer;

    r->out.is_3 = s->is_3;
    eval_call(r, a);
    r->out.is_3 = is_3;
    script_spend(lua, 0);
    answer = kv_bytes(r->answers.data + mark, r->answers.len - mark);
    ok = answer.data[0] != '-';
    buf_rewind(&r->answers, mark); /* The bytes stay valid until the next command. */
    push_answer(lua, &answer);
    return ok;
}

static int redis_call(lua_State *lua)
{
    if (call(lua)) {
        return 1;
    }
    lua_getfield(lua, -1, "err");
    return lua_error(lua);
}

static int redis_pcall(lua_State *lua)
{
    (void)call(lua);
    return 1;
}

/* ---- the rest of the table ---- */

static int redis_error_reply(lua_State *lua)
{
    const char *text = luaL_checkstring(lua, 1);

    text += text[0] == '-';
    lua_pushfstring(lua, "%s%s", strchr(text, ' ') == NULL ? "ERR " : "", text);
    wrap(lua, "err");
    return 1;
}

static int redis_status_reply(lua_State *lua)
{
    lua_pushstring(lua, luaL_checkstring(lua, 1));
    wrap(lua, "ok");
    return 1;
}

static int redis_sha1hex(lua_State *lua)
{
    char name[41];

    (void)luaL_checkstring(lua, 1);
    script_spend(lua, EVAL_WORK_ROW + 3 * script_text(lua, 1).len);
    eval_script_name(script_text(lua, 1), name);
    lua_pushstring(lua, name);
    return 1;
}

static int redis_setresp(lua_State *lua)
{
    lua_Number version = luaL_checknumber(lua, 1);

    luaL_argcheck(lua, version == 2 || version == 3, 1, "RESP version must be 2 or 3.");
    script_of(lua)->is_3 = version == 3;
    return 0;
}

/* redis.log and redis.replicate_commands: kvd never logs values, and always replicates
 * effects. */
static int redis_noop(lua_State *lua)
{
    lua_pushboolean(lua, true);
    return 1;
}

void script_open_redis(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"call", redis_call},
        {"pcall", redis_pcall},
        {"error_reply", redis_error_reply},
        {"status_reply", redis_status_reply},
        {"sha1hex", redis_sha1hex},
        {"setresp", redis_setresp},
        {"log", redis_noop},
        {"replicate_commands", redis_noop},
        {NULL, NULL},
    };
    static const char *const levels[] = {"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE",
                                         "LOG_WARNING"};

    lua_createtable(lua, 0, 16);
    luaL_register(lua, NULL, functions);
    for (int i = 0; i < (int)KV_ARRAY_COUNT(levels); i++) {
        lua_pushinteger(lua, i);
        lua_setfield(lua, -2, levels[i]);
    }
    lua_pushliteral(lua, REDIS_VERSION);
    lua_setfield(lua, -2, "REDIS_VERSION");
    lua_pushinteger(lua, REDIS_VERSION_NUMBER);
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
}

/* ---- Lua values to replies ---- */

/* If the table's field has this type, pushes it and returns true. */
static bool field_is(lua_State *lua, const char *name, int type)
{
    lua_pushstring(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) != type) {
        lua_pop(lua, 1);
        return false;
    }
    return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): ANSWER_DEPTH_MAX */
static size_t answer_pairs(lua_State *lua, int depth, bool with_values)
{
    size_t count = 0;

    for (lua_pushnil(lua); lua_next(lua, -2) != 0; count++) {
        lua_pushvalue(lua, -2);
        script_answer(lua, depth + 1);
        if (with_values) {
            script_answer(lua, depth + 1);
        } else {
            lua_pop(lua, 1);
        }
    }
    return count;
}

/* Leaves one more value on the stack. */
/* NOLINTNEXTLINE(misc-no-recursion): ANSWER_DEPTH_MAX */
static void answer_table(lua_State *lua, struct resp_out out, int depth)
{
    size_t mark = buf_mark(out.buf);
    int count = 0;

    if (field_is(lua, "err", LUA_TSTRING)) {
        resp_line(out, '-', script_text(lua, -1));
    } else if (field_is(lua, "ok", LUA_TSTRING)) {
        resp_line(out, '+', script_text(lua, -1));
    } else if (field_is(lua, "double", LUA_TNUMBER)) {
        eval_score(script_of(lua)->eval, out, lua_tonumber(lua, -1));
    } else if (field_is(lua, "map", LUA_TTABLE)) {
        resp_list_before(out, mark, RESP_MAP, answer_pairs(lua, depth, true));
    } else if (field_is(lua, "set", LUA_TTABLE)) {
        resp_list_before(out, mark, RESP_SET, answer_pairs(lua, depth, false));
    } else {
        for (lua_rawgeti(lua, -1, 1); !lua_isnil(lua, -1);
             lua_rawgeti(lua, -1, ++count + 1)) {
            script_answer(lua, depth + 1);
        }
        resp_list_before(out, mark, RESP_ARRAY, (size_t)count);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): ANSWER_DEPTH_MAX */
void script_answer(lua_State *lua, int depth)
{
    struct script *s = script_of(lua);
    struct resp_out out = s->eval->out;
    size_t mark = buf_mark(out.buf);
    lua_Number number;

    if (depth > ANSWER_DEPTH_MAX || !lua_checkstack(lua, 8) || out.buf->error != 0) {
        (void)luaL_error(lua, "the script's reply is too large or nested too deeply");
    }
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING:
        resp_bulk(out, script_text(lua, -1));
        break;
    case LUA_TNUMBER:
        number = lua_tonumber(lua, -1);
        resp_int(out, fabs(number) < 0x1p63 ? (int64_t)number : INT64_MIN);
        break;
    case LUA_TTABLE:
        answer_table(lua, out, depth);
        lua_pop(lua, 1);
        break;
    default:
        if (lua_isboolean(lua, -1) && s->is_3) {
            resp_bool(out, lua_toboolean(lua, -1) != 0);
        } else if (lua_isboolean(lua, -1) && lua_toboolean(lua, -1) != 0) {
            resp_int(out, 1);
        } else {
            resp_nil(out);
        }
    }
    lua_pop(lua, 1);
    script_spend(lua, 4 * EVAL_WORK_MEMBER + (out.buf->len - mark) / 8);
}
