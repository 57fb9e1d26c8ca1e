/* tests/client/test_kvctl_report.c - a node's own reply completes a report.
 * Tier: test, no-tsan */
#include "client/kvctl/cluster/report.h"

#include "tests/rpc/rpc_test.h"

enum {
    CLUSTER = 0xc1,
    WALL_AT_MS = 1000000,
};

/* Node 1 has built a report without node 2, from 100 to 120 ms. Adds a reply of node
 * `asked` of `cluster`, which took from 500 to 540 ms and shows a clock that is 3 s
 * ahead. */
static bool reply_add(uint64_t cluster, uint64_t asked, struct diag_node *out)
{
    struct diag_node own = {.id = asked, .answer = DIAG_RECEIVED, .diag.reads = 7};
    const struct diag_report one = {.cluster = cluster,
                                    .asked = asked,
                                    .wall_at_ms = WALL_AT_MS + 410 + 3000,
                                    .nodes = &own,
                                    .nodes_count = 1};
    struct diag_report report = {.cluster = CLUSTER,
                                 .asked = 1,
                                 .wall_at_ms = WALL_AT_MS,
                                 .nodes = out,
                                 .nodes_count = 1};
    struct kv_result result = {0};
    const struct report_reply reply = {&result, {500, 540}};
    struct arena arena;
    struct buf wire;
    bool is_done;

    *out = (struct diag_node){.id = 2};
    arena_init(&arena, 4096, DIAG_ARENA_BYTES);
    buf_init(&wire, 4096);
    diag_encode(&wire, &one);
    assert_int_equal(wire.error, 0);
    result.value = kv_mem(wire.data, wire.len);
    is_done =
        report_node_add(&report, (struct report_span){100, 120}, &reply, &arena, out);
    buf_close(&wire);
    arena_close(&arena);
    return is_done;
}

static void time_between_the_requests_is_no_clock_offset(void **state)
{
    struct diag_node n;

    (void)state;
    assert_true(reply_add(CLUSTER, 2, &n));
    assert_int_equal(n.answer, DIAG_RECEIVED);
    assert_int_equal(n.diag.reads, 7);
    assert_int_equal(n.clock_ms, 3000);
    assert_int_equal(n.trip_ms, 21 + 41);
}

static void reply_of_another_node_asks_for_a_retry(void **state)
{
    struct diag_node n;

    (void)state;
    assert_false(reply_add(CLUSTER, 3, &n));
    assert_int_equal(n.answer, DIAG_NONE);
}

static void reply_of_another_cluster_is_ignored(void **state)
{
    struct diag_node n;

    (void)state;
    assert_true(reply_add(CLUSTER + 1, 2, &n));
    assert_int_equal(n.answer, DIAG_NONE);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(time_between_the_requests_is_no_clock_offset),
    cmocka_unit_test(reply_of_another_node_asks_for_a_retry),
    cmocka_unit_test(reply_of_another_cluster_is_ignored),
};

TEST_MAIN("client/kvctl_report", tests)
