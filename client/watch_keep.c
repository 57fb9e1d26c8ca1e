/* client/watch_keep.c - finds the nodes that may still retain the events after a
 * watch's position.
 *
 * A node that has discarded those events answers COMPACTED. The position is lost only
 * when every node with a replica has done so, because a silent or unreachable node may
 * still have the events. */
#include "client/watch_parts.h"

#include <stdio.h>

enum {
    KEEP_NAMES_MAX = 3, /* A message names this many nodes, followed by "and others". */
};

/* The candidate nodes found so far. */
struct keepers {
    struct kv_watch *watch;
    struct kv_conn *conns[KV_NODES_MAX]; /* The candidates that have a connection. */
    uint32_t conns_count;
    uint32_t count;
    char *names;
};

/* Returns true if the node has a replica of the watched keys, or if the map cannot
 * tell. */
static bool has_replica(const struct kv_watch *w, const struct map *map, uint32_t node)
{
    struct kv_bytes key = kv_bytes(w->options.key.data, w->options.key.len);
    uint32_t id = RING_NO_GROUP;
    const struct map_group *group = NULL;

    if (w->group != 0) {
        id = w->group;
    } else if (w->options.what == KV_WATCH_KEY) {
        id = map_group_for_key(map, key);
    }
    if (id < RING_NO_GROUP) {
        group = map_group_find(map, (uint16_t)id);
    }
    for (uint32_t i = 0; group != NULL && i < group->replicas_count; i++) {
        if (group->replicas[i].node == node) {
            return true;
        }
    }
    return group == NULL;
}

static bool has_refused(const struct kv_watch *w, uint32_t node)
{
    for (uint32_t i = 0; i < w->refused_count; i++) {
        if (w->refused[i] == node) {
            return true;
        }
    }
    return false;
}

bool kv_watch_refuse(struct kv_watch *w, uint32_t node)
{
    if (has_refused(w, node) || w->refused_count == KV_ARRAY_COUNT(w->refused)) {
        return false;
    }
    w->refused[w->refused_count++] = node;
    return true;
}

static void add(struct keepers *k, uint32_t node, struct kv_conn *conn,
                const char *name)
{
    size_t used = strlen(k->names);

    if (node != 0 && has_refused(k->watch, node)) {
        return;
    }
    if (conn != NULL && k->conns_count < KV_NODES_MAX) {
        k->conns[k->conns_count++] = conn;
    }
    if (k->count++ < KEEP_NAMES_MAX) {
        (void)snprintf(k->names + used, CLIENT_CAUSE_MAX - used, "%s%s",
                       used > 0 ? ", " : "", name);
    }
}

uint32_t kv_watch_keepers(struct kv_watch *w, struct kv_conn **out_next, char *names)
{
    struct kv_client *c = w->client;
    const struct map *map = c->route.map;
    struct keepers k = {.watch = w, .names = names};
    char address[ADDRESS_TEXT_BYTES];
    char name[ADDRESS_TEXT_BYTES + 32];

    names[0] = '\0';
    for (uint32_t i = 0; map != NULL && i < map->nodes_count; i++) {
        const struct map_node *node = &map->nodes[i];

        if (node->client_port != 0 && has_replica(w, map, node->id)) {
            address_print(node->host, node->client_port, address);
            (void)snprintf(name, sizeof name, "node %u (%s)", node->id, address);
            add(&k, node->id, c->route.conns[i], name);
        }
    }
    for (uint32_t i = 0; map == NULL && i < c->endpoints_count; i++) {
        add(&k, c->conns[i]->node, c->conns[i], c->conns[i]->name);
    }
    if (map == NULL && k.count == 0 && c->options.routing == KV_ROUTE_LEADER) {
        add(&k, 0, NULL, "nodes that are not known yet");
    }
    if (k.count > KEEP_NAMES_MAX) {
        size_t used = strlen(names);

        (void)snprintf(names + used, CLIENT_CAUSE_MAX - used, " and others");
    }
    *out_next = k.conns_count > 0 ? k.conns[w->turn % k.conns_count] : NULL;
    return k.count;
}
