/* tests/raft/test_read_model.c - a model of reads that a follower's term confirms.
 *
 * Replica 1 leads. It commits its no-op and then changes the configuration. At any time
 * any replica may vote in the next term, which covers timeouts and leadership
 * transfers. A read arrives at one follower, which forwards it any number of times, and
 * every copy may reach replica 1 in every later state. That follower's disk may be
 * rolled back; either it is told so before the leader's first message, or the leader
 * finds that it is amnesiac.
 *
 * Both ends use the functions of raft/read.c. A bug falsifies their input. */
#include "raft/quorum.h"
#include "raft/state.h"
#include "tests/server/model_search.h"

enum {
    REPLICAS_MAX = 5,
    LEADER = 1,
    SUCCESSOR = 9, /* Stands for the winner of the next term. */
    TERM = 2,
};

/* A log is its length. The write of the term before was acknowledged, but the leader
 * does not know that until it commits its no-op. */
enum entry {
    ENTRY_OLD = 1,
    ENTRY_WRITE,
    ENTRY_NOOP,
    ENTRY_JOINT,
    ENTRY_NEW,
};

enum disk {
    DISK_WHOLE,
    DISK_ROLLED_BACK, /* No message of the leader has arrived since. */
    DISK_DOUBTFUL,
    DISK_AMNESIAC,
};

enum bug {
    BUG_NONE,
    BUG_ANY_TERM,
    BUG_EARLY_TERM, /* The term was read before the read arrived, or for another one. */
    BUG_LEARNER,
    BUG_TWO_OF_FIVE,
    BUG_NEW_HALF, /* The old half of a joint configuration is ignored. */
    BUG_BEFORE_NOOP,
    BUG_DEPOSED, /* A former leader answers. */
    BUG_NO_LEADER,
    BUG_DOUBTFUL,
    BUG_AMNESIAC,
    BUGS_COUNT,
};

static const char DEPOSED[] = "a successor was elected before the read arrived";
static const char BEHIND[] = "the read index is below an acknowledged write";

/* Sets have the bit 1 << id. The replicas that do not vote are learners. */
static const struct change {
    uint32_t replicas, old_voters, old_w, new_voters, new_w;
    uint32_t readers;   /* One of each role in the change. */
    uint32_t confirmed; /* The readers whose term suffices in some state. */
} changes[] = {
    {3, 0x0e, 0, 0x0e, 3, 0x04, 0x04}, /* W rises. */
    {3, 0x0e, 3, 0x0e, 0, 0x04, 0x04}, /* W falls. */
    {3, 0x06, 0, 0x04, 0, 0x0c, 0x04}, /* The leader leaves one voter behind. */
    {4, 0x0e, 0, 0x16, 0, 0x1c, 0x1c}, /* 4 replaces 3. */
    {4, 0x0e, 0, 0x1c, 0, 0x14, 0x04}, /* 4 replaces the leader. */
    {5, 0x3e, 4, 0x0e, 0, 0x24, 0x04}, /* Five voters with W = 4 become three. */
    {5, 0x0e, 0, 0x3e, 0, 0x24, 0x04}, /* Three voters become five. */
};

struct world {
    uint8_t last[REPLICAS_MAX + 1]; /* By id. */
    uint8_t commit;
    uint8_t voted; /* The replicas that have ever voted in the next term. */
    uint8_t has_successor;
    uint8_t term, disk; /* The reader's. */
    uint8_t has_arrived;
    uint8_t was_deposed, least; /* has_successor and commit when the read arrived. */
    uint8_t sent;               /* Bit t: a confirmation of term t is in flight. */
    uint8_t unused;
};

struct model {
    struct search search;
    enum bug bug;
    const struct change *change;
    struct raft_config configs[ENTRY_NEW + 1]; /* By the length of a log. */
    raft_id reader;
    bool was_confirmed;
    struct raft raft;
};

static uint64_t is_in_set(const void *set, raft_id id)
{
    return *(const uint32_t *)set >> id & 1;
}

static uint32_t ids_of(uint32_t set, raft_id *out_ids)
{
    uint32_t count = 0;

    for (raft_id id = 1; id <= REPLICAS_MAX; id++) {
        if (is_in_set(&set, id)) {
            out_ids[count++] = id;
        }
    }
    return count;
}

static void configs_init(struct model *m)
{
    const struct change *change = m->change;

    for (int last = ENTRY_NOOP; last <= ENTRY_NEW; last++) {
        struct raft_config *c = &m->configs[last];
        uint32_t voters = last == ENTRY_NOOP ? change->old_voters : change->new_voters;
        uint32_t all = (2u << change->replicas) - 1;

        *c = (struct raft_config){.w = last == ENTRY_NOOP ? change->old_w
                                                          : change->new_w};
        c->voters_count = ids_of(voters, c->voters);
        c->learners_count = ids_of(all & ~voters, c->learners);
        if (last == ENTRY_JOINT) {
            c->voters_old_count = ids_of(change->old_voters, c->voters_old);
            c->w_old = change->old_w;
        }
        assert_true(raft_config_valid(c));
    }
}

static bool has_voted(const struct world *w, raft_id id)
{
    return (w->voted >> id & 1) != 0;
}

static void log_steps_add(struct model *m, const struct world *w)
{
    uint8_t last = w->last[LEADER];
    uint32_t holders = 0;
    struct world next;

    for (raft_id id = 1; id <= m->change->replicas; id++) {
        bool may_append =
            id == LEADER ? w->commit == last && last < ENTRY_NEW : w->last[id] < last;

        holders |= (uint32_t)(w->last[id] == last) << id;
        if (may_append && !has_voted(w, id)) {
            next = *w;
            next.last[id]++;
            search_add(&m->search, &next);
        }
    }
    if (!has_voted(w, LEADER) &&
        raft_quorum_written(&m->configs[last], is_in_set, &holders) == 1) {
        next = *w;
        next.commit = last;
        search_add(&m->search, &next);
    }
}

static bool can_win(const struct model *m, const struct world *w, raft_id candidate)
{
    uint32_t votes = 0;

    for (raft_id id = 1; id <= m->change->replicas; id++) {
        votes |= (uint32_t)(has_voted(w, id) && w->last[id] <= w->last[candidate])
                 << id;
    }
    return raft_quorum_majority(&m->configs[w->last[candidate]], is_in_set, &votes) ==
           1;
}

static void election_steps_add(struct model *m, const struct world *w)
{
    for (raft_id id = 1; id <= m->change->replicas; id++) {
        struct world next = *w;

        if (!has_voted(w, id)) {
            next.voted |= (uint8_t)(1u << id);
            next.term = id == m->reader ? TERM + 1 : w->term;
            search_add(&m->search, &next);
        } else if (!w->has_successor && can_win(m, w, id)) {
            next.has_successor = true;
            search_add(&m->search, &next);
        }
    }
}

static void rollback_steps_add(struct model *m, const struct world *w)
{
    struct world next = *w;

    if (w->disk == DISK_WHOLE && w->term > TERM) {
        next.term = TERM;
        next.disk = DISK_ROLLED_BACK;
    } else if (w->disk == DISK_ROLLED_BACK) {
        next.disk = DISK_AMNESIAC;
        search_add(&m->search, &next);
        next.disk = DISK_DOUBTFUL;
    } else if (w->disk == DISK_DOUBTFUL) { /* It has seen every voter's term. */
        next.term = TERM + 1;
        next.disk = DISK_WHOLE;
    } else {
        return;
    }
    search_add(&m->search, &next);
}

static void reader_steps_add(struct model *m, const struct world *w)
{
    struct raft *r = &m->raft;
    struct raft_confirmation c;
    struct world next = *w;

    if (!w->has_arrived) {
        next.has_arrived = true;
        next.was_deposed = w->has_successor;
        next.least = KV_MAX(w->commit, (uint8_t)ENTRY_WRITE);
        search_add(&m->search, &next);
    }
    r->o.id = m->reader;
    r->role = RAFT_FOLLOWER;
    r->term = w->term;
    r->leader = w->term == TERM ? LEADER : w->has_successor ? SUCCESSOR : 0;
    if (w->disk == DISK_ROLLED_BACK && m->bug != BUG_NO_LEADER) {
        r->leader = 0;
    }
    r->rollback.on = w->disk == DISK_DOUBTFUL && m->bug != BUG_DOUBTFUL;
    c = raft_confirmation_get(r);
    if (c.term != 0 && (w->has_arrived || m->bug == BUG_EARLY_TERM)) {
        assert_int_equal(c.from, m->reader);
        next = *w;
        next.sent |= (uint8_t)(1u << c.term);
        search_add(&m->search, &next);
    }
}

static void leader_load(struct model *m, const struct world *w)
{
    struct raft *r = &m->raft;
    struct raft_config *c = &r->configs.now;

    r->o.id = LEADER;
    r->term = TERM + has_voted(w, LEADER);
    r->role = r->term == TERM || m->bug == BUG_DEPOSED ? RAFT_LEADER : RAFT_FOLLOWER;
    r->rollback.on = false;
    r->commit = w->commit;
    r->term_begin = m->bug == BUG_BEFORE_NOOP ? 0 : ENTRY_NOOP;
    r->peers_count = m->change->replicas - 1;
    for (uint32_t i = 0; i < r->peers_count; i++) {
        r->peers[i].id = i + 2;
        r->peers[i].amnesiac =
            i + 2 == m->reader && w->disk == DISK_AMNESIAC && m->bug != BUG_AMNESIAC;
    }
    *c = m->configs[w->last[LEADER]];
    if (m->bug == BUG_NEW_HALF) {
        c->voters_old_count = 0;
    } else if (m->bug == BUG_TWO_OF_FIVE && c->voters_count == 5) {
        c->voters_count = 3;
    }
}

/* Delivers each confirmation that is in flight. */
static void deliveries_check(struct model *m, const struct world *w)
{
    leader_load(m, w);
    for (raft_term term = TERM; term <= TERM + 1; term++) {
        struct raft_confirmation c = {m->bug == BUG_ANY_TERM ? TERM : term, m->reader};
        raft_index index;

        if (m->bug == BUG_LEARNER && !raft_quorum_votes(&m->raft.configs.now, c.from)) {
            c.from = 2;
        }
        if ((w->sent >> term & 1) != 0 &&
            raft_confirmation_suffices(&m->raft, c, &index)) {
            search_require(&m->search, !w->was_deposed, DEPOSED);
            search_require(&m->search, index >= w->least, BEHIND);
            m->was_confirmed = true;
        }
    }
}

static void model_search(struct model *m)
{
    struct world w = {.commit = ENTRY_OLD, .term = TERM};

    memset(w.last, ENTRY_NOOP, sizeof w.last);
    m->was_confirmed = false;
    search_init(&m->search, sizeof w);
    search_add(&m->search, &w);
    while (search_next(&m->search, &w)) {
        log_steps_add(m, &w);
        election_steps_add(m, &w);
        rollback_steps_add(m, &w);
        reader_steps_add(m, &w);
        if (w.has_arrived && w.sent != 0) {
            deliveries_check(m, &w);
        }
    }
    search_close(&m->search);
}

static const char *model_run(enum bug bug, uint32_t *out_states)
{
    static struct model m;

    m.bug = bug;
    *out_states = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(changes); i++) {
        uint32_t confirmed = 0;

        m.change = &changes[i];
        configs_init(&m);
        for (m.reader = 2; m.reader <= m.change->replicas; m.reader++) {
            if (!is_in_set(&m.change->readers, m.reader)) {
                continue;
            }
            model_search(&m);
            *out_states += m.search.count;
            if (m.search.violation != NULL) {
                return m.search.violation;
            }
            confirmed |= (uint32_t)m.was_confirmed << m.reader;
        }
        assert_true(bug != BUG_NONE || confirmed == m.change->confirmed);
    }
    return NULL;
}

static void no_confirmed_read_is_stale(void **state)
{
    uint32_t states;

    (void)state;
    assert_violation(BUG_NONE, model_run(BUG_NONE, &states), NULL);
    print_message("%u states\n", states);
    assert_true(states > 10000);
}

static void each_condition_is_needed(void **state)
{
    uint32_t states;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, &states),
                         bug == BUG_BEFORE_NOOP ? BEHIND : DEPOSED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_confirmed_read_is_stale),
        cmocka_unit_test(each_condition_is_needed),
    };

    return cmocka_run_group_tests_name("raft/read_model", tests, NULL, NULL);
}
