/* tests/common/test_shell.c - quoted words, as text and as a real shell reads them. */
#include "tests/rpc/rpc_test.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/util/parse.h"
#include "common/util/shell.h"

static void uses_the_plainest_form(void **state)
{
    static const char *const rows[][2] = {
        {"app/a-1.b:c@d+e,f=g%", "app/a-1.b:c@d+e,f=g%"},
        {"", "''"},
        {"=ls", "'=ls'"},
        {"a b", "'a b'"},
        {"it's", "'it'\\''s'"},
        {"\xc3\xa4\\x00", "'\xc3\xa4\\x00'"},
        {"a\n1'\\", "$'a\\0121\\047\\134'"},
        {"\xc3\xa4\xff", "$'\xc3\xa4\\377'"},
        {"\xc2\x9b", "$'\\302\\233'"},
    };
    char out[64];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(shell_quote(kv_bytes_str(rows[i][0]), out, sizeof out),
                            rows[i][1]);
    }
}

static void never_writes_a_part_of_a_word(void **state)
{
    char out[8];

    (void)state;
    assert_string_equal(shell_quote(kv_bytes_str("1234567"), out, 8), "1234567");
    assert_string_equal(shell_quote(kv_bytes_str("12345678"), out, 8), "(...)");
    assert_string_equal(shell_quote(kv_bytes_str("12 45"), out, 8), "'12 45'");
    assert_string_equal(shell_quote(kv_bytes_str("12 456"), out, 8), "(...)");
    assert_string_equal(shell_quote(kv_bytes("a\0b", 3), out, 8), "(...)");
}

static void marks_a_message_that_was_cut(void **state)
{
    char text[16];

    (void)state;
    (void)snprintf(text, sizeof text, "rm -r /a/b/c/de");
    shell_mark_cut(text, sizeof text, 15);
    assert_string_equal(text, "rm -r /a/b/c/de");
    shell_mark_cut(text, sizeof text, 16);
    assert_string_equal(text, "rm -r /a/ (...)");
    (void)snprintf(text, sizeof text, "rm -r /a\xc3\xa4/c/de");
    shell_mark_cut(text, sizeof text, 16);
    assert_string_equal(text, "rm -r /a (...)");
}

/* Each byte alone, and beside a digit, a quote, a backslash and a control character. */
static void bash_reads_back_every_byte(void **state)
{
    static const char *const tails[] = {"", "7", "'", "\\", "\n"};
    static char script[32768], wanted[8192], got[8192];
    size_t script_len = (size_t)snprintf(script, sizeof script, "printf '%%s\\0'"),
           wanted_len = 0;
    FILE *shell;

    (void)state;
    for (size_t i = 0; i < 255 * KV_ARRAY_COUNT(tails); i++) {
        char *word = wanted + wanted_len;
        char out[SHELL_QUOTE_BYTES(2)], shown[sizeof out];

        wanted_len +=
            (size_t)snprintf(word, 3, "%c%s", (int)(i % 255 + 1), tails[i / 255]);
        wanted_len++;
        (void)shell_quote(kv_bytes_str(word), out, sizeof out);
        parse_escape(out, shown, sizeof shown);
        assert_string_equal(shown, out);
        assert_true(parse_is_utf8(kv_bytes_str(out)));
        script_len += (size_t)snprintf(script + script_len, sizeof script - script_len,
                                       " %s", out);
    }
    assert_int_equal(setenv("SCRIPT", script, 1), 0);
    shell = popen("bash -c \"$SCRIPT\"", "r");
    assert_non_null(shell);
    assert_int_equal(fread(got, 1, sizeof got, shell), wanted_len);
    assert_int_equal(pclose(shell), 0);
    assert_memory_equal(got, wanted, wanted_len);
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(uses_the_plainest_form),
    cmocka_unit_test(never_writes_a_part_of_a_word),
    cmocka_unit_test(marks_a_message_that_was_cut),
    cmocka_unit_test(bash_reads_back_every_byte),
};

TEST_MAIN("common/shell", tests)
