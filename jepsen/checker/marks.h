/* jepsen/checker/marks.h - checks that each marked version of a consistent watch is a
 * state that existed.
 *
 * A transfer changes two accounts. For each, it writes the balance and its own id, on
 * the condition that the account still has the id of a given earlier transfer. Ids
 * count from 1 in the order of the invocations, so they also order an account's
 * changes.
 *
 * The past of a transfer consists of these two predecessors, the transfers that were
 * acknowledged before its invocation, and their pasts. It is kept as a vector clock
 * with one id per account. A version is exact if it contains the past of each transfer
 * that it shows, and has the balances that those transfers wrote.
 *
 * Rows, as lists of integers:
 *   write, invocation   the id; then account, predecessor and new balance, twice
 *   watch, completion   MARKS_* flags; then the versions. The key is the follower.
 *   a version           the balance of each account (0: absent), then the id of each
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_MARKS_H
#define KV_JEPSEN_CHECKER_MARKS_H

#include "jepsen/history.h"
#include "jepsen/verdict.h"

enum {
    MARKS_ACCOUNTS = 48,
    MARKS_VERSION_INTS = 2 * MARKS_ACCOUNTS,
    MARKS_SIDE_INTS = 3,
    MARKS_TRANSFER_INTS = 1 + 2 * MARKS_SIDE_INTS,
    MARKS_FOLLOWERS_MAX = 16,
};

enum marks_flag {
    MARKS_NOW = 1,   /* The watch has the option mark_now. */
    MARKS_FINAL = 2, /* The first version is the final read, a snapshot range. */
};

/* Anomalies: wrong-total, phantom-transfer, wrong-balance, missing-transfer,
 * stale-version, went-back, long-fork, final-differs, malformed. Facts: transfers,
 * versions, finals. Unknown unless a follower saw a transfer before the final reads.
 * Initializes *out. */
void marks_check(const struct history *h, struct verdict *out);

#endif
