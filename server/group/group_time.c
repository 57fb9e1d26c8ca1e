/* server/group/group_time.c - the group's time: what its next entry would carry.
 *
 * server/clock.h says how replicas go on with it, server/times.h how processes do. An
 * empty log begins with the latest time of this node's groups, and the first group of a
 * cluster with the wall clock: so a client's stamp serves for each group. */
#include "server/group/group_internal.h"
#include "server/times.h"

uint64_t group_time_ms(const struct group *g)
{
    uint64_t time_ms = clock_at(&g->clock, KV_MAX(g->now_ms, g->node->now_ms));

    if (KV_BUG(g->node->config, K04) || KV_BUG(g->node->config, K58)) {
        return g->node->env->ops->wall_ms(g->node->env);
    }
    return time_ms != 0 ? time_ms : times_latest_ms(g->node);
}

const struct clock *group_clock(const struct group *g, raft_term *out_term)
{
    *out_term = g->heard.term;
    return &g->clock;
}

void group_time_open(struct group *g)
{
    struct raft_base last = raft_last(g->raft);

    g->heard = last.pos;
    g->clock = times_noted(g->node, g->id, last.pos.term);
    if (clock_at(&g->clock, g->now_ms) < last.time_ms) {
        g->clock = (struct clock){last.time_ms, g->now_ms};
    }
}

void group_time_learn(struct group *g)
{
    struct raft_base last = raft_last(g->raft);

    /* The entry's time counts even if this clock was ahead of it: keys were put by the
     * time of the replica that led meanwhile. */
    if (last.pos.index != g->heard.index || last.pos.term != g->heard.term) {
        g->heard = last.pos;
        g->clock = (struct clock){last.time_ms, g->now_ms};
    }
}

bool group_time_keeps_idem(const struct group *g)
{
    return g->apply.idem_until_ms != 0 && g->apply.idem_until_ms >= group_time_ms(g);
}

/* An idle group in which no key waits for its end writes nothing. After a restart its
 * leader may have its time from an entry of last month. It then takes over the latest
 * time of the other groups: no key can end too early by that.
 *
 * The step waits for the expiry of idempotency keys, which may have been stored while
 * this group lagged: a new run of a program would repeat its write after losing one.
 * Sessions need no such care, because their retries carry the first stamp and are
 * refused once the receipt may be gone. */
void group_time_flush(struct group *g)
{
    uint64_t latest_ms;

    if (g->apply.has_ttls) {
        times_look(g->node, g->id, g->heard.term, &g->clock);
    }
    if (g->time_term == g->term || !group_leads(g) ||
        group_applied(g) < g->last.index || !g->apply.is_idem_known ||
        group_time_keeps_idem(g)) {
        return;
    }
    g->time_term = g->term;
    latest_ms = times_latest_ms(g->node);
    if (!g->apply.has_ttls && latest_ms > clock_at(&g->clock, g->now_ms)) {
        g->clock = (struct clock){latest_ms, g->now_ms};
    }
}
