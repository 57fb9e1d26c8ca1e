/* server/stages.h - where the time of requests goes, and which ones were slowest.
 *
 *   write  queue ──proposed──► disk ──durable──► peers ──committed──► apply ──► answer
 *   read   queue ──asked──► peers ──confirmed──► apply ──► (disk, if cold) ──► answer
 *
 * A request carries its own sums, and is in one stage at any time: so the stages add up
 * to its whole time on this node, also when it is tried again or fails. It is always
 * on. No clock is read for one request's sake: requests that move together share a
 * reading (node_clock_us()), and others take the last one (node_recent_us()).
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_STAGES_H
#define KV_SERVER_STAGES_H

#include "rpc/admin/diagnostics.h"
#include "rpc/trace.h"
#include "server/node.h"
#include "server/request/request.h"

enum {
    STAGES_BUCKETS = 17,
    STAGES_SLOWEST = 32,
    STAGES_SLOWEST_MS = 10 * 60 * 1000, /* For so long one is kept among them. */
    STAGES_NOTED_US = 10 * 1000,        /* A quicker one never is. */
    STAGES_SLOW_US = 500 * 1000,        /* From here on it is logged, */
    STAGES_LOG_MS = 10 * 1000,          /* but only one in this time. */
    STAGES_SYNCS_MS = 30 * 1000, /* Syncs "of late": in this time and the last. */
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

/* One of the slowest requests. It has nothing of keys, values or users. */
struct stages_slow {
    uint64_t end_ms; /* On the node's clock. */
    uint64_t total_us;
    uint32_t us[TRACE_STAGES];
    enum rpc_method method;
    int code;                          /* 0, or the KV_E* of its answer. */
    group_id group;                    /* 0: several, or none was found. */
    uint32_t passed_to;                /* The node that answered it; 0: this one. */
    char trace_id[TRACE_ID_BYTES + 1]; /* Of its traceparent; "". */
};

/* ---- life ---- */

KV_MUST_CHECK int stages_new(struct stages **out);
void stages_free(struct stages *s);

/* ---- work ---- */

/* The request's stage ends at `now_us`, and `next` begins. */
static inline void stages_enter(struct request *req, enum trace_stage next,
                                uint64_t now_us)
{
    struct request_stages *s = &req->stages;

    if (now_us > s->since_us) {
        s->us[s->now] += (uint32_t)(now_us - s->since_us); /* A minute at most. */
        s->since_us = now_us;
    }
    s->now = next;
}

/* A request ends with `code` (0 or KV_E*): counts it, if it is a client's of keys. */
void stages_end(struct request *req, int code);

/* So many commands of a Redis client were answered after `us`, as one request. */
void stages_commands(struct node *n, bool is_write, uint32_t count, uint64_t us);

/* A commit to the log has taken `us`. */
void stages_synced(struct node *n, uint64_t us);

/* What its option `trace` is answered with, as of now. */
void stages_trace(struct request *req, struct rpc_trace *out);

/* ---- looking in ---- */

/* "read", "write" */
const char *stages_kind_word(enum stages_kind kind);

/* Of the requests that this node carried out; those that it passed on count where they
 * went. Each one counts in every stage. */
const struct stages_histogram *stages_histogram(const struct node *n,
                                                enum stages_kind kind,
                                                enum trace_stage stage);

/* Fills in the counts and times of requests, of their stages, and of syncs. */
void stages_diag(struct node *n, struct diag *out);

/* The slowest of the last STAGES_SLOWEST_MS, the slowest first. Returns how many. */
uint32_t stages_slowest(const struct node *n, struct stages_slow out[STAGES_SLOWEST]);

#endif
