/* client/kvctl/cluster/top_probe.h - queries the nodes that are missing from a report.
 *
 * A cut-off node can only be told from a stopped one by asking it directly. Unlike
 * report_collect(), this does not block, and keeps its connections for the next report.
 *
 * Threads:  the event loop's. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_TOP_PROBE_H
#define KV_CLIENT_KVCTL_CLUSTER_TOP_PROBE_H

#include "client/kvctl/cluster/report.h"

/* Starts zeroed, and must not move. */
struct top_probes {
    struct top_probe {
        struct top_probes *all;
        struct kv_client *client;
    } probes[KV_NODES_MAX]; /* By the index in the report. */
    struct ctl *ctl;
    uint64_t epoch; /* Of the map that those indexes refer to. */
    struct diag_report *report;
    struct report_span collected; /* The request that returned `report`. */
    uint64_t began_ms;            /* When the queries started. */
    struct arena *arena;
    uint32_t pending;
};

/* Starts the queries, whose replies complete `report` from `arena`. Run ctl's loop
 * until all->pending is 0, or call top_probes_close(). */
void top_probes_start(struct top_probes *all, struct ctl *ctl,
                      struct diag_report *report, struct report_span collected,
                      struct arena *arena);
void top_probes_close(struct top_probes *all);

#endif
