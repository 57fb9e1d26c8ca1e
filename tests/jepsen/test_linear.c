/* tests/jepsen/test_linear.c - the linearizability checker on small histories. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "jepsen/checker/linear.h"
#include "common/base/err.h"

/* Appends "0 invoke write 3", "1 ok read nil", "2 fail cas 1 2" of a key. A cas that
 * failed looked and did not match. */
static void say(struct history *h, uint32_t key, const char *line)
{
    struct history_op op = {.key = key};
    char type[16];
    char f[16];
    char a[32] = "nil";
    long long b = 0;
    int process;
    int words = sscanf(line, "%d %15s %15s %31s %lld", &process, type, f, a, &b);
    int64_t ints[2] = {strtoll(a, NULL, 10), b};
    enum history_kind kind = strcmp(a, "nil") == 0 ? HISTORY_NIL : HISTORY_INT;

    assert_true(words >= 3);
    op.process = process;
    op.type = type[0] == 'o'              ? HISTORY_OK
              : type[0] == 'f'            ? HISTORY_FAIL
              : strcmp(type, "info") == 0 ? HISTORY_INFO
                                          : HISTORY_INVOKE;
    op.f = f[0] == 'r' ? HISTORY_READ : f[0] == 'w' ? HISTORY_WRITE : HISTORY_CAS;
    if (op.f == HISTORY_CAS) {
        kind = HISTORY_PAIR;
        op.at_rev = op.type == HISTORY_FAIL;
    }
    assert_int_equal(history_append(h, &op, kind, ints,
                                    kind == HISTORY_NIL   ? 0
                                    : kind == HISTORY_INT ? 1
                                                          : 2),
                     0);
}

static void judge(const char *const *lines, struct verdict *out)
{
    struct history h;

    history_init(&h);
    for (; *lines != NULL; lines++) {
        say(&h, 7, *lines);
    }
    linear_check(&h, &LINEAR_LIMITS_DEFAULT, out);
    history_close(&h);
}

static void concurrent_reads_may_see_either_value(void **state)
{
    const char *const lines[] = {
        "0 invoke write 1", "0 ok write 1",  "0 invoke write 2",
        "1 invoke read",    "2 invoke read", "1 ok read 2",
        "2 ok read 1",      "0 ok write 2",  NULL};
    struct verdict v;

    (void)state;
    judge(lines, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    verdict_close(&v);
}

static void a_stale_read_is_shown_with_its_key_and_rows(void **state)
{
    const char *const lines[] = {
        "0 invoke write 1", "0 ok write 1",  "0 invoke write 2",
        "0 ok write 2",     "1 invoke read", "1 ok read 1",
        "2 invoke read",    "2 ok read 2",   NULL};
    struct verdict v;

    (void)state;
    judge(lines, &v);
    assert_int_equal(v.valid, VERDICT_INVALID);
    assert_int_equal(v.anomalies_count, 1);
    assert_int_equal(v.anomalies[0].key, 7);
    assert_int_equal(v.anomalies[0].ops_count, 4);
    assert_int_equal(v.anomalies[0].ops[0], 2); /* write 2 */
    assert_int_equal(v.anomalies[0].ops[3], 5); /* read 1 */
    verdict_close(&v);
}

static void an_unknown_write_may_happen_later_or_never(void **state)
{
    const char *const later[] = {"0 invoke write 1", "0 info write 1", "1 invoke read",
                                 "1 ok read nil",    "2 invoke read",  "2 ok read 1",
                                 "1 invoke read",    "1 ok read 1",    NULL};
    const char *const twice[] = {"0 invoke write 1", "1 invoke write 2",
                                 "1 ok write 2",     "2 invoke read",
                                 "2 ok read 1",      "1 invoke write 2",
                                 "1 ok write 2",     "2 invoke read",
                                 "2 ok read 1",      NULL};
    struct verdict v;

    (void)state;
    judge(later, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    verdict_close(&v);
    judge(twice, &v);
    assert_int_equal(v.valid, VERDICT_INVALID);
    verdict_close(&v);
}

static void a_failed_write_must_not_be_seen(void **state)
{
    const char *const lines[] = {"0 invoke write 1", "0 fail write 1", "1 invoke read",
                                 "1 ok read 1", NULL};
    struct verdict v;

    (void)state;
    judge(lines, &v);
    assert_int_equal(v.valid, VERDICT_INVALID);
    verdict_close(&v);
}

static void a_cas_that_did_not_match_says_what_it_saw(void **state)
{
    const char *const lines[] = {"0 invoke write 1", "0 ok write 1", "1 invoke cas 1 2",
                                 "1 fail cas 1 2", NULL};
    struct verdict v;

    (void)state;
    judge(lines, &v);
    assert_int_equal(v.valid, VERDICT_INVALID);
    verdict_close(&v);
}

static void keys_are_judged_apart(void **state)
{
    struct history h;
    struct verdict v;

    (void)state;
    history_init(&h);
    say(&h, 1, "0 invoke write 1");
    say(&h, 1, "0 ok write 1");
    say(&h, 2, "0 invoke read");
    say(&h, 2, "0 ok read nil");
    linear_check(&h, &LINEAR_LIMITS_DEFAULT, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    verdict_close(&v);
    history_close(&h);
}

static void out_of_bounds_is_unknown(void **state)
{
    const struct linear_limits limits = {2, 1 << 20};
    const char *const nothing[] = {"0 invoke write 1", NULL};
    struct history h;
    struct verdict v;

    (void)state;
    history_init(&h);
    for (int i = 0; i < 3; i++) {
        say(&h, 1, "0 invoke write 1");
        say(&h, 1, "0 ok write 1");
    }
    linear_check(&h, &limits, &v);
    assert_int_equal(v.valid, VERDICT_UNKNOWN);
    verdict_close(&v);
    history_close(&h);
    judge(nothing, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    verdict_close(&v);
}

static void shows_the_longest_order(void **state)
{
    struct history h;
    uint64_t rows[4];

    (void)state;
    history_init(&h);
    say(&h, 1, "0 invoke write 1");
    say(&h, 1, "1 invoke read");
    say(&h, 1, "1 ok read 1");
    say(&h, 1, "0 ok write 1");
    say(&h, 1, "1 invoke read");
    say(&h, 1, "1 ok read 5");
    assert_int_equal(linear_longest(&h, 1, &LINEAR_LIMITS_DEFAULT, rows, 4), 2);
    assert_int_equal(rows[0], 0);
    assert_int_equal(rows[1], 1);
    assert_int_equal(linear_longest(&h, 2, &LINEAR_LIMITS_DEFAULT, rows, 4), 0);
    history_close(&h);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(concurrent_reads_may_see_either_value),
        cmocka_unit_test(a_stale_read_is_shown_with_its_key_and_rows),
        cmocka_unit_test(an_unknown_write_may_happen_later_or_never),
        cmocka_unit_test(a_failed_write_must_not_be_seen),
        cmocka_unit_test(a_cas_that_did_not_match_says_what_it_saw),
        cmocka_unit_test(keys_are_judged_apart),
        cmocka_unit_test(out_of_bounds_is_unknown),
        cmocka_unit_test(shows_the_longest_order),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/linear", tests, NULL, NULL);
}
