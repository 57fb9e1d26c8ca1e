/* server/lock/lock_revoke.c - releases a lock, then raises its fence everywhere. */
#include "server/lock/lock_revoke.h"

#include "common/base/err.h"
#include "server/node_parts.h"
#include "server/request/cut_off.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"

/* Lives in the request's arena until the last group has answered. */
struct revocation {
    struct request *req;
    struct reply_result result; /* Of the release. */
    uint32_t pending;           /* Fenced reads in flight. */
    struct rpc_error error;     /* Of the first read that failed. */
};

/* The fenced read of one group. */
struct revocation_part {
    struct revocation *revocation;
    group_id group;
};

void lock_revoke_send_fence(struct node *n, group_id group, struct kv_bytes lock,
                            uint64_t token, uint64_t deadline_ms, request_done *done,
                            void *owner)
{
    static const uint8_t nowhere[] = {0};
    struct rpc_request read;

    rpc_request_init(&read, RPC_KV_RANGE, 0);
    read.begin = read.end = kv_bytes(nowhere, sizeof nowhere);
    read.options.fence_lock = lock;
    read.options.fence_token = token;
    read.options.has = RPC_OPT_BIT(RPC_OPT_fence);
    subrequest_group(n, group, &read, deadline_ms, done, owner);
}

static void pending_release(struct revocation *r)
{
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

static void fence_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    const struct revocation_part *part = owner;
    struct revocation *r = part->revocation;

    /* FENCED means that the fence is high enough, or must not rise. */
    if (reply->error != 0 && reply->error != KV_EFENCED && r->error.code == 0 &&
        !map_group_is_retired(&n->map, part->group)) {
        (void)rpc_error_set(&r->error, reply->error, "%.*s",
                            (int)reply->error_detail.len,
                            (const char *)reply->error_detail.data);
    }
    pending_release(r);
}

static void release_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct revocation *r = owner;
    struct request *req = r->req;
    uint64_t token = KV_MIN(req->rpc.token, UINT64_MAX - 1) + 1;
    struct revocation_part *parts;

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
    parts = arena_alloc(&req->arena, n->map.groups_count * sizeof *parts);
    if (parts == NULL) {
        (void)rpc_error_set(&r->error, KV_EBUSY, "out of memory; try again");
    }
    r->pending = 1; /* Held until all reads are sent: a group may answer at once. */
    for (uint32_t i = 0; parts != NULL && i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;

        if (group != MAP_GROUP_META && group != r->result.at.group) {
            r->pending++;
            parts[i] = (struct revocation_part){r, group};
            lock_revoke_send_fence(n, group, req->rpc.key, token, req->deadline_ms,
                                   fence_done, &parts[i]);
        }
    }
    pending_release(r);
}

void lock_revoke_submit(struct node *n, struct request *req)
{
    struct rpc_request release;
    struct revocation *r;

    if (cut_off_admit_key(n, req, req->rpc.key) == REQUEST_TAKEN) {
        return;
    }
    r = arena_zalloc(&req->arena, sizeof *r);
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
