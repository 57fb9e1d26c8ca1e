/* tests/client/test_kvctl_demo_keys.c - scripts and typed keys of the demo.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/kvctl/demo/demo_keys.h"

static void parses_a_script_into_steps(void **state)
{
    static const struct demo_step steps[] = {{2, 'k', 0}, {0, 0, 3000}, {5, 0, 0},
                                             {0, 'p', 0}, {0, 0, 500},  {1, 'c', 0},
                                             {1, 'b', 0}, {0, 'a', 0},  {0, 'q', 0}};
    const char *script = " k2 3s\t5 p\n500ms  c1 b1 a q\r\n";
    struct kv_bytes word;
    struct demo_step step;

    (void)state;
    assert_null(demo_script_check(script, 5, &word));
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        assert_true(demo_script_next(&script, &word));
        assert_null(demo_step_parse(word, 5, &step));
        assert_int_equal(step.node, steps[i].node);
        assert_int_equal(step.key, steps[i].key);
        assert_int_equal(step.wait_ms, steps[i].wait_ms);
    }
    assert_false(demo_script_next(&script, &word));
    assert_null(demo_script_check("", 5, &word));
}

static void reports_an_invalid_step(void **state)
{
    static const char *const rows[][3] = {
        {"k1 k4", "k4", "does not exist"},
        {"k0", "k0", "does not exist"},
        {"10", "10", "with a unit"},
        {"a1", "a1", "neither"},
        {"k2s", "k2s", "neither"},
        {"kill 2", "kill", "neither"},
        {"-1s", "-1s", "neither"},
        {"k1,k2", "k1,k2", "neither"},
        {"q 1s", "1s", "after q"},
        {"k4294967297", "k4294967297", "does not exist"},
        {"k000000000000000000000001", "k000000000000000000000001", "neither"}};

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct kv_bytes word;
        const char *wrong = demo_script_check(rows[i][0], 3, &word);

        assert_non_null(wrong);
        assert_non_null(strstr(wrong, rows[i][2]));
        assert_true(kv_bytes_equal(word, kv_bytes_str(rows[i][1])));
    }
}

static void means(const char *typed, const char *wanted)
{
    enum demo_typing typing = DEMO_TYPING_PLAIN;
    char got[32] = "";
    size_t len = 0;

    for (; *typed != '\0'; typed++) {
        struct demo_step step = demo_typed(&typing, (uint8_t)*typed, 3);

        if (step.node != 0 || step.key != 0) {
            got[len++] = (char)(step.node != 0 ? '0' + (int)step.node : step.key);
        }
    }
    assert_string_equal(got, wanted);
}

static void sequences_press_no_keys(void **state)
{
    (void)state;
    means("013 4kpcbaqx+-\004", "13kpcbaqq");
    means("\033[A\033OB", "-+");
    means("\033[1;2C\033[3~\033[?1;2c\033Opk", "k");
    means("\033q", "q"); /* Escape by itself swallows nothing. */
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(parses_a_script_into_steps),
        cmocka_unit_test(reports_an_invalid_step),
        cmocka_unit_test(sequences_press_no_keys),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_demo_keys", tests, NULL, NULL);
}
