/* client/conn_internal.h - what conn_read.c needs of conn.c, and the other way round.
 *
 * Threads:  the loop's.
 */
#ifndef KV_CLIENT_CONN_INTERNAL_H
#define KV_CLIENT_CONN_INTERNAL_H

#include "client/client.h"

#define GREETING_MSGID (UINT32_MAX - 1) /* No call's: those come after that round. */

/* The connection is of no use any more: closes it and fails its calls. KV_EDENIED: the
 * node has refused the client, or the client the node. */
void kv_conn_break(struct kv_conn *conn, int error, const char *cause);
/* The same when TLS has failed with `error`. */
void kv_conn_break_tls(struct kv_conn *conn, int error);

/* Asks the other side who it is, before anything else goes out. */
void kv_conn_greet(struct kv_conn *conn);
/* Sends what TLS has to say, and hello. */
void kv_conn_write_sealed(struct kv_conn *conn);

/* The socket is connected: begins to read it. 0 or an error of libuv. */
KV_MUST_CHECK int kv_conn_listen(struct kv_conn *conn);
/* As stream_ops.on_read. */
void kv_conn_read(struct stream *stream, const uint8_t *data, ssize_t count);

#endif
