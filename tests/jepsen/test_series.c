/* tests/jepsen/test_series.c - key patterns, their rows, and changes without a
 * counterpart. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/report/pairing.h"
#include "jepsen/report/series.h"

static void replaces_numbers_and_ids(void **state)
{
    static const char *const examples[][2] = {
        {"count", "count"},
        {"job/17", "job/*"},
        {"{user17}/cart/3", "{user*}/cart/*"},
        {"worker-2.done", "worker-*.done"},
        {"s/ab3f90aa-beef-4c1d-9e55-0123456789ab", "s/*"},
        {"feedface", "feedface"},
        {"a\\x1bb/7", "a\\x1bb/*"},
        {"", ""},
    };
    char name[4 * KV_KEY_BYTES_MAX + 1] = "", pattern[SERIES_PATTERN_BYTES];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        series_pattern(examples[i][0], pattern);
        assert_string_equal(pattern, examples[i][1]);
    }
    memset(name, 'k', sizeof name - 1);
    series_pattern(name, pattern);
    assert_int_equal(strlen(pattern), SERIES_PATTERN_BYTES - 1);
    assert_non_null(strstr(pattern, "k..."));
}

static struct change change_of(enum change_kind kind, uint32_t number)
{
    struct change c = {.kind = kind};

    for (size_t i = 0; i < 3; i++, number /= 26) {
        c.name[i] = (char)('a' + number % 26);
    }
    return c;
}

static void gives_rows_to_the_longest_series_and_counts_all_others(void **state)
{
    static struct series_table t;
    const struct change hot = change_of(CHANGE_PUT, 100);
    const struct change grant = change_of(CHANGE_GRANT, 100);
    const struct change release = change_of(CHANGE_RELEASE, 100);
    struct change c;

    (void)state;
    series_count(&t, &grant);
    series_count(&t, &release);
    for (uint32_t i = 0; i < 2 * SERIES_MAX; i++) {
        c = change_of(CHANGE_PUT, i);
        series_count(&t, &c);
    }
    series_count(&t, &hot);
    series_rank(&t);
    assert_int_equal(t.rows_count, SERIES_KEY_ROWS + 2);
    assert_int_equal(series_row(&t, &hot), 0);
    assert_int_equal(t.rows[0]->count, 2);
    assert_int_equal(series_row(&t, &c), SERIES_KEY_ROWS);
    assert_int_equal(t.rows[SERIES_KEY_ROWS]->count, 2 * SERIES_MAX - SERIES_KEY_ROWS);
    assert_int_equal(series_row(&t, &release), SERIES_KEY_ROWS + 1);
    assert_int_equal(t.rows[SERIES_KEY_ROWS + 1]->count, 1);
    series_close(&t);
}

/* Each letter is a change of one side, and an uppercase one must remain open. */
static void finds_the_changes_without_a_counterpart(void **state)
{
    static const struct {
        const char *changes;
        bool has_drifted;
    } examples[] = {
        {"abababab", false},        {"abAababAabab", true}, {"ababBbaba", true},
        {"aabbAaabbab", true},      {"Aabab", false},       /* Too few pairs. */
        {"AAabababab", true},       {"AAAabababab", false}, /* Too many open ones. */
        {"Aaaaaabbbbbabab", false},                         /* A queue. */
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        const char *changes = examples[i].changes;
        struct pairing p = {.pairs = 0};
        uint32_t open = 0;

        for (uint64_t at = 0; changes[at] != '\0'; at++) {
            pairing_add(&p, strchr("bB", changes[at]) != NULL, at);
        }
        for (uint64_t at = 0; changes[at] != '\0'; at++) {
            if (strchr("AB", changes[at]) != NULL) {
                assert_int_equal(p.open[open++], at);
            }
        }
        assert_int_equal(p.open_count, open);
        assert_int_equal(pairing_has_drifted(&p, 3), examples[i].has_drifted);
    }
}

static void gives_up_on_series_that_differ_widely(void **state)
{
    struct pairing p = {.pairs = 0};

    (void)state;
    for (uint64_t i = 0; i < 10 * (uint64_t)(PAIRING_OPEN_MAX + 1); i++) {
        pairing_add(&p, 0, i);
        if (i % 10 != 0) {
            pairing_add(&p, 1, i);
        }
    }
    assert_false(pairing_has_drifted(&p, 3));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replaces_numbers_and_ids),
        cmocka_unit_test(gives_rows_to_the_longest_series_and_counts_all_others),
        cmocka_unit_test(finds_the_changes_without_a_counterpart),
        cmocka_unit_test(gives_up_on_series_that_differ_widely),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/series", tests, NULL, NULL);
}
