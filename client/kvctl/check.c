#include "client/kvctl/ctl.h"

int ctl_check(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
