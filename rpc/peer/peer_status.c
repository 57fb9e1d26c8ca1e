/* rpc/peer/peer_status.c - the PEER_STATUS body: the state of the groups a node
 * leads. */
#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer.h"
#include "rpc/peer/peer_body.h"
#include "rpc/unpack.h"

enum {
    STATUS_ITEMS = 6,
    GROUP_ITEMS = 10,
    MOVE_ITEMS = 7,
    POINT_ITEMS = 3, /* They follow the STATUS_ITEMS. */
    DISK_ITEMS = 1,  /* The pair of checkpoint_ticket and commit_ms comes last. */
};

_Static_assert((1 + GROUP_ITEMS + RAFT_REPLICAS_MAX) * KV_GROUPS_MAX + 1 +
                       STATUS_ITEMS + MOVE_ITEMS + POINT_ITEMS + DISK_ITEMS + 2 <=
                   KV_PEER_NODES_MAX,
               "one node may lead all groups");

static void move_encode(struct buf *b, const struct peer_status_move *move)
{
    pack_array(b, MOVE_ITEMS);
    pack_uint(b, move->id);
    pack_uint(b, move->stage);
    pack_uint(b, move->wait);
    pack_uint(b, move->culprit);
    pack_uint(b, move->copied);
    pack_uint(b, move->age_ms);
    pack_uint(b, move->still_ms);
}

void peer_status_encode(struct buf *b, const struct peer_status *status)
{
    bool has_point = status->point.stamp != 0;
    bool has_disk = status->checkpoint_ticket != 0 || status->commit_ms != 0;
    uint32_t items = STATUS_ITEMS;

    KV_ASSERT(status->groups_count <= KV_GROUPS_MAX);
    if (has_point) {
        items += POINT_ITEMS;
    }
    if (has_disk) {
        items += DISK_ITEMS;
    }
    pack_array(b, items);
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
        pack_uint(b, g->version);
        pack_uint(b, g->rev);
    }
    pack_uint(b, status->stored_epoch);
    move_encode(b, &status->move);
    if (has_point) {
        pack_uint(b, status->point.stamp);
        pack_uint(b, status->point.at_ms);
        pack_uint(b, status->point.every_ms);
    }
    if (has_disk) {
        pack_array(b, 2);
        pack_uint(b, status->checkpoint_ticket);
        pack_uint(b, status->commit_ms);
    }
}

static bool is_list(const msgpack_object *o, uint32_t most)
{
    return o->type == MSGPACK_OBJECT_ARRAY && o->via.array.size <= most;
}

static bool move_decode(const msgpack_object *o, struct peer_status_move *move)
{
    const msgpack_object *items = o->via.array.ptr;

    return unpack_is_array(o, MOVE_ITEMS) &&
           unpack_uint(&items[0], UINT64_MAX, &move->id) &&
           unpack_u32(&items[1], PEER_MOVE_STAGES_COUNT - 1, &move->stage) &&
           unpack_u32(&items[2], PEER_MOVE_WAITS_COUNT - 1, &move->wait) &&
           unpack_u32(&items[3], UINT32_MAX, &move->culprit) &&
           unpack_uint(&items[4], UINT64_MAX, &move->copied) &&
           unpack_u32(&items[5], UINT32_MAX, &move->age_ms) &&
           unpack_u32(&items[6], UINT32_MAX, &move->still_ms);
}

static bool point_decode(const msgpack_object *items, struct peer_status_point *point)
{
    return unpack_uint(&items[0], UINT64_MAX, &point->stamp) && point->stamp != 0 &&
           unpack_uint(&items[1], UINT64_MAX, &point->at_ms) &&
           unpack_u32(&items[2], UINT32_MAX, &point->every_ms);
}

static bool disk_decode(const msgpack_object *o, struct peer_status *out)
{
    return unpack_is_array(o, 2) &&
           unpack_uint(&o->via.array.ptr[0], INT64_MAX, &out->checkpoint_ticket) &&
           unpack_u32(&o->via.array.ptr[1], UINT32_MAX, &out->commit_ms) &&
           (out->checkpoint_ticket != 0 || out->commit_ms != 0);
}

static bool group_decode(const msgpack_object *o, struct peer_status_group *g)
{
    const msgpack_object *items = o->via.array.ptr;

    if (!unpack_is_array(o, GROUP_ITEMS) ||
        !unpack_u32(&items[0], KV_GROUPS_MAX - 1, &g->group) ||
        !unpack_u32(&items[1], UINT32_MAX, &g->flags) ||
        !unpack_u32(&items[2], RAFT_REPLICAS_MAX, &g->w) ||
        !unpack_uint(&items[3], UINT64_MAX, &g->bytes) ||
        !unpack_uint(&items[4], g->bytes, &g->copied) ||
        !unpack_u32(&items[5], UINT32_MAX, &g->age_ms) ||
        !unpack_u32(&items[6], UINT32_MAX, &g->still_ms) ||
        !is_list(&items[7], RAFT_REPLICAS_MAX) ||
        !unpack_uint(&items[8], UINT64_MAX, &g->version) ||
        !unpack_uint(&items[9], UINT64_MAX, &g->rev)) {
        return false;
    }
    g->voters_count = items[7].via.array.size;
    for (uint32_t i = 0; i < g->voters_count; i++) {
        if (!unpack_u32(&items[7].via.array.ptr[i], UINT32_MAX, &g->voters[i])) {
            return false;
        }
    }
    return true;
}

int peer_status_decode(struct rpc_decoder *d, struct kv_bytes body, struct arena *arena,
                       struct peer_status *out)
{
    msgpack_object_array list;
    int rc = peer_unpack_list(d, body, STATUS_ITEMS + POINT_ITEMS + DISK_ITEMS, &list);
    bool has_point;

    if (rc != 0) {
        return rc;
    }
    *out = (struct peer_status){0};
    /* The length of the list tells which of the optional parts are present. */
    if (list.size == STATUS_ITEMS + DISK_ITEMS ||
        list.size == STATUS_ITEMS + POINT_ITEMS + DISK_ITEMS) {
        list.size -= DISK_ITEMS;
        if (!disk_decode(&list.ptr[list.size], out)) {
            return KV_EPROTO;
        }
    }
    has_point = list.size == STATUS_ITEMS + POINT_ITEMS;
    if (!has_point && list.size != STATUS_ITEMS) {
        return KV_EPROTO;
    }
    if (has_point && !point_decode(&list.ptr[6], &out->point)) {
        return KV_EPROTO;
    }
    if (!unpack_uint(&list.ptr[0], UINT64_MAX, &out->epoch) ||
        !unpack_u32(&list.ptr[1], UINT32_MAX, &out->missed) ||
        !unpack_bool(&list.ptr[2], &out->is_full) ||
        !is_list(&list.ptr[3], KV_GROUPS_MAX) ||
        !unpack_uint(&list.ptr[4], UINT64_MAX, &out->stored_epoch) ||
        !move_decode(&list.ptr[5], &out->move)) {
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
