/* server/lock/group_lock_attempt.c - refuses an option `attempt` that comes from a
 * wrong clock, before its request is proposed (server/apply/attempt_rule.h). */
#include "server/lock/group_lock.h"

#include "server/times.h"

/* Returns true, and completes the request, if attempt_rule_is_ahead() on this node. */
static bool refuses_attempt(struct node *n, struct request *req, uint64_t bound)
{
    uint64_t attempt = req->rpc.options.attempt;
    uint64_t now_ms = KV_MAX(n->env->ops->wall_ms(n->env), times_latest_ms(n));

    if (!attempt_rule_is_ahead(attempt, now_ms, bound)) {
        return false;
    }
    reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_ATTEMPT_AHEAD, now_ms * 1000},
                 (attempt / 1000 - now_ms) / 1000);
    return true;
}

enum request_verdict group_lock_attempt_admit(struct group *g, struct request *req)
{
    struct env *env = g->node->env;
    uint64_t bound = 0;
    struct command c;
    bool waited;
    int rc;

    if (!attempt_rule_is_ahead(req->rpc.options.attempt, env->ops->wall_ms(env), 0)) {
        return REQUEST_PASSED;
    }
    if (!group_has_applied_term(g) || !group_can_show(g) ||
        !apply_owns(&g->apply, req->slot)) {
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    group_command_of(g, req, &c);
    waited = state_wait(g->st, true); /* Three rows, and only after a wrong clock. */
    rc = apply_lock_attempt_bound(&g->apply, &c, &req->arena, &bound);
    (void)state_wait(g->st, waited);
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_LOCK, rc);
        return REQUEST_TAKEN;
    }
    if (refuses_attempt(g->node, req, bound)) {
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}
