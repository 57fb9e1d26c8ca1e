/* server/node_stop.c - the clean end: hand over, finish what is under way, be done. */
#include "server/cluster/handover.h"
#include "server/group/group.h"
#include "server/request/conn.h"
#include "server/audit/audit.h"
#include "server/node_parts.h"
#include "server/request/router.h"
#include "server/times.h"
#include "storage/failpoint.h"

void node_stop(struct node *n)
{
    KV_ASSERT(n->magic == NODE_MAGIC);
    if (n->phase == NODE_HALTED || n->phase == NODE_STOPPING) {
        return;
    }
    node_log(n, LOG_INFO, "node=%u stop=begin requests=%u", n->config.id,
             request_pool_count(n->requests));
    (void)KV_FAILPOINT(stop);
    n->phase = NODE_STOPPING;
    n->stop_next_ms = 0;
}

void node_stop_tick(struct node *n)
{
    uint32_t i;

    if (n->now_ms < n->stop_next_ms) {
        return;
    }
    n->stop_next_ms = n->now_ms + NODE_HAND_OVER_MS;
    for (i = 0; i < n->groups_cap; i++) {
        if (n->groups[i] != NULL) {
            handover_begin(n, n->groups[i]);
        }
    }
}

/* It leads, or has not finished handing over. If the node left before, both followers
 * would notice at the same time, and might split the votes. */
static bool leads_still(const struct group *g)
{
    struct raft_status status;

    group_raft_status(g, &status);
    return group_is_leader(g) || status.transferring;
}

bool node_stopped(const struct node *n)
{
    uint32_t i;

    if (n->phase == NODE_HALTED) {
        return true;
    }
    if (n->phase != NODE_STOPPING || request_pool_count(n->requests) > 0 ||
        !times_are_saved(n) || !audit_is_drained(n)) {
        return false;
    }
    for (i = 0; i < n->groups_cap; i++) {
        const struct group *g = n->groups[i];

        if (g != NULL && leads_still(g) && handover_successor(n, g, 0) != 0) {
            return false;
        }
    }
    return true;
}
