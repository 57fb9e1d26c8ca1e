/* server/apply/move_step.h - the bodies of the entries MOVE_*, and the rows in them.
 *
 * All integers are little-endian. Every step has the same head:
 *
 *   u8 verb, u8 flags (1: inbound, 2: forced), u16 peer, u64 move, u64 attempt,
 *   u64 batch, u64 number, u64 time ms, u64 created ms
 *
 * BEGIN, RELEASE, ACQUIRE and ADOPT continue with a bitmap of slots, and IMPORT with
 * any number of rows:
 *
 *   u8 kind, u8 deleted, u64 revision, u64 expiry ms,
 *   u16 key bytes, u32 value bytes, key, value
 *
 * If `deleted` is 2, the row is not deleted, and its value is followed by u64 Unix time
 * of expiry (struct ttl). Only a cluster at LEVEL_API has such rows. If it is 3, the
 * value is followed by the key's lease: u64 lock, u64 token, u32 lease ms. That needs
 * LEVEL_ATTEMPTS.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_MOVE_STEP_H
#define KV_SERVER_APPLY_MOVE_STEP_H

#include "common/util/buf.h"
#include "server/apply/binding_rule.h"
#include "server/apply/command.h"
#include "server/apply/move_rule.h"
#include "storage/store.h"

enum {
    MOVE_STEP_HEAD_BYTES = 1 + 1 + 2 + 6 * 8,
    MOVE_ROW_HEAD_BYTES = 1 + 1 + 8 + 8 + 2 + 4,
    MOVE_ROW_LEASE_BYTES = 8 + 8 + 4,
    MOVE_KEY_BYTES_MAX = 480, /* Of any row. */
    MOVE_BATCH_ROWS_MAX = 1000,
    MOVE_BATCH_BYTES = 256 * 1024, /* Exceeded only by a batch of one row. */
    MOVE_STEP_BYTES_MAX = MOVE_STEP_HEAD_BYTES + MOVE_ROW_HEAD_BYTES +
                          MOVE_KEY_BYTES_MAX + KV_VALUE_BYTES_MAX +
                          MOVE_ROW_LEASE_BYTES,
    MOVE_PURGE_ROWS_MAX = 1024,

    MOVE_SLOT_GROUP = 0xffff, /* In a receipt's key: it belongs to no slot. */
    MOVE_SLOT_NONE = 0xfffe,  /* The row stays in its group. */
};

/* A row on its way to the destination. */
struct move_row {
    uint8_t kind; /* ROW_KV, ROW_RECEIPT, ROW_LOCK or ROW_BLOOM. */
    bool is_deleted;
    uint64_t rev;
    uint64_t until_ms; /* ROW_KV: when it expires, by the source's clock; 0: never. */
    struct kv_bytes key, value;
    /* As in struct ttl. */
    uint64_t unix_ms;
    uint32_t lease_ms;
    struct binding binding;
};

static inline enum command_kind move_step_kind(enum move_verb verb)
{
    return (enum command_kind)(COMMAND_MOVE_BEGIN + (int)verb);
}

/* Append to `b`, whose error reports a lack of space. */
void move_step_encode(struct buf *b, const struct move_step *step);
void move_row_encode(struct buf *b, const struct move_row *row);

/* Returns false unless `body` is a valid step, including its rows. *out borrows it. */
bool move_step_decode(struct kv_bytes body, struct move_step *out);
/* Removes the first row from *io_rest. Returns false if there is no valid one. */
bool move_row_next(struct kv_bytes *io_rest, struct move_row *out);

/* The slot with which a row moves, as far as its key tells; or MOVE_SLOT_GROUP or
 * MOVE_SLOT_NONE. A filter that was created in its group has no slot in its row keys:
 * they get one when they are copied (server/reshard/move_copy.c). */
uint16_t move_row_slot(uint8_t kind, struct kv_bytes key);

/* The kinds of rows that are copied and purged, in that order: returns the one after
 * `kind`, the first for 0, and 0 after the last. */
uint8_t move_row_kind_after(uint8_t kind);

#endif
