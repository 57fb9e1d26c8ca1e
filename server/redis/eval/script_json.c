/* server/redis/eval/script_json.c - cjson.encode and cjson.decode within a script's
 * limits.
 *
 * lua-cjson allocates its buffers with malloc(), exits if that fails, and cannot be
 * interrupted. The cost of encoding follows from the value, so encode checks the limits
 * first and then calls the library.
 *
 * The cost of decoding does not follow from the text's size: interning similar strings
 * takes quadratic time (script.h). Raising an error from Lua's allocator would stop the
 * library but leak its buffer. The decoder here therefore replaces the library's. It
 * accepts the same texts, including the numbers of strtod() and any bytes in strings;
 * tests/server/redis/eval/test_script.c compares the two. */
#include <ctype.h>
#include <stdlib.h>
#include <strings.h>

#include "common/base/err.h"
#include "server/redis/eval/script.h"

enum {
    JSON_WORK_NUMBER = 400,
    JSON_ENCODE_DEPTH_MAX = 100,
    JSON_DECODE_DEPTH_MAX = 1000, /* The library's default. */
    JSON_VALUE_BYTES = 32, /* Covers a number, or punctuation and a numeric key. */
    /* The library reserves six bytes per byte of a string and doubles its buffer. */
    JSON_BUFFER_FACTOR = 12,
};

/* Pushes the `count` values of one of the library's settings. */
static void setting_push(lua_State *lua, const char *name, int count)
{
    lua_getfield(lua, lua_upvalueindex(2), name);
    lua_call(lua, 0, count);
}

/* ---- encoding ---- */

/* The library fills an array's holes with nulls if `ratio` is 0, or if the largest
 * index is at most `safe` or at most `ratio` times the number of elements. */
struct sparse {
    double ratio, safe;
};

/* Returns an upper bound of the nulls in a table with this largest numeric key. */
static size_t holes_count(struct sparse sparse, double count, double index_max)
{
    double limit =
        sparse.ratio == 0 ? INT32_MAX : KV_MAX(count * sparse.ratio, sparse.safe);
    double length = KV_MIN(index_max, limit);

    return length > count ? (size_t)(length - count) : 0;
}

static size_t escaped_bytes(struct kv_bytes text)
{
    size_t bytes = text.len;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c < ' ' || c == 0x7f) {
            bytes += 5; /* As \u00XX. */
        } else if (c == '"' || c == '\\' || c == '/') {
            bytes++;
        }
    }
    return bytes;
}

/* Charges the work of encoding the value on top of the stack, and returns an upper
 * bound of its text's size. A table that occurs several times counts each time. */
/* NOLINTNEXTLINE(misc-no-recursion): JSON_ENCODE_DEPTH_MAX */
static size_t measure(lua_State *lua, struct sparse sparse, int depth)
{
    int type = lua_type(lua, -1);
    size_t bytes = 2 * (size_t)JSON_VALUE_BYTES, count = 0, holes;
    double index_max = 0;
    uint64_t work = 10 * EVAL_WORK_MEMBER;

    if (type == LUA_TSTRING) {
        work += 6 * lua_objlen(lua, -1);
    } else if (type == LUA_TNUMBER) {
        work += JSON_WORK_NUMBER;
    }
    script_spend(lua, work);
    if (type == LUA_TSTRING) {
        return JSON_VALUE_BYTES + escaped_bytes(script_text(lua, -1));
    }
    if (type != LUA_TTABLE) {
        return bytes;
    }
    if (depth > JSON_ENCODE_DEPTH_MAX || !lua_checkstack(lua, 4)) {
        (void)luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth);
    }
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; count++) {
        bytes += measure(lua, sparse, depth + 1);
        lua_pop(lua, 1);
        if (lua_type(lua, -1) == LUA_TSTRING) {
            bytes += measure(lua, sparse, depth + 1);
        } else if (lua_tonumber(lua, -1) > index_max) {
            index_max = lua_tonumber(lua, -1);
        }
    }
    holes = holes_count(sparse, (double)count, index_max);
    script_spend(lua, holes * EVAL_WORK_MEMBER);
    return bytes + holes * strlen("null,");
}

void script_json_reserve(lua_State *lua)
{
    struct script *s = script_of(lua);
    struct sparse sparse;
    size_t bytes;
    void *trial;

    setting_push(lua, "encode_sparse_array", 3);
    sparse = (struct sparse){lua_tonumber(lua, -2), lua_tonumber(lua, -1)};
    lua_pop(lua, 3);
    bytes = measure(lua, sparse, 0);
    if (bytes <= s->json_bytes) {
        return; /* The library keeps its buffer for the whole run. */
    }
    if (script_memory_check(s, bytes - s->json_bytes)) {
        s->memory += bytes - s->json_bytes;
        s->json_bytes = bytes;
        /* If memory is short, fail here rather than in the library. */
        trial = kv_mem_realloc(NULL, JSON_BUFFER_FACTOR * bytes);
        if (trial == NULL) {
            s->eval->error = KV_ENOMEM;
        }
        kv_mem_free(trial);
    }
    script_spend(lua, 0);
}

/* ---- decoding ---- */

struct decoder {
    lua_State *lua;
    const char *text, *at; /* Lua terminates the text with a NUL, which ends it here. */
    lua_Integer depth_max;
    bool accepts_invalid_numbers;
};

static void decode_fail(const struct decoder *d, const char *expected)
{
    lua_pushfstring(d->lua, "Expected %s at character %d", expected,
                    (int)(d->at - d->text) + 1);
    (void)lua_error(d->lua);
}

/* Skips white space, and then `c` if it comes next. */
static bool accept_char(struct decoder *d, char c)
{
    while (*d->at == ' ' || *d->at == '\t' || *d->at == '\n' || *d->at == '\r') {
        d->at++;
    }
    if (*d->at != c) {
        return false;
    }
    d->at++;
    return true;
}

static bool accept_word(struct decoder *d, const char *word)
{
    if (strncmp(d->at, word, strlen(word)) != 0) {
        return false;
    }
    d->at += strlen(word);
    return true;
}

/* Reads \uXXXX. */
static uint32_t decode_utf16_unit(struct decoder *d)
{
    char digits[5] = "";
    bool ok = accept_word(d, "\\u");

    for (size_t i = 0; ok && i < 4; i++) {
        digits[i] = d->at[i];
        ok = isxdigit((unsigned char)digits[i]) != 0;
    }
    if (!ok) {
        decode_fail(d, "a valid escape sequence");
    }
    d->at += 4;
    return (uint32_t)strtoul(digits, NULL, 16);
}

/* Reads one \u escape, or a surrogate pair, and appends it as UTF-8. */
static void decode_unicode(struct decoder *d, luaL_Buffer *out)
{
    static const uint8_t leads[] = {0x00, 0xc0, 0xe0, 0xf0};
    uint32_t code = decode_utf16_unit(d);
    uint32_t trailing;

    if (code >= 0xd800 && code <= 0xdfff) {
        uint32_t low = 0;

        if (code < 0xdc00) {
            low = decode_utf16_unit(d);
        }
        if (low < 0xdc00 || low > 0xdfff) {
            decode_fail(d, "a surrogate pair");
        }
        code = 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff));
    }
    trailing = code < 0x80 ? 0 : code < 0x800 ? 1 : code < 0x10000 ? 2 : 3;
    luaL_addchar(out, leads[trailing] | code >> (6 * trailing));
    while (trailing-- > 0) {
        luaL_addchar(out, 0x80 | (code >> (6 * trailing) & 0x3f));
    }
}

/* Pushes the string whose opening quote was read. */
static void decode_string(struct decoder *d)
{
    static const char escapes[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    luaL_Buffer out;

    luaL_buffinit(d->lua, &out);
    while (*d->at != '"') {
        const char *escape;

        if (*d->at == '\0') {
            decode_fail(d, "the end of the string");
        } else if (*d->at != '\\') {
            luaL_addchar(&out, *d->at++);
        } else if (d->at[1] != '\0' && (escape = strchr(escapes, d->at[1])) != NULL) {
            luaL_addchar(&out, meanings[escape - escapes]);
            d->at += 2;
        } else {
            decode_unicode(d, &out);
        }
    }
    d->at++;
    luaL_pushresult(&out);
    script_poll(d->lua);
}

/* Returns false for the extensions of strtod(): +1, 01, 0x1, inf and nan. */
static bool is_json_number(const char *at)
{
    if (*at == '-') {
        at++;
    }
    if (*at == '0') {
        return isdigit((unsigned char)at[1]) == 0 && (at[1] | 0x20) != 'x';
    }
    return isdigit((unsigned char)*at) != 0;
}

static void decode_number(struct decoder *d)
{
    bool may_be_number = isdigit((unsigned char)*d->at) != 0 || *d->at == '-' ||
                         *d->at == '+' || strncasecmp(d->at, "inf", 3) == 0 ||
                         strncasecmp(d->at, "nan", 3) == 0;
    char *end = NULL;
    double number = 0;

    if (may_be_number) {
        number = strtod(d->at, &end);
    }
    if (end == NULL || end == d->at ||
        !(d->accepts_invalid_numbers || is_json_number(d->at))) {
        decode_fail(d, "a value");
        return;
    }
    d->at = end;
    lua_pushnumber(d->lua, number);
    script_poll(d->lua);
}

static void decode_value(struct decoder *d, int depth);

/* Pushes the array or object whose opening bracket was read. */
/* NOLINTNEXTLINE(misc-no-recursion): JSON_DECODE_DEPTH_MAX */
static void decode_table(struct decoder *d, char closing, int depth)
{
    int count = 0;

    if (depth > d->depth_max || !lua_checkstack(d->lua, LUA_MINSTACK)) {
        decode_fail(d, "fewer nested arrays and objects");
    }
    lua_newtable(d->lua);
    if (accept_char(d, closing)) {
        return;
    }
    do {
        if (closing == ']') {
            lua_pushinteger(d->lua, ++count);
        } else if (!accept_char(d, '"')) {
            decode_fail(d, "an object key");
        } else {
            decode_string(d);
            if (!accept_char(d, ':')) {
                decode_fail(d, "a colon");
            }
        }
        decode_value(d, depth);
        lua_rawset(d->lua, -3);
    } while (accept_char(d, ','));
    if (!accept_char(d, closing)) {
        decode_fail(d, "a comma or a closing bracket");
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): JSON_DECODE_DEPTH_MAX */
static void decode_value(struct decoder *d, int depth)
{
    if (accept_char(d, '"')) {
        decode_string(d);
    } else if (accept_char(d, '[')) {
        decode_table(d, ']', depth + 1);
    } else if (accept_char(d, '{')) {
        decode_table(d, '}', depth + 1);
    } else if (accept_word(d, "true")) {
        lua_pushboolean(d->lua, true);
    } else if (accept_word(d, "false")) {
        lua_pushboolean(d->lua, false);
    } else if (accept_word(d, "null")) {
        lua_pushvalue(d->lua, lua_upvalueindex(1));
    } else {
        decode_number(d);
    }
}

int script_json_decode(lua_State *lua)
{
    size_t len;
    const char *text = luaL_checklstring(lua, 1, &len);
    struct decoder d = {.lua = lua, .text = text, .at = text};

    luaL_argcheck(lua, len <= KV_VALUE_BYTES_MAX, 1, "more than 1 MiB");
    script_spend(lua, 4 * len);
    setting_push(lua, "decode_max_depth", 1);
    d.depth_max = KV_MIN(lua_tointeger(lua, -1), (lua_Integer)JSON_DECODE_DEPTH_MAX);
    setting_push(lua, "decode_invalid_numbers", 1);
    d.accepts_invalid_numbers = lua_toboolean(lua, -1) != 0;
    if (len >= 2 && text[1] == '\0') {
        decode_fail(&d, "UTF-8, not UTF-16 or UTF-32,");
    }
    decode_value(&d, 0);
    if (!accept_char(&d, '\0')) {
        decode_fail(&d, "the end");
    }
    return 1;
}
