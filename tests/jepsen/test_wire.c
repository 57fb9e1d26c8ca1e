/* tests/jepsen/test_wire.c - how the proxy reads the three protocols of clients. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/prng.h"
#include "jepsen/text.h"
#include "jepsen/wire/wire.h"
#include "rpc/msg.h"
#include "server/redis/eval/eval_table.h"

static struct wire *w;
static struct wire_message m;
static struct buf text;

static int setup(void **state)
{
    (void)state;
    w = wire_new();
    buf_init(&text, 4096);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    wire_free(w);
    buf_close(&text);
    return 0;
}

/* Sends `text` byte by byte, which must be exactly one message, and reads it into m. */
static void text_send(enum wire_side side)
{
    for (size_t i = 0; i < text.len; i++) {
        assert_int_equal(wire_add(w, side, kv_bytes(text.data + i, 1)), 0);
        assert_int_equal(wire_next(w, side, &m), i + 1 == text.len);
    }
    assert_true(kv_bytes_equal(m.bytes, buf_bytes(&text)));
    if (side == WIRE_CLIENT) {
        wire_expect(w, &m.request);
    }
    buf_reset(&text);
}

static void request_check(enum wire_kind kind, const char *key)
{
    assert_int_equal(m.request.kind, kind);
    assert_true(
        kv_bytes_equal(kv_bytes(m.request.key, m.request.key_len), kv_bytes_str(key)));
}

static void post(const char *method, const char *body)
{
    buf_printf(&text, "POST /v1/%s HTTP/1.1\r\nContent-Length: %zu\r\n\r\n%s", method,
               strlen(body), body);
    text_send(WIRE_CLIENT);
}

static void respond(int status, const char *body)
{
    buf_printf(&text, "HTTP/1.1 %d X\r\nContent-Length: %zu\r\n\r\n%s", status,
               strlen(body), body);
    text_send(WIRE_NODE);
}

static void http_methods_are_classified_by_their_effect(void **state)
{
    static const struct {
        const char *method, *params, *key, *result;
        enum wire_kind kind;
        bool has_effect;
    } rows[] = {
        {"hello", "{}", "", "{}", WIRE_OTHER, false},
        {"nonsense", "[", "", "{}", WIRE_OTHER, false},
        {"kv.get", "{\"key\":\"a\"}", "a", "{}", WIRE_READ, false},
        {"kv.range", "{\"prefix\":\"p/\"}", "p/", "{}", WIRE_READ, false},
        {"kv.watch", "{\"prefix\":\"p/\"}", "p/", "{}", WIRE_WAIT, false},
        {"lock.info", "{\"name\":\"l\",\"wait_ms\":5}", "l", "{}", WIRE_WAIT, false},
        {"kv.put", "{\"key\":\"a\"}", "a", "{\"rev\":1}", WIRE_WRITE, true},
        {"kv.cas", "{\"key\":\"a\"}", "a", "{\"swapped\":false}", WIRE_WRITE, false},
        {"kv.del", "{\"key\":\"a\"}", "a",
         "\x81\xa7"
         "deleted\xc2",
         WIRE_WRITE, false},
        {"kv.del", "{\"key\":\"a\"}", "a",
         "\x81\xa7"
         "deleted\xc3",
         WIRE_WRITE, true},
        {"kv.txn", "{\"then\":[[\"get\",\"a\"]]}", "a", "{}", WIRE_READ, false},
        {"kv.txn", "{\"then\":[[\"get\",\"a\"],[\"del\",\"b\"]]}", "b",
         "{\"succeeded\":false}", WIRE_WRITE, false},
        {"kv.txn", "{\"else\":[[\"del\",\"b\"]]}", "b", "{\"succeeded\":false}",
         WIRE_WRITE, true},
        {"kv.txn", "{\"then\":[[\"get\",\"a\"]],\"else\":[[\"del\",\"b\"]]}", "b",
         "{\"succeeded\":true}", WIRE_WRITE, false},
        {"kv.txn", "{\"else\":[[\"del\",\"b\"]]}", "b", "\x81\xa9succeeded\xc2",
         WIRE_WRITE, true},
        {"kv.txn", "{\"else\":[[\"del\",\"b\"]]}", "b", "\x81\xa9succeeded\xc3",
         WIRE_WRITE, false},
        {"sem.keepalive", "{\"name\":\"l\"}", "l", "{}", WIRE_RENEW, false},
        {"election.resign", "{\"name\":\"l\"}", "l", "{}", WIRE_RELEASE, false},
        {"lock.acquire", "{\"name\":\"l\"}", "l", "{\"acquired\":true,\"token\":7}",
         WIRE_ACQUIRE, true},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        post(rows[i].method, rows[i].params);
        request_check(rows[i].kind, rows[i].key);
        respond(200, rows[i].result);
        request_check(rows[i].kind, rows[i].key);
        assert_int_equal(m.has_effect, rows[i].has_effect);
    }
    assert_int_equal(m.token, 7);
    assert_false(m.request.may_be_stale);
    post("kv.get", "{\"key\":\"a\",\"level\":\"stale\"}");
    assert_true(m.request.may_be_stale);
}

static void http_responses_are_paired_in_order(void **state)
{
    (void)state;
    buf_printf(&text, "HEAD /v1/kv/a?level=stale HTTP/1.1\r\n\r\n");
    text_send(WIRE_CLIENT);
    assert_true(m.request.is_refusable);
    buf_printf(&text, "PUT /v1/kv/b HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
                      "1\r\nx\r\n0\r\n\r\n");
    text_send(WIRE_CLIENT);
    assert_false(m.request.is_refusable);
    buf_printf(&text, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n");
    text_send(WIRE_NODE);
    request_check(WIRE_READ, "a");
    buf_printf(&text, "HTTP/1.1 100 Continue\r\n\r\n");
    text_send(WIRE_NODE);
    respond(503, "{}");
    request_check(WIRE_WRITE, "b");
    assert_false(m.is_ok || m.has_effect || m.request.closes);
    buf_printf(&text, "GET /v1/kv/a HTTP/1.1\r\nConnection: close\r\n\r\n");
    text_send(WIRE_CLIENT);
    assert_true(m.request.closes);
}

static uint64_t put_send(uint32_t msgid, const char *key, uint64_t seq)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, msgid);
    q.key = q.value = kv_bytes_str(key);
    q.options.has =
        RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(stamp) | RPC_OPT(deadline_ms);
    q.options.session = q.options.stamp = 9;
    q.options.seq = seq;
    q.options.deadline_ms = 4000;
    rpc_request_encode(&text, &q);
    text_send(WIRE_CLIENT);
    return m.request.call;
}

static void rpc_responses_are_paired_by_msgid(void **state)
{
    const uint64_t call = put_send(1, "a", 1);
    const struct wire_request first = m.request;

    (void)state;
    assert_int_equal(m.request.deadline_ms, 4000);
    assert_int_equal(put_send(2, "a", 1), call);
    assert_int_not_equal(put_send(3, "b", 2), call);
    rpc_reply_put(&text, 3, &(struct rpc_at){0}, 5);
    text_send(WIRE_NODE);
    request_check(WIRE_WRITE, "b");
    assert_true(m.has_effect);
    wire_refuse(w, &first, &text);
    text_send(WIRE_NODE);
    request_check(WIRE_WRITE, "a");
    assert_false(m.is_ok);
}

/* `words` are separated by spaces. */
static void command(const char *words, const char *reply)
{
    size_t count = 1;

    for (const char *p = words; *p != '\0'; p++) {
        count += *p == ' ';
    }
    buf_printf(&text, "*%zu\r\n", count);
    for (size_t len = 0; count > 0; count--, words += len + 1) {
        len = strcspn(words, " ");
        buf_printf(&text, "$%zu\r\n%.*s\r\n", len, (int)len, words);
    }
    text_send(WIRE_CLIENT);
    buf_printf(&text, "%s\r\n", reply);
    text_send(WIRE_NODE);
}

static void redis_commands_are_classified(void **state)
{
    (void)state;
    command("HELLO 3", "%1\r\n$1\r\na\r\n*2\r\n:1\r\n_");
    request_check(WIRE_OTHER, "");
    command("GET a", "$2\r\n\r\n");
    request_check(WIRE_READ, "a");
    command("SET a 1 NX", "$-1");
    assert_true(m.is_ok && !m.has_effect && m.request.is_refusable);
    command("kvd lock l me 500", ":7");
    request_check(WIRE_ACQUIRE, "l");
    assert_true(m.token == 7 && m.request.ttl_ms == 500);
    command("KVD FENCE l 7 DECR n", ":-1");
    request_check(WIRE_WRITE, "n");
    assert_true(m.has_effect);
    command("MULTI", "+OK");
    command("SET a 1", "+QUEUED");
    assert_int_equal(m.request.kind, WIRE_OTHER);
    command("EXEC", "*1\r\n+OK");
    assert_true(m.request.kind == WIRE_WRITE && !m.request.is_refusable);
}

/* `expected` has each span and a space, with a star after a prefix. */
static void spans_check(const char *expected, bool is_fenced)
{
    char spans[128] = "";

    for (uint32_t i = 0; i < m.request.spans_count; i++) {
        const struct wire_span *span = &m.request.spans[i];

        text_add(spans, sizeof spans, "%.*s%s ", span->len, (const char *)span->bytes,
                 span->is_prefix ? "*" : "");
    }
    assert_string_equal(spans, expected);
    assert_int_equal(m.request.is_fenced, is_fenced);
}

static void http_requests_name_their_keys_and_fence(void **state)
{
    (void)state;
    post("kv.count", "{\"prefix\":\"p/\",\"begin\":\"p/5\"}");
    spans_check("p/* ", false);
    post("kv.range", "{\"begin\":\"p/a\",\"end\":\"p/m\"}");
    spans_check("p/* ", false);
    post("kv.txn", "{\"then\":[[\"get\",\"a\"],[\"range\",\"p/\",\"p0\"]]}");
    spans_check("a p/* ", false);
    post("kv.txn", "{\"then\":[[\"get\",\"a\"],[\"del\",\"b\"],[\"get\",\"c\"]],"
                   "\"else\":[[\"incr\",\"d\",1]],\"fence\":[\"l\",7]}");
    spans_check("b d ", true);
    buf_printf(&text, "DELETE /v1/kv/a?fence=[\"l\",7] HTTP/1.1\r\n\r\n");
    text_send(WIRE_CLIENT);
    spans_check("a ", true);
}

static void redis_commands_name_their_keys_and_fence(void **state)
{
    static const struct {
        const char *words, *spans;
        bool is_fenced;
    } rows[] = {
        {"MGET a b", "a b ", false},
        {"KVD FENCE l 7 MSET a 1 b 2", "a b ", true},
        {"EVAL script 2 a b c", "a b ", false},
        {"KEYS p:*", "p:* ", false},
        {"SCAN 0 MATCH p:?", "p:* ", false},
        {"DBSIZE", "* ", false},
        {"MULTI", "", false},
        {"GET a", "", false},
        {"SET b 1", "", false},
        {"DEL c", "", false},
        {"EXEC", "b c ", false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        command(rows[i].words, "+OK");
        spans_check(rows[i].spans, rows[i].is_fenced);
    }
}

static void nil_denies_only_a_conditional_write(void **state)
{
    static const struct {
        const char *words;
        bool has_effect;
    } rows[] = {
        {"EVAL script 1 a", true},
        {"EVALSHA 0f 1 a", true},
        {"GETSET a 1", true},
        {"SET a 1 GET", true},
        {"SET a xx NX PX 5 get", true},
        {"KVD ONCE id SET a 1 PX 5 GET", true},
        {"KVD FENCE l 7 KVD ONCE id SET a 1 PX 5 GET", true},
        {"SET a get NX", false},
        {"SET a 1 XX", false},
        {"SET a 1 GET XX", false},
        {"SET a 1 IFEQ get", false},
        {"SET a 1 IFEQ 0 GET", false},
        {"GETDEL a", false},
        {"SPOP a", false},
        {"ZADD a NX INCR 1 m", false},
    };

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        command(rows[i / 2].words, i % 2 == 0 ? "$-1" : "_");
        request_check(WIRE_WRITE, "a");
        assert_int_equal(m.has_effect, rows[i / 2].has_effect);
    }
    command("MULTI", "+OK");
    command("EXEC", "*-1");
    assert_false(m.has_effect);
    command("MULTI", "+OK");
    command("EXEC", "*1\r\n$-1");
    assert_true(m.has_effect);
    command("KVD LOCK l me 500", "$-1");
    assert_false(m.has_effect);
}

static void every_redis_write_of_kvd_is_known(void **state)
{
#define ROW(name, arity, flags, ...) {name, flags},
    static const struct {
        const char *name;
        uint32_t flags;
    } rows[] = {EVAL_COMMANDS(ROW)};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        if ((rows[i].flags & (CMD_W | CMD_OURS)) == CMD_W) {
            command(rows[i].name, ":1");
            if (m.request.kind != WIRE_WRITE) {
                fail_msg("%s is no write", rows[i].name);
            }
        }
    }
}

static void a_push_message_answers_only_a_subscription(void **state)
{
    static const char push[] = ">2\r\n$1\r\na\r\n:1";

    (void)state;
    command("SUBSCRIBE a", push);
    command("INCR n", push);
    assert_true(m.request.kind == WIRE_OTHER && !m.has_effect);
    buf_printf(&text, ":1\r\n");
    text_send(WIRE_NODE);
    request_check(WIRE_WRITE, "n");
}

static void a_client_that_awaits_the_node_is_not_held_back(void **state)
{
    static const char *const samples[] = {
        "PUT /v1/kv/a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n",
        /* Redis's inline commands. */
        "GET /config/a\r\n",
        "GET a\r\n",
        "set a \xc3\xa9\r\n",
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(samples); i++) {
        const struct kv_bytes sample = kv_bytes_str(samples[i]);

        wire_free(w);
        w = wire_new();
        assert_int_equal(wire_add(w, WIRE_CLIENT, sample), 0);
        assert_true(wire_next(w, WIRE_CLIENT, &m));
        assert_true(kv_bytes_equal(m.bytes, sample));
    }
}

static void no_byte_of_a_damaged_stream_is_lost(void **state)
{
    static const char *const samples[] = {
        "POST /v1/kv.put HTTP/1.1\r\nContent-Length: 11\r\n\r\n{\"key\":\"a\"}",
        "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}",
        "*3\r\n$3\r\nkvd\r\n$5\r\nfence\r\n$1\r\nl\r\n",
        "\x94\x01\x01\xc0\x81\xa5token\x07",
        "\x16\x03\x01 a handshake",
    };
    struct prng prng;

    (void)state;
    prng_init(&prng, 1);
    for (uint32_t i = 0; i < 20000; i++) {
        const char *sample = samples[i % KV_ARRAY_COUNT(samples)];
        const enum wire_side side = (enum wire_side)prng_below(&prng, 2);
        size_t sent = 0, returned = 0;

        wire_free(w);
        w = wire_new();
        buf_reset(&text);
        buf_printf(&text, "%s%s", sample, sample);
        text.data[prng_below(&prng, text.len)] = (uint8_t)prng_next(&prng);
        for (size_t len = 1; len > 0; sent += len) {
            len = (size_t)prng_between(&prng, 1, 40);
            len = KV_MIN(len, text.len - sent);
            assert_int_equal(wire_add(w, side, kv_bytes(text.data + sent, len)), 0);
            while (wire_next(w, side, &m)) {
                assert_memory_equal(m.bytes.data, text.data + returned, m.bytes.len);
                returned += m.bytes.len;
            }
        }
        assert_int_equal(returned, text.len);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(http_methods_are_classified_by_their_effect),
        TEST(http_responses_are_paired_in_order),
        TEST(rpc_responses_are_paired_by_msgid),
        TEST(redis_commands_are_classified),
        TEST(http_requests_name_their_keys_and_fence),
        TEST(redis_commands_name_their_keys_and_fence),
        TEST(nil_denies_only_a_conditional_write),
        TEST(every_redis_write_of_kvd_is_known),
        TEST(a_push_message_answers_only_a_subscription),
        TEST(a_client_that_awaits_the_node_is_not_held_back),
        TEST(no_byte_of_a_damaged_stream_is_lost),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
