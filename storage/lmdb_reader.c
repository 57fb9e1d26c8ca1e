/* storage/lmdb_reader.c - the read transactions of an LMDB environment. */
#include "storage/lmdb_env.h"

int lmdb_read_begin(struct lmdb_env *e, struct lmdb_reader *r)
{
    int rc;

    KV_ASSERT(!r->is_reading);
    pthread_mutex_lock(&e->readers_lock);
    if (r->env == NULL) {
        r->env = e;
        r->next = e->readers;
        e->readers = r;
    }
    atomic_fetch_add(&e->reading_count, 1);
    pthread_mutex_unlock(&e->readers_lock);
    r->thread = suspicion_enter(e->file);
    if (r->txn == NULL) {
        rc = mdb_txn_begin(e->env, NULL, MDB_RDONLY, &r->txn);
    } else {
        rc = mdb_txn_renew(r->txn);
    }
    r->is_reading = rc == 0;
    if (rc != 0) {
        bool has_txn = r->txn != NULL; /* Until the count falls, no swap ends it. */

        suspicion_leave(r->thread, e->file);
        atomic_fetch_sub(&e->reading_count, 1);
        if (!has_txn) {
            lmdb_reader_close(r);
        }
    }
    return lmdb_error(rc);
}

void lmdb_read_end(struct lmdb_reader *r)
{
    if (r->is_reading) {
        mdb_txn_reset(r->txn);
        r->is_reading = false;
        suspicion_leave(r->thread, r->env->file);
        atomic_fetch_sub(&r->env->reading_count, 1);
    }
}

const struct lmdb_pages *lmdb_cursor_pages(MDB_cursor *cursor)
{
    return mdb_env_get_userctx(mdb_txn_env(mdb_cursor_txn(cursor)));
}

void lmdb_reader_close(struct lmdb_reader *r)
{
    struct lmdb_env *e = r->env;
    struct lmdb_reader **link;

    if (e == NULL) {
        return;
    }
    pthread_mutex_lock(&e->readers_lock);
    for (link = &e->readers; *link != r; link = &(*link)->next) {
        KV_ASSERT(*link != NULL);
    }
    *link = r->next;
    if (r->is_reading) {
        suspicion_leave(r->thread, e->file);
    } else {
        atomic_fetch_add(&e->reading_count, 1); /* No swap before the abort. */
    }
    pthread_mutex_unlock(&e->readers_lock);
    if (r->txn != NULL) {
        mdb_txn_abort(r->txn);
    }
    atomic_fetch_sub(&e->reading_count, 1);
    *r = (struct lmdb_reader){0};
}
