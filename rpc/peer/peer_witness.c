/* rpc/peer/peer_witness.c - encodes and decodes WITNESS. */
#include "rpc/peer/peer_witness.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"

void peer_witness_encode(struct buf *b, const struct peer_witness *w)
{
    pack_array(b, 5);
    pack_uint(b, w->group);
    pack_uint(b, w->verb);
    pack_uint(b, w->first);
    pack_uint(b, w->count);
    pack_bin(b, w->digests);
}

static bool digests_fit(const struct peer_witness *w)
{
    size_t bytes = w->digests.len;

    if (w->verb == PEER_WITNESS_PREVIEW) {
        return bytes >= PEER_PREVIEW_HEAD_BYTES && bytes <= PEER_PREVIEW_BYTES_MAX &&
               (bytes - PEER_PREVIEW_HEAD_BYTES) % PEER_PREVIEW_FINGERPRINT_BYTES == 0;
    }
    if (w->verb == PEER_WITNESS_REPORT) {
        return bytes == (size_t)w->count * PEER_WITNESS_DIGEST_BYTES;
    }
    return w->verb <= PEER_WITNESS_DISPUTE && bytes == 0;
}

int peer_witness_decode(struct rpc_decoder *d, struct kv_bytes body,
                        struct peer_witness *out)
{
    const msgpack_object *items;
    struct peer_witness w;
    int rc = peer_unpack_array(d, body, 5, &items);

    if (rc != 0) {
        return rc;
    }
    if (!unpack_u32(&items[0], KV_GROUPS_MAX - 1, &w.group) ||
        !unpack_u32(&items[1], PEER_WITNESS_PREVIEW, &w.verb) ||
        !unpack_uint(&items[2], INT64_MAX, &w.first) ||
        !unpack_u32(&items[3], PEER_WITNESS_ENTRIES_MAX, &w.count) ||
        !unpack_bytes(&items[4], &w.digests)) {
        return KV_EPROTO;
    }
    if (w.first == 0 || w.count == 0 || !digests_fit(&w)) {
        return KV_EPROTO;
    }
    *out = w;
    return 0;
}
