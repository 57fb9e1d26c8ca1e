/* jepsen/nemesis/lease_wait.h - decides when the leases of a paused client have
 * expired.
 *
 * The cluster does not say which process holds a lock. So each holder that is seen at
 * the start of the pause is followed until it renews or releases its lease, which shows
 * that it runs, or until the lease expires. It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_NEMESIS_LEASE_WAIT_H
#define KV_JEPSEN_NEMESIS_LEASE_WAIT_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"

enum {
    LEASE_WAIT_LEASES_MAX = 256,
    /* New holders are followed for so long, because a paused waiter is granted the lock
     * when its turn comes. */
    LEASE_WAIT_GRANT_MS = 500,
    /* The wait ends after this time without a complete round. */
    LEASE_WAIT_SILENCE_MS = 3000,
    LEASE_WAIT_MS_MAX = 90000, /* It ends after this time in any case. */
};

struct lease {
    uint64_t name_hash;
    uint64_t token;
    uint64_t expiry_ms;
    bool is_seen; /* In the current round. */
    bool is_renewed;
};

struct lease_wait {
    struct lease list[LEASE_WAIT_LEASES_MAX];
    uint32_t count;
    uint32_t expired;
    uint32_t rounds; /* That were complete. */
    uint64_t begin_ms;
    uint64_t round_ms; /* When the last complete round ended. */
};

/* Starts with the pause. */
void lease_wait_init(struct lease_wait *l, uint64_t now_ms);

/* Notes a holder. A *round* reports all holders of all locks. */
void lease_wait_see(struct lease_wait *l, struct kv_bytes name, uint64_t token,
                    uint64_t left_ms, uint64_t now_ms);

/* Ends a round. Only a complete one shows that the holders that it lacks are gone. */
void lease_wait_round_end(struct lease_wait *l, bool is_complete, uint64_t now_ms);

/* Returns the number of leases that the paused client may still hold. */
uint32_t lease_wait_pending(const struct lease_wait *l);

/* Must the pause go on? */
bool lease_wait_continues(const struct lease_wait *l, uint64_t now_ms);

#endif
