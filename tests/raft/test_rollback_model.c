/* tests/raft/test_rollback_model.c - a model of rollbacks during a membership change.
 *
 * Replica 1 leads, replaces voter 3 with 4, and writes. At any time one replica goes
 * back to any earlier log. Once the leader has stopped, a second replica may suspect a
 * rollback without having lost anything. The model follows every order of replication,
 * commits and reports, and checks in each state who could be elected.
 *
 * All entries are of one term, so a log is its length. Votes are decided by
 * raft_rollback_may_vote(); the two ends of a suspicion are restated here. */
#include "raft/quorum.h"
#include "raft/state.h"
#include "tests/server/model_search.h"

enum {
    REPLICAS = 4,
    ALL = (1 << REPLICAS) - 1,
};

enum entry {
    ENTRY_OLD = 1,
    ENTRY_JOINT,
    ENTRY_NEW,
    ENTRY_WRITE,
};

enum bug {
    BUG_NONE,
    BUG_OWN_VOTERS,  /* Only the voters of the replica's own log must report. */
    BUG_SAME_VOTERS, /* A log with other voters never gets a vote. */
    BUG_ANY_LOG,     /* After the reports, a log need not be the newest. */
    BUG_LOW_GOAL,    /* The goal is only what the replica has of the committed log. */
    BUG_MOVING_GOAL, /* Every commit raises the goal. */
    BUGS_COUNT,
};

static const char LOST[] = "a replica without a committed entry can be elected";
static const char STUCK[] = "all replicas have reported, but none can be elected";
static const char CHASES[] = "later commits keep a replica from catching up";

struct replica {
    uint8_t last, is_suspected;
    uint8_t reporters, newest;  /* A set of replicas, and their longest log. */
    uint8_t goal, first_commit; /* 0 until the leader has reported its commit index. */
};

struct world {
    struct replica replicas[REPLICAS];
    uint8_t commit, has_leader, suspicions, unused[5];
};

struct model {
    struct search search;
    enum bug bug;
    struct raft raft;
};

static const struct raft_config *config_at(uint8_t last)
{
    static const struct raft_config configs[] = {
        [ENTRY_OLD] = {.voters_count = 3, .voters = {1, 2, 3}},
        [ENTRY_JOINT] = {.voters_count = 3,
                         .voters = {1, 2, 4},
                         .voters_old_count = 3,
                         .voters_old = {1, 2, 3}},
        [ENTRY_NEW] = {.voters_count = 3, .voters = {1, 2, 4}},
    };

    return &configs[last < ENTRY_NEW ? last : ENTRY_NEW];
}

static uint64_t is_in_set(const void *set, raft_id id)
{
    return *(const uint32_t *)set >> (id - 1) & 1;
}

static bool is_quorum(uint8_t last, uint32_t set)
{
    return raft_quorum_majority(config_at(last), is_in_set, &set) == 1;
}

static bool would_vote(struct model *m, const struct world *w, uint32_t self,
                       uint8_t last)
{
    const struct replica *p = &w->replicas[self];
    struct raft *r = &m->raft;
    struct raft_rollback *d = &r->rollback;

    if (last < p->last || !p->is_suspected) {
        return last >= p->last;
    }
    if (m->bug == BUG_SAME_VOTERS && config_at(last) != config_at(p->last)) {
        return false;
    }
    *d = (struct raft_rollback){
        .on = true, .terms_known = true, .newest = {p->newest, 1}};
    for (uint32_t i = 0; i < REPLICAS; i++) {
        if (i != self && (p->reporters >> i & 1) != 0) {
            d->logs_seen[d->logs_seen_count++] = i + 1;
        }
    }
    r->configs.now = *config_at(m->bug == BUG_OWN_VOTERS ? p->last : p->newest);
    d->newest_voters = raft_rollback_voters_hash(r);
    r->o.id = self + 1;
    r->configs.now = *config_at(p->last);
    r->log.last = (struct raft_pos){p->last, 1};
    return raft_rollback_may_vote(
        r, (struct raft_pos){m->bug == BUG_ANY_LOG ? p->newest : last, 1});
}

/* Returns true if some replica can be elected. */
static bool elections_check(struct model *m, const struct world *w)
{
    bool has_winner = false;

    for (uint32_t self = 0; self < REPLICAS; self++) {
        const struct replica *p = &w->replicas[self];
        uint32_t votes = 0;

        for (uint32_t i = 0; !p->is_suspected && i < REPLICAS; i++) {
            votes |= (uint32_t)would_vote(m, w, i, p->last) << i;
        }
        if (is_quorum(p->last, votes)) {
            search_require(&m->search, p->last >= w->commit, LOST);
            has_winner = true;
        }
    }
    return has_winner;
}

static bool may_end(const struct world *w, const struct replica *p)
{
    bool has_newest = p->newest <= p->last;

    for (uint32_t i = 0; i < REPLICAS; i++) {
        has_newest &= (p->reporters >> i & 1) != 0 ||
                      !raft_quorum_votes(config_at(p->last), i + 1);
    }
    return has_newest || (w->has_leader && p->goal != 0 && p->last >= p->goal);
}

static void leader_steps_add(struct model *m, const struct world *w)
{
    uint8_t last = w->replicas[0].last;
    uint32_t holders = 0;
    struct world next;

    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct replica *p = &next.replicas[i];

        next = *w;
        holders |= (uint32_t)(p->last > w->commit) << i;
        /* C_new follows the commit of the joint configuration (§6). */
        if (i > 0 ? p->last < last
                  : last < ENTRY_WRITE && (last != ENTRY_JOINT || w->commit == last)) {
            p->last++;
            search_add(&m->search, &next);
        }
        next = *w;
        if (p->is_suspected && (p->goal == 0 || m->bug == BUG_MOVING_GOAL)) {
            p->first_commit = p->goal == 0 ? w->commit : p->first_commit;
            p->goal = m->bug == BUG_LOW_GOAL ? KV_MIN(w->commit, p->last) : w->commit;
            search_add(&m->search, &next);
        }
    }
    next = *w;
    next.commit += is_quorum(last, holders);
    search_add(&m->search, &next);
    next = *w;
    next.has_leader = false;
    for (uint32_t i = 0; i < REPLICAS; i++) {
        next.replicas[i].goal = next.replicas[i].first_commit = 0;
    }
    search_add(&m->search, &next);
}

static void rollbacks_add(struct model *m, struct world w, uint32_t self)
{
    uint8_t last = w.replicas[self].last;
    uint8_t oldest = w.suspicions++ == 0 ? ENTRY_OLD : last;

    if (w.suspicions > (w.has_leader ? 1 : 2) || (w.has_leader && self == 0)) {
        return;
    }
    for (; last >= oldest; last--) {
        w.replicas[self] = (struct replica){.last = last,
                                            .is_suspected = true,
                                            .reporters = (uint8_t)(1u << self),
                                            .newest = ENTRY_OLD};
        search_add(&m->search, &w);
    }
}

/* Returns true if the replica has yet to get a report or to end its suspicion. */
static bool recovery_steps_add(struct model *m, const struct world *w, uint32_t self)
{
    const struct replica *p = &w->replicas[self];
    struct world next;

    for (uint32_t i = 0; i < REPLICAS; i++) {
        if (i != self) {
            next = *w;
            next.replicas[self].reporters |= (uint8_t)(1u << i);
            next.replicas[self].newest = KV_MAX(p->newest, w->replicas[i].last);
            search_add(&m->search, &next);
        }
    }
    if (!may_end(w, p)) {
        search_require(&m->search, p->goal == 0 || p->last < p->first_commit, CHASES);
        return p->reporters != ALL;
    }
    next = *w;
    next.replicas[self] = (struct replica){.last = p->last};
    search_add(&m->search, &next);
    return true;
}

static const char *model_run(enum bug bug, uint32_t *out_states)
{
    static struct model m;
    struct world w = {.commit = ENTRY_OLD, .has_leader = true};

    for (uint32_t i = 0; i < REPLICAS; i++) {
        w.replicas[i].last = ENTRY_OLD;
    }
    m.bug = bug;
    search_init(&m.search, sizeof w);
    search_add(&m.search, &w);
    while (search_next(&m.search, &w)) {
        bool is_live = elections_check(&m, &w);

        if (w.has_leader) {
            leader_steps_add(&m, &w);
        }
        for (uint32_t i = 0; i < REPLICAS; i++) {
            rollbacks_add(&m, w, i);
            is_live |= w.replicas[i].is_suspected && recovery_steps_add(&m, &w, i);
        }
        search_require(&m.search, is_live, STUCK);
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
        [BUG_OWN_VOTERS] = LOST, [BUG_SAME_VOTERS] = STUCK,  [BUG_ANY_LOG] = LOST,
        [BUG_LOW_GOAL] = LOST,   [BUG_MOVING_GOAL] = CHASES,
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

    return cmocka_run_group_tests_name("raft/rollback_model", tests, NULL, NULL);
}
