/* server/request/eval_request.h - requests that carry a Redis command batch
 * (server/redis/eval/eval.h).
 *
 * Only nodes send redis.read and redis.write, whose value is the batch. The bf.*
 * methods are for clients: each becomes the Redis command of the same name, and returns
 * the RESP reply as its value.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_EVAL_REQUEST_H
#define KV_SERVER_REQUEST_EVAL_REQUEST_H

#include "server/request/request.h"

/* Sets the batch and slot of a decoded request, and routes the request. */
void eval_request_submit(struct node *n, struct request *req);

/* If the reply to a bf.* method contains an error, sets *out and returns true. */
bool eval_request_failed(const struct request *req, struct rpc_error *out);

#endif
