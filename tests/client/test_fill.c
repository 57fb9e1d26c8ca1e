/* tests/client/test_fill.c - kv_fill(): shared computations, fill tokens and early
 * refresh. */
#include <math.h>

#include "client/fill.h"
#include "tests/lib/client_fixture.h"

#define GET     "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=2000\n"
#define KEEP    "1< kv.get k fill=77 fill_ms=900\n"
#define GIVE_UP "1< kv.get k fill=77\n"
#define PUT     "1< kv.put k new fill=77 ttl_ms=65000\n"
#define STORED  ": OK found=1 swapped=1 value=new rev=6 ttl_ms=65000\n"
#define THERE   ": OK found=1 value=there rev=4\n"
#define DENIED  ": DENIED \"kv.get \"k\": DENIED: denied (" NODE1 ")\"\n"
#define TOO_LATE                                                                    \
    ": TIMEOUT \"TIMEOUT: another client is still computing the value; try again, " \
    "or raise wait_ms\"\n"
#define CLOSED \
    ": CLOSED \"CLOSED: the client was closed while the value was being computed\"\n"
#define NO_MEMORY ": NO_MEMORY \"NO_MEMORY: out of memory for the computed value\"\n"

enum {
    TOKEN = 77,
};

static char big[KV_VALUE_BYTES_MAX + 1];
static struct kv_filling *filling; /* The newest computation. */

static void compute(struct kv_client *c, struct kv_filling *f, struct kv_view key,
                    void *ctx)
{
    assert_ptr_equal(c, fx.client);
    TRACE("%s computes", (const char *)ctx);
    trace_bytes("", kv_bytes(key.data, key.len));
    TRACE("\n");
    filling = f;
}

static void on_filled(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    assert_int_equal(r->op, KV_OP_GET);
    assert_int_equal(r->value.data != NULL, r->found);
    fx_on_done(c, r, ctx);
}

static struct kv_fill_options options_of(const char *name)
{
    struct kv_fill_options o;

    kv_fill_options_init(&o);
    o.key = kv_str("k");
    o.ttl_ms = 60000;
    o.stale_ms = 5000;
    o.fill_ms = 900;
    o.beta = 0;
    o.compute = compute;
    o.callback = on_filled;
    o.ctx = (void *)name;
    return o;
}

static void fill_with(struct kv_fill_options o)
{
    assert_int_equal(kv_fill(fx.client, &o), 0);
}

static void fill(const char *name)
{
    fill_with(options_of(name));
}

static void fill_waiting(const char *name, uint32_t wait_ms)
{
    struct kv_fill_options o = options_of(name);

    o.wait_ms = wait_ms;
    fill_with(o);
}

static void send_stored(bool swapped)
{
    struct rpc_at at = fx_at(1);

    at.has_swapped = true;
    at.swapped = swapped;
    rpc_reply_put(&fx.out, fx_pop_request(1), &at, swapped ? 6 : 0);
    fx_send(1);
}

static void ann_computes(void)
{
    fill("ann");
    EXPECT(GET);
    fx_reply_get(1, NULL, TOKEN);
    EXPECT("ann computes k\n");
}

/* ---- options ---- */

static void the_defaults_are_those_of_the_header(void **state)
{
    struct kv_fill_options o;

    (void)state;
    memset(&o, 0x55, sizeof o);
    kv_fill_options_init(&o);
    assert_int_equal(o.size, sizeof o);
    assert_int_equal(o.wait_ms, 30000);
    assert_int_equal(o.fill_ms, 10000);
    assert_true(o.beta == 1 && o.ttl_ms == 0 && o.stale_ms == 0 && o.compute_ms == 0);
    assert_true(o.key.data == NULL && o.compute == NULL && o.ctx == NULL);
}

static void expect_refused(const struct kv_fill_options *o, int error, const char *text)
{
    assert_int_equal(kv_fill(fx.client, o), error);
    assert_string_equal(kv_last_error(fx.client), text);
    EXPECT("");
}

static void each_option_has_its_bounds(void **state)
{
    static const char
        key[] = "INVALID: the key must be 1 to 480 bytes long",
        ttl[] =
            "INVALID: stale_ms requires ttl_ms, and their sum must not exceed 30 days",
        ms[] =
            "INVALID: fill_ms must be between 100 ms and 7 days, and beta must not be "
            "negative";
    static const struct {
        size_t key;
        uint32_t ttl_ms, stale_ms, fill_ms;
        double beta;
        const char *text; /* NULL: accepted. */
    } rows[] = {
        {1, 0, 0, 100, 0, NULL},
        {0, 0, 0, 100, 0, key},
        {480, 1, 1, KV_OPTION_MS_MAX, 0.5, NULL},
        {481, 0, 0, 100, 0, "TOO_LARGE: the key must be 1 to 480 bytes long"},
        {2, 0, 1, 100, 0, ttl},
        {2, KV_TTL_MS_MAX - 7, 7, 100, 0, NULL},
        {2, KV_TTL_MS_MAX - 7, 8, 100, 0, ttl},
        {2, UINT32_MAX, 8, 100, 0, ttl},
        {2, 0, 0, 99, 0, ms},
        {2, 0, 0, KV_OPTION_MS_MAX + 1, 0, ms},
        {2, 0, 0, 100, -0.5, ms},
        {2, 0, 0, 100, NAN, ms},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_fill_options o = options_of("ann");

        o.key = kv_mem(big, rows[i].key);
        o.ttl_ms = rows[i].ttl_ms;
        o.stale_ms = rows[i].stale_ms;
        o.fill_ms = rows[i].fill_ms;
        o.beta = rows[i].beta;
        if (rows[i].text != NULL) {
            expect_refused(&o, rows[i].key > 480 ? KV_ERR_TOO_LARGE : KV_ERR_INVALID,
                           rows[i].text);
            continue;
        }
        fill_with(o);
        fx_clear_trace();
        fx_reply_get(1, "there", 0);
        EXPECT("ann" THERE);
    }
}

static void reports_missing_options(void **state)
{
    static const char init[] =
        "INVALID: the options must come from kv_fill_options_init() and have a compute "
        "function";
    struct kv_fill_options o[5];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(o); i++) {
        o[i] = options_of("ann");
    }
    o[0].size--;
    o[1].compute = NULL;
    o[2].callback = NULL;
    o[3].key = (struct kv_view){.len = 3};
    expect_refused(NULL, KV_ERR_INVALID, init);
    expect_refused(&o[2], KV_ERR_INVALID,
                   "INVALID: kv_fill() needs a callback and a client on your own loop");
    expect_refused(&o[0], KV_ERR_INVALID, init);
    expect_refused(&o[3], KV_ERR_INVALID,
                   "INVALID: the key must be 1 to 480 bytes long");
    expect_refused(&o[1], KV_ERR_INVALID, init);
    fx_start("get", kv_get(kv_str("k")));
    kv_close(fx.client, NULL, NULL);
    fx_clear_trace();
    expect_refused(&o[4], KV_ERR_CLOSED, "CLOSED: the client was closed");
}

/* Completed fills free their slots. */
static void a_client_has_8192_fills_in_flight(void **state)
{
    const struct kv_fill_options o = options_of("ann");

    (void)state;
    fx.traces_nothing = true;
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 8192; i++) {
            fill("ann");
        }
        expect_refused(&o, KV_ERR_BUSY, "BUSY: too many kv_fill() calls in flight");
        fx_reply_error(1, KV_EDENIED, "denied");
    }
}

/* ---- delivering results ---- */

static void renews_the_token_during_the_computation(void **state)
{
    (void)state;
    for (int round = 0; round < 2; round++) {
        ann_computes();
        for (int i = 0; i < 3; i++) {
            AFTER(300, KEEP);
            fx_reply_get(1, NULL, TOKEN);
        }
        fill("bob");
        EXPECT("");
        kv_fill_done(filling, kv_str("new"));
        EXPECT(PUT);
        fx_advance(900);
        EXPECT("");
        send_stored(true);
        EXPECT("ann" STORED "bob" STORED);
    }
}

/* Each caller may have deleted the key just before its call. */
static void caller_never_gets_a_result_requested_before_its_call(void **state)
{
    (void)state;
    fill("ann");
    EXPECT(GET);
    fill("bob");
    fill("cy");
    fx_reply_get(1, "there", 0);
    EXPECT("ann" THERE GET);
    fill("dee");
    fx_reply_get(1, "there", 0);
    EXPECT("bob" THERE "cy" THERE GET);
    fx_reply_get(1, NULL, TOKEN);
    EXPECT("dee computes k\n");
    fill("eve");
    kv_fill_done(filling, kv_str("new"));
    fill("fay");
    send_stored(true);
    EXPECT(PUT "dee" STORED "eve" STORED GET);
    fx_reply_get(1, NULL, TOKEN);
    kv_fill_done(filling, kv_nil());
    fx_reply_get(1, NULL, 0);
    EXPECT("fay computes k\n" GIVE_UP "fay: OK\n");
}

static void unstored_value_goes_only_to_the_original_callers(void **state)
{
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.log = fx_on_log;
    fx_new_client(&options);
    fill("ann");
    fx_reply_get(1, NULL, TOKEN);
    fill("bob");
    kv_fill_done(filling, kv_str("new"));
    fx_clear_trace();
    send_stored(false);
    EXPECT("ann: OK found=1 value=new\n" GET);
    fx_reply_get(1, NULL, TOKEN);
    fill("cy");
    kv_fill_done(filling, kv_str("new"));
    EXPECT("bob computes k\n" PUT);
    fx_reply_error(1, KV_EDENIED, "denied");
    EXPECT("warn: the computed value may not have been stored: kv.put \"k\": DENIED: "
           "denied (" NODE1 ")\n"
           "bob: OK found=1 value=new\n" GET);
    fx_reply_get(1, NULL, TOKEN);
    fill("dee");
    kv_fill_done(filling, kv_nil());
    fill("eve");
    fx_reply_get(1, NULL, 0);
    EXPECT("cy computes k\n" GIVE_UP "cy: OK\ndee: OK\n" GET);
}

static void error_reaches_all_callers(void **state)
{
    (void)state;
    fill("ann");
    fill("bob");
    fx_reply_error(1, KV_EDENIED, "denied");
    EXPECT(GET "ann" DENIED "bob" DENIED);
}

static void returns_any_size_and_stores_up_to_1_mib(void **state)
{
    (void)state;
    ann_computes();
    kv_fill_done(filling, kv_str(""));
    send_stored(true);
    EXPECT("1< kv.put k fill=77 ttl_ms=65000\n"
           "ann: OK found=1 swapped=1 rev=6 ttl_ms=65000\n");
    ann_computes();
    kv_fill_done(filling, kv_mem(big, sizeof big - 1));
    send_stored(true);
    EXPECT("1< kv.put k (1048576 bytes) fill=77 ttl_ms=65000\n"
           "ann: OK found=1 swapped=1 value=(1048576 bytes) rev=6 ttl_ms=65000\n");
    ann_computes();
    kv_fill_done(filling, kv_mem(big, sizeof big));
    fx_reply_get(1, NULL, 0);
    EXPECT(GIVE_UP "ann: OK found=1 value=(1048577 bytes)\n");
}

static void uses_the_oldest_callers_options_and_copies_keys(void **state)
{
    struct kv_fill_options o = options_of("bob");
    char first[] = "k", second[] = "k";

    (void)state;
    o.key = kv_str(first);
    fill_with(o);
    o.key = kv_str(second);
    o.ctx = "cy";
    o.ttl_ms = 700;
    o.stale_ms = 30;
    o.fill_ms = 200;
    o.level = KV_LEVEL_STALE;
    fill_with(o);
    fill("dee");
    first[0] = second[0] = 'x';
    fx_reply_get(1, "there", 0);
    EXPECT(GET "bob" THERE "1< kv.get k fill_ms=200 early_ms=30 wait_ms=2000 stale\n");
    fx_reply_get(1, NULL, TOKEN);
    kv_fill_done(filling, kv_str("new"));
    EXPECT("cy computes k\n1< kv.put k new fill=77 ttl_ms=730\n");
}

/* Enough keys to cause hash collisions. */
static void calls_for_other_keys_do_not_join(void **state)
{
    enum {
        KEYS = 50,
        ROUNDS = 12
    };
    struct kv_fill_options o = options_of("ann");
    char key[16];

    (void)state;
    fx.traces_nothing = true;
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < 2 * KEYS; i++) {
            (void)snprintf(key, sizeof key, "%d", round * KEYS + i % KEYS);
            o.key = kv_str(key);
            fill_with(o);
        }
        assert_int_equal(kv_calls_count(fx.client), KEYS);
        for (int i = 0; i < 2 * KEYS; i++) {
            fx_reply_get(1, "there", 0);
        }
    }
}

static void each_caller_waits_to_the_millisecond(void **state)
{
    (void)state;
    fill_waiting("ann", 2500);
    fill_waiting("bob", 2100);
    fill_waiting("cy", 0);
    EXPECT(GET);
    fx_advance(2000);
    fx_reply_get(1, NULL, 0);
    EXPECT("1< kv.get k fill_ms=900 early_ms=5000\n"); /* No request covers cy yet. */
    fx_reply_get(1, NULL, 0);
    EXPECT("cy" TOO_LATE "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=100\n");
    fx_advance(99);
    fx_reply_get(1, NULL, 0);
    EXPECT("1< kv.get k fill_ms=900 early_ms=5000 wait_ms=1\n");
    fx_advance(1);
    fx_reply_get(1, NULL, 0);
    EXPECT("bob" TOO_LATE "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=400\n");
    fx_reply_get(1, "there", 0);
    EXPECT("ann" THERE);
}

static void callers_do_not_wait_for_a_refresh(void **state)
{
    (void)state;
    fill("ann");
    fx_reply_get(1, "there", TOKEN);
    EXPECT(GET "ann computes k\nann" THERE);
    fill("bob");
    fx_reply_get(1, "there", 0);
    EXPECT(GET "bob" THERE);
    AFTER(300, KEEP);
    fx_reply_get(1, NULL, TOKEN);
    kv_fill_done(filling, kv_str("new"));
    send_stored(true);
    fx_advance(1000);
    EXPECT(PUT);
}

/* Checks that early_ms matches a computation time of `compute_ms`. */
static void expect_early(struct kv_fill_options o, uint32_t compute_ms)
{
    struct prng prng = fx.client->prng;
    uint32_t random = (uint32_t)prng_below(&prng, (uint64_t)1 << 32);
    char line[128];

    (void)snprintf(line, sizeof line,
                   "1< kv.get k fill_ms=900 early_ms=%u wait_ms=2000\n",
                   kv_fill_early_ms(&o, compute_ms, random));
    fx_clear_trace();
    fill_with(o);
    EXPECT(line);
}

static void last_computation_time_sets_the_early_refresh(void **state)
{
    struct kv_fill_options o = options_of("ann");

    (void)state;
    o.ttl_ms = 100000000;
    o.beta = 1000;
    o.compute_ms = 40;
    expect_early(o, 40);
    fx_reply_get(1, NULL, TOKEN);
    fx_advance(120);
    kv_fill_done(filling, kv_str("new"));
    send_stored(true);
    expect_early(o, 121); /* Rounded up. */
    fx_reply_get(1, NULL, TOKEN);
    fx_advance(7);
    kv_fill_done(filling, kv_nil()); /* Failures are not measured. */
    fx_reply_get(1, NULL, 0);
    expect_early(o, 121);
}

static void early_refresh_time_is_accurate_for_long_computations(void **state)
{
    struct kv_fill_options o = options_of("ann");

    (void)state;
    o.ttl_ms = KV_TTL_MS_MAX - o.stale_ms;
    o.beta = 1;
    for (uint64_t random = 0; random <= UINT32_MAX; random += 1 + random / 2) {
        double ms = 5000 - 1e7 * log((double)(random + 1) / 4294967296.0);

        assert_in_range(kv_fill_early_ms(&o, 10000000, (uint32_t)random),
                        (uint32_t)ms - 1, (uint32_t)ms + 110);
    }
    assert_int_equal(kv_fill_early_ms(&o, 10000000, UINT32_MAX), 5000);
}

static void early_refresh_follows_the_xfetch_formula(void **state)
{
    struct kv_fill_options o = options_of("ann");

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

/* ---- the end of the client ---- */

static void closing_ends_those_who_wait_for_a_computation(void **state)
{
    (void)state;
    ann_computes();
    fill("bob");
    kv_close(fx.client, NULL, NULL);
    fx.client = NULL;
    EXPECT("ann" CLOSED "bob" CLOSED);
    assert_int_equal(fx.handles, 0);
    kv_fill_done(filling, kv_str("late"));
    EXPECT("");
}

static void a_closing_client_asks_no_more(void **state)
{
    (void)state;
    fill("ann");
    fill("bob");
    kv_close(fx.client, NULL, NULL);
    fx.client = NULL;
    fx_reply_get(1, "there", 0);
    EXPECT(GET "ann" THERE
               "bob: CLOSED \"the connection broke or the client was closed\"\n");
}

static void returns_a_value_computed_while_closing(void **state)
{
    (void)state;
    ann_computes();
    fx_start("get", kv_get(kv_str("other")));
    kv_close(fx.client, NULL, NULL);
    kv_fill_done(filling, kv_str("new"));
    EXPECT("ann: OK found=1 value=new\n1< kv.get other\n");
}

static void compute_and_free(struct kv_client *c, struct kv_filling *f,
                             struct kv_view key, void *ctx)
{
    compute(c, f, key, ctx);
    fx_free_client();
    kv_fill_done(f, kv_str("late"));
}

static void a_refresh_may_free_the_client(void **state)
{
    struct kv_fill_options o = options_of("ann");

    (void)state;
    o.compute = compute_and_free;
    fill_with(o);
    fx_reply_get(1, "there", TOKEN);
    EXPECT(GET "ann computes k\nann" CLOSED);
}

/* ---- without memory ---- */

static void failed_allocation_in_a_call_leaks_nothing(void **state)
{
    const struct kv_fill_options o = options_of("ann");
    const struct kv_options options = fx_options(NODE1);
    uint32_t n = 1;

    (void)state;
    for (; FX_HAS_FAULTS; n++) {
        int rc;

        fx_new_client(&options);
        fx.fail_alloc_in = n;
        rc = kv_fill(fx.client, &o);
        if (fx.fail_alloc_in > 0) {
            break;
        }
        assert_int_equal(rc, KV_ERR_NO_MEMORY);
        assert_string_equal(kv_last_error(fx.client),
                            "NO_MEMORY: out of memory, or at a memory limit");
        fill("bob");
        fx_reply_get(1, "there", 0);
        EXPECT(GET "bob" THERE);
    }
    fx.fail_alloc_in = 0;
    assert_true(n > 4 || !FX_HAS_FAULTS);
}

static void a_value_without_memory_gives_the_token_back(void **state)
{
    (void)state;
    if (!FX_HAS_FAULTS) {
        return;
    }
    ann_computes();
    fx.fail_alloc_in = 1;
    kv_fill_done(filling, kv_str("new"));
    fill("bob");
    fx_reply_get(1, NULL, 0);
    EXPECT(GIVE_UP "ann" NO_MEMORY GET);
    fx_reply_get(1, NULL, TOKEN);
    kv_fill_done(filling, kv_nil());
    fx_reply_get(1, NULL, 0);
    EXPECT("bob computes k\n" GIVE_UP "bob: OK\n");
}

/* ---- blocking ---- */

static const char *script; /* One letter per reply; see answer(). */

static void answer(void)
{
    switch (*script++) {
    case 't':
        fx_reply_get(1, NULL, TOKEN);
        break;
    case 'o':
        fx_reply_get(1, "there", TOKEN);
        break;
    case 'v':
        fx_reply_get(1, "there", 0);
        break;
    case 'w':
        fx.now += 1500;
        fx_reply_get(1, NULL, 0);
        break;
    case 's':
    case 'n':
        send_stored(script[-1] == 's');
        break;
    case 'e':
        fx_reply_error(1, KV_EDENIED, "denied");
        break;
    default:
        fail_msg("one request too many: %s", fx.trace.text);
    }
}

static void compute_at_once(struct kv_client *c, struct kv_filling *f,
                            struct kv_view key, void *ctx)
{
    (void)c;
    assert_true(key.len == 1 && memcmp(key.data, "k", 1) == 0);
    kv_fill_done(f, ctx != NULL ? kv_str(ctx) : kv_nil());
}

static void blocking_fill_behaves_like_async_fill(void **state)
{
    static const struct {
        const char *script, *value;
        uint32_t wait_ms;
        const char *lines;
    } rows[] = {
        {"v", "new", 9000, GET "ann" THERE},
        {"e", "new", 9000, GET "ann" DENIED},
        {"ts", "new", 9000, GET PUT "ann" STORED},
        {"tn", "new", 9000, GET PUT "ann: OK found=1 value=new\n"},
        {"te", "new", 9000, GET PUT "ann: OK found=1 value=new\n"},
        {"tw", NULL, 9000, GET GIVE_UP "ann: OK\n"},
        {"os", "new", 9000, GET PUT "ann" STORED},
        {"ow", NULL, 9000, GET GIVE_UP "ann" THERE},
        {"wwts", "new", 9000, GET GET GET PUT "ann" STORED},
        {"ww", "new", 3000,
         GET "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=1500\nann" TOO_LATE},
        {"w", "new", 0, "1< kv.get k fill_ms=900 early_ms=5000\nann" TOO_LATE},
        {"wwv", "new", 3001,
         GET "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=1501\n"
             "1< kv.get k fill_ms=900 early_ms=5000 wait_ms=1\nann" THERE},
        {"", "new", 0,
         "ann: INVALID \"INVALID: the key must be 1 to 480 bytes long\"\n"},
    };
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.loop = NULL;
    fx_new_client(&options);
    fx.on_block = answer;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_fill_options o = options_of(rows[i].value);
        const struct kv_result *r;

        script = rows[i].script;
        o.key.len = script[0] != '\0';
        o.compute = compute_at_once;
        o.wait_ms = rows[i].wait_ms;
        r = kv_fill_wait(fx.client, &o);
        on_filled(fx.client, r, "ann");
        kv_result_free(r);
        EXPECT(rows[i].lines);
    }
}

static void async_fill_rejects_a_blocking_client(void **state)
{
    const struct kv_fill_options o = options_of("ann");
    struct kv_options options = fx_options(NODE1);

    (void)state;
    options.loop = NULL;
    fx_new_client(&options);
    assert_int_equal(kv_fill(fx.client, &o), KV_ERR_INVALID);
}

/* ---- reentrancy ---- */

static void concurrent_calls_share_one_synchronous_computation(void **state)
{
    struct kv_fill_options o = options_of("new");

    (void)state;
    o.compute = compute_at_once;
    for (int i = 0; i < 3; i++) {
        fill_with(o);
    }
    fx_reply_get(1, NULL, TOKEN);
    send_stored(true);
    EXPECT(GET PUT "new" STORED "new" STORED "new" STORED);
    fill_with(o);
    fx_reply_get(1, "there", 0);
    EXPECT(GET "new" THERE);
}

static void on_filled_free(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    on_filled(c, r, ctx);
    fx_free_client();
}

static void client_may_be_freed_during_a_computation_or_callback(void **state)
{
    const struct kv_options options = fx_options(NODE1);
    struct kv_fill_options o = options_of("ann");
    static const char freed[] = GET "ann" THERE "bob: CLOSED ";

    (void)state;
    ann_computes();
    fx_free_client();
    EXPECT("ann" CLOSED);
    kv_fill_done(filling, kv_str("late"));
    EXPECT("");

    fx_new_client(&options);
    o.callback = on_filled_free;
    fill_with(o);
    fill("bob");
    fx_reply_get(1, "there", 0);
    (void)fx_run();
    assert_memory_equal(fx.trace.text, freed, strlen(freed));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(the_defaults_are_those_of_the_header),
        WITH_FAKE_UV(each_option_has_its_bounds),
        WITH_FAKE_UV(reports_missing_options),
        WITH_FAKE_UV(a_client_has_8192_fills_in_flight),
        WITH_FAKE_UV(renews_the_token_during_the_computation),
        WITH_FAKE_UV(caller_never_gets_a_result_requested_before_its_call),
        WITH_FAKE_UV(unstored_value_goes_only_to_the_original_callers),
        WITH_FAKE_UV(error_reaches_all_callers),
        WITH_FAKE_UV(returns_any_size_and_stores_up_to_1_mib),
        WITH_FAKE_UV(uses_the_oldest_callers_options_and_copies_keys),
        WITH_FAKE_UV(calls_for_other_keys_do_not_join),
        WITH_FAKE_UV(each_caller_waits_to_the_millisecond),
        WITH_FAKE_UV(callers_do_not_wait_for_a_refresh),
        WITH_FAKE_UV(last_computation_time_sets_the_early_refresh),
        WITH_FAKE_UV(early_refresh_time_is_accurate_for_long_computations),
        WITH_FAKE_UV(closing_ends_those_who_wait_for_a_computation),
        WITH_FAKE_UV(a_closing_client_asks_no_more),
        WITH_FAKE_UV(returns_a_value_computed_while_closing),
        WITH_FAKE_UV(a_refresh_may_free_the_client),
        WITH_FAKE_UV(failed_allocation_in_a_call_leaks_nothing),
        WITH_FAKE_UV(a_value_without_memory_gives_the_token_back),
        WITH_FAKE_UV(blocking_fill_behaves_like_async_fill),
        WITH_FAKE_UV(early_refresh_follows_the_xfetch_formula),
        WITH_FAKE_UV(async_fill_rejects_a_blocking_client),
        WITH_FAKE_UV(concurrent_calls_share_one_synchronous_computation),
        WITH_FAKE_UV(client_may_be_freed_during_a_computation_or_callback),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/fill", tests, NULL, NULL);
}
