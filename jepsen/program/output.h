/* jepsen/program/output.h - passes a program's output to its log and to the narration.
 *
 * The log gets every line. The narration gets a limited rate of lines, so that the
 * faults remain visible between them, and says how many it omits.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_PROGRAM_OUTPUT_H
#define KV_JEPSEN_PROGRAM_OUTPUT_H

#include "jepsen/narrate.h"
#include "jepsen/program/log.h"

enum {
    OUTPUT_BURST_LINES = 500, /* The narration shows so many lines at once, */
    OUTPUT_LINES_PER_S = 50,  /* and so many in the long run. */
    OUTPUT_QUEUE_LINES = 1024,
};

/* The bytes of one command since its last newline. It starts zeroed. */
struct output_partial {
    uint8_t bytes[PROGRAM_LINE_BYTES];
    size_t len;
};

/* The caller sets the first two fields and zeroes the rest. */
struct output {
    FILE *log;
    const struct narrator *narrator;
    struct output_queued {
        struct program_line line;
        uint64_t omitted_before;
    } queue[OUTPUT_QUEUE_LINES]; /* A ring of the lines that wait for the narration. */
    uint32_t queue_first, queue_count;
    uint64_t omitted;    /* Since the last queued line. */
    int64_t refilled_ns; /* The lines so far fit the rate from this time on. */
};

/* Takes bytes that a command has written, and sets its `last_line`. */
void output_add(struct output *o, struct program_command *command,
                struct output_partial *partial, struct kv_bytes bytes, int64_t now_ns);

/* Takes a command's unfinished last line, and reports how its process has ended. */
void output_event(struct output *o, struct program_command *command,
                  struct output_partial *partial, const char *text, int64_t now_ns);

/* Prints the queued lines that are older than `before_ns`. */
void output_narrate(struct output *o, int64_t before_ns);

#endif
