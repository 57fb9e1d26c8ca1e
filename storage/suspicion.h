/* storage/suspicion.h - raises and confirms the suspicion that an LMDB file is damaged.
 *
 *   signal or LMDB error in a transaction ─┐
 *                                          ├─► SUSPECT.log or SUSPECT.state, and exit
 *   the watchdog's check finds damage ─────┘
 *   next start ─► suspicion_confirm() checks that file in a child process
 *
 * A suspicion changes no data. Only the check decides, by what is in the file, so a bug
 * or a slow machine costs at most a restart.
 *
 * Signals belong to the process, so this module has global state. It does nothing until
 * suspicion_guard() is called.
 *
 * Threads: the main thread, unless noted. */
#ifndef KV_STORAGE_SUSPICION_H
#define KV_STORAGE_SUSPICION_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/check.h"
#include "storage/store_verify.h"

enum suspicion_file {
    SUSPICION_LOG,
    SUSPICION_STATE,
    SUSPICION_FILES,
};

/* ---- raising (suspicion.c) ---- */

/* The strings are borrowed for the life of the process. */
struct suspicion_guard {
    const char *dir;    /* The data directory. */
    const char *prefix; /* The line on stderr begins with this, */
    const char *next;   /* and ends with this. */
    int exit_status;
};

/* Installs the signal handlers. Call it before the store is opened. A fatal signal
 * outside a transaction keeps its previous action, except for SIGBUS. */
void suspicion_guard(const struct suspicion_guard *g);

/* Records a suspicion durably, also on a full disk. Any thread; async-signal-safe. */
void suspicion_record(enum suspicion_file file);

bool suspicion_is_recorded(const char *dir, enum suspicion_file file);

void suspicion_clear(const char *dir, enum suspicion_file file);

/* The state is used although its damage is confirmed, because it is the only copy. The
 * node then runs for as long as LMDB does. A crash or an endless loop in the state
 * exits with this status and advice. Call it before that file is opened. */
void suspicion_tolerate_state(int exit_status, const char *next);

/* ---- the watchdog (suspicion_watch.c) ---- */

/* Starts a thread that checks a file while the node runs, if one transaction has used
 * `cpu_ms` of CPU time. Waiting for the disk or the CPU therefore never counts. The
 * process exits only if the check finds damage. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int suspicion_watch_start(uint32_t cpu_ms);
void suspicion_watch_stop(void);

/* Has the watchdog check the state's structure soon. Repeated calls keep it busy for at
 * most a tenth of the time. Any thread. */
void suspicion_doubt_state(void);

/* ---- confirming (suspicion_confirm.c) ---- */

/* Checks the suspected files of a data directory that is not open. A small state is
 * always checked. With `has_open_failed`, both files are, and whether they agree.
 * Removes the record of a file that is sound.
 * Returns false if nothing is suspected, or another process uses the directory. */
bool suspicion_confirm(const char *dir, uint32_t groups_max, bool has_open_failed,
                       struct verify_report *out);

/* Finds the damage that a start would meet, without a lock or any change. Files above
 * VERIFY_BYTES_MAX are checked only if they are suspected. */
void suspicion_predict(const char *dir, uint32_t groups_max, struct verify_report *out);

#endif
