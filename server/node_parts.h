/* server/node_parts.h - what the node's own files share: life, groups, requests.
 *
 * node.c: life, events, the turn. node_group.c: groups. node_methods.c: what a node
 * answers by itself. node_log.c: lines and halting. node_stop.c: the clean end.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_NODE_PARTS_H
#define KV_SERVER_NODE_PARTS_H

#include "server/cluster/nodes.h"
#include "server/node.h"
#include "common/util/timers.h"

enum {
    NODE_HAND_OVER_MS = 50, /* How often a stopping node tries to hand over. */
    NODE_EXPIRE_MS = 20,    /* How often deadlines inside groups are looked at. */
    NODE_PASSES_MAX = 8,    /* Of a turn's end; what is left waits for the next turn. */
    /* A backup time further in the future would hide that backups have stopped. */
    NODE_NOTE_AHEAD_MS_MAX = 3600 * 1000,
};

/* The next group id of a bit set at or after *cursor; false at the end. */
bool node_bits_next(const uint64_t *bits, uint32_t *cursor, group_id *out);

/* ---- node_group.c ---- */

/* Has the node a place in `meta`, by the map? Below level 2 each one has. */
bool node_is_in_meta(const struct node *n, uint32_t node);
/* Is this replica open here, though the map gives its place to another node? */
bool node_group_is_unwanted(const struct node *n, group_id id);
/* Before there is a map: opens `meta`, if this node began it or has a log of it.
 * 0 or an error of group_open. */
KV_MUST_CHECK int node_meta_open(struct node *n);
/* Opens every replica that the map names and this node does not run yet, and those
 * that an older one named: their groups may still need them.
 * 0 or an error of group_open. */
KV_MUST_CHECK int node_groups_open(struct node *n, bool is_start);
void node_groups_close(struct node *n);
/* Closes a replica that the group does without. False: something is under way in it. */
KV_MUST_CHECK bool node_group_leave(struct node *n, group_id id);
/* Flushes groups that had an event; true when there was one. */
bool node_groups_flush(struct node *n);
/* Asks the flushed groups for their deadlines. */
void node_groups_settle(struct node *n);
void node_groups_tick(struct node *n);
/* Groups that this node leads. */
bool node_leads(const struct node *n, group_id group);
/* What cluster.status says of a group. */
struct rpc_group_status;
void node_group_status(const struct node *n, group_id id, struct rpc_group_status *out);

/* ---- node_request.c, node_methods.c ---- */

/* A whole message of a client or a forwarding node: decodes and routes it. */
void node_request(struct node *n, struct request *req);
/* Handlers (server/handlers.h) of methods that the node answers by itself. */
void node_hello(struct node *n, struct request *req);
void node_session(struct node *n, struct request *req);
void node_cluster_status(struct node *n, struct request *req);
void node_cluster_moves(struct node *n, struct request *req);
void node_cluster_map(struct node *n, struct request *req);
void node_cluster_point(struct node *n, struct request *req);

/* ---- node_stop.c ---- */

void node_stop_tick(struct node *n);

#endif
