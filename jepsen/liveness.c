/* jepsen/liveness.c - limits on failures, elections and traffic over slow links. */
#include "jepsen/liveness.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"

enum {
    LIVENESS_METRICS_BYTES = 1 << 20,
    LIVENESS_HTTP_MS = 5000,
    LIVENESS_FAILED_PERCENT = 10,
    /* Per group: the first one, and two for processes that get no CPU time. */
    LIVENESS_ELECTIONS = 3,
    LIVENESS_SENT_PERCENT = 150,
};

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

    if (r->workload != &workload_large || strcmp(r->o->nemesis, "wan") != 0) {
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
