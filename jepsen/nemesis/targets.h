/* jepsen/nemesis/targets.h - which nodes a fault hits, which links are cut. Pure.
 *
 * Threads:  any.
 */
#ifndef KV_JEPSEN_NEMESIS_TARGETS_H
#define KV_JEPSEN_NEMESIS_TARGETS_H

#include "jepsen/env/faults.h"
#include "common/base/prng.h"

/* Words for sets of nodes: one minority minority-third majority all. */
#define TARGETS_NODES "one minority majority all"

/* Draws `count` different ones of n nodes. */
uint32_t targets_draw(struct prng *p, uint32_t n, uint32_t count);

/* Draws the nodes that a word means; 0 for a word that means none ("leaders"). */
uint32_t targets_nodes(struct prng *p, uint32_t n, const char *word);

uint32_t targets_count(uint32_t mask);

/* One node of a mask that is not empty. */
uint32_t targets_any(struct prng *p, uint32_t mask);

/* Which half of a cut. */
enum targets_way {
    TARGETS_BOTH,
    TARGETS_IN,  /* The drawn side does not hear; it is heard. */
    TARGETS_OUT, /* It hears, and is not heard. */
};

/* Draws the grudge of a shape: one, minority-third, halves, majority (a majority on
 * one side, the rest on the other), majorities-ring (each sees a majority, no two the
 * same), bridge (halves that only one node sees both of), leaders (each of `leaders`),
 * link (one pair), star (all pairs without the hub), ring (all but neighbors).
 * One-way halves of a ring or bridge are drawn per pair. Clients are cut from no node.
 * False: no such shape, or it needs more nodes. */
bool targets_grudge(struct prng *p, uint32_t n, const char *shape, enum targets_way way,
                    uint32_t leaders, struct fault_grudge *out);

/* Does the grudge cut what `from` sends to `to` (nodes)? */
bool targets_cuts(const struct fault_grudge *g, uint32_t from, uint32_t to);

/* Adds the links between `side` and all other nodes to a grudge. */
void targets_side_cut(struct fault_grudge *g, uint32_t n, uint32_t side,
                      enum targets_way way);

/* Returns the running nodes that two-way links join with `node`, if each pair of them
 * is connected directly or, with `has_indirect`, through one node. Without indirect
 * links, they must also hear no other node. Otherwise it returns 0. */
uint32_t targets_connected(const struct fault_grudge *g, uint32_t running,
                           uint32_t node, bool has_indirect);

/* Describes a partition of `n` nodes, such as "partition 1 2 | 3 4 5". The forms are
 * listed in jepsen/README.md. */
void targets_describe(const struct fault_grudge *g, uint32_t n, char *out,
                      size_t bytes);

#endif
