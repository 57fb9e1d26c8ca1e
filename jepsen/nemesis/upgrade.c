/* jepsen/nemesis/upgrade.c - the nemesis upgrade: rolling upgrades from a release, and
 * downgrades.
 *
 * All nodes start with the old kvd. Each fault rolls every node to the other binary,
 * one at a time: the target nodes when the fault begins, and the rest when it ends. The
 * last task continues until the cluster has been upgraded, downgraded and upgraded
 * again, and then raises the feature level. */
#include <stdio.h>
#include <string.h>

#include "jepsen/env/release.h"
#include "jepsen/nemesis/nemesis_parts.h"
#include "rpc/feature_level.h"

enum {
    UPGRADE_STOP_MS = 30000,
    UPGRADE_ASK_MS = 300,
    UPGRADE_ROLLS_MIN = 3,
    UPGRADE_TEXT_BYTES = 1024, /* The version is near the start of the status. */
    HTTP_OK = 200,
};

static bool goes_back(const struct nemesis *n)
{
    return n->rolls % 2 == 1;
}

/* Returns the nodes in `mask` that the current roll has not switched yet. */
static uint32_t rest_of(struct nemesis *n, uint32_t mask)
{
    for (uint32_t i = 1; i <= n->nodes; i++) {
        struct cluster_node_info info;

        cluster_node(n->c, i, &info);
        if (info.role.old == goes_back(n)) {
            mask &= ~CLUSTER_BIT(i);
        }
    }
    return mask;
}

/* ---- one node ---- */

static bool node_swap(struct nemesis *n, struct task *t, uint32_t node)
{
    const struct cluster_role role = {.old = goes_back(n)};

    t->node = node;
    if (cluster_stop(n->c, CLUSTER_BIT(t->node), UPGRADE_STOP_MS) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    cluster_role_set(n->c, t->node, &role);
    return task_release(n, t);
}

/* Leaves the response in `text`. */
static bool node_answers(struct nemesis *n, uint32_t node, const char *path,
                         char text[UPGRADE_TEXT_BYTES])
{
    return cluster_http(n->c, node, path, text, UPGRADE_TEXT_BYTES, UPGRADE_ASK_MS) ==
           HTTP_OK;
}

static bool node_is_ready(struct nemesis *n, struct task *t)
{
    char text[UPGRADE_TEXT_BYTES] = "";

    if (cluster_is_stopped(n->c, t->node) ||
        !node_answers(n, t->node, "/readyz", text)) {
        return task_wait(t, "the node is not ready: %.150s", text);
    }
    if (!node_answers(n, t->node, "/v1/status", text)) {
        return task_wait(t, "the node is not ready: %.150s", text);
    }
    if ((release_parse(text, "\"version\":\"") <= cluster_old_version(n->c)) !=
        goes_back(n)) {
        return task_break(t, "--kvd must be a newer version than --kvd-old: %.100s",
                          text);
    }
    return true;
}

/* ---- stages ---- */

/* Switches one node of `mask`, and repeats the stage until none is left. */
static bool roll(struct nemesis *n, struct task *t, uint32_t mask)
{
    uint32_t rest = rest_of(n, mask);

    if (!t->swapped && rest == 0) {
        return true;
    }
    if (!t->swapped) {
        t->swapped = node_swap(n, t, targets_any(&t->prng, rest));
    }
    if (!t->swapped || !node_is_ready(n, t)) {
        return false;
    }
    t->swapped = false;
    t->again = rest_of(n, mask) != 0;
    return true;
}

static bool roll_first(struct nemesis *n, struct task *t)
{
    return roll(n, t, t->first);
}

static bool roll_rest(struct nemesis *n, struct task *t)
{
    bool done = roll(n, t, CLUSTER_ALL(n->nodes));

    if (done && !t->again) {
        n->rolls++;
    }
    return done;
}

static bool roll_on(struct nemesis *n, struct task *t)
{
    if (n->rolls >= UPGRADE_ROLLS_MIN && goes_back(n) && !t->swapped &&
        rest_of(n, CLUSTER_ALL(n->nodes)) == CLUSTER_ALL(n->nodes)) {
        t->node = 0;
        return true;
    }
    t->again = roll_rest(n, t);
    return t->again;
}

static bool level_raise(struct nemesis *n, struct task *t)
{
    return task_change(n, t, kv_upgrade(0));
}

static bool level_is_known(struct nemesis *n, struct task *t)
{
    for (uint32_t i = 1; i <= n->nodes; i++) {
        const struct kv_result *r;

        if ((t->seen & CLUSTER_BIT(i)) != 0) {
            continue;
        }
        r = task_ask(n, t, i, kv_status());
        if (r != NULL && r->cluster->level == LEVEL_NEWEST) {
            t->seen |= CLUSTER_BIT(i);
        } else if (r != NULL) {
            (void)task_wait(t, "node %u is at feature level %u", i, r->cluster->level);
        }
        kv_result_free(r);
    }
    n->level_low = t->seen != CLUSTER_ALL(n->nodes);
    return !n->level_low;
}

static const struct task_stage forward_stages[] = {
    {"new", roll_first},
    {"due", task_is_over},
    {"new", roll_rest},
    {NULL, NULL},
};

static const struct task_stage back_stages[] = {
    {"old", roll_first},
    {"due", task_is_over},
    {"old", roll_rest},
    {NULL, NULL},
};

static const struct task_stage last_stages[] = {
    {"rolled", roll_on},
    {"raised", level_raise},
    {"at-the-level", level_is_known},
    {NULL, NULL},
};

/* ---- the nemesis ---- */

static const char *upgrade_open(struct nemesis *n)
{
    if (cluster_old_version(n->c) == 0) {
        return "a released kvd; run `make released`, or pass --kvd-old PATH";
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        cluster_role_set(n->c, i, &(struct cluster_role){.old = true});
    }
    n->level_low = true;
    return NULL;
}

static bool upgrade_begin(struct nemesis *n, struct nemesis_fault *f,
                          struct nemesis_outcome *out)
{
    char set[64];

    if (!n->level_low) {
        return nemesis_blame(
            out, "the feature level was raised, so a downgrade is impossible");
    }
    if (f->at_ms >= n->late_ms) {
        return task_begin(n, f, last_stages, out);
    }
    f->mask = nemesis_targets(n, f);
    if (!task_begin(n, f, goes_back(n) ? back_stages : forward_stages, out)) {
        return false;
    }
    n->task.first = f->mask;
    nemesis_say(out, "%s", nemesis_set(f->mask, set));
    return true;
}

static void upgrade_last(struct nemesis *n)
{
    if (n->level_low) {
        n->task = (struct task){.stage = last_stages, .action = &nemesis_upgrade};
        prng_init(&n->task.prng, prng_next(&n->plan.prng));
    }
}

const struct nemesis_action nemesis_upgrade = {
    .kind = {"upgrade", "one minority majority leaders",
             "roll the nodes between --kvd-old and --kvd, then raise the feature level",
             false, false, false},
    .f_begin = "start-roll",
    .f_end = "stop-roll",
    .begin = upgrade_begin,
    .end = task_end,
    .open = upgrade_open,
    .last = upgrade_last,
};
