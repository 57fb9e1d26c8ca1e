/* jepsen/nemesis/heal.c - the nemesis heal, which keeps a node down until its replicas
 * have been rebuilt on other nodes. */
#include "jepsen/nemesis/nemesis_parts.h"

enum {
    HEAL_MS = 1000,
};

static bool heal_on(struct nemesis *n, struct task *t)
{
    return task_change(n, t, kv_set_heal(HEAL_MS));
}

static bool heal_off(struct nemesis *n, struct task *t)
{
    return task_change(n, t, kv_set_heal(0));
}

static bool node_down(struct nemesis *n, struct task *t)
{
    task_hold(n, t);
    return true;
}

static bool node_has_no_replicas(struct nemesis *n, struct task *t)
{
    const struct kv_result *r = task_map(n, t);
    uint32_t count;

    if (r == NULL) {
        return false;
    }
    count = task_replicas_on(r->cluster, t->node);
    kv_result_free(r);
    if (count > 0) {
        return task_wait(t, "the map still assigns %u replicas to the node", count);
    }
    return true;
}

/* While healing is enabled, it may also affect nodes that other faults keep down. */
static const struct task_stage heal_stages[] = {
    {"counted", task_count},        {"replicas-set", task_replicas_change},
    {"followed", task_settle},      {"at-work", task_has_work},
    {"heal-on", heal_on},           {"down", node_down},
    {"away", node_has_no_replicas}, {"healed", task_settle},
    {"due", task_is_over},          {"started", task_release},
    {"given-work", task_has_work},  {"heal-off", heal_off},
    {"back", task_settle},          {"replicas-back", task_replicas_restore},
    {"settled", task_settle},       {NULL, NULL},
};

static const char *heal_open(struct nemesis *n)
{
    if (n->replicas < NEMESIS_REPLICAS || n->nodes <= NEMESIS_REPLICAS) {
        return "at least 4 nodes and 3 replicas";
    }
    return NULL;
}

static bool heal_begin(struct nemesis *n, struct nemesis_fault *f,
                       struct nemesis_outcome *out)
{
    return task_begin_move(n, f, heal_stages, out);
}

const struct nemesis_action nemesis_away = {
    .kind =
        {"heal", "one leaders",
         "keep a node down until its replicas are rebuilt elsewhere, then restart it",
         false, false, false},
    .f_begin = "start-away",
    .f_end = "stop-away",
    .begin = heal_begin,
    .end = task_end,
    .open = heal_open,
};
