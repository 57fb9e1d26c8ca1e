/* storage/lmdb_sweep.c - deletes the rows of state generations that are obsolete. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "storage/failpoint.h"
#include "storage/lmdb_defrag.h"
#include "storage/lmdb_store.h"

/* Sets *out if the generation is obsolete: it is neither the group's current one, on
 * disk or in memory, nor that of a snapshot being installed. Returns KV_ENOTFOUND if
 * the group's metadata is unreadable. */
static int is_garbage(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                      uint32_t generation, bool *out)
{
    struct state_meta meta;
    uint32_t current;
    int rc = lmdb_state_meta(ls, txn, group, &meta, &current);

    if (rc != 0) {
        return rc == KV_EDAMAGED || rc == KV_EFORMAT ? KV_ENOTFOUND : rc;
    }
    *out =
        generation != current && generation != lmdb_snapshot_installing(ls, group) &&
        (group >= ls->groups_max || generation != atomic_load(&ls->generations[group]));
    return 0;
}

/* Searches for the first obsolete generation. If there is one, sets *out_found and
 * leaves the cursor on its first row. Returns 0 or an error code. */
static int garbage_seek(struct lmdb_store *ls, MDB_txn *txn, MDB_cursor *cursor,
                        bool *out_found)
{
    uint8_t room[STATE_KEY_BYTES_MAX];
    MDB_val key;
    MDB_val value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_FIRST);

    *out_found = false;
    while (rc == 0) {
        group_id group;
        uint32_t generation;
        uint8_t kind;
        struct kv_bytes bytes;

        if (!lmdb_state_key_split(&key, &group, &generation, &kind, &bytes)) {
            return 0; /* The sentinel row that ends the table. */
        }
        rc = is_garbage(ls, txn, group, generation, out_found);
        if (rc == KV_ENOTFOUND) {
            *out_found = false; /* Keeps the rows if the metadata is unreadable. */
            rc = 0;
        }
        if (rc != 0 || *out_found) {
            return rc;
        }
        /* Seeks the next generation, by incrementing (group, generation). */
        kv_put_u64be(room, ((uint64_t)group << 32 | generation) + 1);
        key = (MDB_val){8, room};
        rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Deletes up to SWEEP_STEP rows of the generation at the cursor. */
static int garbage_delete(struct lmdb_store *ls, MDB_cursor *cursor)
{
    uint8_t prefix[8];
    MDB_val key;
    MDB_val value;
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_GET_CURRENT);

    if (rc != 0) {
        return rc;
    }
    memcpy(prefix, key.mv_data, sizeof prefix);
    for (uint32_t i = 0; rc == 0 && i < step_size(SWEEP_STEP); i++) {
        if (key.mv_size <= STATE_KEY_HEAD_BYTES ||
            memcmp(key.mv_data, prefix, sizeof prefix) != 0) {
            break;
        }
        lmdb_defrag_note(&ls->state, &key);
        rc = mdb_cursor_del(cursor, 0);
        if (rc == 0) {
            rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
        }
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int sweep_in(struct lmdb_store *ls, MDB_txn *txn, bool delete, bool *out_found)
{
    MDB_val key, value;
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, ls->state.dbis[STATE_ROWS], &cursor);

    if (rc != 0) {
        return rc;
    }
    rc = garbage_seek(ls, txn, cursor, out_found);
    if (rc == 0 && *out_found && delete) {
        rc = garbage_delete(ls, cursor);
    } else if (rc == 0 && *out_found &&
               mdb_cursor_get(cursor, &key, &value, MDB_GET_CURRENT) == 0) {
        uint32_t ahead = 0;

        lmdb_warm_ahead(&ls->state, txn, &key, &ahead);
    }
    mdb_cursor_close(cursor);
    return rc;
}

int lmdb_state_sweep(struct store *s, bool *out_more)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct lmdb_demand d = {.pages = 256, .urgent = true};
    bool found;
    MDB_txn *txn;
    int rc = lmdb_read_begin(&ls->state, &ls->side_state_reader);

    if (rc != 0) {
        return rc;
    }
    rc = sweep_in(ls, ls->side_state_reader.txn, false, out_more);
    lmdb_read_end(&ls->side_state_reader);
    if (rc != 0 || !*out_more) {
        return lmdb_error(rc);
    }
    (void)KV_FAILPOINT(state_sweep);
    rc = lmdb_write_begin(&ls->state, &d, &txn);
    if (rc != 0) {
        return rc;
    }
    rc = sweep_in(ls, txn, true, &found);
    rc = lmdb_write_end(&ls->state, txn, rc);
    (void)KV_FAILPOINT(state_swept);
    return rc;
}
