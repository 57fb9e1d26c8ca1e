/* tests/client/test_kvctl_load.c - load against fake servers: what is counted. */
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <uv.h>

#include "client/kvctl/bench/load.h"
#include "tests/lib/fake_server_fixture.h"

enum {
    MS = 1000 * 1000,
};

static struct load_result result; /* Large. */

struct bed {
    struct fake_server *server;
    struct load_options o;
};

static int setup(void **state)
{
    static struct bed bed;

    bed.server = fake_server_start(1, 0);
    bed.o = (struct load_options){
        .endpoints = fake_server_endpoint(bed.server),
        .weights = {[LOAD_PUT] = 1},
        .keys = "uniform",
        .keys_count = 100,
        .value_bytes = 16,
        .clients = 2,
        .flight = 3,
        .count = 500,
        .seed = 1,
        .deadline_ms = 60000,
    };
    *state = &bed;
    return bed.server == NULL ? -1 : 0;
}

static int teardown(void **state)
{
    struct bed *bed = *state;

    fake_server_stop(bed->server);
    return 0;
}

#define WITH_BED(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

static void a_count_is_kept_exactly(void **state)
{
    struct bed *bed = *state;

    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].done, 500);
    assert_int_equal(result.kinds[LOAD_PUT].latency_ns.count, 500);
    assert_int_equal(fake_server_requests(bed->server, RPC_KV_PUT), 500);
    assert_true(result.elapsed_ns > 0);
}

/* Not with the next look at the clock, a second later. */
static void a_run_ends_with_its_last_answer(void **state)
{
    struct bed *bed = *state;
    uint64_t begin = uv_hrtime();

    bed->o.count = 1;
    for (int i = 0; i < 20; i++) {
        bed->o.rate = i % 2 == 0 ? 0 : 1e6;
        assert_int_equal(load_run(&bed->o, &result), 0);
    }
    assert_true(uv_hrtime() - begin < (uint64_t)5000 * MS);
}

static void the_mix_is_drawn_by_its_weights(void **state)
{
    struct bed *bed = *state;

    bed->o.count = 4000;
    bed->o.weights[LOAD_GET] = 3;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_in_range(result.kinds[LOAD_GET].done, 2800, 3200);
    assert_int_equal(result.kinds[LOAD_GET].done + result.kinds[LOAD_PUT].done, 4000);
}

static void fill_writes_every_key_once(void **state)
{
    struct bed *bed = *state;

    bed->o.fill = true;
    bed->o.keys_count = 3000;
    bed->o.count = 10;
    bed->o.weights[LOAD_PUT] = 0;
    bed->o.weights[LOAD_GET] = 1;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(fake_server_requests(bed->server, RPC_KV_PUT), 3000);
    assert_int_equal(result.kinds[LOAD_PUT].done, 0);
    assert_int_equal(result.kinds[LOAD_GET].done, 10);
}

static void outcomes_are_kept_apart(void **state)
{
    struct bed *bed = *state;

    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_ETOOLARGE,
                                                       .text = "too much",
                                                       .times = 7});
    fake_server_script(
        bed->server,
        (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_DROP_DONE, .times = 1});
    bed->o.clients = bed->o.flight = 1;
    bed->o.count = 50;
    bed->o.sessions = KV_SESSIONS_OFF;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].not_done, 7);
    assert_int_equal(result.kinds[LOAD_PUT].unknown, 1);
    assert_int_equal(result.kinds[LOAD_PUT].done, 42);
    assert_int_equal(result.errors[0].error, KV_ERR_TOO_LARGE);
    assert_int_equal(result.errors[0].count, 7);
    assert_non_null(strstr(result.error, "too much"));
}

/* What fails has no latency: only the gap tells that a client stood still. */
static void a_client_without_success_is_a_gap(void **state)
{
    struct bed *bed = *state;

    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_in_range(result.gap_ns, 1, 900 * MS);

    fake_server_script(
        bed->server,
        (struct fake_step){.method = RPC_KV_PUT, .action = FAKE_SILENT, .times = 1});
    bed->o.clients = bed->o.flight = 1;
    bed->o.count = 50;
    bed->o.deadline_ms = 1000;
    bed->o.sessions = KV_SESSIONS_OFF;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].unknown, 1);
    assert_true(result.kinds[LOAD_PUT].latency_ns.max < 950 * MS);
    assert_in_range(result.gap_ns, 950 * MS, 10000 * (uint64_t)MS);

    /* One that lasts until the end. */
    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_ETOOLARGE,
                                                       .times = FAKE_FOREVER});
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].not_done, 50);
    assert_int_equal(result.gap_ns, result.elapsed_ns);
}

/* One answer is 300 ms late; at 100 calls a second some 30 calls come due meanwhile:
 * they have waited, although each was answered at once when it was sent. */
static void waiting_counts_in_the_open_loop(void **state)
{
    struct bed *bed = *state;

    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_OK_LATE,
                                                       .ms = 300,
                                                       .times = 1});
    bed->o.clients = bed->o.flight = 1;
    bed->o.rate = 100;
    bed->o.count = 100;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].done, 100);
    assert_true(hist_quantile(&result.kinds[LOAD_PUT].latency_ns, 0.9) > 100 * MS);
    assert_true(result.gap_ns >= result.kinds[LOAD_PUT].latency_ns.max);

    bed->o.rate = 0; /* The closed loop does not see it. */
    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_OK_LATE,
                                                       .ms = 300,
                                                       .times = 1});
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_true(hist_quantile(&result.kinds[LOAD_PUT].latency_ns, 0.9) < 100 * MS);
    assert_true(result.kinds[LOAD_PUT].latency_ns.max > 250 * MS);
}

static void what_never_began_is_said(void **state)
{
    struct bed *bed = *state;

    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_OK_LATE,
                                                       .ms = 50,
                                                       .times = FAKE_FOREVER});
    bed->o.clients = bed->o.flight = 1;
    bed->o.rate = 1000;
    bed->o.count = 0;
    bed->o.duration_ns = 300 * (uint64_t)MS;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_in_range(result.kinds[LOAD_PUT].done, 1, 20);
    assert_in_range(result.missed, 100, 400);
}

/* Raises SIGINT `signals` times once the server has received `puts` puts. A signal
 * after the load's end would kill the test, as libuv restores the default action. */
struct interrupt {
    struct fake_server *server;
    uint32_t puts, signals;
};

static void interrupt_send(void *ctx)
{
    const struct interrupt *i = ctx;

    while (fake_server_requests(i->server, RPC_KV_PUT) < i->puts) {
        (void)usleep(1000);
    }
    for (uint32_t sent = 0; sent < i->signals; sent++) {
        (void)pthread_kill(pthread_self(), SIGINT); /* Delivered before it returns. */
    }
}

/* The load, interrupted. Returns what load_run() does. */
static int run_interrupted(struct bed *bed, uint32_t puts, uint32_t signals)
{
    struct interrupt i = {.server = bed->server, .puts = puts, .signals = signals};
    uv_thread_t thread;
    int rc;

    assert_int_equal(uv_thread_create(&thread, interrupt_send, &i), 0);
    rc = load_run(&bed->o, &result);
    (void)uv_thread_join(&thread);
    return rc;
}

static void an_interrupt_ends_it_with_numbers(void **state)
{
    struct bed *bed = *state;

    bed->o.count = 0;
    bed->o.duration_ns = 3600 * 1000 * (uint64_t)MS;
    assert_int_equal(run_interrupted(bed, 20, 1), 0);
    assert_true(result.interrupted);
    assert_true(result.kinds[LOAD_PUT].done >= 20);
    assert_int_equal(result.kinds[LOAD_PUT].not_done, 0);
    assert_int_equal(result.missed, 0);

    /* While it fills there are none. */
    bed->o.fill = true;
    bed->o.keys_count = 1000 * 1000;
    assert_int_equal(run_interrupted(bed, 2000, 1), KV_ERR_CLOSED);
    assert_true(result.interrupted);
    assert_int_equal(result.kinds[LOAD_PUT].done, 0);
}

/* The first one waits for what is under way. */
static void a_second_interrupt_ends_it_at_once(void **state)
{
    struct bed *bed = *state;
    uint64_t begin = uv_hrtime();

    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_SILENT,
                                                       .times = FAKE_FOREVER});
    bed->o.deadline_ms = 3600 * 1000; /* The signals come in real time. */
    assert_int_equal(run_interrupted(bed, 1, 2), 0);
    assert_true(result.interrupted);
    assert_int_equal(result.kinds[LOAD_PUT].done, 0);
    assert_true(uv_hrtime() - begin < (uint64_t)bed->o.deadline_ms * MS);
}

static void the_warm_up_is_not_counted(void **state)
{
    struct bed *bed = *state;

    bed->o.warmup_ns = 50 * (uint64_t)MS;
    bed->o.count = 20;
    bed->o.clients = bed->o.flight = 1;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_int_equal(result.kinds[LOAD_PUT].done, 20);
    assert_true(fake_server_requests(bed->server, RPC_KV_PUT) > 20);
}

struct second {
    int calls;
    double elapsed_s;
    uint64_t done, failed;
};

static void on_progress(void *ctx, double elapsed_s, const struct hist *second,
                        uint64_t failed)
{
    struct second *s = ctx;

    s->calls++;
    s->elapsed_s = elapsed_s;
    s->done += second->count;
    s->failed += failed;
}

static void progress_is_told_each_second(void **state)
{
    struct bed *bed = *state;
    struct second seen = {0};

    fake_server_script(bed->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_ETOOLARGE,
                                                       .times = 3});
    bed->o.rate = 100;
    bed->o.count = 0;
    bed->o.duration_ns = 1200 * (uint64_t)MS;
    bed->o.progress = on_progress;
    bed->o.progress_ctx = &seen;
    assert_int_equal(load_run(&bed->o, &result), 0);
    assert_true(seen.calls >= 1);
    assert_true(seen.elapsed_s >= 0.9);
    assert_int_equal(seen.failed, 3);
    assert_in_range(seen.done, 1, result.kinds[LOAD_PUT].done);
}

static void refuses_endpoints_that_are_none(void **state)
{
    struct bed *bed = *state;

    bed->o.endpoints = "nonsense";
    assert_int_equal(load_run(&bed->o, &result), KV_ERR_INVALID);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_BED(a_count_is_kept_exactly),
        WITH_BED(a_run_ends_with_its_last_answer),
        WITH_BED(the_mix_is_drawn_by_its_weights),
        WITH_BED(fill_writes_every_key_once),
        WITH_BED(outcomes_are_kept_apart),
        WITH_BED(a_client_without_success_is_a_gap),
        WITH_BED(waiting_counts_in_the_open_loop),
        WITH_BED(what_never_began_is_said),
        WITH_BED(an_interrupt_ends_it_with_numbers),
        WITH_BED(a_second_interrupt_ends_it_at_once),
        WITH_BED(the_warm_up_is_not_counted),
        WITH_BED(progress_is_told_each_second),
        WITH_BED(refuses_endpoints_that_are_none),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_load", tests, NULL, NULL);
}
