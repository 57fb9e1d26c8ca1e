/* server/uv/uv_memory.h - reports the memory of the whole process by purpose.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_MEMORY_H
#define KV_SERVER_UV_UV_MEMORY_H

#include "common/util/memory_usage.h"
#include "server/uv/uv_env.h"

/* Measures the node, its store, the sockets, TLS and the allocator. Takes time for each
 * connection, request, lease and block of memory. */
void uv_memory_measure(struct uv_env *e, struct memory_usage *out);

#endif
