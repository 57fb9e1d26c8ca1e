/* server/request/priority.h - the three priority classes of requests, and the share of
 * a queue that each may fill. Metrics name the class in the label `lane`.
 *
 *   0 ──────────── half ──────────── the bound ──── an eighth more
 *        bulk stops ┘   ordinary stops ┘    urgent stops ┘
 *
 * All classes count against one total, so only the last eighth is reserved. An urgent
 * request is rejected only when urgent requests have filled that reserve.
 *
 * Threads: any; the functions are pure. */
#ifndef KV_SERVER_REQUEST_PRIORITY_H
#define KV_SERVER_REQUEST_PRIORITY_H

#include "rpc/msg.h"

enum priority {
    PRIORITY_ORDINARY,
    PRIORITY_URGENT, /* Lease renewals and releases; node and operator requests. */
    PRIORITY_BULK,   /* Scans many keys. */
    PRIORITIES_COUNT,
};

enum {
    PRIORITY_URGENT_BYTES_MAX = 1024, /* Only a move.step can be longer and urgent. */
    PRIORITY_RESERVE_MIN = 64,        /* The minimum reserve for urgent requests. */
    PRIORITY_RANGE_ITEMS_MAX = 100,   /* A range with a higher limit is bulk. */
    PRIORITY_WAIT_MS_MIN = 10,
    PRIORITY_WAIT_MS_MAX = 500, /* Doubled for bulk. */
};

/* Returns true for a keepalive or release of a lock, semaphore or election. */
bool priority_is_of_lease(enum rpc_method method);
/* Classifies an undecoded message, or its first bytes, as urgent or ordinary. */
enum priority priority_of_message(struct kv_bytes message);
/* `is_part` is true for the subrequest to one group. */
bool priority_is_bulk(const struct rpc_request *q, bool is_part);

/* Returns the queue length below which a request of this class is admitted. `bound` is
 * the limit for ordinary requests. */
uint64_t priority_bound(enum priority priority, uint64_t bound);
/* Returns the client's backoff for a full queue of `length` requests or KiB. */
uint32_t priority_wait_ms(enum priority priority, uint64_t length);

const char *priority_name(enum priority priority);

#endif
