/* rpc/slot.h - which of the 16384 slots a key belongs to.
 *
 * CRC16 of the key modulo 16384, as in Redis Cluster: when the key has a `{` and
 * behind it a `}` with at least one byte between them, only those bytes count, so
 * that related keys can share a slot: {user1}.name and {user1}.mail.
 *
 * Threads:  any.
 * Source:   Redis Cluster specification, "Hash tags".
 */
#ifndef KV_RPC_SLOT_H
#define KV_RPC_SLOT_H

#include <stdint.h>

#include "common/base/bytes.h"
#include "rpc/limits.h"

/* The part of the key that decides: between the first `{` and the first `}` behind
 * it, or the whole key. A view into `key`. */
struct kv_bytes slot_tag(struct kv_bytes key);

/* Returns the slot, 0..KV_SLOTS-1. Any key will do, the empty one too. */
uint16_t slot_of(struct kv_bytes key);

/* Returns true if all keys in [begin, end) have the slot of `begin`: the range lies
 * within the keys that begin with one prefix{tag}. An empty `end` is unbounded. */
bool slot_holds_range(struct kv_bytes begin, struct kv_bytes end);

/* Returns true if the key can be bound to a lease of the lock: they have the same
 * {tag}, or the same name. Keys that share a slot only by chance do not count. */
static inline bool slot_may_lease(struct kv_bytes key, struct kv_bytes lock)
{
    return kv_bytes_equal(slot_tag(key), slot_tag(lock));
}

#define SLOT_LEASE_TEXT \
    "a leased key needs the {tag} of its lock, or a lock with the key's own name"

#endif
