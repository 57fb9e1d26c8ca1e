/* tests/server/feature/test_group_time_rule.c - a model of three replicas' clocks. In
 * no order of events is a clock ahead of a grant in its replica's log. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "common/base/prng.h"
#include "server/feature/group_time_rule.h"

enum {
    REPLICAS = 3,
    LOG_MAX = 12,
    EXHAUSTIVE_STEPS = 6,
    WALKS = 5000,
    WALK_STEPS = 80,
    TICK_MS = 10 * 1000,
    FAST_PERCENT = 110, /* The rate of the fastest clock. */
    BEGIN_MS = 1000 * 1000,
};

struct entry {
    uint8_t term, tick; /* When it was proposed. */
    bool is_grant;
    uint32_t time_ms;
};

struct replica {
    struct replica_time time;
    struct entry log[LOG_MAX]; /* Index 1 is the first. */
    uint32_t percent;          /* The rate of its machine's clock. */
    uint8_t term;
    bool leads; /* A deposed leader may still think so. */
};

struct model {
    struct replica at[REPLICAS];
    uint8_t tick, term;
};

enum action {
    TICK,
    ELECT,
    REBOOT,
    PROPOSE,
    PROPOSE_GRANT,
    REPLICATE, /* This one and the next involve a second replica. */
    READ,
    ACTIONS_COUNT,
};

enum {
    STEPS_COUNT = ACTIONS_COUNT * REPLICAS * REPLICAS,
};

static uint64_t now_ms(const struct model *m, const struct replica *r)
{
    return (uint64_t)m->tick * TICK_MS * r->percent / 100;
}

static uint64_t time_ms(const struct model *m, const struct replica *r)
{
    return clock_at(&r->time.clock, now_ms(m, r));
}

static void append(struct model *m, struct replica *r, raft_index index, struct entry e)
{
    r->log[index - 1] = e;
    time_rule_append(&r->time, (struct raft_pos){index, e.term}, e.time_ms, e.is_grant,
                     now_ms(m, r));
}

static bool propose(struct model *m, struct replica *r, bool is_grant)
{
    raft_index last = r->time.last.index;

    if (!r->leads || last == LOG_MAX) {
        return false;
    }
    append(m, r, last + 1,
           (struct entry){r->term, m->tick, is_grant,
                          (uint32_t)KV_MAX(time_ms(m, r), r->log[last - 1].time_ms)});
    return true;
}

/* Any replica may win, which is more than Raft allows. */
static bool elect(struct model *m, struct replica *r)
{
    if (r->time.last.index == LOG_MAX) {
        return false;
    }
    r->term = ++m->term;
    r->leads = true;
    assert_true(propose(m, r, false));
    time_rule_lead(&r->time);
    return true;
}

static bool reboot(struct model *m, struct replica *r)
{
    struct raft_base last = {r->time.last, 0, r->log[r->time.last.index - 1].time_ms};

    r->leads = false;
    time_rule_open(&r->time, last, (struct clock){0}, 0, now_ms(m, r));
    return true;
}

/* Copies the first entry that the follower lacks, however old. */
static bool replicate(struct model *m, struct replica *r, const struct replica *leader)
{
    raft_index same = 0;

    while (same < KV_MIN(r->time.last.index, leader->time.last.index) &&
           r->log[same].term == leader->log[same].term) {
        same++;
    }
    if (!leader->leads || leader->term < r->term || same == leader->time.last.index) {
        return false;
    }
    r->term = leader->term;
    r->leads = false;
    append(m, r, same + 1, leader->log[same]);
    return true;
}

/* Returns false if nothing changes. */
static bool clock_read(struct model *m, struct replica *r, const struct replica *from)
{
    struct time_reading reading = {time_ms(m, from), from->time.clock.origin,
                                   from->time.last, from->leads};
    struct replica_time before = r->time;

    time_rule_read(&r->time, &reading, r->leads, now_ms(m, r));
    return memcmp(&before, &r->time, sizeof before) != 0;
}

static bool step_take(struct model *m, uint32_t step)
{
    enum action action = (enum action)(step / (REPLICAS * REPLICAS));
    struct replica *r = &m->at[step % REPLICAS];
    struct replica *other = &m->at[step / REPLICAS % REPLICAS];

    if ((r != other) != (action >= REPLICATE) || (action == TICK && r != m->at)) {
        return false;
    }
    switch (action) {
    case TICK:
        m->tick++;
        return true;
    case ELECT:
        return elect(m, r);
    case REBOOT:
        return reboot(m, r);
    case PROPOSE:
    case PROPOSE_GRANT:
        return propose(m, r, action == PROPOSE_GRANT);
    case REPLICATE:
        return replicate(m, r, other);
    case READ:
    case ACTIONS_COUNT:
        break;
    }
    return clock_read(m, r, other);
}

/* No clock has counted more since a grant than the fastest machine has. */
static void model_check(const struct model *m)
{
    for (const struct replica *r = m->at; r < m->at + REPLICAS; r++) {
        for (const struct entry *e = r->log; e < r->log + r->time.last.index; e++) {
            uint64_t passed_ms = (uint64_t)(m->tick - e->tick) * TICK_MS;

            if (e->is_grant &&
                time_ms(m, r) > e->time_ms + passed_ms * FAST_PERCENT / 100) {
                fail_msg("replica %d is ahead of a grant of term %u", (int)(r - m->at),
                         e->term);
            }
        }
    }
}

/* Replica 0 leads, all have its grant and its time, and a tick has passed. */
static struct model model_new(uint32_t fast)
{
    struct model m = {.term = 1};

    for (uint32_t i = 0; i < REPLICAS; i++) {
        m.at[i] =
            (struct replica){.percent = i == fast ? FAST_PERCENT : 100, .term = 1};
        append(&m, &m.at[i], 1, (struct entry){1, 0, true, BEGIN_MS});
        time_rule_lead(&m.at[i].time);
    }
    m.at[0].leads = true;
    m.tick = 1;
    return m;
}

static void explore(const struct model *m, uint32_t steps_left)
{
    struct model next = *m;

    for (uint32_t step = 0; step < STEPS_COUNT; step++) {
        if (step_take(&next, step)) {
            model_check(&next);
            if (steps_left > 1) {
                explore(&next, steps_left - 1);
            }
            next = *m;
        }
    }
}

static void no_short_history_expires_a_key_early(void **state)
{
    struct model m = model_new(1);

    (void)state;
    explore(&m, EXHAUSTIVE_STEPS);
}

static void no_random_history_expires_a_key_early(void **state)
{
    (void)state;
    for (uint32_t seed = 1; seed <= WALKS; seed++) {
        struct model m = model_new(seed % REPLICAS);
        struct prng prng;

        prng_init(&prng, seed);
        for (uint32_t i = 0; i < WALK_STEPS;) {
            i += step_take(&m, (uint32_t)prng_below(&prng, STEPS_COUNT));
            model_check(&m);
        }
    }
}

/* A fast follower is corrected, also after a long partition and in a later term. */
static void a_leader_without_a_gap_takes_no_time_from_a_fast_follower(void **state)
{
    struct model m = model_new(1);
    struct replica *fast = &m.at[1], *leader = &m.at[2];

    (void)state;
    m.tick = 100;
    assert_true(elect(&m, leader));
    assert_true(replicate(&m, fast, leader));
    assert_false(clock_read(&m, leader, fast));
    assert_true(clock_read(&m, fast, leader));
    assert_int_equal(time_ms(&m, leader), BEGIN_MS + 100 * TICK_MS);
    assert_int_equal(time_ms(&m, fast), time_ms(&m, leader));
}

/* With or without the new leader's entries. */
static void a_rebooted_leader_takes_the_survivors_time_once(void **state)
{
    (void)state;
    for (int has_entries = 0; has_entries <= 1; has_entries++) {
        struct model m = model_new(REPLICAS);
        struct replica *survivor = &m.at[1], *leader = &m.at[2];

        m.tick = 100;
        assert_true(reboot(&m, leader));
        assert_true(elect(&m, leader));
        assert_true(!has_entries || replicate(&m, survivor, leader));
        assert_false(clock_read(&m, survivor, leader));
        assert_true(clock_read(&m, leader, survivor));
        assert_int_equal(time_ms(&m, leader), BEGIN_MS + 100 * TICK_MS);
        survivor->percent = FAST_PERCENT;
        assert_false(clock_read(&m, leader, survivor));
    }
}

/* It may have gained on the leader's clock until the last entry, but not by more than
 * the error at which it would have been saved again. */
static void a_saved_clock_loses_its_possible_drift(void **state)
{
    static const uint64_t rows[][2] = {{0, 0}, {800, 100}, {60000, 500}};
    struct replica_time t;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_base last = {{9, 2}, 0, BEGIN_MS + rows[i][0]};

        time_rule_open(&t, last, (struct clock){BEGIN_MS, 0, 2}, 500, 90000);
        assert_int_equal(clock_at(&t.clock, 90000), BEGIN_MS + 90000 - rows[i][1]);
        assert_int_equal(t.clock.origin, 2);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_short_history_expires_a_key_early),
        cmocka_unit_test(no_random_history_expires_a_key_early),
        cmocka_unit_test(a_leader_without_a_gap_takes_no_time_from_a_fast_follower),
        cmocka_unit_test(a_rebooted_leader_takes_the_survivors_time_once),
        cmocka_unit_test(a_saved_clock_loses_its_possible_drift),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_time_rule", tests, NULL, NULL);
}
