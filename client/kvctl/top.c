#include "client/kvctl/ctl.h"

int ctl_top(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
