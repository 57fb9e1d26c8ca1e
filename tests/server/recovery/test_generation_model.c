/* tests/server/recovery/test_generation_model.c - a model of generations.
 *
 * Nodes 2 to 4 were copied at two moments, and node 1 was added later. The operator
 * puts any copies back, with or without --restored and --trusted. At any later time the
 * operator may restore them again, clone them, or rescue node 2, while the other nodes
 * keep running. The model follows every order of the nodes' decisions, each on any
 * subset of the reports, and of restarts and writes. There is one group;
 * test_generation_voters_model.c has groups with different voters.
 *
 * A history is the log up to one of the three moments, or the log after the one write
 * of a generation. Reverted machines that were started may have made such a write on an
 * older moment, so that the copies conflict.
 * Tier: long */
#include "server/recovery/generation_rule.h"
#include "tests/lib/fault_sample.h"
#include "tests/server/model_search.h"

enum {
    NODES = 4,
    ADDED = 0,    /* The index of node 1. */
    SURVIVOR = 1, /* Of a rescue. */
    LATEST = 2,   /* The history that has node 1. */
    WRITTEN = 3,  /* Plus a generation: the history after its write. */
    GENERATIONS = 5,
    STOPPED = GENERATION_BLANK + 1,
    RESCUE_EPOCHS = 100,
};

enum bug {
    BUG_NONE,
    BUG_NO_CHECK,      /* Links ignore the generation. */
    BUG_COUNTER,       /* They compare only its number. */
    BUG_NO_FLOOR,      /* Any log may be elected. */
    BUG_ANY_COPY,      /* Any directory of the parent generation may enter. */
    BUG_NEWEST_FOUNDS, /* Node 1 assumes that the others wait for it. */
    BUG_NO_TICKET,
    BUG_TRUST_VOTES, /* A trusted copy runs and votes, without a generation. */
    BUG_NO_DISCARD,  /* A founder keeps a log that conflicts with the chosen one. */
    BUGS_COUNT,
};

static const char MIXED[] = "nodes with contradicting logs have a link";
static const char STUCK[] =
    "a complete restore does not serve, or keeps the added node";
static const char RIVALS[] = "a complete restore founds a generation on the added node";

struct model_node {
    uint8_t state, history, generation, ticket;
    uint8_t is_trusted, is_suspected, is_rescued, is_clone;
};

struct model_generation {
    uint8_t parent, number, epoch, start, is_rescue, has_written, written_on, founders;
    uint8_t tickets[NODES], unused[4];
};

struct world {
    struct model_node nodes[NODES];
    struct model_generation generations[GENERATIONS];
    uint8_t generations_count, attempt, restarts, is_complete, unused[4];
};

struct model {
    struct search search;
    enum bug bug;
    struct generation_report reports[NODES];
    struct generation founded;
};

/* ---- histories ---- */

static uint8_t history_before(const struct world *w, uint8_t history)
{
    return history >= WRITTEN ? w->generations[history - WRITTEN].written_on
                              : (uint8_t)(history - 1);
}

static bool is_prefix(const struct world *w, uint8_t prefix, uint8_t history)
{
    while (history != prefix && history != 0) {
        history = history_before(w, history);
    }
    return history == prefix;
}

static struct raft_pos history_end(const struct world *w, uint8_t history)
{
    struct raft_pos end = {.index = 1, .term = 1};

    for (; history != 0; history = history_before(w, history)) {
        end.index++;
        end.term += history >= WRITTEN;
    }
    return end;
}

static uint32_t members_of(const struct world *w, const struct model_node *n)
{
    return n->is_rescued                      ? 1u << SURVIVOR
           : is_prefix(w, LATEST, n->history) ? 0xf
                                              : 0xf & ~(1u << ADDED);
}

/* ---- reports ---- */

static void generation_fill(const struct world *w, uint8_t id, struct generation *out)
{
    const struct model_generation *g = &w->generations[id];

    out->id = id;
    out->parent = g->parent;
    out->number = g->number;
    out->epoch = g->epoch;
    out->starts_count = id != 0 && !g->is_rescue;
    out->starts[0].last = history_end(w, g->start);
    out->founders_count = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        if ((g->founders >> i & 1) != 0) {
            out->founders[out->founders_count++] =
                (struct generation_founder){.node = i + 1, .ticket = g->tickets[i]};
        }
    }
}

static void report_fill(struct model *m, const struct world *w, uint32_t from,
                        uint32_t to)
{
    const struct model_node *n = &w->nodes[from];
    struct generation_report *r = &m->reports[from];
    uint32_t members =
        m->bug == BUG_NEWEST_FOUNDS && to == ADDED ? 0xf : members_of(w, n);

    r->node = r->incarnation = from + 1;
    r->state = n->state;
    r->ticket = m->bug == BUG_NO_TICKET ? 0 : n->ticket;
    r->is_trusted = n->is_trusted;
    r->is_suspected = n->is_suspected;
    /* A call may be based on other reports than those that the receiver has. */
    r->is_calling = n->is_trusted && generation_report_is_held(r) && !n->is_rescued;
    r->known_incarnation = (members >> to & 1) != 0 ? to + 1 : 0;
    r->epoch =
        1u + is_prefix(w, LATEST, n->history) + (n->is_rescued ? RESCUE_EPOCHS : 0);
    r->shape = members;
    r->members_count = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        if ((members >> i & 1) != 0) {
            r->members[r->members_count++] = (struct generation_member){i + 1, i + 1};
        }
    }
    r->logs_count = 1;
    r->logs[0].last = history_end(w, n->history);
    r->logs[0].commit = m->bug == BUG_ANY_COPY ? 0 : r->logs[0].last.index;
    r->logs[0].flags = GENERATION_LOG_MAPPED | GENERATION_LOG_VOTES;
    generation_fill(w, n->generation, &r->generation);
}

static bool can_meet(const struct world *w, uint32_t a, uint32_t b)
{
    return w->nodes[a].state != STOPPED && w->nodes[b].state != STOPPED &&
           w->nodes[a].is_clone == w->nodes[b].is_clone;
}

static bool runs_with(const struct model *m, const struct world *w, uint32_t a,
                      uint32_t b)
{
    const struct generation_report *x = &m->reports[a], *y = &m->reports[b];

    return can_meet(w, a, b) && x->state == GENERATION_RUNNING &&
           y->state == GENERATION_RUNNING &&
           (generation_may_link(x, y) || m->bug == BUG_NO_CHECK ||
            (m->bug == BUG_COUNTER && x->generation.number == y->generation.number));
}

/* ---- steps ---- */

static uint8_t found(struct model *m, struct world *w,
                     const struct generation_view *view)
{
    uint8_t id = w->generations_count++;
    struct model_generation *g = &w->generations[id];
    const struct generation *made = &m->founded;

    generation_found(view, id, &m->founded);
    *g = (struct model_generation){.parent = (uint8_t)made->parent,
                                   .number = (uint8_t)made->number,
                                   .epoch = (uint8_t)made->epoch,
                                   .is_rescue = made->starts_count == 0};
    for (uint32_t i = 0; i < made->founders_count; i++) {
        uint64_t at = made->founders[i].node - 1;

        g->founders |= (uint8_t)(1u << at);
        g->tickets[at] = (uint8_t)made->founders[i].ticket;
        if (!g->is_rescue && at + 1 == made->starts[0].node) {
            g->start = w->nodes[at].history;
        }
    }
    return id;
}

/* Returns true if the node takes a step when it has the reports of `seen`. */
static bool decide(struct model *m, struct world w, uint32_t self, uint32_t seen)
{
    struct generation_view view = {
        .own = &m->reports[self], .has_waited = true, .is_stalled = true};
    struct model_node *n = &w.nodes[self];
    struct generation_decision d;

    for (uint32_t i = 0; i < NODES; i++) {
        if ((seen >> i & 1) != 0 && can_meet(&w, self, i)) {
            view.others[view.count++] = &m->reports[i];
        }
    }
    d = generation_decide(&view);
    if (d.step == GENERATION_ABANDON) {
        *n = (struct model_node){.state = STOPPED};
    } else if (d.step == GENERATION_FOUND && w.generations_count == GENERATIONS) {
        return true;
    } else if (d.step == GENERATION_FOUND) {
        search_require(&m->search, !w.is_complete || self != ADDED, RIVALS);
        n->generation = found(m, &w, &view);
    } else if (d.step == GENERATION_ENTER || d.step == GENERATION_ADVANCE) {
        n->generation = (uint8_t)d.report->generation.id;
    } else if (d.step == GENERATION_HOLD) {
        n->state = GENERATION_COPIED;
    } else {
        return false;
    }
    if (d.step == GENERATION_FOUND || d.step == GENERATION_ENTER) {
        const struct model_generation *g = &w.generations[n->generation];

        if (n->state == GENERATION_RESTORED && n->ticket == g->tickets[self] &&
            !g->is_rescue && !is_prefix(&w, n->history, g->start) &&
            m->bug != BUG_NO_DISCARD) {
            n->history = 0;
        }
        n->state = GENERATION_RUNNING;
        n->ticket = n->is_trusted = 0;
    }
    search_add(&m->search, &w);
    return true;
}

/* The node is elected by `voters` and commits a write. Rollbacks within one generation
 * are the subject of raft/rollback.h, so in the first one only unsuspected nodes
 * vote. */
static void commit_write(struct model *m, struct world w, uint32_t self,
                         uint32_t voters)
{
    const struct model_node leader = w.nodes[self];
    struct model_generation *g = &w.generations[leader.generation];
    uint32_t members = members_of(&w, &leader);

    if (g->has_written || (voters & ~members) != 0 ||
        __builtin_popcount(voters) <= __builtin_popcount(members) / 2 ||
        (m->bug != BUG_NO_FLOOR && !is_prefix(&w, g->start, leader.history))) {
        return;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        if ((voters >> i & 1) == 0) {
            continue;
        }
        if (!runs_with(m, &w, self, i) ||
            (leader.generation == 0 && w.nodes[i].is_suspected) ||
            !is_prefix(&w, w.nodes[i].history, leader.history)) {
            return;
        }
        w.nodes[i].history = (uint8_t)(WRITTEN + leader.generation);
        w.nodes[i].is_suspected = false;
    }
    g->has_written = true;
    g->written_on = leader.history;
    search_add(&m->search, &w);
}

/* A node that restarts before its suspicion has ended is held again. */
static void restart(struct model *m, struct world w, uint32_t self)
{
    struct model_node *n = &w.nodes[self];

    if (n->state == GENERATION_RUNNING && n->is_suspected && w.restarts++ == 0) {
        n->state = GENERATION_COPIED;
        search_add(&m->search, &w);
    }
}

/* The operator stops nodes 2 to 4, and restores or clones them, or rescues node 2. */
static void attempts_add(struct model *m, struct world w)
{
    struct world rescued;

    w.attempt++;
    w.restarts = 1;
    rescued = w;
    rescued.is_complete = false;
    rescued.nodes[SURVIVOR] = (struct model_node){.state = GENERATION_RESCUED,
                                                  .ticket = w.attempt,
                                                  .is_trusted = 1,
                                                  .is_rescued = 1};
    search_add(&m->search, &rescued);
    for (uint8_t is_clone = 0; is_clone <= 1; is_clone++) {
        for (uint32_t i = ADDED + 1; i < NODES; i++) {
            w.nodes[i] = (struct model_node){.state = GENERATION_RESTORED,
                                             .ticket = w.attempt,
                                             .is_suspected = 1,
                                             .is_clone = is_clone};
        }
        w.is_complete = true;
        search_add(&m->search, &w);
    }
}

static void end_check(struct model *m, const struct world *w)
{
    for (uint32_t i = ADDED + 1; i < NODES; i++) {
        search_require(&m->search, runs_with(m, w, SURVIVOR, i), STUCK);
    }
    search_require(&m->search, !can_meet(w, SURVIVOR, ADDED), STUCK);
}

static void steps_add(struct model *m, const struct world *w)
{
    bool has_step = false;

    for (uint32_t self = 0; self < NODES; self++) {
        for (uint32_t i = 0; i < NODES; i++) {
            report_fill(m, w, i, self);
        }
        for (uint32_t i = 0; i < self; i++) {
            uint8_t a = w->nodes[self].history, b = w->nodes[i].history;

            search_require(&m->search,
                           !runs_with(m, w, self, i) || is_prefix(w, a, b) ||
                               is_prefix(w, b, a),
                           MIXED);
        }
        for (uint32_t set = 0; w->nodes[self].state != STOPPED && set < 16; set++) {
            if ((set >> self & 1) != 0) {
                commit_write(m, *w, self, set);
            } else {
                has_step |= decide(m, *w, self, set) && (set | 1u << self) == 0xf;
            }
        }
        restart(m, *w, self);
    }
    if (!has_step && w->is_complete) {
        end_check(m, w);
    }
    if (w->attempt == 1) {
        attempts_add(m, *w);
    }
}

/* Adds every choice of a directory and a command for each node. */
static void starts_add(struct model *m)
{
    static const struct model_node choices[] = {
        {.state = GENERATION_RUNNING, .history = LATEST},
        {.state = GENERATION_RESTORED,
         .history = LATEST,
         .ticket = 1,
         .is_suspected = 1},
        {.state = GENERATION_RESTORED,
         .history = 0,
         .ticket = 1,
         .is_trusted = 1,
         .is_suspected = 1},
        {.state = GENERATION_COPIED, .history = 0, .is_trusted = 1, .is_suspected = 1},
        {.state = GENERATION_RESTORED, .history = 0, .ticket = 1, .is_suspected = 1},
        {.state = GENERATION_RESTORED, .history = 1, .ticket = 1, .is_suspected = 1},
        {.state = GENERATION_COPIED, .history = 0, .is_suspected = 1},
    };
    const uint32_t count = KV_ARRAY_COUNT(choices);

    for (uint32_t all = 0; all < 2 * count * count * count; all++) {
        struct world w = {.generations_count = 1, .attempt = 1, .is_complete = true};

        if (m->bug == BUG_NONE && !fault_sample_has(all)) {
            continue;
        }
        w.nodes[ADDED] = choices[all % 2];
        for (uint32_t i = ADDED + 1, rest = all / 2; i < NODES; i++, rest /= count) {
            w.nodes[i] = choices[rest % count];
            w.is_complete &= w.nodes[i].history != LATEST && !w.nodes[i].is_trusted;
            if (m->bug == BUG_TRUST_VOTES && w.nodes[i].is_trusted &&
                w.nodes[i].ticket == 0) {
                w.nodes[i] = (struct model_node){.state = GENERATION_RUNNING};
            }
        }
        search_add(&m->search, &w);
    }
    for (uint32_t all = 0; all < 27; all++) { /* Conflicting copies, all declared. */
        struct world w = {.generations_count = 1, .attempt = 2, .is_complete = true};

        w.generations[0].has_written = true;
        w.nodes[ADDED].state = STOPPED;
        for (uint32_t i = ADDED + 1, rest = all; i < NODES; i++, rest /= 3) {
            w.nodes[i] = choices[1];
            w.nodes[i].history = (uint8_t)(rest % 3 == 2 ? WRITTEN : rest % 3);
        }
        search_add(&m->search, &w);
    }
}

static const char *model_run(enum bug bug, uint32_t *out_states)
{
    static struct model m;
    struct world w;

    m.bug = bug;
    search_init(&m.search, sizeof w);
    starts_add(&m);
    while (search_next(&m.search, &w)) {
        steps_add(&m, &w);
    }
    for (uint32_t i = 0; bug == BUG_NONE && m.search.violation != NULL && i < NODES;
         i++) {
        print_message("attempt %u, node %u: state %u, history %u, generation %u\n",
                      w.attempt, i + 1, w.nodes[i].state, w.nodes[i].history,
                      w.nodes[i].generation);
    }
    search_close(&m.search);
    *out_states = m.search.count;
    return m.search.violation;
}

static void the_rules_hold_in_every_state(void **state)
{
    uint32_t states;

    (void)state;
    assert_violation(BUG_NONE, model_run(BUG_NONE, &states), NULL);
    print_message("%u states\n", states);
    assert_true(states > 10000);
}

static void each_rule_is_needed(void **state)
{
    static const char *const violations[BUGS_COUNT] = {
        [BUG_NO_CHECK] = MIXED,       [BUG_COUNTER] = MIXED,
        [BUG_NO_FLOOR] = MIXED,       [BUG_ANY_COPY] = MIXED,
        [BUG_NEWEST_FOUNDS] = RIVALS, [BUG_NO_TICKET] = STUCK,
        [BUG_TRUST_VOTES] = MIXED,    [BUG_NO_DISCARD] = MIXED,
    };
    uint32_t states;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, &states), violations[bug]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rules_hold_in_every_state),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/generation_model", tests, NULL, NULL);
}
