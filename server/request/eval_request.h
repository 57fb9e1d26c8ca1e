/* server/request/eval_request.h - requests that are runs (server/redis/eval/eval.h).
 *
 * redis.read and redis.write carry their body, and only nodes send them. The methods
 * bf.* are for clients: each becomes the Redis command of its name, and its answer a
 * value.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_EVAL_REQUEST_H
#define KV_SERVER_REQUEST_EVAL_REQUEST_H

#include "server/request/request.h"

/* Finds the body and slot of a decoded request, and hands it to the router. */
void eval_request_submit(struct node *n, struct request *req);

/* Ends it: the cluster's feature level is too low. */
void eval_request_refuse_level(const struct node *n, struct request *req);

/* Is the answer of a bf.* an error? Then *out is that. */
bool eval_request_failed(const struct request *req, struct rpc_error *out);

#endif
