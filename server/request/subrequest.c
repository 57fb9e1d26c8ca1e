/* server/request/subrequest.c - creates internal requests and routes them. */
#include "server/request/subrequest.h"

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/lock/group_fence_outer.h"
#include "server/node.h"
#include "server/request/level_gate.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/eval_request.h"
#include "server/request/admission.h"

/* Returns an undecoded request with a copy of `q`, or NULL and sets *out_error. */
static struct request *subrequest_new(struct node *n, const struct rpc_request *q,
                                      struct rpc_error *out_error)
{
    struct request *req = NULL;
    struct rpc_request plain = *q;
    struct buf b;

    plain.options.has &= ~RPC_OPT_BIT(RPC_OPT_trace); /* Only the parent is traced. */
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, &plain);
    if (b.error == 0) {
        req = admission_admit(n, buf_bytes(&b), out_error);
    } else {
        (void)rpc_error_set(out_error, KV_EBUSY,
                            "no memory for the request; try again");
    }
    buf_close(&b);
    return req;
}

/* As subrequest_new(), with a completion callback. On failure, calls `done` and returns
 * NULL. */
static struct request *subrequest_begin(struct node *n, const struct rpc_request *q,
                                        request_done *done, void *owner)
{
    struct rpc_error error;
    struct request *req = subrequest_new(n, q, &error);

    if (req == NULL) {
        const struct rpc_reply busy = {.error = KV_EBUSY,
                                       .error_detail = kv_bytes(error.text, error.len)};

        done(n, owner, &busy);
        return NULL;
    }
    req->origin = REQ_FROM_INTERNAL;
    req->owner = owner;
    req->on_done = done;
    return req;
}

struct request *subrequest_create(struct node *n, const struct rpc_request *q,
                                  uint64_t deadline_ms, request_done *done, void *owner)
{
    struct request *req = subrequest_begin(n, q, done, owner);
    struct rpc_error error;
    int rc;

    if (req == NULL) {
        return NULL;
    }
    rc = rpc_request_decode(&n->decoder, req->message, &req->rpc, &error);
    KV_ASSERT(rc == 0 || rc == KV_ENOMEM);
    req->is_write = rpc_method_is_write(q->method);
    req->deadline_ms = deadline_ms;
    if (rc != 0) {
        reply_error(req, KV_EBUSY, "no memory to decode the request");
        return NULL;
    }
    level_gate_note(n, req);
    return req;
}

/* If `group` is NULL, the key determines the group. */
static void subrequest_send(struct node *n, const group_id *group,
                            const struct rpc_request *q, uint64_t start_ms,
                            uint64_t deadline_ms, request_done *done, void *owner)
{
    struct request *req = subrequest_create(n, q, deadline_ms, done, owner);

    if (req == NULL) {
        return;
    }
    req->is_part = group != NULL;
    if (req->is_part) {
        req->group = *group;
    } else {
        req->slot = slot_of(q->key);
    }
    req->retry_ms = start_ms;
    if (request_is_redis_batch(req)) {
        eval_request_submit(n, req);
    } else if (group_fence_take_outer(n, req)) {
        router_submit(n, req);
    }
}

void subrequest_group(struct node *n, group_id group, const struct rpc_request *q,
                      uint64_t deadline_ms, request_done *done, void *owner)
{
    subrequest_send(n, &group, q, 0, deadline_ms, done, owner);
}

void subrequest_group_later(struct node *n, group_id group, const struct rpc_request *q,
                            uint64_t start_ms, uint64_t deadline_ms, request_done *done,
                            void *owner)
{
    subrequest_send(n, &group, q, start_ms, deadline_ms, done, owner);
}

void subrequest_key(struct node *n, const struct rpc_request *q, uint64_t deadline_ms,
                    request_done *done, void *owner)
{
    subrequest_send(n, NULL, q, 0, deadline_ms, done, owner);
}

void subrequest_as_user(struct node *n, struct principal *principal,
                        const struct rpc_request *q, request_done *done, void *owner,
                        struct request **out_req)
{
    struct request *req = subrequest_begin(n, q, done, owner);

    if (req != NULL) {
        *out_req = req;
        req->principal = principal;
        n->hooks->dispatch(n, req);
    }
}
