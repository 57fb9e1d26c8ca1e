/* tests/sim/disks.h - tracks which disk holds which replica id.
 *
 * The checker identifies replicas by id. A node's first disk uses the node id; a
 * replacement disk gets a new replica id, the same in every group.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_DISKS_H
#define KV_TESTS_SIM_DISKS_H

#include "tests/sim/sim.h"

/* Returns the node whose disk holds this replica, or 0 if the disk is gone. */
uint32_t disks_node(const struct sim *s, uint32_t replica);
/* Records a Raft step of the replica on this node. An id never changes its disk. */
void disks_seen(struct sim *s, uint32_t node, uint32_t replica);
/* Records that the node's disk is empty. */
void disks_wiped(struct sim *s, uint32_t node);
/* Returns whether some node's cluster map admits the node's new disk. */
bool disks_is_admitted(const struct sim *s, uint32_t node);

/* Sends a change concerning node `about` to the leader of `meta`, if there is one. */
void disks_ask(struct sim *s, enum rpc_method method, uint32_t about);
/* Operator actions: admit an empty disk; restart a node with another version of kvd, or
 * raise the feature level. */
void disks_replace(struct sim *s, uint32_t node);
void disks_upgrade(struct sim *s, uint32_t node);
/* Removes or re-adds a node, changes the replication factor, or cancels a move. */
void disks_member(struct sim *s, uint32_t node);
/* Sets the healing delay, or keeps a node down for longer than that delay. */
void disks_heal(struct sim *s, uint32_t node);

/* Returns the newest map of any running node, or NULL. */
const struct map *disks_newest_map(const struct sim *s);
/* Returns whether the newest map lists the node as present or away. A removed node may
 * not know of its removal, and an added node may not have joined. */
bool disks_is_member(const struct sim *s, uint32_t node);
/* Records that a removed node exited. Returns false if the map still lists it. */
bool disks_left(struct sim *s, uint32_t node);

/* Invariants 24 and 25, at a leader's configuration change: no replaced replica
 * returns, and a new voter has all that was committed when it became a learner. */
void disks_config(struct sim *s, const struct judge_view *v,
                  const struct raft_config *before);

/* Invariant 24: a node never drops a replica that votes. */
void disks_closed(struct sim *s, uint32_t node, uint32_t group);

/* Invariant 27: no node has a map that its version cannot read. */
void disks_check(struct sim *s, uint32_t node);

#endif
