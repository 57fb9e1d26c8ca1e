/* server/cluster/generation_rule.c - compares the reports of a node and its members. */
#include "server/cluster/generation_rule.h"

bool generation_report_is_held(const struct generation_report *report)
{
    return report->state >= GENERATION_COPIED && report->state <= GENERATION_RESCUED;
}

static bool has_member(const struct generation_report *report,
                       struct generation_member m)
{
    for (uint32_t i = 0; i < report->members_count; i++) {
        if (report->members[i].node == m.node) {
            return report->members[i].incarnation == m.incarnation;
        }
    }
    return false;
}

/* Returns true if `other` comes from a member of `own`. */
static bool is_member(const struct generation_report *own,
                      const struct generation_report *other)
{
    return has_member(own, (struct generation_member){other->node, other->incarnation});
}

/* Counts the other members of `own`, without those that have left a newer map. */
static uint32_t remaining_count(const struct generation_report *own,
                                const struct generation_report *other)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < own->members_count; i++) {
        count += own->members[i].node != own->node &&
                 (other->epoch <= own->epoch || has_member(other, own->members[i]));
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
    return generation_report_is_held(own)
               ? generation_report_is_held(other)
               : other->state == GENERATION_RUNNING &&
                     other->generation.id == own->generation.id;
}

static struct generation_decision decided(enum generation_step step,
                                          const struct generation_report *report)
{
    return (struct generation_decision){step, (uint32_t)report->node, report};
}

/* Returns the report of the node's i-th member, which may be its own, or NULL. */
static const struct generation_report *member_at(const struct generation_view *view,
                                                 uint32_t i)
{
    const struct generation_report *own = view->own;

    for (uint32_t k = 0; k < view->count; k++) {
        if (view->others[k]->node == own->members[i].node &&
            view->others[k]->incarnation == own->members[i].incarnation) {
            return view->others[k];
        }
    }
    return own->members[i].node == own->node ? own : NULL;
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
        const struct generation_report *r = member_at(view, i);

        if (r != NULL && generation_report_is_held(r) &&
            r->generation.id == view->own->generation.id) {
            out->reports[out->count++] = r;
            out->is_trusted |= r->is_trusted != 0;
            out->is_declared |= r->state == GENERATION_RESTORED;
            out->is_rescued |= r->state == GENERATION_RESCUED;
        }
    }
}

static const struct generation_log *log_find(const struct generation_report *report,
                                             uint32_t group)
{
    return group < report->logs_count && report->logs[group].last.index > 0
               ? &report->logs[group]
               : NULL;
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
        if (log_find(f->reports[i], group) != NULL) {
            if (f->reports[i]->shape == shape || f->reports[i]->members_count == 0) {
                return NULL;
            }
            found = f->reports[i];
        }
    }
    return found;
}

static struct generation_decision founding_decide(const struct generation_report *own,
                                                  const struct founders *f)
{
    const struct generation_report *first = f->reports[0];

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
    return decided(GENERATION_FOUND, own);
}

static struct generation_start start_choose(const struct founders *f, uint32_t group)
{
    struct generation_start start = {0};

    for (uint32_t i = 0; i < f->count; i++) {
        const struct generation_log *log = log_find(f->reports[i], group);
        bool votes;

        if (log == NULL || raft_pos_is_newer(start.last, log->last)) {
            continue;
        }
        votes = (log->flags & GENERATION_LOG_VOTES) != 0;
        if (votes || raft_pos_is_newer(log->last, start.last)) {
            start = (struct generation_start){log->last, f->reports[i]->node, !votes};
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
        out->starts[group] = start_choose(&f, group);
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
 * first leader replaces uncommitted entries of the terms that it knows. */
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

        if (log != NULL && start.index > 0 &&
            (log->last.term > start.term || log->commit > start.index)) {
            return false;
        }
    }
    return true;
}

/* Counts the other members that run `g`, or only those that have also founded it. */
static uint32_t running_count(const struct generation_view *view,
                              const struct generation *g, bool of_founders)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_report *r = view->others[i];

        count += r->state == GENERATION_RUNNING && r->generation.id == g->id &&
                 is_member(view->own, r) &&
                 (!of_founders || founder_find(g, r->node) != NULL);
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
        return GENERATION_ENTER;
    }
    /* The plan has changed the map and the logs, so they cannot be compared. */
    if (self != NULL && !is_same && g->parent == own->generation.id &&
        own->state == GENERATION_RESCUED && other->state == GENERATION_RESCUED) {
        return GENERATION_ADVANCE;
    }
    if (!is_continued(own, other)) {
        return has_majority || (g->number >= own->generation.number &&
                                running_count(view, g, true) > g->founders_count / 2)
                   ? GENERATION_ABANDON
                   : GENERATION_STAY;
    }
    if (!generation_report_is_held(own)) {
        return is_same ? GENERATION_STAY : GENERATION_ENTER;
    }
    if (other->state != GENERATION_RUNNING) {
        return is_same ? GENERATION_STAY : GENERATION_ADVANCE;
    }
    /* No generation waits for a reader, which may know the address of only one node. */
    is_eager = is_eager || (!is_same && !is_member(own, own));
    return is_eager || has_majority || running >= remaining_count(own, other)
               ? GENERATION_ENTER
               : GENERATION_STAY;
}

struct generation_decision generation_decide(const struct generation_view *view)
{
    const struct generation_report *own = view->own;
    bool is_held = generation_report_is_held(own), is_enough, is_eager;
    struct founders f;

    founders_get(view, &f);
    is_enough = view->has_waited && f.is_trusted && f.count > own->members_count / 2;
    /* One running member then shows that the cluster as a whole was not restored. */
    is_eager = own->state == GENERATION_COPIED || own->members_count == 0 ||
               (view->has_waited && own->is_trusted != 0 && !is_enough);
    /* Other generations come first, because they may have abandoned this one. */
    for (uint32_t i = 0; i < 2 * view->count; i++) {
        bool wants_same = i >= view->count;
        const struct generation_report *r =
            view->others[wants_same ? i - view->count : i];
        bool is_same = r->generation.id == own->generation.id;
        enum generation_step step;

        if (is_same != wants_same ||
            !(is_eager ? generation_has_say(own, r) : is_member(own, r)) ||
            r->state == GENERATION_BLANK) {
            continue;
        }
        if (r->state == GENERATION_UNSUPPORTED) {
            step = is_held ? GENERATION_ENTER : GENERATION_STAY;
            r = own;
        } else {
            step = member_decide(view, r, is_eager);
        }
        if (step != GENERATION_STAY) {
            return decided(step, r);
        }
    }
    for (uint32_t i = 0; is_held && !is_enough && i < own->members_count; i++) {
        const struct generation_report *r = member_at(view, i);

        if (r == NULL || f.count == 0) {
            return (struct generation_decision){GENERATION_MISSING,
                                                (uint32_t)own->members[i].node, NULL};
        }
        if (r->state == GENERATION_RUNNING) {
            return decided(GENERATION_UNMARKED, r);
        }
        if (r->state != GENERATION_BLANK && r->generation.id != own->generation.id) {
            return decided(GENERATION_MISMATCH, r);
        }
    }
    return is_held && f.count > 0 ? founding_decide(own, &f)
                                  : decided(GENERATION_STAY, own);
}
