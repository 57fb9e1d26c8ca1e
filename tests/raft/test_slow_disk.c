/* tests/raft/test_slow_disk.c - elections and transfers when an fsync takes longer than
 * the election timeout. Time passes in steps, and a message takes one step. */
#include "tests/lib/raft_cluster_fixture.h"

#include "tests/lib/fault_sample.h"

enum {
    STEP_MS = 5,
    TIMEOUT_MS = 150, /* The default election timeout of the core. */
    VOTERS_MAX = 5,
    DOWN = -1,      /* In place of a latency: the replica crashes. */
    HUNG = 1 << 30, /* In place of a latency: no write completes. */
};

struct timed {
    struct raft_cluster *c;
    struct prng prng;
    uint32_t voters;
    bool is_steady; /* Every write takes exactly one fsync. */
    int slowest_ms; /* Of the disks that work. */
    struct {
        int fsync_ms;
        uint32_t jobs; /* In the write that is in flight. */
        uint64_t done_ms;
    } disks[VOTERS_MAX + 1];
};

/* Elects replica 1 on fast disks, then applies the latencies, which end at a 0. */
static struct timed timed_start(const int *fsync_ms, uint64_t seed)
{
    struct timed t = {.c = raft_cluster_new(seed)};
    struct raft_config config;

    prng_init(&t.prng, seed);
    while (t.voters < VOTERS_MAX && fsync_ms[t.voters] != 0) {
        int ms = fsync_ms[t.voters++];

        t.disks[t.voters].fsync_ms = ms;
        t.slowest_ms = KV_MAX(t.slowest_ms, ms == HUNG ? 0 : ms);
    }
    config = voters_upto(t.voters);
    for (raft_id id = 1; id <= t.voters; id++) {
        (void)raft_cluster_make(t.c, id, &config);
        raft_cluster_start(t.c, id);
    }
    elect(t.c, 1);
    for (raft_id id = 1; id <= t.voters; id++) {
        if (t.disks[id].fsync_ms == DOWN) {
            raft_cluster_crash(t.c, id, 0);
        }
    }
    return t;
}

/* A write takes up to two fsyncs, because another group's may be in flight. */
static void timed_step(struct timed *t)
{
    struct raft_cluster *c = t->c;

    c->now_ms += STEP_MS;
    deliver(c, 0, 0);
    for (raft_id id = 1; id <= t->voters; id++) {
        uint64_t ms = (uint64_t)t->disks[id].fsync_ms;

        if (!c->nodes[id].up) {
            continue;
        }
        if (t->disks[id].jobs > 0 && c->now_ms >= t->disks[id].done_ms) {
            (void)raft_cluster_persist(c, id, t->disks[id].jobs, true);
            t->disks[id].jobs = 0;
        }
        if (raft_cluster_now_ms(c, id) >= c->nodes[id].deadline_ms) {
            assert_int_equal(raft_cluster_tick(c, id), 0);
        }
        if (t->disks[id].jobs == 0) {
            t->disks[id].jobs = c->nodes[id].disk.jobs_count;
            t->disks[id].done_ms =
                c->now_ms + prng_between(&t->prng, ms, t->is_steady ? ms : 2 * ms);
        }
    }
}

/* Returns the leader that has committed an entry in a term after the first, or 0. */
static raft_id new_leader(const struct raft_cluster *c)
{
    raft_id id = raft_cluster_leader(c);

    return id != 0 && c->nodes[id].term > 1 && status_of(c, id).can_read ? id : 0;
}

enum cause {
    SILENCE,
    CLOSED_CONNECTION,
    SPLIT_VOTE,
    CAUSES_COUNT
};

/* Restarts the leader unless it is down. Returns true if a new one serves in time. */
static bool elects(const int *fsync_ms, enum cause cause, uint64_t seed)
{
    struct timed t = timed_start(fsync_ms, seed);
    uint64_t end_ms = t.c->now_ms + 40 * (uint64_t)KV_MAX(t.slowest_ms, TIMEOUT_MS);
    bool has_leader;

    if (t.c->nodes[1].up) {
        raft_cluster_crash(t.c, 1, 0);
        raft_cluster_start(t.c, 1);
    }
    for (raft_id id = 2; id <= t.voters; id++) {
        struct raft_event down = {.kind = RAFT_EV_PEER_DOWN, .u.peer = 1};
        struct raft_msg campaign = {
            .type = RAFT_MSG_TIMEOUT_NOW, .from = 1, .to = id, .term = 1};

        if (t.c->nodes[id].up && cause == CLOSED_CONNECTION) {
            assert_int_equal(raft_cluster_step(t.c, id, &down), 0);
        } else if (t.c->nodes[id].up && cause == SPLIT_VOTE) {
            assert_int_equal(send_msg(t.c, &campaign), 0);
        }
    }
    while (new_leader(t.c) == 0 && t.c->now_ms < end_ms) {
        timed_step(&t);
    }
    has_leader = new_leader(t.c) != 0;
    raft_cluster_free(t.c);
    return has_leader;
}

static void a_majority_with_working_disks_elects(void **state)
{
    static const int rows[][VOTERS_MAX] = {
        {DOWN, 500, 500},
        {500, 500, 500},
        {DOWN, 5000, 5000},
        {5000, 5000, 5000},
        {DOWN, 1, 1500},
        {1, 400, 1500},
        {HUNG, 500, 500},
        {1, HUNG, 1500},
        {1, HUNG, 1},
        {500, 500, 500, 500, 500},
        {2000, 2000, 2000, 2000, 2000},
        {DOWN, 500, 500, 500, 500},
        {DOWN, DOWN, 1500, 1500, 1500},
        {DOWN, DOWN, 1, 1, 1500},
        {DOWN, 1, 1, 1500, 1500},
        {DOWN, 1, 200, 600, 1800},
        {1, 1, 1500, 1500, 1500},
        {DOWN, HUNG, 1, 500, 1500},
    };
    uint64_t seeds = fault_sample_count(60);
    uint32_t failures = 0;

    (void)state;
    for (size_t row = 0; row < KV_ARRAY_COUNT(rows); row++) {
        for (uint64_t seed = 1; seed <= seeds; seed++) {
            if (!elects(rows[row], (enum cause)(seed % CAUSES_COUNT), seed)) {
                print_message("no leader: row %zu, seed %d\n", row, (int)seed);
                failures++;
            }
        }
    }
    assert_int_equal(failures, 0);
}

/* Begins a transfer from 1 to 2, and proposes in each step until 1 accepts that or
 * another leader serves. Returns the time that this took. */
static uint64_t transfer_under_load(struct timed *t)
{
    uint64_t begin_ms = t->c->now_ms;

    assert_int_equal(raft_cluster_transfer(t->c, 1, 2), 0);
    while (new_leader(t->c) == 0 && raft_cluster_propose(t->c, 1, 1) != 0) {
        assert_true(t->c->now_ms < begin_ms + 60000);
        timed_step(t);
    }
    return t->c->now_ms - begin_ms;
}

static void a_transfer_takes_one_term(void **state)
{
    static const int rows[][VOTERS_MAX] = {
        {500, 500, 500},          {1, 500, 1},      {1500, 1, 1500},
        {500, 500, DOWN},         {HUNG, 500, 500}, {500, 500, 500, 500, 500},
        {1, 1, 1500, 1500, DOWN},
    };

    (void)state;
    for (size_t row = 0; row < KV_ARRAY_COUNT(rows); row++) {
        struct timed t = timed_start(rows[row], row + 1);

        (void)transfer_under_load(&t);
        assert_int_equal(new_leader(t.c), 2);
        assert_int_equal(t.c->nodes[2].term, 2);
        raft_cluster_free(t.c);
    }
}

static void a_transfer_to_a_hung_disk_or_dead_replica_ends(void **state)
{
    struct timed hung = timed_start((int[]){1, HUNG, 1, 0}, 1);
    struct timed dead = timed_start((int[]){1, DOWN, 1, 0}, 1);

    (void)state;
    assert_int_equal(transfer_under_load(&hung), 10 * TIMEOUT_MS);
    assert_int_equal(raft_cluster_leader(hung.c), 1);
    assert_int_equal(transfer_under_load(&dead), TIMEOUT_MS);
    assert_int_equal(raft_cluster_leader(dead.c), 1);
    raft_cluster_free(hung.c);
    raft_cluster_free(dead.c);
}

/* Replica 1 is leaving and needs the votes of 2 and 3. Replica 3 needs that of 2, whose
 * log is behind. Nobody wins a term in which 1 campaigns shortly before 3. */
static void rivals_on_steady_disks_do_not_repeat_a_split_vote(void **state)
{
    const struct raft_config config = {.voters_count = 2, .voters = {2, 3}};
    uint32_t failures = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= fault_sample_count(60); seed++) {
        struct timed t = timed_start((int[]){750, DOWN, 750, 0}, seed);
        struct raft_msg campaign = {.type = RAFT_MSG_TIMEOUT_NOW, .from = 2, .term = 1};
        uint64_t begin_ms = t.c->now_ms;

        assert_int_equal(raft_cluster_propose_config(t.c, 1, &config), 0);
        raft_cluster_settle(t.c);
        for (raft_id id = 1; id <= 3; id += 2) {
            raft_cluster_crash(t.c, id, 0);
        }
        t.disks[2].fsync_ms = 750;
        t.is_steady = true;
        raft_cluster_start(t.c, 2);
        for (campaign.to = 1; campaign.to <= 3; campaign.to += 2) {
            raft_cluster_start(t.c, campaign.to);
            assert_int_equal(send_msg(t.c, &campaign), 0);
            while (t.c->now_ms < begin_ms + 500) {
                timed_step(&t);
            }
        }
        while (new_leader(t.c) == 0 && t.c->now_ms < begin_ms + 20 * 750) {
            timed_step(&t);
        }
        failures += new_leader(t.c) == 0;
        raft_cluster_free(t.c);
    }
    assert_int_equal(failures, 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_majority_with_working_disks_elects),
        cmocka_unit_test(a_transfer_takes_one_term),
        cmocka_unit_test(a_transfer_to_a_hung_disk_or_dead_replica_ends),
        cmocka_unit_test(rivals_on_steady_disks_do_not_repeat_a_split_vote),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/slow_disk", tests, NULL, NULL);
}
