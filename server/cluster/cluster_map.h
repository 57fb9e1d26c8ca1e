/* server/cluster/cluster_map.h - this node's copy of the cluster map, which the group
 * `meta` replicates.
 *
 *   `meta` opens ──► its leader proposes the first map ──► applied ──► adopted at the
 *   end of the event loop iteration ──► each node opens the groups assigned to it
 *
 * At most 15 nodes have a replica of `meta`. The others receive each map from a peer
 * (server/peer/peers_hello.c) and store it as a note for their next start.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_CLUSTER_MAP_H
#define KV_SERVER_CLUSTER_CLUSTER_MAP_H

#include "server/node.h"

/* Name of the note that holds a map. A rescue also writes it. */
#define CLUSTER_MAP_NOTE "map"

/* Also initializes node.map, without groups, from the configuration. Returns 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int cluster_map_new(struct node *n, uint64_t cluster,
                                  struct cluster_map **out);
void cluster_map_free(struct cluster_map *m);

/* Opens this node's replica of `meta` and, if a map is stored, all its groups. Requires
 * a cluster id. Returns 0 or an error of group_open() or map_decode(). */
KV_MUST_CHECK int cluster_map_start(struct node *n);

/* Reports a map that a group has applied or found in its state. If it is newer, it is
 * copied for cluster_map_flush(). */
void cluster_map_applied(struct node *n, struct kv_bytes encoded, uint64_t epoch);
/* Copies a newer map from another node for cluster_map_flush(). Requires a cluster
 * id. */
void cluster_map_received(struct node *n, struct kv_bytes encoded);
/* Returns the epoch to announce to peers: 0 without a map or at feature level 1. */
uint64_t cluster_map_epoch(const struct node *n);
/* Returns true once this node's replica of `meta` has caught up since the start, and
 * the node has adopted its map. Until then the map may be that of an old checkpoint. */
bool cluster_map_is_current(const struct node *n);
/* Returns the epoch of the map in this node's note, which a restart or a rescue would
 * find; 0 if it is unknown. Every node stores the maps of a resharding job. */
uint64_t cluster_map_stored_epoch(const struct node *n);
/* Returns the highest feature level that all nodes support, or 0 if one is down. */
uint32_t cluster_map_level_max(const struct node *n);
/* Updates the address that clients are given for `node` after its HELLO. */
void cluster_map_met(struct node *n, uint32_t node);
/* Adopts a pending map at the end of an event loop iteration. Returns true if there was
 * one. */
bool cluster_map_flush(struct node *n);

#endif
