/* server/apply/binding_rule.h - the rules by which a key is bound to a lease.
 *
 * A lease is one grant of a lock. A leased key is in the lock's slot, so one log orders
 * the changes of both, and they move together.
 *
 *   put ──► bound ──the grant ends──► due ──EXPIRE──► deleted
 *             └────────any write that does not keep the TTL────────► unbound
 *
 * The entry that ends a grant deletes nothing. Such entries change no key
 * (COMMAND_KEYS_NONE): quorum reads do not wait for them, and they pass the backup
 * barrier and the key locks of transactions. EXPIRE respects all three.
 *
 * The rules are pure functions so that tests/server/lock/test_binding_model.c can check
 * them in every reachable state, and show what fails without each of them.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_BINDING_RULE_H
#define KV_SERVER_APPLY_BINDING_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/hash.h"

enum {
    /* The expiry time of the keys of an ended lease, before any backlog of TTLs. */
    BINDING_DUE_MS = 1,
};

/* A lease within a slot, whose tokens are all different. */
struct binding {
    uint64_t lock;  /* The hash of the lock's name. */
    uint64_t token; /* 0: no lease. */
};

static inline struct binding binding_of(struct kv_bytes lock, uint64_t token)
{
    return (struct binding){kv_hash64(lock.data, lock.len), token};
}

enum binding_verdict {
    BINDING_REFUSED,
    BINDING_BOUND,
    BINDING_DUE,
};

/* What a put with a lease does. A prepared put cannot fail once its transaction is
 * decided, although its lease may have ended since the vote. */
static inline enum binding_verdict binding_rule_put(bool is_held, bool is_decided)
{
    return is_held ? BINDING_BOUND : is_decided ? BINDING_DUE : BINDING_REFUSED;
}

/* True if the reply to a release or grant must wait, because its client could still see
 * a key of a former lease of that lock: one that is due, or one that a prepared put is
 * yet to write. */
static inline bool binding_rule_delays_reply(bool has_due_key, bool has_prepared_put)
{
    return has_due_key || has_prepared_put;
}

/* True if a Redis write must not be evaluated yet. For a key with a TTL, the time tells
 * whether an unapplied EXPIRE deletes it. For a leased key, only the log does. */
static inline bool binding_rule_delays_eval(bool is_leased, bool has_pending_expire)
{
    return is_leased && has_pending_expire;
}

/* Outside its rows, a leased key has an expiry time with the top bit set, which no time
 * reaches. The other bits are the lease's TTL, which readers see as the key's. As the
 * expiry time of a Redis effect, it keeps the key's binding. */
#define BINDING_UNTIL ((uint64_t)1 << 63)

static inline bool binding_until_is(uint64_t until_ms)
{
    return (until_ms & BINDING_UNTIL) != 0;
}

/* Returns the time at which a key would expire if its lease were a TTL set now. */
static inline uint64_t binding_until_resolve(uint64_t until_ms, uint64_t now_ms)
{
    return binding_until_is(until_ms) ? now_ms + (until_ms & ~BINDING_UNTIL) : until_ms;
}

#endif
