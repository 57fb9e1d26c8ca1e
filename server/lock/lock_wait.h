/* server/lock/lock_wait.h - waits for a lock on behalf of a client of any protocol.
 *
 * An acquire with wait_ms and without deadline_ms is executed as a series of
 * subrequests, each with the remaining wait and a short deadline. Only the receiving
 * node knows when the wait ends, so it survives leader changes and may exceed
 * NODE_DEADLINE_MS_MAX. The series ends when the leader has granted the lock or removed
 * the waiter. It also ends, with the place in the result, if the client has
 * disconnected, the node stops, or another request of the same owner takes over.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_LOCK_LOCK_WAIT_H
#define KV_SERVER_LOCK_LOCK_WAIT_H

#include "server/request/request.h"

/* Executes such an acquire, and completes `req` when the series ends. */
void lock_wait_begin(struct node *n, struct request *req);
/* Returns a value for the option waiter, with which a front end can cancel an acquire
 * whose client disconnects. */
uint64_t lock_wait_waiter_new(const struct node *n);
/* Takes the owner of this acquire out of the queue, unless another request has taken
 * over its wait. A grant stays: the client may have learned of it by asking again. */
void lock_wait_cancel(struct node *n, const struct rpc_request *acquire);

#endif
