/* tests/client/test_retry.c - retry delays, as logged by the client. */
#include "tests/lib/fake_server_fixture.h"

#include <stdlib.h>

enum {
    PAUSES_MAX = 256,
};

struct pauses {
    uint32_t count;
    unsigned long ms[PAUSES_MAX];
};

static void on_log(void *ctx, enum kv_log_level level, const char *line)
{
    const char *at = strstr(line, " retrying in ");
    struct pauses *p = ctx;

    (void)level;
    if (at != NULL && p->count < PAUSES_MAX) {
        p->ms[p->count++] = strtoul(at + strlen(" retrying in "), NULL, 10);
    }
}

static struct pauses *listen_to(struct rig *rig, enum kv_jitter kind)
{
    static struct pauses pauses;
    struct kv_options options = rig_options(rig);

    pauses.count = 0;
    options.deadline_ms = 15000;
    options.jitter = kind;
    options.log = on_log;
    options.log_ctx = &pauses;
    rig_client(rig, &options);
    return &pauses;
}

static void refuse(struct rig *rig, int code, const char *text, uint32_t times)
{
    fake_server_script(rig->server, (struct fake_step){.action = FAKE_ERROR,
                                                       .code = code,
                                                       .text = text,
                                                       .times = times});
}

static void each_kind_of_jitter_is_used(void **state)
{
    struct rig *rig = *state;
    unsigned long last[KV_JITTER_NONE + 1];

    for (int kind = KV_JITTER_FULL; kind <= KV_JITTER_NONE; kind++) {
        struct pauses *p = listen_to(rig, (enum kv_jitter)kind);

        refuse(rig, KV_EBUSY, "full", 3);
        assert_int_equal(rig_call(rig, put_request()).sendings, 4);
        last[kind] = p->ms[2];
    }
    assert_in_range(last[KV_JITTER_FULL], 1, 80);
    assert_in_range(last[KV_JITTER_EQUAL], 40, 80);
    assert_in_range(last[KV_JITTER_DECORRELATED], 10, 270);
    assert_int_equal(last[KV_JITTER_NONE], 80);
}

static void honors_the_servers_retry_delay(void **state)
{
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_FULL);
    struct kv_request brief = put_request();

    refuse(rig, KV_EBUSY, "100 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_in_range(p->ms[0], 50, 150);
    /* More than the call has: it still gets another try. */
    refuse(rig, KV_EBUSY, "50000 ms: full", 1);
    brief.deadline_ms = 2000;
    assert_int_equal(rig_call(rig, brief).error, 0);
}

static void a_low_budget_slows_retries_after_busy_only(void **state)
{
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_NONE);
    struct kv_request keepalive = kv_request_make(KV_OP_LOCK_KEEPALIVE, kv_str("l"));

    refuse(rig, KV_EBUSY, "1 ms: full", 52);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[49], 1);
    assert_int_equal(p->ms[50], 500);
    refuse(rig, KV_ENOLEADER, "wait", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[52], 20);
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    refuse(rig, KV_EBADREQUEST, "enough", 1);
    keepalive.lock_token = 1;
    (void)rig_call(rig, keepalive);
    assert_int_equal(p->ms[53], 1);
    for (int i = 0; i < 30; i++) {
        assert_int_equal(rig_call(rig, get_request()).error, 0);
    }
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[54], 1);
}

static void a_leader_that_dies_costs_no_tokens(void **state)
{
    static struct probe probes[100];
    struct rig *rig = *state;
    struct pauses *p = listen_to(rig, KV_JITTER_NONE);

    refuse(rig, KV_ENOLEADER, "wait", 100);
    for (int i = 0; i < 100; i++) {
        assert_int_equal(
            kv_start(rig->client, put_request(), probe_on_done, &probes[i]), 0);
    }
    rig_run(rig, probes, 100);
    refuse(rig, KV_EBUSY, "1 ms: full", 1);
    assert_int_equal(rig_call(rig, put_request()).error, 0);
    assert_int_equal(p->ms[100], 1);
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(each_kind_of_jitter_is_used),
        WITH_RIG(honors_the_servers_retry_delay),
        WITH_RIG(a_low_budget_slows_retries_after_busy_only),
        WITH_RIG(a_leader_that_dies_costs_no_tokens),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/retry", tests, NULL, NULL);
}
