/* tests/common/test_memory_usage.c - only resident pages count, and only once. */
#include "tests/rpc/rpc_test.h"

#include <sys/mman.h>
#include <sys/prctl.h>

#include "common/util/memory_usage.h"

enum {
    MIB = 1024 * 1024,
    LARGE = 64 * MIB, /* malloc always maps an object of this size anew. */
    SLACK = MIB,      /* For partial pages, and what a test build writes. */
};

static void counts_the_written_part_of_a_large_object(void **state)
{
    struct memory_usage u = {0};
    uint8_t *object;

    (void)state;
    (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    object = kv_mem_realloc(NULL, LARGE);
    assert_non_null(object);
    memset(object + 20 * MIB, 1, 8 * MIB);

    memory_add(&u, MEMORY_LOCKS, object);
    memory_add(&u, MEMORY_LOCKS, NULL);

    assert_in_range(u.resident_bytes[MEMORY_LOCKS], 8 * MIB, 8 * MIB + SLACK);
    assert_int_equal(u.resident_bytes[MEMORY_LOCKS] + u.untouched_bytes,
                     memory_object_bytes(object));
    kv_mem_free(object);
}

static void counts_each_block_of_an_arena(void **state)
{
    struct memory_usage u = {0};
    struct arena a;

    (void)state;
    arena_init(&a, 4096, 0);
    for (int i = 0; i < 100; i++) {
        assert_non_null(arena_zalloc(&a, 4000));
    }

    memory_add_arena(&u, MEMORY_DELTAS, &a);

    assert_in_range(u.resident_bytes[MEMORY_DELTAS], 100 * 4096, 100 * 4200);
    arena_close(&a);
}

static void forgets_the_pages_that_a_mapping_has_released(void **state)
{
    struct memory_usage u = {0};
    uint8_t *map =
        mmap(NULL, LARGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    (void)state;
    assert_true(map != MAP_FAILED);
    (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    memset(map + 40 * MIB, 1, 8 * MIB);
    assert_int_equal(madvise(map + 42 * MIB, 2 * MIB, MADV_DONTNEED), 0);

    memory_add_mapping(&u, MEMORY_JOURNAL, map, LARGE);

    assert_int_equal(u.resident_bytes[MEMORY_JOURNAL], 6 * MIB);
    assert_int_equal(u.mapped_bytes, 6 * MIB);
    assert_int_equal(munmap(map, LARGE), 0);
}

static void does_not_count_unexplained_memory_as_free(void **state)
{
    struct memory_usage u = {0};
    void *unexplained = kv_mem_realloc(NULL, LARGE);

    (void)state;
    assert_non_null(unexplained);

    memory_usage_finish(&u, 2 * LARGE);

    assert_int_equal(u.anonymous_bytes, 2 * LARGE);
    assert_in_range(u.resident_bytes[MEMORY_ALLOCATOR_FREE], 0, SLACK);
    kv_mem_free(unexplained);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(does_not_count_unexplained_memory_as_free),
    cmocka_unit_test(counts_the_written_part_of_a_large_object),
    cmocka_unit_test(counts_each_block_of_an_arena),
    cmocka_unit_test(forgets_the_pages_that_a_mapping_has_released),
};

TEST_MAIN("common/memory_usage", tests)
