/* server/apply/txn_eval.h - what a transaction would do.
 *
 *   body + the state ──evaluate──► results + writes
 *
 * Nothing is changed: an operation sees the writes before it, which lie over the state.
 * So one evaluator serves an entry, a vote and a read.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_APPLY_TXN_EVAL_H
#define KV_SERVER_APPLY_TXN_EVAL_H

#include "server/apply/apply.h"

struct txn_write {
    struct kv_bytes key, value; /* Views into the body, or into `scratch`. */
    uint32_t ttl_ms;
    bool deletes;
};

struct txn_eval {
    struct apply *a;
    struct kv_bytes body;  /* Valid (txn.h). */
    uint64_t time_ms;      /* For compares of leases. */
    uint64_t rev;          /* That its writes will have. */
    uint64_t number;       /* Of the keys that it adds. */
    struct arena *scratch; /* What is read and computed. */
    struct arena *keep;    /* The results; NULL: nobody waits for them. */

    /* Counted whether results are kept or not: all replicas must come to the same end.
     * It may begin with what other groups have read. */
    struct txn_sum sum;
    size_t replaced_bytes;
    struct rpc_txn_result *results; /* NULL: they are not kept. */
    uint32_t results_count;
    bool is_lost; /* `keep` had no room for one. */
    uint32_t writes_count;
    struct txn_write writes[KV_TXN_OPS_MAX]; /* In their order; a key may come twice. */
};

/* Of the entry that is being applied, or of a read of the state as it is. */
void txn_eval_init(struct txn_eval *e, struct apply *a, struct kv_bytes body,
                   struct arena *keep);

/* All return 0, or why the state could not be read: KV_EDAMAGED, KV_ENOMEM, KV_EIO,
 * KV_EFORMAT. */

/* Are all compares true? */
KV_MUST_CHECK int txn_eval_compares(struct txn_eval *e, bool *out_hold);
/* Goes through `then` or `else`, until e->sum.code says why it fails. Once. */
KV_MUST_CHECK int txn_eval_list(struct txn_eval *e, enum rpc_txn_list list);

#endif
