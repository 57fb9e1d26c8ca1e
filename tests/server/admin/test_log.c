/* tests/server/admin/test_log.c - the format of log lines, and what is dropped. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/admin/log.h"

/* A sink that writes into a pipe, and what came out of it. */
struct fixture {
    struct log_sink sink;
    int read_fd;
    char text[65536];
};

static int setup(void **state)
{
    static struct fixture f;
    int fds[2];

    memset(&f, 0, sizeof f);
    assert_int_equal(pipe(fds), 0);
    assert_int_equal(fcntl(fds[0], F_SETFL, O_NONBLOCK), 0);
    f.read_fd = fds[0];
    log_sink_init(&f.sink, fds[1], LOG_INFO);
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    close(f->read_fd);
    close(f->sink.fd);
    return 0;
}

/* Reads what was written since the last call; returns the number of lines. */
static unsigned lines(struct fixture *f)
{
    ssize_t got = read(f->read_fd, f->text, sizeof f->text - 1);
    unsigned count = 0;

    f->text[got > 0 ? got : 0] = '\0';
    for (const char *p = f->text; *p != '\0'; p++) {
        count += *p == '\n';
    }
    return count;
}

static void writes_time_level_and_text_as_one_line(void **state)
{
    struct fixture *f = *state;

    log_sink_write(&f->sink, LOG_INFO, 1795426867123ull,
                   "group=3 node=1 became=leader");

    assert_int_equal(lines(f), 1);
    assert_string_equal(
        f->text, "2026-11-23T09:41:07.123Z INFO  group=3 node=1 became=leader\n");
}

static void the_journal_gets_the_level_as_a_number_and_no_time(void **state)
{
    struct fixture *f = *state;

    f->sink.is_journal = true;
    f->sink.level = LOG_DEBUG;
    log_sink_write(&f->sink, LOG_ERROR, 1000, "a");
    log_sink_write(&f->sink, LOG_WARN, 1000, "b\n<0>c");
    log_sink_write(&f->sink, LOG_INFO, 1000, "d");
    log_sink_write(&f->sink, LOG_DEBUG, 1000, "e");
    assert_int_equal(lines(f), 4);
    assert_string_equal(f->text, "<3>a\n<4>b?<0>c\n<6>d\n<7>e\n");
}

static void drops_what_is_above_the_level(void **state)
{
    struct fixture *f = *state;

    log_sink_write(&f->sink, LOG_DEBUG, 1000, "request=1");
    assert_int_equal(lines(f), 0);
    log_sink_write(&f->sink, LOG_ERROR, 1000, "disk=failed");
    assert_int_equal(lines(f), 1);
    assert_non_null(strstr(f->text, " ERROR disk=failed\n"));
}

static void replaces_bytes_that_could_forge_a_line(void **state)
{
    struct fixture *f = *state;

    log_sink_write(&f->sink, LOG_WARN, 1000, "host=\"a\nb\033[2J\x7f\xc3\xa4\"");

    assert_int_equal(lines(f), 1);
    assert_non_null(strstr(f->text, "host=\"a?b?[2J?\xc3\xa4\"\n"));
}

static void cuts_long_lines(void **state)
{
    struct fixture *f = *state;
    char text[4 * LOG_LINE_BYTES_MAX];

    memset(text, 'x', sizeof text);
    text[sizeof text - 1] = '\0';
    log_sink_write(&f->sink, LOG_WARN, 1000, text);

    assert_int_equal(lines(f), 1);
    assert_int_equal(strlen(f->text), LOG_LINE_BYTES_MAX - 1);
}

static void counts_repeats_instead_of_writing_them(void **state)
{
    struct fixture *f = *state;
    char text[64];

    for (int i = 0; i < 1000; i++) {
        snprintf(text, sizeof text, "client=turned_away open=%d", i);
        log_sink_write(&f->sink, LOG_WARN, 5000 + (uint64_t)i, text);
    }
    assert_int_equal(lines(f), LOG_WINDOW_LINES);

    log_sink_flush(&f->sink, 5000 + LOG_WINDOW_MS - 1, false);
    assert_int_equal(lines(f), 0);
    log_sink_flush(&f->sink, 5000 + LOG_WINDOW_MS, false);
    assert_int_equal(lines(f), 1);
    assert_non_null(
        strstr(f->text, "client=turned_away open=999... and 960 similar lines"));

    log_sink_write(&f->sink, LOG_WARN, 20000, "client=turned_away open=7");
    assert_int_equal(lines(f), 1);
}

static void lets_other_lines_through_while_one_repeats(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < 100; i++) {
        log_sink_write(&f->sink, LOG_WARN, 5000, "peer=2 link=down");
    }
    (void)lines(f);
    log_sink_write(&f->sink, LOG_ERROR, 5000, "halted=1");
    assert_true(lines(f) >= 1);
    assert_non_null(strstr(f->text, "halted=1"));
}

static void reports_open_windows_at_the_end(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < LOG_WINDOW_LINES + 5; i++) {
        log_sink_write(&f->sink, LOG_INFO, 5000, "x=1");
    }
    (void)lines(f);
    log_sink_flush(&f->sink, 5001, true);
    assert_int_equal(lines(f), 1);
    assert_non_null(strstr(f->text, "and 5 similar lines"));
}

static void a_clock_set_back_ends_the_window(void **state)
{
    struct fixture *f = *state;

    for (int i = 0; i < LOG_WINDOW_LINES; i++) {
        log_sink_write(&f->sink, LOG_INFO, 50000, "x=1");
    }
    (void)lines(f);
    log_sink_write(&f->sink, LOG_INFO, 1000, "x=1");
    assert_int_equal(lines(f), 1);
}

static void reads_the_four_levels_and_nothing_else(void **state)
{
    enum log_level level = LOG_INFO;

    (void)state;
    assert_true(log_level_parse("error", &level));
    assert_int_equal(level, LOG_ERROR);
    assert_true(log_level_parse("debug", &level));
    assert_int_equal(level, LOG_DEBUG);
    assert_true(log_level_parse("Warning", &level));
    assert_int_equal(level, LOG_WARN);
    assert_false(log_level_parse("loud", &level));
    assert_false(log_level_parse("", &level));
    assert_int_equal(level, LOG_WARN);
}

/* The reader of the log may stand still; the node does not. */
static void a_reader_that_stands_still_holds_nobody_up(void **state)
{
    struct fixture *f = *state;
    char text[500];

    memset(text, 'x', sizeof text);
    text[sizeof text - 1] = '\0';
    f->sink.level = LOG_DEBUG;
    for (int i = 0; i < 5000; i++) {
        log_sink_write(&f->sink, LOG_DEBUG, 1000, text);
    }
    while (lines(f) > 0) {
    }
    log_sink_write(&f->sink, LOG_DEBUG, 1000, "again");
    assert_int_equal(lines(f), 2);
    assert_non_null(strstr(f->text, "lost=nobody_read_them\n"));
    assert_non_null(strstr(f->text, "again\n"));
}

static void each_digit_and_only_a_digit_is_left_out_of_a_shape(void **state)
{
    struct fixture *f = *state;

    for (const char *c = "/0123456789:"; *c != '\0'; c++) {
        const char text[] = {'x', *c, '\0'};

        for (int i = 0; i < LOG_WINDOW_LINES; i++) {
            log_sink_write(&f->sink, LOG_INFO, 5000, "x");
        }
        assert_int_equal(lines(f), LOG_WINDOW_LINES);
        log_sink_write(&f->sink, LOG_INFO, 5000, text);
        assert_int_equal(lines(f), *c == '/' || *c == ':');
        log_sink_flush(&f->sink, 5000, true);
        assert_int_equal(lines(f), *c != '/' && *c != ':');
    }
}

static void the_next_window_begins_with_what_the_last_one_dropped(void **state)
{
    struct fixture *f = *state;

    f->sink.is_journal = true;
    for (int i = 0; i < LOG_WINDOW_LINES; i++) {
        log_sink_write(&f->sink, LOG_INFO, 5000, "x=1");
    }
    (void)lines(f);
    log_sink_write(&f->sink, LOG_WARN, 14999, "x=2");
    log_sink_write(&f->sink, LOG_INFO, 15000, "x=3");
    log_sink_flush(&f->sink, 15000, true);
    (void)lines(f);
    assert_string_equal(f->text, "<4>x=2... and 1 similar lines in 10 s\n"
                                 "<6>x=3\n");
}

static void lines_that_nobody_took_are_counted_each_time_anew(void **state)
{
    struct fixture *f = *state;

    f->sink.is_journal = true;
    f->sink.level = LOG_DEBUG;
    for (int round = 0; round < 2; round++) {
        while (f->sink.lost == 0) {
            log_sink_write(&f->sink, LOG_DEBUG, 1000, "until the pipe is full");
        }
        log_sink_write(&f->sink, LOG_DEBUG, 1000, "second");
        log_sink_write(&f->sink, LOG_DEBUG, 1000, "third");
        while (lines(f) > 0) {
        }
        log_sink_write(&f->sink, LOG_DEBUG, 1000, "a\x1f ~");
        log_sink_write(&f->sink, LOG_DEBUG, 1000, "b");
        (void)lines(f);
        assert_string_equal(f->text,
                            "<4>log lines=3 lost=nobody_read_them\n<7>a? ~\n<7>b\n");
    }
}

static void the_least_room_for_a_line_is_used_to_its_end(void **state)
{
    static const char text[] = "0123456789012345678901234567890123456789";
    char line[64];

    (void)state;
    assert_int_equal(log_line_format(line, sizeof line, LOG_DEBUG, 2999, text), 63);
    assert_string_equal(
        line, "1970-01-01T00:00:02.999Z DEBUG 0123456789012345678901234567890\n");
}

int main(int argc, char **argv)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(writes_time_level_and_text_as_one_line),
        T(the_journal_gets_the_level_as_a_number_and_no_time),
        T(drops_what_is_above_the_level),
        T(replaces_bytes_that_could_forge_a_line),
        T(cuts_long_lines),
        T(counts_repeats_instead_of_writing_them),
        T(lets_other_lines_through_while_one_repeats),
        T(reports_open_windows_at_the_end),
        T(a_clock_set_back_ends_the_window),
        T(reads_the_four_levels_and_nothing_else),
        T(a_reader_that_stands_still_holds_nobody_up),
        T(each_digit_and_only_a_digit_is_left_out_of_a_shape),
        T(the_next_window_begins_with_what_the_last_one_dropped),
        T(lines_that_nobody_took_are_counted_each_time_anew),
        T(the_least_room_for_a_line_is_used_to_its_end),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/log", tests, NULL, NULL);
}
