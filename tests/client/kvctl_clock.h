/* tests/client/kvctl_clock.h - a clock of kvctl that its commands can put forward.
 *
 * With KV_TEST_AHEAD in the environment it is ahead by as many ms as the file `ahead`
 * has bytes. Timers keep their time: SIGCHLD makes kvctl look at the clock.
 * A definition, which wins over libuv's: include it in one file of a test program.
 *
 * Threads:  any.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_CLOCK_H
#define KV_TESTS_CLIENT_KVCTL_CLOCK_H

#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <uv.h>

static bool clock_may_be_ahead;

__attribute__((constructor)) static void clock_begin(void)
{
    clock_may_be_ahead = getenv("KV_TEST_AHEAD") != NULL;
}

uint64_t uv_hrtime(void)
{
    struct timespec now;
    struct stat st;
    uint64_t ms =
        clock_may_be_ahead && stat("ahead", &st) == 0 ? (uint64_t)st.st_size : 0;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec + ms * 1000000;
}

#endif
