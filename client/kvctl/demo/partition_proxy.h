/* client/kvctl/demo/partition_proxy.h - a proxy between local nodes that can cut one
 * off, without root.
 *
 * It listens where the nodes look for each other, and knows who calls by the first
 * frame. A cut is silence, as with a pulled cable: bytes are dropped, and nobody is
 * told. Connections that have lost bytes are closed when the cut ends. Clients do not
 * pass through here.
 *
 * Threads:  that of the loop. */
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

/* All 0 at first. It stays in its place until the loop has run behind cut_close(). */
struct cut {
    struct cut_port ports[LOCAL_NODES_MAX + 1]; /* By id; `cut` NULL: not open. */
    bool is_off[LOCAL_NODES_MAX + 1];
    struct cut_link *links[CUT_LINKS_MAX]; /* NULL: free. */
};

/* Passes what comes to this port of LOCAL_HOST on to the same of LOCAL_HOST_BEHIND.
 * Returns 0 or an error of libuv. */
int cut_listen(struct cut *c, uv_loop_t *loop, uint32_t node, uint16_t port);

/* Cuts a node off from all others, or joins it again. */
void cut_set(struct cut *c, uint32_t node, bool is_off);

void cut_close(struct cut *c);

#endif
