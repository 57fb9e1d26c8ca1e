/* tests/lib/kvctl_fixture_transcript.h - all effects of one kvctl run, as text.
 *
 *   | hello             a line of stdout
 *   ! kvctl: ...        a line of stderr
 *   + prod/url 644 ...  a new or changed file, with its mode and contents
 *   - prod/url          a deleted file
 *   = 2                 a nonzero exit status; "= signal 2" if kvctl raised a signal
 *
 * Keys, certificates and CAs are numbered in order of appearance. BOX stands for the
 * test's directory and PORT1 for the server's port. kvctl runs in the test process.
 */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_TRANSCRIPT_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_TRANSCRIPT_H

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/loop.h"
#include "common/tls/make.h"
#include "tests/lib/kvctl_fixture.h"

#define TRANSCRIPT_DATE_MS UINT64_C(1900000000000) /* 2030-03-17 17:46:40 */

struct text {
    char bytes[OUT_MAX];
    size_t len;
};

/* Whether transcripts list changed files. */
extern bool transcript_has_files;

/* Stops the wall clock at TRANSCRIPT_DATE_MS and traps raise(). */
int transcript_setup(void **state);
int transcript_teardown(void **state);
#define WITH_TRANSCRIPT(test) \
    cmocka_unit_test_setup_teardown(test, transcript_setup, transcript_teardown)

/* Also freezes the monotonic clock, and lists no files. */
int frozen_setup(void **state);
#define WITH_FROZEN_CLOCK(test) \
    cmocka_unit_test_setup_teardown(test, frozen_setup, transcript_teardown)

/* A part of kvctl, run in place of the command after the arguments are parsed. */
typedef int part_fn(struct ctl *ctl);

int run_part(struct box *box, const char *words, part_fn *part);
/* A part that runs the command itself with loop_hooks.ctl set. */
int run_hooked(struct ctl *ctl);
/* Runs `part`, or all of kvctl if it is NULL. The next call overwrites the result. */
struct text *transcript(struct box *box, const char *words, part_fn *part);
#define says(box, words, all) \
    assert_string_equal(transcript(box, words, NULL)->bytes, all)
#define part_says(box, part, words, all) \
    assert_string_equal(transcript(box, words, part)->bytes, all)
/* Runs a command that must succeed. */
void run_ok(struct box *box, const char *words);

/* Sets the stdin of the next run. */
void stdin_set(struct box *box, const char *text);
/* Sets an environment variable; a NULL value unsets it. */
void variable_set(const char *name, const char *value);
/* Creates missing parent directories. */
void file_create(const char *path, const char *text);
void tree_remove(const char *path);
/* Delivers a signal to this thread before returning. */
void signal_self(int number);
/* Waits for a child to exit without reaping it. Returns false if there is none. */
bool child_await(void);

void text_add(struct text *t, const char *format, ...) KV_PRINTF(2, 3);
void text_clear(struct text *t);
void text_replace(struct text *t, const char *from, const char *to);
/* These two return one of 16 static buffers, which are reused in rotation. */
char *textf(const char *format, ...) KV_PRINTF(1, 2);
const char *repeated(char c, size_t count);

#endif
