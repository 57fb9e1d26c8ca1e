/* tests/server/txn/test_parallel_model.c - a model of the attempts in which all groups
 * decide (server/txn/coordinator_parallel.c).
 *
 * Three groups have prepared one transaction. In their first term they are led by the
 * node of its coordinator, and in their second by others. The model follows every order
 * of messages, commits, timeouts, elections with lost entries, queries, deletions of
 * decisions and backup barriers, and a crash of the coordinator at any point. Locks and
 * receipts are as for a delegated attempt, which test_coordinator_model.c covers.
 *
 * The decisions are those of server/apply/txn_rule.h, which kvd runs too. The BUG_*
 * variants ignore one rule each, and tests/mutants.tsv plants bugs in the rules.
 * Tier: ci */
#include "server/apply/txn_rule.h"
#include "tests/server/model_search.h"

enum {
    GROUPS = 3,
    ALL = (1 << GROUPS) - 1,
    LOG_MAX = 3,
};

enum bug {
    BUG_NONE,
    BUG_ANY_TERM,
    BUG_ASKS_ONE,
    BUG_NOT_OPEN,
    BUG_NOT_IN_DOUBT,
    BUG_NOT_INHERITED,
    BUG_NO_DECISION,
    BUG_ABORTS_IN_DOUBT,
    BUG_FORGETS_EARLY,
    BUG_NO_TAKEOVER,
    BUG_PASSES_BARRIER,
    BUGS_COUNT,
};

static const char TORN[] = "one part is applied, and another is aborted";
static const char UNLOCKED[] =
    "a key that was only read is free before the commit point";
static const char DENIED[] = "the client is told that nothing was applied";
static const char BACKUP[] = "a backup has a part of the transaction";
static const char STUCK[] = "a lock or a decision stays forever";

enum entry {
    ENTRY_NONE,
    ENTRY_DECIDES_1, /* A deciding END that was appended in term 1, */
    ENTRY_DECIDES_2, /* or in term 2. */
    ENTRY_END,
    ENTRY_ABORT,
};

enum part_state {
    PREPARED,
    APPLIED,
    ABORTED
};
enum reply {
    REPLY_NONE,
    REPLY_PENDING,
    REPLY_DONE,
    REPLY_REFUSED,
    REPLY_UNKNOWN
};
enum phase {
    VOTED,
    DECIDING,
    ENDING,
    GONE
};
enum hold {
    HOLD_NONE,
    HOLD_DRAINING,
    HOLD_CONFIRMED
};

struct group {
    uint8_t term; /* 1 or 2; see term_of(). 0: the leader has crashed. */
    uint8_t part;
    uint8_t log[LOG_MAX]; /* The entries that are not applied. */
    uint8_t unsettled;    /* So many of them precede an answer to txn.ask. */
    uint8_t voids;        /* A bit for each group that has answered so. */
    uint8_t hold, hold_upto;
    uint8_t reply;    /* To the deciding END, at the coordinator. */
    bool has_request; /* That END is in a queue, or on its way to another leader. */
    bool has_decision, must_scan, resends, may_forget;
    bool unused;
};

struct world {
    struct group groups[GROUPS];
    uint8_t phase, elections;
    bool is_denied, is_decided;
    uint8_t unused[4];
};

struct model {
    struct search search;
    enum bug bug;
    uint8_t workers; /* A bit for each group with operations in the branch. */
    uint8_t elections_max;
    bool has_barrier;
};

/* The arguments of a step, which returns false if it is not enabled. */
struct at {
    struct model *m;
    struct world *w;
    struct group *g;
    int i;
};

static bool works(const struct at *a, int i)
{
    return (a->m->workers >> i & 1) != 0;
}

/* No two groups have the same Raft term. */
static uint64_t term_of(int group, uint8_t term)
{
    return (uint64_t)(2 * group + term);
}

static struct part_member member_of(const struct at *a, int i)
{
    return (struct part_member){.lists = works(a, i) ? 1 << RPC_TXN_THEN : 0};
}

static bool has_work(const struct at *a, int i)
{
    struct part_member m = member_of(a, i);

    return txn_rule_has_work(&m, RPC_TXN_THEN);
}

static uint8_t log_count(const struct group *g)
{
    return (uint8_t)strnlen((const char *)g->log, LOG_MAX);
}

/* A second copy of an entry would find no part. */
static bool log_add(struct group *g, enum entry entry)
{
    if (g->term == 0 || log_count(g) == LOG_MAX ||
        memchr(g->log, entry, LOG_MAX) != NULL) {
        return false;
    }
    g->log[log_count(g)] = entry;
    return true;
}

/* ---- the coordinator ---- */

/* Ordinary ENDs are repeated until they are acknowledged, so their replies need no
 * state. */
static void attempt_describe(const struct at *a, bool is_ending,
                             struct txn_attempt *out)
{
    out->is_parallel = true;
    out->count = GROUPS;
    for (int i = 0; i < GROUPS; i++) {
        const struct group *g = &a->w->groups[i];

        out->shares[i] = (struct txn_share){
            .has_work = has_work(a, i),
            .has_ended = is_ending ? !has_work(a, i) || g->part != PREPARED
                                   : g->reply == REPLY_DONE,
            .error = g->reply == REPLY_UNKNOWN   ? KV_EUNKNOWN
                     : g->reply == REPLY_REFUSED ? KV_ETIMEOUT
                                                 : 0};
    }
}

/* Returns a bit for each deciding group. */
static unsigned deciders_of(const struct at *a)
{
    uint16_t indexes[PART_MEMBERS_MAX];
    struct txn_attempt attempt;
    unsigned bits = 0;
    uint32_t count;

    attempt_describe(a, false, &attempt);
    count = txn_rule_deciders(&attempt, indexes);
    for (uint32_t i = 0; i < count; i++) {
        bits |= 1u << indexes[i];
    }
    return bits;
}

static bool all_have_ended(const struct at *a)
{
    struct txn_attempt attempt;

    attempt_describe(a, true, &attempt);
    return txn_rule_first_unended(&attempt) == GROUPS;
}

static bool decide(const struct at *a)
{
    if (a->w->phase != VOTED) {
        return false;
    }
    a->w->phase = DECIDING;
    for (int i = 0; i < GROUPS; i++) {
        a->w->groups[i].has_request = has_work(a, i);
        a->w->groups[i].reply = has_work(a, i) ? REPLY_PENDING : REPLY_NONE;
    }
    return true;
}

static void coordinator_end(struct world *w, enum phase phase)
{
    w->phase = phase;
    for (int i = 0; i < GROUPS; i++) {
        w->groups[i].reply = REPLY_NONE;
    }
}

static void deciders_take_over(const struct at *a)
{
    unsigned deciders = deciders_of(a);

    for (int i = 0; i < GROUPS; i++) {
        struct group *g = &a->w->groups[i];

        if (g->term == 1 && (deciders >> i & 1) != 0) {
            g->unsettled = a->m->bug == BUG_NOT_IN_DOUBT ? 0 : log_count(g);
            g->must_scan = a->m->bug != BUG_NO_TAKEOVER;
        }
    }
    coordinator_end(a->w, GONE);
}

static bool conclude(const struct at *a)
{
    struct txn_attempt attempt;
    enum txn_outcome outcome;

    for (int i = 0; i < GROUPS; i++) {
        if (a->w->phase != DECIDING || a->w->groups[i].reply == REPLY_PENDING) {
            return false;
        }
    }
    attempt_describe(a, false, &attempt);
    outcome = txn_rule_outcome(&attempt);
    if (outcome == TXN_COMMITTED) {
        coordinator_end(a->w, ENDING);
    } else if (outcome == TXN_IN_DOUBT && a->m->bug != BUG_ABORTS_IN_DOUBT) {
        deciders_take_over(a);
    } else {
        a->w->is_denied = true;
        coordinator_end(a->w, GONE);
    }
    return true;
}

static bool finish(const struct at *a)
{
    bool is_early = a->m->bug == BUG_FORGETS_EARLY;
    struct txn_attempt attempt;
    unsigned deciders;

    if (a->w->phase != ENDING || (!all_have_ended(a) && !is_early)) {
        return false;
    }
    attempt_describe(a, true, &attempt);
    deciders = txn_rule_leaves_decisions(&attempt) ? deciders_of(a) : 0;
    for (int i = 0; i < GROUPS; i++) {
        struct group *g = &a->w->groups[i];

        if (g->term == 1 && (deciders >> i & 1) != 0 && (g->has_decision || is_early)) {
            g->may_forget = true;
        }
    }
    a->w->phase = GONE;
    return true;
}

/* Before the decision it aborts. Afterwards it may leave the ENDs to the groups at any
 * time. */
static bool give_up(const struct at *a)
{
    if (a->w->phase == VOTED) {
        a->w->is_denied = true;
        a->w->phase = GONE;
        return true;
    }
    if (a->w->phase != ENDING) {
        return false;
    }
    deciders_take_over(a);
    return true;
}

/* A request that is only queued here ends for certain. */
static bool time_out(const struct at *a)
{
    if (a->g->reply != REPLY_PENDING) {
        return false;
    }
    a->g->reply = REPLY_UNKNOWN;
    if (a->g->has_request && a->g->term == 1) {
        a->g->has_request = false;
        a->g->reply = REPLY_REFUSED;
    }
    return true;
}

static bool crash(const struct at *a)
{
    if (a->m->elections_max < GROUPS) {
        return false;
    }
    for (struct group *g = a->w->groups; g < a->w->groups + GROUPS; g++) {
        g->term = g->term == 1 ? 0 : g->term;
    }
    coordinator_end(a->w, GONE);
    return true;
}

/* ---- messages ---- */

static void reply_send(struct group *g, enum reply reply)
{
    g->reply = g->reply == REPLY_PENDING ? (uint8_t)reply : g->reply;
}

static bool deciding_end_arrives(const struct at *a)
{
    if (!a->g->has_request) {
        return false;
    }
    a->g->has_request = false;
    if (a->g->hold != HOLD_NONE && a->m->bug != BUG_PASSES_BARRIER) {
        reply_send(a->g, REPLY_REFUSED);
        return true;
    }
    return log_add(a->g, a->g->term == 1 ? ENTRY_DECIDES_1 : ENTRY_DECIDES_2);
}

static bool end_arrives(const struct at *a)
{
    bool is_sent = a->w->phase == ENDING;

    for (int i = 0; i < GROUPS; i++) {
        is_sent = is_sent || (a->w->groups[i].resends && a->w->groups[i].term != 0);
    }
    return is_sent && has_work(a, a->i) && a->g->part == PREPARED &&
           log_add(a->g, ENTRY_END);
}

/* The coordinator's aborts may be lost. */
static bool abort_arrives(const struct at *a)
{
    bool is_sent = a->w->is_denied || (a->w->phase == ENDING && !has_work(a, a->i));

    return is_sent && a->g->part == PREPARED && log_add(a->g, ENTRY_ABORT);
}

/* ---- a group ---- */

static void part_commit(const struct at *a)
{
    for (int i = 0; i < GROUPS && !a->w->is_decided; i++) {
        search_require(&a->m->search, works(a, i) || a->w->groups[i].part == PREPARED,
                       UNLOCKED);
    }
    a->w->is_decided = true;
    a->g->part = APPLIED;
}

static void deciding_end_apply(const struct at *a, uint8_t entry_term)
{
    uint8_t others[(GROUPS - 1) * PART_MEMBER_BYTES], *at = others;
    struct part end = {.hash = term_of(a->i, 1),
                       .list = RPC_TXN_THEN,
                       .members = kv_bytes(others, sizeof others)};

    for (int distance = 1; distance < GROUPS; distance++) {
        struct part_member m = member_of(a, (a->i + distance) % GROUPS);

        at = part_member_put(at, &m);
    }
    if (a->g->part != PREPARED ||
        (!txn_rule_end_counts(&end, term_of(a->i, entry_term)) &&
         a->m->bug != BUG_ANY_TERM)) {
        reply_send(a->g, REPLY_REFUSED);
        return;
    }
    part_commit(a);
    a->g->has_decision = txn_rule_stores_decision(&end) && a->m->bug != BUG_NO_DECISION;
    reply_send(a->g, REPLY_DONE);
}

static bool apply(const struct at *a)
{
    struct group *g = a->g;
    enum entry entry = g->log[0];

    if (entry == ENTRY_NONE || g->term == 0) {
        return false;
    }
    memmove(g->log, g->log + 1, LOG_MAX - 1);
    g->log[LOG_MAX - 1] = ENTRY_NONE;
    g->unsettled = (uint8_t)(g->unsettled - (g->unsettled > 0));
    g->hold_upto = (uint8_t)(g->hold_upto - (g->hold_upto > 0));
    if (entry == ENTRY_DECIDES_1 || entry == ENTRY_DECIDES_2) {
        deciding_end_apply(a, entry == ENTRY_DECIDES_1 ? 1 : 2);
    } else if (g->part == PREPARED && entry == ENTRY_END) {
        part_commit(a);
    } else if (g->part == PREPARED) {
        g->part = ABORTED;
    }
    g->voids = g->part == PREPARED ? g->voids : 0;
    return true;
}

/* Indexes count from the applied entry. The unsettled entries of a second leader are
 * those that it has inherited. */
static bool is_settled(const struct group *g)
{
    return txn_rule_is_settled(
        &(struct txn_progress){.term = g->term,
                               .applied_term = g->unsettled > 0 ? 1 : g->term,
                               .in_doubt_upto = g->term == 1 ? g->unsettled : 0});
}

/* The answers of one query come at different times, so they are collected. */
static bool ask(const struct at *a, int distance)
{
    int k = (a->i + distance) % GROUPS;
    const struct group *asked = &a->w->groups[k];
    const struct attempt_id id = {.group = 0, .term = term_of(0, 1)};
    bool is_running = asked->term == 1 && a->w->phase <= DECIDING;
    struct txn_asked answer = {
        .is_confirmed = asked->term != 0,
        .is_settled = is_settled(asked),
        .is_open =
            txn_rule_is_open(&id, (uint32_t)k, term_of(k, asked->term), is_running) &&
            a->m->bug != BUG_NOT_OPEN,
        .is_named = asked->has_decision && has_work(a, a->i)};

    if (a->g->part != PREPARED || a->g->term == 0 || !txn_rule_is_void(&answer)) {
        return false;
    }
    a->g->voids |= (uint8_t)(a->m->bug == BUG_ASKS_ONE ? ALL : 1 << k | 1 << a->i);
    return true;
}

static bool ask_next(const struct at *a)
{
    return ask(a, 1);
}

static bool ask_previous(const struct at *a)
{
    return ask(a, 2);
}

static bool abort_void(const struct at *a)
{
    return a->g->voids == ALL && log_add(a->g, ENTRY_ABORT);
}

/* A scan leaves a decision to a coordinator that runs on the same node. */
static bool scan(const struct at *a)
{
    struct group *g = a->g;

    if (!g->must_scan || !is_settled(g) || g->term == 0) {
        return false;
    }
    g->must_scan = false;
    g->resends = g->has_decision && (g->term == 2 || a->w->phase == GONE);
    return true;
}

static bool forget(const struct at *a)
{
    struct group *g = a->g;

    if (g->term == 0 || !g->has_decision ||
        !(g->may_forget || (g->resends && all_have_ended(a)))) {
        return false;
    }
    g->has_decision = g->may_forget = g->resends = false;
    return true;
}

/* The new leader has the first `kept` entries. A lost END is routed again. */
static bool elect(const struct at *a, uint8_t kept)
{
    struct group *g = a->g;

    if (g->term == 2 || kept > log_count(g) || a->w->elections == a->m->elections_max) {
        return false;
    }
    a->w->elections++;
    if (memchr(g->log + kept, ENTRY_DECIDES_1, LOG_MAX - kept) != NULL) {
        g->has_request = g->reply == REPLY_PENDING;
    }
    memset(g->log + kept, ENTRY_NONE, LOG_MAX - kept);
    g->term = 2;
    g->unsettled = a->m->bug == BUG_NOT_INHERITED ? 0 : kept;
    g->must_scan = true;
    g->resends = g->may_forget = false;
    g->voids = 0;
    return true;
}

static bool elect_with_all(const struct at *a)
{
    return elect(a, log_count(a->g));
}

static bool elect_with_one(const struct at *a)
{
    return elect(a, 1);
}

static bool elect_with_none(const struct at *a)
{
    return elect(a, 0);
}

static bool elect_after_crash(const struct at *a)
{
    return a->g->term == 0 && elect_with_all(a);
}

static bool hold(const struct at *a)
{
    struct group *g = a->g;

    if (a->m->has_barrier && g->hold == HOLD_NONE) {
        g->hold = HOLD_DRAINING;
        g->hold_upto = log_count(g);
        return true;
    }
    if (g->hold != HOLD_DRAINING || g->hold_upto > 0 || g->has_decision) {
        return false;
    }
    g->hold = HOLD_CONFIRMED;
    return true;
}

/* ---- the search ---- */

static const struct {
    bool (*happen)(const struct at *a);
    bool is_sure; /* It happens without a fault. */
} steps[] = {
    {decide, true},
    {conclude, true},
    {finish, true},
    {deciding_end_arrives, true},
    {end_arrives, true},
    {apply, true},
    {ask_next, true},
    {ask_previous, true},
    {abort_void, true},
    {scan, true},
    {forget, true},
    {elect_after_crash, true},
    {hold, true},
    {give_up, false},
    {time_out, false},
    {crash, false},
    {abort_arrives, false},
    {elect_with_all, false},
    {elect_with_one, false},
    {elect_with_none, false},
};

static void world_check(struct model *m, const struct world *w, bool is_at_rest)
{
    unsigned states = 0, holds = 0;

    for (int i = 0; i < GROUPS; i++) {
        const struct group *g = &w->groups[i];

        states |= (m->workers >> i & 1) != 0 ? 1u << g->part : 0;
        holds |= 1u << g->hold;
        search_require(&m->search,
                       !is_at_rest || (g->part != PREPARED && !g->has_decision &&
                                       g->hold != HOLD_DRAINING),
                       STUCK);
    }
    search_require(&m->search, !w->is_decided || !w->is_denied, DENIED);
    search_require(&m->search, !w->is_decided || (states >> ABORTED & 1) == 0, TORN);
    search_require(&m->search,
                   holds != 1u << HOLD_CONFIRMED || !w->is_decided ||
                       states == 1u << APPLIED,
                   BACKUP);
}

static void steps_add(struct model *m, const struct world *w)
{
    bool is_at_rest = true;

    for (size_t s = 0; s < KV_ARRAY_COUNT(steps); s++) {
        for (int i = 0; i < GROUPS; i++) {
            struct world next = *w;

            if (steps[s].happen(&(struct at){m, &next, &next.groups[i], i}) &&
                memcmp(&next, w, sizeof next) != 0) {
                is_at_rest = is_at_rest && !steps[s].is_sure;
                search_add(&m->search, &next);
            }
        }
    }
    world_check(m, w, is_at_rest);
}

static const struct model scenarios[] = {
    {.workers = ALL, .elections_max = 1},    {.workers = ALL, .has_barrier = true},
    {.workers = 3, .elections_max = GROUPS}, {.workers = 1, .elections_max = GROUPS},
    {.workers = 6, .elections_max = 1},      {.workers = ALL, .elections_max = GROUPS},
};

static const char *model_run(enum bug bug, uint32_t *io_states)
{
    for (size_t s = 0; s < KV_ARRAY_COUNT(scenarios); s++) {
        struct world w = {.groups = {{.term = 1}, {.term = 1}, {.term = 1}}};
        struct model m = scenarios[s];

        m.bug = bug;
        search_init(&m.search, sizeof w);
        search_add(&m.search, &w);
        while (search_next(&m.search, &w)) {
            steps_add(&m, &w);
        }
        search_close(&m.search);
        *io_states += m.search.count;
        if (m.search.violation != NULL) {
            return m.search.violation;
        }
    }
    return NULL;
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
        [BUG_ANY_TERM] = TORN,          [BUG_ASKS_ONE] = TORN,
        [BUG_NOT_OPEN] = TORN,          [BUG_NOT_IN_DOUBT] = TORN,
        [BUG_NOT_INHERITED] = TORN,     [BUG_NO_DECISION] = TORN,
        [BUG_ABORTS_IN_DOUBT] = DENIED, [BUG_FORGETS_EARLY] = TORN,
        [BUG_NO_TAKEOVER] = STUCK,      [BUG_PASSES_BARRIER] = BACKUP,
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

    return cmocka_run_group_tests_name("server/parallel_model", tests, NULL, NULL);
}
