/* tests/server/request/test_router_forward.c - routing on one node with scripted peers:
 * forwarding, retries, and requests that the node refuses itself. */
#include "common/base/step_size.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

static void done(void)
{
    struct rpc_at at = at_of(2);

    rpc_reply_put(&clients.reply, 0, &at, 55);
    leader_replies(clients.last[0]);
}

/* ---- forwarding ---- */

static void a_forwarded_request_has_a_shorter_deadline(void **state)
{
    (void)state;
    start_led();
    ask("kv.put [@2 v]");
    done();
    done(); /* A duplicate reply is dropped. */
    trace_router();
    assert_trace("link 101 to 1: FORWARD 1 flags=0 left=4950 kv.put [k7 v]\n"
                 "#1 {at [2 211 7 1 linearizable 0], rev 55}\n"
                 "waiting=0 forwarded=0 forwards=1 retries=0 unknown=0 stale=1\n");
    ask("kv.put [@2 v {deadline_ms 100}]");
    ask("kv.get [@2 {deadline_ms 1}]");
    ask("kv.get [@2 {deadline_ms 70000}]");
    assert_trace(
        "link 101 to 1: FORWARD 2 flags=0 left=75 kv.put [k7 v {deadline_ms 100}]\n"
        "link 101 to 1: FORWARD 3 flags=0 left=1 kv.get [k7 {deadline_ms 1}]\n"
        "link 101 to 1: FORWARD 4 flags=0 left=59950 kv.get [k7 {deadline_ms "
        "70000}]\n");
    clients.links[clients.last[0]] = 1; /* A reply from the wrong node is dropped. */
    done();
    advance_linked(100);
    trace_router();
    assert_trace(
        "50 ms, #3 TIMEOUT group 2: no reply from node 1 before the deadline\n"
        "100 ms, #2 UNKNOWN group 2: no reply from node 1 before the deadline\n"
        "waiting=0 forwarded=1 forwards=4 retries=0 unknown=1 stale=2\n");
}

static void retries_back_off_exponentially(void **state)
{
    start_led();
    ask("kv.put [@2 v]");
    trace_restart();
    for (int i = 0; i < 8; i++) {
        uint64_t last = clients.last[0];

        (void)state;
        leader_fails(0, KV_ENOTLEADER, i % 2 == 0 ? "h3:300" : "h1:100");
        while (clients.last[0] == last) {
            advance_linked(1);
        }
    }
    trace_router();
    assert_trace("10 ms, link 1 to 3: FORWARD 2 flags=0 left=4940 kv.put [k7 v]\n"
                 "20 ms, link 101 to 1: FORWARD 3 flags=0 left=4930 kv.put [k7 v]\n"
                 "40 ms, link 1 to 3: FORWARD 4 flags=0 left=4910 kv.put [k7 v]\n"
                 "80 ms, link 101 to 1: FORWARD 5 flags=0 left=4870 kv.put [k7 v]\n"
                 "160 ms, link 1 to 3: FORWARD 6 flags=0 left=4790 kv.put [k7 v]\n"
                 "320 ms, link 101 to 1: FORWARD 7 flags=0 left=4630 kv.put [k7 v]\n"
                 "520 ms, link 1 to 3: FORWARD 8 flags=0 left=4430 kv.put [k7 v]\n"
                 "720 ms, link 101 to 1: FORWARD 9 flags=0 left=4230 kv.put [k7 v]\n"
                 "waiting=0 forwarded=1 forwards=9 retries=8 unknown=0 stale=0\n");
    leader_fails(0, KV_ENOTLEADER, "h9:900"); /* An unknown address. */
    advance_linked(300);
    assert_trace("");
    receive_state(1, 2, 3, 8);
    assert_trace("link 1 to 3: FORWARD 10 flags=0 left=3930 kv.put [k7 v]\n");
    leader_fails(0, KV_ENOLEADER, "none");
    advance_linked(5000);
    assert_trace(
        "5000 ms, warn: request=slow method=kv.put group=2 outcome=NO_LEADER ms=5000 "
        "queue=5000 disk=0 peers=0 apply=0 answer=0 others=0\n"
        "5000 ms, #1 NO_LEADER group 2: no leader before the deadline; check that a "
        "majority of its nodes is up and reachable: kvctl status\n");
}

static void an_unsent_request_is_retried(void **state)
{
    (void)state;
    start_led();
    ask("kv.put [@2 sent]");
    trace_restart();
    fx.send_error = KV_EBUSY;
    ask_on(1, "kv.put [@2 first]");
    ask("kv.put [@2 second]");
    fx.send_error = 0;
    trace_router();
    receive_state(101, 2, 1, 7);
    assert_trace("waiting=2 forwarded=1 forwards=3 retries=2 unknown=0 stale=0\n"
                 "link 101 to 1: FORWARD 4 flags=0 left=4950 kv.put [k7 first]\n"
                 "link 101 to 1: FORWARD 5 flags=0 left=4950 kv.put [k7 second]\n");
    fx.has_lost = true;
    ask_on(1, "kv.put [@2 third]");
    close_link(101, false);
    trace_router();
    assert_trace(
        "info: peer=1 node=2 link=down\n"
        "link 102 dials h1:101\n"
        "#1 UNKNOWN group 2: the link to node 1 was lost after the write was sent; "
        "read the key to see whether the write was applied\n"
        "#2 UNKNOWN group 2: the link to node 1 was lost after the write was sent; "
        "read the key to see whether the write was applied\n"
        "#3 UNKNOWN group 2: the link to node 1 was lost after the write was sent; "
        "read the key to see whether the write was applied\n"
        "waiting=1 forwarded=0 forwards=6 retries=3 unknown=3 stale=0\n");
    receive_state(1, 2, 3, 8);
    assert_trace("link 1 to 3: FORWARD 7 flags=0 left=4950 kv.put [k7 third]\n");
}

static void a_write_sent_to_a_removed_node_is_unknown(void **state)
{
    start_led();
    ask("kv.put [@2 v]");
    trace_restart();
    fx.map.epoch++;
    memmove(fx.map.nodes, fx.map.nodes + 1,
            --fx.map.nodes_count * sizeof fx.map.nodes[0]);
    for (uint32_t i = 0; i < 2; i++) {
        struct map_group *g = &fx.map.groups[i];

        (void)state;
        g->replicas[0] = g->replicas[--g->replicas_count];
    }
    receive_map(1);
    assert_trace(
        "info: node=2 peer=1 is=gone\n"
        "link 101 to 1: MAP 21\n"
        "info: map epoch=21 nodes=2 groups=3 adopted=yes\n"
        "#1 UNKNOWN group 2: the link to node 1 was lost after the write was sent; "
        "read the key to see whether the write was applied\n");
}

static void a_deduplicated_write_ends_when_its_former_leader_is_silent(void **state)
{
    (void)state;
    start_led();
    ask("kv.put [@2 v {session 4, seq 6, stamp 8}]");
    ask("kv.put [@2 v {idem once}]");
    ask("kv.put [@2 v]");              /* Its client could not send it again. */
    ask("kv.put [@1 v {idem other}]"); /* Group 1 keeps its leader. */
    trace_restart();
    receive_state(1, 2, 3, 8);
    advance(PEERS_QUIET_MS_MAX - 1);
    assert_trace("");
    advance(100);
    trace_router();
    assert_trace(
        "1500 ms, warn: request=slow method=kv.put group=2 outcome=UNKNOWN ms=1500 "
        "queue=0 disk=0 peers=1500 apply=0 answer=0 others=0 passed_to=1\n"
        "1500 ms, #1 UNKNOWN group 2: no reply from node 1 before it lost its "
        "leadership; send the same request again\n"
        "1500 ms, #2 UNKNOWN group 2: no reply from node 1 before it lost its "
        "leadership; send the same request again\n"
        "waiting=0 forwarded=2 forwards=4 retries=0 unknown=2 stale=0\n");
}

static void a_full_link_is_tried_again(void **state)
{
    (void)state;
    start_led();
    fx.queued = 1u << 30;
    ask("kv.put [@2 v {deadline_ms 95}]");
    advance_linked(100);
    assert_trace(
        "100 ms, #1 TIMEOUT group 2: the deadline passed before the request was sent; "
        "check that a majority of its nodes is up and reachable: kvctl status\n");
    ask("kv.put [@2 v]");
    advance_linked(40);
    fx.queued = 0;
    advance_linked(100);
    assert_trace("170 ms, link 101 to 1: FORWARD 1 flags=0 left=4880 kv.put [k7 v]\n");
}

static void an_acquire_that_may_be_held_is_never_called_undone(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    start_led();
    ask("lock.acquire [@2 {owner me, deadline_ms 300}]");
    leader_fails(0, KV_EUNKNOWN, "perhaps");
    advance_linked(20);
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=0 left=250 lock.acquire [k7 {owner me, "
        "deadline_ms 300}]\n"
        "10 ms, link 101 to 1: FORWARD 2 flags=0 left=240 lock.acquire [k7 {owner "
        "me, deadline_ms 300}]\n");
    ask("kv.put [@2 v]");
    ask("kv.get [@1 {deadline_ms 100}]");
    trace_restart();
    receive_state(1, 2, 3, 8); /* The acquire is resent; the put must not be. */
    assert_trace("link 1 to 3: FORWARD 5 flags=0 left=230 lock.acquire [k7 {owner me, "
                 "deadline_ms 300}]\n");
    leader_fails(0, KV_ENOLEADER, "none");
    advance_linked(300);
    assert_trace(
        "140 ms, #3 TIMEOUT group 1: no reply from node 1 before the deadline\n"
        "280 ms, #1 UNKNOWN group 2: no reply before the deadline, and the lock may be "
        "held; retry as the same owner, or release the lock\n");
    receive_state(1, 2, 3, 9);
    ask("lock.acquire [@2 {owner me}]");
    trace_restart();
    close_link(1, false);
    fx.map.epoch++;
    fx.map.closed = 5;
    receive_map(101);
    trace_router();
    assert_trace(
        "info: peer=3 node=2 link=down\n"
        "link 102 dials h3:301\n"
        "info: map epoch=21 nodes=3 groups=3 adopted=yes\n"
        "#4 UNKNOWN group 2: no reply before the deadline, and the lock may be held; "
        "retry as the same owner, or release the lock\n"
        "waiting=0 forwarded=1 forwards=6 retries=4 unknown=0 stale=0\n");
    step_size_set(0);
}

/* The first attempt may have acquired the lock, so no refusal of the second one means
 * that nothing was done. */
static void every_refusal_of_a_repeated_acquire_is_unknown(void **state)
{
    static const int codes[] = {KV_EBUSY,   KV_ETIMEOUT,    KV_ENOSPACE,
                                KV_EDENIED, KV_EBADREQUEST, KV_EDAMAGED};
    char want[256];

    (void)state;
    start_led();
    for (size_t i = 0; i < KV_ARRAY_COUNT(codes); i++) {
        ask("lock.acquire [@2 {owner me}]");
        leader_fails(0, KV_EUNKNOWN, "perhaps");
        advance_linked(20);
        trace_restart();
        leader_fails(0, codes[i], "refused; try again");
        (void)snprintf(
            want, sizeof want,
            "#%zu UNKNOWN the last attempt failed (%s refused), but an earlier one may "
            "have acquired the lock; retry as the same owner, or release the lock\n",
            i + 1, kv_err_word(codes[i]));
        assert_trace(want);
    }
}

static void a_read_of_any_replica_tries_them_in_turn(void **state)
{
    (void)state;
    start_led();
    receive_state(1, 2, 3, 8);
    ask("kv.get [@2 {level stale}]");
    for (int i = 0; i < 3; i++) {
        leader_fails(0, KV_ENOLEADER, "none");
        advance_linked(30);
    }
    assert_trace(
        "link 1 to 3: FORWARD 1 flags=0 left=4950 kv.get [k7 {level stale}]\n"
        "10 ms, link 1 to 3: FORWARD 2 flags=0 left=4940 kv.get [k7 {level stale}]\n"
        "40 ms, link 101 to 1: FORWARD 3 flags=0 left=4910 kv.get [k7 {level stale}]\n"
        "80 ms, link 1 to 3: FORWARD 4 flags=0 left=4870 kv.get [k7 {level stale}]\n");
    done();
    trace_restart();
    ask("kv.get [@2 {level session, forward false}]");
    receive_forward(0, 100, "kv.get [@2 {level stale}]");
    assert_trace(
        "#2 NO_LEADER group 2: this node knows no leader; try again\n"
        "link 1 to 3: REPLY 3 KV_ENOLEADER group 2: this node knows no leader; try "
        "again\n");
    advance(PEERS_QUIET_MS_MAX);
    trace_restart();
    ask("kv.get [@2 {level session}]");
    advance_linked(10);
    advance_linked(10);
    assert_trace("20 ms, link 101 to 1: FORWARD 5 flags=0 left=4930 kv.get [k7 {level "
                 "session}]\n");
}

/* ---- the raise to LEVEL_MIN ---- */

static void only_a_leader_of_0_8_is_asked_to_raise_the_level(void **state)
{
    (void)state;
    fx.map.level = LEVEL_MIN - 1;
    start_led();
    receive_state(101, NODE_META_GROUP, 1, 7);
    trace_restart();
    advance_linked(200);
    assert_trace("");
    hello(accept_link(), .from = 3, .flags = USUAL, .level_max = LEVEL_MIN);
    receive_state(fx.links, NODE_META_GROUP, 3, 8);
    trace_restart();
    advance(200); /* Node 1 is up, so the request excludes no node. */
    assert_trace(
        "50 ms, link 2 to 3: FORWARD 1 flags=0 left=1000 cluster.upgrade [0]\n");
}

/* ---- refusals ---- */

static void forward_false_returns_the_leader_instead_of_forwarding(void **state)
{
    (void)state;
    start_serving();
    ask("kv.put [@2 v {forward false}]");
    receive_forward(0, 100, "kv.put [@2 v]");
    receive_state(101, 2, 1, 7);
    ask("kv.put [@2 v {forward false}]");
    receive_forward(0, 100, "kv.put [@2 v]");
    receive_forward(0, 100, "kv.put [@70 v]");
    assert_trace(
        "#1 NO_LEADER group 2: this node knows no leader; try again\n"
        "link 1 to 3: REPLY 2 KV_ENOLEADER group 2: this node knows no leader; try "
        "again\n"
        "#3 NOT_LEADER h1:100\n"
        "link 1 to 3: REPLY 4 KV_ENOTLEADER h1:100\n"
        "link 1 to 3: REPLY 5 ok\n");
    ask("cluster.set_w [9 1]");
    ask("cluster.set_w [1024 1]");
    receive_forward(9, 100, "kv.count [a b]");
    receive_forward(FAR, 100, "kv.count [a b]");
    receive_forward(FAR, 100, "kv.get [a]");
    receive_forward(0, 100, "txn.ask [x]");
    receive_forward(0, 100, "redis.read [x]");
    assert_trace(
        "#6 BAD_REQUEST there is no group 9\n"
        "#7 BAD_REQUEST cluster.set_w: the parameters must be a group (0 to 1023) and "
        "W (0 to 16)\n"
        "link 1 to 3: REPLY 8 KV_ENOLEADER group 9 is not known to this node\n"
        "link 1 to 3: REPLY 9 ok\n"
        "link 1 to 3: REPLY 10 KV_EBADREQUEST kv.get cannot be addressed to a single "
        "group\n"
        "link 1 to 3: REPLY 11 KV_EBADREQUEST txn.ask must be addressed to a group\n"
        "link 1 to 3: REPLY 12 KV_EBADREQUEST the command batch is malformed\n");
}

static void without_a_map_errors_say_what_the_node_waits_for(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    start_without_map();
    ask("kv.get [a {forward false}]");
    ask("cluster.set_w [1 1 {forward false}]");
    ask("cluster.cancel [1 {forward false}]");
    receive_forward(0, 100, "kv.get [a]");
    receive_forward(1, 100, "kv.count [a b]");
    assert_trace(
        "#1 NO_LEADER the cluster has no map yet; waiting: for the first cluster map; "
        "a majority of the nodes must be up\n"
        "#2 NO_LEADER the cluster has no map yet; waiting: for the first cluster map; "
        "a majority of the nodes must be up\n"
        "#3 NO_LEADER the cluster has no map yet; waiting: for the first cluster map; "
        "a majority of the nodes must be up\n"
        "link 1 to 3: REPLY 4 KV_ENOLEADER the cluster has no map yet; waiting: for "
        "the first cluster map; a majority of the nodes must be up\n"
        "link 1 to 3: REPLY 5 KV_ENOLEADER group 1 is not known to this node\n");
    ask("kv.get [a {deadline_ms 25}]");
    ask("kv.get [a {deadline_ms 500}]");
    advance(30);
    assert_trace(
        "30 ms, #6 NO_LEADER the cluster has no map yet; waiting: for the first "
        "cluster map; a majority of the nodes must be up\n");
    receive_map(1);
    receive_state(1, 1, 3, 7);
    receive_state(1, 2, 3, 7);
    trace_router();
    assert_trace(
        "info: map epoch=20 nodes=3 groups=3 adopted=yes\n"
        "link 1 to 3: FORWARD 1 flags=0 left=420 kv.get [a {deadline_ms 500}]\n"
        "waiting=0 forwarded=1 forwards=1 retries=0 unknown=0 stale=0\n");
    step_size_set(0);
}

static void a_closed_cluster_serves_its_restore_only(void **state)
{
    (void)state;
    fx.map.closed = 5;
    start_led();
    ask("kv.put [@2 v]");
    ask("kv.put [@2 v {restore 6}]");
    ask("kv.put [@2 v {restore 5}]");
    ask("cluster.set_w [2 2]");
    receive_forward(FAR, 100, "kv.count [a b]");
    assert_trace(
        "#1 NO_LEADER the cluster is being restored and accepts requests when the "
        "restore completes; if kvctl restore has exited, run it again\n"
        "#2 NO_LEADER node 2 has no record that the cluster is closed for this "
        "restore\n"
        "link 101 to 1: FORWARD 1 flags=0 left=4950 kv.put [k7 v {restore 5}]\n"
        "link 101 to 1: FORWARD 2 flags=0 left=4950 cluster.set_w [2 2]\n"
        "link 1 to 3: REPLY 5 ok\n");
}

static void requests_waiting_for_a_leader_are_limited(void **state)
{
    (void)state;
    fx.config.waiting_max = 2;
    start_serving();
    for (int i = 0; i < 3; i++) {
        ask("kv.get [@2]");
    }
    ask("lock.keepalive [@2 5]");
    trace_router();
    assert_trace(
        "#3 BUSY 10 ms: too many requests are waiting for a leader; try again later\n"
        "waiting=3 forwarded=0 forwards=0 retries=0 unknown=0 stale=0\n");
}

static void options_that_contradict_each_other_are_refused(void **state)
{
    (void)state;
    start_led();
    ask("kv.get [a {under [[l 5]]}]");
    ask("kv.get [a {r 2}]");
    ask("kv.get [a {token abcdefghijklmn}]");
    ask("kv.watch [a {pos abcdefghijklmn}]");
    ask("kv.count [a b {level quorum}]");
    ask("bf.info [a {level session}]");
    ask("redis.read [x]");
    ask("cluster.moment [0]");
    ask("cluster.moment [2001]");
    ask("kv.txn [nil [[get @1] [get @2]] nil {one_slot true}]");
    ask("kv.txn [[[exists @1 = true] [lock @2 = 5]] nil nil]");
    assert_trace(
        "#1 BAD_REQUEST option under needs option fence\n"
        "#2 BAD_REQUEST option r requires consistency level quorum\n"
        "#3 BAD_REQUEST option token belongs to another cluster or is corrupted\n"
        "#4 BAD_REQUEST option pos belongs to another cluster or is corrupted\n"
        "#5 BAD_REQUEST kv.count does not support consistency level quorum; use "
        "linearizable, which gives the same guarantee\n"
        "#6 BAD_REQUEST bf.info supports only the consistency levels linearizable and "
        "stale\n"
        "#7 BAD_REQUEST redis.read is reserved for nodes; connect a Redis client to "
        "this port instead\n"
        "#8 BAD_REQUEST cluster.moment: the write pause must be 1 to 2000 ms\n"
        "#9 BAD_REQUEST cluster.moment: the write pause must be 1 to 2000 ms\n"
        "#10 CROSS_SLOT kv.txn: \"k0\" (slot 8579) and \"k7\" (slot 4452) are in "
        "different slots; give all keys the same {tag}\n"
        "#11 BAD_REQUEST kv.txn: the lock \"k7\" must be in the slot of the first "
        "compare; put the lock first. Nothing was changed\n");
    ask("kv.get [@2 []]"); /* Some languages encode an empty map as an empty list. */
    assert_trace("link 101 to 1: FORWARD 1 flags=0 left=4950 kv.get [k7 {}]\n");
}

static void reads_get_the_level_of_their_connection(void **state)
{
    (void)state;
    start_led();
    clients.is_quiet = true;
    ask("hello [{level stale, max_age_ms 700}]");
    ask("hello []");
    ask("kv.get [@2]");
    ask("kv.get [@2 {max_age_ms 9}]");
    ask("kv.get [@2 {level linearizable}]");
    ask("kv.get [@2 {fence [@2 5]}]");
    ask("kv.put [@2 v]");
    ask("bf.info [@2]");
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=0 left=4950 kv.get [k7 {level stale, "
        "max_age_ms 700}]\n"
        "link 101 to 1: FORWARD 2 flags=0 left=4950 kv.get [k7 {level stale, "
        "max_age_ms 9}]\n"
        "link 101 to 1: FORWARD 3 flags=0 left=4950 kv.get [k7 {level linearizable}]\n"
        "link 101 to 1: FORWARD 4 flags=0 left=4950 kv.get [k7 {fence [k7 5]}]\n"
        "link 101 to 1: FORWARD 5 flags=0 left=4950 kv.put [k7 v]\n"
        "link 101 to 1: FORWARD 6 flags=0 left=4950 bf.info [k7]\n");
    ask("hello [{level quorum, r 2}]");
    ask("kv.get [@2]");
    ask("kv.get [@2 {r 1}]");
    ask("kv.count [a b]");
    assert_trace(
        "link 101 to 1: ASK 1 r2 k7 goal=0\n"
        "link 1 to 3: ASK 1 r2 k7 goal=0\n"
        "link 101 to 1: ASK 2 r2 k7 goal=0\n"
        "link 101 to 1: FORWARD 7 flags=8001 left=4950 kv.count [a b {since 5}]\n"
        "link 101 to 1: FORWARD 8 flags=8002 left=4950 kv.count [a b {since 5}]\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_forwarded_request_has_a_shorter_deadline),
        CLIENT_TEST(retries_back_off_exponentially),
        CLIENT_TEST(an_unsent_request_is_retried),
        CLIENT_TEST(a_write_sent_to_a_removed_node_is_unknown),
        CLIENT_TEST(a_deduplicated_write_ends_when_its_former_leader_is_silent),
        CLIENT_TEST(a_full_link_is_tried_again),
        CLIENT_TEST(an_acquire_that_may_be_held_is_never_called_undone),
        CLIENT_TEST(every_refusal_of_a_repeated_acquire_is_unknown),
        CLIENT_TEST(a_read_of_any_replica_tries_them_in_turn),
        CLIENT_TEST(forward_false_returns_the_leader_instead_of_forwarding),
        CLIENT_TEST(only_a_leader_of_0_8_is_asked_to_raise_the_level),
        CLIENT_TEST(without_a_map_errors_say_what_the_node_waits_for),
        CLIENT_TEST(a_closed_cluster_serves_its_restore_only),
        CLIENT_TEST(requests_waiting_for_a_leader_are_limited),
        CLIENT_TEST(options_that_contradict_each_other_are_refused),
        CLIENT_TEST(reads_get_the_level_of_their_connection),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/router_forward", tests, NULL, NULL);
}
