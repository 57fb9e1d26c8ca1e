/* storage/lmdb_key_counts.c - each group's number of keys, stored beside its meta.
 *
 * Checkpoints and installs write the record in the transaction that changes the rows.
 * It is in the table of groups, under a number that no group can have. Older versions
 * ignore it there, and leave it outdated. It therefore names the rows that it describes
 * by their hash, and the scrubber replaces a record that is missing or outdated.
 */
#include "common/base/err.h"
#include "storage/lmdb_page.h"
#include "storage/lmdb_store.h"
#include "storage/meta.h"

#define KEY_COUNTS_GROUP_BIT (UINT32_C(1) << 31)

enum {
    KEY_COUNTS_COMMIT_PAGES = 16,
};

bool lmdb_key_counts_get(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                         const struct state_meta *meta, struct key_counts *out)
{
    uint8_t room[4];
    MDB_val key = lmdb_val(lmdb_group_key(group | KEY_COUNTS_GROUP_BIT, room));
    MDB_val value;

    if (meta->rows_count == 0) {
        *out = (struct key_counts){0};
        return true;
    }
    if (mdb_get(txn, ls->state.dbis[STATE_GROUPS], &key, &value) != 0) {
        return false;
    }
    if (lmdb_is_reader(ls, txn) &&
        !lmdb_page_leaf_ok(&ls->state.pages, value.mv_data)) {
        return false;
    }
    return meta_keys_decode(group, meta, lmdb_bytes(&value), out);
}

int lmdb_key_counts_put(struct lmdb_store *ls, MDB_txn *txn, group_id group,
                        const struct state_meta *meta, const struct key_counts *counts)
{
    uint8_t room[4];
    uint8_t record[META_KEYS_BYTES];
    MDB_val key = lmdb_val(lmdb_group_key(group | KEY_COUNTS_GROUP_BIT, room));
    MDB_val value = {sizeof record, record};

    meta_keys_encode(group, meta, counts, record);
    return mdb_put(txn, ls->state.dbis[STATE_GROUPS], &key, &value, 0);
}

int lmdb_key_counts_commit(struct lmdb_store *ls, group_id group,
                           const struct state_meta *meta,
                           const struct key_counts *counts)
{
    struct lmdb_demand d = {.pages = KEY_COUNTS_COMMIT_PAGES};
    MDB_txn *txn;
    int rc = lmdb_write_begin(&ls->state, &d, &txn);

    if (rc == 0) {
        rc = lmdb_key_counts_put(ls, txn, group, meta, counts);
        rc = lmdb_write_end(&ls->state, txn, rc);
    }
    return rc == KV_ENOSPACE ? 0 : rc;
}

bool lmdb_key_counts(struct store *s, group_id group, struct key_counts *out)
{
    struct lmdb_store *ls = lmdb_store_of(s);
    struct lmdb_reader *r = &ls->state_reader;
    struct state_meta meta;
    uint32_t generation;
    bool is_known = false;

    if (lmdb_read_begin(&ls->state, r) != 0) {
        return false;
    }
    if (lmdb_state_meta(ls, r->txn, group, &meta, &generation) == 0) {
        is_known = lmdb_key_counts_get(ls, r->txn, group, &meta, out);
    }
    lmdb_read_end(r);
    return is_known;
}
