/* client/io.c - when connections are read and written: together, once per turn.
 *
 * Calls that begin in a turn of the loop are written before it polls, or when it has
 * polled. Clients that were made beside each other (kv_options.beside: libkv has no
 * globals by which they could find each other) share this: where the system has
 * io_uring, one call reads all their connections and one writes them
 * (common/io/stream.h). */
#include "client/client.h"

#include "common/base/prefetch.h"

enum {
    FEW_NODES = 3, /* Of the usual cluster. */
    FEW_GROUPS = 8,
    CONNECTS_MAX = 2, /* TLS connections started in one iteration of the loop. */
};

/* ---- life ---- */

struct kv_io *kv_io_new(void)
{
    struct kv_io *io = kv_mem_zalloc(sizeof *io);

    if (io == NULL || rpc_decoder_init(&io->decoder) != 0) {
        kv_mem_free(io);
        return NULL;
    }
    call_link_init(&io->paced);
    call_link_init(&io->shares);
    buf_init(&io->map_result, KV_RESPONSE_BYTES_MAX);
    buf_init(&io->opened, CONN_READ_BYTES);
    buf_init(&io->unsealed, CONN_OUT_BYTES_MAX);
    if (stream_set_init(&io->streams, &kv_conn_stream_ops) != 0) {
        kv_io_free(io);
        return NULL;
    }
    fork_mark_init(&io->streams.batch.owner);
    return io;
}

void kv_io_free(struct kv_io *io)
{
    fork_mark_close(&io->streams.batch.owner);
    stream_set_close(&io->streams);
    buf_close(&io->map_result);
    buf_close(&io->opened);
    buf_close(&io->unsealed);
    rpc_decoder_close(&io->decoder);
    kv_route_unhold(io->map);
    kv_mem_free(io);
}

void kv_io_join(struct kv_io *io, struct kv_client *c)
{
    if (io->clients_count == 0) {
        (void)uv_idle_init(c->loop, &io->before_poll);
        (void)uv_check_init(c->loop, &io->after_poll);
        (void)uv_idle_init(c->loop, &io->pacer);
        io->pacer.data = io;
        io->before_poll.data = io;
        io->after_poll.data = io;
    }
    io->clients_count++;
    c->io = io;
    /* One client alone has too little to say. */
    if (io->clients_count == 2 &&
        !stream_set_open_ring(&io->streams, CONN_READ_BYTES)) {
        kv_client_log(c, KV_LOG_DEBUG,
                      "io_uring is unavailable; socket I/O is not batched");
    }
}

static void on_closed(uv_handle_t *handle)
{
    struct kv_io *io = handle->data;
    struct kv_client *last = io->last;

    io->handles--;
    if (io->handles == 0) {
        kv_io_free(io);
    }
    kv_client_unhold(last);
}

void kv_io_leave(struct kv_client *c)
{
    struct kv_io *io = c->io;
    struct kv_client **at = &io->writers;

    while (*at != NULL && *at != c) {
        at = &(*at)->next_writer;
    }
    if (*at == c) {
        *at = c->next_writer;
    }
    io->clients_count--;
    if (io->clients_count == 0) {
        io->last = c;
        io->handles = 3;
        c->handles += 3;
        uv_close((uv_handle_t *)&io->pacer, on_closed);
        uv_close((uv_handle_t *)&io->before_poll, on_closed);
        uv_close((uv_handle_t *)&io->after_poll, on_closed);
    }
}

/* ---- connecting ---- */

static void on_pace(uv_idle_t *pacer)
{
    struct kv_io *io = pacer->data;

    io->connects_count = 0;
    while (io->connects_count < CONNECTS_MAX && io->paced.next != &io->paced) {
        struct kv_conn *conn =
            (void *)((char *)io->paced.next - offsetof(struct kv_conn, paced));

        call_link_remove(&conn->paced);
        io->connects_count++;
        kv_conn_start(conn);
    }
    if (io->connects_count == 0) {
        (void)uv_idle_stop(pacer);
    }
}

/* A TLS handshake can take milliseconds of CPU time. If hundreds began together, each
 * would time out while the loop computed the others, and so would each retry. With a
 * few per iteration the loop finishes those that have an answer before it adds more. */
void kv_io_connect(struct kv_conn *conn)
{
    struct kv_io *io = conn->client->io;

    if (conn->client->auth.trust == NULL || io->clients_count == 1) {
        kv_conn_start(conn);
        return;
    }
    (void)uv_idle_start(&io->pacer, on_pace);
    if (io->connects_count < CONNECTS_MAX) {
        io->connects_count++;
        kv_conn_start(conn);
    } else {
        conn->state = CONN_PACED;
        call_link_append(&io->paced, &conn->paced);
    }
}

/* ---- out ---- */

/* Writes what these connections have encoded. */
static void conns_write(struct kv_io *io, struct kv_conn *const *conns, uint32_t count)
{
    struct batch_op ops[BATCH_OPS_MAX];

    for (uint32_t i = 0; i < count; i++) {
        ops[i] = (struct batch_op){.fd = conns[i]->stream.fd,
                                   .data = conns[i]->out.data,
                                   .len = conns[i]->out.len};
    }
    stream_set_write(&io->streams, ops, count);
    for (uint32_t i = 0; i < count; i++) {
        kv_conn_wrote(conns[i], (int)ops[i].result);
        kv_conn_flush(conns[i]); /* More than a batch, or none. */
    }
}

static void io_write(struct kv_io *io)
{
    struct kv_conn *conns[BATCH_OPS_MAX];
    uint32_t count = 0;

    while (io->writers != NULL) {
        struct kv_client *c = io->writers;

        io->writers = c->next_writer;
        c->is_writer = false;
        for (uint32_t i = 0; i < c->conns_count; i++) {
            if (io->streams.batch.ring == NULL) {
                kv_conn_flush(c->conns[i]);
            } else if (kv_conn_encode(c->conns[i])) {
                conns[count++] = c->conns[i];
            }
            if (count == BATCH_OPS_MAX) {
                conns_write(io, conns, count);
                count = 0;
            }
        }
    }
    if (count > 0) {
        conns_write(io, conns, count);
    }
}

/* ---- in ---- */

/* Of hundreds of clients, each has left the caches when its answer comes. */
static void conn_fetch(const struct kv_conn *conn)
{
    const struct kv_client *c = conn->client;

    kv_prefetch(c, offsetof(struct kv_client, conns[FEW_NODES]));
    kv_prefetch(&c->route, offsetof(struct kv_route, conns[FEW_NODES]));
    kv_prefetch(c->route.leaders, FEW_GROUPS * sizeof c->route.leaders[0]);
    kv_prefetch(c->route.terms, FEW_GROUPS * sizeof c->route.terms[0]);
    kv_prefetch(&c->seen, offsetof(struct kv_seen, revs[FEW_GROUPS + 1]));
    kv_prefetch(&conn->scan, PREFETCH_LINE_BYTES);
    kv_prefetch(&conn->health, offsetof(struct kv_health, latency));
    kv_prefetch(conn->slots, PREFETCH_LINE_BYTES);
    tls_prefetch(conn->tls);
}

/* ---- turns ---- */

/* This is an idle handle, because an active one makes uv_backend_timeout() 0. Since
 * libuv 1.45 timers run last in an iteration, and a program that embeds the loop would
 * otherwise sleep before the calls that a timer has queued are written. */
static void on_before_poll(uv_idle_t *idle)
{
    struct kv_io *io = idle->data;

    (void)uv_idle_stop(&io->before_poll);
    (void)uv_check_stop(&io->after_poll);
    io_write(io);
}

static void on_after_poll(uv_check_t *check)
{
    struct kv_io *io = check->data;

    stream_set_read(&io->streams);
    (void)uv_idle_stop(&io->before_poll);
    (void)uv_check_stop(&io->after_poll);
    io_write(io);
}

void kv_io_write_soon(struct kv_client *c)
{
    struct kv_io *io = c->io;

    if (c->is_writer) {
        return;
    }
    c->is_writer = true;
    c->next_writer = io->writers;
    io->writers = c;
    (void)uv_idle_start(&io->before_poll, on_before_poll);
    (void)uv_check_start(&io->after_poll, on_after_poll);
}

void kv_io_read_soon(struct stream *stream)
{
    const struct kv_conn *conn = stream->data;

    conn_fetch(conn);
    (void)uv_check_start(&conn->client->io->after_poll, on_after_poll);
}
