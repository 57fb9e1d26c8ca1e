/* storage/suspicion.c - turns a crash inside LMDB into a durable record and an exit. */
#include "storage/suspicion_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/base/bytes.h"

enum {
    LINE_BYTES = 2 * PATH_MAX,
    BOTH_FILES = 1 << SUSPICION_LOG | 1 << SUSPICION_STATE,
};

static const char *const record_names[SUSPICION_FILES] = {"SUSPECT.log",
                                                          "SUSPECT.state"};

static const struct {
    int number;
    const char *why;
} signals[] = {
    {SIGBUS, "SIGBUS: a page could not be read"},
    {SIGSEGV, "SIGSEGV in a transaction"},
    {SIGABRT, "SIGABRT in a transaction"},
    {SIGFPE, "SIGFPE in a transaction"},
};

/* A signal handler cannot format, so the paths are prepared. */
static struct {
    struct suspicion_guard options; /* options.dir is NULL without a guard. */
    struct suspicion_guard final;   /* Set by suspicion_tolerate_state(). */
    char records[SUSPICION_FILES][PATH_MAX];
    char lock[PATH_MAX];
    struct sigaction previous[KV_ARRAY_COUNT(signals)];
    atomic_bool is_exiting;
    atomic_uint threads_count;
    struct suspicion_thread threads[SUSPICION_THREADS_MAX];
} guard;

static _Thread_local struct suspicion_thread *this_thread;

/* ---- records ---- */

static void record_path(const char *dir, enum suspicion_file file, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%s/%s", dir, record_names[file]);
}

static void dir_sync(const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd >= 0) {
        (void)fsync(fd);
        (void)close(fd);
    }
}

void suspicion_record(enum suspicion_file file)
{
    int os_error = errno;
    int fd;

    if (guard.options.dir == NULL) {
        return;
    }
    /* Only the name counts. An empty file needs no block, and a second name for LOCK
     * needs neither an inode nor a descriptor. */
    fd = open(guard.records[file], O_RDONLY | O_CREAT | O_NONBLOCK | O_CLOEXEC, 0600);
    if (fd >= 0) {
        (void)close(fd);
    } else {
        (void)!link(guard.lock, guard.records[file]);
    }
    dir_sync(guard.options.dir);
    errno = os_error;
}

bool suspicion_is_recorded(const char *dir, enum suspicion_file file)
{
    char path[PATH_MAX];

    record_path(dir, file, path);
    return access(path, F_OK) == 0;
}

void suspicion_clear(const char *dir, enum suspicion_file file)
{
    char path[PATH_MAX];

    /* No fsync: a record that returns after a power failure only repeats the check. */
    if (suspicion_is_recorded(dir, file)) {
        record_path(dir, file, path);
        (void)unlink(path);
    }
}

void suspicion_tolerate_state(int exit_status, const char *next)
{
    guard.final = guard.options;
    guard.final.exit_status = exit_status;
    guard.final.next = next;
}

bool suspicion_is_state_tolerated(void)
{
    return guard.final.next != NULL;
}

/* ---- exiting ---- */

/* `files` has a bit for each suspected file. Async-signal-safe. */
_Noreturn static void guard_exit(unsigned files, const char *why)
{
    static const char *const names[] = {
        [1 << SUSPICION_LOG] = "/log/data.mdb",
        [1 << SUSPICION_STATE] = "/state/data.mdb",
        [BOTH_FILES] = "/state/data.mdb or log/data.mdb",
    };
    const bool is_final =
        files == 1 << SUSPICION_STATE && suspicion_is_state_tolerated();
    const struct suspicion_guard *o = is_final ? &guard.final : &guard.options;
    const char *const parts[] = {o->prefix,
                                 "kvd: ",
                                 o->dir,
                                 names[files],
                                 is_final ? " is damaged (" : " may be damaged (",
                                 why,
                                 "); ",
                                 o->next};
    char line[LINE_BYTES];
    size_t len = 0;

    /* The first thread ends the process. The others must not interrupt its record. */
    while (atomic_exchange(&guard.is_exiting, true)) {
        (void)pause();
    }
    for (enum suspicion_file file = 0; file < SUSPICION_FILES; file++) {
        if ((files >> file & 1) != 0) {
            suspicion_record(file);
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(parts); i++) {
        for (const char *p = parts[i]; *p != 0 && len < sizeof line - 1; p++) {
            line[len++] = (unsigned char)*p < ' ' ? '?' : *p;
        }
    }
    line[len++] = '\n';
    (void)!write(STDERR_FILENO, line, len);
    _exit(o->exit_status);
}

void suspicion_exit(enum suspicion_file file, const char *why)
{
    if (guard.options.dir != NULL) {
        guard_exit(1U << file, why);
    }
}

static void on_signal(int number, siginfo_t *info, void *context)
{
    bool is_from_outside = info->si_code <= 0 && info->si_pid != getpid();
    unsigned files = 0;
    size_t i = 0;

    (void)context;
    while (signals[i].number != number) {
        i++;
    }
    for (unsigned file = 0; this_thread != NULL && file < SUSPICION_FILES; file++) {
        if (atomic_load(&this_thread->open[file]) > 0) {
            files |= 1U << file;
        }
    }
    /* The meta pages are also read outside transactions. */
    if (number == SIGBUS) {
        guard_exit(files != 0 ? files : BOTH_FILES, signals[i].why);
    }
    if (files != 0 && !is_from_outside) {
        guard_exit(files, signals[i].why);
    }
    /* A fault repeats when the handler returns. A sent signal must be sent again. */
    (void)sigaction(number, &guard.previous[i], NULL);
    if (info->si_code <= 0) {
        (void)raise(number);
    }
}

/* A child that checks the files must not record its own failure. */
static void guard_remove(void)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        (void)sigaction(signals[i].number, &guard.previous[i], NULL);
    }
    guard.options.dir = NULL;
}

void suspicion_guard(const struct suspicion_guard *g)
{
    struct sigaction action = {.sa_sigaction = on_signal, .sa_flags = SA_SIGINFO};

    guard.options = *g;
    for (enum suspicion_file file = 0; file < SUSPICION_FILES; file++) {
        record_path(g->dir, file, guard.records[file]);
    }
    (void)snprintf(guard.lock, sizeof guard.lock, "%s/LOCK", g->dir);
    for (size_t i = 0; i < KV_ARRAY_COUNT(signals); i++) {
        (void)sigaction(signals[i].number, &action, &guard.previous[i]);
    }
    (void)pthread_atfork(NULL, NULL, guard_remove);
}

/* ---- transactions ---- */

static void counter_add(atomic_uint *counter, int change)
{
    unsigned value = atomic_load_explicit(counter, memory_order_relaxed);

    atomic_store_explicit(counter, value + (unsigned)change, memory_order_release);
}

static struct suspicion_thread *thread_add(void)
{
    unsigned index;

    if (guard.options.dir == NULL) {
        return NULL;
    }
    index = atomic_fetch_add(&guard.threads_count, 1);
    if (index >= SUSPICION_THREADS_MAX ||
        pthread_getcpuclockid(pthread_self(), &guard.threads[index].clock) != 0) {
        return NULL;
    }
    return &guard.threads[index];
}

struct suspicion_thread *suspicion_enter(enum suspicion_file file)
{
    if (this_thread == NULL) {
        this_thread = thread_add();
    }
    if (this_thread != NULL) {
        counter_add(&this_thread->begun, 1);
        counter_add(&this_thread->open[file], 1);
    }
    return this_thread;
}

void suspicion_leave(struct suspicion_thread *t, enum suspicion_file file)
{
    if (t != NULL) {
        counter_add(&t->open[file], -1);
    }
}

const struct suspicion_thread *suspicion_threads(void)
{
    return guard.threads;
}
