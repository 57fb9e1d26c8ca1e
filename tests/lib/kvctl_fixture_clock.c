/* tests/lib/kvctl_fixture_clock.c - a virtual monotonic clock for one run of kvctl. */
#include "tests/lib/kvctl_fixture_clock.h"

#include <dirent.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>

#include "client/kvctl/coord/lock_guard.h"
#include "tests/lib/kvctl_fixture.h"

enum {
    MS = 1000 * 1000,
    SECOND = 1000 * MS,
    POLL_NS = 1000, /* The duration of a poll, so that no latency is zero. */
    WAITERS_MAX = 64,
    PROCESSES_MAX = 64,
    OBSERVE_US = 1000,
};

/* A thread that waits with a timeout. */
struct waiter {
    _Atomic pid_t tid; /* 0: the slot is free. */
    _Atomic uint64_t until_ns;
};

/* In memory that all processes of a run share. */
struct run_clock {
    _Atomic uint64_t virtual_ns; /* 0 between runs. */
    _Atomic uint64_t offset_ns;  /* Added to real time, to keep the clock monotonic. */
    _Atomic uint64_t polls;      /* Incremented when a poll begins or ends. */
    struct waiter waiters[WAITERS_MAX];
};

/* What one pass over the threads found. */
struct survey {
    enum run_state state;
    uint64_t due_ns;
    uint64_t tids_sum;
    pid_t pids[PROCESSES_MAX];
    size_t pids_count;
};

static struct run_clock *shared;
static int shared_fd = -1;   /* Open only in the test's process. */
static uint64_t next_due_ns; /* From the last observation. */

static _Thread_local int armed_fd;
static _Thread_local uint64_t armed_ns; /* 0: no timerfd is armed. */

/* Leaves private memory in its place, for the threads of a test that failed. */
static void shared_unmap(void)
{
    (void)mmap(shared, sizeof *shared, PROT_READ | PROT_WRITE,
               MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
    if (shared_fd >= 0) {
        (void)close(shared_fd);
    }
}

__attribute__((constructor)) static void shared_map(void)
{
    const char *path = getenv("KV_TEST_RUN_CLOCK");
    int fd = path != NULL ? open(path, O_RDWR | O_CLOEXEC)
                          : memfd_create("clock", MFD_CLOEXEC);

    KV_ASSERT(fd >= 0);
    if (path == NULL) {
        int rc = ftruncate(fd, sizeof *shared);

        KV_ASSERT(rc == 0);
        shared_fd = fd;
    }
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    KV_ASSERT(shared != MAP_FAILED);
    (void)atexit(shared_unmap);
    if (path != NULL) {
        (void)close(fd);
    }
}

/* ---- reading and waiting ---- */

static uint64_t real_ns(void)
{
    struct timespec now;

    (void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * SECOND + (uint64_t)now.tv_nsec;
}

bool run_clock_is_virtual(void)
{
    return shared->virtual_ns != 0;
}

uint64_t run_clock_ns(void)
{
    uint64_t ns;

    if (shared == NULL) { /* In another constructor. */
        return real_ns();
    }
    ns = shared->virtual_ns;
    return ns != 0 ? ns : real_ns() + shared->offset_ns;
}

void run_clock_arm(int timer_fd, uint64_t ns)
{
    armed_fd = timer_fd;
    armed_ns = ns == 0 ? 0 : run_clock_ns() + ns;
}

static struct waiter *waiter_add(uint64_t until_ns)
{
    pid_t tid = (pid_t)syscall(SYS_gettid);

    for (size_t i = 0; i < WAITERS_MAX; i++) {
        pid_t none = 0;

        if (atomic_compare_exchange_strong(&shared->waiters[i].tid, &none, tid)) {
            shared->waiters[i].until_ns = until_ns;
            return &shared->waiters[i];
        }
    }
    KV_UNREACHABLE();
}

static int real_poll(int epoll_fd, struct epoll_event *events, int events_max,
                     int timeout_ms, const sigset_t *mask)
{
    if (epoll_fd < 0) {
        (void)usleep((unsigned)timeout_ms * 1000);
        return 0;
    }
    return (int)syscall(SYS_epoll_pwait, epoll_fd, events, events_max, timeout_ms, mask,
                        _NSIG / 8);
}

int run_clock_poll(int epoll_fd, struct epoll_event *events, int events_max,
                   int timeout_ms, const sigset_t *mask)
{
    static const struct itimerspec at_once = {.it_value.tv_nsec = 1};
    uint64_t ns = shared->virtual_ns;
    uint64_t until_ns =
        timeout_ms < 0 ? UINT64_MAX : (ns / MS + (uint64_t)timeout_ms) * MS;
    bool is_timed = ns != 0 && (timeout_ms >= 0 || armed_ns != 0);
    struct waiter *self;
    int count;

    shared->polls++;
    if (!is_timed) {
        count = real_poll(epoll_fd, events, events_max, timeout_ms, mask);
        shared->polls++;
        return count;
    }
    self = waiter_add(armed_ns != 0 ? KV_MIN(armed_ns, until_ns) : until_ns);
    do {
        if (armed_ns != 0 && run_clock_ns() >= armed_ns) {
            (void)syscall(SYS_timerfd_settime, armed_fd, 0, &at_once, NULL);
            armed_ns = 0;
        }
        count = real_poll(epoll_fd, events, events_max, timeout_ms != 0, mask);
    } while (count == 0 && run_clock_ns() < until_ns);
    self->tid = 0;
    shared->polls++;
    ns = shared->virtual_ns;
    if (ns != 0 && count > 0) {
        (void)atomic_compare_exchange_strong(&shared->virtual_ns, &ns, ns + POLL_NS);
    }
    return count;
}

int run_clock_poll_fds(struct pollfd *fds, nfds_t fds_count, int timeout_ms)
{
    struct timespec limit = {timeout_ms / 1000, (long)(timeout_ms % 1000) * MS};
    uint64_t until_ns = (run_clock_ns() / MS + (uint64_t)timeout_ms) * MS;
    struct waiter *self;
    int count = 0;

    if (timeout_ms <= 0 || !run_clock_is_virtual()) {
        return ppoll(fds, fds_count, timeout_ms < 0 ? NULL : &limit, NULL);
    }
    limit = (struct timespec){.tv_nsec = MS};
    self = waiter_add(until_ns);
    for (int ms = 0; count == 0 && ms < timeout_ms && run_clock_ns() < until_ns; ms++) {
        count = ppoll(fds, fds_count, &limit, NULL);
    }
    self->tid = 0;
    return count;
}

/* ---- driving the clock ---- */

void run_clock_begin(void)
{
    char path[64];

    (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", getpid(), shared_fd);
    armed_ns = 0;
    shared->virtual_ns = (run_clock_ns() / MS + 1) * MS;
    assert_int_equal(setenv("KV_TEST_RUN_CLOCK", path, 1), 0);
}

void run_clock_end(void)
{
    uint64_t real = real_ns(), ns = shared->virtual_ns;

    (void)unsetenv("KV_TEST_RUN_CLOCK");
    armed_ns = 0;
    shared->offset_ns = KV_MAX(ns, real) - real;
    shared->virtual_ns = 0;
    for (size_t i = 0; i < WAITERS_MAX; i++) {
        pid_t tid = shared->waiters[i].tid;

        if (tid != 0 && kill(tid, 0) != 0) { /* It was killed while it waited. */
            (void)atomic_compare_exchange_strong(&shared->waiters[i].tid, &tid, 0);
        }
    }
}

/* Reads /proc/PID/task/TID/NAME. Returns false if the thread has exited. */
static bool task_read(pid_t pid, pid_t tid, const char *name, char *out, size_t room)
{
    char path[64];
    ssize_t len;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%d/task/%d/%s", pid, tid, name);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    len = read(fd, out, room - 1);
    (void)close(fd);
    out[len > 0 ? len : 0] = '\0';
    return len >= 0;
}

/* Returns whether the thread waits for the clock or has children. */
static bool thread_survey(struct survey *s, pid_t pid, pid_t tid)
{
    char stat[512], children[512];
    const char *name_end;
    bool waits = false;
    char *at = children;

    if (!task_read(pid, tid, "stat", stat, sizeof stat) ||
        (name_end = strrchr(stat, ')')) == NULL || name_end[2] != 'S' ||
        !task_read(pid, tid, "children", children, sizeof children)) {
        s->state = RUN_BUSY;
        return true;
    }
    s->tids_sum += (uint64_t)tid;
    waits = strstr(stat, "(" LOCK_GUARD_NAME ")") != NULL; /* It is no command. */
    for (pid_t child; (child = (pid_t)strtol(at, &at, 10)) > 0; waits = true) {
        KV_ASSERT(s->pids_count < PROCESSES_MAX);
        s->pids[s->pids_count++] = child;
    }
    for (size_t i = 0; i < WAITERS_MAX; i++) {
        if (shared->waiters[i].tid == tid) {
            uint64_t until_ns = shared->waiters[i].until_ns;

            s->due_ns = KV_MIN(s->due_ns, until_ns);
            waits = true;
        }
    }
    return waits;
}

static void process_survey(struct survey *s, pid_t pid, pid_t kvctl)
{
    pid_t self = (pid_t)syscall(SYS_gettid);
    bool waits = pid == getpid() || pid == kvctl;
    char path[32];
    DIR *tasks;

    (void)snprintf(path, sizeof path, "/proc/%d/task", pid);
    tasks = opendir(path);
    if (tasks == NULL) {
        s->state = RUN_BUSY;
        return;
    }
    for (const struct dirent *e; (e = readdir(tasks)) != NULL;) {
        pid_t tid = (pid_t)strtol(e->d_name, NULL, 10);

        if (tid > 0 && tid != self && thread_survey(s, pid, tid)) {
            waits = true;
        }
    }
    (void)closedir(tasks);
    if (!waits && s->state == RUN_IDLE) {
        s->state = RUN_IN_COMMAND;
    }
}

static struct survey survey_take(pid_t kvctl)
{
    struct survey s = {
        .state = RUN_IDLE, .due_ns = UINT64_MAX, .pids = {getpid()}, .pids_count = 1};

    if (kvctl != getpid()) { /* The child of this thread, which is skipped. */
        s.pids[s.pids_count++] = kvctl;
    }
    for (size_t i = 0; i < s.pids_count && s.state != RUN_BUSY; i++) {
        process_survey(&s, s.pids[i], kvctl);
    }
    if (s.due_ns <= run_clock_ns()) {
        s.state = RUN_BUSY;
    }
    return s;
}

/* A survey is not atomic, so two in a row must agree. */
enum run_state run_clock_observe(pid_t kvctl)
{
    uint64_t polls = shared->polls;
    struct survey first = survey_take(kvctl), second;

    (void)usleep(OBSERVE_US);
    if (first.state == RUN_BUSY || polls != shared->polls) {
        return RUN_BUSY;
    }
    second = survey_take(kvctl);
    next_due_ns = second.due_ns;
    return second.state == first.state && second.tids_sum == first.tids_sum &&
                   polls == shared->polls
               ? second.state
               : RUN_BUSY;
}

void run_clock_advance(uint64_t ms_max)
{
    uint64_t ns = shared->virtual_ns;

    if (next_due_ns != UINT64_MAX && next_due_ns > ns) {
        shared->virtual_ns = KV_MIN(next_due_ns, ns + ms_max * MS);
    }
}
