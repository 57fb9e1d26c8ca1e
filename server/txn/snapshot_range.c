/* server/txn/snapshot_range.c - translates a snapshot range to a transaction, and the
 * result back. */
#include "server/txn/snapshot_range.h"

#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/request/admission.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator.h"

static const char no_memory_text[] = "no memory for the snapshot; try again";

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
        reply_error(req, KV_EBUSY, "%s", no_memory_text);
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
            "in pages without the option snapshot, or use kvctl export",
            KV_RANGE_ITEMS_MAX, TXN_RESULT_BYTES_MAX);
    } else if (reply->error != 0) {
        reply_error(req, reply->error, "%.*s", (int)reply->error_detail.len,
                    (const char *)reply->error_detail.data);
    } else {
        answer(req, reply, &range.items);
    }
}

/* A range within one {tag} needs one group. The operation points into `bounds`. */
static struct rpc_txn_op op_of(const struct snapshot_keys *keys,
                               struct range_bounds *bounds)
{
    struct rpc_txn_op op = {.verb = RPC_TXN_RANGE};

    if (keys->is_key) {
        return (struct rpc_txn_op){.verb = RPC_TXN_GET, .key = keys->begin};
    }
    if (group_range_bounds(keys->begin, keys->end, bounds)) {
        op.key = bounds->begin;
        op.value = bounds->end;
    } else {
        op.key = op.value = kv_bytes("", 1); /* An empty range. */
    }
    op.limit = slot_holds_range(op.key, op.value) ? KV_RANGE_ITEMS_MAX : 0;
    return op;
}

/* Runs a read-only transaction that returns a token. */
static void txn_submit(struct node *n, const struct rpc_txn *lists,
                       const struct rpc_options *options, uint64_t deadline_ms,
                       request_done *done, void *owner)
{
    struct request *txn = NULL;
    struct rpc_request q;
    struct buf packed;

    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    rpc_txn_encode(&packed, lists);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    if (options != NULL) {
        q.options = *options;
    }
    q.options.has =
        RPC_OPT(token) | (q.options.has & (RPC_OPT(restore) | RPC_TAKES_FENCES));
    if (packed.error != 0) {
        done(n, owner,
             &(struct rpc_reply){.error = KV_EBUSY,
                                 .error_detail = kv_bytes_str(no_memory_text)});
    } else {
        txn = subrequest_create(n, &q, deadline_ms, done, owner);
    }
    buf_close(&packed);
    if (txn == NULL) {
        return;
    }
    /* Unlike other subrequests, this one is all that its parent has done. */
    txn->rpc.options.fail_fast = q.options.fail_fast;
    if (coordinator_request(n, txn) == REQUEST_PASSED) {
        router_submit(n, txn);
    }
}

void snapshot_range_submit(struct node *n, struct request *req)
{
    struct range_bounds bounds;
    struct rpc_txn_op op;

    if (admission_admit_bulk(n, req) == REQUEST_TAKEN) {
        return;
    }
    op = op_of(&(struct snapshot_keys){req->rpc.begin, req->rpc.end, false}, &bounds);
    request_move(req, REQ_WAITING);
    txn_submit(n, &(struct rpc_txn){.ops = {&op}, .ops_count = {1}}, &req->rpc.options,
               req->deadline_ms, txn_done, req);
}

/* Both branches of a transaction count as its keys. Without compares the second branch
 * never runs, so no row is read. */
void snapshot_token_submit(struct node *n, const struct snapshot_keys *keys,
                           uint32_t count, const struct rpc_options *options,
                           uint64_t deadline_ms, request_done *done, void *owner)
{
    struct range_bounds bounds[KV_TXN_WIDE_RANGES_MAX];
    struct rpc_txn_op ops[KV_TXN_WIDE_RANGES_MAX];

    KV_ASSERT(count > 0 && count <= KV_TXN_WIDE_RANGES_MAX);
    for (uint32_t i = 0; i < count; i++) {
        ops[i] = op_of(&keys[i], &bounds[i]);
    }
    txn_submit(n, &(struct rpc_txn){.ops = {NULL, ops}, .ops_count = {0, count}},
               options, deadline_ms, done, owner);
}
