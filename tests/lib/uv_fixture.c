/* tests/lib/uv_fixture.c - drives and checks the event loop; remote ends of sockets. */
#include "tests/lib/uv_fixture.h"

#include <sys/mman.h>

struct edge edge;

/* ---- the event loop ---- */

/* A socket has a deadline exactly while it waits, and the deadline is bounded. */
static void sock_check(const struct uv_sock *s)
{
    uint64_t most_ms = s->writing                      ? s->net->slow_ms
                       : s->resolving                  ? UV_NET_LOOKUP_MS
                       : s->phase == UV_SOCK_DIALING   ? UV_NET_DIAL_MS
                       : s->phase == UV_SOCK_LINGERING ? UV_SOCK_LINGER_MS
                       : s->handshake == NULL          ? 0
                       : s->kind == UV_SOCK_MONITORING ? UV_SOCK_MONITORING_MS
                                                       : UV_HANDSHAKE_MS;

    assert_true(s->magic == UV_SOCK_MAGIC);
    if (s->phase == UV_SOCK_CLOSING) {
        assert_true(s->deadline_ms == 0 && !s->in_flush && !s->in_links);
        return;
    }
    assert_int_equal(s->deadline_ms != 0, most_ms != 0);
    assert_true(s->deadline_ms <= uv_env_now_ms(s->net->e) + most_ms);
    assert_true(s->in_flush || s->writing || s->out.len == 0);
    assert_true(s->writing || s->queued == s->out.len);
    assert_true(!s->writing || s->stream.unsent.len <= s->stalled_bytes);
    assert_int_equal(s->in_links, uv_sock_is_link(s) && s->phase != UV_SOCK_DIALING &&
                                      s->handshake == NULL);
    assert_true(s->handshake == NULL ||
                (s->handshake->sock == s && s->phase != UV_SOCK_OPEN));
}

void edge_check(struct edge *self)
{
    const struct uv_net *net = &self->e.net;
    uint32_t counts[UV_SOCK_KINDS_COUNT] = {0}, taken = 0, timed = 0, links = 0;
    size_t queued = 0;

    for (uint32_t i = 0; i < net->slots_cap; i++) {
        const struct uv_sock *s = net->slots[i];

        if (s != NULL) {
            sock_check(s);
            taken++;
            counts[s->kind]++;
            timed += s->deadline_ms != 0;
            links += s->in_links;
            queued += s->kind == UV_SOCK_CLIENT ? s->queued : 0;
        }
    }
    assert_int_equal(taken + net->slots_free_count, net->slots_cap);
    assert_true(memcmp(counts, net->counts, sizeof counts) == 0);
    assert_int_equal(queued, net->clients_queued);
    for (const struct uv_sock *s = net->timed; s != NULL; s = s->timed_next) {
        timed--;
    }
    for (const struct uv_sock *s = net->links; s != NULL; s = s->links_next) {
        links--;
    }
    assert_int_equal(timed, 0);
    assert_int_equal(links, 0);
}

void edge_close(struct edge *self)
{
    edge_check(self);
    uv_env_close(&self->e);
}

void edge_round(struct edge *self)
{
    do {
        uv_run(&self->e.loop, UV_RUN_NOWAIT);
    } while (self->e.dirty && self->e.node != NULL && !self->e.halted);
}

void edge_spin(struct edge *self, unsigned ms)
{
    uint64_t end = uv_hrtime() + (uint64_t)ms * 1000000;

    do {
        edge_round(self);
        uv_sleep(1);
    } while (uv_hrtime() < end);
    edge_check(self);
}

void fixture_open(uint32_t max_connections)
{
    memset(&sys, 0, sizeof sys);
    sys.now_ms = FIXTURE_BEGIN_MS;
    sys.log_fd = memfd_create("log", MFD_CLOEXEC);
    edge_open(&edge, max_connections, FIXTURE_SLOW_MS, sys.log_fd);
    edge.log.is_journal = true; /* Lines have no timestamp. */
    assert_int_equal(uv_timer_stop(&edge.e.sweep), 0);
}

const char *logged(void)
{
    static char text[16384];
    ssize_t got = pread(sys.log_fd, text, sizeof text - 1, sys.log_at);

    assert_true(got >= 0);
    sys.log_at += got;
    text[got] = '\0';
    return text;
}

void fixture_close(void)
{
    assert_null(sys.failing);
    edge_close(&edge);
    close(sys.log_fd);
    memset(&sys, 0, sizeof sys);
}

void rounds(void)
{
    for (int i = 0; i < 4; i++) {
        edge_round(&edge);
    }
    edge_check(&edge);
}

void sweep_after(uint64_t ms)
{
    rounds();
    sys.now_ms += ms;
    uv_timer_set_repeat(&edge.e.sweep, 1);
    assert_int_equal(uv_timer_again(&edge.e.sweep), 0);
    uv_timer_set_repeat(&edge.e.sweep, 0);
    while (uv_is_active((uv_handle_t *)&edge.e.sweep)) {
        edge_round(&edge);
    }
    rounds();
}

struct uv_sock *sock_of(uint64_t id)
{
    return edge.e.net.slots[id & ((1u << UV_SOCK_SLOT_BITS) - 1)];
}

int option_of(const void *handle, int level, int name)
{
    int value = -1;
    socklen_t len = sizeof value;
    uv_os_fd_t fd;

    assert_int_equal(uv_fileno(handle, &fd), 0);
    assert_int_equal(getsockopt(fd, level, name, &value, &len), 0);
    return value;
}

/* ---- remote ends ---- */

int fd_dial(uint16_t port)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_port = htons(port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    return fd;
}

void fd_write(int fd, const char *text)
{
    assert_int_equal(send(fd, text, strlen(text), MSG_NOSIGNAL), strlen(text));
}

bool fd_is_closed(int fd)
{
    char byte;
    ssize_t got = recv(fd, &byte, 1, MSG_DONTWAIT);

    return got == 0 || (got < 0 && errno != EAGAIN);
}

bool fd_read(int fd, char *text, size_t size)
{
    size_t len = strlen(text);
    ssize_t got;

    while ((got = recv(fd, text + len, size - 1 - len, MSG_DONTWAIT)) > 0) {
        len += (size_t)got;
    }
    text[len] = '\0';
    return got == 0 || errno != EAGAIN;
}

void remote_send(struct remote *g)
{
    ssize_t sent = g->end.out.len == 0 ? 0
                                       : send(g->fd, g->end.out.data, g->end.out.len,
                                              MSG_DONTWAIT | MSG_NOSIGNAL);

    end_drop(&g->end, sent > 0 ? (size_t)sent : 0);
}

struct remote *remote_pump(struct remote *g)
{
    uint8_t block[65536];
    ssize_t got;

    remote_send(g);
    while ((got = recv(g->fd, block, sizeof block, MSG_DONTWAIT)) > 0) {
        buf_append(&g->wire.out, block, (size_t)got);
    }
    g->has_ended |= got == 0 || errno != EAGAIN;
    end_step(&g->end, &g->wire, SIZE_MAX);
    if (g->end.rc == 0) {
        g->end.rc = end_open(&g->end, &g->wire, &g->plain);
    }
    return g;
}

void remote_init(struct remote *g, struct tls_context *c, uint16_t port)
{
    bool is_node = port == edge.peer_port;

    *g = (struct remote){.fd = fd_dial(port)};
    end_init(&g->end, c, is_node ? TLS_DIALS_NODE : TLS_IS_CLIENT,
             is_node ? NULL : "localhost");
    assert_int_equal(SSL_set_alpn_protos(g->end.tls->ssl, NULL, 0), 0);
    buf_init(&g->wire.out, 64u << 20);
    buf_init(&g->plain, 64u << 20);
    remote_send(remote_pump(g));
}

void remote_handshake(struct remote *g, struct tls_context *c, uint16_t port)
{
    remote_init(g, c, port);
    EDGE_UNTIL(&edge, g->end.rc == 0 || remote_pump(g)->end.rc == 0);
}

void remote_write(struct remote *g, const char *text)
{
    assert_int_equal(tls_seal(g->end.tls, kv_bytes_str(text), &g->end.out), 0);
}

bool remote_has(struct remote *g, const char *text)
{
    remote_pump(g);
    return g->plain.len > 0 &&
           memmem(g->plain.data, g->plain.len, text, strlen(text)) != NULL;
}

void remote_close(struct remote *g)
{
    close(g->fd);
    end_close(&g->end);
    buf_close(&g->wire.out);
    buf_close(&g->plain);
}
