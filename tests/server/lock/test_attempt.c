/* tests/server/lock/test_attempt.c - lock requests that arrive late or twice. */
#include "rpc/error_detail.h"
#include "rpc/feature_level.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

static const enum rpc_method pairs[][2] = {
    {RPC_LOCK_ACQUIRE, RPC_LOCK_RELEASE},
    {RPC_SEM_ACQUIRE, RPC_SEM_RELEASE},
    {RPC_ELECTION_CAMPAIGN, RPC_ELECTION_RESIGN},
};

/* A request of the owner for the lock "a". An attempt of 0 is left out. */
static struct rpc_request request_of(enum rpc_method method, const char *owner,
                                     uint64_t attempt)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str("a");
    q.permits = 1;
    q.options.owner = kv_bytes_str(owner);
    q.options.attempt = attempt;
    q.options.has = BIT(owner) | (attempt != 0 ? BIT(attempt) : 0);
    if (rpc_method_lock(method) == RPC_LOCK_ACQUIRE) {
        q.options.ttl_ms = 600000;
        q.options.has |= BIT(ttl_ms);
    }
    return q;
}

static struct outcome deliver(struct net *net, struct rpc_request q)
{
    struct net_client *c = net_connect(net, follower_of(net, "a"));
    struct outcome said = call(net, c, &q);

    net_disconnect(net, c);
    return said;
}

static struct rpc_reply info_of(struct net *net)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_LOCK_INFO, 0);
    q.key = kv_bytes_str("a");
    return deliver(net, q).reply;
}

static void assert_refused(struct outcome said, enum rpc_cause cause, uint64_t number)
{
    struct rpc_error_detail detail =
        rpc_error_detail_parse(said.error, kv_bytes_str(said.text));

    assert_int_equal(detail.cause, cause);
    assert_int_equal(detail.number, number);
}

static void a_superseded_attempt_changes_nothing(void **state)
{
    struct net *net = *state;

    for (uint64_t i = 0; i < KV_ARRAY_COUNT(pairs); i++) {
        const enum rpc_method acquire = pairs[i][0], release = pairs[i][1];
        const uint64_t t = wall_of(net) * 1000 + 10 * i;

        assert_false(deliver(net, request_of(release, "o", t + 2)).reply.released);
        assert_refused(deliver(net, request_of(acquire, "o", t + 1)),
                       RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 2);
        assert_int_equal(info_of(net).holders.count, 0);

        assert_true(deliver(net, request_of(acquire, "o", t + 4)).reply.acquired);
        assert_refused(deliver(net, request_of(release, "o", t + 3)),
                       RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 4);
        assert_int_equal(info_of(net).holders.count, 1);
        assert_true(deliver(net, request_of(release, "o", t + 5)).reply.released);
    }
}

static void a_copy_reports_the_grant_and_never_takes_another(void **state)
{
    struct net *net = *state;
    struct rpc_request q = request_of(RPC_LOCK_ACQUIRE, "o", wall_of(net) * 1000);
    struct rpc_request release;
    uint64_t token = deliver(net, q).reply.lock_token;

    assert_int_not_equal(token, 0);
    assert_int_equal(deliver(net, q).reply.lock_token, token);
    rpc_request_init(&release, RPC_LOCK_RELEASE, 0);
    release.key = q.key;
    release.token = token;
    assert_true(deliver(net, release).reply.released);
    assert_false(deliver(net, q).reply.acquired);
    assert_int_equal(info_of(net).holders.count, 0);
}

static void a_late_release_by_token_does_not_end_the_renewed_grant(void **state)
{
    struct net *net = *state;
    uint64_t t = wall_of(net) * 1000;
    struct rpc_request release = request_of(RPC_LOCK_RELEASE, "", t + 1);

    release.options.has = BIT(attempt);
    release.token = deliver(net, request_of(RPC_LOCK_ACQUIRE, "o", t)).reply.lock_token;
    assert_int_equal(
        deliver(net, request_of(RPC_LOCK_ACQUIRE, "o", t + 2)).reply.lock_token,
        release.token);
    assert_refused(deliver(net, release), RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 2);
    release.options.attempt = t + 4;
    assert_true(deliver(net, release).reply.released);
    assert_refused(deliver(net, request_of(RPC_LOCK_ACQUIRE, "o", t + 3)),
                   RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 4);
    assert_int_equal(deliver(net, release).error, 0);
}

static void an_attempt_older_than_a_forgotten_one_is_refused(void **state)
{
    struct net *net = *state;
    uint64_t t = wall_of(net) * 1000;

    assert_int_equal(deliver(net, request_of(RPC_LOCK_RELEASE, "o", t + 2)).error, 0);
    net_run_ms(net, 4 * RETENTION_MS);
    for (uint32_t id = 1; id <= NODES; id++) {
        net_kill(net, id);
        assert_int_equal(net_start(net, id), 0);
    }
    net_run_ms(net, 3000);
    assert_refused(deliver(net, request_of(RPC_LOCK_ACQUIRE, "o", t + 1)),
                   RPC_CAUSE_ATTEMPT_OLD, t + 2);
    assert_true(deliver(net, request_of(RPC_LOCK_ACQUIRE, "p", t + 3)).reply.acquired);
}

static void an_attempt_from_the_future_is_refused(void **state)
{
    struct net *net = *state;
    uint64_t t = wall_of(net) * 1000;
    uint64_t ahead = t + 2000ull * KV_ATTEMPT_AHEAD_MS_MAX;
    struct outcome said = deliver(net, request_of(RPC_LOCK_ACQUIRE, "o", ahead));

    assert_int_equal(said.error, KV_EBUSY);
    assert_has(said.text, "check the client's clock");
    assert_int_equal(info_of(net).holders.count, 0);
}

static void clocks_set(struct net *net, int64_t off_ms)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].wall_off_ms = off_ms;
    }
}

static void a_lock_stays_usable_after_a_clock_was_ahead(void **state)
{
    const uint32_t hour_ms = 3600000;
    struct net *net = *state;
    uint64_t right = wall_of(net) * 1000, wrong = right + hour_ms * 1000;
    struct rpc_request acquire = request_of(RPC_LOCK_ACQUIRE, "o", wrong);
    struct rpc_request release = request_of(RPC_LOCK_RELEASE, "", wrong + 1);

    net->nodes[follower_of(net, "a")].wall_off_ms = hour_ms;
    assert_int_equal(deliver(net, acquire).error, KV_EBUSY);
    clocks_set(net, hour_ms);
    release.options.has = BIT(attempt);
    release.token = deliver(net, acquire).reply.lock_token;
    clocks_set(net, 0);
    assert_true(deliver(net, release).reply.released);

    net_run_ms(net, 4 * RETENTION_MS);
    assert_refused(deliver(net, request_of(RPC_LOCK_ACQUIRE, "p", right)),
                   RPC_CAUSE_ATTEMPT_OLD, wrong + 1);
    assert_int_equal(
        deliver(net, request_of(RPC_LOCK_ACQUIRE, "p", wrong + hour_ms * 1000)).error,
        KV_EBUSY);
    assert_true(
        deliver(net, request_of(RPC_LOCK_ACQUIRE, "p", wrong + 2)).reply.acquired);
    assert_true(
        deliver(net, request_of(RPC_LOCK_RELEASE, "p", wrong + 3)).reply.released);
}

static void a_campaign_with_another_value_is_refused(void **state)
{
    struct net *net = *state;
    struct rpc_request q = request_of(RPC_ELECTION_CAMPAIGN, "o", 0);

    q.value = kv_bytes_str("old");
    assert_true(deliver(net, q).reply.acquired);
    assert_true(deliver(net, q).reply.acquired);
    q.value = kv_bytes_str("new");
    assert_has(deliver(net, q).text, "with another value");
    assert_int_equal(info_of(net).holders.count, 1);
}

static uint64_t abandoned_ms;

static uint64_t conn_abandoned_ms(struct env *e, uint64_t conn)
{
    (void)e, (void)conn;
    return abandoned_ms;
}

static void a_request_whose_client_has_given_up_is_not_executed(void **state)
{
    static struct env_ops ops;
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q = request_of(RPC_LOCK_ACQUIRE, "o", 0);

    ops = *net->nodes[c->node].env.ops;
    ops.conn_abandoned_ms = conn_abandoned_ms;
    net->nodes[c->node].env.ops = &ops;
    abandoned_ms = 1000;
    assert_int_equal(call(net, c, &q).error, KV_ETIMEOUT);
    assert_int_equal(info_of(net).holders.count, 0);
    abandoned_ms = 1; /* A half-close right after the request. */
    assert_true(call(net, c, &q).reply.acquired);
    abandoned_ms = 1000;
    q = request_of(RPC_LOCK_RELEASE, "o", 0);
    assert_int_equal(call(net, c, &q).error, KV_ETIMEOUT);
    assert_int_equal(info_of(net).holders.count, 1);
}

static void a_late_disconnect_does_not_cancel_the_wait_of_a_retry(void **state)
{
    struct net *net = *state;
    struct net_client *old = net_connect(net, follower_of(net, "a"));
    struct net_client *retry = net_connect(net, leader_of(net, "a"));

    assert_true(deliver(net, request_of(RPC_LOCK_ACQUIRE, "holder", 0)).reply.acquired);
    say(net, old, "KVD LOCK a o 60000 WAIT 30000\n");
    net_run_ms(net, 100);
    say(net, retry, "KVD LOCK a o 60000 WAIT 30000\n");
    net_disconnect(net, old);
    net_run_ms(net, 1000);
    assert_false(has_answer(net, retry));
    assert_int_equal(info_of(net).waiting, 1);
    net_disconnect(net, retry);
    net_run_ms(net, 200);
    assert_int_equal(info_of(net).waiting, 0);
}

/* ---- waiters that repeat their acquire ---- */

static struct group *leader_group(struct net *net)
{
    return node_group(net->nodes[leader_of(net, "a")].node, group_of(net, "a"));
}

static raft_index last_index(struct net *net)
{
    return leader_group(net)->last.index;
}

/* An acquire that ends after 200 ms, and keeps its place for one second. */
static struct rpc_request poll_of(const char *owner, uint64_t attempt)
{
    struct rpc_request q = request_of(RPC_LOCK_ACQUIRE, owner, attempt);

    q.options.ttl_ms = 1000;
    q.options.wait_ms = 60000;
    q.options.deadline_ms = 200;
    q.options.has |= BIT(wait_ms) | BIT(deadline_ms);
    return q;
}

static void hold(struct net *net)
{
    assert_true(deliver(net, request_of(RPC_LOCK_ACQUIRE, "holder", 0)).reply.acquired);
}

static void failover(struct net *net)
{
    uint32_t leader = leader_of(net, "a");

    net_kill(net, leader);
    assert_int_equal(net_start(net, leader), 0);
    net_run_ms(net, 10);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
}

static void idle_waiters_write_nothing_and_keep_their_order(void **state)
{
    struct net *net = *state;
    struct rpc_request first = poll_of("o", wall_of(net) * 1000);
    struct rpc_request second = poll_of("p", 0);
    raft_index index = 0;
    uint64_t dead_us;

    hold(net);
    /* The second half begins after the record of the attempt has been deleted. */
    for (uint32_t i = 0; i < 160; i++) {
        assert_int_equal(deliver(net, first).reply.place, 1);
        assert_int_equal(deliver(net, second).reply.place, 2);
        index = i == 0 || i == 80 ? last_index(net) : index;
        if (i == 8 || i == 159) {
            assert_int_equal(last_index(net), index);
        }
    }
    assert_int_equal(deliver(net, first).reply.place, 1);
    dead_us = net->now_us;
    while (net->now_us < dead_us + 1200000) { /* The first place expires after 1 s. */
        uint32_t place = deliver(net, second).reply.place;

        assert_int_equal(place, net->now_us < dead_us + 1000000 ? 2 : 1);
    }
    assert_int_equal(info_of(net).waiting, 1);
}

static void a_repeated_acquire_gets_the_grant_without_another_entry(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    raft_index index;

    net_run_ms(net, 10000); /* Leadership is balanced. */
    hold(net);
    say(net, c, "KVD LOCK a o 1000 WAIT 60000\n");
    net_run_ms(net, 100);
    index = last_index(net);
    net_run_ms(net, 20000);
    assert_true(deliver(net, request_of(RPC_LOCK_RELEASE, "holder", 0)).reply.released);
    assert_has(hear(net, c, 1), ":");
    assert_int_equal(last_index(net), index + 1);
}

/* libkv resends a waiting acquire through another node. */
static void a_copy_takes_over_the_wait_without_an_entry(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, leader_of(net, "a"));
    struct rpc_request q = poll_of("o", wall_of(net) * 1000), first = q;
    raft_index index;

    hold(net);
    first.options.deadline_ms = 10000;
    (void)net_ask(net, c, &first);
    net_run_ms(net, 100);
    index = last_index(net);
    assert_false(net_has_reply(net, c));
    assert_int_equal(deliver(net, q).reply.place, 1);
    assert_true(net_has_reply(net, c));
    assert_int_equal(last_index(net), index);
}

static void a_late_release_does_not_remove_a_waiter_after_a_failover(void **state)
{
    struct net *net = *state;
    uint64_t t = wall_of(net) * 1000;
    struct rpc_request q = poll_of("o", t);
    raft_index index;

    hold(net);
    q.options.ttl_ms = 60000;
    assert_int_equal(deliver(net, q).reply.place, 1);
    q.options.attempt = t + 2;
    assert_int_equal(deliver(net, q).reply.place, 1);
    assert_int_equal(deliver(net, q).reply.place, 1);
    assert_refused(deliver(net, poll_of("o", t)), RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 2);
    failover(net);
    net_run_ms(net, 100);
    index = last_index(net);
    assert_int_equal(deliver(net, q).reply.place, 1);
    assert_int_equal(last_index(net), index);
    assert_int_equal(deliver(net, request_of(RPC_LOCK_RELEASE, "o", t + 1)).error,
                     KV_ESESSION);
    assert_int_equal(info_of(net).waiting, 1);
}

static void a_repetition_with_other_parameters_is_refused(void **state)
{
    struct net *net = *state;
    uint64_t t = wall_of(net) * 1000;
    struct rpc_request q = poll_of("o", 0), other = q;

    hold(net);
    assert_int_equal(deliver(net, q).reply.place, 1);
    other.method = RPC_SEM_ACQUIRE;
    other.permits = 2;
    assert_has(deliver(net, other).text, "different number of permits");
    other.method = RPC_ELECTION_CAMPAIGN;
    other.value = kv_bytes_str("new");
    assert_has(deliver(net, other).text, "with another value");
    q = poll_of("o", t);
    assert_int_equal(deliver(net, q).reply.place, 1);
    other.options.attempt = t + 1; /* It is recorded although it is refused. */
    other.options.has |= BIT(attempt);
    assert_has(deliver(net, other).text, "with another value");
    assert_refused(deliver(net, q), RPC_CAUSE_ATTEMPT_SUPERSEDED, t + 1);
}

static void a_release_does_not_overtake_a_repeated_acquire(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, leader_of(net, "a"));
    struct rpc_request q = poll_of("o", 0);
    struct rpc_request release = request_of(RPC_LOCK_RELEASE, "o", 0);

    hold(net);
    assert_int_equal(deliver(net, q).reply.place, 1);
    leader_group(net)->reads_blocked = true;
    (void)net_ask(net, c, &q);
    (void)net_ask(net, c, &release);
    net_run_ms(net, 50);
    leader_group(net)->reads_blocked = false;
    group_wake(leader_group(net));
    net_run_ms(net, 300);
    assert_int_equal(info_of(net).waiting, 0);
}

static void a_long_wait_with_an_attempt_survives_a_failover(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "a"));
    struct rpc_request q = request_of(RPC_LOCK_ACQUIRE, "o", wall_of(net) * 1000);

    for (uint32_t id = 1; id <= NODES; id++) { /* Above twice the length of a step. */
        node_group(net->nodes[id].node, group_of(net, "a"))->apply.retention_ms = 20000;
    }
    hold(net);
    q.options.wait_ms = 600000;
    q.options.has |= BIT(wait_ms);
    (void)net_ask(net, c, &q);
    net_run_ms(net, 90000);
    failover(net);
    net_run_ms(net, 6000);
    assert_false(net_has_reply(net, c));
    assert_int_equal(info_of(net).waiting, 1);
}

static void redis_orders_commands_by_their_attempts(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint64_t t = wall_of(net) * 1000;

    assert_int_equal(deliver(net, request_of(RPC_LOCK_RELEASE, "o", t + 1)).error, 0);
    say(net, c, "KVD LOCK a o 60000 ATTEMPT %llu\n", (unsigned long long)t);
    assert_has(hear(net, c, 1), "is a later attempt");
    say(net, c, "KVD LOCK a o 60000 WAIT 5 ATTEMPT %llu\n", (unsigned long long)t + 2);
    say(net, c, "KVD UNLOCK a %s ATTEMPT %llu\n", hear(net, c, 1) + 1,
        (unsigned long long)t + 1);
    assert_has(hear(net, c, 1), "is a later attempt");
    assert_int_equal(info_of(net).holders.count, 1);
}

REDIS_TESTS_MAIN(REDIS_TEST(a_superseded_attempt_changes_nothing),
                 REDIS_TEST(a_copy_reports_the_grant_and_never_takes_another),
                 REDIS_TEST(a_late_release_by_token_does_not_end_the_renewed_grant),
                 REDIS_TEST(an_attempt_older_than_a_forgotten_one_is_refused),
                 REDIS_TEST(an_attempt_from_the_future_is_refused),
                 REDIS_TEST(a_lock_stays_usable_after_a_clock_was_ahead),
                 REDIS_TEST(a_campaign_with_another_value_is_refused),
                 REDIS_TEST(a_request_whose_client_has_given_up_is_not_executed),
                 REDIS_TEST(a_late_disconnect_does_not_cancel_the_wait_of_a_retry),
                 REDIS_TEST(idle_waiters_write_nothing_and_keep_their_order),
                 REDIS_TEST(a_repeated_acquire_gets_the_grant_without_another_entry),
                 REDIS_TEST(a_copy_takes_over_the_wait_without_an_entry),
                 REDIS_TEST(a_late_release_does_not_remove_a_waiter_after_a_failover),
                 REDIS_TEST(a_repetition_with_other_parameters_is_refused),
                 REDIS_TEST(a_release_does_not_overtake_a_repeated_acquire),
                 REDIS_TEST(a_long_wait_with_an_attempt_survives_a_failover),
                 REDIS_TEST(redis_orders_commands_by_their_attempts))
