/* client/io.c - when connections are read and written: together, once per turn.
 *
 * Calls that begin in a turn of the loop are written before it polls, or when it has
 * polled. Clients that were made beside each other (kv_options.beside: libkv has no
 * globals by which they could find each other) share this: where the system has
 * io_uring, one call reads all their connections and one writes them. Then libuv gets
 * no buffers and only says which connections are readable.
 */
#include "client/client.h"
#include "raft/base/fetch.h"

#include <errno.h>

enum {
    /* Not a multiple of a page: the pieces would all want the same lines of a cache. */
    PIECE_BYTES = CONN_READ_BYTES + 7 * FETCH_LINE_BYTES,
    FEW_NODES = 3, /* Of the usual cluster. */
    FEW_GROUPS = 8,
};

/* ---- life ---- */

struct kv_io *kv_io_new(void)
{
    struct kv_io *io = kv_mem_zalloc(sizeof *io);

    if (io == NULL || rpc_decoder_init(&io->decoder) != 0) {
        kv_mem_free(io);
        return NULL;
    }
    io->ring.fd = -1;
    io->round = 1;
    buf_init(&io->received, (size_t)URING_ENTRIES * PIECE_BYTES);
    buf_init(&io->opened, CONN_READ_BYTES);
    buf_init(&io->unsealed, CONN_OUT_BYTES_MAX);
    return io;
}

void kv_io_free(struct kv_io *io)
{
    uring_close(&io->ring);
    buf_close(&io->received);
    buf_close(&io->opened);
    buf_close(&io->unsealed);
    rpc_decoder_close(&io->decoder);
    kv_route_unhold(io->map);
    kv_mem_free(io);
}

void kv_io_join(struct kv_io *io, struct kv_client *c)
{
    if (io->clients_count == 0) {
        (void)uv_prepare_init(c->loop, &io->before_poll);
        (void)uv_check_init(c->loop, &io->after_poll);
        io->before_poll.data = io;
        io->after_poll.data = io;
    }
    io->clients_count++;
    c->io = io;
    /* One client alone has too little to say. */
    if (io->clients_count == 2 && io->ring.fd < 0 && !uring_open(&io->ring)) {
        kv_client_log(c, KV_LOG_DEBUG, "no io_uring: each connection by itself");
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
        io->handles = 2;
        c->handles += 2;
        uv_close((uv_handle_t *)&io->before_poll, on_closed);
        uv_close((uv_handle_t *)&io->after_poll, on_closed);
    }
}

/* ---- out ---- */

/* Writes what these connections have encoded. */
static void conns_write(struct kv_io *io, struct kv_conn *const *conns, uint32_t count)
{
    uv_os_fd_t fd;

    for (uint32_t i = 0; i < count; i++) {
        (void)uv_fileno((uv_handle_t *)&conns[i]->tcp, &fd);
        uring_send(&io->ring, fd, conns[i]->out.data, conns[i]->out.len);
    }
    uring_run(&io->ring);
    for (uint32_t i = 0; i < count; i++) {
        kv_conn_wrote(conns[i], io->ring.results[i]);
        kv_conn_flush(conns[i]); /* More than a batch, or none. */
    }
}

static void io_write(struct kv_io *io)
{
    struct kv_conn *conns[URING_ENTRIES];
    uint32_t count = 0;

    while (io->writers != NULL) {
        struct kv_client *c = io->writers;

        io->writers = c->next_writer;
        c->is_writer = false;
        for (uint32_t i = 0; i < c->conns_count; i++) {
            if (io->ring.fd < 0) {
                kv_conn_flush(c->conns[i]);
            } else if (kv_conn_encode(c->conns[i])) {
                conns[count++] = c->conns[i];
            }
            if (count == URING_ENTRIES) {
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

uint8_t *kv_io_room(struct kv_io *io, uint32_t count)
{
    buf_reset(&io->received);
    return buf_grow(&io->received, (size_t)count * PIECE_BYTES) == 0 ? io->received.data
                                                                     : NULL;
}

/* Of hundreds of clients, each has left the caches when its answer comes. */
static void conn_fetch(const struct kv_conn *conn)
{
    const struct kv_client *c = conn->client;

    kv_fetch(c, offsetof(struct kv_client, conns[FEW_NODES]));
    kv_fetch(&c->route, offsetof(struct kv_route, conns[FEW_NODES]));
    kv_fetch(c->route.leaders, FEW_GROUPS * sizeof c->route.leaders[0]);
    kv_fetch(c->route.terms, FEW_GROUPS * sizeof c->route.terms[0]);
    kv_fetch(&c->seen, offsetof(struct kv_seen, revs[FEW_GROUPS + 1]));
    kv_fetch(&conn->scan, FETCH_LINE_BYTES);
    kv_fetch(&conn->health, offsetof(struct kv_health, latency));
    kv_fetch(conn->slots, FETCH_LINE_BYTES);
}

static void conns_read(struct kv_io *io)
{
    struct kv_conn *conns[URING_ENTRIES];
    uint32_t count = 0;
    uint8_t *room;
    uv_os_fd_t fd;

    for (; io->readable_count > 0; io->readable_count--) {
        struct kv_conn *conn = io->readable[io->readable_count - 1];

        if (conn->state == CONN_OPEN || conn->state == CONN_GREETING) {
            tls_fetch(conn->tls);
            conns[count++] = conn;
        }
    }
    room = count > 0 ? kv_io_room(io, count) : NULL;
    if (room == NULL) {
        for (uint32_t i = 0; i < count; i++) {
            kv_conn_read(conns[i], NULL, UV_ENOBUFS);
        }
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        conn_fetch(conns[i]);
        (void)uv_fileno((uv_handle_t *)&conns[i]->tcp, &fd);
        uring_recv(&io->ring, fd, room + (size_t)i * PIECE_BYTES, CONN_READ_BYTES);
    }
    uring_run(&io->ring);
    /* Callbacks may close and free clients; their memory stays until libuv has closed
     * the handles, later in this turn. They also fill the ring's next run. */
    for (uint32_t i = 0; i < count; i++) {
        int32_t result = io->ring.results[i];

        if (i + 1 < count) {
            kv_fetch(conns[i + 1]->sent.next, sizeof(struct kv_call)); /* The oldest. */
        }
        if (result != -EAGAIN && result != -EINTR) {
            kv_conn_read(conns[i], room + (size_t)i * PIECE_BYTES,
                         result == 0 ? UV_EOF : result);
        }
    }
}

/* ---- turns ---- */

static void on_before_poll(uv_prepare_t *prepare)
{
    struct kv_io *io = prepare->data;

    (void)uv_prepare_stop(&io->before_poll);
    (void)uv_check_stop(&io->after_poll);
    io_write(io);
}

static void on_after_poll(uv_check_t *check)
{
    struct kv_io *io = check->data;

    conns_read(io);
    io->round++;
    (void)uv_prepare_stop(&io->before_poll);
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
    (void)uv_prepare_start(&io->before_poll, on_before_poll);
    (void)uv_check_start(&io->after_poll, on_after_poll);
}

void kv_io_read_soon(struct kv_conn *conn)
{
    struct kv_io *io = conn->client->io;

    if (conn->read_round == io->round) {
        return;
    }
    conn->read_round = io->round;
    io->readable[io->readable_count++] = conn;
    (void)uv_check_start(&io->after_poll, on_after_poll);
    /* While libuv finds 1,024 readable it polls again, up to 48 times: so full batches
     * cannot wait, and each connection is read once, or timers and writes would. */
    if (io->readable_count == URING_ENTRIES) {
        conns_read(io);
    }
}
