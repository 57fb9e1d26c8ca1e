/* rpc/admin/health_links.c - health checks of partitions, links and impaired nodes. */
#include "rpc/admin/health_internal.h"

static struct health_list list_of(const struct checker *j, uint64_t set)
{
    struct health_list list = {0};
    uint32_t ids[KV_NODES_MAX];
    uint32_t count = reach_ids(j->r, set, ids);

    for (uint32_t i = 0; i < count; i++) {
        health_list_add(&list, ids[i]);
    }
    return list;
}

static bool has_slow_lookups(const struct diag_report *r)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].diag.lookup_ms > 0) {
            return true;
        }
    }
    return false;
}

static const char *network_advice(const struct checker *j)
{
    if (j->out->reach.partitioned != 0) {
        return "end the test partition";
    }
    if (has_slow_lookups(j->r)) {
        return "check the name servers first";
    }
    return "check the network and firewalls between their peer ports";
}

static uint64_t via_of(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *p = diag_peer_find(&a->diag, b->id);

    return p != NULL ? p->via : 0;
}

static const char *via_text(struct checker *j, const struct diag_node *a,
                            const struct diag_node *b)
{
    uint64_t via = KV_MAX(via_of(a, b), via_of(b, a));

    if (via == 0) {
        return "a third node";
    }
    return health_text(j, "node %" PRIu64, via);
}

/* ---- impaired nodes and links ---- */

/* The worst figures of some links, as measured at either end. */
struct figures {
    uint64_t delay_ms, loss_permille;
};

static void figures_add(struct figures *f, const struct diag_node *a,
                        const struct diag_node *b)
{
    const struct diag_peer *ends[] = {diag_peer_find(&a->diag, b->id),
                                      diag_peer_find(&b->diag, a->id)};

    for (size_t i = 0; i < KV_ARRAY_COUNT(ends); i++) {
        if (ends[i] != NULL) {
            f->delay_ms = KV_MAX(f->delay_ms, ends[i]->delay_ms);
            f->loss_permille = KV_MAX(f->loss_permille, ends[i]->loss_permille);
        }
    }
}

static const char *figures_text(struct checker *j, struct figures f)
{
    return health_text(j,
                       "delay %" PRIu64 " ms, packet loss %" PRIu64 ".%" PRIu64 " %%",
                       f.delay_ms, f.loss_permille / 10, f.loss_permille % 10);
}

static void of_impaired_node(struct checker *j, const struct diag_node *n)
{
    struct figures worst = {0};

    if (!health_is_impaired(j, n) || n->id == j->without) {
        return;
    }
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        figures_add(&worst, n, &j->r->nodes[i]);
    }
    health_add(j, (struct topic){HEALTH_WARN, "node-impaired", n->id},
               health_text(j,
                           "check the network of %s for packet loss, bandwidth and "
                           "MTU; before you stop it: kvctl check --without %" PRIu64,
                           text_or_empty(n->host), n->id),
               "node %" PRIu64 " is impaired: its links are slow or lossy (%s)", n->id,
               figures_text(j, worst));
}

static void of_impaired_link(struct checker *j, const struct diag_node *a,
                             const struct diag_node *b)
{
    struct figures worst = {0};
    const char *detour = "";

    if (a->id == j->without || b->id == j->without) {
        return;
    }
    figures_add(&worst, a, b);
    if (diag_link_is_indirect(a, b)) {
        detour = health_text(j, "; they communicate through %s", via_text(j, a, b));
    }
    health_add(j, (struct topic){HEALTH_WARN, "link-impaired", a->id},
               health_text(j,
                           "check the network between %s and %s for packet loss, "
                           "bandwidth and MTU",
                           text_or_empty(a->host), text_or_empty(b->host)),
               "the link between nodes %" PRIu64 " and %" PRIu64 " is impaired (%s)%s",
               a->id, b->id, figures_text(j, worst), detour);
}

/* ---- indirect and broken links ---- */

/* Reports the impaired and indirect links from node `i` to the nodes after it. */
static void of_weak_links(struct checker *j, uint32_t i)
{
    const struct reach *reach = &j->out->reach;

    for (uint32_t k = i + 1; k < reach->count; k++) {
        const struct diag_node *a = &j->r->nodes[i], *b = &j->r->nodes[k];

        if (reach->nodes[i].is_impaired || reach->nodes[k].is_impaired) {
            continue; /* The node's finding covers all its links. */
        }
        if ((reach->nodes[i].impaired >> k & 1) != 0) {
            of_impaired_link(j, a, b);
        } else if (diag_link_is_indirect(a, b)) {
            health_add(j, (struct topic){HEALTH_WARN, "link-indirect", a->id},
                       network_advice(j),
                       "nodes %" PRIu64 " and %" PRIu64
                       " have lost their direct link, and communicate through %s",
                       a->id, b->id, via_text(j, a, b));
        }
    }
}

/* Returns true if `a` reports that its link to `b` is down. Unless a node is cut off, a
 * short silence needs no action. */
static bool misses(const struct checker *j, const struct diag_node *a,
                   const struct diag_node *b)
{
    const struct diag_peer *p = diag_peer_find(&a->diag, b->id);

    return p != NULL && !diag_peer_is_up(p) &&
           diag_is_waiting(&a->diag) == diag_is_waiting(&b->diag) &&
           (j->is_strict || p->silent_ms >= HEALTH_SILENT_MS);
}

/* Each link is reported by an end that is cut off, or by the first that misses it. */
static bool reports_link(const struct checker *j, uint32_t i, uint32_t k)
{
    const struct reach *reach = &j->out->reach;
    const struct diag_node *a = &j->r->nodes[i], *b = &j->r->nodes[k];

    if (reach->nodes[i].state == REACH_CUT_OFF) {
        return (reach->nodes[i].broken >> k & 1) != 0;
    }
    if (reach->nodes[i].is_impaired || reach->nodes[k].is_impaired) {
        return false;
    }
    return reach->nodes[k].state < REACH_CUT_OFF && misses(j, a, b) &&
           (k > i || !misses(j, b, a));
}

static const char *trouble_of(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *p = diag_peer_find(&a->diag, b->id);

    return p != NULL ? text_or_empty(p->trouble) : "";
}

static void of_broken_links(struct checker *j, uint32_t i)
{
    const struct diag_node *a = &j->r->nodes[i];
    struct health_list others = {0};
    const char *trouble = "", *verb = "cannot reach", *advice = network_advice(j);

    for (uint32_t k = 0; k < j->out->reach.count; k++) {
        const struct diag_node *b = &j->r->nodes[k];

        if (!reports_link(j, i, k)) {
            continue;
        }
        health_list_add(&others, b->id);
        if (trouble[0] == '\0') {
            trouble = trouble_of(a, b);
        }
        if (trouble[0] == '\0') {
            trouble = trouble_of(b, a);
        }
    }
    if (others.count == 0) {
        return;
    }
    if (j->out->reach.nodes[i].state == REACH_CUT_OFF) {
        verb = "is cut off from";
    }
    if (trouble[0] != '\0') {
        advice = "check the logs of both nodes";
        trouble = health_text(j, ": %s", trouble);
    }
    health_add(j, (struct topic){HEALTH_WARN, "link-down", a->id}, advice,
               "node %" PRIu64 " %s %s, which %s running%s", a->id, verb,
               health_nodes(j, &others), others.count == 1 ? "is" : "are", trouble);
}

void health_of_links(struct checker *j)
{
    const struct reach *reach = &j->out->reach;
    struct health_list running = list_of(j, reach->running);
    struct health_list partitioned = list_of(j, reach->partitioned);
    uint32_t asked = 0;

    if (reach->is_minority && !j->has_waiting && running.count > 0) {
        const char *advice =
            "check the network first, and the status page of another node";

        if (reach->partitioned != 0) {
            advice = network_advice(j);
        }
        health_add(j, (struct topic){HEALTH_BAD, "minority", health_list_one(&running)},
                   advice,
                   "%s %s cut off from the majority, or the other nodes are stopped",
                   health_nodes(j, &running), running.count == 1 ? "is" : "are");
    }
    for (uint32_t i = 0; i < reach->count; i++) {
        of_impaired_node(j, &j->r->nodes[i]);
        of_broken_links(j, i);
        of_weak_links(j, i);
        if (j->r->nodes[i].diag.peers_count > 0) {
            asked++;
        }
    }
    if (partitioned.count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "test-partition", 0},
                   "make heal, or delete the nodes' --partition-file",
                   "a test partition is in place at %s", health_nodes(j, &partitioned));
    }
    if (asked > 1 && !j->has_waiting) {
        health_ok(j, "link-down", "all running nodes are connected");
    }
}
