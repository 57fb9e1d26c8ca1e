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

static uint32_t level_of_grant(uint16_t actions)
{
    struct rpc_request q = {.method = RPC_USER_SET, .has_replacement = true};
    struct buf permissions, row;
    const char *feature;
    uint32_t level;

    buf_init(&permissions, USER_ROW_BYTES_MAX);
    buf_init(&row, USER_ROW_BYTES_MAX);
    user_permission_append(&permissions, (struct user_permission){.actions = USER_ALL});
    user_permission_append(&permissions,
                           (struct user_permission){actions, kv_bytes_str("p/")});
    user_encode(&row, &(struct user){.permissions = buf_bytes(&permissions)});
    q.replacement = buf_bytes(&row);
    level = rpc_request_level(&q, &feature);
    buf_close(&permissions);
    buf_close(&row);
    return level;
}

/* A node of kvd 0.8.0 could not decode such a user. */
static void only_the_permission_history_needs_a_level(void **state)
{
    (void)state;
    assert_int_equal(level_of_grant(USER_ALL | USER_AUDIT), 0);
    assert_int_equal(level_of_grant(USER_HISTORY), LEVEL_FENCED_READS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_request_needs_a_level_up_to_the_minimum),
        cmocka_unit_test(only_the_permission_history_needs_a_level),
    };

    return cmocka_run_group_tests_name("rpc/request_level", tests, NULL, NULL);
}
