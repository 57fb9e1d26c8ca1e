/* client/kvctl/core/memory.h - allocations that cannot fail.
 *
 * Output with a part missing would look complete. So when there is no memory for it,
 * the process prints a message and exits with CTL_DATA, and no caller needs a check.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_MEMORY_H
#define KV_CLIENT_KVCTL_CORE_MEMORY_H

#include "common/base/arena.h"

/* Returns `allocated`, the result of an allocation, unless it is NULL. */
void *ctl_memory_require(void *allocated);

/* Applies ctl_memory_require() to all allocations of jansson. Must precede the first
 * call of jansson. */
void ctl_memory_require_for_json(void);

#endif
