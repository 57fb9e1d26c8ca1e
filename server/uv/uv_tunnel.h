/* server/uv/uv_tunnel.h - the sockets of indirect links (server/peer/README.md).
 *
 * The intermediate node copies between two joined sockets. It reads one only while the
 * kernel has taken all output of the other, so each direction holds about one read.
 *
 * The node that opened the tunnel runs its TLS session with the far end inside the one
 * with the intermediate node, which is then the socket's `outer` session.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_TUNNEL_H
#define KV_SERVER_UV_UV_TUNNEL_H

#include "server/uv/uv_sock.h"

/* These implement env_ops.link_join and env_ops.link_secure. */
void uv_tunnel_join(struct uv_net *net, uint64_t a, uint64_t b);
void uv_tunnel_secure(struct uv_net *net, uint64_t id);

/* Sends the input of a joined socket on its mate. Closes the socket if that fails. */
void uv_tunnel_copy(struct uv_sock *s, struct kv_bytes bytes);
/* Resumes reading from the mate, after the kernel has taken all output of `s`. */
void uv_tunnel_drained(const struct uv_sock *s);

/* Encrypts the output from `mark` on with the outer session. After an error it removes
 * that output and shuts the socket down, so that the next read or write closes it. */
void uv_tunnel_wrap(struct uv_sock *s, size_t mark);
/* Decrypts input with the outer session, and passes it to the inner one. */
void uv_tunnel_unwrap(struct uv_sock *s, struct kv_bytes in);

#endif
