/* server/request/eval_quorum.h - executes a read-only Redis command with quorum reads.
 *
 * The node fetches the keys of the batch's first command, one quorum read after the
 * other, and evaluates the command on these rows. The front end resends the rest of the
 * batch afterwards, so the commands of a slot stay in order.
 *
 * Safety: each row is as current as a linearizable read (quorum_rule.h), and its expiry
 * is decided by the log (group_quorum.c). Rows that were read at one revision of one
 * group are a snapshot. If the revisions differ, or the command needs anything but
 * these rows, the batch becomes a linearizable read.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_EVAL_QUORUM_H
#define KV_SERVER_REQUEST_EVAL_QUORUM_H

#include "server/request/reply.h"

/* Takes a redis.read of this node's front end. */
void eval_quorum_submit(struct node *n, struct request *req);

/* Continues with the result of the quorum read of req->rpc.key. r->value is in the
 * request's arena. `ttl_ms` is as in struct peer_quorum_answer. */
void eval_quorum_take(struct node *n, struct request *req, const struct reply_result *r,
                      uint64_t ttl_ms);

#endif
