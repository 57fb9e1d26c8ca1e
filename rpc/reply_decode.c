/* rpc/reply_decode.c - replies as clients read them.
 *
 * The result's map is read by a table: name, kind, where it goes. Unknown names are
 * passed over (later servers say more), double ones and wrong types are not. Lists are
 * checked as a whole, so that their getters cannot fail.
 */
#include <stddef.h>

#include "rpc/method.h"
#include "rpc/reply.h"
#include "common/util/text.h"
#include "rpc/unpack.h"

enum field_kind {
    FIELD_BOOL,
    FIELD_U32,
    FIELD_U64,
    FIELD_BYTES, /* str or bin */
    FIELD_BYTES_OR_NIL,
    FIELD_HEX64,
    FIELD_VALUE,   /* nil, str or bin; an int for kv.incr */
    FIELD_AT,      /* one at, or a list of them for kv.range and kv.delrange */
    FIELD_ATS,     /* txn over groups: a list of them */
    FIELD_DELETED, /* an int of kv.delrange, else bool */
    FIELD_ITEMS,
    FIELD_GROUPS, /* status: maps with a leader; map: passed over */
    FIELD_NODES,
    FIELD_RESULTS,     /* txn: maps, one per operation */
    FIELD_HOLDERS,     /* lock.info: maps */
    FIELD_MOVES,       /* cluster.moves: maps */
    FIELD_JOBS,        /* cluster.moves: maps */
    FIELD_AUTHORITIES, /* cluster.door: maps */
    FIELD_TOKEN,       /* an int of lock.acquire, else bytes */
    FIELD_TRACE,
};

/* X(name on the wire, kind, member of struct rpc_reply) */
#define FIELD_MAP(X)                               \
    X(at, FIELD_AT, ats)                           \
    X(rev, FIELD_U64, rev)                         \
    X(value, FIELD_VALUE, value)                   \
    X(found, FIELD_BOOL, found)                    \
    X(deleted, FIELD_DELETED, deleted)             \
    X(fill, FIELD_U64, fill)                       \
    X(swapped, FIELD_BOOL, swapped)                \
    X(items, FIELD_ITEMS, items)                   \
    X(more, FIELD_BOOL, more)                      \
    X(next, FIELD_BYTES_OR_NIL, next)              \
    X(node, FIELD_U32, node)                       \
    X(cluster, FIELD_HEX64, cluster)               \
    X(epoch, FIELD_U64, epoch)                     \
    X(groups, FIELD_GROUPS, groups)                \
    X(leaders, FIELD_NODES, leaders)               \
    X(server, FIELD_BYTES, server)                 \
    X(version, FIELD_BYTES, version)               \
    X(proto, FIELD_U32, proto)                     \
    X(time, FIELD_U64, time_ms)                    \
    X(w, FIELD_U32, w)                             \
    X(replicas, FIELD_U32, replicas)               \
    X(succeeded, FIELD_BOOL, succeeded)            \
    X(key, FIELD_VALUE, value)                     \
    X(results, FIELD_RESULTS, results)             \
    X(session, FIELD_U64, session)                 \
    X(closed, FIELD_BOOL, closed)                  \
    X(repeated, FIELD_BOOL, repeated)              \
    X(acquired, FIELD_BOOL, acquired)              \
    X(released, FIELD_BOOL, released)              \
    X(token, FIELD_TOKEN, lock_token)              \
    X(ttl_ms, FIELD_U64, ttl_ms)                   \
    X(place, FIELD_U32, place)                     \
    X(deadlock, FIELD_BYTES, told)                 \
    X(oldest, FIELD_U64, oldest)                   \
    X(waiting, FIELD_U32, waiting)                 \
    X(permits, FIELD_U32, permits)                 \
    X(last_token, FIELD_U64, last_token)           \
    X(holders, FIELD_HOLDERS, holders)             \
    X(watch, FIELD_U64, watch)                     \
    X(pos, FIELD_BYTES, pos)                       \
    X(ended, FIELD_BOOL, ended)                    \
    X(count, FIELD_U64, count)                     \
    X(level, FIELD_U32, cluster_level)             \
    X(level_max, FIELD_U32, level_max)             \
    X(differing, FIELD_U32, differing)             \
    X(moving, FIELD_U32, moving)                   \
    X(joining, FIELD_NODES, joining)               \
    X(leaving, FIELD_NODES, leaving)               \
    X(away, FIELD_NODES, away)                     \
    X(readers, FIELD_NODES, readers)               \
    X(silent, FIELD_NODES, silent)                 \
    X(silent_s, FIELD_NODES, silent_s)             \
    X(heal_ms, FIELD_U32, heal_ms)                 \
    X(moves, FIELD_MOVES, moves)                   \
    X(bytes, FIELD_U64, bytes)                     \
    X(user, FIELD_BYTES, user)                     \
    X(door, FIELD_U32, auth)                       \
    X(until, FIELD_U64, until_ms)                  \
    X(authorities, FIELD_AUTHORITIES, authorities) \
    X(strangers, FIELD_BYTES, strangers)           \
    X(intermediate, FIELD_BOOL, intermediate)      \
    X(warn_ms, FIELD_U64, warn_ms)                 \
    X(ca_warn_ms, FIELD_U64, authority_warn_ms)    \
    X(trace, FIELD_TRACE, trace)                   \
    X(ats, FIELD_ATS, ats)                         \
    X(tries, FIELD_U32, tries)                     \
    X(waited_ms, FIELD_U32, waited_ms)             \
    X(told, FIELD_BYTES, told)                     \
    X(audit, FIELD_BYTES, at.audit)                \
    X(note, FIELD_VALUE, value)                    \
    X(group_version, FIELD_U64, at.version)        \
    X(min_client, FIELD_U32, min_client)           \
    X(jobs, FIELD_JOBS, jobs)

enum field {
#define FIELD_ENUM(name, kind, member) F_##name,
    FIELD_MAP(FIELD_ENUM)
#undef FIELD_ENUM
    FIELDS_COUNT,
};

static const struct field_row {
    const char *name;
    uint8_t len;
    uint8_t kind;
    uint16_t offset;
} field_rows[FIELDS_COUNT] = {
#define FIELD_ROW(name, kind, member) \
    {#name, sizeof(#name) - 1, kind, offsetof(struct rpc_reply, member)},
    FIELD_MAP(FIELD_ROW)
#undef FIELD_ROW
};

/* Only the first 64 can be required. */
_Static_assert(FIELDS_COUNT <= 128, "each field has a bit");

#define FBIT(name) ((uint64_t)1 << F_##name)

static uint64_t field_required_of_lock(enum rpc_method method)
{
    switch (method) {
    case RPC_LOCK_ACQUIRE:
        return FBIT(acquired) | FBIT(token) | FBIT(ttl_ms) | FBIT(place);
    case RPC_LOCK_KEEPALIVE:
        return FBIT(ttl_ms);
    case RPC_LOCK_RELEASE:
        return FBIT(released);
    default:
        return FBIT(holders) | FBIT(waiting) | FBIT(permits) | FBIT(last_token);
    }
}

static uint64_t field_required_of_run(enum rpc_method method)
{
    bool is_redis = method == RPC_REDIS_READ || method == RPC_REDIS_WRITE;

    return is_redis ? FBIT(count) | FBIT(value) : 0;
}

/* Fields without which a reply of this method is none. */
static uint64_t field_required(enum rpc_method method)
{
    switch (method) {
    case RPC_KV_GET:
    case RPC_KV_GETSET:
    case RPC_USER_LIST:
    case RPC_USER_FETCH:
    case RPC_AUDIT_SEALS:
    case RPC_LOCK_WAITS:
    case RPC_CLUSTER_WAITS:
    case RPC_CLUSTER_MOMENT:
    case RPC_MOMENT_HOLD:
    case RPC_MOVE_STEP:
    case RPC_CLUSTER_FACTS:
        return FBIT(at) | FBIT(found) | FBIT(value) | FBIT(rev);
    case RPC_KV_PUT:
    case RPC_AUDIT_SEAL:
        return FBIT(at) | FBIT(rev);
    case RPC_KV_DEL:
        return FBIT(at) | FBIT(deleted) | FBIT(rev);
    case RPC_KV_CAS:
    case RPC_KV_TOUCH:
    case RPC_USER_SET:
        return FBIT(at) | FBIT(swapped) | FBIT(rev) | FBIT(value);
    case RPC_KV_INCR:
        return FBIT(at) | FBIT(value) | FBIT(rev);
    case RPC_KV_RANGE:
    case RPC_LOCK_LIST:
        return FBIT(at) | FBIT(items) | FBIT(more) | FBIT(next);
    case RPC_KV_COUNT:
        return FBIT(at) | FBIT(count) | FBIT(more) | FBIT(next);
    case RPC_KV_DELRANGE:
        return FBIT(at) | FBIT(deleted) | FBIT(more) | FBIT(next);
    case RPC_KV_ADD:
        return FBIT(at) | FBIT(key) | FBIT(rev);
    case RPC_KV_TXN:
        return FBIT(at) | FBIT(succeeded) | FBIT(results) | FBIT(rev);
    case RPC_PARTS:
        return FBIT(at) | FBIT(succeeded) | FBIT(results) | FBIT(rev) | FBIT(value);
    case RPC_HELLO:
        return FBIT(server) | FBIT(version) | FBIT(proto) | FBIT(node);
    case RPC_SESSION_OPEN:
        return FBIT(at) | FBIT(session) | FBIT(ttl_ms) | FBIT(time);
    case RPC_SESSION_KEEPALIVE:
        return FBIT(at) | FBIT(ttl_ms) | FBIT(time);
    case RPC_SESSION_CLOSE:
        return FBIT(at) | FBIT(closed);
    case RPC_KV_WATCH:
        return FBIT(at) | FBIT(watch) | FBIT(pos);
    case RPC_KV_UNWATCH:
        return FBIT(at) | FBIT(ended);
    case RPC_CLUSTER_STATUS:
    case RPC_CLUSTER_MAP:
        return FBIT(at) | FBIT(node) | FBIT(cluster) | FBIT(epoch) | FBIT(groups);
    case RPC_CLUSTER_MOVES:
        return FBIT(at) | FBIT(moves);
    case RPC_CLUSTER_DOOR:
        return FBIT(at) | FBIT(door) | FBIT(rev) | FBIT(authorities);
    case RPC_CLUSTER_SET_W:
        return FBIT(at) | FBIT(w);
    case RPC_CHANGES:
        return FBIT(at) | FBIT(epoch) | FBIT(level) | FBIT(replicas);
    case RPC_LOCKS:
        return FBIT(at) | field_required_of_lock(rpc_method_lock(method));
    case RPC_RUNS:
        return FBIT(at) | field_required_of_run(method);
    case RPC_UNKNOWN:
    case RPC_METHODS_COUNT:
        break;
    }
    return 0;
}

/* ---- lists and what they hold ---- */

static bool decode_at(const msgpack_object *o, struct rpc_at *out)
{
    const msgpack_object *items = o->via.array.ptr;
    struct kv_bytes level;

    return unpack_is_array(o, 6) && unpack_u32(&items[0], UINT32_MAX, &out->group) &&
           unpack_uint(&items[1], UINT64_MAX, &out->rev) &&
           unpack_uint(&items[2], UINT64_MAX, &out->term) &&
           unpack_u32(&items[3], UINT32_MAX, &out->node) &&
           unpack_bytes(&items[4], &level) && method_find_level(level, &out->level) &&
           unpack_uint(&items[5], UINT64_MAX, &out->age_ms);
}

static bool decode_item(const msgpack_object *o, struct rpc_item *out)
{
    const msgpack_object *items = o->via.array.ptr;

    out->ttl_ms = 0;
    return (unpack_is_array(o, 3) ||
            (unpack_is_array(o, 4) &&
             unpack_uint(&items[3], UINT64_MAX, &out->ttl_ms))) &&
           unpack_bytes(&items[0], &out->key) && unpack_bytes(&items[1], &out->value) &&
           unpack_uint(&items[2], UINT64_MAX, &out->rev);
}

/* A key of a map inside of a list, and where its value goes: one of the first three, or
 * a list of up to `room` numbers with its length. */
struct member {
    const char *name;
    uint32_t *u32;
    uint64_t *u64;
    struct kv_bytes *bytes;
    uint32_t *list;
    uint32_t room;
};

static bool decode_member(const msgpack_object *o, const struct member *m)
{
    if (m->list == NULL) {
        return m->u32 != NULL   ? unpack_u32(o, UINT32_MAX, m->u32)
               : m->u64 != NULL ? unpack_uint(o, UINT64_MAX, m->u64)
                                : unpack_bytes(o, m->bytes);
    }
    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > m->room) {
        return false;
    }
    *m->u32 = o->via.array.size;
    for (uint32_t i = 0; i < o->via.array.size; i++) {
        if (!unpack_u32(&o->via.array.ptr[i], UINT32_MAX, &m->list[i])) {
            return false;
        }
    }
    return true;
}

/* Other keys are passed over. */
static bool decode_members(const msgpack_object *o, const struct member *members,
                           size_t count)
{
    bool ok = o->type == MSGPACK_OBJECT_MAP;

    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        struct kv_bytes name;

        ok = unpack_bytes(&o->via.map.ptr[i].key, &name);
        for (size_t k = 0; ok && k < count; k++) {
            ok = !kv_bytes_equal(kv_bytes_str(members[k].name), name) ||
                 decode_member(&o->via.map.ptr[i].val, &members[k]);
        }
    }
    return ok;
}

static bool decode_group(const msgpack_object *o, struct rpc_group_status *out)
{
    const struct member members[] = {
        {"id", .u32 = &out->id},
        {"leader", .u32 = &out->leader},
        {"w", .u32 = &out->w},
        {"term", .u64 = &out->term},
        {"commit", .u64 = &out->commit},
        {"applied", .u64 = &out->applied},
        {"voters", .u32 = &out->voters_count, .list = out->voters,
         .room = KV_ARRAY_COUNT(out->voters)},
    };

    *out = (struct rpc_group_status){0};
    return decode_members(o, members, KV_ARRAY_COUNT(members));
}

static bool decode_trace(const msgpack_object *o, struct rpc_trace *out)
{
    struct member members[TRACE_STAGES + 2] = {
        {"node", .u32 = &out->node},
        {"asked", .u32 = &out->asked},
    };

    for (uint32_t i = 0; i < TRACE_STAGES; i++) {
        members[i + 2] = (struct member){rpc_trace_stage_word((enum trace_stage)i),
                                         .u32 = &out->us[i]};
    }
    return decode_members(o, members, KV_ARRAY_COUNT(members));
}

static bool decode_move(const msgpack_object *o, struct rpc_move *out)
{
    const struct member members[] = {
        {"group", .u32 = &out->group},
        {"from", .u32 = &out->from_count, .list = out->from, .room = KV_REPLICAS_MAX},
        {"to", .u32 = &out->to_count, .list = out->to, .room = KV_REPLICAS_MAX},
        {"bytes", .u64 = &out->bytes},
        {"copied", .u64 = &out->copied},
        {"age_ms", .u32 = &out->age_ms},
        {"still_ms", .u32 = &out->still_ms},
        {"state", .bytes = &out->state},
        {"why", .bytes = &out->why},
    };

    *out = (struct rpc_move){0};
    return decode_members(o, members, KV_ARRAY_COUNT(members));
}

static bool decode_job(const msgpack_object *o, struct rpc_job *out)
{
    const struct member members[] = {
        {"moves_left", .u32 = &out->moves_left},
        {"slots_left", .u32 = &out->slots_left},
        {"bytes_left", .u64 = &out->bytes_left},
        {"from", .u32 = &out->from},
        {"to", .u32 = &out->to},
        {"bytes", .u64 = &out->bytes},
        {"copied", .u64 = &out->copied},
        {"age_ms", .u32 = &out->age_ms},
        {"still_ms", .u32 = &out->still_ms},
        {"canceled", .u32 = &out->canceled},
        {"state", .bytes = &out->state},
        {"why", .bytes = &out->why},
    };

    *out = (struct rpc_job){0};
    return decode_members(o, members, KV_ARRAY_COUNT(members));
}

static bool decode_authority(const msgpack_object *o, struct rpc_authority *out)
{
    struct kv_bytes hash = {0};
    uint32_t signs = 0;
    const struct member members[] = {
        {"hash", .bytes = &hash},
        {"until", .u64 = &out->until_ms},
        {"connections", .u32 = &out->connections},
        {"signs_node", .u32 = &signs},
    };

    *out = (struct rpc_authority){0};
    if (!decode_members(o, members, KV_ARRAY_COUNT(members)) ||
        hash.len != sizeof out->hash) {
        return false;
    }
    memcpy(out->hash, hash.data, hash.len);
    out->signs_node = signs != 0;
    return true;
}

static bool decode_list(const msgpack_object *o, enum field_kind kind,
                        struct rpc_list *out);

static bool decode_op_field(const msgpack_object_kv *pair, struct kv_bytes name,
                            struct rpc_reply_op *out)
{
    if (kv_bytes_equal(kv_bytes_str("found"), name)) {
        return unpack_bool(&pair->val, &out->found);
    }
    if (kv_bytes_equal(kv_bytes_str("deleted"), name)) {
        return unpack_bool(&pair->val, &out->deleted);
    }
    if (kv_bytes_equal(kv_bytes_str("more"), name)) {
        return unpack_bool(&pair->val, &out->more);
    }
    if (kv_bytes_equal(kv_bytes_str("rev"), name)) {
        return unpack_uint(&pair->val, UINT64_MAX, &out->rev);
    }
    if (kv_bytes_equal(kv_bytes_str("next"), name)) {
        return unpack_is_nil(&pair->val) || unpack_bytes(&pair->val, &out->next);
    }
    if (kv_bytes_equal(kv_bytes_str("items"), name)) {
        return decode_list(&pair->val, FIELD_ITEMS, &out->items);
    }
    if (kv_bytes_equal(kv_bytes_str("value"), name) ||
        kv_bytes_equal(kv_bytes_str("key"), name)) {
        out->has_number = unpack_int(&pair->val, &out->number);
        out->has_value = !out->has_number && !unpack_is_nil(&pair->val);
        return !out->has_value || unpack_bytes(&pair->val, &out->value);
    }
    return true;
}

static bool decode_op(const msgpack_object *o, struct rpc_reply_op *out)
{
    *out = (struct rpc_reply_op){0};
    if (o->type != MSGPACK_OBJECT_MAP) {
        return false;
    }
    for (uint32_t i = 0; i < o->via.map.size; i++) {
        struct kv_bytes name;

        if (!unpack_bytes(&o->via.map.ptr[i].key, &name) ||
            !decode_op_field(&o->via.map.ptr[i], name, out)) {
            return false;
        }
    }
    return true;
}

static bool decode_holder(const msgpack_object *o, struct rpc_lock_holder *out)
{
    const struct member members[] = {
        {"token", .u64 = &out->token},
        {"owner", .bytes = &out->owner},
        {"value", .bytes = &out->value},
        {"left_ms", .u32 = &out->left_ms},
    };

    *out = (struct rpc_lock_holder){0};
    return decode_members(o, members, KV_ARRAY_COUNT(members));
}

static bool decode_one(const msgpack_object *o, enum field_kind kind)
{
    union {
        struct rpc_at at;
        struct rpc_item item;
        struct rpc_group_status group;
        struct rpc_reply_op op;
        struct rpc_lock_holder holder;
        struct rpc_move move;
        struct rpc_job job;
        struct rpc_authority authority;
        uint32_t leader;
    } sink;

    switch (kind) {
    case FIELD_AT:
        return decode_at(o, &sink.at);
    case FIELD_ITEMS:
        return decode_item(o, &sink.item);
    case FIELD_GROUPS:
        return decode_group(o, &sink.group);
    case FIELD_RESULTS:
        return decode_op(o, &sink.op);
    case FIELD_HOLDERS:
        return decode_holder(o, &sink.holder);
    case FIELD_AUTHORITIES:
        return decode_authority(o, &sink.authority);
    case FIELD_MOVES:
        return decode_move(o, &sink.move);
    case FIELD_JOBS:
        return decode_job(o, &sink.job);
    default:
        return unpack_u32(o, UINT32_MAX, &sink.leader);
    }
}

static bool decode_list(const msgpack_object *o, enum field_kind kind,
                        struct rpc_list *out)
{
    if (o->type != MSGPACK_OBJECT_ARRAY) {
        return false;
    }
    for (uint32_t i = 0; i < o->via.array.size; i++) {
        if (!decode_one(&o->via.array.ptr[i], kind)) {
            return false;
        }
    }
    *out = (struct rpc_list){.objects = o->via.array.ptr, .count = o->via.array.size};
    return true;
}

/* The list's i-th object: the unpacked message's own memory. */
static const msgpack_object *list_object(const struct rpc_list *l, uint32_t i)
{
    KV_ASSERT(i < l->count);
    return (const msgpack_object *)l->objects + i;
}

void rpc_reply_at_get(const struct rpc_reply *r, uint32_t i, struct rpc_at *out)
{
    bool ok = decode_at(list_object(&r->ats, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_list_item_get(const struct rpc_list *l, uint32_t i, struct rpc_item *out)
{
    bool ok = decode_item(list_object(l, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_item_get(const struct rpc_reply *r, uint32_t i, struct rpc_item *out)
{
    rpc_reply_list_item_get(&r->items, i, out);
}

void rpc_reply_result_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_reply_op *out)
{
    bool ok = decode_op(list_object(&r->results, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_group_get(const struct rpc_reply *r, uint32_t i,
                         struct rpc_group_status *out)
{
    bool ok = decode_group(list_object(&r->groups, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_move_get(const struct rpc_reply *r, uint32_t i, struct rpc_move *out)
{
    bool ok = decode_move(list_object(&r->moves, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_job_get(const struct rpc_reply *r, uint32_t i, struct rpc_job *out)
{
    bool ok = decode_job(list_object(&r->jobs, i), out);

    KV_ASSERT(ok);
}

void rpc_reply_auth_get(const struct rpc_reply *r, struct rpc_auth *out)
{
    *out = (struct rpc_auth){
        .state = (enum rpc_auth_state)KV_MIN(r->auth, (uint32_t)RPC_AUTH_REQUIRED),
        .users_rev = r->rev,
        .until_ms = r->until_ms,
        .warn_ms = r->warn_ms,
        .authority_warn_ms = r->authority_warn_ms,
        .is_intermediate_first = r->intermediate,
        .authorities_count =
            KV_MIN(r->authorities.count, (uint32_t)RPC_AUTH_AUTHORITIES_MAX)};
    for (uint32_t i = 0; i < out->authorities_count; i++) {
        bool ok =
            decode_authority(list_object(&r->authorities, i), &out->authorities[i]);

        KV_ASSERT(ok);
    }
    if (r->strangers.len > 0) {
        memcpy(out->strangers, r->strangers.data,
               KV_MIN(r->strangers.len, sizeof out->strangers - 1));
    }
}

void rpc_reply_holder_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_lock_holder *out)
{
    bool ok = decode_holder(list_object(&r->holders, i), out);

    KV_ASSERT(ok);
}

uint32_t rpc_reply_node_get(const struct rpc_list *nodes, uint32_t i)
{
    uint32_t node = 0;
    bool ok = unpack_u32(list_object(nodes, i), UINT32_MAX, &node);

    KV_ASSERT(ok);
    return node;
}

/* ---- the result's map ---- */

static bool decode_value(const msgpack_object *o, enum rpc_method method,
                         struct rpc_reply *out)
{
    if (method == RPC_KV_INCR) {
        out->has_number = true;
        return unpack_int(o, &out->number);
    }
    out->has_value = !unpack_is_nil(o);
    return !out->has_value || unpack_bytes(o, &out->value);
}

/* A range is answered by any number of groups, everything else by one. */
static bool decode_ats(const msgpack_object *o, enum rpc_method method,
                       struct rpc_reply *out)
{
    if (rpc_method_kind(method) == RPC_KIND_RANGE) {
        return decode_list(o, FIELD_AT, &out->ats) &&
               (out->ats.count == 0 || decode_at(out->ats.objects, &out->at));
    }
    if (out->ats.count == 0) { /* Else `ats` came first. */
        out->ats = (struct rpc_list){.objects = o, .count = 1};
    }
    return decode_at(o, &out->at);
}

static bool decode_field(const struct field_row *row, const msgpack_object *o,
                         enum rpc_method method, struct rpc_reply *out)
{
    void *at = (char *)out + row->offset;
    struct kv_bytes text;

    switch ((enum field_kind)row->kind) {
    case FIELD_BOOL:
        return unpack_bool(o, at);
    case FIELD_U32:
        return unpack_u32(o, UINT32_MAX, at);
    case FIELD_U64:
        return unpack_uint(o, UINT64_MAX, at);
    case FIELD_BYTES:
        return unpack_bytes(o, at);
    case FIELD_BYTES_OR_NIL:
        return unpack_is_nil(o) || unpack_bytes(o, at);
    case FIELD_TOKEN:
        return rpc_method_kind(method) != RPC_KIND_LOCK
                   ? unpack_bytes(o, &out->token)
                   : unpack_uint(o, UINT64_MAX, at);
    case FIELD_TRACE:
        return decode_trace(o, at);
    case FIELD_HEX64:
        return unpack_bytes(o, &text) && text_parse_hex64(text, at);
    case FIELD_VALUE:
        return decode_value(o, method, out);
    case FIELD_DELETED:
        return method == RPC_KV_DELRANGE
                   ? unpack_uint(o, UINT64_MAX, &out->deleted_count)
                   : unpack_bool(o, at);
    case FIELD_AT:
        return decode_ats(o, method, out);
    case FIELD_ATS:
        return (method != RPC_KV_TXN && method != RPC_TXN_DECIDE) ||
               (decode_list(o, FIELD_AT, at) && out->ats.count > 0);
    case FIELD_GROUPS:
        return method != RPC_CLUSTER_STATUS || decode_list(o, FIELD_GROUPS, at);
    case FIELD_ITEMS:
    case FIELD_NODES:
    case FIELD_RESULTS:
    case FIELD_HOLDERS:
    case FIELD_MOVES:
    case FIELD_JOBS:
    case FIELD_AUTHORITIES:
        return decode_list(o, (enum field_kind)row->kind, at);
    }
    KV_UNREACHABLE();
}

static int decode_result(const msgpack_object *o, enum rpc_method method,
                         struct rpc_reply *out)
{
    uint64_t seen[2] = {0};

    if (o->type != MSGPACK_OBJECT_MAP) {
        return KV_EPROTO;
    }
    for (uint32_t i = 0; i < o->via.map.size; i++) {
        const msgpack_object_kv *pair = &o->via.map.ptr[i];
        struct kv_bytes name;
        uint32_t f = 0;

        if (!unpack_bytes(&pair->key, &name)) {
            return KV_EPROTO;
        }
        while (f < FIELDS_COUNT &&
               (field_rows[f].len != name.len ||
                memcmp(field_rows[f].name, name.data, name.len) != 0)) {
            f++;
        }
        if (f == FIELDS_COUNT) {
            continue;
        }
        if ((seen[f / 64] >> f % 64 & 1) != 0 ||
            !decode_field(&field_rows[f], &pair->val, method, out)) {
            return KV_EPROTO;
        }
        seen[f / 64] |= (uint64_t)1 << f % 64;
    }
    /* A found key has a value, more keys have a place to go on from. */
    if ((field_required(method) & ~seen[0]) != 0 ||
        (method == RPC_KV_GET && out->found != out->has_value) ||
        (rpc_method_kind(method) == RPC_KIND_RANGE && out->more &&
         out->next.len == 0)) {
        return KV_EPROTO;
    }
    return 0;
}

/* ---- the whole ---- */

/* "CODE text": the word decides, an unknown one is taken for KV_EUNKNOWN. */
static int decode_error(const msgpack_object *o, struct rpc_reply *out)
{
    struct kv_bytes text;

    if (!unpack_bytes(o, &text)) {
        out->error = KV_EUNKNOWN;
        out->error_text = kv_bytes_str("the server sent an error that is not a string");
        out->error_detail = out->error_text;
        return 0;
    }
    out->error = rpc_error_read(text, &out->error_detail);
    out->error_text = text;
    return 0;
}

int rpc_reply_decode_tail(struct rpc_decoder *d, struct kv_bytes tail,
                          enum rpc_method method, struct rpc_reply *out)
{
    msgpack_object error;
    msgpack_object result;
    size_t used;
    int rc;

    *out = (struct rpc_reply){0};
    rc = unpack_pair(d, tail, &error, &result, &used);
    if (rc != 0) {
        return rc;
    }
    if (!unpack_is_nil(&error)) {
        return decode_error(&error, out);
    }
    out->result = kv_bytes(tail.data + used, tail.len - used);
    return decode_result(&result, method, out);
}

int rpc_reply_decode(struct rpc_decoder *d, struct kv_bytes message,
                     enum rpc_method method, struct rpc_reply *out)
{
    struct kv_bytes tail;
    uint32_t msgid;
    int rc = rpc_response_split(message, &msgid, &tail);

    if (rc == 0) {
        rc = rpc_reply_decode_tail(d, tail, method, out);
        out->msgid = msgid;
    }
    return rc;
}
