/* tests/jepsen/test_report_program.c - the page of a program's run, from its two
 * logs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/duration.h"
#include "common/util/parse.h"
#include "jepsen/program/change_log.h"
#include "jepsen/program/log.h"
#include "jepsen/report/report.h"
#include "jepsen/store.h"

enum {
    RUN_MS = 10000,
};

static struct options options;
static struct run run;
static struct change_log changes;
static FILE *output;
static char folder[64];
static char page[2 << 20];

static int begin(void **state)
{
    static char name[] = "true";
    static char *program[] = {name, NULL};
    char path[CLUSTER_PATH_BYTES + 32], error[256];

    (void)state;
    snprintf(folder, sizeof folder, "/tmp/kvjepsen-store.XXXXXX");
    assert_non_null(mkdtemp(folder));
    options_init(&options);
    options.store = folder;
    options.program = program;
    assert_int_equal(options_finish(&options, error, sizeof error), 0);
    assert_int_equal(run_open(&run, &options), 0);
    assert_int_equal(store_begin(&run), 0);
    run.valid = VERDICT_INVALID;
    run.times.faults_ns = run.times.final_ns = RUN_MS * NS_PER_MS;
    run.program->copies = run.program->count = 1;
    run.program->commands[0] = (struct program_command){
        .name = "copy 1", .state = PROGRAM_PASSED, .end_ns = run.times.final_ns};
    assert_int_equal(change_log_create(&changes, run.dir, CHANGE_LOG_BYTES_MAX), 0);
    snprintf(path, sizeof path, "%s/" PROGRAM_LOG_NAME, run.dir);
    output = fopen(path, "we");
    return output == NULL;
}

static int end(void **state)
{
    (void)state;
    run_close(&run);
    store_remove(folder);
    return 0;
}

static void record(int64_t ms, enum change_kind kind, const char *name,
                   const char *text)
{
    change_log_add(&changes, &(struct change_input){.time_ns = ms * NS_PER_MS,
                                                    .kind = kind,
                                                    .number = 7,
                                                    .name = kv_bytes_str(name),
                                                    .text = kv_bytes_str(text)});
}

static void event(int64_t ms, const char *text)
{
    struct program_line line = {
        .time_ns = ms * NS_PER_MS, .name = "copy 1", .is_event = true};

    snprintf(line.text, sizeof line.text, "%s", text);
    program_line_write(output, &line);
}

static void crash(int64_t ms)
{
    event(ms, "was <killed>");
}

/* Writes the report, and loads it. */
static void report(void)
{
    char path[CLUSTER_PATH_BYTES + 32];
    size_t len;
    FILE *f;

    assert_int_equal(change_log_close(&changes, run.times.final_ns), 0);
    assert_int_equal(fclose(output), 0);
    assert_int_equal(report_write(&run), 0);
    snprintf(path, sizeof path, "%s/report.html", run.dir);
    f = fopen(path, "re");
    len = fread(page, 1, sizeof page, f);
    assert_in_range(len, 1, sizeof page - 1);
    page[len] = '\0';
    assert_int_equal(fclose(f), 0);
}

/* Returns the position of `part` on the line of the page that has `anchor`, or NULL. */
static const char *line_find(const char *anchor, const char *part)
{
    const char *line = strstr(page, anchor);

    assert_non_null(line);
    while (line > page && line[-1] != '\n') {
        line--;
    }
    return memmem(line, strcspn(line, "\n"), part, strlen(part));
}

/* Raises a counter and stores a job every 100 ms. Jobs 20 and 50 are missing. */
static void jobs_record(void)
{
    for (int i = 1; i < RUN_MS / 100; i++) {
        char number[16], key[32];

        snprintf(number, sizeof number, "%d", i);
        snprintf(key, sizeof key, "job/%d", i);
        record(100 * i, CHANGE_PUT, "count", number);
        if (i != 20 && i != 50) {
            record(100 * i + 50, CHANGE_PUT, key, "x");
        }
    }
    crash(2010);
    run.faults[run.faults_count++] = (struct run_fault){
        .text = "partition", .effective = true, .begin_ns = 4000 * NS_PER_MS};
    run.faults[run.faults_count++] = (struct run_fault){
        .text = "pause", .effective = true, .copy = 1, .begin_ns = 5020 * NS_PER_MS};
}

static void names_each_unpaired_change_and_what_followed_it(void **state)
{
    (void)state;
    jobs_record();
    report();
    assert_non_null(
        line_find("A possible cause", "put count</code> and <code>put job/*"));
    assert_non_null(line_find("A possible cause", "99 and 97"));
    assert_non_null(
        line_find("2.000 s</td><td><code>put count = &quot;20&quot;",
                  "10 ms later, <a href=\"#m0\">copy 1 was &lt;killed&gt;"));
    assert_non_null(line_find("5.000 s</td><td><code>put count = &quot;50&quot;",
                              "20 ms later, <a href=\"#m2\">#2 pause</a>, during"));
    assert_non_null(line_find("id=\"m0\"", "was &lt;killed&gt;"));
    assert_non_null(line_find("<path class=\"crash\"", "2.010 s: copy 1 was"));
}

static void prefers_a_crash_at_the_missing_write(void **state)
{
    (void)state;
    jobs_record();
    event(2040, "was killed before kv.put job/20");
    report();
    assert_non_null(line_find("2.000 s</td><td><code>put count", "40 ms later"));
}

static void names_a_fault_of_the_nodes_that_began_after_the_change(void **state)
{
    (void)state;
    jobs_record();
    run.faults[0].begin_ns = 5030 * NS_PER_MS;
    run.faults_count = 1;
    report();
    assert_non_null(line_find("5.000 s</td><td><code>put count",
                              "30 ms later, <a href=\"#m1\">#1 partition"));
}

static void blames_no_change_after_the_failure(void **state)
{
    (void)state;
    jobs_record();
    run.explanation.end_ns = 3000 * NS_PER_MS;
    report();
    assert_non_null(strstr(page, "2.000 s</td><td><code>put count"));
    assert_null(strstr(page, "5.000 s</td><td><code>put count"));
}

static void guesses_no_cause_if_the_series_drift_after_the_failure(void **state)
{
    (void)state;
    jobs_record();
    run.explanation.end_ns = 1000 * NS_PER_MS;
    report();
    assert_null(strstr(page, "A possible cause"));
}

static void draws_a_long_hold_that_ends_with_a_short_one(void **state)
{
    (void)state;
    record(1000, CHANGE_GRANT, "lock/1", "");
    record(8990, CHANGE_GRANT, "lock/2", "");
    record(9000, CHANGE_RELEASE, "lock/2", "");
    record(9000, CHANGE_RELEASE, "lock/1", "");
    report();
    assert_non_null(strstr(page, "1.000 s to 9.000 s: lock lock/1"));
}

static void shows_the_changes_around_a_crash(void **state)
{
    static const char row[] = "2.010 s</td><td><a";

    (void)state;
    jobs_record();
    report();
    assert_non_null(line_find(row, "-0.060 s</span> <code>put job/19"));
    assert_non_null(line_find(row, "count = &quot;20&quot;</code></div></td><td>"));
    assert_non_null(line_find(row, "+0.090 s</span> <code>put count"));
    assert_non_null(line_find(row, "+0.140 s</span> <code>put job/21"));
}

static void announces_a_gap_and_then_guesses_no_cause(void **state)
{
    (void)state;
    jobs_record();
    change_log_gap(&changes, CHANGE_GAP_KEYS, 9900 * NS_PER_MS, 10000 * NS_PER_MS,
                   "why");
    report();
    assert_non_null(strstr(page, "Changes from 9.9 s to 10.0 s may be missing"));
    assert_non_null(strstr(page, "<rect class=\"gap\""));
    assert_null(strstr(page, "A possible cause"));
}

static void keys_values_and_locks_stay_text(void **state)
{
    static const char markup[] = "<img src=x>'\"&\x1b\n\xff";
    char wide[KV_KEY_BYTES_MAX + 1] = "";

    (void)state;
    /* Whatever shortens this name must not cut a character. */
    for (size_t i = 0; i < KV_KEY_BYTES_MAX; i += 3) {
        memcpy(wide + i, "\xe2\x82\xac", 4);
    }
    for (int64_t ms = 0; ms < 1000; ms += 100) {
        record(ms, CHANGE_GRANT, markup, markup);
        record(ms, CHANGE_PUT, markup, markup);
        if (ms != 500) {
            record(ms, CHANGE_PUT, wide, wide);
        }
        record(ms + 50, CHANGE_RELEASE, markup, "");
    }
    crash(510);
    report();
    assert_null(strstr(page, "<img"));
    assert_null(strchr(page, '\x1b'));
    assert_true(parse_is_utf8(kv_bytes_str(page)));
    for (const char *const *part =
             (const char *const[]){"A possible cause", "<path class=\"change put\"",
                                   "<rect class=\"held", "<text class=\"series\"",
                                   "0.510 s</td><td><a", "<tr class=\"change\"", NULL};
         *part != NULL; part++) {
        assert_non_null(
            line_find(*part, "&lt;img src=x&gt;'\\x22&amp;\\x1b\\x0a\\xff"));
    }
}

static void stays_small_and_keeps_the_last_change_before_a_crash(void **state)
{
    (void)state;
    for (int64_t ms = 0; ms < RUN_MS; ms++) {
        for (int i = 0; i < 5; i++) {
            record(ms, CHANGE_PUT, "k", ms == 5000 && i == 4 ? "last" : "v");
        }
    }
    crash(5000);
    report();
    assert_in_range(strlen(page), 1, 500000);
    assert_non_null(strstr(page, "last&quot;</code></td></tr>\n<tr id=\"m0\""));
    assert_non_null(strstr(page, "further lines are only in changes.log"));
    assert_non_null(strstr(page, ">k (50000)<"));
}

/* After 43 crashes, a lost response ends at 4 s, and four partitions follow. */
static void failure_explain(bool is_check, int64_t ms, uint32_t dropped_copy)
{
    struct program *p = run.program;

    options.nemesis = NEMESIS_ROUND;
    p->has_connected = true;
    p->count = is_check ? 2 : 1;
    p->commands[0].state = PROGRAM_PASSED;
    p->commands[p->count - 1] = (struct program_command){.name = "it",
                                                         .end = "failed",
                                                         .state = PROGRAM_FAILED,
                                                         .end_ns = ms * NS_PER_MS};
    run.faults_count = 0;
    run.faults[run.faults_count++] = (struct run_fault){
        .effective = true, .effect = {.symptom = NEMESIS_CRASH, .count = 43}};
    run.faults[run.faults_count++] = (struct run_fault){
        .effective = true,
        .ended = true,
        .begin_ns = 3000 * NS_PER_MS,
        .end_ns = 4000 * NS_PER_MS,
        .effect = {.symptom = NEMESIS_UNKNOWN, .count = 1, .text = "DROPPED"}};
    run.faults[1].effect.copy = dropped_copy;
    for (int i = 0; i < 4; i++) {
        run.faults[run.faults_count++] = (struct run_fault){
            .text = "partition", .effective = true, .begin_ns = 4200 * NS_PER_MS};
    }
    run.verdicts[0].valid = VERDICT_INVALID;
    run.explanation = (struct run_explanation){0};
    assert_true(program_explain(&run));
}

static void the_conclusion_names_the_request_before_other_faults(void **state)
{
    struct race_finding *findings = run.program->races.findings;
    const struct run_explanation *e = &run.explanation;

    (void)state;
    failure_explain(false, 4500, 1);
    assert_non_null(strstr(e->text, "DROPPED"));
    assert_string_equal(e->faults, "");
    failure_explain(false, 9000, 1);
    assert_null(strstr(e->text, "DROPPED"));
    assert_non_null(strstr(e->faults, "#4 partition; #2 DROPPED."));

    findings[RACE_UNFENCED] = (struct race_finding){.ms = 2000, .text = "UNFENCED"};
    findings[RACE_SKEW] = (struct race_finding){.ms = 8500, .text = "SKEW"};
    failure_explain(false, 9000, 1);
    assert_non_null(strstr(e->text, "8.5 s, SKEW"));
    assert_string_equal(e->faults, "");
    failure_explain(true, RUN_MS, 1);
    assert_null(strstr(e->text, "--no-kill"));
    assert_null(strstr(e->faults, "partition"));
    assert_non_null(strstr(e->faults, "#2 DROPPED"));
    assert_non_null(strstr(e->faults, "--no-kill"));
    report();
    assert_non_null(line_find("id=\"explanation\"", "2.0 s, UNFENCED"));
}

static void another_copys_call_explains_no_failure(void **state)
{
    (void)state;
    failure_explain(false, 4500, 2);
    assert_null(strstr(run.explanation.text, "DROPPED"));
    assert_non_null(strstr(run.explanation.faults, "#4 partition"));
    report();
}

static void a_later_write_explains_no_failure(void **state)
{
    (void)state;
    run.program->races.findings[RACE_SKEW] =
        (struct race_finding){.ms = 9100, .text = "HELD"};
    run.program->races.hold = (struct race_finding){.ms = 9050, .text = "HELD"};
    failure_explain(false, 9000, 1);
    assert_null(strstr(run.explanation.text, "HELD"));
    assert_non_null(strstr(run.explanation.faults, "#4 partition"));
    report();
}

static void a_recent_hold_is_named_without_a_finding(void **state)
{
    (void)state;
    run.program->races.hold = (struct race_finding){.ms = 7000, .text = "HELD"};
    failure_explain(false, 9000, 1);
    assert_non_null(strstr(run.explanation.text, "7.0 s, HELD"));
    assert_non_null(strstr(run.explanation.faults, "#4 partition"));
    failure_explain(false, 12000, 1);
    assert_null(strstr(run.explanation.text, "HELD"));
    report();
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(names_each_unpaired_change_and_what_followed_it),
        CASE(the_conclusion_names_the_request_before_other_faults),
        CASE(another_copys_call_explains_no_failure),
        CASE(a_later_write_explains_no_failure),
        CASE(a_recent_hold_is_named_without_a_finding),
        CASE(prefers_a_crash_at_the_missing_write),
        CASE(names_a_fault_of_the_nodes_that_began_after_the_change),
        CASE(blames_no_change_after_the_failure),
        CASE(guesses_no_cause_if_the_series_drift_after_the_failure),
        CASE(draws_a_long_hold_that_ends_with_a_short_one),
        CASE(shows_the_changes_around_a_crash),
        CASE(announces_a_gap_and_then_guesses_no_cause),
        CASE(keys_values_and_locks_stay_text),
        CASE(stays_small_and_keeps_the_last_change_before_a_crash),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/report_program", tests, NULL, NULL);
}
