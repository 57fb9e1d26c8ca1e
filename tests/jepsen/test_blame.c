/* tests/jepsen/test_blame.c - each checker blames the first operation that shows a
 * violation, and the explanation names only the faults before that operation's end.
 *
 * The histories show a violation several times. Row I has the time I + 1 ms. */
#include <string.h>

#include "common/base/duration.h"
#include "jepsen/checker/append.h"
#include "jepsen/checker/availability.h"
#include "jepsen/checker/counter.h"
#include "jepsen/checker/graph.h"
#include "jepsen/checker/linear.h"
#include "jepsen/checker/marks.h"
#include "jepsen/checker/once.h"
#include "jepsen/checker/replay.h"
#include "jepsen/checker/set.h"
#include "jepsen/checker/unique.h"
#include "jepsen/explain.h"
#include "jepsen/outages.h"
#include "tests/jepsen/edn_test.h"

typedef void checker(const struct history *h, struct verdict *out);

static struct options options;
static struct run run;

static int begin(void **state)
{
    (void)state;
    options_init(&options);
    options.workload = "register";
    return run_open(&run, &options);
}

static int end(void **state)
{
    (void)state;
    run_close(&run);
    return 0;
}

static void load(enum history_workload workload, const char *rows)
{
    struct read_error error;

    history_close(&run.history);
    if (read_history(kv_bytes_str(rows), workload, &run.history, &error) != 0) {
        fail_msg("line %u: %s", (unsigned)error.line, error.text);
    }
}

static int64_t row_ns(uint64_t row)
{
    return (int64_t)(row + 1) * NS_PER_MS;
}

/* One fault begins just before `row`, and one just after it. */
static void expect(checker *check, const char *kind, uint64_t row)
{
    struct verdict *v = run_verdict(&run, "");

    for (size_t i = 0; i < run.history.count; i++) {
        run.history.ops[i].time_ns = row_ns(i);
    }
    run.faults[0] = (struct run_fault){.text = "before", .begin_ns = row_ns(row) - 1};
    run.faults[1] = (struct run_fault){.text = "after", .begin_ns = row_ns(row) + 1};
    run.faults_count = 2;
    run.times.faults_ns = run.times.heal_ns = row_ns(run.history.count);
    check(&run.history, v);
    run.valid = v->valid;
    assert_int_equal(v->valid, VERDICT_INVALID);
    explain_run(&run);
    assert_int_equal(run.explanation.end_ns / NS_PER_MS - 1, row);
    assert_string_equal(v->anomalies[0].kind, kind);
    assert_string_equal(v->text, v->anomalies[0].text);
    assert_ptr_equal(run.explanation.anomaly, &v->anomalies[0]);
    assert_non_null(strstr(run.explanation.faults, "#1 before"));
    assert_null(strstr(run.explanation.faults, "after"));
}

#define CASE_OF(name, workload, check, kind, row, rows) \
    static void name(void **state)                      \
    {                                                   \
        (void)state;                                    \
        load(workload, rows);                           \
        expect(check, kind, row);                       \
    }

/* ---- operations on a key ---- */

#define CALL(p, f, key, value) ROW(p, invoke, ":f :" #f " :value [" #key " " value "]")
#define END(p, type, f, key, value, more) \
    ROW(p, type, ":f :" #f " :value [" #key " " value "] " more)
#define DONE(f, key, value) CALL(0, f, key, value) END(0, ok, f, key, value, "")
#define READ(key, value)    CALL(0, read, key, "nil") END(0, ok, read, key, value, "")

static void set_fresh(const struct history *h, struct verdict *out)
{
    set_check(h, SET_FRESH, out);
}

static void set_eventual(const struct history *h, struct verdict *out)
{
    set_check(h, SET_EVENTUAL, out);
}

static void linear(const struct history *h, struct verdict *out)
{
    linear_check(h, &LINEAR_LIMITS_DEFAULT, out);
}

/* clang-format off */
CASE_OF(set_blames_the_first_read_without_a_lost_element,
        HISTORY_SET, set_fresh, "lost-element", 5,
        DONE(add, 0, "1") READ(0, "[1]") READ(0, "[]") READ(0, "[]"))

CASE_OF(set_blames_the_first_stale_read,
        HISTORY_SET, set_fresh, "stale-element", 3,
        DONE(add, 0, "1") READ(0, "[]") READ(0, "[]") READ(0, "[1]"))

#define STALE_THEN_LOST \
        DONE(add, 0, "1") READ(0, "[]") READ(0, "[1]") READ(0, "[]") READ(0, "[]")
CASE_OF(set_blames_a_stale_read_before_a_loss,
        HISTORY_SET, set_fresh, "stale-element", 3, STALE_THEN_LOST)
CASE_OF(set_full_allows_a_stale_read_before_a_loss,
        HISTORY_SET, set_eventual, "lost-element", 7, STALE_THEN_LOST)

CASE_OF(set_blames_the_element_that_was_lost_first,
        HISTORY_SET, set_fresh, "lost-element", 5,
        DONE(add, 0, "1") DONE(add, 0, "2") READ(0, "[1]") READ(0, "[]"))

CASE_OF(set_blames_the_read_that_completed_first,
        HISTORY_SET, set_fresh, "lost-element", 4,
        DONE(add, 0, "1") CALL(1, read, 0, "nil") READ(0, "[]")
        END(1, ok, read, 0, "[]", ""))

CASE_OF(set_ignores_the_late_timeout_of_an_add,
        HISTORY_SET, set_fresh, "lost-element", 4,
        CALL(1, add, 0, "1") READ(0, "[1]") READ(0, "[]") END(1, info, add, 0, "1", ""))

CASE_OF(linear_blames_the_key_that_failed_first,
        HISTORY_REGISTER, linear, "not-linearizable", 5,
        DONE(write, 1, "1") DONE(write, 2, "1") READ(2, "nil") READ(1, "nil"))

CASE_OF(linear_ignores_the_late_timeout_of_a_write,
        HISTORY_REGISTER, linear, "not-linearizable", 6,
        DONE(write, 1, "1") CALL(1, write, 1, "2") READ(1, "2") READ(1, "1")
        END(1, info, write, 1, "2", ""))

#define WROTE_AT(key, rev) CALL(0, write, key, "1") \
        END(0, ok, write, key, "1", ":group 1 :rev " #rev " :at-rev " #rev)
#define MISSED_AT(key, rev) CALL(0, read, key, "nil") \
        END(0, ok, read, key, "nil", ":group 1 :at-rev " #rev)
CASE_OF(replay_blames_the_first_response_of_any_key_and_kind,
        HISTORY_REGISTER, replay_check, "stale-read", 5,
        WROTE_AT(1, 5) WROTE_AT(2, 6) MISSED_AT(2, 6) MISSED_AT(1, 6) MISSED_AT(3, 2))

CASE_OF(once_blames_the_first_final_read,
        HISTORY_COUNTER, once_check, "twice", 5,
        DONE(add, 1, "1") DONE(add, 2, "1") READ(2, "2") READ(1, "2"))

CASE_OF(counter_blames_the_first_read,
        HISTORY_COUNTER, counter_check, "below", 5,
        DONE(add, 1, "1") DONE(add, 2, "1") READ(2, "0") READ(1, "0"))

#define ID(id) ROW(0, invoke, ":f :generate") ROW(0, ok, ":f :generate :value " #id)
CASE_OF(unique_blames_the_first_repetition,
        HISTORY_UNIQUE, unique_check, "duplicate-id", 5, ID(1) ID(2) ID(2) ID(1))

/* ---- transactions ---- */

#define TXN(p, type, value) ROW(p, type, ":f :txn :value " value)
#define APPEND(type, e) \
        TXN(0, invoke, "[[:append 1 " #e "]]") TXN(0, type, "[[:append 1 " #e "]]")
#define LIST(list) TXN(0, invoke, "[[:r 1 nil]]") TXN(0, ok, "[[:r 1 " list "]]")
#define LIST_BY(p, list) TXN(p, invoke, "[[:r 1 nil]]") TXN(p, ok, "[[:r 1 " list "]]")

CASE_OF(append_blames_the_first_read_of_a_failed_append,
        HISTORY_APPEND, append_check, "G1a", 3,
        APPEND(fail, 1) LIST("[1]") APPEND(ok, 2) LIST("[1 2]"))

CASE_OF(append_blames_the_first_read_of_garbage,
        HISTORY_APPEND, append_check, "garbage-read", 1,
        LIST("[9]") APPEND(ok, 2) LIST("[9 2]"))

CASE_OF(append_blames_the_first_read_of_a_duplicate,
        HISTORY_APPEND, append_check, "duplicate-elements", 3,
        APPEND(ok, 1) LIST("[1 1]") APPEND(ok, 2) LIST("[1 1 2]"))

CASE_OF(append_blames_the_first_read_of_another_order,
        HISTORY_APPEND, append_check, "incompatible-order", 7,
        APPEND(ok, 1) LIST("[1]") APPEND(ok, 2) LIST("[2]") APPEND(ok, 3) LIST("[2 3]"))

#define TWO_APPENDS "[[:append 1 1] [:append 1 2]]"
CASE_OF(append_ignores_the_late_completion_of_a_writer,
        HISTORY_APPEND, append_check, "G1b", 2,
        TXN(1, invoke, TWO_APPENDS) LIST("[1]") TXN(1, ok, TWO_APPENDS))

/* The cycle of the last read has the stronger name, and is in the same component. */
CASE_OF(append_blames_the_cycle_that_closes_first,
        HISTORY_APPEND, append_check, "G-single-realtime", 3,
        APPEND(ok, 1) LIST_BY(1, "[]") LIST_BY(2, "[]") LIST_BY(0, "[]"))

#define STEPS(f, steps) \
        ROW(0, invoke, ":f :" #f " :steps [" steps "]") \
        ROW(0, ok, ":f :" #f " :steps [" steps "]")
#define EVENTS(flags, events) \
        ROW(1, invoke, ":f :watch :steps [[:scope 0 4 " #flags "]]") \
        ROW(1, ok, ":f :watch :steps [" events "]")
CASE_OF(graph_blames_the_first_stale_read,
        HISTORY_MIXED, graph_check, "stale-read", 3,
        STEPS(write, "[:w 1 1 5]") STEPS(read, "[:r 1 nil]") STEPS(read, "[:r 1 nil]")
        STEPS(write, "[:w 2 2 6]") STEPS(write, "[:w 2 3 6]"))

CASE_OF(graph_blames_the_first_event_beyond_a_missed_write,
        HISTORY_MIXED, graph_check, "missed", 11,
        EVENTS(0, "") STEPS(write, "[:w 1 1 5]") STEPS(write, "[:w 1 2 6]")
        STEPS(write, "[:w 1 3 7]") EVENTS(4, "") EVENTS(4, "[:event 1 2 6]")
        EVENTS(4, "[:event 1 3 7]"))
/* clang-format on */

/* ---- watches ---- */

static void op_add(struct history_op op, const int64_t *asked, uint32_t asked_count,
                   const int64_t *got, uint32_t got_count)
{
    const enum history_type outcome = op.type;

    op.type = HISTORY_INVOKE;
    assert_int_equal(
        history_append(&run.history, &op, HISTORY_LIST, asked, asked_count), 0);
    op.type = outcome;
    assert_int_equal(history_append(&run.history, &op, HISTORY_LIST, got, got_count),
                     0);
}

static void marks_blames_the_version_that_forks_first(void **state)
{
    const int64_t transfers[][MARKS_TRANSFER_INTS] = {{1, 0, 0, -1, 1, 0, 1},
                                                      {2, 2, 0, -1, 3, 0, 1}};
    /* Each follower sees only this transfer. */
    const size_t seen[] = {2, 1, 2, 1};

    (void)state;
    for (int32_t i = 0; i < 2; i++) {
        const struct history_op write = {
            .process = 1 + i, .type = HISTORY_INFO, .f = HISTORY_WRITE};

        op_add(write, transfers[i], MARKS_TRANSFER_INTS, transfers[i],
               MARKS_TRANSFER_INTS);
    }
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(seen); i++) {
        const struct history_op watch = {
            .type = HISTORY_OK, .f = HISTORY_WATCH, .key = i};
        int64_t ints[1 + MARKS_VERSION_INTS] = {0};
        int64_t *balances = ints + 1 + 2 * (seen[i] - 1);

        balances[0] = -1;
        balances[1] = 1;
        balances[MARKS_ACCOUNTS] = balances[MARKS_ACCOUNTS + 1] = (int64_t)seen[i];
        op_add(watch, ints, 1, ints, KV_ARRAY_COUNT(ints));
    }
    expect(marks_check, "long-fork", 7);
}

/* ---- availability ---- */

static void unserved_check(const struct history *h, uint32_t healthy,
                           struct verdict *out)
{
    const struct availability_fault fault = {
        .kind = "sick", .end_ns = NS_PER_S, .serves_ns = 1, .healthy = healthy};

    availability_check(h, &fault, 1, &run.stalls, &run.pauses, out);
}

static void tolerated_check(const struct history *h, struct verdict *out)
{
    unserved_check(h, 0, out);
}

static void degraded_check(const struct history *h, struct verdict *out)
{
    unserved_check(h, CLUSTER_BIT(1), out);
}

static void outage_check(const struct history *h, struct verdict *out)
{
    (void)h;
    options.recovery_max_ms = 2;
    run.faults[2] = (struct run_fault){.effective = true, .tolerated = CLUSTER_BIT(1)};
    run.faults_count = 3;
    run.times.faults_ns = NS_PER_S;
    outages_judge(&run, out);
    run.faults_count = 2;
}

#define UNSERVED                                  \
    ROW(0, invoke, ":f :read :value nil :node 1") \
    ROW(0, fail, ":f :read :value nil :node 1")
#define OUTAGE UNSERVED UNSERVED UNSERVED UNSERVED

/* clang-format off */
CASE_OF(availability_blames_the_first_failure_at_a_node,
        HISTORY_REGISTER, tolerated_check, "unavailable", 1, OUTAGE)
CASE_OF(availability_blames_the_first_failure_beside_degraded_links,
        HISTORY_REGISTER, degraded_check, "unavailable", 1, OUTAGE)
CASE_OF(availability_blames_the_first_operation_of_an_outage,
        HISTORY_REGISTER, outage_check, "unavailable", 1, OUTAGE)
/* clang-format on */

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(set_blames_the_first_read_without_a_lost_element),
        CASE(set_blames_the_first_stale_read),
        CASE(set_blames_a_stale_read_before_a_loss),
        CASE(set_full_allows_a_stale_read_before_a_loss),
        CASE(set_blames_the_element_that_was_lost_first),
        CASE(set_blames_the_read_that_completed_first),
        CASE(set_ignores_the_late_timeout_of_an_add),
        CASE(linear_blames_the_key_that_failed_first),
        CASE(linear_ignores_the_late_timeout_of_a_write),
        CASE(replay_blames_the_first_response_of_any_key_and_kind),
        CASE(once_blames_the_first_final_read),
        CASE(counter_blames_the_first_read),
        CASE(unique_blames_the_first_repetition),
        CASE(append_blames_the_first_read_of_a_failed_append),
        CASE(append_blames_the_first_read_of_garbage),
        CASE(append_blames_the_first_read_of_a_duplicate),
        CASE(append_blames_the_first_read_of_another_order),
        CASE(append_ignores_the_late_completion_of_a_writer),
        CASE(append_blames_the_cycle_that_closes_first),
        CASE(graph_blames_the_first_stale_read),
        CASE(graph_blames_the_first_event_beyond_a_missed_write),
        CASE(marks_blames_the_version_that_forks_first),
        CASE(availability_blames_the_first_failure_at_a_node),
        CASE(availability_blames_the_first_failure_beside_degraded_links),
        CASE(availability_blames_the_first_operation_of_an_outage),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/blame", tests, NULL, NULL);
}
