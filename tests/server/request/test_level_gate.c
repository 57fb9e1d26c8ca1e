/* tests/server/request/test_level_gate.c - requests that need a higher feature level.
 *
 * No method needs more than LEVEL_MIN at present, so this test makes two of them. */
#include "common/base/step_size.h"
#include "tests/lib/node_peer_fixture.h"
#include "tests/lib/node_peer_fixture_client.h"

uint32_t rpc_request_level(const struct rpc_request *q, const char **out_feature)
{
    if (q->method != RPC_KV_TOUCH && q->method != RPC_LOCK_INFO) {
        return 0;
    }
    *out_feature = "this needs";
    return LEVEL_NEWEST;
}

static void a_client_is_told_the_remedy(void **state)
{
    (void)state;
    fx.map.level = LEVEL_MIN;
    start_led();
    ask("kv.touch [a 5]");
    assert_trace("#1 BAD_REQUEST this needs feature level 20, the cluster has 19; run: "
                 "kvctl cluster upgrade\n");
}

/* The peer has a newer map. */
static void a_forwarded_write_is_retried_and_a_read_is_routed(void **state)
{
    (void)state;
    fx.map.level = LEVEL_MIN;
    start_led();
    receive_forward(0, 100, "kv.touch [@2 5]");
    receive_forward(0, 100, "lock.info [@2]");
    assert_trace("link 1 to 3: REPLY 1 KV_ENOLEADER this node has not learned the "
                 "cluster's feature level yet\n"
                 "link 1 to 3: REPLY 2 KV_ENOTLEADER h1:100\n");
}

static void a_node_without_a_map_cannot_tell(void **state)
{
    (void)state;
    start_without_map();
    ask("kv.touch [a 5]");
    assert_trace("#1 NO_LEADER the cluster has no map yet; waiting: for the first "
                 "cluster map; a majority of the nodes must be up\n");
}

/* A request that needs no level waits for the map instead. */
static void the_first_map_decides_what_a_retry_gets(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX); /* The get leaves in the same turn. */
    fx.map.level = LEVEL_MIN;
    start_without_map();
    ask("kv.touch [a 5]");
    assert_trace("#1 NO_LEADER the cluster has no map yet; waiting: for the first "
                 "cluster map; a majority of the nodes must be up\n");
    ask("kv.get [a {deadline_ms 500}]");
    assert_trace("");
    receive_map(1);
    receive_state(1, 1, 3, 7);
    receive_state(1, 2, 3, 7);
    ask("kv.touch [a 5]");
    assert_trace(
        "info: map epoch=20 nodes=3 groups=3 adopted=yes\n"
        "link 1 to 3: FORWARD 1 flags=0 left=450 kv.get [a {deadline_ms 500}]\n"
        "#3 BAD_REQUEST this needs feature level 20, the cluster has 19; run: kvctl "
        "cluster upgrade\n");
    step_size_set(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLIENT_TEST(a_client_is_told_the_remedy),
        CLIENT_TEST(a_forwarded_write_is_retried_and_a_read_is_routed),
        CLIENT_TEST(a_node_without_a_map_cannot_tell),
        CLIENT_TEST(the_first_map_decides_what_a_retry_gets),
    };

    return cmocka_run_group_tests_name("server/level_gate", tests, NULL, NULL);
}
