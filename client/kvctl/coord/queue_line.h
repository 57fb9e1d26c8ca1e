/* client/kvctl/coord/queue_line.h - assigns each ready job to one idle worker.
 *
 * The idle workers of a queue form a line, last in, first out. The line is not stored.
 * Each worker derives its own position from one watch, which delivers the queue's
 * changes to all workers in the same order:
 *
 *   A worker announces "0 NONCE"   That worker becomes the first in line.
 *   A job becomes ready            The first worker leaves the line and claims the job.
 *                                  If the line is empty, every worker may claim it.
 *   A claim announces "N"          The first N workers leave the line. The claimant was
 *                                  the last of them; the others, if alive, join again.
 *
 * An announcement is a put of {NAME}w/idle. Only its watch event matters, so the key
 * expires almost at once, and an idle worker has nothing to renew.
 *
 * A worker scans the queue if a job that was assigned to another worker stays unclaimed
 * for too long. That timeout grows with the logarithm of the worker's position, so few
 * workers react to one that is dead, and a line full of dead workers costs six steps.
 *
 * The line only determines when a worker tries to claim a job. Workers that disagree
 * about it, or that ignore it as kvctl 0.2 does, cause a failed claim or a timeout. The
 * comparisons of the claim still give each job to one worker.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_COORD_QUEUE_LINE_H
#define KV_CLIENT_KVCTL_COORD_QUEUE_LINE_H

#include "client/kvctl/coord/job.h"

enum {
    QUEUE_LINE_ASSIGNED_MAX = 1024, /* Any worker may claim further jobs. */
    QUEUE_LINE_VALUE_BYTES_MAX = 4096,
};

struct queue_line_job {
    char id[JOB_ID_BYTES];
    uint64_t ready_at;
};

/* Zero it and set `jobs`. It must live as long as the client. */
struct queue_line {
    struct jobs *jobs;
    struct kv_watch *watch;
    bool has_begun;
    bool is_refused;      /* The watch was refused; job_wait() is used instead. */
    bool is_announced;    /* This worker is in line, or has asked to be. */
    bool is_blocked;      /* The last scan found nothing, and the worker is waiting. */
    uint32_t busy_rounds; /* Calls of queue_line_wait() since the worker was idle. */

    uint32_t length;   /* Known workers in line. */
    uint32_t position; /* This worker's, from the back: `length` is first, 0 absent. */
    char own_job[JOB_ID_BYTES]; /* To be claimed without a scan; "": none. */
    /* If that job is new and small, its revision and value; otherwise the first is
     * 0. */
    uint64_t own_rev;
    size_t own_value_len;
    char own_value[QUEUE_LINE_VALUE_BYTES_MAX];
    /* Unclaimed jobs of other workers, oldest first. */
    struct queue_line_job assigned[QUEUE_LINE_ASSIGNED_MAX];
    uint32_t assigned_count;

    char key[JOB_KEY_BYTES];
    char joining[JOB_PROOF_BYTES], leaving[JOB_PROOF_BYTES]; /* Announced values. */
};

/* Like job_wait(), but waits in line, and so returns only when this worker should try
 * to claim a job. A busy worker calls it with `ms` 0 before each scan. */
int queue_line_wait(struct queue_line *line, uint64_t ms);
/* Stops the watch and forgets the line. */
void queue_line_stop(struct queue_line *line);

/* Updates the line from the watch's events, which consist of whole revisions. */
void queue_line_apply(struct queue_line *line, const struct kv_event *events,
                      size_t count, uint64_t now_ms);
/* Returns the time at which a job of another worker is overdue, or UINT64_MAX. */
uint64_t queue_line_overdue_at(const struct queue_line *line);
/* Returns true if a scan should leave this job to another worker. */
bool queue_line_is_assigned(const struct queue_line *line, const char *id);

/* Returns false unless this worker is in line. Otherwise writes the announcement that
 * its claim must include, which is valid until the next call. */
bool queue_line_leave(struct queue_line *line, struct kv_txn_op *out_put);

#endif
