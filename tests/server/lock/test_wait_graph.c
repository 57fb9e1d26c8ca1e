/* tests/server/lock/test_wait_graph.c - deadlock victims against an exhaustive
 * search. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "server/lock/wait_graph.h"

enum {
    LOCKS = 4,
    PARTIES = 6,
    NONE = LOCKS,
    WAIT_ID =
        100, /* A party's token is its number + 1, its wait WAIT_ID + its number. */
};

/* Each party holds some locks, and waits for one at most; queues are in their order. */
struct world {
    uint32_t holds[PARTIES]; /* Bits. */
    uint32_t wants[PARTIES];
    uint32_t age_ms[PARTIES];
    uint32_t unasked; /* Bits of parties. */
    uint64_t later;   /* Added to the numbers of party 0. */
};

static struct arena arena;
static struct wait_graph_victim *victims;

static struct kv_bytes name_of(uint32_t lock)
{
    return kv_bytes(&"abcd"[lock], 1);
}

static uint32_t holders_of(const struct world *w, uint32_t lock)
{
    uint32_t bits = 0;

    for (uint32_t p = 0; p < PARTIES; p++) {
        bits |= (w->holds[p] >> lock & 1) << p;
    }
    return bits;
}

static void waiter_write(const struct world *w, uint32_t p, struct buf *b)
{
    uint8_t under[RPC_UNDER_BYTES_MAX], *end = under;

    for (uint32_t lock = 0; lock < LOCKS; lock++) {
        if ((w->holds[p] >> lock & 1) != 0) {
            end = rpc_under_put(end, &(struct rpc_under){name_of(lock), p + 1});
        }
    }
    rpc_wait_append(
        b, &(struct rpc_wait){.kind = RPC_WAIT_WAITER,
                              .is_asked = (w->unasked >> p & 1) == 0,
                              .age_ms = w->age_ms[p],
                              .id = WAIT_ID + p + (p == 0 ? w->later : 0),
                              .under = kv_bytes(under, (size_t)(end - under))});
}

static void world_write(const struct world *w, struct buf *b)
{
    static const char *const who[PARTIES] = {"ann", "b\"\n\033b", "cat", "d", "e", "f"};

    buf_init(b, 1 << 20);
    for (uint32_t lock = 0; lock < LOCKS; lock++) {
        uint32_t holders = holders_of(w, lock);

        rpc_wait_append(
            b, &(struct rpc_wait){.kind = RPC_WAIT_LOCK,
                                  .number = (uint16_t)__builtin_popcount(holders),
                                  .text = name_of(lock)});
        for (uint32_t p = 0; p < PARTIES; p++) {
            if ((holders >> p & 1) != 0) {
                rpc_wait_append(b, &(struct rpc_wait){.kind = RPC_WAIT_HOLDER,
                                                      .id = p + 1,
                                                      .text = kv_bytes_str(who[p])});
            }
        }
        for (uint32_t p = 0; p < PARTIES; p++) {
            if (w->wants[p] == lock) {
                waiter_write(w, p, b);
            }
        }
    }
}

static uint32_t judged(const struct world *before, const struct world *now,
                       bool names_all)
{
    struct buf a, b;
    uint32_t count = 0;

    world_write(before, &a);
    world_write(now, &b);
    arena_reset(&arena);
    assert_int_equal(
        wait_graph_find_victims(&(struct wait_graph_rounds){.before = buf_bytes(&a),
                                                            .now = buf_bytes(&b),
                                                            .names_all = names_all},
                                &arena, &victims, &count),
        0);
    buf_close(&a);
    buf_close(&b);
    return count;
}

/* ---- all orders ---- */

/* Returns whether p gets its lock once the parties in `done` have released theirs. */
static bool is_served(const struct world *w, uint32_t p, uint32_t done)
{
    uint32_t free, ahead = 0;

    if (w->wants[p] == NONE) {
        return true;
    }
    free = (uint32_t)__builtin_popcount(holders_of(w, w->wants[p]) & done);
    for (uint32_t q = 0; q < p; q++) {
        ahead += w->wants[q] == w->wants[p] && (done >> q & 1) == 0;
    }
    return ahead < free;
}

/* The parties that get through in some order, once those in `gone` have given up. */
static uint32_t get_through(const struct world *w, uint32_t gone)
{
    bool reached[1u << PARTIES] = {false};
    uint32_t any = 0;

    reached[gone] = true;
    for (uint32_t done = 0; done < 1u << PARTIES; done++) {
        for (uint32_t p = 0; reached[done] && p < PARTIES; p++) {
            any |= done;
            if (is_served(w, p, done)) {
                reached[done | 1u << p] = true;
            }
        }
    }
    return any;
}

/* Returns the parties in `stuck` that p waits for, directly or transitively. */
static uint32_t waited_for(const struct world *w, uint32_t p, uint32_t stuck)
{
    uint32_t bits = holders_of(w, w->wants[p]) & stuck;

    for (uint32_t i = 0; i < PARTIES * PARTIES; i++) {
        if ((bits >> (i % PARTIES) & 1) != 0) {
            bits |= holders_of(w, w->wants[i % PARTIES]) & stuck;
        }
    }
    return bits;
}

static void world_draw(struct prng *prng, struct world *w)
{
    *w = (struct world){0};
    for (uint32_t i = 0; i < LOCKS + prng_below(prng, 4); i++) {
        w->holds[prng_below(prng, PARTIES)] |= 1u << (i % LOCKS);
    }
    for (uint32_t p = 0; p < PARTIES; p++) {
        w->wants[p] = (uint32_t)prng_below(prng, LOCKS + 1);
        w->age_ms[p] = (uint32_t)prng_below(prng, 1000);
    }
}

static void victims_are_in_deadlocks_and_end_them_all(void **state)
{
    const uint32_t all = (1u << PARTIES) - 1;
    uint32_t by_count[PARTIES + 1] = {0};
    struct prng prng;
    struct world w;

    (void)state;
    prng_init(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        uint32_t count, gone = 0;

        world_draw(&prng, &w);
        count = judged(&w, &w, true);
        by_count[count]++;
        for (uint32_t k = 0; k < count; k++) {
            uint32_t p = (uint32_t)victims[k].id - WAIT_ID;
            uint32_t stuck = all & ~get_through(&w, gone), knot;

            assert_true((stuck >> p & 1) != 0);
            knot = waited_for(&w, p, stuck);
            for (uint32_t q = 0; q < PARTIES; q++) {
                assert_true((knot >> q & 1) == 0 ||
                            (w.age_ms[q] >= w.age_ms[p] &&
                             (waited_for(&w, q, stuck) >> p & 1) != 0));
            }
            gone |= 1u << p;
        }
        assert_int_equal(get_through(&w, gone), all);
    }
    assert_true(by_count[0] > 100 && by_count[1] > 100 && by_count[3] > 100);
}

/* ---- individual cases ---- */

static const struct world ring = {
    .holds = {1, 2, 4, 8}, .wants = {1, 2, 0, 0, NONE, NONE}, .age_ms = {5, 6, 7, 1}};

static void a_wait_counts_only_if_both_rounds_have_it(void **state)
{
    struct world other = ring;

    (void)state;
    assert_int_equal(judged(&ring, &ring, true), 1);
    other.wants[1] = NONE;
    assert_int_equal(judged(&other, &ring, true), 0);
    other = ring;
    other.later = 50; /* It has given up, and come again. */
    assert_int_equal(judged(&ring, &other, true), 0);
    other = ring;
    other.holds[1] = 0; /* The token is a new one. */
    other.holds[4] = 2;
    assert_int_equal(judged(&other, &ring, true), 0);
}

static void a_waiter_without_a_request_is_no_victim(void **state)
{
    struct world w = ring;

    (void)state;
    w.unasked = 1;
    assert_int_equal(judged(&w, &w, true), 1);
    assert_int_equal(victims[0].id, WAIT_ID + 1);
    w.unasked = 7;
    assert_int_equal(judged(&w, &w, true), 0);
}

static void the_victim_gets_a_one_line_reason(void **state)
{
    (void)state;
    assert_int_equal(judged(&ring, &ring, true), 1);
    assert_string_equal(victims[0].why,
                        "b is held by \"b???b\", who waits for c, held by \"cat\", who "
                        "waits for a, which you hold");
    assert_int_equal(judged(&ring, &ring, false), 1);
    assert_string_equal(
        victims[0].why,
        "b is held by \"b???b\", who waits, through 1 more lock, for a, which you "
        "hold");
}

/* Cycles of `size` locks with the longest names. */
static uint32_t judged_rings(uint32_t locks, uint32_t size, struct arena *a)
{
    char name[KV_LOCK_NAME_BYTES_MAX + 1], held[sizeof name];
    uint8_t under[RPC_UNDER_BYTES_MAX];
    uint32_t count = 0;
    struct buf b;
    int rc;

    buf_init(&b, 1 << 24);
    for (uint32_t i = 0; i < locks; i++) {
        struct rpc_under one = {.token = 1};
        struct rpc_wait w = {RPC_WAIT_LOCK, true, 1, 0, 1, {0}, {0}};

        (void)snprintf(name, sizeof name, "%-256u", i);
        (void)snprintf(held, sizeof held, "%-256u", i - i % size + (i + 1) % size);
        w.text = kv_bytes_str(name);
        rpc_wait_append(&b, &w);
        w.kind = RPC_WAIT_HOLDER;
        rpc_wait_append(&b, &w);
        one.lock = kv_bytes_str(held);
        w.kind = RPC_WAIT_WAITER;
        w.id = 2;
        w.under = kv_bytes(under, (size_t)(rpc_under_put(under, &one) - under));
        rpc_wait_append(&b, &w);
    }
    rc = wait_graph_find_victims(&(struct wait_graph_rounds){.before = buf_bytes(&b),
                                                             .now = buf_bytes(&b),
                                                             .names_all = true},
                                 a, &victims, &count);
    buf_close(&b);
    return rc == 0 ? count : UINT32_MAX;
}

static void long_and_many_cycles_stay_in_bounds(void **state)
{
    struct arena small;

    (void)state;
    assert_int_equal(judged_rings(5000, 5000, &arena), 1);
    assert_non_null(strstr(victims[0].why, ", through 4998 more locks, for "));
    assert_non_null(strstr(victims[0].why, "...\", which you hold"));
    assert_int_equal(judged_rings(5000, 2, &arena), WAITS_VICTIMS_MAX);
    arena_init(&small, 1024, 4096);
    assert_int_equal(judged_rings(100, 2, &small), UINT32_MAX);
    arena_close(&small);
}

/* ---- lists that are written record by record ---- */

static struct buf list;

static void lock_add(const char *name, uint16_t permits)
{
    rpc_wait_append(&list, &(struct rpc_wait){.kind = RPC_WAIT_LOCK,
                                              .number = permits,
                                              .text = kv_bytes_str(name)});
}

static void holder_add(uint64_t token, const char *who)
{
    rpc_wait_append(&list, &(struct rpc_wait){.kind = RPC_WAIT_HOLDER,
                                              .id = token,
                                              .text = kv_bytes_str(who)});
}

/* Its age is its number. */
static void waiter_add(uint32_t id, const char *held, uint64_t token)
{
    uint8_t under[RPC_UNDER_BYTES_MAX];
    const uint8_t *end =
        rpc_under_put(under, &(struct rpc_under){kv_bytes_str(held), token});

    rpc_wait_append(
        &list, &(struct rpc_wait){.kind = RPC_WAIT_WAITER,
                                  .is_asked = true,
                                  .age_ms = id,
                                  .id = id,
                                  .under = kv_bytes(under, (size_t)(end - under))});
}

static void link_add(const char *name, const char *who, uint32_t id, const char *held)
{
    lock_add(name, 1);
    holder_add(1, who);
    waiter_add(id, held, 1);
}

/* Evaluates the list as both rounds, and empties it. */
static uint32_t list_judged(void)
{
    struct wait_graph_rounds rounds = {
        .before = buf_bytes(&list), .now = buf_bytes(&list), .names_all = true};
    uint32_t count = 0;

    assert_int_equal(wait_graph_find_victims(&rounds, &arena, &victims, &count), 0);
    buf_reset(&list);
    return count;
}

static void names_are_quoted_cleaned_and_cut(void **state)
{
#define TEN  "0123456789"
#define MOST TEN TEN TEN TEN TEN TEN TEN "01234567"
    static const char *const rows[][2] = {
        {"a", "a is held by you"},
        {"a b", "\"a b\" is held by you"},
        {"\x1f!\"#~\x7f\x80", "?!?#~?? is held by you"},
        {MOST, MOST " is held by you"},
        {MOST " ", MOST "... is held by you"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        link_add(rows[i][0], "me", 10, rows[i][0]);
        assert_int_equal(list_judged(), 1);
        assert_string_equal(victims[0].why, rows[i][1]);
    }
    link_add("a", MOST "8", 10, "b");
    link_add("b", "me", 11, "a");
    assert_int_equal(list_judged(), 1);
    assert_string_equal(victims[0].why, "a is held by \"" MOST
                                        "...\", who waits for b, which you hold");
}

static void a_long_cycle_is_reported_as_far_as_it_fits(void **state)
{
    (void)state;
    for (int more = 0; more <= 1; more++) {
        /* 364 bytes of the 512 are for steps, the rest for the end. */
        const char *last = more ? TEN "0123456" : TEN "012345";
        char want[WAITS_TEXT_BYTES];

        link_add("a", MOST, 10, "f");
        link_add("b", MOST, 11, "a");
        link_add("c", MOST, 12, "b");
        link_add("d", last, 13, "c");
        link_add("e", "", 14, "d");
        link_add("f", "me", 15, "e");
        assert_int_equal(list_judged(), 1);
        (void)snprintf(want, sizeof want,
                       "a is held by \"" MOST "\", who waits for b, held by \"" MOST
                       "\", who waits for c, held by \"" MOST
                       "\", who waits%s for f, which you hold",
                       more ? ", through 2 more locks,"
                            : " for d, held by \"" TEN
                              "012345\", who waits, through 1 more lock,");
        assert_string_equal(victims[0].why, want);
    }
}

static void a_round_ends_at_most_the_eight_youngest_waits(void **state)
{
    (void)state;
    link_add("a", "me", 30, "a");
    for (uint32_t id = 29; id > 20; id--) {
        waiter_add(id, "a", 1);
    }
    assert_int_equal(list_judged(), 8);
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(victims[i].id, 21 + i);
    }
}

static void a_permit_that_comes_back_moves_the_queue(void **state)
{
    (void)state;
    for (uint16_t permits = 1; permits <= 2; permits++) {
        holder_add(1, "of no lock");
        lock_add("a", permits);
        holder_add(1, "me");
        waiter_add(10, "a", 1);
        waiter_add(11, "a", 1);
        waiter_add(12, "a", 2);  /* An expired token, */
        waiter_add(13, "a", 10); /* and a token that never existed. */
        rpc_wait_append(&list, &(struct rpc_wait){.kind = RPC_WAIT_CUT});
        assert_int_equal(list_judged(), permits == 1 ? 2 : 0);
    }
}

static void with_any_memory_the_answer_is_whole_or_none(void **state)
{
    uint32_t count = UINT32_MAX;

    (void)state;
    for (size_t bytes = 256; count == UINT32_MAX; bytes += 64) {
        struct arena small;

        arena_init(&small, 256, bytes);
        count = judged_rings(20, 2, &small);
        arena_close(&small);
    }
    assert_int_equal(count, 10);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(victims_are_in_deadlocks_and_end_them_all),
        cmocka_unit_test(a_wait_counts_only_if_both_rounds_have_it),
        cmocka_unit_test(a_waiter_without_a_request_is_no_victim),
        cmocka_unit_test(the_victim_gets_a_one_line_reason),
        cmocka_unit_test(long_and_many_cycles_stay_in_bounds),
        cmocka_unit_test(names_are_quoted_cleaned_and_cut),
        cmocka_unit_test(a_long_cycle_is_reported_as_far_as_it_fits),
        cmocka_unit_test(a_round_ends_at_most_the_eight_youngest_waits),
        cmocka_unit_test(a_permit_that_comes_back_moves_the_queue),
        cmocka_unit_test(with_any_memory_the_answer_is_whole_or_none),
    };
    int failed;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    buf_init(&list, 65536);
    arena_init(&arena, 65536, 0);
    failed = cmocka_run_group_tests_name("server/waits", tests, NULL, NULL);
    arena_close(&arena);
    buf_close(&list);
    return failed;
}
