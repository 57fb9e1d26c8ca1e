/* jepsen/http.c - translates libkv requests to HTTP, and replies to results. */
#include "jepsen/http.h"

#include <jansson.h>
#include <llhttp.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/tls/base64.h"

static bool is_raw(const struct http_call *call)
{
    return call->is_raw && call->request->op != KV_OP_CAS;
}

/* ---- requests ---- */

/* The arguments of "%.*s". */
#define TEXT(v) (int)(v).len, (const char *)(v).data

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
        buf_printf(&body, "{\"key\":\"%.*s\",\"deadline_ms\":%u,", TEXT(q->key), ms);
        if (q->op == KV_OP_GET) {
            buf_printf(out, "POST /v1/kv.get");
            buf_printf(&body, "\"level\":\"%s\"}", levels[q->level]);
        } else if (q->op == KV_OP_PUT) {
            buf_printf(out, "POST /v1/kv.put");
            buf_printf(&body, "\"value\":\"%.*s\"}", TEXT(q->value));
        } else {
            buf_printf(out, "POST /v1/kv.cas");
            buf_printf(&body, "\"expected\":\"%.*s\",\"new\":\"%.*s\"}",
                       TEXT(q->expected), TEXT(q->value));
        }
    }
    buf_printf(out, " HTTP/1.1\r\nHost: %s\r\n%s", call->host,
               is_raw(call) ? "" : "Content-Type: application/json\r\n");
    if (call->user != NULL) {
        char login[256], encoded[BASE64_LEN(sizeof login) + 1];

        snprintf(login, sizeof login, "%s:%s", call->user, call->secret);
        base64_encode(kv_bytes_str(login), encoded);
        buf_printf(out, "Authorization: Basic %s\r\n", encoded);
    }
    buf_printf(out, "Content-Length: %zu\r\n\r\n", body.len);
    buf_append_bytes(out, buf_bytes(&body));
    out->error = body.error != 0 ? body.error : out->error;
    buf_close(&body);
}

/* ---- replies ---- */

static int on_body(llhttp_t *parser, const char *data, size_t len)
{
    struct http_answer *a = parser->data;

    if (len > sizeof a->body - a->body_len) {
        return -1;
    }
    memcpy(a->body + a->body_len, data, len);
    a->body_len += len;
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    struct http_answer *a = parser->data;

    a->is_last = !llhttp_should_keep_alive(parser);
    return HPE_PAUSED;
}

/* Takes the body of status 200. Returns false if it is not the request's result. */
static bool result_take(enum kv_op op, json_t *body, struct http_answer *a)
{
    const json_t *found = json_object_get(body, "found");
    const json_t *swapped = json_object_get(body, "swapped");
    const json_t *value = json_object_get(body, "value");

    if (!json_is_integer(json_object_get(body, "rev"))) {
        return false;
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
    if (is_raw_get && parser.status_code == 200) {
        answer->result.found = true;
        answer->result.value = kv_mem(answer->body, answer->body_len);
        return 0;
    }
    body = json_loadb(answer->body, answer->body_len, JSON_REJECT_DUPLICATES, NULL);
    is_valid = parser.status_code == 200
                   ? result_take(call->request->op, body, answer)
                   : error_take(parser.status_code, is_raw_get, body, answer);
    json_decref(body);
    return is_valid ? 0 : KV_EPROTO;
}
