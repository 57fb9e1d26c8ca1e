/* server/apply/txn_record.h - the values that a write has read, stored for its retries.
 *
 * A receipt (apply_receipt.h) says that a transaction was applied. From LEVEL_PROGRESS
 * on, each entry that executes operations of such a transaction also stores their
 * results as a record, in the first slot of its part. One record beside the receipt
 * would not do: a participant's revision is not known when the receipt is written.
 *
 * A retry collects the records from all its slots, which may have moved since, and
 * merges them. Records never decide whether a write is applied. If one is missing, the
 * retry fails with RPC_CAUSE_NO_VALUES.
 *
 * A getset, and a cas that did not swap, store the value as the record of one get.
 *
 * A stored result names its operation's verb, key and range end, and is returned only
 * for the same operation. Permissions were checked for the retry's operations, so they
 * do not depend on the receipt's hash, for which a client could construct a collision.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_APPLY_TXN_RECORD_H
#define KV_SERVER_APPLY_TXN_RECORD_H

#include "server/apply/apply.h"
#include "server/apply/command.h"

/* These are part of the effect of log entries, and cannot change. */
enum {
    /* The values of one record, plus the key and TXN_RECORD_ITEM_BYTES for each item of
     * a range. */
    TXN_RECORD_BYTES_MAX = 64 * 1024,
    /* The limit instead for an entry without PRESERVES, in which each operation also
     * counts as an item. */
    TXN_RECORD_OLD_BYTES_MAX = 4096,
    TXN_RECORD_ITEM_BYTES = 24,
    TXN_RECORD_SHARED_BYTES_MAX = 480,    /* A larger record has a row of its own. */
    TXN_RECORD_ROW_BYTES_MAX = 64 * 1024, /* Of a shared row; the oldest records go. */
};

struct txn_records {
    uint32_t count;
    struct kv_bytes items[RPC_TXN_LISTS_COUNT * KV_TXN_OPS_MAX];
};

/* Encodes the label under which all groups store the records of a transaction. `c` has
 * its first slot and its prefixes. The label is empty without a session or an
 * idempotency key. */
struct kv_bytes txn_record_label(const struct command *c,
                                 uint8_t room[PART_LABEL_BYTES_MAX]);

/* Stores the results of p->list, unless they are too large. Also uses the id, the
 * flags, the label and the body of `p`. Returns as apply_entry(). */
KV_MUST_CHECK int txn_record_put(struct apply *a, const struct part *p,
                                 const struct rpc_txn_result *results);

/* Stores the value that the cas or getset `c` has read, unless it is too large or `c`
 * lacks PRESERVES or a receipt. `rev` is that of its result. Returns as
 * apply_entry(). */
KV_MUST_CHECK int txn_record_value_put(struct apply *a, const struct command *c,
                                       uint64_t rev, struct kv_bytes value);

/* Finds that value, in a->scratch. Returns as apply_entry(), or KV_ENOTFOUND. */
KV_MUST_CHECK int txn_record_value_get(struct apply *a, const struct command *c,
                                       uint64_t rev, struct kv_bytes *out_value);

/* Reads the row to which a record with this label would be added (apply_preview.h). */
KV_MUST_CHECK int txn_record_preview(struct apply *a, uint16_t slot,
                                     struct kv_bytes label);

/* Appends the records in the slots of p->txn that have p->label, copied into `arena`.
 * Returns 0, KV_EFORMAT or an error of state_get(). */
KV_MUST_CHECK int txn_record_collect(struct apply *a, const struct part *p,
                                     struct arena *arena, struct txn_records *io);

/* Returns true if a prepared part may still store a record with this label. */
bool txn_record_is_pending(const struct apply *a, struct kv_bytes label);

/* Returns the results of whole->list for the transaction whole->txn, whose receipt has
 * the revision whole->rev. They point into `arena` and the records, and *io is used up.
 * Returns NULL if a result is missing or memory runs out. */
struct rpc_txn_result *txn_record_merge(struct txn_records *io,
                                        const struct part *whole, struct arena *arena);

#endif
