/* tests/lib/held.c - fails a test program that leaks memory, descriptors or mappings.
 *
 * The Makefile links this file into every unit test program. When main() returns, all
 * memory from common/base/arena.h must be freed, all files, sockets and timers closed,
 * and no file mapped. Descriptors that were open at the start must still be open.
 * Closing a closed descriptor also fails, because its number could have been reused.
 *
 * Programs that already fail are exempt, because a failed test skips its cleanup. So
 * are forked children. */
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

#ifndef __SANITIZE_THREAD__ /* ThreadSanitizer intercepts close(). */
int close(int fd)
{
    int rc = (int)syscall(SYS_close, fd);
    /* The parent may have closed the standard streams. */
    bool was_open = rc == 0 || errno != EBADF || fd <= STDERR_FILENO;

    KV_ASSERT(was_open);
    return rc;
}
#endif

/* Returns the descriptor's file; st_nlink is 0 if it is closed. */
static struct stat file_of(int fd)
{
    struct stat st;

    if (fstat(fd, &st) != 0) {
        return (struct stat){0};
    }
    st.st_nlink = 1;
    return st;
}

/* Reports descriptors opened or closed since the start. Returns true if there are
 * any. */
static bool files_differ(void)
{
    for (int fd = 0; fd < FILES_LOOKED_AT; fd++) {
        char path[32], name[256] = "";
        struct stat now = file_of(fd);

        /* The first open() reuses the number of a closed standard stream. */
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

/* Reports remaining shared mappings: files and kernel rings. Shared libraries are
 * mapped privately, so they do not count. Nor does the list of iconv's converters,
 * which glibc never unmaps. */
static bool maps_are_left(void)
{
    FILE *maps = fopen("/proc/self/maps", "r");
    char line[512];
    bool found = false;

    while (maps != NULL && !found && fgets(line, sizeof line, maps) != NULL) {
        const char *permissions = strchr(line, ' '); /* "begin-end rw-s ..." */

        found = permissions != NULL && strlen(permissions) > 4 &&
                permissions[4] == 's' && strstr(line, "/gconv-modules.cache") == NULL;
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
