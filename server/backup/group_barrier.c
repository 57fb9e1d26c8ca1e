/* server/backup/group_barrier.c - a leader's side of the backup barrier, which pauses
 * writes.
 *
 *   idle ──HOLD──► draining ──log applied, no decisions left──► paused
 *     ▲               └───────END, deadline, leadership lost──────┴──► cooldown ──┐
 *     └─────────────────────────after as long as the hold lasted──────────────────┘
 *
 * server/backup/backup_barrier.h has the protocol and its safety argument. */
#include "server/backup/group_barrier.h"

#include "server/apply/txn_rule.h"
#include "server/request/admission.h"
#include "server/backup/backup_barrier.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_txn.h"

GROUP_FEATURE_STATE(barrier);

static void reply_round(struct group *g, struct request *req, bool yes, uint64_t ticket)
{
    struct reply_result r = {
        .at = group_at(g, group_rev(g)), .found = yes, .rev = ticket};

    r.at.version = group_version(g);
    reply_result(req, &r);
}

static bool hold_is_valid(const struct group *g)
{
    return g->barrier_state->ticket != 0 && g->barrier_state->term == g->term &&
           group_is_leader(g);
}

void group_barrier_stop(struct group *g)
{
    struct group_barrier *m = g->barrier_state;
    struct request *asker = request_list_pop(&g->waiting.barrier_hold);

    if (m->ticket == 0) {
        return;
    }
    m->ticket = 0;
    m->rest_ms = g->now_ms + (KV_MIN(g->now_ms, m->until_ms) - m->since_ms);
    request_list_join(&g->waiting.barrier_writes, &g->queued);
    group_wake(g);
    if (asker != NULL) {
        reply_round(g, asker, false, 0);
    }
}

/* ---- moment.hold ---- */

static void hold_begin(struct group *g, struct request *req)
{
    struct group_barrier *m = g->barrier_state;
    struct env *env = g->node->env;

    if (m->ticket != 0 || g->now_ms < m->rest_ms || g->now_ms >= req->deadline_ms ||
        !group_is_leader(g) || group_move_is_pausing(g)) {
        reply_round(g, req, false, 0);
        return;
    }
    m->ticket = env->ops->random(env) >> 1 | 1;
    m->term = g->term;
    m->upto = g->last.index;
    m->since_ms = g->now_ms;
    m->until_ms = KV_MIN(req->deadline_ms, g->now_ms + KV_MOMENT_HOLD_MS_MAX);
    group_wait(g, &g->waiting.barrier_hold, req);
    group_expire_by(g, m->until_ms);
    group_wake(g);
}

static void hold_end(struct group *g, struct request *req, uint64_t ticket)
{
    bool was_valid = hold_is_valid(g) && g->barrier_state->ticket == ticket;

    if (was_valid) {
        group_barrier_stop(g);
    }
    reply_round(g, req, was_valid, 0);
}

int group_barrier_serve(struct group *g, struct request *req,
                        struct reply_result *reply)
{
    struct kv_bytes body = req->rpc.value;

    (void)reply; /* Some replies are sent later. */
    if (body.len != MOMENT_ASK_BYTES || body.data[0] > MOMENT_END ||
        g->id == NODE_META_GROUP) {
        reply_error(req, KV_EBADREQUEST, "moment.hold: invalid backup barrier request");
    } else if (body.data[0] == MOMENT_HOLD) {
        hold_begin(g, req);
    } else if (body.data[0] == MOMENT_END) {
        hold_end(g, req, kv_get_u64le(body.data + 1));
    } else {
        reply_round(g, req, true, 0);
    }
    return GROUP_READ_TAKEN;
}

/* ---- writes ---- */

static bool is_deciding(const struct request *req)
{
    struct part end = part_of(req->rpc.value);

    return txn_rule_is_deciding(&end);
}

enum request_verdict group_barrier_propose(struct group *g, struct request *req,
                                           struct write_batch *b)
{
    struct request_list *writes = &g->waiting.barrier_writes;
    enum rpc_method method = req->rpc.method;

    (void)b;
    /* The barrier waits for transactions to end, and backups contain no locks. */
    if (!group_barrier_holds(g) || !req->is_write ||
        (method == RPC_TXN_END && !is_deciding(req)) ||
        rpc_method_kind(method) == RPC_KIND_LOCK) {
        return REQUEST_PASSED;
    }
    request_list_remove(&g->queued, req);
    /* It must not wait: if another group has decided, that group waits for its END. */
    if (method == RPC_TXN_END) {
        group_txn_reply(g, req, VOTE_VOID);
        return REQUEST_TAKEN;
    }
    if (writes->count < g->options.limits.queued_max) {
        group_wait(g, writes, req);
        return REQUEST_TAKEN;
    }
    g->stats.busy++;
    admission_reply(
        req, writes->count,
        "group %u: too many writes are waiting for a backup barrier; try again", g->id);
    return REQUEST_TAKEN;
}

/* ---- flush and timeouts ---- */

void group_barrier_flush(struct group *g)
{
    struct group_barrier *m = g->barrier_state;

    if (!hold_is_valid(g)) {
        group_barrier_stop(g);
        return;
    }
    if (g->waiting.barrier_hold.head == NULL) {
        return;
    }
    group_txn_forget_now(g);
    if (group_applied(g) >= m->upto && g->apply.decisions_count == 0) {
        reply_round(g, request_list_pop(&g->waiting.barrier_hold), true, m->ticket);
    }
}

void group_barrier_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct group_barrier *m = g->barrier_state;

    if (m->ticket == 0 || now_ms >= m->until_ms) {
        group_barrier_stop(g);
    } else {
        *io_next_ms = KV_MIN(*io_next_ms, m->until_ms);
    }
}
