/* server/watch/watch_fence.c - starts a watch that carries fencing tokens.
 *
 * Any replica serves a watch, but only a leader checks a fence. The watch therefore
 * follows a fenced snapshot of its keys, which reads no rows. From then on, their
 * groups refuse the former holders of the locks. */
#include "server/request/conn.h"
#include "server/request/reply.h"
#include "server/txn/snapshot_range.h"
#include "server/watch/watch.h"
#include "server/watch/watch_index.h"

static void on_snapshot(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct request *req = owner;
    uint64_t conn = req->conn;

    if (reply->error != 0) {
        reply_error(req, reply->error, "%.*s", (int)reply->error_detail.len,
                    (const char *)reply->error_detail.data);
    } else if (!conn_is_open(n, conn)) { /* Nothing would remove the watch. */
        reply_error(req, KV_ENOLEADER, "the connection has closed");
    } else {
        watch_submit(n, req);
        conn_reauthorize(n, conn); /* A permission may have been revoked meanwhile. */
    }
}

void watch_fence_submit(struct node *n, struct request *req)
{
    const struct rpc_request *q = &req->rpc;
    struct snapshot_keys keys = {.begin = q->key};
    uint8_t prefix_end[KV_KEY_BYTES_MAX];

    if (q->is_range) {
        keys = (struct snapshot_keys){.begin = q->begin, .end = q->end};
    } else if (q->options.prefix) {
        keys.end = watch_prefix_end(q->key, prefix_end);
    } else {
        keys.is_key = true;
    }
    request_move(req, REQ_WAITING);
    snapshot_token_submit(n, &keys, 1, &q->options, req->deadline_ms, on_snapshot, req);
}
