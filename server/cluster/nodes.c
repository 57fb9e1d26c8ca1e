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

/* A cluster may have moved since its map was made: then the flags know better. Those of
 * a node that joined name only whom it asked. */
static bool is_in_flags(const struct node *n, uint32_t node)
{
    bool is = false;

    for (uint32_t i = 0; n->config.join == 0 && i < n->config.nodes_count; i++) {
        is = is || n->config.nodes[i].id == node;
    }
    return is;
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
        } else if (!is_in_flags(n, m->id)) {
            address_take(&n->nodes[at], m);
        }
    }
}
