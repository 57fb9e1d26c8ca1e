/* tests/lib/fake_server_fixture_clock.c - a virtual monotonic clock for real sockets.
 *
 * Only the test's thread advances the clock: in uv_sleep() or an event loop's poll,
 * after every fake server has handled all its input and due timers. A stalled thread
 * therefore takes no time, and each loop iteration sees all replies that are due. The
 * clock also stops during a DNS lookup.
 *
 * A child process cannot observe its parent's servers, so its clock runs CHILD_SLOWDOWN
 * times slower than real time instead.
 *
 * These definitions take precedence over those of libc and libuv. */
#include "tests/lib/fake_server_fixture.h"

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/io/lookup.h"

enum {
    MS = 1000 * 1000,
    ITERATION_NS = 10 * 1000, /* Lets time pass in a loop that never blocks. */
    /* The kernel may deliver packets late, so time passes in steps, and each step waits
     * for a fraction of its length in real time. */
    STEP_NS = 10 * MS,
    SPEEDUP = 10,
    CHILD_SLOWDOWN = 60,
};

/* A server's thread that is blocked in its poll. */
struct waiter {
    struct waiter *next;
    int epoll_fd;
    uint64_t until_ns;
};

static _Atomic uint64_t now_ns = 1000 * 1000 * (uint64_t)MS;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t waiter_added = PTHREAD_COND_INITIALIZER;
static struct waiter *waiters; /* Guarded by `lock`. */

static pid_t test_pid;
static _Thread_local bool is_test_thread;
static uint32_t lookups; /* In flight. */
static lookup_done_fn *on_lookup;

__attribute__((constructor)) static void clock_init(void)
{
    const char *inherited = getenv("KV_TEST_CLOCK_PID");
    char text[16];

    test_pid = inherited != NULL ? (pid_t)strtol(inherited, NULL, 10) : getpid();
    (void)snprintf(text, sizeof text, "%d", (int)test_pid);
    (void)setenv("KV_TEST_CLOCK_PID", text, 1);
    is_test_thread = true;
}

/* Waits up to `real_ns` for input. With fd -1, it only sleeps. */
static bool input_wait(int fd, uint64_t real_ns)
{
    const struct timespec limit = {(time_t)(real_ns / 1000 / MS),
                                   (long)(real_ns % (1000 * (uint64_t)MS))};

    return ppoll(&(struct pollfd){fd, POLLIN, 0}, 1, &limit, NULL) > 0;
}

/* ---- the servers ---- */

/* Leaves the events queued, so that servers_settle() sees them until the thread is no
 * longer listed. */
static void server_wait(int epoll_fd, uint64_t until_ns)
{
    struct waiter self = {.epoll_fd = epoll_fd, .until_ns = until_ns};
    uint64_t recheck_ns = until_ns == UINT64_MAX ? 1000 * MS : MS;
    struct waiter **link = &waiters;

    (void)pthread_mutex_lock(&lock);
    self.next = waiters;
    waiters = &self;
    (void)pthread_cond_signal(&waiter_added);
    (void)pthread_mutex_unlock(&lock);
    while (now_ns < until_ns && !input_wait(epoll_fd, recheck_ns)) {
    }
    (void)pthread_mutex_lock(&lock);
    while (*link != &self) {
        link = &(*link)->next;
    }
    *link = self.next;
    (void)pthread_mutex_unlock(&lock);
}

static uint32_t idle_count(uint64_t *out_due_ns)
{
    uint32_t count = 0;

    *out_due_ns = UINT64_MAX;
    for (const struct waiter *w = waiters; w != NULL; w = w->next) {
        count += now_ns < w->until_ns && !input_wait(w->epoll_fd, 0);
        *out_due_ns = KV_MIN(*out_due_ns, w->until_ns);
    }
    return count;
}

/* Waits until all servers are idle. Returns the time of their next timer. */
static uint64_t servers_settle(void)
{
    uint64_t due_ns = UINT64_MAX;

    if (getpid() == test_pid) {
        (void)pthread_mutex_lock(&lock);
        while (idle_count(&due_ns) < fake_server_count()) {
            (void)pthread_cond_wait(&waiter_added, &lock);
        }
        (void)pthread_mutex_unlock(&lock);
    }
    return due_ns;
}

/* ---- the test's thread ---- */

/* Advances the clock to `until_ns`, or until `fd` has input. */
static void time_pass(int fd, uint64_t until_ns)
{
    uint64_t due_ns = servers_settle();

    while (now_ns < until_ns) {
        uint64_t step_ns = KV_MIN(KV_MIN(until_ns, due_ns) - now_ns, (uint64_t)STEP_NS);

        if (input_wait(fd, getpid() == test_pid ? step_ns / SPEEDUP
                                                : step_ns * CHILD_SLOWDOWN)) {
            return;
        }
        now_ns += lookups == 0 ? step_ns : 0;
        due_ns = servers_settle();
    }
}

/* ---- libc and libuv ---- */

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    uint64_t ns = now_ns;

    if (clock_id != CLOCK_MONOTONIC && clock_id != CLOCK_MONOTONIC_COARSE) {
        return (int)syscall(SYS_clock_gettime, clock_id, tp);
    }
    *tp =
        (struct timespec){(time_t)(ns / 1000 / MS), (long)(ns % (1000 * (uint64_t)MS))};
    return 0;
}

int epoll_pwait(int epfd, struct epoll_event *events, int maxevents, int timeout,
                const sigset_t *ss)
{
    uint64_t until_ns = timeout < 0 ? UINT64_MAX : now_ns + (uint64_t)timeout * MS;
    int count;

    do {
        if (is_test_thread) {
            time_pass(epfd, until_ns);
        } else if (timeout != 0) {
            server_wait(epfd, until_ns);
        }
        count =
            (int)syscall(SYS_epoll_pwait, epfd, events, maxevents, 0, ss, _NSIG / 8);
    } while (count == 0 && now_ns < until_ns);
    now_ns += is_test_thread && lookups == 0 ? ITERATION_NS : 0;
    return count;
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return epoll_pwait(epfd, events, maxevents, timeout, NULL);
}

void uv_sleep(unsigned msec)
{
    if (is_test_thread && lookups == 0) {
        time_pass(-1, now_ns + (uint64_t)msec * MS);
    } else {
        (void)input_wait(-1, (uint64_t)msec * MS);
    }
}

static void lookup_done(struct lookup *req, int status, const struct addrinfo *res)
{
    lookups--;
    on_lookup(req, status, res);
}

__typeof__(lookup_start) __real_lookup_start, __wrap_lookup_start;

/* Only libkv calls it, always with the same callback. */
int __wrap_lookup_start(uv_loop_t *loop, struct lookup *lookup, lookup_done_fn *on_done,
                        const char *host, const char *port)
{
    int rc = __real_lookup_start(loop, lookup, lookup_done, host, port);

    on_lookup = on_done;
    lookups += rc == 0;
    return rc;
}
