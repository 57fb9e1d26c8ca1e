/* server/group/group_cold.h - how a replica avoids waiting for the disk on the event
 * loop.
 *
 * Each read of a data group's state first tests that its pages are in the page cache.
 * If one is missing, the read queues its span for the fetcher (server/warm.h) and fails
 * with KV_ECOLD. The caller must then do one of three things, or group_check() fails:
 *
 *   a read request    group_cold_park(): it is served again when the span is fetched
 *   other work        group_cold_end(): the group is woken, and the work is repeated
 *   an optional read  group_cold_skip()
 *
 * Applying an entry cannot be interrupted. While pages may be missing, each entry is
 * therefore first run without effect, and waits until such a run finds all of its rows.
 *
 * Pages can be evicted between a fetch and the next attempt. So that all work ends, the
 * attempt after GROUP_COLD_ROUNDS_MAX failed ones reads the disk itself. The same holds
 * for the meta group, which is small, and for opening a state.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_GROUP_COLD_H
#define KV_SERVER_GROUP_GROUP_COLD_H

#include "server/request/request.h"
#include "server/warm.h"

enum {
    GROUP_COLD_ROUNDS_MAX = 16,
    GROUP_COLD_SCAN_ROWS = 512, /* A longer range goes to the queue WARM_SCANS. */
    GROUP_COLD_ENTRIES = 256,   /* Run ahead of an entry that waits. */
};

struct group;

/* Which queue gets the spans of the current work. */
enum group_cold_work {
    GROUP_COLD_REQUEST,    /* By their length. */
    GROUP_COLD_LOG,        /* WARM_POINTS, because all requests wait for the log. */
    GROUP_COLD_BACKGROUND, /* WARM_SCANS. */
};

struct group_cold {
    uint64_t missed; /* The ticket of the spans that the current work lacks; 0: none. */
    bool has_missed;
    bool is_refused;    /* One of them did not fit in its queue. */
    bool has_unhandled; /* A caller has ignored KV_ECOLD. */
    enum group_cold_work work;
    struct warm_wait apply; /* For the next entry to apply, or its rows. */
    struct warm_wait send;  /* For the entries that a follower lacks. */
    raft_index rehearsed;   /* Entries up to here have been run ahead. */
    struct request_list reads[WARM_QUEUES_COUNT];
};

/* Makes the reads of g->st test the page cache. */
void group_cold_open(struct group *g);

/* ---- read requests ---- */

/* Takes a read that has met KV_ECOLD, and has changed nothing. Its fence and its age
 * are checked again when it is served. If the fetcher's queue is full, it gets BUSY,
 * unless it is urgent: a lease must not end for that. */
void group_cold_park(struct group *g, struct request *req);
/* Returns true if the read must be allowed to wait for the disk (state_wait()). */
bool group_cold_gives_up(const struct request *req);
uint32_t group_cold_count(const struct group *g);
void group_cold_serve(struct group *g);
/* Completes a read whose deadline has passed while it waited for the disk. */
void group_cold_late(struct group *g, struct request *req);

/* ---- other work ---- */

/* Begins an attempt. Returns false, and begins none, while `w` is still waiting. */
bool group_cold_begin(struct group *g, const struct warm_wait *w,
                      enum group_cold_work work);
/* Ends the attempt and returns `rc`, its result. With KV_ECOLD, `w` waits. */
int group_cold_end(struct group *g, struct warm_wait *w, int rc);

/* The caller does without the rows, and no outcome may depend on that. They are fetched
 * all the same. */
void group_cold_skip(struct group *g);

/* ---- the log ---- */

/* Returns KV_ECOLD, and `w` waits, if log_read() of these entries would wait for the
 * disk. Otherwise returns 0. */
KV_MUST_CHECK int group_cold_log(struct group *g, struct warm_wait *w, raft_index index,
                                 uint32_t count, size_t bytes_max);

/* As group_cold_log(), for log_sizes() in the background. */
KV_MUST_CHECK int group_cold_log_sizes(struct group *g, struct warm_wait *w,
                                       raft_index index, uint32_t count);

/* For a pass over the log that has to wait for the disk, as when the group opens. If
 * the entry is not in the page cache, reads it and the following ones at once. */
void group_cold_log_wait(struct group *g, raft_index index);

/* Returns true if the next entry to apply must wait for its rows. */
bool group_cold_delays(struct group *g, const struct raft_entry *entry);

#endif
