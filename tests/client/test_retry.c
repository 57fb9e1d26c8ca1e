/* tests/client/test_retry.c - retry delays, backoff, and watches on silent nodes. */
#include "tests/lib/fake_server_fixture.h"

#include <stdlib.h>

enum {
    PAUSES_MAX = 256,
};

struct pauses {
    uint32_t count;
    unsigned long ms[PAUSES_MAX];
};

static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    const char *at = strstr(line, " retrying in ");
    struct pauses *p = ctx;

    (void)level;
    if (at != NULL && p->count < PAUSES_MAX) {
        p->ms[p->count++] = strtoul(at + strlen(" retrying in "), NULL, 10);
    }
}

static struct pauses *listen_to(struct rig *rig, enum kv_jitter kind)
{
    static struct pauses pauses;
    struct kv_options options = rig_options(rig);

    pauses.count = 0;
    options.deadline_ms = 15000;
    options.jitter = kind;
    options.log = on_log;
    options.log_ctx = &pauses;
    rig_client(rig, &options);
    return &pauses;
}

static void refuse(struct rig *rig, int code, const char *text, uint32_t times)
{
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                       .code = code,
                                                       .text = text,
                                                       .times = times});
}

static void each_kind_of_jitter_is_used(void **state)
{
    struct rig *rig = *state;
    unsigned long last[KV_JITTER_NONE + 1];

    for (int kind = KV_JITTER_FULL; kind <= KV_JITTER_NONE; kind++) {
        struct pauses *p = listen_to(rig, (enum kv_jitter)kind);

        refuse(rig, KV_EBUSY, "full", 3);
        assert_int_equal(rig_call(rig, put_request()).sendings, 4);
        last[kind] = p->ms[2];
    }
    assert_in_range(last[KV_JITTER_FULL], 1, 80);
    assert_in_range(last[KV_JITTER_EQUAL], 40, 80);
    assert_in_range(last[KV_JITTER_DECORRELATED], 10, 270);
    assert_int_equal(last[KV_JITTER_NONE], 80);
}

static void honors_the_servers_retry_delay(void **state)
{
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_FULL);
    struct kv_request brief = put_request();

    refuse(rig, KV_EBUSY, "100 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_in_range(p->ms[0], 50, 150);
    /* More than the call has: it still gets another try. */
    refuse(rig, KV_EBUSY, "50000 ms: full", 1);
    brief.deadline_ms = 2000;
    assert_int_equal(rig_call(rig, brief).error, 0);
}

static void a_low_budget_slows_retries_after_busy_only(void **state)
{
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_NONE);
    struct kv_request keepalive = kv_request_make(KV_OP_LOCK_KEEPALIVE, kv_str("l"));

    refuse(rig, KV_EBUSY, "1 ms: full", 52);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[49], 1);
    assert_int_equal(p->ms[50], 500);
    refuse(rig, KV_ENOLEADER, "wait", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[52], 20);
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    refuse(rig, KV_EBADREQUEST, "enough", 1);
    keepalive.lock_token = 1;
    (void)rig_call(rig, keepalive);
    assert_int_equal(p->ms[53], 1);
    for (int i = 0; i < 30; i++) {
        assert_int_equal(rig_call(rig, get_request()).error, 0);
    }
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[54], 1);
}

static void an_overloaded_node_gets_few_large_writes_but_all_small_ones(void **state)
{
    static const char value[4096];
    struct rig *rig = *state;
    struct kv_request large = put_request();
    struct probe result;

    (void)listen_to(rig, KV_JITTER_NONE);
    large.value = (struct kv_view){.data = value, .len = sizeof value};
    large.deadline_ms = 1500;
    refuse(rig, KV_EBUSY, "1 ms: full", 10);
    result = rig_call(rig, large);
    assert_int_equal(result.error, KV_EBUSY);
    assert_int_equal(result.sendings, 3);
    assert_int_equal(rig_call(rig, put_request()).sendings, 8);
    large.deadline_ms = 0;
    assert_int_equal(rig_call(rig, large).error, 0);
}

static void a_leader_that_dies_costs_no_tokens(void **state)
{
    static struct probe probes[100];
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_NONE);

    refuse(rig, KV_ENOLEADER, "wait", 100);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(
            kv_start(rig->client, put_request(), probe_on_done, &probes[i]), 0);
    }
    rig_run(rig, probes, 100);
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[100], 1);
}

static uint64_t now_ms(void)
{
    return uv_hrtime() / 1000000;
}

/* A client of the rig's server and of another one. */
static struct fake_server *add_second(struct rig *rig, struct kv_options options)
{
    struct fake_server *second = fake_server_start(2, 0);
    char endpoints[128];

    (void)snprintf(endpoints, sizeof endpoints, "%s,%s",
                   fake_server_endpoint(rig->server), fake_server_endpoint(second));
    options.endpoints = endpoints;
    rig_client(rig, &options);
    return second;
}

static struct kv_options slow_options(struct rig *rig)
{
    struct kv_options options = rig_options(rig);

    options.deadline_ms = 1000 * 1000;
    return options;
}

/* ---- trying again ---- */

/* What fails again and again, and how long the first `times` tries take at least. The
 * waiting doubles up to a top, with a jitter over all of it: without it these numbers
 * would be a tenth. */
static void retries_back_off_exponentially(void **state)
{
    static const struct {
        struct fake_step step;
        uint32_t times;
        uint64_t least_ms;
    } rows[] = {
        {{.method = RPC_KV_GET, .action = FAKE_ERROR, .code = KV_EBUSY}, 10, 500},
        {{.method = RPC_KV_GET, .action = FAKE_ERROR, .code = KV_ENOLEADER}, 10, 500},
        {{.method = RPC_KV_GET, .action = FAKE_ERROR, .code = KV_ENOTLEADER}, 10, 500},
        {{.method = RPC_HELLO, .action = FAKE_DROP}, 10, 700},
    };
    struct rig *rig = *state;
    struct kv_options options = slow_options(rig);

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct fake_step step = rows[i].step;
        uint64_t begin = now_ms();
        struct probe p;

        rig_client(rig, &options);
        step.times = rows[i].times;
        fake_server_script(rig->server, step);
        p = rig_call(rig, get_request());
        assert_int_equal(p.error, 0);
        if (p.ended_ms - begin < rows[i].least_ms) {
            fail_msg("row %zu: %llu ms", i, (unsigned long long)(p.ended_ms - begin));
        }
    }
}

/* A map that nobody has is asked for less and less often. */
static void the_map_is_not_asked_for_all_the_time(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = slow_options(rig);
    uint64_t begin = now_ms();

    options.routing = KV_ROUTE_LEADER;
    rig_client(rig, &options);
    fake_server_script(rig->server, (struct fake_step){.method = RPC_CLUSTER_MAP,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EDENIED,
                                                       .times = FAKE_FOREVER});
    while (fake_server_requests(rig->server, RPC_CLUSTER_MAP) < 7) {
        assert_int_equal(rig_call(rig, get_request()).error, 0);
    }
    assert_true(now_ms() - begin > 2000);
}

/* ---- silence ---- */

struct watcher {
    uint32_t batches;
    uint32_t events;
};

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct watcher *w = ctx;

    (void)client;
    (void)watch;
    assert_int_equal(batch->error, 0);
    w->batches++;
    w->events += (uint32_t)batch->events_count;
}

/* A node that was stopped keeps its connections. When it comes back, it is told that
 * nobody listens to it any more. */
static void a_watch_leaves_a_node_that_falls_silent(void **state)
{
    struct rig *rig = *state;
    struct fake_server *second = add_second(rig, slow_options(rig));
    struct kv_watch_options options;
    struct watcher w = {0};
    struct probe waiting = {0};
    struct kv_watch *watch;

    kv_watch_options_init(&options);
    options.key = kv_str("k");
    options.callback = on_batch;
    options.ctx = &w;
    fake_server_put(rig->server, "other", "x");
    fake_server_put(second, "other", "x");
    assert_int_equal(kv_watch_start(rig->client, &options, &watch), 0);
    while (w.batches == 0) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
    fake_server_script(rig->server,
                       (struct fake_step){.method = RPC_HELLO, .action = FAKE_SILENT});
    /* Another call keeps the connection open. */
    fake_server_script(rig->server,
                       (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_SILENT});
    assert_int_equal(kv_start(rig->client, kv_put(kv_str("other"), kv_str("")),
                              probe_on_done, &waiting),
                     0);
    fake_server_put(second, "k", "v");
    while (w.events == 0) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
    assert_int_equal(fake_server_requests(second, RPC_KV_WATCH), 1);
    assert_int_equal(fake_server_requests(rig->server, RPC_KV_UNWATCH), 0);
    fake_server_put(rig->server, "k", "v");
    while (fake_server_requests(rig->server, RPC_KV_UNWATCH) == 0) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
    assert_int_equal(w.events, 1);
    kv_watch_stop(watch);
    kv_free(rig->client);
    rig->client = NULL;
    fake_server_stop(second);
}

/* One that has nothing to tell, but answers, is asked now and then, and kept. */
static void a_watch_stays_at_a_node_that_lives(void **state)
{
    struct rig *rig = *state;
    struct kv_options client = slow_options(rig);
    struct kv_watch_options options;
    struct watcher w = {0};
    struct kv_watch *watch;
    uint64_t begin = now_ms();

    rig_client(rig, &client);
    kv_watch_options_init(&options);
    options.key = kv_str("k");
    options.callback = on_batch;
    options.ctx = &w;
    assert_int_equal(kv_watch_start(rig->client, &options, &watch), 0);
    while (fake_server_requests(rig->server, RPC_HELLO) < 5) {
        (void)uv_run(&rig->loop, UV_RUN_ONCE);
    }
    assert_true(now_ms() - begin >= 4 * 2000);
    assert_int_equal(w.batches, 1);
    assert_int_equal(fake_server_connections(rig->server), 1);
    kv_watch_stop(watch);
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(each_kind_of_jitter_is_used),
        WITH_RIG(honors_the_servers_retry_delay),
        WITH_RIG(a_low_budget_slows_retries_after_busy_only),
        WITH_RIG(an_overloaded_node_gets_few_large_writes_but_all_small_ones),
        WITH_RIG(a_leader_that_dies_costs_no_tokens),
        WITH_RIG(retries_back_off_exponentially),
        WITH_RIG(the_map_is_not_asked_for_all_the_time),
        WITH_RIG(a_watch_leaves_a_node_that_falls_silent),
        WITH_RIG(a_watch_stays_at_a_node_that_lives),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/retry", tests, NULL, NULL);
}
