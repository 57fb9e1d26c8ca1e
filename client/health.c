/* client/health.c - per-node health: feeds the circuit breakers and implements
 * kv_endpoints().
 *
 * Only reads and writes of keys without wait_ms count as samples. A partitioned node
 * still answers hello, status and stale reads, so those successes do not cancel the
 * failure of a call that needed other nodes. BUSY does not count, because the group's
 * leader returns it through any node. A broken connection does not count either,
 * because conn.c has its own reconnect backoff. */
#include "client/client.h"

#include <stdio.h>

#include "common/base/duration.h"
#include "rpc/error_detail.h"
#include "rpc/method.h"

enum {
    RECONNECT_AFTER_MIN_MS = 1000, /* A short deadline must not break other calls. */
    SLOW_MS = 50,                  /* Half of the shortest share of an attempt. */
    SERVING_MS = 1000, /* A node refuses only after a longer time without a quorum. */
};

static bool is_sample(const struct kv_call *call)
{
    enum rpc_kind kind = rpc_method_kind(call->request.method);

    return (kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE) &&
           call->request.options.wait_ms == 0;
}

static bool needs_others(const struct kv_call *call)
{
    return call->request.options.level == RPC_LINEARIZABLE ||
           call->request.options.level == RPC_QUORUM;
}

/* A success of this call shows that the node reaches a leader. */
static bool proves_service(const struct kv_call *call)
{
    return needs_others(call) &&
           (is_sample(call) || rpc_method_kind(call->request.method) == RPC_KIND_LOCK);
}

bool kv_health_note_unserved(const struct kv_call *call, uint32_t patience_ms)
{
    struct kv_conn *conn = call->last;
    struct kv_health *h = &conn->health;

    if (!proves_service(call) || call->sent_at < h->served_at ||
        conn->state != CONN_OPEN || call->client->options.retries == 0 ||
        !kv_route_is_balanced(conn)) {
        return false;
    }
    if (h->failing_at == 0) {
        h->failing_at = call->sent_at;
    }
    return kv_client_now(call->client) - h->failing_at >=
           KV_MAX(patience_ms, RECONNECT_AFTER_MIN_MS);
}

void kv_health_reconnect(const struct kv_call *call, uint32_t patience_ms)
{
    struct kv_conn *conn = call->last;

    if (kv_health_note_unserved(call, patience_ms)) {
        kv_conn_abandon(conn);
    }
}

bool kv_health_may_clear(const struct kv_call *call, const struct kv_conn *conn)
{
    return is_sample(call) && (needs_others(call) || !conn->health.lacks_others);
}

static enum kv_endpoint_state state_of(const struct kv_conn *conn)
{
    const struct kv_health *h = &conn->health;

    if (conn->failures > 0) {
        return KV_ENDPOINT_DOWN;
    }
    if (h->breaker.state != BREAKER_CLOSED) {
        return h->breaker.state == BREAKER_OPEN ? KV_ENDPOINT_AVOIDED
                                                : KV_ENDPOINT_PROBED;
    }
    if ((h->breaker.window & 1) != 0) {
        return KV_ENDPOINT_FAILING;
    }
    return h->calls > 0 ? KV_ENDPOINT_SERVING : KV_ENDPOINT_UNTRIED;
}

void kv_health_changed(struct kv_conn *conn)
{
    enum kv_endpoint_state state = state_of(conn);
    struct kv_health *h = &conn->health;

    if (state == KV_ENDPOINT_PROBED) {
        state = KV_ENDPOINT_AVOIDED;
    }
    if (state == h->state) {
        return;
    }
    if (state == KV_ENDPOINT_AVOIDED) {
        kv_client_log(conn->client, KV_LOG_INFO, "avoiding %s: %s", conn->name, h->why);
    } else if (state == KV_ENDPOINT_SERVING && h->state == KV_ENDPOINT_AVOIDED) {
        kv_client_log(conn->client, KV_LOG_INFO, "%s is serving again", conn->name);
    }
    h->state = state;
    h->changed_at = kv_client_now(conn->client);
}

static void failure_note(const struct kv_call *call)
{
    struct kv_health *h = &call->last->health;

    h->calls++;
    h->failures++;
    h->lacks_others = h->lacks_others || needs_others(call);
    kv_breaker_failure(&h->breaker, kv_client_now(call->client));
    kv_health_changed(call->last);
}

void kv_health_silence(const struct kv_call *call)
{
    struct kv_health *h = &call->last->health;

    if (is_sample(call)) {
        (void)snprintf(h->why, sizeof h->why, "no response in time");
        failure_note(call);
    }
}

/* A node that serves other groups is healthy, as on either side of an even split. */
static void refusal_note(const struct kv_call *call, struct kv_bytes text)
{
    struct kv_health *h = &call->last->health;
    uint64_t now = kv_client_now(call->client);

    if (h->served_at + SERVING_MS > now) {
        return;
    }
    (void)snprintf(h->why, sizeof h->why, "NO_LEADER: %.*s", (int)text.len,
                   (const char *)text.data);
    kv_breaker_open(&h->breaker, now);
    failure_note(call);
}

static void latency_note(const struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_conn *conn = call->last;
    uint64_t us = kv_client_now_us() - call->sent_us;
    uint64_t ms = us / US_PER_MS;

    conn->round_trip_ms = (uint32_t)KV_MIN(ms, (uint64_t)conn->round_trip_ms);
    /* A hedge or probe is not timed, because its response may have waited unread. */
    if (reply->error != 0 || call->is_copy || call->request.options.wait_ms != 0) {
        return;
    }
    if (is_sample(call)) {
        kv_latency_add(&conn->health.latency, us);
    }
    /* Fast responses must not hide that the node also works through a queue. */
    if (ms >= SLOW_MS) {
        conn->health.slow_sent_at = call->sent_at;
        conn->health.slow_answered_at = call->sent_at + ms;
    }
}

/* A leader that sheds load is serving. Writes that avoided it would only be forwarded
 * to it, over links that may be the bottleneck. */
static bool sheds_load(const struct kv_call *call, const struct rpc_reply *reply)
{
    return rpc_error_detail_parse(reply->error, reply->error_detail).cause ==
               RPC_CAUSE_OVERLOAD &&
           kv_route_is_leader(call, call->last);
}

void kv_health_reply(const struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_health *h = &call->last->health;

    if (reply->error == 0 && proves_service(call)) {
        h->served_at = KV_MAX(h->served_at, call->sent_at);
        h->failing_at = 0;
    }
    latency_note(call, reply);
    if (reply->error != 0 && kv_cut_off_is_refusal(reply)) {
        refusal_note(call, reply->error_detail);
        return;
    }
    if (!is_sample(call)) {
        return;
    }
    if (reply->error == KV_ENOLEADER || reply->error == KV_ETIMEOUT ||
        reply->error == KV_EUNKNOWN) {
        (void)snprintf(h->why, sizeof h->why, "%s: %.*s", kv_errname(reply->error),
                       (int)reply->error_detail.len,
                       (const char *)reply->error_detail.data);
        failure_note(call);
        return;
    }
    h->calls++;
    if ((reply->error == 0 || sheds_load(call, reply)) &&
        kv_health_may_clear(call, call->last)) {
        h->lacks_others = false;
        kv_breaker_success(&h->breaker);
    }
    kv_health_changed(call->last);
}

uint32_t kv_round_trip_ms(const struct kv_client *c)
{
    uint32_t ms = 0;

    for (uint32_t i = 0; i < c->conns_count; i++) {
        if (c->conns[i]->state == CONN_OPEN) {
            ms = KV_MAX(ms, c->conns[i]->round_trip_ms);
        }
    }
    return ms;
}

size_t kv_endpoints(const struct kv_client *c, struct kv_endpoint *out, size_t room)
{
    uint64_t now = kv_client_now(c);
    size_t count = 0;

    for (uint32_t i = 0; i < c->conns_count; i++) {
        const struct kv_conn *conn = c->conns[i];
        const struct kv_health *h = &conn->health;
        enum kv_endpoint_state state = state_of(conn);

        if (conn->is_retired) {
            continue;
        }
        if (count < room) {
            out[count] = (struct kv_endpoint){
                .name = conn->name,
                .why = state == KV_ENDPOINT_DOWN      ? conn->cause
                       : state <= KV_ENDPOINT_SERVING ? ""
                                                      : h->why,
                .state = state,
                .node = conn->node,
                .since_ms = now - h->changed_at,
                .calls = h->calls,
                .failures = h->failures,
                .p50_us = kv_latency_us(&h->latency, 50),
                .p99_us = kv_latency_us(&h->latency, 99),
            };
        }
        count++;
    }
    return count;
}
