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

#include "common/base/hash.h"
#include "server/feature/group_witness.h"
#include "server/lock/deadlock.h"
#include "server/lock/group_binding.h"
#include "server/lock/group_lock_internal.h"
#include "server/lock/lease_remainder.h"

GROUP_FEATURE_STATE(lock);

bool group_lock_is_active(const struct group *g)
{
    return g->lock_state->term != 0 && g->lock_state->term == g->term && group_leads(g);
}

uint32_t group_lock_ttl_ms(const struct request *req)
{
    uint32_t ttl_ms = req->rpc.options.ttl_ms;

    return ttl_ms == 0 ? KV_LOCK_TTL_MS_DEFAULT : ttl_ms;
}

uint64_t *group_lock_queue_version(const struct group *g, uint16_t slot)
{
    return &g->lock_state->queue_versions[slot % GROUP_LOCK_QUEUE_VERSIONS];
}

uint64_t group_lock_acquire_hash(struct kv_bytes value, uint32_t permits)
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

static struct reply_result not_held_reply(const struct group *g,
                                          const struct request *req, uint32_t place)
{
    return (struct reply_result){
        .at = at_applied(g),
        .lock = {.ttl_ms = group_lock_ttl_ms(req), .place = place}};
}

void group_lock_answer_not_held(struct group *g, struct request *req, uint32_t place)
{
    struct reply_result reply = not_held_reply(g, req, place);

    reply_result(req, &reply);
}

/* The acquire has neither the lock nor a place, as the outcome of an entry. */
static void answer_refused(struct group *g, struct request *req,
                           struct kv_bytes deadlock)
{
    struct reply_result reply = not_held_reply(g, req, 0);

    if (arena_copy(&req->arena, deadlock, &reply.lock.deadlock) != 0) {
        reply_error(req, KV_EUNKNOWN, "no memory for the reply; repeat the request");
        return;
    }
    group_witness_send(g, req, &reply);
}

static void answer_release(struct group *g, struct request *req,
                           const struct apply_result *r)
{
    struct reply_result reply = {.at = at_applied(g), .released = r->lock.changed};

    group_binding_reply(g, req, &reply, r->has_former_keys);
}

/* ---- leases ---- */

/* A lease that cannot be kept would never end: all are taken from the state again. */
void group_lock_lease_begin(struct group *g, struct kv_bytes name, uint16_t slot,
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

struct request *group_lock_lease_take_request(struct lease *l)
{
    struct request *req = l->req;

    l->req = NULL;
    return req;
}

void group_lock_lease_reroute(struct group *g, struct lease *l)
{
    struct request *req = group_lock_lease_take_request(l);

    if (req != NULL) {
        req->may_be_held = req->is_write; /* Or has its place in the queue. */
        group_reroute(g, req, false);
    }
}

/* The claim is gone. */
static void lease_end(struct group *g, const struct apply_result *r)
{
    struct lease *l = leases_find(&g->lock_state->leases, r->lock_name, r->lock.ended);
    struct request *req = l == NULL ? NULL : group_lock_lease_take_request(l);

    if (req != NULL && (l->gave_up || r->lock.gave_back)) {
        answer_refused(g, req, l->deadlock); /* By its own will, or as a victim. */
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
    struct request *req = l == NULL ? NULL : group_lock_lease_take_request(l);

    if (l != NULL) {
        leases_remove(&g->lock_state->leases, l);
    }
    group_lock_lease_begin(g, r->lock_name, slot, &r->lock.next, true);
    if (req != NULL) {
        answer_held(g, req, r, &r->lock.next);
    }
}

void group_lock_lease_renew(struct group *g, struct lease *l)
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

void group_lock_follower_begin(struct group *g, struct request *req)
{
    struct lease_ask ask = {.name = req->rpc.key,
                            .owner = kv_bytes_str("-"),
                            .id = LEASE_FOLLOWER,
                            .deadline_ms = wait_end_ms(g, req),
                            .slot = req->slot};
    struct lease *l;

    if (!group_lock_is_active(g)) {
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

void group_lock_follower_end(struct group *g, struct lease *l)
{
    struct request *req = group_lock_lease_take_request(l);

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
        group_lock_follower_end(g, l);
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

void group_lock_wait_begin(struct group *g, struct lease *l, struct request *req,
                           uint32_t place)
{
    struct request *before = group_lock_lease_take_request(l);

    if (before != NULL) {
        group_lock_answer_not_held(g, before, place);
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

static void acquire_applied(struct group *g, struct apply_result *r,
                            struct request *req)
{
    const struct lock_change *c = &r->lock;
    struct lease *l = group_lock_is_active(g)
                          ? leases_find(&g->lock_state->leases, r->lock_name, c->own.id)
                          : NULL;

    req->is_first_copy |=
        req->rpc.options.attempt != 0 && r->attempt.verdict == ATTEMPT_NEW;
    if (c->held && l != NULL && l->deciding) {
        /* Asks again behind the end that was proposed. */
        group_lock_wait_begin(g, l, req, 0);
    } else if ((c->held || c->place > 0) && req->rpc.value.len > 0 &&
               !kv_bytes_equal(c->own.value, req->rpc.value)) {
        r->code = KV_EEXIST; /* Like other refusals, it needs a witness. */
        group_reply(g, req, r);
    } else if (c->held && !c->changed && !group_lock_is_active(g)) {
        /* An end of the lease that an older term proposed may stand behind this. */
        req->may_be_held = true;
        group_reroute(g, req, true);
    } else if (c->held) {
        if (l != NULL) {
            group_lock_lease_renew(g, l);
        }
        if (lease_remainder_is_absent(l, &c->own)) {
            answer_held(g, req, r, &c->own);
        } else {
            req->may_be_held = true;
            group_reroute(g, req, true); /* It asks again after the deletion. */
        }
    } else if (c->place == 0) {
        answer_refused(g, req, kv_bytes(NULL, 0));
    } else if (l != NULL) {
        l->acquire = (struct lease_acquire){
            true, req->rpc.options.attempt,
            group_lock_acquire_hash(req->rpc.value, req->rpc.permits),
            g->apply.time_ms};
        group_lock_wait_begin(g, l, req, c->place);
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

    if (group_lock_is_active(g) &&
        apply_lock_read(g->st, req->rpc.key, &req->arena, &lock) == 0) {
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
    } else if (code == KV_EEXIST) {
        reply_error(req, KV_EBADREQUEST,
                    "this owner already holds or awaits the lock with another value; "
                    "release or resign by owner first");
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
                group_lock_lease_reroute(g, l);
                leases_remove(t, l);
            }
        }
    }
    keepalives_resume(g);
    if (group_lock_is_active(g) && g->apply.move.last.is_inbound) {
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
        ++*group_lock_queue_version(g, slot);
    }
    if (l != NULL) {
        l->acquire.is_known = false; /* The entry may have a higher attempt. */
        l->place = c->place;
        l->place_version = *group_lock_queue_version(g, slot);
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
    if (group_lock_is_active(g)) {
        uint16_t slot = kv_get_u16le(entry->payload.data + 2);

        if (c->ended != 0) {
            lease_end(g, r);
        }
        if (c->granted != 0) {
            lease_granted(g, r, slot);
        }
        if (c->changed && (c->held || c->place > 0)) {
            group_lock_lease_begin(g, r->lock_name, slot, &c->own, c->held);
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
        acquire_applied(g, a->result, req);
    } else if (req->rpc.options.waiter != 0) {
        cancel_applied(g, req);
    } else {
        answer_release(g, req, r);
    }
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
