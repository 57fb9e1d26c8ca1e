/* tests/client/test_conn_faults.c - connection setup, DNS lookups, partial I/O and
 * their failures, on a fake libuv. */
#include "client/auth.h"
#include "common/base/step_size.h"
#include "tests/lib/client_fixture.h"

#define NAME      "db.invalid:7001"
#define LOOKUP    "lookup of db.invalid, port 7001\n"
#define DIALLED   "1 dialled at 127.0.0.1\n"
#define CONNECTED "1< hello\ninfo: connected to " NODE1 "\n"
#define FAILED(at, word, why)                                                     \
    "warn: " at ": " why "\nget: " word " \"kv.get \"k\": " word ": " why " (" at \
    ")\"\n"
#define NO_CONNECTION(at, why)                                                      \
    "warn: " at ": " why "\nget: CONNECT \"kv.get \"k\": CONNECT: " why " (" at ")" \
    "; check that the cluster is running and the endpoints are correct"             \
    "\"\n"
#define UNKNOWN(word, why)                                                         \
    "put: " word " unknown \"kv.put \"k\": " word ": " why " (" NODE1 "); it may " \
    "or may not have been applied: read before you write again\"\n"
#define UNSENT(why)                                                          \
    "later: CLOSED \"kv.put \"k\": CLOSED: " why " (" NODE1 "); it was not " \
    "applied: try again\"\n"

static struct fx_node *const node = &fx.nodes[1];
static char big[KV_VALUE_BYTES_MAX];

static void client_make(const char *endpoints, int32_t retries)
{
    struct kv_options options = fx_options(endpoints);

    options.retries = retries;
    options.log = fx_on_log;
    options.deadline_ms = 60000;
    fx_new_client(&options);
    fx.traces_sockets = true;
}

static void get(void)
{
    fx_start("get", kv_get(kv_str("k")));
    /* No callback before kv_start() returns. */
    assert_null(strstr(fx.trace.text, "get:"));
}

static void put(const char *name, const char *value)
{
    fx_start(name, kv_put(kv_str("k"), kv_str(value)));
}

/* Checks that a disconnected client connects and completes a read. */
static void expect_works(void)
{
    fx_advance(1000);
    get();
    fx_reply_get(1, NULL, 0);
    EXPECT(DIALLED CONNECTED "1< kv.get k\nget: OK\n");
}

/* ---- connecting ---- */

static void each_step_of_connecting_may_fail_again_and_again(void **state)
{
    static const struct {
        int *step;
        int error;
        const char *lines;
    } rows[] = {
        {&fx.init_error, UV_EMFILE,
         NO_CONNECTION(NODE1, "socket: too many open files")},
        {&fx.connect_error, UV_ENETDOWN,
         NO_CONNECTION(NODE1, "connect: network is down")},
        {&fx.nodes[1].connect_result, UV_ECONNREFUSED,
         DIALLED "1 closed\n" NO_CONNECTION(NODE1, "connection refused")},
        {&fx.read_error, UV_EIO,
         DIALLED "1 closed\n" NO_CONNECTION(NODE1, "i/o error")},
        {&fx.nodes[1].write_error, UV_EPIPE,
         DIALLED "1 closed\n" NO_CONNECTION(NODE1, "write: broken pipe")},
    };

    (void)state;
    client_make(NODE1, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (int again = 0; again < 2; again++) {
            fx_advance(1000);
            *rows[i].step = rows[i].error;
            get();
            EXPECT(rows[i].lines);
        }
        *rows[i].step = 0;
        expect_works();
        fx_disconnect(1);
        EXPECT("1 closed\nwarn: " NODE1 ": the server closed the connection\n");
    }
}

static void connect_and_hello_each_have_the_timeout(void **state)
{
    (void)state;
    client_make(NODE1, 0);
    node->connect_result = FX_HANGS;
    get();
    EXPECT(DIALLED);
    AFTER(700, "1 closed\n" NO_CONNECTION(NODE1, "no connection within 700 ms"));
    fx_advance(1000);
    get();
    fx_advance(300);
    node->connect_result = 0;
    node->has_manual_hello = true;
    EXPECT(DIALLED "1< hello\n");
    AFTER(700, "1 closed\n" NO_CONNECTION(NODE1, "no response to hello within 700 ms"));
    node->has_manual_hello = false;
    expect_works();
    fx_advance(60000);
    EXPECT("");
}

/* Starts a get with kvctl's options, at two nodes that do not respond to hello. */
static void slow_nodes_get(void)
{
    struct kv_options options = fx_options(NODE1 "," NODE2);

    options.connect_rounds = 1;
    fx_new_client(&options);
    kv_keep_slow_connections(fx.client, FX_DEADLINE_MS);
    fx.nodes[1].has_manual_hello = fx.nodes[2].has_manual_hello = true;
    get();
    EXPECT("1< hello\n");
    AFTER(700, "2< hello\n");
}

/* Answers the first get's hello with this version. */
static void greet_as(const char *version)
{
    struct rpc_hello hello = fx_hello(1);
    const struct rpc_at at = fx_at(1);

    client_make(NODE1, 0);
    node->has_manual_hello = true;
    get();
    hello.version = kv_bytes_str(version);
    rpc_reply_hello(&fx.out, fx_pop_request(1), &at, &hello);
    fx_clear_trace();
    fx_send(1);
    fx_advance(1);
}

static void sends_nothing_to_a_node_before_0_8(void **state)
{
    (void)state;
    greet_as("0.7.0");
    assert_non_null(strstr(fx.trace.text, "get: CONNECT"));
    assert_non_null(strstr(fx.trace.text, "before 0.8.0; stop all nodes"));
    assert_int_equal(node->pending_count, 0);
    greet_as("0.10.0");
    assert_int_equal(node->pending_count, 1);
    fx_clear_trace();
}

static void uses_the_first_slow_connection_that_opens(void **state)
{
    (void)state;
    slow_nodes_get();
    fx_advance(3000);
    fx_reply_hello(1);
    fx_advance(1);
    EXPECT("1< kv.get k\n");
    fx_reply_get(1, NULL, 0);
    EXPECT("get: OK\n");
}

static void keeps_slow_connections_until_the_deadline(void **state)
{
    (void)state;
    slow_nodes_get();
    fx_advance(FX_DEADLINE_MS - 701);
    EXPECT("");
    fx_advance(1);
    assert_non_null(strstr(fx.trace.text, "CONNECT: no response to hello in time"));
    fx_advance(1400);
    assert_null(fx.nodes[1].tcp);
    assert_null(fx.nodes[2].tcp);
    fx_clear_trace();
}

static void closes_slow_connections_after_a_quick_one(void **state)
{
    (void)state;
    slow_nodes_get();
    fx_reply_hello(2);
    fx_reply_get(2, NULL, 0);
    EXPECT("2< kv.get k\nget: OK\n");
    fx.traces_sockets = true;
    AFTER(700, "1 closed\n");
}

static void leaves_a_node_that_may_join_another_cluster(void **state)
{
    struct rpc_hello hello = fx_hello(1);
    const struct rpc_at at = fx_at(1);

    (void)state;
    client_make(NODE1, 0);
    expect_works();
    fx_disconnect(1);
    node->has_manual_hello = true;
    get();
    fx_clear_trace();
    hello.cluster = 0;
    rpc_reply_hello(&fx.out, fx_pop_request(1), &at, &hello);
    fx_send(1);
    EXPECT("1 closed\n" NO_CONNECTION(NODE1, "this node has no cluster yet"));
    node->has_manual_hello = false;
    expect_works();
}

static void backoff_doubles_up_to_a_second_and_resets(void **state)
{
    static const uint64_t tops[] = {20, 40, 80, 160, 320, 640, 1000, 1000, 1000};

    (void)state;
    client_make(NODE1, KV_RETRIES_UNLIMITED);
    for (int round = 0; round < 2; round++) {
        node->connect_result = FX_HANGS;
        get();
        EXPECT(DIALLED);
        for (size_t i = 0; i < KV_ARRAY_COUNT(tops); i++) {
            uint64_t ms = fx_next_backoff(tops[i]);

            node->connect_result = UV_ECONNREFUSED;
            EXPECT("1 closed\nwarn: " NODE1 ": connection refused\n");
            node->connect_result = FX_HANGS;
            AFTER(ms, DIALLED);
        }
        node->connect_result = 0;
        fx_reply_get(1, NULL, 0);
        fx_disconnect(1);
        fx_clear_trace();
    }
}

static void waits_a_second_after_a_denial(void **state)
{
    (void)state;
    client_make(NODE1, KV_RETRIES_UNLIMITED);
    node->has_manual_hello = true;
    get();
    EXPECT(DIALLED "1< hello\n");
    fx_reply_error(1, KV_EDENIED, "it wants TLS");
    EXPECT("1 closed\n" FAILED(NODE1, "DENIED", "it wants TLS"));
    fx_advance(999);
    kv_conn_wake(fx.client->conns[0]);
    get();
    EXPECT("get: DENIED \"kv.get \"k\": DENIED: it wants TLS (" NODE1 ")\"\n");
    fx_advance(1);
    kv_conn_wake(fx.client->conns[0]);
    EXPECT(DIALLED "1< hello\n");
    fx_reply_hello(1);
    EXPECT("info: connected to " NODE1 "\n");
    fx_disconnect(1);
    node->connect_result = UV_ECONNREFUSED;
    fx_clear_trace();
    get();
    fx.traces_nothing = true;
    fx_advance(60000); /* The denial is forgotten. */
    assert_non_null(strstr(kv_last_error(fx.client), "CONNECT: connection refused"));
}

static void a_client_that_routes_asks_who_leads(void **state)
{
    struct kv_options options = fx_options("[::1]:7001");

    (void)state;
    options.routing = KV_ROUTE_LEADER;
    fx_new_client(&options);
    fx.traces_sockets = true;
    put("put", "v");
    EXPECT("1 dialled at ::1\n1< hello leaders=1\n1< kv.put k v\n1< cluster.map\n");
    assert_true(fx.client->conns[0]->is_local);
}

/* ---- names ---- */

/* Completes the lookup with 127.0.0.11, 127.0.0.12, ... */
static void resolve(int status, uint32_t count)
{
    struct lookup *request = fx.lookup;
    struct sockaddr_in addrs[8];
    struct addrinfo list[8];

    assert_non_null(request);
    for (uint32_t i = 0; i < count; i++) {
        addrs[i] = (struct sockaddr_in){.sin_family = AF_INET,
                                        .sin_port = htons(FX_PORT + 1),
                                        .sin_addr = {htonl(0x7f00000b + i)}};
        list[i] = (struct addrinfo){.ai_addr = (struct sockaddr *)&addrs[i],
                                    .ai_addrlen = sizeof addrs[i],
                                    .ai_next = i + 1 < count ? &list[i + 1] : NULL};
    }
    fx.lookup = NULL;
    fx.on_lookup(request, status, count > 0 ? list : NULL);
}

#define AT(n)      "1 dialled at 127.0.0." #n "\n"
#define NAME_WORKS "1< hello\ninfo: connected to " NAME "\n1< kv.get k\n"

static void four_addresses_of_a_name_are_tried_in_their_order(void **state)
{
    (void)state;
    client_make(NAME, 0);
    node->connect_result = UV_ECONNREFUSED;
    for (int again = 0; again < 2; again++) {
        get();
        resolve(0, 5);
        EXPECT(LOOKUP AT(11) "1 closed\n" AT(12) "1 closed\n" AT(13) "1 closed\n" AT(
            14) "1 closed\n" NO_CONNECTION(NAME, "connection refused"));
        fx_advance(1000);
    }
    node->connect_result = FX_HANGS;
    get();
    resolve(0, 3);
    EXPECT(LOOKUP AT(11));
    AFTER(700, "1 closed\n" NO_CONNECTION(NAME, "no connection within 700 ms"));
    fx_advance(1000);
    node->connect_result = 0;
    get();
    EXPECT(AT(12) NAME_WORKS);
    assert_true(fx.client->conns[0]->is_local);
    fx_disconnect(1);
    fx_clear_trace();
    get();
    resolve(0, 1);
    EXPECT(LOOKUP AT(11) NAME_WORKS);
}

/* A reset, unlike a refusal, does not mean that the endpoints are wrong. */
static void a_reset_greeting_does_not_end_the_rounds(void **state)
{
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.connect_rounds = 1;
    options.retries = -1;
    fx_new_client(&options);
    fx.nodes[1].has_manual_hello = true;
    get();
    for (int i = 0; i < 3; i++) {
        EXPECT("1< hello\n");
        fx_deliver(1, kv_bytes(NULL, 0), UV_ECONNRESET);
        for (int ms = 0; ms < 500 && fx.trace.text[0] == '\0'; ms++) {
            fx_advance(1);
        }
    }
    EXPECT("1< hello\n");
    fx.nodes[1].connect_result = UV_ECONNREFUSED;
    fx_deliver(1, kv_bytes(NULL, 0), UV_ECONNRESET);
    fx_advance(500);
    assert_non_null(strstr(fx.trace.text, "get: CONNECT"));
    fx_clear_trace();
}

/* kvctl gives up after a few rounds in which no endpoint accepts a connection. */
static void a_round_lasts_until_each_address_has_failed(void **state)
{
    struct kv_options options = fx_options(NAME);

    (void)state;
    options.connect_rounds = 1;
    options.retries = -1;
    options.deadline_ms = 60000;
    fx_new_client(&options);
    node->connect_result = FX_HANGS;
    get();
    for (int i = 0; i < 100; i++) {
        if (i == 50) {
            resolve(0, 2);
        }
        assert_null(strstr(fx.trace.text, "get:"));
        fx_advance(i < 50 ? 100 : 10);
    }
    for (int i = 0; i < 100 && strstr(fx.trace.text, "get:") == NULL; i++) {
        fx_advance(100);
    }
    assert_non_null(strstr(fx.trace.text, "get: CONNECT"));
    assert_int_equal(fx.client->conns[0]->addr_next, 2);
    fx_clear_trace();
}

static void a_lookup_may_fail_in_each_way(void **state)
{
    (void)state;
    client_make(NAME, 0);
    get();
    resolve(UV_EAI_NONAME, 0);
    EXPECT(LOOKUP NO_CONNECTION(
        NAME, "cannot resolve \"db.invalid\": unknown node or service"));
    fx_advance(1000);
    get();
    resolve(0, 0);
    EXPECT(LOOKUP NO_CONNECTION(NAME, "cannot resolve \"db.invalid\": no address"));
    fx_advance(1000);
    fx.lookup_error = UV_ENOMEM;
    get();
    EXPECT(NO_CONNECTION(NAME, "cannot start a name lookup: not enough memory"));
    fx_advance(1000);
    get();
    resolve(0, 1);
    EXPECT(LOOKUP AT(11) NAME_WORKS);
}

static void slow_lookup_is_reused_or_discarded(void **state)
{
    (void)state;
    client_make(NAME, 0);
    get();
    EXPECT(LOOKUP);
    AFTER(700, NO_CONNECTION(NAME, "the name server has not answered"));
    fx_advance(1000);
    resolve(0, 1); /* No call waits for this answer, but the next one uses it. */
    EXPECT("");
    get();
    EXPECT(AT(11) NAME_WORKS);
    fx_disconnect(1);
    fx_clear_trace();
    get();
    EXPECT(LOOKUP);
    AFTER(700, NO_CONNECTION(NAME, "the name server has not answered"));
    fx_advance(1000);
    get();
    EXPECT("");
    resolve(0, 1);
    EXPECT(AT(11) NAME_WORKS);
    fx_disconnect(1);
    fx_clear_trace();
    get();
    fx_free_client();
    resolve(UV_ECANCELED, 0);
    EXPECT(
        LOOKUP
        "get: CLOSED \"kv.get \"k\": CLOSED: the client was freed while the call was "
        "in flight (" NAME ")\"\nlookup cancelled\n");
}

/* ---- writing ---- */

static void partial_writes_keep_their_order(void **state)
{
    (void)state;
    client_make(NODE1, 0);
    expect_works();
    for (size_t takes = 0; takes <= 5; takes++) {
        node->write_bytes_max = takes;
        node->write_error = takes == 0 ? UV_EAGAIN : 0;
        put("first", "1");
        EXPECT("");
        put("second", "2");
        EXPECT("");
        node->write_bytes_max = 0;
        fx_complete_write(1, 0);
        fx_reply_put(1);
        fx_reply_put(1);
        EXPECT("1< kv.put k 1\n1< kv.put k 2\nfirst: OK rev=6\nsecond: OK rev=6\n");
    }
}

static void a_partial_write_of_hello_is_completed(void **state)
{
    (void)state;
    client_make(NODE1, 0);
    node->write_bytes_max = 3;
    get();
    EXPECT(DIALLED);
    node->write_bytes_max = 0;
    fx_complete_write(1, 0);
    EXPECT(CONNECTED "1< kv.get k\n");
}

#define BROKE(why) "1 closed\nwarn: " NODE1 ": " why "\n"

static void only_written_requests_have_an_unknown_outcome(void **state)
{
    (void)state;
    client_make(NODE1, 0);
    expect_works();
    node->write_bytes_max = 3;
    put("put", "1");
    EXPECT("");
    put("later", "2");
    fx_complete_write(1, UV_EPIPE);
    EXPECT(BROKE("broken pipe") UNKNOWN("CLOSED", "broken pipe") UNSENT("broken pipe"));
    node->write_bytes_max = 0;
    expect_works();
    node->write_bytes_max = 3;
    put("put", "1");
    fx_disconnect(1);
    EXPECT(BROKE("the server closed the connection")
               UNKNOWN("CLOSED", "the server closed the connection"));
    node->write_bytes_max = 0;
    expect_works();
    node->write_bytes_max = 3;
    fx.write_error = UV_EPIPE;
    put("put", "1");
    EXPECT(BROKE("write: broken pipe") UNKNOWN("CLOSED", "write: broken pipe"));
    node->write_bytes_max = 0;
    expect_works();
    node->write_error = UV_ECONNRESET;
    put("put", "1");
    kv_conn_flush(fx.client->conns[0]);
    put("later", "2");
    kv_conn_flush(fx.client->conns[0]);
    EXPECT(BROKE("write: connection reset by peer")
               UNKNOWN("CLOSED", "write: connection reset by peer")
                   UNSENT("write: connection reset by peer"));
    expect_works();
}

static void a_request_without_memory_is_not_sent(void **state)
{
    (void)state;
    if (!FX_HAS_FAULTS) {
        return;
    }
    client_make(NODE1, 0);
    expect_works();
    fx_start("later", kv_put(kv_str("k"), kv_mem(big, 200000)));
    fx.fail_alloc_in = 1;
    EXPECT(BROKE("write buffer: not enough memory")
               UNSENT("write buffer: not enough memory"));
    expect_works();
    put("first", "1"); /* Sent first; the next allocation succeeds. */
    fx_start("second", kv_put(kv_str("k"), kv_mem(big, 200000)));
    /* Small steps write each separately. */
    fx.fail_alloc_in = step_size(100000) == 100000;
    EXPECT("1< kv.put k 1\n1< kv.put k (200000 bytes)\n");
}

/* ---- reading ---- */

static void answers_may_be_cut_anywhere(void **state)
{
    const struct rpc_at at = fx_at(1);
    bool has_more = true;

    (void)state;
    client_make(NODE1, 0);
    expect_works();
    for (size_t cut = 1; has_more; cut++) {
        put("a", "1");
        put("b", "2");
        put("c", "3");
        for (uint64_t rev = 11; rev <= 13; rev++) {
            rpc_reply_put(&fx.out, fx_pop_request(1), &at, rev);
        }
        fx_clear_trace();
        for (size_t from = 0; from < fx.out.len; from += cut) {
            fx_deliver(1, kv_bytes(fx.out.data + from, KV_MIN(cut, fx.out.len - from)),
                       0);
            fx_deliver(1, kv_bytes(NULL, 0), 0); /* An empty read. */
        }
        has_more = cut < fx.out.len;
        buf_reset(&fx.out);
        EXPECT("a: OK rev=11\nb: OK rev=12\nc: OK rev=13\n");
    }
}

#define BYTES(text)    text, sizeof(text) - 1
#define MALFORMED(why) BROKE(why) UNKNOWN("PROTOCOL", why)

/* Each is followed by half a message, which must not leak into the next connection. */
static void reports_each_malformed_reply(void **state)
{
    static const struct {
        const char *bytes;
        size_t len;
        const char *greeting, *open;
    } rows[] = {
        {BYTES("\x94\x00\x01\xa1x\x90\x94\x01"),
         "the server sent a message that is not a response",
         MALFORMED("the server sent a message that is not a response")},
        {BYTES("\x93\x07\x01\x01\x94\x01"),
         "the server sent a message that is not a response",
         MALFORMED("the server sent a message that is not a response")},
        {BYTES("\x93\x02\xa8kv.event\x90\x94\x01"),
         "the response to hello is malformed",
         MALFORMED("a notification is malformed or too large")},
        {BYTES("\x94\x01\xce\xff\xff\xff\xfe\xc0\x07\x94\x01"),
         "the response to hello is malformed", NULL},
        {BYTES("\x94\x01\x07\xa4"
               "BUSY\xc0\x94\x01"),
         "the response to hello is malformed", NULL},
        {BYTES("\x94\x01\xc1"),
         "the server does not speak the kvd protocol; check that this is the client "
         "port",
         NULL},
    };
    char text[256];

    (void)state;
    client_make(NODE1, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct kv_bytes bytes = kv_bytes(rows[i].bytes, rows[i].len);
        const char *remedy = strchr(rows[i].greeting, ';');

        node->has_manual_hello = true;
        get();
        fx_clear_trace();
        fx_deliver(1, bytes, 0);
        if (remedy == NULL) {
            remedy =
                "; check that the cluster is running and the endpoints are correct";
        }
        (void)snprintf(text, sizeof text, "kv.get \"k\": CONNECT: %.*s (" NODE1 ")%s",
                       (int)strcspn(rows[i].greeting, ";"), rows[i].greeting, remedy);
        assert_string_equal(kv_last_error(fx.client), text);
        node->has_manual_hello = false;
        fx_clear_trace();
        expect_works();
        put("put", "1");
        fx_clear_trace();
        fx_deliver(1, rows[i].open != NULL ? bytes : kv_bytes(NULL, 0), UV_ETIMEDOUT);
        EXPECT(rows[i].open != NULL ? rows[i].open
                                    : BROKE("connection timed out")
                                          UNKNOWN("CLOSED", "connection timed out"));
    }
    put("put", "1");
    rpc_response_join(&fx.out, fx_pop_request(1), kv_bytes("\xc0\x07", 2));
    fx_clear_trace();
    fx_send(1);
    EXPECT(MALFORMED("the server's response is malformed"));
}

static void frees_the_buffer_of_a_large_reply(void **state)
{
    const struct rpc_item item = {.value = kv_bytes(big, sizeof big), .rev = 4};
    const struct rpc_at at = fx_at(1);
    const struct buf *in;

    (void)state;
    client_make(NODE1, 0);
    in = &fx.client->conns[0]->in;
    expect_works();
    assert_int_equal(in->cap, 0); /* Complete messages are not buffered. */
    get();
    rpc_reply_get(&fx.out, fx_pop_request(1), &at, &item);
    fx_send(1);
    EXPECT("1< kv.get k\nget: OK found=1 value=(1048576 bytes) rev=4\n");
    assert_int_equal(in->cap, 0);
    if (!FX_HAS_FAULTS) {
        return;
    }
    get();
    EXPECT("1< kv.get k\n");
    rpc_reply_get(&fx.out, fx_pop_request(1), &at, &item);
    fx.out.len = 100; /* Only a partial message is buffered. */
    fx.fail_alloc_in = 1;
    fx_send(1);
    EXPECT("1 closed\n" FAILED(NODE1, "CLOSED", "no buffer space available"));
    expect_works();
}

/* ---- reusing a connection for another host ---- */

static void reassigned_connection_resets_its_state(void **state)
{
    struct kv_endpoint endpoint;

    (void)state;
    client_make(NODE2, 0);
    fx.nodes[2].has_manual_hello = true;
    put("put", "v");
    fx_reply_error(2, KV_EDENIED, "no");
    fx_advance(5);
    fx_clear_trace();
    fx.client->conns[0]->is_retired = true;
    kv_conn_name(fx.client->conns[0], "127.0.0.1", FX_PORT + 1);
    fx_advance(3);
    assert_int_equal(kv_endpoints(fx.client, &endpoint, 1), 1);
    assert_string_equal(endpoint.name, NODE1);
    assert_int_equal(endpoint.state, KV_ENDPOINT_UNTRIED);
    assert_int_equal(endpoint.since_ms, 3);
    assert_null(kv_auth_refuser(fx.client));
    get();
    EXPECT(DIALLED CONNECTED "1< kv.get k\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(each_step_of_connecting_may_fail_again_and_again),
        WITH_FAKE_UV(connect_and_hello_each_have_the_timeout),
        WITH_FAKE_UV(sends_nothing_to_a_node_before_0_8),
        WITH_FAKE_UV(uses_the_first_slow_connection_that_opens),
        WITH_FAKE_UV(keeps_slow_connections_until_the_deadline),
        WITH_FAKE_UV(closes_slow_connections_after_a_quick_one),
        WITH_FAKE_UV(leaves_a_node_that_may_join_another_cluster),
        WITH_FAKE_UV(backoff_doubles_up_to_a_second_and_resets),
        WITH_FAKE_UV(waits_a_second_after_a_denial),
        WITH_FAKE_UV(a_client_that_routes_asks_who_leads),
        WITH_FAKE_UV(four_addresses_of_a_name_are_tried_in_their_order),
        WITH_FAKE_UV(a_lookup_may_fail_in_each_way),
        WITH_FAKE_UV(a_reset_greeting_does_not_end_the_rounds),
        WITH_FAKE_UV(a_round_lasts_until_each_address_has_failed),
        WITH_FAKE_UV(slow_lookup_is_reused_or_discarded),
        WITH_FAKE_UV(partial_writes_keep_their_order),
        WITH_FAKE_UV(a_partial_write_of_hello_is_completed),
        WITH_FAKE_UV(only_written_requests_have_an_unknown_outcome),
        WITH_FAKE_UV(a_request_without_memory_is_not_sent),
        WITH_FAKE_UV(answers_may_be_cut_anywhere),
        WITH_FAKE_UV(reports_each_malformed_reply),
        WITH_FAKE_UV(frees_the_buffer_of_a_large_reply),
        WITH_FAKE_UV(reassigned_connection_resets_its_state),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/conn_faults", tests, NULL, NULL);
}
