/* storage/lmdb_state.c - keys and meta of all groups in the state environment, and
 * reads of their rows. */
#include "common/base/err.h"
#include "storage/lmdb_page.h"
#include "storage/lmdb_store.h"
#include "storage/meta.h"

/* ---- keys ---- */

struct kv_bytes lmdb_state_key(group_id group, uint32_t generation, uint8_t kind,
                               struct kv_bytes key, uint8_t room[STATE_KEY_BYTES_MAX])
{
    size_t len = KV_MIN(key.len, (size_t)ROW_BEGIN_BYTES_MAX);

    kv_put_u32be(room, group);
    kv_put_u32be(room + 4, generation);
    room[8] = kind;
    if (len > 0) {
        memcpy(room + STATE_KEY_HEAD_BYTES, key.data, len);
    }
    return kv_bytes(room, STATE_KEY_HEAD_BYTES + len);
}

bool lmdb_state_key_split(const MDB_val *key, group_id *out_group,
                          uint32_t *out_generation, uint8_t *out_kind,
                          struct kv_bytes *out_key)
{
    const uint8_t *p = key->mv_data;

    if (key->mv_size <= STATE_KEY_HEAD_BYTES || key->mv_size > STATE_KEY_BYTES_MAX) {
        return false;
    }
    *out_group = kv_get_u32be(p);
    *out_generation = kv_get_u32be(p + 4);
    *out_kind = p[8];
    *out_key = kv_bytes(p + STATE_KEY_HEAD_BYTES, key->mv_size - STATE_KEY_HEAD_BYTES);
    return true;
}

static bool same_prefix(const MDB_val *key, struct kv_bytes wanted)
{
    return key->mv_size > STATE_KEY_HEAD_BYTES &&
           memcmp(key->mv_data, wanted.data, STATE_KEY_HEAD_BYTES) == 0;
}

/* ---- meta ---- */

int lmdb_state_meta(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                    struct state_meta *out, uint32_t *out_generation)
{
    uint8_t room[4];
    MDB_val key = lmdb_val(lmdb_group_key(group, room));
    MDB_val value;
    int rc = mdb_get(txn, ls->state.dbis[STATE_GROUPS], &key, &value);

    if (rc == MDB_NOTFOUND) {
        if (group < ls->groups_max && lmdb_is_known(&ls->state_known[group], txn)) {
            return KV_EDAMAGED; /* It was there. */
        }
        *out = (struct state_meta){0};
        *out_generation = 0;
        return 0;
    }
    if (rc == 0 && lmdb_is_reader(ls, txn) &&
        !lmdb_page_leaf_ok(&ls->state.pages, value.mv_data)) {
        return KV_EDAMAGED;
    }
    return rc != 0 ? rc
                   : meta_state_decode(group, lmdb_bytes(&value), out, out_generation);
}

int lmdb_state_meta_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                        const struct state_meta *meta, uint32_t generation)
{
    uint8_t room[4];
    uint8_t record[META_STATE_BYTES_MAX];
    MDB_val key = lmdb_val(lmdb_group_key(group, room));
    MDB_val value = {meta_state_encode(group, meta, generation, record), record};

    return mdb_put(txn, ls->state.dbis[STATE_GROUPS], &key, &value, 0);
}

int lmdb_state_load(struct store *s, group_id group, struct state_meta *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint32_t generation = 0;
    int rc;

    *out = (struct state_meta){0};
    if (group >= ls->groups_max) {
        return KV_EINVAL;
    }
    rc = lmdb_read_begin(&ls->state, &ls->state_reader);
    if (rc != 0) {
        return rc;
    }
    rc = lmdb_state_meta(ls, ls->state_reader.txn, group, out, &generation);
    lmdb_read_end(&ls->state_reader);
    if (rc != 0) {
        *out = (struct state_meta){0};
    } else {
        atomic_store(&ls->generations[group], generation);
        if (generation != 0 && generation == atomic_load(&ls->damaged[group])) {
            state_rebuild_meta_report(out);
            rc = KV_EDAMAGED;
        }
    }
    return lmdb_error(rc);
}

/* ---- reading rows ---- */

int lmdb_state_generation_of(struct lmdb_store *ls, group_id group, uint32_t *out)
{
    *out = atomic_load(&ls->generations[group]);
    if (*out == 0) {
        return KV_ENOTFOUND;
    }
    return *out == atomic_load(&ls->damaged[group]) ? KV_EDAMAGED : 0;
}

/* Is the row under the cursor in order with the next one, away from what was missed?
 * is_behind: it lies behind that. 0 or KV_EDAMAGED; the cursor stays. */
static int order_check(MDB_cursor *cursor, const MDB_val *key, bool is_behind)
{
    MDB_val next;
    MDB_val value;
    int order;
    int rc = mdb_cursor_get(cursor, &next, &value, is_behind ? MDB_NEXT : MDB_PREV);

    if (rc == MDB_NOTFOUND && !is_behind) {
        return mdb_cursor_get(cursor, &next, &value, MDB_FIRST);
    }
    if (rc != 0) {
        return rc == MDB_NOTFOUND ? KV_EDAMAGED : rc; /* The mark is behind all. */
    }
    order = kv_bytes_compare(lmdb_bytes(&next), lmdb_bytes(key));
    if (is_behind ? order <= 0 : order >= 0) {
        return KV_EDAMAGED;
    }
    return mdb_cursor_get(cursor, &next, &value, is_behind ? MDB_PREV : MDB_NEXT);
}

/* The row under the cursor, next to a place where one was missed: it must be whole, or
 * the missing one may be this one with a damaged key. The checksum does not cover the
 * generation: there, and for a value that is too large to be read, its order tells. So
 * it does for a damaged row of another group or generation, unless that row is whole as
 * one of the wanted group. `checked` is a key whose page needs no check, or NULL. */
static int neighbour_check(MDB_cursor *cursor, const MDB_val *key, const MDB_val *value,
                           struct kv_bytes wanted, bool is_behind, const void *checked)
{
    const struct lmdb_pages *pages = lmdb_cursor_pages(cursor);
    group_id group;
    uint32_t generation;
    uint8_t kind;
    struct kv_bytes bytes;
    struct row row;
    int rc;

    if ((checked == NULL ||
         lmdb_page_of(pages, checked) != lmdb_page_of(pages, key->mv_data)) &&
        !lmdb_page_leaf_ok(pages, key->mv_data)) {
        return KV_EDAMAGED;
    }
    if (!lmdb_state_key_split(key, &group, &generation, &kind, &bytes)) {
        return 0; /* The mark. */
    }
    if (value->mv_size <= LMDB_NEIGHBOR_BYTES_MAX) {
        group_id own = kv_get_u32be(wanted.data);
        bool is_own = group == own && generation == kv_get_u32be(wanted.data + 4);

        rc = row_decode(group, kind, bytes, lmdb_bytes(value), &row);
        if (is_own || (rc == 0 && group != own) ||
            (rc != 0 && (generation == 0 ||
                         row_decode(own, kind, bytes, lmdb_bytes(value), &row) == 0))) {
            return rc;
        }
    }
    return order_check(cursor, key, is_behind);
}

/* Puts the cursor on the first row from `wanted` on. */
static int row_seek(MDB_cursor *cursor, struct kv_bytes wanted, MDB_val *key,
                    MDB_val *value)
{
    int rc;

    *key = lmdb_val(wanted);
    rc = mdb_cursor_get(cursor, key, value, MDB_SET_RANGE);
    return rc == MDB_NOTFOUND ? KV_EDAMAGED : rc; /* The mark is behind every row. */
}

/* Is there truly no row at `wanted`? A flipped bit in a key, in a page's order or in a
 * branch page would make LMDB miss it: then the rows around the place are out of order
 * or fail their checksums. 0 or KV_EDAMAGED. The cursor is on the row behind, from
 * row_seek(), and is left there. */
static int gap_check(MDB_cursor *cursor, struct kv_bytes wanted, MDB_val *key,
                     MDB_val *value)
{
    MDB_val before_key = lmdb_val(wanted);
    MDB_val before_value;
    int rc;

    if (kv_bytes_compare(lmdb_bytes(key), wanted) < 0) {
        return KV_EDAMAGED;
    }
    rc = neighbour_check(cursor, key, value, wanted, true, NULL);
    if (rc == 0) {
        rc = mdb_cursor_get(cursor, &before_key, &before_value, MDB_PREV);
        if (rc == MDB_NOTFOUND) {
            return mdb_cursor_get(cursor, key, value, MDB_FIRST);
        }
        if (rc == 0 && kv_bytes_compare(lmdb_bytes(&before_key), wanted) >= 0) {
            return KV_EDAMAGED;
        }
        if (rc == 0) {
            rc = neighbour_check(cursor, &before_key, &before_value, wanted, false,
                                 key->mv_data);
        }
        if (rc == 0) {
            rc = mdb_cursor_get(cursor, key, value, MDB_NEXT);
        }
    }
    return rc == KV_EFORMAT ? KV_EDAMAGED : rc;
}

/* As gap_check(), wherever the cursor is. */
static int miss_check(MDB_cursor *cursor, struct kv_bytes wanted, MDB_val *key,
                      MDB_val *value)
{
    int rc = row_seek(cursor, wanted, key, value);

    return rc != 0 ? rc : gap_check(cursor, wanted, key, value);
}

static int missing_row(struct lmdb_store *ls, MDB_txn *txn, struct kv_bytes wanted)
{
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    int rc = mdb_cursor_open(txn, ls->state.dbis[STATE_ROWS], &cursor);

    if (rc == 0) {
        rc = miss_check(cursor, wanted, &key, &value);
        if (rc == 0 && kv_bytes_equal(lmdb_bytes(&key), wanted)) {
            rc = KV_EDAMAGED; /* Found on the second look only. */
        }
        mdb_cursor_close(cursor);
    }
    return rc == 0 ? KV_ENOTFOUND : rc;
}

/* As mdb_get() and missing_row() together, for a row that probably does not exist: one
 * descent of the tree serves both. Returns 0, KV_ENOTFOUND, KV_EDAMAGED or an LMDB
 * code. */
static int unlikely_row_get(struct lmdb_store *ls, MDB_txn *txn, struct kv_bytes wanted,
                            MDB_val *out_value)
{
    MDB_cursor *cursor;
    MDB_val key;
    int rc = mdb_cursor_open(txn, ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = row_seek(cursor, wanted, &key, out_value);
    if (rc == 0 && !kv_bytes_equal(lmdb_bytes(&key), wanted)) {
        rc = gap_check(cursor, wanted, &key, out_value);
        rc = rc == 0 ? KV_ENOTFOUND : rc;
    }
    mdb_cursor_close(cursor);
    return rc;
}

int lmdb_state_row_find(struct lmdb_store *ls, MDB_txn *txn, struct hash_index *found,
                        group_id group, uint32_t generation, uint8_t kind,
                        struct kv_bytes key, struct row *out)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    struct kv_bytes wanted = lmdb_state_key(group, generation, kind, key, room);
    MDB_val mkey = lmdb_val(wanted);
    MDB_val value;
    struct kv_bytes there;
    int rc;

    if (kind == ROW_RECEIPT) {
        /* Most are missing. One that is found is about to be replaced or deleted, and
         * would only displace a key from the index. */
        found = NULL;
        rc = unlikely_row_get(ls, txn, wanted, &value);
    } else if (found != NULL && hash_index_find(found, wanted, &there)) {
        return row_decode(group, kind, key, there, out);
    } else {
        rc = mdb_get(txn, ls->state.dbis[STATE_ROWS], &mkey, &value);
        if (rc == MDB_NOTFOUND) {
            return missing_row(ls, txn, wanted);
        }
    }
    if (rc == 0 && lmdb_page_is_inline(&ls->state.pages, mkey.mv_size, value.mv_size)) {
        if (!lmdb_page_leaf_ok(&ls->state.pages, value.mv_data)) {
            return KV_EDAMAGED;
        }
        if (found != NULL) {
            hash_index_keep(found, wanted, value.mv_data);
        }
    }
    return rc != 0 ? rc : row_decode(group, kind, key, lmdb_bytes(&value), out);
}

int lmdb_state_get(struct store *s, group_id group, uint8_t kind, struct kv_bytes key,
                   struct arena *arena, struct row *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    uint32_t generation;
    struct row row;
    int rc;

    if (group >= ls->groups_max) {
        return KV_EINVAL;
    }
    if (key.len > ROW_KEY_BYTES_MAX) {
        return KV_ENOTFOUND; /* No row has such a key. */
    }
    rc = lmdb_state_generation_of(ls, group, &generation);
    if (rc == 0) {
        rc = lmdb_read_begin(&ls->state, &ls->state_reader);
    }
    if (rc != 0) {
        return rc;
    }
    hash_index_see(&ls->found, mdb_txn_id(ls->state_reader.txn));
    rc = lmdb_state_row_find(ls, ls->state_reader.txn, &ls->found, group, generation,
                             kind, key, &row);
    if (rc == 0) {
        rc = row_copy(arena, &row, out);
    }
    lmdb_read_end(&ls->state_reader);
    return lmdb_error(rc);
}

/* A range under way. */
struct range {
    group_id group;
    uint8_t kind;
    struct kv_bytes begin; /* LMDB key of the first row, in `key`. */
    uint8_t key[STATE_KEY_BYTES_MAX];
    struct kv_bytes end; /* Row key; empty: none. */
    uint32_t rows_max;
    size_t bytes_left, value_bytes_max;
    bool keys_only;
    struct arena *arena;
    struct row *rows;
    uint32_t count;
    uint32_t room;
};

static int range_add(struct range *r, const struct row *row)
{
    if (r->count == r->room) {
        uint32_t room = KV_MIN(r->rows_max, KV_MAX(16, 2 * r->room));
        struct row *rows = arena_alloc(r->arena, room * sizeof *rows);

        if (rows == NULL) {
            return KV_ENOMEM;
        }
        if (r->count > 0) {
            memcpy(rows, r->rows, r->count * sizeof *rows);
        }
        r->rows = rows;
        r->room = room;
    }
    if (row_copy(r->arena, row, &r->rows[r->count]) != 0) {
        return KV_ENOMEM;
    }
    r->count++;
    return 0;
}

/* Takes the row behind the cursor. 0; MDB_NOTFOUND at the end of the range; others. */
static int range_take(struct range *r, const MDB_val *key, const MDB_val *value)
{
    struct kv_bytes bytes;
    struct row row;
    int rc;

    if (!same_prefix(key, r->begin)) {
        /* Another kind, generation or group begins, or it is the mark. */
        return kv_bytes_compare(lmdb_bytes(key), r->begin) < 0 ? KV_EDAMAGED
                                                               : MDB_NOTFOUND;
    }
    bytes = kv_bytes((const uint8_t *)key->mv_data + STATE_KEY_HEAD_BYTES,
                     key->mv_size - STATE_KEY_HEAD_BYTES);
    if (r->keys_only) {
        row = (struct row){.kind = r->kind, .key = bytes};
    } else if (r->value_bytes_max != 0 &&
               value->mv_size > ROW_HEAD_BYTES + r->value_bytes_max) {
        row = (struct row){.kind = r->kind, .key = bytes, .omitted = true};
    } else {
        rc = row_decode(r->group, r->kind, bytes, lmdb_bytes(value), &row);
        if (rc != 0) {
            return rc == KV_EFORMAT ? rc : KV_EDAMAGED;
        }
    }
    if (r->count > 0 && kv_bytes_compare(r->rows[r->count - 1].key, bytes) >= 0) {
        return KV_EDAMAGED;
    }
    if (r->end.len > 0 && kv_bytes_compare(bytes, r->end) >= 0) {
        return MDB_NOTFOUND;
    }
    r->bytes_left -= KV_MIN(r->bytes_left, ROW_HEAD_BYTES + row.value.len);
    if (row.omitted || r->bytes_left == 0) {
        r->rows_max = r->count + 1;
    }
    return range_add(r, &row);
}

/* The row under the cursor ends a range: it must be whole, or the range goes on and
 * this is one of its rows with a damaged key. Values on pages of their own are not
 * read. */
static int end_check(MDB_cursor *cursor, const MDB_val *key, const MDB_val *value,
                     struct kv_bytes begin)
{
    int rc =
        lmdb_page_is_inline(lmdb_cursor_pages(cursor), key->mv_size, value->mv_size)
            ? neighbour_check(cursor, key, value, begin, true, NULL)
            : order_check(cursor, key, true);

    return rc == KV_EFORMAT ? KV_EDAMAGED : rc;
}

static int range_read(struct lmdb_store *ls, struct range *r)
{
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    int rc = mdb_cursor_open(ls->state_reader.txn, ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = miss_check(cursor, r->begin, &key, &value);
    while (rc == 0 && r->count < r->rows_max) {
        rc = range_take(r, &key, &value);
        if (rc == 0 && r->count < r->rows_max) {
            rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
            if (rc == MDB_NOTFOUND) {
                rc = KV_EDAMAGED; /* The mark is behind every row. */
            }
        }
    }
    if (rc == MDB_NOTFOUND) {
        rc = end_check(cursor, &key, &value, r->begin);
    }
    mdb_cursor_close(cursor);
    return rc;
}

/* Fills r->rows with the rows from `begin` on. */
static int range_find(struct lmdb_store *ls, struct kv_bytes begin, struct range *r)
{
    uint32_t generation;
    int rc;

    if (r->group >= ls->groups_max) {
        return KV_EINVAL;
    }
    rc = lmdb_state_generation_of(ls, r->group, &generation);
    if (rc == 0) {
        rc = lmdb_read_begin(&ls->state, &ls->state_reader);
        if (rc != 0) {
            return rc;
        }
        r->begin = lmdb_state_key(r->group, generation, r->kind, begin, r->key);
        rc = range_read(ls, r);
        lmdb_read_end(&ls->state_reader);
    }
    return rc != 0 && rc != KV_ENOTFOUND ? lmdb_error(rc) : 0;
}

int lmdb_state_range(struct store *s, const struct store_span *span,
                     struct arena *arena, struct row **out_rows, uint32_t *out_count)
{
    struct range r = {.group = span->group,
                      .kind = span->kind,
                      .end = span->end,
                      .rows_max = span->rows_max,
                      .bytes_left = span->bytes_max,
                      .value_bytes_max = span->value_bytes_max,
                      .keys_only = span->keys_only,
                      .arena = arena};
    int rc = range_find(lmdb_store_of(s), span->begin, &r);

    *out_rows = r.rows;
    *out_count = r.count;
    return rc;
}
