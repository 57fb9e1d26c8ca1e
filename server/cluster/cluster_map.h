/* server/cluster/cluster_map.h - this node's cluster map, kept in the group `meta`.
 *
 *   the meta group is opened ──► its leader proposes the first map ──► applied ──►
 *   adopted at the turn's end ──► each node opens the groups that the map puts on it
 *
 * Only 15 nodes have a place in `meta`. The others are sent each map (peers_hello.c),
 * and keep it as a note for their next start.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_CLUSTER_MAP_H
#define KV_SERVER_CLUSTER_CLUSTER_MAP_H

#include "server/node.h"

/* The note that holds a map; a rescue writes it, too. */
#define CLUSTER_MAP_NOTE "map"

/* Also makes node.map, without groups, from the configuration. 0 or KV_ENOMEM. */
KV_MUST_CHECK int cluster_map_new(struct node *n, uint64_t cluster,
                                  struct cluster_map **out);
void cluster_map_free(struct cluster_map *m);

/* The cluster is formed: opens this node's replica of `meta` and, if a map is stored,
 * all its groups. 0 or errors of group_open, map_decode. */
KV_MUST_CHECK int cluster_map_start(struct node *n);

/* A group applied a map, or has one in its state: kept if it is newer, and adopted by
 * cluster_map_flush(). */
void cluster_map_applied(struct node *n, struct kv_bytes encoded, uint64_t epoch);
/* Another node has a newer map, encoded: the same. Only for a formed node. */
void cluster_map_told(struct node *n, struct kv_bytes encoded);
/* Epoch of the map that other nodes need to know of; 0: level 1. */
uint64_t cluster_map_epoch(const struct node *n);
/* The highest feature level that all nodes speak; 0: one is down. */
uint32_t cluster_map_level_max(const struct node *n);
/* A node said where it is now: clients are told so. */
void cluster_map_met(struct node *n, uint32_t node);
/* Turn end: adopts a map. True when there was one. */
bool cluster_map_flush(struct node *n);
/* The leader of the meta group proposes the first map; a node without a place there
 * notes the newest. */
void cluster_map_tick(struct node *n);
uint64_t cluster_map_deadline_ms(const struct node *n);

#endif
