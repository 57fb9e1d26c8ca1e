/* server/apply/lock.h - one lock: who holds it and who waits, and how that changes.
 *
 * Pure. A lock, a semaphore and an election are the same thing: a name with permits
 * (a lock and an election have one), holders and a queue. Each holder has a token, the
 * revision of the entry that granted it: tokens of one lock only grow. A permit that
 * comes free goes to the first in the queue by the same change, so that no other client
 * can come in between, and only one waiter hears of it.
 *
 * `owner` names the party that asks, and differs for each. A request that is sent again
 * finds the party's place or token by it. Therefore the client chooses it: the server
 * would draw a new one each time.
 *
 * A row holds (little-endian)
 *
 *   0  u8   format version: 1, or 2 while a claim has a remainder
 *   1  u16  permits
 *   3  u16  number of holders
 *   5  u16  number of waiters
 *   7  u64  the last token
 *  15  ...  claims, holders first, each: u64 id, u32 ttl_ms, u8 owner bytes,
 *           u16 value bytes, owner, value; in version 2 also u32 remainder ms
 *
 * and is deleted with the last claim.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_APPLY_LOCK_H
#define KV_SERVER_APPLY_LOCK_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "rpc/limits.h"

/* A holder or waiter. Bytes are views. */
struct lock_claim {
    uint64_t id;           /* Holder: its token. Waiter: revision of its arrival. */
    uint32_t ttl_ms;       /* The holder's lease; a waiter's, while no request waits. */
    uint32_t remainder_ms; /* Of that lease, for a new leader; 0: all of it. */
    struct kv_bytes owner; /* 1..KV_LOCK_OWNER_BYTES_MAX bytes, unique in the lock. */
    struct kv_bytes value; /* What lock.info shows. */
};

/* holders_count <= permits; waiters_count > 0 only when holders_count == permits;
 * tokens of holders <= last_token. */
struct lock {
    uint32_t permits; /* 0: the lock does not exist. */
    uint64_t last_token;
    struct lock_claim *claims; /* Holders in the order of their tokens, then waiters
                                * in order of arrival; and room for one more. */
    uint32_t holders_count;
    uint32_t waiters_count;
};

/* What became of a change, for the request and for the keeper of the leases.
 * Views are those of the lock and of the ask. */
struct lock_change {
    int code;               /* 0; KV_EBADREQUEST (another number of permits),
                            * KV_EBUSY (too many claims). Nothing was changed then. */
    bool changed;           /* The row is to be written. */
    bool held;              /* The party that asked, or was meant, holds: */
    uint64_t token;         /* held: this token; */
    uint64_t oldest;        /* held, granted > 0: the oldest token that is held now; */
    uint32_t place;         /* not held, in the queue: 1 is the next; 0: not in it. */
    bool released;          /* A token ended. */
    uint64_t ended;         /* Claim that ended; 0: none. */
    bool gave_back;         /* ended > 0: its owner wanted that, and waits no more. */
    uint64_t waited;        /* Claim of a waiter that became a holder; 0: none, */
    uint64_t granted;       /* its token, */
    uint64_t renewed;       /* Claim whose remainder was deleted; 0: none. */
    struct lock_claim own;  /* held or place > 0: the claim that stands there. */
    struct lock_claim next; /* granted > 0: the new holder. */
};

/* Reads a row's value, or makes an empty lock of an empty value. Views into `value`.
 * 0, KV_ENOMEM, KV_EFORMAT (another version, or nothing that lock_encode() writes). */
KV_MUST_CHECK int lock_decode(struct kv_bytes value, struct arena *arena,
                              struct lock *out);
size_t lock_bytes(const struct lock *l);
/* Writes lock_bytes(l) bytes. The lock must have claims. */
void lock_encode(const struct lock *l, uint8_t *out);

/* An owner that asks for a permit. */
struct lock_ask {
    struct lock_claim claim; /* id is set by the lock. */
    uint32_t permits;        /* Of the lock; 1..KV_LOCK_PERMITS_MAX. */
    bool may_wait;
};

/* Takes a permit, or a place in the queue, or finds the owner's. `rev` is that of the
 * entry: higher than in every earlier change. */
void lock_acquire(struct lock *l, const struct lock_ask *ask, uint64_t rev,
                  struct lock_change *out);
/* Ends the holder with this token: by its own will, or because its lease ran out. */
void lock_release(struct lock *l, uint64_t token, uint64_t rev,
                  struct lock_change *out);
/* Takes an owner out of the queue; if it holds by now, tells so, or ends that as well
 * (give_back: the owner asked for it). */
void lock_cancel(struct lock *l, struct kv_bytes owner, bool give_back, uint64_t rev,
                 struct lock_change *out);

/* Stores the remainder of a claim's lease, or deletes it if `remainder_ms` is 0.
 * Changes nothing if the claim has ended, or has become a holder with another id. */
void lock_remainder_set(struct lock *l, uint64_t id, uint32_t remainder_ms,
                        struct lock_change *out);

/* ---- looking in ---- */

/* Tells the owner's token or place, if it has one, and changes nothing. */
void lock_look(const struct lock *l, struct kv_bytes owner, struct lock_change *out);

/* The holder with this token; NULL: none. */
const struct lock_claim *lock_holder(const struct lock *l, uint64_t token);
/* The i-th waiter, i < waiters_count; 0 is the next. */
const struct lock_claim *lock_waiter(const struct lock *l, uint32_t i);

#endif
