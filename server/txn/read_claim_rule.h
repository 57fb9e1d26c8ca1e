/* server/txn/read_claim_rule.h - who waits for whom when read claims meet writes.
 *
 * These rules only decide progress (group_read_claim.h). A reader waits for key locks,
 * whose holders never wait for a claim, and for writes that wait for older readers. So
 * the waits form no cycle. tests/server/txn/test_read_claim_model.c checks every state.
 *
 * An age is a transaction's timestamp: lower is older, and 0 is none.
 *
 * Threads: any. */
#ifndef KV_SERVER_TXN_READ_CLAIM_RULE_H
#define KV_SERVER_TXN_READ_CLAIM_RULE_H

#include <stdbool.h>
#include <stdint.h>

/* The readers whose claims conflict with a write. All zero: there are none. */
struct read_claim_ages {
    uint64_t oldest, youngest;
};

enum read_claim_verdict {
    READ_CLAIM_PASS,
    READ_CLAIM_WAIT,
    READ_CLAIM_ABORT, /* Release the locks in other groups, and then wait. */
};

static inline void read_claim_ages_add(struct read_claim_ages *io, uint64_t age)
{
    if (io->oldest == 0 || age < io->oldest) {
        io->oldest = age;
    }
    if (age > io->youngest) {
        io->youngest = age;
    }
}

/* `locker_age` is the age of a transaction that holds key locks in other groups, or 0
 * for any other write. Such a transaction must not wait, because the readers may be
 * waiting for its locks. If it is the oldest, it passes, and the readers read again. */
static inline enum read_claim_verdict read_claim_rule_write(
    const struct read_claim_ages *readers, uint64_t locker_age)
{
    if (readers->oldest == 0) {
        return READ_CLAIM_PASS;
    }
    if (locker_age == 0) {
        return READ_CLAIM_WAIT;
    }
    return locker_age < readers->oldest ? READ_CLAIM_PASS : READ_CLAIM_ABORT;
}

/* Must a reader let a waiting write go first? `awaited_age` is the youngest reader for
 * which the write waits. An older reader may overtake the write: otherwise two readers
 * could each wait behind a write that waits for the other one. */
static inline bool read_claim_rule_yields(uint64_t reader_age, uint64_t awaited_age)
{
    return awaited_age != 0 && reader_age > awaited_age;
}

#endif
