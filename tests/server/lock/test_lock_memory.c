/* tests/server/lock/test_lock_memory.c - the limit of a group's leases, on whole
 * nodes.
 * Tier: ci */
#include "common/base/step_size.h"
#include "rpc/waits.h"
#include "server/admin/resources.h"
#include "server/lock/group_lock.h"
#include "server/lock/lock_memory.h"
#include "tests/lib/node_lock_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    MIB = 1024 * 1024,
    MEMORY_BYTES = 16 * MIB,
    GROUPS = 4, /* Of the fixture. */
    HOUR_MS = 3600 * 1000,
    /* Long names and owners fill a share with few locks. */
    LOCK_BYTES = LEASE_FIXED_BYTES + KV_LOCK_NAME_BYTES_MAX + KV_LOCK_OWNER_BYTES_MAX,
    LOCKS_MAX = MEMORY_BYTES / 2 / GROUPS / LOCK_BYTES + 1,
    PIPELINE = 200,
};

struct text {
    char s[KV_LOCK_NAME_BYTES_MAX + 1];
};

/* All these locks are in the group of the key "a". */
static struct text name_of(uint32_t i)
{
    struct text name;

    (void)snprintf(name.s, sizeof name.s, "{a}%0*u", KV_LOCK_NAME_BYTES_MAX - 3, i);
    return name;
}

static struct text owner_of(uint32_t i)
{
    struct text owner;

    (void)snprintf(owner.s, sizeof owner.s, "%0*u", KV_LOCK_OWNER_BYTES_MAX, i);
    return owner;
}

static void memory_set(struct fixture *f, size_t bytes)
{
    for (uint32_t id = 1; id <= f->net->nodes_count; id++) {
        f->net->nodes[id].config.memory_bytes_max = bytes;
        f->net->nodes[id].node->config.memory_bytes_max = bytes;
    }
}

static struct group *leader_of(struct fixture *f, const char *key)
{
    uint32_t group = group_of(f, key);

    return node_group(f->net->nodes[net_leader(f->net, group)].node, group);
}

/* Returns the reply's error. */
static int ask(struct fixture *f, uint32_t lock, uint32_t owner, uint32_t wait_ms)
{
    struct text name = name_of(lock), who = owner_of(owner);
    struct rpc_request q = acquire_of(name.s, who.s, wait_ms);

    q.options.ttl_ms = HOUR_MS;
    q.options.deadline_ms = wait_ms > 0 ? 400 : 4000; /* A waiter keeps its place. */
    return call(f, &q);
}

/* Owner 0 takes the locks [0, count). */
static void hold(struct fixture *f, uint32_t count)
{
    for (uint32_t first = 0; first < count; first += PIPELINE) {
        uint32_t end = KV_MIN(first + PIPELINE, count);

        for (uint32_t i = first; i < end; i++) {
            struct text name = name_of(i), owner = owner_of(0);
            struct rpc_request q = acquire_of(name.s, owner.s, 0);

            q.options.ttl_ms = HOUR_MS;
            (void)net_ask(f->net, f->client, &q);
        }
        for (uint32_t i = first; i < end; i++) {
            struct kv_bytes message;

            assert_true(net_run_until(f->net, net_has_reply, f->client, 4000));
            assert_true(net_take(f->client, &message));
            assert_int_equal(
                rpc_reply_decode(&f->decoder, message, RPC_LOCK_ACQUIRE, &f->reply), 0);
            assert_true(f->reply.acquired);
        }
    }
}

/* Repeats the acquire of a lock that owner 0 holds. */
static uint64_t token_of(struct fixture *f, uint32_t lock)
{
    assert_int_equal(ask(f, lock, 0, 0), 0);
    assert_true(f->reply.acquired);
    return f->reply.lock_token;
}

static void assert_refused(struct fixture *f, int error)
{
    struct kv_bytes text = f->reply.error_detail;

    assert_int_equal(error, KV_EBUSY);
    assert_non_null(memmem(text.data, text.len, "--memory-bytes", 14));
}

static bool warns(struct fixture *f)
{
    struct diag_resource all[DIAG_RESOURCES_MAX];
    uint32_t count = resources_list(leader_of(f, "a")->node, all);

    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(all[i].name, "lock_bytes") == 0) {
            return all[i].left < all[i].warn_left;
        }
    }
    fail();
    return false;
}

static void a_full_group_refuses_new_claims_at_once_and_without_an_entry(void **state)
{
    static const enum rpc_method methods[] = {RPC_LOCK_ACQUIRE, RPC_SEM_ACQUIRE,
                                              RPC_ELECTION_CAMPAIGN};
    struct fixture *f = *state;
    uint64_t proposals, began_us;
    char other[16];

    memory_set(f, MEMORY_BYTES);
    assert_false(warns(f));
    hold(f, LOCKS_MAX);
    assert_true(warns(f));
    proposals = leader_of(f, "a")->stats.proposals;
    began_us = f->net->now_us;
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        struct rpc_request q = acquire_of("{a}new", "o", 3000);

        q.method = methods[i];
        q.permits = q.method == RPC_SEM_ACQUIRE ? 3 : 1;
        q.value = kv_bytes_str(q.method == RPC_ELECTION_CAMPAIGN ? "v" : "");
        assert_refused(f, call(f, &q));
    }
    assert_refused(f, ask(f, 0, 1, 3000)); /* A further waiter. */
    assert_true(f->net->now_us < began_us + 20 * 1000);
    assert_int_equal(leader_of(f, "a")->stats.proposals, proposals);

    key_near(f, "a", false, other);
    assert_true(acquire(f, other, "o") > 0);
    assert_int_equal(net_put(f->net, 1, "a", "v"), 0);
}

static void a_full_group_serves_its_holders_and_waiters(void **state)
{
    struct fixture *f = *state;
    uint64_t token;

    memory_set(f, MEMORY_BYTES);
    hold(f, LOCKS_MAX - 1);
    assert_int_equal(ask(f, 0, 1, HOUR_MS), 0);
    assert_refused(f, ask(f, LOCKS_MAX, 0, 0));

    token = token_of(f, 0);
    assert_int_equal(keepalive(f, name_of(0).s, token), 0);
    assert_int_equal(ask(f, 0, 1, HOUR_MS), 0);
    assert_int_equal(f->reply.place, 1);
    assert_int_equal(ask(f, 0, 2, 0), 0); /* It would not wait. */
    assert_false(f->reply.acquired);

    assert_true(release(f, name_of(0).s, token));
    assert_int_equal(ask(f, 0, 1, 0), 0);
    assert_true(f->reply.acquired);

    /* The release has made room for one lock, and so does the expiry of that one. */
    assert_true(acquire(f, name_of(LOCKS_MAX).s, owner_of(0).s) > 0);
    assert_refused(f, ask(f, LOCKS_MAX + 1, 0, 0));
    net_run_ms(f->net, 2 * TTL_MS);
    assert_int_equal(ask(f, LOCKS_MAX + 1, 0, 0), 0);
    assert_true(f->reply.acquired);
}

static void assert_serves_above_the_limit(struct fixture *f, uint32_t count)
{
    uint64_t token = token_of(f, count - 1);

    assert_int_equal(keepalive(f, name_of(count - 1).s, token), 0);
    assert_true(release(f, name_of(count - 1).s, token));
    assert_refused(f, ask(f, count, 0, 0));
    net_run_ms(f->net, 500);
    assert_int_equal(leader_of(f, "a")->lock_state->leases.count, count - 1);
}

static void locks_above_the_limit_survive_a_restart_a_failover_and_a_move(void **state)
{
    struct fixture *f = *state;
    uint32_t count = 2 * LOCKS_MAX, group = group_of(f, "a"), leader;
    char others[16] = "";

    step_size_set(UINT32_MAX); /* A new leader loads its leases in time. */
    hold(f, count);
    memory_set(f, MEMORY_BYTES);
    for (uint32_t id = 1; id <= 3; id++) {
        net_kill(f->net, id);
    }
    net_start_ready(f->net);
    f->client = net_connect(f->net, 1);
    assert_serves_above_the_limit(f, count--);

    leader = net_leader(f->net, group);
    net_kill(f->net, leader);
    assert_true(net_run_until(f->net, net_is_ready, NULL, 20000));
    f->client = net_connect(f->net, leader % 3 + 1);
    assert_serves_above_the_limit(f, count--);

    assert_int_equal(net_start(f->net, leader), 0);
    for (uint32_t id = 1; id <= GROUPS; id++) {
        if (id != group) {
            size_t len = strlen(others);

            (void)snprintf(others + len, sizeof others - len, "%s%u",
                           len > 0 ? "," : "", id);
        }
    }
    reshard_to(f->net, others);
    assert_int_not_equal(group_of(f, "a"), group);
    assert_serves_above_the_limit(f, count);
    step_size_set(0);
}

static bool is_scanning(struct net *net, void *ctx)
{
    const struct group *g = ctx;

    (void)net;
    return g->lock_state->is_scanning && g->lock_state->scan_len > 0;
}

static void a_new_leader_counts_its_leases_before_it_adds_one(void **state)
{
    struct fixture *f = *state;

    memory_set(f, MEMORY_BYTES);
    hold(f, LOCKS_MAX);
    net_kill(f->net, 1);
    assert_int_equal(net_start(f->net, 1), 0);
    assert_true(net_run_until(f->net, is_scanning,
                              node_group(f->net->nodes[1].node, group_of(f, "a")),
                              20000));
    assert_false(lock_memory_is_full(leader_of(f, "a")));
    f->client = net_connect(f->net, 1);
    assert_refused(f, ask(f, LOCKS_MAX, 0, 0));
}

/* Sends acquires of `count` owners that keep their places. */
static void queue_fill(struct fixture *f, const char *lock, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct text owner = owner_of(i);
        struct rpc_request q = acquire_of(lock, owner.s, HOUR_MS);

        q.options.ttl_ms = HOUR_MS;
        q.options.deadline_ms = 10;
        (void)call(f, &q);
    }
    info(f, lock);
}

static void a_small_share_allows_one_longest_queue_on_each_node(void **state)
{
    struct fixture *f = *state;
    char other[16], lock[KV_LOCK_NAME_BYTES_MAX + 1];
    size_t bytes;

    memory_set(f, (size_t)2 * GROUPS * 16 * 1024); /* The share among 512 groups. */
    queue_fill(f, name_of(0).s, KV_LOCK_CLAIMS_MAX);
    assert_int_equal(f->reply.waiting, KV_LOCK_CLAIMS_MAX - 1);

    key_near(f, "a", false, other);
    (void)snprintf(lock, sizeof lock, "{%s}%0200d", other, 0);
    queue_fill(f, lock, KV_LOCK_CLAIMS_MAX);
    bytes =
        lock_memory_bytes(leader_of(f, "a")) + lock_memory_bytes(leader_of(f, other));
    assert_in_range(bytes - (size_t)2 * 16 * 1024, LOCK_MEMORY_SPARE_BYTES,
                    LOCK_MEMORY_SPARE_BYTES + LOCK_BYTES);
}

/* Owner 1 waits for lock 0 while it holds another, until its request's deadline. */
static void wait_under(struct fixture *f)
{
    struct text name = name_of(0), owner = owner_of(1);
    struct rpc_request q = acquire_of(name.s, owner.s, HOUR_MS);
    uint8_t under[RPC_UNDER_BYTES_MAX];
    uint8_t *end = rpc_under_put(under, &(struct rpc_under){kv_bytes_str("outer"), 7});

    q.options.ttl_ms = HOUR_MS;
    q.options.under = kv_bytes(under, (size_t)(end - under));
    q.options.has |= RPC_OPT_BIT(RPC_OPT_under);
    assert_int_equal(call(f, &q), 0);
    assert_int_equal(f->reply.place, 1);
}

static void enclosing_locks_count_and_are_not_kept_at_the_limit(void **state)
{
    struct fixture *f = *state;

    memory_set(f, MEMORY_BYTES);
    hold(f, 1);
    wait_under(f);
    assert_int_equal(lock_memory_bytes(leader_of(f, "a")),
                     2 * LOCK_BYTES + RPC_UNDER_HEAD_BYTES + strlen("outer"));
    hold(f, LOCKS_MAX - 1);
    wait_under(f);
    assert_int_equal(lock_memory_bytes(leader_of(f, "a")), LOCKS_MAX * LOCK_BYTES);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(a_full_group_refuses_new_claims_at_once_and_without_an_entry),
        ALONE(a_full_group_serves_its_holders_and_waiters),
        CASE(locks_above_the_limit_survive_a_restart_a_failover_and_a_move),
        ALONE(a_new_leader_counts_its_leases_before_it_adds_one),
        ALONE(a_small_share_allows_one_longest_queue_on_each_node),
        ALONE(enclosing_locks_count_and_are_not_kept_at_the_limit),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
