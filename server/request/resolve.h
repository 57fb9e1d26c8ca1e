/* server/request/resolve.h - options that the receiving node resolves.
 *
 * A range's `prefix` becomes its bounds, and `idem` without `stamp` gets a stamp. The
 * message is rewritten, so other nodes receive only what every version understands.
 *
 * Such a key is the caller's, who may run the whole job again, so its result is kept
 * for a day by default. A client that stamps a key identifies only its own retries.
 *
 * The stamp is chosen once per request. Every copy that nodes send to each other has
 * that stamp, and is refused once the stored result may have expired. A client's own
 * retry gets a new stamp, so it is deduplicated only while the result is stored.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_RESOLVE_H
#define KV_SERVER_REQUEST_RESOLVE_H

#include "server/request/request.h"

/* Updates req->rpc and req->message of a request that has just been decoded. Returns 0,
 * KV_ENOMEM, or KV_EBADREQUEST or KV_ETOOLARGE with *out_error. */
KV_MUST_CHECK int resolve_options(const struct node *n, struct request *req,
                                  struct rpc_error *out_error);

/* Returns the slot of the first key, whose group stores a write's result. */
uint16_t resolve_first_slot(const struct rpc_request *q);

#endif
