/* server/uv/uv_monitor.h - a thread that checks the data directory periodically.
 *
 * The node halts if its data files were removed or replaced (store_check_files()). The
 * thread also reads file system statistics for the event loop. It is not one of the
 * disk threads, so a long job does not delay a check.
 *
 * Threads:  call all functions on the loop thread. */
#ifndef KV_SERVER_UV_UV_MONITOR_H
#define KV_SERVER_UV_UV_MONITOR_H

#include <stdint.h>

#include "common/base/check.h"

struct diag;
struct store;
struct uv_env;
struct uv_monitor;

/* Starts monitoring `store`, which must stay open until uv_monitor_stop(), and sets
 * e->monitor. Returns 0, or KV_ENOMEM. */
KV_MUST_CHECK int uv_monitor_start(struct uv_env *e, struct store *store);

/* Runs a last check, which may halt `e`, and joins the thread. The loop must run once
 * more to free the monitor. */
void uv_monitor_stop(struct uv_env *e);

/* Has the thread record the feature level for `kvd --check`, which may block. */
void uv_monitor_level_set(struct uv_monitor *m, uint32_t level);

/* Copies the file system statistics of the last check into `out`. */
void uv_monitor_disk_diag(struct uv_monitor *m, struct diag *out);

#endif
