/* tests/server/test_waits.c - victims of deadlocks, against trying all orders. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "raft/base/err.h"
#include "raft/base/prng.h"
#include "server/waits.h"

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
static struct waits_victim *victims;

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
    assert_int_equal(waits_judge(&(struct waits_rounds){.before = buf_bytes(&a),
                                                        .now = buf_bytes(&b),
                                                        .names_all = names_all},
                                 &arena, &victims, &count),
                     0);
    buf_close(&a);
    buf_close(&b);
    return count;
}

/* ---- all orders ---- */

/* Is its lock given to it, when the parties in `done` have given back all they had? */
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

/* Those of `stuck` that p waits for, over others or not. */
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

/* ---- one by one ---- */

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

static void who_cannot_be_told_is_no_victim(void **state)
{
    struct world w = ring;

    (void)state;
    w.unasked = 1;
    assert_int_equal(judged(&w, &w, true), 1);
    assert_int_equal(victims[0].id, WAIT_ID + 1);
    w.unasked = 7;
    assert_int_equal(judged(&w, &w, true), 0);
}

static void the_victim_hears_why_in_one_line(void **state)
{
    (void)state;
    assert_int_equal(judged(&ring, &ring, true), 1);
    assert_string_equal(victims[0].why,
                        "b is held by \"b???b\", who waits for c, held by \"cat\", who "
                        "waits for a, which you hold");
    assert_int_equal(judged(&ring, &ring, false), 1);
    assert_string_equal(victims[0].why,
                        "b is held by \"b???b\", who waits, over 1 more "
                        "lock, for a, which you hold");
}

/* Rings of `size` locks with the longest names. */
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
    rc = waits_judge(&(struct waits_rounds){.before = buf_bytes(&b),
                                            .now = buf_bytes(&b),
                                            .names_all = true},
                     a, &victims, &count);
    buf_close(&b);
    return rc == 0 ? count : UINT32_MAX;
}

static void long_rings_and_many_stay_in_bounds(void **state)
{
    struct arena small;

    (void)state;
    assert_int_equal(judged_rings(5000, 5000, &arena), 1);
    assert_non_null(strstr(victims[0].why, ", over 4998 more locks, for "));
    assert_non_null(strstr(victims[0].why, "...\", which you hold"));
    assert_int_equal(judged_rings(5000, 2, &arena), WAITS_VICTIMS_MAX);
    arena_init(&small, 1024, 4096);
    assert_int_equal(judged_rings(100, 2, &small), UINT32_MAX);
    arena_close(&small);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(victims_are_in_deadlocks_and_end_them_all),
        cmocka_unit_test(a_wait_counts_only_if_both_rounds_have_it),
        cmocka_unit_test(who_cannot_be_told_is_no_victim),
        cmocka_unit_test(the_victim_hears_why_in_one_line),
        cmocka_unit_test(long_rings_and_many_stay_in_bounds),
    };
    int failed;

    arena_init(&arena, 65536, 0);
    failed = cmocka_run_group_tests_name("server/waits", tests, NULL, NULL);
    arena_close(&arena);
    return failed;
}
