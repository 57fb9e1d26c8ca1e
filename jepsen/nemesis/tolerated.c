/* jepsen/nemesis/tolerated.c - observes the cluster for the availability and health
 * checkers, during and after a fault that it must tolerate. */
#include <stdio.h>

#include "jepsen/checker/health.h"
#include "jepsen/nemesis/nemesis_parts.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    RECOVER_MS = 3500, /* A disk counts as stuck after 2 s. */
    SERVED_MS = 2000,  /* The least time for which requests are then observed. */
    NAMED_MS = 10000,
    CLEAN_MS = 90000, /* An indirect link may outlast its cause by a minute. */
    POLL_MS = 200,
    ASK_MS = 3000,
    MAP_ATTEMPTS = 4,
};

const char *tolerated_open(struct nemesis *n)
{
    if (n->plan.swarm || n->plan.items_count > 1) {
        return "to be the only kind of fault, so that a majority stays healthy";
    }
    if (auth_is_required(n->c)) {
        return "a cluster without --secure";
    }
    if (n->nodes < NEMESIS_REPLICAS || n->replicas < n->nodes) {
        return "at least 3 nodes, each with a replica of every group";
    }
    return NULL;
}

static void report_get(struct nemesis *n, uint32_t victim, char *out)
{
    uint32_t node = victim == 1 ? 2 : 1;

    if (cluster_http(n->c, node, "/v1/cluster", out, NEMESIS_REPORT_BYTES, ASK_MS) !=
        200) {
        out[0] = '\0';
    }
}

void tolerated_begin(struct nemesis *n, uint32_t victim)
{
    report_get(n, victim, n->baseline);
}

static void report_judge(struct nemesis *n, bool is_right, const char *what,
                         const char *detail)
{
    n->sum.reports++;
    if (is_right) {
        return;
    }
    if (n->sum.misreports == 0) {
        snprintf(n->sum.misreport, sizeof n->sum.misreport, "%s%s", what, detail);
    }
    n->sum.misreports++;
}

void tolerated_observe(struct nemesis *n, uint32_t victim, struct nemesis_outcome *out)
{
    const uint64_t begin_ms = monotonic_ms();
    const int64_t spare_ns = (NAMED_MS - RECOVER_MS - SERVED_MS) * NS_PER_MS;
    struct patience patience = patience_begin(NAMED_MS);
    bool is_named = victim == 0;
    char node[16];

    /* The spare time is used only to wait for the report. */
    while (patience_spend(&patience) && (!is_named || patience.left_ns > spare_ns)) {
        if (!is_named) {
            report_get(n, victim, n->report);
            is_named = health_names(n->baseline, n->report, victim);
        }
        nemesis_sleep_ms(POLL_MS);
    }
    if (victim != 0) {
        snprintf(node, sizeof node, "%u", victim);
        report_judge(n, is_named, "kvctl check does not name the faulty node ", node);
    }
    out->served_ms = (uint32_t)(monotonic_ms() - begin_ms - RECOVER_MS);
}

void tolerated_end(struct nemesis *n)
{
    struct patience patience = patience_begin(CLEAN_MS);
    char finding[HEALTH_TEXT_BYTES];
    bool is_clean;

    do {
        nemesis_sleep_ms(POLL_MS);
        report_get(n, 0, n->report);
        is_clean = health_is_clean(n->baseline, n->report, finding);
    } while (!is_clean && patience_spend(&patience));
    report_judge(n, is_clean, "kvctl check still reports after healing: ", finding);
}

/* ---- the nodes that must serve ---- */

/* Do the active faults only cut links and stop nodes? Others, such as a slow disk, may
 * legitimately make every request miss its deadline. */
static bool faults_are_modeled(const struct nemesis *n)
{
    for (const struct nemesis_fault *f = n->faults; f < n->faults + PLAN_ITEMS_MAX;
         f++) {
        const struct nemesis_action *a = f->action;

        if (f->begun && a->end != partition_end && a != &nemesis_tunnel &&
            a != &nemesis_deposed && a != &nemesis_kill && a != &nemesis_term &&
            a != &nemesis_pause) {
            return false;
        }
    }
    return n->damaged == 0 && n->job.stage == NULL &&
           (n->task.stage == NULL || n->task.action == &nemesis_tunnel);
}

static bool has_quorums(const struct kv_cluster *map, uint32_t write_quorum,
                        uint32_t mask)
{
    for (const struct kv_group *g = map->groups; g < map->groups + map->groups_count;
         g++) {
        /* A node does not know the W of a group of which it has no replica. */
        const uint32_t w = KV_MAX(g->w, g->id != 0 ? write_quorum : 0);
        uint32_t count = 0;

        for (size_t i = 0; i < g->nodes_count; i++) {
            if ((mask & CLUSTER_BIT(g->nodes[i])) != 0) {
                count++;
            }
        }
        if (count <= g->nodes_count / 2 || count < w) {
            return false;
        }
    }
    return true;
}

uint32_t tolerated_if_cut(struct nemesis *n, const struct fault_grudge *cut)
{
    uint32_t running = cluster_up(n->c), tolerated = 0;
    struct task asker = {.prng = n->plan.prng};
    const struct kv_result *map = NULL;

    for (int i = 0; i < MAP_ATTEMPTS && map == NULL; i++) {
        map = task_map(n, &asker);
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        if (cluster_is_stopped(n->c, i) ||
            (n->task.stage != NULL && n->task.node == i)) {
            running &= ~CLUSTER_BIT(i);
        }
    }
    for (uint32_t i = 1; map != NULL && i <= n->nodes; i++) {
        uint32_t mask =
            targets_connected(cut, running, i, n->has_indirect && !n->level_low);

        if (has_quorums(map->cluster, n->write_quorum, mask)) {
            tolerated |= mask;
        }
    }
    kv_result_free(map);
    return tolerated;
}

uint32_t nemesis_tolerated(struct nemesis *n)
{
    if (!faults_are_modeled(n)) {
        return 0;
    }
    return tolerated_if_cut(n, &n->cut);
}
