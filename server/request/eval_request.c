/* server/request/eval_request.c - prepares command batches for routing. */
#include "server/request/eval_request.h"

#include "rpc/slot.h"
#include "server/handlers.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/redis/eval/eval.h"

static int bloom_body(struct request *req)
{
    const struct rpc_request *q = &req->rpc;
    bool reserves = q->method == RPC_BF_RESERVE;
    bool has_item = q->method == RPC_BF_ADD || q->method == RPC_BF_EXISTS ||
                    q->method == RPC_BF_DUMP || q->method == RPC_BF_LOAD;
    uint32_t args_count = reserves ? 2 : has_item ? 1 : q->items_count;
    char space[RESP_NUMBER_BYTES];
    struct buf b;
    struct resp_out out = {.buf = &b};
    int rc;

    buf_init(&b, 2 * KV_REQUEST_BYTES_MAX);
    eval_header_encode(
        &b, &(struct eval_header){.flags = EVAL_RESP3, .slot = slot_of(q->key)});
    resp_list(out, RESP_ARRAY, 2 + args_count);
    resp_str(out, rpc_method_name(q->method));
    resp_bulk(out, q->key);
    if (reserves) {
        resp_bulk(out, resp_print_double(1.0 / (double)q->one_in, space));
        resp_bulk(out, resp_print_int(q->capacity, space));
    } else if (has_item) {
        resp_bulk(out, q->value);
    }
    for (uint32_t i = 0; i < q->items_count; i++) {
        resp_bulk(out, q->items[i]);
    }
    rc = b.error;
    if (rc == 0) {
        rc = arena_copy(&req->arena, buf_bytes(&b), &req->run.body);
    }
    buf_close(&b);
    return rc;
}

void eval_request_submit(struct node *n, struct request *req)
{
    struct eval_header head;

    req->run.body = req->rpc.value;
    if (!handler_is(req->rpc.method, HANDLER_RESP) && bloom_body(req) != 0) {
        reply_error(req, KV_EBUSY, "no memory for the request; try again");
    } else if (!eval_header_decode(req->run.body, &head)) {
        reply_error(req, KV_EBADREQUEST, "the command batch is malformed");
    } else {
        req->slot = head.slot;
        req->run.frees = (head.flags & EVAL_FREES) != 0;
        router_submit(n, req);
    }
}

bool eval_request_failed(const struct request *req, struct rpc_error *out)
{
    struct kv_bytes rest = req->run.answers;
    struct resp_item item;

    while (!handler_is(req->rpc.method, HANDLER_RESP) && resp_next(&rest, &item)) {
        if (item.type == '-') {
            struct kv_bytes text = item.text;
            bool is_first = item.text.data == req->run.answers.data + 1;

            if (text.len > 4 && memcmp(text.data, "ERR ", 4) == 0) {
                text = kv_bytes(text.data + 4, text.len - 4);
            }
            /* A filter that became full has already added the earlier items. */
            (void)rpc_error_set(out, is_first ? KV_EBADREQUEST : KV_EUNKNOWN,
                                "%s: %.*s", rpc_method_name(req->rpc.method),
                                (int)text.len, (const char *)text.data);
            return true;
        }
    }
    return false;
}
