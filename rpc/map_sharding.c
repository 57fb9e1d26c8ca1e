/* rpc/map_sharding.c - the part of the cluster map that describes resharding.
 *
 * The value of "sharding" is nil, or a MessagePack map:
 *
 *   {"last_group": n, "layout": n, "added": bool, "job": n,
 *    "groups": [[state, version, handoff index, handoff term]...]  in the map's order
 *    "slots":  nil, or during a job one u16 little-endian group id per slot
 *    "move":   nil, or [id, from, to, phase, unsettled, bitmap of slots]} */
#include "rpc/map.h"
#include "rpc/pack.h"
#include "rpc/unpack.h"

enum {
    TABLE_BYTES = 2 * KV_SLOTS,
    TABLE_CHUNK_SLOTS = KV_SLOTS / 64,
    GROUP_ITEMS = 4,
    MOVE_ITEMS = 6,
};

uint32_t map_last_group(const struct map *m)
{
    if (m->last_group != 0 || m->groups_count == 0) {
        return m->last_group;
    }
    return m->groups[m->groups_count - 1].id;
}

bool map_group_is_retired(const struct map *m, uint32_t id)
{
    return id != MAP_GROUP_META && id <= m->last_group &&
           map_group_find(m, (uint16_t)id) == NULL;
}

struct map_work *map_work_left(const struct map *m, struct arena *scratch)
{
    struct map_work *w = arena_zalloc(scratch, sizeof *w);
    uint8_t *pairs = arena_zalloc(scratch, KV_GROUPS_MAX * KV_GROUPS_MAX / 8);
    uint16_t ids[KV_GROUPS_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].id != MAP_GROUP_META &&
            m->groups[i].state != MAP_GROUP_LEAVING) {
            ids[count++] = m->groups[i].id;
        }
    }
    if (w == NULL || pairs == NULL) {
        return NULL;
    }
    if (ring_build(ids, count, m->vnodes, scratch, w->target) != 0) {
        return NULL;
    }
    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        uint32_t from = m->slots[s], to = w->target[s];
        uint32_t pair = from * KV_GROUPS_MAX + to;

        if (from >= KV_GROUPS_MAX || to >= KV_GROUPS_MAX) {
            continue;
        }
        w->owned[from]++;
        if (from != to) {
            w->outgoing[from]++;
            w->slots++;
            if ((pairs[pair / 8] >> (pair % 8) & 1) == 0) {
                w->moves++;
            }
            pairs[pair / 8] |= (uint8_t)(1u << (pair % 8));
        }
    }
    return w;
}

/* ---- validation ---- */

static const char *job_check(const struct map *m)
{
    const struct map_move *move = &m->move;
    uint16_t owner = move->phase == MAP_MOVE_SWITCHED ? move->to : move->from;

    if (move->id != 0 && (move->id > m->epoch || move->from == move->to ||
                          map_group_find(m, move->from) == NULL ||
                          map_group_find(m, move->to) == NULL)) {
        return "a move needs two known groups, and an id up to the epoch";
    }
    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        bool is_checked = s > 0 && m->slots[s] == m->slots[s - 1];

        if (m->slots[s] == MAP_GROUP_META ||
            (!is_checked && map_group_find(m, m->slots[s]) == NULL)) {
            return "a slot needs a known group";
        }
        if (move->id != 0 && map_move_has_slot(move, s) && m->slots[s] != owner) {
            return "a slot of the move belongs to another group";
        }
    }
    return NULL;
}

const char *map_sharding_check(const struct map *m)
{
    bool stays = false;

    if (m->last_group == 0) {
        return m->job == MAP_JOB_NONE ? NULL : "a job needs last_group";
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *g = &m->groups[i];

        if (g->id > m->last_group || g->version > m->layout) {
            return "a group's id or version is above the highest one";
        }
        if (g->state != MAP_GROUP_ACTIVE && m->job == MAP_JOB_NONE) {
            return "a group can join or leave only during a job";
        }
        stays = stays || (g->id != MAP_GROUP_META && g->state != MAP_GROUP_LEAVING);
    }
    if (!stays || m->last_group >= KV_GROUPS_MAX) {
        return "a cluster needs 1 to 1023 groups";
    }
    if (m->job == MAP_JOB_NONE) {
        return m->move.id == 0 ? NULL : "slots can move only during a job";
    }
    return job_check(m);
}

/* ---- encoding ---- */

static void table_encode(struct buf *b, const struct map *m)
{
    msgpack_packer pk = pack_into(b);
    uint8_t ids[2 * TABLE_CHUNK_SLOTS];

    (void)msgpack_pack_bin(&pk, TABLE_BYTES);
    for (size_t first = 0; first < KV_SLOTS; first += TABLE_CHUNK_SLOTS) {
        for (size_t i = 0; i < TABLE_CHUNK_SLOTS; i++) {
            kv_put_u16le(ids + 2 * i, m->slots[first + i]);
        }
        buf_append(b, ids, sizeof ids);
    }
}

static void move_encode(struct buf *b, const struct map_move *move)
{
    pack_array(b, MOVE_ITEMS);
    pack_uint(b, move->id);
    pack_uint(b, move->from);
    pack_uint(b, move->to);
    pack_uint(b, move->phase);
    pack_bool(b, move->is_unsettled);
    pack_bin(b, kv_bytes(move->slots, sizeof move->slots));
}

void map_sharding_encode(struct buf *b, const struct map *m)
{
    if (m->last_group == 0) {
        pack_nil(b);
        return;
    }
    pack_map(b, 7);
    pack_str(b, "last_group");
    pack_uint(b, m->last_group);
    pack_str(b, "layout");
    pack_uint(b, m->layout);
    pack_str(b, "added");
    pack_bool(b, m->has_added);
    pack_str(b, "job");
    pack_uint(b, m->job);
    pack_str(b, "groups");
    pack_array(b, m->groups_count);
    for (uint32_t i = 0; i < m->groups_count; i++) {
        pack_array(b, GROUP_ITEMS);
        pack_uint(b, m->groups[i].state);
        pack_uint(b, m->groups[i].version);
        pack_uint(b, m->groups[i].handoff.index);
        pack_uint(b, m->groups[i].handoff.term);
    }
    pack_str(b, "slots");
    if (m->job == MAP_JOB_NONE) {
        pack_nil(b);
    } else {
        table_encode(b, m);
    }
    pack_str(b, "move");
    if (m->move.id == 0) {
        pack_nil(b);
    } else {
        move_encode(b, &m->move);
    }
}

/* ---- decoding ---- */

/* Returns the value of a key. For a missing key it returns an object that no field
 * accepts. */
static const msgpack_object *field(const msgpack_object *o, const char *name)
{
    static const msgpack_object missing = {.type = MSGPACK_OBJECT_EXT};
    struct kv_bytes key;

    for (uint32_t i = 0; i < o->via.map.size; i++) {
        if (unpack_bytes(&o->via.map.ptr[i].key, &key) &&
            kv_bytes_equal(key, kv_bytes_str(name))) {
            return &o->via.map.ptr[i].val;
        }
    }
    return &missing;
}

static bool enum_decode(const msgpack_object *o, uint32_t count, uint8_t *out)
{
    uint32_t number = 0;
    bool ok = unpack_u32(o, count - 1, &number);

    *out = (uint8_t)number;
    return ok;
}

static bool groups_decode(const msgpack_object *o, struct map *m)
{
    if (!unpack_is_array(o, m->groups_count)) {
        return false;
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        const msgpack_object *items = o->via.array.ptr[i].via.array.ptr;
        struct map_group *g = &m->groups[i];

        if (!unpack_is_array(&o->via.array.ptr[i], GROUP_ITEMS) ||
            !enum_decode(&items[0], MAP_GROUP_STATES_COUNT, &g->state) ||
            !unpack_uint(&items[1], UINT64_MAX, &g->version) ||
            !unpack_uint(&items[2], UINT64_MAX, &g->handoff.index) ||
            !unpack_uint(&items[3], UINT64_MAX, &g->handoff.term)) {
            return false;
        }
    }
    return true;
}

static bool table_decode(const msgpack_object *o, struct map *m)
{
    struct kv_bytes table;

    if (m->job == MAP_JOB_NONE) {
        return unpack_is_nil(o);
    }
    if (!unpack_bytes(o, &table) || table.len != TABLE_BYTES) {
        return false;
    }
    for (size_t s = 0; s < KV_SLOTS; s++) {
        m->slots[s] = kv_get_u16le(table.data + 2 * s);
    }
    return true;
}

static bool move_decode(const msgpack_object *o, struct map_move *move)
{
    const msgpack_object *items = o->via.array.ptr;
    struct kv_bytes slots;

    if (!unpack_is_array(o, MOVE_ITEMS) ||
        !unpack_uint(&items[0], UINT64_MAX, &move->id) || move->id == 0 ||
        !unpack_u16(&items[1], &move->from) || !unpack_u16(&items[2], &move->to) ||
        !enum_decode(&items[3], MAP_MOVE_PHASES_COUNT, &move->phase) ||
        !unpack_bool(&items[4], &move->is_unsettled) ||
        !unpack_bytes(&items[5], &slots) || slots.len != sizeof move->slots) {
        return unpack_is_nil(o);
    }
    memcpy(move->slots, slots.data, slots.len);
    return true;
}

bool map_sharding_decode(const msgpack_object *o, struct map *m)
{
    if (o->type != MSGPACK_OBJECT_MAP) {
        return unpack_is_nil(o);
    }
    return unpack_u32(field(o, "last_group"), UINT32_MAX, &m->last_group) &&
           m->last_group != 0 &&
           unpack_uint(field(o, "layout"), UINT64_MAX, &m->layout) &&
           unpack_bool(field(o, "added"), &m->has_added) &&
           enum_decode(field(o, "job"), MAP_JOBS_COUNT, &m->job) &&
           groups_decode(field(o, "groups"), m) && table_decode(field(o, "slots"), m) &&
           move_decode(field(o, "move"), &m->move);
}
