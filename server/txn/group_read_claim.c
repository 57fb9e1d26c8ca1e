/* server/txn/group_read_claim.c - grants and releases read claims. The claims are in
 * g->apply.read_claims, where apply records the changes of their keys. */
#include "server/txn/group_read_claim.h"

#include "server/txn/coordinator.h"
#include "server/txn/group_txn_wait.h"

struct group_read_claim {
    uint64_t expiry_awaited_age; /* As in read_claim_rule_yields(). */
};

GROUP_FEATURE_STATE(read_claim);

struct read_claim_ages group_read_claim_ages(const struct group *g,
                                             const struct claims *claims)
{
    struct read_claim_ages ages = {0};

    for (const struct prepared *p = g->apply.read_claims.first; p != NULL;
         p = p->next) {
        if (claims == NULL || claims_meet(claims, &p->claims) != NULL) {
            read_claim_ages_add(&ages, p->part.age);
        }
    }
    return ages;
}

/* ---- taking and releasing ---- */

static void claim_renew(struct group *g, const struct request *req,
                        struct prepared *claim)
{
    claim->until_ms =
        KV_MIN(req->deadline_ms, g->now_ms + coordinator_attempt_ms_max(g->node));
    group_expire_by(g, claim->until_ms);
}

/* Without capacity for its claim a reader continues, and relies on the other claims. */
static void claim_add(struct group *g, const struct request *req, const struct part *p)
{
    struct txn_locks *table = &g->apply.read_claims;
    struct prepared *claim;

    if (!txn_locks_have_capacity(table, p)) {
        return;
    }
    claim = txn_locks_add(table, p);
    if (claim != NULL) {
        claim->changed_rev = group_rev(g);
        claim_renew(g, req, claim);
    }
}

static void claim_remove(struct group *g, struct prepared *claim)
{
    txn_locks_remove(&g->apply.read_claims, claim);
    group_txn_wait_unlocked(g);
    group_wake(g);
}

/* Takes the request's claim if it may. Returns true once it can be answered. */
static bool request_advance(struct group *g, struct request *req)
{
    if (!group_leads(g)) {
        return true;
    }
    if (req->pos.term != g->term) {
        struct part p = part_of(req->rpc.value);
        struct prepared *claim = txn_locks_find(&g->apply.read_claims, &p.id);

        if (claim != NULL) { /* The round is repeated. */
            claim_renew(g, req, claim);
            return true;
        }
        if (read_claim_rule_yields(p.age, g->read_claim_state->expiry_awaited_age) ||
            group_txn_wait_precedes_reader(g, req, p.age)) {
            return false;
        }
        claim_add(g, req, &p);
        req->pos = (struct raft_pos){g->last.index, g->term};
    }
    return group_applied(g) >= req->pos.index;
}

enum request_verdict group_read_claim_admit(struct group *g, struct request *req)
{
    if (request_advance(g, req)) {
        return REQUEST_PASSED;
    }
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    group_wait(g, &g->waiting.read_claims, req);
    return REQUEST_TAKEN;
}

void group_read_claim_release(struct group *g, const struct attempt_id *id)
{
    struct prepared *claim = txn_locks_find(&g->apply.read_claims, id);

    if (claim != NULL) {
        claim_remove(g, claim);
    }
}

/* ---- expiry of keys ---- */

bool group_read_claim_defer_expiry(struct group *g)
{
    g->read_claim_state->expiry_awaited_age = group_read_claim_ages(g, NULL).youngest;
    return group_read_claim_holds_expiry(g);
}

bool group_read_claim_holds_expiry(const struct group *g)
{
    return g->apply.read_claims.count > 0 &&
           g->read_claim_state->expiry_awaited_age != 0;
}

/* ---- flush and timeouts ---- */

void group_read_claim_flush(struct group *g)
{
    struct group_read_claim *c = g->read_claim_state;
    struct request *req;

    if (c->expiry_awaited_age != 0) {
        (void)group_read_claim_defer_expiry(g);
    }
    /* Answering a request may fail the replica, which empties the list. */
    for (uint32_t left = g->waiting.read_claims.count;
         left > 0 && (req = request_list_pop(&g->waiting.read_claims)) != NULL;
         left--) {
        if (!group_leads(g) || !group_can_show(g)) {
            group_reroute(g, req, false);
        } else if (request_advance(g, req) && !group_share_is_used(g)) {
            group_read_answer(g, req);
        } else {
            request_list_push(&g->waiting.read_claims, req);
        }
    }
}

void group_read_claim_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct prepared *next;

    for (struct prepared *p = g->apply.read_claims.first; p != NULL; p = next) {
        next = p->next;
        if (p->until_ms > now_ms) {
            *io_next_ms = KV_MIN(*io_next_ms, p->until_ms);
        } else {
            claim_remove(g, p);
        }
    }
}

void group_read_claim_late(struct group *g, struct request *req)
{
    g->stats.not_done++;
    reply_error(req, KV_ETIMEOUT,
                "group %u: timed out while waiting for earlier writes; try again",
                g->id);
}

void group_read_claim_stop(struct group *g)
{
    txn_locks_clear(&g->apply.read_claims);
}

void group_read_claim_check(const struct group *g, bool is_quiet)
{
    (void)is_quiet;
    txn_locks_check(&g->apply.read_claims);
}
