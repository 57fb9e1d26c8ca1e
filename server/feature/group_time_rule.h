/* server/feature/group_time_rule.h - when a replica's clock follows a log entry or the
 * clock of another replica.
 *
 * A *grant* is an entry that may start a TTL or store an idempotency key. Every rule
 * keeps one invariant: for each grant in the replica's log that has not expired, the
 * clock is at most the grant's time plus the time that has passed since its proposal.
 * README.md has the argument.
 *
 * Threads:  any; pure. */
#ifndef KV_SERVER_FEATURE_GROUP_TIME_RULE_H
#define KV_SERVER_FEATURE_GROUP_TIME_RULE_H

#include <stdbool.h>

#include "raft/types.h"
#include "server/clock.h"

enum {
    TIME_RULE_TRANSIT_MS = 250, /* An entry within this of the clock is on time. */
    TIME_RULE_DRIFT_PARTS = 8,  /* Two machines' clocks differ by one part at most. */
};

struct replica_time {
    struct clock clock;    /* `time_ms` is that of its last correction. */
    raft_term term;        /* Of the leader whose clock it follows; 0: none. */
    struct raft_pos last;  /* The end of the log. */
    struct raft_pos grant; /* No later entry is a grant. */
};

/* What a replica's clock showed, and for which log. */
struct time_reading {
    uint64_t time_ms;
    raft_term origin; /* As in struct clock. */
    struct raft_pos last;
    bool is_from_leader;
};

/* Starts from the end of a stored log. `saved` has followed the leader of the last
 * entry's term, within `error_ms`; its time is 0 if there is no such clock. */
void time_rule_open(struct replica_time *t, struct raft_base last, struct clock saved,
                    uint64_t error_ms, uint64_t now_ms);
/* The log now ends with this entry. A snapshot counts as a grant. */
void time_rule_append(struct replica_time *t, struct raft_pos pos, uint64_t time_ms,
                      bool is_grant, uint64_t now_ms);
/* The replica leads, and has appended the first entry of its term. */
void time_rule_lead(struct replica_time *t);
/* True if the reading's clock has run without a gap for longer than this one. */
bool time_rule_is_older(const struct replica_time *t, const struct time_reading *r);
/* Takes a reading that was made shortly before `now_ms`, or ignores it. */
void time_rule_read(struct replica_time *t, const struct time_reading *r, bool leads,
                    uint64_t now_ms);

#endif
