/* storage/lmdb_scrub.c - reads everything in the background and checks it.
 *
 * One round walks the entries of all groups, then all rows that are in use. Each call
 * reads a bounded number of bytes from where the last one stopped.
 */
#include "common/base/err.h"
#include "raft/record.h"
#include "storage/lmdb_page.h"
#include "storage/lmdb_store.h"

enum {
    GROUP_KEY_BYTES = 4, /* Each key of a row begins with its group. */
    SCRUB_ENTRIES = 256, /* Checked at once. */
};

/* One call under way. */
struct scrub_run {
    struct lmdb_store *ls;
    MDB_txn *txn;
    size_t bytes_left;
    struct store_scrub *out;
    uintptr_t page; /* Number in memory of the leaf that was looked at last. */
};

static void damage_found(struct scrub_run *r, group_id group, bool in_state,
                         raft_index index)
{
    r->out->found = true;
    r->out->damage =
        (struct store_damage){.group = group, .in_state = in_state, .index = index};
}

/* ---- entries ---- */

/* Checks entries of the group behind p->index, some at a time. False: there are no
 * more. */
static bool entries_walk(struct scrub_run *r, struct scrub_place *p)
{
    for (uint32_t i = 0; i < SCRUB_ENTRIES && r->bytes_left > 0; i++) {
        size_t bytes;
        int rc = disklog_check(&r->ls->log, p->group, ++p->index, &bytes);

        if (rc == KV_ENOTFOUND) {
            return false;
        }
        if (rc != 0 && rc != KV_ECOMPACTED) {
            damage_found(r, p->group, false, p->index);
            return true;
        }
        r->out->bytes += bytes;
        r->bytes_left -= KV_MIN(r->bytes_left, bytes);
    }
    return true;
}

/* Goes on with the entries; behind those of the last group come the rows. */
static void entries_part(struct scrub_run *r, struct scrub_place *p)
{
    struct lmdb_store *ls = r->ls;
    struct log_state head;

    (void)log_index_head(&ls->log.index, p->group, &head);
    p->index = KV_MAX(p->index, head.base.pos.index);
    if (entries_walk(r, p)) {
        return;
    }
    p->index = 0;
    p->group++;
    if (p->group == ls->groups_max) {
        p->group = 0;
        p->in_rows = true;
        p->key_len = 0;
    }
}

/* ---- rows ---- */

/* Has the row its right checksum, which covers its group? */
static bool row_is_whole(const MDB_val *key, const MDB_val *value)
{
    group_id group;
    uint32_t generation;
    uint8_t kind;
    struct kv_bytes bytes;
    struct row row;

    return !lmdb_state_key_split(key, &group, &generation, &kind, &bytes) ||
           row_decode(group, kind, bytes, lmdb_bytes(value), &row) == 0;
}

/* The same for rows that are in use: those of their group's generation. */
static bool row_ok(struct scrub_run *r, const MDB_val *key, const MDB_val *value)
{
    struct state_meta meta;
    uint32_t current, generation;
    struct kv_bytes bytes;
    group_id group;
    uint8_t kind;

    if (!lmdb_state_key_split(key, &group, &generation, &kind, &bytes)) {
        return true; /* The mark. */
    }
    return lmdb_state_meta(r->ls, r->txn, group, &meta, &current) == 0 &&
           (generation != current || row_is_whole(key, value));
}

/* ---- walking ---- */

static void round_end(struct scrub_place *p)
{
    p->in_rows = false;
    p->key_len = 0;
    p->rounds++;
}

/* Is the leaf page that a key lies on well formed? Looked at once. */
static bool page_ok(struct scrub_run *r, const void *key)
{
    uintptr_t page =
        (uintptr_t)lmdb_page_of(&r->ls->state.pages, key) / LMDB_PAGE_BYTES_MIN;

    if (page == r->page) {
        return true;
    }
    r->page = page;
    return lmdb_page_leaf_ok(&r->ls->state.pages, key);
}

static void place_set(struct scrub_place *p, const MDB_val *key)
{
    p->key_len = KV_MIN(key->mv_size, sizeof p->key);
    memcpy(p->key, key->mv_data, p->key_len);
}

/* Leads the cursor to the row behind the place. */
static int rows_begin(struct scrub_run *r, const struct scrub_place *p,
                      MDB_cursor *cursor, MDB_val *key, MDB_val *value)
{
    struct kv_bytes last = kv_bytes(p->key, p->key_len);
    int rc;

    if (p->key_len == 0) {
        return mdb_cursor_get(cursor, key, value, MDB_FIRST);
    }
    *key = lmdb_val(last);
    rc = mdb_cursor_get(cursor, key, value, MDB_SET_RANGE);
    if (rc != 0 || p->key_len == GROUP_KEY_BYTES) {
        return rc;
    }
    if (!kv_bytes_equal(lmdb_bytes(key), last)) {
        /* It was deleted, or a damaged key before this one led the search astray. */
        rc = mdb_cursor_get(cursor, key, value, MDB_PREV);
        if (rc != 0) {
            return rc == MDB_NOTFOUND ? mdb_cursor_get(cursor, key, value, MDB_FIRST)
                                      : rc;
        }
        if (!page_ok(r, key->mv_data) || !row_ok(r, key, value)) {
            return MDB_CORRUPTED;
        }
    }
    return mdb_cursor_get(cursor, key, value, MDB_NEXT);
}

/* Reads on in the rows. 0, MDB_NOTFOUND at their end, MDB_CORRUPTED with the place in
 * the damaged group, other LMDB codes. */
static int rows_walk(struct scrub_run *r, struct scrub_place *p)
{
    MDB_val key;
    MDB_val value;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(r->txn, r->ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = rows_begin(r, p, cursor, &key, &value);
    while (rc == 0) {
        MDB_val before = key;
        MDB_val before_value = value;
        size_t size = key.mv_size + value.mv_size;
        bool is_ok;

        place_set(p, &key);
        if (!page_ok(r, key.mv_data)) {
            rc = MDB_CORRUPTED; /* Rows may be hidden. */
            break;
        }
        is_ok = row_ok(r, &key, &value);
        r->out->bytes += size;
        r->bytes_left -= KV_MIN(r->bytes_left, size);
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
        if (rc == 0 && kv_bytes_compare(lmdb_bytes(&key), lmdb_bytes(&before)) <= 0) {
            /* One of the two has a damaged key, and may name a wrong group. */
            place_set(p, row_is_whole(&before, &before_value) ? &before : &key);
            is_ok = false;
        }
        if (!is_ok) {
            rc = MDB_CORRUPTED;
        } else if (r->bytes_left == 0) {
            rc = 0;
            break;
        }
    }
    mdb_cursor_close(cursor);
    return rc;
}

/* The group of the place is damaged, and by a page that LMDB will not take perhaps the
 * next one. Goes on behind it, and behind `begun`, where this call began: a damaged key
 * leads searches back. */
static void group_lost(struct scrub_run *r, struct scrub_place *p, uint64_t begun)
{
    group_id group = p->key_len >= GROUP_KEY_BYTES ? kv_get_u32be(p->key) : 0;
    uint64_t next = KV_MAX((uint64_t)group + 1, begun);

    damage_found(r, group, true, 0);
    if (next >= r->ls->groups_max) {
        round_end(p);
    } else {
        kv_put_u32be(p->key, (uint32_t)next);
        p->key_len = GROUP_KEY_BYTES;
    }
}

/* The first group that a damaged one leads to from this place. */
static uint64_t group_begun(const struct scrub_place *p)
{
    return p->key_len < GROUP_KEY_BYTES
               ? 0
               : (uint64_t)kv_get_u32be(p->key) + (p->key_len == GROUP_KEY_BYTES);
}

static int rows_part(struct scrub_run *r, struct scrub_place *p)
{
    uint64_t begun = group_begun(p);
    int rc = lmdb_read_begin(&r->ls->state, &r->ls->side_state_reader);

    if (rc != 0) {
        return rc;
    }
    r->txn = r->ls->side_state_reader.txn;
    r->page = 0;
    rc = rows_walk(r, p);
    lmdb_read_end(&r->ls->side_state_reader);
    if (rc == MDB_NOTFOUND) {
        round_end(p);
        rc = 0;
    } else if (rc == MDB_CORRUPTED || rc == MDB_PAGE_NOTFOUND) {
        group_lost(r, p, begun);
        rc = 0;
    }
    return rc;
}

int lmdb_scrub(struct store *s, size_t bytes, struct store_scrub *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct scrub_place *p = &ls->scrub;
    struct store_scrub done = {0};
    struct scrub_run r = {.ls = ls, .bytes_left = bytes, .out = &done};
    uint64_t round = p->rounds;
    int rc = 0;

    while (rc == 0 && r.bytes_left > 0 && !done.found && p->rounds == round) {
        if (p->in_rows) {
            rc = rows_part(&r, p);
        } else {
            entries_part(&r, p);
        }
    }
    if (rc == 0) {
        done.round = p->rounds;
        *out = done;
    }
    return lmdb_error(rc);
}
