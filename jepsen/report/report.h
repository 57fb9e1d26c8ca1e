/* jepsen/report/report.h - the run as one page that needs nothing but itself.
 *
 * report.html holds verdict, facts, faults as shaded bands, latencies, quantiles, rate,
 * times to recover, and for each anomaly its operations. All
 * pictures are SVG in the page, made here; the script only shows the operation under
 * the pointer, and the page is whole without it. index.html lists all runs of a store.
 *
 * Threads:  any, one at a time.
 * Source:   jepsen.checker.perf, jepsen.checker.timeline.
 */
#ifndef KV_JEPSEN_REPORT_REPORT_H
#define KV_JEPSEN_REPORT_REPORT_H

#include <stdio.h>

#include "jepsen/run.h"

struct report_program;

enum {
    REPORT_WIDTH = 900, /* Of pictures, pixels. */
    REPORT_HEIGHT = 400,
    REPORT_LEFT = 64, /* Margins for the axes. */
    REPORT_BOTTOM = 28,
    REPORT_TOP = 8,
    REPORT_VALUE_BYTES = 256,
    REPORT_POINTS_MAX = 20000, /* Of a kind; above, every second, third ... is drawn. */
};

/* Writes r->dir/report.html. 0, or KV_EIO with the reason in r->error. */
KV_MUST_CHECK int report_write(struct run *r);

/* Writes STORE/index.html over all runs in it. 0 or KV_EIO. */
KV_MUST_CHECK int report_index(const char *store);

/* ---- parts of the page ---- */

double report_seconds(int64_t ns);

/* Text with &, <, > and quotes escaped. */
void report_text(FILE *f, const char *text);

/* An operation's value in a few characters: "3", "1 to 2", "key 3 = 5, put 4 = 6". Of a
 * watch, it has only the last events of `key`. */
void report_value(const struct history *h, const struct history_op *op, uint32_t key,
                  char *out, size_t bytes);

/* The same with the names that a stored history has instead of numbers. Escape it. */
void report_named_value(const struct run *r, const struct history_op *op, uint32_t key,
                        char *out, size_t bytes);

/* How an operation ended. The report distinguishes mismatches from errors. */
enum report_outcome {
    REPORT_OK,
    REPORT_MISMATCH,
    REPORT_FAIL,
    REPORT_INFO, /* Also an operation that never completed. */
    REPORT_OUTCOMES,
};

enum report_outcome report_outcome(const struct history_op *op);

/* "ok", "mismatch", "fail" or "info", which is also its CSS class. Static. */
const char *report_outcome_name(enum report_outcome outcome);

/* The legend for the colours of outcomes. */
void report_legend(FILE *f);

/* The colour that a kind of fault is shaded with, "#e9dca0". Static. */
const char *report_colour(const char *kind);

/* Pictures of latencies, quantiles and rate, with the faults behind them. */
void plot_write(FILE *f, const struct run *r);

/* The time axis that all pictures share: the x of a time, and the labels. */
double plot_x_of(const struct run *r, double seconds);
void plot_time_axis(FILE *f, const struct run *r, int height);

/* The faults, outages and leader changes. `program` is NULL for a workload. */
void report_cluster_timeline(FILE *f, const struct run *r,
                             struct report_program *program);
void report_cluster_tables(FILE *f, const struct run *r);

/* Returns the y of a row of that timeline. Row 0 has the faults, and row I + 1 node
 * I. */
int report_row_middle(uint32_t row);

/* Draws the operations of an anomaly. */
void timeline_write(FILE *f, const struct run *r, const struct verdict_anomaly *a);

#endif
