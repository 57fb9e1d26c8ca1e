/* server/cluster/handover.c - picks a successor and transfers leadership to it. */
#include "server/cluster/handover.h"

#include "common/base/err.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "storage/failpoint.h"

uint32_t handover_successor(const struct node *n, const struct group *g)
{
    const struct raft_config *config = group_config(g);
    struct raft_status status;
    raft_index best_match = 0;
    uint32_t best = 0, i, j;
    enum condition_fitness best_fitness = CONDITION_BAD_DISK;

    group_raft_status(g, &status);
    for (i = 0; i < status.peers_count; i++) {
        const struct raft_peer_status *p = &status.peers[i];
        uint32_t node = node_of_replica(n, group_id_get(g), p->id);
        enum condition_fitness fitness = condition_fitness(n, node);
        bool votes = false;

        for (j = 0; j < config->voters_count; j++) {
            votes = votes || config->voters[j] == p->id;
        }
        if (votes && node != 0 && node != n->config.id &&
            peers_is_responsive(n, node) && !peers_is_stuck(n, node) && !p->amnesiac &&
            !p->in_snapshot && (p->has_state || p->active_ms == 0) &&
            (best == 0 || fitness > best_fitness ||
             (fitness == best_fitness && p->match > best_match))) {
            best_fitness = fitness;
            best = node;
            best_match = p->match;
        }
    }
    return best;
}

void handover_begin(struct node *n, struct group *g)
{
    struct raft_status status;
    uint32_t to;
    int rc;

    if (!group_is_leader(g)) {
        return;
    }
    to = handover_successor(n, g);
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
