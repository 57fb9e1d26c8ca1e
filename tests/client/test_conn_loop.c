/* tests/client/test_conn_loop.c - connections on a real event loop: large writes, DNS
 * lookups and loop liveness. */
#include "client/client.h"
#include "common/base/step_size.h"
#include "tests/lib/fake_server_fixture.h"

#include <poll.h>

#define ALONE(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)
#define WITH_RIG(test) \
    ALONE(test), cmocka_unit_test_setup_teardown(test, rig_setup_beside, rig_teardown)

static char big[1024 * 1024];

/* ---- more than a socket takes ---- */

enum {
    LARGE = 16, /* Puts of 1 MiB: more than any socket's buffers have room for. */
};

static void start_large(struct rig *rig, struct probe *probes)
{
    struct kv_request request = kv_put(kv_str("k"), kv_mem(big, sizeof big));

    request.deadline_ms = 60000;
    memset(probes, 0, LARGE * sizeof *probes);
    for (size_t i = 0; i < LARGE; i++) {
        assert_int_equal(kv_start(rig->client, request, probe_on_done, &probes[i]), 0);
    }
}

static void writes_more_than_the_socket_takes(void **state)
{
    struct rig *rig = *state;
    struct probe probes[LARGE];

    memset(big, 'x', sizeof big);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    start_large(rig, probes);
    rig_run(rig, probes, LARGE);
    for (size_t i = 0; i < LARGE; i++) {
        assert_int_equal(probes[i].error, 0);
        assert_int_equal(probes[i].sendings, 1);
    }
}

/* Some requests reached the kernel; the others were certainly not sent. */
static void disconnect_during_a_write_leaks_nothing(void **state)
{
    struct rig *rig = *state;
    struct probe probes[LARGE];

    for (int round = 0; round < 2; round++) {
        uint32_t unknown = 0, before;
        struct probe p;

        assert_int_equal(rig_call(rig, put_request()).error, 0);
        fake_server_script(
            rig->server, (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_DEAF});
        before = fake_server_requests(rig->server, RPC_KV_PUT);
        start_large(rig, probes);
        while (fake_server_requests(rig->server, RPC_KV_PUT) == before) {
            (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
        }
        for (int i = 0; i < 20; i++) {
            (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
        }
        fake_server_drop_all(rig->server);
        rig_run(rig, probes, LARGE);
        for (size_t i = 0; i < LARGE; i++) {
            unknown += probes[i].outcome == KV_UNKNOWN;
            assert_int_equal(probes[i].outcome == KV_DONE, probes[i].error == 0);
        }
        assert_in_range(unknown, 1, LARGE - 1);
        p = rig_call(rig, put_request());
        assert_int_equal(p.error, 0);
        fake_server_forget_script(rig->server);
    }
}

/* Limits the bytes of keys and values in flight on one connection. */
static void a_connection_carries_64_mib(void **state)
{
    static struct probe ended; /* With the client. */
    struct rig *rig = *state;

    for (size_t i = 0; i < 64; i++) {
        size_t len = sizeof big - 1 - (i == 63); /* The last one leaves a byte. */

        assert_int_equal(kv_start(rig->client, kv_put(kv_str("k"), kv_mem(big, len)),
                                  probe_on_done, &ended),
                         0);
    }
    assert_int_equal(kv_start(rig->client, kv_get(kv_str("ab")), probe_on_done, &ended),
                     KV_ERR_BUSY);
    assert_int_equal(kv_start(rig->client, kv_get(kv_str("a")), probe_on_done, &ended),
                     0);
    assert_int_equal(kv_start(rig->client, kv_get(kv_str("a")), probe_on_done, &ended),
                     KV_ERR_BUSY);
    assert_int_equal(kv_calls_count(rig->client), 65);
}

/* ---- time and the end ---- */

/* The loop's clock stands still while the program does something else. */
static void a_program_that_was_busy_loses_no_time(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_request request = get_request();

    options.connect_ms = 300;
    options.connect_rounds = 1;
    rig_client(rig, &options);
    (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
    uv_sleep(320);
    assert_int_equal(rig_call(rig, get_request()).error, 0);
    request.deadline_ms = 300;
    uv_sleep(320);
    assert_int_equal(rig_call(rig, request).error, 0);
}

/* The loop runs while a call is in flight, even a waiting one. It exits when no call or
 * connection is left: no timer may keep it alive. */
static void the_loop_runs_for_calls_and_connections_only(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_request brief = get_request();
    struct probe p = {0};

    if (rig->neighbour != NULL) {
        kv_free(rig->neighbour); /* Its connections would count. */
        rig->neighbour = NULL;
    }
    options.connect_ms = options.deadline_ms = 7 * 24 * 3600 * 1000;
    rig_client(rig, &options);
    fake_server_script(
        rig->server,
        (struct fake_step){.method = RPC_HELLO, .action = FAKE_DROP, .times = 3});
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_DROP,
                                                       .times = FAKE_FOREVER});
    for (int i = 0; i < 2; i++) { /* After a failure during and after connecting. */
        memset(&p, 0, sizeof p);
        assert_int_equal(kv_start(rig->client, put_request(), probe_on_done, &p), 0);
        (void)uv_run(&rig->loop, UV_RUN_DEFAULT);
        assert_int_equal(p.calls, 1);
        assert_int_equal(p.outcome, KV_UNKNOWN);
    }
    /* A connection that is closed for its silence. */
    fake_server_script(rig->server,
                       (struct fake_step){.method = RPC_KV_GET, .action = FAKE_SILENT});
    brief.deadline_ms = 1000; /* It has to be sent within that. */
    memset(&p, 0, sizeof p);
    assert_int_equal(kv_start(rig->client, brief, probe_on_done, &p), 0);
    (void)uv_run(&rig->loop, UV_RUN_DEFAULT);
    assert_int_equal(p.calls, 1);
    assert_int_equal(p.error, KV_ERR_TIMEOUT);
}

/* Several clients have output in this loop iteration, and one of them is freed. */
static void a_client_may_be_freed_with_output_pending(void **state)
{
    enum {
        CLIENTS = 5
    };
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    for (int gone = 0; gone < CLIENTS; gone++) {
        struct kv_client *clients[CLIENTS];
        struct probe probes[CLIENTS];

        for (int i = 0; i < CLIENTS; i++) {
            options.beside = i == 0 ? NULL : clients[0];
            assert_int_equal(kv_new(&options, &clients[i]), 0);
        }
        for (int round = 0; round < 2; round++) { /* The second one when connected. */
            memset(probes, 0, sizeof probes);
            for (int i = 0; i < CLIENTS; i++) {
                assert_int_equal(
                    kv_start(clients[i], put_request(), probe_on_done, &probes[i]), 0);
            }
            if (round == 1) {
                kv_free(clients[gone]);
            }
            rig_run(rig, probes, CLIENTS);
            for (int i = 0; i < CLIENTS; i++) {
                assert_int_equal(probes[i].error,
                                 round == 1 && i == gone ? KV_ERR_CLOSED : 0);
            }
        }
        for (int i = 0; i < CLIENTS; i++) {
            if (i != gone) {
                kv_free(clients[i]);
            }
        }
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
    }
}

/* ---- lookups ---- */

enum {
    POOL = 4, /* Threads of libuv's pool. */
};

struct pool {
    uv_work_t work[POOL];
    uv_sem_t gate;
};

static void work_wait(uv_work_t *work)
{
    uv_sem_wait(work->data);
}

static void work_done(uv_work_t *work, int status)
{
    (void)work;
    (void)status;
}

static void a_lookup_does_not_wait_for_the_thread_pool(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct probe p = {0};
    struct pool pool;
    char endpoint[32];

    (void)snprintf(endpoint, sizeof endpoint, "localhost:%u",
                   fake_server_port(rig->server));
    options.endpoints = endpoint;
    rig_client(rig, &options);
    assert_int_equal(uv_sem_init(&pool.gate, 0), 0);
    for (int i = 0; i < POOL; i++) {
        pool.work[i].data = &pool.gate;
        assert_int_equal(uv_queue_work(&rig->loop, &pool.work[i], work_wait, work_done),
                         0);
    }
    assert_int_equal(kv_start(rig->client, put_request(), probe_on_done, &p), 0);
    rig_run(rig, &p, 1);
    assert_int_equal(p.outcome, KV_DONE);
    kv_free(rig->client);
    rig->client = NULL;
    for (int i = 0; i < POOL; i++) {
        uv_sem_post(&pool.gate);
    }
    (void)uv_run(&rig->loop, UV_RUN_DEFAULT);
    uv_sem_destroy(&pool.gate);
}

/* ---- many beside each other ---- */

enum {
    CROWD = BATCH_OPS_MAX + 30,
};

/* libuv polls again and again while it finds many that nobody has read. */
static void on_done_in_a_crowd(struct kv_client *c, const struct kv_result *r,
                               void *ctx)
{
    assert_int_equal(c->conns[0]->stream.read_round, c->io->streams.round);
    assert_int_equal(c->io->streams.readable_count, 0);
    probe_on_done(c, r, ctx);
}

static void many_clients_are_read_in_batches_once_per_iteration(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_client *clients[CROWD];
    struct probe probes[CROWD] = {0};

    kv_separate_connections(rig->client);
    options.beside = rig->client;
    options.connect_ms = options.deadline_ms = 60000;
    for (size_t i = 0; i < CROWD; i++) {
        assert_int_equal(kv_new(&options, &clients[i]), 0);
        assert_int_equal(kv_start(clients[i], put_request(), probe_on_done, &probes[i]),
                         0);
    }
    rig_run(rig, probes, CROWD);
    memset(probes, 0, sizeof probes);
    for (size_t i = 0; i < CROWD; i++) {
        struct pollfd answer = {clients[i]->conns[0]->stream.fd, POLLIN, 0};

        assert_int_equal(
            kv_start(clients[i], put_request(), on_done_in_a_crowd, &probes[i]), 0);
        kv_conn_flush(clients[i]->conns[0]);
        assert_int_equal(poll(&answer, 1, 60000), 1);
    }
    rig_run(rig, probes, CROWD);
    for (size_t i = 0; i < CROWD; i++) {
        assert_int_equal(probes[i].error, 0);
        kv_free(clients[i]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(writes_more_than_the_socket_takes),
        ALONE(disconnect_during_a_write_leaks_nothing),
        ALONE(a_connection_carries_64_mib),
        ALONE(a_program_that_was_busy_loses_no_time),
        WITH_RIG(the_loop_runs_for_calls_and_connections_only),
        ALONE(a_client_may_be_freed_with_output_pending),
        WITH_RIG(a_lookup_does_not_wait_for_the_thread_pool),
        ALONE(many_clients_are_read_in_batches_once_per_iteration),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/conn_loop", tests, NULL, NULL);
}
