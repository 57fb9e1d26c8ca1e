/* server/apply/apply_attempt.h - stores what attempt_rule.h needs to know.
 *
 * Both kinds of row are receipts without results (apply_receipt.h), so they expire, and
 * move with their slot, as receipts do. Their field `floor` holds the stamp.
 *
 *   record  u16be slot, 'a', u64be hash of the lock's name, owner
 *   floor   u16be slot, 'f', 0; it does not expire
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_APPLY_APPLY_ATTEMPT_H
#define KV_SERVER_APPLY_APPLY_ATTEMPT_H

#include "server/apply/attempt_rule.h"
#include "server/apply/command.h"
#include "storage/state.h"

struct apply;

struct attempt_result {
    enum attempt_verdict verdict;
    uint64_t bound; /* Of a refused attempt: the stamp that a new one must exceed. */
};

/* All functions return 0, or an error after which this replica cannot go on. */

KV_MUST_CHECK int apply_attempt_judge(struct apply *a, const struct command *c,
                                      struct arena *arena, struct attempt_result *out);
/* Records the attempt, or keeps its record for longer. */
KV_MUST_CHECK int apply_attempt_record(struct apply *a, const struct command *c);

bool apply_attempt_is_record(struct kv_bytes key);
/* Deletes a record that has expired, and raises its slot's floor. */
KV_MUST_CHECK int apply_attempt_forget(struct apply *a, const struct row *record);

#endif
