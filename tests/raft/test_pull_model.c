/* tests/raft/test_pull_model.c - a model of Raft in which logs also grow without a
 * leader (raft/pull.h).
 *
 * Three replicas elect leaders, which append, replicate and commit. At any time a
 * replica sends a copy of its log, which arrives at any later time, at any replica, and
 * any number of times. The receiver takes one entry of it at a time. Any replica may
 * send and receive, so the model covers every choice of lost states.
 *
 * A log is the list of its terms. */
#include "raft/types.h"
#include "tests/server/model_search.h"

enum {
    REPLICAS = 3,
    ENTRIES_MAX = 2,
    TERMS_MAX = 4, /* As many as Figure 8 of the Raft paper needs. */
};

enum bug {
    BUG_NONE,
    BUG_ANY_LOG,      /* Entries are taken from a log that is not newer. */
    BUG_LONGER_LOG,   /* Logs are compared by their length. */
    BUG_COMPARE_ONCE, /* Logs are compared when the copy is sent. */
    BUG_SHORTER_VOTE, /* In place of a pull, a replica votes for a shorter log. */
    BUG_NO_CONFLICT,  /* A pull never replaces an entry. */
    BUGS_COUNT,
};

static const char LOST[] = "a replica without a committed entry is elected";
static const char STUCK[] = "a replica cannot get a log that the others vote for";

struct log {
    uint8_t terms[ENTRIES_MAX]; /* 0 after the last entry. */
};

struct replica {
    struct log log;
    uint8_t term, leads;
    uint8_t ackers[ENTRIES_MAX]; /* Leader: a set of replicas for each own entry. */
};

struct world {
    struct replica replicas[REPLICAS];
    struct log committed;
    uint8_t commit_term;
    struct log copy;
    uint8_t was_older; /* BUG_COMPARE_ONCE: the set of replicas with an older log. */
};

struct model {
    struct search search;
    enum bug bug;
    int w;
};

static struct raft_pos last_of(struct log log)
{
    struct raft_pos last = {0};

    while (last.index < ENTRIES_MAX && log.terms[last.index] != 0) {
        last.term = log.terms[last.index++];
    }
    return last;
}

static bool is_newer(struct log a, struct log b)
{
    return raft_pos_is_newer(last_of(a), last_of(b));
}

/* Returns the number of entries that both logs begin with. */
static uint32_t common_count(struct log a, struct log b)
{
    uint32_t count = 0;

    while (count < ENTRIES_MAX && a.terms[count] != 0 &&
           a.terms[count] == b.terms[count]) {
        count++;
    }
    return count;
}

/* Takes the first entry that `log` lacks, and drops those that conflict with it. */
static struct log with_next(struct log log, struct log from)
{
    uint32_t at = common_count(log, from);

    if (at < last_of(from).index) {
        memset(log.terms + at, 0, ENTRIES_MAX - at);
        log.terms[at] = from.terms[at];
    }
    return log;
}

static void term_enter(struct replica *p, uint8_t term)
{
    if (term > p->term) {
        *p = (struct replica){.log = p->log, .term = term};
    }
}

static void elections_add(struct model *m, const struct world *w, uint32_t self)
{
    const struct replica *p = &w->replicas[self];

    for (uint32_t i = 0; i < REPLICAS; i++) {
        const struct replica *voter = &w->replicas[i];
        uint8_t term = (uint8_t)((p->term > voter->term ? p->term : voter->term) + 1);
        struct world next = *w;

        if (i == self || (is_newer(voter->log, p->log) && m->bug != BUG_SHORTER_VOTE)) {
            continue;
        }
        search_require(&m->search,
                       term <= w->commit_term || common_count(p->log, w->committed) ==
                                                     last_of(w->committed).index,
                       LOST);
        if (term <= TERMS_MAX) {
            term_enter(&next.replicas[i], term);
            term_enter(&next.replicas[self], term);
            next.replicas[self].leads = true;
            search_add(&m->search, &next);
        }
    }
}

/* An acknowledgment stays valid, whatever its sender does afterwards. */
static void ack(struct model *m, struct world *w, uint32_t self, uint32_t from)
{
    struct replica *p = &w->replicas[self];
    uint32_t held = common_count(p->log, w->replicas[from].log);

    for (uint32_t i = 0; i < held; i++) {
        if (p->log.terms[i] != p->term) {
            continue;
        }
        p->ackers[i] |= (uint8_t)(1u << from);
        if (__builtin_popcount(p->ackers[i]) >= m->w &&
            i >= last_of(w->committed).index) {
            memcpy(w->committed.terms, p->log.terms, i + 1);
            w->commit_term = p->term;
        }
    }
}

static void leader_steps_add(struct model *m, const struct world *w, uint32_t self)
{
    const struct replica *p = &w->replicas[self];
    raft_index last = last_of(p->log).index;

    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct world next = *w;
        struct replica *to = &next.replicas[i];

        if (i == self && last < ENTRIES_MAX) {
            to->log.terms[last] = p->term;
        } else if (i != self && to->term <= p->term) {
            term_enter(to, p->term);
            to->log = with_next(to->log, p->log);
        } else {
            continue;
        }
        ack(m, &next, self, i);
        search_add(&m->search, &next);
    }
}

static bool may_pull(const struct model *m, const struct world *w, uint32_t self)
{
    struct log own = w->replicas[self].log;

    switch (m->bug) {
    case BUG_ANY_LOG:
        return true;
    case BUG_LONGER_LOG:
        return last_of(w->copy).index > last_of(own).index || is_newer(w->copy, own);
    case BUG_COMPARE_ONCE:
        return (w->was_older >> self & 1) != 0;
    case BUG_NO_CONFLICT:
        return is_newer(w->copy, own) &&
               common_count(own, w->copy) == last_of(own).index;
    default:
        return is_newer(w->copy, own);
    }
}

static void pull(struct world *w, uint32_t self)
{
    struct replica *p = &w->replicas[self];

    term_enter(p, (uint8_t)last_of(w->copy).term); /* The least term of its sender. */
    p->log = with_next(p->log, w->copy);
}

static void copy_send(const struct model *m, struct world *w, uint32_t from)
{
    w->copy = w->replicas[from].log;
    w->was_older = 0;
    for (uint32_t i = 0; m->bug == BUG_COMPARE_ONCE && i < REPLICAS; i++) {
        w->was_older |= (uint8_t)(is_newer(w->copy, w->replicas[i].log) << i);
    }
}

/* Supposes that only this replica has a state, and pulls from each of the others. */
static void recovery_check(struct model *m, struct world w, uint32_t self)
{
    for (uint32_t from = 0; from < REPLICAS; from++) {
        copy_send(m, &w, from);
        for (uint32_t i = 0; i < ENTRIES_MAX && may_pull(m, &w, self); i++) {
            pull(&w, self);
        }
    }
    for (uint32_t i = 0; i < REPLICAS; i++) {
        search_require(&m->search, !is_newer(w.replicas[i].log, w.replicas[self].log),
                       STUCK);
    }
}

static const char *model_run(enum bug bug, int write_quorum, uint32_t *out_states)
{
    struct model m = {.bug = bug, .w = write_quorum};
    struct world w = {0};

    search_init(&m.search, sizeof w);
    search_add(&m.search, &w);
    while (search_next(&m.search, &w)) {
        for (uint32_t i = 0; i < REPLICAS; i++) {
            struct world next = w;

            elections_add(&m, &w, i);
            if (w.replicas[i].leads) {
                leader_steps_add(&m, &w, i);
                next.replicas[i] = (struct replica){.log = w.replicas[i].log,
                                                    .term = w.replicas[i].term};
            } else if (may_pull(&m, &w, i)) {
                pull(&next, i);
            }
            search_add(&m.search, &next);
            next = w;
            copy_send(&m, &next, i);
            search_add(&m.search, &next);
            if (bug == BUG_NONE || bug == BUG_NO_CONFLICT) {
                recovery_check(&m, w, i);
            }
        }
    }
    search_close(&m.search);
    *out_states = m.search.count;
    return m.search.violation;
}

static void pulls_lose_nothing_and_end_with_the_newest_log(void **state)
{
    (void)state;
    for (int write_quorum = 2; write_quorum <= REPLICAS; write_quorum++) {
        uint32_t states;

        assert_violation(BUG_NONE, model_run(BUG_NONE, write_quorum, &states), NULL);
        print_message("W=%d: %u states\n", write_quorum, states);
        assert_true(states > 10000);
    }
}

static void each_rule_is_needed(void **state)
{
    static const char *const violations[BUGS_COUNT] = {
        [BUG_ANY_LOG] = LOST,      [BUG_LONGER_LOG] = LOST,   [BUG_COMPARE_ONCE] = LOST,
        [BUG_SHORTER_VOTE] = LOST, [BUG_NO_CONFLICT] = STUCK,
    };
    uint32_t states;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, 2, &states), violations[bug]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pulls_lose_nothing_and_end_with_the_newest_log),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("raft/pull_model", tests, NULL, NULL);
}
