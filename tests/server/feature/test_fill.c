/* tests/server/feature/test_fill.c - cache fill tokens: which client gets one, and what
 * invalidates it. */
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/feature/fill.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"

#define KEY       "{t}k"
#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

enum {
    FILL_MS = 60000,
};

/* One answer, copied. */
struct heard {
    int error;
    bool found, swapped, repeated;
    uint64_t fill;
    struct rpc_at at;
    char text[256]; /* The value, or the error's. */
};

static struct rpc_request request_of(enum rpc_method method, const char *key)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str("1");
    q.options.deadline_ms = 10000;
    q.options.has = BIT(deadline_ms);
    return q;
}

static struct rpc_request get_of(const char *key, uint32_t fill_ms, uint32_t wait_ms)
{
    struct rpc_request q = request_of(RPC_KV_GET, key);

    q.options.fill_ms = fill_ms;
    q.options.wait_ms = wait_ms;
    q.options.has |= BIT(fill_ms) | BIT(wait_ms) | BIT(early_ms);
    return q;
}

static struct rpc_request with_token(struct rpc_request q, uint64_t token)
{
    q.options.fill = token;
    q.options.has |= BIT(fill);
    return q;
}

static struct net_client *begin(struct net *net, uint32_t node, struct rpc_request q)
{
    struct net_client *c = net_connect(net, node);

    (void)net_ask(net, c, &q);
    return c;
}

static bool is_answered(struct net *net, void *ctx)
{
    const struct net_client *c = ctx;

    (void)net;
    return c->in.len > c->at;
}

static struct heard end(struct net *net, struct net_client *c, enum rpc_method method)
{
    struct kv_bytes message, text;
    struct rpc_decoder d;
    struct rpc_reply r;
    struct heard h;

    assert_true(is_answered(net, c) || net_run_until(net, is_answered, c, PATIENCE_MS));
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(rpc_reply_decode(&d, message, method, &r), 0);
    h = (struct heard){r.error, r.found, r.swapped, r.repeated, r.fill, r.at, ""};
    text = r.error != 0 ? r.error_text : r.has_value ? r.value : kv_bytes_str("");
    snprintf(h.text, sizeof h.text, "%.*s", (int)text.len, (const char *)text.data);
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return h;
}

/* Calls through a follower. */
static struct heard call(struct net *net, struct rpc_request q)
{
    return end(net, begin(net, follower_of(net, KEY), q), q.method);
}

static uint64_t token_of(struct net *net, const char *key)
{
    struct heard h = call(net, get_of(key, FILL_MS, 0));

    assert_int_equal(h.error, 0);
    return h.fill;
}

static bool is_stored(struct net *net, const char *key, uint64_t token)
{
    struct heard h = call(net, with_token(request_of(RPC_KV_PUT, key), token));

    assert_int_equal(h.error, 0);
    return h.swapped;
}

static struct group *leader_group(struct net *net)
{
    return node_group(net->nodes[leader_of(net, KEY)].node, group_of(net, KEY));
}

static void one_computes_and_the_others_wait_for_it(void **state)
{
    struct net *net = *state;
    struct net_client *waiters[NODES];
    uint64_t token = token_of(net, KEY);

    step_size_set(NODES); /* Limits the number of waiters. */
    assert_in_range(token, 1, (uint64_t)1 << 53);
    assert_int_equal(token_of(net, KEY), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        waiters[i] = begin(net, i + 1, get_of(KEY, FILL_MS, 5000));
    }
    net_run_ms(net, 1000);
    assert_int_equal(leader_group(net)->fill_state->waiting_count, NODES);
    assert_false(is_stored(net, KEY, token + 1)); /* The real token stays valid. */
    assert_true(is_stored(net, KEY, token));
    for (uint32_t i = 0; i < NODES; i++) {
        struct heard h = end(net, waiters[i], RPC_KV_GET);

        assert_string_equal(h.text, "1");
        assert_int_equal(h.fill, 0);
    }
    assert_false(is_stored(net, KEY, token));
    assert_int_equal(leader_group(net)->fill_state->keys.count, 0);
    step_size_set(0);
}

static void waits_and_tokens_end_in_their_time(void **state)
{
    struct net *net = *state;
    uint64_t began_us = net->now_us;
    uint64_t token = call(net, get_of(KEY, 1000, 0)).fill;
    struct heard h = call(net, get_of(KEY, FILL_MS, 300));

    assert_true(h.error == 0 && !h.found && h.fill == 0);
    assert_in_range(net->now_us - began_us, 300000, 400000);
    assert_int_equal(call(net, with_token(get_of(KEY, 2000, 0), token)).fill, token);
    h = call(net, get_of(KEY, FILL_MS, 5000));
    assert_in_range(net->now_us - began_us, 2300000, 2500000);
    assert_true(h.fill != 0 && h.fill != token);
    assert_int_equal(call(net, with_token(get_of(KEY, 2000, 0), token)).fill, 0);
    assert_false(is_stored(net, KEY, token));

    assert_int_equal(call(net, with_token(get_of(KEY, 0, 0), h.fill)).fill, 0);
    assert_int_not_equal(token_of(net, KEY), 0);
}

static void one_client_refreshes_a_key_that_expires_soon(void **state)
{
    struct net *net = *state;
    struct rpc_request put = request_of(RPC_KV_PUT, KEY),
                       get = get_of(KEY, FILL_MS, 5000);
    struct heard first, second;

    put.options.ttl_ms = 3000;
    put.options.has |= BIT(ttl_ms);
    assert_int_equal(call(net, put).error, 0);
    get.options.early_ms = 1000;
    first = call(net, get);
    assert_true(first.found && first.fill == 0);
    assert_int_equal(first.at.node, follower_of(net, KEY));
    net_run_ms(net, 2100);
    first = call(net, get);
    second = call(net, get);
    assert_true(first.found && first.fill != 0 && second.found && second.fill == 0);
    net_run_ms(net, 2000);
    assert_false(call(net, request_of(RPC_KV_GET, KEY)).found);
    assert_true(is_stored(net, KEY, first.fill));
}

static void a_miss_of_any_level_asks_the_leader(void **state)
{
    struct net *net = *state;

    for (int level = 0; level < RPC_LEVELS_COUNT; level++) {
        struct rpc_request q = get_of(KEY, FILL_MS, 0);
        struct heard h;

        q.options.level = (enum rpc_level)level;
        q.options.has |= BIT(level);
        h = call(net, q);
        assert_int_equal(h.at.node, leader_of(net, KEY));
        assert_true(is_stored(net, KEY, h.fill));
        net_run_ms(net, 200);
        assert_int_equal(call(net, q).at.node, level == RPC_QUORUM
                                                   ? leader_of(net, KEY)
                                                   : follower_of(net, KEY));
        assert_int_equal(call(net, request_of(RPC_KV_DEL, KEY)).error, 0);
        net_run_ms(net, 200);
    }
}

/* Is KEY's token still valid after this request or these Redis commands? */
static bool survives(struct net *net, struct rpc_request *q, const char *commands)
{
    uint64_t token;

    assert_int_equal(call(net, request_of(RPC_KV_DEL, KEY)).error, 0);
    token = token_of(net, KEY);
    assert_int_not_equal(token, 0);
    if (q != NULL) {
        assert_int_equal(call(net, *q).error, 0);
    } else {
        assert_int_not_equal(ask(net, net_connect(net, 1), commands)[0], '-');
    }
    return is_stored(net, KEY, token);
}

static void each_write_of_its_key_ends_a_token(void **state)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_DEL, RPC_KV_CAS,
                                              RPC_KV_INCR, RPC_KV_GETSET};
    struct net *net = *state;
    struct rpc_request q;

    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        q = request_of(methods[i], KEY);
        assert_false(survives(net, &q, NULL));
        q = request_of(methods[i], "{t}other");
        assert_true(survives(net, &q, NULL));
    }
    q = request_of(RPC_KV_DELRANGE, "");
    q.begin = kv_bytes_str(KEY);
    assert_false(survives(net, &q, NULL));
    q.begin = kv_bytes_str("{t}a");
    q.end = kv_bytes_str(KEY);
    assert_true(survives(net, &q, NULL));

    assert_false(survives(net, NULL, "DEL " KEY));
    assert_false(survives(net, NULL, "SET " KEY " v"));
    assert_false(survives(net, NULL, "FLUSHALL"));
    assert_false(survives(net, NULL, "EVAL \"redis.call('del','" KEY "')\" 1 {t}x"));
    assert_true(survives(net, NULL, "SET {t}other v"));
    assert_true(survives(net, NULL, "GET " KEY));
}

static void transactions_and_adds_end_the_tokens_of_written_keys(void **state)
{
    struct net *net = *state;
    struct rpc_txn_op ops[] = {{.verb = RPC_TXN_PUT, .key = kv_bytes_str("{t}other")},
                               {.verb = RPC_TXN_GET, .key = kv_bytes_str(KEY)}};
    struct rpc_request q = request_of(RPC_KV_TXN, "");
    uint8_t next[KV_KEY_BYTES_MAX] = {0};
    uint64_t token;
    struct buf b;

    for (int i = 0; i < 2; i++) {
        buf_init(&b, 4096);
        rpc_txn_encode(&b, &(struct rpc_txn){.ops = {ops}, .ops_count = {2}});
        q.txn_packed = buf_bytes(&b);
        assert_int_equal(survives(net, &q, NULL), ops[1].verb == RPC_TXN_GET);
        buf_close(&b);
        ops[1].verb = RPC_TXN_DEL;
    }
    (void)rpc_txn_numbered(kv_bytes_str(KEY), group_rev(leader_group(net)) + 1, 0,
                           next);
    token = token_of(net, (const char *)next);
    assert_int_equal(call(net, request_of(RPC_KV_ADD, KEY)).error, 0);
    assert_true(call(net, request_of(RPC_KV_GET, (const char *)next)).found);
    assert_false(is_stored(net, (const char *)next, token));
}

static void no_token_is_given_before_a_write_in_the_log_is_applied(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, KEY);
    struct net_client *put, *get;
    struct heard h;

    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, true);
    }
    put = begin(net, leader, request_of(RPC_KV_PUT, KEY));
    net_run_ms(net, 10);
    get = begin(net, leader, get_of(KEY, FILL_MS, 0));
    net_run_ms(net, 50);
    assert_int_equal(leader_group(net)->fill_state->waiting_count, 1);
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, false);
    }
    assert_int_equal(end(net, put, RPC_KV_PUT).error, 0);
    h = end(net, get, RPC_KV_GET);
    assert_true(h.found && h.fill == 0);
}

static void hand_over(struct net *net, uint32_t to)
{
    uint32_t from = leader_of(net, KEY);

    assert_int_equal(group_transfer(leader_group(net), to), 0);
    node_group_touch(net->nodes[from].node, group_of(net, KEY));
    net_run_ms(net, 300);
    assert_int_equal(leader_of(net, KEY), to);
}

static void a_token_ends_with_its_term(void **state)
{
    struct net *net = *state;
    uint32_t first = leader_of(net, KEY);
    uint64_t token = token_of(net, KEY);
    struct net_client *waiter = begin(net, first, get_of(KEY, FILL_MS, 9000));

    net_run_ms(net, 100);
    hand_over(net, follower_of(net, KEY));
    assert_int_not_equal(end(net, waiter, RPC_KV_GET).fill, 0);
    hand_over(net, first);
    assert_false(is_stored(net, KEY, token));
}

static void a_retried_fill_put_is_not_reported_as_refused(void **state)
{
    struct net *net = *state;
    struct rpc_request q = with_token(request_of(RPC_KV_PUT, KEY), token_of(net, KEY));
    struct heard h;

    q.options.session = q.options.seq = 7;
    q.options.stamp = group_time_ms(leader_group(net));
    q.options.has |= BIT(session) | BIT(seq) | BIT(stamp);
    assert_true(call(net, q).swapped);
    h = call(net, q);
    assert_int_equal(h.error, KV_EUNKNOWN);
}

static void tokens_and_waiters_are_bounded(void **state)
{
    struct net *net = *state;
    struct net_client *waiter;
    uint64_t token;

    step_size_set(1);
    if (step_size(2) != 1) {
        skip(); /* Only builds with checks have small bounds. */
    }
    token = token_of(net, KEY);
    assert_int_equal(call(net, get_of("{t}other", FILL_MS, 0)).error, KV_EBUSY);
    waiter = begin(net, 1, get_of(KEY, FILL_MS, 5000));
    net_run_ms(net, 100);
    assert_int_equal(call(net, get_of(KEY, FILL_MS, 5000)).error, KV_EBUSY);
    assert_true(is_stored(net, KEY, token));
    assert_true(end(net, waiter, RPC_KV_GET).found);
    assert_int_not_equal(token_of(net, "{t}other"), 0);
    step_size_set(0);
}

static void wrong_options_are_refused(void **state)
{
    struct net *net = *state;
    struct rpc_request q = with_token(request_of(RPC_KV_PUT, KEY), 1);

    q.options.has |= BIT(if_rev);
    assert_has(call(net, q).text, "fill and if_rev cannot be combined");
    assert_has(call(net, with_token(request_of(RPC_KV_GET, KEY), 1)).text,
               "need fill_ms");
    assert_has(call(net, get_of(KEY, 0, 0)).text, "0 only with option fill");
}

REDIS_TESTS_MAIN(REDIS_TEST(one_computes_and_the_others_wait_for_it),
                 REDIS_TEST(waits_and_tokens_end_in_their_time),
                 REDIS_TEST(one_client_refreshes_a_key_that_expires_soon),
                 REDIS_TEST(a_miss_of_any_level_asks_the_leader),
                 REDIS_TEST(each_write_of_its_key_ends_a_token),
                 REDIS_TEST(transactions_and_adds_end_the_tokens_of_written_keys),
                 REDIS_TEST(no_token_is_given_before_a_write_in_the_log_is_applied),
                 REDIS_TEST(a_token_ends_with_its_term),
                 REDIS_TEST(a_retried_fill_put_is_not_reported_as_refused),
                 REDIS_TEST(tokens_and_waiters_are_bounded),
                 REDIS_TEST(wrong_options_are_refused))
