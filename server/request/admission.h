/* server/request/admission.h - a node that is overloaded: whom it takes, and how it
 * says no.
 *
 * Each refusal for load reads "BUSY <N> ms: <cause>", and is counted by its lane
 * (lane.h) at the node that made it. A client should stay away for about N ms.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_ADMISSION_H
#define KV_SERVER_REQUEST_ADMISSION_H

#include "server/request/request.h"

/* Takes a request from the pool, in the lane of its MessagePack message. NULL: there is
 * no room, and *out_error says so. */
struct request *admission_admit(struct node *n, struct kv_bytes message,
                                struct rpc_error *out_error);
/* Moves a new, decoded request into the bulk lane if it belongs there. True: the pool
 * is too full for it, and it was answered. */
KV_MUST_CHECK bool admission_refuses_bulk(struct node *n, struct request *req);

/* Counts a refusal, and words it. `length`: of the full queue, in requests or KiB. */
void admission_error(struct node *n, enum lane lane, uint64_t length, const char *cause,
                     struct rpc_error *out);
/* The same, when the pool is what is full. */
void admission_pool_error(struct node *n, enum lane lane, struct rpc_error *out);
/* Ends a request with such a refusal. */
void admission_reply(struct request *req, uint64_t length, const char *format, ...)
    KV_PRINTF(3, 4);

#endif
