/* server/node_check.c - checks the accounting of each module, for tests. */
#include "server/cluster/balance.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node.h"
#include "server/auth/auth.h"
#include "server/redis/redis.h"
#include "server/request/conn.h"
#include "server/txn/coordinator.h"
#include "server/request/quorum_read.h"
#include "server/request/range.h"
#include "server/request/router.h"
#include "common/util/timers.h"
#include "server/warm.h"
#include "server/watch/watch.h"

void node_timers_check(const struct node *n)
{
    if (n->phase == NODE_HALTED) {
        return;
    }
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct group *g = n->groups[id];
        uint64_t bit = (uint64_t)1 << (id % 64);

        if (g != NULL && (n->touched[id / 64] & bit) == 0) {
            KV_ASSERT(timers_get(n->timers, id) <= group_deadline_ms(g));
            KV_ASSERT(((n->waiting[id / 64] & bit) != 0) ==
                      (group_requests_count(g) > 0));
        }
    }
}

void node_check(const struct node *n, bool is_quiet)
{
    /* After a pause, the node may need several iterations for its overdue work. */
    uint64_t now_ms = node_deadline_ms(n) > n->now_ms ? n->now_ms : 0;
    uint32_t leading = 0, handing_over = 0;

    KV_ASSERT(n->magic == NODE_MAGIC && !n->in_turn_end);
    if (n->phase == NODE_HALTED) {
        return; /* A halt can leave operations half done. */
    }
    request_pool_check(n->requests, now_ms, is_quiet);
    conns_check(n, now_ms, is_quiet);
    redis_check(n, is_quiet);
    auth_check(n, is_quiet);
    coordinator_check(n);
    ranges_check(n, is_quiet);
    router_check(n->router, is_quiet);
    quorums_check(n->quorums, is_quiet);
    watches_check(n->watches, is_quiet);
    peers_check(n->peers);
    disk_check(n->disk);
    warm_check(n->warm);
    node_timers_check(n);
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            struct raft_status status;

            group_check(n->groups[id], is_quiet);
            group_raft_status(n->groups[id], &status);
            if (group_is_leader(n->groups[id])) {
                leading++;
            } else if (status.role == RAFT_LEADER) {
                handing_over++;
            }
        }
    }
    KV_ASSERT(balance_leading(n) >= leading);
    KV_ASSERT(balance_leading(n) <= leading + handing_over);
}
