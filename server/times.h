/* server/times.h - preserves the groups' clocks across restarts.
 *
 * Each group's clock (server/clock.h) is saved on disk with an id of the monotonic
 * clock that it refers to. If that monotonic clock is still running when the process
 * restarts, the group's time continues without a gap. After a reboot the elapsed time
 * is unknown, so a replica continues from its last log entry until another replica
 * tells it the time (server/feature/README.md).
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_TIMES_H
#define KV_SERVER_TIMES_H

#include "common/base/duration.h"
#include "server/clock.h"
#include "server/node.h"

enum {
    TIMES_DRIFT_MS_MAX = 500, /* A saved clock that is further off is rewritten. */
    TIMES_PAUSE_MS = 1000,    /* Minimum interval between writes, */
    TIMES_TERM_PAUSE_MS = 50, /* unless an election has made a saved clock useless. */
    TIMES_FULL_MS = 30 * MS_PER_S, /* Retry interval on a full disk. */
};

/* Loads the saved clocks, and ignores them if they are damaged. Returns 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int times_new(struct node *n, struct times **out);
void times_free(struct times *t); /* No job may be running. */

/* Returns the latest time of any group on this node, or the wall clock if no group has
 * a time. */
uint64_t times_latest_ms(const struct node *n);

/* Returns the saved clock of a group whose last entry has `term`; time_ms is 0 if there
 * is none. A clock from another term is ignored, because a later leader's time may be
 * behind it. */
struct clock times_saved(const struct node *n, group_id group, raft_term term);
/* Schedules a write if the saved clock differs too much from `clock`. Called for groups
 * that have keys with a TTL. */
void times_check(struct node *n, group_id group, raft_term term,
                 const struct clock *clock);

/* Starts a write if one is due. Called at the end of an event loop iteration. */
void times_flush(struct node *n);
/* Returns true if no write is pending, or if the disk is full. */
bool times_are_saved(const struct node *n);

#endif
