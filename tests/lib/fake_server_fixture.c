/* tests/lib/fake_server_fixture.c - a client of one fake server. */
#include "tests/lib/fake_server_fixture.h"

void probe_on_done(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct probe *p = ctx;

    (void)client;
    p->calls++;
    p->error = r->error;
    p->outcome = r->outcome;
    p->sendings = r->sendings;
    p->repeated = r->repeated;
    p->ended_ms = uv_hrtime() / 1000000;
    p->found = r->found;
    p->swapped = r->swapped;
    p->number = r->number;
    p->items_count = r->items_count;
    (void)snprintf(p->value, sizeof p->value, "%.*s", (int)r->value.len,
                   r->value.data != NULL ? (const char *)r->value.data : "");
    (void)snprintf(p->text, sizeof p->text, "%s", r->text);
    (void)snprintf(p->endpoint, sizeof p->endpoint, "%s", r->endpoint);
    /* Touch the items, so that a sanitizer checks them. */
    for (size_t i = 0; i < r->items_count; i++) {
        assert_non_null(r->items[i].key.data);
    }
    if (p->close_it != NULL) {
        kv_close(p->close_it, NULL, NULL);
    }
    if (p->free_it != NULL) {
        kv_free(p->free_it);
    }
}

struct kv_options rig_options(struct rig *rig)
{
    struct kv_options options;

    kv_options_init(&options);
    options.loop = &rig->loop;
    options.endpoints = fake_server_endpoint(rig->server);
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = 3000;
    options.seed = 1;
    options.sessions = KV_SESSIONS_OFF; /* test_session.c enables them. */
    return options;
}

void rig_client(struct rig *rig, const struct kv_options *options)
{
    struct kv_options all = *options;

    kv_free(rig->client);
    rig->client = NULL;
    all.beside = rig->neighbour;
    assert_int_equal(kv_new(&all, &rig->client), 0);
}

int rig_setup(void **state)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static struct rig rigs[1]; /* One test at a time. */
    struct rig *rig = &rigs[0];
    struct kv_options options;

    (void)sigaction(SIGPIPE, &ignore, NULL); /* Required by kv_start(). */
    memset(rig, 0, sizeof *rig);
    assert_int_equal(uv_loop_init(&rig->loop), 0);
    rig->server = fake_server_start(1, 0);
    options = rig_options(rig);
    rig_client(rig, &options);
    *state = rig;
    return 0;
}

int rig_setup_beside(void **state)
{
    struct kv_options options;
    struct rig *rig;

    (void)rig_setup(state);
    rig = *state;
    options = rig_options(rig);
    assert_int_equal(kv_new(&options, &rig->neighbour), 0);
    rig_client(rig, &options);
    return 0;
}

void rig_finish(struct rig *rig)
{
    (void)uv_run(&rig->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&rig->loop), 0);
}

int rig_teardown(void **state)
{
    struct rig *rig = *state;

    kv_free(rig->client);
    kv_free(rig->neighbour);
    rig_finish(rig);
    fake_server_stop(rig->server);
    return 0;
}

void rig_run(struct rig *rig, struct probe *probes, size_t count)
{
    size_t done = 0;

    /* Counts sleeps instead of reading the clock, which stops during a lookup. */
    for (uint32_t slept_ms = 0; done < count; slept_ms++) {
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
        uv_sleep(1);
        done = 0;
        for (size_t i = 0; i < count; i++) {
            done += probes[i].calls > 0;
        }
        assert_true(slept_ms < PROBE_WAIT_MS);
    }
    for (int i = 0; i < 5; i++) {
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(probes[i].calls, 1);
    }
}

struct probe rig_call(struct rig *rig, struct kv_request request)
{
    struct probe probe = {0};

    assert_int_equal(kv_start(rig->client, request, probe_on_done, &probe), 0);
    assert_int_equal(probe.calls, 0); /* No callback before kv_start() returns. */
    rig_run(rig, &probe, 1);
    return probe;
}

struct kv_request put_request(void)
{
    return kv_put(kv_str("k"), kv_str("v"));
}

struct kv_request get_request(void)
{
    return kv_get(kv_str("k"));
}
