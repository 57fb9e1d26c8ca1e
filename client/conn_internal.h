/* client/conn_internal.h - functions shared by conn.c, conn_read.c and share.c.
 *
 * Threads: the loop's thread only. */
#ifndef KV_CLIENT_CONN_INTERNAL_H
#define KV_CLIENT_CONN_INTERNAL_H

#include "client/client.h"

/* The msgid of hello. It cannot collide, because calls are sent only after the
 * response. */
#define GREETING_MSGID (UINT32_MAX - 1)

/* Closes the connection and fails its calls. KV_EDENIED means that the node rejected
 * the client, or that the client rejected the node's certificate. */
void kv_conn_break(struct kv_conn *conn, int error, const char *cause);
/* Like kv_conn_break(), after a socket operation has failed with libuv's `status`. */
void kv_conn_break_socket(struct kv_conn *conn, int error, int status,
                          const char *cause);
/* Calls kv_conn_break() for the TLS error `error`. */
void kv_conn_break_tls(struct kv_conn *conn, int error);

/* Sends hello, which must precede all other requests. */
void kv_conn_greet(struct kv_conn *conn);
/* Writes the pending TLS records, including an encrypted hello. */
void kv_conn_write_sealed(struct kv_conn *conn);

/* Calls kv_conn_open_member() from the conn's timer, where callbacks may run. */
void kv_conn_open_soon(struct kv_conn *conn);
/* Opens a member of an open share, as if it had received the share's hello response. */
void kv_conn_open_member(struct kv_conn *conn);

/* Starts reading from a connected socket. Returns 0 or a libuv error. */
KV_MUST_CHECK int kv_conn_listen(struct kv_conn *conn);
/* Implements stream_ops.on_read. */
void kv_conn_read(struct stream *stream, const uint8_t *data, ssize_t count);

#endif
