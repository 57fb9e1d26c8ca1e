/* tests/lib/old_first_map.h - gives a new cluster the first map of an old release.
 *
 * Threads: one. */
#ifndef KV_TESTS_LIB_OLD_FIRST_MAP_H
#define KV_TESTS_LIB_OLD_FIRST_MAP_H

#include "tests/lib/node_net.h"

/* Proposes a first map of this feature level, if the node leads `meta` and has no map.
 * The node proposes its own only after a commit, so this one comes first. Returns true
 * if it was proposed; the caller then ends the node's event loop iteration. */
bool old_first_map_propose(struct node *n, uint32_t level);
/* A condition for net_run_until(). Writes the node's id to a uint32_t. */
bool net_has_meta_leader(struct net *net, void *out_leader);
/* Runs a new cluster until `meta` has a leader, which then proposes such a map. Returns
 * that node. */
uint32_t net_old_first_map(struct net *net, uint32_t level);

#endif
