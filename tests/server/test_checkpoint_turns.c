/* tests/server/test_checkpoint_turns.c - nodes checkpoint one at a time. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "server/checkpoint_turns.h"
#include "server/group/group_store.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 2,
    CHECKPOINT_MS = 9000,
};

/* All replicas get a delta that is due 300 ms later, when they have become quiet. */
static struct net *written(void)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = GROUPS, .replicas = 3});

    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.checkpoint_ms_max = CHECKPOINT_MS;
        net->nodes[id].config.limits.quiet_bytes_min = 1;
    }
    net_start_ready(net);
    net_run_ms(net, 9000);
    for (char key[] = "a"; key[0] <= 'z'; key[0]++) {
        assert_int_equal(net_put(net, 1, key, "v"), 0);
    }
    return net;
}

static uint32_t replicas_count(const struct net *net,
                               bool (*test)(const struct group *g))
{
    uint32_t count = 0;

    for (uint32_t id = 1; id <= 3; id++) {
        for (group_id group = 1; net->nodes[id].up && group <= GROUPS; group++) {
            count += test(node_group(net->nodes[id].node, group));
        }
    }
    return count;
}

static bool is_stored(const struct group *g)
{
    return state_checkpoint_base(g->st)->pos.index == group_applied(g);
}

static void replicas_that_are_due_together_write_in_turn(void **state)
{
    struct net *net = written();

    (void)state;
    net->disk_us = 50 * 1000;
    assert_int_equal(replicas_count(net, is_stored), 0);
    for (uint32_t ms = 0; ms < 1200; ms++) {
        net_run_ms(net, 1);
        assert_in_range(replicas_count(net, group_store_is_writing), 0, 1);
    }
    assert_int_equal(replicas_count(net, is_stored), 3 * GROUPS);
    net_free(net);
}

static void a_hung_checkpoint_delays_others_by_one_interval(void **state)
{
    struct net *net = written();

    (void)state;
    net_hang_states(net, true);
    net_run_ms(net, CHECKPOINT_MS);
    assert_int_equal(replicas_count(net, group_store_is_writing), 1);
    net_run_ms(net, 500);
    assert_int_equal(replicas_count(net, group_store_is_writing), 3 * GROUPS);
    net_hang_states(net, false);
    net_run_ms(net, 100);
    net_free(net);
}

static void an_impossible_ticket_is_not_continued(void **state)
{
    struct checkpoint_turns t = {0};

    (void)state;
    checkpoint_turns_heard(&t, 1, (struct checkpoint_peer){.ticket = 7});
    checkpoint_turns_heard(&t, 2, (struct checkpoint_peer){.ticket = INT64_MAX});
    assert_true(checkpoint_turns_enter(&t, 1, 0));
    assert_int_equal(checkpoint_turns_ticket(&t), 8);
}

static void the_ticket_of_a_dead_node_expires(void **state)
{
    struct net *net = written();

    (void)state;
    net->nodes[1].state_hangs = true;
    net_run_ms(net, 1000);
    net_kill(net, 1);
    net_run_ms(net, 3500);
    assert_int_equal(replicas_count(net, is_stored), 2 * GROUPS);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replicas_that_are_due_together_write_in_turn),
        cmocka_unit_test(a_hung_checkpoint_delays_others_by_one_interval),
        cmocka_unit_test(an_impossible_ticket_is_not_continued),
        cmocka_unit_test(the_ticket_of_a_dead_node_expires),
    };

    return cmocka_run_group_tests_name("server/checkpoint_turns", tests, NULL, NULL);
}
