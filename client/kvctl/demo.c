#include "client/kvctl/ctl.h"

int ctl_demo(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
