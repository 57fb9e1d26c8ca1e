/* tests/lib/held.c - a test program that ends with memory of ours or open files fails.
 *
 * The Makefile links this file into each program of unit tests, which need to do
 * nothing for it. When main() returns, what was taken through common/base/arena.h must
 * have gone back, each file, socket and timer must be closed, and no file mapped. What
 * was open in the beginning must be open still, and nobody may close what is not open:
 * with a little less luck that is somebody else's file.
 * Programs that fail anyway are left alone, because a failed test leaves its things
 * behind; so are children that a test forks.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/base/arena.h"

#ifdef KV_DEBUG_CHECKS
/* Closes libuv's own pipe for signals, in programs that have libuv. */
__attribute__((weak)) void uv_library_shutdown(void);

enum {
    FILES_LOOKED_AT = 1024
};

static struct stat began[FILES_LOOKED_AT]; /* st_nlink 0: was not open. */

#ifndef __SANITIZE_THREAD__ /* It has a close() of its own. */
int close(int fd)
{
    int rc = (int)syscall(SYS_close, fd);
    /* Whoever starts a program may have closed its streams. */
    bool was_open = rc == 0 || errno != EBADF || fd <= STDERR_FILENO;

    KV_ASSERT(was_open);
    return rc;
}
#endif

/* The file behind a descriptor; st_nlink 0: none. */
static struct stat file_of(int fd)
{
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return (struct stat){0};
    }
    st.st_nlink = 1;
    return st;
}

/* Says which file is open now and was not, or the other way round, if there is one. */
static bool files_differ(void)
{
    for (int fd = 0; fd < FILES_LOOKED_AT; fd++) {
        char path[32], name[256] = "";
        struct stat now = file_of(fd);

        /* What is opened first takes the place of a stream that was closed. */
        if (fd <= STDERR_FILENO && began[fd].st_nlink == 0) {
            continue;
        }
        if (now.st_nlink != began[fd].st_nlink || now.st_ino != began[fd].st_ino ||
            now.st_dev != began[fd].st_dev) {
            (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
            (void)!readlink(path, name, sizeof name - 1);
            printf("[  FAILED  ] files: %d (%s) was %s\n", fd, name,
                   began[fd].st_nlink == 0 ? "not closed" : "another file, or open");
            return true;
        }
    }
    return false;
}

/* Says what is still mapped that others see, too, if there is anything: a file, or a
 * ring of the kernel. Shared libraries are mapped for this program alone. */
static bool maps_are_left(void)
{
    FILE *maps = fopen("/proc/self/maps", "r");
    char line[512];
    bool found = false;

    while (maps != NULL && !found && fgets(line, sizeof line, maps) != NULL) {
        const char *permissions = strchr(line, ' '); /* "begin-end rw-s ..." */

        found = permissions != NULL && strlen(permissions) > 4 && permissions[4] == 's';
    }
    if (maps != NULL) {
        (void)fclose(maps);
    }
    if (found) {
        printf("[  FAILED  ] memory: a map was not given back: %s", line);
    }
    return found;
}

static void held_check(int status, void *pid)
{
    struct kv_mem_held held = kv_mem_held();

    if (status != 0 || getpid() != (pid_t)(intptr_t)pid) {
        return;
    }
    if (held.objects > 0) {
        printf("[  FAILED  ] memory: %zu objects with %zu bytes were not given back\n",
               held.objects, held.bytes);
    } else {
        if (uv_library_shutdown != NULL) {
            uv_library_shutdown();
        }
        if (!files_differ() && !maps_are_left()) {
            return;
        }
    }
    fflush(NULL);
    _exit(1);
}

__attribute__((constructor)) static void held_begin(void)
{
    for (int fd = 0; fd < FILES_LOOKED_AT; fd++) {
        began[fd] = file_of(fd);
    }
    KV_ASSERT(on_exit(held_check, (void *)(intptr_t)getpid()) == 0);
}
#endif
