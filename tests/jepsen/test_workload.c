/* tests/jepsen/test_workload.c - what workloads ask, and what they make of answers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/workload/workload.h"
#include "rpc/token.h"

static struct prng prng;
static struct workload_state state;

static const struct workload_setup setup = {
    .keys = 3, .workers = 30, .nodes = 5, .ops_per_key = 100};

static int begin(void **unused)
{
    (void)unused;
    prng_init(&prng, 7);
    workload_state_init(&state, &setup, &prng);
    return 0;
}

static struct work work_of(uint32_t worker)
{
    return (struct work){.worker = worker, .prng = &prng, .extra = 0};
}

/* A worker's next operation that is an `f`. */
static void next_of(const struct workload *w, struct work *k, enum history_f f)
{
    state.preset = w->preset;
    do {
        k->ints_count = 0;
        k->stage = 0;
        w->next(&state, k);
    } while (k->f != f);
}

static struct kv_result found(const char *value)
{
    return (struct kv_result){
        .found = value != NULL,
        .value = value == NULL ? kv_nil() : kv_str(value),
    };
}

static bool view_is(struct kv_view v, const char *text)
{
    return v.len == strlen(text) && memcmp(v.data, text, v.len) == 0;
}

/* ---- registry, lanes, numbers ---- */

static void each_workload_is_found_by_its_name(void **unused)
{
    const struct workload *w;
    uint32_t count = 0;

    (void)unused;
    for (; (w = workload_at(count)) != NULL; count++) {
        assert_ptr_equal(workload_find(w->name), w);
        assert_true(w->checks[0] != WORKLOAD_CHECK_END);
        assert_true(w->fs_count >= 1);
    }
    assert_true(count >= 9);
    assert_null(workload_find("nothing"));
}

/* Checks the requests of one operation, with results that let it continue. */
static void requests_have_the_prefix(const struct workload *w, struct work *k)
{
    const struct kv_txn_result results[WORKLOAD_TXN_KEYS] = {{0}};
    struct work other = {.prefix = "other/"};
    enum work_step step = WORK_MORE;

    if (k->f == HISTORY_WATCH) {
        struct kv_watch_options o = w->watch(&state, k);

        assert_true(workload_has_prefix(k, o.key));
        assert_true(o.what != KV_WATCH_RANGE || workload_has_prefix(k, o.end));
        return;
    }
    for (k->stage = 0; step == WORK_MORE; k->stage++) {
        struct kv_request q = w->request(&state, k);

        other.extension = k->extension;
        assert_true(workload_is_confined(k, &q));
        assert_false(workload_is_confined(&other, &q));
        step = w->result(&state, k,
                         &(struct kv_result){.op = q.op,
                                             .held = true,
                                             .token = 1,
                                             .succeeded = true,
                                             .results = results,
                                             .results_count = k->txn.keys_count});
    }
}

static void every_workload_stays_under_the_longest_prefix(void **unused)
{
    const struct workload *w;

    for (uint32_t at = 0; (w = workload_at(at)) != NULL; at++) {
        (void)begin(unused);
        state.preset = w->preset;
        for (uint32_t i = 0; i < 400; i++) {
            struct work k = work_of(i % setup.workers);

            memset(k.prefix, 'p', sizeof k.prefix - 1);
            if (i < 390) {
                w->next(&state, &k);
            }
            if (i < 390 || (w->last != NULL && w->last(&state, i % 2, &k))) {
                requests_have_the_prefix(w, &k);
            }
            workload_work_close(&k);
        }
    }
}

static void a_lane_moves_to_a_fresh_key_after_its_share(void **unused)
{
    struct work k = work_of(4);
    uint32_t first, ops = 0;

    (void)unused;
    workload_lane(&state, &k);
    first = k.key;
    for (; k.key == first; ops++) {
        workload_lane(&state, &k);
    }
    assert_in_range(ops, 90, 110);
    assert_int_equal(k.key, 3); /* 0 to 2 were taken at the start. */
    assert_int_equal(state.keys_count, 4);
}

static void each_lane_reads_and_writes_on_every_node(void **unused)
{
    uint32_t seen[3][6][2] = {{{0}}};

    (void)unused;
    for (uint32_t i = 0; i < setup.workers; i++) {
        uint32_t node = workload_node(&setup, i);

        assert_in_range(node, 1, 5);
        seen[i % 3][node][workload_is_reader(&state, i)]++;
    }
    for (int lane = 0; lane < 3; lane++) {
        for (int node = 1; node <= 5; node++) {
            assert_int_equal(seen[lane][node][0], 1);
            assert_int_equal(seen[lane][node][1], 1);
        }
    }
}

static void reads_only_whole_decimal_numbers(void **unused)
{
    static const char *const bad[] = {
        "", " 1", "+1", "1 ", "1x", "x", "99999999999999999999"};
    int64_t n = 5;

    (void)unused;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(workload_number(kv_str(bad[i]), &n));
    }
    assert_int_equal(n, 5);
    assert_true(workload_number(kv_str("-42"), &n));
    assert_int_equal(n, -42);
}

/* ---- register ---- */

static void a_large_value_is_read_back_whole_or_is_invalid(void **unused)
{
    const struct workload *w = &workload_large;
    struct work writer = work_of(0), reader = work_of(3);
    struct kv_result r = {.found = true};

    (void)unused;
    next_of(w, &writer, HISTORY_WRITE);
    r.value = w->request(&state, &writer).value;
    assert_int_equal(r.value.len, WORKLOAD_LARGE_BYTES);
    next_of(w, &reader, HISTORY_READ);
    assert_int_equal(w->result(&state, &reader, &r), WORK_OK);
    assert_int_equal(reader.ints[0], writer.ints[0]);
    r.value.len--;
    assert_int_equal(w->result(&state, &reader, &r), WORK_BAD);
    writer.text[r.value.len++] ^= 1;
    assert_int_equal(w->result(&state, &reader, &r), WORK_BAD);
    workload_work_close(&writer);
    workload_work_close(&reader);
}

static void a_register_writes_and_compares_small_values(void **unused)
{
    const struct workload *w = &workload_register;
    struct work k = work_of(0);
    struct kv_request q;
    struct kv_result r = found(NULL);

    (void)unused;
    for (int i = 0; i < 200; i++) {
        next_of(w, &k, HISTORY_CAS);
        assert_int_equal(k.kind, HISTORY_PAIR);
        assert_in_range(k.ints[0], 0, 4);
        assert_in_range(k.ints[1], 0, 4);
    }
    k.ints[0] = 3;
    k.ints[1] = 1;
    q = w->request(&state, &k);
    assert_int_equal(q.op, KV_OP_CAS);
    assert_true(view_is(q.expected, "3"));
    assert_true(view_is(q.value, "1"));
    assert_int_equal(w->result(&state, &k, &r), WORK_FAIL);
    r.swapped = true;
    assert_int_equal(w->result(&state, &k, &r), WORK_OK);
    next_of(w, &k, HISTORY_WRITE);
    k.ints[0] = 4;
    q = w->request(&state, &k);
    assert_int_equal(q.op, KV_OP_PUT);
    assert_true(view_is(q.value, "4"));
    workload_work_close(&k);
}

static void a_register_read_takes_the_value_or_nil(void **unused)
{
    const struct workload *w = &workload_register;
    struct work k = work_of(3); /* A reader: never anything else. */
    struct kv_result r = found("2");

    (void)unused;
    for (int i = 0; i < 50; i++) {
        w->next(&state, &k);
        assert_int_equal(k.f, HISTORY_READ);
    }
    assert_int_equal(w->request(&state, &k).op, KV_OP_GET);
    assert_int_equal(w->result(&state, &k, &r), WORK_OK);
    assert_int_equal(k.kind, HISTORY_INT);
    assert_int_equal(k.ints[0], 2);
    k.ints_count = 0;
    w->next(&state, &k);
    r = found(NULL);
    assert_int_equal(w->result(&state, &k, &r), WORK_OK);
    assert_int_equal(k.kind, HISTORY_NIL);
    r = found("garbage");
    assert_int_equal(w->result(&state, &k, &r), WORK_BAD);
    workload_work_close(&k);
}

/* ---- append ---- */

static void an_append_reads_then_swaps_what_it_read(void **unused)
{
    const struct workload *w = &workload_append;
    struct work k = work_of(0);
    struct history h;
    struct history_op op = {.process = 0, .type = HISTORY_INVOKE, .f = HISTORY_TXN};
    struct history_micro micro;
    struct kv_result r = found("7 9");
    struct kv_request q;
    uint32_t at = 0;

    (void)unused;
    history_init(&h);
    w->next(&state, &k);
    assert_int_equal(w->request(&state, &k).op, KV_OP_GET);
    assert_int_equal(w->result(&state, &k, &r), WORK_MORE);
    k.stage++;
    q = w->request(&state, &k);
    assert_int_equal(q.op, KV_OP_CAS);
    assert_true(view_is(q.expected, "7 9"));
    assert_true(view_is(q.value, "7 9 1"));
    r = (struct kv_result){.swapped = true};
    assert_int_equal(w->result(&state, &k, &r), WORK_OK);
    assert_int_equal(history_append(&h, &op, k.kind, k.ints, k.ints_count), 0);
    assert_true(history_micro_next(&h, &h.ops[0].value, &at, &micro));
    assert_false(micro.is_append);
    assert_int_equal(micro.ids_count, 2);
    assert_int_equal(micro.ids[1], 9);
    assert_true(history_micro_next(&h, &h.ops[0].value, &at, &micro));
    assert_true(micro.is_append);
    assert_int_equal(micro.element, 1);
    assert_false(history_micro_next(&h, &h.ops[0].value, &at, &micro));
    history_close(&h);
    workload_work_close(&k);
}

static void an_append_that_does_not_match_reads_again_then_fails(void **unused)
{
    const struct workload *w = &workload_append;
    struct work k = work_of(0);
    struct kv_result r;
    int swaps = 0;

    (void)unused;
    w->next(&state, &k);
    for (;;) {
        enum work_step step;

        r = found(NULL);
        assert_int_equal(w->result(&state, &k, &r), WORK_MORE);
        k.stage++;
        assert_null(w->request(&state, &k).expected.data); /* The list is absent. */
        step = w->result(&state, &k, &r);                  /* Not swapped. */
        swaps++;
        if (step == WORK_FAIL) {
            break;
        }
        assert_int_equal(step, WORK_MORE);
        k.stage++;
        assert_int_equal(w->request(&state, &k).op, KV_OP_GET);
    }
    assert_int_equal(swaps, 4);
    workload_work_close(&k);
}

static void a_list_that_is_none_is_bad(void **unused)
{
    static const char *const bad[] = {"1  2", "1 ", " 1", "a", "1,2"};
    struct work k = work_of(3); /* A reader. */
    struct kv_result r;

    (void)unused;
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        k.ints_count = 0;
        workload_append.next(&state, &k);
        r = found(bad[i]);
        assert_int_equal(workload_append.result(&state, &k, &r), WORK_BAD);
    }
    workload_work_close(&k);
}

/* ---- set ---- */

static void a_set_is_read_page_by_page(void **unused)
{
    const struct workload *w = &workload_set;
    const struct kv_item first[] = {{.key = kv_str("set/0/0")},
                                    {.key = kv_str("set/0/10")}};
    const struct kv_item second[] = {{.key = kv_str("set/0/2")}};
    struct work k = work_of(0);
    struct kv_result r = {.items = first,
                          .items_count = 2,
                          .more = true,
                          .next = kv_mem("set/0/10\0", 9)};
    struct kv_request q;

    (void)unused;
    next_of(w, &k, HISTORY_READ);
    assert_int_equal(k.key, 0);
    q = w->request(&state, &k);
    assert_int_equal(q.op, KV_OP_RANGE);
    assert_true(view_is(q.key, "set/0/"));
    assert_true(view_is(q.value, "set/00"));
    assert_int_equal(w->result(&state, &k, &r), WORK_MORE);
    k.stage++;
    q = w->request(&state, &k);
    assert_int_equal(q.key.len, 9); /* Its last byte is a NUL. */
    assert_memory_equal(q.key.data, "set/0/10\0", 9);
    assert_true(view_is(q.value, "set/00"));
    r = (struct kv_result){.items = second, .items_count = 1};
    assert_int_equal(w->result(&state, &k, &r), WORK_OK);
    assert_int_equal(k.kind, HISTORY_LIST);
    assert_int_equal(k.ints_count, 3);
    assert_int_equal(k.ints[1], 10);
    assert_int_equal(k.ints[2], 2);
    workload_work_close(&k);
}

static void an_element_of_another_set_is_bad(void **unused)
{
    const struct kv_item items[] = {{.key = kv_str("set/1/0")}};
    struct work k = work_of(0);
    struct kv_result r = {.items = items, .items_count = 1};

    (void)unused;
    next_of(&workload_set, &k, HISTORY_READ);
    assert_int_equal(workload_set.result(&state, &k, &r), WORK_BAD);
    workload_work_close(&k);
}

/* ---- counter, ids ---- */

static void a_counter_that_is_absent_is_zero(void **unused)
{
    struct work k = work_of(0);
    struct kv_result r = found(NULL);

    (void)unused;
    next_of(&workload_counter, &k, HISTORY_ADD);
    assert_in_range(k.ints[0], 1, 5);
    assert_int_equal(workload_counter.request(&state, &k).delta, k.ints[0]);
    workload_work_close(&k);
    k = work_of(3);
    workload_counter.next(&state, &k);
    assert_int_equal(k.f, HISTORY_READ);
    assert_int_equal(workload_counter.result(&state, &k, &r), WORK_OK);
    assert_int_equal(k.kind, HISTORY_INT);
    assert_int_equal(k.ints[0], 0);
    workload_work_close(&k);
}

static void ids_of_two_generators_differ(void **unused)
{
    struct work a = work_of(0);
    struct work b = work_of(1);
    struct kv_result r = {.number = 12};

    (void)unused;
    workload_ids.next(&state, &a);
    workload_ids.next(&state, &b);
    assert_int_equal(workload_ids.result(&state, &a, &r), WORK_OK);
    assert_int_equal(workload_ids.result(&state, &b, &r), WORK_OK);
    assert_int_not_equal(a.ints[0], b.ints[0]);
    workload_work_close(&a);
    workload_work_close(&b);
}

/* ---- final reads ---- */

static void final_reads_cover_every_key_that_was_used(void **unused)
{
    struct work k = work_of(0);
    uint32_t count = 0;

    (void)unused;
    for (int i = 0; i < 1000; i++) {
        workload_register.next(&state, &k);
        k.ints_count = 0;
    }
    while (workload_register.last(&state, count, &k)) {
        assert_int_equal(k.key, count);
        assert_int_equal(k.f, HISTORY_READ);
        count++;
    }
    assert_int_equal(count, state.keys_count);
    assert_true(count > 10);
    workload_work_close(&k);
}

/* ---- mixed; test_graph.c runs it on a store ---- */

static void only_a_workload_that_omits_its_tokens_sends_none(void **unused)
{
    const struct workload *both[] = {&workload_lockset, &workload_lockset_unfenced};

    (void)unused;
    state.locks[0] = (struct mixed_lock){.current = 9, .former = 9};
    for (size_t i = 0; i < KV_ARRAY_COUNT(both); i++) {
        struct work k = work_of(0);

        while (k.token == 0) {
            next_of(both[i], &k, HISTORY_TXN);
        }
        assert_int_equal(both[i]->request(&state, &k).fence_token, i == 0 ? 9 : 0);
        workload_work_close(&k);
    }
}

static void only_the_presets_for_one_slot_keep_to_one_tag(void **unused)
{
    const struct workload *all[] = {&workload_txn, &workload_bank, &workload_txn_groups,
                                    &workload_bank_groups};

    (void)unused;
    for (size_t i = 0; i < KV_ARRAY_COUNT(all); i++) {
        struct work k = work_of(0);
        uint32_t spanning = 0;

        for (int round = 0; round < 50; round++) {
            const struct kv_txn *t;

            next_of(all[i], &k, HISTORY_TXN);
            t = all[i]->request(&state, &k).txn;
            spanning += memcmp(t->then[0].key.data, t->then[1].key.data,
                               strlen("mixed/{00000000}")) != 0;
        }
        assert_true(all[i]->spans_groups ? spanning > 25 : spanning == 0);
        workload_work_close(&k);
    }
}

static void a_reply_that_contradicts_itself_is_bad(void **unused)
{
    const struct kv_item items[] = {
        {kv_str("mixed/{00000000}/00000001"), kv_str("1"), 5, 0, 0},
        {kv_str("mixed/{00000000}/00000000"), kv_str("2"), 6, 0, 0}};
    const struct workload *w = &workload_mixed;
    struct work k = work_of(0);

    (void)unused;
    do { /* The key is absent, as the condition demands. */
        next_of(w, &k, HISTORY_CAS);
    } while (k.plan.is_resent);
    assert_int_equal(w->result(&state, &k, &(struct kv_result){.swapped = false}),
                     WORK_BAD);
    assert_true(w->last(&state, 0, &k));
    assert_int_equal(
        w->result(&state, &k, &(struct kv_result){.items = items, .items_count = 1}),
        WORK_OK);
    assert_int_equal(
        w->result(&state, &k, &(struct kv_result){.items = items, .items_count = 2}),
        WORK_BAD);
    workload_work_close(&k);
}

static void a_position_must_not_go_back(void **unused)
{
    const struct workload *w = &workload_watch;
    struct work k = work_of(setup.keys);
    uint8_t pos[TOKEN_ONE_BYTES_MAX];

    (void)unused;
    next_of(w, &k, HISTORY_WATCH);
    (void)w->watch(&state, &k);
    for (uint64_t rev = 9; rev >= 8; rev--) {
        const struct kv_watch_batch batch = {
            .pos = kv_mem(pos, token_make(1, 1, rev, pos))};

        assert_int_equal(w->heard(&state, &k, &batch), rev == 9 ? WORK_MORE : WORK_BAD);
    }
    workload_work_close(&k);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(each_workload_is_found_by_its_name, begin),
        cmocka_unit_test_setup(a_lane_moves_to_a_fresh_key_after_its_share, begin),
        cmocka_unit_test(every_workload_stays_under_the_longest_prefix),
        cmocka_unit_test_setup(each_lane_reads_and_writes_on_every_node, begin),
        cmocka_unit_test_setup(reads_only_whole_decimal_numbers, begin),
        cmocka_unit_test_setup(a_large_value_is_read_back_whole_or_is_invalid, begin),
        cmocka_unit_test_setup(a_register_writes_and_compares_small_values, begin),
        cmocka_unit_test_setup(a_register_read_takes_the_value_or_nil, begin),
        cmocka_unit_test_setup(an_append_reads_then_swaps_what_it_read, begin),
        cmocka_unit_test_setup(an_append_that_does_not_match_reads_again_then_fails,
                               begin),
        cmocka_unit_test_setup(a_list_that_is_none_is_bad, begin),
        cmocka_unit_test_setup(a_set_is_read_page_by_page, begin),
        cmocka_unit_test_setup(an_element_of_another_set_is_bad, begin),
        cmocka_unit_test_setup(a_counter_that_is_absent_is_zero, begin),
        cmocka_unit_test_setup(ids_of_two_generators_differ, begin),
        cmocka_unit_test_setup(final_reads_cover_every_key_that_was_used, begin),
        cmocka_unit_test_setup(only_a_workload_that_omits_its_tokens_sends_none, begin),
        cmocka_unit_test_setup(only_the_presets_for_one_slot_keep_to_one_tag, begin),
        cmocka_unit_test_setup(a_reply_that_contradicts_itself_is_bad, begin),
        cmocka_unit_test_setup(a_position_must_not_go_back, begin),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
