/* tests/jepsen/test_availability.c - gaps and times to recover, per kind of fault. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "jepsen/checker/availability.h"

#define MS 1000000ll

static const struct stalls no_stalls;

/* Successes at these times, each begun 1 ms before. */
static void fill(struct history *h, const int64_t *ms, size_t count)
{
    history_init(h);
    for (size_t i = 0; i < count; i++) {
        struct history_op op = {.time_ns = (ms[i] - 1) * MS, .f = HISTORY_READ};

        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
        op.time_ns = ms[i] * MS;
        op.type = HISTORY_OK;
        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
    }
}

static double fact_of(const struct verdict *v, const char *name)
{
    for (uint32_t i = 0; i < v->facts_count; i++) {
        if (strcmp(v->facts[i].name, name) == 0) {
            return v->facts[i].value;
        }
    }
    fail_msg("no fact %s", name);
    return 0;
}

static void a_gap_reaches_from_success_to_success(void **state)
{
    const int64_t ms[] = {10, 20, 30, 230, 240, 250, 400};
    struct history h;

    (void)state;
    fill(&h, ms, KV_ARRAY_COUNT(ms));
    assert_true(availability_gap_ms(&h, &no_stalls, 35 * MS, 245 * MS) == 200);
    assert_true(availability_gap_ms(&h, &no_stalls, 12 * MS, 18 * MS) == 10);
    assert_true(availability_gap_ms(&h, &no_stalls, 245 * MS, 300 * MS) == 150);
    assert_true(availability_gap_ms(&h, &no_stalls, 390 * MS, 1400 * MS) == 1000);
    history_close(&h);
    history_init(&h);
    assert_true(availability_gap_ms(&h, &no_stalls, 5 * MS, 15 * MS) == 10);
    history_close(&h);
}

static void kinds_are_measured_apart(void **state)
{
    const int64_t ms[] = {10, 20, 220};
    const struct availability_fault faults[] = {
        {"kill", 25 * MS, 100 * MS, 195, 0, 0, NULL},
        {"partition", 100 * MS, 200 * MS, 40, 0, 0, NULL},
        {"kill", 100 * MS, 200 * MS, 5, 0, 0, NULL},
        {"kill", 200 * MS, 210 * MS, -1, 0, 0, NULL},
    };
    struct history h;
    struct verdict v;

    (void)state;
    fill(&h, ms, KV_ARRAY_COUNT(ms));
    availability_check(&h, faults, KV_ARRAY_COUNT(faults), &no_stalls, &no_stalls, &v);
    assert_int_equal(v.valid, VERDICT_VALID);
    assert_true(fact_of(&v, "kill_recover_max_ms") == 195);
    assert_true(fact_of(&v, "kill_never") == 1);
    assert_true(fact_of(&v, "kill_gap_max_ms") == 200);
    assert_true(fact_of(&v, "partition_recover_p50_ms") == 40);
    assert_true(fact_of(&v, "partition_never") == 0);
    verdict_close(&v);
    history_close(&h);
}

/* Nodes 1 and 2 each get a request every 10 ms for 200 ms. Those of node 2 fail in this
 * way until `failing_ms`. Requests must succeed from `serves_ms` on. */
static enum verdict_valid served_with(const struct stalls *pauses,
                                      struct history_op failure, int64_t failing_ms,
                                      int64_t serves_ms)
{
    const struct availability_fault fault = {"sick",         MS, 300 * MS, 1,
                                             serves_ms * MS, 0,  NULL};
    enum verdict_valid valid;
    struct history h;
    struct verdict v;

    history_init(&h);
    for (int64_t ms = 0; ms < 200; ms += 5) {
        struct history_op op = {.time_ns = ms * MS,
                                .process = (int32_t)ms,
                                .f = HISTORY_READ,
                                .node = ms % 10 == 0 ? 1 : 2};
        bool fails = op.node == 2 && ms < failing_ms;

        assert_int_equal(history_append(&h, &op, HISTORY_NIL, NULL, 0), 0);
        op.type = fails ? failure.type : HISTORY_OK;
        op.at_rev = failure.at_rev;
        assert_int_equal(history_append(&h, &op, HISTORY_NIL, NULL, 0), 0);
    }
    availability_check(&h, &fault, 1, &no_stalls, pauses, &v);
    valid = v.valid;
    verdict_close(&v);
    history_close(&h);
    return valid;
}

static enum verdict_valid served(struct history_op failure, int64_t failing_ms,
                                 int64_t serves_ms)
{
    return served_with(&no_stalls, failure, failing_ms, serves_ms);
}

static void each_node_must_serve_after_a_tolerated_fault(void **state)
{
    const struct history_op refused = {.type = HISTORY_FAIL};
    const struct history_op unknown = {.type = HISTORY_INFO};
    const struct history_op mismatch = {.type = HISTORY_FAIL, .at_rev = 7};

    (void)state;
    assert_int_equal(served(refused, 110, 100), VERDICT_VALID); /* 1 of 10 */
    assert_int_equal(served(refused, 120, 100), VERDICT_INVALID);
    assert_int_equal(served(unknown, 120, 100), VERDICT_INVALID);
    assert_int_equal(served(mismatch, 200, 100), VERDICT_VALID);
    assert_int_equal(served(refused, 200, 0), VERDICT_VALID);
    assert_int_equal(served(refused, 0, 250), VERDICT_UNKNOWN);
}

/* A fault of 610 s, of which the last 600 are judged. Nodes 1 and 2 are healthy.
 * Nodes 1 to 3 get a request in turn, one every 2 s: 100 each in the judged time. Those
 * of `node` are of the kind `f`, and the others are reads. */
struct example {
    enum verdict_valid verdict; /* VERDICT_UNKNOWN stands for "not judged". */
    uint32_t node;
    enum history_f f;
    int64_t from_s; /* From then on, `count` requests of that node end like this: */
    uint32_t count;
    enum history_type type;
    int64_t took_ms;
    int64_t stall_begin_s, stall_end_s;
};

static void example_fill(struct history *h, const struct example *e)
{
    uint32_t left = e->count;

    history_init(h);
    for (int32_t s = 0; s < 620; s += 2) {
        struct history_op op = {
            .time_ns = s * (1000 * MS), .process = s, .node = (uint32_t)s / 2 % 3 + 1};
        bool is_odd = op.node == e->node && s >= e->from_s && left > 0;

        left -= is_odd;
        op.f = op.node == e->node ? e->f : HISTORY_READ;
        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
        op.type = is_odd ? e->type : HISTORY_OK;
        op.time_ns += is_odd ? e->took_ms * MS : 0;
        op.node = 1; /* The leader that answered does not count. */
        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
    }
}

static void healthy_nodes_must_serve_each_kind_promptly(void **state)
{
    static const struct example examples[] = {
        /* 1 % of a kind may fail or be late. */
        {VERDICT_VALID, 2, HISTORY_WRITE, 98, 1, HISTORY_FAIL, 1, 0, 0},
        {VERDICT_INVALID, 2, HISTORY_WRITE, 98, 2, HISTORY_FAIL, 1, 0, 0},
        {VERDICT_INVALID, 2, HISTORY_WRITE, 98, 2, HISTORY_INFO, 1, 0, 0},
        {VERDICT_VALID, 2, HISTORY_READ, 98, 2, HISTORY_FAIL, 1, 0, 0},
        {VERDICT_VALID, 2, HISTORY_WRITE, 98, 9, HISTORY_OK, 1000, 0, 0},
        {VERDICT_INVALID, 2, HISTORY_WRITE, 98, 2, HISTORY_OK, 1001, 0, 0},
        /* A watch may be long, but must not fail. */
        {VERDICT_VALID, 2, HISTORY_WATCH, 98, 9, HISTORY_OK, 1500, 0, 0},
        {VERDICT_INVALID, 2, HISTORY_WATCH, 98, 2, HISTORY_FAIL, 1, 0, 0},
        /* The degraded node, the first 10 s and the time after the fault are free. */
        {VERDICT_VALID, 3, HISTORY_WRITE, 0, 100, HISTORY_FAIL, 1, 0, 0},
        {VERDICT_VALID, 2, HISTORY_WRITE, 0, 3, HISTORY_FAIL, 1, 0, 0},
        {VERDICT_VALID, 2, HISTORY_WRITE, 608, 2, HISTORY_FAIL, 1, 0, 0},
        /* Stalls excuse only the failures that they explain. */
        {VERDICT_UNKNOWN, 2, HISTORY_WRITE, 98, 2, HISTORY_FAIL, 1, 97, 105},
        {VERDICT_INVALID, 2, HISTORY_WRITE, 98, 4, HISTORY_FAIL, 1, 97, 105},
        {VERDICT_INVALID, 2, HISTORY_WRITE, 98, 2, HISTORY_FAIL, 1, 50, 60},
        {VERDICT_VALID, 2, HISTORY_WRITE, 98, 1, HISTORY_FAIL, 1, 97, 105},
        /* The nodes have 10 s without stalls to react. */
        {VERDICT_INVALID, 2, HISTORY_WRITE, 14, 2, HISTORY_FAIL, 1, 1, 4},
        {VERDICT_UNKNOWN, 2, HISTORY_WRITE, 14, 2, HISTORY_FAIL, 1, 1, 6},
    };
    bool is_stalled;
    const struct availability_fault fault = {.kind = "far",
                                             .end_ns = 610000 * MS,
                                             .serves_ns = 10000 * MS,
                                             .healthy = 3,
                                             .out_is_stalled = &is_stalled};
    static struct stalls stalls;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        const struct example *e = &examples[i];
        const bool is_excused = e->verdict == VERDICT_UNKNOWN;
        struct history h;
        struct verdict v;

        example_fill(&h, e);
        is_stalled = false;
        stalls.count = 0;
        stalls_add(&stalls, e->stall_begin_s * 1000 * MS, e->stall_end_s * 1000 * MS);
        availability_check(&h, &fault, 1, &stalls, &no_stalls, &v);
        if (v.valid != (is_excused ? VERDICT_VALID : e->verdict) ||
            v.is_measured != is_excused || is_stalled != is_excused) {
            fail_msg("example %zu is %s: %s", i, verdict_label(&v), v.text);
        }
        verdict_close(&v);
        history_close(&h);
    }
}

static void failures_around_a_pause_are_not_judged(void **state)
{
    const struct history_op failure = {.type = HISTORY_FAIL};
    static struct stalls pauses;

    (void)state;
    assert_int_equal(served_with(&pauses, failure, 150, 100), VERDICT_INVALID);
    stalls_add(&pauses, 50 * MS, 100 * MS);
    assert_int_equal(served_with(&pauses, failure, 150, 100), VERDICT_UNKNOWN);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_gap_reaches_from_success_to_success),
        cmocka_unit_test(kinds_are_measured_apart),
        cmocka_unit_test(each_node_must_serve_after_a_tolerated_fault),
        cmocka_unit_test(healthy_nodes_must_serve_each_kind_promptly),
        cmocka_unit_test(failures_around_a_pause_are_not_judged),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/availability", tests, NULL, NULL);
}
