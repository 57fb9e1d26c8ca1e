/* tests/sim/partition.h - invariant 49: a tolerated fault stops no kind of request.
 *
 * A partition seed has kvd's default timeouts and no random faults. It applies a series
 * of partitions, crashes and pauses, and runs rounds of requests during each. Every
 * node has one client for each kind of request.
 *
 * A contended seed runs the same rounds beside steady transactions, on slow disks or
 * long round trips (invariant 51).
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_PARTITION_H
#define KV_TESTS_SIM_PARTITION_H

#include "tests/sim/kinds.h"

enum partition_request {
    PARTITION_PUT,
    PARTITION_GET,
    PARTITION_QUORUM_GET,
    PARTITION_RANGE,
    PARTITION_TXN,
    PARTITION_SNAPSHOT,
    PARTITION_FENCED_PUT,
    PARTITION_MARK,
    PARTITION_REQUESTS,
};

/* Returns the longest time that a commit takes in the seed. */
static inline uint32_t partition_commit_ms(const struct sim *s)
{
    return s->swarm.f.wan_ms + 2 * s->swarm.f.fsync_ms;
}

/* ---- partition.c ---- */

/* Turns some seeds into partition seeds, by replacing their faults and clients. */
void partition_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Runs a partition seed up to its liveness phase. */
void partition_run(struct sim *s);

/* ---- partition_client.c ---- */

extern const struct client_kind kind_partition;

/* Each client now retries its kind of request until that has succeeded in every group.
 * Requests that are already in flight do not count. */
void partition_round_begin(struct sim *s);
/* Returns true if the clients of the nodes in p->core have finished the round.
 * Otherwise p->why names one that has not. */
bool partition_round_is_over(const struct sim *s, struct peace *p);

#endif
