/* server/txn/snapshot_range.c - translates a snapshot range to a transaction, and the
 * result back. */
#include "server/txn/snapshot_range.h"

#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/request/admission.h"
#include "server/request/fanout.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator.h"

static void refuse_memory(struct request *req)
{
    reply_error(req, KV_EBUSY, "no memory for the snapshot; try again");
}

static void answer(struct request *req, const struct rpc_reply *reply,
                   const struct rpc_list *found)
{
    struct rpc_at *ats = arena_alloc(&req->arena, reply->ats.count * sizeof *ats);
    struct rpc_item *items =
        arena_alloc(&req->arena, (found->count + 1) * sizeof *items);
    const struct rpc_range_result result = {.ats = ats,
                                            .ats_count = reply->ats.count,
                                            .items = items,
                                            .items_count = found->count,
                                            .token = reply->token};
    struct buf b;

    if (ats == NULL || items == NULL) {
        refuse_memory(req);
        return;
    }
    for (uint32_t i = 0; i < reply->ats.count; i++) {
        rpc_reply_at_get(reply, i, &ats[i]);
    }
    for (uint32_t i = 0; i < found->count; i++) {
        rpc_reply_list_item_get(found, i, &items[i]);
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_range(&b, 0, &result);
    reply_encoded(req, &b);
    buf_close(&b);
}

static void txn_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct rpc_reply_op range = {0};
    struct request *req = owner;

    (void)n;
    if (reply->error == 0 && reply->results.count > 0) {
        rpc_reply_result_get(reply, 0, &range);
    }
    if (reply->error == KV_ETOOLARGE || range.more) {
        reply_error(
            req, KV_ETOOLARGE,
            "the range exceeds a snapshot's limit of %d keys or %d bytes; read it "
            "in pages without the option snapshot, or use kvctl backup",
            KV_RANGE_ITEMS_MAX, TXN_RESULT_BYTES_MAX);
    } else if (reply->error != 0) {
        reply_error(req, reply->error, "%.*s", (int)reply->error_detail.len,
                    (const char *)reply->error_detail.data);
    } else {
        answer(req, reply, &range.items);
    }
}

/* Encodes the lists of the transaction. A range within one {tag} needs one group. */
static void txn_pack(const struct rpc_request *q, struct buf *out)
{
    struct rpc_txn_op op = {.verb = RPC_TXN_RANGE};
    struct range_bounds bounds;

    if (group_range_bounds(q->begin, q->end, &bounds)) {
        op.key = bounds.begin;
        op.value = bounds.end;
    } else {
        op.key = op.value = kv_bytes("", 1); /* An empty range. */
    }
    op.limit = slot_holds_range(op.key, op.value) ? KV_RANGE_ITEMS_MAX : 0;
    rpc_txn_encode(out, &(struct rpc_txn){.ops = {&op}, .ops_count = {1}});
}

void snapshot_range_submit(struct node *n, struct request *req)
{
    struct request *txn = NULL;
    struct rpc_request q;
    struct buf lists;

    if (admission_refuses_bulk(n, req) || fanout_refuse_without_map(n, req)) {
        return;
    }
    buf_init(&lists, KV_REQUEST_BYTES_MAX);
    txn_pack(&req->rpc, &lists);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&lists);
    q.options = req->rpc.options;
    q.options.has = RPC_OPT(token) | (q.options.has & RPC_OPT(restore));
    request_move(req, REQ_WAITING);
    if (lists.error != 0) {
        refuse_memory(req);
    } else {
        txn = subrequest_create(n, &q, req->deadline_ms, txn_done, req);
    }
    buf_close(&lists);
    if (txn != NULL && coordinator_request(n, txn)) {
        router_submit(n, txn);
    }
}
