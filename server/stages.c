/* server/stages.c - records request latency in histograms, a slow list and the log. */
#include "server/stages.h"

#include <stdio.h>

#include "common/base/err.h"

const uint64_t stages_bucket_us[STAGES_BUCKETS] = {
    10,    25,    50,    100,    250,    500,     1000,     2500,       5000,
    10000, 25000, 50000, 100000, 250000, 1000000, 10000000, UINT64_MAX,
};

/* Durations of log commits. Every STAGES_SYNCS_MS, `newer` is copied to `older` and
 * `all` to `newer`, so `all` minus `older` covers the recent commits. */
struct syncs {
    struct diag_times all, newer, older;
    uint64_t newer_ms;
    uint64_t slow_ms; /* When the p99 became slow; 0 if it is not slow. */
};

struct stages {
    struct stages_histogram histograms[STAGES_KINDS][TRACE_STAGES];
    uint64_t requests[STAGES_KINDS]; /* Requests from this node's own clients. */
    struct diag_times latency[STAGES_KINDS]; /* Their latency, excluding ranges. */
    struct syncs syncs;
    struct stages_slow slowest[STAGES_SLOWEST]; /* Unordered; total_us 0: unused. */
    uint64_t least_us;       /* The shortest total_us in `slowest`. */
    uint64_t least_until_ms; /* When the first entry of `slowest` expires. */
    uint64_t log_ms;         /* Earliest time of the next log line. */
    uint64_t unlogged;       /* Slow requests since the last line. */
};

NODE_SERVICE_STATE(stages);

static void times_add(struct diag_times *times, uint64_t us, uint32_t count)
{
    uint32_t i = 0;

    while (us > diag_bucket_us[i]) {
        i++;
    }
    times->buckets[i] += count;
}

/* ---- fsync latency ---- */

static uint64_t syncs_p99_us(const struct syncs *s)
{
    return diag_quantile_us(&s->all, &s->older, 990);
}

static void syncs_age(struct syncs *s, uint64_t now_ms)
{
    if (now_ms < s->newer_ms + STAGES_SYNCS_MS) {
        return;
    }
    s->older = now_ms < s->newer_ms + 2 * (uint64_t)STAGES_SYNCS_MS ? s->newer : s->all;
    s->newer = s->all;
    s->newer_ms = now_ms;
    if (syncs_p99_us(s) <= DIAG_SYNC_SLOW_US) {
        s->slow_ms = 0;
    } else if (s->slow_ms == 0) {
        s->slow_ms = now_ms;
    }
}

void stages_synced(struct node *n, uint64_t us)
{
    syncs_age(&n->stages->syncs, n->now_ms);
    times_add(&n->stages->syncs.all, us, 1);
}

/* ---- the slowest requests ---- */

/* Returns the entry's duration, or 0 if the entry is unused or has expired. */
static uint64_t kept_us(const struct stages_slow *slow, uint64_t now_ms)
{
    return now_ms < slow->end_ms + STAGES_SLOWEST_MS ? slow->total_us : 0;
}

static struct stages_slow *fastest(struct stages *s, uint64_t now_ms)
{
    struct stages_slow *found = &s->slowest[0];

    for (uint32_t i = 1; i < STAGES_SLOWEST; i++) {
        if (kept_us(&s->slowest[i], now_ms) < kept_us(found, now_ms)) {
            found = &s->slowest[i];
        }
    }
    return found;
}

/* Replaces the fastest entry. */
static void slowest_add(struct stages *s, const struct stages_slow *slow)
{
    *fastest(s, slow->end_ms) = *slow;
    s->least_us = kept_us(fastest(s, slow->end_ms), slow->end_ms);
    s->least_until_ms = UINT64_MAX;
    for (uint32_t i = 0; i < STAGES_SLOWEST; i++) {
        s->least_until_ms =
            KV_MIN(s->least_until_ms, s->slowest[i].end_ms + STAGES_SLOWEST_MS);
    }
}

uint32_t stages_slowest(const struct node *n, struct stages_slow out[STAGES_SLOWEST])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < STAGES_SLOWEST; i++) {
        const struct stages_slow *slow = &n->stages->slowest[i];
        uint32_t at = count;

        if (kept_us(slow, n->now_ms) == 0) {
            continue;
        }
        for (; at > 0 && out[at - 1].total_us < slow->total_us; at--) {
            out[at] = out[at - 1];
        }
        out[at] = *slow;
        count++;
    }
    return count;
}

static uint32_t whole_ms(uint64_t us)
{
    return (uint32_t)(us / US_PER_MS);
}

static void slow_log(struct node *n, const struct stages_slow *slow)
{
    char to[32] = "";

    if (slow->passed_to != 0) {
        (void)snprintf(to, sizeof to, " passed_to=%u", slow->passed_to);
    }
    node_log(n, LOG_WARN,
             "request=slow method=%s group=%u outcome=%s ms=%u queue=%u disk=%u "
             "peers=%u apply=%u answer=%u others=%llu%s%s%s",
             rpc_method_name(slow->method), slow->group,
             slow->code == 0 ? "ok" : kv_err_word(slow->code), whole_ms(slow->total_us),
             whole_ms(slow->us[TRACE_QUEUE]), whole_ms(slow->us[TRACE_DISK]),
             whole_ms(slow->us[TRACE_PEERS]), whole_ms(slow->us[TRACE_APPLY]),
             whole_ms(slow->us[TRACE_ANSWER]), (unsigned long long)n->stages->unlogged,
             to, slow->trace_id[0] != '\0' ? " trace=" : "", slow->trace_id);
}

static void slow_record(const struct request *req, int code, uint64_t total_us)
{
    struct node *n = req->node;
    struct stages *s = n->stages;
    struct kv_bytes parent = req->rpc.options.trace_parent;
    struct stages_slow slow = {.end_ms = n->now_ms,
                               .total_us = total_us,
                               .method = req->rpc.method,
                               .code = code,
                               .group = req->group < KV_GROUPS_MAX ? req->group : 0,
                               .passed_to = req->stages.passed_to};

    memcpy(slow.us, req->stages.us, sizeof slow.us);
    if (parent.len == TRACE_PARENT_BYTES) { /* The decoder has validated the format. */
        memcpy(slow.trace_id, parent.data + TRACE_ID_AT, TRACE_ID_BYTES);
    }
    if (total_us > s->least_us || n->now_ms >= s->least_until_ms) {
        slowest_add(s, &slow);
    }
    if (total_us >= STAGES_SLOW_US && n->now_ms < s->log_ms) {
        s->unlogged++;
    } else if (total_us >= STAGES_SLOW_US) {
        slow_log(n, &slow);
        s->log_ms = n->now_ms + STAGES_LOG_MS;
        s->unlogged = 0;
    }
}

/* ---- completed requests ---- */

static void histogram_add(struct stages_histogram *h, uint32_t us)
{
    uint32_t i = 0;

    while (us > stages_bucket_us[i]) {
        i++;
    }
    h->buckets[i]++;
    h->sum_us += us;
}

void stages_end(struct request *req, int code)
{
    struct node *n = req->node;
    uint64_t total_us = 0;

    /* The client retries NOT_LEADER elsewhere. */
    if (!req->stages.counts || code == KV_ENOTLEADER) {
        return;
    }
    stages_enter(req, TRACE_ANSWER, node_recent_us(n));
    for (uint32_t i = 0; i < TRACE_STAGES; i++) {
        total_us += req->stages.us[i];
        if (req->stages.passed_to == 0) {
            histogram_add(&n->stages->histograms[req->is_write][i], req->stages.us[i]);
        }
    }
    if (req->origin == REQ_FROM_CONN) {
        n->stages->requests[req->is_write]++;
        if (rpc_method_kind(req->rpc.method) != RPC_KIND_RANGE) {
            times_add(&n->stages->latency[req->is_write], total_us, 1);
        }
    }
    if (total_us >= STAGES_KEPT_US) {
        slow_record(req, code, total_us);
    }
}

void stages_commands(struct node *n, bool is_write, uint32_t count, uint64_t us)
{
    n->stages->requests[is_write] += count;
    times_add(&n->stages->latency[is_write], us, count);
}

void stages_trace(struct request *req, struct rpc_trace *out)
{
    struct node *n = req->node;

    stages_enter(req, TRACE_ANSWER, node_clock_us(n));
    out->node = n->config.id;
    out->asked = req->origin == REQ_FROM_PEER ? req->asker.node : n->config.id;
    memcpy(out->us, req->stages.us, sizeof out->us);
}

/* ---- queries ---- */

const char *stages_kind_word(enum stages_kind kind)
{
    return kind == STAGES_WRITE ? "write" : "read";
}

const struct stages_histogram *stages_histogram(const struct node *n,
                                                enum stages_kind kind,
                                                enum trace_stage stage)
{
    KV_ASSERT(kind < STAGES_KINDS && stage < TRACE_STAGES);
    return &n->stages->histograms[kind][stage];
}

static struct diag_stages sums_of(const struct stages_histogram *histograms)
{
    struct diag_stages sums = {0};

    for (uint32_t i = 0; i < STAGES_BUCKETS; i++) {
        sums.count += histograms[TRACE_QUEUE].buckets[i];
    }
    for (uint32_t i = 0; i < TRACE_STAGES; i++) {
        sums.us[i] = histograms[i].sum_us;
    }
    return sums;
}

void stages_diag(struct node *n, struct diag *out)
{
    struct stages *s = n->stages;

    out->reads = s->requests[STAGES_READ];
    out->writes = s->requests[STAGES_WRITE];
    out->gets = s->latency[STAGES_READ];
    out->puts = s->latency[STAGES_WRITE];
    out->read_stages = sums_of(s->histograms[STAGES_READ]);
    out->write_stages = sums_of(s->histograms[STAGES_WRITE]);
    syncs_age(&s->syncs, n->now_ms);
    out->syncs = s->syncs.all;
    out->sync_p99_us = syncs_p99_us(&s->syncs);
    if (s->syncs.slow_ms != 0 && out->sync_p99_us > DIAG_SYNC_SLOW_US) {
        out->sync_slow_ms = n->now_ms - s->syncs.slow_ms;
    }
}
