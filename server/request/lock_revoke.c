/* server/request/lock_revoke.c - releases a lock, then raises its fence everywhere. */
#include "server/request/lock_revoke.h"

#include "common/base/err.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"

/* Lives in the request's arena until the last group has answered. */
struct revocation {
    struct request *req;
    struct reply_result result; /* Of the release. */
    uint32_t pending;           /* Fenced reads in flight. */
    struct rpc_error error;     /* Of the first read that failed. */
};

static void fence_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct revocation *r = owner;

    (void)n;
    /* FENCED means that the fence is higher already, or must not rise. */
    if (reply->error != 0 && reply->error != KV_EFENCED && r->error.code == 0) {
        (void)rpc_error_set(&r->error, reply->error, "%.*s",
                            (int)reply->error_detail.len,
                            (const char *)reply->error_detail.data);
    }
    if (--r->pending > 0) {
        return;
    }
    if (r->error.code != 0) {
        reply_error(r->req, KV_EUNKNOWN,
                    "the lock is released, but a group may still accept its token: %s",
                    r->error.text);
    } else {
        reply_result(r->req, &r->result);
    }
}

static void release_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    static const uint8_t nowhere[] = {0};
    struct revocation *r = owner;
    struct request *req = r->req;
    struct rpc_request read;

    if (reply->error != 0) {
        reply_error(req, reply->error, "%.*s", (int)reply->error_detail.len,
                    (const char *)reply->error_detail.data);
        return;
    }
    r->result.released = reply->released;
    r->result.at = (struct rpc_at){.group = reply->at.group,
                                   .node = reply->at.node,
                                   .rev = reply->at.rev,
                                   .term = reply->at.term};
    rpc_request_init(&read, RPC_KV_RANGE, 0);
    read.begin = read.end = kv_bytes(nowhere, sizeof nowhere);
    read.options.fence_lock = req->rpc.key;
    read.options.fence_token = KV_MIN(req->rpc.token, UINT64_MAX - 1) + 1;
    read.options.has = RPC_OPT_BIT(RPC_OPT_fence);
    r->pending = 1; /* Held until all reads are sent: a group may answer at once. */
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;

        if (group != MAP_GROUP_META && group != r->result.at.group) {
            r->pending++;
            subrequest_group(n, group, &read, req->deadline_ms, fence_done, r);
        }
    }
    fence_done(n, r, &(struct rpc_reply){0});
}

void lock_revoke_submit(struct node *n, struct request *req)
{
    struct revocation *r = arena_zalloc(&req->arena, sizeof *r);
    struct rpc_request release;

    if (r == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the request; try again");
        return;
    }
    r->req = req;
    rpc_request_init(&release, RPC_LOCK_RELEASE, 0);
    release.key = req->rpc.key;
    release.token = req->rpc.token;
    request_move(req, REQ_WAITING);
    subrequest_key(n, &release, req->deadline_ms, release_done, r);
}
