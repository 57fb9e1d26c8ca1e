/* server/uv/uv_handshake.h - runs a socket from its first byte to the end of its TLS
 * handshake, and decrypts its records afterwards.
 *
 * Handshake bytes wait for a step on the worker thread (uv_handshake_worker.h). Ports
 * are served round-robin. Within a port the order is last in, first out, because the
 * client with the newest bytes is the least likely to have timed out.
 *
 * Each port has a fixed number of handshake slots. When all are in use, the oldest
 * stalled handshake is evicted. If all handshakes are only waiting for this node, new
 * connections stay in the kernel's backlog. A burst of legitimate clients therefore
 * loses no connection, and a flood on one port does not block another. The
 * monitoring port has a slot for each of its sockets, which uv_net.c evicts.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_HANDSHAKE_H
#define KV_SERVER_UV_UV_HANDSHAKE_H

#include "server/uv/uv_sock.h"
#include "server/uv/uv_handshake_worker.h"

struct uv_env;

enum {
    UV_HANDSHAKE_SLOTS = 256,
    UV_HANDSHAKE_PEER_SLOTS = 128, /* Established links need the other sockets. */
    UV_HANDSHAKE_MS = 5000,        /* Limit on the total wait for the other side. */
    /* A handshake is stalled after waiting this long in total for the other side, or
     * after UV_HANDSHAKE_STALL_STEPS steps. */
    UV_HANDSHAKE_STALL_MS = 100,
    /* The longer limit for clients while the backlog is not nearly full, or other
     * handshakes are completing. A program that opens a thousand connections at once is
     * slow on each. */
    UV_HANDSHAKE_GRACE_MS = 2000,
    UV_HANDSHAKE_STALL_STEPS = 8,
    /* Delay before a listener retries after finding no slot. */
    UV_HANDSHAKE_RETRY_MS = 20,
};

/* The slot of a socket that is not OPEN yet, or that was rejected and is closing. */
struct uv_handshake {
    struct uv_sock *sock; /* NULL if the slot is free. */
    struct buf in;        /* Input for the next step; reading is paused meanwhile. */
    uint64_t ticket;      /* Arrival order of `in`; 0 if no step is pending. */
    uint64_t silent_ms;   /* Start of the current wait for the other side. */
    uint64_t waited_ms;   /* Total duration of the earlier waits. */
    uint32_t steps;
    bool is_stepping; /* A step is in progress and owns the socket's TLS channel. */
};

struct uv_handshakes {
    struct uv_env *e;
    struct uv_handshake
        *slots; /* UV_HANDSHAKE_SLOTS per socket kind; NULL without --tls. */
    uint32_t counts[UV_SOCK_KINDS_COUNT];
    /* Until this time, a full backlog does not count as a flood. */
    uint64_t grace_until_ms;
    uint64_t tickets;
    uint32_t port; /* The kind of socket served last. */
    struct uv_handshake_worker steps;
    uv_timer_t retry;
};

/* ---- life cycle ---- */

KV_MUST_CHECK int uv_handshakes_start(struct uv_handshakes *all, struct uv_env *e);
/* Closes the handles. Run the loop once more before uv_handshakes_close(). */
void uv_handshakes_stop(struct uv_handshakes *all);
void uv_handshakes_close(struct uv_handshakes *all);

/* ---- events ---- */

/* Returns true if the listener may accept another connection, given at most `max`
 * sockets of this kind. May evict a stalled handshake. After false,
 * uv_net_accept_again() is called soon. */
bool uv_handshakes_make_room(struct uv_handshakes *all, enum uv_sock_kind kind,
                             uint32_t max);

/* Starts on a connected socket. With --tls, this replaces uv_sock_open(). */
void uv_handshake_begin(struct uv_sock *s);
/* Handles the socket's deadline. Time spent waiting for this node does not count. */
void uv_handshake_overdue(struct uv_sock *s, uint64_t now_ms);
/* Releases the socket's slot, if it has one. */
void uv_handshake_leave(struct uv_sock *s);
/* Handles bytes received on a socket that has `is_wary` set. */
void uv_handshake_received(struct uv_sock *s, struct kv_bytes bytes);

#endif
