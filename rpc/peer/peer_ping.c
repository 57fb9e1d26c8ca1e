/* rpc/peer/peer_ping.c - encodes and decodes PING. */
#include "rpc/peer/peer_ping.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"

enum {
    PLAIN_ITEMS = 2,
    EXTENDED_ITEMS = 7,
    LINK_ITEMS = 3,
};

static const uint8_t padding[PEER_PING_PAD_BYTES_MAX];

void peer_ping_encode(struct buf *b, const struct peer_ping *ping)
{
    pack_array(b, ping->is_extended ? EXTENDED_ITEMS : PLAIN_ITEMS);
    pack_uint(b, ping->stamp);
    pack_bool(b, ping->is_reply);
    if (!ping->is_extended) {
        return;
    }
    KV_ASSERT(ping->links_count <= PEER_PING_LINKS_MAX);
    KV_ASSERT(ping->pad_bytes <= sizeof padding);
    pack_uint(b, ping->counters.stalled_ms);
    pack_uint(b, ping->counters.packets);
    pack_uint(b, ping->counters.retransmits);
    pack_array(b, ping->links_count);
    for (uint32_t i = 0; i < ping->links_count; i++) {
        pack_array(b, LINK_ITEMS);
        pack_uint(b, ping->links[i].node);
        pack_uint(b, ping->links[i].bytes_per_s);
        pack_bool(b, ping->links[i].forbids_loss);
    }
    pack_bin(b, kv_bytes(padding, ping->pad_bytes));
}

static bool link_decode(const msgpack_object *o, struct peer_ping_link *out)
{
    const msgpack_object *items = o->via.array.ptr;

    return unpack_is_array(o, LINK_ITEMS) &&
           unpack_u32(&items[0], UINT32_MAX, &out->node) &&
           unpack_u32(&items[1], UINT32_MAX, &out->bytes_per_s) &&
           unpack_bool(&items[2], &out->forbids_loss);
}

static bool extension_decode(const msgpack_object *items, struct peer_ping *out)
{
    const msgpack_object *links = &items[3];
    struct kv_bytes pad;

    if (!unpack_u32(&items[0], UINT32_MAX, &out->counters.stalled_ms) ||
        !unpack_u32(&items[1], UINT32_MAX, &out->counters.packets) ||
        !unpack_u32(&items[2], UINT32_MAX, &out->counters.retransmits) ||
        links->type != MSGPACK_OBJECT_ARRAY ||
        links->via.array.size > PEER_PING_LINKS_MAX || !unpack_bytes(&items[4], &pad) ||
        pad.len > sizeof padding) {
        return false;
    }
    out->pad_bytes = (uint32_t)pad.len;
    out->links_count = links->via.array.size;
    for (uint32_t i = 0; i < out->links_count; i++) {
        if (!link_decode(&links->via.array.ptr[i], &out->links[i])) {
            return false;
        }
    }
    return true;
}

int peer_ping_decode(struct rpc_decoder *d, struct kv_bytes body, struct peer_ping *out)
{
    msgpack_object_array list;
    int rc = peer_unpack_list(d, body, EXTENDED_ITEMS, &list);

    if (rc != 0) {
        return rc;
    }
    *out = (struct peer_ping){.is_extended = list.size == EXTENDED_ITEMS};
    if ((list.size != PLAIN_ITEMS && !out->is_extended) ||
        !unpack_uint(&list.ptr[0], UINT64_MAX, &out->stamp) ||
        !unpack_bool(&list.ptr[1], &out->is_reply)) {
        return KV_EPROTO;
    }
    if (out->is_extended && !extension_decode(&list.ptr[PLAIN_ITEMS], out)) {
        return KV_EPROTO;
    }
    return 0;
}
