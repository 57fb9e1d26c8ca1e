/* jepsen/wire/http.c - reads the HTTP API: its methods, and its raw values. */
#include "jepsen/wire/wire_internal.h"

#include <jansson.h>
#include <llhttp.h>
#include <strings.h>

#include "rpc/method.h"

#define METHOD_PATH "/v1/"
#define VALUE_PATH  "/v1/kv/"
#define EXPECT      "expect"

enum {
    URL_BYTES_MAX = 64 * 1024,
    BODY_BYTES_MAX = 32 * 1024 * 1024,
    FIELD_BYTES_MAX = 256,
    SKIP_BODY = 1, /* For llhttp. */
};

struct side {
    llhttp_t parser;
    struct buf url, field, body;
    bool lacks_body;
    bool has_expect;
    bool keeps_alive;
};

struct state {
    struct side sides[2];
    struct rpc_decoder decoder;
    bool is_open;
};

/* ---- messages ---- */

static int on_begin(llhttp_t *parser)
{
    struct side *side = parser->data;

    buf_reset(&side->url);
    buf_reset(&side->body);
    side->has_expect = false;
    return 0;
}

static int on_url(llhttp_t *parser, const char *data, size_t len)
{
    struct side *side = parser->data;

    buf_append(&side->url, data, len);
    return 0;
}

static int on_field(llhttp_t *parser, const char *data, size_t len)
{
    struct side *side = parser->data;

    buf_append(&side->field, data, len);
    return 0;
}

static int on_field_end(llhttp_t *parser)
{
    struct side *side = parser->data;

    if (side->field.len == strlen(EXPECT) &&
        strncasecmp((const char *)side->field.data, EXPECT, strlen(EXPECT)) == 0) {
        side->has_expect = true;
    }
    buf_reset(&side->field);
    return 0;
}

static int on_headers(llhttp_t *parser)
{
    struct side *side = parser->data;

    side->keeps_alive = llhttp_should_keep_alive(parser) != 0;
    return side->lacks_body ? SKIP_BODY : 0;
}

static int on_body(llhttp_t *parser, const char *data, size_t len)
{
    struct side *side = parser->data;

    buf_append(&side->body, data, len);
    return 0;
}

static int on_complete(llhttp_t *parser)
{
    (void)parser;
    return HPE_PAUSED;
}

static void side_init(struct side *side, llhttp_type_t type)
{
    static const llhttp_settings_t settings = {.on_message_begin = on_begin,
                                               .on_url = on_url,
                                               .on_header_field = on_field,
                                               .on_header_field_complete = on_field_end,
                                               .on_headers_complete = on_headers,
                                               .on_body = on_body,
                                               .on_message_complete = on_complete};

    llhttp_init(&side->parser, type, &settings);
    side->parser.data = side;
    buf_init(&side->url, URL_BYTES_MAX);
    buf_init(&side->field, FIELD_BYTES_MAX);
    buf_init(&side->body, BODY_BYTES_MAX);
}

/* Does the client wait for the node before it completes this message? It may wait for
 * "100 Continue", and llhttp takes Redis's inline `GET /key` for a request line
 * without a version. */
static bool awaits_node(const struct side *side, struct kv_bytes bytes)
{
    return side->has_expect || (side->parser.http_major == 0 &&
                                memchr(bytes.data, '\n', bytes.len) != NULL);
}

static int http_scan(void *state, const struct wire *w, enum wire_side from,
                     struct kv_bytes bytes, size_t seen, size_t *out_len)
{
    struct state *s = state;
    struct side *side = &s->sides[from];
    const struct wire_request *oldest = wire_oldest(w);
    const char *text = (const char *)bytes.data;
    llhttp_errno_t rc;

    if (!s->is_open) {
        if (rpc_decoder_init(&s->decoder) != 0) {
            return KV_ENOMEM;
        }
        side_init(&s->sides[WIRE_CLIENT], HTTP_REQUEST);
        side_init(&s->sides[WIRE_NODE], HTTP_RESPONSE);
        s->is_open = true;
    }
    side->lacks_body = from == WIRE_NODE && oldest != NULL && oldest->is_head;
    rc = llhttp_execute(&side->parser, text + seen, bytes.len - seen);
    if (rc != HPE_PAUSED) {
        return rc == HPE_OK && !awaits_node(side, bytes) ? KV_EAGAIN : KV_EPROTO;
    }
    *out_len = (size_t)(llhttp_get_error_pos(&side->parser) - text);
    llhttp_resume(&side->parser);
    return 0;
}

/* Returns NULL if the body is not JSON. */
static json_t *body_load(const struct side *side)
{
    return json_loadb((const char *)side->body.data, side->body.len, JSON_ALLOW_NUL,
                      NULL);
}

/* ---- requests ---- */

/* Base64 is left encoded, which still tells keys apart. */
static struct kv_bytes bytes_of(const json_t *value)
{
    if (json_is_object(value)) {
        value = json_object_get(value, "b64");
    }
    return kv_bytes(json_string_value(value), json_string_length(value));
}

static uint64_t number_get(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static void ops_read(const json_t *ops, bool is_then, struct wire_request *request)
{
    for (size_t i = 0; i < json_array_size(ops); i++) {
        const json_t *op = json_array_get(ops, i);
        enum rpc_txn_verb verb = RPC_TXN_GET;

        (void)rpc_txn_verb_find(bytes_of(json_array_get(op, 0)), &verb);
        wire_op_add(request, is_then, verb, bytes_of(json_array_get(op, 1)),
                    bytes_of(json_array_get(op, 2)));
    }
}

static void params_read(enum rpc_method method, const json_t *params,
                        struct wire_request *request)
{
    static const char *const key_names[] = {"key", "name", "prefix"};
    enum rpc_level level = RPC_LINEARIZABLE;

    ops_read(json_object_get(params, "then"), true, request);
    ops_read(json_object_get(params, "else"), false, request);
    for (size_t i = 0; i < KV_ARRAY_COUNT(key_names); i++) {
        const struct kv_bytes key = bytes_of(json_object_get(params, key_names[i]));

        if (key.len > 0) {
            wire_key_add(request, key, strcmp(key_names[i], "prefix") == 0);
        }
    }
    if (request->spans_count == 0) {
        wire_range_add(request, bytes_of(json_object_get(params, "begin")),
                       bytes_of(json_object_get(params, "end")));
    }
    wire_method_set(request, method, number_get(params, "wait_ms") > 0);
    request->is_fenced = json_array_size(json_object_get(params, "fence")) > 0 ||
                         json_array_size(json_object_get(params, "under")) > 0;
    wire_owner_set(request, bytes_of(json_object_get(params, "owner")));
    (void)method_find_level(bytes_of(json_object_get(params, "level")), &level);
    request->may_be_stale = level == RPC_STALE || level == RPC_SESSION;
    request->token = number_get(params, "token");
    request->call = wire_call(bytes_of(json_object_get(params, "idem")),
                              number_get(params, "session"), number_get(params, "seq"));
    request->deadline_ms = (uint32_t)number_get(params, "deadline_ms");
    request->ttl_ms = (uint32_t)number_get(params, "ttl_ms");
}

/* Removes `prefix` from the path, if it begins with that. */
static bool prefix_take(struct kv_bytes *path, const char *prefix)
{
    const size_t len = strlen(prefix);

    if (path->len < len || memcmp(path->data, prefix, len) != 0) {
        return false;
    }
    *path = kv_bytes(path->data + len, path->len - len);
    return true;
}

static bool url_has(const struct side *side, const char *part)
{
    return memmem(side->url.data, side->url.len, part, strlen(part)) != NULL;
}

static void http_request_read(void *state, struct wire_message *m)
{
    const struct side *side = &((struct state *)state)->sides[WIRE_CLIENT];
    const uint8_t verb = side->parser.method;
    struct kv_bytes path = kv_bytes(side->url.data, 0);

    while (path.len < side->url.len && path.data[path.len] != '?') {
        path.len++;
    }
    m->request.is_head = verb == HTTP_HEAD;
    m->request.closes = !side->keeps_alive;
    if (prefix_take(&path, VALUE_PATH)) {
        enum rpc_method method = RPC_KV_GET;

        if (verb == HTTP_PUT || verb == HTTP_DELETE) {
            method = verb == HTTP_PUT ? RPC_KV_PUT : RPC_KV_DEL;
        }
        wire_method_set(&m->request, method, false);
        wire_key_add(&m->request, path, false);
        m->request.is_fenced = url_has(side, "fence=") || url_has(side, "under=");
    } else if (verb == HTTP_POST && prefix_take(&path, METHOD_PATH)) {
        json_t *params = body_load(side);

        params_read(method_find(path), params, &m->request);
        json_decref(params);
    }
}

/* ---- responses ---- */

static void json_result_read(json_t *result, struct wire_message *m)
{
    const char *name;
    json_t *value;

    m->is_ok = m->has_effect = true;
    m->token = number_get(result, "token");
    json_object_foreach(result, name, value)
    {
        if (json_is_boolean(value) &&
            wire_denies_effect(kv_bytes_str(name), json_is_true(value), &m->request)) {
            m->has_effect = false;
        }
    }
}

static void http_response_read(void *state, struct wire *w, struct wire_message *m)
{
    struct state *s = state;
    const struct side *side = &s->sides[WIRE_NODE];
    json_t *result;

    if (side->parser.status_code < 200) {
        return; /* "100 Continue" precedes the response. */
    }
    if (!wire_answer(w, 0, m) || side->parser.status_code != 200) {
        return;
    }
    if (m->request.kind != WIRE_WRITE && m->request.kind != WIRE_ACQUIRE) {
        m->is_ok = true;
        return;
    }
    result = body_load(side);
    if (result != NULL) {
        json_result_read(result, m);
        json_decref(result);
    } else {
        wire_result_read(&s->decoder, buf_bytes(&side->body), m);
    }
}

static void http_refuse(const struct wire_request *request, struct buf *out)
{
    static const char body[] =
        "{\"error\":\"NO_LEADER\",\"message\":\"" WIRE_REFUSAL_TEXT
        "\",\"outcome\":\"not_done\"}\n";

    buf_printf(out,
               "HTTP/1.1 503 Service Unavailable\r\n"
               "Content-Type: application/json\r\n"
               "Content-Length: %zu\r\n\r\n%s",
               strlen(body), request->is_head ? "" : body);
}

static void http_close(void *state)
{
    struct state *s = state;

    for (size_t i = 0; s->is_open && i < KV_ARRAY_COUNT(s->sides); i++) {
        buf_close(&s->sides[i].url);
        buf_close(&s->sides[i].field);
        buf_close(&s->sides[i].body);
    }
    if (s->is_open) {
        rpc_decoder_close(&s->decoder);
    }
}

const struct wire_protocol wire_http = {
    .state_bytes = sizeof(struct state),
    .is_ordered = true,
    .scan = http_scan,
    .request_read = http_request_read,
    .response_read = http_response_read,
    .refuse = http_refuse,
    .close = http_close,
};
