/* server/admin/verdict.h - tells an operator what a check of the stored data means.
 *
 * Threads: any. */
#ifndef KV_SERVER_ADMIN_VERDICT_H
#define KV_SERVER_ADMIN_VERDICT_H

#include <stdio.h>

#include "storage/store_verify.h"

enum verdict {
    VERDICT_SOUND,
    VERDICT_REPAIR,     /* The node starts, and fetches entries or rows again. */
    VERDICT_UNKNOWN,    /* The check did not finish. */
    VERDICT_REBUILD,    /* The node starts, and fetches its whole state again. */
    VERDICT_RESTORE,    /* The only copy of a group is damaged. */
    VERDICT_LOST,       /* A file is missing or foreign. */
    VERDICT_UNREADABLE, /* A read has failed, which may pass. */
    VERDICT_REPLACE,    /* The log is damaged. */
};

enum {
    VERDICT_ADVICE_BYTES = 256,
};

/* *out_finding is the finding that decides. */
enum verdict verdict_of(const struct verify_report *r,
                        const struct verify_finding **out_finding);

/* Writes what to do, and returns `out`. `node` is 0 if the node's id is not known. */
const char *verdict_advice(enum verdict v, uint32_t node,
                           char out[VERDICT_ADVICE_BYTES]);

/* Prints the output of kvd --verify: a line for the log, one for the state, and the
 * advice. */
void verdict_print(const struct verify_report *r, uint32_t node, FILE *to);

#endif
