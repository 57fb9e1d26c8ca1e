/* server/http/http_poll_large.c - measures the JSON of events in both forms. */
#include "server/http/http_poll_large.h"

#include "common/tls/base64.h"
#include "common/util/parse.h"
#include "server/http/json.h"

enum {
    EVENT_BYTES = 80,   /* The fields that each event has, without key and value. */
    OPTIONS_BYTES = 64, /* Likewise prev, ttl_ms and leased. */
};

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
    escapes = http_json_escapes_bytes(bytes);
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
