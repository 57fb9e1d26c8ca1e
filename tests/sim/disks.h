/* tests/sim/disks.h - which disk is which replica, as nodes lose and get them.
 *
 * The judge knows replicas by their numbers. A node begins with its own id as the
 * number of its replicas; a new disk in its place has another one in every group.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_DISKS_H
#define KV_TESTS_SIM_DISKS_H

#include "tests/sim/sim.h"

/* The node whose disk is this replica now; 0: the disk is gone. */
uint32_t disks_node(const struct sim *s, uint32_t replica);
/* The core of a replica stepped on this node. A number belongs to one disk for ever. */
void disks_seen(struct sim *s, uint32_t node, uint32_t replica);
/* The node's disk is an empty one from now on. */
void disks_wiped(struct sim *s, uint32_t node);
/* Does the cluster's map let the node's new disk in? */
bool disks_is_admitted(const struct sim *s, uint32_t node);

/* Asks the leader of `meta` for a change about a node, if there is a leader. */
void disks_ask(struct sim *s, enum rpc_method method, uint32_t about);
/* The operator: lets an empty disk in; restarts a node with another version of kvd, or
 * raises the cluster's level. */
void disks_replace(struct sim *s, uint32_t node);
void disks_upgrade(struct sim *s, uint32_t node);
/* Removes a node, adds one again, changes how many replicas groups have, or calls a
 * move off. */
void disks_member(struct sim *s, uint32_t node);
/* Sets the time after which silent nodes are healed, or keeps one down for longer. */
void disks_heal(struct sim *s, uint32_t node);

/* Of the nodes that run; NULL: none has one. */
const struct map *disks_newest_map(const struct sim *s);
/* Does the newest map want it, now or when it is back? One that was removed ends, or
 * never hears of it; one that was added may not have come. */
bool disks_is_member(const struct sim *s, uint32_t node);
/* The node ended, as the cluster does without it. False: it does not. */
bool disks_left(struct sim *s, uint32_t node);

/* 24, 25. A leader goes from one configuration to the next: nobody who was replaced
 * comes back, and who begins to vote has what was committed when it began to learn. */
void disks_config(struct sim *s, const struct judge_view *v,
                  const struct raft_config *before);

/* 24. The node gives its replica of a group away: never one that votes. */
void disks_closed(struct sim *s, uint32_t node, uint32_t group);

/* 27. Nothing is written that a node's version cannot read, and no frame is sent that
 * the cluster's level does not have. */
void disks_look(struct sim *s, uint32_t node);
void disks_frame(struct sim *s, uint32_t node, uint32_t kind);

#endif
