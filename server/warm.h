/* server/warm.h - brings into memory what reads are going to look at.
 *
 * The loop reads the state itself, and a page that is not in memory would stop it for
 * as long as the disk takes: no heartbeat, no other client. So the code that is going
 * to read a row asks here first. Missing pages are fetched together, in one job of the
 * reading thread; after that, the read is made as ever.
 *
 * Threads:  loop thread.
 */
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
    WARM_WAITING_MAX = 8192, /* Spans that wait; more are refused. */
    WARM_BUSY = 256,         /* Above it, nothing is fetched ahead. */
    WARM_JOB_ROWS = 8,       /* Of a job, about; the disk gets so many reads at once. */
    WARM_LOOK_MS = 1000,     /* Between two looks at the whole state. */
};

KV_MUST_CHECK int warm_new(struct node *n, struct warm **out);
void warm_free(struct warm *w); /* No job may be running. */

/* Can anything be missing? False: the state is so small that it stays in memory, or all
 * of it was there a moment ago. */
bool warm_is_needed(struct node *n);

/* Brings the span into memory, unless it is there. The key and end are copied.
 * *out_number  what to wait for with warm_is_done(); 0: it is there already.
 * Returns 0, or KV_EBUSY when too much waits. */
KV_MUST_CHECK int warm_want(struct node *n, struct store_span *span,
                            uint64_t *out_number);
bool warm_is_done(const struct node *n, uint64_t number);
/* So much waits that nothing should be wanted on suspicion. */
bool warm_is_busy(const struct node *n);
/* Part of node_check(). */
void warm_check(const struct warm *w);

/* Turn end: hands out the next job, if none is running. */
void warm_flush(struct node *n);
/* The job is back: its groups are told by group_on_warm(). */
void warm_on_job(struct node *n, struct disk_job *job);

#endif
