/* tests/lib/kvctl_fixture_os.c - the fake clock and fake system calls. These
 * definitions take precedence over those of libc and libuv. */
#include "tests/lib/kvctl_fixture.h"

#include <dlfcn.h>
#include <limits.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>

#include "client/client.h"
#include "tests/lib/kvctl_fixture_clock.h"

enum {
    SHORT_TIMER_MS = 20, /* libkv's timers below this are not deadlines. */
    NEVER_MS = RUN_SECONDS_MAX * 1000,
};

struct fake_clock fake_clock;
struct fake_os fake_os;
_Thread_local struct loop_hooks loop_hooks;

static _Thread_local uv_timer_cb hooked_callback;
static _Thread_local uint64_t last_timeout_ms;
static bool may_be_ahead;

void next_symbol(const char *name, void *out)
{
    void *found = dlsym(RTLD_NEXT, name);

    KV_ASSERT(found != NULL);
    memcpy(out, &found, sizeof found);
}

/* ---- the clock ---- */

__attribute__((constructor)) static void clock_init(void)
{
    may_be_ahead = getenv("KV_TEST_AHEAD") != NULL;
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    uint64_t ms = fake_clock.date_ms + fake_clock.elapsed_ms;

    if (clock_id == CLOCK_MONOTONIC || clock_id == CLOCK_MONOTONIC_COARSE) {
        uint64_t ns = run_clock_ns();

        *tp = (struct timespec){(time_t)(ns / 1000000000), (long)(ns % 1000000000)};
        return 0;
    }
    if (clock_id != CLOCK_REALTIME || fake_clock.date_ms == 0) {
        return (int)syscall(SYS_clock_gettime, clock_id, tp);
    }
    *tp = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    return 0;
}

/* OpenSSL validates certificates with this. */
time_t fake_time(time_t *out) __asm__("time");
time_t fake_time(time_t *out)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    if (out != NULL) {
        *out = now.tv_sec;
    }
    return now.tv_sec;
}

uint64_t uv_hrtime(void)
{
    struct stat st;
    uint64_t ms;

    if (fake_clock.is_frozen) {
        ms = atomic_fetch_add(&fake_clock.elapsed_ms, fake_clock.step_ms);
        return (FROZEN_BEGIN_MS + ms) * 1000000;
    }
    ms = may_be_ahead && stat("ahead", &st) == 0 ? (uint64_t)st.st_size : 0;
    return run_clock_ns() + ms * 1000000;
}

uint64_t uv_now(const uv_loop_t *loop)
{
    uint64_t (*real)(const uv_loop_t *);

    next_symbol("uv_now", &real);
    return fake_clock.is_frozen ? FROZEN_BEGIN_MS + fake_clock.elapsed_ms : real(loop);
}

void uv_sleep(unsigned msec)
{
    if (fake_clock.timers == TIMERS_REAL) {
        (void)run_clock_poll(-1, NULL, 0, (int)msec, NULL);
    } else {
        fake_clock.elapsed_ms += msec;
    }
}

int epoll_pwait(int epfd, struct epoll_event *events, int maxevents, int timeout,
                const sigset_t *ss)
{
    return run_clock_poll(epfd, events, maxevents, timeout, ss);
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return run_clock_poll(epfd, events, maxevents, timeout, NULL);
}

int fake_poll(struct pollfd *fds, nfds_t count, int timeout_ms) __asm__("poll");
int fake_poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    return run_clock_poll_fds(fds, count, timeout_ms);
}

/* kvctl sets only relative timers that expire once. */
int timerfd_settime(int ufd, int flags, const struct itimerspec *utmr,
                    struct itimerspec *otmr)
{
    static const struct itimerspec disarmed;

    if (run_clock_is_virtual()) {
        run_clock_arm(ufd, (uint64_t)utmr->it_value.tv_sec * 1000000000 +
                               (uint64_t)utmr->it_value.tv_nsec);
        utmr = &disarmed;
    }
    return (int)syscall(SYS_timerfd_settime, ufd, flags, utmr, otmr);
}

/* Returns how long a timer waits in real time. Only libkv's timers have `data`. */
static uint64_t real_timeout_ms(const uv_timer_t *timer, uint64_t ms)
{
    enum fake_timers mode = fake_clock.timers;

    if (mode == TIMERS_REAL) {
        return ms;
    }
    if (timer->data != NULL) {
        return ms < SHORT_TIMER_MS ? ms : NEVER_MS;
    }
    fake_clock.elapsed_ms += mode == TIMERS_HOLD ? 0 : ms;
    return mode == TIMERS_SKIP ? 0 : ms;
}

static void hooked_tick(uv_timer_t *timer)
{
    loop_hooks.on_tick();
    hooked_callback(timer);
}

int uv_timer_start(uv_timer_t *handle, uv_timer_cb cb, uint64_t timeout,
                   uint64_t repeat)
{
    int (*real)(uv_timer_t *, uv_timer_cb, uint64_t, uint64_t);

    next_symbol("uv_timer_start", &real);
    last_timeout_ms = timeout;
    if (repeat == 0 || loop_hooks.on_tick == NULL || cb == hooked_tick) {
        return real(handle, cb, real_timeout_ms(handle, timeout), repeat);
    }
    hooked_callback = cb;
    return real(handle, hooked_tick, timeout, 1);
}

int uv_run(uv_loop_t *loop, uv_run_mode mode)
{
    const struct ctl *ctl = loop_hooks.ctl;
    int (*real)(uv_loop_t *, uv_run_mode);

    next_symbol("uv_run", &real);
    if (loop_hooks.on_wait != NULL && mode == UV_RUN_ONCE && ctl != NULL &&
        (ctl->client == NULL || ctl->client->calls_count == 0) &&
        !loop_hooks.on_wait(last_timeout_ms)) {
        mode = UV_RUN_NOWAIT;
    }
    return real(loop, mode);
}

/* ---- the operating system ---- */

int raise(int sig)
{
    if (!fake_os.traps_raise) {
        return pthread_kill(pthread_self(), sig);
    }
    fake_os.raised = sig;
    return 0;
}

int uv_random(uv_loop_t *loop, uv_random_t *req, void *buf, size_t buflen,
              unsigned flags, uv_random_cb cb)
{
    int (*real)(uv_loop_t *, uv_random_t *, void *, size_t, unsigned, uv_random_cb);
    uint64_t salt = fake_os.is_following ? fake_clock.elapsed_ms << 8 : 0;

    if (!fake_os.is_enabled) {
        next_symbol("uv_random", &real);
        return real(loop, req, buf, buflen, flags, cb);
    }
    for (size_t i = 0; i < buflen; i++) {
        ((uint8_t *)buf)[i] = (uint8_t)(0x94 + 0x1b * i + (salt >> 8 * (i % 8)));
    }
    return 0;
}

int isatty(int fd)
{
    struct termios how;

    return (fd == STDERR_FILENO && fake_os.has_terminal) || tcgetattr(fd, &how) == 0;
}

int statvfs(const char *restrict file, struct statvfs *restrict buf)
{
    int (*real)(const char *, struct statvfs *);

    if (!fake_os.is_enabled) {
        next_symbol("statvfs", &real);
        return real(file, buf);
    }
    *buf = (struct statvfs){.f_frsize = 3, .f_bavail = fake_os.free_blocks};
    return fake_os.free_blocks == 0 ? -1 : 0;
}

/* Writes " up to FIELD" for a JSON line that is the last one of a file. */
static void last_line_name(const char *path, char out[32])
{
    static char text[OUT_MAX];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t len = read(fd, text, sizeof text - 1);
    const char *line = len > 0 ? memrchr(text, '{', (size_t)len) : NULL;

    if (line != NULL) {
        text[len] = '\0';
        (void)snprintf(out, 32, " up to %.*s", (int)strcspn(line + 2, "\""), line + 2);
    }
    (void)close(fd);
}

int fsync(int fd)
{
    char link[32], path[PATH_MAX] = "", last[32] = "";
    size_t used = strlen(fake_os.synced);

    if (!fake_os.is_enabled) {
        return (int)syscall(SYS_fsync, fd);
    }
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    (void)!readlink(link, path, sizeof path - 1);
    if (fake_os.is_following) {
        last_line_name(path, last);
    }
    (void)snprintf(fake_os.synced + used, sizeof fake_os.synced - used,
                   "synced %.400s%s\n", path, last);
    errno = fake_os.sync_error;
    return ++fake_os.syncs_count == fake_os.sync_fails ? -1 : 0;
}
