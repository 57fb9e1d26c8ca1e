/* server/pause.h - notices that the node has not run for a minute, and refuses the
 * writes that waited meanwhile.
 *
 * The client of such a write has probably given up and sent it to another node, and the
 * stored result that identifies a duplicate may have expired. A write with its
 * client's session or lock attempt is left to the group, which refuses old ones.
 *
 * The node asks for a tick every second, so a longer gap between two events is never
 * idleness. The cause does not matter: SIGSTOP, a cgroup freezer, a suspended machine
 * or a blocked system call. A freeze that also stops env_ops.now_ms is not noticed.
 *
 * server/request/README.md lists the places where a write can wait.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_PAUSE_H
#define KV_SERVER_PAUSE_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/duration.h"
#include "server/request/verdict.h"

struct node;
struct request;

enum {
    PAUSE_GAP_MS = MS_PER_MINUTE, /* Well below KV_RETENTION_MS. */
    PAUSE_TICK_MS = 1000,
};

/* The message of the refusal. Its code is KV_EBUSY, which every released client retries
 * and reports as not applied. */
#define PAUSE_REFUSAL_TEXT \
    "the node was paused while this write waited, and has not applied it; try again"

struct pause {
    /* An event after this time ends a pause. UINT64_MAX if the environment cannot tell
     * which connections have waited. */
    uint64_t limit_ms;
    uint64_t limit_us;        /* The same on env_ops.now_us. */
    uint32_t late_conns;      /* Connections that may still have input from a pause. */
    uint64_t count, refusals; /* Since the start. */
};

/* Starts the first interval. */
void pause_init(struct node *n);
/* Call before the first event after limit_ms is handled. Logs the pause, marks all
 * client connections as late and cuts all links. */
void pause_notice(struct node *n);

/* Returns true if a pause has begun and ended within the current event loop iteration.
 * now_ms is constant in an iteration, so pause_notice() is called only in the next. */
static inline bool pause_is_unnoticed(const struct pause *p, uint64_t now_us)
{
    return now_us > p->limit_us;
}

/* Completes a decoded request of a connection or a peer with KV_EBUSY, if it is a write
 * that may have waited during a pause. Callers can skip it while late_conns is 0 and
 * pause_is_unnoticed() is false. */
enum request_verdict pause_admit(struct node *n, struct request *req);

#endif
