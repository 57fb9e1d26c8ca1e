/* tests/server/request/test_conn_auth.c - one node's connections with authentication,
 * watches and RESP; reads from disk; allocation failures during requests. */
#include "common/base/step_size.h"
#include "server/auth/auth.h"
#include "server/auth/principal.h"
#include "server/request/quorum_read.h"
#include "server/request/reply.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

static uint8_t filler[300 * 1024];
static uint32_t fails_in;
static bool all_fail;

static bool malloc_fails(void)
{
    return all_fail || (fails_in > 0 && --fails_in == 0);
}

static void sends(uint64_t conn, const void *data, size_t len)
{
    node_conn_data(self, conn, data, len);
    run_loop();
}

/* ---- authentication ---- */

static const struct env_from by_tls = {.address = "127.0.0.1", .is_tls = true};

static void start_with_auth(void)
{
    fx.config.auth = RPC_AUTH_REQUIRED;
    fx.config.election_timeout_ms = 500000;
    start_formed();
    assert_true(node_conn_open(self, 1, &by_tls));
    trace_restart();
}

static void a_client_without_login_learns_nothing_of_the_node(void **state)
{
    struct env_from root = by_tls;

    (void)state;
    start_with_auth();
    root.name = (struct tls_name){.kind = TLS_ROOT, .until_ms = UINT64_MAX};
    assert_true(node_conn_open(self, 2, &root));
    assert_true(node_conn_open(self, 3, NULL));
    ask("hello [{leaders true}]");
    ask("kv.get [a]");
    ask("hello [{user ann, secret wrong}]");
    ask_on(2, "hello []");
    run_loop();
    assert_trace("#1 {at [0 0 0 0 linearizable 0], server kvd, version , "
                 "proto 1, node 0, cluster 0000000000000000, features [], "
                 "time 0, clock 0}\n"
                 "#2 DENIED log in first: kvctl login kvds://USER@h2:200\n"
                 "#3 NO_LEADER node 2 does not have the current user table; "
                 "try another node, or run kvctl status as root\n"
                 "conn 2, #4 {at [0 0 0 2 linearizable 0], user root, server "
                 "kvd, version " KV_VERSION_STRING
                 ", proto 1, node 2, cluster 00000000000000c1, features [], time "
                 "1700000100000, clock 1700000100000, level 20}\n");
    ask_on(3, "kv.get [a]"); /* A plaintext client gets one reply. */
    ask_on(3, "kv.get [a]");
    run_loop();
    assert_trace(
        "conn 3, #5 DENIED h2:200 wants TLS; write kvds://h2:200 instead. This "
        "connection is not encrypted\n"
        "conn 3 closed\n");
}

static void input_before_login_is_limited(void **state)
{
    static const char head[] = "\x94\x00\x07\xa6kv.put\x92\xa1k\xc6\x00\x10\x00\x00";

    (void)state;
    start_with_auth();
    assert_true(node_conn_open(self, 2, &by_tls));
    sends(2, head, sizeof head - 1);
    sends(2, filler, PRINCIPAL_INPUT_BYTES_MAX - (sizeof head - 1));
    clients.is_quiet = true;
    for (uint32_t i = 0; i < PRINCIPAL_MESSAGES_MAX; i++) {
        ask("hello []");
    }
    clients.is_quiet = false;
    assert_trace("");
    sends(2, filler, 1);
    ask("hello []");
    assert_trace(
        "warn: client=closed node=2 why=\"too much input before authentication\" "
        "speaks=\"no MessagePack-RPC\" next=\"see docs/protocol.md\"\n"
        "debug: conn=2 node=2 closed=protocol why=\"too much input before "
        "authentication\"\n"
        "conn 2 closed\n"
        "debug: conn=1 node=2 closed=protocol why=\"too much input before "
        "authentication\"\n"
        "conn 1 closed\n");
}

static void a_connection_without_memory_is_refused(void **state)
{
    (void)state;
    start_with_auth();
    for (uint32_t nth = 1; nth <= 2; nth++) {
        fails_in = nth;
        assert_false(node_conn_open(self, 1 + nth, &by_tls));
    }
    fails_in = 1;
    sends(1, "PING\r\n", 6);
    assert_trace("warn: conn=2 node=2 refused=too_many open=1\n"
                 "warn: conn=3 node=2 refused=too_many open=1\n"
                 "conn 1 closed\n");
}

/* ---- user table ---- */

static void users_are(uint64_t rev)
{
    struct rpc_at at = at_of(NODE_META_GROUP);

    rpc_reply_get(&clients.reply, 0, &at,
                  &(struct rpc_item){.value = kv_bytes_str(""), .rev = rev});
    leader_replies(clients.last[0]);
}

static void nodes_tell_each_other_of_a_newer_table(void **state)
{
    struct peer_state states[] = {{2, 3, 8, 5, 0}, {.applied = 44}};

    (void)state;
    fx.config.auth = RPC_AUTH_OPTIONAL;
    fx.config.election_timeout_ms = 500000;
    fx.map.groups_count = 2;
    start_serving();
    receive_state(101, NODE_META_GROUP, 1, 7);
    fx.shown |= KIND(STATE);
    users_are(44);
    advance(0);
    assert_trace(
        "link 101 to 1: FORWARD 1 flags=8000 left=950 user.fetch [{if_rev 0}]\n"
        "0 ms, link 101 to 1: STATE flags=30a r0:leader=0,term=0\n"
        "0 ms, link 1 to 3: STATE flags=30a r0:leader=0,term=0\n");
    for (; states[1].applied <= 45; states[1].applied++) {
        peer_state_encode(&fx.body, states, 2);
        receive_frame(1, PEER_STATE, FLAG(USERS));
        advance(0);
        trace("told of %llu\n", LLU(states[1].applied));
    }
    users_are(45);
    advance(0);
    peer_state_encode(&fx.body, NULL, 0);
    receive_frame(1, PEER_STATE, FLAG(USERS));
    ask("kv.put [@2 v {forward false}]");
    assert_trace(
        "told of 44\n"
        "0 ms, link 101 to 1: FORWARD 2 flags=8000 left=1950 user.fetch [{if_rev "
        "44}]\n"
        "told of 45\n"
        "0 ms, link 101 to 1: STATE flags=30a r0:leader=0,term=0\n"
        "0 ms, link 1 to 3: STATE flags=30a r0:leader=0,term=0\n"
        "#1 NOT_LEADER h3:300\n");
    receive_state(1, KV_GROUPS_MAX, 3, 8);
    assert_trace(
        "warn: link=1 node=2 peer=3 closed=protocol error=KV_EPROTO why=\"invalid "
        "frame type or body\"\n"
        "link 1 closed\n"
        "info: peer=3 node=2 link=down\n"
        "link 102 dials h3:301\n"
        "closed_protocol +1\n");
}

/* ---- pausing within a message ---- */

static void half_a_message_waits_as_long_as_it_is_not_read(void **state)
{
    (void)state;
    fx.config.election_timeout_ms = 500000;
    fx.map.groups_count = 2;
    start_led();
    clients.unread[1] = CONN_OUTPUT_PAUSE_BYTES + 1;
    ask_on(1, "session.close [5]");
    sends(1, "\x94\x00\x07\xad", 4);
    advance_linked(CONN_PARTIAL_MS_MAX + 5000);
    sends(1, "session", 7);
    clients.unread[1] = 0;
    advance_linked(CONN_PARTIAL_MS_MAX + 100);
    assert_trace(
        "#1 {at [0 0 0 2 linearizable 0], closed true}\n"
        "conn 1 is not read\n"
        "35020 ms, conn 1 is read\n"
        "65020 ms, info: conn=1 node=2 closed=slow_sender bytes=11\n"
        "65020 ms, #7 TIMEOUT the request did not arrive completely within 30 s\n"
        "65020 ms, conn 1 closed\n");
}

/* ---- watches ---- */

static void watches_end_with_their_connection(void **state)
{
    (void)state;
    start_serving();
    for (uint64_t conn = 2; conn <= 4; conn++) {
        assert_true(node_conn_open(self, conn, NULL));
        clients.is_quiet = true;
        ask_on(conn, "hello [{leaders true}]");
        ask_on(conn, "kv.watch [@70]");
        run_loop();
    }
    node_conn_closed(self, 2);
    conn_finish(self, 3, false);
    advance_linked(10);
    clients.is_quiet = false;
    for (uint64_t conn = 2; conn <= 3; conn++) { /* The next ones inherit nothing. */
        assert_true(node_conn_open(self, conn, NULL));
    }
    trace_restart();
    ask("kv.put [@70 v]");
    receive_state(101, 2, 1, 7);
    advance_linked(200);
    assert_non_null(strstr(trace_buf, "conn 4, "));
    assert_null(strstr(trace_buf, "conn 2, "));
    assert_null(strstr(trace_buf, "conn 3, "));
}

/* ---- rows that are not in memory ---- */

static void a_quorum_read_waits_for_the_disk(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    fx.config.cold_bytes_min = 0;
    mem_store_cool(fx.store, 1);
    start_serving();
    fx.is_disk_held = true;
    ask("kv.get [@70 {level quorum}]");
    peer_quorum_ask_encode(
        &fx.body, &(struct peer_quorum_ask){9, FAR, kv_bytes_str(key_of(FAR)), 0});
    receive_frame(1, PEER_QUORUM_ASK, 0);
    advance(2 * QUORUM_AGAIN_MS);
    assert_trace("");
    fx.is_disk_held = false;
    run_loop();
    assert_trace("#1 {at [70 2 1 2 quorum 0], found false, rev 0, value nil}\n"
                 "link 1 to 3: ANSWER 9 r70 replica=2 ok=1 found=0\n");
    assert_true(mem_store_warmed(fx.store) > 0);
    mem_store_cool(fx.store, 0);
    step_size_set(0);
}

/* ---- allocation failures ---- */

static char outcome[KV_ERROR_TEXT_MAX + 64];

static void outcome_note(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    (void)owner;
    assert_string_equal(outcome, "");
    (void)snprintf(outcome, sizeof outcome, "%s %.*s", kv_err_name(reply->error),
                   TEXT(reply->error_detail));
}

/* Sends a request that fills its arena's block, and fails the nth allocation. Returns
 * false if there were fewer allocations. */
static bool comes_full(const char *text, uint32_t nth)
{
    struct request *req;
    bool has_failed;

    request_pack(&fx.body, text);
    assert_int_equal(request_new(self->requests, buf_bytes(&fx.body), &req), 0);
    buf_reset(&fx.body);
    assert_non_null(
        arena_alloc(&req->arena, req->arena.taken_bytes - req->arena.used_bytes));
    req->origin = REQ_FROM_INTERNAL;
    req->on_done = outcome_note;
    req->deadline_ms = fx.now_ms + 1;
    outcome[0] = '\0';
    fails_in = nth;
    node_request(self, req);
    has_failed = fails_in == 0;
    fails_in = 0;
    run_loop();
    advance_linked(60);
    assert_string_not_equal(outcome, "");
    assert_int_equal(request_pool_count(self->requests), 0);
    return has_failed;
}

static void each_lack_of_memory_is_named(void **state)
{
    static const char *const requests[] = {
        "cluster.status []",
        "cluster.moves []",
        "cluster.map []",
        "session.open []",
        "hello []",
        "cluster.waits []",
        "cluster.moment [5]",
        "lock.acquire [@2 {owner me, under [[b 5]]}]",
        "bf.add [@2 x]",
        "kv.get [@70 {level quorum}]",
        "kv.count [a b]",
        "kv.range [a b]",
        "kv.delrange [a b]",
        "kv.txn [nil [[get @2]] nil]",
        "kv.txn [nil [[get @1] [get @2]] nil]",
    };
    char all[4096] = "";

    (void)state;
    fx.config.election_timeout_ms = 500000;
    fx.map.groups[2] = fx.map.groups[1];
    fx.map.groups[2].id = FAR;
    start_serving();
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        (void)comes_full(requests[i], 0); /* Performs the one-time allocations. */
        if (comes_full(requests[i], 1)) {
            (void)snprintf(all + strlen(all), sizeof all - strlen(all), "%.*s: %s\n",
                           (int)strcspn(requests[i], " "), requests[i], outcome);
        }
        for (uint32_t nth = 2; comes_full(requests[i], nth); nth++) {
            assert_true(nth < 100);
        }
    }
    trace_clear();
    trace("%s", all);
    assert_trace(
        "cluster.status: KV_EBUSY out of memory for the reply\n"
        "cluster.moves: KV_EBUSY out of memory for the reply\n"
        "cluster.map: KV_EBUSY out of memory for the reply\n"
        "session.open: KV_EBUSY no memory for the reply\n"
        "hello: KV_EBUSY no memory for the reply\n"
        "cluster.waits: KV_EBUSY no memory for the list of lock waits; try again\n"
        "cluster.moment: KV_EBUSY no memory for the backup barrier; try again\n"
        "lock.acquire: KV_EBUSY out of memory while decoding the request\n"
        "bf.add: KV_EBUSY no memory for the request; try again\n"
        "kv.get: KV_EBUSY 10 ms: too many quorum reads are in flight; try again\n"
        "kv.count: KV_EBUSY no memory for the parts of the range; try again\n"
        "kv.range: KV_EBUSY 20 ms: the node's memory for ranges is used up; try again "
        "later, or with a lower limit\n"
        "kv.delrange: KV_EBUSY no memory for the parts of the range; try again\n"
        "kv.txn: KV_EBUSY out of memory for the transaction\n"
        "kv.txn: KV_EBUSY out of memory for the transaction\n");
}

static void input_that_cannot_be_kept_is_not_lost_in_silence(void **state)
{
    (void)state;
    start_serving();
    ask("session.close [5]");
    trace_restart();
    sends(1, "\x94\x00\x07\xadsession.close\x91\xc5\xff\xff", 21);
    fails_in = 1;
    sends(1, filler, 0xffff);
    ask("session.close [5]");
    assert_trace(
        "#7 BUSY 10 ms: the node's memory for input is used up; try again later\n"
        "#2 {at [0 0 0 2 linearizable 0], closed true}\n");
    clients.unread[1] = CONN_OUTPUT_PAUSE_BYTES + 1;
    ask("session.close [5]");
    trace_restart();
    fails_in = 1;
    sends(1, filler, 100);
    assert_trace(
        "warn: client=closed node=2 why=\"too much input while the connection was "
        "paused\" speaks=\"no MessagePack-RPC\" next=\"see docs/protocol.md\"\n"
        "debug: conn=1 node=2 closed=protocol why=\"too much input while the "
        "connection was paused\"\n"
        "conn 1 closed\n");
}

/* ---- shutdown ---- */

static void trace_outcome(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    trace("%s: %s %.*s\n", (const char *)owner, kv_err_name(reply->error),
          TEXT(reply->error_detail));
}

static void all_that_is_in_flight_ends_with_the_node(void **state)
{
    static char requests[][32] = {"kv.put [@2 v]", "kv.get [@2]", "kv.put [@1 v]",
                                  "kv.get [@2 {level quorum}]"};
    (void)state;
    start_serving();
    receive_state(101, 2, 1, 7);
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        struct request *req;

        request_pack(&fx.body, requests[i]);
        assert_int_equal(request_new(self->requests, buf_bytes(&fx.body), &req), 0);
        buf_reset(&fx.body);
        req->origin = REQ_FROM_INTERNAL;
        req->on_done = trace_outcome;
        req->owner = requests[i];
        node_request(self, req);
    }
    run_loop();
    trace_restart();
    stop_node();
    assert_trace("kv.put [@1 v]: KV_ENOLEADER the node has stopped\n"
                 "kv.put [@2 v]: KV_EUNKNOWN the node has stopped\n"
                 "kv.get [@2]: KV_ENOLEADER the node has stopped\n"
                 "kv.get [@2 {level quorum}]: KV_ENOLEADER the node has stopped\n");
}

static void a_stopping_node_refuses_requests_for_keys(void **state)
{
    static const char *const requests[] = {
        "kv.get [@2]",        "kv.txn [nil [[get @2]] nil]",
        "kv.count [a b]",     "lock.info [@2]",
        "bf.info [@2]",       "session.close [5]",
        "cluster.set_w [2 2]"};

    (void)state;
    start_led();
    self->phase = NODE_STOPPING;
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        ask_on(1, requests[i]);
    }
    self->phase = NODE_RUNNING;
    run_loop();
    assert_trace("link 101 to 1: FORWARD 1 flags=0 left=4950 cluster.set_w [2 2]\n"
                 "#1 NO_LEADER node 2 is stopping; try another node\n"
                 "#2 NO_LEADER node 2 is stopping; try another node\n"
                 "#3 NO_LEADER node 2 is stopping; try another node\n"
                 "#4 NO_LEADER node 2 is stopping; try another node\n"
                 "#5 NO_LEADER node 2 is stopping; try another node\n"
                 "#6 {at [0 0 0 2 linearizable 0], closed true}\n");
}

static void tokens_cannot_be_validated_before_bootstrap(void **state)
{
    (void)state;
    assert_int_equal(start_node(), 0);
    assert_true(node_conn_open(self, 1, NULL));
    trace_restart();
    ask("kv.get [a {token abcdefghijklmn}]");
    assert_trace(
        "#1 NO_LEADER the cluster has no map yet; waiting: to bootstrap the cluster: "
        "node 1 (h1:101) node 3 (h3:301); start them with the same "
        "--initial-cluster, and open their peer ports\n");
}

/* ---- replies that exceed the output limit ---- */

static void a_write_whose_answer_has_no_room_is_unknown(void **state)
{
    const struct rpc_item large = {.value = {filler, sizeof filler}, .rev = 5};
    struct rpc_at at = at_of(2);

    (void)state;
    start_led();
    ask("kv.getset [@2 v]");
    ask("kv.get [@2]");
    clients.unread[1] = CONN_OUTPUT_BYTES_MAX;
    ask("session.close [5]");
    trace_restart();
    rpc_reply_getset(&clients.reply, 0, &at, &large, 6);
    leader_replies(1);
    rpc_reply_get(&clients.reply, 0, &at, &large);
    leader_replies(2);
    assert_trace(
        "#1 UNKNOWN no memory for the reply; read the key to see its current value\n"
        "#2 BUSY no memory for the reply; read the key to see its current value\n");
}

static void another_node_hears_the_outcome_without_any_memory(void **state)
{
    static const int codes[] = {0, KV_EUNKNOWN, KV_EFENCED};

    (void)state;
    start_led();
    for (uint32_t i = 0; i < 2 * KV_ARRAY_COUNT(codes); i++) {
        struct request *req;

        assert_int_equal(request_new(self->requests, kv_bytes_str("-"), &req), 0);
        req->is_write = i >= KV_ARRAY_COUNT(codes);
        rpc_request_init(&req->rpc, req->is_write ? RPC_KV_PUT : RPC_KV_GET, 0);
        req->origin = REQ_FROM_PEER;
        req->begin_us = req->stages.since_us = fx.now_ms * 1000;
        req->asker = (struct request_asker){3, fx.heads[1].boot_nonce, 1 + i, false};
        all_fail = true;
        if (i % KV_ARRAY_COUNT(codes) == 0) {
            reply_result(req, &(struct reply_result){.rev = 5});
        } else {
            reply_error(req, codes[i % KV_ARRAY_COUNT(codes)], "why");
        }
        all_fail = false;
        run_loop();
    }
    assert_trace("link 1 to 3: REPLY 1 KV_EBUSY\n"
                 "link 1 to 3: REPLY 2 KV_EBUSY\n"
                 "link 1 to 3: REPLY 3 KV_EBUSY\n"
                 "link 1 to 3: REPLY 4 KV_EUNKNOWN\n"
                 "link 1 to 3: REPLY 5 KV_EUNKNOWN\n"
                 "link 1 to 3: REPLY 6 KV_EBUSY\n");
}

static void a_large_answer_without_memory_becomes_a_small_one(void **state)
{
    struct request_asker to = {.node = 3};

    (void)state;
    start_led();
    to.nonce = fx.heads[1].boot_nonce;
    for (to.id = 1; to.id <= 2; to.id++) {
        fails_in = 1;
        peers_forward_reply(self, &to, kv_bytes(filler, sizeof filler), to.id == 2);
        run_loop();
    }
    assert_trace(
        "link 1 to 3: REPLY 1 KV_EBUSY out of memory for the response; read the key to "
        "check its state\n"
        "link 1 to 3: REPLY 2 KV_EUNKNOWN out of memory for the response; read the key "
        "to check its state\n");
    fails_in = 1;
    assert_false(peers_channels(self, 3, kv_bytes(filler, sizeof filler)));
    fails_in = 1;
    assert_int_equal(
        peers_forward(self,
                      &(struct peers_forward){.node = 3,
                                              .id = 9,
                                              .deadline_ms = 5,
                                              .request = {filler, sizeof filler}}),
        KV_EBUSY);
    run_loop();
    assert_trace("");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_client_without_login_learns_nothing_of_the_node),
        CLIENT_TEST(input_before_login_is_limited),
        CLIENT_TEST(a_connection_without_memory_is_refused),
        CLIENT_TEST(nodes_tell_each_other_of_a_newer_table),
        CLIENT_TEST(half_a_message_waits_as_long_as_it_is_not_read),
        CLIENT_TEST(watches_end_with_their_connection),
        CLIENT_TEST(a_quorum_read_waits_for_the_disk),
        CLIENT_TEST(each_lack_of_memory_is_named),
        CLIENT_TEST(input_that_cannot_be_kept_is_not_lost_in_silence),
        CLIENT_TEST(all_that_is_in_flight_ends_with_the_node),
        CLIENT_TEST(a_stopping_node_refuses_requests_for_keys),
        CLIENT_TEST(tokens_cannot_be_validated_before_bootstrap),
        CLIENT_TEST(a_write_whose_answer_has_no_room_is_unknown),
        CLIENT_TEST(another_node_hears_the_outcome_without_any_memory),
        CLIENT_TEST(a_large_answer_without_memory_becomes_a_small_one),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/conn_auth", tests, NULL, NULL);
}
