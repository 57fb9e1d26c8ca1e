/* jepsen/env/descendants.c - walks a process tree in /proc; see descendants.h. */
#include "jepsen/env/descendants.h"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    DEPTH_MAX = 128, /* Each level holds three descriptors. */
    STOP_PASSES_MAX = 500,
    STOP_PASS_MS = 2,
};

struct process {
    pid_t pid;
    int dir;    /* Its directory in /proc. */
    char state; /* As in /proc/PID/stat, such as 'R' or 'T'. */
};

struct walk {
    void (*visit)(const struct process *p, void *ctx);
    void *ctx;
    bool has_children_first;
};

/* ---- the walk ---- */

static int process_dir_open(pid_t pid)
{
    char path[32];

    snprintf(path, sizeof path, "/proc/%d", pid);
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static DIR *listing_open(int dir, const char *name)
{
    int fd = openat(dir, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *listing;

    if (fd < 0) {
        return NULL;
    }
    listing = fdopendir(fd);
    if (listing == NULL) {
        (void)close(fd);
    }
    return listing;
}

/* Reads the state of `p`. Returns false unless `p` is a child of `parent`. */
static bool state_read(struct process *p, pid_t parent)
{
    int fd = openat(p->dir, "stat", O_RDONLY | O_CLOEXEC);
    char text[512];
    const char *rest;
    ssize_t len;

    if (fd < 0) {
        return false;
    }
    len = read(fd, text, sizeof text - 1);
    (void)close(fd);
    if (len <= 0) {
        return false;
    }
    text[len] = '\0';
    /* The line is "PID (NAME) STATE PARENT ...", and NAME can contain anything. */
    rest = strrchr(text, ')');
    if (rest == NULL || strlen(rest) < sizeof ") S 1") {
        return false;
    }
    p->state = rest[2];
    return strtol(rest + 3, NULL, 10) == parent;
}

static void children_walk(const struct walk *w, const struct process *parent,
                          uint32_t depth);

static void child_walk(const struct walk *w, pid_t parent, pid_t pid, uint32_t depth)
{
    struct process child = {.pid = pid, .dir = process_dir_open(pid)};

    if (child.dir < 0) {
        return;
    }
    if (state_read(&child, parent)) {
        if (!w->has_children_first) {
            w->visit(&child, w->ctx);
        }
        children_walk(w, &child, depth + 1);
        if (w->has_children_first) {
            w->visit(&child, w->ctx);
        }
    }
    (void)close(child.dir);
}

static FILE *children_open(DIR *threads, const char *thread)
{
    char path[sizeof((struct dirent *)NULL)->d_name + sizeof "/children"];
    FILE *list;
    int fd;

    snprintf(path, sizeof path, "%s/children", thread);
    fd = openat(dirfd(threads), path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return NULL;
    }
    list = fdopen(fd, "r");
    if (list == NULL) {
        (void)close(fd);
    }
    return list;
}

/* The kernel lists each child under the thread that created it. */
static void children_walk(const struct walk *w, const struct process *parent,
                          uint32_t depth)
{
    const struct dirent *thread;
    DIR *threads;

    if (depth == DEPTH_MAX) {
        return;
    }
    threads = listing_open(parent->dir, "task");
    if (threads == NULL) {
        return;
    }
    while ((thread = readdir(threads)) != NULL) {
        FILE *list = children_open(threads, thread->d_name);
        char word[16];

        if (list == NULL) {
            continue;
        }
        while (fscanf(list, "%15s", word) == 1) {
            child_walk(w, parent->pid, (pid_t)strtol(word, NULL, 10), depth);
        }
        (void)fclose(list);
    }
    (void)closedir(threads);
}

static void tree_walk(pid_t root, const struct walk *w)
{
    const struct process top = {.pid = root, .dir = process_dir_open(root)};

    if (top.dir >= 0) {
        children_walk(w, &top, 0);
        (void)close(top.dir);
    }
}

bool descendants_are_listed(void)
{
    return access("/proc/thread-self/children", R_OK) == 0;
}

struct pid_search {
    pid_t pid;
    bool is_found;
};

static void pid_visit(const struct process *p, void *ctx)
{
    struct pid_search *search = ctx;

    if (p->pid == search->pid) {
        search->is_found = true;
    }
}

bool descendants_include(pid_t root, pid_t pid)
{
    struct pid_search search = {.pid = pid};
    const struct walk w = {.visit = pid_visit, .ctx = &search};

    tree_walk(root, &w);
    return search.is_found;
}

/* ---- signals ---- */

static void process_signal(const struct process *p, int number)
{
    (void)syscall(SYS_pidfd_send_signal, p->dir, number, NULL, 0);
}

static void signal_visit(const struct process *p, void *ctx)
{
    process_signal(p, *(const int *)ctx);
}

void descendants_signal(pid_t root, int number)
{
    /* A parent that exits passes its children on, and the walk would miss them. A
     * parent that continues first would find them stopped. */
    const struct walk w = {
        .visit = signal_visit, .ctx = &number, .has_children_first = true};

    tree_walk(root, &w);
}

struct stop_pass {
    uint32_t stopped;
    uint32_t running;
};

static void stop_visit(const struct process *p, void *ctx)
{
    struct stop_pass *pass = ctx;

    process_signal(p, SIGSTOP);
    if (p->state == 'Z') {
        return;
    }
    /* In state D, as during vfork(), a process stops before it returns to its code. */
    if (p->state == 'T' || p->state == 't' || p->state == 'D') {
        pass->stopped++;
    } else {
        pass->running++;
    }
}

uint32_t descendants_stop(pid_t root)
{
    /* A process may fork just before it stops, so only a pass in which none was running
     * has seen them all. */
    for (uint32_t i = 0; i < STOP_PASSES_MAX; i++) {
        struct stop_pass pass = {0};
        const struct walk w = {.visit = stop_visit, .ctx = &pass};

        tree_walk(root, &w);
        if (pass.running == 0) {
            return pass.stopped;
        }
        (void)poll(NULL, 0, STOP_PASS_MS);
    }
    return 0;
}

/* ---- sockets ---- */

struct socket_search {
    void (*found)(void *ctx, uint64_t inode);
    void *ctx;
};

static void sockets_visit(const struct process *p, void *ctx)
{
    static const char prefix[] = "socket:[";
    const struct socket_search *search = ctx;
    DIR *descriptors = listing_open(p->dir, "fd");
    const struct dirent *entry;

    if (descriptors == NULL) {
        return;
    }
    while ((entry = readdir(descriptors)) != NULL) {
        char target[48] = "";
        ssize_t len =
            readlinkat(dirfd(descriptors), entry->d_name, target, sizeof target - 1);

        if (len > 0 && strncmp(target, prefix, strlen(prefix)) == 0) {
            search->found(search->ctx, strtoull(target + strlen(prefix), NULL, 10));
        }
    }
    (void)closedir(descriptors);
}

void descendants_sockets(pid_t root, void (*found)(void *ctx, uint64_t inode),
                         void *ctx)
{
    struct socket_search search = {.found = found, .ctx = ctx};
    const struct walk w = {.visit = sockets_visit, .ctx = &search};

    tree_walk(root, &w);
}
