/* server/apply/apply_receipt.h - exactly once: what a group remembers of the writes it
 * did.
 *
 * A write with a session or an idempotency key leaves its result in a row of the same
 * state, by the same entry. When it comes again, that result is the answer and nothing
 * is applied. One row per (slot, session) and per (slot, idempotency key), kind
 * ROW_RECEIPT:
 *
 *   key    u16be slot, 's', u64be session      or  u16be slot, 'i', idempotency key
 *          ('r' instead of 's': range deletes, in one of the group's slots)
 *   value  u8 version (1), u64 until ms, u64 floor, u16 count, then per result:
 *          u64 seq, u64 hash of the request, u8 code, u8 flags, u64 rev, i64 number
 *
 * From a group's first move on, the receipts of range deletes have MOVE_SLOT_GROUP as
 * their slot, and every destination merges them with its own. So have the receipts of
 * writes with `ack_all`. A busy session then rewrites one row per group, which stays in
 * memory, instead of reading, storing and sweeping a row for every slot. The client
 * chooses, and repeats its choice in each retry, so no write looks for both rows.
 *
 * All behind the key is little-endian. `until` is the replicated time up to which the
 * row is kept: that of the last write, or its stamp if that is later, plus the
 * retention. A write whose result is not there is refused once its stamp plus the
 * retention has passed, since the result may have been forgotten. So no write that was
 * forgotten can be done twice. `floor` is the highest ack: what is below it has ended
 * at the client, is not kept, and is refused.
 *
 * Every outcome is kept, also those that changed nothing: a cas that did not swap must
 * not swap when a copy of it comes late. The values that a write has read have rows
 * of their own (txn_record.h). If they are missing, a repeated cas reads the key again,
 * and returns the value if it is still the same.
 *
 * A transaction that another group decides has a pending result from its PREPARE to its
 * END, with the PREPARE's revision. Any write that finds a pending result changes
 * nothing and is tried again, so at most one copy of the transaction can commit.
 *
 * A transaction's receipt is in the slot of its first key, and a retry may list the
 * keys in another order. Each group therefore looks for the idempotency key in all its
 * slots of the transaction. A participant also holds a pending result while it is
 * prepared, so that two orders cannot pass each other between this check and their
 * decisions.
 *
 * Threads:  loop thread.
 * Source:   diss. §6.3.
 */
#ifndef KV_SERVER_APPLY_APPLY_RECEIPT_H
#define KV_SERVER_APPLY_APPLY_RECEIPT_H

#include "common/base/arena.h"
#include "common/base/check.h"
#include "rpc/txn.h"
#include "server/apply/command.h"
#include "storage/state.h"

struct apply;
struct apply_result;

enum {
    RECEIPT_RESULTS_MAX = 128,    /* Of one session in one row, not yet acknowledged. */
    RECEIPT_SWEEP_ROWS_MAX = 256, /* Looked at by one RECEIPT_SWEEP. */
    RECEIPT_VALUE_BYTES_MAX = 8 * 1024,
    /* Rows of server/redis/eval/eval_receipt.c: only `until` is where it is here. */
    RECEIPT_VERSION_RUN = 2,
    RECEIPT_VERSION_RECORDS = 3, /* Likewise for the rows of txn_record.c. */
    RECEIPT_RECORDS = 't',
    RECEIPT_LARGE_RECORD = 'v',
    RECEIPT_ONCE = 'o',  /* The kind of the rows for KVD ONCE. */
    RECEIPT_BATCH = 'l', /* And for a Redis session's latest batch. */
    /* A session's range deletes: their seqs have a floor of their own. */
    RECEIPT_DELRANGES = 'r',
};

/* What the row of a command says; made by apply_receipt_begin(). */
struct apply_receipt {
    bool is_used;        /* The command has a session or an idempotency key. */
    bool is_answered;    /* It is not to be carried out: the result says why. */
    bool is_pending;     /* The result to be stored is a reservation. */
    struct kv_bytes key; /* Of the row, in the scratch arena. */
    uint64_t until_ms;   /* That the row must be kept to, for this command. */
    uint64_t floor;      /* What it has become with this command. */
    uint64_t hash;       /* Of the request. */
    struct kv_bytes old; /* The row's value; empty: there is none. */
};

/* Looks up what is known of the command, before it is carried out.
 *
 * time_ms  of the entry.
 * keep     [in] takes the values of a repeated write; may be NULL.
 * Returns 0: with is_answered *io is complete (a repeated result; KV_ESESSION;
 * KV_EEXIST: the number or key was used for another request; KV_EBUSY: too many results
 * wait to be acknowledged; KV_EAGAIN: the stamp lies ahead of time; KV_ENOTFOUND, or
 * VOTE_VOID for a DECIDE: the result is pending). KV_EDAMAGED, KV_ENOMEM, KV_EFORMAT,
 * KV_EIO: this replica cannot go on. */
KV_MUST_CHECK int apply_receipt_begin(struct apply *a, const struct command *c,
                                      uint64_t time_ms, struct arena *keep,
                                      struct apply_receipt *out,
                                      struct apply_result *io);

/* Keeps the result, after it was carried out. Errors as above, without KV_EFORMAT. */
KV_MUST_CHECK int apply_receipt_end(struct apply *a, const struct command *c,
                                    const struct apply_receipt *rec,
                                    const struct apply_result *result);

/* Stores a pending result for a PREPARE with PART_FIRST, and sets *out_key to its row's
 * key, which is empty without a session or an idempotency key. Sets io->code to
 * KV_EEXIST instead if apply_receipt_begin() would answer the transaction, for any
 * reason. Errors as apply_receipt_begin(). */
KV_MUST_CHECK int apply_receipt_reserve(struct apply *a, const struct command *c,
                                        struct apply_result *io,
                                        struct kv_bytes *out_key);
/* For a PREPARE or DECIDE with PART_GUARD. Sets io->code to KV_EEXIST if one of its
 * slots has a result for the idempotency key, or votes VOTE_VOID if that is pending.
 * Otherwise a PREPARE stores a pending result, and sets *out_key. Errors as
 * apply_receipt_begin(). */
KV_MUST_CHECK int apply_receipt_guard(struct apply *a, const struct command *c,
                                      struct apply_result *io,
                                      struct kv_bytes *out_key);
/* Completes the pending result of the part prepared at `prepared_rev`, or removes it if
 * `list` is RPC_TXN_COMPARES. Does nothing if the result has expired or has been
 * acknowledged. Errors as apply_receipt_begin(). */
KV_MUST_CHECK int apply_receipt_resolve(struct apply *a, struct kv_bytes key,
                                        uint64_t prepared_rev, enum rpc_txn_list list);

/* For rows without results (apply_attempt.h). *out_floor is 0 if there is no such row.
 * Errors as apply_receipt_begin(). */
KV_MUST_CHECK int apply_receipt_floor_get(struct apply *a, struct kv_bytes key,
                                          struct arena *arena, uint64_t *out_floor);
KV_MUST_CHECK int apply_receipt_floor_put(struct apply *a, struct kv_bytes key,
                                          uint64_t floor, uint64_t until_ms);

/* Deletes the rows of RECEIPT_SWEEP's stretch that need not be kept at `time_ms`. */
KV_MUST_CHECK int apply_receipt_sweep(struct apply *a, const struct command *c,
                                      uint64_t time_ms);

/* Stores a receipt from the source of a move, whose time was `source_ms`. A group-wide
 * one is merged with this group's. Errors as apply_receipt_begin(). */
KV_MUST_CHECK int apply_receipt_import(struct apply *a, const struct row *row,
                                       uint64_t source_ms);
/* True if the row may be that of a range delete from before the group's first move.
 * Such a row counts as group-wide until it expires. */
bool apply_receipt_is_fallback(const struct apply *a, struct kv_bytes key);

/* Records in `a` that this ROW_RECEIPT row exists: has_receipts and idem_until_ms. */
void apply_receipt_note_stored(struct apply *a, const struct row *row);
/* Likewise for a row that is being written, which also counts in receipts_written. */
void apply_receipt_note(struct apply *a, const struct row *row);

/* Until when a row is kept. False: no row that this version can read. */
KV_MUST_CHECK bool apply_receipt_until(struct kv_bytes value, uint64_t *out_until_ms);

/* Reads the rows that apply_receipt_begin() reads for a new write (apply_preview.h).
 * Returns 0 or an error of state_get(). */
KV_MUST_CHECK int apply_receipt_preview(struct apply *a, const struct command *c);

#endif
