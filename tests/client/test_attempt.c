/* tests/client/test_attempt.c - checks, pings and slow transfers, on a fake clock. */
#include "tests/lib/client_fixture.h"

#define ALL          NODE1 "," NODE2 "," NODE3
#define GET(node)    #node "< kv.get k\n"
#define UPLOAD(node) #node "< kv.put k (100000 bytes)\n"

static void client_make(enum kv_sessions sessions)
{
    struct kv_options options = fx_options(ALL);

    options.deadline_ms = 6000;
    options.sessions = sessions;
    fx_new_client(&options);
    kv_route_wake_all(fx.client);
    fx_clear_trace();
}

static void get(void)
{
    fx_start("get", kv_get(kv_str("k")));
}

static void a_write_without_a_session_is_not_sent_to_a_paused_node(void **state)
{
    (void)state;
    client_make(KV_SESSIONS_OFF);
    fx.nodes[1].has_manual_hello = fx.nodes[2].has_manual_hello = true;
    fx_advance(1000);
    fx_start("put", kv_put(kv_str("k"), kv_str("v")));
    EXPECT("1< hello\n");
    AFTER(2000, "2< hello\n");
    fx_reply_hello(2);
    EXPECT("2< kv.put k v\n");
    fx_advance(3999); /* It is sent only once. */
    EXPECT("");
    fx_reply_put(2);
    EXPECT("put: OK rev=6\n");
}

static void a_broken_check_leaves_no_unknown_outcome(void **state)
{
    (void)state;
    client_make(KV_SESSIONS_ON);
    fx.nodes[1].has_manual_hello = true;
    fx_advance(1000);
    fx_start("change", kv_set_heal(5));
    EXPECT("1< hello\n");
    fx_disconnect(1);
    fx_reply_error(2, KV_EFENCED, "no");
    EXPECT("2< cluster.set_heal\nchange: FENCED "
           "\"cluster.set_heal: FENCED: no (" NODE2 ")\"\n");
}

static void a_dry_run_moves_like_a_read(void **state)
{
    struct kv_request change = kv_set_heal(5);

    (void)state;
    client_make(KV_SESSIONS_ON);
    change.dry_run = true;
    fx_start("change", change);
    EXPECT("1< cluster.set_heal\n");
    AFTER(2000, "2< cluster.set_heal\n");
}

static void a_call_stays_with_a_node_that_works_through_its_queue(void **state)
{
    (void)state;
    client_make(KV_SESSIONS_ON);
    get();
    get();
    fx_advance(1500);
    fx_reply_get(1, NULL, 0);
    fx_clear_trace();
    AFTER(2000, GET(2));
}

/* Node 1 sends a value of 60,000 bytes, with `step_bytes` every 100 ms for 3 s. */
static void trickle(size_t step_bytes)
{
    static const uint8_t bytes[2000];

    client_make(KV_SESSIONS_ON);
    get();
    EXPECT(GET(1));
    fx_deliver(1, kv_bytes("\x94\x01\x00\xc0\xc5\xea\x60", 7), 0);
    for (int i = 0; i < 30; i++) {
        fx_advance(100);
        fx_deliver(1, kv_bytes(bytes, step_bytes), 0);
    }
}

static void only_a_response_that_ends_in_time_holds_a_call(void **state)
{
    (void)state;
    trickle(1100);
    EXPECT("");
    trickle(900);
    EXPECT(GET(2));
}

/* Returns when the upload's ping is unanswered, and a second connection is greeting. */
static void upload_begin(void)
{
    static const uint8_t value[100000];

    client_make(KV_SESSIONS_ON);
    fx.nodes[4].has_manual_hello = true;
    fx.second_node = 4;
    fx_start("put", kv_put(kv_str("k"), kv_mem(value, sizeof value)));
    EXPECT(UPLOAD(1));
    fx_advance(501);
    assert_int_equal(fx.nodes[1].pending_count, 2);
    fx_clear_trace();
}

static void spare_answers_as(uint32_t node)
{
    const struct rpc_hello hello = fx_hello(node);
    const struct rpc_at at = fx_at(node);

    for (int i = 0; i < 2; i++) { /* The greeting, and the ping. */
        rpc_reply_hello(&fx.out, fx_pop_request(4), &at, &hello);
        fx_send(4);
    }
    fx_clear_trace();
}

static void an_upload_is_sent_again_unless_it_may_be_draining(void **state)
{
    (void)state;
    upload_begin(); /* The node is silent. */
    fx_advance(1499);
    assert_int_equal(fx.nodes[2].pending_count, 1);

    upload_begin(); /* A load balancer has led to another node. */
    spare_answers_as(3);
    AFTER(1499, UPLOAD(2));

    upload_begin(); /* The node has read all of it. */
    spare_answers_as(1);
    (void)fx_pop_request(1);
    fx_reply_hello(1);
    AFTER(1499, UPLOAD(2));

    upload_begin(); /* It drains, until the node falls silent. */
    spare_answers_as(1);
    fx_advance(3498);
    assert_int_equal(fx.nodes[2].pending_count, 0);
    fx_advance(1);
    assert_int_equal(fx.nodes[2].pending_count, 1);
    fx_clear_trace();
}

static void a_long_wait_is_repeated_and_keeps_a_live_connection(void **state)
{
    struct kv_request lock = kv_lock(kv_str("l"), kv_str("me"));

    (void)state;
    fx.traces_fail_fast = true;
    client_make(KV_SESSIONS_ON);
    fx.traces_sockets = true;
    lock.wait_ms = 50000;
    lock.deadline_ms = 60000;
    fx_start("lock", lock);
    (void)fx_pop_request(1);
    fx_clear_trace();
    AFTER(1000, "1< hello fail_fast=1\n");
    fx_reply_hello(1);
    AFTER(4000, "2< lock.acquire l wait_ms=45000 ttl_ms=10000 fail_fast=1\n");
    AFTER(1000, "2< hello fail_fast=1\n");
    AFTER(1000, "1< lock.acquire l wait_ms=43000 ttl_ms=10000 fail_fast=1\n");
    AFTER(10, "2 closed\n");
}

static void a_long_deadline_is_no_reason_to_wait_for_a_stuck_node(void **state)
{
    struct kv_request request = kv_get(kv_str("k"));

    (void)state;
    request.deadline_ms = 60000;
    client_make(KV_SESSIONS_ON);
    fx_start("get", request);
    EXPECT(GET(1));
    AFTER(1000, "1< hello\n");
    AFTER(1000, GET(2));
    (void)fx_pop_request(2);
    AFTER(1000, "2< hello\n");
    fx_reply_hello(2); /* This node is alive, and gets its whole share. */
    AFTER(19000, GET(3));

    client_make(KV_SESSIONS_ON);
    request.level = KV_LEVEL_QUORUM;
    fx_start("get", request);
    fx_clear_trace();
    AFTER(2000, "2< kv.get k quorum\n");
}

static void a_late_copy_does_not_spoil_a_certain_outcome(void **state)
{
    (void)state;
    client_make(KV_SESSIONS_ON);
    fx_start("put", kv_put(kv_str("k"), kv_str("v")));
    fx_advance(1999);
    fx.client->conns[1]->round_trip_ms = 3200;
    fx_advance(1);
    fx_reply_error(1, KV_ENOLEADER, "none");
    EXPECT("1< kv.put k v\nput: NO_LEADER \"kv.put \"k\": NO_LEADER: none (" NODE1
           "); it was not applied: try again\"\n");
}

static void the_nodes_deadline_leaves_a_round_trip_for_the_response(void **state)
{
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.deadline_ms = 5000;
    options.connect_ms = 1000;
    fx_new_client(&options);
    fx.traces_deadlines = fx.nodes[1].has_manual_hello = true;
    get();
    fx_advance(1600); /* Longer than the default connect_ms. */
    fx_clear_trace();
    fx_reply_hello(1);
    EXPECT("1< kv.get k deadline_ms=1300\n");
    fx_advance(800);
    fx_reply_get(1, NULL, 0);
    assert_int_equal(kv_round_trip_ms(fx.client), 800);
    get();
    EXPECT("get: OK\n1< kv.get k deadline_ms=3900\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(a_write_without_a_session_is_not_sent_to_a_paused_node),
        WITH_FAKE_UV(a_broken_check_leaves_no_unknown_outcome),
        WITH_FAKE_UV(a_dry_run_moves_like_a_read),
        WITH_FAKE_UV(a_call_stays_with_a_node_that_works_through_its_queue),
        WITH_FAKE_UV(only_a_response_that_ends_in_time_holds_a_call),
        WITH_FAKE_UV(an_upload_is_sent_again_unless_it_may_be_draining),
        WITH_FAKE_UV(a_long_wait_is_repeated_and_keeps_a_live_connection),
        WITH_FAKE_UV(a_long_deadline_is_no_reason_to_wait_for_a_stuck_node),
        WITH_FAKE_UV(a_late_copy_does_not_spoil_a_certain_outcome),
        WITH_FAKE_UV(the_nodes_deadline_leaves_a_round_trip_for_the_response),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/attempt", tests, NULL, NULL);
}
