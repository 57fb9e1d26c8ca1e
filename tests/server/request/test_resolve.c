/* tests/server/request/test_resolve.c - prefixes, idem without a stamp, and TTL
 * options. */
#include "rpc/feature_level.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

static struct outcome call_at(struct net *net, uint32_t node, struct rpc_request q)
{
    struct net_client *c = net_connect(net, node);
    struct outcome said = call(net, c, &q);

    net_disconnect(net, c);
    return said;
}

static struct outcome done(struct net *net, struct rpc_request q)
{
    struct outcome said = call_at(net, 1, q);

    assert_string_equal(said.text, "");
    assert_int_equal(said.error, 0);
    return said;
}

static struct rpc_request request_of(enum rpc_method method, const char *key)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    q.delta = 1;
    return q;
}

/* The request is valid until the next call. */
static struct rpc_request txn_of(const struct rpc_txn_op *ops, uint32_t count)
{
    static uint8_t bytes[256];
    struct rpc_request q = request_of(RPC_KV_TXN, "");
    struct buf b;

    buf_init(&b, sizeof bytes);
    rpc_txn_encode(&b, &(struct rpc_txn){.ops = {ops}, .ops_count = {count}});
    assert_int_equal(b.error, 0);
    memcpy(bytes, b.data, b.len);
    q.txn_packed = kv_bytes(bytes, b.len);
    buf_close(&b);
    return q;
}

/* ---- prefix ---- */

/* prefix NULL: the option is true. */
static struct rpc_request range_of(enum rpc_method method, const char *prefix,
                                   const char *begin, const char *end)
{
    struct rpc_request q = request_of(method, "");

    q.begin = kv_bytes_str(begin);
    q.end = kv_bytes_str(end);
    q.options.prefix = true;
    q.options.prefix_bytes = prefix == NULL ? kv_bytes(NULL, 0) : kv_bytes_str(prefix);
    q.options.has = BIT(prefix);
    return q;
}

static void keys_put(struct net *net)
{
    static const char *const keys[] = {"b",  "c/",        "c/1", "c/2",
                                       "c0", "d\xff\xff", "e",   "\xff\1"};

    for (size_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        assert_int_equal(net_put(net, 1, keys[i], "v"), 0);
    }
}

static void a_prefix_narrows_the_bounds(void **state)
{
    static const struct {
        const char *prefix, *begin, *end;
        uint32_t count;
    } rows[] = {
        {"c/", "", "", 3},     {NULL, "c/", "", 3},  {"c/", "c/2", "", 1},
        {"c/", "a", "c/2", 2}, {"c/", "a", "z", 3},  {"c/", "d", "", 0},
        {"c/", "", "b", 0},    {"d\xff", "", "", 1}, {"\xff", "", "", 1},
        {"", "", "", 8},       {NULL, "", "", 8},
    };
    struct net *net = *state;

    keys_put(net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct rpc_request q =
            range_of(RPC_KV_RANGE, rows[i].prefix, rows[i].begin, rows[i].end);

        assert_int_equal(done(net, q).reply.items.count, rows[i].count);
        q.method = RPC_KV_COUNT;
        assert_int_equal(done(net, q).reply.count, rows[i].count);
    }
}

static void delrange_refuses_an_empty_prefix(void **state)
{
    struct net *net = *state;

    keys_put(net);
    assert_int_equal(call_at(net, 1, range_of(RPC_KV_DELRANGE, "", "", "")).error,
                     KV_EBADREQUEST);
    assert_int_equal(call_at(net, 1, range_of(RPC_KV_DELRANGE, NULL, "", "")).error,
                     KV_EBADREQUEST);
    assert_int_equal(
        done(net, range_of(RPC_KV_DELRANGE, "c/", "d", "")).reply.deleted_count, 0);
    assert_int_equal(
        done(net, range_of(RPC_KV_DELRANGE, "c/", "", "")).reply.deleted_count, 3);
    assert_int_equal(done(net, range_of(RPC_KV_COUNT, "", "", "")).reply.count, 5);
}

static void a_prefix_needs_permission_only_for_its_keys(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_RANGE, RPC_KV_COUNT,
                                              RPC_KV_DELRANGE};
    struct net *net = *state;
    struct net_client *c;
    struct rpc_request q;

    user_put(net, "ann", "*:c/");
    c = connect_as(net, 1, "ann");
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        q = range_of(methods[i], "c/", "", "");
        assert_int_equal(call(net, c, &q).error, 0);
        q = range_of(methods[i], NULL, "c", "");
        assert_int_equal(call(net, c, &q).error, KV_EDENIED);
    }
    for (uint32_t i = 0; i < 2; i++) {
        net_request_of(&q, RPC_LOCK_ACQUIRE);
        q.key = kv_bytes_str(i == 0 ? "c/a1" : "c/b1");
        assert_true(call(net, c, &q).reply.acquired);
    }
    q = range_of(RPC_LOCK_LIST, "c/a", "", "");
    assert_int_equal(call(net, c, &q).reply.items.count, 1);
}

/* ---- idem ---- */

static struct rpc_request with_idem(struct rpc_request q, const char *idem)
{
    q.options.idem = kv_bytes_str(idem);
    q.options.idem_ttl_ms = 2000;
    q.options.has |= BIT(idem) | BIT(idem_ttl_ms);
    return q;
}

static void idem_without_a_stamp_is_applied_once_at_any_node(void **state)
{
    const struct rpc_txn_op ops[] = {{RPC_TXN_INCR, kv_bytes_str("a"), .delta = 1},
                                     {RPC_TXN_INCR, kv_bytes_str("b"), .delta = 1}};
    const struct rpc_request requests[] = {
        with_idem(request_of(RPC_KV_INCR, "a"), "one"),
        with_idem(txn_of(ops, 2), "two"),
        with_idem(range_of(RPC_KV_DELRANGE, "b", "", ""), "three")};
    struct net *net = *state;

    assert_int_not_equal(group_of(net, "a"), group_of(net, "b"));
    for (uint32_t i = 0; i < NODES * KV_ARRAY_COUNT(requests); i++) {
        struct outcome said = call_at(net, 1 + i % NODES, requests[i / NODES]);

        assert_int_equal(said.error, 0);
        assert_int_equal(said.reply.repeated, i % NODES > 0);
    }
    assert_int_equal(done(net, requests[0]).reply.number, 1);
    net_run_ms(net, 2500);
    assert_int_equal(done(net, requests[0]).reply.number, 3); /* The result expired. */
}

static void the_stamp_suits_a_group_whose_time_lags(void **state)
{
    struct net *net = *state;

    assert_int_not_equal(group_of(net, "a"), group_of(net, "b"));
    node_group(net->nodes[leader_of(net, "b")].node, group_of(net, "b"))
        ->time_state->own.clock.time_ms += 3 * (uint64_t)KV_STAMP_AHEAD_MS_MAX;
    assert_int_equal(call_at(net, leader_of(net, "b"),
                             with_idem(request_of(RPC_KV_INCR, "a"), "one"))
                         .error,
                     0);
}

/* ---- TTL options ---- */

/* Writes "n" in one of four ways: incr, cas, and incr or put in a transaction that
 * spans groups. */
static struct rpc_request update_of(uint32_t way, uint32_t ttl_ms, bool keep_ttl)
{
    const struct rpc_txn_op ops[] = {{RPC_TXN_DEL, .key = kv_bytes_str("b")},
                                     {RPC_TXN_DEL, .key = kv_bytes_str("a")},
                                     {way == 2 ? RPC_TXN_INCR : RPC_TXN_PUT,
                                      kv_bytes_str("n"), kv_bytes_str("0"),
                                      .ttl_ms = ttl_ms, .keep_ttl = keep_ttl}};
    struct rpc_request q = request_of(way == 0 ? RPC_KV_INCR : RPC_KV_CAS, "n");

    q.delta = 0;
    q.has_expected = q.has_replacement = true;
    q.expected = q.replacement = kv_bytes_str("0");
    q.options.ttl_ms = ttl_ms;
    q.options.keep_ttl = keep_ttl;
    q.options.has = (ttl_ms > 0 ? BIT(ttl_ms) : 0) | (keep_ttl ? BIT(keep_ttl) : 0);
    return way < 2 ? q : txn_of(ops, 3);
}

static void updates_set_keep_or_remove_the_ttl(void **state)
{
    static const struct {
        uint32_t ttl_ms;
        bool keep_ttl;
        uint32_t left_ms; /* After another 500 ms. */
    } steps[] = {
        {0, true, 0},        {5000, true, 4500}, {9000, true, 4000},  {0, true, 3500},
        {9000, false, 8500}, {0, false, 0},      {1500, false, 1000}, {0, true, 500},
    };
    struct net *net = *state;

    for (uint32_t way = 0; way < 4; way++) {
        assert_int_equal(net_put(net, 1, "n", "0"), 0);
        for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
            uint32_t left_ms = steps[i].left_ms;

            (void)done(net, update_of(way, steps[i].ttl_ms, steps[i].keep_ttl));
            net_run_ms(net, 500);
            assert_in_range(done(net, request_of(RPC_KV_GET, "n")).reply.ttl_ms,
                            left_ms == 0 ? 0 : left_ms - 200, left_ms);
        }
        net_run_ms(net, 1000);
        assert_false(done(net, request_of(RPC_KV_GET, "n")).reply.found);
    }
}

static void ttl_options_are_part_of_an_idempotent_request(void **state)
{
    struct net *net = *state;

    assert_false(done(net, with_idem(update_of(0, 5000, true), "i")).reply.repeated);
    assert_true(done(net, with_idem(update_of(0, 5000, true), "i")).reply.repeated);
    assert_int_equal(call_at(net, 1, with_idem(update_of(0, 5000, false), "i")).error,
                     KV_EBADREQUEST);
    assert_int_equal(call_at(net, 1, with_idem(update_of(0, 6000, true), "i")).error,
                     KV_EBADREQUEST);
}

static void ttl_options_wait_for_their_level(void **state)
{
    struct net *net = *state;
    struct map *leaders_map = &net->nodes[leader_of(net, "n")].node->map;
    struct net_client *c = net_connect(net, follower_of(net, "n"));
    struct rpc_request q = update_of(0, 1000, false);

    /* A leader whose map lags lets the other node retry. */
    leaders_map->level = LEVEL_API - 1;
    (void)net_ask(net, c, &q);
    assert_false(net_run_until(net, net_has_reply, c, 100));
    leaders_map->level = LEVEL_API;
    assert_true(net_run_until(net, net_has_reply, c, 2000));
    assert_true(done(net, request_of(RPC_KV_GET, "n")).reply.ttl_ms > 0);

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].node->map.level = LEVEL_API - 1;
    }
    for (uint32_t way = 0; way < 4; way++) {
        assert_has(call_at(net, 1, update_of(way, 0, true)).text,
                   "kvctl cluster upgrade");
        assert_int_equal(call_at(net, 1, update_of(way, 1000, false)).error,
                         way == 3 ? 0 : KV_EBADREQUEST);
        (void)done(net, update_of(way, 0, false));
    }
}

REDIS_TESTS_MAIN(REDIS_TEST(a_prefix_narrows_the_bounds),
                 REDIS_TEST(delrange_refuses_an_empty_prefix),
                 AUTH_TEST(a_prefix_needs_permission_only_for_its_keys),
                 REDIS_TEST(idem_without_a_stamp_is_applied_once_at_any_node),
                 REDIS_TEST(the_stamp_suits_a_group_whose_time_lags),
                 REDIS_TEST(updates_set_keep_or_remove_the_ttl),
                 REDIS_TEST(ttl_options_are_part_of_an_idempotent_request),
                 REDIS_TEST(ttl_options_wait_for_their_level))
