/* server/request/fanout.c - sends a round of subrequests and counts their replies. */
#include "server/request/fanout.h"

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "server/request/router.h"

enum {
    FANOUT_PAUSE_MS = 5, /* Before the second plan; it doubles up to four times. */
};

static struct fanout_part *part_at(const struct fanout *f, uint32_t index)
{
    return (void *)((char *)f->parts + index * f->ops->part_bytes);
}

/* Returns the group that owns the whole range of the request, or 0. */
static group_id owner_find(const struct map *map, const struct rpc_request *q)
{
    if (!slot_holds_range(q->begin, q->end)) {
        return 0;
    }
    return map->slots[slot_of(q->begin)];
}

static bool is_queried(group_id group, group_id owner)
{
    return group != MAP_GROUP_META && (owner == 0 || group == owner);
}

bool fanout_refuses(const struct node *n, struct request *req)
{
    group_id owner;

    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                    node_waiting_brief(n), n->waiting_for);
        return true;
    }
    if (!req->rpc.options.fail_fast) {
        return false;
    }
    owner = owner_find(&n->map, &req->rpc);
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;

        if (is_queried(group, owner) && cut_off_refuses(n, req, group)) {
            return true;
        }
    }
    return false;
}

/* Makes a zeroed part for each data group that can have keys of the request. Returns
 * false if memory runs out. */
static bool plan(struct fanout *f, struct arena *arena)
{
    const struct map *map = &f->node->map;
    group_id owner = owner_find(map, &f->req->rpc);
    uint32_t count = owner != 0 ? 1 : map->groups_count;
    size_t bytes = count * f->ops->part_bytes;

    if (f->parts == NULL || count > f->parts_cap) {
        void *parts = arena_alloc(arena, bytes);

        if (parts == NULL) {
            return false;
        }
        f->parts = parts;
        f->parts_cap = count;
    }
    memset(f->parts, 0, bytes);
    f->parts_count = 0;
    f->layout = map->layout;
    f->is_outdated = false;
    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *mg = &map->groups[i];

        if (is_queried(mg->id, owner)) {
            *part_at(f, f->parts_count++) = (struct fanout_part){
                .fanout = f, .group = mg->id, .version = mg->version};
        }
    }
    return true;
}

void *fanout_new(const struct fanout_ops *ops, struct request *req, struct arena *arena)
{
    struct fanout *f = arena_zalloc(arena, ops->state_bytes);

    if (f == NULL) {
        return NULL;
    }
    *f = (struct fanout){
        .ops = ops, .node = req->node, .req = req, .deadline_ms = req->deadline_ms};
    if (!plan(f, arena)) {
        return NULL;
    }
    request_move(req, REQ_WAITING);
    return f;
}

bool fanout_replan(struct fanout *f, struct arena *arena)
{
    const struct node *n = f->node;
    uint64_t pause_ms = (uint64_t)FANOUT_PAUSE_MS << KV_MIN(f->retry.count, 4u);

    KV_ASSERT(f->pending == 0);
    if (!f->is_outdated || f->error.code != 0) {
        return false;
    }
    f->retry.count++;
    f->retry.start_ms = n->now_ms;
    if (n->map.layout == f->layout) { /* This node has yet to learn the new layout. */
        f->retry.start_ms += pause_ms;
    }
    if (f->retry.start_ms + ROUTER_SWEEP_MS >= f->deadline_ms) {
        (void)rpc_error_set(&f->error, KV_ETIMEOUT,
                            "slots were still moving between groups at the deadline; "
                            "try again, or see: kvctl moves");
    } else if (!plan(f, arena)) {
        (void)rpc_error_set(&f->error, KV_EBUSY,
                            "no memory for the parts of the request; try again");
    }
    return f->error.code == 0;
}

static void pending_release(struct fanout *f)
{
    KV_ASSERT(f->pending > 0);
    if (--f->pending == 0) {
        f->ops->finish(f);
    }
}

void fanout_request(const struct fanout *f, struct rpc_request *out)
{
    rpc_request_init(out, f->req->rpc.method, 0);
    out->begin = f->req->rpc.begin;
    out->end = f->req->rpc.end;
    out->options = f->req->rpc.options;
    out->options.has &= f->ops->options;
    if (f->retry.count > 0) { /* A replica may lag for any length of time. */
        out->options.level = RPC_LINEARIZABLE;
        out->options.has &=
            ~(RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms));
    }
}

static request_done part_done;

/* Loops instead of recursing: a local group can answer any number of steps at once. */
static void part_send(struct fanout *f, struct fanout_part *p)
{
    struct rpc_request q;

    p->is_sending = true;
    while (p->is_due && f->req != NULL) {
        fanout_request(f, &q);
        if (f->ops->prepare != NULL && !f->ops->prepare(f, p, &q)) {
            break;
        }
        p->is_due = false;
        p->is_in_flight = true;
        f->pending++;
        subrequest_group_later(f->node, p->group, &q, f->retry.start_ms, f->deadline_ms,
                               part_done, p);
    }
    p->is_sending = false;
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct fanout_part *p = owner;
    struct fanout *f = p->fanout;
    struct kv_bytes text = reply->error_detail;

    KV_ASSERT(p->is_in_flight);
    p->is_in_flight = false;
    if (reply->error == 0) {
        p->at = reply->at;
        f->is_outdated |= p->at.version != p->version;
    } else if (kv_err_outcome(reply->error) != KV_OUTCOME_UNKNOWN &&
               map_group_is_retired(&n->map, p->group)) {
        f->is_outdated = true;
    } else if (f->error.code == 0) {
        (void)rpc_error_set(&f->error, reply->error, "%.*s", (int)text.len,
                            text.len > 0 ? (const char *)text.data : "");
    }
    p->is_due = f->ops->gather(f, p, reply);
    if (!p->is_sending) {
        part_send(f, p);
    }
    pending_release(f);
}

void fanout_round(struct fanout *f)
{
    KV_ASSERT(f->pending == 0);
    f->pending = 1;
    for (uint32_t i = 0; i < f->parts_count; i++) {
        part_at(f, i)->is_due = true;
        part_send(f, part_at(f, i));
    }
    pending_release(f);
}

void fanout_round_template(struct fanout *f, const struct subrequest_template *t)
{
    KV_ASSERT(f->pending == 0);
    f->pending = 1;
    for (uint32_t i = 0; i < f->parts_count && f->req != NULL; i++) {
        struct fanout_part *p = part_at(f, i);

        p->is_in_flight = true;
        f->pending++;
        subrequest_template_send(f->node, p->group, t, f->retry.start_ms,
                                 f->deadline_ms, part_done, p);
    }
    pending_release(f);
}

struct rpc_at *fanout_ats(const struct fanout *f, struct arena *arena)
{
    struct rpc_at *ats = arena_alloc(arena, f->parts_count * sizeof *ats);

    for (uint32_t i = 0; ats != NULL && i < f->parts_count; i++) {
        ats[i] = part_at(f, i)->at;
        ats[i].version = 0;
    }
    return ats;
}

const struct fanout *fanout_of_first(const struct request *req)
{
    const struct fanout_part *p = req->owner;
    uint32_t first = 0;

    if (req->origin != REQ_FROM_INTERNAL || req->on_done != part_done) {
        return NULL;
    }
    while (!part_at(p->fanout, first)->is_in_flight) {
        first++;
    }
    return p == part_at(p->fanout, first) ? p->fanout : NULL;
}
