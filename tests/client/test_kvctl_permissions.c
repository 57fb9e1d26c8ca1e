/* tests/client/test_kvctl_permissions.c - parsing and printing of permissions. */
#include "tests/lib/kvctl_fixture.h"
#include "client/kvctl/auth/permissions.h"

static struct ctl ctl;
static struct user user;

static int begin(void **state)
{
    (void)state;
    user = (struct user){0};
    arena_init(&ctl.arena, 16 * 1024, 0);
    return 0;
}

static int end(void **state)
{
    (void)state;
    arena_close(&ctl.arena);
    return 0;
}

static int give(const char *word)
{
    struct user_permission right;
    int status = permissions_parse(&ctl, word, &right);

    return status != CTL_OK ? status : permissions_allow(&ctl, &user, right);
}

static bool take(const char *word)
{
    struct user_permission right;
    bool had = false;

    assert_int_equal(permissions_parse(&ctl, word, &right), CTL_OK);
    assert_int_equal(permissions_revoke(&ctl, &user, right, &had), CTL_OK);
    return had;
}

static void merges_actions_by_prefix_and_drops_an_empty_prefix(void **state)
{
    (void)state;
    assert_int_equal(give("read:a/") | give("like:web") | give("Write+watch:a/") |
                         give("like:web") | give("admin") | give("audit:"),
                     CTL_OK);
    assert_string_equal(permissions_text(&ctl, &user),
                        "like web; read write watch a/; admin; audit (all keys)");
    assert_false(take("read:a") || take("lock:a/") || take("like:we") || take("all:"));
    assert_true(take("write,lock:a/") && take("like:web") && take("audit:"));
    assert_string_equal(permissions_text(&ctl, &user), "read watch a/; admin");
    assert_true(take("all:a/") && take("admin"));
    assert_string_equal(permissions_text(&ctl, &user), "no permissions");
}

static void a_prefix_may_have_any_bytes(void **state)
{
    (void)state;
    assert_int_equal(give("read:a:b, \xc3\xa4\\x00\\x2a"), CTL_OK);
    assert_int_equal(user_actions_on(user.permissions, kv_bytes("a:b, \xc3\xa4\0*", 9)),
                     USER_READ);
    assert_string_equal(permissions_text(&ctl, &user), "read 'a:b, \xc3\xa4\\x00*'");
}

static void words_are_quoted_as_a_shell_reads_them(void **state)
{
    (void)state;
    assert_int_equal(give("read:o'clock/"), CTL_OK);
    assert_string_equal(permissions_text(&ctl, &user), "read 'o'\\''clock/'");
}

static void invalid_words_grant_nothing(void **state)
{
    const char *const wrong[] = {"",       "read",    "all",     ":a",    "read,:a",
                                 "raed:a", "admin:a", "read:a*", "like:", "like:root"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        assert_int_equal(give(wrong[i]), CTL_USAGE);
    }
    assert_string_equal(permissions_text(&ctl, &user), "no permissions");
}

static void limits_the_roles_and_permissions_of_a_user(void **state)
{
    (void)state;
    for (int i = 0; i <= USER_ROLES_MAX; i++) {
        assert_int_equal(give(ctl_text(&ctl, "like:r%d", i)),
                         i < USER_ROLES_MAX ? CTL_OK : CTL_USAGE);
    }
    for (int i = 0; i <= USER_PERMISSIONS_MAX; i++) {
        assert_int_equal(give(ctl_text(&ctl, "read:%d", i)),
                         i < USER_PERMISSIONS_MAX ? CTL_OK : CTL_USAGE);
    }
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    CASE(merges_actions_by_prefix_and_drops_an_empty_prefix),
    CASE(a_prefix_may_have_any_bytes),
    CASE(words_are_quoted_as_a_shell_reads_them),
    CASE(invalid_words_grant_nothing),
    CASE(limits_the_roles_and_permissions_of_a_user),
};

BOX_MAIN("client/kvctl_permissions", tests)
