/* tests/jepsen/test_liveness.c - the verdicts on slow links, recovery and the final
 * state. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/base/duration.h"
#include "jepsen/liveness.h"

static void counts_elections_without_transfers_and_bytes_sent(void **state)
{
    struct liveness_counts c = {.elections = 1, .sent_bytes = 1};

    (void)state;
    liveness_metrics_add("# HELP kvd_group_elections_won_total 99 elections\n"
                         "kvd_group_elections_won_total{group=\"0\"} 2\n"
                         "kvd_group_elections_won_total{group=\"1\"} 5\n"
                         "kvd_group_elections_asked_total{group=\"1\"} 3\n"
                         "kvd_peer_bytes_total{direction=\"in\"} 700\n"
                         "kvd_peer_bytes_total{direction=\"out\"} 900\n",
                         &c);
    assert_int_equal(c.elections, 5);
    assert_int_equal(c.sent_bytes, 901);
}

static void each_limit_has_its_own_anomaly(void **state)
{
    static const struct {
        uint64_t failed, elections, sent_bytes;
        enum verdict_valid valid;
        const char *kind;
    } rows[] = {
        {10, 15, 1500, VERDICT_VALID, NULL},
        {11, 15, 1500, VERDICT_INVALID, "too-many-failures"},
        {10, 16, 1500, VERDICT_INVALID, "too-many-elections"},
        {10, 15, 1501, VERDICT_INVALID, "too-many-bytes"},
        {0, 0, 1000, VERDICT_UNKNOWN, NULL},
        {0, 5, 0, VERDICT_UNKNOWN, NULL},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct liveness_counts c = {.ok = 100 - rows[i].failed,
                                          .failed = rows[i].failed,
                                          .groups = 5,
                                          .elections = rows[i].elections,
                                          .sent_bytes = rows[i].sent_bytes,
                                          .value_bytes = 1000};
        struct verdict v;

        verdict_init(&v, "liveness");
        liveness_judge(&c, &v);
        assert_int_equal(v.valid, rows[i].valid);
        assert_int_equal(v.anomalies_count, rows[i].kind != NULL);
        if (rows[i].kind != NULL) {
            assert_string_equal(v.anomalies[0].kind, rows[i].kind);
        }
        verdict_close(&v);
    }
}

static void a_pause_makes_an_exceeded_limit_unknown(void **state)
{
    const struct liveness_counts c = {.failed = 100,
                                      .groups = 1,
                                      .elections = 9,
                                      .sent_bytes = 1,
                                      .was_paused = true};
    struct verdict v;

    (void)state;
    verdict_init(&v, "liveness");
    liveness_judge(&c, &v);
    assert_int_equal(v.valid, VERDICT_UNKNOWN);
    verdict_close(&v);
}

/* ---- recovery ---- */

enum {
    RUN_S = 100,
    PUTS_PER_S = 10,
    ZERO_S = 777, /* The monotonic clock at the run's time 0. */
};

/* In seconds of the run. */
struct span {
    int64_t begin, end;
};

struct recovery_case {
    struct span faults[2]; /* An end of -1: the healing ends it, at 40 s. */
    struct span failing;   /* The puts that begin in it fail after 5 s. */
    struct span stall;
    enum verdict_valid valid;
};

static void recovery_judge(const struct recovery_case *c, struct verdict *v)
{
    static const struct options o = {.recovery_max_ms = 10000};
    static struct bulk_put puts[RUN_S * PUTS_PER_S];
    static struct run_fault faults[KV_ARRAY_COUNT(c->faults)];
    static struct run r;
    const struct bulk_log log = {.puts = puts, .count = KV_ARRAY_COUNT(puts)};

    memset(&r, 0, sizeof r);
    r.o = &o;
    r.faults = faults;
    r.times =
        (struct run_times){.faults_ns = 40 * NS_PER_S, .quiet_ns = RUN_S * NS_PER_S};
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(faults) && c->faults[i].begin != 0; i++) {
        faults[r.faults_count++] =
            (struct run_fault){.number = i + 1,
                               .begin_ns = c->faults[i].begin * NS_PER_S,
                               .ended = c->faults[i].end != -1,
                               .end_ns = c->faults[i].end * NS_PER_S};
    }
    if (c->stall.end != 0) {
        stalls_add(&r.stalls, c->stall.begin * NS_PER_S, c->stall.end * NS_PER_S);
    }
    for (int64_t i = 0; i < RUN_S * PUTS_PER_S; i++) {
        const bool fails =
            i >= c->failing.begin * PUTS_PER_S && i < c->failing.end * PUTS_PER_S;
        const int64_t begin_ns = ZERO_S * NS_PER_S + i * NS_PER_S / PUTS_PER_S;
        const int64_t end_ns = begin_ns + (fails ? 5 * NS_PER_S : NS_PER_MS);

        puts[i] = (struct bulk_put){(uint64_t)begin_ns, (uint64_t)end_ns, !fails};
    }
    verdict_init(v, "recovered");
    liveness_judge_recovery(&r, &log, ZERO_S * NS_PER_S, v);
}

static void puts_must_succeed_from_ten_seconds_after_each_fault(void **state)
{
    static const struct recovery_case cases[] = {
        {.faults = {{10, 15}}, .failing = {10, 25}, .valid = VERDICT_VALID},
        {.faults = {{10, 15}}, .failing = {10, 26}, .valid = VERDICT_INVALID},
        /* A relapse. */
        {.faults = {{10, 15}}, .failing = {80, 81}, .valid = VERDICT_INVALID},
        /* The puts that are in flight when a fault begins may fail. */
        {.faults = {{10, 15}, {50, 55}}, .failing = {46, 65}, .valid = VERDICT_VALID},
        {.faults = {{10, 15}, {50, 55}}, .failing = {44, 65}, .valid = VERDICT_INVALID},
        /* The time counts from the later end of two faults that overlap. */
        {.faults = {{10, 30}, {12, 15}}, .failing = {10, 40}, .valid = VERDICT_VALID},
        {.faults = {{10, 30}, {12, 15}}, .failing = {10, 41}, .valid = VERDICT_INVALID},
        {.faults = {{10, -1}}, .failing = {10, 50}, .valid = VERDICT_VALID},
        {.faults = {{10, -1}}, .failing = {10, 51}, .valid = VERDICT_INVALID},
        /* Only a stall for half of the time explains failures. */
        {{{10, 20}}, .failing = {10, 99}, .stall = {20, 59}, .valid = VERDICT_INVALID},
        {{{10, 20}}, .failing = {10, 99}, .stall = {20, 60}, .valid = VERDICT_UNKNOWN},
        {{{10, 20}}, .failing = {10, 20}, .stall = {20, 99}, .valid = VERDICT_VALID},
        /* The load was too high from the start, or nothing was judged. */
        {.faults = {{10, 15}}, .failing = {2, 99}, .valid = VERDICT_UNKNOWN},
        {.faults = {{10, 95}}, .valid = VERDICT_UNKNOWN},
        {.valid = VERDICT_UNKNOWN},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        struct verdict v;

        recovery_judge(&cases[i], &v);
        if (v.valid != cases[i].valid) {
            fail_msg("case %zu is %s: %s", i, verdict_name(v.valid), v.text);
        }
        assert_int_equal(v.anomalies_count, v.valid == VERDICT_INVALID);
        verdict_close(&v);
    }
}

static void the_anomaly_names_the_fault_and_counts_the_puts(void **state)
{
    const struct recovery_case c = {.faults = {{10, 15}, {50, 60}},
                                    .failing = {50, 80}};
    struct verdict v;

    (void)state;
    recovery_judge(&c, &v);
    assert_string_equal(v.anomalies[0].kind, "no-recovery");
    assert_non_null(strstr(v.text, "100 of 300 puts"));
    assert_non_null(strstr(v.text, "#2"));
    verdict_close(&v);
}

/* ---- the final state ---- */

static void each_lasting_change_has_its_own_anomaly(void **state)
{
    static const struct liveness_rest before = {.bytes_per_s = 1000};
    static const struct {
        struct liveness_rest after;
        enum verdict_valid valid;
        const char *kind;
    } rows[] = {
        {{.bytes_per_s = 1500}, VERDICT_VALID, NULL},
        {{.bytes_per_s = 1501}, VERDICT_INVALID, "idle-traffic"},
        {{.unready = CLUSTER_BIT(3)}, VERDICT_INVALID, "not-ready"},
        {{.bytes_per_s = 1000, .tunneled = 3}, VERDICT_INVALID, "tunnel"},
        {{.bytes_per_s = 1000, .finding = "slow link"}, VERDICT_INVALID, "finding"},
        {{.bytes_per_s = 0}, VERDICT_UNKNOWN, NULL},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct verdict v;

        verdict_init(&v, "settled");
        liveness_judge_settled(&before, &rows[i].after, &v);
        assert_int_equal(v.valid, rows[i].valid);
        assert_int_equal(liveness_is_settled(&before, &rows[i].after),
                         rows[i].valid == VERDICT_VALID);
        assert_int_equal(v.anomalies_count, rows[i].kind != NULL);
        if (rows[i].kind != NULL) {
            assert_string_equal(v.anomalies[0].kind, rows[i].kind);
        }
        verdict_close(&v);
    }
}

static void a_cluster_that_never_was_at_rest_proves_nothing(void **state)
{
    const struct liveness_rest rest = {.bytes_per_s = 1000, .tunneled = 3};
    struct verdict v;

    (void)state;
    verdict_init(&v, "settled");
    liveness_judge_settled(&rest, &rest, &v);
    assert_int_equal(v.valid, VERDICT_UNKNOWN);
    verdict_close(&v);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_elections_without_transfers_and_bytes_sent),
        cmocka_unit_test(each_limit_has_its_own_anomaly),
        cmocka_unit_test(a_pause_makes_an_exceeded_limit_unknown),
        cmocka_unit_test(puts_must_succeed_from_ten_seconds_after_each_fault),
        cmocka_unit_test(the_anomaly_names_the_fault_and_counts_the_puts),
        cmocka_unit_test(each_lasting_change_has_its_own_anomaly),
        cmocka_unit_test(a_cluster_that_never_was_at_rest_proves_nothing),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
