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
    POSITIONS = 3,
    LAST = POSITIONS - 1,
};

/* A position in the range, and one group's keys before it. */
struct count_position {
    uint64_t keys;
    bool is_end; /* Of the range. Otherwise the position is `key`. */
    size_t len;  /* 0: the beginning of the range. */
    uint8_t key[KV_BOUND_BYTES_MAX];
};

/* The positions after one group's last steps, oldest first. */
struct count_part {
    struct fanout_part base;
    struct count_position positions[POSITIONS];
};

/* Allocated in the request's arena. */
struct count {
    struct fanout fanout;
    bool is_partial;
    uint64_t steps_count, keys_seen; /* Of this attempt, over all groups. */
    /* Of a partial count. Between rounds, `low` is the lowest of the groups' last
     * positions, and each group's oldest position is at or below it. */
    struct count_position low;
    uint64_t stop_ms;
    bool is_settling; /* Each group counts up to `low`. */
};

static struct kv_bytes position_key(const struct count_position *m)
{
    return kv_bytes(m->key, m->len);
}

static bool is_below(const struct count_position *a, const struct count_position *b)
{
    return !a->is_end &&
           (b->is_end || kv_bytes_compare(position_key(a), position_key(b)) < 0);
}

static bool step_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct count *c = state;
    const struct count_position *positions =
        ((const struct count_part *)part)->positions;
    uint64_t step_keys;

    if (c->fanout.error.code != 0 || c->fanout.is_outdated || positions[LAST].is_end) {
        return false;
    }
    if (positions[LAST].len > 0) {
        q->begin = position_key(&positions[LAST]);
    }
    if (!c->is_partial) {
        return true;
    }
    step_keys = ROUND_KEYS / c->fanout.parts_count;
    /* An atomic count cannot stop early, so a group with many of its keys must not
     * need many rounds. */
    if (c->fanout.is_atomic) {
        step_keys = KV_MAX(step_keys, 3 * positions[LAST].keys);
    }
    q->options.step_keys = (uint32_t)KV_MIN(step_keys, (uint64_t)KV_RANGE_ITEMS_MAX);
    q->options.has |= RPC_OPT(step_keys);
    if (c->is_settling) {
        q->end = position_key(&c->low);
        return is_below(&positions[LAST], &c->low);
    }
    /* The step makes positions[1] the oldest position, so a group that is ahead
     * waits. */
    return !is_below(&c->low, &positions[1]);
}

static bool step_gather(void *state, void *part, const struct rpc_reply *reply)
{
    struct count *c = state;
    struct count_position *positions = ((struct count_part *)part)->positions;

    if (reply->error != 0) {
        return false;
    }
    c->steps_count++;
    c->keys_seen += reply->count;
    if (c->keys_seen > c->fanout.node->config.limits.atomic_count_max) {
        fanout_release(&c->fanout);
        c->fanout.is_atomic = false; /* See needs_repeat(). */
    }
    memmove(positions, positions + 1, LAST * sizeof *positions);
    positions[LAST].keys += reply->count;
    positions[LAST].is_end = !reply->more;
    positions[LAST].len = KV_MIN(reply->next.len, sizeof positions->key);
    if (positions[LAST].len > 0) {
        memcpy(positions[LAST].key, reply->next.data, positions[LAST].len);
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
        if (is_below(&parts[i].positions[LAST], &c->low)) {
            c->low = parts[i].positions[LAST];
        }
    }
    /* A count that can be one point in time does not stop early. */
    c->is_settling =
        !c->low.is_end && c->fanout.node->now_ms >= c->stop_ms && !c->fanout.is_atomic;
    for (uint32_t i = 0; c->is_settling && i < c->fanout.parts_count; i++) {
        struct count_position *positions = parts[i].positions;

        for (int back = LAST - 1; back >= 0 && is_below(&c->low, &positions[LAST]);
             back--) {
            positions[LAST] = positions[back];
        }
    }
    return !c->low.is_end;
}

static uint64_t keys_sum(const struct count *c)
{
    const struct count_part *parts = c->fanout.parts;
    uint64_t keys = 0;

    for (uint32_t i = 0; i < c->fanout.parts_count; i++) {
        keys += parts[i].positions[LAST].keys;
    }
    return keys;
}

static void attempt_begin(struct count *c)
{
    c->low = (struct count_position){0};
    c->is_settling = false;
    c->steps_count = c->keys_seen = 0;
    fanout_attempt(&c->fanout, &c->fanout.req->arena, kv_bytes(NULL, 0));
}

static void round_start(void *state)
{
    fanout_round(state);
}

/* A single step is one point in time by itself. A larger count is not repeated, because
 * it would hold writers back for as long as it takes. */
static bool needs_repeat(const struct count *c)
{
    return c->fanout.is_atomic && c->steps_count > 1 &&
           fanout_has_changed(&c->fanout, kv_bytes(NULL, 0));
}

static void count_answer(struct count *c)
{
    struct fanout *f = &c->fanout;
    struct rpc_count_result result = {
        .ats_count = f->parts_count, .keys = keys_sum(c), .more = c->is_settling};
    struct buf b;

    if (result.more) {
        result.next = position_key(&c->low);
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

static void round_finish(void *state)
{
    struct count *c = state;
    struct fanout *f = &c->fanout;

    if (f->error.code == 0 && !f->is_outdated && c->is_partial && round_plan(c)) {
        fanout_round(f);
        return;
    }
    fanout_release(f);
    if (fanout_replan(f, &f->req->arena)) {
        attempt_begin(c);
        return;
    }
    if (f->error.code == 0 && needs_repeat(c) && fanout_reset(f, &f->req->arena)) {
        if (fanout_hand_over(f->req, &f->retry) == REQUEST_PASSED) {
            attempt_begin(c);
        }
    } else if (f->error.code != 0) {
        reply_error(f->req, f->error.code, "%s", f->error.text);
    } else {
        count_answer(c);
    }
}

static const struct fanout_ops count_ops = {
    .state_bytes = sizeof(struct count),
    .part_bytes = sizeof(struct count_part),
    .options = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
               RPC_OPT_BIT(RPC_OPT_token) | RPC_TAKES_FENCES,
    .prepare = step_prepare,
    .gather = step_gather,
    .start = round_start,
    .finish = round_finish,
};

void count_submit(struct node *n, struct request *req)
{
    struct count *c;

    if (admission_admit_bulk(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (fanout_admit(n, req) == REQUEST_TAKEN) {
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
    attempt_begin(c);
}
