/* client/kvctl/kv/watch_state.h - `watch --state`: reports whole states, not changes.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_KV_WATCH_STATE_H
#define KV_CLIENT_KVCTL_KV_WATCH_STATE_H

#include "client/kvctl/core/ctl.h"

struct watch_state_options {
    struct kv_watch_options keys; /* Only `what`, `key` and `end` are used. */
    const char *const *command;   /* NULL: the states are printed. */
    uint32_t mark_ms;
    uint64_t count; /* Of states, after which kvctl exits. */
};

/* Opens the client and runs the watch. Returns an enum ctl_exit, or the status of the
 * command that has failed. */
int watch_state_run(struct ctl *ctl, const struct watch_state_options *options);

#endif
