/* server/admin/ignored.h - detects settings that have no effect, because the cluster
 * has stored another value.
 *
 * A setting that matched the cluster at bootstrap is not reported after a change
 * through kvctl, because bootstrap flags are meant to stay unchanged.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_IGNORED_H
#define KV_SERVER_ADMIN_IGNORED_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

struct ignored_setting {
    const char *name; /* Static; without the dashes. */
    char what[DIAG_TEXT_MAX + 1];
    char command[DIAG_TEXT_MAX + 1];
};

/* Returns KV_EINVAL and a line of text unless most nodes of --initial-cluster are or
 * were members of the stored cluster. So two clusters never serve under one list. A
 * node that was confirmed with --standalone is exempt. Call it after loading the
 * map. */
KV_MUST_CHECK int ignored_start_check(const struct node *n, char *out_error,
                                      size_t error_bytes);

/* Writes the ignored settings and returns their number, 0 until the map is known. */
uint32_t ignored_find(const struct node *n,
                      struct ignored_setting out[DIAG_IGNORED_MAX]);

/* Logs a warning for each ignored setting. */
void ignored_log(struct node *n);

#endif
