/* server/uv/uv_net.h - the sockets of all three ports: listeners, bytes in, bytes out.
 *
 * Delivers bytes and ends to the node and carries out what it wants sent; knows
 * nothing of messages. A socket that is idle holds no buffer: bytes are read into one
 * buffer of the loop and handed on at once, and what is to be sent is gathered in a
 * buffer that is borrowed from a stack until the kernel has taken it. All that a turn
 * queued for a socket leaves in one write at the end of the turn.
 *
 * The node hears of a socket's end from libuv's close callback only, so never inside a
 * call of its own.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_UV_UV_NET_H
#define KV_SERVER_UV_UV_NET_H

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/util/buf.h"
#include "rpc/limits.h"
#include "server/config/config.h"
#include "server/request/conn.h"
#include "server/uv/uv_pace.h"
#include "server/uv/uv_sock.h"

struct uv_env;
struct uv_net;

enum {
    UV_NET_LINKS_IN_MAX = 4 * KV_NODES_MAX,  /* Connections that peers opened. */
    UV_NET_LINKS_OUT_MAX = 4 * KV_NODES_MAX, /* Connections that were dialled. */
    /* Above so many sockets of the monitoring port, each new one evicts one that is in
     * its handshake or closing. The node evicts the open ones. */
    UV_NET_MONITORING_KEPT = 2 * CONN_MONITORING_MAX,
    /* An evicted socket counts until the end of the iteration. */
    UV_NET_MONITORING_MAX = UV_NET_MONITORING_KEPT + UV_PACE_CLIENTS_MAX,
    UV_NET_SPARES = 64,                 /* Buffers kept for the next turn. */
    UV_NET_SPARE_BYTES_MAX = 64 * 1024, /* Larger ones are given back. */
    UV_NET_DIAL_MS = 1000,              /* Connecting to one address. */
    UV_NET_LOOKUP_MS = 60000, /* Longer than glibc needs to give up on three servers. */
    UV_NET_LOOKUP_SLOW_MS = 1000,    /* A longer lookup is logged and reported, */
    UV_NET_LOOKUP_REPORT_MS = 10000, /* for so long. */
    UV_NET_TURNS = 251,
    UV_NET_BACKLOG = 8192,
    UV_NET_PIECE_BYTES = 16 * 1024, /* Read from each of many sockets at once. */
    UV_NET_SPARE_FILES = 4,         /* To turn connections away when none is free. */
    UV_NET_AWAY_MS = 60000,         /* Between two lines on connections turned away. */
};

/* A listening socket. libuv only binds it and reports readiness, because uv_listen()
 * cannot follow a quota: it accepts all waiting connections in one iteration up to
 * libuv 1.44, and one since 1.45. */
struct uv_listener {
    struct uv_net *net;
    enum uv_sock_kind kind; /* All but peers have the quota of uv_pace.h. */
    uv_tcp_t tcp;           /* Only during uv_net_listen(). */
    uv_poll_t poll;
    int fd;
    int waiting_fd; /* Accepted, and waiting for room or memory; or -1. */
    bool open;
    bool blocked;     /* Accepts nothing until uv_net_accept_again(). */
    uint32_t accepts; /* In the iteration `round` of uv_pace. */
    uint64_t round;
    uint32_t marked;  /* So many of the next connections get uv_sock.is_marked. */
    uint64_t away_ms; /* When a line may tell of connections turned away; */
    uint32_t away;    /* so many since the last one. */
};

struct uv_net_stats {
    uint64_t turned_away, stalled; /* Since start. */
};

struct uv_net {
    struct uv_env *e;
    uint32_t max_connections;
    uint32_t slow_ms;
    uint32_t unacked_ms;    /* A link that nobody acknowledges bytes of for so long is
                             * given up; 0: when the kernel thinks so. */
    size_t clients_out_max; /* Over all clients. */
    /* max_connections is what the limit of open files leaves. */
    bool files_short;
    int spare_files[UV_NET_SPARE_FILES]; /* -1: taken. */
    uint64_t used_up_ms; /* When a line may say again that no file can be opened. */

    struct uv_listener clients;
    struct uv_listener peers;
    struct uv_listener monitoring;
    struct uv_pace pace;

    struct uv_sock **slots; /* slots_cap; NULL where free. */
    uint32_t *slots_free;   /* Stack of free slot numbers. */
    uint32_t slots_cap;
    uint32_t slots_free_count;
    uint64_t id_counter;
    uint32_t counts[UV_SOCK_KINDS_COUNT]; /* In slots, by kind. */
    uint32_t unplaced; /* Sockets that were turned away and are not freed yet. */

    /* By a hash of name and port: which of the name's addresses is dialed next. It
     * advances with each dial that does not connect. */
    uint8_t turns[UV_NET_TURNS];
    uint64_t slow_lookup_ms, slow_lookup_until_ms; /* The last slow lookup. */
    struct uv_lookup abandoned; /* Of a closed dial; it is only being timed. */
    bool has_abandoned;

    size_t clients_queued; /* Sum of queued over clients. */
    struct uv_sock *flush; /* Those with something to write at turn end. */
    struct uv_sock *links; /* Open ones to and from peers. */
    uint64_t look_ms;      /* When those are looked at next. */
    struct stream_set streams;
    struct uv_sock *timed; /* Those with a deadline. */
    struct buf spares[UV_NET_SPARES];
    uint32_t spares_count;
    struct uv_net_stats stats;
};

/* ---- life ---- */

/* Prepares; opens nothing. clients_out_max: bytes queued over all clients.
 * 0 or KV_ENOMEM. */
KV_MUST_CHECK int uv_net_init(struct uv_net *net, struct uv_env *e,
                              uint32_t max_connections, uint32_t slow_ms,
                              size_t clients_out_max);
/* Resolves (blocks), binds and listens. Run the loop before listening again after an
 * error or uv_net_listen_stop(). A port of 0 takes any free one. *out_port: the port it
 * has. 0, or KV_ECONNECT with one clear line in `error`. */
KV_MUST_CHECK int uv_net_listen(struct uv_net *net, enum uv_sock_kind kind,
                                const struct config_address *at, uint16_t *out_port,
                                char *error, size_t error_bytes);
/* Stops listening; sockets live on. */
void uv_net_listen_stop(struct uv_net *net);
/* Closes everything without telling the node. Done when uv_net_count() is 0. */
void uv_net_stop(struct uv_net *net);
/* Gives memory back; uv_net_count() must be 0. */
void uv_net_close(struct uv_net *net);

/* ---- work ---- */

/* As env_ops.link_dial and env_ops.link_dial_plain. */
uint64_t uv_net_dial(struct uv_net *net, const char *host, uint16_t port);
uint64_t uv_net_dial_plain(struct uv_net *net, const char *host, uint16_t port);
/* Returns the duration of a slow lookup that is in flight or ended recently, or 0. */
uint64_t uv_net_slow_lookup_ms(const struct uv_net *net, uint64_t now_ms);
/* Cancels the lookup of a dial, but still reports it if it turns out to be slow. */
void uv_net_lookup_abandon(struct uv_net *net, struct uv_lookup *lookup);
/* Connects a DIALING socket to dial.connect.address. */
void uv_net_connect(struct uv_sock *s);
/* Implements env_ops.conns_mark. */
void uv_net_mark_clients(struct uv_net *net);
/* Tries again what had to wait at the listeners. */
void uv_net_accept_again(struct uv_net *net);
/* Looks after deadlines; to be called every UV_ENV_SWEEP_MS. */
void uv_net_sweep(struct uv_net *net, uint64_t now_ms);
/* Sockets that are not yet given back, those turned away included. */
uint32_t uv_net_count(const struct uv_net *net);

#endif
