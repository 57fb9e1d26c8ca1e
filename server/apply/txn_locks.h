/* server/apply/txn_locks.h - which keys the prepared parts of a group hold.
 *
 *   a claim that    is made by                   and keeps out
 *   reads           compare, get, range          claims that write
 *   writes          put, del, incr, add          all claims
 *
 * A range claims all keys between its bounds, those that do not exist yet included; an
 * add all keys behind its prefix, so that its number has the order of the transactions.
 * Claims of one try do not keep each other out.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_SERVER_APPLY_TXN_LOCKS_H
#define KV_SERVER_APPLY_TXN_LOCKS_H

#include "server/apply/command.h"
#include "server/apply/txn_message.h"

enum {
    /* Of one group; the same on all replicas. */
    TXN_LOCKS_PARTS_MAX = 1024,
    TXN_LOCKS_CLAIMS_MAX = 8192,
    TXN_LOCKS_BYTES_MAX = 16 * 1024 * 1024,
};

enum claim_span {
    CLAIM_KEY,
    CLAIM_PREFIX,
    CLAIM_RANGE,
};

struct claim {
    struct kv_bytes begin; /* The key, the prefix, or where the range begins. */
    struct kv_bytes end;   /* Of a range, excluded; empty: none. */
    enum claim_span span;
    uint16_t slot; /* KV_SLOTS: any. */
    bool writes;
};

struct claims {
    struct claim *items;
    uint32_t count;
    uint64_t slots; /* Bit slot % 64 of each: most of them differ in it already. */
};

/* A part that holds its claims; one block of memory. */
struct prepared {
    struct prepared *next;
    struct part part; /* `rev` is that of its PREPARE. */
    struct claims claims;
    /* For the group that asks what has become of it; never replicated. */
    uint64_t since_ms, ask_ms;
    bool is_asking, is_void;
    bool is_unheard; /* The last question found no leader. */
};

/* Zeroed, it is empty. */
struct txn_locks {
    struct prepared *first;
    uint32_t count, claims_count;
    size_t bytes;
};

/* ---- claims ---- */

/* One claim in `room`; none for a range without keys. */
struct claims claims_of_key(struct kv_bytes key, uint16_t slot, bool writes,
                            struct claim *room);
struct claims claims_of_range(struct kv_bytes begin, struct kv_bytes end, bool writes,
                              struct claim *room);
/* Views into the body or command, in `arena`; a run and an END have none. 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int claims_of_txn(struct kv_bytes body, struct arena *arena,
                                struct claims *out);
KV_MUST_CHECK int claims_of_command(const struct command *c, struct arena *arena,
                                    struct claims *out);

/* The first of `a` that one of `b` keeps out, or NULL. */
const struct claim *claims_meet(const struct claims *a, const struct claims *b);

/* ---- the table ---- */

bool txn_locks_have_room(const struct txn_locks *l, const struct part *p);
/* Copies the part, whatever it meets. NULL: no memory. */
struct prepared *txn_locks_add(struct txn_locks *l, const struct part *p);
void txn_locks_remove(struct txn_locks *l, struct prepared *p);
void txn_locks_clear(struct txn_locks *l);

struct prepared *txn_locks_find(const struct txn_locks *l, const struct try_id *id);
/* The oldest part that keeps one of the claims out, or NULL. own: may be NULL. */
const struct prepared *txn_locks_holder(const struct txn_locks *l,
                                        const struct claims *claims,
                                        const struct try_id *own);
/* Asserts that the sums are right. */
void txn_locks_check(const struct txn_locks *l);

#endif
