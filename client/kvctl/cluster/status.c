/* client/kvctl/cluster/status.c - `kvctl status`: shows the nodes and the groups. */
#include <stdio.h>

#include "client/kvctl/cluster/check.h"
#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/map_show.h"
#include "client/kvctl/cluster/model.h"
#include "client/kvctl/cluster/moves.h"
#include "client/kvctl/cluster/status_auth.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/endpoints.h"
#include "common/util/suggest.h"
#include "common/util/text.h"

/* The write quorum as a number: 0 stands for the majority. */
static uint32_t quorum_of(const struct kv_group *g)
{
    return g->w != 0 ? g->w : (uint32_t)g->nodes_count / 2 + 1;
}

static const char *group_name(struct ctl *ctl, uint32_t id)
{
    return id == 0 ? "meta" : ctl_text(ctl, "%u", id);
}

/* ---- tables ---- */

static const char *state_text(struct ctl *ctl, const struct model *m,
                              const struct model_node *n)
{
    const char *absent = reach_word(KV_MAX(n->reach.state, REACH_UNREACHABLE));
    uint32_t heal_ms = view_newest(&m->status)->heal_ms;
    char silent[TEXT_AMOUNT_BYTES], left[TEXT_AMOUNT_BYTES], heal[TEXT_AMOUNT_BYTES];
    char links[REACH_TEXT_BYTES];

    switch (n->state) {
    case MODEL_BAD_LINKS:
        (void)reach_text(&m->report, n->reach, links);
        if (n->fault != NULL) {
            return ctl_text(ctl, "%s, %s", links, n->fault);
        }
        return ctl_text(ctl, "%s", links);
    case MODEL_RELAYED:
        return "up, seen through another node";
    case MODEL_NOT_JOINED:
        return "not joined yet";
    case MODEL_EMPTY:
        return n->view->error;
    case MODEL_AWAY:
        return ctl_text(
            ctl,
            "%s, replicas moved to other nodes; if it is lost: kvctl node remove %u",
            absent, n->view->node->id);
    case MODEL_HEAL_PENDING:
        return ctl_text(ctl, "%s for %s, healing starts in %s (set-heal %s)", absent,
                        text_span(n->silent_ms, silent),
                        text_span(heal_ms - n->silent_ms, left),
                        text_span(heal_ms, heal));
    case MODEL_HEAL_DUE:
        return ctl_text(ctl, "%s for %s, not healed yet; see: kvctl help cluster",
                        absent, text_span(n->silent_ms, silent));
    case MODEL_NOT_REACHED:
        return ctl_text(ctl, "unreachable from here (%s)", n->view->error);
    case MODEL_SILENT:
        return ctl_text(ctl, "%s (%s)", absent, n->view->error);
    case MODEL_FAULTY:
        return ctl_text(ctl, "up, %s", n->fault);
    case MODEL_LEAVING:
        return "up, leaving";
    case MODEL_READER:
        return "up, reader";
    case MODEL_COPYING:
        return ctl_text(ctl, "joining, %u of %u replicas", n->replicas,
                        n->replicas_wanted);
    case MODEL_UP:
        break;
    }
    return "up";
}

static void nodes_print(struct ctl *ctl, const struct model *m)
{
    static const char *const heads[] = {"NODE", "ADDRESS", "STATE", "LEADS", "EPOCH"};
    const struct node_view *newest = view_newest(&m->status);
    struct ctl_table t;

    ctl_table_begin(&t, ctl, m->nodes_count + (uint32_t)newest->joining_count, heads,
                    KV_ARRAY_COUNT(heads));
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct model_node *n = &m->nodes[i];
        const struct node_view *v = n->view;
        const char *state = state_text(ctl, m, n);

        /* The mark comes first, because the state may end with a command. */
        if (v->node->is_drained) {
            state = ctl_text(ctl, "drained, %s", state);
        }
        ctl_table_row(
            &t, (const char *[]){map_show_number(ctl, v->node->id), v->address, state,
                                 ctl_text(ctl, "%u of %u", n->leads, n->votes),
                                 v->is_up ? map_show_number(ctl, v->epoch) : "-"});
    }
    for (size_t i = 0; i < newest->joining_count; i++) {
        /* The replacement of a lost node keeps its ID, and has a row already. */
        if (view_node(&m->status, newest->joining[i]) == NULL) {
            ctl_table_row(&t, (const char *[]){map_show_number(ctl, newest->joining[i]),
                                               "-", "added, not joined yet", "-", "-"});
        }
    }
    ctl_table_print(&t);
}

static void groups_print(struct ctl *ctl, const struct model *m)
{
    static const char *const heads[] = {"GROUP",   "LEADER", "TERM",  "COMMIT",
                                        "APPLIED", "W",      "VOTERS"};
    const struct status *s = &m->status;
    struct ctl_table t;

    printf("\n");
    ctl_table_begin(&t, ctl, (uint32_t)s->groups_count, heads, KV_ARRAY_COUNT(heads));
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
    if (m->level != 0 && m->level_max > m->level) {
        printf("\nfeature level %u; %u is available: %s\n", m->level, m->level_max,
               ctl_text(ctl, "kvctl cluster upgrade"));
    }
}

static void text_print(struct ctl *ctl, const struct model *m)
{
    auth_head_print(ctl);
    nodes_print(ctl, m);
    if (!m->status.is_unformed) {
        groups_print(ctl, m);
    }
    map_show_job_print(ctl, &m->status);
    auth_lines_print(ctl, &m->status);
    if (m->health.spare.is_known) {
        printf("\n%s\n", ctl_advice(ctl, m->health.verdict));
    }
}

/* ---- JSON ---- */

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

static json_t *json_node_view(const struct model *m, const struct model_node *n)
{
    const struct node_view *v = n->view;
    json_t *out = json_object();

    ctl_json_set(out, "id", json_integer(v->node->id));
    ctl_json_set(out, "address", json_string(v->address));
    ctl_json_set(out, "reachable", json_boolean(v->is_up));
    if (!v->is_up) {
        ctl_json_set(out, "error", json_string(v->error));
    }
    if (v->waiting != NULL) {
        ctl_json_set(out, "waiting", json_string(v->waiting));
    }
    ctl_json_set(out, "leads", json_integer(n->leads));
    ctl_json_set(out, "votes", json_integer(n->votes));
    ctl_json_set(out, "epoch", json_integer((json_int_t)v->epoch));
    ctl_json_set(out, "zone", json_string(v->node->zone));
    if (v->node->is_drained) {
        ctl_json_set(out, "drained", json_true());
    }
    auth_json_node_add(v, out);
    check_json_reach_add(&m->report, n->reach, out);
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

static void status_json(struct ctl *ctl, const struct model *m)
{
    const struct fault_tolerance *tolerance = &m->health.spare;
    const struct status *s = &m->status;
    json_t *out = json_object();
    json_t *nodes = json_array();
    json_t *groups = json_array();
    const struct node_view *newest = view_newest(s);
    char id[20];

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        (void)json_array_append_new(nodes, json_node_view(m, &m->nodes[i]));
    }
    for (size_t i = 0; i < s->groups_count; i++) {
        (void)json_array_append_new(groups, json_group_view(s->map, &s->groups[i]));
    }
    (void)snprintf(id, sizeof id, "%016llx", (unsigned long long)s->map->id);
    ctl_json_set(out, "cluster", json_string(id));
    ctl_json_set(out, "epoch", json_integer((json_int_t)s->map->epoch));
    ctl_json_set(out, "level", json_integer(m->level));
    ctl_json_set(out, "level_max", json_integer(m->level_max));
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

/* ---- messages and the exit status ---- */

/* Each of the following three functions reports at most one fault, and then returns
 * CTL_NO. */

static int moves_verdict(struct ctl *ctl, const struct status *s)
{
    for (size_t i = 0; i < s->moves_count; i++) {
        if (view_is_stuck(&s->moves[i])) {
            return ctl_fail(CTL_NO, "move r%u is %s", s->moves[i].group,
                            view_stuck_text(ctl, &s->moves[i]));
        }
    }
    if (view_job_is_stuck(s->job)) {
        return ctl_fail(CTL_NO, "resharding is %s", view_job_stuck_text(ctl, s->job));
    }
    return CTL_OK;
}

static int nodes_verdict(struct ctl *ctl, const struct model *m)
{
    const char *remedy;

    /* These nodes count as down, but the advice to start them would be wrong. */
    for (const struct model_node *n = m->nodes; n < m->nodes + m->nodes_count; n++) {
        if (!n->responds && n->view->code == KV_ERR_DENIED) {
            return ctl_fail(CTL_NO, "node %u is running but rejects kvctl: %s",
                            n->view->node->id, n->view->error);
        }
    }
    if (m->down == 0) {
        return CTL_OK;
    }
    if (reach_has(&m->health.reach, REACH_UNREACHABLE)) {
        remedy =
            ctl_text(ctl, "They are stopped, or the network is cut. See: kvctl check");
    } else {
        remedy = ctl_hint_up(ctl);
    }
    return ctl_fail(CTL_NO, "%u of %u nodes do not respond. %s", m->down,
                    m->nodes_count, remedy);
}

static int groups_verdict(struct ctl *ctl, const struct model *m)
{
    const struct fault_tolerance *tolerance = &m->health.spare;
    const char *faults = "";

    if (m->leaderless > 0) {
        return ctl_fail(CTL_NO,
                        "%u of %zu groups have no leader. Try again: kvctl status",
                        m->leaderless, m->status.groups_count);
    }
    if (m->differing > 0) {
        return ctl_fail(
            CTL_NO,
            "%u groups have replicas that hold different data; search the nodes' logs "
            "for state=differs",
            m->differing);
    }
    if (m->report.is_restoring) {
        return ctl_fail(CTL_NO, "the cluster is closed until its restore completes. "
                                "See: kvctl check");
    }
    if (!tolerance->is_known || tolerance->nodes >= 0) {
        return CTL_OK;
    }
    for (uint32_t i = 0; i < m->report.nodes_count; i++) {
        const struct diag_node *n = &m->report.nodes[i];
        const char *fault = model_fault(n);

        if (fault != NULL) {
            faults = ctl_text(ctl, "%s; node %u: %s", faults, (uint32_t)n->id, fault);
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

/* Prints what is wrong to stderr, and returns the exit status. */
static int faults_print(struct ctl *ctl, const struct model *m)
{
    /* Only the first verdict is shown, because the later ones often follow from it. */
    int status = moves_verdict(ctl, &m->status);

    if (status == CTL_OK) {
        status = nodes_verdict(ctl, m);
    }
    if (status == CTL_OK) {
        status = groups_verdict(ctl, m);
    }
    if (m->status.foreign != NULL) {
        status = ctl_fail(CTL_NO,
                          "endpoint %s belongs to another cluster than the one "
                          "shown, and writes may go to either. See: kvctl check",
                          m->status.foreign);
    }
    status = findings_print(ctl, &m->report, &m->health, status);
    return ignored_print(ctl, &m->report, status);
}

int ctl_status(struct ctl *ctl)
{
    struct model m;
    int status = model_open(ctl, &m);

    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        status_json(ctl, &m);
    } else {
        text_print(ctl, &m);
    }
    status = faults_print(ctl, &m);
    model_close(&m);
    return status;
}
