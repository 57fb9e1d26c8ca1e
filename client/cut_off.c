/* client/cut_off.c - calls that a node refuses because it is cut off from a quorum.
 *
 * Such a refusal means "not applied", so any request may be sent again. The call asks
 * each other node once, without a pause. After that it asks one node per backoff, in
 * turn, until its deadline.
 *
 * Meanwhile the call takes only open connections. Nodes that are down therefore use up
 * neither `retries` nor `connect_rounds`, and the call ends with a node's own text. */
#include "client/client.h"

#include "client/jitter.h"
#include "rpc/error_detail.h"

enum {
    LONG_OUTAGE_MS = 10000,
    SPARE_REST_MS = 250, /* Between two new connections to a load balancer. */
};

void kv_cut_off_ask(struct kv_call *call)
{
    const struct kv_client *c = call->client;
    struct rpc_options *o = &call->request.options;

    if (c->options.retries != 0 && (kv_route_has_choice(c) || call->conn->is_spare ||
                                    kv_route_is_balanced(call->conn))) {
        o->fail_fast = true;
        o->has |= RPC_OPT(fail_fast);
    }
}

bool kv_cut_off_is_refusal(const struct rpc_reply *reply)
{
    return reply->error == KV_ENOLEADER &&
           rpc_error_detail_parse(reply->error, reply->error_detail).cause ==
               RPC_CAUSE_CUT_OFF;
}

void kv_cut_off_note(struct kv_call *call, const char *cause)
{
    struct kv_client *c = call->client;
    uint64_t now = kv_client_now(c);
    uint64_t outage_ms =
        rpc_error_detail_parse(KV_ENOLEADER, kv_bytes_str(cause)).number;

    /* The nodes that can serve may be slower than this one. Closing their connections
     * early would make them repeat their handshakes without end. */
    c->has_prompt_node = false;
    /* The backoff grows only while the call returns to nodes that it has asked. */
    if (kv_call_has_left(call, call->last)) {
        call->returns++;
    }
    kv_call_leave(call, call->last);
    call->pause_ms =
        kv_jitter_ms(c->options.jitter, call->returns + 1, call->pause_ms, &c->prng);
    /* A long outage is unlikely to end soon, so quick retries would only add load. */
    if (call->returns > 0 && outage_ms >= LONG_OUTAGE_MS) {
        call->pause_ms =
            kv_jitter_around_ms(c->options.jitter, JITTER_MAX_MS, &c->prng);
    }
    call->return_at = now + call->pause_ms;
    if (call->last->is_spare) {
        call->last->retry_at = now + SPARE_REST_MS;
    }
}

/* Returns the next open connection after call->last, which itself comes last. */
static struct kv_conn *next_in_turn(const struct kv_call *call)
{
    const struct kv_client *c = call->client;
    uint32_t count = kv_route_candidates_count(c);

    for (uint32_t i = 1; i <= count; i++) {
        struct kv_conn *conn = c->conns[(call->last->place + i) % count];

        if (kv_route_reach(conn)) {
            return conn;
        }
    }
    return NULL;
}

/* Returns a second connection to a load balancer, which may lead to another node. */
static struct kv_conn *behind_balancer(struct kv_conn *conn, uint64_t now)
{
    struct kv_conn *spare;

    if (!kv_route_is_balanced(conn)) {
        return NULL;
    }
    spare = kv_overlap_spare(conn);
    if (spare == NULL || now < spare->retry_at) {
        return NULL;
    }
    return spare;
}

struct kv_conn *kv_cut_off_pick(struct kv_call *call, uint64_t *out_wait_ms)
{
    struct kv_client *c = call->client;
    uint64_t now = kv_client_now(c);
    struct kv_conn *conn = kv_route_unasked(c, call);

    if (conn != NULL) {
        return conn;
    }
    if (now < call->return_at) {
        *out_wait_ms = call->return_at - now;
        if (kv_route_is_connecting(c)) {
            *out_wait_ms = KV_MIN(*out_wait_ms, CALL_CONNECTING_POLL_MS);
        }
        return NULL;
    }
    conn = behind_balancer(call->last, now);
    if (conn == NULL) {
        conn = next_in_turn(call);
    }
    if (conn == NULL) {
        conn = kv_route_pick(c, call, out_wait_ms);
    }
    return conn;
}
