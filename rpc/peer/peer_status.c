/* rpc/peer/peer_status.c - the PEER_STATUS body: the state of the groups a node
 * leads. */
#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer.h"
#include "rpc/peer/peer_body.h"
#include "rpc/unpack.h"

enum {
    STATUS_ITEMS = 4,
    GROUP_ITEMS = 8,
};

_Static_assert((1 + GROUP_ITEMS + RAFT_REPLICAS_MAX) * KV_GROUPS_MAX + 1 +
                       STATUS_ITEMS <=
                   KV_PEER_NODES_MAX,
               "one node may lead all groups");

void peer_status_encode(struct buf *b, const struct peer_status *status)
{
    KV_ASSERT(status->groups_count <= KV_GROUPS_MAX);
    pack_array(b, STATUS_ITEMS);
    pack_uint(b, status->epoch);
    pack_uint(b, status->missed);
    pack_bool(b, status->is_full);
    pack_array(b, status->groups_count);
    for (uint32_t i = 0; i < status->groups_count; i++) {
        const struct peer_status_group *g = &status->groups[i];

        pack_array(b, GROUP_ITEMS);
        pack_uint(b, g->group);
        pack_uint(b, g->flags);
        pack_uint(b, g->w);
        pack_uint(b, g->bytes);
        pack_uint(b, g->copied);
        pack_uint(b, g->age_ms);
        pack_uint(b, g->still_ms);
        pack_array(b, g->voters_count);
        for (uint32_t k = 0; k < g->voters_count; k++) {
            pack_uint(b, g->voters[k]);
        }
    }
}

static bool is_list(const msgpack_object *o, uint32_t most)
{
    return o->type == MSGPACK_OBJECT_ARRAY && o->via.array.size <= most;
}

static bool group_decode(const msgpack_object *o, struct peer_status_group *g)
{
    const msgpack_object *items = o->via.array.ptr;
    bool ok = unpack_is_array(o, GROUP_ITEMS) &&
              unpack_u32(&items[0], KV_GROUPS_MAX - 1, &g->group) &&
              unpack_u32(&items[1], UINT32_MAX, &g->flags) &&
              unpack_u32(&items[2], RAFT_REPLICAS_MAX, &g->w) &&
              unpack_uint(&items[3], UINT64_MAX, &g->bytes) &&
              unpack_uint(&items[4], g->bytes, &g->copied) &&
              unpack_u32(&items[5], UINT32_MAX, &g->age_ms) &&
              unpack_u32(&items[6], UINT32_MAX, &g->still_ms) &&
              is_list(&items[7], RAFT_REPLICAS_MAX);

    g->voters_count = ok ? items[7].via.array.size : 0;
    for (uint32_t i = 0; ok && i < g->voters_count; i++) {
        ok = unpack_u32(&items[7].via.array.ptr[i], UINT32_MAX, &g->voters[i]);
    }
    return ok;
}

int peer_status_decode(struct rpc_decoder *d, struct kv_bytes body, struct arena *arena,
                       struct peer_status *out)
{
    msgpack_object_array list;
    int rc = peer_unpack_list(d, body, STATUS_ITEMS, &list);

    if (rc != 0) {
        return rc;
    }
    if (list.size != STATUS_ITEMS ||
        !unpack_uint(&list.ptr[0], UINT64_MAX, &out->epoch) ||
        !unpack_u32(&list.ptr[1], UINT32_MAX, &out->missed) ||
        !unpack_bool(&list.ptr[2], &out->is_full) ||
        !is_list(&list.ptr[3], KV_GROUPS_MAX)) {
        return KV_EPROTO;
    }
    out->groups_count = list.ptr[3].via.array.size;
    out->groups = arena_zalloc(arena, (out->groups_count + 1) * sizeof *out->groups);
    if (out->groups == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < out->groups_count; i++) {
        if (!group_decode(&list.ptr[3].via.array.ptr[i], &out->groups[i])) {
            return KV_EPROTO;
        }
    }
    return 0;
}
