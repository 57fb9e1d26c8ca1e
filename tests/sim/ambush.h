/* tests/sim/ambush.h - faults that strike between the vote of a part and its end.
 *
 * A try lasts for milliseconds, so faults that come at random times seldom meet one.
 *
 *   single   the leader of the first group or of the part dies
 *   ambush   that, or the first group's leader stands still, or all disks do, or the
 *            PREPARE and its END come once more when the part has ended
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_AMBUSH_H
#define KV_TESTS_SIM_AMBUSH_H

#include "server/apply/txn_message.h"
#include "tests/sim/sim.h"

enum {
    AMBUSH_PART_BYTES = 2048,
};

/* Zeroed, it waits for the first part. */
struct ambush {
    uint64_t next_us; /* Nothing happens before. */
    enum ambush_echo {
        AMBUSH_SILENT,
        AMBUSH_AWAITS_END,
        AMBUSH_PREPARE_IS_DUE,
        AMBUSH_AWAITS_VOTE,
        AMBUSH_END_IS_DUE,
    } echo;
    uint32_t group;
    size_t prepare_len;
    uint8_t prepare[AMBUSH_PART_BYTES], end[PART_HEAD_BYTES];
};

/* This node is the first to apply a PREPARE that locks, or an END that unlocks. */
void ambush_prepared(struct sim *s, struct ambush *a, uint32_t node, uint32_t group,
                     struct kv_bytes part);
void ambush_ended(struct ambush *a, uint32_t group, struct kv_bytes part);
/* An event is over. */
void ambush_event(struct sim *s, struct ambush *a);

#endif
