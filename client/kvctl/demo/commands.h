/* client/kvctl/demo/commands.h - entry point of `kvctl demo`. */
#ifndef KV_CLIENT_KVCTL_DEMO_COMMANDS_H
#define KV_CLIENT_KVCTL_DEMO_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Returns an enum ctl_exit. */
int ctl_demo(struct ctl *ctl);

#endif
