/* client/conn_read.c - the receive path of a connection: decryption, framing and
 * dispatch.
 *
 *   socket ──► io->streams ──decrypt──► io->opened ──► messages
 *
 * Messages are parsed in place, in buffers that all connections share and that
 * therefore stay in the CPU cache. Only an incomplete message is copied to conn->in. */
#include "client/conn_internal.h"

#include "client/auth.h"
#include "client/share.h"

#include <stdio.h>
#include <string.h>

#define RELEASE_OLDEST "0.8.0"

enum {
    /* An empty conn->in above this size is freed. */
    IN_BYTES_KEPT = 4 * CONN_READ_BYTES,
};

static bool is_receiving(const struct kv_conn *conn)
{
    return conn->state == CONN_OPEN || conn->state == CONN_GREETING;
}

/* ---- messages ---- */

static bool is_loopback(const struct sockaddr_storage *addr)
{
    const struct sockaddr_in *v4 = (const struct sockaddr_in *)addr;
    const struct sockaddr_in6 *v6 = (const struct sockaddr_in6 *)addr;

    if (addr->ss_family == AF_INET) {
        return ntohl(v4->sin_addr.s_addr) >> 24 == 127;
    }
    return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr) != 0;
}

static bool release_is_from(const struct rpc_reply *hello, const char *release)
{
    char version[32];

    (void)snprintf(version, sizeof version, "%.*s", (int)hello->version.len,
                   (const char *)hello->version.data);
    return strverscmp(version, release) >= 0;
}

/* Opens a connection whose login has succeeded. Returns false if it was closed
 * instead. */
static bool conn_open(struct kv_conn *conn, const struct rpc_reply *reply)
{
    struct kv_client *c = conn->client;
    char why[CLIENT_CAUSE_MAX];

    if (!kv_route_meet(c, conn, reply, why)) {
        kv_conn_break(conn, KV_ECONNECT, why);
        return false;
    }
    kv_session_time(c, reply->time_ms);
    if (!conn->is_failing) {
        (void)uv_timer_stop(&conn->timer);
    }
    conn->state = CONN_OPEN;
    conn->refused_at = 0;
    conn->failures = 0;
    conn->was_reset = false;
    conn->addr_after = conn->addr_next;
    conn->addr_next = 0; /* A reconnect starts with the first address. */
    kv_conn_opened(conn);
    kv_client_log(c, KV_LOG_INFO, "connected to %s", conn->name);
    kv_health_changed(conn);
    return true;
}

/* Returns KV_ECONNECT and fills `why` if the node's release is too old. A node states
 * none in an error, or to a client that must log in. */
static int release_check(const struct rpc_reply *hello, char *why)
{
    if (hello->error != 0 || hello->version.len == 0 ||
        release_is_from(hello, RELEASE_OLDEST)) {
        return 0;
    }
    (void)snprintf(why, CLIENT_CAUSE_MAX,
                   "the node runs a kvd before " RELEASE_OLDEST
                   "; stop all nodes and start them with kvd " KV_VERSION_STRING
                   ", or use a client of the node's release");
    return KV_ECONNECT;
}

/* Handles the response to hello. Even an error response proves that the peer is a
 * running kvd. Returns false if the connection was closed. */
static bool conn_greeted(struct kv_conn *conn, const struct rpc_reply *reply)
{
    char why[CLIENT_CAUSE_MAX];
    int rc = kv_auth_greeted(conn, reply, why);

    if (rc == 0) {
        rc = release_check(reply, why);
    }
    if (rc != 0) {
        kv_conn_break(conn, rc, why);
        return false;
    }
    KV_ASSERT(conn->addr_next > 0);
    conn->is_local = is_loopback(&conn->addrs[conn->addr_next - 1]);
    if (!conn_open(conn, reply)) {
        return false;
    }
    if (conn->share != NULL) {
        kv_share_opened(conn->share);
    }
    kv_conn_flush(conn);
    return true;
}

void kv_conn_open_member(struct kv_conn *conn)
{
    const struct kv_conn *socket = conn->via->socket;
    const struct kv_client *owner = socket->client;
    struct kv_auth *auth = &conn->client->auth;
    struct rpc_reply hello = {.cluster = owner->cluster, .node = socket->node};

    KV_ASSERT(conn->state == CONN_GREETING && socket->state == CONN_OPEN);
    conn->heard_at = kv_client_now(owner);
    conn->is_suspect = false;
    conn->is_local = socket->is_local;
    conn->round_trip_ms = socket->round_trip_ms;
    if (owner->session.has_time) {
        hello.time_ms = conn->heard_at + owner->session.ahead_ms;
    }
    memcpy(auth->known_as, owner->auth.known_as, sizeof auth->known_as);
    if (auth->wants_pem && auth->pem.len == 0) {
        kv_conn_tls_note_authority(conn);
    }
    if (conn_open(conn, &hello)) {
        kv_share_write_soon(conn);
        kv_conn_settle(conn);
    }
}

/* Completes the call that a response belongs to. Returns false if the connection or the
 * client was closed. */
static bool conn_respond(struct kv_conn *conn, uint32_t msgid, struct kv_bytes message)
{
    struct kv_call *call = conn->slots[msgid % CONN_INFLIGHT_MAX];
    struct kv_conn *sender;
    struct rpc_reply reply;
    int rc;

    if (call != NULL && call->msgid != msgid) {
        call = NULL;
    }
    if (conn->share != NULL) {
        kv_share_answered(conn->share, call, message.len);
    }
    if (call == NULL) {
        return true; /* A late, duplicate or unsolicited response. */
    }
    rc = rpc_reply_decode(&conn->client->io->decoder, message,
                          call->is_checking ? RPC_HELLO : call->request.method, &reply);
    if (rc != 0) {
        kv_conn_break(conn, KV_EPROTO,
                      rc == KV_ENOMEM ? "out of memory for a response"
                                      : "the server's response is malformed");
        return false;
    }
    sender = call->conn;
    kv_call_detach(call);
    kv_call_reply(call, &reply);
    if (sender != conn) {
        kv_conn_settle(sender);
    }
    return conn->state == CONN_OPEN;
}

/* Dispatches one complete message. Returns false if the connection or the client was
 * closed. */
static bool conn_deliver(struct kv_conn *conn, struct kv_bytes message)
{
    struct kv_client *c = conn->client;
    struct rpc_reply reply;
    enum rpc_type type;
    uint32_t msgid;
    int rc = rpc_peek(message, &type, &msgid);

    if (rc != 0 || type == RPC_REQUEST) {
        kv_conn_break(conn, KV_EPROTO,
                      "the server sent a message that is not a response");
        return false;
    }
    if (type == RPC_NOTIFICATION && conn->state == CONN_OPEN) {
        rc = kv_route_leaders(c, message);
        if (rc == KV_ENOTFOUND) {
            rc = kv_watch_deliver(conn, message);
        } else if (rc == 0 && conn->share != NULL) {
            rc = kv_share_leaders(conn->share, message);
        }
        if (rc != 0) {
            kv_conn_break(conn, rc, "a notification is malformed or too large");
            return false;
        }
        return conn->state == CONN_OPEN;
    }
    if (conn->state == CONN_GREETING) {
        rc = KV_EPROTO;
        if (msgid == GREETING_MSGID) {
            rc = rpc_reply_decode(&c->io->decoder, message, RPC_HELLO, &reply);
        }
        if (rc != 0) {
            kv_conn_break(conn, KV_EPROTO, "the response to hello is malformed");
            return false;
        }
        return conn_greeted(conn, &reply);
    }
    return conn_respond(conn, msgid, message);
}

/* ---- bytes ---- */

/* Buffers part of a message. Returns false if the connection was closed. */
static bool conn_keep(struct kv_conn *conn, struct kv_bytes part)
{
    buf_append_bytes(&conn->in, part);
    if (conn->in.error != 0) {
        buf_close(&conn->in);
        kv_conn_break(conn, KV_ECLOSED, uv_strerror(UV_ENOBUFS));
        return false;
    }
    return true;
}

/* Delivers a message whose last or only part is `end`. Returns false if the connection
 * was closed. */
static bool conn_finish(struct kv_conn *conn, struct kv_bytes end)
{
    struct buf *in = &conn->in;
    bool is_open;

    if (in->len == 0) {
        return conn_deliver(conn, end);
    }
    is_open = conn_keep(conn, end);
    if (is_open) {
        is_open = conn_deliver(conn, buf_bytes(in));
    }
    buf_reset(in);
    return is_open;
}

/* Delivers all complete messages and buffers the remainder. */
static void conn_parse(struct kv_conn *conn, struct kv_bytes bytes)
{
    while (bytes.len > 0) {
        size_t used = 0;
        int rc = scan_feed(&conn->scan, bytes.data, bytes.len, &used);

        if (rc == KV_EAGAIN) {
            if (conn->in.len == 0) {
                conn->in_first = conn->scan;
                conn->in_began_at = conn->heard_at;
            }
            (void)conn_keep(conn, bytes);
            return;
        }
        if (rc != 0 && conn->state == CONN_GREETING) {
            kv_conn_break(conn, KV_EPROTO,
                          "the server does not speak the kvd protocol; check that "
                          "this is the client port");
            return;
        }
        if (rc != 0) {
            kv_conn_break(conn, KV_EPROTO, scan_why(&conn->scan));
            return;
        }
        used -= conn->in.len; /* The scanner counted the buffered part too. */
        if (!conn_finish(conn, kv_bytes(bytes.data, used))) {
            return;
        }
        bytes = kv_bytes(bytes.data + used, bytes.len - used);
    }
    if (conn->in.len == 0 && conn->in.cap > IN_BYTES_KEPT) {
        buf_close(&conn->in);
    }
}

/* Decrypts and parses received bytes. Messages that precede a TLS error are still
 * delivered. */
static int conn_decrypt(struct kv_conn *conn, struct kv_bytes sealed)
{
    struct buf *opened = &conn->client->io->opened;
    size_t len = 1;
    int rc;

    buf_reset(opened);
    rc = buf_grow(opened, opened->max);
    while (rc == 0 && len > 0 && is_receiving(conn)) {
        rc = tls_open(conn->tls, &sealed, opened->data, opened->cap, &len,
                      &conn->sealed);
        conn_parse(conn, kv_bytes(opened->data, len));
    }
    return rc;
}

static void conn_read_sealed(struct kv_conn *conn, struct kv_bytes sealed)
{
    int rc = 0;

    if (conn->is_handshaking) {
        rc = kv_conn_tls_handshake(conn, &sealed);
        if (rc == 0) {
            kv_conn_greet(conn);
        }
    }
    if (rc == 0) {
        rc = conn_decrypt(conn, sealed);
    }
    if (is_receiving(conn)) {
        kv_conn_write_sealed(conn);
    }
    if (rc != 0 && rc != KV_EAGAIN && is_receiving(conn)) {
        kv_conn_break_tls(conn, rc);
    }
}

void kv_conn_read(struct stream *stream, const uint8_t *data, ssize_t count)
{
    struct kv_conn *conn = stream->data;
    char cause[CLIENT_CAUSE_MAX];

    if (!is_receiving(conn)) {
        return;
    }
    if (count < 0) {
        const char *what = "the server closed the connection";
        const char *when = "";

        if (count != UV_EOF) {
            what = uv_strerror((int)count);
        }
        if (conn->is_handshaking) {
            when = " during the TLS handshake; the node is overloaded or runs without "
                   "--tls";
        }
        (void)snprintf(cause, sizeof cause, "%s%s", what, when);
        kv_conn_break_socket(conn, KV_ECLOSED, (int)count, cause);
        return;
    }
    conn->heard_at = kv_client_now(conn->client);
    conn->is_suspect = false;
    /* A proxy nearby may accept the connection, and a login may hash a password. Only
     * the first response shows the distance to the node. */
    if (conn->greeted_at != 0) {
        conn->round_trip_ms = (uint32_t)(conn->heard_at - conn->greeted_at);
        conn->greeted_at = 0;
    }
    if (conn->tls != NULL) {
        conn_read_sealed(conn, kv_bytes(data, (size_t)count));
    } else {
        conn_parse(conn, kv_bytes(data, (size_t)count));
    }
    kv_conn_settle(conn);
}

int kv_conn_listen(struct kv_conn *conn)
{
    int rc = stream_open(&conn->stream);

    buf_reset(&conn->in);
    scan_init(&conn->scan, &scan_limits_response);
    if (rc != 0) {
        return rc;
    }
    return stream_read_start(&conn->stream);
}
