/* server/redis/redis.h - the Redis front end's interface to the rest of the node.
 *
 *   bytes ──► commands queue in a session ──► start in order ──► replies in order
 *                                              ├─ in the front end
 *                                              └─ in a batch (server/redis/eval/)
 *
 * The front end is allocated when the first RESP client connects or a peer sends
 * Pub/Sub traffic. Until then these functions return immediately.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REDIS_REDIS_H
#define KV_SERVER_REDIS_REDIS_H

#include "server/apply/history.h"
#include "server/node.h"
#include "server/request/conn.h"

/* Call after all requests have completed and all connections are closed. */
void redis_free(struct redis *frontend);

/* RESP on a client's connection. When the connection closes, the commands that it has
 * sent are still executed, up to the first failure. */
extern const struct conn_protocol redis_protocol;

/* ---- event loop ---- */

/* Starts the queued commands that can start. */
void redis_flush(struct node *n);
/* Sends Pub/Sub messages and subscriber counts. Call once before peers_flush(). */
void redis_flush_peers(struct node *n);
/* The node was paused: refuses the writes that are queued, or arrive while a session's
 * connection is late (server/pause.h). */
void redis_on_pause(struct node *n);
/* Part of node_check(). */
void redis_check(const struct node *n, bool is_quiet);

/* ---- Pub/Sub ---- */

/* Returns the channel's subscribers on all nodes. Adds the cost to *io_work. */
uint32_t redis_listeners(struct node *n, bool is_shard, struct kv_bytes channel,
                         uint64_t *io_work);
/* Publishes the messages in eval_result.published. */
void redis_publish_all(struct node *n, struct kv_bytes published);
/* Sends keyspace notifications for the newest batch of changes in `h`. */
void redis_on_batch(struct node *n, const struct history *h);
/* Changes were skipped: disconnects the keyspace subscribers so that they notice. */
void redis_on_gap(struct node *n);
/* The group's history was reset: calls redis_on_gap() if it may have had changes. */
void redis_on_reset(struct node *n, struct group *g);
/* The group has applied RELEASE or ACQUIRE. */
void redis_on_handoff(struct node *n, struct group *g);
/* Processes a CHANNELS frame. Returns 0, KV_EPROTO or KV_ENOMEM. */
KV_MUST_CHECK int redis_channels_take(struct node *n, uint32_t from,
                                      struct kv_bytes body);
void redis_link_lost(struct node *n, uint32_t node);

#endif
