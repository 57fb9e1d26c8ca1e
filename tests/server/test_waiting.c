/* tests/server/test_waiting.c - permissions and feature level for declaring and listing
 * lock waits. */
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

static void below_the_level_they_are_refused_with_the_command(void **state)
{
    struct net *net = *state;
    struct rpc_request q[3] = {acquire_of("a", "ann", "b")};
    struct net_client *c = connect_tls(net, 1, "root");

    net_request_of(&q[1], RPC_CLUSTER_WAITS);
    net_request_of(&q[2], RPC_LOCK_INFO);
    q[2].options.has = RPC_OPT_BIT(RPC_OPT_after);
    net->nodes[1].node->map.level = LEVEL_PATTERNS - 1;
    for (size_t i = 0; i < KV_ARRAY_COUNT(q); i++) {
        struct outcome said = call(net, c, &q[i]);

        assert_int_equal(said.error, KV_EBADREQUEST);
        assert_non_null(strstr(said.text, "run: kvctl cluster upgrade"));
    }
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

REDIS_TESTS_MAIN(AUTH_TEST(a_waiter_that_loses_its_leader_is_told_unknown),
                 AUTH_TEST(a_user_sees_only_permitted_locks),
                 AUTH_TEST(under_needs_permission_for_its_locks),
                 AUTH_TEST(below_the_level_they_are_refused_with_the_command))
