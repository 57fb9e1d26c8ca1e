/* tests/server/reshard/test_move_model_fence.c - a model of fencing tokens while slots
 * move and marks are forgotten.
 *
 * A lock or semaphore and the key that it guards move independently among three groups.
 * The model explores every history of a few steps. A holder is never refused, and a
 * token that was refused or superseded at the key never passes there again.
 *
 * The group that owns the lock checks its holders. Any other group keeps a mark, below
 * which it refuses tokens (apply_fence.c). Marks do not move, so a group that took part
 * in a handoff follows these rules:
 *
 * 1. A mark written since the group's latest handoff decides the tokens up to it.
 * 2. Other tokens need a view of the lock taken after that handoff. The leader keeps a
 *    barrier for each group: the revision of the first answer that it requested there.
 *    A view from that group qualifies if it is at or after the barrier.
 * 3. The view's oldest holder becomes the mark.
 * 4. A token that the view covers but does not list as a holder is refused.
 * 5. Such a refusal leaves no trace in the mark, so the leader forgets its barriers.
 *    Otherwise an older view could admit the token again.
 *
 * A group may forget a mark at any time. The mark then raises a floor, and so do the
 * marks of other locks in the same slot:
 *
 * 6. Without a mark, a request that would write one below the floor gets no verdict.
 * 7. The leader requests a new view, and a later entry writes its oldest holder as the
 *    mark, also below the floor.
 * 8. That entry has no effect if a mark that was written after the leader's request has
 *    been forgotten. The leader does not propose it after a handoff.
 * Tier: ci */
#include "server/apply/move_rule.h"
#include "tests/server/model_search.h"

enum {
    GROUPS = 3,
    STEPS_MAX = 8,
    TOKENS_MAX = 8,
    VIEWS_MAX = 1 + STEPS_MAX,
    GAP = 3, /* Stands for MOVE_REV_GAP, so that a revision fits in a byte. */
};

enum bug {
    BUG_NONE,
    BUG_VIEW_BEFORE_BARRIER,
    BUG_OLD_MARK_TRUSTED,
    BUG_TOKEN_ABOVE_BARRIER_TRUSTED,
    BUG_CLIENT_OLDEST_KEPT,
    BUG_REPLACED_HOLDER_PASSES,
    BUG_BARRIERS_KEPT,
    BUG_FLOOR_REFUSES,
    BUG_MARK_INHERITS_FLOOR,
    BUG_NO_FLOOR,
    BUG_OLD_VIEW_CONFIRMS,
    BUG_CONFIRMATION_OUTLIVES_MARK,
    BUG_CONFIRMATION_OUTLIVES_HANDOFF,
};

struct scenario {
    const char *name;
    int steps;
    bool moves, forgets;
};

static const struct scenario MOVES = {"moves", 6, true, false};
static const struct scenario FORGETTING = {"forgetting", STEPS_MAX, false, true};
static const struct scenario BOTH = {"moves and forgetting", 7, true, true};

static const char REFUSED[] = "a holder is refused";
static const char PASSES[] = "a refused or superseded token passes";

/* A state of the lock. A replica may show it at any revision up to `rev`. */
struct view {
    uint8_t group, rev;
    uint8_t holders; /* Bit i: token i. */
    uint8_t issued;  /* The number of tokens that it covers. */
};

struct world {
    struct view views[VIEWS_MAX]; /* The last one is current. */
    uint8_t tokens[TOKENS_MAX];
    uint8_t oldest[TOKENS_MAX]; /* The oldest holder at the grant; clients send it. */
    uint8_t revs[GROUPS];
    uint8_t barriers[GROUPS]; /* At the leader of the key's group; 0: not asked. */
    uint8_t marks[GROUPS];
    uint8_t trusted; /* Bit g: group g wrote its mark after its latest handoff. */
    uint8_t moved;   /* Bit g: group g has a version above 0. */
    uint8_t key_group, last_view;
    uint8_t dead; /* Bit i: token i was refused or superseded at the key. */
    uint8_t floors[GROUPS];
    uint8_t confirmed;    /* The oldest holder in the view of rule 7; 0: none. */
    bool is_marked_since; /* The mark was written after the request for that view. */
    bool is_overtaken;    /* Such a mark has been forgotten. */
};

struct model {
    struct search search;
    const struct scenario *scenario;
    enum bug bug;
    int holders_max;
    bool is_last_step; /* Its outcomes are checked but not stored. */
};

static void reach(struct model *m, const struct world *w)
{
    if (!m->is_last_step) {
        search_add(&m->search, w);
    }
}

static uint8_t oldest_of(const struct world *w, const struct view *v)
{
    return v->holders == 0 ? v->rev : w->tokens[__builtin_ctz(v->holders)];
}

static void confirmation_drop(struct world *w)
{
    w->confirmed = 0;
    w->is_marked_since = w->is_overtaken = false;
}

/* ---- the lock and moves ---- */

/* Applies an entry that changes the holders, and grants a new token if `is_grant`. */
static void lock_change(struct world *w, int holders, bool is_grant)
{
    struct view v = w->views[w->last_view];

    v.rev = ++w->revs[v.group];
    v.holders = (uint8_t)(holders | is_grant << v.issued);
    if (is_grant) {
        w->tokens[v.issued] = v.rev;
        w->oldest[v.issued++] = oldest_of(w, &v);
    }
    w->views[++w->last_view] = v;
}

static void lock_steps(struct model *m, const struct world *w)
{
    const struct view *v = &w->views[w->last_view];
    struct world next;

    if (v->issued == TOKENS_MAX) {
        return;
    }
    if (__builtin_popcount(v->holders) < m->holders_max) {
        next = *w;
        lock_change(&next, v->holders, true);
        reach(m, &next);
    }
    for (int i = 0; i < v->issued; i++) { /* A holder leaves or is replaced. */
        for (int is_grant = 0; (v->holders >> i & 1) != 0 && is_grant < 2; is_grant++) {
            next = *w;
            lock_change(&next, v->holders & ~(1 << i), is_grant);
            reach(m, &next);
        }
    }
}

static void move_step(struct model *m, struct world w, bool is_lock, int to)
{
    struct view v = w.views[w.last_view];
    int from = is_lock ? v.group : w.key_group;
    uint8_t both = (uint8_t)(1 << from | 1 << to);

    if (from == to) {
        return;
    }
    w.revs[from]++;
    w.revs[to] =
        (uint8_t)(move_rule_acquire_rev(w.revs[from], w.revs[to]) - MOVE_REV_GAP + GAP);
    w.moved |= both;
    w.trusted &= (uint8_t)~both;
    if ((both >> w.key_group & 1) != 0) {
        memset(w.barriers, 0, sizeof w.barriers);
        if (m->bug != BUG_CONFIRMATION_OUTLIVES_HANDOFF) {
            confirmation_drop(&w);
        }
    }
    if (is_lock) {
        v.group = (uint8_t)to;
        w.last_view++;
    } else {
        w.key_group = (uint8_t)to;
    }
    v.rev = w.revs[v.group];
    w.views[w.last_view] = v;
    reach(m, &w);
}

/* ---- forgotten marks ---- */

static void mark_write(struct world *w, uint8_t token)
{
    w->marks[w->key_group] = token;
    w->trusted |= (uint8_t)(1 << w->key_group);
    w->is_marked_since = w->confirmed != 0;
}

static struct world mark_forget(const struct model *m, struct world w)
{
    int g = w.key_group;

    if (m->bug != BUG_NO_FLOOR && w.marks[g] > w.floors[g]) {
        w.floors[g] = w.marks[g];
    }
    w.marks[g] = 0;
    w.trusted &= (uint8_t) ~(1 << g);
    w.is_overtaken = w.is_overtaken || w.is_marked_since;
    return w;
}

/* Another lock of the slot is granted, used at the key's group and forgotten there. */
static void other_lock_step(struct model *m, struct world w)
{
    struct view *v = &w.views[w.last_view];

    v->rev = ++w.revs[v->group];
    w.floors[w.key_group] = v->rev;
    reach(m, &w);
}

/* Rule 7: the lock's leader responds with its current view. */
static void confirmation_ask(struct model *m, const struct world *w)
{
    const struct view *now = &w->views[w->last_view];
    const struct view *first = m->bug == BUG_OLD_VIEW_CONFIRMS ? w->views : now;

    for (const struct view *v = first; v <= now; v++) {
        struct world next = *w;

        confirmation_drop(&next);
        next.confirmed = oldest_of(w, v);
        reach(m, &next);
    }
}

static void confirmation_apply(struct model *m, struct world w)
{
    uint8_t oldest = w.confirmed;
    uint8_t mark = w.marks[w.key_group];
    bool is_valid = !w.is_overtaken || m->bug == BUG_CONFIRMATION_OUTLIVES_MARK;

    confirmation_drop(&w);
    if (oldest >= mark && (mark != 0 || oldest >= w.floors[w.key_group] || is_valid)) {
        mark_write(&w, oldest);
    }
    reach(m, &w);
}

static void forgetting_steps(struct model *m, const struct world *w)
{
    struct world next = mark_forget(m, *w);

    reach(m, &next);
    if (w->key_group == w->views[w->last_view].group) {
        return; /* The lock's own group writes no marks. */
    }
    other_lock_step(m, *w);
    if (w->marks[w->key_group] == 0 && w->floors[w->key_group] != 0) {
        confirmation_ask(m, w);
    }
    if (w->confirmed != 0) {
        confirmation_apply(m, *w);
    }
}

/* ---- fenced requests ---- */

/* Checks the verdict on token i. If it passes, tokens below `oldest` are superseded. */
static void answer(struct model *m, struct world *w, int i, bool passes, int oldest)
{
    const struct view *v = &w->views[w->last_view];

    search_require(&m->search, passes || (v->holders >> i & 1) == 0, REFUSED);
    search_require(&m->search, !passes || (w->dead >> i & 1) == 0, PASSES);
    for (int k = 0; k < v->issued; k++) {
        w->dead |= (uint8_t)((passes ? w->tokens[k] < oldest : k == i) << k);
    }
    reach(m, w);
}

/* Applies the request with the prefix OLDEST in a group that does not own the lock. */
static void mark_apply(struct model *m, struct world w, int i, uint8_t oldest)
{
    const uint8_t *mark = &w.marks[w.key_group];
    uint8_t floor = w.floors[w.key_group];

    if (*mark == 0 && oldest < floor) {
        if (m->bug == BUG_FLOOR_REFUSES && w.tokens[i] < floor) {
            answer(m, &w, i, false, 0);
        }
        if (m->bug != BUG_MARK_INHERITS_FLOOR || w.tokens[i] < floor) {
            return; /* Rule 6. */
        }
        oldest = floor;
    }
    if (oldest > *mark) {
        mark_write(&w, oldest);
    }
    answer(m, &w, i, w.tokens[i] >= *mark, *mark);
}

static void view_apply(struct model *m, const struct world *w, int i,
                       const struct view *v)
{
    uint8_t oldest = oldest_of(w, v);

    if (w->tokens[i] > oldest && (v->holders >> i & 1) == 0 &&
        m->bug != BUG_REPLACED_HOLDER_PASSES) {
        struct world next = *w;

        if (m->bug != BUG_BARRIERS_KEPT) {
            memset(next.barriers, 0, sizeof next.barriers);
        }
        answer(m, &next, i, false, 0);
    } else if (m->bug == BUG_CLIENT_OLDEST_KEPT && w->tokens[i] >= oldest) {
        mark_apply(m, *w, i, w->oldest[i]);
    } else {
        mark_apply(m, *w, i, oldest);
    }
}

static void request_steps(struct model *m, const struct world *w, int i)
{
    const struct view *now = &w->views[w->last_view];
    int g = w->key_group, barrier = w->barriers[now->group];
    bool is_trusted = (w->trusted >> g & 1) != 0 || m->bug == BUG_OLD_MARK_TRUSTED;

    if (g == now->group) {
        struct world next = *w;

        answer(m, &next, i, (now->holders >> i & 1) != 0, oldest_of(w, now));
        return;
    }
    if ((w->moved >> g & 1) == 0 || (is_trusted && w->tokens[i] <= w->marks[g]) ||
        (m->bug == BUG_TOKEN_ABOVE_BARRIER_TRUSTED && barrier != 0 &&
         w->tokens[i] > barrier)) {
        mark_apply(m, *w, i, w->oldest[i]);
        if (m->scenario->forgets) { /* Between the validation and the entry. */
            mark_apply(m, mark_forget(m, *w), i, w->oldest[i]);
        }
        return;
    }
    for (const struct view *v = w->views; v <= now; v++) {
        barrier = w->barriers[v->group];
        if (i < v->issued && ((barrier != 0 && v->rev >= barrier) ||
                              m->bug == BUG_VIEW_BEFORE_BARRIER)) {
            view_apply(m, w, i, v);
        }
    }
}

/* ---- the search ---- */

static void steps(struct model *m, const struct world *w)
{
    for (int i = 0; i < w->views[w->last_view].issued; i++) {
        request_steps(m, w, i);
    }
    if (m->is_last_step) {
        return; /* Only a request can violate a guarantee. */
    }
    lock_steps(m, w);
    if (m->scenario->forgets) {
        forgetting_steps(m, w);
    }
    for (int g = 0; m->scenario->moves && g < GROUPS; g++) {
        if (w->barriers[g] == 0) { /* An answer about any lock of g. */
            struct world next = *w;

            next.barriers[g] = w->revs[g];
            reach(m, &next);
        }
        move_step(m, *w, true, g);
        move_step(m, *w, false, g);
    }
}

static struct search explore(const struct scenario *scenario, int holders_max,
                             enum bug bug)
{
    struct model m = {.scenario = scenario, .bug = bug, .holders_max = holders_max};
    struct world w = {.revs = {20, 10, 1},
                      .tokens = {20 - 1, 20},
                      .oldest = {20 - 1, 20 - 1},
                      .views = {{.rev = 20,
                                 .holders = (uint8_t)((1 << holders_max) - 1),
                                 .issued = (uint8_t)holders_max}}};

    search_init(&m.search, sizeof w);
    for (w.key_group = 0; w.key_group < 2; w.key_group++) {
        search_add(&m.search, &w);
    }
    if (scenario->forgets) { /* Saves the step that raises the first floor. */
        w.key_group = 1;
        other_lock_step(&m, w);
    }
    for (int step = 1; step <= scenario->steps; step++) {
        uint32_t end = m.search.count;

        m.is_last_step = step == scenario->steps;
        while (m.search.taken < end && search_next(&m.search, &w)) {
            steps(&m, &w);
        }
    }
    search_close(&m.search);
    return m.search;
}

static void guarantees_hold_in_every_history(void **state)
{
    const struct scenario *scenarios[] = {&MOVES, &FORGETTING, &BOTH};

    (void)state;
    for (size_t i = 0; i < sizeof scenarios / sizeof *scenarios; i++) {
        for (int holders_max = 1; holders_max <= 2; holders_max++) {
            struct search s = explore(scenarios[i], holders_max, BUG_NONE);

            print_message("%s, %s: %u states\n", scenarios[i]->name,
                          holders_max == 1 ? "lock" : "semaphore", s.count);
            assert_violation(BUG_NONE, s.violation, NULL);
        }
    }
}

static void each_planted_bug_is_found(void **state)
{
    static const struct {
        enum bug bug;
        int holders_max;
        const struct scenario *scenario;
        const char *violation;
    } rows[] = {
        {BUG_VIEW_BEFORE_BARRIER, 1, &MOVES, PASSES},
        {BUG_OLD_MARK_TRUSTED, 1, &MOVES, PASSES},
        {BUG_TOKEN_ABOVE_BARRIER_TRUSTED, 1, &MOVES, PASSES},
        {BUG_CLIENT_OLDEST_KEPT, 2, &MOVES, PASSES},
        {BUG_REPLACED_HOLDER_PASSES, 2, &MOVES, PASSES},
        {BUG_BARRIERS_KEPT, 2, &MOVES, PASSES},
        {BUG_FLOOR_REFUSES, 1, &FORGETTING, REFUSED},
        {BUG_MARK_INHERITS_FLOOR, 2, &FORGETTING, REFUSED},
        {BUG_NO_FLOOR, 1, &FORGETTING, PASSES},
        {BUG_OLD_VIEW_CONFIRMS, 1, &FORGETTING, PASSES},
        {BUG_CONFIRMATION_OUTLIVES_MARK, 1, &FORGETTING, PASSES},
        {BUG_CONFIRMATION_OUTLIVES_HANDOFF, 1, &BOTH, PASSES},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct search s = explore(rows[i].scenario, rows[i].holders_max, rows[i].bug);

        assert_violation(rows[i].bug, s.violation, rows[i].violation);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(guarantees_hold_in_every_history),
        cmocka_unit_test(each_planted_bug_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/move_model_fence", tests, NULL, NULL);
}
