/* tests/server/redis/eval/test_eval_golden.c - golden test of the Redis command
 * evaluator.
 *
 * tests/scenarios/eval/README.md describes the files. Each step is first evaluated with
 * each read and each allocation failing in turn. */
#include "server/redis/eval/eval_internal.h"
#include "tests/lib/eval_fixture.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_transcript.h"

struct reader {
    struct fake_eval f; /* Must be first. */
    struct buf permissions, rows, published;
    uint64_t steps, work;
    uint32_t faults_max;
    bool shows_work;
};

static uint32_t mallocs_left, reads_left; /* Countdown to a failure; 0: off. */

static bool malloc_fails(void)
{
    return mallocs_left > 0 && --mallocs_left == 0;
}

static int failing_get(void *ctx, uint8_t kind, struct kv_bytes key,
                       struct arena *arena, struct eval_row *out)
{
    return reads_left > 0 && --reads_left == 0
               ? KV_EDAMAGED
               : fake_eval_get(ctx, kind, key, arena, out);
}

static int failing_range(void *ctx, struct eval_range *io, struct arena *arena)
{
    return reads_left > 0 && --reads_left == 0 ? KV_EDAMAGED
                                               : fake_eval_range(ctx, io, arena);
}

static bool changes_are_equal(const struct eval_key *a, const struct eval_key *b)
{
    while (a != NULL && b != NULL && kv_bytes_equal(a->named.name, b->named.name) &&
           kv_bytes_equal(a->row.value, b->row.value)) {
        a = a->next_changed;
        b = b->next_changed;
    }
    return a == NULL && b == NULL;
}

/* A failed read or allocation either fails the evaluation with `error` or leaves the
 * result unchanged. */
static void faults_try(struct reader *x, uint32_t *left, int error)
{
    struct fake_eval *f = &x->f;
    struct eval_result want, got;
    uint64_t time_us = f->run->time_us; /* Each evaluation of TIME advances it. */
    bool has_failed = true;

    if (x->faults_max == 0 ||
        eval_evaluate(f->run, &f->world, buf_bytes(&f->body), &want) != 0) {
        return;
    }
    f->run->time_us = time_us;
    for (uint32_t nth = 1; has_failed && nth <= x->faults_max; nth++) {
        struct eval *r;
        int rc;

        assert_int_equal(eval_new(&r), 0);
        /* Forces a malloc() for most objects. */
        arena_init(&r->arena, 64, r->arena.max_bytes);
        r->time_us = time_us;
        *left = nth;
        rc = eval_evaluate(r, &f->world, buf_bytes(&f->body), &got);
        has_failed = *left == 0;
        *left = 0;
        if (rc != 0 || (has_failed && error != KV_ENOMEM)) {
            assert_true(has_failed);
            assert_int_equal(rc, error);
        } else if (got.count != want.count ||
                   !kv_bytes_equal(got.replies, want.replies) ||
                   !changes_are_equal(got.changed, want.changed) ||
                   !effects_are_valid(got.effects) ||
                   !kv_bytes_equal(got.published, want.published)) {
            fail_msg("with fault %u, step %llu answers %.*s", nth,
                     (unsigned long long)x->steps, (int)got.replies.len,
                     (const char *)got.replies.data);
        }
        eval_free(r);
    }
}

static void row_note(struct reader *x, const struct eval_key *k)
{
    size_t prefix = eval_prefix(x->f.head.db, (char[EVAL_PREFIX_BYTES]){0}).len;
    struct kv_bytes key = k->named.name;

    if (x->rows.len > 100) {
        return;
    }
    out_printf(&x->rows, " %s", k->exists ? "put:" : "del:");
    if (k->named.kind == ROW_KV) {
        out_escaped(&x->rows, kv_bytes(key.data + prefix, key.len - prefix));
    } else {
        out_printf(&x->rows, "(%s)",
                   k->named.kind == ROW_RECEIPT ? "receipt"
                   : key.data[0] == 'o'         ? "owner"
                                                : "bits");
    }
    if (k->row.until_ms != 0) {
        out_printf(&x->rows, "+%llums",
                   (unsigned long long)(k->row.until_ms - x->f.world.now_ms));
    }
}

/* Evaluates one command or MULTI block, so that the output does not depend on the batch
 * size. */
static void unit_go(struct reader *x, struct buf *out)
{
    struct fake_eval *f = &x->f;
    struct kv_bytes rest;
    int rc;

    faults_try(x, &reads_left, KV_EDAMAGED);
    faults_try(x, &mallocs_left, KV_ENOMEM);
    rc = fake_eval_body(f, buf_bytes(&f->body));
    x->work += f->result.work;
    if (rc != 0) {
        out_printf(out, " (%s)", kv_err_name(rc));
        return;
    }
    rest = f->result.replies;
    out_reply(out, &rest);
    for (const struct eval_key *k = f->result.changed; k != NULL; k = k->next_changed) {
        row_note(x, k);
    }
    for (rest = f->result.published; rest.len > 0;) {
        out_reply(&x->published, &rest);
    }
}

static void commands_go(struct reader *x, struct kv_bytes rest, struct buf *out)
{
    struct fake_eval *f = &x->f;
    size_t mark = buf_mark(out);

    out_printf(out, " ");
    while (rest.len > 0) {
        struct kv_bytes unit = rest;
        struct resp_args a;

        assert_int_equal(resp_split(&rest, &f->arena, &a), 0);
        rest.len = resp_is(a.v[0], "kvd.exec") ? 0 : rest.len;
        unit.len -= rest.len;
        buf_reset(&f->body);
        eval_header_encode(&f->body, &f->head);
        buf_append_bytes(&f->body, unit);
        unit_go(x, out);
        buf_append(out, " ;", rest.len > 0 ? 2 : 0);
    }
    if (x->shows_work) {
        uint64_t unit = 1;

        while (x->work / unit >= 1000) {
            unit *= 10;
        }
        buf_rewind(out, mark);
        out_printf(out, "  work %llu", (unsigned long long)(x->work / unit * unit));
    } else if (x->rows.len > 0) {
        out_printf(out, "  =>");
        buf_append_bytes(out, buf_bytes(&x->rows));
    }
    if (x->published.len > 0 && !x->shows_work) {
        out_printf(out, "  publishes");
        buf_append_bytes(out, buf_bytes(&x->published));
    }
    out_printf(out, "\n");
}

static void user_set(struct reader *x, const struct step_words *w)
{
    buf_reset(&x->permissions);
    for (uint32_t i = 1; i < w->count; i += 2) {
        struct user_permission right = {.prefix = kv_bytes_str(w->v[i + 1])};

        right.actions = (uint16_t)((strchr(w->v[i], 'r') != NULL ? USER_READ : 0) |
                                   (strchr(w->v[i], 'w') != NULL ? USER_WRITE : 0) |
                                   (strchr(w->v[i], 'd') != NULL ? USER_DELETE : 0));
        user_permission_append(&x->permissions, right);
    }
    x->f.world.has_user = is_word(w->v[0], ":user");
    x->f.world.user = kv_bytes_str("ann");
    x->f.world.permissions = buf_bytes(&x->permissions);
}

static void direct(struct reader *x, const char *line)
{
    struct fake_eval *f = &x->f;
    struct step_words w;
    uint64_t number;

    step_split(line, &w);
    number = to_number(w.v[1]);
    if (is_word(w.v[0], ":db")) {
        f->head.db = (uint8_t)number;
    } else if (is_word(w.v[0], ":resp")) {
        f->head.flags = number == 3 ? EVAL_RESP3 : 0;
    } else if (is_word(w.v[0], ":pass")) {
        fake_eval_advance(f, number);
    } else if (is_word(w.v[0], ":row")) {
        fake_eval_write(f, &(struct effect){.verb = EFFECT_PUT,
                                            .kind = ROW_KV,
                                            .key = kv_bytes_str(w.v[1]),
                                            .value = kv_bytes(w.v[2], w.len[2])});
    } else if (is_word(w.v[0], ":user") || is_word(w.v[0], ":anybody")) {
        user_set(x, &w);
    } else if (is_word(w.v[0], ":session")) {
        f->world.session = number;
        f->world.seq = to_number(w.v[2]);
        f->world.stamp_ms = f->world.now_ms + to_number(w.v[3]);
    } else if (is_word(w.v[0], ":reads") || is_word(w.v[0], ":writes")) {
        f->world.may_write = is_word(w.v[0], ":writes");
    } else if (is_word(w.v[0], ":work")) {
        x->shows_work = true;
    } else {
        assert_string_equal(w.v[0], ":faults");
        x->faults_max = (uint32_t)number;
    }
}

static void step(void *ctx, const char *line, struct buf *out)
{
    struct reader *x = ctx;
    struct buf commands;

    x->f.world.rev = 100 * ++x->steps;
    x->work = 0;
    buf_reset(&x->rows);
    buf_reset(&x->published);
    if (line[0] == ':') {
        direct(x, line);
        return;
    }
    buf_init(&commands, STEP_BYTES_MAX);
    if (strncmp(line, "lua ", 4) == 0) {
        const char *words[] = {"eval", line + 4, "2", "k1", "k2", "a1", "a2"};

        resp_list((struct resp_out){.buf = &commands}, RESP_ARRAY, 7);
        for (size_t i = 0; i < KV_ARRAY_COUNT(words); i++) {
            resp_str((struct resp_out){.buf = &commands}, words[i]);
        }
    } else {
        (void)step_encode(&commands, line);
    }
    commands_go(x, buf_bytes(&commands), out);
    buf_close(&commands);
}

static void run_file(void **state)
{
    struct reader x = {.faults_max = 24};

    fake_eval_open(&x.f);
    x.f.world.get = failing_get;
    x.f.world.range = failing_range;
    buf_init(&x.permissions, STEP_BYTES_MAX);
    buf_init(&x.rows, STEP_BYTES_MAX);
    buf_init(&x.published, STEP_BYTES_MAX);
    transcript_run(*state, step, &x);
    buf_close(&x.permissions);
    buf_close(&x.rows);
    buf_close(&x.published);
    fake_eval_close(&x.f);
}

#define GOLDEN(name, file)                    \
    {                                         \
#name, run_file, NULL, NULL, (char[]) \
        {                                     \
            "eval/" file                      \
        }                                     \
    }

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        GOLDEN(strings_answer_as_in_redis, "strings"),
        GOLDEN(keys_and_ttls_answer_as_in_redis, "keys"),
        GOLDEN(hashes_and_sets_answer_as_in_redis, "members"),
        GOLDEN(sorted_sets_answer_as_in_redis, "sorted"),
        GOLDEN(bloom_filters_grow_and_report_their_size, "filters"),
        GOLDEN(transactions_permissions_and_deduplication, "transactions"),
        GOLDEN(scripts_have_their_libraries, "scripts"),
        GOLDEN(work_is_counted_by_what_is_done, "work"),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/eval_golden", tests, NULL, NULL);
}
