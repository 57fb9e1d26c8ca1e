/* client/conn_tls.c - the TLS handshake and encryption of one connection.
 *
 *   io->unsealed ──encrypt──► conn->out ──► socket
 *
 * Records that TLS itself generates wait in conn->sealed and precede the next write, so
 * that all records are sent in order. */
#include "client/auth.h"

#include "client/share.h"
#include "common/tls/secret.h"

enum {
    HELLO_BYTES_MAX = 1024,
};

/* ---- lifecycle ---- */

int kv_conn_tls_begin(struct kv_conn *conn)
{
    struct kv_bytes none = {0};
    int rc;

    KV_ASSERT(conn->tls == NULL);
    buf_reset(&conn->sealed);
    rc = tls_new(kv_auth_context(conn->client), TLS_IS_CLIENT, conn->host, &conn->tls);
    if (rc != 0) {
        return rc;
    }
    conn->is_handshaking = true;
    rc = tls_handshake(conn->tls, &none, &conn->sealed);
    return rc == KV_EAGAIN ? 0 : rc;
}

void kv_conn_tls_end(struct kv_conn *conn)
{
    if (conn->tls != NULL) {
        tls_destroy(conn->tls);
    }
    conn->tls = NULL;
    conn->is_handshaking = false;
    buf_close(&conn->sealed);
}

void kv_conn_tls_note_authority(struct kv_conn *conn)
{
    struct buf *pem = &conn->client->auth.pem;
    const struct kv_conn *socket = conn->via != NULL ? conn->via->socket : conn;
    bool is_known = false;

    buf_reset(pem);
    if (socket->tls != NULL) {
        is_known = tls_peer_authority_pem(socket->tls, pem);
    }
    buf_append(pem, "", 1);
    if (!is_known || pem->error != 0) {
        buf_reset(pem);
    }
}

/* ---- receiving ---- */

int kv_conn_tls_handshake(struct kv_conn *conn, struct kv_bytes *io_in)
{
    const struct kv_auth *auth = &conn->client->auth;
    int rc = tls_handshake(conn->tls, io_in, &conn->sealed);

    conn->is_handshaking = rc != 0;
    if (rc == 0 && auth->wants_pem && auth->pem.len == 0) {
        kv_conn_tls_note_authority(conn);
    }
    return rc;
}

/* ---- sending ---- */

int kv_conn_tls_hello(struct kv_conn *conn, struct rpc_request *hello)
{
    const struct kv_auth *auth = &conn->client->auth;
    struct buf plain;
    int rc;

    if (auth->secret[0] != '\0') {
        hello->options.user = kv_bytes_str(auth->user);
        hello->options.secret = kv_bytes_str(auth->secret);
        hello->options.has |= RPC_OPT_BIT(RPC_OPT_user) | RPC_OPT_BIT(RPC_OPT_secret);
    }
    buf_init(&plain, HELLO_BYTES_MAX);
    /* Allocate up front: a reallocation would leave an unwiped copy of the secret. */
    rc = buf_grow(&plain, HELLO_BYTES_MAX);
    if (rc == 0) {
        rpc_request_encode(&plain, hello);
        KV_ASSERT(plain.error == 0);
        rc = tls_seal(conn->tls, buf_bytes(&plain), &conn->sealed);
        secret_wipe(plain.data, plain.len);
    }
    buf_close(&plain);
    return rc;
}

int kv_conn_tls_seal(struct kv_conn *conn, struct kv_bytes plain)
{
    KV_ASSERT(!conn->is_writing);
    buf_reset(&conn->out);
    buf_append_bytes(&conn->out, buf_bytes(&conn->sealed));
    if (conn->sealed.error != 0 || conn->out.error != 0) {
        return KV_ENOMEM;
    }
    buf_reset(&conn->sealed);
    if (plain.len == 0) {
        return 0;
    }
    return tls_seal(conn->tls, plain, &conn->out);
}
