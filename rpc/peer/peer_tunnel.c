/* rpc/peer/peer_tunnel.c - encodes and decodes the frame TUNNEL. */
#include "rpc/peer/peer_tunnel.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"
#include "rpc/unpack.h"

void peer_tunnel_encode(struct buf *b, const struct peer_tunnel *t)
{
    pack_array(b, 3);
    pack_uint(b, t->op);
    pack_uint(b, t->node);
    pack_uint(b, t->turn);
}

int peer_tunnel_decode(struct rpc_decoder *d, struct kv_bytes body,
                       struct peer_tunnel *out)
{
    const msgpack_object *items;
    uint64_t op, node, turn;
    int rc = peer_unpack_array(d, body, 3, &items);

    if (rc != 0) {
        return rc;
    }
    if (!unpack_uint(&items[0], PEER_TUNNEL_OPS_COUNT - 1, &op) ||
        !unpack_uint(&items[1], UINT32_MAX, &node) ||
        !unpack_uint(&items[2], UINT32_MAX, &turn)) {
        return KV_EPROTO;
    }
    *out =
        (struct peer_tunnel){(enum peer_tunnel_op)op, (uint32_t)node, (uint32_t)turn};
    return 0;
}
