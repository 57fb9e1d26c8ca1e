/* tests/lib/golden.h - reads, compares and rewrites golden files.
 *
 * A golden file interleaves commands with their expected output. A test reads it line
 * by line, runs the commands, and builds the whole file again with the actual output.
 * The syntax is up to the test. With KV_REWRITE=1 (make rewrite), the result replaces
 * the file instead of being compared with it.
 *
 * I/O errors fail the current cmocka test.
 */
#ifndef KV_TESTS_LIB_GOLDEN_H
#define KV_TESTS_LIB_GOLDEN_H

#include <limits.h>
#include <stdbool.h>

#include "common/base/bytes.h"

enum {
    GOLDEN_FILES_MAX = 256,
};

struct golden {
    const char *path;     /* Borrowed. */
    unsigned line_number; /* Of the line read last. */
    char *expected;
    size_t expected_len;
    char *lines, *next; /* A copy of `expected`, split in place. */
};

void golden_open(struct golden *g, const char *path);
void golden_close(struct golden *g);

/* Returns the next line without its newline, or NULL at the end. The caller may modify
 * the line, which stays valid until golden_close(). */
char *golden_next_line(struct golden *g);

/* Returns whether the file starts with `actual`, or is being rewritten. Otherwise
 * prints the first line that differs. */
bool golden_check_prefix(const struct golden *g, struct kv_bytes actual);

/* Like golden_check_prefix() for the whole file. Rewrites the file if requested. */
bool golden_check(const struct golden *g, struct kv_bytes actual);

struct golden_files {
    size_t count;
    char paths[GOLDEN_FILES_MAX][PATH_MAX]; /* Absolute and sorted. */
};

/* Runs `test` as one cmocka case per file that matches the glob `pattern`. The case is
 * named after the file, and its state is the path in `files`, which is filled first.
 * Returns the exit status for main(). */
int golden_run(const char *group, const char *pattern, void (*test)(void **state),
               struct golden_files *files);

#endif
