/* jepsen/nemesis/deposed.c - the nemesis deposed: a leader that has been replaced does
 * not step down for seconds. It keeps one follower if the others can spare that. */
#include "jepsen/nemesis/nemesis_parts.h"

#include "common/io/monotonic.h"
#include "jepsen/text.h"

enum {
    LEAD_MS = 30000,     /* For the leaderships to move to the node. */
    SUCCESSOR_MS = 5000, /* Then the old leader steps down. */
    POLL_MS = 100,
    OVERLAP_MS = 1500, /* The least time with two leaders. */
};

/* Returns the last group with a replica on n->lead, which that node takes over last, or
 * 0. */
static uint32_t group_find(struct nemesis *n)
{
    struct task asker = {.prng = n->plan.prng};
    const struct kv_result *map = task_map(n, &asker);
    uint32_t group = 0;

    for (size_t i = 0; map != NULL && i < map->cluster->groups_count; i++) {
        const struct kv_group *g = &map->cluster->groups[i];

        for (size_t k = 0; k < g->nodes_count; k++) {
            if (g->nodes[k] == n->lead) {
                group = g->id;
            }
        }
    }
    kv_result_free(map);
    return group;
}

/* Waits until `count` nodes claim to lead f->group, among them n->lead. */
static bool leaders_wait(struct nemesis *n, struct nemesis_fault *f, uint32_t count,
                         uint32_t timeout_ms)
{
    struct patience patience = patience_begin(timeout_ms);

    do {
        uint32_t mask = 0;

        if (f->group == 0) {
            f->group = group_find(n);
        }
        if (f->group != 0) {
            mask = cluster_leaders(n->c, f->group);
        }
        if ((mask & CLUSTER_BIT(n->lead)) != 0 && targets_count(mask) == count) {
            return true;
        }
        nemesis_sleep_ms(POLL_MS);
    } while (patience_spend(&patience));
    return false;
}

static void role_set(struct nemesis *n, bool leads_long)
{
    n->leads_long = leads_long;
    cluster_role_set(n->c, n->lead, &(struct cluster_role){.leads_long = leads_long});
}

static bool leader_restart(struct nemesis *n, bool leads_long,
                           struct nemesis_outcome *out)
{
    role_set(n, leads_long);
    cluster_kill(n->c, CLUSTER_BIT(n->lead));
    return nemesis_start(n, CLUSTER_BIT(n->lead), out);
}

static const char *deposed_open(struct nemesis *n)
{
    role_set(n, true);
    if (n->replicas < NEMESIS_REPLICAS || n->plan.items_count > 1) {
        return "at least 3 replicas, and no other fault";
    }
    return NULL;
}

static bool deposed_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    const uint32_t quorum = KV_MAX(n->write_quorum, n->replicas / 2 + 1);
    const uint64_t begin_ms = monotonic_ms();
    uint32_t side = CLUSTER_BIT(n->lead);
    struct fault_grudge g = {{0}};

    if (n->replicas >= quorum + 2) {
        side |= CLUSTER_BIT(targets_any(&f->prng, CLUSTER_ALL(n->nodes) & ~side));
    }
    if (!n->leads_long && !leader_restart(n, true, out)) {
        return false;
    }
    f->group = 0;
    if (!leaders_wait(n, f, 1, LEAD_MS)) {
        return nemesis_blame(out, "node %u did not become the leader", n->lead);
    }
    out->prepared_ms = (uint32_t)(monotonic_ms() - begin_ms);
    targets_side_cut(&g, n->nodes, side, TARGETS_BOTH);
    if (!partition_cut(n, f, &g, out)) {
        return false;
    }
    if (!leaders_wait(n, f, 2, SUCCESSOR_MS)) {
        return nemesis_blame(out, "the group never had two leaders");
    }
    text_add(out->text, sizeof out->text, ", with two leaders");
    nemesis_sleep_ms(OVERLAP_MS);
    return true;
}

static bool deposed_end(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    const bool is_healed = partition_end(n, f, out);

    /* The other faults of that list judge kvd with its own settings. */
    if (n->plan.is_guarantees && !leader_restart(n, false, out)) {
        return false;
    }
    return is_healed;
}

const struct nemesis_action nemesis_deposed = {
    .kind = {"deposed", "one",
             "cut off a leader with a long election timeout, so that there are two",
             false, false, false},
    .f_begin = "start-partition",
    .f_end = "stop-partition",
    .begin = deposed_begin,
    .end = deposed_end,
    .open = deposed_open,
};
