/* tests/server/request/test_count.c - kv.count over all groups, in several steps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/prng.h"
#include "rpc/token.h"
#include "server/node_parts.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 300,
    GROUPS = 8,
    STEP = 7, /* Keys that a group counts at a time. */
};

struct box {
    struct net *net;
    struct net_client *c;
    struct rpc_decoder d;
    struct rpc_reply r;
};

/* Keys have the maximum length, so the bound after a step is one byte longer than any
 * key. */
static const char *key_of(uint32_t i, char out[KV_KEY_BYTES_MAX + 1])
{
    memset(out, '.', KV_KEY_BYTES_MAX);
    out[KV_KEY_BYTES_MAX] = '\0';
    out[snprintf(out, 16, "k%03u", i)] = '.';
    return out;
}

static struct box *box_new(uint32_t nodes, uint32_t node)
{
    struct net_options o = {.nodes = nodes, .groups = GROUPS, .replicas = 3};
    struct box *b = kv_mem_zalloc(sizeof *b);
    struct rpc_request q;
    char key[KV_KEY_BYTES_MAX + 1];

    assert_non_null(b);
    b->net = net_new(&o);
    for (uint32_t id = 1; id <= nodes; id++) {
        b->net->nodes[id].config.limits.count_max = STEP;
        b->net->nodes[id].config.limits.atomic_count_max = STEP;
    }
    net_start_ready(b->net);
    b->c = net_connect(b->net, node);
    assert_int_equal(rpc_decoder_init(&b->d), 0);
    for (uint32_t i = 0; i < KEYS; i++) {
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = q.value = kv_bytes_str(key_of(i, key));
        assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
        assert_int_equal(b->r.error, 0);
    }
    return b;
}

static void box_free(struct box *b)
{
    for (uint32_t id = 1; id <= b->net->nodes_count; id++) {
        if (b->net->nodes[id].node != NULL) {
            assert_int_equal(request_pool_count(b->net->nodes[id].node->requests), 0);
        }
    }
    rpc_decoder_close(&b->d);
    net_free(b->net);
    kv_mem_free(b);
}

static struct rpc_request request(const char *begin, const char *end)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_COUNT, 0);
    q.begin = kv_bytes_str(begin);
    q.end = kv_bytes_str(end);
    return q;
}

static void the_keys_of_any_range_are_counted(void **state)
{
    struct box *b = box_new(5, 2);
    struct prng r;

    (void)state;
    prng_init(&r, 3);
    for (uint32_t round = 0; round < 30; round++) {
        uint32_t from = (uint32_t)prng_below(&r, KEYS);
        uint32_t to = (uint32_t)prng_below(&r, KEYS);
        char begin[KV_KEY_BYTES_MAX + 1];
        char end[KV_KEY_BYTES_MAX + 1];
        struct rpc_request q = request(key_of(from, begin), key_of(to, end));

        assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
        assert_int_equal(b->r.error, 0);
        assert_int_equal(b->r.count, to > from ? to - from : 0);
        assert_false(b->r.more);
        assert_int_equal(b->r.ats.count, GROUPS);
        assert_int_equal(b->r.items.count, 0);
    }
    box_free(b);
}

static void without_bounds_all_keys_count(void **state)
{
    static const enum rpc_level levels[] = {RPC_LINEARIZABLE, RPC_SESSION, RPC_STALE};
    struct box *b = box_new(3, 1);

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(levels); i++) {
        struct rpc_request q = request("", "");

        net_run_ms(b->net, 1000); /* Followers have caught up. */
        q.options.level = levels[i];
        q.options.has = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_token);
        assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
        assert_int_equal(b->r.error, 0);
        assert_int_equal(b->r.count, KEYS);
        assert_int_equal(b->r.at.level, levels[i]);
        for (uint32_t g = 1; g <= GROUPS; g++) {
            assert_true(token_rev(b->r.token, g) > 0);
        }
    }
    box_free(b);
}

/* Counts all keys in partial requests, and returns their number. Checks each reply
 * against an ordinary count if `is_checked`. */
static uint32_t parts_add_up(struct box *b, uint32_t deadline_ms, uint64_t keys,
                             bool is_checked)
{
    uint8_t bounds[2][KV_BOUND_BYTES_MAX];
    struct rpc_request q = request("", ""), whole = q;
    uint32_t parts = 0;
    uint64_t sum = 0;

    q.options.partial = true;
    q.options.deadline_ms = deadline_ms;
    q.options.has = RPC_OPT(partial) | RPC_OPT(deadline_ms);
    for (;;) {
        assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
        assert_int_equal(b->r.error, 0);
        sum += b->r.count;
        if (parts++, !b->r.more) {
            assert_int_equal(sum, keys);
            return parts;
        }
        assert_true(kv_bytes_compare(b->r.next, q.begin) > 0);
        memcpy(bounds[parts % 2], b->r.next.data, b->r.next.len);
        whole.end = q.begin = kv_bytes(bounds[parts % 2], b->r.next.len);
        if (is_checked) {
            assert_int_equal(net_call(b->net, b->c, &whole, &b->d, &b->r), 0);
            assert_int_equal(b->r.count, sum);
        }
    }
}

/* Adds keys that are all in one group, in the middle of the others. */
static void tagged_put(struct box *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        char key[32];

        (void)snprintf(key, sizeof key, "k15{t}%u", i);
        assert_int_equal(net_put(b->net, 1, key, "v"), 0);
    }
}

static void a_count_that_outlasts_its_deadline_finishes_in_parts(void **state)
{
    struct box *b = box_new(3, 1);
    struct rpc_request q = request("", "");

    (void)state;
    tagged_put(b, KEYS);
    assert_int_equal(parts_add_up(b, 5000, 2 * KEYS, true), 1);
    b->net->delay_us = 10000;
    q.options.deadline_ms = 400;
    q.options.has = RPC_OPT(deadline_ms);
    assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
    assert_int_equal(b->r.error, KV_ETIMEOUT);
    assert_true(parts_add_up(b, 400, 2 * KEYS, true) > 2);
    box_free(b);
}

static void parts_add_up_while_groups_are_added_and_removed(void **state)
{
    struct box *b = box_new(3, 1);
    uint32_t counts = 0, spanning = 0;

    (void)state;
    tagged_put(b, KEYS / 3);
    b->net->delay_us = 10000;
    reshard_start(b->net, "2-9");
    while (counts++ == 0 || reshard_map(b->net)->job != MAP_JOB_NONE) {
        uint64_t layout = reshard_map(b->net)->layout;

        assert_true(counts < 1000);
        spanning += parts_add_up(b, 900, KEYS + KEYS / 3, false) > 1 &&
                    reshard_map(b->net)->layout != layout;
    }
    assert_true(spanning > 0);
    net_run_ms(b->net, 1000);
    box_free(b);
}

/* A sum without one of its groups would be a wrong number. */
static void a_count_fails_if_a_group_is_unavailable(void **state)
{
    struct box *b = box_new(3, 1);
    struct rpc_request q = request("", "");

    (void)state;
    net_kill(b->net, 2);
    net_kill(b->net, 3);
    net_run_ms(b->net, 1000);
    q.options.deadline_ms = 300;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
    assert_int_equal(b->r.error, KV_ENOLEADER);
    box_free(b);
}

static void quorum_is_refused(void **state)
{
    struct box *b = box_new(3, 1);
    struct rpc_request q = request("", "");

    (void)state;
    q.options.level = RPC_QUORUM;
    q.options.has = RPC_OPT_BIT(RPC_OPT_level);
    assert_int_equal(net_call(b->net, b->c, &q, &b->d, &b->r), 0);
    assert_int_equal(b->r.error, KV_EBADREQUEST);
    box_free(b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_keys_of_any_range_are_counted),
        cmocka_unit_test(without_bounds_all_keys_count),
        cmocka_unit_test(a_count_that_outlasts_its_deadline_finishes_in_parts),
        cmocka_unit_test(parts_add_up_while_groups_are_added_and_removed),
        cmocka_unit_test(a_count_fails_if_a_group_is_unavailable),
        cmocka_unit_test(quorum_is_refused),
    };

    return cmocka_run_group_tests_name("server/count", tests, NULL, NULL);
}
