/* tests/server/group/test_group_local.c - levels session and stale, by any replica. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/token.h"
#include "server/cluster/bootstrap.h"
#include "server/node_parts.h"
#include "tests/lib/node_net.h"

static void option(struct rpc_request *q, enum rpc_option option)
{
    q->options.has |= RPC_OPT_BIT(option);
}

static struct rpc_request get_of(const char *key, enum rpc_level level)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str(key);
    q.options.level = level;
    option(&q, RPC_OPT_level);
    return q;
}

static void set_deadline(struct rpc_request *q, uint32_t ms)
{
    q->options.deadline_ms = ms;
    option(q, RPC_OPT_deadline_ms);
}

static void set_token(struct rpc_request *q, const struct net_answer *from)
{
    q->options.token = kv_bytes(from->token, from->token_len);
    option(q, RPC_OPT_token);
}

static void put(struct net *net, uint32_t node, const char *key, const char *value,
                const struct net_answer *seen, struct net_answer *out)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str(value);
    set_token(&q, seen);
    (void)net_call_once(net, node, &q, out);
    assert_int_equal(out->error, 0);
}

/* A node that follows in group 1. */
static uint32_t follower(struct net *net)
{
    return net_leader(net, 1) == 1 ? 2 : 1;
}

static void a_stale_read_says_how_old_it_may_be(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_STALE);
    struct net_answer nothing = {0}, a;
    uint32_t node = follower(net);

    (void)state;
    put(net, node, "k", "1", &nothing, &a);
    net_run_ms(net, 500);
    for (uint32_t id = 1; id <= 3; id++) {
        (void)net_call_once(net, id, &q, &a);
        assert_string_equal(a.value, "1");
        assert_int_equal(a.at.node, id);
        assert_int_equal(a.at.level, RPC_STALE);
        assert_true(a.at.age_ms <= 160); /* Two heartbeats, and the way. */
    }
    net_isolate(net, node, true);
    net_run_ms(net, 3000);
    put(net, net_leader(net, 1), "k", "2", &nothing, &a);
    (void)net_call_once(net, node, &q, &a);
    assert_string_equal(a.value, "1");
    assert_true(a.at.age_ms >= 3000 && a.at.age_ms < 3300);
    net_free(net);
}

/* A replica that is too old asks the leader; without one there is no answer. */
static void a_bound_on_age_is_kept(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_STALE);
    struct net_answer nothing = {0}, a;
    uint32_t node = follower(net);

    (void)state;
    put(net, node, "k", "1", &nothing, &a);
    net_run_ms(net, 500);
    q.options.max_age_ms = 1000;
    option(&q, RPC_OPT_max_age_ms);
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.at.level, RPC_STALE);
    net_isolate(net, node, true);
    net_run_ms(net, 2000);
    set_deadline(&q, 500);
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.error, KV_ENOLEADER);
    net_isolate(net, node, false);
    net_run_ms(net, 3000);
    q.options.max_age_ms = 0;
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.error, 0);
    assert_int_equal(a.at.level, RPC_LINEARIZABLE); /* It went the leader's way. */
    net_free(net);
}

/* A session read is a local one, too: it says its age, and keeps a bound. */
static void a_session_read_says_its_age_as_well(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_SESSION);
    struct net_answer nothing = {0}, a;
    uint32_t node = follower(net);

    (void)state;
    put(net, node, "k", "1", &nothing, &a);
    net_run_ms(net, 500);
    net_isolate(net, node, true);
    net_run_ms(net, 3000);
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.at.level, RPC_SESSION);
    assert_true(a.at.age_ms >= 3000 && a.at.age_ms < 3300);
    q.options.max_age_ms = 1000;
    option(&q, RPC_OPT_max_age_ms);
    set_deadline(&q, 500);
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.error, KV_ENOLEADER); /* The leader's way, and there is none. */
    net_free(net);
}

/* hello says what all reads of the connection get that name no level. */
static void a_connection_has_a_level_of_its_own(void **state)
{
    struct net *net = net_ready(5, 1);
    struct net_client *c;
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;

    (void)state;
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_run_ms(net, 500);
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (uint32_t node = 1; node <= 5; node++) { /* Two of them have no replica. */
        c = net_connect(net, node);
        rpc_request_init(&q, RPC_HELLO, 0);
        q.options.level = RPC_STALE;
        q.options.max_age_ms = 5000;
        option(&q, RPC_OPT_level);
        option(&q, RPC_OPT_max_age_ms);
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.error, 0);

        rpc_request_init(&q, RPC_KV_GET, 0);
        q.key = kv_bytes_str("k");
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.at.level, RPC_STALE);
        assert_true(kv_bytes_equal(r.value, kv_bytes_str("v")));

        option(&q, RPC_OPT_level); /* What the read itself says counts more. */
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.at.level, RPC_LINEARIZABLE);

        rpc_request_init(&q, RPC_HELLO, 0); /* Quorum: not for ranges. */
        q.options.level = RPC_QUORUM;
        option(&q, RPC_OPT_level);
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        rpc_request_init(&q, RPC_KV_RANGE, 0);
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.error, 0);
        assert_int_equal(r.at.level, RPC_LINEARIZABLE);
        rpc_request_init(&q, RPC_KV_GET, 0);
        q.key = kv_bytes_str("k");
        assert_int_equal(net_call(net, c, &q, &d, &r), 0);
        assert_int_equal(r.at.level, RPC_QUORUM);
        net_disconnect(net, c);
    }
    rpc_decoder_close(&d);
    net_free(net);
}

static void r_is_for_quorum_reads_only(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_STALE);
    struct net_answer a;

    (void)state;
    q.options.r = 2;
    option(&q, RPC_OPT_r);
    (void)net_call_once(net, 1, &q, &a);
    assert_int_equal(a.error, KV_EBADREQUEST);
    assert_string_equal(a.text,
                        "BAD_REQUEST option r requires consistency level quorum");
    net_free(net);
}

static void a_token_makes_a_replica_wait(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_SESSION);
    struct net_answer nothing = {0}, seen, a;
    uint32_t node = follower(net);

    (void)state;
    put(net, node, "k", "1", &nothing, &seen);
    assert_true(seen.token_len > 0 && seen.token_len <= 17);
    net_run_ms(net, 100); /* A heartbeat announces the commit. */
    net_isolate(net, node, true);
    put(net, net_leader(net, 1), "k", "2", &seen, &seen);
    assert_true(seen.token_len <= 17); /* The same group: no longer. */
    set_deadline(&q, 700);
    (void)net_call_once(net, node, &q, &a); /* Without a token it has seen nothing. */
    assert_string_equal(a.value, "1");
    assert_int_equal(a.at.level, RPC_SESSION);
    assert_int_equal(a.at.node, node);
    assert_true(a.token_len > 0); /* And now it has. */
    set_token(&q, &seen);
    (void)net_call_once(net, node, &q, &a);
    assert_int_equal(a.error, KV_ETIMEOUT);
    assert_non_null(strstr(a.text, "has applied revision"));
    net_isolate(net, node, false);
    set_deadline(&q, 10000);
    (void)net_call_once(net, node, &q, &a); /* Waits until it has caught up. */
    assert_string_equal(a.value, "2");
    assert_int_equal(a.at.node, node);
    net_free(net);
}

/* As after the cluster's data were deleted: nobody waits for what never comes. */
static void a_token_of_what_never_was_is_refused(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_SESSION);
    struct net_answer nothing = {0}, seen, a;
    uint64_t begun_us;
    char text[96];

    (void)state;
    put(net, 1, "k", "1", &nothing, &seen);
    seen.token_len = token_make(bootstrap_cluster(net->nodes[1].node), 1,
                                seen.at.rev + 4000, seen.token);
    snprintf(text, sizeof text, "token names revision %llu, which does not exist",
             (unsigned long long)seen.at.rev + 4000);
    set_token(&q, &seen);
    set_deadline(&q, 5000);
    for (uint32_t node = 1; node <= 3; node++) {
        begun_us = net->now_us;
        (void)net_call_once(net, node, &q, &a);
        assert_int_equal(a.error, KV_EBADREQUEST);
        assert_non_null(strstr(a.text, text));
        assert_true(net->now_us - begun_us < 1500 * 1000);
    }
    net_free(net);
}

static void a_token_that_was_changed_is_refused(void **state)
{
    struct net *net = net_ready(3, 1);
    struct rpc_request q = get_of("k", RPC_SESSION);
    struct net_answer nothing = {0}, seen, a;

    (void)state;
    put(net, 1, "k", "1", &nothing, &seen);
    seen.token[seen.token_len - 1] ^= 1;
    set_token(&q, &seen);
    (void)net_call_once(net, 1, &q, &a);
    assert_int_equal(a.error, KV_EBADREQUEST);
    assert_string_equal(
        a.text, "BAD_REQUEST option token belongs to another cluster or is corrupted");
    net_free(net);
}

/* A node without a replica of the group asks one that has it. */
static void a_node_without_a_replica_asks_another(void **state)
{
    struct net *net = net_ready(5, 8);
    struct net_answer nothing = {0}, a;
    uint32_t asked = 0;

    (void)state;
    for (uint32_t i = 0; i < 8; i++) {
        char key[16];
        struct rpc_request q;

        snprintf(key, sizeof key, "key%u", i);
        put(net, 1, key, "v", &nothing, &a);
        net_run_ms(net, 300);
        for (uint32_t node = 1; node <= 5; node++) {
            q = get_of(key, i % 2 == 0 ? RPC_STALE : RPC_SESSION);
            (void)net_call_once(net, node, &q, &a);
            assert_int_equal(a.error, 0);
            assert_string_equal(a.value, "v");
            assert_int_equal(a.at.level, i % 2 == 0 ? RPC_STALE : RPC_SESSION);
            asked += a.at.node != node;
            assert_true((a.at.node == node) ==
                        (node_group(net->nodes[node].node, a.at.group) != NULL));
        }
    }
    assert_true(asked > 0);
    net_free(net);
}

static void a_range_gathers_a_token_of_all_groups(void **state)
{
    struct net *net = net_ready(3, 4);
    struct net_answer nothing = {0}, seen = {0}, a;
    struct rpc_request q;

    (void)state;
    put(net, 1, "a", "1", &nothing, &seen);
    net_run_ms(net, 300);
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.options.level = RPC_SESSION;
    option(&q, RPC_OPT_level);
    set_token(&q, &seen);
    (void)net_call_once(net, 2, &q, &a);
    assert_int_equal(a.error, 0);
    assert_int_equal(a.ats_count, 4);
    for (uint32_t g = 1; g <= 4; g++) {
        assert_true(token_rev(kv_bytes(a.token, a.token_len), g) > 0);
    }
    assert_true(a.token_len <= 9 + 4 * 8);
    assert_int_equal(a.at.node, 2);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stale_read_says_how_old_it_may_be),
        cmocka_unit_test(a_bound_on_age_is_kept),
        cmocka_unit_test(a_session_read_says_its_age_as_well),
        cmocka_unit_test(a_connection_has_a_level_of_its_own),
        cmocka_unit_test(r_is_for_quorum_reads_only),
        cmocka_unit_test(a_token_makes_a_replica_wait),
        cmocka_unit_test(a_token_that_was_changed_is_refused),
        cmocka_unit_test(a_token_of_what_never_was_is_refused),
        cmocka_unit_test(a_node_without_a_replica_asks_another),
        cmocka_unit_test(a_range_gathers_a_token_of_all_groups),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/group_local", tests, NULL, NULL);
}
