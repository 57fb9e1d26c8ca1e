/* tests/lib/old_first_map.c - builds and proposes a first map in an old format. */
#include "tests/lib/old_first_map.h"

#include "common/base/err.h"
#include "server/apply/command.h"
#include "server/cluster/change.h"
#include "server/cluster/placement.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

static void map_make(const struct node *n, uint32_t level, struct buf *out)
{
    struct map *m = kv_mem_zalloc(sizeof *m);

    KV_ASSERT(m != NULL);
    *m = n->map; /* It has the initial nodes. */
    m->epoch = 1;
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct peer_hello *hello = peers_hello_get(n, m->nodes[i].id);

        if (hello != NULL) {
            memcpy(m->nodes[i].zone, hello->zone, sizeof hello->zone);
        }
    }
    KV_ASSERT(placement_make(m, n->config.groups, n->config.replicas) == 0);
    change_number_replicas(m, &n->identity);
    change_count_copies(m);
    m->level = level; /* The encoding omits what this level lacks. */
    map_encode(out, m);
    KV_ASSERT(out->error == 0);
    kv_mem_free(m);
}

bool old_first_map_propose(struct node *n, uint32_t level)
{
    struct command c = {.kind = COMMAND_MAP_SET, .epoch = 1};
    struct buf map;
    int rc;

    if (n->phase != NODE_RUNNING || n->map_known || !node_leads(n, NODE_META_GROUP)) {
        return false;
    }
    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    map_make(n, level, &map);
    c.map = buf_bytes(&map);
    node_group_touch(n, NODE_META_GROUP);
    rc = group_propose(n->groups[NODE_META_GROUP], &c);
    buf_close(&map);
    return rc == 0;
}

bool net_has_meta_leader(struct net *net, void *out_leader)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].up && node_leads(net->nodes[id].node, NODE_META_GROUP)) {
            *(uint32_t *)out_leader = id;
            return true;
        }
    }
    return false;
}

uint32_t net_old_first_map(struct net *net, uint32_t level)
{
    uint32_t leader = 0;

    KV_ASSERT(net_run_until(net, net_has_meta_leader, &leader, 20000));
    KV_ASSERT(old_first_map_propose(net->nodes[leader].node, level));
    node_turn_end(net->nodes[leader].node);
    return leader;
}
