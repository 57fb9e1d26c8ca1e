/* jepsen/nemesis/leases.h - decides when the leases of a paused client have expired.
 *
 * The cluster does not say which process holds a lock. So each holder that is seen at
 * the start of the pause is followed until it renews or releases its lease, which shows
 * that it runs, or until the lease expires. It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_NEMESIS_LEASES_H
#define KV_JEPSEN_NEMESIS_LEASES_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"

enum {
    LEASES_MAX = 256,
    /* New holders are followed for so long, because a paused waiter is granted the lock
     * when its turn comes. */
    LEASES_GRANT_MS = 500,
    LEASES_SILENCE_MS = 3000, /* Without a complete round, the wait ends after this, */
    LEASES_WAIT_MS = 90000,   /* and in any case after this. */
};

struct lease {
    uint64_t name_hash;
    uint64_t token;
    uint64_t expiry_ms;
    bool is_seen; /* In the current round. */
    bool is_renewed;
};

struct leases {
    struct lease list[LEASES_MAX];
    uint32_t count;
    uint32_t expired;
    uint32_t rounds; /* That were complete. */
    uint64_t begin_ms;
    uint64_t round_ms; /* When the last complete round ended. */
};

/* Starts with the pause. */
void leases_init(struct leases *l, uint64_t now_ms);

/* Notes a holder. A *round* reports all holders of all locks. */
void leases_see(struct leases *l, struct kv_bytes name, uint64_t token,
                uint64_t left_ms, uint64_t now_ms);

/* Ends a round. Only a complete one shows that the holders that it lacks are gone. */
void leases_round_end(struct leases *l, bool is_complete, uint64_t now_ms);

/* Returns the number of leases that the paused client may still hold. */
uint32_t leases_pending(const struct leases *l);

/* Must the pause go on? */
bool leases_must_wait(const struct leases *l, uint64_t now_ms);

#endif
