/* tests/jepsen/test_lease_wait.c - how long a client-pause waits for leases. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "jepsen/nemesis/lease_wait.h"

static struct lease_wait l;

/* One round in which only the lock "a" is held. A token of 0 means that it is free. */
static void round_at(uint64_t now_ms, uint64_t token, uint64_t left_ms)
{
    if (token != 0) {
        lease_wait_see(&l, kv_bytes_str("a"), token, left_ms, now_ms);
    }
    lease_wait_round_end(&l, true, now_ms);
}

static void waits_until_a_lease_has_expired(void **state)
{
    (void)state;
    lease_wait_init(&l, 0);
    for (uint64_t ms = 0; ms < 10000; ms += 100) {
        round_at(ms, 1, 10000 - ms);
        assert_true(lease_wait_continues(&l, ms));
    }
    round_at(10050, 2, 10000); /* Its successor runs. */
    assert_false(lease_wait_continues(&l, 10050));
    assert_int_equal(l.expired, 1);
}

static void a_renewal_or_a_release_shows_a_holder_that_runs(void **state)
{
    (void)state;
    for (uint64_t token = 0; token <= 1; token++) {
        lease_wait_init(&l, 0);
        round_at(0, 1, 10000);
        round_at(2000, token, 10000);
        assert_false(lease_wait_continues(&l, 2000));
        assert_int_equal(l.expired, 0);
    }
}

static void follows_a_grant_or_a_renewal_that_was_in_flight(void **state)
{
    (void)state;
    for (uint64_t token = 0; token <= 1; token++) {
        lease_wait_init(&l, 0);
        round_at(0, token, 7000);
        assert_true(lease_wait_continues(&l, 0));
        round_at(100, 1, 10000);
        round_at(2000, 1, 8100);
        assert_true(lease_wait_continues(&l, 2000));
    }
}

static void an_incomplete_round_proves_nothing_and_silence_ends_the_wait(void **state)
{
    (void)state;
    lease_wait_init(&l, 0);
    round_at(0, 1, 1000);
    lease_wait_round_end(&l, false, 2000);
    assert_int_equal(l.expired, 0);
    assert_true(lease_wait_continues(&l, 2000));
    assert_false(lease_wait_continues(&l, LEASE_WAIT_SILENCE_MS));
    assert_int_equal(lease_wait_pending(&l), 1);
}

static void the_wait_and_the_list_have_limits(void **state)
{
    (void)state;
    lease_wait_init(&l, 0);
    for (uint64_t token = 1; token <= LEASE_WAIT_LEASES_MAX + 1; token++) {
        lease_wait_see(&l, kv_bytes_str("a"), token, 3600000, 0);
    }
    lease_wait_round_end(&l, true, 0);
    assert_int_equal(lease_wait_pending(&l), LEASE_WAIT_LEASES_MAX);
    round_at(LEASE_WAIT_MS_MAX, 1, 3600000 - LEASE_WAIT_MS_MAX);
    assert_int_equal(lease_wait_pending(&l), 1);
    assert_false(lease_wait_continues(&l, LEASE_WAIT_MS_MAX));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(waits_until_a_lease_has_expired),
        cmocka_unit_test(a_renewal_or_a_release_shows_a_holder_that_runs),
        cmocka_unit_test(follows_a_grant_or_a_renewal_that_was_in_flight),
        cmocka_unit_test(an_incomplete_round_proves_nothing_and_silence_ends_the_wait),
        cmocka_unit_test(the_wait_and_the_list_have_limits),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/lease_wait", tests, NULL, NULL);
}
