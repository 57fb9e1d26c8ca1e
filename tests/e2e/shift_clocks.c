/* tests/e2e/shift_clocks.c - a library for LD_PRELOAD that advances a process's clocks
 * by as many seconds as the file $KV_SHIFT_FILE has bytes. */
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t id, struct timespec *out)
{
    const char *path = getenv("KV_SHIFT_FILE");
    int rc = (int)syscall(SYS_clock_gettime, id, out);
    struct stat file;

    if (rc == 0 && id != CLOCK_THREAD_CPUTIME_ID && path != NULL &&
        stat(path, &file) == 0) {
        out->tv_sec += file.st_size;
    }
    return rc;
}
