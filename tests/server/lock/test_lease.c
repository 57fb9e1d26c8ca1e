/* tests/server/lock/test_lease.c - leases are found by claim and by what is due
 * first. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>

#include "common/base/prng.h"
#include "server/lock/lease.h"

enum {
    IDS = 300,
};

static struct lease *add(struct leases *t, const char *name, uint64_t id, uint64_t at)
{
    struct lease_ask ask = {.id = id, .deadline_ms = at, .ttl_ms = 5, .slot = 3};
    struct lease *l;

    ask.name = kv_bytes_str(name);
    ask.owner = kv_bytes_str("owner");
    l = leases_add(t, &ask);
    assert_non_null(l);
    assert_true(kv_bytes_equal(l->owner, ask.owner));
    return l;
}

static void the_same_number_in_two_locks_are_two_leases(void **state)
{
    struct leases t = {0};
    struct lease *a = add(&t, "a", 7, 50);
    struct lease *b = add(&t, "b", 7, 40);

    (void)state;
    assert_ptr_equal(leases_find(&t, kv_bytes_str("a"), 7), a);
    assert_ptr_equal(leases_find(&t, kv_bytes_str("b"), 7), b);
    assert_null(leases_find(&t, kv_bytes_str("c"), 7));
    assert_ptr_equal(leases_first(&t), b);
    leases_set(&t, b, 60);
    assert_ptr_equal(leases_first(&t), a);
    leases_remove(&t, a);
    assert_null(leases_find(&t, kv_bytes_str("a"), 7));
    assert_ptr_equal(leases_first(&t), b);
    leases_clear(&t);
    assert_null(leases_first(&t));
}

static void a_postponed_lease_keeps_its_place_until_it_is_reordered(void **state)
{
    struct leases t = {0};
    struct lease *a = add(&t, "a", 7, 40);
    struct lease *b = add(&t, "b", 8, 50);

    (void)state;
    leases_postpone(&t, a, 90);
    assert_ptr_equal(leases_first(&t), a);
    assert_int_equal(a->heap_ms, 40);
    assert_int_equal(a->deadline_ms, 90);
    leases_reorder(&t, a);
    assert_ptr_equal(leases_first(&t), b);
    leases_postpone(&t, a, 30); /* An earlier deadline must not be missed. */
    assert_ptr_equal(leases_first(&t), a);
    leases_check(&t);
    leases_clear(&t);
}

/* deadlines[i] 0: there is no lease i. */
static void assert_first(const struct leases *t, const uint64_t *deadlines)
{
    uint64_t least = UINT64_MAX;

    for (uint32_t i = 1; i < IDS; i++) {
        if (deadlines[i] != 0 && deadlines[i] < least) {
            least = deadlines[i];
        }
    }
    if (least == UINT64_MAX) {
        assert_null(leases_first(t));
    } else {
        assert_true(leases_first(t)->deadline_ms == least);
    }
}

static void random_changes_keep_the_first_one_first(void **state)
{
    uint64_t deadlines[IDS] = {0};
    struct leases t = {0};
    struct prng p;

    (void)state;
    prng_init(&p, 11);
    for (int step = 0; step < 20000; step++) {
        uint32_t id = 1 + (uint32_t)prng_below(&p, IDS - 1);
        struct lease *l = leases_find(&t, kv_bytes_str("lock"), id);

        assert_int_equal(l != NULL, deadlines[id] != 0);
        if (l == NULL) {
            deadlines[id] = 1 + prng_below(&p, 1000);
            (void)add(&t, "lock", id, deadlines[id]);
        } else if (prng_below(&p, 2) == 0) {
            deadlines[id] = 1 + prng_below(&p, 1000);
            leases_set(&t, l, deadlines[id]);
        } else {
            deadlines[id] = 0;
            leases_remove(&t, l);
        }
        assert_first(&t, deadlines);
    }
    leases_clear(&t);
}

/* A lease in a wrong place shows only when all before it are gone. */
static void whichever_is_removed_the_others_come_in_order(void **state)
{
    enum {
        COUNT = 31
    };
    struct prng p;

    (void)state;
    prng_init(&p, 12);
    for (uint32_t round = 0; round < 20 * COUNT; round++) {
        struct leases t = {0};
        uint64_t before_ms = 0;

        for (uint64_t id = 1; id <= COUNT; id++) {
            (void)add(&t, "lock", id, prng_below(&p, 1000));
        }
        leases_remove(&t, leases_find(&t, kv_bytes_str("lock"), 1 + round % COUNT));
        for (int left = COUNT - 1; left > 0; left--) {
            assert_true(leases_first(&t)->deadline_ms >= before_ms);
            before_ms = leases_first(&t)->deadline_ms;
            leases_remove(&t, leases_first(&t));
        }
        assert_null(leases_first(&t));
        leases_clear(&t);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_same_number_in_two_locks_are_two_leases),
        cmocka_unit_test(a_postponed_lease_keeps_its_place_until_it_is_reordered),
        cmocka_unit_test(random_changes_keep_the_first_one_first),
        cmocka_unit_test(whichever_is_removed_the_others_come_in_order),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/lease", tests, NULL, NULL);
}
