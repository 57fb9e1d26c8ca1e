/* jepsen/env/proxy_copy.c - applies the faults of copies.h to the streams of a user's
 * program. */
#include "common/base/duration.h"
#include "jepsen/env/proxy_stream.h"

enum {
    PROXY_LOSS_ONE_IN = 3, /* Of the responses, while they are being lost. */
};

/* Decides whether a copy loses the data that a node has just sent. The node has
 * executed the request by then. The data may be anything, and may be encrypted. */
static bool response_drop(struct net *n, struct stream *s)
{
    if (s->has_lost) {
        return true;
    }
    if (n->copies->loss == COPIES_LOSS_NONE ||
        prng_below(&n->prng, PROXY_LOSS_ONE_IN) != 0) {
        return false;
    }
    n->copies->lost++;
    s->has_lost = true;
    if (n->copies->loss == COPIES_LOSS_RESET) {
        proxy_stream_reset(s);
    }
    return true;
}

/* Passes data of a copy's stream on, unless it is lost. May free the stream. */
static void copy_data_add(struct net *n, struct stream *s, int side,
                          const uint8_t *data, size_t len)
{
    if (side == WIRE_NODE && response_drop(n, s)) {
        return;
    }
    if (proxy_is_copy_cut(s)) {
        n->copies->held++;
    }
    /* A whole message could exceed what the link and the flow take at once. */
    for (size_t at = 0; at < len; at += PROXY_READ_BYTES) {
        proxy_flow_add(n, s, side, data + at,
                       KV_MIN(len - at, (size_t)PROXY_READ_BYTES));
    }
}

static void refusal_add(struct net *n, struct stream *s,
                        const struct wire_request *request)
{
    struct buf refusal;

    /* The client would take it for the lost response, whose write was applied. */
    if (s->has_lost) {
        return;
    }
    buf_init(&refusal, PROXY_READ_BYTES);
    wire_refuse(s->wire, request, &refusal);
    if (refusal.error == 0) {
        proxy_flow_add(n, s, WIRE_NODE, refusal.data, refusal.len);
    }
    buf_close(&refusal);
    if (request->closes) {
        proxy_flow_add(n, s, WIRE_NODE, NULL, 0);
    }
}

/* Treats one message as the trigger says. May free the stream. */
static void copy_message_add(struct net *n, struct stream *s, enum wire_side side,
                             struct wire_message *m)
{
    if (side == WIRE_CLIENT && m->request.kind == WIRE_READ) {
        n->copies->read_node = s->end[1];
        if (m->request.may_be_stale) {
            n->copies->stale_read_node = s->end[1];
        }
    }
    switch (copies_inspect(n->copies, s->copy, side, m, net_now_ns() / NS_PER_MS)) {
    case TRIGGER_DELAY:
        s->held_write = m->request.number;
        wire_expect(s->wire, &m->request);
        copy_data_add(n, s, (int)side, m->bytes.data, m->bytes.len);
        break;
    case TRIGGER_PASS:
    case TRIGGER_FREEZE:
        if (side == WIRE_CLIENT) {
            wire_expect(s->wire, &m->request);
        }
        copy_data_add(n, s, (int)side, m->bytes.data, m->bytes.len);
        break;
    case TRIGGER_REFUSE:
        refusal_add(n, s, &m->request);
        break;
    case TRIGGER_DROP:
        /* The client would take the next response for the missing one. */
        s->has_lost = s->has_lost || wire_is_ordered(s->wire);
        s->has_dropped = true;
        break;
    case TRIGGER_RESET:
        proxy_stream_reset(s);
        break;
    }
}

void proxy_copy_read(struct net *n, struct stream *s, int side, const uint8_t *data,
                     size_t len)
{
    struct wire_message message;

    if (side == WIRE_CLIENT) {
        s->copy->bytes += len;
    }
    if (s->wire == NULL) {
        if (len > 0) {
            copy_data_add(n, s, side, data, len);
        }
        return;
    }
    if (wire_add(s->wire, (enum wire_side)side, kv_bytes(data, len)) != 0) {
        proxy_stream_reset(s);
    }
    while (s->phase == STREAM_OPEN &&
           wire_next(s->wire, (enum wire_side)side, &message)) {
        if (wire_is_opaque(s->wire)) {
            n->copies->has_opaque = true;
        } else if (message.request.kind != WIRE_OTHER) {
            n->copies->has_request = true;
        }
        copy_message_add(n, s, (enum wire_side)side, &message);
    }
}
