/* client/client.h - libkv inside: the client, its calls and its connections.
 *
 * One call is in exactly one place at a time: waiting (for a retry), queued on a
 * connection that has not taken it yet (certainly not sent), or sent. It ends once, in
 * call_finish() of call.c. Symbols begin with kv_ and the file's noun, because a static
 * libkv shares its name space with the program that links it.
 *
 * Threads:  the loop's thread only.
 */
#ifndef KV_CLIENT_CLIENT_H
#define KV_CLIENT_CLIENT_H

#include <uv.h>

#include "client/breaker.h"
#include "client/budget.h"
#include "client/kv.h"
#include "client/latency.h"
#include "common/io/lookup.h"
#include "common/io/stream.h"
#include "common/base/arena.h"
#include "common/base/check.h"
#include "common/base/err.h"
#include "common/base/prng.h"
#include "common/util/address.h"
#include "common/util/buf.h"
#include "rpc/map.h"
#include "rpc/msg.h"
#include "rpc/leaders.h"
#include "rpc/scan.h"
#include "rpc/token.h"
#include "common/tls/channel.h"

enum {
    CLIENT_CALLS_MAX = 8192,             /* Under way per client. */
    CLIENT_CONNS_MAX = 2 * KV_NODES_MAX, /* Endpoints and nodes of the map. */
    CLIENT_ENDPOINTS_MAX = 32,           /* That the user may name. */
    CLIENT_TEXT_MAX = 1024,              /* A line for people, with its NUL. */
    CLIENT_CAUSE_MAX = TLS_WHY_BYTES,    /* Part of such a line. */
    CONN_INFLIGHT_MAX = KV_INFLIGHT_PER_CONN_MAX,
    CONN_BYTES_MAX = 64 * 1024 * 1024, /* Keys and values of a conn's calls. */
    CONN_BATCH_BYTES = 256 * 1024,     /* A write is hardly longer. */
    CONN_READ_BYTES = 64 * 1024,
    CONN_SEALING_BYTES = 64 * 1024, /* What TLS adds to a write, at most. */
    CONN_OUT_BYTES_MAX =
        CONN_BATCH_BYTES + KV_REQUEST_BYTES_MAX + 4096 + CONN_SEALING_BYTES,
    CONN_ADDRS_MAX = 4, /* Of one host name. */
    SESSION_BUCKETS = 256,
    CALL_SERVER_MS_MAX = 60000,   /* No server waits longer. */
    CALL_OUTDATED_MS = 10,        /* The response may have arrived already. */
    CALL_CONNECTING_POLL_MS = 10, /* While a call waits for any connection to open. */
};

/* A ring with a sentinel: empty when it points at itself. */
struct call_link {
    struct call_link *prev;
    struct call_link *next;
};

static inline void call_link_init(struct call_link *ring)
{
    ring->prev = ring;
    ring->next = ring;
}

static inline void call_link_append(struct call_link *ring, struct call_link *link)
{
    link->prev = ring->prev;
    link->next = ring;
    ring->prev->next = link;
    ring->prev = link;
}

static inline void call_link_remove(struct call_link *link)
{
    link->prev->next = link->next;
    link->next->prev = link->prev;
    link->prev = NULL;
    link->next = NULL;
}

/* ---- a call ---- */

/*  WAITING ──► QUEUED ──► SENT ──► ended (freed)
 *     ▲           │        │
 *     └───────────┴────────┘ certainly not done, or a read: again */
enum call_phase {
    CALL_WAITING, /* For its next try; on no connection. */
    CALL_QUEUED,  /* On conn->queued: not one byte was handed to the system. */
    CALL_SENT,    /* On conn->sent, in a slot. */
};

struct kv_call;

/* Ends an internal call: reply NULL after an error. */
typedef void (*kv_call_hook)(struct kv_client *c, const struct kv_call *call,
                             const struct rpc_reply *reply);

/* deadline_at is fixed at the start; wake_at <= deadline_at. */
struct kv_call {
    struct call_link link; /* First member. In conn->queued or conn->sent. */
    uint32_t magic;        /* CALL_MAGIC while it lives. */
    enum call_phase phase;
    struct kv_client *client;
    struct kv_conn *conn;   /* Where it is queued or sent; NULL while waiting. */
    struct kv_conn *socket; /* SENT: has its slot; `conn`, or that of a share. */
    struct kv_conn *avoid;  /* Failed it last: another one if there is any. */
    struct kv_conn *hint;   /* Named by NOT_LEADER; NULL. */
    struct kv_conn *last;   /* Was asked last; NULL before. */
    enum kv_op op;          /* What the user asked; 0 for internal calls. */
    uint32_t moves;         /* How often it left a node that did not answer. */
    bool is_write;          /* Its outcome can be unknown. */
    bool is_repeatable;     /* See kv_failover_may_repeat(). */
    bool is_unknown;        /* A sending of it ended without saying what it did. */
    bool is_outdated;       /* Another node leads than the one that it waits for. */
    uint8_t restamps;       /* How often its stamp was refused and replaced. */
    bool may_be_partial;    /* A count sends the option if the cluster knows it. */
    bool is_turned_away;    /* The error at hand is a node's answer. */
    bool is_copy;           /* A hedge, probe or ping: one sending, at one node. */
    bool has_given_up;      /* It is not sent again, but awaits its earlier sendings. */
    uint16_t slot;          /* Of a repeatable write with a number. */
    uint64_t ordinal;       /* Among the numbered ones of the slot. */
    uint64_t newest;        /* Of the oldest one: the last ordinal that was given. */
    uint64_t seq;           /* Its number in the session; 0: not let through yet. */
    uint64_t stamp_ms;      /* Cluster's time of its first sending; 0: none yet. */
    struct call_link session_link; /* In a bucket of the session; next NULL: in none. */
    kv_callback callback;          /* The user's. */
    kv_call_hook hook;             /* Or, of an internal call, this. */
    void *ctx;                     /* The user's. */
    uint32_t deadline_ms;          /* The total, for texts. */
    uint64_t deadline_at;          /* On the client's clock, ms. */
    uint64_t wake_at;              /* When the timer must look at it. */
    uint64_t sent_at;              /* Last sending. */
    uint64_t sent_us;              /* The same, for latencies. */
    uint64_t move_at;              /* When this sending has waited long enough. */
    uint64_t hedge_at;             /* When it is hedged, before that; 0: not. */
    uint64_t ping_at;        /* When its node is pinged, before move_at; 0: not. */
    uint64_t pinged_at;      /* When that last happened for this sending, or 0. */
    uint64_t delivered_at;   /* When a ping showed that the node has read it, or 0. */
    bool is_checking;        /* A hello was sent last in place of the request. */
    struct kv_conn *checked; /* Has passed the check of this attempt, or NULL. */
    uint64_t return_at; /* After a cut-off node's refusal: its backoff ends; else 0. */
    uint32_t returns;   /* How often a node that it had left has refused it again. */
    uint64_t left[CLIENT_CONNS_MAX / 64]; /* The conns that it has left, by `place`. */
    struct kv_call *twin;      /* Of a read its hedge, and the other way round; NULL. */
    struct kv_call *earlier;   /* The list of its earlier sendings, latest first. */
    struct kv_call *parent;    /* Of an earlier sending; otherwise NULL. */
    uint32_t pause_ms;         /* The last one between two tries. */
    uint32_t heap_at;          /* Its place in client->heap. */
    uint32_t msgid;            /* Of this sending; the low bits are the slot. */
    uint32_t group;            /* Of its key, by the map of when it was routed. */
    uint32_t sendings;         /* How often it went out. */
    uint32_t failures;         /* Tries that ended in an error, sent or not. */
    uint32_t connect_failures; /* Those that found nobody at an endpoint. */
    int last_error;            /* KV_E* of the last try; 0. */
    char last_cause[CLIENT_CAUSE_MAX]; /* Its text. */
    struct rpc_request request;        /* Views into bytes[]. */
    uint32_t bytes_count;
    /* Copies of key, value, expected; not the encoding: msgid and time left change. */
    uint8_t bytes[];
};

/* The options `consistent`, `mark_now` and `mark_ms` of kv.watch. */
struct kv_watch_marks {
    bool is_consistent;
    bool is_owed; /* A mark was requested, or events have arrived since the last one. */
    uint32_t interval_ms;
};

/* What a call is made from. */
struct kv_call_spec {
    struct kv_request request;
    enum rpc_method method;
    kv_callback callback;
    kv_call_hook hook;
    void *ctx;
    struct kv_conn *conn;                 /* To be asked if it can be; NULL: any. */
    const struct kv_watch_options *watch; /* kv.watch: key, end and expected are its
                                           * key, end and position. */
    uint32_t watch_group;                 /* kv.watch; 0: all groups. */
    const uint64_t *watch_layout;         /* kv.watch: option `layout`; NULL: none. */
    bool renews_others; /* A keepalive whose request.expected is its option `under`. */
    bool watch_coalesces;              /* kv.watch */
    struct kv_watch_marks watch_marks; /* kv.watch */
    uint64_t watch_id;                 /* kv.unwatch */
    struct kv_extension extension;     /* Zero if the request has none. */
    bool only_reads;                   /* kv.txn: see kv_txn_only_reads(). */
};

/* ---- a connection ---- */

/*  IDLE ──► PACED ──► RESOLVING ──► CONNECTING ──► GREETING ──► OPEN
 *   ▲                     │              │            │          │
 *   └─────────────────────┴── CLOSING ◄──┴────────────┴──────────┘
 * PACED: it waits behind other TLS connections; see kv_io_connect().
 * GREETING: the TLS handshake, then `hello`, is under way. A process that was stopped,
 * or is no kvd, accepts connections too; no request is sent before the other side has
 * answered once. CLOSING: the socket's handle closes.
 * A member of a share (share.c) has no socket, and is IDLE, GREETING or OPEN. */
enum conn_state {
    CONN_IDLE,
    CONN_PACED,
    CONN_RESOLVING,
    CONN_CONNECTING,
    CONN_GREETING,
    CONN_OPEN,
    CONN_CLOSING,
};

/* What calls have shown of a node; see health.c. */
struct kv_health {
    struct kv_breaker breaker;
    struct kv_throttle throttle;
    bool lacks_others;            /* Calls that need other nodes fail there. */
    enum kv_endpoint_state state; /* As of changed_at. */
    uint64_t changed_at;
    /* When the latest successful call was sent, and the first failed call after it (or
     * 0). Only calls that need other nodes count. */
    uint64_t served_at, failing_at;
    uint64_t slow_sent_at, slow_answered_at; /* Of the latest slow success. */
    uint64_t calls, failures;
    struct kv_latency latency;
    char why[CLIENT_CAUSE_MAX]; /* Of the last failure. */
};

/* calls_count = calls on queued and sent <= CONN_INFLIGHT_MAX. What each call touches
 * stands together: from the top of slots_free to the first slots. */
struct kv_conn {
    uint16_t slots_free[CONN_INFLIGHT_MAX]; /* A stack. */
    uint32_t slots_free_count;
    uint32_t round; /* High bits of the next msgid. */

    struct kv_client *client;
    enum conn_state state;
    uint32_t place;      /* In client->conns. */
    uint32_t node;       /* The node that answered hello there last; 0: none. */
    bool is_endpoint;    /* The user named it: it stays. */
    bool is_local;       /* It was reached at a loopback address. */
    bool is_retired;     /* Not in the map any more. */
    bool is_suspect;     /* A call timed out in silence: no new calls. */
    bool is_left;        /* Watches went elsewhere: it may still tell of them. */
    bool is_handshaking; /* Its TLS handshake is not done. */
    bool is_writing;     /* stream_write is under way over `out`. */
    bool is_failing;     /* The timer will break it with `error`. */
    bool is_answer_late; /* `addrs` arrived after the attempt that looked them up. */
    bool gai_busy;       /* The lookup `gai` has not called back. */
    bool has_timer;      /* `timer` was initialized. */
    bool is_separate;    /* It has left a share, and joins none again. */
    bool is_spare;       /* The second connection to an endpoint; see overlap.c. */
    uint64_t heard_at;   /* Last byte received, ms. */
    /* The time of the first response while connecting, or of a faster one since. */
    uint32_t round_trip_ms;

    struct kv_conn *spare;   /* Of an endpoint, or NULL. */
    struct kv_share *via;    /* The share that it is a member of, or NULL. */
    struct kv_share *share;  /* The share whose socket it is, or NULL. */
    struct call_link member; /* In via->members. */
    struct call_link writer; /* In via->writers; next NULL: not. */

    struct call_link queued;
    struct call_link sent;
    uint32_t calls_count;
    size_t calls_bytes;

    struct tls *tls;      /* From GREETING to CLOSING; NULL: it is plain. */
    struct buf sealed;    /* What TLS has to say by itself: goes with the next write. */
    struct buf out;       /* What stream_write works on. */
    struct buf in;        /* The beginning of a message; the scan has seen it. */
    struct stream stream; /* Live from CONNECTING to CLOSING. */
    struct scan scan;
    struct kv_health health;
    struct kv_call *slots[CONN_INFLIGHT_MAX]; /* By msgid % CONN_INFLIGHT_MAX. */

    char name[ADDRESS_TEXT_BYTES]; /* "host:port", for people and for finding it. */
    char host[ADDRESS_HOST_BYTES]; /* Without brackets. */
    char port[8];
    struct call_link paced; /* PACED: on io->paced. */
    uv_timer_t timer;
    struct lookup gai;
    uv_connect_t connect;
    struct sockaddr_storage addrs[CONN_ADDRS_MAX];
    uint32_t addrs_count;
    uint32_t addr_next;  /* The next one to try. */
    uint32_t addr_after; /* The address after the one that is connected. */

    struct scan in_first; /* `scan` after the first part of the message in `in`, */
    uint64_t in_began_at; /* and when that part arrived. */
    struct kv_call *ping; /* In flight, or NULL; see attempt.c. */
    uint64_t ping_sent_at, ping_answered_at; /* Of the latest answered one. */

    uint64_t greeted_at; /* When its first bytes were sent; 0 after a response. */
    uint64_t refused_at; /* When its last try ended in a refusal; 0: it did not. */
    bool was_reset;      /* The peer has reset its last connection. */
    uint64_t asked_at;   /* For a sign of life, for its watches. */
    uint64_t retry_at;   /* No connecting before that. */
    uint64_t started_at; /* When the current attempt to connect began. */
    bool is_slow;        /* That attempt continues although a step has timed out. */
    uint32_t waits_ms;   /* For the connection, and then for the login. */
    uint32_t failures;   /* In a row. */
    int error;           /* is_failing: KV_E*. */
    char cause[CLIENT_CAUSE_MAX];
};

static inline void kv_call_leave(struct kv_call *call, const struct kv_conn *conn)
{
    call->left[conn->place / 64] |= UINT64_C(1) << conn->place % 64;
}

static inline bool kv_call_has_left(const struct kv_call *call,
                                    const struct kv_conn *conn)
{
    return (call->left[conn->place / 64] >> conn->place % 64 & 1) != 0;
}

/* ---- when connections are read and written ---- */

/* A map that does not change, and all who hold it. */
struct kv_held_map {
    uint32_t holders;
    struct map map;
};

/* Of one client, or of several that were made beside each other. */
struct kv_io {
    uint32_t clients_count;
    uv_idle_t before_poll; /* Active while calls wait to be written: the loop */
    uv_check_t after_poll; /* writes them before it polls, or when it has. */
    struct kv_client *writers;
    uv_idle_t pacer;         /* Active while TLS connections are being started. */
    struct call_link paced;  /* Connections that wait to be started, oldest first. */
    uint32_t connects_count; /* Started in this iteration of the loop. */
    /* Empty between two calls; they take memory when it is first needed. */
    struct buf opened;   /* What one has received, out of its records. */
    struct buf unsealed; /* What one is to send, before it goes into records. */
    struct rpc_decoder decoder;
    struct kv_held_map *map; /* The last that was fetched, or NULL. */
    struct buf map_result;   /* A result that decodes to `map`, or empty. */
    struct stream_set streams;
    struct call_link shares; /* Shared connections, oldest first. */
    uint64_t share_sets_count;
    struct kv_client *last; /* The last to leave it: holds the closing handles. */
    uint32_t handles;
};

/* ---- the client ---- */

/* Where requests go. Leaders are guesses: any node forwards. */
struct kv_route {
    const struct map *map;    /* NULL until the first one came; */
    struct kv_held_map *held; /* else it lies in this. */
    struct kv_call *fetch;    /* cluster.map under way; NULL. */
    bool is_stale;            /* Wants a fetch. */
    uint64_t fetch_at;        /* Not before. */
    uint32_t fetch_failures;
    bool has_wrong_slot; /* A reply came from another group than `map` names. */
    struct kv_conn *conns[KV_NODES_MAX]; /* Of map->nodes[i]; NULL: no room. */
    uint32_t leaders[KV_GROUPS_MAX];     /* Node of map->groups[i]; 0 unknown. */
    uint64_t terms[KV_GROUPS_MAX];       /* In which it led, as was told; 0: unknown. */

    bool reports_other_cluster; /* kv_report_other_cluster() was called. */
    /* The endpoint that last answered for another cluster, that cluster's id, and the
     * time. NULL after a node of the client's own cluster has answered. */
    struct kv_conn *other_conn;
    uint64_t other_cluster;
    uint64_t other_at;
};

/* Numbered writes by slot, oldest first. */
struct kv_session_bucket {
    struct call_link live;    /* With a number, not ended. */
    struct call_link waiting; /* For a number. */
};

/* The client as a session; see session.c. */
struct kv_session {
    uint64_t id; /* Random; 0: writes have no numbers. */
    uint64_t seq_next;
    bool has_time;     /* A node has told the cluster's time, */
    uint64_t ahead_ms; /* which is the client's clock plus this (it may wrap). */
    uint64_t attempt;  /* The highest one that this client has taken from its clock. */
    /* By slot: the highest one used or told since a group refused one as too low, or 0.
     * It may be too far ahead for other slots. NULL before the first refusal. */
    uint64_t *slot_attempts;
    uint64_t attempt_skew_us; /* Added to the wall clock for them (it may wrap). */
    struct kv_session_bucket buckets[SESSION_BUCKETS];
};

/* What the client has seen of each group: what a session token says. */
struct kv_seen {
    uint32_t end;     /* All of revs are below it. */
    uint32_t cluster; /* token_cluster() */
    bool has_cluster;
    uint64_t revs[KV_GROUPS_MAX];      /* By group id; 0: nothing. */
    uint8_t token[KV_TOKEN_BYTES_MAX]; /* Made when it is asked for. */
};

/* How the client gets in; see auth.h. */
struct kv_auth {
    struct kv_trust *trust; /* NULL: it speaks no TLS. */
    char user[USER_NAME_BYTES_MAX + 1];
    char secret[USER_SECRET_BYTES_MAX + 1]; /* "": hello logs nobody in. */
    char known_as[USER_NAME_BYTES_MAX + 1]; /* As the last hello has said. */
    bool wants_pem; /* The authority is known by its hash only. */
    struct buf pem; /* With a NUL, or empty. */
};

enum client_state {
    CLIENT_OPEN,
    CLIENT_CLOSING, /* kv_close(): no new calls. */
    CLIENT_ENDING,  /* Handles are closing; freed with the last one. */
};

/* What each call touches stands before the large arrays, as in kv_route and kv_seen. */
struct kv_client {
    uint32_t magic;
    enum client_state state;
    uv_loop_t *loop;
    uv_loop_t *own_loop; /* NULL when the loop is the user's. */
    bool is_freeing;     /* kv_free() is calling back. */
    pid_t pid;           /* The process that owns the loop; see fork.c. */
    struct kv_options options;
    struct prng prng;
    uint32_t handles;     /* uv handles and lookups that must still call back. */
    uint32_t calls_count; /* Of the user. */
    uint64_t cluster;     /* The first one that a node named; 0: none yet. */
    uint64_t restore;     /* The id that it has closed the cluster with; 0: none. */

    struct kv_io *io;
    bool is_writer; /* In io->writers: calls wait to be written. */
    struct kv_client *next_writer;
    uint64_t share_set; /* Equal in clients that may share connections; 0: none. */
    bool is_separate;   /* kv_separate_connections() was called. */

    uint32_t slow_connect_ms; /* The limit of kv_keep_slow_connections(), or 0. */
    bool has_prompt_node; /* A connection has opened in time since the last refusal. */

    uv_timer_t timer;      /* For the earliest wake_at. */
    uint64_t timer_at;     /* Armed for, at the latest wake_at of all; 0: not. */
    struct kv_call **heap; /* All calls, the earliest wake_at first. */
    uint32_t heap_count;
    uint32_t heap_cap;

    struct kv_budget budget;
    struct kv_latency reads; /* With KV_HEDGE_AUTO, */
    uint32_t hedge_auto_ms;  /* and what follows from them; 0: too few yet. */

    struct arena results; /* Lists of the result being called back. */
    uint32_t conns_count;
    uint32_t endpoints_count;
    uint32_t cursor;                         /* Endpoint to begin with. */
    struct kv_conn *conns[CLIENT_CONNS_MAX]; /* Endpoints first, in the user's order. */
    struct kv_route route;
    struct kv_session session;
    struct kv_seen seen;
    struct kv_auth auth;
    struct kv_fills *fills; /* fill.c; NULL until the first kv_fill(). */
    struct kv_watch *watches;
    uv_timer_t watch_timer; /* When one of them is due; live with has_watch_timer. */
    bool has_watch_timer;

    void (*on_closed)(void *ctx);
    void *on_closed_ctx;
    char trace_parent[TRACE_PARENT_BYTES + 1]; /* Or "". */
    char last_error[CLIENT_TEXT_MAX];
};

/* ---- client.c ---- */

/* Milliseconds on the client's monotonic clock. */
uint64_t kv_client_now(const struct kv_client *c);

/* Microseconds on the same. */
uint64_t kv_client_now_us(void);

/* Creates an internal client that connects and logs in as the client of `like` does.
 * Returns its only conn, which is idle and has the address of `like`, or NULL if memory
 * runs out. Release the client with kv_client_end(). */
struct kv_conn *kv_client_new_internal(const struct kv_conn *like);

/* Closes the handles of a client without calls. The last one frees the client. */
void kv_client_end(struct kv_client *c);

/* Goes on closing when nothing is left to wait for. */
void kv_client_settle(struct kv_client *c);

/* A handle or lookup has called back for the last time. May free the client. */
void kv_client_unhold(struct kv_client *c);

/* Hands a line to the user's log. */
void kv_client_log(const struct kv_client *c, enum kv_log_level level,
                   const char *format, ...) KV_PRINTF(3, 4);

/* Finds or makes the connection for host and port; NULL when there is no room. */
struct kv_conn *kv_client_conn(struct kv_client *c, const char *host, uint32_t port);

/* ---- fork.c ---- */

/* Must precede any use of the loop or the session for the caller. In a child process it
 * renews a client with a private loop, and refuses another one with KV_EINVAL. Returns
 * 0, or an error with its text in c->last_error. */
KV_MUST_CHECK int kv_fork_enter(struct kv_client *c);

/* Makes it safe to close the client's handles in this process. Returns false if that
 * failed; the client must then be left as it is. */
KV_MUST_CHECK bool kv_fork_prepare_close(struct kv_client *c);

/* ---- call.c ---- */

/* Returns 0 (the call is under way); KV_EBUSY, KV_ENOMEM (nothing was begun). */
KV_MUST_CHECK int kv_call_begin(struct kv_client *c, const struct kv_call_spec *spec,
                                struct kv_call **out_call);

/* An answer for a sent call, already taken off its connection. */
void kv_call_reply(struct kv_call *call, const struct rpc_reply *reply);

/* Ends a call of the user, which is on no connection, with a good answer. */
void kv_call_done(struct kv_call *call, const struct rpc_reply *reply);

/* A try has failed, the call is off its connection: again, or the end. The outcome is
 * that of this try; for a read it is always KV_OUTCOME_NOT_DONE. */
void kv_call_failed(struct kv_call *call, int error, enum kv_outcome outcome,
                    const char *cause);

/* Returns the outcome of the call's latest sending if that gets no response. */
enum kv_outcome kv_call_silence_outcome(const struct kv_call *call);

/* Makes the timer look at the call at this time, or at its deadline. */
void kv_call_wake(struct kv_call *call, uint64_t wake_at);

/* For a queued call that was sent before. If another sending could only turn "not
 * applied" into an unknown outcome, takes it off its connection and returns true. */
KV_MUST_CHECK bool kv_call_hold_back(struct kv_call *call);

/* Lets the call's deadline pass now. The timer then ends the call. */
void kv_call_cancel(struct kv_call *call);

/* Milliseconds that the server may take, for the option deadline_ms. */
uint32_t kv_call_server_ms(const struct kv_call *call);

/* Takes the call off its connection, if it is on one. */
void kv_call_detach(struct kv_call *call);

/* Ends every call, for kv_free() and for the rest at kv_close(). */
void kv_call_end_all(struct kv_client *c, bool only_internal);

/* The client's timer. */
void kv_call_on_timer(uv_timer_t *timer);

/* call_request.c: fills in call->request, but msgid and the time left. */
void kv_call_request_fill(struct kv_call *call, const struct kv_call_spec *spec);

/* errors.c: a line about a failed call into text[CLIENT_TEXT_MAX]. */
void kv_call_text(const struct kv_call *call, int error, enum kv_outcome outcome,
                  char *text);

/* ---- attempt.c ---- */

/* How long a call waits for one node, before and again after it is sent. */
uint32_t kv_attempt_share_ms(const struct kv_call *call);

/* For a queued call that is not repeatable: returns true if its node must answer a
 * hello first. */
bool kv_attempt_needs_check(const struct kv_call *call);

/* Its bytes are going to the system: from now on the outcome may become unknown. */
void kv_attempt_sent(struct kv_call *call);

/* Another node leads the call's group than the one that was asked: sends the call
 * there, unless an answer comes at once. */
void kv_attempt_outdated(struct kv_call *call);

/* wake_at has come for a queued or sent call, before its deadline. */
void kv_attempt_on_timer(struct kv_call *call, uint64_t now);

/* ---- retry.c ---- */

/* Whether the whole call may go on after a try that was certainly not done. */
bool kv_retry_may(const struct kv_call *call, int error);

/* Returns true if the call is a write that a node's throttle (budget.h) applies to. */
static inline bool kv_call_is_large_write(const struct kv_call *call)
{
    return call->is_write && call->bytes_count >= THROTTLE_BYTES_MIN;
}

/* Returns true if the call must wait for a permit of the node's throttle. */
bool kv_retry_is_throttled(const struct kv_call *call, const struct kv_conn *conn);

/* How long it waits before that; takes the retry out of the budget. */
uint64_t kv_retry_pause_ms(struct kv_call *call, int error, uint64_t left_ms);

/* ---- cut_off.c ---- */

/* Sets the option fail_fast if the call could go elsewhere. */
void kv_cut_off_ask(struct kv_call *call);

bool kv_cut_off_is_refusal(const struct rpc_reply *reply);

/* Notes that call->last has refused the call, and starts the call's backoff. */
void kv_cut_off_note(struct kv_call *call, const char *cause);

/* Replaces kv_route_pick() while call->return_at is set. */
struct kv_conn *kv_cut_off_pick(struct kv_call *call, uint64_t *out_wait_ms);

/* ---- health.c ---- */

/* The node call->last has answered the call; or has not, in time. */
void kv_health_reply(const struct kv_call *call, const struct rpc_reply *reply);
void kv_health_silence(const struct kv_call *call);

/* Notes that call->last has not served the call. Returns true if it has served no call
 * for `patience_ms`, and its address may lead to another node. */
bool kv_health_note_unserved(const struct kv_call *call, uint32_t patience_ms);

/* The same, but then breaks the connection in the next loop iteration. */
void kv_health_reconnect(const struct kv_call *call, uint32_t patience_ms);

/* Would a success of this call close the node's breaker? */
bool kv_health_may_clear(const struct kv_call *call, const struct kv_conn *conn);

/* The node's state may be another one now. */
void kv_health_changed(struct kv_conn *conn);

/* ---- hedge.c ---- */

/* When a call that was just sent is to be hedged; 0: never. */
uint64_t kv_hedge_at(const struct kv_call *call);

/* That time has come: sends a copy, if there is a node for it and the budget allows. */
void kv_hedge_begin(struct kv_call *call);

/* The call is about to end: its hedge, if it has one, runs out by itself. */
void kv_hedge_leave(struct kv_call *call);

/* The call has its answer: a read earns hedges, and is copied for probes. */
void kv_hedge_answered(const struct kv_call *call);

/* ---- overlap.c ---- */

/* Takes a sent call off its connection, where an earlier sending awaits the response.
 * Returns false, and changes nothing, if that is not possible. */
KV_MUST_CHECK bool kv_overlap_keep(struct kv_call *call);

/* Frees an earlier sending that is off its connection, and returns its call. */
struct kv_call *kv_overlap_free(struct kv_call *earlier);

/* Ends the call's earlier sendings, and the connections that they show to be bad. */
void kv_overlap_end(struct kv_call *call, uint32_t patience_ms);

/* Returns the second connection to the address of `conn`, or NULL if there is no room.
 * It counts as retired: no other call chooses it, and it closes after its last call. */
struct kv_conn *kv_overlap_spare(struct kv_conn *conn);

/* Returns `picked`, which may be NULL, unless the call has left it. Then it prefers
 * another node, and else a second connection to the same address. */
struct kv_conn *kv_overlap_route(const struct kv_call *call, struct kv_conn *picked);

/* ---- conn.c ---- */

/* Makes an idle connection for c->conns[place]. NULL: no memory. */
struct kv_conn *kv_conn_new(struct kv_client *c, uint32_t place, const char *host,
                            uint32_t port);

/* Gives one to another host; it must be idle and without calls. */
void kv_conn_name(struct kv_conn *conn, const char *host, uint32_t port);

/* Takes over a call (phase WAITING) and sees to it that it is sent. */
void kv_conn_take(struct kv_conn *conn, struct kv_call *call);

/* Hands what is queued to the system, in one write, unless one is under way. */
void kv_conn_flush(struct kv_conn *conn);

/* The same in two steps. Encodes into conn->out; false: there is nothing to write. */
KV_MUST_CHECK bool kv_conn_encode(struct kv_conn *conn);
/* The system took `wrote` bytes of it, or none: an error of libuv. */
void kv_conn_wrote(struct kv_conn *conn, int wrote);

/* The callbacks of every connection's stream. */
extern const struct stream_ops kv_conn_stream_ops;

/* Starts an attempt to connect, and its timeout. For kv_io_connect(). */
void kv_conn_start(struct kv_conn *conn);

/* Connects if nothing keeps it from that. */
void kv_conn_wake(struct kv_conn *conn);
/* Returns true if the host's lookup is in flight, or has addresses left to try. */
bool kv_conn_has_untried(const struct kv_conn *conn);

/* Has room for one more call of so many bytes. */
bool kv_conn_has_room(const struct kv_conn *conn, size_t bytes);

/* Call before kv_conn_settle() when a sent call leaves without its response. If a page
 * is still arriving and no other call is on the connection, that closes it. On a narrow
 * link, the rest of the page would delay every later response. Its watches resume. */
void kv_conn_drop_page(struct kv_conn *conn, const struct kv_call *call);

/* Closes the connection when no call is on it: after a silence, or retired. */
void kv_conn_settle(struct kv_conn *conn);

/* Breaks an open connection's socket, even a shared one, in the next loop iteration. */
void kv_conn_abandon(struct kv_conn *conn);

/* Its node fell silent: what was not sent yet goes to another one. */
void kv_conn_empty(struct kv_conn *conn);
/* Records whether the connection opened in time, for kv_keep_slow_connections(). */
void kv_conn_opened(struct kv_conn *conn);

/* Closes its handles for good, without a word to its calls (there are none). */
void kv_conn_end(struct kv_conn *conn);

/* Frees the memory, after the last handle closed. */
void kv_conn_free(struct kv_conn *conn);

/* ---- io.c ---- */

/* Makes one without clients; NULL: no memory. */
struct kv_io *kv_io_new(void);

/* Of one that has no handles. */
void kv_io_free(struct kv_io *io);

/* The client uses it from now on. */
void kv_io_join(struct kv_io *io, struct kv_client *c);

/* And no more; the last one's handles close with the client's. */
void kv_io_leave(struct kv_client *c);

/* Calls kv_conn_start(), now or in a later iteration of the loop. */
void kv_io_connect(struct kv_conn *conn);

/* Calls are queued on an open connection: they are written in this turn of the loop,
 * together with whatever else begins until then. */
void kv_io_write_soon(struct kv_client *c);

/* The connection is readable: it is read after the loop has polled. */
void kv_io_read_soon(struct stream *stream);

/* ---- session.c ---- */

/* Draws the session's number. Returns 0 or KV_EIO. */
KV_MUST_CHECK int kv_session_init(struct kv_client *c);

/* Finds the slot of a new call, which has its request. */
void kv_session_join(struct kv_call *call);

/* Gives the call its number if it needs one. False: too many writes of its slot are
 * under way; it is woken when one has ended. */
KV_MUST_CHECK bool kv_session_admit(struct kv_call *call);

/* Sets the options by which the server knows the call again. For each sending. */
void kv_session_stamp(struct kv_call *call);
/* Gives a call that has not been sent the caller's own attempt. */
void kv_session_attempt_set(struct kv_call *call, uint64_t attempt);

/* The call ends. */
void kv_session_leave(struct kv_call *call);

/* The first call that waits for a number in the slot of this one; NULL. */
struct kv_call *kv_session_next(const struct kv_call *call);

/* A node has told the cluster's time. */
void kv_session_time(struct kv_client *c, uint64_t time_ms);

/* The server refused the call's stamp, said the time, and no sending may have done
 * anything: takes the time over. True: it may be sent again, with a new stamp. */
KV_MUST_CHECK bool kv_session_restamp(struct kv_call *call,
                                      const struct rpc_reply *reply);

/* Notes what a reply shows, and sets the token of a read of level session. */
void kv_session_saw(struct kv_client *c, const struct rpc_reply *reply);
void kv_session_token(struct kv_call *call);

/* ---- route.c ---- */

/* Decodes the result of cluster.map. Clients beside each other get the same memory for
 * the same map. Returns as map_decode_reply(). */
KV_MUST_CHECK int kv_route_hold(struct kv_io *io, struct kv_bytes result,
                                struct kv_held_map **out);

/* Lets go of a map; NULL is fine. */
void kv_route_unhold(struct kv_held_map *held);

/* A node has answered hello: may calls go there? If not, why[CLIENT_CAUSE_MAX] has a
 * text. */
KV_MUST_CHECK bool kv_route_meet(struct kv_client *c, struct kv_conn *conn,
                                 const struct rpc_reply *hello, char *why);

/* The error for a call that ends without a connection: KV_ECONNECT, or
 * KV_ERR_OTHER_CLUSTER, in which case the call's last error and cause are set. */
int kv_route_unreachable(struct kv_call *call);

/* Chooses a connection for a call; NULL: wait *out_wait_ms, then ask again. */
struct kv_conn *kv_route_pick(struct kv_client *c, struct kv_call *call,
                              uint64_t *out_wait_ms);

/* Another node than the call's that is not avoided and takes it now; NULL. */
struct kv_conn *kv_route_other(struct kv_client *c, const struct kv_call *call);

/* Returns an open connection that the call has not left, preferably to the leader. If
 * there is none, it starts to connect to all nodes and returns NULL. */
struct kv_conn *kv_route_unasked(struct kv_client *c, struct kv_call *call);

/* Starts to connect to every node that may be asked. */
void kv_route_wake_all(struct kv_client *c);
bool kv_route_is_connecting(const struct kv_client *c);

/* Returns true if the call's group has no known leader, and the connection's remaining
 * room is needed by other groups. A node holds such a call, unless it can refuse. */
bool kv_route_is_crowded(const struct kv_call *call, const struct kv_conn *conn);

/* Returns true if the connection is to the known leader of the call's key. */
bool kv_route_is_leader(const struct kv_call *call, const struct kv_conn *conn);

/* How many of c->conns may be asked: all, or only the user's endpoints. */
uint32_t kv_route_candidates_count(const struct kv_client *c);

/* The i-th to be asked: the endpoints from the cursor on, then the others. */
struct kv_conn *kv_route_candidate(const struct kv_client *c, uint32_t i);

/* Is the connection open for calls? If not, it may be next time. */
bool kv_route_reach(struct kv_conn *conn);

/* There is more than one connection to choose from. */
bool kv_route_has_choice(const struct kv_client *c);

/* A new connection to this endpoint may reach another node: its name has several
 * addresses, or it may be a load balancer. */
bool kv_route_is_balanced(const struct kv_conn *conn);

/* Learns from a reply: who leads, which epoch there is. */
void kv_route_learn(struct kv_client *c, const struct kv_call *call,
                    const struct rpc_reply *reply);

/* Takes "host:port ..." of NOT_LEADER; returns the connection or NULL. */
struct kv_conn *kv_route_hint(struct kv_client *c, struct kv_bytes detail);

/* Takes a notification that says who leads. 0; KV_ENOTFOUND: it is another one;
 * KV_EPROTO, KV_ENOMEM: the connection is of no use. */
KV_MUST_CHECK int kv_route_leaders(struct kv_client *c, struct kv_bytes message);

/* A leader is gone or not the leader: forget it, fetch the map. */
void kv_route_suspect(struct kv_client *c, const struct kv_conn *conn);

/* Notes that call->last is cut off from the call's group. It may lead other groups. */
void kv_route_refused(struct kv_client *c, struct kv_call *call);

/* It could not do what was asked: without a leader's name the call begins elsewhere. */
void kv_route_turn(struct kv_client *c, const struct kv_conn *conn);

/* Fetches the map when it is wanted and allowed by now. */
void kv_route_refresh(struct kv_client *c);

/* ---- result.c ---- */

/* Fills in a result from a reply; lists go into c->results. Returns 0 or KV_ENOMEM,
 * KV_EPROTO (a map that does not decode). */
KV_MUST_CHECK int kv_result_build(struct kv_client *c, const struct kv_call *call,
                                  const struct rpc_reply *reply, struct kv_result *out);

/* Bytes of a reply as a view; never nil. */
struct kv_view kv_result_view(struct kv_bytes bytes);

/* A list of items in c->results. 0 or KV_ENOMEM. */
KV_MUST_CHECK int kv_result_items(struct kv_client *c, const struct rpc_list *list,
                                  const struct kv_item **out_items, size_t *out_count);

/* ---- watch.c ---- */

/* The connection is closing: its watches go on elsewhere, in a later turn. */
void kv_watch_conn_lost(struct kv_conn *conn);

/* A notification; what is none of ours is passed over. Calls back. 0; KV_EPROTO,
 * KV_ENOMEM: the connection is of no use. */
KV_MUST_CHECK int kv_watch_deliver(struct kv_conn *conn, struct kv_bytes message);

/* Ends all watches: the client is going. */
void kv_watch_end_all(struct kv_client *c);

/* ---- txn.c ---- */

/* Checks a transaction and packs its parameters. *out_key: its first key, borrowed.
 * 0; KV_EINVAL, KV_ETOOLARGE, KV_ENOMEM with a text. */
KV_MUST_CHECK int kv_txn_pack(const struct kv_txn *txn,
                              const struct kv_extension *extension, struct buf *out,
                              struct kv_view *out_key, const char **out_wrong);

/* Does a request that kv_txn_pack() took leave nothing behind, however often it is
 * carried out? Then it needs no number, and any replica may answer it. */
bool kv_txn_only_reads(const struct kv_request *request);

/* The results of a reply, in c->results. 0 or KV_ENOMEM. */
KV_MUST_CHECK int kv_txn_results(struct kv_client *c, const struct rpc_reply *reply,
                                 struct kv_result *out);

/* result.c: a result that is only an error, for kv_wait(). */
const struct kv_result *kv_result_error(enum kv_op op, int error, const char *text);

#endif
