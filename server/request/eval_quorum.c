/* server/request/eval_quorum.c - fetches a command's rows and evaluates it on them. */
#include "server/request/eval_quorum.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "rpc/user.h"
#include "server/redis/eval/eval.h"
#include "server/request/eval_request.h"
#include "server/request/quorum_read.h"

enum {
    EVAL_QUORUM_KEYS_MAX = 100,
};

struct fetched_row {
    struct fetched_row *next;
    struct kv_bytes key;
    bool exists;
    struct eval_row
        row; /* until_ms is the remaining TTL: the evaluation's time is 0. */
};

/* In the request's arena. */
struct eval_quorum {
    struct kv_bytes body;               /* The batch's head and first command. */
    struct fetched_row *rows, *missing; /* `missing` and its successors are not read. */
    uint32_t count;
    size_t bytes;
    bool is_incomplete; /* A key is not in `rows`. */
    struct rpc_at at;   /* Of the latest read. */
};

static void leader_submit(struct node *n, struct request *req)
{
    req->rpc.key = kv_bytes(NULL, 0);
    req->rpc.options.level = RPC_LINEARIZABLE;
    eval_request_submit(n, req);
}

/* ---- evaluation ---- */

static int view_get(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
                    struct eval_row *out)
{
    const struct eval_quorum *q = ctx;

    (void)arena;
    for (const struct fetched_row *f = q->rows; f != NULL; f = f->next) {
        if (kind == ROW_KV && kv_bytes_equal(f->key, key)) {
            *out = f->row;
            return f->exists ? 0 : KV_ENOTFOUND;
        }
    }
    return KV_EAGAIN;
}

static void evaluate(struct node *n, struct request *req)
{
    struct eval_quorum *q = req->run.quorum;
    struct eval_world w = {.get = view_get,
                           .ctx = q,
                           .seed = n->env->ops->random(n->env),
                           .has_user = req->rpc.options.by.len > 0};
    struct eval_result result;

    if (w.has_user) {
        w.user = user_by_name(req->rpc.options.by, &w.permissions);
    }
    if (eval_evaluate(n->run, &w, q->body, &result) != 0) {
        eval_result_release(n->run);
        leader_submit(n, req);
        return;
    }
    n->served_bytes += result.work;
    req->run.count = result.count;
    req->run.answers = result.replies;
    req->run.audit = result.audit;
    reply_result(req, &(struct reply_result){.at = q->at});
    eval_result_release(n->run);
}

/* ---- fetching ---- */

static void key_add(void *ctx, struct kv_bytes key)
{
    struct request *req = ctx;
    struct eval_quorum *q = req->run.quorum;
    struct fetched_row *f = NULL;

    if (q->count++ < EVAL_QUORUM_KEYS_MAX && slot_of(key) == req->slot) {
        f = arena_zalloc(&req->arena, sizeof *f);
    }
    if (f == NULL || arena_copy(&req->arena, key, &f->key) != 0) {
        q->is_incomplete = true;
        return;
    }
    f->next = q->rows;
    q->rows = q->missing = f;
}

static void fetch_next(struct node *n, struct request *req)
{
    req->rpc.key = req->run.quorum->missing->key;
    quorum_submit(n, req);
}

void eval_quorum_submit(struct node *n, struct request *req)
{
    struct kv_bytes body = req->rpc.value;
    struct kv_bytes rest =
        kv_bytes(body.data + EVAL_HEADER_BYTES, body.len - EVAL_HEADER_BYTES);
    struct eval_quorum *q = arena_zalloc(&req->arena, sizeof *q);
    struct eval_header head;

    if (q == NULL || !eval_header_decode(body, &head) || !n->map_known) {
        leader_submit(n, req);
        return;
    }
    if (!resp_skip(&rest)) { /* Only the first command is evaluated here. */
        leader_submit(n, req);
        return;
    }
    if (n->run == NULL && eval_new_within(n->config.memory_bytes_max, &n->run) != 0) {
        leader_submit(n, req);
        return;
    }
    req->slot = head.slot;
    req->run.body = body;
    req->run.quorum = q;
    q->body = kv_bytes(body.data, body.len - rest.len);
    eval_keys_each(q->body, &req->arena, key_add, req);
    if (q->rows == NULL || q->is_incomplete) {
        leader_submit(n, req);
    } else {
        fetch_next(n, req);
    }
}

void eval_quorum_take(struct node *n, struct request *req, const struct reply_result *r,
                      uint64_t ttl_ms)
{
    struct eval_quorum *q = req->run.quorum;
    struct fetched_row *f = q->missing;
    bool is_snapshot =
        f == q->rows || (r->at.group == q->at.group && r->at.rev == q->at.rev);

    f->exists = r->found && ttl_ms != PEER_QUORUM_EXPIRED;
    f->row = (struct eval_row){.value = r->value, .rev = r->rev, .until_ms = ttl_ms};
    q->at = r->at;
    q->bytes += r->value.len;
    q->missing = f->next;
    if (!is_snapshot || q->bytes > EVAL_REPLY_BYTES_MAX) {
        leader_submit(n, req);
    } else if (q->missing != NULL) {
        fetch_next(n, req);
    } else {
        evaluate(n, req);
    }
}
