/* tests/client/test_fault.c - fails each allocation and each libuv call once.
 *
 * The Makefile links the wrappers below between the client and the real functions.
 * Their Nth call fails, for N = 1, 2, 3, ... until there are fewer calls. Every libkv
 * call must complete once with its true outcome, and the client must keep working. */
#include "common/io/stream.h"
#include "common/base/arena.h"
#include "tests/lib/fake_server_fixture.h"

/* ---- failing ---- */

/* The server's thread has its own, which stays 0. */
static _Thread_local uint32_t fails_in; /* Calls; 0: none fails. */

static bool fails(void)
{
    return fails_in > 0 && --fails_in == 0;
}

#define WRAP(type, name, params, args, failure)          \
    type __real_##name params;                           \
    type __wrap_##name params;                           \
    type __wrap_##name params                            \
    {                                                    \
        return fails() ? (failure) : __real_##name args; \
    }

WRAP(void *, kv_mem_zalloc, (size_t bytes), (bytes), NULL)
WRAP(void *, kv_mem_realloc, (void *old, size_t bytes), (old, bytes), NULL)
WRAP(void *, arena_alloc, (struct arena * a, size_t bytes), (a, bytes), NULL)
WRAP(void *, arena_zalloc, (struct arena * a, size_t bytes), (a, bytes), NULL)
WRAP(int, arena_copy, (struct arena * a, struct kv_bytes from, struct kv_bytes *out),
     (a, from, out), KV_ENOMEM)
WRAP(int, rpc_decoder_init, (struct rpc_decoder * d), (d), KV_ENOMEM)
WRAP(int, rpc_reply_decode,
     (struct rpc_decoder * d, struct kv_bytes message, enum rpc_method method,
      struct rpc_reply *out),
     (d, message, method, out), KV_ENOMEM)
WRAP(int, uv_loop_init, (uv_loop_t * loop), (loop), UV_EMFILE)
WRAP(int, uv_random,
     (uv_loop_t * loop, uv_random_t *request, void *data, size_t len, unsigned flags,
      uv_random_cb callback),
     (loop, request, data, len, flags, callback), UV_EIO)
WRAP(int, uv_tcp_init, (uv_loop_t * loop, uv_tcp_t *tcp), (loop, tcp), UV_EMFILE)
WRAP(int, uv_tcp_connect,
     (uv_connect_t * request, uv_tcp_t *tcp, const struct sockaddr *to,
      uv_connect_cb callback),
     (request, tcp, to, callback), UV_EADDRNOTAVAIL)
WRAP(int, uv_async_init, (uv_loop_t * loop, uv_async_t *async, uv_async_cb callback),
     (loop, async, callback), UV_EMFILE)
WRAP(int, stream_open, (struct stream * s), (s), UV_EMFILE)
WRAP(int, stream_read_start, (struct stream * s), (s), UV_EIO)
WRAP(ssize_t, stream_try_write, (struct stream * s, struct kv_bytes bytes), (s, bytes),
     UV_EPIPE)

/* ---- scenarios ---- */

/* Runs a call to completion. Returns false if it was rejected for lack of memory. */
static bool call(struct rig *rig, struct kv_request request, struct probe *out)
{
    int rc;

    memset(out, 0, sizeof *out);
    rc = kv_start(rig->client, request, probe_on_done, out);
    if (rc != 0) {
        assert_int_equal(rc, KV_ERR_NO_MEMORY);
        assert_int_equal(strncmp(kv_last_error(rig->client), "NO_MEMORY: ", 11), 0);
        out->error = rc;
        out->outcome = KV_NOT_DONE;
        return false;
    }
    while (out->calls == 0) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
    return true;
}

/* A client that connects to a name, learns the map and writes. */
static void startup_survives_each_single_failure(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    int64_t done = 0, unknown = 0;
    char endpoint[64];
    bool has_failed = true;

    (void)snprintf(endpoint, sizeof endpoint, "localhost:%u",
                   fake_server_port(rig->server));
    options.endpoints = endpoint;
    options.routing = KV_ROUTE_LEADER;
    options.sessions = KV_SESSIONS_ON;
    for (uint32_t n = 1; has_failed; n++) {
        struct probe p;
        int rc;

        kv_free(rig->client);
        rig->client = NULL;
        fails_in = n;
        rc = kv_new(&options, &rig->client);
        if (rc != 0) {
            assert_true(rc == KV_ERR_NO_MEMORY || rc == KV_ERR_IO);
            assert_null(rig->client);
            continue;
        }
        (void)call(rig, kv_incr(kv_str("n"), 1), &p);
        assert_true(p.error == 0 || p.error == KV_ERR_NO_MEMORY);
        done += p.outcome == KV_DONE;
        unknown += p.outcome == KV_UNKNOWN;
        has_failed = fails_in == 0;
        fails_in = 0;
        assert_true(call(rig, kv_incr(kv_str("n"), 0), &p));
        assert_int_equal(p.error, 0);
        assert_in_range(p.number, done, done + unknown);
        while (kv_map_epoch(rig->client) == 0) { /* It gets its map all the same. */
            assert_true(call(rig, get_request(), &p));
            uv_sleep(1);
        }
    }
    assert_true(done > 10);
}

static void say_txn(struct buf *b, const struct rpc_request *q)
{
    static const struct rpc_at at = {.group = 1, .node = 1, .rev = 1, .term = 1};
    const struct rpc_item item = {.key = kv_bytes_str("k"), .value = kv_bytes_str("v")};
    const struct rpc_txn_result results[] = {
        {.verb = RPC_TXN_RANGE, .items = &item, .items_count = 1}};

    rpc_reply_txn(b, q->msgid, &at, true, 1, results, 1);
}

static void say_info(struct buf *b, const struct rpc_request *q)
{
    static const struct rpc_at at = {.group = 1, .node = 1, .rev = 1, .term = 1};
    const struct rpc_lock_holder holder = {.token = 1, .owner = kv_bytes_str("me")};
    const struct rpc_lock_info info = {.holders = &holder, .holders_count = 1};

    rpc_reply_info(b, q->msgid, &at, &info);
}

/* One client carries out everything; what it lacks once it has the next time. */
static void each_call_reports_its_true_outcome(void **state)
{
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op op = {.op = KV_OP_RANGE, .key = k, .value = kv_str("l")};
    const struct kv_txn_op del = {.op = KV_OP_DEL, .key = k};
    const struct kv_txn reads = {.then = &op, .then_count = 1};
    const struct kv_txn writes = {NULL, &op, &del, 0, 1, 1};
    const struct kv_request requests[] = {
        kv_put(k, kv_str("v")),
        kv_get(k),
        kv_range(k, kv_str("")),
        kv_map(),
        kv_status(),
        kv_transact(&reads),
        kv_transact(&writes),
        kv_lock_info(k),
    };
    struct rig *rig = *state;
    struct probe p;

    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_TXN,
                                                       .action = FAKE_SAYS,
                                                       .says = say_txn,
                                                       .times = FAKE_FOREVER});
    fake_server_script(rig->server, (struct fake_step){.method = RPC_LOCK_INFO,
                                                       .action = FAKE_SAYS,
                                                       .says = say_info,
                                                       .times = FAKE_FOREVER});
    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        bool is_write = i == 0 || requests[i].txn == &writes;
        bool has_failed = true;

        for (uint32_t n = 1; has_failed; n++) {
            fails_in = n;
            (void)call(rig, requests[i], &p);
            has_failed = fails_in == 0;
            fails_in = 0;
            assert_true(p.error == 0 || p.sendings <= 1 || !is_write);
            assert_int_equal(p.outcome, p.error == 0                 ? KV_DONE
                                        : p.sendings > 0 && is_write ? KV_UNKNOWN
                                                                     : KV_NOT_DONE);
            assert_true(call(rig, requests[i], &p));
            assert_int_equal(p.error, 0);
        }
    }
}

/* ---- waiting ---- */

static int body_ignores_errors(struct kv_draft *d, void *ctx)
{
    struct kv_view value;

    (void)kv_atomic_get(d, kv_str("k"), &value);
    *(int *)ctx = kv_atomic_put(d, kv_str("l"), kv_str("v"));
    return 0;
}

static void kv_atomic_commits_no_run_that_lacked_memory(void **state)
{
    struct rig *rig = *state;
    struct kv_client *c = NULL;
    bool has_failed = true;
    uint32_t spoiled = 0;

    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_TXN,
                                                       .action = FAKE_SAYS,
                                                       .says = say_txn,
                                                       .times = FAKE_FOREVER});
    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    kv_result_free(kv_wait(c, put_request()));
    for (uint32_t n = 1; has_failed; n++) {
        uint32_t before = fake_server_requests(rig->server, RPC_KV_TXN);
        const struct kv_result *r;
        int error = 0;

        fails_in = n;
        r = kv_atomic(c, body_ignores_errors, &error);
        has_failed = fails_in == 0;
        fails_in = 0;
        assert_true(r->error == 0 ? r->succeeded : has_failed);
        if (error != 0) {
            spoiled++;
            assert_int_equal(r->error, error);
            assert_int_equal(fake_server_requests(rig->server, RPC_KV_TXN), before);
        }
        kv_result_free(r);
    }
    assert_true(spoiled > 0);
    kv_free(c);
}

static void kv_wait_always_has_a_result(void **state)
{
    struct rig *rig = *state;
    bool has_failed = true;

    for (uint32_t n = 1; has_failed; n++) {
        struct kv_client *c = NULL;
        const struct kv_result *r;
        int rc;

        fails_in = n;
        rc = kv_open(fake_server_endpoint(rig->server), &c);
        if (rc != 0) {
            assert_true(rc == KV_ERR_NO_MEMORY || rc == KV_ERR_IO);
            assert_null(c);
            continue;
        }
        r = kv_wait(c, kv_range(kv_str(""), kv_str("")));
        has_failed = fails_in == 0;
        fails_in = 0;
        assert_true(r->error == 0 || r->error == KV_ERR_NO_MEMORY);
        assert_int_equal(r->outcome == KV_DONE, r->error == 0);
        assert_true(r->error == 0 || strncmp(r->text, "NO_MEMORY", 9) == 0 ||
                    strstr(r->text, "NO_MEMORY: ") != NULL);
        kv_result_free(r);
        r = kv_wait(c, kv_range(kv_str(""), kv_str("")));
        assert_int_equal(r->error, 0);
        kv_result_free(r);
        kv_free(c);
    }
}

/* ---- watches ---- */

struct watcher {
    struct kv_watch *watch;
    uint32_t seen; /* Values are 1, 2, ... */
    bool has_begun;
    int error;
};

static void on_batch(struct kv_client *c, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct watcher *w = ctx;

    (void)c;
    (void)watch;
    w->error = batch->error;
    w->has_begun = true;
    for (size_t i = 0; i < batch->events_count; i++) {
        char next[16];

        (void)snprintf(next, sizeof next, "%u", ++w->seen);
        assert_int_equal(batch->events[i].value.len, strlen(next));
        assert_memory_equal(batch->events[i].value.data, next, strlen(next));
    }
}

/* The next change; what the server needs for it does not fail. */
static void change(struct rig *rig, uint32_t *written)
{
    uint32_t rest = fails_in;
    char value[16];

    fails_in = 0;
    (void)snprintf(value, sizeof value, "%u", ++*written);
    fake_server_put(rig->server, "k", value);
    fails_in = rest;
}

/* The watch misses no event, or reports its failure. */
static void watch_continues_or_reports_its_failure(void **state)
{
    struct rig *rig = *state;
    struct kv_watch_options options;
    struct watcher w = {0};
    uint32_t written = 0;
    bool has_failed = true;

    kv_watch_options_init(&options);
    options.key = kv_str("k");
    options.callback = on_batch;
    options.ctx = &w;
    fake_server_put(rig->server, "other", "");
    for (uint32_t n = 1; has_failed; n++) {
        fails_in = n;
        if (w.watch == NULL) {
            int rc = kv_watch_start(rig->client, &options, &w.watch);

            if (rc != 0) {
                assert_int_equal(rc, KV_ERR_NO_MEMORY);
                w.watch = NULL;
                continue;
            }
            while (!w.has_begun) { /* Earlier changes are not reported. */
                (void)uv_run(&rig->loop, UV_RUN_ONCE);
            }
        }
        for (int i = 0; i < 2; i++) {
            if (i == 1) { /* Also when it begins again. */
                fake_server_drop_all(rig->server);
            }
            change(rig, &written);
            while (w.seen < written && w.error == 0) {
                (void)uv_run(&rig->loop, UV_RUN_ONCE);
            }
        }
        has_failed = fails_in == 0;
        fails_in = 0;
        if (w.error != 0) {
            assert_int_equal(w.error, KV_ERR_NO_MEMORY);
            w = (struct watcher){.seen = written};
        }
    }
    kv_watch_stop(w.watch);
}

#define WITH_RIG(test)                                              \
    cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown), \
        cmocka_unit_test_setup_teardown(test, rig_setup_beside, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(startup_survives_each_single_failure),
        WITH_RIG(each_call_reports_its_true_outcome),
        WITH_RIG(watch_continues_or_reports_its_failure),
        cmocka_unit_test_setup_teardown(kv_wait_always_has_a_result, rig_setup,
                                        rig_teardown),
        cmocka_unit_test_setup_teardown(kv_atomic_commits_no_run_that_lacked_memory,
                                        rig_setup, rig_teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/fault", tests, NULL, NULL);
}
