/* server/apply/apply_move.c - applies the entries MOVE_*.
 *
 * Two kinds of ROW_OWNED rows, little-endian unless noted:
 *
 *   "move"             u64 version, ended, move, attempt, batch, u8 inbound, u8 hidden,
 *                      u64 version revision, stamp floor, founded, created ms,
 *                      u16 slot of range deletes, u8 kind, u16 key bytes, purge key
 *   'h', u64be ~move   a handoff, the latest first: u16 peer, u8 inbound, u64 revisions
 *                      of RELEASE and ACQUIRE, index, term, attempt, batch, stamp ms,
 *                      bitmap of slots */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/fields.h"

enum {
    STATE_BYTES_MAX = 9 * 8 + 2 + 2 + 1 + 2 + MOVE_CURSOR_BYTES_MAX,
    HANDOFF = 'h',
    HANDOFF_KEY_BYTES = 1 + 8,
    HANDOFF_BYTES = 2 + 1 + 7 * 8 + COMMAND_SLOTS_BYTES,
    PURGE_BYTES_MAX = 4 * 1024 * 1024, /* Deleted by one entry. */
};

static const char state_key[] = "move";

/* ---- rows ---- */

static int state_save(struct apply *a, uint64_t rev)
{
    const struct apply_move *m = &a->move;
    struct row row = {.kind = ROW_OWNED, .rev = rev, .key = kv_bytes_str(state_key)};
    uint8_t value[STATE_BYTES_MAX];
    uint8_t *p = fields_put_u64(fields_put_u64(value, m->rule.version), m->rule.ended);

    p = fields_put_u64(fields_put_u64(p, m->rule.move), m->rule.attempt);
    p = fields_put_u8(fields_put_u64(p, m->rule.batch), m->rule.is_inbound);
    p = fields_put_u64(fields_put_u8(p, m->rule.hidden), m->version_rev);
    p = fields_put_u64(fields_put_u64(p, m->stamp_floor_ms), a->founded);
    p = fields_put_u16(fields_put_u64(p, a->created_ms), m->delrange_slot);
    p = fields_put_u16(fields_put_u8(p, m->purge.kind), m->purge.key_len);
    p = fields_put_bytes(p, move_cursor_key(&m->purge));
    row.value = kv_bytes(value, (size_t)(p - value));
    return state_put(a->st, &row);
}

int apply_move_rescued(struct apply *a, uint64_t rev)
{
    if (!a->move.has_begun) {
        return 0;
    }
    return state_save(a, rev);
}

static bool state_decode(struct apply *a, struct kv_bytes value)
{
    struct apply_move *m = &a->move;
    struct fields f = fields_of(value);

    m->has_begun = true;
    m->rule.version = fields_u64(&f);
    m->rule.ended = fields_u64(&f);
    m->rule.move = fields_u64(&f);
    m->rule.attempt = fields_u64(&f);
    m->rule.batch = fields_u64(&f);
    m->rule.is_inbound = fields_u8(&f) != 0;
    m->rule.hidden = (enum move_hidden)fields_u8(&f);
    m->version_rev = fields_u64(&f);
    m->stamp_floor_ms = fields_u64(&f);
    a->founded = fields_u64(&f);
    a->created_ms = fields_u64(&f);
    m->delrange_slot = fields_u16(&f);
    m->purge.kind = fields_u8(&f);
    m->purge.key_len = fields_u16(&f);
    (void)fields_put_bytes(m->purge.key,
                           fields_bytes(&f, m->purge.key_len, 0, sizeof m->purge.key));
    return !f.bad && f.left == 0 && m->rule.hidden <= MOVE_HIDDEN_PURGING;
}

static struct kv_bytes handoff_key(uint64_t move, uint8_t key[HANDOFF_KEY_BYTES])
{
    key[0] = HANDOFF;
    kv_put_u64be(key + 1, ~move);
    return kv_bytes(key, HANDOFF_KEY_BYTES);
}

static int handoff_save(struct apply *a, const struct move_handoff *h, uint64_t rev)
{
    uint8_t key[HANDOFF_KEY_BYTES], value[HANDOFF_BYTES];
    uint8_t *p = fields_put_u8(fields_put_u16(value, h->peer), h->is_inbound);

    p = fields_put_u64(fields_put_u64(p, h->released_rev), h->acquired_rev);
    p = fields_put_u64(fields_put_u64(p, h->pos.index), h->pos.term);
    p = fields_put_u64(fields_put_u64(p, h->attempt), h->batch);
    memcpy(fields_put_u64(p, h->stamp_ms), h->slots, sizeof h->slots);
    return state_put(a->st, &(struct row){.kind = ROW_OWNED,
                                          .rev = rev,
                                          .key = handoff_key(h->move, key),
                                          .value = kv_bytes(value, sizeof value)});
}

static void handoff_decode(const struct row *row, struct move_handoff *out)
{
    struct fields f = fields_of(row->value);

    out->move = ~kv_get_u64be(row->key.data + 1);
    out->peer = fields_u16(&f);
    out->is_inbound = fields_u8(&f) != 0;
    out->released_rev = fields_u64(&f);
    out->acquired_rev = fields_u64(&f);
    out->pos.index = fields_u64(&f);
    out->pos.term = fields_u64(&f);
    out->attempt = fields_u64(&f);
    out->batch = fields_u64(&f);
    out->stamp_ms = fields_u64(&f);
    memcpy(out->slots, f.at, sizeof out->slots);
}

int apply_handoff_before(struct apply *a, uint64_t move, struct move_handoff *out)
{
    static const uint8_t end[] = {HANDOFF + 1};
    uint8_t begin[HANDOFF_KEY_BYTES];
    struct arena arena;
    struct row *rows;
    uint32_t count = 0;
    bool more;
    int rc = 0;

    arena_init(&arena, 2 * (size_t)HANDOFF_BYTES, 0);
    if (move > 1 && a->move.has_begun) {
        rc = state_range(a->st, ROW_OWNED, handoff_key(move - 1, begin),
                         kv_bytes(end, sizeof end), 1, 1, &arena, &rows, &count, &more);
    }
    if (rc == 0 && count == 0) {
        rc = KV_ENOTFOUND;
    } else if (rc == 0 && (rows[0].key.len != HANDOFF_KEY_BYTES ||
                           rows[0].value.len != HANDOFF_BYTES)) {
        rc = KV_EFORMAT;
    } else if (rc == 0) {
        handoff_decode(&rows[0], out);
    }
    arena_close(&arena);
    return rc;
}

int apply_move_load(struct apply *a)
{
    struct row row;
    int rc = state_get(a->st, ROW_OWNED, kv_bytes_str(state_key), &a->scratch, &row);

    if (rc == 0) {
        if (!state_decode(a, row.value)) {
            return KV_EFORMAT;
        }
        rc = apply_handoff_before(a, UINT64_MAX, &a->move.last);
    }
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* ---- IMPORT ---- */

static int import_row(struct apply *a, const struct move_step *step,
                      const struct move_row *r, uint16_t ordinal)
{
    uint16_t slot = move_row_slot(r->kind, r->key);
    struct ttl ttl = {.unix_ms = r->unix_ms,
                      .rev = a->entry_rev,
                      .ordinal = ordinal,
                      .lease_ms = r->lease_ms,
                      .binding = r->binding};
    struct row row = {.kind = r->kind,
                      .slot = slot < KV_SLOTS ? slot : 0,
                      .rev = r->rev,
                      .key = r->key,
                      .value = r->value};
    bool existed;

    if (slot < KV_SLOTS && apply_owns(a, slot)) {
        return 0; /* No source sends such a row. */
    }
    if (r->is_deleted && r->kind == ROW_KV) {
        return apply_key_del(a, r->key, &existed);
    }
    if (r->is_deleted) {
        return state_del(a->st, r->kind, r->key, &existed);
    }
    if (r->kind == ROW_RECEIPT) {
        return apply_receipt_import(a, &row, step->time_ms);
    }
    if (r->kind == ROW_BLOOM) {
        a->has_blooms = true;
    }
    if (r->kind != ROW_KV) {
        return state_put(a->st, &row);
    }
    if (r->until_ms != 0) {
        ttl.until_ms = move_rule_key_until(r->until_ms, step->time_ms, a->time_ms);
        ttl.until_ms = KV_MIN(ttl.until_ms, KV_LONG_TTL_MS_MAX);
    }
    return apply_key_put(a, &row, &ttl);
}

static int import(struct apply *a, const struct move_step *step)
{
    struct kv_bytes rest = step->data;
    struct move_row row;
    int rc = 0;

    for (uint16_t ordinal = 0; rc == 0 && move_row_next(&rest, &row); ordinal++) {
        rc = import_row(a, step, &row, ordinal);
    }
    return rc;
}

/* ---- PURGE ---- */

/* The keys of a filter that was created here have no slot. If its owner row names a key
 * of another group, that row is emptied, and the leader's sweep deletes the bits. */
static int purge_filter(struct apply *a, struct kv_bytes key)
{
    struct row row;
    int rc = state_get(a->st, ROW_BLOOM, key, &a->scratch, &row);

    if (rc != 0 || row.value.len == 0 || apply_owns(a, slot_of(row.value))) {
        return rc;
    }
    return state_put(a->st,
                     &(struct row){.kind = ROW_BLOOM, .rev = a->entry_rev, .key = key});
}

static int purge_row(struct apply *a, uint8_t kind, struct kv_bytes key)
{
    uint16_t slot = move_row_slot(kind, key);
    bool existed;

    if (kind == ROW_BLOOM && key.data[0] == 'o') {
        return purge_filter(a, key);
    }
    if (slot >= KV_SLOTS || apply_owns(a, slot) ||
        (kind == ROW_RECEIPT && apply_receipt_is_fallback(a, key))) {
        return 0;
    }
    if (kind == ROW_KV) {
        return apply_key_del(a, key, &existed);
    }
    return state_del(a->st, kind, key, &existed);
}

static int purge(struct apply *a, uint32_t rows_left)
{
    struct move_cursor *c = &a->move.purge;
    const struct state_meta *meta = state_meta_get(a->st);
    uint64_t least_bytes = meta->rows_bytes - KV_MIN(meta->rows_bytes, PURGE_BYTES_MAX);
    int rc = 0;

    while (rc == 0 && c->kind != 0 && rows_left > 0) {
        struct row *rows;
        uint32_t count = 0, i = 0;
        bool more = false;

        rc = state_keys(a->st, c->kind, move_cursor_key(c), kv_bytes(NULL, 0),
                        rows_left, &a->scratch, &rows, &count, &more);
        for (; rc == 0 && i < count && meta->rows_bytes >= least_bytes; i++) {
            rc = purge_row(a, c->kind, rows[i].key);
            move_cursor_pass(c, rows[i].key);
        }
        if (i < count) {
            rows_left = 0; /* A row has failed, or PURGE_BYTES_MAX is reached. */
        } else {
            rows_left -= count;
        }
        if (rc == 0 && i == count && !more) {
            *c = (struct move_cursor){.kind = move_row_kind_after(c->kind)};
        }
    }
    if (rc == 0 && c->kind == 0) {
        a->move.rule.hidden = MOVE_HIDDEN_NONE;
    }
    return rc;
}

/* ---- RELEASE, ACQUIRE, ADOPT ---- */

static int hand_off(struct apply *a, const struct move_step *step, struct raft_pos pos,
                    struct apply_result *out)
{
    struct apply_move *m = &a->move;
    struct move_handoff *h = &m->last;
    uint64_t founded = a->founded, created_ms = a->created_ms;
    int rc;

    *h = (struct move_handoff){.move = step->move,
                               .peer = step->peer,
                               .is_inbound = step->verb == MOVE_ACQUIRE,
                               .released_rev = out->rev,
                               .pos = pos,
                               .attempt = step->attempt,
                               .batch = step->batch};
    memcpy(h->slots, step->data.data, sizeof h->slots);
    if (h->is_inbound) {
        h->released_rev = step->number;
        h->acquired_rev = move_rule_acquire_rev(step->number, out->rev);
        out->rev = out->entry_rev = h->acquired_rev;
        m->stamp_floor_ms = KV_MAX(m->stamp_floor_ms, step->time_ms);
        created_ms = KV_MIN(created_ms, step->created_ms);
    }
    h->stamp_ms = move_rule_stamp_time(a->time_ms, m->stamp_floor_ms);
    for (size_t i = 0; i < sizeof a->slots; i++) {
        if (h->is_inbound) {
            a->slots[i] |= h->slots[i];
        } else {
            a->slots[i] &= (uint8_t)~h->slots[i];
        }
    }
    m->version_rev = a->loaded_rev = out->rev;
    out->is_handoff = true;
    rc = apply_slots_put(a, out->rev - pos.index, a->slots, out->rev);
    /* The offset has changed, but session tokens from before remain valid. */
    a->founded = founded;
    a->created_ms = created_ms;
    if (rc != 0) {
        return rc;
    }
    return handoff_save(a, h, out->rev);
}

/* A forced RELEASE may find parts that were prepared in a log from before the move's
 * pause. They had ended by then, and must not write to slots that have left. */
static int parts_drop(struct apply *a)
{
    static const uint8_t begin[] = {APPLY_DECISION + 1};
    struct row *rows;
    uint32_t count = 0;
    bool more, existed;
    int rc =
        state_keys(a->st, ROW_TXN, kv_bytes(begin, sizeof begin), kv_bytes(NULL, 0),
                   UINT32_MAX, &a->scratch, &rows, &count, &more);

    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        rc = state_del(a->st, ROW_TXN, rows[i].key, &existed);
    }
    if (!state_is_gathering(a->st)) {
        txn_locks_clear(&a->locks);
    }
    return rc;
}

static int adopt(struct apply *a, const struct move_step *step, struct raft_pos pos,
                 struct apply_result *out)
{
    a->has_slots = out->is_slots = out->is_founded = true;
    memcpy(a->slots, step->data.data, sizeof a->slots);
    a->move.version_rev = step->number + pos.index;
    return apply_slots_put(a, step->number, a->slots, out->rev);
}

/* ---- entries ---- */

static enum move_verdict check(const struct apply *a, struct move_step step,
                               struct move_facts *out)
{
    *out = (struct move_facts){.index = state_meta_get(a->st)->applied.pos.index + 1,
                               .has_slots = a->has_slots,
                               .owns_all = true,
                               .has_prepared = a->locks.count > 0};
    for (size_t i = 0; step.verb != MOVE_IMPORT && i < step.data.len; i++) {
        out->owns_all = out->owns_all && (step.data.data[i] & ~a->slots[i]) == 0;
        out->owns_any = out->owns_any || (step.data.data[i] & a->slots[i]) != 0;
    }
    return move_rule_check(&a->move.rule, &step, out);
}

enum move_verdict apply_move_check(const struct apply *a, const struct move_step *step)
{
    struct move_facts facts;

    return check(a, *step, &facts);
}

/* As the leader chooses it for range deletes. */
static uint16_t lowest_slot(const struct apply *a)
{
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (apply_owns(a, (uint16_t)slot)) {
            return (uint16_t)slot;
        }
    }
    return MOVE_SLOT_NONE;
}

int apply_move(struct apply *a, const struct command *c, struct apply_result *out)
{
    struct apply_move *m = &a->move;
    struct raft_pos pos = {a->entry_rev - a->rev_offset, a->entry_term};
    struct move_facts facts;
    struct move_step step;
    int rc = 0;

    if (!move_step_decode(c->step, &step)) {
        return KV_ECORRUPT;
    }
    if (check(a, step, &facts) != MOVE_APPLY) {
        return 0; /* Whoever waits for the entry checks the state. */
    }
    if (!m->has_begun) {
        m->has_begun = true;
        m->delrange_slot = lowest_slot(a);
    }
    move_rule_apply(&m->rule, &step, &facts, out->rev);
    if (step.verb == MOVE_PURGE) {
        rc = purge(a, (uint32_t)step.number);
    } else {
        m->purge = (struct move_cursor){.kind = move_row_kind_after(0)};
    }
    if (step.verb == MOVE_IMPORT) {
        rc = import(a, &step);
    } else if (step.verb == MOVE_ADOPT) {
        rc = adopt(a, &step, pos, out);
    } else if (step.verb == MOVE_RELEASE || step.verb == MOVE_ACQUIRE) {
        if (step.verb == MOVE_RELEASE && step.is_forced) {
            rc = parts_drop(a);
        }
        if (rc == 0) {
            rc = hand_off(a, &step, pos, out);
        }
    }
    if (rc != 0) {
        return rc;
    }
    return state_save(a, out->rev);
}
