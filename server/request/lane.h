/* server/request/lane.h - three lanes of requests, and how much of a bound each may
 * use.
 *
 *   0 ──────────── half ──────────── the bound ──── an eighth more
 *        bulk stops ┘   ordinary stops ┘    urgent stops ┘
 *
 * All lanes count against one number, so no room lies idle but the last piece. An
 * urgent request is refused only when urgent ones have filled that. Pure.
 *
 * Used by:  admission.c, and whoever has a queue of requests.
 * Threads:  any.
 */
#ifndef KV_SERVER_REQUEST_LANE_H
#define KV_SERVER_REQUEST_LANE_H

#include "rpc/msg.h"

enum lane {
    LANE_ORDINARY,
    LANE_URGENT, /* Keeps or ends a lease, or lets a node or an operator act. */
    LANE_BULK,   /* Walks over many keys. */
    LANES_COUNT,
};

enum {
    LANE_URGENT_BYTES_MAX = 1024, /* A longer message is ordinary, whatever it asks. */
    LANE_RESERVE_MIN = 64,        /* Of urgent ones, above the smallest bound. */
    LANE_RANGE_ITEMS_MAX = 100,   /* A range with a higher limit is bulk. */
    LANE_WAIT_MS_MIN = 10,
    LANE_WAIT_MS_MAX = 500, /* Twice that for bulk. */
};

/* Is it a keepalive or a release: of a lock, a semaphore or an election? */
bool lane_is_of_lease(enum rpc_method method);
/* Urgent or ordinary, by a message that is not decoded yet; or by its first bytes. */
enum lane lane_of_message(struct kv_bytes message);
/* Is it bulk? `is_part`: one group's part of it. */
bool lane_is_bulk(const struct rpc_request *q, bool is_part);

/* A request of this lane is taken while fewer than this are there. `bound`: that of
 * ordinary ones. */
uint64_t lane_bound(enum lane lane, uint64_t bound);
/* How long a client should stay away from a queue of `length` requests, or KiB. */
uint32_t lane_wait_ms(enum lane lane, uint64_t length);

const char *lane_name(enum lane lane);

#endif
