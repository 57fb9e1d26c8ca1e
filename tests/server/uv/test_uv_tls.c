/* tests/server/uv/test_uv_tls.c - certificate reloads and expiry; handshake counters
 * and log lines. */
#include <netinet/tcp.h>

#include "tests/lib/uv_fixture.h"

#define NODE_1 "URI:kvd://prod/node/1,DNS:localhost,IP:127.0.0.1"

static const uint64_t DAY_MS = 1000ull * DAY_S;
static struct uv_tls *const tls = &edge.e.tls;
static struct uv_handshakes *const pool = &edge.e.handshakes;
static struct made ca, foreign;
static struct tls_context *root;
static uint64_t begin_ms; /* On the wall clock, when the certificates were made. */

static void node_dir(struct made by)
{
    made_dir("n", by, by, (struct cert_spec){.names = NODE_1, .until_s = 99 * DAY_S});
}

static int setup(void **state)
{
    char why[TLS_WHY_BYTES];
    struct timespec now;

    (void)state;
    fixture_open(3);
    assert_int_equal(syscall(SYS_clock_gettime, CLOCK_REALTIME, &now), 0);
    begin_ms = sys.wall_ms = ((uint64_t)now.tv_sec - 60) * 1000;
    made_enter();
    ca = made_authority();
    foreign = made_new(NULL, (struct cert_spec){.is_authority = true,
                                                .until_s = 800 * DAY_S,
                                                .common_name = "other"});
    node_dir(ca);
    made_dir("root", ca, ca, (struct cert_spec){.names = "URI:kvd://prod/root"});
    root = made_context((struct tls_source){.dir = "root"});
    return uv_tls_start(&edge.e, "n", 1, RPC_AUTH_REQUIRED, why);
}

static int teardown(void **state)
{
    (void)state;
    fixture_close();
    tls_context_free(root);
    made_free(ca);
    made_free(foreign);
    made_leave();
    return 0;
}

static struct env_tls told(void)
{
    struct env_tls out = {0};

    assert_true(stub.env->ops->tls(stub.env, &out));
    return out;
}

static void counts_are(uint64_t handshakes, uint64_t refusals, uint64_t reloads,
                       uint64_t failed)
{
    assert_int_equal(told().handshakes, handshakes);
    assert_int_equal(told().refusals, refusals);
    assert_int_equal(told().reloads, reloads);
    assert_int_equal(told().reloads_failed, failed);
}

static void enter(struct remote *g, struct tls_context *c, uint16_t port)
{
    uint64_t before = tls->handshakes;

    remote_handshake(g, c, port);
    remote_send(g);
    EDGE_UNTIL(&edge, tls->handshakes == before + 1);
}

/* ---- the certificate directory ---- */

static void changed_files_are_reloaded_once_they_stop_changing(void **state)
{
    (void)state;
    sweep_after(UV_TLS_SETTLE_MS);
    sweep_after(UV_TLS_SETTLE_MS);
    for (uint64_t i = 0; i < 2; i++) {
        node_dir(ca);
        made_write_cert("n", "ca.crt", "a", foreign);
        sweep_after(UV_TLS_POLL_MS); /* Seen, */
        made_write_cert("n", "ca.crt", "w", ca);
        sweep_after(UV_TLS_POLL_MS - 1);
        sweep_after(1); /* and seen to change again. */
        sweep_after(i == 0 ? UV_TLS_SETTLE_MS - 1 : UV_TLS_SETTLE_MS - UV_TLS_POLL_MS);
        counts_are(0, 0, i, 0);
        sweep_after(UV_TLS_POLL_MS);
        assert_string_equal(logged(),
                            "<6>tls=reloaded authorities=1 connections_ended=0\n");
        sweep_after(UV_TLS_SETTLE_MS);
        sweep_after(UV_TLS_SETTLE_MS);
        counts_are(0, 0, i + 1, 0);
    }
}

static void each_file_of_the_dir_is_watched(void **state)
{
    static const char *const names[] = {"ca.crt",     "tls.crt",    "tls.key",
                                        "public.crt", "public.key", "other"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        FILE *file = made_open("n", names[i], "a");

        assert_true(fputs("\n", file) >= 0 && fclose(file) == 0);
        sweep_after(UV_TLS_POLL_MS);
        sweep_after(UV_TLS_SETTLE_MS);
        assert_int_equal(tls->reloads + tls->reloads_failed, KV_MIN(i + 1, (size_t)5));
    }
}

static void files_that_are_refused_leave_the_old_ones_in_force(void **state)
{
    static const char head[] = "<3>tls=not_reloaded old=stays dir=n why=\"";
    struct remote g;

    (void)state;
    made_dir("n", ca, ca, (struct cert_spec){.names = "URI:kvd://test/node/1"});
    uv_tls_reload(tls);
    assert_string_equal(
        logged(),
        "<3>tls=not_reloaded old=stays dir=n why=\"tls.crt belongs to cluster test, "
        "not to prod; install this cluster's certificates\"\n");
    assert_int_equal(unlink("n/tls.key"), 0);
    uv_tls_reload(tls);
    assert_memory_equal(logged(), head, strlen(head));
    assert_true(told().is_stale);
    assert_string_equal(told().own.cluster, "prod");
    enter(&g, root, edge.client_port);
    node_dir(ca);
    assert_int_equal(chmod("n/tls.key", 0644), 0);
    uv_tls_reload(tls);
    assert_string_equal(
        logged(),
        "<4>tls=odd why=\"a private key is readable by all users\" next=\"chmod 600 "
        "n/*.key\"\n"
        "<6>tls=reloaded authorities=1 connections_ended=0\n");
    assert_false(told().is_stale);
    counts_are(1, 0, 1, 2);
    remote_close(&g);
}

static void certificate_expiry_is_logged_once_a_day(void **state)
{
    (void)state;
    sys.wall_ms = begin_ms + 99 * DAY_MS - told().warnings.own_ms - 1;
    sweep_after(UV_TLS_POLL_MS);
    assert_string_equal(logged(), "");
    sys.wall_ms++;
    sweep_after(UV_TLS_POLL_MS);
    assert_string_equal(
        logged(),
        "<4>certificates=ending why=\"node certificate expires in 25 days: kvctl "
        "cert renew prod\"\n");
    sys.wall_ms = begin_ms + 99 * DAY_MS;
    sweep_after(DAY_MS - UV_TLS_POLL_MS);
    assert_string_equal(logged(), "");
    sweep_after(UV_TLS_POLL_MS);
    assert_string_equal(
        logged(),
        "<3>certificates=ended why=\"node certificate has expired: kvctl cert "
        "renew prod\"\n");
    /* New files are validated at once. */
    sys.wall_ms = begin_ms;
    made_dir(
        "n", ca, ca,
        (struct cert_spec){.names = NODE_1, .from_s = -9 * DAY_S, .until_s = DAY_S});
    uv_tls_reload(tls);
    (void)logged();
    sweep_after(UV_TLS_POLL_MS);
    assert_string_equal(
        logged(),
        "<4>certificates=ending why=\"node certificate expires in 1 day: kvctl "
        "cert renew prod\"\n");
}

static void cas_are_reported_with_expiry_and_connections(void **state)
{
    struct tls_context *old;
    struct rpc_auth auth = {0};
    struct remote g[6];

    (void)state;
    made_dir("old", ca, foreign, (struct cert_spec){.names = "URI:kvd://prod/user/a"});
    old = made_context((struct tls_source){.dir = "old"});
    made_write_cert("n", "ca.crt", "w", foreign);
    made_write_cert("n", "ca.crt", "a", ca);
    uv_tls_reload(tls);
    assert_string_equal(logged(),
                        "<6>tls=reloaded authorities=2 connections_ended=0\n");
    for (int i = 0; i < 5; i++) {
        enter(&g[i], i % 2 == 0 ? old : root,
              i < 3 ? edge.client_port : edge.http_port);
    }
    stub.env->ops->certificates(stub.env, &auth);
    assert_int_equal(auth.until_ms, begin_ms + 99 * DAY_MS);
    assert_int_equal(auth.warn_ms, 99 * DAY_MS / 4);
    assert_int_equal(auth.authority_warn_ms, 60 * DAY_MS);
    assert_int_equal(told().authority_until_ms, begin_ms + 900 * DAY_MS);
    assert_int_equal(auth.authorities_count, 2);
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(auth.authorities[i].until_ms,
                         begin_ms + (800 + 100 * i) * DAY_MS);
        assert_int_equal(auth.authorities[i].signs_node, i);
        assert_int_equal(auth.authorities[i].connections, 2 - i);
        assert_memory_equal(auth.authorities[i].hash,
                            tls_context_info(tls->context)->authorities[i].hash,
                            TLS_HASH_BYTES);
    }
    remote_handshake(&g[5], old, edge.http_port);
    made_write_cert("n", "ca.crt", "w", ca);
    uv_tls_reload(tls);
    assert_string_equal(logged(),
                        "<6>tls=reloaded authorities=1 connections_ended=3\n");
    EDGE_UNTIL(&edge, remote_pump(&g[5])->has_ended);
    for (int i = 0; i < 5; i++) {
        EDGE_UNTIL(&edge, remote_pump(&g[i])->has_ended == (i % 2 == 0));
    }
    counts_are(5, 1, 2, 0);
    for (int i = 0; i < 6; i++) {
        remote_close(&g[i]);
    }
    tls_context_free(old);
}

static void a_start_without_memory_says_so(void **state)
{
    (void)state;
    SKIP_UNLESS_CALLOC_CAN_FAIL();
    for (int skips = 0; skips < 2; skips++) {
        char why[TLS_WHY_BYTES] = "";

        fixture_close();
        fixture_open(3);
        sys_fail("calloc", skips, 0);
        assert_int_equal(uv_tls_start(&edge.e, "n", 1, RPC_AUTH_REQUIRED, why),
                         KV_ENOMEM);
        assert_string_equal(why, "out of memory");
    }
}

/* ---- handshakes ---- */

static void refusals_are_all_counted_and_a_few_are_logged(void **state)
{
    (void)state;
    for (uint64_t i = 0; i < 2 * (UV_TLS_LINES_MAX + 1); i++) {
        int fd = fd_dial(edge.peer_port);
        bool is_last = i % (UV_TLS_LINES_MAX + 1) == UV_TLS_LINES_MAX;

        fd_write(fd, "KVP1");
        EDGE_UNTIL(&edge, fd_is_closed(fd));
        close(fd);
        assert_string_equal(
            logged(),
            is_last
                ? ""
                : "<4>tls=refused port=peer other=127.0.0.1 why=\"the peer connected "
                  "without TLS; start it with --tls, or start this node with "
                  "--insecure until all nodes use TLS\"\n");
        counts_are(0, i + 1, 0, 0);
        if (is_last) {
            sweep_after(UV_TLS_POLL_MS);
        }
    }
}

static void an_untrusted_client_gets_an_alert_and_causes_no_event(void **state)
{
    static const char line[] = "<4>tls=refused port=client other=127.0.0.1 why=\"";
    struct tls_context *untrusted;
    struct remote g;
    const char *text;

    (void)state;
    made_dir("s", ca, foreign, (struct cert_spec){.names = "URI:kvd://prod/root"});
    untrusted = made_context((struct tls_source){.dir = "s"});
    remote_handshake(&g, untrusted, edge.client_port);
    EDGE_UNTIL(&edge, remote_pump(&g)->has_ended);
    assert_int_equal(g.end.rc, KV_EDENIED);
    text = logged();
    assert_memory_equal(text, line, strlen(line));
    assert_null(strstr(text, "out of memory"));
    /* This connection is evicted first when the pool is full. */
    assert_int_equal(pool->counts[UV_SOCK_CLIENT], 1);
    assert_false(uv_handshakes_make_room(pool, UV_SOCK_CLIENT, 1));
    assert_int_equal(pool->counts[UV_SOCK_CLIENT], 0);
    remote_close(&g);
    rounds();
    counts_are(0, 1, 0, 0);
    assert_int_equal(stub.conns_open + stub.conns_closed, 0);
    tls_context_free(untrusted);
}

static void a_record_that_was_changed_ends_the_connection(void **state)
{
    struct remote g;

    (void)state;
    enter(&g, root, edge.client_port);
    remote_write(&g, "one");
    remote_write(&g, "three");
    g.end.out.data[g.end.out.len - 1] ^= 1;
    EDGE_UNTIL(&edge, remote_pump(&g)->has_ended && stub.conns_closed == 1);
    assert_true(stub.bytes <= 3);
    remote_close(&g);
}

static void the_waits_of_a_handshake_add_up(void **state)
{
    const struct uv_handshake *place = pool->slots;

    (void)state;
    for (uint64_t i = 0; i < 2; i++) {
        int fd = fd_dial(edge.client_port);

        EDGE_UNTIL(&edge, place->sock != NULL);
        assert_int_equal(option_of(&place->sock->stream.poll, IPPROTO_TCP, TCP_NODELAY),
                         1);
        sweep_after(1000);
        fd_write(fd, "\x16");
        EDGE_UNTIL(&edge, place->steps == 1);
        sweep_after(700);
        fd_write(fd, "\x03");
        EDGE_UNTIL(&edge, place->steps == 2);
        assert_int_equal(place->waited_ms, 1700);
        sweep_after(UV_HANDSHAKE_MS - 1700 - 1);
        counts_are(0, i, 0, 0);
        sweep_after(1);
        counts_are(0, i + 1, 0, 0);
        EDGE_UNTIL(&edge, fd_is_closed(fd));
        close(fd);
    }
}

static void a_silent_client_is_not_counted_as_refused(void **state)
{
    int fds[] = {fd_dial(edge.client_port), fd_dial(edge.peer_port)};

    (void)state;
    tls->auth = RPC_AUTH_OPTIONAL;
    EDGE_UNTIL(&edge, uv_net_count(&edge.e.net) == 2);
    sweep_after(UV_HANDSHAKE_MS - 1);
    assert_int_equal(pool->counts[UV_SOCK_CLIENT] + pool->counts[UV_SOCK_LINK_IN], 2);
    sweep_after(1);
    assert_int_equal(stub.conns_open, 1);
    assert_int_equal(stub.links_open + stub.links_closed, 0);
    assert_int_equal(uv_net_count(&edge.e.net), 1);
    counts_are(0, 0, 0, 0);
    close(fds[0]);
    close(fds[1]);
}

static void the_oldest_stalled_handshake_is_evicted_when_full(void **state)
{
    int fds[5];

    (void)state;
    sys.timer = &pool->retry;
    for (uint32_t i = 0; i < 3; i++) {
        fds[i] = fd_dial(edge.client_port);
        EDGE_UNTIL(&edge, pool->counts[UV_SOCK_CLIENT] == i + 1);
    }
    assert_int_equal(pool->grace_until_ms, sys.now_ms + UV_HANDSHAKE_GRACE_MS);
    sys.now_ms += UV_HANDSHAKE_GRACE_MS - 1;
    fds[3] = fd_dial(edge.client_port);
    EDGE_UNTIL(&edge, edge.e.net.clients.blocked);
    assert_int_equal(sys.timer_ms, UV_HANDSHAKE_RETRY_MS);
    assert_int_equal(pool->counts[UV_SOCK_CLIENT], 3);
    sys.now_ms++;
    EDGE_UNTIL(&edge, fd_is_closed(fds[0]) && !edge.e.net.clients.blocked);
    fds[4] = fd_dial(edge.client_port);
    EDGE_UNTIL(&edge, fd_is_closed(fds[1]) && !edge.e.net.clients.blocked);
    assert_false(fd_is_closed(fds[2]) || fd_is_closed(fds[3]) || fd_is_closed(fds[4]));
    assert_int_equal(edge.e.net.stats.turned_away, 0);
    for (int i = 0; i < 5; i++) {
        close(fds[i]);
    }
}

static void a_peer_counts_as_stalled_sooner_than_a_client(void **state)
{
    int fd = fd_dial(edge.peer_port);

    (void)state;
    EDGE_UNTIL(&edge, pool->counts[UV_SOCK_LINK_IN] == 1);
    sys.timer = &pool->retry;
    sys.now_ms += UV_HANDSHAKE_STALL_MS - 1;
    assert_true(uv_handshakes_make_room(pool, UV_SOCK_LINK_IN, 2));
    assert_false(uv_handshakes_make_room(pool, UV_SOCK_LINK_IN, 1));
    assert_int_equal(pool->counts[UV_SOCK_LINK_IN], 1);
    sys.now_ms++;
    assert_false(uv_handshakes_make_room(pool, UV_SOCK_LINK_IN, 1));
    assert_int_equal(pool->counts[UV_SOCK_LINK_IN], 0);
    assert_int_equal(sys.timer_ms, 1);
    assert_true(uv_handshakes_make_room(pool, UV_SOCK_LINK_IN, 1));
    close(fd);
}

static void each_completed_handshake_adds_bounded_wait_time(void **state)
{
    struct remote g[2];

    (void)state;
    enter(&g[0], root, edge.client_port);
    assert_int_equal(pool->grace_until_ms, sys.now_ms + UV_HANDSHAKE_GRACE_MS);
    remote_handshake(&g[1], root, edge.client_port);
    rounds();
    sys.now_ms += UV_HANDSHAKE_GRACE_MS + 500;
    remote_send(&g[1]);
    EDGE_UNTIL(&edge, stub.conns_open == 2);
    assert_int_equal(pool->grace_until_ms, sys.now_ms + UV_HANDSHAKE_STALL_MS);
    rounds();
    assert_null(pool->steps.given);
    remote_close(&g[0]);
    remote_close(&g[1]);
}

static void a_link_that_was_dialled_has_tls_and_is_not_dialled_again(void **state)
{
    const struct env_ops *ops = stub.env->ops;
    uint64_t link;

    (void)state;
    tls->auth = RPC_AUTH_OPTIONAL;
    link = ops->link_dial(stub.env, "127.0.0.1", edge.peer_port);
    assert_false(ops->link_is_preparing(stub.env, link)); /* It is connecting. */
    EDGE_UNTIL(&edge, ops->link_is_preparing(stub.env, link));
    EDGE_UNTIL(&edge, stub.links_open == 2);
    assert_false(ops->link_is_preparing(stub.env, link));
    assert_int_equal(stub.last_link, link);
    assert_true(stub.from.is_tls && stub.from.name.node == 1);
    uv_env_touch(&edge.e);
    assert_int_equal(ops->link_send(stub.env, link, kv_bytes("hello", 5)), 0);
    assert_in_range(ops->link_queued(stub.env, link), 6, tls_sealed_bytes(5));
    EDGE_UNTIL(&edge, stub.link_bytes == 5);
    ops->link_close(stub.env, stub.last_link_in);
    EDGE_UNTIL(&edge, stub.links_closed == 1 && uv_net_count(&edge.e.net) == 0);
    counts_are(2, 0, 0, 0);
}

static void a_node_without_tls_is_logged_only_if_auth_is_required(void **state)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    socklen_t len = sizeof at;

    (void)state;
    assert_int_equal(bind(listener, (struct sockaddr *)&at, len), 0);
    assert_int_equal(listen(listener, 4), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &len), 0);
    for (uint64_t moves = 0; moves < 2; moves++) {
        char got[8] = "";
        uint64_t link;
        int fd = -1, again = -1;

        tls->auth = moves ? RPC_AUTH_OPTIONAL : RPC_AUTH_REQUIRED;
        link = stub.env->ops->link_dial(stub.env, "127.0.0.1", ntohs(at.sin_port));
        EDGE_UNTIL(&edge, fd >= 0 || (fd = accept(listener, NULL, NULL)) >= 0);
        assert_true(write(fd, tls_refusal().data, tls_refusal().len) > 0);
        EDGE_UNTIL(&edge, stub.links_closed == 1 && stub.links_open == moves);
        assert_int_equal(
            strstr(logged(), "port=peer other=127.0.0.1 why=\"it does not speak TLS") !=
                NULL,
            !moves);
        close(fd);
        if (moves) {
            EDGE_UNTIL(&edge,
                       again >= 0 || (again = accept(listener, NULL, NULL)) >= 0);
            uv_env_touch(&edge.e);
            assert_int_equal(
                stub.env->ops->link_send(stub.env, link, kv_bytes("KVP1", 4)), 0);
            fd_write(again, "\x16ok");
            EDGE_UNTIL(&edge, !fd_read(again, got, sizeof got) &&
                                  strcmp(got, "KVP1") == 0 && stub.link_bytes == 3);
            close(again);
            EDGE_UNTIL(&edge, stub.links_closed == 2);
        }
    }
    counts_are(0, 1, 0, 0);
    assert_int_equal(stub.links_denied, 1);
    close(listener);
}

/* In the tests of tunnels, this environment is all three nodes. */
static void first_leg_open(uint64_t ends[2], uint64_t legs[2])
{
    ends[0] = stub.env->ops->link_dial(stub.env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_open == 2);
    legs[0] = stub.last_link_in;
}

static void tunnel_complete(uint64_t ends[2], uint64_t legs[2])
{
    const struct env_ops *ops = stub.env->ops;

    legs[1] = ops->link_dial_plain(stub.env, "127.0.0.1", edge.peer_port);
    EDGE_UNTIL(&edge, stub.links_open == 3);
    assert_false(stub.from.is_tls);
    ops->link_join(stub.env, legs[0], legs[1]);
    ops->link_secure(stub.env, ends[0]);
    EDGE_UNTIL(&edge, stub.links_open == 5);
    assert_true(stub.from.is_tls && sock_of(ends[0])->outer != NULL);
    ends[1] = stub.last_link_in;
}

/* TLS would notice a lost or repeated byte. */
static void a_tunnel_nests_tls_and_holds_little_for_a_slow_reader(void **state)
{
    static const uint8_t big[24 << 20];
    const struct env_ops *ops = stub.env->ops;
    uint64_t ends[2], legs[2];

    (void)state;
    first_leg_open(ends, legs);
    tunnel_complete(ends, legs);

    for (size_t i = 0; i < 2; i++) {
        const struct uv_sock *full = sock_of(legs[1 - i]);

        uv_sock_read_end(sock_of(ends[1 - i]));
        uv_env_touch(&edge.e);
        assert_int_equal(ops->link_send(stub.env, ends[i], kv_bytes(big, sizeof big)),
                         0);
        EDGE_UNTIL(&edge, full->writing);
        edge_spin(&edge, 50);
        assert_in_range(full->out.cap + full->flying.cap, 0, ENV_JOIN_BYTES_MAX / 2);
        uv_sock_read_begin(sock_of(ends[1 - i]));
        EDGE_UNTIL(&edge, stub.link_bytes == (i + 1) * sizeof big);
    }

    /* The intermediate node cannot add bytes of its own. */
    uv_env_touch(&edge.e);
    assert_int_equal(ops->link_send(stub.env, legs[0], kv_bytes_str("KVP1 forged")), 0);
    EDGE_UNTIL(&edge, uv_sock_open_link(&edge.e.net, ends[0]) == NULL);
    assert_int_equal(stub.link_bytes, 2 * sizeof big);
}

/* Only the session with the intermediate node has certificates of that CA. */
static void a_tunnel_ends_when_its_intermediate_nodes_ca_is_removed(void **state)
{
    struct tls_source source = tls->source;
    struct tls_context *own, *old;
    uint64_t ends[2], legs[2];

    (void)state;
    made_dir("old", ca, foreign, (struct cert_spec){.names = NODE_1});
    made_write_cert("old", "ca.crt", "a", foreign);
    source.dir = "old";
    old = made_context(source);
    made_write_cert("n", "ca.crt", "a", foreign);
    uv_tls_reload(tls);
    own = tls->context;
    tls->context = old;
    first_leg_open(ends, legs);
    tls->context = own;
    tunnel_complete(ends, legs);

    uv_tls_reload(tls);
    assert_non_null(uv_sock_open_link(&edge.e.net, ends[0]));
    made_write_cert("n", "ca.crt", "w", ca);
    uv_tls_reload(tls);
    /* The loop has not run, so the closing of a leg cannot have caused this. */
    assert_null(uv_sock_open_link(&edge.e.net, ends[0]));
    assert_non_null(uv_sock_open_link(&edge.e.net, ends[1]));
    tls_context_free(old);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(changed_files_are_reloaded_once_they_stop_changing),
        T(each_file_of_the_dir_is_watched),
        T(files_that_are_refused_leave_the_old_ones_in_force),
        T(certificate_expiry_is_logged_once_a_day),
        T(cas_are_reported_with_expiry_and_connections),
        T(a_start_without_memory_says_so),
        T(refusals_are_all_counted_and_a_few_are_logged),
        T(an_untrusted_client_gets_an_alert_and_causes_no_event),
        T(a_record_that_was_changed_ends_the_connection),
        T(the_waits_of_a_handshake_add_up),
        T(a_silent_client_is_not_counted_as_refused),
        T(the_oldest_stalled_handshake_is_evicted_when_full),
        T(a_peer_counts_as_stalled_sooner_than_a_client),
        T(each_completed_handshake_adds_bounded_wait_time),
        T(a_link_that_was_dialled_has_tls_and_is_not_dialled_again),
        T(a_node_without_tls_is_logged_only_if_auth_is_required),
        T(a_tunnel_nests_tls_and_holds_little_for_a_slow_reader),
        T(a_tunnel_ends_when_its_intermediate_nodes_ca_is_removed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_tls", tests, NULL, NULL);
}
