/* tests/server/request/test_priority.c - priority classes: classification, capacity and
 * retry delay. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "server/request/priority.h"

/* Classifies a request that has this method and is padded with zeros to `len` bytes. */
static enum priority priority_of(const char *method, size_t len)
{
    uint8_t m[2 * PRIORITY_URGENT_BYTES_MAX] = {0x94, 0, 7, 0xa0};

    m[3] = (uint8_t)(m[3] + strlen(method));
    memcpy(m + 4, method, strlen(method) + 1);
    return priority_of_message(kv_bytes(m, len));
}

static void leases_nodes_and_operators_are_urgent(void **state)
{
    static const char *const urgent[] = {
        "lock.keepalive", "sem.keepalive",   "election.keepalive", "lock.release",
        "sem.release",    "election.resign", "cluster.status",     "hello",
        "cluster.facts",  "cluster.map",     "user.fetch",         "user.set"};
    static const char *const others[] = {"kv.get",        "kv.put",    "kv.range",
                                         "lock.acquire",  "lock.info", "redis.write",
                                         "cluster.waits", "hell",      ""};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(urgent); i++) {
        assert_int_equal(priority_of(urgent[i], PRIORITY_URGENT_BYTES_MAX),
                         PRIORITY_URGENT);
        assert_int_equal(priority_of(urgent[i], PRIORITY_URGENT_BYTES_MAX + 1),
                         PRIORITY_ORDINARY);
        for (size_t len = 0; len < 4 + strlen(urgent[i]); len++) {
            assert_int_equal(priority_of(urgent[i], len), PRIORITY_ORDINARY);
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        assert_int_equal(priority_of(others[i], 100), PRIORITY_ORDINARY);
    }
    assert_int_equal(priority_of("move.step", PRIORITY_URGENT_BYTES_MAX + 1),
                     PRIORITY_URGENT);
}

static void walks_over_many_keys_are_bulk(void **state)
{
    struct rpc_request q;

    (void)state;
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    assert_true(priority_is_bulk(&q, false));
    q.options.limit = PRIORITY_RANGE_ITEMS_MAX;
    assert_false(priority_is_bulk(&q, false));
    q.options.limit++;
    assert_true(priority_is_bulk(&q, true));
    q.begin = q.end = kv_bytes_str("a");
    assert_false(priority_is_bulk(&q, true));
    q.method = RPC_KV_COUNT;
    assert_true(priority_is_bulk(&q, true));
    q.method = RPC_KV_DELRANGE;
    assert_true(priority_is_bulk(&q, false));
    assert_false(priority_is_bulk(&q, true));
    q.method = RPC_REDIS_READ;
    assert_true(priority_is_bulk(&q, true));
    assert_false(priority_is_bulk(&q, false));
    q.method = RPC_KV_GET;
    assert_false(priority_is_bulk(&q, false));
}

static void each_priority_has_room_under_any_bound(void **state)
{
    (void)state;
    assert_int_equal(priority_bound(PRIORITY_BULK, 8192), 4096);
    assert_int_equal(priority_bound(PRIORITY_ORDINARY, 8192), 8192);
    assert_int_equal(priority_bound(PRIORITY_URGENT, 8192), 9216);
    assert_int_equal(priority_bound(PRIORITY_BULK, 1), 1);
    assert_int_equal(priority_bound(PRIORITY_URGENT, 1), 1 + PRIORITY_RESERVE_MIN);
}

static void the_wait_grows_with_the_queue(void **state)
{
    (void)state;
    assert_int_equal(priority_wait_ms(PRIORITY_ORDINARY, 0), PRIORITY_WAIT_MS_MIN);
    assert_int_equal(priority_wait_ms(PRIORITY_ORDINARY, 2000), 40);
    assert_int_equal(priority_wait_ms(PRIORITY_BULK, 2000), 80);
    assert_int_equal(priority_wait_ms(PRIORITY_URGENT, UINT64_MAX),
                     PRIORITY_WAIT_MS_MAX);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(leases_nodes_and_operators_are_urgent),
        cmocka_unit_test(walks_over_many_keys_are_bulk),
        cmocka_unit_test(each_priority_has_room_under_any_bound),
        cmocka_unit_test(the_wait_grows_with_the_queue),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/priority", tests, NULL, NULL);
}
