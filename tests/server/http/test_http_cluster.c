/* tests/server/http/test_http_cluster.c - hello, the field `cluster`, and the slots in
 * the refusal of a stamp. */
#include "common/util/encoding.h"
#include "server/group/group.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

static void a_request_for_another_cluster_has_no_effect(void **state)
{
    static const char *const rows[][2] = {
        {"kv.get", "'key':'k'"},
        {"kv.watch", "'key':'k','wait_ms':0"},
        {"kv.put", "'key':'k','value':'v','if_rev':0"},
        {"kv.txn", "'then':[['incr','a',1],['incr','b',1]]"},
        {"lock.acquire", "'name':'l','owner':'a'"},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));
    char own[17];

    (void)snprintf(own, sizeof own, "%s",
                   web_field(web_call(net, c, "hello", ""), "cluster"));
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        web_post(net, c, rows[i][0], "{%s,'cluster':'0123456789abcdef'}", rows[i][1]);
        assert_response(web_hear(net, c), 421, own);
    }
    assert_response(web_ask(net, c, "PUT /v1/kv/k?cluster=0123456789abcdef", "", "v"),
                    421, "'outcome':'not_done'}");
    assert_response(web_call(net, c, "kv.count", "{}"), 200, "'count':0");
    assert_response(web_call(net, c, "lock.info", "{'name':'l'}"), 200, "'holders':[]");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        web_post(net, c, rows[i][0], "{%s,'cluster':'%s'}", rows[i][1], own);
        assert_response(web_hear(net, c), 200, "");
    }
}

static void hello_has_a_token_and_the_stamps_that_groups_accept(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct group_stats stats;

    group_stats_get(node_group(net->nodes[1].node, 1), &stats);
    assert_true(stats.created_ms > 0);
    assert_formatted(web_field(web_call(net, c, "hello", "{}"), "stamp_min"), "%llu",
                     (unsigned long long)stats.created_ms);
    web_post(net, c, "kv.get", "{'key':'k','level':'session','token':'%s'}",
             web_field(web_call(net, c, "hello", "{}"), "token"));
    assert_response(web_hear(net, c), 200, "'found':false");
    web_post(net, c, "kv.delrange", "{'prefix':'p','idem':'a','stamp':%s}",
             web_field(web_call(net, c, "hello", "{}"), "time"));
    assert_response(web_hear(net, c), 200, "'more':false");
}

static void hello_offers_options_that_the_node_takes(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_response(web_call(net, c, "hello", "{}"), 200,
                    "'fail_fast':true,'ack_all':true");
    net_isolate(net, 1, true);
    net_run_ms(net, 2000);
    assert_response(
        web_call(net, c, "kv.put", "{'key':'k','value':'v','fail_fast':true}"), 503,
        "'outcome':'not_done','cut_off_ms':");
}

static void a_refused_stamp_names_the_slots_of_its_group(void **state)
{
    static const char *const writes[][2] = {
        {"kv.incr", "'key':'k'"},
        {"kv.txn", "'then':[['incr','k',1],['incr','a',1],['incr','b',1]]"},
    };
    struct net *net = *state;
    const struct map *map = &net->nodes[1].node->map;

    for (uint32_t i = 0; i < NODES * KV_ARRAY_COUNT(writes); i++) {
        struct net_client *c = net_connect(net, 1 + i % NODES);
        const char *response, *slots;

        web_post(net, c, writes[i / NODES][0], "{%s,'idem':'a','stamp':1}",
                 writes[i / NODES][1]);
        response = web_hear(net, c);
        assert_response(response, 422, "'slots':'");
        slots = strstr(response, "'slots':'") + strlen("'slots':'");
        assert_int_equal(strcspn(slots, "'"), KV_SLOTS / 4);
        for (size_t slot = 0; slot < KV_SLOTS; slot++) {
            int byte = encoding_hex_byte((const uint8_t *)slots + slot / 8 * 2);

            assert_int_equal(byte >> slot % 8 & 1,
                             map->slots[slot] == group_of(net, "k"));
        }
    }
}

REDIS_TESTS_MAIN(REDIS_TEST(a_request_for_another_cluster_has_no_effect),
                 REDIS_TEST(hello_has_a_token_and_the_stamps_that_groups_accept),
                 REDIS_TEST(hello_offers_options_that_the_node_takes),
                 REDIS_TEST(a_refused_stamp_names_the_slots_of_its_group))
