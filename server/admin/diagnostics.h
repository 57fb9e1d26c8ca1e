/* server/admin/diagnostics.h - this node's own diagnostics, in the form of
 * rpc/admin/diagnostics.h.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_DIAGNOSTICS_H
#define KV_SERVER_ADMIN_DIAGNOSTICS_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

/* Builds a report with the diagnostics of this node only; the other nodes are
 * DIAG_NONE. If `with_map` is false, the report omits the cluster map, as in a reply to
 * a peer. *out points into `arena` and into the node, so encode it before the next
 * event. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int diag_own_report(struct node *n, bool with_map, struct arena *arena,
                                  struct diag_report *out);

/* As diag_own_report(), with only the nodes of the map and this node's links to
 * them. */
KV_MUST_CHECK int diag_links_report(struct node *n, struct arena *arena,
                                    struct diag_report *out);

#endif
