/* tests/common/test_name.c - valid and invalid kvd:// identity URIs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/tls/name.h"
#include "common/base/check.h"

#define WORD_64 "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static void each_kind_is_read_and_written_back(void **state)
{
    static const struct {
        const char *uri;
        enum tls_kind kind;
        uint32_t node;
        const char *user;
    } rows[] = {
        {"kvd://prod/node/3", TLS_NODE, 3, ""},
        {"kvd://prod/node/4294967295", TLS_NODE, UINT32_MAX, ""},
        {"kvd://prod/user/a.b_c@d-9", TLS_USER, 0, "a.b_c@d-9"},
        {"kvd://" WORD_64 "/user/" WORD_64, TLS_USER, 0, WORD_64},
        {"kvd://prod/root", TLS_ROOT, 0, ""},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct tls_name name;
        char uri[TLS_URI_BYTES];

        assert_true(tls_name_parse(kv_bytes_str(rows[i].uri), &name));
        assert_int_equal(name.kind, rows[i].kind);
        assert_int_equal(name.node, rows[i].node);
        assert_string_equal(name.user, rows[i].user);
        tls_name_print(&name, uri);
        assert_string_equal(uri, rows[i].uri);
    }
}

static void rejects_other_uris(void **state)
{
    static const char *const uris[] = {
        "",
        "kvd://",
        "kvd:///root",
        "kvd://prod",
        "kvds://prod/root",
        "KVD://prod/root",
        "kvd://Prod/root",
        "kvd://prod/root/",
        "kvd://prod/rooted",
        "kvd://prod/node/",
        "kvd://prod/node/0",
        "kvd://prod/node/03",
        "kvd://prod/node/3x",
        "kvd://prod/node/+3",
        "kvd://prod/node/4294967297",
        "kvd://prod/user/",
        "kvd://prod/user/root",
        "kvd://prod/user/node/3",
        "kvd://prod/user/a?b",
        "kvd://prod:1/root",
        ("kvd://x" WORD_64 "/root"),
        ("kvd://prod/user/x" WORD_64),
    };
    struct tls_name name;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(uris); i++) {
        if (tls_name_parse(kv_bytes_str(uris[i]), &name)) {
            fail_msg("%s", uris[i]);
        }
    }
    assert_false(tls_name_parse(kv_bytes("kvd://prod/root\0.x", 18), &name));
    assert_false(tls_name_parse(kv_bytes("kvd://prod/user/a\0", 18), &name));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_kind_is_read_and_written_back),
        cmocka_unit_test(rejects_other_uris),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("common/name", tests, NULL, NULL);
}
