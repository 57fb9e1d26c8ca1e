/* tests/lib/node_transcript.h - Redis commands and replies as text, for golden files.
 *
 * A step is one line of commands. tests/scenarios/eval/README.md defines the notation.
 * Malformed input fails the current cmocka test.
 */
#ifndef KV_TESTS_LIB_NODE_TRANSCRIPT_H
#define KV_TESTS_LIB_NODE_TRANSCRIPT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/arena.h"
#include "rpc/resp.h"

enum {
    STEP_BYTES_MAX = 64 * 1024 * 1024,
    STEP_WORDS_MAX = 16,
};

/* The entries after `count` are empty strings. */
struct step_words {
    char v[STEP_WORDS_MAX][1024];
    size_t len[STEP_WORDS_MAX];
    uint32_t count;
};

/* Replaces the contents of `out` with the NUL-terminated line, repetitions expanded. */
void step_expand(struct buf *out, const char *line);
/* Appends the step's commands in RESP. Returns their count. */
uint32_t step_encode(struct buf *out, const char *step);
/* Splits a step into words, with the quoting rules of inline commands. */
void step_split(const char *step, struct step_words *out);
bool is_word(const char *word, const char *name);
uint64_t to_number(const char *word);

KV_PRINTF(2, 3)
void out_printf(struct buf *out, const char *format, ...);
/* Escapes unprintable bytes and abbreviates long runs of one byte. */
void out_escaped(struct buf *out, struct kv_bytes text);
/* Consumes one reply from `io` and prints it, with bulk strings in quotes. */
void out_reply(struct buf *out, struct kv_bytes *io);

/* Checks the golden file tests/scenarios/NAME.txt. `step` executes one expanded step
 * and appends its output, indented, to `out`. */
void transcript_run(const char *name,
                    void (*step)(void *ctx, const char *line, struct buf *out),
                    void *ctx);

#endif
