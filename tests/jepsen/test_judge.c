/* tests/jepsen/test_judge.c - what makes a run unknown or invalid by itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "jepsen/handoffs.h"
#include "jepsen/judge.h"

static struct run run;
static struct options options;
static char log_path[64];

/* A run of one node about which nothing can be said. */
static int begin(void **state)
{
    char error[256];
    FILE *f;
    int fd;

    (void)state;
    options_init(&options);
    options.nodes = 1;
    options.workload = "ids";
    options.nemesis = "kill";
    options.seed = 1;
    assert_int_equal(options_finish(&options, error, sizeof error), 0);
    assert_int_equal(run_open(&run, &options), 0);
    memcpy(log_path, "/tmp/kvjepsen-log.XXXXXX", 25);
    fd = mkstemp(log_path);
    f = fdopen(fd, "w");
    assert_non_null(f);
    fputs("2026-11-23T09:41:07.123Z INFO  node=1 ready\n", f);
    fclose(f);
    snprintf(run.nodes[0].log_path, sizeof run.nodes[0].log_path, "%s", log_path);
    run.nodes[0].starts = 1;
    run.healed = true;
    run.clean_rate = 20;
    run.ok_by_f[HISTORY_GENERATE] = 9;
    run.nemesis = (struct nemesis_summary){.begun = 2, .effective = 2, .kinds = 1};
    return 0;
}

static int end(void **state)
{
    (void)state;
    unlink(log_path);
    run_close(&run);
    return 0;
}

static enum verdict_valid valid_of(const char *checker)
{
    judge_run(&run);
    for (uint32_t i = 0; i < run.verdicts_count; i++) {
        if (strcmp(run.verdicts[i].checker, checker) == 0) {
            return run.verdicts[i].valid;
        }
    }
    fail_msg("no verdict of %s", checker);
    return VERDICT_UNKNOWN;
}

static void a_workload_beside_contributes_its_worst_verdict(void **state)
{
    static struct run side;

    (void)state;
    for (uint32_t final_failed = 0; final_failed <= 1; final_failed++) {
        const struct verdict *v = &run.verdicts[run.verdicts_count];

        assert_int_equal(run_open(&side, &options), 0);
        side.final_failed = final_failed;
        judge_beside(&run, &side);
        run_close(&side);
        assert_string_equal(v->checker, "beside/ids");
        assert_int_equal(v->valid, final_failed ? VERDICT_INVALID : VERDICT_UNKNOWN);
    }
    judge_run(&run);
    assert_int_equal(run.valid, VERDICT_INVALID);
}

static void a_run_with_all_it_needs_is_valid(void **state)
{
    (void)state;
    assert_int_equal(valid_of("rate"), VERDICT_VALID);
    for (uint32_t i = 0; strcmp(run.verdicts[i].checker, "logs") != 0; i++) {
        assert_int_equal(run.verdicts[i].valid, VERDICT_VALID);
    }
    assert_int_equal(run.valid, VERDICT_UNKNOWN); /* It has no history. */
}

static void too_few_operations_before_the_first_fault_are_unknown(void **state)
{
    (void)state;
    run.clean_rate = 19;
    assert_int_equal(valid_of("rate"), VERDICT_UNKNOWN);
    assert_int_not_equal(run.valid, VERDICT_VALID);
}

static void an_operation_that_never_succeeded_is_unknown(void **state)
{
    (void)state;
    run.ok_by_f[HISTORY_GENERATE] = 0;
    assert_int_equal(valid_of("stats"), VERDICT_UNKNOWN);
}

static void a_nemesis_without_effect_is_unknown(void **state)
{
    (void)state;
    run.nemesis.effective = 0;
    assert_int_equal(valid_of("nemesis"), VERDICT_UNKNOWN);
}

static void one_kind_of_two_without_effect_is_unknown(void **state)
{
    (void)state;
    run.nemesis.kinds = 2;
    run.nemesis.kinds_unproven = 1;
    assert_int_equal(valid_of("nemesis"), VERDICT_UNKNOWN);
}

static void a_swarm_need_not_draw_every_kind(void **state)
{
    (void)state;
    options.nemesis = "swarm";
    run.nemesis.kinds = 9;
    run.nemesis.kinds_unproven = 7;
    assert_int_equal(valid_of("nemesis"), VERDICT_VALID);
}

static void a_swarm_without_any_effect_is_unknown(void **state)
{
    (void)state;
    options.nemesis = "swarm";
    run.nemesis.effective = 0;
    assert_int_equal(valid_of("nemesis"), VERDICT_UNKNOWN);
}

static void a_node_that_should_have_been_refused_is_invalid(void **state)
{
    (void)state;
    run.nemesis.wrongs = 1;
    memcpy(run.nemesis.wrong, "it runs", 8);
    assert_int_equal(valid_of("nemesis"), VERDICT_INVALID);
}

static void a_node_that_died_by_itself_is_invalid(void **state)
{
    (void)state;
    run.nodes[0].deaths = 1;
    assert_int_equal(valid_of("nodes"), VERDICT_INVALID);
    assert_int_equal(run.valid, VERDICT_INVALID);
}

static void a_damaged_node_may_die(void **state)
{
    (void)state;
    run.nodes[0].deaths = 1;
    run.final_failed = run.damaged = CLUSTER_BIT(1);
    assert_int_equal(valid_of("nodes"), VERDICT_VALID);
}

static void a_supervised_node_may_die_only_as_often_as_was_judged(void **state)
{
    (void)state;
    run.nodes[0].deaths = 3;
    run.nemesis.supervised_exits[0] = 2;
    assert_int_equal(valid_of("nodes"), VERDICT_INVALID);
}

static void a_supervised_node_may_die(void **state)
{
    (void)state;
    run.nodes[0].deaths = run.nemesis.supervised_exits[0] = 2;
    assert_int_equal(valid_of("nodes"), VERDICT_VALID);
}

static void a_final_read_that_never_succeeds_is_invalid(void **state)
{
    (void)state;
    run.final_failed = CLUSTER_BIT(1);
    assert_int_equal(valid_of("nodes"), VERDICT_INVALID);
}

static void a_cluster_that_does_not_come_back_is_invalid(void **state)
{
    (void)state;
    run.healed = false;
    assert_int_equal(valid_of("nodes"), VERDICT_INVALID);
}

static void a_node_that_ignores_sigterm_is_invalid(void **state)
{
    (void)state;
    run.stops_late = CLUSTER_BIT(1);
    assert_int_equal(valid_of("nodes"), VERDICT_INVALID);
}

static void an_answer_without_sense_is_invalid(void **state)
{
    (void)state;
    memcpy(run.bad, "x", 2);
    assert_int_equal(valid_of("stats"), VERDICT_INVALID);
}

static void log_has(const char *line)
{
    FILE *f = fopen(log_path, "a");

    assert_non_null(f);
    fprintf(f, "%s\nmore\n", line);
    fclose(f);
}

static void an_assertion_in_a_log_is_invalid(void **state)
{
    (void)state;
    log_has("ASSERTION failed: commit <= last (raft/raft.c:12)");
    assert_int_equal(valid_of("logs"), VERDICT_INVALID);
}

static void a_sanitizer_in_a_log_is_invalid(void **state)
{
    (void)state;
    log_has("==12==ERROR: AddressSanitizer: heap-use-after-free on address 0x1");
    assert_int_equal(valid_of("logs"), VERDICT_INVALID);
}

static void a_failpoint_that_was_armed_is_no_finding(void **state)
{
    (void)state;
    log_has("kvd: failpoint log_write: panic");
    assert_int_equal(valid_of("logs"), VERDICT_VALID);
    run_close(&run);
    assert_int_equal(run_open(&run, &options), 0);
    snprintf(run.nodes[0].log_path, sizeof run.nodes[0].log_path, "%s", log_path);
    log_has("MDB_PANIC: update of meta page failed");
    assert_int_equal(valid_of("logs"), VERDICT_INVALID);
}

static void the_name_of_the_folder_is_no_finding(void **state)
{
    char dir[] = "/tmp/kvjepsen-panic.XXXXXX";
    char path[64];
    struct verdict v;
    FILE *f;

    (void)state;
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/log", dir);
    f = fopen(path, "w");
    assert_non_null(f);
    fprintf(f, "node 1, data %s/data\n", dir);
    fclose(f);
    verdict_init(&v, "logs");
    judge_log(path, 1, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    verdict_close(&v);
    unlink(path);
    rmdir(dir);
}

static void a_log_that_is_missing_is_unknown(void **state)
{
    (void)state;
    unlink(log_path);
    assert_int_equal(valid_of("logs"), VERDICT_UNKNOWN);
}

static void resharding_without_a_handoff_is_unknown(void **state)
{
    const struct verdict *v;
    FILE *f;

    (void)state;
    options.nemesis = "kill,groups";
    assert_int_equal(valid_of("handoffs"), VERDICT_UNKNOWN);

    f = fopen(log_path, "a");
    assert_non_null(f);
    fputs("INFO  node=1 group=2 move=7 to=5 handoff=done slots=9 bytes=0\n", f);
    fclose(f);
    handoffs_judge(&run);
    v = &run.verdicts[run.verdicts_count - 1];
    assert_int_equal(v->valid, VERDICT_VALID);
    assert_string_equal(v->facts[1].name, "to_newer_group");
    assert_int_equal(v->facts[1].value, 1);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

/* Judges a degraded link from 1 s until `end_s`, during which every operation fails. */
static const char *degraded_label(const char *workload, uint32_t deadline_ms,
                                  int64_t end_s)
{
    const int64_t second_ns = 1000000000;
    const struct verdict *v = &run.verdicts[run.verdicts_count];

    run.workload = workload_find(workload);
    options.deadline_ms = deadline_ms;
    run.times.faults_ns = end_s * second_ns;
    run.times.heal_ns = 100 * second_ns;
    run.faults[0] = (struct run_fault){
        .kind = "far", .healthy = 1, .effective = true, .begin_ns = second_ns};
    run.faults_count = 1;
    history_close(&run.history);
    history_init(&run.history);
    for (int64_t s = 0; s < end_s; s++) {
        struct history_op op = {.time_ns = s * second_ns, .f = HISTORY_ADD, .node = 1};
        const int64_t element = s;

        assert_int_equal(history_append(&run.history, &op, HISTORY_INT, &element, 1),
                         0);
        op.type = HISTORY_FAIL;
        assert_int_equal(history_append(&run.history, &op, HISTORY_INT, &element, 1),
                         0);
    }
    judge_run(&run);
    while (strcmp(v->checker, "availability") != 0) {
        v++;
    }
    return verdict_label(v);
}

static void a_degraded_link_is_judged_after_the_time_to_recover(void **state)
{
    (void)state;
    assert_string_equal(degraded_label("set", 1000, 12), "invalid");
    assert_string_equal(degraded_label("set", 1000, 11), "measured");
}

static void the_waiting_of_clients_is_not_judged(void **state)
{
    (void)state;
    assert_string_equal(degraded_label("queue", 1000, 12), "measured");
    assert_string_equal(degraded_label("set", 999, 12), "measured");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(resharding_without_a_handoff_is_unknown),
        CASE(a_degraded_link_is_judged_after_the_time_to_recover),
        CASE(the_waiting_of_clients_is_not_judged),
        CASE(a_run_with_all_it_needs_is_valid),
        CASE(too_few_operations_before_the_first_fault_are_unknown),
        CASE(an_operation_that_never_succeeded_is_unknown),
        CASE(a_nemesis_without_effect_is_unknown),
        CASE(one_kind_of_two_without_effect_is_unknown),
        CASE(a_swarm_need_not_draw_every_kind),
        CASE(a_swarm_without_any_effect_is_unknown),
        CASE(a_node_that_should_have_been_refused_is_invalid),
        CASE(a_node_that_died_by_itself_is_invalid),
        CASE(a_workload_beside_contributes_its_worst_verdict),
        CASE(a_damaged_node_may_die),
        CASE(a_supervised_node_may_die),
        CASE(a_supervised_node_may_die_only_as_often_as_was_judged),
        CASE(a_final_read_that_never_succeeds_is_invalid),
        CASE(a_cluster_that_does_not_come_back_is_invalid),
        CASE(a_node_that_ignores_sigterm_is_invalid),
        CASE(an_answer_without_sense_is_invalid),
        CASE(an_assertion_in_a_log_is_invalid),
        CASE(a_sanitizer_in_a_log_is_invalid),
        CASE(a_failpoint_that_was_armed_is_no_finding),
        CASE(the_name_of_the_folder_is_no_finding),
        CASE(a_log_that_is_missing_is_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
