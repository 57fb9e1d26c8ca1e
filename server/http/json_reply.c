/* server/http/json_reply.c - writes results, errors and watch events as JSON.
 *
 * The text is written directly: jansson would copy every value into a tree first, and
 * has no flag that escapes DEL. */
#include "common/tls/base64.h"
#include "common/util/encoding.h"
#include "common/util/parse.h"
#include "rpc/error_detail.h"
#include "rpc/event.h"
#include "rpc/result.h"
#include "rpc/unpack.h"
#include "server/http/json.h"
#include "server/http/json_internal.h"

enum {
    ESCAPE_BYTES = 6, /* \u00XX */
};

/* An event is an array on the wire (rpc/event.h) and an object in JSON. */
static const struct result_field event_fields[] = {
    {.name = "type"}, {.name = "key"},    {.name = "value"},  {.name = "rev"},
    {.name = "prev"}, {.name = "ttl_ms"}, {.name = "leased"},
};
static const struct result_shape event_shape = {.fields = event_fields,
                                                .count = KV_ARRAY_COUNT(event_fields)};

/* ---- scalars ---- */

static void put(struct buf *out, const char *text)
{
    buf_append(out, text, strlen(text));
}

static void put_uint(struct buf *out, uint64_t number)
{
    char digits[20];
    size_t at = sizeof digits;

    do {
        digits[--at] = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    buf_append(out, digits + at, sizeof digits - at);
}

static void put_escape(struct buf *out, uint8_t code)
{
    char text[] = "\\u00XX";

    if (code == '\n') {
        put(out, "\\n");
    } else if (code == '\t') {
        put(out, "\\t");
    } else if (code == '"' || code == '\\') {
        text[1] = (char)code;
        buf_append(out, text, 2);
    } else {
        (void)encoding_hex(kv_bytes(&code, 1), text + 4);
        buf_append(out, text, 6);
    }
}

/* Escapes C0 and C1 control characters and DEL. A byte that is not part of a UTF-8
 * character becomes the code point with the same number. */
static void put_string(struct buf *out, struct kv_bytes text)
{
    size_t written = 0;
    size_t at = 0;

    put(out, "\"");
    while (at < text.len) {
        const uint8_t *p = text.data + at;
        size_t len = *p < 0x80 ? 1 : parse_char_len(p, text.len - at);
        bool is_c1 = len == 2 && p[0] == 0xc2 && p[1] < 0xa0;

        if (len == 0 || is_c1 || *p < ' ' || *p == 0x7f || *p == '"' || *p == '\\') {
            buf_append(out, text.data + written, at - written);
            len = is_c1 ? 2 : 1;
            put_escape(out, p[len - 1]);
            written = at + len;
        }
        at += len;
    }
    if (written < text.len) {
        buf_append(out, text.data + written, text.len - written);
    }
    put(out, "\"");
}

size_t http_json_escapes_bytes(struct kv_bytes text)
{
    size_t bytes = 0;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c == '"' || c == '\\' || c == '\n' || c == '\t') {
            bytes += 1;
        } else if (c < ' ' || c == 0x7f) {
            bytes += ESCAPE_BYTES - 1;
        } else if (c == 0xc2 && text.data[i + 1] < 0xa0) { /* A C1 control character. */
            bytes += ESCAPE_BYTES - 2;
        }
    }
    return bytes;
}

static bool is_string(struct kv_bytes bytes, enum http_json_form form)
{
    if (!parse_is_utf8(bytes)) {
        return false;
    }
    return form == HTTP_JSON_ESCAPED || http_json_escapes_bytes(bytes) == 0;
}

static void put_bytes(struct buf *out, struct kv_bytes bytes, enum http_json_form form)
{
    uint8_t *space;

    if (is_string(bytes, form)) {
        put_string(out, bytes);
        return;
    }
    put(out, "{\"b64\":\"");
    space = buf_reserve(out, BASE64_LEN(bytes.len) + 1);
    if (space != NULL) {
        base64_encode(bytes, (char *)space);
        space[BASE64_LEN(bytes.len)] = '"';
    }
    put(out, "}");
}

static void put_hex(struct buf *out, struct kv_bytes bytes)
{
    uint8_t *space = buf_reserve(out, 2 * bytes.len + 2);

    if (space != NULL) {
        space[0] = '"';
        *encoding_hex(bytes, (char *)space + 1) = '"';
    }
}

/* ---- containers ---- */

/* NOLINTBEGIN(misc-no-recursion): msgpack-c limits the depth to 32. */

/* `shape` describes a map, or a record that is an array on the wire, or the elements of
 * a list of either. It is NULL for other values. */
static void put_value(struct buf *out, const msgpack_object *o,
                      const struct result_shape *shape, enum http_json_form form);

static void put_array(struct buf *out, const msgpack_object_array *array,
                      const struct result_shape *shape, enum http_json_form form)
{
    bool is_record = shape != NULL && array->size > 0 &&
                     array->ptr[0].type != MSGPACK_OBJECT_ARRAY &&
                     array->ptr[0].type != MSGPACK_OBJECT_MAP;

    put(out, is_record ? "{" : "[");
    for (uint32_t i = 0; i < array->size && !(is_record && i == shape->count); i++) {
        if (i > 0) {
            put(out, ",");
        }
        if (is_record) {
            put(out, "\"");
            put(out, shape->fields[i].name);
            put(out, "\":");
        }
        put_value(out, &array->ptr[i], is_record ? NULL : shape, form);
    }
    put(out, is_record ? "}" : "]");
}

static void put_map(struct buf *out, const msgpack_object_map *map,
                    const struct result_shape *shape, enum http_json_form form)
{
    struct kv_bytes name = {0};
    uint32_t first = 0;

    /* `at` is the first field on the wire. A reader wants the result before it. */
    if (map->size > 0 && unpack_bytes(&map->ptr[0].key, &name) &&
        kv_bytes_equal(name, kv_bytes_str("at"))) {
        first = 1;
    }
    put(out, "{");
    for (uint32_t i = 0; i < map->size; i++) {
        const msgpack_object_kv *pair = &map->ptr[(first + i) % map->size];
        const struct result_field *field = NULL;
        struct kv_bytes bytes;

        if (!unpack_bytes(&pair->key, &name)) {
            name = kv_bytes_str("");
        }
        if (i > 0) {
            put(out, ",");
        }
        put_string(out, name);
        put(out, ":");
        if (shape != NULL) {
            field = result_field_find(shape, shape->count, name);
        }
        if (field != NULL && field->type == RESULT_TOKEN &&
            unpack_bytes(&pair->val, &bytes)) {
            put_hex(out, bytes);
        } else {
            put_value(out, &pair->val, field != NULL ? field->record : NULL, form);
        }
    }
    put(out, "}");
}

static void put_value(struct buf *out, const msgpack_object *o,
                      const struct result_shape *shape, enum http_json_form form)
{
    struct kv_bytes bytes;

    if (unpack_bytes(o, &bytes)) {
        put_bytes(out, bytes, form);
    } else if (o->type == MSGPACK_OBJECT_POSITIVE_INTEGER) {
        put_uint(out, o->via.u64);
    } else if (o->type == MSGPACK_OBJECT_NEGATIVE_INTEGER) {
        put(out, "-");
        put_uint(out, 0 - (uint64_t)o->via.i64);
    } else if (o->type == MSGPACK_OBJECT_BOOLEAN) {
        put(out, o->via.boolean ? "true" : "false");
    } else if (o->type == MSGPACK_OBJECT_ARRAY) {
        put_array(out, &o->via.array, shape, form);
    } else if (o->type == MSGPACK_OBJECT_MAP) {
        put_map(out, &o->via.map, shape, form);
    } else {
        put(out, "null"); /* Nodes send no floats and no ext types. */
    }
}

/* NOLINTEND(misc-no-recursion) */

/* ---- errors ---- */

/* Returns the code that a client sees, as rpc_reply_error() does. */
static int wire_code(int code)
{
    if (kv_err_word(code)[0] != '\0') {
        return code;
    }
    return code == KV_ENOMEM ? KV_EBUSY : KV_EUNKNOWN;
}

int http_json_status(int code)
{
    switch (wire_code(code)) {
    case KV_EBADREQUEST:
    case KV_EBADQUORUM:
    case KV_ECROSSSLOT:
        return 400;
    case KV_EDENIED:
        return 403;
    case KV_EFENCED:
        return 409;
    case KV_ECOMPACTED:
        return 410;
    case KV_ETOOLARGE:
        return 413;
    case KV_ESESSION:
    case KV_EOVERFLOW:
        return 422;
    case KV_EBUSY:
        return 429;
    case KV_ENOTLEADER:
    case KV_ENOLEADER:
    case KV_ETIMEOUT:
    case KV_EDAMAGED:
        return 503;
    case KV_ENOSPACE:
        return 507;
    default:
        return 500;
    }
}

int http_json_error(int code, struct kv_bytes message, struct buf *out)
{
    struct rpc_error_detail detail = rpc_error_detail_parse(code, message);

    code = wire_code(code);
    put(out, "{\"error\":\"");
    put(out, kv_err_word(code));
    put(out, "\",\"message\":");
    put_string(out, message.len > 0 ? message : kv_bytes_str(kv_err_text(code)));
    put(out, kv_err_outcome(code) == KV_OUTCOME_NOT_DONE ? ",\"outcome\":\"not_done\""
                                                         : ",\"outcome\":\"unknown\"");
    if (detail.cause != RPC_CAUSE_OTHER) {
        char field[64];

        (void)snprintf(field, sizeof field, ",\"%s\":%llu",
                       rpc_cause_field(detail.cause),
                       (unsigned long long)detail.number);
        put(out, field);
    }
    put(out, "}\n");
    return http_json_status(code);
}

/* Removes the end of an error, and begins another field. */
static void error_reopen(const char *name, struct buf *out)
{
    if (out->error == 0) {
        buf_rewind(out, out->len - strlen("}\n"));
    }
    put(out, ",");
    put_string(out, kv_bytes_str(name));
    put(out, ":");
}

void http_json_error_add_true(const char *name, struct buf *out)
{
    error_reopen(name, out);
    put(out, "true}\n");
}

void http_json_error_add_hex(const char *name, struct kv_bytes bytes, struct buf *out)
{
    error_reopen(name, out);
    put_hex(out, bytes);
    put(out, "}\n");
}

/* ---- results ---- */

int http_json_reply(enum rpc_method method, struct kv_bytes tail, struct buf *out)
{
    size_t mark = buf_mark(out);
    struct rpc_decoder decoder;
    struct kv_bytes text = {0};
    msgpack_object error;
    msgpack_object result;
    size_t result_offset;
    int rc = rpc_tail_error(tail, &text);

    if (rc != 0) {
        return http_json_error(rc, text, out);
    }
    rc = rpc_decoder_init(&decoder);
    if (rc == 0) {
        rc = unpack_pair(&decoder, tail, &error, &result, &result_offset);
    }
    if (rc == 0) {
        put_value(out, &result, method_rows[method].result, HTTP_JSON_ESCAPED);
        put(out, "\n");
        rc = out->error;
    }
    rpc_decoder_close(&decoder);
    if (rc == 0) {
        return 200;
    }
    /* The request succeeded, so a write must not be reported as not done. */
    buf_rewind(out, mark);
    return http_json_error(
        rpc_method_is_write(method) ? KV_EUNKNOWN : KV_EBUSY,
        kv_bytes_str("the node could not convert the result to JSON"), out);
}

/* ---- watch events ---- */

void http_json_events_begin(struct buf *out)
{
    put(out, "{\"events\":[");
}

int http_json_events_add(struct kv_bytes notification, enum http_json_form form,
                         uint32_t *io_count, struct buf *out)
{
    struct rpc_decoder decoder;
    struct rpc_events events;
    int rc = rpc_decoder_init(&decoder);

    if (rc == 0) {
        rc = rpc_events_decode(&decoder, notification, &events);
    }
    for (uint32_t i = 0; rc == 0 && i < events.events.count; i++) {
        struct rpc_event event;

        rpc_event_get(&events, i, &event);
        if (rpc_event_is_change(event.type)) {
            if (*io_count > 0) {
                put(out, ",");
            }
            (*io_count)++;
            put_value(out, (const msgpack_object *)events.events.objects + i,
                      &event_shape, form);
        }
    }
    rpc_decoder_close(&decoder);
    return rc;
}

void http_json_events_end(struct kv_bytes pos, bool is_mark, struct buf *out)
{
    put(out, "],\"pos\":");
    put_hex(out, pos);
    put(out, is_mark ? ",\"mark\":true}\n" : "}\n");
}
