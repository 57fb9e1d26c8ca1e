/* server/request/delrange.c - asks every group for its step, adds up, answers once. */
#include "server/request/delrange.h"

#include "common/base/err.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"
#include "server/request/admission.h"

/* One group's step. */
struct delrange_part {
    struct fanout_part base; /* Its `at` includes `replicas` and `repeated`. */
    bool more;
    size_t next_len;
    uint8_t next[KV_BOUND_BYTES_MAX]; /* more: from where on. */
};

/* All steps of one request; lives in the request's arena, until the last one ended. */
struct delrange {
    struct fanout fanout; /* In its `error`, an unknown outcome goes before others. */
    uint64_t deleted;     /* By the parts that are done. */
};

/* ---- the answer ---- */

static bool is_unknown(int code)
{
    return kv_err_outcome(code) == KV_OUTCOME_UNKNOWN;
}

/* The lowest place where a group goes on. If a part was refused or slots have moved,
 * the begin of the range; if that is empty, a zero byte, before which no key lies. */
static struct kv_bytes next_of(const struct delrange *d)
{
    static const uint8_t first[1] = {0};
    const struct delrange_part *parts = d->fanout.parts;
    struct kv_bytes next = kv_bytes(NULL, 0);

    if (d->fanout.error.code != 0 || d->fanout.is_outdated) {
        next = d->fanout.req->rpc.begin;
        return next.len > 0 ? next : kv_bytes(first, 1);
    }
    for (uint32_t i = 0; i < d->fanout.parts_count; i++) {
        struct kv_bytes its = kv_bytes(parts[i].next, parts[i].next_len);

        if (parts[i].more && (next.len == 0 || kv_bytes_compare(its, next) < 0)) {
            next = its;
        }
    }
    return next;
}

/* Where the parts were done, and beside the first what holds for all of them. */
static uint32_t ats_of(const struct delrange *d, struct rpc_at *ats)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < d->fanout.parts_count; i++) {
        if (ats[i].group != 0) {
            ats[count++] = ats[i];
        }
    }
    for (uint32_t i = 1; i < count; i++) {
        ats[0].replicas = KV_MIN(ats[0].replicas, ats[i].replicas);
        ats[0].repeated = ats[0].repeated || ats[i].repeated;
    }
    return count;
}

static void answer_done(struct delrange *d)
{
    struct request *parent = d->fanout.req;
    struct rpc_delrange_result result = {.deleted = d->deleted};
    struct rpc_at *ats = fanout_ats(&d->fanout, &parent->arena);
    struct buf b;

    if (ats == NULL) {
        reply_error(parent, KV_EUNKNOWN,
                    "keys were deleted, but there is no memory "
                    "for the reply; read the range");
        return;
    }
    result.ats = ats;
    result.ats_count = ats_of(d, ats);
    result.next = next_of(d);
    result.more = result.next.len > 0;
    if (!reply_token(parent, ats, result.ats_count, &ats[0].token)) {
        reply_error(parent, KV_EUNKNOWN,
                    "keys were deleted, but there is no memory "
                    "for the token; read the range");
        return;
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_delrange(&b, 0, &result);
    if (b.error == 0) {
        reply_encoded(parent, &b);
    } else {
        reply_error(parent, KV_EUNKNOWN,
                    "keys were deleted, but there is no memory "
                    "for the reply; read the range");
    }
    buf_close(&b);
}

static bool has_reply(const struct delrange *d)
{
    const struct delrange_part *parts = d->fanout.parts;

    for (uint32_t i = 0; i < d->fanout.parts_count; i++) {
        if (parts[i].base.at.group != 0) {
            return true;
        }
    }
    return false;
}

static void answer(void *state)
{
    struct delrange *d = state;

    /* If only retired groups were asked, no step was taken. */
    if (!has_reply(d) && fanout_replan(&d->fanout, &d->fanout.req->arena)) {
        fanout_round(&d->fanout);
        return;
    }
    if (is_unknown(d->fanout.error.code)) {
        reply_error(d->fanout.req, KV_EUNKNOWN,
                    "%llu keys were deleted, and possibly more: %s",
                    (unsigned long long)d->deleted, d->fanout.error.text);
    } else if (d->fanout.error.code != 0 && d->deleted == 0) {
        reply_error(d->fanout.req, d->fanout.error.code, "%s", d->fanout.error.text);
    } else {
        answer_done(d);
    }
    /* d is gone. */
}

/* ---- parts ---- */

/* Runs in the event in which the plan was made, and so sees the map of the plan. */
static bool part_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct map *map = &((const struct fanout *)state)->node->map;
    const struct fanout_part *p = part;
    bool has_slots = map->last_group == 0;

    (void)q;
    for (uint32_t slot = 0; !has_slots && slot < KV_SLOTS; slot++) {
        has_slots = map->slots[slot] == p->group;
    }
    return has_slots;
}

static bool part_gather(void *state, void *part, const struct rpc_reply *reply)
{
    struct delrange *d = state;
    struct delrange_part *p = part;
    struct kv_bytes text = reply->error_detail;

    if (reply->error == 0) {
        d->deleted += reply->deleted_count;
        p->base.at.replicas = reply->replicas;
        p->base.at.repeated = reply->repeated;
        p->more = reply->more;
        p->next_len = KV_MIN(reply->next.len, sizeof p->next);
        if (p->next_len > 0) {
            memcpy(p->next, reply->next.data, p->next_len);
        }
    } else if (is_unknown(reply->error) && !is_unknown(d->fanout.error.code)) {
        (void)rpc_error_set(&d->fanout.error, reply->error, "%.*s", (int)text.len,
                            text.len > 0 ? (const char *)text.data : "");
    }
    return false;
}

static const struct fanout_ops delrange_ops = {
    .state_bytes = sizeof(struct delrange),
    .part_bytes = sizeof(struct delrange_part),
    .options = RPC_OPT_BIT(RPC_OPT_w) | RPC_OPT_BIT(RPC_OPT_session) |
               RPC_OPT_BIT(RPC_OPT_seq) | RPC_OPT_BIT(RPC_OPT_ack) |
               RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) |
               RPC_OPT_BIT(RPC_OPT_stamp) | RPC_OPT_BIT(RPC_OPT_fence) |
               RPC_OPT_BIT(RPC_OPT_under) | RPC_OPT_BIT(RPC_OPT_limit),
    .prepare = part_prepare,
    .gather = part_gather,
    .finish = answer,
};

void delrange_submit(struct node *n, struct request *req)
{
    struct fanout *f;

    if (admission_admit_bulk(n, req) == REQUEST_TAKEN ||
        fanout_admit(n, req) == REQUEST_TAKEN) {
        return;
    }
    f = fanout_new(&delrange_ops, req, &req->arena);
    if (f == NULL || f->parts_count == 0) {
        reply_error(req, KV_EBUSY, "no memory for the parts of the range; try again");
        return;
    }
    fanout_round(f);
}
