/* tests/server/feature/test_witness_model.c - a model of witnesses and read sets.
 *
 * Three replicas apply four committed entries to two rows. One replica's store may
 * return an older row from any moment on, or one replica may die or lose its state. The
 * model follows every order of applies, previews, verdicts, checkpoints and checks, for
 * every choice of the replica that answers for each entry, which covers changes of
 * leader.
 * Tier: ci */
#include "server/feature/witness_rule.h"
#include "tests/server/model_search.h"

enum {
    REPLICAS = 3,
    QUORUM = 2,
    ROWS = 2,
    FAULTY = 0,
    OLD = 0, /* A missing row. Values also serve as revisions. */
    FIRST = 1,
};

enum entry {
    ENTRY_COPY, /* Row 1 is computed from row 0, and nobody is told, as by an expiry. */
    ENTRY_HOT,  /* A conditional write of row 1. */
    ENTRY_RUN,  /* Row 0 is written with what the leader has computed from it. */
    ENTRY_AGAIN, /* A conditional delete of row 0. */
    ENTRIES,
};

enum bug {
    BUG_NONE,
    BUG_TRUSTS_DELTA,
    BUG_OLD_PREVIEW,
    BUG_LATE_PREVIEW,
    BUG_ANY_BASE,
    BUG_OVERTAKES,
    BUG_NO_READ_SET,
    BUG_SILENCE_CONSENTS,
    BUG_DISSENT_IGNORED,
    BUG_ONE_OUTVOTES,
    BUG_NEEDS_ALL,
    BUGS_COUNT,
};

static const char WRONG[] = "a client is told what the healthy replicas have not done";
static const char SPREADS[] = "a healthy replica stores what came from a stale row";
static const char BLAMED[] = "a healthy replica loses its state";
static const char STUCK[] = "a request waits forever";

struct replica {
    uint8_t applied, checkpoint, rows[ROWS];
    uint8_t changes; /* Stands for the hash over all changes. */
    uint8_t digests[ENTRIES], reads[ENTRIES];
    /* A bit for each entry: it has an unconfirmed read; it is in doubt; its outcome is
     * held back; that outcome is wrong. */
    uint8_t unconfirmed, doubts, held, wrong;
    bool is_stored[ROWS]; /* The row is not in the delta. */
    bool is_stale, is_lost, is_dead, is_sound, unused;
};

/* Both rows after `base` entries, as a healthy replica has sent them. */
struct preview {
    bool exists;
    uint8_t base, rows[ROWS];
};

struct world {
    struct replica replicas[REPLICAS];
    struct preview preview; /* For the faulty replica; no other can be misled. */
    bool has_run, has_fault;
    uint8_t run_read, unused;
};

struct model {
    struct search search;
    enum bug bug;
    uint8_t answerer[ENTRIES];
};

static uint8_t row_of(enum entry e)
{
    return e == ENTRY_HOT ? 1 : 0;
}

/* Returns the entry's outcome, which is the value that it has read. */
static uint8_t execute(const struct model *m, const struct world *w, struct replica *r)
{
    enum entry e = r->applied++;
    uint8_t read = r->rows[row_of(e)], to = e == ENTRY_COPY ? 1 : row_of(e);

    r->reads[e] = read;
    r->unconfirmed |= (uint8_t)(r->is_stored[row_of(e)] << e);
    if (e == ENTRY_RUN && m->bug == BUG_NO_READ_SET) {
        read = w->run_read;
    }
    if (e != ENTRY_RUN || read == w->run_read) {
        r->rows[to] = e == ENTRY_AGAIN ? OLD : (uint8_t)(2 * read + 2);
        r->is_stored[to] = false;
        r->changes = (uint8_t)(3 * r->changes + r->rows[to]);
    }
    r->digests[e] = (uint8_t)(1 + (e != ENTRY_COPY ? r->reads[e] : 0) + 5 * r->changes);
    return e == ENTRY_RUN ? (uint8_t)(2 * w->run_read + (read == w->run_read)) : read;
}

/* A replica without faults, after `count` entries. */
static struct replica truth(const struct model *m, const struct world *w, uint8_t count,
                            uint8_t *out_outcome)
{
    struct replica r = {.rows = {FIRST, FIRST}};

    while (r.applied < count) {
        *out_outcome = execute(m, w, &r);
    }
    return r;
}

static struct witness_tally tally_of(const struct model *m, const struct world *w,
                                     int i)
{
    const struct replica *own = &w->replicas[i];
    struct witness_tally t = {QUORUM, QUORUM, .is_sound = own->is_sound};
    uint8_t e = (uint8_t)__builtin_ctz(own->doubts), other = 0;

    for (int k = 0; k < REPLICAS; k++) {
        const struct replica *r = &w->replicas[k];

        if (k == i) {
            continue;
        }
        if (r->applied <= e) {
            t.abstaining += r->is_lost || m->bug == BUG_SILENCE_CONSENTS;
        } else if (r->digests[e] == own->digests[e]) {
            t.agreeing++;
        } else {
            t.dissenting++;
            t.opposing += t.opposing == 0 || other == r->digests[e];
            other = r->digests[e];
        }
    }
    t.is_sound |= m->bug == BUG_DISSENT_IGNORED;
    t.majority -= m->bug == BUG_ONE_OUTVOTES;
    if (m->bug == BUG_NEEDS_ALL && t.agreeing == 1) {
        t.agreeing = 0;
    }
    return t;
}

static void check(struct replica *r)
{
    r->is_lost |= r->is_stale;
    r->is_sound = !r->is_stale;
}

static void outcomes_release(struct model *m, struct replica *r)
{
    for (int e = 0; e < r->applied; e++) {
        int earlier = m->bug == BUG_OVERTAKES ? 1 << e : (2 << e) - 1;

        if ((r->held >> e & 1) != 0 && (r->doubts & earlier) == 0) {
            search_require(&m->search, (r->wrong >> e & 1) == 0, WRONG);
            r->held &= (uint8_t) ~(1 << e);
        }
    }
}

/* The entry `e` has the index e + 1. */
static void preview_compare(const struct model *m, struct world *w)
{
    const struct preview *p = &w->preview;
    struct replica *r = &w->replicas[FAULTY];

    for (int e = 0; p->exists && e < r->applied; e++) {
        raft_index checkpoint = m->bug == BUG_OLD_PREVIEW ? 0 : r->checkpoint;
        raft_index index = m->bug == BUG_LATE_PREVIEW ? ENTRIES + 1 : (raft_index)e + 1;

        if (witness_rule_previews(p->base, checkpoint, index) &&
            p->rows[row_of(e)] == r->reads[e]) {
            r->unconfirmed &= (uint8_t) ~(1 << e);
        }
    }
}

static void preview_send(const struct model *m, struct world *w)
{
    const struct replica *from = &w->replicas[FAULTY + 1];
    struct replica *r = &w->replicas[FAULTY];
    int base = from->applied;

    w->preview = (struct preview){true, from->applied, {from->rows[0], from->rows[1]}};
    if (base > 0 && base <= r->applied &&
        (from->digests[base - 1] == r->digests[base - 1] || m->bug == BUG_ANY_BASE)) {
        r->unconfirmed &= (uint8_t) ~((1 << base) - 1);
    }
    preview_compare(m, w);
}

static void apply(struct model *m, struct world *w, int i)
{
    struct replica *r = &w->replicas[i];
    uint8_t bit = (uint8_t)(1 << r->applied);
    bool tells = r->applied != ENTRY_COPY && m->answerer[r->applied] == i;
    uint8_t outcome = execute(m, w, r), expected = 0;

    (void)truth(m, w, r->applied, &expected);
    search_require(&m->search, i == FAULTY || r->rows[0] != 2 * OLD + 2, SPREADS);
    if (i == FAULTY) {
        preview_compare(m, w);
    }
    if (!tells) {
        return;
    }
    if ((r->unconfirmed & (m->bug == BUG_TRUSTS_DELTA ? bit : UINT8_MAX)) != 0) {
        r->doubts |= bit;
        r->unconfirmed = 0;
    }
    r->held |= bit;
    r->wrong |= outcome != expected ? bit : 0;
    outcomes_release(m, r);
}

/* Takes the next step of replica `i` towards its next entry, if there is one. */
static void advance(struct model *m, struct world *w, int i)
{
    struct replica *r = &w->replicas[i];

    if (r->applied != ENTRY_RUN || w->has_run) {
        apply(m, w, i);
    } else if (m->answerer[ENTRY_RUN] == i) {
        w->has_run = true;
        w->run_read = r->rows[0];
    }
}

/* Acts on the verdict for the first entry in doubt. */
static void settle(struct model *m, struct world *w, int i)
{
    struct replica *r = &w->replicas[i];
    struct witness_tally t = tally_of(m, w, i);
    enum witness_verdict verdict = witness_rule_decide(&t);
    uint8_t first = (uint8_t)(r->doubts & -r->doubts);

    if (verdict == WITNESS_OUTVOTED) {
        search_require(&m->search, r->is_stale, BLAMED);
        r->is_lost = true;
    } else if (verdict == WITNESS_DISPUTED) {
        check(r);
    } else if (verdict != WITNESS_WAIT) {
        r->doubts -= first;
        r->unconfirmed |= verdict == WITNESS_WAIVED ? first : 0;
        r->is_sound = false;
        outcomes_release(m, r);
    }
}

/* A row goes missing, or row 0 returns to its first value. */
static void faults_add(struct model *m, const struct world *w)
{
    const struct replica *r = &w->replicas[FAULTY];
    struct world next;

    for (int fault = 0; fault < ROWS + 3 && !w->has_fault; fault++) {
        next = *w;
        next.has_fault = true;
        if (fault > ROWS) {
            next.replicas[FAULTY].is_dead = fault == ROWS + 1;
            next.replicas[FAULTY].is_lost = fault == ROWS + 2;
        } else if (r->is_stored[fault % ROWS]) {
            next.replicas[FAULTY].rows[fault % ROWS] = fault < ROWS ? OLD : FIRST;
            next.replicas[FAULTY].is_stale = true;
        }
        search_add(&m->search, &next);
    }
}

/* Returns true if the step changes the world. */
static bool step_add(struct model *m, const struct world *w, int i,
                     void (*step)(struct model *m, struct world *w, int i))
{
    struct world next = *w;

    step(m, &next, i);
    search_add(&m->search, &next);
    return memcmp(&next, w, sizeof next) != 0;
}

static void steps_add(struct model *m, const struct world *w)
{
    bool moves = false, waits = false;

    for (int i = 0; i < REPLICAS; i++) {
        const struct replica *r = &w->replicas[i];
        struct world next = *w;

        if (r->is_dead || r->is_lost) {
            continue;
        }
        if (r->doubts != 0) {
            moves |= step_add(m, w, i, settle);
            waits = true;
        }
        if (r->applied < ENTRIES) {
            moves |= step_add(m, w, i, advance);
        }
        if (i == FAULTY + 1) {
            preview_send(m, &next);
            search_add(&m->search, &next);
        }
        if (i == FAULTY) {
            next.replicas[i].checkpoint = r->applied;
            next.replicas[i].is_stored[0] = next.replicas[i].is_stored[1] = true;
            search_add(&m->search, &next);
        }
    }
    search_require(&m->search, moves || !waits, STUCK);
    faults_add(m, w);
}

/* The two healthy replicas are alike, so one of them answers for both. */
static const char *model_run(enum bug bug, uint32_t *io_states)
{
    struct model m = {.bug = bug};

    for (int choice = 0; choice < 8 && m.search.violation == NULL; choice++) {
        struct world w = {0};

        m.answerer[ENTRY_AGAIN] = (uint8_t)(choice & 1);
        m.answerer[ENTRY_RUN] = (uint8_t)(choice >> 1 & 1);
        m.answerer[ENTRY_HOT] = (uint8_t)(choice >> 2);
        for (int i = 0; i < REPLICAS; i++) {
            w.replicas[i] =
                (struct replica){.rows = {FIRST, FIRST}, .is_stored = {true, true}};
        }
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
        [BUG_TRUSTS_DELTA] = WRONG,     [BUG_OLD_PREVIEW] = WRONG,
        [BUG_LATE_PREVIEW] = WRONG,     [BUG_ANY_BASE] = WRONG,
        [BUG_OVERTAKES] = WRONG,        [BUG_NO_READ_SET] = SPREADS,
        [BUG_SILENCE_CONSENTS] = WRONG, [BUG_DISSENT_IGNORED] = WRONG,
        [BUG_ONE_OUTVOTES] = BLAMED,    [BUG_NEEDS_ALL] = STUCK,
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

    return cmocka_run_group_tests_name("server/witness_model", tests, NULL, NULL);
}
