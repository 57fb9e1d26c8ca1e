/* server/cluster/change.h - turns an operator's request into the next cluster map.
 *
 *   cluster.replace ──► leader of `meta` ──change_request()──► MAP_SET in its log ──►
 *   applied and answered; each node adopts the map, and reconcile.h moves the replicas
 *
 * Requests are idempotent: one that changes nothing is answered immediately.
 *
 * Threads:  loop thread; any thread for the functions of change_map.c. */
#ifndef KV_SERVER_CLUSTER_CHANGE_H
#define KV_SERVER_CLUSTER_CHANGE_H

#include "server/node.h"
#include "server/request/verdict.h"

/* The effect of a request on the map. */
struct change {
    uint64_t epoch_replaced;
    struct rpc_change told;           /* The response, once the change is applied. */
    struct kv_bytes map;              /* Encoded. */
    char text[KV_ERROR_TEXT_MAX + 1]; /* Buffer of told.told. */
    char note[KV_ERROR_TEXT_MAX + 1]; /* Buffer of told.note. */
};

/* Validates a request that changes the map. It passes with req->change set, or is
 * completed, with or without an error. */
KV_MUST_CHECK enum request_verdict change_request(struct node *n, struct request *req);

/* For any node that finds no leader. If `meta` appears to have lost its quorum, writes
 * this node's view as a KV_ENOLEADER error and returns true. */
KV_MUST_CHECK bool change_lacks_quorum(const struct node *n, struct rpc_error *out);

/* Returns true if this node's map is the one applied by its replica of `meta`, and not
 * a newer one received from a peer. Only then may the leader derive the next map. */
bool change_is_possible(const struct node *n);

/* On the leader of `meta`: finishes an edited copy of the node's map and proposes it.
 * Only a later map shows whether it was committed. */
void change_propose(struct node *n, struct map *m);

/* ---- pure edits of a map (change_map.c) ----
 *
 * Call change_finish() after the last edit. Functions that return a count return the
 * number of replicas to be created. */

/* For a first map: gives each replica the id of its node, and each node its incarnation
 * from `id`. */
void change_number_replicas(struct map *m, const struct store_identity *id);
/* For a first map: sets the replication factor to that of the largest group. */
void change_count_copies(struct map *m);
/* Gives `node` a new data directory, and its replicas a new replica id. The count
 * includes the replica of `meta`. */
uint32_t change_replace(struct map *m, uint32_t node, uint64_t incarnation);
/* Like change_replace(), for a machine at a new address that has yet to join.
 * node->incarnation holds the join secret. */
uint32_t change_move(struct map *m, const struct map_node *node);
/* Adds a node that has yet to join. node->incarnation holds the join secret. */
void change_add(struct map *m, const struct map_node *node);
/* Admits a joining node with this data directory and assigns replicas to it. */
uint32_t change_admit(struct map *m, uint32_t node, uint64_t incarnation);
/* Marks the node as away or back, and places the replicas accordingly. */
uint32_t change_state(struct map *m, uint32_t node, enum map_state state);
/* Marks the nodes as leaving and reassigns their replicas; change_forget() deletes a
 * node once they have moved. For `down`, see placement_change(). */
uint32_t change_remove(struct map *m, const uint32_t *nodes, uint32_t count,
                       uint64_t down);
void change_forget(struct map *m, uint32_t node);
/* Sets or clears map_node.is_drained. No replica moves. */
void change_drain(struct map *m, uint32_t node, bool is_drained);
/* Sets the replication factor and W. An automatic replication factor stays automatic.
 * For `down`, see placement_change(). */
uint32_t change_copies(struct map *m, uint32_t copies, uint32_t w, uint64_t down);
/* Cancels a move: the group keeps `voters`, which must all belong to nodes of the map,
 * and those nodes stay in the cluster. */
void change_cancel_move(struct map *m, uint16_t group, const raft_id *voters,
                        uint32_t count);

/* Increments the epoch and records it in each group whose desired replicas changed.
 * Raises the feature level to LEVEL_MIN. */
void change_finish(struct map *m, const struct map *before);

#endif
