/* tests/sim/wan.c - round trips and bandwidth between nodes. */
#include "tests/sim/wan.h"

#include "tests/sim/options.h"

enum {
    WAN_ONE_IN = 8,         /* Of the seeds. */
    WAN_NEAR_US_MAX = 2000, /* The distance of a node at the center. */
    /* How long a packet waits at the bottleneck behind those of another connection. */
    WAN_QUEUE_US = 10000,
};

void wan_swarm(struct sim *s, const struct sim_swarm *fixed)
{
    struct sim_swarm *w = &s->swarm;
    struct sim_strengths *f = &w->f;
    struct prng own; /* Other seeds draw the same with and without this fault. */

    prng_init(&own, s->seed ^ 0x77616e);
    w->value_bytes = (uint32_t)prng_between(&own, 8 * 1024, 24 * 1024);
    w->value_bytes = fixed->value_bytes != 0 ? fixed->value_bytes : w->value_bytes;
    if ((prng_below(&own, WAN_ONE_IN) != 0 && !s->options->wan) ||
        options_is_without(s->options, "wan")) {
        return;
    }
    f->wan_ms = (uint32_t)prng_between(&own, 20, WAN_TRIP_MS_MAX);
    f->bandwidth = w->value_bytes * (uint32_t)prng_between(&own, 16, 64);
    w->kinds |= 1u << KINDS_large;
    /* With a few bytes per round trip, no replica catches up in the liveness phase. */
    f->limit_flight = f->limit_flight_bytes = f->limit_chunk_flight = 0;
    f->limit_append = f->limit_append_bytes = f->limit_chunk_bytes = 0;
    f->limit_deadline = 0;
}

void wan_open(struct sim *s)
{
    const struct sim_strengths *f = &s->swarm.f;
    uint64_t far_us = (uint64_t)f->wan_ms * 1000 / 2, distance_us[SIM_NODES_MAX + 1];
    struct prng own;
    bool all_far;

    prng_init(&own, s->seed ^ 0x7061746873);
    all_far = prng_below(&own, 3) == 0;
    for (uint32_t i = 1; i <= SIM_NODES_MAX; i++) {
        distance_us[i] = all_far ? prng_between(&own, far_us * 3 / 4, far_us)
                         : prng_below(&own, 2) == 0
                             ? prng_between(&own, far_us / 4, far_us)
                             : prng_below(&own, KV_MIN(far_us, WAN_NEAR_US_MAX) + 1);
        for (uint32_t k = 1; k < i; k++) {
            s->paths[i][k] = s->paths[k][i] =
                (struct sim_path){.delay_us = (distance_us[i] + distance_us[k]) / 2,
                                  .bytes_per_s = prng_between(
                                      &own, f->bandwidth, 2 * (uint64_t)f->bandwidth)};
        }
    }
    s->counts.wan_seeds += f->wan_ms != 0;
}

uint64_t wan_longest_trip_us(const struct sim *s)
{
    uint64_t us = 0;

    for (uint32_t a = 1; a <= s->swarm.nodes; a++) {
        for (uint32_t b = 1; b < a; b++) {
            us = KV_MAX(us, s->paths[a][b].delay_us + s->paths[b][a].delay_us);
        }
    }
    return us;
}

/* A connection sends its bytes in order. If another connection of the pair has a
 * backlog, the two take turns until one is done, so each is delayed by the shorter. */
uint64_t wan_transmit(struct sim *s, uint64_t link, size_t bytes)
{
    struct sim_link *l = &s->links[link - 1];
    struct sim_path *path = &s->paths[l->owner][l->peer_node];
    struct sim_link *busiest = path->busiest == 0 ? l : &s->links[path->busiest - 1];
    uint64_t us, shared_us = 0;

    if (path->bytes_per_s == 0) {
        return s->now_us;
    }
    us = bytes * 1000000 / path->bytes_per_s;
    s->counts.wan_bytes += l->is_test ? 0 : bytes;
    s->counts.wan_queued += l->sent_us > s->now_us;
    l->sent_us = KV_MAX(l->sent_us, s->now_us) + us;
    if (busiest != l && busiest->open && busiest->sent_us > s->now_us) {
        uint64_t backlog_us = busiest->sent_us - s->now_us;

        shared_us = KV_MIN(backlog_us, us + WAN_QUEUE_US);
        busiest->sent_us += KV_MIN(backlog_us, us);
        s->counts.wan_shared++;
    }
    if (!busiest->open || l->sent_us >= busiest->sent_us) {
        path->busiest = link;
    }
    return l->sent_us + shared_us;
}

uint64_t wan_queued(const struct sim *s, const struct sim_link *l)
{
    return (KV_MAX(l->sent_us, s->now_us) - s->now_us) *
           s->paths[l->owner][l->peer_node].bytes_per_s / 1000000;
}
