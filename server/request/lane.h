/* server/request/lane.h - the three priority classes of requests, and the share of a
 * queue that each may fill. Code and metrics call a class a lane; it is unrelated to
 * the disk lanes.
 *
 *   0 ──────────── half ──────────── the bound ──── an eighth more
 *        bulk stops ┘   ordinary stops ┘    urgent stops ┘
 *
 * All classes count against one total, so only the last eighth is reserved. An urgent
 * request is rejected only when urgent requests have filled that reserve.
 *
 * Threads: any; the functions are pure. */
#ifndef KV_SERVER_REQUEST_LANE_H
#define KV_SERVER_REQUEST_LANE_H

#include "rpc/msg.h"

enum lane {
    LANE_ORDINARY,
    LANE_URGENT, /* Lease renewals and releases; node and operator requests. */
    LANE_BULK,   /* Scans many keys. */
    LANES_COUNT,
};

enum {
    LANE_URGENT_BYTES_MAX = 1024, /* Only a move.step can be longer and urgent. */
    LANE_RESERVE_MIN = 64,        /* The minimum reserve for urgent requests. */
    LANE_RANGE_ITEMS_MAX = 100,   /* A range with a higher limit is bulk. */
    LANE_WAIT_MS_MIN = 10,
    LANE_WAIT_MS_MAX = 500, /* Doubled for bulk. */
};

/* Returns true for a keepalive or release of a lock, semaphore or election. */
bool lane_is_of_lease(enum rpc_method method);
/* Classifies an undecoded message, or its first bytes, as urgent or ordinary. */
enum lane lane_of_message(struct kv_bytes message);
/* `is_part` is true for the subrequest to one group. */
bool lane_is_bulk(const struct rpc_request *q, bool is_part);

/* Returns the queue length below which a request of this class is admitted. `bound` is
 * the limit for ordinary requests. */
uint64_t lane_bound(enum lane lane, uint64_t bound);
/* Returns the client's backoff for a full queue of `length` requests or KiB. */
uint32_t lane_wait_ms(enum lane lane, uint64_t length);

const char *lane_name(enum lane lane);

#endif
