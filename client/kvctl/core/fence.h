/* client/kvctl/core/fence.h - the fencing tokens of the locks that enclose a kvctl.
 *
 * `kvctl lock` describes its lock and those around it in three variables:
 *
 *   KVCTL_FENCE         NAME:TOKEN[,OLDEST]  the innermost lock; empty: no fences
 *   KVCTL_OUTER_FENCES  a list               the other locks; unset if there are none
 *   KVCTL_UNDER         a list               for deadlock detection only (lock.c)
 *
 * A list is TOKEN:NAME with the name in hex, separated by commas, innermost first.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_FENCE_H
#define KV_CLIENT_KVCTL_CORE_FENCE_H

#include "client/kvctl/core/ctl.h"
#include "rpc/waits.h"

/* Appends the locks of a list to `held` and increases *io_count; names are allocated in
 * ctl's arena. NULL is an empty list. Returns false if it stopped early, at malformed
 * text or because `held` is full. */
bool ctl_held_parse(struct ctl *ctl, const char *text,
                    struct kv_held held[RPC_UNDER_MAX], size_t *io_count);

/* Formats one item of a list, in ctl's arena. */
const char *ctl_held_format(struct ctl *ctl, struct kv_held held);

/* Returns KVCTL_OUTER_FENCES for the command of a new lock, as struct ctl_child takes
 * it. */
const char *ctl_outer_fences_variable(struct ctl *ctl);

/* Returns true if the method of this operation accepts a fencing token. */
bool ctl_takes_fence(enum kv_op op);

/* Adds the fences of --fence and of all enclosing locks to a request on keys.
 * Returns CTL_OK, or a status after a message. */
int ctl_fence(struct ctl *ctl, struct kv_request *request);

/* Returns the locks whose tokens ctl_fence() has added, as in "inner within outer". */
const char *ctl_fence_names(struct ctl *ctl);

/* Sets the extension's lease to the lock of --fence, or else to the innermost enclosing
 * lock. Returns CTL_OK, or a status after a message. */
int ctl_lease(struct ctl *ctl, struct kv_extension *out);

#endif
