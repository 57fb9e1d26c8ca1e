/* tests/lib/node_net_view.c - reads leaders, groups and logs of a node_net. */
#include "tests/lib/node_net.h"

#include <string.h>

uint32_t net_leader(struct net *net, uint32_t group)
{
    uint32_t leader = 0, id;
    raft_term term = 0;

    for (id = 1; id <= net->nodes_count; id++) {
        struct group *g =
            net->nodes[id].up ? node_group(net->nodes[id].node, group) : NULL;
        struct raft_status status;

        if (g == NULL || !group_is_leader(g)) {
            continue;
        }
        group_raft_status(g, &status);
        if (status.term > term) {
            term = status.term;
            leader = id;
        }
    }
    return leader;
}

uint32_t net_group_of(const struct net *net, const char *key)
{
    uint32_t id = 1;

    while (!net->nodes[id].up) {
        id++;
    }
    return map_group_for_key(&net->nodes[id].node->map, kv_bytes_str(key));
}

uint32_t net_lines(const struct net *net, const char *part)
{
    uint32_t count = 0, i;

    for (i = 0; i < KV_MIN(net->lines_count, (uint32_t)NET_LOG_LINES); i++) {
        count += strstr(net->lines[i], part) != NULL ? 1 : 0;
    }
    return count;
}
