/* tests/server/test_node_status.c - the cluster status that one node reports. */
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

static void the_status_is_what_this_node_knows(void **state)
{
    struct peer_status_group g = {.group = 2,
                                  .flags = PEER_STATUS_COPYING,
                                  .bytes = 900,
                                  .copied = 300,
                                  .age_ms = 70000,
                                  .still_ms = 65000,
                                  .voters_count = 2,
                                  .voters = {1, 2}};

    (void)state;
    fx.map.groups[1].w = 2;
    fx.config.election_timeout_ms = 50000;
    fx.map.groups_count = 2;
    start_led();
    advance(STATUS_BROADCAST_FRESH_MS - 1);
    peer_status_encode(&fx.body, &(struct peer_status){
                                     .epoch = EPOCH, .groups_count = 1, .groups = &g});
    receive_frame(101, PEER_STATUS, 0);
    advance(1);
    ask("cluster.status []");
    assert_trace(
        "#1 {at [0 0 0 2 linearizable 0], node 2, cluster 00000000000000c1, epoch "
        "20, level 20, level_max 20, min_client 12, differing 0, moving 0, "
        "joining [], leaving [], "
        "away [], readers [], silent [3], silent_s [3], heal_ms 0, nodes [{id 1, "
        "host h1, client 100, peer 101, http 107, zone } {id 2, host h2, client "
        "200, peer 201, http 205, zone } {id 3, host h3, client 300, peer 301, "
        "http 307, zone }], groups [{id 1, leader 1, term 0, commit 0, applied 0, "
        "w 2, voters [1 2 3]} {id 2, leader 1, term 0, commit 0, applied 0, w 2, "
        "voters [1 3]}]}\n");
    ask("cluster.moves []");
    ask("cluster.map []");
    assert_trace(
        "#2 {at [0 0 0 2 linearizable 0], moves [{group 2, from [2], to [3], bytes "
        "900, copied 300, age_ms 70000, still_ms 65000, state stuck, why node 3 is "
        "unreachable; start it, or check the network}]}\n"
        "#3 {at [0 0 0 2 linearizable 0], node 2, v 1, cluster 00000000000000c1, epoch "
        "20, vnodes 8, nodes [{id 1, host h1, client 100, peer 101, http 107, zone } "
        "{id 2, host h2, client 200, peer 201, http 205, zone } {id 3, host h3, client "
        "300, peer 301, http 307, zone }], groups [{id 1, w 0, replicas [[1 1] [2 2] "
        "[3 3]]} {id 2, w 2, replicas [[1 1] [3 3]]}], leaders [1 1]}\n");
    ask("session.open []");
    ask("session.keepalive [5]");
    ask("session.close [5]");
    assert_trace(
        "#4 {at [0 0 0 2 linearizable 0], session 1000004, ttl_ms 300000, time "
        "1700000104000}\n"
        "#5 {at [0 0 0 2 linearizable 0], ttl_ms 300000, time 1700000104000}\n"
        "#6 {at [0 0 0 2 linearizable 0], closed true}\n");
}

/* Their timers depend on it, because a full disk makes sweeps due. */
static void only_the_first_report_of_a_full_disk_wakes_the_groups(void **state)
{
    (void)state;
    start_led();
    for (int report = 0; report < 2; report++) {
        peer_status_encode(&fx.body,
                           &(struct peer_status){.epoch = EPOCH, .is_full = true});
        frame_input(101, PEER_STATUS, 0);
        assert_int_equal((self->touched[0] >> 1 & 1) != 0, report == 0);
        advance(1);
    }
}

static void voters_are_reported_as_sorted_node_ids(void **state)
{
    struct peer_status_group g = {.w = 3, .voters_count = 4, .voters = {2, 3, 9, 21}};
    struct rpc_group_status s;
    struct group *meta;

    (void)state;
    fx.map.nodes[0].meta = fx.map.groups[0].replicas[0].replica =
        fx.map.groups[1].replicas[0].replica = 21;
    start_led();
    meta = self->groups[NODE_META_GROUP];
    self->groups[NODE_META_GROUP] = NULL; /* As on a node without a replica of meta. */
    for (; g.w <= 4; g.w++) {
        peer_status_encode(
            &fx.body,
            &(struct peer_status){.epoch = EPOCH, .groups_count = 1, .groups = &g});
        frame_input(101, PEER_STATUS, 0);
        node_group_status(self, NODE_META_GROUP, &s);
        trace("w=%u", s.w);
        trace_list("voters", s.voters, s.voters_count);
        trace("\n");
    }
    self->groups[NODE_META_GROUP] = meta;
    run_loop();
    assert_trace("w=3 voters=[1 2 3]\n"
                 "w=4 voters=[1 2 3]\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(the_status_is_what_this_node_knows),
        CLIENT_TEST(only_the_first_report_of_a_full_disk_wakes_the_groups),
        CLIENT_TEST(voters_are_reported_as_sorted_node_ids),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/node_status", tests, NULL, NULL);
}
