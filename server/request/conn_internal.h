/* server/request/conn_internal.h - the state of client connections. Private to conn.c,
 * conn_input.c, conn_late.c and conn_rpc.c.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_CONN_INTERNAL_H
#define KV_SERVER_REQUEST_CONN_INTERNAL_H

#include "common/util/dlist.h"
#include "common/util/idmap.h"
#include "server/auth/principal.h"
#include "server/request/conn.h"
#include "server/request/conn_rpc.h"
#include "server/request/request.h"
#include "server/work_budget.h"

enum {
    CONN_MAGIC = 0x434f4e4e,
    /* Unscanned input of a paused connection. */
    CONN_STALE_BYTES_MAX = 2 * 1024 * 1024,
    CONN_SPARE_BUFS = 64, /* Output buffers kept for reuse. */
    CONN_SPARE_BYTES_MAX = 64 * 1024,
    /* Room for replies that remains however much output is unread. */
    CONN_OUTPUT_LEAST = 256 * 1024,
    CONN_HEAD_BYTES = 64, /* A request names its method within this prefix. */
    CONN_LOOK_MS = 20,    /* Interval between checks of slow readers. */
    /* Minimum interval between log lines about malformed input. */
    CONN_BROKEN_MS = 60000,
    /* Time that a client above the connection limit has to send its first request. */
    CONN_EXCESS_MS = 2000,
};

struct conn {
    uint32_t magic;
    uint64_t id;
    struct node *node;
    struct conns *conns;                /* The connections of its port. */
    struct dlist_link partial_link;     /* Incomplete messages, oldest first. */
    struct conn *next_dirty;            /* To be flushed in this iteration. */
    struct conn *prev_slow, *next_slow; /* Connections with unread output. */
    struct dlist_link deferred_link;
    struct conn_rpc rpc;
    const struct conn_protocol *protocol;
    void *session;
    struct principal *principal; /* NULL if authentication is off. */
    bool has_spoken;
    struct buf in;   /* The scanned part of the current message. */
    struct buf rest; /* Unscanned input, while paused. */
    struct buf out;  /* Replies of this event loop iteration. */
    bool is_dirty, is_partial, is_slow;
    bool is_dropping; /* The current message is scanned and discarded. */
    bool is_paused;   /* The socket is not being read. */
    bool is_notified; /* Since its output was last sent. */
    bool is_deferred; /* Paused because the work budget was spent. */
    bool is_excess;   /* Above the connection limit; executes nothing. */
    bool is_closing;  /* Reads nothing more; closed after this iteration. */
    bool is_late;     /* See conn_late.c. */
    uint32_t inflight;
    struct read_defaults reads;
    size_t queued;       /* Unread output bytes at the last check. */
    uint64_t partial_ms; /* When the current message began to arrive. */
    uint64_t read_ms;    /* If is_slow: when the client last read output. */
    uint64_t used_at;    /* conns.uses when it was accepted or last got a response. */
    uint64_t late_bytes; /* If is_late: the input since it became late, */
    uint64_t settled_ms; /* and the time until which it stays late; or 0. */
};

/* The connections of one port. node.conns is the client port. */
struct conns {
    struct conns *next; /* The monitoring port; NULL until its first connection. */
    bool is_monitoring;
    const struct conn_protocol *resp, *http, *monitoring;
    uint64_t uses;
    struct buf response; /* The reply passed to conn_protocol.reply(). */
    struct idmap table;
    struct conn *dirty;
    struct dlist partial;
    struct dlist deferred;
    struct work_budget budget;
    struct conn *excess[CONN_EXCESS_MAX]; /* Oldest first, by partial_ms. */
    uint32_t excess_count;
    size_t turn_bytes, held_bytes; /* Output that is not in stats.output_bytes. */
    struct conn *slow;
    uint32_t slow_count;
    size_t input_bytes_max, output_bytes_max;
    uint64_t look_ms;   /* Time of the next check of slow readers. */
    uint64_t broken_ms; /* Earliest time of the next warning about malformed input. */
    uint64_t late_look_ms; /* Time of the next check of late connections. */
    uint32_t resumable;    /* Nonzero if a paused connection may be able to resume. */
    struct buf spare[CONN_SPARE_BUFS];
    uint32_t spare_count;
    struct conns_stats stats;
};

/* Finds a connection of either port. */
static inline struct conn *conn_find(const struct node *n, uint64_t id)
{
    const struct conns *cs = n->conns;
    struct conn *c = idmap_find(&cs->table, id);

    if (c == NULL && cs->next != NULL) {
        c = idmap_find(&cs->next->table, id);
    }
    return c;
}

/* ---- conn.c ---- */

/* Returns the buffer for the replies of `c`, which is sent at the end of this event
 * loop iteration. */
struct buf *conn_out(struct conns *cs, struct conn *c);

/* ---- conn_rpc.c ---- */

/* MessagePack-RPC, with which a connection of the client port begins. Its session is
 * the struct conn. */
extern const struct conn_protocol conn_rpc_protocol;

/* ---- conn_late.c ---- */

/* Makes a new connection late if it has waited to be accepted during a pause. */
void conn_late_open(struct node *n, struct conn *c);
/* Ends the lateness of `c` if it is drained. Call it only when all input that was read
 * has been delivered: in a tick, or at the end of an event loop iteration. */
void conn_late_look(struct node *n, struct conn *c);
void conns_late_tick(struct node *n);

/* ---- lists ---- */

static inline void conn_mark(struct conns *cs, struct conn *c)
{
    if (!c->is_dirty) {
        c->is_dirty = true;
        c->next_dirty = cs->dirty;
        cs->dirty = c;
    }
}

/* Returns the connection whose incomplete message is the oldest, or NULL. */
static inline struct conn *partial_oldest(const struct conns *cs)
{
    return DLIST_ITEM(cs->partial.first, struct conn, partial_link);
}

static inline void partial_begin(struct node *n, struct conn *c)
{
    struct conns *cs = c->conns;

    if (c->is_partial || c->is_excess) {
        return;
    }
    c->is_partial = true;
    c->partial_ms = n->now_ms;
    dlist_append(&cs->partial, &c->partial_link);
}

static inline void partial_end(struct conns *cs, struct conn *c)
{
    if (!c->is_partial) {
        return;
    }
    c->is_partial = false;
    dlist_remove(&cs->partial, &c->partial_link);
}

static inline void deferred_begin(struct conns *cs, struct conn *c)
{
    c->is_deferred = true;
    dlist_append(&cs->deferred, &c->deferred_link);
}

static inline void deferred_end(struct conns *cs, struct conn *c)
{
    if (c->is_deferred) {
        c->is_deferred = false;
        dlist_remove(&cs->deferred, &c->deferred_link);
    }
}

/* ---- pausing ---- */

static inline bool conn_has_room(const struct conn *c)
{
    return c->protocol->has_room(c->session);
}

static inline bool conn_is_full(const struct conn *c)
{
    return c->protocol->is_full(c->session);
}

static inline void conn_pause(struct node *n, struct conn *c)
{
    if (!c->is_paused) {
        c->is_paused = true;
        c->conns->stats.paused++;
        n->env->ops->conn_read(n->env, c->id, false);
    }
}

#endif
