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

struct redis_session;

/* After all requests have ended and all conns are closed. */
void redis_free(struct redis *auth);

/* ---- a connection (server/request/conn.c) ---- */

/* 0 or KV_ENOMEM. */
KV_MUST_CHECK int redis_open(struct node *n, uint64_t conn, struct principal *principal,
                             struct redis_session **out);
/* The client has gone. What it has sent is carried out, up to the first failure. */
void redis_closed(struct redis_session *s);
/* Its bytes have come (common/base/prefetch.h). NULL is fine. */
void redis_session_fetch(const struct redis_session *s);

/* Looks for the end of a command. 0: it is after *out_part bytes; KV_EAGAIN; KV_EPROTO,
 * and from then on KV_ECLOSED: the session closes when all before is answered.
 * Sets *io_drops when the command is too large to be kept. */
KV_MUST_CHECK int redis_feed(struct redis_session *s, const uint8_t *data, size_t len,
                             size_t *out_part, bool *io_drops);
/* A whole command, which is copied. False: this is no Redis client; nothing more of it
 * is carried out. */
KV_MUST_CHECK bool redis_command(struct redis_session *s, struct kv_bytes command);
/* In its place: it was not kept. */
void redis_dropped(struct redis_session *s);

/* Should reading stop; may it go on? */
bool redis_is_full(const struct redis_session *s);
bool redis_has_room(const struct redis_session *s);
/* Its guest may have other rights, or wait no more. */
void redis_reauthorize(struct redis_session *s);
/* The client may have read some of its answers. */
void redis_drained(struct redis_session *s);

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
