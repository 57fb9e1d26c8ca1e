/* server/admin/ignored.h - settings that have no effect, because the cluster has stored
 * another value.
 *
 * A setting that was true when the cluster was bootstrapped is not reported after a
 * change through kvctl: such flags are meant to stay as they are.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_IGNORED_H
#define KV_SERVER_ADMIN_IGNORED_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

struct ignored_setting {
    const char *name; /* Static; without the dashes. */
    char what[DIAG_TEXT_MAX + 1];
    char command[DIAG_TEXT_MAX + 1];
};

/* Writes the ignored settings and returns their number, 0 until the map is known. */
uint32_t ignored_find(const struct node *n,
                      struct ignored_setting out[DIAG_IGNORED_MAX]);

/* Logs a warning for each of them. */
void ignored_log(struct node *n);

#endif
