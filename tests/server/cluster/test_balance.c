/* tests/server/cluster/test_balance.c - leaders go where the map wants them, gently.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/cluster/balance.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "server/cluster/placement.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 12
};

static struct net *ready(bool balanced)
{
    struct net_options o = {.nodes = 3, .groups = GROUPS, .replicas = 3};
    struct net *net = net_new(&o);
    uint32_t id;

    net_start_all(net);
    for (id = 1; id <= 3 && !balanced; id++) {
        balance_enable(net->nodes[id].node, false);
    }
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    return net;
}

/* Groups that are not led by the node that the map prefers. */
static uint32_t misplaced(struct net *net)
{
    const struct map *m = NULL;
    uint32_t count = 0, g, id;

    for (id = 1; id <= 3 && m == NULL; id++) {
        m = net->nodes[id].up ? &net->nodes[id].node->map : NULL;
    }
    for (g = 1; g <= GROUPS; g++) {
        count +=
            net_leader(net, g) == placement_preferred(map_group_find(m, (uint16_t)g))
                ? 0
                : 1;
    }
    return count;
}

static uint64_t transfers(struct net *net)
{
    uint64_t sum = 0;
    uint32_t id;

    for (id = 1; id <= 3; id++) {
        sum += net->nodes[id].up ? balance_transfers(net->nodes[id].node) : 0;
    }
    return sum;
}

/* Its links are still open, and a transfer would block writes until it times out. */
static void gives_nothing_to_a_silent_node(void **state)
{
    struct net *net = ready(true);
    uint64_t before;

    (void)state;
    net_run_ms(net, 40000);
    balance_enable(net->nodes[1].node, false);
    balance_enable(net->nodes[2].node, false);
    net_kill(net, 3);
    net_run_ms(net, 3000);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 10000);
    assert_true(misplaced(net) > 0);
    before = transfers(net);
    node_partition_set(net->nodes[1].node, &(struct node_partition){{3}, 1});
    node_partition_set(net->nodes[2].node, &(struct node_partition){{3}, 1});
    net_run_ms(net, 2000);
    balance_enable(net->nodes[1].node, true);
    balance_enable(net->nodes[2].node, true);
    net_run_ms(net, 5000);
    assert_int_equal(transfers(net), before);
    net_free(net);
}

static void brings_every_leader_home(void **state)
{
    struct net *net = ready(true);

    (void)state;
    net_run_ms(net, 40000);
    assert_int_equal(misplaced(net), 0);
    net_free(net);
}

/* Starts the node again, with --lead or without. */
static void wish(struct net *net, uint32_t id, bool wants_to_lead)
{
    net_kill(net, id);
    net->nodes[id].config.wants_to_lead = wants_to_lead;
    net_start(net, id);
}

static uint32_t led_by(struct net *net, uint32_t id)
{
    uint32_t count = 0;

    for (uint32_t g = 1; g <= GROUPS; g++) {
        count += net_leader(net, g) == id;
    }
    return count;
}

/* Lets leaders move, and sees that they then stay. */
static void settle(struct net *net)
{
    uint64_t before;

    net_run_ms(net, 40000);
    before = transfers(net);
    net_run_ms(net, 3 * BALANCE_AGAIN_MS);
    assert_int_equal(transfers(net), before);
}

static void who_wants_to_lead_gets_all_while_he_is_up(void **state)
{
    struct net *net = ready(true);

    (void)state;
    wish(net, 2, true);
    settle(net);
    assert_int_equal(led_by(net, 2), GROUPS);
    net_kill(net, 2);
    settle(net);
    assert_int_equal(misplaced(net), GROUPS / 3);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_start(net, 2);
    settle(net);
    assert_int_equal(led_by(net, 2), GROUPS);
    wish(net, 2, false);
    settle(net);
    assert_int_equal(misplaced(net), 0);
    net_free(net);
}

static void over_a_disk_that_hangs_he_does_not_want_to(void **state)
{
    struct net *net = ready(true);

    (void)state;
    wish(net, 2, true);
    settle(net);
    assert_true(peers_wants_to_lead(net->nodes[1].node, 2));
    net_hang(net, 2, true);
    (void)net_put(net, 1, "a", "1");
    net_run_ms(net, 5000);
    assert_int_equal(led_by(net, 2), 0);
    assert_false(peers_wants_to_lead(net->nodes[1].node, 2));
    net_run_ms(net, 2 * BALANCE_AGAIN_MS);
    assert_false(peers_wants_to_lead(net->nodes[1].node, 2));
    net_hang(net, 2, false);
    settle(net);
    assert_int_equal(led_by(net, 2), GROUPS);
    net_free(net);
}

static void several_who_want_to_lead_share(void **state)
{
    struct net *net = ready(true);

    (void)state;
    wish(net, 1, true);
    wish(net, 3, true);
    settle(net);
    assert_int_equal(led_by(net, 2), 0);
    assert_int_equal(misplaced(net), GROUPS / 3); /* They keep their own. */
    wish(net, 2, true);
    settle(net);
    assert_int_equal(misplaced(net), 0);
    net_free(net);
}

/* Its followers would be content with heartbeats for ever. */
static void nobody_leads_over_a_disk_that_hangs(void **state)
{
    struct net *net = ready(true);
    uint32_t led = 0;

    (void)state;
    net_run_ms(net, 40000); /* Each node leads some groups. */
    net_hang(net, 2, true);
    for (uint32_t g = 1; g <= GROUPS; g++) {
        char key[16];

        snprintf(key, sizeof key, "k%u", g);
        assert_int_equal(net_put(net, 1, key, "1"), 0);
    }
    net_run_ms(net, 5000);
    for (uint32_t g = 1; g <= GROUPS; g++) {
        assert_int_not_equal(net_leader(net, g), 0);
        led += net_leader(net, g) == 2;
    }
    assert_int_equal(led, 0);
    assert_int_equal(net_put(net, 2, "a", "1"), 0);

    net_hang(net, 2, false);
    net_run_ms(net, 40000);
    assert_int_equal(misplaced(net), 0);
    net_free(net);
}

/* Elections won over all nodes and groups, all or those that were asked for. */
static uint64_t elections(struct net *net, bool asked)
{
    struct group_stats stats;
    uint64_t sum = 0;

    for (uint32_t id = 1; id <= 3; id++) {
        for (group_id g = 0; net->nodes[id].up && g <= GROUPS; g++) {
            group_stats_get(net->nodes[id].node->groups[g], &stats);
            sum += asked ? stats.elections_asked : stats.elections_won;
        }
    }
    return sum;
}

static void elections_asked_for_are_told_apart(void **state)
{
    struct net *net = ready(true);
    uint64_t begun = elections(net, false);

    (void)state;
    assert_int_equal(elections(net, true), 0);
    net_run_ms(net, 40000);
    assert_true(transfers(net) > 0);
    assert_int_equal(elections(net, true), transfers(net));
    assert_int_equal(elections(net, false), begun + transfers(net));
    begun = elections(net, true);
    net_kill(net, 1);
    net_run_ms(net, 3000);
    /* Those that node 1 had won are gone with it; no later one was asked for. */
    assert_true(elections(net, true) <= begun);
    net_free(net);
}

static void waits_until_things_are_quiet(void **state)
{
    struct net *net = ready(true);

    (void)state;
    net_run_ms(net, BALANCE_STABLE_MS - 500);
    assert_int_equal(transfers(net), 0);
    net_free(net);
}

static void begins_one_transfer_a_second_at_most(void **state)
{
    struct net *net = ready(false);
    uint32_t victim = 1, id, i;
    uint64_t before[4];

    (void)state;
    /* Two nodes lead everything. */
    net_kill(net, victim);
    net_run_ms(net, 1000);
    assert_int_equal(net_start(net, victim), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 3000));
    assert_true(misplaced(net) >= GROUPS / 3);
    for (id = 1; id <= 3; id++) {
        balance_enable(net->nodes[id].node, true);
    }
    for (i = 0; i < 30; i++) {
        for (id = 1; id <= 3; id++) {
            before[id] = balance_transfers(net->nodes[id].node);
        }
        net_run_ms(net, BALANCE_EVERY_MS - 50);
        for (id = 1; id <= 3; id++) {
            assert_true(balance_transfers(net->nodes[id].node) - before[id] <= 1);
        }
    }
    assert_int_equal(misplaced(net), 0);
    assert_int_equal(balance_leading(net->nodes[victim].node) >= GROUPS / 3, true);
    net_free(net);
}

static void leaves_a_node_alone_that_is_down(void **state)
{
    struct net *net = ready(true);
    uint64_t begun;

    (void)state;
    net_run_ms(net, 40000);
    net_kill(net, 2);
    begun = transfers(net);
    net_run_ms(net, 30000);
    assert_int_equal(transfers(net), begun);
    assert_true(misplaced(net) >= GROUPS / 3);
    net_free(net);
}

static void writes_go_on_meanwhile(void **state)
{
    struct net *net = ready(true);
    uint32_t i;
    uint64_t begin, worst = 0;

    (void)state;
    for (i = 0; i < 2000; i++) {
        begin = net->now_us;
        assert_int_equal(net_put(net, 1 + i % 3, i % 2 == 0 ? "a" : "{b}c", "1"), 0);
        worst = KV_MAX(worst, net->now_us - begin);
        net_run_ms(net, 10);
    }
    assert_int_equal(misplaced(net), 0);
    assert_true(worst < 100000);
    net_free(net);
}

/* Runs while the links from node 1 to the nodes 2 to `last` have late probes. */
static void run_with_full_links(struct net *net, uint32_t last)
{
    for (uint32_t ms = 0; ms < 20000; ms += 10) {
        for (uint32_t id = 2; id <= last; id++) {
            peers_find(net->nodes[1].node->peers, id)->probes.history =
                (struct link_history){{{.is_late = true}, {.is_late = true}}};
        }
        net_run_ms(net, 10);
    }
}

static void uses_a_full_link_only_if_all_links_are_full(void **state)
{
    struct net *net = ready(true);

    (void)state;
    wish(net, 1, true);
    net_run_ms(net, 40000);
    assert_int_equal(led_by(net, 1), GROUPS);
    net->nodes[1].node->config.wants_to_lead = false;
    run_with_full_links(net, 2);
    assert_int_equal(led_by(net, 2), 0);
    assert_int_equal(led_by(net, 3), GROUPS / 3);
    run_with_full_links(net, 3);
    assert_int_equal(misplaced(net), 0);
    net_free(net);
}

static void uses_no_full_link_to_the_only_follower_that_is_up(void **state)
{
    struct net *net = ready(true);

    (void)state;
    wish(net, 1, true);
    net_run_ms(net, 40000);
    net_kill(net, 3);
    net_run_ms(net, 10000);
    net->nodes[1].node->config.wants_to_lead = false;
    run_with_full_links(net, 2);
    assert_int_equal(led_by(net, 1), GROUPS);
    net_free(net);
}

static void slow_commits_cause_no_pause_without_a_transfer(void **state)
{
    struct net *net = ready(true);
    struct node *n = net->nodes[1].node;

    (void)state;
    net_run_ms(net, 40000);
    n->now_ms = balance_deadline_ms(n);
    n->commit_ms = 2000;
    balance_tick(n);
    assert_int_equal(balance_deadline_ms(n), n->now_ms + BALANCE_EVERY_MS);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gives_nothing_to_a_silent_node),
        cmocka_unit_test(brings_every_leader_home),
        cmocka_unit_test(who_wants_to_lead_gets_all_while_he_is_up),
        cmocka_unit_test(over_a_disk_that_hangs_he_does_not_want_to),
        cmocka_unit_test(several_who_want_to_lead_share),
        cmocka_unit_test(nobody_leads_over_a_disk_that_hangs),
        cmocka_unit_test(elections_asked_for_are_told_apart),
        cmocka_unit_test(waits_until_things_are_quiet),
        cmocka_unit_test(begins_one_transfer_a_second_at_most),
        cmocka_unit_test(leaves_a_node_alone_that_is_down),
        cmocka_unit_test(writes_go_on_meanwhile),
        cmocka_unit_test(uses_a_full_link_only_if_all_links_are_full),
        cmocka_unit_test(uses_no_full_link_to_the_only_follower_that_is_up),
        cmocka_unit_test(slow_commits_cause_no_pause_without_a_transfer),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/balance", tests, NULL, NULL);
}
