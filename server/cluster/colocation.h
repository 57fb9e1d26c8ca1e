/* server/cluster/colocation.h - keeps the leaders of all groups on one node, while that
 * is faster.
 *
 * Leaders on one node share their batches, fsyncs and packets, and a transaction across
 * groups needs no hop between them. They are colocated while every node stores every
 * group, unless a node has --lead or asks for spread leaders. It does that if it has
 * --spread-leaders or is saturated (colocation_rule.h).
 *
 * Nothing is stored or agreed. Each node ranks the fit nodes by the number of groups
 * that they lead, and then by the map's order. balance.h moves leaders to the first
 * node, which only adds to its lead. If a leader fails or hands over, the best other
 * node campaigns first in all of its groups, and so usually wins them all.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_COLOCATION_H
#define KV_SERVER_CLUSTER_COLOCATION_H

#include "server/node.h"

/* Repeats the ranking. Takes time in proportion to the number of groups. */
void colocation_rank(struct node *n);

/* Returns true if the leaders should be on one node. */
bool colocation_is_on(const struct node *n);
/* Returns true if this node knows that they should not. */
bool colocation_is_spreading(const struct node *n);

/* Returns the node that should lead all groups, leaving out `except` (0: none). Returns
 * 0 if leaders are not colocated, or no other node is fit. */
uint32_t colocation_node(const struct node *n, uint32_t except);

/* Returns the node that leads all data groups, for whatever reason, or 0. */
uint32_t colocation_sole_leader(const struct node *n);
/* True if that is another node. */
bool colocation_only_follows(const struct node *n);

/* Returns true if this node is saturated, or would be if it led all groups. */
bool colocation_is_saturated(const struct node *n);
/* Returns true if that is so, or the node has --spread-leaders. */
bool colocation_asks_to_spread(const struct node *n);

#endif
