/* tests/sim/rest.c - compares an idle cluster with what it was before a fault. */
#include "tests/sim/rest.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "rpc/admin/health.h"
#include "server/admin/readiness.h"
#include "server/admin/diagnostics_collect.h"
#include "server/cluster/colocation.h"
#include "server/peer/peers.h"
#include "tests/sim/faults.h"
#include "tests/sim/tunnel.h"

enum {
    LIMIT_MS = 500000, /* After many changes of path, a tunnel stays 8 minutes. */
    TRAFFIC_MS = 5000,
    TRAFFIC_PERCENT_MAX = 125,
    REPORT_MS = 2000,  /* For a node to collect the diagnostics of all. */
    POLLING_MS = 5000, /* It repeats that for so long, which is not idle traffic. */
    WHY_BYTES = 200,
};

static uint64_t traffic_measure(struct sim *s)
{
    uint64_t before = s->counts.frame_bytes;

    sim_run_for(s, TRAFFIC_MS);
    return (s->counts.frame_bytes - before) * 1000 / TRAFFIC_MS;
}

/* Runs the checks of `kvctl check` on the report of node 1. */
static struct health health_get(struct sim *s, struct arena *arena)
{
    struct node *n = s->nodes[1].node;
    const struct diag_report *report;
    struct health health = {0};
    uint64_t age_ms;
    int rc;

    node_tick(n);
    (void)diag_collect_newest(n, DIAG_COLLECT_PAGE, &age_ms);
    world_turn_end(s, 1);
    sim_run_for(s, REPORT_MS);
    if (sim_failed(s)) {
        return health;
    }
    report = diag_collect_newest(n, DIAG_COLLECT_PAGE, &age_ms);
    KV_ASSERT(report != NULL && age_ms <= REPORT_MS);
    rc = health_check(report, arena, &health);
    KV_ASSERT(rc == 0);
    return health;
}

struct rest rest_measure(struct sim *s)
{
    struct rest r = {.bytes_per_s = traffic_measure(s),
                     .meta_leader = operator_leader(s, NODE_META_GROUP)};
    struct health health;
    struct arena arena;

    arena_init(&arena, 4096, 0);
    health = health_get(s, &arena);
    for (uint32_t i = 0; i < health.count; i++) {
        size_t len = strlen(r.findings);

        if (health.findings[i].severity != HEALTH_OK) {
            snprintf(r.findings + len, sizeof r.findings - len, " %s ",
                     health.findings[i].id);
        }
    }
    arena_close(&arena);
    return r;
}

/* Each of the following returns false with a reason in `why`. */

static bool nodes_are_fit(const struct sim *s, char why[WHY_BYTES])
{
    for (uint32_t id = 1; id <= s->swarm.nodes; id++) {
        struct readiness readiness;

        if (!readiness_get(s->nodes[id].node, &readiness)) {
            snprintf(why, WHY_BYTES, "node %u is not ready", id);
            return false;
        }
        for (uint32_t peer = 1; peer <= s->swarm.nodes; peer++) {
            if (peer != id && peers_link_is_impaired(s->nodes[id].node, peer)) {
                snprintf(why, WHY_BYTES, "the link from node %u to node %u is impaired",
                         id, peer);
                return false;
            }
        }
    }
    snprintf(why, WHY_BYTES, "node %u carries a tunnel", tunnel_carrier(s));
    return tunnel_carrier(s) == 0;
}

static bool traffic_is_back(struct sim *s, const struct rest *before,
                            char why[WHY_BYTES])
{
    uint64_t bytes_per_s;

    /* Among spread leaders, any node may lead `meta`. But heartbeats share frames only
     * with their node's. */
    if (!colocation_is_on(s->nodes[1].node) &&
        operator_leader(s, NODE_META_GROUP) != before->meta_leader) {
        (void)operator_transfer_to(s, NODE_META_GROUP, before->meta_leader);
    }
    bytes_per_s = traffic_measure(s);
    snprintf(why, WHY_BYTES,
             "the idle nodes send %" PRIu64 " bytes per second, and %" PRIu64 " before",
             bytes_per_s, before->bytes_per_s);
    return bytes_per_s * 100 <= before->bytes_per_s * TRAFFIC_PERCENT_MAX;
}

static bool findings_are_back(struct sim *s, const struct rest *before,
                              char why[WHY_BYTES])
{
    struct health health;
    struct arena arena;
    bool are_back = true;

    arena_init(&arena, 4096, 0);
    health = health_get(s, &arena);
    for (uint32_t i = 0; i < health.count && are_back; i++) {
        const struct health_finding *f = &health.findings[i];
        char id[64];

        snprintf(id, sizeof id, " %s ", f->id);
        snprintf(why, WHY_BYTES, "kvctl check finds %s: %s", f->id, f->what);
        /* A node draws whether it is insecure at each start. */
        are_back = f->severity == HEALTH_OK || strstr(before->findings, id) != NULL ||
                   strcmp(f->id, "door-open") == 0;
    }
    arena_close(&arena);
    return are_back;
}

void rest_await(struct sim *s, const struct rest *before, const char *scenario)
{
    uint64_t begin_us = s->now_us;
    char why[WHY_BYTES];

    while (!sim_failed(s) &&
           !(nodes_are_fit(s, why) && traffic_is_back(s, before, why) &&
             findings_are_back(s, before, why))) {
        uint32_t ms = (uint32_t)((s->now_us - begin_us) / 1000);

        if (ms > LIMIT_MS) {
            judge_fail(&s->judge, JUDGE_REST, "%s: %u s after the load, %s", scenario,
                       ms / 1000, why);
        }
        sim_run_for(s, POLLING_MS);
    }
}
