/* tests/jepsen/test_scan.c - the checker and the workload for scans of a fixed key set.
 */
#include "jepsen/checker/scan.h"
#include "jepsen/workload/workload.h"
#include "tests/jepsen/edn_test.h"

static void read_add(struct history *h, uint32_t kind, const int64_t *ints,
                     uint32_t count)
{
    struct history_op op = {.f = HISTORY_READ, .key = kind};

    assert_int_equal(history_append(h, &op, HISTORY_NIL, NULL, 0), 0);
    op.type = HISTORY_OK;
    assert_int_equal(history_append(h, &op, HISTORY_LIST, ints, count), 0);
}

/* Checks a count and a range of `length` keys, in which `key` is at position `at`. */
static void expect(const char *kind, uint32_t length, uint32_t at, int64_t key,
                   int64_t count)
{
    int64_t keys[SCAN_KEYS + 1];
    struct history h;
    struct verdict v;

    for (uint32_t i = 0; i < length; i++) {
        keys[i] = i == at ? key : i;
    }
    history_init(&h);
    read_add(&h, SCAN_RANGE, keys, length);
    read_add(&h, SCAN_COUNT, &count, 1);
    scan_check(&h, &v);
    assert_string_equal(
        v.valid == VERDICT_INVALID ? v.anomalies[0].kind : verdict_name(v.valid), kind);
    verdict_close(&v);
    history_close(&h);
}

static void accepts_each_key_once(void **state)
{
    (void)state;
    expect("valid", SCAN_KEYS, 0, 0, SCAN_KEYS);
}

static void rejects_a_missing_key(void **state)
{
    (void)state;
    expect("missing-key", SCAN_KEYS - 1, 0, 0, SCAN_KEYS);
    expect("missing-key", SCAN_KEYS - 1, SCAN_KEYS - 2, SCAN_KEYS - 1, SCAN_KEYS);
    expect("missing-key", 0, 0, 0, SCAN_KEYS);
    expect("wrong-count", SCAN_KEYS, 0, 0, SCAN_KEYS - 1);
}

static void rejects_a_doubled_key(void **state)
{
    (void)state;
    expect("doubled-key", SCAN_KEYS + 1, SCAN_KEYS, SCAN_KEYS - 1, SCAN_KEYS);
    expect("doubled-key", SCAN_KEYS, 7, 6, SCAN_KEYS);
    expect("wrong-count", SCAN_KEYS, 0, 0, SCAN_KEYS + 1);
}

static void rejects_unknown_and_unordered_keys(void **state)
{
    (void)state;
    expect("unknown-key", SCAN_KEYS + 1, 0, 0, SCAN_KEYS);
    expect("out-of-order", SCAN_KEYS, 3, 9, SCAN_KEYS);
}

static void rejects_a_count_that_the_relay_never_had(void **state)
{
    (void)state;
    for (int64_t count = 0; count <= 3; count++) {
        struct history h;
        struct verdict v;

        history_init(&h);
        read_add(&h, SCAN_RELAY, &count, 1);
        scan_check(&h, &v);
        assert_int_equal(v.valid == VERDICT_INVALID, count == 0 || count == 3);
        verdict_close(&v);
        history_close(&h);
    }
}

static void a_history_without_a_count_is_unknown(void **state)
{
    (void)state;
    assert_string_equal(edn_verdict(scan_check, HISTORY_SET, ""), "unknown");
}

static void reads_start_after_every_key_was_written(void **state)
{
    static struct workload_state s;
    const struct workload_setup setup = {
        .keys = 1, .workers = 2, .nodes = 1, .ops_per_key = 1};
    struct prng prng;

    (void)state;
    prng_init(&prng, 1);
    workload_state_init(&s, &setup, &prng);
    for (uint32_t i = 0; i <= SCAN_KEYS; i++) {
        struct work w = {.worker = 1, .prng = &prng};

        workload_scan.next(&s, &w);
        assert_int_equal(w.f, i < SCAN_KEYS ? HISTORY_ADD : HISTORY_READ);
        assert_int_equal(workload_scan.result(&s, &w, &(struct kv_result){0}), WORK_OK);
        workload_work_close(&w);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_each_key_once),
        cmocka_unit_test(rejects_a_missing_key),
        cmocka_unit_test(rejects_a_doubled_key),
        cmocka_unit_test(rejects_unknown_and_unordered_keys),
        cmocka_unit_test(rejects_a_count_that_the_relay_never_had),
        cmocka_unit_test(a_history_without_a_count_is_unknown),
        cmocka_unit_test(reads_start_after_every_key_was_written),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/scan", tests, NULL, NULL);
}
