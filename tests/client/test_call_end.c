/* tests/client/test_call_end.c - the order in which calls complete, and their error
 * texts. */
#include "common/base/prng.h"
#include "tests/lib/fake_server_fixture.h"

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

/* ---- many deadlines ---- */

enum {
    MANY = 300,
};

struct order;

/* A call whose deadline lies between two times: kv_start() read the clock meanwhile. */
struct timed {
    struct order *order;
    uint64_t earliest, latest;
};

struct order {
    struct timed timed[MANY];
    uint32_t ended;
    uint64_t latest_earliest; /* Of those that have ended. */
    uint32_t answered;
};

static void on_timed(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct timed *t = ctx;

    (void)client;
    t->order->ended++;
    if (r->error == 0) {
        t->order->answered++;
        return;
    }
    /* On a busy machine a deadline may pass before the call was sent. */
    assert_int_equal(r->error, r->sendings > 0 ? KV_ERR_UNKNOWN : KV_ERR_TIMEOUT);
    assert_true(uv_hrtime() / 1000000 >= t->earliest);
    /* No call completes after one whose deadline is certainly later. */
    assert_true(t->latest >= t->order->latest_earliest);
    if (t->earliest > t->order->latest_earliest) {
        t->order->latest_earliest = t->earliest;
    }
}

/* Some are answered, which takes them out from between the others. */
static void calls_end_in_the_order_of_their_deadlines(void **state)
{
    static struct order order;
    struct rig *rig = *state;
    struct prng prng;

    prng_init(&prng, 7);
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_SILENT,
                                                       .times = FAKE_FOREVER});
    for (int round = 0; round < 3; round++) {
        memset(&order, 0, sizeof order);
        for (size_t i = 0; i < MANY; i++) {
            struct timed *t = &order.timed[i];
            struct kv_request q = i % 3 == 0 ? kv_del(kv_str("k")) : put_request();

            t->order = &order;
            q.deadline_ms = 40 + (uint32_t)prng_below(&prng, 80);
            q.deadline_ms += i % 3 == 0 ? 2000 : 0;
            t->earliest = uv_hrtime() / 1000000 + q.deadline_ms;
            assert_int_equal(kv_start(rig->client, q, on_timed, t), 0);
            t->latest = uv_hrtime() / 1000000 + q.deadline_ms;
        }
        while (order.ended < MANY) {
            (void)uv_run(&rig->loop, UV_RUN_ONCE);
        }
        assert_int_equal(order.answered, MANY / 3);
    }
}

/* ---- how many ---- */

/* The writes of one key wait for their numbers, and so for no connection. */
static void a_client_has_at_most_8192_calls(void **state)
{
    static struct probe ended;
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    options.sessions = KV_SESSIONS_ON;
    rig_client(rig, &options);
    for (int i = 0; i < 8192; i++) {
        assert_int_equal(kv_start(rig->client, put_request(), probe_on_done, &ended),
                         0);
    }
    assert_int_equal(kv_start(rig->client, put_request(), probe_on_done, &ended),
                     KV_ERR_BUSY);
    assert_string_equal(kv_last_error(rig->client), "BUSY: too many calls in flight");
    assert_int_equal(kv_calls_count(rig->client), 8192);
}

/* ---- what the server says ---- */

/* No server waits longer than a minute. Where the call may, it is asked again. */
static void server_timeout_fails_only_calls_within_its_limit(void **state)
{
    static const struct {
        uint32_t deadline_ms;
        int error;
    } rows[] = {{1000, KV_ERR_TIMEOUT}, {60000, KV_ERR_TIMEOUT}, {60200, 0}};
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request request = put_request();
        struct probe p;

        request.deadline_ms = rows[i].deadline_ms;
        fake_server_script(
            rig->server, (struct fake_step){.action = FAKE_ERROR, .code = KV_ETIMEOUT});
        p = rig_call(rig, request);
        assert_int_equal(p.error, rows[i].error);
        assert_int_equal(p.sendings, p.error == 0 ? 2 : 1);
    }
}

/* ---- texts ---- */

static void expect_text(struct rig *rig, struct kv_request request, const char *format)
{
    struct probe p = rig_call(rig, request);
    char want[1024];

    (void)snprintf(want, sizeof want, format, fake_server_endpoint(rig->server));
    assert_string_equal(p.text, want);
    assert_string_equal(kv_last_error(rig->client), want);
}

static void error_text_has_request_node_cause_and_remedy(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_request put = put_request(), get = get_request();
    struct kv_request lock = kv_lock(kv_str("l"), kv_str("me"));
    static const struct {
        int code;
        const char *format;
    } rows[] = {
        {KV_EBUSY, "kv.put \"k\": BUSY: why (%s); it was not applied: try again"},
        {KV_ENOLEADER,
         "kv.put \"k\": NO_LEADER: why (%s); it was not applied: try again"},
        {KV_ETIMEOUT, "kv.put \"k\": TIMEOUT: why (%s); it was not applied: try again"},
        {KV_EFENCED, "kv.put \"k\": FENCED: why (%s)"},
        {KV_EUNKNOWN, "kv.put \"k\": UNKNOWN: why (%s); it may or may not have been "
                      "applied: read before you write again"},
    };

    options.retries = 0;
    rig_client(rig, &options);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                           .code = rows[i].code,
                                                           .text = "why"});
        expect_text(rig, put, rows[i].format);
    }
    fake_server_script(rig->server,
                       (struct fake_step){.action = FAKE_ERROR,
                                          .code = KV_ENOLEADER,
                                          .text = "why; see: kvctl check"});
    expect_text(rig, put, "kv.put \"k\": NO_LEADER: why (%s); see: kvctl check");
    fake_server_script(rig->server,
                       (struct fake_step){.action = FAKE_ERROR, .code = KV_EBUSY});
    expect_text(
        rig, get,
        "kv.get \"k\": BUSY: too many requests are in flight on the server or in this "
        "client (%s)");
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP});
    expect_text(
        rig, put,
        "kv.put \"k\": CLOSED: the server closed the connection (%s); it may or "
        "may not have been applied: read before you write again");
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP});
    expect_text(
        rig, lock,
        "lock.acquire \"l\": UNKNOWN: the server closed the connection (%s); the lock "
        "may have been acquired, and then expires with its lease");
    assert_int_equal(rig_call(rig, get).error, 0); /* It is connected again. */
    fake_server_script(rig->server,
                       (struct fake_step){.action = FAKE_SILENT, .times = 2});
    put.deadline_ms = get.deadline_ms = 40;
    expect_text(
        rig, put,
        "kv.put \"k\": UNKNOWN: no response within the deadline of 40 ms (%s); it may "
        "or may not have been applied: read before you write again");
    expect_text(rig, get,
                "kv.get \"k\": TIMEOUT: no response within the deadline of 40 ms (%s)");
    fake_server_script(rig->server, (struct fake_step){.method = RPC_HELLO,
                                                       .action = FAKE_SILENT,
                                                       .times = FAKE_FOREVER});
    rig_client(rig, &options);
    expect_text(
        rig, put,
        "kv.put \"k\": TIMEOUT: not connected within the deadline of 40 ms (%s); "
        "it was not applied: try again");
    options.connect_ms = 30;
    rig_client(rig, &options);
    put.deadline_ms = 0;
    expect_text(
        rig, put,
        "kv.put \"k\": CONNECT: no response to hello within 30 ms (%s); check that the "
        "cluster is running and the endpoints are correct");
}

/* An outcome reported by a node takes precedence over a later timeout. */
static void keeps_the_last_reported_outcome(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_request put = put_request();

    options.sessions = KV_SESSIONS_ON;
    rig_client(rig, &options);
    assert_int_equal(rig_call(rig, put).error, 0); /* It has a session from now on. */
    /* The refusal of a retry does not describe the call. */
    fake_server_script(rig->server,
                       (struct fake_step){.action = FAKE_ERROR, .code = KV_EUNKNOWN});
    fake_server_script(
        rig->server, (struct fake_step){.action = FAKE_ERROR,
                                        .code = KV_ENOSPACE,
                                        .text = "why; nothing was changed; try again"});
    expect_text(rig, put,
                "kv.put \"k\": UNKNOWN: why (%s); it may or may not have been applied: "
                "read before you write again");
    put.deadline_ms = 1000;
    fake_server_script(
        rig->server,
        (struct fake_step){.action = FAKE_ERROR, .code = KV_EUNKNOWN, .text = "why"});
    fake_server_script(
        rig->server, (struct fake_step){.action = FAKE_SILENT, .times = FAKE_FOREVER});
    expect_text(rig, put,
                "kv.put \"k\": UNKNOWN: why (%s); it may or may not have been applied: "
                "read before you write again");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(calls_end_in_the_order_of_their_deadlines),
        WITH_RIG(a_client_has_at_most_8192_calls),
        WITH_RIG(server_timeout_fails_only_calls_within_its_limit),
        WITH_RIG(error_text_has_request_node_cause_and_remedy),
        WITH_RIG(keeps_the_last_reported_outcome),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/call_end", tests, NULL, NULL);
}
