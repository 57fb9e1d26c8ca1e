/* client/kvctl/core/cluster_find.h - reaches a cluster through nodes that wait for it.
 *
 * A node that has not bootstrapped or joined its cluster has no cluster map, and cannot
 * forward requests. On its own machine it is often kvctl's only endpoint. Its
 * diagnostics list the nodes that it knows, so kvctl connects to those instead.
 *
 * Both functions open ctl->client, and return CTL_OK or an exit status after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CLUSTER_FIND_H
#define KV_CLIENT_KVCTL_CORE_CLUSTER_FIND_H

#include "client/kvctl/core/cluster_view.h"

/* Prepares a membership change. Goes beyond the endpoints only from a node that the
 * cluster has answered, so that wrong settings cannot redirect the change. */
int cluster_find_for_change(struct ctl *ctl);

/* Like view_all() or view_auth(). If no node has a map, sets s->is_unformed, lists the
 * nodes that the endpoints know, and sets *out to NULL. */
int cluster_find_view(struct ctl *ctl, bool wants_auth, struct status *s,
                      const struct kv_result **out);

#endif
