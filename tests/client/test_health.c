/* tests/client/test_health.c - circuit breakers redirect calls but never reject
 * them. */
#include "client/breaker.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"

static struct kv_endpoint node_of(struct cluster *c, uint32_t node)
{
    struct kv_endpoint all[NODES];

    assert_in_range(kv_endpoints(c->rig.client, all, NODES), node, NODES);
    return all[node - 1];
}

static void refuse(struct cluster *c, uint32_t node, int code, uint32_t times)
{
    for (int i = 0; i < 2; i++) {
        fake_server_script(
            c->servers[node - 1],
            (struct fake_step){.method = i == 0 ? RPC_KV_GET : RPC_KV_PUT,
                               .action = FAKE_ERROR,
                               .code = code,
                               .text = "1 ms: no",
                               .times = times});
    }
}

/* The map says that node 1 leads all groups, whatever it answers. */
static void led_by_1(struct cluster *c)
{
    for (uint32_t i = 0; i < GROUPS; i++) {
        c->leaders[i] = 1;
    }
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, c->leaders);
    }
    (void)rig_call(&c->rig, get_request());
    wait_for_map(c, 5);
    wait_for_leaders(c);
}

static void read_until(struct cluster *c, struct kv_request q,
                       enum kv_endpoint_state state)
{
    for (int i = 0; i < 2000 && node_of(c, 1).state != state; i++) {
        assert_int_equal(rig_call(&c->rig, q).error, 0);
    }
    assert_int_equal(node_of(c, 1).state, state);
}

static void a_node_that_cannot_serve_is_left_and_found_again(void **state)
{
    struct cluster *c = *state;
    uint64_t failures;

    assert_int_equal(kv_endpoints(c->rig.client, NULL, 0), 2);
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_UNTRIED);
    led_by_1(c);
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_SERVING);
    assert_true(node_of(c, 1).p50_us > 0);
    refuse(c, 1, KV_ENOLEADER, FAKE_FOREVER);
    read_until(c, get_request(), KV_ENDPOINT_AVOIDED);
    assert_string_equal(node_of(c, 1).why, "NO_LEADER: 1 ms: no");
    /* Probes fail, and no caller notices. */
    failures = node_of(c, 1).failures;
    for (int i = 0; node_of(c, 1).failures == failures; i++) {
        assert_int_equal(rig_call(&c->rig, get_request()).sendings, 1);
        assert_true(i < 2000);
    }
    fake_server_forget_script(c->servers[0]);
    fake_server_script(c->servers[0],
                       (struct fake_step){.method = RPC_KV_GET, .action = FAKE_SILENT});
    read_until(c, get_request(), KV_ENDPOINT_PROBED);
    read_until(c, get_request(), KV_ENDPOINT_SERVING);
    assert_string_equal(node_of(c, 1).why, "");
    wait_for_leaders(c);
}

static void a_write_probes_a_leader(void **state)
{
    struct cluster *c = *state;

    led_by_1(c);
    refuse(c, 1, KV_ENOLEADER, FAKE_FOREVER);
    read_until(c, get_request(), KV_ENDPOINT_AVOIDED);
    fake_server_forget_script(c->servers[0]);
    uv_sleep(BREAKER_REST_MS + 1);
    assert_string_equal(rig_call(&c->rig, put_request()).endpoint, endpoint_of(c, 1));
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_SERVING);
}

/* As while a cluster is being restored. */
static void when_all_are_avoided_calls_go_on(void **state)
{
    static struct probe probes[60];
    struct cluster *c = *state;
    struct kv_request q = put_request();

    led_by_1(c);
    for (uint32_t node = 1; node <= NODES; node++) {
        refuse(c, node, KV_ENOLEADER, FAKE_FOREVER);
    }
    q.deadline_ms = 15000;
    for (int i = 0; i < 60; i++) {
        assert_int_equal(kv_start(c->rig.client, q, probe_on_done, &probes[i]), 0);
    }
    for (uint32_t node = 1; node <= NODES; node++) {
        while (node_of(c, node).failures < 5) {
            assert_int_equal(probes[0].calls, 0);
            (void)uv_run(&c->rig.loop, UV_RUN_ONCE);
        }
    }
    fake_server_forget_script(c->servers[1]);
    rig_run(&c->rig, probes, 60);
    for (int i = 0; i < 60; i++) {
        assert_int_equal(probes[i].error, 0);
    }
}

static void busy_is_no_failure_of_the_node(void **state)
{
    struct cluster *c = *state;

    led_by_1(c);
    refuse(c, 1, KV_EBUSY, 12);
    assert_int_equal(rig_call(&c->rig, put_request()).sendings, 13);
    assert_int_equal(node_of(c, 1).failures, 0);
}

static void a_leader_that_sheds_load_gets_its_writes_again(void **state)
{
    struct cluster *c = *state;

    led_by_1(c);
    refuse(c, 1, KV_ENOLEADER, FAKE_FOREVER);
    read_until(c, get_request(), KV_ENDPOINT_AVOIDED);
    fake_server_forget_script(c->servers[0]);
    refuse(c, 1, KV_EBUSY, 3);
    uv_sleep(BREAKER_REST_MS + 1);
    assert_string_equal(rig_call(&c->rig, put_request()).endpoint, endpoint_of(c, 1));
}

static void stale_reads_do_not_close_the_breaker(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = rig_options(&c->rig);
    struct kv_request stale = get_request();

    options.retries = 0;
    rig_client(&c->rig, &options);
    refuse(c, 1, KV_ENOLEADER, 5);
    for (int i = 0; i < 5; i++) {
        assert_int_equal(rig_call(&c->rig, get_request()).outcome, KV_NOT_DONE);
        assert_int_equal(node_of(c, 1).state,
                         i < 4 ? KV_ENDPOINT_FAILING : KV_ENDPOINT_AVOIDED);
    }
    stale.level = KV_LEVEL_STALE;
    assert_int_equal(rig_call(&c->rig, stale).error, 0);
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_AVOIDED);
    assert_int_equal(rig_call(&c->rig, get_request()).error, 0);
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_SERVING);
    fake_server_stop(c->servers[0]);
    c->servers[0] = NULL;
    (void)rig_call(&c->rig, get_request());
    (void)rig_call(&c->rig, get_request());
    assert_int_equal(node_of(c, 1).state, KV_ENDPOINT_DOWN);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(a_node_that_cannot_serve_is_left_and_found_again),
        WITH_CLUSTER(a_write_probes_a_leader),
        WITH_CLUSTER(when_all_are_avoided_calls_go_on),
        WITH_CLUSTER(busy_is_no_failure_of_the_node),
        WITH_CLUSTER(a_leader_that_sheds_load_gets_its_writes_again),
        WITH_CLUSTER(stale_reads_do_not_close_the_breaker),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/health", tests, NULL, NULL);
}
