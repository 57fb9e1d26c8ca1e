/* client/kvctl/core/cluster_find.h - chooses the node that answers for the cluster.
 *
 * A node answers requests for the map, the moves and the users from its own state,
 * which is current only while it reaches the majority of `meta`. kvctl asks its first
 * endpoint. If that one is cut off or does not respond promptly, kvctl asks all
 * endpoints in parallel, and reconnects with the best one first. The timeout then
 * starts again. If no endpoint is in the majority, kvctl says whose view it shows.
 *
 * A node that has not bootstrapped or joined its cluster has no cluster map, and cannot
 * forward requests. On its own machine it is often kvctl's only endpoint. Its
 * diagnostics list the nodes that it knows, so some commands connect to those instead.
 *
 * The functions that return int open ctl->client, and return CTL_OK or an exit status
 * after a message.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CLUSTER_FIND_H
#define KV_CLIENT_KVCTL_CORE_CLUSTER_FIND_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/out.h"

enum find_purpose {
    FIND_QUIET,  /* The command reports a missing leader in its own way. */
    FIND_STATE,  /* It prints the node's state. */
    FIND_CHANGE, /* It changes the cluster, and the node's state may refuse that. */
    /* The same for a membership change. It goes beyond the endpoints only from a node
     * that the cluster has answered, so that wrong settings cannot redirect it. */
    FIND_MEMBERSHIP,
};

/* Unless `out_map` is NULL, sets it to the chosen node's map, which the caller
 * frees. */
int cluster_find(struct ctl *ctl, enum find_purpose purpose,
                 const struct kv_result **out_map);

/* Sets s->map and s->sharding, with each group's leader from an endpoint that knows
 * it. `key` is NULL, or the key whose group alone is shown. The caller frees *out. */
int cluster_find_leaders(struct ctl *ctl, const char *key, struct status *s,
                         const struct kv_result **out);

/* Like view_all() or view_auth(). If no node has a map, sets s->is_unformed, lists the
 * nodes that the endpoints know, and sets *out to NULL. */
int cluster_find_view(struct ctl *ctl, bool wants_auth, struct status *s,
                      const struct kv_result **out);

/* Sets ctl->view_of if the nodes that have not responded may be a majority: of `meta`,
 * or of a group that seems to have no leader. */
void cluster_find_doubt(struct ctl *ctl, const struct status *s);

/* Prints an object, with the key "view_of" if ctl->view_of is set, and releases it. */
void cluster_find_json_print(const struct ctl *ctl, json_t *object);

/* After a command that has returned `status`, says whose view it has shown, if
 * needed. */
void cluster_find_report(struct ctl *ctl, int status);

#endif
