/* server/tojson.c - builds the server's JSON documents with jansson. */
#include "server/tojson.h"

#include "common/base/err.h"
#include "common/util/text.h"
#include "common/util/parse.h"

json_t *tojson_uint(uint64_t value)
{
    if (value > INT64_MAX) {
        return json_real((double)value);
    }
    return json_integer((json_int_t)value);
}

json_t *tojson_hex64(uint64_t value)
{
    char text[TEXT_HEX64_BYTES];

    return json_string(text_hex64(value, text));
}

json_t *tojson_text(const char *text)
{
    struct kv_bytes rest = kv_bytes_str(text != NULL ? text : "");
    struct buf utf8;
    json_t *string = NULL;

    if (parse_is_utf8(rest)) {
        return json_stringn((const char *)rest.data, rest.len);
    }
    buf_init(&utf8, 2 * rest.len);
    while (rest.len > 0) {
        size_t len = parse_char_len(rest.data, rest.len);
        uint8_t encoded[4];

        if (len > 0) {
            buf_append(&utf8, rest.data, len);
        } else {
            buf_append(&utf8, encoded, parse_utf8_write(rest.data[0], encoded));
            len = 1;
        }
        rest = kv_bytes(rest.data + len, rest.len - len);
    }
    if (utf8.error == 0) {
        string = json_stringn((const char *)utf8.data, utf8.len);
    }
    buf_close(&utf8);
    return string;
}

json_t *tojson_uint32s(const uint32_t *values, uint32_t count)
{
    json_t *array = json_array();

    for (uint32_t i = 0; i < count; i++) {
        tojson_append(&array, json_integer(values[i]));
    }
    return array;
}

json_t *tojson_uint64s(const uint64_t *values, uint32_t count)
{
    json_t *array = json_array();

    for (uint32_t i = 0; i < count; i++) {
        tojson_append(&array, tojson_uint(values[i]));
    }
    return array;
}

void tojson_set(json_t **io_object, const char *name, json_t *value)
{
    if (json_object_set_new(*io_object, name, value) != 0) {
        json_decref(*io_object);
        *io_object = NULL;
    }
}

void tojson_append(json_t **io_array, json_t *value)
{
    if (json_array_append_new(*io_array, value) != 0) {
        json_decref(*io_array);
        *io_array = NULL;
    }
}

static int on_dump(const char *bytes, size_t len, void *data)
{
    struct buf *out = data;

    buf_append(out, bytes, len);
    return out->error == 0 ? 0 : -1;
}

void tojson_write(json_t *document, struct buf *out)
{
    if (document == NULL || json_dump_callback(document, on_dump, out,
                                               JSON_COMPACT | JSON_ENSURE_ASCII) != 0) {
        out->error = KV_ENOMEM;
    }
    buf_append(out, "\n", 1);
    json_decref(document);
}
