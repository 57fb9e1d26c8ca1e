/* tests/rpc/test_request_level.c - the feature level that a request needs. */
#include "tests/rpc/rpc_test.h"

#include "rpc/feature_level.h"
#include "rpc/msg.h"

/* A cluster raises itself to LEVEL_MIN, so no operator may be told to do that. */
static void no_request_needs_a_level_up_to_the_minimum(void **state)
{
    (void)state;
    for (enum rpc_method method = RPC_UNKNOWN + 1; method < RPC_METHODS_COUNT;
         method++) {
        for (int option = 0; option < RPC_OPTIONS_COUNT; option++) {
            struct rpc_request q = {.method = method};
            const char *feature = NULL;
            uint32_t level;

            q.options.has = RPC_OPT_BIT(option);
            level = rpc_request_level(&q, &feature);
            assert_true(level == 0 || level > LEVEL_MIN);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_request_needs_a_level_up_to_the_minimum),
    };

    return cmocka_run_group_tests_name("rpc/request_level", tests, NULL, NULL);
}
