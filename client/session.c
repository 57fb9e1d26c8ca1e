/* client/session.c - exactly once: numbers for writes, so that they may be sent again.
 *
 * A client is one session, a random number that servers need not be told about. A
 * write gets its number (seq) when it is let through to a connection, and its stamp
 * when it is encoded first; both stay the same however often it is sent. Calls with a
 * number that have not ended stand in a bucket by their slot, oldest first: the oldest
 * one of a slot is the slot's `ack`. A server keeps 128 results of a session per slot,
 * so a write that would be further than that behind the oldest one waits here, in the
 * same bucket.
 *
 * Writes of one key prefer the option ack_all, with which a server keeps one row of
 * results per group instead of one per slot. They count as a slot of their own. If that
 * has no room, as behind a write that gets no answer, a write uses its key's slot.
 */
#include "client/client.h"

#include "client/failover.h"
#include "rpc/error_detail.h"
#include "rpc/method.h"
#include "rpc/slot.h"

#define SESSION_TIME_MS_MAX 999999999999999ull

enum {
    SESSION_WINDOW = 128, /* Results that a server keeps (RECEIPT_RESULTS_MAX there). */
    ATTEMPT_RESTAMPS_MAX = 3,
    SESSION_DELRANGES = KV_SLOTS, /* A slot of their own: servers keep them apart. */
    SESSION_ALL = KV_SLOTS + 1,   /* Likewise for the writes with ack_all. */
    /* A server rewrites all of a row's results for each write. */
    SESSION_ALL_WINDOW = 32,
    /* Every move of slots copies the rows of ack_all, so brief sessions make none. */
    SESSION_ALL_AFTER = 8,
};

/* ---- rings of calls ---- */

static struct kv_call *call_of(struct call_link *link)
{
    return (struct kv_call *)((uint8_t *)link - offsetof(struct kv_call, session_link));
}

/* The first call of the slot in a ring, NULL when there is none. */
static struct kv_call *ring_find(struct call_link *ring, uint16_t slot)
{
    for (struct call_link *at = ring->next; at != ring; at = at->next) {
        if (call_of(at)->slot == slot) {
            return call_of(at);
        }
    }
    return NULL;
}

static struct kv_session_bucket *bucket_of(struct kv_client *c, uint16_t slot)
{
    return &c->session.buckets[slot % SESSION_BUCKETS];
}

/* ---- life ---- */

int kv_session_init(struct kv_client *c)
{
    struct kv_session *s = &c->session;

    for (uint32_t i = 0; i < SESSION_BUCKETS; i++) {
        call_link_init(&s->buckets[i].live);
        call_link_init(&s->buckets[i].waiting);
    }
    s->seq_next = 1;
    if (c->options.sessions == KV_SESSIONS_OFF || c->options.retries == 0) {
        return 0;
    }
    while (s->id == 0) {
        if (uv_random(NULL, NULL, &s->id, sizeof s->id, 0, NULL) != 0) {
            return KV_EIO;
        }
    }
    return 0;
}

/* ---- a write's way ---- */

/* The server knows the write again by its session or its idempotency key. */
static bool is_deduplicated(const struct kv_call *call)
{
    return call->is_write && call->is_repeatable &&
           rpc_method_is_once(call->request.method);
}

/* Its number comes from the session, not from the user's idempotency key. */
static bool is_numbered(const struct kv_call *call)
{
    return is_deduplicated(call) && (call->request.options.has & RPC_OPT(idem)) == 0;
}

void kv_session_join(struct kv_call *call)
{
    if (is_numbered(call)) {
        call->slot = call->request.method == RPC_KV_DELRANGE
                         ? (uint16_t)SESSION_DELRANGES
                         : (uint16_t)slot_of(call->request.key);
    }
}

/* `oldest` is the oldest open write of a slot, or NULL. */
static bool window_has_room(const struct kv_call *oldest, uint64_t window)
{
    return oldest == NULL || oldest->newest + 1 - oldest->ordinal < window;
}

static bool may_ack_all(const struct kv_call *call)
{
    struct kv_client *c = call->client;

    return c->session.seq_next > SESSION_ALL_AFTER &&
           (method_rows[call->request.method].options & RPC_OPT(ack_all)) != 0 &&
           window_has_room(ring_find(&bucket_of(c, SESSION_ALL)->live, SESSION_ALL),
                           SESSION_ALL_WINDOW);
}

bool kv_session_admit(struct kv_call *call)
{
    struct kv_client *c = call->client;
    struct kv_session_bucket *b = bucket_of(c, call->slot);
    struct kv_call *oldest;
    struct kv_call *waiting;

    if (!is_numbered(call) || call->seq != 0) {
        return true;
    }
    waiting = ring_find(&b->waiting, call->slot);
    /* A write must not overtake those that wait for a number in its slot. */
    if (waiting == NULL && may_ack_all(call)) {
        call->slot = SESSION_ALL;
        b = bucket_of(c, SESSION_ALL);
    }
    oldest = ring_find(&b->live, call->slot);
    if ((waiting != NULL && waiting != call) ||
        !window_has_room(oldest, SESSION_WINDOW)) {
        if (call->session_link.next == NULL) {
            call_link_append(&b->waiting, &call->session_link);
        }
        return false;
    }
    if (call->session_link.next != NULL) {
        call_link_remove(&call->session_link);
    }
    call->ordinal = oldest != NULL ? ++oldest->newest : 0;
    call->seq = c->session.seq_next++;
    call_link_append(&b->live, &call->session_link);
    return true;
}

static uint64_t wall_us(void)
{
    uv_timeval64_t now = {0};

    (void)uv_gettimeofday(&now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_usec;
}

static void attempt_set(struct kv_call *call, uint64_t attempt)
{
    call->request.options.attempt = attempt;
    call->request.options.has |= RPC_OPT_BIT(RPC_OPT_attempt);
    call->is_repeatable = kv_failover_may_repeat(&call->request, false);
}

void kv_session_attempt_set(struct kv_call *call, uint64_t attempt)
{
    attempt_set(call, attempt);
    call->restamps = ATTEMPT_RESTAMPS_MAX;
}

/* Gives an acquire or release the stamp of all its sendings. */
static void attempt_stamp(struct kv_call *call)
{
    struct kv_session *s = &call->client->session;
    uint64_t *of_slot;

    if (call->request.options.attempt != 0 ||
        (call->op != KV_OP_LOCK && call->op != KV_OP_LOCK_RELEASE)) {
        return;
    }
    of_slot =
        s->slot_attempts != NULL ? &s->slot_attempts[slot_of(call->request.key)] : NULL;
    s->attempt = KV_MAX(s->attempt + 1, wall_us() + s->attempt_skew_us);
    attempt_set(call,
                of_slot != NULL && *of_slot >= s->attempt ? ++*of_slot : s->attempt);
}

/* Corrects the clock of attempts after a refusal. Returns false if a later call of this
 * client has superseded the attempt, or if there is no memory. */
static bool attempt_restamp(struct kv_call *call, struct rpc_error_detail detail)
{
    struct kv_session *s = &call->client->session;
    uint64_t *of_slot;

    if (s->slot_attempts == NULL) {
        s->slot_attempts = kv_mem_zalloc(KV_SLOTS * sizeof *s->slot_attempts);
    }
    if (s->slot_attempts == NULL || call->restamps == ATTEMPT_RESTAMPS_MAX) {
        return false;
    }
    of_slot = &s->slot_attempts[slot_of(call->request.key)];
    if (detail.cause == RPC_CAUSE_ATTEMPT_SUPERSEDED &&
        detail.number <= KV_MAX(s->attempt, *of_slot)) {
        return false;
    }
    if (detail.cause == RPC_CAUSE_ATTEMPT_AHEAD) {
        s->attempt = detail.number;
        s->attempt_skew_us = detail.number - wall_us();
        *of_slot = *of_slot >= call->request.options.attempt ? 0 : *of_slot;
    } else {
        *of_slot = KV_MAX(*of_slot, detail.number);
    }
    call->restamps++;
    call->request.options.attempt = 0;
    return true;
}

void kv_session_stamp(struct kv_call *call)
{
    struct kv_client *c = call->client;
    struct rpc_options *o = &call->request.options;

    if (!rpc_method_is_once(call->request.method)) {
        attempt_stamp(call);
        if (call->may_be_partial) {
            o->partial = true;
            o->has |= RPC_OPT(partial);
        }
        if (o->limit_bytes != 0) {
            o->has |= RPC_OPT(limit_bytes);
        }
        return;
    }
    if (!call->is_write || !call->is_repeatable) {
        return;
    }
    if (call->stamp_ms == 0) {
        /* 1 is too old for every group: its refusal tells the time. */
        call->stamp_ms =
            c->session.has_time ? kv_client_now(c) + c->session.ahead_ms : (uint64_t)1;
    }
    o->stamp = call->stamp_ms;
    o->has |= RPC_OPT_BIT(RPC_OPT_stamp);
    if (!is_numbered(call)) {
        return;
    }
    KV_ASSERT(call->seq != 0);
    o->session = c->session.id;
    o->seq = call->seq;
    o->ack = ring_find(&bucket_of(c, call->slot)->live, call->slot)->seq;
    o->has |= RPC_OPT_BIT(RPC_OPT_session) | RPC_OPT_BIT(RPC_OPT_seq) |
              RPC_OPT_BIT(RPC_OPT_ack);
    if (call->slot == SESSION_ALL) {
        o->ack_all = true;
        o->has |= RPC_OPT(ack_all);
    }
    KV_ASSERT(o->ack <= o->seq);
}

void kv_session_leave(struct kv_call *call)
{
    struct kv_call *oldest;

    if (call->session_link.next == NULL) {
        return;
    }
    call_link_remove(&call->session_link);
    oldest = ring_find(&bucket_of(call->client, call->slot)->live, call->slot);
    if (oldest != NULL) {
        oldest->newest = KV_MAX(oldest->newest, call->newest);
    }
}

struct kv_call *kv_session_next(const struct kv_call *call)
{
    return is_numbered(call)
               ? ring_find(&bucket_of(call->client, call->slot)->waiting, call->slot)
               : NULL;
}

/* ---- time ---- */

void kv_session_time(struct kv_client *c, uint64_t time_ms)
{
    if (!c->session.has_time && time_ms != 0) {
        c->session.has_time = true;
        c->session.ahead_ms = time_ms - kv_client_now(c);
    }
}

/* A stamp is replaced once. If the slot then moves to a group with a different clock,
 * it is replaced once more. */
static bool may_restamp(const struct kv_call *call, uint64_t time_ms)
{
    uint64_t apart_ms =
        KV_MAX(time_ms, call->stamp_ms) - KV_MIN(time_ms, call->stamp_ms);

    return call->restamps == 0 || (call->restamps == 1 && apart_ms > call->deadline_ms);
}

bool kv_session_restamp(struct kv_call *call, const struct rpc_reply *reply)
{
    struct kv_client *c = call->client;
    struct rpc_error_detail detail =
        rpc_error_detail_parse(reply->error, reply->error_detail);
    uint64_t time_ms = detail.number;

    if (detail.cause >= RPC_CAUSE_ATTEMPT_SUPERSEDED) {
        return attempt_restamp(call, detail);
    }
    if (!rpc_cause_is_stamp(detail.cause) || !is_deduplicated(call) ||
        call->is_unknown || call->earlier != NULL || !may_restamp(call, time_ms) ||
        c->options.retries == 0 || time_ms == 0 || time_ms > SESSION_TIME_MS_MAX) {
        return false;
    }
    c->session.has_time = false;
    kv_session_time(c, time_ms);
    call->restamps++;
    call->stamp_ms = time_ms; /* Another group's time may differ by hours. */
    return true;
}

/* ---- what was seen ---- */

void kv_session_saw(struct kv_client *c, const struct rpc_reply *reply)
{
    struct kv_seen *seen = &c->seen;
    struct rpc_at at;

    if (seen->has_cluster && c->cluster != 0 &&
        seen->cluster != token_fold(c->cluster)) {
        return; /* It was given another cluster's token, which is refused. */
    }
    for (uint32_t i = 0; i < reply->ats.count; i++) {
        rpc_reply_at_get(reply, i, &at);
        if (at.rev == 0 || at.group >= KV_GROUPS_MAX) {
            continue;
        }
        seen->revs[at.group] = KV_MAX(seen->revs[at.group], at.rev);
        seen->end = KV_MAX(seen->end, at.group + 1);
    }
    if (!seen->has_cluster && c->cluster != 0) {
        seen->has_cluster = true;
        seen->cluster = token_fold(c->cluster);
    }
}

/* Makes the token of what was seen; empty: nothing. */
static struct kv_bytes token_of(struct kv_client *c)
{
    struct kv_seen *seen = &c->seen;

    return kv_bytes(seen->token,
                    seen->has_cluster
                        ? token_pack(seen->cluster, seen->revs, seen->end, seen->token)
                        : 0);
}

void kv_session_token(struct kv_call *call)
{
    struct rpc_options *o = &call->request.options;

    if (!call->is_write && o->level == RPC_SESSION) {
        o->token = token_of(call->client);
        o->has |= RPC_OPT_BIT(RPC_OPT_token);
    }
}

struct kv_view kv_token(struct kv_client *c)
{
    struct kv_bytes token = token_of(c);

    return kv_mem(token.data, token.len);
}

int kv_token_add(struct kv_client *c, struct kv_view view)
{
    struct kv_bytes token = kv_bytes(view.data, view.len);
    struct kv_seen *seen = &c->seen;

    if (token.len == 0) {
        return 0;
    }
    if (!token_is_valid(token, c->cluster) ||
        (seen->has_cluster && token_cluster(token) != seen->cluster)) {
        return KV_EINVAL;
    }
    seen->has_cluster = true;
    seen->cluster = token_cluster(token);
    seen->end = KV_MAX(seen->end, token_raise(token, seen->revs));
    return 0;
}
