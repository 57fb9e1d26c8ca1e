/* tests/client/test_kvctl_installed.c - kvctl reads kvd.conf as kvd does.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "client/kvctl/core/installed.h"
#include "server/config/config.h"

/* What kvd makes of the file. */
static const struct config *kvd_reads(const char *text)
{
    static struct config config;
    char path[32], error[CONFIG_ERROR_BYTES];
    char *argv[] = {"kvd", "--data-dir", "d", "--config", path, NULL};
    enum config_action action;
    int fd = memfd_create("kvd.conf", 0);

    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    if (config_parse(5, argv, &config, &action, error, sizeof error) != 0) {
        fail_msg("%s", error);
    }
    close(fd);
    return &config;
}

static void kvctl_and_kvd_read_the_same_address_from_a_file(void **state)
{
    static const char *const texts[] = {
        "id = 1",
        "id = 90\ninsecure = y",
        "id = 5813\ninsecure = enabled",
        "id = 2\t# tab\ntls = /t\nINSECURE: true",
        "id = 2\ntls = /t\ninsecure = yes ;\n; listen = a:1\n# listen: a:1",
        "id = 9\ninitial.cluster = 9=a:1:2\ntls = /t",
        "id = 109\ninitial cluster = 19=a:1:2,109=b:3:4,10=c:5:6\ntls = /t",
        "# id = 1\n; id = 2\n  ID: '3'  # the third\r\n#tls = x\n",
        "[kvd]\n--id=12\nlisten = \"localhost:9000\" ; here\n",
        "id = 1\nlisten = [::1]:9000\ninsecure = no\ntls = /t\n",
        ("[initial-cluster]\n1 = 10.0.0.1:1:2\n12 = b:3:4 # b\n2 = "
         "[fd00::2]:5:6\n[kvd]\nid = 2\ninsecure = On"),
        ("id = 12\ntls=/t\ninsecure=1\nInitial_Cluster = 1=a:1:2, "
         "12=b:3:4\ninitial-cluster = 120=c:5:6\n"),
        "join = 4.1f0c9a77@127.0.0.1:7411\n",
        "join = 4.1f0c9a77@1=10.0.0.1:7411\nlisten = 10.0.0.4:7410\ntls = /t\n",
    };
    char address[ADDRESS_TEXT_BYTES];
    struct installed node;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        const struct config *c = kvd_reads(texts[i]);

        assert_true(installed_parse(kv_bytes_str(texts[i]), &node));
        assert_string_equal(node.address,
                            address_print(c->listen.host, c->listen.port, address));
        assert_int_equal(node.has_tls, c->tls_dir[0] != '\0');
        assert_int_equal(node.is_insecure, c->insecure);
    }
}

static void any_address_is_reached_by_loopback(void **state)
{
    struct installed node;

    (void)state;
    assert_true(installed_parse(kv_bytes_str("id=1\nlisten=0.0.0.0:9"), &node));
    assert_string_equal(node.address, "127.0.0.1:9");
    assert_true(installed_parse(kv_bytes_str("id=1\nlisten=[::]:9"), &node));
    assert_string_equal(node.address, "[::1]:9");
}

static void no_node_is_guessed(void **state)
{
    static const char *const texts[] = {"",           "=",
                                        "#id = 1",    "id = x",
                                        "id = 99999", "id = 1\nlisten = nowhere",
                                        "1 = a:1:2",  "id = 2\n1 = a:1:2"};
    struct installed node;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        assert_false(installed_parse(kv_bytes_str(texts[i]), &node));
    }
}

static void reads_an_invalid_file_leniently(void **state)
{
    static const char *const rows[][2] = {
        {"id = 5814", NULL}, /* Its port would be beyond 65535. */
        {"id = 0\n0 = a:1:2", NULL},
        {"id = 1\n1 = a", NULL},
        {"id = 1\n1 = :2", NULL},
        {"id = 1\ninitial-cluster = a:1:2", NULL},
        {"id = 1\nlisten = a:1#b", NULL},
        {"id # = 1", NULL},
        {"id ; = 1", NULL},
        {"listen = a:1", "a:1"},
        {"id = 1\nid = 2\nid\n", "127.0.0.1:7420"},
        {"id = 3/", "127.0.0.1:7430"},
        {"id = 3:", "127.0.0.1:7430"},
        {"id = 1\n1 = a:1:2\nlisten = b:3", "b:3"},
        {"id = 1234567891\n123456789 = a:1:2\n12345678 = b:3:4", "a:1"},
        {"id = 1\na-name-that-has-more-than-thirty-two-bytes = 2", "127.0.0.1:7410"},
    };
    struct installed node;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool is_found = installed_parse(kv_bytes_str(rows[i][0]), &node);

        assert_string_equal(is_found ? node.address : rows[i][0],
                            rows[i][1] != NULL ? rows[i][1] : rows[i][0]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(kvctl_and_kvd_read_the_same_address_from_a_file),
        cmocka_unit_test(any_address_is_reached_by_loopback),
        cmocka_unit_test(no_node_is_guessed),
        cmocka_unit_test(reads_an_invalid_file_leniently),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_installed", tests, NULL, NULL);
}
