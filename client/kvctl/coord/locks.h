/* client/kvctl/coord/locks.h - `kvctl locks`: lists held locks, and releases a stuck
 * one.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_COORD_LOCKS_H
#define KV_CLIENT_KVCTL_COORD_LOCKS_H

#include "client/kvctl/core/ctl.h"

/* Runs the command and returns an enum ctl_exit. */
int ctl_locks(struct ctl *ctl);

#endif
