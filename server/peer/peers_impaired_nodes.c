/* server/peer/peers_impaired_nodes.c - exchanges the reports of impaired links, and
 * decides from them which nodes are impaired.
 *
 * A node is impaired if most of the other voting nodes that report have an impaired
 * link to it. peers_impaired.c judges this node's own links. */
#include "server/cluster/cluster_map.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"

enum {
    REPORT_MS = 600, /* Until all nodes have a report, and offer tunnels accordingly. */
    REPORT_FRESH_MS = 5000,
    SETTLE_MS = 15000, /* The links of an impaired node recover within this time. */
    DEMAND_MIN = 1,    /* Bytes per second; says only that the link is failing. */
};

/* ---- reports ---- */

void impaired_report_fill(const struct node *n, struct peer_ping *io_ping)
{
    const struct peers *ps = n->peers;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        const struct peer_impairment *m = &p->impairment;
        struct peer_ping_link link = {.node = p->node};

        if (!m->is_impaired || io_ping->links_count == PEER_PING_LINKS_MAX) {
            continue;
        }
        if (impaired_is_failing(p)) {
            link.bytes_per_s = KV_MAX(m->demand.bytes_per_s, (uint32_t)DEMAND_MIN);
            link.forbids_loss = m->demand.forbids_loss;
        }
        io_ping->links[io_ping->links_count++] = link;
    }
}

void impaired_report_take(struct node *n, struct peer *p, const struct peer_ping *ping)
{
    struct peer_impairment *m = &p->impairment;

    m->reported_until_ms = n->now_ms + REPORT_FRESH_MS;
    m->reported_count = ping->links_count;
    memcpy(m->reported, ping->links, ping->links_count * sizeof ping->links[0]);
}

static bool has_fresh_report(const struct node *n, const struct peer *p)
{
    return n->now_ms < p->impairment.reported_until_ms;
}

/* Returns what `by` reports of its link to `node`, or NULL if that is not impaired. */
static const struct peer_ping_link *report_find(const struct node *n,
                                                const struct peer *by, uint32_t node)
{
    const struct peer_impairment *m = &by->impairment;

    for (uint32_t i = 0; i < m->reported_count && has_fresh_report(n, by); i++) {
        if (m->reported[i].node == node) {
            return &m->reported[i];
        }
    }
    return NULL;
}

/* As report_find(), but only for a link that is failing now. */
static const struct peer_ping_link *failure_find(const struct node *n,
                                                 const struct peer *by, uint32_t node)
{
    const struct peer_ping_link *link = report_find(n, by, node);

    return link != NULL && link->bytes_per_s >= DEMAND_MIN ? link : NULL;
}

bool impaired_demand_find(const struct node *n, const struct peer *p,
                          struct link_demand *out)
{
    const struct peers *ps = n->peers;

    for (const struct peer *by = ps->peers; by < ps->peers + ps->count; by++) {
        const struct peer_ping_link *link = failure_find(n, by, p->node);

        if (link != NULL && link->bytes_per_s > DEMAND_MIN) {
            *out = (struct link_demand){link->bytes_per_s, link->forbids_loss};
            return true;
        }
    }
    return false;
}

/* ---- nodes ---- */

static bool may_vote(const struct node *n, uint32_t node)
{
    const struct map_node *m = map_node_find(&n->map, node);

    return m != NULL && !m->is_reader;
}

/* Returns true if most of the other nodes that report have an impaired link to the
 * node. `p` is its peer, or NULL for this node. */
static bool is_reported_by_most(const struct node *n, uint32_t node,
                                const struct peer *p)
{
    const struct peers *ps = n->peers;
    uint32_t reporters = 0, impaired = 0;

    if (p != NULL && may_vote(n, n->config.id)) {
        reporters++;
        if (p->impairment.is_impaired) {
            impaired++;
        }
    }
    for (const struct peer *by = ps->peers; by < ps->peers + ps->count; by++) {
        if (by != p && has_fresh_report(n, by) && may_vote(n, by->node)) {
            reporters++;
            if (report_find(n, by, node) != NULL) {
                impaired++;
            }
        }
    }
    /* The node is on the side of its healthy links. Between two equal sites, every node
     * would otherwise be impaired. */
    return 2 * impaired > reporters + 1 || (impaired > 0 && impaired == reporters);
}

static bool knows_impaired_links(const struct node *n)
{
    const struct peers *ps = n->peers;

    for (const struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        if (p->impairment.is_impaired ||
            (p->impairment.reported_count > 0 && has_fresh_report(n, p))) {
            return true;
        }
    }
    return false;
}

static void node_judge(struct node *n, uint32_t node, struct node_impairment *io,
                       bool is_impaired)
{
    if (is_impaired && !io->is_impaired) {
        node_log(n, LOG_WARN,
                 "node=%u impaired_node=%u text=\"its links are slow or lose packets, "
                 "so other nodes lead its groups\"",
                 n->config.id, node);
    } else if (!is_impaired && io->is_impaired) {
        node_log(n, LOG_INFO, "node=%u recovered_node=%u", n->config.id, node);
    }
    io->is_impaired = is_impaired;
    if (is_impaired) {
        io->settled_ms = n->now_ms + SETTLE_MS;
    }
}

void impaired_look(struct node *n)
{
    struct peers *ps = n->peers;
    bool is_any;

    /* A test needs a map at both ends, because the answer to its HELLO is one. */
    if (n->phase != NODE_RUNNING || serving_forbids(n, SERVING_RAFT) || !n->map_known) {
        return;
    }
    is_any = knows_impaired_links(n);
    for (struct peer *p = ps->peers; p < ps->peers + ps->count; p++) {
        struct peer_impairment *m = &p->impairment;

        if (p->node != 0 && (is_any || m->purpose != PEER_TEST_IDLE ||
                             !link_history_is_clean(&p->probes.history))) {
            impaired_link_look(n, p);
        }
        is_any = is_any || m->is_impaired;
        m->is_reported = is_any && report_find(n, p, n->config.id) != NULL;
        if (!impaired_path(p)) {
            m->healthy_ms = n->now_ms;
            m->has_failed_test = false;
        }
        node_judge(n, p->node, &m->node, is_any && is_reported_by_most(n, p->node, p));
    }
    node_judge(n, n->config.id, &ps->own_impairment,
               is_any && is_reported_by_most(n, n->config.id, NULL));
    ps->knows_impaired_links = is_any;
}

/* ---- looking in ---- */

/* A node that is far from all others finds no fault in its own measurements. */
static bool either_finds_failing(const struct node *n, const struct peer *p)
{
    return impaired_is_failing(p) || failure_find(n, p, n->config.id) != NULL;
}

bool peers_link_is_failing(const struct node *n, uint32_t node)
{
    struct peers *ps = n->peers;
    const struct peer *p = peers_find(ps, node);

    if (node != n->config.id) {
        return p != NULL && either_finds_failing(n, p);
    }
    /* The figures of a link to a stopped node do not change. */
    for (p = ps->peers; p < ps->peers + ps->count; p++) {
        if (impaired_path(p) && either_finds_failing(n, p) &&
            path_silent_ms(n, p) < PEERS_SILENT_MS_MAX) {
            return true;
        }
    }
    return false;
}

bool impaired_needs_tunnel(const struct node *n, const struct peer *p)
{
    const struct peers *ps = n->peers;
    const struct peer *via;

    /* Every path to an impaired node is as bad as this one. */
    if (!ps->knows_impaired_links || p->up_since_ms == 0 ||
        n->now_ms <
            KV_MAX(p->impairment.node.settled_ms, ps->own_impairment.settled_ms)) {
        return false;
    }
    if (!p->link->is_indirect) {
        return impaired_path(p) && either_finds_failing(n, p) &&
               n->now_ms >= p->impairment.healthy_ms + REPORT_MS;
    }
    via = peers_find(n->peers, p->link->via);
    return via != NULL && (impaired_path(via) || report_find(n, via, p->node) != NULL);
}

bool peers_knows_impaired_links(const struct node *n)
{
    return n->peers->knows_impaired_links;
}

bool peers_node_is_impaired(const struct node *n, uint32_t node)
{
    const struct peer *p;

    if (node == n->config.id) {
        return n->peers->own_impairment.is_impaired;
    }
    p = peers_find(n->peers, node);
    return p != NULL && p->impairment.node.is_impaired;
}

bool peers_is_slow(const struct node *n, uint32_t node)
{
    const struct peer *p;

    if (!n->peers->knows_impaired_links) {
        return false;
    }
    p = peers_find(n->peers, node);
    return p != NULL &&
           (p->impairment.node.is_impaired || (path_is_direct(p) && impaired_path(p)));
}
