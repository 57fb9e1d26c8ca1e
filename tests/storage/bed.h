/* tests/storage/bed.h - one bed for both stores: LMDB and memory.
 *
 * Each case runs twice, over a struct bed that hides which store it is.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_STORAGE_BED_H
#define KV_TESTS_STORAGE_BED_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/store_dir.h"

/* A store that can be closed and opened again. */
struct bed {
    bool in_memory;
    struct mem_store *disk;
    char dir[STORE_DIR_BYTES];
    struct store *s;
    struct arena arena;
};

static inline void bed_open(struct bed *b, bool in_memory)
{
    *b = (struct bed){.in_memory = in_memory};
    arena_init(&b->arena, 4096, 0);
    if (in_memory) {
        assert_int_equal(mem_store_new(12345, &b->disk), 0);
        b->s = mem_store_base(b->disk);
    } else {
        store_dir_make_fast(b->dir);
        assert_int_equal(store_dir_open(b->dir, &b->s), 0);
    }
}

static inline int bed_reopen(struct bed *b)
{
    b->s->ops->close(b->s);
    return b->in_memory ? mem_store_reopen(b->disk) : store_dir_open(b->dir, &b->s);
}

static inline void bed_close(struct bed *b)
{
    b->s->ops->close(b->s);
    if (b->in_memory) {
        mem_store_free(b->disk);
    } else {
        store_dir_remove(b->dir);
    }
    arena_close(&b->arena);
}

static inline int bed_setup(void **state, bool in_memory)
{
    struct bed *b = kv_mem_zalloc(sizeof *b);

    assert_non_null(b);
    bed_open(b, in_memory);
    *state = b;
    return 0;
}

static inline int setup_memory(void **state)
{
    return bed_setup(state, true);
}

static inline int setup_lmdb(void **state)
{
    return bed_setup(state, false);
}

static inline int teardown(void **state)
{
    bed_close(*state);
    kv_mem_free(*state);
    return 0;
}

#define ON_LMDB(test) cmocka_unit_test_setup_teardown(test, setup_lmdb, teardown)
#define ON_BOTH(test)                                        \
    {#test " (memory)", test, setup_memory, teardown, NULL}, \
    {                                                        \
#test " (lmdb)", test, setup_lmdb, teardown, NULL    \
    }

#endif
