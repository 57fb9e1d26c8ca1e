/* client/start.c - the two ways to carry out a request: kv_start() and kv_wait(). */
#include "client/client.h"

#include <signal.h>
#include <stdio.h>

#include "client/start.h"
#include "rpc/waits.h"

enum {
    CATCH_UP_TURNS = 3, /* Of the private loop, before it takes a new call. */
};

/* ---- checking ---- */

static const struct start_row {
    enum rpc_method method;
    bool has_key;
    bool needs_value;
} start_rows[] = {
    [KV_OP_GET] = {RPC_KV_GET, true, false},
    [KV_OP_PUT] = {RPC_KV_PUT, true, true},
    [KV_OP_DEL] = {RPC_KV_DEL, true, false},
    [KV_OP_CAS] = {RPC_KV_CAS, true, false},
    [KV_OP_INCR] = {RPC_KV_INCR, true, false},
    [KV_OP_RANGE] = {RPC_KV_RANGE, false, false},
    [KV_OP_STATUS] = {RPC_CLUSTER_STATUS, false, false},
    [KV_OP_MAP] = {RPC_CLUSTER_MAP, false, false},
    [KV_OP_ADD] = {RPC_KV_ADD, true, true},
    [KV_OP_TXN] = {RPC_KV_TXN, false, false},
    [KV_OP_LOCK] = {RPC_LOCK_ACQUIRE, true, false},
    [KV_OP_LOCK_KEEPALIVE] = {RPC_LOCK_KEEPALIVE, true, false},
    [KV_OP_LOCK_RELEASE] = {RPC_LOCK_RELEASE, true, false},
    [KV_OP_LOCK_INFO] = {RPC_LOCK_INFO, true, false},
    [KV_OP_GETSET] = {RPC_KV_GETSET, true, true},
    [KV_OP_TOUCH] = {RPC_KV_TOUCH, true, false},
    [KV_OP_SET_W] = {RPC_CLUSTER_SET_W, false, false},
    [KV_OP_DELRANGE] = {RPC_KV_DELRANGE, false, false},
    [KV_OP_COUNT] = {RPC_KV_COUNT, false, false},
    [KV_OP_UPGRADE] = {RPC_CLUSTER_UPGRADE, false, false},
    [KV_OP_REPLACE] = {RPC_CLUSTER_REPLACE, false, false},
    [KV_OP_NODE_ADD] = {RPC_CLUSTER_ADD, false, true},
    [KV_OP_NODE_REMOVE] = {RPC_CLUSTER_REMOVE, false, false},
    [KV_OP_SET_REPLICAS] = {RPC_CLUSTER_SET_REPLICAS, false, false},
    [KV_OP_SET_HEAL] = {RPC_CLUSTER_SET_HEAL, false, false},
    [KV_OP_REPLACE_WITH] = {RPC_CLUSTER_REPLACE_WITH, false, true},
    [KV_OP_MOVES] = {RPC_CLUSTER_MOVES, false, false},
    [KV_OP_MOVE_CANCEL] = {RPC_CLUSTER_CANCEL, false, false},
    [KV_OP_USER_SET] = {RPC_USER_SET, false, false},
    [KV_OP_USER_LIST] = {RPC_USER_LIST, false, false},
    [KV_OP_DOOR] = {RPC_CLUSTER_DOOR, false, false},
    [KV_OP_AUDIT_SEALS] = {RPC_AUDIT_SEALS, false, false},
    [KV_OP_WAITS] = {RPC_CLUSTER_WAITS, false, false},
    [KV_OP_FACTS] = {RPC_CLUSTER_FACTS, false, false},
    [KV_OP_MOMENT] = {RPC_CLUSTER_MOMENT, false, false},
    [KV_OP_NOTE] = {RPC_CLUSTER_NOTE, false, true},
    [KV_OP_CLOSE] = {RPC_CLUSTER_CLOSE, false, false},
    [KV_OP_OPEN] = {RPC_CLUSTER_OPEN, false, false},
    [KV_OP_FILTER_DUMP] = {RPC_BF_DUMP, true, true},
    [KV_OP_FILTER_LOAD] = {RPC_BF_LOAD, true, true},
    [KV_OP_LOCK_LIST] = {RPC_LOCK_LIST, false, false},
    [KV_OP_LOCK_REVOKE] = {RPC_LOCK_REVOKE, true, false},
    [KV_OP_SET_GROUPS] = {RPC_CLUSTER_SET_GROUPS, false, true},
    [KV_OP_CANCEL_GROUPS] = {RPC_CLUSTER_CANCEL_GROUPS, false, false},
    [KV_OP_POINT] = {RPC_CLUSTER_POINT, false, false},
    [KV_OP_CHECK_ROWS] = {RPC_CLUSTER_CHECK_ROWS, false, true},
    [KV_OP_NODE_DRAIN] = {RPC_CLUSTER_DRAIN, false, false},
    [KV_OP_NODE_UNDRAIN] = {RPC_CLUSTER_UNDRAIN, false, false},
    [KV_OP_HISTORY] = {RPC_KV_HISTORY, true, false},
};

/* Notes a text and returns its error. */
static int refuse(struct kv_client *c, int error, const char *what)
{
    (void)snprintf(c->last_error, sizeof c->last_error, "%s: %s", kv_errname(error),
                   what);
    return error;
}

/* What concerns locks and fences. */
static int lock_check(struct kv_client *c, const struct kv_request *q)
{
    bool is_lock = rpc_method_kind(start_rows[q->op].method) == RPC_KIND_LOCK;
    bool has_outer = (q->change & KV_CHANGE_OUTER_FENCES) != 0;
    bool is_update = q->op == KV_OP_INCR || q->op == KV_OP_CAS;

    if (has_outer && (q->fence_lock.len == 0 || is_lock)) {
        return refuse(c, KV_EINVAL,
                      "kv_outer_fences() requires a request on keys with fence_lock");
    }
    if (is_lock && q->key.len > KV_LOCK_NAME_BYTES_MAX) {
        return refuse(c, KV_ETOOLARGE, "the lock name is longer than 256 bytes");
    }
    if ((!has_outer && q->owner.len > KV_LOCK_OWNER_BYTES_MAX) ||
        q->permits > KV_LOCK_PERMITS_MAX ||
        (is_lock && q->value.len > KV_LOCK_VALUE_BYTES_MAX)) {
        return refuse(
            c, KV_EINVAL,
            "a lock allows an owner of up to 128 bytes, a value of up to 512 bytes and "
            "up to 512 permits");
    }
    if (q->op == KV_OP_LOCK && q->owner.len == 0) {
        return refuse(c, KV_EINVAL, "a lock needs an owner");
    }
    if (q->op == KV_OP_LOCK_KEEPALIVE && q->lock_token == 0) {
        return refuse(c, KV_EINVAL, "a keepalive needs the lock's token");
    }
    if (q->op == KV_OP_LOCK_REVOKE && q->lock_token == 0) {
        return refuse(c, KV_EINVAL, "revoking a lock needs the holder's token");
    }
    if (q->op == KV_OP_LOCK_RELEASE && q->lock_token == 0 && q->owner.len == 0) {
        return refuse(c, KV_EINVAL, "a release needs the token or the owner");
    }
    if (q->wait_ms > KV_OPTION_MS_MAX ||
        (is_lock && (q->ttl_ms > KV_OPTION_MS_MAX ||
                     (q->ttl_ms > 0 && q->ttl_ms < KV_LOCK_TTL_MS_MIN)))) {
        return refuse(
            c, KV_EINVAL,
            "a lease must be between 100 ms and 7 days, and wait_ms at most 7 days");
    }
    if (!is_update && (q->change & KV_CHANGE_KEEP_TTL) != 0) {
        return refuse(c, KV_EINVAL, "kv_keep_ttl() applies only to incr and cas");
    }
    if (!is_lock && q->ttl_ms > 0 &&
        ((q->op != KV_OP_PUT && q->op != KV_OP_GETSET && q->op != KV_OP_ADD &&
          !is_update) ||
         q->ttl_ms > KV_TTL_MS_MAX)) {
        return refuse(
            c, KV_EINVAL,
            "ttl_ms applies only to put, getset, add, incr and cas, and must not "
            "exceed 30 days");
    }
    if (q->fence_lock.len > KV_LOCK_NAME_BYTES_MAX ||
        (q->fence_lock.len > 0) != (q->fence_token > 0) ||
        q->fence_oldest > q->fence_token) {
        return refuse(
            c, KV_EINVAL,
            "a fence needs a lock name of up to 256 bytes and a token that is not "
            "below fence_oldest");
    }
    return 0;
}

/* What concerns users. */
static int user_check(struct kv_client *c, const struct kv_request *q)
{
    if (q->key.len > USER_NAME_BYTES_MAX ||
        (q->op == KV_OP_USER_SET && q->key.len == 0)) {
        return refuse(c, KV_EINVAL, "the user name must be 1 to 64 bytes long");
    }
    if (q->value.len > USER_ROW_BYTES_MAX) {
        return refuse(c, KV_ETOOLARGE, "the user record is larger than 16 KiB");
    }
    return 0;
}

static bool is_known(enum kv_op op)
{
    return op >= KV_OP_GET && (size_t)op < KV_ARRAY_COUNT(start_rows);
}

enum rpc_method start_method(enum kv_op op)
{
    return is_known(op) ? start_rows[op].method : RPC_UNKNOWN;
}

/* Refuses what the server would refuse, before it costs a round trip. */
static int request_check(struct kv_client *c, const struct kv_request *q)
{
    bool is_range, is_prefix;

    if (c->state != CLIENT_OPEN) {
        return refuse(c, KV_ECLOSED, "the client was closed");
    }
    if (!is_known(q->op)) {
        return refuse(c, KV_EINVAL, "the request has an unknown operation");
    }
    is_range = rpc_method_kind(start_rows[q->op].method) == RPC_KIND_RANGE;
    is_prefix = q->op == KV_OP_HISTORY && q->value.data != NULL;
    if (start_rows[q->op].has_key && q->key.len < KV_KEY_BYTES_MIN && !is_prefix) {
        return refuse(c, KV_EINVAL, "the key is empty");
    }
    if (q->key.len > (is_range ? KV_BOUND_BYTES_MAX : KV_KEY_BYTES_MAX) ||
        (is_range && q->value.len > KV_BOUND_BYTES_MAX)) {
        return refuse(c, KV_ETOOLARGE, "the key is longer than 480 bytes");
    }
    if (q->value.len > KV_VALUE_BYTES_MAX || q->expected.len > KV_VALUE_BYTES_MAX ||
        q->value.len + q->expected.len > KV_REQUEST_BYTES_MAX - 4096) {
        return refuse(
            c, KV_ETOOLARGE,
            "the value is longer than 1 MiB, or the two values of a cas exceed 1.5 "
            "MiB");
    }
    if (start_rows[q->op].needs_value && q->value.data == NULL) {
        return refuse(c, KV_EINVAL, "the value is nil");
    }
    if ((q->key.data == NULL && q->key.len > 0) ||
        (q->value.data == NULL && q->value.len > 0) ||
        (q->expected.data == NULL && q->expected.len > 0) ||
        (q->idem.data == NULL && q->idem.len > 0)) {
        return refuse(c, KV_EINVAL, "a view has a length but its data is NULL");
    }
    if (q->deadline_ms > KV_OPTION_MS_MAX || q->max_age_ms > KV_OPTION_MS_MAX) {
        return refuse(c, KV_EINVAL, "deadline_ms or max_age_ms exceeds 7 days");
    }
    if (q->op == KV_OP_DELRANGE && (q->key.data == NULL || q->value.data == NULL)) {
        return refuse(c, KV_EINVAL,
                      "a bound of kv_delrange() is nil; kv_str(\"\") is unbounded");
    }
    if (q->idem.data != NULL && q->idem.len == 0) {
        return refuse(c, KV_EINVAL,
                      "idem is empty; for a write without one, leave it nil");
    }
    if (q->idem.len > 0 && !rpc_method_is_once(start_rows[q->op].method)) {
        return refuse(c, KV_EINVAL, "idem applies only to writes of keys");
    }
    if (q->idem.len > KV_IDEM_BYTES_MAX || q->idem_ttl_ms > KV_IDEM_TTL_MS_MAX ||
        (q->idem_ttl_ms != 0 && q->idem.len == 0)) {
        return refuse(
            c, KV_EINVAL,
            "idem must not exceed 255 bytes; idem_ttl_ms requires idem and must not "
            "exceed one day");
    }
    if (q->limit > KV_RANGE_ITEMS_MAX) {
        return refuse(c, KV_EINVAL, "the limit is greater than 10000");
    }
    if (q->w > KV_QUORUM_MAX || q->r > KV_QUORUM_MAX || q->group >= KV_GROUPS_MAX) {
        return refuse(c, KV_EINVAL,
                      "w and r must not exceed 16, and group must not exceed 1023");
    }
    if (q->r != 0 && q->level != KV_LEVEL_QUORUM) {
        return refuse(c, KV_EINVAL, "r requires the consistency level quorum");
    }
    if ((uint32_t)q->level > KV_LEVEL_STALE) {
        return refuse(c, KV_EINVAL, "unknown consistency level");
    }
    return q->op == KV_OP_USER_SET || q->op == KV_OP_USER_LIST ? user_check(c, q)
                                                               : lock_check(c, q);
}

/* ---- starting ---- */

/* Gives a read that names no level the client's. */
static void level_take(const struct kv_options *o, struct kv_request *q)
{
    bool is_read = is_known(q->op) && rpc_method_reads_keys(start_rows[q->op].method);

    if (!is_read || q->level != KV_LEVEL_DEFAULT || q->fence_lock.len > 0 ||
        (q->op != KV_OP_GET && o->level == KV_LEVEL_QUORUM)) {
        return;
    }
    q->level = o->level;
    q->max_age_ms = q->max_age_ms != 0 ? q->max_age_ms : o->max_age_ms;
    q->r = q->r != 0 ? q->r : o->r;
}

/* Options of fill tokens; the call is not encoded before the loop turns. */
static void fill_take(const struct kv_request *q, struct rpc_options *o)
{
    o->fill = q->lock_token;
    if (q->op == KV_OP_PUT || o->fill != 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_fill);
    }
    if (q->op != KV_OP_PUT) {
        o->fill_ms = (uint32_t)q->delta;
        o->early_ms = q->node;
        o->wait_ms = q->wait_ms;
        o->has |= RPC_OPT_BIT(RPC_OPT_fill_ms) | RPC_OPT_BIT(RPC_OPT_early_ms) |
                  RPC_OPT_BIT(RPC_OPT_wait_ms);
    }
}

/* Replaces *io_list, an array of struct kv_held, with its encoding as option `under`,
 * which is written to `room`. */
static int under_pack(struct kv_client *c, struct kv_view *io_list,
                      uint8_t room[RPC_UNDER_BYTES_MAX])
{
    const struct kv_held *held = io_list->data;
    uint8_t *end = room;

    for (size_t i = 0; i < io_list->len / sizeof *held; i++) {
        struct rpc_under one = {kv_bytes(held[i].name.data, held[i].name.len),
                                held[i].token};

        if (i == RPC_UNDER_MAX || one.lock.data == NULL || one.lock.len == 0 ||
            one.lock.len > KV_LOCK_NAME_BYTES_MAX || one.token == 0) {
            return refuse(
                c, KV_EINVAL,
                "kv_under() and kv_outer_fences() take up to 16 locks, each with a "
                "name of 1 to 256 bytes and a token");
        }
        end = rpc_under_put(end, &one);
    }
    *io_list = kv_mem(room, (size_t)(end - room));
    return 0;
}

/* Encodes the locks that kv_under() or kv_outer_fences() added to a request. */
static int held_pack(struct kv_client *c, struct kv_request *q,
                     uint8_t room[RPC_UNDER_BYTES_MAX])
{
    if (q->op == KV_OP_LOCK) {
        q->expected.len = q->delta > 0 ? q->expected.len : 0;
        return under_pack(c, &q->expected, room);
    }
    return (q->change & KV_CHANGE_OUTER_FENCES) != 0 ? under_pack(c, &q->owner, room)
                                                     : 0;
}

/* Not inline, so that its callers do not link with a library that would ignore it. */
struct kv_request kv_extend(struct kv_request request, struct kv_extension *extension,
                            size_t size)
{
    extension->size = size;
    extension->txn = request.txn;
    request.txn = (const void *)extension;
    request.change |= KV_CHANGE_EXTENDED;
    return request;
}

/* Moves the request's extension, if it has one, to *out. */
static int extension_take(struct kv_client *c, struct kv_request *q,
                          struct kv_extension *out)
{
    const struct kv_extension *given = (const void *)q->txn;

    if ((q->change & KV_CHANGE_EXTENDED) == 0) {
        return 0;
    }
    if (given == NULL || given->size <= offsetof(struct kv_extension, attempt)) {
        return refuse(c, KV_EINVAL, "kv_extend() needs an extension and its size");
    }
    for (size_t i = sizeof *out; i < given->size; i++) {
        if (((const uint8_t *)given)[i] != 0) {
            return refuse(c, KV_EINVAL,
                          "the request uses a member of struct kv_extension that this "
                          "libkv lacks; upgrade the library");
        }
    }
    memcpy(out, given, KV_MIN(given->size, sizeof *out));
    if (out->attempt != 0 && q->op != KV_OP_LOCK && q->op != KV_OP_LOCK_RELEASE) {
        return refuse(c, KV_EINVAL,
                      "only kv_lock() and kv_lock_release() take an attempt");
    }
    if (out->partial != 0 && q->op != KV_OP_COUNT) {
        return refuse(c, KV_EINVAL, "only kv_count() can be partial");
    }
    if ((out->leased != 0 || out->snapshot != 0) && q->op != KV_OP_RANGE) {
        return refuse(c, KV_EINVAL, "only kv_range() takes `leased` and `snapshot`");
    }
    if (out->limit_bytes != 0 && ((q->op != KV_OP_RANGE && q->op != KV_OP_HISTORY) ||
                                  out->limit_bytes > KV_RANGE_BYTES_MAX)) {
        return refuse(c, KV_EINVAL,
                      "only kv_range() takes limit_bytes, of up to 2 MiB");
    }
    if ((out->lease_lock.len > 0 || out->lease_token != 0) &&
        ((q->op != KV_OP_PUT && q->op != KV_OP_TXN) || out->lease_token == 0 ||
         out->lease_lock.data == NULL || out->lease_lock.len == 0 ||
         out->lease_lock.len > KV_LOCK_NAME_BYTES_MAX)) {
        return refuse(c, KV_EINVAL,
                      "a lease applies only to kv_put() and kv_transact(), and needs a "
                      "lock name of 1 to 256 bytes and a token");
    }
    q->txn = out->txn;
    q->change &= (uint8_t)~KV_CHANGE_EXTENDED;
    return 0;
}

/* The common part. */
static int start(struct kv_client *c, const struct kv_request *request,
                 kv_callback callback, void *ctx)
{
    struct kv_call_spec spec = {
        .request = *request,
        .callback = callback,
        .ctx = ctx,
    };
    const char *wrong = NULL;
    struct kv_call *call;
    uint8_t under[RPC_UNDER_BYTES_MAX];
    struct buf packed;
    int rc;

    rc = extension_take(c, &spec.request, &spec.extension);
    if (spec.extension.snapshot == 0) {
        level_take(&c->options, &spec.request);
    }
    rc = rc != 0 ? rc : request_check(c, &spec.request);
    rc = rc != 0 ? rc : held_pack(c, &spec.request, under);
    if (rc != 0) {
        return rc;
    }
    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    if (request->op == KV_OP_TXN) {
        rc = kv_txn_pack(spec.request.txn, &spec.extension, &packed, &spec.request.key,
                         &wrong);
        if (rc != 0) {
            buf_close(&packed);
            return refuse(c, rc, wrong);
        }
        spec.request.value = kv_mem(packed.data, packed.len);
        spec.only_reads = kv_txn_only_reads(&spec.request);
    }
    spec.method = start_rows[request->op].method;
    rc = kv_call_begin(c, &spec, &call);
    buf_close(&packed);
    if (rc != 0) {
        return refuse(c, rc,
                      rc == KV_EBUSY ? "too many calls in flight" : kv_strerror(rc));
    }
    if ((request->change & KV_CHANGE_FILL) != 0) {
        fill_take(request, &call->request.options);
    }
    if (spec.extension.attempt != 0) {
        kv_session_attempt_set(call, spec.extension.attempt);
    }
    kv_route_refresh(c);
    return 0;
}

int kv_start(struct kv_client *c, struct kv_request request, kv_callback callback,
             void *ctx)
{
    int rc;

    if (callback == NULL || c->own_loop != NULL) {
        return refuse(c, KV_EINVAL,
                      callback == NULL ? "the callback is NULL"
                                       : "kv_start() needs a client on your own loop");
    }
    rc = kv_fork_enter(c);
    return rc != 0 ? rc : start(c, &request, callback, ctx);
}

int kv_trace_parent(struct kv_client *c, const char *traceparent)
{
    c->trace_parent[0] = '\0';
    if (traceparent == NULL) {
        return 0;
    }
    if (!rpc_trace_parent_is_valid(kv_bytes_str(traceparent))) {
        return refuse(
            c, KV_EINVAL,
            "a traceparent must have the form 00-(32 hex digits)-(16 hex digits)-(2 "
            "hex digits)");
    }
    memcpy(c->trace_parent, traceparent, sizeof c->trace_parent);
    return 0;
}

/* ---- waiting ---- */

static void on_waited(struct kv_client *c, const struct kv_result *result, void *ctx)
{
    const struct kv_result **out_copy = ctx;

    *out_copy = kv_result_copy(result);
    uv_stop(c->own_loop); /* A deadline that passed before the loop ran ends it, too. */
}

/* A write to a connection that the server has closed raises SIGPIPE, which would end a
 * program that never thought of it. Blocks it in this thread. False: one is pending, so
 * it is blocked already, and sigpipe_restore() must not take that one away. */
static bool sigpipe_block(sigset_t *old)
{
    sigset_t pending;
    sigset_t mine;

    (void)sigemptyset(&mine);
    (void)sigaddset(&mine, SIGPIPE);
    (void)sigpending(&pending);
    if (sigismember(&pending, SIGPIPE) == 1) {
        return false;
    }
    (void)pthread_sigmask(SIG_BLOCK, &mine, old);
    return true;
}

static void sigpipe_restore(const sigset_t *old)
{
    static const struct timespec at_once = {0, 0};
    sigset_t mine;

    (void)sigemptyset(&mine);
    (void)sigaddset(&mine, SIGPIPE);
    (void)sigtimedwait(&mine, NULL, &at_once);
    (void)pthread_sigmask(SIG_SETMASK, old, NULL);
}

const struct kv_result *kv_wait(struct kv_client *c, struct kv_request request)
{
    const struct kv_result *copy = NULL;
    bool is_blocked;
    sigset_t old;
    int rc;

    if (c->own_loop == NULL) {
        rc = refuse(c, KV_EINVAL, "kv_wait() needs a client with a private loop");
        return kv_result_error(request.op, rc, c->last_error);
    }
    rc = kv_fork_enter(c);
    if (rc != 0) {
        return kv_result_error(request.op, rc, c->last_error);
    }
    is_blocked = sigpipe_block(&old);
    /* The loop did not run since the last call: connections may have ended meanwhile,
     * and a request must not be sent on one of those. libuv sees an end that stands
     * behind late bytes only in the turn after those. */
    for (int i = 0; i < CATCH_UP_TURNS; i++) {
        (void)uv_run(c->own_loop, UV_RUN_NOWAIT);
    }
    rc = start(c, &request, on_waited, &copy);
    while (rc == 0 && copy == NULL) {
        (void)uv_run(c->own_loop, UV_RUN_ONCE);
    }
    if (is_blocked) {
        sigpipe_restore(&old);
    }
    return rc == 0 ? copy : kv_result_error(request.op, rc, c->last_error);
}
