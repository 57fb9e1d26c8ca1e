#include "client/kvctl/ctl.h"

int ctl_completion(struct ctl *ctl)
{
    (void)ctl;
    return CTL_USAGE;
}
