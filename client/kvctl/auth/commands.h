/* client/kvctl/auth/commands.h - entry points of the security commands. */
#ifndef KV_CLIENT_KVCTL_AUTH_COMMANDS_H
#define KV_CLIENT_KVCTL_AUTH_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_user(struct ctl *ctl);
int ctl_login(struct ctl *ctl);
int ctl_context(struct ctl *ctl);
int ctl_cert(struct ctl *ctl);
int ctl_audit(struct ctl *ctl);

#endif
