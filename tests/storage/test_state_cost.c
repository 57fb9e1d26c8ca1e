/* tests/storage/test_state_cost.c - resource use of a state and its deltas (memory, key
 * comparisons, store calls), and their behavior at the limits. */
#include "tests/lib/store_fixture.h"

#include "storage/delta.h"
#include "storage/state.h"

enum {
    GROUP = 1,
    ROW_BYTES = sizeof(struct delta_row) + 16, /* With a short key. */
};

static void put(struct delta *d, uint8_t kind, const char *key, size_t value_bytes)
{
    static const uint8_t zeros[160 * 1024];
    const struct row row = {
        .kind = kind, .key = kv_bytes_str(key), .value = kv_bytes(zeros, value_bytes)};

    assert_int_equal(delta_put(d, &row, 1), 0);
}

/* ---- deltas ---- */

static uint8_t key_of(char out[80], int shared, uint32_t i)
{
    int len = shared < 0 ? 7 : 8;

    (void)snprintf(out, 80, "%.*s%0*u-end", KV_MAX(shared, 0),
                   "0123456789012345678901234567890123456789012345", len, i);
    out[KV_MAX(shared, 0)] = (char)('a' + i % 2);
    return shared < 0 ? (uint8_t)(1 + i % 4 / 2) : ROW_KV;
}

/* Keys differ within the eight bytes after their common prefix, so a search must
 * succeed even though the other rows' keys are overwritten. */
static void a_search_reads_no_other_row(void **state)
{
    static const int shared[] = {-1, 0, 1, 20, 46}; /* -1: not even the kind. */

    (void)state;
    for (size_t s = 0; s < 2 * KV_ARRAY_COUNT(shared); s++) {
        uint32_t count = s % 2 == 0 ? 20 : 1500;
        const struct delta_row **rows =
            kv_mem_zalloc(count * sizeof(struct delta_row *));
        struct delta d;
        char key[80];

        delta_init(&d, 0);
        for (uint32_t i = 0; i < count; i++) {
            put(&d, key_of(key, shared[s / 2], i * 7 % count), key, 0);
        }
        for (uint32_t i = 0; i < count; i++) {
            uint8_t kind = key_of(key, shared[s / 2], i);

            rows[i] = delta_find(&d, kind, kv_bytes_str(key));
        }
        for (uint32_t i = 0; i < count; i++) {
            memset((void *)(uintptr_t)rows[i]->row.key.data, i % 3 == 0 ? 0 : 0xff,
                   rows[i]->row.key.len);
        }
        for (uint32_t i = 0; i < count; i++) {
            uint8_t kind = key_of(key, shared[s / 2], i);
            uint8_t *own = (uint8_t *)(uintptr_t)rows[i]->row.key.data;

            memcpy(own, key, rows[i]->row.key.len);
            assert_ptr_equal(delta_find(&d, kind, kv_bytes_str(key)), rows[i]);
            memset(own, i % 3 == 0 ? 0 : 0xff, rows[i]->row.key.len);
        }
        delta_close(&d);
        kv_mem_free((void *)rows);
    }
}

static void a_growing_value_doubles_its_capacity(void **state)
{
    static const size_t rows[][2] = {
        {0, 0},   {1, 1},     {2, 2},         {3, 4},         {4, 4},        {100, 100},
        {1, 100}, {101, 200}, {40000, 40000}, {65536, 80000}, {80001, 80001}};
    struct delta d;

    (void)state;
    delta_init(&d, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        put(&d, ROW_KV, "k", rows[i][0]);
        assert_int_equal(delta_find(&d, ROW_KV, kv_bytes_str("k"))->value_room,
                         rows[i][1]);
    }
    delta_reset(&d);
    assert_int_equal(delta_bytes(&d), 0);
    delta_close(&d);
}

/* Leaves have 32 rows; a split keeps 16, or 31 if the keys arrive in order. */
static void rows_in_their_order_fill_the_leaves(void **state)
{
    (void)state;
    for (int is_up = 0; is_up < 2; is_up++) {
        struct delta d;
        char key[16];

        delta_init(&d, 0);
        for (uint32_t i = 0; i < 200; i++) {
            size_t before = delta_bytes(&d);

            (void)snprintf(key, sizeof key, "%05u", is_up ? i : 999 - i);
            put(&d, ROW_KV, key, 0);
            assert_int_equal(delta_bytes(&d) - before > (size_t)2 * ROW_BYTES,
                             i == 0 || (i >= 32 && (i - 32) % (is_up ? 31 : 16) == 0));
        }
        delta_close(&d);
    }
}

/* ---- an instrumented store ---- */

static struct store_ops watched;
static const struct store_ops *real;
static char asked[128];
static int load_rc;

static size_t batch_bytes_max;

static int watched_range(struct store *s, const struct store_span *span,
                         struct arena *arena, struct row **out_rows,
                         uint32_t *out_count)
{
    size_t len = strlen(asked);
    int rc = real->state_range(s, span, arena, out_rows, out_count);

    (void)snprintf(asked + len, sizeof asked - len, "%u ", span->rows_max);
    batch_bytes_max = KV_MAX(batch_bytes_max, arena->used_bytes);
    return rc;
}

static int watched_load(struct store *s, group_id group, struct state_meta *out)
{
    assert_int_equal(real->state_load(s, group, out), 0);
    return load_rc;
}

static void watch(struct fixture *b)
{
    real = b->s->ops;
    watched = *real;
    watched.state_range = watched_range;
    watched.state_load = watched_load;
    b->s->ops = &watched;
    load_rc = 0;
}

/* A range reads a few rows first, then as many as the remaining bytes likely hold. */
static void a_range_sizes_its_reads_by_the_remaining_limits(void **state)
{
    static const struct {
        uint32_t rows_max;
        size_t bytes_max;
        uint32_t count;
        const char *asked;
    } rows[] = {
        {1, 9999, 1, "2 "},
        {7, 9999, 7, "8 "},
        {10, 9999, 10, "11 "},
        {999, 0, 1, "8 "},
        {999, 70, 7, "8 "},
        {999, 71, 8, "8 2 "},
        {999, 190, 19, "8 12 "},
        {999, 189, 19, "8 11 2 "},
        {999, 9999, 264, "8 256 256 "},
    };
    struct fixture *b = *state;
    struct kv_bytes none = {0}, next;
    struct state *st;
    struct row *got;
    uint32_t count;
    bool more;

    step_size_set(UINT32_MAX);
    (void)fixture_fill(b, GROUP, 264, 4); /* Ten bytes each. */
    watch(b);
    assert_int_equal(state_open(b->s, GROUP, 1 << 20, &st), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        asked[0] = 0;
        assert_int_equal(state_range(st, ROW_KV, none, none, rows[i].rows_max,
                                     rows[i].bytes_max, &b->arena, &got, &count, &more),
                         0);
        assert_true(count == rows[i].count && more == (count < 264));
        assert_string_equal(asked, rows[i].asked);
    }
    asked[0] = 0;
    assert_int_equal(state_count(st, ROW_KV, none, none, 263, &b->arena, &count, &next),
                     0);
    assert_true(count == 263 && kv_bytes_equal(next, fixture_key(&b->arena, 528)));
    assert_string_equal(asked, "8 256 ");
    state_close(st);
    b->s->ops = real;
    step_size_set(0);
}

static void large_values_are_read_only_as_far_as_needed(void **state)
{
    enum {
        VALUE = 100000
    };
    static const struct {
        size_t bytes_max, value_bytes_max;
        uint32_t count, batch_values;
    } rows[] = {
        {1, 0, 1, 1},
        {SIZE_MAX, 0, 40, 11},
        {SIZE_MAX, VALUE, 40, 11},
        {SIZE_MAX, VALUE - 1, 1, 0},
    };
    struct fixture *b = *state;
    struct state *st;
    struct row *got;
    uint32_t count;
    bool more;

    step_size_set(UINT32_MAX);
    (void)fixture_fill(b, GROUP, 40, VALUE);
    watch(b);
    assert_int_equal(state_open(b->s, GROUP, 1 << 20, &st), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct store_span span = {.kind = ROW_KV,
                                        .rows_max = 999,
                                        .bytes_max = rows[i].bytes_max,
                                        .value_bytes_max = rows[i].value_bytes_max};

        asked[0] = 0;
        batch_bytes_max = 0;
        assert_int_equal(state_span(st, &span, &b->arena, &got, &count, &more), 0);
        assert_true(count == rows[i].count && more == (count < 40));
        assert_int_equal(batch_bytes_max / VALUE, rows[i].batch_values);
        assert_int_equal(got[0].omitted, rows[i].batch_values == 0);
    }
    state_close(st);
    b->s->ops = real;
    step_size_set(0);
}

/* Every group has a state, so buffers must not be retained between reads. */
static void a_read_keeps_no_more_than_a_block(void **state)
{
#ifdef KV_DEBUG_CHECKS
    struct fixture *b = *state;
    struct kv_bytes none = {0}, next;
    struct arena arena;
    struct state *st;
    struct row *got;
    uint32_t count;
    size_t before;
    bool more;

    (void)fixture_fill(b, GROUP, 263, 100);
    assert_int_equal(state_open(b->s, GROUP, 1 << 20, &st), 0);
    before = kv_mem_held().bytes;
    for (int is_count = 0; is_count < 2; is_count++) {
        arena_init(&arena, 4096, 0);
        assert_int_equal(
            is_count ? state_count(st, ROW_KV, none, none, 999, &arena, &count, &next)
                     : state_range(st, ROW_KV, none, none, 999, 1 << 20, &arena, &got,
                                   &count, &more),
            0);
        arena_close(&arena);
        assert_in_range(kv_mem_held().bytes, before, before + (size_t)17 * 1024);
    }
    state_close(st);
#else
    (void)state;
    skip();
#endif
}

static void a_state_that_cannot_be_loaded_is_open_only_for_a_snapshot(void **state)
{
    struct fixture *b = *state;
    struct state *st = *state, *none = *state;

    (void)fixture_fill(b, GROUP, 1, 4);
    watch(b);
    load_rc = KV_EIO;
    assert_true(state_open(b->s, GROUP, 1, &st) == KV_EIO && st == NULL);
    load_rc = KV_EDAMAGED;
    assert_true(state_open(b->s, 0, 1, &none) == KV_EDAMAGED);
    assert_int_equal(state_checkpoint_base(none)->pos.index, 0);
    state_close(none);
    assert_int_equal(state_open(b->s, GROUP, 1, &st), KV_EDAMAGED);
    assert_int_equal(state_checkpoint_base(st)->pos.index, 3);
    assert_int_equal(state_reload(st), KV_EDAMAGED);
    state_close(st);
    b->s->ops = real;
}

static void a_delta_is_due_above_half_and_full_at_its_bound(void **state)
{
    const struct row row = {.kind = ROW_KV, .key = kv_bytes_str("k")};
    struct fixture *b = *state;
    struct state *st;
    size_t bytes = 0;

    for (int i = 0; i < 5; i++) {
        const size_t bounds[] = {1, bytes, bytes + 1, 2 * bytes - 1, 2 * bytes};

        assert_int_equal(state_open(b->s, GROUP, bounds[i], &st), 0);
        assert_int_equal(state_put(st, &row), 0);
        bytes = state_delta_bytes(st);
        assert_int_equal(state_has_room(st), i >= 2);
        assert_int_equal(state_is_due(st), i < 4);
        state_close(st);
    }
}

/* The largest entry still fits beyond the bound; after that, changes are refused. */
static void a_change_without_memory_changes_nothing(void **state)
{
    struct fixture *b = *state;
    struct row row = {.kind = ROW_KV, .value.len = ROW_VALUE_BYTES_MAX};
    struct state_meta before;
    struct state *st;
    uint32_t count = 0;
    int rc;

    row.value.data = arena_zalloc(&b->arena, row.value.len);
    assert_int_equal(state_open(b->s, GROUP, 1, &st), 0);
    do {
        before = *state_meta_get(st);
        row.key = fixture_key(&b->arena, count++);
        rc = state_put(st, &row);
    } while (rc == 0 && count < 40);
    assert_int_equal(rc, KV_ENOMEM);
    assert_in_range(count, STATE_ENTRY_BYTES_MAX / ROW_VALUE_BYTES_MAX + 1, 29);
    assert_true(state_meta_get(st)->rows_count == before.rows_count &&
                state_meta_get(st)->changes_hash == before.changes_hash);
    state_close(st);
}

/* ---- other state operations ---- */

static void no_operation_accepts_an_invalid_group(void **state)
{
    const group_id g = STORE_DIR_GROUPS;
    struct fixture *b = *state;
    struct store *s = b->s;
    struct kv_bytes key = kv_bytes_str("k");
    struct store_span span = {.group = g, .rows_max = 1, .begin = key};
    struct state_meta meta = {0};
    struct row row, *rows;
    uint32_t count;

    assert_int_equal(s->ops->state_get(s, g, ROW_KV, key, &b->arena, &row), KV_EINVAL);
    assert_int_equal(s->ops->state_range(s,
                                         &(struct store_span){.group = g,
                                                              .kind = ROW_KV,
                                                              .begin = key,
                                                              .end = key,
                                                              .rows_max = 1,
                                                              .bytes_max = SIZE_MAX},
                                         &b->arena, &rows, &count),
                     KV_EINVAL);
    assert_int_equal(s->ops->state_load(s, g, &meta), KV_EINVAL);
    assert_int_equal(s->ops->checkpoint(s, g, &meta, NULL, 0), KV_EINVAL);
    assert_int_equal(s->ops->state_drop(s, g), KV_EINVAL);
    assert_int_equal(s->ops->mark_clear(s, g), KV_EINVAL);
    assert_true(s->ops->span_is_warm(s, &span, 1));
    s->ops->spans_warm(s, &span);
}

static void a_dropped_state_takes_only_an_empty_checkpoint(void **state)
{
    const struct row row = {.kind = ROW_KV, .key = kv_bytes_str("k"), .deleted = true};
    struct fixture *b = *state;
    struct state_meta meta = fixture_fill(b, GROUP, 1, 4);

    assert_int_equal(b->s->ops->state_drop(b->s, GROUP), 0);
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, NULL, 0), KV_EDAMAGED);
    meta.rows_count = meta.rows_bytes = meta.state_hash = 0;
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, &row, 1), KV_EDAMAGED);
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &meta, NULL, 0), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(a_search_reads_no_other_row),
        ON_LMDB(a_growing_value_doubles_its_capacity),
        ON_LMDB(rows_in_their_order_fill_the_leaves),
        ON_LMDB(a_range_sizes_its_reads_by_the_remaining_limits),
        ON_LMDB(a_read_keeps_no_more_than_a_block),
        ON_LMDB(large_values_are_read_only_as_far_as_needed),
        ON_LMDB(a_state_that_cannot_be_loaded_is_open_only_for_a_snapshot),
        ON_LMDB(a_delta_is_due_above_half_and_full_at_its_bound),
        ON_LMDB(a_change_without_memory_changes_nothing),
        ON_LMDB(no_operation_accepts_an_invalid_group),
        ON_LMDB(a_dropped_state_takes_only_an_empty_checkpoint),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/state_cost", tests, NULL, NULL);
}
