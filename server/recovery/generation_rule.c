/* server/recovery/generation_rule.c - decides a node's next step from the reports. */
#include "server/recovery/generation_rule.h"

#include "server/recovery/generation_rule_internal.h"

bool generation_report_is_held(const struct generation_report *report)
{
    return report->state >= GENERATION_COPIED && report->state <= GENERATION_RESCUED;
}

/* Counts the other members of `own`, without those that have left a newer map. */
static uint32_t remaining_count(const struct generation_report *own,
                                const struct generation_report *other)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < own->members_count; i++) {
        if (own->members[i].node != own->node &&
            (other->epoch <= own->epoch || has_member(other, own->members[i]))) {
            count++;
        }
    }
    return count;
}

bool generation_has_say(const struct generation_report *own,
                        const struct generation_report *other)
{
    return is_member(own, other) || (other->known_incarnation == own->incarnation &&
                                     remaining_count(own, other) == 0);
}

bool generation_may_link(const struct generation_report *own,
                         const struct generation_report *other)
{
    if (generation_report_is_held(own)) {
        return generation_report_is_held(other);
    }
    return other->state == GENERATION_RUNNING &&
           other->generation.id == own->generation.id;
}

static struct generation_decision decided(enum generation_step step,
                                          const struct generation_report *report)
{
    return (struct generation_decision){step, (uint32_t)report->node, report};
}

const struct generation_report *generation_report_find(
    const struct generation_view *view, struct generation_member m)
{
    for (uint32_t i = 0; i <= view->count; i++) {
        const struct generation_report *r = report_at(view, i);

        if (r->node == m.node && r->incarnation == m.incarnation) {
            return r;
        }
    }
    return NULL;
}

/* ---- calling the running members ---- */

/* A rescue has already given up the lost nodes. */
static bool is_trusted_voter(const struct generation_report *own)
{
    return own->is_trusted != 0 && own->state != GENERATION_RESCUED &&
           is_member(own, own);
}

static bool is_suspected_voter(const struct generation_report *own)
{
    return own->is_suspected != 0 && own->state != GENERATION_RESCUED &&
           is_member(own, own);
}

/* Returns true for an intact node that is held only because of a call. The caller may
 * count too few nodes until this one has reached its members again, so it waits. */
static bool was_called(const struct generation_report *own)
{
    return own->state == GENERATION_COPIED && own->is_suspected == 0;
}

bool generation_is_calling(const struct generation_view *view)
{
    struct presence p;

    if (!generation_report_is_held(view->own) || !is_trusted_voter(view->own)) {
        return false;
    }
    p = generation_presence_of(view);
    return view->has_waited && p.is_needed && p.has_quorum && !p.has_unheard;
}

/* ---- founding a generation ---- */

struct founders {
    uint32_t count;
    const struct generation_report *reports[KV_NODES_MAX];
    bool is_trusted, is_declared, is_rescued; /* True of at least one. */
};

static void founders_get(const struct generation_view *view, struct founders *out)
{
    *out = (struct founders){0};
    for (uint32_t i = 0; i < view->own->members_count; i++) {
        const struct generation_report *r =
            generation_report_find(view, view->own->members[i]);

        if (r != NULL && is_founder(view->own, r)) {
            out->reports[out->count++] = r;
            out->is_trusted |= r->is_trusted != 0;
            out->is_declared |= r->state == GENERATION_RESTORED;
            out->is_rescued |= r->state == GENERATION_RESCUED;
        }
    }
}

/* Returns true if a member of `report` has a newer map. Otherwise those members found a
 * generation of their own. */
static bool awaits_newer(const struct founders *f,
                         const struct generation_report *report)
{
    for (uint32_t i = 0; i < f->count; i++) {
        if (f->reports[i]->epoch > report->epoch && is_member(report, f->reports[i])) {
            return true;
        }
    }
    return report->members_count == 0;
}

/* Returns a founder with a copy of the group if all copies predate a change of the
 * members or the slots, and otherwise NULL. */
static const struct generation_report *outdated_find(const struct founders *f,
                                                     uint64_t shape, uint32_t group)
{
    const struct generation_report *found = NULL;

    for (uint32_t i = 0; i < f->count; i++) {
        const struct generation_log *log = log_find(f->reports[i], group);

        if (log != NULL && (log->flags & GENERATION_LOG_OUTVOTED) == 0) {
            if (f->reports[i]->shape == shape || f->reports[i]->members_count == 0) {
                return NULL;
            }
            found = f->reports[i];
        }
    }
    return found;
}

/* Returns a founder that has not compared its logs with all others, or NULL. */
static const struct generation_report *uncompared_find(const struct founders *f)
{
    for (uint32_t i = 0; f->is_declared && i < f->count * f->count; i++) {
        const struct generation_report *a = f->reports[i / f->count],
                                       *b = f->reports[i % f->count];

        if (a != b && is_member(a, b) &&
            !reaches(a, (struct generation_member){b->node, b->incarnation})) {
            return a;
        }
    }
    return NULL;
}

static struct generation_decision founding_decide(const struct generation_view *view,
                                                  const struct founders *f)
{
    const struct generation_report *own = view->own, *first = f->reports[0], *late;

    for (uint32_t i = 1; i < f->count; i++) {
        const struct generation_report *r = f->reports[i];

        if (r->epoch > first->epoch ||
            (r->epoch == first->epoch && r->node < first->node)) {
            first = r;
        }
    }
    if (first != own) {
        return decided(GENERATION_DEFERRED, first);
    }
    for (uint32_t i = 0; i < f->count; i++) {
        if (f->reports[i]->epoch < own->epoch && !awaits_newer(f, f->reports[i])) {
            return decided(GENERATION_MISMATCH, f->reports[i]);
        }
    }
    /* Without a command, the directories may merely have changed their owner. */
    for (uint32_t id = 0; f->is_declared && !f->is_trusted && id < own->logs_count;
         id++) {
        const struct generation_report *outdated = outdated_find(f, own->shape, id);

        if (outdated != NULL && (own->logs[id].flags & GENERATION_LOG_MAPPED) != 0) {
            return decided(GENERATION_MISMATCH, outdated);
        }
    }
    if (view->has_waited) {
        return decided(GENERATION_FOUND, own);
    }
    late = uncompared_find(f);
    if (late != NULL) {
        return decided(GENERATION_PENDING, late);
    }
    return decided(GENERATION_FOUND, own);
}

static struct generation_start start_choose(const struct founders *f, uint32_t group,
                                            uint64_t skipped_flags)
{
    struct generation_start start = {0};

    for (uint32_t i = 0; i < f->count; i++) {
        const struct generation_log *log = log_find(f->reports[i], group);
        bool votes;

        if (log == NULL || (log->flags & skipped_flags) != 0 ||
            raft_pos_is_newer(start.last, log->last)) {
            continue;
        }
        votes = (log->flags & GENERATION_LOG_VOTES) != 0;
        if (votes || raft_pos_is_newer(log->last, start.last)) {
            start = (struct generation_start){log->last, f->reports[i]->node, !votes};
            start.node |= log->flags & GENERATION_HASH;
        }
    }
    return start;
}

void generation_found(const struct generation_view *view, uint64_t id,
                      struct generation *out)
{
    const struct generation_report *own = view->own;
    struct founders f;

    founders_get(view, &f);
    out->id = id;
    out->parent = own->generation.id;
    out->number = own->generation.number + 1;
    out->epoch = own->epoch;
    out->next = own->next;
    out->founders_count = f.count;
    for (uint32_t i = 0; i < f.count; i++) {
        const struct generation_report *r = f.reports[i];

        out->founders[i] = (struct generation_founder){r->node, r->ticket, r->nonce};
    }
    out->starts_count = f.is_rescued ? 0 : own->logs_count;
    for (uint32_t group = 0; group < out->starts_count; group++) {
        out->starts[group] = start_choose(&f, group, GENERATION_LOG_OUTVOTED);
        if (out->starts[group].last.index == 0) {
            out->starts[group] = start_choose(&f, group, 0);
        }
    }
}

/* ---- entering another node's generation ---- */

static const struct generation_founder *founder_find(const struct generation *g,
                                                     uint64_t node)
{
    for (uint32_t i = 0; i < g->founders_count; i++) {
        if (g->founders[i].node == node) {
            return &g->founders[i];
        }
    }
    return NULL;
}

/* Returns true if the generation of `other` continues everything that `own` has. Its
 * first leader replaces uncommitted entries of the terms that it knows. A log that
 * ends at the chosen position with another entry is not continued. A founder enters
 * even so, because it may have another group's chosen log. */
static bool is_continued(const struct generation_report *own,
                         const struct generation_report *other)
{
    const struct generation *g = &other->generation;

    if (g->id == own->generation.id) {
        return true;
    }
    if (g->id == 0 || g->parent != own->generation.id || own->epoch > g->epoch ||
        (other->epoch >= own->epoch && other->known_incarnation != own->incarnation)) {
        return false;
    }
    for (uint32_t id = 0; id < g->starts_count; id++) {
        const struct generation_log *log = log_find(own, id);
        struct raft_pos start = g->starts[id].last;

        if (log == NULL || start.index == 0) {
            continue;
        }
        if (log->last.term > start.term || log->commit > start.index) {
            return false;
        }
        if (founder_find(g, own->node) == NULL &&
            generation_ends_differently(log, &g->starts[id])) {
            return false;
        }
    }
    return true;
}

/* Returns true if `g` was founded on this process's report, and none of its logs could
 * displace a chosen one. A chosen log may be its own, so it must enter even if another
 * group's conflicts; that replica then halts, and keeps its data. */
static bool is_compared(const struct generation_report *own, const struct generation *g)
{
    const struct generation_founder *self = founder_find(g, own->node);

    if (self == NULL || self->nonce != own->nonce || own->state != GENERATION_COPIED ||
        g->parent != own->generation.id || own->epoch > g->epoch) {
        return false;
    }
    for (uint32_t id = 0; id < g->starts_count; id++) {
        const struct generation_log *log = log_find(own, id);

        if (log != NULL && raft_pos_is_newer(log->last, g->starts[id].last)) {
            return false;
        }
    }
    return g->starts_count > 0;
}

/* Counts the other members that run `g`, or only those that have also founded it. */
static uint32_t running_count(const struct generation_view *view,
                              const struct generation *g, bool of_founders)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_report *r = view->others[i];

        if (r->state == GENERATION_RUNNING && r->generation.id == g->id &&
            is_member(view->own, r) &&
            (!of_founders || founder_find(g, r->node) != NULL)) {
            count++;
        }
    }
    return count;
}

/* Returns the step that one member's generation causes, or GENERATION_STAY. */
static enum generation_step member_decide(const struct generation_view *view,
                                          const struct generation_report *other,
                                          bool is_eager)
{
    const struct generation_report *own = view->own;
    const struct generation *g = &other->generation;
    const struct generation_founder *self = founder_find(g, own->node);
    bool is_same = g->id == own->generation.id;
    uint32_t running = running_count(view, g, false);
    bool has_majority = running > own->members_count / 2;

    if (self != NULL && own->ticket != 0 && self->ticket == own->ticket) {
        return GENERATION_ENTER; /* It was founded on this node's declaration. */
    }
    /* The plan has changed the map and the logs, so they cannot be compared. */
    if (self != NULL && !is_same && g->parent == own->generation.id &&
        own->state == GENERATION_RESCUED && other->state == GENERATION_RESCUED) {
        return GENERATION_ADVANCE;
    }
    if (!is_continued(own, other) && !is_compared(own, g)) {
        /* The histories have diverged. This one yields to a majority of its own
         * members, or to most founders of a generation that is no older. */
        if (has_majority || (g->number >= own->generation.number &&
                             running_count(view, g, true) > g->founders_count / 2)) {
            return GENERATION_ABANDON;
        }
        return GENERATION_STAY;
    }
    if (!generation_report_is_held(own)) {
        return is_same ? GENERATION_STAY : GENERATION_ENTER;
    }
    if (other->state != GENERATION_RUNNING) {
        return is_same ? GENERATION_STAY : GENERATION_ADVANCE;
    }
    /* No generation waits for a reader, which may know the address of only one node. */
    is_eager = is_eager || (!is_same && !is_member(own, own));
    if (is_eager || has_majority || running >= remaining_count(own, other)) {
        return GENERATION_ENTER;
    }
    return GENERATION_STAY;
}

/* Returns the first step that a member's generation causes, or GENERATION_STAY. */
static struct generation_decision following_decide(const struct generation_view *view,
                                                   struct presence p, bool is_eager)
{
    const struct generation_report *own = view->own;
    /* A report that has yet to arrive may show that a generation is needed. */
    bool may_be_needed =
        p.is_needed || (p.lacks_intact && p.has_unheard && !view->has_waited);
    bool is_copy = is_trusted_voter(own) || is_suspected_voter(own);
    bool leaves_own = p.is_called || (is_copy && may_be_needed) ||
                      (was_called(own) && !view->has_waited);

    /* Other generations come first, because they may have abandoned this one. */
    for (uint32_t i = 0; i < 2 * view->count; i++) {
        const struct generation_report *r = view->others[i % view->count];
        bool is_same = r->generation.id == own->generation.id;
        enum generation_step step;

        if (is_same != (i >= view->count) ||
            !(is_eager ? generation_has_say(own, r) : is_member(own, r)) ||
            r->state == GENERATION_BLANK) {
            continue;
        }
        if (is_same && leaves_own) {
            continue;
        }
        step = member_decide(view, r, is_eager);
        if (step != GENERATION_STAY) {
            return decided(step, r);
        }
    }
    return decided(GENERATION_STAY, own);
}

/* Returns why a held node waits for an absent one, or GENERATION_STAY. */
static enum generation_step absent_decide(const struct generation_view *view,
                                          struct presence p, const struct founders *f)
{
    if (!p.has_quorum) {
        return GENERATION_NEEDED;
    }
    if (!f->is_trusted) {
        return GENERATION_MISSING;
    }
    return view->has_waited ? GENERATION_STAY : GENERATION_PENDING;
}

/* The same for an absent voter that this node's map does not name. */
static struct generation_decision unnamed_decide(const struct generation_view *view,
                                                 struct presence p,
                                                 const struct founders *f)
{
    return (struct generation_decision){.step = absent_decide(view, p, f),
                                        .node = p.absent_node};
}

/* Returns why a held node waits for a node without a report, or GENERATION_STAY. */
static struct generation_decision missing_decide(const struct generation_view *view,
                                                 struct presence p,
                                                 const struct founders *f)
{
    for (uint32_t i = 0; i < view->own->members_count; i++) {
        struct generation_member m = view->own->members[i];
        enum generation_step step = generation_member_is_absent(view, m)
                                        ? absent_decide(view, p, f)
                                        : GENERATION_HIDDEN;

        if (step != GENERATION_STAY && generation_report_find(view, m) == NULL) {
            return (struct generation_decision){.step = step, .node = (uint32_t)m.node};
        }
    }
    /* Trust also gives up the absent nodes that this node's map does not name. */
    if (p.is_needed && f->is_trusted && !f->is_rescued) {
        return unnamed_decide(view, p, f);
    }
    return decided(GENERATION_STAY, view->own);
}

/* Decides for a held node that follows no other node. */
static struct generation_decision held_decide(const struct generation_view *view,
                                              struct presence p)
{
    const struct generation_report *own = view->own, *blank = NULL;
    struct generation_decision d;
    struct founders f;

    founders_get(view, &f);
    /* The node that called it is gone, or has yet to report again. */
    if (was_called(own) && !f.is_trusted) {
        return decided(view->has_waited ? GENERATION_ENTER : GENERATION_PENDING, own);
    }
    d = missing_decide(view, p, &f);
    for (uint32_t i = 0; d.step == GENERATION_STAY && i < own->members_count; i++) {
        const struct generation_report *r =
            generation_report_find(view, own->members[i]);

        if (r == NULL) {
            continue;
        }
        if (r->state == GENERATION_RUNNING) {
            /* A call is simpler than a declaration on every running node. */
            bool needs_call =
                p.is_needed && !f.is_trusted && !f.is_declared && !f.is_rescued;

            if (needs_call) {
                d = unnamed_decide(view, p, &f);
            } else {
                d = decided(GENERATION_UNMARKED, r);
            }
        } else if (r->state == GENERATION_BLANK) {
            blank = r;
        } else if (r->generation.id != own->generation.id) {
            d = decided(GENERATION_MISMATCH, r);
        }
    }
    if (d.step != GENERATION_STAY || f.count == 0) {
        return d;
    }
    /* A node with an empty disk is present, but has no copy to contribute. */
    if (blank != NULL && p.has_absent && f.count <= own->members_count / 2) {
        return decided(GENERATION_NEEDED, blank);
    }
    if (f.is_trusted && !f.is_declared && !f.is_rescued && !p.has_absent &&
        own->ticket == 0) {
        return decided(GENERATION_ENTER, own); /* The directories were only moved. */
    }
    return founding_decide(view, &f);
}

struct generation_decision generation_decide(const struct generation_view *view)
{
    const struct generation_report *own = view->own;
    struct presence p = generation_presence_of(view);
    struct generation_decision d;
    /* One running member then shows that the cluster as a whole was not restored. */
    bool is_eager = own->state == GENERATION_COPIED || own->members_count == 0;

    for (uint32_t i = 0;
         view->has_waited && own->is_trusted != 0 && i < own->members_count; i++) {
        is_eager = is_eager || generation_report_find(view, own->members[i]) == NULL;
    }
    d = following_decide(view, p, is_eager);
    if (d.step != GENERATION_STAY) {
        return d;
    }
    if (generation_report_is_held(own)) {
        return held_decide(view, p);
    }
    /* A running node sees only its own groups, so it relies on an informed caller. */
    if (p.is_awaited || (p.is_called && p.has_absent && p.has_quorum)) {
        d.step = GENERATION_HOLD;
    }
    /* A copy gets the others' reports only when it is held again. */
    if (is_trusted_voter(own) && view->is_stalled && p.has_absent) {
        d.step = GENERATION_HOLD;
    }
    return d;
}
