/* server/admin/overview.h - the JSON document of /v1/cluster: the cluster report and
 * its health findings (docs/monitoring.md).
 *
 * Counters are cumulative. A client computes rates from two reports.
 *
 * Threads:  any. */
#ifndef KV_SERVER_ADMIN_OVERVIEW_H
#define KV_SERVER_ADMIN_OVERVIEW_H

#include "rpc/admin/health.h"

/* Appends the document as one line. On failure b->error is set. */
void overview_write(const struct diag_report *r, const struct health *health,
                    struct buf *b);

#endif
