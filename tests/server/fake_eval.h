/* tests/server/fake_eval.h - a world for runs: sorted rows that only effects change.
 *
 * It asserts what holds of every result: the effects are valid and make the rows that
 * the run says it has changed, and there is one answer per unit. Needs no cmocka.
 */
#ifndef KV_TESTS_SERVER_FAKE_EVAL_H
#define KV_TESTS_SERVER_FAKE_EVAL_H

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "server/apply/effect.h"
#include "server/redis/eval/eval.h"

enum {
    FAKE_RUN_NOW_MS = 1000 * 1000 * 1000,
    FAKE_RUN_BYTES_MAX = 64 * 1024 * 1024,
};

#define FAKE_RUN_WALL_AHEAD_MS 1999000000000 /* It begins at 2,000,000,000 s. */

struct fake_row {
    uint8_t kind;
    struct kv_bytes key;
    struct eval_row row;
    uint8_t *memory; /* Of key and value. */
};

struct fake_run {
    struct eval_world world;
    struct eval_head head;
    struct eval *run;
    struct eval_result result; /* The last one. */
    struct fake_row *rows;
    size_t count;
    struct buf body, text;
    struct arena arena;
    uint64_t slow_ms;  /* Passes whenever the wall clock is read, */
    uint64_t spent_ms; /* and has so far. */
    int error;         /* Of every read. */
};

/* ---- rows ---- */

/* The first row that is not below this one. */
static inline size_t fake_run_place(const struct fake_run *f, uint8_t kind,
                                    struct kv_bytes key)
{
    size_t begin = 0, end = f->count;

    while (begin < end) {
        size_t middle = (begin + end) / 2;
        const struct fake_row *at = &f->rows[middle];

        if (at->kind != kind ? at->kind < kind : kv_bytes_compare(at->key, key) < 0) {
            begin = middle + 1;
        } else {
            end = middle;
        }
    }
    return begin;
}

static inline struct fake_row *fake_run_find(const struct fake_run *f, uint8_t kind,
                                             struct kv_bytes key)
{
    size_t i = fake_run_place(f, kind, key);

    return i < f->count && f->rows[i].kind == kind &&
                   kv_bytes_equal(f->rows[i].key, key)
               ? &f->rows[i]
               : NULL;
}

static inline size_t fake_run_rows(const struct fake_run *f, uint8_t kind)
{
    return fake_run_place(f, (uint8_t)(kind + 1), kv_bytes(NULL, 0)) -
           fake_run_place(f, kind, kv_bytes(NULL, 0));
}

/* A PUT or DEL. */
static inline void fake_run_write(struct fake_run *f, const struct effect *e)
{
    size_t i = fake_run_place(f, e->kind, e->key);
    uint8_t *memory;

    if (fake_run_find(f, e->kind, e->key) != NULL) {
        free(f->rows[i].memory);
        memmove(f->rows + i, f->rows + i + 1, (--f->count - i) * sizeof *f->rows);
    }
    if (e->verb == EFFECT_DEL) {
        return;
    }
    memory = malloc(e->key.len + e->value.len + 1);
    f->rows = realloc(f->rows, (f->count | 1023) * sizeof *f->rows + sizeof *f->rows);
    KV_ASSERT(memory != NULL && f->rows != NULL);
    memmove(f->rows + i + 1, f->rows + i, (f->count++ - i) * sizeof *f->rows);
    memcpy(memory, e->key.data, e->key.len);
    if (e->value.len > 0) {
        memcpy(memory + e->key.len, e->value.data, e->value.len);
    }
    f->rows[i] = (struct fake_row){
        e->kind,
        kv_bytes(memory, e->key.len),
        {kv_bytes(memory + e->key.len, e->value.len), f->world.rev, e->until_ms},
        memory};
}

/* ---- the world ---- */

static inline int fake_run_get(void *ctx, uint8_t kind, struct kv_bytes key,
                               struct arena *arena, struct eval_row *out)
{
    const struct fake_run *f = ctx;
    const struct fake_row *row = fake_run_find(f, kind, key);

    if (f->error != 0 || row == NULL) {
        return f->error != 0 ? f->error : KV_ENOTFOUND;
    }
    *out = row->row;
    return arena_copy(arena, row->row.value, &out->value);
}

static inline int fake_run_range(void *ctx, struct eval_range *io, struct arena *arena)
{
    const struct fake_run *f = ctx;
    size_t first = fake_run_place(f, io->kind, io->begin);
    size_t end = fake_run_place(f, (uint8_t)(io->kind + (io->end.len == 0)), io->end);
    size_t all = KV_MAX(first, end) - first;

    io->count = (uint32_t)KV_MIN(all, (size_t)io->rows_max);
    io->more = all > io->count;
    io->rows = arena_alloc(arena, (io->count + 1) * sizeof *io->rows);
    for (uint32_t i = 0; io->rows != NULL && i < io->count; i++) {
        const struct fake_row *at = &f->rows[first + i];

        io->rows[i] =
            (struct row){.kind = at->kind, .key = at->key, .value = at->row.value};
    }
    return io->rows == NULL ? KV_ENOMEM : f->error;
}

static inline uint32_t fake_run_listeners(void *ctx, struct kv_bytes channel,
                                          uint64_t *io_work)
{
    (void)ctx;
    *io_work += channel.len;
    return (uint32_t)channel.len;
}

static inline uint64_t fake_run_wall_ms(void *ctx)
{
    struct fake_run *f = ctx;

    f->spent_ms += f->slow_ms;
    return FAKE_RUN_WALL_AHEAD_MS + f->world.now_ms + f->spent_ms;
}

static inline uint64_t fake_run_cpu_us(void *ctx)
{
    return ((const struct fake_run *)ctx)->spent_ms * 1000;
}

static inline void fake_run_pass(struct fake_run *f, uint64_t ms)
{
    f->world.now_ms += ms;
    f->world.gone_ms = f->world.now_ms;
}

/* Database 1, in RESP2. */
static inline void fake_run_open(struct fake_run *f)
{
    *f = (struct fake_run){.world = {.get = fake_run_get,
                                     .range = fake_run_range,
                                     .listeners = fake_run_listeners,
                                     .wall_ms = fake_run_wall_ms,
                                     .cpu_us = fake_run_cpu_us,
                                     .ctx = f,
                                     .may_write = true,
                                     .rev = 1,
                                     .seed = 1,
                                     .retention_ms = KV_RETENTION_MS},
                           .head = {.db = 1}};
    fake_run_pass(f, FAKE_RUN_NOW_MS);
    buf_init(&f->body, FAKE_RUN_BYTES_MAX);
    buf_init(&f->text, FAKE_RUN_BYTES_MAX);
    arena_init(&f->arena, 4096, 0);
    KV_ASSERT(eval_new(&f->run) == 0);
}

static inline void fake_run_close(struct fake_run *f)
{
    for (size_t i = 0; i < f->count; i++) {
        free(f->rows[i].memory);
    }
    free(f->rows);
    buf_close(&f->body);
    buf_close(&f->text);
    arena_close(&f->arena);
    eval_free(f->run);
}

/* ---- runs ---- */

static inline void fake_run_apply(struct fake_run *f)
{
    struct kv_bytes rest = f->result.effects;
    struct effect e;

    KV_ASSERT(effects_are_valid(rest) && (f->world.may_write || rest.len == 0));
    for (const struct eval_key *k = f->result.changed; k != NULL; k = k->next_changed) {
        KV_ASSERT(effect_next(&rest, &e) && kv_bytes_equal(e.key, k->named.name));
        if (e.verb == EFFECT_PATCH) {
            const struct fake_row *old = fake_run_find(f, e.kind, e.key);

            KV_ASSERT(effect_patch(e.value,
                                   old != NULL ? old->row.value : kv_bytes(NULL, 0),
                                   &f->arena, &e.value) == 0);
        }
        KV_ASSERT(k->exists == (e.verb != EFFECT_DEL));
        KV_ASSERT(kv_bytes_equal(e.value, k->row.value));
        fake_run_write(f, &e);
        arena_reset(&f->arena);
    }
    KV_ASSERT(rest.len == 0);
    f->world.rev += f->result.effects.len > 0;
}

/* Evaluates one body and applies what comes of it. */
static inline int fake_run_body(struct fake_run *f, struct kv_bytes body)
{
    int rc = eval_evaluate(f->run, &f->world, body, &f->result);
    struct kv_bytes rest = f->result.answers;

    if (rc == 0) {
        for (uint32_t i = 0; i < f->result.count; i++) {
            KV_ASSERT(resp_skip(&rest));
        }
        KV_ASSERT(f->result.count > 0 && rest.len == 0);
        fake_run_apply(f);
    }
    return rc;
}

/* Adds a command to the next run: words as people type them. */
static inline KV_PRINTF(2, 3) void fake_run_add(struct fake_run *f, const char *format,
                                                ...)
{
    char line[2048];
    va_list args;

    va_start(args, format);
    KV_ASSERT(vsnprintf(line, sizeof line, format, args) < (int)sizeof line);
    va_end(args);
    if (f->body.len == 0) {
        eval_head_encode(&f->body, &f->head);
    }
    KV_ASSERT(resp_line_convert(kv_bytes_str(line), &f->body));
}

/* The same with one more argument of any bytes. */
static inline void fake_run_add_with(struct fake_run *f, const char *line,
                                     struct kv_bytes last)
{
    fake_run_add(f, "%s ''", line);
    buf_rewind(&f->body, f->body.len - strlen("$0\r\n\r\n"));
    resp_bulk((struct resp_out){.buf = &f->body}, last);
}

/* Answers as words: a bulk string is its bytes, others begin with their type. */
static inline void fake_run_print(struct buf *text, struct kv_bytes answers)
{
    struct resp_item item;

    while (resp_next(&answers, &item)) {
        buf_append(text, " ", text->len > 0);
        buf_append(text, &item.type, item.type != '$' || item.text.len == 0);
        buf_append(text, item.text.data, item.type == '_' ? 0 : item.text.len);
    }
}

/* Carries out all that was added, in as many runs as it takes. Returns the answers as
 * words, or the name of an error; valid until the next call. */
static inline const char *fake_run_go(struct fake_run *f)
{
    buf_reset(&f->text);
    while (f->body.len > EVAL_HEAD_BYTES) {
        uint8_t *first = f->body.data + EVAL_HEAD_BYTES;
        struct kv_bytes rest = kv_bytes(first, f->body.len - EVAL_HEAD_BYTES);
        int rc = fake_run_body(f, buf_bytes(&f->body));
        struct resp_args a;

        if (rc != 0) {
            buf_reset(&f->body);
            return rc == KV_ESESSION ? "ESESSION"
                   : rc == KV_EPROTO ? "EPROTO"
                                     : "ERROR";
        }
        fake_run_print(&f->text, f->result.answers);
        for (uint32_t i = 0; i < f->result.count && rest.len > 0; i++) {
            KV_ASSERT(resp_split(&rest, &f->arena, &a) == 0);
            rest.len = resp_is(a.v[0], "kvd.exec") ? 0 : rest.len;
        }
        arena_reset(&f->arena);
        memmove(first, rest.data, rest.len);
        buf_rewind(&f->body, EVAL_HEAD_BYTES + rest.len);
    }
    buf_reset(&f->body);
    buf_append(&f->text, "", 1);
    KV_ASSERT(f->text.error == 0);
    return (const char *)f->text.data;
}

#endif
