/* tests/server/recovery/test_rollback_detect.c - copied or rolled-back data
 * directories. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/base/err.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "tests/lib/node_net.h"

enum {
    KEYS = 10
};

static void put_all(struct net *net, uint32_t node, const char *value)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_put(net, node, key, value), 0);
    }
}

static void expect_all(struct net *net, uint32_t node, const char *value)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16], got[64];
        bool found;

        snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_get(net, node, key, &found, got), 0);
        assert_true(found);
        assert_string_equal(got, value);
    }
}

static bool no_rollback_suspected(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (!net->nodes[id].up || rollback_detect_is_suspected(net->nodes[id].node)) {
            return false;
        }
    }
    return net_is_ready(net, NULL);
}

/* Nodes 1 and 3 acknowledge "new". Then node 3 is rolled back, and node 1, the only
 * node with the write, is down. */
static struct net *only_one_knows(bool in_place)
{
    struct net *net = net_ready(3, 4);
    struct mem_image *image;

    put_all(net, 1, "old");
    net_run_ms(net, 3000); /* The map is in a checkpoint. */
    net_kill(net, 3);
    image = mem_store_image(net->nodes[3].store);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    net_kill(net, 2);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    put_all(net, 1, "new");
    net_kill(net, 3);
    net_kill(net, 1);
    mem_store_put_back(net->nodes[3].store, image, in_place);
    mem_image_free(image);
    return net;
}

static void an_older_copy_waits_for_nodes_with_newer_data(void **state)
{
    struct net *net = only_one_knows(false);
    char value[64];
    bool found;

    (void)state;
    assert_int_equal(net_start(net, 3), 0);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 3000);
    assert_int_not_equal(net_get(net, 2, "key0", &found, value), 0);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    net_run_ms(net, 70 * 1000); /* The node logs its wait every 10 s. */
    assert_true(net_lines(net, "node=3 waiting=\"this node suspects a rollback and "
                               "waits for node 1; start all nodes") >= 7);

    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    assert_int_equal(net_lines(net, "node=3 data=whole"), 1);
    expect_all(net, 3, "new");
    net_free(net);
}

/* Only node 2 can detect it, because it has seen a later start. */
static void a_snapshot_of_the_machine_is_an_older_copy(void **state)
{
    struct net *net = only_one_knows(true);
    char value[64];
    bool found;

    (void)state;
    assert_int_equal(net_start(net, 3), 0);
    assert_false(rollback_detect_is_suspected(net->nodes[3].node));
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 3000);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    assert_int_not_equal(net_get(net, 2, "key0", &found, value), 0);

    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    expect_all(net, 3, "new");
    net_run_ms(net, 3000);
    assert_true(no_rollback_suspected(net, NULL)); /* It is reported once. */
    net_free(net);
}

static void the_suspicion_survives_a_restart(void **state)
{
    struct net *net = only_one_knows(false);

    (void)state;
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 1000);
    net_kill(net, 3);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    net_free(net);
}

static void trust_applies_to_one_state_of_the_directory(void **state)
{
    (void)state;
    for (int in_place = 0; in_place <= 1; in_place++) {
        struct net *net = only_one_knows(in_place);
        struct mem_store *disk = net->nodes[3].store;
        struct mem_image *image;

        assert_int_equal(mem_store_reopen(disk), 0);
        assert_int_equal(rollback_detect_trust(mem_store_base(disk)), 0);
        image = mem_store_image(disk);
        assert_int_equal(net_start(net, 2), 0);
        for (int start = 0; start < 2; start++) {
            assert_int_equal(net_start(net, 3), 0);
            net_run_ms(net, start == 0 ? 13000 : 3000);
            put_all(net, 2, "newer");
            net_kill(net, 3);
        }
        mem_store_put_back(disk, image, in_place);
        mem_image_free(image);
        assert_int_equal(net_start(net, 3), 0);
        net_run_ms(net, 3000);
        assert_true(rollback_detect_is_suspected(net->nodes[3].node));
        net_free(net);
    }
}

/* The offline command opens the directory, which alone would outnumber one start. */
static void peers_accept_a_trusted_copy_from_several_starts_ago(void **state)
{
    struct net *net = net_ready(3, 4);
    struct mem_store *disk = net->nodes[3].store;
    struct mem_image *image;

    (void)state;
    net_run_ms(net, 3000);
    net_kill(net, 3);
    image = mem_store_image(disk);
    for (int start = 0; start < 5; start++) {
        assert_int_equal(net_start(net, 3), 0);
        net_run_ms(net, 1000);
        net_kill(net, 3);
    }
    mem_store_put_back(disk, image, true);
    mem_image_free(image);
    assert_int_equal(mem_store_reopen(disk), 0);
    assert_int_equal(rollback_detect_trust(mem_store_base(disk)), 0);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(rollback_detect_start_seen(net->nodes[1].node, 3,
                                           net->nodes[3].node->boot_nonce));
    net_run_ms(net, 3000);
    assert_int_equal(net_lines(net, "data=older"), 0);
    assert_true(no_rollback_suspected(net, NULL));
    net_free(net);
}

static void a_cluster_that_was_copied_as_a_whole_goes_on(void **state)
{
    struct net *net = net_ready(3, 4);

    (void)state;
    put_all(net, 1, "all");
    for (uint32_t id = 1; id <= 3; id++) {
        struct mem_image *image;

        net_kill(net, id);
        image = mem_store_image(net->nodes[id].store);
        mem_store_put_back(net->nodes[id].store, image, false);
        mem_image_free(image);
    }
    net_start_all(net);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    expect_all(net, 1, "all");
    net_free(net);
}

/* The data that clears the suspicion is lost with memory, so the suspicion must
 * persist. */
static void the_suspicion_clears_once_the_data_is_durable(void **state)
{
    struct net *net = only_one_knows(false);

    (void)state;
    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    assert_int_equal(net_start(net, 3), 0);
    net_hang(net, 3, true);
    net_run_ms(net, 3000);
    net_kill(net, 1);
    net_kill(net, 3);
    net_hang(net, 3, false);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 3000);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    expect_all(net, 3, "new");
    net_free(net);
}

/* Its peers report the rollback until they hear that it is stored. */
static void the_suspicion_lasts_until_it_is_stored(void **state)
{
    struct net *net = only_one_knows(true);

    (void)state;
    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    assert_int_equal(net_start(net, 3), 0);
    net->nodes[3].state_hangs = true;
    net_run_ms(net, 5000);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    assert_false(rollback_detect_is_stored(net->nodes[3].node));
    assert_int_equal(net_lines(net, "node=3 data=whole"), 0);

    net_hang_states(net, false);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    assert_int_equal(net_lines(net, "node=3 data=older"), 1);
    net_free(net);
}

/* Rolls node 3 back in place, to an image that is `starts` starts old. */
static void put_back(struct net *net, uint32_t starts)
{
    struct mem_image *image;

    net_kill(net, 3);
    image = mem_store_image(net->nodes[3].store);
    for (uint32_t i = 0; i < starts; i++) {
        assert_int_equal(net_start(net, 3), 0);
        net_run_ms(net, 3000);
        net_kill(net, 3);
    }
    mem_store_put_back(net->nodes[3].store, image, true);
    mem_image_free(image);
}

/* Node 2 was partitioned meanwhile. It reports the rollback once, not on every link. */
static void a_cleared_suspicion_does_not_return(void **state)
{
    struct net *net = net_ready(3, 4);

    (void)state;
    put_back(net, 4);
    net_isolate(net, 2, true);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 1000);
    assert_true(rollback_detect_is_suspected(net->nodes[3].node));
    net_kill(net, 3);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 1000);
    net_isolate(net, 2, false);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));

    put_all(net, 1, "all");
    net_isolate(net, 2, true);
    net_run_ms(net, 8000);
    net_isolate(net, 2, false);
    for (uint32_t i = 0; i < 300; i++) {
        net_run_ms(net, 10);
        assert_false(rollback_detect_is_suspected(net->nodes[3].node));
    }
    net_free(net);
}

/* Only node 2 can detect it, and connects after the leaders. No client writes. */
static void the_suspicion_clears_in_an_idle_cluster(void **state)
{
    struct net *net = net_ready(3, 4);

    (void)state;
    put_all(net, 1, "all");
    net_run_ms(net, 3000);
    net_cut(net, 1, 3, true);
    put_back(net, 2);
    net_cut(net, 1, 3, false);
    net_cut(net, 2, 3, true);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 3000);
    assert_false(rollback_detect_is_suspected(net->nodes[3].node));
    net_cut(net, 2, 3, false);
    net_run_ms(net, 1000);
    assert_int_equal(net_lines(net, "data=older"), 1);
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 20000));
    net_free(net);
}

/* Counts the groups whose leader ignores a follower's acknowledgments. */
static uint32_t groups_with_uncounted(struct net *net)
{
    uint32_t count = 0;

    for (group_id id = 0; id <= 4; id++) {
        uint32_t leader = net_leader(net, id);
        struct raft_status s = {0};

        if (leader != 0) {
            group_raft_status(node_group(net->nodes[leader].node, id), &s);
        }
        count += s.peers[0].amnesiac || s.peers[1].amnesiac;
    }
    return count;
}

static bool some_are_uncounted(struct net *net, void *ctx)
{
    (void)ctx;
    return groups_with_uncounted(net) > 0;
}

static bool all_are_counted(struct net *net, void *ctx)
{
    return no_rollback_suspected(net, ctx) && groups_with_uncounted(net) == 0;
}

/* Otherwise WAIT, leader balancing and replica changes would ignore it until some
 * failure caused an election. */
static void a_rolled_back_voter_counts_again_once_it_has_caught_up(void **state)
{
    struct net *net = net_ready(3, 4);
    struct mem_image *image;

    (void)state;
    net_kill(net, 3);
    image = mem_store_image(net->nodes[3].store);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    assert_int_equal(net_start(net, 3), 0);
    put_all(net, 1, "new");
    net_run_ms(net, 500);
    net_kill(net, 3);
    mem_store_put_back(net->nodes[3].store, image, true);
    mem_image_free(image);
    assert_int_equal(net_start(net, 3), 0);
    assert_true(net_run_until(net, some_are_uncounted, NULL, 10000));
    assert_true(net_run_until(net, all_are_counted, NULL, 20000));
    expect_all(net, 3, "new");
    net_free(net);
}

/* Node 2 must record that node 3 has restarted. */
static void a_full_disk_is_not_asked_again_at_once(void **state)
{
    struct net *net = net_ready(3, 1);
    struct mem_store *m = net->nodes[2].store;
    uint64_t refused;

    (void)state;
    net_run_ms(net, 5000); /* Nothing else is to be written. */
    net_kill(net, 3);
    net_run_ms(net, 1000);
    mem_store_full_to_the_brim(m);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 1000);
    refused = mem_store_faults_met(m);
    net_run_ms(net, 20000);
    /* Other writes retry occasionally, and this record every second. */
    assert_in_range(mem_store_faults_met(m) - refused, 1, 400);
    net_free(net);
}

/* Node 2 accepts the lower start number of the restored node 3 while its disk is full.
 * If it forgets that in a restart, it reports the rollback again. */
static void restart_after_full_disk(bool stays_full)
{
    struct net *net = only_one_knows(false);

    assert_int_equal(net_start(net, 1), 0);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 2000);
    mem_store_full_to_the_brim(net->nodes[2].store);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 1000);
    if (!stays_full) {
        mem_store_full(net->nodes[2].store, false);
    }
    assert_true(net_run_until(net, no_rollback_suspected, NULL, 5000));
    net_run_ms(net, 1500);
    net_kill(net, 2);
    mem_store_full(net->nodes[2].store, false);
    assert_int_equal(net_start(net, 2), 0);
    net_run_ms(net, 2000);
    assert_int_equal(net_lines(net, "node=3 data=older"), stays_full ? 1 : 0);
    net_free(net);
}

static void a_start_is_recorded_soon_after_a_full_disk(void **state)
{
    (void)state;
    restart_after_full_disk(false);
}

static void a_node_that_catches_up_at_once_is_reported_once(void **state)
{
    (void)state;
    restart_after_full_disk(true);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_start_is_recorded_soon_after_a_full_disk),
        cmocka_unit_test(a_node_that_catches_up_at_once_is_reported_once),
        cmocka_unit_test(a_cleared_suspicion_does_not_return),
        cmocka_unit_test(the_suspicion_clears_in_an_idle_cluster),
        cmocka_unit_test(the_suspicion_clears_once_the_data_is_durable),
        cmocka_unit_test(the_suspicion_lasts_until_it_is_stored),
        cmocka_unit_test(an_older_copy_waits_for_nodes_with_newer_data),
        cmocka_unit_test(a_snapshot_of_the_machine_is_an_older_copy),
        cmocka_unit_test(a_rolled_back_voter_counts_again_once_it_has_caught_up),
        cmocka_unit_test(a_full_disk_is_not_asked_again_at_once),
        cmocka_unit_test(the_suspicion_survives_a_restart),
        cmocka_unit_test(trust_applies_to_one_state_of_the_directory),
        cmocka_unit_test(peers_accept_a_trusted_copy_from_several_starts_ago),
        cmocka_unit_test(a_cluster_that_was_copied_as_a_whole_goes_on),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/rollback_detect", tests, NULL, NULL);
}
