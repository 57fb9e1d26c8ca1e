/* tests/jepsen/test_nemesis_auth.c - the nemeses certs and users on a secure
 * cluster.
 * Tier: long */
#include "tests/jepsen/nemesis_test.h"

static void secure_run(enum cluster_env env, const char *const *texts)
{
    static struct writer w;
    struct env_test t;
    bool good = true;

    env_open_as(&t, env, 3, true);
    auth_limits_raise(t.c, ENV_READY_MS);
    writer_start(&w, &t, VALUE_BYTES);
    for (uint64_t i = 0; good && texts[i] != NULL; i++) {
        good = fault_once(&t, texts[i], i + 1);
    }
    writer_check(&w);
    assert_string_equal(kv_user(t.kv), "worker");
    env_close(&t);
    assert_true(good);
}

static void certificates_and_their_ca_are_replaced(void **state)
{
    (void)state;
    secure_run(CLUSTER_AUTO, (const char *const[]){"certs:one", "certs:authority",
                                                   "certs:all", "kill:all", NULL});
}

static void a_principal_loses_secret_permissions_and_row(void **state)
{
    (void)state;
    secure_run(CLUSTER_PROXY, (const char *const[]){"users:secret", "users:rights",
                                                    "users:row", NULL});
}

static void certs_and_users_need_a_secure_cluster(void **state)
{
    static const char *const rows[][2] = {
        {"certs", "certs needs --secure"},
        {"users", "users needs --secure"},
    };
    char error[CLUSTER_ERROR_BYTES] = "";
    struct nemesis *n;
    struct env_test t;

    (void)state;
    env_open(&t, CLUSTER_AUTO, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct nemesis_options o = {.text = rows[i][0]};

        assert_int_equal(nemesis_open(t.c, &o, &n, error), KV_EINVAL);
        assert_string_equal(error, rows[i][1]);
    }
    env_close(&t);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(certificates_and_their_ca_are_replaced),
        cmocka_unit_test(a_principal_loses_secret_permissions_and_row),
        cmocka_unit_test(certs_and_users_need_a_secure_cluster),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
