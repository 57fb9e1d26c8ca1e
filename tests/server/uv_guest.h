/* tests/server/uv_guest.h - the far end of a socket, plain or with TLS.
 *
 * To be included by one .c file of a test program.
 */
#ifndef KV_TESTS_SERVER_UV_GUEST_H
#define KV_TESTS_SERVER_UV_GUEST_H

#include <arpa/inet.h>
#include <errno.h>
#include <sys/socket.h>

#include "tests/server/uv_stub_node.h"
#include "tests/common/certs.h"
#include "common/tls/tls_internal.h"

static struct edge edge;

/* The far end of a socket. */
struct principal {
    int fd;
    struct end end, wire; /* wire.out: received, and not yet opened. */
    struct buf plain;
    bool has_ended;
};

static inline int dial(uint16_t port)
{
    struct sockaddr_in at = {.sin_family = AF_INET,
                             .sin_port = htons(port),
                             .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    assert_int_equal(connect(fd, (struct sockaddr *)&at, sizeof at), 0);
    return fd;
}

static inline bool is_ended(int fd)
{
    char byte;
    ssize_t got = recv(fd, &byte, 1, MSG_DONTWAIT);

    return got == 0 || (got < 0 && errno != EAGAIN);
}

static inline void principal_send(struct principal *g)
{
    ssize_t sent = g->end.out.len == 0 ? 0
                                       : send(g->fd, g->end.out.data, g->end.out.len,
                                              MSG_DONTWAIT | MSG_NOSIGNAL);

    end_drop(&g->end, sent > 0 ? (size_t)sent : 0);
}

/* Sends what it has made before, then takes what came. */
static inline struct principal *principal_pump(struct principal *g)
{
    uint8_t block[65536];
    ssize_t got;

    principal_send(g);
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

static inline void principal_init(struct principal *g, struct tls_context *c,
                                  uint16_t port)
{
    bool is_node = port == edge.peer_port;

    *g = (struct principal){.fd = dial(port)};
    end_init(&g->end, c, is_node ? TLS_DIALS_NODE : TLS_IS_CLIENT,
             is_node ? NULL : "localhost");
    assert_int_equal(SSL_set_alpn_protos(g->end.tls->ssl, NULL, 0), 0);
    buf_init(&g->wire.out, 64u << 20);
    buf_init(&g->plain, 64u << 20);
    principal_send(principal_pump(g));
}

/* Its last message of the handshake is not sent yet. */
static inline void principal_handshake(struct principal *g, struct tls_context *c,
                                       uint16_t port)
{
    principal_init(g, c, port);
    EDGE_UNTIL(&edge, g->end.rc == 0 || principal_pump(g)->end.rc == 0);
}

static inline void principal_say(struct principal *g, const char *text)
{
    assert_int_equal(tls_seal(g->end.tls, kv_bytes_str(text), &g->end.out), 0);
}

static inline bool principal_has(struct principal *g, const char *text)
{
    principal_pump(g);
    return g->plain.len > 0 &&
           memmem(g->plain.data, g->plain.len, text, strlen(text)) != NULL;
}

static inline void principal_close(struct principal *g)
{
    close(g->fd);
    end_close(&g->end);
    buf_close(&g->wire.out);
    buf_close(&g->plain);
}

#endif
