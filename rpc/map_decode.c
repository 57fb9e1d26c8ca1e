/* rpc/map_decode.c - the map from bytes, strictly: stored state must not be guessed.
 *
 * All three kinds of maps in it (whole, node, group) are read alike: names are looked
 * up in a list, each must come exactly once. The format decides how many of the list
 * there are: a newer one has names behind those of the older.
 */
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"
#include "rpc/scan.h"
#include "common/util/text.h"
#include "rpc/unpack.h"

/* A position in `names`, by the key; `extra` lets unknown names pass (names_count).
 * Returns KV_EPROTO for unknown or double ones. */
static int field_of(const msgpack_object *key, const char *const *names,
                    uint32_t names_count, bool extra, uint32_t *io_seen)
{
    struct kv_bytes name;
    uint32_t f = 0;

    if (!unpack_bytes(key, &name)) {
        return KV_EPROTO;
    }
    while (f < names_count && !kv_bytes_equal(kv_bytes_str(names[f]), name)) {
        f++;
    }
    if (f == names_count) {
        return extra ? (int)names_count : KV_EPROTO;
    }
    if ((*io_seen & (1u << f)) != 0) {
        return KV_EPROTO;
    }
    *io_seen |= 1u << f;
    return (int)f;
}

static bool decode_node(const msgpack_object *o, uint32_t format, struct map_node *n)
{
    static const char *const names[] = {"id",    "host",   "client",      "peer",
                                        "http",  "zone",   "incarnation", "meta",
                                        "state", "reader", "gone",        "drained"};
    uint32_t count = format == MAP_FORMAT ? 6 : format == MAP_FORMAT_MEMBERS ? 8 : 11;
    uint32_t known = count + (format == MAP_FORMAT_RESHARD); /* The last is optional. */
    uint32_t required = (1u << count) - 1;
    uint32_t seen = 0;
    uint32_t state = 0;
    bool ok = o->type == MSGPACK_OBJECT_MAP;

    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        const msgpack_object *value = &o->via.map.ptr[i].val;

        switch (field_of(&o->via.map.ptr[i].key, names, known, false, &seen)) {
        case 0:
            ok = unpack_u32(value, UINT32_MAX, &n->id);
            break;
        case 1:
            ok = unpack_name(value, 1, n->host, sizeof n->host);
            break;
        case 2:
            ok = unpack_u16(value, &n->client_port);
            break;
        case 3:
            ok = unpack_u16(value, &n->peer_port);
            break;
        case 4:
            ok = unpack_u16(value, &n->http_port);
            break;
        case 5:
            ok = unpack_name(value, 0, n->zone, sizeof n->zone);
            break;
        case 6:
            ok = unpack_uint(value, UINT64_MAX, &n->incarnation);
            break;
        case 7:
            ok = unpack_u32(value, UINT32_MAX, &n->meta);
            break;
        case 8:
            ok = unpack_u32(value, MAP_STATES_COUNT - 1, &state);
            n->state = (uint8_t)state;
            break;
        case 9:
            ok = unpack_bool(value, &n->is_reader);
            break;
        case 10:
            ok = unpack_u32(value, UINT32_MAX, &n->gone);
            break;
        case 11:
            ok = unpack_bool(value, &n->is_drained) && n->is_drained;
            break;
        default:
            ok = false;
        }
    }
    return ok && (seen & required) == required;
}

static bool decode_bootstrap_nodes(const msgpack_object *o, struct map_group *g)
{
    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > KV_REPLICAS_MAX) {
        return false;
    }
    g->bootstrap_nodes_count = (uint8_t)o->via.array.size;
    for (uint32_t i = 0; i < g->bootstrap_nodes_count; i++) {
        if (!unpack_u32(&o->via.array.ptr[i], UINT32_MAX, &g->bootstrap_nodes[i])) {
            return false;
        }
    }
    return true;
}

static bool decode_replicas(const msgpack_object *o, struct map_group *g)
{
    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > KV_REPLICAS_MAX) {
        return false;
    }
    g->replicas_count = (uint8_t)o->via.array.size;
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        const msgpack_object *pair = &o->via.array.ptr[i];

        if (!unpack_is_array(pair, 2) ||
            !unpack_u32(&pair->via.array.ptr[0], UINT32_MAX, &g->replicas[i].replica) ||
            !unpack_u32(&pair->via.array.ptr[1], UINT32_MAX, &g->replicas[i].node)) {
            return false;
        }
    }
    return true;
}

static bool decode_group(const msgpack_object *o, uint32_t format, struct map_group *g)
{
    static const char *const names[] = {"id", "w", "replicas", "founders", "since"};
    uint32_t count = format == MAP_FORMAT ? 3 : format == MAP_FORMAT_MEMBERS ? 4 : 5;
    uint32_t seen = 0;
    uint32_t w = 0;
    bool ok = o->type == MSGPACK_OBJECT_MAP;

    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        const msgpack_object *value = &o->via.map.ptr[i].val;

        switch (field_of(&o->via.map.ptr[i].key, names, count, false, &seen)) {
        case 0:
            ok = unpack_u16(value, &g->id);
            break;
        case 1:
            ok = unpack_u32(value, KV_REPLICAS_MAX, &w);
            g->w = (uint8_t)w;
            break;
        case 2:
            ok = decode_replicas(value, g);
            break;
        case 3:
            ok = decode_bootstrap_nodes(value, g);
            break;
        case 4:
            ok = unpack_uint(value, UINT64_MAX, &g->since);
            break;
        default:
            ok = false;
        }
    }
    return ok && seen == (1u << count) - 1;
}

static bool decode_nodes(const msgpack_object *o, uint32_t format, struct map *m)
{
    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > KV_NODES_MAX) {
        return false;
    }
    m->nodes_count = o->via.array.size;
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (!decode_node(&o->via.array.ptr[i], format, &m->nodes[i])) {
            return false;
        }
    }
    return true;
}

static bool decode_groups(const msgpack_object *o, uint32_t format, struct map *m)
{
    if (o->type != MSGPACK_OBJECT_ARRAY || o->via.array.size > KV_GROUPS_MAX) {
        return false;
    }
    m->groups_count = o->via.array.size;
    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (!decode_group(&o->via.array.ptr[i], format, &m->groups[i])) {
            return false;
        }
    }
    return true;
}

static bool decode_cluster(const msgpack_object *o, struct map *m)
{
    struct kv_bytes text;

    return unpack_bytes(o, &text) && text_parse_hex64(text, &m->cluster);
}

/* Returns NULL if `o` has no such key. */
static const msgpack_object *value_of(const msgpack_object *o, const char *key)
{
    for (uint32_t i = 0; o->type == MSGPACK_OBJECT_MAP && i < o->via.map.size; i++) {
        struct kv_bytes name;

        if (unpack_bytes(&o->via.map.ptr[i].key, &name) &&
            kv_bytes_equal(kv_bytes_str(key), name)) {
            return &o->via.map.ptr[i].val;
        }
    }
    return NULL;
}

/* 0, when there is no "v" or one that is no number. */
static uint32_t format_of(const msgpack_object *o)
{
    const msgpack_object *v = value_of(o, "v");
    uint32_t format = 0;

    return v != NULL && unpack_u32(v, UINT32_MAX, &format) ? format : 0;
}

static int decode_map(const msgpack_object *o, bool extra, struct map *m)
{
    static const char *const names[] = {
        "v",     "cluster", "epoch",      "vnodes",   "nodes",     "groups", "level",
        "next",  "copies",  "w",          "heal",     "last_node", "closed", "backup",
        "drill", "restore", "copies_min", "sharding", "unrestored"};
    uint32_t *const numbers[] = {&m->level, &m->next,    &m->copies,
                                 &m->w,     &m->heal_ms, &m->last_node};
    uint32_t format = format_of(o);
    static const uint8_t counts[] = {0, 6, 8, 12, 16, 17, 18}; /* By format. */
    uint32_t count = counts[KV_MIN(format, (uint32_t)MAP_FORMAT_RESHARD)];
    uint32_t known = count + (format == MAP_FORMAT_RESHARD); /* The last is optional. */
    uint32_t required = (1u << count) - 1, seen = 0;
    bool ok = format != 0;

    if (ok && format > (extra ? MAP_FORMAT : MAP_FORMAT_RESHARD)) {
        return KV_EFORMAT;
    }
    for (uint32_t i = 0; ok && i < o->via.map.size; i++) {
        const msgpack_object *value = &o->via.map.ptr[i].val;
        int field = field_of(&o->via.map.ptr[i].key, names, known, extra, &seen);

        if (extra && field == (int)known) {
            continue; /* One more key of a reply. */
        }
        switch (field) {
        case 0:
        case 17: /* It is decoded after the groups. */
            break;
        case 1:
            ok = decode_cluster(value, m);
            break;
        case 2:
            ok = unpack_uint(value, UINT64_MAX, &m->epoch);
            break;
        case 3:
            ok = unpack_u32(value, KV_VNODES_MAX, &m->vnodes);
            break;
        case 4:
            ok = decode_nodes(value, format, m);
            break;
        case 5:
            ok = decode_groups(value, format, m);
            break;
        case 12:
            ok = unpack_uint(value, UINT64_MAX, &m->closed);
            break;
        case 16:
            ok = unpack_u32(value, UINT32_MAX, &m->copies_min);
            break;
        case 18:
            ok = value->type == MSGPACK_OBJECT_BOOLEAN && value->via.boolean;
            m->is_unrestored = true;
            break;
        default:
            ok = field > 12
                     ? unpack_uint(value, UINT64_MAX, &m->notes_ms[field - 13])
                     : field > 0 && unpack_u32(value, UINT32_MAX, numbers[field - 6]);
        }
    }
    if (ok && m->level > LEVEL_NEWEST) {
        return KV_EFORMAT;
    }
    ok = ok && format == map_format_of(m->level);
    return ok && (seen & required) == required ? 0 : KV_EPROTO;
}

/* The decoder needs each of its seven keys. Only a reply may have further ones. */
static bool decode_sharding(const msgpack_object *o, bool extra, struct map *m)
{
    return (extra || o->type != MSGPACK_OBJECT_MAP || o->via.map.size == 7) &&
           map_sharding_decode(o, m);
}

static int decode_bytes(struct kv_bytes bytes, bool extra, struct arena *scratch,
                        struct map *out)
{
    struct scan_limits limits = scan_limits_response;
    struct rpc_decoder decoder;
    const msgpack_object *sharding;
    msgpack_object o;
    int rc;

    limits.is_rpc = false;
    if (scan_whole(&limits, bytes.data, bytes.len) != 0) {
        return KV_EPROTO;
    }
    rc = rpc_decoder_init(&decoder);
    if (rc != 0) {
        return rc;
    }
    map_init(out, 0);
    rc = unpack_message(&decoder, bytes, &o);
    if (rc == 0) {
        rc = decode_map(&o, extra, out);
    }
    sharding = rc == 0 ? value_of(&o, "sharding") : NULL;
    if (sharding != NULL && !decode_sharding(sharding, extra, out)) {
        rc = KV_EPROTO;
    }
    rpc_decoder_close(&decoder);
    if (rc != 0) {
        return rc;
    }
    if (map_validate(out, NULL) != 0) {
        return KV_EPROTO;
    }
    return map_derive_slots(out, scratch);
}

int map_decode(struct kv_bytes bytes, struct arena *scratch, struct map *out)
{
    return decode_bytes(bytes, false, scratch, out);
}

int map_decode_reply(struct kv_bytes result, struct arena *scratch, struct map *out)
{
    return decode_bytes(result, true, scratch, out);
}
