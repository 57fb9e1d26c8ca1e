/* server/recovery/generation_presence.c - counts the members and the voters that are
 * present, absent or intact (generation_rule.h). */
#include "server/recovery/generation_rule_internal.h"

bool generation_member_is_absent(const struct generation_view *view,
                                 struct generation_member m)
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
        return r->state == GENERATION_RUNNING && r->is_suspected == 0 &&
               r->generation.id == own->generation.id;
    }
    /* Only a held node gets reports, and only from its members. Any other node that is
     * a copy must call by itself. */
    return !generation_member_is_absent(view, m) &&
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
        if (!generation_member_is_absent(view, m)) {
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

struct presence generation_presence_of(const struct generation_view *view)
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

        if (!generation_member_is_absent(view, m)) {
            present++;
            p.has_unheard |= has_member(own, m) && r == NULL;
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
    struct presence p = generation_presence_of(view);

    if (p.has_absent) {
        *out_node = p.absent_node;
    }
    return p.has_absent;
}

bool generation_is_needed(const struct generation_view *view)
{
    return generation_presence_of(view).is_needed;
}

bool generation_is_only_outdated(const struct generation_view *view)
{
    return generation_presence_of(view).only_outdated;
}
