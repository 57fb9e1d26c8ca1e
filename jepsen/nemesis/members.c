/* jepsen/nemesis/members.c - the nemesis member, which replaces disks, removes and adds
 * nodes, and changes the replication factor. */
#include <string.h>

#include "jepsen/nemesis/nemesis_parts.h"

enum {
    MEMBER_REPLICAS_MAX = 7,
};

static bool disk_empty(struct nemesis *n, struct task *t)
{
    task_hold(n, t);
    if (fault_wipe(n->c, t->node) != 0) {
        return task_break(t, "%s", cluster_error(n->c));
    }
    return true;
}

/* ---- replacing a lost disk ---- */

static bool disk_lose(struct nemesis *n, struct task *t)
{
    t->before = t->epoch;
    if (!disk_empty(n, t)) {
        return false;
    }
    return task_release(n, t);
}

/* Until the leader has seen the empty data directory, it may assume that the node still
 * has its old one and report nothing to do. So success is detected on the node, which
 * has no map until it has been admitted. */
static bool disk_admit(struct nemesis *n, struct task *t)
{
    const struct kv_result *r = task_ask(n, t, t->node, kv_status());
    bool is_in =
        r != NULL && r->cluster->groups_count > 0 && r->cluster->epoch > t->before;

    if (is_in) {
        t->epoch = KV_MAX(t->epoch, r->cluster->epoch);
    }
    kv_result_free(r);
    if (!is_in && task_change(n, t, kv_replace(t->node))) {
        return task_wait(
            t, "the replacement was accepted, but the node has no new map yet");
    }
    return is_in;
}

const struct task_stage member_replace_stages[] = {
    {"counted", task_count},  {"disk-lost", disk_lose}, {"due", task_is_over},
    {"replaced", disk_admit}, {"settled", task_settle}, {NULL, NULL},
};

/* ---- removing and adding a node ---- */

bool member_mark_leaving(struct nemesis *n, struct task *t)
{
    struct cluster_node_info info;

    cluster_node(n->c, t->node, &info);
    t->leaves = info.leaves;
    info.role.leaving = true;
    cluster_role_set(n->c, t->node, &info.role);
    return true;
}

/* If an earlier attempt succeeded but its response was lost, the retry is refused; the
 * map then decides. */
bool member_remove(struct nemesis *n, struct task *t)
{
    const struct kv_result *r;
    bool is_in = false;

    if (task_change(n, t, kv_node_remove(t->node))) {
        return true;
    }
    r = task_map(n, t);
    if (r == NULL) {
        return false;
    }
    for (size_t i = 0; i < r->cluster->nodes_count; i++) {
        is_in = is_in || r->cluster->nodes[i].id == t->node;
    }
    kv_result_free(r);
    return !is_in;
}

bool member_empty(struct nemesis *n, struct task *t)
{
    t->secret = (uint32_t)prng_between(&t->prng, 1, UINT32_MAX);
    if (!disk_empty(n, t)) {
        return false;
    }
    cluster_role_set(n->c, t->node,
                     &(struct cluster_role){.held = true, .secret = t->secret});
    return true;
}

/* Waits for the removed node to exit. If another fault kills it first, it is restarted
 * and must discover its removal. */
bool member_leave(struct nemesis *n, struct task *t)
{
    struct cluster_node_info info;

    cluster_node(n->c, t->node, &info);
    if (info.leaves == t->leaves) {
        return task_wait(t, "the removed node has not exited with status 0");
    }
    return member_empty(n, t);
}

bool member_add(struct nemesis *n, struct task *t)
{
    struct cluster_node_info info;

    cluster_node(n->c, t->node, &info);
    if (!task_change(n, t, kv_node_add(t->node, t->secret, kv_str(info.client)))) {
        return false;
    }
    return task_release(n, t);
}

const struct task_stage member_remove_stages[] = {
    {"counted", task_count},         {"replicas-set", task_replicas_change},
    {"chosen", member_mark_leaving}, {"removed", member_remove},
    {"ended", member_leave},         {"due", task_is_over},
    {"added", member_add},           {"joined", task_settle},
    {"given-work", task_has_work},   {"replicas-back", task_replicas_restore},
    {"settled", task_settle},        {NULL, NULL},
};

/* ---- changing the replication factor ---- */

static bool replicas_draw(struct nemesis *n, struct task *t)
{
    uint32_t most = KV_MIN(n->nodes, (uint32_t)MEMBER_REPLICAS_MAX);

    if (!task_count(n, t)) {
        return false;
    }
    t->wanted = (uint32_t)prng_between(&t->prng, 1, most - 1);
    if (t->wanted >= t->replicas) { /* Skips the current replication factor. */
        t->wanted++;
    }
    t->skips_settle = prng_below(&t->prng, 2) == 0;
    return true;
}

/* In half of the faults, the replication factor is changed back without waiting for the
 * groups to reach it. */
static bool replicas_follow(struct nemesis *n, struct task *t)
{
    if (t->skips_settle && t->over) {
        return true;
    }
    return task_settle(n, t);
}

static const struct task_stage replicas_stages[] = {
    {"counted", replicas_draw},
    {"replicas-set", task_replicas_change},
    {"followed", replicas_follow},
    {"due", task_is_over},
    {"replicas-back", task_replicas_restore},
    {"settled", task_settle},
    {NULL, NULL},
};

/* ---- the nemesis ---- */

static const char *member_open(struct nemesis *n)
{
    return n->replicas < NEMESIS_REPLICAS ? "at least 3 replicas" : NULL;
}

static bool member_begin(struct nemesis *n, struct nemesis_fault *f,
                         struct nemesis_outcome *out)
{
    if (strcmp(f->word, "replicas") == 0) {
        return task_begin_move(n, f, replicas_stages, out);
    }
    if (strstr(f->word, "remove") != NULL) {
        return task_begin_move(n, f, member_remove_stages, out);
    }
    return task_begin_move(n, f, member_replace_stages, out);
}

const struct nemesis_action nemesis_member = {
    .kind =
        {"member", "one leaders remove remove-leaders replicas",
         "replace a lost disk, remove and add a node, or change the replication factor",
         false, false, false},
    .f_begin = "start-member",
    .f_end = "stop-member",
    .begin = member_begin,
    .end = task_end,
    .open = member_open,
};
