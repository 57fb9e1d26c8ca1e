/* tests/rpc/test_fault_tolerance.c - fixed cases, and a comparison with brute force. */
#include "tests/rpc/diagnostics_sample.h"

#include "rpc/admin/fault_tolerance.h"
#include "tests/lib/fault_sample.h"

static int32_t spare_now(void)
{
    struct fault_tolerance s = fault_tolerance_find(&world.r, 0);

    assert_true(s.is_known);
    return s.nodes;
}

static void a_healthy_cluster_can_lose_a_minority_of_each_group(void **state)
{
    static const int32_t spare_of[] = {0, 0, 0, 1, 1, 2, 2, 3};

    (void)state;
    for (uint32_t copies = 1; copies <= KV_REPLICAS_MAX; copies++) {
        world_make(9, 12, copies);
        assert_int_equal(spare_now(), spare_of[copies]);
        assert_int_equal(fault_tolerance_find(&world.r, 0).nodes_whole,
                         spare_of[copies]);
        assert_int_equal(fault_tolerance_find(&world.r, 4).nodes, spare_of[copies] - 1);
    }
}

static void names_the_first_group_that_allows_no_more(void **state)
{
    struct fault_tolerance s;

    (void)state;
    world_make(6, 6, 3);
    world_kill(5, 9000);
    s = fault_tolerance_find(&world.r, 0);
    assert_int_equal(s.nodes, 0);
    assert_int_equal(s.group, 2);
    assert_int_equal(s.nodes_whole, 1);
}

static void a_replacement_that_never_joins_is_still_wanted(void **state)
{
    (void)state;
    world_make(3, 2, 3);
    for (uint32_t i = 0; i < world.r.nodes_count; i++) {
        for (uint32_t k = 0; k < world.r.nodes[i].diag.replicas_count; k++) {
            world.replicas[i][k].voters.count = 2;
        }
    }
    assert_int_equal(spare_now(), 0);
    assert_int_equal(fault_tolerance_find(&world.r, 0).nodes_whole, 1);
}

static void an_unhealthy_replica_does_not_count(void **state)
{
    static const uint32_t second[] = {2};

    (void)state;
    for (int how = 0; how <= 10; how++) {
        struct diag_replica *x;

        world_make(3, 1, 3);
        x = world_replica(2, 0);
        world_diag(2)->is_full = how == 0;
        world_diag(2)->is_stopping = how == 1;
        x->is_damaged = how == 2;
        x->is_rollback_suspected = how == 3;
        x->is_unaged = how == 4;
        x->applied -= how == 6 || how == 10 ? FAULT_TOLERANCE_BEHIND_ENTRIES : 1;
        x->age_ms = how == 5 ? FAULT_TOLERANCE_BEHIND_MS + 1 : how == 6 ? 1001 : 1000;
        world_replica(1, 0)->uncounted = (struct diag_ids){second, how == 7};
        world.voters[0][1] = how == 8 ? 0 : 2; /* It has another disk now. */
        world_diag(2)->replicas_count = how != 9;
        assert_int_equal(spare_now(), how == 10 ? 1 : 0);
    }
}

static void is_not_known_while_a_voter_is_too_old(void **state)
{
    (void)state;
    world_make(4, 1, 3);
    world_mute(4, DIAG_UNSUPPORTED);
    assert_int_equal(spare_now(), 1);
    world_mute(3, DIAG_UNSUPPORTED);
    assert_false(fault_tolerance_find(&world.r, 0).is_known);
    assert_false(fault_tolerance_find(&(struct diag_report){0}, 0).is_known);
}

static void an_unreported_group_is_unavailable(void **state)
{
    (void)state;
    world_make(3, 3, 1);
    world_kill(2, 9000);
    assert_int_equal(spare_now(), -1);
    assert_int_equal(fault_tolerance_find(&world.r, 0).group, 1);
}

static void uses_the_most_up_to_date_replica(void **state)
{
    (void)state;
    world_make(3, 1, 3);
    world_replica(3, 0)->term = 9; /* Cut off, and campaigning. */
    world_replica(3, 0)->leader = 0;
    assert_ptr_equal(fault_tolerance_view(&world.r, 0), world_replica(1, 0));
    assert_int_equal(fault_tolerance_leader(&world.r, 0), 1);
    world_replica(2, 0)->commit++;
    assert_ptr_equal(fault_tolerance_view(&world.r, 0), world_replica(2, 0));
    world_replica(1, 0)->leader = 0; /* Node 2 has not noticed yet. */
    assert_int_equal(fault_tolerance_leader(&world.r, 0), 0);
    world_mute(1, DIAG_NONE);
    assert_int_equal(fault_tolerance_leader(&world.r, 0), 1);
    (void)world_deafen(2, 1, 2000);
    assert_int_equal(fault_tolerance_leader(&world.r, 0), 0);
}

/* Node sets are bit masks indexed by id. */
struct truth {
    uint32_t nodes, groups, copies, shift;
    uint32_t well;
    uint32_t deaf[8]; /* Links that are down in either direction. */
    uint32_t w[8];
    uint32_t zone[8];
};

static bool has_quorum(const struct truth *t, uint32_t g, uint32_t first, uint32_t set)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < t->copies; i++) {
        count += set >> world.voters[g][first + i] & 1;
    }
    return 2 * count > t->copies && count >= t->w[g];
}

static bool all_go_on(const struct truth *t, uint32_t lost)
{
    uint32_t alive = t->well & ~lost, going = 0;

    for (uint32_t g = 0; g < t->groups; g++) {
        bool goes = false;

        for (uint32_t i = 0; i < t->copies; i++) {
            uint32_t id = world.voters[g][i], heard = alive & ~t->deaf[id];

            goes = goes || ((alive >> id & 1) != 0 && has_quorum(t, g, 0, heard) &&
                            has_quorum(t, g, t->shift, heard));
        }
        going += goes;
    }
    return going == t->groups;
}

static int32_t brute_spare(const struct truth *t, uint32_t gone, bool by_zone)
{
    int32_t least = 99;

    for (uint32_t set = 0; set < 256; set++) {
        uint32_t lost = gone;

        for (uint32_t id = 1; id <= t->nodes; id++) {
            lost |= (set >> (by_zone ? t->zone[id] : id) & 1) << id;
        }
        if (!all_go_on(t, lost)) {
            least = KV_MIN(least, __builtin_popcount(set));
        }
    }
    return least - 1;
}

static struct truth truth_draw(struct prng *p)
{
    static const char *const zones[] = {"a", "b", "c", "d", "e"};
    struct truth t = {.nodes = 1 + (uint32_t)prng_below(p, 7),
                      .groups = 1 + (uint32_t)prng_below(p, 4)};

    t.copies = t.nodes - (uint32_t)prng_below(p, t.nodes) / 2;
    t.shift = (uint32_t)prng_below(p, t.nodes - t.copies + 1);
    world_make_joint(t.nodes, t.groups, t.copies, t.shift);
    for (uint32_t g = 0; g < t.groups; g++) {
        t.w[g] = prng_below(p, 8) == 0 ? 1 + (uint32_t)prng_below(p, t.copies) : 0;
        for (uint32_t i = 0; i < t.copies + t.shift; i++) {
            world_replica(world.voters[g][i], g)->w = t.w[g];
            world_replica(world.voters[g][i], g)->w_old = t.w[g];
        }
    }
    for (uint32_t id = 1; id <= t.nodes; id++) {
        uint32_t other = 1 + (uint32_t)prng_below(p, t.nodes);

        t.zone[id] = (uint32_t)prng_below(p, KV_ARRAY_COUNT(zones));
        world.nodes[id - 1].zone = zones[t.zone[id]];
        if (other != id && prng_below(p, 3) == 0) {
            (void)world_deafen(id, other, 100);
            t.deaf[id] |= 1u << other;
            t.deaf[other] |= 1u << id;
        }
        if (prng_below(p, 12) == 0) {
            world_kill(id, 100);
        } else {
            t.well |= 1u << id;
        }
    }
    return t;
}

static void agrees_with_brute_force(void **state)
{
    uint32_t seen[5] = {0};
    struct prng p;

    (void)state;
    test_seed(&p, 22);
    for (uint32_t round = 0; round < fault_sample_count(3000); round++) {
        struct truth t = truth_draw(&p);
        uint32_t without = 1 + (uint32_t)prng_below(&p, t.nodes);
        struct fault_tolerance s = fault_tolerance_find(&world.r, 0);

        assert_int_equal(s.nodes, brute_spare(&t, 0, false));
        assert_int_equal(fault_tolerance_find(&world.r, without).nodes,
                         brute_spare(&t, 1u << without, false));
        if (s.has_zones) {
            assert_int_equal(s.zones, brute_spare(&t, 0, true));
        }
        assert_true(s.nodes <= s.nodes_whole);
        seen[s.nodes + 1]++;
    }
    for (int i = 0; i < 5; i++) {
        assert_true(seen[i] > 0);
    }
}

static void copes_with_the_largest_cluster(void **state)
{
    (void)state;
    world_make_joint(KV_NODES_MAX, KV_GROUPS_MAX, KV_REPLICAS_MAX, KV_REPLICAS_MAX);
    assert_int_equal(spare_now(), 3);
    world_kill(64, 9000);
    assert_int_equal(spare_now(), 2);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(a_healthy_cluster_can_lose_a_minority_of_each_group),
    cmocka_unit_test(names_the_first_group_that_allows_no_more),
    cmocka_unit_test(a_replacement_that_never_joins_is_still_wanted),
    cmocka_unit_test(an_unhealthy_replica_does_not_count),
    cmocka_unit_test(is_not_known_while_a_voter_is_too_old),
    cmocka_unit_test(an_unreported_group_is_unavailable),
    cmocka_unit_test(uses_the_most_up_to_date_replica),
    cmocka_unit_test(agrees_with_brute_force),
    cmocka_unit_test(copes_with_the_largest_cluster),
};

TEST_MAIN("rpc/fault_tolerance", tests)
