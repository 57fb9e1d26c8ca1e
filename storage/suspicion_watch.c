/* storage/suspicion_watch.c - the watchdog: checks an LMDB file while it is in use. */
#include "storage/suspicion_internal.h"

#include <pthread.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "storage/lmdb_check.h"
#include "storage/lmdb_env.h"

enum {
    CHECK_INTERVAL_MS = 250,
    TOLERANCE_FACTOR = 20,
    PAUSE_FACTOR = 9, /* A check is followed by a pause so many times as long. */
};

/* A thread's transaction, as the watchdog first saw it. */
struct sighting {
    unsigned begun;
    uint64_t cpu_ms;
    uint64_t cpu_ms_max; /* It may use this much before the next check. */
};

static struct {
    pthread_t thread;
    bool is_started;
    uint32_t cpu_ms_max;
    atomic_bool is_canceled;
    atomic_bool is_doubted[SUSPICION_FILES];
    pthread_mutex_t lock; /* Guards the rest. Held during a check. */
    pthread_cond_t stop;
    bool is_stopping;
    struct lmdb_env *envs[SUSPICION_FILES];
} watch = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Returns 0 for the clock of a thread that has ended. */
static uint64_t clock_ms(clockid_t clock)
{
    struct timespec t = {0};

    (void)clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * MS_PER_S + (uint64_t)t.tv_nsec / NS_PER_MS;
}

/* Doubts the files of a thread that computes for too long in one transaction. */
static void thread_check(const struct suspicion_thread *t, struct sighting *s)
{
    unsigned begun = atomic_load(&t->begun);
    uint64_t cpu_ms;

    if (atomic_load(&t->open[SUSPICION_LOG]) == 0 &&
        atomic_load(&t->open[SUSPICION_STATE]) == 0) {
        return;
    }
    cpu_ms = clock_ms(t->clock);
    if (begun != s->begun) {
        /* In a tolerated state, each check finds damage and ends a long job too. */
        uint64_t factor = suspicion_is_state_tolerated() ? TOLERANCE_FACTOR : 1;

        *s = (struct sighting){begun, cpu_ms, factor * watch.cpu_ms_max};
    }
    if (cpu_ms <= s->cpu_ms + s->cpu_ms_max) {
        return;
    }
    s->cpu_ms_max *= 4; /* If the file is sound, this is only a long job. */
    for (enum suspicion_file file = 0; file < SUSPICION_FILES; file++) {
        if (atomic_load(&t->open[file]) > 0) {
            atomic_store(&watch.is_doubted[file], true);
        }
    }
}

/* Exits if `e` is damaged. Returns false if the check has no result. */
static bool env_check(struct lmdb_env *e)
{
    struct lmdb_check c = {.is_live = true, .is_canceled = &watch.is_canceled};
    struct lmdb_reader reader = {0};
    int rc = lmdb_read_begin(e, &reader);

    if (rc == 0) {
        c.fd = e->fd; /* Defragmentation does not replace it during a read. */
        memcpy(c.databases, e->options.databases, sizeof c.databases);
        rc = lmdb_check_file(&c);
    }
    if (rc == KV_EDAMAGED) {
        suspicion_exit(e->file, c.detail[0] != 0 ? c.detail : "a read cannot begin");
    }
    lmdb_reader_close(&reader);
    return rc == 0;
}

static void *watch_main(void *unused)
{
    struct sighting sightings[SUSPICION_THREADS_MAX] = {0};
    uint64_t pause_end_ms[SUSPICION_FILES] = {0};

    pthread_mutex_lock(&watch.lock);
    while (!watch.is_stopping) {
        uint64_t wake_ms;

        for (size_t i = 0; i < SUSPICION_THREADS_MAX; i++) {
            thread_check(&suspicion_threads()[i], &sightings[i]);
        }
        for (enum suspicion_file file = 0; file < SUSPICION_FILES; file++) {
            uint64_t begin_ms = clock_ms(CLOCK_MONOTONIC);

            if (watch.envs[file] == NULL || begin_ms < pause_end_ms[file] ||
                !atomic_exchange(&watch.is_doubted[file], false)) {
                continue;
            }
            if (!env_check(watch.envs[file])) {
                atomic_store(&watch.is_doubted[file], true);
            }
            pause_end_ms[file] =
                begin_ms + (clock_ms(CLOCK_MONOTONIC) - begin_ms) * (PAUSE_FACTOR + 1);
        }
        wake_ms = clock_ms(CLOCK_MONOTONIC) + CHECK_INTERVAL_MS;
        (void)pthread_cond_timedwait(
            &watch.stop, &watch.lock,
            &(struct timespec){(time_t)(wake_ms / MS_PER_S),
                               (long)(wake_ms % MS_PER_S) * NS_PER_MS});
    }
    pthread_mutex_unlock(&watch.lock);
    return unused;
}

/* Takes the lock without waiting for a whole check. */
static void watch_interrupt(void)
{
    atomic_store(&watch.is_canceled, true);
    pthread_mutex_lock(&watch.lock);
    atomic_store(&watch.is_canceled, false);
}

int suspicion_watch_start(uint32_t cpu_ms)
{
    pthread_condattr_t monotonic;

    watch.cpu_ms_max = cpu_ms;
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&watch.stop, &monotonic);
    pthread_condattr_destroy(&monotonic);
    watch.is_started = pthread_create(&watch.thread, NULL, watch_main, NULL) == 0;
    return watch.is_started ? 0 : KV_ENOMEM;
}

void suspicion_watch_stop(void)
{
    if (!watch.is_started) {
        return;
    }
    watch_interrupt();
    watch.is_stopping = true;
    pthread_cond_signal(&watch.stop);
    pthread_mutex_unlock(&watch.lock);
    pthread_join(watch.thread, NULL);
}

void suspicion_doubt_state(void)
{
    if (!suspicion_is_state_tolerated()) {
        atomic_store(&watch.is_doubted[SUSPICION_STATE], true);
    }
}

void suspicion_watch_add(struct lmdb_env *e)
{
    /* An environment that is opened for inspection has no table of readers. */
    if (watch.is_started && (e->options.flags & MDB_RDONLY) == 0) {
        watch_interrupt();
        watch.envs[e->file] = e;
        e->is_watched = true;
        pthread_mutex_unlock(&watch.lock);
    }
}

void suspicion_watch_remove(struct lmdb_env *e)
{
    if (e->is_watched) {
        watch_interrupt();
        watch.envs[e->file] = NULL;
        e->is_watched = false;
        pthread_mutex_unlock(&watch.lock);
    }
}
