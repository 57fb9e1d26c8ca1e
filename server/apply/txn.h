/* server/apply/txn.h - kv.txn on its way into the log: the body of a KV_TXN command.
 *
 *   body      u8 compares, u8 thens, u8 elses, then these items one behind the other
 *   compare   u8 what, u8 test, u16 key bytes, key, and by what:
 *             value u32 bytes, bytes; rev, lock and lease u64; exists u8;
 *             number (from LEVEL_NUMBERS on) i64
 *   operation u8 verb, u16 key bytes, key, and by verb: put u32 bytes, bytes;
 *             incr i64; range u16 end bytes, end, u32 limit; 6, a put that ends: u32
 *             ttl ms, then as put; 7, an add (from LEVEL_PATTERNS on): u32 ttl ms or 0,
 *             then as put; from LEVEL_API on, with u32 ttl ms or 0 first: 8, a put that
 *             keeps the TTL; 9, an incr that sets it; 10, an incr that keeps it; from
 *             LEVEL_ATTEMPTS on: 11, a leased put: u64 token, u16 lock bytes, lock,
 *             then as put; 12, a wide range: as range with the limit 0, and either
 *             bound may be empty. The ttl of 9 may be 0 only from LEVEL_RESULTS on
 *
 * A long body has more than KV_TXN_OPS_MAX thens: their u8 is 255, and a u16 with their
 * number precedes the items. It exists only in a coordinator's memory, and is not valid
 * in a message or a log entry (server/txn/coordinator.h).
 *
 * Little-endian. The numbers of what, test and the other verbs are those of rpc/txn.h
 * plus one: a zero is never right.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_APPLY_TXN_H
#define KV_SERVER_APPLY_TXN_H

#include "common/base/arena.h"
#include "common/base/check.h"
#include "rpc/msg.h"
#include "server/apply/fields.h"

enum {
    TXN_HEAD_BYTES = 3,
    TXN_LONG_OPS_MAX = 1024,
    TXN_RESULT_BYTES_MAX = 2 * 1024 * 1024, /* Keys and values that a txn reads. */
};

/* What a transaction names. */
struct txn_shape {
    uint16_t slot;              /* Of its first key. */
    struct kv_bytes key, other; /* That one, and the first of another slot, if any. */
    struct kv_bytes far_lock;   /* A lock that is compared in another slot, if any. */
    uint32_t wide_count;        /* Ranges that are not within one {tag}. */
    bool has_items, has_lock, writes;
};

static inline bool txn_verb_writes(enum rpc_txn_verb verb)
{
    return verb != RPC_TXN_GET && verb != RPC_TXN_RANGE;
}

/* Encodes the lists of a decoded request into `arena`, and finds its shape. A
 * range within one {tag} has that tag's slot. Any other range is wide: every group
 * reads all its keys between the bounds. kv.add becomes a transaction of one add.
 *
 * Returns 0; KV_EBADREQUEST (no operation and no compare, so no slot); KV_ECROSSSLOT
 * (a prefix without a {tag}; a wide range with a limit, or beside a write);
 * KV_ETOOLARGE (more than KV_REQUEST_BYTES_MAX in the log; a prefix without room for
 * its number; too many wide ranges); KV_ENOMEM. */
KV_MUST_CHECK int txn_encode(const struct rpc_request *q, struct arena *arena,
                             struct kv_bytes *out_body, struct txn_shape *out_shape,
                             struct rpc_error *out_error);

/* Encodes into `arena` the body that reads one wide range. No bound may be longer than
 * a key. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int txn_of_range(struct kv_bytes begin, struct kv_bytes end,
                               struct arena *arena, struct kv_bytes *out_body);

/* Encodes into `arena` the body that gets 1 to KV_TXN_OPS_MAX valid keys. Returns 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int txn_of_keys(const struct kv_bytes *keys, uint32_t count,
                              struct arena *arena, struct kv_bytes *out_body);

/* Is this a body as txn_encode() writes it, and not a long one? */
bool txn_is_valid(struct kv_bytes body);

/* Returns the number of items in a list. */
uint32_t txn_count(struct kv_bytes body, enum rpc_txn_list list);
bool txn_is_long(struct kv_bytes body);

/* A valid or long body, item by item: all compares, then `then`, then `else`. */
struct txn_reader {
    uint32_t counts[RPC_TXN_LISTS_COUNT];
    struct fields fields; /* Bad once an item did not fit. */
};

void txn_reader_init(struct txn_reader *r, struct kv_bytes body);
/* The same, in front of the first item of a list. Returns how many it has. */
uint32_t txn_reader_at(struct txn_reader *r, struct kv_bytes body,
                       enum rpc_txn_list list);

/* The next item; the caller keeps count. Zeroes once bad. Views into the body. */
void txn_next_compare(struct txn_reader *r, struct rpc_txn_compare *out);
void txn_next_op(struct txn_reader *r, struct rpc_txn_op *out);
/* The next item of any list, as its bytes; *out_slot is that of its key, or KV_SLOTS
 * for a wide range. */
struct kv_bytes txn_next_item(struct txn_reader *r, enum rpc_txn_list list,
                              uint16_t *out_slot);

/* Returns the encoded size of a body's wide ranges, or 0 if it has none. */
size_t txn_wide_bytes(struct kv_bytes body);

/* Of the first item of a body that has one; 0 for a wide range. */
uint16_t txn_first_slot(struct kv_bytes body);

#endif
