/* server/cluster/change.h - the next cluster map, as an operator wants it.
 *
 *   cluster.replace ──► leader of `meta` ──change_request()──► MAP_SET in its log ──►
 *   applied: answered; each node adopts the map, and reconcile.h does the work
 *
 * Where nothing is to be done the answer comes at once: a request can be repeated.
 *
 * Threads:  loop thread; the next map any.
 */
#ifndef KV_SERVER_CLUSTER_CHANGE_H
#define KV_SERVER_CLUSTER_CHANGE_H

#include "server/node.h"

/* What a request makes of the map. */
struct change {
    uint64_t epoch_replaced;
    struct rpc_change told;           /* What the asker hears when it is done. */
    struct kv_bytes map;              /* Encoded. */
    char text[KV_ERROR_TEXT_MAX + 1]; /* Of told.told. */
    char note[KV_ERROR_TEXT_MAX + 1]; /* Of told.note. */
};

/* Works out what a request of this kind changes. True: req->change is filled, and goes
 * into the log. False: the request was answered, or refused. */
KV_MUST_CHECK bool change_request(struct node *n, struct request *req);

/* At any node, when no leader was found in time: true if `meta` has no majority as far
 * as it sees, and the request was answered so. */
KV_MUST_CHECK bool change_is_hopeless(struct node *n, struct request *req);

/* This node's map is that of the group `meta`, and not a newer one that it was told of.
 * Only then may its leader make the next one. */
bool change_is_possible(const struct node *n);

/* ---- the next map: pure (change_map.c) ----
 * Each changes *m as one word of kvctl wants it; change_finish() ends it. Those with a
 * number return how many replicas are made anew somewhere. */

/* The map at another level; `id` knows the incarnations of all nodes. */
void change_level(struct map *m, uint32_t level, const struct store_identity *id);
/* Node `node` is another disk from now on: its replicas get a new number; that of
 * `meta` is counted. */
uint32_t change_replace(struct map *m, uint32_t node, uint64_t incarnation);
/* The id of `node` goes to another machine, at its address: as change_replace(), but
 * the disk is still to come, and its incarnation is the secret that it will say. */
uint32_t change_move(struct map *m, const struct map_node *node);
/* Another node is to come: its incarnation is the secret that it will say. */
void change_add(struct map *m, const struct map_node *node);
/* It came, with this data folder: it gets its share. */
uint32_t change_admit(struct map *m, uint32_t node, uint64_t incarnation);
/* The node is away, or here again; replicas are placed accordingly. */
uint32_t change_state(struct map *m, uint32_t node, enum map_state state);
/* These nodes give their replicas to others; once they have them they are forgotten.
 * down: see placement_change(). */
uint32_t change_remove(struct map *m, const uint32_t *nodes, uint32_t count,
                       uint64_t down);
void change_forget(struct map *m, uint32_t node);
/* So many replicas of each group, with this W; down: placement_change(). An automatic
 * replication factor stays automatic. */
uint32_t change_copies(struct map *m, uint32_t copies, uint32_t w, uint64_t down);
/* The group keeps these voters, all of which are nodes'; those stay in the cluster. */
void change_back(struct map *m, uint16_t group, const raft_id *voters, uint32_t count);

/* The next epoch; what is wanted of a group since then is marked. */
void change_finish(struct map *m, const struct map *before);

#endif
