/* server/txn/group_txn_wait.c - the wait queue for keys that are locked by
 * cross-group transactions.
 *
 *   write, before it is proposed ─┐            ┌──keys unlocked──► resumed
 *   linearizable read ────────────┴─► parked ──┼──deadline──► TIMEOUT
 *                                              └──holds locks, waits long──► LOCKED
 *
 * DECIDEs resume first, then ordinary requests in order of arrival, then PREPAREs by
 * age. To prevent starvation, a request that has waited for PARK_RESERVE_MS reserves
 * its keys: no PREPARE later in this order may lock them. The reservation lapses if the
 * lock that the request waits for is overdue: its coordinator does not answer, or it
 * has lasted for eight commits. Such a lock depends on an unavailable group, so the
 * reservation would not help and would only block others.
 *
 * A PREPARE for a contended key does not wait if its coordinator can delegate the
 * transaction to this group (server/txn/coordinator.h). It gets VOTE_HOT.
 *
 * A write need not wait for a lock whose END is proposed, because it follows that END
 * in the log. Transactions on the same keys can then keep them locked without a gap, so
 * a lock is not passed if a read waits for it when its END is proposed.
 *
 * A key that is due waits here for its EXPIRE (group_ttl.c), after the writes and
 * before all PREPAREs. Its reservation never lapses. A PREPARE that needs the key waits
 * for its holders even if it could share their lock, and wait-die applies to that wait.
 *
 * Writes also wait here for read claims (group_read_claim.h).
 *
 * Apply checks the locks again, so the safety of ordinary writes does not depend on
 * this file. The safety of reads and of Redis command batches does, because apply does
 * not check them. */
#include "server/txn/group_txn_wait.h"

#include "common/util/text.h"
#include "server/apply/txn_rule.h"
#include "server/lock/group_fence.h"
#include "server/request/admission.h"
#include "server/cluster/leader_cache.h"
#include "server/txn/coordinator.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn.h"

enum {
    PARK_RESERVE_MS = 5,
    PARK_POLL_MS = 25,     /* Polling interval, since reservations lapse with time. */
    PARK_FOLLOWER_MS = 50, /* Then a read moves to the leader, to reserve its keys. */
};

GROUP_FEATURE_STATE(txn_wait);

/* The wait state of a request, allocated in its arena. */
struct parked {
    struct claims claims;
    struct part part; /* For PREPARE and DECIDE; otherwise zero. */
    uint64_t order;   /* Sort key in the queue; 0: it has not waited yet. */
    uint64_t since_ms;
    /* As in read_claim_rule_yields(). It is 1 for a write whose readers have gone, so
     * that no new reader comes before its proposal. */
    uint64_t awaited_age;
    struct claim claim; /* The only item of `claims`, for a key or a range. */
};

static bool is_prepare(const struct request *req)
{
    return req->rpc.method == RPC_TXN_PREPARE;
}

static bool is_of_attempt(const struct request *req)
{
    return is_prepare(req) || req->rpc.method == RPC_TXN_DECIDE;
}

/* True if the request's attempt holds locks in other groups, so that its wait blocks
 * others. */
static bool holds_locks(const struct request *req)
{
    return is_of_attempt(req) && (req->parked->part.flags & PART_ALONE) == 0;
}

static struct parked *parked_of(struct request *req)
{
    if (req->parked == NULL) {
        req->parked = arena_zalloc(&req->arena, sizeof(struct parked));
    }
    return req->parked;
}

/* ---- conflicts ---- */

/* True if the request needs the state after the END of a lock's holder. */
static bool reads_state(const struct request *req)
{
    return !req->is_write || request_is_redis_batch(req);
}

/* `req` is NULL for an expiry. */
static const struct prepared *holder_find(const struct group *g,
                                          const struct request *req,
                                          const struct claims *claims,
                                          const struct attempt_id *own)
{
    raft_index applied =
        req != NULL && reads_state(req) ? UINT64_MAX : group_applied(g);
    const struct prepared *held =
        txn_locks_holder_after(&g->apply.locks, claims, own, applied);
    const struct prepared *coming = NULL;

    if (req == NULL || req->is_write) {
        coming = txn_locks_holder(&g->txn_wait_state->proposed, claims, own);
    }
    if (held == NULL || (coming != NULL && txn_locks_outranks(coming, held, applied))) {
        return coming;
    }
    return held;
}

/* Returns a holder of the due key at index `i`, if the key conflicts with `wanted` or
 * that is NULL. */
static const struct prepared *due_holder_find(const struct group *g, uint32_t i,
                                              const struct claims *wanted)
{
    const struct claim *due = &g->txn_wait_state->expiry.keys.items[i];
    struct claim room;
    struct claims key = claims_of_key(due->begin, due->slot, true, &room);

    if (wanted != NULL && claims_meet(&key, wanted) == NULL) {
        return NULL;
    }
    return holder_find(g, NULL, &key, NULL);
}

/* A repeated PREPARE has its locks already, so the expiry waits for it instead. */
static bool follows_expiry(const struct group *g, const struct request *req)
{
    const struct group_txn_wait *w = g->txn_wait_state;
    const struct parked *p = req->parked;

    return is_prepare(req) && claims_meet(&w->expiry.keys, &p->claims) != NULL &&
           txn_locks_find(&g->apply.locks, &p->part.id) == NULL &&
           txn_locks_find(&w->proposed, &p->part.id) == NULL;
}

/* Returns the part for which a request waits, itself or behind an expiry. */
static const struct prepared *holder_of(const struct group *g,
                                        const struct request *req)
{
    const struct parked *p = req->parked;
    const struct prepared *holder =
        holder_find(g, req, &p->claims, is_of_attempt(req) ? &p->part.id : NULL);

    if (holder != NULL || !follows_expiry(g, req)) {
        return holder;
    }
    for (uint32_t i = 0; i < g->txn_wait_state->expiry.keys.count; i++) {
        const struct prepared *other = due_holder_find(g, i, &p->claims);

        if (other != NULL &&
            (holder == NULL || txn_locks_outranks(other, holder, group_applied(g)))) {
            holder = other;
        }
    }
    return holder;
}

/* Checks a request against the read claims and the due keys, and records which readers
 * it waits for. A request that waits for the lock `holder` delays no reader. */
static enum read_claim_verdict readers_check(const struct group *g, struct request *req,
                                             const struct prepared *holder)
{
    struct parked *p = req->parked;
    struct read_claim_ages ages = {0};

    if (follows_expiry(g, req)) {
        p->awaited_age = 0;
        /* The readers for which the expiry waits may be waiting for those locks. */
        return holds_locks(req) && group_read_claim_holds_expiry(g) ? READ_CLAIM_ABORT
                                                                    : READ_CLAIM_WAIT;
    }
    if (holder == NULL && claims_have_write(&p->claims)) {
        ages = group_read_claim_ages(g, &p->claims);
    }
    if (holds_locks(req)) { /* It passes or aborts, and so waits for no reader. */
        p->awaited_age = 0;
        return read_claim_rule_write(&ages, p->part.age);
    }
    p->awaited_age = ages.youngest;
    return read_claim_rule_write(&ages, 0);
}

static bool list_precedes_reader(const struct request_list *l,
                                 const struct parked *read, uint64_t age)
{
    for (const struct request *w = l->head; w != NULL; w = w->next) {
        if (w->parked != NULL && read_claim_rule_yields(age, w->parked->awaited_age) &&
            claims_meet(&w->parked->claims, &read->claims) != NULL) {
            return true;
        }
    }
    return false;
}

bool group_txn_wait_precedes_reader(const struct group *g, const struct request *read,
                                    uint64_t age)
{
    return read->parked != NULL &&
           (list_precedes_reader(&g->waiting.txn_keys, read->parked, age) ||
            list_precedes_reader(&g->queued, read->parked, age));
}

static uint64_t held_ms(const struct group *g, const struct prepared *p)
{
    return p->since_ms == 0 ? 0 : g->now_ms - KV_MIN(g->now_ms, p->since_ms);
}

/* PREPAREs are ordered by age, which is the same in all groups. With any other order,
 * an attempt that had waited in one group could be aborted in the next, indefinitely,
 * even if it were the oldest. */
static uint64_t order_of_prepare(const struct parked *p)
{
    return p->part.age | UINT64_C(1) << 63;
}

static bool is_overdue(const struct group *g, const struct prepared *p)
{
    return p->failed_asks > 0 ||
           held_ms(g, p) >= 2 * (uint64_t)coordinator_lock_wait_ms(g->node);
}

/* A transaction that has locks in other groups passes a read that is younger. Otherwise
 * readers in alternating groups could abort it forever. Ages come from wall clocks, so
 * this ends when the read has waited for as long as a transaction takes. */
static bool may_overtake(const struct group *g, const struct parked *p,
                         const struct request *w)
{
    uint64_t waited_ms = g->now_ms - w->parked->since_ms;
    struct env *env = g->node->env;

    return !w->is_write && (p->part.flags & PART_ALONE) == 0 &&
           waited_ms < coordinator_lock_wait_ms(g->node) &&
           (p->part.age >> COORDINATOR_AGE_SHIFT) + waited_ms < env->ops->wall_ms(env);
}

static bool is_reserved(const struct group *g, const struct parked *p)
{
    for (const struct request *w = g->waiting.txn_keys.head; w != NULL; w = w->next) {
        if (w->parked->order >= order_of_prepare(p)) {
            break;
        }
        if (w->parked->since_ms + PARK_RESERVE_MS <= g->now_ms &&
            !may_overtake(g, p, w) &&
            claims_meet(&w->parked->claims, &p->claims) != NULL) {
            const struct prepared *holder = holder_of(g, w);

            if (holder == NULL || !is_overdue(g, holder)) {
                return true;
            }
        }
    }
    return false;
}

/* A holder whose END is proposed waits for nothing, so no cycle can include it. */
static bool must_abort(const struct group *g, const struct request *req,
                       const struct prepared *holder)
{
    return is_of_attempt(req) && holder->end_index <= group_applied(g) &&
           !txn_rule_waits(&req->parked->part, holder->part.age);
}

/* ---- parking a request, which must not be in a list ---- */

static void reply_locked(struct group *g, struct request *req)
{
    g->stats.txn_steps_back++;
    group_txn_reply(g, req, VOTE_LOCKED);
}

static void no_memory(struct request *req)
{
    reply_error(req, KV_EBUSY,
                "out of memory while waiting for a transaction; try again");
}

static void park(struct group *g, struct request *req)
{
    struct request *before = g->waiting.txn_keys.tail;
    struct parked *p = req->parked;

    if (p->order == 0 && g->waiting.txn_keys.count >= g->options.limits.queued_max) {
        g->stats.busy++;
        admission_reply(
            req, g->waiting.txn_keys.count,
            "group %u: too many requests are waiting for keys locked by transactions; "
            "try again",
            g->id);
        return;
    }
    /* A DECIDE goes first, because it leads to the release of locks. */
    if (p->order == 0) {
        p->order = is_prepare(req)      ? order_of_prepare(p)
                   : is_of_attempt(req) ? 1
                                        : 2 + g->stats.txn_waits;
        p->since_ms = g->now_ms;
        g->stats.txn_waits++;
    }
    while (before != NULL && before->parked->order > p->order) {
        before = before->prev;
    }
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    group_wait_behind(g, &g->waiting.txn_keys, before, req);
    group_expire_by(g, g->now_ms + PARK_POLL_MS);
}

/* ---- writes ---- */

/* Records the claims of the PREPARE that will be appended at `index`. */
static bool proposed_add(struct group *g, const struct parked *p, raft_index index)
{
    struct part part = p->part;

    part.rev = index;
    return txn_locks_add(&g->txn_wait_state->proposed, &part) != NULL;
}

/* Completes a queued PREPARE, and returns true, if it has reached its heat limit. */
static bool refuse_if_hot(struct group *g, struct request *req)
{
    const struct parked *p = req->parked;
    struct hot_key key;

    if (!is_prepare(req) || p->part.rev == 0) {
        return false;
    }
    key = coordinator_hot_key(g->node, &p->claims);
    if (key.heat < p->part.rev) {
        return false;
    }
    request_list_remove(&g->queued, req);
    reply_result(req,
                 &(struct reply_result){.at = group_at(g, group_rev(g)),
                                        .rev = key.hash,
                                        .vote = {VOTE_HOT, {{.bytes = key.heat}}}});
    /* Parked requests may have yielded to this one. */
    g->txn_wait_state->may_go_on = true;
    group_wake(g);
    return true;
}

/* Checks a queued write that would be the entry `c` at `index`. */
static enum request_verdict write_check(struct group *g, struct request *req,
                                        const struct command *c, raft_index index)
{
    bool is_new = req->parked == NULL;
    enum read_claim_verdict verdict;
    const struct prepared *holder;
    struct parked *p;

    if (!req->is_write) {
        /* A FENCE_MARK touches no key; its read checks the locks itself. */
        return REQUEST_PASSED;
    }
    p = parked_of(req);
    if (p == NULL || (is_new && claims_of_command(c, &req->arena, &p->claims) != 0)) {
        request_list_remove(&g->queued, req);
        no_memory(req);
        return REQUEST_TAKEN;
    }
    if (is_new && is_of_attempt(req)) {
        p->part = part_of(c->part);
    }
    holder = holder_of(g, req);
    /* The attempt's term has ended, so no DECIDE can commit it any more. */
    if (is_prepare(req) && coordinator_is_outdated(g->node, &p->part.id)) {
        request_list_remove(&g->queued, req);
        group_txn_reply(g, req, VOTE_VOID);
        g->txn_wait_state->may_go_on = true;
        group_wake(g);
        return REQUEST_TAKEN;
    }
    if (is_new && holder != NULL && !follows_expiry(g, req)) {
        coordinator_conflict_count(g->node, claims_meet(&p->claims, &holder->claims));
    }
    if (refuse_if_hot(g, req)) {
        return REQUEST_TAKEN;
    }
    verdict = readers_check(g, req, holder);
    if (verdict == READ_CLAIM_PASS && holder == NULL) {
        if (!is_prepare(req)) {
            return REQUEST_PASSED;
        }
        /* Later writes must see the claims of a PREPARE before it is applied. */
        if (!is_reserved(g, p) && proposed_add(g, p, index)) {
            return REQUEST_PASSED;
        }
    }
    request_list_remove(&g->queued, req);
    /* An attempt with locks in other groups may wait only as wait-die allows. */
    if (holder != NULL ? must_abort(g, req, holder)
                       : holds_locks(req) && verdict != READ_CLAIM_WAIT) {
        reply_locked(g, req);
    } else {
        park(g, req);
    }
    return REQUEST_TAKEN;
}

static bool is_awaited_by_reader(const struct group *g, const struct prepared *held)
{
    for (const struct request *w = g->waiting.txn_keys.head; w != NULL; w = w->next) {
        if (reads_state(w) && claims_meet(&w->parked->claims, &held->claims) != NULL) {
            return true;
        }
    }
    return false;
}

/* Notes the END that will be appended at `index`. If it is not, or has no effect, apply
 * refuses the writes that have passed the lock, and they are proposed again. */
static void end_note(struct group *g, const struct command *c, raft_index index)
{
    struct part end = part_of(c->part);
    struct prepared *held = txn_locks_find(&g->apply.locks, &end.id);

    if (held == NULL || !txn_rule_ends(&end, held->part.rev) ||
        !txn_rule_end_counts(&end, g->term)) {
        return;
    }
    g->txn_wait_state->has_ends = true;
    held->end_index = index;
    held->may_be_passed = !is_awaited_by_reader(g, held);
    group_txn_wait_unlocked(g);
}

enum request_verdict group_txn_wait_propose(struct group *g, struct request *req,
                                            struct write_batch *b)
{
    /* An evaluation has checked its keys itself. A PREPARE takes locks even if there
     * are none yet. */
    if (b->is_evaluated ||
        (!group_txn_wait_has_holders(g) && b->command.kind != COMMAND_TXN_PREPARE)) {
        return REQUEST_PASSED;
    }
    if (b->command.kind == COMMAND_TXN_END) {
        end_note(g, &b->command, write_batch_index(b));
        return REQUEST_PASSED;
    }
    return write_check(g, req, &b->command, write_batch_index(b));
}

/* Forgets the PREPAREs that are applied or not in the log. */
static void proposed_prune(struct group *g)
{
    struct prepared *p = g->txn_wait_state->proposed.first;

    while (p != NULL) {
        struct prepared *next = p->next;

        if (p->part.rev <= group_applied(g) || p->part.rev > g->last.index ||
            !group_leads(g)) {
            txn_locks_remove(&g->txn_wait_state->proposed, p);
            g->txn_wait_state->may_go_on = true;
            group_wake(g);
        }
        p = next;
    }
}

void group_txn_wait_batch_ended(struct group *g, const struct write_batch *b)
{
    (void)b;
    proposed_prune(g);
}

void group_txn_wait_applied(struct group *g, struct applied_entry *a)
{
    if (a->result->is_unlocked) {
        group_txn_wait_unlocked(g);
    }
}

uint64_t group_txn_wait_since_ms(const struct group *g, const struct request *req)
{
    return req->parked != NULL && req->parked->order != 0 ? req->parked->since_ms
                                                          : g->now_ms;
}

/* ---- reads and command batches ---- */

static bool respects_locks(const struct request *req)
{
    return req->is_write || req->rpc.options.level == RPC_LINEARIZABLE;
}

static int claims_of_read(struct request *req, struct parked *p)
{
    const struct rpc_request *q = &req->rpc;

    switch (rpc_method_claims(q->method)) {
    case RPC_CLAIMS_KEY:
        p->claims = claims_of_key(q->key, req->slot, false, &p->claim);
        return 0;
    case RPC_CLAIMS_RANGE:
        p->claims = claims_of_range(q->begin, q->end, false, &p->claim);
        return 0;
    case RPC_CLAIMS_TXN:
        if (req->txn.len == 0) {
            return 0;
        }
        return claims_of_txn(req->txn, &req->arena, &p->claims);
    case RPC_CLAIMS_BATCH: /* group_txn_wait_check_claim() gets each of its keys. */
    case RPC_CLAIMS_LOCK:
    case RPC_CLAIMS_NONE:
        return 0;
    }
    KV_UNREACHABLE();
}

/* True for the second round of a read. Waiting for a lock would only show it that its
 * keys have changed. */
static bool is_recheck(const struct request *req)
{
    return req->rpc.method == RPC_TXN_READ &&
           part_of(req->rpc.value).list != RPC_TXN_COMPARES;
}

/* True for a range whose reply names the lowest locked key. */
static bool reports_locks(const struct request *req)
{
    return req->rpc.method == RPC_KV_RANGE &&
           (req->rpc.options.has & RPC_OPT(since)) != 0;
}

enum request_verdict group_txn_wait_read(struct group *g, struct request *req)
{
    bool is_new = req->parked == NULL;
    const struct prepared *holder;
    struct parked *p;

    if (!respects_locks(req) || request_is_redis_batch(req) || reports_locks(req)) {
        return REQUEST_PASSED;
    }
    p = parked_of(req);
    if (p == NULL || (is_new && claims_of_read(req, p) != 0)) {
        no_memory(req);
        return REQUEST_TAKEN;
    }
    holder = holder_of(g, req);
    if (readers_check(g, req, holder) == READ_CLAIM_PASS && holder == NULL) {
        return REQUEST_PASSED;
    }
    if (holder != NULL && is_recheck(req)) {
        struct part read = part_of(req->rpc.value);

        group_read_claim_release(g, &read.id);
        group_txn_reply(g, req, VOTE_CHANGED);
    } else {
        park(g, req);
    }
    return REQUEST_TAKEN;
}

/* A batch keeps the claims for which it has waited before. Otherwise transactions could
 * lock its keys in turn forever. */
static int claims_append(struct claims *io, const struct claims *one,
                         struct arena *arena)
{
    struct claim *items = io->items, claim = one->items[0];

    if ((io->count & (io->count - 1)) == 0) { /* The array doubles when it is full. */
        items = arena_alloc(arena, KV_MAX(2 * io->count, 1u) * sizeof *items);
        if (items == NULL) {
            return KV_ENOMEM;
        }
        for (uint32_t i = 0; i < io->count; i++) {
            items[i] = io->items[i];
        }
    }
    if (arena_copy(arena, claim.begin, &claim.begin) != 0) {
        return KV_ENOMEM;
    }
    if (arena_copy(arena, claim.end, &claim.end) != 0) {
        return KV_ENOMEM;
    }
    items[io->count++] = claim;
    io->items = items;
    io->slots |= one->slots;
    return 0;
}

int group_txn_wait_check_claim(struct group *g, struct request *req,
                               const struct claims *one)
{
    struct parked *p;
    int rc;

    if (!respects_locks(req) ||
        (holder_find(g, req, one, NULL) == NULL &&
         (!claims_have_write(one) || group_read_claim_ages(g, one).oldest == 0))) {
        return 0;
    }
    p = parked_of(req);
    if (p == NULL) {
        return KV_ENOMEM;
    }
    rc = claims_append(&p->claims, one, &req->arena);
    return rc != 0 ? rc : KV_EBUSY;
}

void group_txn_wait_eval(struct group *g, struct request *req)
{
    req->run.count = 0;
    req->run.answers = kv_bytes(NULL, 0);
    (void)readers_check(g, req, holder_of(g, req));
    park(g, req);
}

/* ---- expiry ---- */

void group_txn_wait_expiry_end(struct group *g)
{
    struct group_txn_wait *w = g->txn_wait_state;

    if (w->expiry.keys.count > 0) {
        w->may_go_on = true;
        group_wake(g);
    }
    kv_mem_free(w->expiry.keys.items);
    w->expiry.keys = (struct claims){0};
}

int group_txn_wait_expiry_begin(struct group *g, const struct row *due, uint32_t count,
                                uint32_t *out_first)
{
    struct claims *keys = &g->txn_wait_state->expiry.keys;
    size_t bytes = (count + 1) * sizeof(struct claim);
    uint32_t first = 0;
    struct claim *items;
    uint8_t *room;

    for (uint32_t i = 0; i < count; i++) {
        bytes += due[i].value.len;
    }
    items = kv_mem_zalloc(bytes);
    if (items == NULL) {
        return KV_ENOMEM;
    }
    group_txn_wait_expiry_end(g);
    *keys = (struct claims){.items = items, .count = count};
    room = (uint8_t *)(items + count);
    for (uint32_t i = 0; i < count; i++) {
        struct kv_bytes key = kv_bytes(room, due[i].value.len);

        room = fields_put_bytes(room, due[i].value);
        keys->slots |= claims_of_key(key, due[i].slot, true, &items[i]).slots;
    }
    while (first < count && due_holder_find(g, first, NULL) != NULL) {
        first++;
    }
    *out_first = first;
    return 0;
}

void group_txn_wait_expiry_proposed(struct group *g, uint32_t count)
{
    struct claims *keys = &g->txn_wait_state->expiry.keys;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < keys->count; i++) {
        if (i - kept >= count || due_holder_find(g, i, NULL) != NULL) {
            keys->items[kept++] = keys->items[i];
        }
    }
    if (kept < keys->count) {
        keys->count = kept;
        g->txn_wait_state->may_go_on = true;
        group_wake(g);
    }
}

/* ---- resuming ---- */

static void read_again(struct group *g, struct request *req)
{
    if (req->is_local) {
        request_list_push(&g->reads_local, req); /* Served in this flush. */
    } else if (group_fence_admit_answer(g, req) == REQUEST_PASSED) {
        group_read_answer(g, req);
    }
}

/* Moves the requests without conflicts to `writes` and `reads`, and rejects those that
 * must not wait. A write stays parked if it conflicts with the PREPARE that was resumed
 * last. */
static void parked_take_ready(struct group *g, struct request_list *writes,
                              struct request_list *reads)
{
    struct waiting_expiry *expiry = &g->txn_wait_state->expiry;
    const struct claims *taken = &(struct claims){0};
    struct request *next;

    for (struct request *req = g->waiting.txn_keys.head; req != NULL; req = next) {
        const struct prepared *holder = holder_of(g, req);
        bool had_readers = req->parked->awaited_age != 0;
        enum read_claim_verdict verdict = readers_check(g, req, holder);

        next = req->next;
        if (holder != NULL ? must_abort(g, req, holder) : verdict == READ_CLAIM_ABORT) {
            request_list_remove(&g->waiting.txn_keys, req);
            reply_locked(g, req);
        } else if (holder == NULL && verdict == READ_CLAIM_PASS &&
                   (!req->is_write ||
                    claims_meet(&req->parked->claims, taken) == NULL)) {
            request_list_remove(&g->waiting.txn_keys, req);
            req->parked->awaited_age = had_readers;
            request_list_push(req->is_write ? writes : reads, req);
            if (is_prepare(req)) {
                taken = &req->parked->claims;
            } else if (req->is_write && !had_readers &&
                       claims_meet(&expiry->keys, &req->parked->claims) != NULL) {
                expiry->follows_write = true; /* The write may renew the TTL. */
            }
        }
    }
}

/* The ENDs of a former leader may be truncated. */
static void ends_forget(struct group *g)
{
    for (struct prepared *p = g->apply.locks.first; p != NULL; p = p->next) {
        p->end_index = 0;
    }
    g->txn_wait_state->has_ends = false;
    g->txn_wait_state->may_go_on = true; /* Wait-die applies to those locks again. */
}

void group_txn_wait_flush(struct group *g)
{
    struct request_list writes = {0}, reads = {0};
    struct request *req;

    g->txn_wait_state->expiry.follows_write = false;
    proposed_prune(g);
    if (g->txn_wait_state->has_ends && !group_leads(g)) {
        ends_forget(g);
    }
    if (!g->txn_wait_state->may_go_on || g->install_phase != GROUP_INSTALL_NONE ||
        g->lost.is_lost) {
        return;
    }
    g->txn_wait_state->may_go_on = false;
    parked_take_ready(g, &writes, &reads);
    if (writes.head != NULL) {
        request_list_join(&writes, &g->queued);
        group_wake(g);
    }
    while ((req = request_list_pop(&reads)) != NULL) {
        if (req->is_local || !group_share_is_used(g)) {
            read_again(g, req);
        } else {
            park(g, req);
            g->txn_wait_state->may_go_on = true;
        }
    }
}

/* ---- timeouts and checks ---- */

static void reply_timeout(struct group *g, struct request *req)
{
    const struct prepared *holder = holder_of(g, req);
    char quoted[TEXT_QUOTE_BYTES];
    const struct claim *wanted;
    group_id deciding;

    g->stats.not_done++;
    if (holder == NULL) {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: timed out while queued with other requests for the same keys; "
            "try again",
            g->id);
        return;
    }
    wanted = claims_meet(&req->parked->claims, &holder->claims);
    if (wanted == NULL) {
        wanted = claims_meet(&g->txn_wait_state->expiry.keys, &req->parked->claims);
    }
    deciding = holder->failed_asks > 0 ? holder->silent_group : holder->part.id.group;
    reply_error(
        req, KV_ETIMEOUT,
        "group %u: %s%s has been locked by a transaction for %llu ms; group %u, its "
        "coordinator, %s",
        g->id, wanted->span == CLAIM_KEY ? "" : "a key at or after ",
        text_quote(wanted->begin, quoted), (unsigned long long)held_ms(g, holder),
        deciding,
        holder->failed_asks > 0 || leader_cache_find(g->node, deciding) == 0
            ? "has no leader; see kvctl status"
            : "has not completed it yet; try again");
}

void group_txn_wait_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request *next;

    for (struct request *req = g->waiting.txn_keys.head; req != NULL; req = next) {
        uint64_t waited_ms = now_ms - KV_MIN(now_ms, req->parked->since_ms);

        next = req->next;
        g->txn_wait_state->may_go_on = true;
        group_wake(g);
        if (req->deadline_ms <= now_ms) {
            request_list_remove(&g->waiting.txn_keys, req);
            reply_timeout(g, req);
        } else if (holds_locks(req) && waited_ms >= coordinator_lock_wait_ms(g->node)) {
            request_list_remove(&g->waiting.txn_keys, req);
            reply_locked(g, req);
        } else if (!group_is_leader(g) &&
                   (!req->is_local || waited_ms >= PARK_FOLLOWER_MS)) {
            request_list_remove(&g->waiting.txn_keys, req);
            group_reroute(g, req, false);
        } else {
            *io_next_ms =
                KV_MIN(*io_next_ms, KV_MIN(req->deadline_ms, now_ms + PARK_POLL_MS));
        }
    }
}

void group_txn_wait_slots_changed(struct group *g)
{
    g->txn_wait_state->may_go_on = true;
}

void group_txn_wait_close(struct group *g)
{
    txn_locks_clear(&g->txn_wait_state->proposed);
    kv_mem_free(g->txn_wait_state->expiry.keys.items);
}

void group_txn_wait_check(const struct group *g, bool is_quiet)
{
    (void)is_quiet;
    for (const struct request *req = g->waiting.txn_keys.head; req != NULL;
         req = req->next) {
        KV_ASSERT(req->next == NULL || req->parked->order <= req->next->parked->order);
    }
    txn_locks_check(&g->apply.locks);
    txn_locks_check(&g->txn_wait_state->proposed);
}
