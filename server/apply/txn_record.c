/* server/apply/txn_record.c - stores, collects and merges the records of transactions.
 *
 * Records are in ROW_RECEIPT rows, so they expire and move as receipts do. A client's
 * `ack` applies to the transactions of one first slot, which is therefore in the key.
 *
 *   label   u64 ack, u32 TTL in ms (0: that of sessions), u64 seq, name
 *   name    u16 first slot, then 's' and u64 session, or 'i' and the idempotency key
 *   key     u16be slot, 't', name
 *   value   u8 version, u64 until ms, then for each record u64 seq, string record
 *   record  u64 the receipt's revision (0 outside the first slot), attempt_id, results
 *   result  u8 verb, u8 flag, u64 rev, u64 number, string key, string value. For a
 *           range, `value` is the end, and `number` items follow
 *   item    u64 rev, string key, string value
 *   string  u16 length, bytes
 *
 * An idempotency key can be used again while a participant still has a record of its
 * earlier use. The revision ties the first record to the receipt, and the attempt's id
 * ties the others to the first. */
#include "server/apply/txn_record.h"

#include "common/base/err.h"
#include "server/apply/apply_receipt.h"

enum {
    LABEL_TTL_AT = 8,
    LABEL_SEQ_AT = 12,
    LABEL_NAME_AT = 20,
    RECORD_KEY_BYTES_MAX = 3 + PART_LABEL_BYTES_MAX - LABEL_NAME_AT,
    RECORD_ROW_HEAD_BYTES = 1 + 8,
    RECORD_FRAME_BYTES = 8 + 2,
    RECORD_HEAD_BYTES = 8 + PART_ID_BYTES,
};

_Static_assert(LABEL_NAME_AT + 3 == (int)PART_LABEL_HEAD_BYTES,
               "see the label's format");

static uint8_t *string_put(uint8_t *p, struct kv_bytes bytes)
{
    return fields_put_bytes(fields_put_u16(p, bytes.len), bytes);
}

static struct kv_bytes string_read(struct fields *f)
{
    return fields_bytes(f, fields_u16(f), 0, UINT16_MAX);
}

static struct kv_bytes tail_of(struct kv_bytes bytes, size_t at)
{
    return kv_bytes(bytes.data + at, bytes.len - at);
}

/* ---- rows ---- */

struct kv_bytes txn_record_label(const struct command *c,
                                 uint8_t room[PART_LABEL_BYTES_MAX])
{
    uint8_t *p = fields_put_u32(fields_put_u64(room, c->session.ack), c->idem.ttl_ms);

    p = fields_put_u16(fields_put_u64(p, c->session.seq), c->slot);
    if (c->session.session != 0) {
        p = fields_put_u64(fields_put_u8(p, 's'), c->session.session);
    } else if (c->idem.key.len > 0) {
        p = fields_put_bytes(fields_put_u8(p, 'i'), c->idem.key);
    } else {
        p = room;
    }
    return kv_bytes(room, (size_t)(p - room));
}

static struct kv_bytes row_key(uint16_t slot, struct kv_bytes label,
                               uint8_t room[RECORD_KEY_BYTES_MAX])
{
    uint8_t *end = fields_put_bytes(room + 3, tail_of(label, LABEL_NAME_AT));

    room[0] = (uint8_t)(slot >> 8);
    room[1] = (uint8_t)slot;
    room[2] = RECEIPT_RECORDS;
    return kv_bytes(room, (size_t)(end - room));
}

/* Positions *out before the row's first record. A missing row has no records. */
static int row_open(struct apply *a, struct kv_bytes key, struct arena *arena,
                    struct fields *out)
{
    struct row row;
    int rc = state_get(a->st, ROW_RECEIPT, key, arena, &row);

    *out = (struct fields){0};
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (row.value.len < RECORD_ROW_HEAD_BYTES ||
        row.value.data[0] != RECEIPT_VERSION_RECORDS) {
        return KV_EFORMAT;
    }
    *out = fields_of(tail_of(row.value, RECORD_ROW_HEAD_BYTES));
    return 0;
}

/* Adds a record to its row, and drops those that the client has acknowledged. */
static int row_append(struct apply *a, uint16_t slot, struct kv_bytes label,
                      struct kv_bytes record)
{
    uint64_t ack = kv_get_u64le(label.data);
    uint64_t seq = kv_get_u64le(label.data + LABEL_SEQ_AT);
    uint32_t ttl_ms = kv_get_u32le(label.data + LABEL_TTL_AT);
    size_t new_bytes = RECORD_ROW_HEAD_BYTES + RECORD_FRAME_BYTES + record.len;
    uint8_t room[RECORD_KEY_BYTES_MAX], *value, *p;
    struct row row = {.kind = ROW_RECEIPT,
                      .slot = slot,
                      .rev = a->entry_rev,
                      .key = row_key(slot, label, room)};
    struct fields old;
    int rc = row_open(a, row.key, &a->scratch, &old);

    if (rc != 0) {
        return rc;
    }
    value = arena_alloc(&a->scratch, new_bytes + old.left);
    if (value == NULL) {
        return KV_ENOMEM;
    }
    p = fields_put_u8(value, RECEIPT_VERSION_RECORDS);
    p = fields_put_u64(p, a->time_ms + (ttl_ms != 0 ? ttl_ms : a->retention_ms));
    while (old.left > 0) {
        bool fits = new_bytes + old.left <= TXN_RECORD_ROW_BYTES_MAX;
        uint64_t old_seq = fields_u64(&old);
        struct kv_bytes old_record = string_read(&old);

        if (old.bad) {
            return KV_EFORMAT;
        }
        if (fits && old_seq >= ack && old_seq != seq) {
            p = string_put(fields_put_u64(p, old_seq), old_record);
        }
    }
    p = string_put(fields_put_u64(p, seq), record);
    row.value = kv_bytes(value, (size_t)(p - value));
    apply_receipt_note(a, &row);
    return state_put(a->st, &row);
}

/* ---- storing ---- */

/* The size that counts toward the limit. The encoding is never larger. */
static size_t result_bytes(const struct rpc_txn_op *op, const struct rpc_txn_result *r)
{
    size_t bytes = TXN_RECORD_ITEM_BYTES + op->key.len +
                   (op->verb == RPC_TXN_RANGE ? op->value.len : r->value.len);

    for (uint32_t i = 0; i < r->items_count; i++) {
        bytes += TXN_RECORD_ITEM_BYTES + r->items[i].key.len + r->items[i].value.len;
    }
    return bytes;
}

static uint8_t *result_put(uint8_t *p, const struct rpc_txn_op *op,
                           const struct rpc_txn_result *r)
{
    bool is_range = op->verb == RPC_TXN_RANGE;

    p = fields_put_u8(fields_put_u8(p, op->verb), r->found || r->deleted || r->more);
    p = fields_put_u64(p, r->rev);
    p = fields_put_u64(p, is_range ? r->items_count : (uint64_t)r->number);
    p = string_put(string_put(p, op->key), is_range ? op->value : r->value);
    for (uint32_t i = 0; i < r->items_count; i++) {
        p = fields_put_u64(p, r->items[i].rev);
        p = string_put(string_put(p, r->items[i].key), r->items[i].value);
    }
    return p;
}

int txn_record_put(struct apply *a, const struct part *p,
                   const struct rpc_txn_result *results)
{
    uint8_t record[RECORD_HEAD_BYTES + TXN_RECORD_BYTES_MAX], *end;
    uint16_t slot = txn_first_slot(p->txn);
    bool is_first = slot == kv_get_u16le(p->label.data + LABEL_NAME_AT);
    struct txn_reader r;
    uint32_t count = txn_reader_at(&r, p->txn, p->list);
    size_t bytes = 0;

    end = attempt_id_put(fields_put_u64(record, is_first ? a->entry_rev : 0), &p->id);
    for (uint32_t i = 0; i < count; i++) {
        struct rpc_txn_op op;

        txn_next_op(&r, &op);
        bytes += result_bytes(&op, &results[i]);
        if (bytes > TXN_RECORD_BYTES_MAX) {
            return 0;
        }
        end = result_put(end, &op, &results[i]);
    }
    return row_append(a, slot, p->label, kv_bytes(record, (size_t)(end - record)));
}

/* ---- collecting ---- */

static int slot_collect(struct apply *a, uint16_t slot, struct kv_bytes label,
                        struct arena *arena, struct txn_records *io)
{
    uint8_t room[RECORD_KEY_BYTES_MAX];
    struct arena reads;
    struct fields f;
    int rc;

    arena_init(&reads, TXN_RECORD_BYTES_MAX, 0);
    rc = row_open(a, row_key(slot, label, room), &reads, &f);
    while (rc == 0 && f.left > 0 && io->count < KV_ARRAY_COUNT(io->items)) {
        uint64_t seq = fields_u64(&f);
        struct kv_bytes record = string_read(&f);

        if (f.bad) {
            rc = KV_EFORMAT;
        } else if (seq == kv_get_u64le(label.data + LABEL_SEQ_AT)) {
            rc = arena_copy(arena, record, &io->items[io->count]);
            if (rc == 0) {
                io->count++;
            }
        }
    }
    arena_close(&reads);
    return rc;
}

int txn_record_collect(struct apply *a, const struct part *p, struct arena *arena,
                       struct txn_records *io)
{
    uint8_t seen[COMMAND_SLOTS_BYTES] = {0};
    struct txn_reader r;
    uint16_t slot;
    int rc = 0;

    txn_reader_init(&r, p->txn);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; rc == 0 && i < r.counts[list]; i++) {
            (void)txn_next_item(&r, list, &slot);
            if (slot < KV_SLOTS && !command_slot_get(seen, slot)) {
                command_slot_set(seen, slot);
                rc = slot_collect(a, slot, p->label, arena, io);
            }
        }
    }
    return rc;
}

bool txn_record_is_pending(const struct apply *a, struct kv_bytes label)
{
    for (const struct prepared *p = a->locks.first; p != NULL; p = p->next) {
        if (p->part.label.len > 0 &&
            kv_bytes_equal(tail_of(p->part.label, LABEL_SEQ_AT),
                           tail_of(label, LABEL_SEQ_AT))) {
            return true;
        }
    }
    return false;
}

/* ---- merging ---- */

/* Keeps only the records of the attempt that left the receipt, without their heads. */
static void records_select(struct txn_records *io, uint64_t rev)
{
    const uint8_t *id = NULL;
    uint32_t count = 0;

    for (const struct kv_bytes *r = io->items; r < io->items + io->count; r++) {
        if (r->len >= RECORD_HEAD_BYTES && kv_get_u64le(r->data) == rev) {
            id = r->data + 8;
        }
    }
    for (const struct kv_bytes *r = io->items; r < io->items + io->count; r++) {
        if (id != NULL && r->len >= RECORD_HEAD_BYTES &&
            memcmp(r->data + 8, id, PART_ID_BYTES) == 0) {
            io->items[count++] = tail_of(*r, RECORD_HEAD_BYTES);
        }
    }
    io->count = count;
}

static bool items_read(struct fields *f, uint64_t count, struct arena *arena,
                       struct rpc_txn_result *io)
{
    struct kv_bytes last = {0};
    struct rpc_item *items;
    uint8_t *next;

    if (count > f->left) {
        return false;
    }
    items = arena_zalloc(arena, (count + 1) * sizeof *items);
    if (items == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        items[i].rev = fields_u64(f);
        items[i].key = last = string_read(f);
        items[i].value = string_read(f);
    }
    if (f->bad) {
        return false;
    }
    next = arena_alloc(arena, last.len + 1);
    if (next == NULL) {
        return false;
    }
    *fields_put_bytes(next, last) = 0;
    io->next = kv_bytes(next, io->more ? last.len + 1 : 0);
    io->items = items;
    io->items_count = (uint32_t)count;
    return true;
}

/* Removes the first result from *io_record if it belongs to `op`. */
static bool result_take(struct kv_bytes *io_record, const struct rpc_txn_op *op,
                        struct arena *arena, struct rpc_txn_result *out)
{
    struct fields f = fields_of(*io_record);
    uint8_t verb = fields_u8(&f);
    bool flag = fields_u8(&f) != 0;
    uint64_t rev = fields_u64(&f);
    uint64_t number = fields_u64(&f);
    struct kv_bytes key = string_read(&f);
    struct kv_bytes value = string_read(&f);
    struct rpc_txn_result r = {.verb = op->verb,
                               .found = flag && verb == RPC_TXN_GET,
                               .deleted = flag && verb == RPC_TXN_DEL,
                               .more = flag && verb == RPC_TXN_RANGE,
                               .rev = rev};

    if (f.bad || verb != op->verb || !kv_bytes_equal(key, op->key)) {
        return false;
    }
    if (verb != RPC_TXN_RANGE) {
        r.value = value;
        r.number = (int64_t)number;
    } else if (!kv_bytes_equal(value, op->value) ||
               !items_read(&f, number, arena, &r)) {
        return false;
    }
    *io_record = kv_bytes(f.at, f.left);
    *out = r;
    return true;
}

/* The operations on one key are in one record, and each record is in list order. */
struct rpc_txn_result *txn_record_merge(struct txn_records *io,
                                        const struct part *whole, struct arena *arena)
{
    struct txn_reader r;
    uint32_t count = txn_reader_at(&r, whole->txn, whole->list);
    struct rpc_txn_result *results = arena_alloc(arena, (count + 1) * sizeof *results);

    records_select(io, whole->rev);
    for (uint32_t i = 0; results != NULL && i < count; i++) {
        struct rpc_txn_op op;
        uint32_t at = 0;

        txn_next_op(&r, &op);
        while (at < io->count &&
               !result_take(&io->items[at], &op, arena, &results[i])) {
            at++;
        }
        if (at == io->count) {
            return NULL;
        }
    }
    return results;
}
