/* server/node_request.c - decodes requests and passes them to their handlers. */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "rpc/token.h"
#include "server/admin/diagnostics_collect.h"
#include "server/backup/backup_barrier.h"
#include "server/backup/backup_check.h"
#include "server/handlers.h"
#include "server/lock/group_fence_outer.h"
#include "server/request/count.h"
#include "server/lock/lock_revoke.h"
#include "server/request/delrange.h"
#include "server/cluster/bootstrap.h"
#include "server/auth/auth.h"
#include "server/feature/fill.h"
#include "server/node_parts.h"
#include "server/request/level_gate.h"
#include "server/request/quorum_read.h"
#include "server/request/range.h"
#include "server/request/reply.h"
#include "server/request/resolve.h"
#include "server/request/router.h"
#include "server/request/eval_quorum.h"
#include "server/request/eval_request.h"
#include "server/lock/waiting.h"
#include "server/txn/coordinator.h"
#include "server/txn/snapshot_range.h"
#include "server/stages.h"
#include "server/watch/history_read.h"
#include "server/watch/watch.h"

typedef void submit_fn(struct node *n, struct request *req);

/* ---- decoding ---- */

/* Writes the message anew, for nodes that do not know what was said by hello. */
static int request_rewrite(struct request *req)
{
    struct buf b;
    int rc;

    buf_init(&b, KV_REQUEST_BYTES_MAX + 64);
    rpc_request_encode(&b, &req->rpc);
    rc = b.error != 0 ? KV_ENOMEM
                      : arena_copy(&req->arena, buf_bytes(&b), &req->message);
    buf_close(&b);
    return rc;
}

/* Gives a read that names no level the one of its connection. If its method cannot have
 * that level it stays linearizable: never less than what was asked for. */
static int request_defaults(struct request *req)
{
    const struct read_defaults *d = req->defaults;
    struct rpc_options *o = &req->rpc.options;
    enum rpc_method method = req->rpc.method;

    req->defaults = handler_is(method, HANDLER_SETS_DEFAULTS) ? req->defaults : NULL;
    if (d == NULL || d->has == 0 || !rpc_method_reads_keys(method) ||
        (o->has & (RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_fence))) != 0 ||
        (rpc_method_levels(method) & 1u << d->level) == 0 || o->snapshot ||
        request_is_redis_batch(req)) {
        return 0;
    }
    o->level = d->level;
    o->r = (o->has & RPC_OPT_BIT(RPC_OPT_r)) != 0 ? o->r : d->r;
    o->max_age_ms =
        (o->has & RPC_OPT_BIT(RPC_OPT_max_age_ms)) != 0 ? o->max_age_ms : d->max_age_ms;
    o->has |= d->has;
    return request_rewrite(req);
}

/* Only a group's leader checks a fence, so a read with one is linearizable. */
static int request_level_raise(struct request *req)
{
    struct rpc_options *o = &req->rpc.options;

    o->level = RPC_LINEARIZABLE;
    o->r = o->max_age_ms = 0;
    o->has &= ~(RPC_OPT(level) | RPC_OPT(r) | RPC_OPT(max_age_ms));
    return request_rewrite(req);
}

/* Writes the request anew in the form that every node reads. False: it has that form,
 * or there is no memory. */
static bool request_normalize(struct request *req)
{
    uint8_t *copy = arena_alloc(&req->arena, req->message.len);

    if (copy == NULL) {
        return false;
    }
    memcpy(copy, req->message.data, req->message.len);
    if (!rpc_request_normalize(&req->rpc, copy, req->message.len)) {
        return false;
    }
    req->message = kv_bytes(copy, req->message.len);
    return true;
}

/* Are the positions that a request brings of this cluster? */
static int request_tokens(const struct node *n, const struct request *req,
                          struct rpc_error *error)
{
    const struct rpc_options *o = &req->rpc.options;
    bool token = token_is_valid(o->token, bootstrap_cluster(n));
    struct kv_bytes pos = o->pos, target = {0};

    if (token && pos.len == 0) {
        return 0;
    }
    (void)token_unmarked_split(&pos, &target);
    if (token && token_is_valid(pos, bootstrap_cluster(n)) &&
        token_is_valid(target, bootstrap_cluster(n))) {
        return 0;
    }
    if (n->identity.cluster == 0) { /* It cannot tell yet. */
        return rpc_error_set(error, KV_ENOLEADER,
                             "the cluster has no map yet; waiting: %.*s",
                             serving_brief_bytes(n), serving_text(n));
    }
    return rpc_error_set(error, KV_EBADREQUEST,
                         "option %s belongs to another cluster or is corrupted",
                         token ? "pos" : "token");
}

/* Returns true if the request may have the option wait_ms. */
static bool may_wait(const struct request *req)
{
    enum rpc_kind kind = rpc_method_kind(req->rpc.method);

    return kind == RPC_KIND_LOCK || fill_is_asked(req) ||
           (kind == RPC_KIND_WATCH && req->origin == REQ_FROM_PEER);
}

/* Reads the message. False: it was answered. */
static bool request_decode(struct node *n, struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    /* Only a transaction of this node's Redis front end has a count already. */
    uint32_t ops_max = KV_MAX(req->run.count, (uint32_t)KV_TXN_OPS_MAX);
    struct rpc_error error;
    int rc;

    error.text[0] = '\0';
    rc = rpc_request_decode_long(&n->decoder, req->message, ops_max, &req->rpc, &error);
    while ((rc == KV_EBADREQUEST || rc == KV_EPROTO || req->rpc.options.is_list) &&
           request_normalize(req)) {
        rc = rpc_request_decode(&n->decoder, req->message, &req->rpc, &error);
    }
    if (rc == 0) {
        rc = resolve_options(n, req, &error);
    }
    if (rc == 0) {
        rc = request_defaults(req);
    }
    if (rc == 0 && (o->has & RPC_OPTIONS_RESERVED) != 0 && !may_wait(req)) {
        rc = rpc_options_refuse(o, RPC_SERVES_ALL, &error);
    }
    if (rc == 0 && (o->has & RPC_OPT(since)) != 0 && req->origin != REQ_FROM_PEER) {
        rc = rpc_error_set(&error, KV_EBADREQUEST,
                           "option since is reserved for nodes; omit it");
    }
    if (rc == 0 && o->fence_lock.len > 0 && o->level != RPC_LINEARIZABLE) {
        rc = request_level_raise(req);
    }
    if (rc == 0 && (o->has & RPC_OPT_BIT(RPC_OPT_r)) != 0 && o->level != RPC_QUORUM) {
        rc = rpc_error_set(&error, KV_EBADREQUEST,
                           "option r requires consistency level quorum");
    }
    if (rc == 0) {
        rc = request_tokens(n, req, &error);
    }
    if (rc == KV_ENOMEM) {
        reply_error(req, KV_EBUSY, "out of memory while decoding the request");
    } else if (rc != 0) {
        reply_error(req, rc == KV_EPROTO ? KV_EBADREQUEST : rc, "%s",
                    error.text[0] != '\0' ? error.text : "malformed request");
    }
    return rc == 0;
}

static void request_deadline(struct node *n, struct request *req)
{
    uint32_t ms = req->rpc.options.deadline_ms;

    if (ms == 0 && req->deadline_ms != 0) {
        return; /* The default was applied where the client's request arrived. */
    }
    if (ms == 0) {
        ms = n->config.request_deadline_ms + req->rpc.options.wait_ms;
    }
    ms = KV_MIN(ms, (uint32_t)NODE_DEADLINE_MS_MAX);
    /* A forwarding node has said how much is left: never more than that. */
    if (req->deadline_ms == 0 || n->now_ms + ms < req->deadline_ms) {
        req->deadline_ms = n->now_ms + ms;
    }
}

/* ---- routing ---- */

/* A txn's lists live in the decoder: its command is made here. */
static void request_txn(struct node *n, struct request *req)
{
    if (coordinator_request(n, req) == REQUEST_PASSED) {
        router_submit(n, req);
    }
}

static void request_key(struct node *n, struct request *req)
{
    req->slot = slot_of(req->rpc.key);
    if (!fill_is_asked(req) || fill_validate(req) == REQUEST_PASSED) {
        router_submit(n, req);
    }
}

/* A quorum read replies with the key's row, so it suits only a method that returns that
 * row. Only the leader issues fill tokens. */
static void request_get(struct node *n, struct request *req)
{
    if (req->rpc.options.level != RPC_QUORUM || fill_is_asked(req)) {
        request_key(n, req);
        return;
    }
    req->slot = slot_of(req->rpc.key);
    stages_enter(req, TRACE_PEERS, req->begin_us);
    quorum_submit(n, req);
}

/* Routes one group's part of a range. A whole range is divided by `fan_out`. */
static void request_span(struct node *n, struct request *req, submit_fn *fan_out)
{
    if (req->is_part) {
        router_submit(n, req);
    } else {
        stages_enter(req, TRACE_PEERS, req->begin_us);
        fan_out(n, req);
    }
}

static void request_range(struct node *n, struct request *req)
{
    request_span(n, req,
                 req->rpc.options.snapshot ? snapshot_range_submit : range_submit);
}

static void request_count(struct node *n, struct request *req)
{
    request_span(n, req, count_submit);
}

static void request_watch(struct node *n, struct request *req)
{
    if (req->rpc.options.fence_lock.len > 0) {
        watch_fence_submit(n, req);
    } else {
        watch_submit(n, req);
    }
}

static void request_delrange(struct node *n, struct request *req)
{
    request_span(n, req, delrange_submit);
}

static void request_batch(struct node *n, struct request *req)
{
    if (req->origin == REQ_FROM_REDIS && req->rpc.options.level == RPC_QUORUM) {
        eval_quorum_submit(n, req);
    } else {
        eval_request_submit(n, req);
    }
}

#define SUBMIT(method, flags, submit, ...) [method] = (submit),
static submit_fn *const submit_handlers[RPC_METHODS_COUNT] = {METHOD_HANDLERS(SUBMIT)};

/* Completes a request whose consistency level is not among `levels`. */
static void consistency_refuse(struct request *req, uint32_t levels)
{
    const char *name = rpc_method_name(req->rpc.method);

    if (levels == RPC_SERVES_NO_QUORUM) {
        reply_error(
            req, KV_EBADREQUEST,
            "%s does not support consistency level quorum; use linearizable, which "
            "gives the same guarantee",
            name);
    } else {
        reply_error(req, KV_EBADREQUEST, "%s supports only the consistency %s", name,
                    levels == RPC_SERVES_LINEAR ? "level linearizable"
                                                : "levels linearizable and stale");
    }
}

/* Passes the request to its handler, if its method's row allows the origin and the
 * consistency level. The Redis front end has its own quorum reads (request_batch()). */
static void request_dispatch(struct node *n, struct request *req,
                             enum rpc_method method)
{
    enum rpc_level level = req->rpc.options.level;

    if (handler_is(method, HANDLER_RESP) && req->origin == REQ_FROM_CONN) {
        reply_error(
            req, KV_EBADREQUEST,
            "%s is reserved for nodes; connect a Redis client to this port instead",
            rpc_method_name(method));
        return;
    }
    if (level != RPC_LINEARIZABLE && req->origin != REQ_FROM_REDIS) {
        uint32_t levels = rpc_method_levels(method);

        if (levels != RPC_SERVES_NONE && (levels & 1u << level) == 0) {
            consistency_refuse(req, levels);
            return;
        }
    }
    submit_handlers[method](n, req);
}

/* Does a group answer it by a key? Other nodes do that as well. */
static bool is_of_keys(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE ||
           kind == RPC_KIND_LOCK || kind == RPC_KIND_RUN;
}

void node_request(struct node *n, struct request *req)
{
    enum rpc_method method;

    KV_ASSERT(req->phase == REQ_READING);
    req->begin_us = node_clock_us(n);
    req->stages.since_us = req->begin_us;
    if (req->origin != REQ_FROM_REDIS && !request_decode(n, req)) {
        return;
    }
    method = req->rpc.method;
    req->is_write = rpc_method_is_write(method);
    request_deadline(n, req);
    if (permissions_check(n, req) == REQUEST_TAKEN) {
        return;
    }
    if ((n->pause.late_conns > 0 || pause_is_unnoticed(&n->pause, req->begin_us)) &&
        pause_admit(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (handler_is(method, HANDLER_ADDS_BY) && request_rewrite(req) != 0) {
        reply_error(req, KV_EBUSY, "out of memory for the request; try again");
        return;
    }
    if (req->is_part && rpc_method_kind(method) != RPC_KIND_RANGE &&
        !request_is_redis_batch(req) && rpc_method_needs(method) != RPC_NEEDS_NODE) {
        reply_error(req, KV_EBADREQUEST, "%s cannot be addressed to a single group",
                    rpc_method_name(method));
        return;
    }
    if (!req->is_part && rpc_method_kind(method) == RPC_KIND_PART) {
        reply_error(req, KV_EBADREQUEST, "%s must be addressed to a group",
                    rpc_method_name(method));
        return;
    }
    if (n->phase == NODE_STOPPING && req->origin != REQ_FROM_PEER &&
        is_of_keys(method)) {
        reply_error(req, KV_ENOLEADER, "node %u is stopping; try another node",
                    n->config.id);
        return;
    }
    if ((bootstrap_is_blank(n) || serving_forbids(n, SERVING_CLIENTS)) &&
        !handler_is(method, HANDLER_EARLY)) {
        reply_error(req, KV_ENOLEADER, "%s", serving_text(n)); /* Others may answer. */
        return;
    }
    req->stages.counts = is_of_keys(method) && req->rpc.options.wait_ms == 0 &&
                         (!req->is_part || request_is_redis_batch(req));
    level_gate_note(n, req);
    if (router_admit_closed(n, req) == REQUEST_PASSED &&
        level_gate_admit(n, req) == REQUEST_PASSED &&
        group_fence_outer_decode(req) == REQUEST_PASSED) {
        request_dispatch(n, req, method);
    }
}
