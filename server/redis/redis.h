/* server/redis/redis.h - the door for Redis clients, as the rest of the node sees it.
 *
 *   bytes ──► commands wait in their session ──► begun, in order ──► answers, in order
 *                                                 ├─ by the door itself
 *                                                 └─ as a run (server/redis/eval/)
 *
 * The door is made when the first client speaks RESP, or another node tells of a
 * channel. Until then each of these calls is one branch.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REDIS_REDIS_H
#define KV_SERVER_REDIS_REDIS_H

#include "server/apply/history.h"
#include "server/node.h"
#include "server/request/conn.h"

/* After all requests have ended and all conns are closed. */
void redis_free(struct redis *frontend);

/* RESP on a client's connection. When the connection closes, the commands that it has
 * sent are still executed, up to the first failure. */
extern const struct conn_protocol redis_protocol;

/* ---- the turn ---- */

/* Begins the commands that may begin. */
void redis_flush(struct node *n);
/* Once, before peers_flush(): messages and counts of subscribers. */
void redis_tell_peers(struct node *n);
/* 0 while something is to be done; else UINT64_MAX. */
uint64_t redis_deadline_ms(const struct node *n);
/* Part of node_check(). */
void redis_check(const struct node *n, bool is_quiet);

/* ---- channels ---- */

/* Subscribers on all nodes that a message would reach. Adds what it costs. */
uint32_t redis_listeners(struct node *n, struct kv_bytes channel, uint64_t *io_work);
/* Publishes what a run has: eval_result.published. */
void redis_publish_all(struct node *n, struct kv_bytes published);
/* Keys have changed: the newest batch. */
void redis_on_batch(struct node *n, const struct history *h);
/* Changes were passed over: who listens to keys is closed, and so knows. */
void redis_on_gap(struct node *n);
/* A CHANNELS frame. 0, KV_EPROTO, KV_ENOMEM. */
KV_MUST_CHECK int redis_channels_take(struct node *n, uint32_t from,
                                      struct kv_bytes body);
void redis_link_lost(struct node *n, uint32_t node);

#endif
