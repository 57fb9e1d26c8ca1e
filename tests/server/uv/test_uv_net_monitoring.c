/* tests/server/uv/test_uv_net_monitoring.c - how the sockets of the monitoring port
 * differ from those of clients. */
#include <sys/resource.h>

#include "tests/lib/uv_fixture.h"

static struct uv_net *const net = &edge.e.net;
static uint32_t *const count = &edge.e.net.counts[UV_SOCK_MONITORING];
static struct tls_context *root;
static char got[1024];

static int setup(void **state)
{
    (void)state;
    fixture_open(1);
    got[0] = '\0';
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close();
    if (root != NULL) {
        tls_context_free(root);
        root = NULL;
        made_leave();
    }
    return 0;
}

static void secure(void)
{
    struct made ca = made_authority();
    char why[TLS_WHY_BYTES];

    made_enter();
    made_dir("n", ca, ca,
             (struct cert_spec){.names = "URI:kvd://prod/node/1,DNS:localhost",
                                .until_s = 99 * DAY_S});
    made_dir("root", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    made_free(ca);
    root = made_context((struct tls_source){.dir = "root"});
    assert_int_equal(uv_tls_start(&edge.e, "n", 1, RPC_AUTH_REQUIRED, why), 0);
}

static void ends_after(uint64_t ms)
{
    sweep_after(ms - 1);
    assert_int_equal(*count, 1);
    sweep_after(1);
    assert_int_equal(*count, 0);
}

static int probe(void)
{
    int fd = fd_dial(edge.http_port);

    got[0] = '\0';
    fd_write(fd, "ping");
    EDGE_UNTIL(&edge, !fd_read(fd, got, sizeof got) && strcmp(got, "ping") == 0);
    assert_true(stub.from.is_monitoring);
    return fd;
}

static void the_limits_of_clients_do_not_apply(void **state)
{
    int client = fd_dial(edge.client_port);

    (void)state;
    EDGE_UNTIL(&edge, stub.conns_open == 1);
    assert_false(stub.from.is_monitoring);
    net->clients_out_max = 1;
    close(probe());
    close(client);
}

static void the_last_free_descriptor_is_enough(void **state)
{
    int fd = fd_dial(edge.http_port), lowest_free = dup(fd);
    struct rlimit limit, few;

    (void)state;
    close(lowest_free);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    few = (struct rlimit){.rlim_cur = (rlim_t)lowest_free + 1,
                          .rlim_max = limit.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
    EDGE_UNTIL(&edge, stub.conns_open + net->stats.turned_away == 1);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(stub.conns_open, 1);
    close(fd);
}

static void sockets_that_are_not_open_are_evicted_lingering_ones_first(void **state)
{
    int fds[UV_NET_MONITORING_KEPT + 2];

    (void)state;
    secure();
    fds[0] = probe();
    for (size_t i = 1; i < UV_NET_MONITORING_KEPT - 1; i++) {
        fds[i] = fd_dial(edge.http_port);
    }
    fds[UV_NET_MONITORING_KEPT - 1] = probe();
    uv_env_touch(&edge.e);
    stub.env->ops->conn_close(stub.env, stub.last_conn, false);
    rounds();
    for (size_t i = 0; i < 2; i++) {
        fds[UV_NET_MONITORING_KEPT + i] = probe();
        EDGE_UNTIL(&edge, *count == UV_NET_MONITORING_KEPT &&
                              fd_is_closed(fds[1]) == (i == 1));
    }
    assert_false(fd_is_closed(fds[0]) || fd_is_closed(fds[2]));
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        close(fds[i]);
    }
}

static void the_first_byte_a_handshake_and_a_write_have_timeouts(void **state)
{
    static const uint8_t block[1024 * 1024];
    int fd = fd_dial(edge.http_port);
    struct remote g;

    (void)state;
    secure();
    EDGE_UNTIL(&edge, *count == 1);
    ends_after(UV_SOCK_MONITORING_MS);
    close(fd);

    remote_handshake(&g, root, edge.http_port);
    ends_after(UV_HANDSHAKE_MS);
    remote_close(&g);

    fd = probe();
    for (int i = 0; i < 16; i++) {
        assert_int_equal(stub.env->ops->conn_send(stub.env, stub.last_conn,
                                                  kv_bytes(block, sizeof block)),
                         0);
    }
    uv_env_touch(&edge.e);
    ends_after(UV_SOCK_MONITORING_MS);
    close(fd);
    assert_int_equal(edge.e.tls.refusals, 0);
    assert_null(strstr(logged(), "closed"));
}

static void a_request_that_comes_with_close_notify_is_answered(void **state)
{
    struct remote g;

    (void)state;
    secure();
    remote_handshake(&g, root, edge.http_port);
    remote_write(&g, "ping");
    tls_shutdown(g.end.tls, &g.end.out);
    EDGE_UNTIL(&edge, remote_pump(&g)->has_ended);
    assert_true(remote_has(&g, "ping"));
    assert_int_equal(stub.from.name.kind, TLS_ROOT);
    remote_close(&g);
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
}

static void a_failed_handshake_is_logged_with_the_port(void **state)
{
    int fd = fd_dial(edge.http_port);

    (void)state;
    secure();
    snprintf(got, sizeof got, "\x16\x03\x01\x01\x01%0300d", 0);
    fd_write(fd, got);
    EDGE_UNTIL(&edge, edge.e.tls.refusals == 1);
    assert_non_null(strstr(logged(), "tls=refused port=http other=127.0.0.1 why="));
    close(fd);
}

static void a_halted_node_answers_503_to_unanswered_requests(void **state)
{
    int answered = probe(), waiting = probe(), late = fd_dial(edge.http_port);
    struct pollfd input = {.events = POLLIN};

    (void)state;
    EDGE_UNTIL(&edge, stub.conns_open == 3);
    input.fd = sock_of(stub.last_conn)->stream.fd;
    stub.echoes = false;
    fd_write(waiting, "GET /v1/cluster");
    EDGE_UNTIL(&edge, stub.data_events == 3);
    fd_write(late, "HEAD /livez");
    assert_int_equal(poll(&input, 1, 60000), 1);
    edge.e.halted = true;
    edge_round(&edge);
    uv_stop(&edge.e.loop);
    assert_int_equal(uv_env_run(&edge.e), UV_ENV_EXIT_BROKEN);
    for (int i = 0; i < 2; i++) {
        got[0] = '\0';
        EDGE_UNTIL(&edge, fd_read(i == 0 ? waiting : late, got, sizeof got));
        assert_memory_equal(got, "HTTP/1.1 503 Service Unavailable\r\nDate: ", 40);
        assert_int_equal(strstr(got, "the node is not running") != NULL, i == 0);
    }
    assert_int_equal(recv(answered, got, 1, MSG_DONTWAIT), -1);
    assert_int_equal(stub.data_events, 3);
    close(answered);
    close(waiting);
    close(late);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(the_limits_of_clients_do_not_apply),
        T(the_last_free_descriptor_is_enough),
        T(sockets_that_are_not_open_are_evicted_lingering_ones_first),
        T(the_first_byte_a_handshake_and_a_write_have_timeouts),
        T(a_request_that_comes_with_close_notify_is_answered),
        T(a_failed_handshake_is_logged_with_the_port),
        T(a_halted_node_answers_503_to_unanswered_requests),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_net_monitoring", tests, NULL, NULL);
}
