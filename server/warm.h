/* server/warm.h - the page fetcher: brings into the page cache what the event loop is
 * about to read.
 *
 * A page fault on the event loop would stop heartbeats and all other clients for as
 * long as the disk takes. So the loop tests each span before it reads it, queues a
 * missing one here, and tries again when that is done (server/group/group_cold.h).
 *
 * There are two queues, each with a thread of its own, so a point read never waits for
 * a scan. Within a queue, spans complete in order.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_WARM_H
#define KV_SERVER_WARM_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"
#include "storage/store.h"

struct disk_job;
struct node;
struct warm; /* One per node. */

enum {
    WARM_WAITING_MAX = 8192, /* Spans in a queue. */
    WARM_BUSY = 1024,        /* From this many on, nothing is fetched in advance. */
    WARM_JOB_ROWS = 256,     /* A job takes spans until it has this many rows. */
    WARM_LOOK_MS = 1000,     /* Between two tests of the whole state. */
};

enum warm_queue {
    WARM_POINTS, /* Single rows, short ranges, and all that a group's log waits for. */
    WARM_SCANS,
    WARM_QUEUES_COUNT,
};

/* The state of a read that has met missing pages; all zero if it has not. */
struct warm_wait {
    uint64_t ticket; /* For warm_is_done(). */
    uint32_t rounds; /* Consecutive attempts that met missing pages. */
};

KV_MUST_CHECK int warm_new(struct node *n, struct warm **out);
void warm_free(struct warm *w); /* No job may be running. */

/* Returns false if no row can be missing: the state is small, or all of it was in the
 * page cache a moment ago. */
bool warm_is_needed(struct node *n);

/* Returns false if reading the span would wait for the disk. */
bool warm_has(struct node *n, const struct store_span *span);

/* Queues a copy of the span, and sets *out_ticket. Its group is told by group_on_warm()
 * when it is done. Returns 0, or KV_EBUSY if the queue is full; *out_ticket is then
 * done when the queue has room again, and all groups are told. */
KV_MUST_CHECK int warm_want(struct node *n, enum warm_queue queue,
                            const struct store_span *span, uint64_t *out_ticket);

/* Ticket 0 is always done. */
bool warm_is_done(const struct node *n, uint64_t ticket);

static inline enum warm_queue warm_queue_of(uint64_t ticket)
{
    return (enum warm_queue)(ticket % WARM_QUEUES_COUNT);
}

/* Returns true if WARM_BUSY point reads are waiting. */
bool warm_is_busy(const struct node *n);

/* Part of node_check(). */
void warm_check(const struct warm *w);

/* At the end of a turn: starts a job for each idle queue. */
void warm_flush(struct node *n);
void warm_on_job(struct node *n, struct disk_job *job);

#endif
