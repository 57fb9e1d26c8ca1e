/* client/conn.c - one connection to one node: resolve, connect, pipeline, break.
 *
 * Nothing here decides what happens to a call: a broken connection hands each of its
 * calls to kv_call_failed(), saying whether it may have been sent. No error is
 * reported from inside kv_conn_take(): what fails at once fails in the next turn.
 */
#include "client/conn_internal.h"

#include "client/auth.h"
#include "client/share.h"
#include "common/base/step_size.h"
#include "common/io/std_streams.h"
#include "common/tls/secret.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    RECONNECT_FIRST_MS = 20, /* Doubles with each failure in a row, */
    RECONNECT_MAX_MS = 1000, /* up to this; then jitter over all of it. */
    REFUSED_MS = 1000, /* Until a node that has refused the client is asked again. */
    PASSWORD_MS =
        5000, /* For hello, at least: passwords wait in a queue to be hashed. */
    IN_BYTES_MAX = KV_RESPONSE_BYTES_MAX + 2 * CONN_READ_BYTES,
    CAUSE_PART_MAX = 96,
};

static void conn_connect(struct kv_conn *conn);
static void conn_step_timeout(struct kv_conn *conn);

/* ---- rings of calls ---- */

/* Moves all of `from` into the empty `to`. */
static void ring_move(struct call_link *from, struct call_link *to)
{
    call_link_init(to);
    if (from->next != from) {
        *to = *from;
        to->next->prev = to;
        to->prev->next = to;
        call_link_init(from);
    }
}

static struct kv_call *ring_first(const struct call_link *ring)
{
    _Static_assert(offsetof(struct kv_call, link) == 0, "a link is its call");
    return ring->next == ring ? NULL : (struct kv_call *)ring->next;
}

/* ---- life ---- */

void kv_conn_name(struct kv_conn *conn, const char *host, uint32_t port)
{
    (void)snprintf(conn->host, sizeof conn->host, "%s", host);
    (void)snprintf(conn->port, sizeof conn->port, "%u", port);
    (void)address_print(conn->host, port, conn->name);
    conn->is_retired = false;
    conn->addrs_count = 0;
    conn->failures = 0;
    conn->retry_at = 0;
    conn->refused_at = 0;
    conn->health = (struct kv_health){.changed_at = kv_client_now(conn->client)};
}

struct kv_conn *kv_conn_new(struct kv_client *c, uint32_t place, const char *host,
                            uint32_t port)
{
    struct kv_conn *conn = kv_mem_zalloc(sizeof *conn);

    if (conn == NULL) {
        return NULL;
    }
    conn->client = c;
    conn->place = place;
    kv_conn_name(conn, host, port);
    call_link_init(&conn->queued);
    call_link_init(&conn->sent);
    for (uint32_t i = 0; i < CONN_INFLIGHT_MAX; i++) {
        conn->slots_free[i] = (uint16_t)(CONN_INFLIGHT_MAX - 1 - i);
    }
    conn->slots_free_count = CONN_INFLIGHT_MAX;
    buf_init(&conn->out, CONN_OUT_BYTES_MAX);
    buf_init(&conn->in, IN_BYTES_MAX);
    buf_init(&conn->sealed, CONN_OUT_BYTES_MAX);
    return conn;
}

void kv_conn_free(struct kv_conn *conn)
{
    KV_ASSERT(conn->calls_count == 0 && !conn->gai_busy);
    KV_ASSERT(conn->calls_bytes == 0 && conn->slots_free_count == CONN_INFLIGHT_MAX);
    buf_close(&conn->out);
    buf_close(&conn->in);
    kv_mem_free(conn->share);
    kv_mem_free(conn);
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct kv_conn *conn = handle->data;

    kv_client_unhold(conn->client);
}

static void on_tcp_closed(struct stream *stream)
{
    struct kv_conn *conn = stream->data;
    struct kv_client *c = conn->client;

    conn->state = CONN_IDLE;
    conn->is_writing = false;
    kv_conn_tls_end(conn);
    if (ring_first(&conn->queued) != NULL ||
        (conn->share != NULL && conn->share->members_count > 0)) {
        conn_connect(conn);
    }
    kv_client_unhold(c);
}

/* Closes the socket's handle; its close callback makes the connection idle. */
static void tcp_close(struct kv_conn *conn)
{
    conn->is_left = false;
    conn->is_slow = false;
    conn->health.failing_at = 0;
    if (conn->via != NULL) {
        kv_share_leave(conn);
        return;
    }
    conn->state = CONN_CLOSING;
    kv_watch_conn_lost(conn);
    stream_close(&conn->stream);
}

/* The socket's handle is live and not closing, or the conn is a member of a share. */
static bool has_tcp(const struct kv_conn *conn)
{
    return conn->state == CONN_CONNECTING || conn->state == CONN_GREETING ||
           conn->state == CONN_OPEN;
}

void kv_conn_end(struct kv_conn *conn)
{
    KV_ASSERT(conn->calls_count == 0);
    if (conn->state == CONN_PACED) {
        call_link_remove(&conn->paced);
    }
    if (conn->gai_busy) {
        lookup_cancel(&conn->gai);
    }
    if (conn->has_timer) {
        uv_close((uv_handle_t *)&conn->timer, on_timer_closed);
    }
    if (has_tcp(conn)) {
        tcp_close(conn);
    }
}

void kv_conn_drop_page(struct kv_conn *conn, const struct kv_call *call)
{
    if (call->op == KV_OP_RANGE && conn->in.len > 0) {
        conn->is_suspect = true;
    }
}

void kv_conn_settle(struct kv_conn *conn)
{
    /* A ping must not keep a silent connection open. */
    if (conn->is_suspect && conn->calls_count == 1 && conn->ping != NULL &&
        conn->ping->conn == conn && conn->state == CONN_OPEN) {
        kv_call_cancel(conn->ping);
    }
    if ((conn->is_suspect || conn->is_retired) && conn->calls_count == 0 &&
        conn->state == CONN_OPEN) {
        kv_client_log(conn->client, KV_LOG_DEBUG, "closing %s: %s", conn->name,
                      conn->is_suspect ? "the node stopped responding"
                                       : "the node is not in the cluster map");
        conn->addr_next = conn->addr_after;
        tcp_close(conn);
    }
}

/* ---- failing ---- */

static bool is_opening(const struct kv_conn *conn)
{
    return conn->state == CONN_CONNECTING || conn->state == CONN_GREETING;
}

static void on_timer(uv_timer_t *timer)
{
    struct kv_conn *conn = timer->data;

    if (conn->is_failing) {
        kv_conn_break(conn, conn->error, conn->cause);
    } else if (conn->via != NULL) {
        kv_conn_open_member(conn);
    } else if (conn->state == CONN_RESOLVING) {
        kv_conn_break(conn, KV_ECONNECT, "the name server has not answered");
    } else if (is_opening(conn)) {
        conn_step_timeout(conn);
    } else if (conn->state == CONN_IDLE && ring_first(&conn->queued) != NULL) {
        conn_connect(conn);
    }
}

static void timer_start(struct kv_conn *conn, uint64_t after_ms)
{
    uv_update_time(conn->client->loop);
    (void)uv_timer_start(&conn->timer, on_timer, after_ms, 0);
}

void kv_conn_open_soon(struct kv_conn *conn)
{
    timer_start(conn, 0);
}

/* Breaks the connection in the next turn of the loop. */
static void conn_fail_soon(struct kv_conn *conn, int error, int uv_error,
                           const char *what)
{
    conn->is_failing = true;
    conn->error = error;
    (void)snprintf(conn->cause, sizeof conn->cause, "%s: %s", what,
                   uv_strerror(uv_error));
    timer_start(conn, 0);
}

void kv_conn_abandon(struct kv_conn *conn)
{
    struct kv_conn *socket = conn->via != NULL ? conn->via->socket : conn;

    socket->addr_next = socket->addr_after;
    conn_fail_soon(socket, KV_ECLOSED, UV_ETIMEDOUT, "the node serves no requests");
}

/* Hands every call of a ring to kv_call_failed(). Callbacks may do what they want
 * meanwhile, so each step takes the first one that is still there. */
static void calls_fail(struct call_link *ring, int error, enum kv_outcome outcome,
                       const char *cause)
{
    struct kv_call *call;

    while ((call = ring_first(ring)) != NULL) {
        kv_call_detach(call);
        kv_call_failed(call, error, outcome, cause);
    }
}

void kv_conn_empty(struct kv_conn *conn)
{
    calls_fail(&conn->queued, KV_ECLOSED, KV_OUTCOME_NOT_DONE,
               "the node stopped responding");
    kv_conn_settle(conn);
}

/* The error of calls that have waited for a connection in vain. */
static int unsent_error(const struct kv_conn *conn, int error)
{
    if (error == KV_EDENIED) {
        return kv_auth_is_denied(conn->client) ? KV_EDENIED : KV_ECONNECT;
    }
    return error == KV_EBUSY || error == KV_ENOLEADER ? error : KV_ECONNECT;
}

static void conn_break(struct kv_conn *conn, int error, const char *cause)
{
    struct kv_client *c = conn->client;
    bool was_open = conn->state == CONN_OPEN;
    struct call_link queued;
    struct call_link sent;
    uint64_t top;

    conn->is_failing = false;
    if (cause != conn->cause) {
        (void)snprintf(conn->cause, sizeof conn->cause, "%s", cause);
    }
    (void)uv_timer_stop(&conn->timer);
    if (has_tcp(conn)) {
        tcp_close(conn);
    } else if (conn->state == CONN_RESOLVING) {
        conn->state = CONN_IDLE;
    }
    if (!was_open) {
        top = (uint64_t)RECONNECT_FIRST_MS << KV_MIN(conn->failures, 6);
        conn->failures++;
        conn->retry_at =
            kv_client_now(c) + prng_between(&c->prng, 1, KV_MIN(top, RECONNECT_MAX_MS));
    }
    conn->refused_at = error == KV_EDENIED ? kv_client_now(c) : 0;
    if (error == KV_EDENIED) {
        conn->retry_at = conn->refused_at + REFUSED_MS;
    }
    kv_client_log(c, KV_LOG_WARN, "%s: %s", conn->name, conn->cause);
    kv_health_changed(conn);
    ring_move(&conn->queued, &queued);
    call_link_init(&sent);
    if (was_open) { /* Otherwise they were sent on a share, which may still answer. */
        ring_move(&conn->sent, &sent);
    }
    kv_route_suspect(c, conn);
    /* Those that were never handed to the system are certainly not done. */
    calls_fail(&sent, error, KV_OUTCOME_UNKNOWN, conn->cause);
    calls_fail(&queued, was_open ? KV_ECLOSED : unsent_error(conn, error),
               KV_OUTCOME_NOT_DONE, conn->cause);
    if (conn->share != NULL) {
        kv_share_broken(conn->share, error);
    }
}

void kv_conn_break(struct kv_conn *conn, int error, const char *cause)
{
    conn->was_reset = false;
    conn_break(conn, error, cause);
}

void kv_conn_break_socket(struct kv_conn *conn, int error, int status,
                          const char *cause)
{
    conn->was_reset = status == UV_ECONNRESET || status == UV_EPIPE;
    conn_break(conn, error, cause);
}

/* An address that only the map has may lead to anybody: what happens there is no
 * refusal. */
void kv_conn_break_tls(struct kv_conn *conn, int error)
{
    if (error == KV_EDENIED) {
        kv_conn_break(conn,
                      conn->state == CONN_GREETING && conn->is_endpoint ? KV_EDENIED
                                                                        : KV_ECLOSED,
                      tls_why(conn->tls));
    } else {
        kv_conn_break(conn, error,
                      error == KV_ENOMEM ? "out of memory for TLS"
                                         : "the server closed the connection");
    }
}

/* ---- connecting ---- */

void kv_keep_slow_connections(struct kv_client *c, uint32_t limit_ms)
{
    c->slow_connect_ms = limit_ms;
    c->has_prompt_node = false;
}

/* A step of connecting has taken `waits_ms`, so the queued calls try another node. The
 * attempt ends too, unless the client keeps slow connections. */
static void conn_step_timeout(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;
    const char *step = conn->is_handshaking           ? "TLS handshake"
                       : conn->state == CONN_GREETING ? "response to hello"
                                                      : "connection";
    bool is_kept = !c->has_prompt_node && conn->share == NULL &&
                   !kv_conn_has_untried(conn) &&
                   kv_client_now(c) < conn->started_at + c->slow_connect_ms;
    char cause[CLIENT_CAUSE_MAX];
    struct call_link queued;

    if (is_kept || conn->is_slow) {
        (void)snprintf(cause, sizeof cause, "no %s in time", step);
    } else {
        (void)snprintf(cause, sizeof cause, "no %s within %u ms", step, conn->waits_ms);
    }
    if (!is_kept) {
        kv_conn_break(conn, KV_ECONNECT, cause);
        return;
    }
    conn->is_slow = true;
    conn->failures++;
    timer_start(conn, conn->waits_ms);
    kv_client_log(c, KV_LOG_WARN, "%s: %s", conn->name, cause);
    ring_move(&conn->queued, &queued);
    calls_fail(&queued, KV_ECONNECT, KV_OUTCOME_NOT_DONE, cause);
}

void kv_conn_opened(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;

    c->has_prompt_node |= !conn->is_slow;
    for (uint32_t i = 0; !c->has_prompt_node && i < c->conns_count; i++) {
        if (is_opening(c->conns[i]) && c->conns[i]->via == NULL) {
            timer_start(c->conns[i], 0); /* Its calls return to this connection. */
        }
    }
    conn->is_slow = false;
}

static void on_connect(uv_connect_t *request, int status)
{
    struct kv_conn *conn = request->data;
    int rc;

    if (conn->state != CONN_CONNECTING) {
        return; /* Closed meanwhile. */
    }
    if (status != 0 && conn->addr_next < conn->addrs_count) {
        tcp_close(conn); /* Then on_tcp_closed() goes on with the next address. */
        return;
    }
    if (status != 0) {
        kv_conn_break_socket(conn, KV_ECONNECT, status, uv_strerror(status));
        return;
    }
    conn->state = CONN_GREETING;
    conn->greeted_at = kv_client_now(conn->client);
    timer_start(conn, conn->waits_ms); /* Each round trip has the whole time. */
    rc = kv_conn_listen(conn);
    if (rc != 0) {
        kv_conn_break(conn, KV_ECONNECT, uv_strerror(rc));
        return;
    }
    if (conn->client->auth.trust == NULL) {
        kv_conn_greet(conn);
        return;
    }
    rc = kv_conn_tls_begin(conn);
    if (rc != 0) {
        kv_conn_break_tls(conn, rc);
        return;
    }
    kv_conn_write_sealed(conn);
}

/* Tries the next known address. */
static void conn_connect_address(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;
    const struct sockaddr *addr = (struct sockaddr *)&conn->addrs[conn->addr_next++];
    int rc;

    (void)std_streams_hold(); /* The program may have closed them since kv_new(). */
    rc = stream_init(&conn->stream, &c->io->streams, c->loop, conn);
    if (rc != 0) {
        conn->state = CONN_IDLE;
        conn_fail_soon(conn, KV_ECONNECT, rc, "socket");
        return;
    }
    c->handles++;
    conn->connect.data = conn;
    conn->state = CONN_CONNECTING;
    rc = uv_tcp_connect(&conn->connect, &conn->stream.tcp, addr, on_connect);
    if (rc != 0) {
        conn_fail_soon(conn, KV_ECONNECT, rc, "connect");
    }
}

static void on_resolved(struct lookup *request, int status, const struct addrinfo *list)
{
    struct kv_conn *conn = request->data;
    struct kv_client *c = conn->client;
    char cause[CLIENT_CAUSE_MAX];

    conn->gai_busy = false;
    if (!has_tcp(conn)) {
        conn->addrs_count = conn->addr_next = 0;
        for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
            if (conn->addrs_count < CONN_ADDRS_MAX) {
                memcpy(&conn->addrs[conn->addrs_count++], at->ai_addr, at->ai_addrlen);
            }
        }
    }
    conn->is_answer_late = conn->state != CONN_RESOLVING && conn->addrs_count > 0;
    if (conn->state == CONN_RESOLVING && c->state != CLIENT_ENDING) {
        if (conn->addrs_count > 0) {
            timer_start(conn, conn->waits_ms); /* The lookup took none of its time. */
            conn_connect_address(conn);
        } else {
            (void)snprintf(cause, sizeof cause, "cannot resolve \"%.*s\": %s",
                           CAUSE_PART_MAX, conn->host,
                           uv_strerror(status == 0 ? UV_EAI_NODATA : status));
            kv_conn_break(conn, KV_ECONNECT, cause);
        }
    } else if (conn->state == CONN_IDLE && ring_first(&conn->queued) != NULL) {
        conn_connect(conn);
    }
    kv_client_unhold(c);
}

/* Looks the host's name up, unless it is an address. */
static void conn_resolve(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;
    int port = (int)strtol(conn->port, NULL, 10);
    int rc;

    if (uv_ip4_addr(conn->host, port, (struct sockaddr_in *)&conn->addrs[0]) == 0 ||
        uv_ip6_addr(conn->host, port, (struct sockaddr_in6 *)&conn->addrs[0]) == 0) {
        conn->addrs_count = 1;
        conn->addr_next = 0;
        conn_connect_address(conn);
        return;
    }
    conn->gai.data = conn;
    conn->state = CONN_RESOLVING;
    rc = lookup_start(c->loop, &conn->gai, on_resolved, conn->host, conn->port);
    if (rc != 0) {
        conn_fail_soon(conn, KV_ECONNECT, rc, "cannot start a name lookup");
        return;
    }
    conn->gai_busy = true;
    c->handles++;
}

/* Begins to connect, or goes on with the next address of the host. Needs IDLE. */
static void conn_connect(struct kv_conn *conn)
{
    struct kv_client *c = conn->client;
    uint64_t now = kv_client_now(c);

    KV_ASSERT(conn->state == CONN_IDLE);
    if (!conn->has_timer) {
        (void)uv_timer_init(c->loop, &conn->timer);
        conn->timer.data = conn;
        conn->has_timer = true;
        c->handles++;
    }
    if (now < conn->retry_at) {
        timer_start(conn, conn->retry_at - now);
        return;
    }
    (void)uv_timer_stop(&conn->timer);
    if (!kv_share_join(conn)) {
        kv_io_connect(conn);
    }
}

bool kv_conn_has_untried(const struct kv_conn *conn)
{
    return conn->gai_busy || ((conn->addr_next > 0 || conn->is_answer_late) &&
                              conn->addr_next < conn->addrs_count);
}

void kv_conn_start(struct kv_conn *conn)
{
    conn->started_at = kv_client_now(conn->client);
    conn->waits_ms = conn->client->options.connect_ms;
    timer_start(conn, conn->waits_ms);
    if (conn->gai_busy) { /* One that was given up may be in time for this try. */
        conn->state = CONN_RESOLVING;
        return;
    }
    if (kv_conn_has_untried(conn)) {
        conn->is_answer_late = false;
        conn_connect_address(conn);
    } else {
        conn_resolve(conn);
    }
}

/* ---- sending ---- */

static void on_written(struct stream *stream, int status)
{
    struct kv_conn *conn = stream->data;

    if (conn->state != CONN_OPEN && conn->state != CONN_GREETING) {
        return;
    }
    conn->is_writing = false;
    if (status != 0) {
        kv_conn_break_socket(conn, KV_ECLOSED, status, uv_strerror(status));
        return;
    }
    kv_conn_flush(conn);
    kv_conn_write_sealed(conn);
}

const struct stream_ops kv_conn_stream_ops = {
    .on_readable = kv_io_read_soon,
    .on_read = kv_conn_read,
    .on_written = on_written,
    .on_closed = on_tcp_closed,
};

static void request_encode(struct kv_call *call, struct buf *out)
{
    struct rpc_request check;

    if (!call->is_checking) {
        rpc_request_encode(out, &call->request);
        return;
    }
    rpc_request_init(&check, RPC_HELLO, call->request.msgid);
    rpc_request_encode(out, &check);
}

/* Gives the call a slot and appends its request. Returns 0 or the buffer's error. */
static int conn_encode(struct kv_conn *conn, struct kv_call *call, struct buf *out)
{
    struct rpc_request *q = &call->request;
    size_t mark = buf_mark(out);
    uint32_t slot;

    KV_ASSERT(conn->slots_free_count > 0);
    slot = conn->slots_free[conn->slots_free_count - 1];
    q->msgid = conn->round++ * CONN_INFLIGHT_MAX + slot;
    q->options.deadline_ms = kv_call_server_ms(call);
    q->options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    kv_session_stamp(call);
    kv_session_token(call);
    kv_cut_off_ask(call);
    call->is_checking = !call->is_repeatable && kv_attempt_needs_check(call);
    request_encode(call, out);
    if (out->error != 0) {
        int error = out->error;

        buf_rewind(out, mark);
        return error;
    }
    conn->slots_free_count--;
    conn->slots[slot] = call;
    call->socket = conn;
    call->msgid = q->msgid;
    if (conn->share != NULL) {
        conn->share->unanswered++;
    }
    return 0;
}

void kv_conn_wrote(struct kv_conn *conn, int wrote)
{
    size_t done = (size_t)KV_MAX(wrote, 0);
    int rc = wrote;

    if (wrote == (int)conn->out.len) {
        return;
    }
    if (wrote >= 0 || wrote == UV_EAGAIN) {
        rc = stream_write(&conn->stream,
                          kv_bytes(conn->out.data + done, conn->out.len - done));
        conn->is_writing = rc == 0; /* `out` stays as it is until on_written(). */
    }
    if (rc != 0) {
        conn_fail_soon(conn, KV_ECLOSED, rc, "write");
    }
}

static void conn_write(struct kv_conn *conn)
{
    kv_conn_wrote(conn, (int)stream_try_write(&conn->stream, buf_bytes(&conn->out)));
}

static bool conn_seal(struct kv_conn *conn, struct kv_bytes plain)
{
    if (kv_conn_tls_seal(conn, plain) != 0) {
        conn_fail_soon(conn, KV_ENOMEM, UV_ENOMEM, "write buffer");
        return false;
    }
    return true;
}

void kv_conn_write_sealed(struct kv_conn *conn)
{
    if (conn->sealed.len == 0 || conn->is_writing || conn->is_failing) {
        return;
    }
    if (conn_seal(conn, kv_bytes(NULL, 0))) {
        conn_write(conn);
    }
}

static struct kv_call *next_call(struct kv_conn *conn)
{
    return conn->share != NULL ? kv_share_next(conn->share) : ring_first(&conn->queued);
}

/* Up to a batch of what is queued. */
bool kv_conn_encode(struct kv_conn *conn)
{
    struct buf *out = conn->tls != NULL ? &conn->client->io->unsealed : &conn->out;
    struct kv_call *call;
    int rc;

    if (conn->state != CONN_OPEN || conn->is_writing || conn->is_failing ||
        conn->via != NULL || next_call(conn) == NULL) {
        return false;
    }
    buf_reset(out);
    while (out->len < step_size(CONN_BATCH_BYTES)) {
        call = next_call(conn);
        if (call == NULL) {
            break;
        }
        if (call->sendings > 0 && kv_call_hold_back(call)) {
            continue;
        }
        rc = conn_encode(conn, call, out);
        if (rc != 0) {
            if (out->len == 0) {
                conn_fail_soon(conn, KV_ENOMEM, UV_ENOMEM, "write buffer");
            }
            break;
        }
        call_link_remove(&call->link);
        call_link_append(&call->conn->sent, &call->link);
        kv_attempt_sent(call);
    }
    return out->len > 0 && (conn->tls == NULL || conn_seal(conn, buf_bytes(out)));
}

void kv_conn_flush(struct kv_conn *conn)
{
    while (kv_conn_encode(conn)) {
        conn_write(conn);
    }
}

/* The handshake is done, so a node is there: the login has a time of its own. */
static void conn_log_in(struct kv_conn *conn, struct rpc_request *hello)
{
    struct kv_bytes secret = kv_bytes_str(conn->client->auth.secret);

    if (secret.len > 0 && !secret_is_generated(secret)) {
        conn->waits_ms = KV_MAX(conn->waits_ms, PASSWORD_MS);
    }
    if (kv_conn_tls_hello(conn, hello) != 0) {
        conn_fail_soon(conn, KV_ENOMEM, UV_ENOMEM, "write buffer");
    } else if (!conn->is_failing) {
        timer_start(conn, conn->waits_ms);
    }
}

void kv_conn_greet(struct kv_conn *conn)
{
    struct rpc_request hello;

    rpc_request_init(&hello, RPC_HELLO, GREETING_MSGID);
    hello.options.leaders = conn->client->options.routing == KV_ROUTE_LEADER;
    hello.options.has |= hello.options.leaders ? RPC_OPT_BIT(RPC_OPT_leaders) : 0;
    if (conn->tls != NULL) {
        conn_log_in(conn, &hello);
        return;
    }
    buf_reset(&conn->out);
    rpc_request_encode(&conn->out, &hello);
    if (conn->out.error != 0) {
        conn_fail_soon(conn, KV_ENOMEM, UV_ENOMEM, "write buffer");
        return;
    }
    conn_write(conn);
}

void kv_conn_wake(struct kv_conn *conn)
{
    if (conn->state == CONN_IDLE && !conn->is_failing &&
        kv_client_now(conn->client) >= conn->retry_at) {
        conn_connect(conn);
    }
}

bool kv_conn_has_room(const struct kv_conn *conn, size_t bytes)
{
    return conn->calls_count < CONN_INFLIGHT_MAX &&
           conn->calls_bytes + bytes <= CONN_BYTES_MAX;
}

void kv_conn_take(struct kv_conn *conn, struct kv_call *call)
{
    KV_ASSERT(call->phase == CALL_WAITING && call->conn == NULL);
    call->phase = CALL_QUEUED;
    call->conn = conn;
    call->last = conn;
    conn->calls_count++;
    conn->calls_bytes += call->bytes_count;
    if (kv_call_is_large_write(call)) {
        kv_throttle_sent(&conn->health.throttle, kv_client_now(conn->client));
    }
    call_link_append(&conn->queued, &call->link);
    if (conn->state == CONN_IDLE && !conn->is_failing) {
        conn_connect(conn);
    } else if (conn->state == CONN_OPEN && conn->via != NULL) {
        kv_share_write_soon(conn);
    } else if (conn->state == CONN_OPEN) {
        tls_prefetch(conn->tls);
        kv_io_write_soon(conn->client);
    }
}
