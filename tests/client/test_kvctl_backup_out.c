/* tests/client/test_kvctl_backup_out.c - backup output to a blocked pipe.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_out.h"
#include "client/kvctl/core/out.h"

enum {
    WORDS = 100 * 1000,
};

struct fixture {
    struct ctl ctl;
    struct backup_out out;
    int pipe[2];
};

static int setup(void **state)
{
    static struct fixture s;

    arena_init(&s.ctl.arena, 1024, 0);
    assert_int_equal(pipe(s.pipe), 0);
    assert_int_equal(
        backup_out_open(&s.out, &s.ctl, ctl_text(&s.ctl, "/dev/fd/%d", s.pipe[1]), 1),
        CTL_OK);
    *state = &s;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *s = *state;

    backup_out_close(&s->out);
    (void)close(s->pipe[0]);
    (void)close(s->pipe[1]);
    arena_close(&s->ctl.arena);
    return 0;
}

static void buffers_unwritten_data_in_order(void **state)
{
    struct fixture *s = *state;

    for (uint32_t i = 0; i < WORDS; i++) {
        buf_append(&s->out.text, &i, sizeof i);
    }
    assert_int_equal(backup_out_write(&s->out, 1), CTL_OK);
    assert_true(backup_out_waiting(&s->out) > 0);
    for (uint32_t i = 0; i < WORDS;) {
        uint32_t words[1000];

        assert_int_equal(read(s->pipe[0], words, sizeof words), sizeof words);
        for (size_t w = 0; w < KV_ARRAY_COUNT(words); w++) {
            assert_int_equal(words[w], i++);
        }
        assert_int_equal(backup_out_write(&s->out, 0), CTL_OK);
    }
    assert_int_equal(s->out.text.len, 0);
}

static void buffer_overflow_fails_the_backup(void **state)
{
    struct fixture *s = *state;

    buf_append(&s->out.text, "x", 1);
    assert_null(buf_reserve(&s->out.text, BACKUP_WAITING_BYTES_MAX));
    assert_int_equal(backup_out_write(&s->out, 0), CTL_DATA);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(buffers_unwritten_data_in_order),
        TEST(buffer_overflow_fails_the_backup),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_backup_out", tests, NULL, NULL);
}
