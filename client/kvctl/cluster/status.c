/* client/kvctl/cluster/status.c - `kvctl status`: shows the nodes and the groups. */
#include <stdio.h>

#include "client/kvctl/cluster/check.h"
#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/map_show.h"
#include "client/kvctl/cluster/moves.h"
#include "client/kvctl/cluster/report.h"
#include "client/kvctl/cluster/status_auth.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/endpoints.h"
#include "common/util/suggest.h"
#include "common/util/text.h"

/* Groups that the node leads, and groups of which it is a voter. */
static void count_groups(const struct status *s, uint32_t node, uint32_t *out_leads,
                         uint32_t *out_votes)
{
    *out_leads = 0;
    *out_votes = 0;
    for (size_t i = 0; i < s->groups_count; i++) {
        *out_leads += s->groups[i].leader == node;
        for (size_t k = 0; k < s->groups[i].nodes_count; k++) {
            if (s->groups[i].nodes[k] == node) {
                (*out_votes)++;
                break;
            }
        }
    }
}

/* The write quorum as a number: 0 stands for the majority. */
static uint32_t quorum_of(const struct kv_group *g)
{
    return g->w != 0 ? g->w : (uint32_t)g->nodes_count / 2 + 1;
}

static const char *group_name(struct ctl *ctl, uint32_t id)
{
    return id == 0 ? "meta" : ctl_text(ctl, "%u", id);
}

static uint32_t level_of(const struct status *s)
{
    uint32_t level = 0;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        level = KV_MAX(level, s->views[i].level);
    }
    return level;
}

/* The highest that all nodes speak; 0: one is down. */
static uint32_t level_max_of(const struct status *s)
{
    uint32_t level = s->map->nodes_count == 0 ? 0 : UINT32_MAX;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        level = KV_MIN(level, s->views[i].level_max);
    }
    return level;
}

static bool is_in(const uint32_t *nodes, size_t count, uint32_t node)
{
    size_t i = 0;

    while (i < count && nodes[i] != node) {
        i++;
    }
    return i < count;
}

/* Replicas that the map wants on the node, that of `meta` too, and how many of them it
 * has. */
static void count_wanted(const struct status *s, uint32_t node, uint32_t *out_has,
                         uint32_t *out_wanted)
{
    uint32_t coming = 0;

    *out_wanted = 1;
    for (size_t i = 0; i < s->map->groups_count; i++) {
        *out_wanted += s->map->groups[i].id != 0 && view_has(&s->map->groups[i], node);
    }
    for (size_t i = 0; i < s->moves_count; i++) {
        coming += is_in(s->moves[i].to, s->moves[i].to_count, node);
    }
    *out_has = *out_wanted - KV_MIN(coming, *out_wanted);
}

/* A node that leads groups, as others say, is not down: only not reached from here. */
static const char *down_text(struct ctl *ctl, const struct node_view *newest,
                             const struct node_view *v, uint32_t leads,
                             enum reach_state state)
{
    bool runs = leads > 0 || state < REACH_UNREACHABLE;
    const char *word = reach_word(KV_MAX(state, REACH_UNREACHABLE));
    char span[TEXT_AMOUNT_BYTES], left[TEXT_AMOUNT_BYTES], heal[TEXT_AMOUNT_BYTES];
    uint32_t id = v->node->id;
    uint64_t silent_ms = 0;

    for (size_t i = 0; i < newest->silent_count; i++) {
        silent_ms =
            newest->silent[i] == id ? 1000 * (uint64_t)newest->silent_s[i] : silent_ms;
    }
    if (is_in(newest->joining, newest->joining_count, id)) {
        return "not joined yet";
    }
    if (v->is_empty) {
        return v->error;
    }
    if (is_in(newest->away, newest->away_count, id)) {
        return ctl_text(
            ctl,
            "%s, replicas moved to other nodes; if it is lost: kvctl node remove %u",
            word, id);
    }
    if (silent_ms == 0 || newest->heal_ms == 0 ||
        is_in(newest->readers, newest->readers_count, id)) {
        return ctl_text(ctl, "%s (%s)", runs ? "unreachable from here" : word,
                        v->error);
    }
    (void)text_span(silent_ms, span);
    (void)text_span(newest->heal_ms, heal);
    return silent_ms < newest->heal_ms
               ? ctl_text(ctl, "%s for %s, healing starts in %s (set-heal %s)", word,
                          span, text_span(newest->heal_ms - silent_ms, left), heal)
               : ctl_text(ctl, "%s for %s, not healed yet; see: kvctl help cluster",
                          word, span);
}

/* Returns what keeps a running node from counting toward a quorum, or NULL. */
static const char *fault_of(const struct diag_node *n)
{
    const char *fault = NULL;

    for (uint32_t i = 0; n != NULL && i < n->diag.replicas_count; i++) {
        const struct diag_replica *x = &n->diag.replicas[i];

        fault = x->is_rollback_suspected ? "suspected rollback" : fault;
    }
    return n == NULL                   ? NULL
           : diag_is_waiting(&n->diag) ? "waiting"
           : n->diag.is_hung           ? "disk hung"
           : n->diag.is_full           ? "full"
                                       : fault;
}

static const char *state_text(struct ctl *ctl, const struct status *s,
                              const struct node_view *v, uint32_t leads,
                              const struct diag_report *report, const struct reach *all)
{
    const struct diag_node *n = diag_node_find(report, v->node->id);
    struct reach_node reach = reach_of(all, report, n);
    const char *fault = fault_of(n);
    char text[REACH_TEXT_BYTES];
    const struct node_view *newest = view_newest(s);
    uint32_t has, wanted;

    count_wanted(s, v->node->id, &has, &wanted);
    if (reach.is_impaired || ((v->is_up || v->is_relayed) &&
                              (reach.broken | reach.indirect | reach.impaired) != 0)) {
        return ctl_text(ctl, "%s%s%s", reach_text(report, reach, text),
                        fault != NULL ? ", " : "", fault != NULL ? fault : "");
    }
    return v->is_relayed   ? "up, seen through another node"
           : !v->is_up     ? down_text(ctl, newest, v, leads, reach.state)
           : fault != NULL ? ctl_text(ctl, "up, %s", fault)
           : is_in(newest->leaving, newest->leaving_count, v->node->id) ? "up, leaving"
           : is_in(newest->readers, newest->readers_count, v->node->id) ? "up, reader"
           : has < wanted ? ctl_text(ctl, "joining, %u of %u replicas", has, wanted)
                          : "up";
}

static void status_tables(struct ctl *ctl, const struct status *s,
                          const struct diag_report *report, const struct reach *reach)
{
    static const char *const node_heads[] = {"NODE", "ADDRESS", "STATE", "LEADS",
                                             "EPOCH"};
    static const char *const group_heads[] = {"GROUP",   "LEADER", "TERM",  "COMMIT",
                                              "APPLIED", "W",      "VOTERS"};
    const struct node_view *newest = view_newest(s);
    struct ctl_table t;
    uint32_t leads;
    uint32_t votes;

    ctl_table_begin(&t, ctl, (uint32_t)(s->map->nodes_count + newest->joining_count),
                    node_heads, 5);
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct node_view *v = &s->views[i];
        const char *state;

        count_groups(s, v->node->id, &leads, &votes);
        state = state_text(ctl, s, v, leads, report, reach);
        if (v->node->is_drained) {
            state =
                ctl_text(ctl, "drained, %s", state); /* It may end with a command. */
        }
        ctl_table_row(
            &t, (const char *[]){map_show_number(ctl, v->node->id), v->address, state,
                                 ctl_text(ctl, "%u of %u", leads, votes),
                                 v->is_up ? map_show_number(ctl, v->epoch) : "-"});
    }
    for (size_t i = 0; i < newest->joining_count; i++) {
        if (view_node(s, newest->joining[i]) != NULL) {
            continue; /* It comes from another machine, and has its row. */
        }
        ctl_table_row(&t, (const char *[]){map_show_number(ctl, newest->joining[i]),
                                           "-", "added, not joined yet", "-", "-"});
    }
    ctl_table_print(&t);
    if (s->is_unformed) {
        return;
    }
    printf("\n");
    ctl_table_begin(&t, ctl, (uint32_t)s->groups_count, group_heads, 7);
    for (size_t i = 0; i < s->groups_count; i++) {
        const struct kv_group *g = &s->groups[i];

        ctl_table_row(&t, (const char *[]){
                              group_name(ctl, g->id), map_show_node(ctl, g->leader),
                              map_show_number(ctl, g->term),
                              map_show_number(ctl, g->commit),
                              map_show_number(ctl, g->applied),
                              ctl_text(ctl, "%u of %zu", quorum_of(g), g->nodes_count),
                              map_show_voters(ctl, s, g)});
    }
    ctl_table_print(&t);
    if (level_of(s) != 0 && level_max_of(s) > level_of(s)) {
        printf("\n"
               "feature level %u; %u is available: %s\n",
               level_of(s), level_max_of(s), ctl_text(ctl, "kvctl cluster upgrade"));
    }
}

/* Nodes that do not vote yet. */
static json_t *json_joining(const struct kv_cluster *map, const struct kv_group *g)
{
    const struct kv_group *wanted = view_group(map->groups, map->groups_count, g->id);
    json_t *out = json_array();

    for (size_t i = 0; wanted != NULL && i < wanted->nodes_count; i++) {
        if (!view_has(g, wanted->nodes[i])) {
            (void)json_array_append_new(out, json_integer(wanted->nodes[i]));
        }
    }
    return out;
}

static json_t *json_node_view(const struct status *s, const struct node_view *v)
{
    json_t *out = json_object();
    uint32_t leads;
    uint32_t votes;

    count_groups(s, v->node->id, &leads, &votes);
    ctl_json_set(out, "id", json_integer(v->node->id));
    ctl_json_set(out, "address", json_string(v->address));
    ctl_json_set(out, "reachable", json_boolean(v->is_up));
    if (!v->is_up) {
        ctl_json_set(out, "error", json_string(v->error));
    }
    if (v->waiting != NULL) {
        ctl_json_set(out, "waiting", json_string(v->waiting));
    }
    ctl_json_set(out, "leads", json_integer(leads));
    ctl_json_set(out, "votes", json_integer(votes));
    ctl_json_set(out, "epoch", json_integer((json_int_t)v->epoch));
    ctl_json_set(out, "zone", json_string(v->node->zone));
    if (v->node->is_drained) {
        ctl_json_set(out, "drained", json_true());
    }
    auth_json_node_add(v, out);
    return out;
}

static json_t *json_group_view(const struct kv_cluster *map, const struct kv_group *g)
{
    json_t *out = json_object();

    ctl_json_set(out, "id", json_integer(g->id));
    ctl_json_set(out, "leader", json_integer(g->leader));
    ctl_json_set(out, "term", json_integer((json_int_t)g->term));
    ctl_json_set(out, "commit", json_integer((json_int_t)g->commit));
    ctl_json_set(out, "applied", json_integer((json_int_t)g->applied));
    ctl_json_set(out, "w", json_integer(quorum_of(g)));
    ctl_json_set(out, "voters", ctl_json_ids(g->nodes, g->nodes_count));
    ctl_json_set(out, "joining", json_joining(map, g));
    return out;
}

static void status_json(struct ctl *ctl, const struct status *s,
                        const struct diag_report *report, const struct health *health)
{
    const struct fault_tolerance *tolerance = &health->spare;
    json_t *out = json_object();
    json_t *nodes = json_array();
    json_t *groups = json_array();
    const struct node_view *newest = view_newest(s);
    char id[20];

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct diag_node *n = diag_node_find(report, s->views[i].node->id);
        json_t *node = json_node_view(s, &s->views[i]);

        check_json_reach_add(report, reach_of(&health->reach, report, n), node);
        (void)json_array_append_new(nodes, node);
    }
    for (size_t i = 0; i < s->groups_count; i++) {
        (void)json_array_append_new(groups, json_group_view(s->map, &s->groups[i]));
    }
    (void)snprintf(id, sizeof id, "%016llx", (unsigned long long)s->map->id);
    ctl_json_set(out, "cluster", json_string(id));
    ctl_json_set(out, "epoch", json_integer((json_int_t)s->map->epoch));
    ctl_json_set(out, "level", json_integer(level_of(s)));
    ctl_json_set(out, "level_max", json_integer(level_max_of(s)));
    ctl_json_set(out, "nodes", nodes);
    ctl_json_set(out, "joining", ctl_json_ids(newest->joining, newest->joining_count));
    ctl_json_set(out, "leaving", ctl_json_ids(newest->leaving, newest->leaving_count));
    ctl_json_set(out, "away", ctl_json_ids(newest->away, newest->away_count));
    ctl_json_set(out, "readers", ctl_json_ids(newest->readers, newest->readers_count));
    ctl_json_set(out, "heal_ms", json_integer(newest->heal_ms));
    ctl_json_set(out, "groups", groups);
    map_show_json_add(s, out);
    auth_json_add(ctl, out);
    if (tolerance->is_known) {
        ctl_json_set(out, "spare", check_json_tolerance(tolerance));
    }
    cluster_find_json_print(ctl, out);
}

/* One line on stderr about what is wrong, if anything is. */
static int status_verdict(struct ctl *ctl, const struct status *s,
                          const struct reach *reach)
{
    uint32_t down = 0;
    uint32_t leaderless = 0;
    uint32_t differing = 0;

    for (size_t i = 0; i < s->map->nodes_count; i++) {
        down += !s->views[i].is_up && !s->views[i].is_relayed && !s->views[i].is_empty;
        differing = KV_MAX(differing, s->views[i].differing);
    }
    for (size_t i = 0; i < s->groups_count; i++) {
        leaderless += s->groups[i].leader == 0;
    }
    for (size_t i = 0; i < s->moves_count; i++) {
        if (view_is_stuck(&s->moves[i])) {
            return ctl_fail(CTL_NO, "move r%u is %s", s->moves[i].group,
                            view_stuck_text(ctl, &s->moves[i]));
        }
    }
    if (view_job_is_stuck(s->job)) {
        return ctl_fail(CTL_NO, "resharding is %s", view_job_stuck_text(ctl, s->job));
    }
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        if (!s->views[i].is_up && !s->views[i].is_relayed &&
            s->views[i].code == KV_ERR_DENIED) {
            return ctl_fail(CTL_NO, "node %u is running but rejects kvctl: %s",
                            s->views[i].node->id, s->views[i].error);
        }
    }
    if (down > 0) {
        return ctl_fail(
            CTL_NO, "%u of %zu nodes do not respond. %s", down, s->map->nodes_count,
            reach_has(reach, REACH_UNREACHABLE)
                ? ctl_text(ctl,
                           "They are stopped, or the network is cut. See: kvctl check")
                : ctl_hint_up(ctl));
    }
    if (leaderless > 0) {
        return ctl_fail(CTL_NO,
                        "%u of %zu groups have no leader. Try again: kvctl status",
                        leaderless, s->groups_count);
    }
    if (differing > 0) {
        return ctl_fail(
            CTL_NO,
            "%u groups have replicas that hold different data; search the nodes' logs "
            "for state=differs",
            differing);
    }
    return CTL_OK;
}

/* The same for a cluster whose nodes respond and have leaders, but which cannot
 * serve. */
static int service_verdict(struct ctl *ctl, const struct diag_report *r,
                           const struct fault_tolerance *tolerance)
{
    const char *faults = "";

    if (r->is_restoring) {
        return ctl_fail(CTL_NO, "the cluster is closed until its restore completes. "
                                "See: kvctl check");
    }
    if (!tolerance->is_known || tolerance->nodes >= 0) {
        return CTL_OK;
    }
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (fault_of(&r->nodes[i]) != NULL) {
            faults = ctl_text(ctl, "%s; node %u: %s", faults, (uint32_t)r->nodes[i].id,
                              fault_of(&r->nodes[i]));
        }
    }
    return ctl_fail(CTL_NO, "group %s has too few healthy voters%s. See: kvctl check",
                    group_name(ctl, tolerance->group), faults);
}

/* Prints faulty links, and the nodes that wait, are impaired or run twice, to stderr.
 * Returns CTL_NO if there is such a node or one is cut off, and otherwise `status`. */
static int findings_print(struct ctl *ctl, const struct diag_report *r,
                          const struct health *health, int status)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (diag_is_waiting(&r->nodes[i].diag)) {
            status =
                ctl_fail(CTL_NO, "node %u is waiting: %s", (uint32_t)r->nodes[i].id,
                         ctl_advice(ctl, r->nodes[i].diag.waiting));
        }
    }
    for (uint32_t i = 0; i < health->count; i++) {
        const struct health_finding *f = &health->findings[i];

        if (suggest_one_of(f->id, " twin node-impaired ")) {
            status = ctl_fail(CTL_NO, "%s; %s", f->what, ctl_advice(ctl, f->command));
        } else if (f->severity >= HEALTH_WARN &&
                   suggest_one_of(f->id,
                                  " minority link-down link-impaired link-indirect "
                                  "test-partition ")) {
            ctl_say("%s. Next: %s", f->what, ctl_advice(ctl, f->command));
        }
    }
    return reach_has(&health->reach, REACH_CUT_OFF) ? CTL_NO : status;
}

/* Prints the nodes' ignored settings to stderr. Returns `status`, or CTL_NO if that was
 * CTL_OK and a setting needs action. */
static int ignored_print(struct ctl *ctl, const struct diag_report *r, int status)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag *f = &r->nodes[i].diag;

        for (uint32_t k = 0; k < f->ignored_count; k++) {
            (void)ctl_fail(CTL_NO, "node %u: %s. Next: %s", (uint32_t)r->nodes[i].id,
                           f->ignored[k].what, ctl_advice(ctl, f->ignored[k].command));
            if (status == CTL_OK && health_of_ignored(&f->ignored[k]) >= HEALTH_WARN) {
                status = CTL_NO;
            }
        }
    }
    return status;
}

/* Returns true if a change of leader may be the only reason for a failing status. */
static bool may_settle(const struct status *s, const struct diag_report *r)
{
    bool is_failing = fault_tolerance_find(r, 0).nodes < 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].answer != DIAG_RECEIVED || fault_of(&r->nodes[i]) != NULL) {
            return false;
        }
    }
    for (size_t i = 0; i < s->groups_count; i++) {
        is_failing = is_failing || s->groups[i].leader == 0;
    }
    return is_failing;
}

static int status_print(struct ctl *ctl, const struct status *s,
                        const struct diag_report *report, const struct health *health)
{
    int status;

    if (ctl->format == CTL_JSON) {
        status_json(ctl, s, report, health);
    } else {
        auth_head_print(ctl);
        status_tables(ctl, s, report, &health->reach);
        map_show_job_print(ctl, s);
        auth_lines_print(ctl, s);
        if (health->spare.is_known) {
            printf("\n%s\n", ctl_advice(ctl, health->verdict));
        }
    }
    status = status_verdict(ctl, s, &health->reach);
    status = status == CTL_OK ? service_verdict(ctl, report, &health->spare) : status;
    if (s->foreign != NULL) {
        status = ctl_fail(CTL_NO,
                          "endpoint %s belongs to another cluster than the one "
                          "shown, and writes may go to either. See: kvctl check",
                          s->foreign);
    }
    return ignored_print(ctl, report, findings_print(ctl, report, health, status));
}

int ctl_status(struct ctl *ctl)
{
    const struct kv_result *r, *moves;
    struct diag_report report;
    struct health health;
    struct status s;
    int status = cluster_find_view(ctl, true, &s, &r);

    for (uint32_t looks = 1;; looks++) {
        if (status != CTL_OK) {
            return status;
        }
        moves = view_moves(&s);
        kv_result_free(report_collect(ctl, &s, &report));
        if (!may_settle(&s, &report) || !check_pause(ctl, looks)) {
            break;
        }
        kv_result_free(moves);
        kv_result_free(r);
        status = view_auth(ctl, &s, &r);
    }
    for (size_t i = 0; s.is_indirect && i < s.map->nodes_count; i++) {
        const struct diag_node *n = diag_node_find(&report, s.views[i].node->id);

        s.views[i].is_relayed =
            !s.views[i].is_up && n != NULL && n->answer == DIAG_RECEIVED;
    }
    cluster_find_doubt(ctl, &s);
    status = health_check(&report, &ctl->arena, &health) == 0
                 ? status_print(ctl, &s, &report, &health)
                 : ctl_fail(CTL_DATA, "out of memory");
    kv_result_free(moves);
    kv_result_free(r);
    return status;
}
