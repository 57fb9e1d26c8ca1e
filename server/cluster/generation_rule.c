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

/* Returns the others' reports for i below view->count, and then the node's own. */
static const struct generation_report *report_at(const struct generation_view *view,
                                                 uint32_t i)
{
    return i < view->count ? view->others[i] : view->own;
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

/* ---- logs ---- */

static const struct generation_log *log_find(const struct generation_report *report,
                                             uint32_t group)
{
    if (group >= report->logs_count || report->logs[group].last.index == 0) {
        return NULL;
    }
    return &report->logs[group];
}

bool generation_contradicts(const struct generation_log *log,
                            const struct generation_start *start)
{
    return raft_pos_is_newer(log->last, start->last) ||
           log->commit > start->last.index ||
           (!raft_pos_is_newer(start->last, log->last) &&
            (start->node & GENERATION_HASH) != 0 &&
            ((start->node ^ log->flags) & GENERATION_HASH) != 0);
}

static bool is_founder(const struct generation_report *own,
                       const struct generation_report *r)
{
    return generation_report_is_held(r) && r->generation.id == own->generation.id &&
           is_member(own, r);
}

/* A stored commit index lags. A last entry is also committed if another founder knows
 * that, or if most voters have stored it in its own term. */
static bool is_last_committed(const struct generation_view *view,
                              const struct generation_report *of, uint32_t group)
{
    const uint64_t needed = GENERATION_LOG_VOTES | GENERATION_LOG_IN_TERM;
    int count = 0, voters = __builtin_popcountll(of->details[group].voters);

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_log *log = log_find(view->others[i], group);

        if (log == NULL || !is_founder(view->own, view->others[i]) ||
            ((log->flags ^ of->logs[group].flags) & GENERATION_HASH) != 0) {
            continue;
        }
        if (log->commit == of->logs[group].last.index) {
            return true;
        }
        if ((log->flags & needed) == needed) {
            count++;
        }
    }
    return voters > 0 && count > voters / 2;
}

/* What is true of most founders with a copy of a group, for this node's log. */
struct comparison {
    bool lacks;       /* It lacks an entry that they have committed. */
    bool contradicts; /* It has committed another entry in its place. */
    bool is_unproved; /* It is not known to have their last entry. */
};

static struct comparison log_compare(const struct generation_view *view, uint32_t group,
                                     generation_match_fn *match, void *ctx)
{
    const struct generation_log *own = log_find(view->own, group);
    uint32_t copies = 1, lacks = 0, contradicts = 0, unproved = 0;

    for (uint32_t i = 0; own != NULL && i < view->count; i++) {
        const struct generation_report *r = view->others[i];
        const struct generation_log *log = log_find(r, group);
        const struct generation_detail *d = &r->details[group];
        enum generation_match commit, last;

        if (log == NULL || !is_founder(view->own, r)) {
            continue;
        }
        copies++;
        if (group >= r->details_count) {
            continue; /* Its report lacks the hash of the committed entry. */
        }
        commit = match(ctx, group,
                       (struct raft_base){
                           {.index = log->commit}, d->commit_hash, d->commit_time_ms});
        last = match(ctx, group,
                     (struct raft_base){log->last, log->flags & GENERATION_HASH, 0});
        if (commit >= GENERATION_MATCH_BEYOND) {
            lacks++;
        }
        if ((commit == GENERATION_MATCH_DIFFERS && log->commit <= own->commit) ||
            (last == GENERATION_MATCH_DIFFERS && log->last.index <= own->commit &&
             is_last_committed(view, r, group))) {
            contradicts++;
        }
        /* A newer map reaches all nodes, so the log of `meta` must have it. */
        if (last != GENERATION_MATCH_SAME &&
            (group != 0 || r->epoch >= view->own->epoch)) {
            unproved++;
        }
    }
    return (struct comparison){lacks > copies / 2, contradicts > copies / 2,
                               unproved > copies / 2};
}

bool generation_outvote(const struct generation_view *view, generation_match_fn *match,
                        void *ctx, struct generation_log *io_logs)
{
    uint64_t count =
        view->own->state == GENERATION_RESTORED ? view->own->logs_count : 0;
    bool is_apart = false, is_changed = false;

    for (uint32_t id = 0; id < count && !is_apart; id++) {
        is_apart = log_compare(view, id, match, ctx).contradicts;
    }
    for (uint32_t id = 0; id < count; id++) {
        struct comparison c = log_compare(view, id, match, ctx);

        if ((c.lacks || (is_apart && c.is_unproved)) !=
            ((io_logs[id].flags & GENERATION_LOG_OUTVOTED) != 0)) {
            io_logs[id].flags ^= GENERATION_LOG_OUTVOTED;
            is_changed = true;
        }
    }
    return is_changed;
}

/* ---- who is present ---- */

static bool reaches(const struct generation_report *r, struct generation_member m)
{
    for (uint32_t i = 0; i < r->members_count; i++) {
        if (r->members[i].node == m.node) {
            return r->members[i].incarnation == m.incarnation &&
                   (r->reached >> i & 1) != 0;
        }
    }
    return false;
}

static bool is_absent(const struct generation_view *view, struct generation_member m)
{
    bool is_reached = generation_report_find(view, m) != NULL;

    for (uint32_t i = 0; !is_reached && i <= view->count; i++) {
        is_reached = reaches(report_at(view, i), m);
    }
    return !is_reached;
}

/* Returns true if the member serves, and has all that it has acknowledged. */
static bool is_intact(const struct generation_view *view, struct generation_member m)
{
    const struct generation_report *own = view->own;
    const struct generation_report *r = generation_report_find(view, m);

    if (r != NULL) {
        return (r->state == GENERATION_RUNNING || r->state == GENERATION_UNSUPPORTED) &&
               r->is_suspected == 0 && r->generation.id == own->generation.id;
    }
    /* Only a held node gets reports, and only from its members. Any other node that is
     * a copy must call by itself. */
    return !is_absent(view, m) &&
           !(generation_report_is_held(own) && has_member(own, m));
}

/* What is true of the voters of at least one group, or of one half of its joint
 * configuration. */
struct voters {
    bool has_absent;
    bool has_outdated;  /* A copy that predates the voters counts like an absent one. */
    bool lacks_present; /* More than half are absent. */
    bool is_half;       /* Exactly half are absent. */
    bool lacks_intact;  /* The intact ones are no majority. */
};

/* Returns the report with the newest map of the node's generation. */
static const struct generation_report *newest_map_find(
    const struct generation_view *view)
{
    const struct generation_report *own = view->own, *newest = own;

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_report *r = view->others[i];

        if (r->generation.id == own->generation.id && r->epoch > newest->epoch &&
            generation_has_say(own, r)) {
            newest = r;
        }
    }
    return newest;
}

/* Adds `count` voters, of which `bits` are members of `of`. The others are absent, and
 * so is a disk that has left a newer map, because the generation would reject it. */
static void voters_add(const struct generation_view *view,
                       const struct generation_report *of, uint64_t bits,
                       uint64_t count, struct voters *io)
{
    const struct generation_report *mapped = newest_map_find(view);
    uint64_t named = 0, present = 0, intact = 0;

    for (uint32_t i = 0; i < of->members_count; i++) {
        struct generation_member m = of->members[i];

        if ((bits >> i & 1) == 0) {
            continue;
        }
        named++;
        if (mapped->epoch > of->epoch && !has_member(mapped, m)) {
            continue;
        }
        if (!is_absent(view, m)) {
            present++;
        }
        if (is_intact(view, m)) {
            intact++;
        }
    }
    count = KV_MAX(count, named); /* Older releases report no count. */
    io->has_absent |= present < count;
    io->lacks_present |= 2 * present < count;
    io->is_half |= count > 0 && 2 * present == count;
    io->lacks_intact |= count > 0 && intact <= count / 2;
}

/* An open replica with an empty log knows the voters that its group began with. */
static bool knows_voters(const struct generation_report *r, uint32_t group)
{
    return group < r->details_count && r->details[group].voters != 0;
}

static bool names_voters(const struct generation_report *r, uint32_t group)
{
    return knows_voters(r, group) && log_find(r, group) != NULL;
}

/* Counts the voters that the log of `r` gives the group. */
static struct voters voters_of(const struct generation_view *view,
                               const struct generation_report *r, uint32_t group)
{
    struct generation_config c = {0};
    struct voters v = {0};

    if (group < r->configs_count) {
        c = r->configs[group];
    }
    voters_add(view, r, r->details[group].voters, c.voters_count, &v);
    voters_add(view, r, c.voters_old, c.voters_old_count, &v);
    return v;
}

static bool is_voter(const struct generation_report *of, uint32_t group,
                     struct generation_member m)
{
    for (uint32_t i = 0; i < of->members_count; i++) {
        if (of->members[i].node == m.node) {
            return of->members[i].incarnation == m.incarnation &&
                   (of->details[group].voters >> i & 1) != 0;
        }
    }
    return false;
}

static bool have_same_voters(const struct generation_report *a,
                             const struct generation_report *b, uint32_t group)
{
    for (uint32_t i = 0; i < a->members_count; i++) {
        if ((a->details[group].voters >> i & 1) != 0 &&
            !is_voter(b, group, a->members[i])) {
            return false;
        }
    }
    return __builtin_popcountll(a->details[group].voters) ==
           __builtin_popcountll(b->details[group].voters);
}

/* Returns true if a voter in the copy's log has a log with other voters. */
static bool hears_of_change(const struct generation_view *view,
                            const struct generation_report *copy, uint32_t group)
{
    for (uint32_t i = 0; i <= view->count; i++) {
        const struct generation_report *r = report_at(view, i);

        if (is_voter(copy, group,
                     (struct generation_member){r->node, r->incarnation}) &&
            names_voters(r, group) && !have_same_voters(r, copy, group)) {
            return true;
        }
    }
    return false;
}

/* Accounts for the copies that predate a change of the voters in the log of `newest`.
 * raft/rollback.h asks only the voters that a copy knows of. */
static void outdated_copies_add(const struct generation_view *view,
                                const struct generation_report *newest, uint32_t group,
                                struct voters *io)
{
    for (uint32_t i = 0; i <= view->count; i++) {
        const struct generation_report *r = report_at(view, i);
        struct generation_member m = {r->node, r->incarnation};

        if (r->is_suspected == 0 || r->logs_count == 0) {
            continue;
        }
        if (!knows_voters(r, group)) {
            /* It votes with a replica that it has forgotten, and needs a leader. */
            io->has_outdated |= io->lacks_intact && is_voter(newest, group, m);
        } else if (!have_same_voters(r, newest, group)) {
            struct voters old = voters_of(view, r, group);

            /* Its old voters could elect a leader that lacks the later writes. */
            if (old.lacks_intact && !old.has_absent &&
                !hears_of_change(view, r, group)) {
                io->lacks_intact = true;
            }
            io->has_outdated |= io->lacks_intact;
        }
    }
}

/* Returns the report with the group's newest log among those that name its voters. */
static const struct generation_report *newest_log_find(
    const struct generation_view *view, uint32_t group)
{
    const struct generation_report *newest = NULL;

    for (uint32_t i = 0; i <= view->count; i++) {
        const struct generation_report *r = report_at(view, i);

        if (!names_voters(r, group)) {
            continue;
        }
        /* Of equal logs, that with the newer map names more of the present disks. */
        if (newest == NULL ||
            raft_pos_is_newer(r->logs[group].last, newest->logs[group].last) ||
            (!raft_pos_is_newer(newest->logs[group].last, r->logs[group].last) &&
             r->epoch > newest->epoch)) {
            newest = r;
        }
    }
    return newest;
}

/* Returns true if a node with this map has the group. Otherwise the group may have been
 * retired, or have moved to other nodes, since the copies. */
static bool is_current(const struct generation_view *view, uint64_t shape,
                       uint32_t group)
{
    for (uint32_t i = 0; i <= view->count; i++) {
        const struct generation_report *r = report_at(view, i);
        const struct generation_log *log = log_find(r, group);

        if (r->shape != shape) {
            continue;
        }
        /* A held node also reports the log of a retired group until it is deleted. */
        if (r->logs_count == 0 ||
            (log != NULL && (!generation_report_is_held(r) ||
                             (log->flags & GENERATION_LOG_MAPPED) != 0))) {
            return true;
        }
    }
    return false;
}

/* Counts the voters of each group by its newest log. `mapped` has the newest map. */
static struct voters voters_count(const struct generation_view *view,
                                  const struct generation_report *mapped)
{
    struct voters all = {0};
    uint64_t groups = 0;

    /* A running node lists only its own groups. */
    for (uint32_t i = 0; i <= view->count; i++) {
        groups = KV_MAX(groups, report_at(view, i)->logs_count);
    }
    for (uint32_t id = 0; id < groups; id++) {
        const struct generation_report *r = newest_log_find(view, id);
        struct voters v;

        if (r == NULL) {
            continue;
        }
        v = voters_of(view, r, id);
        /* A data group can wait for its voters, but only `meta` can admit them. */
        v.lacks_present |= id == 0 && v.is_half;
        outdated_copies_add(view, r, id, &v);
        /* Even an outdated log's voters may have writes that no present node has. */
        all.lacks_present |= v.lacks_present && id < mapped->logs_count;
        if (is_current(view, mapped->shape, id)) {
            all.has_absent |= v.has_absent;
            all.has_outdated |= v.has_outdated;
            all.lacks_present |= v.lacks_present;
            all.lacks_intact |= v.lacks_intact;
        }
    }
    if (newest_log_find(view, 0) == NULL) { /* In the oldest maps, all members vote. */
        voters_add(view, mapped, UINT64_MAX, 0, &all);
    }
    return all;
}

/* By the newest map of the node's generation, and by each group's newest log. */
struct presence {
    bool has_absent;      /* A member is absent, or a voter that is no member. */
    uint32_t absent_node; /* The first absent member, or 0. */
    bool only_outdated;   /* All are present, but a copy counts like an absent one. */
    bool has_unheard;     /* A present member of this node cannot report to it. */
    bool lacks_intact;    /* A group is not known to have an intact majority. */
    bool has_quorum;      /* The present nodes suffice for a generation. */
    bool is_needed;       /* As generation_is_needed(). */
    bool is_called;
    bool is_awaited; /* A caller has this node's report, and still calls. */
};

static struct presence presence_of(const struct generation_view *view)
{
    const struct generation_report *own = view->own, *newest = newest_map_find(view);
    struct presence p = {0};
    uint32_t present = 0;
    struct voters voters;

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_report *r = view->others[i];

        if (r->generation.id == own->generation.id && generation_has_say(own, r) &&
            r->is_calling != 0 && is_member(own, own)) {
            p.is_called = true;
            p.is_awaited |=
                reaches(r, (struct generation_member){own->node, own->incarnation});
        }
    }
    for (uint32_t i = 0; i < newest->members_count; i++) {
        struct generation_member m = newest->members[i];
        const struct generation_report *r = generation_report_find(view, m);

        if (!is_absent(view, m)) {
            present++;
            p.has_unheard |=
                has_member(own, m) && (r == NULL || r->state == GENERATION_UNSUPPORTED);
        } else if (p.absent_node == 0) {
            p.absent_node = (uint32_t)m.node;
        }
    }
    voters = voters_count(view, newest);
    /* A member that votes nowhere counts too: the logs may predate its promotion. */
    p.has_absent = present < newest->members_count || voters.has_absent;
    p.only_outdated = !p.has_absent && voters.has_outdated;
    p.has_absent = p.has_absent || p.only_outdated;
    p.lacks_intact = voters.lacks_intact;
    p.is_needed = p.has_absent && p.lacks_intact;
    p.has_quorum =
        present > newest->members_count / 2 && !(p.has_absent && voters.lacks_present);
    return p;
}

bool generation_absent_find(const struct generation_view *view, uint32_t *out_node)
{
    struct presence p = presence_of(view);

    if (p.has_absent) {
        *out_node = p.absent_node;
    }
    return p.has_absent;
}

bool generation_is_needed(const struct generation_view *view)
{
    return presence_of(view).is_needed;
}

bool generation_is_only_outdated(const struct generation_view *view)
{
    return presence_of(view).only_outdated;
}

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
    p = presence_of(view);
    return view->has_waited && p.is_needed && p.has_quorum && !p.has_unheard;
}

/* ---- founding a generation ---- */

struct founders {
    uint32_t count;
    const struct generation_report *reports[KV_NODES_MAX];
    bool is_trusted, is_declared, is_rescued, has_short; /* True of at least one. */
};

static void founders_get(const struct generation_view *view, struct founders *out)
{
    *out = (struct founders){0};
    for (uint32_t i = 0; i < view->own->members_count; i++) {
        const struct generation_report *r =
            generation_report_find(view, view->own->members[i]);

        if (r != NULL && is_founder(view->own, r)) {
            out->has_short |= r->is_extended == 0;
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
    for (uint32_t i = 0; f->is_declared && !f->has_short && i < f->count * f->count;
         i++) {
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
            if (!f->has_short) {
                start.node |= log->flags & GENERATION_HASH;
            }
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
        if (r->state == GENERATION_UNSUPPORTED) {
            if (generation_report_is_held(own) && !leaves_own) {
                return decided(GENERATION_ENTER, own);
            }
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
        enum generation_step step =
            is_absent(view, m) ? absent_decide(view, p, f) : GENERATION_HIDDEN;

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
        } else if (r->state == GENERATION_UNSUPPORTED) {
            d = decided(GENERATION_TOO_OLD, r);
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
    struct presence p = presence_of(view);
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
