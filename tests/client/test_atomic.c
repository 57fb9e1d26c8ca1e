/* tests/client/test_atomic.c - kv_atomic(): requests, reruns, deadlines and limits. */
#include "tests/lib/client_fixture.h"

#define REFUSED(word, why) \
    "all: " word " \"kv_atomic: " word ": " why "; nothing was written\""
#define COLLIDED \
    REFUSED("TIMEOUT", "every run conflicted with another write until the deadline")
#define READS  "1< kv.get ann\n1< kv.get bob\n"
#define CHECK  "1< kv.txn if ann rev = 4; if bob rev = 0;"
#define COMMIT CHECK " put bob 100; del ann;\n"

enum {
    MIB = 1024 * 1024,
};

static char big[MIB + 1];
static const char *script;   /* One letter per reply; see answer(). */
static uint32_t answer_ms;   /* The delay of each reply. */
static uint64_t dropped_seq; /* Of the last request that got no answer. */

static void send_txn(bool succeeded)
{
    const struct rpc_txn_result put = {.verb = RPC_TXN_PUT, .rev = 8};
    const struct rpc_at at = fx_at(1);

    rpc_reply_txn(&fx.out, fx_pop_request(1), &at, succeeded, 8, &put, 1);
    fx_send(1);
}

static void send_fetched(void)
{
    const struct rpc_txn_result gets[] = {
        {.verb = RPC_TXN_GET, .found = true, .value = kv_bytes_str("100"), .rev = 4},
        {.verb = RPC_TXN_GET}};
    const struct rpc_at at = fx_at(1);

    rpc_reply_txn(&fx.out, fx_pop_request(1), &at, true, 4, gets, 2);
    fx_send(1);
}

static void answer(void)
{
    fx.now += answer_ms;
    switch (*script++) {
    case 'v':
        fx_reply_get(1, "100", 0);
        break;
    case 'w':
        rpc_reply_get(&fx.out, fx_pop_request(1), &(struct rpc_at){.group = 1},
                      &(struct rpc_item){.value = kv_bytes_str("70"), .rev = 5});
        fx_send(1);
        break;
    case '-':
        fx_reply_get(1, NULL, 0);
        break;
    case 'f':
        send_fetched();
        break;
    case 'l':
        fx_reply_error(1, KV_ETOOLARGE, "too large");
        break;
    case 'y':
    case 'n':
        send_txn(script[-1] == 'y');
        break;
    case 'e':
        fx_reply_error(1, KV_EDENIED, "denied");
        break;
    case 'd':
        dropped_seq = fx.nodes[1].last_seq;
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
    options.level = KV_LEVEL_STALE; /* kv_atomic() must ignore this. */
    fx_new_client(&options);
    fx.on_block = answer;
    answer_ms = 0;
}

/* Returns the scalar fields of the result. */
static struct kv_result run(const char *answers, kv_atomic_body body, void *ctx)
{
    const struct kv_result *r;
    struct kv_result copy;

    script = answers;
    r = kv_atomic(fx.client, body, ctx);
    assert_int_equal(r->op, KV_OP_TXN);
    if (r->error != 0) {
        assert_string_equal(kv_last_error(fx.client), r->text);
    }
    trace_result("all", r);
    copy = *r;
    kv_result_free(r);
    assert_string_equal(script, "");
    return copy;
}

/* Moves ann to bob, ignoring errors. ctx: the value to return. */
static int body_moves(struct kv_draft *d, void *ctx)
{
    struct kv_view ann, bob;

    (void)kv_atomic_get(d, kv_str("ann"), &ann);
    (void)kv_atomic_get(d, kv_str("bob"), &bob);
    (void)kv_atomic_put(d, kv_str("bob"), ann);
    (void)kv_atomic_del(d, kv_str("ann"));
    return ctx != NULL ? *(int *)ctx : 0;
}

static void sends_the_expected_requests_for_each_outcome(void **state)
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
         "all: DENIED \"kv.get \"ann\": DENIED: denied (" NODE1 ")\" runs=1\n"},
        {"ve", 0,
         READS "all: DENIED \"kv.get \"bob\": DENIED: denied (" NODE1 ")\" runs=1\n"},
        {"v-e", 7,
         READS CHECK "\n"
                     "all: DENIED \"kv.txn: DENIED: denied (" NODE1 ")\" runs=1\n"},
        /* Inconsistent reads may have caused the nil put. */
        {"--n--e", 0,
         READS "1< kv.txn if ann rev = 0; if bob rev = 0;\nsleep 2\n" READS
               "1< kv.txn if ann rev = 0; if bob rev = 0;\n" REFUSED(
                   "INVALID", "a value is nil") " runs=2\n"},
        {"v-d", 0,
         READS COMMIT "all: CLOSED unknown \"kv.txn: CLOSED: the server closed "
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
        REFUSED("INVALID", "the body is NULL, or the client has no private loop") "\n");
}

/* ---- time ---- */

static void each_request_gets_the_remaining_deadline(void **state)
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

/* ctx: its duration in ms. */
static int body_slow(struct kv_draft *d, void *ctx)
{
    fx.now += *(uint32_t *)ctx;
    return kv_atomic_del(d, kv_str("ann"));
}

#define DEL "1< kv.txn del ann;\n"

/* A rerun needs time for the backoff, and for a run as long as the last one or a tenth
 * of the deadline. */
static void does_not_rerun_without_enough_time(void **state)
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

/* One call on the draft and its expected result. */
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
    if (rc != 0) { /* The error is sticky. */
        assert_true(draft_call->what != 'g' || got.data == NULL);
        assert_int_equal(kv_atomic_get(d, kv_str("ann"), &got), rc);
        assert_null(got.data);
        assert_int_equal(kv_atomic_put(d, kv_str("ann"), kv_nil()), rc);
        assert_int_equal(kv_atomic_del(d, kv_str("ann")), rc);
    }
    return 0;
}

static void enforces_key_and_value_sizes(void **state)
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

/* Writes 64 MiB plus *ctx bytes of keys and values, counting a NUL after each, then
 * deletes the key. */
static int body_fills(struct kv_draft *d, void *ctx)
{
    for (int i = 0; i < 63; i++) {
        assert_int_equal(kv_atomic_put(d, kv_str("k"), kv_mem(big, MIB - 1)), 0);
    }
    (void)kv_atomic_put(d, kv_str("k"), kv_mem(big, MIB - 3 + *(size_t *)ctx));
    return kv_atomic_del(d, kv_str("k"));
}

static void limits_a_run_to_64_mib(void **state)
{
    size_t more = 0;

    (void)state;
    client_make(FX_DEADLINE_MS);
    run("ny", body_fills, &more);
    EXPECT("1< kv.txn del k;\nsleep 2\n1< kv.txn del k;\n"
           "all: OK rev=8 succeeded=1 runs=2\n");
    more = 1;
    run("", body_fills, &more);
    EXPECT(
        REFUSED("TOO_LARGE",
                "the values that the body reads and writes exceed 64 MiB") " runs=1\n");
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

static void limits_a_run_to_128_reads_and_128_writes(void **state)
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

static void reports_allocation_failures(void **state)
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

/* ---- reads, writes and conflicts ---- */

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

static void body_reads_its_own_writes_and_commits_the_last(void **state)
{
    (void)state;
    client_make(FX_DEADLINE_MS);
    assert_int_equal(run("v-y", body_writes, NULL).ats_count, 1);
    EXPECT(READS CHECK
           " put bob 1; del ann; put b;\nall: OK rev=8 succeeded=1 runs=1\n");
}

/* Copies ann to bob, with an extra write if ann is 100. ctx: the value to return. */
static int body_copies(struct kv_draft *d, void *ctx)
{
    struct kv_view ann, bob;

    if (kv_atomic_get(d, kv_str("ann"), &ann) == 0 && strcmp(ann.data, "100") == 0) {
        (void)kv_atomic_put(d, kv_str("extra"), ann);
    }
    (void)kv_atomic_get(d, kv_str("bob"), &bob);
    assert_null(bob.data);
    (void)kv_atomic_put(d, kv_str("bob"), ann);
    return ctx != NULL ? *(int *)ctx : 0;
}

static int body_fetches(struct kv_draft *d, void *ctx)
{
    const struct kv_view keys[] = {kv_str("ann"), kv_str("bob"), kv_str("ann")};

    assert_int_equal(kv_atomic_fetch(d, keys, 3), 0);
    return body_copies(d, ctx);
}

#define FETCH  "1< kv.txn get ann; get bob;\n"
#define COPIED CHECK " put extra 100; put bob 100;\nall: OK rev=8 succeeded=1 runs=1\n"

static void fetched_keys_need_no_get_unless_they_are_too_large(void **state)
{
    (void)state;
    client_make(FX_DEADLINE_MS);
    run("fy", body_fetches, NULL);
    EXPECT(FETCH COPIED);
    run("lv-y", body_fetches, NULL);
    EXPECT(FETCH READS COPIED);
}

#define REREAD "sleep 2\n" READS "1< kv.txn if ann rev = 5; if bob rev = 0;"

static void conflict_discards_the_reads_and_writes_of_the_run(void **state)
{
    (void)state;
    client_make(FX_DEADLINE_MS);
    run("v-nw-y", body_copies, NULL);
    EXPECT(READS CHECK " put extra 100; put bob 100;\n" REREAD
                       " put bob 70;\nall: OK rev=8 succeeded=1 runs=2\n");
}

static void abort_counts_only_if_the_reads_are_still_valid(void **state)
{
    int body_result = 7;

    (void)state;
    client_make(FX_DEADLINE_MS);
    run("v-nw-y", body_copies, &body_result);
    EXPECT(READS CHECK "\n" REREAD "\nall: OK rev=8 number=7 runs=2\n");
}

static void lost_commit_is_retried_with_its_sequence_number(void **state)
{
    struct kv_options options = fx_options(NODE1);
    struct kv_result r;

    (void)state;
    client_make(FX_DEADLINE_MS);
    options.loop = NULL;
    options.sessions = KV_SESSIONS_ON;
    fx_new_client(&options);
    r = run("v-dy", body_moves, NULL);
    assert_true(r.error == 0 && r.runs == 1);
    assert_true(dropped_seq != 0 && dropped_seq == fx.nodes[1].last_seq);
}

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

static void expect_many(const char *answers, struct many m, int error, uint32_t runs)
{
    struct kv_result r;

    fx.traces_nothing = true;
    r = run(answers, body_many, &m);
    assert_int_equal(r.error, error);
    assert_int_equal(r.runs, runs);
    assert_int_equal(r.succeeded, error == 0);
    assert_int_equal(r.outcome, error == 0 ? KV_DONE : KV_NOT_DONE);
}

static void reads_are_validated_only_if_there_are_several(void **state)
{
    (void)state;
    client_make(FX_DEADLINE_MS);
    expect_many("", (struct many){0, 0, 0}, 0, 1);
    expect_many("-", (struct many){1, 0, 0}, 0, 1);
    expect_many("--y", (struct many){2, 0, 0}, 0, 1);
    client_make(18);
    expect_many("--n--n--n", (struct many){2, 0, 0}, KV_ERR_TIMEOUT, 3);
}

static void limits_apply_to_the_whole_run(void **state)
{
    char once[130] = "", twice[260];

    (void)state;
    memset(once, '-', 128);
    once[128] = 'y';
    (void)snprintf(twice, sizeof twice, "%.128sn%s", once, once);
    client_make(FX_DEADLINE_MS);
    expect_many("", (struct many){0, 129, 0}, KV_ERR_TOO_LARGE, 1);
    expect_many("", (struct many){0, 2, MIB}, KV_ERR_TOO_LARGE, 1);
    /* Inconsistent reads may have caused the excess, so a conflict reruns the body. */
    expect_many(twice, (struct many){129, 0, 0}, KV_ERR_TOO_LARGE, 2);
    expect_many(once, (struct many){128, 128, 1}, 0, 1);
}

/* ctx: the key and the value. */
static int body_puts(struct kv_draft *d, void *ctx)
{
    const struct kv_view *pair = ctx;

    (void)kv_atomic_put(d, pair[0], pair[1]);
    return 0;
}

static void rejects_nil_keys_and_values(void **state)
{
    (void)state;
    client_make(FX_DEADLINE_MS);
    run("", body_puts, (struct kv_view[]){kv_nil(), kv_str("k")});
    EXPECT(REFUSED("INVALID", "a key is empty") " runs=1\n");
    run("", body_puts, (struct kv_view[]){kv_str("k"), kv_nil()});
    EXPECT(REFUSED("INVALID", "a value is nil") " runs=1\n");
}

static void rejects_a_client_with_an_external_loop(void **state)
{
    struct kv_result r = run("", body_moves, NULL);

    (void)state;
    assert_true(r.error == KV_ERR_INVALID && r.runs == 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(sends_the_expected_requests_for_each_outcome),
        WITH_FAKE_UV(each_request_gets_the_remaining_deadline),
        WITH_FAKE_UV(does_not_rerun_without_enough_time),
        WITH_FAKE_UV(enforces_key_and_value_sizes),
        WITH_FAKE_UV(limits_a_run_to_64_mib),
        WITH_FAKE_UV(limits_a_run_to_128_reads_and_128_writes),
        WITH_FAKE_UV(reports_allocation_failures),
        WITH_FAKE_UV(body_reads_its_own_writes_and_commits_the_last),
        WITH_FAKE_UV(conflict_discards_the_reads_and_writes_of_the_run),
        WITH_FAKE_UV(fetched_keys_need_no_get_unless_they_are_too_large),
        WITH_FAKE_UV(abort_counts_only_if_the_reads_are_still_valid),
        WITH_FAKE_UV(lost_commit_is_retried_with_its_sequence_number),
        WITH_FAKE_UV(reads_are_validated_only_if_there_are_several),
        WITH_FAKE_UV(limits_apply_to_the_whole_run),
        WITH_FAKE_UV(rejects_nil_keys_and_values),
        WITH_FAKE_UV(rejects_a_client_with_an_external_loop),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/atomic", tests, NULL, NULL);
}
