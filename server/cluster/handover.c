/* server/cluster/handover.c - picks a successor and transfers leadership to it. */
#include "server/cluster/handover.h"

#include "common/base/err.h"
#include "server/cluster/colocation.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "storage/failpoint.h"

bool handover_is_steady(const struct node *n, uint32_t node)
{
    return peers_is_settled(n, node) &&
           n->now_ms >= peers_up_since_ms(n, node) + HANDOVER_STABLE_MS;
}

/* The members after `node` are in the order of their weight. */
struct candidate {
    uint32_t node;
    enum condition_fitness fitness;
    raft_index retry_match; /* `match` after a failed transfer, and otherwise 0. */
    bool has_failed, is_steady, is_preferred;
    raft_index match;
};

static bool is_better(const struct candidate *a, const struct candidate *b)
{
    if (a->fitness != b->fitness) {
        return a->fitness > b->fitness;
    }
    if (a->retry_match != b->retry_match) {
        return a->retry_match > b->retry_match;
    }
    if (a->has_failed != b->has_failed) {
        return b->has_failed;
    }
    if (a->is_steady != b->is_steady) {
        return a->is_steady;
    }
    if (a->is_preferred != b->is_preferred) {
        return a->is_preferred;
    }
    return a->match > b->match;
}

static bool can_lead(const struct node *n, const struct group *g,
                     const struct raft_peer_status *p, uint32_t node)
{
    const struct raft_config *config = group_config(g);
    bool votes = false;

    for (uint32_t i = 0; i < config->voters_count; i++) {
        votes = votes || config->voters[i] == p->id;
    }
    return votes && node != 0 && node != n->config.id && peers_is_responsive(n, node) &&
           !peers_is_stuck(n, node) && !p->amnesiac && !p->in_snapshot &&
           (p->has_state || p->active_ms == 0);
}

uint32_t handover_successor(const struct node *n, const struct group *g,
                            uint32_t preferred)
{
    uint32_t failed = group_tried_successor(g, HANDOVER_RETRY_MS);
    struct candidate best = {0};
    struct raft_status status;

    group_raft_status(g, &status);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct raft_peer_status *p = &status.peers[i];
        uint32_t node = node_of_replica(n, group_id_get(g), p->id);
        struct candidate c;

        if (!can_lead(n, g, p, node)) {
            continue;
        }
        c = (struct candidate){.node = node,
                               .fitness = condition_fitness(n, node),
                               .retry_match = failed != 0 ? p->match : 0,
                               .has_failed = node == failed,
                               .is_steady = handover_is_steady(n, node),
                               .is_preferred = node == preferred,
                               .match = p->match};
        if (best.node == 0 || is_better(&c, &best)) {
            best = c;
        }
    }
    return best.node;
}

void handover_begin(struct node *n, struct group *g)
{
    struct raft_status status;
    uint32_t to;
    int rc;

    if (!group_is_leader(g)) {
        return;
    }
    to = handover_successor(n, g, colocation_node(n, n->config.id));
    if (to == 0) {
        return;
    }
    group_raft_status(g, &status);
    if (status.transferring) {
        return;
    }
    node_group_touch(n, group_id_get(g));
    (void)KV_FAILPOINT(stop_hand_over);
    rc = group_transfer(g, to);
    node_log(n, LOG_DEBUG, "group=%u node=%u transfer_to=%u result=%s", group_id_get(g),
             n->config.id, to, rc == 0 ? "begun" : kv_err_name(rc));
}
