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
static struct disk_job *job; /* In flight. */
static struct {
    uint64_t state_bytes, looks;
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
    assert_null(job);
    job = one;
    job->store = &store;
}

static void stats(struct store *s, struct store_stats *out)
{
    (void)s;
    out->state_bytes = disk.state_bytes;
    disk.looks++;
}

static bool span_is_warm(struct store *s, struct store_span *span, uint64_t now_ms)
{
    (void)s;
    assert_int_equal(span->missing, 0);
    assert_int_equal(now_ms, node.now_ms);
    return disk.is_there;
}

static void note(const char *verb, const struct store_span *span)
{
    size_t len = strlen(disk.calls);

    snprintf(disk.calls + len, sizeof disk.calls - len, "%s(%.*s,%.*s)", verb,
             (int)span->begin.len, (const char *)span->begin.data, (int)span->end.len,
             (const char *)span->end.data);
}

static void span_fetch(struct store *s, const struct store_span *span)
{
    (void)s;
    note("fetch", span);
}

static void span_warm(struct store *s, const struct store_span *span)
{
    (void)s;
    note("warm", span);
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
                                         .span_fetch = span_fetch,
                                         .span_warm = span_warm,
                                         .all_is_warm = all_is_warm};

    (void)state;
    step_size_set(UINT32_MAX); /* The usual job. */
    memset(&node, 0, sizeof node);
    memset(&disk, 0, sizeof disk);
    store.ops = &ops;
    job = NULL;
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

static uint64_t want(group_id id, const char *begin, const char *end, uint32_t rows)
{
    char copy[2][8];
    struct store_span span = {.group = id,
                              .rows_max = rows,
                              .missing = 9,
                              .begin = kv_bytes(copy[0], strlen(begin)),
                              .end = kv_bytes(copy[1], strlen(end))};
    uint64_t number = 77;

    snprintf(copy[0], sizeof copy[0], "%s", begin);
    snprintf(copy[1], sizeof copy[1], "%s", end);
    assert_int_equal(warm_want(&node, &span, &number), 0);
    return number;
}

/* Runs the next job, which takes `us`. Returns its calls to the store. */
static const char *run(uint64_t us)
{
    struct disk_job *one;

    warm_flush(&node);
    warm_flush(&node);
    warm_check(node.warm);
    one = job;
    job = NULL;
    assert_non_null(one);
    disk.calls[0] = '\0';
    disk_job_run(one);
    assert_int_equal(one->result, 0);
    one->submit_us = 1000;
    one->done_us = 1000 + us;
    warm_on_job(&node, one);
    return disk.calls;
}

static void spans_go_in_order_and_in_jobs_of_some_rows(void **state)
{
    (void)state;
    disk.is_there = true;
    assert_int_equal(want(2, "x", "", 1), 0);
    assert_true(warm_is_done(&node, 0));
    disk.is_there = false;
    for (uint64_t done = 0; done < 8; done += 4) {
        assert_int_equal(want(2, "a", "b", WARM_JOB_ROWS - 2), done + 1);
        assert_int_equal(want(1, "", "cd", 1), done + 2);
        assert_int_equal(want(2, "ef", "", 1), done + 3);
        assert_int_equal(want(1, "g", "h", 1), done + 4);
        assert_false(warm_is_done(&node, done + 1));
        node.touched[0] = group.told = 0;
        assert_string_equal(
            run(1), "fetch(a,b)fetch(,cd)fetch(ef,)warm(a,b)warm(,cd)warm(ef,)");
        assert_int_equal(group.told, 2);
        assert_int_equal(node.touched[0], 1 << 2);
        assert_true(warm_is_done(&node, done + 3) && !warm_is_done(&node, done + 4));
        assert_string_equal(run(1), "fetch(g,h)warm(g,h)");
        warm_flush(&node);
        assert_null(job);
    }
}

static void only_so_many_wait(void **state)
{
    struct store_span span = {.rows_max = 1};
    uint64_t number = 77;

    (void)state;
    (void)want(2, "a", "", 1);
    (void)run(1);
    for (uint64_t i = 0; i < WARM_WAITING_MAX; i++) {
        assert_int_equal(warm_is_busy(&node), i >= WARM_BUSY);
        assert_int_equal(want(2, "a", "", 1), i + 2);
    }
    assert_int_equal(warm_want(&node, &span, &number), KV_EBUSY);
    assert_int_equal(number, 0);
    warm_flush(&node); /* Those of a job go with the rest. */
}

static void a_large_state_is_probed_for_a_hundredth_of_the_time(void **state)
{
    static const uint64_t rows[][2] = {{7, WARM_LOOK_MS}, {50000, 5000}};

    (void)state;
    disk.state_bytes = 99;
    assert_false(warm_is_needed(&node));
    warm_flush(&node);
    assert_null(job);
    disk.state_bytes = 100;
    node.now_ms += WARM_LOOK_MS - 1;
    assert_false(warm_is_needed(&node));
    node.now_ms++;
    assert_true(warm_is_needed(&node));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        disk.all_is_there = i == 0;
        (void)want(2, "a", "", 1);
        assert_string_equal(run(1), "fetch(a,)warm(a,)"); /* Reads go first. */
        assert_int_equal(warm_is_needed(&node), i == 0);
        node.now_ms += 3;
        assert_string_equal(run(rows[i][0]), "");
        node.now_ms += rows[i][1] - 1;
        assert_int_equal(warm_is_needed(&node), i != 0);
        warm_flush(&node);
        assert_null(job);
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
        T(spans_go_in_order_and_in_jobs_of_some_rows),
        T(only_so_many_wait),
        T(a_large_state_is_probed_for_a_hundredth_of_the_time),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/warm", tests, NULL, NULL);
}
