/* client/kvctl/cluster/view_pending.c - compares the nodes' status with a goal. */
#include "client/kvctl/cluster/view_pending.h"

#include "client/kvctl/core/out.h"

/* A replaced node keeps its ID, so a node with an older map would mistake the lost
 * voter for its replacement. A cut-off node learns of no change, and counts as one that
 * is down. */
const char *view_pending_epoch(struct ctl *ctl, const struct status *s, uint64_t epoch)
{
    const struct node_view *newest = view_newest(s);

    if (newest->is_up && !view_is_in_majority(newest)) {
        return ctl_text(ctl, "node %u may be cut off from the majority", newest->id);
    }
    for (const struct node_view *v = s->views; v < s->views + s->map->nodes_count;
         v++) {
        if (v->is_up && v->epoch < epoch && !view_is_cut_off(s, v)) {
            return ctl_text(ctl, "node %u has an older cluster map", v->node->id);
        }
    }
    return s->map->epoch < epoch ? "the new cluster map has not reached all nodes" : "";
}

/* Skips nodes that are down: they may be permanently lost, as after a rescue, and
 * `moving` covers the moves that are still expected. */
static const char *pending_group(struct ctl *ctl, const struct status *s,
                                 const struct kv_group *wanted)
{
    const struct kv_group *g = view_group(s->groups, s->groups_count, wanted->id);

    if (g == NULL) {
        return ctl_text(ctl, "no node reports group %u", wanted->id);
    }
    for (size_t i = 0; i < wanted->nodes_count; i++) {
        if (!view_has(g, wanted->nodes[i]) && view_is_running(s, wanted->nodes[i])) {
            return ctl_text(ctl, "group %u is being copied to node %u", wanted->id,
                            wanted->nodes[i]);
        }
    }
    return "";
}

/* Returns a removed node that the map still lists although it is not leaving, or 0. */
static uint32_t staying_find(const struct status *s, const struct view_goal *goal)
{
    const struct node_view *newest = view_newest(s);

    for (uint32_t i = 0; i < goal->removed_count; i++) {
        bool is_leaving = false;

        for (size_t k = 0; k < newest->leaving_count; k++) {
            is_leaving = is_leaving || newest->leaving[k] == goal->removed[i];
        }
        if (!is_leaving && view_node(s, goal->removed[i]) != NULL) {
            return goal->removed[i];
        }
    }
    return 0;
}

int view_pending(struct ctl *ctl, const struct view_goal *goal, const char **out,
                 bool *out_is_job)
{
    uint64_t epoch = goal->epoch;
    uint32_t awaited = goal->awaited, staying = 0;
    bool awaits_job = awaited == VIEW_AWAIT_ALL || awaited == VIEW_AWAIT_JOB;
    const struct kv_result *r;
    const struct node_view *newest;
    struct status s;
    int status = view_all(ctl, &s, &r);

    if (status != CTL_OK) {
        return status;
    }
    if (awaits_job && s.sharding != NULL) {
        /* The next command may reach any node, so all must know that the job ended. */
        epoch = KV_MAX(epoch, s.map->epoch);
    }
    *out_is_job = awaits_job && view_has_job(s.sharding);
    if (*out_is_job) {
        *out = ctl_text(ctl, "resharding: %s", view_job_left(ctl, s.sharding));
    } else {
        *out = view_pending_epoch(ctl, &s, epoch);
    }
    newest = view_newest(&s);
    if ((*out)[0] == '\0') {
        staying = staying_find(&s, goal);
    }
    if (staying != 0 && (!newest->is_up || newest->epoch != s.map->epoch)) {
        /* The nodes and their states are from different maps, so it may have left. */
        *out = ctl_text(ctl, "node %u is still in the cluster map", staying);
    } else if (staying != 0) {
        kv_result_free(r);
        return ctl_fail(CTL_NO,
                        "the removal of node %u was canceled, so do not stop it; to "
                        "resume, run: kvctl node remove %u",
                        staying, staying);
    }
    for (size_t i = 0; (*out)[0] == '\0' && i < newest->joining_count; i++) {
        if (awaited == VIEW_AWAIT_ALL || awaited == newest->joining[i]) {
            *out = ctl_text(ctl, "node %u has not joined yet", newest->joining[i]);
        }
    }
    for (size_t i = 0; (*out)[0] == '\0' && i < s.map->groups_count; i++) {
        *out = pending_group(ctl, &s, &s.map->groups[i]);
    }
    for (size_t i = 0; (*out)[0] == '\0' && i < s.map->nodes_count; i++) {
        /* `moving` includes the `meta` group. */
        if (s.views[i].moving > 0 && !view_is_cut_off(&s, &s.views[i])) {
            *out = ctl_text(ctl, "%u groups on node %u are still changing their voters",
                            s.views[i].moving, s.views[i].node->id);
        }
    }
    if ((*out)[0] == '\0' && newest->leaving_count > 0) {
        *out = ctl_text(ctl, "node %u is still leaving", newest->leaving[0]);
    }
    kv_result_free(r);
    return CTL_OK;
}
