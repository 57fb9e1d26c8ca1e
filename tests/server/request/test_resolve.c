/* tests/server/request/test_resolve.c - prefixes, idem without a stamp, and TTL
 * options. */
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

static void a_key_without_a_stamp_lasts_a_day_by_default(void **state)
{
    static const uint64_t hour_ms = KV_IDEM_TTL_MS_MAX / 24;
    struct net *net = *state;
    struct rpc_request q = with_idem(request_of(RPC_KV_INCR, "a"), "one");
    struct group *g =
        node_group(net->nodes[leader_of(net, "a")].node, group_of(net, "a"));

    q.options.has &= ~BIT(idem_ttl_ms);
    assert_int_equal(call_at(net, follower_of(net, "a"), q).reply.number, 1);
    g->time_state->own.clock.time_ms += 23 * hour_ms;
    assert_int_equal(done(net, q).reply.number, 1);
    g->time_state->own.clock.time_ms += 2 * hour_ms;
    assert_int_equal(done(net, q).reply.number, 2);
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

enum way {
    INCR,
    CAS,
    INCR_IN_ONE_SLOT,
    INCR_ACROSS_GROUPS,
    PUT_ACROSS_GROUPS,
    WAYS_COUNT,
};

enum keep_ttl {
    OMITTED,
    KEEP,
    DROP,
};

/* Writes "0" to the key "n". */
static struct rpc_request update_of(enum way way, uint32_t ttl_ms, enum keep_ttl keep)
{
    bool is_put = way == PUT_ACROSS_GROUPS;
    const struct rpc_txn_op ops[] = {
        {RPC_TXN_DEL, .key = kv_bytes_str("b")},
        {RPC_TXN_DEL, .key = kv_bytes_str("a")},
        {is_put ? RPC_TXN_PUT : RPC_TXN_INCR, kv_bytes_str("n"), kv_bytes_str("0"),
         .ttl_ms = ttl_ms, .keep_ttl = keep == KEEP, .drops_ttl = keep == DROP}};
    struct rpc_request q = request_of(way == INCR ? RPC_KV_INCR : RPC_KV_CAS, "n");

    q.delta = 0;
    q.has_expected = q.has_replacement = true;
    q.expected = q.replacement = kv_bytes_str("0");
    q.options.ttl_ms = ttl_ms;
    q.options.keep_ttl = keep == KEEP;
    q.options.has =
        (ttl_ms > 0 ? BIT(ttl_ms) : 0) | (keep != OMITTED ? BIT(keep_ttl) : 0);
    if (way == INCR_IN_ONE_SLOT) {
        return txn_of(ops + 2, 1);
    }
    return way <= CAS ? q : txn_of(ops, 3);
}

static void updates_set_keep_or_remove_the_ttl(void **state)
{
    static const struct {
        uint32_t ttl_ms;
        enum keep_ttl keep;
        uint32_t left_ms; /* After another 500 ms. */
    } steps[] = {
        {0, KEEP, 0},    {0, OMITTED, 0},       {5000, KEEP, 4500}, {9000, KEEP, 4000},
        {0, KEEP, 3500}, {9000, OMITTED, 8500}, {0, OMITTED, 8000}, {7000, DROP, 6500},
        {0, DROP, 0},    {1500, OMITTED, 1000}, {0, KEEP, 500},
    };
    struct net *net = *state;

    for (uint32_t way = 0; way < WAYS_COUNT; way++) {
        assert_int_equal(net_put(net, 1, "n", "0"), 0);
        for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
            uint32_t left_ms = steps[i].left_ms;

            if (way == PUT_ACROSS_GROUPS && steps[i].keep == OMITTED &&
                steps[i].ttl_ms == 0) {
                left_ms = 0;
            }
            (void)done(net, update_of(way, steps[i].ttl_ms, steps[i].keep));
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

    assert_false(done(net, with_idem(update_of(INCR, 5000, KEEP), "i")).reply.repeated);
    assert_true(done(net, with_idem(update_of(INCR, 5000, KEEP), "i")).reply.repeated);
    assert_int_equal(
        call_at(net, 1, with_idem(update_of(INCR, 5000, OMITTED), "i")).error,
        KV_EBADREQUEST);
    assert_int_equal(call_at(net, 1, with_idem(update_of(INCR, 6000, KEEP), "i")).error,
                     KV_EBADREQUEST);
}

REDIS_TESTS_MAIN(REDIS_TEST(a_prefix_narrows_the_bounds),
                 REDIS_TEST(delrange_refuses_an_empty_prefix),
                 AUTH_TEST(a_prefix_needs_permission_only_for_its_keys),
                 REDIS_TEST(idem_without_a_stamp_is_applied_once_at_any_node),
                 REDIS_TEST(a_key_without_a_stamp_lasts_a_day_by_default),
                 REDIS_TEST(the_stamp_suits_a_group_whose_time_lags),
                 REDIS_TEST(updates_set_keep_or_remove_the_ttl),
                 REDIS_TEST(ttl_options_are_part_of_an_idempotent_request))
