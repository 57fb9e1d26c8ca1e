/* server/recovery/generation_dry_run.c - runs the rule on copies of the reports. */
#include "server/recovery/generation_dry_run.h"

#include <string.h>

#include "common/base/arena.h"

enum {
    ROUNDS_MAX = 16, /* A node is called, held, advances and enters at most once. */
    COMPARISON_FLAGS =
        GENERATION_LOG_COMPARED | GENERATION_LOG_UNPROVED | GENERATION_LOG_DIFFERS,
};

/* ---- reports ---- */

/* Returns the node's own report for i = 0, and then the others' up to view.count. */
static const struct generation_report *report_at(const struct generation_evidence *e,
                                                 uint32_t i)
{
    return i == 0 ? e->view.own : e->view.others[i - 1];
}

static bool has_log(const struct generation_report *r, uint32_t group)
{
    return group < r->logs_count && r->logs[group].last.index > 0;
}

static struct raft_base last_of(const struct generation_report *r, uint32_t group)
{
    return (struct raft_base){r->logs[group].last,
                              r->logs[group].flags & GENERATION_HASH, 0};
}

static struct raft_base commit_of(const struct generation_report *r, uint32_t group)
{
    struct generation_detail d = {0};

    if (group < r->details_count) {
        d = r->details[group];
    }
    return (struct raft_base){
        {.index = r->logs[group].commit}, d.commit_hash, d.commit_time_ms};
}

/* Returns the position of the node among the members of `r`, or members_count. */
static uint32_t member_at(const struct generation_report *r, uint64_t node)
{
    uint32_t at = 0;

    while (at < r->members_count && r->members[at].node != node) {
        at++;
    }
    return at;
}

static bool is_member(const struct generation_report *of,
                      const struct generation_report *r)
{
    uint32_t at = member_at(of, r->node);

    return at < of->members_count && of->members[at].incarnation == r->incarnation;
}

bool generation_nodes_have(const struct generation_nodes *nodes, uint64_t id)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->ids[i] == id) {
            return true;
        }
    }
    return false;
}

static void nodes_add(struct generation_nodes *nodes, uint64_t id)
{
    uint32_t at = nodes->count;

    if (id == 0 || at == KV_ARRAY_COUNT(nodes->ids) ||
        generation_nodes_have(nodes, id)) {
        return;
    }
    for (; at > 0 && nodes->ids[at - 1] > id; at--) {
        nodes->ids[at] = nodes->ids[at - 1];
    }
    nodes->ids[at] = (uint32_t)id;
    nodes->count++;
}

/* ---- looking into another node's log ---- */

static uint64_t flags_of(enum generation_match match)
{
    if (match == GENERATION_MATCH_DIFFERS) {
        return GENERATION_LOG_DIFFERS;
    }
    return match == GENERATION_MATCH_UNKNOWN ? GENERATION_LOG_UNPROVED : 0;
}

bool generation_dry_run_prepare(const struct generation_view *view,
                                generation_match_fn *match, void *ctx,
                                struct generation_log *io_logs)
{
    bool is_changed = false;

    for (uint32_t id = 0; id < view->own->logs_count; id++) {
        uint64_t flags = GENERATION_LOG_COMPARED;

        for (uint32_t i = 0; has_log(view->own, id) && i < view->count; i++) {
            const struct generation_report *r = view->others[i];
            enum generation_match last;

            if (!has_log(r, id)) {
                continue;
            }
            last = match(ctx, id, last_of(r, id));
            flags |= flags_of(last);
            /* The hashes form a chain, so equal entries have equal predecessors. */
            if (last != GENERATION_MATCH_SAME && r->logs[id].commit > 0) {
                flags |= flags_of(match(ctx, id, commit_of(r, id)));
            }
        }
        if ((io_logs[id].flags & COMPARISON_FLAGS) != flags) {
            is_changed = true;
        }
        io_logs[id].flags = (io_logs[id].flags & ~(uint64_t)COMPARISON_FLAGS) | flags;
    }
    return is_changed;
}

/* The range of the answers that a node could get from its own log. */
struct answer {
    enum generation_match best, worst;
};

static bool is_same_entry(struct raft_base a, struct raft_base b)
{
    return a.pos.index == b.pos.index && ((a.hash ^ b.hash) & GENERATION_HASH) == 0;
}

/* Returns true if the comparison flags of `in` cover the entry. */
static bool has_compared(const struct generation_evidence *e,
                         const struct generation_report *in, uint32_t group,
                         struct raft_base entry)
{
    for (uint32_t i = 0; i <= e->view.count; i++) {
        const struct generation_report *r = report_at(e, i);

        /* Running nodes reach each other without exchanging reports. */
        if (has_log(r, group) &&
            (is_same_entry(last_of(r, group), entry) ||
             is_same_entry(commit_of(r, group), entry)) &&
            (generation_report_is_held(in) || generation_report_is_held(r)) &&
            is_member(in, r) && (in->reached >> member_at(in, r->node) & 1) != 0) {
            return (in->logs[group].flags & GENERATION_LOG_COMPARED) != 0;
        }
    }
    return false;
}

/* Looks for an entry in the log of `in`, which has one. */
static struct answer entry_find(const struct generation_evidence *e,
                                const struct generation_report *in, uint32_t group,
                                struct raft_base entry)
{
    const struct raft_base known[] = {last_of(in, group), commit_of(in, group)};
    uint64_t flags = in->logs[group].flags;
    enum generation_match match;

    if (in == e->view.own) {
        match = e->match(e->ctx, group, entry);
        return (struct answer){match, match};
    }
    if (entry.pos.index > in->logs[group].last.index) {
        return (struct answer){GENERATION_MATCH_BEYOND, GENERATION_MATCH_BEYOND};
    }
    if (entry.hash == 0) {
        return (struct answer){GENERATION_MATCH_UNKNOWN, GENERATION_MATCH_UNKNOWN};
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(known); i++) {
        if (known[i].pos.index == entry.pos.index && known[i].hash != 0) {
            match = is_same_entry(known[i], entry) ? GENERATION_MATCH_SAME
                                                   : GENERATION_MATCH_DIFFERS;
            return (struct answer){match, match};
        }
    }
    if ((flags & GENERATION_LOG_DIFFERS) != 0 || !has_compared(e, in, group, entry)) {
        return (struct answer){GENERATION_MATCH_SAME, GENERATION_MATCH_DIFFERS};
    }
    match = (flags & GENERATION_LOG_UNPROVED) != 0 ? GENERATION_MATCH_UNKNOWN
                                                   : GENERATION_MATCH_SAME;
    return (struct answer){GENERATION_MATCH_SAME, match};
}

/* ---- running the nodes ---- */

struct run {
    const struct generation_evidence *evidence;
    bool takes_worst;                        /* Of each range of answers. */
    bool has_guessed;                        /* A range had several answers. */
    const struct generation_report *founder; /* Of this node's new generation. */
    struct generation chosen;                /* That of the first run. */
    uint32_t count;
    struct run_node {
        struct run *run;
        const struct generation_report *before;
        struct generation_report report;
        bool has_exited;
        bool has_founded;
    } nodes[]; /* In the order of report_at(). */
};

static enum generation_match node_match(void *ctx, uint32_t group,
                                        struct raft_base entry)
{
    struct run_node *node = ctx;
    struct answer a = entry_find(node->run->evidence, node->before, group, entry);

    if (a.best != a.worst) {
        node->run->has_guessed = true;
    }
    return node->run->takes_worst ? a.worst : a.best;
}

static bool is_commanded(const struct generation_report *own,
                         const struct generation_report *r,
                         enum generation_command command)
{
    if (command == GENERATION_COMMAND_RESTORED) {
        return r->state == GENERATION_RUNNING && is_member(own, r);
    }
    return command == GENERATION_COMMAND_TRUSTED && generation_report_is_held(r);
}

/* Adds what a running node reports only after it has stopped serving. */
static void node_hold(struct run_node *node, enum generation_state state)
{
    const struct generation_report *own = node->run->evidence->view.own;
    struct generation_report *r = &node->report;
    uint32_t self = member_at(r, r->node);

    r->state = state;
    for (; r->logs_count < own->logs_count; r->logs_count++) {
        r->logs[r->logs_count] = (struct generation_log){0};
        r->details[r->logs_count] = (struct generation_detail){0};
    }
    r->details_count = r->logs_count;
    for (uint32_t id = 0; id < r->logs_count; id++) {
        uint64_t voters = r->details[id].voters;

        if (id < r->configs_count) {
            voters |= r->configs[id].voters_old;
        }
        if (has_log(r, id) ||
            (id < own->logs_count && (own->logs[id].flags & GENERATION_LOG_MAPPED))) {
            r->logs[id].flags |= GENERATION_LOG_MAPPED;
        }
        if (self < r->members_count && (voters >> self & 1) != 0) {
            r->logs[id].flags |= GENERATION_LOG_VOTES;
        }
    }
}

static void node_begin(struct run *run, uint32_t at, enum generation_command command)
{
    struct run_node *node = &run->nodes[at];
    struct generation_report *r = &node->report;

    node->run = run;
    node->before = report_at(run->evidence, at);
    node->has_exited = node->has_founded = false;
    *r = *node->before;
    if (!is_commanded(run->evidence->view.own, r, command)) {
        return;
    }
    r->is_suspected = 1;
    r->is_trusted = command == GENERATION_COMMAND_TRUSTED;
    if (command == GENERATION_COMMAND_RESTORED) {
        r->ticket = r->nonce | 1;
        node_hold(node, GENERATION_RESTORED);
    }
}

/* Returns the directory that the map of `sender` has for the receiver's ID, or 0. */
static uint64_t known_incarnation(const struct run_node *sender,
                                  const struct run_node *receiver)
{
    const struct generation_report *from = sender->before, *to = receiver->before;
    uint32_t at = member_at(from, to->node);

    if (to == sender->run->evidence->view.own) {
        return from->known_incarnation;
    }
    if (at < from->members_count) {
        return from->members[at].incarnation;
    }
    /* A reader is in the map, but is no member. */
    return is_member(to, to) ? 0 : to->incarnation;
}

/* Returns the view that the node would have, and updates its report accordingly. */
static struct generation_view node_view(struct run_node *node, bool has_waited)
{
    struct generation_report *own = &node->report;
    struct generation_view view = {.own = own, .has_waited = has_waited};

    own->reached = 0;
    for (uint32_t i = 0; i < node->run->count; i++) {
        struct run_node *other = &node->run->nodes[i];
        struct generation_report *r = &other->report;

        if (other->has_exited) {
            continue;
        }
        if (is_member(own, r)) {
            own->reached |= (uint64_t)1 << member_at(own, r->node);
        }
        if (other == node) {
            continue;
        }
        r->known_incarnation = known_incarnation(other, node);
        if (generation_has_say(own, r) &&
            (generation_report_is_held(own) || !generation_may_link(own, r))) {
            view.others[view.count++] = r;
        }
    }
    own->is_calling = generation_is_calling(&view);
    return view;
}

/* Takes the node's next step, if there is one. */
static bool node_step(struct run_node *node, bool has_waited)
{
    struct generation_report *own = &node->report;
    struct generation_view view = node_view(node, has_waited);
    struct generation_decision d = generation_decide(&view);
    uint64_t id = own->generation.id;

    switch (d.step) {
    case GENERATION_ABANDON:
        node->has_exited = true;
        return true;
    case GENERATION_HOLD:
        node_hold(node, GENERATION_COPIED);
        return true;
    case GENERATION_ADVANCE:
        own->generation = d.report->generation;
        return true;
    case GENERATION_ENTER:
        own->generation = d.report->generation;
        break;
    case GENERATION_FOUND: {
        struct generation founded = {0};

        generation_found(&view, ~id - own->node, &founded);
        own->generation = founded;
        node->has_founded = true;
        break;
    }
    default:
        return false;
    }
    own->state = GENERATION_RUNNING;
    own->ticket = 0;
    if (own->generation.id != id) {
        own->is_suspected = own->is_trusted = 0;
    }
    return true;
}

/* A node that serves, and that has entered a generation in this run, stays in it. */
static bool is_settled(const struct run_node *node)
{
    return node->has_exited || node->report.state >= GENERATION_BLANK ||
           (node->report.state == GENERATION_RUNNING &&
            node->report.generation.id != node->before->generation.id);
}

/* Lets all nodes compare their logs, and then decide. Returns true after any step. */
static bool round_run(struct run *run, bool has_waited)
{
    bool has_stepped = false;

    for (uint32_t i = 0; i < run->count; i++) {
        struct run_node *node = &run->nodes[i];

        if (!is_settled(node)) {
            struct generation_view view = node_view(node, has_waited);

            (void)generation_outvote(&view, node_match, node, node->report.logs);
        }
    }
    for (uint32_t i = 0; i < run->count; i++) {
        if (is_settled(&run->nodes[i])) {
            continue;
        }
        if (node_step(&run->nodes[i], has_waited)) {
            has_stepped = true;
        }
    }
    return has_stepped;
}

/* Runs the nodes until none takes a step, and sets run->founder. */
static void nodes_run(struct run *run, enum generation_command command)
{
    const struct generation_report *own = &run->nodes[0].report;
    bool has_waited = false;

    for (uint32_t i = 0; i < run->count; i++) {
        node_begin(run, i, command);
    }
    for (uint32_t round = 0; round < ROUNDS_MAX; round++) {
        bool has_stepped = round_run(run, has_waited);

        if (!has_stepped && has_waited) {
            break;
        }
        has_waited = has_waited || !has_stepped;
    }
    run->founder = NULL;
    for (uint32_t i = 0; own->state == GENERATION_RUNNING && i < run->count; i++) {
        if (run->nodes[i].has_founded &&
            run->nodes[i].report.generation.id == own->generation.id) {
            run->founder = run->nodes[i].before;
        }
    }
}

/* ---- the result ---- */

/* Returns the founder whose log the generation has chosen, or NULL. */
static const struct run_node *holder_find(const struct run *run, uint32_t group)
{
    const struct generation *g = &run->chosen;

    for (uint32_t i = 0; group < g->starts_count && i < run->count; i++) {
        const struct generation_report *r = run->nodes[i].before;

        if (r->node == (uint32_t)g->starts[group].node && is_member(run->founder, r) &&
            has_log(r, group)) {
            return &run->nodes[i];
        }
    }
    return NULL;
}

/* Returns true if this run, which took the worst answers, confirms the first one. */
static bool is_confirmed(const struct run *run)
{
    const struct generation *g = &run->nodes[0].report.generation;

    if (run->founder == NULL || g->id != run->chosen.id) {
        return false;
    }
    for (uint32_t id = 0; id < g->starts_count; id++) {
        const struct generation_start *a = &g->starts[id], *b = &run->chosen.starts[id];
        const struct run_node *holder = holder_find(run, id);

        /* If all logs are outvoted, the newest is chosen again. Answers between the
         * best and the worst could then leave another one. */
        if (a->last.index != b->last.index || a->last.term != b->last.term ||
            ((a->node ^ b->node) & GENERATION_HASH) != 0 ||
            (holder != NULL && a->node == b->node &&
             (holder->report.logs[id].flags & GENERATION_LOG_OUTVOTED) != 0)) {
            return false;
        }
    }
    return true;
}

/* Returns the list of `out` for the node's writes. */
static struct generation_nodes *fate_of(const struct run *run,
                                        const struct run_node *node,
                                        struct generation_outcome *out)
{
    const struct generation_report *r = node->before;
    struct generation_nodes *fate = &out->staying;

    for (uint32_t id = 0; id < r->logs_count; id++) {
        const struct run_node *holder = has_log(r, id) ? holder_find(run, id) : node;

        if (holder == node ||
            (holder != NULL &&
             entry_find(run->evidence, holder->before, id, last_of(r, id)).worst ==
                 GENERATION_MATCH_SAME)) {
            continue;
        }
        if (node->report.generation.id != run->chosen.id ||
            (holder != NULL &&
             entry_find(run->evidence, holder->before, id, commit_of(r, id)).best >=
                 GENERATION_MATCH_BEYOND)) {
            return &out->given_up;
        }
        /* The entries are compacted, or may have been acknowledged or not. */
        fate = &out->undetermined;
    }
    return fate;
}

static void missing_give_up(const struct generation_evidence *e,
                            const struct generation_report *of,
                            struct generation_outcome *out)
{
    for (uint32_t i = 0; i < of->members_count; i++) {
        if (generation_report_find(&e->view, of->members[i]) == NULL) {
            nodes_add(&out->given_up, of->members[i].node);
        }
    }
}

/* Returns true if the reports are complete, and their nodes follow the same rule. */
static bool is_predictable(const struct generation_evidence *e)
{
    for (uint32_t i = 0; i <= e->view.count; i++) {
        const struct generation_report *r = report_at(e, i);

        if (r->state == GENERATION_BLANK) {
            continue;
        }
        if (r->logs_count == 0 || (r->logs[0].flags & GENERATION_LOG_COMPARED) == 0) {
            return false;
        }
        for (uint32_t k = 0; k < r->members_count; k++) {
            if ((r->reached >> k & 1) != 0 &&
                generation_report_find(&e->view, r->members[k]) == NULL) {
                return false;
            }
        }
    }
    return true;
}

/* Returns true if the reports determine a new generation, which is then run->chosen. */
static bool generation_predict(struct run *run, enum generation_command command,
                               struct generation_outcome *out)
{
    const struct run_node *own = &run->nodes[0];

    nodes_run(run, command);
    if (run->founder == NULL) {
        out->only_follows = own->report.state == GENERATION_RUNNING &&
                            !generation_is_needed(&run->evidence->view);
        return false;
    }
    run->chosen = own->report.generation;
    if (!run->has_guessed) {
        return true;
    }
    run->takes_worst = true;
    nodes_run(run, command);
    return is_confirmed(run);
}

static void fates_add(const struct generation_evidence *e,
                      enum generation_command command, struct generation_outcome *out)
{
    uint32_t count = e->view.count + 1;
    struct run *run = NULL;
    bool is_determined = false;

    if (is_predictable(e)) {
        run = kv_mem_zalloc(sizeof *run + count * sizeof *run->nodes);
    }
    if (run != NULL) {
        run->evidence = e;
        run->count = count;
        is_determined = generation_predict(run, command, out);
    }
    missing_give_up(e, e->view.own, out);
    if (is_determined) {
        missing_give_up(e, run->founder, out);
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct generation_report *r = report_at(e, i);

        /* The absent directory of a replaced node has the same ID as its successor. */
        if (r->state == GENERATION_BLANK ||
            generation_nodes_have(&out->given_up, r->node)) {
            continue;
        }
        if (is_determined) {
            nodes_add(fate_of(run, &run->nodes[i], out), r->node);
        } else {
            nodes_add(&out->undetermined, r->node);
        }
    }
    kv_mem_free(run);
}

/* ---- the state before the command ---- */

static bool is_held_member(const struct generation_report *own,
                           const struct generation_report *r)
{
    return r == own || (generation_report_is_held(r) && is_member(own, r));
}

static bool has_later_data(const struct generation_evidence *e,
                           const struct generation_report *r)
{
    for (uint32_t id = 0; id < r->logs_count; id++) {
        bool is_later = has_log(r, id) && r->logs[id].commit > 0;

        for (uint32_t i = 0; is_later && i <= e->view.count; i++) {
            const struct generation_report *held = report_at(e, i);

            is_later = !has_log(held, id) || !is_held_member(e->view.own, held) ||
                       entry_find(e, held, id, commit_of(r, id)).worst >=
                           GENERATION_MATCH_BEYOND;
        }
        if (is_later) {
            return true;
        }
    }
    return false;
}

static bool lack_group(const struct generation_evidence *e,
                       const struct generation_nodes *nodes)
{
    for (uint32_t id = 0; id < e->view.own->logs_count; id++) {
        bool is_lacking = (e->view.own->logs[id].flags & GENERATION_LOG_MAPPED) != 0;

        for (uint32_t i = 0; is_lacking && i < e->view.count; i++) {
            is_lacking = !has_log(e->view.others[i], id) ||
                         !generation_nodes_have(nodes, e->view.others[i]->node);
        }
        if (is_lacking) {
            return true;
        }
    }
    return false;
}

void generation_dry_run(const struct generation_evidence *evidence,
                        enum generation_command command, struct generation_outcome *out)
{
    const struct generation_report *own = evidence->view.own;
    struct generation_nodes reporting = {0};

    memset(out, 0, sizeof *out);
    for (uint32_t i = 0; i <= evidence->view.count; i++) {
        const struct generation_report *r = report_at(evidence, i);

        nodes_add(&reporting, r->node);
        if (!is_held_member(own, r) && has_later_data(evidence, r)) {
            nodes_add(&out->later, r->node);
        }
        if (is_commanded(own, r, command)) {
            nodes_add(&out->commanded, r->node);
        }
    }
    for (uint32_t i = 0; i < own->members_count; i++) {
        if (!generation_nodes_have(&reporting, own->members[i].node)) {
            nodes_add(&out->absent, own->members[i].node);
        }
    }
    out->later_lack_group = lack_group(evidence, &out->later);
    if (command != GENERATION_COMMAND_NONE) {
        fates_add(evidence, command, out);
    }
}
