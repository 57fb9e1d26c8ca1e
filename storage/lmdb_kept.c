/* storage/lmdb_kept.c - derives the pages of a commit from the freelist. */
#include "storage/lmdb_kept.h"

/* Returns how many pages the newest commit has freed. The freelist has a row for each
 * commit, which begins with that count. */
static uint64_t pages_freed(struct lmdb_env *e)
{
    MDB_cursor *cursor;
    uint64_t pages = 0;
    size_t id;
    MDB_val key = {sizeof id, &id};
    MDB_val value;

    if (lmdb_read_begin(e, &e->free_reader) != 0) {
        return 0;
    }
    id = mdb_txn_id(e->free_reader.txn);
    if (mdb_cursor_open(e->free_reader.txn, 0, &cursor) == 0) {
        if (mdb_cursor_get(cursor, &key, &value, MDB_SET) == 0 &&
            value.mv_size >= sizeof pages) {
            pages = kv_get_u64le(value.mv_data);
        }
        mdb_cursor_close(cursor);
    }
    lmdb_read_end(&e->free_reader);
    return pages;
}

/* LMDB does not tell how many pages a commit wrote, but each of them either replaced a
 * page or added one. */
void lmdb_kept_note(struct lmdb_env *e, uint64_t pages_now)
{
    uint64_t pages_before = atomic_load(&e->shared.used_bytes) / e->pages.bytes;
    uint64_t pages = pages_now + pages_freed(e);

    pages -= KV_MIN(pages, pages_before + e->long_pages);
    pages = KV_MIN(pages, (uint64_t)LMDB_DIRTY_PAGES_MAX);
    if (pages * e->pages.bytes > atomic_load(&e->shared.kept_bytes)) {
        atomic_store(&e->shared.kept_bytes, pages * e->pages.bytes);
    }
    e->long_pages = 0;
}
