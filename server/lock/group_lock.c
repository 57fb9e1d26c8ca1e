/* server/lock/group_lock.c - what a group's leader does for locks: leases, and
 * waiting.
 *
 *   acquire ──applied──► holds ──────────────────────────────► answered
 *                          └► waits ──granted───────────────► answered
 *                               ├──wait_ms over──CANCEL────► answered: not acquired
 *                               ├──in a deadlock──CANCEL───► answered: why not
 *                               └──deadline first───────► answered: the place is kept
 *
 * The state says who holds and who waits; the leader only decides when to propose
 * that a claim ends. It begins with the no-op of its term, and gives each claim its
 * full time then: the leader before it may have acknowledged a keepalive in its last
 * moment. Only a stored remainder (lease_rule.h) proves that it has not. A claim that
 * the leader has proposed to end gets no acknowledgement any more until that is
 * applied. A lease is extended if the loop did not run, because its keepalive may be
 * unread, but only LOCK_GRACES_MAX times: an overloaded loop is always late.
 *
 * A waiter that repeats its acquire, with the same option attempt or with none, starts
 * at "waits" after a ReadIndex, and writes no entry. All that such a request leaves in
 * the leader's memory is restored by the next repetition after a failover.
 *
 * A handoff of slots is like a change of leader for the locks in them. The source drops
 * their leases, and the destination begins them like a new leader. The source can only
 * acknowledge keepalives that were sent before the handoff, so no lease is cut short.
 */

#include "server/lock/group_lock.h"

#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "server/feature/group_time.h"
#include "server/lock/deadlock.h"
#include "server/lock/group_binding.h"
#include "server/lock/lease_remainder.h"
#include "server/lock/lock_memory.h"

enum {
    LOCK_FULL_RETRY_MS = 2000, /* Each refusal of a full queue costs a log entry. */
    LOCK_LOOK_MS = 100,        /* While there are leases, the loop should come by. */
    LOCK_LATE_MS = 100,        /* It came later by this: it was held up. */
    LOCK_GRACE_MS = 1000, /* Nothing ends then, for so long: keepalives may queue. */
    LOCK_GRACES_MAX = 3,
    LOCK_RETRY_MS = 20,     /* Until a proposal that was not taken is made again. */
    LOCK_ANSWER_MS = 50,    /* Left of a deadline for the answer to come back. */
    LOCK_REREAD_MS = 250,   /* The same for a follower, who is read for again. */
    LOCK_READING_MS = 1000, /* The longest wait behind an owner's ReadIndex. */
    LOCK_DUE_MAX = 128,     /* Looked at in a turn. */
    LOCK_SCAN_ROWS = 256,   /* Rows of locks read in a turn, when a term begins. */
    LOCK_SCAN_BYTES = 256 * 1024,
};

GROUP_FEATURE_STATE(lock);

static bool is_active(const struct group *g)
{
    return g->lock_state->term != 0 && g->lock_state->term == g->term && group_leads(g);
}

static uint32_t ttl_of(const struct request *req)
{
    uint32_t ttl_ms = req->rpc.options.ttl_ms;

    return ttl_ms == 0 ? KV_LOCK_TTL_MS_DEFAULT : ttl_ms;
}

static uint64_t *queue_version(const struct group *g, uint16_t slot)
{
    return &g->lock_state->queue_versions[slot % GROUP_LOCK_QUEUE_VERSIONS];
}

static uint64_t acquire_hash(struct kv_bytes value, uint32_t permits)
{
    return kv_hash64_seed(value.data, value.len, permits);
}

/* ---- answers ---- */

static struct rpc_at at_applied(const struct group *g)
{
    return group_at(g, apply_rev(&g->apply, group_applied(g)));
}

static void answer_held(struct group *g, struct request *req,
                        const struct apply_result *r, const struct lock_claim *holder)
{
    struct reply_result reply = {.at = at_applied(g)};

    reply.lock = (struct rpc_lock_result){.acquired = true,
                                          .token = holder->id,
                                          .oldest = r->lock.oldest,
                                          .ttl_ms = holder->ttl_ms};
    group_binding_reply(g, req, &reply, r->has_former_keys);
}

/* place 0: not in the queue. */
static void answer_not_held(struct group *g, struct request *req, uint32_t place)
{
    struct reply_result reply = {.at = at_applied(g)};

    reply.lock = (struct rpc_lock_result){.ttl_ms = ttl_of(req), .place = place};
    reply_result(req, &reply);
}

/* Its place is gone, by its own will or as the victim of a deadlock. */
static void answer_gave_up(struct group *g, struct request *req, const struct lease *l)
{
    struct reply_result reply = {.at = at_applied(g)};

    reply.lock =
        (struct rpc_lock_result){.ttl_ms = ttl_of(req), .deadlock = l->deadlock};
    reply_result(req, &reply);
}

static void answer_release(struct group *g, struct request *req,
                           const struct apply_result *r)
{
    struct reply_result reply = {.at = at_applied(g), .released = r->lock.changed};

    group_binding_reply(g, req, &reply, r->has_former_keys);
}

/* ---- leases ---- */

/* A lease that cannot be kept would never end: all are taken from the state again. */
static void lease_begin(struct group *g, struct kv_bytes name, uint16_t slot,
                        const struct lock_claim *c, bool is_holder)
{
    struct lease_ask ask = {.name = name,
                            .owner = c->owner,
                            .id = c->id,
                            .since_ms = g->now_ms,
                            .ttl_ms = c->ttl_ms,
                            .slot = slot,
                            .is_holder = is_holder};
    struct lease *l;

    if (g->lock_state->leases.count == 0) {
        g->lock_state->seen_ms = g->now_ms; /* Without a lease no flush was due. */
    }
    if (leases_find(&g->lock_state->leases, name, c->id) != NULL) {
        return;
    }
    l = leases_add(&g->lock_state->leases, &ask);
    if (l == NULL) {
        g->lock_state->is_scanning = true;
        g->lock_state->scan_len = 0;
        return;
    }
    lease_remainder_begin(g, &g->lock_state->leases, l, c);
}

static struct request *lease_take_request(struct lease *l)
{
    struct request *req = l->req;

    l->req = NULL;
    return req;
}

/* Gives the lease's waiting request, if it has one, back to the router. */
static void lease_reroute(struct group *g, struct lease *l)
{
    struct request *req = lease_take_request(l);

    if (req != NULL) {
        req->may_be_held = req->is_write; /* Or has its place in the queue. */
        group_reroute(g, req, false);
    }
}

/* The claim is gone. */
static void lease_end(struct group *g, const struct apply_result *r)
{
    struct lease *l = leases_find(&g->lock_state->leases, r->lock_name, r->lock.ended);
    struct request *req = l == NULL ? NULL : lease_take_request(l);

    if (req != NULL && (l->gave_up || r->lock.gave_back)) {
        answer_gave_up(g, req, l);
    } else if (req != NULL) {
        group_reroute(g, req, false); /* It asked behind what ended its claim. */
    }
    if (l != NULL) {
        leases_remove(&g->lock_state->leases, l);
    }
}

static void lease_granted(struct group *g, const struct apply_result *r, uint16_t slot)
{
    struct lease *l = leases_find(&g->lock_state->leases, r->lock_name, r->lock.waited);
    struct request *req = l == NULL ? NULL : lease_take_request(l);

    if (l != NULL) {
        leases_remove(&g->lock_state->leases, l);
    }
    lease_begin(g, r->lock_name, slot, &r->lock.next, true);
    if (req != NULL) {
        answer_held(g, req, r, &r->lock.next);
    }
}

/* A holder proves that it lives. */
static void lease_renew(struct group *g, struct lease *l)
{
    l->graces = 0;
    /* An extension for a late loop may last longer than the TTL. */
    if (!l->deciding &&
        (l->deadline_ms <= g->now_ms + l->ttl_ms || l->remainder != REMAINDER_NONE)) {
        lease_remainder_restart(g, &g->lock_state->leases, l);
    }
}

/* ---- followers: `info` that waits for another holder ---- */

static uint64_t wait_end_ms(const struct group *g, const struct request *req)
{
    uint64_t left = req->deadline_ms - KV_MIN(req->deadline_ms, g->now_ms);
    uint64_t answer_ms =
        req->is_write ? LOCK_ANSWER_MS : LOCK_REREAD_MS + g->node->timing.trip_ms;

    return KV_MIN(g->now_ms + req->rpc.options.wait_ms,
                  req->deadline_ms - KV_MIN(left / 4, answer_ms));
}

static void follower_begin(struct group *g, struct request *req)
{
    struct lease_ask ask = {.name = req->rpc.key,
                            .owner = kv_bytes_str("-"),
                            .id = LEASE_FOLLOWER,
                            .deadline_ms = wait_end_ms(g, req),
                            .slot = req->slot};
    struct lease *l;

    if (!is_active(g)) {
        group_reroute(g, req, true);
        return;
    }
    if (g->lock_state->leases.count == 0) {
        g->lock_state->seen_ms = g->now_ms;
    }
    l = leases_add(&g->lock_state->leases, &ask);
    if (l == NULL) {
        reply_error(req, KV_EBUSY,
                    "out of memory while waiting for the lock; try again");
        return;
    }
    request_move(req, REQ_WAITING);
    l->req = req;
}

/* It is read for again, with what is left of its time. */
static void follower_end(struct group *g, struct lease *l)
{
    struct request *req = lease_take_request(l);

    req->rpc.options.wait_ms =
        (uint32_t)(l->deadline_ms - KV_MIN(l->deadline_ms, g->now_ms));
    leases_remove(&g->lock_state->leases, l);
    group_wait(g, &g->reads_queued, req);
    group_wake(g);
}

static void followers_wake(struct group *g, struct kv_bytes name)
{
    struct lease *l;

    while ((l = leases_find(&g->lock_state->leases, name, LEASE_FOLLOWER)) != NULL) {
        follower_end(g, l);
    }
}

/* ---- what was applied ---- */

/* Reads again for the keepalives that waited for the end of their claim. */
static void keepalives_resume(struct group *g)
{
    struct request *req;

    while ((req = request_list_pop(&g->waiting.keepalives)) != NULL) {
        request_list_push(&g->reads_queued, req);
    }
}

/* The request waits with its claim. One that waited there before hears its place. */
static void wait_begin(struct group *g, struct lease *l, struct request *req,
                       uint32_t place)
{
    struct request *before = lease_take_request(l);

    if (before != NULL) {
        answer_not_held(g, before, place);
    }
    request_move(req, REQ_WAITING);
    l->req = req;
    l->waiter = req->rpc.options.waiter;
    l->gave_up = false;
    l->graces = 0;
    if (!l->deciding) {
        (void)lease_text_set(&l->deadlock, kv_bytes(NULL, 0));
    }
    if (!l->is_holder &&
        leases_under_set(&g->lock_state->leases, l, req->rpc.options.under) &&
        l->under.len > 0 && g->lock_state->leases.tell_ms == 0) {
        g->lock_state->leases.tell_ms = g->now_ms + DEADLOCK_OLD_MS;
    }
    leases_set(&g->lock_state->leases, l,
               l->deciding ? req->deadline_ms : wait_end_ms(g, req));
}

static void acquire_applied(struct group *g, const struct apply_result *r,
                            struct request *req)
{
    const struct lock_change *c = &r->lock;
    struct lease *l = is_active(g)
                          ? leases_find(&g->lock_state->leases, r->lock_name, c->own.id)
                          : NULL;

    req->is_first_copy |=
        req->rpc.options.attempt != 0 && r->attempt.verdict == ATTEMPT_NEW;
    if (c->held && l != NULL && l->deciding) {
        wait_begin(g, l, req, 0); /* Asks again behind the end that was proposed. */
    } else if ((c->held || c->place > 0) && req->rpc.value.len > 0 &&
               !kv_bytes_equal(c->own.value, req->rpc.value)) {
        reply_error(req, KV_EBADREQUEST,
                    "this owner already holds or awaits the lock with another value; "
                    "release or resign by owner first");
    } else if (c->held && !c->changed && !is_active(g)) {
        /* An end of the lease that an older term proposed may stand behind this. */
        req->may_be_held = true;
        group_reroute(g, req, true);
    } else if (c->held) {
        if (l != NULL) {
            lease_renew(g, l);
        }
        if (lease_remainder_is_absent(l, &c->own)) {
            answer_held(g, req, r, &c->own);
        } else {
            req->may_be_held = true;
            group_reroute(g, req, true); /* It asks again after the deletion. */
        }
    } else if (c->place == 0) {
        answer_not_held(g, req, 0);
    } else if (l != NULL) {
        l->acquire = (struct lease_acquire){
            true, req->rpc.options.attempt,
            acquire_hash(req->rpc.value, req->rpc.permits), g->apply.time_ms};
        wait_begin(g, l, req, c->place);
    } else {
        req->may_be_held = true;
        group_reroute(g, req, true); /* Another leads: it finds its place there. */
    }
}

/* Ends the wait that the request names, unless another one has taken its place. */
static void cancel_applied(struct group *g, struct request *req)
{
    struct lock_change found = {0};
    struct lease *l = NULL;
    struct lock lock;
    bool waited = state_wait(g->st, true); /* The entry has just read the row. */

    if (is_active(g) && apply_lock_read(g->st, req->rpc.key, &req->arena, &lock) == 0) {
        lock_look(&lock, req->rpc.options.owner, &found);
    }
    (void)state_wait(g->st, waited);
    if (found.place > 0) {
        l = leases_find(&g->lock_state->leases, req->rpc.key, found.own.id);
    }
    if (l != NULL && !l->deciding && l->waiter == req->rpc.options.waiter) {
        leases_set(&g->lock_state->leases, l, g->now_ms);
    }
    reply_result(req, &(struct reply_result){.at = at_applied(g)});
}

static void refusal_reply(struct request *req, const struct apply_result *r)
{
    int code = r->code;

    if (code == KV_ESESSION) {
        reply_detail(req,
                     (struct rpc_error_detail){r->attempt.verdict == ATTEMPT_SUPERSEDED
                                                   ? RPC_CAUSE_ATTEMPT_SUPERSEDED
                                                   : RPC_CAUSE_ATTEMPT_OLD,
                                               r->attempt.bound},
                     0);
    } else if (code == KV_EBADREQUEST) {
        reply_error(
            req, code,
            "the lock is held with a different number of permits; nothing was changed");
    } else {
        struct rpc_error error;

        KV_ASSERT(code == KV_EBUSY);
        rpc_error_overload_format(LOCK_FULL_RETRY_MS, "the lock has reached its limit",
                                  &error);
        reply_error(req, code, "%s of %d holders and waiters; try again later",
                    error.text, KV_LOCK_CLAIMS_MAX);
    }
}

enum request_verdict group_lock_reply(struct group *g, struct request *req,
                                      const struct apply_result *r,
                                      struct reply_result *io_reply)
{
    (void)g;
    (void)io_reply;
    if (!r->is_lock) {
        return REQUEST_PASSED;
    }
    refusal_reply(req, r); /* group_lock_applied() has taken the others. */
    return REQUEST_TAKEN;
}

/* Drops the leases of locks that have left, and scans for those that have arrived. */
void group_lock_slots_changed(struct group *g)
{
    struct leases *t = &g->lock_state->leases;

    /* By cell, because a removal reorders the heap. */
    for (uint32_t i = 0; i < t->cells_count; i++) {
        for (struct lease *l = t->cells[i], *next; l != NULL; l = next) {
            next = l->next;
            if (!apply_owns(&g->apply, l->slot)) {
                lease_reroute(g, l);
                leases_remove(t, l);
            }
        }
    }
    keepalives_resume(g);
    if (is_active(g) && g->apply.move.last.is_inbound) {
        g->lock_state->is_scanning = true;
        g->lock_state->scan_len = 0;
    }
    group_wake(g);
}

/* Call for every entry of a lock, also if its request has timed out. */
static void queue_applied(struct group *g, const struct apply_result *r, uint16_t slot)
{
    const struct lock_change *c = &r->lock;
    struct lease *l =
        c->place == 0 ? NULL
                      : leases_find(&g->lock_state->leases, r->lock_name, c->own.id);

    if (c->granted != 0 || (c->ended != 0 && !c->released)) {
        ++*queue_version(g, slot);
    }
    if (l != NULL) {
        l->acquire.is_known = false; /* The entry may have a higher attempt. */
        l->place = c->place;
        l->place_version = *queue_version(g, slot);
    }
}

void group_lock_applied(struct group *g, struct applied_entry *a)
{
    const struct raft_entry *entry = a->entry;
    const struct apply_result *r = a->result;
    struct request *req = a->req;
    const struct lock_change *c = &r->lock;

    if (group_leads(g) && entry->pos.term == g->term &&
        g->lock_state->term != g->term) {
        /* The first entry of our term: its no-op, or a new group's configuration. */
        group_lock_stop(g);
        g->lock_state->term = g->term;
        g->lock_state->is_scanning = true;
        g->lock_state->seen_ms = g->now_ms;
        group_wake(g);
    }
    if (!r->is_lock || r->code != 0) {
        return;
    }
    if (is_active(g)) {
        uint16_t slot = kv_get_u16le(entry->payload.data + 2);

        if (c->ended != 0) {
            lease_end(g, r);
        }
        if (c->granted != 0) {
            lease_granted(g, r, slot);
        }
        if (c->changed && (c->held || c->place > 0)) {
            lease_begin(g, r->lock_name, slot, &c->own, c->held);
        }
        if (c->renewed != 0) {
            lease_remainder_deleted(&g->lock_state->leases, r->lock_name, c->renewed);
        }
        queue_applied(g, r, slot);
        if (c->released || (c->changed && c->held)) {
            followers_wake(g, r->lock_name);
        }
        keepalives_resume(g);
        group_wake(g);
    }
    if (req == NULL) {
        return;
    }
    a->req = NULL;
    if (rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE) {
        acquire_applied(g, r, req);
    } else if (req->rpc.options.waiter != 0) {
        cancel_applied(g, req);
    } else {
        answer_release(g, req, r);
    }
}

/* ---- the beginning and the end of a term ---- */

static void scan_row(struct group *g, const struct row *row, struct arena *arena)
{
    struct lock l;

    if (lock_decode(row->value, arena, &l) != 0) {
        return; /* The next access finds out. */
    }
    for (uint32_t i = 0; i < l.holders_count + l.waiters_count; i++) {
        lease_begin(g, row->key, row->slot, &l.claims[i], i < l.holders_count);
    }
}

/* Reads some rows of locks; all of them before long. */
static void scan_some(struct group *g)
{
    struct arena arena;
    struct apply_range range = {
        .kind = ROW_LOCK,
        .begin = kv_bytes(g->lock_state->scan_from, g->lock_state->scan_len),
        .rows_max = step_size(LOCK_SCAN_ROWS),
        .bytes_max = 32 * step_size(LOCK_SCAN_BYTES / 32)};
    int rc;

    if (!group_cold_begin(g, &g->lock_state->warm, GROUP_COLD_LOG)) {
        return;
    }
    g->lock_state->is_scanning = false;
    arena_init(&arena, 16384, 0);
    rc =
        group_cold_end(g, &g->lock_state->warm, apply_range(&g->apply, &range, &arena));
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    } else if (rc != 0) {
        g->lock_state->is_scanning = true;
    }
    for (uint32_t i = 0; rc == 0 && i < range.count; i++) {
        scan_row(g, &range.rows[i], &arena);
    }
    if (rc == 0 && range.more && !g->lock_state->is_scanning) {
        /* No name is long enough to tell a longer bound from its prefix. */
        g->lock_state->scan_len =
            KV_MIN(range.next.len, sizeof g->lock_state->scan_from);
        memmove(g->lock_state->scan_from, range.next.data, g->lock_state->scan_len);
        g->lock_state->is_scanning = true;
    }
    arena_close(&arena);
}

void group_lock_stop(struct group *g)
{
    for (uint32_t i = 0; i < g->lock_state->leases.count; i++) {
        lease_reroute(g, g->lock_state->leases.heap[i]);
    }
    group_reroute_list(g, &g->waiting.keepalives, false);
    leases_clear(&g->lock_state->leases);
    g->lock_state->term = 0;
    g->lock_state->is_scanning = false;
    g->lock_state->scan_len = 0;
}

/* ---- what is due ---- */

static int propose_end(struct group *g, struct lease *l)
{
    struct command c = {.kind =
                            l->is_holder ? COMMAND_LOCK_EXPIRE : COMMAND_LOCK_CANCEL,
                        .slot = l->slot,
                        .key = l->name};

    if (l->is_holder) {
        c.token = l->id;
    } else {
        c.owner = l->owner;
    }
    return group_propose(g, &c);
}

/* Sets l->place, to 0 if it is unknown. Reads the lock's row, whose size grows with the
 * queue, only after a waiter has left. Returns false if the row is not in the page
 * cache. */
static bool place_update(struct group *g, struct lease *l, struct arena *arena)
{
    struct lock lock;
    int rc;

    if (l->place != 0 && l->place_version == *queue_version(g, l->slot)) {
        return true;
    }
    rc = apply_lock_read(g->st, l->name, arena, &lock);
    group_cold_skip(g);
    l->place = 0;
    l->place_version = *queue_version(g, l->slot);
    for (uint32_t i = 0; rc == 0 && l->place == 0 && i < lock.waiters_count; i++) {
        l->place = lock_waiter(&lock, i)->id == l->id ? i + 1 : 0;
    }
    return rc != KV_ECOLD;
}

/* Answers a waiting request, without an end of its claim: it is to ask again. */
static void wait_pause(struct group *g, struct lease *l)
{
    struct request *req = l->req;

    if (!place_update(g, l, &req->arena) &&
        g->now_ms + LOCK_ANSWER_MS / 2 < req->deadline_ms) {
        leases_set(&g->lock_state->leases, l, g->now_ms + 1);
        return;
    }
    (void)lease_take_request(l);
    (void)lease_text_set(&l->deadlock, kv_bytes(NULL, 0));
    if (lock_memory_is_full(g)) {
        /* A waiter is admitted only once, but any repetition can add the option. The
         * next repetition brings it again. */
        (void)leases_under_set(&g->lock_state->leases, l, kv_bytes(NULL, 0));
    }
    answer_not_held(g, req, l->place);
    lease_remainder_restart(g, &g->lock_state->leases, l);
}

static void lease_due(struct group *g, struct lease *l)
{
    struct request *req = l->req;

    if (l->id == LEASE_FOLLOWER) {
        follower_end(g, l);
        return;
    }
    if (l->deciding) {
        /* The end is proposed, and a waiting request's deadline has come. */
        leases_set(&g->lock_state->leases, l, UINT64_MAX);
        if (req != NULL) {
            (void)lease_take_request(l);
            reply_error(
                req, KV_EUNKNOWN,
                "group %u: timed out before the lock request was decided; retry with "
                "the same owner",
                g->id);
        }
        return;
    }
    if (req != NULL && g->now_ms + LOCK_ANSWER_MS >= req->deadline_ms) {
        wait_pause(g, l);
        return;
    }
    if (l->later_ms > 0) {
        lease_remainder_step(g, &g->lock_state->leases, l);
        return;
    }
    if (req == NULL && g->now_ms < g->lock_state->quiet_ms &&
        l->graces < LOCK_GRACES_MAX) {
        l->graces++;
        leases_set(&g->lock_state->leases, l, g->lock_state->quiet_ms);
        return;
    }
    if (req == NULL && map_group_is_unsettled(&g->node->map, g->id)) {
        /* The group serves no keepalives until its move is settled. */
        lease_remainder_restart(g, &g->lock_state->leases, l);
        return;
    }
    if (propose_end(g, l) != 0) { /* For example during the pause of a move. */
        leases_set(&g->lock_state->leases, l, g->now_ms + LOCK_RETRY_MS);
        return;
    }
    l->deciding = true;
    l->gave_up = req != NULL;
    leases_set(&g->lock_state->leases, l, req != NULL ? req->deadline_ms : UINT64_MAX);
}

void group_lock_flush(struct group *g)
{
    struct group_lock *s = g->lock_state;
    struct lease *l;

    if (s->term != 0 && !is_active(g)) {
        group_lock_stop(g);
    }
    if (s->term == 0) {
        return;
    }
    if (s->is_scanning) {
        scan_some(g);
    }
    if (s->leases.count > 0 && g->now_ms > s->seen_ms + LOCK_LOOK_MS + LOCK_LATE_MS) {
        s->quiet_ms = g->now_ms + LOCK_GRACE_MS;
    }
    s->seen_ms = g->now_ms;
    for (uint32_t i = 0; i < step_size(LOCK_DUE_MAX) && is_active(g); i++) {
        l = leases_first(&s->leases);
        if (l == NULL || l->heap_ms > g->now_ms) {
            break;
        }
        if (l->deadline_ms <= g->now_ms) {
            lease_due(g, l);
        } else {
            leases_reorder(&s->leases, l); /* It was renewed. */
        }
    }
    if (is_active(g)) {
        group_waits_flush(g);
    }
}

uint64_t group_lock_deadline_ms(const struct group *g)
{
    const struct lease *l = leases_first(&g->lock_state->leases);

    if (g->lock_state->is_scanning) {
        return g->lock_state->seen_ms + 1; /* Not again in this turn, if it fails. */
    }
    return l == NULL ? UINT64_MAX
                     : KV_MIN(l->heap_ms, g->lock_state->seen_ms + LOCK_LOOK_MS);
}

/* ---- repeated acquires ---- */

static struct lease *waiter_of(const struct group *g, const struct request *req)
{
    return leases_find_waiter(&g->lock_state->leases, req->rpc.key,
                              req->rpc.options.owner);
}

/* Reads l->acquire from the state, for a leader that has not seen that request. If a
 * row cannot be read now, `req` becomes a log entry. */
static void acquire_load(struct group *g, const struct request *req, struct lease *l)
{
    struct attempt_result attempt;
    struct lock_change found;
    struct arena arena;
    struct command c;
    struct lock lock;

    arena_init(&arena, 4096, 0);
    group_command_of(g, req, &c);
    if (apply_lock_read(g->st, l->name, &arena, &lock) == 0 &&
        apply_attempt_judge(&g->apply, &c, &arena, &attempt) == 0) {
        lock_look(&lock, l->owner, &found);
        l->acquire = (struct lease_acquire){
            .is_known = true,
            .attempt = attempt.verdict == ATTEMPT_REPEATED ? c.attempt : 0,
            .hash = acquire_hash(found.own.value, lock.permits)};
    }
    group_cold_skip(g);
    arena_close(&arena);
}

/* True if `req` repeats the waiter's last applied acquire, and needs no entry. */
static bool is_repeat_of(const struct group *g, const struct request *req,
                         const struct lease *l)
{
    const struct rpc_options *o = &req->rpc.options;

    if (!is_active(g) || l->deciding || !l->acquire.is_known ||
        l->acquire.hash != acquire_hash(req->rpc.value, req->rpc.permits) ||
        !attempt_rule_is_repeat(o->attempt, l->acquire.attempt)) {
        return false;
    }
    /* The next leader would refuse an attempt whose record has expired. A client then
     * chooses a new attempt, but a series (lock_wait.h) cannot, so it renews the
     * record. Its requests are recognized by their common option waiter. */
    return o->attempt == 0 || o->waiter == 0 || o->waiter != l->waiter ||
           group_time_ms(g) < l->acquire.time_ms + g->apply.retention_ms / 2;
}

bool group_lock_is_repeat(const struct group *g, const struct request *req)
{
    const struct lease *l =
        rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE ? waiter_of(g, req) : NULL;

    return l != NULL && is_repeat_of(g, req, l);
}

int group_lock_repeat_serve(struct group *g, struct request *req,
                            struct reply_result *reply)
{
    struct lease *l = waiter_of(g, req);

    (void)reply;
    if (l != NULL) {
        l->reading_ms = 0;
    }
    if (l == NULL || !is_repeat_of(g, req, l) ||
        (l->req != NULL && !place_update(g, l, &l->req->arena))) {
        group_reroute(g, req, false);
        return GROUP_READ_TAKEN;
    }
    g->lock_state->repeats++;
    wait_begin(g, l, req, l->place);
    group_wake(g);
    return GROUP_READ_TAKEN;
}

/* ---- keepalive and info ---- */

bool group_lock_renew(struct group *g, struct kv_bytes name, uint64_t token)
{
    struct lease *l = leases_find(&g->lock_state->leases, name, token);

    if (l == NULL || !l->is_holder) {
        return g->lock_state->is_scanning;
    }
    lease_renew(g, l);
    return !l->deciding;
}

void group_lock_arrived(struct group *g, const struct request *req)
{
    if (rpc_method_lock(req->rpc.method) == RPC_LOCK_KEEPALIVE && is_active(g)) {
        (void)group_lock_renew(g, req->rpc.key, req->rpc.token);
        group_lock_batch_arrived(g, req);
    } else if (rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE) {
        struct lease *l = waiter_of(g, req);

        l->reading_ms = KV_MIN(req->deadline_ms, g->now_ms + LOCK_READING_MS);
        if (l->req == NULL) { /* Otherwise the deadline is that of the request. */
            lease_renew(g, l);
        }
    }
}

const struct lease *group_lock_acknowledge(struct group *g, struct kv_bytes name,
                                           uint64_t token)
{
    struct lease *l = leases_find(&g->lock_state->leases, name, token);

    if (l == NULL || !is_active(g) || !l->is_holder || l->deciding ||
        !lease_rule_may_acknowledge(l->remainder)) {
        return NULL;
    }
    lease_renew(g, l);
    return l;
}

static void answer_renewed(struct group *g, struct request *req, uint32_t ttl_ms,
                           struct reply_result *reply)
{
    reply->lock.ttl_ms = ttl_ms;
    reply->number = group_lock_batch_serve(g, req);
    reply_result(req, reply);
}

static void serve_keepalive(struct group *g, struct request *req,
                            const struct lock *lock, struct reply_result *reply)
{
    const struct lock_claim *c = lock_holder(lock, req->rpc.token);
    struct lease *l = leases_find(&g->lock_state->leases, req->rpc.key, req->rpc.token);

    if (c == NULL) {
        reply_error(req, KV_EFENCED, "the lock is no longer held with token %llu",
                    (unsigned long long)req->rpc.token);
        return;
    }
    if (!is_active(g)) {
        group_reroute(g, req, true); /* It led when asked: an end may be under way. */
        return;
    }
    if (l != NULL && l->deciding) {
        request_move(req, REQ_WAITING);
        group_wait(g, &g->waiting.keepalives, req);
        return;
    }
    if (l != NULL) {
        lease_renew(g, l);
    }
    if (!lease_remainder_is_absent(l, c)) {
        group_reroute(g, req, true); /* It is read again after the deletion. */
        return;
    }
    answer_renewed(g, req, c->ttl_ms, reply);
}

int group_lock_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    bool is_keepalive = rpc_method_lock(req->rpc.method) == RPC_LOCK_KEEPALIVE;
    const struct lease *l = NULL;
    struct lock lock;
    int rc;

    if (is_keepalive) {
        l = group_lock_acknowledge(g, req->rpc.key, req->rpc.token);
    }
    if (l != NULL) {
        answer_renewed(g, req, l->ttl_ms, reply);
        return GROUP_READ_TAKEN;
    }
    rc = apply_lock_read(g->st, req->rpc.key, &req->arena, &lock);
    if (rc != 0) {
        return rc;
    }
    if (is_keepalive) {
        serve_keepalive(g, req, &lock, reply);
    } else if (req->rpc.options.wait_ms > 0 &&
               req->rpc.options.after == lock.last_token) {
        follower_begin(g, req);
    } else {
        group_lock_info_reply(g, req, &lock, reply);
    }
    return GROUP_READ_TAKEN;
}

void group_lock_command(const struct group *g, const struct request *req,
                        struct command *out)
{
    const struct rpc_request *q = &req->rpc;

    (void)g;
    out->owner = q->options.owner;
    if (rpc_method_lock(q->method) == RPC_LOCK_ACQUIRE) {
        out->kind = COMMAND_LOCK_ACQUIRE;
        out->attempt = q->options.attempt;
        out->acts_again = req->is_first_copy;
        out->value = q->value;
        out->permits = q->permits;
        out->ttl_ms = ttl_of(req);
        out->may_wait = q->options.wait_ms > 0;
    } else if (q->token != 0 || q->options.waiter != 0) {
        /* A cancellation changes no state. Its entry only orders it after its
         * acquire. */
        out->attempt = q->options.waiter == 0 ? q->options.attempt : 0;
        out->kind = COMMAND_LOCK_RELEASE;
        out->token = q->options.waiter != 0 ? UINT64_MAX : q->token;
        out->owner = kv_bytes(NULL, 0);
    } else {
        out->kind = COMMAND_LOCK_CANCEL;
        out->attempt = q->options.attempt;
        out->give_back = true;
    }
}

enum request_verdict group_lock_request(struct group *g, struct request *req)
{
    struct lease *l = waiter_of(g, req);

    if (l != NULL && g->now_ms < l->reading_ms) {
        /* Its entry would overtake the repeated acquire that the owner sent before. */
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    if (l != NULL && !l->acquire.is_known &&
        rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE) {
        acquire_load(g, req, l);
    }
    if (group_lock_attempt_admit(g, req) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    return lock_memory_admit(g, req);
}

void group_lock_keepalive_late(struct group *g, struct request *req)
{
    reply_error(req, KV_ETIMEOUT,
                "group %u: the lease has run out, but its expiry is not committed yet",
                g->id);
}

void group_lock_close(struct group *g)
{
    leases_clear(&g->lock_state->leases);
}

void group_lock_check(const struct group *g, bool is_quiet)
{
    (void)is_quiet;
    leases_check(&g->lock_state->leases);
}
