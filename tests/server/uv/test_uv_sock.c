/* tests/server/uv/test_uv_sock.c - unacknowledged peer connections, slow clients and
 * many simultaneous clients. */
#include <fcntl.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "common/base/err.h"
#include "tests/lib/uv_fixture.h"

/* What the kernel says of all connections. */
static struct {
    uint8_t repeats;
    uint32_t ack_ms; /* Since the last acknowledgement. */
} heard;

int getsockopt(int fd, int level, int name, void *restrict value,
               socklen_t *restrict len)
{
    int rc = (int)syscall(SYS_getsockopt, fd, level, name, value, len);

    if (rc == 0 && level == IPPROTO_TCP && name == TCP_INFO) {
        struct tcp_info *info = value;

        info->tcpi_retransmits = heard.repeats;
        info->tcpi_last_ack_recv = heard.ack_ms;
    }
    return rc;
}

/* A name server that never answers. */
static _Atomic uint32_t asked;

int getaddrinfo(const char *restrict name, const char *restrict service,
                const struct addrinfo *restrict hints, struct addrinfo **restrict out)
{
    (void)name, (void)service, (void)hints, (void)out;
    asked++;
    (void)pause();
    return EAI_NONAME;
}

/* The name of the time namespace that this process is in; NULL: its own. */
static const char *time_namespace;

ssize_t readlink(const char *restrict path, char *restrict out, size_t size)
{
    if (time_namespace != NULL && strcmp(path, "/proc/self/ns/time") == 0) {
        size_t len = KV_MIN(strlen(time_namespace), size);

        memcpy(out, time_namespace, len);
        return (ssize_t)len;
    }
    return syscall(SYS_readlinkat, AT_FDCWD, path, out, size);
}

/* Bytes were sent again, twice at least, and nothing was acknowledged for so long. */
static void a_link_is_given_up_when_nobody_acknowledges(void **state)
{
    static const struct {
        uint32_t unacked_ms; /* 0: the kernel decides. */
        uint8_t repeats;
        uint32_t ack_ms;
        bool ends;
    } rows[] = {
        {0, 9, 99999, false},  {1000, 0, 99999, false}, {1000, 1, 99999, false},
        {1000, 2, 999, false}, {1000, 2, 1000, true},   {1000, 9, 5000, true},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        const struct env_ops *ops;

        edge_open(&edge, 100, 30000, -1);
        edge.e.net.unacked_ms = rows[i].unacked_ms;
        memset(&heard, 0, sizeof heard);
        ops = edge.e.env.ops;
        (void)ops->link_dial(&edge.e.env, "127.0.0.1", edge.peer_port);
        (void)ops->link_dial(&edge.e.env, "127.0.0.1", edge.client_port);
        EDGE_UNTIL(&edge, stub.links_open == 3 && stub.conns_open == 1);
        heard.repeats = rows[i].repeats;
        heard.ack_ms = rows[i].ack_ms;
        uv_sock_look_all(&edge.e.net, uv_env_now_ms(&edge.e) + 60000);
        if (rows[i].ends) { /* Both ends, and the one to the port for clients. */
            EDGE_UNTIL(&edge, stub.links_closed == 3);
        } else {
            edge_spin(&edge, 2);
            assert_int_equal(stub.links_closed, 0);
        }
        edge_close(&edge);
    }
}

/* Clients that read nothing, each with a deadline; they end in any order, at once or
 * after their last bytes. edge_check() counts them after each step. */
static void slow_clients_end_in_any_order(void **state)
{
    enum {
        COUNT = 5,
        BYTES = 8 * 1024 * 1024
    };
    uint8_t *bytes = calloc(1, BYTES);

    (void)state;
    for (uint32_t first = 0; first < 2; first++) {
        const struct env_ops *ops;
        uint64_t conns[COUNT];
        int fds[COUNT];

        edge_open(&edge, 100, 30000, -1);
        ops = edge.e.env.ops;
        for (uint32_t i = 0; i < COUNT; i++) {
            struct sockaddr_in at = {.sin_family = AF_INET,
                                     .sin_port = htons(edge.client_port),
                                     .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};

            fds[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
            assert_int_equal(connect(fds[i], (struct sockaddr *)&at, sizeof at), 0);
            EDGE_UNTIL(&edge, stub.conns_open == i + 1);
            conns[i] = stub.last_conn;
            assert_int_equal(
                ops->conn_send(&edge.e.env, conns[i], kv_bytes(bytes, BYTES)), 0);
            edge_spin(&edge, 1);
            assert_true(ops->conn_queued(&edge.e.env, conns[i]) > 0);
        }
        for (uint32_t i = 0; i < COUNT; i++) {
            uint32_t at = (first + 2 * i) % COUNT;

            ops->conn_close(&edge.e.env, conns[at], i % 2 == 0);
            edge_spin(&edge, 1);
            assert_int_equal(ops->conn_send(&edge.e.env, conns[at], kv_bytes("x", 1)),
                             KV_ECLOSED);
            assert_int_equal(edge.e.net.counts[UV_SOCK_CLIENT],
                             COUNT - 1 - i / 2); /* The others still write. */
        }
        for (uint32_t i = 0; i < COUNT; i++) {
            close(fds[i]);
        }
        EDGE_UNTIL(&edge, edge.e.net.counts[UV_SOCK_CLIENT] == 0);
        assert_int_equal(edge.e.net.clients_queued, 0);
        assert_int_equal(stub.conns_closed, 0); /* The node knows. */
        edge_close(&edge);
    }
    free(bytes);
}

static void cancelling_a_dial_does_not_wait_for_dns(void **state)
{
    const struct env_ops *ops;
    uint32_t before;

    (void)state;
    edge_open(&edge, 100, 30000, -1);
    ops = edge.e.env.ops;
    before = uv_net_count(&edge.e.net);
    for (uint32_t i = 0; i <= LOOKUP_THREADS_MAX; i++) {
        ops->link_close(&edge.e.env, ops->link_dial(&edge.e.env, "kvd.invalid", 1));
        EDGE_UNTIL(&edge, uv_net_count(&edge.e.net) == before);
        assert_int_equal(edge.e.net.slots_free_count, edge.e.net.slots_cap);
    }
    EDGE_UNTIL(&edge, asked == 1);
    (void)ops->link_dial(&edge.e.env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_open == 2);
    edge_close(&edge);
}

/* A container may have a clock of its own, by which no note of another one is right. */
static void each_time_namespace_gives_the_steady_clock_another_name(void **state)
{
    static const char *const namespaces[] = {"time:[1]", "time:[1]", "time:[2]", NULL};
    uint64_t names[KV_ARRAY_COUNT(namespaces)];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(namespaces); i++) {
        time_namespace = namespaces[i];
        edge_open(&edge, 100, 30000, -1);
        names[i] = edge.e.env.ops->steady_name(&edge.e.env);
        edge_close(&edge);
    }
    assert_true(names[0] == names[1]);
    assert_true(names[0] != names[2]);
    assert_true(names[0] != names[3] && names[3] != 0);
}

/* ---- more clients than one libuv poll reports ---- */

enum {
    CROWD = 1100,
};

static struct {
    int fds[CROWD];
    uint64_t ids[CROWD];
} crowd;

static struct stream *crowd_stream(uint64_t conn)
{
    return &edge.e.net.slots[conn & ((1u << UV_SOCK_SLOT_BITS) - 1)]->stream;
}

/* The client sends a byte, and it arrives. */
static void crowd_say(struct stub *s, uint64_t conn)
{
    struct pollfd ours = {.events = POLLIN};
    size_t i = 0;

    (void)s;
    while (crowd.ids[i] != conn) {
        i++;
    }
    assert_int_equal(send(crowd.fds[i], "x", 1, 0), 1);
    ours.fd = crowd_stream(conn)->fd;
    assert_int_equal(poll(&ours, 1, 60000), 1);
}

/* All are readable. False: this machine has too few files. */
static bool crowd_come(void)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct rlimit files;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    files.rlim_cur = KV_MAX(files.rlim_cur, (rlim_t)3 * CROWD);
    if (setrlimit(RLIMIT_NOFILE, &files) != 0) {
        return false;
    }
    edge_open(&edge, CROWD, 30000, -1);
    stub.echoes = false;
    at.sin_port = htons(edge.client_port);
    for (uint32_t i = 0; i < CROWD; i++) {
        crowd.fds[i] = socket(AF_INET, SOCK_STREAM, 0);
        assert_int_equal(connect(crowd.fds[i], (struct sockaddr *)&at, sizeof at), 0);
        while (stub.conns_open == i) {
            assert_int_equal(edge.e.net.stats.turned_away, 0);
            (void)uv_run(&edge.e.loop, UV_RUN_ONCE);
        }
        crowd.ids[i] = stub.last_conn;
        sock_of(stub.last_conn)->paced_reads = UV_PACE_NEW_READS; /* Established. */
    }
    for (uint32_t i = 0; i < CROWD; i++) {
        crowd_say(&stub, crowd.ids[i]);
    }
    return true;
}

static void crowd_go(void)
{
    edge_close(&edge);
    for (uint32_t i = 0; i < CROWD; i++) {
        close(crowd.fds[i]);
    }
}

static void a_crowd_that_never_stops_does_not_hold_the_turn(void **state)
{
    (void)state;
    if (!crowd_come()) {
        skip();
    }
    stub.at_data = crowd_say;
    for (uint32_t round = 1; round <= 2; round++) {
        (void)uv_run(&edge.e.loop, UV_RUN_NOWAIT);
        assert_int_equal(stub.bytes, round * CROWD);
    }
    crowd_go();
}

static void a_mark_covers_the_backlog_but_no_later_connection(void **state)
{
    const struct env_ops *ops;
    uint64_t ids[3];
    int fds[3];

    (void)state;
    edge_open(&edge, 8, FIXTURE_SLOW_MS, -1);
    ops = edge.e.env.ops;
    fds[0] = fd_dial(edge.client_port);
    EDGE_UNTIL(&edge, stub.conns_open == 1);
    ids[0] = stub.last_conn;
    assert_false(ops->conn_is_marked(stub.env, ids[0]));
    fds[1] = fd_dial(edge.client_port);
    assert_int_equal(poll(&(struct pollfd){edge.e.net.clients.fd, POLLIN, 0}, 1, -1),
                     1);
    ops->conns_mark(stub.env);
    EDGE_UNTIL(&edge, stub.conns_open == 2);
    ids[1] = stub.last_conn;
    fds[2] = fd_dial(edge.client_port);
    EDGE_UNTIL(&edge, stub.conns_open == 3);
    ids[2] = stub.last_conn;
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(ops->conn_is_marked(stub.env, ids[i]), i < 2);
    }

    assert_true(ops->conn_is_drained(stub.env, ids[0]));
    ops->conn_read(stub.env, ids[0], false);
    fd_write(fds[0], "x");
    EDGE_UNTIL(&edge, !ops->conn_is_drained(stub.env, ids[0]));
    ops->conn_read(stub.env, ids[0], true);
    EDGE_UNTIL(&edge, ops->conn_is_drained(stub.env, ids[0]));
    edge_close(&edge);
    for (size_t i = 0; i < 3; i++) {
        close(fds[i]);
    }
}

static void stop_reading(struct stub *s, uint64_t conn)
{
    s->env->ops->conn_read(s->env, conn, false);
}

static void input_stays_in_the_kernel_while_the_node_is_short_of_memory(void **state)
{
    static const uint8_t bytes[3 * UV_SOCK_SMALL_READ_BYTES];
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    uint64_t first_bytes;

    (void)state;
    edge_open(&edge, 100, 30000, -1);
    at.sin_port = htons(edge.client_port);
    stub.at_data = stop_reading;
    stub.is_input_short = true;
    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(send(fd, bytes, sizeof bytes, 0), sizeof bytes);
    EDGE_UNTIL(&edge, stub.bytes > 0);
    first_bytes = stub.bytes;

    stub.is_input_short = false;
    edge.e.env.ops->conn_read(&edge.e.env, stub.last_conn, true);
    EDGE_UNTIL(&edge, stub.bytes == sizeof bytes);
    close(fd);
    edge_close(&edge);
    assert_int_equal(first_bytes, UV_SOCK_SMALL_READ_BYTES);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_link_is_given_up_when_nobody_acknowledges),
        cmocka_unit_test(slow_clients_end_in_any_order),
        cmocka_unit_test(input_stays_in_the_kernel_while_the_node_is_short_of_memory),
        cmocka_unit_test(a_mark_covers_the_backlog_but_no_later_connection),
        cmocka_unit_test(cancelling_a_dial_does_not_wait_for_dns),
        cmocka_unit_test(each_time_namespace_gives_the_steady_clock_another_name),
        cmocka_unit_test(a_crowd_that_never_stops_does_not_hold_the_turn),
    };

    sys.now_ms = FIXTURE_BEGIN_MS; /* No deadline passes by itself. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_sock", tests, NULL, NULL);
}
