/* server/feature/group_ttl.c - the leader expires keys.
 *
 * The leader sleeps until the first key is due (apply_ttl_load()), and proposes an
 * EXPIRE. That entry deletes a bounded number of keys, chosen at apply by replicated
 * time, so a late or surplus EXPIRE does no harm. Two rules set the rate while keys
 * remain overdue:
 *
 *   - Rounds of EXPIREs drain the backlog. A round starts when the last one is applied,
 *     yields to back pressure (group_pace.c), and is sized by group_ttl_round_steps().
 *   - Clients do not yield to that back pressure. For each EXPIRE's worth of keys that
 *     they give a TTL, the leader therefore proposes one more at once.
 *
 * An EXPIRE skips the keys that transactions have locked. While there are locks or read
 * claims, the due keys therefore wait like writes (group_txn_wait.h), and a round
 * begins as soon as one of them is free.
 *
 * While keys wait for their end and nobody writes, an EXPIRE of none says what time it
 * is, once a minute: after a reboot of all machines, the replicas know the group's time
 * only from entries, and keys stay for longer by the age of the last. Idempotency keys
 * count as such keys, because they also keep the group from catching up
 * (group_time_flush()). After the first such entry, the next ones follow at the full
 * minutes of the node's monotonic clock, so that all its groups share one commit. */
#include "server/feature/group_ttl.h"

#include "server/backup/group_barrier.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"

#include "common/base/step_size.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn_wait.h"

enum {
    TTL_KEYS_MAX = 256,             /* Of one entry. */
    TTL_STEP_MS = 10,               /* Between two rounds. */
    TTL_DELTA_BYTES = 2048,         /* Per key of a round, so that clients keep most. */
    TTL_RETRY_MS = 200,             /* After the due keys could not be read. */
    TTL_SILENCE_MS_MAX = 60 * 1000, /* Without any entry. */
};

struct group_ttl {
    raft_term term;       /* It plans in; another one: anew. */
    uint64_t due_ms;      /* What apply.due_ms was when it did. */
    uint64_t unlocks;     /* The same for waiting_expiry.unlocks. */
    raft_term origin;     /* That of the clock; it changes when the time jumps. */
    uint64_t look_ms;     /* Not before. */
    raft_index wait_for;  /* The last entry of the round in flight; 0: none. */
    uint32_t steps;       /* Entries of the last round; 0 if no key was due after it. */
    uint64_t time_ms;     /* The group time of that round. */
    uint64_t proposed_ms; /* When that round was proposed, */
    uint64_t reached_ms;  /* and when apply reached it; 0: not yet. */
    uint64_t matched_keys, matched_bytes; /* Of apply.ttl_keys and apply.ttl_bytes. */
    raft_index time_index; /* The last EXPIRE that was proposed only for its time, */
    uint64_t minute_ms;    /* and the group time at the node's next full minute. */
    struct warm_wait warm;
};

GROUP_FEATURE_STATE(ttl);

static bool needs_time(const struct group *g)
{
    return g->apply.has_ttls || group_time_keeps_idem(g);
}

static bool may_expire(const struct group *g)
{
    return group_is_leader(g) && needs_time(g) && group_has_applied_term(g) &&
           !group_barrier_holds(g) && !group_move_holds(g);
}

static bool is_due_here(const struct group *g)
{
    return g->ttl_state->wait_for == 0 && may_expire(g) &&
           !group_read_claim_holds_expiry(g) &&
           !group_txn_wait_expiry(g)->follows_write &&
           !(group_pace_is_expiring(g) && group_pace_waits(g)) &&
           warm_is_done(g->node, g->ttl_state->warm.ticket);
}

uint64_t group_ttl_overdue_ms(const struct group *g)
{
    uint64_t time_ms = group_leads(g) && g->apply.has_ttls ? group_time_ms(g) : 0;

    return time_ms - KV_MIN(time_ms, g->apply.overdue_from_ms);
}

static raft_term clock_origin(const struct group *g)
{
    raft_term term;

    return group_clock(g, &term)->origin;
}

/* False for another leader's plan, after a jump of the time or the end of a lock, or if
 * a key now expires before the first one of the plan. */
static bool is_planned(const struct group *g)
{
    const struct group_ttl *t = g->ttl_state;

    return t->term == g->term && t->origin == clock_origin(g) &&
           t->unlocks == group_txn_wait_expiry(g)->unlocks &&
           t->due_ms == g->apply.due_ms;
}

uint64_t group_ttl_deadline_ms(const struct group *g)
{
    if (!is_due_here(g)) {
        return UINT64_MAX;
    }
    return is_planned(g) ? g->ttl_state->look_ms : 0;
}

/* When the next EXPIRE is due in the group's time, if the next key is at `due_ms`. */
static uint64_t next_ms(const struct group *g, uint64_t time_ms, uint64_t due_ms)
{
    const struct group_ttl *t = g->ttl_state;
    const struct raft_base *applied = &state_meta_get(g->st)->applied;
    uint64_t log_ms = applied->time_ms + TTL_SILENCE_MS_MAX;

    if (disk_no_space(g->node->disk)) {
        /* The reserve of a full disk is for what gives space back. */
        log_ms = time_ms + TTL_SILENCE_MS_MAX;
    } else if (applied->pos.index == t->time_index) {
        /* Only an idle group keeps to the minutes; a busy one needs no such entry. */
        log_ms = KV_MIN(log_ms, t->minute_ms);
    }
    return KV_MIN(due_ms, log_ms);
}

/* Sleeps until it is due, not less than `least_ms`. */
static void sleep_on(struct group *g, uint64_t time_ms, uint64_t least_ms)
{
    struct group_ttl *t = g->ttl_state;
    uint64_t due_ms = next_ms(g, time_ms, g->apply.due_ms);
    uint64_t wait_ms = due_ms > time_ms ? due_ms - time_ms : 0;

    t->due_ms = g->apply.due_ms;
    t->unlocks = group_txn_wait_expiry(g)->unlocks;
    t->look_ms = g->now_ms + KV_MAX(wait_ms, least_ms);
}

/* A checkpoint cannot divide an entry, and this one must fit on a full disk. */
static uint32_t step_keys(const struct group *g)
{
    uint32_t keys = step_size(TTL_KEYS_MAX);

    return g->node->delete_rows_max != 0 ? KV_MIN(keys, g->node->delete_rows_max)
                                         : keys;
}

static bool step_propose(struct group *g)
{
    struct command c = {.kind = COMMAND_EXPIRE, .rows_max = (uint16_t)step_keys(g)};

    return group_propose(g, &c) == 0;
}

/* Queues the due keys if anything can delay them. *out_due_ms is the expiry time of the
 * first key that no transaction holds, or UINT64_MAX if they hold all due keys. */
static int keys_queue(struct group *g, uint64_t time_ms, uint64_t *out_due_ms)
{
    uint32_t count = 0, first;
    struct row *rows;
    int rc = apply_ttl_load(&g->apply, &g->records_arena);

    if (rc != 0) {
        return rc;
    }
    if (g->apply.due_ms > time_ms ||
        (!group_txn_wait_has_holders(g) && group_txn_wait_expiry(g)->keys.count == 0)) {
        group_txn_wait_expiry_end(g);
        *out_due_ms = g->apply.due_ms;
        return 0;
    }
    rc = apply_ttl_due(&g->apply, time_ms, step_keys(g), &g->records_arena, &rows,
                       &count);
    if (rc != 0) {
        return rc;
    }
    rc = group_txn_wait_expiry_begin(g, rows, count, &first);
    if (rc != 0) {
        return rc;
    }
    *out_due_ms = first < count ? kv_get_u64be(rows[first].key.data) : UINT64_MAX;
    return 0;
}

static void round_begin(struct group *g, uint64_t time_ms, uint64_t due_ms)
{
    struct group_ttl *t = g->ttl_state;
    uint32_t steps = (t->steps + 1) / 2;
    size_t fitting = g->options.delta_bytes_max / TTL_DELTA_BYTES / step_keys(g);

    if (group_read_claim_defer_expiry(g)) {
        return;
    }
    if (t->steps == 0 || disk_no_space(g->node->disk) ||
        group_pace_awaits_checkpoint(g)) {
        steps = 1;
    } else if (group_pace_is_expiring(g) && due_ms <= t->time_ms) {
        /* The last round was too small for the keys that were due. */
        uint64_t resumed_ms = KV_MIN(t->reached_ms + TTL_STEP_MS, g->now_ms);

        steps = group_ttl_round_steps(t->steps, resumed_ms - t->proposed_ms,
                                      g->now_ms - resumed_ms);
    }
    steps = (uint32_t)KV_MIN(steps, KV_MAX(fitting, (size_t)1));
    t->time_ms = time_ms;
    t->proposed_ms = g->now_ms;
    t->reached_ms = 0;
    t->look_ms = g->now_ms + TTL_STEP_MS;
    for (t->steps = 0; t->steps < steps && step_propose(g); t->steps++) {
        t->wait_for = g->last.index;
    }
    group_txn_wait_expiry_proposed(g, t->steps * step_keys(g));
}

static void round_track(struct group *g)
{
    struct group_ttl *t = g->ttl_state;
    raft_index before = t->wait_for - t->steps;
    uint64_t time_ms = group_time_ms(g);
    bool leads = group_is_leader(g);

    if (t->reached_ms == 0 && g->commit > before && group_applied(g) >= before) {
        t->reached_ms = g->now_ms;
    }
    if (leads && group_applied(g) < t->wait_for) {
        return;
    }
    t->wait_for = 0;
    t->steps = leads && g->apply.due_ms <= time_ms ? t->steps : 0;
    sleep_on(g, time_ms, TTL_STEP_MS);
}

/* Proposes to delete as many keys as were given a TTL, while expiry is behind. */
static void writes_match(struct group *g)
{
    struct group_ttl *t = g->ttl_state;
    const struct apply *a = &g->apply;

    if (!group_pace_is_expiring(g) || !may_expire(g)) {
        t->matched_keys = a->ttl_keys;
        t->matched_bytes = a->ttl_bytes;
    }
    while ((a->ttl_keys - t->matched_keys >= step_keys(g) ||
            a->ttl_bytes - t->matched_bytes >= APPLY_DELRANGE_BYTES_MAX) &&
           !group_read_claim_defer_expiry(g) && step_propose(g)) {
        t->matched_keys = KV_MIN(t->matched_keys + step_keys(g), a->ttl_keys);
        t->matched_bytes =
            KV_MIN(t->matched_bytes + APPLY_DELRANGE_BYTES_MAX, a->ttl_bytes);
    }
}

void group_ttl_flush(struct group *g)
{
    struct group_ttl *t = g->ttl_state;
    uint64_t time_ms, due_ms = UINT64_MAX;
    int rc;

    if (group_txn_wait_expiry(g)->keys.count > 0 &&
        (!group_leads(g) || g->apply.due_ms > group_time_ms(g))) {
        group_txn_wait_expiry_end(g);
    }
    if (t->wait_for != 0) {
        round_track(g);
    }
    if (t->matched_keys != g->apply.ttl_keys) {
        writes_match(g);
    }
    if (!is_due_here(g)) {
        return;
    }
    time_ms = group_time_ms(g);
    if (!is_planned(g)) {
        t->term = g->term;
        t->origin = clock_origin(g);
        sleep_on(g, time_ms, 0);
    }
    if (t->look_ms > g->now_ms || !group_cold_begin(g, &t->warm, GROUP_COLD_REQUEST)) {
        return;
    }
    /* The first one may have been overwritten since. */
    rc = keys_queue(g, time_ms, &due_ms);
    rc = group_cold_end(g, &t->warm, rc);
    if (rc == KV_ECOLD) {
        return;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    if (rc != 0) {
        t->look_ms = g->now_ms + TTL_RETRY_MS;
    } else if (needs_time(g) && next_ms(g, time_ms, due_ms) <= time_ms) {
        round_begin(g, time_ms, due_ms);
        if (due_ms > time_ms) {
            t->time_index = t->wait_for;
            t->minute_ms =
                time_ms + TTL_SILENCE_MS_MAX - g->now_ms % TTL_SILENCE_MS_MAX;
        }
    } else {
        t->reached_ms = g->now_ms; /* A wait for locks is no work of the last round. */
        sleep_on(g, time_ms, TTL_STEP_MS);
    }
}

enum request_verdict group_ttl_touch_request(struct group *g, struct request *req)
{
    (void)g;
    if (req->rpc.count > KV_TTL_MS_MAX) {
        reply_error(req, KV_EBADREQUEST, "kv.touch: the TTL must be at most 30 days");
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}
