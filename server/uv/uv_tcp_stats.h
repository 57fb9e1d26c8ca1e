/* server/uv/uv_tcp_stats.h - the kernel's counters of a TCP connection.
 *
 * Threads:  any. */
#ifndef KV_SERVER_UV_UV_TCP_STATS_H
#define KV_SERVER_UV_UV_TCP_STATS_H

#include "server/env.h"

/* Returns false if the system does not report them. */
bool uv_tcp_stats_get(int fd, struct env_link_stats *out);

#endif
