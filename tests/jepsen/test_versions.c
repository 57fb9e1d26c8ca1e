/* tests/jepsen/test_versions.c - the serializability checker that uses key
 * revisions. */
#include "jepsen/checker/versions.h"
#include "tests/jepsen/edn_test.h"

#define EXPECT(word, rows) \
    assert_string_equal(edn_verdict(versions_check, HISTORY_BANK, rows), word)

#define BOTH   ":marks [[:r 0 0] [:w 0 5] [:w 1 9]]"
#define BEFORE ":marks [[:r 0 0] [:r 1 0]]"
#define AFTER  ":marks [[:r 0 5] [:r 1 9]]"

/* Wraps `rows` in a concurrent transfer by process 1. */
#define DURING(rows, more) MOVE(1, invoke, "") rows MOVE(1, ok, more)

static void a_read_comes_before_or_after_a_transfer(void **state)
{
    (void)state;
    EXPECT("valid", BALANCES_READ(BEFORE) MOVED(BOTH) BALANCES_READ(AFTER));
    EXPECT("valid", DURING(BALANCES_READ(BEFORE) BALANCES_READ(AFTER), BOTH));
}

static void a_read_that_sees_half_a_transfer_is_found(void **state)
{
    (void)state;
    EXPECT("G-single", DURING(BALANCES_READ(":marks [[:r 0 5] [:r 1 0]]"), BOTH));
}

static void a_read_that_adds_up_but_is_stale_is_found(void **state)
{
    (void)state;
    EXPECT("G-single-realtime", MOVED(BOTH) BALANCES_READ(BEFORE));
    EXPECT("G-single-realtime",
           MOVED(BOTH) BALANCES_READ(AFTER) BALANCES_READ(AFTER) BALANCES_READ(BEFORE));
    EXPECT("G-single-realtime",
           DURING(BALANCES_READ(AFTER) BALANCES_READ(BEFORE), BOTH));
}

static void transfers_have_one_order_in_all_groups(void **state)
{
    (void)state;
    EXPECT("valid", DURING(MOVED(":marks [[:w 0 6] [:w 1 10]]"), BOTH));
    EXPECT("G0", DURING(MOVED(":marks [[:w 0 6] [:w 1 8]]"), BOTH));
    EXPECT("duplicate-revision", DURING(MOVED(":marks [[:w 1 9]]"), BOTH));
}

static void write_skew_is_found(void **state)
{
    (void)state;
    EXPECT("G2-item",
           DURING(MOVED(":marks [[:r 0 0] [:w 1 3]]"), ":marks [[:r 1 0] [:w 0 3]]"));
}

static void a_version_of_an_unknown_writer_stands_between_the_known(void **state)
{
    (void)state;
    EXPECT("valid", MOVE(1, invoke, "") MOVE(1, info, "")
                        BALANCES_READ(":marks [[:r 1 7]]") MOVED(BOTH));
    EXPECT("G-single-realtime", MOVED(BOTH) BALANCES_READ(":marks [[:r 1 7]]"));
}

static void without_revisions_the_verdict_is_unknown(void **state)
{
    (void)state;
    EXPECT("unknown", MOVED(":marks [[:at 2 7]]"));
    EXPECT("unknown", "");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_read_comes_before_or_after_a_transfer),
        cmocka_unit_test(a_read_that_sees_half_a_transfer_is_found),
        cmocka_unit_test(a_read_that_adds_up_but_is_stale_is_found),
        cmocka_unit_test(transfers_have_one_order_in_all_groups),
        cmocka_unit_test(write_skew_is_found),
        cmocka_unit_test(a_version_of_an_unknown_writer_stands_between_the_known),
        cmocka_unit_test(without_revisions_the_verdict_is_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/versions", tests, NULL, NULL);
}
