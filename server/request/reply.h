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

struct reply_ttl {
    uint64_t ttl_ms;
    bool leased;
};

/* Completes it with a result. Members that the method does not send are ignored. */
struct reply_result {
    union {
        struct rpc_result wire;
        struct {
            RPC_RESULT_MEMBERS
        };
    };
    /* These are converted into members of `wire`. */
    const struct row *rows;       /* The items of a range. */
    const struct reply_ttl *ttls; /* Their TTLs; NULL if none are sent. */
    uint32_t rows_count;
    const struct rpc_txn_more *txn_more; /* Of a cross-group transaction, or NULL. */
    struct vote vote;                    /* Of txn.*. */
};
void reply_result(struct request *req, const struct reply_result *result);

/* Converts the rows of `r` and their TTLs into r->rows_count items. */
void reply_items(const struct reply_result *r, bool shows_leased, struct rpc_item *out);

/* Completes a range over several groups. `page` has the members ats, items, more and
 * next. */
void reply_page(struct request *req, const struct rpc_result *page);

/* Completes a subrequest that has `may_defer`, without rows. Its owner gets a reply
 * with only `at`, for which reply_is_deferred() is true. */
void reply_deferred(struct request *req, const struct rpc_at *at);

static inline bool reply_is_deferred(const struct rpc_reply *reply)
{
    return reply->error == 0 && reply->result.len == 0;
}

/* The token of an answer: what the client had seen, and `ats`; in the request's arena,
 * empty for a client that wants none. False without memory: with its old token the
 * client would not see again what it is told here. */
KV_MUST_CHECK bool reply_token(struct request *req, const struct rpc_at *ats,
                               uint32_t count, struct kv_bytes *out);

/* Is there room on the way out for an answer of any size? Without it a read is not
 * worth its work: a client may ask for a thousand large values and read none. */
bool reply_has_room(const struct request *req);

/* Ends it with the tail (error and result) of another node's response. Returns false if
 * the client gets another error instead, such as for lack of memory. */
bool reply_tail(struct request *req, struct kv_bytes tail);

/* Completes the request with the whole response that is encoded in `b`, or with
 * KV_EBUSY if b->error is set. The caller still owns `b`. Returns as reply_tail(). */
bool reply_encoded(struct request *req, struct buf *b);

/* As reply_error(), for an error that programs act on. */
static inline void reply_detail(struct request *req, struct rpc_error_detail detail,
                                uint64_t ahead_s)
{
    struct rpc_error error;

    rpc_error_detail_format(detail, ahead_s, &error);
    reply_error(req, error.code, "%s", error.text);
}

#endif
