/* server/admin/diagnostics_collect.h - the facts of all nodes, for cluster.facts and
 * the HTTP port.
 *
 *   somebody looks ──► a round: each node with a link is asked ──► all have answered,
 *                                 or DIAG_COLLECT_ROUND_MS ──► the report
 *
 * There is one round at a time: whoever comes meanwhile gets its report. While nobody
 * looks, n->gather is NULL and nothing is asked or kept.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_DIAGNOSTICS_COLLECT_H
#define KV_SERVER_ADMIN_DIAGNOSTICS_COLLECT_H

#include "rpc/admin/diagnostics.h"
#include "server/node.h"

enum {
    DIAG_COLLECT_ROUND_MS = 300,
    DIAG_COLLECT_WAITING_MAX = 256, /* Requests in one round; more get BUSY. */
};

/* X(name, a round every so many ms, for so long after the last look) */
#define DIAG_COLLECT_LOOKER_MAP(X)       \
    X(DIAG_COLLECT_PAGE, 1000, 5 * 1000) \
    X(DIAG_COLLECT_METRICS, 15 * 1000, 5 * 60 * 1000)

enum diag_collect_looker {
#define DIAG_COLLECT_LOOKER_ENUM(name, every_ms, for_ms) name,
    DIAG_COLLECT_LOOKER_MAP(DIAG_COLLECT_LOOKER_ENUM)
#undef DIAG_COLLECT_LOOKER_ENUM
    DIAG_COLLECT_LOOKERS,
};

/* The newest report of the whole cluster, and *out_age_ms since it was made. Has it
 * renewed at the pace of `who` from the node's next tick on, which may be due at once.
 * Valid until the node's next event. NULL: nobody has looked of late; there is one
 * within DIAG_COLLECT_ROUND_MS of that tick. */
const struct diag_report *diag_collect_newest(struct node *n,
                                              enum diag_collect_looker who,
                                              uint64_t *out_age_ms);

/* Answers cluster.facts, now or when the round ends. */
void diag_collect_request(struct node *n, struct request *req);

/* ---- events ---- */

/* Another node answered. False: no round waits for an answer of that number. */
bool diag_collect_heard(struct node *n, uint32_t node, uint64_t id,
                        struct kv_bytes tail);
void diag_collect_tick(struct node *n);
uint64_t diag_collect_deadline_ms(const struct node *n);
/* Ends what still waits. */
void diag_collect_free(struct node *n);

#endif
