/* jepsen/nemesis/targets.c - which nodes a fault hits, which links are cut. */
#include "jepsen/nemesis/targets.h"

#include <string.h>

#include "jepsen/text.h"

uint32_t targets_count(uint32_t mask)
{
    return (uint32_t)__builtin_popcount(mask);
}

/* The nodes 1...n in random order. */
static void shuffled(struct prng *p, uint32_t n, uint32_t out[CLUSTER_NODES_MAX])
{
    for (uint32_t i = 0; i < n; i++) {
        uint32_t k = (uint32_t)prng_below(p, i + 1);

        out[i] = out[k];
        out[k] = i + 1;
    }
}

uint32_t targets_draw(struct prng *p, uint32_t n, uint32_t count)
{
    uint32_t order[CLUSTER_NODES_MAX] = {0};
    uint32_t mask = 0;

    KV_ASSERT(n <= CLUSTER_NODES_MAX);
    shuffled(p, n, order);
    for (uint32_t i = 0; i < KV_MIN(count, n); i++) {
        mask |= CLUSTER_BIT(order[i]);
    }
    return mask;
}

uint32_t targets_nodes(struct prng *p, uint32_t n, const char *word)
{
    uint32_t minority = KV_MAX((n - 1) / 2, 1u);

    if (strcmp(word, "one") == 0) {
        return targets_draw(p, n, 1);
    }
    if (strcmp(word, "minority") == 0) {
        return targets_draw(p, n, (uint32_t)prng_between(p, 1, minority));
    }
    if (strcmp(word, "minority-third") == 0) {
        return targets_draw(p, n, KV_MAX((n - 1) / 3, 1u));
    }
    if (strcmp(word, "halves") == 0) {
        return targets_draw(p, n, n / 2);
    }
    if (strcmp(word, "majority") == 0) {
        return targets_draw(p, n, n / 2 + 1);
    }
    return strcmp(word, "all") == 0 ? CLUSTER_ALL(n) : 0;
}

uint32_t targets_any(struct prng *p, uint32_t mask)
{
    uint32_t skip = (uint32_t)prng_below(p, targets_count(mask));

    for (uint32_t i = 1; i <= CLUSTER_NODES_MAX; i++) {
        if ((mask & CLUSTER_BIT(i)) != 0 && skip-- == 0) {
            return i;
        }
    }
    KV_UNREACHABLE();
}

/* ---- grudges ---- */

static void deafen(struct fault_grudge *g, uint32_t to, uint32_t from)
{
    if (to != from) {
        g->from[to] |= 1u << from;
    }
}

bool targets_cuts(const struct fault_grudge *g, uint32_t from, uint32_t to)
{
    return (g->from[to] >> from & 1) != 0;
}

void targets_side_cut(struct fault_grudge *g, uint32_t n, uint32_t side,
                      enum targets_way way)
{
    for (uint32_t a = 1; a <= n; a++) {
        for (uint32_t b = 1; b <= n; b++) {
            if ((side & CLUSTER_BIT(a)) == 0 || (side & CLUSTER_BIT(b)) != 0) {
                continue;
            }
            if (way != TARGETS_OUT) {
                deafen(g, a, b);
            }
            if (way != TARGETS_IN) {
                deafen(g, b, a);
            }
        }
    }
}

/* Each node hears the majority around it in a random ring. */
static void ring_cut(struct prng *p, struct fault_grudge *g, uint32_t n)
{
    uint32_t order[CLUSTER_NODES_MAX] = {0};
    uint32_t majority = n / 2 + 1;

    shuffled(p, n, order);
    for (uint32_t i = 0; i < n; i++) {
        uint32_t to =
            order[(i + majority / 2) % n]; /* The middle of [i, i + majority). */

        for (uint32_t k = majority; k < n; k++) {
            deafen(g, to, order[(i + k) % n]);
        }
    }
}

static void bridge_cut(struct prng *p, struct fault_grudge *g, uint32_t n)
{
    uint32_t order[CLUSTER_NODES_MAX] = {0};
    uint32_t half = n / 2;

    shuffled(p, n, order);
    for (uint32_t i = 0; i < half; i++) {
        for (uint32_t k = half + 1; k < n; k++) {
            deafen(g, order[i], order[k]);
            deafen(g, order[k], order[i]);
        }
    }
}

/* Cuts the shape "link", "star" or "ring", with the nodes in a random order. */
static void pairs_cut(struct prng *p, struct fault_grudge *g, uint32_t n,
                      const char *shape)
{
    uint32_t order[CLUSTER_NODES_MAX] = {0};

    shuffled(p, n, order);
    for (uint32_t i = 0; i < n; i++) {
        for (uint32_t k = i + 1; k < n; k++) {
            bool is_cut = strcmp(shape, "link") == 0   ? k == 1
                          : strcmp(shape, "star") == 0 ? i > 0
                                                       : k - i > 1 && k - i < n - 1;

            if (is_cut) {
                deafen(g, order[i], order[k]);
                deafen(g, order[k], order[i]);
            }
        }
    }
}

/* Of each pair that is cut both ways, heals one way. */
static void pairs_halve(struct prng *p, struct fault_grudge *g, uint32_t n)
{
    for (uint32_t a = 1; a <= n; a++) {
        for (uint32_t b = a + 1; b <= n; b++) {
            if (!targets_cuts(g, a, b) || !targets_cuts(g, b, a)) {
                continue;
            }
            if (prng_below(p, 2) == 0) {
                g->from[a] &= ~(1u << b);
            } else {
                g->from[b] &= ~(1u << a);
            }
        }
    }
}

bool targets_grudge(struct prng *p, uint32_t n, const char *shape, enum targets_way way,
                    uint32_t leaders, struct fault_grudge *out)
{
    struct fault_grudge g = {{0}};

    if (n < 2 || (n < 3 && strcmp(shape, "one") != 0)) {
        return false;
    }
    if (strcmp(shape, "majorities-ring") == 0) {
        ring_cut(p, &g, n);
    } else if (strcmp(shape, "bridge") == 0) {
        bridge_cut(p, &g, n);
    } else if (strcmp(shape, "link") == 0 || strcmp(shape, "star") == 0 ||
               (strcmp(shape, "ring") == 0 && n > 3)) {
        pairs_cut(p, &g, n, shape);
    } else if (strcmp(shape, "leaders") == 0) {
        for (uint32_t i = 1; i <= n; i++) {
            if ((leaders & CLUSTER_BIT(i)) != 0) {
                targets_side_cut(&g, n, CLUSTER_BIT(i), way);
            }
        }
        *out = g;
        return leaders != 0;
    } else {
        uint32_t side = targets_nodes(p, n, shape);

        if (side == 0 || side == CLUSTER_ALL(n)) {
            return false;
        }
        targets_side_cut(&g, n, side, way);
        *out = g;
        return true;
    }
    if (way != TARGETS_BOTH) {
        pairs_halve(p, &g, n);
    }
    *out = g;
    return true;
}

/* ---- connectivity ---- */

/* Returns `mask` and the running nodes that have a two-way link to one of its nodes. */
static uint32_t neighbors_add(const struct fault_grudge *g, uint32_t running,
                              uint32_t mask)
{
    uint32_t all = mask;

    for (uint32_t a = 1; a <= CLUSTER_NODES_MAX; a++) {
        for (uint32_t b = 1; (mask & CLUSTER_BIT(a)) != 0 && b <= CLUSTER_NODES_MAX;
             b++) {
            if (!targets_cuts(g, a, b) && !targets_cuts(g, b, a)) {
                all |= CLUSTER_BIT(b) & running;
            }
        }
    }
    return all;
}

uint32_t targets_connected(const struct fault_grudge *g, uint32_t running,
                           uint32_t node, bool has_indirect)
{
    uint32_t all = CLUSTER_BIT(node) & running;

    for (uint32_t hops = 1; hops < CLUSTER_NODES_MAX; hops++) {
        all = neighbors_add(g, running, all);
    }
    for (uint32_t i = 1; i <= CLUSTER_NODES_MAX; i++) {
        uint32_t direct = neighbors_add(g, running, CLUSTER_BIT(i));
        uint32_t heard = running & ~(g->from[i] >> 1);

        if ((all & CLUSTER_BIT(i)) != 0 &&
            (has_indirect ? neighbors_add(g, running, direct) : heard) != all) {
            return 0;
        }
    }
    return all;
}

/* ---- descriptions ---- */

static void links_describe(const struct fault_grudge *g, uint32_t n, char *out,
                           size_t bytes)
{
    snprintf(out, bytes, "partial partition, cut links");
    for (uint32_t a = 1; a <= n; a++) {
        for (uint32_t b = 1; b <= n; b++) {
            if (targets_cuts(g, a, b) && (a < b || !targets_cuts(g, b, a))) {
                text_add(out, bytes, " %u%s%u", a, targets_cuts(g, b, a) ? "-" : "->",
                         b);
            }
        }
    }
}

void targets_describe(const struct fault_grudge *g, uint32_t n, char *out, size_t bytes)
{
    /* A side is a set of nodes that cannot receive from the same senders. */
    uint32_t sides[CLUSTER_NODES_MAX] = {0}, senders[CLUSTER_NODES_MAX] = {0};
    uint32_t count = 0, affected = 0;

    for (uint32_t node = 1; node <= n; node++) {
        uint32_t at = 0;

        while (at < count && senders[at] != g->from[node] >> 1) {
            at++;
        }
        if (g->from[node] >> 1 != 0) {
            count += at == count;
            senders[at] = g->from[node] >> 1;
            sides[at] |= CLUSTER_BIT(node);
            affected |= CLUSTER_BIT(node);
        }
    }
    if (count == 1) {
        snprintf(out, bytes, "one-way partition:");
        text_add_nodes(out, bytes, senders[0]);
        text_add(out, bytes, " cannot send to");
        text_add_nodes(out, bytes, sides[0]);
        return;
    }
    snprintf(out, bytes, count > 0 ? "partition" : "partition that cuts no link");
    for (uint32_t i = 0; i < count; i++) {
        if (senders[i] != (affected & ~sides[i])) {
            links_describe(g, n, out, bytes);
            return;
        }
        text_add(out, bytes, "%s", i > 0 ? " |" : "");
        text_add_nodes(out, bytes, sides[i]);
    }
    if (count > 0 && affected != CLUSTER_ALL(n)) {
        text_add(out, bytes, ", bridged by");
        text_add_nodes(out, bytes, CLUSTER_ALL(n) & ~affected);
    }
}
