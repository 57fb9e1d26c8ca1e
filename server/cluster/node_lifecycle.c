/* server/cluster/node_lifecycle.c - proposes the next map when a node joins, leaves or
 * moves. */
#include "server/cluster/node_lifecycle.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/change.h"
#include "server/cluster/heal.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "server/cluster/placement.h"

enum {
    NODE_LIFECYCLE_POLL_MS = 200,
    /* After this time a proposed map is presumed lost. */
    NODE_LIFECYCLE_RETRY_MS = 2000,
};

struct node_lifecycle {
    uint64_t poll_ms; /* Time of the next poll. */
};

NODE_SERVICE_STATE(node_lifecycle);

/* The node's map already has the advertised addresses (cluster_map.c), so any next map
 * stores them. */
static bool has_address_change(const struct node *n)
{
    for (uint32_t i = 0; n->map_known && i < n->map.nodes_count; i++) {
        if (nodes_has_moved(n, n->map.nodes[i].id)) {
            return true;
        }
    }
    return false;
}

/* Returns the zone that a running member has set in place of the map's, or NULL. */
static const char *zone_changed(const struct node *n, const struct map_node *m)
{
    const struct peer_hello *hello = NULL;
    const char *zone = "";

    if (peers_is_up(n, m->id)) {
        hello = peers_hello_get(n, m->id);
    }
    if (m->id == n->config.id) {
        zone = n->config.zone;
    } else if (hello != NULL) {
        zone = hello->zone;
    }
    if (m->state != MAP_HERE || zone[0] == '\0' || strcmp(zone, m->zone) == 0) {
        return NULL;
    }
    return zone;
}

/* Stores the changed zones in *m, and returns true if there are any. It waits while a
 * node is down, to which a replica might move. */
static bool zones_change(const struct node *n, struct map *m)
{
    bool is_changed = false;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (map_node_holds(&m->nodes[i]) &&
            peers_silent_ms(n, m->nodes[i].id) >= STATUS_BROADCAST_FRESH_MS) {
            return false;
        }
    }
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const char *zone = zone_changed(n, &m->nodes[i]);

        if (zone != NULL) {
            memcpy(m->nodes[i].zone, zone, sizeof m->nodes[i].zone);
            is_changed = true;
        }
    }
    if (is_changed) {
        placement_spread_zones(m);
    }
    return is_changed;
}

/* Returns true if this node leads `meta` and may have to change a node's state, store
 * an address or a zone, or raise the replication factor. */
static bool is_waiting(const struct node *n)
{
    bool waiting = n->map_known && n->map.heal_ms != 0;
    uint32_t holders = 0;

    if (!node_leads(n, NODE_META_GROUP)) {
        return false;
    }
    for (uint32_t i = 0; n->map_known && i < n->map.nodes_count; i++) {
        waiting = waiting || n->map.nodes[i].state != MAP_HERE ||
                  zone_changed(n, &n->map.nodes[i]) != NULL;
        if (map_node_holds(&n->map.nodes[i])) {
            holders++;
        }
    }
    waiting = waiting || map_copies_for(&n->map, holders) > n->map.copies;
    return waiting || has_address_change(n);
}

/* Returns true if all groups match the map, and so do not need the leaving nodes. */
static bool all_have_followed(const struct node *n)
{
    bool all = reconcile_is_confirmed(n, NODE_META_GROUP);

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        all = all && reconcile_is_confirmed(n, n->map.groups[i].id);
    }
    return all;
}

/* Raises an automatic replication factor in *m to what its nodes allow. It waits while
 * a node is down, whose new replicas could not be created, and while a group has a W
 * above the majority, which a new factor would reset. `admitted` is a node that *m
 * admits, or 0. Returns true if *m was changed. */
static bool factor_raise(const struct node *n, struct map *m, uint32_t admitted)
{
    uint32_t holders = 0;

    for (const struct map_node *node = m->nodes; node < m->nodes + m->nodes_count;
         node++) {
        if (!map_node_holds(node)) {
            continue;
        }
        if (node->id != admitted &&
            peers_silent_ms(n, node->id) >= STATUS_BROADCAST_FRESH_MS) {
            return false;
        }
        holders++;
    }
    if (map_copies_for(m, holders) <= m->copies) {
        return false;
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        struct peer_status_group g;

        (void)status_broadcast_of_group(n, m->groups[i].id, &g);
        if (g.voters_count == 0 || g.w > g.voters_count / 2 + 1) {
            return false;
        }
    }
    (void)change_copies(m, map_copies_for(m, holders), 0, 0);
    return true;
}

/* Applies the first pending change to *m. Returns false if there is none. */
static bool next_make(const struct node *n, struct map *m)
{
    bool is_healing = false;
    uint32_t missed = 0;

    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        const struct map_node *node = &n->map.nodes[i];
        const struct peer_hello *hello = NULL;

        if (node->state == MAP_JOINING) {
            hello = peers_joining(n, node->id, node->incarnation);
        }

        /* A release below the cluster's feature level is not admitted. */
        if (hello != NULL && hello->level_max >= n->map.level) {
            m->nodes[i].client_port = hello->client_port;
            m->nodes[i].peer_port = hello->peer_port;
            m->nodes[i].http_port = hello->http_port;
            memcpy(m->nodes[i].zone, hello->zone, sizeof hello->zone);
            (void)change_admit(m, node->id, peers_blank(n, node->id));
            (void)factor_raise(n, m, node->id);
            return true;
        }
        if (node->state == MAP_LEAVING && all_have_followed(n)) {
            change_forget(m, node->id);
            return true;
        }
        if (node->state == MAP_AWAY && heal_is_back(n, node->id)) {
            (void)change_state(m, node->id, MAP_HERE);
            return true;
        }
        is_healing = is_healing || (node->state == MAP_AWAY && !all_have_followed(n));
    }
    if (!is_healing) { /* One node at a time. */
        missed = heal_next(n);
    }
    if (missed != 0) {
        (void)change_state(m, missed, MAP_AWAY);
        return true;
    }
    if (factor_raise(n, m, 0)) {
        return true;
    }
    return zones_change(n, m);
}

void node_lifecycle_tick(struct node *n)
{
    struct node_lifecycle *r = n->node_lifecycle;
    struct map *m;

    if (n->phase != NODE_RUNNING || n->now_ms < r->poll_ms || !is_waiting(n)) {
        return;
    }
    r->poll_ms = n->now_ms + NODE_LIFECYCLE_POLL_MS;
    if (!change_is_possible(n)) {
        return;
    }
    m = kv_mem_zalloc(sizeof *m);
    if (m == NULL) {
        return;
    }
    *m = n->map;
    if (next_make(n, m) || has_address_change(n)) {
        change_propose(n, m);
        r->poll_ms = n->now_ms + NODE_LIFECYCLE_RETRY_MS;
    }
    kv_mem_free(m);
}

uint64_t node_lifecycle_deadline_ms(const struct node *n)
{
    if (n->phase != NODE_RUNNING || !is_waiting(n)) {
        return UINT64_MAX;
    }
    return n->node_lifecycle->poll_ms;
}
