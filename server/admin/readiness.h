/* server/admin/readiness.h - decides whether clients should be sent to this node.
 *
 * /readyz, the status line and the metrics only render the result. The checks include
 * the reasons of server/serving.h, on which the node itself acts.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_READINESS_H
#define KV_SERVER_ADMIN_READINESS_H

#include "server/node.h"

/* In the order of /readyz. */
enum readiness_check_id {
    READINESS_FORMED,
    READINESS_MAP, /* Also fails for each other reason that the node describes. */
    READINESS_GROUPS,
    READINESS_DISK,
    READINESS_RUNNING,
    READINESS_DATA,
    READINESS_CATCHUP,
    READINESS_NETWORK,
    READINESS_CERTIFICATES,
    READINESS_CHECKS_COUNT,
};

enum readiness_result {
    READINESS_PASSED,
    READINESS_SKIPPED,   /* It does not apply to this node's configuration. */
    READINESS_TOLERATED, /* It has failed, but clients must keep coming. */
    READINESS_FAILED,
};

enum {
    READINESS_TEXT_BYTES = SERVING_TEXT_BYTES + 16,
};

struct readiness_check {
    const char *name; /* Static; [a-z]+. */
    enum readiness_result result;
    char detail[READINESS_TEXT_BYTES];  /* Why it has failed; else a warning, or "". */
    char awaited[READINESS_TEXT_BYTES]; /* For the status line; "" means `detail`. */
};

struct readiness {
    struct readiness_check checks[READINESS_CHECKS_COUNT];
};

/* Runs all checks, in time proportional to the number of groups. Returns true if the
 * node is ready, which means that none is READINESS_FAILED. */
bool readiness_get(const struct node *n, struct readiness *out);

/* Returns what the node waits for, by the first check that is READINESS_FAILED, or ""
 * if it is ready. The text is borrowed from `r`. */
const char *readiness_awaited(const struct readiness *r);

#endif
