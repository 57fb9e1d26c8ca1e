/* server/redis/eval/script_redis.c - the Lua table `redis`, and conversion between RESP
 * replies and Lua values. */
#include <math.h>

#include "rpc/slot.h"
#include "server/apply/fields.h"
#include "server/redis/eval/script.h"

enum {
    REPLY_DEPTH_MAX = 64,
    REPL_ALL = 3, /* The largest argument of redis.set_repl. */
};

/* Wraps the value on top of the stack: {name = value}. */
static void wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

/* ---- replies to Lua values ---- */

/* NOLINTNEXTLINE(misc-no-recursion): commands nest their replies twice at most. */
static void push_reply(lua_State *lua, struct kv_bytes *io)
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
        /* As in Redis, a nil becomes false unless the script asked for RESP3. */
        lua_pushboolean(lua, item.number == 1);
    } else if (item.type == ',') {
        if (!resp_parse_double(item.text, &number)) {
            number = 0;
        }
        lua_pushnumber(lua, number);
        wrap(lua, "double");
    } else if (item.type == RESP_ARRAY || item.type == RESP_MAP ||
               item.type == RESP_SET) {
        luaL_checkstack(lua, 4, "answer");
        lua_newtable(lua);
        /* An array has its indexes as keys, and a set has true as every value. */
        for (int64_t i = 1; i <= item.number; i++) {
            if (item.type == RESP_ARRAY) {
                lua_pushnumber(lua, (lua_Number)i);
            } else {
                push_reply(lua, io);
            }
            if (item.type == RESP_SET) {
                lua_pushboolean(lua, true);
            } else {
                push_reply(lua, io);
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

/* Returns why the values on the stack are not a command, or NULL. */
static const char *args_error(lua_State *lua)
{
    for (int i = lua_gettop(lua); i > 0; i--) {
        if (!lua_isstring(lua, i)) {
            script_spend(lua, (uint64_t)lua_gettop(lua) * EVAL_WORK_MEMBER);
            return "Lua redis lib command arguments must be strings or integers";
        }
    }
    if (lua_gettop(lua) == 0) {
        return "Please specify at least one argument for this redis lib call";
    }
    return NULL;
}

/* Copies the arguments from the stack, because changed keys keep views into them. */
static struct resp_args call_args(lua_State *lua, struct eval *r)
{
    struct resp_args a = {.count = (uint32_t)lua_gettop(lua)};
    const char *error = args_error(lua);
    char space[RESP_NUMBER_BYTES];

    if (error != NULL) {
        (void)luaL_error(lua, "%s", error);
    }
    a.v = eval_alloc(r, a.count * sizeof *a.v);
    script_spend(lua, (uint64_t)a.count * EVAL_WORK_MEMBER);
    for (int i = 1; i <= (int)a.count; i++) {
        struct kv_bytes text;

        if (lua_type(lua, i) == LUA_TNUMBER) {
            text = resp_print_double(lua_tonumber(lua, i), space);
        } else {
            text = script_text(lua, i);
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
    size_t mark = buf_mark(&r->replies);
    bool is_3 = r->out.is_3, ok;
    struct kv_bytes reply;

    r->out.is_3 = s->is_3;
    eval_call(r, a);
    r->out.is_3 = is_3;
    script_spend(lua, 0);
    reply = kv_bytes(r->replies.data + mark, r->replies.len - mark);
    ok = reply.data[0] != '-';
    buf_rewind(&r->replies, mark); /* The bytes stay valid until the next command. */
    push_reply(lua, &reply);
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
    const char *error = args_error(lua);

    if (error == NULL) {
        (void)call(lua);
    } else {
        lua_pushfstring(lua, "ERR %s", error);
        wrap(lua, "err");
    }
    return 1;
}

/* ---- redis.acl_check_cmd ---- */

/* Gives `trial` the batch's view of a key, and the key's slot. */
static void trial_key_copy(struct eval *r, struct eval *trial, struct kv_bytes name)
{
    uint8_t space[KV_KEY_BYTES_MAX];
    size_t prefix = eval_prefix(r->header.db, (char *)space).len;
    struct kv_bytes key = kv_bytes(space, KV_MIN(prefix + name.len, sizeof space));
    struct eval_key *k, *copy;

    (void)fields_put_bytes(space + prefix, kv_bytes(name.data, key.len - prefix));
    eval_audit_key(r, key); /* The result may depend on the key's value. */
    trial->header.slot = slot_of(key);
    k = name_table_find(&r->keys, ROW_KV, key);
    if (k == NULL || !k->is_changed) {
        return;
    }
    copy = eval_row(trial, ROW_KV, key);
    if (copy != NULL) {
        copy->exists = k->exists;
        copy->row = k->row;
        copy->row.value = eval_key_value(r, k);
    }
}

/* Returns true if the command lacks a permission, or is aborted before all permissions
 * are checked. They depend on its options and on the data, so `trial`, a second
 * evaluator whose changes are discarded, executes the command. */
static bool is_denied(struct eval *r, struct eval *trial, const struct eval_command *c,
                      struct resp_args a)
{
    struct eval_keys keys = eval_command_keys(c, a);

    trial->world = r->world;
    eval_begin(trial);
    eval_audit_begin(trial);
    if (trial->error == 0) {
        trial->error = buf_grow(&trial->replies, 1);
    }
    trial->header = r->header;
    trial->out = (struct resp_out){.buf = &trial->replies};
    trial->in_script = trial->may_write = true;
    trial->prng = r->prng;
    trial->work_max = r->work_max - KV_MIN(r->work, r->work_max);
    for (uint32_t i = keys.first; i < keys.end && eval_spend(trial, 0);
         i = eval_keys_next(keys, i)) {
        trial_key_copy(r, trial, a.v[i]);
    }
    eval_call(trial, a);
    r->work += trial->work;
    if (r->error == 0) {
        r->error = trial->error;
    }
    return trial->failure[0] != '\0' ||
           (trial->replies.len > 7 && memcmp(trial->replies.data, "-NOPERM", 7) == 0);
}

static int redis_acl_check_cmd(lua_State *lua)
{
    struct eval *r = script_of(lua)->eval, *trial = NULL;
    struct resp_args a = call_args(lua, r);
    const struct eval_command *c = eval_command_find(a.v[0]);
    bool is_allowed = !r->world->has_user;

    if (c == NULL || (c->flags & CMD_OURS) != 0) {
        return luaL_error(lua, "Invalid command passed to redis.acl_check_cmd()");
    }
    if (!eval_arity_fits(c, a)) {
        return luaL_error(lua, "Wrong number of args for redis.acl_check_cmd()");
    }
    if (!is_allowed && c->execute != NULL && (c->flags & CMD_SCRIPT) == 0) {
        r->error = eval_new(&trial);
    }
    if (trial != NULL) {
        is_allowed = !is_denied(r, trial, c, a);
        eval_free(trial);
    }
    script_spend(lua, 4 * EVAL_WORK_ROW);
    lua_pushboolean(lua, is_allowed);
    return 1;
}

/* ---- the rest of the table ---- */

static int redis_error_reply(lua_State *lua)
{
    const char *text = luaL_checkstring(lua, 1);

    if (text[0] == '-') {
        text++;
    }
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

/* Has no effect: every write is replicated. */
static int redis_set_repl(lua_State *lua)
{
    lua_Number flags = luaL_checknumber(lua, 1);

    luaL_argcheck(lua, flags >= 0 && flags <= (lua_Number)REPL_ALL, 1,
                  "Invalid replication flags");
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
        {"set_repl", redis_set_repl},
        {"acl_check_cmd", redis_acl_check_cmd},
        {"log", redis_noop},
        {"replicate_commands", redis_noop},
        {NULL, NULL},
    };
    static const struct {
        const char *name;
        int value;
    } numbers[] = {
        {"LOG_DEBUG", 0},       {"LOG_VERBOSE", 1},
        {"LOG_NOTICE", 2},      {"LOG_WARNING", 3},
        {"REPL_NONE", 0},       {"REPL_AOF", 1},
        {"REPL_SLAVE", 2},      {"REPL_REPLICA", 2},
        {"REPL_ALL", REPL_ALL}, {"REDIS_VERSION_NUM", REDIS_VERSION_NUMBER},
    };

    lua_createtable(lua, 0, 32);
    luaL_register(lua, NULL, functions);
    for (size_t i = 0; i < KV_ARRAY_COUNT(numbers); i++) {
        lua_pushinteger(lua, numbers[i].value);
        lua_setfield(lua, -2, numbers[i].name);
    }
    lua_pushliteral(lua, REDIS_VERSION);
    lua_setfield(lua, -2, "REDIS_VERSION");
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

/* NOLINTNEXTLINE(misc-no-recursion): REPLY_DEPTH_MAX */
static size_t reply_pairs(lua_State *lua, int depth, bool with_values)
{
    size_t count = 0;

    for (lua_pushnil(lua); lua_next(lua, -2) != 0; count++) {
        lua_pushvalue(lua, -2);
        script_reply(lua, depth + 1);
        if (with_values) {
            script_reply(lua, depth + 1);
        } else {
            lua_pop(lua, 1);
        }
    }
    return count;
}

/* Leaves one more value on the stack. */
/* NOLINTNEXTLINE(misc-no-recursion): REPLY_DEPTH_MAX */
static void reply_table(lua_State *lua, struct resp_out out, int depth)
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
        resp_list_before(out, mark, RESP_MAP, reply_pairs(lua, depth, true));
    } else if (field_is(lua, "set", LUA_TTABLE)) {
        resp_list_before(out, mark, RESP_SET, reply_pairs(lua, depth, false));
    } else {
        for (lua_rawgeti(lua, -1, 1); !lua_isnil(lua, -1);
             lua_rawgeti(lua, -1, ++count + 1)) {
            script_reply(lua, depth + 1);
        }
        resp_list_before(out, mark, RESP_ARRAY, (size_t)count);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): REPLY_DEPTH_MAX */
void script_reply(lua_State *lua, int depth)
{
    struct script *s = script_of(lua);
    struct resp_out out = s->eval->out;
    size_t mark = buf_mark(out.buf);
    lua_Number number;

    if (!lua_checkstack(lua, 8) || out.buf->error != 0) {
        (void)luaL_error(lua, "the script's reply is too large");
    }
    switch (depth > REPLY_DEPTH_MAX ? LUA_TNONE : lua_type(lua, -1)) {
    case LUA_TNONE:
        resp_error(out, "ERR reached lua stack limit");
        break;
    case LUA_TSTRING:
        resp_bulk(out, script_text(lua, -1));
        break;
    case LUA_TNUMBER:
        number = lua_tonumber(lua, -1);
        resp_int(out, fabs(number) < 0x1p63 ? (int64_t)number : INT64_MIN);
        break;
    case LUA_TTABLE:
        reply_table(lua, out, depth);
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
