/* rpc/admin/health_cluster.c - health checks of nodes, leaders and replicas. */
#include <stdio.h>

#include "rpc/admin/health_internal.h"
#include "rpc/feature_level.h"
#include "rpc/map.h"

enum {
    BEHIND_MS = 30000,
    OVERDUE_MS = 10000,
    UNCOMMITTED_MS = 5000, /* The default deadline of a write. */
    START_MS = 1000,       /* By this uptime a node has tried to reach all peers. */
};

/* Only a held node has the reports for a dry run, so these texts promise nothing. */
/* One copy may not see that a group of another one needs a generation. */
static const char trust_advice[] =
    "start all other nodes. If one is lost, or the groups still elect no leader, stop "
    "each node with this finding, run kvd --trusted on it, and start it. The writes "
    "that only absent nodes have are given up. For the others the result is not "
    "determined";
static const char abstain_advice[] =
    "start all other nodes. The intact ones serve, and this node does not vote until "
    "the absent node returns or is replaced with kvctl node replace";
static const char conflict_advice[] =
    "stop all nodes, and save their directories, which may have the only copy of some "
    "writes. Then run kvd --restored on each node, and start them. Which writes stay "
    "is not determined";
static const char see_waiting[] = "follow the advice for the waiting nodes";
static const char see_conflict[] = "follow the advice for the conflicting logs";
static const char see_newest_copy[] = "follow the advice for the newest restored copy";
static const char see_no_state[] = "follow the advice for the groups that wait";

/* Returns the severity of a condition that normally clears by itself. */
static enum health_severity transient_severity(const struct checker *j)
{
    return health_warn_if(j->is_strict);
}

/* Returns the replica of the group that the node with this id reports, or NULL. */
static const struct diag_replica *replica_on(const struct diag_report *r, uint64_t node,
                                             uint64_t group)
{
    const struct diag_node *n = diag_node_find(r, node);

    return n != NULL ? diag_replica_find(&n->diag, group) : NULL;
}

static bool has_majority_answered(const struct checker *j, struct diag_ids voters)
{
    uint32_t up = 0;

    for (uint32_t k = 0; k < voters.count; k++) {
        const struct diag_node *n = diag_node_find(j->r, voters.ids[k]);

        if (n != NULL && n->answer != DIAG_NONE) {
            up++;
        }
    }
    return up > voters.count / 2;
}

/* Returns true if more than half of the voters of each group have answered, in both
 * halves of a joint configuration. */
static bool all_have_majorities(const struct checker *j)
{
    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        const struct diag_replica *view = j->views[i];

        if (!has_majority_answered(j, health_voters(j, i))) {
            return false;
        }
        if (view != NULL && view->voters_old.count > 0 &&
            !has_majority_answered(j, view->voters_old)) {
            return false;
        }
    }
    return true;
}

/* ---- nodes ---- */

/* What the other nodes report about one node. */
struct peer_reports {
    bool is_reported; /* At least one node lists it as a peer. */
    uint64_t silent_ms;
    const char *trouble;
};

static struct peer_reports peer_reports_of(const struct diag_report *r, uint64_t id)
{
    struct peer_reports h = {.trouble = ""};
    uint64_t exact_ms = UINT64_MAX;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag *f = &r->nodes[i].diag;
        const struct diag_peer *p = diag_peer_find(f, id);

        if (p == NULL) {
            continue;
        }
        h.is_reported = true;
        h.silent_ms = KV_MAX(h.silent_ms, p->silent_ms);
        if (h.trouble[0] == '\0') {
            h.trouble = text_or_empty(p->trouble);
        }
        /* A node that started during the outage knows only a lower bound. */
        if (f->uptime_ms > START_MS && p->silent_ms < f->uptime_ms - START_MS) {
            exact_ms = KV_MIN(exact_ms, p->silent_ms);
        }
    }
    h.silent_ms = KV_MIN(h.silent_ms, exact_ms);
    return h;
}

bool health_is_outdated(const struct checker *j, uint64_t id)
{
    return strstr(peer_reports_of(j->r, id).trouble, DIAG_OUTDATED) != NULL;
}

/* Membership changes need a quorum. */
static const char *down_advice(struct checker *j, const struct diag_node *n,
                               bool is_down, bool is_rejected)
{
    const char *action = is_down       ? "start"
                         : is_rejected ? "check the log of"
                                       : "check the network, or start";
    const char *first = health_text(j, "%s kvd on %s", action, text_or_empty(n->host));

    if (!is_down && health_is_outdated(j, n->id)) {
        first = "restart all nodes that run the old kvd, without waiting in between";
    }
    if (j->has_waiting || !all_have_majorities(j)) {
        return first;
    }
    return health_text(j, "%s; if it is lost: kvctl node %s %" PRIu64, first,
                       n->state == MAP_HERE && !n->is_reader ? "replace" : "remove",
                       n->id);
}

/* Returns the state of a silent node, with its duration and cause if they are known. */
static const char *down_text(struct checker *j, enum reach_state state,
                             const struct peer_reports *h)
{
    const char *text = reach_word(state);

    if (h->is_reported) {
        text = health_text(j, "%s for %s", text, health_span(j, h->silent_ms));
    }
    if (h->trouble[0] != '\0') {
        return health_text(j, "%s: %s", text, h->trouble);
    }
    if (state != REACH_DOWN) {
        return health_text(j, "%s: stopped, or cut off", text);
    }
    return text;
}

static void of_silent_node(struct checker *j, const struct diag_node *n)
{
    struct peer_reports h = peer_reports_of(j->r, n->id);
    enum reach_state state = reach_of(&j->out->reach, j->r, n).state;
    /* A short outage may be a restart. Tolerate it only if another node may fail. */
    bool is_new = !j->has_waiting && h.is_reported && h.silent_ms < HEALTH_SILENT_MS &&
                  (!j->out->spare.is_known || j->out->spare.nodes > 0);

    if (health_is_impaired(j, n)) {
        return;
    }
    if (state < REACH_UNREACHABLE) {
        health_add(
            j, (struct topic){transient_severity(j), "no-answer", n->id}, "kvctl check",
            "node %" PRIu64 " is connected to peers but did not answer in time", n->id);
        return;
    }
    if (n->state == MAP_JOINING && !health_is_outdated(j, n->id)) {
        health_add(
            j, (struct topic){HEALTH_NOTE, "node-awaited", n->id},
            health_text(j, "start the node, or run: kvctl node remove %" PRIu64, n->id),
            "node %" PRIu64 " was added but has not joined yet", n->id);
        return;
    }
    j->out->down++;
    health_add(j,
               (struct topic){is_new ? transient_severity(j) : HEALTH_WARN, "node-down",
                              n->id},
               down_advice(j, n, state == REACH_DOWN, h.trouble[0] != '\0'),
               "node %" PRIu64 " is %s%s", n->id, down_text(j, state, &h),
               n->state == MAP_AWAY ? "; its replicas were moved to other nodes" : "");
}

/* Either process may be the copy, and both may advertise the same address. */
static void of_twin(struct checker *j, const struct diag_node *n)
{
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_peer *p = diag_peer_find(&j->r->nodes[i].diag, n->id);

        if (p != NULL && text_or_empty(p->twin)[0] != '\0') {
            const char *source = text_or_empty(p->source);

            health_add(j, (struct topic){HEALTH_WARN, "twin", n->id},
                       "stop the process that runs on a copy of the data directory; to "
                       "keep the copy: kvd --clone NAME",
                       "two processes run as node %" PRIu64
                       ": the one at %s is refused until the other%s%s stops",
                       n->id, p->twin, source[0] != '\0' ? " at " : "", source);
            return;
        }
    }
}

/* Reports a node's own reason for not serving. A member that runs without its data is
 * down for its peers, and has the same finding id as in their reports. */
static void of_waiting(struct checker *j, const struct diag_node *n)
{
    const char *reason = n->diag.waiting, *end = strstr(reason, "; ");
    struct topic topic = {j->is_unformed ? HEALTH_BAD : HEALTH_WARN, "waiting", n->id};
    size_t condition_len = strlen(reason);
    const char *remedy = "";

    if (end != NULL) {
        condition_len = (size_t)(end - reason);
        remedy = end + 2;
    }
    if (n->answer == DIAG_NONE && n->state != MAP_JOINING) {
        topic.id = "node-down";
        j->out->down++;
    }
    health_add(j, topic, remedy, "node %" PRIu64 " is waiting: %.*s", n->id,
               (int)condition_len, reason);
}

static void of_nodes(struct checker *j)
{
    uint32_t answers = 0;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        of_twin(j, n);
        if (diag_is_waiting(&n->diag)) {
            of_waiting(j, n);
            continue;
        }
        if (n->answer != DIAG_RECEIVED && n->answer != DIAG_UNSUPPORTED) {
            of_silent_node(j, n);
            continue;
        }
        answers++;
        if (n->diag.is_stopping) {
            health_add(j, (struct topic){transient_severity(j), "stopping", n->id}, "",
                       "node %" PRIu64 " is stopping", n->id);
        }
    }
    if (!j->is_unformed) {
        health_ok(j, "node-down", "%u node%s up", answers, health_plural(answers));
    }
}

/* ---- groups ---- */

/* Returns true if a node that is too old to send diagnostics may host the group. */
static bool is_hidden(const struct checker *j, const struct diag_group *g)
{
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        if (n->answer == DIAG_UNSUPPORTED &&
            (g->wanted.count == 0 || diag_ids_have(g->wanted, n->id))) {
            return true;
        }
    }
    return false;
}

/* Returns the node that had the group's newest restored copy, if no running node has
 * that copy undamaged. Otherwise returns 0. */
static uint64_t awaited_node(const struct diag_report *r, uint64_t group)
{
    uint64_t node = 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_replica *x = diag_replica_find(&r->nodes[i].diag, group);

        if (x != NULL && x->awaited_node != 0) {
            node = x->awaited_node;
        } else if (x != NULL && x->last > 0 && !x->is_damaged) {
            return 0;
        }
    }
    return node;
}

const char *health_newest_copy_advice(uint32_t node, char out[HEALTH_ADVICE_BYTES])
{
    (void)snprintf(
        out, HEALTH_ADVICE_BYTES,
        "start node %u and any other stopped node. If the copy is lost or "
        "damaged, give up the writes that only it has: stop all nodes, move "
        "the data directory of node %u away, run kvd --restored and then kvd "
        "--trusted on each other node, start all nodes, and run: kvctl node "
        "replace %u",
        node, node, node);
    return out;
}

/* Adds a finding for the first node whose copies are awaited, and returns true if there
 * is one. Its remedy begins a new generation, which chooses all copies again. */
static bool of_newest_copies(struct checker *j)
{
    struct health_list waiting = {0};
    char advice[HEALTH_ADVICE_BYTES];
    uint64_t first = 0;

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        uint64_t group = j->r->groups[i].id;
        uint64_t node;

        if (j->leaders[i] != 0) {
            continue;
        }
        node = awaited_node(j->r, group);
        if (node != 0 && (first == 0 || node == first)) {
            first = node;
            health_list_add(&waiting, group);
        }
    }
    if (first != 0) {
        health_add(
            j, (struct topic){HEALTH_BAD, "newest-copy", first},
            health_text(j, "%s", health_newest_copy_advice((uint32_t)first, advice)),
            "%s %s for the newest restored copy, which was on node %" PRIu64,
            health_groups(j, &waiting), waiting.count == 1 ? "waits" : "wait", first);
    }
    return first != 0;
}

static bool is_intact_majority(const struct checker *j, uint64_t group,
                               struct diag_ids voters)
{
    uint32_t intact = 0;

    for (uint32_t i = 0; i < voters.count; i++) {
        const struct diag_node *n = diag_node_find(j->r, voters.ids[i]);
        const struct diag_replica *x =
            n != NULL ? diag_replica_find(&n->diag, group) : NULL;

        if (x != NULL && !x->is_rollback_suspected && !x->is_damaged &&
            !diag_is_waiting(&n->diag)) {
            intact++;
        }
    }
    return intact > voters.count / 2;
}

static bool has_intact_quorum(const struct checker *j, uint32_t at)
{
    const struct diag_group *g = &j->r->groups[at];
    const struct diag_replica *view = j->views[at];

    if (view == NULL) {
        return is_intact_majority(j, g->id, g->wanted);
    }
    return is_intact_majority(j, g->id, view->voters) &&
           (view->voters_old.count == 0 ||
            is_intact_majority(j, g->id, view->voters_old));
}

/* How far the running replicas of a group can bring a state (raft/pull.h). */
struct coverage {
    uint64_t node;      /* Has the undamaged voter with the longest log; 0: none. */
    uint64_t learner;   /* Has an undamaged replica that cannot be elected; 0: none. */
    uint64_t last;      /* The last entry that this replica has or can pull. */
    uint64_t gap_last;  /* The entries after `last` up to here are gone; 0: none. */
    uint32_t stateless; /* The number of replicas without a state. */
};

static struct coverage coverage_of(const struct diag_report *r, uint64_t group)
{
    struct coverage c = {0};
    uint64_t before;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_replica *x = diag_replica_find(&r->nodes[i].diag, group);
        uint64_t id = r->nodes[i].id;

        if (x != NULL && x->is_stateless) {
            c.stateless++;
        }
        /* A new replica has neither a configuration nor a state. */
        if (x == NULL || x->is_damaged || x->voters.count == 0) {
            continue;
        }
        if (!diag_ids_have(x->voters, id) && !diag_ids_have(x->voters_old, id)) {
            c.learner = id;
        } else if (c.node == 0 || x->last > c.last) {
            c.node = id;
            c.last = x->last;
        }
    }
    do { /* One log may lead to the beginning of another. */
        before = c.last;
        c.gap_last = 0;
        for (uint32_t i = 0; i < r->nodes_count; i++) {
            const struct diag_replica *x = diag_replica_find(&r->nodes[i].diag, group);

            if (x == NULL || !x->is_stateless) {
                continue;
            }
            if (x->base <= c.last) {
                c.last = KV_MAX(c.last, x->last);
            } else if (c.gap_last == 0 || x->base < c.gap_last) {
                c.gap_last = x->base;
            }
        }
    } while (c.last > before);
    return c;
}

/* Returns true if lost states keep this group from electing a leader. */
static bool waits_for_state(const struct checker *j, uint32_t at)
{
    const struct diag_group *g = &j->r->groups[at];

    return j->leaders[at] == 0 && coverage_of(j->r, g->id).stateless > 0 &&
           !has_intact_quorum(j, at) && !is_hidden(j, g) &&
           !diag_group_is_transient(j->r, g);
}

static void of_lost_state(struct checker *j, uint64_t group)
{
    struct coverage c = coverage_of(j->r, group);
    struct topic topic = {HEALTH_BAD, "no-state", 0};
    const char *name = health_groups(j, &(struct health_list){{group}, 1});

    /* An election needs a voter with a state, the entries that update it, and a feature
     * level at which it can fetch them. The first that is missing decides the
     * advice. */
    if (c.node == 0 && c.learner != 0) {
        health_add(j, topic,
                   "start all stopped nodes; if no voter has a state, rescue the "
                   "cluster with this group's voters in --lost: kvctl help rescue",
                   "%s waits: its last state is on node %" PRIu64
                   ", which does not vote and cannot be elected",
                   name, c.learner);
    } else if (c.node == 0) {
        health_add(j, topic,
                   "start all stopped nodes; if none has the state: kvctl help restore",
                   "%s waits: no running replica has an undamaged state", name);
    } else if (c.gap_last != 0) {
        health_add(
            j, topic,
            "start all stopped nodes; if none has these entries, restore a backup, "
            "or give up the later writes: kvctl help rescue",
            "%s waits: node %" PRIu64 " has a state, but entries %" PRIu64
            " to %" PRIu64 " are missing from the logs that could update it",
            name, c.node, c.last + 1, c.gap_last);
    } else {
        health_add(j, topic,
                   "start all stopped nodes, and wait; if no leader is elected: kvctl "
                   "help rescue",
                   "%s waits: node %" PRIu64
                   " has a state, and can be elected once it has fetched the newest "
                   "entries",
                   name, c.node);
    }
}

/* Returns true if it has added a finding. */
static bool of_lost_states(struct checker *j)
{
    bool any = false;

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        if (waits_for_state(j, i)) {
            of_lost_state(j, j->r->groups[i].id);
            any = true;
        }
    }
    return any;
}

static bool is_majority_unreachable(const struct checker *j, uint32_t at)
{
    struct diag_ids voters = health_voters(j, at);
    uint32_t count = 0;

    for (uint32_t i = 0; i < j->out->reach.count; i++) {
        if (j->out->reach.nodes[i].state == REACH_UNREACHABLE &&
            diag_ids_have(voters, j->r->nodes[i].id)) {
            count++;
        }
    }
    return count > voters.count / 2;
}

static const char *no_leader_advice(const struct checker *j)
{
    /* If all groups have a majority, an election is merely in progress. */
    bool lacks_majority = j->out->down > 0 && !all_have_majorities(j);

    if (j->has_waiting && lacks_majority) {
        return "follow the advice for the waiting nodes; if most disks are lost: "
               "kvctl help rescue";
    }
    if (j->has_waiting) {
        return see_waiting;
    }
    if (lacks_majority) {
        return "check the network, and start the nodes that are down; "
               "only on permanent quorum loss: kvctl help rescue";
    }
    return "kvctl status";
}

static void of_leaders(struct checker *j)
{
    struct health_list without = {0};
    const char *advice;
    uint32_t led = 0;

    /* A cause that has its own finding also has a more specific remedy. */
    if (of_newest_copies(j)) {
        advice = see_newest_copy;
    } else if (of_lost_states(j)) {
        advice = see_no_state;
    } else {
        advice = no_leader_advice(j);
    }
    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        const struct diag_group *g = &j->r->groups[i];

        if (j->leaders[i] != 0) {
            led++;
        } else if (!diag_group_is_transient(j->r, g) &&
                   (j->views[i] != NULL || !is_hidden(j, g))) {
            health_list_add(&without, g->id);
            j->may_serve_elsewhere |= !j->has_waiting && is_majority_unreachable(j, i);
        }
    }
    j->out->leaderless = without.count;
    if (without.count > 0) {
        j->out->may_settle = j->out->down == 0 && !j->has_waiting;
        health_add(j, (struct topic){HEALTH_BAD, "no-leader", 0}, advice,
                   "%s %s no leader and cannot accept writes%s",
                   health_groups(j, &without), without.count == 1 ? "has" : "have",
                   j->may_serve_elsewhere ? " through the reachable nodes" : "");
    } else if (led > 0) {
        health_ok(j, "no-leader", "%u groups have a leader", led);
    }
}

static bool is_behind(const struct checker *j, const struct diag_node *n, uint32_t at)
{
    const struct diag_replica *view = j->views[at];
    const struct diag_replica *x = diag_replica_find(&n->diag, view->group);
    const struct diag_replica *leading = replica_on(j->r, j->leaders[at], view->group);

    if (j->is_strict) {
        return x == NULL || x->leader == 0 ||
               fault_tolerance_lags(view, x, FAULT_TOLERANCE_BEHIND_MS) ||
               (leading != NULL && diag_ids_have(leading->uncounted, n->id));
    }
    return x != NULL && fault_tolerance_lags(view, x, BEHIND_MS) &&
           (!x->is_unaged || n->diag.uptime_ms > BEHIND_MS ||
            fault_tolerance_behind(view, x) >= FAULT_TOLERANCE_BEHIND_ENTRIES);
}

/* Returns true if a running node has an undamaged replica of the group. */
static bool has_source(const struct diag_report *r, uint64_t group)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_replica *x = diag_replica_find(&r->nodes[i].diag, group);

        if (r->nodes[i].answer == DIAG_UNSUPPORTED || (x != NULL && !x->is_damaged)) {
            return true;
        }
    }
    return false;
}

/* Returns true if an undamaged replica runs, but cannot become the leader. */
static bool is_source_stuck(const struct checker *j, uint64_t group)
{
    struct coverage c = coverage_of(j->r, group);

    if (c.stateless == 0 || fault_tolerance_leader(j->r, group) != 0) {
        return false;
    }
    if (c.node == 0) {
        return c.learner != 0; /* It has a state, but does not vote. */
    }
    return c.gap_last != 0; /* Entries that the voter needs are gone. */
}

/* A node whose replica of `meta` is damaged may know no groups. */
static void of_unsaved(struct checker *j, const struct diag_node *n,
                       const struct health_list *groups)
{
    const char *failure = text_or_empty(n->diag.save_failure);

    if (failure[0] == '\0') {
        health_add(j, (struct topic){HEALTH_WARN, "unsaved", n->id},
                   "wait; the node then copies the restored replica",
                   "node %" PRIu64
                   " is saving its keys of %s, which the restore replaces",
                   n->id, health_groups(j, groups));
    } else {
        health_add(j, (struct topic){HEALTH_BAD, "unsaved", n->id}, DIAG_UNSAVED_REMEDY,
                   "node %" PRIu64
                   " stays halted in %s, because it cannot save the keys "
                   "that the restore replaces (%s)",
                   n->id, health_groups(j, groups), failure);
    }
}

static const char *damaged_advice(bool is_awaited, bool is_stuck, bool is_repairable)
{
    if (is_awaited) {
        return see_newest_copy;
    }
    if (is_stuck) {
        return see_no_state;
    }
    if (is_repairable) {
        return "running replicas repair it; check the node's log and test its disk";
    }
    return "no undamaged replica is running: start one, or see: kvctl help restore";
}

static void of_damaged(struct checker *j, const struct diag_node *n)
{
    struct health_list damaged = {0}, conflicts = {0}, unsaved = {0};
    bool is_repairable = true, is_awaited = false, is_stuck = false;

    for (uint32_t i = 0; i < n->diag.replicas_count; i++) {
        const struct diag_replica *x = &n->diag.replicas[i];
        bool is_listed = j->r->groups_count == 0;

        /* Damage matters only in groups of the map, if the report has one. */
        for (uint32_t k = 0; x->is_damaged && k < j->r->groups_count; k++) {
            is_listed = is_listed || j->r->groups[k].id == x->group;
        }
        if (x->is_unsaved) {
            health_list_add(&unsaved, x->group);
        } else if (x->has_conflict && is_listed) {
            health_list_add(&conflicts, x->group);
        } else if (x->is_damaged && is_listed) {
            health_list_add(&damaged, x->group);
            is_repairable = is_repairable && has_source(j->r, x->group);
            is_stuck = is_stuck || is_source_stuck(j, x->group);
            is_awaited = is_awaited || awaited_node(j->r, x->group) == n->id;
        }
    }
    if (unsaved.count > 0) {
        of_unsaved(j, n, &unsaved);
    }
    if (conflicts.count > 0) {
        health_add(j, (struct topic){HEALTH_BAD, "conflict", n->id},
                   j->has_waiting ? see_waiting : conflict_advice,
                   "node %" PRIu64
                   " has a log that conflicts with other replicas in %s, as after an "
                   "undeclared rollback",
                   n->id, health_groups(j, &conflicts));
    }
    if (damaged.count > 0) {
        health_add(j, (struct topic){HEALTH_BAD, "damaged", n->id},
                   damaged_advice(is_awaited, is_stuck, is_repairable),
                   "node %" PRIu64 " has damaged data in %s", n->id,
                   health_groups(j, &damaged));
    }
}

static bool has_conflict(const struct diag_report *r)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        for (uint32_t k = 0; k < r->nodes[i].diag.replicas_count; k++) {
            if (r->nodes[i].diag.replicas[k].has_conflict) {
                return true;
            }
        }
    }
    return false;
}

static const char *rollback_advice(const struct checker *j, const struct diag_node *n)
{
    if (diag_is_waiting(&n->diag)) {
        return see_waiting;
    }
    /* Two histories exist, and only --restored on all nodes compares them. */
    if (has_conflict(j->r)) {
        return see_conflict;
    }
    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        /* With such a quorum, a group without a leader is merely electing one. */
        if (j->leaders[i] == 0 && !diag_group_is_transient(j->r, &j->r->groups[i]) &&
            !has_intact_quorum(j, i)) {
            return trust_advice;
        }
    }
    return abstain_advice;
}

static void of_replicas(struct checker *j, const struct diag_node *n)
{
    struct health_list behind = {0};
    bool is_rollback_suspected = false;
    uint64_t most = 0;

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        const struct diag_replica *view = j->views[i];
        const struct diag_replica *x = diag_replica_find(&n->diag, j->r->groups[i].id);

        is_rollback_suspected =
            is_rollback_suspected || (x != NULL && x->is_rollback_suspected);
        if ((x == NULL || !x->is_damaged) && view != NULL && j->leaders[i] != 0 &&
            (fault_tolerance_votes(view, n->id) || (n->is_reader && x != NULL)) &&
            is_behind(j, n, i)) {
            health_list_add(&behind, view->group);
            most = KV_MAX(most,
                          x != NULL ? fault_tolerance_behind(view, x) : view->commit);
        }
    }
    if (behind.count > 0 && !health_is_impaired(j, n)) {
        j->out->may_settle |= j->is_strict && j->out->down == 0;
        health_add(j, (struct topic){HEALTH_WARN, "behind", n->id},
                   "kvctl top; if the node does not catch up, check its disk and log",
                   "node %" PRIu64 " is behind in %s, by up to %" PRIu64 " entries",
                   n->id, health_groups(j, &behind), most);
    }
    of_damaged(j, n);
    if (is_rollback_suspected) {
        health_add(
            j, (struct topic){HEALTH_WARN, "doubtful", n->id}, rollback_advice(j, n),
            "node %" PRIu64
            ": suspected rollback: its data directory was copied or restored, or "
            "changed by chmod, chown or relabeling without a clean stop; it cannot "
            "vote until it has reached all other nodes",
            n->id);
    }
}

/* ---- moves and restores ---- */

static void of_work(struct checker *j)
{
    struct health_list moving = {0};

    for (uint32_t i = 0; i < j->r->moves_count; i++) {
        const struct diag_move *m = &j->r->moves[i];

        if (strcmp(text_or_empty(m->state), "stuck") != 0) {
            health_list_add(&moving, m->group);
        } else {
            health_add(j, (struct topic){HEALTH_WARN, "move-stuck", 0}, "kvctl moves",
                       "move r%" PRIu64 " is stuck: %s", m->group,
                       text_or_empty(m->why));
        }
    }
    if (moving.count > 0) {
        health_add(j, (struct topic){transient_severity(j), "moving", 0}, "kvctl moves",
                   "replicas of %s are moving", health_groups(j, &moving));
    }
    if (diag_job_is_stuck(j->r)) {
        health_add(j, (struct topic){HEALTH_WARN, "reshard-stuck", 0}, "kvctl moves",
                   "resharding is stuck: %s", text_or_empty(j->r->jobs->why));
    } else if (j->r->jobs_count > 0) {
        health_add(j, (struct topic){transient_severity(j), "resharding", 0},
                   "kvctl moves",
                   "resharding is in progress: %" PRIu64 " slots to move",
                   j->r->jobs->slots_left);
    }
    if (j->r->is_restoring) {
        health_add(j, (struct topic){HEALTH_WARN, "restoring", 0},
                   "if no restore is running, start or resume it: kvctl restore FILE",
                   "the cluster is closed until its restore completes");
    }
}

static void of_expiry(struct checker *j)
{
    struct health_list late = {0};
    uint64_t overdue_ms = 0;

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        const struct diag_replica *r =
            replica_on(j->r, j->leaders[i], j->r->groups[i].id);

        if (r != NULL && r->overdue_ms >= OVERDUE_MS) {
            health_list_add(&late, r->group);
            overdue_ms = KV_MAX(overdue_ms, r->overdue_ms);
        }
    }
    if (late.count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "expiry-overdue", 0},
                   "restore any lost quorum; then look for overload: kvctl top",
                   "%s: a key has outlived its TTL or lease by %s",
                   health_groups(j, &late), health_span(j, overdue_ms));
    }
}

static void of_writes(struct checker *j)
{
    struct health_list slow = {0};
    uint64_t uncommitted_ms = 0;
    bool has_full_links = false;
    char oldest[80] = "";

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        const struct diag_replica *r =
            replica_on(j->r, j->leaders[i], j->r->groups[i].id);

        if (r != NULL && (r->is_overloaded || r->uncommitted_ms >= UNCOMMITTED_MS)) {
            health_list_add(&slow, r->group);
            uncommitted_ms = KV_MAX(uncommitted_ms, r->uncommitted_ms);
            has_full_links = has_full_links || r->has_full_links;
        }
    }
    if (uncommitted_ms > 0) {
        (void)snprintf(oldest, sizeof oldest,
                       "; the oldest uncommitted entry has waited for %" PRIu64 " ms",
                       uncommitted_ms);
    }
    if (slow.count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, "overloaded", 0},
                   has_full_links ? "write less, or give the links more bandwidth"
                                  : "write less, or look for the slow node: kvctl top",
                   "%s: writes are refused or time out, because %s%s",
                   health_groups(j, &slow),
                   has_full_links ? "the links between nodes are full"
                                  : "replication, disks or CPUs are too slow",
                   oldest);
    }
}

void health_of_cluster(struct checker *j)
{
    of_nodes(j);
    if (!j->is_unformed) { /* Otherwise each node names the peers that it lacks. */
        health_of_links(j);
    }
    of_leaders(j);
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        if (j->r->nodes[i].answer == DIAG_RECEIVED) {
            of_replicas(j, &j->r->nodes[i]);
        }
    }
    if (j->r->groups_count > 0) {
        health_ok(j, "behind", "no replica is behind");
    }
    of_work(j);
    if (!j->is_strict) { /* Overload does not make it unsafe to stop a node. */
        of_writes(j);
        of_expiry(j);
    }
}

/* ---- fault tolerance ---- */

void health_of_fault_tolerance(struct checker *j)
{
    const struct fault_tolerance *s = &j->out->spare;
    const char *group = health_groups(j, &(struct health_list){{s->group}, 1});

    if (!s->is_known) {
        return;
    }
    if (s->nodes < 0) {
        health_add(j, (struct topic){HEALTH_BAD, "no-spare", 0}, "kvctl status",
                   "%s has too few healthy voters (down, unreachable, behind, "
                   "damaged, hung or full)",
                   group);
    } else if (s->nodes == 0 && s->nodes_whole > 0) {
        health_add(
            j, (struct topic){HEALTH_WARN, "no-spare", 0},
            "stop no node unless this command approves: kvctl check --without NODE",
            "no fault tolerance left: one more failure can stop %s", group);
    } else if (s->nodes == 0) {
        health_add(j, (struct topic){HEALTH_NOTE, "no-spare", 0},
                   j->r->nodes_count < 3 ? "kvctl help node" : "kvctl help cluster",
                   "no fault tolerance: it requires at least 3 replicas and W "
                   "below the replica count");
    }
    if (s->has_zones && s->zones == 0 && s->nodes > 0) {
        health_add(j, (struct topic){HEALTH_NOTE, "no-spare-zone", 0}, "kvctl ring",
                   "no zone fault tolerance: one zone failure can stop %s",
                   health_groups(j, &(struct health_list){{s->zones_group}, 1}));
    } else if (s->has_zones && s->zones > 0) {
        health_ok(j, "no-spare-zone", "can lose %d zone%s", s->zones,
                  health_plural((uint64_t)s->zones));
    }
}
