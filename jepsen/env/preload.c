/* jepsen/env/preload.c - where kvd and the disk layer are, and how they are joined. */
#include "jepsen/env/preload.h"

#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/check.h"

enum {
    PRELOAD_UP = 4, /* Folders looked into. */
    PRELOAD_NAME_BYTES = 32,
};

/* Writes the path `dir`, `below`, `name`, and returns whether it is a readable file. */
static bool file_find(const char *dir, const char *below, const char *name, char *out,
                      size_t room)
{
    int len = snprintf(out, room, "%s/%s%s", dir, below, name);
    struct stat st;

    return len > 0 && (size_t)len < room && stat(out, &st) == 0 &&
           S_ISREG(st.st_mode) && access(out, R_OK) == 0;
}

static bool is_world_writable(const char *dir)
{
    struct stat st;

    return stat(dir, &st) == 0 && (st.st_mode & S_IWOTH) != 0;
}

bool preload_beside(const char *name, char *out, size_t room)
{
    char dir[PATH_MAX];
    ssize_t len = readlink("/proc/self/exe", dir, sizeof dir - 1);

    if (len <= 0) {
        return false;
    }
    dir[len] = '\0';
    for (int up = 0; up < PRELOAD_UP; up++) {
        char *slash = strrchr(dir, '/');

        if (slash == NULL) {
            return false;
        }
        *slash = '\0';
        /* The file will be executed, and in /tmp it could be any user's. */
        if (up > 0 && is_world_writable(dir)) {
            return false;
        }
        if (up == 1 && file_find(dir, "lib/kvjepsen/", name, out, room)) {
            return true;
        }
        if (file_find(dir, "", name, out, room)) {
            return true;
        }
    }
    return false;
}

/* Finds the name of a sanitizer's runtime, "libasan.so.8", in a program's bytes. */
static void runtime_find(const char *map, size_t bytes, char out[PRELOAD_NAME_BYTES])
{
    static const char *const names[] = {"libasan.so.", "libtsan.so."};

    out[0] = '\0';
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        size_t len = strlen(names[i]);
        const char *at = map;

        while ((at = memmem(at, (size_t)(map + bytes - at), names[i], len)) != NULL) {
            size_t left = (size_t)(map + bytes - at);

            /* Without its number it is this table, when the program is ours. */
            if (left > len && at[len] >= '0' && at[len] <= '9') {
                snprintf(out, PRELOAD_NAME_BYTES, "%.*s", (int)strnlen(at, left), at);
                return;
            }
            at += len;
        }
    }
}

bool preload_text(const char *program, const char *layer, char *out, size_t room)
{
    char runtime[PRELOAD_NAME_BYTES];
    int fd = open(program, O_RDONLY | O_CLOEXEC);
    void *map = MAP_FAILED;
    struct stat st;
    int len;

    if (fd >= 0 && fstat(fd, &st) == 0 && st.st_size > 0) {
        map = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    if (map == MAP_FAILED) {
        return false;
    }
    runtime_find(map, (size_t)st.st_size, runtime);
    (void)munmap(map, (size_t)st.st_size);
    len = snprintf(out, room, "%s%s%s", runtime, runtime[0] != '\0' ? ":" : "", layer);
    return len > 0 && (size_t)len < room;
}

void preload_set(const char *text)
{
    const char *path = strchr(text, '/'), *name = strrchr(text, '/');
    const char *others = getenv("LD_LIBRARY_PATH");
    char value[2 * PATH_MAX];

    if (path == NULL || strchr(path, ' ') == NULL) {
        setenv("LD_PRELOAD", text, 1);
        return;
    }
    /* The loader splits LD_PRELOAD at spaces, but not its search path. */
    if (others == NULL) {
        others = "";
    }
    snprintf(value, sizeof value, "%.*s%s%s", (int)(name - path), path,
             others[0] != '\0' ? ":" : "", others);
    setenv("LD_LIBRARY_PATH", value, 1);
    snprintf(value, sizeof value, "%.*s%s", (int)(path - text), text, name + 1);
    setenv("LD_PRELOAD", value, 1);
}
