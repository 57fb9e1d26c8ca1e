/* tests/server/test_warm.c - queuing and pacing of page cache warming. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/disk.h"
#include "server/group/group.h"
#include "server/node.h"
#include "server/warm.h"

/* Stubs instead of the group, the disk's queue and the store. */
struct group {
    uint32_t told;
};

static struct node node;
static struct group group, *groups[3] = {[2] = &group};
static struct store store;
static struct disk_job *jobs[DISK_LANES_COUNT]; /* In flight. */
static struct {
    uint64_t state_bytes, log_bytes, looks;
    bool is_there, all_is_there;
    char calls[256];
} disk;

void group_on_warm(struct group *g)
{
    g->told++;
}

void disk_submit(struct disk *d, struct disk_job *one)
{
    (void)d;
    assert_null(jobs[disk_job_lane(one->kind)]);
    jobs[disk_job_lane(one->kind)] = one;
    one->store = &store;
}

static void stats(struct store *s, struct store_stats *out)
{
    (void)s;
    out->state_bytes = disk.state_bytes;
    out->log_bytes = disk.log_bytes;
    disk.looks++;
}

static bool span_is_warm(struct store *s, const struct store_span *span,
                         uint64_t now_ms)
{
    (void)s;
    (void)span;
    assert_int_equal(now_ms, node.now_ms);
    return disk.is_there;
}

static void spans_warm(struct store *s, const struct store_span *span)
{
    (void)s;
    for (; span != NULL; span = span->next) {
        size_t len = strlen(disk.calls);

        snprintf(disk.calls + len, sizeof disk.calls - len, "(%.*s,%.*s)",
                 (int)span->begin.len, (const char *)span->begin.data,
                 (int)span->end.len, (const char *)span->end.data);
    }
}

static bool all_is_warm(struct store *s)
{
    (void)s;
    return disk.all_is_there;
}

static int setup(void **state)
{
    static const struct store_ops ops = {.stats = stats,
                                         .span_is_warm = span_is_warm,
                                         .spans_warm = spans_warm,
                                         .all_is_warm = all_is_warm};

    (void)state;
    step_size_set(UINT32_MAX); /* The usual job. */
    memset(&node, 0, sizeof node);
    memset(&disk, 0, sizeof disk);
    store.ops = &ops;
    memset(jobs, 0, sizeof jobs);
    group.told = 0;
    node.store = &store;
    node.groups = groups;
    node.groups_cap = KV_ARRAY_COUNT(groups);
    node.now_ms = 5000;
    node.config.cold_bytes_min = 100;
    return warm_new(&node, &node.warm);
}

static int teardown(void **state)
{
    (void)state;
    warm_check(node.warm);
    warm_free(node.warm);
    return 0;
}

static uint64_t want(enum warm_queue queue, group_id id, const char *begin,
                     const char *end, uint32_t rows)
{
    char copy[2][8];
    struct store_span span = {.group = id,
                              .rows_max = rows,
                              .begin = kv_bytes(copy[0], strlen(begin)),
                              .end = kv_bytes(copy[1], strlen(end))};
    uint64_t ticket;

    snprintf(copy[0], sizeof copy[0], "%s", begin);
    snprintf(copy[1], sizeof copy[1], "%s", end);
    assert_int_equal(warm_want(&node, queue, &span, &ticket), 0);
    assert_int_equal(warm_queue_of(ticket), queue);
    return ticket;
}

/* Runs the lane's next job, which takes `us`. Returns its spans. */
static const char *run(enum disk_lane lane, uint64_t us)
{
    struct disk_job *job;

    warm_flush(&node);
    warm_flush(&node);
    warm_check(node.warm);
    job = jobs[lane];
    jobs[lane] = NULL;
    assert_non_null(job);
    disk.calls[0] = '\0';
    disk_job_run(job);
    assert_int_equal(job->result, 0);
    job->submit_us = 1000;
    job->done_us = 1000 + us;
    warm_on_job(&node, job);
    return disk.calls;
}

static void each_queue_goes_in_order_and_in_jobs_of_some_rows(void **state)
{
    uint64_t scan = want(WARM_SCANS, 2, "s", "t", 10000);

    (void)state;
    assert_true(warm_is_done(&node, 0));
    for (int round = 0; round < 2; round++) {
        uint64_t first = want(WARM_POINTS, 2, "a", "b", WARM_JOB_ROWS - 2), third,
                 fourth;

        (void)want(WARM_POINTS, 1, "", "cd", 1);
        third = want(WARM_POINTS, 2, "ef", "", 1);
        fourth = want(WARM_POINTS, 1, "g", "h", 1);
        assert_false(warm_is_done(&node, first));
        node.touched[0] = group.told = 0;
        assert_string_equal(run(DISK_LANE_READ, 1), "(a,b)(,cd)(ef,)");
        assert_int_equal(group.told, 2);
        assert_int_equal(node.touched[0], 1 << 2);
        assert_true(warm_is_done(&node, third) && !warm_is_done(&node, fourth));
        assert_string_equal(run(DISK_LANE_READ, 1), "(g,h)");
        warm_flush(&node);
        assert_null(jobs[DISK_LANE_READ]);
    }
    assert_false(warm_is_done(&node, scan));
    assert_string_equal(run(DISK_LANE_SCAN, 1), "(s,t)");
    assert_true(warm_is_done(&node, scan));
}

static void a_full_queue_refuses_and_then_tells_all_groups(void **state)
{
    struct store_span span = {.group = 2, .rows_max = 1};
    uint64_t ticket;

    (void)state;
    for (uint64_t i = 0; i < WARM_WAITING_MAX; i++) {
        assert_int_equal(warm_is_busy(&node), i >= WARM_BUSY);
        (void)want(WARM_POINTS, 1, "a", "", 1);
    }
    (void)want(WARM_SCANS, 1, "a", "", 1);
    assert_int_equal(warm_want(&node, WARM_POINTS, &span, &ticket), KV_EBUSY);
    assert_false(warm_is_done(&node, ticket));
    (void)run(DISK_LANE_READ, 1);
    assert_true(warm_is_done(&node, ticket));
    (void)run(DISK_LANE_READ, 1);
    assert_int_equal(group.told, 1);
    warm_flush(&node); /* warm_free() also frees the spans of a job. */
}

static void page_residency_is_checked_only_for_a_large_store(void **state)
{
    static const struct {
        uint64_t state_bytes, log_bytes;
        bool has_rows, has_entries;
    } rows[] = {{50, 49, true, true}, {50, 50, true, false}, {100, 0, false, false}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++, node.now_ms += WARM_LOOK_MS) {
        disk.state_bytes = rows[i].state_bytes;
        disk.log_bytes = rows[i].log_bytes;
        assert_int_equal(warm_has(&node, &(struct store_span){.kind = ROW_KV}),
                         rows[i].has_rows);
        assert_int_equal(warm_has(&node, &(struct store_span){.kind = STORE_SPAN_LOG}),
                         rows[i].has_entries);
    }
    disk.is_there = true;
    assert_true(warm_has(&node, &(struct store_span){.kind = ROW_KV}));
}

static void a_large_state_is_probed_for_a_hundredth_of_the_time(void **state)
{
    static const uint64_t rows[][2] = {
        {7, WARM_LOOK_MS}, {40000, 4000}, {900000, 5000}};

    (void)state;
    disk.state_bytes = 99;
    assert_false(warm_is_needed(&node));
    warm_flush(&node);
    assert_null(jobs[DISK_LANE_SCAN]);
    disk.state_bytes = 100;
    node.now_ms += WARM_LOOK_MS - 1;
    assert_false(warm_is_needed(&node));
    node.now_ms++;
    assert_true(warm_is_needed(&node));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        disk.all_is_there = i == 0;
        assert_int_equal(warm_is_needed(&node), i != 1);
        node.now_ms += 3;
        assert_string_equal(run(DISK_LANE_SCAN, rows[i][0]), "");
        node.now_ms += rows[i][1] - 1;
        assert_int_equal(warm_is_needed(&node), i != 0);
        warm_flush(&node);
        assert_null(jobs[DISK_LANE_SCAN]);
        assert_int_equal(disk.looks, 2 + i);
        node.now_ms++;
        (void)warm_is_needed(&node);
        assert_int_equal(disk.looks, 3 + i);
    }
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(each_queue_goes_in_order_and_in_jobs_of_some_rows),
        T(a_full_queue_refuses_and_then_tells_all_groups),
        T(page_residency_is_checked_only_for_a_large_store),
        T(a_large_state_is_probed_for_a_hundredth_of_the_time),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/warm", tests, NULL, NULL);
}
