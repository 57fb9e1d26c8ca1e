/* tests/jepsen/test_liveness.c - the limits of a run over slow links. */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <stdint.h>
#include <cmocka.h>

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

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(counts_elections_without_transfers_and_bytes_sent),
        cmocka_unit_test(each_limit_has_its_own_anomaly),
        cmocka_unit_test(a_pause_makes_an_exceeded_limit_unknown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
