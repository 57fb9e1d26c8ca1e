/* jepsen/nemesis/links.c - faults of the network: partition, packet, slow-link, wan. */
#include <stdio.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"
#include "common/base/err.h"

enum {
    PROBE_CUT_MS = 60, /* What has not come through a cut by then does not come. */
    PROBE_OPEN_MS = 500,
    PROBE_PAIRS = 3, /* Cut links looked at, and open ones. */
    PACKET_PROBES = 50,
    PACKET_PPM = 200000, /* 20 %, each packet by itself: no bursts. */
    PACKET_DELAY_US = 50000,
    PACKET_JITTER_US = 10000,
    PACKET_RATE = 125000, /* 1 Mbit/s. */
    SLOW_DELAY_US = 100000,
    SLOW_JITTER_US = 20000,
    WAN_NEAR_US = 5000, /* One way. */
    WAN_FAR_US = 40000,
    WAN_RATE = 4000000, /* 32 Mbit/s. */
};

/* ---- partition ---- */

/* "bridge-in" is a bridge, one way. */
static enum targets_way way_split(char *word)
{
    char *dash = strrchr(word, '-');

    if (dash != NULL && strcmp(dash, "-in") == 0) {
        *dash = '\0';
        return TARGETS_IN;
    }
    if (dash != NULL && strcmp(dash, "-out") == 0) {
        *dash = '\0';
        return TARGETS_OUT;
    }
    return TARGETS_BOTH;
}

/* {2 [1 3], ...}: who does not hear whom. */
static void grudge_say(const struct fault_grudge *g, uint32_t n,
                       struct nemesis_outcome *out)
{
    char text[NEMESIS_VALUE_BYTES] = "{";
    size_t at = 1;

    for (uint32_t to = 1; to <= n; to++) {
        char set[64];

        if (g->from[to] >> 1 != 0) {
            at += (size_t)snprintf(text + at, sizeof text - at, "%s%u %s",
                                   at > 1 ? ", " : "", to,
                                   nemesis_set(g->from[to] >> 1, set));
        }
    }
    nemesis_say(out, "%s}", text);
}

/* Looks at up to PROBE_PAIRS links that are cut, or are not. */
static bool links_look(struct nemesis *n, struct prng *p, const struct fault_grudge *g,
                       bool cut, struct nemesis_outcome *out)
{
    uint32_t seen = 0;

    for (int tries = 0; tries < 100 && seen < PROBE_PAIRS; tries++) {
        uint32_t from = (uint32_t)prng_between(p, 1, n->nodes);
        uint32_t to = (uint32_t)prng_between(p, 1, n->nodes);
        struct fault_probe probe;

        if (from == to || targets_cuts(g, from, to) != cut) {
            continue;
        }
        fault_probe(n->c, from, to, cut ? 2 : 5, cut ? PROBE_CUT_MS : PROBE_OPEN_MS,
                    &probe);
        if ((probe.received == 0) != cut || probe.sent == 0) {
            return nemesis_blame(out,
                                 "node %u sent %u probes to node %u, and %u arrived",
                                 from, probe.sent, to, probe.received);
        }
        seen++;
    }
    return true;
}

bool partition_cut(struct nemesis *n, struct nemesis_fault *f,
                   const struct fault_grudge *g, struct nemesis_outcome *out)
{
    fault_cut(n->c, g);
    n->cut = *g;
    grudge_say(g, n->nodes, out);
    targets_describe(g, n->nodes, out->text, sizeof out->text);
    return links_look(n, &f->prng, g, true, out) &&
           links_look(n, &f->prng, g, false, out);
}

/* Isolates the node from which a user's program reads, so that it can get stale values.
 * Only the round uses this shape. */
static bool reader_isolate(struct nemesis *n, struct nemesis_fault *f,
                           struct nemesis_outcome *out)
{
    const struct copies *copies = cluster_copies(n->c);
    struct fault_grudge g = {{0}};
    uint32_t node = copies->stale_read_node;

    if (node == 0) {
        node = KV_MAX(copies->read_node, 1u);
    }
    targets_side_cut(&g, n->nodes, CLUSTER_BIT(node), TARGETS_BOTH);
    return partition_cut(n, f, &g, out);
}

/* Cuts off a leader with the largest minority. Of three or four nodes it cuts off two,
 * so that the leader keeps a follower. Only guarantees.c uses this shape. */
static bool minority_isolate(struct nemesis *n, struct nemesis_fault *f,
                             struct nemesis_outcome *out)
{
    uint32_t side = CLUSTER_BIT(nemesis_leader(n, f));
    struct fault_grudge g = {{0}};

    while (targets_count(side) < KV_MAX((n->nodes - 1) / 2, 2u)) {
        side |= CLUSTER_BIT(targets_any(&f->prng, CLUSTER_ALL(n->nodes) & ~side));
    }
    targets_side_cut(&g, n->nodes, side, TARGETS_BOTH);
    return partition_cut(n, f, &g, out);
}

/* Cuts off the largest minority without that leader. Only guarantees.c uses this
 * shape. */
static bool followers_isolate(struct nemesis *n, struct nemesis_fault *f,
                              struct nemesis_outcome *out)
{
    const uint32_t followers =
        CLUSTER_ALL(n->nodes) & ~CLUSTER_BIT(nemesis_leader(n, f));
    struct fault_grudge g = {{0}};
    uint32_t side = 0;

    while (targets_count(side) < (n->nodes - 1) / 2) {
        side |= CLUSTER_BIT(targets_any(&f->prng, followers & ~side));
    }
    targets_side_cut(&g, n->nodes, side, TARGETS_BOTH);
    return partition_cut(n, f, &g, out);
}

static bool partition_begin(struct nemesis *n, struct nemesis_fault *f,
                            struct nemesis_outcome *out)
{
    char shape[PLAN_WORD_BYTES];
    struct fault_grudge g;
    enum targets_way way;
    uint32_t leaders = 0;

    if (strcmp(f->word, "reader") == 0 && n->nodes > 1) {
        return reader_isolate(n, f, out);
    }
    if (strcmp(f->word, "leaders-minority") == 0) {
        return minority_isolate(n, f, out);
    }
    if (strcmp(f->word, "followers") == 0) {
        return followers_isolate(n, f, out);
    }
    memcpy(shape, f->word, sizeof shape);
    way = way_split(shape);
    if (strcmp(shape, "leaders") == 0) {
        memcpy(f->word, shape, sizeof shape);
        leaders = nemesis_targets(n, f);
    }
    if (!targets_grudge(&f->prng, n->nodes, shape, way, leaders, &g)) {
        return nemesis_blame(out, "the partition %s is impossible with %u nodes", shape,
                             n->nodes);
    }
    return partition_cut(n, f, &g, out);
}

bool partition_end(struct nemesis *n, struct nemesis_fault *f,
                   struct nemesis_outcome *out)
{
    const struct fault_grudge none = {{0}};

    fault_cut(n->c, &none);
    n->cut = none;
    nemesis_say(out, ":healed");
    return links_look(n, &f->prng, &none, false, out);
}

const struct nemesis_action nemesis_partition = {
    .kind =
        {"partition",
         "one minority-third halves majority majorities-ring bridge leaders "
         "one-in one-out halves-in halves-out minority-third-in minority-third-out "
         "majority-in majority-out majorities-ring-in bridge-in leaders-in leaders-out",
         "cut links between nodes; with -in the chosen side cannot receive, with -out "
         "it cannot send",
         false, false, true},
    .f_begin = "start-partition",
    .f_end = "stop-partition",
    .begin = partition_begin,
    .end = partition_end,
};

/* ---- shapes ---- */

/* Shapes all links between nodes, or with `only`, all of that node, clients' too. */
static bool links_shape(struct nemesis *n, uint32_t only, const struct fault_link *l,
                        struct nemesis_outcome *out)
{
    for (uint32_t a = 0; a <= n->nodes; a++) {
        for (uint32_t b = 0; b <= n->nodes; b++) {
            bool wanted = only == 0 ? a != 0 && b != 0 : a == only || b == only;

            if (a != b && wanted && fault_shape(n->c, a, b, l) != 0) {
                return nemesis_blame(out, "%s", cluster_error(n->c));
            }
        }
    }
    return true;
}

static struct fault_link packet_link(const struct nemesis *n, const char *word)
{
    struct fault_link l = {0};
    bool all = strcmp(word, "all") == 0;
    bool stream = cluster_env(n->c) == CLUSTER_PROXY;

    if (all || strcmp(word, "delay") == 0 || strcmp(word, "reorder") == 0) {
        l.delay_us = PACKET_DELAY_US;
        l.jitter_us = PACKET_JITTER_US;
    }
    l.loss_ppm = all || strcmp(word, "loss") == 0 ? PACKET_PPM : 0;
    l.duplicate_ppm =
        !stream && (all || strcmp(word, "duplicate") == 0) ? PACKET_PPM : 0;
    l.reorder_ppm = !stream && (all || strcmp(word, "reorder") == 0) ? PACKET_PPM : 0;
    l.rate_bytes_per_s = strcmp(word, "rate") == 0 ? PACKET_RATE : 0;
    return l;
}

/* Does what a probe saw show what the link is to do? On a stream a loss is a message
 * that comes late. */
static bool packet_seen(const struct nemesis *n, const struct fault_link *l,
                        const struct fault_probe *p)
{
    bool stream = cluster_env(n->c) == CLUSTER_PROXY;

    return (l->delay_us == 0 || p->median_us > l->delay_us / 2) &&
           (l->loss_ppm == 0 ||
            (stream ? p->max_us >= 150000 : p->received < p->sent)) &&
           (l->duplicate_ppm == 0 || p->copies > p->received) &&
           (l->reorder_ppm == 0 || p->late > 0);
}

/* Probes a link between nodes that no partition has cut just now; nothing is sent
 * when there is none. */
static void open_probe(struct nemesis *n, uint32_t count, struct fault_probe *out)
{
    for (uint32_t a = 1; a <= n->nodes; a++) {
        for (uint32_t b = 1; b <= n->nodes; b++) {
            if (a != b && !targets_cuts(&n->cut, a, b) &&
                !targets_cuts(&n->cut, b, a)) {
                fault_probe(n->c, a, b, count, PROBE_OPEN_MS, out);
                return;
            }
        }
    }
    *out = (struct fault_probe){.sent = 0};
}

static bool packet_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    struct fault_link l = packet_link(n, f->word);
    struct fault_probe p;

    if (n->shaping) {
        return nemesis_blame(out, "another fault is already degrading the links");
    }
    if (cluster_env(n->c) == CLUSTER_PROXY &&
        (strcmp(f->word, "duplicate") == 0 || strcmp(f->word, "reorder") == 0)) {
        return nemesis_blame(out, "--env proxy cannot duplicate or reorder packets");
    }
    if (!links_shape(n, 0, &l, out)) {
        return false;
    }
    n->shaping = true;
    f->mask = CLUSTER_ALL(n->nodes);
    open_probe(n, PACKET_PROBES, &p);
    nemesis_say(out,
                "{:%s {:sent %u, :received %u, :copies %u, :late %u, :median-us %u, "
                ":max-us %u}}",
                f->word, p.sent, p.received, p.copies, p.late, p.median_us, p.max_us);
    /* A slow wire shows with more bytes than a probe has: it is taken at its word. */
    return (p.received > 0 && packet_seen(n, &l, &p)) ||
           nemesis_blame(out, "the probe detected no effect");
}

bool shapes_end(struct nemesis *n, struct nemesis_fault *f, struct nemesis_outcome *out)
{
    const struct fault_link none = {0};
    struct fault_probe p;

    if (f->mask == 0) {
        return nemesis_blame(out, "the fault never started");
    }
    n->shaping = false;
    if (!links_shape(n, 0, &none, out)) {
        return false;
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        if (!links_shape(n, i, &none, out)) {
            return false;
        }
    }
    nemesis_say(out, ":healed");
    open_probe(n, 5, &p);
    return p.received > 0 || p.sent == 0 ||
           nemesis_blame(out, "none of %u probes arrived", p.sent);
}

const struct nemesis_action nemesis_packet = {
    .kind = {"packet", "delay loss duplicate reorder rate all",
             "delay, drop, duplicate, reorder or throttle the packets between nodes",
             false, true, true},
    .f_begin = "start-packet",
    .f_end = "stop-packet",
    .begin = packet_begin,
    .end = shapes_end,
};

static bool slow_link_begin(struct nemesis *n, struct nemesis_fault *f,
                            struct nemesis_outcome *out)
{
    const struct fault_link l = {.delay_us = SLOW_DELAY_US,
                                 .jitter_us = SLOW_JITTER_US,
                                 .rate_bytes_per_s = PACKET_RATE};
    struct fault_probe p;
    uint32_t mask = nemesis_targets(n, f);
    uint32_t node;

    if (n->shaping || mask == 0) {
        return nemesis_blame(out, mask == 0
                                      ? "no node matches the target"
                                      : "another fault is already degrading the links");
    }
    node = targets_any(&f->prng, mask);
    KV_ASSERT(node > 0);
    if (!links_shape(n, node, &l, out)) {
        return false;
    }
    n->shaping = true;
    f->mask = CLUSTER_BIT(node);
    fault_probe(n->c, node, FAULT_CLIENTS, 5, PROBE_OPEN_MS, &p); /* Never cut. */
    nemesis_say(out, "{:node %u, :median-us %u}", node, p.median_us);
    return p.median_us > SLOW_DELAY_US / 2 ||
           nemesis_blame(out, "the probe took only %u us", p.median_us);
}

const struct nemesis_action nemesis_slow_link = {
    .kind = {"slow-link", "one leaders",
             "limit one node's links to 1 Mbit/s with a delay of 100 ms", false, true,
             true},
    .f_begin = "start-slow-link",
    .f_end = "stop-slow-link",
    .begin = slow_link_begin,
    .end = shapes_end,
};

/* One node is far from the others. The links to the clients stay fast. */
static bool wan_begin(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    uint32_t far = (uint32_t)prng_between(&f->prng, 1, n->nodes);
    struct fault_probe p;

    if (n->shaping) {
        return nemesis_blame(out, "another fault is already degrading the links");
    }
    n->shaping = true;
    f->mask = CLUSTER_ALL(n->nodes);
    for (uint32_t a = 1; a <= n->nodes; a++) {
        for (uint32_t b = 1; b <= n->nodes; b++) {
            const struct fault_link l = {.delay_us = a == far || b == far ? WAN_FAR_US
                                                                          : WAN_NEAR_US,
                                         .rate_bytes_per_s = WAN_RATE};

            if (a != b && fault_shape(n->c, a, b, &l) != 0) {
                return nemesis_blame(out, "%s", cluster_error(n->c));
            }
        }
    }
    open_probe(n, 5, &p);
    nemesis_say(out, "{:far %u, :median-us %u}", far, p.median_us);
    return p.median_us > WAN_NEAR_US / 2 ||
           nemesis_blame(out, "the probe took only %u us", p.median_us);
}

const struct nemesis_action nemesis_wan = {
    .kind = {"wan", "one",
             "limit the links between nodes to 32 Mbit/s, with round trips of 80 ms to "
             "one node and 10 ms otherwise",
             false, true, false},
    .f_begin = "start-wan",
    .f_end = "stop-wan",
    .begin = wan_begin,
    .end = shapes_end,
};
