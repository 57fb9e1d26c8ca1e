/* tests/client/test_atomic.c - kv_atomic(): what it commits, and when it runs again.
 *
 * Gets go to an honest store; what comes of each commit is scripted. */
#include "tests/lib/fake_server_fixture.h"

#include "common/util/buf.h"

enum {
    GIVES_UP = 7,
};

static char big[1024 * 1024 + 1];
static struct fake_server *server;
static struct kv_client *client;
static const struct kv_result *result;

static void client_make(uint32_t deadline_ms, enum kv_sessions sessions)
{
    struct kv_options options;

    kv_options_init(&options);
    options.endpoints = fake_server_endpoint(server);
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = deadline_ms;
    options.sessions = sessions;
    options.level = KV_LEVEL_STALE; /* Not for kv_atomic(). */
    kv_free(client);
    assert_int_equal(kv_new(&options, &client), 0);
}

static int setup(void **state)
{
    (void)state;
    server = fake_server_start(1, 0);
    fake_server_put(server, "ann", "100");
    client_make(PROBE_WAIT_MS, KV_SESSIONS_ON);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    kv_result_free(result);
    result = NULL;
    kv_free(client);
    client = NULL;
    fake_server_stop(server);
    return 0;
}

static void say_true(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_txn(b, q->msgid, &(struct rpc_at){.group = 1}, true, 9, NULL, 0);
}

static void say_false(struct buf *b, const struct rpc_request *q)
{
    rpc_reply_txn(b, q->msgid, &(struct rpc_at){.group = 1}, false, 9, NULL, 0);
}

static void commits(void (*says)(struct buf *b, const struct rpc_request *q),
                    uint32_t times)
{
    fake_server_script(server, (struct fake_step){.method = RPC_KV_TXN,
                                                  .action = FAKE_SAYS,
                                                  .says = says,
                                                  .times = times});
}

static void expect(kv_atomic_body body, void *ctx, int error, uint32_t runs)
{
    kv_result_free(result);
    result = kv_atomic(client, body, ctx);
    assert_int_equal(result->error, error);
    assert_int_equal(result->runs, runs);
    assert_int_equal(result->outcome == KV_DONE, error == 0);
    assert_int_equal(result->op, KV_OP_TXN);
}

static void expect_get(struct kv_draft *d, const char *key, const char *want)
{
    struct kv_view value;

    assert_int_equal(kv_atomic_get(d, kv_str(key), &value), 0);
    if (want == NULL) {
        assert_null(value.data);
    } else {
        assert_string_equal(value.data, want);
        assert_int_equal(value.len, strlen(want));
    }
}

/* The last transaction: ann has `rev`, bob is missing, and then these. */
static void expect_txn(uint64_t rev, const struct rpc_txn_op *then, uint32_t count)
{
    const struct rpc_txn_compare compares[] = {
        {.what = RPC_TXN_REV, .key = kv_bytes_str("ann"), .rev = rev},
        {.what = RPC_TXN_REV, .key = kv_bytes_str("bob")}};
    struct buf heard, want;
    bool is_there = false;

    buf_init(&heard, KV_REQUEST_BYTES_MAX);
    buf_init(&want, KV_REQUEST_BYTES_MAX);
    fake_server_heard(server, RPC_KV_TXN, &heard);
    rpc_txn_encode(&want, &(struct rpc_txn){compares, {then, NULL}, 2, {count, 0}});
    for (size_t i = 0; i + want.len <= heard.len; i++) {
        is_there = is_there || memcmp(heard.data + i, want.data, want.len) == 0;
    }
    buf_close(&heard);
    buf_close(&want);
    assert_true(is_there);
}

static uint64_t rev_of_ann(void)
{
    const struct kv_result *r = kv_wait(client, kv_get(kv_str("ann")));
    uint64_t rev = r->rev;

    kv_result_free(r);
    assert_true(rev > 0);
    return rev;
}

static int body_writes(struct kv_draft *d, void *ctx)
{
    char value[] = "1";

    (void)ctx;
    expect_get(d, "ann", "100");
    expect_get(d, "bob", NULL);
    expect_get(d, "ann", "100");
    expect_get(d, "bob", NULL);
    assert_int_equal(kv_atomic_put(d, kv_str("bob"), kv_str("first")), 0);
    assert_int_equal(kv_atomic_del(d, kv_str("ann")), 0);
    assert_int_equal(kv_atomic_put(d, kv_str("bob"), kv_str(value)), 0);
    assert_int_equal(kv_atomic_put(d, kv_str("b"), kv_str("")), 0);
    value[0] = '2';
    expect_get(d, "ann", NULL);
    expect_get(d, "bob", "1");
    expect_get(d, "b", "");
    return 0;
}

/* Copies ann to bob. The first run finds her written behind its back. */
static int body_copies(struct kv_draft *d, void *ctx)
{
    struct kv_view ann, bob;

    if (kv_atomic_get(d, kv_str("ann"), &ann) == 0 && strcmp(ann.data, "100") == 0) {
        fake_server_put(server, "ann", "70");
        (void)kv_atomic_put(d, kv_str("only in the first run"), ann);
    }
    (void)kv_atomic_get(d, kv_str("bob"), &bob);
    assert_null(bob.data);
    (void)kv_atomic_put(d, kv_str("bob"), ann);
    return ctx != NULL ? *(int *)ctx : 0;
}

static void a_body_sees_its_writes_and_the_last_ones_are_committed(void **state)
{
    const struct rpc_txn_op then[] = {
        {.verb = RPC_TXN_PUT, .key = kv_bytes_str("bob"), .value = kv_bytes_str("1")},
        {.verb = RPC_TXN_DEL, .key = kv_bytes_str("ann")},
        {.verb = RPC_TXN_PUT, .key = kv_bytes_str("b"), .value = kv_bytes_str("")}};
    struct rpc_options seen;

    (void)state;
    commits(say_true, 1);
    expect(body_writes, NULL, 0, 1);
    assert_true(result->succeeded && result->rev == 9 && result->ats_count == 1);
    assert_int_equal(fake_server_requests(server, RPC_KV_GET), 2);
    assert_true(fake_server_options(server, RPC_KV_GET, &seen));
    assert_int_equal(seen.level, RPC_LINEARIZABLE);
    expect_txn(rev_of_ann(), then, 3);
}

static void it_runs_anew_when_what_it_read_has_changed(void **state)
{
    const struct rpc_txn_op then = {
        .verb = RPC_TXN_PUT, .key = kv_bytes_str("bob"), .value = kv_bytes_str("70")};

    (void)state;
    commits(say_false, 2);
    commits(say_true, 1);
    expect(body_copies, NULL, 0, 3);
    assert_true(result->succeeded);
    expect_txn(rev_of_ann(), &then, 1);
}

static void giving_up_counts_only_if_what_it_read_holds(void **state)
{
    int verdict = GIVES_UP;

    (void)state;
    commits(say_false, 1);
    commits(say_true, 1);
    expect(body_copies, &verdict, 0, 2);
    assert_false(result->succeeded);
    assert_int_equal(result->number, GIVES_UP);
    expect_txn(rev_of_ann(), NULL, 0);
}

/* So many keys, read or written. */
struct many {
    int reads, writes;
    size_t value_bytes;
};

static int body_many(struct kv_draft *d, void *ctx)
{
    const struct many *m = ctx;
    struct kv_view value;

    for (int i = 0; i < m->reads; i++) {
        (void)kv_atomic_get(d, kv_mem(&i, sizeof i), &value);
    }
    for (int i = 0; i < m->writes; i++) {
        (void)kv_atomic_put(d, kv_mem(&i, sizeof i), kv_mem(big, m->value_bytes));
    }
    return 0;
}

static void one_read_needs_no_check_and_two_do(void **state)
{
    (void)state;
    commits(say_true, FAKE_FOREVER);
    for (int reads = 0; reads <= 2; reads++) {
        expect(body_many, &(struct many){reads, 0, 0}, 0, 1);
        assert_true(result->succeeded);
        assert_int_equal(fake_server_requests(server, RPC_KV_TXN), reads == 2);
    }
}

static void a_lost_commit_is_sent_again_under_its_number(void **state)
{
    struct rpc_options first, second;

    (void)state;
    fake_server_script(server,
                       (struct fake_step){.method = RPC_KV_TXN, .action = FAKE_DROP});
    commits(say_true, 1);
    expect(body_copies, NULL, 0, 1);
    assert_true(fake_server_options_at(server, RPC_KV_TXN, 0, &first));
    assert_true(fake_server_options_at(server, RPC_KV_TXN, 1, &second));
    assert_true(first.seq != 0 && first.seq == second.seq);
}

static void after_an_unknown_commit_it_does_not_run_again(void **state)
{
    (void)state;
    client_make(PROBE_WAIT_MS, KV_SESSIONS_OFF);
    fake_server_script(server,
                       (struct fake_step){.method = RPC_KV_TXN, .action = FAKE_DROP});
    result = kv_atomic(client, body_copies, NULL);
    assert_true(result->outcome == KV_UNKNOWN && result->runs == 1);
    assert_false(result->succeeded);
    assert_int_equal(fake_server_requests(server, RPC_KV_TXN), 1);
}

static int body_sleeps(struct kv_draft *d, void *ctx)
{
    (void)ctx;
    uv_sleep(30);
    return kv_atomic_del(d, kv_str("ann"));
}

/* On a slow machine any of its calls may meet the deadline. It only reads, so that none
 * is unknown. */
static void the_deadline_is_for_all_runs(void **state)
{
    (void)state;
    client_make(20, KV_SESSIONS_ON);
    expect(body_sleeps, NULL, KV_ERR_TIMEOUT, 1);
    assert_int_equal(fake_server_requests(server, RPC_KV_TXN), 0);
    client_make(300, KV_SESSIONS_ON);
    commits(say_false, FAKE_FOREVER);
    kv_result_free(result);
    result = kv_atomic(client, body_many, &(struct many){2, 0, 0});
    assert_true(result->error == KV_ERR_TIMEOUT && result->outcome == KV_NOT_DONE);
    assert_in_range(result->runs, 1, 60); /* It pauses. */
}

static void an_error_that_the_body_ignores_commits_nothing(void **state)
{
    (void)state;
    fake_server_script(server, (struct fake_step){.method = RPC_KV_GET,
                                                  .action = FAKE_ERROR,
                                                  .code = KV_EDENIED,
                                                  .text = "no right"});
    expect(body_many, &(struct many){3, 1, 0}, KV_ERR_DENIED, 1);
    assert_non_null(strstr(result->text, "no right"));
    assert_int_equal(fake_server_requests(server, RPC_KV_GET), 1);
    assert_int_equal(fake_server_requests(server, RPC_KV_TXN), 0);
}

static int body_puts(struct kv_draft *d, void *ctx)
{
    const struct kv_view *pair = ctx;

    for (int i = 0; i < 64; i++) {
        (void)kv_atomic_put(d, pair[0], pair[1]);
    }
    return 0;
}

static void a_run_has_limits(void **state)
{
    const struct kv_view k = kv_str("k"), most = kv_mem(big, sizeof big - 1);
    struct {
        struct kv_view pair[2];
        int error;
        const char *why;
    } rows[] = {
        {{kv_nil(), k}, KV_ERR_INVALID, "a key is empty"},
        {{kv_str(""), k}, KV_ERR_INVALID, "a key is empty"},
        {{k, kv_nil()}, KV_ERR_INVALID, "a value is nil"},
        {{kv_mem(big, 481), k}, KV_ERR_TOO_LARGE, "480 bytes"},
        {{k, kv_mem(big, sizeof big)}, KV_ERR_TOO_LARGE, "than 1 MiB"},
        {{k, most}, KV_ERR_TOO_LARGE, "64 MiB; nothing was written"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        expect(body_puts, rows[i].pair, rows[i].error, 1);
        assert_non_null(strstr(result->text, rows[i].why));
        assert_string_equal(kv_last_error(client), result->text);
    }
    expect(NULL, NULL, KV_ERR_INVALID, 0);
    expect(body_many, &(struct many){0, 129, 0}, KV_ERR_TOO_LARGE, 1);
    expect(body_many, &(struct many){0, 2, most.len}, KV_ERR_TOO_LARGE, 1);
    assert_int_equal(fake_server_requests(server, RPC_KV_TXN), 0);
    /* Keys that do not fit together may have led it there. */
    commits(say_false, 1);
    commits(say_true, 2);
    expect(body_many, &(struct many){129, 0, 0}, KV_ERR_TOO_LARGE, 2);
    expect(body_many, &(struct many){128, 128, 1}, 0, 1);
}

static void a_client_on_a_loop_is_refused(void **state)
{
    struct rig *rig = *state;
    const struct kv_result *r = kv_atomic(rig->client, body_copies, NULL);

    assert_true(r->error == KV_ERR_INVALID && r->runs == 0);
    kv_result_free(r);
}

#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(a_body_sees_its_writes_and_the_last_ones_are_committed),
        TEST(it_runs_anew_when_what_it_read_has_changed),
        TEST(giving_up_counts_only_if_what_it_read_holds),
        TEST(one_read_needs_no_check_and_two_do),
        TEST(a_lost_commit_is_sent_again_under_its_number),
        TEST(after_an_unknown_commit_it_does_not_run_again),
        TEST(the_deadline_is_for_all_runs),
        TEST(an_error_that_the_body_ignores_commits_nothing),
        TEST(a_run_has_limits),
        cmocka_unit_test_setup_teardown(a_client_on_a_loop_is_refused, rig_setup,
                                        rig_teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/atomic", tests, NULL, NULL);
}
