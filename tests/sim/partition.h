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

/* The clients that send requests without pause in a contended seed. */
enum {
    PARTITION_WRITERS = 16, /* Transactions. */
    PARTITION_READERS = 4,  /* Ranges and counts of the writers' keys. */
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

/* What came of a client's latest partition_request_begin(). */
struct partition_outcome {
    bool is_over; /* The request has succeeded, */
    uint64_t
        took_us; /* so long after its first attempt; or it has taken so long yet. */
    int error;   /* Of the latest attempt that failed. */
};

/* Returns a name in the group that is the same for each `prefix` and `id`. */
struct kv_bytes partition_name_in(const struct sim *s, uint32_t group,
                                  const char *prefix, uint32_t id, char *out);
const char *partition_request_name(enum partition_request request);
/* The client now retries one request until it succeeds. Groups take turns. */
void partition_request_begin(struct sim *s, struct sim_client *c);
struct partition_outcome partition_request_outcome(const struct sim *s,
                                                   const struct sim_client *c);
/* Each client now retries its kind of request until that has succeeded in every group.
 * Requests that are already in flight do not count. */
void partition_round_begin(struct sim *s);
/* Returns true if the clients of the nodes in p->core have finished the round.
 * Otherwise p->why names one that has not. */
bool partition_round_is_over(const struct sim *s, struct peace *p);

#endif
