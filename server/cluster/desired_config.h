/* server/cluster/desired_config.h - derives a group's desired voters and learners from
 * the cluster map. Pure.
 *
 * Threads:  any. */
#ifndef KV_SERVER_CLUSTER_DESIRED_CONFIG_H
#define KV_SERVER_CLUSTER_DESIRED_CONFIG_H

#include "rpc/map.h"

enum {
    DESIRED_CONFIG_META_VOTERS_MAX = 5,
    /* Leaves space for one replacement. Nodes without a replica are sent the map. */
    DESIRED_CONFIG_META_REPLICAS_MAX = RAFT_REPLICAS_MAX - 1,
};

struct desired_config {
    uint32_t voters_count;
    uint32_t learners_count;
    raft_id voters[RAFT_REPLICAS_MAX];   /* Ascending. */
    raft_id learners[RAFT_REPLICAS_MAX]; /* Ascending; disjoint from voters. */
    /* Applies when the number of voters changes to voters_count; 0 means a majority. */
    uint32_t w;
    uint32_t fit_count;
    raft_id fit[RAFT_REPLICAS_MAX]; /* Replicas that have caught up with the leader. */
    uint32_t silent_count;
    raft_id silent[RAFT_REPLICAS_MAX]; /* Those of them that suspect a rollback. */
};

/* Fills in all fields except `fit` and `silent`. `voters` are the current voters.
 * Returns false if the group does not exist. */
bool desired_config_of(const struct map *map, uint32_t group, const raft_id *voters,
                       uint32_t voters_count, struct desired_config *out);

bool members_list_has(const raft_id *ids, uint32_t count, raft_id id);
/* Inserts an id into a sorted list. */
void members_list_add(raft_id *ids, uint32_t *count, raft_id id);

#endif
