/* tests/client/test_kvctl_demo_nodes.c - the faults of the demo's nodes, and what is
 * shown of them. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_nodes.h"

#include "client/client.h"
#include "client/kvctl/demo/demo_nodes.h"

static struct ctl ctl;
static struct local local;
static struct demo_load load;
static struct demo_nodes all;
static struct fake_server *server;

static int begin(void **state)
{
    const struct local_options options = {
        .keep = "kept", .nodes = 3, .may_partition = true};
    struct map *map;

    (void)nodes_setup(state);
    server = ((struct box *)*state)->server;
    map = fake_server_map(&server, 1, 5, 6);
    fake_server_set_map(server, map, (const uint32_t[]){1, 1, 3, 1, 3});
    kv_mem_free(map);
    memset(&ctl, 0, sizeof ctl);
    memset(&all, 0, sizeof all);
    arena_init(&ctl.arena, 4096, 0);
    assert_int_equal(ctl_loop_open(&ctl), CTL_OK);
    assert_int_equal(local_open(&local, &ctl, &options), CTL_OK);
    assert_int_equal(demo_nodes_open(&all, &local, &load), CTL_OK);
    assert_int_equal(local_run(&local), CTL_OK);
    for (uint32_t id = 1; id <= 3; id++) {
        (void)lines_await(textf("kept/n%u/log", id), 1);
    }
    return 0;
}

static int end(void **state)
{
    demo_nodes_close(&all);
    assert_true(local_close(&local));
    ctl_loop_close(&ctl);
    arena_close(&ctl.arena);
    return nodes_teardown(state);
}

/* Returns how many were asked. */
static uint32_t ask(void)
{
    uint32_t count = 0;

    demo_nodes_ask(&all);
    demo_nodes_ask(&all); /* Nobody has two questions at a time. */
    for (uint32_t id = 1; id <= 3; id++) {
        count += all.nodes[id].client->calls_count;
    }
    for (uint32_t id = 1; id <= 3; id++) {
        while (all.nodes[id].client->calls_count > 0) {
            ctl_loop_turn(&ctl, 1000);
        }
    }
    return count;
}

/* Of each node: its state, for how many ms, how many groups it leads. */
static const char *shown(void)
{
    static const char *const states[] = {"serves", "starts", "silent", "cut",
                                         "paused", "killed", "ended"};
    struct demo_view v = {0};
    const char *text = "";

    demo_nodes_view(&all, &v);
    for (uint32_t id = 1; id <= 3; id++) {
        const struct demo_node_view *n = &v.nodes[id];

        assert_int_equal(n->client_port, 15000 + 10 * id);
        assert_int_equal(n->http_port, 15002 + 10 * id);
        assert_int_equal(n->ended, local.nodes[id].ended);
        assert_int_equal(all.cut >> id & 1, n->state == DEMO_CUT);
        text = textf("%s%s%s %llu %u", text, id > 1 ? ", " : "", states[n->state],
                     (unsigned long long)n->since_ms, n->leads);
    }
    return text;
}

static void answers_stop(void)
{
    fake_server_script(server, (struct fake_step){.method = RPC_CLUSTER_STATUS,
                                                  .action = FAKE_ERROR,
                                                  .code = KV_EDENIED,
                                                  .times = FAKE_FOREVER});
}

static void a_node_starts_serves_and_is_silent_after_two_seconds(void **state)
{
    (void)state;
    answers_stop();
    assert_int_equal(ask(), 3);
    fake_clock.elapsed_ms += 3000;
    assert_int_equal(ask(), 3);
    assert_string_equal(shown(), "starts 3000 0, starts 3000 0, starts 3000 0");
    fake_server_forget_script(server);
    assert_int_equal(ask() + ask(), 6);
    answers_stop();
    fake_clock.elapsed_ms += 2000;
    assert_int_equal(ask(), 3);
    assert_string_equal(shown(), "serves 2000 3, serves 2000 0, serves 2000 2");
    fake_clock.elapsed_ms += 1;
    assert_int_equal(demo_nodes_repair(&all, 2), 0); /* It has no fault. */
    assert_string_equal(shown(), "silent 2001 3, silent 2001 0, silent 2001 2");
}

static void each_fault_takes_the_place_of_the_one_before(void **state)
{
    pid_t first = local.nodes[1].pid, third = local.nodes[3].pid;
    char cuts[OUT_MAX] = "";

    (void)state;
    assert_int_equal(ask(), 3);
    fake_clock.elapsed_ms += 10;
    demo_nodes_break(&all, 1, DEMO_PAUSED);
    assert_paused(first);
    fake_clock.elapsed_ms += 20;
    demo_nodes_break(&all, 1, DEMO_PAUSED);
    demo_nodes_break(&all, 3, DEMO_CUT);
    assert_int_equal(ask(), 1);
    fake_clock.elapsed_ms += 3000;
    assert_string_equal(shown(), "paused 3020 0, silent 3000 0, cut 3000 0");
    (void)slurp("kept/partition", cuts);
    assert_string_equal(cuts, "1 | 3\n2 | 3\n");
    demo_nodes_break(&all, 1, DEMO_CUT);
    assert_not_paused(first);
    demo_nodes_break(&all, 3, DEMO_KILLED);
    fake_clock.elapsed_ms += 40;
    demo_nodes_break(&all, 3, DEMO_PAUSED);
    assert_int_equal(kill(third, 0), -1);
    assert_string_equal(shown(), "cut 40 0, silent 3040 0, killed 40 0");
    demo_nodes_break(&all, 2, DEMO_PAUSED);
    assert_paused(local.nodes[2].pid);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(demo_nodes_repair(&all, id), 0);
        assert_not_paused(local.nodes[id].pid);
    }
    assert_int_equal(local.nodes[1].pid, first);
    assert_int_equal(access("kept/partition", F_OK), -1);
    fake_clock.elapsed_ms += 5;
    assert_string_equal(shown(), "serves 5 0, serves 5 0, starts 5 0");
    assert_int_equal(ask(), 3);
    assert_string_equal(shown(), "serves 0 3, serves 0 0, serves 0 2");
}

static void a_node_that_ends_by_itself_is_shown_so_and_started_again(void **state)
{
    (void)state;
    assert_int_equal(ask(), 3);
    assert_int_equal(kill(local.nodes[2].pid, SIGUSR1), 0);
    assert_true(child_await());
    fake_clock.elapsed_ms += 70;
    assert_int_equal(ask(), 2);
    assert_int_equal(local.nodes[2].ended, 128 + SIGUSR1);
    assert_string_equal(shown(), "serves 0 3, ended 70 0, serves 0 2");
    assert_int_equal(demo_nodes_repair(&all, 2), 0);
    assert_string_equal(shown(), "serves 0 3, starts 0 0, serves 0 2");
}

static void resuming_all_nodes_keeps_a_pause_fault(void **state)
{
    (void)state;
    demo_nodes_break(&all, 2, DEMO_PAUSED);
    demo_nodes_hold(&all, true);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_paused(local.nodes[id].pid);
    }
    demo_nodes_hold(&all, false);
    assert_not_paused(local.nodes[1].pid);
    assert_paused(local.nodes[2].pid);
    assert_not_paused(local.nodes[3].pid);
}

static void a_log_of_more_than_4_mib_is_emptied(void **state)
{
    const off_t most = 4 * 1024 * 1024;
    struct stat st;

    (void)state;
    assert_int_equal(truncate("kept/n1/log", most), 0);
    assert_int_equal(truncate("kept/n3/log", most + 1), 0);
    assert_int_equal(ask(), 3);
    assert_true(stat("kept/n1/log", &st) == 0 && st.st_size == most);
    assert_true(stat("kept/n3/log", &st) == 0 && st.st_size == 0);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    CASE(a_node_starts_serves_and_is_silent_after_two_seconds),
    CASE(each_fault_takes_the_place_of_the_one_before),
    CASE(a_node_that_ends_by_itself_is_shown_so_and_started_again),
    CASE(resuming_all_nodes_keeps_a_pause_fault),
    CASE(a_log_of_more_than_4_mib_is_emptied),
};

BOX_MAIN("client/kvctl_demo_nodes", tests)
