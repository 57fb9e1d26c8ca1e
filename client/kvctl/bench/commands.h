/* client/kvctl/bench/commands.h - entry point of `kvctl bench`. */
#ifndef KV_CLIENT_KVCTL_BENCH_COMMANDS_H
#define KV_CLIENT_KVCTL_BENCH_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Returns an enum ctl_exit. */
int ctl_bench(struct ctl *ctl);

#endif
