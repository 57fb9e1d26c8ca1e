/* tests/server/txn/test_coordinator_heat.c - the counts of hot keys, and their
 * decay. */
#include "server/txn/coordinator_heat.h"

#include <stdio.h>

#include "common/base/hash.h"
#include "tests/server/txn_test.h"

static uint32_t heat_of(const struct heat_table *t, const char *key)
{
    struct claim room;
    struct claims claims = claims_of_key(kv_bytes_str(key), 0, true, &room);

    return heat_find(t, &claims).heat;
}

static void count(struct heat_table *t, const char *key, uint32_t times)
{
    while (times-- > 0) {
        heat_count(t, kv_bytes_str(key));
    }
}

static void heat_halves_with_each_half_life(void **state)
{
    struct heat_table t = {0};

    (void)state;
    heat_advance(&t, 1000, 100);
    count(&t, "a", 40);
    heat_advance(&t, 1099, 100);
    assert_int_equal(heat_of(&t, "a"), 40);
    heat_advance(&t, 1150, 100);
    assert_int_equal(heat_of(&t, "a"), 20);
    heat_advance(&t, 1300, 100);
    assert_int_equal(heat_of(&t, "a"), 5);
    heat_advance(&t, 1300 + 32 * 100, 100);
    assert_int_equal(heat_of(&t, "a"), 0);
}

static void the_more_contended_key_keeps_a_cell(void **state)
{
    struct heat_table t = {0};
    char other[16];
    uint32_t number = 0;

    (void)state;
    do {
        (void)snprintf(other, sizeof other, "b%u", number++);
    } while ((kv_hash64(other, strlen(other)) ^ kv_hash64("a", 1)) % HEAT_CELLS != 0);
    count(&t, "a", 5);
    count(&t, other, 2);
    assert_int_equal(heat_of(&t, "a"), 3);
    assert_int_equal(heat_of(&t, other), 0);
    count(&t, other, 7);
    assert_int_equal(heat_of(&t, "a"), 0);
    assert_int_equal(heat_of(&t, other), 4);
}

static void the_hottest_claim_is_found_and_merged(void **state)
{
    struct claim items[] = {{.begin = kv_bytes_str("a")},
                            {.begin = kv_bytes_str("b")},
                            {.begin = kv_bytes_str("c")}};
    struct heat_table t = {0}, other = {0};
    struct hot_key key;

    (void)state;
    count(&t, "a", 2);
    count(&t, "b", 9);
    count(&t, "c", 3);
    key = heat_find(&t, &(struct claims){.items = items, .count = 3});
    heat_merge(&other, key);
    heat_merge(&other, (struct hot_key){key.hash, 1});
    assert_int_equal(heat_of(&other, "b"), 9);
    heat_merge(&other, (struct hot_key){key.hash, UINT32_MAX});
    assert_int_equal(heat_of(&other, "b"), HEAT_MAX);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(heat_halves_with_each_half_life),
        cmocka_unit_test(the_more_contended_key_keeps_a_cell),
        cmocka_unit_test(the_hottest_claim_is_found_and_merged),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/coordinator_heat", tests, NULL, NULL);
}
