/* tests/server/lock/test_apply_binding.c - leased keys on three nodes. */
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_fixture_txn.h"

enum {
    LEASE_MS = KV_LOCK_TTL_MS_DEFAULT,
};

/* A put that is bound to the lock B. */
static struct rpc_request leased(const char *name, uint64_t token)
{
    struct rpc_request q = on(RPC_KV_PUT, name, "v");

    OPTION(q, lease, ((struct rpc_under){kv_bytes_str(key("B")), token}));
    return q;
}

static struct rpc_request on_lock(enum rpc_method method, uint64_t token)
{
    struct rpc_request q = on(method, "B", "");

    q.token = token;
    q.permits = 1;
    if (method == RPC_LOCK_ACQUIRE) {
        OPTION(q, owner, kv_bytes_str("successor"));
        OPTION(q, wait_ms, 2 * LEASE_MS);
    }
    return q;
}

static struct rpc_request txn_with(const char *text, uint64_t token)
{
    char line[200];

    (void)snprintf(line, sizeof line, "%s lease %llu", text, (unsigned long long)token);
    return txn(line);
}

#define assert_runs(q, want) assert_string_equal(run(3, q), want)

static void a_key_lives_exactly_as_long_as_its_lease(void **state)
{
    uint64_t token = lock_take("B");

    assert_runs(leased("B2", token), "ok");
    for (int i = 0; i < 4; i++) {
        net_run_ms(*state, LEASE_MS / 2);
        assert_runs(on_lock(RPC_LOCK_KEEPALIVE, token), "ok");
    }
    net_run_ms(*state, LEASE_MS - 100);
    assert_get(1, "B2", "v");
    assert_true(last.reply.leased);
    assert_int_equal(last.reply.ttl_ms, LEASE_MS);
    net_run_ms(*state, 500);
    assert_get(1, "B2", "-");
    assert_has(run(3, leased("B2", token)), "FENCED");
    assert_has(run(3, txn_with("del A1 put B2 v", token)), "FENCED");
    assert_has(run(3, txn_with("del B1 put B2 v", token)), "FENCED");
    assert_txn(3, "get A1 get B1 get B2", "then 100 50 -");
}

static void a_key_needs_the_tag_of_its_lock_and_no_ttl(void **state)
{
    struct rpc_request q = leased("B2", lock_take("B"));

    (void)state;
    assert_has(run(3, leased("A2", q.options.lease.token)),
               "CROSS_SLOT kv.put: a leased");
    OPTION(q, ttl_ms, 1000);
    assert_has(run(3, q), "options lease and ttl_ms are mutually exclusive");
    assert_txn(3, "get A2 get B2", "then - -");
}

static void a_later_write_unbinds_a_key_unless_it_keeps_the_ttl(void **state)
{
    static const char *const names[] = {"B2", "B3", "B4", "B5", "B6", "B7", "B8"};
    struct net *net = *state;
    struct net_client *redis = net_connect(net, 1);
    struct rpc_request kept = on(RPC_KV_CAS, "B6", "");
    uint64_t token = lock_take("B");

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_runs(leased(names[i], token), "ok");
    }
    assert_runs(on(RPC_KV_PUT, "B2", "w"), "ok");
    assert_runs(on(RPC_KV_TOUCH, "B3", ""), "ok");
    say(net, redis, "PERSIST %s\nEXPIRE %s 3600\nAPPEND %s +\nSET %s w KEEPTTL\n",
        key("B4"), key("B5"), key("B7"), key("B8"));
    assert_string_equal(hear(net, redis, 4), ":1 :1 :2 +OK");
    kept.has_expected = kept.has_replacement = true;
    kept.expected = kv_bytes_str("v");
    kept.replacement = kv_bytes_str("w");
    assert_runs(kept, "ok");
    assert_txn(3, "get B6 get B7 get B8", "then w v+ w");
    assert_runs(on_lock(RPC_LOCK_RELEASE, token), "ok");
    assert_txn(3, "get B2 get B3 get B4 get B5 get B6 get B7 get B8",
               "then w v v v - - -");
}

static void a_lease_has_a_limited_number_of_keys(void **state)
{
    uint64_t token = lock_take("B");
    char name[16];

    (void)state;
    for (int i = 0; i < KV_LEASE_KEYS_MAX; i++) {
        (void)snprintf(name, sizeof name, "Bk%d", i);
        assert_runs(leased(name, token), "ok");
    }
    assert_has(run(3, leased("Bmore", token)), "TOO_LARGE");
    assert_has(run(3, txn_with("del A1 put Bmore v", token)), "TOO_LARGE");
    assert_runs(leased("Bk7", token), "ok");
    assert_runs(on(RPC_KV_DEL, "Bk7", ""), "ok");
    assert_runs(leased("Bmore", token), "ok");
    assert_runs(on_lock(RPC_LOCK_RELEASE, token), "ok");
    assert_runs(on(RPC_KV_COUNT, "Bk", "Bz"), "[0]");
    assert_get(3, "A1", "100");
}

static void the_end_of_a_lease_waits_for_a_prepared_put(void **state)
{
    uint64_t token = lock_take("B");
    struct net_client *writer = stop_at(hold_ends, txn_with("del A1 put B2 v", token));
    struct net_client *successor = begin(3, on_lock(RPC_LOCK_ACQUIRE, 0));
    struct net_client *release = begin(3, on_lock(RPC_LOCK_RELEASE, token));

    assert_waits(release, 20);
    assert_waits(successor, 1);
    (void)lock_take("Bother"); /* Other locks are not delayed. */
    net_release(*state);
    assert_ends(release, "ok");
    assert_true(last.reply.released);
    assert_get(3, "B2", "-");
    assert_ends(successor, "ok");
    assert_true(last.reply.acquired);
    assert_ends(writer, "then ok ok");
}

static bool has_two_parts(struct net *net, void *ctx)
{
    (void)net;
    return ((struct group *)ctx)->apply.locks.count == 2;
}

static void a_put_that_is_prepared_after_the_release_delays_no_reply(void **state)
{
    uint64_t token = lock_take("B");
    struct net_client *writer = stop_at(hold_ends, txn_with("del A1 put B2 v", token));
    struct net_client *release = begin(3, on_lock(RPC_LOCK_RELEASE, token)), *late;

    assert_waits(release, 20);
    late = begin(1, txn_with("del A2 put B3 v", token));
    assert_true(net_run_until(*state, has_two_parts, replica(2, "B"), 20));
    net_release(*state);
    the_net->hold = hold_ends;
    assert_true(net_run_until(*state, is_answered, release, 50));
    assert_ends(release, "ok");
    assert_int_equal(replica(2, "B")->apply.locks.count, 1);
    net_release(*state);
    assert_has(end(late), "FENCED");
    assert_ends(writer, "then ok ok");
}

static void a_release_that_waits_for_its_keys_times_out(void **state)
{
    uint64_t token = lock_take("B");
    struct net_client *writer = stop_at(hold_ends, txn_with("del A1 put B2 v", token));

    assert_has(run(2, within(20, on_lock(RPC_LOCK_RELEASE, token))), "not deleted yet");
    net_release(*state);
    assert_ends(writer, "then ok ok");
}

static void a_key_survives_a_restart_of_all_nodes_with_its_lease(void **state)
{
    struct net *net = *state;
    uint64_t token = lock_take("B");

    assert_runs(leased("B2", token), "ok");
    for (uint32_t id = 1; id <= NODES; id++) {
        net_kill(net, id);
    }
    net_run_ms(net, 3 * LEASE_MS);
    for (uint32_t id = 1; id <= NODES; id++) {
        assert_int_equal(net_start(net, id), 0);
    }
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    assert_runs(on_lock(RPC_LOCK_KEEPALIVE, token), "ok");
    assert_get(3, "B2", "v");
    assert_runs(on_lock(RPC_LOCK_RELEASE, token), "ok");
    assert_get(3, "B2", "-");
}

static void binding_needs_the_delete_and_lock_permissions(void **state)
{
    static const char *const rows[][2] = {
        {"wl", "DENIED"}, {"wd", "DENIED"}, {"wdl", "FENCED"}};
    struct net *net = *state;
    char permissions[100], user[8];

    tags_find(net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        (void)snprintf(permissions, sizeof permissions, "%s:%s", rows[i][0], key("B"));
        (void)snprintf(user, sizeof user, "u%zu", i);
        user_put(net, user, permissions);
        assert_has(end(begin_on(connect_as(net, 3, user), leased("B2", 1))),
                   rows[i][1]);
        assert_has(end(begin_on(connect_as(net, 3, user), txn_with("put B2 v", 1))),
                   rows[i][1]);
    }
}

REDIS_TESTS_MAIN(CROSS_TEST(a_key_lives_exactly_as_long_as_its_lease),
                 CROSS_TEST(a_key_needs_the_tag_of_its_lock_and_no_ttl),
                 CROSS_TEST(a_later_write_unbinds_a_key_unless_it_keeps_the_ttl),
                 CROSS_TEST(a_lease_has_a_limited_number_of_keys),
                 CROSS_TEST(the_end_of_a_lease_waits_for_a_prepared_put),
                 CROSS_TEST(a_put_that_is_prepared_after_the_release_delays_no_reply),
                 CROSS_TEST(a_release_that_waits_for_its_keys_times_out),
                 CROSS_TEST(a_key_survives_a_restart_of_all_nodes_with_its_lease),
                 AUTH_TEST(binding_needs_the_delete_and_lock_permissions))
