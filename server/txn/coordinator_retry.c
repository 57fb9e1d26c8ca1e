/* server/txn/coordinator_retry.c - a retry waits for the transaction that it repeats.
 *
 * Clients send a transaction again when it is slow. The retry would prepare all parts
 * once more before it finds the receipt, and so add to the load that has caused it.
 * Instead it gets the reply of the first attempt. If that has no results, the retry is
 * routed again. server/feature/group_retry.h does the same for other writes. */
#include "common/base/err.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/txn/coordinator_internal.h"

enum {
    RETRY_AGE_MS_MIN = 250,   /* Younger transactions are not searched. */
    RETRY_SEARCHED_MAX = 256, /* Of the oldest ones. */
};

/* Parts and Redis's SETs have replies of other forms. */
static bool is_clients_write(const struct request *req)
{
    return req->is_write && !req->is_part && req->run.count == 0;
}

static bool repeats(const struct request *req, const struct request *first)
{
    const struct rpc_options *a = &req->rpc.options, *b = &first->rpc.options;

    return a->session == b->session && a->seq == b->seq &&
           kv_bytes_equal(a->idem, b->idem) && a->w == b->w &&
           is_clients_write(first) && kv_bytes_equal(req->txn, first->txn);
}

enum request_verdict cross_retry_wait(struct cross *oldest, struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    uint32_t left = RETRY_SEARCHED_MAX;

    if (!is_clients_write(req) || (o->session == 0 && o->idem.len == 0)) {
        return REQUEST_PASSED;
    }
    for (struct cross *x = oldest;
         x != NULL && left-- > 0 && x->begin_ms + RETRY_AGE_MS_MIN <= x->node->now_ms;
         x = DLIST_ITEM(x->link.prev, struct cross, link)) {
        if (x->req != NULL && repeats(req, x->req)) {
            request_list_push(&x->retries, req);
            return REQUEST_TAKEN;
        }
    }
    return REQUEST_PASSED;
}

void cross_retries_answer(struct cross *x, const struct reply_result *result)
{
    struct request *req;

    while ((req = request_list_pop(&x->retries)) != NULL) {
        struct reply_result repeated = *result;

        repeated.at.repeated = true;
        reply_result(req, &repeated);
    }
}

void cross_retries_resubmit(struct cross *x)
{
    struct request *req;

    while ((req = request_list_pop(&x->retries)) != NULL) {
        coordinator_classify(x->node, req);
        router_submit(x->node, req);
    }
}

void cross_retries_expire(struct cross *x, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request_list late = request_list_expire(&x->retries, now_ms, io_next_ms);
    struct request *req;

    while ((req = request_list_pop(&late)) != NULL) {
        reply_error(req, KV_EUNKNOWN,
                    "group %u: an earlier attempt of the transaction has not ended; "
                    "read the keys to see whether it was applied",
                    req->group);
    }
}
