/* client/call.c - a call: from kv_start() to its one end, with deadline and retries.
 *
 * Every live call stands in client->heap, ordered by when the timer must look at it;
 * that is also the register by which kv_free() finds them all.
 */
#include "client/client.h"

#include "rpc/error_detail.h"
#include "rpc/method.h"

#include <stdio.h>

#include "client/auth.h"
#include "client/call_heap.h"
#include "client/failover.h"
#include "client/share.h"

enum {
    CALL_MAGIC = 0x6b766361,
    CROWDED_MS = 100, /* Until a call looks again for room on a crowded connection. */
    THROTTLED_MS = 100,
};

/* ---- the timer ---- */

/* Sees to it that the client's timer fires no later than the earliest call wants. Most
 * calls end long before that, so a timer that fires too early costs less than one that
 * follows each call. */
static void timer_arm(struct kv_client *c)
{
    uint64_t wake_at;
    uint64_t now;
    int rc;

    if (c->heap_count == 0) {
        uv_unref((uv_handle_t *)&c->timer); /* Nothing that a loop should run for. */
        return;
    }
    uv_ref((uv_handle_t *)&c->timer);
    wake_at = c->heap[0]->wake_at;
    if (c->timer_at != 0 && c->timer_at <= wake_at) {
        return;
    }
    now = kv_client_now(c);
    uv_update_time(c->loop);
    rc = uv_timer_start(&c->timer, kv_call_on_timer, wake_at > now ? wake_at - now : 0,
                        0);
    KV_ASSERT(rc == 0);
    c->timer_at = wake_at;
}

void kv_call_wake(struct kv_call *call, uint64_t wake_at)
{
    call->wake_at = KV_MIN(wake_at, call->deadline_at);
    call_heap_up(call->client, call->heap_at);
    call_heap_down(call->client, call->heap_at);
    timer_arm(call->client);
}

/* ---- the end ---- */

/* Calls that wait for a number when this one has got or given back one. */
static void wake_next(const struct kv_call *call)
{
    struct kv_call *next = kv_session_next(call);

    if (next != NULL) {
        kv_call_wake(next, kv_client_now(call->client));
    }
}

/* The only place that ends a call. `result` is NULL for internal calls. */
static void call_finish(struct kv_call *call, const struct kv_result *result,
                        const struct rpc_reply *reply)
{
    struct kv_client *c = call->client;

    KV_ASSERT(call->magic == CALL_MAGIC);
    KV_ASSERT(call->conn == NULL);
    call->magic = 0;
    call_heap_remove(c, call);
    kv_session_leave(call);
    wake_next(call);
    if (call->hook != NULL) {
        call->hook(c, call, reply);
    } else {
        KV_ASSERT(c->calls_count > 0);
        c->calls_count--;
        call->callback(c, result, call->ctx);
        kv_client_settle(c);
    }
    kv_mem_free(call);
    timer_arm(c);
}

/* Errors that a copy of the same request gets as well: what one sending was told holds
 * for all of them (docs/protocol.md, "Errors and outcomes"). */
static bool is_decisive(int error)
{
    return error == KV_EBADREQUEST || error == KV_EOVERFLOW || error == KV_ETOOLARGE ||
           error == KV_ECROSSSLOT;
}

enum kv_outcome kv_call_silence_outcome(const struct kv_call *call)
{
    if (call->is_checking) {
        return KV_OUTCOME_NOT_DONE;
    }
    /* A lock is asked for again as a read is, but in the end it may be held. */
    return call->is_write || call->op == KV_OP_LOCK ? KV_OUTCOME_UNKNOWN
                                                    : KV_OUTCOME_NOT_DONE;
}

/* A call has got no connection: a node that has refused says more about that than one
 * that was not reached. Returns the error to end with. */
static int refusal_take(struct kv_call *call, int error)
{
    struct kv_conn *refuser = kv_auth_refuser(call->client);

    if (refuser == NULL) {
        return error;
    }
    call->last = refuser;
    memcpy(call->last_cause, refuser->cause, sizeof call->last_cause);
    return KV_EDENIED;
}

/* Ends a call with an error; the outcome is that of its last sending. */
static void call_end_error(struct kv_call *call, int error, enum kv_outcome outcome)
{
    struct kv_client *c = call->client;
    char text[CLIENT_TEXT_MAX];
    struct kv_result result;

    if (error == KV_ECONNECT) {
        error = kv_route_unreachable(call);
    }
    if (error == KV_ECONNECT) {
        error = refusal_take(call, error);
    }
    call->is_unknown |=
        call->earlier != NULL && kv_call_silence_outcome(call) == KV_OUTCOME_UNKNOWN;
    kv_overlap_end(call, kv_attempt_share_ms(call));
    if (call->is_unknown && outcome == KV_OUTCOME_NOT_DONE && !is_decisive(error)) {
        error = KV_EUNKNOWN;
        outcome = KV_OUTCOME_UNKNOWN;
    }
    kv_hedge_leave(call);
    kv_call_text(call, error, outcome, text);
    if (call->hook != NULL) {
        call_finish(call, NULL, NULL);
        return;
    }
    memcpy(c->last_error, text, sizeof text);
    memset(&result, 0, sizeof result);
    result.op = call->op;
    result.error = error;
    result.outcome = (enum kv_result_outcome)outcome;
    result.text = text;
    result.sendings = call->sendings;
    result.endpoint = call->last != NULL ? call->last->name : "";
    call_finish(call, &result, NULL);
}

void kv_call_detach(struct kv_call *call)
{
    struct kv_conn *conn = call->conn;

    if (conn == NULL) {
        return;
    }
    call_link_remove(&call->link);
    if (call->phase == CALL_SENT) {
        struct kv_conn *socket = call->socket;
        uint32_t slot = call->msgid % CONN_INFLIGHT_MAX;

        KV_ASSERT(socket->slots[slot] == call);
        socket->slots[slot] = NULL;
        socket->slots_free[socket->slots_free_count++] = (uint16_t)slot;
        if (socket->share != NULL) {
            kv_share_settle(socket->share);
        }
    }
    KV_ASSERT(conn->calls_count > 0 && conn->calls_bytes >= call->bytes_count);
    conn->calls_count--;
    conn->calls_bytes -= call->bytes_count;
    call->conn = NULL;
    call->phase = CALL_WAITING;
}

void kv_call_cancel(struct kv_call *call)
{
    call->deadline_at = kv_client_now(call->client);
    kv_call_wake(call, call->deadline_at);
}

void kv_call_end_all(struct kv_client *c, bool only_internal)
{
    uint32_t i = 0;

    while (i < c->heap_count) {
        struct kv_call *call = c->heap[i];
        bool is_sent = call->phase == CALL_SENT;

        if (only_internal && call->hook == NULL) {
            i++;
            continue;
        }
        kv_call_detach(call);
        (void)snprintf(call->last_cause, sizeof call->last_cause,
                       "the client was freed while the call was in flight");
        call_end_error(call, KV_ECLOSED,
                       is_sent ? kv_call_silence_outcome(call) : KV_OUTCOME_NOT_DONE);
        i = 0; /* The callback may have changed the heap. */
    }
}

/* ---- trying ---- */

/* Returns how much of `left_ms` the response of call->last needs to arrive. */
static uint64_t slack_ms(const struct kv_call *call, uint64_t left_ms)
{
    return kv_failover_slack_ms(call->deadline_ms, left_ms, call->last->round_trip_ms);
}

/* Returns true if the response to another attempt might miss the deadline. */
static bool is_late(const struct kv_call *call, uint64_t now)
{
    uint64_t margin_ms = kv_failover_slack_ms(call->deadline_ms, call->deadline_ms, 0);

    return now + slack_ms(call, call->deadline_ms) + margin_ms >= call->deadline_at;
}

bool kv_call_hold_back(struct kv_call *call)
{
    if (call->is_unknown || kv_call_silence_outcome(call) != KV_OUTCOME_UNKNOWN ||
        !is_late(call, kv_client_now(call->client))) {
        return false;
    }
    kv_call_detach(call);
    call->has_given_up = true;
    kv_call_wake(call, call->deadline_at);
    return true;
}

/* Chooses the connection after a cut-off node's refusal. */
static struct kv_conn *refused_pick(struct kv_call *call, uint64_t now,
                                    uint64_t *out_wait_ms)
{
    struct kv_conn *conn;

    /* The call ends with the node's text rather than with a timeout. */
    if (is_late(call, now)) {
        *out_wait_ms = call->deadline_ms;
        return NULL;
    }
    conn = kv_cut_off_pick(call, out_wait_ms);
    return conn != NULL ? kv_overlap_route(call, conn) : NULL;
}

/* A call has few attempts. Before it spends one on a node that it has left, it waits
 * briefly for the connections that are opening. */
static bool awaits_new_node(const struct kv_call *call, const struct kv_conn *picked,
                            uint64_t now)
{
    bool is_same_node = picked->is_spare ? !kv_route_is_balanced(call->last)
                                         : kv_call_has_left(call, picked);

    return is_same_node && now < call->move_at + kv_attempt_share_ms(call) / 4 &&
           kv_route_is_connecting(call->client);
}

/* Returns the connection for the next attempt, or NULL to wait for *out_wait_ms. */
static struct kv_conn *call_pick(struct kv_call *call, uint64_t *out_wait_ms)
{
    struct kv_client *c = call->client;
    uint64_t now = kv_client_now(c);
    struct kv_conn *conn;

    if (call->return_at != 0) {
        conn = refused_pick(call, now, out_wait_ms);
    } else {
        conn = kv_overlap_route(call, kv_route_pick(c, call, out_wait_ms));
    }
    if (conn == NULL) {
        return NULL;
    }
    if (call->return_at == 0 && call->moves > 0 && awaits_new_node(call, conn, now)) {
        *out_wait_ms = CALL_CONNECTING_POLL_MS;
        return NULL;
    }
    if (kv_route_is_crowded(call, conn)) {
        call->last_error = KV_EBUSY;
        (void)snprintf(call->last_cause, sizeof call->last_cause,
                       "the key's group has no known leader, and too many requests are "
                       "in flight");
        *out_wait_ms = CROWDED_MS;
        return NULL;
    }
    if (kv_retry_is_throttled(call, conn)) {
        if (call->last_error == 0) {
            call->last_error = KV_EBUSY;
            (void)snprintf(call->last_cause, sizeof call->last_cause,
                           "the node refuses this client's large writes for overload");
        }
        *out_wait_ms = THROTTLED_MS;
        return NULL;
    }
    return conn;
}

/* Finds a connection and hands the call over, or waits for one. */
static void call_dispatch(struct kv_call *call)
{
    struct kv_client *c = call->client;
    uint64_t wait_ms = 0;
    struct kv_conn *conn = call_pick(call, &wait_ms);

    KV_ASSERT(call->phase == CALL_WAITING && call->conn == NULL);
    if (call->hook == NULL) {
        kv_route_refresh(c);
    }
    if (!kv_session_admit(call)) {
        kv_call_wake(call, call->deadline_at);
        return;
    }
    wake_next(call);
    if (conn == NULL && kv_auth_is_denied(c)) {
        call->last_error = refusal_take(call, KV_ECONNECT);
        call_end_error(call, call->last_error, KV_OUTCOME_NOT_DONE);
        return;
    }
    if (conn == NULL) {
        kv_call_wake(call, kv_client_now(c) + wait_ms);
        return;
    }
    call->hint = NULL;
    call->return_at = 0;
    call->is_outdated = false;
    call->checked = NULL;
    kv_call_wake(call, kv_client_now(c) + kv_attempt_share_ms(call));
    if (kv_conn_has_room(conn, call->bytes_count)) {
        kv_conn_take(conn, call);
    } else {
        kv_call_failed(call, KV_EBUSY, KV_OUTCOME_NOT_DONE,
                       "too many requests in flight on this connection");
    }
}

/* Errors that describe a node or a connection rather than the request. */
static bool is_transient(int error)
{
    return error == KV_ENOLEADER || error == KV_ENOTLEADER || error == KV_ETIMEOUT ||
           error == KV_EBUSY || error == KV_EUNKNOWN || error == KV_ECONNECT ||
           error == KV_ECLOSED || error == KV_EPROTO;
}

/* True if the error ends the call even while another sending is unanswered. */
static bool is_final(const struct kv_call *call, int error)
{
    return is_decisive(error) || (!is_transient(error) &&
                                  kv_call_silence_outcome(call) == KV_OUTCOME_NOT_DONE);
}

static void call_give_up(struct kv_call *call, int error, enum kv_outcome outcome)
{
    if (call->earlier == NULL || is_final(call, error)) {
        call_end_error(call, error, outcome);
        return;
    }
    call->has_given_up = true;
    kv_call_wake(call, call->deadline_at);
}

static void earlier_failed(struct kv_call *earlier, enum kv_outcome outcome)
{
    struct kv_call *call = kv_overlap_free(earlier);

    call->is_unknown |=
        outcome == KV_OUTCOME_UNKNOWN && kv_call_silence_outcome(call) == outcome;
    if (call->has_given_up) {
        call_give_up(call, call->last_error, KV_OUTCOME_NOT_DONE);
    }
}

/* Returns the call, off its connection, if it takes the reply as its own, or NULL. */
static struct kv_call *earlier_answered(struct kv_call *earlier,
                                        const struct rpc_reply *reply)
{
    struct kv_call *call = earlier->parent;
    struct kv_conn *conn = call->conn;

    if (reply->error != 0 && !is_final(call, reply->error) &&
        (is_transient(reply->error) || call->phase == CALL_SENT)) {
        if (kv_cut_off_is_refusal(reply)) {
            kv_health_reply(earlier, reply);
        }
        if (reply->error == KV_ENOLEADER || reply->error == KV_ETIMEOUT) {
            kv_health_reconnect(earlier, kv_attempt_share_ms(call));
        } else if (!is_transient(reply->error)) {
            kv_call_wake(call,
                         call->deadline_at); /* A further node would refuse it too. */
        }
        if (call->has_given_up && call->last_error == KV_ECLOSED) {
            call->last = earlier->last; /* Its error says more than "no response". */
            call->last_error = reply->error;
            (void)snprintf(call->last_cause, sizeof call->last_cause, "%.*s",
                           (int)reply->error_detail.len,
                           (const char *)reply->error_detail.data);
        }
        earlier_failed(earlier, kv_err_outcome(reply->error));
        return NULL;
    }
    kv_call_detach(call);
    if (conn != NULL) {
        kv_conn_settle(conn);
    }
    call->last = earlier->last;
    call->sent_at = earlier->sent_at;
    call->sent_us = earlier->sent_us;
    call->has_given_up = false;
    return kv_overlap_free(earlier);
}

void kv_call_failed(struct kv_call *call, int error, enum kv_outcome outcome,
                    const char *cause)
{
    struct kv_client *c = call->client;
    uint64_t now = kv_client_now(c);
    uint64_t left = call->deadline_at > now ? call->deadline_at - now : 0;
    uint64_t delay;

    KV_ASSERT(call->conn == NULL && call->phase == CALL_WAITING);
    if (call->parent != NULL) {
        earlier_failed(call, outcome);
        return;
    }
    call->is_unknown = call->is_unknown || (outcome == KV_OUTCOME_UNKNOWN &&
                                            kv_call_silence_outcome(call) == outcome);
    if (!call->is_write || call->is_checking) {
        outcome = KV_OUTCOME_NOT_DONE;
    }
    call->failures++;
    call->connect_failures += error == KV_ECONNECT && call->last != NULL &&
                              call->last->is_endpoint &&
                              !kv_conn_has_untried(call->last);
    call->last_error = error;
    (void)snprintf(call->last_cause, sizeof call->last_cause, "%s", cause);
    /* A busy node, or one without a leader, is still the right one to ask. */
    call->avoid = error == KV_EBUSY || error == KV_ENOLEADER ? NULL : call->last;
    /* Never again once the outcome of a write is unknown, unless the server would know
     * it again. */
    if ((outcome == KV_OUTCOME_UNKNOWN && !call->is_repeatable) ||
        !kv_retry_may(call, error)) {
        call_give_up(call, error, outcome);
        return;
    }
    delay = kv_retry_pause_ms(call, error, left);
    call->is_turned_away = false;
    if (call->is_unknown) {
        delay = KV_MIN(delay, left / 2); /* The next answer may tell. */
    } else if ((error == KV_ENOLEADER || error == KV_ETIMEOUT) &&
               left <= slack_ms(call, call->deadline_ms) + 2) {
        /* The node has waited until its deadline, give or take the rounding of two
         * clocks. A retry in the time that was kept for this reply would only make the
         * outcome unknown. */
        delay = left;
    }
    if (delay >= left) {
        call_give_up(call, error, outcome);
        return;
    }
    kv_client_log(c, KV_LOG_DEBUG, "attempt %u failed, retrying in %u ms: %s: %s",
                  call->failures, (unsigned)delay,
                  rpc_method_name(call->request.method), cause);
    /* Through the timer also when the delay is 0: no recursion, however many fail. */
    kv_call_wake(call, now + delay);
}

/* A refusal does not count against `retries`: without the option fail_fast, the attempt
 * would still be waiting for a leader. */
static void call_refused(struct kv_call *call, const char *cause)
{
    kv_route_refused(call->client, call);
    kv_cut_off_note(call, cause);
    call->last_error = KV_ENOLEADER;
    (void)snprintf(call->last_cause, sizeof call->last_cause, "%s", cause);
    kv_client_log(call->client, KV_LOG_DEBUG, "%s is cut off, trying another node: %s",
                  call->last->name, cause);
    kv_call_wake(call, kv_client_now(call->client));
}

/* A retry would get the same error, but an earlier sending may bring the values. */
static void call_lacks_values(struct kv_call *call, const char *cause)
{
    call->is_unknown = true;
    call->last_error = KV_EUNKNOWN;
    (void)snprintf(call->last_cause, sizeof call->last_cause, "%s", cause);
    call_give_up(call, KV_EUNKNOWN, KV_OUTCOME_UNKNOWN);
}

static void call_checked(struct kv_call *call)
{
    call->checked = call->last;
    kv_call_wake(call, kv_client_now(call->client) + kv_attempt_share_ms(call));
    kv_conn_take(call->last, call);
}

static void call_error_take(struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_client *c = call->client;
    char cause[CLIENT_CAUSE_MAX];

    if (reply->error == KV_ENOTLEADER) {
        kv_route_suspect(c, call->last);
        call->hint = kv_route_hint(c, reply->error_detail);
    }
    if (reply->error == KV_ENOLEADER || reply->error == KV_ETIMEOUT) {
        kv_route_turn(c, call->last); /* It may be cut off from the others. */
        kv_health_reconnect(call, kv_attempt_share_ms(call));
    }
    (void)snprintf(cause, sizeof cause, "%.*s", (int)reply->error_detail.len,
                   (const char *)reply->error_detail.data);
    if (kv_cut_off_is_refusal(reply) && kv_retry_may(call, reply->error)) {
        call_refused(call, cause);
        return;
    }
    if (reply->error == KV_ENOLEADER) {
        /* The map or a hint may name this node, and would lead back to it. */
        kv_call_leave(call, call->last);
        call->hint = NULL;
    }
    if (kv_session_restamp(call, reply)) {
        kv_call_failed(call, KV_EBUSY, KV_OUTCOME_NOT_DONE, cause);
        return;
    }
    if (rpc_error_detail_parse(reply->error, reply->error_detail).cause ==
        RPC_CAUSE_NO_VALUES) {
        call_lacks_values(call, cause);
        return;
    }
    call->is_turned_away = true;
    kv_call_failed(call, reply->error, kv_err_outcome(reply->error), cause);
}

void kv_call_reply(struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_client *c = call->client;

    call = call->parent != NULL ? earlier_answered(call, reply) : call;
    if (call == NULL) {
        return;
    }
    if (call->is_checking) {
        call_checked(call);
        return;
    }
    kv_route_learn(c, call, reply);
    kv_health_reply(call, reply);
    if (reply->error != 0) {
        call_error_take(call, reply);
        return;
    }
    if (call->hook != NULL) {
        call_finish(call, NULL, reply);
        return;
    }
    kv_call_done(call, reply);
}

void kv_call_done(struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_client *c = call->client;
    struct kv_result result;
    int rc;

    kv_overlap_end(call, kv_attempt_share_ms(call));
    if (call->op == KV_OP_LOCK && reply->acquired && c->options.retries != 0 &&
        reply->ttl_ms != 0 && kv_client_now(c) - call->sent_at >= reply->ttl_ms) {
        /* The same request renews the lease, or finds that it has ended. */
        call->is_unknown = true;
        call->last_error = KV_ETIMEOUT;
        (void)snprintf(call->last_cause, sizeof call->last_cause,
                       "the grant arrived after its TTL, so it may have expired");
        kv_call_wake(call, kv_client_now(c));
        return;
    }
    kv_budget_success(&c->budget);
    if (kv_call_is_large_write(call)) {
        kv_throttle_success(&call->last->health.throttle);
    }
    kv_hedge_leave(call);
    kv_hedge_answered(call);
    kv_session_saw(c, reply);
    rc = kv_result_build(c, call, reply, &result);
    if (rc != 0) {
        /* No memory for a list: of a read, or of a txn that was carried out. */
        kv_call_failed(call, rc,
                       call->is_write ? KV_OUTCOME_UNKNOWN : KV_OUTCOME_NOT_DONE,
                       kv_strerror(rc));
        return;
    }
    call_finish(call, &result, NULL);
}

uint32_t kv_call_server_ms(const struct kv_call *call)
{
    uint64_t now = kv_client_now(call->client);
    uint64_t left = call->deadline_at > now ? call->deadline_at - now : 1;

    return (uint32_t)(left - slack_ms(call, left));
}

/* ---- the timer ---- */

/* The deadline has passed. */
static void call_expire(struct kv_call *call)
{
    bool was_sent = call->phase == CALL_SENT;
    bool is_unknown = was_sent && kv_call_silence_outcome(call) == KV_OUTCOME_UNKNOWN;
    struct kv_conn *conn = call->conn;

    kv_call_detach(call);
    if (was_sent && conn->heard_at <= call->sent_at) {
        conn->is_suspect = true; /* Not a byte since: maybe nobody is there. */
        kv_health_silence(call);
        kv_route_suspect(call->client, conn);
    }
    if (was_sent) {
        kv_conn_drop_page(conn, call);
    }
    if (conn != NULL) {
        kv_conn_settle(conn);
    }
    if (was_sent) {
        if (!is_unknown ||
            call->last_error != KV_EUNKNOWN) { /* Else a node said why. */
            (void)snprintf(call->last_cause, sizeof call->last_cause,
                           "no response within the deadline of %u ms",
                           call->deadline_ms);
        }
        call_end_error(call, is_unknown ? KV_EUNKNOWN : KV_ETIMEOUT,
                       is_unknown ? KV_OUTCOME_UNKNOWN : KV_OUTCOME_NOT_DONE);
        return;
    }
    if (call->session_link.next != NULL && call->seq == 0) {
        call->last_error = KV_EBUSY;
        (void)snprintf(
            call->last_cause, sizeof call->last_cause,
            "this client already has 128 writes in flight in the key's slot");
    } else if (call->last_error == 0) {
        call->last_error = KV_ETIMEOUT;
        (void)snprintf(call->last_cause, sizeof call->last_cause,
                       "not connected within the deadline of %u ms", call->deadline_ms);
    }
    call_end_error(call, call->last_error, KV_OUTCOME_NOT_DONE);
}

void kv_call_on_timer(uv_timer_t *timer)
{
    struct kv_client *c = timer->data;
    uint64_t now = kv_client_now(c);

    c->timer_at = 0;
    while (c->heap_count > 0 && c->heap[0]->wake_at <= now) {
        struct kv_call *call = c->heap[0];

        if (call->deadline_at <= now && call->is_copy && call->moves == 0) {
            /* A private loop rests between calls: the answer may be here. */
            call->moves++;
            call->deadline_at = now + CALL_OUTDATED_MS;
            kv_call_wake(call, call->deadline_at);
        } else if (call->deadline_at <= now) {
            call_expire(call);
        } else if (call->phase == CALL_WAITING) {
            call_dispatch(call);
        } else {
            kv_attempt_on_timer(call, now);
        }
    }
    timer_arm(c);
}

/* ---- the beginning ---- */

int kv_call_begin(struct kv_client *c, const struct kv_call_spec *spec,
                  struct kv_call **out_call)
{
    const struct kv_request *from = &spec->request;
    size_t bytes = from->key.len + from->value.len + from->expected.len +
                   from->owner.len + from->fence_lock.len + from->idem.len +
                   spec->extension.lease_lock.len +
                   (from->trace ? TRACE_PARENT_BYTES : 0);
    uint64_t now = kv_client_now(c);
    uint64_t wait_ms = 0;
    struct kv_conn *conn;
    struct kv_call *call;

    if (c->heap_count >= CLIENT_CALLS_MAX) {
        return KV_EBUSY;
    }
    call = kv_mem_zalloc(sizeof *call + bytes);
    if (call == NULL) {
        return KV_ENOMEM;
    }
    call->magic = CALL_MAGIC;
    call->client = c;
    call->group = RING_NO_GROUP;
    call->op = from->op;
    call->callback = spec->callback;
    call->hook = spec->hook;
    call->ctx = spec->ctx;
    call->deadline_ms =
        from->deadline_ms != 0 ? from->deadline_ms : c->options.deadline_ms;
    call->deadline_at = now + call->deadline_ms;
    call->wake_at = KV_MIN(now + kv_attempt_share_ms(call), call->deadline_at);
    rpc_request_init(&call->request, from->permits > 1 ? RPC_SEM_ACQUIRE : spec->method,
                     0);
    kv_call_request_fill(call, spec);
    call->is_write = rpc_method_is_write(spec->method) &&
                     rpc_method_repeat(spec->method) != RPC_REPEAT_ALWAYS &&
                     !spec->only_reads && !call->request.options.dry_run;
    call->is_repeatable =
        spec->only_reads || kv_failover_may_repeat(&call->request, c->session.id != 0);
    call->hint = spec->conn;
    kv_session_join(call);
    conn = kv_route_pick(c, call, &wait_ms);
    if (conn != NULL &&
        (kv_route_is_crowded(call, conn) || kv_retry_is_throttled(call, conn))) {
        conn = NULL; /* The timer decides how long the call waits. */
    }
    if (conn != NULL && !kv_conn_has_room(conn, bytes)) {
        kv_mem_free(call);
        return KV_EBUSY;
    }
    if (call_heap_add(c, call) != 0) {
        kv_mem_free(call);
        return KV_ENOMEM;
    }
    c->calls_count += spec->hook == NULL;
    *out_call = call;
    if (!kv_session_admit(call)) {
        timer_arm(c);
    } else if (conn == NULL) {
        kv_call_wake(call, now + (kv_auth_is_denied(c) ? 0 : wait_ms));
    } else {
        timer_arm(c);
        kv_conn_take(conn, call);
    }
    return 0;
}
