/* client/auth.h - how a client gets in: whom it believes, who it is, who refused it.
 *
 *   auth.c      certificates and login, from the options; refusals
 *   conn_tls.c  the bytes of one connection, sealed and opened
 *
 * Threads:  the loop's thread only.
 */
#ifndef KV_CLIENT_AUTH_H
#define KV_CLIENT_AUTH_H

#include "client/client.h"
#include "client/url.h"

/* ---- auth.c ---- */

/* Takes what URL and options say. 0; KV_EINVAL (the log says why), KV_ENOMEM. */
KV_MUST_CHECK int kv_auth_init(struct kv_client *c, const struct url *url);
void kv_auth_close(struct kv_client *c);

/* For a new connection: made anew if its files have changed and are in order. */
struct tls_context *kv_auth_context(struct kv_client *c);

/* What an answer to hello means. 0: calls may go there. Else KV_EDENIED, or an error
 * that may pass, and why[CLIENT_CAUSE_MAX]. */
KV_MUST_CHECK int kv_auth_greeted(struct kv_conn *conn, const struct rpc_reply *hello,
                                  char *why);

/* The connection that has refused the client last, if that was a short while ago and no
 * other one is open; else NULL. Its `cause` says why. */
struct kv_conn *kv_auth_refuser(const struct kv_client *c);

/* A second node has refused as well, or there is none: calls end. */
bool kv_auth_is_denied(const struct kv_client *c);

/* ---- conn_tls.c: what is to be sent gathers in conn->sealed ---- */

/* The socket is connected: begins the handshake. 0, KV_ENOMEM, KV_EDENIED. */
KV_MUST_CHECK int kv_conn_tls_begin(struct kv_conn *conn);
void kv_conn_tls_end(struct kv_conn *conn);

/* Keeps the certificate of the node's authority for kv_authority_pem(). */
void kv_conn_tls_note_authority(struct kv_conn *conn);

/* Goes on with the handshake: as tls_handshake(). */
KV_MUST_CHECK int kv_conn_tls_handshake(struct kv_conn *conn, struct kv_bytes *io_in);

/* Seals hello, with the login. 0 or an error. */
KV_MUST_CHECK int kv_conn_tls_hello(struct kv_conn *conn, struct rpc_request *hello);

/* Makes conn->out of conn->sealed and of `plain`, sealed. 0 or an error. */
KV_MUST_CHECK int kv_conn_tls_seal(struct kv_conn *conn, struct kv_bytes plain);

#endif
