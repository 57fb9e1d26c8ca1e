/* tests/jepsen/test_narrate.c - the descriptions of faults, and of the writes during
 * them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/narrate.h"
#include "jepsen/nemesis/targets.h"
#include "jepsen/summary.h"

#define MS INT64_C(1000000)

static void describes_each_form_of_partition(void **state)
{
    /* Each pair of digits is a sender and a receiver. */
    static const char *const examples[][2] = {
        {"13 14 23 24 31 41 32 42 ", "partition 1 2 | 3 4"},
        {"12 21 13 31 23 32 ", "partition 1 | 2 | 3, bridged by 4"},
        {"12 13 14 ", "one-way partition: 1 cannot send to 2 3 4"},
        {"13 31 24 42 ", "partial partition, cut links 1-3 2-4"},
        {"13 31 42 ", "partial partition, cut links 1-3 4->2"},
    };
    char text[NEMESIS_TEXT_BYTES];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        struct fault_grudge g = {{0}};

        for (const char *p = examples[i][0]; *p != '\0'; p += 3) {
            g.from[p[1] - '0'] |= 1u << (p[0] - '0');
        }
        targets_describe(&g, 4, text, sizeof text);
        assert_string_equal(text, examples[i][1]);
    }
}

/* A fault lasts from 1 s to 3 s. The writes of four clients, on two keys and two nodes,
 * fail from 1.1 s until `until_ms`. Reads always succeed. */
struct example {
    int64_t until_ms[4];
    const char *during, *after;
};

static void operations_add(struct history *h, const struct example *e, int64_t ms)
{
    for (int32_t i = 0; i < 8; i++) {
        struct history_op op = {.time_ns = ms * MS,
                                .process = i % 4,
                                .node = i % 4 < 2 ? 1 : 2,
                                .f = i < 4 ? HISTORY_WRITE : HISTORY_READ};

        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
        op.type =
            i < 4 && ms >= 1100 && ms < e->until_ms[i] ? HISTORY_FAIL : HISTORY_OK;
        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
    }
}

static void tells_when_and_where_writes_resumed(void **state)
{
    static const struct example examples[] = {
        {{0, 0, 0, 0}, "writes continued\n", NULL},
        {{1600, 1800, 1600, 1800}, "resumed after 0.8 s\n", NULL},
        {{1600, 1600, 3500, 3500},
         "after 0.6 s, except on node 2\n",
         "3.6 s    after #1, writes succeed on every node"},
        {{0, 0, 0, 3000}, "continued; some failed or stalled", NULL},
        {{0, 3000, 0, 3000}, "to 1 of 2 keys stopped", "succeed"},
        {{3000, 3000, 3000, 3000}, "writes stopped and did not", "succeed"},
        {{0, 0, 20000, 20000}, "continued, except on node 2", "still not resumed"},
    };
    static struct narrator n;
    static struct options o;
    static struct run r;

    (void)state;
    options_init(&o);
    o.nodes = o.keys = 2;
    o.concurrency = 4;
    o.name = "test";
    for (const struct example *e = examples; e < examples + KV_ARRAY_COUNT(examples);
         e++) {
        char text[2048] = "";

        n = (struct narrator){.out = fmemopen(text, sizeof text, "w")};
        assert_int_equal(run_open(&r, &o), 0);
        r.faults[0] = (struct run_fault){.text = "cut\033",
                                         .begin_ns = 1000 * MS,
                                         .begun_ns = 1000 * MS,
                                         .end_ns = 3000 * MS};
        for (int64_t ms = 0; ms < 14000; ms += 100) {
            r.faults_count = ms >= 1000;
            r.faults[0].ended = ms >= 3000;
            narrate_faults(&n, &r, ms * MS);
            if (ms == 1000) {
                assert_string_equal(text, "  1.0 s  #1 cut\\x1b\n");
            }
            operations_add(&r.history, e, ms);
        }
        run_recoveries(&r);
        summary_run(n.out, &r);
        fclose(n.out);
        assert_int_equal(strstr(text, "did not resume during 1") != NULL,
                         strstr(text, "stopped") != NULL);
        run_close(&r);
        if (strstr(text, e->during) == NULL ||
            (e->after != NULL ? strstr(text, e->after) == NULL
                              : strstr(text, "after #") != NULL)) {
            fail_msg("example %td:\n%s", e - examples, text);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(describes_each_form_of_partition),
        cmocka_unit_test(tells_when_and_where_writes_resumed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/narrate", tests, NULL, NULL);
}
