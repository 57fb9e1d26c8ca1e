/* tests/client/test_share.c - connections that clients created with `beside` share. */
#include "client/share.h"
#include "common/base/step_size.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_cluster.h"
#include "tests/lib/fake_server_fixture_tls.h"

enum {
    CLIENTS_MAX = SHARE_MEMBERS_MAX + 1,
    PROBES_MAX = CONN_INFLIGHT_MAX + 1,
};

static struct kv_client *clients[CLIENTS_MAX];
static struct probe probes[PROBES_MAX];

#define RUN_UNTIL(rig, condition)                                    \
    for (uint64_t end_ = uv_hrtime() / 1000000 + PROBE_WAIT_MS;      \
         (void)uv_run(&(rig)->loop, UV_RUN_NOWAIT), !(condition);) { \
        assert_true(uv_hrtime() / 1000000 < end_);                   \
        uv_sleep(1);                                                 \
    }

/* Creates clients[0] to clients[count - 1], each beside the previous one. */
static void clients_new(struct kv_options options, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(kv_new(&options, &clients[i]), 0);
        options.beside = clients[i];
    }
}

static void client_free(size_t i)
{
    kv_free(clients[i]);
    clients[i] = NULL;
}

static void clients_free(void)
{
    for (size_t i = 0; i < CLIENTS_MAX; i++) {
        client_free(i);
    }
}

static void start(size_t client, struct kv_request request, size_t probe)
{
    probes[probe] = (struct probe){0};
    assert_int_equal(kv_start(clients[client], request, probe_on_done, &probes[probe]),
                     0);
}

static void all_succeed(struct rig *rig, size_t count)
{
    rig_run(rig, probes, count);
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(probes[i].text, "");
    }
}

/* The first `count` clients put at the same time. */
static void all_put(struct rig *rig, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        start(i, put_request(), i);
    }
    all_succeed(rig, count);
}

static void script(struct rig *rig, enum rpc_method method, enum fake_action action,
                   uint32_t times)
{
    fake_server_script(
        rig->server,
        (struct fake_step){.method = method, .action = action, .times = times});
}

/* ---- who shares ---- */

static void requests_leave_in_one_write_with_their_own_sessions(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct rpc_options first, second;
    struct kv_endpoint endpoint;
    uint32_t reads;

    options.sessions = KV_SESSIONS_ON;
    fake_server_time(rig->server, 1000000);
    clients_new(options, 20);
    all_put(rig, 2);
    all_put(rig, 20); /* Most join a connection that is open. */
    reads = fake_server_reads(rig->server);
    step_size_set(UINT32_MAX); /* One write needs the full batch size. */
    all_put(rig, 20);
    step_size_set(0);
    assert_int_equal(fake_server_reads(rig->server), reads + 1);
    assert_int_equal(fake_server_connections(rig->server), 1);

    assert_true(fake_server_options_at(rig->server, RPC_KV_PUT, 0, &first));
    assert_true(fake_server_options_at(rig->server, RPC_KV_PUT, 1, &second));
    assert_true(first.session != second.session);
    assert_in_range(first.stamp, 1000000, 1000000 + PROBE_WAIT_MS);
    assert_int_equal(kv_endpoints(clients[19], &endpoint, 1), 1);
    assert_int_equal(endpoint.calls, 2);
    assert_int_equal(endpoint.node, 1);
    clients_free();
    RUN_UNTIL(rig, fake_server_open(rig->server) == 0);
}

static void other_options_or_a_request_keep_connections_separate(void **state)
{
    struct rig *rig = *state;

    for (uint32_t row = 0; row < 5; row++) {
        struct kv_options options = rig_options(rig);

        clients_new(options, 1);
        if (row == 0) {
            kv_separate_connections(clients[0]);
        }
        options.beside = clients[0];
        options.retries = row == 1 ? 0 : options.retries;
        options.connect_ms += row == 2;
        options.routing = row == 3 ? KV_ROUTE_LEADER : options.routing;
        assert_int_equal(kv_new(&options, &clients[1]), 0);
        if (row == 4) {
            kv_separate_connections(clients[1]);
        }
        all_put(rig, 2);
        assert_int_equal(fake_server_connections(rig->server), 2 * (row + 1));
        clients_free();
    }
}

static void only_clients_with_equal_credentials_share_a_login(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "shop:" LOCKED_SECRET "@", 1, NULL);

    clients_new(options, 2);
    all_put(&l->rig, 2);
    assert_int_equal(fake_server_connections(l->servers[0]), 1);
    assert_string_equal(kv_user(clients[1]), "shop");
    assert_non_null(strstr(kv_authority_pem(clients[1]), "BEGIN CERTIFICATE"));

    options.beside = clients[0];
    options.secret = "kvd_wrong";
    for (size_t i = 2; i < 4; i++) {
        assert_int_equal(kv_new(&options, &clients[i]), 0);
        options.beside = clients[i];
    }
    start(2, put_request(), 0);
    start(3, put_request(), 1);
    rig_run(&l->rig, probes, 2);
    assert_int_equal(probes[0].error, KV_ERR_DENIED);
    assert_int_equal(probes[1].error, KV_ERR_DENIED);
    assert_int_equal(fake_server_connections(l->servers[0]), 2);
    clients_free();
}

static void every_member_learns_of_a_new_leader(void **state)
{
    struct cluster *c = *state;

    clients_new(cluster_options(c), 2);
    all_put(&c->rig, 2);
    RUN_UNTIL(&c->rig, kv_map_epoch(clients[0]) != 0 && kv_map_epoch(clients[1]) != 0);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_true(fake_server_connections(c->servers[i]) <= 1);
        fake_server_leaders(c->servers[i], 9);
    }
    RUN_UNTIL(&c->rig,
              clients[0]->route.terms[0] == 9 && clients[1]->route.terms[0] == 9);
    clients_free();
}

static void an_equal_map_is_not_decoded_again(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    options.routing = KV_ROUTE_LEADER;
    clients_new(options, 2);
    start(0, get_request(), 0);
    all_succeed(rig, 1);
    RUN_UNTIL(rig, clients[0]->route.map != NULL);
    clients[0]->route.held->map.vnodes++; /* A decoded map would differ from it. */
    start(1, get_request(), 0);
    all_succeed(rig, 1);
    RUN_UNTIL(rig, clients[1]->route.map != NULL);
    assert_ptr_equal(clients[1]->route.map, clients[0]->route.map);
    clients_free();
}

/* ---- ending ---- */

static void freeing_a_client_ends_only_its_own_calls(void **state)
{
    struct rig *rig = *state;

    clients_new(rig_options(rig), 4);
    all_put(rig, 4);
    for (size_t i = 0; i < 4; i++) {
        start(i, put_request(), i);
    }
    probes[0].free_it = clients[0]; /* It opened the connection. */
    probes[1].free_it = clients[2]; /* Its response is in the same read. */
    clients[0] = clients[2] = NULL;
    rig_run(rig, probes, 4);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(probes[i].outcome, i == 2 ? KV_UNKNOWN : KV_DONE);
    }
    client_free(1);
    start(3, put_request(), 0);
    probes[0].free_it = clients[3];
    clients[3] = NULL;
    all_succeed(rig, 1);
    assert_int_equal(fake_server_connections(rig->server), 1);
    assert_int_equal(uv_loop_alive(&rig->loop), 0);
}

static void clients_may_be_freed_at_each_step_of_connecting(void **state)
{
    struct locked *l = *state;
    struct kv_options options = locked_options(l, "shop:" LOCKED_SECRET "@", 1, NULL);

    for (int steps = 0; steps < 8; steps++) {
        clients_new(options, 3);
        for (size_t i = 0; i < 3; i++) {
            start(i, put_request(), i);
        }
        for (int i = 0; i < steps && probes[0].calls == 0; i++) {
            (void)uv_run(&l->rig.loop, UV_RUN_ONCE);
        }
        clients_free();
        (void)uv_run(&l->rig.loop, UV_RUN_DEFAULT);
        assert_int_equal(probes[0].calls + probes[1].calls + probes[2].calls, 3);
    }
}

static void after_a_break_each_client_retries_by_its_own_rules(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    clients_new(options, 2);
    options.beside = clients[0];
    options.sessions = KV_SESSIONS_ON;
    assert_int_equal(kv_new(&options, &clients[2]), 0);
    all_put(rig, 3);
    script(rig, RPC_UNKNOWN, FAKE_DROP, 1);
    start(0, put_request(), 0);
    start(1, get_request(), 1);
    start(2, put_request(), 2);
    probes[0].free_it = clients[0];
    clients[0] = NULL;
    rig_run(rig, probes, 3);
    assert_int_equal(probes[0].outcome, KV_UNKNOWN);
    for (size_t i = 1; i < 3; i++) {
        assert_int_equal(probes[i].error, 0);
        assert_int_equal(probes[i].sendings, 2);
    }
    assert_int_equal(fake_server_connections(rig->server), 2);
    clients_free();
}

static void a_client_that_times_out_reconnects_alone(void **state)
{
    struct rig *rig = *state;
    struct kv_request brief = put_request();

    clients_new(rig_options(rig), 2);
    all_put(rig, 2);
    script(rig, RPC_KV_PUT, FAKE_SILENT, 1);
    brief.deadline_ms = 50;
    start(0, brief, 0);
    rig_run(rig, probes, 1);
    assert_int_not_equal(probes[0].error, 0);
    all_put(rig, 2);
    assert_int_equal(fake_server_open(rig->server), 2);
    assert_int_equal(fake_server_connections(rig->server), 2);
    clients_free();
}

static void a_node_that_is_down_fails_the_calls_of_all_members(void **state)
{
    struct rig *rig = *state;
    struct fake_server *gone = fake_server_start(2, 0);
    struct kv_options options = rig_options(rig);

    options.endpoints = fake_server_endpoint(gone);
    options.connect_rounds = 2;
    clients_new(options, 2);
    fake_server_stop(gone);
    start(0, put_request(), 0);
    start(1, put_request(), 1);
    rig_run(rig, probes, 2);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(probes[i].error, KV_ERR_CONNECT);
        assert_non_null(strstr(probes[i].text, "refused"));
    }
    clients_free();
}

/* ---- leaving for a connection of one's own ---- */

static void on_batch(struct kv_client *c, struct kv_watch *w,
                     const struct kv_watch_batch *batch, void *ctx)
{
    (void)c;
    (void)w;
    *(size_t *)ctx += batch->events_count;
}

static void a_watch_has_its_own_connection_which_ends_with_the_client(void **state)
{
    struct rig *rig = *state;
    struct kv_watch_options options;
    struct kv_watch *watch;
    size_t events = 0;

    clients_new(rig_options(rig), 2);
    all_put(rig, 2);
    kv_watch_options_init(&options);
    options.key = kv_str("k");
    options.callback = on_batch;
    options.ctx = &events;
    assert_int_equal(kv_watch_start(clients[1], &options, &watch), 0);
    RUN_UNTIL(rig, fake_server_requests(rig->server, RPC_KV_WATCH) == 1);
    all_put(rig, 1);
    RUN_UNTIL(rig, events == 1);
    assert_int_equal(fake_server_open(rig->server), 2);
    client_free(1);
    RUN_UNTIL(rig, fake_server_open(rig->server) == 1);
    all_put(rig, 1);
    assert_int_equal(fake_server_connections(rig->server), 2);
    clients_free();
}

static void waits_and_large_messages_leave_the_shared_connection(void **state)
{
    static const uint8_t large[SHARE_MESSAGE_BYTES_MAX + 1];
    struct rig *rig = *state;
    struct kv_request requests[] = {
        kv_lock(kv_str("l"), kv_str("me")),
        kv_put(kv_str("large"), kv_mem(large, sizeof large)),
        kv_get(kv_str("large")),
    };

    requests[0].wait_ms = 1000;
    fake_server_script(rig->server, (struct fake_step){.method = RPC_LOCK_ACQUIRE,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EBADREQUEST,
                                                       .text = "no"});
    clients_new(rig_options(rig), 4);
    all_put(rig, 4);
    for (size_t i = 0; i < 3; i++) {
        start(i, requests[i], 0);
        rig_run(rig, probes, 1);
        assert_int_equal(probes[0].sendings, 1);
        all_put(rig, 4);
        assert_int_equal(fake_server_connections(rig->server), 2 + i);
    }
    clients_free();
}

/* The last member leaves while a call of it is in flight. */
static void calls_that_were_sent_end_on_the_shared_connection(void **state)
{
    static const uint8_t large[SHARE_MESSAGE_BYTES_MAX + 1];
    struct rig *rig = *state;

    for (int breaks = 0; breaks < 2; breaks++) {
        clients_new(rig_options(rig), 2);
        all_put(rig, 1);
        script(rig, RPC_KV_INCR, breaks ? FAKE_DROP : FAKE_OK, 1);
        start(0, kv_incr(kv_str("n"), 1), 0);
        start(0, kv_put(kv_str("large"), kv_mem(large, sizeof large)), 1);
        rig_run(rig, probes, 2);
        assert_int_equal(probes[0].outcome, breaks ? KV_UNKNOWN : KV_DONE);
        assert_int_equal(probes[1].outcome, KV_DONE);
        RUN_UNTIL(rig, fake_server_open(rig->server) == 1);
        clients_free();
    }
}

/* The requests of a freed client still count at the node. */
static void a_full_connection_delays_no_other_client(void **state)
{
    struct rig *rig = *state;

    clients_new(rig_options(rig), 3);
    all_put(rig, 3);
    script(rig, RPC_KV_GET, FAKE_SILENT, FAKE_FOREVER);
    for (size_t i = 1; i <= CONN_INFLIGHT_MAX; i++) {
        start(2, get_request(), i);
    }
    RUN_UNTIL(rig, fake_server_requests(rig->server, RPC_KV_GET) == CONN_INFLIGHT_MAX);
    all_put(rig, 1);
    assert_int_equal(fake_server_connections(rig->server), 2);
    client_free(2);
    all_put(rig, 2);
    assert_int_equal(fake_server_connections(rig->server), 3);
    clients_free();
}

static void more_clients_open_another_shared_connection(void **state)
{
    struct rig *rig = *state;

    clients_new(rig_options(rig), CLIENTS_MAX);
    all_put(rig, CLIENTS_MAX);
    assert_int_equal(fake_server_connections(rig->server), 2);
    clients_free();
}

/* After a failed check, clients that are left would keep the loop running. */
static int teardown(void **state)
{
    clients_free();
    return rig_teardown(state);
}

int main(int argc, char **argv)
{
#define CASE(test) cmocka_unit_test_setup_teardown(test, rig_setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(requests_leave_in_one_write_with_their_own_sessions),
        CASE(other_options_or_a_request_keep_connections_separate),
        LOCKED(only_clients_with_equal_credentials_share_a_login),
        WITH_CLUSTER(every_member_learns_of_a_new_leader),
        CASE(an_equal_map_is_not_decoded_again),
        CASE(freeing_a_client_ends_only_its_own_calls),
        LOCKED(clients_may_be_freed_at_each_step_of_connecting),
        CASE(after_a_break_each_client_retries_by_its_own_rules),
        CASE(a_client_that_times_out_reconnects_alone),
        CASE(a_node_that_is_down_fails_the_calls_of_all_members),
        CASE(a_watch_has_its_own_connection_which_ends_with_the_client),
        CASE(waits_and_large_messages_leave_the_shared_connection),
        CASE(calls_that_were_sent_end_on_the_shared_connection),
        CASE(a_full_connection_delays_no_other_client),
        CASE(more_clients_open_another_shared_connection),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/share", tests, NULL, NULL);
}
