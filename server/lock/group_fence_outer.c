/* server/lock/group_fence_outer.c - converts the option `under` to outer fences. */
#include "server/lock/group_fence_outer.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/trace.h"
#include "rpc/waits.h"
#include "server/group/group_internal.h"

bool group_fence_outer_unverified(const struct request *req, struct command_fence *out)
{
    size_t valid = req->outer_fences_valid_bytes;
    struct kv_bytes rest;

    if (valid == req->outer_fences.len) {
        return false;
    }
    rest = kv_bytes(req->outer_fences.data + valid, req->outer_fences.len - valid);
    return command_outer_fence_next(&rest, out);
}

struct kv_bytes group_fence_unverified_lock(const struct request *req)
{
    struct command_fence outer;

    if (group_fence_outer_unverified(req, &outer)) {
        return outer.lock;
    }
    return req->rpc.options.fence_lock;
}

enum request_verdict group_fence_outer_decode(struct request *req)
{
    struct rpc_options *o = &req->rpc.options;
    uint8_t *begin, *end;
    struct rpc_under one;

    if (o->under.len == 0 || rpc_method_kind(req->rpc.method) == RPC_KIND_LOCK) {
        return REQUEST_PASSED;
    }
    if (o->fence_lock.len == 0) {
        reply_error(req, KV_EBADREQUEST, "option under needs option fence");
        return REQUEST_TAKEN;
    }
    begin = arena_alloc(&req->arena, o->under.len + (size_t)RPC_UNDER_MAX *
                                                        (COMMAND_OUTER_FENCE_BYTES -
                                                         RPC_UNDER_HEAD_BYTES));
    if (begin == NULL || arena_copy(&req->arena, o->under, &o->under) != 0) {
        reply_error(req, KV_EBUSY, "out of memory for the request; try again");
        return REQUEST_TAKEN;
    }
    end = begin;
    for (struct kv_bytes rest = o->under; rpc_under_next(&rest, &one);) {
        end = command_outer_fence_put(
            end, &(struct command_fence){.lock = one.lock, .token = one.token});
    }
    req->outer_fences = kv_bytes(begin, (size_t)(end - begin));
    req->outer_fences_valid_bytes = 0;
    return REQUEST_PASSED;
}
