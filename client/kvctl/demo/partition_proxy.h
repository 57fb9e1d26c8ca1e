/* client/kvctl/demo/partition_proxy.h - a TCP proxy that can partition local nodes.
 *
 * It needs no privileges. It listens at the nodes' advertised peer addresses and
 * identifies the sender from the first frame. A partition ("cut") drops bytes silently,
 * like an unplugged cable. Connections that have lost bytes are closed when the
 * partition heals. Client traffic bypasses the proxy.
 *
 * Threads:  the event loop's. */
#ifndef KV_CLIENT_KVCTL_DEMO_PARTITION_PROXY_H
#define KV_CLIENT_KVCTL_DEMO_PARTITION_PROXY_H

#include <uv.h>

#include "client/kvctl/core/local.h"

enum {
    CUT_LINKS_MAX = 256,
};

struct cut_link;

struct cut_port {
    uv_tcp_t tcp;
    struct cut *cut;
    uint32_t node;
    uint16_t port;
};

/* Starts zeroed. Must stay in place until the loop has run after cut_close(). */
struct cut {
    /* By node ID; `cut` is NULL if closed. */
    struct cut_port ports[LOCAL_NODES_MAX + 1];
    bool is_off[LOCAL_NODES_MAX + 1];
    struct cut_link *links[CUT_LINKS_MAX]; /* NULL: free. */
};

/* Forwards `port` of LOCAL_HOST to the same port of LOCAL_HOST_BEHIND. Returns 0 or a
 * libuv error. */
int cut_listen(struct cut *c, uv_loop_t *loop, uint32_t node, uint16_t port);

/* Partitions a node from all others, or heals the partition. */
void cut_set(struct cut *c, uint32_t node, bool is_off);

void cut_close(struct cut *c);

#endif
