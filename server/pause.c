/* server/pause.c - detects a pause, and decides which writes to refuse after it. */
#include "server/pause.h"

#include "common/base/duration.h"
#include "common/base/err.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"
#include "server/request/once.h"
#include "server/request/reply.h"

/* ---- detection ---- */

static void limits_renew(struct node *n)
{
    n->pause.limit_ms = n->now_ms + PAUSE_GAP_MS;
    n->pause.limit_us = node_recent_us(n) + (uint64_t)PAUSE_GAP_MS * US_PER_MS;
}

void pause_init(struct node *n)
{
    n->pause = (struct pause){.limit_ms = UINT64_MAX, .limit_us = UINT64_MAX};
    if (n->env->ops->conns_mark != NULL) {
        limits_renew(n);
    }
}

uint64_t pause_deadline_ms(const struct node *n)
{
    uint64_t limit_ms = n->pause.limit_ms;

    if (limit_ms == UINT64_MAX) {
        return UINT64_MAX;
    }
    return limit_ms - PAUSE_GAP_MS + PAUSE_TICK_MS;
}

void pause_tick(struct node *n)
{
    /* Renewing the limits would hide a pause within this iteration. */
    if (n->now_ms >= pause_deadline_ms(n) &&
        !pause_is_unnoticed(&n->pause, node_recent_us(n))) {
        limits_renew(n);
    }
}

void pause_notice(struct node *n)
{
    uint64_t paused_ms = n->now_ms - (n->pause.limit_ms - PAUSE_GAP_MS);

    node_log(n, LOG_WARN,
             "node=%u paused_s=%llu effect=\"the writes that waited meanwhile are "
             "refused\"",
             n->config.id, (unsigned long long)(paused_ms / MS_PER_S));
    n->pause.count++;
    limits_renew(n);
    conns_late_begin(n);
    /* The peers have long closed these links, and have completed or resent the requests
     * that they forwarded on them. A new link carries none before our HELLO. */
    peers_cut_all(n);
}

/* ---- refusal ---- */

static bool txn_changes_keys(const struct rpc_request *q)
{
    for (int list = RPC_TXN_THEN; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < q->txn[list].count; i++) {
            struct rpc_txn_op op;

            rpc_txn_op_get(&q->txn[list], i, &op);
            if (op.verb != RPC_TXN_GET && op.verb != RPC_TXN_RANGE) {
                return true;
            }
        }
    }
    return false;
}

/* Returns true if the group can tell from the request how old it is. A session that
 * this node has just added says nothing about that. */
static bool shows_its_age(const struct node *n, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    if (o->attempt != 0) {
        return true;
    }
    /* An idempotency key may be from an earlier call, whose result expires before this
     * call's stamp does. A sequence number belongs to one call. */
    return o->session != 0 && !once_owns_session(n, o->session);
}

static bool may_have_waited(const struct node *n, const struct request *req)
{
    if (req->origin != REQ_FROM_CONN && req->origin != REQ_FROM_PEER) {
        return false; /* The Redis front end decides for its sessions. */
    }
    return pause_is_unnoticed(&n->pause, req->begin_us) ||
           (req->origin == REQ_FROM_CONN && conn_is_late(n, req->conn));
}

enum request_verdict pause_admit(struct node *n, struct request *req)
{
    if (!req->is_write || !may_have_waited(n, req) || shows_its_age(n, req) ||
        (req->rpc.method == RPC_KV_TXN && !txn_changes_keys(&req->rpc))) {
        return REQUEST_PASSED;
    }
    n->pause.refusals++;
    reply_error(req, KV_EBUSY, PAUSE_REFUSAL_TEXT);
    return REQUEST_TAKEN;
}
