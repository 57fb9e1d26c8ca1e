/* tests/sim/test_check.c - when the value of a cas may inherit an expiry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/sim/ask.h"

/* A put with a TTL, two writes that each replace the last value, and a get that finds
 * the key missing. */
struct story {
    enum rpc_method method;      /* Of the two writes, */
    enum linear_outcome outcome; /* and their outcome. */
    enum judge_number violated;
};

static void request(struct sim *s, enum rpc_method method, enum linear_kind kind,
                    uint64_t value, enum linear_outcome outcome)
{
    struct sim_client *c = &s->clients[0];
    struct rpc_request q;

    s->now_us += 10;
    ask_begin(s, c, &q, method, kind);
    c->in_history = true;
    c->op.value = value;
    c->op.expected = value - 1;
    c->op.condition = true;
    s->now_us += 10;
    ask_finish(s, c, outcome, 0);
}

static void story_check(const struct story *story)
{
    struct sim *s = kv_mem_zalloc(sizeof *s);

    assert_non_null(s);
    request(s, RPC_KV_PUT, LINEAR_WRITE, 1, LINEAR_OK);
    request(s, story->method, LINEAR_CAS, 2, story->outcome);
    request(s, story->method, LINEAR_CAS, 3, story->outcome);
    ask_history(s, &(struct linear_op){.kind = LINEAR_EXPIRE,
                                       .outcome = LINEAR_UNKNOWN,
                                       .expected = 1,
                                       .value = 1});
    request(s, RPC_KV_GET, LINEAR_READ, 3, LINEAR_OK);
    request(s, RPC_KV_GET, LINEAR_READ, 0, LINEAR_OK);
    check_history(s);
    assert_int_equal(s->judge.violated, story->violated);
    kv_mem_free(s->ops);
    kv_mem_free(s);
}

static void only_a_cas_inherits_an_expiry(void **state)
{
    static const struct story stories[] = {
        {RPC_KV_CAS, LINEAR_OK, JUDGE_NOTHING},
        {RPC_KV_CAS, LINEAR_UNKNOWN, JUDGE_NOTHING},
        {RPC_KV_GETSET, LINEAR_OK, JUDGE_LINEAR},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(stories); i++) {
        story_check(&stories[i]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_cas_inherits_an_expiry),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("sim/check", tests, NULL, NULL);
}
