/* tests/storage/rig.h - what tests of single parts of the store share: a folder,
 * entries and rows to put there, and LMDB's tables changed behind the store's back.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_STORAGE_RIG_H
#define KV_TESTS_STORAGE_RIG_H

#include "tests/storage/bed.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/step_size.h"
#include "raft/record.h"
#include "storage/lmdb_store.h"
#include "storage/meta.h"
#include "storage/row.h"
#include "tests/lib/store_model.h"

enum {
    RIG_ENTRIES = 64,
    RIG_PAGE = LMDB_PAGE_BYTES_MIN,
};

/* ---- a folder ---- */

struct place {
    char dir[STORE_DIR_BYTES];
    int fd;
};

static inline void place_open(struct place *p)
{
    store_dir_make_fast(p->dir);
    p->fd = open(p->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(p->fd >= 0);
}

static inline void place_close(struct place *p)
{
    assert_int_equal(close(p->fd), 0);
    store_dir_remove(p->dir);
}

/* -1: there is no such file. */
static inline int64_t size_at(int dir, const char *name)
{
    struct stat st;

    return fstatat(dir, name, &st, 0) == 0 ? st.st_size : -1;
}

static inline void bytes_at(int dir, const char *name, int64_t offset, const void *data,
                            size_t len)
{
    int fd = openat(dir, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    assert_int_equal(pwrite(fd, data, len, offset), len);
    assert_int_equal(close(fd), 0);
}

static inline void cut_at(int dir, const char *name, int64_t bytes)
{
    int fd = openat(dir, name, O_WRONLY | O_CLOEXEC);

    assert_int_equal(ftruncate(fd, bytes), 0);
    assert_int_equal(close(fd), 0);
}

/* ---- entries ---- */

/* A history; entry 0 is the empty base. */
struct history {
    struct raft_meta metas[RIG_ENTRIES + 1];
    struct kv_bytes records[RIG_ENTRIES + 1];
};

/* Makes entries [first, last] anew, with records in the arena. */
static inline void history_make(struct history *h, struct arena *arena, raft_term term,
                                raft_index first, raft_index last,
                                uint32_t payload_bytes)
{
    for (raft_index i = first; i <= last; i++) {
        struct kv_bytes record = model_record(
            &h->metas[i - 1], term, 7 + i, payload_bytes, 100 * term + i, &h->metas[i]);

        assert_int_equal(arena_copy(arena, record, &h->records[i]), 0);
        kv_mem_free((void *)(uintptr_t)record.data);
    }
}

static inline struct raft_base history_base(const struct history *h, raft_index index)
{
    const struct raft_meta *m = &h->metas[index];

    return (struct raft_base){m->pos, m->hash, m->time_ms};
}

static inline struct log_write history_write(const struct history *h, group_id group,
                                             raft_index first, raft_index last)
{
    return (struct log_write){.group = group,
                              .records = &h->records[first],
                              .records_count = (uint32_t)(last + 1 - first),
                              .first_index = first};
}

/* Each of the entries in a commit of its own. */
static inline void history_store(const struct history *h, struct store *s,
                                 group_id group, raft_index first, raft_index last)
{
    assert_non_null(s);
    for (raft_index i = first; i <= last; i++) {
        struct log_write w = history_write(h, group, i, i);

        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
    }
}

/* ---- rows ---- */

static inline struct kv_bytes rig_key(struct arena *arena, uint32_t number)
{
    char *text = arena_alloc(arena, 16);

    assert_non_null(text);
    return kv_bytes(text, (size_t)snprintf(text, 16, "k%05u", number));
}

/* The group's first checkpoint, at entry 3 of a log that is made for it: rows with the
 * keys 2, 4, 6 ... Returns what it has stored. */
static inline struct state_meta rig_fill(struct bed *b, group_id group, uint32_t count,
                                         size_t value_bytes)
{
    struct state_meta meta = {.config = {.voters = {1}, .voters_count = 1, .w = 1}};
    struct row *rows = arena_zalloc(&b->arena, (count + 1) * sizeof *rows);
    uint8_t *value = arena_alloc(&b->arena, value_bytes + 1);
    struct history h = {0};

    assert_non_null(rows);
    assert_non_null(value);
    memset(value, 'v', value_bytes);
    history_make(&h, &b->arena, 1, 1, 3, 10);
    history_store(&h, b->s, group, 1, 3);
    meta.applied = history_base(&h, 3);
    for (uint32_t i = 0; i < count; i++) {
        rows[i] = (struct row){.kind = ROW_KV,
                               .slot = 9,
                               .rev = 3,
                               .key = rig_key(&b->arena, 2 * (i + 1)),
                               .value = kv_bytes(value, value_bytes)};
        meta.state_hash += row_hash(&rows[i]);
        meta.rows_count++;
        meta.rows_bytes += rows[i].key.len + value_bytes;
    }
    assert_int_equal(b->s->ops->checkpoint(b->s, group, &meta, rows, count), 0);
    return meta;
}

/* LMDB's key of such a row. */
static inline struct kv_bytes rig_row_key(struct arena *arena, group_id group,
                                          uint32_t generation, uint32_t number)
{
    struct kv_bytes key = rig_key(arena, number);
    uint8_t *whole = arena_alloc(arena, STATE_KEY_HEAD_BYTES + key.len);

    assert_non_null(whole);
    kv_put_u32be(whole, group);
    kv_put_u32be(whole + 4, generation);
    whole[8] = ROW_KV;
    memcpy(whole + STATE_KEY_HEAD_BYTES, key.data, key.len);
    return kv_bytes(whole, STATE_KEY_HEAD_BYTES + key.len);
}

/* ---- behind the store's back ---- */

/* Commits a value in one of an environment's tables; without data: deletes the key. */
static inline void table_put(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                             struct kv_bytes value)
{
    const struct lmdb_demand d = {.pages = 64, .urgent = true};
    MDB_val k = lmdb_val(key), v = lmdb_val(value);
    MDB_txn *txn;

    assert_int_equal(lmdb_write_begin(e, &d, &txn), 0);
    assert_int_equal(lmdb_write_end(e, txn,
                                    value.data == NULL
                                        ? mdb_del(txn, e->dbis[table], &k, NULL)
                                        : mdb_put(txn, e->dbis[table], &k, &v, 0)),
                     0);
}

/* A copy of a value, to be changed; NULL: there is no such key. */
static inline uint8_t *table_get(struct lmdb_env *e, uint32_t table,
                                 struct kv_bytes key, struct arena *arena,
                                 size_t *out_len)
{
    struct lmdb_reader r = {0};
    struct kv_bytes copy = {0};
    MDB_val k = lmdb_val(key), v;

    assert_int_equal(lmdb_read_begin(e, &r), 0);
    if (mdb_get(r.txn, e->dbis[table], &k, &v) == 0) {
        assert_int_equal(arena_copy(arena, lmdb_bytes(&v), &copy), 0);
    }
    lmdb_reader_close(&r);
    *out_len = copy.len;
    return (uint8_t *)(uintptr_t)copy.data;
}

/* Flips a bit of a value's last byte. */
static inline void table_flip(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                              struct arena *arena)
{
    size_t len;
    uint8_t *value = table_get(e, table, key, arena, &len);

    assert_non_null(value);
    value[len - 1] ^= 1;
    table_put(e, table, key, kv_bytes(value, len));
}

/* Rows in a table, the mark among them. */
static inline size_t table_count(struct lmdb_env *e, uint32_t table)
{
    struct lmdb_reader r = {0};
    MDB_stat st;

    assert_int_equal(lmdb_read_begin(e, &r), 0);
    assert_int_equal(mdb_stat(r.txn, e->dbis[table], &st), 0);
    lmdb_reader_close(&r);
    return st.ms_entries;
}

#endif
