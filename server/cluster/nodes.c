/* server/cluster/nodes.c - maintains the node table from flags, maps and HELLO
 * frames. */
#include "server/cluster/nodes.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/util/address.h"
#include "rpc/feature_level.h"
#include "server/cluster/hash_check.h"
#include "server/peer/peers.h"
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

static void host_set(struct node_address *a, const char *host)
{
    (void)snprintf(a->host, sizeof a->host, "%s", address_without_wildcard(host));
}

/* The node's entry in --initial-cluster or --join, or NULL. */
static const struct node_address *in_flags(const struct node *n, uint32_t node)
{
    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        if (n->config.nodes[i].id == node) {
            return &n->config.nodes[i];
        }
    }
    return NULL;
}

void nodes_init(struct node *n)
{
    n->nodes_end = n->config.nodes_count;
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        const struct node_address *a = &n->config.nodes[i];
        bool is_advertised = a->id == n->config.id && n->config.advertise[0] != '\0';

        n->nodes[i] = *a;
        host_set(&n->nodes[i], is_advertised ? n->config.advertise : a->host);
    }
}

static struct node_address address_of(const struct map_node *m)
{
    struct node_address a = {.id = m->id,
                             .client_port = m->client_port,
                             .peer_port = m->peer_port,
                             .http_port = m->http_port};

    host_set(&a, m->host);
    return a;
}

static bool is_same_peer_address(const struct node_address *a,
                                 const struct node_address *b)
{
    return a->peer_port == b->peer_port && strcmp(a->host, b->host) == 0;
}

static bool is_same_address(const struct node_address *a, const struct node_address *b)
{
    return a->client_port == b->client_port && is_same_peer_address(a, b);
}

/* The ports of this node are those that it listens on; nodes.h explains the host. */
static void own_host_choose(struct node *n, uint32_t at, const struct map *map)
{
    const struct node_address *own = in_flags(n, n->config.id);

    if (own == NULL || n->config.advertise[0] != '\0') {
        return;
    }
    if ((n->config.join != 0 && !n->advertises_listen) ||
        (address_is_wildcard(own->host) && map->nodes_count > 1)) {
        host_set(&n->nodes[at], n->routes[at].mapped.host);
    } else {
        host_set(&n->nodes[at], own->host);
    }
}

static bool is_forbidden(const struct node *n, uint32_t at,
                         const struct node_address *a)
{
    return n->is_detached && n->routes[at].stored.id != 0 &&
           is_same_peer_address(a, &n->routes[at].stored);
}

/* Returns true if the map's address of another node replaces the one in use. */
static bool map_counts(const struct node *n, uint32_t at, const struct map_node *m)
{
    const struct node_address mapped = address_of(m);

    if (is_forbidden(n, at, &mapped)) {
        return false;
    }
    if (n->routes[at].met == m->incarnation) {
        return !peers_is_up(n, m->id); /* It may have moved again. */
    }
    return n->config.join != 0 || in_flags(n, m->id) == NULL || m->meta != m->id;
}

static void node_add(struct node *n, const struct map_node *m)
{
    uint32_t at = 0;

    while (at < n->nodes_end && n->nodes[at].id != 0) {
        at++;
    }
    if (at == KV_NODES_MAX) {
        return; /* change_ask_add() enforces this limit. */
    }
    n->nodes_end = KV_MAX(n->nodes_end, at + 1);
    n->nodes[at] = address_of(m);
    n->routes[at] = (struct node_route){.mapped = n->nodes[at],
                                        .is_joining = m->state == MAP_JOINING};
    hash_check_node_new(n, at);
    peers_node_new(n, m->id);
    node_log(n, LOG_INFO, "node=%u peer=%u is=new host=%s port=%u", n->config.id, m->id,
             m->host, m->peer_port);
}

/* Returns true if the flags list peers, and the map has none of their addresses. */
static bool flags_are_foreign(const struct node *n, const struct map *map)
{
    const struct node_config *c = &n->config;

    for (uint32_t i = 0; i < c->nodes_count + c->contacts_count; i++) {
        const struct node_address *a =
            i < c->nodes_count ? &c->nodes[i] : &c->contacts[i - c->nodes_count];

        for (uint32_t k = 0; a->id != c->id && k < map->nodes_count; k++) {
            const struct node_address mapped = address_of(&map->nodes[k]);

            if (is_same_peer_address(a, &mapped)) {
                return false;
            }
        }
    }
    return c->nodes_count + c->contacts_count > 1;
}

/* Until a node has been reached, every map comes from this node's own disk. */
static void stored_adopt(struct node *n, const struct map *map)
{
    uint32_t own = node_position(n, n->config.id);
    bool was_detached = n->is_detached;

    for (uint32_t i = 0; i < n->nodes_end; i++) {
        if (n->routes[i].met != 0) {
            return;
        }
    }
    n->is_detached = n->phase != NODE_FORMING && n->routes[own].mapped.id != 0 &&
                     !is_same_peer_address(&n->nodes[own], &n->routes[own].mapped) &&
                     flags_are_foreign(n, map);
    for (uint32_t i = 0; i < n->nodes_end; i++) {
        const struct node_address *flag = in_flags(n, n->nodes[i].id);

        n->routes[i].stored = n->routes[i].mapped;
        if (i != own && flag != NULL && is_forbidden(n, i, &n->nodes[i])) {
            n->nodes[i] = *flag;
        }
    }
    if (n->is_detached && !was_detached) {
        node_log(
            n, LOG_WARN,
            "node=%u stored_addresses=ignored why=\"this node and all peers in its "
            "flags have new addresses, so the cluster was moved or copied\" "
            "next=\"if it is a copy, stop it and run kvd --clone NAME on each "
            "node\"",
            n->config.id);
    }
}

void nodes_adopt(struct node *n, const struct map *map)
{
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
            continue;
        }
        if (n->routes[at].is_joining && m->state == MAP_HERE) {
            n->routes[at].admitted_ms = n->now_ms;
        }
        n->routes[at].is_joining = m->state == MAP_JOINING;
        n->routes[at].mapped = address_of(m);
        if (m->id == n->config.id) {
            own_host_choose(n, at, map);
        } else if (map_counts(n, at, m)) {
            n->nodes[at] = n->routes[at].mapped;
        }
    }
    stored_adopt(n, map);
}

const struct node_address *node_address_dial(const struct node *n, uint32_t node,
                                             uint32_t failures)
{
    uint32_t at = node_position(n, node), count = 0;
    const struct node_address *known[4], *distinct[4], *flagged = in_flags(n, node);

    KV_ASSERT(at != UINT32_MAX);
    known[0] = &n->routes[at].hint;
    known[1] = &n->nodes[at];
    known[2] = flagged != NULL ? flagged : known[1];
    known[3] = &n->routes[at].mapped;
    for (size_t i = 0; i < KV_ARRAY_COUNT(known); i++) {
        bool is_new = known[i]->id == node && !is_forbidden(n, at, known[i]);

        for (uint32_t k = 0; is_new && k < count; k++) {
            is_new = !is_same_peer_address(known[i], distinct[k]);
        }
        if (is_new) {
            distinct[count++] = known[i];
        }
    }
    return count == 0 ? NULL : distinct[failures % count];
}

void nodes_met(struct node *n, uint32_t node, uint64_t incarnation,
               const struct peer_hello *hello, const struct node_address *dialed)
{
    uint32_t at = node_position(n, node);
    struct node_address *a = &n->nodes[at];

    if (!address_is_wildcard(hello->host)) { /* Older releases send wildcards. */
        host_set(a, hello->host);
    }
    a->client_port = hello->client_port;
    a->peer_port = hello->peer_port;
    n->routes[at].met = incarnation;
    /* The advertised address may be unreachable from here, as through a tunnel. */
    if (dialed != NULL && !is_same_peer_address(dialed, a)) {
        n->routes[at].hint = *dialed;
    } else {
        n->routes[at].hint = (struct node_address){0};
    }
}

void nodes_hint(struct node *n, const struct map *map, uint32_t from,
                const struct node_address *contact)
{
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        uint32_t id = map->nodes[i].id, at = node_position(n, id);
        struct node_address hint = id == from ? *contact : address_of(&map->nodes[i]);

        if (at != UINT32_MAX && id != n->config.id && !peers_is_up(n, id) &&
            !is_same_peer_address(&hint, &n->nodes[at])) {
            hint.id = id;
            n->routes[at].hint = hint;
        }
    }
}

void nodes_map_encode(const struct node *n, struct buf *out)
{
    struct map *map = kv_mem_zalloc(sizeof *map);

    if (map == NULL) {
        out->error = KV_ENOMEM;
        return;
    }
    *map = n->map;
    for (struct map_node *m = map->nodes; m < map->nodes + map->nodes_count; m++) {
        uint32_t at = node_position(n, m->id);

        if (at != UINT32_MAX && n->routes[at].mapped.id != 0) {
            const struct node_address *a = &n->routes[at].mapped;

            (void)snprintf(m->host, sizeof m->host, "%s", a->host);
            m->client_port = a->client_port;
            m->peer_port = a->peer_port;
            m->http_port = a->http_port;
        }
    }
    map_encode(out, map);
    kv_mem_free(map);
}

bool nodes_has_moved(const struct node *n, uint32_t node)
{
    uint32_t at = node_position(n, node);

    return at != UINT32_MAX && n->routes[at].mapped.id != 0 &&
           (node == n->config.id || (n->routes[at].met != 0 && peers_is_up(n, node))) &&
           !is_same_address(&n->nodes[at], &n->routes[at].mapped);
}
