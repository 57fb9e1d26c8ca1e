/* jepsen/program/log.h - the file program.log, which has a program's output in full.
 *
 *     1.250 s  copy 2 | a line that the copy has printed
 *     9.731 s  copy 2 : exited with status 0
 *
 * Control characters and invalid UTF-8 are escaped, so the file is safe to print.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_PROGRAM_LOG_H
#define KV_JEPSEN_PROGRAM_LOG_H

#include <stdio.h>

#include "common/base/bytes.h"
#include "jepsen/program/program.h"

#define PROGRAM_LOG_NAME "program.log"

enum {
    PROGRAM_LINE_BYTES = 1000, /* A longer line continues in the next one. */
};

struct program_line {
    int64_t time_ns;
    char name[PROGRAM_NAME_BYTES]; /* Of the command. */
    bool is_event;                 /* The text is kvjepsen's, not the command's. */
    char text[4 * PROGRAM_LINE_BYTES + 1];
};

/* Copies `bytes` as a string to `out`, which has room for 4 * bytes.len + 1. Bytes that
 * a terminal would obey, apart from tabs, invalid UTF-8 and the ASCII characters in
 * `also` become \xNN. */
void program_escape(struct kv_bytes bytes, const char *also, char *out);

/* Sets line->text to at most PROGRAM_LINE_BYTES of output, escaped. */
void program_line_escape(struct program_line *line, struct kv_bytes output);

void program_line_write(FILE *f, const struct program_line *line);

/* Reads the next line that program_line_write() has written. Returns false at the
 * end. */
bool program_line_read(FILE *f, struct program_line *out_line);

#endif
