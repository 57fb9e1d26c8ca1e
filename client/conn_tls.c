/* client/conn_tls.c - the bytes of one connection, sealed and opened.
 *
 *   socket ──► received ──open──► in
 *   out ──seal──► sealed ──swap──► out ──► socket
 *
 * What TLS has to say by itself waits in `sealed`, so records leave in their order.
 */
#include "client/door.h"

#include "tls/secret.h"

enum {
    RECORD_BYTES = 16 * 1024, /* Plain ones, at most. */
    HELLO_BYTES_MAX = 1024,
};

/* ---- life ---- */

int kv_conn_tls_begin(struct kv_conn *conn)
{
    struct kv_bytes none = {0};
    int rc;

    KV_ASSERT(conn->tls == NULL);
    buf_reset(&conn->sealed);
    rc = tls_new(kv_door_context(conn->client), TLS_IS_CLIENT, conn->host, &conn->tls);
    if (rc != 0) {
        return rc;
    }
    conn->is_shaking = true;
    rc = tls_shake(conn->tls, &none, &conn->sealed);
    return rc == KV_EAGAIN ? 0 : rc;
}

void kv_conn_tls_end(struct kv_conn *conn)
{
    if (conn->tls != NULL) {
        tls_free(conn->tls);
    }
    conn->tls = NULL;
    conn->is_shaking = false;
    buf_close(&conn->received);
    buf_close(&conn->sealed);
}

void kv_conn_tls_note_authority(struct kv_conn *conn)
{
    struct buf *pem = &conn->client->door.pem;
    bool is_known;

    buf_reset(pem);
    is_known = tls_peer_authority_pem(conn->tls, pem);
    buf_append(pem, "", 1);
    if (!is_known || pem->error != 0) {
        buf_reset(pem);
    }
}

/* ---- in ---- */

int kv_conn_tls_take(struct kv_conn *conn, size_t count)
{
    const struct kv_door *door = &conn->client->door;
    struct kv_bytes rest = kv_bytes(conn->received.data, count);
    struct buf *in = &conn->in;
    size_t opened;
    int rc;

    if (conn->is_shaking) {
        rc = tls_shake(conn->tls, &rest, &conn->sealed);
        if (rc != 0) {
            return rc == KV_EAGAIN ? 0 : rc;
        }
        conn->is_shaking = false;
        if (door->wants_pem && door->pem.len == 0) {
            kv_conn_tls_note_authority(conn);
        }
    }
    do {
        if (buf_grow(in, RECORD_BYTES) != 0) {
            in->error = 0;
            return KV_ENOMEM;
        }
        opened = 0;
        rc = tls_open(conn->tls, &rest, in->data + in->len, in->cap - in->len, &opened,
                      &conn->sealed);
        in->len += opened;
    } while (rc == 0 && opened > 0);
    return rc;
}

/* ---- out ---- */

int kv_conn_tls_hello(struct kv_conn *conn, struct rpc_request *hello)
{
    const struct kv_door *door = &conn->client->door;
    struct buf plain;
    int rc;

    if (door->secret[0] != '\0') {
        hello->options.user = kv_bytes_str(door->user);
        hello->options.secret = kv_bytes_str(door->secret);
        hello->options.has |= RPC_OPT_BIT(RPC_OPT_user) | RPC_OPT_BIT(RPC_OPT_secret);
    }
    buf_init(&plain, HELLO_BYTES_MAX);
    rc = buf_grow(&plain, HELLO_BYTES_MAX); /* If it grew later, a copy would stay. */
    if (rc == 0) {
        rpc_request_encode(&plain, hello);
        KV_ASSERT(plain.error == 0);
        rc = tls_seal(conn->tls, buf_bytes(&plain), &conn->sealed);
        secret_wipe(plain.data, plain.len);
    }
    buf_close(&plain);
    return rc;
}

int kv_conn_tls_seal(struct kv_conn *conn)
{
    struct buf plain = conn->out;
    int rc = plain.len > 0 ? tls_seal(conn->tls, buf_bytes(&plain), &conn->sealed) : 0;

    KV_ASSERT(!conn->is_writing);
    conn->out = conn->sealed;
    conn->sealed = plain;
    buf_reset(&conn->sealed);
    return rc != 0 ? rc : conn->out.error;
}
