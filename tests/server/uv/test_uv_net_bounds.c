/* tests/server/uv/test_uv_net_bounds.c - sockets at their limits, and calls that
 * fail. */
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <sys/resource.h>

#include "tests/lib/uv_fixture.h"

#define RAISE "next=\"raise ulimit -n or the service's LimitNOFILE=, then restart\"\n"

static const struct env_ops *ops;
static struct env *const env = &edge.e.env;
static struct uv_net *const net = &edge.e.net;
static uint8_t zeroes[UV_SOCK_CLIENT_OUT_MAX + 1];
static atomic_int answers_held;    /* Of the name server, and not given back. */
static atomic_bool is_server_slow; /* It answers once this is false. */

/* The name server: a name lists its answers, '4' for 127.0.0.n, '6' for ::n and 'u' for
 * what is neither; n is the place in the name. It does not know "none". */
int getaddrinfo(const char *restrict name, const char *restrict service,
                const struct addrinfo *restrict hints, struct addrinfo **restrict out)
{
    struct answer {
        struct addrinfo info;
        struct sockaddr_in6 address;
    } * all;

    (void)service;
    while (name[0] == 's') { /* "silent" */
        (void)pause();
    }
    while (is_server_slow) {
        uv_sleep(1);
    }
    if (strcmp(name, "none") == 0 || hints->ai_socktype != SOCK_STREAM) {
        return EAI_NONAME;
    }
    all = calloc(8, sizeof *all);
    for (size_t i = 0; name[i] != '\0'; i++) {
        struct sockaddr_in v4 = {.sin_family = AF_INET,
                                 .sin_addr.s_addr =
                                     htonl(INADDR_LOOPBACK + (uint32_t)i)};

        all[i].address.sin6_family = name[i] == '6' ? AF_INET6 : AF_UNIX;
        all[i].address.sin6_addr.s6_addr[15] = (uint8_t)(i + 1);
        if (name[i] == '4') {
            memcpy(&all[i].address, &v4, sizeof v4);
        }
        all[i].info = (struct addrinfo){
            .ai_family = all[i].address.sin6_family,
            .ai_addr = (struct sockaddr *)&all[i].address,
            .ai_addrlen = name[i] == '4' ? sizeof v4 : sizeof all[i].address,
            .ai_next = name[i + 1] != '\0' ? &all[i + 1].info : NULL};
    }
    answers_held++;
    *out = &all->info;
    return 0;
}

void freeaddrinfo(struct addrinfo *found)
{
    answers_held -= found != NULL;
    free(found);
}

static int setup(void **state)
{
    (void)state;
    fixture_open(2);
    ops = env->ops;
    stub.echoes = false;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    is_server_slow = false;
    fixture_close();
    assert_int_equal(atomic_exchange(&answers_held, 0), 0);
    return 0;
}

/* Connects, and waits until the node knows. */
static int come(bool is_client, uint64_t *out_id)
{
    uint64_t before = stub.conns_open + stub.links_open;
    int fd = fd_dial(is_client ? edge.client_port : edge.peer_port);

    EDGE_UNTIL(&edge, stub.conns_open + stub.links_open == before + 1);
    *out_id = is_client ? stub.last_conn : stub.last_link_in;
    return fd;
}

static void is_turned_away(uint16_t port)
{
    int fd = fd_dial(port);

    EDGE_UNTIL(&edge, fd_is_closed(fd));
    close(fd);
    rounds();
    assert_int_equal(net->unplaced, 0);
}

static int put(bool is_client, uint64_t id, size_t len)
{
    uv_env_touch(&edge.e);
    return (is_client ? ops->conn_send : ops->link_send)(env, id,
                                                         kv_bytes(zeroes, len));
}

/* ---- listening ---- */

static const char *dialled(void)
{
    static char text[64];
    char host[48] = "";

    (void)uv_ip_name((struct sockaddr *)&sys.dialled, host, sizeof host);
    snprintf(text, sizeof text, "%s %u", host,
             ntohs(((struct sockaddr_in *)&sys.dialled)->sin_port));
    return text;
}

static void explains_each_failure_to_listen(void **state)
{
    static const char resolve[] =
        "use a host name that resolves, or an address of this machine";
    static const struct {
        const char *host, *call;
        int rc;
        const char *shown, *hint;
    } rows[] = {
        {"127.0.0.1", "uv_listen", UV_EADDRINUSE, "127.0.0.1:0",
         "stop the process that uses the port, or choose another port"},
        {"127.0.0.1", "uv_tcp_bind", UV_EACCES, "127.0.0.1:0",
         "ports below 1024 require root; choose another port"},
        {"::1", "uv_tcp_bind", UV_EADDRNOTAVAIL, "[::1]:0",
         "use an address of this machine"},
        {"none", NULL, UV_EAI_NONAME, "none:0", resolve},
        {"uu", NULL, UV_EAI_NONAME, "uu:0", resolve},
    };
    struct config_address at = {0};
    char error[CONFIG_ERROR_BYTES], want[CONFIG_ERROR_BYTES];
    uint16_t port = 0;

    (void)state;
    uv_net_listen_stop(net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rounds();
        sys_fail(rows[i].call, 0, rows[i].rc);
        snprintf(at.host, sizeof at.host, "%s", rows[i].host);
        assert_int_equal(uv_net_listen(net,
                                       i % 2 == 0 ? UV_SOCK_CLIENT : UV_SOCK_LINK_IN,
                                       &at, &port, error, sizeof error),
                         KV_ECONNECT);
        snprintf(want, sizeof want, "--%s %s: cannot listen: %s; %s",
                 i % 2 == 0 ? "listen" : "peer", rows[i].shown, uv_strerror(rows[i].rc),
                 rows[i].hint);
        assert_string_equal(error, want);
    }
    rounds();
    snprintf(at.host, sizeof at.host, "4u");
    assert_int_equal(
        uv_net_listen(net, UV_SOCK_CLIENT, &at, &port, error, sizeof error), 0);
    close(fd_dial(port));
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
}

static void rejected_clients_are_counted_and_logged_once_a_minute(void **state)
{
    uint64_t id;
    int first = come(true, &id), second = come(true, &id);

    (void)state;
    is_turned_away(edge.client_port);
    assert_string_equal(logged(),
                        "<4>client=turned_away count=1 open=2 max=2 next=\"raise "
                        "--max-connections\"\n");
    is_turned_away(edge.client_port);
    sys.now_ms += UV_NET_AWAY_MS - 1;
    is_turned_away(edge.client_port);
    assert_string_equal(logged(), "");
    sys.now_ms++;
    net->files_short = true;
    is_turned_away(edge.client_port);
    assert_string_equal(
        logged(),
        "<4>client=turned_away count=3 open=2 max=2 cause=\"the open file limit "
        "is too low\" " RAISE);
    edge.e.node = NULL;
    is_turned_away(edge.peer_port);
    edge.e.node = (struct node *)&stub;
    assert_string_equal(logged(), "<4>peer=turned_away count=1 open=0 max=256\n");
    assert_int_equal(net->stats.turned_away, 5);
    close(first);
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
    stub.accepts = false;
    is_turned_away(edge.client_port);
    assert_int_equal(net->stats.turned_away, 6);
    assert_int_equal(stub.conns_closed, 1);
    close(second);
}

static int spare_files(void)
{
    int count = 0;

    for (size_t i = 0; i < UV_NET_SPARE_FILES; i++) {
        count += net->spare_files[i] >= 0;
    }
    return count;
}

static void files_limit(rlim_t count)
{
    struct rlimit limit;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    limit.rlim_cur = count;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
}

static void without_descriptors_connections_are_closed_or_wait(void **state)
{
    const uint16_t ports[] = {edge.client_port, edge.peer_port, edge.http_port};
    const struct uv_listener *listeners[] = {&net->clients, &net->peers,
                                             &net->monitoring};
    struct rlimit limit;

    (void)state;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(ports); i++) {
        int fd = fd_dial(ports[i]), lowest_free = dup(fd);

        close(lowest_free);
        files_limit((rlim_t)lowest_free); /* A spare descriptor can be reused. */
        EDGE_UNTIL(&edge, fd_is_closed(fd));
        files_limit(limit.rlim_cur);
        close(fd);
        assert_int_equal(strstr(logged(), RAISE) != NULL, i < 2);
        sweep_after(1);
        assert_int_equal(spare_files(), UV_NET_SPARE_FILES);

        fd = fd_dial(ports[i]);
        files_limit(1);
        EDGE_UNTIL(&edge, listeners[i]->blocked);
        rounds();
        files_limit(limit.rlim_cur);
        assert_string_equal(logged(),
                            "<4>accept=failed cause=\"too many open files\"\n");
        sweep_after(1);
        assert_int_equal(uv_net_count(net), 1);
        close(fd);
        EDGE_UNTIL(&edge, uv_net_count(net) == 0);
    }
    assert_int_equal(net->stats.turned_away, 3);
}

static void descriptor_exhaustion_is_logged_once_a_minute(void **state)
{
    static const uint64_t after_ms[] = {0, UV_NET_AWAY_MS - 1, UV_NET_AWAY_MS};
    struct rlimit limit, none;
    uint64_t id;
    int fd = come(true, &id);

    (void)state;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    none = (struct rlimit){.rlim_cur = 1, .rlim_max = limit.rlim_max};
    for (size_t i = 0; i < KV_ARRAY_COUNT(after_ms); i++) {
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
        uv_net_sweep(net, sys.now_ms + after_ms[i]);
        assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
        assert_string_equal(logged(),
                            i == 1 ? "" : "<4>open_files=used_up clients=1 " RAISE);
    }
    close(fd);
}

static void an_accept_without_memory_waits_for_the_sweep(void **state)
{
    int fds[4];

    (void)state;
    for (uint64_t i = 0; i < 4; i++) {
        const uint16_t ports[] = {edge.client_port, edge.client_port, edge.peer_port,
                                  edge.http_port};
        const struct uv_listener *l = i < 2    ? &net->clients
                                      : i == 2 ? &net->peers
                                               : &net->monitoring;

        sys_fail("uv_tcp_init", 0, UV_ENOMEM);
        fds[i] = fd_dial(ports[i]);
        EDGE_UNTIL(&edge, l->blocked);
        assert_int_equal(stub.conns_open + stub.links_open, i);
        sweep_after(1);
        assert_false(l->blocked);
        assert_int_equal(stub.conns_open + stub.links_open, i + 1);
    }
    assert_int_equal(net->stats.turned_away, 0);
    for (int i = 0; i < 4; i++) {
        close(fds[i]);
    }
}

static void an_unreadable_socket_is_reported_only_if_dialled(void **state)
{
    uint64_t id;
    int fd;

    (void)state;
    for (int i = 0; i < 2; i++) {
        sys_fail("uv_poll_start", 0, UV_EINVAL);
        is_turned_away(i == 0 ? edge.client_port : edge.peer_port);
    }
    assert_int_equal(
        stub.conns_open + stub.conns_closed + stub.links_open + stub.links_closed, 0);
    fd = come(true, &id);
    ops->conn_read(env, id, false);
    sys_fail("uv_poll_start", 0, UV_EINVAL);
    ops->conn_read(env, id, true);
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
    close(fd);
    /* Nobody accepts at that port for now, so the call is that of the dial. */
    sys_fail("uv_tcp_init", 1, UV_ENOMEM);
    (void)ops->link_dial(env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, net->peers.blocked && stub.links_open == 1);
    sys_fail("uv_poll_start", 0, UV_EINVAL);
    (void)ops->link_dial(env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_closed == 1);
    assert_int_equal(stub.links_open, 1);
}

static void sockets_use_nodelay_and_keepalive(void **state)
{
    (void)state;
    for (int is_client = 0; is_client < 2; is_client++) {
        uint64_t id;
        int fd = come(is_client, &id);

        assert_int_equal(option_of(&sock_of(id)->stream.poll, IPPROTO_TCP, TCP_NODELAY),
                         1);
        assert_int_equal(option_of(&sock_of(id)->stream.poll, SOL_SOCKET, SO_KEEPALIVE),
                         1);
        assert_int_equal(
            option_of(&sock_of(id)->stream.poll, IPPROTO_TCP, TCP_KEEPIDLE), 30);
        close(fd);
    }
}

static void the_node_hears_the_address_as_people_write_it(void **state)
{
    static const struct {
        const char *other, *shown;
        bool is_loopback;
    } rows[] = {
        {"127.3.2.1", "127.3.2.1", true},
        {"192.0.2.127", "192.0.2.127", false},
        {"::1", "::1", true},
        {"2001:db8::1", "2001:db8::1", false},
        {"::ffff:127.0.0.9", "127.0.0.9", true},
        {"::ffff:192.0.2.1", "192.0.2.1", false},
        {NULL, "?", false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t id;

        sys.remote_ip = rows[i].other;
        sys_fail(sys.remote_ip == NULL ? "getpeername" : NULL, 0, UV_ENOTCONN);
        close(come(false, &id));
        assert_string_equal(stub.from.address, rows[i].shown);
        assert_int_equal(stub.from.is_loopback, rows[i].is_loopback);
        assert_false(stub.from.is_tls);
    }
}

/* ---- dialling ---- */

/* No connection is tried: the call fails. */
static void a_name_stands_for_its_first_address_of_ipv4_or_else_of_ipv6(void **state)
{
    static const char *const rows[][2] = {
        {"u644", "127.0.0.3 4321"},
        {"46u", "127.0.0.1 4321"},
        {"u66", "::2 4321"},
        {"::1", "::1 4321"},
        {"127.0.0.7", "127.0.0.7 4321"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        sys_fail("uv_tcp_connect", 0, i % 2 == 0 ? UV_ECONNREFUSED : UV_ENETUNREACH);
        (void)ops->link_dial(env, rows[i][0], 4321);
        assert_int_equal(stub.links_closed, i);
        EDGE_UNTIL(&edge, stub.links_closed == i + 1);
        assert_string_equal(dialled(), rows[i][1]);
        assert_int_equal(stub.last_refused, i % 2 == 0);
    }
    assert_string_equal(logged(), "");
}

static void each_address_of_a_name_gets_its_turn(void **state)
{
    static const char *const hosts[] = {"127.0.0.2 4321", "127.0.0.3 4321", "::1 4321"};

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(hosts); i++) {
        sys_fail("uv_tcp_connect", 0, UV_ECONNREFUSED);
        (void)ops->link_dial(env, "644", 4321);
        EDGE_UNTIL(&edge, stub.links_closed == i + 1);
        assert_string_equal(dialled(), hosts[i % KV_ARRAY_COUNT(hosts)]);
    }
    for (uint64_t links = 2; links <= 4; links += 2) { /* One that works is kept. */
        (void)ops->link_dial(env, "44", edge.peer_port);
        EDGE_UNTIL(&edge, stub.links_open == links);
    }
}

static void a_slow_lookup_is_used_and_reported(void **state)
{
    (void)state;
    is_server_slow = true;
    (void)ops->link_dial(env, "4u", edge.peer_port);
    sweep_after(5000);
    assert_int_equal(uv_net_slow_lookup_ms(net, sys.now_ms), 5000);
    is_server_slow = false;
    EDGE_UNTIL(&edge, stub.links_open == 2);
    assert_non_null(strstr(logged(), "dns=slow host=4u lookup_ms=5000"));
    assert_int_equal(uv_net_slow_lookup_ms(net, sys.now_ms), 5000);
    assert_int_equal(uv_net_slow_lookup_ms(net, sys.now_ms + UV_NET_LOOKUP_REPORT_MS),
                     0);
}

/* As when the peer has dialed this node meanwhile. */
static void a_slow_lookup_is_reported_after_its_dial_was_closed(void **state)
{
    (void)state;
    is_server_slow = true;
    ops->link_close(env, ops->link_dial(env, "4u", edge.peer_port));
    EDGE_UNTIL(&edge, uv_net_count(net) == 0);
    sweep_after(5000);
    assert_int_equal(uv_net_slow_lookup_ms(net, sys.now_ms), 5000);
    is_server_slow = false;
    EDGE_UNTIL(&edge, net->slow_lookup_ms != 0);
    assert_non_null(strstr(logged(), "dns=slow host=4u lookup_ms=5000"));
    assert_int_equal(stub.links_open, 0);
}

static void a_name_that_does_not_resolve_is_logged(void **state)
{
    static const char *const names[] = {"none", "uu"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        char want[160];

        (void)ops->link_dial(env, names[i], edge.peer_port);
        EDGE_UNTIL(&edge, stub.links_closed == i + 1);
        snprintf(want, sizeof want,
                 "<4>dial=failed host=%s cause=\"the name does not resolve: %s\"\n",
                 names[i], uv_strerror(UV_EAI_NONAME));
        assert_string_equal(logged(), want);
        assert_int_equal(uv_net_count(net), 0);
    }
}

static void silent_names_delay_neither_other_names_nor_a_stop(void **state)
{
    static const char *const names[] = {"silent1", "silent2", "silent3", "silent4"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        (void)ops->link_dial(env, names[i], edge.peer_port);
    }
    (void)ops->link_dial(env, "4u", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_open == 2);
}

static void a_dial_times_out_exactly_at_its_limit(void **state)
{
    (void)state;
    for (uint64_t i = 0; i < 2; i++) {
        sys_fail("uv_tcp_connect", 0, 0); /* It begins, and never ends. */
        (void)ops->link_dial(env, "127.0.0.1", edge.peer_port);
        sweep_after(UV_NET_DIAL_MS - 1);
        assert_int_equal(stub.links_closed, i);
        sweep_after(1);
        assert_int_equal(stub.links_closed, i + 1);
        assert_false(stub.last_refused);
    }
    assert_string_equal(logged(), "");
    assert_int_equal(net->stats.stalled, 0);
}

static void a_dial_without_memory_halts_the_node(void **state)
{
    uint64_t id, before;
    int fd = come(false, &before);

    (void)state;
    sys_fail("uv_tcp_init", 0, UV_ENOMEM);
    id = ops->link_dial(env, "127.0.0.1", edge.peer_port);
    assert_true(id >> UV_SOCK_SLOT_BITS > before >> UV_SOCK_SLOT_BITS);
    assert_int_equal(edge.e.halt_code, KV_ENOMEM);
    assert_string_equal(edge.e.halt_why, "out of memory for a socket");
    assert_int_equal(uv_env_run(&edge.e), UV_ENV_EXIT_BROKEN);
    close(fd);
}

/* ---- bytes out ---- */

static void an_id_counts_only_for_its_own_kind(void **state)
{
    uint64_t conn, link;
    int client = come(true, &conn), peer = come(false, &link);

    (void)state;
    assert_int_equal(put(true, conn, 5) | put(false, link, 7), 0);
    assert_int_equal(put(true, link, 1), KV_ECLOSED);
    assert_int_equal(put(false, conn, 1), KV_ECLOSED);
    assert_int_equal(put(true, net->slots_cap, 1), KV_ECLOSED);
    assert_int_equal(ops->conn_queued(env, conn), 5);
    assert_int_equal(ops->link_queued(env, link), 7);
    assert_int_equal(ops->conn_queued(env, link) + ops->link_queued(env, conn), 0);
    ops->link_close(env, conn);
    ops->conn_close(env, link, true);
    ops->conn_read(env, link, false);
    fd_write(peer, "abc");
    fd_write(client, "de");
    EDGE_UNTIL(&edge, stub.link_bytes == 3 && stub.bytes == 2);
    assert_int_equal(put(false, link, 7), 0);
    ops->link_close(env, link); /* At once. */
    rounds();
    assert_int_equal(uv_net_count(net), 1);
    assert_int_equal(stub.links_closed, 0);
    close(client);
    close(peer);
}

static void output_is_bounded_for_each_client_and_for_all(void **state)
{
    uint64_t a, b, link;
    int fds[] = {come(true, &a), come(true, &b), come(false, &link)};

    (void)state;
    net->clients_out_max = 100;
    assert_int_equal(put(true, a, 101), KV_EBUSY);
    assert_int_equal(put(true, a, 100), 0);
    rounds();
    assert_int_equal(put(true, a, 60), 0);
    assert_int_equal(put(true, b, 41), KV_EBUSY);
    assert_int_equal(put(true, b, 40), 0);
    assert_int_equal(put(true, a, 1), KV_EBUSY);
    assert_int_equal(put(false, link, 1000), 0);
    rounds();
    net->clients_out_max = SIZE_MAX;
    assert_int_equal(put(true, a, UV_SOCK_CLIENT_OUT_MAX + 1), KV_EBUSY);
    assert_int_equal(put(true, a, 1), 0);
    assert_int_equal(put(true, a, UV_SOCK_CLIENT_OUT_MAX - 1), 0);
    assert_int_equal(put(true, a, 1), KV_EBUSY);
    /* Large output with nothing queued before it is written at once. */
    assert_int_equal(put(true, b, UV_SOCK_CLIENT_OUT_MAX), 0);
    assert_in_range(ops->conn_queued(env, b), 1, UV_SOCK_CLIENT_OUT_MAX - 1);
    assert_int_equal(put(false, link, UV_SOCK_CLIENT_OUT_MAX + 1), 0);
    for (int i = 0; i < 3; i++) {
        close(fds[i]);
    }
}

static void small_buffers_are_used_again_and_large_ones_go_back(void **state)
{
    uint64_t id;
    int fd = come(true, &id);

    (void)state;
    for (int i = 0; i < 2; i++) {
        assert_int_equal(put(true, id, 10), 0);
        assert_int_equal(net->spares_count, 0);
        rounds();
        assert_int_equal(net->spares_count, 1);
    }
    assert_int_equal(put(true, id, UV_NET_SPARE_BYTES_MAX + 1), 0);
    ops->conn_close(env, id, true);
    rounds();
    assert_int_equal(net->spares_count, 0);
    close(fd);
}

/* Sends more than the system takes. */
static struct uv_sock *jam(bool is_client, uint64_t id, int fd)
{
    int small = 65536;
    uv_os_fd_t own;

    assert_int_equal(uv_fileno((uv_handle_t *)&sock_of(id)->stream.poll, &own), 0);
    assert_int_equal(setsockopt(own, SOL_SOCKET, SO_SNDBUF, &small, sizeof small), 0);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small), 0);
    assert_int_equal(put(is_client, id, 4 << 20), 0);
    rounds();
    assert_true(sock_of(id)->writing);
    return sock_of(id);
}

static void slow_readers_stay_and_stalled_readers_are_closed(void **state)
{
    (void)state;
    for (uint64_t is_client = 0; is_client < 2; is_client++) {
        uint64_t id, queued, now_ms = sys.now_ms + 500;
        int fd = come(is_client, &id);
        struct uv_sock *s = jam(is_client, id, fd);

        assert_int_equal(s->deadline_ms, sys.now_ms + FIXTURE_SLOW_MS);
        queued = uv_sock_queued(net, id, is_client);
        EDGE_UNTIL(&edge, uv_sock_queued(net, id, is_client) < queued ||
                              recv(fd, zeroes, 65536, MSG_DONTWAIT) == 0);
        /* The loop does not run between these, so nothing more is written. */
        uv_net_sweep(net, now_ms);
        uv_net_sweep(net, now_ms + FIXTURE_SLOW_MS - 1);
        assert_string_equal(logged(), "");
        uv_net_sweep(net, now_ms + FIXTURE_SLOW_MS);
        assert_string_equal(
            logged(),
            is_client ? "<4>client=closed cause=\"stopped reading\" waited_ms=30000\n"
                      : "<4>peer=closed cause=\"stopped reading\" waited_ms=30000\n");
        assert_int_equal(net->stats.stalled, is_client + 1);
        EDGE_UNTIL(&edge, stub.conns_closed + stub.links_closed == is_client + 1);
        close(fd);
    }
}

ssize_t send(int fd, const void *data, size_t len, int flags)
{
    if (sys_fails("send")) {
        errno = sys.rc;
        return -1;
    }
    return syscall(SYS_sendto, fd, data, len, flags, NULL, 0);
}

static void what_cannot_be_written_at_once_goes_later_or_ends_the_socket(void **state)
{
    char got[16] = "";
    uint64_t id;
    int fd = come(true, &id);

    (void)state;
    for (size_t i = 1; i <= 2; i++) {
        sys_fail("send", 0, EAGAIN);
        uv_env_touch(&edge.e);
        assert_int_equal(ops->conn_send(env, id, kv_bytes("abc", 3)), 0);
        EDGE_UNTIL(&edge, !fd_read(fd, got, sizeof got) && strlen(got) == 3 * i &&
                              !sock_of(id)->writing);
    }
    assert_string_equal(got, "abcabc");
    sys_fail("uv_poll_start", 0, UV_EINVAL);
    assert_int_equal(put(true, id, 16 << 20), 0);
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
    close(fd);
}

static void a_closed_client_lingers_for_its_time_and_is_not_heard(void **state)
{
    (void)state;
    for (int stays = 0; stays < 2; stays++) {
        char got[16] = "";
        uint64_t id;
        int fd = come(true, &id);

        uv_env_touch(&edge.e);
        ops->conn_read(env, id, false);
        assert_int_equal(ops->conn_send(env, id, kv_bytes("bye", 3)), 0);
        ops->conn_close(env, id, false);
        EDGE_UNTIL(&edge, fd_read(fd, got, sizeof got));
        assert_string_equal(got, "bye");
        ops->conn_close(env, id, false);
        ops->conn_read(env, id, false);
        fd_write(fd, "more");
        sweep_after(UV_SOCK_LINGER_MS - 1);
        assert_int_equal(uv_net_count(net), 1);
        if (stays) {
            sweep_after(1);
            assert_int_equal(uv_net_count(net), 0);
        }
        close(fd);
        EDGE_UNTIL(&edge, uv_net_count(net) == 0);
    }
    assert_int_equal(stub.bytes + stub.conns_closed, 0);
}

static void links_are_checked_every_50_ms(void **state)
{
    (void)state;
    net->unacked_ms = 1000;
    uv_env_touch(&edge.e);
    rounds();
    assert_int_equal(net->look_ms, sys.now_ms + 50);
    uv_sock_look_all(net, sys.now_ms + 49);
    assert_int_equal(net->look_ms, sys.now_ms + 50);
    uv_sock_look_all(net, sys.now_ms + 50);
    assert_int_equal(net->look_ms, sys.now_ms + 100);
}

static void tls_on_a_plain_port_is_reported(void **state)
{
    static const uint8_t hello[] = {TLS_FIRST_BYTE, 3, 1, 0};
    uint8_t got[64];
    uint64_t id;
    int fd = come(true, &id);

    (void)state;
    fd_write(fd, (const char *)hello);
    EDGE_UNTIL(&edge, sock_of(id)->phase == UV_SOCK_LINGERING);
    assert_int_equal(recv(fd, got, sizeof got, 0), tls_refusal().len);
    assert_memory_equal(got, tls_refusal().data, tls_refusal().len);
    close(fd);
    EDGE_UNTIL(&edge, stub.conns_closed == 1);
    assert_int_equal(stub.bytes, 0);
    /* Only the first byte tells. */
    fd = come(true, &id);
    fd_write(fd, "x");
    EDGE_UNTIL(&edge, stub.bytes == 1);
    fd_write(fd, (const char *)hello);
    EDGE_UNTIL(&edge, stub.bytes == 4);
    close(fd);
}

/* ---- shutdown ---- */

static void a_stop_closes_sockets_of_each_kind_and_tells_nobody(void **state)
{
    uint64_t id;
    int fds[] = {come(true, &id), come(true, &id), come(false, &id)};

    (void)state;
    (void)ops->link_dial(env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_open == 3);
    sys_fail("uv_tcp_connect", 0, 0); /* It begins, and never ends. */
    (void)ops->link_dial(env, "127.0.0.1", edge.peer_port);
    (void)ops->link_dial(env, "4u", edge.peer_port); /* Its name is looked up. */
    assert_int_equal(uv_net_count(net), 7);
    uv_net_stop(net);
    assert_false(net->clients.open || net->peers.open);
    EDGE_UNTIL(&edge, uv_net_count(net) == 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        EDGE_UNTIL(&edge, fd_is_closed(fds[i]));
        close(fds[i]);
    }
    assert_int_equal(stub.links_open, 3);
    assert_int_equal(stub.conns_closed + stub.links_closed, 0);
    assert_string_equal(logged(), "");
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(explains_each_failure_to_listen),
        T(rejected_clients_are_counted_and_logged_once_a_minute),
        T(without_descriptors_connections_are_closed_or_wait),
        T(descriptor_exhaustion_is_logged_once_a_minute),
        T(an_accept_without_memory_waits_for_the_sweep),
        T(an_unreadable_socket_is_reported_only_if_dialled),
        T(sockets_use_nodelay_and_keepalive),
        T(the_node_hears_the_address_as_people_write_it),
        T(a_name_stands_for_its_first_address_of_ipv4_or_else_of_ipv6),
        T(a_name_that_does_not_resolve_is_logged),
        T(each_address_of_a_name_gets_its_turn),
        T(a_slow_lookup_is_used_and_reported),
        T(a_slow_lookup_is_reported_after_its_dial_was_closed),
        T(silent_names_delay_neither_other_names_nor_a_stop),
        T(a_dial_times_out_exactly_at_its_limit),
        T(a_dial_without_memory_halts_the_node),
        T(an_id_counts_only_for_its_own_kind),
        T(output_is_bounded_for_each_client_and_for_all),
        T(small_buffers_are_used_again_and_large_ones_go_back),
        T(slow_readers_stay_and_stalled_readers_are_closed),
        T(what_cannot_be_written_at_once_goes_later_or_ends_the_socket),
        T(a_closed_client_lingers_for_its_time_and_is_not_heard),
        T(links_are_checked_every_50_ms),
        T(tls_on_a_plain_port_is_reported),
        T(a_stop_closes_sockets_of_each_kind_and_tells_nobody),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_net_bounds", tests, NULL, NULL);
}
