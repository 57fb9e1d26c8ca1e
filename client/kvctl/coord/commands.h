/* client/kvctl/coord/commands.h - entry points of the coordination commands. */
#ifndef KV_CLIENT_KVCTL_COORD_COMMANDS_H
#define KV_CLIENT_KVCTL_COORD_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_lock(struct ctl *ctl);
int ctl_sem(struct ctl *ctl);
int ctl_election(struct ctl *ctl);
int ctl_election_follow(struct ctl *ctl);
int ctl_locks(struct ctl *ctl);
int ctl_waits(struct ctl *ctl);
int ctl_queue(struct ctl *ctl);
int ctl_follow(struct ctl *ctl);
int ctl_service(struct ctl *ctl);
int ctl_cache(struct ctl *ctl);

#endif
