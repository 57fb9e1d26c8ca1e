/* tests/bench/rival.h - load on etcd or redis, as kvctl bench puts it on kvd.
 *
 * A closed loop: each client is one connection with `flight` requests under way, keys
 * drawn evenly, values of random bytes. One thread, one epoll; many sockets are read
 * and written in one call, as kvctl bench does it. What it costs per request is less
 * than what libkv costs for the same (README.md).
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_BENCH_RIVAL_H
#define KV_TESTS_BENCH_RIVAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/kvctl/bench/hist.h"
#include "common/base/prng.h"

enum {
    RIVAL_CLIENTS_MAX = 1024,
    RIVAL_FLIGHT_MAX = 64,
    RIVAL_VALUE_MAX = 1024 * 1024,
    RIVAL_GRPC_HEAD = 5,  /* A compression flag and the length of the message. */
    RIVAL_KEY_BYTES = 24, /* Room for a key's text and a 0. */
};

struct rival;

/* One connection. */
struct rival_client {
    struct rival *rival;
    int fd;
    void *tls;    /* Of rival_tls.c; NULL without TLS. */
    uint8_t *out; /* Bytes not written yet. */
    size_t out_len, out_cap;
    void *wire;      /* The protocol's own. */
    uint32_t flying; /* Requests under way. */
};

/* A protocol. Each call ends the program on an answer that it does not understand. */
struct rival_wire {
    const char *name;
    /* After connecting: what goes ahead of the first request. */
    void (*open)(struct rival_client *c);
    /* Appends a request that began at `begun_ns`. */
    void (*request)(struct rival_client *c, uint64_t begun_ns);
    /* Takes bytes; calls rival_done() for each answer. */
    void (*take)(struct rival_client *c, const uint8_t *data, size_t len);
    /* Frees what open() made; requests under way are forgotten. */
    void (*close)(struct rival_client *c);
};

struct rival {
    const struct rival_wire *wire;
    bool put;             /* Or get. */
    bool filled;          /* Keys are counted up, each once: --fill. */
    bool shared;          /* The clients share one connection per endpoint. */
    const char *workload; /* Of rival_work.c, or NULL. */
    const char *prefix;   /* Of the workload's keys. */
    const char *tls_dir;  /* The workload's certificates; NULL without TLS. */
    bool has_sessions;    /* The workload uses libkv's exactly-once sessions. */
    uint32_t lease_s;     /* If not 0, the workload's keys are leases of this TTL. */
    uint32_t rate;        /* Transactions that are due per second; 0: a closed loop. */
    uint32_t clients, flight, value_bytes;
    uint64_t keys, next_key;
    struct prng prng;
    uint8_t *value;            /* value_bytes random ones. */
    uint64_t count_ns, end_ns; /* Counted from, until. */
    bool in_take;              /* take() sends when it is through with its bytes. */
    /* Hears of each answer instead of counting it (rival_gap.c); NULL for none. */
    void (*on_done)(struct rival_client *c, bool good);
    uint64_t done, failed;
    struct hist hist;
};

/* A gRPC call on a connection of rival_etcd. The caller owns it, sets the fields up to
 * `ctx`, and may reuse it from on_close on. */
struct rival_call {
    uint8_t *body; /* RIVAL_GRPC_HEAD free bytes, then the protobuf message. */
    size_t body_len;
    bool stays_open;     /* The request stream does not end after the message. */
    uint32_t timeout_ms; /* After which the server cancels the call; 0: never. */
    /* Receives each response message. With NULL, their bytes are only counted. */
    void (*on_message)(struct rival_call *call, const uint8_t *data, size_t len);
    void (*on_close)(struct rival_client *c, struct rival_call *call, bool good);
    void *ctx;
    int32_t stream;
    size_t body_at; /* Bytes sent. */
    size_t got;     /* Bytes received. */
    bool status_ok; /* grpc-status 0 has arrived. */
    uint8_t *in;    /* Incomplete response messages. */
    size_t in_len, in_cap;
};

/* Queues a call. `path` is static. */
void rival_grpc_start(struct rival_client *c, const char *path,
                      struct rival_call *call);

/* Queues another message of a call that stays open, after a response to the last. */
void rival_grpc_continue(struct rival_client *c, struct rival_call *call);

/* Moves the queued calls into the connection's output. Not allowed in a callback. */
void rival_grpc_flush(struct rival_client *c);

/* Write a protobuf field of bytes or a varint field, and return its end. */
uint8_t *rival_proto_bytes(uint8_t *at, uint8_t field, const void *data, size_t len);
uint8_t *rival_proto_number(uint8_t *at, uint8_t field, uint64_t number);

extern const struct rival_wire rival_etcd, rival_redis, rival_kvd;
extern const struct rival_wire rival_etcd_http, rival_kvd_http;

uint64_t rival_now_ns(void);
_Noreturn void rival_die(const char *what);

/* Room for `len` more bytes of output. */
uint8_t *rival_out(struct rival_client *c, size_t len);

/* The key of the next request, as text. Returns its length. */
size_t rival_key(struct rival *r, char key[RIVAL_KEY_BYTES]);

/* A request was answered. */
void rival_done(struct rival_client *c, uint64_t begun_ns, bool good);

/* The n-th endpoint of a list, counted round; and a connection to it, -1 for none. */
const char *rival_endpoint(const char *list, uint32_t n);
int rival_dial(const char *endpoint);
uint32_t rival_endpoints_count(const char *list);

/* Performs the TLS handshake on c->fd with the certificates of rival.tls_dir, and
 * verifies that the server's certificate names the endpoint's address. */
void rival_tls_open(struct rival_client *c, const char *endpoint);

/* As read() on c->fd and write() of c->out, through TLS if the connection has it. */
ssize_t rival_read(struct rival_client *c, uint8_t *in, size_t room);
ssize_t rival_write(struct rival_client *c);
/* Returns true if TLS has buffered input, for which the socket reports no event. */
bool rival_has_input(const struct rival_client *c);

/* Prints the result line, without its newline, for a measurement of `spent_ns`. */
void rival_print(const struct rival *r, uint64_t spent_ns);

/* Writers that outlive a server: prints the longest time without a success. */
int rival_gap(struct rival *r, const char *endpoints, uint64_t seconds);

#endif
