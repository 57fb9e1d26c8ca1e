/* server/cluster/placement.h - which nodes hold the replicas of each group, and who
 * leads.
 *
 * A pure function of nodes, zones, number of groups and replicas: every node that knows
 * these computes the same. Each group walks a ring of nodes from its own point; nodes
 * that hold fewer replicas come first, then the order of the walk, and no zone gets a
 * second replica while another has none. The first replica in a group's list is where
 * its leader should be; these are spread evenly.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_CLUSTER_PLACEMENT_H
#define KV_SERVER_CLUSTER_PLACEMENT_H

#include <stdint.h>

#include "common/base/check.h"
#include "rpc/map.h"

enum {
    PLACEMENT_VNODES = 64 /* Points of each node on the ring of nodes. */
};

/* Fills m->groups with `groups` data groups (ids 1...) placed on m->nodes, replica
 * number = node id, w 0. Fewer nodes than `replicas`: one replica on each.
 *
 * m  [inout]  nodes ascending by id and set, groups are replaced; slots and epoch are
 *             left alone.
 * Returns 0; KV_EINVAL: no nodes, groups not in 1..KV_GROUPS_MAX-1, replicas not in
 * 1..KV_REPLICAS_MAX. */
KV_MUST_CHECK int placement_make(struct map *m, uint32_t groups, uint32_t replicas);

/* Places the groups of a map of level 3 or above anew, with as little movement as that
 * takes: m->copies of each, on nodes that are here; a node that came gets its share and
 * no more, one that leaves keeps nothing. Leaders are spread evenly. Returns how many
 * replicas go to another node.
 *
 * down  [in]  a bit for each place in m->nodes: of too many replicas those of these
 *             nodes go first, and none is moved there. */
uint32_t placement_change(struct map *m, uint64_t down);

/* After zones have changed: moves replicas out of a zone that has two more of a group
 * than another zone, and then continues as placement_change(). */
void placement_spread_zones(struct map *m);

/* Gives m->copies replicas to each group that has none, and spreads the leaders evenly.
 * No other replica moves. */
void placement_complete(struct map *m);

/* Node that should lead the group. */
uint32_t placement_preferred(const struct map_group *g);

#endif
