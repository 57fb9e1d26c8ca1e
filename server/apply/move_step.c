/* server/apply/move_step.c - encodes and decodes steps; decides which rows move. */
#include "server/apply/move_step.h"

#include "rpc/slot.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/fields.h"

enum {
    ROW_HAS_UNIX = 2, /* In the field `deleted`. */
    ROW_HAS_LEASE = 3,
};

enum {
    STEP_INBOUND = 1,
    STEP_FORCED = 2,
};

/* ---- which rows move ---- */

/* There is no default, so that a new kind of row does not compile without a policy. */
static bool kind_moves(enum row_kind kind)
{
    switch (kind) {
    case ROW_KV:
    case ROW_RECEIPT:
    case ROW_LOCK:
    case ROW_BLOOM:
        return true;
    case ROW_TTL: /* These three are written and deleted with their key. */
    case ROW_DUE:
    case ROW_BINDING:
    case ROW_FENCE: /* The destination asks the lock instead. */
    case ROW_TXN:   /* Prepared parts drain, and decisions stay. */
    case ROW_OWNED:
    case ROW_META: /* These exist only in `meta`. */
    case ROW_USER:
    case ROW_SEAL:
        break;
    }
    return false;
}

uint8_t move_row_kind_after(uint8_t kind)
{
    do {
        kind++;
    } while (kind != 0 && !kind_moves((enum row_kind)kind));
    return kind;
}

static uint16_t slot_at(struct kv_bytes key, size_t at)
{
    if (key.len < 3) {
        return MOVE_SLOT_NONE;
    }
    return (uint16_t)(key.data[at] << 8 | key.data[at + 1]);
}

uint16_t move_row_slot(uint8_t kind, struct kv_bytes key)
{
    uint16_t slot = MOVE_SLOT_NONE;

    if (kind == ROW_KV || kind == ROW_LOCK) {
        return slot_of(key);
    }
    if (kind == ROW_RECEIPT) {
        slot = slot_at(key, 0);
        if (slot == MOVE_SLOT_GROUP) {
            return slot;
        }
        if (slot < KV_SLOTS && key.data[2] == RECEIPT_DELRANGES) {
            return MOVE_SLOT_NONE;
        }
    } else if (kind == ROW_BLOOM && (key.data[0] == 'O' || key.data[0] == 'R')) {
        slot = slot_at(key, 1);
    }
    return slot < KV_SLOTS ? slot : MOVE_SLOT_NONE;
}

/* ---- encoding ---- */

void move_step_encode(struct buf *b, const struct move_step *step)
{
    uint8_t head[MOVE_STEP_HEAD_BYTES];
    uint8_t *p = fields_put_u8(head, step->verb);
    unsigned flags = 0;

    if (step->is_inbound) {
        flags |= STEP_INBOUND;
    }
    if (step->is_forced) {
        flags |= STEP_FORCED;
    }
    p = fields_put_u8(p, flags);
    p = fields_put_u16(p, step->peer);
    p = fields_put_u64(p, step->move);
    p = fields_put_u64(p, step->attempt);
    p = fields_put_u64(p, step->batch);
    p = fields_put_u64(p, step->number);
    p = fields_put_u64(p, step->time_ms);
    (void)fields_put_u64(p, step->created_ms);
    buf_append(b, head, sizeof head);
    buf_append_bytes(b, step->data);
}

void move_row_encode(struct buf *b, const struct move_row *row)
{
    uint8_t head[MOVE_ROW_HEAD_BYTES];
    uint8_t deleted = row->binding.token != 0 ? ROW_HAS_LEASE
                      : row->unix_ms != 0     ? ROW_HAS_UNIX
                                              : row->is_deleted;
    uint8_t *p = fields_put_u8(fields_put_u8(head, row->kind), deleted);

    p = fields_put_u64(fields_put_u64(p, row->rev), row->until_ms);
    (void)fields_put_u32(fields_put_u16(p, row->key.len), row->value.len);
    buf_append(b, head, sizeof head);
    buf_append_bytes(b, row->key);
    buf_append_bytes(b, row->value);
    p = head;
    if (row->binding.token != 0) {
        p = fields_put_u64(fields_put_u64(p, row->binding.lock), row->binding.token);
        p = fields_put_u32(p, row->lease_ms);
    } else if (row->unix_ms != 0) {
        p = fields_put_u64(p, row->unix_ms);
    }
    buf_append(b, head, (size_t)(p - head));
}

/* ---- decoding ---- */

bool move_row_next(struct kv_bytes *io_rest, struct move_row *out)
{
    struct fields f = fields_of(*io_rest);
    struct move_row row = {.kind = fields_u8(&f)};
    uint8_t deleted = fields_u8(&f);
    size_t key_len, value_len;
    uint64_t until_ms;

    row.is_deleted = deleted == 1;
    row.rev = fields_u64(&f);
    row.until_ms = fields_u64(&f);
    key_len = fields_u16(&f);
    value_len = fields_u32(&f);
    row.key = fields_bytes(&f, key_len, 1, MOVE_KEY_BYTES_MAX);
    row.value = fields_bytes(&f, value_len, 0, row.is_deleted ? 0 : KV_VALUE_BYTES_MAX);
    if (deleted == ROW_HAS_UNIX) {
        row.unix_ms = fields_u64(&f);
    }
    if (deleted == ROW_HAS_LEASE && row.kind == ROW_KV) {
        row.binding.lock = fields_u64(&f);
        row.binding.token = fields_u64(&f);
        row.lease_ms = fields_u32(&f);
    }
    if (f.bad || (deleted > 1 && (row.unix_ms | row.binding.token) == 0) ||
        !kind_moves((enum row_kind)row.kind) ||
        (row.kind == ROW_RECEIPT && !row.is_deleted &&
         !apply_receipt_until(row.value, &until_ms))) {
        return false;
    }
    *io_rest = kv_bytes(f.at, f.left);
    *out = row;
    return true;
}

static bool data_is_valid(const struct move_step *step)
{
    struct kv_bytes rest = step->data;
    struct move_row row;

    if (step->verb == MOVE_ABORT || step->verb == MOVE_PURGE) {
        return rest.len == 0 &&
               (step->verb == MOVE_ABORT ||
                (step->number >= 1 && step->number <= MOVE_PURGE_ROWS_MAX));
    }
    if (step->verb != MOVE_IMPORT) {
        return rest.len == COMMAND_SLOTS_BYTES;
    }
    for (uint32_t count = 0; count <= UINT16_MAX && move_row_next(&rest, &row);) {
        count++;
    }
    return rest.len == 0;
}

bool move_step_decode(struct kv_bytes body, struct move_step *out)
{
    struct fields f = fields_of(body);
    uint8_t verb = fields_u8(&f);
    uint8_t flags = fields_u8(&f);
    struct move_step step = {.verb = (enum move_verb)verb,
                             .is_inbound = (flags & STEP_INBOUND) != 0,
                             .is_forced = (flags & STEP_FORCED) != 0,
                             .peer = fields_u16(&f)};

    step.move = fields_u64(&f);
    step.attempt = fields_u64(&f);
    step.batch = fields_u64(&f);
    step.number = fields_u64(&f);
    step.time_ms = fields_u64(&f);
    step.created_ms = fields_u64(&f);
    step.data = kv_bytes(f.at, f.left);
    if (f.bad || verb > MOVE_ADOPT || flags > (STEP_INBOUND | STEP_FORCED) ||
        (step.move == 0 && verb != MOVE_PURGE && verb != MOVE_ADOPT) ||
        !data_is_valid(&step)) {
        return false;
    }
    *out = step;
    return true;
}
