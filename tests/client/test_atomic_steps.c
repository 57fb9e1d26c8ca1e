/* tests/client/test_atomic_steps.c - kv_atomic(), request by request and to the ms. */
#include "tests/lib/client_fixture.h"

#define REFUSED(word, why) \
    "all: " word " \"kv_atomic: " word ": " why "; nothing was written\""
#define COLLIDED       \
    REFUSED("TIMEOUT", \
            "others changed what the body had read, in each run until the deadline")
#define READS  "1< kv.get ann\n1< kv.get bob\n"
#define CHECK  "1< kv.txn if ann rev = 4; if bob rev = 0;"
#define COMMIT CHECK " put bob 100; del ann;\n"

enum {
    MIB = 1024 * 1024,
};

static char big[MIB + 1];
static const char *script; /* A letter for each answer. */
static uint32_t answer_ms; /* Each takes so long. */

static void send_txn(bool succeeded)
{
    const struct rpc_txn_result put = {.verb = RPC_TXN_PUT, .rev = 8};
    const struct rpc_at at = fx_at(1);

    rpc_reply_txn(&fx.out, fx_pop_request(1), &at, succeeded, 8, &put, 1);
    fx_send(1);
}

static void answer(void)
{
    fx.now += answer_ms;
    switch (*script++) {
    case 'v':
        fx_reply_get(1, "100", 0);
        break;
    case '-':
        fx_reply_get(1, NULL, 0);
        break;
    case 'y':
    case 'n':
        send_txn(script[-1] == 'y');
        break;
    case 'e':
        fx_reply_error(1, KV_EDENIED, "no right");
        break;
    case 'd':
        fx_disconnect(1);
        break;
    default:
        fail_msg("one request too many: %s", fx.trace.text);
    }
}

static void client_make(uint32_t deadline_ms)
{
    struct kv_options options = fx_options(NODE1);

    options.loop = NULL;
    options.deadline_ms = deadline_ms;
    options.level = KV_LEVEL_STALE; /* Not for kv_atomic(). */
    fx_new_client(&options);
    fx.on_block = answer;
    answer_ms = 0;
}

static void run(const char *answers, kv_atomic_body body, void *ctx)
{
    const struct kv_result *r;

    script = answers;
    r = kv_atomic(fx.client, body, ctx);
    assert_int_equal(r->op, KV_OP_TXN);
    if (r->error != 0) {
        assert_string_equal(kv_last_error(fx.client), r->text);
    }
    trace_result("all", r);
    kv_result_free(r);
    assert_string_equal(script, "");
}

/* Moves ann to bob, whatever fails; ctx: its verdict. */
static int body_moves(struct kv_draft *d, void *ctx)
{
    struct kv_view ann, bob;

    (void)kv_atomic_get(d, kv_str("ann"), &ann);
    (void)kv_atomic_get(d, kv_str("bob"), &bob);
    (void)kv_atomic_put(d, kv_str("bob"), ann);
    (void)kv_atomic_del(d, kv_str("ann"));
    return ctx != NULL ? *(int *)ctx : 0;
}

static void each_story_has_its_requests_and_its_result(void **state)
{
    static const struct {
        const char *script;
        int body_result;
        const char *lines;
    } rows[] = {
        {"v-y", 0, READS COMMIT "all: OK rev=8 succeeded=1 runs=1\n"},
        {"v-y", 7, READS CHECK "\nall: OK rev=8 number=7 runs=1\n"},
        {"v-nv-nv-y", 0,
         READS COMMIT "sleep 2\n" READS COMMIT "sleep 5\n" READS COMMIT
                      "all: OK rev=8 succeeded=1 runs=3\n"},
        {"e", 7,
         "1< kv.get ann\n"
         "all: DENIED \"kv.get \"ann\": DENIED: no right (" NODE1 ")\" runs=1\n"},
        {"ve", 0,
         READS "all: DENIED \"kv.get \"bob\": DENIED: no right (" NODE1 ")\" runs=1\n"},
        {"v-e", 7,
         READS CHECK "\nall: DENIED \"kv.txn \"ann\": DENIED: no right (" NODE1
                     ")\" runs=1\n"},
        /* What it has read may be why it put a nil. */
        {"--n--e", 0,
         READS "1< kv.txn if ann rev = 0; if bob rev = 0;\nsleep 2\n" READS
               "1< kv.txn if ann rev = 0; if bob rev = 0;\n" REFUSED(
                   "INVALID", "a value is nil") " runs=2\n"},
        {"v-d", 0,
         READS COMMIT "all: CLOSED unknown \"kv.txn \"ann\": CLOSED: the server closed "
                      "the connection (" NODE1 "); it may or may not have been "
                      "applied: read before you write again\" runs=1\n"},
    };

    (void)state;
    client_make(FX_DEADLINE_MS);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        int body_result = rows[i].body_result;

        run(rows[i].script, body_moves, &body_result);
        EXPECT(rows[i].lines);
    }
    run("", NULL, NULL);
    EXPECT(
        REFUSED("INVALID", "it needs a body, and a client with a private loop") "\n");
}

/* ---- time ---- */

static void each_call_has_what_is_left_of_the_deadline(void **state)
{
    (void)state;
    client_make(5000);
    fx.traces_deadlines = true;
    answer_ms = 30;
    run("v-y", body_moves, NULL);
    EXPECT(
        "1< kv.get ann deadline_ms=4900\n1< kv.get bob deadline_ms=4870\n" CHECK
        " put bob 100; del ann; deadline_ms=4840\nall: OK rev=8 succeeded=1 runs=1\n");
}

/* ctx: how long it takes. */
static int body_slow(struct kv_draft *d, void *ctx)
{
    fx.now += *(uint32_t *)ctx;
    return kv_atomic_del(d, kv_str("ann"));
}

#define DEL "1< kv.txn del ann;\n"

/* Another run begins if there is time for the pause, and for a run like the last one or
 * a tenth of the deadline. */
static void no_run_begins_that_cannot_end_in_time(void **state)
{
    static const struct {
        uint32_t deadline_ms, body_ms;
        const char *script, *lines;
    } rows[] = {
        {1000, 999, "y", DEL "all: OK rev=8 succeeded=1 runs=1\n"},
        {1000, 1000, "",
         REFUSED("TIMEOUT", "the deadline passed while the body ran") " runs=1\n"},
        {1002, 500, "n", DEL COLLIDED " runs=1\n"},
        {1003, 500, "nn", DEL "sleep 2\n" DEL COLLIDED " runs=2\n"},
        {18, 0, "nnn", DEL "sleep 2\n" DEL "sleep 5\n" DEL COLLIDED " runs=3\n"},
        {19, 0, "nnnn",
         DEL "sleep 2\n" DEL "sleep 5\n" DEL "sleep 10\n" DEL COLLIDED " runs=4\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t ms = rows[i].body_ms;

        client_make(rows[i].deadline_ms);
        run(rows[i].script, body_slow, &ms);
        EXPECT(rows[i].lines);
    }
}

/* ---- limits ---- */

/* One call of the draft, and what it returns. */
struct draft_call {
    char what; /* get, put, del */
    size_t key, value;
    int error;
    const char *script, *lines;
};

static int body_does(struct kv_draft *d, void *ctx)
{
    const struct draft_call *draft_call = ctx;
    struct kv_view key = kv_mem(big, draft_call->key), got = kv_str("before");
    int rc = draft_call->what == 'g' ? kv_atomic_get(d, key, &got)
             : draft_call->what == 'p'
                 ? kv_atomic_put(d, key, kv_mem(big, draft_call->value))
                 : kv_atomic_del(d, key);

    assert_int_equal(rc, draft_call->error);
    if (rc != 0) { /* It stays so. */
        assert_true(draft_call->what != 'g' || got.data == NULL);
        assert_int_equal(kv_atomic_get(d, kv_str("ann"), &got), rc);
        assert_null(got.data);
        assert_int_equal(kv_atomic_put(d, kv_str("ann"), kv_nil()), rc);
        assert_int_equal(kv_atomic_del(d, kv_str("ann")), rc);
    }
    return 0;
}

static void keys_and_values_have_their_sizes(void **state)
{
    static const char empty[] = REFUSED("INVALID", "a key is empty") " runs=1\n",
                      key[] = REFUSED("TOO_LARGE",
                                      "a key is longer than 480 bytes") " runs=1\n";
    struct draft_call rows[] = {
        {'g', 0, 0, KV_ERR_INVALID, "", empty},
        {'p', 0, 0, KV_ERR_INVALID, "", empty},
        {'d', 0, 0, KV_ERR_INVALID, "", empty},
        {'g', 481, 0, KV_ERR_TOO_LARGE, "", key},
        {'p', 481, 0, KV_ERR_TOO_LARGE, "", key},
        {'d', 481, 0, KV_ERR_TOO_LARGE, "", key},
        {'g', 1, 0, 0, "v", "1< kv.get x\nall: OK succeeded=1 runs=1\n"},
        {'g', 480, 0, 0, "-", "1< kv.get (480 bytes)\nall: OK succeeded=1 runs=1\n"},
        {'d', 480, 0, 0, "y",
         "1< kv.txn del (480 bytes);\nall: OK rev=8 succeeded=1 runs=1\n"},
        {'p', 1, MIB, 0, "y",
         "1< kv.txn put x (1048576 bytes);\nall: OK rev=8 succeeded=1 runs=1\n"},
        {'p', 1, MIB + 1, KV_ERR_TOO_LARGE, "",
         REFUSED("TOO_LARGE", "a value is longer than 1 MiB") " runs=1\n"},
    };

    (void)state;
    memset(big, 'x', sizeof big);
    client_make(FX_DEADLINE_MS);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        run(rows[i].script, body_does, &rows[i]);
        EXPECT(rows[i].lines);
    }
}

/* Keys and values of 64 MiB and so many bytes, each with its NUL; then it deletes. */
static int body_fills(struct kv_draft *d, void *ctx)
{
    for (int i = 0; i < 63; i++) {
        assert_int_equal(kv_atomic_put(d, kv_str("k"), kv_mem(big, MIB - 1)), 0);
    }
    (void)kv_atomic_put(d, kv_str("k"), kv_mem(big, MIB - 3 + *(size_t *)ctx));
    return kv_atomic_del(d, kv_str("k"));
}

static void each_run_has_64_mib(void **state)
{
    size_t more = 0;

    (void)state;
    client_make(FX_DEADLINE_MS);
    run("ny", body_fills, &more);
    EXPECT("1< kv.txn del k;\nsleep 2\n1< kv.txn del k;\n"
           "all: OK rev=8 succeeded=1 runs=2\n");
    more = 1;
    run("", body_fills, &more);
    EXPECT(REFUSED("TOO_LARGE", "the body gets and puts more than 64 MiB") " runs=1\n");
}

/* ctx: "reads" or "writes". */
static int body_counts(struct kv_draft *d, void *ctx)
{
    struct kv_view value;

    fx.traces_nothing = true;
    for (int i = 0; i <= 128; i++) {
        struct kv_view key = kv_mem(&i, sizeof i);

        assert_int_equal(*(const char *)ctx == 'r' ? kv_atomic_get(d, key, &value)
                                                   : kv_atomic_del(d, key),
                         i < 128 ? 0 : KV_ERR_TOO_LARGE);
    }
    return 0;
}

static void a_run_has_128_keys_of_each_kind(void **state)
{
    char answers[130] = "";

    (void)state;
    client_make(FX_DEADLINE_MS);
    memset(answers, '-', 128);
    answers[128] = 'y';
    run(answers, body_counts, "reads");
    assert_string_equal(kv_last_error(fx.client),
                        "kv_atomic: TOO_LARGE: the body reads more than 128 keys; "
                        "nothing was written");
    run("", body_counts, "writes");
    assert_string_equal(kv_last_error(fx.client),
                        "kv_atomic: TOO_LARGE: the body writes more than 128 keys; "
                        "nothing was written");
}

static int body_lacks_memory(struct kv_draft *d, void *ctx)
{
    (void)ctx;
    fx.fail_alloc_in = 1;
    assert_int_equal(kv_atomic_put(d, kv_str("k"), kv_str("v")), KV_ERR_NO_MEMORY);
    return 0;
}

static void a_lack_of_memory_is_named(void **state)
{
    const struct kv_result *r;

    (void)state;
    if (!FX_HAS_FAULTS) {
        return;
    }
    client_make(FX_DEADLINE_MS);
    run("", body_lacks_memory, NULL);
    EXPECT(REFUSED("NO_MEMORY", "out of memory") " runs=1\n");
    fx.fail_alloc_in = 1;
    r = kv_atomic(fx.client, body_moves, NULL);
    trace_result("all", r);
    kv_result_free(r);
    EXPECT(REFUSED("NO_MEMORY", "out of memory") "\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(each_story_has_its_requests_and_its_result),
        WITH_FAKE_UV(each_call_has_what_is_left_of_the_deadline),
        WITH_FAKE_UV(no_run_begins_that_cannot_end_in_time),
        WITH_FAKE_UV(keys_and_values_have_their_sizes),
        WITH_FAKE_UV(each_run_has_64_mib),
        WITH_FAKE_UV(a_run_has_128_keys_of_each_kind),
        WITH_FAKE_UV(a_lack_of_memory_is_named),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/atomic_steps", tests, NULL, NULL);
}
