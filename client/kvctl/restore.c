#include "client/kvctl/ctl.h"

int ctl_restore(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
