/* storage/suspicion_internal.h - how LMDB environments report to storage/suspicion.h.
 *
 * Threads: any. */
#ifndef KV_STORAGE_SUSPICION_INTERNAL_H
#define KV_STORAGE_SUSPICION_INTERNAL_H

#include <stdatomic.h>
#include <time.h>

#include "storage/suspicion.h"

enum {
    SUSPICION_THREADS_MAX = 64, /* Further threads are not guarded. */
};

struct lmdb_env;

/* The open transactions of one thread. Only that thread writes, so the counters need no
 * locked instruction. */
struct suspicion_thread {
    _Alignas(64) atomic_uint open[SUSPICION_FILES];
    atomic_uint begun; /* Transactions so far; it wraps. */
    clockid_t clock;   /* Of its CPU time; valid once `begun` has changed. */
};

/* The calling thread begins to use pages of `file`. Pass the result, which may be NULL,
 * to suspicion_leave(). */
struct suspicion_thread *suspicion_enter(enum suspicion_file file);
void suspicion_leave(struct suspicion_thread *t, enum suspicion_file file);

/* Returns the table of SUSPICION_THREADS_MAX threads. */
const struct suspicion_thread *suspicion_threads(void);

bool suspicion_is_state_tolerated(void);

/* Records the suspicion, prints `why` and exits. Returns only if there is no guard. */
void suspicion_exit(enum suspicion_file file, const char *why);

/* Lets the watchdog check `e`, and ends that. Removing cancels a check and waits for
 * it; it does nothing if `e` was not added. */
void suspicion_watch_add(struct lmdb_env *e);
void suspicion_watch_remove(struct lmdb_env *e);

#endif
