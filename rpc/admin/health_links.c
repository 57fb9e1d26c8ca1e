/* rpc/admin/health_links.c - health checks of partitions and of single links. */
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
    bool has = false;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        has = has || r->nodes[i].diag.lookup_ms > 0;
    }
    return has;
}

static const char *network_advice(const struct checker *j)
{
    return j->out->reach.partitioned != 0 ? "end the test partition"
           : has_slow_lookups(j->r)
               ? "check the name servers first"
               : "check the network and firewalls between their peer ports";
}

static uint64_t via_of(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *p = diag_peer_find(&a->diag, b->id);

    return p != NULL ? p->via : 0;
}

static void of_indirect_links(struct checker *j, const struct diag_node *a)
{
    for (const struct diag_node *b = a + 1; b < j->r->nodes + j->r->nodes_count; b++) {
        uint64_t via = KV_MAX(via_of(a, b), via_of(b, a));

        if (diag_link_is_indirect(a, b)) {
            health_add(j, (struct topic){HEALTH_WARN, "link-indirect", a->id},
                       network_advice(j),
                       "nodes %" PRIu64 " and %" PRIu64
                       " have lost their direct link, and communicate through %s",
                       a->id, b->id,
                       via != 0 ? health_text(j, "node %" PRIu64, via)
                                : "a third node");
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
    const char *trouble = "";

    for (uint32_t k = 0; k < j->out->reach.count; k++) {
        const struct diag_node *b = &j->r->nodes[k];

        if (reports_link(j, i, k)) {
            health_list_add(&others, b->id);
            trouble = trouble[0] != '\0' ? trouble : trouble_of(a, b);
            trouble = trouble[0] != '\0' ? trouble : trouble_of(b, a);
        }
    }
    if (others.count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "link-down", a->id},
                   trouble[0] != '\0' ? "check the logs of both nodes"
                                      : network_advice(j),
                   "node %" PRIu64 " %s %s, which %s running%s%s", a->id,
                   j->out->reach.nodes[i].state == REACH_CUT_OFF ? "is cut off from"
                                                                 : "cannot reach",
                   health_nodes(j, &others), others.count == 1 ? "is" : "are",
                   trouble[0] != '\0' ? ": " : "", trouble);
    }
}

void health_of_links(struct checker *j)
{
    const struct reach *reach = &j->out->reach;
    struct health_list running = list_of(j, reach->running);
    struct health_list partitioned = list_of(j, reach->partitioned);
    uint32_t asked = 0;

    if (reach->is_minority && !j->has_waiting && running.count > 0) {
        health_add(j, (struct topic){HEALTH_BAD, "minority", health_list_one(&running)},
                   reach->partitioned != 0
                       ? network_advice(j)
                       : "check the network first, and the status page of another node",
                   "%s %s cut off from the majority, or the other nodes are stopped",
                   health_nodes(j, &running), running.count == 1 ? "is" : "are");
    }
    for (uint32_t i = 0; i < reach->count; i++) {
        of_broken_links(j, i);
        of_indirect_links(j, &j->r->nodes[i]);
        asked += j->r->nodes[i].diag.peers_count > 0;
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
