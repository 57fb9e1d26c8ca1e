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

/* The caller closes `out`. */
static void subrequest_encode(const struct rpc_request *q, struct buf *out)
{
    struct rpc_request plain = *q;

    /* Only the parent is traced, and only it knows whether anything was applied. */
    plain.options.has &= ~(RPC_OPT(trace) | RPC_OPT(fail_fast));
    buf_init(out, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(out, &plain);
}

static void subrequest_refuse(struct node *n, struct kv_bytes text, request_done *done,
                              void *owner)
{
    done(n, owner, &(struct rpc_reply){.error = KV_EBUSY, .error_detail = text});
}

/* Returns an undecoded request with a copy of `message`. On failure, calls `done` and
 * returns NULL. */
static struct request *subrequest_admit(struct node *n, struct kv_bytes message,
                                        request_done *done, void *owner)
{
    struct rpc_error error;
    struct request *req = admission_admit(n, message, &error);

    if (req == NULL) {
        subrequest_refuse(n, kv_bytes(error.text, error.len), done, owner);
        return NULL;
    }
    req->origin = REQ_FROM_INTERNAL;
    req->owner = owner;
    req->on_done = done;
    return req;
}

/* As subrequest_admit(), with the message of `q`. */
static struct request *subrequest_begin(struct node *n, const struct rpc_request *q,
                                        request_done *done, void *owner)
{
    struct request *req = NULL;
    struct buf b;

    subrequest_encode(q, &b);
    if (b.error == 0) {
        req = subrequest_admit(n, buf_bytes(&b), done, owner);
    } else {
        subrequest_refuse(n, kv_bytes_str("no memory for the request; try again"), done,
                          owner);
    }
    buf_close(&b);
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
    if (group_fence_outer_decode(req) == REQUEST_TAKEN) {
        return NULL;
    }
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
    if (q->method == RPC_TXN_READ) { /* A follower may serve it without validation. */
        req->txn = part_of(req->rpc.value).txn;
    }
    if (request_is_redis_batch(req)) {
        eval_request_submit(n, req);
    } else {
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

static void reply_ignore(struct node *n, void *owner, const struct rpc_reply *reply)
{
    (void)n;
    (void)owner;
    (void)reply;
}

void subrequest_part(struct node *n, group_id group, enum rpc_method method,
                     const struct part *p, const struct rpc_options *options,
                     uint64_t deadline_ms, request_done *done, void *owner)
{
    uint8_t *bytes = kv_mem_realloc(NULL, part_bytes(p));
    struct rpc_request q;

    if (done == NULL) {
        done = reply_ignore;
    }
    if (bytes == NULL) {
        subrequest_refuse(n, kv_bytes_str("no memory for the transaction; try again"),
                          done, owner);
        return;
    }
    rpc_request_init(&q, method, 0);
    q.value = part_encode(p, bytes);
    if (options != NULL) {
        q.options = *options;
    }
    subrequest_group(n, group, &q, deadline_ms, done, owner);
    kv_mem_free(bytes);
}

int subrequest_template_init(struct node *n, const struct rpc_request *q,
                             struct arena *arena, struct subrequest_template *out)
{
    struct rpc_error error;
    struct buf b;
    int rc;

    KV_ASSERT(rpc_method_kind(q->method) == RPC_KIND_RANGE);
    subrequest_encode(q, &b);
    out->may_defer = false;
    if (b.error != 0) {
        rc = KV_ENOMEM;
    } else {
        rc = arena_copy(arena, buf_bytes(&b), &out->message);
    }
    buf_close(&b);
    if (rc == 0) {
        rc = rpc_request_decode(&n->decoder, out->message, &out->rpc, &error);
    }
    if (rc == 0) { /* The decoder's copy lasts only until the next message. */
        rc = arena_copy(arena, out->rpc.options.under, &out->rpc.options.under);
    }
    KV_ASSERT(rc == 0 || rc == KV_ENOMEM);
    return rc;
}

void subrequest_template_send(struct node *n, group_id group,
                              const struct subrequest_template *t, uint64_t since,
                              uint64_t start_ms, uint64_t deadline_ms,
                              request_done *done, void *owner)
{
    struct request *req = subrequest_admit(n, t->message, done, owner);

    if (req == NULL) {
        return;
    }
    req->rpc = t->rpc;
    req->rpc.options.since = since;
    req->may_defer = t->may_defer;
    req->is_part = true;
    req->group = group;
    req->retry_ms = start_ms;
    req->deadline_ms = deadline_ms;
    level_gate_note(n, req);
    if (group_fence_outer_decode(req) == REQUEST_PASSED) {
        router_submit(n, req);
    }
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
