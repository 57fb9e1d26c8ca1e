/* server/request/reply.h - the only place that ends a request, exactly once.
 *
 * Encodes error or result, sends it where the request came from, and frees it. After
 * any of these calls the request is gone.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_REPLY_H
#define KV_SERVER_REQUEST_REPLY_H

#include "rpc/error_detail.h"
#include "common/base/check.h"
#include "server/apply/txn_message.h"
#include "server/request/request.h"

/* Ends it with an error: word of `code` and a text (printf-like, one line). */
void reply_error(struct request *req, int code, const char *format, ...)
    KV_PRINTF(3, 4);

/* Ends it with a result; fields that the method does not have are ignored. */
struct reply_result {
    struct rpc_at at;
    bool found, deleted, swapped;
    int64_t number; /* incr; delrange: keys deleted; count: keys. */
    struct kv_bytes
        value; /* get: the value; cas: the current one, where not swapped. */
    bool has_value;
    uint64_t rev;
    const struct row *rows; /* range; key, value, rev are used. */
    const uint64_t *ttls;   /* Theirs, in ms; NULL: they are not told. */
    uint32_t rows_count;
    bool more;
    struct kv_bytes next;
    bool succeeded; /* txn */
    const struct rpc_txn_result *results;
    uint32_t results_count;
    const struct rpc_txn_more *txn_more; /* Over groups; else NULL. */
    struct vote vote;                    /* txn.* */
    struct rpc_lock_result lock;         /* acquire; keepalive: ttl_ms. */
    bool released;                       /* release */
    struct rpc_lock_info info;           /* info */
    uint32_t w;                          /* set_w */
};
void reply_result(struct request *req, const struct reply_result *result);

/* The token of an answer: what the client had seen, and `ats`; in the request's arena,
 * empty for a client that wants none. False without memory: with its old token the
 * client would not see again what it is told here. */
KV_MUST_CHECK bool reply_token(struct request *req, const struct rpc_at *ats,
                               uint32_t count, struct kv_bytes *out);

/* Is there room on the way out for an answer of any size? Without it a read is not
 * worth its work: a client may ask for a thousand large values and read none. */
bool reply_has_room(const struct request *req);

/* Ends it with the tail (error and result) of another node's response. */
void reply_tail(struct request *req, struct kv_bytes tail);

/* Completes the request with the whole response that is encoded in `b`, or with
 * KV_EBUSY if b->error is set. The caller still owns `b`. */
void reply_encoded(struct request *req, struct buf *b);

/* As reply_error(), for an error that programs act on. */
static inline void reply_detail(struct request *req, struct rpc_error_detail detail,
                                uint64_t ahead_s)
{
    struct rpc_error error;

    rpc_error_detail_format(detail, ahead_s, &error);
    reply_error(req, error.code, "%s", error.text);
}

#endif
