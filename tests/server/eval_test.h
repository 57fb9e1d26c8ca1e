/* tests/server/eval_test.h - for tests of server/redis/eval/: a world each, and
 * transcripts. */
#ifndef KV_TESTS_SERVER_EVAL_TEST_H
#define KV_TESTS_SERVER_EVAL_TEST_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/prng.h"
#include "tests/server/fake_eval.h"

static inline int world_up(void **state)
{
    static struct fake_run f;

    fake_run_open(&f);
    *state = &f;
    return 0;
}

static inline int world_down(void **state)
{
    fake_run_close(*state);
    return 0;
}

#define WORLD_TEST(name) cmocka_unit_test_setup_teardown(name, world_up, world_down)

/* `want` may end in "...": then it is how the answers begin. */
static inline void answers_are(struct fake_run *f, const char *what, const char *want)
{
    const char *got = fake_run_go(f);
    size_t len = strlen(want);
    bool is_cut = len >= 3 && strcmp(want + len - 3, "...") == 0;

    if (strncmp(got, want, is_cut ? len - 3 : len + 1) != 0) {
        fail_msg("%s\n  answers %.300s\n  and not %s", what, got, want);
    }
}

/* "command; command -> answers": the commands travel together. */
static inline void says(struct fake_run *f, const char *line)
{
    const char *arrow = strstr(line, " -> ");

    assert_non_null(arrow);
    for (const char *at = line; at < arrow;) {
        size_t len = KV_MIN(strcspn(at, ";"), (size_t)(arrow - at));

        fake_run_add(f, "%.*s", (int)len, at);
        at += len + 1;
    }
    answers_are(f, line, arrow + strlen(" -> "));
}

/* Lives until the next call. */
static inline struct kv_bytes many_bytes(size_t len)
{
    static uint8_t room[KV_VALUE_BYTES_MAX + 1];

    return kv_bytes(memset(room, 'x', len), len);
}

#endif
