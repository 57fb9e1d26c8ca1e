/* client/kvctl/coord/lock_guard.h - leaves a lock's queue if kvctl is killed.
 *
 * A node cannot tell a killed waiter from one whose connection broke, so it keeps the
 * place, and later grants the lock for a whole lease. The guard is a fork of kvctl that
 * knows the difference: it waits on a pipe, and releases by owner when the pipe closes.
 * If it is killed too, as with its container, the lease expires as usual.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_COORD_LOCK_GUARD_H
#define KV_CLIENT_KVCTL_COORD_LOCK_GUARD_H

#include <sys/types.h>

#include "client/kvctl/core/ctl.h"

#define LOCK_GUARD_NAME "kv-lock-guard"

struct lock_guard {
    pid_t pid; /* 0 if no guard runs. */
    int pipe;
};

/* Call after ctl_endpoints(), and before ctl has a loop or a client. If no process can
 * be started, kvctl waits without a guard. */
void lock_guard_start(struct lock_guard *g, struct ctl *ctl, const char *name,
                      const char *owner);

/* Ends the guard, if one runs. Call before the command starts, which may outlive kvctl
 * and must keep the lock until it has been stopped. */
void lock_guard_stop(struct lock_guard *g);

#endif
