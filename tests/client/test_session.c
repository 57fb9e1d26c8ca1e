/* tests/client/test_session.c - writes that are sent again and done once, and what
 * tokens of sessions say. */
#include "common/base/arena.h"
#include "rpc/token.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/client/twice.h"

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, setup, rig_teardown)

enum {
    MANY = 300,
    UNDER_WAY = 128 + 32, /* Writes of one slot, and those with ack_all. */
    BRIEF_WRITES = 8,     /* A session's first writes, which never have ack_all. */
    TIME_MS = 1000 * 1000,
};

static int setup(void **state)
{
    struct kv_options options;
    struct rig *rig;

    (void)rig_setup(state);
    rig = *state;
    fake_server_time(rig->server, TIME_MS);
    options = rig_options(rig);
    options.sessions = KV_SESSIONS_ON;
    rig_client(rig, &options);
    return 0;
}

static struct kv_request incr_request(void)
{
    return kv_incr(kv_str("n"), 1);
}

static struct rpc_options options_at(struct fake_server *s, uint32_t i)
{
    struct rpc_options o;

    assert_true(fake_server_options_at(s, RPC_KV_INCR, i, &o));
    return o;
}

/* The same write, whenever it was sent. */
static void assert_same(struct rpc_options a, struct rpc_options b)
{
    assert_true(a.session != 0);
    assert_true(a.session == b.session);
    assert_true(a.seq == b.seq);
    assert_true(a.stamp == b.stamp);
}

/* Two servers, the first of them is asked first. */
static struct fake_server *add_second(struct rig *rig)
{
    struct fake_server *second = fake_server_start(2, 0);
    struct kv_options options = rig_options(rig);
    char endpoints[128];

    fake_server_time(second, TIME_MS);
    (void)snprintf(endpoints, sizeof endpoints, "%s,%s",
                   fake_server_endpoint(rig->server), fake_server_endpoint(second));
    options.endpoints = endpoints;
    options.sessions = KV_SESSIONS_ON;
    rig_client(rig, &options);
    return second;
}

static void drop_second(struct rig *rig, struct fake_server *second)
{
    kv_free(rig->client);
    rig->client = NULL;
    fake_server_stop(second);
}

/* ---- once ---- */

static void a_write_carries_session_number_ack_and_stamp(void **state)
{
    struct rig *rig = *state;
    struct rpc_options first;
    struct rpc_options second;

    assert_int_equal(rig_call(rig, incr_request()).error, 0);
    assert_int_equal(rig_call(rig, incr_request()).error, 0);
    first = options_at(rig->server, 0);
    second = options_at(rig->server, 1);
    assert_true(first.session != 0 && first.session == second.session);
    assert_int_equal(first.seq, 1);
    assert_int_equal(first.ack, 1);
    assert_int_equal(second.seq, 2);
    assert_int_equal(second.ack, 2);
    assert_in_range(first.stamp, TIME_MS, TIME_MS + PROBE_WAIT_MS);
    assert_in_range(second.stamp, first.stamp, TIME_MS + PROBE_WAIT_MS);
}

/* Every way of losing an answer, whether the server did it or not. */
/* One client, whose writes fail in any order. */
static void each_write_is_done_once_after_any_two_failures(void **state)
{
    static const struct fake_step failures[] = {
        {.action = FAKE_DROP},
        {.action = FAKE_DROP_DONE},
        {.action = FAKE_HALF_DROP},
        {.action = FAKE_GARBAGE},
        {.action = FAKE_HUGE},
        {.action = FAKE_ASKS},
        {.action = FAKE_WRONG_RESULT},
        {.action = FAKE_ERROR_TWICE, .code = KV_EBUSY},
        {.action = FAKE_ERROR, .code = KV_EUNKNOWN},
        {.action = FAKE_ERROR, .code = KV_ENOTLEADER, .text = "127.0.0.1:1"},
    };
    const uint32_t count = KV_ARRAY_COUNT(failures);
    struct rig *rig = *state;

    for (uint32_t i = 0; i < twice_steps(count); i++) {
        const struct fake_step *failure = &failures[twice_step(count, i)];
        struct probe p;

        fake_server_forget_script(rig->server);
        fake_server_script(rig->server, *failure);
        p = rig_call(rig, incr_request());
        assert_int_equal(p.error, 0);
        assert_int_equal(p.outcome, KV_DONE);
        assert_int_equal(p.sendings, 2);
        assert_int_equal(p.number, i + 1);
        assert_int_equal(p.repeated, failure->action == FAKE_DROP_DONE ||
                                         failure->action == FAKE_HALF_DROP);
        assert_same(options_at(rig->server, 2 * i), options_at(rig->server, 2 * i + 1));
    }
}

static void an_unknown_outcome_and_no_leader_are_asked_for_again(void **state)
{
    static const int codes[] = {KV_EUNKNOWN, KV_ENOLEADER, KV_EBUSY, KV_ENOTLEADER};
    struct rig *rig = *state;

    for (uint32_t i = 0; i < 4; i++) {
        fake_server_script(rig->server,
                           (struct fake_step){.action = FAKE_ERROR, .code = codes[i]});
    }
    assert_int_equal(rig_call(rig, incr_request()).sendings, 5);
    for (uint32_t i = 1; i < 5; i++) {
        assert_same(options_at(rig->server, 0), options_at(rig->server, i));
    }
}

/* The next answer may tell what became of it, however late it is. */
static void an_unknown_outcome_is_asked_for_until_the_deadline(void **state)
{
    struct rig *rig = *state;
    struct kv_request request = incr_request();
    struct probe probes[8] = {{0}};
    uint64_t begin = uv_hrtime() / 1000000;

    request.deadline_ms = 300;
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_INCR,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EUNKNOWN,
                                                       .times = FAKE_FOREVER});
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(kv_start(rig->client, request, probe_on_done, &probes[i]), 0);
    }
    rig_run(rig, probes, 8);
    for (uint32_t i = 0; i < 8; i++) {
        assert_int_equal(probes[i].outcome, KV_UNKNOWN);
        assert_true(probes[i].ended_ms - begin >= 295); /* Clocks are read in ms. */
    }
}

static void a_node_that_does_not_answer_is_left_after_a_third(void **state)
{
    struct rig *rig = *state;
    struct fake_server *second = add_second(rig);
    struct kv_request request = incr_request();
    uint64_t began = uv_hrtime() / 1000000;
    struct probe p;

    request.deadline_ms = 1500;
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_SILENT});
    p = rig_call(rig, request);
    assert_int_equal(p.error, 0);
    assert_int_equal(p.sendings, 2);
    assert_string_equal(p.endpoint, fake_server_endpoint(second));
    assert_in_range(p.ended_ms - began, 450, 1200);
    assert_same(options_at(rig->server, 0), options_at(second, 0));
    drop_second(rig, second);
}

/* It answers others meanwhile: a node that forwards to a leader that is cut off. */
static void a_node_that_talks_is_left_as_well(void **state)
{
    struct rig *rig = *state;
    struct fake_server *second = add_second(rig);
    struct kv_request request = incr_request();
    struct probe probes[2] = {0};

    request.deadline_ms = 1500;
    fake_server_script(
        rig->server, (struct fake_step){.method = RPC_KV_INCR, .action = FAKE_SILENT});
    fake_server_script(
        rig->server,
        (struct fake_step){.method = RPC_KV_GET, .action = FAKE_OK_LATE, .ms = 100});
    assert_int_equal(kv_start(rig->client, request, probe_on_done, &probes[0]), 0);
    assert_int_equal(kv_start(rig->client, get_request(), probe_on_done, &probes[1]),
                     0);
    rig_run(rig, probes, 2);
    assert_int_equal(probes[0].error, 0);
    assert_int_equal(probes[0].sendings, 2);
    assert_string_equal(probes[0].endpoint, fake_server_endpoint(second));
    drop_second(rig, second);
}

/* What is never answered stays unknown, whatever the last sending was told. */
static void what_was_lost_and_is_then_refused_is_unknown(void **state)
{
    static const int codes[] = {KV_EBUSY, KV_ENOLEADER, KV_ESESSION, KV_ENOSPACE};
    struct rig *rig = *state;

    for (uint32_t i = 0; i < sizeof codes / sizeof codes[0]; i++) {
        struct kv_request request = incr_request();
        struct fake_server *second = add_second(rig);
        struct probe p;

        request.deadline_ms = 1000;
        fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP});
        fake_server_script(
            rig->server,
            (struct fake_step){.action = FAKE_ERROR, .code = codes[i], .times = 1000});
        fake_server_script(second, (struct fake_step){.action = FAKE_ERROR,
                                                      .code = codes[i],
                                                      .times = FAKE_FOREVER});
        p = rig_call(rig, request);
        assert_int_equal(p.outcome, KV_UNKNOWN);
        assert_int_equal(p.error, KV_ERR_UNKNOWN);
        assert_non_null(strstr(p.text, "may or may not have been applied"));
        drop_second(rig, second);
        fake_server_stop(rig->server);
        rig->server = fake_server_start(1, 0);
    }
}

/* After a sending whose outcome is unknown: what holds for each copy, what does not. */
static void what_a_copy_would_be_told_too_decides(void **state)
{
    static const struct {
        int code;
        bool decides;
    } rows[] = {
        {KV_EBADREQUEST, true}, {KV_ETOOLARGE, true},   {KV_ECROSSSLOT, true},
        {KV_EOVERFLOW, true},   {KV_EBADQUORUM, false}, {KV_EFENCED, false},
        {KV_ENOSPACE, false},   {KV_EDAMAGED, false},   {KV_EDENIED, false},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct probe p;

        fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP_DONE});
        fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                           .code = rows[i].code});
        p = rig_call(rig, incr_request());
        assert_int_equal(p.error, rows[i].decides ? rows[i].code : KV_ERR_UNKNOWN);
        assert_int_equal(p.outcome, rows[i].decides ? KV_NOT_DONE : KV_UNKNOWN);
        assert_int_equal(p.sendings, 2);
        fake_server_forget_script(rig->server);
    }
}

static void without_sessions_or_retries_nothing_is_numbered(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    rig_client(rig, &options);
    assert_int_equal(rig_call(rig, incr_request()).error, 0);
    options.sessions = KV_SESSIONS_ON;
    options.retries = 0;
    rig_client(rig, &options);
    assert_int_equal(rig_call(rig, incr_request()).error, 0);
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(options_at(rig->server, i).has,
                         RPC_OPT_BIT(RPC_OPT_deadline_ms));
    }
}

/* ---- lock attempts ---- */

static uint64_t attempt_at(struct rig *rig, enum rpc_method method, uint32_t i)
{
    struct rpc_options o;

    assert_true(fake_server_options_at(rig->server, method, i, &o));
    return o.attempt;
}

static void error_script(struct rig *rig, int code, const char *text)
{
    fake_server_script(
        rig->server,
        (struct fake_step){.action = FAKE_ERROR, .code = code, .text = text});
}

/* The fake store refuses every lock request, which ends each call. */
static void attempts_rise_and_a_lost_release_is_sent_again(void **state)
{
    struct rig *rig = *state;
    struct kv_request acquire = kv_lock(kv_str("l"), kv_str("o"));
    struct kv_request release = kv_lock_release(kv_str("l"), 0);

    release.owner = acquire.owner;
    (void)rig_call(rig, acquire);
    error_script(rig, KV_EUNKNOWN, NULL);
    assert_true(rig_call(rig, release).sendings >= 2);
    assert_int_not_equal(attempt_at(rig, RPC_LOCK_ACQUIRE, 0), 0);
    assert_true(attempt_at(rig, RPC_LOCK_RELEASE, 0) >
                attempt_at(rig, RPC_LOCK_ACQUIRE, 0));
    assert_int_equal(attempt_at(rig, RPC_LOCK_RELEASE, 1),
                     attempt_at(rig, RPC_LOCK_RELEASE, 0));

    error_script(rig, KV_ESESSION, "9000000000000000 is the latest forgotten attempt");
    assert_int_equal(rig_call(rig, acquire).sendings, 2);
    assert_int_equal(attempt_at(rig, RPC_LOCK_ACQUIRE, 2), 9000000000000001);
    error_script(rig, KV_EBUSY, "5000000 is the node's time in microseconds");
    assert_int_equal(rig_call(rig, acquire).sendings, 2);
    assert_in_range(attempt_at(rig, RPC_LOCK_ACQUIRE, 4), 5000001,
                    5000000 + 1000ull * PROBE_WAIT_MS);
    error_script(rig, KV_ESESSION, "5000001 is a later attempt");
    assert_int_equal(rig_call(rig, acquire).error, KV_ESESSION);
}

static void a_floor_in_the_future_raises_only_the_attempts_of_its_slot(void **state)
{
    struct rig *rig = *state;
    struct kv_request raised = kv_lock(kv_str("l"), kv_str("o"));

    (void)rig_call(rig, raised);
    error_script(rig, KV_ESESSION, "9000000000000000 is the latest forgotten attempt");
    (void)rig_call(rig, raised);
    error_script(rig, KV_EBUSY, "5000000 is the node's time in microseconds");
    (void)rig_call(rig, kv_lock(kv_str("other"), kv_str("o")));
    assert_true(attempt_at(rig, RPC_LOCK_ACQUIRE, 3) < 9000000000000000);
    (void)rig_call(rig, raised);
    assert_int_equal(attempt_at(rig, RPC_LOCK_ACQUIRE, 5), 9000000000000002);
}

static void on_unexpected(struct kv_client *c, const struct kv_result *result,
                          void *ctx)
{
    (void)c, (void)ctx;
    fail_msg("a refused call completed: %s", result->text);
}

static void an_extension_carries_the_callers_attempt(void **state)
{
    struct rig *rig = *state;
    struct {
        struct kv_extension known;
        uint64_t later; /* A member of a later version. */
    } e = {.known.attempt = 7};
    struct kv_request acquire =
        kv_extend(kv_lock(kv_str("l"), kv_str("o")), &e.known, sizeof e);

    error_script(rig, KV_ESESSION, "9 is the latest forgotten attempt");
    assert_int_equal(rig_call(rig, acquire).error, KV_ESESSION);
    assert_int_equal(attempt_at(rig, RPC_LOCK_ACQUIRE, 0), 7);
    e.later = 1;
    assert_int_equal(kv_start(rig->client, acquire, on_unexpected, NULL), KV_EINVAL);
    assert_non_null(strstr(kv_last_error(rig->client), "upgrade the library"));
    assert_int_equal(kv_start(rig->client,
                              kv_extend(kv_get(kv_str("k")), &e.known, sizeof e.known),
                              on_unexpected, NULL),
                     KV_EINVAL);
    assert_non_null(strstr(kv_last_error(rig->client), "take an attempt"));
}

static void a_count_is_partial_only_on_request(void **state)
{
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    for (uint32_t i = 0; i < 2; i++) {
        struct kv_extension e = {.partial = i};
        struct rpc_options sent;

        rig_client(rig, &options);
        (void)rig_call(rig, kv_extend(kv_count(kv_nil(), kv_nil()), &e, sizeof e));
        assert_true(fake_server_options_at(rig->server, RPC_KV_COUNT, i, &sent));
        assert_int_equal((sent.has & RPC_OPT(partial)) != 0, i);
    }
}

static void leases_and_snapshots_are_refused_where_they_do_not_apply(void **state)
{
    const struct kv_txn_op put = {.op = KV_OP_PUT,
                                  .key = kv_str("k"),
                                  .value = kv_str("v"),
                                  .limit = KV_TXN_LEASE};
    const struct kv_txn txn = {.then = &put, .then_count = 1};
    struct {
        struct kv_request request;
        struct kv_extension e;
        const char *text;
    } rows[] = {
        {kv_get(put.key), {.snapshot = 1}, "only kv_range()"},
        {kv_count(put.key, put.key), {.leased = 1}, "only kv_range()"},
        {kv_del(put.key), {.lease_lock = put.key, .lease_token = 1}, "a lease applies"},
        {kv_put(put.key, put.value), {.lease_lock = put.key}, "and a token"},
        {kv_put(put.key, put.value), {.lease_token = 1}, "needs a lock name"},
        {kv_transact(&txn), {0}, "KV_TXN_LEASE needs"},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(
            kv_start(rig->client,
                     kv_extend(rows[i].request, &rows[i].e, sizeof rows[i].e),
                     on_unexpected, NULL),
            KV_EINVAL);
        assert_non_null(strstr(kv_last_error(rig->client), rows[i].text));
    }
}

/* ---- stamps ---- */

static void a_stamp_that_is_refused_is_replaced_by_the_groups_time(void **state)
{
    struct rig *rig = *state;
    struct probe p;

    fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                       .code = KV_ESESSION,
                                                       .text = "7000000 is the group's "
                                                               "time in ms: too old"});
    p = rig_call(rig, incr_request());
    assert_int_equal(p.error, 0);
    assert_int_equal(p.sendings, 2);
    assert_in_range(options_at(rig->server, 1).stamp, 7000000, 7000000 + PROBE_WAIT_MS);
    assert_int_equal(rig_call(rig, incr_request()).sendings, 1);
    assert_in_range(options_at(rig->server, 2).stamp, 7000000, 7000000 + PROBE_WAIT_MS);
}

/* Only a refusal that says the time, and only once. */
static void only_the_groups_time_replaces_a_stamp(void **state)
{
    static const struct {
        int code;
        const char *text;
        uint64_t stamp; /* Of the second sending; 0: there is none. */
    } rows[] = {
        {KV_ESESSION, "9 is the group's time", 9},
        {KV_ESESSION, "999999999999999 is the group's time", 999999999999999},
        {KV_ESESSION, "9999999999999999 is the group's time", 0},
        {KV_ESESSION, " is the group's time", 0},
        {KV_ESESSION, "0 is the group's time", 0},
        {KV_ESESSION, "12 is the group's tim", 0},
        {KV_ESESSION, "12 is the group's tine", 0},
        {KV_ESESSION, "12", 0},
        {KV_ESESSION, "", 0},
        {KV_EFENCED, "12 is the group's time", 0},
    };
    struct rig *rig = *state;
    uint32_t sent = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct probe p;

        fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                           .code = rows[i].code,
                                                           .text = rows[i].text});
        p = rig_call(rig, incr_request());
        assert_int_equal(p.error, rows[i].stamp != 0 ? 0 : rows[i].code);
        sent += p.sendings;
        if (rows[i].stamp != 0) {
            assert_true(options_at(rig->server, sent - 1).stamp == rows[i].stamp);
        }
        fake_server_forget_script(rig->server);
    }
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                       .code = KV_ESESSION,
                                                       .text = "5 is the group's time",
                                                       .times = FAKE_FOREVER});
    assert_int_equal(rig_call(rig, incr_request()).sendings, 2);
}

static void a_stamp_is_replaced_again_only_once_for_another_clock(void **state)
{
    static const char *const texts[] = {"7000000 is the group's time",
                                        "90000000 is the group's time",
                                        "5 is the group's time"};
    struct rig *rig = *state;
    struct probe p;

    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                           .code = KV_ESESSION,
                                                           .text = texts[i]});
    }
    p = rig_call(rig, incr_request());
    assert_int_equal(p.outcome, KV_NOT_DONE);
    assert_int_equal(p.sendings, 3);
    assert_int_equal(options_at(rig->server, 2).stamp, 90000000);
}

/* The first sending may have been done: another stamp would make it a new write. */
static void a_stamp_is_never_replaced_after_an_unknown_outcome(void **state)
{
    struct rig *rig = *state;
    struct probe p;

    fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP_DONE});
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                       .code = KV_ESESSION,
                                                       .text = "7000000 is the group's "
                                                               "time in ms: too old"});
    p = rig_call(rig, incr_request());
    assert_int_equal(p.outcome, KV_UNKNOWN);
    assert_int_equal(p.sendings, 2);
    assert_same(options_at(rig->server, 0), options_at(rig->server, 1));
}

/* ---- many at once ---- */

static void ack_is_the_oldest_of_the_slot_and_160_are_under_way(void **state)
{
    struct rig *rig = *state;
    struct probe *probes = kv_mem_zalloc(MANY * sizeof *probes);
    uint64_t seqs_seen[MANY + 1] = {0};
    int64_t sum = 0;

    assert_non_null(probes);
    fake_server_script(
        rig->server,
        (struct fake_step){.method = RPC_KV_INCR, .action = FAKE_OK_LATE, .ms = 900});
    for (uint32_t i = 0; i < MANY; i++) {
        assert_int_equal(
            kv_start(rig->client, incr_request(), probe_on_done, &probes[i]), 0);
    }
    while (fake_server_requests(rig->server, RPC_KV_INCR) < UNDER_WAY) {
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
    }
    for (uint32_t i = 0; i < 30 && probes[0].calls == 0; i++) {
        /* The answer to the oldest is still under way. */
        assert_int_equal(fake_server_requests(rig->server, RPC_KV_INCR), UNDER_WAY);
        uv_sleep(1);
        (void)uv_run(&rig->loop, UV_RUN_NOWAIT);
    }
    rig_run(rig, probes, MANY);
    for (uint32_t i = 0; i < MANY; i++) {
        struct rpc_options o = options_at(rig->server, i);

        assert_int_equal(probes[i].error, 0);
        assert_in_range(o.seq, 1, MANY);
        assert_in_range(o.seq - o.ack, 0, UNDER_WAY - 1);
        assert_int_equal(seqs_seen[o.seq]++, 0);
        sum += probes[i].number;
    }
    assert_int_equal(sum, MANY * (MANY + 1) / 2);
    assert_int_equal(options_at(rig->server, 127).ack, 1);
    kv_mem_free(probes);
}

/* Returns the options of the write with this sequence number. */
static struct rpc_options options_of(struct fake_server *s, uint64_t seq)
{
    struct rpc_options o = {0};

    for (uint32_t i = 0; o.seq != seq; i++) {
        o = options_at(s, i);
    }
    return o;
}

static void brief_session_end(struct rig *rig)
{
    for (uint32_t i = 0; i < BRIEF_WRITES; i++) {
        assert_int_equal(rig_call(rig, incr_request()).error, 0);
        assert_false(options_at(rig->server, i).ack_all);
    }
}

static void ack_all_covers_32_writes_and_further_ones_use_their_slot(void **state)
{
    struct rig *rig = *state;
    struct probe probes[32 + 2] = {{0}};
    const char *keys[] = {"a", "b"};

    brief_session_end(rig);
    fake_server_script(
        rig->server,
        (struct fake_step){.method = RPC_KV_INCR, .action = FAKE_OK_LATE, .ms = 30});
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(probes); i++) {
        assert_int_equal(kv_start(rig->client, kv_incr(kv_str(keys[i % 2]), 1),
                                  probe_on_done, &probes[i]),
                         0);
    }
    rig_run(rig, probes, KV_ARRAY_COUNT(probes));
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(probes); i++) {
        struct rpc_options o = options_of(rig->server, BRIEF_WRITES + 1 + i);

        assert_int_equal(o.ack_all, i < 32);
        assert_int_equal(o.ack, i < 32 ? BRIEF_WRITES + 1 : o.seq);
    }
}

static void a_retry_keeps_ack_all(void **state)
{
    struct rig *rig = *state;

    brief_session_end(rig);
    error_script(rig, KV_EUNKNOWN, NULL);
    assert_int_equal(rig_call(rig, incr_request()).sendings, 2);
    assert_true(options_at(rig->server, BRIEF_WRITES).ack_all);
    assert_true(options_at(rig->server, BRIEF_WRITES + 1).ack_all);
}

/* Two slots that share a bucket of the client: each has its own oldest write. */
static void each_slot_has_an_ack_of_its_own(void **state)
{
    struct rig *rig = *state;
    struct probe probes[4] = {{0}};
    char keys[2][16] = {"n", ""};

    for (int i = 0; keys[1][0] == '\0' ||
                    kv_slot(kv_str(keys[1])) % 256 != kv_slot(kv_str(keys[0])) % 256 ||
                    kv_slot(kv_str(keys[1])) == kv_slot(kv_str(keys[0]));
         i++) {
        (void)snprintf(keys[1], sizeof keys[1], "n%d", i);
    }
    fake_server_script(
        rig->server,
        (struct fake_step){.method = RPC_KV_INCR, .action = FAKE_OK_LATE, .ms = 30});
    for (uint32_t i = 0; i < 4; i++) {
        assert_int_equal(kv_start(rig->client, kv_incr(kv_str(keys[i / 2]), 1),
                                  probe_on_done, &probes[i]),
                         0);
    }
    rig_run(rig, probes, 4);
    for (uint32_t i = 0; i < 4; i++) {
        assert_int_equal(options_at(rig->server, i).seq, i + 1);
        assert_int_equal(options_at(rig->server, i).ack, i / 2 * 2 + 1);
    }
}

static void who_waits_for_a_number_ends_by_its_deadline(void **state)
{
    struct rig *rig = *state;
    struct probe *probes = kv_mem_zalloc((UNDER_WAY + 2) * sizeof *probes);
    struct kv_request request = incr_request();

    assert_non_null(probes);
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_INCR,
                                                       .action = FAKE_SILENT,
                                                       .times = FAKE_FOREVER});
    for (uint32_t i = 0; i < UNDER_WAY + 2; i++) {
        request.deadline_ms =
            i < UNDER_WAY ? 600 : 100; /* All numbers are taken until then. */
        assert_int_equal(kv_start(rig->client, request, probe_on_done, &probes[i]), 0);
    }
    rig_run(rig, probes, UNDER_WAY + 2);
    assert_int_equal(probes[0].outcome, KV_UNKNOWN);
    assert_int_equal(probes[UNDER_WAY + 1].outcome, KV_NOT_DONE);
    assert_int_equal(probes[UNDER_WAY + 1].error, KV_ERR_BUSY);
    assert_non_null(strstr(probes[UNDER_WAY + 1].text,
                           "this client already has 128 writes in flight"));
    assert_int_equal(probes[UNDER_WAY + 1].sendings, 0);
    kv_mem_free(probes);
}

/* ---- idempotency keys ---- */

static void an_idempotency_key_is_sent_instead_of_a_number(void **state)
{
    struct rig *rig = *state;
    struct kv_request request = incr_request();
    struct rpc_options o;
    struct probe p;

    request.idem = kv_str("order-1");
    request.idem_ttl_ms = 60000;
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_DROP_DONE});
    p = rig_call(rig, request);
    assert_int_equal(p.error, 0);
    assert_int_equal(p.number, 1);
    assert_true(p.repeated);
    o = options_at(rig->server, 1);
    assert_int_equal(o.has,
                     RPC_OPT_BIT(RPC_OPT_deadline_ms) | RPC_OPT_BIT(RPC_OPT_idem) |
                         RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) | RPC_OPT_BIT(RPC_OPT_stamp));
    assert_int_equal(o.idem_ttl_ms, 60000);
    assert_true(o.stamp == options_at(rig->server, 0).stamp);

    /* Another client with the same key. */
    p = rig_call(rig, request);
    assert_int_equal(p.number, 1);
}

static void an_idempotency_key_is_checked(void **state)
{
    static char many[256];
    struct rig *rig = *state;
    struct kv_request request = incr_request();
    struct probe p = {0};

    memset(many, 'x', sizeof many);
    request.idem = kv_mem(many, sizeof many);
    assert_int_equal(kv_start(rig->client, request, probe_on_done, &p), KV_ERR_INVALID);
    request.idem = kv_str("");
    request.idem_ttl_ms = 5;
    assert_int_equal(kv_start(rig->client, request, probe_on_done, &p), KV_ERR_INVALID);
    request = get_request();
    request.idem = kv_str("x");
    assert_int_equal(kv_start(rig->client, request, probe_on_done, &p), KV_ERR_INVALID);
}

/* ---- tokens ---- */

static void a_token_says_what_was_seen_and_is_passed_on(void **state)
{
    struct rig *rig = *state;
    struct map *map = fake_server_map(&rig->server, 1, 1, 1);
    const uint32_t leaders[] = {1};
    struct kv_request read = get_request();
    struct rpc_options o;
    struct kv_view token;
    uint8_t bytes[64];

    fake_server_set_map(rig->server, map, leaders);
    assert_int_equal(kv_token(rig->client).len, 0);
    read.level = KV_LEVEL_SESSION;
    assert_int_equal(rig_call(rig, read).error, 0);
    assert_true(fake_server_options(rig->server, RPC_KV_GET, &o));
    assert_true((o.has & RPC_OPT_BIT(RPC_OPT_token)) != 0);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    token = kv_token(rig->client);
    assert_in_range(token.len, 10, sizeof bytes);
    memcpy(bytes, token.data, token.len);
    /* The fake server's `at` says what was before the write. */
    assert_int_equal(token_rev(kv_bytes(bytes, token.len), 1), 1);
    assert_true(token_is_valid(kv_bytes(bytes, token.len), map->cluster));

    assert_int_equal(kv_token_add(rig->client, kv_mem(bytes, token.len)), 0);
    assert_int_equal(kv_token_add(rig->client, kv_str("")), 0);
    bytes[10] ^= 1;
    assert_int_equal(kv_token_add(rig->client, kv_mem(bytes, token.len)),
                     KV_ERR_INVALID);
    token.len = token_make(map->cluster + 1, 1, 9, bytes);
    assert_int_equal(kv_token_add(rig->client, kv_mem(bytes, token.len)),
                     KV_ERR_INVALID);
    token.len = token_make(map->cluster, 5, 70, bytes);
    assert_int_equal(kv_token_add(rig->client, kv_mem(bytes, token.len)), 0);
    token = kv_token(rig->client);
    assert_int_equal(token_rev(kv_bytes(token.data, token.len), 1), 1);
    assert_int_equal(token_rev(kv_bytes(token.data, token.len), 5), 70);
    kv_mem_free(map);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(a_write_carries_session_number_ack_and_stamp),
        WITH_RIG(each_write_is_done_once_after_any_two_failures),
        WITH_RIG(an_unknown_outcome_and_no_leader_are_asked_for_again),
        WITH_RIG(an_unknown_outcome_is_asked_for_until_the_deadline),
        WITH_RIG(a_node_that_does_not_answer_is_left_after_a_third),
        WITH_RIG(a_node_that_talks_is_left_as_well),
        WITH_RIG(what_was_lost_and_is_then_refused_is_unknown),
        WITH_RIG(what_a_copy_would_be_told_too_decides),
        WITH_RIG(without_sessions_or_retries_nothing_is_numbered),
        WITH_RIG(a_stamp_that_is_refused_is_replaced_by_the_groups_time),
        WITH_RIG(only_the_groups_time_replaces_a_stamp),
        WITH_RIG(a_stamp_is_replaced_again_only_once_for_another_clock),
        WITH_RIG(each_slot_has_an_ack_of_its_own),
        WITH_RIG(a_stamp_is_never_replaced_after_an_unknown_outcome),
        WITH_RIG(ack_is_the_oldest_of_the_slot_and_160_are_under_way),
        WITH_RIG(who_waits_for_a_number_ends_by_its_deadline),
        WITH_RIG(an_idempotency_key_is_sent_instead_of_a_number),
        WITH_RIG(an_idempotency_key_is_checked),
        WITH_RIG(attempts_rise_and_a_lost_release_is_sent_again),
        WITH_RIG(a_floor_in_the_future_raises_only_the_attempts_of_its_slot),
        WITH_RIG(an_extension_carries_the_callers_attempt),
        WITH_RIG(ack_all_covers_32_writes_and_further_ones_use_their_slot),
        WITH_RIG(a_retry_keeps_ack_all),
        WITH_RIG(a_count_is_partial_only_on_request),
        WITH_RIG(leases_and_snapshots_are_refused_where_they_do_not_apply),
        WITH_RIG(a_token_says_what_was_seen_and_is_passed_on),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("session", tests, NULL, NULL);
}
