/* server/uv/uv_pace.h - limits the work for new clients in each event loop iteration.
 *
 * A request passes through several iterations, so its latency is a multiple of their
 * length. Accepting a client and serving its first requests takes tens of microseconds,
 * and thousands of clients may connect at once. Each iteration therefore has a quota of
 * accepts, and of reads from clients that have been read fewer than UV_PACE_NEW_READS
 * times. Other connections wait in the listen backlog, and other reads in a FIFO queue.
 *
 * The quota is proportional to the duration of the previous iteration. New clients thus
 * get a share of a busy node's time, and a minimum rate that keeps their wait below
 * connect timeouts. The loop never sleeps while they wait, so an idle node spends all
 * of its time on them. Peers, established clients and TLS handshakes have no quota.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_PACE_H
#define KV_SERVER_UV_UV_PACE_H

#include "server/uv/uv_sock.h"

enum {
    UV_PACE_CLIENT_US = 200, /* Of an iteration, for each client in the next quota. */
    UV_PACE_CLIENTS_MIN = 2,
    UV_PACE_CLIENTS_MAX = 32,
    UV_PACE_NEW_READS = 3, /* Typically a greeting, a login and the first request. */
};

struct uv_pace {
    uint64_t round; /* Counts calls of uv_pace_renew(). */
    uint64_t renewed_us;
    uint32_t accepts_max; /* Of each listener in this iteration. */
    uint32_t reads_left;
    struct dlist waiting; /* Readable sockets that wait for a later quota. */
};

/* Sets the next quota, and spends it on waiting sockets. Call once per iteration. */
void uv_pace_renew(struct uv_pace *p, uint64_t now_us);

/* Call when the socket is readable. If it has to wait, reading stops until a later
 * uv_pace_renew(). */
void uv_pace_readable(struct uv_pace *p, struct uv_sock *s);

/* Removes the socket from the queue, if it is there. Does not resume reading. */
void uv_pace_remove(struct uv_pace *p, struct uv_sock *s);

#endif
