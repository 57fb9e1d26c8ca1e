/* tests/server/lock/test_redis_lock.c - KVD LOCK, RENEW, UNLOCK and FENCE on three
 * nodes. */
#include <stdlib.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

enum {
    KEYS = 40, /* Enough to reach every group. */
};

static unsigned long long hear_token(struct net *net, struct net_client *c)
{
    const char *reply = hear(net, c, 1);

    if (reply[0] != ':') {
        fail_msg("no token: %s", reply);
    }
    return strtoull(reply + 1, NULL, 10);
}

static unsigned long long lock(struct net *net, struct net_client *c, const char *args)
{
    say(net, c, "kvd lock %s\n", args);
    return hear_token(net, c);
}

static const char *with_token(struct net *net, struct net_client *c, const char *verb,
                              unsigned long long token, const char *rest)
{
    say(net, c, "kvd %s l %llu %s\n", verb, token, rest);
    return hear(net, c, 1);
}

/* The native lock.info of "l", from a node that does not lead the lock's group. */
static struct rpc_reply info(struct net *net)
{
    struct net_client *c = net_connect(net, follower_of(net, "l"));
    struct outcome said = call_on_key(net, c, RPC_LOCK_INFO, "l");

    assert_int_equal(said.error, 0);
    net_disconnect(net, c);
    return said.reply;
}

static void a_lock_is_acquired_renewed_and_released_on_any_node(void **state)
{
    struct net *net = *state;

    for (uint32_t node = 1; node <= NODES; node++) {
        struct net_client *a = net_connect(net, node), *b = net_connect(net, 1);
        unsigned long long token = lock(net, a, "l a 1000");

        assert_int_equal(info(net).last_token, token);
        assert_int_equal(lock(net, b, "l a 1000"), token);
        assert_asks(b, "select 1\nkvd lock l b 1000\nkvd lock l b 1000 wait 50",
                    "+OK _ _");
        assert_int_equal(info(net).waiting, 0);
        for (int i = 0; i < 3; i++) {
            net_run_ms(net, 700);
            assert_string_equal(with_token(net, a, "renew", token, ""), ":1000");
        }
        assert_string_equal(with_token(net, a, "unlock", token + 1, ""), ":0");
        assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
        assert_string_equal(with_token(net, a, "unlock", token, ""), ":0");
        assert_has(with_token(net, a, "renew", token, ""), "-FENCED");
    }
}

static void a_wait_ends_with_the_shortest_redis_deadline(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "l"));

    (void)lock(net, c, "l a 60000");
    net->nodes[c->node].node->config.redis_deadline_ms = 10;
    assert_asks(c, "kvd lock l b 60000 wait 20", "_");
    assert_int_equal(info(net).waiting, 0);
}

static void invalid_lock_commands_change_nothing(void **state)
{
    static const char *const rows[][2] = {
        {"kvd lock l", "-ERR syntax error; use KVD LOCK"},
        {"kvd lock l a 1000 wait", "-ERR syntax error; use KVD LOCK"},
        {"kvd lock l a 1000 px 5", "-ERR syntax error; use KVD LOCK"},
        {"kvd lock '' a 1000", "-ERR the lock's name must"},
        {"kvd lock l '' 1000", "-ERR the owner must"},
        {"kvd lock l a 99", "-ERR ttl-ms must"},
        {"kvd lock l a 604800001", "-ERR ttl-ms must"},
        {"kvd lock l a 1000 wait -1", "-ERR WAIT must"},
        {"kvd renew l", "-ERR syntax error; use KVD RENEW"},
        {"kvd unlock l 0", "-ERR syntax error; use KVD UNLOCK"},
        {"multi\nkvd lock l a 1000\nexec", "-EXECABORT"},
        {"eval \"return redis.call('kvd', 'lock', 'l', 'a', 1000)\" 0", "-ERR"},
        {"kvd once n kvd lock l a 1000", "-ERR"},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_has(ask(net, c, rows[i][0]), rows[i][1]);
    }
    say(net, c, "kvd lock %0257d a 1000\nkvd lock l %0129d 1000\n", 0, 0);
    assert_has(hear(net, c, 1), "-ERR the lock's name must");
    assert_has(hear(net, c, 1), "-ERR the owner must");
    assert_int_equal(info(net).holders.count, 0);
    say(net, c, "kvd lock %0256d %0128d 604800000 wait 604800000\n", 0, 0);
    (void)hear_token(net, c);
}

static void waiters_keep_their_order_over_several_requests(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2),
                      *c = net_connect(net, 3), *late = net_connect(net, 1);
    unsigned long long token = lock(net, a, "l a 60000");

    say(net, b, "kvd lock l b 1000 wait 60000\nping\n");
    net_run_ms(net, 3000);
    say(net, c, "kvd lock l c 1000 wait 60000\n");
    say(net, late, "kvd lock l late 1000 wait 8000\n");
    net_run_ms(net, 7900);
    assert_false(has_answer(net, b) || has_answer(net, late));
    net_run_ms(net, 200);
    assert_true(has_answer(net, late));
    assert_string_equal(hear(net, late, 1), "_");
    assert_int_equal(info(net).waiting, 2);

    assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
    token = hear_token(net, b);
    assert_string_equal(hear(net, b, 1), "+PONG");
    assert_false(has_answer(net, c));
    assert_true(hear_token(net, c) > token); /* After b's TTL. */
}

static void a_waiter_that_disconnects_leaves_the_queue(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1);
    unsigned long long token = lock(net, a, "l a 60000");

    for (uint32_t node = 1; node <= NODES; node++) {
        struct net_client *b = net_connect(net, node);

        say(net, b, "kvd lock l b 60000 wait 60000\nset unlocked 1\n");
        net_run_ms(net, 50);
        assert_int_equal(info(net).waiting, 1);
        net_disconnect(net, b);
        net_run_ms(net, 50);
        assert_int_equal(info(net).waiting, 0);
        assert_true(node == 1 ||
                    redis_session_first(net->nodes[node].node->redis) == NULL);
    }
    assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
    assert_int_equal(info(net).holders.count, 0);
    assert_asks(a, "get unlocked", "_");
}

/* The old connection closes before, during and after the retry and the grant. */
static void a_disconnect_does_not_end_the_grant_of_a_retry(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1);

    for (uint32_t i = 0; i < 24; i++) {
        struct net_client *old = net_connect(net, 1 + i % NODES);
        struct net_client *retry = net_connect(net, 1 + (i + 1) % NODES);
        unsigned long long token = lock(net, a, "l a 60000");

        say(net, old, "kvd lock l b 60000 wait 60000\n");
        net_run_ms(net, 20);
        say(net, retry, "kvd lock l b 60000 wait 60000\n");
        say(net, a, "kvd unlock l %llu\n", token);
        net_run_us(net, (uint64_t)i * 150);
        net_disconnect(net, old);
        assert_string_equal(hear(net, a, 1), ":1");
        token = hear_token(net, retry);
        net_run_ms(net, 50);
        assert_string_equal(with_token(net, retry, "unlock", token, ""), ":1");
        net_disconnect(net, retry);
    }
}

static void two_connections_of_one_owner_do_not_both_keep_waiting(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2),
                      *twin = net_connect(net, 3);
    unsigned long long token = lock(net, a, "l a 60000");
    bool b_gave_up;

    say(net, b, "kvd lock l b 1000 wait 60000\n");
    say(net, twin, "kvd lock l b 1000 wait 60000\n");
    net_run_ms(net, 500);
    b_gave_up = has_answer(net, b);
    assert_has(hear(net, b_gave_up ? b : twin, 1), "-UNKNOWN another request waits");
    assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
    assert_true(hear_token(net, b_gave_up ? twin : b) > token);
}

/* The leader dies at each stage of an acquire, and while another client waits. */
static void a_failover_neither_repeats_nor_loses_a_grant(void **state)
{
    struct net *net = *state;

    for (uint32_t i = 0; i < 8; i++) {
        uint32_t leader = leader_of(net, "l"), other = follower_of(net, "l");
        struct net_client *a = net_connect(net, other), *b = net_connect(net, other);
        unsigned long long token, next;

        say(net, a, "kvd lock l a 60000\n");
        say(net, b, "kvd lock l b 60000 wait 60000\n");
        net_run_us(net, (uint64_t)i * (net->delay_us + net->disk_us) / 2);
        net_kill(net, leader);
        net_run_ms(net, 1400);
        if (!has_answer(net, b)) {
            token = hear_token(net, a);
            assert_int_equal(lock(net, a, "l a 60000"), token);
            assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
        } else { /* The second request reached the new leader first. */
            assert_string_equal(hear(net, a, 1), "_");
        }
        next = hear_token(net, b);
        assert_string_equal(with_token(net, b, "unlock", next, ""), ":1");
        assert_int_equal(net_start(net, leader), 0);
        assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
        net_run_ms(net, 1000);
        assert_int_equal(info(net).holders.count, 0);
    }
}

static void errors_say_whether_the_lock_may_be_held(void **state)
{
    struct net *net = *state;
    uint32_t node = follower_of(net, "l");
    struct net_client *a = net_connect(net, node), *b = net_connect(net, node);
    struct net_client *patient = net_connect(net, node);
    unsigned long long token = lock(net, a, "l a 60000");

    say(net, b, "kvd lock l b 100 wait 7000\n");
    say(net, patient, "kvd lock l patient 60000 wait 60000\n");
    net_run_ms(net, 50);
    net_isolate(net, node, true);
    assert_has(hear(net, b, 1), "-UNKNOWN the owner may hold the lock");
    assert_has(ask(net, b, "kvd lock l c 1000"), "-CLUSTERDOWN");
    assert_has(with_token(net, b, "fence", token, "set k 1"), "-CLUSTERDOWN");
    net_isolate(net, node, false);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 1000);
    assert_string_equal(with_token(net, a, "unlock", token, ""), ":1");
    assert_true(hear_token(net, patient) > token);
}

static uint32_t fenced_writes(struct net *net, struct net_client *c,
                              unsigned long long token)
{
    uint32_t applied = 0;

    for (int i = 0; i < KEYS; i++) {
        say(net, c, "kvd fence l %llu set key%d v\n", token, i);
    }
    for (int i = 0; i < KEYS; i++) {
        const char *reply = hear(net, c, 1);

        applied += strcmp(reply, "+OK") == 0;
        assert_has(reply, reply[0] == '+' ? "+OK" : "-FENCED");
    }
    return applied;
}

static void a_fence_has_one_result_for_all_keys(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);
    unsigned long long token, next;

    assert_asks(a, "set l me nx px 60000", "+OK");
    say(net, a, "kvd rev l\n");
    assert_int_equal(fenced_writes(net, a, hear_token(net, a)), 0);
    token = lock(net, a, "l a 60000");
    assert_int_equal(fenced_writes(net, a, token - 1), 0);
    assert_int_equal(fenced_writes(net, a, token + 1), 0);
    assert_int_equal(fenced_writes(net, a, token), KEYS);
    assert_int_equal(fenced_writes(net, b, token), KEYS);

    say(net, a, "kvd fence l %llu set l last\nkvd unlock l %llu\n", token, token);
    assert_string_equal(hear(net, a, 2), "+OK :1");
    assert_int_equal(fenced_writes(net, net_connect(net, 3), token), 0);
    next = lock(net, b, "l b 60000");
    assert_int_equal(fenced_writes(net, b, next), KEYS);
    assert_int_equal(fenced_writes(net, a, token), 0);
}

static void lock_commands_need_the_lock_permission(void **state)
{
    static const char *const verbs[][2] = {
        {"renew", ""}, {"unlock", ""}, {"fence", "get k"}};
    struct net *net = *state;
    struct net_client *c;
    unsigned long long token;

    user_put(net, "ann", "l:l");
    user_put(net, "bob", "rwdn: l:other");
    token = lock(net, connect_tls(net, 1, "ann"), "l a 60000");
    assert_has(ask(net, connect_tls(net, 1, NULL), "kvd lock l a 60000"), "-NOAUTH");
    assert_has(with_token(net, connect_tls(net, 1, NULL), "unlock", token, ""),
               "-NOAUTH");
    c = connect_tls(net, 2, "bob");
    assert_has(ask(net, c, "kvd lock l a 60000"),
               "-NOPERM user bob lacks the lock permission on l");
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(verbs); i++) {
        assert_has(with_token(net, c, verbs[i / 2][0], token + i % 2, verbs[i / 2][1]),
                   "-NOPERM user bob lacks the lock permission on l");
    }
}

static void a_user_at_the_rate_limit_can_renew_and_unlock(void **state)
{
    struct net *net = *state;
    struct user u = with_secret(SECRET);
    struct net_client *c;
    unsigned long long token;

    u.per_s_max = 5;
    user_store(net, "ann", u, "l:l");
    c = connect_tls(net, 1, "ann");
    token = lock(net, c, "l a 60000");
    assert_has(ask(net, c, "ping\nping\nping\nping\nping\nping"), "-TRYAGAIN");
    assert_string_equal(with_token(net, c, "renew", token, ""), ":60000");
    assert_string_equal(with_token(net, c, "unlock", token, ""), ":1");
}

REDIS_TESTS_MAIN(REDIS_TEST(a_lock_is_acquired_renewed_and_released_on_any_node),
                 REDIS_TEST(a_wait_ends_with_the_shortest_redis_deadline),
                 REDIS_TEST(invalid_lock_commands_change_nothing),
                 REDIS_TEST(waiters_keep_their_order_over_several_requests),
                 REDIS_TEST(a_waiter_that_disconnects_leaves_the_queue),
                 REDIS_TEST(a_disconnect_does_not_end_the_grant_of_a_retry),
                 REDIS_TEST(two_connections_of_one_owner_do_not_both_keep_waiting),
                 REDIS_TEST(a_failover_neither_repeats_nor_loses_a_grant),
                 REDIS_TEST(errors_say_whether_the_lock_may_be_held),
                 REDIS_TEST(a_fence_has_one_result_for_all_keys),
                 AUTH_TEST(lock_commands_need_the_lock_permission),
                 AUTH_TEST(a_user_at_the_rate_limit_can_renew_and_unlock))
