/* jepsen/report/program.h - the parts of the report of a user's program.
 *
 * They read program.log and changes.log, and keep only counts and excerpts. The page
 * and the memory therefore have a bounded size, however much the program prints or
 * writes.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_REPORT_PROGRAM_H
#define KV_JEPSEN_REPORT_PROGRAM_H

#include "jepsen/report/moments.h"
#include "jepsen/report/series.h"

enum {
    REPORT_UNPAIRED_MAX = 20,
};

struct report_program {
    const struct run *r;
    struct moments moments;
    FILE *changes; /* NULL: none were recorded. */
    struct series_table series;
    /* What report_unpaired() has listed, for the timeline. */
    struct report_mark {
        uint32_t row; /* Of `series`. */
        int64_t time_ns;
    } unpaired[REPORT_UNPAIRED_MAX];
    uint32_t unpaired_count;
};

/* ---- program.c ---- */

/* Returns NULL without memory. */
struct report_program *report_program_new(const struct run *r);
void report_program_free(struct report_program *p);

/* The rows of the timeline for the commands. */
void report_program_rows(FILE *f, const struct report_program *p, uint32_t first_row);

/* Starts to read changes.log again. */
void report_changes_rewind(const struct report_program *p);

/* Reads the next record of changes.log. Returns false at the end. */
bool report_changes_next(const struct report_program *p, struct change *out_change);

/* Writes a record in a few words, such as `put count = "66"`, without any element. */
void report_change(FILE *f, const struct change *c);

/* ---- program_rows.c ---- */

/* The rows of the timeline for p->series. */
void report_series_rows(FILE *f, struct report_program *p, uint32_t first_row);

/* ---- program_causes.c ---- */

/* Says where the record of the keys has gaps. */
void report_gaps(FILE *f, const struct report_program *p);

/* Lists the changes that lack their usual counterpart, with the likely cause of
 * each. */
void report_unpaired(FILE *f, struct report_program *p);

/* A table of the last changes before each crash or fault of a copy, and the next
 * ones. */
void report_interruptions(FILE *f, const struct report_program *p);

/* ---- program_table.c ---- */

/* A table of output, changes and moments by time. */
void report_program_table(FILE *f, const struct report_program *p);

#endif
