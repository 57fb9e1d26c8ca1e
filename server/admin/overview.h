/* server/admin/overview.h - a report of the cluster and the advice on it, as the JSON
 * of /v1/cluster (docs/page.md).
 *
 * Counters are given as they are; who wants rates asks twice.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_ADMIN_OVERVIEW_H
#define KV_SERVER_ADMIN_OVERVIEW_H

#include "rpc/admin/health.h"

/* Appends one line; the buffer's error tells whether it fitted. */
void overview_write(const struct diag_report *r, const struct health *advice,
                    struct buf *b);

#endif
