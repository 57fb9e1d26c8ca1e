/* server/history/history_disk.h - the watch history of all groups on disk.
 *
 * Each group collects its batches in an open block, which is written when it is full
 * and before each checkpoint. Replaying the log regenerates the batches after the
 * checkpoint. All groups append to one sequence of files, and the oldest file is
 * deleted when the node's budget is used up. An index in memory lists the blocks.
 *
 * Safety. The blocks of a group form a chain: each begins at the entry at which the one
 * before ends, and the last ends at an entry that this replica has applied. Entries are
 * compared by revision and hash, so a block from another log (after a rescue, a restore
 * or a partial copy of the directory) never joins the chain. Blocks before a break in
 * the chain are ignored. Changes that the replica never saw or could not write are
 * covered by a gap block, which keeps the older blocks usable. Every read is verified.
 *
 * Nothing depends on the files, so they are written without fsync, a failure only
 * shortens the history, and no request waits for them.
 *
 * Threads:  loop thread. A NULL `d` means that history is not kept on disk. */
#ifndef KV_SERVER_HISTORY_HISTORY_DISK_H
#define KV_SERVER_HISTORY_HISTORY_DISK_H

#include "common/util/memory_usage.h"
#include "server/apply/history.h"
#include "server/group/group.h"
#include "server/history/history_block.h"

struct history_disk; /* One per node. */

/* Builds the index from the files; blocks, so call it before the event loop runs. With
 * a budget of 0, deletes the files and sets *out to NULL. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int history_disk_new(struct node *n, struct history_disk **out);
void history_disk_free(struct history_disk *d); /* No job may be running. */

/* Adapts the budget to the free space; to be called about once a second. */
void history_disk_tick(struct history_disk *d);
/* Takes back a DISK_HISTORY or DISK_HISTORY_READ job, and may free it. */
void history_disk_on_job(struct history_disk *d, struct disk_job *job);

/* ---- writing; `at` is the group's last applied entry ---- */

static inline struct history_point group_history_point(struct group *g)
{
    return (struct history_point){group_rev(g), group_state_meta(g)->applied.hash,
                                  group_history(g)->time_ms};
}

/* The group was opened, or its history in memory begins anew: keeps the blocks only if
 * they lead to `at`. */
void history_disk_open(struct history_disk *d, group_id group, struct history_point at);
/* No earlier position leads to `at`: forgets all of the group's blocks. */
void history_disk_reset(struct history_disk *d, group_id group,
                        struct history_point at);
/* Copies the newest batch of `h`. */
void history_disk_add(struct history_disk *d, group_id group, struct history_point at,
                      const struct history *h);
/* Ends the open block at `at` and submits it, ahead of any later checkpoint. */
void history_disk_cut(struct history_disk *d, group_id group, struct history_point at);
/* The same, but changes since the last cut are missing: writes a gap block. */
void history_disk_skip(struct history_disk *d, group_id group, struct history_point at);

/* ---- reading ---- */

struct history_query {
    group_id group;
    uint64_t after;  /* The changes that follow this revision, */
    bool wants_prev; /* with their previous values. */
};

/* All batches of a revision interval that contains the query's next revision. */
struct history_span {
    struct kv_bytes batches; /* Borrowed until the next event of the node. */
    uint64_t end_rev;
};

/* Returns 0 if the query's next revision is retained, KV_ECOMPACTED if it is in a gap,
 * or KV_EOVERFLOW if it is outside the chain. */
int history_disk_find(const struct history_disk *d, struct history_query q);
/* Returns 0, an error of history_disk_find(), or KV_EAGAIN: call again after the next
 * history_disk_on_job(). One block is read at a time, and a few are cached. */
int history_disk_read(struct history_disk *d, struct history_query q,
                      struct history_span *out);
/* Returns the oldest revision from which there is no gap up to `q.after`. */
uint64_t history_disk_floor(const struct history_disk *d, struct history_query q);
/* Returns the time of a `floor` that history_disk_floor() has lowered; 0: unknown. */
uint64_t history_disk_floor_ms(const struct history_disk *d, group_id group,
                               uint64_t floor);
/* Returns the time of the entry at which the written blocks end, or 0. */
uint64_t history_disk_end_ms(const struct history_disk *d, group_id group);

struct history_disk_stats {
    uint64_t bytes, bytes_max; /* Of the files, and the current budget. */
    uint64_t added_bytes;      /* Since the start. */
};
struct history_disk_stats history_disk_stats(const struct history_disk *d);

/* Adds the index, the unwritten blocks and the cache. NULL is fine. */
void history_disk_memory_add(const struct history_disk *d, struct memory_usage *u);

#endif
