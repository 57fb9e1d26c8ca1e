/* tests/lib/client_fixture.c - the fake nodes and the trace. */
#include "tests/lib/client_fixture.h"

enum {
    FX_BEGIN_MS = 500000,
    FX_CONNECT_MS = 700,
    FX_BYTES_MAX = 128 * 1024 * 1024,
    FX_SHOWN_MAX = 24, /* Longer values are traced by their length. */
};

struct client_fixture fx;

#if FX_HAS_FAULTS
#include "tests/lib/fault_malloc.h"

static bool malloc_fails(void)
{
    return fx.fail_alloc_in > 0 && fx.depth == 0 && --fx.fail_alloc_in == 0;
}
#endif

void trace_printf(const char *format, ...)
{
    va_list args;

    va_start(args, format);
    fx.trace.len +=
        (size_t)vsnprintf(fx.trace.text + fx.trace.len,
                          sizeof fx.trace.text - fx.trace.len, format, args);
    va_end(args);
    KV_ASSERT(fx.trace.len < sizeof fx.trace.text);
}

/* ---- tracing ---- */

void trace_bytes(const char *name, struct kv_bytes bytes)
{
    if (bytes.len > FX_SHOWN_MAX) {
        TRACE(" %s(%zu bytes)", name, bytes.len);
    } else if (bytes.len > 0) {
        TRACE(" %s%.*s", name, (int)bytes.len, (const char *)bytes.data);
    }
}

void trace_number(const char *name, uint64_t number)
{
    if (number != 0) {
        TRACE(" %s=%llu", name, (unsigned long long)number);
    }
}

void trace_pos(struct kv_bytes pos)
{
    const char *before = " @";

    if (!token_is_valid(pos, FX_CLUSTER)) {
        trace_bytes("@", pos);
        return;
    }
    for (uint32_t group = 0; group < 8; group++) {
        if (token_rev(pos, group) != 0) {
            TRACE("%s%u:%llu", before, group,
                  (unsigned long long)token_rev(pos, group));
            before = ",";
        }
    }
}

static void trace_txn(const struct rpc_request *q)
{
    for (uint32_t i = 0; i < q->txn[0].count; i++) {
        struct rpc_txn_compare c;

        rpc_txn_compare_get(&q->txn[0], i, &c);
        trace_bytes("if ", c.key);
        TRACE(" %s %s %llu;", rpc_txn_what_name(c.what), rpc_txn_test_name(c.test),
              (unsigned long long)c.rev);
    }
    for (uint32_t i = 0; i < q->txn[1].count; i++) {
        struct rpc_txn_op op;

        rpc_txn_op_get(&q->txn[1], i, &op);
        TRACE(" %s", rpc_txn_verb_name(op.verb));
        trace_bytes("", op.key);
        trace_bytes("", op.value);
        TRACE(";");
    }
}

static void trace_request(uint32_t node, const struct rpc_request *q)
{
    const struct rpc_options *o = &q->options;

    TRACE("%u< %s", node, rpc_method_name(q->method));
    if (q->method == RPC_KV_TXN) {
        trace_txn(q);
    } else {
        trace_bytes("", q->is_range ? q->begin : q->key);
    }
    trace_bytes("to ", q->end);
    trace_bytes("", q->value);
    trace_number("watch", q->watch);
    trace_number("prefix", o->prefix);
    trace_number("prev", o->prev);
    trace_number("ttl", o->ttl);
    trace_number("only", o->only);
    trace_number("group", o->group);
    trace_pos(o->pos);
    trace_number("fill", o->fill);
    trace_number("fill_ms", o->fill_ms);
    trace_number("early_ms", o->early_ms);
    trace_number("wait_ms", o->wait_ms);
    trace_number("ttl_ms", o->ttl_ms);
    trace_number("leaders", o->leaders);
    trace_number("fail_fast", fx.traces_fail_fast && o->fail_fast);
    trace_bytes("user=", o->user);
    trace_bytes("secret=", o->secret);
    trace_number("deadline_ms", fx.traces_deadlines ? o->deadline_ms : 0);
    if (o->level != RPC_LINEARIZABLE) {
        TRACE(" %s", rpc_level_name(o->level));
    }
    TRACE("\n");
}

void trace_result(const char *name, const struct kv_result *r)
{
    TRACE("%s: %s%s", name, kv_errname(r->error),
          r->outcome == KV_UNKNOWN ? " unknown" : "");
    assert_int_equal(r->outcome == KV_DONE, r->error == 0);
    assert_non_null(r->endpoint);
    if (r->text[0] != '\0') {
        TRACE(" \"%s\"", r->text);
    }
    trace_number("found", r->found);
    trace_number("swapped", r->swapped);
    trace_bytes("value=", kv_bytes(r->value.data, r->value.len));
    trace_number("rev", r->rev);
    trace_number("ttl_ms", r->ttl_ms);
    trace_number("succeeded", r->succeeded);
    trace_number("number", (uint64_t)r->number);
    trace_number("results", r->results_count);
    trace_number("runs", r->runs);
    TRACE("\n");
}

void fx_on_done(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    trace_result(ctx, r);
}

void fx_on_log(void *ctx, enum kv_log_level level, const char *line)
{
    (void)ctx;
    if (level != KV_LOG_DEBUG) {
        TRACE("%s: %s\n", level == KV_LOG_WARN ? "warn" : "info", line);
    }
}

/* ---- the nodes ---- */

void fx_deliver(uint32_t node, struct kv_bytes bytes, int error)
{
    struct fx_node *n = &fx.nodes[node];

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

void fx_send(uint32_t node)
{
    struct tls *tls = fx.nodes[node].auth.tls;
    struct buf sealed;

    buf_init(&sealed, FX_BYTES_MAX);
    fx.depth++;
    if (tls != NULL) {
        assert_int_equal(tls_seal(tls, buf_bytes(&fx.out), &sealed), 0);
    } else {
        buf_append_bytes(&sealed, buf_bytes(&fx.out));
    }
    fx.depth--;
    buf_reset(&fx.out);
    fx_deliver(node, buf_bytes(&sealed), 0);
    buf_close(&sealed);
}

uint32_t fx_pop_request(uint32_t node)
{
    struct fx_node *n = &fx.nodes[node];
    uint32_t msgid;

    (void)fx_run();
    if (n->pending_count == 0) {
        fail_msg("node %u was not asked; trace so far:\n%s", node, fx.trace.text);
    }
    msgid = n->pending[0];
    memmove(n->pending, n->pending + 1, --n->pending_count * sizeof n->pending[0]);
    return msgid;
}

struct rpc_at fx_at(uint32_t node)
{
    return (struct rpc_at){.group = 1, .node = node, .rev = 9, .term = 3};
}

struct rpc_hello fx_hello(uint32_t node)
{
    return (struct rpc_hello){.server = kv_bytes_str("kvd"),
                              .version = kv_bytes_str("0.8.0"),
                              .proto = RPC_PROTO,
                              .node = node,
                              .cluster = FX_CLUSTER,
                              .time_ms = 1};
}

void fx_reply_hello(uint32_t node)
{
    const struct rpc_hello hello = fx_hello(node);
    const struct rpc_at at = fx_at(node);

    rpc_reply_hello(&fx.out, fx_pop_request(node), &at, &hello);
    fx_send(node);
}

void fx_reply_error(uint32_t node, int code, const char *text)
{
    struct rpc_error error;

    (void)rpc_error_set(&error, code, "%s", text);
    rpc_reply_error(&fx.out, fx_pop_request(node), &error);
    fx_send(node);
}

void fx_reply_get(uint32_t node, const char *value, uint64_t fill)
{
    const struct rpc_item item = {.value = kv_bytes_str(value != NULL ? value : ""),
                                  .rev = 4};
    struct rpc_at at = fx_at(node);

    at.fill = fill;
    rpc_reply_get(&fx.out, fx_pop_request(node), &at, value != NULL ? &item : NULL);
    fx_send(node);
}

void fx_reply_put(uint32_t node)
{
    const struct rpc_at at = fx_at(node);

    rpc_reply_put(&fx.out, fx_pop_request(node), &at, 6);
    fx_send(node);
}

void fx_disconnect(uint32_t node)
{
    (void)fx_run();
    fx_deliver(node, kv_bytes(NULL, 0), UV_EOF);
}

void fx_complete_write(uint32_t node, int status)
{
    struct fx_node *n = &fx.nodes[node];
    struct stream *write = n->write;

    assert_non_null(write);
    buf_append(&n->in, n->unwritten.data, status == 0 ? n->unwritten.len : 0);
    n->write = NULL;
    write->ops->on_written(write, status);
}

/* Decrypts received bytes. Returns true if TLS sent something back. */
static bool node_decrypt(uint32_t node)
{
    struct fx_node *n = &fx.nodes[node];
    bool stays_open, has_answer;
    struct buf out;

    if (n->auth.tls == NULL || n->in.len == n->in_plain) {
        return false;
    }
    buf_init(&out, FX_BYTES_MAX);
    fx.depth++;
    stays_open = fake_auth_take(&n->auth, &n->in, n->in_plain, &out);
    fx.depth--;
    n->in_plain = n->in.len;
    has_answer = out.len > 0 || !stays_open;
    if (has_answer) {
        fx_deliver(node, buf_bytes(&out), UV_EOF);
    }
    buf_close(&out);
    return has_answer;
}

bool fx_node_read(uint32_t node)
{
    struct fx_node *n = &fx.nodes[node];
    const struct rpc_hello hello = fx_hello(node);
    const struct rpc_at at = fx_at(node);
    struct rpc_error error = {0};
    struct rpc_request q;
    struct scan scan;
    bool is_auto_hello;
    size_t used = 0;

    if (node_decrypt(node)) {
        return true;
    }
    scan_init(&scan, &scan_limits_request);
    if (n->in.len == 0 || scan_feed(&scan, n->in.data, n->in.len, &used) != 0) {
        return false;
    }
    fx.depth++;
    assert_int_equal(
        rpc_request_decode(&fx.decoder, kv_bytes(n->in.data, used), &q, &error), 0);
    fx.depth--;
    is_auto_hello =
        q.method == RPC_HELLO && q.options.deadline_ms == 0 && !n->has_manual_hello;
    if (!is_auto_hello || fx.traces_sockets) {
        trace_request(node, &q);
    }
    if (is_auto_hello && n->auth.tls != NULL) {
        fake_auth_hello(&n->auth, &q, hello, &fx.out);
    } else if (is_auto_hello) {
        rpc_reply_hello(&fx.out, q.msgid, &at, &hello);
    } else {
        KV_ASSERT(n->pending_count < FX_PENDING_MAX);
        n->pending[n->pending_count++] = q.msgid;
        n->last_seq = q.options.seq;
    }
    memmove(n->in.data, n->in.data + used, n->in.len - used);
    n->in.len -= used;
    n->in_plain = n->in.len;
    if (is_auto_hello) {
        fx_send(node);
    }
    return true;
}

/* ---- time and expectations ---- */

void fx_advance(uint64_t ms)
{
    uint64_t until = fx.now + ms;

    (void)fx_run();
    while (fx.now < until) {
        const struct fx_timer *next = fx_timer_next();

        fx.now = next != NULL ? KV_MIN(next->at, until) : until;
        (void)fx_run();
    }
}

void fx_clear_trace(void)
{
    (void)fx_run();
    fx.trace.len = 0;
    fx.trace.text[0] = '\0';
}

void fx_expect(const char *lines, const char *file, int line)
{
    (void)fx_run();
    _assert_string_equal(fx.trace.text, lines, file, line);
    fx_clear_trace();
}

uint64_t fx_next_backoff(uint64_t top)
{
    struct prng prng = fx.client->prng;

    return prng_between(&prng, 1, top);
}

/* ---- the client ---- */

struct kv_options fx_options(const char *endpoints)
{
    struct kv_options options;

    kv_options_init(&options);
    options.loop = &fx.loop;
    options.endpoints = endpoints;
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = FX_DEADLINE_MS;
    options.connect_ms = FX_CONNECT_MS;
    options.seed = 1;
    options.sessions = KV_SESSIONS_OFF;
    options.jitter = KV_JITTER_NONE;
    return options;
}

void fx_free_client(void)
{
    struct kv_client *c = fx.client;

    fx.client = NULL;
    kv_free(c);
}

void fx_new_client(const struct kv_options *options)
{
    fx_free_client();
    fx_clear_trace();
    assert_int_equal(fx.handles, 0);
    assert_int_equal(kv_new(options, &fx.client), 0);
}

void fx_start(const char *name, struct kv_request request)
{
    assert_int_equal(kv_start(fx.client, request, fx_on_done, (void *)name), 0);
}

int fx_setup(void **state)
{
    const struct kv_options options = fx_options(NODE1);

    (void)state;
    memset(&fx, 0, sizeof fx);
    fx.now = FX_BEGIN_MS;
    for (uint32_t node = 0; node <= FX_NODES; node++) {
        buf_init(&fx.nodes[node].in, FX_BYTES_MAX);
    }
    buf_init(&fx.out, FX_BYTES_MAX);
    assert_int_equal(buf_grow(&fx.out, 65536), 0);
    assert_int_equal(rpc_decoder_init(&fx.decoder), 0);
    fx_new_client(&options);
    return 0;
}

int fx_teardown(void **state)
{
    (void)state;
    fx.fail_alloc_in = 0;
    fx.traces_nothing = true;
    fx_free_client();
    (void)fx_run();
    assert_int_equal(fx.handles, 0);
    assert_null(fx.lookup);
    buf_close(&fx.out);
    rpc_decoder_close(&fx.decoder);
    return 0;
}

void fx_reply_map(uint32_t node, uint32_t nodes_count, const char *groups)
{
    const struct rpc_at at = fx_at(node);
    const uint32_t msgid = fx_pop_request(node);
    uint32_t leaders[KV_GROUPS_MAX] = {1};
    struct map *map;

    fx.depth++;
    map = kv_mem_zalloc(sizeof *map);
    assert_non_null(map);
    map_init(map, FX_CLUSTER);
    map->epoch = 5;
    map->vnodes = KV_VNODES_DEFAULT;
    map->nodes_count = nodes_count;
    for (uint32_t i = 0; i < nodes_count; i++) {
        map->nodes[i] = (struct map_node){.id = i + 1,
                                          .client_port = (uint16_t)(FX_PORT + i + 1),
                                          .peer_port = 1,
                                          .host = "127.0.0.1"};
    }
    map->groups[0] = (struct map_group){.replicas_count = 1, .replicas = {{1, 1}}};
    map->groups_count = 2;
    for (; *groups != '\0'; groups++) {
        struct map_group *g = &map->groups[map->groups_count - 1];

        if (*groups == ' ') {
            map->groups_count++;
            continue;
        }
        g->id = (uint16_t)(map->groups_count - 1);
        g->replicas[g->replicas_count] =
            (struct map_replica){g->replicas_count + 1u, (uint32_t)(*groups - '0')};
        g->replicas_count++;
        leaders[g->id] = g->replicas[0].node;
    }
    {
        struct arena scratch;

        arena_init(&scratch, 256 * 1024, 0);
        assert_int_equal(map_derive_slots(map, &scratch), 0);
        arena_close(&scratch);
    }
    if (fx.is_leaderless) {
        memset(leaders, 0, sizeof leaders);
    }
    rpc_reply_map(&fx.out, msgid, &at, map, leaders, false);
    kv_mem_free(map);
    fx.depth--;
    fx_send(node);
}
