/* server/request/waiting.c - the level that waits need; the waits of all groups. */
#include "server/request/waiting.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "rpc/waits.h"
#include "server/deadlock.h"
#include "server/node_parts.h"
#include "server/request/reply.h"

enum {
    WAITING_BYTES_MAX = 1024 * 1024, /* Of the answer; what follows is cut. */
};

/* A list under way; lives in the request's arena, until the last group has answered. */
struct waiting {
    struct request *req;
    uint32_t asked;
    struct buf list;
    bool is_cut;
    struct rpc_error error; /* Of the first group that failed. */
};

/* False: it was answered. */
static bool level_allows(const struct node *n, struct request *req, const char *what)
{
    if (req->origin == REQ_FROM_PEER || !n->map_known ||
        n->map.level >= LEVEL_PATTERNS) {
        return true;
    }
    reply_error(req, KV_EBADREQUEST,
                "%s needs feature level %d, the cluster has %u; run: kvctl cluster "
                "upgrade",
                what, LEVEL_PATTERNS, n->map.level);
    return false;
}

void waiting_lock_submit(struct node *n, struct request *req)
{
    struct rpc_options *o = &req->rpc.options;

    if ((o->has & RPC_OPT_BIT(RPC_OPT_under)) != 0 &&
        !level_allows(n, req, "option under")) {
        return;
    }
    if ((o->has & RPC_OPT_BIT(RPC_OPT_after)) != 0 &&
        !level_allows(n, req, "option after")) {
        return;
    }
    if (o->under.len > 0 && arena_copy(&req->arena, o->under, &o->under) != 0) {
        reply_error(req, KV_EBUSY, "no memory for the request; try again");
        return;
    }
    req->slot = slot_of(req->rpc.key);
    router_submit(n, req);
}

/* ---- cluster.waits ---- */

static bool may_see(const struct request *req, struct kv_bytes lock)
{
    struct kv_bytes permissions;

    if (req->rpc.options.by.len == 0) {
        return true;
    }
    (void)user_by_name(req->rpc.options.by, &permissions);
    return (user_actions_on(permissions, lock) & USER_LOCK) != 0;
}

static void list_take(struct waiting *w, struct kv_bytes list)
{
    uint8_t under[RPC_UNDER_BYTES_MAX];
    bool is_seen = false;
    struct rpc_wait one;

    while (rpc_wait_next(&list, &one)) {
        struct rpc_under held;
        uint8_t *p = under;

        if (one.kind == RPC_WAIT_CUT ||
            (one.kind != RPC_WAIT_HOLDER && w->list.len >= WAITING_BYTES_MAX)) {
            w->is_cut = true;
            return;
        }
        is_seen = one.kind == RPC_WAIT_LOCK ? may_see(w->req, one.text) : is_seen;
        while (rpc_under_next(&one.under, &held)) {
            p = may_see(w->req, held.lock) ? rpc_under_put(p, &held) : p;
        }
        one.under = kv_bytes(under, (size_t)(p - under));
        if (is_seen) {
            rpc_wait_append(&w->list, &one);
        }
    }
}

static void answer(struct node *n, struct waiting *w)
{
    struct buf list = w->list; /* `w` goes with the request. */

    if (w->is_cut) {
        rpc_wait_append(&list, &(struct rpc_wait){.kind = RPC_WAIT_CUT});
    }
    if (w->error.code != 0) {
        reply_error(w->req, w->error.code, "%s", w->error.text);
    } else if (list.error != 0) {
        reply_error(w->req, KV_EBUSY, "no memory for the waits; try again");
    } else {
        reply_result(w->req, &(struct reply_result){.at.node = n->config.id,
                                                    .found = list.len > 0,
                                                    .value = buf_bytes(&list)});
    }
    buf_close(&list);
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct waiting *w = owner;

    if (reply->error == 0) {
        list_take(w, reply->value);
    } else if (w->error.code == 0) {
        (void)rpc_error_set(&w->error, reply->error, "%.*s",
                            (int)reply->error_detail.len,
                            (const char *)reply->error_detail.data);
    }
    if (--w->asked == 0) {
        answer(n, w);
    }
}

void waiting_list_submit(struct node *n, struct request *req)
{
    static const uint8_t body[] = {DEADLOCK_ALL};
    struct waiting *w;

    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %s",
                    n->waiting_for);
        return;
    }
    if (!level_allows(n, req, "cluster.waits")) {
        return;
    }
    w = arena_zalloc(&req->arena, sizeof *w);
    if (w == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the waits; try again");
        return;
    }
    w->req = req;
    w->asked = 1; /* Until all are: a group may answer at once. */
    buf_init(&w->list, (size_t)2 * WAITING_BYTES_MAX);
    request_move(req, REQ_WAITING);
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        if (n->map.groups[i].id != MAP_GROUP_META) {
            w->asked++;
            deadlock_ask(n, n->map.groups[i].id, kv_bytes(body, sizeof body),
                         req->deadline_ms, part_done, w);
        }
    }
    part_done(n, w, &(struct rpc_reply){0});
}
