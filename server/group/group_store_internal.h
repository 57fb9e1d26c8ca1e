/* server/group/group_store_internal.h - shared by the files group_store*.c.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_GROUP_STORE_INTERNAL_H
#define KV_SERVER_GROUP_GROUP_STORE_INTERNAL_H

#include "server/group/group_store.h"
#include "server/throttle.h"

enum {
    GROUP_LOG_MARKS = 64,  /* Places where the log may be cut by its bytes. */
    GROUP_BUDGET_MS = 100, /* Between looks at a full budget for deltas. */
    GROUP_ANNOUNCE_MS = 5, /* With a round trip: until peers have a new ticket. */
    GROUP_ROW_BYTES = 128, /* Of a delta, about, for a row beyond its request. */
    GROUP_LIVE_MS = 1000,  /* A peer that answered since then is there. */
    GROUP_CATCH_UP_SILENT_MS = 10000, /* The same for a peer that catches up. */
    GROUP_LAG_FACTOR = 8, /* Times its usual length, the log is kept for a peer, */
    GROUP_CATCH_UP_SNAPSHOTS = 2, /* plus so many snapshots' bytes if it catches up. */
    GROUP_GONE_MS = 10 * 60 * 1000, /* The log keeps nothing for it any more. */
    GROUP_COPY_BYTES = 256 * 1024, /* Of the log, for which a checkpoint is worth it. */
    GROUP_QUIET_PART = 30, /* Of checkpoint_ms_max without a change: it is quiet. */
    /* Entries that only log the time, one a minute, until a checkpoint is due. */
    GROUP_IDLE_ENTRIES = 512,
    /* The node's backlog limit, an eighth of the free space, below which that space
     * counts as scarce. */
    GROUP_TIGHT_BYTES = 8 * 1024 * 1024,
};

/* How long the log had become when a checkpoint was there. */
struct group_log_mark {
    raft_index index; /* Of the checkpoint. */
    uint64_t bytes;   /* g->log_bytes then. */
};

/* The pass over the log that the group found when it opened. */
struct group_log_measure {
    raft_index index;      /* The next entry to measure; 0: the pass has ended. */
    raft_index checkpoint; /* At the opening. */
    uint64_t bytes;        /* Of the entries after `index`. */
    uint64_t marked_bytes; /* `bytes` at the latest mark. */
    struct warm_wait warm;
};

struct group_store {
    bool checkpoint_running;
    bool checkpoint_retry;           /* The frozen delta awaits space or the log. */
    bool is_pressed;                 /* Space ran out: keep no more log than needed. */
    bool was_full;                   /* Space ran out since this delta began. */
    struct group_store_split *split; /* It is written in parts; else NULL. */
    uint64_t checkpoint_ms; /* When the next one is due; UINT64_MAX: not by time. */
    uint64_t quiet_ms;      /* When the group is quiet, if nothing more changes. */
    uint64_t budget_ms; /* When to look for room in a node budget again; 0: never. */
    uint64_t turn_ms;   /* The wait for a turn ends then at the latest; 0: no wait. */
    struct throttle throttle; /* Of proposals, since the delta was frozen. */
    uint32_t marks_count;
    struct group_log_mark marks[GROUP_LOG_MARKS]; /* Oldest first; indexes ascend. */
    struct group_log_measure measure;
    struct disk_job checkpoint_job;
};

/* Makes room for one more mark. */
void group_store_marks_thin(struct group_store *store);

/* ---- group_store_measure.c ---- */

/* Measures further entries and adds their marks. Needs measure.index != 0. Returns true
 * if the pass has ended; otherwise the group is flushed again when it can continue. */
bool group_store_measure_step(struct group *g);

/* ---- group_store_split.c ---- */

/* Plans a smaller part after the checkpoint job found no space. Returns false if there
 * is none, and the same job has to be tried again later. */
bool group_store_split_shrink(struct group *g);
/* Puts the next part into the checkpoint job. Returns 0, KV_EAGAIN (call again in the
 * next turn), or an error of the log or the state. */
KV_MUST_CHECK int group_store_split_prepare(struct group *g);
/* Continues after the checkpoint job was written. Returns true if parts remain. */
bool group_store_split_next(struct group *g);
/* Frees the split, if there is one. */
void group_store_split_end(struct group *g);

#endif
