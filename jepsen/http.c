/* jepsen/http.c - translates libkv requests to HTTP, and replies to results. */
#include "jepsen/http.h"

#include <jansson.h>
#include <llhttp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/tls/base64.h"
#include "rpc/user.h"

static bool is_raw(const struct http_call *call)
{
    return call->is_raw && call->watch == NULL &&
           (call->request->op == KV_OP_GET || call->request->op == KV_OP_PUT);
}

/* ---- requests ---- */

/* The arguments of "%.*s". */
#define TEXT(v) (int)(v).len, (const char *)(v).data

static const char *poll_write(const struct kv_watch_options *o, uint32_t wait_ms,
                              struct buf *body)
{
    buf_printf(body, "\"wait_ms\":%u,\"prev\":%s,", wait_ms,
               o->prev ? "true" : "false");
    if (o->only != KV_WATCH_ALL) {
        buf_printf(body, "\"only\":\"%s\",", o->only == KV_WATCH_PUTS ? "put" : "del");
    }
    if (o->pos.len > 0) {
        buf_printf(body, "\"pos\":\"");
        for (size_t i = 0; i < o->pos.len; i++) {
            buf_printf(body, "%02x", ((const uint8_t *)o->pos.data)[i]);
        }
        buf_printf(body, "\",");
    }
    if (o->what == KV_WATCH_RANGE) {
        buf_printf(body, "\"begin\":\"%.*s\",\"end\":\"%.*s\"", TEXT(o->key),
                   TEXT(o->end));
    } else {
        buf_printf(body, "\"%s\":\"%.*s\"", o->what == KV_WATCH_KEY ? "key" : "prefix",
                   TEXT(o->key));
    }
    return "kv.watch";
}

static const char *txn_write(const struct kv_txn *t, struct buf *body)
{
    KV_ASSERT(t->then_count <= HTTP_TXN_OPS_MAX);
    buf_printf(body, "\"then\":[");
    for (size_t i = 0; i < t->then_count; i++) {
        const struct kv_txn_op *op = &t->then[i];

        if (i > 0) {
            buf_append(body, ",", 1);
        }
        if (op->op == KV_OP_DEL) {
            buf_printf(body, "[\"del\",\"%.*s\"]", TEXT(op->key));
        } else {
            buf_printf(body, "[\"put\",\"%.*s\",\"%.*s\"]", TEXT(op->key),
                       TEXT(op->value));
        }
    }
    buf_printf(body, "]");
    return "kv.txn";
}

static const char *lock_write(const struct kv_request *q, struct buf *body)
{
    uv_timeval64_t now = {0};

    (void)uv_gettimeofday(&now);
    buf_printf(body, "\"name\":\"%.*s\",\"owner\":\"%.*s\",\"attempt\":%lld",
               TEXT(q->key), TEXT(q->owner),
               (long long)now.tv_sec * US_PER_S + now.tv_usec);
    if (q->op == KV_OP_LOCK_RELEASE) {
        return "lock.release";
    }
    buf_printf(body, ",\"ttl_ms\":%llu", (unsigned long long)q->ttl_ms);
    return "lock.acquire";
}

/* Appends the fields of the JSON form, and returns the method. */
static const char *fields_write(const struct kv_request *q, const char *level,
                                uint32_t ms, struct buf *body)
{
    if (q->op == KV_OP_TXN || q->op == KV_OP_LOCK || q->op == KV_OP_LOCK_RELEASE) {
        buf_printf(body, "\"deadline_ms\":%u,", ms);
        if (q->op == KV_OP_TXN) {
            return txn_write(q->txn, body);
        }
        return lock_write(q, body);
    }
    buf_printf(body, "\"key\":\"%.*s\",\"deadline_ms\":%u", TEXT(q->key), ms);
    if (q->op == KV_OP_GET) {
        buf_printf(body, ",\"level\":\"%s\"", level);
        return "kv.get";
    }
    if (q->op == KV_OP_PUT) {
        buf_printf(body, ",\"value\":\"%.*s\"", TEXT(q->value));
        return "kv.put";
    }
    if (q->op == KV_OP_DEL) {
        return "kv.del";
    }
    KV_ASSERT(q->op == KV_OP_CAS);
    buf_printf(body, ",\"expected\":\"%.*s\",\"new\":\"%.*s\"", TEXT(q->expected),
               TEXT(q->value));
    return "kv.cas";
}

void http_call_write(const struct http_call *call, struct buf *out)
{
    static const char *const levels[] = {
        [KV_LEVEL_DEFAULT] = "linearizable", [KV_LEVEL_LINEARIZABLE] = "linearizable",
        [KV_LEVEL_QUORUM] = "quorum",        [KV_LEVEL_SESSION] = "session",
        [KV_LEVEL_STALE] = "stale",
    };
    const struct kv_request *q = call->request;
    uint32_t ms = q->deadline_ms - q->deadline_ms / 4;
    struct buf body;

    buf_init(&body, HTTP_CALL_BYTES);
    if (is_raw(call) && q->op == KV_OP_GET) {
        buf_printf(out, "GET /v1/kv/%.*s?deadline_ms=%u&level=%s", TEXT(q->key), ms,
                   levels[q->level]);
    } else if (is_raw(call)) {
        buf_printf(out, "PUT /v1/kv/%.*s?deadline_ms=%u", TEXT(q->key), ms);
        buf_printf(&body, "%.*s", TEXT(q->value));
    } else {
        const char *method;

        buf_printf(&body, "{");
        if (call->watch != NULL) {
            method = poll_write(call->watch, q->wait_ms, &body);
        } else {
            method = fields_write(q, levels[q->level], ms, &body);
        }
        buf_printf(&body, "}");
        buf_printf(out, "POST /v1/%s", method);
    }
    if (strchr(call->host, ':') != NULL) { /* An IPv6 address. */
        buf_printf(out, " HTTP/1.1\r\nHost: [%s]\r\n", call->host);
    } else {
        buf_printf(out, " HTTP/1.1\r\nHost: %s\r\n", call->host);
    }
    if (!is_raw(call)) {
        buf_printf(out, "Content-Type: application/json\r\n");
    }
    if (call->user != NULL) {
        char login[USER_NAME_BYTES_MAX + USER_SECRET_BYTES_MAX + 2];
        char encoded[BASE64_LEN(sizeof login) + 1];

        snprintf(login, sizeof login, "%s:%s", call->user, call->secret);
        base64_encode(kv_bytes_str(login), encoded);
        buf_printf(out, "Authorization: Basic %s\r\n", encoded);
    }
    buf_printf(out, "Content-Length: %zu\r\n\r\n", body.len);
    buf_append_bytes(out, buf_bytes(&body));
    if (body.error != 0) {
        out->error = body.error;
    }
    buf_close(&body);
}

/* ---- replies ---- */

static int on_body(llhttp_t *parser, const char *data, size_t len)
{
    struct http_answer *a = parser->data;

    if (a->received.len > 0) { /* kvd does not send chunks. */
        return -1;
    }
    a->received = kv_bytes(data, len);
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    struct http_answer *a = parser->data;

    a->is_last = !llhttp_should_keep_alive(parser);
    return HPE_PAUSED;
}

/* Takes the result of a delete or a transaction. */
static bool write_take(json_t *body, struct http_answer *a)
{
    const json_t *results = json_object_get(body, "results");
    struct kv_result *r = &a->result;

    r->deleted = json_is_true(json_object_get(body, "deleted"));
    r->succeeded = json_is_true(json_object_get(body, "succeeded"));
    if (json_is_array(results) && json_array_size(results) == 0 &&
        json_is_true(json_object_get(body, "repeated"))) {
        /* A checker needs to know which keys were deleted. */
        r->error = KV_ERR_UNKNOWN;
        r->outcome = KV_UNKNOWN;
        r->text = "the node has resent the transaction, whose results are lost";
    }
    r->results = a->results;
    r->results_count = KV_MIN(json_array_size(results), (size_t)HTTP_TXN_OPS_MAX);
    for (size_t i = 0; i < r->results_count; i++) {
        const json_t *result = json_array_get(results, i);

        a->results[i].deleted = json_is_true(json_object_get(result, "deleted"));
        a->results[i].rev =
            (uint64_t)json_integer_value(json_object_get(result, "rev"));
    }
    return json_is_array(results) || json_is_boolean(json_object_get(body, "deleted"));
}

/* Takes the body of status 200. Returns false if it is not the request's result. */
static bool result_take(enum kv_op op, json_t *body, struct http_answer *a)
{
    const json_t *found = json_object_get(body, "found");
    const json_t *swapped = json_object_get(body, "swapped");
    const json_t *value = json_object_get(body, "value");

    if (op == KV_OP_LOCK || op == KV_OP_LOCK_RELEASE) {
        a->result.held = json_is_true(json_object_get(body, "acquired"));
        return json_is_boolean(
            json_object_get(body, op == KV_OP_LOCK ? "acquired" : "released"));
    }
    if (!json_is_integer(json_object_get(body, "rev"))) {
        return false;
    }
    a->result.rev = (uint64_t)json_integer_value(json_object_get(body, "rev"));
    a->result.at.group = (uint32_t)json_integer_value(
        json_object_get(json_object_get(body, "at"), "group"));
    if (op == KV_OP_DEL || op == KV_OP_TXN) {
        return write_take(body, a);
    }
    if (op != KV_OP_GET) {
        a->result.swapped = json_is_true(swapped);
        return op == KV_OP_PUT || json_is_boolean(swapped);
    }
    if (!json_is_true(found) || !json_is_string(value)) {
        return json_is_false(found) && json_is_null(value);
    }
    memcpy(a->body, json_string_value(value), json_string_length(value));
    a->result.found = true;
    a->result.value = kv_mem(a->body, json_string_length(value));
    return true;
}

/* Takes the body of any other status. Returns false if the two disagree. */
static bool error_take(int status, bool is_raw_get, json_t *body, struct http_answer *a)
{
    bool is_unknown = status == 500;
    const char *word, *message, *outcome;

    if (json_unpack(body, "{s:s, s:s, s:s}", "error", &word, "message", &message,
                    "outcome", &outcome) != 0) {
        return false;
    }
    if (strcmp(word, "NOT_FOUND") == 0) {
        return is_raw_get && status == 404;
    }
    a->result.error = kv_err_from_word(word, strlen(word));
    a->result.outcome = is_unknown ? KV_UNKNOWN : KV_NOT_DONE;
    snprintf(a->body, sizeof a->body, "%d %s", status, message);
    a->result.text = a->body;
    return (is_unknown || status == 503 || status == 507 || status / 100 == 4) &&
           strcmp(outcome, is_unknown ? "unknown" : "not_done") == 0;
}

int http_call_read(const struct http_call *call, struct kv_bytes in,
                   struct http_answer *answer)
{
    static const llhttp_settings_t settings = {.on_body = on_body,
                                               .on_message_complete = on_complete};
    const char *text = (const char *)in.data;
    bool is_raw_get = is_raw(call) && call->request->op == KV_OP_GET, is_valid;
    llhttp_t parser;
    llhttp_errno_t rc;
    json_t *body;

    *answer = (struct http_answer){
        .result = {.outcome = KV_DONE, .text = "", .value = kv_nil()}};
    llhttp_init(&parser, HTTP_RESPONSE, &settings);
    parser.data = answer;
    rc = llhttp_execute(&parser, text, in.len);
    if (rc != HPE_PAUSED || llhttp_get_error_pos(&parser) != text + in.len) {
        return rc == HPE_OK ? KV_EAGAIN : KV_EPROTO;
    }
    if (call->watch == NULL && answer->received.len > sizeof answer->body) {
        return KV_EPROTO;
    }
    if ((is_raw_get || call->watch != NULL) && parser.status_code == 200) {
        answer->result.found = true;
        answer->result.value = kv_mem(answer->received.data, answer->received.len);
        return 0;
    }
    body = json_loadb((const char *)answer->received.data, answer->received.len,
                      JSON_REJECT_DUPLICATES, NULL);
    if (parser.status_code == 200) {
        is_valid = result_take(call->request->op, body, answer);
    } else {
        is_valid = error_take(parser.status_code, is_raw_get, body, answer);
    }
    json_decref(body);
    return is_valid ? 0 : KV_EPROTO;
}

static struct kv_view view_of(const json_t *object, const char *name)
{
    const json_t *text = json_object_get(object, name);

    if (!json_is_string(text)) {
        return kv_nil();
    }
    return kv_mem(json_string_value(text), json_string_length(text));
}

static bool hex_decode(struct kv_view hex, uint8_t *out, size_t capacity)
{
    const char *text = hex.data;

    if (hex.len == 0 || hex.len % 2 != 0 || hex.len / 2 > capacity ||
        strspn(text, "0123456789abcdef") != hex.len) {
        return false;
    }
    for (size_t i = 0; i < hex.len / 2; i++) {
        out[i] =
            (uint8_t)strtoul((char[]){text[2 * i], text[2 * i + 1], '\0'}, NULL, 16);
    }
    return true;
}

bool http_poll_read(struct kv_view json,
                    void (*on_batch)(const struct kv_watch_batch *batch, void *ctx),
                    void *ctx)
{
    json_t *body = json_loadb(json.data, json.len, JSON_REJECT_DUPLICATES, NULL);
    const json_t *list = json_object_get(body, "events");
    struct kv_view hex = view_of(body, "pos");
    struct kv_event *events =
        kv_mem_zalloc((json_array_size(list) + 1) * sizeof *events);
    uint8_t pos[HTTP_CALL_BYTES / 4];
    struct kv_watch_batch batch = {.text = "",
                                   .events = events,
                                   .events_count = json_array_size(list),
                                   .pos = kv_mem(pos, hex.len / 2)};
    bool is_valid = false;

    if (events != NULL && json_is_array(list)) {
        is_valid = hex_decode(hex, pos, sizeof pos);
    }
    for (size_t i = 0; is_valid && i < batch.events_count; i++) {
        const json_t *e = json_array_get(list, i);
        const char *type = view_of(e, "type").data;

        is_valid =
            type != NULL && (strcmp(type, "put") == 0 || strcmp(type, "del") == 0);
        events[i] = (struct kv_event){
            .type = is_valid && type[0] == 'p' ? KV_EVENT_PUT : KV_EVENT_DEL,
            .key = view_of(e, "key"),
            .value = view_of(e, "value"),
            .prev = view_of(e, "prev"),
            .rev = (uint64_t)json_integer_value(json_object_get(e, "rev"))};
    }
    if (is_valid) {
        on_batch(&batch, ctx);
    }
    kv_mem_free(events);
    json_decref(body);
    return is_valid;
}
