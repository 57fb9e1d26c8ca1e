/* server/auth/auth.c - refreshes the user table and verifies secrets and certificates.
 *
 * Every node polls the leader of meta, even if it has a replica of meta: once a second,
 * and immediately when it learns of a newer revision. Without a leader it keeps using
 * its last table. */
#include "server/auth/auth_internal.h"

#include <stdio.h>

#include "common/base/duration.h"
#include "rpc/feature_level.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/request/subrequest.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "common/tls/secret.h"

enum {
    AUTH_FETCH_MS = 1000,
    AUTH_RETRY_MS = 50,
    AUTH_STALE_MS = 5000, /* Grace period for fetching a revision known to exist. */
    AUTH_POLL_MS = 50,
};

_Static_assert((int)SECRET_SALT_BYTES == (int)USER_SALT_BYTES &&
                   (int)SECRET_HASH_BYTES == (int)USER_HASH_BYTES,
               "user rows match the sizes of common/tls/secret.h");

/* ---- lifecycle ---- */

int auth_new(struct node *n, struct auth **out)
{
    if (n->config.auth == RPC_AUTH_OFF) {
        return 0;
    }
    *out = kv_mem_zalloc(sizeof **out);
    if (*out == NULL) {
        return KV_ENOMEM;
    }
    (*out)->node = n;
    (*out)->ends_ms = UINT64_MAX;
    if (audit_new(n, &(*out)->audit) != 0) {
        return KV_ENOMEM;
    }
    return passwords_new(n, &(*out)->passwords);
}

void auth_free(struct auth *d)
{
    if (d != NULL) {
        KV_ASSERT(d->principals[PRINCIPALS_PENDING].count +
                      d->principals[PRINCIPALS_ADMITTED].count ==
                  0);
        passwords_free(d->passwords);
        audit_free(d->audit);
        users_close(&d->users);
        kv_mem_free(d);
    }
}

/* ---- user table ---- */

static int table_take(struct auth *d, struct kv_bytes table, uint64_t rev)
{
    struct users before = d->users;
    int rc = users_init(&d->users, table, rev, &before);

    if (rc == 0) {
        principals_reauthorize(d);
        credential_use_review(d);
        users_close(&before);
        peers_reauthorize(d->node);
    }
    return rc;
}

int auth_start(struct node *n)
{
    struct group *meta = node_group(n, NODE_META_GROUP);
    struct kv_bytes table = {0};
    struct arena arena;
    uint64_t rev = 0;
    int rc = 0;

    arena_init(&arena, 4096, 0);
    /* An unreadable table is repaired by its group; until then it comes from a
     * leader. */
    if (meta != NULL && group_users_read(meta, 0, &arena, &table, &rev) == 0 &&
        table.len > 0) {
        if (n->auth != NULL) {
            (void)table_take(n->auth, table, rev);
        } else if (!n->config.is_insecure) {
            rc = KV_EDENIED;
        }
    }
    arena_close(&arena);
    return rc;
}

static void fetch_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct auth *d = owner;
    bool had_heard = d->has_heard;
    uint64_t rev = d->users.rev;

    d->is_fetching = false;
    d->fetch_ms = n->now_ms + AUTH_RETRY_MS;
    if (n->phase == NODE_HALTED || reply->error != 0) {
        return;
    }
    if (reply->found && table_take(d, reply->value, reply->rev) != 0) {
        auth_users_rev_seen(n, KV_MAX(reply->rev, rev + 1));
        return;
    }
    d->has_heard = true;
    /* A response to a fetch that began after a revision was announced overrides that
     * announcement, because a rescue may have lost the revision. */
    if (d->wanted_rev <= KV_MAX(d->users.rev, d->asked_rev)) {
        d->wanted_rev = 0;
        d->fetch_ms = n->now_ms + AUTH_FETCH_MS;
    } else {
        d->wanted_ms = n->now_ms;
        d->fetch_ms = n->now_ms;
    }
    if (!had_heard) {
        principals_reauthorize(d);
    }
    if (!had_heard || d->users.rev != rev) {
        peers_tell_state(n);
    }
}

static void fetch(struct auth *d)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_USER_FETCH, 0);
    q.options.if_rev = d->users.rev;
    q.options.has = RPC_OPT_BIT(RPC_OPT_if_rev);
    d->is_fetching = true;
    d->asked_rev = d->wanted_rev;
    subrequest_group(d->node, NODE_META_GROUP, &q,
                     d->node->now_ms + node_timeout_ms(d->node, 2 * AUTH_FETCH_MS, 2),
                     fetch_done, d);
}

void auth_users_rev_seen(struct node *n, uint64_t users_rev)
{
    struct auth *d = n->auth;

    if (d != NULL && users_rev > KV_MAX(d->users.rev, d->wanted_rev)) {
        if (d->wanted_rev == 0) {
            d->wanted_ms = n->now_ms;
        }
        d->wanted_rev = users_rev;
        d->fetch_ms = n->now_ms;
    }
}

bool auth_table_is_stale(const struct auth *d)
{
    return !d->has_heard ||
           (d->wanted_rev != 0 && d->node->now_ms >= d->wanted_ms + AUTH_STALE_MS);
}

bool auth_table_may_lag(const struct auth *d)
{
    return auth_table_is_stale(d) || d->node->map.closed != 0 ||
           cut_off_is_from(d->node, NODE_META_GROUP);
}

int auth_refuse_stale(const struct auth *d, struct rpc_error *out_error)
{
    if (d->node->map.closed != 0 && !auth_table_is_stale(d)) {
        return rpc_error_set(
            out_error, KV_ENOLEADER,
            "the cluster is being restored and knows its users when the restore "
            "completes; until then, log in as root");
    }
    return rpc_error_set(
        out_error, KV_ENOLEADER,
        "node %u does not have the current user table; try another node, or run kvctl "
        "status as root",
        d->node->config.id);
}

/* ---- timers ---- */

static bool may_fetch(const struct auth *d)
{
    return !d->is_fetching && d->node->phase == NODE_RUNNING && d->node->map_known;
}

void auth_tick(struct node *n)
{
    struct auth *d = n->auth;

    if (d == NULL) {
        return;
    }
    if (may_fetch(d) && n->now_ms >= d->fetch_ms) {
        fetch(d);
    }
    principals_tick(d);
    if (n->now_ms >= d->look_ms) {
        principals_wake(d, true);
        if (auth_wall_ms(d) >= d->ends_ms) {
            principals_reauthorize(d);
        }
        d->look_ms = n->now_ms + AUTH_POLL_MS;
    }
    audit_tick(d->audit);
}

uint64_t auth_deadline_ms(const struct node *n)
{
    const struct auth *d = n->auth;
    const struct principal *oldest;
    uint64_t first;

    if (d == NULL) {
        return UINT64_MAX;
    }
    first = d->look_ms;
    if (d->waiting_count == 0) { /* No login awaits a hash, so polling can wait. */
        first += AUTH_FETCH_MS;
    }
    if (may_fetch(d)) {
        first = KV_MIN(first, d->fetch_ms);
    }
    first = KV_MIN(first, audit_deadline_ms(d->audit));
    oldest = principals_first(d, PRINCIPALS_PENDING);
    if (oldest != NULL) {
        first = KV_MIN(first, oldest->listed_ms + PRINCIPAL_LOGIN_TIMEOUT_MS);
    }
    return first;
}

void auth_on_job(struct node *n, struct disk_job *job)
{
    n->auth->stats.hashes++;
    passwords_on_job(n->auth->passwords, job);
    principals_wake(n->auth, false);
}

/* ---- secrets and certificates ---- */

static enum password_verdict generated_check(const struct user *row,
                                             struct kv_bytes secret,
                                             uint32_t *out_index)
{
    enum password_verdict verdict = PASSWORD_WRONG;

    /* The same work for every name. */
    for (uint32_t i = 0; i < USER_SECRETS_MAX; i++) {
        const struct user_secret *s = &row->secrets[i];
        uint8_t hash[SECRET_HASH_BYTES];

        secret_hash(kv_bytes(s->salt, sizeof s->salt), secret, hash);
        if (secret_equal(hash, s->hash) && s->kind == USER_SECRET_GENERATED) {
            verdict = PASSWORD_RIGHT;
            *out_index = i;
        }
    }
    return verdict;
}

int auth_login(struct auth *d, const struct env_from *from, struct kv_bytes user,
               struct kv_bytes secret, struct user_secret *out_secret,
               struct login_error *out_error)
{
    const struct account *a =
        user_name_is_valid(user) ? users_find(&d->users, user) : NULL;
    struct user row = a != NULL ? users_row(a) : (struct user){0};
    struct password_attempt attempt = {from->address, user, secret, &row};
    enum password_verdict verdict = PASSWORD_WRONG;
    uint32_t secret_index = 0;

    if (auth_table_is_stale(d)) {
        return auth_refuse_stale(d, &out_error->rpc);
    }
    if (secret.len > 0 && secret.len <= USER_SECRET_BYTES_MAX) {
        if (secret_is_generated(secret)) {
            verdict = generated_check(&row, secret, &secret_index);
        } else {
            verdict = password_check(d->passwords, &attempt, &secret_index);
        }
    }
    *out_secret = row.secrets[secret_index];
    if (verdict == PASSWORD_LATER) {
        return KV_EAGAIN;
    }
    if (verdict == PASSWORD_BUSY) {
        return rpc_error_set(&out_error->rpc, KV_EBUSY,
                             "too many password checks are pending; try again");
    }
    if (verdict == PASSWORD_RIGHT &&
        (out_secret->until_ms == 0 || out_secret->until_ms > auth_wall_ms(d))) {
        credential_use_secret(d, a,
                              &(struct secret_use){from->address, out_secret->until_ms,
                                                   auth_wall_ms(d), false});
        return 0;
    }
    d->stats.logins_refused++;
    /* The secret may be right, and only missing from this node's table. */
    if (auth_table_may_lag(d)) {
        return auth_refuse_stale(d, &out_error->rpc);
    }
    out_error->is_wrong_secret = verdict != PASSWORD_TOO_OFTEN;
    if (verdict == PASSWORD_TOO_OFTEN) {
        return rpc_error_set(
            &out_error->rpc, KV_EDENIED,
            "too many wrong passwords from this address; wait a minute");
    }
    return rpc_error_set(&out_error->rpc, KV_EDENIED, "wrong user or secret");
}

bool auth_is_revoked(const struct node *n, const struct tls_name *name)
{
    char row[TLS_WORD_BYTES_MAX + 1];
    const struct account *a;

    if (n->auth == NULL || name->kind == TLS_NOBODY) {
        return false;
    }
    if (name->kind == TLS_NODE) {
        (void)snprintf(row, sizeof row, USER_NODE_PREFIX "%u", name->node);
    } else {
        (void)snprintf(row, sizeof row, "%s",
                       name->kind == TLS_ROOT ? USER_ROOT : name->user);
    }
    a = users_find(&n->auth->users, kv_bytes_str(row));
    return a != NULL && name->from_ms < users_row(a).certificates_from_ms;
}

bool auth_takes_certificate(const struct auth *d, const struct tls_name *name)
{
    struct kv_bytes user = kv_bytes_str(name->user);

    return (name->kind == TLS_ROOT ||
            (name->kind == TLS_USER && user_name_is_valid(user) &&
             users_find(&d->users, user) != NULL)) &&
           name->until_ms > auth_wall_ms(d) && !auth_is_revoked(d->node, name);
}

void auth_certificate_log(struct auth *d, const struct env_from *from, const char *how,
                          int code)
{
    if (from->name.kind == TLS_ROOT) {
        audit_login(d, from, kv_bytes_str(USER_ROOT), how, code);
    } else if (from->name.kind == TLS_USER) {
        audit_login(d, from, kv_bytes_str(from->name.user), how, code);
    }
}

int auth_http(struct node *n, const struct env_from *from, struct kv_bytes user,
              struct kv_bytes secret)
{
    struct user_secret which;
    struct login_error error;
    struct auth *d = n->auth;
    int rc = KV_ENOLEADER;

    if (d == NULL || !from->is_tls) {
        if (n->config.auth == RPC_AUTH_REQUIRED && !from->is_loopback) {
            return KV_EDENIED;
        }
        return 0;
    }
    credential_use_certificate(d, from, auth_wall_ms(d), false);
    if (user.len > 0) {
        rc = auth_login(d, from, user, secret, &which, &error);
        if (rc != KV_EAGAIN) {
            audit_login(d, from, user, "http", rc);
        }
        return rc;
    }
    if (from->name.kind != TLS_USER || !auth_table_is_stale(d)) {
        rc = auth_takes_certificate(d, &from->name) ? 0 : KV_EDENIED;
        auth_certificate_log(d, from, "http", rc);
    }
    if (n->config.auth == RPC_AUTH_OPTIONAL) {
        return 0;
    }
    return rc;
}

bool auth_http_is_admin(struct node *n, const struct env_from *from,
                        struct kv_bytes user)
{
    struct auth *d = n->auth;
    const struct account *a;
    struct kv_bytes permissions;

    if (user.len == 0) {
        /* With --insecure, a client is admitted even if its certificate is not. */
        if (!auth_takes_certificate(d, &from->name)) {
            return false;
        }
        if (from->name.kind == TLS_ROOT) {
            return true;
        }
        user = kv_bytes_str(from->name.user);
    }
    a = users_find(&d->users, user);
    if (a == NULL || auth_table_is_stale(d)) {
        return false;
    }
    permissions = users_permissions(&d->users, a, d->permissions);
    return (user_actions_on(permissions, kv_bytes(NULL, 0)) & USER_ADMIN) != 0;
}

/* ---- user.list, cluster.door ---- */

static void list_add(const struct account *a, bool with_hashes, struct buf *row,
                     struct buf *table)
{
    struct user_item item = a->item;
    struct user u = users_row(a);

    for (uint32_t i = 0; !with_hashes && i < u.secrets_count; i++) {
        memset(u.secrets[i].hash, 0, USER_HASH_BYTES);
    }
    buf_reset(row);
    user_encode(row, &u);
    item.row = buf_bytes(row);
    user_item_append(table, &item);
    if (row->error != 0) {
        table->error = row->error;
    }
}

static void list_encode(const struct users *u, const struct rpc_at *at,
                        const struct rpc_request *q, struct buf *out)
{
    struct kv_bytes name = q->key;
    struct buf row, table;

    buf_init(&row, USER_ROW_BYTES_MAX);
    buf_init(&table, USERS_BYTES_MAX);
    for (uint32_t i = 0; i < u->count; i++) {
        if (name.len == 0 || kv_bytes_equal(name, u->accounts[i].item.name)) {
            list_add(&u->accounts[i], q->options.hashes, &row, &table);
        }
    }
    rpc_reply_get(out, 0, at,
                  &(struct rpc_item){.value = buf_bytes(&table), .rev = u->rev});
    if (table.error != 0) {
        out->error = table.error;
    }
    buf_close(&row);
    buf_close(&table);
}

/* Appends an address unless it is listed or does not fit. `list` begins with a comma,
 * and each item ends with one. */
static void anonymous_add(char list[RPC_AUTH_ANONYMOUS_BYTES], const char *address,
                          const char *when)
{
    char item[RPC_AUTH_ANONYMOUS_BYTES];
    size_t len = strlen(list);

    (void)snprintf(item, sizeof item, ",%s,", address);
    if (strstr(list, item) == NULL &&
        len + strlen(address) + strlen(when) + 1 < RPC_AUTH_ANONYMOUS_BYTES) {
        (void)snprintf(list + len, RPC_AUTH_ANONYMOUS_BYTES - len, "%s%s,", address,
                       when);
    }
}

/* Lists the addresses of anonymous clients: connected ones first, then recent ones. */
static void anonymous_list(const struct auth *d, char out[RPC_AUTH_ANONYMOUS_BYTES])
{
    char list[RPC_AUTH_ANONYMOUS_BYTES] = ",";

    for (const struct principal *g = principals_first(d, PRINCIPALS_ADMITTED);
         g != NULL; g = principals_next(g)) {
        if (g->state == PRINCIPAL_ANONYMOUS && g->messages > 0 && g->conn != 0) {
            anonymous_add(list, g->from.address, "");
        }
    }
    for (const struct recent_client *p = d->recent_clients;
         p < d->recent_clients + AUTH_RECENT_CLIENTS && p->address[0] != '\0'; p++) {
        char when[32];

        (void)snprintf(when, sizeof when, " %llu s ago",
                       (unsigned long long)(d->node->now_ms - p->gone_ms) / MS_PER_S);
        anonymous_add(list, p->address, when);
    }
    /* The first and the last comma are dropped. An empty list has only one. */
    list[strlen(list) - 1] = '\0';
    (void)snprintf(out, RPC_AUTH_ANONYMOUS_BYTES, "%s",
                   list[0] == '\0' ? "" : list + 1);
}

void auth_answer(struct node *n, struct request *req)
{
    struct rpc_at at = {.node = n->config.id, .level = RPC_STALE};
    struct rpc_auth auth = {0};
    struct buf b;

    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    if (req->rpc.method == RPC_USER_LIST) {
        list_encode(&n->auth->users, &at, &req->rpc, &b);
    } else {
        if (n->auth != NULL && n->env->ops->certificates != NULL) {
            n->env->ops->certificates(n->env, &auth);
        }
        if (n->auth != NULL) {
            auth.users_rev = n->auth->users.rev;
            anonymous_list(n->auth, auth.strangers);
        }
        auth.state = n->config.auth;
        rpc_reply_auth(&b, 0, &at, &auth);
    }
    reply_encoded(req, &b);
    buf_close(&b);
}

bool auth_user_at(const struct node *n, uint32_t at, struct user_item *out)
{
    if (at < n->auth->users.count) {
        *out = n->auth->users.accounts[at].item;
    }
    return at < n->auth->users.count;
}

void auth_stats_get(const struct node *n, struct auth_stats *out)
{
    const struct auth *d = n->auth;

    if (d == NULL) {
        *out = (struct auth_stats){0};
        return;
    }
    *out = d->stats;
    out->users_rev = d->users.rev;
    out->users = d->users.count;
    out->users_bytes = d->users.bytes;
    out->strangers = d->principals[PRINCIPALS_PENDING].count;
    out->principals = out->strangers + d->principals[PRINCIPALS_ADMITTED].count;
    out->is_behind = auth_table_is_stale(d);
}
