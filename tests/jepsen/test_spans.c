/* tests/jepsen/test_spans.c - the checker for the share of cross-group transactions. */
#include "jepsen/checker/spans.h"
#include "tests/jepsen/edn_test.h"

#define EXPECT(word, rows) \
    assert_string_equal(edn_verdict(spans_check, HISTORY_BANK, rows), word)

#define ONE        ":group 1 :at-rev 5 :marks [[:r 3 4]]"
#define TWO        ":group 1 :at-rev 5 :marks [[:at 2 7]]"
#define NINE(rows) rows rows rows rows rows rows rows rows rows

static void a_tenth_of_the_transfers_must_span_groups(void **state)
{
    (void)state;
    EXPECT("valid", NINE(MOVED(ONE)) MOVED(TWO) BALANCES_READ(TWO));
    EXPECT("few-spans", NINE(MOVED(ONE)) MOVED(ONE) MOVED(TWO) BALANCES_READ(TWO));
}

static void reads_and_writes_are_counted_separately(void **state)
{
    (void)state;
    EXPECT("few-spans", MOVED(ONE) BALANCES_READ(TWO));
    EXPECT("few-spans", MOVED(TWO) BALANCES_READ(ONE));
    EXPECT("unknown", BALANCES_READ(TWO));
}

static void only_successes_in_another_group_count(void **state)
{
    (void)state;
    EXPECT("few-spans",
           MOVE(0, invoke, "") MOVE(0, fail, TWO) MOVED(ONE) BALANCES_READ(TWO));
    EXPECT("few-spans",
           MOVED(":group 2 :at-rev 5 :marks [[:at 2 5]]") BALANCES_READ(TWO));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_tenth_of_the_transfers_must_span_groups),
        cmocka_unit_test(reads_and_writes_are_counted_separately),
        cmocka_unit_test(only_successes_in_another_group_count),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/spans", tests, NULL, NULL);
}
