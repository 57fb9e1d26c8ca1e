/* server/request/router_internal.h - the router's state. Private to router.c and
 * router_forward.c.
 *
 * A function that takes a request expects it in no list. The request may be completed
 * and freed when the function returns.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_ROUTER_INTERNAL_H
#define KV_SERVER_REQUEST_ROUTER_INTERNAL_H

#include "common/util/idmap.h"
#include "server/node_parts.h"
#include "server/request/request.h"
#include "server/request/router.h"

enum {
    ROUTER_LISTS = KV_GROUPS_MAX + 1, /* The last one: no map yet. */
    ROUTER_NO_GROUP = KV_GROUPS_MAX,
};

/* Lists and lists_waiting agree: a bit is set where a list is not empty. */
struct router {
    struct request_list waiting[ROUTER_LISTS];
    uint64_t lists_waiting[NODE_GROUP_WORDS];
    uint64_t woken[NODE_GROUP_WORDS]; /* Lists to be tried at the turn's end. */
    struct idmap forwards;            /* By sent_forward_id. */
    struct request_list forwarded[STORE_NODES_MAX]; /* By position of the node. */
    uint64_t forward_id;                            /* Of the last one. */
    uint32_t waiting_count;
    struct buf message; /* Of a request that is passed on otherwise than it came. */
    uint64_t sweep_ms, forward_sweep_ms;
    struct router_stats stats;
};

_Static_assert(NODE_GROUP_WORDS * 64 >= ROUTER_LISTS, "each list has a bit");

/* ---- router.c ---- */

/* Takes `req` into a waiting list: that of a group, or ROUTER_NO_GROUP. Refuses the
 * request if the list is full. */
void router_wait_push(struct node *n, struct request *req, uint32_t list);

/* ---- router_forward.c ---- */

/* Takes `req` and sends it to node `leader`. If it cannot be sent, it waits for another
 * attempt. */
void router_forward(struct node *n, struct request *req, uint32_t leader);

/* Returns true if this write may be forwarded to `leader` now. */
bool router_link_admits(struct node *n, const struct request *req, uint32_t leader);

/* Takes a write that the link did not admit. The write waits, or is refused if it has
 * waited too long. */
void router_link_await(struct node *n, struct request *req, uint32_t leader);

/* Completes the forwarded requests whose deadline has passed, and the writes that their
 * clients should send to a new leader. */
void router_forwarded_sweep(struct node *n);

#endif
