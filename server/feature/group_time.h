/* server/feature/group_time.h - group time, the timestamp of the next entry.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_TIME_H
#define KV_SERVER_FEATURE_GROUP_TIME_H

#include "server/clock.h"
#include "server/group/group_internal.h"

struct group_time {
    struct clock clock;
    struct raft_pos heard;    /* The entry from which `clock` continues. */
    raft_term caught_up_term; /* The last term in which the leader caught up. */
};

/* Returns the time that an entry would carry if it were proposed now. */
uint64_t group_time_ms(const struct group *g);
/* Sets the time from the log and the saved clocks, once the Raft core is open. */
void group_time_open(struct group *g);
/* Adopts the time of the last entry, if that entry is new. */
void group_time_learn(struct group *g);
/* True while an idempotency key, or a name of KVD ONCE, has not expired. */
bool group_time_keeps_idem(const struct group *g);

#endif
