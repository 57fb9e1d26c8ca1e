/* jepsen/narrate.h - prints each fault as it begins and ends, and when writes resume.
 *
 * Threads: the thread that appends to the run's history. */
#ifndef KV_JEPSEN_NARRATE_H
#define KV_JEPSEN_NARRATE_H

#include <stdio.h>

#include "jepsen/run.h"

enum {
    NARRATE_LINE_BYTES = 512,
};

/* The caller sets the first two fields and zeroes the rest. */
struct narrator {
    FILE *out;
    bool has_status_line;  /* On a terminal; it is erased before each line. */
    uint32_t pauses_count; /* Those of the run that have been considered. */
    struct narrated {
        uint8_t stage;
        uint8_t writers; /* The nodes and keys that tried to write during the fault. */
    } faults[RUN_FAULTS_MAX];
};

/* Prints one line with its time. */
void narrate_line(const struct narrator *n, int64_t time_ns, const char *format, ...)
    KV_PRINTF(3, 4);

/* Prints one line with its time, without wrapping it. `text` must be safe to print. */
void narrate_verbatim(const struct narrator *n, int64_t time_ns, const char *text);

/* Returns the time up to which the beginnings of all faults have been printed. */
int64_t narrate_complete_ns(const struct narrator *n, const struct run *r);

/* Prints what has happened to the run's faults, and any long pause, since the last
 * call. */
void narrate_faults(struct narrator *n, const struct run *r, int64_t now_ns);

/* Describes the writes during a fault that has ended, such as "writes resumed after
 * 0.6 s, except on nodes 1 2". */
void narrate_writes(const struct run *r, const struct run_fault *f,
                    char out[NARRATE_LINE_BYTES]);

#endif
