#include "client/kvctl/notes.h"

int ctl_note(struct ctl *ctl, const char *name, uint64_t at_ms)
{
    (void)ctl, (void)name, (void)at_ms;
    return CTL_OK;
}

int ctl_restore_close(struct ctl *ctl, uint64_t id, bool *out_again)
{
    (void)ctl, (void)id;
    *out_again = false;
    return CTL_OK;
}

int ctl_restore_open(struct ctl *ctl, uint64_t id)
{
    (void)ctl, (void)id;
    return CTL_OK;
}
