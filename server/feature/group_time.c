/* server/feature/group_time.c - group time, the timestamp that the next entry would
 * carry.
 *
 * server/clock.h describes how it continues across leader changes, and server/times.h
 * across restarts. An empty log starts at the latest time of this node's groups, and a
 * cluster's first group at the wall clock, so that a client's stamp is valid in every
 * group. */
#include "server/feature/group_time.h"

#include "server/times.h"

GROUP_FEATURE_STATE(time);

uint64_t group_time_ms(const struct group *g)
{
    uint64_t time_ms =
        clock_at(&g->time_state->clock, KV_MAX(g->now_ms, g->node->now_ms));

    return time_ms != 0 ? time_ms : times_latest_ms(g->node);
}

const struct clock *group_clock(const struct group *g, raft_term *out_term)
{
    *out_term = g->time_state->heard.term;
    return &g->time_state->clock;
}

void group_time_open(struct group *g)
{
    struct group_time *t = g->time_state;
    struct raft_base last = raft_last(g->raft);

    t->heard = last.pos;
    t->clock = times_saved(g->node, g->id, last.pos.term);
    if (clock_at(&t->clock, g->now_ms) < last.time_ms) {
        t->clock = (struct clock){last.time_ms, g->now_ms};
    }
}

void group_time_learn(struct group *g)
{
    struct group_time *t = g->time_state;
    struct raft_base last = raft_last(g->raft);

    /* Adopt the entry's time even if the local clock is ahead of it. The leader that
     * wrote the entry computed expiry times from its own clock, and a clock that is
     * ahead would expire those keys early. */
    if (last.pos.index != t->heard.index || last.pos.term != t->heard.term) {
        t->heard = last.pos;
        t->clock = (struct clock){last.time_ms, g->now_ms};
    }
}

bool group_time_keeps_idem(const struct group *g)
{
    return g->apply.idem_until_ms != 0 && g->apply.idem_until_ms >= group_time_ms(g);
}

/* An idle group without TTLs writes no entries, so after a restart its time may come
 * from an entry that is weeks old. Once per term, its leader therefore advances to the
 * latest time of the node's other groups. The group has no TTLs, so no key can expire
 * early.
 *
 * The jump waits until all idempotency keys have expired. They may have been stored
 * while this group's time lagged, and if the jump expired one early, a restarted
 * program would apply its write again. Sessions are not affected: their retries carry
 * the original stamp, and are rejected once the receipt may have been deleted. */
void group_time_flush(struct group *g)
{
    struct group_time *t = g->time_state;
    uint64_t latest_ms;

    if (g->apply.has_ttls) {
        times_check(g->node, g->id, t->heard.term, &t->clock);
    }
    if (t->caught_up_term == g->term || !group_leads(g) ||
        group_applied(g) < g->last.index || !g->apply.is_idem_known ||
        group_time_keeps_idem(g)) {
        return;
    }
    t->caught_up_term = g->term;
    latest_ms = times_latest_ms(g->node);
    if (!g->apply.has_ttls && latest_ms > clock_at(&t->clock, g->now_ms)) {
        t->clock = (struct clock){latest_ms, g->now_ms};
    }
}
