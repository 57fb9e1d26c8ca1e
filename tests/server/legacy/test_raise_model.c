/* tests/server/legacy/test_raise_model.c - a model of the raise to LEVEL_MIN.
 *
 * Three nodes of kvd 0.7.0, or of 0.8.0, have a map of level 18. In every order, nodes
 * stop and start with the old or the current kvd, become the leader of `meta`, learn
 * maps, write, and take the steps of raise_rule.h. Proposals and requests are delayed
 * or lost, and an operator may run `kvctl cluster upgrade`. Raft is taken as correct: a
 * proposal commits through a leader that has links to a majority.
 * Tier: ci */
#include "server/legacy/raise_rule.h"
#include "tests/server/model_search.h"

enum {
    NODES = 3,
    NOBODY = NODES,
    DOWN = 0,
    OLD = LEVEL_MIN - 1,
};

enum bug {
    BUG_NONE,
    BUG_LINKS_WITH_ANY,
    BUG_WRITES_EARLY,
    BUG_WAITS_FOR_ALL,
    BUG_RAISES_TO_NEWEST,
    BUG_NEVER_ASKS,
    BUG_EXCLUDES_NOBODY,
    BUG_ASKS_ANY_LEADER,
    BUG_REQUEST_IS_ROUTED,
    BUG_IGNORES_EPOCH,
    BUGS_COUNT,
};

static const char UNREADABLE[] = "a running node is sent what it cannot read";
static const char EARLY[] = "a log has an entry above the cluster's level";
static const char TOO_HIGH[] = "the way back to 0.8.0 ends without an operator";
static const char LOWERED[] = "the level falls";
static const char STUCK[] = "a node with a leader of meta never takes writes";

/* A map is known by its level, since only the level changes. */
struct world {
    uint8_t runs[NODES];  /* The highest level of the node's kvd, or DOWN. */
    uint8_t knows[NODES]; /* The level of its stored map. */
    uint8_t level;        /* Committed. */
    uint8_t leader;
    uint8_t proposed, replaces; /* A map in the log of `meta`; 0: none. */
    uint8_t asked, without;     /* A cluster.upgrade in flight; NOBODY: none. */
    bool is_ordered;            /* The operator has asked for the newest level. */
    uint8_t unused[3];
};

struct model {
    enum bug bug;
    uint8_t old_release;
    struct search search;
};

static bool is_current(const struct world *w, int node)
{
    return w->runs[node] == LEVEL_NEWEST;
}

static bool accepts(const struct model *m, const struct world *w, int node, int peer)
{
    if (is_current(w, node) && m->bug != BUG_LINKS_WITH_ANY &&
        !raise_rule_links(w->runs[peer])) {
        return false;
    }
    return w->runs[node] != DOWN && w->runs[peer] >= w->knows[node];
}

static bool are_linked(const struct model *m, const struct world *w, int a, int b)
{
    return accepts(m, w, a, b) && accepts(m, w, b, a);
}

static bool has_majority(const struct model *m, const struct world *w, int node)
{
    return are_linked(m, w, node, (node + 1) % NODES) ||
           are_linked(m, w, node, (node + 2) % NODES);
}

/* Returns the highest level of all nodes but `without`, or DOWN if one is absent. */
static uint8_t level_of_all(const struct model *m, const struct world *w, int without)
{
    uint8_t level = w->runs[w->leader];

    for (int i = 0; i < NODES; i++) {
        uint8_t supported = are_linked(m, w, w->leader, i) ? w->runs[i] : DOWN;

        if (i != without && supported < level) {
            level = supported;
        }
    }
    return level;
}

static void propose(struct world *w, uint8_t level)
{
    if (level > w->knows[w->leader]) {
        w->proposed = level;
        w->replaces = w->knows[w->leader];
    }
}

static void request_deliver(const struct model *m, struct world *w)
{
    if (w->asked != NOBODY && w->leader != NOBODY &&
        (w->asked == w->leader || m->bug == BUG_REQUEST_IS_ROUTED)) {
        propose(w, level_of_all(m, w, w->without));
    }
    w->asked = w->without = NOBODY;
}

static void commit(struct model *m, struct world *w)
{
    if (w->proposed == 0 || w->leader == NOBODY || !has_majority(m, w, w->leader)) {
        return;
    }
    if (w->replaces == w->level || m->bug == BUG_IGNORES_EPOCH) {
        search_require(&m->search, w->proposed >= w->level, LOWERED);
        search_require(&m->search, w->proposed <= LEVEL_MIN || w->is_ordered, TOO_HIGH);
        w->level = w->proposed;
    }
    w->proposed = w->replaces = 0;
}

static void learn(const struct model *m, struct world *w, int node)
{
    if (w->leader != NOBODY && are_linked(m, w, node, w->leader) &&
        w->runs[node] >= w->level) {
        w->knows[node] = w->level;
    }
}

static void ask(const struct model *m, struct world *w, int node)
{
    w->asked = w->leader;
    w->without = NOBODY;
    for (int i = NODES - 1; i >= 0 && m->bug != BUG_EXCLUDES_NOBODY; i--) {
        if (!are_linked(m, w, node, i)) {
            w->without = (uint8_t)i;
        }
    }
}

static void tick(const struct model *m, struct world *w, int node)
{
    uint8_t of_leader;

    if (!is_current(w, node) || w->leader == NOBODY ||
        !are_linked(m, w, node, w->leader)) {
        return;
    }
    of_leader = m->bug == BUG_ASKS_ANY_LEADER ? LEVEL_MIN : w->runs[w->leader];
    switch (raise_rule_step(w->knows[node], node == w->leader, of_leader)) {
    case RAISE_PROPOSE:
        if (m->bug != BUG_WAITS_FOR_ALL || level_of_all(m, w, NOBODY) != DOWN) {
            propose(w, m->bug == BUG_RAISES_TO_NEWEST ? LEVEL_NEWEST : LEVEL_MIN);
        }
        break;
    case RAISE_ASK:
        if (m->bug != BUG_NEVER_ASKS) {
            ask(m, w, node);
        }
        break;
    case RAISE_WAIT:
        break;
    }
}

/* The current kvd has no gates below LEVEL_MIN, neither for entries nor for frames. */
static void safety_check(struct model *m, const struct world *w, int node)
{
    bool writes = !raise_rule_is_due(w->knows[node]) || m->bug == BUG_WRITES_EARLY;

    if (!is_current(w, node)) {
        return;
    }
    search_require(&m->search, !writes || w->level >= LEVEL_MIN, EARLY);
    for (int i = 0; i < NODES; i++) {
        search_require(&m->search,
                       !are_linked(m, w, node, i) || w->runs[i] >= LEVEL_MIN,
                       UNREADABLE);
    }
}

/* Without further faults, each current node that reaches the leader must get on. */
static void progress_check(struct model *m, struct world w)
{
    if (w.leader == NOBODY || !has_majority(m, &w, w.leader)) {
        return;
    }
    for (int round = 0; round < 3; round++) {
        for (int i = 0; i < NODES; i++) {
            learn(m, &w, i);
            tick(m, &w, i);
            request_deliver(m, &w);
            commit(m, &w);
        }
    }
    for (int i = 0; i < NODES; i++) {
        if (is_current(&w, i) && are_linked(m, &w, i, w.leader)) {
            search_require(&m->search, !raise_rule_is_due(w.knows[i]), STUCK);
        }
    }
}

/* A request ends with the link that carries it. The node's proposal may survive. */
static void restart(const struct model *m, struct world *w, int node, uint8_t runs)
{
    w->runs[node] = runs >= w->knows[node] ? runs : DOWN;
    if (w->leader == node) {
        w->leader = NOBODY;
    }
    if (w->asked == node && m->bug != BUG_REQUEST_IS_ROUTED) {
        w->asked = w->without = NOBODY;
    }
}

static void node_steps_add(struct model *m, const struct world *w, int node)
{
    const uint8_t releases[] = {DOWN, m->old_release, LEVEL_NEWEST};
    struct world next;

    for (size_t i = 0; i < sizeof releases; i++) {
        next = *w;
        restart(m, &next, node, releases[i]);
        search_add(&m->search, &next);
    }
    /* A leader has all committed entries, and exits at a map that it cannot read. */
    if (has_majority(m, w, node) && w->runs[node] >= w->level &&
        w->runs[node] >= w->proposed) {
        next = *w;
        next.leader = (uint8_t)node;
        search_add(&m->search, &next);
    }
    next = *w;
    learn(m, &next, node);
    search_add(&m->search, &next);
    next = *w;
    tick(m, &next, node);
    search_add(&m->search, &next);
}

static void steps_add(struct model *m, const struct world *w)
{
    struct world next = *w;

    for (int i = 0; i < NODES; i++) {
        safety_check(m, w, i);
        node_steps_add(m, w, i);
    }
    progress_check(m, *w);
    request_deliver(m, &next);
    search_add(&m->search, &next);
    next = *w;
    commit(m, &next);
    search_add(&m->search, &next);
    next = *w;
    next.proposed = next.replaces = 0;
    search_add(&m->search, &next);
    if (w->leader != NOBODY) {
        next = *w;
        next.is_ordered = true;
        propose(&next, level_of_all(m, w, NOBODY));
        search_add(&m->search, &next);
    }
}

static const char *model_run(enum bug bug, uint32_t *io_states)
{
    struct model m = {.bug = bug};

    for (uint8_t old = OLD; old <= LEVEL_MIN && m.search.violation == NULL; old++) {
        struct world w = {.runs = {old, old, old},
                          .knows = {OLD, OLD, OLD},
                          .level = OLD,
                          .leader = NOBODY,
                          .asked = NOBODY,
                          .without = NOBODY};

        m.old_release = old;
        search_init(&m.search, sizeof w);
        search_add(&m.search, &w);
        while (search_next(&m.search, &w)) {
            steps_add(&m, &w);
        }
        search_close(&m.search);
        *io_states += m.search.count;
    }
    return m.search.violation;
}

static void the_rules_hold_in_every_state(void **state)
{
    uint32_t states = 0;

    (void)state;
    assert_violation(BUG_NONE, model_run(BUG_NONE, &states), NULL);
    print_message("%u states\n", states);
    assert_true(states > 10000);
}

static void each_rule_is_needed(void **state)
{
    static const char *const violations[BUGS_COUNT] = {
        [BUG_LINKS_WITH_ANY] = UNREADABLE, [BUG_WRITES_EARLY] = EARLY,
        [BUG_WAITS_FOR_ALL] = STUCK,       [BUG_RAISES_TO_NEWEST] = TOO_HIGH,
        [BUG_NEVER_ASKS] = STUCK,          [BUG_EXCLUDES_NOBODY] = STUCK,
        [BUG_ASKS_ANY_LEADER] = TOO_HIGH,  [BUG_REQUEST_IS_ROUTED] = TOO_HIGH,
        [BUG_IGNORES_EPOCH] = LOWERED,
    };
    uint32_t states = 0;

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

    return cmocka_run_group_tests_name("server/raise_model", tests, NULL, NULL);
}
