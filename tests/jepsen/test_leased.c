/* tests/jepsen/test_leased.c - the checker for the lives of leased keys. */
#include "jepsen/checker/leased.h"
#include "tests/jepsen/edn_test.h"

static void expect(const char *kind, enum history_type type, int64_t while_held,
                   int64_t after_end)
{
    const int64_t found[] = {while_held, after_end};
    struct history_op op = {.f = HISTORY_READ};
    struct history h;
    struct verdict v;

    history_init(&h);
    assert_int_equal(history_append(&h, &op, HISTORY_NIL, NULL, 0), 0);
    op.type = type;
    assert_int_equal(history_append(&h, &op, HISTORY_LIST, found, 2), 0);
    leased_check(&h, &v);
    assert_string_equal(
        v.valid == VERDICT_INVALID ? v.anomalies[0].kind : verdict_name(v.valid), kind);
    verdict_close(&v);
    history_close(&h);
}

static void a_key_must_exist_exactly_while_its_lease_is_held(void **state)
{
    (void)state;
    expect("valid", HISTORY_OK, 1, 0);
    expect("deleted-early", HISTORY_OK, 0, 0);
    expect("outlived", HISTORY_OK, 1, 1);
}

static void a_history_without_a_whole_life_is_unknown(void **state)
{
    (void)state;
    expect("unknown", HISTORY_FAIL, 0, 1);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_must_exist_exactly_while_its_lease_is_held),
        cmocka_unit_test(a_history_without_a_whole_life_is_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
