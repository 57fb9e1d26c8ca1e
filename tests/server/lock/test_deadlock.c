/* tests/server/lock/test_deadlock.c - deadlock detection and following a lock's holder,
 * on whole nodes. */
#include "rpc/waits.h"
#include "tests/lib/node_lock_fixture.h"

enum {
    LONG_MS = 50000
};

static uint64_t hold(struct fixture *f, const char *name, const char *owner)
{
    struct rpc_request q = acquire_of(name, owner, 0);

    q.options.ttl_ms = LONG_MS;
    assert_int_equal(call(f, &q), 0);
    assert_true(f->reply.acquired);
    return f->reply.lock_token;
}

static struct net_client *begin(struct fixture *f, uint32_t node, struct rpc_request *q)
{
    struct net_client *c = net_connect(f->net, node);

    q->options.deadline_ms = LONG_MS;
    (void)net_ask(f->net, c, q);
    net_run_ms(f->net, 200);
    return c;
}

/* token 0: without `under`. */
static struct net_client *want(struct fixture *f, uint32_t node, const char *name,
                               const char *held, uint64_t token)
{
    struct rpc_request q = acquire_of(name, held, LONG_MS);
    uint8_t under[RPC_UNDER_BYTES_MAX];
    const uint8_t *end =
        rpc_under_put(under, &(struct rpc_under){kv_bytes_str(held), token});

    q.options.under = kv_bytes(under, (size_t)(end - under));
    q.options.has |= token != 0 ? RPC_OPT_BIT(RPC_OPT_under) : 0;
    return begin(f, node, &q);
}

static struct net_client *follow(struct fixture *f, uint32_t node, uint64_t after,
                                 uint32_t wait_ms)
{
    struct rpc_request q = request_of(RPC_ELECTION_LEADER, "a");

    q.options.after = after;
    q.options.wait_ms = wait_ms;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_after) | RPC_OPT_BIT(RPC_OPT_wait_ms);
    return begin(f, node, &q);
}

static bool heard(struct fixture *f, struct net_client *c, enum rpc_method method)
{
    struct kv_bytes message;

    if (!net_take(c, &message)) {
        return false;
    }
    assert_int_equal(rpc_reply_decode(&f->decoder, message, method, &f->reply), 0);
    assert_int_equal(f->reply.error, 0);
    return true;
}

static bool is_looked_for(struct fixture *f)
{
    return f->net->nodes[net_leader(f->net, 0)].node->deadlock != NULL;
}

static void the_later_waiter_is_the_victim_and_gets_the_cycle(void **state)
{
    struct fixture *f = *state;
    uint64_t a = hold(f, "a", "a"), b = hold(f, "b", "b");
    struct net_client *first = want(f, 2, "a", "b", b), *second;

    net_run_ms(f->net, 5000);
    assert_true(is_looked_for(f));
    second = want(f, 3, "b", "a", a);
    net_run_ms(f->net, 2000);
    assert_false(heard(f, first, RPC_LOCK_ACQUIRE));
    assert_true(heard(f, second, RPC_LOCK_ACQUIRE));
    assert_true(!f->reply.acquired && f->reply.place == 0);
    assert_true(kv_bytes_equal(
        f->reply.told,
        kv_bytes_str("b is held by \"b\", who waits for a, which you hold")));
    assert_true(release(f, "a", a));
    net_run_ms(f->net, 1000);
    assert_true(heard(f, first, RPC_LOCK_ACQUIRE) && f->reply.acquired);
    assert_false(is_looked_for(f));
}

static void waits_that_declare_no_held_locks_are_not_checked(void **state)
{
    struct fixture *f = *state;
    struct net_client *second;

    (void)hold(f, "a", "a");
    (void)hold(f, "b", "b");
    (void)want(f, 2, "a", "b", 0);
    second = want(f, 3, "b", "a", 0);
    for (int i = 0; i < 50; i++) {
        net_run_ms(f->net, 100);
        assert_false(is_looked_for(f) || heard(f, second, RPC_LOCK_ACQUIRE));
    }
}

static void a_deadlock_ends_though_any_node_dies(void **state)
{
    struct fixture *f = *state;

    for (uint32_t dead = 1; dead <= 3; dead++) {
        char a[8] = {'a', (char)('0' + dead)}, b[8] = {'b', (char)('0' + dead)};
        uint64_t token_a = hold(f, a, a), token_b = hold(f, b, b);
        struct net_client *first = want(f, dead % 3 + 1, a, b, token_b);
        struct net_client *second = want(f, dead % 3 + 1, b, a, token_a);

        net_run_ms(f->net, 700);
        net_kill(f->net, dead);
        net_run_ms(f->net, 5000);
        assert_int_equal(
            heard(f, first, RPC_LOCK_ACQUIRE) + heard(f, second, RPC_LOCK_ACQUIRE), 1);
        assert_int_equal(net_start(f->net, dead), 0);
        assert_true(net_run_until(f->net, net_is_ready, NULL, 20000));
        f->client = net_connect(f->net, 1);
    }
}

static void followers_hear_of_the_next_holder_and_of_none(void **state)
{
    struct fixture *f = *state;
    struct net_client *one = follow(f, 2, 0, LONG_MS), *two = follow(f, 3, 0, LONG_MS);
    uint64_t token;

    assert_false(heard(f, one, RPC_LOCK_INFO));
    token = hold(f, "a", "ann");
    net_run_ms(f->net, 100);
    assert_true(heard(f, one, RPC_LOCK_INFO) && f->reply.last_token == token);
    assert_true(heard(f, two, RPC_LOCK_INFO) && f->reply.last_token == token);
    assert_true(heard(f, follow(f, 2, token - 1, LONG_MS), RPC_LOCK_INFO));

    one = follow(f, 2, token, LONG_MS);
    two = follow(f, 3, token, 1000);
    assert_int_equal(acquire(f, "a", "bob"), 0);
    net_run_ms(f->net, 600);
    assert_false(heard(f, two, RPC_LOCK_INFO));
    net_run_ms(f->net, 400);
    assert_true(heard(f, two, RPC_LOCK_INFO) && f->reply.last_token == token);
    assert_false(heard(f, one, RPC_LOCK_INFO));
    assert_true(release(f, "a", token));
    net_run_ms(f->net, 100);
    assert_true(heard(f, one, RPC_LOCK_INFO) && f->reply.last_token == 0);
}

static void a_follower_goes_to_the_next_leader_of_the_group(void **state)
{
    struct fixture *f = *state;
    uint32_t leader = net_leader(f->net, group_of(f, "a"));
    struct net_client *c = follow(f, leader % 3 + 1, 0, LONG_MS);
    uint64_t token;

    net_isolate(f->net, leader, true);
    net_run_ms(f->net, 3000);
    assert_false(heard(f, c, RPC_LOCK_INFO));
    f->client = net_connect(f->net, leader % 3 + 1);
    token = hold(f, "a", "ann");
    net_run_ms(f->net, 100);
    assert_true(heard(f, c, RPC_LOCK_INFO) && f->reply.last_token == token);
}

/* Adds 490 KB to the waits of a group, for two seconds. */
static void waits_fill(struct fixture *f, const char *name)
{
    static const uint8_t held[KV_LOCK_NAME_BYTES_MAX] = {'h'};
    struct net_client *c = net_connect(f->net, 1);
    uint8_t under[RPC_UNDER_BYTES_MAX], *end = under;
    char owner[16];

    for (int i = 0; i < RPC_UNDER_MAX; i++) {
        end = rpc_under_put(end, &(struct rpc_under){kv_bytes(held, sizeof held), 1});
    }
    (void)hold(f, name, name);
    for (int i = 0; i < 115; i++) {
        struct rpc_request q;

        (void)snprintf(owner, sizeof owner, "%d", i);
        q = acquire_of(name, owner, 2000);
        q.options.under = kv_bytes(under, (size_t)(end - under));
        q.options.has |= RPC_OPT_BIT(RPC_OPT_under);
        (void)net_ask(f->net, c, &q);
    }
}

/* A round has room for eight such groups. */
static void a_deadlock_outside_a_full_round_is_found_later(void **state)
{
    struct fixture *f = *state;
    struct net_client *first, *second;
    char name[16], a[24], b[24];
    uint64_t token_a, token_b;

    net_free(f->net);
    f->net = net_ready(1, 9);
    f->client = net_connect(f->net, 1);
    for (uint32_t group = 1, n = 0; group <= 9; group++) {
        do {
            (void)snprintf(name, sizeof name, "{%u}", n++);
        } while (group_of(f, name) != group);
        waits_fill(f, name);
    }
    (void)snprintf(a, sizeof a, "%sa", name);
    (void)snprintf(b, sizeof b, "%sb", name);
    token_a = hold(f, a, a);
    token_b = hold(f, b, b);
    first = want(f, 1, a, b, token_b);
    second = want(f, 1, b, a, token_a);
    net_run_ms(f->net, 5000);
    assert_false(heard(f, first, RPC_LOCK_ACQUIRE));
    assert_true(heard(f, second, RPC_LOCK_ACQUIRE) && !f->reply.acquired);
}

/* The cycle has a lock in each group. Its waiters leave room for one more request at
 * the leader of meta, which therefore cannot poll two groups at once. */
static void a_node_with_room_for_one_poll_finds_a_deadlock(void **state)
{
    enum {
        GROUPS = 4
    };
    struct fixture *f = *state;
    struct net_client *waiters[GROUPS];
    char names[GROUPS][16];
    uint64_t tokens[GROUPS];
    uint32_t leader, victims = 0;

    for (uint32_t i = 1; i <= 3; i++) {
        net_kill(f->net, i);
        f->net->nodes[i].config.requests_max = GROUPS + 1;
        assert_int_equal(net_start(f->net, i), 0);
    }
    assert_true(net_run_until(f->net, net_is_ready, NULL, 20000));
    f->client = net_connect(f->net, 1);
    for (uint32_t i = 0, k = 0; i < GROUPS; i++) {
        do {
            (void)snprintf(names[i], sizeof names[i], "l%u", k++);
        } while (group_of(f, names[i]) != i + 1);
        tokens[i] = hold(f, names[i], names[i]);
    }
    leader = net_leader(f->net, 0);
    for (uint32_t i = 0; i < GROUPS; i++) {
        waiters[i] = want(f, leader, names[(i + 1) % GROUPS], names[i], tokens[i]);
    }
    net_run_ms(f->net, 5000);
    for (uint32_t i = 0; i < GROUPS; i++) {
        victims += heard(f, waiters[i], RPC_LOCK_ACQUIRE);
    }
    assert_int_equal(victims, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(the_later_waiter_is_the_victim_and_gets_the_cycle),
        SPREAD(the_later_waiter_is_the_victim_and_gets_the_cycle),
        CASE(waits_that_declare_no_held_locks_are_not_checked),
        CASE(a_deadlock_ends_though_any_node_dies),
        CASE(followers_hear_of_the_next_holder_and_of_none),
        CASE(a_follower_goes_to_the_next_leader_of_the_group),
        CASE(a_node_with_room_for_one_poll_finds_a_deadlock),
        ALONE(a_deadlock_outside_a_full_round_is_found_later),
    };

    return cmocka_run_group_tests_name("server/deadlock", tests, NULL, NULL);
}
