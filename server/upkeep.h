/* server/upkeep.h - paces what the disk does on the side: sweeping and scrubbing.
 *
 * Sweeping deletes what old snapshots and compaction left, in bounded steps, until
 * nothing is left. Scrubbing reads everything that is stored, a few bytes at a time and
 * with a pause after each round, and tells the group whose entry or rows are
 * damaged. The log and the state are swept by separate jobs, on separate lanes.
 *
 * A check sums the stored rows of one group on demand, at full speed, and compares them
 * with the group's sums. Groups take turns, and other jobs run between the steps.
 *
 * The log's sweep also flushes the journal into LMDB when the log is quiet: after
 * UPKEEP_IDLE_INTERVALS of UPKEEP_SWEEP_MS without a commit, or after
 * UPKEEP_LIGHT_INTERVALS in a row with light load. A flush writes several times as much
 * as a commit, so it should cover many. It ends early when the load is no longer light.
 * An idle node's groups log their time with EXPIREs. While the journal has no other new
 * entry and no vote, the flush therefore waits for UPKEEP_EXPIRES_MS.
 *
 * The state's sweep also returns unused space to the file system. The limits of
 * node.deltas and node.backlog follow the space that is left.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_UPKEEP_H
#define KV_SERVER_UPKEEP_H

#include "server/node.h"

enum {
    UPKEEP_SWEEP_MS = 1000, /* Between looks; at once while there is more. */
    UPKEEP_SCRUB_MS = 250,  /* Between steps of scrub_bytes_per_s / 4 bytes. */
    UPKEEP_CHECK_BYTES = 1024 * 1024, /* One step of a check. */
    UPKEEP_LIGHT_COMMITS = 50,      /* Light load: at most this many log commits ... */
    UPKEEP_LIGHT_BYTES = 64 * 1024, /* ... and bytes of entries per interval. */
    UPKEEP_LIGHT_INTERVALS = 30,
    UPKEEP_IDLE_INTERVALS = 3,
    UPKEEP_EXPIRES_MS = 60 * 60 * 1000,
};

KV_MUST_CHECK int upkeep_new(struct node *n, struct upkeep **out);
void upkeep_free(struct upkeep *u); /* No job may be running. */
void upkeep_on_job(struct node *n, struct disk_job *job);
/* Notes what a DISK_LOG job has written. Call it while the job's records are valid. */
void upkeep_on_commit(struct node *n, const struct disk_job *job);

/* Adapts the limits to the store's space; to be called after each disk job. */
void upkeep_limits_update(struct node *n);

/* Returns true if a check of the group that began after `since_ms` has found its rows
 * sound. Otherwise it schedules such a check, unless one has begun already. A check
 * that fails calls group_on_damage(). */
bool upkeep_check(struct node *n, group_id group, uint64_t since_ms);
/* Returns when the group's latest successful check began, or 0. */
uint64_t upkeep_check_passed_ms(const struct node *n, group_id group);

/* Reports a disk job that may have replaced or deleted the group's rows. */
void upkeep_rows_replaced(struct node *n, group_id group);
/* Returns the time of the last such job, or else of the node's start. */
uint64_t upkeep_rows_since_ms(const struct node *n, group_id group);

struct upkeep_stats {
    uint64_t sweeps, scrubs, scrub_bytes, scrub_rounds;
    uint64_t defrags; /* Files that were replaced by a defragmented copy. */
};
void upkeep_stats_get(const struct upkeep *u, struct upkeep_stats *out);

#endif
