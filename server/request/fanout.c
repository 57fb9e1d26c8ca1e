/* server/request/fanout.c - sends a round of subrequests and counts their replies. */
#include "server/request/fanout.h"

#include "common/base/err.h"
#include "server/request/reply.h"
#include "server/request/subrequest.h"

static struct fanout_part *part_at(const struct fanout *f, uint32_t index)
{
    return (void *)((char *)f->parts + index * f->ops->part_bytes);
}

bool fanout_refuse_without_map(const struct node *n, struct request *req)
{
    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %s",
                    n->waiting_for);
    }
    return !n->map_known;
}

void *fanout_new(const struct fanout_ops *ops, struct request *req, struct arena *arena)
{
    const struct map *map = &req->node->map;
    struct fanout *f = arena_zalloc(arena, ops->state_bytes);
    void *parts =
        f == NULL ? NULL : arena_zalloc(arena, map->groups_count * ops->part_bytes);

    if (parts == NULL) {
        return NULL;
    }
    *f = (struct fanout){.ops = ops,
                         .node = req->node,
                         .req = req,
                         .deadline_ms = req->deadline_ms,
                         .parts = parts};
    for (uint32_t i = 0; i < map->groups_count; i++) {
        if (map->groups[i].id != MAP_GROUP_META) {
            *part_at(f, f->parts_count++) =
                (struct fanout_part){.fanout = f, .group = map->groups[i].id};
        }
    }
    request_move(req, REQ_WAITING);
    return f;
}

static void pending_release(struct fanout *f)
{
    KV_ASSERT(f->pending > 0);
    if (--f->pending == 0) {
        f->ops->finish(f);
    }
}

static request_done part_done;

/* Loops instead of recursing: a local group can answer any number of steps at once. */
static void part_send(struct fanout *f, struct fanout_part *p)
{
    struct rpc_request q;

    p->is_sending = true;
    while (p->is_due && f->req != NULL) {
        rpc_request_init(&q, f->req->rpc.method, 0);
        q.begin = f->req->rpc.begin;
        q.end = f->req->rpc.end;
        q.options = f->req->rpc.options;
        q.options.has &= f->ops->options;
        if (f->ops->prepare != NULL && !f->ops->prepare(f, p, &q)) {
            break;
        }
        p->is_due = false;
        p->is_in_flight = true;
        f->pending++;
        subrequest_group(f->node, p->group, &q, f->deadline_ms, part_done, p);
    }
    p->is_sending = false;
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct fanout_part *p = owner;
    struct fanout *f = p->fanout;
    struct kv_bytes text = reply->error_detail;

    (void)n;
    KV_ASSERT(p->is_in_flight);
    p->is_in_flight = false;
    if (reply->error == 0) {
        p->at = reply->at;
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

struct rpc_at *fanout_ats(const struct fanout *f, struct arena *arena)
{
    struct rpc_at *ats = arena_alloc(arena, f->parts_count * sizeof *ats);

    for (uint32_t i = 0; ats != NULL && i < f->parts_count; i++) {
        ats[i] = part_at(f, i)->at;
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
