/* server/recovery/revision_jump.c - tracks the nodes' claims and the groups' jumps. */
#include "server/recovery/revision_jump.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"

enum {
    JUMP_ASK_PAUSE_MS = 100,
    JUMP_ASK_DEADLINE_MS = 5000,
};

struct revision_jump {
    struct jump_claim {
        uint32_t node;
        enum rollback_claim claim;
        uint64_t nonce;
    } claims[KV_NODES_MAX]; /* By position (nodes.h). */
    /* By group: it has jumped since this node's claim began, and since that of any node
     * with a replica did. */
    bool after_own[KV_GROUPS_MAX], after_all[KV_GROUPS_MAX];
    /* The read that confirms a group's jump. */
    group_id asked;
    bool is_asking;
    bool is_ask_outdated; /* This node's claim has changed since it was sent. */
    uint64_t ask_ms;      /* The earliest time for the next one. */
};

/* ---- decision ---- */

enum rollback_claim revision_jump_decide(enum rollback_claim own,
                                         const enum rollback_claim *voters,
                                         uint32_t count)
{
    uint32_t claims = 0;

    for (uint32_t i = 0; i < count; i++) {
        if (voters[i] != ROLLBACK_NONE) {
            claims++;
        }
    }
    if (own == ROLLBACK_SUSPECTED && claims > count / 2) {
        return ROLLBACK_CERTAIN;
    }
    return own;
}

/* ---- node integration ---- */

NODE_SERVICE_STATE(revision_jump);

void revision_jump_claim(struct node *n, uint32_t node, uint64_t nonce,
                         enum rollback_claim claim)
{
    struct revision_jump *j = n->revision_jump;
    struct jump_claim *known = &j->claims[node_position(n, node)];

    if (known->node == node && known->nonce == nonce && known->claim == claim) {
        return;
    }
    *known = (struct jump_claim){node, claim, nonce};
    if (node == n->config.id) {
        j->is_ask_outdated = true;
    }
    for (group_id id = 0; claim == ROLLBACK_CERTAIN && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && node_replica_on(n, id, node) != 0) {
            j->after_all[id] = false;
            j->after_own[id] = j->after_own[id] && node != n->config.id;
        }
    }
    n->may_owe_jump = false;
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        if (j->claims[i].claim != ROLLBACK_NONE) {
            n->may_owe_jump = true;
        }
    }
}

/* A claim outlives its connection: the vote that came with it still counts. */
static enum rollback_claim claim_of(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        if (n->revision_jump->claims[i].node == node) {
            return n->revision_jump->claims[i].claim;
        }
    }
    return ROLLBACK_NONE;
}

enum rollback_claim revision_jump_own(const struct node *n)
{
    return claim_of(n, n->config.id);
}

void revision_jump_seen(struct node *n, group_id group)
{
    n->revision_jump->after_own[group] = true;
    n->revision_jump->after_all[group] = true;
}

/* Gets the claims of the new or the old voters, and returns their number. */
static uint32_t claims_get(const struct node *n, const struct group *g, bool of_old,
                           enum rollback_claim out[RAFT_REPLICAS_MAX])
{
    const struct raft_config *c = group_config(g);
    uint32_t count = of_old ? c->voters_old_count : c->voters_count;

    for (uint32_t i = 0; i < count; i++) {
        out[i] = claim_of(n, node_of_replica(n, group_id_get(g),
                                             of_old ? c->voters_old[i] : c->voters[i]));
    }
    return count;
}

enum rollback_claim revision_jump_review(const struct node *n)
{
    enum rollback_claim own = revision_jump_own(n), voters[RAFT_REPLICAS_MAX];

    for (group_id id = 0; own == ROLLBACK_SUSPECTED && id < n->groups_end; id++) {
        for (int of_old = 0; n->groups[id] != NULL && of_old <= 1; of_old++) {
            uint32_t count = claims_get(n, n->groups[id], of_old, voters);

            own = revision_jump_decide(own, voters, count);
        }
    }
    return own;
}

/* `meta` issues no revisions to clients, and older feature levels cannot jump. */
static bool is_claimed(const struct node *n, const struct group *g)
{
    enum rollback_claim voters[RAFT_REPLICAS_MAX];
    bool is_certain = false;

    for (int of_old = 0; of_old <= 1; of_old++) {
        for (uint32_t i = claims_get(n, g, of_old, voters); i > 0; i--) {
            is_certain = is_certain || voters[i - 1] == ROLLBACK_CERTAIN;
        }
    }
    return group_id_get(g) != NODE_META_GROUP && is_certain;
}

bool revision_jump_is_due(const struct node *n, const struct group *g)
{
    return !n->revision_jump->after_all[group_id_get(g)] && is_claimed(n, g);
}

static void ask_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct revision_jump *j = owner;

    (void)n;
    j->is_asking = false;
    if (reply->error == 0 && !j->is_ask_outdated) {
        j->after_own[j->asked] = true;
    }
}

/* Sends a linearizable read of no keys, which follows this node's claim on the link. */
static void leader_ask(struct node *n, group_id group)
{
    struct revision_jump *j = n->revision_jump;
    struct rpc_request q;

    j->asked = group;
    j->is_asking = true;
    j->is_ask_outdated = false;
    j->ask_ms = n->now_ms + JUMP_ASK_PAUSE_MS;
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = q.end = kv_bytes("", 1);
    subrequest_group(n, group, &q,
                     n->now_ms + node_timeout_ms(n, JUMP_ASK_DEADLINE_MS, 3), ask_done,
                     j);
}

bool revision_jump_settle(struct node *n)
{
    const struct revision_jump *j = n->revision_jump;
    bool is_certain = revision_jump_own(n) == ROLLBACK_CERTAIN;

    for (group_id id = 0; is_certain && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !j->after_own[id] &&
            is_claimed(n, n->groups[id])) {
            if (!j->is_asking && n->now_ms >= j->ask_ms && n->phase == NODE_RUNNING &&
                group_leader_node(n->groups[id]) != 0) {
                leader_ask(n, id);
            }
            return false;
        }
    }
    return true;
}
