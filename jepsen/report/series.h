/* jepsen/report/series.h - groups a program's changes by kind and by the pattern of
 * their keys, such as the puts of job/1, job/2 and so on. It performs no I/O.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_REPORT_SERIES_H
#define KV_JEPSEN_REPORT_SERIES_H

#include "jepsen/checker/pairs.h"
#include "jepsen/program/change_log.h"

enum {
    SERIES_PATTERN_BYTES = 64,
    SERIES_MAX = 1024,    /* Later ones only count among the others. */
    SERIES_KEY_ROWS = 8,  /* The longest series of keys have their own rows, */
    SERIES_LOCK_ROWS = 4, /* and those of locks. */
    SERIES_ROWS_MAX = SERIES_KEY_ROWS + SERIES_LOCK_ROWS + 2,
};

struct series {
    char pattern[SERIES_PATTERN_BYTES]; /* "": all the others. */
    enum change_kind kind;              /* CHANGE_GRANT for locks. */
    uint64_t count;                     /* Without releases. */
    uint32_t row;
};

/* It starts zeroed. */
struct series_table {
    struct series list[SERIES_MAX];
    uint32_t count;
    struct pairs index; /* (hash of the pattern, kind) -> place in `list`. */
    struct series other_keys, other_locks;
    const struct series *rows[SERIES_ROWS_MAX]; /* Keys first, by descending count. */
    uint32_t rows_count;
};

/* Replaces the numbers and ids in a name by *, and shortens it. */
void series_pattern(const char *name, char out[SERIES_PATTERN_BYTES]);

/* Counts a record other than a gap. */
void series_count(struct series_table *t, const struct change *c);

/* Assigns the rows, after all records have been counted. */
void series_rank(struct series_table *t);

/* Returns the row of a record that was counted. */
uint32_t series_row(struct series_table *t, const struct change *c);

void series_close(struct series_table *t);

#endif
