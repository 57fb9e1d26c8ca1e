/* tests/jepsen/test_marks.c - the checker for the versions of consistent watches. */
#include "jepsen/checker/marks.h"
#include "tests/jepsen/edn_test.h"

enum {
    USED = 4 /* Accounts. */
};

struct bank {
    int64_t balances[USED], ids[USED];
};

/* The states after transfer 1 (0 to 1), after 2 (2 to 3), after both, and after 3. */
static const struct bank empty = {{0}, {0}};
static const struct bank first = {{-5, 5, 0, 0}, {1, 1, 0, 0}};
static const struct bank second = {{0, 0, -2, 2}, {0, 0, 2, 2}};
static const struct bank both = {{-5, 5, -2, 2}, {1, 1, 2, 2}};
static const struct bank third = {{-5, 0, 3, 2}, {1, 3, 3, 2}};

static struct history h;

static void row(int32_t process, enum history_type type, enum history_f f, uint32_t key,
                const int64_t *ints, uint32_t count)
{
    struct history_op op = {.process = process, .type = type, .f = f, .key = key};

    assert_int_equal(history_append(&h, &op, HISTORY_LIST, ints, count), 0);
}

static void transfer(int32_t id, enum history_type type)
{
    static const int64_t all[][MARKS_TRANSFER_INTS] = {
        {1, 0, 0, -5, 1, 0, 5}, {2, 2, 0, -2, 3, 0, 2}, {3, 1, 1, 0, 2, 2, 3}};

    row(id, type, HISTORY_WRITE, 0, all[id - 1], MARKS_TRANSFER_INTS);
}

/* Begins a history in which the three transfers follow each other and end alike. */
static void begin(enum history_type outcome)
{
    history_init(&h);
    for (int32_t id = 1; id <= 3; id++) {
        transfer(id, HISTORY_INVOKE);
        transfer(id, outcome);
    }
}

static void follow(uint32_t follower, int64_t flags, struct bank a, struct bank b)
{
    int64_t ints[1 + 2 * MARKS_VERSION_INTS] = {flags};

    for (size_t i = 0; i < 2; i++) {
        int64_t *version = ints + 1 + i * MARKS_VERSION_INTS;

        memcpy(version, (i == 0 ? &a : &b)->balances, sizeof a.balances);
        memcpy(version + MARKS_ACCOUNTS, (i == 0 ? &a : &b)->ids, sizeof a.ids);
    }
    row(0, HISTORY_INVOKE, HISTORY_WATCH, follower, ints, 1);
    row(0, HISTORY_OK, HISTORY_WATCH, follower, ints, KV_ARRAY_COUNT(ints));
}

static void expect(const char *kind)
{
    struct verdict v;

    marks_check(&h, &v);
    assert_string_equal(
        v.valid == VERDICT_INVALID ? v.anomalies[0].kind : verdict_name(v.valid), kind);
    verdict_close(&v);
    history_close(&h);
}

static void expect_of(const char *kind, enum history_type outcome, struct bank version)
{
    begin(outcome);
    follow(0, 0, empty, version);
    expect(kind);
}

static void accepts_states_that_existed(void **state)
{
    (void)state;
    begin(HISTORY_OK);
    follow(0, 0, first, both);
    follow(1, MARKS_NOW, third, third);
    follow(0, MARKS_FINAL, third, third);
    expect("valid");
    expect_of("valid", HISTORY_INFO, second);
    expect_of("unknown", HISTORY_OK, empty);
}

static void rejects_a_version_that_never_existed(void **state)
{
    (void)state;
    expect_of("wrong-total", HISTORY_OK, (struct bank){{-5}, {1}});
    expect_of("wrong-balance", HISTORY_OK, (struct bank){{-4, 4}, {1, 1}});
    expect_of("phantom-transfer", HISTORY_FAIL, first);
    expect_of("phantom-transfer", HISTORY_OK, (struct bank){{0}, {9}});
    expect_of("phantom-transfer", HISTORY_OK, (struct bank){{0}, {2}});
    expect_of("missing-transfer", HISTORY_INFO, (struct bank){{0}, {0, 3}});
    expect_of("missing-transfer", HISTORY_OK, second); /* Transfer 1 came before. */
}

static void rejects_versions_out_of_order(void **state)
{
    (void)state;
    begin(HISTORY_OK);
    follow(0, 0, both, both);
    follow(0, 0, first, third);
    expect("went-back");
    begin(HISTORY_INFO);
    follow(0, 0, empty, first);
    follow(1, 0, empty, second);
    expect("long-fork");
}

static void rejects_a_stale_first_or_last_version(void **state)
{
    (void)state;
    begin(HISTORY_OK);
    follow(0, MARKS_NOW, both, third);
    expect("stale-version");
    begin(HISTORY_OK);
    follow(0, MARKS_FINAL, third, both);
    expect("final-differs");
}

static void rejects_malformed_rows(void **state)
{
    (void)state;
    history_init(&h);
    transfer(2, HISTORY_INVOKE);
    expect("malformed");
    begin(HISTORY_OK);
    follow(MARKS_FOLLOWERS_MAX, 0, empty, empty);
    expect("malformed");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_states_that_existed),
        cmocka_unit_test(rejects_a_version_that_never_existed),
        cmocka_unit_test(rejects_versions_out_of_order),
        cmocka_unit_test(rejects_a_stale_first_or_last_version),
        cmocka_unit_test(rejects_malformed_rows),
    };

    return cmocka_run_group_tests_name("jepsen/marks", tests, NULL, NULL);
}
