/* tests/client/test_kvctl_demo_ledger.c - what counts as a lost write.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/kvctl/demo/demo_ledger.h"

static struct ledger l;

static int fresh(void **state)
{
    (void)state;
    memset(&l, 0, sizeof l);
    return 0;
}

/* Sends the next write; returns its key. */
static uint32_t sent(const char *value, uint64_t if_rev)
{
    struct ledger_texts texts;
    struct kv_request put;
    uint32_t key = 0;

    assert_true(ledger_take_write(&l, &key));
    put = ledger_put(&l, key, &texts);
    assert_string_equal(put.value.data, value);
    assert_true(put.has_if_rev);
    assert_int_equal(put.if_rev, if_rev);
    return key;
}

static void acknowledge(uint32_t key, uint64_t rev)
{
    assert_true(
        ledger_put_done(&l, key, &(struct kv_result){.swapped = true, .rev = rev}));
}

/* NULL: it is not there. */
static void found(uint32_t key, const char *value, uint64_t rev)
{
    ledger_get_done(
        &l, key,
        &(struct kv_result){.found = value != NULL,
                            .value = value != NULL ? kv_str(value) : kv_nil(),
                            .rev = rev});
}

static void read_next(const char *value)
{
    uint32_t key = 0;

    assert_true(ledger_take_read(&l, &key));
    found(key, value, 9);
}

static void lap(void)
{
    for (uint32_t i = 0; i < LEDGER_KEYS; i++) {
        acknowledge(sent("write 1", 0), 100 + i);
    }
}

static void a_write_that_is_there_is_not_lost(void **state)
{
    (void)state;
    acknowledge(sent("write 1", 0), 7);
    read_next("write 1");
    read_next("write 1");
    assert_int_equal(l.acknowledged, 1);
    assert_int_equal(l.lost, 0);
}

static void an_unexpected_value_counts_as_one_lost_write(void **state)
{
    static const char *const values[] = {NULL,      "",         "write 0",
                                         "write 2", "write 11", "x"};
    uint32_t key;

    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        (void)fresh(state);
        acknowledge(sent("write 1", 0), 7);
        read_next(values[i]);
        assert_int_equal(l.lost, 1);
        assert_int_equal(l.is_first_gone, values[i] == NULL);
        assert_false(ledger_take_read(&l, &key));
    }
}

static void the_next_write_does_not_cover_up_a_loss(void **state)
{
    (void)state;
    lap();
    acknowledge(sent("write 2", 100), 5);
    assert_false(ledger_put_done(&l, sent("write 2", 101), &(struct kv_result){0}));
    found(1, NULL, 77);
    assert_int_equal(l.lost, 1);
    assert_int_equal(l.first_lost, 1);
    l.write_at = 1;
    acknowledge(sent("write 2", 0), 6); /* The key is used again. */
    assert_int_equal(l.acknowledged, LEDGER_KEYS + 2);
}

static void an_older_value_is_a_loss(void **state)
{
    (void)state;
    lap();
    acknowledge(sent("write 2", 100), 5);
    read_next("write 1");
    assert_int_equal(l.lost, 1);
}

static void a_write_without_an_answer_may_be_done_or_not(void **state)
{
    (void)state;
    lap();
    found(sent("write 2", 100), "write 1", 100);
    found(sent("write 2", 101), "write 2", 8);
    read_next("write 2"); /* The first came late. */
    assert_int_equal(l.lost, 0);
    read_next("write 1"); /* But what was seen does not go back. */
    assert_int_equal(l.lost, 1);
    assert_int_equal(l.acknowledged, LEDGER_KEYS);
}

static void a_key_has_one_operation_in_flight(void **state)
{
    uint32_t key = 0;

    (void)state;
    lap();
    assert_int_equal(sent("write 2", 100), 0);
    assert_true(ledger_take_read(&l, &key));
    assert_int_equal(key, 1);
    assert_int_equal(sent("write 2", 102), 2);
}

static void final_check_reads_each_acknowledged_write_once(void **state)
{
    uint32_t key = 0;

    (void)state;
    acknowledge(sent("write 1", 0), 1);
    (void)sent("write 1", 0);
    acknowledge(sent("write 1", 0), 2);
    assert_true(ledger_take_read(&l, &key)); /* In flight. */
    ledger_close_begin(&l);
    assert_int_equal(l.unread, 2);
    assert_false(ledger_take_write(&l, &key));
    read_next("write 1");
    read_next(NULL);
    assert_false(ledger_take_read(&l, &key));
    assert_int_equal(l.unread, 0);
    assert_int_equal(l.lost, 1);
    assert_int_equal(l.first_lost, 2);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_write_that_is_there_is_not_lost, fresh),
        cmocka_unit_test_setup(an_unexpected_value_counts_as_one_lost_write, fresh),
        cmocka_unit_test_setup(the_next_write_does_not_cover_up_a_loss, fresh),
        cmocka_unit_test_setup(an_older_value_is_a_loss, fresh),
        cmocka_unit_test_setup(a_write_without_an_answer_may_be_done_or_not, fresh),
        cmocka_unit_test_setup(a_key_has_one_operation_in_flight, fresh),
        cmocka_unit_test_setup(final_check_reads_each_acknowledged_write_once, fresh),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_demo_ledger", tests, NULL, NULL);
}
