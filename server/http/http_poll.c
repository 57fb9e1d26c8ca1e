/* server/http/http_poll.c - kv.watch as a long poll.
 *
 * A poll opens an ordinary watch on its connection, collects the notifications, and
 * removes the watch when it responds. The response has every event that the watch has
 * sent, and the watch's position at that moment. A poll that continues from this
 * position therefore neither misses nor repeats an event. The groups keep their large
 * history for ten minutes after the last watch (server/watch/watch_feed.c).
 *
 * A consistent poll ends at its first mark. If it ends earlier, its position says that
 * a mark is owed, and has its target or a ticket (rpc/token.h). Otherwise a poller that
 * always reaches the size limit or the end of its wait would never get one. */
#include "server/http/http_internal.h"

#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/event.h"
#include "rpc/scan.h"
#include "rpc/token.h"
#include "server/http/http_poll_large.h"
#include "server/watch/watch.h"

enum {
    /* After wait_ms, a poll without events may read the history for this long. */
    POLL_CATCH_UP_MS = 1000,
    POLL_MARK_MS_MIN = 100, /* A shorter poll still waits this long for a mark. */
};

/* What the notifications contain. */
struct poll_result {
    uint32_t events_count;
    int end_code; /* Not 0 if the node has ended the watch. */
    bool has_mark;
    struct kv_bytes end_text, pos;
};

void http_poll_begin(struct http_session *s, const struct rpc_options *o)
{
    struct kv_bytes pos = o->pos, target;

    s->request.poll_begin_ms = s->frontend->node->now_ms;
    s->request.is_consistent = o->consistent;
    s->request.needs_mark = token_unmarked_split(&pos, &target) || o->mark_now;
    s->request.pos_hash = kv_hash64(pos.data, pos.len);
}

struct buf *http_poll_notify(void *session)
{
    struct http_session *s = session;

    http_wake(s);
    return s->held.len < step_size(WATCH_NOTE_BYTES) ? &s->held : NULL;
}

/* Decodes the first notification of *io_rest and removes it. Returns its bytes, which
 * are empty if memory runs out. */
static struct kv_bytes notification_take(struct http *frontend,
                                         struct kv_bytes *io_rest,
                                         struct rpc_events *out)
{
    struct kv_bytes one = *io_rest;
    struct scan scan;

    scan_init(&scan, &scan_limits_response);
    if (scan_feed(&scan, io_rest->data, io_rest->len, &one.len) != 0) {
        return kv_bytes(NULL, 0);
    }
    if (rpc_events_decode(&frontend->decoder, one, out) != 0) {
        return kv_bytes(NULL, 0);
    }
    *io_rest = kv_bytes(io_rest->data + one.len, io_rest->len - one.len);
    return one;
}

/* Decides whether the changes in s->held need base64 to fit into a response. Returns 0,
 * KV_ENOMEM, or KV_ETOOLARGE if they fit in neither form. */
static int notifications_measure(struct http_session *s, enum http_json_form *out_form)
{
    struct kv_bytes rest = buf_bytes(&s->held);
    struct http_poll_sizes sizes = {0};

    while (s->held.len > CONN_REPLY_BYTES_MAX / HTTP_POLL_GROWTH_MAX && rest.len > 0) {
        struct rpc_events events;

        if (notification_take(s->frontend, &rest, &events).len == 0) {
            return KV_ENOMEM;
        }
        http_poll_large_measure(&events, &sizes);
    }
    if (KV_MIN(sizes.usual_bytes, sizes.base64_bytes) > CONN_REPLY_BYTES_MAX) {
        return KV_ETOOLARGE;
    }
    *out_form =
        sizes.usual_bytes > CONN_REPLY_BYTES_MAX ? HTTP_JSON_BASE64 : HTTP_JSON_ESCAPED;
    return 0;
}

/* Appends the changes in s->held to frontend->body. Returns as
 * notifications_measure(). */
static int notifications_convert(struct http_session *s, struct poll_result *out)
{
    struct http *frontend = s->frontend;
    struct kv_bytes rest = buf_bytes(&s->held);
    enum http_json_form form = HTTP_JSON_ESCAPED;
    int rc = notifications_measure(s, &form);

    while (rc == 0 && rest.len > 0 && !out->has_mark) {
        struct rpc_events events;
        struct kv_bytes one = notification_take(frontend, &rest, &events);
        struct rpc_event first;

        if (one.len == 0) {
            return KV_ENOMEM;
        }
        rpc_event_get(&events, 0, &first);
        if (first.type == RPC_EVENT_END) {
            out->end_code = rpc_error_read(first.value, &out->end_text);
            out->pos = events.pos;
        } else if (first.type == RPC_EVENT_MARK) {
            out->has_mark = true;
            out->pos = events.pos;
        } else if (first.type != RPC_EVENT_PROGRESS) {
            rc = http_json_events_add(one, form, &out->events_count, &frontend->body);
        }
    }
    return rc;
}

static void body_end(struct http_session *s, const struct poll_result *result,
                     bool awaits_mark)
{
    uint8_t space[KV_TOKEN_BYTES_MAX], ticket[TOKEN_ONE_BYTES_MAX];
    struct kv_bytes pos = result->pos, target = {0};

    if (s->request.is_consistent && !result->has_mark && pos.len > 0 &&
        (awaits_mark || s->request.needs_mark || result->events_count > 0)) {
        if (awaits_mark) {
            target = watches_poll_target(s->frontend->node, s->conn, ticket);
        }
        pos = kv_bytes(space, token_unmarked_make(pos, target, space));
    }
    http_json_events_end(pos, result->has_mark, &s->frontend->body);
}

/* Returns when a poll without events or a mark ends. */
static uint64_t poll_end_ms(const struct http_session *s,
                            const struct watch_state *state)
{
    uint64_t begin_ms = s->request.poll_begin_ms, end_ms = s->request.wait_end_ms;

    /* With wait_ms 0 the client asks for what exists, and has set no time for that. */
    if (state->is_behind || (state->awaits_mark && end_ms <= begin_ms)) {
        end_ms += POLL_CATCH_UP_MS;
    }
    end_ms = KV_MIN(end_ms, state->overdue_ms);
    if (state->awaits_mark) {
        end_ms = KV_MAX(end_ms, begin_ms + POLL_MARK_MS_MIN);
    }
    return end_ms;
}

void http_poll_step(struct http_session *s)
{
    struct node *n = s->frontend->node;
    struct buf *body = &s->frontend->body;
    struct watch_state state = {0};
    bool is_open = watches_poll_state(n, s->conn, &state);
    uint64_t end_ms = poll_end_ms(s, &state);
    struct poll_result result = {.pos = state.pos};
    int rc;

    /* conn_output_room() also counts what this poll's relay holds until it ends. */
    if (s->held.len > CONN_OUTPUT_SMALL_BYTES && conn_output_is_exceeded(n)) {
        http_wake_at(s, n->now_ms + HTTP_MEMORY_CHECK_MS);
        return;
    }
    http_json_events_begin(body);
    rc = notifications_convert(s, &result);
    if (rc == 0 && is_open && result.events_count == 0 && !result.has_mark &&
        n->now_ms < end_ms) {
        buf_reset(body);
        buf_close(&s->held);
        if (state.is_behind) {
            end_ms = KV_MIN(end_ms, s->request.wait_end_ms);
        }
        http_wake_at(s, KV_MAX(end_ms, n->now_ms + 1));
        return;
    }
    body_end(s, &result, state.awaits_mark);
    conn_output_add(n, body->len);
    watches_conn_closed(n, s->conn);
    if (rc == KV_ETOOLARGE) { /* No retry would get past this revision. */
        http_refuse(s, 0, KV_ECOMPACTED,
                    "the changes of one revision exceed %d MiB of JSON; read the keys "
                    "again, and watch from that read's token",
                    CONN_REPLY_BYTES_MAX / (1024 * 1024));
        return;
    }
    /* A watch that has ended may have advanced, for example up to a handoff of slots.
     * The client then gets the new position, and its next poll any error that
     * remains. */
    if (rc != 0 || body->error != 0) {
        http_refuse(s, 0, KV_EBUSY, "no memory for the events; try again");
    } else if (is_open && !result.has_mark && n->now_ms >= state.overdue_ms) {
        http_refuse(s, 0, KV_ENOLEADER, WATCH_OVERDUE_FORMAT, n->config.id);
    } else if (!is_open && result.events_count == 0 && !result.has_mark &&
               kv_hash64(result.pos.data, result.pos.len) == s->request.pos_hash) {
        http_refuse(
            s, 0, result.end_code == KV_EOVERFLOW ? KV_ECOMPACTED : result.end_code,
            "%.*s", (int)result.end_text.len, (const char *)result.end_text.data);
    } else {
        http_respond_json(s, 200);
    }
}
