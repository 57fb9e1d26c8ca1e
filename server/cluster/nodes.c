/* server/cluster/nodes.c - places for nodes, as flags and map name them. */
#include "server/cluster/nodes.h"

#include "rpc/level.h"
#include "server/cluster/agree.h"
#include "server/cluster/peers.h"
#include "server/node_parts.h"

uint32_t node_position(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; node != 0 && i < n->nodes_end; i++) {
        if (n->nodes[i].id == node) {
            return i;
        }
    }
    return UINT32_MAX;
}

const struct node_address *node_address_find(const struct node *n, uint32_t node)
{
    uint32_t at = node_position(n, node);

    return at == UINT32_MAX ? NULL : &n->nodes[at];
}

void nodes_init(struct node *n)
{
    memcpy(n->nodes, n->config.nodes, n->config.nodes_count * sizeof n->nodes[0]);
    n->nodes_end = n->config.nodes_count;
}

_Static_assert(sizeof(((struct map_node *)0)->host) ==
                   sizeof(((struct node_address *)0)->host),
               "a host is copied whole");

/* What --initial-cluster says of a node; NULL: nothing. The flags of a node that joined
 * name only whom it asked. */
static const struct node_address *in_flags(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; n->config.join == 0 && i < n->config.nodes_count; i++) {
        if (n->config.nodes[i].id == node) {
            return &n->config.nodes[i];
        }
    }
    return NULL;
}

/* A cluster may have moved since its map was made: then the flags know better. But a
 * founder's id may have gone to another machine: then the map does. */
static bool flags_count(const struct node *n, uint32_t at, const struct map_node *m)
{
    return in_flags(n, m->id) != NULL && (m->id == n->config.id || m->meta == m->id ||
                                          m->incarnation == n->nodes_met[at]);
}

static void address_take(struct node_address *to, const struct map_node *m)
{
    to->id = m->id;
    to->client_port = m->client_port;
    to->peer_port = m->peer_port;
    to->http_port = m->http_port;
    memcpy(to->host, m->host, sizeof m->host);
}

static void node_add(struct node *n, const struct map_node *m)
{
    uint32_t at = 0;

    while (at < n->nodes_end && n->nodes[at].id != 0) {
        at++;
    }
    if (at == KV_NODES_MAX) {
        return; /* change.c lets no more in. */
    }
    n->nodes_end = KV_MAX(n->nodes_end, at + 1);
    n->nodes[at] = (struct node_address){0};
    address_take(&n->nodes[at], m);
    agree_node_new(n, at);
    peers_node_new(n, m->id);
    node_log(n, LOG_INFO, "node=%u peer=%u is=new host=%s port=%u", n->config.id, m->id,
             m->host, m->peer_port);
}

void nodes_adopt(struct node *n, const struct map *map)
{
    if (map->level < LEVEL_NODES) {
        return;
    }
    for (uint32_t i = 0; n->phase != NODE_FORMING && i < n->nodes_end; i++) {
        uint32_t id = n->nodes[i].id;

        if (id != 0 && id != n->config.id && map_node_find(map, id) == NULL) {
            node_log(n, LOG_INFO, "node=%u peer=%u is=gone", n->config.id, id);
            peers_node_gone(n, id);
            n->nodes[i].id = 0;
        }
    }
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *m = &map->nodes[i];
        uint32_t at = node_position(n, m->id);

        if (at == UINT32_MAX) {
            node_add(n, m);
        } else if (m->id == n->config.id && n->config.join != 0) {
            /* Its ports are what it listens on: the map learns them from it. */
            memcpy(n->nodes[at].host, m->host, sizeof m->host);
        } else if (!flags_count(n, at, m)) {
            address_take(&n->nodes[at], m);
        }
    }
}

const struct node_address *node_address_dial(const struct node *n, uint32_t node,
                                             uint32_t failures)
{
    const struct node_address *flags = in_flags(n, node);

    return flags != NULL && failures % 2 == 1 ? flags : node_address_find(n, node);
}

void nodes_met(struct node *n, uint32_t node, uint64_t incarnation,
               const struct peer_hello *hello)
{
    const struct node_address *flags = in_flags(n, node);
    uint32_t at = node_position(n, node);

    if (flags != NULL && strcmp(flags->host, hello->host) == 0 &&
        flags->client_port == hello->client_port &&
        flags->peer_port == hello->peer_port) {
        n->nodes[at] = *flags;
        n->nodes_met[at] = incarnation;
    }
}
