/* tests/jepsen/test_http.c - the HTTP client's requests, and each reply's outcome. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "jepsen/http.h"

static struct kv_request request;
static struct http_call call;
static struct http_answer answer;

static void call_set(enum kv_op op, bool is_raw)
{
    request = op == KV_OP_GET   ? kv_get(kv_str("k"))
              : op == KV_OP_PUT ? kv_put(kv_str("k"), kv_str("2"))
                                : kv_cas(kv_str("k"), kv_str("1"), kv_str("2"));
    request.deadline_ms = 400;
    call = (struct http_call){.request = &request, .is_raw = is_raw, .host = "h"};
}

static void expect_request(const char *head, const char *body)
{
    char expected[512];
    struct buf out;

    snprintf(expected, sizeof expected, "%s\r\nContent-Length: %zu\r\n\r\n%s", head,
             strlen(body), body);
    buf_init(&out, HTTP_CALL_BYTES);
    http_call_write(&call, &out);
    buf_append(&out, "", 1);
    assert_int_equal(out.error, 0);
    assert_string_equal((const char *)out.data, expected);
    buf_close(&out);
}

/* Decodes a reply, after checking that each of its prefixes is incomplete. */
static int reply(int status, const char *body)
{
    char in[512];
    size_t len = (size_t)snprintf(in, sizeof in,
                                  "HTTP/1.1 %d X\r\nContent-Length: %zu\r\n\r\n%s",
                                  status, strlen(body), body);

    for (size_t i = 0; i < len; i++) {
        assert_int_equal(http_call_read(&call, kv_bytes(in, i), &answer), KV_EAGAIN);
    }
    return http_call_read(&call, kv_bytes(in, len), &answer);
}

static int error_reply(int status, const char *word, const char *outcome)
{
    char body[128];

    snprintf(body, sizeof body,
             "{\"error\":\"%s\",\"message\":\"m\",\"outcome\":\"%s\"}", word, outcome);
    return reply(status, body);
}

static const struct kv_result *done(int status, const char *body)
{
    assert_int_equal(reply(status, body), 0);
    assert_int_equal(answer.result.error, 0);
    assert_int_equal(answer.result.outcome, KV_DONE);
    return &answer.result;
}

static void expect_found(const struct kv_result *r, const char *value)
{
    assert_true(r->found);
    assert_int_equal(r->value.len, strlen(value));
    assert_memory_equal(r->value.data, value, r->value.len);
}

#define HEAD " HTTP/1.1\r\nHost: h"
#define JSON HEAD "\r\nContent-Type: application/json"

static void requests_carry_the_deadline_level_and_login(void **state)
{
    (void)state;
    call_set(KV_OP_GET, false);
    request.level = KV_LEVEL_QUORUM;
    expect_request("POST /v1/kv.get" JSON,
                   "{\"key\":\"k\",\"deadline_ms\":300,\"level\":\"quorum\"}");
    call_set(KV_OP_PUT, false);
    expect_request("POST /v1/kv.put" JSON,
                   "{\"key\":\"k\",\"deadline_ms\":300,\"value\":\"2\"}");
    call_set(KV_OP_CAS, true);
    expect_request(
        "POST /v1/kv.cas" JSON,
        "{\"key\":\"k\",\"deadline_ms\":300,\"expected\":\"1\",\"new\":\"2\"}");
    call_set(KV_OP_GET, true);
    expect_request("GET /v1/kv/k?deadline_ms=300&level=linearizable" HEAD, "");
    call_set(KV_OP_PUT, true);
    call.user = "a";
    call.secret = "b";
    expect_request("PUT /v1/kv/k?deadline_ms=300" HEAD "\r\nAuthorization: Basic YTpi",
                   "2");
}

static void valid_replies_have_the_outcome_done(void **state)
{
    (void)state;
    call_set(KV_OP_GET, false);
    expect_found(done(200, "{\"found\":true,\"value\":\"42\",\"rev\":7}"), "42");
    assert_false(done(200, "{\"found\":false,\"value\":null,\"rev\":0}")->found);
    call_set(KV_OP_GET, true);
    expect_found(done(200, "42"), "42");
    assert_int_equal(error_reply(404, "NOT_FOUND", "not_done"), 0);
    assert_true(answer.result.outcome == KV_DONE && !answer.result.found);
    call_set(KV_OP_PUT, true);
    done(200, "{\"rev\":7}");
    call_set(KV_OP_CAS, false);
    assert_true(done(200, "{\"swapped\":true,\"rev\":7}")->swapped);
    assert_false(done(200, "{\"swapped\":false,\"rev\":7}")->swapped);
}

static void the_status_decides_the_outcome(void **state)
{
    static const int statuses[] = {400, 403, 404, 409, 429, 503, 507};

    (void)state;
    for (int form = 0; form < 4; form++) {
        call_set(form < 2 ? KV_OP_PUT : KV_OP_GET, form % 2 == 1);
        for (size_t i = 0; i < KV_ARRAY_COUNT(statuses); i++) {
            assert_int_equal(error_reply(statuses[i], "BUSY", "not_done"), 0);
            assert_int_equal(answer.result.outcome, KV_NOT_DONE);
            assert_int_equal(answer.result.error, KV_ERR_BUSY);
            assert_int_equal(error_reply(statuses[i], "BUSY", "unknown"), KV_EPROTO);
        }
        assert_int_equal(error_reply(500, "UNKNOWN", "unknown"), 0);
        assert_int_equal(answer.result.outcome, KV_UNKNOWN);
        assert_int_equal(answer.result.error, KV_ERR_UNKNOWN);
        assert_int_equal(error_reply(500, "UNKNOWN", "not_done"), KV_EPROTO);
        assert_int_equal(error_reply(504, "TIMEOUT", "not_done"), KV_EPROTO);
        assert_int_equal(reply(503, ""), KV_EPROTO);
    }
}

static void malformed_replies_are_invalid(void **state)
{
    static const char *const bad[] = {
        "+OK\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{\"rev\":7}H",
    };

    (void)state;
    call_set(KV_OP_PUT, false);
    for (size_t i = 0; i < KV_ARRAY_COUNT(bad); i++) {
        assert_int_equal(http_call_read(&call, kv_bytes_str(bad[i]), &answer),
                         KV_EPROTO);
    }
    assert_int_equal(reply(200, "{\"rev\":7"), KV_EPROTO);
    assert_int_equal(error_reply(404, "NOT_FOUND", "not_done"), KV_EPROTO);
    assert_int_equal(error_reply(200, "BUSY", "not_done"), KV_EPROTO);
    call_set(KV_OP_CAS, false);
    assert_int_equal(reply(200, "{\"rev\":7}"), KV_EPROTO);
    call_set(KV_OP_GET, false);
    assert_int_equal(reply(200, "{\"found\":true,\"value\":null,\"rev\":7}"),
                     KV_EPROTO);
    assert_int_equal(reply(200, "{\"found\":false,\"value\":\"1\",\"rev\":7}"),
                     KV_EPROTO);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_carry_the_deadline_level_and_login),
        cmocka_unit_test(valid_replies_have_the_outcome_done),
        cmocka_unit_test(the_status_decides_the_outcome),
        cmocka_unit_test(malformed_replies_are_invalid),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
