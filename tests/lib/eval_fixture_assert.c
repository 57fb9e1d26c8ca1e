/* tests/lib/eval_fixture_assert.c - cmocka setup and assertions. */
#include "tests/lib/eval_fixture.h"

int eval_setup(void **state)
{
    static struct fake_eval f;

    fake_eval_open(&f);
    *state = &f;
    return 0;
}

int eval_teardown(void **state)
{
    fake_eval_close(*state);
    return 0;
}

void assert_replies(struct fake_eval *f, const char *what, const char *want)
{
    const char *got = fake_eval_run(f);
    size_t len = strlen(want);
    bool is_cut = len >= 3 && strcmp(want + len - 3, "...") == 0;

    if (strncmp(got, want, is_cut ? len - 3 : len + 1) != 0) {
        fail_msg("%s\n  answers %.300s\n  and not %s", what, got, want);
    }
}

void assert_eval(struct fake_eval *f, const char *line)
{
    const char *arrow = strstr(line, " -> ");

    assert_non_null(arrow);
    for (const char *at = line; at < arrow;) {
        size_t len = KV_MIN(strcspn(at, ";"), (size_t)(arrow - at));

        fake_eval_add(f, "%.*s", (int)len, at);
        at += len + 1;
    }
    assert_replies(f, line, arrow + strlen(" -> "));
}

struct kv_bytes many_bytes(size_t len)
{
    static uint8_t bytes[KV_VALUE_BYTES_MAX + 1];

    return kv_bytes(memset(bytes, 'x', len), len);
}
