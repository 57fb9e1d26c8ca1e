/* server/request/count.c - counts a range in every group and adds up the results. */
#include "server/request/count.h"

#include "common/base/err.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"
#include "server/request/admission.h"

enum {
    /* Keys in one round of a partial count, over all groups. A slow disk must be able
     * to read them well within a deadline. */
    ROUND_KEYS = 16 * 1024,
    /* A partial count stops advancing after this fraction of its time. It must reply
     * by a third, when libkv asks another node. */
    STOP_DIVISOR = 6,
    MARKS = 3,
    LAST = MARKS - 1,
};

/* A position in the range, and one group's keys before it. */
struct count_mark {
    uint64_t keys;
    bool is_end; /* Of the range. Otherwise the position is `key`. */
    size_t len;  /* 0: the beginning of the range. */
    uint8_t key[KV_BOUND_BYTES_MAX];
};

/* The positions after one group's last steps, oldest first. */
struct count_part {
    struct fanout_part base;
    struct count_mark marks[MARKS];
};

/* Allocated in the request's arena. */
struct count {
    struct fanout fanout;
    bool is_partial;
    /* Of a partial count. Between rounds, `low` is the lowest of the groups' last
     * marks, and each group's oldest mark is at or below it. */
    struct count_mark low;
    uint64_t stop_ms;
    bool is_settling; /* Each group counts up to `low`. */
};

static struct kv_bytes mark_key(const struct count_mark *m)
{
    return kv_bytes(m->key, m->len);
}

static bool is_below(const struct count_mark *a, const struct count_mark *b)
{
    return !a->is_end && (b->is_end || kv_bytes_compare(mark_key(a), mark_key(b)) < 0);
}

static bool step_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct count *c = state;
    const struct count_mark *marks = ((const struct count_part *)part)->marks;

    if (c->fanout.error.code != 0 || c->fanout.is_outdated || marks[LAST].is_end) {
        return false;
    }
    if (marks[LAST].len > 0) {
        q->begin = mark_key(&marks[LAST]);
    }
    if (!c->is_partial) {
        return true;
    }
    q->options.step_keys =
        KV_MIN(ROUND_KEYS / c->fanout.parts_count, (uint32_t)KV_RANGE_ITEMS_MAX);
    q->options.has |= RPC_OPT(step_keys);
    if (c->is_settling) {
        q->end = mark_key(&c->low);
        return is_below(&marks[LAST], &c->low);
    }
    /* The step makes marks[1] the oldest mark, so a group that is ahead waits. */
    return !is_below(&c->low, &marks[1]);
}

static bool step_gather(void *state, void *part, const struct rpc_reply *reply)
{
    const struct count *c = state;
    struct count_mark *marks = ((struct count_part *)part)->marks;

    if (reply->error != 0) {
        return false;
    }
    memmove(marks, marks + 1, LAST * sizeof *marks);
    marks[LAST].keys += reply->count;
    marks[LAST].is_end = !reply->more;
    marks[LAST].len = KV_MIN(reply->next.len, sizeof marks->key);
    if (marks[LAST].len > 0) {
        memcpy(marks[LAST].key, reply->next.data, marks[LAST].len);
    }
    return !c->is_partial || c->is_settling;
}

/* Prepares the next round of a partial count. Returns false if there is none. */
static bool round_plan(struct count *c)
{
    struct count_part *parts = c->fanout.parts;

    if (c->is_settling) {
        return false;
    }
    c->low.is_end = true;
    for (uint32_t i = 0; i < c->fanout.parts_count; i++) {
        if (is_below(&parts[i].marks[LAST], &c->low)) {
            c->low = parts[i].marks[LAST];
        }
    }
    c->is_settling = !c->low.is_end && c->fanout.node->now_ms >= c->stop_ms;
    for (uint32_t i = 0; c->is_settling && i < c->fanout.parts_count; i++) {
        struct count_mark *marks = parts[i].marks;

        for (int back = LAST - 1; back >= 0 && is_below(&c->low, &marks[LAST]);
             back--) {
            marks[LAST] = marks[back];
        }
    }
    return !c->low.is_end;
}

static void round_finish(void *state)
{
    struct count *c = state;
    struct fanout *f = &c->fanout;
    const struct count_part *parts = f->parts;
    struct rpc_count_result result = {.ats_count = f->parts_count};
    struct buf b;

    if (fanout_replan(f, &f->req->arena)) {
        c->low = (struct count_mark){0};
        c->is_settling = false;
        fanout_round(f);
        return;
    }
    if (f->error.code != 0) {
        reply_error(f->req, f->error.code, "%s", f->error.text);
        return;
    }
    if (c->is_partial && round_plan(c)) {
        fanout_round(f);
        return;
    }
    for (uint32_t i = 0; i < f->parts_count; i++) {
        result.keys += parts[i].marks[LAST].keys;
    }
    result.more = c->is_settling;
    if (result.more) {
        result.next = mark_key(&c->low);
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
    .finish = round_finish,
};

void count_submit(struct node *n, struct request *req)
{
    struct count *c;

    if (admission_refuses_bulk(n, req)) {
        return;
    }
    if (fanout_refuses(n, req)) {
        return;
    }
    c = fanout_new(&count_ops, req, &req->arena);
    if (c == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the parts of the range; try again");
        return;
    }
    c->is_partial = req->rpc.options.partial;
    c->stop_ms =
        n->now_ms + (KV_MAX(req->deadline_ms, n->now_ms) - n->now_ms) / STOP_DIVISOR;
    fanout_round(&c->fanout);
}
