/* server/feature/group_ttl.c - the leader ends keys whose time to live has passed.
 *
 * It knows when the first is due (apply_ttl_load()), sleeps until then, and proposes
 * an EXPIRE: what is deleted is decided when that is applied, by replicated time. So a
 * late one ends nothing that was written since. One entry at a time, of a bounded
 * number of keys, so that many that end together do not keep others waiting.
 *
 * While keys wait for their end and nobody writes, an EXPIRE of none says what time it
 * is, once a minute: a replica that has started since knows the group's time only from
 * entries, and keys would stay for longer when it leads. Idempotency keys count as such
 * keys, because they also keep the group from catching up (group_time_flush()).
 */
#include "server/feature/group_barrier.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"

#include "common/base/step_size.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_read_claim.h"

enum {
    TTL_KEYS_MAX = 256,             /* Of one entry, */
    TTL_STEP_MS = 10,               /* and between two. */
    TTL_RETRY_MS = 200,             /* Keys were damaged or locked. */
    TTL_SILENCE_MS_MAX = 60 * 1000, /* Without any entry. */
};

struct group_ttl {
    raft_term term;      /* It plans in; another one: anew. */
    uint64_t due_ms;     /* What apply.due_ms was when it did. */
    uint64_t look_ms;    /* Not before. */
    raft_index wait_for; /* An EXPIRE was proposed: not before this is applied; 0. */
    struct warm_wait warm;
};

GROUP_FEATURE_STATE(ttl);

static bool needs_time(const struct group *g)
{
    return g->apply.has_ttls || group_time_keeps_idem(g);
}

static bool is_due_here(const struct group *g)
{
    return group_is_leader(g) && needs_time(g) && g->ttl_state->wait_for == 0 &&
           group_applied(g) >= g->commit && !group_barrier_holds(g) &&
           !group_read_claim_holds_expiry(g) && !group_move_holds(g) &&
           !group_pace_delays_expiry(g) &&
           warm_is_done(g->node, g->ttl_state->warm.ticket);
}

uint64_t group_ttl_deadline_ms(const struct group *g)
{
    const struct group_ttl *t = g->ttl_state;

    if (!is_due_here(g)) {
        return UINT64_MAX;
    }
    /* Another leader's plan, or a key that ends before the first one that was. */
    return t->term == g->term && t->due_ms == g->apply.due_ms ? t->look_ms : 0;
}

/* When the next EXPIRE is due, in the group's time. */
static uint64_t next_ms(const struct group *g, uint64_t time_ms)
{
    /* The reserve of a full disk is for what gives space back. */
    uint64_t heard_ms =
        disk_no_space(g->node->disk) ? time_ms : state_meta_get(g->st)->applied.time_ms;

    return KV_MIN(g->apply.due_ms, heard_ms + TTL_SILENCE_MS_MAX);
}

/* Sleeps until it is due, not less than `least_ms`. */
static void sleep_on(struct group *g, uint64_t time_ms, uint64_t least_ms)
{
    struct group_ttl *t = g->ttl_state;
    uint64_t due_ms = next_ms(g, time_ms);
    uint64_t wait_ms = due_ms > time_ms ? due_ms - time_ms : 0;

    t->due_ms = g->apply.due_ms;
    t->look_ms = g->now_ms + KV_MAX(wait_ms, least_ms);
}

static void propose_expire(struct group *g)
{
    struct command c = {.kind = COMMAND_EXPIRE,
                        .rows_max = (uint16_t)step_size(TTL_KEYS_MAX)};

    if (group_read_claim_defer_expiry(g)) {
        return;
    }
    /* A checkpoint cannot divide an entry, and this one must fit on a full disk. */
    if (g->node->delete_rows_max != 0) {
        c.rows_max = (uint16_t)KV_MIN((uint32_t)c.rows_max, g->node->delete_rows_max);
    }
    if (group_propose(g, &c) == 0) {
        g->ttl_state->wait_for = g->last.index;
    } else {
        g->ttl_state->look_ms = g->now_ms + TTL_STEP_MS;
    }
}

void group_ttl_flush(struct group *g)
{
    struct group_ttl *t = g->ttl_state;
    uint64_t time_ms;
    int rc;

    if (t->wait_for != 0 && (group_applied(g) >= t->wait_for || !group_is_leader(g))) {
        t->wait_for = 0;
        sleep_on(g, group_time_ms(g),
                 g->apply.is_expiry_held ? TTL_RETRY_MS : TTL_STEP_MS);
    }
    if (!is_due_here(g)) {
        return;
    }
    time_ms = group_time_ms(g);
    if (t->term != g->term || t->due_ms != g->apply.due_ms) {
        t->term = g->term;
        sleep_on(g, time_ms, 0);
    }
    if (t->look_ms > g->now_ms || !group_cold_begin(g, &t->warm, GROUP_COLD_REQUEST)) {
        return;
    }
    /* The first one may have been overwritten since. */
    rc = group_cold_end(g, &t->warm, apply_ttl_load(&g->apply, &g->records_arena));
    if (rc == KV_ECOLD) {
        return;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    if (rc != 0) {
        t->look_ms = g->now_ms + TTL_RETRY_MS;
    } else if (needs_time(g) && next_ms(g, time_ms) <= time_ms) {
        propose_expire(g);
    } else {
        sleep_on(g, time_ms, TTL_STEP_MS);
    }
}
