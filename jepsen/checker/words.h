/* jepsen/checker/words.h - puts anomalies into sentences.
 *
 * Threads: any; the history is only read. */
#ifndef KV_JEPSEN_CHECKER_WORDS_H
#define KV_JEPSEN_CHECKER_WORDS_H

#include "jepsen/checker/cycles.h"

/* A few words by value, so that several can be arguments of one printf(). */
struct words {
    char text[96];
};

/* "a range through node 3", or "a range at row 17" in a history without nodes. */
struct words words_operation(const struct history *h, const struct history_op *op);

/* "the value 5" or "no value". */
struct words words_value(int64_t value);

/* Describes a read that returned `older`, although `witness` had completed before with
 * the later value `newer`. Both are completions, and become the operations of the
 * anomaly. */
void words_stale_read(const struct history *h, const struct history_op *witness,
                      bool has_written, int64_t newer, const struct history_op *read,
                      int64_t older, struct verdict_anomaly *out);

/* Adds a cycle to the verdict, with its name in words and a sentence per edge. */
void words_report_cycle(const struct history *h, const struct cycles_found *found,
                        struct verdict *v);

#endif
