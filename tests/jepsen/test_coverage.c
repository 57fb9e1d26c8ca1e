/* tests/jepsen/test_coverage.c - the closing lines claim only what a run has tested. */
#include <string.h>

#include "jepsen/coverage.h"
#include "tests/jepsen/edn_test.h"

#define OP(ms, type, f, asked, rest)                                    \
    ROW(0, invoke, ":time " #ms "000000 :f :" #f " :steps [" asked "]") \
    ROW(0, type, ":time " #ms "000001 :f :" #f " " rest)

static struct options o;
static struct run r;

static int begin(void **state)
{
    /* clang-format off */
    static const char rows[] =
        OP(1000, ok, write, "[:w 0 1]", ":steps [[:w 0 1 5]] :marks [[:retry 1 5]]")
        OP(2000, ok, read, "[:r 0 nil]", ":steps [[:r 0 1 5]]")
        OP(3000, ok, txn, "[:w 0 2]", ":steps [[:w 0 2 6]] :marks [[:at 2 9]]")
        OP(4000, ok, txn, "[:w 0 nil]", ":steps [[:r 0 nil]]")
        OP(5000, fail, write, "[:fence 1 1 1] [:w 0 3]", ":steps [] :error \"fenced\"")
        OP(6000, info, write, "[:w 0 4]", ":steps []")
        OP(7000, ok, watch, "[:scope 0 4]", ":steps [[:event 0 2 6] [:expire 0 1 7]]");
    /* clang-format on */
    struct read_error error;

    (void)state;
    options_init(&o);
    assert_int_equal(run_open(&r, &o), 0);
    assert_int_equal(
        read_history(kv_bytes_str(rows), HISTORY_MIXED, &r.history, &error), 0);
    r.times.faults_ns = INT64_C(8000000000);
    r.faults[r.faults_count++] = (struct run_fault){
        .kind = "partition", .effective = true, .begin_ns = INT64_C(2500000000)};
    return 0;
}

static int end(void **state)
{
    (void)state;
    run_close(&r);
    return 0;
}

static const char *expect(const char *name, uint64_t times, uint32_t faults)
{
    struct coverage_line line;
    uint32_t at = 0;

    do {
        assert_true(coverage_line(&r, at++, &line));
    } while (strcmp(line.name, name) != 0);
    if (line.times != times || line.faults != faults ||
        (times == 0) != (strncmp(line.text, "not tested: ", 12) == 0)) {
        fail_msg("%s: %d times under %u faults: %s", name, (int)line.times, line.faults,
                 line.text);
    }
    return line.text;
}

static void counts_the_checks_and_their_faults(void **state)
{
    (void)state;
    expect("Durable writes", 2, 1);
    expect("Linearizable reads", 1, 0);
    expect("Quorum reads", 0, 0);
    expect("Three outcomes", 1, 1);
    expect("Exactly-once writes", 1, 0);
    expect("Transactions", 2, 1);
    expect("Two-phase commit", 1, 1);
    expect("Ranges and counts", 0, 0);
    expect("Fencing tokens", 1, 1);
    expect("Watches", 2, 1);
    expect("TTLs", 1, 1);
    o.read_level = "stale";
    expect("Linearizable reads", 0, 0);
}

static void some_guarantees_need_their_fault(void **state)
{
    (void)state;
    expect("fsync", 0, 0);
    expect("Availability", 0, 0);
    r.faults[0].service = RUN_SERVICE_MACHINE_TOO_SLOW;
    assert_non_null(strstr(expect("Availability", 0, 0), "too slow"));
    r.faults[0].service = RUN_SERVICE_JUDGED;
    expect("Availability", 4, 1);
    expect("Slow nodes", 0, 0);
    memcpy(r.faults[0].kind, "power", sizeof "power");
    expect("fsync", 1, 1);
    r.faults[0].effective = false;
    expect("fsync", 0, 0);
}

static void only_a_valid_run_has_lines(void **state)
{
    struct coverage_line line;

    (void)state;
    r.valid = VERDICT_UNKNOWN;
    assert_false(coverage_line(&r, 0, &line));
    r.valid = VERDICT_VALID;
    r.times.faults_ns = 0; /* It was read from a file. */
    assert_false(coverage_line(&r, 0, &line));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(counts_the_checks_and_their_faults, begin, end),
        cmocka_unit_test_setup_teardown(some_guarantees_need_their_fault, begin, end),
        cmocka_unit_test_setup_teardown(only_a_valid_run_has_lines, begin, end),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/coverage", tests, NULL, NULL);
}
