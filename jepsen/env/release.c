/* jepsen/env/release.c - released versions of kvd; see release.h. */
#include "jepsen/env/release.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    VERSION_WAIT_MS = 20000,
    DIRECTORIES_UP = 2, /* build/debug and build. */
};

uint32_t release_parse(const char *text, const char *label)
{
    const char *at = strstr(text, label);
    unsigned x, y, z;

    if (at == NULL || sscanf(at + strlen(label), "%3u.%3u.%3u", &x, &y, &z) != 3) {
        return 0;
    }
    return (x * 1000 + y) * 1000 + z;
}

uint32_t release_of(const char *kvd)
{
    const char *const argv[] = {kvd, "--version", NULL};
    posix_spawn_file_actions_t files;
    char text[128] = "";
    ssize_t len = 0;
    int fds[2], rc;
    pid_t pid;

    if (pipe2(fds, O_CLOEXEC) != 0) {
        return 0;
    }
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_adddup2(&files, fds[1], STDOUT_FILENO);
    rc = posix_spawn(&pid, kvd, &files, NULL, (char *const *)(uintptr_t)argv, environ);
    posix_spawn_file_actions_destroy(&files);
    (void)close(fds[1]);
    if (rc == 0) {
        if (poll(&(struct pollfd){fds[0], POLLIN, 0}, 1, VERSION_WAIT_MS) == 1) {
            len = read(fds[0], text, sizeof text - 1);
        }
        (void)kill(pid, SIGKILL);
        (void)waitpid(pid, NULL, 0);
    }
    (void)close(fds[0]);
    return len > 0 ? release_parse(text, "kvd ") : 0;
}

bool release_find_latest(char *out, size_t bytes)
{
    char dir[PATH_MAX] = "", path[2 * PATH_MAX];
    uint32_t latest = 0;
    char *slash;

    if (readlink("/proc/self/exe", dir, sizeof dir - 1) <= 0) {
        return false;
    }
    for (int up = 0; up < DIRECTORIES_UP && (slash = strrchr(dir, '/')) != NULL; up++) {
        DIR *entries;

        *slash = '\0';
        entries = opendir(dir);
        if (entries == NULL) {
            break;
        }
        for (const struct dirent *e; (e = readdir(entries)) != NULL;) {
            uint32_t version = release_parse(e->d_name, "");

            snprintf(path, sizeof path, "%s/%s/build/kvd", dir, e->d_name);
            if (version > latest && strlen(path) < bytes && access(path, X_OK) == 0) {
                latest = version;
                memcpy(out, path, strlen(path) + 1);
            }
        }
        (void)closedir(entries);
    }
    return latest != 0;
}
