/* tests/client/test_fill.c - kv_fill() against a server that says what it is told
 * to. */
#include <math.h>

#include "client/fill.h"
#include "tests/lib/fake_server_fixture.h"

enum {
    TOKEN = 77,
    CALLERS = 10,
};

/* The computation: it ends at once with `value`, or is left to the test. */
static struct {
    const char *value;
    bool is_slow;
    uint32_t count;
    struct kv_filling *filling;
} work;

static void compute(struct kv_client *c, struct kv_filling *f, struct kv_view key,
                    void *ctx)
{
    (void)c;
    (void)ctx;
    assert_memory_equal(key.data, "k", key.len);
    work.count++;
    work.filling = f;
    if (!work.is_slow) {
        kv_fill_done(f, work.value != NULL ? kv_str(work.value) : kv_nil());
    }
}

static void says_token(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_get(b, q->msgid, &(struct rpc_at){.fill = TOKEN}, NULL);
}

static void says_old(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_get(b, q->msgid, &(struct rpc_at){.fill = TOKEN, .ttl_ms = 5},
                  &(struct rpc_item){.value = kv_bytes_str("old"), .rev = 1});
}

static void says_stored(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_put(b, q->msgid, &(struct rpc_at){.has_swapped = true, .swapped = true},
                  2);
}

static void says_not_stored(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_put(b, q->msgid, &(struct rpc_at){.has_swapped = true}, 0);
}

static void script(struct rig *rig, enum rpc_method method,
                   void (*says)(struct buf *b, const struct rpc_request *q))
{
    fake_server_script(
        rig->server,
        (struct fake_step){.method = method, .action = FAKE_SAYS, .says = says});
}

static struct kv_fill_options options_of(struct probe *p)
{
    struct kv_fill_options o;

    kv_fill_options_init(&o);
    o.key = kv_str("k");
    o.ttl_ms = 60000;
    o.stale_ms = 5000;
    o.compute = compute;
    o.callback = probe_on_done;
    o.ctx = p;
    return o;
}

static void begin(struct rig *rig, struct probe *p)
{
    struct kv_fill_options o = options_of(p);

    assert_int_equal(kv_fill(rig->client, &o), 0);
}

static struct rpc_options last(struct rig *rig, enum rpc_method method)
{
    struct rpc_options o;

    assert_true(fake_server_options(rig->server, method, &o));
    return o;
}

/* Until the computation has begun, and the server has had so many of this method. */
static void run_until(struct rig *rig, enum rpc_method method, uint32_t count)
{
    for (int ms = 0;
         work.count == 0 || fake_server_requests(rig->server, method) < count; ms++) {
        assert_true(ms < PROBE_WAIT_MS);
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
        uv_sleep(1);
    }
}

static int setup(void **state)
{
    memset(&work, 0, sizeof work);
    work.value = "new";
    return rig_setup(state);
}

static void calls_for_one_key_join(void **state)
{
    struct rig *rig = *state;
    struct probe p[CALLERS] = {0};

    script(rig, RPC_KV_GET, says_token);
    script(rig, RPC_KV_PUT, says_stored);
    for (int i = 0; i < CALLERS; i++) {
        begin(rig, &p[i]);
    }
    rig_run(rig, p, CALLERS);
    for (int i = 0; i < CALLERS; i++) {
        assert_string_equal(p[i].value, "new");
        assert_true(p[i].swapped);
    }
    assert_int_equal(work.count, 1);
    assert_int_equal(fake_server_requests(rig->server, RPC_KV_GET), 1);
    assert_int_equal(last(rig, RPC_KV_GET).early_ms, 5000);
    assert_int_equal(last(rig, RPC_KV_PUT).fill, TOKEN);
    assert_int_equal(last(rig, RPC_KV_PUT).ttl_ms, 65000);

    fake_server_put(rig->server, "k", "there");
    p[0].calls = 0;
    begin(rig, p);
    rig_run(rig, p, 1);
    assert_string_equal(p[0].value, "there");
    assert_true(last(rig, RPC_KV_GET).early_ms >= 5000 && work.count == 1);
}

static void who_came_later_gets_no_value_that_was_invalidated(void **state)
{
    struct rig *rig = *state;
    struct probe p[2] = {0};

    work.is_slow = true;
    script(rig, RPC_KV_GET, says_token);
    script(rig, RPC_KV_PUT, says_not_stored);
    begin(rig, &p[0]);
    run_until(rig, RPC_KV_GET, 1);
    fake_server_put(rig->server, "k", "newer");
    begin(rig, &p[1]);
    kv_fill_done(work.filling, kv_str("outdated"));
    rig_run(rig, p, 2);
    assert_string_equal(p[0].value, "outdated");
    assert_false(p[0].swapped);
    assert_string_equal(p[1].value, "newer");
}

static void an_old_value_is_told_while_it_is_refreshed(void **state)
{
    struct rig *rig = *state;
    struct probe p = {0};
    struct kv_fill_options o = options_of(&p);

    work.is_slow = true;
    o.fill_ms = 100;
    script(rig, RPC_KV_GET, says_old);
    assert_int_equal(kv_fill(rig->client, &o), 0);
    rig_run(rig, &p, 1);
    assert_string_equal(p.value, "old");
    run_until(rig, RPC_KV_GET, 3); /* The token is renewed. */
    assert_true(last(rig, RPC_KV_GET).fill == TOKEN &&
                last(rig, RPC_KV_GET).fill_ms == 100);
    kv_fill_done(work.filling, kv_str("new"));
    run_until(rig, RPC_KV_PUT, 1);
    assert_int_equal(p.calls, 1);
}

static void a_failure_gives_the_token_back(void **state)
{
    struct rig *rig = *state;
    struct probe p[2] = {0};

    work.value = NULL;
    script(rig, RPC_KV_GET, says_token);
    begin(rig, &p[0]);
    begin(rig, &p[1]);
    rig_run(rig, p, 2);
    assert_true(p[0].error == 0 && !p[0].found && !p[1].found && work.count == 1);
    assert_true(last(rig, RPC_KV_GET).fill == TOKEN &&
                last(rig, RPC_KV_GET).fill_ms == 0);
    assert_int_equal(fake_server_requests(rig->server, RPC_KV_PUT), 0);
}

static void each_call_waits_as_long_as_it_wants(void **state)
{
    struct rig *rig = *state;
    struct probe p[2] = {0};
    struct kv_fill_options o = options_of(&p[0]);

    o.wait_ms = 20;
    begin(rig, &p[1]);
    assert_int_equal(kv_fill(rig->client, &o), 0);
    rig_run(rig, p, 1);
    assert_true(p[0].error == KV_ERR_TIMEOUT && p[1].calls == 0);
    fake_server_put(rig->server, "k", "theirs");
    rig_run(rig, p, 2);
    assert_string_equal(p[1].value, "theirs");
    assert_int_equal(work.count, 0);
}

static void the_client_may_go_at_any_time(void **state)
{
    struct rig *rig = *state;
    struct probe p[3] = {0};
    struct kv_options options = rig_options(rig);

    work.is_slow = true;
    script(rig, RPC_KV_GET, says_token);
    begin(rig, &p[0]);
    run_until(rig, RPC_KV_GET, 1);
    rig_client(rig, &options);
    rig_run(rig, p, 1);
    assert_int_equal(p[0].error, KV_ERR_CLOSED);
    kv_fill_done(work.filling, kv_str("late"));

    fake_server_put(rig->server, "k", "there");
    p[1].free_it = rig->client;
    begin(rig, &p[1]);
    begin(rig, &p[2]);
    rig->client = NULL;
    rig_run(rig, p, 3);
    assert_true(p[1].found && p[2].error == KV_ERR_CLOSED);
}

static void expect_waited(struct kv_client *c, const char *value)
{
    struct kv_fill_options o = options_of(NULL);
    const struct kv_result *r = kv_fill_wait(c, &o);

    assert_int_equal(r->value.len, strlen(value));
    assert_memory_equal(r->value.data, value, r->value.len);
    kv_result_free(r);
}

static void a_blocking_program_fills_too(void **state)
{
    struct rig *rig = *state;
    struct kv_fill_options o = options_of(NULL);
    const struct kv_result *r;
    struct kv_client *c;

    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    o.wait_ms = 0;
    r = kv_fill_wait(c, &o);
    assert_int_equal(r->error, KV_ERR_TIMEOUT);
    kv_result_free(r);
    script(rig, RPC_KV_GET, says_token);
    expect_waited(c, "new");
    expect_waited(c, "new");
    assert_int_equal(work.count, 1);
    work.value = NULL;
    script(rig, RPC_KV_GET, says_old);
    expect_waited(c, "old");
    assert_int_equal(work.count, 2);
    assert_int_equal(kv_fill(c, &o), KV_ERR_INVALID);
    kv_free(c);
}

static void wrong_options_are_refused(void **state)
{
    struct rig *rig = *state;
    struct kv_fill_options o[6];

    for (size_t i = 0; i < KV_ARRAY_COUNT(o); i++) {
        o[i] = options_of(NULL);
    }
    o[0].size = 0;
    o[1].key = kv_str("");
    o[2].ttl_ms = 0;
    o[3].ttl_ms = UINT32_MAX;
    o[4].beta = NAN;
    o[5].compute = NULL;
    for (size_t i = 0; i < KV_ARRAY_COUNT(o); i++) {
        assert_int_equal(kv_fill(rig->client, &o[i]), KV_ERR_INVALID);
    }
}

static void early_is_the_formula_of_xfetch(void **state)
{
    struct kv_fill_options o = options_of(NULL);

    (void)state;
    o.beta = 2;
    for (uint64_t random = UINT32_MAX; random > 5000; random = random * 9 / 10) {
        double ms = 5000 - 1000 * 2 * log((double)(random + 1) / 4294967296.0);

        assert_in_range(kv_fill_early_ms(&o, 1000, (uint32_t)random), (uint32_t)ms - 1,
                        (uint32_t)ms + 1);
    }
    assert_int_equal(kv_fill_early_ms(&o, 1000, 0), 5000 + 30000);
    assert_int_equal(kv_fill_early_ms(&o, 0, 0), 5000);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, rig_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(calls_for_one_key_join),
        TEST(who_came_later_gets_no_value_that_was_invalidated),
        TEST(an_old_value_is_told_while_it_is_refreshed),
        TEST(a_failure_gives_the_token_back),
        TEST(each_call_waits_as_long_as_it_wants),
        TEST(the_client_may_go_at_any_time),
        TEST(a_blocking_program_fills_too),
        TEST(wrong_options_are_refused),
        cmocka_unit_test(early_is_the_formula_of_xfetch),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
