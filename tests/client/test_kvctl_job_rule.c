/* tests/client/test_kvctl_job_rule.c - keys, IDs and times of jobs.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/kvctl/coord/job_rule.h"

static void the_longest_names_make_a_key(void **state)
{
    char name[JOB_NAME_BYTES_MAX + 2] = "", key[JOB_KEY_BYTES];

    (void)state;
    assert_string_equal(job_key("mail", 'o', "billing", key).data, "{mail}o/billing");
    assert_false(job_name_is_valid(name));
    assert_false(job_name_is_valid("a}b"));
    assert_false(job_name_is_valid("{a"));
    memset(name, 'n', JOB_NAME_BYTES_MAX);
    assert_true(job_name_is_valid(name));
    assert_int_equal(job_key(name, 'l', name, key).len, JOB_KEY_BYTES - 1);
    name[JOB_NAME_BYTES_MAX] = 'n';
    assert_false(job_name_is_valid(name));
}

static void only_numbered_keys_are_jobs(void **state)
{
    char id[JOB_ID_BYTES], other[JOB_ID_BYTES];

    (void)state;
    assert_false(job_id_read(kv_str("q/00000000000031f20"), 2, id));
    assert_false(job_id_read(kv_str("q/00000000000031f20f0"), 2, id));
    assert_false(job_id_read(kv_str("q/00000000000031F20f"), 2, id));
    assert_false(job_id_read(kv_mem("q/00000000000031f2\0f", 20), 2, id));
    assert_true(job_id_read(kv_str("q/00000000000031f20f"), 2, id));
    assert_string_equal(id, "00000000000031f20f");
    job_id_next(id, other);
    assert_string_equal(other, "00000000000031f210");
    job_id_after(id, id);
    assert_true(strcmp(id, "00000000000031f20f") > 0 && strcmp(id, other) < 0);
}

static void tries_are_read_from_any_value(void **state)
{
    (void)state;
    assert_int_equal(job_number_read(kv_nil()), 0);
    assert_int_equal(job_number_read(kv_str("12 34ab")), 12);
    assert_int_equal(job_number_read(kv_mem("123", 2)), 12);
    assert_int_equal(job_number_read(kv_str("-1")), 0);
    assert_int_equal(job_number_read(kv_str("99999999999999999999")), 0);
}

static void waits_double_up_to_an_hour(void **state)
{
    const uint32_t month = 30u * 24 * 3600 * 1000;

    (void)state;
    assert_int_equal(job_backoff_ms(1000, 1, 0), 1000);
    assert_int_equal(job_backoff_ms(1000, 4, 0), 8000);
    assert_int_equal(job_backoff_ms(1000, 4, 2000), 6000);
    assert_int_equal(job_backoff_ms(1000, 4, 2001), 8000);
    assert_int_equal(job_backoff_ms(1000, UINT64_MAX, 0), JOB_BACKOFF_MS_MAX);
    assert_int_equal(job_backoff_ms(month, 9, 0), month);
    assert_int_equal(job_backoff_ms(1, 1, UINT32_MAX), 1);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longest_names_make_a_key),
        cmocka_unit_test(only_numbered_keys_are_jobs),
        cmocka_unit_test(tries_are_read_from_any_value),
        cmocka_unit_test(waits_double_up_to_an_hour),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_job_rule", tests, NULL, NULL);
}
