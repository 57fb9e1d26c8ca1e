/* client/attempt.c - one attempt of a call: observes it, and leaves its node when the
 * failover rule (failover.h) says so.
 *
 * Two small requests tell more than silence does. A ping is a `hello` beside a sent
 * request, which shows whether the node is alive and has read that request. A check
 * is a `hello` before a request that cannot be repeated, on a quiet connection. */
#include "client/client.h"

#include "client/failover.h"
#include "client/share.h"
#include "common/base/duration.h"

enum {
    UNHEARD_MS = 1000, /* After that a connection may be dead without knowing. */
};

static bool is_wait(const struct kv_call *call)
{
    return call->request.options.wait_ms != 0;
}

static uint32_t attempts_count(const struct kv_call *call)
{
    return kv_failover_attempts(call->deadline_ms, call->client->endpoints_count,
                                is_wait(call));
}

uint32_t kv_attempt_share_ms(const struct kv_call *call)
{
    uint32_t trip_ms = call->last != NULL ? call->last->round_trip_ms : 0;
    uint32_t share_ms =
        kv_failover_share_ms(call->deadline_ms, attempts_count(call), trip_ms);

    /* A cut-off node answers pings, and holds a quorum read instead of refusing it. */
    if (call->request.options.level == RPC_QUORUM) {
        return kv_failover_quiet_ms(share_ms, trip_ms);
    }
    return share_ms;
}

/* Returns true if the call may leave a node that does not answer. */
static bool may_move(const struct kv_call *call)
{
    int32_t retries = call->client->options.retries;

    if (call->is_copy || (retries >= 0 && call->failures >= (uint32_t)retries)) {
        return false;
    }
    if (call->phase == CALL_QUEUED || call->is_checking) {
        return true;
    }
    return call->is_repeatable && call->moves + 1 < attempts_count(call);
}

/* ---- checks ---- */

bool kv_attempt_needs_check(const struct kv_call *call)
{
    const struct kv_client *c = call->client;
    const struct kv_conn *conn = call->conn;
    uint64_t now = kv_client_now(c);

    /* The second half of the deadline belongs to the request itself. */
    if (!call->is_write || call->checked == conn || !may_move(call) ||
        !kv_route_has_choice(c) ||
        now + conn->round_trip_ms + call->deadline_ms / 2 > call->deadline_at) {
        return false;
    }
    return now - conn->heard_at >= UNHEARD_MS;
}

/* ---- pings ---- */

static void on_ping(struct kv_client *c, const struct kv_call *ping,
                    const struct rpc_reply *reply)
{
    struct kv_conn *conn = ping->ctx;

    conn->ping = NULL;
    if (reply != NULL && ping->last == conn) {
        conn->ping_sent_at = ping->sent_at;
        conn->ping_answered_at = kv_client_now(c);
    }
}

/* A ping that cannot start counts as unanswered. */
static void ping_begin(struct kv_conn *conn, uint64_t deadline_ms)
{
    struct kv_call_spec spec = {
        .method = RPC_HELLO, .hook = on_ping, .conn = conn, .ctx = conn};
    int rc;

    if (conn->ping != NULL || (conn->is_suspect && conn->state == CONN_OPEN)) {
        return;
    }
    spec.request.deadline_ms = (uint32_t)deadline_ms;
    rc = kv_call_begin(conn->client, &spec, &conn->ping);
    if (rc == 0) {
        conn->ping->is_copy = true;
    }
}

static bool is_upload(const struct kv_call *call, uint32_t share_ms)
{
    return !call->is_checking && kv_failover_upload_ms(call->bytes_count) > share_ms;
}

/* A wait that is repeated with fail_fast can keep the connection to a live node. */
static bool is_live_wait(const struct kv_call *call)
{
    return is_wait(call) && call->request.options.fail_fast;
}

static void attempt_ping(struct kv_call *call, uint64_t now)
{
    struct kv_conn *conn = call->conn;
    struct kv_conn *spare;

    call->pinged_at = now;
    if (is_upload(call, kv_attempt_share_ms(call))) {
        /* The ping on the call's own connection waits behind the request. */
        spare = kv_overlap_spare(conn);
        if (spare != NULL) {
            ping_begin(spare, call->deadline_at - now);
        }
    } else if (conn->heard_at > call->sent_at) {
        return;
    }
    ping_begin(conn, call->deadline_at - now);
}

/* ---- waiting for the response ---- */

static void attempt_wake(struct kv_call *call)
{
    uint64_t at = call->ping_at != 0 ? call->ping_at : call->move_at;

    if (call->hedge_at != 0) {
        at = KV_MIN(call->hedge_at, at);
    }
    kv_call_wake(call, at);
}

/* Returns how long the node may be silent. An upload keeps a live node silent, and so
 * does a wait that is not followed by a ping. */
static uint32_t quiet_ms_of(const struct kv_call *call, uint32_t share_ms)
{
    if (is_upload(call, share_ms) || (is_wait(call) && !is_live_wait(call))) {
        return share_ms;
    }
    return kv_failover_quiet_ms(share_ms, call->conn->round_trip_ms);
}

/* Sets when the node of a call that may move is pinged, and when it is judged. */
static void attempt_schedule(struct kv_call *call)
{
    uint32_t share_ms = kv_attempt_share_ms(call);
    uint32_t quiet_ms = quiet_ms_of(call, share_ms);

    /* A wait gives up its attempt when it moves, so the next one must have time. */
    if (is_wait(call) && call->sent_at + share_ms * 3 / 2 > call->deadline_at) {
        return;
    }
    call->move_at = call->sent_at + quiet_ms;
    if (is_upload(call, share_ms)) {
        call->ping_at = call->sent_at + share_ms / 4; /* It may have to connect. */
    } else if (is_live_wait(call) || quiet_ms < share_ms) {
        call->ping_at = call->sent_at + quiet_ms / 2;
    }
}

void kv_attempt_sent(struct kv_call *call)
{
    const struct kv_conn *conn = call->conn;

    call->phase = CALL_SENT;
    call->is_outdated = false;
    call->sent_us = kv_client_now_us();
    call->sent_at = call->sent_us / US_PER_MS;
    if (!call->is_checking) {
        call->sendings++;
    }
    call->move_at = call->deadline_at;
    call->ping_at = call->pinged_at = call->delivered_at = 0;
    call->hedge_at = kv_hedge_at(call);
    if (may_move(call) && (kv_route_has_choice(call->client) ||
                           call->sent_at - conn->heard_at >= UNHEARD_MS ||
                           kv_route_is_balanced(conn) || conn->is_spare)) {
        attempt_schedule(call);
    }
    if (call->hedge_at >= call->move_at) {
        call->hedge_at = 0;
    }
    attempt_wake(call);
}

static void attempt_observe(struct kv_call *call, uint64_t now,
                            struct kv_failover_attempt *out)
{
    const struct kv_conn *conn = call->conn;
    const struct kv_conn *socket = call->socket;
    const struct kv_conn *spare = conn->spare;

    *out = (struct kv_failover_attempt){.now = now,
                                        .sent_at = call->sent_at,
                                        .deadline_at = call->deadline_at,
                                        .share_ms = kv_attempt_share_ms(call)};
    if (conn->health.slow_sent_at <= call->sent_at) {
        out->ahead_at = conn->health.slow_answered_at;
    }
    if (socket->in.len > 0) {
        out->arrival.began_at = socket->in_began_at;
        out->arrival.heard_at = socket->heard_at;
        out->arrival.bytes = socket->scan.seen - socket->in_first.seen;
        out->arrival.missing_bytes =
            kv_failover_missing_bytes(&socket->in_first, &socket->scan);
    }
    if (call->pinged_at == 0 || !is_upload(call, out->share_ms)) {
        return;
    }
    if (call->delivered_at == 0 && conn->ping_sent_at > call->sent_at) {
        call->delivered_at = conn->ping_answered_at;
    }
    out->upload.bytes = call->bytes_count;
    out->upload.delivered_at = call->delivered_at;
    /* Behind a load balancer, the second connection may lead to another node. */
    out->upload.is_node_alive = spare != NULL && spare->heard_at >= call->pinged_at &&
                                spare->node == conn->node;
}

/* ---- leaving the node ---- */

/* Takes a sent call off its connection, where its attempt stays open if possible.
 * Returns the outcome that the call must assume for now. */
static enum kv_outcome attempt_leave(struct kv_call *call, uint64_t now)
{
    struct rpc_options *o = &call->request.options;
    bool is_kept = kv_overlap_keep(call);

    call->moves++;
    if (is_kept) {
        return KV_OUTCOME_NOT_DONE;
    }
    /* The node may still open the watch, which its first event then ends. */
    if (call->request.method == RPC_KV_WATCH) {
        call->conn->is_left = true;
    }
    if (is_wait(call)) {
        o->wait_ms -= (uint32_t)KV_MIN(now - call->sent_at, (uint64_t)o->wait_ms - 1);
    }
    kv_call_detach(call);
    return kv_call_silence_outcome(call);
}

static void attempt_move(struct kv_call *call, uint64_t now, bool is_silent)
{
    struct kv_client *c = call->client;
    struct kv_conn *conn = call->conn;
    enum kv_outcome outcome = attempt_leave(call, now);

    if (is_silent || !is_live_wait(call)) {
        kv_call_leave(call, conn);
        kv_health_silence(call);
        kv_route_suspect(c, conn);
        kv_route_turn(c, conn);
    }
    if (!is_live_wait(call) || is_silent) {
        kv_route_wake_all(c); /* The next node may fail too. */
    }
    if (is_silent) {
        conn->is_suspect = true;
    }
    kv_conn_settle(conn);
    kv_call_failed(call, KV_ECLOSED, outcome, "no response in time");
    if (is_silent) {
        kv_conn_empty(conn);
    }
}

/* The share of a sent call is over. */
static void attempt_judge(struct kv_call *call, uint64_t now)
{
    bool is_silent = call->conn->heard_at <= call->sent_at;
    struct kv_failover_attempt attempt;
    bool is_unserved;

    attempt_observe(call, now, &attempt);
    if (is_silent) {
        attempt.share_ms = quiet_ms_of(call, attempt.share_ms);
    }
    call->move_at = kv_failover_stay_until(&attempt);
    if (call->move_at > now) {
        /* The node of an upload must show again that it is alive. */
        if (attempt.upload.is_node_alive && call->delivered_at == 0) {
            call->ping_at = now + (call->move_at - now) / 4;
        }
        attempt_wake(call);
        return;
    }
    is_unserved = !is_wait(call) && kv_health_note_unserved(call, attempt.share_ms);
    if (is_silent || is_unserved || is_live_wait(call) ||
        kv_route_has_choice(call->client)) {
        attempt_move(call, now, is_silent);
        return;
    }
    /* The only address responds, and a new connection would lead to the same node. */
    call->move_at = call->deadline_at;
    attempt_wake(call);
}

void kv_attempt_outdated(struct kv_call *call)
{
    uint64_t at = kv_client_now(call->client) + CALL_OUTDATED_MS;

    if (!call->is_outdated && may_move(call)) {
        call->is_outdated = true;
        kv_call_wake(call, KV_MIN(at, call->wake_at));
    }
}

static void attempt_follow_leader(struct kv_call *call, uint64_t now)
{
    struct kv_conn *conn = call->conn;
    enum kv_outcome outcome = KV_OUTCOME_NOT_DONE;

    if (call->phase == CALL_QUEUED) {
        kv_call_detach(call);
    } else if (call->socket->in.len > 0 || conn->is_spare ||
               (call->pinged_at != 0 && is_upload(call, kv_attempt_share_ms(call)))) {
        /* The node forwards, which is faster than a second transfer. An attempt on a
         * second connection could not stay open. */
        call->is_outdated = false;
        attempt_wake(call);
        return;
    } else {
        outcome = attempt_leave(call, now);
    }
    kv_conn_settle(conn);
    kv_call_failed(call, KV_ECLOSED, outcome, "the group has a new leader");
}

/* The call cannot wait until connect_ms has passed. It connects to the other nodes too,
 * and takes the first connection that opens. */
static void attempt_race_connections(struct kv_call *call, uint64_t now)
{
    call->hint = kv_route_other(call->client, call);
    if (call->hint == NULL) {
        kv_call_wake(call, now + CALL_CONNECTING_POLL_MS);
        return;
    }
    kv_call_detach(call);
    kv_call_wake(call, now);
}

/* A call is still unsent. It leaves a node that neither reads nor sends. */
static void attempt_judge_unsent(struct kv_call *call, uint64_t now)
{
    struct kv_conn *conn = call->conn;
    const struct kv_conn *socket = conn->via != NULL ? conn->via->socket : conn;
    bool may_leave = may_move(call) && kv_route_has_choice(call->client);
    uint32_t share_ms = kv_attempt_share_ms(call);

    if (may_leave && conn->state != CONN_OPEN && socket->state != CONN_PACED &&
        call->hook == NULL && share_ms < call->client->options.connect_ms) {
        attempt_race_connections(call, now);
    } else if (!may_leave || conn->state != CONN_OPEN || !socket->is_writing) {
        kv_call_wake(call, now + share_ms);
    } else if (now < socket->heard_at + share_ms) {
        kv_call_wake(call, socket->heard_at + share_ms);
    } else {
        conn->is_suspect = true;
        kv_health_silence(call);
        kv_route_suspect(call->client, conn);
        kv_conn_empty(conn);
    }
}

void kv_attempt_on_timer(struct kv_call *call, uint64_t now)
{
    if (call->is_outdated) {
        attempt_follow_leader(call, now);
    } else if (call->phase == CALL_QUEUED) {
        attempt_judge_unsent(call, now);
    } else if (call->hedge_at != 0 && call->hedge_at <= now) {
        call->hedge_at = 0;
        attempt_wake(call);
        kv_hedge_begin(call);
    } else if (call->ping_at != 0) {
        /* A late timer must not take the time in which the ping can return. */
        call->move_at += now - KV_MIN(call->ping_at, now);
        call->ping_at = 0;
        attempt_wake(call);
        attempt_ping(call, now);
    } else {
        attempt_judge(call, now);
    }
}
