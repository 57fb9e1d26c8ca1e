/* tests/fuzz/fuzz_json.c - the JSON converters of the HTTP API, in both directions.
 *
 * The first line of the input names a method; the rest is used as a body, a URL, a
 * response and a value. An accepted request must be well-formed MessagePack, output
 * must be valid JSON without control characters, and any value must survive the way
 * to JSON and back.
 */
#include <string.h>

#include <jansson.h>

#include "rpc/scan.h"
#include "server/http/json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static struct rpc_decoder decoder;
static struct rpc_error error;
static struct buf wire;
static struct buf out;

/* Checks the outcome of a conversion. Returns true if the decoder accepts it too. */
static bool check_request(int rc, enum rpc_method method, struct rpc_request *q)
{
    if (rc != 0) {
        KV_ASSERT(rc == KV_EBADREQUEST || rc == KV_ETOOLARGE);
        KV_ASSERT(error.code == rc && error.len > 0 && wire.len == 0);
        return false;
    }
    rc = scan_whole(&scan_limits_request, wire.data, wire.len);
    KV_ASSERT(rc == 0);
    rc = rpc_request_decode(&decoder, buf_bytes(&wire), q, &error);
    KV_ASSERT(rc != KV_EPROTO && q->method == method);
    return rc == 0;
}

/* Returns the parsed output, and empties the buffer. */
static json_t *check_output(void)
{
    json_error_t why;
    json_t *json;

    KV_ASSERT(out.error == 0 && out.data[out.len - 1] == '\n');
    for (size_t i = 0; i + 1 < out.len; i++) {
        KV_ASSERT(out.data[i] >= ' ' && out.data[i] != 0x7f);
        KV_ASSERT(out.data[i] != 0xc2 || out.data[i + 1] >= 0xa0);
    }
    json = json_loadb((const char *)out.data, out.len,
                      JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &why);
    /* A NUL in a field's name is valid JSON that jansson does not support. */
    KV_ASSERT(json != NULL || json_error_code(&why) == json_error_null_byte_in_key);
    buf_reset(&out);
    return json;
}

static void fuzz_requests(enum rpc_method method, struct kv_bytes text)
{
    struct http_json_call call = {.method = method};
    struct kv_bytes key = kv_bytes(text.data, KV_MIN(text.len, (size_t)4));
    struct kv_bytes query = kv_bytes(text.data + key.len, text.len - key.len);
    struct rpc_request q;

    buf_reset(&wire);
    (void)check_request(http_json_request(&call, text, &wire, &error), method, &q);
    if (method == RPC_KV_GET || method == RPC_KV_PUT || method == RPC_KV_DEL) {
        buf_reset(&wire);
        (void)check_request(
            http_json_raw_request(&call, key, query, text, &wire, &error), method, &q);
    }
}

static void fuzz_replies(struct kv_bytes message)
{
    struct kv_bytes tail;
    uint32_t count = 0;
    uint32_t msgid;
    int rc;

    (void)http_json_error(KV_EBADREQUEST, message, &out);
    json_decref(check_output());
    if (scan_whole(&scan_limits_response, message.data, message.len) != 0) {
        return;
    }
    if (rpc_response_split(message, &msgid, &tail) == 0) {
        (void)http_json_reply(RPC_KV_TXN, tail, &out);
        json_decref(check_output());
    }
    http_json_events_begin(&out);
    rc = http_json_events_add(message, HTTP_JSON_ESCAPED, &count, &out);
    KV_ASSERT(rc == 0 || count == 0);
    http_json_events_end(message, false, &out);
    json_decref(check_output());
}

/* Sends the `value` of a kv.get result back in a kv.put, as the same JSON text. */
static void fuzz_round_trip(struct kv_bytes value)
{
    static const char head[] = "{\"found\":true,\"rev\":0,";
    static const char foot[] =
        ",\"at\":{\"group\":0,\"rev\":0,\"term\":0,\"node\":0,\"level\":"
        "\"linearizable\",\"age_ms\":0}}\n";
    struct http_json_call call = {.method = RPC_KV_PUT};
    struct rpc_request q;
    struct kv_bytes tail;
    uint32_t msgid;
    bool ok;

    buf_reset(&wire);
    rpc_reply_get(&wire, 1, &(struct rpc_at){0}, &(struct rpc_item){.value = value});
    ok = rpc_response_split(buf_bytes(&wire), &msgid, &tail) == 0 &&
         http_json_reply(RPC_KV_GET, tail, &out) == 200;
    KV_ASSERT(ok);
    memset(out.data + 1, ' ', strlen(head) - 1);
    buf_rewind(&out, out.len - strlen(foot));
    buf_append_bytes(&out, kv_bytes_str(",\"key\":\"k\"}\n"));
    buf_reset(&wire);
    ok = check_request(http_json_request(&call, buf_bytes(&out), &wire, &error),
                       RPC_KV_PUT, &q);
    KV_ASSERT(ok && kv_bytes_equal(q.value, value));
    json_decref(check_output());
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const uint8_t *newline = len > 0 ? memchr(data, '\n', len) : NULL;
    size_t name_len = newline != NULL ? (size_t)(newline - data) : 0;
    enum rpc_method method;
    struct kv_bytes rest;
    int rc;

    if (newline == NULL || len > KV_VALUE_BYTES_MAX) {
        return 0;
    }
    method = http_json_method(kv_bytes(data, name_len));
    rest = kv_bytes(newline + 1, len - name_len - 1);
    rc = rpc_decoder_init(&decoder);
    KV_ASSERT(rc == 0);
    buf_init(&wire, 2 * KV_REQUEST_BYTES_MAX);
    buf_init(&out, 8 * KV_RESPONSE_BYTES_MAX);
    if (method != RPC_UNKNOWN) {
        fuzz_requests(method, rest);
    }
    fuzz_replies(rest);
    fuzz_round_trip(rest);
    buf_close(&wire);
    buf_close(&out);
    rpc_decoder_close(&decoder);
    return 0;
}
