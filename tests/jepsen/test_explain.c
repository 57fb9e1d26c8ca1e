/* tests/jepsen/test_explain.c - the verdict in words claims only what is proved. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/explain.h"
#include "jepsen/judge.h"

#define MS INT64_C(1000000)

static struct options o;
static struct run r;

/* Judges one operation after the other: "w1" writes 1, "u1" does so with an unknown
 * outcome, and "r1" reads it. Operation I goes to node I + 1, from 20 * I + 10 ms
 * on. */
static void judge(const char *workload, const char *ops)
{
    options_init(&o);
    o.workload = workload;
    assert_int_equal(run_open(&r, &o), 0);
    for (int32_t i = 0; *ops != '\0'; i++, ops += 2) {
        struct history_op op = {.time_ns = (20 * i + 10) * MS,
                                .process = i,
                                .node = (uint32_t)i + 1,
                                .f = ops[0] == 'r' ? HISTORY_READ : HISTORY_WRITE};
        int64_t value = ops[1] - '0';

        assert_int_equal(history_append(&r.history, &op, HISTORY_INT, &value, 1), 0);
        op.type = ops[0] == 'u' ? HISTORY_INFO : HISTORY_OK;
        op.time_ns += 10 * MS;
        assert_int_equal(history_append(&r.history, &op, HISTORY_INT, &value, 1), 0);
    }
    judge_history(&r);
}

static void expect(const char *text, const char *part)
{
    if (strstr(text, part) == NULL) {
        fail_msg("\"%s\" lacks \"%s\"", text, part);
    }
}

static void calls_a_read_stale_only_if_it_missed_a_later_write(void **state)
{
    static const char *const examples[][2] = {
        {"w1w2r2", "is linearizable"},
        {"", "inconclusive"},
        {"w1w2r1", "node 2 acknowledged a write of 2 at 0.040 s, but a read that began "
                   "10.00 ms later through node 3 returned the older value 1."},
        {"w1w2r3", "No order"},
        {"w1r2w2", "No order"},
        {"w1u2r2r1",
         "a read through node 3 returned the value 2 at 0.060 s, but a read that "
         "began 10.00 ms later through node 4 returned the older value 1."},
        {"u1w2r1r2", "returned the older value 2."},
        {"u1u2r1r2r1", "No order"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        judge("redis-register", examples[i][0]);
        expect(r.explanation.text, examples[i][1]);
        run_close(&r);
    }
}

static void names_only_the_faults_of_that_time(void **state)
{
    (void)state;
    judge("redis-register", "w1w2r1");
    assert_string_equal(r.explanation.faults, ""); /* Unknown in a stored history. */
    r.times.faults_ns = r.times.heal_ns = 100 * MS;
    r.faults[0] =
        (struct run_fault){.text = "early", .ended = true, .ended_ns = 10 * MS};
    r.faults[1] =
        (struct run_fault){.text = "cut", .begin_ns = 30 * MS, .effective = true};
    r.faults[2] = (struct run_fault){.text = "late", .begin_ns = 70 * MS};
    r.faults_count = 3;
    explain_run(&r);
    expect(r.explanation.faults, "at that time: #2 cut.");
    r.faults[1].begin_ns = 65 * MS;
    explain_run(&r);
    expect(r.explanation.faults, "ended 0.02 s earlier: #1 early.");
    run_close(&r);
}

static void names_the_latest_of_many_faults(void **state)
{
    (void)state;
    judge("redis-register", "w1w2r1");
    r.times.faults_ns = r.times.heal_ns = 100 * MS;
    for (r.faults_count = 0; r.faults_count < 6; r.faults_count++) {
        r.faults[r.faults_count] =
            (struct run_fault){.text = "cut",
                               .begin_ns = (15 + 10 * r.faults_count) * MS,
                               .effective = true};
    }
    explain_run(&r);
    expect(r.explanation.faults, "time: #3 cut; #4 cut; #5 cut; and 2 earlier.");
    run_close(&r);
}

static void explains_the_earliest_anomaly_of_all_checkers(void **state)
{
    const struct verdict_anomaly early = {
        .text = "early", .ops = {2, 3}, .ops_count = 2};

    (void)state;
    judge("redis-register", "w1w2r1");
    verdict_add(run_verdict(&r, "session"), &early);
    explain_run(&r);
    expect(r.explanation.text, "violated: early.");
    run_close(&r);
}

static void every_workload_claims_what_its_checkers_prove(void **state)
{
    const struct workload *w;

    (void)state;
    for (uint32_t i = 0; (w = workload_at(i)) != NULL; i++) {
        judge(w->name, "");
        r.valid = r.verdicts[0].valid = VERDICT_VALID;
        r.verdicts[0].is_vacuous = false;
        explain_run(&r);
        expect(r.explanation.text, "In 0 operations, ");
        assert_int_equal(strstr(r.explanation.text, "linearizable") != NULL,
                         w->checks[0] == WORKLOAD_CHECK_LINEAR);
        run_close(&r);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(calls_a_read_stale_only_if_it_missed_a_later_write),
        cmocka_unit_test(names_only_the_faults_of_that_time),
        cmocka_unit_test(names_the_latest_of_many_faults),
        cmocka_unit_test(explains_the_earliest_anomaly_of_all_checkers),
        cmocka_unit_test(every_workload_claims_what_its_checkers_prove),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/explain", tests, NULL, NULL);
}
