/* server/apply/txn_eval.h - evaluates a transaction without changing the state.
 *
 *   body + state ──evaluate──► results + writes
 *
 * Writes are collected in an overlay, so each operation sees the earlier ones. Applying
 * an entry, voting on a PREPARE and serving a read-only transaction all use this
 * evaluator.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_APPLY_TXN_EVAL_H
#define KV_SERVER_APPLY_TXN_EVAL_H

#include "server/apply/apply.h"

enum {
    TXN_WRITTEN_WORDS = 32,
};

struct txn_write {
    struct kv_bytes key, value; /* Point into the body or into `scratch`. */
    uint32_t ttl_ms;
    bool deletes;
    bool keep_ttl;
    bool adds_to_lease; /* The key did not have `lease` before. */
    struct rpc_under lease;
};

struct txn_eval {
    struct apply *a;
    struct kv_bytes body;  /* A valid body (txn.h). */
    uint64_t time_ms;      /* Group time, for TTL compares. */
    uint64_t rev;          /* The revision that the writes will have. */
    uint64_t number;       /* The number in the sequential keys of `add`. */
    bool is_decided;       /* The transaction has committed, so no lease refuses it. */
    bool preserves;        /* See PART_PRESERVES. */
    struct arena *scratch; /* For rows read and values computed. */
    struct arena *keep;    /* For the results; NULL if they are not wanted. */

    /* Counted even if results are not wanted, because all replicas must agree on
     * whether a limit is exceeded. The caller may preset it to the totals of other
     * groups. */
    struct txn_sum sum;
    size_t replaced_bytes;
    struct rpc_txn_result *results; /* NULL if results are not kept. */
    uint32_t results_count;
    bool is_lost; /* `keep` ran out of memory, so results are incomplete. */
    /* A Bloom filter of the keys in `writes`, so that most lookups skip the search. */
    uint64_t written[TXN_WRITTEN_WORDS];
    uint32_t writes_count;
    struct txn_write writes[KV_TXN_OPS_MAX]; /* In order; a key may repeat. */
};

/* Takes the time and the revision from the entry that `a` is applying. A caller that
 * evaluates a read overrides `time_ms` and `scratch`. */
void txn_eval_init(struct txn_eval *e, struct apply *a, struct kv_bytes body,
                   struct arena *keep);

/* Both functions return 0, or an error from reading the state: KV_EDAMAGED, KV_ENOMEM,
 * KV_EIO or KV_EFORMAT. */

/* Sets *out_hold to whether all compares are true. */
KV_MUST_CHECK int txn_eval_compares(struct txn_eval *e, bool *out_hold);
/* Evaluates the `then` or `else` list, at most once per txn_eval_init(). Stops at the
 * first operation that fails, with the reason in e->sum.code. */
KV_MUST_CHECK int txn_eval_list(struct txn_eval *e, enum rpc_txn_list list);

#endif
