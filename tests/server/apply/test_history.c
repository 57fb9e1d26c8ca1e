/* tests/server/apply/test_history.c - batches of changes: whole, in order, bounded. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "server/apply/history.h"

static void note(struct history *h, const char *key, const char *before,
                 const char *after)
{
    struct row old = {.kind = ROW_KV, .key = kv_bytes_str(key)};
    struct row now = {
        .kind = ROW_KV, .key = kv_bytes_str(key), .deleted = after == NULL};

    if (before != NULL) {
        old.value = kv_bytes_str(before);
    }
    if (after != NULL) {
        now.value = kv_bytes_str(after);
    }
    history_changing(h, before == NULL ? NULL : &old, &now);
}

/* An entry that puts one key. */
static void put(struct history *h, uint64_t rev, const char *key, const char *value)
{
    history_begin(h, rev, HISTORY_DEL);
    note(h, key, NULL, value);
    assert_int_equal(history_commit(h), 1);
}

/* All batches behind `rev`, as "rev:key=value," and "rev:key-(prev),". */
static const char *text_of(const struct history *h, uint64_t rev)
{
    static char text[4096];
    struct history_place place = history_find(h, rev);
    struct history_batch batch;
    struct history_change c;
    int at = 0;

    text[0] = '\0';
    while (history_next(&place, &batch)) {
        while (history_take(&batch.changes, &c)) {
            at += snprintf(text + at, sizeof text - (size_t)at,
                           "%llu:%.*s%s%.*s(%.*s),", (unsigned long long)batch.rev,
                           (int)c.key.len, (const char *)c.key.data,
                           c.cause == HISTORY_PUT ? "=" : "-", (int)c.value.len,
                           c.value.len > 0 ? (const char *)c.value.data : "",
                           c.has_prev ? (int)c.prev.len : 1,
                           c.has_prev ? (const char *)c.prev.data : "?");
        }
    }
    return text;
}

static void batches_come_back_whole_and_in_order(void **state)
{
    struct history h;

    (void)state;
    history_init(&h, 1 << 20);
    history_reset(&h, 4);
    assert_string_equal(text_of(&h, 4), "");
    put(&h, 5, "a", "1");
    history_begin(&h, 7, HISTORY_DEL);
    note(&h, "a", "1", NULL);
    note(&h, "b", "x", "y");
    assert_int_equal(history_commit(&h), 1);
    assert_string_equal(text_of(&h, 4), "5:a=1(?),7:a-(1),7:b=y(x),");
    assert_string_equal(text_of(&h, 5), "7:a-(1),7:b=y(x),");
    assert_string_equal(text_of(&h, 6), "7:a-(1),7:b=y(x),");
    assert_string_equal(text_of(&h, 7), "");
    history_close(&h);
}

static void an_entry_that_failed_leaves_nothing(void **state)
{
    struct history h;

    (void)state;
    history_init(&h, 1 << 20);
    history_begin(&h, 5, HISTORY_DEL);
    note(&h, "a", NULL, "1");
    note(&h, "a", "1", NULL); /* Taken back. */
    history_abort(&h);
    history_begin(&h, 6, HISTORY_DEL);
    assert_int_equal(history_commit(&h), 0);
    assert_string_equal(text_of(&h, 0), "");
    history_close(&h);
}

/* A Redis DEL has no limit on the bytes that it removes. */
static void a_delete_of_many_large_values_loses_only_those_values(void **state)
{
    static char value[1000 * 1000];
    struct history h;

    (void)state;
    memset(value, 'x', sizeof value - 1);
    history_init(&h, 1 << 20);
    for (uint32_t keys = 17; keys <= 68; keys *= 4) {
        struct history_place place;
        struct history_batch batch;
        struct history_change c;

        history_begin(&h, keys, HISTORY_DEL);
        for (uint32_t i = 0; i < keys; i++) {
            note(&h, (char[]){(char)('0' + i), 0}, value, NULL);
        }
        assert_int_equal(history_commit(&h), 1);
        place = history_newest(&h);
        assert_true(history_next(&place, &batch));
        assert_int_equal(batch.count, keys);
        for (uint32_t i = 0; i < keys; i++) {
            assert_true(history_take(&batch.changes, &c));
            assert_int_equal(c.key.data[0], '0' + i);
            assert_int_equal(c.has_prev, keys == 17);
        }
        assert_int_equal(batch.prev_bytes, keys == 17 ? keys * strlen(value) : 0);
    }
    history_close(&h);
}

static void a_key_appears_once_in_a_batch(void **state)
{
    struct history h;

    (void)state;
    history_init(&h, 1 << 20);
    history_begin(&h, 5, HISTORY_DEL);
    note(&h, "a", "old", "1");
    note(&h, "b", NULL, "1");
    note(&h, "c", NULL, "1");
    note(&h, "a", "1", NULL);
    note(&h, "b", "1", NULL); /* Came and went. */
    note(&h, "c", "1", "2");
    assert_int_equal(history_commit(&h), 1);
    assert_string_equal(text_of(&h, 0), "5:a-(old),5:c=2(?),");
    history_close(&h);
}

static void the_oldest_go_and_the_floor_says_so(void **state)
{
    char value[1000];
    struct history h;
    struct history_place place;
    struct history_batch batch;
    uint64_t rev;

    (void)state;
    memset(value, 'v', sizeof value);
    value[sizeof value - 1] = '\0';
    history_init(&h, 64 * 1024);
    for (rev = 1; rev <= 1000; rev++) {
        put(&h, rev, "k", value);
        assert_true(h.taken_bytes <= 64 * 1024);
        place = history_newest(&h);
        assert_true(history_next(&place, &batch));
        assert_true(batch.rev == rev);
    }
    assert_true(h.floor > 900 && h.floor < 960);
    place = history_find(&h, h.floor);
    for (rev = h.floor + 1; rev <= 1000; rev++) {
        assert_true(history_next(&place, &batch));
        assert_true(batch.rev == rev);
    }
    assert_false(history_next(&place, &batch));
    history_limit(&h, 8 * 1024);
    assert_true(h.floor > 980 && h.taken_bytes <= 8 * 1024);
    history_close(&h);
}

/* Many small batches take few pieces of memory, whatever the limit. */
static void batches_share_chunks(void **state)
{
    struct history h;

    (void)state;
    history_init(&h, 64 * 1024);
    for (size_t limit = 64 * 1024; limit <= 1024 * 1024; limit *= 4) {
        size_t before;

        history_reset(&h, 0);
        before = kv_mem_held().objects;
        history_limit(&h, limit);
        for (uint64_t rev = 1; rev <= 30000; rev++) {
            put(&h, rev, "k", "v");
        }
        assert_true(h.taken_bytes > limit / 2 && h.taken_bytes <= limit);
        assert_true(kv_mem_held().objects - before <= 20);
    }
    history_close(&h);
}

static void one_batch_stays_however_large(void **state)
{
    static char value[100 * 1024];
    struct history h;

    (void)state;
    memset(value, 'v', sizeof value - 1);
    history_init(&h, 16 * 1024);
    put(&h, 1, "a", "1");
    put(&h, 2, "a", value);
    assert_true(h.floor == 1);
    put(&h, 3, "b", "1");
    assert_true(h.floor == 2);
    assert_string_equal(text_of(&h, 2), "3:b=1(?),");
    history_close(&h);
}

/* The one change of the newest batch. */
static struct history_change newest_change(const struct history *h)
{
    struct history_place place = history_newest(h);
    struct history_batch batch;
    struct history_change c;

    assert_true(history_next(&place, &batch));
    assert_int_equal(batch.count, 1);
    assert_true(history_take(&batch.changes, &c));
    assert_int_equal(batch.bytes, c.key.len + c.value.len);
    assert_int_equal(batch.prev_bytes, c.prev.len);
    assert_int_equal(batch.changes.len, 0);
    return c;
}

static void a_change_says_why_and_until_when(void **state)
{
    static const struct {
        enum history_cause entry;
        bool deleted;
        enum history_cause want;
    } rows[] = {
        {HISTORY_DEL, false, HISTORY_PUT},
        {HISTORY_DEL, true, HISTORY_DEL},
        {HISTORY_EXPIRE, true, HISTORY_EXPIRE},
        {HISTORY_DELRANGE, true, HISTORY_DELRANGE},
        {HISTORY_TOUCH, false, HISTORY_TOUCH},
    };
    static uint8_t bytes[70010];
    const struct row old = {.kind = ROW_KV, .value = kv_bytes(bytes + 1, 66000)};
    struct row now = {.kind = ROW_KV,
                      .key = kv_bytes(bytes + 2, 479),
                      .value = kv_bytes(bytes, 70000)};
    struct history h;

    (void)state;
    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (uint8_t)(i % 251);
    }
    history_init(&h, 1 << 20);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct history_change c;

        history_begin(&h, i + 1, rows[i].entry);
        h.until_ms = UINT64_MAX - 7;
        now.deleted = rows[i].deleted;
        history_changing(&h, &old, &now);
        history_changing(&h, NULL, &(struct row){.kind = ROW_TTL, .key = now.key});
        assert_int_equal(history_commit(&h), 1);
        assert_int_equal(h.batch.cap, 0); /* So much is not kept for the next one. */
        c = newest_change(&h);
        assert_int_equal(c.cause, rows[i].want);
        assert_int_equal(c.until_ms, now.deleted ? 0 : UINT64_MAX - 7);
        assert_true(c.has_prev && kv_bytes_equal(c.prev, old.value));
        assert_true(kv_bytes_equal(c.key, now.key));
        assert_true(
            kv_bytes_equal(c.value, now.deleted ? kv_bytes(NULL, 0) : now.value));
        history_check(&h);
    }
    history_close(&h);
}

static void values_before_are_kept_from_when_they_are_wanted(void **state)
{
    struct history h;

    (void)state;
    history_init(&h, 1 << 20);
    history_reset(&h, 4);
    for (uint64_t rev = 5; rev < 11; rev++) {
        bool on = rev == 7 || rev == 8 || rev == 10;

        history_keep_prev(&h, on, rev - 1);
        assert_int_equal(history_keeps_prev(&h), on);
        assert_int_equal(history_floor(&h, false), 4);
        assert_int_equal(history_floor(&h, true), !on ? UINT64_MAX : rev < 10 ? 6 : 9);
        history_begin(&h, rev, HISTORY_DEL);
        note(&h, "a", "old", "1");
        note(&h, "b", "two", "2");
        note(&h, "b", "2", NULL);
        assert_int_equal(history_commit(&h), 1);
    }
    assert_string_equal(text_of(&h, 5), "6:a=1(?),6:b-(?),7:a=1(old),7:b-(two),"
                                        "8:a=1(old),8:b-(two),9:a=1(?),9:b-(?),"
                                        "10:a=1(old),10:b-(two),");
    history_reset(&h, 20);
    assert_int_equal(history_floor(&h, true), 20);
    history_close(&h);
}

static void a_batch_counts_what_is_left_in_it(void **state)
{
    struct history_place place;
    struct history_batch batch;
    struct history h;

    (void)state;
    history_init(&h, 1 << 20);
    history_begin(&h, 4, HISTORY_DEL);
    h.is_distinct = true; /* Of this entry only. */
    note(&h, "x", NULL, "1");
    history_abort(&h);
    note(&h, "y", NULL, "1"); /* No entry is being applied. */
    history_begin(&h, 5, HISTORY_DEL);
    note(&h, "a", "before", "1");
    note(&h, "a", "1", "22");
    note(&h, "bbb", "x", "1");
    note(&h, "c", NULL, "1");
    note(&h, "dd", NULL, "333");
    note(&h, "c", "1", NULL);
    note(&h, "bbb", "1", NULL);
    assert_int_equal(history_commit(&h), 1);
    assert_string_equal(text_of(&h, 0), "5:a=22(before),5:dd=333(?),5:bbb-(x),");
    place = history_newest(&h);
    assert_true(history_next(&place, &batch));
    assert_true(batch.count == 3 && batch.bytes == 11 && batch.prev_bytes == 7);
    history_begin(&h, 6, HISTORY_DEL);
    note(&h, "c", NULL, "1");
    note(&h, "c", "1", NULL);
    assert_int_equal(history_commit(&h), 0);
    assert_false(history_next(&place, &batch));
    put(&h, 7, "e", "1"); /* A place at the end sees what comes. */
    assert_true(history_next(&place, &batch));
    assert_int_equal(batch.rev, 7);
    history_close(&h);
}

/* A batch that takes just 1 KiB. */
static void put_kib(struct history *h, uint64_t rev)
{
    static char value[1024 - 24 - 20];
    uint64_t before = h->added_bytes;

    memset(value, 'v', sizeof value - 1);
    put(h, rev, "k", value);
    assert_int_equal(h->added_bytes - before, 1024);
}

static void all_of_its_room_is_used_and_each_revision_is_found(void **state)
{
    struct history_batch batch;
    struct history h;
    uint64_t mark = 0;

    (void)state;
    history_init(&h, 16 * 1024);
    for (uint64_t n = 1; n <= 40; n++) {
        put_kib(&h, 2 * n);
        history_check(&h);
        assert_int_equal(history_floor(&h, false), n <= 16 ? 0 : 8 * ((n - 13) / 4));
        assert_int_equal(history_quarter(&h, &mark), n % 5 == 0);
        assert_int_equal(mark, n / 5 * 5 * 1024);
        for (uint64_t rev = h.floor; rev <= 2 * n; rev++) {
            struct history_place place = history_find(&h, rev);

            assert_int_equal(history_next(&place, &batch), rev < 2 * n);
            assert_true(rev == 2 * n || batch.rev == rev / 2 * 2 + 2);
        }
    }
    history_limit(&h, 0);
    assert_int_equal(history_floor(&h, false), 72);
    history_limit(&h, 64 << 20); /* A large one still grows in small steps. */
    put_kib(&h, 100);
    assert_int_equal(h.taken_bytes, (4 + 64) * 1024);
    history_close(&h);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(batches_come_back_whole_and_in_order),
        cmocka_unit_test(an_entry_that_failed_leaves_nothing),
        cmocka_unit_test(a_delete_of_many_large_values_loses_only_those_values),
        cmocka_unit_test(a_key_appears_once_in_a_batch),
        cmocka_unit_test(the_oldest_go_and_the_floor_says_so),
        cmocka_unit_test(batches_share_chunks),
        cmocka_unit_test(one_batch_stays_however_large),
        cmocka_unit_test(a_change_says_why_and_until_when),
        cmocka_unit_test(values_before_are_kept_from_when_they_are_wanted),
        cmocka_unit_test(a_batch_counts_what_is_left_in_it),
        cmocka_unit_test(all_of_its_room_is_used_and_each_revision_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/history", tests, NULL, NULL);
}
