/* tests/server/uv/test_uv_env.c - clocks, event loop iterations, halting and
 * startup. */
#include "rpc/admin/diagnostics.h"
#include "tests/lib/uv_fixture.h"

static const struct env_ops *ops;
static struct env *const env = &edge.e.env;

static int setup(void **state)
{
    (void)state;
    fixture_open(10);
    ops = env->ops;
    EDGE_UNTIL(&edge, stub.ticks > 0);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    fixture_close();
    return 0;
}

static void reopen(void)
{
    assert_int_equal(teardown(NULL) | setup(NULL), 0);
}

static void turn(void)
{
    uv_env_touch(&edge.e);
    rounds();
}

/* ---- time ---- */

static void each_clock_is_read_in_its_unit(void **state)
{
    uint64_t before_ns = uv_hrtime(), us = ops->now_us(env), ms;

    (void)state;
    assert_in_range(us, before_ns / 1000, uv_hrtime() / 1000);
    sys.wall_ms = 1700000000456;
    sys.cpu_ms = 3021;
    assert_int_equal(ops->now_ms(env), FIXTURE_BEGIN_MS);
    assert_int_equal(ops->wall_ms(env), 1700000000456);
    assert_int_equal(ops->cpu_us(env), 3021999);
    sys.has_no_clocks = true;
    ms = ops->now_ms(env);
    assert_in_range(ms, before_ns / 1000000, uv_hrtime() / 1000000);
    assert_int_equal(ops->wall_ms(env), 0);
    sys.has_no_clocks = false;
}

static void time_is_constant_within_an_iteration(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        uint64_t begin_ms = sys.now_ms;

        uv_env_touch(&edge.e);
        sys.now_ms += 7;
        uv_env_touch(&edge.e);
        assert_int_equal(ops->now_ms(env), begin_ms);
        rounds();
        assert_int_equal(ops->now_ms(env), begin_ms + 7);
    }
}

static uint64_t turn_takes_ms, wanted_ms, turns_told;

static void take_time(struct stub *s)
{
    sys.now_ms += turn_takes_ms;
    turn_takes_ms = 0;
    s->deadline_ms = wanted_ms;
}

static void turn_told(void *ctx)
{
    assert_ptr_equal(ctx, &turns_told);
    turns_told++;
}

/* Moves the node's deadline far ahead and lets any pending tick fire. */
static void calm_down(void)
{
    wanted_ms = sys.now_ms + 1000000;
    stub.at_turn_end = take_time;
    turn();
    EDGE_UNTIL(&edge, edge.e.timer_at_ms == wanted_ms);
}

static void a_slow_iteration_is_logged(void **state)
{
    static const struct {
        uint64_t ms, most_ms;
        const char *line;
    } rows[] = {{49, 49, ""},
                {3, 49, ""},
                {50, 50, "<4>loop=slow turn_ms=50\n"},
                {777, 777, "<4>loop=slow turn_ms=777\n"}};
    uint64_t turns;

    (void)state;
    calm_down();
    turns = edge.e.turns;
    assert_int_equal(turns, stub.turns);
    turns_told = 0;
    edge.e.on_turn = turn_told;
    edge.e.on_turn_ctx = &turns_told;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        turn_takes_ms = rows[i].ms;
        turn();
        assert_string_equal(logged(), rows[i].line);
        assert_int_equal(edge.e.turn_ms_max, rows[i].most_ms);
        assert_int_equal(edge.e.turns, turns + i + 1);
        assert_int_equal(turns_told, i + 1);
    }
}

/* Returns what the timer was set to first; UINT64_MAX: it was left alone. */
static uint64_t timer_for(uint64_t deadline_ms)
{
    wanted_ms = deadline_ms;
    sys.timer = &edge.e.timer;
    sys.timer_ms = UINT64_MAX;
    uv_env_touch(&edge.e);
    edge.e.prepare.prepare_cb(&edge.e.prepare); /* The loop might fire it at once. */
    return sys.timer_ms;
}

static void the_timer_is_set_to_what_the_node_wants(void **state)
{
    uint64_t ticks;

    (void)state;
    calm_down();
    sys.now_ms += 10;
    assert_int_equal(timer_for(sys.now_ms + 5000), 5000);
    assert_int_equal(timer_for(sys.now_ms + 5000), UINT64_MAX);
    assert_int_equal(timer_for(sys.now_ms + 6000), 6000);
    assert_int_equal(timer_for(sys.now_ms + 1), 1);
    assert_int_equal(timer_for(sys.now_ms - 5), 0);
    /* A timer that is due is not postponed. */
    assert_int_equal(timer_for(sys.now_ms + 9000), UINT64_MAX);
    ticks = stub.ticks;
    EDGE_UNTIL(&edge, stub.ticks == ticks + 1 && sys.timer_ms == 9000);
    /* There was a tick in this millisecond. */
    assert_int_equal(timer_for(sys.now_ms), 1);
}

static void memory_goes_back_when_a_busy_log_has_come_to_rest(void **state)
{
    static const struct {
        uint64_t jobs, ms;
        bool trims;
    } rows[] = {
        {0, 1, false},    {255, 1, false},  {0, 3000, false}, {1, 0, true},
        {0, 3000, false}, {256, 1, false},  {4, 2999, false}, {4, 1, true},
        {300, 1, false},  {5, 2999, false}, {0, 2999, false}, {0, 1, true},
    };
    uint64_t *jobs = &edge.e.disk.lanes[DISK_LANE_LOG].submitted;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint64_t begin_us = uv_hrtime() / 1000;
        const char *line;

        *jobs += rows[i].jobs;
        sweep_after(rows[i].ms);
        line = logged();
        assert_int_equal(line[0] != '\0', rows[i].trims);
        if (rows[i].trims) {
            assert_memory_equal(line, "<7>memory=trimmed us=", 21);
            assert_true(strtoull(line + 21, NULL, 10) <= uv_hrtime() / 1000 - begin_us);
        }
    }
}

static void memory_goes_back_after_a_few_large_log_jobs(void **state)
{
    static const uint64_t bytes[] = {16 * 1024 * 1024 - 1, 1};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(bytes); i++) {
        edge.e.disk.log_bytes += bytes[i];
        sweep_after(1);
        sweep_after(3000);
        assert_int_equal(strstr(logged(), "memory=trimmed") != NULL, i == 1);
    }
}

/* ---- logging ---- */

static void log_lines_are_filtered_and_prefixed_by_level(void **state)
{
    (void)state;
    edge.log.level = LOG_WARN;
    uv_env_log(&edge.e, LOG_ERROR, "a=%d", 1);
    uv_env_log(&edge.e, LOG_WARN, "b=%s", "two");
    uv_env_log(&edge.e, LOG_INFO, "c");
    ops->log(env, LOG_WARN, "d=%s");
    ops->log(env, LOG_INFO, "e");
    assert_string_equal(logged(), "<3>a=1\n<4>b=two\n<4>d=%s\n");
    edge.e.log = NULL;
    uv_env_log(&edge.e, LOG_ERROR, "f");
    ops->log(env, LOG_ERROR, "g");
    sweep_after(1);
    assert_string_equal(logged(), "");
}

static void flood(void)
{
    sys.wall_ms = 1700000000000;
    for (int i = 0; i < LOG_WINDOW_LINES + 2; i++) {
        ops->log(env, LOG_INFO, "same");
    }
    (void)logged();
}

static void dropped_lines_are_told_by_the_sweep_or_at_the_end(void **state)
{
    static const char told[] = "<6>same... and 2 similar lines in 10 s\n";

    (void)state;
    flood();
    sys.wall_ms += LOG_WINDOW_MS - 1;
    sweep_after(1);
    assert_string_equal(logged(), "");
    sys.wall_ms++;
    sweep_after(1);
    assert_string_equal(logged(), told);
    flood();
    ops->halt(env, KV_ECLOSED, "bye");
    assert_int_equal(uv_env_run(&edge.e), 0);
    assert_non_null(strstr(logged(), told));
    flood();
    edge_close(&edge);
    assert_string_equal(logged(), told);
    edge_open(&edge, 10, FIXTURE_SLOW_MS, -1);
}

/* ---- shutdown ---- */

static void a_halt_says_why_and_what_to_do_and_has_its_status(void **state)
{
    static const char remedy[] = "repair the disk, then restart this node";
    static const char keep[] =
        "leave the data directory untouched and report this as a bug";
    static const struct {
        int code, status;
        const char *next;
    } rows[] = {
        {KV_EIO, 7, remedy},
        {KV_ENOSPACE, 7,
         "free space on the data directory's file system, then restart this node"},
        {KV_ELOST, 7,
         "restore this node's current data directory, unless the node was replaced or "
         "the cluster restored"},
        {KV_EDAMAGED, 7,
         "restart this node, which checks its stored data; if it halts again, "
         "run kvd --data-dir DIR --verify and follow its advice"},
        {KV_EFORMAT, 7, keep},
        {KV_ENOMEM, 70, keep},
        {KV_ECLOSED, 0, NULL},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char want[256] = "<6>ends=1 why=\"first\"\n";

        if (rows[i].next != NULL) {
            snprintf(want, sizeof want,
                     "<3>halted=1 code=%s why=\"first\" next=\"%s\"\n",
                     kv_err_name(rows[i].code), rows[i].next);
        }
        ops->halt(env, rows[i].code, "first");
        ops->halt(env, KV_EINVAL, "second");
        assert_int_equal(uv_env_run(&edge.e), rows[i].status);
        assert_string_equal(logged(), want);
        reopen();
    }
}

static void after_a_halt_nothing_is_told_or_carried_out(void **state)
{
    struct disk_job early = {.kind = DISK_LOG}, late = {.kind = DISK_LOG};
    int fd = fd_dial(edge.client_port), second;
    uint64_t link = ops->link_dial(env, "127.0.0.1", edge.peer_port), turns;

    (void)state;
    EDGE_UNTIL(&edge, stub.conns_open == 1 && stub.links_open == 2);
    ops->disk_submit(env, &early);
    ops->halt(env, KV_EIO, "why");
    turns = stub.turns;
    ops->disk_submit(env, &late);
    assert_int_equal(edge.e.disk.submitted, 1);
    assert_int_equal(ops->link_dial(env, "127.0.0.1", edge.peer_port), UINT64_MAX);
    assert_int_equal(ops->link_send(env, link, kv_bytes("x", 1)), KV_ECLOSED);
    assert_int_equal(ops->conn_send(env, stub.last_conn, kv_bytes("x", 1)), KV_ECLOSED);
    fd_write(fd, "x");
    close(fd);
    second = fd_dial(edge.client_port);
    uv_env_stop(&edge.e);
    EDGE_UNTIL(&edge, fd_is_closed(second) && edge.e.net.counts[UV_SOCK_CLIENT] == 0 &&
                          uv_disk_pending(&edge.e.disk) == 0);
    turn();
    assert_int_equal(stub.told, 0);
    assert_int_equal(stub.turns, turns);
    close(second);
}

static void the_stop_timeout_runs_from_the_first_request(void **state)
{
    (void)state;
    calm_down();
    stub.stop_at_once = false;
    uv_env_stop(&edge.e);
    assert_true(stub.stopped && edge.e.dirty);
    rounds();
    sys.now_ms += UV_ENV_STOP_MS - 1;
    stub.stopped = false;
    uv_env_stop(&edge.e);
    assert_false(stub.stopped);
    (void)timer_for(wanted_ms);
    assert_int_equal(edge.e.loop.stop_flag, 0);
    sys.now_ms++;
    (void)timer_for(wanted_ms);
    assert_int_equal(edge.e.loop.stop_flag, 1);
    assert_int_equal(uv_env_run(&edge.e), 0);
}

/* ---- startup ---- */

static void options_reach_their_parts(void **state)
{
    static struct uv_env e;
    const struct uv_env_options o = {.max_connections = 3,
                                     .slow_ms = 44,
                                     .unacked_ms = 555,
                                     .files_short = true,
                                     .clients_out_max = 6666,
                                     .data_dir = "."};
    struct diag diag = {0};
    struct env_tls tls;

    (void)state;
    assert_int_equal(uv_env_init(&e, &o), 0);
    assert_int_equal(e.net.max_connections, 3);
    assert_int_equal(e.net.slow_ms, 44);
    assert_int_equal(e.net.unacked_ms, 555);
    assert_int_equal(e.net.clients_out_max, 6666);
    assert_true(e.net.files_short);
    assert_int_equal(uv_timer_get_repeat(&e.sweep), UV_ENV_SWEEP_MS);
    assert_false(ops->tls(&e.env, &tls));
    ops->machine(&e.env, &diag);
    assert_string_equal(diag.data_dir, ".");
    assert_int_equal(diag.is_uring_off, e.net.streams.pieces == NULL);
    batch_close(&e.net.streams.batch);
    ops->machine(&e.env, &diag);
    assert_true(diag.is_uring_off);
    uv_env_close(&e);
    assert_int_equal(ops->link_dial(&e.env, "127.0.0.1", edge.peer_port), UINT64_MAX);
}

static void a_start_without_memory_leaves_nothing_behind(void **state)
{
    static struct uv_env e;
    const struct uv_env_options o = {
        .max_connections = 3, .slow_ms = 4, .clients_out_max = 5};
    int skips = 0, rc;

    (void)state;
    SKIP_UNLESS_CALLOC_CAN_FAIL();
    do {
        sys_fail("calloc", skips++, 0);
        rc = uv_env_init(&e, &o);
        if (rc == 0 && sys.failing == NULL) { /* Only io_uring is optional. */
            assert_null(e.net.streams.batch.ring);
            uv_env_close(&e);
        } else {
            assert_int_equal(rc, sys.failing == NULL ? KV_ENOMEM : 0);
        }
    } while (sys.failing == NULL);
    sys.failing = NULL;
    assert_true(skips > 4);
    uv_env_close(&e);
}

/* Threads, mutexes and condition variables not yet destroyed. */
static _Thread_local int made;

#define MAKES(name, parameters, arguments) \
    MAY_FAIL(name, parameters, arguments,  \
             made +=                       \
             sys.failing == NULL || strcmp(sys.failing, #name) != 0 || sys.skips > 0)
#define ENDS(name, type)                       \
    void name(type one)                        \
    {                                          \
        __typeof__(name) *real;                \
        void *found = dlsym(RTLD_NEXT, #name); \
                                               \
        memcpy(&real, &found, sizeof real);    \
        made--;                                \
        real(one);                             \
    }

/* clang-format off */
MAKES(uv_mutex_init, (uv_mutex_t *m), (m))
MAKES(uv_cond_init, (uv_cond_t *c), (c))
MAKES(uv_thread_create, (uv_thread_t *t, uv_thread_cb f, void *arg), (t, f, arg))
MAY_FAIL(uv_thread_join, (uv_thread_t *t), (t), made--)
MAY_FAIL(uv_async_init, (uv_loop_t *l, uv_async_t *a, uv_async_cb f), (l, a, f),
         (void)0)
ENDS(uv_mutex_destroy, uv_mutex_t *)
ENDS(uv_cond_destroy, uv_cond_t *)
/* clang-format on */

static void disk_threads_that_cannot_start_leave_nothing_behind(void **state)
{
    static const struct {
        const char *call;
        int count;
    } rows[] = {
        {"uv_mutex_init", DISK_LANES_COUNT + 1},
        {"uv_cond_init", DISK_LANES_COUNT},
        {"uv_thread_create", DISK_LANES_COUNT},
        {"uv_async_init", 1},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (int skips = 0; skips < rows[i].count; skips++) {
            struct uv_disk disk;
            uv_loop_t loop;

            assert_int_equal(uv_loop_init(&loop), 0);
            made = 0;
            sys_fail(rows[i].call, skips, UV_ENOMEM);
            assert_int_equal(uv_disk_init(&disk, &loop, NULL, NULL), KV_ENOMEM);
            sys.failing = NULL;
            uv_disk_stop(&disk);
            uv_disk_stop(&disk);
            assert_int_equal(made, 0);
            assert_int_equal(uv_run(&loop, UV_RUN_NOWAIT), 0);
            assert_int_equal(uv_loop_close(&loop), 0);
        }
    }
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(each_clock_is_read_in_its_unit),
        T(time_is_constant_within_an_iteration),
        T(a_slow_iteration_is_logged),
        T(the_timer_is_set_to_what_the_node_wants),
        T(memory_goes_back_when_a_busy_log_has_come_to_rest),
        T(memory_goes_back_after_a_few_large_log_jobs),
        T(log_lines_are_filtered_and_prefixed_by_level),
        T(dropped_lines_are_told_by_the_sweep_or_at_the_end),
        T(a_halt_says_why_and_what_to_do_and_has_its_status),
        T(after_a_halt_nothing_is_told_or_carried_out),
        T(the_stop_timeout_runs_from_the_first_request),
        T(options_reach_their_parts),
        T(a_start_without_memory_leaves_nothing_behind),
        T(disk_threads_that_cannot_start_leave_nothing_behind),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_env", tests, NULL, NULL);
}
