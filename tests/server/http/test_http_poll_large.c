/* tests/server/http/test_http_poll_large.c - polls get past the largest revisions.
 * Tier: ci */
#include "server/http/http_internal.h"
#include "server/http/http_poll_large.h"
#include "server/request/conn.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

enum {
    COMMAND_KEYS = 1000,
};

/* Returns the JSON of one event in both forms, and checks the sizes that were
 * predicted. */
static void convert(const struct rpc_event *event, struct buf *out_usual,
                    struct buf *out_base64)
{
    struct http_poll_sizes sizes = {0};
    struct rpc_event_writer writer;
    struct rpc_decoder decoder;
    struct rpc_events events;
    struct buf note;
    uint32_t counts[2] = {1, 1};

    buf_init(&note, 4096);
    rpc_event_begin(&writer, &note, 1);
    rpc_event_add(&writer, event);
    rpc_event_end(&writer, kv_bytes_str("p"));
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(rpc_events_decode(&decoder, buf_bytes(&note), &events), 0);
    buf_reset(out_usual);
    buf_reset(out_base64);
    http_poll_large_measure(&events, &sizes);
    assert_int_equal(http_json_events_add(buf_bytes(&note), HTTP_JSON_ESCAPED,
                                          &counts[0], out_usual),
                     0);
    assert_int_equal(http_json_events_add(buf_bytes(&note), HTTP_JSON_BASE64,
                                          &counts[1], out_base64),
                     0);
    assert_int_equal(counts[1], counts[0]);
    assert_in_range(sizes.usual_bytes, out_usual->len, out_usual->len + 128);
    assert_in_range(sizes.base64_bytes, out_base64->len, out_base64->len + 128);
    buf_append(out_usual, "", 1);
    buf_append(out_base64, "", 1);
    rpc_decoder_close(&decoder);
    buf_close(&note);
}

static void both_forms_differ_only_where_an_escape_is_needed(void **state)
{
    struct rpc_event event = {
        .type = RPC_EVENT_DELRANGE, .key = kv_bytes_str("k"), .rev = 1ull << 52};
    struct buf usual, base64;
    uint8_t text[200];

    (void)state;
    buf_init(&usual, 4096);
    buf_init(&base64, 4096);
    convert(&event, &usual, &base64);
    assert_string_equal(base64.data, usual.data);
    event.type = RPC_EVENT_PUT;
    event.has_value = event.has_prev = true;
    event.value = event.prev = kv_bytes(text, sizeof text);
    for (uint32_t i = 0; i < 2 * 256; i++) { /* Each byte, also after 0xc2. */
        for (size_t at = 0; at < sizeof text; at++) {
            text[at] = i >= 256 && at % 2 == 0 ? 0xc2 : (uint8_t)i;
        }
        event.ttl_ms = i % 3 == 0 ? 0 : INT64_MAX;
        event.leased = i % 3 == 2;
        convert(&event, &usual, &base64);
        assert_null(strchr((char *)base64.data, '\\'));
        if (strchr((char *)usual.data, '\\') == NULL) {
            assert_string_equal(base64.data, usual.data);
        }
    }
    buf_close(&usual);
    buf_close(&base64);
}

/* Sends a command with COMMAND_KEYS keys from `first` on, each followed by `value`. */
static void ask_many(struct net *net, struct net_client *c, const char *command,
                     const char *value, uint32_t first)
{
    char line[50 * COMMAND_KEYS];
    size_t len = (size_t)snprintf(line, sizeof line, "%s", command);

    for (uint32_t key = first; key < first + COMMAND_KEYS; key++) {
        len += (size_t)snprintf(line + len, sizeof line - len, " %040u%s", key, value);
    }
    line[len++] = '\n';
    net_send(net, c, line, len);
    assert_no_errors(net, c, 1);
}

/* Changes `count` values of almost 1 MiB of zeros and deletes `deletions` keys in one
 * revision. Returns the client of a poll that has its response. */
static struct net_client *poll_revision(struct net *net, uint32_t count,
                                        uint32_t deletions, bool is_consistent)
{
    struct net_client *redis = net_connect(net, 1);
    struct net_client *web = net_connect(net, leader_of(net, "{db1}"));

    assert_asks(redis, "select 1", "+OK");
    for (uint32_t i = 1; i <= count; i++) {
        say(net, redis, "setrange v%u 1040000 x\n", i);
        assert_no_errors(net, redis, 1);
    }
    for (uint32_t first = 0; first < deletions; first += COMMAND_KEYS) {
        ask_many(net, redis, "mset", " 1", first);
    }
    web_post(net, web, "kv.watch", "{'prefix':'{db1}','consistent':%s}",
             is_consistent ? "true" : "false");
    net_run_ms(net, 100);
    assert_asks(redis, "multi", "+OK");
    for (uint32_t i = 1; i <= count; i++) {
        say(net, redis, "setrange v%u 0 y\n", i);
        assert_no_errors(net, redis, 1);
    }
    for (uint32_t first = 0; first < deletions; first += COMMAND_KEYS) {
        ask_many(net, redis, "del", "", first);
    }
    say(net, redis, "exec\n");
    assert_no_errors(net, redis, 1);
    assert_true(net_run_until(net, web_has_response, web, PATIENCE_MS));
    return web;
}

static uint32_t count_in(const struct net_client *c, const char *part)
{
    const uint8_t *at = c->in.data, *end = at + c->in.len;
    uint32_t count = 0;

    while ((at = memmem(at, (size_t)(end - at), part, strlen(part))) != NULL) {
        count++;
        at++;
    }
    return count;
}

static void a_revision_that_fits_has_strings(void **state)
{
    assert_int_equal(
        count_in(poll_revision(*state, 3, 0, false), "\"value\":\"y\\u0000"), 3);
}

static void the_largest_values_arrive_in_base64(void **state)
{
    const struct net_client *c = poll_revision(*state, 16, 0, false);

    assert_int_equal(count_in(c, "\"value\":{\"b64\":\"eQAA"), 16);
    assert_int_equal(count_in(c, "\"key\":\"{db1}v"), 16);
}

static void a_revision_that_fits_in_no_form_is_compacted(void **state)
{
    struct net *net = *state;

    assert_response(web_hear(net, poll_revision(net, 16, 24000, false)), 410,
                    "COMPACTED");
}

static int setup_least_memory(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 1});

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].config.memory_bytes_max = (size_t)16 * 1024 * 1024;
    }
    net_start_ready(net);
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

/* A consistent watch polls the node's own replica, as it would another node's. */
static void a_revision_may_exceed_the_memory_for_output(void **state)
{
    assert_int_equal(count_in(poll_revision(*state, 5, 0, true), "\"b64\""), 5);
}

/* Also uses up the next turn's work budget, so that the poll cannot respond in it. */
static bool poll_has_events(struct net *net, void *ctx)
{
    (void)ctx;
    net->nodes[1].node->http->budget.spent_us = UINT32_MAX;
    return http_session_first(net->nodes[1].node->http)->held.len >
           CONN_OUTPUT_SMALL_BYTES;
}

/* The poll's own relay may hold another group's revision until the poll has ended. */
static void a_poll_does_not_wait_for_memory_that_is_only_held(void **state)
{
    const int64_t held_bytes = (int64_t)1 << 40;
    struct net *net = *state;
    struct net_client *web = net_connect(net, 1);

    web_post(net, web, "kv.watch", "{'key':'k'}");
    net_run_ms(net, 100);
    say(net, net_connect(net, 1), "setrange k 100000 x\n");
    assert_true(net_run_until(net, poll_has_events, NULL, PATIENCE_MS));
    conn_output_hold(net->nodes[1].node, held_bytes);
    assert_true(net_run_until(net, web_has_response, web, PATIENCE_MS));
    assert_int_equal(count_in(web, "\"put\""), 1);
    conn_output_hold(net->nodes[1].node, -held_bytes);
}

REDIS_TESTS_MAIN(
    cmocka_unit_test(both_forms_differ_only_where_an_escape_is_needed),
    ALONE_TEST(a_revision_that_fits_has_strings),
    ALONE_TEST(the_largest_values_arrive_in_base64),
    ALONE_TEST(a_revision_that_fits_in_no_form_is_compacted),
    cmocka_unit_test_setup_teardown(a_revision_may_exceed_the_memory_for_output,
                                    setup_least_memory, teardown),
    ALONE_TEST(a_poll_does_not_wait_for_memory_that_is_only_held))
