/* tests/common/test_lookup.c - lookups are independent, shared and bounded.
 * Tier: test, tsan-ci */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <errno.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/bytes.h"
#include "common/io/lookup.h"

enum {
    PENDING = 1,
    HANG_S = 120,
};

struct probe {
    struct lookup lookup;
    int status;
};

static uv_loop_t loop;
static struct probe probes[2 * LOOKUP_THREADS_MAX];
static atomic_bool is_silent; /* Names that begin with "slow" wait while it is set. */
static atomic_int calls, answers_held;

/* A name that is a number fails with that code. */
int getaddrinfo(const char *restrict name, const char *restrict service,
                const struct addrinfo *restrict hints, struct addrinfo **restrict out)
{
    static struct addrinfo answer;
    int rc = (int)strtol(name, NULL, 10);
    sigset_t blocked;

    (void)pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    KV_ASSERT(sigismember(&blocked, SIGTERM) == 1);
    KV_ASSERT(service != NULL && hints->ai_socktype == SOCK_STREAM);
    answers_held += rc == 0;
    calls++;
    while (is_silent && strncmp(name, "slow", 4) == 0) {
        uv_sleep(20);
    }
    *out = &answer;
    errno = EMFILE;
    return rc;
}

void freeaddrinfo(struct addrinfo *found)
{
    answers_held -= found != NULL;
}

static void on_done(struct lookup *lookup, int status, const struct addrinfo *found)
{
    struct probe *p = lookup->data;

    assert_int_equal(p->status, PENDING);
    assert_int_equal(found != NULL, status == 0);
    p->status = status;
    memset(lookup, 0xdb, sizeof *lookup);
}

static int start_at(size_t i, const char *host, const char *port)
{
    probes[i].lookup.data = &probes[i];
    probes[i].status = PENDING;
    return lookup_start(&loop, &probes[i].lookup, on_done, host, port);
}

static void start(size_t i, const char *host)
{
    assert_int_equal(start_at(i, host, "1"), 0);
}

static int finish(size_t i)
{
    while (probes[i].status == PENDING) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    return probes[i].status;
}

static void wait_for(const atomic_int *counter, int value)
{
    while (*counter != value) {
        uv_sleep(1);
    }
}

static int setup(void **state)
{
    (void)state;
    (void)alarm(HANG_S);
    is_silent = true;
    calls = 0;
    return uv_loop_init(&loop);
}

static int teardown(void **state)
{
    (void)state;
    is_silent = false;
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    wait_for(&answers_held, 0);
    return uv_loop_close(&loop);
}

static void names_are_independent_up_to_the_thread_limit(void **state)
{
    const size_t last = LOOKUP_THREADS_MAX - 1;

    (void)state;
    for (size_t i = 0; i < last; i++) {
        char host[32];

        (void)snprintf(host, sizeof host, "slow%zu", i);
        start(i, host);
    }
    start(last, "quick");
    assert_int_equal(finish(last), 0);
    start(last, "slow");
    assert_int_equal(start_at(last + 1, "quick", "1"), UV_EAGAIN);
    start(last + 1, "slow");
    is_silent = false;
    assert_int_equal(finish(last + 1), 0);
    start(last + 1, "quick");
}

static void concurrent_lookups_of_a_name_and_port_share_one_call(void **state)
{
    (void)state;
    assert_int_equal(start_at(0, "slow", "2"), 0);
    for (size_t i = 1; i < KV_ARRAY_COUNT(probes); i++) {
        start(i, "slow");
    }
    for (size_t i = 1; i < KV_ARRAY_COUNT(probes); i += 2) {
        lookup_cancel(&probes[i].lookup);
    }
    is_silent = false;
    for (size_t i = 0; i < KV_ARRAY_COUNT(probes); i++) {
        assert_int_equal(finish(i), i % 2 == 1 ? UV_ECANCELED : 0);
    }
    assert_int_equal(calls, 2);
    start(0, "slow");
    assert_int_equal(finish(0), 0);
    assert_int_equal(calls, 3);
}

static void a_loop_closes_at_once_and_the_next_reuses_the_thread(void **state)
{
    (void)state;
    for (int i = 0; i <= LOOKUP_THREADS_MAX; i++) {
        start(0, "slow");
        lookup_cancel(&probes[0].lookup);
        lookup_cancel(&probes[0].lookup);
        assert_int_equal(uv_run(&loop, UV_RUN_NOWAIT), 0);
        assert_int_equal(probes[0].status, UV_ECANCELED);
        assert_int_equal(uv_loop_close(&loop), 0);
        assert_int_equal(uv_loop_init(&loop), 0);
    }
    wait_for(&calls, 1);
}

static void a_cancellation_may_race_with_the_answer(void **state)
{
    (void)state;
    for (int i = 1; i <= 100; i++) {
        start(0, "quick");
        wait_for(&calls, i);
        lookup_cancel(&probes[0].lookup);
        assert_int_equal(finish(0), UV_ECANCELED);
        wait_for(&answers_held, 0);
    }
}

static void errors_become_those_of_libuv(void **state)
{
    static const int codes[][2] = {
        {EAI_AGAIN, UV_EAI_AGAIN},   {EAI_MEMORY, UV_EAI_MEMORY},
        {EAI_NODATA, UV_EAI_NODATA}, {EAI_NONAME, UV_EAI_NONAME},
        {EAI_FAIL, UV_EAI_FAIL},     {EAI_SYSTEM, UV_EMFILE},
    };
    char host[256] = "";

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(codes); i++) {
        (void)snprintf(host, sizeof host, "%d", codes[i][0]);
        start(0, host);
        assert_int_equal(finish(0), codes[i][1]);
    }
    memset(host, 'x', sizeof host - 1);
    assert_int_equal(start_at(0, host, "1"), UV_EINVAL);
    assert_int_equal(start_at(0, "quick", "100000"), UV_EINVAL);
    assert_int_equal(start_at(0, host + 1, "65535"), 0);
}

/* The sanitizers do not support new threads after a fork() with threads. */
#if !defined(__SANITIZE_THREAD__) && !defined(__SANITIZE_ADDRESS__)
static void a_child_repeats_a_pending_lookup_and_exits_during_another(void **state)
{
    int status;
    pid_t child;

    (void)state;
    start(0, "slow");
    (void)fflush(NULL);
    child = fork();
    if (child == 0) {
        (void)alarm(HANG_S / 4);
        KV_ASSERT(uv_loop_fork(&loop) == 0);
        is_silent = false;
        start(1, "slow");
        lookup_cancel(&probes[0].lookup);
        status = finish(0) != UV_ECANCELED || finish(1) != 0;
        is_silent = true;
        start(0, "slow");
        exit(status);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    is_silent = false;
    assert_int_equal(finish(0), 0);
}
#endif

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(names_are_independent_up_to_the_thread_limit),
        TEST(concurrent_lookups_of_a_name_and_port_share_one_call),
        TEST(a_loop_closes_at_once_and_the_next_reuses_the_thread),
        TEST(a_cancellation_may_race_with_the_answer),
        TEST(errors_become_those_of_libuv),
#if !defined(__SANITIZE_THREAD__) && !defined(__SANITIZE_ADDRESS__)
        TEST(a_child_repeats_a_pending_lookup_and_exits_during_another),
#endif
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/lookup", tests, NULL, NULL);
}
