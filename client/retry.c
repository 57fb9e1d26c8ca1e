/* client/retry.c - decides whether and when a failed call is retried. */
#include "client/client.h"

#include "client/jitter.h"

enum {
    FAST_RETRIES = 3, /* This many retries are immediate, if the error allows. */
};

/* Endpoints that fail quickly must not use up the rounds of one that is slow, or of one
 * that has accepted a connection and then reset it. */
static bool may_still_connect(const struct kv_client *c)
{
    for (uint32_t i = 0; i < c->endpoints_count; i++) {
        const struct kv_conn *conn = c->conns[i];

        if (kv_conn_has_untried(conn) || conn->is_slow || conn->was_reset) {
            return true;
        }
    }
    return false;
}

bool kv_retry_may(const struct kv_call *call, int error)
{
    const struct kv_client *c = call->client;
    const struct kv_options *o = &c->options;

    if (rpc_method_repeat(call->request.method) == RPC_REPEAT_LOCAL || call->is_copy) {
        return false;
    }
    if (o->retries >= 0 && call->failures > (uint32_t)o->retries) {
        return false;
    }
    /* A call that was sent has reached a node, so the endpoints are correct. */
    if (o->connect_rounds != 0 && error == KV_ECONNECT && call->sendings == 0 &&
        call->connect_failures >= o->connect_rounds * c->endpoints_count &&
        !may_still_connect(c)) {
        return false;
    }
    switch (error) {
    case KV_ENOLEADER: /* A per-group watch retries with a newer map and position. */
        return call->request.method != RPC_KV_WATCH ||
               call->request.options.group == 0 ||
               (call->request.options.has & RPC_OPT_BIT(RPC_OPT_layout)) == 0;
    case KV_ENOTLEADER:
    case KV_EBUSY:
    case KV_ECONNECT:
    case KV_ECLOSED: /* A write gets here only if unsent or safe to repeat. */
        return true;
    case KV_ETIMEOUT:
        return call->deadline_ms > CALL_SERVER_MS_MAX;
    case KV_EPROTO:
    case KV_EUNKNOWN:
        return call->is_repeatable || call->is_checking;
    default:
        return false;
    }
}

/* Returns true if the error signals overload. Keepalives and releases are exempt, so
 * that a lease cannot expire because other calls used up the budget. */
static bool costs_a_token(const struct kv_call *call, int error)
{
    return call->is_turned_away && (error == KV_EBUSY || error == KV_ETIMEOUT) &&
           call->op != KV_OP_LOCK_KEEPALIVE && call->op != KV_OP_LOCK_RELEASE;
}

/* Returns the backoff that follows from this call's own failures. */
static uint32_t own_pause_ms(struct kv_call *call, int error)
{
    struct kv_client *c = call->client;

    /* Another node can be tried immediately, but an overloaded or leaderless group
     * needs time. */
    if (error != KV_EBUSY && error != KV_ENOLEADER &&
        call->failures <= KV_MAX((uint32_t)FAST_RETRIES, call->moves)) {
        return 0;
    }
    if (error == KV_ECONNECT) {
        return 0; /* kv_route_pick() waits if every endpoint has just failed. */
    }
    call->pause_ms =
        kv_jitter_ms(c->options.jitter, call->failures, call->pause_ms, &c->prng);
    return call->pause_ms;
}

bool kv_retry_is_throttled(const struct kv_call *call, const struct kv_conn *conn)
{
    /* Only another attempt can tell what became of an unanswered one. */
    return kv_call_is_large_write(call) && !call->is_unknown &&
           kv_throttle_holds(&conn->health.throttle, kv_client_now(call->client));
}

uint64_t kv_retry_pause_ms(struct kv_call *call, int error, uint64_t left_ms)
{
    struct kv_client *c = call->client;
    uint32_t own = own_pause_ms(call, error);
    uint32_t asked = 0;
    uint32_t pause;

    if (error == KV_EBUSY && call->is_turned_away) {
        asked = kv_jitter_asked_ms(call->last_cause);
    }
    if (asked != 0 && kv_call_is_large_write(call)) {
        kv_throttle_refused(&call->last->health.throttle, kv_client_now(c));
    }
    if (costs_a_token(call, error)) {
        kv_budget_retry(&c->budget);
        if (kv_budget_is_low(&c->budget)) {
            asked = KV_MAX(asked, JITTER_MAX_MS);
        }
    }
    if (asked == 0) {
        return own;
    }
    pause = kv_jitter_around_ms(c->options.jitter, asked, &c->prng);
    /* The longer delay must not cost the call an attempt that it would otherwise have
     * had. */
    return pause < left_ms ? pause : KV_MAX(own, left_ms / 2);
}
