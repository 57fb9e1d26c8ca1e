/* server/request/count.c - counts a range in every group and adds up the results. */
#include "server/request/count.h"

#include "common/base/err.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"
#include "server/request/admission.h"

/* One group's progress through the range. */
struct count_part {
    struct fanout_part base;
    size_t next_len;
    uint8_t next[KV_BOUND_BYTES_MAX]; /* Where the next step begins. */
};

/* Allocated in the request's arena. */
struct count {
    struct fanout fanout;
    uint64_t keys;
};

static bool step_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct count *c = state;
    const struct count_part *p = part;

    q->begin = p->next_len > 0 ? kv_bytes(p->next, p->next_len) : q->begin;
    return c->fanout.error.code == 0 && !c->fanout.is_outdated;
}

static bool step_gather(void *state, void *part, const struct rpc_reply *reply)
{
    struct count *c = state;
    struct count_part *p = part;

    if (reply->error != 0) {
        return false;
    }
    c->keys += reply->count;
    p->next_len = KV_MIN(reply->next.len, sizeof p->next);
    memcpy(p->next, p->next_len > 0 ? reply->next.data : p->next, p->next_len);
    return reply->more;
}

static void answer(void *state)
{
    struct count *c = state;
    struct fanout *f = &c->fanout;
    struct rpc_count_result result = {.keys = c->keys, .ats_count = f->parts_count};
    struct buf b;

    if (fanout_replan(f, &f->req->arena)) {
        c->keys = 0;
        fanout_round(f);
        return;
    }
    if (f->error.code != 0) {
        reply_error(f->req, f->error.code, "%s", f->error.text);
        return;
    }
    result.ats = fanout_ats(f, &f->req->arena);
    if (result.ats == NULL ||
        !reply_token(f->req, result.ats, f->parts_count, &result.token)) {
        reply_error(f->req, KV_EBUSY, "no memory for the reply; try again");
        return;
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_count(&b, 0, &result);
    reply_encoded(f->req, &b);
    buf_close(&b);
}

static const struct fanout_ops count_ops = {
    .state_bytes = sizeof(struct count),
    .part_bytes = sizeof(struct count_part),
    .options = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
               RPC_OPT_BIT(RPC_OPT_token) | RPC_OPT_BIT(RPC_OPT_fence),
    .prepare = step_prepare,
    .gather = step_gather,
    .finish = answer,
};

void count_submit(struct node *n, struct request *req)
{
    struct fanout *f;

    if (admission_refuses_bulk(n, req) || fanout_refuse_without_map(n, req)) {
        return;
    }
    f = fanout_new(&count_ops, req, &req->arena);
    if (f == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the parts of the range; try again");
        return;
    }
    fanout_round(f);
}
