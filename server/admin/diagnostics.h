/* server/admin/diagnostics.h - what this node knows by itself, in the form of
 * rpc/admin/diagnostics.h.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_DIAGNOSTICS_H
#define KV_SERVER_ADMIN_DIAGNOSTICS_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

/* Makes a report in which only this node has facts; the others are DIAG_NONE.
 *
 * is_whole  false: this node alone, without the map: for a node that asks.
 * out       points into `arena` and into the node: encode it before the next event.
 * Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int diag_own_report(struct node *n, bool is_whole, struct arena *arena,
                                  struct diag_report *out);

#endif
