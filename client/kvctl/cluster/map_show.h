/* client/kvctl/cluster/map_show.h - the output that `status` and `ring` share.
 *
 * Returned texts are constants, or live in ctl->arena.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_MAP_SHOW_H
#define KV_CLIENT_KVCTL_CLUSTER_MAP_SHOW_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/core/out.h"

const char *map_show_number(struct ctl *ctl, uint64_t n);

/* Returns the node's ID, or "none" for 0. */
const char *map_show_node(struct ctl *ctl, uint32_t node);

/* Returns "1 2 +3", where node 3 is receiving a copy and does not vote yet. */
const char *map_show_voters(struct ctl *ctl, const struct status *s,
                            const struct kv_group *g);

/* Returns "joining", "leaving" or "active". */
const char *map_show_group_state(const struct kv_sharding *sharding, uint32_t id);

/* Prints the progress of the resharding job, if there is one. */
void map_show_job_print(struct ctl *ctl, const struct status *s);

/* Adds "layout" and "last_group" once the cluster has resharded, and "job" during a
 * job. */
void map_show_json_add(const struct status *s, json_t *out);

#endif
