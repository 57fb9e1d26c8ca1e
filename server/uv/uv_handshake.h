/* server/uv/uv_handshake.h - from a socket's first byte to the moment that it is known
 * who is there; then its records, opened.
 *
 * Bytes of a handshake wait for a step (uv_handshake_worker.h): ports by turns, and of
 * a port the one whose bytes came last, as its client has surely not given up.
 *
 * Each port has its places. When they are taken, the oldest one who dawdles makes room.
 * While all only wait for us, newcomers stay in the kernel's backlog: a crowd of honest
 * clients loses no connection, and a flood at one port closes no other.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_HANDSHAKE_H
#define KV_SERVER_UV_UV_HANDSHAKE_H

#include "server/uv/uv_sock.h"
#include "server/uv/uv_handshake_worker.h"

struct uv_env;

enum {
    UV_HANDSHAKE_PLACES = 256,
    UV_HANDSHAKE_PEER_PLACES = 128, /* Links that are up need the other sockets. */
    UV_HANDSHAKE_MS = 5000,         /* For so long in all we wait for the other side. */
    /* He dawdles who has let us wait so long in all, or has needed so many steps. */
    UV_HANDSHAKE_DAWDLE_MS = 100,
    /* The same of a client while the backlog has room, or others get through: a program
     * that opens a thousand connections at once is slow at each. */
    UV_HANDSHAKE_PATIENT_MS = 2000,
    UV_HANDSHAKE_DAWDLE_STEPS = 8,
    UV_HANDSHAKE_RETRY_MS = 20, /* Of a listener that found no place. */
};

/* The place of a socket that is not yet OPEN, or was refused and is on its way out. */
struct uv_handshake {
    struct uv_sock *sock; /* NULL: the place is free. */
    struct buf in;        /* Waits for its step; the socket is not read meanwhile. */
    uint64_t ticket;      /* Higher for those that wait less long; 0: it does not. */
    uint64_t silent_ms;   /* Since when we wait for it; */
    uint64_t waited_ms;   /* and for how long before that. */
    uint32_t steps;
    bool is_stepping; /* Its step is under way, and has its channel. */
};

struct uv_handshakes {
    struct uv_env *e;
    struct uv_handshake
        *places; /* UV_HANDSHAKE_PLACES for each kind; NULL: without --tls. */
    uint32_t counts[UV_SOCK_KINDS_COUNT];
    uint64_t patient_ms; /* Until then a full backlog is no flood. */
    uint64_t tickets;
    uint32_t port; /* Whose step was the last; behind the kinds comes HTTP. */
    struct uv_handshake_worker steps;
    uv_timer_t retry;
};

/* ---- life ---- */

KV_MUST_CHECK int uv_handshakes_start(struct uv_handshakes *all, struct uv_env *e);
/* Closes the handles; once the loop has run, memory may go. */
void uv_handshakes_stop(struct uv_handshakes *all);
void uv_handshakes_close(struct uv_handshakes *all);

/* ---- work ---- */

/* May one more be accepted, where `max` sockets of this kind may be? If not,
 * uv_net_accept_again() is called soon. */
bool uv_handshakes_make_room(struct uv_handshakes *all, enum uv_sock_kind kind,
                             uint32_t max);

/* With --tls in place of uv_sock_open(): it is connected. */
void uv_handshake_begin(struct uv_sock *s);
/* Its deadline has come. The time that it has waited for us does not count. */
void uv_handshake_overdue(struct uv_sock *s, uint64_t now_ms);
/* It closes, and gives its place back if it has one. */
void uv_handshake_leave(struct uv_sock *s);
/* What a socket with `is_wary` has received. */
void uv_handshake_received(struct uv_sock *s, struct kv_bytes bytes);

#endif
