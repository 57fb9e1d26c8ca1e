/* tests/client/test_kvctl_demo_frame.c - the demo's screen at every size.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/kvctl/demo/demo_frame.h"

static const struct demo_view sample = {
    .directory = "/tmp/kvd-demo.x81f",
    .nodes_count = 5,
    .nodes = {[1] = {.state = DEMO_KILLED, .since_ms = 4200},
              [2] = {.leads = 3, .client_port = 21020, .http_port = 21022},
              [3] = {.leads = 4},
              [4] = {.leads = 1},
              [5] = {.state = DEMO_CUT, .since_ms = 180000}},
    .chosen = 3,
    .bars = {[17] = 1, [18] = 500, [20] = 1155, [21] = 1155},
    .gap_ms = 210,
    .acknowledged = 48212,
};

static const char *drawn(const struct demo_view *v, struct demo_screen screen)
{
    static char text[DEMO_FRAME_BYTES_MAX + 1];
    struct buf b;

    buf_init(&b, DEMO_FRAME_BYTES_MAX);
    demo_frame(v, &screen, &b);
    buf_append(&b, "", 1);
    assert_int_equal(b.error, 0);
    memcpy(text, b.data, b.len);
    buf_close(&b);
    return text;
}

static const char *usual(const struct demo_view *v)
{
    return drawn(v, (struct demo_screen){.columns = 100, .rows = 24});
}

static void renders_the_sample_frame(void **state)
{
    (void)state;
    assert_string_equal(
        drawn(&sample, (struct demo_screen){.columns = 79, .rows = 24}),
        "kvd demo: 5 nodes in /tmp/kvd-demo.x81f\n"
        "other terminals: kvctl --endpoints 127.0.0.1:21020 status\n"
        "page: http://127.0.0.1:21022\n"
        "\n"
        "   node 1   killed, 4 s         writes  _________________.=_##   2,310 a "
        "second\n"
        "   node 2   leads 3             longest time without a write: 0.21 s\n"
        " > node 3   leads 4\n"
        "   node 4   leads 1             48,212 acknowledged\n"
        "   node 5   cut off, 3 min           0 lost\n"
        "\n"
        " 1-5 select   k kill   p pause   c cut off   b bring back   a all back   q "
        "quit");
}

static void a_frame_fits_every_screen_size(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.nodes[2].state = DEMO_PAUSED;
    v.acknowledged = UINT64_MAX;
    for (uint32_t columns = 0; columns <= 200; columns++) {
        for (uint32_t rows = 1; rows <= 50; rows += 7) {
            const char *at =
                drawn(&v, (struct demo_screen){columns, rows, true, false});
            uint32_t width = 0, lines = 1;

            assert_true(columns < 40 || strstr(at, " 0 lost") != NULL);
            for (; *at != '\0'; at++) {
                lines += *at == '\n';
                width = *at == '\n' ? 0 : width + (((uint8_t)*at & 0xc0) != 0x80);
                assert_true(width <= columns);
            }
            assert_true(lines <= rows);
        }
    }
}

static void reports_quorum_loss(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.trouble = "disk full";
    assert_null(strstr(usual(&v), "No majority"));
    assert_non_null(strstr(usual(&v), "disk full"));
    v.nodes[4] = (struct demo_node_view){.state = DEMO_ENDED, .ended = 137};
    assert_non_null(strstr(usual(&v), "No majority: 3 of 5 nodes are unavailable"));
    assert_non_null(strstr(usual(&v), "node 4   exited, status 137"));
    v.nodes_count = 3;
    assert_null(strstr(usual(&v), "No majority"));
    assert_null(strstr(usual(&v), "node 4"));
}

static void escapes_control_characters(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.directory = "/tmp/\033[2J\n%s";
    v.trouble = "\033[2J";
    assert_null(strchr(usual(&v), '\033'));
    assert_non_null(strstr(usual(&v), "/tmp/\\x1b[2J"));
}

static void a_loss_is_red(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.lost = 1000;
    assert_non_null(strstr(drawn(&v, (struct demo_screen){100, 24, true, true}),
                           "\033[1;31m 1,000 lost\033[m"));
}

static void each_state_has_its_words_and_its_colour(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.nodes[1] = (struct demo_node_view){DEMO_SILENT, 119999, 7, 0, 11, 12};
    v.nodes[2] = (struct demo_node_view){DEMO_STARTS, 120000, 7, 0, 21, 22};
    v.nodes[3] = (struct demo_node_view){DEMO_STARTS, 7199999, 7, 0, 31, 32};
    v.nodes[4] = (struct demo_node_view){DEMO_CUT, 7200000, 7, 0, 41, 42};
    v.nodes[5] = (struct demo_node_view){DEMO_ENDED, 5000, 7, 9, 51, 52};
    v.trouble = "the disk is full";
    for (uint32_t i = 0; i < DEMO_BARS; i++) {
        v.bars[i] = i;
    }
    assert_string_equal(
        drawn(&v, (struct demo_screen){100, 24, true, true}),
        "\033[1mkvd demo:\033[m 5 nodes in /tmp/kvd-demo.x81f      other terminals: "
        "kvctl --endpoints 127.0.0.1:21 status\n"
        "page: http://127.0.0.1:22\n"
        "\n"
        "   node 1   \033[33mno reply, 119 s\033[m     writes  ▁▂▂▂▃▃▃▄▄▄▅▅▅▆▆▆▇▇▇▇▇▇  "
        "    41 a second\n"
        "   node 2   \033[33mstarting, 2 min\033[m     longest time without a write: "
        "0.21 s\n"
        "\033[1m > node 3   \033[m\033[33mstarting, 119 min\033[m\n"
        "   node 4   \033[1;31mcut off, 2 h\033[m        48,212 acknowledged\n"
        "   node 5   \033[1;31mexited, status 9\033[m    \033[1;32m     0 lost\033[m\n"
        "\n"
        " 1-5 select   k kill   p pause   c cut off   b bring back   a all back   q "
        "quit\n"
        "\n"
        "\033[33mthe\033[m \033[33mdisk\033[m \033[33mis\033[m \033[33mfull\033[m");
    v.nodes[1] = (struct demo_node_view){DEMO_PAUSED, 35999999, 7, 0, 11, 12};
    v.nodes[2].state = DEMO_KILLED;
    v.nodes[5] = (struct demo_node_view){DEMO_SERVES, 0, 6, 0, 51, 52};
    v.lost = 12;
    assert_string_equal(
        drawn(&v, (struct demo_screen){84, 24, false, false}),
        "kvd demo: 5 nodes in /tmp/kvd-demo.x81f\n"
        "other terminals: kvctl --endpoints 127.0.0.1:51 status\n"
        "page: http://127.0.0.1:52\n"
        "\n"
        "   node 1   paused, 9 h         writes  _...:::---===+++######      41 a "
        "second\n"
        "   node 2   killed, 2 min       longest time without a write: 0.21 s\n"
        " > node 3   starting, 119 min\n"
        "   node 4   cut off, 2 h        48,212 acknowledged\n"
        "   node 5   leads 6                 12 lost\n"
        "\n"
        " 1-5 select   k kill   p pause   c cut off   b bring back   a all back   q "
        "quit\n"
        "\n"
        "No majority: 3 of 5 nodes are unavailable. Reads and writes wait until 3 "
        "can\n"
        "communicate.");
}

static void a_narrow_screen_has_the_numbers_below_the_nodes(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.nodes_count = 3;
    assert_string_equal(
        drawn(&v, (struct demo_screen){78, 24, false, false}),
        "kvd demo: 3 nodes in /tmp/kvd-demo.x81f\n"
        "other terminals: kvctl --endpoints 127.0.0.1:21020 status\n"
        "page: http://127.0.0.1:21022\n"
        "\n"
        "   node 1   killed, 4 s\n"
        "   node 2   leads 3\n"
        " > node 3   leads 4\n"
        "\n"
        " writes  _________________.=_##   2,310 a second\n"
        " longest time without a write: 0.21 s\n"
        " 48,212 acknowledged\n"
        "      0 lost\n"
        "\n"
        " 1-3 select   k kill   p pause   c cut off   b bring back   a all back\n"
        "q quit");
    assert_string_equal(drawn(&v, (struct demo_screen){41, 24, false, false}),
                        "kvd demo: 3 nodes in /tmp/kvd-demo.x81f\n"
                        "other terminals: kvctl --endpoints\n"
                        "127.0.0.1:21020 status\n"
                        "page: http://127.0.0.1:21022\n"
                        "\n"
                        "   node 1   killed, 4 s\n"
                        "   node 2   leads 3\n"
                        " > node 3   leads 4\n"
                        "\n"
                        " writes  __________.=_##   2,310 a second\n"
                        " longest wait: 0.21 s\n"
                        " 48,212 acknowledged\n"
                        "      0 lost\n"
                        "\n"
                        " 1-3 select   k kill   p pause\n"
                        "c cut off   b bring back   a all back\n"
                        "q quit");
    assert_non_null(strstr(drawn(&v, (struct demo_screen){42, 24, false, false}),
                           "longest time without a write: 0.21 s"));
    assert_non_null(
        strstr(drawn(&v, (struct demo_screen){57, 24, false, false}),
               "\nother terminals: kvctl --endpoints 127.0.0.1:21020 status\n"));
    memset(v.bars, 0, sizeof v.bars);
    v.bars[20] = 1;
    v.is_closing = true;
    v.unread = 1234;
    v.trouble = "not shown";
    assert_string_equal(
        drawn(&v, (struct demo_screen){200, 24, false, false}),
        "kvd demo: 3 nodes in /tmp/kvd-demo.x81f      other terminals: kvctl "
        "--endpoints 127.0.0.1:21020 status      page: http://127.0.0.1:21022\n"
        "\n"
        "   node 1   killed, 4 s         writes  ____________________#_       1 a "
        "second\n"
        "   node 2   leads 3             longest time without a write: 0.21 s\n"
        " > node 3   leads 4\n"
        "                                48,212 acknowledged\n"
        "                                     0 lost\n"
        "\n"
        "Bringing all nodes back. Keys left to read: 1,234. Ctrl-C exits immediately.");
}

static void a_short_screen_keeps_the_nodes_and_the_loss_count(void **state)
{
    struct demo_view v = sample;

    (void)state;
    v.nodes_count = 3;
    v.trouble = "why";
    assert_string_equal(
        drawn(&v, (struct demo_screen){79, 9, false, false}),
        "kvd demo: 3 nodes in /tmp/kvd-demo.x81f\n"
        "other terminals: kvctl --endpoints 127.0.0.1:21020 status\n"
        "   node 1   killed, 4 s         writes  _________________.=_##   2,310 a "
        "second\n"
        "   node 2   leads 3             longest time without a write: 0.21 s\n"
        " > node 3   leads 4\n"
        "                                48,212 acknowledged\n"
        "                                     0 lost\n"
        " 1-3 select   k kill   p pause   c cut off   b bring back   a all back   q "
        "quit\n"
        "why");
    assert_string_equal(
        drawn(&v, (struct demo_screen){79, 6, false, false}),
        "   node 1   killed, 4 s         writes  _________________.=_##   2,310 a "
        "second\n"
        "   node 2   leads 3             longest time without a write: 0.21 s\n"
        " > node 3   leads 4\n"
        "                                     0 lost\n"
        " 1-3 select   k kill   p pause   c cut off   b bring back   a all back   q "
        "quit\n"
        "why");
    assert_string_equal(drawn(&v, (struct demo_screen){60, 8, false, false}),
                        "   node 1   killed, 4 s\n"
                        "   node 2   leads 3\n"
                        " > node 3   leads 4\n"
                        " writes  _________________.=_##   2,310 a second\n"
                        "      0 lost\n"
                        " 1-3 select   k kill   p pause   c cut off   b bring back\n"
                        "a all back   q quit\n"
                        "why");
    assert_string_equal(drawn(&v, (struct demo_screen){60, 5, false, false}),
                        "   node 1   killed, 4 s\n"
                        "   node 2   leads 3\n"
                        " > node 3   leads 4\n"
                        "      0 lost\n"
                        " 1-3 select   k kill   p pause   c cut off   b bring back");
    assert_string_equal(drawn(&v, (struct demo_screen){60, 2, false, false}),
                        "   node 1   killed, 4 s\n"
                        "      0 lost");
}

static void a_line_is_cut_between_characters_and_at_160_columns(void **state)
{
    struct demo_view v = sample;
    char directory[200] = "";

    (void)state;
    v.directory = "/äöü";
    assert_memory_equal(drawn(&v, (struct demo_screen){24, 50, true, false}),
                        "kvd demo: 5 nodes in /äö\n", 27);
    v.directory = memset(directory, 'f', sizeof directory - 1);
    assert_int_equal(
        strcspn(drawn(&v, (struct demo_screen){200, 24, true, false}), "\n"), 160);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(renders_the_sample_frame),
        cmocka_unit_test(a_frame_fits_every_screen_size),
        cmocka_unit_test(reports_quorum_loss),
        cmocka_unit_test(escapes_control_characters),
        cmocka_unit_test(a_loss_is_red),
        cmocka_unit_test(each_state_has_its_words_and_its_colour),
        cmocka_unit_test(a_narrow_screen_has_the_numbers_below_the_nodes),
        cmocka_unit_test(a_short_screen_keeps_the_nodes_and_the_loss_count),
        cmocka_unit_test(a_line_is_cut_between_characters_and_at_160_columns),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_demo_frame", tests, NULL, NULL);
}
