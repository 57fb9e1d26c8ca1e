/* tests/storage/test_store.c - one suite for both stores: LMDB and memory.
 *
 * Each case runs twice, over a struct bed that hides which store it is. The model of
 * tests/lib/store_model.h does the same verbs and is compared.
 */
#include "tests/lib/store_fixture.h"

#include "raft/record.h"
#include "rpc/limits.h"
#include "storage/failpoint.h"
#include "storage/lmdb_snapfile.h"
#include "storage/recover.h"
#include "storage/row.h"

/* ---- the log ---- */

/* Appends `count` entries of `term` behind what is there. */
static int append(struct fixture *b, group_id group, raft_term term, uint32_t count)
{
    struct kv_bytes records[32];
    struct log_state head;
    struct raft_meta meta;
    struct log_write w = {.group = group, .records = records, .records_count = count};
    int rc;

    assert_int_equal(b->s->ops->log_load(b->s, group, &head), 0);
    w.first_index = head.last.pos.index + 1;
    meta = head.last;
    for (uint32_t i = 0; i < count; i++) {
        records[i] = model_record(&meta, term, 7, 40, i, &meta);
    }
    rc = b->s->ops->log_write(b->s, &w, 1);
    for (uint32_t i = 0; i < count; i++) {
        kv_mem_free((void *)(uintptr_t)records[i].data);
    }
    return rc;
}

static struct raft_base base_at(struct fixture *b, group_id group, raft_index index)
{
    struct raft_meta meta;

    assert_int_equal(b->s->ops->log_meta(b->s, group, index, &meta), 0);
    return (struct raft_base){meta.pos, meta.hash, meta.time_ms};
}

static int log_reset(struct fixture *b, group_id group, const struct raft_base *to)
{
    struct log_write w = {.group = group, .reset_to = to};

    return b->s->ops->log_write(b->s, &w, 1);
}

static void an_empty_group_is_all_zero(void **state)
{
    struct fixture *b = *state;
    struct log_state head;
    struct raft_meta meta;
    struct state_meta sm;
    struct row row;
    struct raft_snapshot snap;

    assert_int_equal(b->s->ops->log_load(b->s, 4, &head), 0);
    assert_int_equal(head.term, 0);
    assert_int_equal(head.vote, 0);
    assert_int_equal(head.base.pos.index, 0);
    assert_int_equal(head.last.pos.index, 0);
    assert_int_equal(head.commit_hint, 0);
    assert_int_equal(b->s->ops->log_meta(b->s, 4, 1, &meta), KV_ENOTFOUND);
    assert_int_equal(b->s->ops->log_meta(b->s, 4, 0, &meta), KV_ECOMPACTED);
    assert_int_equal(b->s->ops->state_load(b->s, 4, &sm), 0);
    assert_int_equal(sm.applied.pos.index, 0);
    assert_int_equal(
        b->s->ops->state_get(b->s, 4, ROW_KV, kv_bytes_str("k"), &b->arena, &row),
        KV_ENOTFOUND);
    assert_int_equal(b->s->ops->snapshot_make(b->s, 4, &snap), KV_ENOTFOUND);
}

static void a_reset_keeps_entries_behind_a_matching_one(void **state)
{
    struct fixture *b = *state;
    struct log_state head;
    struct raft_base to;
    struct raft_meta meta;

    assert_int_equal(append(b, 1, 3, 10), 0);
    to = base_at(b, 1, 6);
    assert_int_equal(log_reset(b, 1, &to), 0);
    assert_int_equal(b->s->ops->log_load(b->s, 1, &head), 0);
    assert_int_equal(head.base.pos.index, 6);
    assert_int_equal(head.last.pos.index, 10);
    assert_int_equal(head.commit_hint, 6);
    assert_int_equal(b->s->ops->log_meta(b->s, 1, 6, &meta), KV_ECOMPACTED);
    assert_int_equal(b->s->ops->log_meta(b->s, 1, 7, &meta), 0);
    to.pos.index = 2; /* Late: nothing happens. */
    assert_int_equal(log_reset(b, 1, &to), 0);
    assert_int_equal(b->s->ops->log_load(b->s, 1, &head), 0);
    assert_int_equal(head.base.pos.index, 6);
    assert_int_equal(append(b, 1, 4, 2), 0);
}

static void a_reset_drops_everything_when_the_entry_differs(void **state)
{
    struct fixture *b = *state;
    struct raft_base to = {.pos = {.index = 6, .term = 9}, .hash = 99, .time_ms = 50};
    struct log_write hard = {.group = 1, .store_hard = true, .term = 9, .vote = 2};
    struct log_state head;
    struct raft_meta meta;

    assert_int_equal(append(b, 1, 3, 10), 0);
    assert_int_equal(b->s->ops->log_write(b->s, &hard, 1), 0);
    assert_int_equal(log_reset(b, 1, &to), 0);
    for (int again = 0; again < 2; again++) {
        assert_int_equal(b->s->ops->log_load(b->s, 1, &head), 0);
        assert_int_equal(head.term, 9); /* Hard state stays. */
        assert_int_equal(head.vote, 2);
        assert_int_equal(head.base.pos.index, 6);
        assert_int_equal(head.last.pos.index, 6);
        assert_int_equal(head.last.pos.term, 9);
        assert_int_equal(head.last.hash, 99);
        assert_int_equal(b->s->ops->log_meta(b->s, 1, 7, &meta), KV_ENOTFOUND);
        assert_int_equal(b->s->ops->log_meta(b->s, 1, 6, &meta), KV_ECOMPACTED);
        assert_int_equal(log_reset(b, 1, &to), 0); /* The same again. */
    }
    assert_int_equal(append(b, 1, 9, 3), 0);
    assert_int_equal(b->s->ops->log_meta(b->s, 1, 9, &meta), 0);
    assert_int_equal(meta.pos.term, 9);
}

static void a_reset_beyond_the_log_empties_it(void **state)
{
    struct fixture *b = *state;
    struct raft_base to = {.pos = {.index = 100, .term = 9}, .hash = 99, .time_ms = 50};
    struct log_state head;

    assert_int_equal(append(b, 1, 3, 10), 0);
    assert_int_equal(log_reset(b, 1, &to), 0);
    assert_int_equal(b->s->ops->log_load(b->s, 1, &head), 0);
    assert_int_equal(head.base.pos.index, 100);
    assert_int_equal(head.last.pos.index, 100);
    assert_int_equal(append(b, 1, 9, 1), 0);
    assert_int_equal(base_at(b, 1, 101).pos.term, 9);
}

/* Reads stop once they have so many bytes, but not before one entry. */
static void reads_are_bounded_by_bytes(void **state)
{
    struct fixture *b = *state;
    size_t sum = 0, bytes_max = 1;
    struct kv_bytes *all, *records;
    uint32_t count;

    assert_int_equal(append(b, 1, 1, 20), 0);
    assert_int_equal(
        b->s->ops->log_read(b->s, 1, 1, 1000000, SIZE_MAX, &b->arena, &all, &count), 0);
    assert_int_equal(count, 20);
    for (uint32_t i = 0; i < 20; i++) {
        for (sum += all[i].len; bytes_max <= sum; bytes_max++) {
            assert_int_equal(b->s->ops->log_read(b->s, 1, 1, 21, bytes_max, &b->arena,
                                                 &records, &count),
                             0);
            assert_int_equal(count, i + 1);
        }
    }
    assert_int_equal(
        b->s->ops->log_read(b->s, 1, 21, 22, 100, &b->arena, &records, &count),
        KV_ENOTFOUND);
}

static void only_the_right_entry_repairs(void **state)
{
    struct fixture *b = *state;
    struct raft_meta meta = {0};
    struct kv_bytes right;
    struct kv_bytes wrong;

    assert_int_equal(append(b, 1, 1, 3), 0);
    wrong = model_record(&meta, 1, 7, 40, 77, &meta); /* Index 1, another payload. */
    assert_int_equal(b->s->ops->log_repair(b->s, 1, 1, wrong), KV_EINVAL);
    meta = (struct raft_meta){0};
    right = model_record(&meta, 1, 7, 40, 0, &meta); /* As append() makes it. */
    assert_int_equal(b->s->ops->log_repair(b->s, 1, 1, right), 0);
    assert_int_equal(b->s->ops->log_repair(b->s, 1, 2, right), KV_EINVAL);
    assert_int_equal(b->s->ops->log_repair(b->s, 1, 4, right), KV_EINVAL);
    kv_mem_free((void *)(uintptr_t)right.data);
    kv_mem_free((void *)(uintptr_t)wrong.data);
}

/* Not one that is compacted or not there yet, though it fits its neighbours. */
static void only_an_entry_of_the_log_repairs(void **state)
{
    static const raft_index bases[] = {0, 6, 10};
    struct fixture *b = *state;
    struct kv_bytes records[12];
    struct raft_meta meta = {0};

    assert_int_equal(append(b, 1, 1, 10), 0);
    for (uint32_t i = 1; i <= 11; i++) { /* As append() makes them, and one more. */
        records[i] = model_record(&meta, 1, 7, 40, i - 1, &meta);
    }
    for (size_t k = 0; k < KV_ARRAY_COUNT(bases); k++) {
        if (bases[k] > 0) {
            struct raft_base to = base_at(b, 1, bases[k]);

            assert_int_equal(log_reset(b, 1, &to), 0);
        }
        for (raft_index i = 1; i <= 11; i++) {
            assert_int_equal(b->s->ops->log_repair(b->s, 1, i, records[i]),
                             i > bases[k] && i <= 10 ? 0 : KV_EINVAL);
        }
    }
    for (uint32_t i = 1; i <= 11; i++) {
        kv_mem_free((void *)(uintptr_t)records[i].data);
    }
}

/* ---- everything at once, against the model ---- */

static void model_run(bool in_memory, uint64_t seed, int steps)
{
    struct store_model m;
    struct fixture b;

    fixture_open(&b, in_memory);
    model_init(&m, b.s, seed);
    for (int i = 1; i <= steps; i++) {
        model_step(&m);
        if (i % 40 == 0) {
            model_check(&m);
        }
        if (i % 100 == 0) {
            assert_int_equal(fixture_reopen(&b), 0);
            model_reopened(&m, b.s);
            model_check(&m);
        }
    }
    model_check(&m);
    model_close(&m);
    fixture_close(&b);
}

static void memory_equals_a_naive_store(void **unused)
{
    (void)unused;
    for (uint64_t seed = 100; seed < 130; seed++) {
        model_run(true, seed, 400);
    }
}

static void lmdb_equals_a_naive_store(void **unused)
{
    (void)unused;
    for (uint64_t seed = 200; seed < 206; seed++) {
        model_run(false, seed, 400);
    }
}

/* Both stores do the same verbs: what can be read of them is the same. */
static void both_stores_print_the_same(void **unused)
{
    struct store_model memory;
    struct store_model lmdb;
    struct fixture a;
    struct fixture b;

    (void)unused;
    fixture_open(&a, true);
    fixture_open(&b, false);
    model_init(&memory, a.s, 5);
    model_init(&lmdb, b.s, 5);
    for (int i = 0; i < 300; i++) {
        model_step(&memory);
        model_step(&lmdb);
        if (i % 30 == 0) {
            assert_int_equal(model_print_log(a.s), model_print_log(b.s));
            assert_int_equal(model_print_state(a.s), model_print_state(b.s));
        }
    }
    model_close(&memory);
    model_close(&lmdb);
    fixture_close(&a);
    fixture_close(&b);
}

/* ---- groups ---- */

/* One more than fits. Its log is empty, as of any group that was never written. */
static void a_group_beyond_the_last_is_refused(void **state)
{
    const group_id beyond = STORE_DIR_GROUPS;
    struct fixture *b = *state;
    const struct store_ops *ops = b->s->ops;
    struct raft_snapshot snap = {.id = 7, .bytes = 10};
    struct raft_chunk chunk = {.snapshot_id = 7, .len = 3, .data = kv_bytes_str("abc")};
    struct raft_meta last = {0};
    struct kv_bytes record = model_record(&last, 1, 1, 5, 1, &last);
    struct state_meta meta = {.applied = {.pos = {1, 1}}};
    struct state_meta loaded = {.rows_count = STATE_ROWS_DROPPED};
    struct log_state head;
    struct row row, *rows;
    uint64_t offset;
    uint32_t count;
    uint8_t byte;

    assert_int_equal(append(b, beyond, 1, 1), KV_EINVAL);
    assert_int_equal(ops->log_load(b->s, beyond, &head), 0);
    assert_int_equal(head.last.pos.index, 0);
    assert_int_equal(ops->log_repair(b->s, beyond, 1, record), KV_EINVAL);
    assert_int_equal(ops->state_load(b->s, beyond, &loaded), KV_EINVAL);
    assert_int_equal(loaded.rows_count, 0);
    assert_int_equal(
        ops->state_get(b->s, beyond, ROW_KV, kv_bytes_str("k"), &b->arena, &row),
        KV_EINVAL);
    assert_int_equal(ops->state_range(b->s,
                                      &(struct store_span){.group = beyond,
                                                           .kind = ROW_KV,
                                                           .rows_max = 1,
                                                           .bytes_max = SIZE_MAX},
                                      &b->arena, &rows, &count),
                     KV_EINVAL);
    assert_int_equal(ops->checkpoint(b->s, beyond, &meta, NULL, 0), KV_EINVAL);
    assert_int_equal(ops->state_drop(b->s, beyond), KV_EINVAL);
    assert_int_equal(ops->snapshot_make(b->s, beyond, &snap), KV_EINVAL);
    assert_int_equal(ops->snapshot_read(b->s, beyond, 7, 0, 1, &byte), KV_ENOTFOUND);
    assert_int_equal(ops->chunk_store(b->s, beyond, &snap, &chunk), KV_EINVAL);
    assert_int_equal(ops->chunk_offset(b->s, beyond, 7, &offset), KV_EINVAL);
    kv_mem_free((void *)(uintptr_t)record.data);
}

/* ---- snapshots ---- */

/* A group with rows that were checkpointed at index 30. */
static void fill(struct fixture *b, group_id group, uint32_t rows_count,
                 size_t value_bytes)
{
    struct state *st;
    struct state_frozen frozen;
    struct raft_base base;
    uint8_t *value = arena_zalloc(&b->arena, value_bytes);
    struct raft_config config = {
        .voters_count = 3, .voters = {1, 2, 3}, .learners_count = 1, .learners = {9}};

    assert_int_equal(append(b, group, 2, 30), 0);
    assert_int_equal(state_open(b->s, group, 64 << 20, &st), 0);
    for (uint32_t i = 0; i < rows_count; i++) {
        char key[32];
        struct row row = {.kind = ROW_KV, .slot = (uint16_t)(i % 16384), .rev = i + 1};

        snprintf(key, sizeof key, "key-%06u", i);
        row.key = kv_bytes_str(key);
        row.value = kv_bytes(value, i % (value_bytes + 1));
        assert_int_equal(state_put(st, &row), 0);
    }
    base = base_at(b, group, 30);
    state_applied(st, &base, &config, 4);
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(b->s->ops->checkpoint(b->s, group, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
    state_close(st);
}

/* The same with these rows, checkpointed at index 1. */
static void fill_with(struct fixture *b, group_id group, const struct row *rows,
                      size_t rows_count)
{
    struct raft_config config = {.voters_count = 1, .voters = {1}};
    struct state_frozen frozen;
    struct raft_base base;
    struct state *st;

    assert_int_equal(append(b, group, 1, 1), 0);
    assert_int_equal(state_open(b->s, group, 64 << 20, &st), 0);
    for (size_t i = 0; i < rows_count; i++) {
        assert_int_equal(state_put(st, &rows[i]), 0);
    }
    base = base_at(b, group, 1);
    state_applied(st, &base, &config, 1);
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_int_equal(b->s->ops->checkpoint(b->s, group, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
    state_close(st);
}

/* Keys of every size that there can be, but one; and one size beyond. */
static void a_key_of_any_size_is_found(void **state)
{
    struct fixture *b = *state;
    uint8_t key[ROW_KEY_BYTES_MAX + 1];
    const size_t missing = 100;
    struct row rows[ROW_KEY_BYTES_MAX];
    uint32_t count = 0;

    memset(key, 'k', sizeof key);
    for (size_t len = 1; len <= ROW_KEY_BYTES_MAX; len++) {
        if (len != missing) {
            rows[count++] =
                (struct row){.kind = ROW_KV, .rev = len, .key = kv_bytes(key, len)};
        }
    }
    fill_with(b, 1, rows, count);
    for (size_t len = 0; len <= sizeof key; len++) {
        bool exists = len > 0 && len != missing && len <= ROW_KEY_BYTES_MAX;
        struct row row = {0};

        assert_int_equal(
            b->s->ops->state_get(b->s, 1, ROW_KV, kv_bytes(key, len), &b->arena, &row),
            exists ? 0 : KV_ENOTFOUND);
        assert_int_equal(row.rev, exists ? len : 0);
    }
}

/* Sends up to `limit` bytes in chunks of `chunk_bytes`. Returns the last code. */
static int transfer(struct fixture *from, struct fixture *to, group_id group,
                    const struct raft_snapshot *snap, uint32_t chunk_bytes,
                    uint64_t limit)
{
    uint64_t offset;

    assert_int_equal(to->s->ops->chunk_offset(to->s, group, snap->id, &offset), 0);
    while (offset < snap->bytes && offset < limit) {
        uint32_t len = (uint32_t)KV_MIN((uint64_t)chunk_bytes, snap->bytes - offset);
        uint8_t *data = kv_mem_zalloc(len);
        struct raft_chunk chunk = {.snapshot_id = snap->id,
                                   .offset = offset,
                                   .len = len,
                                   .done = offset + len == snap->bytes,
                                   .data = kv_bytes(data, len)};
        int rc;

        assert_int_equal(
            from->s->ops->snapshot_read(from->s, group, snap->id, offset, len, data),
            0);
        rc = to->s->ops->chunk_store(to->s, group, snap, &chunk);
        kv_mem_free(data);
        if (rc != 0) {
            return rc;
        }
        offset += len;
    }
    return 0;
}

static void same_rows(struct fixture *a, struct fixture *b, group_id group,
                      uint32_t rows_count)
{
    struct state_meta ma;
    struct state_meta mb;
    struct row *ra;
    struct row *rb;
    uint32_t na;
    uint32_t nb;

    assert_int_equal(a->s->ops->state_load(a->s, group, &ma), 0);
    assert_int_equal(b->s->ops->state_load(b->s, group, &mb), 0);
    assert_int_equal(ma.applied.hash, mb.applied.hash);
    assert_int_equal(ma.applied.pos.index, mb.applied.pos.index);
    assert_int_equal(ma.state_hash, mb.state_hash);
    assert_int_equal(ma.rows_count, mb.rows_count);
    assert_int_equal(ma.rows_bytes, mb.rows_bytes);
    assert_int_equal(a->s->ops->state_range(a->s,
                                            &(struct store_span){.group = group,
                                                                 .kind = ROW_KV,
                                                                 .rows_max = UINT32_MAX,
                                                                 .bytes_max = SIZE_MAX},
                                            &a->arena, &ra, &na),
                     0);
    assert_int_equal(b->s->ops->state_range(b->s,
                                            &(struct store_span){.group = group,
                                                                 .kind = ROW_KV,
                                                                 .rows_max = UINT32_MAX,
                                                                 .bytes_max = SIZE_MAX},
                                            &b->arena, &rb, &nb),
                     0);
    assert_int_equal(na, rows_count);
    assert_int_equal(nb, rows_count);
    for (uint32_t i = 0; i < na; i++) {
        assert_int_equal(row_hash(&ra[i]), row_hash(&rb[i]));
    }
    arena_reset(&a->arena);
    arena_reset(&b->arena);
}

/* The same directory for one group less: what was received for it goes, and its log is
 * not forgotten. */
static void a_group_that_fits_no_more_is_not_ignored(void **state)
{
    const group_id last = STORE_DIR_GROUPS - 1;
    struct fixture *b = *state;
    struct store_options o = {
        .dir = b->dir, .map_bytes = 64 << 20, .reserve_bytes = 64 << 10};
    struct raft_snapshot snap;
    char text[300];
    struct fixture from;

    o.groups_max = last;
    fixture_open(&from, true);
    fill(&from, last, 10, 10);
    assert_int_equal(store_dir_snapshot(from.s, last, &snap), 0);
    assert_int_equal(transfer(&from, b, last, &snap, 1000, UINT64_MAX), 0);
    b->s->ops->close(b->s);
    assert_int_equal(store_dir_open_as(&o, &b->s, text, sizeof text), 0);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(append(b, last, 1, 1), 0);
    b->s->ops->close(b->s);
    assert_int_equal(store_dir_open_as(&o, &b->s, text, sizeof text), KV_EFORMAT);
    assert_non_null(strstr(text, "more groups"));
    assert_int_equal(store_dir_open(b->dir, &b->s), 0);
    fixture_close(&from);
}

#ifdef KV_FAILPOINTS
/* Nobody would look for it: the next snapshot has another name. */
static void a_first_chunk_that_fails_leaves_no_file(void **state)
{
    struct raft_snapshot snap;
    struct fixture from, to;

    (void)state;
    fixture_open(&to, false);
    for (uint32_t rows = 10; rows <= 20; rows += 10) {
        fixture_open(&from, false);
        fill(&from, 2, rows, 500);
        assert_int_equal(store_dir_snapshot(from.s, 2, &snap), 0);
        assert_true(failpoint_arm("chunk_sync=nospace"));
        assert_int_equal(transfer(&from, &to, 2, &snap, 1000, UINT64_MAX), KV_ENOSPACE);
        fixture_close(&from);
    }
    fixture_close(&to); /* Two files of a group would be told. */
}
#endif

static void snapshot_travels(bool from_memory, bool to_memory)
{
    struct raft_snapshot snap;
    struct raft_snapshot again;
    struct log_state head;
    struct state_meta meta;
    struct fixture from;
    struct fixture to;

    fixture_open(&from, from_memory);
    fixture_open(&to, to_memory);
    fill(&from, 2, 3000, 500);
    fill(&to, 1, 10, 10); /* Neighbours that must not be touched. */
    fill(&to, 3, 10, 10);
    assert_int_equal(store_dir_snapshot(from.s, 2, &snap), 0);
    assert_int_equal(store_dir_snapshot(from.s, 2, &again), 0);
    assert_int_equal(snap.id, again.id);
    assert_int_equal(transfer(&from, &to, 2, &snap, 10000, snap.bytes / 2), 0);
    if (!to_memory) { /* Goes on where whole frames ended. */
        assert_int_equal(fixture_reopen(&to), 0);
    }
    assert_int_equal(store_dir_install(to.s, 2, &snap),
                     KV_EDAMAGED); /* Not complete. */
    assert_int_equal(transfer(&from, &to, 2, &snap, 70000, UINT64_MAX), 0);
    assert_int_equal(store_dir_install(to.s, 2, &snap), 0);
    assert_int_equal(to.s->ops->state_load(to.s, 2, &meta), 0);
    assert_true(meta.mark);
    assert_int_equal(meta.config.voters_count, 3);
    assert_int_equal(meta.config_index, 4);
    same_rows(&from, &to, 2, 3000);

    /* The process dies here: opening finishes the reset. */
    assert_int_equal(fixture_reopen(&to), 0);
    assert_int_equal(to.s->ops->state_load(to.s, 2, &meta), 0);
    assert_false(meta.mark);
    assert_int_equal(to.s->ops->log_load(to.s, 2, &head), 0);
    assert_int_equal(head.base.pos.index, 30);
    assert_int_equal(head.last.pos.index, 30);
    same_rows(&from, &to, 2, 3000);

    /* Once more over what is there; the old rows are swept. */
    assert_int_equal(transfer(&from, &to, 2, &snap, 70000, UINT64_MAX), 0);
    assert_int_equal(store_dir_install(to.s, 2, &snap), 0);
    same_rows(&from, &to, 2, 3000);
    assert_int_equal(to.s->ops->mark_clear(to.s, 2), 0);
    sweep_all(to.s);
    same_rows(&from, &to, 2, 3000);
    assert_int_equal(to.s->ops->state_load(to.s, 1, &meta), 0);
    assert_int_equal(meta.rows_count, 10);
    fixture_close(&from);
    fixture_close(&to);
}

static void snapshots_travel_between_all_stores(void **unused)
{
    (void)unused;
    snapshot_travels(false, false);
    snapshot_travels(true, true);
    snapshot_travels(true, false);
    snapshot_travels(false, true);
}

/* Values of the least and the greatest size, and around the one that just fits into the
 * memory that a snapshot is written through. */
static void a_row_of_any_size_travels(void **state)
{
    static const uint8_t value[KV_VALUE_BYTES_MAX];
    struct row rows[] = {
        {.kind = ROW_KV, .key = kv_bytes_str("a")},
        {.kind = ROW_KV, .key = kv_bytes_str("b")},
        {.kind = ROW_KV, .key = kv_bytes_str("c")},
        {.kind = ROW_KV, .key = kv_bytes_str("d")},
        {.kind = ROW_KV, .key = kv_bytes_str("e")},
        {.kind = ROW_KV, .key = kv_bytes_str("f")},
    };
    const size_t fits = SNAP_BUFFER_BYTES - snapshot_row_bytes(&rows[0]);
    const size_t lens[] = {fits, 1, fits + 1, fits - 1, sizeof value, 0};
    struct fixture *b = *state;
    struct raft_snapshot snap;
    struct fixture to;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rows[i].value = kv_bytes(value, lens[i]);
    }
    fixture_open(&to, false);
    fill_with(b, 1, rows, KV_ARRAY_COUNT(rows));
    assert_int_equal(store_dir_snapshot(b->s, 1, &snap), 0);
    assert_int_equal(
        transfer(b, &to, 1, &snap, KV_SNAPSHOT_CHUNK_BYTES_MAX, UINT64_MAX), 0);
    assert_int_equal(store_dir_install(to.s, 1, &snap), 0);
    same_rows(b, &to, 1, KV_ARRAY_COUNT(rows));
    fixture_close(&to);
}

/* A replica that has old rows and an old log. */
static void an_old_state_is_replaced_as_a_whole(void **state)
{
    struct fixture *b = *state;
    struct fixture from;
    struct raft_snapshot snap;
    struct row row;

    fixture_open(&from, true);
    fill(&from, 2, 50, 10);
    fill(b, 2, 400, 30); /* The same index, other rows. */
    assert_int_equal(store_dir_snapshot(from.s, 2, &snap), 0);
    assert_int_equal(transfer(&from, b, 2, &snap, 1000, UINT64_MAX), 0);
    assert_int_equal(store_dir_install(b->s, 2, &snap), 0);
    same_rows(&from, b, 2, 50);
    assert_int_equal(b->s->ops->state_get(b->s, 2, ROW_KV, kv_bytes_str("key-000100"),
                                          &b->arena, &row),
                     KV_ENOTFOUND);
    fixture_close(&from);
}

/* Its log stays. It comes back by a snapshot, and may go again. */
static void a_state_that_was_dropped_waits_for_a_snapshot(void **state)
{
    struct fixture *b = *state;
    struct fixture from;
    struct raft_snapshot snap;
    struct state_meta meta;
    struct log_state log;
    struct row row;

    assert_int_equal(b->s->ops->state_drop(b->s, 2), KV_ENOTFOUND);
    fixture_open(&from, true);
    fill(&from, 2, 50, 10);
    fill(b, 2, 400, 30);
    assert_int_equal(store_dir_snapshot(from.s, 2, &snap), 0);
    for (int round = 0; round < 2; round++) {
        assert_int_equal(b->s->ops->state_drop(b->s, 2), 0);
        for (int opened = 0; opened < 2; opened++) {
            assert_int_equal(b->s->ops->state_load(b->s, 2, &meta), KV_EDAMAGED);
            assert_int_equal(meta.applied.pos.index, 30);
            assert_int_not_equal(b->s->ops->state_get(b->s, 2, ROW_KV,
                                                      kv_bytes_str("key-000001"),
                                                      &b->arena, &row),
                                 0);
            assert_int_equal(b->s->ops->log_load(b->s, 2, &log), 0);
            assert_int_equal(log.last.pos.index, 30);
            assert_int_equal(fixture_reopen(b), 0);
        }
        assert_int_equal(transfer(&from, b, 2, &snap, 1000, UINT64_MAX), 0);
        assert_int_equal(store_dir_install(b->s, 2, &snap), 0);
        same_rows(&from, b, 2, 50);
    }
    fixture_close(&from);
}

/* The bits of `how` flush the old log into LMDB, and interrupt the deletion. */
static void a_cleared_group_keeps_only_its_term_and_vote(void **state)
{
    struct fixture *b = *state;

    for (group_id how = 0; how < 4; how++) {
        struct raft_base base;
        struct log_write w = {.group = how,
                              .store_hard = true,
                              .term = 7,
                              .vote = 3,
                              .compact_to = &base};
        const char *reason;
        struct state_meta meta;
        struct row row;

        fill(b, how, 40, 10);
        base = base_at(b, how, 10);
        assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
        assert_true((how & 1) == 0 || b->disk != NULL || store_dir_flush(b->s) == 0);
        if ((how & 2) != 0) {
            assert_int_equal(b->s->ops->state_clear(b->s, how), 0);
            assert_int_equal(fixture_reopen(b), 0);
            assert_int_equal(recover_group(b->s, how, &reason), 0);
        } else {
            assert_int_equal(recover_clear(b->s, how), 0);
        }
        assert_int_equal(append(b, how, 5, 20), 0);
        for (int opened = 0; opened < 3; opened++) {
            struct log_state log = head_of(b->s, how);

            assert_true(log.term == 7 && log.vote == 3 && log.commit_hint == 0);
            assert_true(log.base.pos.index == 0 && log.last.pos.index == 20);
            for (raft_index i = 1; i <= 20; i++) {
                assert_int_equal(base_at(b, how, i).pos.term, 5);
            }
            assert_int_equal(b->s->ops->state_load(b->s, how, &meta), 0);
            assert_true(meta.applied.pos.index == 0 && !meta.mark);
            assert_int_equal(b->s->ops->state_get(b->s, how, ROW_KV,
                                                  kv_bytes_str("key-000001"), &b->arena,
                                                  &row),
                             KV_ENOTFOUND);
            assert_true(opened == 0 || b->disk != NULL || store_dir_flush(b->s) == 0);
            sweep_all(b->s);
            assert_int_equal(fixture_reopen(b), 0);
        }
    }
}

/* As after a rescue where nobody has anything of the group any more. */
static void a_state_that_was_dropped_can_begin_empty(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta, empty = {.config = {.voters_count = 1, .voters = {1}}};

    fill(b, 2, 40, 10);
    assert_int_equal(b->s->ops->state_drop(b->s, 2), 0);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(b->s->ops->state_load(b->s, 2, &meta), KV_EDAMAGED);
    empty.applied = meta.applied;
    assert_int_equal(b->s->ops->checkpoint(b->s, 2, &empty, NULL, 0), 0);
    for (int opens = 0; opens < 2; opens++) {
        assert_int_equal(b->s->ops->state_load(b->s, 2, &meta), 0);
        assert_int_equal(meta.rows_count, 0);
        assert_int_equal(meta.applied.pos.index, 30);
        assert_int_equal(fixture_reopen(b), 0);
    }
}

/* Between the steps the group is written and the sweeper comes by. */
static void a_snapshot_in_steps_is_of_one_moment(void **state)
{
    struct fixture *b = *state;
    struct fixture want;
    struct fixture to;
    struct raft_snapshot snap;
    uint32_t steps = 0;
    int rc;

    fixture_open(&want, true);
    fixture_open(&to, true);
    fill(&want, 2, 400, 500);
    fill(b, 2, 400, 500);
    while ((rc = b->s->ops->snapshot_make(b->s, 2, &snap)) == KV_EAGAIN) {
        steps++;
        fill(b, 2, 400 + steps, 20);
        sweep_all(b->s);
    }
    assert_int_equal(rc, 0);
    assert_true(steps > 4);
    assert_int_equal(transfer(b, &to, 2, &snap, 10000, UINT64_MAX), 0);
    assert_int_equal(store_dir_install(to.s, 2, &snap), 0);
    same_rows(&want, &to, 2, 400);
    fixture_close(&want);
    fixture_close(&to);
}

static void the_next_snapshot_takes_the_place_of_the_last(void **state)
{
    struct fixture *b = *state;
    struct raft_snapshot first;
    struct raft_snapshot next;

    fill(b, 2, 40, 20);
    assert_int_equal(store_dir_snapshot(b->s, 2, &first), 0);
    fill(b, 2, 50, 20);
    assert_int_equal(store_dir_snapshot(b->s, 2, &next), 0);
    assert_true(first.id != next.id);
    assert_null(store_dir_stray(b->dir));
}

static void an_install_in_steps_is_not_swept_away(void **state)
{
    struct fixture *b = *state;
    struct fixture from;
    struct raft_snapshot snap;
    uint32_t steps = 0;
    int rc;

    fixture_open(&from, true);
    fill(&from, 2, 400, 500);
    assert_int_equal(store_dir_snapshot(from.s, 2, &snap), 0);
    assert_int_equal(transfer(&from, b, 2, &snap, 10000, UINT64_MAX), 0);
    while ((rc = b->s->ops->install(b->s, 2, &snap)) == KV_EAGAIN) {
        steps++;
        fill(b, 1, 10 * steps, 20);
        sweep_all(b->s);
    }
    assert_int_equal(rc, 0);
    assert_true(steps > 8);
    same_rows(&from, b, 2, 400);
    fixture_close(&from);
}

/* Closing ends what is under way; the next process begins again, perhaps with another
 * snapshot, of which the rows that were written already are no part. */
static void steps_under_way_end_with_the_store(void **state)
{
    struct fixture *b = *state;
    struct raft_snapshot made;

    fill(b, 1, 400, 500);
    for (group_id group = 0; group < 4; group += 2) {
        for (uint32_t rows = 400; rows > 0; rows -= 200) {
            struct raft_snapshot snap;
            struct fixture from;

            fixture_open(&from, true);
            fill(&from, group, rows, 500);
            assert_int_equal(store_dir_snapshot(from.s, group, &snap), 0);
            assert_int_equal(transfer(&from, b, group, &snap, 10000, UINT64_MAX), 0);
            if (rows == 400) {
                assert_int_equal(b->s->ops->snapshot_make(b->s, 1, &made), KV_EAGAIN);
                for (int i = 0; i < 15; i++) {
                    assert_int_equal(b->s->ops->install(b->s, group, &snap), KV_EAGAIN);
                }
                assert_int_equal(fixture_reopen(b), 0);
                assert_int_equal(store_dir_snapshot(b->s, 1, &made), 0);
            } else {
                assert_int_equal(store_dir_install(b->s, group, &snap), 0);
                same_rows(&from, b, group, rows);
            }
            fixture_close(&from);
        }
    }
}

static void chunks_must_follow_each_other(void **state)
{
    struct fixture *b = *state;
    struct raft_snapshot snap = {.id = 7, .bytes = 100};
    uint8_t data[60] = {0};
    struct raft_chunk c = {.snapshot_id = 7, .len = 60, .data = kv_bytes(data, 60)};
    uint64_t offset;

    c.offset = 10;
    assert_int_equal(b->s->ops->chunk_store(b->s, 1, &snap, &c), KV_EINVAL);
    c.offset = 0;
    assert_int_equal(b->s->ops->chunk_store(b->s, 1, &snap, &c), 0);
    assert_int_equal(b->s->ops->chunk_offset(b->s, 1, 7, &offset), 0);
    assert_int_equal(offset, 60);
    assert_int_equal(b->s->ops->chunk_offset(b->s, 1, 8, &offset), 0);
    assert_int_equal(offset, 0);
    c.offset = 60; /* 120 bytes of 100. */
    assert_int_equal(b->s->ops->chunk_store(b->s, 1, &snap, &c), KV_EINVAL);
    c.len = 40;
    c.data.len = 40;
    assert_int_equal(b->s->ops->chunk_store(b->s, 1, &snap, &c), 0);
    assert_int_equal(store_dir_install(b->s, 1, &snap), KV_EDAMAGED);
    assert_int_equal(b->s->ops->chunk_offset(b->s, 1, 7, &offset), 0);
    assert_int_equal(offset, 0); /* The bad file is gone. */
    c.offset = 0;
    snap.id = 8;
    c.snapshot_id = 8;
    assert_int_equal(b->s->ops->chunk_store(b->s, 1, &snap, &c), 0);
    assert_int_equal(b->s->ops->chunk_offset(b->s, 1, 8, &offset), 0);
    assert_int_equal(offset, 40);
}

/* ---- scrubbing ---- */

static void a_clean_store_scrubs_clean_in_bounded_steps(void **state)
{
    struct fixture *b = *state;
    struct store_scrub scrub = {0};
    int calls = 0;

    fill(b, 0, 300, 100);
    fill(b, 2, 300, 100);
    while (scrub.round < 2) {
        assert_int_equal(b->s->ops->scrub(b->s, 2000, &scrub), 0);
        assert_false(scrub.found);
        assert_true(++calls < 1000);
    }
    assert_true(calls > 20);
    /* It says what it read, and not what it might have read. */
    assert_int_equal(b->s->ops->scrub(b->s, 10 << 20, &scrub), 0);
    assert_int_equal(scrub.round, 3);
    assert_in_range(scrub.bytes, 30000, 100000);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
#ifdef KV_FAILPOINTS
        cmocka_unit_test(a_first_chunk_that_fails_leaves_no_file),
#endif
        ON_BOTH(an_empty_group_is_all_zero),
        ON_BOTH(a_reset_keeps_entries_behind_a_matching_one),
        ON_BOTH(a_reset_drops_everything_when_the_entry_differs),
        ON_BOTH(a_reset_beyond_the_log_empties_it),
        ON_BOTH(reads_are_bounded_by_bytes),
        ON_BOTH(only_the_right_entry_repairs),
        ON_BOTH(only_an_entry_of_the_log_repairs),
        ON_BOTH(a_key_of_any_size_is_found),
        ON_BOTH(a_row_of_any_size_travels),
        ON_BOTH(an_old_state_is_replaced_as_a_whole),
        ON_BOTH(a_state_that_was_dropped_waits_for_a_snapshot),
        ON_BOTH(a_state_that_was_dropped_can_begin_empty),
        ON_BOTH(a_cleared_group_keeps_only_its_term_and_vote),
        ON_BOTH(chunks_must_follow_each_other),
        ON_BOTH(a_clean_store_scrubs_clean_in_bounded_steps),
        ON_LMDB(a_group_beyond_the_last_is_refused),
        ON_LMDB(a_group_that_fits_no_more_is_not_ignored),
        ON_LMDB(a_snapshot_in_steps_is_of_one_moment),
        ON_LMDB(the_next_snapshot_takes_the_place_of_the_last),
        ON_LMDB(an_install_in_steps_is_not_swept_away),
        ON_LMDB(steps_under_way_end_with_the_store),
        cmocka_unit_test(snapshots_travel_between_all_stores),
        cmocka_unit_test(memory_equals_a_naive_store),
        cmocka_unit_test(lmdb_equals_a_naive_store),
        cmocka_unit_test(both_stores_print_the_same),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/store", tests, NULL, NULL);
}
