/* server/http/json_request.c - converts a JSON object to a MessagePack-RPC request.
 *
 * This file checks names and JSON types. rpc_request_decode() checks the values. */
#include <stdio.h>

#include <jansson.h>

#include "common/tls/base64.h"
#include "common/util/encoding.h"
#include "common/util/text.h"
#include "rpc/pack.h"
#include "server/http/json.h"
#include "server/http/json_internal.h"

enum {
    DEPTH_MAX = 8, /* The deepest valid value, {"b64"} in a txn, is at depth 4. */
    /* Leaves room for the envelope and the names of the options. */
    VALUES_MAX = KV_REQUEST_NODES_MAX - 96,
};

struct convert {
    struct http_json_call *call;
    struct buf *out;
    struct rpc_error *error;
    struct buf scratch; /* The bytes that were decoded last. */
    bool is_prefix;     /* The request is a watch of a prefix. */
    bool writes_nulls;  /* `key` or `prefix` is null, so a null bound is unset too. */
    uint32_t count;
    struct http_json_field fields[HTTP_JSON_FIELDS_MAX];
    json_t *values[HTTP_JSON_FIELDS_MAX]; /* Owned; NULL if the field is absent. */
};

#define REFUSE(c, format, ...)                               \
    rpc_error_set((c)->error, KV_EBADREQUEST, "%s: " format, \
                  rpc_method_name((c)->call->method), __VA_ARGS__)

static int refuse_memory(const struct convert *c)
{
    return rpc_error_set(c->error, KV_ENOMEM, "out of memory");
}

/* ---- parsing ---- */

/* Limits the depth and size of the tree before jansson allocates it. The scan agrees
 * with jansson on where strings end up to the first syntax error, where jansson
 * stops. */
static int text_check(const struct convert *c, struct kv_bytes text)
{
    uint32_t values = 0;
    int depth = 0;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];

        if (byte == '"') {
            for (i++; i < text.len && text.data[i] != '"'; i++) {
                if (text.data[i] == '\\') {
                    i++;
                }
            }
        } else if (byte == ']' || byte == '}') {
            depth--;
        } else if (byte == '[' || byte == '{' || byte == ',') {
            if (byte != ',') {
                depth++;
            }
            if (depth > DEPTH_MAX) {
                return REFUSE(c, "the JSON is nested more than %d levels deep",
                              DEPTH_MAX);
            }
            if (++values > VALUES_MAX) {
                return rpc_error_set(c->error, KV_ETOOLARGE,
                                     "%s: the JSON has more than %d elements",
                                     rpc_method_name(c->call->method), VALUES_MAX);
            }
        }
    }
    return 0;
}

static int text_parse(const struct convert *c, struct kv_bytes text, json_t **out)
{
    json_error_t why;
    int rc = text_check(c, text);

    if (rc != 0) {
        return rc;
    }
    *out = json_loadb((const char *)text.data, text.len,
                      JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_ANY, &why);
    if (*out != NULL) {
        return 0;
    }
    if (why.text[0] == '\0' || json_error_code(&why) == json_error_out_of_memory) {
        return refuse_memory(c);
    }
    return REFUSE(c, "invalid JSON at line %d, column %d: %s", why.line, why.column,
                  why.text);
}

/* ---- fields ---- */

/* Returns c->count if the method has no such field. */
static uint32_t field_find(const struct convert *c, struct kv_bytes name)
{
    uint32_t i = 0;

    while (i < c->count && !kv_bytes_equal(name, kv_bytes_str(c->fields[i].name))) {
        i++;
    }
    return i;
}

/* Returns NULL if the field is absent. */
static json_t *field_get(const struct convert *c, const char *name)
{
    uint32_t i = field_find(c, kv_bytes_str(name));

    return i < c->count ? c->values[i] : NULL;
}

static int refuse_unknown(const struct convert *c, struct kv_bytes name)
{
    char quoted[TEXT_QUOTE_BYTES];
    char names[KV_ERROR_TEXT_MAX] = "";
    size_t len = 0;

    for (uint32_t i = 0; i < c->count && len < sizeof names; i++) {
        len +=
            (size_t)snprintf(names + len, sizeof names - len, " %s", c->fields[i].name);
    }
    return REFUSE(c, "unknown field %s; the fields are:%s", text_quote(name, quoted),
                  names);
}

/* Accepts 1e3 and 1000.0 as well, up to 2^53, like the MessagePack protocol. */
static bool value_integer(const json_t *value, int64_t *out)
{
    double real = json_real_value(value);

    if (json_is_integer(value)) {
        *out = json_integer_value(value);
        return true;
    }
    if (!json_is_real(value) || real <= -0x1p53 || real >= 0x1p53) {
        return false;
    }
    *out = (int64_t)real;
    return (double)*out == real;
}

static bool value_is_bytes(const json_t *value)
{
    return json_is_string(value) || (json_object_size(value) == 1 &&
                                     json_is_string(json_object_get(value, "b64")));
}

static bool value_has_type(const json_t *value, enum http_json_type type)
{
    int64_t number;

    switch (type) {
    case FIELD_BYTES:
        return value_is_bytes(value);
    case FIELD_NULLABLE:
        return value_is_bytes(value) || json_is_null(value);
    case FIELD_HEX:
    case FIELD_WORD:
        return json_is_string(value);
    case FIELD_UINT:
    case FIELD_INT:
        return value_integer(value, &number) && (number >= 0 || type == FIELD_INT);
    case FIELD_BOOL:
        return json_is_boolean(value);
    case FIELD_LIST:
        return json_is_array(value);
    case FIELD_ANY:
        break;
    }
    return true;
}

static int refuse_type(const struct convert *c, const struct http_json_field *field)
{
#define FIELD_TYPE_TEXT(name, text) [name] = (text),
    static const char *const texts[] = {FIELD_TYPE_MAP(FIELD_TYPE_TEXT)};
#undef FIELD_TYPE_TEXT

    return REFUSE(c, "field %s must be %s", field->name, texts[field->type]);
}

/* Stores a reference to `value`. An optional field that is null counts as absent,
 * except for the bounds of a range and the fields that restrict a write. */
static int field_set(struct convert *c, struct kv_bytes name, json_t *value)
{
    uint32_t i = field_find(c, name);
    const struct http_json_field *field = &c->fields[i];

    if (i == c->count) {
        return refuse_unknown(c, name);
    }
    if (c->values[i] != NULL) {
        return REFUSE(c, "field %s is given twice", field->name);
    }
    if (json_is_null(value) && !field->is_required && field->type != FIELD_NULLABLE &&
        !field->refuses_null) {
        c->writes_nulls |=
            strcmp(field->name, "key") == 0 || strcmp(field->name, "prefix") == 0;
        return 0;
    }
    if (!value_has_type(value, field->type)) {
        return refuse_type(c, field);
    }
    c->values[i] = json_incref(value);
    return 0;
}

/* Like field_set(), but takes ownership of `value`, which is NULL without memory. */
static int field_set_new(struct convert *c, struct kv_bytes name, json_t *value)
{
    int rc;

    if (value == NULL) {
        return refuse_memory(c);
    }
    rc = field_set(c, name, value);
    json_decref(value);
    return rc;
}

/* ---- packing ---- */

static struct kv_bytes string_bytes(const json_t *string)
{
    return kv_bytes(json_string_value(string), json_string_length(string));
}

/* Returns room for `bytes` bytes that is valid until the next call, or NULL. */
static uint8_t *scratch_reserve(struct convert *c, size_t bytes)
{
    buf_reset(&c->scratch);
    return buf_reserve(&c->scratch, bytes + 1);
}

/* Decodes a value for which value_is_bytes() is true. */
static int value_bytes(struct convert *c, const char *name, const json_t *value,
                       struct kv_bytes *out)
{
    struct kv_bytes text;
    uint8_t *space;
    size_t len;

    if (json_is_string(value)) {
        *out = string_bytes(value);
        return 0;
    }
    text = string_bytes(json_object_get(value, "b64"));
    space = scratch_reserve(c, text.len);
    if (space == NULL) {
        return refuse_memory(c);
    }
    if (!base64_decode(text, space, text.len, &len)) {
        return REFUSE(c, "field %s: b64 must be standard base64 with padding", name);
    }
    *out = kv_bytes(space, len);
    return 0;
}

/* `name` is the enclosing field. An absent value becomes nil. */
/* NOLINTNEXTLINE(misc-no-recursion): text_check() limits the depth. */
static int pack_value(struct convert *c, const char *name, const json_t *value)
{
    struct kv_bytes bytes = {0};
    int64_t number;
    int rc = 0;

    if (value_is_bytes(value)) {
        rc = value_bytes(c, name, value, &bytes);
        pack_bin(c->out, bytes);
    } else if (value == NULL || json_is_null(value)) {
        pack_nil(c->out);
    } else if (json_is_boolean(value)) {
        pack_bool(c->out, json_is_true(value));
    } else if (value_integer(value, &number)) {
        pack_int(c->out, number);
    } else if (json_is_array(value)) {
        pack_array(c->out, (uint32_t)json_array_size(value));
        for (size_t i = 0; i < json_array_size(value) && rc == 0; i++) {
            rc = pack_value(c, name, json_array_get(value, i));
        }
    } else if (json_is_real(value)) {
        rc = REFUSE(c, "field %s contains a number that is not an integer", name);
    } else {
        rc = REFUSE(c,
                    "field %s contains an object other than {\"b64\": \"...\"}; "
                    "write compares and operations as arrays, and values as strings",
                    name);
    }
    return rc;
}

static int pack_field(struct convert *c, uint32_t i)
{
    struct kv_bytes text = string_bytes(c->values[i]);
    uint8_t *space;

    if (c->fields[i].type != FIELD_HEX) {
        return pack_value(c, c->fields[i].name, c->values[i]);
    }
    /* An empty variable must not make a watch skip to the present. */
    if (text.len == 0 && strcmp(c->fields[i].name, "pos") == 0) {
        return refuse_type(c, &c->fields[i]);
    }
    space = scratch_reserve(c, text.len / 2);
    if (space == NULL) {
        return refuse_memory(c);
    }
    for (size_t at = 0; at < text.len; at += 2) {
        int byte = encoding_hex_byte(text.data + at); /* A NUL follows the text. */

        if (byte < 0) {
            return refuse_type(c, &c->fields[i]);
        }
        space[at / 2] = (uint8_t)byte;
    }
    pack_bin(c->out, kv_bytes(space, text.len / 2));
    return 0;
}

static bool is_given(const json_t *value)
{
    return value != NULL && !json_is_null(value);
}

/* A null bound means unbounded, unless the client writes all unset fields as null. */
static bool has_bound(const struct convert *c, const json_t *bound)
{
    return c->writes_nulls ? is_given(bound) : bound != NULL;
}

static int pack_watched(struct convert *c)
{
    const json_t *key = field_get(c, "key");
    const json_t *prefix = field_get(c, "prefix");
    const json_t *begin = field_get(c, "begin");
    const json_t *end = field_get(c, "end");
    bool has_name = key != NULL || prefix != NULL;
    bool has_two_forms = (key != NULL && prefix != NULL) ||
                         (has_name && (is_given(begin) || is_given(end)));
    int rc;

    if (has_two_forms || (!has_name && !has_bound(c, begin) && !has_bound(c, end))) {
        return REFUSE(c, "give exactly one of %s", "key, prefix, or begin and end");
    }
    if (key != NULL) {
        return pack_value(c, "key", key);
    }
    if (prefix != NULL) {
        c->is_prefix = true;
        return pack_value(c, "prefix", prefix);
    }
    pack_array(c->out, 2);
    rc = pack_value(c, "begin", begin);
    if (rc != 0) {
        return rc;
    }
    return pack_value(c, "end", end);
}

static int pack_params(struct convert *c, uint32_t count)
{
    const struct method_row *row = &method_rows[c->call->method];
    int rc = 0;

    if (row->kind == RPC_KIND_WATCH) {
        return pack_watched(c);
    }
    for (uint32_t i = 0; i < count && rc == 0; i++) {
        if (c->values[i] == NULL && row->params[i].kind == P_DELTA) {
            pack_uint(c->out, 1);
        } else if (c->values[i] == NULL && row->params[i].kind == P_TOKEN) {
            if (field_get(c, "owner") == NULL) {
                return REFUSE(c, "field %s is missing; give token or owner", "token");
            }
            pack_uint(c->out, 0);
        } else {
            rc = pack_field(c, i);
        }
    }
    return rc;
}

/* The order is that of the table, so equal objects give equal requests. */
static int pack_options(struct convert *c)
{
    uint32_t count = c->is_prefix ? 1 : 0;
    int rc = 0;

    for (uint32_t i = 0; i < c->count; i++) {
        if (c->fields[i].is_option && c->values[i] != NULL) {
            count++;
        }
    }
    pack_map(c->out, count);
    if (c->is_prefix) {
        pack_str(c->out, "prefix");
        pack_bool(c->out, true);
    }
    for (uint32_t i = 0; i < c->count && rc == 0; i++) {
        if (c->fields[i].is_option && c->values[i] != NULL) {
            pack_str(c->out, c->fields[i].name);
            rc = pack_field(c, i);
        }
    }
    return rc;
}

/* ---- the request ---- */

/* Sets `idem` from the header Idempotency-Key. A read may be repeated without one. */
static int idem_set(struct convert *c)
{
    struct kv_bytes key = c->call->idem, given = {0};
    uint32_t i = field_find(c, kv_bytes_str("idem"));
    int rc;

    if (key.len == 0 || !rpc_method_is_write(c->call->method)) {
        return 0;
    }
    if (i == c->count) {
        return REFUSE(c, "this method takes no %s; remove the header",
                      "Idempotency-Key");
    }
    if (c->values[i] == NULL) {
        c->values[i] = json_stringn_nocheck((const char *)key.data, key.len);
        if (c->values[i] == NULL) {
            return refuse_memory(c);
        }
        return 0;
    }
    rc = value_bytes(c, "idem", c->values[i], &given);
    if (rc != 0) {
        return rc;
    }
    if (!kv_bytes_equal(given, key)) {
        return REFUSE(c, "%s differs from the field idem; send only one of them",
                      "Idempotency-Key");
    }
    return 0;
}

/* Sets call->cluster from the field `cluster`. */
static int cluster_set(struct convert *c)
{
    const json_t *value = field_get(c, "cluster");
    struct kv_bytes text = string_bytes(value);
    bool is_valid = text.len == 2 * sizeof c->call->cluster;
    uint64_t cluster = 0;

    if (value == NULL) {
        return 0;
    }
    for (size_t at = 0; is_valid && at < text.len; at += 2) {
        int byte = encoding_hex_byte(text.data + at);

        is_valid = byte >= 0;
        cluster = cluster << 8 | (uint8_t)byte;
    }
    if (!is_valid || cluster == 0) {
        return REFUSE(c, "field %s must be the 16 hex digits that /v1/hello returns",
                      "cluster");
    }
    c->call->cluster = cluster;
    return 0;
}

static int pack_request(struct convert *c)
{
    uint32_t params_count = method_params_count(c->call->method);
    int64_t wait_ms;
    int rc;

    for (uint32_t i = 0; i < c->count; i++) {
        if (c->fields[i].is_required && c->values[i] == NULL) {
            return REFUSE(c, "field %s is missing", c->fields[i].name);
        }
    }
    if (value_integer(field_get(c, "wait_ms"), &wait_ms)) {
        c->call->has_wait = true;
        c->call->wait_ms = (uint32_t)KV_MIN(wait_ms, (int64_t)UINT32_MAX);
    }
    pack_array(c->out, 4);
    pack_uint(c->out, RPC_REQUEST);
    pack_uint(c->out, c->call->msgid);
    pack_str(c->out, rpc_method_name(c->call->method));
    pack_array(c->out, params_count + 1);
    rc = pack_params(c, params_count);
    if (rc != 0) {
        return rc;
    }
    return pack_options(c);
}

static void convert_begin(struct convert *c, struct http_json_call *call,
                          struct buf *out, struct rpc_error *error)
{
    KV_ASSERT(http_json_is_offered(call->method));
    c->call = call;
    c->out = out;
    c->error = error;
    c->is_prefix = c->writes_nulls = false;
    c->count = http_json_fields(call->method, c->fields);
    memset((void *)c->values, 0, sizeof c->values);
    buf_init(&c->scratch, SIZE_MAX / 2); /* It needs at most the input's size. */
    call->has_wait = false;
    call->wait_ms = 0;
    call->cluster = 0;
}

/* Packs the request unless `rc` is an error, and frees the fields. */
static int convert_end(struct convert *c, int rc)
{
    struct buf *out = c->out;
    size_t mark = buf_mark(out);

    if (rc == 0) {
        rc = cluster_set(c);
    }
    if (rc == 0) {
        rc = idem_set(c);
    }
    if (rc == 0) {
        rc = pack_request(c);
    }
    if (rc == 0 && out->error != 0 && out->is_starved) {
        rc = refuse_memory(c);
    } else if (rc == 0 && (out->error != 0 || out->len - mark > KV_REQUEST_BYTES_MAX)) {
        rc = rpc_error_set(c->error, KV_ETOOLARGE,
                           "%s: the request has more than %d bytes",
                           rpc_method_name(c->call->method), KV_REQUEST_BYTES_MAX);
    }
    if (rc != 0) {
        buf_rewind(out, mark);
    }
    for (uint32_t i = 0; i < c->count; i++) {
        json_decref(c->values[i]);
    }
    buf_close(&c->scratch);
    return rc;
}

int http_json_request(struct http_json_call *call, struct kv_bytes body,
                      struct buf *out, struct rpc_error *out_error)
{
    json_t *object = NULL;
    struct convert c;
    int rc = 0;

    convert_begin(&c, call, out, out_error);
    if (body.len >= 3 && memcmp(body.data, "\xef\xbb\xbf", 3) == 0) {
        body = kv_bytes(body.data + 3, body.len - 3);
    }
    if (body.len > 0) {
        rc = text_parse(&c, body, &object);
    }
    if (object != NULL && !json_is_object(object)) {
        rc = REFUSE(&c, "the body must be %s", "a JSON object");
    }
    for (void *at = json_object_iter(object); at != NULL && rc == 0;
         at = json_object_iter_next(object, at)) {
        rc = field_set(&c, kv_bytes_str(json_object_iter_key(at)),
                       json_object_iter_value(at));
    }
    json_decref(object);
    return convert_end(&c, rc);
}

/* ---- /v1/kv/KEY ---- */

/* Returns a string that may hold any bytes; it is never written as JSON. */
static json_t *raw_string(struct kv_bytes bytes)
{
    return json_stringn_nocheck(bytes.len > 0 ? (const char *)bytes.data : "",
                                bytes.len);
}

/* Percent-decodes `text` into the scratch buffer. "+" becomes `plus`. */
static int url_decode(struct convert *c, struct kv_bytes text, uint8_t plus,
                      struct kv_bytes *out)
{
    uint8_t *space = scratch_reserve(c, text.len);
    size_t len = 0;

    if (space == NULL) {
        return refuse_memory(c);
    }
    for (size_t i = 0; i < text.len; i++) {
        int byte = text.data[i] == '+' ? plus : text.data[i];

        if (byte == '%') {
            byte = i + 2 < text.len ? encoding_hex_byte(text.data + i + 1) : -1;
            i += 2;
        }
        if (byte < 0) {
            return REFUSE(c, "the URL has a %% without two hex digits; write it as %s",
                          "%25");
        }
        space[len++] = (uint8_t)byte;
    }
    *out = kv_bytes(space, len);
    return 0;
}

/* Returns the bytes before the first `separator`, and removes both from *io_text. */
static struct kv_bytes url_split(struct kv_bytes *io_text, uint8_t separator)
{
    const uint8_t *at = memchr(io_text->data, separator, io_text->len);
    struct kv_bytes head = *io_text;
    size_t taken = io_text->len;

    if (at != NULL) {
        head.len = (size_t)(at - io_text->data);
        taken = head.len + 1;
    }
    *io_text = kv_bytes(io_text->data + taken, io_text->len - taken);
    return head;
}

/* Sets a field from NAME=VALUE. Numbers, flags and lists are written as in JSON, and
 * strings without quotes. */
static int query_set(struct convert *c, struct kv_bytes pair)
{
    struct kv_bytes name = url_split(&pair, '=');
    uint32_t i = field_find(c, name);
    enum http_json_type type = i < c->count ? c->fields[i].type : FIELD_WORD;
    struct kv_bytes text = {0};
    json_t *value = NULL;
    int rc = url_decode(c, pair, ' ', &text);

    if (rc != 0) {
        return rc;
    }
    /* A query has no null, so that text is a wrong type. */
    if (type == FIELD_BYTES || type == FIELD_HEX || type == FIELD_WORD ||
        text_parse(c, text, &value) != 0 || json_is_null(value)) {
        value = raw_string(text);
    }
    return field_set_new(c, name, value);
}

int http_json_raw_request(struct http_json_call *call, struct kv_bytes key,
                          struct kv_bytes query, struct kv_bytes value, struct buf *out,
                          struct rpc_error *out_error)
{
    struct convert c;
    int rc;

    convert_begin(&c, call, out, out_error);
    rc = url_decode(&c, key, '+', &key);
    if (rc == 0) {
        rc = field_set_new(&c, kv_bytes_str("key"), raw_string(key));
    }
    if (rc == 0 && call->method == RPC_KV_PUT) {
        rc = field_set_new(&c, kv_bytes_str("value"), raw_string(value));
    }
    while (rc == 0 && query.len > 0) {
        struct kv_bytes pair = url_split(&query, '&');

        if (pair.len > 0) {
            rc = query_set(&c, pair);
        }
    }
    return convert_end(&c, rc);
}
