/* tests/jepsen/test_output.c - a program's output in its log and in the narration. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/program/output.h"

#define S INT64_C(1000000000)

static struct output o;
static struct narrator narrator;
static struct program_command command;
static struct output_partial partial;
static char *narration;
static size_t narration_len;

static int setup(void **state)
{
    (void)state;
    memset(&o, 0, sizeof o);
    o.log = tmpfile();
    o.narrator = &narrator;
    narrator.out = open_memstream(&narration, &narration_len);
    command = (struct program_command){.name = "copy 2", .end = "exited with status 0"};
    partial.len = 0;
    return fflush(narrator.out);
}

static int teardown(void **state)
{
    (void)state;
    (void)fclose(o.log);
    (void)fclose(narrator.out);
    free(narration);
    return 0;
}

static void add(const char *text, int64_t now_ns)
{
    output_add(&o, &command, &partial, kv_bytes_str(text), now_ns);
}

static void joins_pieces_and_escapes_what_a_terminal_obeys(void **state)
{
    struct program_line line;

    (void)state;
    add("caf\xc3", S);
    add("\xa9\t| \x1b[2J\r\xc2\x9b\xff\r\n\n", 2 * S);
    output_narrate(&o, INT64_MAX);
    assert_string_equal(command.last_line,
                        "caf\xc3\xa9\t| \\x1b[2J\\x0d\\xc2\\x9b\\xff");
    assert_non_null(strstr(narration, command.last_line));
    assert_int_equal(fseek(o.log, 0, SEEK_SET), 0);
    assert_true(program_line_read(o.log, &line));
    assert_string_equal(line.text, command.last_line);
    assert_string_equal(line.name, "copy 2");
    assert_int_equal(line.time_ns, 2 * S);
    assert_true(program_line_read(o.log, &line));
    assert_string_equal(line.text, "");
}

static void splits_a_long_line_between_characters(void **state)
{
    struct program_line line;
    size_t bytes = 0;

    (void)state;
    for (int i = 0; i < PROGRAM_LINE_BYTES; i++) {
        add("\xe2\x82\xac", 0);
    }
    output_event(&o, &command, &partial, command.end, command.end_ns);
    assert_int_equal(fseek(o.log, 0, SEEK_SET), 0);
    while (program_line_read(o.log, &line) && !line.is_event) {
        bytes += strlen(line.text); /* An escaped byte would count four times. */
    }
    assert_int_equal(bytes, 3 * PROGRAM_LINE_BYTES);
    assert_string_equal(line.text, command.end);
}

static void narrates_only_the_lines_before_an_unannounced_fault(void **state)
{
    (void)state;
    add("before\n", S);
    add("after\n", 3 * S);
    output_narrate(&o, 2 * S);
    assert_string_equal(narration, "  1.0 s  copy 2 | before\n");
}

static void counts_the_lines_beyond_the_rate_and_still_reports_the_exit(void **state)
{
    (void)state;
    for (int i = 0; i < OUTPUT_BURST_LINES + 70; i++) {
        add("line\n", 0);
    }
    output_event(&o, &command, &partial, command.end, command.end_ns);
    add("later\n", S);
    output_narrate(&o, INT64_MAX);
    assert_non_null(strstr(narration, "(70 further lines are only in program.log)\n"
                                      "  0.0 s  copy 2 exited with status 0\n"
                                      "  1.0 s  copy 2 | later\n"));
}

int main(int argc, char **argv)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(joins_pieces_and_escapes_what_a_terminal_obeys),
        TEST(splits_a_long_line_between_characters),
        TEST(narrates_only_the_lines_before_an_unannounced_fault),
        TEST(counts_the_lines_beyond_the_rate_and_still_reports_the_exit),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/output", tests, NULL, NULL);
}
