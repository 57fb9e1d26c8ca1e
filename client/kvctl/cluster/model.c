/* client/kvctl/cluster/model.c - collects the state of the cluster and evaluates it. */
#include "client/kvctl/cluster/model.h"

#include <uv.h>

#include "client/kvctl/cluster/report.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "common/base/duration.h"
#include "rpc/map.h"

enum {
    PAUSE_MS_FIRST = 50,
    PAUSES_MAX = 5,
};

/* ---- nodes ---- */

static bool ids_have(const uint32_t *ids, size_t count, uint32_t id)
{
    return diag_ids_have((struct diag_ids){ids, (uint32_t)count}, id);
}

const char *model_fault(const struct diag_node *n)
{
    if (diag_is_waiting(&n->diag)) {
        return "waiting";
    }
    if (n->diag.is_hung) {
        return "disk hung";
    }
    if (n->diag.is_full) {
        return "full";
    }
    for (uint32_t i = 0; i < n->diag.replicas_count; i++) {
        if (n->diag.replicas[i].is_rollback_suspected) {
            return "suspected rollback";
        }
    }
    return NULL;
}

static void node_groups_count(const struct status *s, struct model_node *n)
{
    uint32_t id = n->view->node->id;

    for (size_t i = 0; i < s->groups_count; i++) {
        if (s->groups[i].leader == id) {
            n->leads++;
        }
        if (view_has(&s->groups[i], id)) {
            n->votes++;
        }
    }
}

static void node_replicas_count(const struct status *s, struct model_node *n)
{
    uint32_t id = n->view->node->id;

    n->replicas_wanted = 1; /* Every node has a replica of `meta`. */
    for (size_t i = 0; i < s->map->groups_count; i++) {
        const struct kv_group *g = &s->map->groups[i];

        if (g->id != MAP_GROUP_META && view_has(g, id)) {
            n->replicas_wanted++;
        }
    }
    n->replicas = n->replicas_wanted;
    /* The moves may come from a newer map, with more replicas on the node. */
    for (size_t i = 0; i < s->moves_count && n->replicas > 0; i++) {
        if (ids_have(s->moves[i].to, s->moves[i].to_count, id)) {
            n->replicas--;
        }
    }
}

static uint64_t node_silent_ms(const struct node_view *newest, uint32_t id)
{
    for (size_t i = 0; i < newest->silent_count; i++) {
        if (newest->silent[i] == id) {
            return (uint64_t)newest->silent_s[i] * MS_PER_S;
        }
    }
    return 0;
}

static enum model_state absent_state(const struct node_view *newest,
                                     const struct model_node *n)
{
    uint32_t id = n->view->node->id;
    /* A reader has no vote, so healing does not replace it. */
    bool may_heal = n->silent_ms != 0 && newest->heal_ms != 0 &&
                    !ids_have(newest->readers, newest->readers_count, id);

    if (ids_have(newest->joining, newest->joining_count, id)) {
        return MODEL_NOT_JOINED;
    }
    if (n->view->is_empty) {
        return MODEL_EMPTY;
    }
    if (ids_have(newest->away, newest->away_count, id)) {
        return MODEL_AWAY;
    }
    if (may_heal) {
        return n->silent_ms < newest->heal_ms ? MODEL_HEAL_PENDING : MODEL_HEAL_DUE;
    }
    /* Without diagnostics, only the groups that the node leads show that it runs. */
    if (n->leads > 0 || n->reach.state < REACH_UNREACHABLE) {
        return MODEL_NOT_REACHED;
    }
    return MODEL_SILENT;
}

static enum model_state node_state(const struct node_view *newest,
                                   const struct model_node *n)
{
    uint64_t bad_links = n->reach.broken | n->reach.indirect | n->reach.impaired;
    uint32_t id = n->view->node->id;

    /* An impaired node is often too slow to respond, but must not be shown as down. */
    if (n->reach.is_impaired || (n->responds && bad_links != 0)) {
        return MODEL_BAD_LINKS;
    }
    if (!n->view->is_up) {
        return n->responds ? MODEL_RELAYED : absent_state(newest, n);
    }
    if (n->fault != NULL) {
        return MODEL_FAULTY;
    }
    if (ids_have(newest->leaving, newest->leaving_count, id)) {
        return MODEL_LEAVING;
    }
    if (ids_have(newest->readers, newest->readers_count, id)) {
        return MODEL_READER;
    }
    return n->replicas < n->replicas_wanted ? MODEL_COPYING : MODEL_UP;
}

static struct model_node node_evaluate(const struct model *m, const struct node_view *v)
{
    const struct node_view *newest = view_newest(&m->status);
    const struct diag_node *reported = diag_node_find(&m->report, v->node->id);
    struct model_node n = {.view = v,
                           .reach = reach_of(&m->health.reach, &m->report, reported),
                           .responds = v->is_up,
                           .silent_ms = node_silent_ms(newest, v->node->id)};

    /* The report lacks the node if the map has changed between the requests. */
    if (reported != NULL) {
        n.fault = model_fault(reported);
        /* Behind a load balancer, it is no fault that kvctl misses a node. Otherwise
         * clients cannot reach that node either. */
        if (m->status.is_indirect && reported->answer == DIAG_RECEIVED) {
            n.responds = true;
        }
    }
    node_groups_count(&m->status, &n);
    node_replicas_count(&m->status, &n);
    n.state = node_state(newest, &n);
    return n;
}

/* ---- the cluster ---- */

static uint32_t leaderless_count(const struct status *s)
{
    return (uint32_t)(s->groups_count - view_leaders_count(s->groups, s->groups_count));
}

static int health_evaluate(struct ctl *ctl, struct model *m, uint32_t without)
{
    int rc;

    if (without != 0) {
        rc = health_without(&m->report, without, &ctl->arena, &m->health);
    } else {
        rc = health_check(&m->report, &ctl->arena, &m->health);
    }
    if (rc != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

/* Adds the finding for groups that have no leader according to cluster.status. */
static int leaderless_finding_add(struct ctl *ctl, struct model *m)
{
    struct health *health = &m->health;
    struct health_finding *all =
        arena_alloc(&ctl->arena, (health->count + 1) * sizeof *all);

    if (all == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    /* Findings are sorted by severity, so this one is the first. */
    all[0] = (struct health_finding){
        .severity = HEALTH_BAD,
        .id = "no-leader",
        .what =
            ctl_text(ctl, "%u of %zu groups have no leader and cannot accept writes",
                     m->leaderless, m->status.groups_count),
        .command = "kvctl status"};
    for (uint32_t i = 0; i < health->count; i++) {
        all[i + 1] = health->findings[i];
    }
    health->findings = all;
    health->count++;
    health->worst = HEALTH_BAD;
    return CTL_OK;
}

/* Derives the rest of the model from `status`, `report` and `health`. */
static int model_complete(struct ctl *ctl, struct model *m)
{
    const struct status *s = &m->status;

    m->nodes_count = (uint32_t)s->map->nodes_count;
    m->nodes = arena_alloc(&ctl->arena, (m->nodes_count + 1) * sizeof *m->nodes);
    if (m->nodes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    m->level_max = s->views[0].level_max;
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct node_view *v = &s->views[i];

        m->nodes[i] = node_evaluate(m, v);
        if (!m->nodes[i].responds && !v->is_empty) {
            m->down++;
        }
        m->differing = KV_MAX(m->differing, v->differing);
        /* The level only rises, so a lower one is that of an older map. */
        m->level = KV_MAX(m->level, v->level);
        m->level_max = KV_MIN(m->level_max, v->level_max);
    }
    m->leaderless = leaderless_count(s);
    cluster_find_doubt(ctl, s);
    /* If a voter sends no diagnostics, the health check cannot see a missing leader. */
    if (m->leaderless > 0 && m->health.leaderless == 0 && !m->health.spare.is_known) {
        return leaderless_finding_add(ctl, m);
    }
    return CTL_OK;
}

/* ---- collecting ---- */

/* During a leadership transfer, replicas briefly know no leader, so callers try again.
 * Sleeps after so many `attempts`, for about 1.5 s in total. Returns false instead if
 * no further attempt is allowed. */
static bool retry_pause(const struct ctl *ctl, uint32_t attempts)
{
    uint32_t pause_ms = (uint32_t)PAUSE_MS_FIRST << (attempts - 1);

    /* Most of the timeout is left for the next attempt. */
    if (attempts > PAUSES_MAX || ctl_left_ms(ctl) < pause_ms + ctl->timeout_ms / 2) {
        return false;
    }
    uv_sleep(pause_ms);
    return true;
}

/* Returns true if a group cannot serve, and a change of leader may be the only
 * reason. */
static bool status_may_settle(const struct model *m)
{
    for (uint32_t i = 0; i < m->report.nodes_count; i++) {
        const struct diag_node *n = &m->report.nodes[i];

        /* Such a fault outlasts the pauses, which would only delay the output. */
        if (n->answer != DIAG_RECEIVED || model_fault(n) != NULL) {
            return false;
        }
    }
    return leaderless_count(&m->status) > 0 ||
           fault_tolerance_find(&m->report, 0).nodes < 0;
}

/* Collects and checks the report. While the cluster may settle, queries all nodes
 * again, because their status names the leaders. */
static int status_settle(struct ctl *ctl, struct model *m)
{
    for (uint32_t attempts = 1;; attempts++) {
        const struct kv_result *map;
        int status;

        m->moves = view_moves(&m->status);
        kv_result_free(report_collect(ctl, &m->status, &m->report));
        if (!status_may_settle(m) || !retry_pause(ctl, attempts)) {
            return health_evaluate(ctl, m, 0);
        }
        model_close(m);
        status = view_auth(ctl, &m->status, &map);
        if (status != CTL_OK) {
            return status;
        }
        m->map = map;
    }
}

/* Collects the report, and fails if no node has returned one. */
static int report_require(struct ctl *ctl, struct model *m)
{
    const struct kv_result *failure = report_collect(ctl, &m->status, &m->report);
    int status;

    if (m->report.asked != 0) {
        status = CTL_OK;
    } else if (failure == NULL) {
        status = ctl_fail(CTL_NO, "no node of the cluster responds. Try: kvctl status");
    } else if (failure->error != 0) {
        status = ctl_result_fail(ctl, failure);
    } else {
        status = ctl_fail(CTL_DATA,
                          "cannot decode the diagnostics from %s. Try: kvctl status",
                          failure->endpoint);
    }
    kv_result_free(failure);
    return status;
}

/* Collects and checks the report, and later ones while a change of leader may explain a
 * finding. */
static int health_settle(struct ctl *ctl, struct model *m, uint32_t without)
{
    int status = report_require(ctl, m);

    if (status != CTL_OK) {
        return status;
    }
    if (without != 0 && diag_node_find(&m->report, without) == NULL) {
        return ctl_fail(CTL_USAGE, "this cluster has no node %u. See: kvctl status",
                        without);
    }
    for (uint32_t attempts = 1;; attempts++) {
        struct diag_report next;

        status = health_evaluate(ctl, m, without);
        if (status != CTL_OK) {
            return status;
        }
        if (!m->health.may_settle || !retry_pause(ctl, attempts)) {
            return CTL_OK;
        }
        kv_result_free(report_collect(ctl, &m->status, &next));
        /* The earlier findings say more than the failure of a repeated request. */
        if (next.asked == 0) {
            return CTL_OK;
        }
        m->report = next;
    }
}

int model_open(struct ctl *ctl, struct model *out)
{
    struct model m = {0};
    int status = cluster_find_view(ctl, true, &m.status, &m.map);

    if (status != CTL_OK) {
        return status;
    }
    status = status_settle(ctl, &m);
    if (status == CTL_OK) {
        status = model_complete(ctl, &m);
    }
    if (status != CTL_OK) {
        model_close(&m);
        return status;
    }
    *out = m;
    return CTL_OK;
}

int model_open_checked(struct ctl *ctl, uint32_t without, struct model *out)
{
    struct model m = {0};
    int status = cluster_find_view(ctl, false, &m.status, &m.map);

    if (status != CTL_OK) {
        return status;
    }
    status = health_settle(ctl, &m, without);
    if (status == CTL_OK) {
        status = model_complete(ctl, &m);
    }
    if (status != CTL_OK) {
        model_close(&m);
        return status;
    }
    *out = m;
    return CTL_OK;
}

void model_close(struct model *m)
{
    kv_result_free(m->moves);
    kv_result_free(m->map);
    m->moves = NULL;
    m->map = NULL;
}
