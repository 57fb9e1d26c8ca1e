/* server/apply/apply_ttl.c - keys with a time to live, and every other change of a key.
 *
 * A key that ends has two rows beside its own, written and deleted with it:
 *
 *   ROW_TTL  key: the key                     value: u64 until, u16 ordinal,
 *                                                    u64 Unix time unless that is 0
 *   ROW_DUE    key: u64be until, u64be rev,     value: the key
 *                   u16be ordinal
 *
 * little-endian where nothing else is said; rev is that of the entry that gave the
 * time, and the ordinal tells its keys apart. ROW_DUE is the order in which keys
 * end: finding the next ones takes no walk.
 *
 * The ROW_TTL of a leased key has u64 lock, u64 token and u32 lease ms in place of the
 * Unix time. The key also has a ROW_BINDING (apply_binding.c), and no ROW_DUE until its
 * lease has ended.
 */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/apply_binding.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_preview.h"
#include "server/apply/history.h"

enum {
    TTL_ROW_BYTES = 8 + 2,
    TTL_ROW_UNIX_BYTES = TTL_ROW_BYTES + 8,
    TTL_ROW_LEASED_BYTES = TTL_ROW_BYTES + 8 + 8 + 4,
    TTL_DUE_BYTES = 8 + 8 + 2,
    TTL_EXPIRE_BYTES = 256 * 1024, /* Of ROW_DUE rows, looked at by one entry. */
};

static struct kv_bytes due_key(const struct ttl *t, uint8_t out[TTL_DUE_BYTES])
{
    kv_put_u64be(out, t->until_ms);
    kv_put_u64be(out + 8, t->rev);
    out[16] = (uint8_t)(t->ordinal >> 8);
    out[17] = (uint8_t)t->ordinal;
    return kv_bytes(out, TTL_DUE_BYTES);
}

int apply_ttl_find(struct apply *a, struct kv_bytes key, struct arena *arena,
                   struct ttl *out)
{
    struct row row;
    int rc = apply_has_ttl_rows(a) ? state_get(a->st, ROW_TTL, key, arena, &row)
                                   : KV_ENOTFOUND;

    *out = (struct ttl){0};
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (row.value.len != TTL_ROW_BYTES && row.value.len != TTL_ROW_UNIX_BYTES &&
        row.value.len != TTL_ROW_LEASED_BYTES) {
        return KV_EFORMAT;
    }
    *out = (struct ttl){.until_ms = kv_get_u64le(row.value.data),
                        .rev = row.rev,
                        .ordinal = kv_get_u16le(row.value.data + 8)};
    if (row.value.len == TTL_ROW_UNIX_BYTES) {
        out->unix_ms = kv_get_u64le(row.value.data + TTL_ROW_BYTES);
    } else if (row.value.len == TTL_ROW_LEASED_BYTES) {
        out->binding.lock = kv_get_u64le(row.value.data + TTL_ROW_BYTES);
        out->binding.token = kv_get_u64le(row.value.data + TTL_ROW_BYTES + 8);
        out->lease_ms = kv_get_u32le(row.value.data + TTL_ROW_BYTES + 16);
    }
    return 0;
}

int apply_ttl_read(struct apply *a, struct kv_bytes key, struct arena *arena,
                   struct ttl *out)
{
    if (!apply_has_ttl_rows(a)) {
        state_assume_absent(a->st, ROW_TTL, key);
    }
    return apply_ttl_find(a, key, arena, out);
}

int apply_ttl_preview(struct apply *a, struct kv_bytes key)
{
    uint8_t due[TTL_DUE_BYTES];
    struct ttl t;
    int rc = apply_ttl_read(a, key, &a->scratch, &t);

    if (rc == 0 && t.binding.token != 0) {
        rc = apply_binding_row_preview(a, key, &t);
    }
    if (rc == 0 && t.until_ms != 0) {
        rc = apply_row_preview(a, ROW_DUE, due_key(&t, due));
    }
    return rc;
}

void apply_key_prefetch(struct apply *a, struct kv_bytes key)
{
    state_prefetch(a->st, ROW_KV, key);
    if (apply_has_ttl_rows(a)) {
        state_prefetch(a->st, ROW_TTL, key);
    }
}

/* ---- the rows beside a key ---- */

static bool has_rows(const struct ttl *t)
{
    return (t->until_ms | t->binding.token) != 0;
}

static int rows_drop(struct apply *a, struct kv_bytes key, const struct ttl *t)
{
    uint8_t due[TTL_DUE_BYTES];
    bool existed;
    int rc = t->binding.token != 0 ? apply_binding_row_drop(a, key, t) : 0;

    if (rc == 0 && t->until_ms != 0) {
        rc = state_del(a->st, ROW_DUE, due_key(t, due), &existed);
    }
    return rc != 0 ? rc : state_del(a->st, ROW_TTL, key, &existed);
}

static int rows_add(struct apply *a, const struct row *kv, const struct ttl *t)
{
    uint8_t bytes[TTL_ROW_LEASED_BYTES]; /* First holds the key of the ROW_DUE. */
    struct row row = {
        .kind = ROW_DUE, .slot = kv->slot, .rev = kv->rev, .value = kv->key};
    bool is_leased = t->binding.token != 0;
    int rc = is_leased ? apply_binding_row_add(a, kv, t) : 0;

    if (rc == 0 && t->until_ms != 0) {
        row.key = due_key(t, bytes);
        rc = state_put(a->st, &row);
        a->has_ttls = true;
        a->due_ms = KV_MIN(a->due_ms, t->until_ms);
        a->overdue_from_ms =
            KV_MIN(a->overdue_from_ms, KV_MAX(t->until_ms, a->time_ms));
        a->ttl_keys++;
        a->ttl_bytes += kv->key.len + kv->value.len;
    }
    kv_put_u64le(bytes, t->until_ms);
    kv_put_u16le(bytes + 8, t->ordinal);
    kv_put_u64le(bytes + TTL_ROW_BYTES, is_leased ? t->binding.lock : t->unix_ms);
    kv_put_u64le(bytes + TTL_ROW_BYTES + 8, t->binding.token);
    kv_put_u32le(bytes + TTL_ROW_BYTES + 16, t->lease_ms);
    row.kind = ROW_TTL;
    row.rev = t->rev;
    row.key = kv->key;
    row.value = kv_bytes(bytes, is_leased         ? TTL_ROW_LEASED_BYTES
                                : t->unix_ms != 0 ? TTL_ROW_UNIX_BYTES
                                                  : TTL_ROW_BYTES);
    return rc != 0 ? rc : state_put(a->st, &row);
}

/* The key's old time to live ends to count. */
static int ttl_clear(struct apply *a, struct kv_bytes key)
{
    struct ttl old;
    int rc = apply_ttl_find(a, key, &a->scratch, &old);

    if (rc == 0 && has_rows(&old)) {
        rc = rows_drop(a, key, &old);
    }
    return rc;
}

int apply_ttl_replace(struct apply *a, const struct row *kv, const struct ttl *t)
{
    int rc = ttl_clear(a, kv->key);

    return rc == 0 && has_rows(t) ? rows_add(a, kv, t) : rc;
}

/* ---- changes of keys ---- */

struct ttl apply_ttl_of(const struct apply *a, uint64_t ttl_ms, uint64_t rev,
                        uint16_t ordinal)
{
    struct ttl t = {.rev = rev, .ordinal = ordinal};

    t.until_ms = ttl_ms == 0 ? 0 : KV_MIN(a->time_ms + ttl_ms, KV_LONG_TTL_MS_MAX);
    return t;
}

static void key_changed(struct apply *a, struct kv_bytes key, uint16_t slot)
{
    a->changed[slot % APPLY_CHANGED_CELLS] = a->entry_rev;
    if (a->read_claims.count > 0 && apply_owns(a, slot)) {
        txn_locks_key_changed(&a->read_claims, key, slot, a->entry_rev);
    }
}

int apply_key_put(struct apply *a, const struct row *row, const struct ttl *t)
{
    int rc = ttl_clear(a, row->key);

    key_changed(a, row->key, row->slot);
    if (a->history != NULL) {
        a->history->until_ms = ttl_until_shown(t);
    }
    if (rc == 0) {
        rc = state_put(a->st, row);
    }
    return rc == 0 && has_rows(t) ? rows_add(a, row, t) : rc;
}

int apply_key_put_keep_ttl(struct apply *a, const struct row *row, const struct ttl *t)
{
    struct ttl kept = *t;
    struct ttl old;
    int rc = apply_ttl_read(a, row->key, &a->scratch, &old);

    kept.until_ms = has_rows(&old) ? old.until_ms : t->until_ms;
    kept.binding = old.binding;
    kept.lease_ms = old.lease_ms;
    kept.unix_ms = old.unix_ms;
    return rc != 0 ? rc : apply_key_put(a, row, &kept);
}

int apply_key_del(struct apply *a, struct kv_bytes key, bool *out_existed)
{
    int rc = ttl_clear(a, key);

    key_changed(a, key, slot_of(key));
    return rc != 0 ? rc : state_del(a->st, ROW_KV, key, out_existed);
}

int apply_touch(struct apply *a, const struct command *c, struct apply_result *out)
{
    struct ttl t = apply_ttl_of(a, c->ttl_ms, out->rev, 0);
    struct row row;
    int rc = state_get(a->st, ROW_KV, c->key, &a->scratch, &row);

    out->swapped = rc == 0;
    out->rev = rc == 0 ? row.rev : 0;
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (a->history != NULL) { /* While the value is a view that holds. */
        a->history->until_ms = t.until_ms;
        history_changing(a->history, &row, &row);
    }
    row.key = c->key;
    key_changed(a, c->key, c->slot);
    return apply_ttl_replace(a, &row, &t);
}

/* ---- what is due ---- */

/* The earliest place at which the first row can lie. Rows that have ended since the
 * last checkpoint still lie before it in the store, and the walk would pass them each
 * time. */
static struct kv_bytes due_begin(const struct apply *a, uint8_t out[8])
{
    kv_put_u64be(out, a->due_ms);
    return kv_bytes(out, 8);
}

int apply_ttl_load(struct apply *a, struct arena *arena)
{
    bool is_first = a->due_ms == 0;
    uint8_t begin[8];
    struct row *rows;
    uint32_t count = 0;
    bool more;
    int rc = state_range(a->st, ROW_DUE, due_begin(a, begin), kv_bytes(NULL, 0), 1, 1,
                         arena, &rows, &count, &more);

    if (rc != 0) {
        return rc;
    }
    if (count > 0 && rows[0].key.len != TTL_DUE_BYTES) {
        return KV_EFORMAT;
    }
    a->has_ttls = count > 0;
    a->due_ms = count > 0 ? kv_get_u64be(rows[0].key.data) : UINT64_MAX;
    if (a->due_ms > BINDING_DUE_MS) {
        a->overdue_from_ms = a->due_ms;
    } else if (is_first) { /* The state does not say when the lease ended. */
        a->overdue_from_ms = state_meta_get(a->st)->applied.time_ms;
    }
    return a->has_bindings ? apply_binding_load(a, arena) : 0;
}

/* The source still decides when an imported key expires: a transaction may hold it
 * there. A released key is deleted without an event. */
static int expire_hidden(struct apply *a, struct row *row, uint16_t ordinal)
{
    struct ttl later = apply_ttl_of(a, MOVE_POSTPONE_MS, a->entry_rev, ordinal);
    bool was_open = a->history != NULL && a->history->is_open;
    struct ttl old;
    bool existed;
    int rc;

    if (a->move.rule.hidden == MOVE_HIDDEN_IMPORTED) {
        rc = apply_ttl_find(a, row->key, &a->scratch, &old);
        later.binding = old.binding;
        later.lease_ms = old.lease_ms;
        return rc != 0 ? rc : apply_ttl_replace(a, row, &later);
    }
    if (was_open) {
        a->history->is_open = false;
    }
    rc = apply_key_del(a, row->key, &existed);
    if (was_open) {
        a->history->is_open = true;
    }
    return rc;
}

/* Deletes a key whose time has passed, if it is still the one that was meant. */
static int expire_one(struct apply *a, const struct row *due, uint16_t ordinal,
                      size_t *io_bytes)
{
    struct row row;
    bool existed;
    int rc = state_get(a->st, ROW_KV, due->value, &a->scratch, &row);

    if (rc == 0 && row.rev == due->rev) {
        *io_bytes += row.key.len + row.value.len;
        row.key = due->value;
        return a->move.rule.hidden == MOVE_HIDDEN_NONE ||
                       apply_owns(a, slot_of(row.key))
                   ? apply_key_del(a, row.key, &existed)
                   : expire_hidden(a, &row, ordinal);
    }
    /* Not reached: whatever changes a key takes its rows along. */
    return rc == 0 || rc == KV_ENOTFOUND ? state_del(a->st, ROW_DUE, due->key, &existed)
                                         : rc;
}

/* A transaction has seen it, or will write it: it ends behind that. */
static bool is_locked(const struct apply *a, const struct row *due)
{
    struct claim room;
    struct claims claims = claims_of_key(due->value, due->slot, true, &room);

    return txn_locks_holder(&a->locks, &claims, NULL) != NULL;
}

int apply_ttl_due(struct apply *a, uint64_t time_ms, uint32_t rows_max,
                  struct arena *arena, struct row **out_rows, uint32_t *out_count)
{
    uint8_t begin[8];
    uint8_t end[8];
    bool more;
    int rc;

    kv_put_u64be(end, time_ms + 1); /* Due: until <= that time. */
    rc =
        state_range(a->st, ROW_DUE, due_begin(a, begin), kv_bytes(end, sizeof end),
                    rows_max + a->locks.claims_count, TTL_EXPIRE_BYTES + a->locks.bytes,
                    arena, out_rows, out_count, &more);
    for (uint32_t i = 0; rc == 0 && i < *out_count; i++) {
        rc = (*out_rows)[i].key.len == TTL_DUE_BYTES ? 0 : KV_EFORMAT;
    }
    return rc;
}

int apply_ttl_expire(struct apply *a, const struct command *c)
{
    struct row *rows;
    uint32_t count = 0, ended = 0;
    size_t bytes = 0;
    int rc;

    if (a->due_ms > a->time_ms) {
        return 0; /* None is due. */
    }
    rc = apply_ttl_due(a, a->time_ms, c->rows_max, &a->scratch, &rows, &count);
    for (uint32_t i = 0; rc == 0 && i < count && ended < c->rows_max &&
                         bytes < APPLY_DELRANGE_BYTES_MAX;
         i++) {
        if (!is_locked(a, &rows[i])) {
            rc = expire_one(a, &rows[i], (uint16_t)ended, &bytes);
            ended++;
        }
    }
    return rc != 0 ? rc : apply_ttl_load(a, &a->scratch);
}
