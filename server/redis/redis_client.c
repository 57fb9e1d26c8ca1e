/* server/redis/redis_client.c - connection commands such as HELLO and CLIENT. */
#include "server/redis/redis_internal.h"

#include "common/base/duration.h"

void redis_cmd_ok(struct redis_call *c)
{
    resp_simple(c->out, "OK");
}

void redis_cmd_quit(struct redis_call *c)
{
    c->is_last = true;
    redis_cmd_ok(c);
}

/* PING, ECHO */
void redis_cmd_ping(struct redis_call *c)
{
    if (c->a.count > 2) {
        eval_command_refuse_arity(c->a.v[0], c->out);
    } else if (c->s->subscriptions.count > 0 && !c->s->is_3) {
        resp_list(c->out, RESP_ARRAY, 2);
        resp_str(c->out, "pong");
        resp_bulk(c->out, c->a.count == 2 ? c->a.v[1] : kv_bytes(NULL, 0));
    } else if (c->a.count == 2) {
        resp_bulk(c->out, c->a.v[1]);
    } else {
        resp_simple(c->out, "PONG");
    }
}

void redis_cmd_select(struct redis_call *c)
{
    int64_t db;

    if (!resp_parse_int(c->a.v[1], &db)) {
        resp_error(c->out, "ERR value is not an integer or out of range");
    } else if (db < 0 || db >= EVAL_DATABASES) {
        resp_error(c->out, "ERR DB index is out of range");
    } else {
        c->s->db = (uint8_t)db;
        redis_cmd_ok(c);
    }
}

void redis_cmd_reset(struct redis_call *c)
{
    struct redis_session *s = c->s;

    redis_multi_end(s);
    redis_unsubscribe_all(s);
    principal_logout(s->principal);
    s->is_3 = false;
    s->db = 0;
    s->max_age_ms = 0;
    s->is_quorum = false;
    s->name[0] = '\0';
    resp_simple(c->out, "RESET");
}

/* KVD LEVEL and the lock commands. redis.c handles REV, ONCE and FENCE. */
void redis_cmd_kvd(struct redis_call *c)
{
    enum rpc_method method = redis_lock_method(c->a);
    bool is_quorum = redis_sub_is(c, "level", 3) && resp_is(c->a.v[2], "quorum");
    int64_t ms = 0;

    if (method != RPC_UNKNOWN) {
        redis_lock_command(c, method);
    } else if (is_quorum ||
               (redis_sub_is(c, "level", 3) && resp_is(c->a.v[2], "linearizable")) ||
               (redis_sub_is(c, "level", 4) && resp_is(c->a.v[2], "stale") &&
                resp_parse_int(c->a.v[3], &ms) && ms >= 1 && ms <= KV_OPTION_MS_MAX)) {
        c->s->max_age_ms = (uint32_t)ms;
        c->s->is_quorum = is_quorum;
        redis_cmd_ok(c);
    } else {
        resp_error(
            c->out,
            "ERR KVD takes REV key, ONCE name command..., LOCK name owner ttl-ms "
            "[WAIT ms], RENEW name token, UNLOCK name token, FENCE lock token "
            "command..., LEVEL stale ms, LEVEL quorum, or LEVEL linearizable");
    }
}

/* ---- client identity ---- */

/* Names appear in CLIENT LIST, which limits their characters. Truncates a long name. */
static bool name_set(struct redis_call *c, char *name, struct kv_bytes text)
{
    size_t len = KV_MIN(text.len, (size_t)REDIS_NAME_BYTES - 1);

    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~') {
            resp_error(c->out,
                       "ERR Client names cannot contain spaces, newlines or special "
                       "characters.");
            return false;
        }
    }
    memcpy(name, text.data, len);
    name[len] = '\0';
    return true;
}

static int resp_version(const struct redis_session *s)
{
    return s->is_3 ? 3 : 2;
}

static bool hello_read(struct redis_call *c)
{
    int64_t version = resp_version(c->s);

    if (c->a.count > 1 && !resp_parse_int(c->a.v[1], &version)) {
        resp_error(c->out, "ERR Protocol version is not an integer or out of range");
        return false;
    }
    if (version != 2 && version != 3) {
        resp_error(c->out, "NOPROTO unsupported protocol version");
        return false;
    }
    for (uint32_t i = 2; i < c->a.count;) {
        if (resp_is(c->a.v[i], "auth") && i + 2 < c->a.count) {
            if (!redis_login(c, c->a.v[i + 1], c->a.v[i + 2])) {
                return false;
            }
            i += 3;
        } else if (resp_is(c->a.v[i], "setname") && i + 1 < c->a.count) {
            if (!name_set(c, c->s->name, c->a.v[i + 1])) {
                return false;
            }
            i += 2;
        } else {
            resp_error(c->out, "ERR Syntax error in HELLO option");
            return false;
        }
    }
    if (principal_must_log_in(c->s->principal)) {
        resp_error(c->out, "NOAUTH HELLO must be called with the client already "
                           "authenticated, or with its option AUTH user secret");
        return false;
    }
    c->out.is_3 = c->s->is_3 = version == 3;
    return true;
}

void redis_cmd_hello(struct redis_call *c)
{
    if (!hello_read(c)) {
        return;
    }
    resp_list(c->out, RESP_MAP, 7);
    resp_str(c->out, "server");
    resp_str(c->out, "redis");
    resp_str(c->out, "version");
    resp_str(c->out, REDIS_VERSION);
    resp_str(c->out, "proto");
    resp_int(c->out, resp_version(c->s));
    resp_str(c->out, "id");
    resp_int(c->out, (int64_t)c->s->conn);
    resp_str(c->out, "mode");
    resp_str(c->out, "standalone"); /* Otherwise some clients reject SELECT. */
    resp_str(c->out, "role");
    resp_str(c->out, "master");
    resp_str(c->out, "modules");
    resp_list(c->out, RESP_ARRAY, 0);
}

static void client_line(struct redis_call *c, const struct redis_session *s)
{
    const char *flags = s->is_multi ? "x" : s->subscriptions.count > 0 ? "P" : "N";
    int queued = s->is_multi ? (int)s->multi_count : -1;

    buf_printf(
        c->out.buf,
        "id=%llu addr=?:0 name=%s age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u "
        "ssub=%u multi=%d qbuf=%zu qbuf-free=0 argv-mem=0 obl=0 oll=%u omem=%zu "
        "tot-mem=%zu "
        "user=%.*s resp=%d lib-name=%s lib-ver=%s\n",
        (unsigned long long)s->conn, s->name,
        (unsigned long long)(c->n->now_ms - s->begin_ms) / MS_PER_S,
        (unsigned long long)(c->n->now_ms - s->last_ms) / MS_PER_S, flags, s->db,
        s->subscribed[CHANNEL_PLAIN], s->subscribed[CHANNEL_PATTERN],
        s->subscribed[CHANNEL_SHARD], queued, s->in.len - s->in_at, s->parts,
        s->held_bytes, sizeof *s + s->in.cap + s->held_bytes, (int)redis_user(s).len,
        (const char *)redis_user(s).data, resp_version(s), s->library, s->version);
}

void redis_cmd_client(struct redis_call *c)
{
    struct redis_session *s = c->s;
    bool names = redis_sub_is(c, "setname", 3);
    bool sets_info = redis_sub_is(c, "setinfo", 4) &&
                     (resp_is(c->a.v[2], "lib-name") || resp_is(c->a.v[2], "lib-ver"));

    if (names || sets_info) {
        char *name = names                            ? s->name
                     : resp_is(c->a.v[2], "lib-name") ? s->library
                                                      : s->version;

        if (name_set(c, name, c->a.v[c->a.count - 1])) {
            redis_cmd_ok(c);
        }
    } else if (redis_sub_is(c, "getname", 2) && s->name[0] == '\0') {
        resp_nil(c->out);
    } else if (redis_sub_is(c, "getname", 2)) {
        resp_str(c->out, s->name);
    } else if (redis_sub_is(c, "id", 2)) {
        resp_int(c->out, (int64_t)s->conn);
    } else if (redis_sub_is(c, "info", 2) || redis_sub_is(c, "list", 2)) {
        bool sees_all = resp_is(c->a.v[1], "list") &&
                        principal_may(s->principal, USER_ADMIN, kv_bytes(NULL, 0));

        for (const struct redis_session *at = redis_session_first(s->frontend);
             at != NULL; at = redis_session_next(at)) {
            if (at == s || (!at->is_closing && sees_all)) {
                client_line(c, at);
            }
        }
        redis_reply_text(c);
    } else if (redis_sub_is(c, "no-evict", 3) || redis_sub_is(c, "no-touch", 3)) {
        redis_cmd_ok(c); /* Nothing is ever evicted. */
    } else {
        redis_refuse_subcommand(c);
    }
}
