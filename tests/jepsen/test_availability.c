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
    assert_true(availability_gap_ms(&h, 35 * MS, 245 * MS) == 200);
    assert_true(availability_gap_ms(&h, 12 * MS, 18 * MS) == 10);
    assert_true(availability_gap_ms(&h, 245 * MS, 300 * MS) == 150);
    assert_true(availability_gap_ms(&h, 390 * MS, 1400 * MS) == 1000);
    history_close(&h);
    history_init(&h);
    assert_true(availability_gap_ms(&h, 5 * MS, 15 * MS) == 10);
    history_close(&h);
}

static void kinds_are_measured_apart(void **state)
{
    const int64_t ms[] = {10, 20, 220};
    const struct availability_fault faults[] = {
        {"kill", 25 * MS, 100 * MS, 195, 0},
        {"partition", 100 * MS, 200 * MS, 40, 0},
        {"kill", 100 * MS, 200 * MS, 5, 0},
        {"kill", 200 * MS, 210 * MS, -1, 0},
    };
    struct history h;
    struct verdict v;

    (void)state;
    fill(&h, ms, KV_ARRAY_COUNT(ms));
    availability_check(&h, faults, KV_ARRAY_COUNT(faults), &v);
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
static enum verdict_valid served(struct history_op failure, int64_t failing_ms,
                                 int64_t serves_ms)
{
    const struct availability_fault fault = {"sick", MS, 300 * MS, 1, serves_ms * MS};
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
    availability_check(&h, &fault, 1, &v);
    valid = v.valid;
    verdict_close(&v);
    history_close(&h);
    return valid;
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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_gap_reaches_from_success_to_success),
        cmocka_unit_test(kinds_are_measured_apart),
        cmocka_unit_test(each_node_must_serve_after_a_tolerated_fault),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/availability", tests, NULL, NULL);
}
