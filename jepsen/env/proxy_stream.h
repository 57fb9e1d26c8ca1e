/* jepsen/env/proxy_stream.h - one connection through the proxy.
 *
 * Threads:  the keeper's only one. */
#ifndef KV_JEPSEN_ENV_PROXY_STREAM_H
#define KV_JEPSEN_ENV_PROXY_STREAM_H

#include "jepsen/env/net.h"

enum {
    PROXY_READ_BYTES = 16 * 1024,
};

/* Bytes on their way; len 0: the end of the stream. */
struct piece {
    struct piece *next;
    uint64_t due_ns;
    size_t at; /* Written so far. */
    size_t len;
    uint8_t data[];
};

/* One direction of a stream. */
struct flow {
    struct piece *first;
    struct piece *last;
    size_t bytes;
    bool ended;   /* The reading side has sent its end, or broke. */
    bool done;    /* The end was passed on, or nobody is there to take it. */
    bool blocked; /* The socket takes no more for now. */
};

/*  NAMING ──► HELD ──► DIALING ──► OPEN ──► FREE, which any may become at once. */
enum stream_phase {
    STREAM_FREE,
    STREAM_NAMING,
    STREAM_HELD,
    STREAM_DIALING,
    STREAM_OPEN
};

struct stream {
    enum stream_phase phase;
    int fd[2];           /* Of the dialler and of the node that it wants; -1. */
    uint32_t watched[2]; /* epoll's mask. */
    uint32_t end[2];
    uint16_t port; /* Of the wanted one. */
    bool probe;
    struct copy *copy;   /* That has dialed; NULL: anyone else. */
    uint32_t crashes;    /* Of the copy, when it dialed. */
    struct wire *wire;   /* NULL: its messages are not read. */
    uint64_t held_write; /* The number of its latest delayed request; 0: none. */
    bool has_dropped;    /* The trigger has dropped a response. */
    bool has_lost;       /* A response was dropped, so no later one may be delivered. */
    struct flow flow[2]; /* [0] from fd[0] to fd[1]. */
};

/* ---- proxy.c ---- */

/* Frees the stream, and sends RST to the side that has dialed. */
void proxy_stream_reset(struct stream *s);
bool proxy_is_copy_cut(const struct stream *s);
void proxy_flow_add(struct net *n, struct stream *s, int side, const uint8_t *data,
                    size_t len);

/* ---- proxy_copy.c ---- */

/* Takes what one side of a copy's stream has sent; len 0: its end. May free the
 * stream. */
void proxy_copy_read(struct net *n, struct stream *s, int side, const uint8_t *data,
                     size_t len);

#endif
