/* tests/jepsen/test_outages.c - which nodes must serve during a fault, and the
 * verdict. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/nemesis/targets.h"
#include "jepsen/outages.h"

#define MS INT64_C(1000000)

struct example {
    const char *verdict, *workload;
    uint32_t tolerated, failing; /* Masks; reads through `failing` fail from 1 s on. */
    int64_t until_ms, fault_ms, step_ms;
    bool is_remote, has_option;
};

/* Nodes 1 and 2 get reads and writes in turn. Node 1 answers all of them. */
static void history_fill(struct history *h, const struct example *e)
{
    for (int64_t i = 0, ms = 0; ms < 30000; i++, ms += e->step_ms) {
        struct history_op op = {.time_ns = ms * MS,
                                .node = i % 2 == 0 ? 1 : 2,
                                .f = i % 4 < 2 ? HISTORY_READ : HISTORY_WRITE};
        bool fails = (e->failing & CLUSTER_BIT(op.node)) != 0 && op.f == HISTORY_READ &&
                     ms >= 1000 && ms < e->until_ms;

        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
        op.type = fails ? HISTORY_FAIL : HISTORY_OK;
        op.node = 1;
        assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
    }
}

static void judges_each_kind_at_each_node_that_must_serve(void **state)
{
    static const struct example examples[] = {
        {"valid", "register", 3, 2, 10000, 20000, 50, false, false},
        {"invalid", "register", 3, 2, 12000, 20000, 50, false, false},
        {"invalid", "register", 3, 2, 30000, 20000, 50, false, false},
        {"valid", "register", 1, 2, 30000, 20000, 50, false, false},
        {"valid", "register", 3, 2, 30000, 20000, 1000, false, false},
        {"measured", "register", 0, 3, 30000, 20000, 50, false, false},
        {"measured", "register", 3, 3, 30000, 9000, 50, false, false},
        {"measured", "once", 3, 0, 0, 20000, 50, false, false},
        {"invalid", "once", 3, 3, 30000, 20000, 50, false, false},
        {"measured", "register", 0, 3, 30000, 20000, 50, true, false},
        {"invalid", "register", 0, 3, 30000, 20000, 50, true, true},
        {"valid", "register", 0, 2, 30000, 20000, 50, true, true},
    };
    static struct options o;
    static struct run r;
    char *argv[] = {"--recovery-max", "10000"}, error[256];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        const struct example *e = &examples[i];
        struct verdict *v;

        options_init(&o);
        assert_int_equal(
            options_parse(&o, e->has_option ? 2 : 0, argv, error, sizeof error), 0);
        o.nodes = 2;
        o.workload = e->workload;
        assert_int_equal(run_open(&r, &o), 0);
        history_fill(&r.history, e);
        r.is_existing = e->is_remote;
        r.times.faults_ns = e->fault_ms * MS;
        r.faults[r.faults_count++].tolerated = e->tolerated;
        v = run_verdict(&r, "availability");
        v->is_measured = true;
        outages_judge(&r, v);
        if (strcmp(verdict_label(v), e->verdict) != 0) {
            fail_msg("example %zu is %s: %s", i, verdict_label(v), v->text);
        }
        run_close(&r);
    }
}

static void only_one_intermediate_node_connects_a_pair(void **state)
{
    static const char *const shapes[] = {"link", "bridge", "star", "ring"};
    struct fault_grudge g;
    struct prng p;

    (void)state;
    prng_init(&p, 1);
    for (size_t i = 0; i < KV_ARRAY_COUNT(shapes); i++) {
        assert_true(targets_grudge(&p, 5, shapes[i], TARGETS_BOTH, 0, &g));
        assert_int_equal(targets_connected(&g, 31, 1, true), 31);
        assert_int_equal(targets_connected(&g, 31, 1, false), 0);
    }
    assert_int_equal(targets_connected(&g, 15, 1, true), 0); /* A chain of four. */
    assert_true(targets_grudge(&p, 3, "leaders", TARGETS_BOTH, 4, &g));
    assert_int_equal(targets_connected(&g, 7, 1, false), 3);
    assert_true(targets_grudge(&p, 3, "leaders", TARGETS_IN, 4, &g));
    assert_int_equal(targets_connected(&g, 7, 1, false), 0);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(judges_each_kind_at_each_node_that_must_serve),
        cmocka_unit_test(only_one_intermediate_node_connects_a_pair),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/outages", tests, NULL, NULL);
}
