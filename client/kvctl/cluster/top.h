/* client/kvctl/cluster/top.h - per-node rates and latencies between two reports. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_TOP_H
#define KV_CLIENT_KVCTL_CLUSTER_TOP_H

#include "client/kvctl/core/ctl.h"
#include "rpc/admin/diagnostics.h"

/* A latency is 0 if the interval had no such operation. */
struct top_row {
    bool has_rates; /* Both reports have diagnostics of the node. */
    uint64_t reads_per_s, writes_per_s;
    uint64_t get_us[2], put_us[2]; /* p50, p99 */
    uint64_t sync_us;              /* p50 */
    uint32_t leads;
    uint64_t behind;     /* Entries by which the node lags, in its worst group. */
    uint64_t free_bytes; /* Until its disk or a quota is full. */
};

struct top_row top_row_of(const struct diag_report *now,
                          const struct diag_report *before, const struct diag_node *n);

/* Returns true if the report has diagnostics of at most half of the nodes. */
bool top_is_minority(const struct diag_report *r);

/* Prints in ctl's output format, with at most rows_max nodes in a table. Allocates from
 * ctl->arena. */
void top_show(struct ctl *ctl, const struct diag_report *now,
              const struct diag_report *before, uint32_t rows_max);

#endif
