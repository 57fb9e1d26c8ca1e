/* tests/jepsen/test_remote.c - observations, refusals and fault commands of a run
 * against an existing cluster. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "jepsen/remote/commands.h"
#include "jepsen/remote/survey.h"

#define MS INT64_C(1000000)

static struct observed seen;
static struct history history;
static struct commands commands;
static struct commands_fault fault;

static int begin(void **state)
{
    (void)state;
    memset(&seen, 0, sizeof seen);
    seen.nodes_count = 2;
    seen.nodes[0].id = 4;
    seen.nodes[1].id = 7;
    history_init(&history);
    fault = (struct commands_fault){
        .number = 3, .node = 7, .host = "h; x", .log = "/tmp/kvjepsen-log.XXXXXX"};
    return close(mkstemp(fault.log));
}

static int end(void **state)
{
    (void)state;
    history_close(&history);
    return unlink(fault.log);
}

/* ---- observations ---- */

/* A response at `ms` about group 1, and about group 2, of which the node has no
 * replica. */
static void status(uint32_t node, int64_t ms, uint32_t leader, uint64_t term)
{
    const struct kv_group groups[] = {
        {.id = 1, .leader = leader, .term = term, .applied = 1}, {.id = 2}};

    observed_add(&seen, node, &(struct kv_cluster){.groups = groups, .groups_count = 2},
                 (ms - 1) * MS, ms * MS);
}

static void outage_is(uint32_t at, enum observed_state state, int64_t begin_ms,
                      int64_t end_ms)
{
    assert_int_equal(seen.outages[at].state, state);
    assert_int_equal(seen.outages[at].begin_ns, begin_ms * MS);
    assert_int_equal(seen.outages[at].end_ns, end_ms * MS);
}

static void a_leader_changes_only_with_a_higher_term(void **state)
{
    (void)state;
    status(0, 100, 4, 1);
    status(1, 200, 7, 2);
    status(0, 300, 4, 1); /* The isolated former leader. */
    status(1, 400, 7, 3); /* Reelected. */
    assert_int_equal(seen.changes_count, 1);
    assert_int_equal(seen.changes[0].time_ns, 200 * MS);
    assert_int_equal(seen.changes[0].from, 4);
    assert_int_equal(seen.changes[0].to, 7);
}

static void an_outage_lasts_until_the_state_changes(void **state)
{
    (void)state;
    status(0, 100, 0, 1); /* A single response without a leader is no outage. */
    status(0, 300, 4, 1);
    observed_add(&seen, 0, NULL, 500 * MS, 1500 * MS);
    status(0, 1600, 0, 1);
    status(0, 1800, 0, 1);
    observed_end(&seen, 2000 * MS);
    assert_int_equal(seen.outages_count, 2);
    outage_is(0, OBSERVED_UNREACHABLE, 500, 1600);
    outage_is(1, OBSERVED_NO_LEADER, 1600, 2000);
}

static void a_cluster_is_healed_when_every_node_has_served_since(void **state)
{
    (void)state;
    status(0, 100, 4, 1);
    status(1, 300, 4, 1);
    assert_ptr_equal(observed_find_down(&seen, 200 * MS), &seen.nodes[0]);
    status(0, 400, 0, 1);
    assert_ptr_equal(observed_find_down(&seen, 200 * MS), &seen.nodes[0]);
    status(0, 600, 4, 1);
    assert_null(observed_find_down(&seen, 200 * MS));
}

static void events_beyond_the_limit_are_counted(void **state)
{
    (void)state;
    for (uint32_t i = 0; i <= OBSERVED_EVENTS_MAX + 5; i++) {
        observed_add(&seen, 0, NULL, i * MS, i * MS);
        status(0, i, 4 + i % 2, i + 1);
    }
    assert_int_equal(seen.changes_count, OBSERVED_EVENTS_MAX);
    assert_int_equal(seen.changes_total, OBSERVED_EVENTS_MAX + 5);
    assert_int_equal(seen.outages_count, OBSERVED_EVENTS_MAX);
    assert_int_equal(seen.outages_total, OBSERVED_EVENTS_MAX + 6);
}

static void request(int64_t ms, int64_t latency_ms, enum history_type type,
                    const char *text)
{
    struct history_op op = {
        .type = HISTORY_INVOKE, .f = HISTORY_READ, .time_ns = ms * MS};

    assert_int_equal(history_append(&history, &op, HISTORY_NIL, NULL, 0), 0);
    op.type = type;
    op.time_ns += latency_ms * MS;
    op.text = text;
    assert_int_equal(history_append(&history, &op, HISTORY_NIL, NULL, 0), 0);
}

/* Of a fault that lasts for the second `s`, after one clean second. */
static const char *effect(uint32_t node, int64_t s)
{
    return observed_effect(&seen, &history, node, 1000 * MS, s * 1000 * MS,
                           (s + 1) * 1000 * MS);
}

static void a_fault_is_confirmed_only_by_what_coincides_with_it(void **state)
{
    (void)state;
    request(0, 10, HISTORY_OK, NULL);
    request(1000, 20, HISTORY_FAIL, HISTORY_MISMATCH);
    request(2000, 30, HISTORY_OK, NULL);
    request(3000, 10, HISTORY_FAIL, "TIMEOUT");
    status(0, 100, 4, 1);
    status(0, 4500, 7, 2);
    observed_add(&seen, 1, NULL, 5100 * MS, 5200 * MS);
    status(1, 5900, 7, 2);
    assert_null(effect(4, 1));
    assert_string_equal(effect(4, 2), "requests were slower");
    assert_string_equal(effect(4, 3), "requests failed");
    assert_string_equal(effect(4, 4), "a leader changed");
    assert_null(effect(7, 4));
    assert_string_equal(effect(4, 5), "a node had an outage");
    assert_null(effect(4, 6));
}

/* ---- refusals ---- */

static void a_workload_that_needs_another_cluster_is_refused(void **state)
{
    static const struct {
        const char *workload;
        struct survey survey;
        const char *reason; /* NULL: it is admitted. */
    } cases[] = {
        {"txn", {.groups = 1}, NULL},
        {"txn", {.groups = 1, .level = 18}, "kvctl cluster upgrade"},
        {"txn-groups", {.groups = 2}, NULL},
        {"bank-groups", {.groups = 1}, "needs two groups"},
        {"watch", {.groups = 160}, NULL},
        {"watch", {.groups = 8, .partial = 4}, "node 4 lacks"},
        {"watch-ring", {.groups = 8, .partial = 4}, NULL},
        {"http-watch", {.groups = 161}, "supports 160 groups"},
    };
    char error[SURVEY_ERROR_BYTES];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        int rc =
            survey_admit(&cases[i].survey, workload_find(cases[i].workload), error);

        assert_int_equal(rc, cases[i].reason == NULL ? 0 : KV_EINVAL);
        assert_true(rc == 0 || strstr(error, cases[i].reason) != NULL);
    }
}

/* ---- commands ---- */

#define STARTED "== --fault-start of fault 3, host h; x\n"
#define HEALED  "== --fault-heal of fault 3, host h; x\n"

static void start(const char *command, const char *heal, uint32_t timeout_ms)
{
    const struct commands_options o = {command, heal, timeout_ms};

    assert_int_equal(commands_open(&commands, &o), 0);
    commands_start(&commands, &fault);
}

static void ends_with(const char *expected)
{
    char why[COMMANDS_WHY_BYTES];

    while (!commands_poll(&commands, why)) {
        uv_sleep(1);
    }
    assert_string_equal(why, expected);
}

static void log_is(const char *expected)
{
    FILE *f = fopen(fault.log, "re");
    char text[512] = "";

    assert_non_null(f);
    assert_true(fread(text, 1, sizeof text - 1, f) > 0);
    assert_int_equal(fclose(f), 0);
    assert_string_equal(text, expected);
}

static void a_healed_fault_is_not_healed_again(void **state)
{
    (void)state;
    start("cat; echo \"$KVJEPSEN_FAULT $KVJEPSEN_NODE\"", "echo \"$KVJEPSEN_HOST\" >&2",
          600000);
    ends_with("");
    commands_heal(&commands);
    ends_with("");
    assert_true(commands_close(&commands));
    log_is(STARTED "3 7\n" HEALED "h; x\n");
}

static void closing_waits_for_the_start_and_then_heals(void **state)
{
    (void)state;
    start("sleep 0.1; echo cut", "echo mended", 600000);
    assert_true(commands_close(&commands));
    log_is(STARTED "cut\n" HEALED "mended\n");
}

static void a_failed_start_is_healed(void **state)
{
    (void)state;
    start("kill -TERM $$", "true", 600000);
    ends_with("was killed by signal 15");
    assert_true(commands_close(&commands));
    log_is(STARTED HEALED);
}

static void a_failed_heal_is_repeated_and_reported(void **state)
{
    (void)state;
    start("true", "exit 5", 600000);
    ends_with("");
    commands_heal(&commands);
    ends_with("exited with status 5");
    assert_false(commands_close(&commands));
    start("true", "exit 5", 600000);
    assert_false(commands_close(&commands));
    log_is(STARTED HEALED HEALED STARTED HEALED HEALED);
}

static void a_command_that_hangs_is_given_up(void **state)
{
    (void)state;
    start("sleep 600", "sleep 600", 20);
    ends_with("did not exit within --fault-timeout");
    assert_false(commands_close(&commands));
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, begin, end)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_leader_changes_only_with_a_higher_term),
        CASE(an_outage_lasts_until_the_state_changes),
        CASE(a_cluster_is_healed_when_every_node_has_served_since),
        CASE(events_beyond_the_limit_are_counted),
        CASE(a_fault_is_confirmed_only_by_what_coincides_with_it),
        CASE(a_workload_that_needs_another_cluster_is_refused),
        CASE(a_healed_fault_is_not_healed_again),
        CASE(closing_waits_for_the_start_and_then_heals),
        CASE(a_failed_start_is_healed),
        CASE(a_failed_heal_is_repeated_and_reported),
        CASE(a_command_that_hangs_is_given_up),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
