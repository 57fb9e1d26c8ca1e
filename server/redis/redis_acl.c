/* server/redis/redis_acl.c - AUTH, ACL and the front end's permission checks. */
#include "server/redis/redis_internal.h"

#include <stdio.h>

#include "common/base/err.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"
#include "server/request/priority.h"

#define WRONGPASS "WRONGPASS invalid username-password pair or user is disabled."

static void refuse(struct redis_call *c, const struct rpc_error *error)
{
    redis_error(c->out,
                &(struct rpc_reply){.error = error->code,
                                    .error_detail = kv_bytes(error->text, error->len)});
}

bool redis_admits(struct redis_call *c)
{
    struct principal *principal = c->s->principal;
    bool logs_in = c->command != NULL && (c->command->flags & CMD_LOGS_IN) != 0;
    /* As for native clients, permissions_check() counts these apart from other
     * requests. */
    bool is_counted = c->s->is_multi || !priority_is_of_lease(redis_lock_method(c->a));
    struct rpc_error error;

    if (logs_in && c->s->head != NULL) { /* Commands in flight must keep their user. */
        c->is_deferred = true;
        return false;
    }
    /* A deferred command was admitted at its first call. */
    if ((logs_in && !principal_is_plain(principal)) || c->s->is_begun) {
        return true;
    }
    if (principal_admit(principal, is_counted, &error) == 0) {
        return true;
    }
    audit_command(principal, c->command, 0, kv_bytes(NULL, 0), error.code);
    buf_reset(c->out.buf);
    if (principal_is_plain(principal)) {
        resp_error(
            c->out,
            "DENIED this port requires TLS; use redis-cli --tls or a rediss:// URL. "
            "Your request was sent unencrypted");
        c->is_last = true;
    } else if (error.code == KV_EDENIED) {
        resp_error(c->out, "NOAUTH Authentication required.");
    } else {
        refuse(c, &error);
    }
    return false;
}

void redis_refuse(struct redis_call *c, uint32_t action, struct kv_bytes name)
{
    struct kv_bytes user = redis_user(c->s);
    const char *word = user_action_word(action);
    char advised[USER_ADVICE_BYTES];

    audit_command(c->s->principal, c->command, action, name, KV_EDENIED);
    resp_error(c->out,
               "NOPERM user %.*s lacks the %s permission%s; grant it with: kvctl user "
               "allow %.*s %s",
               (int)user.len, (const char *)user.data, word,
               action == USER_ADMIN    ? ""
               : action == USER_DELETE ? " on some of these keys"
                                       : " on this channel",
               (int)user.len, (const char *)user.data,
               action == USER_ADMIN ? word
                                    : user_permission_advise(action, name, advised));
}

bool redis_may(struct redis_call *c, uint32_t action, struct kv_bytes name)
{
    bool may = principal_may(c->s->principal, action, name);

    if (!may) {
        redis_refuse(c, action, name);
    } else if (!c->s->is_begun) {
        audit_command(c->s->principal, c->command, action,
                      action == USER_ADMIN ? c->a.v[1] : name, 0);
    }
    return may;
}

void redis_audit_subscription(const struct redis_call *c, struct kv_bytes name,
                              bool is_pattern)
{
    struct kv_bytes literal = is_pattern ? eval_glob_prefix(name, name.len) : name;
    char key[EVAL_PREFIX_BYTES + KV_KEY_BYTES_MAX];

    if (c->s->principal == NULL) {
        return;
    }
    if (!redis_is_keyspace_name(name)) {
        audit_subscription(c->s->principal, c->command, name, literal, is_pattern);
        return;
    }
    for (unsigned db = 0; db < EVAL_DATABASES; db++) {
        size_t skip = (size_t)snprintf(key, sizeof key, "__keyspace@%u__:", db);

        if (literal.len >= skip && memcmp(literal.data, key, skip) == 0) {
            size_t at = eval_prefix((uint8_t)db, key).len;
            size_t len = KV_MIN(literal.len - skip, (size_t)KV_KEY_BYTES_MAX);

            memcpy(key + at, literal.data + skip, len);
            audit_subscription(c->s->principal, c->command, name,
                               kv_bytes(key, at + len), is_pattern);
            return;
        }
    }
    /* Other notifications can name any key. */
    audit_subscription(c->s->principal, c->command, name, kv_bytes(NULL, 0), true);
}

bool redis_login(struct redis_call *c, struct kv_bytes user, struct kv_bytes secret)
{
    struct login_error error = {0};
    int rc;

    /* Authentication is off: `default` has any password. */
    if (c->s->principal == NULL) {
        if (!kv_bytes_equal(user, kv_bytes_str("default"))) {
            resp_error(c->out, WRONGPASS);
        }
        return c->out.buf->len == 0;
    }
    if (c->s->is_closing) {
        rc = rpc_error_set(&error.rpc, KV_EDENIED, "gone");
    } else {
        rc = principal_login(c->s->principal, user, secret, NULL, &error);
    }
    /* Later commands must not run as the previous user. */
    c->is_last = c->s->is_closing;
    if (rc == KV_EAGAIN) {
        c->is_deferred = true;
    } else if (error.is_wrong_secret) {
        resp_error(c->out, WRONGPASS);
    } else if (rc == KV_EDENIED) {
        resp_error(c->out, "WRONGPASS %s", error.rpc.text);
    } else if (rc != 0) {
        refuse(c, &error.rpc);
    }
    return rc == 0;
}

void redis_cmd_auth(struct redis_call *c)
{
    struct kv_bytes user = c->a.count == 3 ? c->a.v[1] : kv_bytes_str("default");

    if (c->a.count == 2 && c->s->principal == NULL) {
        resp_error(c->out,
                   "ERR AUTH <password> called without any password configured for "
                   "the default user. Are you sure your configuration is correct?");
    } else if (c->a.count > 3) {
        resp_error(c->out, "ERR syntax error");
    } else if (redis_login(c, user, c->a.v[c->a.count - 1])) {
        redis_cmd_ok(c);
    }
}

struct kv_bytes redis_user(const struct redis_session *s)
{
    struct kv_bytes name = principal_name(s->principal);

    return name.len > 0 ? name : kv_bytes_str("default");
}

/* ---- ACL ---- */

/* Uses the syntax of kvctl user: "like:web read,write:shop/". */
static void permissions_print(struct buf *b, const struct user *row)
{
    struct kv_bytes rest = row->permissions;
    struct user_permission right;

    for (uint32_t i = 0; i < row->roles_count; i++) {
        buf_printf(b, "%slike:", b->len > 0 ? " " : "");
        buf_append_bytes(b, row->roles[i]);
    }
    while (user_permission_next(&rest, &right)) {
        const char *between = b->len > 0 ? " " : "";

        for (uint32_t left = right.actions; left != 0; left &= left - 1) {
            buf_printf(b, "%s%s", between, user_action_word(left));
            between = ",";
        }
        if (right.actions != USER_ADMIN) {
            buf_printf(b, ":");
        }
        buf_append_bytes(b, right.prefix);
    }
}

static void user_write(struct redis_call *c, const struct user_item *item)
{
    struct buf line;
    struct user row;

    KV_ASSERT(user_decode(item->row, &row));
    buf_init(&line, 4 * (size_t)USER_ROW_BYTES_MAX);
    if (resp_is(c->a.v[1], "getuser")) {
        bool may_log_in =
            row.secrets_count > 0 || row.certificates_from_ms != USER_NEVER;

        resp_list(c->out, RESP_MAP, 2);
        resp_str(c->out, "flags");
        resp_list(c->out, RESP_ARRAY, 1);
        resp_str(c->out, may_log_in ? "on" : "off");
        resp_str(c->out, "rights");
    } else {
        if (resp_is(c->a.v[1], "list")) {
            buf_printf(&line, "user ");
        }
        buf_append_bytes(&line, item->name);
    }
    if (!resp_is(c->a.v[1], "users")) {
        permissions_print(&line, &row);
    }
    resp_bulk(c->out, buf_bytes(&line));
    if (line.error != 0) {
        c->out.buf->error = line.error;
    }
    buf_close(&line);
}

/* USERS, LIST, GETUSER name */
static void users_write(struct redis_call *c)
{
    struct user_item item;
    size_t count = 0;

    if (principal_name(c->s->principal).len == 0) {
        resp_error(
            c->out,
            "NOPERM listing users requires an administrator who is logged in over TLS; "
            "see kvd's docs/security.md");
        return;
    }
    if (!redis_may(c, USER_ADMIN, kv_bytes(NULL, 0))) {
        return;
    }
    for (uint32_t i = 0; auth_user_at(c->n, i, &item); i++) {
        if (!user_name_is_reserved(item.name) &&
            (c->a.count == 2 || kv_bytes_equal(item.name, c->a.v[2]))) {
            user_write(c, &item);
            count++;
        }
    }
    if (c->a.count == 2) {
        resp_list_before(c->out, 0, RESP_ARRAY, count);
    } else if (count == 0) {
        resp_nil(c->out);
    }
}

void redis_cmd_acl(struct redis_call *c)
{
    if (redis_sub_is(c, "whoami", 2)) {
        resp_bulk(c->out, redis_user(c->s));
    } else if (redis_sub_is(c, "users", 2) || redis_sub_is(c, "list", 2) ||
               redis_sub_is(c, "getuser", 3)) {
        users_write(c);
    } else if (redis_sub_is(c, "cat", 2)) {
        resp_list(c->out, RESP_ARRAY, (size_t)__builtin_popcount(USER_ACTIONS));
        for (uint32_t left = USER_ACTIONS; left != 0; left &= left - 1) {
            resp_str(c->out, user_action_word(left));
        }
    } else if (resp_is(c->a.v[1], "setuser") || resp_is(c->a.v[1], "deluser")) {
        resp_error(c->out, "ERR ACL cannot change users in kvd; use: kvctl user");
    } else {
        redis_refuse_subcommand(c);
    }
}
