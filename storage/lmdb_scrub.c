/* storage/lmdb_scrub.c - reads everything in the background and checks it.
 *
 * One round walks the entries of all groups, then all rows that are in use. Each call
 * reads a bounded number of bytes from where the last one stopped. Entries that are
 * appended after the walk of their log has begun are left to the next round, or a log
 * that grows faster than it is read would keep the round from reaching the rows.
 *
 * A row that the disk did not write keeps its old bytes and a valid checksum. The rows
 * of each group are therefore summed and compared with the sums in its meta, which
 * follow from what was applied. Overwriting such a row changes both sides equally, so
 * the difference stays until the replica is repaired.
 *
 * rows_check does the same for one group on demand, without disturbing the round.
 *
 * No read transaction outlives a call. Checkpoints run on the same thread between the
 * calls, and add their changes of rows that the walk has passed to its sums.
 */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "storage/lmdb_page.h"
#include "storage/lmdb_store.h"

enum {
    PREFIX_BYTES = 8,    /* The key of a row begins with its group and generation. */
    SCRUB_ENTRIES = 256, /* Checked at once. */
};

/* One call under way. */
struct scrub_run {
    struct lmdb_store *ls;
    MDB_txn *txn;
    size_t bytes_left;
    struct store_scrub *out;
    uintptr_t page;         /* Number in memory of the leaf that was looked at last. */
    struct state_meta meta; /* Of the group whose rows are walked. */
    bool lacks_key_counts;  /* Its rows add up, and their counts are not stored. */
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
    for (uint32_t i = 0; i < step_size(SCRUB_ENTRIES) && r->bytes_left > 0; i++) {
        size_t bytes;
        int rc;

        if (p->index >= p->index_last) {
            return false;
        }
        p->index++;
        rc = disklog_check(&r->ls->log, p->group, p->index, &bytes);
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
    if (p->index == 0) {
        p->index_last = head.last.pos.index;
    }
    p->index = KV_MAX(p->index, head.base.pos.index);
    if (entries_walk(r, p)) {
        return;
    }
    p->index = 0;
    p->group++;
    if (p->group == ls->groups_max) {
        p->group = 0;
        p->in_rows = true;
    }
}

/* ---- rows ---- */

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

/* Leads the cursor to the row behind the place. */
static int rows_begin(const struct scrub_place *p, MDB_cursor *cursor, MDB_val *key,
                      MDB_val *value)
{
    struct kv_bytes last = kv_bytes(p->key, p->key_len);
    int rc;

    *key = lmdb_val(last);
    rc = mdb_cursor_get(cursor, key, value, MDB_SET_RANGE);
    return rc == 0 && kv_bytes_equal(lmdb_bytes(key), last)
               ? mdb_cursor_get(cursor, key, value, MDB_NEXT)
               : rc;
}

/* Checks and sums one row, and moves the place to it. Returns 0, MDB_NOTFOUND if it is
 * behind the group's rows, or MDB_CORRUPTED. */
static int row_visit(struct scrub_run *r, struct scrub_place *p, const MDB_val *key,
                     const MDB_val *value)
{
    size_t size = key->mv_size + value->mv_size;
    struct kv_bytes bytes;
    uint32_t generation;
    group_id group;
    struct row row;
    uint8_t kind;

    if (!page_ok(r, key->mv_data) ||
        kv_bytes_compare(lmdb_bytes(key), kv_bytes(p->key, p->key_len)) <= 0) {
        return MDB_CORRUPTED;
    }
    if (!lmdb_state_key_split(key, &group, &generation, &kind, &bytes) ||
        group != p->group || generation != p->generation) {
        return MDB_NOTFOUND; /* If this key is damaged, the sums will differ. */
    }
    if (row_decode(group, kind, bytes, lmdb_bytes(value), &row) != 0) {
        return MDB_CORRUPTED;
    }
    row_sums_add(&p->sums, &row, 1);
    p->key_len = key->mv_size;
    memcpy(p->key, key->mv_data, p->key_len);
    r->out->bytes += size;
    r->bytes_left -= KV_MIN(r->bytes_left, size);
    return 0;
}

/* Reads on in the group's rows. Returns 0 if the bytes are used up, MDB_NOTFOUND at the
 * end of the rows, MDB_CORRUPTED, or another LMDB code. */
static int rows_walk(struct scrub_run *r, struct scrub_place *p)
{
    MDB_val key;
    MDB_val value;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(r->txn, r->ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = rows_begin(p, cursor, &key, &value);
    if (rc == 0) {
        struct lmdb_span span = {.begin = kv_bytes(p->key, p->key_len),
                                 .prefix_bytes = PREFIX_BYTES,
                                 .rows_max = UINT32_MAX,
                                 .bytes_max = r->bytes_left};

        (void)lmdb_warm_fetch(&r->ls->state, r->txn, &span);
    }
    while (rc == 0 && (rc = row_visit(r, p, &key, &value)) == 0 && r->bytes_left > 0) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    return rc;
}

/* As rows_walk(), but begins the group anew if a snapshot has replaced its rows, and
 * compares the sums at their end. */
static int group_walk(struct scrub_run *r, struct scrub_place *p)
{
    struct key_counts stored;
    uint32_t generation;
    int rc = lmdb_state_meta(r->ls, r->txn, p->group, &r->meta, &generation);

    if (rc != 0) {
        return rc == KV_EDAMAGED || rc == KV_EFORMAT ? MDB_CORRUPTED : rc;
    }
    if (generation == 0 || r->meta.rows_count == STATE_ROWS_DROPPED) {
        return MDB_NOTFOUND;
    }
    if (generation != p->generation) {
        p->generation = generation;
        p->sums = (struct row_sums){0};
        (void)lmdb_state_key(p->group, generation, 0, kv_bytes(NULL, 0), p->key);
        p->key_len = PREFIX_BYTES;
    }
    rc = rows_walk(r, p);
    if (rc != MDB_NOTFOUND) {
        return rc;
    }
    if (!row_sums_match(&p->sums, &r->meta)) {
        return MDB_CORRUPTED;
    }
    r->lacks_key_counts =
        !lmdb_key_counts_get(r->ls, r->txn, p->group, &r->meta, &stored);
    return MDB_NOTFOUND;
}

/* Continues in the rows of p->group, and notes damage. Returns 0 if the bytes are used
 * up, MDB_NOTFOUND if the group is done, or another LMDB code. */
static int group_step(struct scrub_run *r, struct scrub_place *p)
{
    int rc = lmdb_read_begin(&r->ls->state, &r->ls->side_state_reader);

    if (rc != 0) {
        return rc;
    }
    r->txn = r->ls->side_state_reader.txn;
    r->page = 0;
    r->lacks_key_counts = false;
    rc = group_walk(r, p);
    lmdb_read_end(&r->ls->side_state_reader);
    if (rc == MDB_CORRUPTED || rc == MDB_PAGE_NOTFOUND) {
        damage_found(r, p->group, true, 0);
        return MDB_NOTFOUND;
    }
    return rc;
}

static int rows_part(struct scrub_run *r, struct scrub_place *p)
{
    int rc = group_step(r, p);

    if (rc != MDB_NOTFOUND) {
        return rc;
    }
    rc = r->lacks_key_counts
             ? lmdb_key_counts_commit(r->ls, p->group, &r->meta, &p->sums.keys)
             : 0;
    p->generation = 0;
    if (++p->group == r->ls->groups_max) {
        p->group = 0;
        p->in_rows = false;
        p->rounds++;
    }
    return rc;
}

/* If a replaced row cannot be read, it stays in the sums, which then differ. */
struct row_sums lmdb_scrub_sums_after(struct lmdb_store *ls,
                                      const struct scrub_place *p, group_id group,
                                      const struct row *rows, size_t count)
{
    struct row_sums sums = p->sums;

    if (p->generation == 0 || p->group != group ||
        lmdb_read_begin(&ls->state, &ls->side_state_reader) != 0) {
        return sums;
    }
    for (size_t i = 0; i < count; i++) {
        const struct row *r = &rows[i];
        uint8_t room[STATE_KEY_BYTES_MAX];
        MDB_val key =
            lmdb_val(lmdb_state_key(group, p->generation, r->kind, r->key, room));
        MDB_val value;
        struct row old;

        if (kv_bytes_compare(lmdb_bytes(&key), kv_bytes(p->key, p->key_len)) > 0) {
            break; /* The rows ascend. */
        }
        store_warm_delta(ls, group, rows, count, i);
        if (mdb_get(ls->side_state_reader.txn, ls->state.dbis[STATE_ROWS], &key,
                    &value) == 0 &&
            row_decode(group, r->kind, r->key, lmdb_bytes(&value), &old) == 0) {
            row_sums_add(&sums, &old, -1);
        }
        if (!r->deleted) {
            row_sums_add(&sums, r, 1);
        }
    }
    lmdb_read_end(&ls->side_state_reader);
    return sums;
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

int lmdb_rows_check(struct store *s, group_id group, size_t bytes,
                    struct store_scrub *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct scrub_place *p = &ls->check;
    struct store_scrub done = {0};
    struct scrub_run r = {.ls = ls, .bytes_left = bytes, .out = &done};
    int rc;

    if (group >= ls->groups_max) {
        return KV_EINVAL;
    }
    KV_ASSERT(p->generation == 0 || p->group == group);
    p->group = group;
    rc = group_step(&r, p);
    if (rc != 0) {
        p->generation = 0;
    }
    if (rc != 0 && rc != MDB_NOTFOUND) {
        return lmdb_error(rc);
    }
    done.round = rc == MDB_NOTFOUND;
    *out = done;
    return 0;
}
