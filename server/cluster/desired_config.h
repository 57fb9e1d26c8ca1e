/* server/cluster/desired_config.h - who shall vote and who shall learn in a group, by
 * the map: pure.
 *
 * Threads:  any. */
#ifndef KV_SERVER_CLUSTER_DESIRED_CONFIG_H
#define KV_SERVER_CLUSTER_DESIRED_CONFIG_H

#include "rpc/map.h"

enum {
    DESIRED_CONFIG_META_VOTERS_MAX = 5,
    /* One more has to fit while one is replaced. Other nodes are sent the map. */
    DESIRED_CONFIG_META_REPLICAS_MAX = RAFT_REPLICAS_MAX - 1,
};

struct desired_config {
    uint32_t voters_count;
    uint32_t learners_count;
    raft_id voters[RAFT_REPLICAS_MAX];   /* Ascending. */
    raft_id learners[RAFT_REPLICAS_MAX]; /* Ascending; disjoint from voters. */
    uint32_t
        w; /* Once the number of voters has changed to this one; 0: the majority. */
    uint32_t fit_count;
    raft_id fit[RAFT_REPLICAS_MAX]; /* Who holds what the leader has committed. */
};

/* Fills in all but who is fit; `voters` are those of now. False: there is no such
 * group. */
bool desired_config_of(const struct map *map, uint32_t group, const raft_id *voters,
                       uint32_t voters_count, struct desired_config *out);

bool members_list_has(const raft_id *ids, uint32_t count, raft_id id);
/* Puts an id into an ascending list. */
void members_list_add(raft_id *ids, uint32_t *count, raft_id id);

#endif
