/* tests/raft/test_read_rounds_model.c - a model of ReadIndex rounds that overlap.
 *
 * Replica 1 leads, and never learns of a successor. Reads arrive at any time, and each
 * may or may not begin a round at once. Heartbeats begin rounds too. A follower answers
 * any round that was sent to it, until it votes in the next term. Answers may be late,
 * lost, repeated and reordered.
 *
 * The leader runs the functions of raft/read.c. A bug falsifies their input. */
#include "raft/read.h"
#include "raft/state.h"
#include "raft/update.h"
#include "tests/server/model_search.h"

enum {
    FOLLOWERS_MAX = 4,
    READS_MAX = 3,
    TERM = 2,
};

enum bug {
    BUG_NONE,
    BUG_JOINS_ROUND,   /* A read counts on the round that is under way. */
    BUG_NEWEST_ROUND,  /* An answer counts for the newest round. */
    BUG_REUSED_NUMBER, /* Overlapping rounds have one number. */
    BUGS_COUNT,
};

static const char DEPOSED[] = "a successor was elected before the read arrived";
static const char DELAYED[] = "an overlapping read waits for its round to begin";

static const struct shape {
    uint8_t followers, reads, rounds;
} shapes[] = {{2, 3, 4}, {4, 2, 2}};

struct world {
    /* By follower: the newest round that it was sent, that it has answered, and whose
     * answer the leader has. An answer to any earlier round may be in flight too. */
    uint8_t sent[FOLLOWERS_MAX], answered[FOLLOWERS_MAX], heard[FOLLOWERS_MAX];
    uint8_t voted; /* A bit for each follower that has voted in the next term. */
    uint8_t round;
    uint8_t arrived;        /* The number of reads. */
    uint8_t waiting, stale; /* A bit for each read. */
    uint8_t rounds[READS_MAX];
    uint8_t unused[4];
};

struct model {
    struct search search;
    struct shape shape;
    enum bug bug;
    uint32_t answers_count, overlaps_count;
    struct raft raft;
};

static struct raft *leader_load(struct model *m, const struct world *w)
{
    struct raft *r = &m->raft;

    r->o.id = r->configs.now.voters[0] = 1;
    r->o.heartbeat_ms = 50;
    r->role = RAFT_LEADER;
    r->term = r->term_durable = TERM;
    r->commit = r->term_begin = 1;
    r->round = w->round;
    r->read_ask = 2;
    r->peers_count = m->shape.followers;
    r->configs.now.voters_count = r->peers_count + 1;
    for (uint32_t i = 0; i < r->peers_count; i++) {
        r->peers[i].id = r->configs.now.voters[i + 1] = i + 2;
        r->peers[i].round = w->heard[i];
    }
    r->reads_waiting_count = 0;
    for (uint32_t i = 0; i < READS_MAX; i++) {
        if ((w->waiting >> i & 1) != 0) {
            r->reads_waiting[r->reads_waiting_count++] =
                (struct raft_read_wait){.tag = i, .index = 1, .round = w->rounds[i]};
        }
    }
    raft_update_begin(r);
    return r;
}

/* Ends the leader's step as raft_step() does, and queues the resulting state. */
static void leader_store(struct model *m, struct world w)
{
    struct raft *r = &m->raft;

    raft_read_advance(r);
    for (uint32_t i = 0; i < r->reads_count; i++) {
        search_require(&m->search, (w.stale >> r->reads[i].tag & 1) == 0, DEPOSED);
        m->answers_count++;
    }
    for (uint32_t i = 0; i < r->messages_count; i++) {
        w.sent[r->messages[i].to - 2] = (uint8_t)r->messages[i].round;
    }
    w.round = (uint8_t)r->round;
    w.waiting = 0;
    memset(w.rounds, 0, sizeof w.rounds);
    for (uint32_t i = 0; i < r->reads_waiting_count; i++) {
        w.waiting |= (uint8_t)(1u << r->reads_waiting[i].tag);
        w.rounds[r->reads_waiting[i].tag] = (uint8_t)r->reads_waiting[i].round;
    }
    if (w.round <= m->shape.rounds) {
        search_add(&m->search, &w);
    }
}

static void read_arrive(struct model *m, struct world w, bool overlaps)
{
    struct raft *r = leader_load(m, &w);
    struct raft_read_wait *read = &r->reads_waiting[r->reads_waiting_count];
    bool has_successor = 2 * __builtin_popcount(w.voted) > m->shape.followers + 1;
    bool meets_round = overlaps && w.waiting != 0;

    r->round -= meets_round && m->bug == BUG_REUSED_NUMBER;
    assert_int_equal(raft_read_add(r, w.arrived, 2, overlaps), 0);
    search_require(&m->search, !meets_round || read->round != 0, DELAYED);
    m->overlaps_count += meets_round;
    if (meets_round && m->bug == BUG_JOINS_ROUND) {
        read->round = w.round;
    }
    w.stale |= (uint8_t)(has_successor << w.arrived++);
    leader_store(m, w);
}

static void follower_steps_add(struct model *m, const struct world *w, uint32_t i)
{
    struct world next = *w;

    if ((w->voted >> i & 1) == 0) {
        next.answered[i] = w->sent[i];
        search_add(&m->search, &next);
        next = *w;
        next.voted |= (uint8_t)(1u << i);
        search_add(&m->search, &next);
    }
    for (uint8_t round = 1; round <= w->answered[i]; round++) {
        next = *w;
        next.heard[i] =
            m->bug == BUG_NEWEST_ROUND ? w->round : KV_MAX(w->heard[i], round);
        (void)leader_load(m, &next);
        leader_store(m, next);
    }
}

static const struct model *model_run(struct shape shape, enum bug bug)
{
    static struct model m;
    struct world w = {0};

    memset(&m, 0, sizeof m);
    m.shape = shape;
    m.bug = bug;
    search_init(&m.search, sizeof w);
    search_add(&m.search, &w);
    while (search_next(&m.search, &w)) {
        if (w.arrived < shape.reads) {
            read_arrive(&m, w, false);
            read_arrive(&m, w, true);
        }
        raft_read_round(leader_load(&m, &w), false);
        leader_store(&m, w);
        for (uint32_t i = 0; i < shape.followers; i++) {
            follower_steps_add(&m, &w, i);
        }
    }
    search_close(&m.search);
    return &m;
}

static void only_a_later_round_confirms_a_read(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(shapes); i++) {
        const struct model *m = model_run(shapes[i], BUG_NONE);

        assert_violation(BUG_NONE, m->search.violation, NULL);
        assert_true(m->answers_count > 0 && m->overlaps_count > 0);
        print_message("%u states\n", m->search.count);
    }
}

static void each_condition_is_needed(void **state)
{
    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run(shapes[0], (enum bug)bug)->search.violation,
                         DEPOSED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_later_round_confirms_a_read),
        cmocka_unit_test(each_condition_is_needed),
    };

    return cmocka_run_group_tests_name("raft/read_rounds_model", tests, NULL, NULL);
}
