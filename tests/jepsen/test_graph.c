/* tests/jepsen/test_graph.c - each anomaly of a history of steps, and its words.
 * Tier: test, asan-long, no-tsan */
#include <string.h>

#include "jepsen/checker/graph.h"
#include "jepsen/text.h"
#include "tests/jepsen/edn_test.h"
#include "tests/lib/history_gen.h"

/* Process P talks to node P. */
#define STEPS(p, type, f, steps) \
    ROW(p, type, ":node " #p " :f :" #f " :steps [" steps "]")
#define BEGIN(p, steps)     STEPS(p, invoke, txn, steps)
#define END(p, steps)       STEPS(p, ok, txn, steps)
#define AS(f, p, steps)     STEPS(p, invoke, f, steps) STEPS(p, ok, f, steps)
#define DO(p, steps)        AS(txn, p, steps)
#define UNKNOWN(p, steps)   BEGIN(p, steps) STEPS(p, info, txn, "")
#define DURING(steps, rows) BEGIN(9, steps) rows END(9, steps)
#define AT_MS(ms)           "{:process :nemesis :f :wait :time " #ms "000000}\n"
#define WATCH(flags, events) \
    STEPS(8, invoke, watch, "[:scope 0 4 " #flags "]") STEPS(8, ok, watch, events)
/* A watch that begins before all writes, and its next operation. */
#define STARTED       WATCH(0, "")
#define HEARD(events) WATCH(4, events)

/* Keys 0 and 1 get the values 1 and 2. */
#define BOTH "[:w 0 1 5] [:w 1 2 9]"

struct example {
    const char *kind;  /* Of the first anomaly, or "valid" or "unknown". */
    const char *words; /* A part of its name, text and edges. */
    const char *rows;
};

static void examples_check(const struct example *examples, size_t count)
{
    for (const struct example *e = examples; e < examples + count; e++) {
        char said[4096] = "";
        struct read_error error;
        struct history h;
        struct verdict v;

        if (read_history(kv_bytes_str(e->rows), HISTORY_MIXED, &h, &error) != 0) {
            fail_msg("example %td, line %u: %s", e - examples, (unsigned)error.line,
                     error.text);
        }
        graph_check(&h, &v);
        if (v.valid == VERDICT_INVALID) {
            text_add(said, sizeof said, "%s: %s\n%s", v.anomalies->name,
                     v.anomalies->text, v.anomalies->edges);
        }
        if (strcmp(v.valid == VERDICT_INVALID ? v.anomalies->kind
                                              : verdict_name(v.valid),
                   e->kind) != 0 ||
            strstr(said, e->words) == NULL) {
            fail_msg("example %td: want %s and \"%s\", got %s (%s): %s", e - examples,
                     e->kind, e->words, verdict_name(v.valid),
                     v.anomalies != NULL ? v.anomalies->kind : v.text, said);
        }
        verdict_close(&v);
        history_close(&h);
    }
}

#define EXAMPLES(name, ...)                                     \
    static void name(void **state)                              \
    {                                                           \
        static const struct example examples[] = {__VA_ARGS__}; \
                                                                \
        (void)state;                                            \
        examples_check(examples, KV_ARRAY_COUNT(examples));     \
    }

/* clang-format off */
EXAMPLES(judges_reads_of_one_key,
    {"unknown", "", ""},
    {"unknown", "", DO(1, "[:w 0 1 5]") DO(1, "[:w 0 1 6]")},
    {"valid", "", DURING("[:w 0 1 5]", DO(1, "[:r 0 nil]") DO(2, "[:r 0 1 5]"))},
    {"stale-read", "Stale read of key 0: node 2 acknowledged a write of 2 at",
     DO(1, "[:w 0 1 5]") DO(2, "[:w 0 2 6]") DO(3, "[:r 0 1 5]")},
    {"stale-read", "a quorum read that began 0.00 ms later through node 2 found no",
     DURING("[:w 0 1 5]", DO(1, "[:r 0 1 5]") AS(quorum-read, 2, "[:r 0 nil]"))},
    {"stale-read", "acknowledged a delete",
     DO(1, "[:w 0 1 5]") DO(1, "[:w 0 nil 6]") DO(2, "[:if 0 1] [:w 1 2 7]")},
    {"valid", "", DO(1, "[:w 0 1 5]") UNKNOWN(2, "[:w 0 nil]") DO(3, "[:r 0 nil]")},
    {"valid", "",
     DO(1, "[:w 0 1 5]") UNKNOWN(2, "[:w 0 2] [:ttl 0 1]") DO(3, "[:r 0 nil]")},
    {"garbage-read", "the value 7, which no client wrote", DO(1, "[:r 0 7 5]")},
    {"G1a", "Failed write applied to key 0",
     BEGIN(1, "[:w 0 1]") STEPS(1, fail, txn, "") DO(2, "[:r 0 1 5]")},
    {"applied-twice", "at revision 5, and a transaction through node 2 at revision 6",
     DO(1, "[:w 0 1 5]") DO(2, "[:r 0 1 6]")},
    {"duplicate-revision", "", DO(1, "[:w 0 1 5]") DO(2, "[:w 0 2 5]")},
    {"internal", "", DO(1, "[:w 0 1 5] [:r 0 nil]")},
    {"future-read", "", DO(1, "[:r 0 1 5] [:w 0 1 5]")},
    {"G0-realtime", "Writes out of order", DO(1, "[:w 0 1 6]") DO(2, "[:w 0 2 5]")})

EXAMPLES(judges_transactions_and_ranges,
    {"valid", "", DURING(BOTH, DO(1, "[:r 0 1 5] [:r 1 2 9]"))},
    {"G-single",
     "T1, a transaction through node 9, precedes T2, because T1 wrote 1 to key 0, and "
     "T2 read 1 from key 0.\nT2, a range through node 1, precedes T1, because T2 found "
     "key 1 absent before T1 wrote 2 to key 1.\n",
     DURING(BOTH, AS(range, 1, "[:r 0 1 5] [:r 1 nil]"))},
    {"G-single", "Torn transaction", DURING(BOTH, DO(1, "[:r 0 nil] [:r 1 2 9]"))},
    /* One key's quorum read may lag behind another key's read. */
    {"valid", "",
     DURING(BOTH, DO(1, "[:r 0 1 5]") AS(quorum-read, 2, "[:r 1 nil]"))},
    {"G-single-realtime", "T2 completed before T3 began",
     DURING(BOTH, AS(quorum-read, 1, "[:r 0 1 5]") DO(2, "[:r 1 nil]"))},
    {"G2-item", "Write skew",
     DURING("[:r 0 nil] [:r 1 nil] [:w 2 1 5]", DO(1, "[:r 2 nil] [:w 1 2 6]"))},
    {"G-single", "Lost update",
     DURING("[:if 0 nil] [:w 0 1 5]", DO(1, "[:if 0 nil] [:w 0 2 6]"))},
    {"G0", "", DURING(BOTH, DO(1, "[:w 0 3 6] [:w 1 4 8]"))})

EXAMPLES(a_transaction_without_a_reply_is_whole_once_it_is_seen,
    {"valid", "", UNKNOWN(1, "[:w 0 1] [:w 1 2]") DO(2, "[:r 0 nil] [:r 1 nil]")},
    {"G-single", "T1 wrote 2 to key 1, a write that no read or watch has shown",
     UNKNOWN(1, "[:w 0 1] [:w 1 2]") DO(2, "[:r 0 1 5] [:r 1 nil]")},
    {"stale-read", "",
     DO(2, "[:w 1 3 4]") UNKNOWN(1, "[:if 1 nil] [:w 0 1]") DO(2, "[:r 0 1 5]")},
    {"G-single", "T2 read 3 from key 1 before T1 deleted key 1",
     DO(2, "[:w 1 3 4]") UNKNOWN(1, "[:w 0 1] [:w 1 nil]")
     DO(2, "[:r 0 1 5] [:r 1 3 4]")},
    {"valid", "",
     DO(2, "[:w 1 3 4]") UNKNOWN(1, "[:w 0 1] [:w 1 nil]")
     DO(2, "[:r 0 1 5] [:r 1 nil]")},
    /* A count may have seen its second write, which may also be gone again. */
    {"valid", "",
     UNKNOWN(1, "[:w 0 1] [:w 1 2]") AS(count, 2, "[:count 0 2 2]")
     DO(2, "[:w 1 3 9] [:r 0 1 5]")},
    {"valid", "",
     UNKNOWN(1, "[:w 0 1] [:w 1 2] [:ttl 1 20]") AT_MS(500)
     DO(2, "[:r 0 1 5] [:r 1 nil]")},
    {"valid", "",
     UNKNOWN(1, "[:w 0 1] [:w 1 2]") UNKNOWN(3, "[:w 1 nil]")
     DO(2, "[:r 0 1 5] [:r 1 nil]")},
    /* Its second write may have been overwritten, unless a watch shows otherwise. */
    {"valid", "",
     UNKNOWN(1, "[:w 0 1] [:w 1 2]") DO(2, "[:r 0 1 5]") DO(2, "[:w 1 3 9]")},
    {"G1c-process", "Torn transaction",
     STARTED UNKNOWN(1, "[:w 0 1] [:w 1 2]") DO(2, "[:r 0 1 5]") DO(2, "[:w 1 3 9]")
     HEARD("[:event 1 3 9]")},
    {"stale-read", "Torn transaction at key 1",
     STARTED DO(1, BOTH) DO(2, "[:r 1 nil]") HEARD("[:event 0 1 5]")})

#define COUNT(n) AS(count, 3, "[:count 0 " #n " 4]")
#define RENAME   "[:w 0 nil 6] [:w 1 2 9]"
EXAMPLES(judges_counts,
    {"valid", "", DO(1, BOTH) COUNT(2)},
    {"wrong-count", "found 1 of 4 keys, although at least 2", DO(1, BOTH) COUNT(1)},
    {"wrong-count", "", DO(1, BOTH) COUNT(3)},
    {"valid", "", DO(1, BOTH) UNKNOWN(2, "[:w 3 7]") COUNT(3)},
    {"valid", "", DO(1, "[:w 0 1 5]") DURING(RENAME, COUNT(1))},
    {"G-single", "counted key 0 as present",
     DO(1, "[:w 0 1 5]") DURING(RENAME, COUNT(2))},
    {"G-single", "counted key 1 as absent",
     DO(1, "[:w 0 1 5]") DURING(RENAME, COUNT(0))})

#define GRANT(token) AS(acquire, 1, "[:grant 7 " #token "]")
EXAMPLES(judges_fences,
    {"valid", "", DO(1, "[:fence 7 10] [:w 0 1 5]") DO(2, "[:fence 7 11] [:r 0 1 5]")},
    {"ignored-fence", "node 2 succeeded with the token 10 of lock 7, although",
     DO(1, "[:fence 7 11] [:r 0 nil]") DO(2, "[:fence 7 10] [:r 0 nil]")},
    {"ignored-fence", "",
     DURING("[:fence 7 10] [:w 0 1 5]", DO(1, "[:fence 7 11] [:r 0 nil]"))},
    {"valid", "",
     DURING("[:fence 7 10] [:w 0 1 5]", DO(1, "[:fence 7 11] [:w 0 2 6]"))},
    {"valid", "", DO(1, "[:fence 7 11] [:w 0 1 5]") DO(2, "[:fence 7 10] [:w 2 2 5]")},
    {"valid", "", DO(1, "[:fence 7 11] [:w 0 1 5]") DO(2, "[:fence 8 10] [:w 0 2 6]")},
    {"valid", "", GRANT(10) GRANT(11)},
    {"token-order", "", GRANT(11) GRANT(10)},
    {"token-order", "", GRANT(10) GRANT(10)})

#define BRIEF DO(1, "[:w 0 1 5] [:ttl 0 100]")
EXAMPLES(judges_ttls,
    {"valid", "", BRIEF AT_MS(100) DO(2, "[:r 0 nil]")},
    {"stale-read", "", BRIEF AT_MS(80) DO(2, "[:r 0 nil]")},
    {"valid", "", STARTED BRIEF HEARD("[:event 0 1 5] [:expire 0 100 6]")},
    {"early-expiry", "expired 50 ms after its write began, although its TTL was 100",
     STARTED BRIEF HEARD("[:event 0 1 5] [:expire 0 50 6]")},
    {"early-expiry", "which had no TTL",
     STARTED DO(1, "[:w 0 1 5]") HEARD("[:event 0 1 5] [:expire 0 500 6]")},
    {"stale-read", "Early expiry of key 0",
     STARTED BRIEF AT_MS(10) DO(2, "[:r 0 nil]")
     HEARD("[:event 0 1 5] [:expire 0 0 6]")})

#define PUT(key, value, rev) \
    STEPS(1, invoke, write, "[:w " #key " " #value "]") \
    ROW(1, ok, ":f :write :group 1 :at-rev 1 " \
               ":steps [[:w " #key " " #value " " #rev "]]")
#define THREE PUT(0, 1, 5) PUT(0, nil, 6) PUT(0, 3, 7)
#define ALL   "[:event 0 1 5] [:event 0 nil 6] [:event 0 3 7]"
EXAMPLES(judges_watches,
    {"valid", "", STARTED THREE HEARD("[:event 0 1 5]") HEARD("[:event 0 nil 6]")},
    {"unknown", "", STARTED THREE HEARD("")},
    {"unknown", "", THREE WATCH(0, ALL)},
    {"missed", "passed revision 6 without reporting the deletion",
     STARTED THREE HEARD("[:event 0 1 5]") HEARD("[:event 0 3 7]")},
    {"missed", "", PUT(0, 9, 4) STARTED THREE HEARD("[:event 0 nil 6]")},
    {"valid", "", PUT(0, 9, 4) STARTED THREE HEARD(ALL " [:current 0 nil]")},
    {"missed", "the value 3", STARTED THREE HEARD("[:event 0 1 5] [:current 0 nil]")},
    {"valid", "",
     STARTED THREE HEARD("[:event 0 1 5]") WATCH(0, "") HEARD("[:current 0 nil]")},
    {"repeated", "", STARTED THREE HEARD(ALL) HEARD("[:event 0 3 7]")},
    {"out-of-order", "",
     STARTED PUT(0, 1, 5) PUT(2, 2, 6) HEARD("[:event 2 2 6] [:event 0 1 5]")},
    {"valid", "", WATCH(1, "") THREE WATCH(5, "[:event 0 1 5] [:event 0 3 7]")},
    {"not-watched", "", WATCH(1, "") THREE WATCH(5, ALL)},
    {"not-watched", "", STARTED PUT(4, 1, 5) HEARD("[:event 4 1 5]")},
    {"valid", "", STARTED THREE HEARD(ALL " [:prev 0 nil]")},
    {"wrong-prev", "", STARTED THREE HEARD(ALL " [:prev 0 1]")},
    {"applied-twice", "", STARTED THREE HEARD("[:event 0 1 4]")},
    {"phantom-delete", "", STARTED THREE HEARD(ALL " [:event 0 nil 8]")},
    {"valid", "",
     STARTED THREE UNKNOWN(2, "[:w 0 nil]") HEARD(ALL " [:event 0 nil 8]")},
    /* A write without a reply is owed to every watcher once it was seen. */
    {"missed", "",
     STARTED UNKNOWN(2, "[:w 0 9]") DO(3, "[:r 0 9 4]") THREE HEARD(ALL)})

#define ELLE(p, type, value) ROW(p, type, ":f :txn :value [" value "]")
#define RAN(p, value)        ELLE(p, invoke, value) ELLE(p, ok, value)
#define BESIDE(value, rows)  ELLE(9, invoke, value) rows ELLE(9, ok, value)
EXAMPLES(infers_the_order_of_elles_registers,
    {"valid", "", RAN(1, "[:w 0 1]") RAN(2, "[:w 0 2]") RAN(3, "[:r 0 2]")},
    {"G-single-realtime", "Stale read",
     RAN(1, "[:w 0 1]") RAN(2, "[:w 0 2]") RAN(3, "[:r 0 1]")},
    {"G-single-realtime", "", RAN(1, "[:w 0 1]") RAN(2, "[:r 0 nil]")},
    {"valid", "", BESIDE("[:w 0 1]", RAN(1, "[:w 0 2]")) RAN(2, "[:r 0 2]")},
    {"G0", "",
     BESIDE("[:w 0 1]", RAN(1, "[:w 0 2]")) RAN(2, "[:r 0 2]") RAN(3, "[:r 0 1]")},
    {"G2-item", "Lost update",
     RAN(1, "[:w 0 1]") BESIDE("[:r 0 1] [:w 0 2]", RAN(1, "[:r 0 1] [:w 0 3]"))},
    {"G2-item", "Write skew",
     BESIDE("[:r 0 nil] [:w 1 1]", RAN(1, "[:r 1 nil] [:w 0 1]"))},
    {"G0", "",
     BESIDE("[:r 0 1] [:r 1 2]",
            ELLE(1, invoke, "[:w 0 1] [:w 1 1]") RAN(2, "[:w 0 2] [:w 1 2]"))},
    {"G1b", "", BESIDE("[:w 0 1] [:w 0 2]", RAN(1, "[:r 0 1]"))},
    {"unknown", "", RAN(1, "[:w 0 nil]")},
    /* Without invocations, only the data orders them. */
    {"valid", "",
     ELLE(1, ok, "[:r 0 1]") ELLE(2, ok, "[:w 0 1]") ELLE(3, ok, "[:r 0]")},
    {"G-single", "Torn transaction",
     "{:type :ok :value [[:w 0 1] [:w 1 1]]} {:type :ok :value [[:r 0 1] [:r 1 nil]]}"})
/* clang-format on */

static void a_long_cycle_says_that_it_is_shortened(void **state)
{
    char rows[4096] = "";

    (void)state;
    for (int i = 0; i < 40; i++) {
        text_add(rows, sizeof rows, "{:type :ok :value [[:r %d nil] [:w %d 1]]}", i,
                 (i + 1) % 40);
    }
    examples_check(&(struct example){"G2-item", "each of 40 operations", rows}, 1);
    examples_check(&(struct example){"G2-item", "only 16 steps of this cycle", rows},
                   1);
    examples_check(&(struct example){"G2-item", "precedes T17, because", rows}, 1);
}

/* Removes what another tool's history lacks: all but the transactions' reads and puts,
 * and revisions. */
static void elle_copy(const struct history *h, struct history *out)
{
    history_init(out);
    for (const struct history_op *op = h->ops; op != h->ops + h->count; op++) {
        const struct history_steps steps = history_steps(h, op);
        struct history_step kept[64];
        struct history_op copy = *op;
        uint32_t count = 0;

        for (const struct history_step *s = steps.begin; s != steps.end; s++) {
            if (s->kind <= STEP_WRITE && s->value != HISTORY_NIL_INT) {
                kept[count++] = (struct history_step){s->kind, s->key, s->value, 0};
            }
        }
        copy.f = HISTORY_TXN;
        assert_int_equal(history_append(out, &copy, HISTORY_STEPS, &kept->kind,
                                        count * HISTORY_STEP_INTS),
                         0);
    }
}

static void accepts_a_correct_store_and_finds_each_bug(void **state)
{
    uint32_t struck[GEN_BUGS] = {0}, found[GEN_BUGS] = {0};

    (void)state;
    for (uint64_t seed = 1; seed <= 240; seed++) {
        const struct gen_options o = {
            .seed = seed,
            .ops = 1000,
            .clients = 20,
            .keys = 1 + (uint32_t)(seed % 2),
            .key_ops = 300,
            .unknown = seed % 5 < 2 ? 200 : 20,
            .bug = seed % 3 != 0 ? GEN_NONE : 1 + seed / 3 % (GEN_BUGS - 1),
            .bug_rate = 200,
            .lacks_watchers = seed % 3 == 1};
        struct history h, elle;
        struct verdict v;

        history_init(&h);
        struck[o.bug] += gen_mixed(&h, &o) > 0;
        graph_check(&h, &v);
        found[o.bug] += v.valid == VERDICT_INVALID;
        if (o.bug == GEN_NONE && v.valid == VERDICT_VALID) {
            verdict_close(&v);
            elle_copy(&h, &elle);
            graph_check(&elle, &v);
            history_close(&elle);
        }
        if (o.bug == GEN_NONE && v.valid != VERDICT_VALID) {
            fail_msg("seed %d: %s\n%s", (int)seed, v.text,
                     v.anomalies != NULL ? v.anomalies->edges : "");
        }
        verdict_close(&v);
        history_close(&h);
    }
    for (int bug = GEN_NONE + 1; bug < GEN_BUGS; bug++) {
        print_message("bug %d: found in %u of %u histories\n", bug, found[bug],
                      struck[bug]);
        assert_true(struck[bug] >= 10 && found[bug] * 10 >= struck[bug] * 9);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(judges_reads_of_one_key),
        cmocka_unit_test(judges_transactions_and_ranges),
        cmocka_unit_test(a_transaction_without_a_reply_is_whole_once_it_is_seen),
        cmocka_unit_test(judges_counts),
        cmocka_unit_test(judges_fences),
        cmocka_unit_test(judges_ttls),
        cmocka_unit_test(judges_watches),
        cmocka_unit_test(infers_the_order_of_elles_registers),
        cmocka_unit_test(a_long_cycle_says_that_it_is_shortened),
        cmocka_unit_test(accepts_a_correct_store_and_finds_each_bug),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/graph", tests, NULL, NULL);
}
