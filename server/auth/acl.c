/* server/auth/acl.c - checks a request against its principal's permissions.
 *
 * The method table (rpc/msg.h) gives the required actions; options and the items of a
 * transaction may require more. The keys of a Redis command batch are known only during
 * evaluation, so the batch carries its principal's permissions in option `by`, and
 * server/redis/eval/ checks each key. */
#include "common/util/shell.h"
#include "server/auth/auth_internal.h"

#include <stdio.h>

#include "common/util/text.h"
#include "rpc/waits.h"
#include "server/apply/fields.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"

enum {
    PERMISSIONS_LIST_BYTES = 64,       /* Of the prefix list in an error. */
    PERMISSIONS_OVERHEAD_BYTES = 1024, /* Other fields of a forwarded batch. */
};

struct acl_check {
    struct kv_bytes name, permissions;
    struct rpc_error *error;
    const struct node *node;
    struct kv_bytes *denied; /* Gets the key, lock or first bound that is refused. */
};

/* ---- keys and ranges ---- */

static int refuse_key(const struct acl_check *a, uint32_t lacking, struct kv_bytes key)
{
    const char *action = user_action_word(lacking);
    char quoted[TEXT_QUOTE_BYTES];
    char advised[USER_ADVICE_BYTES];
    struct kv_bytes shown = key;

    *a->denied = key;
    if (key.len == 0) {
        shown = kv_bytes_str("all keys");
    } else if (!user_prefix_is_word(key)) {
        shown = kv_bytes_str(text_quote(key, quoted));
    }
    return rpc_error_set(
        a->error, KV_EDENIED,
        "user %.*s lacks the %s permission on %.*s; grant it with: kvctl user allow "
        "%.*s %s",
        (int)a->name.len, (const char *)a->name.data, action, (int)shown.len,
        (const char *)shown.data, (int)a->name.len, (const char *)a->name.data,
        user_permission_advise(lacking, key, advised));
}

static int need_key(const struct acl_check *a, uint32_t actions, struct kv_bytes key)
{
    uint32_t lacking = actions & ~user_actions_on(a->permissions, key);

    if (lacking != 0) {
        return refuse_key(a, lacking, key);
    }
    return 0;
}

/* Advances *io_last to the next prefix, in key order, that permits `action` on part of
 * the range. Returns false if there is none. */
static bool part_next(const struct acl_check *a, uint32_t action, struct kv_bytes begin,
                      struct kv_bytes end, struct kv_bytes *io_last)
{
    struct kv_bytes rest = a->permissions, least = {0};
    struct user_permission permission;

    for (struct kv_bytes one = rest; user_permission_next(&rest, &permission);
         one = rest) {
        one.len -= rest.len;
        if (kv_bytes_compare(permission.prefix, *io_last) > 0 &&
            (least.len == 0 || kv_bytes_compare(permission.prefix, least) < 0) &&
            (user_actions_within(one, begin, end) & action) != 0 &&
            user_prefix_is_word(permission.prefix)) {
            least = permission.prefix;
        }
    }
    if (least.len == 0) {
        return false;
    }
    *io_last = least;
    return true;
}

/* Returns true if all keys with `prefix` are in the range; `end` may be empty. */
static bool prefix_is_within(struct kv_bytes prefix, struct kv_bytes begin,
                             struct kv_bytes end)
{
    struct kv_bytes end_head = kv_bytes(end.data, KV_MIN(end.len, prefix.len));

    return kv_bytes_compare(begin, prefix) <= 0 &&
           (end.len == 0 || kv_bytes_compare(prefix, end_head) < 0);
}

/* Rejects a partly permitted range and lists the permitted prefixes. A filtered result
 * could be mistaken for a complete one. */
static int refuse_part(const struct acl_check *a, uint32_t action,
                       struct kv_bytes begin, struct kv_bytes end)
{
    const char *command = action == USER_READ     ? "range"
                          : action == USER_DELETE ? "del"
                                                  : user_action_word(action);
    char list[PERMISSIONS_LIST_BYTES + USER_NAME_BYTES_MAX + 2] = "";
    char quoted[SHELL_QUOTE_BYTES(USER_NAME_BYTES_MAX)];
    struct kv_bytes last = {0};
    size_t len = 0;

    while (len < PERMISSIONS_LIST_BYTES && part_next(a, action, begin, end, &last)) {
        len += (size_t)snprintf(list + len, sizeof list - len, " %.*s", (int)last.len,
                                (const char *)last.data);
    }
    *a->denied = begin;
    /* A suggested deletion must not reach beyond the range that was asked for. */
    if (last.len == 0 ||
        (action == USER_DELETE && !prefix_is_within(last, begin, end))) {
        last = kv_bytes_str("PREFIX");
    }
    return rpc_error_set(
        a->error, KV_EDENIED,
        "user %.*s may %s only part of this range%s%s; try: kvctl %s --prefix %s",
        (int)a->name.len, (const char *)a->name.data,
        action == USER_HISTORY ? "see the history of" : user_action_word(action),
        len > 0 ? ":" : "", list, command, shell_quote(last, quoted, sizeof quoted));
}

static int need_range(const struct acl_check *a, uint32_t actions,
                      struct kv_bytes begin, struct kv_bytes end)
{
    uint32_t lacking = actions & ~user_actions_over(a->permissions, begin, end);
    uint32_t action = lacking & -lacking;

    if (lacking == 0) {
        return 0;
    }
    if ((user_actions_within(a->permissions, begin, end) & action) != 0) {
        return refuse_part(a, action, begin, end);
    }
    return refuse_key(a, lacking, begin);
}

/* ---- methods ---- */

/* A short TTL is equivalent to a delete. */
static uint32_t put_needs(uint32_t actions, uint64_t ttl_ms)
{
    if (ttl_ms != 0) {
        actions |= USER_DELETE;
    }
    return actions;
}

/* The end of the lease deletes the key. */
static int need_lease(const struct acl_check *a, struct kv_bytes key,
                      const struct rpc_under *lease)
{
    int rc = need_key(a, USER_WRITE | USER_DELETE, key);

    if (rc != 0) {
        return rc;
    }
    return need_key(a, USER_LOCK, lease->lock);
}

static int need_op(const struct acl_check *a, const struct rpc_txn_op *op)
{
    if (op->lease.token != 0) {
        return need_lease(a, op->key, &op->lease);
    }
    switch (op->verb) {
    case RPC_TXN_GET:
        return need_key(a, rpc_method_needs(RPC_KV_GET), op->key);
    case RPC_TXN_PUT:
    case RPC_TXN_ADD: /* A permission on a prefix covers the generated key. */
        return need_key(a, put_needs(rpc_method_needs(RPC_KV_PUT), op->ttl_ms),
                        op->key);
    case RPC_TXN_DEL:
        return need_key(a, rpc_method_needs(RPC_KV_DEL), op->key);
    case RPC_TXN_INCR:
        return need_key(a, put_needs(rpc_method_needs(RPC_KV_INCR), op->ttl_ms),
                        op->key);
    case RPC_TXN_RANGE:
        return need_range(a, rpc_method_needs(RPC_KV_RANGE), op->key, op->value);
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

/* Checks both branches, so that a denial cannot reveal the result of a comparison. */
static int need_txn(const struct acl_check *a, const struct rpc_request *q)
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < q->txn[RPC_TXN_COMPARES].count; i++) {
        struct rpc_txn_compare compare;

        rpc_txn_compare_get(&q->txn[RPC_TXN_COMPARES], i, &compare);
        rc = need_key(a, compare.what == RPC_TXN_LOCK ? USER_LOCK : USER_READ,
                      compare.key);
    }
    for (int list = RPC_TXN_THEN; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; rc == 0 && i < q->txn[list].count; i++) {
            struct rpc_txn_op op;

            rpc_txn_op_get(&q->txn[list], i, &op);
            rc = need_op(a, &op);
        }
    }
    return rc;
}

/* Also checks the locks in option `under`: by claiming to hold a lock, a client can
 * make its waiters fail with a deadlock. */
static int need_lock(const struct acl_check *a, const struct rpc_request *q,
                     struct kv_bytes lock)
{
    struct kv_bytes rest = q->options.under;
    struct rpc_under one;
    int rc = need_key(a, USER_LOCK, lock);

    while (rc == 0 && rpc_under_next(&rest, &one)) {
        rc = need_key(a, USER_LOCK, one.lock);
    }
    return rc;
}

static int need_admin(const struct acl_check *a)
{
    if ((user_actions_on(a->permissions, kv_bytes(NULL, 0)) & USER_ADMIN) != 0) {
        return 0;
    }
    return rpc_error_set(a->error, KV_EDENIED,
                         "user %.*s lacks the admin permission; grant it with: kvctl "
                         "user allow %.*s admin",
                         (int)a->name.len, (const char *)a->name.data, (int)a->name.len,
                         (const char *)a->name.data);
}

static int need_method(const struct acl_check *a, const struct rpc_request *q)
{
    uint32_t actions = rpc_method_needs(q->method);

    if (actions == RPC_NEEDS_ADMIN) {
        return need_admin(a);
    }
    switch (rpc_method_kind(q->method)) {
    case RPC_KIND_KEY:
        if (q->options.lease.token != 0) {
            return need_lease(a, q->key, &q->options.lease);
        }
        if (q->method == RPC_KV_CAS && !q->has_replacement) {
            actions = USER_READ | USER_DELETE; /* It deletes the key if it matches. */
        } else {
            actions = put_needs(actions, q->options.ttl_ms | q->options.long_ttl_ms);
        }
        if ((q->options.has & RPC_OPT_BIT(RPC_OPT_fill_ms)) != 0) {
            actions |= USER_WRITE; /* A fill token blocks other clients. */
        }
        return need_key(a, actions, q->key);
    case RPC_KIND_KEYS:
        return need_txn(a, q);
    case RPC_KIND_RANGE:
        return need_range(a, actions, q->begin, q->end);
    case RPC_KIND_WATCH: /* A permission on a prefix covers all keys under it. */
        if (q->is_range) {
            return need_range(a, actions, q->begin, q->end);
        }
        return need_key(a, actions, q->key);
    case RPC_KIND_LOCK:
        return need_lock(a, q, q->key);
    case RPC_KIND_RUN:
        return need_key(a, actions, q->key);
    case RPC_KIND_NODE:
    case RPC_KIND_GROUP:
    case RPC_KIND_PART:
        KV_ASSERT(actions == RPC_NEEDS_LOGIN);
        return 0;
    }
    KV_UNREACHABLE();
}

/* ---- option `by` ---- */

/* Attaches the user's name and `permissions` to the request as option `by`. */
static int by_attach(struct request *req, const struct acl_check *a,
                     struct kv_bytes permissions)
{
    size_t len = 1 + a->name.len + permissions.len;
    uint8_t *by = arena_alloc(&req->arena, len);

    if (req->message.len + len + PERMISSIONS_OVERHEAD_BYTES > KV_REQUEST_BYTES_MAX) {
        return rpc_error_set(
            a->error, KV_ETOOLARGE,
            "the request and the %zu bytes of your permissions exceed %d bytes; send "
            "less at a time",
            permissions.len, KV_REQUEST_BYTES_MAX - PERMISSIONS_OVERHEAD_BYTES);
    }
    if (by == NULL) {
        return rpc_error_set(a->error, KV_EBUSY,
                             "out of memory for the request; try again");
    }
    (void)fields_put_bytes(fields_put_bytes(fields_put_u8(by, a->name.len), a->name),
                           permissions);
    req->rpc.options.by = kv_bytes(by, len);
    req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_by);
    return 0;
}

/* ---- requests ---- */

static bool is_of_users(enum rpc_method method)
{
    return method == RPC_USER_SET || method == RPC_USER_LIST;
}

/* Anonymous clients must not manage users: they could create an account that stays
 * valid after authentication becomes required. */
static int refuse_anonymous(const struct node *n, struct rpc_error *error)
{
    if (n->auth == NULL) {
        return rpc_error_set(error, KV_EDENIED,
                             "users require TLS, which is off on this node; see kvctl "
                             "cert create and kvd --tls");
    }
    return rpc_error_set(error, KV_EDENIED,
                         "listing or changing users requires an administrator's login; "
                         "create one with: kvctl cert root");
}

/* While the user table may be outdated, root gets only node-local methods and stale
 * reads; nothing is forwarded. */
static int root_check(struct auth *d, struct request *req, struct rpc_error *error)
{
    const struct rpc_request *q = &req->rpc;

    if (!auth_table_is_stale(d) || rpc_method_kind(q->method) == RPC_KIND_NODE ||
        (rpc_method_reads_keys(q->method) && q->options.level == RPC_STALE)) {
        return 0;
    }
    return rpc_error_set(
        error, KV_ENOLEADER,
        "node %u has not reached a leader of meta and serves only stale reads; check "
        "that a majority of nodes is up and reachable: kvctl status",
        d->node->config.id);
}

/* The diagnostics name users, whom only administrators may list. For any other client,
 * including an anonymous one, option `by` marks the request as restricted. */
static int facts_restrict(struct request *req, struct acl_check *a)
{
    bool is_admin = principal_is_root(req->principal);

    if (principal_permissions(req->principal, &a->permissions)) {
        is_admin =
            (user_actions_on(a->permissions, kv_bytes(NULL, 0)) & USER_ADMIN) != 0;
    }
    if (is_admin) {
        return 0;
    }
    return by_attach(req, a, kv_bytes(NULL, 0));
}

/* Checks a request of a principal that has a list of permissions. */
static int user_check(struct request *req, const struct acl_check *a)
{
    const struct rpc_request *q = &req->rpc;
    int rc = need_method(a, q);

    if (rc != 0) {
        return rc;
    }
    if (q->options.fence_lock.len > 0) {
        rc = need_lock(a, q, q->options.fence_lock);
        if (rc != 0) {
            return rc;
        }
    }
    /* These list only the locks that the permissions cover. */
    if (q->method == RPC_CLUSTER_WAITS || q->method == RPC_LOCK_LIST) {
        rc = by_attach(req, a, a->permissions);
        if (rc != 0) {
            return rc;
        }
    }
    /* A batch needs the permissions for its evaluation, the others only the name. */
    if (q->method == RPC_USER_SET ||
        (req->origin == REQ_FROM_REDIS && !req->run.is_own)) {
        return by_attach(
            req, a, request_is_redis_batch(req) ? a->permissions : kv_bytes(NULL, 0));
    }
    return 0;
}

static int principal_check(struct node *n, struct request *req, struct rpc_error *error,
                           struct kv_bytes *denied)
{
    const struct rpc_request *q = &req->rpc;
    struct principal *g = req->principal;
    struct acl_check a = {
        .name = principal_name(g), .error = error, .node = n, .denied = denied};
    int rc;

    if (g == NULL) {
        return rpc_error_set(error, KV_EDENIED, "the request has no principal");
    }
    if (rpc_method_needs(q->method) == RPC_NEEDS_NOTHING && !principal_is_plain(g)) {
        return 0;
    }
    if (priority_is_of_lease(q->method)) {
        rc = principal_admit_lease(g, error);
    } else {
        /* Redis commands have already been counted individually. */
        rc = principal_admit(g, req->origin == REQ_FROM_CONN, error);
    }
    if (rc != 0) {
        return rc;
    }
    if (principal_is_root(g)) {
        rc = root_check(n->auth, req, error);
        if (rc != 0) {
            return rc;
        }
    }
    if (q->method == RPC_CLUSTER_FACTS) {
        return facts_restrict(req, &a);
    }
    if (principal_permissions(g, &a.permissions)) {
        return user_check(req, &a);
    }
    /* The principal is unrestricted, but a change of a user records who made it. */
    if (q->method == RPC_USER_SET && a.name.len > 0) {
        return by_attach(req, &a, kv_bytes(NULL, 0));
    }
    return 0;
}

enum request_verdict permissions_check(struct node *n, struct request *req)
{
    enum rpc_method method = req->rpc.method;
    struct kv_bytes denied = {0};
    struct rpc_error error;
    bool is_by_table = false;
    int rc = 0;

    if (req->origin == REQ_FROM_PEER) {
        return REQUEST_PASSED; /* The forwarding node has checked it. */
    }
    if (req->rpc.options.by.len > 0) {
        rc = rpc_error_set(&error, KV_EDENIED, "option by is reserved for nodes");
    } else if (rpc_method_needs(method) == RPC_NEEDS_NODE) {
        rc = rpc_error_set(&error, KV_EDENIED, "%s is reserved for nodes",
                           rpc_method_name(method));
    } else if (n->auth != NULL) {
        rc = principal_check(n, req, &error, &denied);
        is_by_table = rc == KV_EDENIED && principal_name(req->principal).len > 0;
    }
    if (rc == 0 && is_of_users(method) && principal_name(req->principal).len == 0) {
        rc = refuse_anonymous(n, &error);
    }
    if (req->principal != NULL) {
        audit_request(req, rc, denied);
    }
    /* Only a hello uses its principal after this check. */
    if (method != RPC_HELLO || rc != 0) {
        req->principal = NULL;
    }
    if (rc == 0) {
        return REQUEST_PASSED;
    }
    if (n->auth != NULL && rc == KV_EDENIED) {
        n->auth->stats.denied++;
    }
    req->defaults = NULL;
    /* The majority may have granted the permission since this node was cut off. */
    if (is_by_table && cut_off_admit(n, req, NODE_META_GROUP) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    reply_error(req, rc, "%s", error.text);
    return REQUEST_TAKEN;
}
