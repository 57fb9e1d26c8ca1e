/* tests/server/watch/test_watch_index.c - the index finds what a look at all would
 * find. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "server/watch/watch_index.h"
#include "tests/lib/fault_malloc.h"

enum {
    NODES = 300,
    STEPS = 20000,
};

struct one {
    struct watch_node node; /* First. */
    bool is_in;
    bool is_found;
    char begin[4], end[4];
};

static bool has_no_memory;

static bool malloc_fails(void)
{
    return has_no_memory;
}

static void on_found(struct watch_node *node, void *ctx)
{
    struct one *one = (struct one *)node;

    assert_true(one->is_in);
    assert_false(one->is_found); /* Once each. */
    one->is_found = true;
    (*(uint32_t *)ctx)++;
}

static void make(struct one *one, struct prng *p, uint64_t number)
{
    size_t begin = (size_t)prng_below(p, 3);
    size_t end = (size_t)prng_below(p, 4);

    *one = (struct one){.node = {.number = number, .is_key = prng_below(p, 2) == 0}};
    for (size_t i = 0; i < 3; i++) {
        one->begin[i] = (char)('a' + prng_below(p, 4));
        one->end[i] = (char)('a' + prng_below(p, 5));
    }
    one->node.begin = kv_bytes(one->begin, one->node.is_key ? begin + 1 : begin);
    one->node.end = kv_bytes(one->end, one->node.is_key ? 0 : end);
}

static bool holds(const struct watch_node *n, struct kv_bytes key)
{
    return n->is_key ? kv_bytes_equal(n->begin, key)
                     : kv_bytes_compare(n->begin, key) <= 0 &&
                           (n->end.len == 0 || kv_bytes_compare(key, n->end) < 0);
}

static void finds_what_a_look_at_all_finds(void **state)
{
    static struct one ones[NODES];
    struct watch_index x;
    struct prng p;

    (void)state;
    prng_init(&p, 17);
    assert_int_equal(watch_index_init(&x), 0);
    for (uint64_t step = 1; step <= STEPS; step++) {
        struct one *one = &ones[prng_below(&p, NODES)];
        char text[3];
        struct kv_bytes key;
        uint32_t found = 0;

        if (one->is_in) {
            watch_index_remove(&x, &one->node);
            one->is_in = false;
        } else {
            make(one, &p, step);
            watch_index_add(&x, &one->node);
            one->is_in = true;
        }
        for (size_t i = 0; i < sizeof text; i++) {
            text[i] = (char)('a' + prng_below(&p, 4));
        }
        key = kv_bytes(text, 1 + (size_t)prng_below(&p, 3));
        watch_index_match(&x, key, on_found, &found);
        for (uint32_t i = 0; i < NODES; i++) {
            assert_int_equal(ones[i].is_found,
                             ones[i].is_in && holds(&ones[i].node, key));
            ones[i].is_found = false;
        }
    }
    watch_index_close(&x);
}

static void the_table_grows_with_its_keys_where_there_is_memory(void **state)
{
    static struct one ones[NODES];
    struct watch_index x;
    int rc;

    (void)state;
    has_no_memory = true;
    rc = watch_index_init(&x);
    has_no_memory = false;
    assert_int_equal(rc, KV_ENOMEM);
    assert_int_equal(watch_index_init(&x), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        struct one *one = &ones[i];

        *one = (struct one){.is_in = true, .begin = {(char)(i / 100), (char)(i % 100)}};
        one->node = (struct watch_node){
            .begin = kv_bytes(one->begin, 2), .is_key = true, .number = i};
        has_no_memory = i < 100;
        watch_index_add(&x, &one->node);
        has_no_memory = false;
        assert_int_equal(x.buckets_mask + 1, i < 100   ? 64
                                             : i < 128 ? 128
                                             : i < 256 ? 256
                                                       : 512);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        uint32_t found = 0;

        watch_index_match(&x, ones[i].node.begin, on_found, &found);
        assert_true(found == 1 && ones[i].is_found);
        watch_index_remove(&x, &ones[i].node);
    }
    assert_int_equal(x.keys_count, 0);
    watch_index_close(&x);
}

/* Checks what keeps walks short: the heap, and the farthest ends. Returns the depth. */
static uint32_t tree_check(const struct watch_node *tree)
{
    const struct watch_node *below[] = {tree->left, tree->right};
    struct kv_bytes end = tree->end;
    uint32_t depth = 0;

    for (size_t i = 0; i < 2; i++) {
        if (below[i] != NULL) {
            struct kv_bytes other = below[i]->farthest->end;
            uint32_t its = tree_check(below[i]);

            assert_true(below[i]->weight <= tree->weight);
            depth = KV_MAX(depth, its);
            end = kv_bytes_compare(other, end) > 0 ? other : end;
        }
    }
    assert_true(kv_bytes_equal(tree->farthest->end, end));
    return depth + 1;
}

static void ranges_that_come_in_order_make_a_flat_tree(void **state)
{
    static struct one ones[NODES];
    struct watch_index x;

    (void)state;
    assert_int_equal(watch_index_init(&x), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        struct one *one = &ones[i];

        *one =
            (struct one){.begin = {(char)(i / 10)}, .end = {(char)(40 + i * 7 % 80)}};
        one->node = (struct watch_node){.begin = kv_bytes(one->begin, 1),
                                        .end = kv_bytes(one->end, 1),
                                        .number = i};
        watch_index_add(&x, &one->node);
        assert_in_range(tree_check(x.ranges), 1, 30);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        assert_in_range(tree_check(x.ranges), 1, 30);
        watch_index_remove(&x, &ones[i * 7 % NODES].node);
    }
    assert_null(x.ranges);
    watch_index_close(&x);
}

/* Removal may touch only a watch's neighbors. The others are made unusable, so that a
 * search through them would fail. */
static void a_watch_of_a_key_is_removed_without_a_search(void **state)
{
    static struct watch_node nodes[NODES];
    struct watch_index x;

    (void)state;
    assert_int_equal(watch_index_init(&x), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        nodes[i] = (struct watch_node){
            .begin = kv_bytes_str("k"), .is_key = true, .number = i};
        watch_index_add(&x, &nodes[i]);
    }
    nodes[NODES - 1].next = NULL;
    for (uint32_t i = 0; i < NODES / 2; i++) {
        watch_index_remove(&x, &nodes[i]);
    }
    assert_int_equal(x.keys_count, NODES / 2);
    watch_index_close(&x);
}

static struct watch_node range_of(const char *begin, const char *end)
{
    return (struct watch_node){.begin = kv_bytes_str(begin), .end = kv_bytes_str(end)};
}

static void the_closest_ranges_merge_into_their_prefix(void **state)
{
    static const struct {
        const char *bounds[3][2], *begin, *end;
    } rows[] = {
        {{{"c/", "c0"}, {"u/12/", "u/120"}, {"u/34/", "u/340"}}, "u/", "u0"},
        {{{"u/1", "u/2"}, {"u/25", "u/26"}, {"u/x", "u/y"}}, "u/", "u0"},
        {{{"b/", "b0"}, {"a/", "a0"}, {"x", ""}}, "a/", "b0"},
        {{{"x", ""}, {"a/", "a0"}, {"b/", "b0"}}, "a/", ""},
    };
    uint8_t room[16];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct watch_node ranges[3], merged;
        const struct watch_node *const nodes[] = {ranges, ranges + 1, ranges + 2};
        uint32_t covered = 0;

        for (size_t k = 0; k < 3; k++) {
            ranges[k] = range_of(rows[i].bounds[k][0], rows[i].bounds[k][1]);
        }
        watch_nodes_merge_closest(nodes, 3, room, &merged);
        assert_true(kv_bytes_equal(merged.begin, kv_bytes_str(rows[i].begin)));
        assert_true(kv_bytes_equal(merged.end, kv_bytes_str(rows[i].end)));
        for (size_t k = 0; k < 3; k++) {
            covered += watch_node_covers(&merged, nodes[k]);
            assert_false(watch_node_covers(nodes[k], &merged));
        }
        assert_in_range(covered, 2, 3);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_closest_ranges_merge_into_their_prefix),
        cmocka_unit_test(finds_what_a_look_at_all_finds),
        cmocka_unit_test(the_table_grows_with_its_keys_where_there_is_memory),
        cmocka_unit_test(a_watch_of_a_key_is_removed_without_a_search),
        cmocka_unit_test(ranges_that_come_in_order_make_a_flat_tree),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch_index", tests, NULL, NULL);
}
