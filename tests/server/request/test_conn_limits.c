/* tests/server/request/test_conn_limits.c - the limits of client connections, exact to
 * the byte and millisecond, with their log lines and counters. */
#include "server/request/request.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

enum {
    MIB = 1024 * 1024,
    SHARE = 8 * MIB, /* Budget for all input, and for all unread output. */
    LEAST = 256 * 1024,
};

static uint8_t zeroes[2 * MIB];

static void trace_conns(void)
{
    struct conns_stats s;

    conns_stats_get(self->conns, &s);
    trace("open=%u paused=%u accepted=%llu refused=%llu protocol=%llu slow=%llu "
          "busy=%llu unread=%zu\n",
          s.open, s.paused, LLU(s.accepted), LLU(s.refused), LLU(s.closed_protocol),
          LLU(s.closed_slow), LLU(s.busy), s.output_bytes);
    assert_int_equal(s.bytes_out, clients.bytes_out);
    node_check(self, false);
}

static void begin(uint64_t conns)
{
    fx.map.groups_count = 2;
    fx.config.election_timeout_ms = 500000;
    start_led();
    for (uint64_t conn = 2; conn <= conns; conn++) {
        assert_true(node_conn_open(self, conn, NULL));
    }
}

static void sends(uint64_t conn, const void *data, size_t len)
{
    node_conn_data(self, conn, data, len);
    run_loop();
}

/* Triggers a reply, after which the client has `bytes` of unread output. */
static void leaves_unread(uint64_t conn, uint64_t bytes)
{
    clients.is_quiet = true;
    clients.unread[conn] = bytes;
    ask_on(conn, "session.close [5]");
    run_loop();
    clients.is_quiet = false;
}

static void connections_above_the_limit_are_refused(void **state)
{
    (void)state;
    fx.config.max_connections = 2;
    begin(2);
    for (uint64_t conn = 3; conn <= 4; conn++) {
        assert_true(node_conn_open(self, conn, NULL));
    }
    ask_on(3, "kv.put [k v]");
    run_loop();
    advance_linked(2000);
    node_conn_closed(self, 1);
    node_conn_closed(self, 1);
    sends(1, "\xc1", 1);
    assert_true(node_conn_open(self, 5, NULL));
    trace_conns();
    assert_trace(
        "warn: conn=3 node=2 refused=too_many open=2 next=\"raise --max-connections\"\n"
        "warn: conn=4 node=2 refused=too_many open=2 next=\"raise --max-connections\"\n"
        "conn 3, #1 BUSY max number of clients reached; try another node, or raise "
        "--max-connections\n"
        "conn 3 closed\n"
        "2000 ms, conn 4 closed at once\n"
        "open=2 paused=0 accepted=3 refused=2 protocol=0 slow=0 busy=0 unread=0\n");
}

static void garbage_is_warned_of_once_a_minute(void **state)
{
    (void)state;
    begin(4);
    node_conn_data(self, 1, (const uint8_t *)"\x94\x01\x05\xc0\xc0", 5);
    ask("session.close [5]"); /* Ignored after the garbage. */
    assert_trace("warn: client=closed node=2 why=\"not a request\" speaks=\"no "
                 "MessagePack-RPC\" next=\"see docs/protocol.md\"\n"
                 "debug: conn=1 node=2 closed=protocol why=\"not a request\"\n"
                 "conn 1 closed\n");
    advance_linked(59999);
    sends(2, "\x94\x00\x07\xc1", 4);
    advance_linked(1);
    sends(3, "\x16\x03\x01", 3);
    sends(4, "\x94\x00\x08\xdb\xff\xff\xff\xff", 8);
    trace_conns();
    assert_trace(
        "debug: conn=2 node=2 closed=protocol why=\"byte c1 is not MessagePack\"\n"
        "conn 2, #7 BAD_REQUEST byte c1 is not MessagePack\n"
        "conn 2 closed\n"
        "warn: client=closed node=2 why=\"not a MessagePack-RPC message\" "
        "speaks=\"TLS\" next=\"disable TLS in the client, or start kvd with --tls\"\n"
        "debug: conn=3 node=2 closed=protocol why=\"not a MessagePack-RPC message\"\n"
        "conn 3 closed\n"
        "debug: conn=4 node=2 closed=protocol why=\"the message exceeds the size "
        "limit\"\n"
        "conn 4, #8 TOO_LARGE the message exceeds the size limit\n"
        "conn 4 closed\n"
        "open=0 paused=0 accepted=4 refused=0 protocol=4 slow=0 busy=0 unread=0\n");
}

static void an_incomplete_message_times_out_after_30_s(void **state)
{
    struct conns_stats s;

    (void)state;
    begin(4);
    for (uint64_t conn = 1; conn <= 4; conn++) {
        sends(conn, "\x94\x00\x07\xad", conn);
        advance_linked(10);
    }
    sends(1, "\x00", 1); /* Does not extend the deadline. */
    node_conn_closed(self, 2);
    sends(4, "session.close\x91\x05", 15);
    advance_linked(CONN_PARTIAL_MS_MAX);
    trace_conns();
    assert_trace(
        "conn 4, #7 {at [0 0 0 2 linearizable 0], closed true}\n"
        "30000 ms, info: conn=1 node=2 closed=slow_sender bytes=2\n"
        "30000 ms, conn 1 closed\n"
        "30020 ms, info: conn=3 node=2 closed=slow_sender bytes=3\n"
        "30020 ms, conn 3, #7 TIMEOUT the request did not arrive completely "
        "within 30 s\n"
        "30020 ms, conn 3 closed\n"
        "open=1 paused=0 accepted=4 refused=0 protocol=0 slow=2 busy=0 unread=0\n");
    conns_stats_get(self->conns, &s);
    assert_int_equal(s.bytes_in, 1 + 2 + 3 + 4 + 1 + 15);
    assert_int_equal(conns_deadline_ms(self), UINT64_MAX);
}

static void unread_output_pauses_input(void **state)
{
    (void)state;
    begin(1);
    leaves_unread(1, CONN_OUTPUT_PAUSE_BYTES);
    advance_linked(1);
    assert_trace("");
    leaves_unread(1, CONN_OUTPUT_PAUSE_BYTES + 1);
    assert_trace("conn 1 is not read\n");
    assert_int_equal(conns_deadline_ms(self), fx.now_ms + 1);
    ask("session.close [5]");
    ask("session.close [5]");
    clients.unread[1] = CONN_OUTPUT_PAUSE_BYTES / 2 + 1;
    advance_linked(30);
    trace_conns();
    assert_trace("open=1 paused=1 accepted=1 refused=0 protocol=0 slow=0 busy=0 "
                 "unread=524289\n");
    clients.unread[1]--;
    advance_linked(30);
    clients.unread[1] = 0;
    advance_linked(30);
    trace_conns();
    assert_trace(
        "42 ms, conn 1 is read\n"
        "42 ms, #3 {at [0 0 0 2 linearizable 0], closed true}\n"
        "42 ms, #4 {at [0 0 0 2 linearizable 0], closed true}\n"
        "open=1 paused=0 accepted=1 refused=0 protocol=0 slow=0 busy=0 unread=0\n");
}

/* The node learns that the output has drained when it sends the reply, and then has no
 * reason to look at the connection again. */
static void input_resumes_if_the_last_reply_finds_the_output_drained(void **state)
{
    struct conns_stats s;

    (void)state;
    start_led_remotely();
    ask("kv.put [a b]");
    run_loop();
    leaves_unread(1, CONN_OUTPUT_PAUSE_BYTES + 1);
    conns_stats_get(self->conns, &s);
    assert_int_equal(s.paused, 1);
    clients.unread[1] = 0;
    leader_fails(0, KV_EFENCED, "the token is old");
    advance_linked(30);
    conns_stats_get(self->conns, &s);
    assert_int_equal(s.paused, 0);
    trace_restart();
}

static void excess_input_while_paused_closes_the_connection(void **state)
{
    (void)state;
    begin(1);
    leaves_unread(1, CONN_OUTPUT_PAUSE_BYTES + 1);
    trace_restart();
    sends(1, zeroes, sizeof zeroes - 1);
    sends(1, zeroes, 1);
    assert_trace("");
    sends(1, zeroes, 1);
    assert_trace(
        "warn: client=closed node=2 why=\"too much input while the connection was "
        "paused\" speaks=\"no MessagePack-RPC\" next=\"see docs/protocol.md\"\n"
        "debug: conn=1 node=2 closed=protocol why=\"too much input while the "
        "connection was paused\"\n"
        "conn 1 closed\n");
}

static void the_slowest_reader_is_closed_when_all_hold_too_much(void **state)
{
    (void)state;
    begin(4);
    leaves_unread(1, SHARE / 2);
    leaves_unread(2, CONN_REPLY_BYTES_MAX);
    leaves_unread(3, SHARE / 2);
    trace_restart();
    advance_linked(5);
    assert_trace("");
    clients.unread[3]++;
    advance_linked(40);
    assert_trace(
        "20 ms, warn: conn=2 node=2 closed=slow_reader queued=23068672 all=31457281\n"
        "20 ms, conn 2 closed at once\n");
    leaves_unread(4, CONN_OUTPUT_BYTES_MAX + 1);
    assert_true(node_conn_open(self, 5, NULL));
    clients.send_error = KV_EBUSY;
    leaves_unread(5, 0);
    assert_true(node_conn_open(self, 6, NULL));
    clients.send_error = KV_ECLOSED; /* This client is not slow. */
    leaves_unread(6, 0);
    trace_conns();
    assert_trace("warn: conn=4 node=2 closed=slow_reader queued=33554468\n"
                 "conn 4 closed at once\n"
                 "warn: conn=5 node=2 closed=slow_reader queued=35\n"
                 "conn 5 closed at once\n"
                 "conn 6 closed at once\n"
                 "open=2 paused=2 accepted=6 refused=0 protocol=0 slow=3 busy=0 "
                 "unread=8388609\n");
}

static bool has_room(uint64_t conn, enum priority priority, enum rpc_method method)
{
    return conn_reply_has_room(
        self,
        &(struct request){.conn = conn, .priority = priority, .rpc.method = method});
}

static void reply_capacity_depends_on_unread_output(void **state)
{
    bool is_tight;

    (void)state;
    begin(3);
    assert_false(has_room(7, PRIORITY_URGENT, RPC_LOCK_KEEPALIVE));
    assert_null(conn_notify_begin(self, 7));
    clients.unread[1] = CONN_OUTPUT_BYTES_MAX - KV_RESPONSE_BYTES_MAX;
    assert_true(has_room(1, PRIORITY_ORDINARY, RPC_KV_GET));
    clients.unread[1]++;
    assert_false(has_room(1, PRIORITY_ORDINARY, RPC_KV_GET));
    assert_true(has_room(1, PRIORITY_URGENT, RPC_LOCK_KEEPALIVE));
    leaves_unread(1, CONN_OUTPUT_PAUSE_BYTES);
    assert_non_null(conn_notify_begin(self, 1));
    leaves_unread(1, 1);
    leaves_unread(2, SHARE / 2 - 1);
    assert_null(conn_notify_begin(self, 2));
    for (int over = 0; over < 2; over++) { /* Total at half the budget, then above. */
        leaves_unread(1, 1 + (uint64_t)over);
        assert_int_equal(has_room(1, PRIORITY_ORDINARY, RPC_KV_GET), !over);
        assert_int_equal(conn_notify_begin(self, 1) != NULL, !over);
        assert_int_equal(conn_resp_unread(self, 1, &is_tight), 1 + over);
        assert_int_equal(is_tight, over);
    }
    assert_true(has_room(3, PRIORITY_ORDINARY, RPC_KV_GET));
    assert_non_null(conn_notify_begin(self, 3));
    assert_true(conn_resp_unread(self, 3, &is_tight) == 0 && !is_tight);
    clients.unread[1] = LEAST - 1;
    assert_true(has_room(1, PRIORITY_URGENT, RPC_CLUSTER_STATUS));
    clients.unread[1]++;
    assert_false(has_room(1, PRIORITY_URGENT, RPC_CLUSTER_STATUS));
    run_loop();
    assert_int_equal(conn_resp_out(self, 2)->max,
                     CONN_OUTPUT_BYTES_MAX - (SHARE / 2 - 1));
    run_loop();
    leaves_unread(3, CONN_OUTPUT_BYTES_MAX);
    assert_int_equal(conn_resp_out(self, 3)->max, LEAST);
    node_conn_closed(self, 3);
    run_loop();
}

static uint32_t paused_count(void)
{
    struct conns_stats s;

    conns_stats_get(self->conns, &s);
    return s.paused;
}

static void notifications_do_not_starve_requests(void **state)
{
    (void)state;
    begin(1);
    clients.is_quiet = true;
    clients.unread[1] = 2 * MIB;
    ask_on(1, "kv.get []");
    assert_non_null(conn_notify_begin(self, 1));
    run_loop();
    assert_int_equal(paused_count(), 0);
    ask_on(1, "kv.get []");
    run_loop();
    assert_int_equal(paused_count(), 1);
    for (uint32_t over = 2; over-- > 0;) {
        clients.unread[1] = CONN_OUTPUT_PAUSE_BYTES / 2 + over;
        advance_linked(200);
        assert_int_equal(paused_count(), over);
        assert_int_equal(conn_notify_begin(self, 1) == NULL, over);
    }
    run_loop();
}

static void a_client_may_disconnect_with_replies_pending(void **state)
{
    (void)state;
    begin(3);
    for (uint64_t conn = 1; conn <= 3; conn++) {
        ask_on(conn, "kv.get []");
    }
    node_conn_closed(self, 1);
    conn_finish(self, 2, false);
    conn_finish(self, 3, true);
    assert_null(conn_notify_begin(self, 2));
    run_loop();
    assert_trace("warn: conn=3 node=2 closed=slow_reader queued=55\n"
                 "conn 3 closed at once\n"
                 "conn 2, #2 BAD_REQUEST kv.get: 0 parameters, expected 1 to 2\n"
                 "conn 2 closed\n");
}

static void with_all_requests_open_only_urgent_ones_are_taken(void **state)
{
    const uint64_t urgent = priority_bound(PRIORITY_URGENT, KV_INFLIGHT_PER_CONN_MAX) -
                            KV_INFLIGHT_PER_CONN_MAX;

    (void)state;
    begin(2);
    fx.shown = 0;
    for (uint32_t i = 0; i < 2 * KV_INFLIGHT_PER_CONN_MAX; i++) {
        ask_on(1 + i % 2, i == 0 ? "kv.get [@2 {deadline_ms 10}]" : "kv.get [@2]");
    }
    for (uint64_t i = 1; i < urgent; i++) {
        ask_on(2, "lock.keepalive [@2 5]");
    }
    ask_on(2, "lock.keepalive [@2 5]");
    run_loop();
    assert_trace("");
    ask_on(2, "lock.keepalive [@2 5]");
    ask("kv.get []");
    assert_trace("conn 2 is not read\n"
                 "conn 1 is not read\n");
    advance_linked(50);
    assert_trace("50 ms, conn 1 is read\n"
                 "50 ms, #1 TIMEOUT group 2: no reply from node 1 before the deadline\n"
                 "50 ms, #2178 BAD_REQUEST kv.get: 0 parameters, expected 1 to 2\n");
}

static void input_that_finds_no_memory_is_answered_busy(void **state)
{
    static const char head[] = "\x94\x00\x07\xa6kv.put\x92\xa1k\xc6\x00\x10\x00\x00";

    (void)state;
    fx.config.memory_bytes_max = (size_t)16 * MIB; /* 2 MiB for input. */
    begin(4);
    for (uint64_t conn = 1; conn <= 3; conn++) {
        sends(conn, head, sizeof head - 1);
    }
    sends(1, zeroes, MIB / 2);
    sends(2, zeroes, MIB / 2);
    sends(3, zeroes, MIB); /* The last piece exceeds the budget. */
    sends(4, head, sizeof head - 1);
    sends(4, zeroes, MIB - 1); /* Here a middle piece does. */
    sends(4, zeroes, 1);
    sends(4, "\x94\x00\x08\xad", 4);
    sends(4, "session.close\x91\x05", 15);
    trace_conns();
    assert_trace(
        "conn 3, #7 BUSY 40 ms: the node's memory for input is used up; try again "
        "later\n"
        "conn 4, #7 BUSY 40 ms: the node's memory for input is used up; try again "
        "later\n"
        "conn 4, #8 {at [0 0 0 2 linearizable 0], closed true}\n"
        "open=4 paused=0 accepted=4 refused=0 protocol=0 slow=0 busy=2 unread=0\n");
}

static void a_single_message_fits_the_smallest_budget(void **state)
{
    static const char head[] = "\x94\x00\x07\xa6kv.put\x92\xa1k\xc6\x00\x10\x00\x00";
    struct conns_stats s;

    (void)state;
    fx.config.memory_bytes_max = (size_t)16 * MIB;
    begin(1);
    sends(1, head, sizeof head - 1);
    sends(1, zeroes, MIB - 1); /* The buffer now has the size of the whole share. */
    conns_stats_get(self->conns, &s);
    assert_int_equal(s.input_bytes, 2 * MIB);
    clients.is_quiet = true;
    sends(1, zeroes, 1);
    conns_stats_get(self->conns, &s);
    assert_int_equal(s.busy, 0);
    trace_restart();
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(connections_above_the_limit_are_refused),
        CLIENT_TEST(garbage_is_warned_of_once_a_minute),
        CLIENT_TEST(an_incomplete_message_times_out_after_30_s),
        CLIENT_TEST(unread_output_pauses_input),
        CLIENT_TEST(input_resumes_if_the_last_reply_finds_the_output_drained),
        CLIENT_TEST(excess_input_while_paused_closes_the_connection),
        CLIENT_TEST(the_slowest_reader_is_closed_when_all_hold_too_much),
        CLIENT_TEST(reply_capacity_depends_on_unread_output),
        CLIENT_TEST(notifications_do_not_starve_requests),
        CLIENT_TEST(a_client_may_disconnect_with_replies_pending),
        CLIENT_TEST(with_all_requests_open_only_urgent_ones_are_taken),
        CLIENT_TEST(input_that_finds_no_memory_is_answered_busy),
        CLIENT_TEST(a_single_message_fits_the_smallest_budget),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/conn_limits", tests, NULL, NULL);
}
