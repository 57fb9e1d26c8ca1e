/* tests/server/group/test_write_flow.c - the admission rule, against a model of a
 * bottleneck with a rate and a latency. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "server/group/write_flow.h"

enum {
    WRITE_BYTES = 64 * 1024,
    DEADLINE_MS = 5000,
    WRITES_MAX = 1 << 16,
};

/* Writes of one size. Those in [applied, appended) are in the log, and those in
 * [appended, count) in the queue. */
struct model {
    uint32_t write_ms;   /* The bottleneck takes one write in this time. */
    uint32_t latency_ms; /* Comes on top of that. */
    uint32_t fsync_ms;   /* So does this, and one fsync runs at a time. */
    uint32_t write_bytes, timeout_ms;
    uint32_t other_bytes; /* The backlog of the node's other groups. */
    bool is_disk;
    bool is_latency_hidden; /* No small commit measures it. */
    bool is_apply; /* Entries commit at once, and the bottleneck is applying them. */
    struct write_flow flow;
    uint64_t now_ms, free_ms, refused_ms;
    uint64_t fsync_begin_ms; /* Of the latest one. */
    uint64_t deadline_ms[WRITES_MAX], commit_ms[WRITES_MAX];
    uint32_t applied, appended, count;
    uint32_t in_time, too_late, refused;
};

static struct model m;

static void model_start(uint32_t write_ms, uint32_t latency_ms)
{
    m = (struct model){.write_ms = write_ms,
                       .latency_ms = latency_ms,
                       .write_bytes = WRITE_BYTES,
                       .timeout_ms = DEADLINE_MS,
                       .now_ms = 100000};
}

static uint64_t backlog_bytes(void)
{
    return (uint64_t)(m.appended - m.applied) * m.write_bytes;
}

static struct write_flow_load load(void)
{
    return (struct write_flow_load){
        .backlog_bytes = backlog_bytes(),
        .node_backlog_bytes = backlog_bytes() + m.other_bytes,
        .link_room_bytes = UINT64_MAX,
        .has_wide_links = true,
        .is_refusing = m.now_ms < m.refused_ms + FLOW_REFUSING_MS};
}

static uint64_t room_bytes(void)
{
    struct write_flow_load l = load();

    return write_flow_room(&m.flow, &l);
}

static void queue_shed(void)
{
    uint32_t kept = m.appended;

    for (uint32_t i = m.appended; i < m.count; i++) {
        uint64_t left_ms = m.deadline_ms[i] - KV_MIN(m.deadline_ms[i], m.now_ms);

        if (write_flow_is_late(&m.flow, backlog_bytes() + m.write_bytes,
                               (uint64_t)(kept - m.appended) * m.write_bytes,
                               left_ms)) {
            m.refused++;
            m.refused_ms = m.now_ms;
        } else {
            m.deadline_ms[kept++] = m.deadline_ms[i];
        }
    }
    m.count = kept;
}

static void step(uint32_t arrivals)
{
    uint32_t applied = m.applied, appended = m.appended;

    for (m.now_ms++; m.applied < m.appended && m.commit_ms[m.applied] <= m.now_ms;
         m.applied++) {
        m.flow.bytes += m.write_bytes;
        m.in_time += m.now_ms <= m.deadline_ms[m.applied];
        m.too_late += m.now_ms > m.deadline_ms[m.applied];
    }
    if (m.applied == applied && arrivals == 0) {
        return; /* Nothing wakes the group. */
    }
    if (m.applied > applied && !m.is_latency_hidden) {
        write_flow_latency(&m.flow,
                           m.latency_ms + m.fsync_ms + (m.is_disk ? m.write_ms : 0));
    }
    if (m.applied > applied) {
        write_flow_applied(&m.flow, m.now_ms, m.applied,
                           m.is_apply ? m.appended : m.applied);
    }
    for (uint32_t i = 0; i < arrivals; i++) {
        struct write_flow_load l = load();

        assert_true(m.count < WRITES_MAX);
        if (write_flow_needed_ms(&m.flow, &l) > m.timeout_ms) {
            m.refused++;
            m.refused_ms = m.now_ms;
        } else {
            m.deadline_ms[m.count++] = m.now_ms + m.timeout_ms;
        }
    }
    while (m.appended < m.count &&
           (room_bytes() > 0 ||
            write_flow_is_small(&m.flow, m.write_bytes, m.appended - m.applied))) {
        write_flow_appended(&m.flow, m.now_ms, m.appended + 1,
                            load().node_backlog_bytes);
        m.free_ms = KV_MAX(m.free_ms, m.now_ms) + m.write_ms;
        if (m.free_ms > m.fsync_begin_ms) {
            m.fsync_begin_ms = KV_MAX(m.free_ms, m.fsync_begin_ms + m.fsync_ms);
        }
        m.commit_ms[m.appended++] = m.fsync_begin_ms + m.fsync_ms + m.latency_ms;
    }
    /* Group commit: all that was appended together ends together. */
    for (uint32_t i = appended; m.is_disk && i < m.appended; i++) {
        m.commit_ms[i] = m.commit_ms[m.appended - 1];
    }
    write_flow_hold(&m.flow, m.now_ms, m.appended < m.count);
    if (m.flow.is_held) {
        queue_shed();
    }
}

/* One write arrives every `every_ms`, or none if that is 0. */
static void run(uint32_t ms, uint32_t every_ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        step(every_ms != 0 && i % every_ms == 0);
    }
}

static void overload_keeps_the_rate_and_appends_nothing_late(void **state)
{
    static const uint32_t every_ms[] = {25, 5}; /* Twice and ten times the capacity. */

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(every_ms); i++) {
        model_start(50, 1);
        m.is_disk = i % 2 == 1;
        run(60000, every_ms[i / 2]); /* It includes trials. */
        assert_in_range(m.in_time, 1140, 1200);
        assert_int_equal(m.too_late, 0);
        assert_true(m.refused > 0);
    }
}

static void small_writes_that_are_slow_to_apply_keep_the_rate(void **state)
{
    static const uint32_t every_ms[] = {10, 2}; /* Twice and ten times the capacity. */

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(every_ms); i++) {
        model_start(20, 1);
        m.write_bytes = 80;
        m.is_apply = true;
        run(10000, every_ms[i]);
        m.in_time = m.too_late = 0;
        run(50000, every_ms[i]);
        assert_in_range(m.in_time, 2400, 2500);
        assert_int_equal(m.too_late, 0);
        run(5000, 100);
        assert_true(room_bytes() >= FLOW_NODE_BYTES);
    }
}

static void writes_with_short_deadlines_keep_the_rate(void **state)
{
    /* The timeout, and the time between writes. */
    static const uint32_t rows[][2] = {{150, 1}, {150, 7}, {250, 5}, {250, 2},
                                       {250, 1}, {500, 5}, {500, 2}, {1000, 1}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        model_start(10, 1);
        m.write_bytes = 4096;
        m.timeout_ms = rows[i][0];
        run(3000, 20);
        run(5000, rows[i][1]);
        m.in_time = m.too_late = 0;
        run(30000, rows[i][1]);
        assert_in_range(m.in_time, 2800, 3000);
        run(2000, 20);
        m.refused = m.too_late = 0;
        run(5000, 20);
        assert_int_equal(m.refused + m.too_late, 0);
    }
}

static void refusals_end_for_a_deadline_just_above_the_latency(void **state)
{
    static const struct {
        uint32_t latency_ms, fsync_ms, timeout_ms, write_bytes, every_ms;
    } rows[] = {
        {400, 0, 500, 4096, 12},
        {0, 650, 1500, WRITE_BYTES, 20},
        {0, 400, 1040, WRITE_BYTES, 20},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        model_start(10, rows[i].latency_ms);
        m.fsync_ms = rows[i].fsync_ms;
        m.write_bytes = rows[i].write_bytes;
        m.timeout_ms = rows[i].timeout_ms;
        run(15000, 20);
        run(10000, 2);
        assert_true(m.refused > 0);
        run(10000, rows[i].every_ms);
        m.refused = m.too_late = 0;
        run(10000, rows[i].every_ms);
        assert_int_equal(m.refused + m.too_late, 0);
    }
}

static void one_refusal_after_a_rise_of_the_latency_causes_no_more(void **state)
{
    (void)state;
    model_start(1, 30);
    m.write_bytes = 4096;
    m.timeout_ms = 500;
    run(5000, 12);
    m.latency_ms = 400;
    run(15000, 12);
    m.refused = 0;
    m.refused_ms = m.now_ms;
    run(30000, 12);
    assert_int_equal(m.refused, 0);
}

static void a_burst_is_refused_or_done_within_its_deadline(void **state)
{
    (void)state;
    model_start(50, 1);
    step(1000);
    run(1500, 0);
    assert_in_range(m.refused, 900, 1000);
    run(DEADLINE_MS - 1500, 0);
    assert_int_equal(m.in_time + m.refused, 1000);
}

/* Some of these overloads end during a trial. */
static void refusals_end_with_the_overload(void **state)
{
    (void)state;
    for (uint32_t ms = FLOW_TRIAL_MS; ms < FLOW_TRIAL_MS + 8000; ms += 500) {
        model_start(200, 1);
        run(ms, 20);
        assert_true(m.refused > 0);
        m.write_ms = 1;
        run(3000, 100);
        m.refused = 0;
        run(10000, 1000);
        for (int burst = 0; burst < 5; burst++) {
            step(100);
            run(10000, 0);
        }
        assert_int_equal(m.refused, 0);
    }
}

static void idle_time_between_bursts_is_no_overload(void **state)
{
    (void)state;
    model_start(2, 1);
    run(3000, 1);
    assert_true(m.flow.is_saturated);
    run(10000, 0);
    m.refused = 0;
    for (int burst = 0; burst < 5; burst++) {
        step(32);
        run(10000, 0);
    }
    assert_int_equal(m.refused, 0);
}

static void latency_causes_no_refusal(void **state)
{
    /* Latency, and the time between writes. */
    static const uint32_t rows[][2] = {{150, 4}, {300, 10}, {600, 25}, {1500, 125}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        model_start(1, rows[i][0]);
        run(20000, rows[i][1]);
        assert_int_equal(m.refused, 0);
        assert_int_equal(m.too_late, 0);
    }
}

/* The other groups have filled the node's window. */
static void a_sudden_latency_causes_no_refusal(void **state)
{
    /* Latency, and the time between writes. */
    static const uint32_t rows[][2] = {{600, 25}, {700, 25}, {1200, 100}, {1600, 300}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        model_start(1, 1);
        run(6000, rows[i][1]);
        m.latency_ms = rows[i][0];
        m.other_bytes = FLOW_NODE_BYTES;
        run(30000, rows[i][1]);
        assert_int_equal(m.refused, 0);
        assert_int_equal(m.too_late, 0);
    }
}

static void a_capacity_that_falls_is_not_taken_for_latency(void **state)
{
    static const struct {
        uint32_t calm_ms, calm_every_ms; /* After a burst on a fast disk. */
        uint32_t write_ms, every_ms;     /* From then on. */
    } rows[] = {
        {2000, 250, 100, 10},   {5000, 250, 100, 50}, {5000, 250, 100, 10},
        {30000, 5000, 100, 10}, {6000, 40, 120, 40},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t capacity = 30000 / rows[i].write_ms;

        model_start(1, 1);
        m.is_disk = true;
        run(3000, 2);
        run(rows[i].calm_ms, rows[i].calm_every_ms);
        m.write_ms = rows[i].write_ms;
        m.in_time = 0;
        run(30000, rows[i].every_ms);
        assert_in_range(m.in_time, capacity * 8 / 10, capacity);
    }
}

static void a_slow_fsync_refuses_no_write_that_has_time_for_two(void **state)
{
    const struct write_flow_load busy = {.backlog_bytes = 5000,
                                         .node_backlog_bytes = 5000};
    struct write_flow f = {0};
    uint64_t now_ms = 100000;

    (void)state;
    write_flow_latency(&f, 550);
    for (uint64_t index = 1; index < 10; index++) {
        write_flow_appended(&f, now_ms, index, 3000);
        now_ms += index == 1 ? 550 : 1150;
        write_flow_applied(&f, now_ms, index, index);
        assert_in_range(write_flow_needed_ms(&f, &busy), 0, 1300);
    }
}

static void one_stall_causes_no_refusal(void **state)
{
    (void)state;
    model_start(1, 1);
    run(2000, 10);
    m.free_ms = m.now_ms + 3000;
    run(10000, 10);
    assert_int_equal(m.refused, 0);
    assert_int_equal(m.too_late, 0);
}

/* A saturated disk makes no small commits, so only a trial finds the change. */
static void refusals_end_when_a_bottleneck_turns_into_latency(void **state)
{
    (void)state;
    model_start(50, 1);
    run(10000, 25);
    m.write_ms = 1;
    m.latency_ms = 900;
    m.is_latency_hidden = true;
    run(FLOW_TRIAL_MS + 10000, 25);
    assert_true(m.refused > 0);
    m.refused = 0;
    m.timeout_ms = 1500;
    run(10000, 25);
    assert_int_equal(m.refused, 0);
}

static void small_writes_exceed_only_a_window_of_large_ones(void **state)
{
    const struct write_flow idle = {0};

    (void)state;
    assert_true(write_flow_is_small(&idle, FLOW_SMALL_BYTES, 10));
    assert_false(write_flow_is_small(&idle, FLOW_SMALL_BYTES + 1, 0));
    assert_true(write_flow_is_small(&idle, 100, 500));
    assert_false(write_flow_is_small(&idle, 100, 1000));
}

static void a_group_without_a_rate_gets_what_links_and_node_have_left(void **state)
{
    /* The group's backlog, the node's, the room on the links, and the result. */
    static const uint64_t rows[][4] = {
        {0, 0, 0, FLOW_FREE_BYTES},
        {FLOW_FREE_BYTES, FLOW_FREE_BYTES, 0, 0},
        {FLOW_FREE_BYTES, FLOW_FREE_BYTES, 7, 7},
        {0, 0, UINT64_MAX, FLOW_NODE_BYTES},
        {1, FLOW_NODE_BYTES, UINT64_MAX, FLOW_FREE_BYTES - 1},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct write_flow_load load = {rows[i][0], rows[i][1], rows[i][2],
                                       .has_wide_links = true};

        assert_int_equal(write_flow_room(&(struct write_flow){0}, &load), rows[i][3]);
        load.has_wide_links = false;
        assert_int_equal(write_flow_room(&(struct write_flow){0}, &load),
                         FLOW_FREE_BYTES - rows[i][0]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(overload_keeps_the_rate_and_appends_nothing_late),
        cmocka_unit_test(small_writes_that_are_slow_to_apply_keep_the_rate),
        cmocka_unit_test(writes_with_short_deadlines_keep_the_rate),
        cmocka_unit_test(refusals_end_for_a_deadline_just_above_the_latency),
        cmocka_unit_test(one_refusal_after_a_rise_of_the_latency_causes_no_more),
        cmocka_unit_test(a_burst_is_refused_or_done_within_its_deadline),
        cmocka_unit_test(refusals_end_with_the_overload),
        cmocka_unit_test(idle_time_between_bursts_is_no_overload),
        cmocka_unit_test(latency_causes_no_refusal),
        cmocka_unit_test(a_sudden_latency_causes_no_refusal),
        cmocka_unit_test(a_capacity_that_falls_is_not_taken_for_latency),
        cmocka_unit_test(a_slow_fsync_refuses_no_write_that_has_time_for_two),
        cmocka_unit_test(one_stall_causes_no_refusal),
        cmocka_unit_test(refusals_end_when_a_bottleneck_turns_into_latency),
        cmocka_unit_test(small_writes_exceed_only_a_window_of_large_ones),
        cmocka_unit_test(a_group_without_a_rate_gets_what_links_and_node_have_left),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/write_flow", tests, NULL, NULL);
}
