/* tests/lib/eval_fixture.h - the Redis command evaluator over a sorted array of rows.
 *
 * Only the effects of a command batch change the rows. Every evaluation asserts that
 * the effects are valid and produce the rows that the result reports as changed, and
 * that there is one reply per command or MULTI block.
 *
 * eval_fixture.c does not use cmocka, so that fuzz_eval.c can link it.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_EVAL_FIXTURE_H
#define KV_TESTS_LIB_EVAL_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "server/apply/effect.h"
#include "server/redis/eval/eval.h"

enum {
    FAKE_EVAL_NOW_MS = 1000 * 1000 * 1000,
    FAKE_EVAL_BYTES_MAX = 64 * 1024 * 1024,
};

#define FAKE_EVAL_WALL_AHEAD_MS 1999000000000 /* Starts at 2,000,000,000 s. */

struct fake_row {
    uint8_t kind;
    struct kv_bytes key;
    struct eval_row row;
    uint8_t *memory; /* Holds key and value. */
};

struct fake_eval {
    struct eval_world world;
    struct eval_header head;
    struct eval *run;
    struct eval_result result; /* The last one. */
    struct fake_row *rows;
    size_t count;
    struct buf body, text;
    struct arena arena;
    uint64_t slow_ms; /* Added to spent_ms by each wall clock read. */
    uint64_t spent_ms;
    int error; /* Returned by every read. */
};

/* Starts with database 1 and RESP2. */
void fake_eval_open(struct fake_eval *f);
void fake_eval_close(struct fake_eval *f);
void fake_eval_advance(struct fake_eval *f, uint64_t ms);

/* ---- rows ---- */

/* Returns the index of the first row at or after (kind, key). */
size_t fake_eval_seek(const struct fake_eval *f, uint8_t kind, struct kv_bytes key);
struct fake_row *fake_eval_find(const struct fake_eval *f, uint8_t kind,
                                struct kv_bytes key);
/* Counts the rows of one kind. */
size_t fake_eval_rows(const struct fake_eval *f, uint8_t kind);
/* Applies an EFFECT_PUT or EFFECT_DEL. */
void fake_eval_write(struct fake_eval *f, const struct effect *e);
/* The default read callbacks of f->world. */
int fake_eval_get(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
                  struct eval_row *out);
int fake_eval_range(void *ctx, struct eval_range *io, struct arena *arena);

/* ---- evaluation ---- */

/* Evaluates one encoded batch and applies its effects. Returns eval_evaluate()'s
 * result. */
int fake_eval_body(struct fake_eval *f, struct kv_bytes body);
/* Queues an inline command. */
KV_PRINTF(2, 3)
void fake_eval_add(struct fake_eval *f, const char *format, ...);
/* Queues an inline command with one more, binary, argument. */
void fake_eval_add_with(struct fake_eval *f, const char *line, struct kv_bytes last);
/* Evaluates the queue in as many batches as needed. Returns the replies as words, or
 * the name of an error; valid until the next call. */
const char *fake_eval_run(struct fake_eval *f);
/* Appends replies as words: a bulk string as its bytes, others with their type byte. */
void fake_eval_print(struct buf *text, struct kv_bytes answers);

/* ---- cmocka; the state is a struct fake_eval ---- */

int eval_setup(void **state);
int eval_teardown(void **state);
#define EVAL_TEST(name) cmocka_unit_test_setup_teardown(name, eval_setup, eval_teardown)

/* Evaluates the queue. A `want` that ends in "..." matches a prefix of the replies.
 * `what` labels a failure. */
void assert_replies(struct fake_eval *f, const char *what, const char *want);
/* Checks "command; command -> replies". The commands are queued together. */
void assert_eval(struct fake_eval *f, const char *line);
/* Returns `len` times 'x', valid until the next call. */
struct kv_bytes many_bytes(size_t len);

#endif
