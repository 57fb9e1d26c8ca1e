/* tests/storage/test_log_index.c - the index equals an array with a place per entry. */
#include "tests/lib/store_fixture.h"

#include "storage/log_index.h"

enum {
    GROUP = 1,
    STEPS = 3000,
    ENTRIES = 8 * STEPS,
    BATCH = 7,
};

struct both {
    struct log_index index;
    struct prng prng;
    struct log_place places[ENTRIES];
    raft_index base, last;
    uint64_t commit, from;
};

static struct log_place place_of(const struct both *b, raft_index i)
{
    bool is_in = i > b->base && i <= b->last && b->places[i].commit >= b->from;

    return is_in ? b->places[i] : (struct log_place){.commit = LOG_ROW};
}

static void commit_step(struct both *b)
{
    struct log_change c = {.group = GROUP, .cut = UINT64_MAX, .item = 1};
    struct log_place places[1 + BATCH] = {{0}};
    const struct log_commit done = {.number = ++b->commit,
                                    .heads_hash = 2 * b->commit + 1,
                                    .changes = &c,
                                    .changes_count = 1,
                                    .places = places};
    uint64_t moves = log_index_moves(&b->index);
    raft_index last = b->last;

    if (prng_below(&b->prng, 16) == 0) { /* Compacted, or reset beyond its end. */
        b->base = c.base = prng_between(&b->prng, b->base + 1, b->last + 2);
        c.cut = b->base > b->last ? b->base + 1 : c.cut;
        b->last = KV_MAX(b->last, b->base);
    }
    c.count = (uint32_t)prng_below(&b->prng, BATCH + 1);
    if (c.count > 0) {
        c.first = b->last + 1 - prng_below(&b->prng, KV_MIN(b->last - b->base, 4u) + 1);
        c.cut = KV_MIN(c.cut, c.first);
        b->last = c.first + c.count - 1;
    }
    for (uint32_t i = 0; i < c.count; i++) {
        places[1 + i] = (struct log_place){b->commit, 100 + i, 200 + i};
        b->places[c.first + i] = places[1 + i];
    }
    c.head.base.pos.index = b->base;
    c.head.last.pos.index = b->last;
    c.head_hash = done.heads_hash;
    assert_int_equal(log_index_reserve(&b->index, GROUP, UINT64_MAX, c.count), 0);
    log_index_commit(&b->index, &done);
    assert_int_equal(log_index_moves(&b->index), moves + (c.base > 0 || c.cut <= last));
}

static void repair_step(struct both *b)
{
    raft_index i = prng_between(&b->prng, b->base + 1, b->last);

    if (prng_below(&b->prng, 2) == 0) {
        b->places[i] = (struct log_place){.commit = LOG_LOST};
        assert_int_equal(log_index_found(&b->index, GROUP, i, &b->places[i]), 0);
    } else {
        b->places[i] = (struct log_place){++b->commit, 7, 8};
        assert_int_equal(log_index_reserve(&b->index, GROUP, i, 0), 0);
        log_index_repaired(&b->index, GROUP, i, &b->places[i]);
    }
}

/* What lies before some commit leaves, and is listed in steps of any size. */
static void leave_step(struct both *b)
{
    uint64_t before = prng_between(&b->prng, b->from, b->commit + 1);
    uint32_t room = (uint32_t)prng_between(&b->prng, 1, 4), count;
    uint64_t moves = log_index_moves(&b->index);
    const struct log_group *g = &b->index.groups[GROUP];
    raft_index next = 0, i = b->base + 1;
    struct log_leaving out[4];

    for (bool more = true; more;) {
        more = log_index_leaving(&b->index, GROUP, before, &next, out, room, &count);
        assert_int_equal(more, next <= b->last);
        assert_in_range(count, 0, room);
        for (uint32_t k = 0; i < next; i++) {
            struct log_place p = place_of(b, i);

            if (p.commit == LOG_LOST || (p.commit != LOG_ROW && p.commit < before)) {
                assert_true(count-- > 0);
                assert_int_equal(out[k].index, i);
                assert_memory_equal(&out[k++].place, &p, sizeof p);
            }
        }
        assert_int_equal(count, 0);
    }
    assert_true(g->count == 0 || place_of(b, g->begin).commit != LOG_ROW);
    b->from = before;
    log_index_left(&b->index, before);
    assert_int_equal(log_index_moves(&b->index), moves + 1);
}

static void compare(struct both *b)
{
    static struct log_place got[ENTRIES];
    struct log_state head;

    assert_int_equal(log_index_get(&b->index, GROUP, b->base, b->last + 2, &head, got),
                     log_index_moves(&b->index));
    assert_int_equal(head.last.pos.index, b->last);
    for (raft_index i = b->base; i < b->last + 2; i++) {
        struct log_place want = place_of(b, i);

        assert_int_equal(got[i - b->base].commit, want.commit);
        if (want.commit != LOG_ROW) {
            assert_memory_equal(&got[i - b->base], &want, sizeof want);
        }
    }
    log_index_check(&b->index);
}

static void equals_an_array_after_random_steps(void **state)
{
    struct both *b = kv_mem_zalloc(sizeof *b);
    const struct log_place nowhere = {.commit = LOG_LOST};

    (void)state;
    assert_non_null(b);
    b->from = 1;
    prng_init(&b->prng, 1);
    assert_int_equal(log_index_open(&b->index, GROUP + 1), 0);
    for (uint32_t step = 0; step < STEPS; step++) {
        uint64_t what = prng_below(&b->prng, 8);

        if (what == 0) {
            leave_step(b);
        } else if (what == 1 && b->last > b->base) {
            repair_step(b);
        } else {
            commit_step(b);
        }
        assert_int_equal(log_index_found(&b->index, GROUP, b->base, &nowhere), 0);
        assert_int_equal(log_index_found(&b->index, GROUP, b->last + 1, &nowhere), 0);
        assert_int_equal(log_index_found(&b->index, GROUP + 1, 1, &nowhere), 0);
        compare(b);
    }
    log_index_close(&b->index);
    kv_mem_free(b);
}

static void room_is_what_is_needed_and_has_a_limit(void **state)
{
    static const uint32_t rows[][2] = {{0, 0},   {1, 16},  {16, 16},
                                       {17, 32}, {64, 64}, {65, 128}};
    struct log_index ix;

    (void)state;
    assert_int_equal(log_index_open(&ix, 1), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(log_index_reserve(&ix, 0, UINT64_MAX, rows[i][0]), 0);
        assert_int_equal(ix.groups[0].cap, rows[i][1]);
    }
    assert_int_equal(log_index_reserve(&ix, 0, 1, (1u << 26) + 1), KV_ENOMEM);
    assert_int_equal(ix.groups[0].cap, 128);
    log_index_close(&ix);
}

static void room_is_freed_unless_a_commit_has_reserved_it(void **state)
{
    const struct log_change c = {
        .cut = UINT64_MAX, .first = 1, .count = 1, .head.last.pos.index = 1};
    const struct log_commit done = {
        .changes = &c, .changes_count = 1, .places = &(struct log_place){.commit = 9}};
    struct log_place place;
    struct log_state head;
    struct log_index ix;

    (void)state;
    assert_int_equal(log_index_open(&ix, 1), 0);
    assert_int_equal(log_index_reserve(&ix, 0, UINT64_MAX, 4096), 0);
    log_index_left(&ix, 2);
    assert_int_equal(ix.groups[0].cap, 4096);
    log_index_commit(&ix, &done);
    log_index_left(&ix, 3);
    assert_int_equal(ix.groups[0].cap, 16);
    (void)log_index_get(&ix, 0, 1, 2, &head, &place);
    assert_int_equal(place.commit, 9);
    log_index_close(&ix);
}

static void a_moment_has_the_heads_that_are_not_known(void **state)
{
    const struct log_change c = {.group = 2,
                                 .cut = 5,
                                 .base = 4,
                                 .head = {.base.pos.index = 4, .last.pos.index = 4},
                                 .head_hash = 9};
    const struct log_commit done = {6,  77, kv_bytes_str("i"),
                                    &c, 1,  &(struct log_place){0}};
    uint64_t known[3] = {0};
    struct log_head heads[3];
    raft_index bases[3] = {1, 1, 1};
    struct log_moment m = {.heads = heads, .bases = bases};
    struct log_index ix;

    (void)state;
    assert_int_equal(log_index_open(&ix, 3), 0);
    log_index_commit(&ix, &done);
    assert_int_equal(log_index_moment(&ix, known, &m), 1);
    assert_true(heads[0].group == 2 && heads[0].hash == 9);
    assert_true(bases[0] == 0 && bases[1] == 0 && bases[2] == 4);
    assert_true(m.number == 6 && m.heads_hash == 77);
    assert_true(m.identity_bytes == 1 && m.identity[0] == 'i');
    known[2] = 9;
    assert_int_equal(log_index_moment(&ix, known, &m), 0);
    log_index_close(&ix);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(equals_an_array_after_random_steps),
        cmocka_unit_test(room_is_what_is_needed_and_has_a_limit),
        cmocka_unit_test(room_is_freed_unless_a_commit_has_reserved_it),
        cmocka_unit_test(a_moment_has_the_heads_that_are_not_known),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/log_index", tests, NULL, NULL);
}
