/* server/admin/admin.h - what the HTTP port says: livez, readyz, metrics, status.
 *
 *   /livez              200 "ok": the loop turns
 *   /readyz[?verbose]   200 or 503: should clients be sent here? One line per check;
 *                       a full disk is said, and is no reason against it
 *   /readyz?brief       the same without those lines: what strangers get
 *   /health             as /readyz
 *   /metrics            Prometheus text 0.0.4
 *   /v1/status          JSON: the facts of cluster.status and what the node waits for
 *
 * admin_get() itself is declared in server/node.h.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_ADMIN_H
#define KV_SERVER_ADMIN_ADMIN_H

#include <stdbool.h>

#include "server/node.h"

/* One question of /readyz. */
struct admin_check {
    const char *name; /* [a-z]+ */
    bool ok;
    char reason[200]; /* "" when ok. */
};

enum {
    ADMIN_CHECKS = 6
};

/* Asks all of them; true when clients can be sent here. */
bool admin_checks(const struct node *n, struct admin_check out[ADMIN_CHECKS]);

#endif
