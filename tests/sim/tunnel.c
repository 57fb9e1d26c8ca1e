/* tests/sim/tunnel.c - invariant 50: only a broken path is replaced. */
#include "tests/sim/tunnel.h"

#include "tests/sim/options.h"

enum {
    TUNNEL_MIXED_ONE_IN = 8, /* Of the seeds that disable indirect links. */
};

void tunnel_swarm(struct sim *s)
{
    struct sim_swarm *w = &s->swarm;
    struct prng own;

    prng_init(&own, s->seed ^ 0x74756e6e656c);
    if (prng_below(&own, 2) == 0 || s->options->indirect) {
        return;
    }
    w->direct_nodes = UINT32_MAX;
    if (prng_below(&own, TUNNEL_MIXED_ONE_IN) == 0) {
        w->direct_nodes = 2u << prng_below(&own, w->nodes);
        w->direct_nodes |= 2u << prng_below(&own, w->nodes);
    }
}

bool tunnel_is_allowed(const struct sim *s, uint32_t from, uint32_t via, uint32_t far)
{
    uint32_t active = 1u << from | 1u << via;

    return (s->swarm.direct_nodes & (active | 1u << far)) == 0;
}

/* Frames that are repeated or out of order can make a node close a link. So does each
 * revocation of a node, and links that keep ending count as a failed path. */
bool tunnel_has_cause(const struct sim *s)
{
    const struct sim_counts *c = &s->counts;
    uint64_t faults = c->dials_cut + c->frames_cut + c->frames_lost +
                      c->frames_clogged + c->frames_refused + c->frames_over_capacity +
                      c->frames_reordered + c->frames_replayed + c->strays_cluster +
                      c->strays_receiver + c->resets + c->degraded_faults +
                      (c->users_nodes_cut > 1);

    return faults > 0;
}

void tunnel_check(struct sim *s, uint32_t from, uint32_t via, uint32_t far)
{
    const char *why = !tunnel_is_allowed(s, from, via, far) ? "one of them forbids it"
                      : !tunnel_has_cause(s) ? "the network has had no fault"
                                             : NULL;

    if (why != NULL) {
        judge_fail(&s->judge, JUDGE_PATH,
                   "node %u opens a tunnel through node %u to node %u, although %s",
                   from, via, far, why);
    }
    s->counts.tunnels++;
    s->counts.tunnels_in_swarm += !s->swarm.is_partition;
}

uint32_t tunnel_carrier(const struct sim *s)
{
    for (size_t i = s->links_cap; i-- > 0;) {
        if (s->links[i].open && s->links[i].mate != 0) {
            return s->links[i].owner;
        }
    }
    return 0;
}
