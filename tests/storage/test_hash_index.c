/* tests/storage/test_hash_index.c - a row is found where it was, and never another. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"
#include "storage/hash_index.h"
#include "storage/lmdb_page.h"
#include "storage/row.h"
#include "tests/lib/store_dir.h"

enum {
    PAGE = 4096,
    PAGES = 8192,
    ROW_ROOM = 64, /* Bytes for each row of the pages below. */
    ROWS_OF_PAGE = PAGE / ROW_ROOM,
    ROWS = (PAGES - 1) * ROWS_OF_PAGE, /* Four for each place of the table. */
};

struct fixture {
    uint8_t *map;
    struct hash_index x;
};

static struct fixture f;

static int setup(void **state)
{
    (void)state;
    f.map = aligned_alloc(PAGE, (size_t)PAGES * PAGE);
    assert_non_null(f.map);
    memset(f.map, 0, (size_t)PAGES * PAGE);
    assert_int_equal(hash_index_open(&f.x, f.map, (struct lmdb_pages){.bytes = PAGE}),
                     0);
    hash_index_see(&f.x, 1);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    hash_index_close(&f.x);
    free(f.map);
    return 0;
}

/* Writes a row as LMDB does (storage/lmdb_page.h); returns where its value lies. */
static uint8_t *row_write(uint32_t at, struct kv_bytes key, uint32_t value)
{
    uint8_t *row = f.map + PAGE + (size_t)at * ROW_ROOM;
    uint16_t head[4] = {sizeof value, 0, 0, (uint16_t)key.len};

    assert_true(sizeof head + key.len + sizeof value <= ROW_ROOM);
    memcpy(row, head, sizeof head);
    memcpy(row + sizeof head, key.data, key.len);
    memcpy(row + sizeof head + key.len, &value, sizeof value);
    return row + sizeof head + key.len;
}

static struct kv_bytes key_of(uint32_t i, char room[32])
{
    snprintf(room, 32, "user:%u", i);
    return kv_bytes_str(room);
}

static void what_is_found_is_right_and_most_is_found(void **state)
{
    uint32_t found = 0;
    char room[32];

    (void)state;
    for (uint32_t i = 0; i < 100000; i++) {
        struct kv_bytes key = key_of(i, room);

        hash_index_keep(&f.x, key, row_write(i, key, i));
    }
    for (uint32_t i = 0; i < ROWS; i++) {
        struct kv_bytes value;
        uint32_t there;

        if (hash_index_find(&f.x, key_of(i, room), &value)) {
            assert_true(i < 100000);
            assert_int_equal(value.len, sizeof there);
            memcpy(&there, value.data, sizeof there);
            assert_int_equal(there, i);
            found++;
        }
    }
    print_message("%u of 100000 found\n", found);
    assert_true(found > 80000);
}

static void new_rows_take_the_place_of_old_ones(void **state)
{
    uint32_t found = 0;
    struct kv_bytes value;
    char room[32];

    (void)state;
    for (uint32_t i = 0; i < ROWS; i++) {
        struct kv_bytes key = key_of(i, room);

        hash_index_keep(&f.x, key, row_write(i, key, i));
        assert_true(hash_index_find(&f.x, key, &value));
    }
    for (uint32_t i = 0; i < ROWS; i++) {
        found += hash_index_find(&f.x, key_of(i, room), &value);
    }
    assert_true(found > 100000 && found < ROWS);
}

static void another_commit_is_another_map(void **state)
{
    struct kv_bytes key = kv_bytes_str("greeting");
    struct kv_bytes value;

    (void)state;
    hash_index_keep(&f.x, key, row_write(3, key, 7));
    hash_index_see(&f.x, 1);
    assert_true(hash_index_find(&f.x, key, &value));
    hash_index_see(&f.x, 2);
    assert_false(hash_index_find(&f.x, key, &value));
}

static void a_place_with_another_key_is_not_the_row(void **state)
{
    struct kv_bytes key = kv_bytes_str("greeting");
    struct kv_bytes value;

    (void)state;
    hash_index_keep(&f.x, key, row_write(3, key, 7));
    (void)row_write(3, kv_bytes_str("greetinG"), 7);
    assert_false(hash_index_find(&f.x, key, &value));
}

static void a_damaged_length_is_not_followed(void **state)
{
    struct kv_bytes key = kv_bytes_str("greeting");
    uint8_t *at = row_write(ROWS - 1, key, 7); /* The last one of the map. */
    uint16_t length = PAGE;
    struct kv_bytes value;

    (void)state;
    hash_index_keep(&f.x, key, at);
    assert_true(hash_index_find(&f.x, key, &value));
    memcpy(f.map + PAGE + (size_t)(ROWS - 1) * ROW_ROOM, &length, sizeof length);
    assert_false(hash_index_find(&f.x, key, &value));
}

static void without_a_map_nothing_is_kept(void **state)
{
    struct kv_bytes key = kv_bytes_str("greeting");
    struct hash_index x;
    struct kv_bytes value;

    (void)state;
    assert_int_equal(hash_index_open(&x, NULL, f.x.pages), 0);
    hash_index_see(&x, 1);
    hash_index_keep(&x, key, row_write(3, key, 7));
    assert_false(hash_index_find(&x, key, &value));
    hash_index_close(&x);
}

/* ---- in a store ---- */

static void checkpoint(struct store *s, struct state_meta *meta, const char *text)
{
    struct row row = {.kind = ROW_KV,
                      .rev = 1,
                      .blind = true,
                      .key = kv_bytes_str("greeting"),
                      .value = kv_bytes_str(text)};

    meta->applied.pos = (struct raft_pos){1, 1};
    meta->rows_count++;
    meta->rows_bytes += row.key.len + row.value.len;
    meta->state_hash += row_hash(&row);
    assert_int_equal(s->ops->checkpoint(s, 1, meta, &row, 1), 0);
}

static void a_store_reads_what_the_last_checkpoint_wrote(void **state)
{
    static const char *const texts[] = {"hello", "again", "ciao!", "salve"};
    char dir[STORE_DIR_BYTES];
    struct state_meta meta = {0};
    struct arena arena;
    struct store *s;

    (void)state;
    store_dir_make(dir);
    assert_int_equal(store_dir_open(dir, &s), 0);
    arena_init(&arena, 4096, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        checkpoint(s, &meta, texts[i]);
        for (int again = 0; again < 3; again++) {
            struct row row;

            assert_int_equal(
                s->ops->state_get(s, 1, ROW_KV, kv_bytes_str("greeting"), &arena, &row),
                0);
            assert_true(kv_bytes_equal(row.value, kv_bytes_str(texts[i])));
        }
    }
    arena_close(&arena);
    s->ops->close(s);
    store_dir_remove(dir);
}

int main(int argc, char **argv)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(what_is_found_is_right_and_most_is_found),
        T(new_rows_take_the_place_of_old_ones),
        T(another_commit_is_another_map),
        T(a_place_with_another_key_is_not_the_row),
        T(a_damaged_length_is_not_followed),
        T(without_a_map_nothing_is_kept),
        cmocka_unit_test(a_store_reads_what_the_last_checkpoint_wrote),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/hash_index", tests, NULL, NULL);
}
