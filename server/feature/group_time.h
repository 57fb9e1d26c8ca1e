/* server/feature/group_time.h - group time, the timestamp of the next entry.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_TIME_H
#define KV_SERVER_FEATURE_GROUP_TIME_H

#include "server/feature/group_time_rule.h"
#include "server/feature/wall_offset.h"
#include "server/group/group_internal.h"

enum {
    /* After a replica has lost the time, how long it waits for that of the others. */
    GROUP_TIME_WAIT_MS = 2000,
};

struct group_time {
    struct replica_time own;
    raft_term caught_up_term; /* The last term in which the leader caught up. */
    uint64_t wait_until_ms;   /* 0: it does not wait for the time of others. */
    /* The replicas that have no better time to offer, in this wait. */
    raft_id answered[RAFT_REPLICAS_MAX];
    uint32_t answered_count;
    struct wall_offset wall;
    uint64_t wall_measured_ms;
};

/* Returns the time that an entry would carry if it were proposed now. */
uint64_t group_time_ms(const struct group *g);
/* Sets the time from the log and the saved clocks, once the Raft core is open. */
void group_time_open(struct group *g);
/* Called for each new entry. `c` is its command, or NULL if it has no readable one. */
void group_time_appended(struct group *g, const struct raft_entry *e,
                         const struct command *c);
/* Called after each step of the Raft core, to notice snapshots and elections. */
void group_time_learn(struct group *g);
/* Reads the clock for another replica. Returns false if it shows no time. */
bool group_time_read(const struct group *g, struct time_reading *out);
/* Takes a reading that replica `from` made before the node's current time. */
void group_time_on_reading(struct group *g, raft_id from, const struct time_reading *r);
/* True while a new leader must propose no writes, because another replica may still
 * know a later time. */
bool group_time_holds(const struct group *g);
/* The same for an entry of the leader's own, which waits only if it is a grant. */
bool group_time_holds_command(const struct group *g, const struct command *c);
/* True while an idempotency key, or a name of KVD ONCE, has not expired. */
bool group_time_keeps_idem(const struct group *g);

/* Gives the history the Unix time at which the entry was proposed, by this machine's
 * wall clock. Call it for each entry in the order of the log. */
void group_time_applying(struct group *g, const struct raft_entry *e);
/* Converts a recent group time to a Unix time. */
uint64_t group_time_wall_ms(const struct group *g, uint64_t time_ms);
/* After a start: an earlier process gave the last applied entry this Unix time. */
void group_time_wall_resume(struct group *g, uint64_t wall_ms);

#endif
