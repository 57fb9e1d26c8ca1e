/* server/http/http_poll_large.c - measures events, and writes them with base64. */
#include "server/http/http_poll_large.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/tls/base64.h"
#include "common/util/parse.h"

enum {
    EVENT_BYTES = 80,   /* The fields that each event has, without key and value. */
    OPTIONS_BYTES = 64, /* Likewise prev, ttl_ms and leased. */
    ESCAPE_BYTES = 6,   /* \u00XX */
};

/* Returns how much longer escape sequences make valid UTF-8, as json_reply.c writes
 * them. */
static size_t escapes_bytes(struct kv_bytes text)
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

static void bytes_measure(struct kv_bytes bytes, struct http_poll_sizes *io)
{
    size_t base64 = strlen("{\"b64\":\"\"}") + BASE64_LEN(bytes.len);
    size_t quoted = strlen("\"\"") + bytes.len;
    size_t escapes;

    if (!parse_is_utf8(bytes)) {
        io->usual_bytes += base64;
        io->base64_bytes += base64;
        return;
    }
    escapes = escapes_bytes(bytes);
    io->usual_bytes += quoted + escapes;
    io->base64_bytes += escapes == 0 ? quoted : base64;
}

void http_poll_large_measure(const struct rpc_events *events,
                             struct http_poll_sizes *io)
{
    for (uint32_t i = 0; i < events->events.count; i++) {
        struct rpc_event event;
        size_t fields_bytes = EVENT_BYTES;

        rpc_event_get(events, i, &event);
        bytes_measure(event.key, io);
        bytes_measure(event.value, io);
        if (event.has_prev || event.ttl_ms != 0 || event.leased) {
            fields_bytes += OPTIONS_BYTES;
            bytes_measure(event.prev, io);
        }
        io->usual_bytes += fields_bytes;
        io->base64_bytes += fields_bytes;
    }
}

static void put(struct buf *out, const char *text)
{
    buf_append_bytes(out, kv_bytes_str(text));
}

static void put_uint(struct buf *out, uint64_t number)
{
    char digits[24];

    (void)snprintf(digits, sizeof digits, "%" PRIu64, number);
    put(out, digits);
}

static void put_bytes(struct buf *out, bool is_present, struct kv_bytes bytes)
{
    uint8_t *space;

    if (!is_present) {
        put(out, "null");
        return;
    }
    if (parse_is_utf8(bytes) && escapes_bytes(bytes) == 0) {
        put(out, "\"");
        buf_append_bytes(out, bytes);
        put(out, "\"");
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

static void put_event(struct buf *out, const struct rpc_event *event)
{
    put(out, "{\"type\":\"");
    put(out, rpc_event_name(event->type));
    put(out, "\",\"key\":");
    put_bytes(out, true, event->key);
    put(out, ",\"value\":");
    put_bytes(out, event->has_value, event->value);
    put(out, ",\"rev\":");
    put_uint(out, event->rev);
    put(out, ",\"prev\":");
    put_bytes(out, event->has_prev, event->prev);
    if (event->ttl_ms != 0 || event->leased) {
        put(out, ",\"ttl_ms\":");
        put_uint(out, event->ttl_ms);
    }
    put(out, event->leased ? ",\"leased\":true}" : "}");
}

void http_poll_large_add(const struct rpc_events *events, uint32_t *io_count,
                         struct buf *out)
{
    for (uint32_t i = 0; i < events->events.count; i++) {
        struct rpc_event event;

        rpc_event_get(events, i, &event);
        if (*io_count > 0) {
            put(out, ",");
        }
        put_event(out, &event);
        ++*io_count;
    }
}
