/* server/request/router.h - where a request goes: local leader, another node, or
 * waiting.
 *
 *   router_submit ──► group_submit            this node leads the group
 *        │       └──► peers_forward           another node does
 *        └──► waiting list of the group ──►   until a leader is known, or the deadline
 *
 * What certainly did nothing is tried again within the deadline. A write whose
 * forward got no answer ends as UNKNOWN: it is sent a second time only where the
 * server knows it again.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_ROUTER_H
#define KV_SERVER_REQUEST_ROUTER_H

#include "common/util/memory_usage.h"
#include "server/node.h"
#include "server/request/verdict.h"

enum {
    ROUTER_BACKOFF_MS_MIN = 5, /* After an answer that certainly did nothing. */
    ROUTER_BACKOFF_MS_MAX = 200,
    ROUTER_SWEEP_MS = 10, /* How often deadlines of waiting requests are looked at. */
};

/* ---- life ---- */

/* requests_max  how many ordinary ones can be under way. 0 or KV_ENOMEM. */
KV_MUST_CHECK int router_new(struct node *n, uint32_t requests_max,
                             struct router **out);
/* Ends what still waits. */
void router_free(struct router *r);

/* ---- events ---- */

/* Ends a request with NOT_LEADER and the address of that node; 0: NO_LEADER. */
void router_send_to(struct node *n, struct request *req, uint32_t leader);
/* Another node answered a forward: relays it, or tries again. */
void router_forward_done(struct node *n, uint32_t from_node, uint64_t forward_id,
                         struct kv_bytes tail);
/* The link to `node` is lost: whether it did what it was sent is unknown. */
void router_link_lost(struct node *n, uint32_t node);
/* Forwards to `node` from `first_id` on were never sent: they certainly did nothing. */
void router_forward_unsent(struct node *n, uint32_t node, uint64_t first_id);
/* Another node leads the group now, or nobody (0): reads that the last leader has not
 * answered are routed again, and what waits. */
void router_new_leader(struct node *n, group_id group, uint32_t leader);
/* The group's leader may be known now: what waits is routed again at the turn's end. */
void router_wake(struct node *n, group_id group);
void router_wake_all(struct node *n);
/* Turn end. Returns true when it handed something on. */
bool router_flush(struct node *n);

/* ---- work ---- */

/* Where to: local leader, another node, or waiting for a leader. */
void router_submit(struct node *n, struct request *req);
/* Forwards a client's whole kv.range or kv.count to a node that leads a group, if there
 * is one. */
enum request_verdict router_hand_over(struct node *n, struct request *req);
/* Sends one node a request of this node's own, once. Returns the number that its answer
 * will carry (server/admin/diagnostics_collect.h hears it); 0: it cannot be sent. One
 * that may overtake earlier requests can also be lost while the main link lasts. */
uint64_t router_ask(struct node *n, uint32_t node, struct kv_bytes message,
                    uint32_t deadline_ms, bool may_overtake);

/* ---- looking in ---- */

struct router_stats {
    uint32_t waiting, forwarded; /* Now. */
    uint64_t forwards, retries, forwards_unknown, forwards_stale;
};
/* Part of node_check(). */
void router_check(const struct router *r, bool is_quiet);
void router_stats_get(const struct router *r, struct router_stats *out);

/* During a restore, refuses the requests for keys of all other clients. It runs when a
 * request arrives, and again when the request has waited. */
KV_MUST_CHECK enum request_verdict router_admit_closed(struct node *n,
                                                       struct request *req);

void router_memory_add(const struct router *r, struct memory_usage *u);

#endif
