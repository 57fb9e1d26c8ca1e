/* jepsen/format/read_internal.h - the state that read.c and read_value.c share.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_FORMAT_READ_INTERNAL_H
#define KV_JEPSEN_FORMAT_READ_INTERNAL_H

#include "jepsen/format/read.h"

enum {
    READ_TEXT_BYTES = 1000, /* Longer errors and values of the nemesis are truncated. */
};

struct reading {
    enum history_workload workload;
    struct history *h;
    struct read_source *source;
    struct read_error *error;
    uint64_t line; /* The line on which the current row ends. */
    int64_t *ints; /* The current row's value. */
    size_t count, cap;
    char text[READ_TEXT_BYTES]; /* The current row's text. */
    int64_t epoch_ns;           /* Subtracted from each :time. */
    /* From the hash of a :process to its current number in the history. */
    struct pairs processes;
    struct pairs numbers_taken;
    uint64_t number_next; /* All lower process numbers are taken. */
};

/* Records the error at the current line, and returns KV_EFORMAT. */
int read_fail(struct reading *r, const char *format, ...) KV_PRINTF(2, 3);

/* Decodes the :value of `op` into r->ints. If the value is a tuple [key value], also
 * sets op->key. `value` may be NULL. Returns 0, KV_ENOMEM or KV_EFORMAT. */
KV_MUST_CHECK int read_value(struct reading *r, struct history_op *op,
                             const struct edn_node *value, enum history_kind *out_kind);

#endif
