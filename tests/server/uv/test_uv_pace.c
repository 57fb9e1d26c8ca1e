/* tests/server/uv/test_uv_pace.c - a storm of new clients, with a frozen clock. */
#include <unistd.h>

#include "tests/lib/uv_fixture.h"

enum {
    STORM = 120,
    READS_MIN = UV_PACE_CLIENTS_MIN * UV_PACE_NEW_READS,
};

static int fds[STORM];
static uint64_t conns[STORM];

static int setup(void **state)
{
    (void)state;
    fixture_open(2 * STORM);
    stub.echoes = false;
    memset(fds, -1, sizeof fds);
    rounds();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    for (int i = 0; i < STORM; i++) {
        (void)close(fds[i]);
    }
    fixture_close();
    return 0;
}

/* Runs one iteration, which appears to take `ms`. */
static void iterate(uint64_t ms)
{
    sys.now_ms += ms;
    (void)uv_run(&edge.e.loop, UV_RUN_NOWAIT);
}

static void storm_dial(uint16_t port, int count)
{
    for (int i = 0; i < count; i++) {
        fds[i] = fd_dial(port);
    }
}

/* All clients are accepted, and then send one byte at the same time. */
static void storm_greet(void)
{
    for (int i = 0; i < STORM; i++) {
        uint64_t before = stub.conns_open;

        fds[i] = fd_dial(edge.client_port);
        iterate(0);
        assert_int_equal(stub.conns_open, before + 1);
        conns[i] = stub.last_conn;
        iterate(0);
    }
    for (int i = 0; i < STORM; i++) {
        fd_write(fds[i], "x");
    }
}

static void accepts_follow_the_length_of_an_iteration(void **state)
{
    uint64_t before;

    (void)state;
    storm_dial(edge.client_port, STORM);
    iterate(0);
    before = stub.conns_open;
    iterate(0);
    assert_int_equal(stub.conns_open - before, UV_PACE_CLIENTS_MIN);
    iterate(3);
    before = stub.conns_open;
    iterate(1000);
    assert_int_equal(stub.conns_open - before, 3000 / UV_PACE_CLIENT_US);
    before = stub.conns_open;
    iterate(0);
    assert_int_equal(stub.conns_open - before, UV_PACE_CLIENTS_MAX);
    for (int i = 0; i < STORM / UV_PACE_CLIENTS_MIN; i++) {
        iterate(0);
    }
    assert_int_equal(stub.conns_open, STORM);
}

static void http_has_a_quota_of_its_own_and_peers_have_none(void **state)
{
    int others[20];

    (void)state;
    storm_dial(edge.client_port, STORM);
    for (int i = 0; i < 20; i++) {
        others[i] = fd_dial(i < 10 ? edge.peer_port : edge.http_port);
    }
    iterate(0);
    assert_int_equal(stub.links_open, 10);
    assert_int_equal(edge.e.net.counts[UV_SOCK_MONITORING], UV_PACE_CLIENTS_MIN);
    rounds();
    assert_int_equal(edge.e.net.counts[UV_SOCK_MONITORING], 10);
    for (int i = 0; i < 20; i++) {
        (void)close(others[i]);
    }
}

static void first_reads_wait_in_order_but_established_clients_do_not(void **state)
{
    int old = fd_dial(edge.client_port);

    (void)state;
    for (int i = 0; i < UV_PACE_NEW_READS; i++) {
        fd_write(old, "o");
        rounds();
    }
    storm_greet();
    for (int read = READS_MIN; read <= STORM; read += READS_MIN) {
        stub.bytes = 0;
        fd_write(old, "o");
        iterate(0);
        assert_int_equal(stub.bytes, READS_MIN + 1);
        for (int i = 0; i < STORM; i++) {
            assert_int_equal(sock_of(conns[i])->paced_reads, i < read);
        }
    }
    assert_true(dlist_is_empty(&edge.e.net.pace.waiting));
    (void)close(old);
}

static void a_waiting_client_can_be_closed_or_paused(void **state)
{
    struct env *env = &edge.e.env;

    (void)state;
    storm_greet();
    iterate(0);
    env->ops->conn_close(env, conns[STORM - 1], true);
    env->ops->conn_close(env, conns[STORM - 3], false);
    env->ops->conn_read(env, conns[STORM - 5], false);
    env->ops->conn_read(env, conns[STORM - 7], true);
    for (int i = 0; i < STORM / READS_MIN; i++) {
        iterate(0);
    }
    assert_int_equal(stub.bytes, STORM - 3);
    env->ops->conn_read(env, conns[STORM - 5], true);
    iterate(0);
    assert_int_equal(stub.bytes, STORM - 2);
}

#define PACE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PACE_TEST(accepts_follow_the_length_of_an_iteration),
        PACE_TEST(http_has_a_quota_of_its_own_and_peers_have_none),
        PACE_TEST(first_reads_wait_in_order_but_established_clients_do_not),
        PACE_TEST(a_waiting_client_can_be_closed_or_paused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_pace", tests, NULL, NULL);
}
