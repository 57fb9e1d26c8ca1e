/* server/auth/group_user.c - the meta leader serves users and audit seals, and
 * validates changes before it proposes them.
 *
 * Apply checks only the user's revision and the size of the table. Concurrent changes
 * can therefore leave a reference to a missing role, or a role that has roles itself.
 * Both are safe: a missing role grants nothing, and roles are not inherited
 * transitively. */

#include "server/auth/group_user.h"

#include "common/base/duration.h"
#include "common/base/step_size.h"
#include "common/util/text.h"
#include "server/apply/fields.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"

enum {
    USER_PAGE_ROWS = 1000,
    USER_AHEAD_MS_MAX = 5000, /* Clock skew allowed in a revocation time. */
};

/* ---- the table ---- */

static int table_append(struct group *g, struct buf *table)
{
    uint8_t after[USER_NAME_BYTES_MAX + 1];
    struct kv_bytes begin = {0};
    struct arena page;
    bool more = true;
    int rc = 0;

    arena_init(&page, 64 * 1024, 0);
    while (rc == 0 && more) {
        struct row *rows;
        uint32_t count = 0;

        arena_reset(&page);
        rc = state_range(g->st, ROW_USER, begin, kv_bytes(NULL, 0),
                         step_size(USER_PAGE_ROWS), KV_SCAN_BYTES_MAX, &page, &rows,
                         &count, &more);
        for (uint32_t i = 0; rc == 0 && i < count; i++) {
            user_item_append(
                table, &(struct user_item){rows[i].key, rows[i].value, rows[i].rev});
            *fields_put_bytes(after, rows[i].key) = 0;
            begin = kv_bytes(after, rows[i].key.len + 1);
        }
    }
    arena_close(&page);
    return rc != 0 ? rc : table->error;
}

int group_users_read(struct group *g, uint64_t known_rev, struct arena *arena,
                     struct kv_bytes *out_table, uint64_t *out_rev)
{
    struct buf table;
    int rc = apply_users_rev(&g->apply, arena, out_rev);

    *out_table = kv_bytes(NULL, 0);
    if (rc != 0 || *out_rev == known_rev) {
        return rc;
    }
    buf_init(&table, USERS_BYTES_MAX);
    rc = table_append(g, &table);
    if (rc == 0) {
        rc = arena_copy(arena, buf_bytes(&table), out_table);
    }
    buf_close(&table);
    return rc;
}

static void reply_unreadable(struct group *g, struct request *req, int rc)
{
    const char *what = req->rpc.method == RPC_AUDIT_SEALS ? "seals" : "users";

    if (rc == KV_ENOMEM) {
        reply_error(req, KV_EBUSY, "out of memory for the %s; try again", what);
        return;
    }
    reply_error(req, KV_EDAMAGED,
                "node %u cannot read its copy of the %s; another replica will take "
                "over, try again",
                g->node->config.id, what);
    group_state_damaged(g);
}

int group_users_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    uint64_t known_rev = req->rpc.options.if_rev;
    int rc = group_users_read(g, known_rev, &req->arena, &reply->value, &reply->rev);

    if (rc != 0) {
        reply_unreadable(g, req, rc);
        return GROUP_READ_TAKEN;
    }
    g->node->served_bytes += reply->value.len;
    reply->found = reply->rev != known_rev;
    return 0;
}

/* ---- seals of audit logs ---- */

enum request_verdict group_seal_request(struct group *g, struct request *req)
{
    uint32_t asker =
        req->origin == REQ_FROM_PEER ? req->asker.node : g->node->config.id;
    struct kv_bytes rest = req->rpc.value;
    struct audit_seal seal;

    if (!audit_seal_next(&rest, &seal) || rest.len > 0 || seal.node != asker) {
        reply_error(req, KV_EBADREQUEST,
                    "audit.seal needs one seal of the sending node");
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

void group_seal_command(const struct group *g, const struct request *req,
                        struct command *io)
{
    struct kv_bytes rest = req->rpc.value;

    (void)g;
    *io = (struct command){.kind = COMMAND_AUDIT_SEAL};
    KV_ASSERT(audit_seal_next(&rest, &io->seal));
}

int group_seals_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    int rc = apply_seals_read(&g->apply, req->rpc.node, &req->arena, &reply->value);

    if (rc != 0) {
        reply_unreadable(g, req, rc);
        return GROUP_READ_TAKEN;
    }
    g->node->served_bytes += reply->value.len;
    reply->found = reply->value.len > 0;
    reply->rev = reply->at.rev;
    return 0;
}

/* ---- user.set ---- */

/* The state of validating one user.set request. */
struct user_change {
    struct group *g;
    struct request *req;
    char name[USER_NAME_BYTES_MAX + 1];
    struct user row, old; /* The new and the stored user; zero if absent. */
    uint64_t old_rev;
    struct rpc_error error; /* Has no text if reading a row failed. */
};

static int user_get(struct user_change *s, struct kv_bytes name, struct user *out,
                    uint64_t *out_rev)
{
    struct row row;
    int rc = state_get(s->g->st, ROW_USER, name, &s->req->arena, &row);

    *out = (struct user){0};
    *out_rev = 0;
    if (rc == KV_ENOTFOUND) {
        return 0;
    }
    if (rc != 0) {
        return rc;
    }
    *out_rev = row.rev;
    if (!user_decode(row.value, out)) {
        return KV_ECORRUPT;
    }
    return 0;
}

static int request_check(struct user_change *s)
{
    const struct rpc_request *q = &s->req->rpc;
    struct kv_bytes by = user_by_name(q->options.by, NULL);
    bool is_reserved = user_name_is_reserved(q->key);
    char quoted[TEXT_QUOTE_BYTES];

    if (!is_reserved && !user_name_is_valid(q->key)) {
        return rpc_error_set(
            &s->error, KV_EBADREQUEST,
            "%s is not a valid user name; use 1 to 64 characters of a-z 0-9 . _ @ -",
            text_quote(q->key, quoted));
    }
    memcpy(s->name, q->key.data, q->key.len);
    if (by.len == 0 || (is_reserved && !kv_bytes_equal(by, kv_bytes_str(USER_ROOT)))) {
        return rpc_error_set(
            &s->error, KV_EDENIED,
            "only root may change %s; create root's certificate with: kvctl cert root",
            s->name);
    }
    if (q->has_replacement && !user_decode(q->replacement, &s->row)) {
        return rpc_error_set(
            &s->error, KV_EBADREQUEST,
            "user.set: the user record is invalid, or has more than %d secrets, %d "
            "roles or %d permissions",
            USER_SECRETS_MAX, USER_ROLES_MAX, USER_PERMISSIONS_MAX);
    }
    if (is_reserved &&
        (s->row.secrets_count + s->row.roles_count + s->row.permissions.len > 0 ||
         s->row.certificates_from_ms == USER_NEVER)) {
        return rpc_error_set(
            &s->error, KV_EBADREQUEST,
            "%s authenticates by certificate and cannot have secrets or permissions; "
            "only kvctl user cut applies",
            s->name);
    }
    return 0;
}

/* A revocation time in the future would reject certificates that are not issued yet. */
static int revocation_time_check(struct user_change *s)
{
    uint64_t from_ms = s->row.certificates_from_ms;
    uint64_t wall_ms = s->g->node->env->ops->wall_ms(s->g->node->env);

    if (from_ms == s->old.certificates_from_ms || from_ms == USER_NEVER ||
        from_ms <= wall_ms + USER_AHEAD_MS_MAX) {
        return 0;
    }
    return rpc_error_set(
        &s->error, KV_EBADREQUEST,
        "user %s has a creation or revocation time %llu s ahead of the clock of node "
        "%u; nothing was changed; correct the clock of that node or of the client",
        s->name, (unsigned long long)((from_ms - wall_ms) / MS_PER_S),
        s->g->node->config.id);
}

static int roles_check(struct user_change *s)
{
    for (uint32_t i = 0; i < s->row.roles_count; i++) {
        struct kv_bytes name = s->row.roles[i];
        struct user role;
        uint64_t rev;
        int rc = user_get(s, name, &role, &rev);

        if (rc != 0) {
            return rc;
        }
        if (rev == 0 || role.roles_count > 0 || kv_bytes_equal(name, s->req->rpc.key)) {
            return rpc_error_set(
                &s->error, KV_EBADREQUEST,
                "user %s cannot have the role %.*s, %s; see kvctl user list", s->name,
                (int)name.len, (const char *)name.data,
                rev == 0 ? "which does not exist" : "because roles cannot be nested");
        }
    }
    return 0;
}

/* A user that serves as a role cannot be deleted or be given roles. */
static int role_in_use_check(struct user_change *s)
{
    const struct rpc_request *q = &s->req->rpc;
    struct kv_bytes table;
    struct user_item item;
    struct user other;
    uint64_t rev;
    int rc;

    if (s->old_rev == 0 || s->old.roles_count > 0 ||
        (q->has_replacement && s->row.roles_count == 0)) {
        return 0;
    }
    rc = group_users_read(s->g, 0, &s->req->arena, &table, &rev);
    while (rc == 0 && user_item_next(&table, &item) && user_decode(item.row, &other)) {
        for (uint32_t i = 0; i < other.roles_count; i++) {
            if (kv_bytes_equal(other.roles[i], q->key)) {
                return rpc_error_set(
                    &s->error, KV_EBADREQUEST,
                    "user %.*s has the role %s; first run: kvctl user revoke %.*s "
                    "like:%s",
                    (int)item.name.len, (const char *)item.name.data, s->name,
                    (int)item.name.len, (const char *)item.name.data, s->name);
            }
        }
    }
    return rc;
}

/* Replaces an all-zero hash with the stored hash that has the same salt. */
static int secret_keep(struct user_change *s, struct user_secret *secret)
{
    static const uint8_t none[USER_HASH_BYTES];

    if (memcmp(secret->hash, none, sizeof none) != 0) {
        return 0;
    }
    for (uint32_t i = 0; i < s->old.secrets_count; i++) {
        if (memcmp(s->old.secrets[i].salt, secret->salt, USER_SALT_BYTES) == 0) {
            secret->kind = s->old.secrets[i].kind;
            memcpy(secret->hash, s->old.secrets[i].hash, USER_HASH_BYTES);
            return 0;
        }
    }
    return rpc_error_set(&s->error, KV_EBADREQUEST,
                         "user.set: user %s has no stored secret with this salt",
                         s->name);
}

static int row_complete(struct user_change *s)
{
    struct rpc_request *q = &s->req->rpc;
    struct buf b;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < s->row.secrets_count; i++) {
        rc = secret_keep(s, &s->row.secrets[i]);
    }
    if (rc != 0 || !q->has_replacement) {
        return rc;
    }
    buf_init(&b, USER_ROW_BYTES_MAX);
    user_encode(&b, &s->row);
    rc = b.error;
    if (rc == 0) {
        rc = arena_copy(&s->req->arena, buf_bytes(&b), &q->value);
    }
    buf_close(&b);
    return rc;
}

/* Checks the new row against the stored users, and encodes it into the request. */
static int row_check(struct user_change *s)
{
    int rc = revocation_time_check(s);

    if (rc != 0) {
        return rc;
    }
    rc = roles_check(s);
    if (rc != 0) {
        return rc;
    }
    rc = role_in_use_check(s);
    if (rc != 0) {
        return rc;
    }
    return row_complete(s);
}

enum request_verdict group_user_request(struct group *g, struct request *req)
{
    struct rpc_options *o = &req->rpc.options;
    struct user_change s = {.g = g, .req = req};
    int rc = request_check(&s);

    if (rc == 0) {
        rc = user_get(&s, req->rpc.key, &s.old, &s.old_rev);
    }
    if (rc == 0 && (o->has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0 &&
        o->if_rev != s.old_rev) {
        reply_result(req, &(struct reply_result){.at = group_at(g, group_rev(g)),
                                                 .rev = s.old_rev});
        return REQUEST_TAKEN;
    }
    o->if_rev = s.old_rev;
    if (rc == 0) {
        rc = row_check(&s);
    }
    if (s.error.len > 0) {
        reply_error(req, rc, "%s", s.error.text);
    } else if (rc != 0) {
        reply_unreadable(g, req, rc);
    }
    return rc == 0 ? REQUEST_PASSED : REQUEST_TAKEN;
}

void group_user_command(const struct group *g, const struct request *req,
                        struct command *io)
{
    (void)g;
    *io = (struct command){.kind = COMMAND_USER_SET,
                           .rev_replaced = req->rpc.options.if_rev,
                           .owner = user_by_name(req->rpc.options.by, NULL),
                           .key = req->rpc.key,
                           .value = req->rpc.value};
}

void group_user_applied(struct group *g, struct applied_entry *a)
{
    if (a->result->is_users) {
        auth_users_rev_seen(g->node, a->result->rev);
        audit_user_changed(g->node, a->entry->pos.index, a->result);
    }
}
