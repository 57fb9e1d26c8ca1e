/* tests/storage/test_state.c - state.c over the memory store, against naive rows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "storage/row.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/store_model.h"

static void equals_a_naive_store_after_random_steps(void **unused)
{
    (void)unused;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct mem_store *disk;
        struct store_model m;

        assert_int_equal(mem_store_new(seed, &disk), 0);
        model_init(&m, mem_store_base(disk), seed);
        for (int i = 0; i < 600; i++) {
            model_step(&m);
            if (i % 20 == 0) {
                model_check(&m);
            }
            if (i % 150 == 149) { /* The deltas are lost, the rest is not. */
                assert_int_equal(mem_store_reopen(disk), 0);
                model_reopened(&m, mem_store_base(disk));
                model_check(&m);
            }
        }
        model_check(&m);
        model_close(&m);
        mem_store_free(disk);
    }
}

struct fixture {
    struct mem_store *disk;
    struct state *state;
    struct arena arena;
};

static int setup(void **out)
{
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    assert_int_equal(mem_store_new(1, &f->disk), 0);
    assert_int_equal(state_open(mem_store_base(f->disk), 0, 4096, &f->state), 0);
    arena_init(&f->arena, 4096, 0);
    *out = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    arena_close(&f->arena);
    state_close(f->state);
    mem_store_free(f->disk);
    kv_mem_free(f);
    return 0;
}

/* Puts key -> value with an entry in the log, so that a checkpoint may follow. */
static void put(struct fixture *f, const char *key, const char *value)
{
    struct store *s = mem_store_base(f->disk);
    struct log_state head;
    struct raft_meta meta;
    struct kv_bytes record;
    struct log_write w = {.records = &record, .records_count = 1};
    struct raft_base base;
    struct row row = {
        .kind = ROW_KV, .key = kv_bytes_str(key), .value = kv_bytes_str(value)};

    assert_int_equal(s->ops->log_load(s, 0, &head), 0);
    record = model_record(&head.last, 1, 1, 5, 1, &meta);
    w.first_index = meta.pos.index;
    assert_int_equal(s->ops->log_write(s, &w, 1), 0);
    kv_mem_free((void *)(uintptr_t)record.data);
    row.rev = meta.pos.index;
    assert_int_equal(state_put(f->state, &row), 0);
    base = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
    state_applied(f->state, &base, NULL, 0);
}

static void checkpoint(struct fixture *f)
{
    struct store *s = mem_store_base(f->disk);
    struct state_frozen frozen;

    assert_int_equal(state_freeze(f->state, &frozen), 0);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count), 0);
    state_checkpointed(f->state, &frozen.meta);
}

static void value_is(struct fixture *f, const char *key, const char *want)
{
    struct row row;
    int rc = state_get(f->state, ROW_KV, kv_bytes_str(key), &f->arena, &row);

    assert_int_equal(rc, want == NULL ? KV_ENOTFOUND : 0);
    if (want != NULL) {
        assert_true(kv_bytes_equal(row.value, kv_bytes_str(want)));
    }
}

static void newest_source_wins(void **state)
{
    struct fixture *f = *state;
    struct state_frozen frozen;
    bool existed;

    put(f, "a", "store");
    put(f, "b", "store");
    put(f, "c", "store");
    checkpoint(f);
    put(f, "b", "frozen");
    put(f, "c", "frozen");
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    put(f, "c", "active");
    value_is(f, "a", "store");
    value_is(f, "b", "frozen");
    value_is(f, "c", "active");
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("b"), &existed), 0);
    assert_true(existed);
    value_is(f, "b", NULL);
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("b"), &existed), 0);
    assert_false(existed);
}

/* A range may begin with more bytes than any key has. */
static void a_range_begins_anywhere(void **state)
{
    static const uint8_t begin[ROW_BEGIN_BYTES_MAX + 2];
    struct fixture *f = *state;
    const struct kv_bytes end = {0};

    put(f, "a", "1");
    checkpoint(f);
    for (size_t len = 0; len <= sizeof begin; len++) {
        struct kv_bytes next;
        struct row *rows;
        uint32_t count;
        bool more;

        assert_int_equal(state_count(f->state, ROW_KV, kv_bytes(begin, len), end, 10,
                                     &f->arena, &count, &next),
                         0);
        assert_int_equal(count, 1);
        assert_int_equal(state_range(f->state, ROW_KV, kv_bytes(begin, len), end, 10,
                                     1000, &f->arena, &rows, &count, &more),
                         0);
        assert_int_equal(count, 1);
    }
}

/* Another state takes its place in the store, as with an installed snapshot. */
static void a_reloaded_state_looks_anew(void **state)
{
    struct fixture *f = *state;
    struct state *old = f->state;
    bool existed;

    value_is(f, "a", NULL);
    assert_int_equal(state_open(mem_store_base(f->disk), 0, 4096, &f->state), 0);
    put(f, "a", "1");
    checkpoint(f);
    state_close(f->state);
    f->state = old;
    assert_int_equal(state_reload(old), 0);
    assert_int_equal(state_meta_get(old)->rows_count, 1);
    assert_int_equal(state_del(old, ROW_KV, kv_bytes_str("a"), &existed), 0);
    assert_true(existed);
    assert_int_equal(state_meta_get(old)->rows_count, 0);
}

static void sums_are(struct fixture *f, const struct state_meta *want)
{
    const struct state_meta *m = state_meta_get(f->state);

    assert_int_equal(m->state_hash, want->state_hash);
    assert_int_equal(m->rows_count, want->rows_count);
    assert_int_equal(m->rows_bytes, want->rows_bytes);
}

static void state_hash_does_not_depend_on_the_way(void **state)
{
    struct fixture *f = *state;
    struct state_meta before;
    bool existed;

    put(f, "a", "1");
    before = *state_meta_get(f->state);
    put(f, "x", "2");
    checkpoint(f);
    put(f, "x", "3");
    assert_int_not_equal(state_meta_get(f->state)->state_hash, before.state_hash);
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("x"), &existed), 0);
    assert_true(existed);
    checkpoint(f);
    sums_are(f, &before);
}

/* What a blind write replaces is counted until a checkpoint meets it: also one that
 * fails first, and with newer writes of the same key behind it. */
static void a_checkpoint_settles_what_blind_writes_replaced(void **state)
{
    struct fixture *f = *state;
    struct store *s = mem_store_base(f->disk);
    struct state_frozen frozen;
    struct state_meta want;

    put(f, "a", "new");
    put(f, "b", "newest");
    want = *state_meta_get(f->state);
    checkpoint(f);
    put(f, "b", "older");
    put(f, "a", "old");
    checkpoint(f);

    put(f, "a", "new");
    put(f, "b", "newer");
    assert_int_equal(state_meta_get(f->state)->rows_count, 4);
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    put(f, "b", "newest"); /* Not blind: the frozen row is at hand. */
    assert_int_equal(state_meta_get(f->state)->rows_count, 4);
    mem_store_fail(f->disk, 1, KV_ENOSPACE, false);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count),
        KV_ENOSPACE);
    assert_int_equal(frozen.meta.rows_count, 4);
    state_checkpointed(f->state, NULL);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count), 0);
    assert_int_equal(frozen.meta.rows_count, 2);
    state_checkpointed(f->state, &frozen.meta);
    assert_int_equal(state_meta_get(f->state)->rows_count, 2);
    checkpoint(f);
    assert_int_equal(state_meta_get(f->state)->rows_bytes, want.rows_bytes);
}

/* Replicas compare it: the same changes give the same, whatever was read in between. */
static void the_hash_over_changes_does_not_depend_on_reads(void **state)
{
    struct fixture *f = *state;
    uint64_t hashes[2];
    bool existed;

    for (int round = 0; round < 2; round++) {
        struct state *st;

        assert_int_equal(state_open(mem_store_base(f->disk), 1, 4096, &st), 0);
        for (int i = 0; i < 4; i++) {
            struct row row = {.kind = ROW_KV,
                              .rev = (uint64_t)i + 2,
                              .key = kv_bytes_str(i % 2 == 0 ? "a" : "b"),
                              .value = kv_bytes_str(i < 3 ? "1" : "2")};

            assert_int_equal(state_put(st, &row), 0);
            if (round == 1) {
                struct row found;

                assert_int_equal(state_get(st, ROW_KV, row.key, &f->arena, &found), 0);
            }
        }
        assert_int_equal(state_del(st, ROW_KV, kv_bytes_str("c"), &existed), 0);
        hashes[round] = state_meta_get(st)->changes_hash;
        assert_int_equal(state_del(st, ROW_KV, kv_bytes_str("a"), &existed), 0);
        assert_true(hashes[round] != state_meta_get(st)->changes_hash);
        state_close(st);
    }
    assert_int_equal(hashes[0], hashes[1]);
}

static void a_failed_checkpoint_stays_frozen_and_can_be_tried_again(void **state)
{
    struct fixture *f = *state;
    struct store *s = mem_store_base(f->disk);
    struct state_frozen frozen;
    struct state_meta meta;

    put(f, "a", "1");
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    mem_store_fail(f->disk, 1, KV_ENOSPACE, false);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count),
        KV_ENOSPACE);
    state_checkpointed(f->state, NULL);
    put(f, "b", "2");
    value_is(f, "a", "1");
    assert_int_equal(state_checkpoint_base(f->state)->pos.index, 0);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count), 0);
    state_checkpointed(f->state, &frozen.meta);
    assert_int_equal(state_checkpoint_base(f->state)->pos.index, 1);
    assert_int_equal(s->ops->state_load(s, 0, &meta), 0);
    assert_int_equal(meta.rows_count, 1);
    value_is(f, "a", "1");
    value_is(f, "b", "2");
}

static void is_full_only_while_one_delta_is_frozen(void **state)
{
    struct fixture *f = *state;
    struct state_frozen frozen;

    assert_false(state_full(f->state));
    for (int i = 0; i < 300; i++) {
        put(f, "k", "a value");
        put(f, i % 2 == 0 ? "kk" : "a rather long key that takes room", "a value");
    }
    assert_false(state_full(f->state));
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    assert_false(state_full(f->state));
    for (int c = 'a'; c <= 'z'; c++) {
        char key[2] = {(char)c, 0};

        put(f, key,
            "a value that is a little longer, 26 of them pass the bound of four "
            "kilobytes easily; padding padding padding padding padding padding");
    }
    assert_true(state_full(f->state));
    state_checkpointed(f->state, &frozen.meta);
    assert_false(state_full(f->state));
}

/* One commit of LMDB takes so many pages, however small the rows are. */
static void many_small_rows_are_due_as_well(void **state)
{
    struct fixture *f = *state;
    struct state *st;
    char key[16];

    assert_int_equal(
        state_open(mem_store_base(f->disk), 1, (size_t)256 * 1024 * 1024, &st), 0);
    for (int i = 0; i < 130000; i++) {
        struct row row = {.kind = ROW_KV};

        assert_int_equal(state_is_due(st), i >= 100000);
        assert_true(state_has_room(st));
        snprintf(key, sizeof key, "%d", i);
        row.key = kv_bytes_str(key);
        assert_int_equal(state_put(st, &row), 0);
    }
    assert_false(state_has_room(st));
    state_close(st);
}

static void a_checkpoint_has_memory_for_a_page_per_row(void **state)
{
    struct state_budget budget = {.commit_bytes_max = 1 << 20, .page_bytes = 1 << 16};
    static const uint8_t value[1 << 20];
    struct fixture *f = *state;
    struct state_frozen frozen;
    struct row row = {.kind = ROW_KV};
    struct state *st;
    char key[16];

    assert_int_equal(state_open(mem_store_base(f->disk), 1, 16 << 20, &st), 0);
    state_share(st, &budget);
    for (int i = 0; i < 16; i++) {
        assert_int_equal(state_is_due(st), i >= 12);
        assert_true(state_has_room(st));
        snprintf(key, sizeof key, "%d", i);
        row.key = kv_bytes_str(key);
        assert_int_equal(state_put(st, &row), 0);
    }
    assert_false(state_has_room(st));
    assert_int_equal(state_freeze(st, &frozen), 0);
    assert_true(state_has_room(st));
    row.value = kv_bytes(value, sizeof value);
    assert_int_equal(state_put(st, &row), 0);
    assert_false(state_has_room(st));
    assert_false(state_full(st)); /* Writes wait, and are not refused. */
    state_close(st);
}

static void reports_a_damaged_row(void **state)
{
    struct fixture *f = *state;
    struct store *s = mem_store_base(f->disk);
    struct row row = {.kind = ROW_KV, .key = kv_bytes_str("a")};
    struct state_frozen frozen;
    bool existed;

    put(f, "a", "1");
    checkpoint(f);
    assert_true(mem_store_flip_row(f->disk, 0, ROW_KV, kv_bytes_str("a"), 3));
    assert_int_equal(state_get(f->state, ROW_KV, row.key, &f->arena, &row),
                     KV_EDAMAGED);
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("a"), &existed),
                     KV_EDAMAGED);
    /* A blind write does not see it. Nor can the sums do without it. */
    put(f, "a", "2");
    value_is(f, "a", "2");
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count),
        KV_EDAMAGED);
}

/* A look and the change behind it: the second one does not ask the store again, which
 * the store shows by being damaged in between. */
static void a_change_asks_the_store_once_after_a_look(void **state)
{
    struct fixture *f = *state;
    struct row record = {.kind = ROW_RECEIPT, .key = kv_bytes_str("r"), .rev = 9};
    struct row found;
    uint64_t hash;
    bool existed;

    put(f, "a", "1");
    hash = state_meta_get(f->state)->state_hash;
    assert_int_equal(state_put(f->state, &record), 0);
    checkpoint(f);
    assert_int_equal(state_get(f->state, ROW_RECEIPT, record.key, &f->arena, &found),
                     0);
    value_is(f, "b", NULL);
    assert_true(mem_store_flip_row(f->disk, 0, ROW_RECEIPT, record.key, 3));
    assert_int_equal(state_del(f->state, ROW_RECEIPT, record.key, &existed), 0);
    assert_true(existed);
    assert_int_equal(state_meta_get(f->state)->state_hash, hash);
    assert_int_equal(state_meta_get(f->state)->rows_count, 1);
    put(f, "b", "2");
    assert_int_equal(state_meta_get(f->state)->rows_count, 2);
}

/* One row is only in the store, which is then damaged; one is replaced after the range,
 * and one is only in the delta. */
static void rows_of_a_range_are_deleted_without_the_store(void **state)
{
    struct fixture *f = *state;
    struct row *rows;
    uint32_t count;
    bool more;

    put(f, "a", "1");
    put(f, "b", "2");
    checkpoint(f);
    put(f, "c", "3");
    assert_int_equal(state_range(f->state, ROW_KV, kv_bytes(NULL, 0), kv_bytes(NULL, 0),
                                 10, 4096, &f->arena, &rows, &count, &more),
                     0);
    assert_int_equal(count, 3);
    put(f, "b", "longer");
    assert_true(mem_store_flip_row(f->disk, 0, ROW_KV, rows[0].key, 3));
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(state_del_found(f->state, &rows[i]), 0);
    }
    assert_true(mem_store_flip_row(f->disk, 0, ROW_KV, rows[0].key, 3));
    checkpoint(f);
    value_is(f, "a", NULL);
    value_is(f, "b", NULL);
    value_is(f, "c", NULL);
    assert_int_equal(state_meta_get(f->state)->state_hash, 0);
    assert_int_equal(state_meta_get(f->state)->rows_count, 0);
    assert_int_equal(state_meta_get(f->state)->rows_bytes, 0);
}

static void a_read_finds_what_a_get_finds(void **state)
{
    struct fixture *f = *state;
    struct row row;
    bool existed;

    put(f, "stored", "1");
    put(f, "deleted", "2");
    checkpoint(f);
    put(f, "changed", "3");
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("deleted"), &existed), 0);
    assert_int_equal(
        state_read(f->state, ROW_KV, kv_bytes_str("stored"), &f->arena, &row), 0);
    assert_true(kv_bytes_equal(row.value, kv_bytes_str("1")));
    assert_int_equal(
        state_read(f->state, ROW_KV, kv_bytes_str("changed"), &f->arena, &row), 0);
    assert_true(kv_bytes_equal(row.value, kv_bytes_str("3")));
    assert_int_equal(
        state_read(f->state, ROW_KV, kv_bytes_str("deleted"), &f->arena, &row),
        KV_ENOTFOUND);
}

/* Returns the fingerprint of reading one key, or of the range up to `end`; 0: none. */
static uint64_t fingerprint_of(struct fixture *f, const char *key, const char *end,
                               bool includes_deltas)
{
    struct buf fingerprints;
    struct state_reads reads = {.fingerprints = &fingerprints,
                                .includes_deltas = includes_deltas};
    uint64_t fingerprint = 0;
    struct row row, *rows;
    uint32_t count;
    bool more;
    int rc;

    buf_init(&fingerprints, 8);
    (void)state_reads_set(f->state, &reads);
    if (end == NULL) {
        rc = state_get(f->state, ROW_KV, kv_bytes_str(key), &f->arena, &row);
    } else {
        rc = state_range(f->state, ROW_KV, kv_bytes_str(key), kv_bytes_str(end), 9, 999,
                         &f->arena, &rows, &count, &more);
    }
    (void)state_reads_set(f->state, NULL);
    assert_true(rc == 0 || rc == KV_ENOTFOUND);
    assert_int_equal(fingerprints.error, 0);
    if (fingerprints.len > 0) {
        fingerprint = kv_get_u64le(fingerprints.data);
    }
    buf_close(&fingerprints);
    return fingerprint;
}

static void a_fingerprint_shows_the_rows_wherever_they_are(void **state)
{
    struct fixture *f = *state;
    uint64_t missing = fingerprint_of(f, "a", NULL, false);
    uint64_t empty = fingerprint_of(f, "a", "c", false), row, range;

    assert_int_not_equal(missing, fingerprint_of(f, "b", NULL, false));
    assert_int_not_equal(empty, fingerprint_of(f, "a", "d", false));
    put(f, "a", "1");
    assert_int_equal(fingerprint_of(f, "a", NULL, false), 0);
    row = fingerprint_of(f, "a", NULL, true);
    range = fingerprint_of(f, "a", "c", false);
    assert_int_not_equal(row, missing);
    assert_int_not_equal(range, empty);
    checkpoint(f);
    assert_int_equal(fingerprint_of(f, "a", NULL, false), row);
    assert_int_equal(fingerprint_of(f, "a", "c", false), range);
    put(f, "a", "2");
    assert_int_not_equal(fingerprint_of(f, "a", NULL, true), row);
    assert_int_not_equal(fingerprint_of(f, "a", "c", false), range);
}

/* What a look found is not true any more once a checkpoint has changed the store. */
static void a_look_ends_with_a_checkpoint(void **state)
{
    struct fixture *f = *state;
    struct state_frozen frozen;
    struct store *s = mem_store_base(f->disk);
    struct row row = {.kind = ROW_RECEIPT, .key = kv_bytes_str("r"), .rev = 9};
    struct row found;
    bool existed;

    put(f, "a", "1");
    assert_int_equal(state_get(f->state, ROW_RECEIPT, row.key, &f->arena, &found),
                     KV_ENOTFOUND);
    assert_int_equal(state_put(f->state, &row), 0);
    assert_int_equal(state_freeze(f->state, &frozen), 0);
    assert_int_equal(
        s->ops->checkpoint(s, 0, &frozen.meta, frozen.rows, frozen.rows_count), 0);
    state_checkpointed(f->state, &frozen.meta);
    assert_int_equal(state_del(f->state, ROW_RECEIPT, row.key, &existed), 0);
    assert_true(existed);
    assert_int_equal(state_meta_get(f->state)->rows_count, 1);
}

static void shown(void *ctx, const struct row *before, const struct row *after)
{
    struct kv_bytes *seen = ctx;

    assert_non_null(before);
    assert_int_equal(after->kind, ROW_KV);
    assert_int_equal(before->value.len, 5);
    memcpy((void *)(uintptr_t)seen->data, before->value.data, 5);
}

static void a_row_that_was_looked_at_is_shown_when_it_changes(void **state)
{
    struct fixture *f = *state;
    uint8_t room[6] = {0};
    struct kv_bytes seen = kv_bytes(room, sizeof room);
    struct state_observer observer = {shown, &seen, ROW_KV};
    struct row record = {.kind = ROW_RECEIPT, .key = kv_bytes_str("r")};

    put(f, "a", "first");
    checkpoint(f);
    value_is(f, "a", "first"); /* Kept: there is no observer yet. */
    state_observe(f->state, &observer);
    state_observe_before(f->state, true);
    assert_int_equal(state_put(f->state, &record), 0); /* Not shown. */
    put(f, "a", "other");
    assert_string_equal((char *)room, "first");
}

static void keys_are(struct fixture *f, const char *begin, const char *end,
                     uint32_t rows_max, const char *want, bool want_more)
{
    struct row *rows;
    uint32_t count;
    bool more;

    assert_int_equal(state_keys(f->state, ROW_KV, kv_bytes_str(begin),
                                kv_bytes_str(end), rows_max, &f->arena, &rows, &count,
                                &more),
                     0);
    assert_int_equal(count, strlen(want));
    assert_int_equal(more, want_more);
    for (uint32_t i = 0; i < count; i++) {
        assert_true(kv_bytes_equal(rows[i].key, kv_bytes(want + i, 1)));
        assert_int_equal(rows[i].kind, ROW_KV);
        assert_int_equal(rows[i].value.len, 0);
    }
}

static void lists_keys_of_store_and_delta_without_values(void **state)
{
    struct fixture *f = *state;
    char key[2] = "";
    bool existed;

    for (key[0] = 'a'; key[0] <= 'z'; key[0]++) {
        if (key[0] != 'c') {
            put(f, key, "stored");
        }
    }
    checkpoint(f);
    put(f, "c", "new");
    put(f, "d", "replaced");
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("b"), &existed), 0);
    keys_are(f, "", "", 100, "acdefghijklmnopqrstuvwxyz", false);
    keys_are(f, "", "", 25, "acdefghijklmnopqrstuvwxyz", false);
    keys_are(f, "", "", 24, "acdefghijklmnopqrstuvwxy", true);
    keys_are(f, "b", "", 1, "c", true);
    keys_are(f, "c", "f", 3, "cde", false);
    keys_are(f, "b", "c", 3, "", false);
}

static void track(void *ctx, const struct row *after, uint64_t hash_change)
{
    char *seen = ctx;

    (void)hash_change;
    (void)snprintf(seen + strlen(seen), 8, "%s%.*s ", after->kind == ROW_KV ? "" : "#",
                   (int)after->key.len, (const char *)after->key.data);
}

static void tracks_puts_and_deletes_of_every_kind(void **state)
{
    const struct row lock = {.kind = ROW_LOCK, .key = kv_bytes_str("l"), .rev = 1};
    struct fixture *f = *state;
    char seen[64] = "";
    bool existed;

    put(f, "a", "stored");
    checkpoint(f);
    state_track(f->state, track, seen);
    value_is(f, "a", "stored");
    put(f, "b", "new");
    assert_int_equal(state_put(f->state, &lock), 0);
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("a"), &existed), 0);
    assert_int_equal(state_del(f->state, ROW_KV, kv_bytes_str("x"), &existed), 0);
    checkpoint(f);
    put(f, "b", "again");
    state_track(f->state, NULL, NULL);
    put(f, "c", "untracked");
    assert_string_equal(seen, "b #l a b ");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(newest_source_wins, setup, teardown),
        cmocka_unit_test_setup_teardown(a_read_finds_what_a_get_finds, setup, teardown),
        cmocka_unit_test_setup_teardown(a_range_begins_anywhere, setup, teardown),
        cmocka_unit_test_setup_teardown(a_reloaded_state_looks_anew, setup, teardown),
        cmocka_unit_test_setup_teardown(state_hash_does_not_depend_on_the_way, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_checkpoint_settles_what_blind_writes_replaced,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(the_hash_over_changes_does_not_depend_on_reads,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_failed_checkpoint_stays_frozen_and_can_be_tried_again, setup, teardown),
        cmocka_unit_test_setup_teardown(many_small_rows_are_due_as_well, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_checkpoint_has_memory_for_a_page_per_row,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(is_full_only_while_one_delta_is_frozen, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(reports_a_damaged_row, setup, teardown),
        cmocka_unit_test_setup_teardown(a_change_asks_the_store_once_after_a_look,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_fingerprint_shows_the_rows_wherever_they_are,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(rows_of_a_range_are_deleted_without_the_store,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_look_ends_with_a_checkpoint, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_row_that_was_looked_at_is_shown_when_it_changes, setup, teardown),
        cmocka_unit_test_setup_teardown(lists_keys_of_store_and_delta_without_values,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(tracks_puts_and_deletes_of_every_kind, setup,
                                        teardown),
        cmocka_unit_test(equals_a_naive_store_after_random_steps),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/state", tests, NULL, NULL);
}
