/* jepsen/program/program.h - what is known of a user's program after its run.
 *
 * README.md describes the parts of this directory.
 *
 * Threads: the main thread. */
#ifndef KV_JEPSEN_PROGRAM_PROGRAM_H
#define KV_JEPSEN_PROGRAM_PROGRAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "jepsen/env/copies.h"

enum {
    PROGRAM_NAME_BYTES = 16, /* "copy 64" or "check" */
    PROGRAM_LAST_LINE_BYTES = 200,
    PROGRAM_END_BYTES = 96,
};

enum program_state {
    PROGRAM_NOT_STARTED,
    PROGRAM_RUNNING,
    PROGRAM_PASSED, /* It has exited with status 0. */
    PROGRAM_FAILED,
    PROGRAM_STOPPED, /* kvjepsen has ended it, so it has no result. */
};

/* A copy of the program, or the final check. */
struct program_command {
    char name[PROGRAM_NAME_BYTES];
    enum program_state state;
    int64_t begin_ns, end_ns;
    char end[PROGRAM_END_BYTES];             /* "exited with status 1" */
    char last_line[PROGRAM_LAST_LINE_BYTES]; /* Of its output, escaped; may be "". */
};

struct program {
    struct program_command commands[COPIES_MAX + 1]; /* The copies, then the check. */
    uint32_t copies;
    uint32_t count;           /* Of `commands`. */
    bool sees_traffic;        /* The network is the proxy. */
    bool has_connected;       /* A copy has connected to a node, or that is unknown. */
    bool is_unreadable;       /* A connection was opaque, and no request was read. */
    struct race_record races; /* Its times count from the beginning of the run. */
};

struct run;
struct run_fault;

/* ---- program_verdict.c ---- */

/* Adds the verdicts on the program's exit statuses, and on the faults that it met. */
void program_judge(struct run *r);

/* Has a verdict on kvd itself failed? */
bool program_blames_cluster(const struct run *r);

/* Fills in r->explanation, once r->valid is known. Returns false if the run is invalid
 * for a reason of the cluster, which explain_run() then describes. */
bool program_explain(struct run *r);

/* ---- exposure.c ---- */

/* Describes what an ended fault did to the program, such as "3 responses were lost". */
void program_fault_describe(const struct run *r, const struct run_fault *f, char *out,
                            size_t bytes);

/* Returns the number of faults that the program could notice. */
uint32_t program_faults_met(const struct run *r);

#endif
