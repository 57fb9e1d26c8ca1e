/* server/uv/uv_sock.h - one socket of a client, a peer or the monitoring port.
 *
 * An id may be used at any time, also when its socket is gone: then a call returns
 * KV_ECLOSED or does nothing. Memory goes back only when libuv's close callback came
 * and no request of libuv points into it.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_UV_UV_SOCK_H
#define KV_SERVER_UV_UV_SOCK_H

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "common/io/lookup.h"
#include "common/io/stream.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/util/buf.h"
#include "common/util/dlist.h"
#include "rpc/limits.h"

struct tls;
struct uv_net;
struct uv_handshake;

enum {
    UV_SOCK_CLIENT_OUT_MAX = 33 * 1024 * 1024, /* Queued for one client. */
    UV_SOCK_LINK_OUT_MAX = 64 * 1024 * 1024,   /* Queued for one peer. */
    UV_SOCK_SMALL_READ_BYTES = 4096,           /* While node_input_is_short(). */
    UV_SOCK_LINGER_MS =
        1000, /* After the last byte out, for the other side to close. */
    /* On the monitoring port, for a write and for the first byte with --tls. */
    UV_SOCK_MONITORING_MS = 10000,
    UV_SOCK_KEEPALIVE_S = 30,
    UV_SOCK_SLOT_BITS = 20, /* An id is a counter above and the slot below. */
    UV_SOCK_MAGIC = 0x534f434b,
};

enum uv_sock_kind {
    UV_SOCK_CLIENT,
    UV_SOCK_LINK_IN,
    UV_SOCK_LINK_OUT,
    UV_SOCK_MONITORING,
    UV_SOCK_KINDS_COUNT,
};

/*  DIALING ──► OPEN ──► FLUSHING ──► LINGERING ──► CLOSING ──► (free)
 *     │         ▲ ▲        ▲                          │
 *     └─────────┼►SHAKING ─┘                          └──► DIALING, without TLS
 *               │ ▲
 *               LISTENING                 Each may go to CLOSING.
 *
 * A tunnel goes from OPEN to SHAKING for its inner handshake. */
enum uv_sock_phase {
    UV_SOCK_DIALING,   /* Resolving or connecting. */
    UV_SOCK_LISTENING, /* With --tls: accepted, and its first byte has not come. */
    UV_SOCK_SHAKING,
    UV_SOCK_OPEN,
    UV_SOCK_FLUSHING,  /* The node closed it; output is still being written. */
    UV_SOCK_LINGERING, /* Our side is shut down; input is read and dropped. */
    UV_SOCK_CLOSING,   /* stream_close() was called. */
    UV_SOCK_PHASES_COUNT,
};

/* The lookup of a peer's host name. */
struct uv_lookup {
    struct lookup request;
    char host[KV_HOST_BYTES_MAX + 1]; /* For the log. */
    uint64_t begin_ms;
};

struct uv_sock {
    uint32_t magic;
    enum uv_sock_kind kind;
    enum uv_sock_phase phase;
    uint64_t id; /* A counter and the slot; never reused. 0: turned away at accept. */
    struct uv_net *net;

    bool tell;       /* The node wants to hear of the end. */
    bool refused;    /* Nothing listens at the dialled address. */
    bool writing;    /* stream_write() is under way with `flying`. */
    bool in_flush;   /* Is in net->flush. */
    bool resolving;  /* A name is being looked up; memory stays until that ends. */
    bool in_links;   /* Is in net->links. */
    bool closed;     /* The close callback came. */
    bool is_wary;    /* What it receives goes to uv_handshake_received(). */
    bool may_redial; /* If it closes now, it is dialled again without TLS. */
    bool is_plain;   /* It is dialed without TLS. */
    bool is_marked;  /* See env_ops.conns_mark. */
    /* The monitoring port only. */
    bool is_unanswered; /* Input has arrived since the last output, */
    bool is_head;       /* and it began with the method HEAD. */
    bool is_input_over; /* TLS input has ended; closes after this turn's output. */
    uint16_t port;      /* Where a dial goes. */

    uint8_t paced_reads; /* Up to UV_PACE_NEW_READS. */
    bool has_read_quota; /* Its next read has been counted in a quota. */

    struct tls *tls;                /* NULL: plain. */
    struct uv_handshake *handshake; /* NULL: it has no place there. */
    struct tls *outer; /* NULL unless `tls` runs inside it (uv_tunnel.h). */
    uint64_t mate;     /* The socket that it is joined with, or 0. */

    struct buf out;    /* Gathered in this turn, or while `writing`. */
    struct buf flying; /* Given to stream_write(). */
    size_t queued;     /* Bytes of both that the kernel has not taken, as accounted. */
    size_t stalled_bytes; /* Write queue at the last look; less means progress. */
    uint64_t deadline_ms; /* 0 none. Dial, stalled write, linger. In net->timed. */

    struct uv_sock *flush_next, *links_next;
    struct uv_sock *timed_prev, *timed_next;
    struct dlist_link pace_link;

    uint8_t *turn; /* In net->turns, if it dials a name; else NULL. */

    struct stream stream;
    union {
        struct {
            uv_connect_t request;
            struct sockaddr_storage address;
        } connect;
        struct uv_lookup resolve;
    } dial;
};

extern const struct stream_ops uv_sock_stream_ops;

/* Returns true for a peer's socket. The node sees all others as conns. */
static inline bool uv_sock_is_link(const struct uv_sock *s)
{
    return s->kind == UV_SOCK_LINK_IN || s->kind == UV_SOCK_LINK_OUT;
}

/* ---- life ---- */

/* Makes a socket without a slot; NULL without memory. */
KV_MUST_CHECK struct uv_sock *uv_sock_new(struct uv_net *net, enum uv_sock_kind kind);
/* Gives it a slot and an id. False when there is none. */
KV_MUST_CHECK bool uv_sock_place(struct uv_net *net, struct uv_sock *s);
/* Moves the phase; asserts that the move is in the picture. */
void uv_sock_move(struct uv_sock *s, enum uv_sock_phase to);
/* Prepares reading and writing after an accept or a connect. Returns 0, or a libuv
 * error, after which the caller must close the socket. */
KV_MUST_CHECK int uv_sock_connected(struct uv_sock *s);
/* It is connected: reads it and tells the node. */
void uv_sock_open(struct uv_sock *s);
/* Closes it; the node hears of it from the close callback if it still wants to. */
void uv_sock_close(struct uv_sock *s);
/* Gives the memory back if nothing in libuv points to it; else the last one does. */
void uv_sock_free(struct uv_sock *s);
/* Sets or moves the deadline; 0 takes it away. */
void uv_sock_deadline(struct uv_sock *s, uint64_t deadline_ms);

/* ---- for uv_handshake.c and uv_tunnel.c ---- */

/* Returns the OPEN link with this id, or NULL. */
struct uv_sock *uv_sock_open_link(const struct uv_net *net, uint64_t id);
/* Writes the queued output now, or after the write that is in flight. */
void uv_sock_flush(struct uv_sock *s);
/* Reads, or goes on reading; an error closes. */
void uv_sock_read_begin(struct uv_sock *s);
void uv_sock_read_end(struct uv_sock *s);
/* Hands plain bytes to the node, if the socket is OPEN. */
void uv_sock_deliver(struct uv_sock *s, struct kv_bytes bytes);
/* TLS has appended to `out` behind `mark` by itself: that goes out now. */
void uv_sock_wrote(struct uv_sock *s, size_t mark);
/* Closes the socket after the node's output of this turn, and tells the node. */
void uv_sock_input_over(struct uv_sock *s);

/* ---- work: the contract of struct env_ops ---- */

int uv_sock_send(struct uv_net *net, uint64_t id, bool client, struct kv_bytes bytes);
uint64_t uv_sock_queued(const struct uv_net *net, uint64_t id, bool client);
/* Returns true if the link is resolving its name or in its TLS handshake. */
bool uv_sock_is_preparing(const struct uv_net *net, uint64_t id);
void uv_sock_end(struct uv_net *net, uint64_t id, bool client, bool now);
void uv_sock_read(struct uv_net *net, uint64_t id, bool on);
/* Gives up links whose bytes the other host does not acknowledge. */
void uv_sock_look_all(struct uv_net *net, uint64_t now_ms);
/* Writes what this turn queued. */
void uv_sock_flush_all(struct uv_net *net);
/* Sends status 503 for the monitoring requests that a halted node left unanswered. */
void uv_sock_answer_halted(struct uv_net *net);

/* Implements env_ops.link_stats. */
struct env_link_stats;
bool uv_sock_link_stats(const struct uv_net *net, uint64_t id,
                        struct env_link_stats *out);

/* These implement env_ops.conn_abandoned_ms, conn_is_marked and conn_is_drained. */
uint64_t uv_sock_abandoned_ms(const struct uv_net *net, uint64_t id);
bool uv_sock_is_marked(const struct uv_net *net, uint64_t id);
bool uv_sock_is_drained(const struct uv_net *net, uint64_t id);

#endif
