/* server/uv/uv_cgroup.h - finds how much memory this process may use.
 *
 * uv_get_constrained_memory() is not enough: it ignores the limits of parent cgroups,
 * which is where systemd slices and Kubernetes pods have theirs.
 *
 * Threads:  any. */
#ifndef KV_SERVER_UV_UV_CGROUP_H
#define KV_SERVER_UV_UV_CGROUP_H

#include <stdint.h>

/* Returns the lowest of physical memory and the memory limits of the process's cgroup
 * (v1 or v2) and its visible ancestors, in bytes; 0 if none can be read. `root` is put
 * before every path: "" for the real system. */
uint64_t uv_cgroup_memory_limit(const char *root);

#endif
