/* tests/server/txn/test_read_claim_model.c - a model of read claims.
 *
 * Two groups have one key each. Readers read both keys in two rounds, with claims.
 * Each group has a put, and a transaction writes both keys by two-phase commit. The
 * model follows every order of their steps, for every order of their ages. Expiry acts
 * like a put.
 *
 * Two readers without faults check progress. Safety needs one reader, because a second
 * one only delays steps. A leader may then lose its claim at any time, a duplicate may
 * take the claim again, and the reader's coordinator may stop for good. */
#include "server/txn/read_claim_rule.h"
#include "tests/server/model_search.h"

enum {
    GROUPS = 2,
    READERS = 2,
    DECIDER = 0, /* The transaction's groups. */
    PARTICIPANT = 1,
    BY_PUT = 1, /* A key's value is the set of its writers. */
    BY_TXN = 2,
};

enum bug {
    BUG_NONE,
    BUG_TRUSTS_CLAIM,
    BUG_DUPLICATE_IS_CLEAN,
    BUG_IGNORES_LOCKS,
    BUG_NO_DEADLINE,
    BUG_NO_DRAIN,
    BUG_TXN_WAITS,
    BUG_TXN_PASSES,
    BUG_ALWAYS_YIELDS,
    BUG_NEVER_YIELDS,
    BUGS_COUNT,
};

static const char WRONG[] = "a reader returns a state that never existed during it";
static const char STUCK[] = "a request waits forever";
static const char READER_STARVES[] = "a put or a younger transaction fails a reader";
static const char WRITER_STARVES[] = "a waiting put is overtaken by a younger reader";

enum put_step {
    PUT_NEW,
    PUT_PARKED,
    PUT_LOGGED,
    PUT_DONE
};
enum txn_step {
    TXN_NEW,
    TXN_PREPARING,
    TXN_LOCKED,
    TXN_DECIDING,
    TXN_ENDING,
    TXN_DONE
};
enum read_step {
    READ_NEW,
    READ_CLAIMED,
    READ_COMPARED,
    READ_VALID,
    READ_CHANGED
};

struct reader {
    uint16_t states; /* One bit for each committed state since it began. */
    uint8_t step[GROUPS], seen[GROUPS];
    bool holds[GROUPS], is_marked[GROUPS]; /* Marked: the claim has seen a change. */
    bool has_stopped, unused;
};

struct world {
    struct reader readers[READERS];
    uint8_t value[GROUPS], put[GROUPS];
    uint8_t awaited_age[GROUPS]; /* Of a parked put. */
    uint8_t txn, faults_left;
};

struct model {
    struct search search;
    enum bug bug;
    uint8_t txn_age;
    bool has_faults, has_step;
};

static uint8_t reader_age(int r)
{
    return (uint8_t)(2 + 2 * r);
}

static struct read_claim_ages holders(const struct world *w, int g)
{
    struct read_claim_ages ages = {0};

    for (int r = 0; r < READERS; r++) {
        if (w->readers[r].holds[g]) {
            read_claim_ages_add(&ages, reader_age(r));
        }
    }
    return ages;
}

static bool is_locked(const struct world *w, int g)
{
    return g == PARTICIPANT && w->txn >= TXN_LOCKED && w->txn < TXN_DONE;
}

static bool has_unapplied(const struct world *w, int g)
{
    return w->put[g] == PUT_LOGGED ||
           w->txn == (g == DECIDER ? TXN_DECIDING : TXN_PREPARING);
}

static bool has_reached(const struct reader *r, enum read_step step)
{
    return r->step[0] >= step && r->step[1] >= step;
}

static uint16_t state_bit(int first, int second)
{
    return (uint16_t)(1 << (first * 4 + second));
}

static void step(struct model *m, struct world *w)
{
    int decided = w->txn == TXN_ENDING ? BY_TXN : 0;

    for (struct reader *r = w->readers; r < w->readers + READERS; r++) {
        if (has_reached(r, READ_VALID) || r->has_stopped || !m->has_faults) {
            r->states = 0;
        } else if (r->step[0] != READ_NEW || r->step[1] != READ_NEW) {
            r->states |= state_bit(w->value[DECIDER], w->value[PARTICIPANT] | decided);
        }
    }
    m->has_step = true;
    search_add(&m->search, w);
}

static void key_write(struct world *w, int g, uint8_t by)
{
    w->value[g] |= by;
    for (struct reader *r = w->readers; r < w->readers + READERS; r++) {
        r->is_marked[g] = r->holds[g];
    }
}

static void put_step(struct model *m, struct world w, int g)
{
    struct read_claim_ages ages = holders(&w, g);
    bool meets_lock = is_locked(&w, g) || (g == PARTICIPANT && w.txn == TXN_PREPARING);
    uint8_t awaited_age = meets_lock ? 0 : (uint8_t)ages.youngest;

    if (w.put[g] == PUT_LOGGED) {
        key_write(&w, g, BY_PUT);
        w.put[g] = PUT_DONE;
    } else if (!meets_lock && read_claim_rule_write(&ages, 0) == READ_CLAIM_PASS) {
        w.put[g] = PUT_LOGGED;
        w.awaited_age[g] = 0;
    } else if (w.put[g] == PUT_NEW || w.awaited_age[g] != awaited_age) {
        search_require(&m->search,
                       m->has_faults || w.awaited_age[g] == 0 ||
                           awaited_age < w.awaited_age[g],
                       WRITER_STARVES);
        w.put[g] = PUT_PARKED;
        w.awaited_age[g] = awaited_age;
    } else {
        return;
    }
    step(m, &w);
}

static void txn_step(struct model *m, struct world w)
{
    struct read_claim_ages ages = holders(&w, w.txn == TXN_NEW ? PARTICIPANT : DECIDER);
    enum read_claim_verdict verdict = READ_CLAIM_PASS;

    if (w.txn == TXN_NEW || (w.txn == TXN_LOCKED && m->bug == BUG_TXN_WAITS)) {
        verdict = read_claim_rule_write(&ages, 0);
    } else if (w.txn == TXN_LOCKED && m->bug != BUG_TXN_PASSES) {
        verdict = read_claim_rule_write(&ages, m->txn_age);
    } else if (w.txn == TXN_PREPARING && w.put[PARTICIPANT] == PUT_LOGGED) {
        return; /* That entry comes first. */
    } else if (w.txn >= TXN_DECIDING) {
        key_write(&w, w.txn == TXN_DECIDING ? DECIDER : PARTICIPANT, BY_TXN);
    }
    if (verdict != READ_CLAIM_WAIT) {
        bool had_step = m->has_step;

        /* An attempt that an existing claim will abort does not count as progress. */
        ages = holders(&w, DECIDER);
        w.txn = verdict == READ_CLAIM_ABORT ? TXN_NEW : (uint8_t)(w.txn + 1);
        step(m, &w);
        m->has_step = had_step || w.txn != TXN_PREPARING ||
                      read_claim_rule_write(&ages, m->txn_age) != READ_CLAIM_ABORT;
    }
}

static bool yields(const struct model *m, const struct world *w, int r, int g)
{
    if (m->bug == BUG_ALWAYS_YIELDS) {
        return w->put[g] == PUT_PARKED;
    }
    return m->bug != BUG_NEVER_YIELDS &&
           read_claim_rule_yields(reader_age(r), w->awaited_age[g]);
}

static void second_round(struct model *m, struct world *w, int index, int g)
{
    struct reader *r = &w->readers[index];
    int writers = r->seen[g] ^ w->value[g];
    bool has_changed =
        m->bug != BUG_TRUSTS_CLAIM && (r->holds[g] ? r->is_marked[g] : writers != 0);

    search_require(&m->search,
                   m->has_faults || !has_changed ||
                       (writers == BY_TXN && m->txn_age < reader_age(index)),
                   READER_STARVES);
    r->step[g] = has_changed ? READ_CHANGED : READ_VALID;
    r->seen[g] = has_changed ? 0 : w->value[g];
    r->holds[g] = r->is_marked[g] = false;
    search_require(&m->search,
                   !m->has_faults || r->step[0] != READ_VALID ||
                       r->step[1] != READ_VALID ||
                       (r->states & state_bit(r->seen[0], r->seen[1])) != 0,
                   WRONG);
    if (has_reached(r, READ_VALID)) {
        *r = (struct reader){.step = {READ_VALID, READ_VALID}};
    }
}

static void read_step(struct model *m, struct world w, int index, int g)
{
    struct reader *r = &w.readers[index];
    bool waits = is_locked(&w, g) && m->bug != BUG_IGNORES_LOCKS;

    if (r->step[g] == READ_NEW && !yields(m, &w, index, g)) {
        r->step[g] = READ_CLAIMED;
        r->holds[g] = true;
    } else if (r->step[g] == READ_CLAIMED && !waits &&
               (!has_unapplied(&w, g) || m->has_faults || m->bug == BUG_NO_DRAIN)) {
        r->step[g] = READ_COMPARED;
        r->seen[g] = w.value[g];
        r->is_marked[g] = false;
    } else if (r->step[g] == READ_COMPARED && !waits && has_reached(r, READ_COMPARED)) {
        second_round(m, &w, index, g);
    } else {
        return;
    }
    step(m, &w);
}

static void deadline_step(struct model *m, struct world w, int index, int g)
{
    struct reader *r = &w.readers[index];

    if (r->holds[g] && m->bug != BUG_NO_DEADLINE) {
        r->holds[g] = r->is_marked[g] = false;
        step(m, &w);
    }
}

static void faults_add(struct model *m, struct world w, int index, int g)
{
    struct reader *r = &w.readers[index];

    w.faults_left--;
    r->has_stopped = true;
    search_add(&m->search, &w);
    r->has_stopped = false;
    if (r->step[g] == READ_CLAIMED || r->step[g] == READ_COMPARED) {
        r->holds[g] = !r->holds[g]; /* Lost, or taken again by a duplicate. */
        r->is_marked[g] =
            r->holds[g] && r->seen[g] != w.value[g] && m->bug != BUG_DUPLICATE_IS_CLEAN;
        search_add(&m->search, &w);
    }
}

/* Only a stopped reader's deadline counts as progress: no other wait may need one. */
static void steps_add(struct model *m, const struct world *w)
{
    bool is_over = w->txn == TXN_DONE;

    m->has_step = false;
    if (!is_over) {
        txn_step(m, *w);
    }
    for (int g = 0; g < GROUPS; g++) {
        if (w->put[g] != PUT_DONE) {
            is_over = false;
            put_step(m, *w, g);
        }
        for (int r = 0; r < READERS; r++) {
            if (w->readers[r].has_stopped) {
                deadline_step(m, *w, r, g);
            } else if (w->readers[r].step[g] < READ_VALID) {
                is_over = false;
                read_step(m, *w, r, g);
                if (w->faults_left > 0) {
                    faults_add(m, *w, r, g);
                }
            }
        }
    }
    search_require(&m->search, is_over || m->has_step, STUCK);
}

/* Returns the first violation or NULL, and adds to the number of states. */
static const char *model_run(enum bug bug, bool has_faults, uint32_t *io_states)
{
    struct model m = {.bug = bug, .has_faults = has_faults};

    for (int r = 0; r <= READERS && m.search.violation == NULL; r++) {
        struct world w = {.faults_left = has_faults ? 3 : 0};

        if (has_faults) {
            w.readers[1] = (struct reader){.step = {READ_VALID, READ_VALID}};
        }
        m.txn_age = (uint8_t)(reader_age(r) - 1);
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
    assert_violation(BUG_NONE, model_run(BUG_NONE, false, &states), NULL);
    assert_violation(BUG_NONE, model_run(BUG_NONE, true, &states), NULL);
    print_message("%u states\n", states);
    assert_true(states > 10000);
}

static void each_rule_is_needed(void **state)
{
    static const struct {
        bool has_faults;
        const char *violation;
    } rows[BUGS_COUNT] = {
        [BUG_TRUSTS_CLAIM] = {true, WRONG},
        [BUG_DUPLICATE_IS_CLEAN] = {true, WRONG},
        [BUG_IGNORES_LOCKS] = {true, WRONG},
        [BUG_NO_DEADLINE] = {true, STUCK},
        [BUG_NO_DRAIN] = {false, READER_STARVES},
        [BUG_TXN_WAITS] = {false, STUCK},
        [BUG_TXN_PASSES] = {false, READER_STARVES},
        [BUG_ALWAYS_YIELDS] = {false, STUCK},
        [BUG_NEVER_YIELDS] = {false, WRITER_STARVES},
    };
    uint32_t states = 0;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, rows[bug].has_faults, &states),
                         rows[bug].violation);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rules_hold_in_every_state),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/read_claim_model", tests, NULL, NULL);
}
