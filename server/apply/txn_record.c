/* server/apply/txn_record.c - stores, collects and merges the records of transactions.
 *
 * Records are in ROW_RECEIPT rows, so they expire and move as receipts do. A client's
 * `ack` applies to the transactions of one first slot, which is therefore in the key.
 *
 *   label   u64 ack, u32 TTL in ms (0: that of sessions), u64 seq, name
 *   name    u16 first slot (MOVE_SLOT_GROUP with ack_all), then 's' and u64 session, or
 *           'i' and the idempotency key
 *   key     u16be slot, 't', name
 *   value   u8 version, u64 until ms, then for each record u64 seq, string record
 *   record  u64 the receipt's revision (0 outside the first slot), attempt_id, results
 *   result  u8 verb, u8 flag, u64 rev, u64 number, string key, string value. For a
 *           range, `value` is the end, and `number` items follow
 *   item    u64 rev, string key, string value
 *   string  u16 length, or 65535 and u32 length; bytes
 *
 * Each write rewrites the row that a session's records share. A large record is
 * therefore empty there, and has a row of its own:
 *
 *   key     u16be slot, 'v', u64 seq, name
 *   value   u8 version, u64 until ms, record
 *
 * An idempotency key can be used again while a participant still has a record of its
 * earlier use. The revision ties the first record to the receipt, and the attempt's id
 * ties the others to the first. */
#include "server/apply/txn_record.h"

#include "common/base/err.h"
#include "server/apply/apply_preview.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/move_step.h"

enum {
    LABEL_TTL_AT = 8,
    LABEL_SEQ_AT = 12,
    LABEL_NAME_AT = 20,
    RECORD_KEY_BYTES_MAX = 3 + PART_LABEL_BYTES_MAX - LABEL_SEQ_AT,
    RECORD_ROW_HEAD_BYTES = 1 + 8,
    RECORD_FRAME_BYTES = 8 + 2,
    RECORD_HEAD_BYTES = 8 + PART_ID_BYTES,
    RECORD_READ_BLOCK_BYTES = 4096,
    STRING_LONG = UINT16_MAX,
};

_Static_assert(LABEL_NAME_AT + 3 == (int)PART_LABEL_HEAD_BYTES,
               "see the label's format");
_Static_assert(RECORD_ROW_HEAD_BYTES +
                       RECEIPT_RESULTS_MAX *
                           (RECORD_FRAME_BYTES + TXN_RECORD_SHARED_BYTES_MAX) <=
                   (int)TXN_RECORD_ROW_BYTES_MAX,
               "a session's unacknowledged writes must not crowd each other out");

static uint8_t *string_put(uint8_t *p, struct kv_bytes bytes)
{
    p = fields_put_u16(p, KV_MIN(bytes.len, (size_t)STRING_LONG));
    if (bytes.len >= STRING_LONG) {
        p = fields_put_u32(p, bytes.len);
    }
    return fields_put_bytes(p, bytes);
}

static struct kv_bytes string_read(struct fields *f)
{
    size_t len = fields_u16(f);

    if (len == STRING_LONG) {
        len = fields_u32(f);
    }
    return fields_bytes(f, len, 0, TXN_RECORD_BYTES_MAX);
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

    p = fields_put_u64(p, c->session.seq);
    p = fields_put_u16(p, c->session.ack_all ? MOVE_SLOT_GROUP : c->slot);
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

/* Returns the key of a large record's row. `shared` is the key of the shared row. */
static struct kv_bytes large_key(struct kv_bytes shared, uint64_t seq,
                                 uint8_t room[RECORD_KEY_BYTES_MAX])
{
    uint8_t *p = fields_put_bytes(room, kv_bytes(shared.data, 2));

    p = fields_put_u64(fields_put_u8(p, RECEIPT_LARGE_RECORD), seq);
    p = fields_put_bytes(p, tail_of(shared, 3));
    return kv_bytes(room, (size_t)(p - room));
}

/* Copies what follows the row's head into `arena`, because a view would not outlive
 * the next write. *out is empty if the row is missing. */
static int row_read(struct apply *a, struct kv_bytes key, struct arena *arena,
                    struct kv_bytes *out)
{
    struct row row;
    int rc = state_get(a->st, ROW_RECEIPT, key, arena, &row);

    *out = kv_bytes(NULL, 0);
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (row.value.len < RECORD_ROW_HEAD_BYTES ||
        row.value.data[0] != RECEIPT_VERSION_RECORDS) {
        return KV_EFORMAT;
    }
    return arena_copy(arena, tail_of(row.value, RECORD_ROW_HEAD_BYTES), out);
}

/* Stores a row that expires with the label's receipt. */
static int row_write(struct apply *a, struct kv_bytes key, struct kv_bytes label,
                     struct kv_bytes rest)
{
    uint32_t ttl_ms = kv_get_u32le(label.data + LABEL_TTL_AT);
    uint8_t *value = arena_alloc(&a->scratch, RECORD_ROW_HEAD_BYTES + rest.len), *p;
    struct row row = {.kind = ROW_RECEIPT,
                      .slot = move_row_slot(ROW_RECEIPT, key),
                      .rev = a->entry_rev,
                      .key = key,
                      .value = kv_bytes(value, RECORD_ROW_HEAD_BYTES + rest.len)};

    if (value == NULL) {
        return KV_ENOMEM;
    }
    p = fields_put_u8(value, RECEIPT_VERSION_RECORDS);
    p = fields_put_u64(p, a->time_ms + (ttl_ms != 0 ? ttl_ms : a->retention_ms));
    (void)fields_put_bytes(p, rest);
    apply_receipt_note(a, &row);
    return state_put(a->st, &row);
}

/* Adds a record to a shared row, and drops those that the client has acknowledged. */
static int row_append(struct apply *a, struct kv_bytes key, struct kv_bytes label,
                      struct kv_bytes record)
{
    uint64_t ack = kv_get_u64le(label.data);
    uint64_t seq = kv_get_u64le(label.data + LABEL_SEQ_AT);
    size_t new_bytes = RECORD_ROW_HEAD_BYTES + RECORD_FRAME_BYTES + record.len;
    uint8_t room[RECORD_KEY_BYTES_MAX], *records, *p;
    struct kv_bytes stored;
    struct fields old;
    bool existed;
    int rc = row_read(a, key, &a->scratch, &stored);

    if (rc != 0) {
        return rc;
    }
    p = records = arena_alloc(&a->scratch, new_bytes + stored.len);
    if (records == NULL) {
        return KV_ENOMEM;
    }
    for (old = fields_of(stored); rc == 0 && old.left > 0;) {
        bool fits = new_bytes + old.left <= TXN_RECORD_ROW_BYTES_MAX;
        uint64_t old_seq = fields_u64(&old);
        struct kv_bytes old_record = string_read(&old);

        if (old.bad) {
            rc = KV_EFORMAT;
        } else if (fits && old_seq >= ack && old_seq != seq) {
            p = string_put(fields_put_u64(p, old_seq), old_record);
        } else if (old_record.len == 0) {
            rc = state_del(a->st, ROW_RECEIPT, large_key(key, old_seq, room), &existed);
        }
    }
    if (rc != 0) {
        return rc;
    }
    p = string_put(fields_put_u64(p, seq), record);
    return row_write(a, key, label, kv_bytes(records, (size_t)(p - records)));
}

/* Stores a record in the shared row, or if `preserves` perhaps in one of its own. */
static int record_store(struct apply *a, uint16_t slot, struct kv_bytes label,
                        struct kv_bytes record, bool preserves)
{
    uint8_t shared_room[RECORD_KEY_BYTES_MAX], room[RECORD_KEY_BYTES_MAX];
    struct kv_bytes shared = row_key(slot, label, shared_room);
    uint64_t seq = kv_get_u64le(label.data + LABEL_SEQ_AT);
    int rc;

    if (!preserves || record.len <= TXN_RECORD_SHARED_BYTES_MAX) {
        return row_append(a, shared, label, record);
    }
    /* This comes first: it deletes the record of an idempotency key's last use. */
    rc = row_append(a, shared, label, kv_bytes(NULL, 0));
    if (rc != 0) {
        return rc;
    }
    return row_write(a, large_key(shared, seq, room), label, record);
}

/* Copies the record with this label into `arena`. *out is empty if there is none. */
static int record_find(struct apply *a, uint16_t slot, struct kv_bytes label,
                       struct arena *arena, struct kv_bytes *out)
{
    uint8_t shared_room[RECORD_KEY_BYTES_MAX], room[RECORD_KEY_BYTES_MAX];
    struct kv_bytes shared = row_key(slot, label, shared_room), stored;
    uint64_t seq = kv_get_u64le(label.data + LABEL_SEQ_AT);
    struct arena reads;
    struct fields f;
    int rc;

    *out = kv_bytes(NULL, 0);
    arena_init(&reads, RECORD_READ_BLOCK_BYTES, 0);
    rc = row_read(a, shared, &reads, &stored);
    for (f = fields_of(stored); rc == 0 && f.left > 0;) {
        bool is_wanted = fields_u64(&f) == seq;
        struct kv_bytes record = string_read(&f);

        if (f.bad) {
            rc = KV_EFORMAT;
        } else if (is_wanted && record.len == 0) {
            rc = row_read(a, large_key(shared, seq, room), &reads, &record);
        }
        if (rc == 0 && is_wanted) {
            rc = arena_copy(arena, record, out);
            break;
        }
    }
    arena_close(&reads);
    return rc;
}

/* ---- storing ---- */

/* The size of what an operation has read. It counts toward TXN_RECORD_BYTES_MAX. */
static size_t read_bytes(const struct rpc_txn_op *op, const struct rpc_txn_result *r)
{
    size_t bytes = op->verb == RPC_TXN_RANGE ? 0 : r->value.len;

    for (uint32_t i = 0; i < r->items_count; i++) {
        bytes += TXN_RECORD_ITEM_BYTES + r->items[i].key.len + r->items[i].value.len;
    }
    return bytes;
}

/* The size of the rest of its result. The encoding of both is never larger. */
static size_t named_bytes(const struct rpc_txn_op *op)
{
    return TXN_RECORD_ITEM_BYTES + op->key.len +
           (op->verb == RPC_TXN_RANGE ? op->value.len : 0);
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

/* Allocates a record for results of `bytes`, and writes its head. Returns NULL if
 * memory runs out. At most one string of a record is long enough to need its u32. */
static uint8_t *record_begin(struct apply *a, uint64_t rev, const struct attempt_id *id,
                             size_t bytes)
{
    uint8_t *record = arena_alloc(&a->scratch, RECORD_HEAD_BYTES + bytes + 4);

    if (record != NULL) {
        (void)attempt_id_put(fields_put_u64(record, rev), id);
    }
    return record;
}

int txn_record_put(struct apply *a, const struct part *p,
                   const struct rpc_txn_result *results)
{
    uint16_t slot = txn_first_slot(p->txn);
    bool is_first = slot == kv_get_u16le(p->label.data + LABEL_NAME_AT);
    bool preserves = (p->flags & PART_PRESERVES) != 0;
    struct rpc_txn_op op;
    struct txn_reader r;
    uint32_t count = txn_reader_at(&r, p->txn, p->list);
    size_t read = 0, named = 0;
    uint8_t *record, *end;

    for (uint32_t i = 0; i < count; i++) {
        txn_next_op(&r, &op);
        read += read_bytes(&op, &results[i]);
        named += named_bytes(&op);
    }
    if (preserves ? read > TXN_RECORD_BYTES_MAX
                  : read + named > TXN_RECORD_OLD_BYTES_MAX) {
        return 0;
    }
    record = record_begin(a, is_first ? a->entry_rev : 0, &p->id, read + named);
    if (record == NULL) {
        return KV_ENOMEM;
    }
    end = record + RECORD_HEAD_BYTES;
    (void)txn_reader_at(&r, p->txn, p->list);
    for (uint32_t i = 0; i < count; i++) {
        txn_next_op(&r, &op);
        end = result_put(end, &op, &results[i]);
    }
    return record_store(a, slot, p->label, kv_bytes(record, (size_t)(end - record)),
                        preserves);
}

int txn_record_value_put(struct apply *a, const struct command *c, uint64_t rev,
                         struct kv_bytes value)
{
    const struct rpc_txn_op op = {.verb = RPC_TXN_GET, .key = c->key};
    const struct rpc_txn_result result = {.found = true, .value = value};
    uint8_t room[PART_LABEL_BYTES_MAX], *record, *end;
    struct kv_bytes label = txn_record_label(c, room);

    if (!c->preserves || label.len == 0 || value.len > TXN_RECORD_BYTES_MAX) {
        return 0;
    }
    record =
        record_begin(a, rev, &(struct attempt_id){0}, value.len + named_bytes(&op));
    if (record == NULL) {
        return KV_ENOMEM;
    }
    end = result_put(record + RECORD_HEAD_BYTES, &op, &result);
    return record_store(a, c->slot, label, kv_bytes(record, (size_t)(end - record)),
                        true);
}

int txn_record_preview(struct apply *a, uint16_t slot, struct kv_bytes label)
{
    uint8_t room[RECORD_KEY_BYTES_MAX];

    if (label.len == 0) {
        return 0;
    }
    return apply_row_preview(a, ROW_RECEIPT, row_key(slot, label, room));
}

/* ---- collecting ---- */

static int slot_collect(struct apply *a, uint16_t slot, struct kv_bytes label,
                        struct arena *arena, struct txn_records *io)
{
    struct kv_bytes record;
    int rc = record_find(a, slot, label, arena, &record);

    if (rc == 0 && record.len > 0 && io->count < KV_ARRAY_COUNT(io->items)) {
        io->items[io->count++] = record;
    }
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

int txn_record_value_get(struct apply *a, const struct command *c, uint64_t rev,
                         struct kv_bytes *out_value)
{
    const struct rpc_txn_op op = {.verb = RPC_TXN_GET, .key = c->key};
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct rpc_txn_result result;
    struct kv_bytes record;
    int rc;

    /* Replicas compare the rows that an entry reads, and such an entry reads none. */
    if (!c->preserves) {
        return KV_ENOTFOUND;
    }
    rc = record_find(a, c->slot, txn_record_label(c, room), &a->scratch, &record);
    if (rc != 0) {
        return rc;
    }
    if (record.len < RECORD_HEAD_BYTES || kv_get_u64le(record.data) != rev) {
        return KV_ENOTFOUND;
    }
    record = tail_of(record, RECORD_HEAD_BYTES);
    if (!result_take(&record, &op, &a->scratch, &result)) {
        return KV_ENOTFOUND;
    }
    *out_value = result.value;
    return 0;
}
