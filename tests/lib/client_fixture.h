/* tests/lib/client_fixture.h - a libkv client whose nodes and clock the test controls.
 *
 * The fixture replaces libuv and common/io/stream.h, so tests open no socket, start no
 * thread and cannot use fake_server. A connection to port 7000 + N reaches fx.nodes[N].
 * Every request and result appends a line to a trace, which the test compares:
 *
 *   fx_start("get", kv_get(kv_str("k")));
 *   EXPECT("1< kv.get k\n");               the trace since the last comparison
 *   fx_reply_error(1, KV_EBUSY, "later");  node 1 answers its oldest request
 *   AFTER(20, "1< kv.get k\n");            nothing for 19 ms, then a retry
 */
#ifndef KV_TESTS_LIB_CLIENT_FIXTURE_H
#define KV_TESTS_LIB_CLIENT_FIXTURE_H

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/client.h"
#include "rpc/event.h"
#include "tests/lib/fake_server_auth.h"

/* Whether fail_alloc_in works. ThreadSanitizer does not allow replacing malloc(). */
#if defined(__SANITIZE_THREAD__)
#define FX_HAS_FAULTS 0
#elif defined(__has_feature)
#define FX_HAS_FAULTS !__has_feature(thread_sanitizer)
#else
#define FX_HAS_FAULTS 1
#endif

#define NODE1 "127.0.0.1:7001"
#define NODE2 "127.0.0.1:7002"
#define NODE3 "127.0.0.1:7003"

enum {
    FX_NODES = 6,
    FX_PORT = 7000,
    FX_CLUSTER = 0xc1,
    FX_DEADLINE_MS = 8000,
    FX_HANDLES = 64,
    FX_PENDING_MAX = 64,
    FX_HANGS = 1, /* A connect_result: the attempt never completes. */
};

struct fx_node {
    /* Set by the test. */
    int connect_result;     /* 0, a libuv error or FX_HANGS. */
    bool has_manual_hello;  /* The test answers the first hello. */
    bool is_stalled;        /* The node reads nothing. */
    size_t write_bytes_max; /* Limit of stream_try_write(); 0: none. */
    int write_error;        /* Fails the next stream_try_write(). */
    struct fake_lock lock;  /* TLS and login settings for new connections. */
    /* State of the node's only connection. */
    uv_tcp_t *tcp;
    uv_connect_t *connect;
    uv_connect_cb on_connect;
    struct stream *reader; /* Set while the client reads. */
    struct stream *write;  /* Set while a write is in flight. */
    struct kv_bytes unwritten;
    struct buf in;
    size_t in_plain; /* Length of the decrypted prefix of `in`. */
    struct fake_auth auth;
    uint32_t pending[FX_PENDING_MAX]; /* Unanswered msgids, oldest first. */
    uint32_t pending_count;
    uint64_t last_seq; /* Session sequence number of the newest request. */
};

struct fx_timer {
    uv_timer_t *timer; /* NULL: the slot is free. */
    uv_timer_cb callback;
    uint64_t at, repeat, order;
};

struct client_fixture {
    struct kv_client *client;
    struct fx_node nodes[FX_NODES + 1];
    uint32_t second_node; /* Gets a second connection to any address; 0: none. */
    bool is_leaderless;   /* Maps name no leaders. */
    uint64_t now;         /* In ms. */
    struct {
        size_t len;
        char text[4096];
    } trace;
    bool traces_sockets, traces_deadlines, traces_fail_fast, traces_nothing;
    struct buf out; /* What fx_send() sends next. */
    struct rpc_decoder decoder;
    void (*on_block)(void); /* Answers for node 1 during a blocking call. */
    struct lookup *lookup;  /* In flight until the test calls on_lookup. */
    lookup_done_fn *on_lookup;
    /* Fault injection. Each error fails the next such call. */
    int init_error, connect_error, read_error, write_error, lookup_error;
    uint32_t fail_alloc_in; /* The Nth allocation from now fails; 0: none. */
    uint32_t depth; /* Nonzero inside the fixture, whose allocations never fail. */
    /* The event loop. */
    uv_loop_t loop;
    struct fx_timer timers[FX_HANDLES];
    uint64_t timers_order;
    uv_idle_t *idles[2]; /* The client's TLS pacer and its writer; NULL if stopped. */
    uv_idle_cb on_idles[2];
    uv_handle_t *closing[FX_HANDLES];
    uv_close_cb on_closed[FX_HANDLES];
    uint32_t closing_count, handles;
};

extern struct client_fixture fx;

/* ---- the client ---- */

/* Setup creates a client of NODE1. Teardown checks that no handle is left open. */
int fx_setup(void **state);
int fx_teardown(void **state);
#define WITH_FAKE_UV(test) cmocka_unit_test_setup_teardown(test, fx_setup, fx_teardown)

/* Deterministic options: no routing, sessions or jitter. */
struct kv_options fx_options(const char *endpoints);
/* Replaces fx.client and clears the trace. */
void fx_new_client(const struct kv_options *options);
void fx_free_client(void);
/* Starts a call whose result is traced under `name`. */
void fx_start(const char *name, struct kv_request request);
/* Predicts the client's next random delay in [1, top]. */
uint64_t fx_next_backoff(uint64_t top);

/* ---- time ---- */

/* Runs all callbacks that are due. Returns false if there was none. */
bool fx_run(void);
/* Advances the clock, firing each timer at its due time. */
void fx_advance(uint64_t ms);

/* ---- the trace ---- */

#define TRACE(...) (fx.traces_nothing ? (void)0 : trace_printf(__VA_ARGS__))
void trace_printf(const char *format, ...) KV_PRINTF(1, 2);
/* These omit empty and zero values. */
void trace_bytes(const char *name, struct kv_bytes bytes);
void trace_number(const char *name, uint64_t number);
/* Traces a position as " @GROUP:REV,GROUP:REV". */
void trace_pos(struct kv_bytes pos);
void trace_result(const char *name, const struct kv_result *r);
/* Client callbacks that write to the trace. `ctx` of fx_on_done() names the call. */
void fx_on_done(struct kv_client *c, const struct kv_result *r, void *ctx);
void fx_on_log(void *ctx, enum kv_log_level level, const char *line);

/* Both run the due callbacks first and leave the trace empty. */
void fx_clear_trace(void);
void fx_expect(const char *lines, const char *file, int line);
#define EXPECT(lines) fx_expect(lines, __FILE__, __LINE__)
#define AFTER(ms, lines) \
    (fx_advance((uint64_t)(ms)-1), EXPECT(""), fx_advance(1), EXPECT(lines))

/* ---- the nodes ---- */

/* Each of these answers the node's oldest request. */
void fx_reply_hello(uint32_t node);
void fx_reply_error(uint32_t node, int code, const char *text);
/* The value has revision 4; NULL: not found. `fill` is a fill token or 0. */
void fx_reply_get(uint32_t node, const char *value, uint64_t fill);
/* Reports revision 6. */
void fx_reply_put(uint32_t node);
/* `groups` lists the nodes of groups 1, 2, ... as digits, leader first: "123 23". The
 * meta group is on node 1. */
void fx_reply_map(uint32_t node, uint32_t nodes_count, const char *groups);

/* For other replies: take the oldest request's msgid, encode into fx.out, send. */
uint32_t fx_pop_request(uint32_t node);
struct rpc_at fx_at(uint32_t node);
struct rpc_hello fx_hello(uint32_t node);
void fx_send(uint32_t node);

/* Makes the client read raw bytes, or the libuv `error` if `bytes` is empty. */
void fx_deliver(uint32_t node, struct kv_bytes bytes, int error);
void fx_disconnect(uint32_t node);
/* Completes the write in flight with a libuv status. */
void fx_complete_write(uint32_t node, int status);

/* ---- internal ---- */

/* Consumes one request or TLS step. Returns false if there is none. */
bool fx_node_read(uint32_t node);
/* Returns the timer that fires first, or NULL. */
struct fx_timer *fx_timer_next(void);

#endif
