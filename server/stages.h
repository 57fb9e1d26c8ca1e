/* server/stages.h - request latency by stage, and the slowest requests.
 *
 *   write  queue ──proposed──► disk ──durable──► peers ──committed──► apply ──► answer
 *   read   queue ──ReadIndex──► peers ──confirmed──► apply ──► (disk) ──► answer
 *
 * A request is in exactly one stage at a time and accumulates its own durations. The
 * stages therefore add up to its total time on this node, even if it is retried or
 * fails. Measurement is always on, so it avoids reading the clock per request: a batch
 * shares one reading (node_clock_us()), and other transitions reuse the latest
 * (node_recent_us()).
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_STAGES_H
#define KV_SERVER_STAGES_H

#include "common/base/duration.h"
#include "rpc/admin/diagnostics.h"
#include "rpc/trace.h"
#include "server/node.h"
#include "server/request/request.h"

enum {
    STAGES_BUCKETS = 17,
    STAGES_SLOWEST = 32,
    STAGES_SLOWEST_MS = 10 * MS_PER_MINUTE, /* How long a slow request is kept. */
    STAGES_KEPT_US = 10 * US_PER_MS,        /* Faster requests are not kept. */
    STAGES_SLOW_US = 500 * US_PER_MS,       /* Slower requests are logged. */
    STAGES_LOG_MS = 10 * MS_PER_S,          /* Minimum interval between log lines. */
    /* The fsync p99 covers one to two such intervals. */
    STAGES_SYNCS_MS = 30 * MS_PER_S,
};

enum stages_kind {
    STAGES_READ,
    STAGES_WRITE,
    STAGES_KINDS,
};

/* Upper bounds of the buckets; the last one is UINT64_MAX. */
extern const uint64_t stages_bucket_us[STAGES_BUCKETS];

struct stages_histogram {
    uint64_t buckets[STAGES_BUCKETS]; /* Not cumulative. */
    uint64_t sum_us;
};

/* A slow request. It contains no keys, values or user names. */
struct stages_slow {
    uint64_t end_ms; /* On the node's monotonic clock. */
    uint64_t total_us;
    uint32_t us[TRACE_STAGES];
    enum rpc_method method;
    int code;                          /* 0, or the KV_E* code of the reply. */
    group_id group;                    /* 0 if it used several groups or none. */
    uint32_t passed_to;                /* The node it was forwarded to, or 0. */
    char trace_id[TRACE_ID_BYTES + 1]; /* From its traceparent, or "". */
};

/* ---- recording ---- */

/* Ends the request's current stage at `now_us` and begins `next`. */
static inline void stages_enter(struct request *req, enum trace_stage next,
                                uint64_t now_us)
{
    struct request_stages *s = &req->stages;

    if (now_us > s->since_us) {
        /* At most a minute, so it fits. */
        s->us[s->now] += (uint32_t)(now_us - s->since_us);
        s->since_us = now_us;
    }
    s->now = next;
}

/* Records a request that completes with `code` (0 or KV_E*). Only client requests for
 * keys are counted. */
void stages_end(struct request *req, int code);

/* Records `count` Redis commands that completed together after `us`. */
void stages_commands(struct node *n, bool is_write, uint32_t count, uint64_t us);

/* Records the duration of a log commit. */
void stages_synced(struct node *n, uint64_t us);

/* Writes the request's stage durations so far, for the `trace` option. */
void stages_trace(struct request *req, struct rpc_trace *out);

/* ---- queries ---- */

/* Returns "read" or "write". */
const char *stages_kind_word(enum stages_kind kind);

/* Returns a histogram of the requests that this node executed. A forwarded request
 * counts at the node that executed it. Every request counts in every stage. */
const struct stages_histogram *stages_histogram(const struct node *n,
                                                enum stages_kind kind,
                                                enum trace_stage stage);

/* Fills in the request counts, and the latency of requests, stages and fsyncs. */
void stages_diag(struct node *n, struct diag *out);

/* Writes the slowest requests of the last STAGES_SLOWEST_MS, slowest first, and returns
 * their number. */
uint32_t stages_slowest(const struct node *n, struct stages_slow out[STAGES_SLOWEST]);

#endif
