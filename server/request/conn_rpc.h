/* server/request/conn_rpc.h - MessagePack-RPC on a client's stream: where a message
 * ends, and how it is refused.
 *
 * conn.c owns the bytes and shows each one once, in order.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_CONN_RPC_H
#define KV_SERVER_REQUEST_CONN_RPC_H

#include "common/base/bytes.h"
#include "common/util/buf.h"
#include "rpc/scan.h"

enum {
    CONN_RPC_HEAD_BYTES = 23, /* Enough for array header, type and msgid. */
};

/* Of one stream. */
struct conn_rpc {
    struct scan scan;
    uint8_t head[CONN_RPC_HEAD_BYTES]; /* First bytes of the message at hand. */
    uint8_t head_len;
};

void conn_rpc_init(struct conn_rpc *r);

/* Takes the next bytes of the stream.
 *
 * out_part  [out]  on 0: the first bytes of `data` that end the message at hand; those
 *                  behind them are unseen.
 * Returns 0; KV_EAGAIN (all taken, more are needed); KV_EPROTO, KV_ETOOLARGE: the
 * stream is lost, conn_rpc_why() says why. */
KV_MUST_CHECK int conn_rpc_feed(struct conn_rpc *r, const uint8_t *data, size_t len,
                                size_t *out_part);
const char *conn_rpc_why(const struct conn_rpc *r);
/* Bytes of the message at hand that were taken. */
uint32_t conn_rpc_seen(const struct conn_rpc *r);

/* What a whole message is: a request, or one that gets no answer and is passed over.
 * 0 or KV_EPROTO: neither. */
KV_MUST_CHECK int conn_rpc_check(struct kv_bytes message, bool *out_is_request);

/* Appends an error as the answer to the message at hand, of which perhaps only the
 * first bytes are known. Nothing, if they do not say which request it is. */
void conn_rpc_refuse(const struct conn_rpc *r, int code, const char *text,
                     struct buf *out);

/* What speaks there, for a log line: it cannot be told in its own words. */
const char *conn_rpc_looks(const struct conn_rpc *r);
/* The first bytes of a stream that is not fed here, for that. */
void conn_rpc_keep_head(struct conn_rpc *r, struct kv_bytes first);

#endif
