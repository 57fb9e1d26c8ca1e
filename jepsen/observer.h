/* jepsen/observer.h - polls the status of every endpoint during a run.
 *
 * Threads: the loop's thread. */
#ifndef KV_JEPSEN_OBSERVER_H
#define KV_JEPSEN_OBSERVER_H

#include <uv.h>

#include "jepsen/observed.h"
#include "jepsen/stalls.h"
#include "jepsen/worker.h"

struct observer_poll {
    struct observer *observer;
    struct kv_client *client;
    int64_t asked_ns;
    bool is_in_flight;
};

struct observer {
    struct observed *observed; /* NULL: not open. */
    struct stalls *pauses;     /* The run's. */
    uint64_t begin_ns; /* monotonic_ns() of the history's time 0; 0: record nothing. */
    struct observer_poll polls[OPTIONS_NODES_MAX];
};

/* Creates a client for each node of o->observed, with the workers' loop and login, and
 * runs the loop until each has connected or failed. Returns 0 or KV_ENOMEM. Call
 * observer_close() in either case. */
KV_MUST_CHECK int observer_open(struct observer *o,
                                const struct workers_options *access);

/* Sends a status request to each node that has none in flight. */
void observer_poll(struct observer *o);

/* Discards the requests in flight. Run the loop once more before closing it. */
void observer_close(struct observer *o);

#endif
