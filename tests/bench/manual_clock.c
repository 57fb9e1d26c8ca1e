/* tests/bench/manual_clock.c - a preloaded library with which instructions.py controls
 * a node's clock, so that the node's work does not depend on the machine's speed.
 *
 * An idle event loop reads one byte from stdin. 0 dumps callgrind's counts and starts
 * counting anew. Any other value advances all clocks by that many milliseconds. */
#include <poll.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

/* Far beyond the kernel's monotonic clock, so that no timed wait of a thread ends. */
static _Atomic int64_t now_ms = INT64_C(1800000000000);

int clock_gettime(clockid_t clock, struct timespec *out)
{
    int64_t ms = atomic_load(&now_ms);

    (void)clock;
    *out = (struct timespec){ms / 1000, ms % 1000 * 1000000};
    return 0;
}

int epoll_pwait(int epfd, struct epoll_event *events, int max, int timeout,
                const sigset_t *mask)
{
    struct pollfd fds[] = {{epfd, POLLIN, 0}, {STDIN_FILENO, POLLIN, 0}};
    uint8_t command;

    (void)mask;
    if (timeout != 0 && poll(fds, 2, -1) > 0 && fds[1].revents != 0) {
        if (read(STDIN_FILENO, &command, 1) != 1) {
            _exit(1);
        }
        if (command == 0) {
            CALLGRIND_START_INSTRUMENTATION;
            CALLGRIND_DUMP_STATS;
        }
        atomic_fetch_add(&now_ms, command);
    }
    return (int)syscall(SYS_epoll_pwait, epfd, events, max, 0, NULL, 0);
}

int epoll_wait(int epfd, struct epoll_event *events, int max, int timeout)
{
    return epoll_pwait(epfd, events, max, timeout, NULL);
}
