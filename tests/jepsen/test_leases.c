/* tests/jepsen/test_leases.c - verdicts on histories of locks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/checker/leases.h"

/* A row is "MS OWNER F TYPE": F is a(cquire) or r(elease); TYPE is ? for an invocation,
 * + for ok, - for fail and ! for info. The owners 0 and 1 use one lock, 2 another. */
static void history_parse(struct history *h, const char *rows)
{
    static const char types[] = "?+-!";
    int32_t processes[3] = {0, 1, 2};

    history_init(h);
    while (*rows != '\0') {
        char *at;
        int64_t ms = strtol(rows, &at, 10), owner = at[1] - '0';
        const struct history_op op = {
            .time_ns = ms * 1000000,
            .process = processes[owner],
            .type = (enum history_type)(strchr(types, at[3]) - types),
            .f = at[2] == 'a' ? HISTORY_ACQUIRE : HISTORY_RELEASE,
            .key = owner == 2};

        assert_int_equal(history_append(h, &op, HISTORY_INT, &owner, 1), 0);
        processes[owner] += op.type == HISTORY_INFO ? 3 : 0;
        rows = at + 4;
    }
}

static void holders_overlap_only_within_a_lease(void **state)
{
    static const struct {
        const char *rows;
        enum verdict_valid want;
    } cases[] = {
        {"0 0a? 1 0a+ 2 1a? 3 1a+", VERDICT_INVALID},
        {"0 0a? 1 0a+ 2 1a? 1799 1a+", VERDICT_INVALID},
        {"0 0a? 1 0a+ 2 1a? 1800 1a+", VERDICT_VALID},
        {"0 0a? 1 0a+ 2 0r? 3 1a? 4 1a+ 5 0r!", VERDICT_VALID},
        {"0 0a? 1 0a+ 2 1r? 3 1r+ 4 1a? 5 1a+", VERDICT_INVALID},
        {"0 0a? 1 0a+ 2 0r? 3 0r! 4 0a? 5 0a+ 6 1a? 7 1a+", VERDICT_INVALID},
        {"0 0a? 1 0a+ 1000 0a? 1001 0a+ 2000 1a? 2001 1a+", VERDICT_INVALID},
        {"0 1a? 1000 0a? 1001 0a+ 1900 1a+", VERDICT_UNKNOWN},
        {"0 0a? 1 0a+ 2 1a? 3 1a- 4 2a? 5 2a+", VERDICT_UNKNOWN},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        struct history h;
        struct verdict v;

        history_parse(&h, cases[i].rows);
        leases_check(&h, &v);
        history_close(&h);
        if (v.valid != cases[i].want) {
            fail_msg("verdict %d for: %s", (int)v.valid, cases[i].rows);
        }
        verdict_close(&v);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(holders_overlap_only_within_a_lease),
    };

    return cmocka_run_group_tests_name("jepsen/leases", tests, NULL, NULL);
}
