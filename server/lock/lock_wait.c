/* server/lock/lock_wait.c - the series of requests that waits for a lock. */
#include "server/lock/lock_wait.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/node.h"
#include "server/request/reply.h"
#include "server/request/subrequest.h"

enum {
    SERIES_STEP_MS = 5000, /* A disconnected client is noticed within this time. */
    SERIES_EARLY_MS = 500, /* A reply this long before the deadline is not due to it. */
    SERIES_LEAVE_MS = 1000, /* The least time for removing a waiter from the queue. */
};

/* Allocated in the request's arena. */
struct series {
    struct request *req; /* Its deadline is that of the current subrequest. */
    uint64_t wait_end_ms;
    bool is_last; /* The current subrequest only gives up the place in the queue. */
};

static request_done series_on_done;

static void series_send(struct node *n, struct series *s)
{
    struct rpc_request q = s->req->rpc;
    struct rpc_options *o = &q.options;
    bool is_redis = s->req->origin != REQ_FROM_CONN;
    uint32_t default_ms =
        is_redis ? n->config.redis_deadline_ms : n->config.request_deadline_ms;

    s->is_last = n->now_ms >= s->wait_end_ms;
    o->wait_ms = s->is_last ? 1 : (uint32_t)(s->wait_end_ms - n->now_ms);
    if (o->wait_ms > SERIES_STEP_MS) {
        o->deadline_ms = SERIES_STEP_MS;
    } else {
        o->deadline_ms =
            o->wait_ms + KV_MAX(default_ms, node_timeout_ms(n, SERIES_LEAVE_MS, 3));
    }
    o->deadline_ms = KV_MIN(o->deadline_ms, (uint32_t)NODE_DEADLINE_MS_MAX);
    o->has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    s->req->deadline_ms = n->now_ms + o->deadline_ms;
    subrequest_key(n, &q, s->req->deadline_ms, series_on_done, s);
}

static void series_on_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct series *s = owner;
    struct request *req = s->req;
    struct kv_bytes text = reply->error_detail;
    bool is_open = reply->place > 0;

    req->may_be_held = req->may_be_held || is_open || reply->error == KV_EUNKNOWN;
    if (reply->error != 0) {
        is_open = req->may_be_held || n->now_ms < s->wait_end_ms;
    }
    if (is_open && !s->is_last &&
        n->now_ms + SERIES_EARLY_MS + n->timing.trip_ms >= req->deadline_ms &&
        n->phase == NODE_RUNNING && !req->is_cancelled && reply_has_room(req)) {
        series_send(n, s);
    } else if (reply->error != 0) {
        reply_error(req, reply->error, "%.*s", (int)text.len,
                    text.len > 0 ? (const char *)text.data : "");
    } else {
        struct reply_result result = {.at = reply->at};

        result.lock = (struct rpc_lock_result){
            .acquired = reply->acquired,
            .token = reply->lock_token,
            .oldest = reply->oldest != 0 ? reply->oldest : reply->lock_token,
            .ttl_ms = (uint32_t)reply->ttl_ms,
            .place = reply->place,
            .deadlock = reply->told};
        reply_result(req, &result);
    }
}

void lock_wait_begin(struct node *n, struct request *req)
{
    struct series *s = arena_alloc(&req->arena, sizeof *s);
    struct rpc_options *o = &req->rpc.options;

    if (s == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the request; try again");
        return;
    }
    *s = (struct series){.req = req, .wait_end_ms = n->now_ms + o->wait_ms};
    if (o->attempt != 0 && o->waiter == 0) {
        /* It identifies the series, for which the leader renews the attempt. */
        o->waiter = lock_wait_waiter_new(n);
        o->has |= RPC_OPT_BIT(RPC_OPT_waiter);
    }
    request_move(req, REQ_WAITING);
    series_send(n, s);
}

uint64_t lock_wait_waiter_new(const struct node *n)
{
    return n->env->ops->random(n->env) | 1;
}

static void cancel_on_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n, (void)owner, (void)reply;
}

void lock_wait_cancel(struct node *n, const struct rpc_request *acquire)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_LOCK_RELEASE, 0);
    q.key = acquire->key;
    q.options.owner = acquire->options.owner;
    q.options.waiter = acquire->options.waiter;
    q.options.has = RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_waiter);
    q.options.deadline_ms = n->config.request_deadline_ms;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    subrequest_key(n, &q, n->now_ms + q.options.deadline_ms, cancel_on_done, NULL);
}
