/* client/kvctl/cluster/commands.h - entry points of the cluster commands. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_COMMANDS_H
#define KV_CLIENT_KVCTL_CLUSTER_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_status(struct ctl *ctl);
int ctl_check(struct ctl *ctl);
int ctl_top(struct ctl *ctl);
int ctl_ping(struct ctl *ctl);
int ctl_ring(struct ctl *ctl);
int ctl_cluster(struct ctl *ctl);
int ctl_set_w(struct ctl *ctl);
int ctl_node(struct ctl *ctl);
int ctl_node_drain(struct ctl *ctl);
int ctl_group(struct ctl *ctl);
int ctl_moves(struct ctl *ctl);
int ctl_moves_wait(struct ctl *ctl);
int ctl_move_cancel(struct ctl *ctl);
int ctl_rescue(struct ctl *ctl);

#endif
