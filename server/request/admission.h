/* server/request/admission.h - admission control for an overloaded node.
 *
 * Every rejection due to load reads "BUSY <N> ms: <cause>", and the client should back
 * off for about N ms. The rejecting node counts it by priority class (priority.h).
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_ADMISSION_H
#define KV_SERVER_REQUEST_ADMISSION_H

#include "server/request/request.h"

/* Allocates a request in the priority class of its MessagePack message. Returns NULL
 * and sets *out_error if the pool is full for that class. */
struct request *admission_admit(struct node *n, struct kv_bytes message,
                                struct rpc_error *out_error);
/* Moves a newly decoded request to the bulk class if it belongs there. If the pool is
 * full for that class, completes the request with BUSY. */
KV_MUST_CHECK enum request_verdict admission_admit_bulk(struct node *n,
                                                        struct request *req);

/* Counts a rejection and formats its error. `length` is the size of the full queue, in
 * requests or KiB. */
void admission_error(struct node *n, enum priority priority, uint64_t length,
                     const char *cause, struct rpc_error *out);
/* As admission_error(), for a full request pool. */
void admission_pool_error(struct node *n, enum priority priority,
                          struct rpc_error *out);
/* Completes `req` with an admission_error(). */
void admission_reply(struct request *req, uint64_t length, const char *format, ...)
    KV_PRINTF(3, 4);
/* The same for a write that would miss its deadline, behind `waiting_ms` of work. */
void admission_reply_late(struct request *req, uint64_t waiting_ms, const char *format,
                          ...) KV_PRINTF(3, 4);
/* Returns false for the writes that are never refused as late. */
bool admission_may_be_late(const struct request *req);

#endif
