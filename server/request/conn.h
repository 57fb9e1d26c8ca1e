/* server/request/conn.h - clients' connections: byte streams in, whole messages out and
 * back.
 *
 * A conn finds whole messages in its stream (rpc/scan.h), makes requests of them and
 * collects the replies of a turn, which go out in one piece at the turn's end. It
 * bounds everything: requests in flight, bytes of a partial message, bytes not yet
 * read by a slow client. An idle conn holds no buffer.
 *
 * The client port and the monitoring port each have their own table, limits, work
 * budget and statistics, so that a health check is answered however many clients there
 * are.
 *
 *   OPEN ──► PAUSED (too much in flight or unread, or the turn's work budget is spent)
 *     │ ◄──────┘
 *     └─────► CLOSING (protocol broken: written out, then closed)
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_CONN_H
#define KV_SERVER_REQUEST_CONN_H

#include "common/util/buf.h"
#include "server/node.h"

enum {
    /* Bytes written but unread by the client: above the first the conn is not read any
     * more, above the second it is closed. */
    CONN_OUTPUT_PAUSE_BYTES = 1024 * 1024,
    CONN_OUTPUT_BYTES_MAX = 32 * 1024 * 1024,
    /* The largest reply of any protocol: a revision of 16 MiB in base64, for an HTTP
     * poll. One such reply may exceed the node's memory for output. */
    CONN_REPLY_BYTES_MAX = 22 * 1024 * 1024,
    /* A message that was begun must be whole after this. */
    CONN_PARTIAL_MS_MAX = 30 * 1000,
    /* Output up to this size fits into an empty socket buffer, and never waits. */
    CONN_OUTPUT_SMALL_BYTES = 16 * 1024,
    /* While memory for output is short, a client that reads nothing for so long is
     * disconnected. */
    CONN_STALLED_MS = 10 * 1000,
    /* So many clients above the limit are accepted, to be told the reason. */
    CONN_EXCESS_MAX = 64,
    /* Of the monitoring port. A further one evicts the least recently used. */
    CONN_MONITORING_MAX = 64,
};

/* A wire protocol: MessagePack-RPC (conn_rpc.c), RESP (server/redis/) or
 * HTTP (server/http/). conn.c owns the buffers and their limits; the protocol finds
 * messages and executes them. `session` is the protocol's state for one connection. */
struct conn_protocol {
    /* HTTP only: examines the first bytes of a connection. Returns 0 if they are of
     * this protocol, KV_EPROTO if not, or KV_EAGAIN if they are too few to tell. */
    int (*detect)(struct kv_bytes first);
    /* Creates the session; returns NULL if memory runs out. Unused for MessagePack-RPC,
     * whose session is the connection itself. */
    void *(*open)(struct node *n, uint64_t conn, struct principal *principal);
    /* The monitoring port only: replaces detect() and open(), and is called before any
     * input. `from` is borrowed. */
    void *(*accept)(struct node *n, uint64_t conn, const struct env_from *from);
    /* The connection has closed; `session` is not passed again. May be NULL. */
    void (*close)(void *session);
    /* So many bytes of the session are prefetched when input arrives. */
    size_t prefetch_bytes;

    /* Scans new input for the end of a message. Returns 0 if the message ends after
     * *out_part bytes, KV_EAGAIN if it needs more input, or an error for reject().
     * Sets *io_drops if the message is too large to be kept. */
    int (*feed)(void *session, const uint8_t *data, size_t len, size_t *out_part,
                bool *io_drops);
    /* feed() has failed with `code`, and the connection closes after the replies that
     * are due. Returns the reason to log, or NULL if it was logged before. */
    const char *(*reject)(void *session, int code);
    /* Executes or queues a whole message, which is borrowed. Returns false if the
     * message is not of this protocol; the connection is then closed. */
    bool (*execute)(void *session, struct kv_bytes message);
    /* Replaces execute() for a message that was not kept. `busy` is the text of a
     * KV_EBUSY error; a protocol may send its own. */
    void (*dropped)(void *session, const char *busy);
    /* Tells the client why its current message is not executed, if the protocol allows
     * that. The connection is then closed. */
    void (*refuse)(void *session, int code, const char *why);

    /* Backpressure: reading stops when is_full() and resumes when has_room(). */
    bool (*is_full)(const void *session);
    bool (*has_room)(const void *session);
    /* Reading stops only when input arrives for a full session, so that a disconnect is
     * noticed while a request waits. */
    bool pauses_on_input;
    /* execute() only queues a message, and the protocol has its own work budget. */
    bool queues_input;
    /* The client may have read some of its output. May be NULL. */
    void (*drained)(void *session);
    /* The client's permissions may have changed, or its login may have completed. May
     * be NULL. */
    void (*reauthorize)(void *session);
    /* For a protocol that queues input; otherwise NULL. has_input() returns true while
     * a queued message has not been submitted. late_end() is called when the connection
     * stops being late (conn_is_late()). */
    bool (*has_input)(const void *session);
    void (*late_end)(void *session);

    /* For a protocol that translates MessagePack-RPC; otherwise NULL. reply() gets the
     * response to conn_submit(), which is empty if memory ran out; it must not submit a
     * request. notify() returns the buffer for watch events, or NULL if it is full. */
    void (*reply)(void *session, const struct request *req, struct kv_bytes response);
    struct buf *(*notify)(void *session);
};

/* ---- life ---- */

/* Makes the table of connections. memory_bytes_max bounds all their input buffers
 * together, and all their unread output. `resp` serves connections whose first byte
 * begins a RESP command, unless `http` detects them. `monitoring` serves the monitoring
 * port, to which the two limits do not apply. 0 or KV_ENOMEM. */
KV_MUST_CHECK int conns_new(const struct conn_protocol *resp,
                            const struct conn_protocol *http,
                            const struct conn_protocol *monitoring,
                            uint32_t connections_max, size_t memory_bytes_max,
                            struct conns **out);
void conns_free(struct conns *cs);

/* ---- events (server/node.c hands them on) ---- */

/* False when there are too many, even to tell them so. */
bool conn_open(struct node *n, uint64_t id, const struct env_from *from);
void conn_data(struct node *n, uint64_t id, const uint8_t *data, size_t len);
/* What all connections buffer: incomplete messages, and input of paused connections. */
size_t conns_input_bytes(const struct conns *cs);
void conn_closed(struct node *n, uint64_t id);
bool conn_is_open(const struct node *n, uint64_t id);
/* Turn end, first: goes on with those that have room again. */
void conns_resume(struct node *n);
/* Turn end, last: sends what was answered. */
void conns_flush(struct node *n);

/* ---- after a pause of the node (conn_late.c) ---- */

/* Makes all connections of the client port late. */
void conns_late_begin(struct node *n);
/* Returns true while the connection's input may be from before the end of a pause. */
bool conn_is_late(const struct node *n, uint64_t conn);

/* ---- replies (reply.c only) ---- */

/* Where the answer to a request FROM_CONN is appended, whole: the conn's buffer of
 * this turn, or NULL when the client has gone. Each begin is followed by one end. */
struct buf *conn_reply_begin(struct node *n, const struct request *req);
/* Is there room for such an answer, of any size? Not when the client has gone, or has
 * not read what it was sent. */
bool conn_reply_has_room(const struct node *n, const struct request *req);
/* The answer is complete, or there was nobody to answer. Counts it.
 * code  0 or the KV_E* it was answered with. */
void conn_reply_end(struct node *n, const struct request *req, int code);

/* ---- the memory for unread output ---- */

/* Returns how many bytes a reply or notification may have that can wait or be refused:
 * SIZE_MAX, or CONN_OUTPUT_SMALL_BYTES while clients have too much left to read. */
size_t conn_output_room(const struct node *n);
/* True while the output alone, without what conn_output_hold() counts, exceeds its
 * memory. */
bool conn_output_is_exceeded(const struct node *n);
/* Counts output of this turn towards that limit. */
void conn_output_add(struct node *n, size_t bytes);
/* Counts replies that a front end keeps beyond this turn; `bytes` is negative when it
 * releases them. */
void conn_output_hold(struct node *n, int64_t bytes);
#define CONN_OUTPUT_FULL_TEXT "the node's clients have too much left to read; try again"

/* ---- notifications (server/watch/) ---- */

/* Where a notification is appended, whole; it goes out at the turn's end. NULL: the
 * client has not read enough of what it was sent (1 MiB), or all clients have not; or
 * it has gone. */
struct buf *conn_notify_begin(struct node *n, uint64_t conn);

/* ---- Redis and HTTP clients; the conn must be there ---- */

/* Executes a MessagePack-RPC request on behalf of the client. The protocol's reply() is
 * called once, possibly before this function returns, unless the client disconnects.
 * `may_resend` is as in struct request. Returns 0, or KV_EBUSY with *out_error set. */
KV_MUST_CHECK int conn_submit(struct node *n, uint64_t conn, struct kv_bytes message,
                              bool may_resend, struct rpc_error *out_error);
/* Where answers are appended; they go out at the turn's end. */
struct buf *conn_resp_out(struct node *n, uint64_t conn);
/* Bytes that it has not read yet. *out_is_tight: it should get no more, since all
 * clients together have too many. */
size_t conn_resp_unread(const struct node *n, uint64_t conn, bool *out_is_tight);
/* It may have room for input again. */
void conn_resp_go_on(struct node *n, uint64_t conn);
/* Closes it at the turn's end: behind its answers, or as a slow reader without them. */
void conn_finish(struct node *n, uint64_t conn, bool is_slow);
/* Closes all connections of the client port at the turn's end, of any protocol. */
void conns_finish_all(struct node *n);

/* ---- authentication (server/auth/) ---- */

/* The client's permissions or login state may have changed. `conn` may be closed. */
void conn_reauthorize(struct node *n, uint64_t conn);

/* ---- looking in ---- */

struct conns_stats {
    uint32_t open;
    uint32_t paused;
    uint64_t accepted, refused; /* Refused: too many. */
    uint64_t closed_protocol;   /* Garbage. */
    uint64_t closed_slow;       /* Slow readers and senders. */
    uint64_t bytes_in, bytes_out;
    uint64_t busy;                    /* Answered BUSY before a request was made. */
    size_t input_bytes, output_bytes; /* Held now. */
};
/* Part of node_check(). */
void conns_check(const struct node *n, uint64_t now_ms, bool is_quiet);
/* Counts the client port only. */
void conns_stats_get(const struct conns *cs, struct conns_stats *out);

#endif
