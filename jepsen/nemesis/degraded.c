/* jepsen/nemesis/degraded.c - the nemeses lossy, narrow, mtu and far: one link, or all
 * links of one node to its peers, carry heartbeats but little else.
 *
 * Each fault names the nodes that would have to serve if its links were cut. The
 * availability checker requires prompt service from those. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    NARROW_BYTES_PER_S = 64000, /* 512 kbit/s. */
    NARROW_QUEUE_US = 100000,   /* A longer queue would delay heartbeats like a cut. */
    /* Each leader replicates its share of the writes over each of its links. */
    NARROW_BULK_BYTES_PER_S = 2 * NARROW_BYTES_PER_S,
    MTU_BYTES = 1400,
    MTU_BULK_BYTES_PER_S = 32000, /* Each link gets a large packet within a second. */
    FAR_DELAY_US = 400000,        /* One way. */
    PROBES = 5,
    PROBE_LOSSES = 10, /* A probe of a lossy link expects so many. */
    PROBE_LOST_MS = 300,
    PROBE_NARROW_MS = 1000, /* It passes in full if the queue drops a message. */
    PROBE_OPEN_MS = 5000,
};

/* One fault. */
struct degradation {
    struct fault_link shape;
    enum targets_way way;      /* Seen from the node, or the link's first node. */
    uint32_t bulk_bytes_per_s; /* For each node of the cluster; 0: no bulk writes. */
    /* Probes one degraded direction, and returns true if it has that shape. */
    bool (*probe)(struct nemesis *n, uint32_t from, uint32_t to,
                  const struct fault_link *shape, struct fault_probe *out);
};

static const char *degraded_open(struct nemesis *n)
{
    /* Under `upgrade`, that nemesis decides which binary a node runs. */
    if (cluster_old_version(n->c) != 0 && n->plan.items_count == 1) {
        cluster_role_set(n->c, 1, &(struct cluster_role){.old = true});
    }
    return n->nodes < 3 ? "at least 3 nodes" : NULL;
}

/* Returns the links between `node` and `peers`, in the directions of `way`. */
static struct fault_grudge links_between(uint32_t node, uint32_t peers,
                                         enum targets_way way)
{
    struct fault_grudge g = {{0}};

    for (uint32_t peer = 1; peer <= CLUSTER_NODES_MAX; peer++) {
        if ((peers & CLUSTER_BIT(peer)) == 0) {
            continue;
        }
        if (way != TARGETS_OUT) {
            g.from[node] |= 1u << peer;
        }
        if (way != TARGETS_IN) {
            g.from[peer] |= 1u << node;
        }
    }
    return g;
}

static bool links_degrade(struct nemesis *n, const struct fault_grudge *links,
                          const struct fault_link *shape, struct nemesis_outcome *out)
{
    for (uint32_t from = 1; from <= n->nodes; from++) {
        for (uint32_t to = 1; to <= n->nodes; to++) {
            if (targets_cuts(links, from, to) &&
                fault_shape(n->c, from, to, shape) != 0) {
                return nemesis_blame(out, "%s", cluster_error(n->c));
            }
        }
    }
    return true;
}

static uint32_t node_pick(struct nemesis *n, struct nemesis_fault *f)
{
    if (strcmp(f->word, "leaders") == 0) { /* Only guarantees.c uses this target. */
        return nemesis_leader(n, f);
    }
    return targets_any(&f->prng, CLUSTER_ALL(n->nodes));
}

static bool degraded_begin(struct nemesis *n, struct nemesis_fault *f,
                           const struct degradation *d, struct nemesis_outcome *out)
{
    const uint64_t begin_ms = monotonic_ms();
    const bool is_link = strncmp(f->word, "link", 4) == 0;
    const uint32_t all = CLUSTER_ALL(n->nodes);
    const uint32_t node = node_pick(n, f);
    const uint32_t others = all & ~CLUSTER_BIT(node);
    const uint32_t peer = targets_any(&f->prng, others);
    const uint32_t peers = is_link ? CLUSTER_BIT(peer) : others;
    const struct fault_grudge cut = links_between(node, peers, TARGETS_BOTH);
    const struct fault_grudge links = links_between(node, peers, d->way);
    const struct bulk_options bulk = {.mask = is_link ? all : others,
                                      .bytes_per_s = d->bulk_bytes_per_s * n->nodes};
    uint32_t from = node, to = peer;
    struct fault_probe p;
    bool is_seen;

    if (n->shaping) {
        return nemesis_blame(out, "another fault is already degrading the links");
    }
    /* Together with another kind of fault, any request may legitimately be slow. */
    if (n->plan.items_count <= 1) {
        out->healthy = tolerated_if_cut(n, &cut);
        out->prepared_ms = (uint32_t)(monotonic_ms() - begin_ms);
    }
    n->shaping = true;
    n->has_degraded = true;
    f->mask = CLUSTER_BIT(node);
    if (is_link) {
        f->mask |= peers;
    }
    if (!links_degrade(n, &links, &d->shape, out)) {
        return false;
    }
    if (d->way == TARGETS_IN) {
        from = peer;
        to = node;
    }
    is_seen = d->probe(n, from, to, &d->shape, &p);
    nemesis_say(out, "{:from %u, :to %u, :sent %u, :received %u, :median-us %u}", from,
                to, p.sent, p.received, p.median_us);
    if (!is_seen) {
        return nemesis_blame(out, "the probe detected no effect");
    }
    if (d->bulk_bytes_per_s == 0) {
        return true;
    }
    n->bulk = bulk_start(n->c, &bulk);
    if (n->bulk == NULL) {
        return nemesis_blame(out, "cannot start the bulk writes");
    }
    return true;
}

static bool degraded_end(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    bool is_healed = shapes_end(n, f, out);

    /* If this fault never started, the writes belong to another one. */
    if (f->mask != 0 && n->bulk != NULL) {
        uint64_t bytes = bulk_stop(n->bulk, NULL);

        n->bulk = NULL;
        nemesis_say(out, "{:bulk-bytes %" PRIu64 "}", bytes);
    }
    return is_healed;
}

/* ---- lossy ---- */

static const char *lossy_open(struct nemesis *n)
{
    /* The proxy's own connections never retransmit, so kvd could not see a loss. */
    if (cluster_env(n->c) != CLUSTER_NETNS) {
        return "real packets; run as root with --env netns";
    }
    return degraded_open(n);
}

static bool loss_probe(struct nemesis *n, uint32_t from, uint32_t to,
                       const struct fault_link *shape, struct fault_probe *out)
{
    fault_probe(n->c, from, to, PROBE_LOSSES * 1000000 / shape->loss_ppm, PROBE_LOST_MS,
                out);
    return out->received > 0 && out->received < out->sent;
}

static bool lossy_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    const uint32_t percent = (uint32_t)strtoul(strchr(f->word, '-') + 1, NULL, 10);
    const struct degradation d = {.shape = {.loss_ppm = percent * 10000},
                                  .probe = loss_probe};

    return degraded_begin(n, f, &d, out);
}

const struct nemesis_action nemesis_lossy = {
    .kind = {"lossy", "node-5 node-20 node-50 link-5 link-20 link-50",
             "drop 5, 20 or 50% of the packets of one node or link; needs --env netns",
             false, true, false},
    .f_begin = "start-lossy",
    .f_end = "stop-lossy",
    .begin = lossy_begin,
    .end = degraded_end,
    .open = lossy_open,
};

/* ---- narrow ---- */

static bool rate_probe(struct nemesis *n, uint32_t from, uint32_t to,
                       const struct fault_link *shape, struct fault_probe *out)
{
    const uint64_t wire_us =
        FAULT_PROBE_LARGE_BYTES * (uint64_t)US_PER_S / shape->rate_bytes_per_s;

    fault_probe_large(n->c, from, to, PROBES, PROBE_NARROW_MS, out);
    return out->min_us >= wire_us;
}

static bool narrow_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    static const struct degradation d = {
        .shape = {.rate_bytes_per_s = NARROW_BYTES_PER_S, .queue_us = NARROW_QUEUE_US},
        .bulk_bytes_per_s = NARROW_BULK_BYTES_PER_S,
        .probe = rate_probe};

    return degraded_begin(n, f, &d, out);
}

const struct nemesis_action nemesis_narrow = {
    .kind = {"narrow", "node link",
             "limit one node or link to 512 kbit/s, and write twice as much", false,
             true, false},
    .f_begin = "start-narrow",
    .f_end = "stop-narrow",
    .begin = narrow_begin,
    .end = degraded_end,
    .open = degraded_open,
};

/* ---- mtu ---- */

static bool size_probe(struct nemesis *n, uint32_t from, uint32_t to,
                       const struct fault_link *shape, struct fault_probe *out)
{
    struct fault_probe small, back;

    (void)shape;
    fault_probe(n->c, from, to, 1, PROBE_OPEN_MS, &small);
    fault_probe_large(n->c, to, from, 1, PROBE_OPEN_MS, &back);
    fault_probe_large(n->c, from, to, PROBES, PROBE_LOST_MS, out);
    return small.received > 0 && back.received > 0 && out->sent > 0 &&
           out->received == 0;
}

static bool mtu_begin(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    const struct degradation d = {.shape = {.packet_bytes_max = MTU_BYTES},
                                  .way = strcmp(f->word, "node-in") == 0 ? TARGETS_IN
                                                                         : TARGETS_OUT,
                                  .bulk_bytes_per_s = MTU_BULK_BYTES_PER_S,
                                  .probe = size_probe};

    return degraded_begin(n, f, &d, out);
}

const struct nemesis_action nemesis_mtu = {
    .kind =
        {"mtu", "node-in node-out link",
         "drop packets above 1,400 bytes to or from one node, or one way on one link",
         false, true, false},
    .f_begin = "start-mtu",
    .f_end = "stop-mtu",
    .begin = mtu_begin,
    .end = degraded_end,
    .open = degraded_open,
};

/* ---- far ---- */

static bool delay_probe(struct nemesis *n, uint32_t from, uint32_t to,
                        const struct fault_link *shape, struct fault_probe *out)
{
    fault_probe(n->c, from, to, PROBES, PROBE_OPEN_MS, out);
    return out->min_us >= shape->delay_us;
}

static bool far_begin(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    static const struct degradation d = {.shape = {.delay_us = FAR_DELAY_US},
                                         .probe = delay_probe};

    return degraded_begin(n, f, &d, out);
}

const struct nemesis_action nemesis_far = {
    .kind = {"far", "node link", "give one node or link a round trip of 800 ms", false,
             true, false},
    .f_begin = "start-far",
    .f_end = "stop-far",
    .begin = far_begin,
    .end = degraded_end,
    .open = degraded_open,
};
