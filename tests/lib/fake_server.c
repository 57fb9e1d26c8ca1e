/* tests/lib/fake_server.c - a node that misbehaves on demand. */
#include "tests/lib/fake_server.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "common/base/arena.h"
#include "rpc/leaders.h"
#include "rpc/feature_level.h"
#include "rpc/scan.h"
#include "tests/lib/fake_server_auth.h"
#include "tests/lib/fake_store.h"
#include "tests/lib/fake_watch.h"

enum {
    FAKE_STEPS_MAX = 32,
    FAKE_TAILS_BYTES_MAX = 1024 * 1024 * 1024,
    FAKE_READ_BYTES = 64 * 1024,
    FAKE_IN_BYTES_MAX = KV_REQUEST_BYTES_MAX + 2 * FAKE_READ_BYTES,
    FAKE_BACKLOG = 128,
    FAKE_OPTIONS_KEPT = 512,
    FAKE_PORTS_KEPT = 16,
};

/* One accepted connection; lives until the server stops. */
struct fake_conn {
    struct fake_conn *next;
    struct fake_server *server;
    uv_tcp_t tcp;
    struct buf in;
    size_t scanned;
    struct scan scan;
    struct fake_watches watches;
    struct fake_auth auth;
    bool is_open;
};

/* Bytes on their way out. */
struct fake_write {
    uv_write_t write;
    uv_timer_t timer; /* For late ones. */
    bool has_timer;
    struct fake_conn *conn;
    size_t len;
    uint8_t bytes[];
};

struct fake_server {
    uint32_t node;
    uint16_t port;
    int port_fd; /* Bound to `port`; never listens. */
    char endpoint[32];
    uv_loop_t loop;
    uv_tcp_t listener;
    uv_async_t async;
    uv_thread_t thread;

    /* Guarded by the lock. */
    uv_mutex_t lock;
    bool wants_stop;
    bool wants_drop;
    char wants_end[64];     /* Of all watches, with this text; empty: no. */
    uint64_t wants_leaders; /* The term; 0: no. */
    uint64_t term;
    struct fake_step steps[FAKE_STEPS_MAX];
    uint32_t steps_count;
    struct arena tails; /* Copies, so that a test may free its own at any time. */
    uint32_t requests[RPC_METHODS_COUNT];
    struct rpc_options options[RPC_METHODS_COUNT][FAKE_OPTIONS_KEPT];
    struct kv_bytes heard[RPC_METHODS_COUNT]; /* The newest one; its own bytes. */
    uint32_t connections;
    uint32_t reads;
    uint32_t open;
    struct map *map;
    uint32_t leaders[KV_GROUPS_MAX];
    struct buf *record; /* Of the messages that came; NULL: none. */
    struct fake_store store;
    struct fake_lock auth;

    /* The thread's own. */
    struct fake_conn *conns;
    struct rpc_decoder decoder;
};

/* ---- sending ---- */

static void conn_close(struct fake_conn *conn);

static void write_free(uv_handle_t *timer)
{
    kv_mem_free(timer->data);
}

/* Frees it, through its timer's end where it has one. */
static void write_end(struct fake_write *w)
{
    if (w->has_timer) {
        uv_close((uv_handle_t *)&w->timer, write_free);
    } else {
        kv_mem_free(w);
    }
}

static void on_written(uv_write_t *write, int status)
{
    (void)status;
    write_end(write->data);
}

static void write_now(struct fake_write *w)
{
    uv_buf_t bytes = uv_buf_init((char *)w->bytes, (unsigned)w->len);

    if (!w->conn->is_open ||
        uv_write(&w->write, (uv_stream_t *)&w->conn->tcp, &bytes, 1, on_written) != 0) {
        write_end(w);
    }
}

static struct fake_write *write_new(struct fake_conn *conn, const void *bytes,
                                    size_t len)
{
    struct fake_write *w = kv_mem_zalloc(sizeof *w + len);

    KV_ASSERT(w != NULL);
    w->conn = conn;
    w->len = len;
    w->write.data = w;
    memcpy(w->bytes, bytes, len);
    return w;
}

/* Seals only now, as records must leave in the order in which they were made. */
static void write_due(struct fake_write *w)
{
    struct fake_conn *conn = w->conn;
    struct buf sealed;

    if (conn->auth.tls == NULL || !conn->is_open) {
        write_now(w);
        return;
    }
    buf_init(&sealed, 2 * KV_RESPONSE_BYTES_MAX);
    if (tls_seal(conn->auth.tls, kv_bytes(w->bytes, w->len), &sealed) == 0) {
        write_now(write_new(conn, sealed.data, sealed.len));
    }
    buf_close(&sealed);
    write_end(w);
}

static void on_late(uv_timer_t *timer)
{
    write_due(timer->data);
}

static void send_bytes(struct fake_conn *conn, const void *bytes, size_t len,
                       uint32_t late_ms)
{
    struct fake_write *w = write_new(conn, bytes, len);

    if (late_ms == 0) {
        write_due(w);
        return;
    }
    (void)uv_timer_init(&conn->server->loop, &w->timer);
    w->timer.data = w;
    w->has_timer = true;
    (void)uv_timer_start(&w->timer, on_late, late_ms, 0);
}

/* ---- answering ---- */

static void reply_status(struct fake_server *s, struct buf *b, uint32_t msgid,
                         const struct rpc_at *at)
{
    struct rpc_group_status *groups =
        kv_mem_zalloc(s->map->groups_count * sizeof *groups);
    uint32_t level = KV_MAX(s->map->level, (uint32_t)LEVEL_MEMBERS);
    const struct rpc_cluster levels = {.level = level, .level_max = level};

    KV_ASSERT(groups != NULL);
    for (uint32_t i = 0; i < s->map->groups_count; i++) {
        groups[i].id = s->map->groups[i].id;
        groups[i].leader = s->leaders[i];
        groups[i].term = s->term;
        groups[i].commit = 100 + i;
        groups[i].applied = 100 + i;
        groups[i].w = s->map->groups[i].w;
        groups[i].voters_count = s->map->groups[i].replicas_count;
        for (uint32_t k = 0; k < groups[i].voters_count; k++) {
            groups[i].voters[k] = s->map->groups[i].replicas[k].node;
        }
    }
    rpc_reply_status(b, msgid, at, s->map, &levels, groups, s->map->groups_count);
    kv_mem_free(groups);
}

/* Carries the request out and encodes the answer. */
static void answer(struct fake_conn *conn, const struct rpc_request *q, struct buf *b)
{
    struct fake_server *s = conn->server;
    struct rpc_at at = {.group = 1, .node = s->node, .level = q->options.level};

    uv_mutex_lock(&s->lock);
    at.rev = s->store.rev;
    at.term = s->term;
    if (q->key.len > 0) {
        at.group = map_group_for_key(s->map, q->key);
    }
    if (q->method == RPC_CLUSTER_MAP) {
        rpc_reply_map(b, q->msgid, &at, s->map, s->leaders, false);
    } else if (q->method == RPC_HELLO && conn->auth.tls != NULL) {
        fake_auth_hello(&conn->auth, q,
                        (struct rpc_hello){.server = kv_bytes_str("kvd"),
                                           .version = kv_bytes_str("0.8.0"),
                                           .proto = RPC_PROTO,
                                           .node = s->node,
                                           .cluster = s->store.cluster,
                                           .time_ms = s->store.time_ms},
                        b);
    } else if (q->method == RPC_CLUSTER_STATUS) {
        reply_status(s, b, q->msgid, &at);
    } else if (q->method == RPC_KV_WATCH || q->method == RPC_KV_UNWATCH) {
        fake_watch_answer(&conn->watches, &s->store, q, &at, b);
    } else {
        fake_store_answer(&s->store, q, &at, b);
    }
    uv_mutex_unlock(&s->lock);
}

static void answer_error(const struct fake_step *step, const struct rpc_request *q,
                         struct buf *b)
{
    struct rpc_error error = {0};

    rpc_error_set(&error, step->code, "%s", step->text != NULL ? step->text : "");
    rpc_reply_error(b, q->msgid, &error);
}

/* Bytes that no well-behaved server sends. */
static void send_nonsense(struct fake_conn *conn, enum fake_action action,
                          uint32_t msgid)
{
    static const uint8_t garbage[] = "HTTP/1.1 400 Bad Request\r\n\r\n";
    static const uint8_t huge[] = {0x94, 0x01, 0xce, 0,    0,    0,
                                   0,    0xdb, 0xff, 0xff, 0xff, 0xff};
    static const uint8_t asks[] = {0x94, 0x00, 0x01, 0xa5, 'h',
                                   'e',  'l',  'l',  'o',  0x90};
    uint8_t wrong[] = {0x94, 0x01, 0xce, 0, 0, 0, 0, 0xc0, 0x92, 0x01, 0x02};

    kv_put_u32be(wrong + 3, msgid);
    switch (action) {
    case FAKE_GARBAGE:
        send_bytes(conn, garbage, sizeof garbage - 1, 0);
        break;
    case FAKE_HUGE:
        send_bytes(conn, huge, sizeof huge, 0);
        break;
    case FAKE_ASKS:
        send_bytes(conn, asks, sizeof asks, 0);
        break;
    case FAKE_WRONG_RESULT:
        send_bytes(conn, wrong, sizeof wrong, 0);
        break;
    default:
        KV_UNREACHABLE();
    }
}

/* Does with the request what the step says. `b` is empty. */
static void act(struct fake_conn *conn, const struct fake_step *step,
                const struct rpc_request *q, struct buf *b)
{
    static const uint8_t note[] = {0x93, 0x02, 0xa3, 'f', 'o', 'o', 0x90};
    struct rpc_request other = *q;

    switch (step->action) {
    case FAKE_OK:
    case FAKE_OK_LATE:
        answer(conn, q, b);
        send_bytes(conn, b->data, b->len, step->ms);
        break;
    case FAKE_OK_SLOWLY:
        answer(conn, q, b);
        for (size_t i = 0; i < b->len; i++) {
            send_bytes(conn, b->data + i, 1, (uint32_t)(1 + i / 16));
        }
        break;
    case FAKE_ERROR:
        answer_error(step, q, b);
        send_bytes(conn, b->data, b->len, 0);
        break;
    case FAKE_ERROR_TWICE:
        answer_error(step, q, b);
        send_bytes(conn, b->data, b->len, 0);
        send_bytes(conn, b->data, b->len, step->ms);
        break;
    case FAKE_SILENT:
        answer(conn, q, b);
        break;
    case FAKE_DROP:
        conn_close(conn);
        break;
    case FAKE_DROP_DONE:
        answer(conn, q, b);
        conn_close(conn);
        break;
    case FAKE_HALF_DROP:
    case FAKE_HALF_SILENT:
        answer(conn, q, b);
        send_bytes(conn, b->data, b->len / 2, 0);
        if (step->action == FAKE_HALF_DROP) {
            conn_close(conn);
        }
        break;
    case FAKE_WRONG_MSGID:
        other.msgid = q->msgid + 7;
        answer(conn, &other, b);
        send_bytes(conn, b->data, b->len, 0);
        break;
    case FAKE_NOTIFIES:
        answer(conn, q, b);
        send_bytes(conn, note, sizeof note, 0);
        send_bytes(conn, b->data, b->len, 0);
        break;
    case FAKE_SAYS:
        step->says(b, q);
        send_bytes(conn, b->data, b->len, 0);
        break;
    case FAKE_DEAF:
        (void)uv_read_stop((uv_stream_t *)&conn->tcp);
        break;
    case FAKE_TAIL:
        rpc_response_join(b, q->msgid, step->tail);
        send_bytes(conn, b->data, b->len, 0);
        break;
    case FAKE_GARBAGE:
    case FAKE_HUGE:
    case FAKE_ASKS:
    case FAKE_WRONG_RESULT:
        send_nonsense(conn, step->action, q->msgid);
        break;
    }
}

/* Finds the step for a request and counts it; FAKE_OK when there is none. */
static struct fake_step step_take(struct fake_server *s, const struct rpc_request *q,
                                  struct kv_bytes message)
{
    struct fake_step found = {.action = FAKE_OK};

    uv_mutex_lock(&s->lock);
    fake_bytes_free(s->heard[q->method]);
    s->heard[q->method] = fake_bytes_copy(message);
    s->options[q->method][s->requests[q->method] % FAKE_OPTIONS_KEPT] = q->options;
    s->requests[q->method]++;
    for (uint32_t i = 0; i < s->steps_count; i++) {
        struct fake_step *step = &s->steps[i];

        if (step->times > 0 &&
            (step->method == q->method ||
             (step->method == RPC_UNKNOWN && q->method != RPC_HELLO))) {
            step->times -= step->times != FAKE_FOREVER;
            found = *step;
            break;
        }
    }
    uv_mutex_unlock(&s->lock);
    return found;
}

/* Tells the watches of all connections what they do not know yet; or that they end. */
static void watches_send(struct fake_server *s)
{
    char why[sizeof s->wants_end];

    uv_mutex_lock(&s->lock);
    memcpy(why, s->wants_end, sizeof why);
    s->wants_end[0] = '\0';
    uv_mutex_unlock(&s->lock);
    for (struct fake_conn *conn = s->conns; conn != NULL; conn = conn->next) {
        struct buf b;

        if (!conn->is_open) {
            continue;
        }
        buf_init(&b, KV_RESPONSE_BYTES_MAX);
        uv_mutex_lock(&s->lock);
        fake_watch_tell(&conn->watches, &s->store, &b);
        if (why[0] != '\0') {
            fake_watch_end(&conn->watches, &s->store, why, &b);
        }
        uv_mutex_unlock(&s->lock);
        if (b.len > 0) {
            send_bytes(conn, b.data, b.len, 0);
        }
        buf_close(&b);
    }
}

static void handle(struct fake_conn *conn, struct kv_bytes message)
{
    struct rpc_request q;
    struct rpc_error error = {0};
    struct fake_step step;
    struct buf b;

    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    uv_mutex_lock(&conn->server->lock);
    if (conn->server->record != NULL) {
        buf_append_bytes(conn->server->record, message);
    }
    uv_mutex_unlock(&conn->server->lock);
    if (rpc_request_decode(&conn->server->decoder, message, &q, &error) != 0) {
        rpc_reply_error(&b, q.msgid, &error);
        send_bytes(conn, b.data, b.len, 0);
    } else {
        step = step_take(conn->server, &q, message);
        act(conn, &step, &q, &b);
        watches_send(conn->server);
    }
    buf_close(&b);
}

/* ---- receiving ---- */

static void on_conn_closed(uv_handle_t *handle)
{
    struct fake_conn *conn = handle->data;

    buf_close(&conn->in);
    fake_watches_close(&conn->watches);
    fake_auth_close(&conn->auth);
}

static void conn_close(struct fake_conn *conn)
{
    if (!conn->is_open) {
        return;
    }
    conn->is_open = false;
    uv_mutex_lock(&conn->server->lock);
    conn->server->open--;
    uv_mutex_unlock(&conn->server->lock);
    uv_close((uv_handle_t *)&conn->tcp, on_conn_closed);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    struct fake_conn *conn = handle->data;

    (void)suggested;
    *out = buf_grow(&conn->in, FAKE_READ_BYTES) != 0
               ? uv_buf_init(NULL, 0)
               : uv_buf_init((char *)conn->in.data + conn->in.len, FAKE_READ_BYTES);
}

/* The last `count` bytes of the input are sealed. */
static void conn_open_bytes(struct fake_conn *conn, size_t count)
{
    struct buf out;
    bool goes_on;

    buf_init(&out, FAKE_READ_BYTES);
    goes_on = fake_auth_take(&conn->auth, &conn->in, conn->in.len - count, &out);
    if (out.len > 0) {
        write_now(write_new(conn, out.data, out.len));
    }
    buf_close(&out);
    if (!goes_on) {
        conn_close(conn);
    }
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *unused)
{
    struct fake_conn *conn = stream->data;
    size_t used = 0;
    int rc;

    (void)unused;
    if (count < 0) {
        conn_close(conn);
        return;
    }
    uv_mutex_lock(&conn->server->lock);
    conn->server->reads += count > 0;
    uv_mutex_unlock(&conn->server->lock);
    conn->in.len += (size_t)count;
    if (conn->auth.tls != NULL) {
        conn_open_bytes(conn, (size_t)count);
    }
    while (conn->is_open && conn->in.len > conn->scanned) {
        rc = scan_feed(&conn->scan, conn->in.data + conn->scanned,
                       conn->in.len - conn->scanned, &used);
        if (rc == KV_EAGAIN) {
            conn->scanned = conn->in.len;
            return;
        }
        if (rc != 0) {
            conn_close(conn);
            return;
        }
        conn->scanned = 0;
        handle(conn, kv_bytes(conn->in.data, used));
        memmove(conn->in.data, conn->in.data + used, conn->in.len - used);
        conn->in.len -= used;
    }
}

static void on_connection(uv_stream_t *listener, int status)
{
    struct fake_server *s = listener->data;
    struct fake_conn *conn = kv_mem_zalloc(sizeof *conn);

    KV_ASSERT(conn != NULL && status == 0);
    conn->server = s;
    conn->next = s->conns;
    s->conns = conn;
    conn->tcp.data = conn;
    buf_init(&conn->in, FAKE_IN_BYTES_MAX);
    scan_init(&conn->scan, &scan_limits_request);
    (void)uv_tcp_init(&s->loop, &conn->tcp);
    (void)uv_accept(listener, (uv_stream_t *)&conn->tcp);
    (void)uv_tcp_nodelay(&conn->tcp, 1);
    /* The kernel could otherwise grow it to 32 MiB, and FAKE_DEAF block no writer. */
    (void)uv_recv_buffer_size((uv_handle_t *)&conn->tcp, &(int){512 * 1024});
    conn->is_open = true;
    uv_mutex_lock(&s->lock);
    fake_auth_open(&conn->auth, &s->auth, s->node);
    s->connections++;
    s->open++;
    uv_mutex_unlock(&s->lock);
    (void)uv_read_start((uv_stream_t *)&conn->tcp, on_alloc, on_read);
}

/* ---- the thread ---- */

/* The listener, the async, and the timers of answers that nobody will get. */
static void close_rest(uv_handle_t *handle, void *ctx)
{
    (void)ctx;
    if (uv_is_closing(handle)) {
        return;
    }
    if (handle->type != UV_TIMER) {
        uv_close(handle, NULL);
    } else if (uv_is_active(handle)) {
        uv_close(handle, write_free);
    }
}

static void leaders_send(struct fake_server *s, uint64_t term)
{
    struct buf b;

    buf_init(&b, 64 * 1024);
    uv_mutex_lock(&s->lock);
    rpc_leaders_begin(&b, s->map->groups_count);
    for (uint32_t i = 0; i < s->map->groups_count; i++) {
        const struct rpc_leader leader = {
            .group = s->map->groups[i].id, .node = s->leaders[i], .term = term};

        rpc_leaders_add(&b, &leader);
    }
    s->wants_leaders = 0;
    uv_mutex_unlock(&s->lock);
    for (struct fake_conn *conn = s->conns; conn != NULL; conn = conn->next) {
        if (conn->is_open) {
            send_bytes(conn, b.data, b.len, 0);
        }
    }
    buf_close(&b);
}

static void on_async(uv_async_t *async)
{
    struct fake_server *s = async->data;
    uint64_t wants_leaders;
    bool wants_stop;
    bool wants_drop;

    uv_mutex_lock(&s->lock);
    wants_stop = s->wants_stop;
    wants_drop = s->wants_drop;
    wants_leaders = s->wants_leaders;
    uv_mutex_unlock(&s->lock);
    if (wants_leaders != 0 && !wants_stop) {
        leaders_send(s, wants_leaders);
    }
    if (!wants_stop && !wants_drop) {
        watches_send(s);
        return;
    }
    for (struct fake_conn *conn = s->conns; conn != NULL; conn = conn->next) {
        conn_close(conn);
    }
    uv_mutex_lock(&s->lock);
    s->wants_drop = false;
    uv_mutex_unlock(&s->lock);
    if (wants_stop) {
        uv_walk(&s->loop, close_rest, NULL);
    }
}

static void run(void *ctx)
{
    struct fake_server *s = ctx;
    sigset_t pipe;

    /* Clients go away while it writes; the test's thread keeps its own disposition. */
    (void)sigemptyset(&pipe);
    (void)sigaddset(&pipe, SIGPIPE);
    (void)pthread_sigmask(SIG_BLOCK, &pipe, NULL);
    (void)uv_run(&s->loop, UV_RUN_DEFAULT);
}

/* ---- life ---- */

static uint32_t servers_count;
static int kept_fds[FAKE_PORTS_KEPT];
static uint32_t kept_count;

/* Binds a socket to `addr`, and fills in the port if it was 0. */
static int port_reserve(struct sockaddr_in *addr)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int rc = setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    socklen_t len = sizeof *addr;

    rc |= bind(fd, (struct sockaddr *)addr, len);
    rc |= getsockname(fd, (struct sockaddr *)addr, &len);
    KV_ASSERT(rc == 0);
    return fd;
}

static void ports_release(void)
{
    for (uint32_t i = 0; i < kept_count && i < FAKE_PORTS_KEPT; i++) {
        (void)close(kept_fds[i]);
    }
}

/* Keeps a stopped server's port from other processes, so that it refuses clients. */
static void port_keep(int fd)
{
    int *slot = &kept_fds[kept_count % FAKE_PORTS_KEPT];

    if (kept_count == 0) {
        (void)atexit(ports_release);
    } else if (kept_count >= FAKE_PORTS_KEPT) {
        (void)close(*slot);
    }
    *slot = fd;
    kept_count++;
}

uint32_t fake_server_count(void)
{
    return servers_count;
}

struct fake_server *fake_server_start(uint32_t node, uint16_t port)
{
    struct fake_server *s = kv_mem_zalloc(sizeof *s);
    struct sockaddr_in addr;
    int rc;

    KV_ASSERT(s != NULL);
    (void)uv_ip4_addr("127.0.0.1", port, &addr);
    s->port_fd = port_reserve(&addr);
    (void)uv_mutex_init(&s->lock);
    arena_init(&s->tails, 4096, FAKE_TAILS_BYTES_MAX);
    (void)uv_loop_init(&s->loop);
    (void)uv_tcp_init(&s->loop, &s->listener);
    (void)uv_async_init(&s->loop, &s->async, on_async);
    s->listener.data = s;
    s->async.data = s;
    s->node = node;
    s->term = 3;
    rc = uv_tcp_bind(&s->listener, (struct sockaddr *)&addr, 0);
    if (rc == 0) {
        rc = uv_listen((uv_stream_t *)&s->listener, FAKE_BACKLOG, on_connection);
    }
    if (rc == 0) {
        rc = rpc_decoder_init(&s->decoder);
    }
    KV_ASSERT(rc == 0);
    s->port = ntohs(addr.sin_port);
    (void)snprintf(s->endpoint, sizeof s->endpoint, "127.0.0.1:%u", s->port);
    s->map = fake_server_map(&s, 1, 1, 1);
    fake_store_init(&s->store, node, s->map);
    s->leaders[0] = node;
    rc = uv_thread_create(&s->thread, run, s);
    KV_ASSERT(rc == 0);
    servers_count++;
    return s;
}

void fake_server_stop(struct fake_server *s)
{
    if (s == NULL) {
        return;
    }
    uv_mutex_lock(&s->lock);
    s->wants_stop = true;
    uv_mutex_unlock(&s->lock);
    (void)uv_async_send(&s->async);
    (void)uv_thread_join(&s->thread);
    servers_count--;
    port_keep(s->port_fd);
    KV_ASSERT(uv_loop_close(&s->loop) == 0);
    while (s->conns != NULL) {
        struct fake_conn *next = s->conns->next;

        kv_mem_free(s->conns);
        s->conns = next;
    }
    for (uint32_t i = 0; i < RPC_METHODS_COUNT; i++) {
        fake_bytes_free(s->heard[i]);
    }
    arena_close(&s->tails);
    rpc_decoder_close(&s->decoder);
    fake_store_close(&s->store);
    uv_mutex_destroy(&s->lock);
    kv_mem_free(s->map);
    kv_mem_free(s);
}

/* ---- the rest ---- */

uint16_t fake_server_port(const struct fake_server *s)
{
    return s->port;
}

const char *fake_server_endpoint(const struct fake_server *s)
{
    return s->endpoint;
}

void fake_server_script(struct fake_server *s, struct fake_step step)
{
    step.times = step.times == 0 ? 1 : step.times;
    uv_mutex_lock(&s->lock);
    KV_ASSERT(s->steps_count < FAKE_STEPS_MAX);
    if (step.tail.len > 0) {
        int rc = arena_copy(&s->tails, step.tail, &step.tail);

        KV_ASSERT(rc == 0);
    }
    s->steps[s->steps_count++] = step;
    uv_mutex_unlock(&s->lock);
}

void fake_server_lock(struct fake_server *s, struct fake_lock lock)
{
    uv_mutex_lock(&s->lock);
    s->auth = lock;
    uv_mutex_unlock(&s->lock);
}

void fake_server_forget_script(struct fake_server *s)
{
    uv_mutex_lock(&s->lock);
    s->steps_count = 0;
    uv_mutex_unlock(&s->lock);
}

void fake_server_record(struct fake_server *s, struct buf *into)
{
    uv_mutex_lock(&s->lock);
    s->record = into;
    uv_mutex_unlock(&s->lock);
}

void fake_server_put(struct fake_server *s, const char *key, const char *value)
{
    uv_mutex_lock(&s->lock);
    fake_store_put(&s->store, kv_bytes_str(key), kv_bytes_str(value));
    uv_mutex_unlock(&s->lock);
    (void)uv_async_send(&s->async);
}

void fake_server_compact(struct fake_server *s, uint64_t rev)
{
    uv_mutex_lock(&s->lock);
    s->store.forgotten = rev;
    uv_mutex_unlock(&s->lock);
}

void fake_server_end_watches(struct fake_server *s, const char *why)
{
    uv_mutex_lock(&s->lock);
    (void)snprintf(s->wants_end, sizeof s->wants_end, "%s", why);
    uv_mutex_unlock(&s->lock);
    (void)uv_async_send(&s->async);
}

void fake_server_set_map(struct fake_server *s, const struct map *map,
                         const uint32_t *leaders)
{
    uv_mutex_lock(&s->lock);
    *s->map = *map;
    s->store.cluster = map->cluster;
    memcpy(s->leaders, leaders, map->groups_count * sizeof *leaders);
    uv_mutex_unlock(&s->lock);
}

void fake_server_limit(struct fake_server *s, uint32_t items)
{
    uv_mutex_lock(&s->lock);
    s->store.limit = items;
    uv_mutex_unlock(&s->lock);
}

void fake_server_leaders(struct fake_server *s, uint64_t term)
{
    bool is_done = false;

    uv_mutex_lock(&s->lock);
    s->wants_leaders = term;
    uv_mutex_unlock(&s->lock);
    (void)uv_async_send(&s->async);
    while (!is_done) { /* What the test changes next is not told. */
        uv_sleep(1);
        uv_mutex_lock(&s->lock);
        is_done = s->wants_leaders == 0;
        uv_mutex_unlock(&s->lock);
    }
}

void fake_server_term(struct fake_server *s, uint64_t term)
{
    uv_mutex_lock(&s->lock);
    s->term = term;
    uv_mutex_unlock(&s->lock);
}

void fake_server_drop_all(struct fake_server *s)
{
    bool is_done = false;

    uv_mutex_lock(&s->lock);
    s->wants_drop = true;
    uv_mutex_unlock(&s->lock);
    (void)uv_async_send(&s->async);
    while (!is_done) {
        uv_sleep(1);
        uv_mutex_lock(&s->lock);
        is_done = !s->wants_drop;
        uv_mutex_unlock(&s->lock);
    }
}

uint32_t fake_server_requests(struct fake_server *s, enum rpc_method method)
{
    uint32_t count;

    uv_mutex_lock(&s->lock);
    count = s->requests[method];
    uv_mutex_unlock(&s->lock);
    return count;
}

uint32_t fake_server_connections(struct fake_server *s)
{
    uint32_t count;

    uv_mutex_lock(&s->lock);
    count = s->connections;
    uv_mutex_unlock(&s->lock);
    return count;
}

uint32_t fake_server_reads(struct fake_server *s)
{
    uint32_t count;

    uv_mutex_lock(&s->lock);
    count = s->reads;
    uv_mutex_unlock(&s->lock);
    return count;
}

uint32_t fake_server_open(struct fake_server *s)
{
    uint32_t count;

    uv_mutex_lock(&s->lock);
    count = s->open;
    uv_mutex_unlock(&s->lock);
    return count;
}

bool fake_server_options_at(struct fake_server *s, enum rpc_method method, uint32_t i,
                            struct rpc_options *out)
{
    bool has;

    uv_mutex_lock(&s->lock);
    has = i < s->requests[method] && s->requests[method] - i <= FAKE_OPTIONS_KEPT;
    *out = s->options[method][i % FAKE_OPTIONS_KEPT];
    uv_mutex_unlock(&s->lock);
    return has;
}

bool fake_server_options(struct fake_server *s, enum rpc_method method,
                         struct rpc_options *out)
{
    uint32_t count = fake_server_requests(s, method);

    return count > 0 && fake_server_options_at(s, method, count - 1, out);
}

void fake_server_heard(struct fake_server *s, enum rpc_method method, struct buf *out)
{
    uv_mutex_lock(&s->lock);
    buf_append_bytes(out, s->heard[method]);
    uv_mutex_unlock(&s->lock);
}

void fake_server_time(struct fake_server *s, uint64_t time_ms)
{
    uv_mutex_lock(&s->lock);
    s->store.time_ms = time_ms;
    uv_mutex_unlock(&s->lock);
}
