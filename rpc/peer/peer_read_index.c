/* rpc/peer/peer_read_index.c - encodes and decodes READ_INDEX and its reply. */
#include "rpc/peer/peer_read_index.h"

#include "common/base/err.h"
#include "rpc/pack.h"
#include "rpc/peer/peer_body.h"

static void list_begin(struct buf *b, uint64_t id, uint32_t count)
{
    KV_ASSERT(count <= PEER_QUESTIONS_MAX);
    pack_array(b, 2);
    pack_uint(b, id);
    pack_array(b, count);
}

static int list_unpack(struct rpc_decoder *d, struct kv_bytes body, uint64_t *out_id,
                       msgpack_object_array *out)
{
    const msgpack_object *items;
    int rc = peer_unpack_array(d, body, 2, &items);

    if (rc != 0) {
        return rc;
    }
    if (!unpack_uint(&items[0], UINT64_MAX, out_id) ||
        items[1].type != MSGPACK_OBJECT_ARRAY) {
        return KV_EPROTO;
    }
    *out = items[1].via.array;
    if (out->size > PEER_QUESTIONS_MAX) {
        return KV_ETOOLARGE;
    }
    return 0;
}

void peer_read_index_encode(struct buf *b, const struct peer_read_index *ask)
{
    list_begin(b, ask->id, ask->count);
    for (uint32_t i = 0; i < ask->count; i++) {
        const struct peer_question *q = &ask->questions[i];

        pack_array(b, 4);
        pack_uint(b, q->group);
        pack_uint(b, q->confirmation.from);
        pack_uint(b, q->confirmation.term);
        pack_bool(b, q->is_from_leader);
    }
}

static bool question_unpack(const msgpack_object *o, struct peer_question *out)
{
    struct raft_confirmation *c = &out->confirmation;
    const msgpack_object *items;

    if (!unpack_is_array(o, 4)) {
        return false;
    }
    items = o->via.array.ptr;
    return unpack_u32(&items[0], KV_GROUPS_MAX - 1, &out->group) &&
           unpack_u32(&items[1], UINT32_MAX, &c->from) &&
           unpack_uint(&items[2], UINT64_MAX, &c->term) && c->term != 0 &&
           unpack_bool(&items[3], &out->is_from_leader);
}

int peer_read_index_decode(struct rpc_decoder *d, struct kv_bytes body,
                           struct peer_read_index *out)
{
    msgpack_object_array list;
    int rc = list_unpack(d, body, &out->id, &list);

    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; i < list.size; i++) {
        if (!question_unpack(&list.ptr[i], &out->questions[i])) {
            return KV_EPROTO;
        }
    }
    out->count = list.size;
    return 0;
}

void peer_read_index_reply_encode(struct buf *b,
                                  const struct peer_read_index_reply *reply)
{
    list_begin(b, reply->id, reply->count);
    for (uint32_t i = 0; i < reply->count; i++) {
        pack_uint(b, reply->answers[i]);
    }
}

int peer_read_index_reply_decode(struct rpc_decoder *d, struct kv_bytes body,
                                 struct peer_read_index_reply *out)
{
    msgpack_object_array list;
    int rc = list_unpack(d, body, &out->id, &list);

    if (rc != 0) {
        return rc;
    }
    for (uint32_t i = 0; i < list.size; i++) {
        if (!unpack_uint(&list.ptr[i], UINT64_MAX, &out->answers[i])) {
            return KV_EPROTO;
        }
    }
    out->count = list.size;
    return 0;
}
