/* tests/client/test_kvctl_job_run.c - job leases, on a frozen clock. Complete runs are
 * in tests/scenarios/kvctl/405_queue_work.txt and its neighbors. */
#include "tests/lib/kvctl_fixture.h"

#include "client/kvctl/coord/job.h"
#include "client/kvctl/core/loop.h"
#include "rpc/pack.h"

enum {
    LEASE_MS = 9000,
    THIRD_MS = LEASE_MS / 3,
    PAUSE_MS = 200,
};

static _Atomic uint64_t answer_ms; /* With each transaction. */
static struct box *box;
static struct ctl ctl;
static struct jobs *j;

static void reply(struct buf *b, const struct rpc_request *q, bool succeeded)
{
    struct buf tail;

    fake_clock.elapsed_ms += answer_ms;
    buf_init(&tail, 1024);
    pack_nil(&tail);
    pack_map(&tail, 4);
    pack_str(&tail, "at");
    pack_array(&tail, 6);
    for (int i = 0; i < 4; i++) {
        pack_uint(&tail, 1);
    }
    pack_str(&tail, "linearizable");
    pack_uint(&tail, 0);
    pack_str(&tail, "succeeded");
    pack_bool(&tail, succeeded);
    pack_str(&tail, "rev");
    pack_uint(&tail, 7);
    pack_str(&tail, "results");
    pack_array(&tail, 0);
    rpc_response_join(b, q->msgid, buf_bytes(&tail));
    buf_close(&tail);
}

static void says_yes(struct buf *b, const struct rpc_request *q)
{
    reply(b, q, true);
}

static void says_no(struct buf *b, const struct rpc_request *q)
{
    reply(b, q, false);
}

/* What the next transactions get: y, n, or an error. */
static void answers(const char *letters)
{
    for (; *letters != '\0'; letters++) {
        fake_server_script(
            box->server,
            (struct fake_step){.method = RPC_KV_TXN,
                               .action = *letters == 'e' ? FAKE_ERROR : FAKE_SAYS,
                               .code = KV_EDENIED,
                               .says = *letters == 'y' ? says_yes : says_no});
    }
}

static uint32_t asked(void)
{
    return fake_server_requests(box->server, RPC_KV_TXN);
}

static int begin(void **state)
{
    static char line[256];
    static char *argv[16];
    char *rest = line;
    uint32_t chance;
    int argc = 0;

    fake_clock.is_frozen = true;
    fake_clock.elapsed_ms = 0;
    fake_clock.step_ms = 0;
    answer_ms = 0;
    assert_int_equal(box_setup(state), 0);
    box = *state;
    (void)snprintf(line, sizeof line,
                   "kvctl --endpoints %s --timeout 1m queue work m --lease 9s -- true",
                   fake_server_endpoint(box->server));
    while ((argv[argc] = word_next(&rest)) != NULL) {
        argc++;
    }
    memset(&ctl, 0, sizeof ctl);
    arena_init(&ctl.arena, 16 * 1024, 0);
    assert_int_equal(ctl_args_parse(&ctl, argc, argv), CTL_OK);
    assert_int_equal(job_open(&ctl, "m", 2, &j), CTL_OK);
    (void)job_key("m", 't', "1", j->lease.proof_key);
    (void)job_key("m", 'w', "1", j->lease.key);
    j->lease.value = "work";
    assert_int_equal(job_proof_generate(j, 1, &chance), CTL_OK);
    return 0;
}

static int end(void **state)
{
    fake_clock.step_ms = 1;
    assert_int_equal(job_close(j, CTL_OK), CTL_OK);
    kv_free(ctl.client);
    ctl_loop_close(&ctl);
    arena_close(&ctl.arena);
    return box_teardown(state);
}

static bool take(const char *letters)
{
    const struct kv_txn_op put = job_renewal(j);
    bool is_taken = false;

    answers(letters);
    assert_int_equal(
        job_take(j, &(struct kv_txn){.then = &put, .then_count = 1}, &is_taken),
        CTL_OK);
    assert_int_equal(j->lease.is_lost, !is_taken);
    return is_taken;
}

static void settle(void)
{
    while (j->lease.is_asking) {
        job_poll(j, 50);
    }
}

/* Does it ask at this time? It says `ms` until next time. */
static bool keep_at(uint64_t at_ms, uint64_t ms)
{
    uint32_t before = asked();

    fake_clock.elapsed_ms = at_ms;
    assert_int_equal(job_lease_renew(j), ms);
    settle();
    return asked() > before;
}

static void renews_a_lease_after_each_third(void **state)
{
    struct rpc_options o;

    (void)state;
    assert_true(take("yyyyy"));
    for (uint64_t at = 0; at < 4 * (uint64_t)THIRD_MS; at += THIRD_MS) {
        assert_false(keep_at(at, THIRD_MS));
        assert_false(keep_at(at + THIRD_MS - 1, 1));
        assert_true(keep_at(at + THIRD_MS, PAUSE_MS));
        assert_false(j->lease.is_lost);
    }
    assert_true(fake_server_options(box->server, RPC_KV_TXN, &o));
    assert_in_range(o.deadline_ms, THIRD_MS - 500, THIRD_MS);
}

static void retries_a_renewal_until_the_lease_expires(void **state)
{
    (void)state;
    assert_true(take("yeee"));
    assert_true(keep_at(THIRD_MS, PAUSE_MS));
    assert_false(keep_at(THIRD_MS + PAUSE_MS - 1, 1));
    assert_true(keep_at(THIRD_MS + PAUSE_MS, PAUSE_MS));
    assert_true(keep_at(LEASE_MS - 1, PAUSE_MS));
    assert_false(j->lease.is_lost);
    assert_false(keep_at(LEASE_MS, 0));
    assert_true(j->lease.is_lost);
}

static void rejected_renewal_loses_the_lease_at_once(void **state)
{
    (void)state;
    assert_true(take("yn"));
    assert_true(keep_at(THIRD_MS, PAUSE_MS));
    assert_true(j->lease.is_lost);
    assert_false(keep_at(THIRD_MS + 1, 0));
    assert_true(take("y"));
    assert_false(keep_at(THIRD_MS + 1, THIRD_MS));
}

static void lease_time_counts_from_the_request(void **state)
{
    (void)state;
    answer_ms = 700;
    assert_true(take("yy"));
    assert_false(keep_at(700, THIRD_MS - 700));
    assert_true(keep_at(THIRD_MS, PAUSE_MS));
    assert_false(keep_at(THIRD_MS + 700, THIRD_MS - 700));
}

static void one_renewal_is_in_flight_and_ends_before_the_next_take(void **state)
{
    (void)state;
    assert_true(take("yn"));
    fake_clock.elapsed_ms += THIRD_MS;
    assert_int_equal(job_lease_renew(j), PAUSE_MS);
    fake_clock.elapsed_ms += PAUSE_MS;
    assert_int_equal(job_lease_renew(j), PAUSE_MS);
    assert_true(take("y"));
    assert_int_equal(asked(), 3);
    assert_false(j->lease.is_asking);
}

static void a_slow_grant_is_confirmed(void **state)
{
    (void)state;
    answer_ms = THIRD_MS;
    assert_true(take("y"));
    assert_int_equal(asked(), 1);
    answer_ms = THIRD_MS + 1;
    assert_true(take("yy"));
    assert_int_equal(asked(), 3);
    assert_int_equal(j->lease.asked_at,
                     FROZEN_BEGIN_MS + fake_clock.elapsed_ms - answer_ms);
    assert_false(take("yn"));
    assert_false(take("n"));
    assert_int_equal(asked(), 6);
}

static void idle_worker_rescans_all_jobs(void **state)
{
    (void)state;
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_WATCH,
                                                       .action = FAKE_DEAF,
                                                       .times = FAKE_FOREVER});
    (void)snprintf(j->from, sizeof j->from, "g");
    assert_int_equal(job_wait(j, 0, 0), CTL_OK);
    assert_string_equal(j->from, "g");
    j->is_woken = true;
    assert_int_equal(job_wait(j, 0, JOB_POLL_MS), CTL_OK);
    assert_string_equal(j->from, "g");
    fake_clock.step_ms = 1;
    assert_int_equal(job_wait(j, 0, 20), CTL_OK);
    assert_true(fake_clock.elapsed_ms >= 20);
    assert_string_equal(j->from, "");
}

static void a_pause_lasts_until_its_end_or_a_signal(void **state)
{
    (void)state;
    fake_clock.step_ms = 1;
    job_pause(j, 10);
    assert_true(fake_clock.elapsed_ms >= 10);
    fake_clock.step_ms = 0;
    assert_int_equal(raise(SIGTERM), 0);
    job_pause(j, JOB_POLL_MS);
    assert_int_equal(j->signal, SIGTERM);
    assert_int_equal(j->signals_count, 1);
}

#define WITH_JOBS(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    WITH_JOBS(renews_a_lease_after_each_third),
    WITH_JOBS(retries_a_renewal_until_the_lease_expires),
    WITH_JOBS(rejected_renewal_loses_the_lease_at_once),
    WITH_JOBS(lease_time_counts_from_the_request),
    WITH_JOBS(one_renewal_is_in_flight_and_ends_before_the_next_take),
    WITH_JOBS(a_slow_grant_is_confirmed),
    WITH_JOBS(idle_worker_rescans_all_jobs),
    WITH_JOBS(a_pause_lasts_until_its_end_or_a_signal),
};

BOX_MAIN("client/kvctl_job_run", tests)
