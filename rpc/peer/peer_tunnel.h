/* rpc/peer/peer_tunnel.h - the frame TUNNEL, which sets up an indirect link.
 *
 * Its body is [op, node, turn]. `node` is the far end. The frame goes only to nodes
 * whose STATE allows tunnels (server/peer/README.md).
 *
 * Threads:  a decoder has one owner at a time. */
#ifndef KV_RPC_PEER_PEER_TUNNEL_H
#define KV_RPC_PEER_PEER_TUNNEL_H

#include "rpc/peer/peer.h"

enum peer_tunnel_op {
    /* On an established link: */
    PEER_TUNNEL_ASK,        /* The sender hears nothing from `node`, */
    PEER_TUNNEL_ASK_URGENT, /* and its first requests have not led to a link. */
    PEER_TUNNEL_OFFER,      /* The sender can carry a tunnel to `node`. */
    /* The first frame of a new connection, and its replies. Later bytes are copied. */
    PEER_TUNNEL_OPEN,
    PEER_TUNNEL_OPENED_PLAIN, /* `node` runs without --tls. */
    PEER_TUNNEL_OPENED_TLS,
    PEER_TUNNEL_OPS_COUNT,
};

struct peer_tunnel {
    enum peer_tunnel_op op;
    uint32_t node;
    uint32_t turn; /* OPEN: selects one of the addresses that are known for `node`. */
};

void peer_tunnel_encode(struct buf *b, const struct peer_tunnel *t);
/* Returns 0, KV_EPROTO or KV_ENOMEM. */
KV_MUST_CHECK int peer_tunnel_decode(struct rpc_decoder *d, struct kv_bytes body,
                                     struct peer_tunnel *out);

#endif
