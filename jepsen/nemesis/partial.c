/* jepsen/nemesis/partial.c - the nemeses partial and tunnel: partial partitions, and
 * faults of the indirect links that mask them. */
#include <string.h>

#include "jepsen/liveness.h"
#include "jepsen/nemesis/nemesis_parts.h"

enum {
    TUNNEL_WAIT_MS = 10000,
    TUNNEL_USE_MS = 1000, /* Requests use a tunnel so long before its fault. */
    POLL_MS = 200,
    ASK_MS = 1000,
    MISS_MS = 1000,      /* The hub of a stale star misses writes, */
    STEP_DOWN_MS = 1500, /* and then all leaders lose their quorums. */
    FLAP_MS_MAX = 2000,
    ENDS = CLUSTER_BIT(1) | CLUSTER_BIT(2), /* Of the link that `tunnel` cuts. */
};

/* Returns a node that carries a tunnel, or 0. */
static uint32_t carrier_find(struct nemesis *n)
{
    for (uint32_t i = n->nodes; i > 0; i--) {
        if (!cluster_is_stopped(n->c, i) &&
            cluster_http(n->c, i, "/metrics", n->report, sizeof n->report, ASK_MS) ==
                200 &&
            liveness_metric_sum(n->report, "kvd_tunnels ") > 0) {
            return i;
        }
    }
    return 0;
}

static uint32_t carrier_wait(struct nemesis *n, struct nemesis_outcome *out)
{
    struct patience patience = patience_begin(TUNNEL_WAIT_MS);

    do {
        uint32_t node = carrier_find(n);

        if (node != 0) {
            return node;
        }
        nemesis_sleep_ms(POLL_MS);
    } while (patience_spend(&patience));
    (void)nemesis_blame(out, "no node carries an indirect link");
    return 0;
}

/* ---- partial ---- */

static void nodes_isolate(struct nemesis *n, uint32_t mask, uint32_t ms)
{
    struct fault_grudge g = {{0}};

    (void)targets_grudge(NULL, n->nodes, "leaders", TARGETS_BOTH, mask, &g);
    fault_cut(n->c, &g);
    nemesis_sleep_ms(ms);
}

static const char *partial_open(struct nemesis *n)
{
    return n->nodes < 3 ? "at least 3 nodes" : NULL;
}

/* Cuts the link between a leader and one other node, which can then serve only through
 * an indirect link. So its service is the probe. From four nodes on, every node loses a
 * link, so that no change of leader hides the cut. Only guarantees.c uses this
 * shape. */
static bool leader_link_cut(struct nemesis *n, struct nemesis_fault *f,
                            struct nemesis_outcome *out)
{
    uint32_t left = CLUSTER_ALL(n->nodes), node = nemesis_leader(n, f), other = 0;
    struct fault_grudge g = {{0}};

    for (;;) {
        left &= ~CLUSTER_BIT(node);
        if (left != 0) { /* An odd node shares the partner of the pair before it. */
            other = targets_any(&f->prng, left);
        }
        left &= ~CLUSTER_BIT(other);
        g.from[node] |= 1u << other;
        g.from[other] |= 1u << node;
        if (left == 0 || n->nodes == 3) {
            return partition_cut(n, f, &g, out);
        }
        node = targets_any(&f->prng, left);
    }
}

static bool partial_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    bool is_stale = strcmp(f->word, "stale-star") == 0;
    enum targets_way way = TARGETS_BOTH;
    const char *shape = f->word;
    struct fault_grudge g;

    if (strcmp(f->word, "leaders") == 0) {
        return leader_link_cut(n, f, out);
    }
    if (is_stale) {
        shape = "star";
    } else if (strcmp(f->word, "one-way") == 0) {
        shape = "link";
        way = TARGETS_IN;
    }
    if (!targets_grudge(&f->prng, n->nodes, shape, way, 0, &g)) {
        return nemesis_blame(out, "a %s is impossible with %u nodes", shape, n->nodes);
    }
    for (uint32_t hub = 1; is_stale && hub <= n->nodes; hub++) {
        if (g.from[hub] == 0) {
            nodes_isolate(n, CLUSTER_BIT(hub), MISS_MS);
            nodes_isolate(n, CLUSTER_ALL(n->nodes), STEP_DOWN_MS);
            out->prepared_ms = MISS_MS + STEP_DOWN_MS;
        }
    }
    if (!partition_cut(n, f, &g, out)) {
        return false;
    }
    if (!n->has_indirect) {
        return true;
    }
    return carrier_wait(n, out) != 0;
}

const struct nemesis_action nemesis_partial = {
    .kind = {"partial", "link one-way bridge ring star stale-star",
             "cut links but leave the network connected, and wait for an indirect link",
             false, false, false},
    .f_begin = "start-partition",
    .f_end = "stop-partition",
    .begin = partial_begin,
    .end = partition_end,
    .open = partial_open,
};

/* ---- tunnel ---- */

static const struct fault_grudge ends_cut = {{[1] = 1u << 2, [2] = 1u << 1}};

static bool link_toggle(struct nemesis *n, struct task *t)
{
    if (!t->over) {
        n->cut = targets_cuts(&n->cut, 1, 2) ? (struct fault_grudge){{0}} : ends_cut;
        fault_cut(n->c, &n->cut);
    }
    return true;
}

static bool link_is_direct(struct nemesis *n, struct task *t)
{
    nemesis_sleep_ms(POLL_MS);
    return t->over || carrier_find(n) == 0;
}

static bool link_flap(struct nemesis *n, struct task *t)
{
    t->again = !t->over;
    if (t->again) {
        nemesis_sleep_ms((uint32_t)prng_below(&t->prng, FLAP_MS_MAX));
    }
    return link_toggle(n, t);
}

static const struct task_stage flap_stages[] = {
    {"healed", link_toggle},
    {"direct", link_is_direct},
    {"cut", link_toggle},
    {"flapped", link_flap},
    {NULL, NULL},
};

static const char *tunnel_open(struct nemesis *n)
{
    if (n->plan.items_count > 1 || n->nodes <= NEMESIS_REPLICAS ||
        n->replicas < NEMESIS_REPLICAS) {
        return "at least 4 nodes, 3 replicas, and no other kind of fault";
    }
    if (cluster_old_version(n->c) != 0) {
        cluster_role_set(n->c, targets_any(&n->plan.prng, ENDS),
                         &(struct cluster_role){.old = true});
    }
    return n->has_indirect ? NULL : "nodes with indirect links";
}

static bool tunnel_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    uint32_t node;

    if (!partition_cut(n, f, &ends_cut, out)) {
        return false;
    }
    if (carrier_wait(n, out) == 0) {
        return false;
    }
    nemesis_sleep_ms(TUNNEL_USE_MS);
    node = carrier_wait(n, out);
    if (node == 0) {
        return false;
    }
    nemesis_say(out, "{:cut [1 2], :through %u}", node);
    if (strcmp(f->word, "flap") == 0) {
        return task_begin(n, f, flap_stages, out);
    }
    if (strcmp(f->word, "remove") == 0) {
        if (!task_begin(n, f, member_remove_stages, out)) {
            return false;
        }
        n->task.node = node;
        return true;
    }
    f->mask = CLUSTER_BIT(node);
    if (strcmp(f->word, "kill") == 0) {
        cluster_kill(n->c, f->mask);
    } else {
        cluster_pause(n->c, f->mask);
    }
    return carrier_wait(n, out) != 0;
}

static bool tunnel_end(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    bool is_healed = partition_end(n, f, out);

    cluster_resume(n->c, f->mask);
    if (!task_end(n, f, out)) {
        return false;
    }
    if (!nemesis_start(n, f->mask, out)) {
        return false;
    }
    return is_healed;
}

const struct nemesis_action nemesis_tunnel = {
    .kind = {"tunnel", "kill pause remove flap",
             "cut a link; then kill, pause or remove the intermediate node, or let the "
             "link flap",
             false, false, false},
    .f_begin = "start-tunnel",
    .f_end = "stop-tunnel",
    .begin = tunnel_begin,
    .end = tunnel_end,
    .open = tunnel_open,
};
