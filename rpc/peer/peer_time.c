/* rpc/peer/peer_time.c - encodes and decodes the frame TIME. */
#include "rpc/peer/peer_time.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"

void peer_time_encode(struct buf *b, const struct peer_time *t)
{
    pack_array(b, 4);
    pack_uint(b, t->asked_ms);
    pack_uint(b, t->asked_us);
    pack_bool(b, t->is_reply);
    pack_array(b, t->groups_count);
    for (uint32_t i = 0; i < t->groups_count; i++) {
        const struct peer_time_group *g = &t->groups[i];

        pack_array(b, 6);
        pack_uint(b, g->group);
        pack_uint(b, g->time_ms);
        pack_uint(b, g->origin);
        pack_uint(b, g->last.index);
        pack_uint(b, g->last.term);
        pack_bool(b, g->leads);
    }
}

static bool group_unpack(const msgpack_object *o, struct peer_time_group *out)
{
    const msgpack_object *items;

    if (!unpack_is_array(o, 6)) {
        return false;
    }
    items = o->via.array.ptr;
    return unpack_u32(&items[0], KV_GROUPS_MAX - 1, &out->group) &&
           unpack_uint(&items[1], INT64_MAX, &out->time_ms) &&
           unpack_uint(&items[2], UINT64_MAX, &out->origin) &&
           unpack_uint(&items[3], UINT64_MAX, &out->last.index) &&
           unpack_uint(&items[4], UINT64_MAX, &out->last.term) &&
           unpack_bool(&items[5], &out->leads);
}

int peer_time_decode(struct rpc_decoder *d, struct kv_bytes body, struct arena *arena,
                     struct peer_time *out)
{
    const msgpack_object *items;
    struct peer_time t;
    int rc = peer_unpack_array(d, body, 4, &items);

    if (rc != 0) {
        return rc;
    }
    if (!unpack_uint(&items[0], UINT64_MAX, &t.asked_ms) ||
        !unpack_uint(&items[1], UINT64_MAX, &t.asked_us) ||
        !unpack_bool(&items[2], &t.is_reply) || items[3].type != MSGPACK_OBJECT_ARRAY) {
        return KV_EPROTO;
    }
    t.groups_count = items[3].via.array.size;
    if (t.groups_count > KV_GROUPS_MAX) {
        return KV_ETOOLARGE;
    }
    t.groups = arena_alloc(arena, t.groups_count * sizeof *t.groups);
    if (t.groups == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < t.groups_count; i++) {
        if (!group_unpack(&items[3].via.array.ptr[i], &t.groups[i])) {
            return KV_EPROTO;
        }
    }
    *out = t;
    return 0;
}
