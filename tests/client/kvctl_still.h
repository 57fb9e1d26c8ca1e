/* tests/client/kvctl_still.h - a world in which kvctl does the same each time.
 *
 * Definitions, not declarations: include it in one file of a test program, whose own
 * symbols win over those of libc and libuv. The clocks stand still but for kvctl's own
 * pauses, which take no real time, and for still_pass(). So deadlines and dates are
 * exact, and a slow machine changes nothing. Random numbers of libuv are all alike,
 * syncs are noted, and so is a SIGINT that would end kvctl.
 *
 * Threads:  the clock any; the rest the test's.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_STILL_H
#define KV_TESTS_CLIENT_KVCTL_STILL_H

#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#include "tests/client/kvctl_box.h"

#define MODEL_DATE_MS UINT64_C(1709618828123) /* 2024-03-05T06:07:08.123Z */

enum {
    STILL_BEGIN_MS = 7000 * 1000, /* Of the steady clock. */
    STILL_NEVER_MS = RUN_SECONDS_MAX * 1000,
    STILL_SHORT_MS = 20,
};

enum still_pace {
    TIMERS_SKIP, /* A pause is over at once. */
    TIMERS_HOLD, /* kvctl waits for a thread, which takes no time. */
    TIMERS_WAIT, /* It waits for a process: pauses are real. */
};

static _Atomic uint64_t still_ms; /* Since the command began. */
static _Atomic int still_pace;
static struct {
    bool has_terminal; /* At stderr. */
    int raised;
    uint64_t free_blocks; /* Of three bytes, on each disk; 0: nobody knows. */
    int syncs_count;
    int sync_fails, sync_error; /* The one with this number, from 1. */
    char synced[1024];          /* A line each. */
} still;

static inline void still_pass(uint64_t ms)
{
    still_ms += ms;
}

uint64_t uv_hrtime(void)
{
    return (STILL_BEGIN_MS + still_ms) * 1000 * 1000;
}

void uv_sleep(unsigned msec)
{
    still_pass(msec);
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    uint64_t ms;

    if (clock_id != CLOCK_REALTIME) {
        return (int)syscall(SYS_clock_gettime, clock_id, tp);
    }
    ms = MODEL_DATE_MS + still_ms;
    *tp = (struct timespec){(time_t)(ms / 1000), (long)(ms % 1000) * 1000 * 1000};
    return 0;
}

/* The timers of libkv have an owner, and never end a call. The other one is a pause. */
int uv_timer_start(uv_timer_t *handle, uv_timer_cb cb, uint64_t timeout,
                   uint64_t repeat)
{
    int (*real)(uv_timer_t *, uv_timer_cb, uint64_t, uint64_t);
    void *found = dlsym(RTLD_NEXT, "uv_timer_start");
    int pace = still_pace;

    memcpy((void *)&real, (void *)&found, sizeof real);
    if (handle->data != NULL) {
        timeout = timeout < STILL_SHORT_MS ? timeout : STILL_NEVER_MS;
    } else if (pace != TIMERS_HOLD) {
        still_pass(timeout);
        timeout = pace == TIMERS_SKIP ? 0 : timeout;
    }
    return real(handle, cb, timeout, repeat);
}

int uv_random(uv_loop_t *loop, uv_random_t *req, void *buf, size_t buflen,
              unsigned flags, uv_random_cb cb)
{
    (void)loop;
    (void)req;
    (void)flags;
    (void)cb;
    for (size_t i = 0; i < buflen; i++) {
        ((uint8_t *)buf)[i] = (uint8_t)(0x94 + 0x1b * i);
    }
    return 0;
}

int isatty(int fd)
{
    struct termios how;

    return (fd == STDERR_FILENO && still.has_terminal) || tcgetattr(fd, &how) == 0;
}

int raise(int sig)
{
    still.raised = sig;
    return sig == SIGINT ? 0 : kill(getpid(), sig);
}

int statvfs(const char *restrict file, struct statvfs *restrict buf)
{
    (void)file;
    *buf = (struct statvfs){.f_frsize = 3, .f_bavail = still.free_blocks};
    return still.free_blocks == 0 ? -1 : 0;
}

int fsync(int fd)
{
    char link[32], path[PATH_MAX] = "";
    size_t used = strlen(still.synced);

    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    (void)!readlink(link, path, sizeof path - 1);
    (void)snprintf(still.synced + used, sizeof still.synced - used, "synced %.400s\n",
                   path);
    errno = still.sync_error;
    return ++still.syncs_count == still.sync_fails ? -1 : 0;
}

#endif
