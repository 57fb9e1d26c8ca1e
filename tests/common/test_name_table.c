/* tests/common/test_name_table.c - compares the hash table with a plain array. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/prng.h"
#include "common/util/name_table.h"

enum {
    ITEMS = 300,
};

/* Items come in pairs with the same name and different kinds. */
static void compare(struct name_table *t, uint32_t count)
{
    static struct named items[ITEMS];
    static uint32_t numbers[ITEMS];
    bool in[ITEMS] = {false};
    struct named *next;
    struct prng prng;

    prng_init(&prng, count);
    for (int step = 0; step < 10000; step++) {
        uint32_t i = (uint32_t)prng_below(&prng, count);
        struct kv_bytes name = kv_bytes(&numbers[i], i < 2 ? 0 : sizeof numbers[i]);

        numbers[i] = i / 2;
        assert_ptr_equal(name_table_find(t, i % 2, name), in[i] ? &items[i] : NULL);
        if (in[i]) {
            name_table_remove(t, &items[i]);
        } else {
            items[i] = (struct named){.name = name, .kind = i % 2};
            name_table_add(t, &items[i]);
        }
        in[i] = !in[i];
    }
    for (struct named *at = name_table_next(t, NULL); at != NULL; at = next) {
        next = name_table_next(t, at);
        assert_true(in[at - items]);
        in[at - items] = false;
        name_table_remove(t, at);
    }
    assert_int_equal(t->count, 0);
    assert_null(memchr(in, true, sizeof in));
    name_table_close(t);
}

static void finds_and_walks_what_was_added_and_nothing_else(void **state)
{
    struct name_table t = {.seed = 5};

    (void)state;
    compare(&t, 6);
    compare(&t, ITEMS);
}

static void works_without_memory_for_more_chains(void **state)
{
    struct arena arena;

    (void)state;
    for (size_t bytes = 128; bytes <= 8192; bytes *= 4) {
        arena_init(&arena, 64, bytes);
        compare(&(struct name_table){.arena = &arena}, ITEMS);
        arena_close(&arena);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_and_walks_what_was_added_and_nothing_else),
        cmocka_unit_test(works_without_memory_for_more_chains),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/name_table", tests, NULL, NULL);
}
