#include "client/kvctl/ctl.h"

int ctl_backup(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
