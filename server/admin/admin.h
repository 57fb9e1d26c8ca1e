/* server/admin/admin.h - what the HTTP port says: health, metrics, status, the page.
 *
 *   /livez              200 "ok": the loop turns
 *   /readyz[?verbose]   200 or 503: should clients be sent here? One line per check;
 *                       a full disk is said, and is no reason against it
 *   /readyz?brief       the same without those lines: what strangers get
 *   /health             as /readyz
 *   /metrics            Prometheus text 0.0.4
 *   /v1/status          JSON: the fields of cluster.status and what the node waits for
 *   /v1/cluster         JSON: diagnostics and findings of all nodes (overview.h)
 *   /v1/slot?n=12182    JSON: its group, and that one's leader and voters
 *   /index.html         the page (page.h), which a browser also gets for /
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_ADMIN_H
#define KV_SERVER_ADMIN_ADMIN_H

#include <stdbool.h>

#include "server/node.h"

enum {
    /* Of admin_get(), in place of a status: other nodes are being asked. Call again in
     * a later turn; the answer is there within a second. */
    ADMIN_LATER = 0,
};

/* Answers GET `path` of the HTTP port into `out`.
 * Returns the HTTP status; *out_type the content type (static). */
int admin_get(struct node *n, const char *path, const char *query, struct buf *out,
              const char **out_type);
/* As admin_get(), but appends the header lines that describe the body: Content-Type and
 * Content-Security-Policy. */
int admin_serve(struct node *n, const char *path, const char *query,
                struct buf *out_headers, struct buf *out_body);

#endif
