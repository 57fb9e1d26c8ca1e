/* jepsen/bottleneck.c - limits, loads and observes a cluster; see bottleneck.h. */
#include "jepsen/bottleneck.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "jepsen/liveness.h"

enum {
    PLACEMENT_MS = 10000, /* Leaders move from 5 s after the last node has started. */
    IDLE_MS = 10000,      /* Traffic is counted for so long. */
    ASK_MS = 5000,
    PAGE_BYTES = 1 << 20,
    CAPACITY_WRITERS = 24,
    CAPACITY_WARMUP_MS = 5000,
    CAPACITY_MS = 10000,
    /* Beyond the hold-down: for the test of a link, and for leaders to return. */
    SETTLE_SPARE_MS = 30000,
    SETTLE_ROUNDS = (NEMESIS_HOLD_DOWN_MS + SETTLE_SPARE_MS) / IDLE_MS,
};

static const struct {
    const char *name;
    struct fault_limits limits;
} bottlenecks[] = {
    {"link", {.link_bytes_per_s = 500000, .link_queue_us = 100000}},
    {"site", {.link_bytes_per_s = 500000, .link_queue_us = 100000, .link_node = 3}},
    {"disk", {.disk_bytes_per_s = 2000000}},
    {"cpu", {.cpu_percent = 5}},
};

struct bottleneck {
    struct cluster *c;
    struct bulk *load;
    double capacity; /* Puts per second. */
    struct liveness_rest before;
    char baseline[PAGE_BYTES]; /* /v1/cluster before the load. */
    char page[PAGE_BYTES];
};

const struct fault_limits *bottleneck_limits(const char *name)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(bottlenecks); i++) {
        if (strcmp(bottlenecks[i].name, name) == 0) {
            return &bottlenecks[i].limits;
        }
    }
    return NULL;
}

/* ---- the cluster at rest ---- */

/* Leaves the answer in b->page, which is empty after a failure. */
static bool page_get(struct bottleneck *b, uint32_t node, const char *path)
{
    if (cluster_http(b->c, node, path, b->page, sizeof b->page, ASK_MS) != 200) {
        b->page[0] = '\0';
        return false;
    }
    return true;
}

/* Observes all but the traffic, and returns the bytes that the nodes have sent. */
static uint64_t state_observe(struct bottleneck *b, struct liveness_rest *out)
{
    struct liveness_counts counts = {0};

    *out = (struct liveness_rest){0};
    for (uint32_t node = 1; node <= cluster_size(b->c); node++) {
        if (!page_get(b, node, "/readyz") || !page_get(b, node, "/metrics")) {
            out->unready |= CLUSTER_BIT(node);
            continue;
        }
        liveness_metrics_add(b->page, &counts);
        if (liveness_metric_sum(b->page, "kvd_link_indirect{") != 0) {
            out->tunneled |= CLUSTER_BIT(node);
        }
    }
    (void)page_get(b, 1, "/v1/cluster");
    (void)health_is_clean(b->baseline, b->page, out->finding);
    return counts.sent_bytes;
}

/* The state is that at the end of the time in which the traffic is counted. */
static void rest_observe(struct bottleneck *b, struct liveness_rest *out)
{
    const uint64_t before = state_observe(b, out);
    const uint64_t begin_ms = monotonic_ms();
    const bool was_whole = out->unready == 0;
    uint64_t after;

    uv_sleep(IDLE_MS);
    after = state_observe(b, out);
    if (was_whole && out->unready == 0 && after >= before) {
        out->bytes_per_s = (after - before) * MS_PER_S / (monotonic_ms() - begin_ms);
    }
}

static void settled_check(struct bottleneck *b, struct run *r)
{
    const uint64_t begin_ms = monotonic_ms();
    struct verdict *v = run_verdict(r, "settled");
    struct liveness_rest after;

    if (r->cut_short[0] != '\0') {
        verdict_doubt(v, "the run ended early");
        return;
    }
    /* Rounds are counted instead of time, so that a pause of kvjepsen uses up one. */
    for (uint32_t round = 0; round < SETTLE_ROUNDS; round++) {
        rest_observe(b, &after);
        if (liveness_is_settled(&b->before, &after) ||
            !liveness_is_settled(&b->before, &b->before)) {
            break;
        }
    }
    verdict_fact(v, "waited_s", (double)(monotonic_ms() - begin_ms) / MS_PER_S);
    liveness_judge_settled(&b->before, &after, v);
}

/* ---- the load ---- */

/* Returns the puts per second of a closed loop, or 0. */
static double capacity_measure(struct cluster *c)
{
    const struct bulk_options o = {.writers = CAPACITY_WRITERS};
    const uint64_t from_ns = monotonic_ns() + CAPACITY_WARMUP_MS * NS_PER_MS;
    const uint64_t to_ns = from_ns + CAPACITY_MS * NS_PER_MS;
    struct bulk *writers = bulk_start(c, &o);
    struct bulk_log log = {0};
    uint64_t count = 0;

    uv_sleep(CAPACITY_WARMUP_MS + CAPACITY_MS);
    (void)bulk_stop(writers, &log);
    for (size_t i = 0; i < log.count; i++) {
        const struct bulk_put *p = &log.puts[i];

        count += p->is_ok && p->end_ns >= from_ns && p->end_ns < to_ns;
    }
    kv_mem_free(log.puts);
    return (double)count * MS_PER_S / CAPACITY_MS;
}

/* Returns why the load has not started, or NULL. */
static const char *load_start(struct bottleneck *b, const struct fault_limits *limits,
                              struct nemesis *n)
{
    uint32_t bytes_per_s;

    /* A majority commits without the narrow site, at a rate that it cannot follow. */
    if (limits->link_node != 0) {
        b->capacity = (double)limits->link_bytes_per_s / BULK_VALUE_BYTES;
    } else {
        b->capacity = capacity_measure(b->c);
    }
    if (b->capacity == 0) {
        return "no put succeeded while the capacity was measured";
    }
    bytes_per_s = (uint32_t)(b->capacity * BULK_VALUE_BYTES);
    nemesis_capacity_set(n, bytes_per_s);
    b->load = bulk_start(b->c, &(struct bulk_options){.bytes_per_s = bytes_per_s / 2});
    return b->load == NULL ? "cannot start the bulk writes" : NULL;
}

struct bottleneck *bottleneck_begin(struct run *r, struct cluster *c, struct nemesis *n)
{
    const char *name = r->o->bottleneck, *why;
    struct bottleneck *b;

    if (name == NULL) {
        return NULL;
    }
    b = kv_mem_zalloc(sizeof *b);
    if (b == NULL) {
        why = "out of memory";
        goto fail;
    }
    b->c = c;
    if (fault_limit(c, bottleneck_limits(name)) != 0) {
        why = cluster_error(c);
        goto fail;
    }
    printf("measuring the idle traffic and the capacity, for up to 40 s\n");
    fflush(stdout);
    uv_sleep(PLACEMENT_MS);
    (void)page_get(b, 1, "/v1/cluster");
    memcpy(b->baseline, b->page, sizeof b->baseline);
    rest_observe(b, &b->before);
    why = load_start(b, bottleneck_limits(name), n);
    if (why == NULL) {
        return b;
    }

fail:
    snprintf(r->error, sizeof r->error, "--bottleneck %s: %s", name, why);
    kv_mem_free(b);
    return NULL;
}

void bottleneck_load_end(struct bottleneck *b)
{
    if (b != NULL) {
        bulk_finish(b->load);
    }
}

void bottleneck_end(struct bottleneck *b, struct run *r, uint64_t begin_ns)
{
    struct bulk_log log = {0};

    if (b == NULL) {
        return;
    }
    (void)bulk_stop(b->load, &log);
    if (r->error[0] == '\0') {
        struct verdict *v = run_verdict(r, "recovered");

        verdict_fact(v, "capacity_per_s", b->capacity);
        liveness_judge_recovery(r, &log, begin_ns, v);
        settled_check(b, r);
    }
    kv_mem_free(log.puts);
    kv_mem_free(b);
}
