/* tests/server/request/test_range.c - ranges over many groups against a sorted list of
 * keys.
 * Tier: ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "common/base/prng.h"
#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/group/group_internal.h"
#include "server/node_parts.h"
#include "server/request/range.h"
#include "tests/lib/node_net.h"

enum {
    KEYS = 400
};

/* Sorted. Each other one is as long as a key may be: where a page ends behind it,
 * `next` has one byte more. */
static char keys[KEYS][KV_KEY_BYTES_MAX + 1];

static int by_text(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void fill(struct net *net, uint32_t nodes)
{
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q;
    struct kv_bytes m;
    uint32_t i, got = 0;

    for (i = 0; i < KEYS; i++) {
        snprintf(keys[i], sizeof(keys[i]), "%x", (i * 2654435761u) >> 8);
        if (i % 2 == 0) {
            memset(keys[i] + strlen(keys[i]), '.', KV_KEY_BYTES_MAX - strlen(keys[i]));
        }
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(keys[i]);
        q.value = kv_bytes_str(keys[i]);
        (void)net_ask(net, c, &q);
    }
    net_run_ms(net, 2000);
    while (net_take(c, &m)) {
        got++;
    }
    assert_int_equal(got, KEYS);
    qsort(keys, KEYS, sizeof(keys[0]), by_text);
    net_disconnect(net, c);
    (void)nodes;
}

static struct net *ready(uint32_t nodes, uint32_t groups)
{
    struct net *net = net_ready(nodes, groups);

    fill(net, nodes);
    return net;
}

struct asker {
    struct net *net;
    struct net_client *c;
    struct rpc_decoder d;
    struct rpc_reply r;
    uint32_t seen; /* Keys, over several pages. */
};

static void ask(struct asker *a, const char *begin, const char *end, uint32_t limit)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = kv_bytes_str(begin);
    q.end = kv_bytes_str(end);
    if (limit > 0) {
        q.options.limit = limit;
        q.options.has = RPC_OPT_BIT(RPC_OPT_limit);
    }
    assert_int_equal(net_call(a->net, a->c, &q, &a->d, &a->r), 0);
}

/* Compares with what the sorted list says. */
static void expect(struct asker *a, const char *begin, const char *end, uint32_t limit)
{
    uint32_t i = 0, at;
    bool more;

    ask(a, begin, end, limit);
    assert_int_equal(a->r.error, 0);
    while (i < KEYS && strcmp(keys[i], begin) < 0) {
        i++;
    }
    for (at = 0; at < a->r.items.count; at++, i++) {
        struct rpc_item item;

        rpc_reply_item_get(&a->r, at, &item);
        assert_true(i < KEYS);
        assert_true(kv_bytes_equal(item.key, kv_bytes_str(keys[i])));
        assert_true(kv_bytes_equal(item.value, item.key));
        assert_true(item.rev > 0);
    }
    more = i < KEYS && (end[0] == '\0' || strcmp(keys[i], end) < 0);
    assert_int_equal(a->r.more, more);
    assert_int_equal(a->r.items.count == limit || !more, true);
    if (more && a->r.items.count > 0) {
        assert_int_equal(a->r.next.len, strlen(keys[i - 1]) + 1);
        assert_memory_equal(a->r.next.data, keys[i - 1], a->r.next.len);
    }
}

static void merges_groups_in_key_order(void **state)
{
    static const uint32_t limits[] = {1, 2, 7, 16, 17, 50, 399, 400, 401, 10000};
    struct net *net = ready(3, 8);
    struct asker a = {.net = net, .c = net_connect(net, 2)};
    struct prng prng;
    uint32_t i;

    (void)state;
    prng_init(&prng, 5);
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (i = 0; i < KV_ARRAY_COUNT(limits); i++) {
        expect(&a, "", "", limits[i]);
        assert_int_equal(a.r.ats.count, 8);
    }
    for (i = 0; i < 200; i++) {
        const char *b = keys[prng_below(&prng, KEYS)],
                   *e = keys[prng_below(&prng, KEYS)];

        expect(&a, strcmp(b, e) <= 0 ? b : e, strcmp(b, e) <= 0 ? e : b,
               (uint32_t)prng_between(&prng, 1, 60));
    }
    ask(&a, "b", "a", 0);
    assert_int_equal(a.r.items.count, 0);
    assert_false(a.r.more);
    rpc_decoder_close(&a.d);
    assert_int_equal(ranges_count(net->nodes[2].node->ranges), 0);
    assert_int_equal(request_pool_count(net->nodes[2].node->requests), 0);
    net_free(net);
}

static void asks_groups_of_other_nodes(void **state)
{
    struct net *net = ready(5, 8);
    struct asker a = {.net = net};
    uint32_t id;

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (id = 1; id <= 5; id++) {
        a.c = net_connect(net, id);
        expect(&a, "", "", 10000);
    }
    rpc_decoder_close(&a.d);
    net_free(net);
}

/* Is the answer there? Until then nothing is taken from the memory for merging. */
static bool is_answered(struct net *net, void *ctx)
{
    const struct net_client *c = ctx;

    assert_int_equal(ranges_count(net->nodes[c->node].node->ranges), 0);
    return c->in.len > 0;
}

static void one_group_needs_no_merging(void **state)
{
    struct net *net = ready(3, 1);
    struct asker a = {.net = net};
    struct rpc_request q;
    uint32_t id;

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (id = 1; id <= 3; id++) {
        a.c = net_connect(net, id);
        expect(&a, "", "", 100);
        assert_int_equal(a.r.ats.count, 1);
        net_disconnect(net, a.c);
        a.c = net_connect(net, id);
        rpc_request_init(&q, RPC_KV_RANGE, 0);
        (void)net_ask(net, a.c, &q);
        assert_true(net_run_until(net, is_answered, a.c, 1000));
    }
    rpc_decoder_close(&a.d);
    net_free(net);
}

/* Goes on at `next` until the method has nothing left to do; calls `page` with each. */
static void each_page(struct asker *a, enum rpc_method method, uint32_t limit,
                      void (*page)(struct asker *a))
{
    char next[KV_BOUND_BYTES_MAX];
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.options.limit = limit;
    q.options.has = RPC_OPT_BIT(RPC_OPT_limit);
    do {
        assert_int_equal(net_call(a->net, a->c, &q, &a->d, &a->r), 0);
        assert_int_equal(a->r.error, 0);
        page(a);
        assert_true(a->r.next.len <= sizeof(next));
        if (a->r.more) {
            memcpy(next, a->r.next.data, a->r.next.len);
            q.begin = kv_bytes(next, a->r.next.len);
        }
    } while (a->r.more);
}

static void page_read(struct asker *a)
{
    for (uint32_t i = 0; i < a->r.items.count; i++, a->seen++) {
        struct rpc_item item;

        rpc_reply_item_get(&a->r, i, &item);
        assert_true(a->seen < KEYS);
        assert_true(kv_bytes_equal(item.key, kv_bytes_str(keys[a->seen])));
    }
}

static void page_deleted(struct asker *a)
{
    a->seen += (uint32_t)a->r.deleted_count;
}

static void going_on_at_next_finds_every_key_once(void **state)
{
    static const uint32_t limits[] = {1, 2, 23};
    struct net *net = ready(3, 8);
    struct asker a = {.net = net, .c = net_connect(net, 3)};

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(limits); i++) {
        a.seen = 0;
        each_page(&a, RPC_KV_RANGE, limits[i], page_read);
        assert_int_equal(a.seen, KEYS);
    }
    a.seen = 0;
    each_page(&a, RPC_KV_DELRANGE, 3, page_deleted);
    assert_int_equal(a.seen, KEYS);
    ask(&a, "", "", 0);
    assert_int_equal(a.r.items.count, 0);
    rpc_decoder_close(&a.d);
    net_free(net);
}

static void a_range_within_one_tag_asks_only_its_owner(void **state)
{
    static const struct {
        const char *begin, *end;
        uint32_t items, groups;
    } rows[] = {
        {"q/{t}1", "q/{t}3", 2, 1}, {"q/{t}", "q/{t~", 3, 1}, {"q/{t}", "q/{t~x", 4, 4},
        {"q/{t}", "q/{u}", 4, 4},   {"q/{t}", "", 4, 4},      {"q/{t", "q/{t~", 3, 4},
    };
    static const char *const tagged[] = {"q/{t}1", "q/{t}2", "q/{t}3", "q/{t~"};
    struct net *net = net_ready(3, 4);
    struct asker a = {.net = net, .c = net_connect(net, 1)};

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(tagged); i++) {
        assert_int_equal(net_put(net, 1, tagged[i], "v"), 0);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        ask(&a, rows[i].begin, rows[i].end, 0);
        assert_int_equal(a.r.error, 0);
        assert_int_equal(a.r.items.count, rows[i].items);
        assert_int_equal(a.r.ats.count, rows[i].groups);
    }
    rpc_decoder_close(&a.d);
    net_free(net);
}

static void large_values_end_a_reply_early(void **state)
{
    struct net *net = ready(3, 4);
    struct asker a = {.net = net, .c = net_connect(net, 1)};
    struct rpc_request q;
    char key[16];
    uint8_t *value = kv_mem_zalloc(200 * 1000);
    uint32_t i, seen = 0;
    char next[64] = "~";

    step_size_set(UINT32_MAX); /* The memory of usual steps. */
    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (i = 0; i < 20; i++) {
        snprintf(key, sizeof(key), "~%02u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes(value, 200 * 1000);
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_int_equal(a.r.error, 0);
    }
    while (seen < 20) {
        rpc_request_init(&q, RPC_KV_RANGE, 0);
        q.begin = kv_bytes_str(next);
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_int_equal(a.r.error, 0);
        assert_true(a.r.items.count >= 1 && a.r.items.count <= 11);
        seen += a.r.items.count;
        assert_int_equal(a.r.more, seen < 20);
        snprintf(next, sizeof(next), "~%02u", seen);
    }
    kv_mem_free(value);
    rpc_decoder_close(&a.d);
    net_free(net);
    step_size_set(0);
}

static void ask_bytes(struct asker *a, const char *begin, uint32_t limit_bytes)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = kv_bytes_str(begin);
    q.options.limit_bytes = limit_bytes;
    q.options.has = RPC_OPT_BIT(RPC_OPT_limit_bytes);
    assert_int_equal(net_call(a->net, a->c, &q, &a->d, &a->r), 0);
}

static void a_page_ends_with_the_item_that_reaches_limit_bytes(void **state)
{
    static const uint32_t limits[] = {1, 1000, 20000, KV_RANGE_BYTES_MAX};

    (void)state;
    for (uint32_t groups = 1; groups <= 4; groups += 3) {
        struct net *net = ready(3, groups);
        struct asker a = {.net = net, .c = net_connect(net, 1)};

        assert_int_equal(rpc_decoder_init(&a.d), 0);
        for (size_t i = 0; i < KV_ARRAY_COUNT(limits); i++) {
            uint32_t count = 0;

            ask_bytes(&a, "", limits[i]);
            assert_int_equal(a.r.error, 0);
            for (size_t bytes = 0; count < KEYS && bytes < limits[i]; count++) {
                struct rpc_item item;

                assert_true(count < a.r.items.count);
                rpc_reply_item_get(&a.r, count, &item);
                assert_true(kv_bytes_equal(item.key, kv_bytes_str(keys[count])));
                bytes += item.key.len + item.value.len;
            }
            assert_int_equal(a.r.items.count, count);
            assert_int_equal(a.r.more, count < KEYS);
        }
        rpc_decoder_close(&a.d);
        net_free(net);
    }
}

static bool bytes_count(struct net *net, uint32_t from, uint32_t to,
                        struct kv_bytes frames)
{
    (void)from;
    (void)to;
    *(size_t *)net->lose_ctx += frames.len;
    return false;
}

/* Reads `count` keys whose values have sizes[0] and sizes[1] bytes in turn. Returns the
 * most bytes that nodes exchanged for one page. */
static size_t full_pages_read(struct asker *a, uint32_t count, const uint32_t sizes[2])
{
    size_t sent = 0, sent_max = 0;
    char key[16];

    a->net->lose = bytes_count;
    a->net->lose_ctx = &sent;
    for (uint32_t seen = 0; seen < count; sent = 0) {
        size_t bytes = 0;

        snprintf(key, sizeof(key), "%04u", seen);
        ask(a, key, "", 0);
        assert_int_equal(a->r.error, 0);
        for (uint32_t i = 0; i < a->r.items.count; i++, seen++) {
            struct rpc_item item;

            rpc_reply_item_get(&a->r, i, &item);
            snprintf(key, sizeof(key), "%04u", seen);
            assert_true(kv_bytes_equal(item.key, kv_bytes_str(key)));
            assert_int_equal(item.value.len, sizes[seen % 2]);
            bytes += item.key.len + item.value.len;
        }
        assert_int_equal(a->r.more, seen < count);
        assert_true(!a->r.more || bytes >= KV_RANGE_BYTES_MAX);
        sent_max = KV_MAX(sent_max, sent);
    }
    a->net->lose = NULL;
    a->net->lose_ctx = NULL;
    return sent_max;
}

static void the_smallest_budget_serves_full_pages(void **state)
{
    static uint8_t value[KV_VALUE_BYTES_MAX];
    static const struct {
        uint32_t groups, count, sizes[2];
    } rows[] = {
        {8, 300, {10000, 10000}},
        {32, 128, {65000, 131000}},
        {64, 100, {70000, 0}},
        {32, 24, {KV_VALUE_BYTES_MAX, 600000}},
    };

    (void)state;
    step_size_set(UINT32_MAX);
    for (size_t r = 0; r < KV_ARRAY_COUNT(rows); r++) {
        struct net *net = net_new(
            &(struct net_options){.nodes = 3, .groups = rows[r].groups, .replicas = 1});
        struct asker a = {.net = net};
        struct rpc_request q;
        char key[16];

        net->nodes[1].config.memory_bytes_max = (size_t)16 << 20;
        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, 5000));
        a.c = net_connect(net, 1);
        assert_int_equal(rpc_decoder_init(&a.d), 0);
        for (uint32_t i = 0; i < rows[r].count; i++) {
            snprintf(key, sizeof(key), "%04u", i);
            rpc_request_init(&q, RPC_KV_PUT, 0);
            q.key = kv_bytes_str(key);
            q.value = kv_bytes(value, rows[r].sizes[i % 2]);
            assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
            assert_int_equal(a.r.error, 0);
        }
        assert_in_range(full_pages_read(&a, rows[r].count, rows[r].sizes), 1, 6 << 20);
        rpc_decoder_close(&a.d);
        net_free(net);
    }
    step_size_set(0);
}

static void one_group_may_have_more_than_its_share_of_bytes(void **state)
{
    static const uint8_t value[60 * 1000];
    struct net *net = net_ready(4, 8);
    struct asker a = {.net = net, .c = net_connect(net, 1)};
    struct rpc_request q;
    char key[16];

    (void)state;
    step_size_set(UINT32_MAX);
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (uint32_t i = 0; i < 10; i++) {
        snprintf(key, sizeof(key), "{a}%u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        q.value = kv_bytes(value, sizeof(value));
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_int_equal(a.r.error, 0);
    }
    for (uint32_t id = 1; id <= 4; id++) {
        a.c = net_connect(net, id);
        ask(&a, "", "", 0);
        assert_int_equal(a.r.error, 0);
        assert_int_equal(a.r.items.count, 10);
        assert_false(a.r.more);
    }
    rpc_decoder_close(&a.d);
    net_free(net);
    step_size_set(0);
}

/* With option ttl: keys of all groups, asked at a node that leads not all of them. */
static void items_say_what_is_left_of_them(void **state)
{
    struct net *net = ready(3, 4);
    struct asker a = {.net = net, .c = net_connect(net, 2)};
    struct rpc_request q;
    struct rpc_item item;
    char key[16];

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (uint32_t i = 0; i < 20; i++) {
        snprintf(key, sizeof(key), "~%02u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        q.value = q.key;
        q.options.ttl_ms = 60000;
        q.options.has = i % 2 == 0 ? RPC_OPT_BIT(RPC_OPT_ttl_ms) : 0;
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_int_equal(a.r.error, 0);
    }
    for (int with = 0; with < 2; with++) {
        rpc_request_init(&q, RPC_KV_RANGE, 0);
        q.begin = kv_bytes_str("~");
        q.options.ttl = with == 1;
        q.options.has = RPC_OPT_BIT(RPC_OPT_ttl);
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_int_equal(a.r.items.count, 20);
        for (uint32_t i = 0; i < 20; i++) {
            rpc_reply_item_get(&a.r, i, &item);
            if (with == 1 && i % 2 == 0) {
                assert_in_range(item.ttl_ms, 50000, 60000);
            } else {
                assert_int_equal(item.ttl_ms, 0);
            }
        }
    }
    rpc_decoder_close(&a.d);
    net_free(net);
}

/* A put of `key` on the way; its reply, once it is there. */
static void put_take(struct net_client *c, struct rpc_decoder *d, struct rpc_reply *out)
{
    struct kv_bytes m;

    assert_true(net_take(c, &m));
    assert_int_equal(rpc_reply_decode(d, m, RPC_KV_PUT, out), 0);
    assert_int_equal(out->error, 0);
}

/* One group has most of the keys, and a key changes while the range is under way. With
 * one replica the group is asked twice. With three, its part is deferred while the
 * range waits for a distant node. */
static void token_compare(uint32_t replicas)
{
    enum {
        TAGGED = 100,
        STEP_US = 100,
        LAST_US = 6000
    };
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 4, .replicas = replicas});
    struct asker a = {.net = net};
    struct net_client *writer;
    struct rpc_decoder d;
    struct rpc_request q, put;
    char key[16], value[16];
    uint32_t seen = 0, unseen = 0, leader;

    net_start_ready(net);
    leader = net_leader(net, net_group_of(net, "{t}"));
    writer = net_connect(net, leader);
    a.c = net_connect(net, replicas == 1 ? leader % 3 + 1 : leader);
    net->nodes[leader % 3 + 1].far_us = 1000;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&put, RPC_KV_PUT, 0);
    for (uint32_t i = 0; i < TAGGED; i++) {
        snprintf(key, sizeof key, "{t}%03u", i);
        put.key = put.value = kv_bytes_str(key);
        assert_int_equal(net_call(net, writer, &put, &d, &a.r), 0);
    }
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = kv_bytes_str("{t}");
    q.options.limit = TAGGED - 10;
    q.options.has = RPC_OPT_BIT(RPC_OPT_limit) | RPC_OPT_BIT(RPC_OPT_token);
    for (uint64_t at_us = 0; at_us <= LAST_US; at_us += STEP_US) {
        struct rpc_reply done;
        struct rpc_item first;
        struct kv_bytes m;

        (void)net_ask(net, a.c, &q);
        for (uint64_t us = 0; us <= at_us; us += STEP_US) {
            net_run_ms(net, 0);
            net->now_us += STEP_US;
        }
        snprintf(value, sizeof value, "%llu", (unsigned long long)at_us);
        put.key = kv_bytes_str("{t}000");
        put.value = kv_bytes_str(value);
        (void)net_ask(net, writer, &put);
        net_run_ms(net, 100);
        put_take(writer, &d, &done);
        assert_true(net_take(a.c, &m));
        assert_int_equal(rpc_reply_decode(&a.d, m, RPC_KV_RANGE, &a.r), 0);
        assert_int_equal(a.r.error, 0);
        assert_int_equal(a.r.items.count, TAGGED - 10);
        rpc_reply_item_get(&a.r, 0, &first);
        if (token_rev(a.r.token, done.at.group) >= done.at.rev) {
            assert_true(kv_bytes_equal(first.value, put.value));
            seen++;
        } else {
            assert_false(kv_bytes_equal(first.value, put.value));
            unseen++;
        }
    }
    assert_true(seen > 0 && unseen > 0);
    rpc_decoder_close(&d);
    rpc_decoder_close(&a.d);
    net_free(net);
}

static void a_page_shows_all_that_its_token_has_seen(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* Asked once or twice. */
    token_compare(1);
    token_compare(3);
    step_size_set(0);
}

/* One group has the whole page, far more than its share. */
static void a_replica_is_read_further_without_another_round(void **state)
{
    struct net *net = net_ready(3, 8);
    struct asker a = {.net = net, .c = net_connect(net, 1)};
    const struct group *g = node_group(net->nodes[1].node, net_group_of(net, "{t}"));
    uint64_t reads;
    char key[16];

    (void)state;
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (uint32_t i = 0; i < 50; i++) {
        snprintf(key, sizeof key, "{t}%02u", i);
        assert_int_equal(net_put(net, 1, key, key), 0);
    }
    reads = g->stats.reads;
    ask(&a, "", "", 40);
    assert_int_equal(a.r.error, 0);
    assert_int_equal(a.r.items.count, 40);
    assert_true(a.r.more);
    assert_int_equal(g->stats.reads - reads, 1);
    rpc_decoder_close(&a.d);
    net_free(net);
}

/* Returns the revision at which all rows of `g` were read, or 0 if `g` refuses. */
static uint64_t deferred_read(struct group *g, struct rpc_at at)
{
    struct reply_result rows = {.at = at};
    struct rpc_request q;
    struct arena arena;
    bool is_read;

    rpc_request_init(&q, RPC_KV_RANGE, 0);
    arena_init(&arena, 1024, 0);
    is_read = group_range_read(g, &q, &arena, &rows);
    arena_close(&arena);
    return is_read ? rows.at.rev : 0;
}

static void a_deferred_read_checks_the_state_that_it_finds(void **state)
{
    struct net *net = net_ready(3, 4);
    struct node *n = net->nodes[1].node;
    struct group *g = node_group(n, net_group_of(net, "a"));
    struct rpc_txn_op ops[] = {{.verb = RPC_TXN_PUT, .key = kv_bytes_str("a")},
                               {.verb = RPC_TXN_PUT, .key = kv_bytes_str("b")},
                               {.verb = RPC_TXN_PUT, .key = kv_bytes_str("c")},
                               {.verb = RPC_TXN_PUT, .key = kv_bytes_str("d")}};
    struct rpc_at at = {.rev = deferred_read(g, (struct rpc_at){0})};
    uint32_t prepared = 0;
    struct rpc_request q;
    struct buf packed;

    (void)state;
    assert_true(at.rev > 0);
    assert_int_equal(deferred_read(g, (struct rpc_at){.rev = at.rev + 1}), 0);
    assert_int_equal(deferred_read(g, (struct rpc_at){.version = 1}), 0);
    n->served_bytes = 3 * g->options.limits.serve_bytes_max;
    assert_int_equal(deferred_read(g, at), 0);
    n->served_bytes = 0;

    buf_init(&packed, 1024);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {ops}, .ops_count = {4}});
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    (void)net_ask(net, net_connect(net, 1), &q);
    for (uint32_t us = 0; us < 50 * 1000; us += 100) {
        net_run_us(net, 100);
        for (group_id id = 1; id <= 4; id++) {
            bool is_prepared = node_group(n, id)->apply.locks.count > 0;

            prepared += is_prepared;
            assert_int_equal(deferred_read(node_group(n, id), (struct rpc_at){0}) == 0,
                             is_prepared);
        }
    }
    assert_true(prepared > 0);
    assert_true(deferred_read(g, at) > at.rev);
    buf_close(&packed);
    net_free(net);
}

static void steps_of_any_size_find_the_same(void **state)
{
    for (uint32_t most = 1; most <= 3; most++) {
        step_size_set(most);
        going_on_at_next_finds_every_key_once(state);
    }
    step_size_set(0);
}

static void a_group_without_leader_fails_the_whole_range(void **state)
{
    struct net *net = ready(3, 8);
    struct asker a = {.net = net};

    (void)state;
    net_kill(net, 2);
    net_kill(net, 3);
    net_run_ms(net, 1000);
    net->nodes[1].node->config.request_deadline_ms = 200;
    a.c = net_connect(net, 1);
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    ask(&a, "", "", 0);
    assert_int_equal(a.r.error, KV_ENOLEADER);
    net_run_ms(net, 500);
    assert_int_equal(ranges_count(net->nodes[1].node->ranges), 0);
    assert_int_equal(request_pool_count(net->nodes[1].node->requests), 0);
    rpc_decoder_close(&a.d);
    net_free(net);
}

static void survives_the_loss_of_a_leader_on_the_way(void **state)
{
    struct net *net = ready(3, 8);
    struct asker a = {.net = net};
    uint32_t victim = net_leader(net, 1), other = victim % 3 + 1;
    struct rpc_request q;
    struct kv_bytes m;

    (void)state;
    a.c = net_connect(net, other);
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    (void)net_ask(net, a.c, &q);
    net_run_ms(net, 0);
    net->now_us += 300;
    net_run_ms(net, 0);
    net_kill(net, victim);
    net_run_ms(net, 3000);
    assert_true(net_take(a.c, &m));
    assert_int_equal(rpc_reply_decode(&a.d, m, RPC_KV_RANGE, &a.r), 0);
    assert_int_equal(a.r.error, 0);
    assert_int_equal(a.r.items.count, KEYS);
    rpc_decoder_close(&a.d);
    net_free(net);
}

static void a_client_that_leaves_leaks_nothing(void **state)
{
    struct net *net = ready(3, 8);
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q;

    (void)state;
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    (void)net_ask(net, c, &q);
    net_disconnect(net, c);
    net_run_ms(net, 1000);
    assert_int_equal(ranges_count(net->nodes[1].node->ranges), 0);
    assert_int_equal(request_pool_count(net->nodes[1].node->requests), 0);
    net_free(net);
}

/* After two rounds the range holds over 8 MiB, and still lacks the second value. */
static void a_range_that_holds_much_returns_a_short_page(void **state)
{
    enum {
        GROUPS = 32,
        LARGE = 8,
        COUNT = 2 * GROUPS - LARGE
    };
    static uint8_t value[600000];
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = GROUPS, .replicas = 1});
    struct asker a = {.net = net};
    uint8_t next[KV_BOUND_BYTES_MAX];
    size_t sizes[COUNT];
    struct rpc_request q;
    struct rpc_item item;

    (void)state;
    step_size_set(UINT32_MAX);
    net_start_ready(net);
    a.c = net_connect(net, 1);
    assert_int_equal(rpc_decoder_init(&a.d), 0);
    for (uint32_t i = 0, n = 0; i < COUNT; i++) {
        rpc_request_init(&q, RPC_KV_PUT, 0);
        do {
            snprintf(keys[i], sizeof keys[i], "%06u", n++);
            q.key = kv_bytes_str(keys[i]);
        } while (map_group_for_key(&net->nodes[1].node->map, q.key) !=
                 1 + (i < LARGE ? i : (i + LARGE) / 2));
        sizes[i] = i < LARGE ? 524000 : 65000 + i % 2 * 66000;
        sizes[1] = sizeof value;
        q.value = kv_bytes(value, sizes[i]);
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
    }
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    while (a.seen < COUNT) {
        assert_int_equal(net_call(net, a.c, &q, &a.d, &a.r), 0);
        assert_in_range(a.r.items.count, 1, a.seen == 0 ? 1 : COUNT - a.seen);
        for (uint32_t i = 0; i < a.r.items.count; i++, a.seen++) {
            rpc_reply_item_get(&a.r, i, &item);
            assert_true(kv_bytes_equal(item.key, kv_bytes_str(keys[a.seen])));
            assert_int_equal(item.value.len, sizes[a.seen]);
        }
        assert_int_equal(a.r.more, a.seen < COUNT);
        if (a.r.more) {
            q.begin = kv_bytes(memcpy(next, a.r.next.data, a.r.next.len), a.r.next.len);
        }
    }
    rpc_decoder_close(&a.d);
    net_free(net);
    step_size_set(0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(merges_groups_in_key_order),
        cmocka_unit_test(asks_groups_of_other_nodes),
        cmocka_unit_test(one_group_needs_no_merging),
        cmocka_unit_test(going_on_at_next_finds_every_key_once),
        cmocka_unit_test(steps_of_any_size_find_the_same),
        cmocka_unit_test(a_range_within_one_tag_asks_only_its_owner),
        cmocka_unit_test(large_values_end_a_reply_early),
        cmocka_unit_test(a_page_ends_with_the_item_that_reaches_limit_bytes),
        cmocka_unit_test(the_smallest_budget_serves_full_pages),
        cmocka_unit_test(one_group_may_have_more_than_its_share_of_bytes),
        cmocka_unit_test(items_say_what_is_left_of_them),
        cmocka_unit_test(a_page_shows_all_that_its_token_has_seen),
        cmocka_unit_test(a_replica_is_read_further_without_another_round),
        cmocka_unit_test(a_deferred_read_checks_the_state_that_it_finds),
        cmocka_unit_test(a_group_without_leader_fails_the_whole_range),
        cmocka_unit_test(survives_the_loss_of_a_leader_on_the_way),
        cmocka_unit_test(a_client_that_leaves_leaks_nothing),
        cmocka_unit_test(a_range_that_holds_much_returns_a_short_page),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/range", tests, NULL, NULL);
}
