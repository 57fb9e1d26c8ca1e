/* tests/server/lock/test_waiting.c - permissions and feature level for declaring and
 * listing lock waits; waits without a deadline. */
#include "rpc/feature_level.h"
#include "rpc/waits.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

/* held NULL: without `under`. */
static struct rpc_request acquire_of(const char *name, const char *owner,
                                     const char *held)
{
    static uint8_t under[RPC_UNDER_BYTES_MAX];
    struct rpc_request q;

    net_request_of(&q, RPC_LOCK_ACQUIRE);
    q.key = kv_bytes_str(name);
    q.options.owner = kv_bytes_str(owner);
    q.options.wait_ms = 4000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_wait_ms);
    if (held != NULL) {
        const uint8_t *end =
            rpc_under_put(under, &(struct rpc_under){kv_bytes_str(held), 7});

        q.options.under = kv_bytes(under, (size_t)(end - under));
        q.options.has |= RPC_OPT_BIT(RPC_OPT_under);
    }
    return q;
}

static void wait_for(struct net *net, const char *name, const char *held)
{
    struct rpc_request q = acquire_of(name, "holder", NULL);

    assert_true(call(net, connect_tls(net, 1, "root"), &q).reply.acquired);
    q = acquire_of(name, "waiter", held);
    (void)net_ask(net, connect_tls(net, 1, "root"), &q);
    net_run_ms(net, 100);
}

/* All texts of the list, and the names in `under`. */
static const char *seen_by(struct net *net, struct net_client *c)
{
    static char text[256];
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;
    struct rpc_under one;
    struct rpc_wait w;
    size_t len = 0;

    net_request_of(&q, RPC_CLUSTER_WAITS);
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(net_call(net, c, &q, &d, &r), 0);
    assert_int_equal(r.error, 0);
    text[0] = '\0';
    while (rpc_wait_next(&r.value, &w)) {
        one.lock = kv_bytes_str("");
        (void)rpc_under_next(&w.under, &one);
        len += (size_t)snprintf(text + len, sizeof text - len, "%.*s/%.*s ",
                                (int)w.text.len, (const char *)w.text.data,
                                (int)one.lock.len, (const char *)one.lock.data);
    }
    rpc_decoder_close(&d);
    return text;
}

static void a_user_sees_only_permitted_locks(void **state)
{
    struct net *net = *state;

    user_put(net, "ann", "l:a rw:");
    user_put(net, "bob", "rw:");
    wait_for(net, "a1", "z2");
    assert_string_equal(seen_by(net, connect_tls(net, 2, "root")),
                        "a1/ holder/ waiter/z2 ");
    wait_for(net, "z1", "a2");
    assert_string_equal(seen_by(net, connect_as(net, 2, "ann")),
                        "a1/ holder/ waiter/ ");
    assert_string_equal(seen_by(net, connect_as(net, 3, "bob")), "");
}

static void under_needs_permission_for_its_locks(void **state)
{
    struct net *net = *state;
    struct rpc_request q = acquire_of("a1", "ann", "z");

    user_put(net, "ann", "l:a");
    assert_int_equal(call(net, connect_as(net, 2, "ann"), &q).error, KV_EDENIED);
    q = acquire_of("a1", "ann", "a2");
    assert_true(call(net, connect_as(net, 2, "ann"), &q).reply.acquired);
}

/* The waiter's place is in the log, so the next leader grants it the lock. */
static void a_waiter_that_loses_its_leader_is_told_unknown(void **state)
{
    struct net *net = *state;
    uint32_t leader = leader_of(net, "a");
    struct net_client *waiter = connect_tls(net, leader, "root");
    struct net_client *other = connect_tls(net, leader % NODES + 1, "root");
    struct rpc_request q = acquire_of("a", "holder", NULL);
    struct kv_bytes response, tail, text;
    uint32_t msgid;

    assert_true(call(net, other, &q).reply.acquired);
    q = acquire_of("a", "waiter", NULL);
    q.options.forward = false;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_forward);
    (void)net_ask(net, waiter, &q);
    net_run_ms(net, 100);
    net_isolate(net, leader, true);
    net_run_ms(net, 3000);
    assert_true(net_take(waiter, &response));
    assert_int_equal(rpc_response_split(response, &msgid, &tail), 0);
    assert_int_equal(rpc_tail_error(tail, &text), KV_EUNKNOWN);

    net_request_of(&q, RPC_LOCK_INFO);
    q.key = kv_bytes_str("a");
    assert_int_equal(call(net, other, &q).reply.waiting, 1);
}

/* ---- waiting without a deadline ---- */

/* Lets "holder" take the lock "a", and "waiter" ask for it at a follower. */
static struct net_client *waiter_start(struct net *net, enum rpc_method method,
                                       uint32_t wait_ms, uint32_t deadline_ms)
{
    struct net_client *c = net_connect(net, follower_of(net, "a"));
    struct rpc_request q = acquire_of("a", "holder", NULL);

    q.method = method;
    q.permits = 1;
    q.options.ttl_ms = 600000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    assert_true(call(net, c, &q).reply.acquired);
    q.options.owner = kv_bytes_str("waiter");
    q.options.ttl_ms = 3000;
    q.options.wait_ms = wait_ms;
    q.options.deadline_ms = deadline_ms;
    q.options.has |= deadline_ms > 0 ? RPC_OPT_BIT(RPC_OPT_deadline_ms) : 0;
    (void)net_ask(net, c, &q);
    return c;
}

/* Returns the reply, which must arrive after least_ms to most_ms. */
static struct rpc_reply waiter_reply(struct net *net, struct net_client *c,
                                     uint64_t least_ms, uint64_t most_ms)
{
    uint64_t begin_us = net->now_us;
    struct kv_bytes message;
    struct rpc_decoder d;
    struct rpc_reply r;

    assert_true(net_run_until(net, net_has_reply, c, most_ms));
    assert_in_range((net->now_us - begin_us) / 1000, least_ms, most_ms);
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(rpc_reply_decode(&d, message, RPC_LOCK_ACQUIRE, &r), 0);
    rpc_decoder_close(&d);
    assert_int_equal(r.error, 0);
    return r;
}

static uint32_t waiters_count(struct net *net, uint32_t node)
{
    struct outcome said = call_on_key(net, net_connect(net, node), RPC_LOCK_INFO, "a");

    assert_int_equal(said.error, 0);
    return said.reply.waiting;
}

static void a_long_wait_lasts_and_leaves_the_queue(void **state)
{
    struct net *net = *state;
    struct net_client *c = waiter_start(net, RPC_LOCK_ACQUIRE, 70000, 0);
    struct rpc_reply r = waiter_reply(net, c, 69990, 70200);

    assert_false(r.acquired);
    assert_int_equal(r.place, 0);
    assert_int_equal(waiters_count(net, c->node), 0);
}

static void a_wait_survives_a_leader_change(void **state)
{
    struct net *net = *state;
    struct net_client *c = waiter_start(net, RPC_SEM_ACQUIRE, 20000, 0);
    struct rpc_reply r;

    net_run_ms(net, 9700); /* The election spans the end of a subrequest. */
    net_isolate(net, leader_of(net, "a"), true);
    r = waiter_reply(net, c, 10290, 10500);
    assert_false(r.acquired);
    assert_int_equal(r.place, 0);
    assert_int_equal(waiters_count(net, c->node), 0);
}

static void a_late_release_completes_the_wait(void **state)
{
    struct net *net = *state;
    struct net_client *c = waiter_start(net, RPC_ELECTION_CAMPAIGN, 30000, 0);
    struct rpc_request q;
    struct rpc_reply r;

    net_run_ms(net, 12000);
    rpc_request_init(&q, RPC_LOCK_RELEASE, 0);
    q.key = kv_bytes_str("a");
    q.options.owner = kv_bytes_str("holder");
    q.options.has = RPC_OPT_BIT(RPC_OPT_owner);
    assert_true(call(net, net_connect(net, 1), &q).reply.released);
    r = waiter_reply(net, c, 0, 100);
    assert_true(r.acquired);
    assert_int_not_equal(r.lock_token, 0);
    assert_int_equal(r.ttl_ms, 3000);
}

static void an_explicit_deadline_keeps_the_place(void **state)
{
    struct net *net = *state;
    struct net_client *c = waiter_start(net, RPC_LOCK_ACQUIRE, 30000, 2000);

    assert_int_equal(waiter_reply(net, c, 1800, 2000).place, 1);
    assert_int_equal(waiters_count(net, c->node), 1);
}

static void a_disconnected_waiter_loses_its_place(void **state)
{
    struct net *net = *state;
    struct net_client *c = waiter_start(net, RPC_LOCK_ACQUIRE, 50000, 0);

    net_run_ms(net, 100);
    assert_int_equal(waiters_count(net, 1), 1);
    net_disconnect(net, c);
    net_run_ms(net, 8500);
    assert_int_equal(waiters_count(net, 1), 0);
}

static void a_second_request_of_the_owner_takes_over(void **state)
{
    struct net *net = *state;
    struct net_client *first = waiter_start(net, RPC_LOCK_ACQUIRE, 30000, 0);
    struct net_client *second;

    net_run_ms(net, 1000);
    second = waiter_start(net, RPC_LOCK_ACQUIRE, 6000, 0);
    assert_int_equal(waiter_reply(net, first, 0, 100).place, 1);
    assert_int_equal(waiter_reply(net, second, 5800, 6100).place, 0);
}

static void a_long_poll_outlasts_the_default_deadline(void **state)
{
    struct net *net = *state;
    uint64_t begin_us;
    struct rpc_request q;

    net_run_ms(net, 15000); /* A leader that is rebalanced would restart the wait. */
    begin_us = net->now_us;
    rpc_request_init(&q, RPC_ELECTION_LEADER, 0);
    q.key = kv_bytes_str("a");
    q.options.wait_ms = 8000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_wait_ms) | RPC_OPT_BIT(RPC_OPT_after);
    assert_int_equal(call(net, net_connect(net, follower_of(net, "a")), &q).error, 0);
    assert_in_range((net->now_us - begin_us) / 1000, 7990, 8200);
}

REDIS_TESTS_MAIN(REDIS_TEST(a_long_wait_lasts_and_leaves_the_queue),
                 REDIS_TEST(a_wait_survives_a_leader_change),
                 REDIS_TEST(a_late_release_completes_the_wait),
                 REDIS_TEST(an_explicit_deadline_keeps_the_place),
                 REDIS_TEST(a_disconnected_waiter_loses_its_place),
                 REDIS_TEST(a_second_request_of_the_owner_takes_over),
                 REDIS_TEST(a_long_poll_outlasts_the_default_deadline),
                 AUTH_TEST(a_waiter_that_loses_its_leader_is_told_unknown),
                 AUTH_TEST(a_user_sees_only_permitted_locks),
                 AUTH_TEST(under_needs_permission_for_its_locks))
