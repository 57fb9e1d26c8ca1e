/* jepsen/nemesis/rollback.c - the nemesis rollback, which restores an older copy of a
 * node's data directory.
 *
 * With the target `holders-down` on three nodes, A is rolled back, H holds the lost
 * entries, and L lags:
 *
 *        copy of A   writes reach A and H     A is rolled back     H restarts
 *     A  ────●──────────────────────────── ✗ ──●──────────────────────────────
 *     H  ────────────────────────────────── ✗                   ●─────────────
 *     L  ────── ✗                              ●──────────────────────────────
 *
 * While H is down, A and L form a majority that lacks acknowledged writes. */
#include <inttypes.h>
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    FORGET_ENTRIES = 100, /* More entries than elections alone produce. */
    FORGET_MS = 5000,     /* How long to wait for that many entries. */
    POLL_MS = 20,
    AWAY_MS = 2000, /* Long enough to elect leaders and serve requests. */
};

/* Picks up to `count` random nodes from `mask`. */
static uint32_t some_of(struct prng *p, uint32_t mask, uint32_t count)
{
    uint32_t drawn = 0;

    while (count-- > 0 && mask != drawn) {
        drawn |= CLUSTER_BIT(targets_any(p, mask & ~drawn));
    }
    return drawn;
}

/* Waits until the node has applied FORGET_ENTRIES more entries. Returns their number,
 * or 0 on timeout. */
static uint64_t writes_wait(struct nemesis *n, uint32_t node)
{
    uint64_t from = 0;

    for (uint32_t ms = 0; ms < FORGET_MS; ms += POLL_MS) {
        uint64_t now = cluster_applied(n->c, node);

        if (from != 0 && now >= from + FORGET_ENTRIES) {
            return now - from;
        }
        if (from == 0) {
            from = now;
        }
        nemesis_sleep_ms(POLL_MS);
    }
    return 0;
}

static bool rollback_begin(struct nemesis *n, struct nemesis_fault *f,
                           struct nemesis_outcome *out)
{
    uint32_t majority = n->nodes / 2 + 1;
    uint32_t late = 0;    /* Nodes that never receive the entries to be lost. */
    uint32_t holders = 0; /* The other nodes that store those entries. */
    uint64_t entries;
    uint32_t victim;
    uint32_t node;
    char set[64];

    if (!nemesis_victim(n, f, out)) {
        return false;
    }
    if (n->nodes == 1) {
        f->mask = 0;
        return nemesis_blame(out, "a single node cannot recover from a rollback");
    }
    victim = f->mask;
    node = (uint32_t)__builtin_ctz(victim) + 1;
    if (strcmp(f->word, "holders-down") == 0) {
        uint32_t others = cluster_up(n->c) & ~victim;

        holders = some_of(&f->prng, others, majority - 1);
        late = CLUSTER_ALL(n->nodes) & ~victim & ~holders;
    }
    f->mask |= late | holders;
    if (writes_wait(n, node) == 0) { /* It may still wait for a node that was down. */
        return nemesis_blame(out, "node %u is not applying writes", node);
    }
    if (fault_save(n->c, node) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    cluster_kill(n->c, late);
    entries = writes_wait(n, node);
    if (entries == 0) {
        return nemesis_blame(out, "node %u applied no writes after the copy was taken",
                             node);
    }
    cluster_kill(n->c, victim | holders);
    if (fault_restore(n->c, node) != 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    nemesis_say(out, "{:node %u, :forgot %" PRIu64 ", :down %s}", node, entries,
                nemesis_set(holders, set));
    if (!nemesis_start(n, victim | late, out)) {
        return false;
    }
    nemesis_sleep_ms(AWAY_MS);
    return true;
}

static bool rollback_end(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    char set[64];

    nemesis_say(out, "%s", nemesis_set(f->mask, set));
    return nemesis_start(n, f->mask, out);
}

const struct nemesis_action nemesis_rollback = {
    .kind =
        {"rollback", "one holders-down",
         "restart a node from an older copy of its data, optionally while all nodes "
         "with newer data are down",
         false, false, false},
    .f_begin = "rollback",
    .f_end = "start",
    .begin = rollback_begin,
    .end = rollback_end,
};
