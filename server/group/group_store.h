/* server/group/group_store.h - checkpoints, log compaction and log reads.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_GROUP_STORE_H
#define KV_SERVER_GROUP_GROUP_STORE_H

#include "server/group/group_internal.h"

/* Call once, before any other function of this header. */
void group_store_open(struct group *g);
/* Begins to measure the log that the group has found. Call once, after the log and the
 * state are open. */
void group_store_measure_begin(struct group *g);
/* Handles a finished DISK_CHECKPOINT job. */
void group_store_job(struct group *g, struct disk_job *job);
/* True while a checkpoint job is on the disk thread. */
bool group_store_is_writing(const struct group *g);
/* Returns how many of the first `max` queued writes may be proposed now, and charges
 * them to the throttle. If that is none, the group is flushed after the delay. */
uint32_t group_store_admit(struct group *g, uint32_t max);
/* Notes that the state has changes that a checkpoint must write. */
void group_store_touched(struct group *g);
/* Schedules a checkpoint after a command, and a later one after an EXPIRE. */
group_applied_fn group_store_applied;
/* Abandons a checkpoint that is due or has met a full disk, because a snapshot has
 * replaced the state on disk. */
void group_store_replaced(struct group *g);
/* Forgets where the log can be cut, because a snapshot has replaced the log. */
void group_store_log_replaced(struct group *g);
/* Drops the records that the tail need not hold. */
void group_tail_trim(struct group *g);
/* Deletes log entries up to `base`, which the checkpoint covers. */
void group_compact(struct group *g, const struct raft_base *base);
/* A record from the tail or the log, in `arena` then. Errors of log_read. */
KV_MUST_CHECK int group_record(struct group *g, raft_index index, struct arena *arena,
                               struct kv_bytes *out);

#endif
