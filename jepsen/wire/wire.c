/* jepsen/wire/wire.c - buffers messages, and pairs them; see wire.h. */
#include "jepsen/wire/wire_internal.h"

#include <ctype.h>
#include <stdio.h>

#include "common/base/arena.h"

enum {
    MESSAGE_BYTES_MAX =
        32 * 1024 * 1024, /* A longer one makes the connection opaque. */
    PENDING_MAX = 4096,   /* So do more requests without a response. */
    SHOWN_KEY_BYTES = 48,
};

struct input {
    struct buf bytes;
    size_t taken; /* Bytes that wire_next() has returned. */
    size_t seen;  /* Bytes after those that the protocol has scanned. */
    bool has_ended;
};

struct wire {
    const struct wire_protocol *protocol; /* NULL before the first byte. */
    void *state;
    bool is_opaque;
    struct input inputs[2];
    struct buf pending; /* Of struct wire_request, oldest first. */
};

struct wire *wire_new(void)
{
    struct wire *w = kv_mem_zalloc(sizeof *w);

    if (w != NULL) {
        buf_init(&w->inputs[WIRE_CLIENT].bytes, 2 * MESSAGE_BYTES_MAX);
        buf_init(&w->inputs[WIRE_NODE].bytes, 2 * MESSAGE_BYTES_MAX);
        buf_init(&w->pending, PENDING_MAX * sizeof(struct wire_request));
    }
    return w;
}

void wire_free(struct wire *w)
{
    if (w == NULL) {
        return;
    }
    if (w->state != NULL && w->protocol->close != NULL) {
        w->protocol->close(w->state);
    }
    kv_mem_free(w->state);
    buf_close(&w->inputs[WIRE_CLIENT].bytes);
    buf_close(&w->inputs[WIRE_NODE].bytes);
    buf_close(&w->pending);
    kv_mem_free(w);
}

/* Redis's inline commands in capitals fail as HTTP. Those in lower case, and TLS, must
 * not be scanned as MessagePack, which would wait for bytes that never come. */
static void protocol_choose(struct wire *w, uint8_t first)
{
    if (first == '*') {
        w->protocol = &wire_resp;
    } else if (first >= 'A' && first <= 'Z') {
        w->protocol = &wire_http;
    } else {
        w->protocol = &wire_rpc;
    }
    w->state = kv_mem_zalloc(w->protocol->state_bytes);
    w->is_opaque = w->state == NULL || (w->protocol == &wire_rpc && isascii(first));
}

int wire_add(struct wire *w, enum wire_side side, struct kv_bytes bytes)
{
    struct input *in = &w->inputs[side];

    if (bytes.len == 0) {
        in->has_ended = true;
        return 0;
    }
    if (w->protocol == NULL) {
        protocol_choose(w, bytes.data[0]);
    }
    if (in->taken > 0) {
        in->bytes.len -= in->taken;
        memmove(in->bytes.data, in->bytes.data + in->taken, in->bytes.len);
        in->taken = 0;
    }
    buf_append_bytes(&in->bytes, bytes);
    return in->bytes.error;
}

bool wire_next(struct wire *w, enum wire_side side, struct wire_message *out_message)
{
    struct input *in = &w->inputs[side];
    struct kv_bytes rest;
    size_t len = 0;
    int rc = KV_EPROTO;

    if (in->taken == in->bytes.len) {
        return false;
    }
    rest = kv_bytes(in->bytes.data + in->taken, in->bytes.len - in->taken);
    if (!w->is_opaque) {
        rc = w->protocol->scan(w->state, w, side, rest, in->seen, &len);
    }
    if (rc == KV_EAGAIN && !in->has_ended && rest.len < MESSAGE_BYTES_MAX) {
        in->seen = rest.len;
        return false;
    }
    if (rc != 0) {
        w->is_opaque = true;
        len = rest.len;
    }
    in->taken += len;
    in->seen = 0;
    *out_message = (struct wire_message){.bytes = kv_bytes(rest.data, len)};
    if (w->is_opaque) {
        return true;
    }
    if (side == WIRE_NODE) {
        w->protocol->response_read(w->state, w, out_message);
        return true;
    }
    w->protocol->request_read(w->state, out_message);
    /* The refusal would overtake the earlier responses. */
    if (w->protocol->is_ordered && w->pending.len > 0) {
        out_message->request.is_refusable = false;
    }
    return true;
}

bool wire_is_opaque(const struct wire *w)
{
    return w->is_opaque;
}

bool wire_is_ordered(const struct wire *w)
{
    return w->protocol->is_ordered;
}

void wire_expect(struct wire *w, const struct wire_request *request)
{
    if (!w->is_opaque) {
        buf_append(&w->pending, request, sizeof *request);
        w->is_opaque = w->pending.error != 0;
    }
}

void wire_refuse(const struct wire *w, const struct wire_request *request,
                 struct buf *out)
{
    KV_ASSERT(request->is_refusable);
    w->protocol->refuse(request, out);
}

/* ---- requests ---- */

struct wire_text wire_text(const struct wire_request *request)
{
    const int key_len = (int)KV_MIN(request->key_len, (uint32_t)SHOWN_KEY_BYTES);
    struct wire_text shown;

    snprintf(shown.text, sizeof shown.text, "%s%s%.*s", request->method,
             key_len > 0 ? " " : "", key_len, (const char *)request->key);
    for (char *p = shown.text; *p != '\0'; p++) {
        if (!isalnum((unsigned char)*p) && strchr(" /.:_-{}", *p) == NULL) {
            *p = '?';
        }
    }
    return shown;
}

static bool covers(const struct wire_span *outer, const struct wire_span *inner)
{
    return (outer->is_prefix ? inner->len >= outer->len : inner->len == outer->len) &&
           memcmp(outer->bytes, inner->bytes, outer->len) == 0;
}

bool wire_touches(const struct wire_request *request, const struct wire_span *span)
{
    for (uint32_t i = 0; i < request->spans_count; i++) {
        if (covers(&request->spans[i], span) || covers(span, &request->spans[i])) {
            return true;
        }
    }
    return false;
}

/* ---- for the protocols ---- */

const struct wire_request *wire_oldest(const struct wire *w)
{
    return w->pending.len > 0 ? (const void *)w->pending.data : NULL;
}

bool wire_answer(struct wire *w, uint32_t msgid, struct wire_message *m)
{
    struct wire_request *list = (void *)w->pending.data;
    const size_t count = w->pending.len / sizeof *list;

    for (size_t i = 0; i < count; i++) {
        if (list[i].msgid == msgid) {
            m->request = list[i];
            memmove(&list[i], &list[i + 1], (count - i - 1) * sizeof *list);
            w->pending.len -= sizeof *list;
            return true;
        }
    }
    return false;
}

void wire_key_add(struct wire_request *request, struct kv_bytes key, bool is_prefix)
{
    struct wire_span span = {.len = (uint8_t)KV_MIN(key.len, sizeof span.bytes),
                             .is_prefix = is_prefix};

    if (key.len > 0) {
        memcpy(span.bytes, key.data, span.len);
    }
    if (key.len > 0 && request->spans_count == 0) {
        request->key_len = (uint32_t)KV_MIN(key.len, sizeof request->key);
        memcpy(request->key, key.data, request->key_len);
    }
    if (request->spans_count < WIRE_SPANS_MAX) {
        request->spans[request->spans_count++] = span;
    }
}

void wire_range_add(struct wire_request *request, struct kv_bytes begin,
                    struct kv_bytes end)
{
    size_t len = 0;

    while (len < KV_MIN(begin.len, end.len) && begin.data[len] == end.data[len]) {
        len++;
    }
    /* The range from "job/" to "job0" is that of the prefix "job/". */
    if (len < begin.len && len + 1 == end.len && end.data[len] == begin.data[len] + 1) {
        len++;
    }
    wire_key_add(request, kv_bytes(begin.data, len), true);
}

void wire_owner_set(struct wire_request *request, struct kv_bytes owner)
{
    request->owner_len = (uint32_t)KV_MIN(owner.len, sizeof request->owner);
    if (owner.len > 0) {
        memcpy(request->owner, owner.data, request->owner_len);
    }
}
