/* client/kvctl/backup/commands.h - entry points of the backup commands. */
#ifndef KV_CLIENT_KVCTL_BACKUP_COMMANDS_H
#define KV_CLIENT_KVCTL_BACKUP_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_backup(struct ctl *ctl);
int ctl_drill(struct ctl *ctl);
int ctl_restore(struct ctl *ctl);
int ctl_export(struct ctl *ctl);
int ctl_import(struct ctl *ctl);

/* Parts of `backup`, whose arguments are already checked. `fd` is the open
 * directory. */
int ctl_backup_follow(struct ctl *ctl);
int ctl_backup_unmonitor(struct ctl *ctl);
int ctl_backup_list(struct ctl *ctl);
int ctl_backup_log(struct ctl *ctl);
int ctl_backup_verify_dir(struct ctl *ctl, int fd);

#endif
