/* tests/server/uv/test_uv_log.c - a log file that blocks does not block its caller. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "server/uv/uv_log.h"

static struct uv_log writer;
static struct log_sink sink;

static void lines_reach_the_file_in_order(void **state)
{
    FILE *file = tmpfile();
    char text[64] = "";

    (void)state;
    log_sink_init(&sink, fileno(file), LOG_INFO);
    sink.is_journal = true; /* Lines without a time. */
    uv_log_start(&writer, &sink);
    assert_non_null(sink.queue);
    log_sink_write(&sink, LOG_INFO, 1, "a");
    log_sink_write(&sink, LOG_INFO, 1, "b");
    uv_log_stop(&writer);
    log_sink_write(&sink, LOG_INFO, 1, "c");
    assert_true(pread(fileno(file), text, sizeof text - 1, 0) > 0);
    assert_string_equal(text, "<6>a\n<6>b\n<6>c\n");
    fclose(file);
}

/* A pipe that nobody reads takes the file's place, so that writes block. */
static void a_blocked_file_drops_and_counts_what_the_queue_cannot_hold(void **state)
{
    const size_t line_bytes = sizeof "<7>12345678901\n" - 1;
    const size_t lines = 2 * UV_LOG_QUEUE_BYTES / line_bytes;
    FILE *file = tmpfile();
    char block[4096];
    int ends[2];

    (void)state;
    log_sink_init(&sink, fileno(file), LOG_DEBUG);
    sink.is_journal = true;
    uv_log_start(&writer, &sink);
    assert_int_equal(pipe(ends), 0);
    assert_true(fcntl(ends[1], F_SETPIPE_SZ, (int)sizeof block) > 0);
    assert_int_equal(dup2(ends[1], fileno(file)), fileno(file));
    for (size_t i = 0; i < lines; i++) {
        log_sink_write(&sink, LOG_DEBUG, 1, "12345678901");
    }
    assert_in_range(sink.lost, 1, lines - UV_LOG_QUEUE_BYTES / line_bytes);
    for (size_t left = (lines - sink.lost) * line_bytes; left > 0;) {
        ssize_t got = read(ends[0], block, KV_MIN(left, sizeof block));

        assert_true(got > 0);
        left -= (size_t)got;
    }
    uv_log_stop(&writer);
    close(ends[0]);
    close(ends[1]);
    fclose(file);
}

static void a_pipe_gets_no_thread(void **state)
{
    int ends[2];

    (void)state;
    assert_int_equal(pipe(ends), 0);
    log_sink_init(&sink, ends[1], LOG_INFO);
    uv_log_start(&writer, &sink);
    assert_null(sink.queue);
    uv_log_drain(&writer, 1000);
    uv_log_stop(&writer);
    close(ends[0]);
    close(ends[1]);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_reach_the_file_in_order),
        cmocka_unit_test(a_blocked_file_drops_and_counts_what_the_queue_cannot_hold),
        cmocka_unit_test(a_pipe_gets_no_thread),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/uv_log", tests, NULL, NULL);
}
