/* tests/client/test_hedge.c - a slow read is sent to a second node. */
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"

static uint32_t asked(struct cluster *c, uint32_t node, enum rpc_method method)
{
    return fake_server_requests(c->servers[node - 1], method);
}

static void script(struct cluster *c, uint32_t node, enum fake_action action)
{
    fake_server_script(c->servers[node - 1], (struct fake_step){.action = action,
                                                                .ms = 300,
                                                                .code = KV_EBADREQUEST,
                                                                .text = "no"});
}

/* A client of nodes 1 and 2 that asks node 1, and has earned hedges. */
static void begin(struct cluster *c, uint32_t hedge_ms, int reads)
{
    struct kv_options options = rig_options(&c->rig);

    options.endpoints = c->endpoints;
    options.deadline_ms = 60000;
    options.hedge_ms = hedge_ms;
    rig_client(&c->rig, &options);
    script(c, 1, FAKE_DROP);
    assert_string_equal(rig_call(&c->rig, get_request()).endpoint, endpoint_of(c, 2));
    script(c, 2, FAKE_DROP);
    assert_string_equal(rig_call(&c->rig, get_request()).endpoint, endpoint_of(c, 1));
    script(c, 1, FAKE_OK_LATE); /* Its hedge is not paid for, but connects. */
    assert_int_equal(rig_call(&c->rig, get_request()).sendings, 1);
    for (int i = 0; i < reads; i++) {
        assert_int_equal(rig_call(&c->rig, get_request()).error, 0);
    }
}

static void the_first_answer_counts(void **state)
{
    struct cluster *c = *state;
    struct kv_request range = kv_range(kv_str("a"), kv_str("c"));
    struct probe p;

    begin(c, 150, 60);
    fake_server_put(c->servers[1], "k", "second");
    fake_server_put(c->servers[1], "a", "");
    fake_server_put(c->servers[1], "b", "");
    script(c, 1, FAKE_SILENT);
    p = rig_call(&c->rig, get_request());
    assert_string_equal(p.value, "second");
    assert_string_equal(p.endpoint, endpoint_of(c, 2));
    assert_int_equal(p.sendings, 2);
    script(c, 1, FAKE_SILENT);
    assert_int_equal(rig_call(&c->rig, range).items_count, 2);
    script(c, 1, FAKE_SILENT);
    range.limit = 1;
    assert_int_equal(rig_call(&c->rig, range).items_count, 1);
}

static void failed_or_late_hedge_is_harmless(void **state)
{
    struct cluster *c = *state;

    begin(c, 150, 40);
    for (int i = 0; i < 2; i++) {
        struct probe p;

        script(c, 1, FAKE_OK_LATE);
        script(c, 2, i == 0 ? FAKE_ERROR : FAKE_SILENT);
        p = rig_call(&c->rig, get_request());
        assert_int_equal(p.error, 0);
        assert_string_equal(p.endpoint, endpoint_of(c, 1));
    }
}

static void writes_are_never_hedged(void **state)
{
    struct cluster *c = *state;

    begin(c, 150, 20);
    script(c, 1, FAKE_OK_LATE);
    assert_int_equal(rig_call(&c->rig, put_request()).sendings, 1);
    assert_int_equal(asked(c, 2, RPC_KV_PUT), 0);
}

static void the_client_may_be_freed_by_a_hedges_answer(void **state)
{
    struct cluster *c = *state;
    struct probe p = {0};

    begin(c, 150, 60);
    script(c, 1, FAKE_SILENT);
    p.free_it = c->rig.client;
    assert_int_equal(kv_start(c->rig.client, get_request(), probe_on_done, &p), 0);
    c->rig.client = NULL;
    rig_run(&c->rig, &p, 1);
    assert_int_equal(p.error, 0);
}

static void auto_learns_the_hedge_delay(void **state)
{
    struct cluster *c = *state;

    begin(c, KV_HEDGE_AUTO, 128);
    script(c, 1, FAKE_OK_LATE); /* The first hedge only connects. */
    assert_int_equal(rig_call(&c->rig, get_request()).error, 0);
    assert_int_equal(rig_call(&c->rig, get_request()).sendings, 1);
    script(c, 1, FAKE_OK_LATE);
    assert_int_equal(rig_call(&c->rig, get_request()).sendings, 2);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(the_first_answer_counts),
        WITH_CLUSTER(failed_or_late_hedge_is_harmless),
        WITH_CLUSTER(writes_are_never_hedged),
        WITH_CLUSTER(the_client_may_be_freed_by_a_hedges_answer),
        WITH_CLUSTER(auto_learns_the_hedge_delay),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/hedge", tests, NULL, NULL);
}
