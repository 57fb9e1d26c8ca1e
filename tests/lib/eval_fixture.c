/* tests/lib/eval_fixture.c - the row store and the evaluation loop. */
#include "tests/lib/eval_fixture.h"

size_t fake_eval_seek(const struct fake_eval *f, uint8_t kind, struct kv_bytes key)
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

struct fake_row *fake_eval_find(const struct fake_eval *f, uint8_t kind,
                                struct kv_bytes key)
{
    size_t i = fake_eval_seek(f, kind, key);

    return i < f->count && f->rows[i].kind == kind &&
                   kv_bytes_equal(f->rows[i].key, key)
               ? &f->rows[i]
               : NULL;
}

size_t fake_eval_rows(const struct fake_eval *f, uint8_t kind)
{
    return fake_eval_seek(f, (uint8_t)(kind + 1), kv_bytes(NULL, 0)) -
           fake_eval_seek(f, kind, kv_bytes(NULL, 0));
}

void fake_eval_write(struct fake_eval *f, const struct effect *e)
{
    size_t i = fake_eval_seek(f, e->kind, e->key);
    uint8_t *memory;

    if (fake_eval_find(f, e->kind, e->key) != NULL) {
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
    f->rows[i] = (struct fake_row){e->kind,
                                   kv_bytes(memory, e->key.len),
                                   {kv_bytes(memory + e->key.len, e->value.len),
                                    f->world.rev, e->until_ms, e->unix_ms},
                                   memory};
}

int fake_eval_get(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
                  struct eval_row *out)
{
    const struct fake_eval *f = ctx;
    const struct fake_row *row = fake_eval_find(f, kind, key);

    if (f->error != 0 || row == NULL) {
        return f->error != 0 ? f->error : KV_ENOTFOUND;
    }
    *out = row->row;
    return arena_copy(arena, row->row.value, &out->value);
}

int fake_eval_range(void *ctx, struct eval_range *io, struct arena *arena)
{
    const struct fake_eval *f = ctx;
    size_t first = fake_eval_seek(f, io->kind, io->begin);
    size_t end = fake_eval_seek(f, (uint8_t)(io->kind + (io->end.len == 0)), io->end);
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

static uint32_t fake_eval_listeners(void *ctx, bool is_shard, struct kv_bytes channel,
                                    uint64_t *io_work)
{
    (void)ctx;
    *io_work += channel.len;
    return is_shard ? 0 : (uint32_t)channel.len;
}

static uint64_t fake_eval_wall_ms(void *ctx)
{
    struct fake_eval *f = ctx;

    f->spent_ms += f->slow_ms;
    return FAKE_EVAL_WALL_AHEAD_MS + f->world.now_ms + f->spent_ms;
}

static uint64_t fake_eval_wall_us(void *ctx)
{
    return fake_eval_wall_ms(ctx) * 1000;
}

static uint64_t fake_eval_cpu_us(void *ctx)
{
    return ((const struct fake_eval *)ctx)->spent_ms * 1000;
}

void fake_eval_advance(struct fake_eval *f, uint64_t ms)
{
    f->world.now_ms += ms;
    f->world.gone_ms = f->world.now_ms;
}

void fake_eval_open(struct fake_eval *f)
{
    *f = (struct fake_eval){.world = {.get = fake_eval_get,
                                      .range = fake_eval_range,
                                      .listeners = fake_eval_listeners,
                                      .wall_ms = fake_eval_wall_ms,
                                      .wall_us = fake_eval_wall_us,
                                      .cpu_us = fake_eval_cpu_us,
                                      .ctx = f,
                                      .may_write = true,
                                      .rev = 1,
                                      .seed = 1,
                                      .retention_ms = KV_RETENTION_MS},
                            .head = {.db = 1}};
    fake_eval_advance(f, FAKE_EVAL_NOW_MS);
    buf_init(&f->body, FAKE_EVAL_BYTES_MAX);
    buf_init(&f->text, FAKE_EVAL_BYTES_MAX);
    arena_init(&f->arena, 4096, 0);
    KV_ASSERT(eval_new(&f->run) == 0);
}

void fake_eval_close(struct fake_eval *f)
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

static void fake_eval_apply(struct fake_eval *f)
{
    struct kv_bytes rest = f->result.effects;
    struct effect e;

    KV_ASSERT(effects_are_valid(rest) && (f->world.may_write || rest.len == 0));
    for (const struct eval_key *k = f->result.changed; k != NULL; k = k->next_changed) {
        KV_ASSERT(effect_next(&rest, &e) && kv_bytes_equal(e.key, k->named.name));
        if (e.verb >= EFFECT_PATCH) {
            const struct fake_row *old = fake_eval_find(f, e.kind, e.key);

            KV_ASSERT(effect_patch(&e, old != NULL ? old->row.value : kv_bytes(NULL, 0),
                                   &f->arena, &e.value) == 0);
        }
        KV_ASSERT(k->exists == (e.verb != EFFECT_DEL));
        KV_ASSERT(kv_bytes_equal(e.value, k->row.value));
        fake_eval_write(f, &e);
        arena_reset(&f->arena);
    }
    KV_ASSERT(rest.len == 0 || rest.data[0] == EFFECT_EVENTS);
    f->world.rev += f->result.effects.len > 0;
}

int fake_eval_body(struct fake_eval *f, struct kv_bytes body)
{
    int rc = eval_evaluate(f->run, &f->world, body, &f->result);
    struct kv_bytes rest = f->result.replies;

    if (rc == 0) {
        for (uint32_t i = 0; i < f->result.count; i++) {
            KV_ASSERT(resp_skip(&rest));
        }
        KV_ASSERT(f->result.count > 0 && rest.len == 0);
        fake_eval_apply(f);
    }
    return rc;
}

void fake_eval_add(struct fake_eval *f, const char *format, ...)
{
    char line[2048];
    va_list args;

    va_start(args, format);
    KV_ASSERT(vsnprintf(line, sizeof line, format, args) < (int)sizeof line);
    va_end(args);
    if (f->body.len == 0) {
        eval_header_encode(&f->body, &f->head);
    }
    KV_ASSERT(resp_line_convert(kv_bytes_str(line), &f->body));
}

void fake_eval_add_with(struct fake_eval *f, const char *line, struct kv_bytes last)
{
    fake_eval_add(f, "%s ''", line);
    buf_rewind(&f->body, f->body.len - strlen("$0\r\n\r\n"));
    resp_bulk((struct resp_out){.buf = &f->body}, last);
}

void fake_eval_print(struct buf *text, struct kv_bytes answers)
{
    struct resp_item item;

    while (resp_next(&answers, &item)) {
        buf_append(text, " ", text->len > 0);
        buf_append(text, &item.type, item.type != '$' || item.text.len == 0);
        buf_append(text, item.text.data, item.type == '_' ? 0 : item.text.len);
    }
}

const char *fake_eval_run(struct fake_eval *f)
{
    buf_reset(&f->text);
    while (f->body.len > EVAL_HEADER_BYTES) {
        uint8_t *first = f->body.data + EVAL_HEADER_BYTES;
        struct kv_bytes rest = kv_bytes(first, f->body.len - EVAL_HEADER_BYTES);
        int rc = fake_eval_body(f, buf_bytes(&f->body));
        struct resp_args a;

        if (rc != 0) {
            buf_reset(&f->body);
            return rc == KV_ESESSION ? "ESESSION"
                   : rc == KV_EPROTO ? "EPROTO"
                                     : "ERROR";
        }
        fake_eval_print(&f->text, f->result.replies);
        for (uint32_t i = 0; i < f->result.count && rest.len > 0; i++) {
            KV_ASSERT(resp_split(&rest, &f->arena, &a) == 0);
            rest.len = resp_is(a.v[0], "kvd.exec") ? 0 : rest.len;
        }
        arena_reset(&f->arena);
        memmove(first, rest.data, rest.len);
        buf_rewind(&f->body, EVAL_HEADER_BYTES + rest.len);
    }
    buf_reset(&f->body);
    buf_append(&f->text, "", 1);
    KV_ASSERT(f->text.error == 0);
    return (const char *)f->text.data;
}
