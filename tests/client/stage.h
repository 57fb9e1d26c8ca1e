/* tests/client/stage.h - a client whose nodes and clock are played by the test.
 *
 *   kv_start(stage.client, ...);
 *   EXPECT("1< kv.get k\n");             all that has happened since the last time
 *   say_error(1, KV_EBUSY, "later");     node 1 answers its oldest request
 *   AFTER(20, "1< kv.get k\n");          nothing for 19 ms, and then that
 *
 * Definitions, not declarations: include it in one file of a program, and use no
 * fake_server.h beside it.
 *
 * Threads:  the test's; there is no other one.
 */
#ifndef KV_TESTS_CLIENT_STAGE_H
#define KV_TESTS_CLIENT_STAGE_H

#include "rpc/event.h"
#include "tests/client/stage_uv.h"

#if defined(__SANITIZE_THREAD__)
#define STAGE_HAS_FAULTS 0 /* ThreadSanitizer takes memory before it can watch. */
#elif defined(__has_feature)
#define STAGE_HAS_FAULTS !__has_feature(thread_sanitizer)
#else
#define STAGE_HAS_FAULTS 1
#endif

#if STAGE_HAS_FAULTS
#include "tests/lib/fault_malloc.h"

static bool malloc_fails(void)
{
    return stage.fails_in > 0 && stage.is_busy == 0 && --stage.fails_in == 0;
}
#endif

#define NODE1 "127.0.0.1:7001"
#define NODE2 "127.0.0.1:7002"
#define NODE3 "127.0.0.1:7003"

enum {
    STAGE_CLUSTER = 0xc1,
    STAGE_DEADLINE_MS = 8000,
    STAGE_CONNECT_MS = 700,
    STAGE_BYTES_MAX = 128 * 1024 * 1024,
    STAGE_SHOWN_MAX = 24, /* Of more bytes only their number is shown. */
};

/* ---- what is shown ---- */

static inline void show_bytes(const char *name, struct kv_bytes bytes)
{
    if (bytes.len > STAGE_SHOWN_MAX) {
        SAY(" %s(%zu bytes)", name, bytes.len);
    } else if (bytes.len > 0) {
        SAY(" %s%.*s", name, (int)bytes.len, (const char *)bytes.data);
    }
}

static inline void show_number(const char *name, uint64_t number)
{
    if (number != 0) {
        SAY(" %s=%llu", name, (unsigned long long)number);
    }
}

/* " @1:5,2:7" */
static inline void show_pos(struct kv_bytes pos)
{
    const char *before = " @";

    if (!token_is_valid(pos, STAGE_CLUSTER)) {
        show_bytes("@", pos);
        return;
    }
    for (uint32_t group = 0; group < 8; group++) {
        if (token_rev(pos, group) != 0) {
            SAY("%s%u:%llu", before, group, (unsigned long long)token_rev(pos, group));
            before = ",";
        }
    }
}

static inline void show_txn(const struct rpc_request *q)
{
    for (uint32_t i = 0; i < q->txn[0].count; i++) {
        struct rpc_txn_compare c;

        rpc_txn_compare_get(&q->txn[0], i, &c);
        show_bytes("if ", c.key);
        SAY(" %s %s %llu;", rpc_txn_what_name(c.what), rpc_txn_test_name(c.test),
            (unsigned long long)c.rev);
    }
    for (uint32_t i = 0; i < q->txn[1].count; i++) {
        struct rpc_txn_op op;

        rpc_txn_op_get(&q->txn[1], i, &op);
        SAY(" %s", rpc_txn_verb_name(op.verb));
        show_bytes("", op.key);
        show_bytes("", op.value);
        SAY(";");
    }
}

static inline void show_request(uint32_t node, const struct rpc_request *q)
{
    const struct rpc_options *o = &q->options;

    SAY("%u< %s", node, rpc_method_name(q->method));
    if (q->method == RPC_KV_TXN) {
        show_txn(q);
    } else {
        show_bytes("", q->is_range ? q->begin : q->key);
    }
    show_bytes("to ", q->end);
    show_bytes("", q->value);
    show_number("watch", q->watch);
    show_number("prefix", o->prefix);
    show_number("prev", o->prev);
    show_number("ttl", o->ttl);
    show_number("only", o->only);
    show_number("group", o->group);
    show_pos(o->pos);
    show_number("fill", o->fill);
    show_number("fill_ms", o->fill_ms);
    show_number("early_ms", o->early_ms);
    show_number("wait_ms", o->wait_ms);
    show_number("ttl_ms", o->ttl_ms);
    show_number("leaders", o->leaders);
    show_bytes("user=", o->user);
    show_bytes("secret=", o->secret);
    show_number("deadline_ms", stage.shows_deadlines ? o->deadline_ms : 0);
    if (o->level != RPC_LINEARIZABLE) {
        SAY(" %s", rpc_level_name(o->level));
    }
    SAY("\n");
}

static inline void show_result(const char *name, const struct kv_result *r)
{
    SAY("%s: %s%s", name, kv_errname(r->error),
        r->outcome == KV_UNKNOWN ? " unknown" : "");
    assert_int_equal(r->outcome == KV_DONE, r->error == 0);
    assert_non_null(r->endpoint);
    if (r->text[0] != '\0') {
        SAY(" \"%s\"", r->text);
    }
    show_number("found", r->found);
    show_number("swapped", r->swapped);
    show_bytes("value=", kv_bytes(r->value.data, r->value.len));
    show_number("rev", r->rev);
    show_number("ttl_ms", r->ttl_ms);
    show_number("succeeded", r->succeeded);
    show_number("number", (uint64_t)r->number);
    show_number("results", r->results_count);
    show_number("runs", r->runs);
    SAY("\n");
}

/* ctx: the name of the call. */
static inline void stage_on_done(struct kv_client *c, const struct kv_result *r,
                                 void *ctx)
{
    (void)c;
    show_result(ctx, r);
}

static inline void stage_on_log(void *ctx, enum kv_log_level level, const char *line)
{
    (void)ctx;
    if (level != KV_LOG_DEBUG) {
        SAY("%s: %s\n", level == KV_LOG_WARN ? "warn" : "info", line);
    }
}

/* ---- what nodes say ---- */

/* The client reads these bytes, or an error of libuv if there are none. */
static inline void stage_deliver(uint32_t node, struct kv_bytes bytes, int error)
{
    struct stage_node *n = &stage.nodes[node];

    assert_non_null(n->reader);
    do {
        struct kv_bytes part =
            kv_bytes(bytes.data, KV_MIN(bytes.len, (size_t)STREAM_READ_BYTES));

        if (part.len > 0) {
            bytes = kv_bytes(bytes.data + part.len, bytes.len - part.len);
        }
        n->reader->ops->on_read(n->reader, part.data,
                                part.len > 0 ? (ssize_t)part.len : error);
    } while (bytes.len > 0 && n->reader != NULL);
}

/* Sends what stands in stage.b. */
static inline void stage_send(uint32_t node)
{
    struct tls *tls = stage.nodes[node].auth.tls;
    struct buf sealed;

    buf_init(&sealed, STAGE_BYTES_MAX);
    stage.is_busy++;
    if (tls != NULL) {
        assert_int_equal(tls_seal(tls, buf_bytes(&stage.b), &sealed), 0);
    } else {
        buf_append_bytes(&sealed, buf_bytes(&stage.b));
    }
    stage.is_busy--;
    buf_reset(&stage.b);
    stage_deliver(node, buf_bytes(&sealed), 0);
    buf_close(&sealed);
}

/* The msgid of its oldest request, which it is about to answer. */
static inline uint32_t stage_asked(uint32_t node)
{
    struct stage_node *n = &stage.nodes[node];
    uint32_t msgid;

    (void)stage_run();
    if (n->asked_count == 0) {
        fail_msg("node %u was not asked; since the last look:\n%s", node,
                 stage.log.text);
    }
    msgid = n->asked[0];
    memmove(n->asked, n->asked + 1, --n->asked_count * sizeof n->asked[0]);
    return msgid;
}

static inline struct rpc_at stage_at(uint32_t node)
{
    return (struct rpc_at){.group = 1, .node = node, .rev = 9, .term = 3};
}

static inline struct rpc_hello stage_hello(uint32_t node)
{
    return (struct rpc_hello){.server = kv_bytes_str("kvd"),
                              .version = kv_bytes_str("0.1.0"),
                              .proto = RPC_PROTO,
                              .node = node,
                              .cluster = STAGE_CLUSTER,
                              .time_ms = 1};
}

static inline void say_hello(uint32_t node)
{
    const struct rpc_hello hello = stage_hello(node);
    const struct rpc_at at = stage_at(node);

    rpc_reply_hello(&stage.b, stage_asked(node), &at, &hello);
    stage_send(node);
}

static inline void say_error(uint32_t node, int code, const char *text)
{
    struct rpc_error error;

    (void)rpc_error_set(&error, code, "%s", text);
    rpc_reply_error(&stage.b, stage_asked(node), &error);
    stage_send(node);
}

/* value NULL: there is none. Its revision is 4. */
static inline void say_got(uint32_t node, const char *value, uint64_t fill)
{
    const struct rpc_item item = {.value = kv_bytes_str(value != NULL ? value : ""),
                                  .rev = 4};
    struct rpc_at at = stage_at(node);

    at.fill = fill;
    rpc_reply_get(&stage.b, stage_asked(node), &at, value != NULL ? &item : NULL);
    stage_send(node);
}

/* Its revision is 6. */
static inline void say_put(uint32_t node)
{
    const struct rpc_at at = stage_at(node);

    rpc_reply_put(&stage.b, stage_asked(node), &at, 6);
    stage_send(node);
}

static inline void stage_drop(uint32_t node)
{
    (void)stage_run();
    stage_deliver(node, kv_bytes(NULL, 0), UV_EOF);
}

/* The rest of a write has gone out, or has not. */
static inline void stage_written(uint32_t node, int status)
{
    struct stage_node *n = &stage.nodes[node];
    struct stream *write = n->write;

    assert_non_null(write);
    buf_append(&n->in, n->unwritten.data, status == 0 ? n->unwritten.len : 0);
    n->write = NULL;
    write->ops->on_written(write, status);
}

/* Opens what has come sealed. True: TLS had something to answer. */
static inline bool stage_node_open(uint32_t node)
{
    struct stage_node *n = &stage.nodes[node];
    bool goes_on, has_answer;
    struct buf out;

    if (n->auth.tls == NULL || n->in.len == n->in_plain) {
        return false;
    }
    buf_init(&out, STAGE_BYTES_MAX);
    stage.is_busy++;
    goes_on = fake_auth_take(&n->auth, &n->in, n->in_plain, &out);
    stage.is_busy--;
    n->in_plain = n->in.len;
    has_answer = out.len > 0 || !goes_on;
    if (has_answer) {
        stage_deliver(node, buf_bytes(&out), UV_EOF);
    }
    buf_close(&out);
    return has_answer;
}

static bool stage_node_read(uint32_t node)
{
    struct stage_node *n = &stage.nodes[node];
    const struct rpc_hello hello = stage_hello(node);
    const struct rpc_at at = stage_at(node);
    struct rpc_error error = {0};
    struct rpc_request q;
    struct scan scan;
    bool is_greeting;
    size_t used = 0;

    if (stage_node_open(node)) {
        return true;
    }
    scan_init(&scan, &scan_limits_request);
    if (n->in.len == 0 || scan_feed(&scan, n->in.data, n->in.len, &used) != 0) {
        return false;
    }
    stage.is_busy++;
    assert_int_equal(
        rpc_request_decode(&stage.decoder, kv_bytes(n->in.data, used), &q, &error), 0);
    stage.is_busy--;
    is_greeting = q.method == RPC_HELLO && q.options.deadline_ms == 0 && !n->is_mute;
    if (!is_greeting || stage.shows_sockets) {
        show_request(node, &q);
    }
    if (is_greeting && n->auth.tls != NULL) {
        fake_auth_hello(&n->auth, &q, hello, &stage.b);
    } else if (is_greeting) {
        rpc_reply_hello(&stage.b, q.msgid, &at, &hello);
    } else {
        KV_ASSERT(n->asked_count < STAGE_ASKED);
        n->asked[n->asked_count++] = q.msgid;
    }
    memmove(n->in.data, n->in.data + used, n->in.len - used);
    n->in.len -= used;
    n->in_plain = n->in.len;
    if (is_greeting) {
        stage_send(node);
    }
    return true;
}

/* ---- time, and what has happened ---- */

static inline void stage_pass(uint64_t ms)
{
    uint64_t until = stage.now + ms;

    (void)stage_run();
    while (stage.now < until) {
        const struct stage_timer *next = stage_timer_next();

        stage.now = next != NULL ? KV_MIN(next->at, until) : until;
        (void)stage_run();
    }
}

/* Lets all happen that is due, and passes over it. */
static inline void stage_forget(void)
{
    (void)stage_run();
    stage.log.len = 0;
    stage.log.text[0] = '\0';
}

static inline void stage_expect(const char *lines, const char *file, int line)
{
    (void)stage_run();
    _assert_string_equal(stage.log.text, lines, file, line);
    stage_forget();
}

#define EXPECT(lines) stage_expect(lines, __FILE__, __LINE__)
#define AFTER(ms, lines) \
    (stage_pass((uint64_t)(ms)-1), EXPECT(""), stage_pass(1), EXPECT(lines))

/* The pause that the client draws next, if it draws from 1 to `top`. */
static inline uint64_t stage_draw(uint64_t top)
{
    struct prng prng = stage.client->prng;

    return prng_between(&prng, 1, top);
}

/* ---- the client ---- */

static inline struct kv_options stage_options(const char *endpoints)
{
    struct kv_options options;

    kv_options_init(&options);
    options.loop = &stage.loop;
    options.endpoints = endpoints;
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = STAGE_DEADLINE_MS;
    options.connect_ms = STAGE_CONNECT_MS;
    options.seed = 1;
    options.sessions = KV_SESSIONS_OFF;
    options.jitter = KV_JITTER_NONE;
    return options;
}

static inline void stage_free(void)
{
    struct kv_client *c = stage.client;

    stage.client = NULL;
    kv_free(c);
}

/* Replaces the client. */
static inline void stage_client(const struct kv_options *options)
{
    stage_free();
    stage_forget();
    assert_int_equal(stage.handles, 0);
    assert_int_equal(kv_new(options, &stage.client), 0);
}

static inline void stage_start(const char *name, struct kv_request request)
{
    assert_int_equal(kv_start(stage.client, request, stage_on_done, (void *)name), 0);
}

static inline int stage_setup(void **state)
{
    const struct kv_options options = stage_options(NODE1);

    (void)state;
    memset(&stage, 0, sizeof stage);
    stage.now = STAGE_BEGIN;
    for (uint32_t node = 0; node <= STAGE_NODES; node++) {
        buf_init(&stage.nodes[node].in, STAGE_BYTES_MAX);
    }
    buf_init(&stage.b, STAGE_BYTES_MAX);
    assert_int_equal(buf_grow(&stage.b, 65536), 0);
    assert_int_equal(rpc_decoder_init(&stage.decoder), 0);
    stage_client(&options);
    return 0;
}

static inline int stage_teardown(void **state)
{
    (void)state;
    stage.fails_in = 0;
    stage.shows_nothing = true;
    stage_free();
    (void)stage_run();
    assert_int_equal(stage.handles, 0);
    assert_int_equal(stage.lookups, 0);
    buf_close(&stage.b);
    rpc_decoder_close(&stage.decoder);
    return 0;
}

#define STAGED(test) cmocka_unit_test_setup_teardown(test, stage_setup, stage_teardown)

#endif
