/* tests/server/redis/eval/test_eval_bloom.c - Bloom filters: measured error rates, rows
 * and sweeps.
 * Tier: test, asan-long */
#include "server/redis/eval/object.h"
#include "tests/lib/eval_fixture.h"

enum {
    BATCH = 500,
    QUESTIONS = 100 * 1000,
};

/* Sends the numbers from `first` on as items. Returns the count of positive replies. */
static uint32_t items(struct fake_eval *f, const char *command, int64_t first,
                      int64_t count)
{
    struct resp_out out = {.buf = &f->body};
    char room[RESP_NUMBER_BYTES];
    uint32_t yes = 0;

    for (int64_t at = first; at < first + count; at += BATCH) {
        const char *answer;

        eval_header_encode(&f->body, &f->head);
        resp_list(out, RESP_ARRAY, BATCH + 2);
        resp_str(out, command);
        resp_str(out, "f");
        for (int i = 0; i < BATCH; i++) {
            resp_bulk(out, resp_print_int(at + i, room));
        }
        answer = fake_eval_run(f);
        assert_null(strchr(answer, '-'));
        for (; *answer != '\0'; answer++) {
            yes += answer[0] == ':' && answer[1] == '1';
        }
    }
    return yes;
}

/* Fills the filter; all items are found, and few others. */
static void measure(struct fake_eval *f, int64_t count, double rate)
{
    double measured;

    (void)items(f, "bf.madd", 0, count);
    assert_int_equal(items(f, "bf.mexists", 0, count), count);
    measured = (double)items(f, "bf.mexists", count, QUESTIONS) / QUESTIONS;
    print_message("asked for %g, measured %g\n", rate, measured);
    assert_true(measured < rate && measured > rate / 10);
}

static void a_full_filter_errs_less_than_1_percent(void **state)
{
    assert_eval(*state, "bf.reserve f 0.01 20000 nonscaling -> +OK");
    measure(*state, 20000, 0.01);
}

static void a_full_filter_errs_less_than_1_per_mille(void **state)
{
    assert_eval(*state, "bf.reserve f 0.001 20000 nonscaling -> +OK");
    measure(*state, 20000, 0.001);
}

static void a_filter_that_has_grown_errs_less_than_was_asked(void **state)
{
    assert_eval(*state, "bf.reserve f 0.01 2800 -> +OK");
    measure(*state, 41500, 0.01);
    assert_eval(*state, "bf.info f filters -> *1 :4");
}

static void an_add_changes_one_row_of_bits_however_large_the_filter(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "bf.reserve f 0.001 100000000 -> +OK");
    for (int i = 0; i < 100; i++) {
        const struct eval_key *k;

        fake_eval_add(f, "bf.add f %d", i);
        assert_replies(f, "bf.add", ":1");
        k = f->result.changed;
        assert_int_equal(k->named.kind, ROW_BLOOM);
        assert_int_equal(k->next_changed->named.kind, ROW_KV);
        assert_null(k->next_changed->next_changed);
        assert_in_range(f->result.effects.len, 1, 300);
    }
}

/* Sweeps the oldest filter. */
static void sweep(struct fake_eval *f)
{
    fake_eval_add_with(f, "kvd.sweep",
                       f->rows[fake_eval_seek(f, ROW_BLOOM, kv_bytes(NULL, 0))].key);
    assert_replies(f, "kvd.sweep", "+OK");
}

static void a_renamed_filter_keeps_its_rows(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "bf.add f a; rename f g -> :1 +OK");
    sweep(f);
    assert_eval(f, "bf.exists g a; bf.exists f a; bf.add f a -> :1 :0 :1");
}

static void sweeps_delete_the_rows_of_a_filter_that_is_gone(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "bf.reserve f 0.01 10000000 -> +OK");
    (void)items(f, "bf.madd", 0, BATCH);
    assert_eval(f, "del f; bf.add f new; bf.exists f 1 -> :1 :1 :0");
    assert_true(fake_eval_rows(f, ROW_BLOOM) > 400);
    for (int i = 0; i <= BATCH; i++) {
        sweep(f);
    }
    assert_int_equal(fake_eval_rows(f, ROW_BLOOM), 2);
    assert_eval(f, "bf.exists f new; pexpire f 1 -> :1 :1");
    fake_eval_advance(f, 1);
    sweep(f);
    assert_int_equal(fake_eval_rows(f, ROW_BLOOM), 0);
}

static void a_head_without_its_rows_is_no_filter(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "bf.add f a -> :1");
    fake_eval_write(f, &(struct effect){.verb = EFFECT_PUT,
                                        .kind = ROW_KV,
                                        .key = kv_bytes_str("{db1}g"),
                                        .value = f->rows[0].row.value});
    assert_eval(f, "bf.exists g a -> -ERR the key holds a Bloom filter header...");
}

/* Returns the bf.dump reply that starts at part `from`, or NULL data for nil. Valid
 * until the next evaluation. */
static struct kv_bytes dump(struct fake_eval *f, struct kv_bytes head, uint32_t from)
{
    uint8_t asked[1024];
    struct kv_bytes answers;
    struct resp_item item;

    KV_ASSERT(head.data != NULL);
    kv_put_u32be(asked, from);
    memcpy(asked + 4, head.data, head.len);
    fake_eval_add_with(f, "bf.dump f", kv_bytes(asked, 4 + head.len));
    assert_int_equal(fake_eval_body(f, buf_bytes(&f->body)), 0);
    buf_reset(&f->body);
    answers = f->result.replies;
    assert_true(resp_next(&answers, &item));
    return item.type == '$' && item.number >= 0 ? item.text : kv_bytes(NULL, 0);
}

static void a_filter_of_many_layers_is_dumped_and_loaded(void **state)
{
    enum {
        PART = 4 + 4096,
        COUNT = 200 * BATCH
    };
    struct fake_eval *f = *state;
    struct buf head, parts;
    struct kv_bytes got;

    buf_init(&head, 1000);
    buf_init(&parts, 1 << 24);
    assert_eval(f, "bf.reserve f 0.001 3000 -> +OK");
    (void)items(f, "bf.madd", 0, COUNT);
    buf_append_bytes(&head, f->rows[0].row.value);
    assert_eval(f, "rename f g -> +OK");
    for (uint32_t from = 0; (got = dump(f, buf_bytes(&head), from)).len > 0;) {
        buf_append_bytes(&parts, got);
        from = kv_get_u32be(got.data + got.len - PART) + 1;
    }
    assert_non_null(got.data);
    assert_int_equal(parts.len, (fake_eval_rows(f, ROW_BLOOM) - 1) * PART);
    assert_true(parts.len > 64 * (size_t)PART);

    fake_eval_write(f, &(struct effect){.verb = EFFECT_PUT,
                                        .kind = ROW_KV,
                                        .key = kv_bytes_str("{db1}f"),
                                        .value = buf_bytes(&head)});
    fake_eval_add_with(f, "bf.load f", kv_bytes(parts.data, PART - 1));
    assert_replies(f, "a cut row", "-ERR the key does not hold a Bloom filter...");
    for (size_t at = 0; at < parts.len; at += PART) {
        uint64_t rev = f->world.rev;

        fake_eval_add_with(f, "bf.load f", kv_bytes(parts.data + at, PART));
        assert_replies(f, "bf.load", "+OK");
        /* Otherwise a watch, and so a continuous backup, would miss the bits. */
        assert_int_equal(fake_eval_find(f, ROW_KV, kv_bytes_str("{db1}f"))->row.rev,
                         rev);
    }
    assert_int_equal(items(f, "bf.mexists", 0, COUNT), COUNT);
    assert_in_range(items(f, "bf.mexists", COUNT, COUNT), 0, COUNT / 1000);
    assert_int_equal(fake_eval_rows(f, ROW_BLOOM), 2 * (parts.len / PART + 1));

    kv_put_u32be(parts.data, 31u << 16);
    fake_eval_add_with(f, "bf.load f", kv_bytes(parts.data, PART));
    assert_replies(f, "another layer", "-ERR the key does not hold a Bloom filter...");
    head.data[OBJECT_HEADER_BYTES] ^= 1; /* No filter has this id. */
    assert_null(dump(f, buf_bytes(&head), 0).data);
    buf_close(&head);
    buf_close(&parts);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(a_full_filter_errs_less_than_1_percent),
        EVAL_TEST(a_full_filter_errs_less_than_1_per_mille),
        EVAL_TEST(a_filter_that_has_grown_errs_less_than_was_asked),
        EVAL_TEST(an_add_changes_one_row_of_bits_however_large_the_filter),
        EVAL_TEST(a_renamed_filter_keeps_its_rows),
        EVAL_TEST(sweeps_delete_the_rows_of_a_filter_that_is_gone),
        EVAL_TEST(a_head_without_its_rows_is_no_filter),
        EVAL_TEST(a_filter_of_many_layers_is_dumped_and_loaded),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/eval_bloom", tests, NULL, NULL);
}
