/* server/legacy/level_raise.c - the service that raises a cluster to LEVEL_MIN. */
#include "common/base/err.h"
#include "server/cluster/change.h"
#include "server/cluster/leader_cache.h"
#include "server/legacy/raise_rule.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/router.h"

enum {
    RAISE_POLL_MS = 50,
    RAISE_RETRY_MS = 1000, /* After this time a proposal or request is presumed lost. */
};

struct level_raise {
    uint64_t due_ms;
};

NODE_SERVICE_STATE(level_raise);

/* Returns true if a map was proposed. */
static bool propose(struct node *n)
{
    struct map *m;

    if (!change_is_possible(n)) {
        return false;
    }
    m = kv_mem_zalloc(sizeof *m);
    if (m == NULL) {
        return false;
    }
    *m = n->map;
    change_propose(n, m); /* No next map is below LEVEL_MIN. */
    kv_mem_free(m);
    return true;
}

/* Returns a node to which this one has no link, or 0. */
static uint32_t absent_node(const struct node *n)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        uint32_t id = n->map.nodes[i].id;

        if (id != n->config.id && !peers_is_up(n, id)) {
            return id;
        }
    }
    return 0;
}

/* Returns true if the request was sent. Only the next map shows its outcome. */
static bool ask(struct node *n, uint32_t leader)
{
    struct rpc_request q;
    uint64_t id = 0;
    struct buf b;

    rpc_request_init(&q, RPC_CLUSTER_UPGRADE, 0);
    /* kvd 0.8.0 refuses while a node is down, unless the request excludes that node. */
    q.node = absent_node(n);
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, &q);
    if (b.error == 0) {
        id = router_ask(n, leader, buf_bytes(&b), RAISE_RETRY_MS, true);
    }
    buf_close(&b);
    return id != 0;
}

void level_raise_tick(struct node *n)
{
    bool is_sent = false;
    uint32_t leader;

    if (n->now_ms < level_raise_deadline_ms(n)) {
        return;
    }
    leader = leader_cache_find(n, NODE_META_GROUP);
    switch (raise_rule_step(n->map.level, node_leads(n, NODE_META_GROUP),
                            peers_level(n, leader))) {
    case RAISE_PROPOSE:
        is_sent = propose(n);
        break;
    case RAISE_ASK:
        is_sent = ask(n, leader);
        break;
    case RAISE_WAIT:
        break;
    }
    n->level_raise->due_ms = n->now_ms + (is_sent ? RAISE_RETRY_MS : RAISE_POLL_MS);
}

uint64_t level_raise_deadline_ms(const struct node *n)
{
    if (n->phase != NODE_RUNNING || !n->map_known || !raise_rule_is_due(n->map.level)) {
        return UINT64_MAX;
    }
    return n->level_raise->due_ms;
}
