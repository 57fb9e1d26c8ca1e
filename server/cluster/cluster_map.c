/* server/cluster/cluster_map.c - creates the first cluster map, and adopts and stores
 * later ones. */
#include "server/cluster/cluster_map.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "rpc/feature_level.h"
#include "server/apply/apply.h"
#include "server/apply/command.h"
#include "server/cluster/change.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/reconcile.h"
#include "server/group/group.h"
#include "server/legacy/old_map.h"
#include "server/peer/peers.h"
#include "server/cluster/placement.h"
#include "server/recovery/rescue.h"
#include "server/cluster/replica_gc.h"
#include "server/cluster/status_broadcast.h"
#include "server/node_parts.h"
#include "server/request/router.h"

enum {
    CLUSTER_MAP_PROPOSE_MS = 500,     /* Between proposals of the first map. */
    CLUSTER_MAP_ZONES_MS = 15 * 1000, /* Longest wait for the zones of all nodes. */
    CLUSTER_MAP_NOTE_MS = 2000,       /* Retry delay when the disk is full. */
};

struct cluster_map {
    struct buf applied;  /* Pending map from a local group, or empty. */
    struct buf received; /* Pending map from another node, or empty. */
    uint64_t applied_epoch;
    uint64_t propose_ms; /* Earliest time of the next proposal. */
    uint64_t begin_ms;   /* When this node opened the meta group. */
    bool is_new_layout;  /* The upper layers have yet to be told. */
    bool is_note_due;
    uint64_t note_ms;    /* Earliest time of the next write. */
    struct buf note;     /* Being written, unless empty. */
    uint64_t note_epoch; /* Of that map. */
    uint64_t stored_epoch;
    struct disk_job job;
};

/* ---- the provisional map ---- */

static void map_of_config(const struct node *n, uint64_t cluster, struct map *out)
{
    uint32_t i;

    map_init(out, cluster);
    out->vnodes = n->config.vnodes;
    out->nodes_count = n->config.nodes_count;
    for (i = 0; i < n->config.nodes_count; i++) {
        const struct node_address *a = &n->nodes[i]; /* Still in the same order. */
        const struct peer_hello *hello = peers_hello_get(n, a->id);
        struct map_node *node = &out->nodes[i];

        memset(node, 0, sizeof(*node));
        node->id = a->id;
        node->client_port = a->client_port;
        node->peer_port = a->peer_port;
        node->http_port = a->http_port;
        memcpy(node->host, a->host, sizeof(node->host));
        if (a->id == n->config.id) {
            memcpy(node->zone, n->config.zone, sizeof(node->zone));
        } else if (hello != NULL) {
            memcpy(node->zone, hello->zone, sizeof(node->zone));
            node->http_port = hello->http_port;
        }
    }
}

_Static_assert(sizeof(((struct map_node *)0)->host) ==
                   sizeof(((struct node_address *)0)->host),
               "host buffers have the same size");
_Static_assert(sizeof(((struct map_node *)0)->zone) ==
                   sizeof(((struct node_config *)0)->zone),
               "zone buffers have the same size");

/* ---- lifecycle ---- */

int cluster_map_new(struct node *n, uint64_t cluster, struct cluster_map **out)
{
    struct cluster_map *m = kv_mem_zalloc(sizeof(*m));

    if (m == NULL) {
        return KV_ENOMEM;
    }
    buf_init(&m->applied, COMMAND_MAP_BYTES_MAX);
    buf_init(&m->received, COMMAND_MAP_BYTES_MAX);
    buf_init(&m->note, STORE_NOTE_BYTES_MAX);
    map_of_config(n, cluster, &n->map);
    *out = m;
    return 0;
}

void cluster_map_free(struct cluster_map *m)
{
    if (m != NULL) {
        buf_close(&m->applied);
        buf_close(&m->received);
        buf_close(&m->note);
        kv_mem_free(m);
    }
}

/* ---- the note, for a start at which `meta` lags, is damaged or is absent ---- */

static void note_failed(struct node *n)
{
    n->cluster_map->is_note_due = true;
    n->cluster_map->note_ms = n->now_ms + CLUSTER_MAP_NOTE_MS;
}

static void note_done(struct node *n, struct disk_job *job)
{
    buf_close(&n->cluster_map->note);
    if (job->result == KV_ENOSPACE) {
        note_failed(n);
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    } else {
        n->cluster_map->stored_epoch = n->cluster_map->note_epoch;
        if (n->map.last_group != 0) {
            status_broadcast_now(n);
        }
    }
}

uint64_t cluster_map_stored_epoch(const struct node *n)
{
    return n->cluster_map->stored_epoch;
}

static uint64_t note_deadline_ms(const struct cluster_map *m)
{
    return m->is_note_due && m->note.len == 0 ? m->note_ms : UINT64_MAX;
}

static void note_write(struct node *n)
{
    struct cluster_map *m = n->cluster_map;

    m->is_note_due = false;
    m->note_epoch = n->map.epoch;
    buf_reset(&m->note);
    nodes_map_encode(n, &m->note);
    if (m->note.error != 0) {
        buf_close(&m->note);
        note_failed(n);
        return;
    }
    m->job = disk_note_job(n->store, CLUSTER_MAP_NOTE, buf_bytes(&m->note), note_done);
    disk_submit(n->disk, &m->job);
}

/* ---- adopting a map ---- */

/* A node reports its HTTP port in HELLO; until then the map's value is used. */
static uint16_t http_port_of(const struct node *n, const struct node_address *a,
                             const struct map_node *m)
{
    const struct peer_hello *hello;

    if (a->id == n->config.id) {
        return a->http_port;
    }
    if (m->state == MAP_JOINING) {
        return m->http_port;
    }
    hello = peers_hello_get(n, a->id);
    return hello != NULL ? hello->http_port : m->http_port;
}

/* A node may have moved since the map was made, so clients get its current address. */
static void address_renew(const struct node *n, struct map_node *m)
{
    const struct node_address *a = node_address_find(n, m->id);

    if (a != NULL) {
        snprintf(m->host, sizeof m->host, "%s", a->host);
        m->client_port = a->client_port;
        m->peer_port = a->peer_port;
        m->http_port = http_port_of(n, a, m);
    }
}

/* Decodes a map and makes it the current one, unless its epoch is not newer. */
static int map_adopt(struct node *n, struct kv_bytes encoded)
{
    struct map *fresh = kv_mem_zalloc(sizeof(*fresh));
    struct arena scratch;
    int rc;

    if (fresh == NULL) {
        return KV_ENOMEM;
    }
    arena_init(&scratch, 64 * 1024, 0);
    rc = map_decode(encoded, &scratch, fresh);
    arena_close(&scratch);
    if (rc == 0 && fresh->epoch >= bootstrap_epoch(n) &&
        (!n->map_known || fresh->epoch > n->map.epoch)) {
        /* A group may have work that waits for a feature level. */
        for (group_id id = 0; fresh->level != n->map.level && id < n->groups_end;
             id++) {
            if (n->groups[id] != NULL) {
                node_group_touch(n, id);
            }
        }
        if (n->map_known && (fresh->layout != n->map.layout ||
                             fresh->groups_count != n->map.groups_count ||
                             map_last_group(fresh) != map_last_group(&n->map))) {
            n->cluster_map->is_new_layout = true;
        }
        old_map_complete(fresh, &n->identity);
        n->map = *fresh;
        n->map.cluster = n->identity.cluster; /* A clone's log has the original's. */
        nodes_adopt(n, &n->map);
        for (uint32_t i = 0; i < n->map.nodes_count; i++) {
            address_renew(n, &n->map.nodes[i]);
        }
        n->map_known = true;
        /* A node that restarts during a restore must know of it before `meta` has a
         * leader, a rescue must know of every move that has begun, and a node that has
         * lost its state must find its peers. */
        n->cluster_map->is_note_due = true;
        node_log(n, LOG_INFO, "map epoch=%llu nodes=%u groups=%u adopted=yes",
                 (unsigned long long)n->map.epoch, n->map.nodes_count,
                 n->map.groups_count);
    }
    kv_mem_free(fresh);
    return rc;
}

void cluster_map_applied(struct node *n, struct kv_bytes encoded, uint64_t epoch)
{
    struct cluster_map *m = n->cluster_map;
    struct buf *b = &m->applied;

    if (epoch <= m->applied_epoch) {
        return; /* The group lags, or is replaying its log. */
    }
    m->applied_epoch = epoch;
    buf_reset(b);
    buf_append_bytes(b, encoded);
    if (b->error != 0) {
        node_halt(n, b->error, "out of memory for the cluster map");
    }
}

void cluster_map_received(struct node *n, struct kv_bytes encoded)
{
    struct buf *b = &n->cluster_map->received;

    buf_reset(b);
    buf_append_bytes(b, encoded);
    if (b->error != 0) {
        buf_close(b); /* The peer will send it again. */
    }
}

void cluster_map_met(struct node *n, uint32_t node)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        if (n->map.nodes[i].id == node) {
            address_renew(n, &n->map.nodes[i]);
        }
    }
}

bool cluster_map_is_current(const struct node *n)
{
    const struct group *meta = n->groups[NODE_META_GROUP];

    return n->map_known && n->cluster_map->applied.len == 0 && meta != NULL &&
           group_age_ms(meta) != RPC_AGE_UNKNOWN;
}

uint64_t cluster_map_epoch(const struct node *n)
{
    return n->map_known && !old_map_is_first_format(n->map.level) ? n->map.epoch : 0;
}

/* Halts the node and returns true if it was removed or its data directory was
 * replaced. */
static bool is_replaced(struct node *n)
{
    const struct map_node *self = map_node_find(&n->map, n->config.id);

    if (!n->map_known ||
        (self != NULL && self->incarnation == n->identity.incarnation)) {
        return false;
    }
    if (self == NULL) {
        node_halt(
            n, KV_ECLOSED,
            "node %u was removed from the cluster; its data directory can be deleted",
            n->config.id);
        return true;
    }
    node_halt(
        n, KV_ELOST,
        "node %u was replaced: the cluster uses another data directory for it, and "
        "this one is not needed",
        n->config.id);
    return true;
}

static void groups_notify(struct node *n)
{
    for (group_id id = 0; n->map.last_group != 0 && id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            group_on_reshard(n->groups[id]);
            node_group_touch(n, id);
        }
    }
    if (n->cluster_map->is_new_layout) {
        n->cluster_map->is_new_layout = false;
        n->hooks->layout_changed(n);
    }
}

bool cluster_map_flush(struct node *n)
{
    struct cluster_map *m = n->cluster_map;
    uint64_t epoch = n->map_known ? n->map.epoch : 0;
    int rc = 0;

    if (m->applied.len == 0 && m->received.len == 0) {
        return false;
    }
    if (m->applied.len > 0) {
        rc = map_adopt(n, buf_bytes(&m->applied));
    }
    if (rc == 0 && m->received.len > 0) {
        rc = map_adopt(n, buf_bytes(&m->received));
    }
    buf_close(&m->applied);
    buf_close(&m->received);
    if (rc != 0) {
        node_halt(n, rc, "cannot read the cluster map: %s", kv_err_text(rc));
        return true;
    }
    /* A node that the map rejects must not open any of its groups. */
    if (is_replaced(n)) {
        return true;
    }
    rc = node_groups_open(n, epoch == 0);
    if (rc != 0) {
        node_halt(n, rc, "cannot open a group of the cluster map: %s", kv_err_text(rc));
        return true;
    }
    if (n->map.epoch != epoch) { /* map_adopt() ignores a map that is not newer. */
        reconcile_map_changed(n);
        replica_gc_map_changed(n);
        peers_map_changed(n);
        groups_notify(n);
    }
    if (n->map_known) {
        serving_reason_clear(n, SERVING_MAP);
    }
    router_wake_all(n);
    return true;
}

/* Adopts the map in the checkpointed state of `meta`, if any. */
static int map_load(struct node *n)
{
    struct arena arena;
    struct kv_bytes encoded;
    uint64_t epoch;
    int rc;

    arena_init(&arena, 64 * 1024, 0);
    rc = apply_map_read(group_state(n->groups[NODE_META_GROUP]), &arena, &encoded,
                        &epoch);
    if (rc == 0) {
        rc = map_adopt(n, encoded);
    } else if (rc == KV_EDAMAGED) {
        struct store_damage damage = {.group = NODE_META_GROUP, .in_state = true};

        /* The snapshot that repairs the state also delivers a map. */
        group_on_damage(n->groups[NODE_META_GROUP], &damage);
        rc = 0;
    } else if (rc == KV_ENOTFOUND) {
        rc = 0;
    }
    arena_close(&arena);
    return rc;
}

/* Adopts the map in the note, if any. It may be newer than that of `meta`. */
static int note_load(struct node *n)
{
    struct kv_bytes noted;
    struct arena arena;
    int rc;

    arena_init(&arena, 64 * 1024, 0);
    rc = rescue_note_read(n->store, &arena, &noted);
    if (rc == 0 && !n->map_known) { /* Else it was read before a rebuild. */
        rc = map_adopt(n, noted);
        n->cluster_map->is_note_due = false;
        n->cluster_map->stored_epoch = n->map_known ? n->map.epoch : 0;
    } else if (rc == KV_EDAMAGED) {
        node_log(
            n, LOG_WARN,
            "node=%u damaged=note text=\"the stored cluster map is damaged; the other "
            "nodes will send it again\"",
            n->config.id);
    }
    arena_close(&arena);
    if (rc == KV_ENOTFOUND || rc == KV_EDAMAGED) {
        return 0;
    }
    return rc;
}

int cluster_map_start(struct node *n)
{
    int rc;

    n->cluster_map->begin_ms = n->now_ms;
    n->map.cluster = n->identity.cluster;
    serving_reason_set(n, SERVING_MAP);
    serving_reason_describe(
        n, SERVING_MAP,
        "for the first cluster map; a majority of the nodes must be up");
    rc = node_meta_open(n);
    if (rc != 0) {
        return rc;
    }
    rc = note_load(n);
    if (rc != 0) {
        return rc;
    }
    if (n->groups[NODE_META_GROUP] != NULL) {
        rc = map_load(n);
        if (rc != 0) {
            return rc;
        }
    }
    if (!n->map_known) {
        return 0;
    }
    if (is_replaced(n)) {
        return 0;
    }
    serving_reason_clear(n, SERVING_MAP);
    reconcile_map_changed(n);
    replica_gc_map_changed(n);
    return node_groups_open(n, true);
}

/* ---- the first map ---- */

uint32_t cluster_map_level_max(const struct node *n)
{
    uint32_t level = n->config.level_max;

    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        uint32_t id = n->config.nodes[i].id;

        if (id != n->config.id) {
            level = KV_MIN(level, peers_level(n, id));
        }
    }
    return level;
}

/* Placement depends on zones, so wait a limited time for every node to report its
 * own. */
static bool zones_known(const struct node *n)
{
    uint32_t i;

    if (n->now_ms >= n->cluster_map->begin_ms + CLUSTER_MAP_ZONES_MS) {
        return true;
    }
    for (i = 0; i < n->config.nodes_count; i++) {
        uint32_t id = n->config.nodes[i].id;

        if (id != n->config.id && !peers_was_met(n, id)) {
            return false;
        }
    }
    return true;
}

/* Without --replicas the initial id does not depend on the default replication factor.
 * The factor is chosen here instead, and the log of `meta` accepts only one first map.
 * If any initial node has --replicas, the factor is the one in the initial id. */
static bool is_factor_automatic(const struct node *n)
{
    return n->config.auto_replicas && !peers_have_fixed_replicas(n);
}

static uint32_t first_copies(const struct node *n)
{
    return is_factor_automatic(n) ? map_copies_default(n->config.nodes_count)
                                  : n->config.replicas;
}

/* A node that has stopped since the bootstrap counts with the kvd that it ran. */
static uint32_t first_level(const struct node *n)
{
    uint32_t level = n->config.level_max;

    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        uint32_t id = n->config.nodes[i].id;
        const struct peer_hello *hello = peers_hello_get(n, id);

        if (id != n->config.id) {
            level =
                KV_MIN(level, hello != NULL ? hello->level_max : (uint32_t)LEVEL_MIN);
        }
    }
    return level;
}

static int map_first(const struct node *n, struct buf *b)
{
    struct map *m = kv_mem_zalloc(sizeof(*m));
    const char *why = "";
    int rc;

    if (m == NULL) {
        return KV_ENOMEM;
    }
    map_of_config(n, n->map.cluster, m);
    m->epoch = 1;
    /* Any initial node may lead `meta`, so the setting of one of them is enough. */
    if (n->config.awaits_restore || peers_await_restore(n)) {
        m->closed = MAP_AWAITS_RESTORE;
        m->is_unrestored = true;
    }
    rc = placement_make(m, n->config.groups, first_copies(n));
    change_number_replicas(m, &n->identity);
    change_count_copies(m);
    m->level = first_level(n);
    if (is_factor_automatic(n)) {
        /* Nodes can be removed down to the same number as in older releases. */
        m->copies_min = KV_MIN(n->config.replicas, m->copies);
    }
    if (rc == 0) {
        rc = map_validate(m, &why);
    }
    if (rc == 0) {
        map_encode(b, m);
        rc = b->error;
    }
    kv_mem_free(m);
    return rc;
}

static void propose_first(struct node *n)
{
    struct command c = {.kind = COMMAND_MAP_SET, .epoch_replaced = 0, .epoch = 1};
    struct buf map;
    int rc;

    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    rc = map_first(n, &map);
    if (rc == 0) {
        c.map = buf_bytes(&map);
        node_group_touch(n, NODE_META_GROUP);
        rc = group_propose(n->groups[NODE_META_GROUP], &c);
    }
    node_log(n, LOG_INFO, "map epoch=1 groups=%u replicas=%u proposed=%s",
             n->config.groups, first_copies(n), rc == 0 ? "yes" : kv_err_name(rc));
    buf_close(&map);
}

/* Proposes the first map if this node leads `meta`, and stores the note when it is
 * due. */
void cluster_map_tick(struct node *n)
{
    struct cluster_map *m = n->cluster_map;
    struct raft_status status;

    if (n->now_ms >= note_deadline_ms(m)) {
        note_write(n);
    }
    if (n->phase != NODE_RUNNING || n->map_known || m->applied.len > 0 ||
        n->now_ms < m->propose_ms) {
        return;
    }
    m->propose_ms = n->now_ms + CLUSTER_MAP_PROPOSE_MS / 10;
    if (!node_leads(n, NODE_META_GROUP)) {
        return;
    }
    group_raft_status(n->groups[NODE_META_GROUP], &status);
    if (status.can_read && status.applied == status.commit && zones_known(n)) {
        m->propose_ms = n->now_ms + CLUSTER_MAP_PROPOSE_MS;
        propose_first(n);
    }
}

uint64_t cluster_map_deadline_ms(const struct node *n)
{
    return n->phase == NODE_RUNNING && !n->map_known ? n->cluster_map->propose_ms
                                                     : note_deadline_ms(n->cluster_map);
}
