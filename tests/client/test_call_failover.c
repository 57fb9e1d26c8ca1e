/* tests/client/test_call_failover.c - deadlines, failover, backoff, routing and hedging
 * of calls, on a fake clock. */
#include "rpc/error_detail.h"
#include "tests/lib/client_fixture.h"
#include "tests/lib/replies.h"

#define TWO NODE1 "," NODE2
#define ALL NODE1 "," NODE2 "," NODE3
#define SILENT(ms, at)                                                              \
    "get: TIMEOUT \"kv.get \"k\": TIMEOUT: no response within the deadline of " #ms \
    " ms (" at ")\"\n"
#define GET(node) #node "< kv.get k\n"
#define PUT(node) #node "< kv.put k v\n"

static void client_make(const char *endpoints, uint32_t deadline_ms)
{
    struct kv_options options = fx_options(endpoints);

    options.deadline_ms = deadline_ms;
    options.sessions = KV_SESSIONS_ON;
    fx_new_client(&options);
}

static void get(void)
{
    fx_start("get", kv_get(kv_str("k")));
}

static void put(void)
{
    fx_start("put", kv_put(kv_str("k"), kv_str("v")));
}

/* Sends a notification that answers no request. */
static void send_heartbeat(uint32_t node)
{
    buf_append(&fx.out, "\x93\x02\xa1x\x90", 5);
    fx_send(node);
}

static void all_open(void)
{
    for (uint32_t i = 0; i < fx.client->conns_count; i++) {
        kv_conn_wake(fx.client->conns[i]);
    }
    fx_clear_trace();
}

/* ---- deadlines ---- */

static void server_deadline_is_5_percent_or_100_ms_earlier(void **state)
{
    static const uint32_t rows[][2] = {{1, 1},       {19, 19},     {20, 19},
                                       {1999, 1900}, {2000, 1900}, {2020, 1920}};
    char line[64];

    (void)state;
    fx.traces_deadlines = true;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(NODE1, rows[i][0]);
        get();
        (void)snprintf(line, sizeof line, "1< kv.get k deadline_ms=%u\n", rows[i][1]);
        EXPECT(line);
    }
}

static void only_silence_until_the_deadline_closes_a_connection(void **state)
{
    struct kv_endpoint e;

    (void)state;
    client_make(NODE1, 900);
    get();
    EXPECT(GET(1));
    fx.traces_sockets = true;
    fx_advance(1);
    send_heartbeat(1);
    AFTER(899, SILENT(900, NODE1));
    (void)kv_endpoints(fx.client, &e, 1);
    assert_int_equal(e.failures, 0);
    send_heartbeat(1);
    get();
    EXPECT(GET(1));
    AFTER(900, "1 closed\n" SILENT(900, NODE1));
    fx_advance(7);
    (void)kv_endpoints(fx.client, &e, 1);
    assert_true(e.calls == 1 && e.failures == 1 && e.since_ms == 7 && e.node == 1);
    assert_int_equal(e.state, KV_ENDPOINT_FAILING);
    assert_string_equal(e.why, "no response in time");
    fx.traces_sockets = false;
    client_make(NODE1, 300);
    fx.nodes[1].connect_result = FX_HANGS;
    get();
    AFTER(300,
          "get: TIMEOUT \"kv.get \"k\": TIMEOUT: not connected within the deadline "
          "of 300 ms (" NODE1 ")\"\n");
}

/* Some calls are answered; each of the others expires at its own deadline. */
static void many_calls_keep_their_own_deadlines(void **state)
{
    enum {
        CALLS = 61
    };

    (void)state;
    client_make(NODE1, 900);
    for (uint32_t i = 0; i < CALLS; i++) {
        struct kv_request request = kv_get(kv_str("k"));

        request.deadline_ms = 100 + 2 * (i * 37 % CALLS);
        fx_start("get", request);
    }
    fx_advance(1);
    for (uint32_t i = 0; i < 20; i++) {
        fx_reply_get(1, NULL, 0);
    }
    fx.traces_nothing = true;
    for (uint32_t ms = 2; ms < 230; ms++) {
        size_t left = 0;

        fx_advance(1);
        for (uint32_t i = 20; i < CALLS; i++) {
            left += 100 + 2 * (i * 37 % CALLS) > ms;
        }
        assert_int_equal(kv_calls_count(fx.client), left);
    }
}

/* ---- leaving a node ---- */

static void read_fails_over_after_each_third_of_its_deadline(void **state)
{
    static const struct {
        uint32_t deadline_ms, after_ms;
        const char *end;
    } rows[] = {
        {9000, 3000, SILENT(9000, NODE3)},
        {303, 101, SILENT(303, NODE3)},
        {250, 100, SILENT(250, NODE3)},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(ALL, rows[i].deadline_ms);
        get();
        EXPECT(GET(1));
        AFTER(rows[i].after_ms, GET(2));
        AFTER(rows[i].after_ms, GET(3));
        AFTER(rows[i].deadline_ms - 2 * rows[i].after_ms, rows[i].end);
        assert_null(fx.nodes[1].tcp);
    }
}

static void the_next_call_avoids_two_silent_nodes(void **state)
{
    (void)state;
    client_make(ALL, 900);
    fx_start("count", kv_count(kv_str("a"), kv_str("b")));
    fx_advance(600);
    fx_reply_error(3, KV_EBADREQUEST, "no");
    EXPECT("1< kv.count to b\n2< kv.count to b\n3< kv.count to b\n"
           "count: BAD_REQUEST \"kv.count \"a\": BAD_REQUEST: no (" NODE3 ")\"\n");
    get();
    EXPECT(GET(3));
}

static void a_client_without_retries_avoids_silent_nodes_too(void **state)
{
    struct kv_options options = fx_options(ALL);

    (void)state;
    options.deadline_ms = 900;
    options.retries = 0;
    fx_new_client(&options);
    get();
    fx_advance(900);
    get();
    fx_advance(900);
    get();
    EXPECT(GET(1) SILENT(900, NODE1) GET(2) SILENT(900, NODE2) GET(3));
}

static void on_outcome(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    *(int *)ctx = r->error;
}

/* Returns the error of a put to which three nodes give these answers, in an order that
 * begins at node `first` + 1. KV_ECLOSED breaks the connection. */
static int overlapping_put(const int *answers, uint32_t first)
{
    int error = 1;

    client_make(ALL, 900);
    assert_int_equal(
        kv_start(fx.client, kv_put(kv_str("k"), kv_str("v")), on_outcome, &error), 0);
    EXPECT(PUT(1));
    AFTER(300, PUT(2));
    AFTER(300, PUT(3));
    fx_advance(255);
    for (uint32_t i = 0; i < 3 && error == 1; i++) {
        uint32_t node = 1 + (first + i) % 3;

        if (answers[i] == 0) {
            fx_reply_put(node);
        } else if (answers[i] == KV_ECLOSED) {
            fx_disconnect(node);
        } else if (answers[i] != KV_EAGAIN) {
            fx_reply_error(node, answers[i], "no");
        }
    }
    fx_advance(45);
    fx_clear_trace();
    return error;
}

static void the_outcome_is_that_of_all_overlapping_sendings(void **state)
{
    /* KV_EAGAIN is silence. The last three leave the outcome open. */
    static const int kinds[] = {0,         KV_EFENCED,  KV_ENOLEADER,
                                KV_EAGAIN, KV_EUNKNOWN, KV_ECLOSED};

    (void)state;
    for (uint32_t i = 0; i < 3 * 216; i++) {
        uint32_t a = i % 6, b = i / 6 % 6, c = i / 36 % 6;
        int error;

        fx.second_node = 4;
        error = overlapping_put((int[]){kinds[a], kinds[b], kinds[c]}, i / 216);
        if (a == 0 || b == 0 || c == 0) {
            assert_int_equal(error, 0);
        } else if (a > 2 || b > 2 || c > 2) {
            assert_int_equal(error, KV_EUNKNOWN);
        } else {
            assert_true(error == KV_EFENCED || error == KV_ENOLEADER);
        }
    }
}

static void on_getset(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    assert_int_equal(r->outcome, r->error == 0 ? KV_DONE : KV_UNKNOWN);
    assert_int_equal(r->value.len, r->error == 0 ? 3 : 0);
    *(const char **)ctx = r->error == 0 ? "original" : "duplicate";
}

enum getset_reply {
    ORIGINAL,
    DUPLICATE,
};

static void reply_getset(uint32_t node, enum getset_reply kind)
{
    struct rpc_item old = {.value = kv_bytes_str("old")};
    struct rpc_at at = fx_at(node);
    struct rpc_error error;

    if (kind == DUPLICATE) {
        rpc_error_detail_format((struct rpc_error_detail){RPC_CAUSE_NO_VALUES, 7}, 0,
                                &error);
        rpc_reply_error(&fx.out, fx_pop_request(node), &error);
    } else {
        rpc_reply_getset(&fx.out, fx_pop_request(node), &at, &old, 7);
    }
    fx_send(node);
}

static void a_duplicate_without_values_waits_for_the_original(void **state)
{
    enum {
        ANSWERS,
        BREAKS,
        STAYS_SILENT
    };

    (void)state;
    for (uint32_t i = 0; i < 6; i++) {
        uint32_t original = 1 + i % 2, fate = i / 2;
        const char *got = NULL;

        client_make(TWO, 900);
        assert_int_equal(
            kv_start(fx.client, kv_getset(kv_str("k"), kv_str("v")), on_getset, &got),
            0);
        fx_advance(1);
        fx_advance(300);
        fx_advance(1);
        reply_getset(3 - original, DUPLICATE);
        assert_null(got);
        if (fate == ANSWERS) {
            reply_getset(original, ORIGINAL);
        } else if (fate == BREAKS) {
            fx_disconnect(original);
        }
        fx_advance(600);
        fx_clear_trace();
        assert_non_null(got);
        assert_string_equal(got, fate == ANSWERS ? "original" : "duplicate");
    }
}

static void a_grant_as_old_as_its_ttl_is_requested_again(void **state)
{
    const struct rpc_lock_result grant = {.acquired = true, .token = 7, .ttl_ms = 500};
    const struct rpc_at at = fx_at(1);
    int error = 1;

    (void)state;
    client_make(NODE1, 9000);
    assert_int_equal(
        kv_start(fx.client, kv_lock(kv_str("l"), kv_str("me")), on_outcome, &error), 0);
    for (uint32_t age_ms = 500; age_ms >= 499; age_ms--) {
        fx_advance(age_ms);
        assert_int_equal(error, 1);
        rpc_reply_acquire(&fx.out, fx_pop_request(1), &at, &grant);
        fx_send(1);
    }
    fx_clear_trace();
    assert_int_equal(error, 0);
}

static void a_write_reaches_each_of_five_endpoints(void **state)
{
    (void)state;
    client_make(ALL ",127.0.0.1:7004,127.0.0.1:7005", 1000);
    put();
    for (uint32_t node = 1; node <= 5; node++) { /* They talk, but reach no leader. */
        fx_advance(1);
        assert_int_equal(fx.nodes[node].pending_count, 1);
        send_heartbeat(node);
        fx_advance(199);
    }
    fx_clear_trace();
}

static void a_short_call_takes_the_first_connection(void **state)
{
    (void)state;
    client_make(ALL, 600);
    fx.nodes[1].connect_result = FX_HANGS;
    fx.nodes[2].connect_result = FX_HANGS;
    put();
    AFTER(210, PUT(3));
}

/* Leaves a get in flight at the only endpoint, which the map does not list. */
static void balanced_get(void)
{
    struct kv_options options = fx_options(NODE3);

    options.deadline_ms = 6000;
    options.routing = KV_ROUTE_LEADER;
    fx_new_client(&options);
    fx.nodes[1].connect_result = FX_HANGS;
    fx.nodes[2].connect_result = FX_HANGS;
    kv_route_refresh(fx.client);
    fx_clear_trace();
    fx_reply_map(3, 2, "12");
    get();
    fx_clear_trace();
    fx_advance(1);
}

static void reconnects_to_a_balancer_whose_node_serves_nothing(void **state)
{
    (void)state;
    balanced_get();
    send_heartbeat(3);
    fx.second_node = 4;
    AFTER(1999, "3< cluster.map\n" GET(4));
    fx.traces_sockets = true;
    fx_reply_get(4, NULL, 0);
    EXPECT(
        "get: OK\n4 closed\n3 closed\n3 dialled at 127.0.0.1\n3< hello leaders=1\n3< "
        "cluster.map\n");
}

static void keeps_a_balancer_whose_node_serves_other_calls(void **state)
{
    (void)state;
    balanced_get();
    (void)fx_pop_request(3);
    put();
    EXPECT(PUT(3));
    fx_reply_put(3);
    fx_clear_trace();
    fx.second_node = 4;
    AFTER(1999, "3< cluster.map\n" GET(4));
    fx.traces_sockets = true;
    fx_reply_get(4, NULL, 0);
    EXPECT("get: OK\n4 closed\n");
}

static void calls_leave_a_node_that_talks_but_does_not_answer(void **state)
{
    (void)state;
    client_make(TWO, 9002);
    all_open();
    get();
    put();
    EXPECT(GET(1) PUT(1));
    fx_advance(1);
    send_heartbeat(1);
    AFTER(2999, GET(2) PUT(2));
    fx_advance(1);
    send_heartbeat(2);
    fx_advance(2999);
    assert_int_equal(fx.nodes[1].pending_count, 4);
    fx_clear_trace();
    fx_advance(3001);
    EXPECT("");
    fx_reply_get(1, NULL, 0);
    EXPECT("get: OK\n");
    AFTER(
        1,
        "put: UNKNOWN unknown \"kv.put \"k\": UNKNOWN: no response within the deadline "
        "of 9002 ms (" NODE1 "); it may or may not have been applied: "
        "read before you write again\"\n");
}

static void reconnects_to_the_only_node_after_an_idle_second(void **state)
{
    (void)state;
    client_make(NODE1, 900);
    all_open();
    fx_advance(999);
    get();
    EXPECT(GET(1));
    AFTER(900, SILENT(900, NODE1));
    all_open();
    fx_advance(1000);
    get();
    EXPECT(GET(1));
    fx.second_node = 4;
    AFTER(300, GET(4));
    fx_advance(1000);
    all_open();
    fx_advance(1000);
    put();
    EXPECT(PUT(1));
    fx_advance(1);
    send_heartbeat(1);
    fx_advance(898);
    EXPECT("");
}

static void unsent_requests_fail_over_too(void **state)
{
    (void)state;
    client_make(TWO, 900);
    all_open();
    fx.nodes[1].write_bytes_max = 3;
    get();
    fx_advance(200);
    put();
    fx_advance(99);
    EXPECT("");
    fx_advance(1);
    assert_int_equal(fx.nodes[2].pending_count, 2);
    fx_reply_error(2, KV_EBADREQUEST, "no");
    fx_reply_error(2, KV_EBADREQUEST, "no");
    (void)fx_run();
    assert_null(fx.nodes[1].tcp);
}

/* The write that blocks the connection has no session, so it must stay. */
static void unsent_requests_leave_a_silent_node_by_themselves(void **state)
{
    struct kv_options options = fx_options(TWO);

    (void)state;
    options.deadline_ms = 900;
    fx_new_client(&options);
    all_open();
    fx.nodes[1].write_bytes_max = 3;
    put();
    fx_advance(50);
    put();
    fx_advance(100);
    send_heartbeat(1);
    AFTER(300, PUT(2));
    fx_reply_put(2);
    EXPECT("put: OK rev=6\n");
    get();
    EXPECT(GET(2));
}

static void unsent_requests_leave_a_shared_connection_that_is_blocked(void **state)
{
    struct kv_options options = fx_options(TWO);
    struct kv_client *other;

    (void)state;
    options.deadline_ms = 900;
    fx_new_client(&options);
    options.beside = fx.client;
    assert_int_equal(kv_new(&options, &other), 0);
    other->cursor = fx.client->cursor;
    all_open();
    kv_conn_wake(other->conns[0]);
    fx_clear_trace();
    assert_non_null(other->conns[0]->via);
    fx.nodes[1].write_bytes_max = 3;
    assert_int_equal(
        kv_start(other, kv_put(kv_str("k"), kv_str("v")), fx_on_done, "other"), 0);
    fx_advance(50);
    get();
    AFTER(300, GET(2));
    kv_free(other);
}

/* ---- backoff ---- */

static void each_error_has_its_backoff(void **state)
{
    static const struct {
        int error;
        const char *text;
        uint32_t ms[6];
    } rows[] = {
        {KV_ENOTLEADER, "", {0, 0, 0, 160, 320, 500}},
        {KV_ENOLEADER, "70 ms: not for this one", {20, 40, 80, 160, 320, 500}},
        {KV_EBUSY, "", {20, 40, 80, 160, 320, 500}},
        {KV_EBUSY, "70 ms: too much", {70, 70, 70, 70, 70, 70}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(NODE1, 9000);
        get();
        EXPECT(GET(1));
        for (size_t k = 0; k < KV_ARRAY_COUNT(rows[i].ms); k++) {
            fx_reply_error(1, rows[i].error, rows[i].text);
            if (rows[i].ms[k] == 0) {
                EXPECT(GET(1));
            } else {
                AFTER(rows[i].ms[k], GET(1));
            }
        }
    }
}

static void backoff_stays_within_the_deadline(void **state)
{
    (void)state;
    client_make(NODE1, 20);
    get();
    fx_reply_error(1, KV_EBUSY, "later");
    EXPECT(GET(1) "get: BUSY \"kv.get \"k\": BUSY: later (" NODE1 ")\"\n");
    client_make(NODE1, 21);
    get();
    fx_reply_error(1, KV_EBUSY, "later");
    EXPECT(GET(1));
    AFTER(20, GET(1));
    client_make(NODE1, 300);
    get();
    fx_reply_error(1, KV_EBUSY, "300 ms: too much");
    EXPECT(GET(1));
    AFTER(150, GET(1));
    client_make(NODE1, 30); /* An unknown outcome is retried until the deadline. */
    put();
    fx_reply_error(1, KV_EUNKNOWN, "perhaps");
    fx_reply_error(1, KV_EBUSY, "later");
    EXPECT(PUT(1) PUT(1));
    AFTER(15, PUT(1));
    client_make(NODE1, 1000); /* A retry now could only end with an unknown outcome. */
    put();
    fx_advance(100);
    send_heartbeat(1);
    fx_advance(850);
    fx_clear_trace();
    fx_reply_error(1, KV_ENOLEADER, "none");
    EXPECT("put: NO_LEADER \"kv.put \"k\": NO_LEADER: none (" NODE1
           "); it was not applied: try again\"\n");
}

/* ---- the map ---- */

static void router_make(const char *endpoints)
{
    struct kv_options options = fx_options(endpoints);

    options.routing = KV_ROUTE_LEADER;
    options.sessions = KV_SESSIONS_ON;
    fx_new_client(&options);
    fx.client->cursor = 0;
    get();
    fx_reply_get(1, NULL, 0);
    EXPECT(GET(1) "1< cluster.map\nget: OK\n");
}

static void map_requests_back_off(void **state)
{
    static const uint64_t tops[] = {200, 400, 800, 1600, 3200, 5000, 5000, 100, 200};

    (void)state;
    router_make(NODE1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(tops); i++) {
        struct prng prng = fx.client->prng;
        uint64_t ms = prng_between(&prng, 50, tops[i]);

        if (tops[i] == 100) {
            fx_reply_map(1, 1, "1");
            kv_route_suspect(fx.client, fx.client->conns[0]);
        } else {
            fx_reply_error(1, KV_EDENIED, "no");
        }
        fx_advance(ms - 1);
        kv_route_refresh(fx.client);
        EXPECT("");
        fx_advance(1);
        kv_route_refresh(fx.client);
        EXPECT("1< cluster.map\n");
    }
}

static void send_leader(uint32_t node, uint32_t leader, uint64_t term)
{
    rpc_leaders_begin(&fx.out, 2);
    rpc_leaders_add(&fx.out, &(struct rpc_leader){.group = 9, .node = 1, .term = 99});
    rpc_leaders_add(&fx.out, &(struct rpc_leader){1, leader, term});
    fx_send(node);
}

static void a_call_follows_a_new_leader_after_ten_milliseconds(void **state)
{
    struct kv_request stale = kv_get(kv_str("s"));

    (void)state;
    router_make(NODE1);
    fx_reply_map(1, 3, "123");
    all_open();
    stale.level = KV_LEVEL_STALE;
    fx_start("stale", stale);
    put();
    EXPECT("1< kv.get s stale\n" PUT(1));
    send_leader(2, 1, 4);
    send_leader(2, 3, 4); /* Not a newer term. */
    send_leader(2, 0, 9);
    fx_advance(20);
    send_leader(2, 3, 5);
    fx_advance(5);
    send_leader(2, 3, 6);
    AFTER(5, PUT(3));
    send_leader(1, 2, 7);
    AFTER(10, PUT(2));
    send_leader(1, 1, 8); /* The call has reached its limit of moves. */
    fx_advance(50);
    fx_reply_put(2);
    EXPECT("put: OK rev=6\n");
    get();
    EXPECT(GET(1));
}

static void a_cut_off_node_does_not_bring_back_an_old_leader(void **state)
{
    (void)state;
    router_make(NODE1);
    fx_reply_map(1, 3, "123");
    all_open();
    send_leader(2, 3, 5);
    fx_advance(100);
    fx.client->route.is_stale = fx.is_leaderless = true;
    kv_route_refresh(fx.client);
    fx_reply_map(1, 3, "123");
    send_leader(1, 1, 4);
    put();
    EXPECT("1< cluster.map\n" PUT(3));
}

static void a_call_does_not_return_to_a_leader_that_knows_none(void **state)
{
    (void)state;
    router_make(NODE1);
    fx_reply_map(1, 3, "123");
    all_open();
    get();
    for (uint32_t node = 1; node <= 3; node++) {
        fx_clear_trace();
        assert_int_not_equal(fx.nodes[node].pending_count, 0);
        fx_reply_error(node, KV_ENOLEADER, "lost contact");
        fx_advance(100);
    }
    fx_clear_trace();
}

static void a_notification_that_confirms_the_map_moves_no_call(void **state)
{
    (void)state;
    router_make(NODE1);
    fx.nodes[2].connect_result = FX_HANGS;
    fx_reply_map(1, 3, "213");
    get();
    send_leader(1, 2, 5);
    fx_advance(50);
    EXPECT(GET(1));
}

static void a_call_waits_briefly_for_a_node_that_it_has_not_asked(void **state)
{
    (void)state;
    for (int is_silent = 0; is_silent < 2; is_silent++) {
        router_make(NODE1);
        fx.nodes[2].connect_result = FX_HANGS;
        fx_reply_map(1, 3, "123");
        get();
        fx_advance(1);
        if (!is_silent) {
            send_heartbeat(1);
        }
        fx_advance(FX_DEADLINE_MS / 3 + 20);
        assert_non_null(strstr(fx.trace.text, GET(3)));
        fx_clear_trace();
    }
}

static void calls_without_a_leader_leave_room_for_others(void **state)
{
    (void)state;
    router_make(NODE1);
    fx.is_leaderless = true;
    fx_reply_map(1, 1, "1");
    fx.traces_nothing = fx.nodes[1].is_stalled = true;
    for (uint32_t i = 0; i < 2 * CONN_INFLIGHT_MAX; i++) {
        get();
    }
    fx_advance(200);
    assert_int_equal(fx.client->conns[0]->calls_count, 768);
    fx_start("release", kv_lock_release(kv_str("l"), 7));
    assert_int_equal(fx.client->conns[0]->calls_count, 769);
    fx_free_client();
}

static void an_arriving_response_is_not_left_for_a_new_leader(void **state)
{
    (void)state;
    router_make(NODE1);
    fx_reply_map(1, 3, "123");
    all_open();
    get();
    EXPECT(GET(1));
    send_leader(2, 3, 5);
    fx_deliver(1, kv_bytes_str("\x94\x01"), 0);
    fx_advance(50);
    EXPECT("");
}

static void an_unsent_call_follows_a_new_leader(void **state)
{
    (void)state;
    router_make(NODE1);
    fx_reply_map(1, 3, "123");
    all_open();
    fx.nodes[1].write_bytes_max = 3;
    put();
    fx_advance(1);
    get();
    send_leader(2, 3, 5);
    fx_advance(9);
    EXPECT("");
    fx_advance(1);
    assert_int_equal(fx.nodes[3].pending_count, 2);
}

static void send_hello_as(uint32_t at, uint32_t node, uint64_t cluster)
{
    struct rpc_hello hello = fx_hello(node);
    const struct rpc_at from = fx_at(node);

    hello.cluster = cluster;
    rpc_reply_hello(&fx.out, fx_pop_request(at), &from, &hello);
    fx_clear_trace();
    fx_send(at);
}

static void expect_why(uint32_t place, const char *why)
{
    struct kv_endpoint e[3];

    assert_int_equal(kv_endpoints(fx.client, e, 3), 3);
    assert_string_equal(e[place].why, why);
    fx_advance(1000);
    all_open();
}

static void an_address_of_the_map_must_lead_to_its_node(void **state)
{
    (void)state;
    router_make(NODE1);
    fx.nodes[2].has_manual_hello = true;
    fx_reply_map(1, 3, "213");
    get();
    fx_reply_get(1, NULL, 0); /* Meanwhile another node forwards. */
    send_hello_as(2, 2, 0xd2);
    expect_why(
        1, "this node belongs to another cluster (00000000000000d2) than the one this "
           "client first connected to (00000000000000c1)");
    send_hello_as(2, 3, FX_CLUSTER);
    expect_why(
        1,
        "node 3 responded, but the cluster map has a different node at this address");
    send_hello_as(2, 2, FX_CLUSTER);
    expect_why(1, "");
}

static void a_node_is_asked_at_the_endpoint_that_leads_to_it(void **state)
{
    struct kv_endpoint e[4];

    (void)state;
    router_make(NODE1 ",127.0.0.1:7005");
    fx.nodes[5].has_manual_hello = true;
    fx_reply_map(1, 2, "21");
    assert_int_equal(kv_endpoints(fx.client, e, 4), 3);
    send_hello_as(5, 2, FX_CLUSTER);
    assert_int_equal(kv_endpoints(fx.client, e, 4), 2);
    put();
    EXPECT(PUT(5));
}

static void follows_leader_hints(void **state)
{
    (void)state;
    client_make(ALL, 9000);
    put();
    fx_reply_error(1, KV_ENOTLEADER, NODE3 " leads");
    fx_reply_error(3, KV_ENOTLEADER, "127.0.0.2:7002");
    fx_reply_error(1, KV_ENOTLEADER, NODE2);
    EXPECT(PUT(1) PUT(3) PUT(1) PUT(2));
}

/* ---- copies ---- */

static void reads(uint32_t count, uint32_t each_ms)
{
    for (uint32_t i = 0; i < count; i++) {
        get();
        fx_advance(each_ms);
        fx_reply_get(1, NULL, 0);
        EXPECT(GET(1) "get: OK\n");
    }
}

static void on_sendings(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    (void)ctx;
    TRACE("%s after %u from %s\n", kv_errname(r->error), r->sendings, r->endpoint);
}

static void hedged_begin(uint32_t after_ms)
{
    assert_int_equal(kv_start(fx.client, kv_get(kv_str("k")), on_sendings, NULL), 0);
    EXPECT(GET(1));
    AFTER(after_ms, GET(2));
}

static void twenty_reads_earn_a_hedge_and_the_first_answer_counts(void **state)
{
    struct kv_options options = fx_options(TWO);

    (void)state;
    options.hedge_ms = 50;
    fx_new_client(&options);
    all_open();
    reads(20, 60);
    hedged_begin(50);
    fx_reply_get(2, NULL, 0);
    fx_reply_get(1, NULL, 0);
    EXPECT("OK after 2 from " NODE2 "\n");
    reads(19, 60);
    hedged_begin(50);
    fx_reply_get(1, NULL, 0);
    fx_reply_get(2, NULL, 0);
    EXPECT("OK after 2 from " NODE1 "\n");
    reads(19, 60);
    hedged_begin(50);
    fx_reply_error(2, KV_EBUSY, "later");
    fx_advance(2000);
    fx_reply_get(1, NULL, 0);
    EXPECT("OK after 2 from " NODE1 "\n");

    options.hedge_ms = KV_HEDGE_AUTO;
    fx_new_client(&options);
    all_open();
    reads(32, 0);
    hedged_begin(2);
}

static void a_node_that_fails_is_avoided_until_a_probe_succeeds(void **state)
{
    struct kv_options options = fx_options(TWO);
    struct kv_endpoint e;

    (void)state;
    options.log = fx_on_log;
    fx_new_client(&options);
    all_open();
    for (int i = 0; i < 5; i++) {
        get();
        fx_reply_error(1, KV_EUNKNOWN, "cut off");
        fx_reply_get(2, NULL, 0);
        EXPECT(i < 4 ? GET(1) GET(2) "get: OK\n"
                     : GET(1) "info: avoiding " NODE1
                              ": UNKNOWN: cut off\n" GET(2) "get: OK\n");
    }
    fx_advance(499);
    get();
    fx_reply_get(2, NULL, 0);
    EXPECT(GET(2) "get: OK\n");
    fx_advance(1);
    get();
    fx_reply_get(2, NULL, 0);
    EXPECT(GET(2) "get: OK\n" GET(1));
    (void)kv_endpoints(fx.client, &e, 1);
    assert_int_equal(e.state, KV_ENDPOINT_PROBED);
    assert_true(e.calls == 5 && e.failures == 5 && e.since_ms == 500);
    fx_advance(2009); /* The reply may be unread at the probe's deadline. */
    fx_reply_get(1, NULL, 0);
    EXPECT("info: " NODE1 " is serving again\n");
    reads(1, 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(server_deadline_is_5_percent_or_100_ms_earlier),
        WITH_FAKE_UV(only_silence_until_the_deadline_closes_a_connection),
        WITH_FAKE_UV(many_calls_keep_their_own_deadlines),
        WITH_FAKE_UV(read_fails_over_after_each_third_of_its_deadline),
        WITH_FAKE_UV(the_next_call_avoids_two_silent_nodes),
        WITH_FAKE_UV(a_client_without_retries_avoids_silent_nodes_too),
        WITH_FAKE_UV(the_outcome_is_that_of_all_overlapping_sendings),
        WITH_FAKE_UV(a_duplicate_without_values_waits_for_the_original),
        WITH_FAKE_UV(a_grant_as_old_as_its_ttl_is_requested_again),
        WITH_FAKE_UV(a_write_reaches_each_of_five_endpoints),
        WITH_FAKE_UV(a_short_call_takes_the_first_connection),
        WITH_FAKE_UV(reconnects_to_a_balancer_whose_node_serves_nothing),
        WITH_FAKE_UV(keeps_a_balancer_whose_node_serves_other_calls),
        WITH_FAKE_UV(calls_leave_a_node_that_talks_but_does_not_answer),
        WITH_FAKE_UV(reconnects_to_the_only_node_after_an_idle_second),
        WITH_FAKE_UV(unsent_requests_fail_over_too),
        WITH_FAKE_UV(unsent_requests_leave_a_silent_node_by_themselves),
        WITH_FAKE_UV(unsent_requests_leave_a_shared_connection_that_is_blocked),
        WITH_FAKE_UV(each_error_has_its_backoff),
        WITH_FAKE_UV(backoff_stays_within_the_deadline),
        WITH_FAKE_UV(map_requests_back_off),
        WITH_FAKE_UV(a_call_follows_a_new_leader_after_ten_milliseconds),
        WITH_FAKE_UV(a_cut_off_node_does_not_bring_back_an_old_leader),
        WITH_FAKE_UV(a_call_does_not_return_to_a_leader_that_knows_none),
        WITH_FAKE_UV(a_notification_that_confirms_the_map_moves_no_call),
        WITH_FAKE_UV(a_call_waits_briefly_for_a_node_that_it_has_not_asked),
        WITH_FAKE_UV(calls_without_a_leader_leave_room_for_others),
        WITH_FAKE_UV(an_arriving_response_is_not_left_for_a_new_leader),
        WITH_FAKE_UV(an_unsent_call_follows_a_new_leader),
        WITH_FAKE_UV(an_address_of_the_map_must_lead_to_its_node),
        WITH_FAKE_UV(a_node_is_asked_at_the_endpoint_that_leads_to_it),
        WITH_FAKE_UV(follows_leader_hints),
        WITH_FAKE_UV(twenty_reads_earn_a_hedge_and_the_first_answer_counts),
        WITH_FAKE_UV(a_node_that_fails_is_avoided_until_a_probe_succeeds),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/call_failover", tests, NULL, NULL);
}
