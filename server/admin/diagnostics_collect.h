/* server/admin/diagnostics_collect.h - collects the diagnostics of all nodes, for
 * cluster.facts, the HTTP port and the rebuild of a damaged state.
 *
 * A round queries every connected node. It produces a report when all of them have
 * replied, or after DIAG_COLLECT_ROUND_MS. Only one round runs at a time, and requests
 * that arrive during it share its report. Without consumers, n->diag_collect is NULL
 * and the module uses no memory or network.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_DIAGNOSTICS_COLLECT_H
#define KV_SERVER_ADMIN_DIAGNOSTICS_COLLECT_H

#include "common/base/duration.h"
#include "rpc/admin/diagnostics.h"
#include "server/node.h"

enum {
    DIAG_COLLECT_ROUND_MS = 300,    /* Plus two round trips. */
    DIAG_COLLECT_WAITING_MAX = 256, /* Requests per round; more get BUSY. */
};

/* X(name, interval between rounds in ms, duration of polling after the last use) */
#define DIAG_COLLECT_CONSUMER_MAP(X)         \
    X(DIAG_COLLECT_PAGE, 1000, 5 * MS_PER_S) \
    X(DIAG_COLLECT_REBUILD, 250, 1000)       \
    X(DIAG_COLLECT_METRICS, 15 * MS_PER_S, 5 * MS_PER_MINUTE)

enum diag_collect_consumer {
#define DIAG_COLLECT_CONSUMER_ENUM(name, every_ms, for_ms) name,
    DIAG_COLLECT_CONSUMER_MAP(DIAG_COLLECT_CONSUMER_ENUM)
#undef DIAG_COLLECT_CONSUMER_ENUM
    DIAG_COLLECT_CONSUMERS,
};

/* Returns the newest cluster report, valid until the node's next event, and sets
 * *out_age_ms to its age. Also schedules rounds at the interval of `who`, starting with
 * the next tick, which may be due immediately. Returns NULL if there is no report yet;
 * one follows within DIAG_COLLECT_ROUND_MS of that tick. */
const struct diag_report *diag_collect_newest(struct node *n,
                                              enum diag_collect_consumer who,
                                              uint64_t *out_age_ms);

/* Completes a cluster.facts request, immediately or when the round ends. */
void diag_collect_request(struct node *n, struct request *req);

/* ---- events ---- */

/* Handles a peer's reply. Returns false if no query with this id is awaited. */
bool diag_collect_on_reply(struct node *n, uint32_t node, uint64_t id,
                           struct kv_bytes tail);
/* Fails the waiting requests and frees the collector. */
void diag_collect_free(struct node *n);

#endif
