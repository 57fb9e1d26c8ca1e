/* jepsen/nemesis/deposed.c - the nemesis deposed: a leader that has been replaced keeps
 * one follower, and does not step down for seconds. */
#include "jepsen/nemesis/nemesis_parts.h"

#include "common/io/monotonic.h"

enum {
    LEADER = 1,
    NODES_MIN = 5, /* The others must have a majority. */
    WAIT_MS = 20000,
    POLL_MS = 200,
    OVERLAP_MS = 1500, /* The least time with two leaders. */
};

/* Waits for a group that `count` nodes claim to lead, among them LEADER. */
static bool leaders_wait(struct nemesis *n, uint32_t count)
{
    struct patience patience = patience_begin(WAIT_MS);
    const uint32_t group = cluster_group_id(n->c, cluster_groups(n->c));

    do {
        uint32_t mask = cluster_leaders(n->c, group);

        if ((mask & CLUSTER_BIT(LEADER)) != 0 && targets_count(mask) == count) {
            return true;
        }
        nemesis_sleep_ms(POLL_MS);
    } while (patience_spend(&patience));
    return false;
}

static const char *deposed_open(struct nemesis *n)
{
    cluster_role_set(n->c, LEADER, &(struct cluster_role){.leads_long = true});
    if (n->nodes < NODES_MIN || n->replicas < n->nodes || n->plan.items_count > 1) {
        return "at least 5 nodes that all have every group, and no other fault";
    }
    return NULL;
}

static bool deposed_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    const uint32_t follower = (uint32_t)prng_between(&f->prng, LEADER + 1, n->nodes);
    const uint64_t begin_ms = monotonic_ms();
    struct fault_grudge g = {{0}};

    if (!leaders_wait(n, 1)) {
        return nemesis_blame(out, "node %d did not become the leader", LEADER);
    }
    out->prepared_ms = (uint32_t)(monotonic_ms() - begin_ms);
    targets_side_cut(&g, n->nodes, CLUSTER_BIT(LEADER) | CLUSTER_BIT(follower),
                     TARGETS_BOTH);
    if (!partition_cut(n, f, &g, out)) {
        return false;
    }
    if (!leaders_wait(n, 2)) {
        return nemesis_blame(out, "the group never had two leaders");
    }
    nemesis_sleep_ms(OVERLAP_MS);
    return true;
}

const struct nemesis_action nemesis_deposed = {
    .kind =
        {"deposed", "one",
         "cut off a leader with a long election timeout, together with one follower",
         false, false, false},
    .f_begin = "start-partition",
    .f_end = "stop-partition",
    .begin = deposed_begin,
    .end = partition_end,
    .open = deposed_open,
};
