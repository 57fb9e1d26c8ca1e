/* server/request/conn_rpc.h - MessagePack-RPC on a client connection: finds message
 * boundaries and encodes errors for rejected messages.
 *
 * conn.c owns the input and passes each byte once, in order.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_CONN_RPC_H
#define KV_SERVER_REQUEST_CONN_RPC_H

#include "common/base/bytes.h"
#include "common/util/buf.h"
#include "rpc/scan.h"

enum {
    CONN_RPC_HEAD_BYTES = 23, /* Enough for array header, type and msgid. */
};

/* The scanner state of one connection. */
struct conn_rpc {
    struct scan scan;
    uint8_t head[CONN_RPC_HEAD_BYTES]; /* The start of the current message. */
    uint8_t head_len;
};

void conn_rpc_init(struct conn_rpc *r);

/* Scans the next bytes of the stream. Returns 0 if the first *out_part bytes of `data`
 * complete the current message; the rest is not consumed. Returns KV_EAGAIN if more
 * input is needed. After KV_EPROTO or KV_ETOOLARGE the stream is unusable, and
 * conn_rpc_why() gives the reason. */
KV_MUST_CHECK int conn_rpc_feed(struct conn_rpc *r, const uint8_t *data, size_t len,
                                size_t *out_part);
const char *conn_rpc_why(const struct conn_rpc *r);
/* Returns the number of bytes of the current message scanned so far. */
uint32_t conn_rpc_seen(const struct conn_rpc *r);

/* Classifies a complete message as a request or as a notification, which is ignored.
 * Returns 0, or KV_EPROTO for any other message. */
KV_MUST_CHECK int conn_rpc_check(struct kv_bytes message, bool *out_is_request);

/* Appends an error reply to the current message, which may be incomplete. Appends
 * nothing if the message's first bytes contain no msgid. */
void conn_rpc_refuse(const struct conn_rpc *r, int code, const char *text,
                     struct buf *out);

/* Guesses the client's protocol and a remedy, for the log: a client of another protocol
 * cannot decode an error reply. */
const char *conn_rpc_guess_protocol(const struct conn_rpc *r);
/* Saves the first bytes of a stream that is not scanned here, for
 * conn_rpc_guess_protocol(). */
void conn_rpc_keep_head(struct conn_rpc *r, struct kv_bytes first);

#endif
