/* tests/server/recovery/test_generation_voters_model.c - a model of absent voters.
 *
 * test_generation_model.c compares histories, in one group in which all members vote.
 * This model has five nodes, `meta`, and a data group with three voters. A lost disk
 * may still vote, although the map no longer names it.
 *
 * Each group has acknowledged one write; that of `meta` is the present map. A node has
 * both writes, lags, is absent, or is a copy that has forgotten them. The model follows
 * every order of the nodes' decisions, each on any subset of the reports, and of
 * elections and membership changes. At any time one node may be lost or may return.
 *
 * It restates raft/rollback.h: a copy votes in a group after it has met all voters.
 * Tier: long */
#include "server/recovery/generation_rule.h"
#include "tests/lib/fault_sample.h"
#include "tests/server/model_search.h"

enum {
    NODES = 5,
    ALL = (1 << NODES) - 1,
    LOST_DISK = 1 << NODES, /* In a set of voters, where bit i is node i + 1. */
    LOST_INCARNATION = 99,
    GROUPS = 2,
    ALL_GROUPS = (1 << GROUPS) - 1,
    GENERATIONS = 3,
    ABSENT = GENERATION_BLANK + 1,
    ABANDONED,
    COPIES_MAX = 2,
    PAIRS_STRIDE = 13, /* Of the starts with two copies. All of them take minutes. */
    ROUNDS_MAX = 20,
};

/* A log is a set of these entries, and the larger number is the newer log. */
enum {
    WRITE = 1,
    CHANGE = 2, /* The end of the membership change. */
};

enum bug {
    BUG_NONE,
    /* A trusted copy votes at once if most members are intact, as in 0.6.0. */
    BUG_SHORTCUT,
    BUG_SHORTCUT_UNSEEN, /* The same, if only lost writes count as a violation. */
    BUG_NAMED_ONLY,      /* Reports omit the voters that the map does not name. */
    BUG_NO_JOINT,        /* Reports omit the old half of a joint configuration. */
    BUG_NO_STALL,        /* A running copy does not notice that the quorum is lost. */
    BUG_ALWAYS_CALLS,    /* A trusted copy calls whenever a voter is absent. */
    BUG_NO_FLOOR,
    BUGS_COUNT,
};

static const char LOST[] = "a leader lacks a write that a present, intact node has";
static const char VOTES[] = "a copy votes in its generation while a voter is absent";
static const char NEEDLESS[] = "a generation begins although intact quorums serve";
static const char STUCK[] = "a group does not serve, or its membership change waits";
static const char SUSPECTED[] = "a copy does not vote although no voter is absent";

struct config {
    uint8_t voters, voters_old;
};

static const struct layout {
    uint8_t lost_node; /* The lost disk's node in the previous map, or 0. */
    struct config before[GROUPS], after[GROUPS];
} layouts[] = {
    {0, {{ALL, 0}, {0x07, 0}}, {{ALL, 0}, {0x07, 0}}},
    /* The data group moves. */
    {0, {{ALL, 0}, {0x19, 0x07}}, {{ALL, 0}, {0x19, 0}}},
    /* Node 3 replaces its lost disk, as a learner and then in joint consensus. */
    {3, {{LOST_DISK | 0x1b, 0}, {LOST_DISK | 0x03, 0}}, {{ALL, 0}, {0x07, 0}}},
    {3, {{ALL, 0}, {0x07, LOST_DISK | 0x03}}, {{ALL, 0}, {0x07, 0}}},
    /* Node 6 was removed. */
    {6, {{LOST_DISK | 0x0f, 0}, {LOST_DISK | 0x03, 0}}, {{ALL, 0}, {0x07, 0}}},
};

struct model_node {
    uint8_t state, generation, logs[GROUPS];
    uint8_t suspects; /* A bit for each group in which it may not vote. */
    uint8_t is_trusted, is_calling;
    uint8_t is_copy; /* Until it has met all voters, or has left the generation. */
};

struct model_generation {
    uint8_t parent, number, epoch, founders, starts[GROUPS], unused[2];
};

struct world {
    struct model_node nodes[NODES];
    struct model_generation generations[GENERATIONS];
    uint8_t layout, generations_count;
    uint8_t witnesses;  /* The nodes with both writes that have always been present. */
    uint8_t has_event;  /* A node was lost or has returned. */
    uint8_t was_needed; /* At some time, a group had no quorum of intact voters. */
    uint8_t is_divided; /* A present node has missed the founding of a generation. */
    uint8_t unused[2];
};

struct model {
    struct search search;
    enum bug bug;
    struct generation_report reports[NODES];
    struct generation founded;
};

/* ---- sets of nodes ---- */

static bool has(uint32_t set, uint32_t i)
{
    return (set >> i & 1) != 0;
}

static uint32_t size_of(uint32_t set)
{
    return (uint32_t)__builtin_popcount(set);
}

static bool is_quorum(struct config c, uint32_t set)
{
    return size_of(set & c.voters) > size_of(c.voters) / 2 &&
           (c.voters_old == 0 ||
            size_of(set & c.voters_old) > size_of(c.voters_old) / 2);
}

static struct config config_of(const struct world *w, uint32_t group, uint8_t log)
{
    const struct layout *l = &layouts[w->layout];

    return (log & CHANGE) != 0 ? l->after[group] : l->before[group];
}

static uint32_t voters_of(struct config c)
{
    return c.voters | c.voters_old;
}

static bool has_replica(const struct world *w, uint32_t i, uint32_t group)
{
    return has(voters_of(config_of(w, group, 0)) | config_of(w, group, CHANGE).voters,
               i);
}

static uint32_t present_of(const struct world *w)
{
    uint32_t set = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        set |= (uint32_t)(w->nodes[i].state < ABSENT) << i;
    }
    return set;
}

static uint32_t running_of(const struct world *w, uint8_t generation)
{
    uint32_t set = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        set |= (uint32_t)(w->nodes[i].state == GENERATION_RUNNING &&
                          w->nodes[i].generation == generation)
               << i;
    }
    return set;
}

/* Returns the nodes that suspect a rollback in one of the groups. */
static uint32_t suspected_of(const struct world *w, uint32_t groups)
{
    uint32_t set = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        set |= (uint32_t)((w->nodes[i].suspects & groups) != 0) << i;
    }
    return set;
}

static uint8_t newest_log(const struct world *w, uint32_t group, uint32_t set)
{
    uint8_t log = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        log = has(set, i) ? KV_MAX(log, w->nodes[i].logs[group]) : log;
    }
    return log;
}

static struct config present_config(const struct world *w, uint32_t group)
{
    return config_of(w, group, newest_log(w, group, present_of(w)));
}

static bool has_all_quorums(const struct world *w, uint32_t set)
{
    return is_quorum(present_config(w, 0), set) && is_quorum(present_config(w, 1), set);
}

/* ---- reports ---- */

static bool has_previous_map(const struct world *w, uint32_t i)
{
    uint8_t lost_node = layouts[w->layout].lost_node;

    return lost_node != 0 && lost_node != i + 1 && w->nodes[i].is_copy &&
           w->nodes[i].logs[0] == 0;
}

/* Turns a set of disks into bits of the members of node i's map. */
static uint32_t named_of(const struct world *w, uint32_t i, uint32_t disks)
{
    uint32_t slot;

    if (!has_previous_map(w, i)) {
        return disks & ALL;
    }
    slot = 1u << (layouts[w->layout].lost_node - 1);
    return (disks & ALL & ~slot) | ((disks & LOST_DISK) != 0 ? slot : 0);
}

static void generation_fill(const struct world *w, uint8_t id, struct generation *out)
{
    const struct model_generation *g = &w->generations[id];

    out->id = id;
    out->parent = g->parent;
    out->number = g->number;
    out->epoch = g->epoch;
    out->starts_count = id != 0 ? GROUPS : 0;
    for (uint32_t group = 0; group < GROUPS; group++) {
        out->starts[group].last = (struct raft_pos){g->starts[group] + 1u, 1};
    }
    out->founders_count = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        if (has(g->founders, i)) {
            out->founders[out->founders_count++].node = i + 1;
        }
    }
}

static void log_fill(struct model *m, const struct world *w, uint32_t i, uint32_t group)
{
    struct generation_report *r = &m->reports[i];
    uint8_t log = w->nodes[i].logs[group];
    struct config c = config_of(w, group, log);

    r->logs[group] = (struct generation_log){.flags = GENERATION_LOG_MAPPED};
    if (!has_replica(w, i, group)) {
        return;
    }
    r->logs[group].last = (struct raft_pos){log + 1u, 1};
    r->logs[group].commit = log + 1u;
    r->logs[group].flags |= has(voters_of(c), i) ? GENERATION_LOG_VOTES : 0;
    if (m->bug == BUG_NAMED_ONLY) {
        c = (struct config){c.voters & ALL, c.voters_old & ALL};
    } else if (m->bug == BUG_NO_JOINT) {
        c.voters_old = 0;
    }
    r->details[group].voters = named_of(w, i, c.voters);
    r->configs[group] = (struct generation_config){
        size_of(c.voters), named_of(w, i, c.voters_old), size_of(c.voters_old)};
}

static void reports_fill(struct model *m, const struct world *w)
{
    for (uint32_t i = 0; i < NODES; i++) {
        const struct model_node *n = &w->nodes[i];
        struct generation_report *r = &m->reports[i];
        uint8_t lost_node = has_previous_map(w, i) ? layouts[w->layout].lost_node : 0;

        r->node = r->incarnation = i + 1;
        r->state = n->state;
        r->is_extended = r->has_configs = 1;
        r->is_trusted = n->is_trusted;
        r->is_suspected = n->suspects != 0;
        r->is_calling = n->is_calling;
        r->epoch = r->shape = lost_node != 0 ? 1 : 2;
        r->members_count = KV_MAX(lost_node, (uint8_t)NODES);
        for (uint64_t id = 1; id <= r->members_count; id++) {
            r->members[id - 1] =
                (struct generation_member){id, id == lost_node ? LOST_INCARNATION : id};
        }
        /* A running node reports no group after its last replica. */
        r->logs_count = GROUPS;
        if (n->state == GENERATION_RUNNING && !has_replica(w, i, GROUPS - 1)) {
            r->logs_count--;
        }
        r->details_count = r->configs_count = r->logs_count;
        for (uint32_t group = 0; group < GROUPS; group++) {
            log_fill(m, w, i, group);
        }
        generation_fill(w, n->generation, &r->generation);
    }
}

/* ---- Raft ---- */

static void votes_check(struct model *m, const struct world *w)
{
    for (uint32_t i = 0; i < NODES * GROUPS && m->bug != BUG_SHORTCUT_UNSEEN; i++) {
        const struct model_node *n = &w->nodes[i / GROUPS];
        uint32_t group = i % GROUPS, voters = voters_of(present_config(w, group));

        /* The copy may have met a voter that has left since. */
        search_require(&m->search,
                       w->has_event || w->is_divided || !n->is_copy ||
                           has(n->suspects, group) || !has(voters, i / GROUPS) ||
                           (voters & ~present_of(w)) == 0,
                       VOTES);
    }
}

/* Returns true if node i can be elected. */
static bool can_lead(const struct model *m, const struct world *w, uint32_t i,
                     uint32_t group)
{
    const struct model_node *n = &w->nodes[i];
    const struct model_generation *g = &w->generations[n->generation];
    uint32_t voters = running_of(w, n->generation) & ~suspected_of(w, 1u << group);
    uint8_t log = n->logs[group];

    if (!has(voters, i) || !has_replica(w, i, group) ||
        (log < g->starts[group] && m->bug != BUG_NO_FLOOR)) {
        return false;
    }
    /* A learner leads only to pass on the log that its generation has chosen. */
    if (!has(voters_of(config_of(w, group, log)), i) && n->generation == 0) {
        return false;
    }
    for (uint32_t k = 0; k < NODES; k++) {
        voters &= ~((uint32_t)(w->nodes[k].logs[group] > log) << k);
    }
    return is_quorum(config_of(w, group, log), voters);
}

static bool has_leader(const struct model *m, const struct world *w, uint32_t group,
                       uint8_t generation)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (w->nodes[i].generation == generation && can_lead(m, w, i, group)) {
            return true;
        }
    }
    return false;
}

static void log_copy(struct world *w, uint32_t group, uint32_t set, uint8_t log)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (has(set, i) && has_replica(w, i, group)) {
            w->nodes[i].logs[group] = log;
        }
    }
}

/* As reconcile.c: each new voter must run, and a quorum must be able to vote. */
static bool can_change(const struct world *w, uint32_t group, uint32_t running)
{
    struct config before = config_of(w, group, 0), after = config_of(w, group, CHANGE);

    return memcmp(&before, &after, sizeof before) != 0 &&
           is_quorum(after, running & ~suspected_of(w, 1u << group)) &&
           (after.voters & ~voters_of(before) & ~running) == 0;
}

/* Node i is elected and sends its log. If all have it, it changes the voters. */
static void lead(struct model *m, struct world *w, uint32_t i, uint32_t group)
{
    uint32_t running = running_of(w, w->nodes[i].generation);
    uint8_t log = w->nodes[i].logs[group];
    struct world before = *w;

    if (!can_lead(m, w, i, group)) {
        return;
    }
    votes_check(m, w);
    for (uint32_t k = 0; k < NODES; k++) {
        search_require(&m->search,
                       (log & WRITE) != 0 || !has(w->witnesses, k) ||
                           !has_replica(w, k, group),
                       LOST);
    }
    log_copy(w, group, running, log);
    if (memcmp(w, &before, sizeof before) == 0 && can_change(w, group, running)) {
        log_copy(w, group, running, log | CHANGE);
    }
}

/* A copy that has met all voters gets their newest log, and then votes. */
static void recover(struct world *w, uint32_t i, uint32_t group)
{
    struct model_node *n = &w->nodes[i];
    uint32_t running = running_of(w, n->generation);
    uint32_t voters = voters_of(config_of(w, group, n->logs[group]));
    uint8_t log = newest_log(w, group, voters | 1u << i);

    voters |= voters_of(config_of(w, group, log));
    if (has(running, i) && has(n->suspects, group) && (voters & ~running) == 0) {
        n->logs[group] = log;
        n->suspects &= (uint8_t) ~(1u << group);
        n->is_copy = n->suspects != 0;
        n->is_trusted = n->is_trusted && n->is_copy;
    }
}

/* ---- decisions ---- */

static bool is_stalled(const struct model *m, const struct world *w, uint32_t self)
{
    const struct model_node *n = &w->nodes[self];

    for (uint32_t group = 0; group < GROUPS && m->bug != BUG_NO_STALL; group++) {
        if (has(n->suspects, group) && !has_leader(m, w, group, n->generation)) {
            return true;
        }
    }
    return false;
}

/* A running node gets reports only from nodes with which it has no link. */
static uint32_t heard_of(struct model *m, const struct world *w, uint32_t self)
{
    const struct generation_report *own = &m->reports[self];
    uint32_t set = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        struct generation_report *r = &m->reports[i];

        r->known_incarnation = r->members[self].incarnation;
        if (i != self && w->nodes[i].state < ABSENT && generation_has_say(own, r) &&
            (generation_report_is_held(own) || !generation_may_link(own, r))) {
            set |= 1u << i;
        }
    }
    return set;
}

/* Nodes that have waited reach all present ones, but `self` may lack reports. */
static struct generation_view view_of(struct model *m, const struct world *w,
                                      uint32_t self, uint32_t seen, bool has_waited)
{
    struct generation_report *own = &m->reports[self];
    struct generation_view view = {.own = own, .has_waited = has_waited};
    uint32_t present = present_of(w);

    for (uint32_t i = 0; i < NODES; i++) {
        struct generation_report *r = &m->reports[i];

        r->reached = named_of(w, i, has_waited ? present : 1u << i);
        if (has(seen, i)) {
            view.others[view.count++] = r;
        }
    }
    if (generation_report_is_held(own)) {
        own->reached &= named_of(w, self, seen | 1u << self);
    } else {
        view.is_stalled = has_waited && is_stalled(m, w, self);
    }
    return view;
}

/* A node counts as absent if only nodes whose maps do not name its disk reach it. */
static uint32_t known_of(const struct generation_view *view)
{
    uint32_t set = 1u << (view->own->node - 1);

    for (uint32_t i = 0; i < view->count; i++) {
        const struct generation_report *r = view->others[i];

        for (uint32_t k = 0; k < NODES; k++) {
            set |= (uint32_t)(r->members[k].incarnation != LOST_INCARNATION) << k;
        }
        set |= 1u << (r->node - 1);
    }
    return set;
}

static uint8_t found(struct model *m, struct world *w,
                     const struct generation_view *view)
{
    uint8_t id = w->generations_count++;
    struct model_generation *g = &w->generations[id];
    const struct generation *made = &m->founded;

    search_require(&m->search, w->was_needed, NEEDLESS);
    generation_found(view, id, &m->founded);
    w->witnesses &= (uint8_t)known_of(view);
    w->is_divided |= (present_of(w) & ~known_of(view)) != 0;
    *g = (struct model_generation){.parent = (uint8_t)made->parent,
                                   .number = (uint8_t)made->number,
                                   .epoch = (uint8_t)made->epoch};
    for (uint32_t i = 0; i < made->founders_count; i++) {
        g->founders |= (uint8_t)(1u << (made->founders[i].node - 1));
    }
    for (uint32_t group = 0; group < GROUPS; group++) {
        g->starts[group] = (uint8_t)(KV_MAX(made->starts[group].last.index, 1u) - 1);
    }
    return id;
}

static void enter(struct world *w, uint32_t self, uint8_t generation)
{
    struct model_node *n = &w->nodes[self];

    if (generation != n->generation && has(w->generations[generation].founders, self)) {
        n->suspects = n->is_trusted = n->is_copy = 0;
    }
    n->generation = generation;
    n->state = GENERATION_RUNNING;
    n->is_calling = 0;
    /* It has not heard of the new generation, whose nodes are thus absent for it. */
    w->is_divided |= generation == 0 && w->generations_count > 1;
}

static bool takes_shortcut(const struct model *m, const struct world *w, uint32_t self)
{
    return (m->bug == BUG_SHORTCUT || m->bug == BUG_SHORTCUT_UNSEEN) &&
           w->nodes[self].is_trusted && !w->has_event && present_of(w) != ALL &&
           size_of(running_of(w, 0) & ~suspected_of(w, ALL_GROUPS)) > NODES / 2;
}

/* Carries out a node's decision. The reports must be those of `w`. */
static void decide(struct model *m, struct world *w, uint32_t self, uint32_t seen,
                   bool has_waited)
{
    struct generation_view view = view_of(m, w, self, seen, has_waited);
    struct generation_decision d = generation_decide(&view);
    struct model_node *n = &w->nodes[self];

    n->is_calling = generation_is_calling(&view);
    if (takes_shortcut(m, w, self)) {
        enter(w, self, 0);
        n->suspects = n->is_trusted = 0;
    } else if (m->bug == BUG_ALWAYS_CALLS && n->is_trusted && present_of(w) != ALL &&
               d.step == GENERATION_ENTER && d.report->generation.id == 0) {
        n->is_calling = 1;
    } else if (d.step == GENERATION_ABANDON) {
        *n = (struct model_node){.state = ABANDONED};
        w->witnesses &= (uint8_t) ~(w->is_divided << self);
    } else if (d.step == GENERATION_FOUND && w->generations_count < GENERATIONS) {
        enter(w, self, found(m, w, &view));
    } else if (d.step == GENERATION_ENTER) {
        enter(w, self, (uint8_t)d.report->generation.id);
    } else if (d.step == GENERATION_ADVANCE) {
        n->generation = (uint8_t)d.report->generation.id;
    } else if (d.step == GENERATION_HOLD) {
        n->state = GENERATION_COPIED;
    }
}

/* ---- checks ---- */

/* Lets each node take its steps, with all reports. Returns false if none has any. */
static bool round_run(struct model *m, struct world *w)
{
    struct world before = *w;

    for (uint32_t i = 0; i < NODES; i++) {
        if (w->nodes[i].state >= ABSENT) {
            continue;
        }
        for (uint32_t group = 0; group < GROUPS; group++) {
            recover(w, i, group);
            lead(m, w, i, group);
        }
        reports_fill(m, w);
        decide(m, w, i, heard_of(m, w, i), true);
    }
    return memcmp(w, &before, sizeof before) != 0;
}

/* Without further faults, the cluster must serve if the present nodes suffice. */
static void progress_check(struct model *m, struct world w)
{
    uint32_t present = present_of(&w), rounds = 0, absent_voters = 0;
    bool is_known = false; /* Another node's map names the new disk. */
    uint8_t generation;

    for (uint32_t i = 0; i < NODES; i++) {
        w.nodes[i].is_trusted = w.nodes[i].suspects != 0;
        if (has(present, i) && i + 1 != layouts[w.layout].lost_node) {
            is_known |= named_of(&w, i, ALL) == ALL;
        }
    }
    /* A generation that loses a node may need a restore; see generation_rule.h. */
    if (!has_all_quorums(&w, present) || !is_known || w.is_divided ||
        (w.has_event && w.generations_count > 1)) {
        return;
    }
    while (round_run(m, &w) && rounds < ROUNDS_MAX) {
        rounds++;
    }
    search_require(&m->search, rounds < ROUNDS_MAX && present_of(&w) == present, STUCK);
    generation = w.nodes[__builtin_ctz(present)].generation;
    search_require(&m->search, running_of(&w, generation) == present, STUCK);
    for (uint32_t group = 0; group < GROUPS; group++) {
        search_require(&m->search, has_leader(m, &w, group, generation), STUCK);
        absent_voters |= voters_of(present_config(&w, group)) & ~present;
    }
    search_require(&m->search, absent_voters != 0 || suspected_of(&w, ALL_GROUPS) == 0,
                   SUSPECTED);
    search_require(&m->search, (absent_voters & LOST_DISK) == 0 || present != ALL,
                   STUCK);
}

/* ---- search ---- */

static void world_add(struct model *m, struct world w)
{
    uint32_t intact = present_of(&w) & ~suspected_of(&w, ALL_GROUPS);

    w.was_needed = w.was_needed || !has_all_quorums(&w, intact);
    search_add(&m->search, &w);
}

static void event_add(struct model *m, struct world w, uint32_t i)
{
    struct model_node *n = &w.nodes[i];

    if (w.has_event || n->is_copy ||
        (n->state != ABSENT && n->state != GENERATION_RUNNING)) {
        return;
    }
    n->state = n->state == ABSENT ? GENERATION_RUNNING : ABSENT;
    w.witnesses &= (uint8_t) ~(1u << i);
    w.has_event = true;
    world_add(m, w);
}

static void decisions_add(struct model *m, const struct world *w, uint32_t self)
{
    uint32_t heard = heard_of(m, w, self);

    for (uint32_t k = 0; k < 2 * (ALL + 1); k++) {
        struct world next = *w;

        if ((k / 2 & ~heard) != 0) {
            continue;
        }
        decide(m, &next, self, k / 2, k % 2 == 1);
        if (memcmp(&next, w, sizeof next) != 0) {
            world_add(m, next);
        }
    }
}

static void steps_add(struct model *m, const struct world *w)
{
    uint32_t present = present_of(w);
    struct world next;

    reports_fill(m, w);
    for (uint32_t self = 0; self < NODES; self++) {
        event_add(m, *w, self);
        for (uint32_t group = 0; has(present, self) && group < GROUPS; group++) {
            next = *w;
            recover(&next, self, group);
            world_add(m, next);
            next = *w;
            lead(m, &next, self, group);
            world_add(m, next);
        }
        if (has(present, self)) {
            decisions_add(m, w, self);
        }
    }
    votes_check(m, w);
    progress_check(m, *w);
}

enum kind {
    KIND_CURRENT,
    KIND_LAGGING,
    KIND_ABSENT,
    KIND_TRUSTED,
    KIND_COPY,
    KINDS_COUNT,
};

/* Returns false unless a copy is trusted, and quorums have acknowledged the writes.
 * Nodes 1 and 2 have the same replicas, so one order of their kinds suffices. */
static bool start_make(uint32_t number, struct world *w)
{
    uint32_t acknowledged = LOST_DISK;
    enum kind kinds[NODES];
    bool has_trusted = false;

    *w = (struct world){.generations_count = 1};
    w->layout = (uint8_t)(number % KV_ARRAY_COUNT(layouts));
    number /= KV_ARRAY_COUNT(layouts);
    for (uint32_t i = 0; i < NODES; i++, number /= KINDS_COUNT) {
        enum kind kind = number % KINDS_COUNT;
        struct model_node *n = &w->nodes[i];

        kinds[i] = kind;
        n->is_copy = kind >= KIND_TRUSTED;
        n->is_trusted = kind == KIND_TRUSTED;
        n->state = n->is_copy ? GENERATION_COPIED : GENERATION_RUNNING;
        n->state = kind == KIND_ABSENT ? ABSENT : n->state;
        for (uint32_t group = 0; group < GROUPS; group++) {
            if (has_replica(w, i, group)) {
                n->logs[group] =
                    kind == KIND_CURRENT || kind == KIND_ABSENT ? WRITE : 0;
                n->suspects |= (uint8_t)(n->is_copy << group);
            }
        }
        w->witnesses |= (uint8_t)((kind == KIND_CURRENT) << i);
        acknowledged |= (uint32_t)(kind != KIND_LAGGING) << i;
        has_trusted |= n->is_trusted;
    }
    return has_trusted && kinds[0] <= kinds[1] &&
           size_of(suspected_of(w, ALL_GROUPS)) <= COPIES_MAX &&
           has_all_quorums(w, acknowledged);
}

/* Searches from each start by itself, which bounds the memory. */
static const char *model_run(enum bug bug, uint32_t *out_starts, uint64_t *out_states)
{
    static struct model m;
    uint32_t count = KV_ARRAY_COUNT(layouts);
    struct world w;

    m.bug = bug;
    m.search.violation = NULL;
    *out_starts = 0;
    *out_states = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        count *= KINDS_COUNT;
    }
    for (uint32_t number = 0; number < count && m.search.violation == NULL; number++) {
        if (!start_make(number, &w) || (bug == BUG_NONE && !fault_sample_has(number))) {
            continue;
        }
        if (size_of(suspected_of(&w, ALL_GROUPS)) > 1 &&
            (bug != BUG_NONE || number % PAIRS_STRIDE != 0)) {
            continue;
        }
        search_init(&m.search, sizeof w);
        world_add(&m, w);
        while (search_next(&m.search, &w)) {
            steps_add(&m, &w);
        }
        search_close(&m.search);
        *out_starts += 1;
        *out_states += m.search.count;
        for (uint32_t i = 0; bug == BUG_NONE && m.search.violation != NULL && i < NODES;
             i++) {
            const struct model_node *n = &w.nodes[i];

            print_message("start %u, layout %u, node %u: state %u, generation %u, logs "
                          "%u %u, suspects %u, calls %u\n",
                          number, w.layout, i + 1, n->state, n->generation, n->logs[0],
                          n->logs[1], n->suspects, n->is_calling);
        }
    }
    return m.search.violation;
}

static void the_rule_holds_in_every_state(void **state)
{
    uint32_t starts;
    uint64_t states;

    (void)state;
    assert_violation(BUG_NONE, model_run(BUG_NONE, &starts, &states), NULL);
    print_message("%u starts, %llu states\n", starts, (unsigned long long)states);
    assert_true(states > 10000);
}

static void each_part_of_the_rule_is_needed(void **state)
{
    static const char *const violations[BUGS_COUNT] = {
        [BUG_SHORTCUT] = VOTES,   [BUG_SHORTCUT_UNSEEN] = LOST,
        [BUG_NAMED_ONLY] = STUCK, [BUG_NO_JOINT] = STUCK,
        [BUG_NO_STALL] = STUCK,   [BUG_ALWAYS_CALLS] = NEEDLESS,
        [BUG_NO_FLOOR] = LOST,
    };
    uint32_t starts;
    uint64_t states;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, &starts, &states),
                         violations[bug]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rule_holds_in_every_state),
        cmocka_unit_test(each_part_of_the_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/generation_voters_model", tests, NULL,
                                       NULL);
}
