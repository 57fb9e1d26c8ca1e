/* tests/client/test_cut_off.c - calls that cut-off nodes refuse, on a fake clock. */
#include "tests/lib/client_fixture.h"

#define ALL       NODE1 "," NODE2 "," NODE3
#define GET(node) #node "< kv.get k fail_fast=1\n"
#define PUT(node) #node "< kv.put k v fail_fast=1\n"
#define WHY       "1500 ms without a quorum: alone"

static void client_make(const char *endpoints, int32_t retries)
{
    struct kv_options options = fx_options(endpoints);

    fx.traces_fail_fast = true;
    options.deadline_ms = 3000;
    options.retries = retries;
    options.connect_rounds = 1;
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

static void refuse(uint32_t node)
{
    fx_reply_error(node, KV_ENOLEADER, WHY);
}

static void asks_only_with_a_choice(void **state)
{
    (void)state;
    client_make(ALL, 0);
    get();
    EXPECT("1< kv.get k\n");
    client_make(NODE1, KV_RETRIES_UNLIMITED);
    get();
    EXPECT("1< kv.get k\n");
    client_make(ALL, KV_RETRIES_UNLIMITED);
    get();
    EXPECT(GET(1));
}

/* The put has no session, and the client may retry only once. */
static void any_request_passes_two_cut_off_nodes_and_later_calls_skip_them(void **state)
{
    (void)state;
    client_make(ALL, 1);
    put();
    refuse(1);
    EXPECT(PUT(1));
    AFTER(10, PUT(2));
    refuse(2);
    EXPECT(PUT(3));
    fx_reply_put(3);
    EXPECT("put: OK rev=6\n");
    fx.client->cursor = 0;
    get();
    EXPECT(GET(3));
}

static void a_hanging_connection_does_not_delay_a_refused_call(void **state)
{
    (void)state;
    client_make(ALL, KV_RETRIES_UNLIMITED);
    fx.nodes[2].connect_result = FX_HANGS;
    get();
    refuse(1);
    EXPECT(GET(1));
    AFTER(10, GET(3));
}

/* If node 1 were dead, the client would keep that connection too. */
static void a_prompt_cut_off_node_does_not_end_a_slow_connection(void **state)
{
    (void)state;
    client_make(NODE1 "," NODE2, KV_RETRIES_UNLIMITED);
    kv_keep_slow_connections(fx.client, 3000);
    fx.nodes[2].has_manual_hello = true;
    get();
    refuse(1);
    fx_advance(500);
    fx_clear_trace();
    fx_advance(1500);
    assert_null(strstr(fx.trace.text, "2< hello"));
    fx_reply_hello(2);
    fx_advance(500);
    assert_non_null(strstr(fx.trace.text, GET(2)));
    fx_clear_trace();
}

static void a_healed_node_is_used_again(void **state)
{
    struct kv_endpoint e;

    (void)state;
    client_make(NODE1 "," NODE2, KV_RETRIES_UNLIMITED);
    get();
    refuse(1);
    fx_advance(500);
    (void)kv_endpoints(fx.client, &e, 1);
    assert_int_equal(e.state, KV_ENDPOINT_AVOIDED);
    assert_string_equal(e.why, "NO_LEADER: " WHY);
    fx_reply_get(2, NULL, 0);
    fx_reply_get(1, NULL, 0); /* The probe. */
    fx_clear_trace();
    (void)kv_endpoints(fx.client, &e, 1);
    assert_int_equal(e.state, KV_ENDPOINT_SERVING);
}

static void a_node_that_serves_other_groups_stays_in_use(void **state)
{
    struct kv_endpoint e;

    (void)state;
    client_make(ALL, KV_RETRIES_UNLIMITED);
    get();
    fx_reply_get(1, NULL, 0);
    get();
    refuse(1);
    fx_clear_trace();
    (void)kv_endpoints(fx.client, &e, 1);
    assert_int_equal(e.state, KV_ENDPOINT_SERVING);
}

/* Node 3 is down, which must neither end the call nor replace the nodes' text. */
static void asks_in_turn_with_backoff_until_the_deadline(void **state)
{
    static const uint32_t pauses_ms[] = {20, 40, 80, 160, 320, 500, 500, 500, 500};
    uint32_t left_ms = 3000 - 10;

    (void)state;
    client_make(ALL, 1);
    fx.nodes[3].connect_result = UV_ECONNREFUSED;
    put();
    refuse(1);
    EXPECT(PUT(1));
    AFTER(10, PUT(2));
    refuse(2);
    for (size_t i = 0; i < KV_ARRAY_COUNT(pauses_ms); i++) {
        AFTER(pauses_ms[i], i % 2 == 0 ? PUT(1) : PUT(2));
        refuse(1 + i % 2);
        left_ms -= pauses_ms[i];
    }
    AFTER(left_ms, "put: NO_LEADER \"kv.put \"k\": NO_LEADER: " WHY " (" NODE1
                   "); it was not applied: try again\"\n");
}

static void a_long_outage_gets_the_longest_backoff_at_once(void **state)
{
    (void)state;
    client_make(NODE1 "," NODE2, KV_RETRIES_UNLIMITED);
    get();
    refuse(1);
    fx_advance(10);
    refuse(2);
    fx_advance(20);
    fx_reply_error(1, KV_ENOLEADER, "10000 ms without a quorum: alone");
    fx_clear_trace();
    AFTER(500, GET(2));
}

static void a_minority_cannot_deny_a_login(void **state)
{
    (void)state;
    client_make(ALL ",127.0.0.1:7004,127.0.0.1:7005", KV_RETRIES_UNLIMITED);
    fx.nodes[1].has_manual_hello = fx.nodes[2].has_manual_hello = true;
    get();
    fx_reply_error(1, KV_EDENIED, "wrong user or secret");
    fx_reply_error(2, KV_EDENIED, "wrong user or secret");
    EXPECT("1< hello\n2< hello\n" GET(3));
}

static void tries_a_new_connection_to_a_balancer(void **state)
{
    struct kv_options options = fx_options(NODE3);

    (void)state;
    fx.traces_fail_fast = true;
    options.routing = KV_ROUTE_LEADER;
    fx_new_client(&options);
    fx.nodes[1].connect_result = FX_HANGS;
    fx.nodes[2].connect_result = FX_HANGS;
    kv_route_refresh(fx.client);
    fx_reply_map(3, 2, "12");
    put();
    refuse(3);
    fx_clear_trace();
    fx.second_node = 4;
    AFTER(20, PUT(4));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(asks_only_with_a_choice),
        WITH_FAKE_UV(any_request_passes_two_cut_off_nodes_and_later_calls_skip_them),
        WITH_FAKE_UV(a_hanging_connection_does_not_delay_a_refused_call),
        WITH_FAKE_UV(a_prompt_cut_off_node_does_not_end_a_slow_connection),
        WITH_FAKE_UV(a_healed_node_is_used_again),
        WITH_FAKE_UV(a_node_that_serves_other_groups_stays_in_use),
        WITH_FAKE_UV(asks_in_turn_with_backoff_until_the_deadline),
        WITH_FAKE_UV(a_long_outage_gets_the_longest_backoff_at_once),
        WITH_FAKE_UV(a_minority_cannot_deny_a_login),
        WITH_FAKE_UV(tries_a_new_connection_to_a_balancer),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/cut_off", tests, NULL, NULL);
}
