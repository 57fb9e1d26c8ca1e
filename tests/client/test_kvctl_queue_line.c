/* tests/client/test_kvctl_queue_line.c - how a worker derives its position in the line
 * from watch events. tests/e2e/402_queue_idle.sh runs real workers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "client/kvctl/coord/queue_line.h"

#define JOB_A "00000000000000a100"
#define JOB_B "00000000000000b100"

enum {
    NOW_MS = 5000
};

static struct ctl ctl;
static struct jobs jobs;
static struct queue_line line;

static int begin(void **state)
{
    (void)state;
    jobs = (struct jobs){.ctl = &ctl, .name = "m", .from = "g"};
    line = (struct queue_line){
        .jobs = &jobs, .is_blocked = true, .key = "{m}w/idle", .joining = "0 self"};
    return 0;
}

static void feed(enum kv_event_type type, const char *key, const char *value)
{
    const struct kv_event event = {
        .type = type, .key = kv_str(key), .value = kv_str(value)};

    queue_line_apply(&line, &event, 1, NOW_MS);
}

static void announce(const char *value, int times)
{
    for (int i = 0; i < times; i++) {
        feed(KV_EVENT_PUT, "{m}w/idle", value);
    }
}

static void jobs_go_to_the_worker_that_joined_last(void **state)
{
    (void)state;
    announce("0 self", 2); /* A repeated announcement counts once. */
    announce("0 other", 1);
    feed(KV_EVENT_EXPIRE, "{m}w/idle", "");
    assert_int_equal(line.length, 2);
    feed(KV_EVENT_PUT, "{m}q/" JOB_A, "");
    assert_false(jobs.is_woken);
    assert_true(queue_line_is_assigned(&line, JOB_A));
    feed(KV_EVENT_EXPIRE, "{m}w/" JOB_B, "");
    assert_true(jobs.is_woken);
    assert_string_equal(line.own_job, JOB_B);
    assert_false(queue_line_is_assigned(&line, JOB_B));
    assert_int_equal(line.position, 0);
}

static void an_older_unassigned_job_is_not_overtaken(void **state)
{
    (void)state;
    feed(KV_EVENT_PUT, "{m}q/" JOB_A, "");
    assert_true(jobs.is_woken);
    announce("0 self", 1);
    feed(KV_EVENT_PUT, "{m}q/" JOB_B, "");
    assert_string_equal(line.own_job, "");
    assert_string_equal(jobs.from, JOB_A);
}

static void completions_and_other_keys_assign_nothing(void **state)
{
    const struct kv_event completion[] = {
        {.type = KV_EVENT_DEL, .key = kv_str("{m}q/" JOB_A)},
        {.type = KV_EVENT_DEL, .key = kv_str("{m}t/" JOB_A)},
        {.type = KV_EVENT_DEL, .key = kv_str("{m}w/" JOB_A)},
    };

    (void)state;
    announce("0 self", 1);
    queue_line_apply(&line, completion, 3, NOW_MS);
    feed(KV_EVENT_PUT, "{m}s/" JOB_B, "");
    feed(KV_EVENT_PUT, "{m}qx" JOB_B, "");
    assert_false(jobs.is_woken);
    assert_int_equal(line.position, 1);
}

static void timeout_grows_with_the_position_and_ends_with_a_claim(void **state)
{
    static const int rows[][2] = {{0, 100},  {1, 200},   {3, 200},   {4, 300},
                                  {64, 500}, {256, 600}, {5000, 600}};

    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        (void)begin(state);
        announce("0 self", 1);
        announce("0 other", rows[i][0] + 1);
        feed(KV_EVENT_PUT, "{m}q/" JOB_A, "");
        assert_int_equal(queue_line_overdue_at(&line), NOW_MS + rows[i][1]);
    }
    jobs.fastest_ms = 50;
    assert_int_equal(queue_line_overdue_at(&line), NOW_MS + 6 * 300);
    feed(KV_EVENT_PUT, "{m}w/" JOB_A, "work");
    assert_int_equal(queue_line_overdue_at(&line), UINT64_MAX);
}

static void a_claim_removes_the_workers_ahead_of_the_claimant(void **state)
{
    struct kv_txn_op put;

    (void)state;
    assert_false(queue_line_leave(&line, &put));
    announce("0 self", 1);
    announce("0 other", 3);
    assert_true(queue_line_leave(&line, &put));
    assert_string_equal(put.value.data, "4");
    line.is_announced = true;
    announce("3", 1);
    assert_false(jobs.is_woken);
    announce("9", 1);
    assert_true(jobs.is_woken);
    assert_false(line.is_announced);
    assert_int_equal(line.length, 0);
}

static void jobs_beyond_the_limit_wake_the_worker(void **state)
{
    char key[JOB_KEY_BYTES];

    (void)state;
    announce("0 other", QUEUE_LINE_ASSIGNED_MAX + 2);
    for (int i = 0; i <= QUEUE_LINE_ASSIGNED_MAX; i++) {
        assert_false(jobs.is_woken);
        (void)snprintf(key, sizeof key, "{m}q/%018d", i);
        feed(KV_EVENT_PUT, key, "");
    }
    assert_true(jobs.is_woken);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(jobs_go_to_the_worker_that_joined_last, begin),
        cmocka_unit_test_setup(an_older_unassigned_job_is_not_overtaken, begin),
        cmocka_unit_test_setup(completions_and_other_keys_assign_nothing, begin),
        cmocka_unit_test(timeout_grows_with_the_position_and_ends_with_a_claim),
        cmocka_unit_test_setup(a_claim_removes_the_workers_ahead_of_the_claimant,
                               begin),
        cmocka_unit_test_setup(jobs_beyond_the_limit_wake_the_worker, begin),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_queue_line", tests, NULL, NULL);
}
