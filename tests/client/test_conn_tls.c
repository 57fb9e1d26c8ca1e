/* tests/client/test_conn_tls.c - TLS connections: large values, fragmentation, many
 * clients and disconnects. */
#include "client/client.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_tls.h"

enum {
    LARGE_CALLS = 24, /* Of 1 MiB: more than a socket takes at once. */
};

static uint8_t large[KV_VALUE_BYTES_MAX];

static void client_make(struct locked *l)
{
    locked_client(l, "shop:" LOCKED_SECRET "@", 1);
}

static void on_large(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    assert_string_equal(r->text, "");
    if (r->op == KV_OP_GET) {
        assert_int_equal(r->value.len, sizeof large);
        assert_memory_equal(r->value.data, large, sizeof large);
    }
    probe_on_done(client, r, ctx);
}

static void large_values_go_both_ways_at_once(void **state)
{
    static struct probe probes[LARGE_CALLS];
    struct locked *l = *state;

    memset(probes, 0, sizeof probes);
    for (size_t i = 0; i < sizeof large; i++) {
        large[i] = (uint8_t)(i % 251);
    }
    client_make(l);
    for (size_t i = 0; i < LARGE_CALLS; i++) {
        struct kv_request request =
            i % 3 != 2 ? kv_put(kv_str("k"), kv_mem(large, sizeof large))
                       : get_request();

        assert_int_equal(kv_start(l->rig.client, request, on_large, &probes[i]), 0);
    }
    rig_run(&l->rig, probes, LARGE_CALLS);

    assert_int_equal(fake_server_connections(l->servers[0]), 1);
}

static void large_values_with_a_neighbouring_client(void **state)
{
    struct locked *l = *state;
    struct kv_options options = rig_options(&l->rig);

    assert_int_equal(kv_new(&options, &l->rig.neighbour), 0);
    large_values_go_both_ways_at_once(state);
}

static void an_answer_may_come_in_records_of_one_byte(void **state)
{
    struct locked *l = *state;

    fake_server_put(l->servers[0], "k", "whole");
    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_KV_GET, FAKE_OK_SLOWLY, .times = 1});
    client_make(l);

    assert_string_equal(rig_call(&l->rig, get_request()).value, "whole");
}

static void logs_in_again_after_reconnecting(void **state)
{
    struct locked *l = *state;

    fake_server_script(l->servers[0],
                       (struct fake_step){RPC_KV_PUT, FAKE_HALF_DROP, .times = 1});
    client_make(l);

    assert_int_equal(rig_call(&l->rig, put_request()).outcome, KV_UNKNOWN);
    assert_string_equal(rig_call(&l->rig, get_request()).value, "v");
    assert_int_equal(fake_server_requests(l->servers[0], RPC_HELLO), 2);
}

static void a_client_may_be_freed_at_each_step(void **state)
{
    struct locked *l = *state;
    bool is_done = false;

    for (uint32_t turns = 0; !is_done; turns++) {
        struct probe p = {0};

        client_make(l);
        p.free_it = l->rig.client;
        l->rig.client = NULL;
        assert_int_equal(kv_start(p.free_it, get_request(), probe_on_done, &p), 0);
        for (uint32_t i = 0; i < turns && p.calls == 0; i++) {
            (void)uv_run(&l->rig.loop, UV_RUN_ONCE);
        }
        if (p.calls == 0) {
            kv_free(p.free_it);
        }
        assert_int_equal(p.calls, 1);
        is_done = p.error == 0;
        assert_true(is_done || p.error == KV_ERR_CLOSED);
    }
}

/* Otherwise the first ones time out while the loop computes the others' handshakes. */
static void many_clients_connect_in_order_and_may_end_while_they_wait(void **state)
{
    enum {
        CLIENTS = 12,
        FREED = 7,
    };
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "shop:" LOCKED_SECRET "@", 1, NULL);
    struct kv_client *clients[CLIENTS];
    struct probe probes[CLIENTS] = {0};

    for (int i = 0; i < CLIENTS; i++) {
        assert_int_equal(kv_new(&options, &clients[i]), 0);
        kv_separate_connections(clients[i]);
        options.beside = clients[0];
    }
    for (int i = 0; i < CLIENTS; i++) {
        assert_int_equal(kv_start(clients[i], get_request(), probe_on_done, &probes[i]),
                         0);
    }
    for (int begun = 2; begun <= 4; begun += 2) {
        for (int i = 0; i < CLIENTS; i++) {
            assert_int_equal(clients[i]->conns[0]->state >= CONN_CONNECTING, i < begun);
        }
        (void)uv_run(&l->rig.loop, UV_RUN_NOWAIT);
    }
    kv_free(clients[FREED]);
    rig_run(&l->rig, probes, CLIENTS);

    for (int i = 0; i < CLIENTS; i++) {
        assert_int_equal(probes[i].error, i == FREED ? KV_ERR_CLOSED : 0);
        if (i != FREED) {
            kv_free(clients[i]);
        }
    }
    assert_int_equal(fake_server_connections(l->servers[0]), CLIENTS - 1);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        LOCKED(large_values_go_both_ways_at_once),
        LOCKED(large_values_with_a_neighbouring_client),
        LOCKED(an_answer_may_come_in_records_of_one_byte),
        LOCKED(logs_in_again_after_reconnecting),
        LOCKED(a_client_may_be_freed_at_each_step),
        LOCKED(many_clients_connect_in_order_and_may_end_while_they_wait),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/conn_tls", tests, NULL, NULL);
}
