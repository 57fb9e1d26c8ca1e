/* server/cluster/change_groups.c - validates requests that start or cancel a resharding
 * job, and takes the reports of a move's source. */
#include <stdio.h>

#include "common/base/err.h"
#include "common/util/text.h"
#include "rpc/feature_level.h"
#include "server/cluster/change_internal.h"
#include "server/cluster/placement.h"
#include "server/reshard/reshard.h"
#include "server/cluster/status_broadcast.h"
#include "server/request/reply.h"

enum {
    SCRATCH_BLOCK_BYTES = 64 * 1024,
    PART_BYTES = 2 * CHANGE_NAMES_BYTES + 32,
};

static bool set_has(const uint64_t *set, uint32_t id)
{
    return (set[id / 64] >> (id % 64) & 1) != 0;
}

static void set_add(uint64_t *set, uint32_t id)
{
    set[id / 64] |= (uint64_t)1 << (id % 64);
}

static struct map_group *group_in(struct map *m, uint16_t id)
{
    return &m->groups[map_group_find(m, id) - m->groups];
}

/* ---- cluster.set_groups: checks ---- */

/* Returns the id at *io_at, or 0 if there is no valid one. */
static uint32_t id_parse(struct kv_bytes text, size_t *io_at)
{
    uint32_t id = 0;

    while (*io_at < text.len && text.data[*io_at] >= '0' && text.data[*io_at] <= '9' &&
           id < KV_GROUPS_MAX) {
        id = 10 * id + (uint32_t)(text.data[(*io_at)++] - '0');
    }
    return id < KV_GROUPS_MAX ? id : 0;
}

/* Parses a list such as "1-8,10". */
static bool ids_parse(struct kv_bytes text, uint64_t *out_set)
{
    uint32_t last = 0;

    for (size_t at = 0; at <= text.len; at++) {
        uint32_t first = id_parse(text, &at);

        last = first;
        if (at < text.len && text.data[at] == '-') {
            at++;
            last = id_parse(text, &at);
        }
        if (first == 0 || last < first || (at < text.len && text.data[at] != ',')) {
            return false;
        }
        for (uint32_t id = first; id <= last; id++) {
            set_add(out_set, id);
        }
    }
    return true;
}

static bool is_target(const struct map *m, const uint64_t *wanted)
{
    for (uint32_t id = 1; id < KV_GROUPS_MAX; id++) {
        const struct map_group *g = map_group_find(m, (uint16_t)id);

        if (set_has(wanted, id) != (g != NULL && g->state != MAP_GROUP_LEAVING)) {
            return false;
        }
    }
    return true;
}

static enum answer cluster_check(const struct asked *a, const uint64_t *wanted)
{
    const struct map *m = a->m;

    if (m->job != MAP_JOB_NONE) {
        return change_refuse(a, "another resharding job is in progress; wait for it "
                                "(kvctl moves), or cancel it: kvctl moves cancel s");
    }
    if (m->closed != 0) {
        return change_refuse(a, "a restore is in progress; try again when it is "
                                "complete, or see: kvctl restore --abandon");
    }
    /* The client chose the ids of new groups from the highest id that it knew. */
    if (a->req->rpc.count != map_last_group(m)) {
        return change_refuse(a, "groups were added since this request was planned; "
                                "check them with kvctl ring, and try again");
    }
    for (uint32_t id = 1; id <= map_last_group(m); id++) {
        if (set_has(wanted, id) && map_group_find(m, (uint16_t)id) == NULL) {
            return change_refuse(a,
                                 "group %u was removed, and ids are not reused; add a "
                                 "new group with: kvctl group add",
                                 id);
        }
    }
    for (const struct map_node *n = m->nodes; n < m->nodes + m->nodes_count; n++) {
        if (n->state != MAP_JOINING && !change_is_here(a->n, n->id)) {
            return change_refuse(
                a,
                "node %u is down or cut off from node %u, and resharding needs all "
                "nodes; start it, check the network or, if its disk is lost, run: "
                "kvctl node replace %u",
                n->id, a->n->config.id, n->id);
        }
        if (status_broadcast_is_full(a->n, n->id)) {
            return change_refuse(a,
                                 "the disk or quota of node %u is full, and resharding "
                                 "copies data; free space and try again",
                                 n->id);
        }
    }
    return CHANGED;
}

/* A key must keep its write quorum when it moves. *out_w is 0 for the majority. */
static enum answer w_check(const struct asked *a, uint8_t *out_w)
{
    for (uint32_t i = 0; i < a->m->groups_count; i++) {
        uint32_t id = a->m->groups[i].id;
        struct peer_status_group g;
        uint8_t w;

        (void)status_broadcast_of_group(a->n, id, &g);
        if (g.voters_count == 0) {
            return change_refuse(a,
                                 "group %u has not reported its write quorum; check "
                                 "that it has a leader (kvctl status), and try again",
                                 id);
        }
        w = (uint8_t)(g.w > g.voters_count / 2 + 1 ? g.w : 0);
        if (i > 0 && w != *out_w) {
            return change_refuse(a,
                                 "groups %u and %u have different write quorums; make "
                                 "them equal, as with: kvctl cluster set-w majority",
                                 a->m->groups[0].id, id);
        }
        *out_w = w;
    }
    return CHANGED;
}

/* ---- cluster.set_groups: the job ---- */

static void job_begin(struct map *m, const uint64_t *wanted, uint8_t w)
{
    uint32_t first_new = m->groups_count;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (!set_has(wanted, m->groups[i].id)) {
            m->groups[i].state = MAP_GROUP_LEAVING;
        }
    }
    m->job = MAP_JOB_RUNNING;
    m->last_group = map_last_group(m);
    for (uint32_t id = m->last_group + 1; id < KV_GROUPS_MAX; id++) {
        if (set_has(wanted, id)) {
            m->groups[m->groups_count++] =
                (struct map_group){.id = (uint16_t)id, .state = MAP_GROUP_JOINING};
            m->last_group = id;
            m->has_added = true;
        }
    }
    placement_complete(m);
    for (struct map_group *g = m->groups + first_new; g < m->groups + m->groups_count;
         g++) {
        g->w = w <= g->replicas_count && w > g->replicas_count / 2 ? w : 0;
        g->bootstrap_nodes_count = g->replicas_count;
        for (uint32_t r = 0; r < g->replicas_count; r++) {
            g->bootstrap_nodes[r] = g->replicas[r].replica;
        }
    }
}

/* Describes the groups in this state, as in "adds group 9 on nodes 1 2 3; ". */
static void groups_describe(const struct asked *a, enum map_group_state state,
                            char out[PART_BYTES])
{
    char names[CHANGE_NAMES_BYTES], nodes[CHANGE_LIST_BYTES] = "";
    uint64_t groups[NODE_GROUP_WORDS] = {0};
    const struct map *m = a->m;

    for (const struct map_node *n = m->nodes; n < m->nodes + m->nodes_count; n++) {
        bool holds = false;

        for (const struct map_group *g = m->groups; g < m->groups + m->groups_count;
             g++) {
            if (g->state == state) {
                set_add(groups, g->id);
                holds = holds || map_replica_on_node(g, n->id) != 0;
            }
        }
        if (holds) {
            change_list_add(nodes, " ", n->id);
        }
    }
    out[0] = '\0';
    if (change_groups_name(groups, names) == 0) {
        return;
    }
    if (state == MAP_GROUP_LEAVING) {
        (void)snprintf(out, PART_BYTES, "removes %s; ", names);
    } else {
        (void)snprintf(out, PART_BYTES, "adds %s on %s %s; ", names,
                       strchr(nodes, ' ') != NULL ? "nodes" : "node", nodes);
    }
}

static enum answer job_describe(const struct asked *a, const struct map_work *work)
{
    char adds[PART_BYTES], removes[PART_BYTES], size[TEXT_AMOUNT_BYTES];
    uint32_t per_mille = (1000 * work->slots + KV_SLOTS / 2) / KV_SLOTS;
    struct change *out = a->out;

    groups_describe(a, MAP_GROUP_JOINING, adds);
    groups_describe(a, MAP_GROUP_LEAVING, removes);
    for (uint32_t i = a->n->map.groups_count; i < a->m->groups_count; i++) {
        out->told.replicas += a->m->groups[i].replicas_count;
    }
    out->told.bytes = reshard_bytes_left(a->n, work);
    return change_describe(
        a, CHANGED, "%s%smoves %u slots (%u.%u %%), about %s, in %u move%s", adds,
        removes, work->slots, per_mille / 10, per_mille % 10,
        text_size(out->told.bytes, size), work->moves, work->moves == 1 ? "" : "s");
}

enum answer change_ask_groups(const struct asked *a)
{
    uint64_t wanted[NODE_GROUP_WORDS] = {0};
    char quoted[TEXT_QUOTE_BYTES];
    const struct map_work *work;
    enum answer answer = REFUSED;
    struct arena scratch;
    uint8_t w = 0;

    if (a->req->rpc.value.len == 0) {
        return change_refuse(a, "no group would remain; keep at least one");
    }
    if (!ids_parse(a->req->rpc.value, wanted)) {
        return change_refuse(
            a, "%s is not a list of group ids from 1 to %d; write it as in 1-8,10",
            text_quote(a->req->rpc.value, quoted), KV_GROUPS_MAX - 1);
    }
    /* A repeated request succeeds, even where a new job would be refused. */
    if (is_target(a->m, wanted)) {
        if (a->m->job == MAP_JOB_NONE) {
            return change_describe(a, NOTHING, "the cluster already has these groups");
        }
        return change_describe(a, NOTHING,
                               "this job is already in progress; see: kvctl moves");
    }
    if (cluster_check(a, wanted) == REFUSED) {
        return REFUSED;
    }
    if (w_check(a, &w) == REFUSED) {
        return REFUSED;
    }
    job_begin(a->m, wanted, w);
    arena_init(&scratch, SCRATCH_BLOCK_BYTES, 0);
    work = map_work_left(a->m, &scratch);
    if (work == NULL) {
        reply_error(a->req, KV_EBUSY, "out of memory for the plan; try again");
    } else {
        answer = job_describe(a, work);
    }
    arena_close(&scratch);
    return answer;
}

/* ---- cluster.cancel_groups ---- */

enum answer change_ask_cancel_groups(const struct asked *a)
{
    struct map *m = a->m;

    if (m->job == MAP_JOB_NONE) {
        return change_describe(a, NOTHING, "no resharding job is in progress");
    }
    if (m->job != MAP_JOB_RUNNING) {
        return change_describe(a, NOTHING,
                               "the job is already canceled; see: kvctl moves");
    }
    m->job = MAP_JOB_CANCELED;
    for (struct map_group *g = m->groups; g < m->groups + m->groups_count; g++) {
        g->state = g->state == MAP_GROUP_JOINING ? MAP_GROUP_LEAVING : MAP_GROUP_ACTIVE;
    }
    if (m->move.id != 0 && m->move.phase == MAP_MOVE_COPYING) {
        m->move.phase = MAP_MOVE_CANCELED;
    }
    return change_describe(
        a, CHANGED,
        "the job %s canceled, and slots that have moved %s; see: kvctl moves",
        a->req->rpc.options.dry_run ? "would be" : "is",
        a->req->rpc.options.dry_run ? "would move back" : "move back");
}

/* ---- move.report ---- */

static void slots_switch(struct map *m)
{
    struct map_move *move = &m->move;

    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        if (map_move_has_slot(move, s)) {
            m->slots[s] = move->to;
        }
    }
    group_in(m, move->from)->version = move->id;
    group_in(m, move->to)->version = move->id;
    m->layout = move->id;
    move->phase = MAP_MOVE_SWITCHED;
    move->is_unsettled = false;
}

enum answer change_ask_move_report(const struct asked *a)
{
    struct map_move *move = &a->m->move;
    bool is_switched = move->phase == MAP_MOVE_SWITCHED;
    struct reshard_report report;

    if (!reshard_report_decode(a->req->rpc.value, &report)) {
        return change_refuse(a, "move.report: invalid report");
    }
    if (report.move != move->id) {
        return NOTHING;
    }
    if (report.outcome == RESHARD_ACQUIRED) {
        if (is_switched && !move->is_unsettled) {
            return NOTHING;
        }
        slots_switch(a->m);
        return CHANGED;
    }
    if (report.outcome == RESHARD_SETTLED && !is_switched) {
        move->phase = MAP_MOVE_CANCELED;
        move->is_unsettled = false;
        return a->n->map.move.is_unsettled ? CHANGED : NOTHING;
    }
    if (is_switched != (report.outcome == RESHARD_PURGED)) {
        return change_refuse(a, "move.report: the report contradicts the cluster map");
    }
    if (is_switched) {
        group_in(a->m, move->from)->handoff = report.from;
        group_in(a->m, move->to)->handoff = report.to;
    }
    *move = (struct map_move){0};
    return CHANGED;
}
