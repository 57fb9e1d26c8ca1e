/* client/auth.h - TLS and authentication in libkv.
 *
 * auth.c handles the client's certificates and credentials, and tracks the nodes that
 * rejected them. conn_tls.c runs TLS on one connection.
 *
 * Threads: the loop's thread only. */
#ifndef KV_CLIENT_AUTH_H
#define KV_CLIENT_AUTH_H

#include "client/client.h"
#include "client/url.h"

/* ---- auth.c ---- */

/* Reads the credentials and certificates from the URL and the options. Returns 0,
 * KV_ENOMEM, or KV_EINVAL after logging the reason. */
KV_MUST_CHECK int kv_auth_init(struct kv_client *c, const struct url *url);
void kv_auth_close(struct kv_client *c);

/* Gives the zeroed client `c` the certificates and credentials of `from`. */
void kv_auth_copy(struct kv_client *c, const struct kv_client *from);
/* Returns true if both clients use one TLS context, or none, and equal credentials. */
bool kv_auth_is_same(const struct kv_client *a, const struct kv_client *b);
/* Reloads the certificates as kv_auth_context() does. Returns a hash that changes with
 * their files, or 0 without TLS. */
uint64_t kv_auth_files(struct kv_client *c);

/* Returns the TLS context for a new connection. It is reloaded first if the certificate
 * files have changed and are valid. */
struct tls_context *kv_auth_context(struct kv_client *c);

/* Evaluates the response to hello. Returns 0 if the connection may carry calls.
 * Otherwise returns KV_EDENIED or a transient error, with a message in
 * why[CLIENT_CAUSE_MAX]. */
KV_MUST_CHECK int kv_auth_greeted(struct kv_conn *conn, const struct rpc_reply *hello,
                                  char *why);

/* Returns the connection whose node rejected the client most recently; its `cause` has
 * the reason. Returns NULL if there was no recent rejection, or if another connection
 * is open. */
struct kv_conn *kv_auth_refuser(const struct kv_client *c);

/* Returns true if calls should fail with KV_EDENIED: the only node, or at least two
 * and most of the endpoints, rejected the client. */
bool kv_auth_is_denied(const struct kv_client *c);

/* ---- conn_tls.c: handshake output accumulates in conn->sealed ---- */

/* Starts the handshake on a connected socket. Returns 0, KV_ENOMEM or KV_EDENIED. */
KV_MUST_CHECK int kv_conn_tls_begin(struct kv_conn *conn);
void kv_conn_tls_end(struct kv_conn *conn);

/* Saves the certificate of the node's CA for kv_authority_pem(). */
void kv_conn_tls_note_authority(struct kv_conn *conn);

/* Continues the handshake. Returns the result of tls_handshake(). */
KV_MUST_CHECK int kv_conn_tls_handshake(struct kv_conn *conn, struct kv_bytes *io_in);

/* Adds the credentials to `hello` and encrypts it. Returns 0 or an error. */
KV_MUST_CHECK int kv_conn_tls_hello(struct kv_conn *conn, struct rpc_request *hello);

/* Fills conn->out with conn->sealed followed by the encryption of `plain`. Returns 0 or
 * an error. */
KV_MUST_CHECK int kv_conn_tls_seal(struct kv_conn *conn, struct kv_bytes plain);

#endif
