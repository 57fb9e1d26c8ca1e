/* tests/jepsen/test_outages.c - which nodes must serve during a fault, and the
 * verdict. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/judge.h"
#include "jepsen/narrate.h"
#include "jepsen/nemesis/targets.h"
#include "jepsen/outages.h"
#include "jepsen/summary.h"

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
        o.nodes = o.concurrency = 2;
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

/* A fault lasts from 1 s until `end_ms`. Each of two keys has a writer on each of two
 * nodes, which writes every 100 ms unless it is waiting. */
struct scene {
    int64_t end_ms;
    uint32_t deadline_ms;
    /* The writes of `writers`, a mask, that begin in this time wait for their
     * deadline. */
    uint32_t writers;
    int64_t from_ms, until_ms;
    enum history_type outcome;
    uint32_t refused; /* The writers that fail at once throughout the fault. */
    int64_t pause_ms; /* kvjepsen is paused for so long, after `from_ms`. */
    const char *verdict, *narration, *summary;
};

static void row_add(struct history *h, int32_t writer, int64_t ms,
                    enum history_type type)
{
    const struct history_op op = {.time_ns = ms * MS,
                                  .process = writer,
                                  .type = type,
                                  .f = HISTORY_WRITE,
                                  .node = writer % 4 < 2 ? 1 : 2};

    assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
}

static void scene_play(struct run *r, const struct scene *s)
{
    int64_t due_ms[4] = {0};
    int32_t processes[4] = {0, 1, 2, 3};

    for (int64_t ms = 0; ms < 40000; ms += 100) {
        if (ms > s->from_ms && ms <= s->from_ms + s->pause_ms) {
            continue;
        }
        (void)stalls_tick(&r->pauses, ms * MS);
        for (int32_t i = 0; i < 4; i++) {
            const bool is_refused =
                (s->refused >> i & 1) != 0 && ms >= 1000 && ms < s->end_ms;

            if (due_ms[i] > ms) {
                continue;
            }
            if (due_ms[i] != 0) {
                row_add(&r->history, processes[i], ms, s->outcome);
                processes[i] += s->outcome == HISTORY_INFO ? 4 : 0;
                due_ms[i] = 0;
            }
            row_add(&r->history, processes[i], ms, HISTORY_INVOKE);
            if ((s->writers >> i & 1) != 0 && ms >= s->from_ms && ms < s->until_ms) {
                due_ms[i] = ms + s->deadline_ms;
            } else {
                row_add(&r->history, processes[i], ms,
                        is_refused ? HISTORY_FAIL : HISTORY_OK);
            }
        }
    }
}

static void scene_check(const struct scene *s)
{
    static struct options o;
    static struct run r;
    char text[NARRATE_LINE_BYTES], summary[2048] = "";
    FILE *out = fmemopen(summary, sizeof summary, "w");
    struct verdict *v;

    options_init(&o);
    o.name = "test";
    o.nodes = o.keys = 2;
    o.concurrency = 4;
    o.deadline_ms = s->deadline_ms;
    o.recovery_max_ms = 5000;
    o.long_partition_ms = (uint32_t)s->end_ms - 1000;
    assert_int_equal(run_open(&r, &o), 0);
    scene_play(&r, s);
    r.times.faults_ns = r.times.quiet_ns = 40000 * MS;
    r.faults[r.faults_count++] =
        (struct run_fault){.begin_ns = 1000 * MS,
                           .end_ns = s->end_ms * MS,
                           .ended = true,
                           .tolerated = s->refused != 0 ? 1 : 3};
    run_recoveries(&r);
    v = run_verdict(&r, "availability");
    v->is_measured = true;
    outages_judge(&r, v);
    narrate_writes(&r, r.faults, text);
    summary_run(out, &r);
    fclose(out);
    if (strcmp(verdict_label(v), s->verdict) != 0 ||
        strstr(text, s->narration) == NULL || strstr(summary, s->summary) == NULL) {
        fail_msg("%s\n%s", text, summary);
    }
    run_close(&r);
}

static void waiting_for_a_lost_write_is_no_outage(void **state)
{
    static const struct scene scenes[] = {
        /* The fault ends before the deadline. */
        {4000, 4000, 15, 1000, 1300, HISTORY_INFO, 0, 0, "measured", "not measured",
         "not measured during 1"},
        /* Meanwhile, a node without a quorum refuses all writes. */
        {4000, 4000, 3, 1000, 1300, HISTORY_INFO, 12, 0, "measured", "not measured",
         "not measured during 1"},
        /* The writes at the end of the fault take 300 ms. */
        {4000, 300, 15, 3700, 3800, HISTORY_OK, 0, 0, "measured", "not measured",
         "too short"},
        {16000, 4000, 15, 1000, 1300, HISTORY_INFO, 0, 0, "valid", "within 4.0 s",
         "write 0 ms"},
        {16000, 8000, 15, 1000, 1300, HISTORY_INFO, 0, 0, "unknown", "within 8.0 s",
         "lower --deadline"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(scenes); i++) {
        scene_check(&scenes[i]);
    }
}

static void a_pause_is_no_outage_and_hides_none(void **state)
{
    static const struct scene scenes[] = {
        {16000, 1000, 15, 3000, 3100, HISTORY_FAIL, 0, 6000, "valid", "continued",
         "not run for 6.1 s"},
        {16000, 1000, 15, 3000, 3100, HISTORY_FAIL, 0, 12000, "measured", "continued",
         "machine was too slow"},
        {16000, 1000, 15, 1000, 16000, HISTORY_FAIL, 0, 6000, "invalid",
         "did not resume", "for 8900 ms"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(scenes); i++) {
        scene_check(&scenes[i]);
    }
}

static void writes_that_keep_failing_are_an_outage(void **state)
{
    static const struct scene scenes[] = {
        {16000, 1000, 15, 1000, 16000, HISTORY_INFO, 0, 0, "invalid", "did not resume",
         "did not resume during 1"},
        {16000, 8000, 15, 1000, 1300, HISTORY_FAIL, 0, 0, "invalid", "after 8.0 s",
         "for 8000 ms"},
        {16000, 8000, 15, 1000, 1300, HISTORY_OK, 0, 0, "invalid", "after 8.0 s",
         "for 8000 ms"},
        /* Both nodes serve the other key. */
        {16000, 1000, 5, 1000, 9000, HISTORY_FAIL, 0, 0, "invalid", "after 8.0 s",
         "no write to key"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(scenes); i++) {
        scene_check(&scenes[i]);
    }
}

/* All writes fail for 8 s of a fault that begins at 10 s. */
static void a_slow_machine_excuses_only_what_it_can_explain(void **state)
{
    static const struct {
        int64_t stall_begin_ms, stall_end_ms;
        int64_t from_ms; /* Writes time out from then on. */
        const char *verdict;
        enum run_service service;
    } examples[] = {
        {0, 0, 10000, "invalid", RUN_SERVICE_JUDGED},
        {11000, 13000, 10000, "invalid", RUN_SERVICE_JUDGED},
        {1000, 8000, 10000, "invalid", RUN_SERVICE_JUDGED},
        {11000, 15000, 10000, "measured", RUN_SERVICE_MACHINE_TOO_SLOW},
        /* Requests time out before the fault. */
        {1000, 8000, 5000, "measured", RUN_SERVICE_MACHINE_TOO_SLOW},
        {0, 0, 5000, "invalid", RUN_SERVICE_JUDGED},
        /* Stalls do not matter without an outage. */
        {0, 40000, 18000, "valid", RUN_SERVICE_JUDGED},
    };
    static struct options o;
    static struct run r;

    (void)state;
    options_init(&o);
    o.nodes = o.keys = 2;
    o.concurrency = 4;
    o.recovery_max_ms = 5000;
    for (size_t i = 0; i < KV_ARRAY_COUNT(examples); i++) {
        const struct scene s = {.deadline_ms = 1000,
                                .writers = 15,
                                .from_ms = examples[i].from_ms,
                                .until_ms = 18000,
                                .outcome = HISTORY_FAIL};
        struct verdict *v;

        assert_int_equal(run_open(&r, &o), 0);
        scene_play(&r, &s);
        stalls_add(&r.stalls, examples[i].stall_begin_ms * MS,
                   examples[i].stall_end_ms * MS);
        r.times.clean_ns = 10000 * MS;
        r.times.faults_ns = 25000 * MS;
        r.faults[r.faults_count++] =
            (struct run_fault){.begin_ns = 10000 * MS, .tolerated = 3};
        v = run_verdict(&r, "availability");
        v->is_measured = true;
        outages_judge(&r, v);
        assert_string_equal(verdict_label(v), examples[i].verdict);
        assert_int_equal(r.faults[0].service, examples[i].service);
        run_close(&r);
    }
}

static const char *label_of(const struct run *r, const char *checker)
{
    const struct verdict *v = r->verdicts;

    while (strcmp(v->checker, checker) != 0) {
        v++;
    }
    return verdict_label(v);
}

/* One fault is not confirmed, and the cluster misses every timeout after the faults. */
static void a_slow_machine_excuses_probes_and_a_late_recovery(void **state)
{
    static struct options o;
    static struct run r;

    (void)state;
    options_init(&o);
    o.nemesis = NEMESIS_GUARANTEES;
    o.nodes = o.concurrency = 1;
    for (int is_slow = 0; is_slow <= 1; is_slow++) {
        assert_int_equal(run_open(&r, &o), 0);
        stalls_add(&r.stalls, 0, is_slow ? 9000 * MS : 0);
        r.times = (struct run_times){.faults_ns = 3000 * MS, .final_ns = 9000 * MS};
        r.nemesis = (struct nemesis_summary){.begun = 2, .effective = 1};
        r.faults[r.faults_count++] =
            (struct run_fault){.begin_ns = 1000 * MS, .begun_ns = 2000 * MS};
        r.final_failed = r.stops_late = 1;
        judge_run(&r);
        assert_string_equal(label_of(&r, "nemesis"), is_slow ? "valid" : "unknown");
        assert_string_equal(label_of(&r, "nodes"), is_slow ? "unknown" : "invalid");
        run_close(&r);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(judges_each_kind_at_each_node_that_must_serve),
        cmocka_unit_test(only_one_intermediate_node_connects_a_pair),
        cmocka_unit_test(waiting_for_a_lost_write_is_no_outage),
        cmocka_unit_test(a_pause_is_no_outage_and_hides_none),
        cmocka_unit_test(writes_that_keep_failing_are_an_outage),
        cmocka_unit_test(a_slow_machine_excuses_only_what_it_can_explain),
        cmocka_unit_test(a_slow_machine_excuses_probes_and_a_late_recovery),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/outages", tests, NULL, NULL);
}
