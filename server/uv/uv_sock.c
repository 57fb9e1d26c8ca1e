/* server/uv/uv_sock.c - one socket: its slot, its bytes in and out, its end. */
#include "server/uv/uv_sock.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <string.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "server/env.h"
#include "server/http/http_response.h"
#include "server/node.h"
#include "server/uv/uv_env.h"
#include "server/uv/uv_tcp_stats.h"
#include "server/uv/uv_tunnel.h"

enum {
    LOOK_MS = 50,    /* How often links are looked at. */
    REPEATS_MIN = 2, /* The first one comes after 200 ms, the second after 600. */
    /* Copying this much costs more than a system call outside the turn's batch. */
    DIRECT_BYTES_MIN = 32 * 1024,
    /* The kernel takes no more of a link's bytes while it cannot send so many. The rest
     * of the backlog stays in the queue that the node sees and limits. */
    LINK_UNSENT_BYTES = 32 * 1024,
};

#define PHASE_BIT(phase) (1u << (phase))

/* Where each phase may go; the picture is in the header. */
static const unsigned phase_moves[UV_SOCK_PHASES_COUNT] = {
    [UV_SOCK_DIALING] = PHASE_BIT(UV_SOCK_SHAKING) | PHASE_BIT(UV_SOCK_OPEN) |
                        PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_LISTENING] = PHASE_BIT(UV_SOCK_SHAKING) | PHASE_BIT(UV_SOCK_OPEN) |
                          PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_SHAKING] = PHASE_BIT(UV_SOCK_OPEN) | PHASE_BIT(UV_SOCK_FLUSHING) |
                        PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_OPEN] = PHASE_BIT(UV_SOCK_SHAKING) | PHASE_BIT(UV_SOCK_FLUSHING) |
                     PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_FLUSHING] = PHASE_BIT(UV_SOCK_LINGERING) | PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_LINGERING] = PHASE_BIT(UV_SOCK_CLOSING),
    [UV_SOCK_CLOSING] = PHASE_BIT(UV_SOCK_DIALING),
};

void uv_sock_move(struct uv_sock *s, enum uv_sock_phase to)
{
    KV_ASSERT((phase_moves[s->phase] & PHASE_BIT(to)) != 0);
    s->phase = to;
}

/* ---- slots ---- */

/* Gives a socket a slot and an id. False when there is none. */
bool uv_sock_place(struct uv_net *net, struct uv_sock *s)
{
    uint32_t slot;

    if (net->slots_free_count == 0) {
        return false;
    }
    slot = net->slots_free[--net->slots_free_count];
    KV_ASSERT(net->slots[slot] == NULL);
    net->slots[slot] = s;
    s->id = ++net->id_counter << UV_SOCK_SLOT_BITS | slot;
    net->counts[s->kind]++;
    return true;
}

static void slot_give(struct uv_net *net, struct uv_sock *s)
{
    uint32_t slot = (uint32_t)(s->id & ((1u << UV_SOCK_SLOT_BITS) - 1));

    KV_ASSERT(net->slots[slot] == s);
    net->slots[slot] = NULL;
    net->slots_free[net->slots_free_count++] = slot;
    KV_ASSERT(net->counts[s->kind] > 0);
    net->counts[s->kind]--;
}

/* Finds a socket that can still be talked about; NULL when it is gone. */
static struct uv_sock *sock_find(const struct uv_net *net, uint64_t id, bool client)
{
    uint64_t slot = id & ((1u << UV_SOCK_SLOT_BITS) - 1);
    struct uv_sock *s = slot < net->slots_cap ? net->slots[slot] : NULL;

    if (s == NULL || s->id != id || uv_sock_is_link(s) == client) {
        return NULL;
    }
    KV_ASSERT(s->magic == UV_SOCK_MAGIC);
    return s;
}

struct uv_sock *uv_sock_open_link(const struct uv_net *net, uint64_t id)
{
    struct uv_sock *s = sock_find(net, id, false);

    return s != NULL && s->phase == UV_SOCK_OPEN ? s : NULL;
}

/* ---- deadlines ---- */

/* Sets or moves a deadline; 0 takes it away. */
void uv_sock_deadline(struct uv_sock *s, uint64_t deadline_ms)
{
    struct uv_net *net = s->net;

    if (s->deadline_ms == 0 && deadline_ms != 0) {
        s->timed_prev = NULL;
        s->timed_next = net->timed;
        if (net->timed != NULL) {
            net->timed->timed_prev = s;
        }
        net->timed = s;
    } else if (s->deadline_ms != 0 && deadline_ms == 0) {
        if (s->timed_prev != NULL) {
            s->timed_prev->timed_next = s->timed_next;
        } else {
            net->timed = s->timed_next;
        }
        if (s->timed_next != NULL) {
            s->timed_next->timed_prev = s->timed_prev;
        }
    }
    s->deadline_ms = deadline_ms;
}

/* ---- buffers ---- */

/* Makes sure that `b` has a buffer, a used one if possible. */
static void buf_borrow(struct uv_net *net, struct buf *b)
{
    if (b->data == NULL && net->spares_count > 0) {
        *b = net->spares[--net->spares_count];
    }
}

/* Takes a buffer back, or frees it when it is large or enough lie ready. */
static void buf_return(struct uv_net *net, struct buf *b)
{
    size_t max = b->max;

    if (b->data != NULL && b->cap <= UV_NET_SPARE_BYTES_MAX &&
        net->spares_count < UV_NET_SPARES) {
        buf_reset(b);
        net->spares[net->spares_count++] = *b;
        buf_init(b, max);
    } else {
        buf_close(b);
    }
}

static void queued_add(struct uv_sock *s, size_t bytes)
{
    s->queued += bytes;
    if (s->kind == UV_SOCK_CLIENT) {
        s->net->clients_queued += bytes;
    }
}

/* Takes `bytes` out of what counts as queued. */
static void queued_sub(struct uv_sock *s, size_t bytes)
{
    KV_ASSERT(bytes <= s->queued);
    s->queued -= bytes;
    if (s->kind == UV_SOCK_CLIENT) {
        KV_ASSERT(bytes <= s->net->clients_queued);
        s->net->clients_queued -= bytes;
    }
}

/* ---- birth and death ---- */

struct uv_sock *uv_sock_new(struct uv_net *net, enum uv_sock_kind kind)
{
    struct uv_sock *s = kv_mem_zalloc(sizeof *s);

    if (s == NULL) {
        return NULL;
    }
    s->magic = UV_SOCK_MAGIC;
    s->kind = kind;
    s->net = net;
    buf_init(&s->out, UV_SOCK_LINK_OUT_MAX);
    buf_init(&s->flying, UV_SOCK_LINK_OUT_MAX);
    if (stream_init(&s->stream, &net->streams, &net->e->loop, s) != 0) {
        kv_mem_free(s);
        return NULL;
    }
    return s;
}

/* Gives the memory back once nothing in libuv points to it. */
void uv_sock_free(struct uv_sock *s)
{
    struct uv_net *net = s->net;

    if (!s->closed || s->resolving) {
        return;
    }
    KV_ASSERT(!s->in_flush && !s->writing && s->deadline_ms == 0);
    queued_sub(s, s->queued);
    buf_return(net, &s->out);
    buf_return(net, &s->flying);
    if (s->id != 0) {
        slot_give(net, s);
    } else {
        net->unplaced--;
    }
    tls_destroy(s->tls);
    tls_destroy(s->outer);
    s->magic = 0;
    kv_mem_free(s);
}

/* The same id on a new connection, without TLS. False: it stays closed. */
static bool sock_redial(struct uv_sock *s)
{
    if (stream_init(&s->stream, &s->net->streams, &s->net->e->loop, s) != 0) {
        return false;
    }
    tls_destroy(s->tls);
    s->tls = NULL;
    queued_sub(s, s->queued);
    buf_return(s->net, &s->out);
    s->is_wary = s->may_redial = false;
    s->is_plain = true;
    uv_sock_move(s, UV_SOCK_DIALING);
    uv_net_connect(s);
    return true;
}

static void on_closed(struct stream *stream)
{
    struct uv_sock *s = stream->data;
    struct uv_env *e = s->net->e;

    KV_ASSERT(s->magic == UV_SOCK_MAGIC);
    if (s->may_redial && s->tell && !e->halted && sock_redial(s)) {
        return;
    }
    s->closed = true;
    if (s->tell && e->node != NULL && !e->halted) {
        uv_env_touch(e);
        if (!uv_sock_is_link(s)) {
            node_conn_closed(e->node, s->id);
        } else {
            node_link_closed(e->node, s->id, s->refused);
        }
    }
    uv_sock_free(s);
}

/* Closes; the node hears of it from the close callback if it still wants to. */
void uv_sock_close(struct uv_sock *s)
{
    struct uv_net *net = s->net;

    if (s->phase == UV_SOCK_CLOSING) {
        return;
    }
    uv_sock_move(s, UV_SOCK_CLOSING);
    uv_sock_deadline(s, 0);
    uv_handshake_leave(s);
    uv_pace_remove(&net->pace, s);
    if (s->in_flush) {
        struct uv_sock **at = &net->flush;

        while (*at != s) {
            at = &(*at)->flush_next;
        }
        *at = s->flush_next;
        s->in_flush = false;
    }
    if (s->in_links) {
        struct uv_sock **at = &net->links;

        while (*at != s) {
            at = &(*at)->links_next;
        }
        *at = s->links_next;
        s->in_links = false;
    }
    if (s->resolving) {
        uv_net_lookup_abandon(net, &s->dial.resolve);
    }
    stream_close(&s->stream);
}

/* ---- bytes in ---- */

void uv_sock_deliver(struct uv_sock *s, struct kv_bytes bytes)
{
    struct uv_env *e = s->net->e;

    if (s->kind == UV_SOCK_MONITORING && !s->is_unanswered) {
        s->is_unanswered = true;
        s->is_head = bytes.len >= 4 && memcmp(bytes.data, "HEAD", 4) == 0;
    }
    if (s->phase != UV_SOCK_OPEN || e->node == NULL || e->halted) {
        return;
    }
    uv_env_touch(e);
    if (!uv_sock_is_link(s)) {
        node_conn_data(e->node, s->id, bytes.data, bytes.len);
    } else if (s->mate != 0) {
        uv_tunnel_copy(s, bytes);
    } else {
        node_link_data(e->node, s->id, bytes.data, bytes.len);
    }
}

/* The check handle of uv_env.c reads it. */
static void on_readable(struct stream *stream)
{
    struct uv_sock *s = stream->data;
    const struct node *n = s->net->e->node;

    /* A connection that is paused keeps the rest of its last read. With thousands of
     * them, the input must stay in the kernel instead. */
    stream->read_bytes = STREAM_READ_BYTES;
    if (s->kind == UV_SOCK_CLIENT && n != NULL && node_input_is_short(n)) {
        stream->read_bytes = UV_SOCK_SMALL_READ_BYTES;
    }
    uv_pace_readable(&s->net->pace, s);
    tls_prefetch(s->tls);
}

static void on_read(struct stream *stream, const uint8_t *data, ssize_t count)
{
    struct uv_sock *s = stream->data;

    KV_ASSERT(s->magic == UV_SOCK_MAGIC);
    if (count < 0) {
        uv_sock_close(s);
    } else if (!s->is_wary) {
        uv_sock_deliver(s, kv_bytes(data, (size_t)count));
    } else if (s->outer != NULL) {
        uv_tunnel_unwrap(s, kv_bytes(data, (size_t)count));
    } else if (s->net->e->node != NULL &&
               (!s->net->e->halted || s->kind == UV_SOCK_MONITORING)) {
        uv_handshake_received(s, kv_bytes(data, (size_t)count));
    }
}

void uv_sock_read_begin(struct uv_sock *s)
{
    uv_pace_remove(&s->net->pace, s);
    if (stream_read_start(&s->stream) != 0) {
        uv_sock_close(s);
    }
}

void uv_sock_read_end(struct uv_sock *s)
{
    uv_pace_remove(&s->net->pace, s);
    stream_read_stop(&s->stream);
}

/* Does the other host acknowledge nothing? The kernel sends the bytes again after
 * pauses that double, so it may still wait long after a cut has healed. A process that
 * only stands still is no such case: its host acknowledges, and says that there is no
 * room. TCP_USER_TIMEOUT makes no difference between the two. */
static bool is_unheard(const struct uv_sock *s)
{
    struct tcp_info info;
    socklen_t len = sizeof info;

    /* If the system cannot say it, PEERS_SILENT_MS_MAX ends the link. */
    return getsockopt(s->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
           info.tcpi_retransmits >= REPEATS_MIN &&
           info.tcpi_last_ack_recv >= s->net->unacked_ms;
}

void uv_sock_look_all(struct uv_net *net, uint64_t now_ms)
{
    struct uv_sock *next;

    if (net->unacked_ms == 0 || now_ms < net->look_ms) {
        return;
    }
    net->look_ms = now_ms + LOOK_MS;
    for (struct uv_sock *s = net->links; s != NULL; s = next) {
        next = s->links_next;
        if (is_unheard(s)) {
            uv_sock_close(s);
        }
    }
}

int uv_sock_connected(struct uv_sock *s)
{
    (void)uv_tcp_keepalive(&s->stream.tcp, 1, UV_SOCK_KEEPALIVE_S);
    return stream_open(&s->stream);
}

/* Tells the node of a connected socket, and begins to read it. */
void uv_sock_open(struct uv_sock *s)
{
    struct uv_env *e = s->net->e;
    struct env_from from;

    if (uv_sock_is_link(s) && !s->in_links) {
        s->in_links = true;
        s->links_next = s->net->links;
        s->net->links = s;
        (void)setsockopt(s->stream.fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT,
                         &(int){LINK_UNSENT_BYTES}, sizeof(int));
    }
    if (s->tls != NULL) {
        /* No message follows the client's last one in a TLS 1.3 handshake. Without this
         * ACK, Nagle's algorithm holds its first request back for 40 ms. */
        (void)setsockopt(s->stream.fd, IPPROTO_TCP, TCP_QUICKACK, &(int){1},
                         sizeof(int));
    }
    s->tell = true;
    uv_sock_read_begin(s);
    if (s->phase == UV_SOCK_CLOSING) {
        s->tell = s->kind == UV_SOCK_LINK_OUT; /* Others were never announced. */
        return;
    }
    uv_tls_from(s->stream.fd, s->tls, &from);
    from.is_monitoring = s->kind == UV_SOCK_MONITORING;
    uv_env_touch(e);
    if (uv_sock_is_link(s)) {
        node_link_open(e->node, s->id, s->kind == UV_SOCK_LINK_OUT, &from);
    } else if (!e->halted && !node_conn_open(e->node, s->id, &from)) {
        s->tell = false;
        s->net->stats.turned_away++;
        uv_sock_close(s);
    }
}

/* ---- bytes out ---- */

/* Accounts for the bytes that were appended to `out` after `mark`. */
static void output_added(struct uv_sock *s, size_t mark)
{
    if (s->outer != NULL && s->out.len > mark) {
        uv_tunnel_wrap(s, mark);
    }
    queued_add(s, s->out.len - mark);
}

/* Everything is written: says so to the other side and waits for it to close, since
 * closing with unread input would throw away what it has not read yet. */
static void sock_linger(struct uv_sock *s)
{
    uv_sock_move(s, UV_SOCK_LINGERING);
    uv_sock_deadline(s, uv_env_now_ms(s->net->e) + UV_SOCK_LINGER_MS);
    if (stream_shutdown(&s->stream) != 0) {
        uv_sock_close(s);
        return;
    }
    uv_sock_read_begin(s); /* It may have been stopped for back pressure. */
}

static void on_written(struct stream *stream, int status)
{
    struct uv_sock *s = stream->data;

    KV_ASSERT(s->magic == UV_SOCK_MAGIC && s->writing);
    s->writing = false;
    queued_sub(s, s->queued - s->out.len);
    buf_return(s->net, &s->flying);
    if (s->phase == UV_SOCK_CLOSING) {
        return;
    }
    uv_sock_deadline(s, s->phase == UV_SOCK_SHAKING
                            ? uv_env_now_ms(s->net->e) + UV_HANDSHAKE_MS
                            : 0);
    if (status != 0) {
        uv_sock_close(s);
        return;
    }
    uv_sock_flush(s);
    if (s->mate != 0 && !s->writing) {
        uv_tunnel_drained(s);
    }
}

const struct stream_ops uv_sock_stream_ops = {
    .on_readable = on_readable,
    .on_read = on_read,
    .on_written = on_written,
    .on_closed = on_closed,
};

/* Writes the rest of `out`, from `begin` on, later; errors come to on_written(). */
static void sock_write_rest(struct uv_sock *s, size_t begin)
{
    struct kv_bytes rest;
    struct buf none = s->flying;

    s->flying = s->out;
    s->out = none;
    rest = kv_bytes(s->flying.data + begin, s->flying.len - begin);
    s->writing = true;
    s->stalled_bytes = s->flying.len - begin;
    uv_sock_deadline(s, uv_env_now_ms(s->net->e) + (s->kind == UV_SOCK_MONITORING
                                                        ? UV_SOCK_MONITORING_MS
                                                        : s->net->slow_ms));
    if (stream_write(&s->stream, rest) != 0) {
        s->writing = false;
        uv_sock_close(s);
    }
}

/* The system took `wrote` bytes of `out`, or there was an error: the rest goes through
 * stream_write(), which will meet the error again. */
static void sock_sent(struct uv_sock *s, ssize_t wrote)
{
    size_t done = wrote > 0 ? (size_t)wrote : 0;

    queued_sub(s, done);
    if (done < s->out.len) {
        sock_write_rest(s, done);
        return;
    }
    buf_return(s->net, &s->out);
    if (s->phase == UV_SOCK_FLUSHING) {
        sock_linger(s);
    }
}

void uv_sock_flush(struct uv_sock *s)
{
    struct kv_bytes all = buf_bytes(&s->out);

    if (!s->writing && s->phase != UV_SOCK_CLOSING) {
        sock_sent(s, all.len == 0 ? 0 : stream_try_write(&s->stream, all));
    }
}

/* Remembers to write it at the end of the turn. */
static void flush_later(struct uv_sock *s)
{
    if (!s->in_flush) {
        s->in_flush = true;
        s->flush_next = s->net->flush;
        s->net->flush = s;
    }
}

void uv_sock_wrote(struct uv_sock *s, size_t mark)
{
    output_added(s, mark);
    if (!s->in_flush) {
        uv_sock_flush(s);
    }
}

/* Takes no more output; what is queued is written before the socket closes. */
static void sock_finish(struct uv_sock *s)
{
    size_t mark = s->out.len;

    if (s->tls != NULL) {
        tls_shutdown(s->tls, &s->out);
        output_added(s, mark);
    }
    uv_sock_move(s, UV_SOCK_FLUSHING);
}

void uv_sock_input_over(struct uv_sock *s)
{
    s->is_input_over = true;
    uv_env_touch(s->net->e);
    flush_later(s);
}

void uv_sock_flush_all(struct uv_net *net)
{
    struct uv_sock *socks[BATCH_OPS_MAX];
    struct batch_op ops[BATCH_OPS_MAX];

    while (net->flush != NULL) {
        uint32_t count = 0;

        while (net->flush != NULL && count < BATCH_OPS_MAX) {
            struct uv_sock *s = net->flush;

            net->flush = s->flush_next;
            s->in_flush = false;
            if (s->is_input_over && s->phase == UV_SOCK_OPEN) {
                sock_finish(s);
            }
            if (s->writing || s->out.len == 0) {
                uv_sock_flush(s);
            } else {
                socks[count] = s;
                ops[count++] = (struct batch_op){
                    .fd = s->stream.fd, .data = s->out.data, .len = s->out.len};
            }
        }
        stream_set_write(&net->streams, ops, count);
        for (uint32_t i = 0; i < count; i++) {
            sock_sent(socks[i], ops[i].result);
        }
    }
}

/* Bytes that the kernel has not taken. */
static size_t unsent(const struct uv_sock *s)
{
    return s->out.len + s->stream.unsent.len;
}

/* Is there room for `bytes` more? Counted per socket as the node counts it, and over
 * all clients by the memory that is held. */
static bool has_room(const struct uv_sock *s, size_t bytes)
{
    const struct uv_net *net = s->net;
    bool client = s->kind == UV_SOCK_CLIENT;
    size_t max = uv_sock_is_link(s) ? UV_SOCK_LINK_OUT_MAX : UV_SOCK_CLIENT_OUT_MAX;

    if (bytes > max || unsent(s) > max - bytes) {
        return false;
    }
    return !client || (bytes <= net->clients_out_max &&
                       net->clients_queued <= net->clients_out_max - bytes);
}

/* Writes a client's large output without copying it, if nothing is queued before it.
 * Returns the rest, which `out` has room for. The flush meets an error again. */
static struct kv_bytes sock_write_direct(struct uv_sock *s, struct kv_bytes bytes)
{
    ssize_t wrote;

    if (bytes.len < DIRECT_BYTES_MIN || s->kind != UV_SOCK_CLIENT || s->queued > 0 ||
        buf_grow(&s->out, bytes.len) != 0) {
        return bytes;
    }
    wrote = stream_try_write(&s->stream, bytes);
    return wrote <= 0 ? bytes : kv_bytes(bytes.data + wrote, bytes.len - (size_t)wrote);
}

int uv_sock_send(struct uv_net *net, uint64_t id, bool client, struct kv_bytes bytes)
{
    struct uv_sock *s = sock_find(net, id, client);
    size_t mark;

    if (s == NULL || s->phase != UV_SOCK_OPEN) {
        return KV_ECLOSED;
    }
    if (!has_room(s, bytes.len)) {
        return KV_EBUSY;
    }
    buf_borrow(net, &s->out);
    mark = buf_mark(&s->out);
    if (s->tls == NULL) {
        buf_append_bytes(&s->out, sock_write_direct(s, bytes));
    } else if (buf_grow(&s->out, tls_sealed_bytes(bytes.len)) == 0 &&
               tls_seal(s->tls, bytes, &s->out) != 0) {
        /* Sealing cannot be taken back: so room is made before. */
        buf_rewind(&s->out, mark);
        uv_sock_close(s);
        return KV_ECLOSED;
    }
    if (s->out.error != 0) {
        buf_rewind(&s->out, mark);
        return KV_EBUSY;
    }
    output_added(s, mark);
    flush_later(s);
    s->is_unanswered = false;
    return 0;
}

void uv_sock_answer_halted(struct uv_net *net)
{
    struct env *env = &net->e->env;
    struct buf response;

    buf_init(&response, UV_NET_SPARE_BYTES_MAX);
    for (uint32_t i = 0; i < net->slots_cap; i++) {
        struct uv_sock *s = net->slots[i];

        if (s == NULL || !s->is_unanswered) {
            continue;
        }
        buf_reset(&response);
        http_response_halted(&response, env->ops->wall_ms(env), s->is_head);
        if (uv_sock_send(net, s->id, true, buf_bytes(&response)) == 0) {
            sock_finish(s);
            uv_sock_flush(s);
        }
    }
    buf_close(&response);
}

uint64_t uv_sock_queued(const struct uv_net *net, uint64_t id, bool client)
{
    const struct uv_sock *s = sock_find(net, id, client);

    return s == NULL ? 0 : unsent(s);
}

bool uv_sock_link_stats(const struct uv_net *net, uint64_t id,
                        struct env_link_stats *out)
{
    const struct uv_sock *s = sock_find(net, id, false);

    return s != NULL && s->phase == UV_SOCK_OPEN && uv_tcp_stats_get(s->stream.fd, out);
}

uint64_t uv_sock_abandoned_ms(const struct uv_net *net, uint64_t id)
{
    const struct uv_sock *s = sock_find(net, id, true);
    struct tcp_info info;
    socklen_t len = sizeof info;

    return s != NULL &&
                   getsockopt(s->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
                   info.tcpi_state != TCP_ESTABLISHED
               ? info.tcpi_last_data_recv
               : 0;
}

bool uv_sock_is_marked(const struct uv_net *net, uint64_t id)
{
    const struct uv_sock *s = sock_find(net, id, true);

    return s != NULL && s->is_marked;
}

bool uv_sock_is_drained(const struct uv_net *net, uint64_t id)
{
    const struct uv_sock *s = sock_find(net, id, true);
    struct tcp_info info;
    socklen_t len = sizeof info;
    int unread;

    if (s == NULL || s->phase != UV_SOCK_OPEN) {
        return false;
    }
    /* A running kernel gets a reply to a keepalive in each interval. Without one, the
     * whole machine was frozen, and input may still wait outside it. */
    if (getsockopt(s->stream.fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 &&
        info.tcpi_last_ack_recv >= 2 * UV_SOCK_KEEPALIVE_S * 1000) {
        return false;
    }
    return ioctl(s->stream.fd, FIONREAD, &unread) == 0 && unread == 0;
}

bool uv_sock_is_preparing(const struct uv_net *net, uint64_t id)
{
    const struct uv_sock *s = sock_find(net, id, false);

    return s != NULL && (s->resolving || s->phase == UV_SOCK_SHAKING);
}

void uv_sock_end(struct uv_net *net, uint64_t id, bool client, bool now)
{
    struct uv_sock *s = sock_find(net, id, client);

    if (s == NULL) {
        return;
    }
    s->tell = false;
    if (now) {
        uv_sock_close(s);
    } else if (s->phase == UV_SOCK_OPEN) {
        sock_finish(s);
        flush_later(s);
    }
}

void uv_sock_read(struct uv_net *net, uint64_t id, bool on)
{
    struct uv_sock *s = sock_find(net, id, true);

    if (s == NULL || s->phase != UV_SOCK_OPEN) {
        return;
    }
    if (on) {
        uv_sock_read_begin(s);
    } else {
        uv_sock_read_end(s);
    }
}
