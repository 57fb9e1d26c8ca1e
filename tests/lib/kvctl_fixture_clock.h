/* tests/lib/kvctl_fixture_clock.h - a virtual monotonic clock for one run of kvctl.
 *
 * kvctl, its descendants and the fake servers share the clock. It advances only while
 * all their threads are blocked, so a stall takes no time. It also stops while kvctl
 * runs a command, unless that command waits for the clock too. Between runs, time is
 * real. */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_CLOCK_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_CLOCK_H

#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/types.h>

/* ---- for the thread that drives the clock ---- */

enum run_state {
    RUN_BUSY,
    RUN_IN_COMMAND, /* All threads are blocked, but a command may go on by itself. */
    RUN_IDLE,       /* Only a signal or the clock can wake a thread. */
};

void run_clock_begin(void);
void run_clock_end(void);
/* Watches this process and its descendants for a moment. `kvctl` may be getpid(). */
enum run_state run_clock_observe(pid_t kvctl);
/* Advances to the next timer, but by at most `ms_max`. Call it after RUN_IDLE. */
void run_clock_advance(uint64_t ms_max);

/* ---- for the fake system calls ---- */

bool run_clock_is_virtual(void);
uint64_t run_clock_ns(void);
/* epoll_pwait() on this clock. With `epoll_fd` -1, it only sleeps. */
int run_clock_poll(int epoll_fd, struct epoll_event *events, int events_max,
                   int timeout_ms, const sigset_t *mask);
/* poll() that times out on this clock or in real time, whichever is first. kvctl also
 * uses poll() to check on a command, during which this clock stops. */
int run_clock_poll_fds(struct pollfd *fds, nfds_t fds_count, int timeout_ms);
/* Makes a timerfd that the calling thread polls expire after `ns`; 0 disarms it. */
void run_clock_arm(int timer_fd, uint64_t ns);

#endif
