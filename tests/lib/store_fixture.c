/* tests/lib/store_fixture.c - shared fixture for the tests of storage/. */
#include "tests/lib/store_fixture.h"

void fixture_open(struct fixture *f, bool in_memory)
{
    *f = (struct fixture){0};
    arena_init(&f->arena, 4096, 0);
    if (in_memory) {
        assert_int_equal(mem_store_new(12345, &f->disk), 0);
        f->s = mem_store_base(f->disk);
    } else {
        store_dir_make_fast(f->dir);
        assert_int_equal(store_dir_open(f->dir, &f->s), 0);
    }
}

int fixture_reopen(struct fixture *f)
{
    f->s->ops->close(f->s);
    return f->disk != NULL ? mem_store_reopen(f->disk) : store_dir_open(f->dir, &f->s);
}

void fixture_close(struct fixture *f)
{
    if (f->s != NULL) {
        f->s->ops->close(f->s);
    }
    if (f->disk != NULL) {
        mem_store_free(f->disk);
    } else {
        store_dir_remove(f->dir);
    }
    arena_close(&f->arena);
}

static int fixture_setup(void **state, bool in_memory)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    fixture_open(f, in_memory);
    *state = f;
    return 0;
}

int fixture_setup_memory(void **state)
{
    return fixture_setup(state, true);
}

int fixture_setup_lmdb(void **state)
{
    return fixture_setup(state, false);
}

int fixture_teardown(void **state)
{
    fixture_close(*state);
    kv_mem_free(*state);
    return 0;
}

struct log_state head_of(struct store *s, group_id group)
{
    struct log_state head;

    assert_int_equal(s->ops->log_load(s, group, &head), 0);
    return head;
}

void sweep_all(struct store *s)
{
    bool more = true;

    for (int steps = 0; more; steps++) {
        assert_true(steps < 10000);
        assert_int_equal(store_sweep_step(s, &more), 0);
    }
}

void temp_dir_open(struct temp_dir *t)
{
    store_dir_make_fast(t->dir);
    t->fd = open(t->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(t->fd >= 0);
}

void temp_dir_close(struct temp_dir *t)
{
    assert_int_equal(close(t->fd), 0);
    store_dir_remove(t->dir);
}

int64_t size_at(int dir, const char *name)
{
    struct stat st;

    return fstatat(dir, name, &st, 0) == 0 ? st.st_size : -1;
}

void write_at(int dir, const char *name, int64_t offset, const void *data, size_t len)
{
    int fd = openat(dir, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    assert_int_equal(pwrite(fd, data, len, offset), len);
    assert_int_equal(close(fd), 0);
}

void truncate_at(int dir, const char *name, int64_t bytes)
{
    int fd = openat(dir, name, O_WRONLY | O_CLOEXEC);

    assert_int_equal(ftruncate(fd, bytes), 0);
    assert_int_equal(close(fd), 0);
}

void history_make(struct history *h, struct arena *arena, raft_term term,
                  raft_index first, raft_index last, uint32_t payload_bytes)
{
    for (raft_index i = first; i <= last; i++) {
        struct kv_bytes record = model_record(
            &h->metas[i - 1], term, 7 + i, payload_bytes, 100 * term + i, &h->metas[i]);

        assert_int_equal(arena_copy(arena, record, &h->records[i]), 0);
        kv_mem_free((void *)(uintptr_t)record.data);
    }
}

struct raft_base history_base(const struct history *h, raft_index index)
{
    const struct raft_meta *m = &h->metas[index];

    return (struct raft_base){m->pos, m->hash, m->time_ms};
}

struct log_write history_write(const struct history *h, group_id group,
                               raft_index first, raft_index last)
{
    return (struct log_write){.group = group,
                              .records = &h->records[first],
                              .records_count = (uint32_t)(last + 1 - first),
                              .first_index = first};
}

void history_store(const struct history *h, struct store *s, group_id group,
                   raft_index first, raft_index last)
{
    assert_non_null(s);
    for (raft_index i = first; i <= last; i++) {
        struct log_write w = history_write(h, group, i, i);

        assert_int_equal(s->ops->log_write(s, &w, 1), 0);
    }
}

struct kv_bytes fixture_key(struct arena *arena, uint32_t number)
{
    char *text = arena_alloc(arena, 16);

    assert_non_null(text);
    return kv_bytes(text, (size_t)snprintf(text, 16, "k%05u", number));
}

struct state_meta fixture_fill(struct fixture *f, group_id group, uint32_t count,
                               size_t value_bytes)
{
    struct state_meta meta = {.config = {.voters = {1}, .voters_count = 1, .w = 1}};
    struct row *rows = arena_zalloc(&f->arena, (count + 1) * sizeof *rows);
    uint8_t *value = arena_alloc(&f->arena, value_bytes + 1);
    struct history h = {0};

    assert_non_null(rows);
    assert_non_null(value);
    memset(value, 'v', value_bytes);
    history_make(&h, &f->arena, 1, 1, 3, 10);
    history_store(&h, f->s, group, 1, 3);
    meta.applied = history_base(&h, 3);
    for (uint32_t i = 0; i < count; i++) {
        rows[i] = (struct row){.kind = ROW_KV,
                               .slot = 9,
                               .rev = 3,
                               .key = fixture_key(&f->arena, 2 * (i + 1)),
                               .value = kv_bytes(value, value_bytes)};
        meta.state_hash += row_hash(&rows[i]);
        meta.rows_count++;
        meta.rows_bytes += rows[i].key.len + value_bytes;
    }
    assert_int_equal(f->s->ops->checkpoint(f->s, group, &meta, rows, count), 0);
    return meta;
}

struct kv_bytes fixture_row_key(struct arena *arena, group_id group,
                                uint32_t generation, uint32_t number)
{
    struct kv_bytes key = fixture_key(arena, number);
    uint8_t *whole = arena_alloc(arena, STATE_KEY_HEAD_BYTES + key.len);

    assert_non_null(whole);
    kv_put_u32be(whole, group);
    kv_put_u32be(whole + 4, generation);
    whole[8] = ROW_KV;
    memcpy(whole + STATE_KEY_HEAD_BYTES, key.data, key.len);
    return kv_bytes(whole, STATE_KEY_HEAD_BYTES + key.len);
}

void table_put(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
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

uint8_t *table_get(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                   struct arena *arena, size_t *out_len)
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

void table_flip(struct lmdb_env *e, uint32_t table, struct kv_bytes key,
                struct arena *arena)
{
    size_t len;
    uint8_t *value = table_get(e, table, key, arena, &len);

    assert_non_null(value);
    value[len - 1] ^= 1;
    table_put(e, table, key, kv_bytes(value, len));
}

size_t table_count(struct lmdb_env *e, uint32_t table)
{
    struct lmdb_reader r = {0};
    MDB_stat st;

    assert_int_equal(lmdb_read_begin(e, &r), 0);
    assert_int_equal(mdb_stat(r.txn, e->dbis[table], &st), 0);
    lmdb_reader_close(&r);
    return st.ms_entries;
}
