/* server/cluster/leader_cache.h - who leads which group, as far as this node has heard;
 * and clients that asked for it are told.
 *
 * A client whose leader has died without a word, or stands still, would find the next
 * one only when its own patience ends; so `hello` with {leaders: true} subscribes its
 * connection to `cluster.leaders`: what this node knows, and then each change. Changes
 * are gathered until the turn's end, and one that a slow client could not take goes
 * with the next; a turn serves at most LEADERS_TURN_CONNS connections.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_CLUSTER_LEADER_CACHE_H
#define KV_SERVER_CLUSTER_LEADER_CACHE_H

#include "raft/types.h"
#include "server/node.h"

enum {
    LEADERS_TURN_CONNS = 256,
};

/* Takes room for so many connections. 0 or KV_ENOMEM. */
KV_MUST_CHECK int leader_cache_new(struct node *n, uint32_t connections_max,
                                   struct leaders **out);
void leader_cache_free(struct leaders *ns);

/* ---- who leads ---- */

/* The node that leads the group, 0: nobody is known. */
uint32_t leader_cache_find(const struct node *n, group_id group);
/* This node's replica has seen who leads in `term`; 0: nobody. */
void leader_cache_seen(struct node *n, group_id group, uint32_t leader, raft_term term);
/* Another node says so. */
void leader_cache_heard(struct node *n, uint32_t from, group_id group, uint32_t leader,
                        raft_term term);
/* `node` was asked and does not lead. It says that `other` does (0: it knows none). */
void leader_cache_missed(struct node *n, group_id group, uint32_t node, uint32_t other);

/* ---- clients ---- */

/* The connection wants to hear; it hears at once what is known. Without memory for it
 * nothing is promised. */
void leader_cache_subscribe(struct node *n, uint64_t conn);
bool leader_cache_is_subscribed(const struct node *n, uint64_t conn);
void leader_cache_conn_closed(struct node *n, uint64_t conn);

/* Turn end, before conns_flush(): tells those that have not heard yet. */
void leader_cache_flush(struct node *n);

#endif
