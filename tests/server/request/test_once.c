/* tests/server/request/test_once.c - writes that the node numbers or stamps, through
 * every front end, when the group's time differs from the node's. */
#include "server/apply/initial_rev.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"
#include "server/request/request_stats.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

enum way {
    BY_HTTP,
    BY_HTTP_TXN,
    BY_IDEM,
    BY_REDIS,
    WAYS_COUNT
};

/* Increments "k", and checks that it then has the value `want`. */
static void incr(struct net *net, uint32_t node, enum way way, uint32_t want)
{
    struct net_client *c = net_connect(net, node);
    char text[64];
    bool found;

    if (way == BY_REDIS) {
        assert_formatted(ask(net, c, "incr k"), ":%u", want);
    } else if (way == BY_HTTP_TXN) {
        assert_response(web_call(net, c, "kv.txn", "{'then':[['incr','k',1]]}"), 200,
                        "'succeeded':true");
    } else {
        (void)snprintf(text, sizeof text,
                       way == BY_IDEM ? "{'key':'k','idem':'%u'}" : "{'key':'k'}",
                       want);
        assert_response(web_call(net, c, "kv.incr", text), 200, "'value':");
    }
    net_disconnect(net, c);
    assert_int_equal(net_get(net, node, "k", &found, text), 0);
    assert_formatted(text, "%u", want);
}

/* Makes the node believe that the group's time is `time_ms`. */
static void belief_set(struct net *net, uint32_t node, const char *key,
                       uint64_t time_ms)
{
    struct request req = {.group = (group_id)group_of(net, key)};
    struct rpc_error error;

    rpc_error_detail_format((struct rpc_error_detail){RPC_CAUSE_STAMP_OLD, time_ms}, 0,
                            &error);
    assert_false(once_restamp(net->nodes[node].node, &req, error.code,
                              kv_bytes(error.text, error.len)));
}

static void a_refused_stamp_is_corrected_and_the_write_applied_once(void **state)
{
    static const uint64_t beliefs_ms[] = {1, (uint64_t)1 << 50};
    struct net *net = *state;
    uint32_t node = follower_of(net, "k"), value = 0;
    struct node *n = net->nodes[node].node;
    struct group *leader =
        node_group(net->nodes[leader_of(net, "k")].node, (group_id)group_of(net, "k"));
    uint16_t slot = slot_of(kv_bytes_str("k"));

    for (uint32_t i = 0; i < WAYS_COUNT * KV_ARRAY_COUNT(beliefs_ms); i++) {
        belief_set(net, node, "k", beliefs_ms[i % 2]);
        assert_int_equal(once_stamp(n, slot), beliefs_ms[i % 2]);
        incr(net, node, (enum way)(i / 2), ++value);
        assert_in_range(once_stamp(n, slot), group_time_ms(leader) - 1000,
                        group_time_ms(leader) + 1000);
        assert_int_equal(once_in_flight(n), 0);
    }
}

static void a_leader_stamps_with_its_own_time(void **state)
{
    struct net *net = *state;
    uint32_t node = leader_of(net, "k");

    belief_set(net, node, "k", 1);
    for (uint32_t way = 0; way < WAYS_COUNT; way++) {
        incr(net, node, (enum way)way, way + 1);
    }
}

static void the_first_writes_to_a_new_cluster_are_applied_once(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = 6, .replicas = 3});
    struct net_client *clients[24];

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        struct env *env = &net->nodes[id].env;

        /* Initial revisions record the time of the bootstrap only from that day on. */
        net->nodes[id].wall_off_ms =
            (int64_t)(initial_rev_ms(initial_rev_at(0)) - env->ops->wall_ms(env));
        net_isolate(net, id, true);
    }
    net_start_all(net);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        clients[i] = net_connect(net, 1 + i % 3);
        web_post(net, clients[i], "kv.incr",
                 "{'key':'k%u','idem':'i','deadline_ms':20000}", i);
    }
    net_run_ms(net, 2000);
    for (uint32_t id = 1; id <= 3; id++) {
        net_isolate(net, id, false);
    }
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(clients); i++) {
        assert_response(web_hear(net, clients[i]), 200, "'value':1");
    }
    net_free(net);
}

static void writes_that_span_groups_are_restamped(void **state)
{
    struct net *net = *state;
    uint32_t node = follower_of(net, "");
    struct net_client *c = net_connect(net, node);

    belief_set(net, node, "", 1);
    assert_response(web_call(net, c, "kv.delrange", "{'prefix':'k','idem':'1'}"), 200,
                    "'deleted':0");

    /* The coordinator's own stamp expires while it waits for the disks. */
    c = net_connect(net, leader_of(net, "a"));
    web_post(net, c, "kv.txn",
             "{'then':[['incr','a',1],['incr','b',1]],'idem':'2','idem_ttl_ms':1000}");
    net_run_us(net, net->delay_us);
    node_group(net->nodes[c->node].node, (group_id)group_of(net, "a"))
        ->time_state->own.clock.time_ms += 2 * (uint64_t)RETENTION_MS;
    assert_response(web_hear(net, c), 200, "'succeeded':true");
    assert_string_equal(ask(net, net_connect(net, 1), "get b"), "1");
}

static void concurrent_writes_of_one_receipt_get_different_sessions(void **state)
{
    struct net *net = *state;
    struct node *n = net->nodes[1].node;
    struct once_ticket first = {0}, second = {0}, third = {0};
    const struct kv_bytes none = {0};

    for (enum once_scope scope = ONCE_SLOT; scope <= ONCE_GROUP; scope++) {
        uint64_t session;

        assert_true(once_begin(n, scope, 7, &first));
        assert_true(once_begin(n, scope, 7, &second));
        assert_int_not_equal(first.session, second.session);
        session = first.session;
        assert_int_equal(once_end(n, &first, 0, none), ONCE_DONE);
        assert_true(once_begin(n, scope, 7, &third));
        assert_int_equal(third.session, session);
        assert_true(third.seq > second.seq);
        assert_int_equal(once_end(n, &second, KV_EUNKNOWN, none), ONCE_DONE);
        assert_int_equal(once_end(n, &third, KV_EBUSY, none), ONCE_DONE);
    }
}

REDIS_TESTS_MAIN(REDIS_TEST(a_refused_stamp_is_corrected_and_the_write_applied_once),
                 REDIS_TEST(a_leader_stamps_with_its_own_time),
                 cmocka_unit_test(the_first_writes_to_a_new_cluster_are_applied_once),
                 REDIS_TEST(writes_that_span_groups_are_restamped),
                 REDIS_TEST(concurrent_writes_of_one_receipt_get_different_sessions))
