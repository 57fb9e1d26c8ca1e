/* tests/lib/node_net_faults.c - cuts and narrows the links of a node_net. */
#include "tests/lib/node_net.h"

void net_cut(struct net *net, uint32_t a, uint32_t b, bool cut)
{
    net->cut[a][b] = cut;
    net->cut[b][a] = cut;
}

void net_isolate(struct net *net, uint32_t id, bool cut)
{
    uint32_t i;

    for (i = 1; i <= net->nodes_count; i++) {
        if (i != id) {
            net_cut(net, id, i, cut);
        }
    }
}

void net_narrow(struct net *net, uint32_t a, uint32_t b, uint32_t bytes_per_s)
{
    net->narrow_bytes_per_s[a][b] = bytes_per_s;
    net->narrow_bytes_per_s[b][a] = bytes_per_s;
}
