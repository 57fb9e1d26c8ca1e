/* tests/storage/test_state_gaps.c - ranges over runs of deleted rows: their results,
 * their cost, and the set of gaps. */
#include "tests/lib/store_fixture.h"

#include "common/base/prng.h"
#include "storage/state.h"
#include "storage/state_gaps.h"

enum {
    GROUP = 1,
    JOBS = 2000,
};

static struct fixture *b;
static struct state *st;
static struct state_frozen frozen;
static size_t work_bytes;

static void begin(void **state)
{
    b = *state;
    (void)fixture_fill(b, GROUP, 0, 0);
    assert_int_equal(state_open(b->s, GROUP, 16 << 20, &st), 0);
    state_meter_set(st, &work_bytes);
}

static struct kv_bytes key(uint32_t number)
{
    return fixture_key(&b->arena, number);
}

static void put(uint32_t from, uint32_t to)
{
    for (uint32_t i = from; i < to; i++) {
        struct row row = {.kind = ROW_KV, .key = key(i), .value = kv_bytes_str("job")};

        assert_int_equal(state_put(st, &row), 0);
    }
}

static void del(uint32_t from, uint32_t to)
{
    for (uint32_t i = from; i < to; i++) {
        bool existed;

        assert_int_equal(state_del(st, ROW_KV, key(i), &existed), 0);
    }
}

static void freeze(void)
{
    assert_int_equal(state_freeze(st, &frozen), 0);
}

static void frozen_write(void)
{
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, &frozen.meta, frozen.rows,
                                           frozen.rows_count),
                     0);
}

static void checkpoint(void)
{
    freeze();
    frozen_write();
    state_checkpointed(st, &frozen.meta);
}

/* Asserts which key is the first one, and returns the work of finding it. */
static size_t first_is(uint32_t number)
{
    struct row *rows;
    uint32_t count;
    bool more;

    work_bytes = 0;
    assert_int_equal(state_range(st, ROW_KV, kv_bytes_str("k"), kv_bytes_str("l"), 1,
                                 SIZE_MAX, &b->arena, &rows, &count, &more),
                     0);
    assert_int_equal(count, 1);
    assert_true(kv_bytes_equal(rows[0].key, key(number)));
    return work_bytes;
}

static void a_run_is_passed_once_wherever_its_rows_are(void **state)
{
    enum {
        IN_ACTIVE,
        ROWS_FROZEN,
        ROWS_STORED,
        TOMBSTONES_FROZEN,
        PLACES_COUNT
    };
    size_t fresh;

    step_size_set(UINT32_MAX);
    begin(state);
    put(JOBS, JOBS + 1);
    fresh = first_is(JOBS);
    for (int place = 0; place < PLACES_COUNT; place++) {
        put(0, JOBS);
        if (place == ROWS_FROZEN) {
            freeze();
        } else if (place != IN_ACTIVE) {
            checkpoint();
        }
        del(0, JOBS);
        if (place == TOMBSTONES_FROZEN) {
            freeze();
        }
        assert_true(first_is(JOBS) >= (size_t)JOBS * STATE_ROW_WORK_BYTES);
        assert_int_equal(first_is(JOBS), fresh);
        if (place == ROWS_FROZEN || place == TOMBSTONES_FROZEN) {
            frozen_write();
            assert_int_equal(first_is(JOBS), fresh);
            state_checkpointed(st, &frozen.meta);
        }
        checkpoint();
    }
    state_close(st);
    step_size_set(0);
}

static void a_queue_costs_the_same_for_each_job(void **state)
{
    const size_t most = (size_t)16 * STATE_SEEK_WORK_BYTES;

    step_size_set(UINT32_MAX);
    begin(state);
    put(1, JOBS + 1);
    checkpoint();
    for (uint32_t i = 1; i < JOBS; i++) {
        assert_in_range(first_is(i), 1, most);
        del(i, i + 1);
        if (i % 10 == 0) { /* An urgent job, or one that is retried. */
            uint32_t early = i % 20 == 0 ? 0 : i / 2;

            put(early, early + 1);
            assert_in_range(first_is(early), 1, most);
            del(early, early + 1);
        }
    }
    state_close(st);
    step_size_set(0);
}

static bool refuse(void *ctx, const struct store_span *span,
                   const struct store_span *ahead)
{
    (void)ctx, (void)span, (void)ahead;
    return false;
}

static void a_pass_without_the_stored_rows_records_no_gap(void **state)
{
    struct kv_bytes none = {0}, next;
    uint32_t count;
    int rc;

    begin(state);
    put(0, 100);
    checkpoint();
    del(0, 50);
    del(51, 100);
    state_gate_set(st, refuse, NULL);
    state_gather_begin(st);
    rc = state_count(st, ROW_KV, none, none, 10, &b->arena, &count, &next);
    assert_int_equal(state_gather_end(st, rc), KV_ECOLD);
    state_gate_set(st, NULL, NULL);
    (void)first_is(50);
    state_close(st);
}

static void a_reloaded_state_has_no_gaps(void **state)
{
    begin(state);
    put(0, 101);
    checkpoint();
    del(0, 100);
    (void)first_is(100);
    assert_int_equal(state_reload(st), 0);
    (void)first_is(0);
    state_close(st);
}

/* ---- against an array ---- */

enum {
    KEYS = 200
};

/* Compares a range and a count of random bounds; the bounds 0 and KEYS are empty. */
static void range_compare(struct prng *r, const bool *is_live)
{
    uint32_t from = (uint32_t)prng_below(r, 4) == 0 ? 0 : (uint32_t)prng_below(r, KEYS);
    uint32_t length = 1 + (uint32_t)prng_below(r, KEYS);
    uint32_t to = KV_MIN(from + length, (uint32_t)KEYS);
    uint32_t limit = 1 + (uint32_t)prng_below(r, 40), count, counted, live = 0;
    struct kv_bytes first = from == 0 ? kv_bytes(NULL, 0) : key(from), next;
    struct kv_bytes end = to == KEYS ? kv_bytes(NULL, 0) : key(to);
    struct row *rows;
    bool more;

    assert_int_equal(state_range(st, ROW_KV, first, end, limit, SIZE_MAX, &b->arena,
                                 &rows, &count, &more),
                     0);
    for (uint32_t i = from; i < to; i++) {
        if (is_live[i] && live < count) {
            assert_true(kv_bytes_equal(rows[live].key, key(i)));
        }
        live += is_live[i];
    }
    assert_int_equal(count, KV_MIN(live, limit));
    assert_int_equal(more, live > limit);
    assert_int_equal(
        state_count(st, ROW_KV, first, end, KEYS, &b->arena, &counted, &next), 0);
    assert_int_equal(counted, live);
}

static void gaps_change_no_result(void **state)
{
    bool is_live[KEYS] = {false}, is_frozen = false;
    struct prng r;

    begin(state);
    prng_init(&r, 1);
    for (uint32_t step = 0; step < 6000; step++) {
        uint32_t from = (uint32_t)prng_below(&r, KEYS);
        uint32_t length = step % 3 == 0 ? 1 + (uint32_t)prng_below(&r, 60) : 1;
        uint32_t to = KV_MIN(from + length, (uint32_t)KEYS);
        bool is_put = prng_below(&r, 5) < 2;

        step_size_set(step < 4000 ? UINT32_MAX : 2);
        (is_put ? put : del)(from, to);
        memset(&is_live[from], is_put, to - from);
        range_compare(&r, is_live);
        if (step % 100 == 99) {
            if (is_frozen) {
                frozen_write();
                range_compare(&r, is_live);
                state_checkpointed(st, &frozen.meta);
            } else {
                freeze();
            }
            is_frozen = !is_frozen;
        }
    }
    state_close(st);
    step_size_set(0);
}

/* ---- the set ---- */

static void gaps_join_only_within_their_kind(void **state)
{
    const struct kv_bytes none = {0};
    struct state_gaps gaps = {0};

    b = *state;
    state_gaps_add(&gaps, (struct state_gap){ROW_KV, key(1), key(2)});
    state_gaps_add(&gaps, (struct state_gap){ROW_KV, key(4), none});
    state_gaps_add(&gaps, (struct state_gap){ROW_DUE, none, key(3)});
    assert_int_equal(gaps.count, 3);
    assert_null(state_gaps_find(&gaps, ROW_KV, key(2)));
    assert_null(state_gaps_find(&gaps, ROW_TTL, key(5)));
    state_gaps_add(&gaps, (struct state_gap){ROW_KV, key(2), key(4)});
    assert_int_equal(gaps.count, 2);
    assert_int_equal(state_gaps_find(&gaps, ROW_KV, key(1))->end.len, 0);
    assert_null(state_gaps_find(&gaps, ROW_KV, key(0)));
    state_gaps_clear(&gaps);
}

static void a_full_set_forgets_another_gap(void **state)
{
    struct state_gaps gaps = {0};

    b = *state;
    for (uint32_t i = 0; i < STATE_GAPS_MAX + 10; i++) {
        state_gaps_add(&gaps, (struct state_gap){ROW_KV, key(2 * i), key(2 * i + 1)});
        assert_non_null(state_gaps_find(&gaps, ROW_KV, key(2 * i)));
    }
    assert_int_equal(gaps.count, STATE_GAPS_MAX);
    state_gaps_clear(&gaps);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(a_run_is_passed_once_wherever_its_rows_are),
        ON_LMDB(a_queue_costs_the_same_for_each_job),
        ON_LMDB(a_pass_without_the_stored_rows_records_no_gap),
        ON_LMDB(a_reloaded_state_has_no_gaps),
        ON_LMDB(gaps_change_no_result),
        ON_LMDB(gaps_join_only_within_their_kind),
        ON_LMDB(a_full_set_forgets_another_gap),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/state_gaps", tests, NULL, NULL);
}
