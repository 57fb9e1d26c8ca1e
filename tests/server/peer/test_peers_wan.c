/* tests/server/peer/test_peers_wan.c - whole nodes on links that are slow or long. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/peer/peers_parts.h"
#include "server/request/router_internal.h"
#include "tests/lib/node_net.h"

static uint64_t bytes_sent(struct net *net)
{
    uint64_t bytes = 0;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        struct peers_stats stats;

        peers_stats_get(net->nodes[id].node, &stats);
        bytes += stats.bytes_out;
    }
    return bytes;
}

/* The parts of a range have no option deadline_ms of their own. */
static void a_forwarded_part_keeps_the_deadline_of_its_request(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});
    struct net_answer answer;
    struct rpc_request q;

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.request_deadline_ms = 100;
    }
    net_start_ready(net);
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    net->disk_us = 300000;
    net_request_of(&q, RPC_KV_DELRANGE);
    q.options.deadline_ms = 3000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(net_call_once(net, net_leader(net, 1) % 3 + 1, &q, &answer), 0);
    net_free(net);
}

static void large_values_on_a_slow_link_are_sent_once_without_an_election(void **state)
{
    enum {
        WRITERS = 8,
        BYTES = 512 * 1024
    };
    struct net *net = net_ready(3, 1);
    struct net_client *clients[WRITERS];
    uint8_t *value = kv_mem_zalloc(BYTES);
    struct peers_stats stats;
    uint32_t elections;
    uint64_t before;

    (void)state;
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    net->bytes_per_s = 2 * 1000 * 1000;
    elections = net_lines(net, "became=");
    before = bytes_sent(net);
    for (uint32_t i = 0; i < WRITERS; i++) {
        struct rpc_request q;

        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str("large");
        q.value = kv_bytes(value, BYTES);
        clients[i] = net_connect(net, net_leader(net, 1));
        (void)net_ask(net, clients[i], &q);
    }
    net_run_ms(net, 20);
    peers_stats_get(net->nodes[net_leader(net, 1)].node, &stats);
    assert_in_range(stats.queued_bytes, BYTES, 2 * (PEERS_WINDOW_BYTES + BYTES));
    for (uint32_t i = 0; i < WRITERS; i++) {
        struct rpc_decoder d;
        struct rpc_reply reply;
        struct kv_bytes message;

        assert_true(net_run_until(net, net_has_reply, clients[i], 5000));
        assert_true(net_take(clients[i], &message));
        assert_int_equal(rpc_decoder_init(&d), 0);
        assert_int_equal(rpc_reply_decode(&d, message, RPC_KV_PUT, &reply), 0);
        assert_int_equal(reply.error, 0);
        rpc_decoder_close(&d);
    }
    assert_int_equal(net_lines(net, "became="), elections);
    assert_in_range(bytes_sent(net) - before, 2 * WRITERS * BYTES,
                    21 * WRITERS * BYTES / 10);
    kv_mem_free(value);
    net_free(net);
}

static void a_read_waits_only_for_the_nearest_follower(void **state)
{
    (void)state;
    for (uint32_t next = 0; next < 2; next++) {
        struct net *net = net_ready(3, 1);
        uint32_t leader;

        net_run_ms(net, 8000);
        leader = net_leader(net, 1);
        net->nodes[(leader + next) % 3 + 1].far_us = 35000;
        net_run_ms(net, 3000);
        for (uint32_t i = 0; i < 50; i++) {
            uint64_t begin_us = net->now_us;
            char value[64];
            bool found;

            assert_int_equal(net_get(net, leader, "key", &found, value), 0);
            assert_in_range(net->now_us - begin_us, 0, 2000);
        }
        net_free(net);
    }
}

/* Sends gets for three groups of one leader, 0.1 ms apart. Returns the time between the
 * last two replies. */
static uint64_t last_replies_apart_us(uint32_t far_us)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 3, .replicas = 3});
    struct net_client *clients[3];
    uint64_t second_us, apart_us;

    net->nodes[1].config.wants_to_lead = true;
    net_start_ready(net);
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].far_us = far_us;
        clients[id - 1] = net_connect(net, 1);
    }
    net_run_ms(net, 12010);
    for (uint32_t group = 1; group <= 3; group++) {
        char key[] = "a";
        struct rpc_request q;

        while (net->nodes[1].node->map.slots[slot_of(kv_bytes_str(key))] != group) {
            key[0]++;
        }
        assert_int_equal(net_leader(net, group), 1);
        rpc_request_init(&q, RPC_KV_GET, 0);
        q.key = kv_bytes_str(key);
        (void)net_ask(net, clients[group - 1], &q);
        net_run_us(net, 100);
    }
    assert_true(net_run_until(net, net_has_reply, clients[1], 100));
    second_us = net->now_us;
    assert_true(net_run_until(net, net_has_reply, clients[2], 100));
    apart_us = net->now_us - second_us;
    net_free(net);
    return apart_us;
}

static void a_get_beside_others_takes_one_long_round_trip(void **state)
{
    struct net *net = net_ready(3, 1);
    struct net_client *other, *timed;
    struct kv_bytes reply;
    struct rpc_request q;

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].far_us = 15000;
    }
    net_run_ms(net, 12000);
    other = net_connect(net, net_leader(net, 1));
    timed = net_connect(net, net_leader(net, 1));
    net_request_of(&q, RPC_KV_GET);
    for (uint32_t i = 0; i < 10; i++) {
        (void)net_ask(net, timed, &q);
        for (uint32_t us = 0; !net_take(timed, &reply); us += 100) {
            assert_true(us < 33000);
            (void)net_ask(net, other, &q);
            net_run_us(net, 100);
        }
    }
    net_free(net);
}

static void groups_share_a_read_round(void **state)
{
    (void)state;
    assert_int_equal(last_replies_apart_us(200), 0);
    assert_int_equal(last_replies_apart_us(1000), 0);
}

static void all_go_far(struct net *net, uint32_t trip_ms)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        net->nodes[id].far_us = trip_ms * 500;
    }
    net_run_ms(net, 5000);
}

static void a_new_leader_lasts_at_a_round_trip_above_the_default_timeout(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t old, elections;

    (void)state;
    all_go_far(net, 220);
    assert_true(net_run_until(net, net_is_ready, NULL, 10000));
    old = net_leader(net, 1);
    net_kill(net, old);
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_run_ms(net, 10000);
    elections = net_lines(net, "became=");
    net_run_ms(net, 10000);
    assert_int_equal(net_put(net, old % 3 + 1, "key", "value"), 0);
    assert_int_equal(net_lines(net, "became="), elections);
    net_free(net);
}

static void the_election_timeout_follows_the_round_trip_unless_it_is_set(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});

    (void)state;
    net->nodes[2].config.election_timeout_given = true;
    net_start_ready(net);
    net_run_ms(net, 2000);
    assert_int_equal(net->nodes[1].node->timing.election_timeout_ms,
                     net->nodes[1].config.election_timeout_ms);
    all_go_far(net, 100);
    assert_int_equal(net->nodes[1].node->timing.election_timeout_ms, 400);
    assert_int_equal(net->nodes[2].node->timing.election_timeout_ms,
                     net->nodes[2].config.election_timeout_ms);
    net_free(net);
}

static void one_slow_round_trip_does_not_change_the_timeout(void **state)
{
    struct net *net = net_ready(3, 1);
    const struct node *n = net->nodes[1].node;
    uint32_t usual_ms = net->nodes[1].config.election_timeout_ms;

    (void)state;
    net_run_ms(net, 2000);
    net_kill(net, 3);
    net_run_ms(net, 100);
    net->nodes[3].far_us = 400 * 1000;
    net_start(net, 3);
    while (!peers_is_up(n, 3)) {
        net_run_ms(net, 1);
    }
    for (uint32_t ms = 0; ms < 3000; ms++) {
        net->nodes[3].far_us *= ms < 900;
        net_run_ms(net, 1);
        assert_int_equal(n->timing.election_timeout_ms, usual_ms);
    }
    net_free(net);
}

static void a_stalled_loop_lengthens_the_timeout_for_a_while(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 1, .replicas = 3});
    uint32_t usual_ms = net->nodes[1].config.election_timeout_ms;
    struct node *n, *explicit;

    (void)state;
    net->nodes[2].config.election_timeout_given = true;
    net_start_ready(net);
    n = net->nodes[1].node;
    explicit = net->nodes[2].node;
    node_stalled(n, usual_ms / 3);
    assert_int_equal(n->timing.election_timeout_ms, usual_ms / 3 * 6);
    node_stalled(n, 5000);
    node_stalled(explicit, 5000);
    net_run_ms(net, 1500);
    assert_int_equal(n->timing.election_timeout_ms, 3 * usual_ms);
    assert_int_equal(explicit->timing.election_timeout_ms, usual_ms);
    net_run_ms(net, 1000);
    assert_int_equal(n->timing.election_timeout_ms, usual_ms);
    net_free(net);
}

static void large_put_ask(struct net *net, uint32_t node, const char *key, size_t bytes)
{
    static const uint8_t value[512 * 1024];
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes(value, bytes);
    (void)net_ask(net, net_connect(net, node), &q);
}

/* Delays the heartbeats from one node to another, and sends two puts meanwhile. */
static void heartbeats_delay(struct net *net, uint32_t from, uint32_t to, size_t bytes,
                             uint32_t apart_ms)
{
    const struct peer *p = peers_find(net->nodes[from].node->peers, to);

    net->links[p->control->id - 1].sent_us = net->now_us + 150000;
    net_run_ms(net, 110);
    large_put_ask(net, from, "key", bytes);
    net_run_ms(net, apart_ms);
    large_put_ask(net, from, "key", bytes);
    net_run_ms(net, 500);
}

static void data_without_heartbeats_lengthens_the_timeout_of_all_nodes(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t usual_ms = net->nodes[1].config.election_timeout_ms;
    struct link_history *history;
    uint32_t leader, follower;

    (void)state;
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    leader = net_leader(net, 1);
    follower = leader % 3 + 1;
    heartbeats_delay(net, leader, follower, 10, 25);
    heartbeats_delay(net, leader, follower, 20000, 1); /* As after a stall. */
    assert_int_equal(net->nodes[follower].node->timing.election_timeout_ms, usual_ms);
    heartbeats_delay(net, leader, follower, 20000, 25);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->timing.election_timeout_ms, 2000);
    }
    net_run_ms(net, 2000);
    for (uint32_t id = 1; id <= 3; id++) {
        assert_int_equal(net->nodes[id].node->timing.election_timeout_ms, usual_ms);
    }

    /* Loss delays heartbeats too, and then another node should lead. */
    history = &peers_find(net->nodes[follower].node->peers, leader)->probes.history;
    for (uint32_t i = 0; i < LINK_SECONDS; i++) {
        history->seconds[i].packets = 1000;
        history->seconds[i].retransmits = 100;
    }
    heartbeats_delay(net, leader, follower, 20000, 25);
    assert_int_equal(net->nodes[follower].node->timing.election_timeout_ms, usual_ms);
    net_free(net);
}

static void small_frames_overtake_the_data_on_a_narrow_link(void **state)
{
    struct net *net = net_ready(3, 3);
    char keys[4][2] = {"", "a", "a", "a"}; /* By the node that leads their group. */
    struct net_answer answer;
    struct rpc_request q;
    uint64_t begin_us;

    (void)state;
    net_run_ms(net, 13000); /* Until the leaders are balanced. */
    for (uint32_t id = 1; id <= 3; id++) {
        while (net_leader(net, net_group_of(net, keys[id])) != id) {
            assert_true(++keys[id][0] <= 'z');
        }
    }
    net->bytes_per_s = 200000;
    large_put_ask(net, 1, keys[1], 512 * 1024);
    large_put_ask(net, 2, keys[2], 512 * 1024);
    net_run_ms(net, 400);

    begin_us = net->now_us;
    assert_int_equal(net_put(net, 3, keys[3], "value"), 0);
    /* Only the leader refuses this write, and it needs no entry for that. */
    rpc_request_init(&q, RPC_KV_TOUCH, 0);
    q.key = kv_bytes_str(keys[1]);
    q.count = (uint64_t)KV_TTL_MS_MAX + 1;
    assert_int_equal(net_call_once(net, 3, &q, &answer), KV_EBADREQUEST);
    /* A small write overtakes on its way to the leader too. */
    assert_int_equal(net_put(net, 1, keys[3], "value"), 0);
    /* So does a keepalive. */
    rpc_request_init(&q, RPC_LOCK_KEEPALIVE, 0);
    q.key = kv_bytes_str(keys[3]);
    q.token = 1;
    assert_int_equal(net_call_once(net, 1, &q, &answer), KV_EFENCED);
    assert_in_range(net->now_us - begin_us, 0, 100000);
    net_free(net);
}

static void a_leader_knows_the_distance_and_disk_of_a_follower(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t leader, follower;
    const struct node *n;
    raft_id replica;

    (void)state;
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    leader = net_leader(net, 1);
    follower = leader % 3 + 1;
    n = net->nodes[leader].node;
    replica = node_replica_on(n, 1, follower);
    assert_in_range(peers_raft_latency_ms(n, 1, replica), 0, 5);
    net->nodes[follower].far_us = 20000;
    net->disk_us = 300000;
    assert_int_equal(net_put(net, leader, "key", "value"), 0);
    net_run_ms(net, 2000);
    assert_in_range(peers_raft_latency_ms(n, 1, replica), 340, 345);
    net_kill(net, follower);
    net_run_ms(net, 2000);
    assert_int_equal(peers_raft_latency_ms(n, 1, replica), UINT32_MAX);
    net_free(net);
}

static void forwards_survive_the_use_of_both_links(void **state)
{
    /* It crosses the link twice within its deadline: as a forward, and in its entry. */
    static const uint8_t value[128 * 1024];
    struct net *net = net_ready(3, 1);
    struct peers_forward small = {
        .deadline_ms = 1, .request = {value, 1}, .may_overtake = true};
    struct peers_forward large = small;
    struct net_client *client;
    struct rpc_request q;
    struct peer *p;
    uint32_t from;

    (void)state;
    net_run_ms(net, 8000); /* Until the leaders are balanced. */
    small.node = large.node = net_leader(net, 1);
    from = small.node % 3 + 1;
    p = peers_find(net->nodes[from].node->peers, small.node);
    client = net_connect(net, from);

    /* On a wide link, no write depends on the control link. */
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("small");
    (void)net_ask(net, client, &q);
    while (net->nodes[from].node->router->forwards.count == 0) {
        net_run_us(net, 1);
    }
    link_drop(net->nodes[from].node, p->control);
    net_run_ms(net, 2000);
    assert_true(net_has_reply(net, client));
    assert_int_equal(net->nodes[from].node->router->stats.forwards_unknown, 0);
    client = net_connect(net, from);

    /* More small writes overtake a large one than one link's window remembers. */
    net_narrow(net, from, small.node, 100000);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("large");
    q.value = kv_bytes(value, sizeof value);
    (void)net_ask(net, client, &q);
    net_run_ms(net, 300);
    for (uint32_t i = 0; i < 70; i++) {
        assert_int_equal(net_put(net, from, "key", "value"), 0);
    }
    assert_false(net_has_reply(net, client));
    assert_true(net_run_until(net, net_has_reply, client, 3000));

    /* The loss of the control link is noticed before the deadline. */
    client = net_connect(net, from);
    q.value = kv_bytes(value, 1);
    (void)net_ask(net, client, &q);
    net_run_us(net, 1);
    link_drop(net->nodes[small.node].node,
              peers_find(net->nodes[small.node].node->peers, from)->control);
    assert_true(net_run_until(net, net_has_reply, client, 500));
    net_run_ms(net, 1000);

    /* A failure of the main link would report the second one as unsent. */
    assert_true(ping_control_takes_small(net->nodes[from].node, p));
    large.request.len = 2000;
    large.id = UINT64_MAX - 1;
    small.id = UINT64_MAX;
    assert_int_equal(peers_forward(net->nodes[from].node, &large), 0);
    assert_int_equal(peers_forward(net->nodes[from].node, &small), 0);
    assert_int_equal(p->control_out.frames.len, 0);
    net_run_ms(net, 100);
    net_free(net);
}

/* A firewall may drop the state of one connection and keep that of the other. */
static void a_silent_control_link_is_replaced_while_the_main_link_stays(void **state)
{
    struct net *net = net_ready(2, 1);
    const struct peer *p = peers_find(net->nodes[1].node->peers, 2);
    uint64_t main_id, control_id;
    struct net_link *end;

    (void)state;
    net_run_ms(net, 2000);
    assert_non_null(p->control);
    main_id = p->link->id;
    control_id = p->control->id;
    end = &net->links[control_id - 1];
    net->bytes_per_s = 1000 * 1000 * 1000;
    end->sent_us = net->links[end->other - 1].sent_us = UINT64_MAX / 2;
    net_run_ms(net, PEERS_SILENT_MS_MAX + PEERS_SILENT_MS_MAX / 2);

    assert_non_null(p->control);
    assert_int_not_equal(p->control->id, control_id);
    assert_int_equal(p->control->state, LINK_CONTROL);
    assert_int_equal(p->link->id, main_id);
    assert_int_equal(net_put(net, 1, "key", "value"), 0);
    net_free(net);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_forwarded_part_keeps_the_deadline_of_its_request),
        cmocka_unit_test(large_values_on_a_slow_link_are_sent_once_without_an_election),
        cmocka_unit_test(a_read_waits_only_for_the_nearest_follower),
        cmocka_unit_test(a_get_beside_others_takes_one_long_round_trip),
        cmocka_unit_test(groups_share_a_read_round),
        cmocka_unit_test(a_new_leader_lasts_at_a_round_trip_above_the_default_timeout),
        cmocka_unit_test(the_election_timeout_follows_the_round_trip_unless_it_is_set),
        cmocka_unit_test(one_slow_round_trip_does_not_change_the_timeout),
        cmocka_unit_test(a_stalled_loop_lengthens_the_timeout_for_a_while),
        cmocka_unit_test(a_silent_control_link_is_replaced_while_the_main_link_stays),
        cmocka_unit_test(data_without_heartbeats_lengthens_the_timeout_of_all_nodes),
        cmocka_unit_test(small_frames_overtake_the_data_on_a_narrow_link),
        cmocka_unit_test(a_leader_knows_the_distance_and_disk_of_a_follower),
        cmocka_unit_test(forwards_survive_the_use_of_both_links),
    };

    return cmocka_run_group_tests_name("server/peers_wan", tests, NULL, NULL);
}
