#include "client/kvctl/ctl.h"

int ctl_drill(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
