/* tests/server/uv/test_uv_handshake.c - TLS over real sockets: steps, bounds, reloads,
 * HTTP. */
#include "tests/lib/uv_fixture.h"

#include <linux/sockios.h>
#include <sys/ioctl.h>

#define NODE_1 "URI:kvd://prod/node/1,IP:10.0.0.1,DNS:localhost,IP:127.0.0.1,IP:::1"

static struct made ca, foreign;
static struct tls_context *root;

static int setup(void **state)
{
    char why[TLS_WHY_BYTES];

    (void)state;
    made_enter();
    ca = made_authority();
    foreign = made_authority();
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1});
    made_dir("root", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    root = made_context((struct tls_source){.dir = "root"});
    sys.now_ms = FIXTURE_BEGIN_MS; /* No deadline passes by itself. */
    edge_open(&edge, 1000, 30000, -1);
    return uv_tls_start(&edge.e, "n", 1, RPC_AUTH_REQUIRED, why);
}

static int teardown(void **state)
{
    (void)state;
    edge_close(&edge);
    tls_context_free(root);
    made_free(ca);
    made_free(foreign);
    made_leave();
    return 0;
}

static void the_node_gets_the_clients_identity_and_then_plaintext(void **state)
{
    static uint8_t big[3000000];
    struct remote g;

    (void)state;
    for (size_t i = 0; i < sizeof big; i++) {
        big[i] = (uint8_t)(i % 251);
    }
    remote_handshake(&g, root, edge.client_port);
    assert_int_equal(stub.conns_open, 0);
    assert_int_equal(tls_seal(g.end.tls, kv_bytes(big, sizeof big), &g.end.out), 0);
    EDGE_UNTIL(&edge, remote_pump(&g)->plain.len == sizeof big);
    assert_memory_equal(g.plain.data, big, sizeof big);
    assert_true(stub.from.is_tls && stub.from.is_loopback);
    assert_string_equal(stub.from.address, "127.0.0.1");
    assert_int_equal(stub.from.name.kind, TLS_ROOT);

    uv_env_touch(&edge.e);
    stub.env->ops->conn_close(stub.env, stub.last_conn, false);
    EDGE_UNTIL(&edge, remote_pump(&g)->end.rc == KV_ECLOSED);
    remote_close(&g);
}

/* A client with a certificate for another service offers it if no CA is named. */
static void the_certificate_request_names_the_ca(void **state)
{
    const STACK_OF(X509_NAME) * names;
    struct remote g;

    (void)state;
    remote_handshake(&g, root, edge.client_port);
    names = SSL_get0_peer_CA_list(g.end.tls->ssl);
    assert_int_equal(sk_X509_NAME_num(names), 1);
    assert_int_equal(
        X509_NAME_cmp(sk_X509_NAME_value(names, 0), X509_get_subject_name(ca.cert)), 0);
    remote_close(&g);
}

/* With Nagle's algorithm, a client sends its first request only after this ACK. */
static void the_end_of_a_handshake_is_acknowledged_at_once(void **state)
{
    struct remote g;
    int unacknowledged = -1;

    (void)state;
    remote_handshake(&g, root, edge.client_port);
    remote_send(&g);
    EDGE_UNTIL(&edge, stub.conns_open == 1);
    assert_int_equal(ioctl(g.fd, SIOCOUTQ, &unacknowledged), 0);
    assert_int_equal(unacknowledged, 0);
    remote_close(&g);
}

static void plain_clients_pass_and_plain_links_only_if_tls_is_optional(void **state)
{
    int client = fd_dial(edge.client_port), link = fd_dial(edge.peer_port), later;

    (void)state;
    assert_int_equal(write(client, "PING", 4) + write(link, "KVP1", 4), 8);
    EDGE_UNTIL(&edge, stub.bytes == 4 && fd_is_closed(link));
    assert_false(stub.from.is_tls);
    assert_int_equal(stub.links_open, 0);
    edge.e.tls.auth = RPC_AUTH_OPTIONAL;
    later = fd_dial(edge.peer_port);
    assert_int_equal(write(later, "KVP1", 4), 4);
    EDGE_UNTIL(&edge, stub.link_bytes == 4);
    close(client);
    close(link);
    close(later);
}

static void silent_sockets_close_unless_tls_is_optional(void **state)
{
    int fd = fd_dial(edge.client_port);

    (void)state;
    EDGE_UNTIL(&edge, edge.e.handshakes.counts[UV_SOCK_CLIENT] == 1);
    uv_net_sweep(&edge.e.net, uv_env_now_ms(&edge.e) + UV_HANDSHAKE_MS);
    EDGE_UNTIL(&edge, fd_is_closed(fd));
    assert_int_equal(stub.conns_open + stub.conns_closed, 0);
    close(fd);

    edge.e.tls.auth = RPC_AUTH_OPTIONAL;
    fd = fd_dial(edge.client_port);
    EDGE_UNTIL(&edge, edge.e.handshakes.counts[UV_SOCK_CLIENT] == 1);
    uv_net_sweep(&edge.e.net, uv_env_now_ms(&edge.e) + UV_HANDSHAKE_MS);
    assert_int_equal(stub.conns_open, 1);
    close(fd);
}

static void handshakes_run_newest_first_and_alternate_between_ports(void **state)
{
    struct tls_context *node = made_context((struct tls_source){.dir = "n", .node = 1});
    struct uv_handshakes *all = &edge.e.handshakes;
    struct remote g[4];
    uint64_t ids[4];

    (void)state;
    all->steps.is_open = false; /* Nobody is woken. */
    for (uint32_t i = 0; i < 4; i++) {
        remote_init(&g[i], i == 0 ? node : root,
                    i == 0 ? edge.peer_port : edge.client_port);
        EDGE_UNTIL(&edge, all->tickets == i + 1);
        ids[i] =
            all->slots[i == 0 ? UV_SOCK_LINK_IN * UV_HANDSHAKE_SLOTS : i - 1].sock->id;
    }
    all->steps.is_open = true;
    uv_handshake_worker_wake(&all->steps);
    uv_run(&edge.e.loop, UV_RUN_NOWAIT);
    assert_int_equal(all->steps.given->count, 4);
    for (uint32_t i = 0; i < 4; i++) {
        const struct uv_sock *s = all->steps.given->steps[i].owner;

        assert_int_equal(s->id, ids[(4 - i) % 4]);
        assert_null(s->tls);
        remote_close(&g[i]);
    }
    tls_context_free(node);
}

static void a_socket_closed_during_its_step_gets_no_event(void **state)
{
    struct uv_handshake *place = edge.e.handshakes.slots;
    struct remote g, next;

    (void)state;
    remote_init(&g, root, edge.client_port);
    EDGE_UNTIL(&edge, place->is_stepping);
    uv_sock_close(place->sock);
    remote_handshake(&next, root, edge.client_port); /* In the same place. */
    remote_send(&next);
    EDGE_UNTIL(&edge, stub.conns_open == 1 && fd_is_closed(g.fd));
    assert_int_equal(edge.e.tls.handshakes, 1);
    remote_close(&g);
    remote_close(&next);
}

static void a_link_in_its_step_closes_when_the_ca_changes(void **state)
{
    struct tls_context *node = made_context((struct tls_source){.dir = "n", .node = 1});
    struct uv_handshake *place =
        &edge.e.handshakes.slots[UV_SOCK_LINK_IN * UV_HANDSHAKE_SLOTS];
    struct remote g;

    (void)state;
    made_dir("n", foreign, foreign, (struct cert_spec){.names = NODE_1});
    made_write_cert("n", "ca.crt", "a", ca);
    remote_init(&g, node, edge.peer_port);
    EDGE_UNTIL(&edge, place->is_stepping);
    uv_tls_reload(&edge.e.tls);
    assert_null(place->sock);
    remote_close(&g);
    tls_context_free(node);
}

static void the_timeout_counts_only_time_spent_waiting_for_the_client(void **state)
{
    struct uv_handshake *place = edge.e.handshakes.slots;
    struct remote g;

    (void)state;
    remote_init(&g, root, edge.client_port);
    EDGE_UNTIL(&edge, place->ticket != 0);
    uv_net_sweep(&edge.e.net, uv_env_now_ms(&edge.e) + UV_HANDSHAKE_MS);
    assert_non_null(place->sock);
    while (!place->is_stepping) {
        uv_run(&edge.e.loop, UV_RUN_ONCE);
    }
    uv_net_sweep(&edge.e.net, uv_env_now_ms(&edge.e) + 2ull * UV_HANDSHAKE_MS);
    assert_non_null(place->sock);
    while (place->steps == 0) {
        uv_run(&edge.e.loop, UV_RUN_ONCE);
    }
    uv_net_sweep(&edge.e.net, uv_env_now_ms(&edge.e) + 8ull * UV_HANDSHAKE_MS);
    assert_null(place->sock);
    remote_close(&g);
}

static void a_flood_evicts_the_oldest_handshake(void **state)
{
    struct tls_context *node = made_context((struct tls_source){.dir = "n", .node = 1});
    int fds[UV_HANDSHAKE_PEER_SLOTS + 20];
    struct remote g;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        fds[i] = fd_dial(edge.peer_port);
    }
    EDGE_UNTIL(&edge,
               edge.e.handshakes.counts[UV_SOCK_LINK_IN] == UV_HANDSHAKE_PEER_SLOTS);
    sys.now_ms += UV_HANDSHAKE_MS - 1;
    remote_handshake(&g, node, edge.peer_port);
    EDGE_UNTIL(&edge, remote_pump(&g) != NULL && stub.links_open == 1);
    assert_int_equal(stub.from.name.node, 1);
    assert_true(fd_is_closed(fds[0]));
    assert_true(edge.e.handshakes.counts[UV_SOCK_LINK_IN] < UV_HANDSHAKE_PEER_SLOTS);
    assert_int_equal(edge.e.net.stats.turned_away, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        close(fds[i]);
    }
    remote_close(&g);
    tls_context_free(node);
}

static void completed_handshakes_defer_the_eviction_of_stalled_ones(void **state)
{
    struct uv_handshakes *all = &edge.e.handshakes;
    struct uv_handshake *places =
        &all->slots[(size_t)UV_SOCK_CLIENT * UV_HANDSHAKE_SLOTS];
    int fds[UV_HANDSHAKE_SLOTS];
    struct remote g;

    (void)state;
    remote_handshake(&g, root, edge.client_port);
    assert_true(all->grace_until_ms >=
                UV_HANDSHAKE_GRACE_MS); /* The first one has earned it, */
    all->grace_until_ms = 0;
    EDGE_UNTIL(&edge, remote_pump(&g) != NULL && stub.conns_open == 1);
    assert_true(all->grace_until_ms > 0); /* and each who is through. */

    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        fds[i] = fd_dial(edge.client_port);
    }
    EDGE_UNTIL(&edge, all->counts[UV_SOCK_CLIENT] == UV_HANDSHAKE_SLOTS);
    assert_int_equal(listen(edge.e.net.clients.fd, 0), 0); /* Its backlog is full. */
    for (uint32_t is_flood = 0; is_flood < 2; is_flood++) {
        for (size_t i = 0; i < UV_HANDSHAKE_SLOTS; i++) {
            places[i].waited_ms = UV_HANDSHAKE_STALL_MS;
            places[i].silent_ms = UINT64_MAX;
        }
        all->grace_until_ms = is_flood ? 0 : UINT64_MAX;
        assert_int_equal(uv_handshakes_make_room(all, UV_SOCK_CLIENT, UINT32_MAX),
                         is_flood);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(fds); i++) {
        close(fds[i]);
    }
    remote_close(&g);
}

static void optional_tls_redials_without_tls(void **state)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), fd = -1;
    socklen_t len = sizeof at;
    uint64_t link = 0;

    (void)state;
    assert_int_equal(bind(listener, (struct sockaddr *)&at, len) | listen(listener, 4),
                     0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    for (int moves = 0; moves < 2; moves++) {
        uint8_t first = 0;

        edge.e.tls.auth = moves ? RPC_AUTH_OPTIONAL : RPC_AUTH_REQUIRED;
        link = stub.env->ops->link_dial(stub.env, "127.0.0.1", ntohs(at.sin_port));
        fd = -1;
        EDGE_UNTIL(&edge, fd >= 0 || (fd = accept(listener, NULL, NULL)) >= 0);
        EDGE_UNTIL(&edge, first != 0 || recv(fd, &first, 1, MSG_DONTWAIT) == 1);
        assert_int_equal(first, TLS_FIRST_BYTE);
        close(fd);
        EDGE_UNTIL(&edge, stub.links_closed == 1 && stub.links_open == (uint64_t)moves);
    }
    assert_int_equal(stub.last_link, link);
    assert_false(stub.from.is_tls);
    close(listener);
}

static void removing_a_ca_closes_only_its_connections(void **state)
{
    struct tls_context *old;
    struct rpc_auth auth = {0};
    struct remote stays, goes, late;

    (void)state;
    made_dir("old", ca, foreign, (struct cert_spec){.names = "URI:kvd://prod/user/a"});
    old = made_context((struct tls_source){.dir = "old"});
    made_write_cert("n", "ca.crt", "a", foreign);
    edge.e.tls.rest_ms = 0;
    sweep_after(UV_TLS_POLL_MS);
    sweep_after(UV_TLS_POLL_MS);
    assert_int_equal(edge.e.tls.reloads, 1);
    remote_handshake(&stays, root, edge.client_port);
    remote_handshake(&goes, old, edge.client_port);
    remote_send(&stays);
    remote_send(&goes);
    EDGE_UNTIL(&edge, stub.conns_open == 2);
    stub.env->ops->certificates(stub.env, &auth);
    assert_int_equal(auth.authorities_count, 2);
    assert_true(auth.authorities[0].signs_node && auth.authorities[1].connections == 1);
    remote_handshake(&late, old, edge.client_port);

    made_write_cert("n", "ca.crt", "w", ca);
    uv_tls_reload(&edge.e.tls);
    EDGE_UNTIL(&edge, remote_pump(&goes)->has_ended && remote_pump(&late)->has_ended);
    remote_write(&stays, "still here");
    EDGE_UNTIL(&edge, remote_has(&stays, "still here"));
    assert_true(stub.conns_open == 2 && stub.conns_closed == 1);

    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://test/node/1"});
    uv_tls_reload(&edge.e.tls);
    assert_int_equal(edge.e.tls.reloads_failed, 1);
    remote_close(&stays);
    remote_close(&goes);
    remote_close(&late);
    tls_context_free(old);
}

static void links_reconnect_only_when_the_ca_changes(void **state)
{
    struct tls_context *node = made_context((struct tls_source){.dir = "n", .node = 1});
    struct remote g;

    (void)state;
    remote_handshake(&g, node, edge.peer_port);
    remote_send(&g);
    EDGE_UNTIL(&edge, stub.links_open == 1);
    made_dir("n", ca, ca, (struct cert_spec){.names = NODE_1});
    uv_tls_reload(&edge.e.tls);
    remote_write(&g, "ping");
    EDGE_UNTIL(&edge, remote_pump(&g) != NULL && stub.link_bytes == 4);

    made_dir("n", foreign, foreign, (struct cert_spec){.names = NODE_1});
    made_write_cert("n", "ca.crt", "a", ca);
    uv_tls_reload(&edge.e.tls);
    EDGE_UNTIL(&edge, stub.links_closed == 1);
    remote_close(&g);
    tls_context_free(node);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(the_node_gets_the_clients_identity_and_then_plaintext),
        T(the_certificate_request_names_the_ca),
        T(the_end_of_a_handshake_is_acknowledged_at_once),
        T(plain_clients_pass_and_plain_links_only_if_tls_is_optional),
        T(silent_sockets_close_unless_tls_is_optional),
        T(handshakes_run_newest_first_and_alternate_between_ports),
        T(a_socket_closed_during_its_step_gets_no_event),
        T(a_link_in_its_step_closes_when_the_ca_changes),
        T(the_timeout_counts_only_time_spent_waiting_for_the_client),
        T(a_flood_evicts_the_oldest_handshake),
        T(completed_handshakes_defer_the_eviction_of_stalled_ones),
        T(optional_tls_redials_without_tls),
        T(removing_a_ca_closes_only_its_connections),
        T(links_reconnect_only_when_the_ca_changes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_handshake", tests, NULL, NULL);
}
