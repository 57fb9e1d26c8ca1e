/* tests/jepsen/test_change_log.c - changes.log has each change once, as one line of
 * text. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/duration.h"
#include "jepsen/program/change_log.h"
#include "jepsen/program/dedupe.h"
#include "jepsen/store.h"

static char dir[64];

static int begin(void **state)
{
    (void)state;
    snprintf(dir, sizeof dir, "/tmp/kvjepsen-changes.XXXXXX");
    return mkdtemp(dir) == NULL;
}

static int end(void **state)
{
    (void)state;
    store_remove(dir);
    return 0;
}

static void reads_what_it_wrote_whatever_the_bytes(void **state)
{
    static const char hostile[] = "\" rev=9 copy=3\n\\\t\0\x1b\xff\xe2\x80\xae\xc3\xa9";
    static const char escaped[] =
        "\\x22 rev=9 copy=3\\x0a\\x5c\\x09\\x00\\x1b\\xff\\xe2\\x80\\xae\xc3\xa9";
    static uint8_t zeros[KV_VALUE_BYTES_MAX];
    struct change_input in = {.time_ns = 1250312 * NS_PER_US, .number = UINT64_MAX};
    struct change_log log;
    struct change c;
    FILE *f;

    (void)state;
    assert_int_equal(change_log_create(&log, dir, CHANGE_LOG_BYTES_MAX), 0);
    in.name = in.text = kv_bytes(hostile, sizeof hostile - 1);
    for (in.kind = 0; in.kind < CHANGE_KINDS; in.kind++) {
        in.copy = in.kind == CHANGE_GRANT ? 2 : 0;
        change_log_add(&log, &in);
    }
    change_log_add(&log,
                   &(struct change_input){.name = kv_bytes(zeros, KV_KEY_BYTES_MAX),
                                          .text = kv_bytes(zeros, sizeof zeros)});
    assert_int_equal(change_log_close(&log, 0), 0);
    f = change_log_open(dir);
    for (enum change_kind kind = 0; kind < CHANGE_KINDS; kind++) {
        const bool has_text =
            kind == CHANGE_PUT || kind == CHANGE_GRANT || kind == CHANGE_GAP;

        assert_true(change_read(f, &c));
        assert_int_equal(c.kind, kind);
        assert_int_equal(c.time_ns, in.time_ns);
        assert_int_equal(c.number, UINT64_MAX);
        assert_int_equal(c.copy, kind == CHANGE_GRANT ? 2 : 0);
        assert_string_equal(c.name, escaped);
        assert_int_equal(strstr(c.text, escaped) != NULL, has_text);
    }
    assert_true(change_read(f, &c));
    assert_int_equal(strlen(c.name), 4 * KV_KEY_BYTES_MAX);
    assert_string_equal(c.text + 1 + 4 * (size_t)CHANGE_VALUE_BYTES,
                        "\"... (1048576 bytes)");
    assert_false(change_read(f, &c));
    assert_int_equal(fclose(f), 0);
}

static void ends_with_a_gap_when_it_is_full(void **state)
{
    struct change_input in = {.name = kv_bytes_str("k"), .text = kv_bytes_str("v")};
    struct change_log log;
    struct change c;
    uint64_t kept = 0;
    FILE *f;

    (void)state;
    assert_int_equal(change_log_create(&log, dir, 1000), 0);
    for (; in.time_ns < NS_PER_S; in.time_ns += NS_PER_MS) {
        change_log_add(&log, &in);
    }
    assert_int_equal(change_log_close(&log, NS_PER_S), 0);
    f = change_log_open(dir);
    while (change_read(f, &c) && c.kind == CHANGE_PUT) {
        kept++;
    }
    assert_in_range(ftell(f), 1000, 1200);
    assert_int_equal(c.kind, CHANGE_GAP);
    assert_int_equal(c.number, kept);
    assert_int_equal(c.time_ns, NS_PER_S);
    assert_int_equal(fclose(f), 0);
}

static void takes_each_change_once(void **state)
{
    static const struct {
        const char *key;
        uint64_t rev;
        bool is_new;
    } events[] = {
        /* One watch delivers the first part of a revision. */
        {"{t}a", 5, true},
        /* Another one overtakes it. */
        {"{t}a", 5, false},
        {"{t}b", 5, true},
        {"{t}a", 7, true},
        /* The first one continues. */
        {"{t}b", 5, false},
        {"other", 5, true},
        {"{t}a", 7, false},
    };
    static struct dedupe d;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(events); i++) {
        const struct kv_bytes key = kv_bytes_str(events[i].key);

        assert_int_equal(dedupe_admit(&d, key, events[i].rev), events[i].is_new);
    }
    dedupe_close(&d);
}

static void remembers_only_the_last_revision_of_each_slot(void **state)
{
    static struct dedupe d;

    (void)state;
    assert_true(dedupe_admit(&d, kv_bytes_str("cold"), 1));
    for (uint64_t rev = 2; rev < 100000; rev++) {
        assert_true(dedupe_admit(&d, kv_bytes_str("hot"), rev));
        assert_false(dedupe_admit(&d, kv_bytes_str("hot"), rev));
    }
    assert_false(dedupe_admit(&d, kv_bytes_str("cold"), 1));
    assert_in_range(d.seen.count, 2, 10000);
    dedupe_close(&d);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(reads_what_it_wrote_whatever_the_bytes),
        CASE(ends_with_a_gap_when_it_is_full),
        CASE(takes_each_change_once),
        CASE(remembers_only_the_last_revision_of_each_slot),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/change_log", tests, NULL, NULL);
}
