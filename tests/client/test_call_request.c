/* tests/client/test_call_request.c - the wire encoding of each request. A row pairs an
 * API request with the expected protocol request. */
#include "tests/lib/fake_server_fixture.h"

#include "common/util/buf.h"
#include "rpc/token.h"

struct row {
    struct kv_request from;
    struct rpc_request to;
};

/* Compares the server's newest request of the row's method with the row. */
static void expect_heard(struct rig *rig, size_t i, struct rpc_request want)
{
    struct rpc_options seen;
    enum rpc_type type;
    struct buf b[2];

    buf_init(&b[0], KV_REQUEST_BYTES_MAX);
    buf_init(&b[1], KV_REQUEST_BYTES_MAX);
    fake_server_heard(rig->server, want.method, &b[0]);
    if (b[0].len == 0) {
        fail_msg("row %zu: no %s came", i, rpc_method_name(want.method));
    }
    assert_true(fake_server_options(rig->server, want.method, &seen));
    assert_int_equal(rpc_peek(buf_bytes(&b[0]), &type, &want.msgid), 0);
    assert_in_range(seen.deadline_ms, 1, 2900); /* Of 3,000. */
    want.options.deadline_ms = seen.deadline_ms;
    want.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    if (want.options.idem.len > 0) { /* Its stamp is the time. */
        assert_true(seen.stamp > 0);
        want.options.stamp = seen.stamp;
        want.options.has |= RPC_OPT_BIT(RPC_OPT_stamp);
    }
    if (want.options.attempt == 0 && seen.attempt != 0) { /* So is an attempt. */
        want.options.attempt = seen.attempt;
        want.options.has |= RPC_OPT_BIT(RPC_OPT_attempt);
    }
    rpc_request_encode(&b[1], &want);
    if (!kv_bytes_equal(buf_bytes(&b[0]), buf_bytes(&b[1]))) {
        fail_msg("row %zu: %s says something else", i, rpc_method_name(want.method));
    }
    buf_close(&b[0]);
    buf_close(&b[1]);
}

static void expect_all(struct rig *rig, const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        (void)rig_call(rig, rows[i].from); /* The fake server refuses locks. */
        expect_heard(rig, i, rows[i].to);
    }
}

/* ---- parameters ---- */

#define BYTES(text) kv_bytes(text, sizeof(text) - 1)

/* A request of the protocol with these fields. */
#define WIRE(name, ...)                                                      \
    {                                                                        \
        .type = RPC_REQUEST, .method = (name), .options = {.forward = true}, \
        __VA_ARGS__                                                          \
    }

static void each_request_has_its_method_and_parameters(void **state)
{
    const struct kv_view k = kv_str("key"), v = kv_str("value");
    const struct row rows[] = {
        {kv_get(k), WIRE(RPC_KV_GET, .key = BYTES("key"))},
        {kv_put(k, v), WIRE(RPC_KV_PUT, .key = BYTES("key"), .value = BYTES("value"))},
        {kv_put(k, kv_str("")), WIRE(RPC_KV_PUT, .key = BYTES("key"))},
        {kv_getset(k, v),
         WIRE(RPC_KV_GETSET, .key = BYTES("key"), .value = BYTES("value"))},
        {kv_del(k), WIRE(RPC_KV_DEL, .key = BYTES("key"))},
        {kv_cas(k, v, kv_str("new")),
         WIRE(RPC_KV_CAS, .key = BYTES("key"), .has_expected = true,
              .expected = BYTES("value"), .has_replacement = true,
              .replacement = BYTES("new"))},
        {kv_cas(k, kv_nil(), v),
         WIRE(RPC_KV_CAS, .key = BYTES("key"), .has_replacement = true,
              .replacement = BYTES("value"))},
        {kv_cas(k, v, kv_nil()),
         WIRE(RPC_KV_CAS, .key = BYTES("key"), .has_expected = true,
              .expected = BYTES("value"))},
        {kv_cas(k, kv_str(""), kv_str("")),
         WIRE(RPC_KV_CAS, .key = BYTES("key"), .has_expected = true,
              .has_replacement = true)},
        {kv_incr(k, -12), WIRE(RPC_KV_INCR, .key = BYTES("key"), .delta = -12)},
        {kv_range(k, v),
         WIRE(RPC_KV_RANGE, .begin = BYTES("key"), .end = BYTES("value"))},
        {kv_count(k, v),
         WIRE(RPC_KV_COUNT, .begin = BYTES("key"), .end = BYTES("value"))},
        {kv_delrange(k, v),
         WIRE(RPC_KV_DELRANGE, .begin = BYTES("key"), .end = BYTES("value"))},
        {kv_lock_keepalive(k, 7),
         WIRE(RPC_LOCK_KEEPALIVE, .key = BYTES("key"), .token = 7)},
        {kv_lock_release(k, 8),
         WIRE(RPC_LOCK_RELEASE, .key = BYTES("key"), .token = 8)},
        {kv_lock_info(k), WIRE(RPC_LOCK_INFO, .key = BYTES("key"))},
        {kv_set_w(5, 3), WIRE(RPC_CLUSTER_SET_W, .group = 5, .w = 3)},
        {kv_status(), WIRE(RPC_CLUSTER_STATUS)},
        {kv_map(), WIRE(RPC_CLUSTER_MAP)},
        {kv_diagnostics(), WIRE(RPC_CLUSTER_FACTS)},
    };

    expect_all(*state, rows, KV_ARRAY_COUNT(rows));
}

/* Each compare and operation that there is, in the lists that they stand in. */
static void encodes_every_comparison_and_operation_in_its_list(void **state)
{
    const struct kv_view k = kv_str("{t}k"), v = kv_str("v");
    const struct kv_compare compares[] = {
        {.what = KV_WHAT_VALUE, .test = KV_TEST_GE, .key = k, .value = v},
        {.what = KV_WHAT_REV, .test = KV_TEST_LT, .key = k, .rev = 7},
        {.what = KV_WHAT_EXISTS, .test = KV_TEST_NE, .key = k, .exists = true},
        {.what = KV_WHAT_LOCK, .test = KV_TEST_EQ, .key = k, .rev = 9},
        {.what = KV_WHAT_LEASE, .test = KV_TEST_GT, .key = k, .rev = 11},
    };
    const struct kv_txn_op then[] = {
        {.op = KV_OP_GET, .key = k},
        {.op = KV_OP_PUT, .key = k, .value = v, .ttl_ms = 5000},
        {.op = KV_OP_DEL, .key = k},
        {.op = KV_OP_INCR, .key = k, .delta = -3},
        {.op = KV_OP_RANGE, .key = k, .value = kv_str("{t}z"), .limit = 12},
    };
    const struct rpc_txn_compare wire_compares[] = {
        {.what = RPC_TXN_VALUE,
         .test = RPC_TXN_GE,
         .key = BYTES("{t}k"),
         .value = BYTES("v")},
        {.what = RPC_TXN_REV, .test = RPC_TXN_LT, .key = BYTES("{t}k"), .rev = 7},
        {.what = RPC_TXN_EXISTS,
         .test = RPC_TXN_NE,
         .key = BYTES("{t}k"),
         .exists = true},
        {.what = RPC_TXN_LOCK, .test = RPC_TXN_EQ, .key = BYTES("{t}k"), .rev = 9},
        {.what = RPC_TXN_LEASE, .test = RPC_TXN_GT, .key = BYTES("{t}k"), .rev = 11},
    };
    const struct rpc_txn_op wire_then[] = {
        {.verb = RPC_TXN_GET, .key = BYTES("{t}k")},
        {.verb = RPC_TXN_PUT,
         .key = BYTES("{t}k"),
         .value = BYTES("v"),
         .ttl_ms = 5000},
        {.verb = RPC_TXN_DEL, .key = BYTES("{t}k")},
        {.verb = RPC_TXN_INCR, .key = BYTES("{t}k"), .delta = -3},
        {.verb = RPC_TXN_RANGE,
         .key = BYTES("{t}k"),
         .value = BYTES("{t}z"),
         .limit = 12},
    };
    const struct kv_txn txn = {.compares = compares,
                               .compares_count = 5,
                               .then = then,
                               .then_count = 5,
                               .otherwise = then + 1,
                               .otherwise_count = 2};
    const struct rpc_txn wire = {.compares = wire_compares,
                                 .compares_count = 5,
                                 .ops = {wire_then, wire_then + 1},
                                 .ops_count = {5, 2}};
    struct buf packed;

    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    rpc_txn_encode(&packed, &wire);
    {
        const struct row row = {kv_transact(&txn),
                                WIRE(RPC_KV_TXN, .txn_packed = buf_bytes(&packed))};

        expect_all(*state, &row, 1);
    }
    buf_close(&packed);
}

/* ---- options ---- */

#define HAS(option) RPC_OPT_BIT(RPC_OPT_##option)

/* The same with these options. */
#define OPTIONS(name, bits, ...)                                                 \
    {                                                                            \
        .type = RPC_REQUEST, .method = (name), .key = BYTES("key"), .options = { \
            .forward = ((bits)&HAS(forward)) == 0,                               \
            .has = (bits),                                                       \
            __VA_ARGS__                                                          \
        }                                                                        \
    }

/* Sets one option at a time, to its smallest nonzero value, to show that the options
 * are independent. */
static void each_option_is_sent_where_it_is_set(void **state)
{
    const struct kv_request get = kv_get(kv_str("key")), del = kv_del(kv_str("key"));
    struct row rows[] = {
        {get, OPTIONS(RPC_KV_GET, HAS(level), .level = RPC_QUORUM)},
        {get, OPTIONS(RPC_KV_GET, HAS(level) | HAS(r), .level = RPC_QUORUM, .r = 1)},
        {get, OPTIONS(RPC_KV_GET, HAS(level), .level = RPC_STALE)},
        {get, OPTIONS(RPC_KV_GET, HAS(level) | HAS(max_age_ms), .level = RPC_STALE,
                      .max_age_ms = 1)},
        {get, OPTIONS(RPC_KV_GET, 0, .level = RPC_LINEARIZABLE)},
        {get, OPTIONS(RPC_KV_GET, HAS(forward))},
        {get, OPTIONS(RPC_KV_GET, HAS(fence), .fence_lock = BYTES("l"),
                      .fence_token = 1, .fence_oldest = 1)},
        {del, OPTIONS(RPC_KV_DEL, HAS(w), .w = 1)},
        {del, OPTIONS(RPC_KV_DEL, HAS(if_rev), .if_rev = 12)},
        {del, OPTIONS(RPC_KV_DEL, HAS(if_rev), .if_rev = 0)},
        {del, OPTIONS(RPC_KV_DEL, HAS(idem) | HAS(idem_ttl_ms), .idem = BYTES("n"),
                      .idem_ttl_ms = KV_IDEM_TTL_MS_MAX)},
        {del, OPTIONS(RPC_KV_DEL, HAS(idem) | HAS(idem_ttl_ms), .idem = BYTES("n"),
                      .idem_ttl_ms = 1)},
    };

    rows[0].from.level = KV_LEVEL_QUORUM;
    rows[1].from.level = KV_LEVEL_QUORUM;
    rows[1].from.r = 1;
    rows[2].from.level = KV_LEVEL_STALE;
    rows[3].from.level = KV_LEVEL_STALE;
    rows[3].from.max_age_ms = 1;
    rows[4].from.level = KV_LEVEL_LINEARIZABLE;
    rows[5].from.no_forward = true;
    rows[6].from.fence_lock = kv_str("l");
    rows[6].from.fence_token = 1;
    rows[6].from.fence_oldest = 1;
    rows[7].from.w = 1;
    rows[8].from.has_if_rev = true;
    rows[8].from.if_rev = 12;
    rows[9].from.has_if_rev = true;
    rows[10].from.idem = kv_str("n");
    rows[11].from.idem = kv_str("n");
    rows[11].from.idem_ttl_ms = 1;
    expect_all(*state, rows, KV_ARRAY_COUNT(rows));
}

static void sends_put_ttl_and_range_limits(void **state)
{
    const struct kv_view k = kv_str("key");
    struct row rows[] = {
        {kv_put(k, k), WIRE(RPC_KV_PUT, .key = BYTES("key"), .value = BYTES("key"))},
        {kv_range(k, k),
         WIRE(RPC_KV_RANGE, .begin = BYTES("key"), .end = BYTES("key"))},
        {kv_range(k, k),
         WIRE(RPC_KV_RANGE, .begin = BYTES("key"), .end = BYTES("key"))},
    };

    rows[0].from.ttl_ms = 60;
    rows[0].to.options.ttl_ms = 60;
    rows[0].to.options.has = HAS(ttl_ms);
    rows[1].from.limit = 5;
    rows[1].to.options.limit = 5;
    rows[1].to.options.has = HAS(limit);
    rows[2].from.with_ttl = true;
    rows[2].to.options.ttl = true;
    rows[2].to.options.has = HAS(ttl);
    expect_all(*state, rows, KV_ARRAY_COUNT(rows));
}

static void a_lock_has_an_owner_and_a_lease(void **state)
{
    const uint64_t always = HAS(owner) | HAS(ttl_ms) | HAS(wait_ms);
    const struct kv_request lock = kv_lock(kv_str("key"), kv_str("m"));
    struct row rows[] = {
        {lock, OPTIONS(RPC_LOCK_ACQUIRE, always, .owner = BYTES("m"),
                       .ttl_ms = KV_LOCK_TTL_MS_DEFAULT)},
        {lock, OPTIONS(RPC_LOCK_ACQUIRE, always | HAS(value), .owner = BYTES("m"),
                       .ttl_ms = 200, .wait_ms = 1, .value = BYTES("s"))},
        {lock, OPTIONS(RPC_SEM_ACQUIRE, always, .owner = BYTES("m"),
                       .ttl_ms = KV_LOCK_TTL_MS_DEFAULT)},
        {lock, OPTIONS(RPC_LOCK_ACQUIRE, always, .owner = BYTES("m"),
                       .ttl_ms = KV_LOCK_TTL_MS_DEFAULT)},
        {kv_lock_release(kv_str("key"), 0),
         OPTIONS(RPC_LOCK_RELEASE, HAS(owner), .owner = BYTES("m"))},
    };

    rows[1].from.ttl_ms = 200;
    rows[1].from.wait_ms = 1;
    rows[1].from.value = kv_str("s");
    rows[2].from.permits = 2;
    rows[2].to.permits = 2;
    rows[3].from.permits = 1; /* A lock. */
    rows[4].from.owner = kv_str("m");
    expect_all(*state, rows, KV_ARRAY_COUNT(rows));
}

/* ---- watches ---- */

static void on_begun(struct kv_client *c, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    (void)c;
    (void)watch;
    assert_int_equal(batch->error, 0);
    (*(int *)ctx)++;
}

static void a_watch_has_its_keys_and_options(void **state)
{
    struct rig *rig = *state;
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    const size_t len = token_make(0, 1, 1, token);
    int begun = 0;
    const struct kv_watch_options base = {
        .size = sizeof base, .key = kv_str("key"), .callback = on_begun, .ctx = &begun};
    struct {
        struct kv_watch_options from;
        struct rpc_request to;
    } rows[] = {
        {base, OPTIONS(RPC_KV_WATCH, 0, )},
        {base, OPTIONS(RPC_KV_WATCH, HAS(prefix), .prefix = true)},
        {base, OPTIONS(RPC_KV_WATCH, HAS(prev), .prev = true)},
        {base, OPTIONS(RPC_KV_WATCH, HAS(only), .only = RPC_ONLY_PUT)},
        {base, OPTIONS(RPC_KV_WATCH, HAS(only), .only = RPC_ONLY_DEL)},
        {base, OPTIONS(RPC_KV_WATCH, HAS(pos), .pos = kv_bytes(token, len))},
        {base, WIRE(RPC_KV_WATCH, .is_range = true, .begin = BYTES("key"),
                    .end = BYTES("kez"))},
    };

    rows[1].from.what = KV_WATCH_PREFIX;
    rows[2].from.prev = true;
    rows[3].from.only = KV_WATCH_PUTS;
    rows[4].from.only = KV_WATCH_DELETES;
    rows[5].from.pos = kv_mem(token, len);
    rows[6].from.what = KV_WATCH_RANGE;
    rows[6].from.end = kv_str("kez");
    fake_server_put(rig->server, "k", "v");
    for (int i = 0; i < (int)KV_ARRAY_COUNT(rows); i++) {
        struct kv_watch *watch;

        assert_int_equal(kv_watch_start(rig->client, &rows[i].from, &watch), 0);
        while (begun == i) {
            (void)uv_run(&rig->loop, UV_RUN_ONCE);
        }
        expect_heard(rig, (size_t)i, rows[i].to);
        kv_watch_stop(watch);
    }
}

/* ---- the time left ---- */

static void the_server_answers_before_the_client_gives_up(void **state)
{
    static const struct {
        uint32_t ms, most;
    } rows[] = {
        {1000, 950},
        {2000, 1900},
        {60 * 1000, 59900},
        {7 * 24 * 3600 * 1000, 604799900},
    };
    struct rig *rig = *state;

    assert_int_equal(rig_call(rig, get_request()).error, 0); /* It is connected. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t begin = uv_hrtime() / 1000000;
        struct kv_request request = get_request();
        struct rpc_options seen;
        struct probe p;

        request.deadline_ms = rows[i].ms;
        p = rig_call(rig, request);
        assert_int_equal(p.error, 0);
        assert_true(fake_server_options(rig->server, RPC_KV_GET, &seen));
        assert_in_range(seen.deadline_ms, rows[i].most - (p.ended_ms - begin) - 1,
                        rows[i].most);
    }
}

static void says_a_trace(struct buf *b, const struct rpc_request *q)
{
    size_t mark = buf_mark(b);

    rpc_reply_get(b, q->msgid, &(struct rpc_at){0}, NULL);
    rpc_trace_add(b, mark, &(struct rpc_trace){2, 1, {3, 4, 5, 6, 7}});
}

static void check_trace(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    const struct kv_result *copy = kv_result_copy(r);

    (void)c;
    assert_true(copy->trace != NULL && copy->trace != r->trace);
    assert_memory_equal(copy->trace, &((struct kv_trace){2, 1, 3, 4, 5, 6, 7, NULL, 0}),
                        offsetof(struct kv_trace, answer_us) + sizeof(uint32_t));
    assert_int_equal(copy->trace->quorums_count, 0);
    kv_result_free(copy);
    *(bool *)ctx = true;
}

static void a_trace_is_asked_for_with_the_clients_traceparent(void **state)
{
    static const char parent[] =
        "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
    struct rig *rig = *state;
    struct row get = {kv_get(kv_str("k")), WIRE(RPC_KV_GET, .key = BYTES("k"))};
    struct row map = {kv_map(), WIRE(RPC_CLUSTER_MAP)};
    bool is_done = false;

    assert_int_equal(kv_trace_parent(rig->client, parent), 0);
    expect_all(rig, &get, 1);
    get.from.trace = map.from.trace = get.to.options.trace = true;
    get.to.options.has = RPC_OPT_BIT(RPC_OPT_trace);
    get.to.options.trace_parent = kv_bytes_str(parent);
    expect_all(rig, &get, 1);
    expect_all(rig, &map, 1);
    assert_int_equal(kv_trace_parent(rig->client, "00-1"), KV_ERR_INVALID);
    get.to.options.trace_parent = kv_bytes(NULL, 0);
    expect_all(rig, &get, 1);

    fake_server_script(rig->server,
                       (struct fake_step){RPC_KV_GET, FAKE_SAYS, .says = says_a_trace});
    assert_int_equal(kv_start(rig->client, get.from, check_trace, &is_done), 0);
    while (!is_done) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(each_request_has_its_method_and_parameters),
        WITH_RIG(encodes_every_comparison_and_operation_in_its_list),
        WITH_RIG(each_option_is_sent_where_it_is_set),
        WITH_RIG(sends_put_ttl_and_range_limits),
        WITH_RIG(a_lock_has_an_owner_and_a_lease),
        WITH_RIG(a_watch_has_its_keys_and_options),
        WITH_RIG(a_trace_is_asked_for_with_the_clients_traceparent),
        WITH_RIG(the_server_answers_before_the_client_gives_up),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/call_request", tests, NULL, NULL);
}
