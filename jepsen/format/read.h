/* jepsen/format/read.h - reads the histories of kvjepsen, Jepsen, Knossos and Elle.
 *
 * README.md says what is accepted. The order of the rows is the order of events; :index
 * is ignored, and a :time that is missing or decreases is adjusted. The first row that
 * cannot be interpreted ends the reading, with its line.
 *
 * Threads:  any.
 */
#ifndef KV_JEPSEN_FORMAT_READ_H
#define KV_JEPSEN_FORMAT_READ_H

#include "jepsen/format/names.h"
#include "jepsen/history.h"

/* Why a history was not read. */
struct read_error {
    uint64_t line;  /* From 1; 0: none. */
    char text[256]; /* What is wrong there. */
};

/* What relates a history to its file. */
struct read_source {
    struct names names;
    struct buf lines;      /* A uint64_t for each row: the line on which it ends. */
    bool has_steps;        /* It is a history of the mixed workload. */
    uint64_t skipped;      /* Client rows that are not operations of the workload. */
    uint64_t skipped_line; /* The line of the first. */
};

enum {
    READ_FORM_BYTES_MAX = 1 << 30, /* Memory for one row while it is read. */
};

/* Reads all of `input` into `h`, which is initialised here and closed by the caller in
 * any case. Returns 0; KV_EFORMAT with *out_error; KV_ENOMEM. After an error `h` holds
 * the rows before. */
KV_MUST_CHECK int read_history(struct kv_bytes input, enum history_workload workload,
                               struct history *h, struct read_error *out_error);

/* The same from a file or a pipe, in UTF-8; "-" is stdin. Also returns KV_EIO
 * with *out_error. Initializes `source`, which the caller closes in any case. */
KV_MUST_CHECK int read_history_file(const char *path, enum history_workload workload,
                                    struct history *h, struct read_source *source,
                                    struct read_error *out_error);

/* Returns the line of a row. */
uint64_t read_source_line(const struct read_source *source, uint64_t row);

void read_source_close(struct read_source *source);

#endif
