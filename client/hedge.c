/* client/hedge.c - hedged reads, and probes of nodes whose circuit breaker is open.
 *
 * Both are copies of a read: internal calls that are sent once, to one node. A hedge is
 * sent while the original read is pending. The first response completes the read, and
 * errors of the hedge are ignored. A probe is sent after the original read has
 * succeeded, which shows that the cluster can serve it. Its result only updates the
 * node's breaker, so no caller waits for a suspect node. */
#include "client/client.h"

#include "common/base/duration.h"

enum {
    HEDGE_PERCENT = 95, /* KV_HEDGE_AUTO hedges at this latency percentile. */
    HEDGE_EVERY = 16,   /* The percentile is recomputed after this many reads. */
};

/* Returns true for a get or range that has no side effects, does not wait, and has no
 * options that point into the call's memory. */
static bool may_copy(const struct kv_call *call)
{
    const uint64_t plain =
        RPC_OPT_BIT(RPC_OPT_deadline_ms) | RPC_OPT_BIT(RPC_OPT_level) |
        RPC_OPT_BIT(RPC_OPT_r) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
        RPC_OPT_BIT(RPC_OPT_token) | RPC_OPT_BIT(RPC_OPT_ttl) |
        RPC_OPT_BIT(RPC_OPT_limit) | RPC_OPT(limit_bytes) | RPC_OPT(fail_fast);

    return (call->op == KV_OP_GET || call->op == KV_OP_RANGE) && call->hook == NULL &&
           (call->request.options.has & ~plain) == 0 &&
           call->client->options.retries != 0;
}

static void on_copy(struct kv_client *c, const struct kv_call *copy,
                    const struct rpc_reply *reply)
{
    struct kv_call *call = copy->twin;
    struct kv_conn *conn;

    (void)c;
    if (call == NULL) {
        return;
    }
    call->twin = NULL;
    call->sendings += copy->sendings;
    if (reply == NULL) {
        return;
    }
    conn = call->conn;
    kv_call_detach(call);
    if (conn != NULL) {
        kv_conn_settle(conn);
    }
    call->last = copy->last;
    kv_call_done(call, reply);
}

/* Starts a copy of `call` on `conn`. Returns NULL if a limit is reached or memory runs
 * out. */
static struct kv_call *copy_begin(const struct kv_call *call, struct kv_conn *conn,
                                  uint64_t deadline_ms)
{
    const struct rpc_request *q = &call->request;
    struct kv_call_spec spec = {.method = q->method, .hook = on_copy, .conn = conn};
    struct kv_call *copy;

    spec.request.key = kv_mem(q->key.data, q->key.len);
    if (call->op == KV_OP_RANGE) {
        spec.request.value = kv_mem(q->end.data, q->end.len);
    }
    spec.request.deadline_ms = (uint32_t)deadline_ms;
    if (kv_call_begin(call->client, &spec, &copy) != 0) {
        return NULL;
    }
    copy->is_copy = true;
    /* Safe, because the copy is encoded later in the loop iteration. */
    copy->request.options = q->options;
    return copy;
}

uint64_t kv_hedge_at(const struct kv_call *call)
{
    const struct kv_client *c = call->client;
    uint32_t ms =
        c->options.hedge_ms == KV_HEDGE_AUTO ? c->hedge_auto_ms : c->options.hedge_ms;

    if (ms == 0 || call->sendings != 1 || !may_copy(call)) {
        return 0;
    }
    return call->sent_at + ms;
}

void kv_hedge_begin(struct kv_call *call)
{
    struct kv_client *c = call->client;
    struct kv_conn *conn = kv_route_other(c, call);
    uint64_t now = kv_client_now(c);

    KV_ASSERT(call->twin == NULL && !call->is_write);
    if (conn == NULL || now >= call->deadline_at) {
        return;
    }
    if (!kv_budget_hedge(&c->budget)) {
        return;
    }
    call->twin = copy_begin(call, conn, call->deadline_at - now);
    if (call->twin != NULL) {
        call->twin->twin = call;
    }
}

void kv_hedge_leave(struct kv_call *call)
{
    if (!call->is_copy && call->twin != NULL) {
        call->sendings += call->twin->sendings;
        call->twin->twin = NULL;
        call->twin = NULL;
    }
}

void kv_hedge_answered(const struct kv_call *call)
{
    struct kv_client *c = call->client;

    if (!may_copy(call) || c->state != CLIENT_OPEN) {
        return;
    }
    kv_budget_read(&c->budget);
    if (c->options.hedge_ms == KV_HEDGE_AUTO) {
        kv_latency_add(&c->reads, kv_client_now_us() - call->sent_us);
        if (c->reads.count % HEDGE_EVERY == 0) {
            /* Timers count whole milliseconds, and the current one may be almost
             * over. */
            c->hedge_auto_ms =
                kv_latency_us(&c->reads, HEDGE_PERCENT) / (uint32_t)US_PER_MS + 2;
        }
    }
    for (uint32_t i = 0; i < c->conns_count; i++) {
        struct kv_conn *conn = c->conns[i];

        if (conn->health.breaker.state == BREAKER_CLOSED ||
            !kv_health_may_clear(call, conn)) {
            continue;
        }
        if (!kv_route_reach(conn)) {
            continue;
        }
        if (kv_breaker_probe(&conn->health.breaker, kv_client_now(c))) {
            (void)copy_begin(call, conn, BREAKER_PROBE_MS);
        }
    }
}
