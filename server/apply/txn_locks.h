/* server/apply/txn_locks.h - the key locks held by a group's prepared transactions.
 *
 * A claim is a shared or exclusive lock on a key, a prefix or a range:
 *
 *   claim   taken by               conflicts with
 *   read    compare, get, range    write claims
 *   write   put, del, incr, add    all claims
 *
 * A range claims every key between its bounds, including keys that do not exist, which
 * prevents phantoms. An add claims every key with its prefix, so that sequential keys
 * are numbered in the order of their transactions. Claims of the same attempt never
 * conflict. Claims are unrelated to the clients' named locks (lock.h).
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_APPLY_TXN_LOCKS_H
#define KV_SERVER_APPLY_TXN_LOCKS_H

#include "server/apply/binding_rule.h"
#include "server/apply/command.h"
#include "server/apply/txn_message.h"

enum {
    /* Per group. Apply enforces these limits, so all replicas must agree on them. */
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
    struct kv_bytes begin; /* The key, the prefix, or the start of the range. */
    struct kv_bytes end;   /* The exclusive end of a range; empty: unbounded. */
    enum claim_span span;
    uint16_t slot; /* KV_SLOTS: any slot. */
    bool writes;
    struct binding binding; /* Of a leased put. */
};

struct claims {
    struct claim *items;
    uint32_t count;
    bool has_bindings;
    uint64_t slots; /* Bit (slot % 64) of each claim, to rule out conflicts quickly. */
};

/* A prepared part or a reader's part with its claims, in a single allocation. */
struct prepared {
    struct prepared *next;
    struct part part; /* part.rev is the revision of its PREPARE entry. */
    struct claims claims;
    /* The leader's state for querying the outcome (group_txn.c); not replicated. */
    uint64_t since_ms, ask_ms;
    uint64_t query_number; /* Identifies the current query; random. */
    uint32_t asks_pending; /* Of the current query, which has one per deciding group. */
    uint32_t failed_asks;  /* Queries that have failed in a row. */
    uint32_t silent_group; /* Whose ask has failed last. */
    bool has_failed_ask;   /* In the current query. */
    bool is_void;          /* So far, during a query. */
    /* Where this leader has proposed its END, or 0 (group_txn_wait.c). */
    raft_index end_index;
    bool may_be_passed; /* By a write that is proposed behind that END. */
    /* Only in a read claim (group_read_claim.h). */
    uint64_t until_ms;
    uint64_t changed_rev; /* None of its keys has changed after this revision. */
};

/* A zeroed table is empty. */
struct txn_locks {
    struct prepared *first;
    uint32_t count, claims_count;
    size_t bytes;
    bool is_shared; /* A copy of a table; it must not change. */
};

/* ---- claims ---- */

/* Return a set of one claim, stored in *room. An empty range gives an empty set. */
struct claims claims_of_key(struct kv_bytes key, uint16_t slot, bool writes,
                            struct claim *room);
struct claims claims_of_range(struct kv_bytes begin, struct kv_bytes end, bool writes,
                              struct claim *room);
/* Allocate the claims in `arena`; their keys point into the body or command. A command
 * batch and an END have no claims. Return 0 or KV_ENOMEM. */
KV_MUST_CHECK int claims_of_txn(struct kv_bytes body, struct arena *arena,
                                struct claims *out);
KV_MUST_CHECK int claims_of_command(const struct command *c, struct arena *arena,
                                    struct claims *out);

bool claims_have_write(const struct claims *c);
/* Returns the first claim of `a` that conflicts with a claim of `b`, or NULL. */
const struct claim *claims_meet(const struct claims *a, const struct claims *b);

/* ---- the table ---- */

bool txn_locks_have_capacity(const struct txn_locks *l, const struct part *p);
/* Adds a copy of the part without checking for conflicts. Returns NULL if out of
 * memory. */
struct prepared *txn_locks_add(struct txn_locks *l, const struct part *p);
void txn_locks_remove(struct txn_locks *l, struct prepared *p);
void txn_locks_clear(struct txn_locks *l);

struct prepared *txn_locks_find(const struct txn_locks *l, const struct attempt_id *id);
/* Returns the oldest part that conflicts with `claims`, or NULL. Ignores the part of
 * attempt `own`, which may be NULL. */
const struct prepared *txn_locks_holder(const struct txn_locks *l,
                                        const struct claims *claims,
                                        const struct attempt_id *own);
/* The same for a write that follows all proposed entries. It ignores the parts that may
 * be passed, and whose END comes after `applied`. */
const struct prepared *txn_locks_holder_after(const struct txn_locks *l,
                                              const struct claims *claims,
                                              const struct attempt_id *own,
                                              raft_index applied);
/* Orders the holders that a request meets. The oldest one decides whether it may wait,
 * but one whose END follows `applied` comes last, because anybody may wait for that. */
bool txn_locks_outranks(const struct prepared *a, const struct prepared *b,
                        raft_index applied);
/* Returns the lowest key from `begin` on that a part may write, or empty bytes. */
struct kv_bytes txn_locks_lowest_written(const struct txn_locks *l,
                                         struct kv_bytes begin);
/* Raises changed_rev to `rev` in each part that claims the key. */
void txn_locks_key_changed(const struct txn_locks *l, struct kv_bytes key,
                           uint16_t slot, uint64_t rev);
/* Asserts that the table's totals match its parts. */
void txn_locks_check(const struct txn_locks *l);

#endif
