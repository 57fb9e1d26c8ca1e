/* jepsen/liveness.c - judges slow links, recoveries and the final state. */
#include "jepsen/liveness.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/text.h"

enum {
    LIVENESS_METRICS_BYTES = 1 << 20,
    LIVENESS_HTTP_MS = 5000,
    LIVENESS_FAILED_PERCENT = 10,
    /* Per group: the first one, and two for processes that get no CPU time. */
    LIVENESS_ELECTIONS = 3,
    LIVENESS_SENT_PERCENT = 150,
    RECOVERY_FAILED_PERCENT = 1,
    SETTLED_TRAFFIC_PERCENT = 150,
};

/* ---- slow links ---- */

uint64_t liveness_metric_sum(const char *text, const char *prefix)
{
    uint64_t sum = 0;

    for (const char *at = text; (at = strstr(at, prefix)) != NULL; at++) {
        const char *space = strchr(at, ' ');

        if ((at == text || at[-1] == '\n') && space != NULL) {
            sum += strtoull(space, NULL, 10);
        }
    }
    return sum;
}

void liveness_metrics_add(const char *text, struct liveness_counts *io)
{
    io->elections += liveness_metric_sum(text, "kvd_group_elections_won_total") -
                     liveness_metric_sum(text, "kvd_group_elections_asked_total");
    io->sent_bytes +=
        liveness_metric_sum(text, "kvd_peer_bytes_total{direction=\"out\"}");
}

static void limit_check(const struct liveness_counts *c, struct verdict *v,
                        const char *name, uint64_t value, uint64_t most)
{
    struct verdict_anomaly a = {.key = VERDICT_NO_KEY};

    verdict_fact(v, name, (double)value);
    if (value > most && c->was_paused) {
        /* A pause makes requests time out and, if it stops the network, causes
         * elections. */
        verdict_doubt(v,
                      "%" PRIu64
                      " %s exceed the limit, but kvjepsen was paused; repeat the run",
                      value, name);
    } else if (value > most) {
        snprintf(a.kind, sizeof a.kind, "too-many-%s", name);
        snprintf(a.text, sizeof a.text,
                 "%" PRIu64 " %s on a network that is only slow; the limit is %" PRIu64,
                 value, name, most);
        verdict_add(v, &a);
    }
}

void liveness_judge(const struct liveness_counts *c, struct verdict *v)
{
    limit_check(c, v, "elections", c->elections, LIVENESS_ELECTIONS * c->groups);
    limit_check(c, v, "failures", c->failed,
                (c->ok + c->failed) * LIVENESS_FAILED_PERCENT / 100);
    limit_check(c, v, "bytes", c->sent_bytes,
                c->value_bytes * LIVENESS_SENT_PERCENT / 100);
    verdict_fact(v, "value_bytes", (double)c->value_bytes);
    if (c->elections == 0 || c->sent_bytes == 0) {
        verdict_doubt(v, "the metrics show no election or no traffic");
    }
}

void liveness_check(struct run *r, struct cluster *c)
{
    uint64_t writes = r->ok_by_f[HISTORY_WRITE], reads = r->count.ok - writes;
    /* A write goes to the leader and each follower; a read may be forwarded. */
    struct liveness_counts counts = {.ok = r->count.ok,
                                     .failed = r->count.fail + r->count.info,
                                     .groups = r->o->groups + 1,
                                     .value_bytes = (writes * r->o->replicas + reads) *
                                                    WORKLOAD_LARGE_BYTES};
    struct verdict *v;
    char *text;

    if (r->workload != &workload_large || strcmp(r->o->nemesis, "wan") != 0 ||
        r->o->bottleneck != NULL) {
        return;
    }
    v = run_verdict(r, "liveness");
    text = kv_mem_zalloc(LIVENESS_METRICS_BYTES);
    for (uint32_t node = 1; node <= r->o->nodes; node++) {
        if (text != NULL &&
            cluster_http(c, node, "/metrics", text, LIVENESS_METRICS_BYTES,
                         LIVENESS_HTTP_MS) == 200) {
            liveness_metrics_add(text, &counts);
        } else {
            verdict_doubt(v, "cannot read the metrics of node %u", node);
        }
    }
    counts.was_paused = r->pauses.count > 0;
    liveness_judge(&counts, v);
    kv_mem_free(text);
}

/* ---- recovery ---- */

static void anomaly_add(struct verdict *v, const char *kind, const char *format, ...)
    KV_PRINTF(3, 4);

static void anomaly_add(struct verdict *v, const char *kind, const char *format, ...)
{
    struct verdict_anomaly a = {.key = VERDICT_NO_KEY};
    va_list args;

    snprintf(a.kind, sizeof a.kind, "%s", kind);
    va_start(args, format);
    vsnprintf(a.text, sizeof a.text, format, args);
    va_end(args);
    verdict_add(v, &a);
}

/* A time without any fault, and the puts that lie wholly within it. */
struct calm {
    int64_t begin_ns, end_ns;
    int64_t grace_ns;        /* Puts that begin so soon are not judged. */
    uint64_t judged, failed; /* Of the others. */
    int64_t failed_ns;       /* The latest start of any failed put, from begin_ns. */
};

static void calm_count(struct calm *c, const struct bulk_log *log, uint64_t zero_ns)
{
    for (size_t i = 0; i < log->count; i++) {
        const struct bulk_put *p = &log->puts[i];
        const int64_t since_ns = (int64_t)(p->begin_ns - zero_ns) - c->begin_ns;

        if (since_ns < 0 || (int64_t)(p->end_ns - zero_ns) > c->end_ns) {
            continue;
        }
        if (!p->is_ok) {
            c->failed_ns = KV_MAX(c->failed_ns, since_ns);
        }
        if (since_ns >= c->grace_ns) {
            c->judged++;
            c->failed += !p->is_ok;
        }
    }
}

static bool calm_is_served(const struct calm *c)
{
    return c->failed * 100 <= c->judged * RECOVERY_FAILED_PERCENT;
}

/* Judges the time after fault `f`, which is the last to have ended. */
static void calm_judge(const struct run *r, const struct run_fault *f,
                       const struct calm *c, struct verdict *v)
{
    const int64_t end_ns = KV_MIN(c->end_ns, r->times.quiet_ns);
    const int64_t stalled_ns =
        KV_MAX(stalls_overlap_ns(&r->stalls, c->begin_ns, end_ns),
               stalls_overlap_ns(&r->pauses, c->begin_ns, end_ns));
    char text[sizeof v->text];

    if (calm_is_served(c)) {
        return;
    }
    snprintf(text, sizeof text,
             "%" PRIu64 " of %" PRIu64 " puts at half of the capacity failed from %g s "
             "after the end of #%u (%s)",
             c->failed, c->judged, (double)c->grace_ns / NS_PER_S, f->number, f->text);
    /* A machine that stalls for half of the time has no capacity to spare. */
    if (2 * stalled_ns >= end_ns - c->begin_ns) {
        verdict_doubt(v, "%s, but the machine stalled; repeat the run", text);
    } else {
        anomaly_add(v, "no-recovery", "%s", text);
    }
}

/* Returns when the fault at `index` began, or the end of time behind the last. */
static int64_t fault_begin_ns(const struct run *r, uint32_t index)
{
    return index < r->faults_count ? r->faults[index].begin_ns : INT64_MAX;
}

void liveness_judge_recovery(const struct run *r, const struct bulk_log *log,
                             uint64_t begin_ns, struct verdict *v)
{
    struct calm clean = {.end_ns = fault_begin_ns(r, 0)};
    const struct run_fault *last = r->faults;
    uint64_t judged = 0, failed = 0;
    int64_t recovery_ns = 0;

    calm_count(&clean, log, begin_ns);
    if (!calm_is_served(&clean)) {
        verdict_doubt(v,
                      "%" PRIu64 " of %" PRIu64 " puts failed before the first fault, "
                      "so the capacity is lower than measured; repeat the run",
                      clean.failed, clean.judged);
        return;
    }
    for (uint32_t i = 0; i < r->faults_count; i++) {
        struct calm c = {.end_ns = fault_begin_ns(r, i + 1),
                         .grace_ns = r->o->recovery_max_ms * NS_PER_MS};

        /* Faults may overlap. */
        if (run_fault_end_ns(r, &r->faults[i]) >= run_fault_end_ns(r, last)) {
            last = &r->faults[i];
        }
        c.begin_ns = run_fault_end_ns(r, last);
        calm_count(&c, log, begin_ns);
        calm_judge(r, last, &c, v);
        judged += c.judged;
        failed += c.failed;
        recovery_ns = KV_MAX(recovery_ns, c.failed_ns);
    }
    verdict_fact(v, "judged", (double)judged);
    verdict_fact(v, "failed", (double)failed);
    verdict_fact(v, "last_failure_s", (double)recovery_ns / NS_PER_S);
    if (log->is_incomplete) {
        verdict_doubt(v, "there was no memory to record all puts");
    } else if (judged == 0) {
        verdict_doubt(v, "no put began --recovery-max after a fault; raise --quiet");
    }
}

/* ---- the final state ---- */

static bool is_traffic_higher(const struct liveness_rest *before,
                              const struct liveness_rest *after)
{
    return after->bytes_per_s * 100 > before->bytes_per_s * SETTLED_TRAFFIC_PERCENT;
}

bool liveness_is_settled(const struct liveness_rest *before,
                         const struct liveness_rest *after)
{
    return after->unready == 0 && after->tunneled == 0 && after->finding[0] == '\0' &&
           after->bytes_per_s != 0 && !is_traffic_higher(before, after);
}

static void nodes_anomaly_add(struct verdict *v, const char *kind, const char *what,
                              uint32_t mask)
{
    char nodes[64] = "";

    if (mask != 0) {
        text_add_nodes(nodes, sizeof nodes, mask);
        anomaly_add(v, kind, "after the longest hold-down, these nodes %s:%s", what,
                    nodes);
    }
}

void liveness_judge_settled(const struct liveness_rest *before,
                            const struct liveness_rest *after, struct verdict *v)
{
    verdict_fact(v, "bytes_per_s_before", (double)before->bytes_per_s);
    verdict_fact(v, "bytes_per_s_after", (double)after->bytes_per_s);
    if (!liveness_is_settled(before, before)) {
        verdict_doubt(v, "the cluster was not at rest before the load%s%s",
                      before->finding[0] != '\0' ? ": " : "", before->finding);
        return;
    }
    nodes_anomaly_add(v, "not-ready", "are not ready", after->unready);
    nodes_anomaly_add(v, "tunnel", "have an indirect link", after->tunneled);
    if (after->finding[0] != '\0') {
        anomaly_add(v, "finding",
                    "after the longest hold-down, kvctl check reports: %s",
                    after->finding);
    }
    if (is_traffic_higher(before, after)) {
        anomaly_add(v, "idle-traffic",
                    "after the longest hold-down, idle nodes send %" PRIu64
                    " bytes per second instead of %" PRIu64,
                    after->bytes_per_s, before->bytes_per_s);
    }
    if (after->bytes_per_s == 0) {
        verdict_doubt(v, "the idle traffic could not be measured");
    }
}
