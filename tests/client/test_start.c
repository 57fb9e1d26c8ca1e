/* tests/client/test_start.c - what kv_start() and kv_wait() refuse, and waiting. */
#include "rpc/limits.h"
#include "tests/lib/fake_server_fixture.h"

static char big[1024 * 1024 + 1];

/* ---- refusing ---- */

/* What kv_start() says to a request: 0, or its error, of which the text must say why.
 * The loop does not run meanwhile, so that nothing comes of it. */
static void expect_start(struct rig *rig, struct kv_request q, int error,
                         const char *why)
{
    static struct probe ended; /* Of those that are begun. */
    int rc = kv_start(rig->client, q, probe_on_done, &ended);

    if (rc != error) {
        fail_msg("op %d: %d instead of %d (%s)", (int)q.op, rc, error, why);
    }
    if (error != 0) {
        char want[128];

        (void)snprintf(want, sizeof want, "%s: %s", kv_errname(error), why);
        assert_memory_equal(kv_last_error(rig->client), want, strlen(want));
    }
}

/* A field of a request: its address. */
static void *field(struct kv_request *q, size_t at)
{
    return (uint8_t *)q + at;
}

static void numbers_have_a_greatest_value(void **state)
{
#define NUMBER(name) offsetof(struct kv_request, name)
    const struct kv_view k = kv_str("k");
    struct kv_request quorum = kv_get(k), named = kv_del(k);

    quorum.level = KV_LEVEL_QUORUM;
    named.idem = k;
    const struct {
        struct kv_request base;
        size_t at;
        uint32_t least, most; /* 0 is always allowed. */
        const char *why;
    } rows[] = {
        {kv_get(k), NUMBER(deadline_ms), 1, KV_OPTION_MS_MAX,
         "deadline_ms or max_age_ms exceeds"},
        {kv_get(k), NUMBER(max_age_ms), 1, KV_OPTION_MS_MAX,
         "deadline_ms or max_age_ms exceeds"},
        {kv_range(k, k), NUMBER(limit), 1, 10000, "the limit is greater"},
        {kv_del(k), NUMBER(w), 1, 16, "w and r must not exceed 16"},
        {quorum, NUMBER(r), 1, 16, "w and r must not exceed 16"},
        {kv_set_w(0, 0), NUMBER(group), 1, 1023,
         "w and r must not exceed 16, and group"},
        {named, NUMBER(idem_ttl_ms), 1, 24 * 3600 * 1000, "idem must not exceed 255"},
        {kv_lock(k, k), NUMBER(permits), 1, 512, "a lock allows an owner of up to 128"},
        {kv_lock(k, k), NUMBER(ttl_ms), 100, KV_OPTION_MS_MAX,
         "a lease must be between 100 ms"},
        {kv_lock(k, k), NUMBER(wait_ms), 1, KV_OPTION_MS_MAX,
         "a lease must be between 100 ms"},
        {kv_put(k, k), NUMBER(ttl_ms), 1, KV_TTL_MS_MAX, "ttl_ms applies only to put"},
        {kv_getset(k, k), NUMBER(ttl_ms), 1, KV_TTL_MS_MAX,
         "ttl_ms applies only to put"},
        {kv_del(k), NUMBER(ttl_ms), 1, 0, "ttl_ms applies only to put"},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request q = rows[i].base;
        uint32_t *number = field(&q, rows[i].at);

        expect_start(rig, q, 0, "");
        *number = rows[i].most + 1;
        expect_start(rig, q, KV_ERR_INVALID, rows[i].why);
        if (rows[i].least > 1) {
            *number = rows[i].least - 1;
            expect_start(rig, q, KV_ERR_INVALID, rows[i].why);
        }
        if (rows[i].most > 0) {
            *number = rows[i].most;
            expect_start(rig, q, 0, "");
            *number = rows[i].least;
            expect_start(rig, q, 0, "");
        }
    }
}

static void bytes_have_a_greatest_length(void **state)
{
    const struct kv_view k = kv_str("k");
    struct kv_request fenced = kv_get(k);

    fenced.fence_token = 1;
    const struct {
        struct kv_request base;
        size_t at, most;
        int error;
        const char *why;
    } rows[] = {
        {kv_get(k), NUMBER(key), 480, KV_ERR_TOO_LARGE, "the key is longer"},
        {kv_range(k, k), NUMBER(key), 481, KV_ERR_TOO_LARGE, "the key is longer"},
        {kv_range(k, k), NUMBER(value), 481, KV_ERR_TOO_LARGE, "the key is long"},
        {kv_put(k, k), NUMBER(value), 1024 * 1024, KV_ERR_TOO_LARGE, "the value"},
        {kv_cas(k, k, kv_nil()), NUMBER(expected), 1024 * 1024, KV_ERR_TOO_LARGE,
         "the value"},
        {kv_del(k), NUMBER(idem), 255, KV_ERR_INVALID, "idem must not exceed 255"},
        {kv_lock(k, k), NUMBER(key), 256, KV_ERR_TOO_LARGE, "the lock name"},
        {kv_lock_info(k), NUMBER(key), 256, KV_ERR_TOO_LARGE, "the lock name"},
        {kv_lock(k, k), NUMBER(owner), 128, KV_ERR_INVALID, "a lock allows an owner"},
        {kv_lock_release(k, 0), NUMBER(owner), 128, KV_ERR_INVALID,
         "a lock allows an owner"},
        {kv_lock(k, k), NUMBER(value), 512, KV_ERR_INVALID, "a lock allows an owner"},
        {fenced, NUMBER(fence_lock), 256, KV_ERR_INVALID, "a fence needs a lock name"},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request q = rows[i].base;
        struct kv_view *bytes = field(&q, rows[i].at);

        *bytes = kv_mem(big, rows[i].most);
        expect_start(rig, q, 0, "");
        *bytes = kv_mem(big, rows[i].most + 1);
        expect_start(rig, q, rows[i].error, rows[i].why);
    }
    expect_start(rig,
                 kv_cas(k, kv_mem(big, 1024 * 1024), kv_mem(big, 512 * 1024 - 4096)), 0,
                 "");
    expect_start(
        rig, kv_cas(k, kv_mem(big, 1024 * 1024), kv_mem(big, 512 * 1024 - 4095)),
        KV_ERR_TOO_LARGE, "the value is longer than 1 MiB, or the two values of a cas");
}

/* What an operation needs, and what it does not take. */
static void each_operation_needs_what_it_has_to_know(void **state)
{
    enum {
        NEEDS_KEY = 1,
        NEEDS_VALUE = 2,
        HAS_IDEM = 4,
        NEEDS_BOUNDS = 8,
    };
    const struct kv_view k = kv_str("k");
    const struct {
        struct kv_request q;
        int diag;
    } rows[] = {
        {kv_get(k), NEEDS_KEY},
        {kv_put(k, k), NEEDS_KEY | NEEDS_VALUE | HAS_IDEM},
        {kv_getset(k, k), NEEDS_KEY | NEEDS_VALUE | HAS_IDEM},
        {kv_del(k), NEEDS_KEY | HAS_IDEM},
        {kv_cas(k, k, k), NEEDS_KEY | HAS_IDEM},
        {kv_incr(k, 1), NEEDS_KEY | HAS_IDEM},
        {kv_range(k, k), 0},
        {kv_count(k, k), 0},
        {kv_delrange(k, k), HAS_IDEM | NEEDS_BOUNDS},
        {kv_lock(k, k), NEEDS_KEY},
        {kv_lock_keepalive(k, 1), NEEDS_KEY},
        {kv_lock_release(k, 1), NEEDS_KEY},
        {kv_lock_info(k), NEEDS_KEY},
        {kv_set_w(1, 1), 0},
        {kv_status(), 0},
        {kv_map(), 0},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request q = rows[i].q;

        expect_start(rig, q, 0, "");
        q.idem = k;
        expect_start(rig, q, (rows[i].diag & HAS_IDEM) != 0 ? 0 : KV_ERR_INVALID,
                     "idem applies only to writes of keys");
        q.idem = kv_str("");
        expect_start(rig, q, KV_ERR_INVALID, "idem is empty");
        q = rows[i].q;
        q.key = kv_str("");
        expect_start(rig, q, (rows[i].diag & NEEDS_KEY) != 0 ? KV_ERR_INVALID : 0,
                     "the key is empty");
        q = rows[i].q;
        q.value = kv_nil();
        if ((rows[i].diag & NEEDS_BOUNDS) != 0) {
            expect_start(rig, q, KV_ERR_INVALID, "a bound of kv_delrange() is nil");
            expect_start(rig, kv_delrange(kv_nil(), k), KV_ERR_INVALID, "a bound");
            continue;
        }
        expect_start(rig, q, (rows[i].diag & NEEDS_VALUE) != 0 ? KV_ERR_INVALID : 0,
                     "the value is nil");
    }
}

static void refuses_what_does_not_fit_together(void **state)
{
    const struct kv_view k = kv_str("k"), no_bytes = {NULL, 5};
    struct kv_request rows[16];
    static const char *const whys[] = {
        "the request has an unknown operation",
        "the request has an unknown operation",
        "unknown consistency level",
        "r requires the consistency level quorum",
        "a view has a length but its data is NULL",
        "a view has a length but its data is NULL",
        "a view has a length but its data is NULL",
        "a view has a length but its data is NULL",
        "idem must not exceed 255",
        "a lock needs an owner",
        "a keepalive needs the lock's token",
        "a release needs the token or the owner",
        "a fence needs a lock name",
        "a fence needs a lock name",
        "a fence needs a lock name",
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rows[i] = kv_get(k);
    }
    rows[0].op = (enum kv_op)0;
    rows[1].op = (enum kv_op)1000;
    rows[2].level = (enum kv_level)(KV_LEVEL_STALE + 1);
    rows[3].r = 1;
    rows[4] = kv_get(no_bytes);
    rows[5] = kv_cas(k, k, no_bytes);
    rows[6] = kv_cas(k, no_bytes, k);
    rows[7] = kv_del(k);
    rows[7].idem = no_bytes;
    rows[8] = kv_del(k);
    rows[8].idem_ttl_ms = 1;
    rows[9] = kv_lock(k, kv_str(""));
    rows[10] = kv_lock_keepalive(k, 0);
    rows[11] = kv_lock_release(k, 0);
    rows[12].fence_lock = k;
    rows[13].fence_token = 1;
    rows[14].fence_lock = k;
    rows[14].fence_token = 5;
    rows[14].fence_oldest = 6;
    for (size_t i = 0; i < KV_ARRAY_COUNT(whys); i++) {
        expect_start(rig, rows[i], KV_ERR_INVALID, whys[i]);
    }
    rows[14].fence_oldest = 5;
    expect_start(rig, rows[14], 0, "");
    assert_int_equal(kv_start(rig->client, get_request(), NULL, NULL), KV_ERR_INVALID);
    assert_string_equal(kv_last_error(rig->client), "INVALID: the callback is NULL");
    assert_int_equal(kv_calls_count(rig->client), 1);
}

/* As large as they may be; the server reads them by its own limits. */
static void the_largest_requests_reach_the_server(void **state)
{
    const struct kv_view key = kv_mem(big, 480), bound = kv_mem(big, 481);
    const struct kv_view value = kv_mem(big, sizeof big - 1);
    const struct kv_view rest = kv_mem(big, 512 * 1024 - 4096);
    struct rig *rig = *state;
    const struct kv_request requests[] = {
        kv_put(key, value),       kv_get(key),
        kv_cas(key, value, rest), kv_cas(key, rest, value),
        kv_range(bound, bound),   kv_delrange(bound, bound),
        kv_count(bound, bound),   kv_del(key),
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(requests); i++) {
        assert_int_equal(rig_call(rig, requests[i]).error, 0);
    }
}

static void waiting_and_starting_need_their_kind_of_loop(void **state)
{
    struct rig *rig = *state;
    struct kv_client *own = NULL;
    const struct kv_result *r = kv_wait(rig->client, get_request());
    struct probe p = {0};

    assert_int_equal(r->error, KV_ERR_INVALID);
    assert_non_null(strstr(r->text, "private loop"));
    kv_result_free(r);
    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &own), 0);
    assert_int_equal(kv_start(own, get_request(), probe_on_done, &p), KV_ERR_INVALID);
    kv_free(own);
}

/* ---- waiting ---- */

static void waits_for_results_and_errors(void **state)
{
    struct rig *rig = *state;
    struct kv_client *c = NULL;
    const struct kv_result *r;

    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    r = kv_wait(c, put_request());
    assert_int_equal(r->error, 0);
    assert_int_equal(r->outcome, KV_DONE);
    kv_result_free(r);
    r = kv_wait(c, kv_get(kv_str("")));
    assert_int_equal(r->error, KV_ERR_INVALID);
    assert_int_equal(r->outcome, KV_NOT_DONE);
    kv_result_free(r);
    fake_server_script(rig->server,
                       (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_DROP});
    r = kv_wait(c, put_request());
    assert_int_equal(r->outcome, KV_DONE); /* Sent again: sessions are on. */
    assert_int_equal(r->sendings, 2);
    kv_result_free(r);
    kv_free(c);
}

static void raise_sigpipe(void *ctx, enum kv_log_level level, const char *line)
{
    (void)ctx;
    (void)level;
    (void)line;
    (void)raise(SIGPIPE);
}

static void sigpipe_while_waiting_does_not_end_the_program(void **state)
{
    static const struct sigaction fatal = {.sa_handler = SIG_DFL};
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_client *c = NULL;
    sigset_t mask;

    (void)sigaction(SIGPIPE, &fatal, NULL);
    options.loop = NULL;
    options.log = raise_sigpipe;
    assert_int_equal(kv_new(&options, &c), 0);
    kv_result_free(kv_wait(c, put_request()));
    kv_free(c);
    /* And nothing of it is left behind. */
    assert_int_equal(pthread_sigmask(SIG_BLOCK, NULL, &mask), 0);
    assert_int_equal(sigismember(&mask, SIGPIPE), 0);
    assert_int_equal(sigpending(&mask), 0);
    assert_int_equal(sigismember(&mask, SIGPIPE), 0);
}

static bool is_pending(int signal)
{
    sigset_t set;

    assert_int_equal(sigpending(&set), 0);
    return sigismember(&set, signal) == 1;
}

/* A program that blocks it finds it as it was. */
static void sigpipe_of_the_program_is_left_alone(void **state)
{
    static const struct sigaction fatal = {.sa_handler = SIG_DFL};
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);
    struct kv_client *c = NULL;
    sigset_t mine, old;
    int number;

    (void)sigemptyset(&mine);
    (void)sigaddset(&mine, SIGPIPE);
    (void)sigaction(SIGPIPE, &fatal, NULL); /* What is ignored cannot be pending. */
    assert_int_equal(pthread_sigmask(SIG_BLOCK, &mine, &old), 0);
    options.loop = NULL;
    options.log = raise_sigpipe;
    assert_int_equal(kv_new(&options, &c), 0);
    kv_result_free(kv_wait(c, put_request()));
    assert_false(is_pending(SIGPIPE)); /* It was not before. */
    (void)pthread_kill(pthread_self(), SIGPIPE);
    kv_result_free(kv_wait(c, put_request()));
    assert_true(is_pending(SIGPIPE));
    assert_int_equal(sigwait(&mine, &number), 0);
    assert_int_equal(pthread_sigmask(SIG_SETMASK, &old, &mine), 0);
    assert_int_equal(sigismember(&mine, SIGPIPE), 1); /* Still blocked. */
    kv_free(c);
}

/* Between two kv_wait() the sockets are not looked at: a request must not go into one
 * that the server closed meanwhile, and SIGPIPE must not end the program. */
static void a_connection_that_ended_between_calls_costs_nothing(void **state)
{
    static const struct sigaction fatal = {.sa_handler = SIG_DFL};
    struct rig *rig = *state;
    struct kv_client *c = NULL;
    const struct kv_result *r;

    (void)sigaction(SIGPIPE, &fatal, NULL);
    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    for (int i = 0; i < 5; i++) {
        r = kv_wait(c, put_request());
        assert_int_equal(r->error, 0);
        assert_int_equal(r->sendings, 1);
        kv_result_free(r);
        fake_server_drop_all(rig->server);
        uv_sleep(5);
    }
    kv_free(c);
}

static void a_result_outlives_its_client(void **state)
{
    struct rig *rig = *state;
    struct kv_client *c = NULL;
    const struct kv_result *r;

    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    kv_result_free(kv_wait(c, put_request()));
    r = kv_wait(c, get_request());
    kv_free(c);
    assert_int_equal(r->value.len, 1);
    assert_memory_equal(r->value.data, "v", 1);
    assert_string_equal(r->endpoint, fake_server_endpoint(rig->server));
    kv_result_free(r);
    kv_result_free(NULL);
}

static void on_closed(void *ctx)
{
    (*(int *)ctx)++;
}

static void close_with_a_private_loop_is_done_when_it_returns(void **state)
{
    struct rig *rig = *state;
    struct kv_client *c = NULL;
    int closed = 0;

    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    kv_result_free(kv_wait(c, put_request()));
    kv_close(c, on_closed, &closed);
    assert_int_equal(closed, 1);
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(numbers_have_a_greatest_value),
        WITH_RIG(bytes_have_a_greatest_length),
        WITH_RIG(each_operation_needs_what_it_has_to_know),
        WITH_RIG(refuses_what_does_not_fit_together),
        WITH_RIG(the_largest_requests_reach_the_server),
        WITH_RIG(waiting_and_starting_need_their_kind_of_loop),
        WITH_RIG(waits_for_results_and_errors),
        WITH_RIG(sigpipe_while_waiting_does_not_end_the_program),
        WITH_RIG(sigpipe_of_the_program_is_left_alone),
        WITH_RIG(a_connection_that_ended_between_calls_costs_nothing),
        WITH_RIG(a_result_outlives_its_client),
        WITH_RIG(close_with_a_private_loop_is_done_when_it_returns),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/start", tests, NULL, NULL);
}
