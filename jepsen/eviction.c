/* jepsen/eviction.c - starts the eviction of pages and confirms it; see eviction.h. */
#include "jepsen/eviction.h"

#include <stdio.h>

#include "common/base/arena.h"
#include "jepsen/env/auth.h"
#include "jepsen/env/faults.h"
#include "jepsen/liveness.h"

enum {
    EVICTION_METRICS_BYTES = 1 << 20,
    EVICTION_HTTP_MS = 5000,
    EVICTION_FILL_KEYS = 8,
    EVICTION_FILL_BYTES = 256 * 1024,
    EVICTION_FILL_MS = 60000,
};

/* kvd reads a small state back as a whole, instead of testing pages for each read. */
static bool state_fill(const struct run *r, struct cluster *c)
{
    void *value = kv_mem_zalloc(EVICTION_FILL_BYTES);
    struct kv_client *client = NULL;
    struct kv_options options;
    bool ok = false;

    kv_options_init(&options);
    options.endpoints = r->nodes[0].client;
    options.deadline_ms = EVICTION_FILL_MS;
    auth_options(c, auth_worker(c), &options);
    if (value != NULL) {
        ok = kv_new(&options, &client) == 0;
    }
    for (int i = 0; ok && i < EVICTION_FILL_KEYS; i++) {
        const struct kv_result *result;
        char key[32];

        snprintf(key, sizeof key, "eviction/%d", i);
        result =
            kv_wait(client, kv_put(kv_str(key), kv_mem(value, EVICTION_FILL_BYTES)));
        ok = result->error == 0;
        kv_result_free(result);
    }
    kv_free(client);
    kv_mem_free(value);
    return ok;
}

void eviction_begin(struct run *r, struct cluster *c)
{
    if (r->o->evict && !state_fill(r, c)) {
        snprintf(r->error, sizeof r->error, "--evict: cannot write to the new cluster");
    }
    for (uint32_t node = 1; r->o->evict && node <= r->o->nodes; node++) {
        if (fault_evict(c, node) != 0) {
            snprintf(r->error, sizeof r->error, "--evict: %s", cluster_error(c));
        }
    }
}

void eviction_check(struct run *r, struct cluster *c)
{
    uint64_t cold_reads = 0, fetches = 0;
    struct verdict *v;
    char *text;

    if (!r->o->evict) {
        return;
    }
    text = kv_mem_zalloc(EVICTION_METRICS_BYTES);
    for (uint32_t node = 1; text != NULL && node <= r->o->nodes; node++) {
        struct fault_disk_seen seen;

        if (cluster_http(c, node, "/metrics", text, EVICTION_METRICS_BYTES,
                         EVICTION_HTTP_MS) == 200) {
            cold_reads += liveness_metric_sum(text, "kvd_group_reads_cold_total");
        }
        if (fault_disk_seen(c, node, &seen) == 0) {
            fetches += seen.fetches;
        }
    }
    kv_mem_free(text);
    v = run_verdict(r, "eviction");
    verdict_fact(v, "cold_reads", (double)cold_reads);
    verdict_fact(v, "fetches", (double)fetches);
    if (cold_reads == 0 || fetches == 0) {
        verdict_doubt(v, "no read waited for an evicted page; use a --store that "
                         "is not on tmpfs");
    }
}
