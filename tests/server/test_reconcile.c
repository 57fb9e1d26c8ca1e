/* tests/server/test_reconcile.c - every way from one set of voters to the wanted
 * one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "raft/quorum.h"
#include "raft/record.h"
#include "rpc/limits.h"
#include "server/cluster/reconcile.h"

enum {
    FIRST_NEW = 100, /* Numbers from it on are those of new disks. */
    SEEN_MAX = 4096,
};

/* A cluster of `nodes`, those in `replaced` (bits) with new disks. */
struct story {
    uint32_t nodes;
    uint32_t voters; /* The others learn. */
    uint32_t replaced;
    struct raft_config seen[SEEN_MAX];
    uint32_t seen_count;
    uint32_t ends;
};

static raft_id wanted(const struct story *s, uint32_t node)
{
    return (s->replaced >> node & 1) != 0 ? FIRST_NEW + node : 1 + node;
}

/* As a map lists them: by node, so here not always ascending. */
static void add(raft_id *ids, uint32_t *count, raft_id id)
{
    uint32_t at = (*count)++;

    for (; at > 0 && ids[at - 1] > id; at--) {
        ids[at] = ids[at - 1];
    }
    ids[at] = id;
}

static struct desired_config wish_in(const struct story *s, uint32_t fit)
{
    struct desired_config w = {0};

    for (uint32_t i = 0; i < s->nodes; i++) {
        if (i < s->voters) {
            add(w.voters, &w.voters_count, wanted(s, i));
        } else {
            add(w.learners, &w.learners_count, wanted(s, i));
        }
    }
    for (uint32_t i = 0; i < s->nodes; i++) {
        if ((s->replaced >> i & 1) == 0 || (fit >> i & 1) != 0) {
            add(w.fit, &w.fit_count, wanted(s, i));
        }
    }
    return w;
}

static struct raft_config founding(const struct story *s)
{
    struct raft_config c = {0};

    for (uint32_t i = 0; i < s->nodes; i++) {
        if (i < s->voters) {
            c.voters[c.voters_count++] = 1 + i;
        } else {
            c.learners[c.learners_count++] = 1 + i;
        }
    }
    return c;
}

/* Voters that answer: disks that were not lost, and new ones that have caught up. */
static uint32_t alive(const struct story *s, const struct raft_config *c, uint32_t fit)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        raft_id id = c->voters[i];

        count += id >= FIRST_NEW ? fit >> (id - FIRST_NEW) & 1
                                 : 1 - (s->replaced >> (id - 1) & 1);
    }
    return count;
}

/* The core goes from one to the other through both. */
static bool core_takes(const struct raft_config *now, const struct raft_config *next)
{
    struct raft_config joint = *next;

    if (memcmp(now->voters, next->voters, sizeof now->voters) != 0) {
        joint.voters_old_count = now->voters_count;
        memcpy(joint.voters_old, now->voters, sizeof joint.voters_old);
    }
    return raft_config_valid(&joint);
}

/* Follows each step from `now`, whichever new disks have caught up by then. */
static void walk(struct story *s, const struct raft_config *now)
{
    for (uint32_t i = 0; i < s->seen_count; i++) {
        if (memcmp(&s->seen[i], now, sizeof *now) == 0) {
            return;
        }
    }
    assert_true(s->seen_count < SEEN_MAX);
    s->seen[s->seen_count++] = *now;
    for (uint32_t fit = 0; fit < 1u << s->nodes; fit++) {
        struct desired_config wish = wish_in(s, fit);
        struct raft_config next;
        enum reconcile_step step;

        if ((fit & ~s->replaced) != 0) {
            continue;
        }
        step = reconcile_next(now, &wish, &next);
        if (step == RECONCILE_CHANGE) {
            assert_true(core_takes(now, &next));
            assert_memory_not_equal(&next, now, sizeof next);
            assert_int_equal(next.voters_count, now->voters_count);
            for (uint32_t i = 0; i < next.voters_count; i++) {
                raft_id id = next.voters[i];

                assert_true(id < FIRST_NEW || (fit >> (id - FIRST_NEW) & 1) != 0 ||
                            raft_quorum_lists(now->voters, now->voters_count, id));
            }
            /* No step takes a majority away. */
            assert_true(alive(s, &next, fit) >= alive(s, now, fit));
            walk(s, &next);
        } else if (step == RECONCILE_DONE) {
            s->ends++;
            assert_memory_equal(now->voters, wish.voters, sizeof wish.voters);
            assert_memory_equal(now->learners, wish.learners, sizeof wish.learners);
        } else {
            assert_true(fit != s->replaced); /* It waits for one that is behind. */
        }
    }
}

static void each_way_ends_where_the_map_wants_it(void **state)
{
    static struct story s;

    (void)state;
    for (uint32_t nodes = 1; nodes <= 7; nodes++) {
        for (uint32_t replaced = 0; replaced < 1u << nodes; replaced++) {
            struct raft_config first;

            s = (struct story){.nodes = nodes, .replaced = replaced};
            s.voters = KV_MIN(nodes, 5u);
            first = founding(&s);
            walk(&s, &first);
            assert_true(s.ends > 0);
        }
    }
}

/* With as many replicas as a group can have, one that learns makes room for a while. */
static void a_full_group_has_room_for_a_new_disk(void **state)
{
    struct story s = {.nodes = RAFT_REPLICAS_MAX, .voters = 5, .replaced = 1 << 2};
    struct desired_config wish = wish_in(&s, s.replaced);
    struct raft_config now = founding(&s), next;
    enum reconcile_step step = RECONCILE_CHANGE;

    (void)state;
    for (int steps = 0; step != RECONCILE_DONE; steps++) {
        assert_true(steps < 6);
        step = reconcile_next(&now, &wish, &next);
        assert_int_not_equal(step, RECONCILE_WAIT);
        assert_true(step == RECONCILE_DONE || core_takes(&now, &next));
        now = step == RECONCILE_CHANGE ? next : now;
    }
    assert_memory_equal(now.voters, wish.voters, sizeof wish.voters);
    assert_memory_equal(now.learners, wish.learners, sizeof wish.learners);
}

static void set_of(uint32_t bits, raft_id *ids, uint32_t *count)
{
    for (uint32_t i = 0; i < 32; i++) {
        if ((bits >> i & 1) != 0) {
            ids[(*count)++] = 1 + i;
        }
    }
}

/* From each set of voters to each other one, larger or smaller, while more and more of
 * them have caught up. */
static void groups_grow_and_shrink_safely(void **state)
{
    const uint32_t all = (1 << 5) - 1;

    (void)state;
    for (uint32_t from = 1; from <= all; from++) {
        for (uint32_t to = 1; to <= all; to++) {
            struct raft_config now = {0}, next;
            enum reconcile_step step = RECONCILE_CHANGE;
            uint32_t fit = from;

            set_of(from, now.voters, &now.voters_count);
            for (int steps = 0; step != RECONCILE_DONE; steps++) {
                struct desired_config wish = {0};
                uint32_t able = 0;

                assert_true(steps < 20);
                set_of(to, wish.voters, &wish.voters_count);
                set_of(fit, wish.fit, &wish.fit_count);
                step = reconcile_next(&now, &wish, &next);
                if (step == RECONCILE_WAIT) {
                    assert_int_not_equal(fit, all);
                    fit |= (fit + 1) & all; /* One more. */
                }
                if (step != RECONCILE_CHANGE) {
                    continue;
                }
                assert_true(core_takes(&now, &next));
                for (uint32_t i = 0; i < next.voters_count; i++) {
                    able += fit >> (next.voters[i] - 1) & 1;
                }
                assert_true(able > next.voters_count / 2);
                /* It never needs more votes without surviving more. */
                assert_true(next.voters_count == wish.voters_count ||
                            next.voters_count / 2 <= now.voters_count / 2 ||
                            (next.voters_count - 1) / 2 > (now.voters_count - 1) / 2);
                now = next;
            }
            assert_int_equal(now.voters_count, __builtin_popcount(to));
            assert_int_equal(now.learners_count, 0);
        }
    }
}

static void waits_while_a_change_is_in_flight(void **state)
{
    struct story s = {.nodes = 3, .voters = 3, .replaced = 1};
    struct desired_config wish = wish_in(&s, 1);
    struct raft_config now = founding(&s), next;

    (void)state;
    now.voters_old_count = 1;
    now.voters_old[0] = 1;
    assert_int_equal(reconcile_next(&now, &wish, &next), RECONCILE_WAIT);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_way_ends_where_the_map_wants_it),
        cmocka_unit_test(a_full_group_has_room_for_a_new_disk),
        cmocka_unit_test(groups_grow_and_shrink_safely),
        cmocka_unit_test(waits_while_a_change_is_in_flight),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/members", tests, NULL, NULL);
}
