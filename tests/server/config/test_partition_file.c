/* tests/server/config/test_partition_file.c - the syntax of --partition-file. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "server/config/partition_file.h"

/* Returns the nodes that are cut from node 2. */
static const char *parsed(const char *file)
{
    static char text[1024];
    struct node_partition p;
    size_t len = 0;

    if (!partition_file_parse(kv_bytes_str(file), 2, &p)) {
        return "invalid";
    }
    text[0] = '\0';
    for (uint32_t i = 0; i < p.count; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len, " %u", p.nodes[i]);
    }
    return text;
}

static void finds_the_other_sides_or_rejects_the_file(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"1 2 | 3 4 5", " 3 4 5"},
        {"1|2|3", " 1 3"},
        {"1 | 3\n", ""},
        {"1 | 2\n\n2 | 1,4\n", " 1 4"},
        {"\xef\xbb\xbf# a comment\r\n1\t| 2 # another\r\n", " 1"},
        {"1 2", "invalid"},
        {"2 |", "invalid"},
        {"2 | 2", "invalid"},
        {"2 | 0", "invalid"},
        {"2 | -1", "invalid"},
        {"2 | 4294967297", "invalid"},
        {"1 | 2\nx", "invalid"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(parsed(rows[i][0]), rows[i][1]);
    }
}

static void rejects_too_many_nodes_or_bytes(void **state)
{
    static char file[PARTITION_FILE_BYTES_MAX + 2];
    size_t len = 0;

    (void)state;
    for (uint32_t i = 0; i <= KV_NODES_MAX; i++) {
        assert_string_not_equal(parsed(file), "invalid");
        len += (size_t)snprintf(file + len, sizeof file - len, "2 | %u\n", 3 + i);
    }
    assert_string_equal(parsed(file), "invalid");
    for (char *at = file; (at = strchr(at, '\n')) != NULL;) {
        *at = ' ';
    }
    assert_string_equal(parsed(file), "invalid");
    memset(file, '\n', sizeof file - 1);
    assert_string_equal(parsed(file), "invalid");
    assert_string_equal(parsed(file + 1), "");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_the_other_sides_or_rejects_the_file),
        cmocka_unit_test(rejects_too_many_nodes_or_bytes),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/partition_file", tests, NULL, NULL);
}
