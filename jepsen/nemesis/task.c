/* jepsen/nemesis/task.c - runs tasks, and implements the stages that several tasks
 * share. */
#include "jepsen/nemesis/task.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    TASK_ASK_MS = 700, /* Bounds how long a task delays the steps of other faults. */
};

static struct cluster_role role_of(struct nemesis *n, uint32_t node)
{
    struct cluster_node_info info;

    cluster_node(n->c, node, &info);
    return info.role;
}

/* ---- for the nemesis ---- */

void task_step(struct nemesis *n, struct task *t, struct nemesis_outcome *out)
{
    const struct task_stage *stage = t->stage;

    if (!stage->step(n, t)) {
        return;
    }
    nemesis_say(out, "{:kind :%s, :node %u, :is :%s%s}", t->action->kind.name, t->node,
                stage->name, t->detail);
    t->detail[0] = '\0';
    t->seen = 0;
    t->why[0] = '\0';
    if (!t->again) {
        t->stage = stage[1].name != NULL ? &stage[1] : NULL;
    }
    t->again = false;
}

uint32_t task_excused(struct nemesis *n)
{
    uint32_t mask = n->supervisor.mask;
    struct cluster_role role;

    if (n->task.stage == NULL || n->task.node == 0) {
        return mask;
    }
    role = role_of(n, n->task.node);
    if (role.held || role.leaving || role.is_refused) {
        mask |= CLUSTER_BIT(n->task.node);
    }
    return mask;
}

/* ---- for the actions ---- */

bool task_begin(struct nemesis *n, struct nemesis_fault *f,
                const struct task_stage *stages, struct nemesis_outcome *out)
{
    if (n->task.stage != NULL) {
        return nemesis_blame(out, "the previous task is still in progress");
    }
    n->task = (struct task){.stage = stages,
                            .first_stage = stages,
                            .action = f->action,
                            .number = f->number,
                            .prng = f->prng};
    out->pending = true;
    (void)nemesis_blame(out, "the task did not finish");
    return true;
}

/* Returns the leaders of a random group or, if it has none, of the next group. */
static uint32_t leaders_draw(struct nemesis *n, struct prng *p)
{
    uint32_t groups = cluster_groups(n->c) + 1;
    uint32_t first = (uint32_t)prng_below(p, groups);
    uint32_t mask = 0;

    for (uint32_t i = 0; mask == 0 && i < groups; i++) {
        mask = cluster_leaders(n->c, cluster_group_id(n->c, (first + i) % groups));
    }
    return mask;
}

bool task_begin_move(struct nemesis *n, struct nemesis_fault *f,
                     const struct task_stage *stages, struct nemesis_outcome *out)
{
    uint32_t mask = CLUSTER_ALL(n->nodes);

    if (strstr(f->word, "leaders") != NULL) {
        mask = leaders_draw(n, &f->prng);
    }
    if (n->level_low) {
        return nemesis_blame(out, "the feature level has not been raised yet");
    }
    if (mask == 0) {
        return nemesis_blame(out, "no group has a leader");
    }
    if (!task_begin(n, f, stages, out)) {
        return false;
    }
    n->task.node = targets_any(&n->task.prng, mask);
    nemesis_say(out, "[%u]", n->task.node);
    return true;
}

bool task_end(struct nemesis *n, struct nemesis_fault *f, struct nemesis_outcome *out)
{
    (void)out;
    n->task.over = n->task.over || n->task.number == f->number;
    return true;
}

/* ---- for the stages ---- */

bool task_wait(struct task *t, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(t->why, sizeof t->why, format, args);
    va_end(args);
    return false;
}

bool task_break(struct task *t, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(t->why, sizeof t->why, format, args);
    va_end(args);
    t->broken = true;
    return false;
}

const struct kv_result *task_ask(struct nemesis *n, struct task *t, uint32_t node,
                                 struct kv_request request)
{
    struct cluster_node_info info;
    const struct kv_result *r;
    struct kv_client *client;

    cluster_node(n->c, node, &info);
    if (info.state != CLUSTER_NODE_UP || cluster_is_stopped(n->c, node)) {
        (void)task_wait(t, "node %u is not running", node);
        return NULL;
    }
    client = auth_client(n->c, node, NULL, TASK_ASK_MS);
    if (client == NULL) {
        (void)task_wait(t, "cannot create a client for node %u", node);
        return NULL;
    }
    r = kv_wait(client, request);
    if (r->error != 0) {
        (void)task_wait(t, "node %u: %s", node, r->text);
        kv_result_free(r);
        r = NULL;
    }
    kv_free(client);
    return r;
}

/* The request must not be forwarded: delayed by a partition, it could arrive after a
 * later request that reverses it. */
bool task_change(struct nemesis *n, struct task *t, struct kv_request request)
{
    uint32_t leaders = cluster_leaders(n->c, 0);
    const struct kv_result *r;
    bool made;

    if (leaders == 0) {
        return task_wait(t, "the meta group has no leader");
    }
    request.no_forward = true;
    r = task_ask(n, t, targets_any(&t->prng, leaders), request);
    if (r == NULL) {
        return false;
    }
    made = r->epoch >= t->epoch; /* A deposed leader may report nothing to do. */
    t->epoch = KV_MAX(t->epoch, r->epoch);
    kv_result_free(r);
    if (!made) {
        return task_wait(t, "the meta group's leader has an outdated map");
    }
    return true;
}

const struct kv_result *task_map(struct nemesis *n, struct task *t)
{
    uint32_t first = (uint32_t)prng_below(&t->prng, n->nodes);

    for (uint32_t i = 0; i < n->nodes; i++) {
        uint32_t node = 1 + (first + i) % n->nodes;
        const struct kv_result *r = task_ask(n, t, node, kv_map());

        if (r == NULL) {
            continue;
        }
        if (r->cluster->groups_count > 0 && r->cluster->epoch >= t->epoch) {
            t->epoch = r->cluster->epoch;
            return r;
        }
        (void)task_wait(t, "node %u has an outdated map", node);
        kv_result_free(r);
    }
    return NULL;
}

uint32_t task_replicas_on(const struct kv_cluster *map, uint32_t node)
{
    uint32_t count = 0;

    for (size_t i = 0; i < map->groups_count; i++) {
        for (size_t k = 0; map->groups[i].id != 0 && k < map->groups[i].nodes_count;
             k++) {
            if (map->groups[i].nodes[k] == node) {
                count++;
            }
        }
    }
    return count;
}

void task_hold(struct nemesis *n, const struct task *t)
{
    struct cluster_role role = role_of(n, t->node);

    role.held = true;
    cluster_role_set(n->c, t->node, &role);
    cluster_kill(n->c, CLUSTER_BIT(t->node));
}

bool task_release(struct nemesis *n, struct task *t)
{
    struct cluster_role role = role_of(n, t->node);

    role.held = false;
    cluster_role_set(n->c, t->node, &role);
    if (cluster_start(n->c, CLUSTER_BIT(t->node)) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return true;
}

/* ---- stages ---- */

bool task_is_over(struct nemesis *n, struct task *t)
{
    (void)n;
    if (!t->over) {
        return task_wait(t, "the fault is still active");
    }
    return true;
}

bool task_count(struct nemesis *n, struct task *t)
{
    const struct kv_result *r = task_map(n, t);

    if (r == NULL) {
        return false;
    }
    t->replicas =
        (uint32_t)r->cluster->groups[r->cluster->groups_count - 1].nodes_count;
    t->wanted = KV_MIN(t->replicas, n->nodes - 1);
    kv_result_free(r);
    return true;
}

static bool replicas_set(struct nemesis *n, struct task *t, uint32_t count)
{
    const struct kv_result *r;
    bool all = true;

    if (t->wanted == t->replicas) {
        return true;
    }
    if (!task_change(n, t, kv_set_replicas(count))) {
        return false;
    }
    r = task_map(n, t);
    if (r == NULL) {
        return false;
    }
    for (size_t i = 0; all && i < r->cluster->groups_count; i++) {
        const struct kv_group *g = &r->cluster->groups[i];

        if (g->id != 0 && g->nodes_count != count) {
            all = task_wait(t, "group %u has %zu replicas, not %u", g->id,
                            g->nodes_count, count);
        }
    }
    kv_result_free(r);
    return all;
}

bool task_replicas_change(struct nemesis *n, struct task *t)
{
    return replicas_set(n, t, t->wanted);
}

bool task_replicas_restore(struct nemesis *n, struct task *t)
{
    return replicas_set(n, t, t->replicas);
}

bool task_has_work(struct nemesis *n, struct task *t)
{
    const struct kv_result *r = task_map(n, t);
    uint32_t all = 0;
    bool has;

    if (r == NULL) {
        return false;
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        all += task_replicas_on(r->cluster, i);
    }
    has = all < n->nodes || task_replicas_on(r->cluster, t->node) > 0;
    kv_result_free(r);
    if (!has) {
        return task_wait(t, "the map assigns none of the %u replicas to the node", all);
    }
    return true;
}

static bool is_settled(struct task *t, const struct kv_cluster *c, uint32_t held)
{
    if (c->groups_count == 0 || c->epoch < t->epoch) {
        return task_wait(t, "node %u has an outdated map", c->node);
    }
    if (c->joining_count > 0 || c->leaving_count > 0) {
        return task_wait(t, "node %u reports %zu nodes joining and %zu leaving",
                         c->node, c->joining_count, c->leaving_count);
    }
    for (size_t i = 0; i < c->away_count; i++) {
        if (c->away[i] != held) {
            return task_wait(t, "node %u reports node %u as away", c->node, c->away[i]);
        }
    }
    if (c->moving != 0) {
        return task_wait(t, "%u groups on node %u are still changing their voters",
                         c->moving, c->node);
    }
    return true;
}

/* Nodes may confirm at different times, because under other faults they are rarely all
 * running at once. */
bool task_settle(struct nemesis *n, struct task *t)
{
    uint32_t all = CLUSTER_ALL(n->nodes);
    uint32_t held = 0;

    if (t->node != 0 && role_of(n, t->node).held) {
        held = t->node;
        all &= ~CLUSTER_BIT(held);
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        const struct kv_result *r;

        if ((all & ~t->seen & CLUSTER_BIT(i)) == 0) {
            continue;
        }
        r = task_ask(n, t, i, kv_status());
        if (r == NULL) {
            continue;
        }
        if (r->cluster->epoch > t->epoch) {
            t->epoch = r->cluster->epoch;
            t->seen = 0;
        }
        if (is_settled(t, r->cluster, held)) {
            t->seen |= CLUSTER_BIT(i);
        }
        kv_result_free(r);
    }
    return t->seen == all;
}
