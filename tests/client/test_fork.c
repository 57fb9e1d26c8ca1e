/* tests/client/test_fork.c - clients that a child process inherits. The fake server's
 * thread runs in the parent. A child reports by its exit status: 0, or a line
 * number. */
#include <errno.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/lib/fake_server_fixture.h"

#define CHILD_CHECK(condition) ((condition) ? (void)0 : _exit(__LINE__ % 255 + 1))

enum {
    CHILDREN = 4,
};

static void child_wait(pid_t child)
{
    int status;

    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), 0);
}

static bool is_done(const struct kv_result *r)
{
    bool done = r->error == 0 && r->sendings == 1;

    kv_result_free(r);
    return done;
}

static bool incr(struct kv_client *c)
{
    return is_done(kv_wait(c, kv_incr(kv_str("n"), 1)));
}

/* The ways in which a child can first touch a client with a private loop. */
static void child_incr(struct kv_client *c)
{
    CHILD_CHECK(incr(c));
    kv_free(c);
}

static void child_daemon(struct kv_client *c)
{
    for (int fd = 3; fd < 256; fd++) {
        (void)dup2(STDERR_FILENO, fd);
    }
    child_incr(c);
    for (int fd = 3; fd < 256; fd++) {
        CHILD_CHECK(close(fd) == 0);
    }
}

static void child_forks_again(struct kv_client *c)
{
    CHILD_CHECK(is_done(kv_wait(c, kv_get(kv_str("k")))));
    if (fork() == 0) {
        child_incr(c);
    } else {
        int status;

        CHILD_CHECK(wait(&status) > 0 && status == 0);
    }
}

static void child_close(struct kv_client *c)
{
    kv_close(c, NULL, NULL);
}

static void a_child_has_its_own_session_and_connections(void **state)
{
    static void (*const ways[])(struct kv_client *) = {
        child_incr, child_incr, child_daemon, child_forks_again, kv_free, child_close};
    struct rig *rig = *state;
    struct rpc_options seen[CHILDREN + 2];
    struct kv_client *c;

    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &c), 0);
    assert_true(incr(c));
    for (size_t i = 0; i < KV_ARRAY_COUNT(ways); i++) {
        pid_t child = fork();

        if (child == 0) {
            ways[i](c);
            _exit(0);
        }
        child_wait(child);
    }
    assert_true(incr(c));
    kv_free(c);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(seen); i++) {
        assert_true(fake_server_options_at(rig->server, RPC_KV_INCR, i, &seen[i]));
        assert_true(seen[i].session != 0);
        for (uint32_t k = 0; k < i; k++) {
            bool are_parents = k == 0 && i == CHILDREN + 1;

            assert_int_equal(seen[i].session == seen[k].session, are_parents);
        }
    }
    /* The parent has kept its connection; one child and its own child have two. */
    assert_int_equal(fake_server_requests(rig->server, RPC_HELLO), 1 + CHILDREN + 1);
}

static void streams_close(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        (void)close(fd);
    }
}

/* A daemon closes its streams before it creates a client, after fork(), or between the
 * client's creation and its first connection. */
static void closed_standard_streams_get_no_socket(void **state)
{
    const char *endpoint = fake_server_endpoint(((struct rig *)*state)->server);
    struct kv_client *c;

    assert_int_equal(kv_open(endpoint, &c), 0);
    for (int way = 0; way < 3; way++) {
        pid_t child = fork();
        char byte = 0;

        if (child != 0) {
            child_wait(child);
            continue;
        }
        CHILD_CHECK(way != 0 || kv_open(endpoint, &c) == 0);
        streams_close();
        CHILD_CHECK(way != 1 || kv_open(endpoint, &c) == 0);
        CHILD_CHECK(incr(c));
        CHILD_CHECK(read(STDIN_FILENO, &byte, 1) < 0 && errno == EBADF);
        CHILD_CHECK(write(STDOUT_FILENO, &byte, 1) < 0 && errno == EBADF);
        streams_close(); /* The client uses none of them. */
        child_incr(c);
        _exit(0);
    }
    kv_free(c);
}

static void on_event(struct kv_client *c, struct kv_watch *w,
                     const struct kv_watch_batch *e, void *ctx)
{
    (void)c;
    (void)w;
    (void)e;
    (void)ctx;
}

static void compute(struct kv_client *c, struct kv_filling *f, struct kv_view key,
                    void *ctx)
{
    (void)c;
    (void)f;
    (void)key;
    (void)ctx;
}

static void child_is_refused(struct rig *rig)
{
    struct kv_options options = rig_options(rig);
    struct kv_watch_options watch;
    struct kv_fill_options fill;
    struct kv_client *other;
    struct kv_watch *w;
    struct probe p = {0};

    kv_watch_options_init(&watch);
    watch.key = kv_str("k");
    watch.callback = on_event;
    kv_fill_options_init(&fill);
    fill.key = kv_str("k");
    fill.compute = compute;
    fill.callback = probe_on_done;
    options.beside = rig->client;
    CHILD_CHECK(kv_start(rig->client, kv_get(kv_str("k")), probe_on_done, &p) ==
                KV_ERR_INVALID);
    CHILD_CHECK(strstr(kv_last_error(rig->client), "new client after fork()") != NULL);
    CHILD_CHECK(kv_watch_start(rig->client, &watch, &w) == KV_ERR_INVALID);
    CHILD_CHECK(kv_fill(rig->client, &fill) == KV_ERR_INVALID);
    CHILD_CHECK(kv_new(&options, &other) == KV_ERR_INVALID);
}

/* A write is queued at the fork. One child frees the client, the other runs its
 * loop. */
static void a_child_leaves_the_parents_loop_and_calls_alone(void **state)
{
    struct rig *rig = *state;
    struct probe first = {0}, queued = {0};

    assert_int_equal(kv_start(rig->client, kv_get(kv_str("k")), probe_on_done, &first),
                     0);
    rig_run(rig, &first, 1);
    assert_int_equal(
        kv_start(rig->client, kv_incr(kv_str("n"), 1), probe_on_done, &queued), 0);
    for (int runs_loop = 0; runs_loop < 2; runs_loop++) {
        pid_t child = fork();

        if (child == 0) {
            child_is_refused(rig);
            CHILD_CHECK(!runs_loop || uv_loop_fork(&rig->loop) == 0);
            while (runs_loop && queued.calls == 0) {
                (void)uv_run(&rig->loop, UV_RUN_ONCE);
            }
            kv_free(rig->client);
            CHILD_CHECK(queued.calls == 1 && queued.outcome == KV_UNKNOWN);
            _exit(0);
        }
        child_wait(child);
    }
    rig_run(rig, &queued, 1);
    assert_int_equal(queued.error, 0);
    assert_int_equal(fake_server_requests(rig->server, RPC_KV_INCR), 1);
    assert_int_equal(fake_server_requests(rig->server, RPC_HELLO), 1);
}

int main(int argc, char **argv)
{
#define CASE(test, setup) cmocka_unit_test_setup_teardown(test, setup, rig_teardown)
    const struct CMUnitTest tests[] = {
        CASE(a_child_has_its_own_session_and_connections, rig_setup),
        CASE(closed_standard_streams_get_no_socket, rig_setup),
        CASE(a_child_leaves_the_parents_loop_and_calls_alone, rig_setup),
        CASE(a_child_leaves_the_parents_loop_and_calls_alone, rig_setup_beside),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/fork", tests, NULL, NULL);
}
