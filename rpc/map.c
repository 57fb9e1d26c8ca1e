/* rpc/map.c - the map's rules, its slots, and its encoding. */
#include "rpc/map.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/pack.h"
#include "rpc/slot.h"
#include "common/util/text.h"

void map_init(struct map *m, uint64_t cluster)
{
    memset(m, 0, sizeof *m);
    m->cluster = cluster;
    m->level = LEVEL_FIRST;
    m->vnodes = KV_VNODES_DEFAULT;
    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        m->slots[s] = RING_NO_GROUP;
    }
}

/* ---- rules ---- */

/* NUL-terminated within size, printable, at least `least` bytes. */
static bool map_text_ok(const char *text, size_t size, size_t least)
{
    size_t len = strnlen(text, size);

    return len < size && len >= least && text_is_name(kv_bytes(text, len), size - 1);
}

static const char *map_check_nodes(const struct map *m)
{
    if (m->nodes_count > KV_NODES_MAX) {
        return "too many nodes";
    }
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct map_node *n = &m->nodes[i];

        if (n->id == 0 || (i > 0 && n->id <= m->nodes[i - 1].id)) {
            return "node ids must be >= 1 and ascend";
        }
        if (!map_text_ok(n->host, sizeof n->host, 1)) {
            return "a node's host must be 1 to 254 printable characters";
        }
        if (!map_text_ok(n->zone, sizeof n->zone, 0)) {
            return "a node's zone must be at most 31 printable characters";
        }
        if (n->client_port == 0 || n->peer_port == 0) {
            return "a node needs a client port and a peer port";
        }
        for (uint32_t j = 0; j < i && m->level >= LEVEL_MEMBERS; j++) {
            if (m->nodes[j].meta == n->meta) {
                return "two nodes have the same replica of meta";
            }
        }
        if (m->level >= LEVEL_MEMBERS &&
            (n->incarnation == 0 || n->meta == 0 || n->meta >= m->next)) {
            return "a node needs an incarnation, and a replica of meta below next";
        }
        if (n->gone != 0 && (n->gone >= m->next || map_node_of_meta(m, n->gone) != 0)) {
            return "a lost replica's number must be below next and not in use";
        }
        if (n->state >= MAP_STATES_COUNT) {
            return "a node's state is unknown";
        }
        if (n->is_drained && m->level < LEVEL_AGE) {
            return "draining needs a higher level";
        }
    }
    return NULL;
}

static const char *map_check_bootstrap_nodes(const struct map *m,
                                             const struct map_group *g)
{
    if (g->bootstrap_nodes_count < 1 || g->bootstrap_nodes_count > KV_REPLICAS_MAX) {
        return "a group needs 1 to 7 bootstrap replicas";
    }
    for (uint32_t i = 0; i < g->bootstrap_nodes_count; i++) {
        if (g->bootstrap_nodes[i] == 0 || g->bootstrap_nodes[i] >= m->next) {
            return "a bootstrap replica's number must be >= 1 and below next";
        }
        for (uint32_t j = 0; j < i; j++) {
            if (g->bootstrap_nodes[j] == g->bootstrap_nodes[i]) {
                return "a group names a bootstrap replica twice";
            }
        }
    }
    return NULL;
}

static const char *map_check_replicas(const struct map *m, const struct map_group *g)
{
    if (g->replicas_count > KV_REPLICAS_MAX) {
        return "a group has too many replicas";
    }
    if (g->w > g->replicas_count || (g->w > 0 && g->w < g->replicas_count / 2 + 1)) {
        return "a group's w must be 0 or from the majority to the number of replicas";
    }
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        if (g->replicas[i].replica == 0 ||
            map_node_find(m, g->replicas[i].node) == NULL) {
            return "a replica needs a number and a known node";
        }
        if (m->level >= LEVEL_MEMBERS && g->replicas[i].replica >= m->next) {
            return "a replica's number must be below next";
        }
        for (uint32_t j = 0; j < i; j++) {
            if (g->replicas[j].replica == g->replicas[i].replica ||
                g->replicas[j].node == g->replicas[i].node) {
                return "a group names a replica or node twice";
            }
        }
    }
    return m->level >= LEVEL_MEMBERS ? map_check_bootstrap_nodes(m, g) : NULL;
}

static const char *map_check(const struct map *m)
{
    const char *why = map_check_nodes(m);

    if (why != NULL) {
        return why;
    }
    if (m->vnodes < 1 || m->vnodes > KV_VNODES_MAX) {
        return "vnodes out of range";
    }
    if (m->level < LEVEL_FIRST || m->level > LEVEL_NEWEST) {
        return "level out of range";
    }
    if (m->copies > KV_REPLICAS_MAX || (m->copies == 0) != (m->level < LEVEL_NODES)) {
        return "copies out of range";
    }
    if (m->last_group != 0 && m->level > LEVEL_FIRST && m->level < LEVEL_RESHARD) {
        return "resharding needs a higher level"; /* Clients' maps have no level. */
    }
    if (m->copies_min > (m->level >= LEVEL_AUTO_REPLICAS ? m->copies : 0)) {
        return "copies_min out of range";
    }
    if (m->w > m->copies || (m->w != 0 && m->w <= m->copies / 2)) {
        return "w must be 0 or from the majority to the number of copies";
    }
    if (m->groups_count > KV_GROUPS_MAX) {
        return "too many groups";
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].id >= RING_NO_GROUP ||
            (i > 0 && m->groups[i].id <= m->groups[i - 1].id)) {
            return "group ids must ascend";
        }
        why = map_check_replicas(m, &m->groups[i]);
        if (why != NULL) {
            return why;
        }
    }
    return map_sharding_check(m);
}

int map_validate(const struct map *m, const char **out_why)
{
    const char *why = map_check(m);

    if (why != NULL && out_why != NULL) {
        *out_why = why;
    }
    return why == NULL ? 0 : KV_EINVAL;
}

int map_derive_slots(struct map *m, struct arena *scratch)
{
    uint16_t *ids = arena_alloc(scratch, KV_GROUPS_MAX * sizeof *ids);
    uint32_t count = 0;

    if (ids == NULL) {
        return KV_ENOMEM;
    }
    if (m->job != MAP_JOB_NONE) {
        return 0;
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].id != MAP_GROUP_META) {
            ids[count++] = m->groups[i].id;
        }
    }
    return ring_build(ids, count, m->vnodes, scratch, m->slots);
}

/* ---- as bytes ---- */

uint32_t map_format_of(uint32_t level)
{
    return level >= LEVEL_RESHARD         ? MAP_FORMAT_RESHARD
           : level >= LEVEL_AUTO_REPLICAS ? MAP_FORMAT_AUTO_REPLICAS
           : level >= LEVEL_NOTES         ? MAP_FORMAT_NOTES
           : level >= LEVEL_NODES         ? MAP_FORMAT_NODES
           : level >= LEVEL_MEMBERS       ? MAP_FORMAT_MEMBERS
                                          : MAP_FORMAT;
}

/* Clients are not sent to a node that has not come yet, unless a group names it. */
static bool is_listed(const struct map *m, const struct map_node *n, uint32_t format)
{
    return format != MAP_FORMAT || n->state != MAP_JOINING ||
           map_node_has_replicas(m, n->id);
}

static void encode_nodes(struct buf *b, const struct map *m, uint32_t format)
{
    uint32_t keys_count = format == MAP_FORMAT           ? 6
                          : format == MAP_FORMAT_MEMBERS ? 8
                                                         : 11;
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        count += is_listed(m, &m->nodes[i], format);
    }
    pack_array(b, count);
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct map_node *n = &m->nodes[i];
        /* Released clients reject a node with a key that they do not know. */
        bool has_drained = n->is_drained && format != MAP_FORMAT;

        if (!is_listed(m, n, format)) {
            continue;
        }
        pack_map(b, keys_count + has_drained);
        pack_str(b, "id");
        pack_uint(b, n->id);
        pack_str(b, "host");
        pack_str(b, n->host);
        pack_str(b, "client");
        pack_uint(b, n->client_port);
        pack_str(b, "peer");
        pack_uint(b, n->peer_port);
        pack_str(b, "http");
        pack_uint(b, n->http_port);
        pack_str(b, "zone");
        pack_str(b, n->zone);
        if (format >= MAP_FORMAT_MEMBERS) {
            pack_str(b, "incarnation");
            pack_uint(b, n->incarnation);
            pack_str(b, "meta");
            pack_uint(b, n->meta);
        }
        if (format >= MAP_FORMAT_NODES) {
            pack_str(b, "state");
            pack_uint(b, n->state);
            pack_str(b, "reader");
            pack_bool(b, n->is_reader);
            pack_str(b, "gone");
            pack_uint(b, n->gone);
        }
        if (has_drained) {
            pack_str(b, "drained");
            pack_bool(b, true);
        }
    }
}

void map_encode_nodes(struct buf *b, const struct map *m)
{
    encode_nodes(b, m, MAP_FORMAT);
}

static void encode_group(struct buf *b, const struct map_group *g, uint32_t format)
{
    pack_map(b, format == MAP_FORMAT ? 3 : format == MAP_FORMAT_MEMBERS ? 4 : 5);
    pack_str(b, "id");
    pack_uint(b, g->id);
    pack_str(b, "w");
    pack_uint(b, g->w);
    pack_str(b, "replicas");
    pack_array(b, g->replicas_count);
    for (uint32_t r = 0; r < g->replicas_count; r++) {
        pack_array(b, 2);
        pack_uint(b, g->replicas[r].replica);
        pack_uint(b, g->replicas[r].node);
    }
    if (format >= MAP_FORMAT_MEMBERS) {
        pack_str(b, "founders");
        pack_array(b, g->bootstrap_nodes_count);
        for (uint32_t f = 0; f < g->bootstrap_nodes_count; f++) {
            pack_uint(b, g->bootstrap_nodes[f]);
        }
    }
    if (format >= MAP_FORMAT_NODES) {
        pack_str(b, "since");
        pack_uint(b, g->since);
    }
}

static void encode_groups(struct buf *b, const struct map *m, uint32_t format)
{
    pack_array(b, m->groups_count);
    for (uint32_t i = 0; i < m->groups_count; i++) {
        encode_group(b, &m->groups[i], format);
    }
}

void map_encode_groups(struct buf *b, const struct map *m)
{
    encode_groups(b, m, MAP_FORMAT);
}

static void encode_fields(struct buf *b, const struct map *m, uint32_t format)
{
    char hex[TEXT_HEX64_BYTES];

    pack_str(b, "v");
    pack_uint(b, format);
    pack_str(b, "cluster");
    pack_str(b, text_hex64(m->cluster, hex));
    pack_str(b, "epoch");
    pack_uint(b, m->epoch);
    pack_str(b, "vnodes");
    pack_uint(b, m->vnodes);
    pack_str(b, "nodes");
    encode_nodes(b, m, format);
    pack_str(b, "groups");
    encode_groups(b, m, format);
}

void map_encode_fields(struct buf *b, const struct map *m)
{
    encode_fields(b, m, MAP_FORMAT);
}

void map_encode(struct buf *b, const struct map *m)
{
    uint32_t format = map_format_of(m->level);

    pack_map(b, MAP_FIELDS_COUNT + (m->is_unrestored ? 1u : 0u) +
                    (format >= MAP_FORMAT_AUTO_REPLICAS
                         ? 8u + MAP_NOTES_COUNT + (format >= MAP_FORMAT_RESHARD)
                     : format >= MAP_FORMAT_NOTES   ? 7 + MAP_NOTES_COUNT
                     : format >= MAP_FORMAT_NODES   ? 6
                     : format >= MAP_FORMAT_MEMBERS ? 2
                                                    : 0));
    encode_fields(b, m, format);
    if (format >= MAP_FORMAT_MEMBERS) {
        pack_str(b, "level");
        pack_uint(b, m->level);
        pack_str(b, "next");
        pack_uint(b, m->next);
    }
    if (format >= MAP_FORMAT_NODES) {
        pack_str(b, "copies");
        pack_uint(b, m->copies);
        pack_str(b, "w");
        pack_uint(b, m->w);
        pack_str(b, "heal");
        pack_uint(b, m->heal_ms);
        pack_str(b, "last_node");
        pack_uint(b, m->last_node);
    }
    if (format >= MAP_FORMAT_NOTES) {
        pack_str(b, "closed");
        pack_uint(b, m->closed);
        for (uint32_t i = 0; i < MAP_NOTES_COUNT; i++) {
            pack_str(b, map_note_name((enum map_note)i));
            pack_uint(b, m->notes_ms[i]);
        }
    }
    if (format >= MAP_FORMAT_AUTO_REPLICAS) {
        pack_str(b, "copies_min");
        pack_uint(b, m->copies_min);
    }
    if (format >= MAP_FORMAT_RESHARD) {
        pack_str(b, "sharding");
        map_sharding_encode(b, m);
    }
    if (m->is_unrestored) {
        pack_str(b, "unrestored");
        pack_bool(b, true);
    }
}

/* ---- looking in ---- */

const char *map_note_name(enum map_note note)
{
    static const char *const names[MAP_NOTES_COUNT] = {"backup", "drill", "restore"};

    KV_ASSERT(note < MAP_NOTES_COUNT);
    return names[note];
}

uint16_t map_group_for_key(const struct map *m, struct kv_bytes key)
{
    return m->slots[slot_of(key)];
}

const struct map_node *map_node_find(const struct map *m, uint32_t id)
{
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (m->nodes[i].id == id) {
            return &m->nodes[i];
        }
    }
    return NULL;
}

bool map_node_is_drained(const struct map *m, uint32_t id)
{
    const struct map_node *n = map_node_find(m, id);

    return n != NULL && n->is_drained;
}

const struct map_group *map_group_find(const struct map *m, uint16_t id)
{
    uint32_t low = 0;
    uint32_t high = m->groups_count;

    if (id > 0 && id <= high && m->groups[id - 1].id == id) {
        return &m->groups[id - 1]; /* Ids ascend, mostly from 1 on without gaps. */
    }
    while (low < high) {
        uint32_t middle = (low + high) / 2;

        if (m->groups[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < m->groups_count && m->groups[low].id == id ? &m->groups[low] : NULL;
}

uint32_t map_node_of_replica(const struct map_group *g, raft_id replica)
{
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        if (g->replicas[i].replica == replica) {
            return g->replicas[i].node;
        }
    }
    return 0;
}

raft_id map_replica_on_node(const struct map_group *g, uint32_t node)
{
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        if (g->replicas[i].node == node) {
            return g->replicas[i].replica;
        }
    }
    return 0;
}

raft_id map_replica_wanted(const struct map *m, const struct map_group *g,
                           uint32_t node)
{
    raft_id replica = map_replica_on_node(g, node);
    const struct map_node *n = replica != 0 ? NULL : map_node_find(m, node);

    return n != NULL && n->is_reader && n->state == MAP_HERE ? n->meta : replica;
}

bool map_node_has_replicas(const struct map *m, uint32_t node)
{
    bool has = false;

    for (uint32_t i = 0; !has && i < m->groups_count; i++) {
        has = map_replica_on_node(&m->groups[i], node) != 0;
    }
    return has;
}

uint32_t map_node_of_meta(const struct map *m, raft_id replica)
{
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (m->nodes[i].meta == replica) {
            return m->nodes[i].id;
        }
    }
    return 0;
}
