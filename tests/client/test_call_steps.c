/* tests/client/test_call_steps.c - where a call goes and when, to the ms. */
#include "tests/client/stage_map.h"

#define TWO NODE1 "," NODE2
#define ALL NODE1 "," NODE2 "," NODE3
#define SILENT(ms, at)                                                            \
    "get: TIMEOUT \"kv.get \"k\": TIMEOUT: no answer within the deadline of " #ms \
    " ms (" at ")\"\n"
#define GET(node) #node "< kv.get k\n"
#define PUT(node) #node "< kv.put k v\n"

static void client_make(const char *endpoints, uint32_t deadline_ms)
{
    struct kv_options options = stage_options(endpoints);

    options.deadline_ms = deadline_ms;
    options.sessions = KV_SESSIONS_ON;
    stage_client(&options);
}

static void get(void)
{
    stage_start("get", kv_get(kv_str("k")));
}

static void put(void)
{
    stage_start("put", kv_put(kv_str("k"), kv_str("v")));
}

/* A sign of life that answers nothing. */
static void say_something(uint32_t node)
{
    buf_append(&stage.b, "\x93\x02\xa1x\x90", 5);
    stage_send(node);
}

static void all_open(void)
{
    for (uint32_t i = 0; i < stage.client->conns_count; i++) {
        kv_conn_wake(stage.client->conns[i]);
    }
    stage_forget();
}

/* ---- deadlines ---- */

static void the_server_gets_a_twentieth_less_and_100_ms_at_most(void **state)
{
    static const uint32_t rows[][2] = {{1, 1},       {19, 19},     {20, 19},
                                       {1999, 1900}, {2000, 1900}, {2020, 1920}};
    char line[64];

    (void)state;
    stage.shows_deadlines = true;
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
    stage.shows_sockets = true;
    stage_pass(1);
    say_something(1);
    AFTER(899, SILENT(900, NODE1));
    (void)kv_endpoints(stage.client, &e, 1);
    assert_int_equal(e.failures, 0);
    say_something(1);
    get();
    EXPECT(GET(1));
    AFTER(900, "1 closed\n" SILENT(900, NODE1));
    stage_pass(7);
    (void)kv_endpoints(stage.client, &e, 1);
    assert_true(e.calls == 1 && e.failures == 1 && e.since_ms == 7 && e.node == 1);
    assert_int_equal(e.state, KV_ENDPOINT_FAILING);
    assert_string_equal(e.why, "no answer in time");
    stage.shows_sockets = false;
    client_make(NODE1, 300);
    stage.nodes[1].dialled = STAGE_HANGS;
    get();
    AFTER(300,
          "get: TIMEOUT \"kv.get \"k\": TIMEOUT: not connected within the deadline "
          "of 300 ms (" NODE1 ")\"\n");
}

/* Those in the middle are answered; the others end, each at its own time. */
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
        stage_start("get", request);
    }
    stage_pass(1);
    for (uint32_t i = 0; i < 20; i++) {
        say_got(1, NULL, 0);
    }
    stage.shows_nothing = true;
    for (uint32_t ms = 2; ms < 230; ms++) {
        size_t left = 0;

        stage_pass(1);
        for (uint32_t i = 20; i < CALLS; i++) {
            left += 100 + 2 * (i * 37 % CALLS) > ms;
        }
        assert_int_equal(kv_calls_count(stage.client), left);
    }
}

/* ---- leaving a node ---- */

static void a_read_leaves_a_silent_node_once_after_a_third(void **state)
{
    static const struct {
        uint32_t deadline_ms, after_ms;
        const char *end;
    } rows[] = {
        {9000, 3000, SILENT(9000, NODE2)},
        {303, 101, SILENT(303, NODE2)},
        {250, 100, SILENT(250, NODE2)},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        client_make(ALL, rows[i].deadline_ms);
        get();
        EXPECT(GET(1));
        AFTER(rows[i].after_ms, GET(2));
        assert_null(stage.nodes[1].tcp);
        AFTER(rows[i].deadline_ms - rows[i].after_ms, rows[i].end);
    }
}

static void a_node_that_talks_keeps_reads_but_not_writes(void **state)
{
    (void)state;
    client_make(TWO, 9002);
    all_open();
    get();
    put();
    EXPECT(GET(1) PUT(1));
    stage_pass(1);
    say_something(1);
    AFTER(2999, PUT(2));
    stage_pass(1);
    say_something(2);
    AFTER(2999, PUT(1));
    stage_pass(3001);
    EXPECT("");
    say_got(1, NULL, 0);
    EXPECT("get: OK\n");
    AFTER(1, "put: UNKNOWN unknown \"kv.put \"k\": UNKNOWN: no answer within the "
             "deadline of 9002 ms (" NODE1 "); it may or may not have been applied: "
             "read before you write again\"\n");
}

static void the_only_node_is_dialled_anew_if_it_was_idle_for_a_second(void **state)
{
    (void)state;
    client_make(NODE1, 900);
    all_open();
    stage_pass(999);
    get();
    EXPECT(GET(1));
    AFTER(900, SILENT(900, NODE1));
    all_open();
    stage_pass(1000);
    get();
    EXPECT(GET(1));
    AFTER(300, GET(1));
    stage_pass(1000);
    all_open();
    stage_pass(1000);
    put();
    EXPECT(PUT(1));
    stage_pass(1);
    say_something(1);
    stage_pass(898);
    EXPECT("");
}

static void what_was_not_written_yet_leaves_a_silent_node_too(void **state)
{
    (void)state;
    client_make(TWO, 900);
    all_open();
    stage.nodes[1].takes = 3;
    get();
    stage_pass(200);
    put();
    stage_pass(99);
    EXPECT("");
    stage_pass(1);
    assert_int_equal(stage.nodes[2].asked_count, 2);
    assert_null(stage.nodes[1].tcp);
}

/* ---- pauses ---- */

static void each_error_has_its_pauses(void **state)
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
            say_error(1, rows[i].error, rows[i].text);
            if (rows[i].ms[k] == 0) {
                EXPECT(GET(1));
            } else {
                AFTER(rows[i].ms[k], GET(1));
            }
        }
    }
}

static void no_pause_reaches_the_deadline(void **state)
{
    (void)state;
    client_make(NODE1, 20);
    get();
    say_error(1, KV_EBUSY, "later");
    EXPECT(GET(1) "get: BUSY \"kv.get \"k\": BUSY: later (" NODE1 ")\"\n");
    client_make(NODE1, 21);
    get();
    say_error(1, KV_EBUSY, "later");
    EXPECT(GET(1));
    AFTER(20, GET(1));
    client_make(NODE1, 300);
    get();
    say_error(1, KV_EBUSY, "300 ms: too much");
    EXPECT(GET(1));
    AFTER(150, GET(1));
    client_make(NODE1, 30); /* Who does not know what he did asks while he can. */
    put();
    say_error(1, KV_EUNKNOWN, "perhaps");
    say_error(1, KV_EBUSY, "later");
    EXPECT(PUT(1) PUT(1));
    AFTER(15, PUT(1));
}

/* ---- the map ---- */

static void router_make(const char *endpoints)
{
    struct kv_options options = stage_options(endpoints);

    options.routing = KV_ROUTE_LEADER;
    options.sessions = KV_SESSIONS_ON;
    stage_client(&options);
    stage.client->cursor = 0;
    get();
    say_got(1, NULL, 0);
    EXPECT(GET(1) "1< cluster.map\nget: OK\n");
}

static void a_map_that_does_not_come_is_asked_for_less_and_less(void **state)
{
    static const uint64_t tops[] = {200, 400, 800, 1600, 3200, 5000, 5000, 100, 200};

    (void)state;
    router_make(NODE1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(tops); i++) {
        struct prng prng = stage.client->prng;
        uint64_t ms = prng_between(&prng, 50, tops[i]);

        if (tops[i] == 100) {
            say_map(1, 1, "1");
            kv_route_suspect(stage.client, stage.client->conns[0]);
        } else {
            say_error(1, KV_EDENIED, "no");
        }
        stage_pass(ms - 1);
        kv_route_refresh(stage.client);
        EXPECT("");
        stage_pass(1);
        kv_route_refresh(stage.client);
        EXPECT("1< cluster.map\n");
    }
}

static void say_leader(uint32_t node, uint32_t leader, uint64_t term)
{
    rpc_leaders_begin(&stage.b, 2);
    rpc_leaders_add(&stage.b, &(struct rpc_leader){.group = 9, .node = 1, .term = 99});
    rpc_leaders_add(&stage.b, &(struct rpc_leader){1, leader, term});
    stage_send(node);
}

static void a_call_follows_a_new_leader_after_ten_milliseconds(void **state)
{
    struct kv_request stale = kv_get(kv_str("s"));

    (void)state;
    router_make(NODE1);
    say_map(1, 3, "123");
    all_open();
    stale.level = KV_LEVEL_STALE;
    stage_start("stale", stale);
    put();
    EXPECT("1< kv.get s stale\n" PUT(1));
    say_leader(2, 1, 4);
    say_leader(2, 3, 4); /* No news. */
    say_leader(2, 0, 9);
    stage_pass(20);
    say_leader(2, 3, 5);
    stage_pass(5);
    say_leader(2, 3, 6);
    AFTER(5, PUT(3));
    say_leader(1, 2, 7);
    AFTER(10, PUT(2));
    say_leader(1, 1, 8); /* It has moved often enough. */
    stage_pass(50);
    say_put(2);
    EXPECT("put: OK rev=6\n");
    get();
    EXPECT(GET(1));
}

static void say_hello_as(uint32_t at, uint32_t node, uint64_t cluster)
{
    struct rpc_hello hello = stage_hello(node);
    const struct rpc_at from = stage_at(node);

    hello.cluster = cluster;
    rpc_reply_hello(&stage.b, stage_asked(at), &from, &hello);
    stage_forget();
    stage_send(at);
}

static void expect_why(uint32_t place, const char *why)
{
    struct kv_endpoint e[3];

    assert_int_equal(kv_endpoints(stage.client, e, 3), 3);
    assert_string_equal(e[place].why, why);
    stage_pass(1000);
    all_open();
}

static void an_address_of_the_map_must_lead_to_its_node(void **state)
{
    (void)state;
    router_make(NODE1);
    stage.nodes[2].is_mute = true;
    say_map(1, 3, "213");
    get();
    say_got(1, NULL, 0); /* Meanwhile another node forwards. */
    say_hello_as(2, 2, 0xd2);
    expect_why(1,
               "this node belongs to another cluster (00000000000000d2) than the one "
               "that this client began with (00000000000000c1)");
    say_hello_as(2, 3, STAGE_CLUSTER);
    expect_why(1, "node 3 answers there, the cluster has another one there");
    say_hello_as(2, 2, STAGE_CLUSTER);
    expect_why(1, "");
}

static void a_node_is_asked_at_the_endpoint_that_leads_to_it(void **state)
{
    struct kv_endpoint e[4];

    (void)state;
    router_make(NODE1 ",127.0.0.1:7005");
    stage.nodes[5].is_mute = true;
    say_map(1, 2, "21");
    assert_int_equal(kv_endpoints(stage.client, e, 4), 3);
    say_hello_as(5, 2, STAGE_CLUSTER);
    assert_int_equal(kv_endpoints(stage.client, e, 4), 2);
    put();
    EXPECT(PUT(5));
}

static void a_node_that_is_named_is_asked_next(void **state)
{
    (void)state;
    client_make(ALL, 9000);
    put();
    say_error(1, KV_ENOTLEADER, NODE3 " leads");
    say_error(3, KV_ENOTLEADER, "127.0.0.2:7002");
    say_error(1, KV_ENOTLEADER, NODE2);
    EXPECT(PUT(1) PUT(3) PUT(1) PUT(2));
}

/* ---- copies ---- */

static void reads(uint32_t count, uint32_t each_ms)
{
    for (uint32_t i = 0; i < count; i++) {
        get();
        stage_pass(each_ms);
        say_got(1, NULL, 0);
        EXPECT(GET(1) "get: OK\n");
    }
}

static void on_sendings(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    (void)ctx;
    SAY("%s after %u from %s\n", kv_errname(r->error), r->sendings, r->endpoint);
}

static void hedged_begin(uint32_t after_ms)
{
    assert_int_equal(kv_start(stage.client, kv_get(kv_str("k")), on_sendings, NULL), 0);
    EXPECT(GET(1));
    AFTER(after_ms, GET(2));
}

static void twenty_reads_earn_a_hedge_and_the_first_answer_counts(void **state)
{
    struct kv_options options = stage_options(TWO);

    (void)state;
    options.hedge_ms = 50;
    stage_client(&options);
    all_open();
    reads(20, 60);
    hedged_begin(50);
    say_got(2, NULL, 0);
    say_got(1, NULL, 0);
    EXPECT("OK after 2 from " NODE2 "\n");
    reads(19, 60);
    hedged_begin(50);
    say_got(1, NULL, 0);
    say_got(2, NULL, 0);
    EXPECT("OK after 2 from " NODE1 "\n");
    reads(19, 60);
    hedged_begin(50);
    say_error(2, KV_EBUSY, "later");
    stage_pass(2000);
    say_got(1, NULL, 0);
    EXPECT("OK after 2 from " NODE1 "\n");

    options.hedge_ms = KV_HEDGE_AUTO;
    stage_client(&options);
    all_open();
    reads(32, 0);
    hedged_begin(2);
}

static void a_node_that_fails_is_avoided_until_a_probe_succeeds(void **state)
{
    struct kv_options options = stage_options(TWO);
    struct kv_endpoint e;

    (void)state;
    options.log = stage_on_log;
    stage_client(&options);
    all_open();
    for (int i = 0; i < 5; i++) {
        get();
        say_error(1, KV_EUNKNOWN, "cut off");
        say_got(2, NULL, 0);
        EXPECT(i < 4 ? GET(1) GET(2) "get: OK\n"
                     : GET(1) "info: avoiding " NODE1
                              ": UNKNOWN: cut off\n" GET(2) "get: OK\n");
    }
    stage_pass(499);
    get();
    say_got(2, NULL, 0);
    EXPECT(GET(2) "get: OK\n");
    stage_pass(1);
    get();
    say_got(2, NULL, 0);
    EXPECT(GET(2) "get: OK\n" GET(1));
    (void)kv_endpoints(stage.client, &e, 1);
    assert_int_equal(e.state, KV_ENDPOINT_PROBED);
    assert_true(e.calls == 5 && e.failures == 5 && e.since_ms == 500);
    stage_pass(2009); /* Its answer may lie unread at its deadline. */
    say_got(1, NULL, 0);
    EXPECT("info: " NODE1 " serves again\n");
    reads(1, 0);
}

/* ---- what is refused before it is sent ---- */

static void users_have_their_sizes(void **state)
{
    static const char bytes[USER_ROW_BYTES_MAX + 1];
    static const char name[] = "INVALID: a user's name has 1 to 64 bytes";
    static const struct {
        size_t name, row;
        int error;
        const char *text;
    } rows[] = {
        {1, 0, 0, ""},
        {64, USER_ROW_BYTES_MAX, 0, ""},
        {0, 0, KV_ERR_INVALID, name},
        {1, USER_ROW_BYTES_MAX + 1, KV_ERR_TOO_LARGE,
         "TOO_LARGE: a user's row has more than 16 KiB"},
        {65, 0, KV_ERR_INVALID, name},
    };

    (void)state;
    stage.nodes[1].dialled = STAGE_HANGS;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request request =
            kv_user_set(kv_mem(bytes, rows[i].name), kv_mem(bytes, rows[i].row));

        assert_int_equal(kv_start(stage.client, request, stage_on_done, "set"),
                         rows[i].error);
        assert_string_equal(kv_last_error(stage.client), rows[i].text);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        STAGED(the_server_gets_a_twentieth_less_and_100_ms_at_most),
        STAGED(only_silence_until_the_deadline_closes_a_connection),
        STAGED(many_calls_keep_their_own_deadlines),
        STAGED(a_read_leaves_a_silent_node_once_after_a_third),
        STAGED(a_node_that_talks_keeps_reads_but_not_writes),
        STAGED(the_only_node_is_dialled_anew_if_it_was_idle_for_a_second),
        STAGED(what_was_not_written_yet_leaves_a_silent_node_too),
        STAGED(each_error_has_its_pauses),
        STAGED(no_pause_reaches_the_deadline),
        STAGED(a_map_that_does_not_come_is_asked_for_less_and_less),
        STAGED(a_call_follows_a_new_leader_after_ten_milliseconds),
        STAGED(an_address_of_the_map_must_lead_to_its_node),
        STAGED(a_node_is_asked_at_the_endpoint_that_leads_to_it),
        STAGED(a_node_that_is_named_is_asked_next),
        STAGED(twenty_reads_earn_a_hedge_and_the_first_answer_counts),
        STAGED(a_node_that_fails_is_avoided_until_a_probe_succeeds),
        STAGED(users_have_their_sizes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/call_steps", tests, NULL, NULL);
}
