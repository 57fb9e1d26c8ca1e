/* server/cluster/revision_jump.c - tracks the nodes' claims and the groups' jumps. */
#include "server/cluster/revision_jump.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

struct revision_jump {
    struct jump_claim {
        uint32_t node;
        enum rollback_claim claim;
        uint64_t nonce;
    } claims[KV_NODES_MAX]; /* By position (nodes.h). */
    /* By group: it has jumped since this node's claim began, and since that of any node
     * with a replica did. */
    bool after_own[KV_GROUPS_MAX], after_all[KV_GROUPS_MAX];
};

/* ---- decision ---- */

bool revision_jump_decide(const enum rollback_claim *voters, uint32_t count)
{
    uint32_t counts[ROLLBACK_DECLARED + 1] = {0};

    for (uint32_t i = 0; i < count; i++) {
        counts[voters[i]]++;
    }
    return counts[ROLLBACK_DECLARED] > 0 ||
           (counts[ROLLBACK_SUSPECTED] > 0 &&
            counts[ROLLBACK_SUSPECTED] + counts[ROLLBACK_UNKNOWN] > count / 2);
}

/* ---- node integration ---- */

int revision_jump_new(struct revision_jump **out)
{
    *out = kv_mem_zalloc(sizeof **out);
    return *out != NULL ? 0 : KV_ENOMEM;
}

void revision_jump_free(struct revision_jump *j)
{
    kv_mem_free(j);
}

void revision_jump_claim(struct node *n, uint32_t node, uint64_t nonce,
                         enum rollback_claim claim)
{
    struct revision_jump *j = n->revision_jump;
    struct jump_claim *known = &j->claims[node_position(n, node)];

    if (known->node == node && known->nonce == nonce && known->claim == claim) {
        return;
    }
    *known = (struct jump_claim){node, claim, nonce};
    for (group_id id = 0; claim != ROLLBACK_NONE && id < n->groups_end; id++) {
        if (n->groups[id] != NULL && node_replica_on(n, id, node) != 0) {
            j->after_all[id] = false;
            j->after_own[id] = j->after_own[id] && node != n->config.id;
        }
    }
    n->may_owe_jump = false;
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        n->may_owe_jump |= j->claims[i].claim != ROLLBACK_NONE;
    }
}

/* A claim outlives its connection: the vote that came with it still counts. */
static enum rollback_claim claim_of(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        const struct jump_claim *known = &n->revision_jump->claims[i];

        if (known->node == node && known->claim != ROLLBACK_NONE) {
            return known->claim;
        }
    }
    return node == n->config.id || peers_is_up(n, node) ? ROLLBACK_NONE
                                                        : ROLLBACK_UNKNOWN;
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

static bool voters_decide(const struct node *n, group_id group, const raft_id *voters,
                          uint32_t count)
{
    enum rollback_claim claims[RAFT_REPLICAS_MAX];

    for (uint32_t i = 0; i < count; i++) {
        claims[i] = claim_of(n, node_of_replica(n, group, voters[i]));
    }
    return revision_jump_decide(claims, count);
}

/* `meta` issues no revisions to clients, and older feature levels cannot jump. */
static bool is_claimed(const struct node *n, const struct group *g)
{
    const struct raft_config *c = group_config(g);
    group_id id = group_id_get(g);

    return id != NODE_META_GROUP && n->map.level >= LEVEL_INITIAL_REV &&
           (voters_decide(n, id, c->voters, c->voters_count) ||
            voters_decide(n, id, c->voters_old, c->voters_old_count));
}

bool revision_jump_is_due(const struct node *n, const struct group *g)
{
    return !n->revision_jump->after_all[group_id_get(g)] && is_claimed(n, g);
}

bool revision_jump_is_settled(const struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL && !n->revision_jump->after_own[id] &&
            is_claimed(n, n->groups[id])) {
            return false;
        }
    }
    return true;
}
