/* server/uv/uv_tunnel.c - copies between joined sockets, and nests TLS sessions. */
#include "server/uv/uv_tunnel.h"

#include <sys/socket.h>

#include "common/base/err.h"
#include "server/uv/uv_env.h"

/* ---- the intermediate node ---- */

static void mate_set(struct uv_net *net, uint64_t id, uint64_t mate)
{
    struct uv_sock *s = uv_sock_open_link(net, id);

    if (s != NULL) {
        s->mate = mate;
    }
}

void uv_tunnel_join(struct uv_net *net, uint64_t a, uint64_t b)
{
    mate_set(net, a, b);
    mate_set(net, b, a);
}

void uv_tunnel_copy(struct uv_sock *s, struct kv_bytes bytes)
{
    struct uv_sock *mate = uv_sock_open_link(s->net, s->mate);

    if (mate == NULL) {
        uv_sock_close(s);
        return;
    }
    if (uv_sock_send(s->net, s->mate, false, bytes) != 0) {
        uv_sock_close(s);
        return;
    }
    uv_sock_flush(mate);
    if (mate->writing) {
        uv_sock_read_end(s);
    }
}

void uv_tunnel_drained(const struct uv_sock *s)
{
    struct uv_sock *mate = uv_sock_open_link(s->net, s->mate);

    if (mate != NULL) {
        uv_sock_read_begin(mate);
    }
}

/* ---- the node that opened the tunnel ---- */

void uv_tunnel_secure(struct uv_net *net, uint64_t id)
{
    struct uv_sock *s = uv_sock_open_link(net, id);

    if (s != NULL) {
        KV_ASSERT(s->kind == UV_SOCK_LINK_OUT && s->outer == NULL);
        s->outer = s->tls;
        s->tls = NULL;
        uv_handshake_begin(s);
        s->may_redial = false;
    }
}

void uv_tunnel_wrap(struct uv_sock *s, size_t mark)
{
    struct buf inner;

    buf_init(&inner, s->out.max);
    buf_append(&inner, s->out.data + mark, s->out.len - mark);
    buf_rewind(&s->out, mark);
    if (inner.error != 0 || tls_seal(s->outer, buf_bytes(&inner), &s->out) != 0) {
        buf_rewind(&s->out, mark);
        (void)shutdown(s->stream.fd, SHUT_RDWR);
    }
    buf_close(&inner);
}

void uv_tunnel_unwrap(struct uv_sock *s, struct kv_bytes in)
{
    uint8_t *inner = s->net->e->tls.plain + UV_TLS_PLAIN_BYTES;
    struct buf reply;
    size_t len = 1;

    buf_init(&reply, TLS_HANDSHAKE_BYTES_MAX);
    while (len > 0 && s->phase != UV_SOCK_CLOSING) {
        /* kvd sends no TLS message that needs a reply. */
        if (tls_open(s->outer, &in, inner, UV_TLS_PLAIN_BYTES, &len, &reply) != 0 ||
            reply.len > 0) {
            uv_sock_close(s);
        } else if (len > 0) {
            uv_handshake_received(s, kv_bytes(inner, len));
        }
    }
    buf_close(&reply);
}
