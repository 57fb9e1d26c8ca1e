/* tests/server/cluster/test_placement.c - properties of the placement over many
 * clusters. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "server/cluster/placement.h"

static const uint32_t sizes[] = {3, 5, 7};
static const uint32_t copies[] = {1, 3, 5};

/* zones 0: none; else node i lies in zone i % zones. */
static struct map *make(uint32_t nodes, uint32_t zones)
{
    struct map *m = kv_mem_zalloc(sizeof(*m));
    uint32_t i;

    assert_non_null(m);
    map_init(m, 7);
    m->vnodes = KV_VNODES_DEFAULT;
    m->nodes_count = nodes;
    for (i = 0; i < nodes; i++) {
        m->nodes[i].id = 10 * (i + 1);
        m->nodes[i].client_port = 1;
        m->nodes[i].peer_port = 2;
        snprintf(m->nodes[i].host, sizeof(m->nodes[i].host), "h%u", i);
        if (zones > 0) {
            snprintf(m->nodes[i].zone, sizeof(m->nodes[i].zone), "z%u", i % zones);
        }
    }
    return m;
}

static uint32_t spread(const uint32_t *counts, uint32_t n)
{
    uint32_t least = UINT32_MAX, most = 0, i;

    for (i = 0; i < n; i++) {
        least = KV_MIN(least, counts[i]);
        most = KV_MAX(most, counts[i]);
    }
    return most - least;
}

/* Who holds how many replicas, and who should lead how many groups. */
static void count(const struct map *m, uint32_t *held, uint32_t *leading)
{
    uint32_t led = 0, g, r, i;

    memset(held, 0, KV_NODES_MAX * sizeof(*held));
    memset(leading, 0, KV_NODES_MAX * sizeof(*leading));
    for (g = 0; g < m->groups_count; g++) {
        for (r = 0; r < m->groups[g].replicas_count; r++) {
            for (i = 0; i < m->nodes_count; i++) {
                held[i] += m->nodes[i].id == m->groups[g].replicas[r].node;
            }
        }
        for (i = 0; i < m->nodes_count; i++) {
            leading[i] += m->nodes[i].id == placement_preferred(&m->groups[g]);
        }
    }
    for (i = 0; i < m->nodes_count; i++) {
        led += leading[i];
    }
    assert_int_equal(led, m->groups_count);
}

static void spreads_replicas_and_leaders_evenly(void **state)
{
    uint32_t held[KV_NODES_MAX], leading[KV_NODES_MAX];
    uint32_t s, c, groups;
    const char *why = "";

    (void)state;
    for (s = 0; s < KV_ARRAY_COUNT(sizes); s++) {
        for (c = 0; c < KV_ARRAY_COUNT(copies); c++) {
            for (groups = 1; groups <= 64; groups++) {
                struct map *m = make(sizes[s], 0);

                assert_int_equal(placement_make(m, groups, copies[c]), 0);
                assert_int_equal(m->groups_count, groups);
                assert_int_equal(map_validate(m, &why), 0);
                count(m, held, leading);
                assert_true(spread(held, sizes[s]) <= 1);
                assert_true(spread(leading, sizes[s]) <= 1);
                kv_mem_free(m);
            }
        }
    }
}

/* Zones of equal size keep the evenness; a group uses as many zones as it can. */
static void uses_distinct_zones_first(void **state)
{
    static const struct {
        uint32_t nodes, zones, replicas;
    } cases[] = {{3, 3, 3}, {6, 3, 3}, {6, 2, 3}, {6, 3, 5},
                 {7, 3, 3}, {5, 2, 3}, {5, 5, 5}};
    uint32_t held[KV_NODES_MAX], leading[KV_NODES_MAX];
    uint32_t c, groups, g, r, z;

    (void)state;
    for (c = 0; c < KV_ARRAY_COUNT(cases); c++) {
        for (groups = 1; groups <= 64; groups++) {
            struct map *m = make(cases[c].nodes, cases[c].zones);

            assert_int_equal(placement_make(m, groups, cases[c].replicas), 0);
            for (g = 0; g < groups; g++) {
                uint32_t in_zone[8] = {0}, used = 0, most = 0;

                for (r = 0; r < m->groups[g].replicas_count; r++) {
                    in_zone[(m->groups[g].replicas[r].node / 10 - 1) %
                            cases[c].zones]++;
                }
                for (z = 0; z < cases[c].zones; z++) {
                    used += in_zone[z] > 0 ? 1 : 0;
                    most = KV_MAX(most, in_zone[z]);
                }
                assert_int_equal(used, KV_MIN(cases[c].zones, cases[c].replicas));
                assert_true(most <=
                            (cases[c].replicas + cases[c].zones - 1) / cases[c].zones);
            }
            if (cases[c].nodes % cases[c].zones == 0) {
                count(m, held, leading);
                assert_true(spread(held, cases[c].nodes) <= 2);
                assert_true(spread(leading, cases[c].nodes) <= 1);
            }
            kv_mem_free(m);
        }
    }
}

static void is_the_same_everywhere(void **state)
{
    struct map *a = make(5, 0), *b = make(5, 0);

    (void)state;
    assert_int_equal(placement_make(a, 16, 3), 0);
    assert_int_equal(placement_make(b, 16, 3), 0);
    assert_memory_equal(a->groups, b->groups, sizeof(a->groups));
    kv_mem_free(a);
    kv_mem_free(b);
}

static void puts_one_replica_on_each_of_too_few_nodes(void **state)
{
    struct map *m = make(2, 0);

    (void)state;
    assert_int_equal(placement_make(m, 4, 3), 0);
    assert_int_equal(m->groups[0].replicas_count, 2);
    assert_int_not_equal(m->groups[0].replicas[0].node, m->groups[0].replicas[1].node);
    assert_int_equal(placement_preferred(&m->groups[0]), m->groups[0].replicas[0].node);
    kv_mem_free(m);
}

static void refuses_numbers_out_of_range(void **state)
{
    struct map *m = make(3, 0);

    (void)state;
    assert_int_equal(placement_make(m, 0, 3), KV_EINVAL);
    assert_int_equal(placement_make(m, KV_GROUPS_MAX, 3), KV_EINVAL);
    assert_int_equal(placement_make(m, 1, 0), KV_EINVAL);
    assert_int_equal(placement_make(m, 1, KV_REPLICAS_MAX + 1), KV_EINVAL);
    m->nodes_count = 0;
    assert_int_equal(placement_make(m, 1, 1), KV_EINVAL);
    kv_mem_free(m);
}

/* ---- changes ---- */

/* Places the groups anew; no more places are new than it says. */
static uint32_t change(struct map *m, uint64_t down, uint32_t *held)
{
    static struct map before;
    uint32_t leading[KV_NODES_MAX], moved, made = 0, here = 0, led[KV_NODES_MAX];

    before = *m;
    moved = placement_change(m, down);
    for (uint32_t g = 0; g < m->groups_count; g++) {
        assert_int_equal(m->groups[g].replicas_count, m->copies);
        for (uint32_t r = 0; r < m->copies; r++) {
            uint32_t node = m->groups[g].replicas[r].node;

            assert_true(map_node_holds(map_node_find(m, node)));
            assert_int_equal(map_replica_on_node(&m->groups[g], node), node);
            made += map_replica_on_node(&before.groups[g], node) == 0;
        }
    }
    assert_true(made <= moved); /* One may go back to where it was just dropped. */
    count(m, held, leading);
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (map_node_holds(&m->nodes[i])) {
            led[here++] = leading[i];
        }
    }
    assert_true(down != 0 || m->nodes[0].zone[0] != '\0' || spread(led, here) <= 1);
    return moved;
}

/* Placed on all nodes but the last one. */
static struct map *all_but_one(uint32_t nodes, uint32_t zones, uint32_t groups,
                               uint32_t replicas)
{
    struct map *m = make(nodes, zones);

    m->nodes_count--;
    assert_int_equal(placement_make(m, groups, replicas), 0);
    m->nodes_count++;
    m->copies = replicas;
    return m;
}

static void a_node_gets_its_share_and_gives_back_no_more(void **state)
{
    uint32_t held[KV_NODES_MAX];

    (void)state;
    for (uint32_t nodes = 4; nodes <= 7; nodes++) {
        for (uint32_t i = 0; i < 40; i++) {
            uint32_t groups = 1 + i / 2, replicas = i % 2 == 0 ? 1 : 3;
            struct map *m = all_but_one(nodes, 0, groups, replicas);
            uint32_t share = groups * replicas / nodes;

            assert_int_equal(change(m, 0, held), share);
            assert_int_equal(held[nodes - 1], share);
            assert_true(spread(held, nodes) <= 1);
            assert_int_equal(change(m, 0, held), 0);
            share = held[0];
            m->nodes[0].state = MAP_LEAVING;
            assert_true(change(m, 0, held) >= share);
            assert_true(spread(held + 1, nodes - 1) <= 1);
            kv_mem_free(m);
        }
    }
}

static uint32_t zones_of(const struct map_group *g, uint32_t zones)
{
    uint32_t bits = 0;

    for (uint32_t r = 0; r < g->replicas_count; r++) {
        bits |= 1u << (g->replicas[r].node / 10 - 1) % zones;
    }
    return (uint32_t)__builtin_popcount(bits);
}

static void no_change_takes_a_zone_from_a_group(void **state)
{
    static const uint32_t ways[] = {3, 5, 3, 4, 2, 3};
    uint32_t held[KV_NODES_MAX];

    (void)state;
    for (uint32_t groups = 1; groups <= 12; groups++) {
        struct map *m = all_but_one(7, 3, groups, 3);

        for (size_t i = 0; i < KV_ARRAY_COUNT(ways); i++) {
            m->copies = ways[i];
            (void)change(m, 0, held);
            for (uint32_t g = 0; g < groups; g++) {
                assert_int_equal(zones_of(&m->groups[g], 3), KV_MIN(ways[i], 3u));
            }
            assert_true(spread((uint32_t[]){held[0], held[3], held[6]}, 3) <= 1);
        }
        kv_mem_free(m);
    }
}

static void of_too_many_those_go_that_are_down_or_crowded(void **state)
{
    uint32_t held[KV_NODES_MAX];

    (void)state;
    for (uint32_t down = 0; down <= 4; down++) {
        struct map *m = make(4, 0);

        assert_int_equal(placement_make(m, 12, 4), 0);
        for (uint8_t w = 0; w <= 4; w++) {
            m->groups[w].w = w;
        }
        m->copies = 3;
        assert_int_equal(change(m, down < 4 ? 1u << down : 0, held), 0);
        for (uint32_t i = 0; i < 4; i++) {
            assert_int_equal(held[i], down == 4 ? 9 : i == down ? 0 : 12);
        }
        for (uint8_t w = 0; w <= 4; w++) {
            assert_int_equal(m->groups[w].w, w == 2 || w == 3 ? w : 0);
        }
        kv_mem_free(m);
    }
}

static void the_greatest_numbers_are_taken(void **state)
{
    struct map *m = make(KV_NODES_MAX, 0);

    (void)state;
    assert_int_equal(placement_make(m, 1, KV_REPLICAS_MAX), 0);
    m->nodes_count = 1;
    assert_int_equal(placement_make(m, KV_GROUPS_MAX - 1, 1), 0);
    assert_int_equal(placement_preferred(&(struct map_group){0}), 0);
    kv_mem_free(m);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(spreads_replicas_and_leaders_evenly),
        cmocka_unit_test(uses_distinct_zones_first),
        cmocka_unit_test(is_the_same_everywhere),
        cmocka_unit_test(puts_one_replica_on_each_of_too_few_nodes),
        cmocka_unit_test(refuses_numbers_out_of_range),
        cmocka_unit_test(a_node_gets_its_share_and_gives_back_no_more),
        cmocka_unit_test(no_change_takes_a_zone_from_a_group),
        cmocka_unit_test(of_too_many_those_go_that_are_down_or_crowded),
        cmocka_unit_test(the_greatest_numbers_are_taken),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/placement", tests, NULL, NULL);
}
