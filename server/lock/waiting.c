/* server/lock/waiting.c - routes lock requests; lists lock waits. */
#include "server/lock/waiting.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "rpc/waits.h"
#include "server/lock/deadlock.h"
#include "server/lock/group_lock.h"
#include "server/request/cut_off.h"
#include "server/request/fanout.h"
#include "server/lock/lock_wait.h"
#include "server/request/level_gate.h"
#include "server/request/reply.h"
#include "server/request/router.h"

enum {
    WAITING_BYTES_MAX = 1024 * 1024, /* A longer reply is truncated. */
    ABANDONED_MS = 200, /* A client that closes sooner did not wait for a reply. */
};

/* Allocated in the request's arena. */
struct waiting {
    struct fanout fanout;
    struct buf list;
    bool is_cut;
};

/* ---- attempts ---- */

/* True for an acquire or release that has waited in the socket of a paused node until
 * its client gave up. The client may have sent later requests through another node. A
 * release with the option attempt is safe to execute. */
static bool is_abandoned(struct node *n, const struct request *req)
{
    bool is_acquire = rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE;

    return req->origin == REQ_FROM_CONN && req->is_write &&
           req->rpc.method != RPC_LOCK_REVOKE &&
           (is_acquire || req->rpc.options.attempt == 0) &&
           n->env->ops->conn_abandoned_ms != NULL &&
           n->env->ops->conn_abandoned_ms(n->env, req->conn) >= ABANDONED_MS;
}

void waiting_lock_submit(struct node *n, struct request *req)
{
    struct rpc_options *o = &req->rpc.options;

    if (is_abandoned(n, req)) {
        reply_error(
            req, KV_ETIMEOUT,
            "the client closed its connection before the node read this request");
        return;
    }
    if (o->under.len > 0 && arena_copy(&req->arena, o->under, &o->under) != 0) {
        reply_error(req, KV_EBUSY, "no memory for the request; try again");
        return;
    }
    req->slot = slot_of(req->rpc.key);
    if (o->wait_ms > 0 && o->deadline_ms == 0 && req->is_write &&
        req->origin != REQ_FROM_PEER) {
        if (cut_off_admit_key(n, req, req->rpc.key) == REQUEST_PASSED) {
            lock_wait_begin(n, req);
        }
    } else {
        router_submit(n, req);
    }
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
        /* The holders and waiters of a lock follow it in the list. */
        if (one.kind == RPC_WAIT_LOCK) {
            is_seen = may_see(w->fanout.req, one.text);
        }
        while (rpc_under_next(&one.under, &held)) {
            if (may_see(w->fanout.req, held.lock)) {
                p = rpc_under_put(p, &held);
            }
        }
        one.under = kv_bytes(under, (size_t)(p - under));
        if (is_seen) {
            rpc_wait_append(&w->list, &one);
        }
    }
}

static void answer(void *state)
{
    struct waiting *w = state;
    struct fanout *f = &w->fanout;
    struct buf list = w->list; /* Completing the request frees `w`. */

    if (fanout_replan(f, &f->req->arena)) {
        buf_reset(&w->list);
        w->is_cut = false;
        fanout_round(f);
        return;
    }
    if (w->is_cut) {
        rpc_wait_append(&list, &(struct rpc_wait){.kind = RPC_WAIT_CUT});
    }
    if (f->error.code != 0) {
        reply_error(f->req, f->error.code, "%s", f->error.text);
    } else if (list.error != 0) {
        reply_error(f->req, KV_EBUSY,
                    "no memory for the list of lock waits; try again");
    } else {
        reply_result(f->req, &(struct reply_result){.at.node = f->node->config.id,
                                                    .found = list.len > 0,
                                                    .value = buf_bytes(&list)});
    }
    buf_close(&list);
}

static bool part_prepare(void *state, void *part, struct rpc_request *q)
{
    static const uint8_t body[] = {DEADLOCK_ALL};

    (void)state, (void)part;
    rpc_request_init(q, RPC_LOCK_WAITS, 0);
    q->value = kv_bytes(body, sizeof body);
    return true;
}

static bool part_gather(void *state, void *part, const struct rpc_reply *reply)
{
    (void)part;
    if (reply->error == 0) {
        list_take(state, reply->value);
    }
    return false;
}

static const struct fanout_ops waiting_ops = {
    .state_bytes = sizeof(struct waiting),
    .part_bytes = sizeof(struct fanout_part),
    .prepare = part_prepare,
    .gather = part_gather,
    .finish = answer,
};

void waiting_list_submit(struct node *n, struct request *req)
{
    struct waiting *w;

    if (fanout_admit(n, req) == REQUEST_TAKEN) {
        return;
    }
    w = fanout_new(&waiting_ops, req, &req->arena);
    if (w == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the list of lock waits; try again");
        return;
    }
    buf_init(&w->list, (size_t)2 * WAITING_BYTES_MAX);
    fanout_round(&w->fanout);
}
