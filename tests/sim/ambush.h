/* tests/sim/ambush.h - faults aimed at a prepared part of a transaction.
 *
 * An attempt lasts milliseconds, so faults at random times rarely hit one.
 *
 *   single   the coordinator or the part's leader crashes
 *   ambush   such a crash, a pause of the coordinator, a stall of all disks, or a
 *            replay of PREPARE and END after the part has ended; also the transfer of
 *            one group's leadership between the votes and the ENDs of a parallel commit
 *   groups   a replay of PREPARE after its coordinator's group is retired, and the loss
 *            of FORGET proposals while a group leaves, so that decisions remain
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_AMBUSH_H
#define KV_TESTS_SIM_AMBUSH_H

#include "server/apply/txn_message.h"
#include "tests/sim/sim.h"

enum {
    AMBUSH_PART_BYTES = 2048,
};

/* The latest PREPARE that a group has coordinated. */
struct ambush_late {
    uint32_t group; /* The participant; 0: there is none. */
    size_t len;
    uint8_t prepare[AMBUSH_PART_BYTES];
};

/* Zero-initialize. */
struct ambush {
    uint64_t next_us; /* Earliest time of the next fault. */
    enum ambush_echo {
        AMBUSH_SILENT,
        AMBUSH_AWAITS_END,
        AMBUSH_PREPARE_IS_DUE,
        AMBUSH_AWAITS_VOTE,
        AMBUSH_END_IS_DUE,
    } echo;
    uint32_t group;
    size_t prepare_len;
    uint8_t prepare[AMBUSH_PART_BYTES], end[AMBUSH_PART_BYTES];
    size_t end_len;
    struct ambush_late late[SIM_GROUPS_MAX]; /* By the coordinator's group. */
    uint64_t job_us;                         /* When the job is examined next. */
    bool has_lost_forgets;
    /* The transfer during a parallel commit. */
    uint64_t transfer_us;      /* Earliest time of the next one. */
    uint32_t transfer_group;   /* 0: none is due. */
    struct attempt_id stalled; /* The first vote of this attempt stalls the disks, */
    uint64_t stall_us;         /* for so long; 0: not at all. */
};

/* Called by the first replica to apply a PREPARE that locks or an END that unlocks. */
void ambush_prepared(struct sim *s, struct ambush *a, uint32_t node, uint32_t group,
                     struct kv_bytes part);
void ambush_ended(struct ambush *a, uint32_t group, struct kv_bytes part);
/* Called for each replica after its node's turn. */
void ambush_turn(struct sim *s, struct ambush *a, const struct group *g);
/* Called after each simulator event. */
void ambush_event(struct sim *s, struct ambush *a);

#endif
