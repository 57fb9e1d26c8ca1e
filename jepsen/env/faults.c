/* jepsen/env/faults.c - links, CPU, disk layer and clock of a running cluster. */
#include "jepsen/env/faults.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "jepsen/env/cluster_parts.h"
#include "jepsen/env/power.h"
#include "common/base/bytes.h"
#include "common/base/err.h"

enum {
    CLOCK_ASK_MS = 1000
};

/* ---- links ---- */

void fault_cut(struct cluster *c, const struct fault_grudge *g)
{
    const struct keeper_request q = {.verb = KEEPER_CUT, .grudge = *g};
    struct keeper_reply r;

    (void)cluster_ask(c, &q, &r); /* A keeper that is gone has cut everything. */
}

/* Returns the shape, narrowed to the limit of the links between nodes. */
static struct fault_link link_limited(const struct cluster *c, uint32_t from,
                                      uint32_t to, struct fault_link link)
{
    const uint32_t limit = c->limits.link_bytes_per_s;
    const uint32_t node = c->limits.link_node;

    if (limit == 0 || from == FAULT_CLIENTS || to == FAULT_CLIENTS ||
        (node != 0 && from != node && to != node)) {
        return link;
    }
    if (link.rate_bytes_per_s == 0 || link.rate_bytes_per_s > limit) {
        link.rate_bytes_per_s = limit;
        link.queue_us = c->limits.link_queue_us;
    }
    return link;
}

int fault_shape(struct cluster *c, uint32_t from, uint32_t to,
                const struct fault_link *link)
{
    const struct keeper_request q = {.verb = KEEPER_SHAPE,
                                     .from = from,
                                     .to = to,
                                     .link = link_limited(c, from, to, *link)};
    struct keeper_reply r;

    if (from > c->nodes || to > c->nodes || from == to) {
        return cluster_fail(c, KV_EINVAL, "no link from %u to %u", from, to);
    }
    if (c->env == CLUSTER_VETH) {
        return cluster_fail(c, KV_EINVAL,
                            "--env veth can cut links but not delay or throttle them");
    }
    if (c->env == CLUSTER_PROXY &&
        (link->duplicate_ppm != 0 || link->reorder_ppm != 0)) {
        return cluster_fail(c, KV_EINVAL,
                            "--env proxy cannot duplicate or reorder packets");
    }
    return cluster_ask(c, &q, &r);
}

static int shapes_reset(struct cluster *c)
{
    const struct fault_link none = {0};
    int rc = 0;

    for (uint32_t from = 0; from <= c->nodes; from++) {
        for (uint32_t to = 0; rc == 0 && to <= c->nodes; to++) {
            if (from != to) {
                rc = fault_shape(c, from, to, &none);
            }
        }
    }
    return rc;
}

void fault_heal_links(struct cluster *c)
{
    const struct keeper_request q = {.verb = KEEPER_HEAL};
    struct keeper_reply r;

    if (c->limits.link_bytes_per_s == 0) {
        (void)cluster_ask(c, &q, &r);
        return;
    }
    /* Even a moment without the limit would empty the queues. */
    fault_cut(c, &(struct fault_grudge){{0}});
    (void)shapes_reset(c);
}

static void probe(struct cluster *c, uint32_t from, uint32_t to, uint32_t count,
                  uint32_t bytes, uint32_t wait_ms, struct fault_probe *out)
{
    const struct keeper_request q = {.verb = KEEPER_PROBE,
                                     .from = from,
                                     .to = to,
                                     .count = count,
                                     .bytes = bytes,
                                     .wait_ms = wait_ms};
    struct keeper_reply r;

    KV_ASSERT(from <= c->nodes && to <= c->nodes && from != to);
    KV_ASSERT(count >= 1 && count <= NET_PROBES_MAX);
    (void)cluster_ask(c, &q, &r); /* Gone: nothing was sent, and the result says so. */
    *out = r.probe;
}

void fault_probe(struct cluster *c, uint32_t from, uint32_t to, uint32_t count,
                 uint32_t wait_ms, struct fault_probe *out)
{
    probe(c, from, to, count, FAULT_PROBE_BYTES, wait_ms, out);
}

void fault_probe_large(struct cluster *c, uint32_t from, uint32_t to, uint32_t count,
                       uint32_t wait_ms, struct fault_probe *out)
{
    probe(c, from, to, count, FAULT_PROBE_LARGE_BYTES, wait_ms, out);
}

void fault_cpu(struct cluster *c, uint32_t node, uint32_t percent)
{
    const struct keeper_request q = {
        .verb = KEEPER_CPU, .node = node, .percent = percent};
    struct keeper_reply r;

    KV_ASSERT(node >= 1 && node <= c->nodes && percent >= 1 && percent <= 100);
    (void)cluster_ask(c, &q, &r);
}

/* ---- disk layer ---- */

static struct layer_control *layer_of(struct cluster *c, uint32_t node)
{
    KV_ASSERT(node >= 1 && node <= c->nodes);
    if (c->layers[node] == NULL) {
        (void)cluster_fail(c, KV_EINVAL,
                           "this fault needs the disk layer; remove --bare-disk");
    }
    return c->layers[node];
}

static void disk_set(struct layer_control *l, const struct fault_disk *d)
{
    atomic_store(&l->sync_delay_us, d->sync_delay_us);
    atomic_store(&l->write_delay_us, d->write_delay_us);
    atomic_store(&l->hung, d->hung);
    atomic_store(&l->lookup_delay_ms, d->lookup_delay_ms);
    atomic_store(&l->failing, d->failing);
    if (d->full && atomic_load(&l->full) == 0) {
        atomic_store(&l->free_bytes, 0);
    }
    atomic_store(&l->full, d->full);
}

int fault_disk(struct cluster *c, uint32_t node, const struct fault_disk *d)
{
    struct layer_control *l = layer_of(c, node);

    if (l == NULL) {
        return KV_EINVAL;
    }
    disk_set(l, d);
    return 0;
}

int fault_evict(struct cluster *c, uint32_t node)
{
    struct layer_control *l = layer_of(c, node);

    if (l == NULL) {
        return KV_EINVAL;
    }
    atomic_store(&l->evicts, 1);
    return 0;
}

uint32_t fault_sync_us_take(struct cluster *c, uint32_t node)
{
    struct layer_control *l = c->layers[node];

    return l != NULL ? atomic_exchange(&l->sync_us_max, 0) : 0;
}

int fault_disk_seen(struct cluster *c, uint32_t node, struct fault_disk_seen *out)
{
    struct layer_control *l = layer_of(c, node);

    if (l == NULL) {
        return KV_EINVAL;
    }
    *out = (struct fault_disk_seen){
        .writes = atomic_load(&l->writes),
        .syncs = atomic_load(&l->syncs),
        .refused = atomic_load(&l->refused),
        .failed = atomic_load(&l->failed),
        .fetches = atomic_load(&l->fetches),
        .held = atomic_load(&l->held),
        .sync_us_max = fault_sync_us_take(c, node),
    };
    return 0;
}

/* kvd never syncs LOCK, so the disk layer could never empty its log if it followed that
 * file. Successive power failures instead leave the file's size without its bytes, an
 * empty file, and an intact one. */
static int lock_tear(struct cluster *c, uint32_t node)
{
    const uint64_t turn = (c->powers - 1) % 3;
    char path[CLUSTER_PATH_BYTES];
    struct stat st;

    cluster_path(c, node, "data/LOCK", path);
    if (turn == 2 || stat(path, &st) != 0) {
        return 0;
    }
    if (truncate(path, 0) != 0) {
        return KV_EIO;
    }
    if (turn == 0 && truncate(path, st.st_size) != 0) {
        return KV_EIO;
    }
    return 0;
}

int fault_power(struct cluster *c, uint32_t mask, uint32_t keep_ppm,
                uint64_t *out_lost_bytes)
{
    char data[CLUSTER_PATH_BYTES];
    char state[CLUSTER_PATH_BYTES];
    uint64_t total = 0;

    for (uint32_t i = 1; i <= c->nodes; i++) {
        if ((mask & CLUSTER_BIT(i)) != 0 && layer_of(c, i) == NULL) {
            return KV_EINVAL;
        }
    }
    cluster_kill(c, mask);
    for (uint32_t i = 1; i <= c->nodes; i++) {
        uint64_t lost = 0;
        int rc;

        if ((mask & CLUSTER_BIT(i)) == 0) {
            continue;
        }
        cluster_path(c, i, "data", data);
        cluster_path(c, i, "layer", state);
        rc = atomic_load(&c->layers[i]->broken) != 0
                 ? KV_ECORRUPT
                 : power_fail(data, state, keep_ppm, c->seed + ++c->powers, &lost);
        if (rc == 0) {
            rc = lock_tear(c, i);
        }
        if (rc != 0) {
            return cluster_fail(c, rc, "node %u: cannot apply the undo log: %s", i,
                                kv_err_text(rc));
        }
        total += lost;
    }
    if (out_lost_bytes != NULL) {
        *out_lost_bytes = total;
    }
    return 0;
}

/* ---- clock ---- */

static void clock_set(struct layer_control *l, int64_t offset_ms, uint32_t strobe_ms)
{
    atomic_store(&l->clock_strobe_ms, strobe_ms);
    atomic_store(&l->clock_offset_ms, offset_ms);
}

int fault_clock(struct cluster *c, uint32_t node, int64_t offset_ms, uint32_t strobe_ms)
{
    struct layer_control *l = layer_of(c, node);

    if (l == NULL) {
        return KV_EINVAL;
    }
    clock_set(l, offset_ms, strobe_ms);
    return 0;
}

int fault_clock_offset(struct cluster *c, uint32_t node, int64_t *out_offset_ms)
{
    struct layer_control *l = layer_of(c, node);
    char text[512];

    if (l == NULL) {
        return KV_EINVAL;
    }
    /* The node reads its wall clock for the header Date. */
    if (cluster_http(c, node, "/livez", text, sizeof text, CLOCK_ASK_MS) < 0) {
        return KV_ECONNECT;
    }
    *out_offset_ms = atomic_load(&l->clock_added_ms);
    return 0;
}

/* ---- all ---- */

int fault_limit(struct cluster *c, const struct fault_limits *limits)
{
    const bool needs_layer = limits->disk_bytes_per_s != 0 || limits->cpu_percent != 0;

    c->limits = *limits;
    for (uint32_t i = 1; needs_layer && i <= c->nodes; i++) {
        struct layer_control *l = layer_of(c, i);

        if (l == NULL) {
            return KV_EINVAL;
        }
        atomic_store(&l->write_bytes_per_s, limits->disk_bytes_per_s);
        atomic_store(&l->cpu_percent, limits->cpu_percent);
    }
    return limits->link_bytes_per_s != 0 ? shapes_reset(c) : 0;
}

void fault_heal_all(struct cluster *c)
{
    const struct fault_disk well = {0};

    fault_heal_links(c);
    for (uint32_t i = 1; i <= c->nodes; i++) {
        fault_cpu(c, i, 100);
        if (c->layers[i] != NULL) {
            disk_set(c->layers[i], &well);
            clock_set(c->layers[i], 0, 0);
        }
    }
    cluster_resume(c, CLUSTER_ALL(c->nodes));
}
