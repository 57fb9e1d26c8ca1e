/* tests/client/test_txn.c - what kv_transact() refuses before it costs anything, and
 * what it makes of reads, slots and groups. */
#include "client/client.h"
#include "common/base/arena.h"
#include "rpc/limits.h"
#include "rpc/token.h"
#include "tests/lib/fake_server_fixture.h"

static char big[1024 * 1024 + 1];

struct row {
    struct kv_txn txn;
    int error;
    const char *why; /* The text begins so. */
};

/* The loop does not run meanwhile: nothing is sent. */
static void expect_rows(struct rig *rig, const struct row *rows, size_t count)
{
    static struct probe ended;

    for (size_t i = 0; i < count; i++) {
        int rc =
            kv_start(rig->client, kv_transact(&rows[i].txn), probe_on_done, &ended);

        if (rc != rows[i].error) {
            fail_msg("row %zu: %d", i, rc);
        }
        if (rc != 0) {
            char want[128];

            (void)snprintf(want, sizeof want, "%s: %s", kv_errname(rc), rows[i].why);
            assert_string_equal(kv_last_error(rig->client), want);
        }
    }
}

#define COMPARE(c)                           \
    {                                        \
        .compares = (c), .compares_count = 1 \
    }
#define THEN(o)                      \
    {                                \
        .then = (o), .then_count = 1 \
    }
#define ELSE(o)                                \
    {                                          \
        .otherwise = (o), .otherwise_count = 1 \
    }

static void compares_are_checked(void **state)
{
    static const char no_compare[] = "a comparison has an invalid target or operator";
    const struct kv_view k = kv_str("k");
    const struct kv_compare c[] = {
        {.what = KV_WHAT_EXISTS, .key = kv_str("")},
        {.what = KV_WHAT_EXISTS},
        {.what = KV_WHAT_EXISTS, .key = kv_mem(big, 481)},
        {.what = (enum kv_what)(KV_WHAT_NUMBER + 1), .key = k},
        {.what = KV_WHAT_REV, .test = (enum kv_test)(KV_TEST_GE + 1), .key = k},
        {.what = KV_WHAT_EXISTS, .test = KV_TEST_LT, .key = k},
        {.what = KV_WHAT_LOCK, .test = KV_TEST_LT, .key = k, .rev = 1},
        {.what = KV_WHAT_LOCK, .key = k},
        {.what = KV_WHAT_LOCK, .key = kv_mem(big, 257), .rev = 1},
        {.what = KV_WHAT_VALUE, .key = k},
        {.what = KV_WHAT_VALUE, .key = k, .value = kv_mem(big, sizeof big)},
        /* These are right. */
        {.what = KV_WHAT_EXISTS, .test = KV_TEST_NE, .key = kv_mem(big, 480)},
        {.what = KV_WHAT_REV, .test = KV_TEST_GE, .key = k},
        {.what = KV_WHAT_LEASE, .test = KV_TEST_GE, .key = k},
        {.what = KV_WHAT_LOCK, .test = KV_TEST_NE, .key = kv_mem(big, 256), .rev = 1},
        {.what = KV_WHAT_VALUE, .key = k, .value = kv_mem(big, sizeof big - 1)},
    };
    const struct row rows[] = {
        {COMPARE(&c[0]), KV_ERR_INVALID, "a key in the transaction is empty"},
        {COMPARE(&c[1]), KV_ERR_INVALID, "a key in the transaction is empty"},
        {COMPARE(&c[2]), KV_ERR_TOO_LARGE,
         "a key in the transaction is longer than 480 bytes"},
        {COMPARE(&c[3]), KV_ERR_INVALID, no_compare},
        {COMPARE(&c[4]), KV_ERR_INVALID, no_compare},
        {COMPARE(&c[5]), KV_ERR_INVALID, no_compare},
        {COMPARE(&c[6]), KV_ERR_INVALID, no_compare},
        {COMPARE(&c[7]), KV_ERR_INVALID,
         "a lock comparison needs a name of up to 256 bytes and a nonzero token"},
        {COMPARE(&c[8]), KV_ERR_INVALID,
         "a lock comparison needs a name of up to 256 bytes and a nonzero token"},
        {COMPARE(&c[9]), KV_ERR_INVALID, "a value in the transaction is nil"},
        {COMPARE(&c[10]), KV_ERR_TOO_LARGE,
         "a value in the transaction is longer than 1 MiB"},
        {COMPARE(&c[11]), 0, ""},
        {COMPARE(&c[12]), 0, ""},
        {COMPARE(&c[13]), 0, ""},
        {COMPARE(&c[14]), 0, ""},
        {COMPARE(&c[15]), 0, ""},
        {{.compares = c, .compares_count = 16},
         KV_ERR_INVALID,
         "a key in the transaction is empty"},
    };

    expect_rows(*state, rows, KV_ARRAY_COUNT(rows));
}

static void operations_are_checked(void **state)
{
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op o[] = {
        {.op = KV_OP_CAS, .key = k},
        {.op = KV_OP_GET, .key = kv_mem(big, 481)},
        {.op = KV_OP_PUT, .key = k},
        {.op = KV_OP_PUT, .key = k, .value = kv_mem(big, sizeof big)},
        {.op = KV_OP_PUT, .key = k, .value = k, .ttl_ms = KV_TTL_MS_MAX + 1},
        {.op = KV_OP_RANGE, .key = k},
        {.op = KV_OP_RANGE, .key = k, .value = k, .limit = 10001},
        /* These are right. */
        {.op = KV_OP_PUT, .key = k, .value = k, .ttl_ms = KV_TTL_MS_MAX},
        {.op = KV_OP_RANGE, .key = k, .value = k, .limit = 10000},
        {.op = KV_OP_DEL, .key = k},
    };
    static const struct {
        int error;
        const char *why;
    } wrongs[] = {
        {KV_ERR_INVALID,
         "a transaction supports only get, put, del, incr, range and add"},
        {KV_ERR_TOO_LARGE, "a key in the transaction is longer than 480 bytes"},
        {KV_ERR_INVALID, "a value in the transaction is nil"},
        {KV_ERR_TOO_LARGE, "a value in the transaction is longer than 1 MiB"},
        {KV_ERR_INVALID, "a ttl_ms in the transaction exceeds 30 days"},
        {KV_ERR_INVALID, "a value in the transaction is nil"},
        {KV_ERR_INVALID, "the limit is greater than 10000"},
        {0, ""},
        {0, ""},
        {0, ""},
    };
    _Static_assert(KV_ARRAY_COUNT(wrongs) == KV_ARRAY_COUNT(o), "one for each");

    for (size_t i = 0; i < KV_ARRAY_COUNT(o); i++) {
        const struct row rows[] = {
            {THEN(&o[i]), wrongs[i].error, wrongs[i].why},
            {ELSE(&o[i]), wrongs[i].error, wrongs[i].why},
        };

        expect_rows(*state, rows, KV_ARRAY_COUNT(rows));
    }
}

/* As many and as large as they may be, and one more. */
static void lists_have_a_greatest_size(void **state)
{
    /* Of 1.5 MiB, 16 KiB are for what is no key and no value. */
    const size_t rest = 512 * 1024 - 16 * 1024 - 2;
    struct kv_txn_op gets[KV_TXN_OPS_MAX + 1];
    struct kv_compare compares[KV_TXN_OPS_MAX + 1];
    struct kv_txn_op two[] = {
        {.op = KV_OP_PUT, .key = kv_str("k"), .value = kv_mem(big, 1024 * 1024)},
        {.op = KV_OP_PUT, .key = kv_str("k"), .value = kv_mem(big, rest)},
        {.op = KV_OP_PUT, .key = kv_str("k"), .value = kv_mem(big, rest + 1)},
    };
    const struct kv_compare value = {.key = kv_str("k"),
                                     .value = kv_mem(big, 1024 * 1024)};
    static const char many[] = "a list in the transaction has more than 128 items";
    static const char large[] = "the transaction is larger than 1.5 MiB";
    const struct row rows[] = {
        {{0}, KV_ERR_INVALID, "the transaction is empty"},
        {{.then = gets, .then_count = 128}, 0, ""},
        {{.then = gets, .then_count = 129}, KV_ERR_TOO_LARGE, many},
        {{.otherwise = gets, .otherwise_count = 128}, 0, ""},
        {{.otherwise = gets, .otherwise_count = 129}, KV_ERR_TOO_LARGE, many},
        {{.compares = compares, .compares_count = 128}, 0, ""},
        {{.compares = compares, .compares_count = 129}, KV_ERR_TOO_LARGE, many},
        {{.then = two, .then_count = 2}, 0, ""},
        {{.otherwise = two, .otherwise_count = 2}, 0, ""},
        {{.then = &two[0], .then_count = 1, .otherwise = &two[1], .otherwise_count = 1},
         0,
         ""},
        {{.then = &two[0], .then_count = 1, .otherwise = &two[2], .otherwise_count = 1},
         KV_ERR_TOO_LARGE,
         large},
        {{.compares = &value, .compares_count = 1, .then = &two[1], .then_count = 1},
         0,
         ""},
        {{.compares = &value, .compares_count = 1, .then = &two[2], .then_count = 1},
         KV_ERR_TOO_LARGE,
         large},
    };
    struct rig *rig = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(gets); i++) {
        gets[i] = (struct kv_txn_op){.op = KV_OP_GET, .key = kv_str("k")};
        compares[i] = (struct kv_compare){.what = KV_WHAT_REV, .key = kv_str("k")};
    }
    expect_rows(rig, rows, KV_ARRAY_COUNT(rows));
    assert_int_equal(kv_start(rig->client, kv_transact(NULL), probe_on_done, NULL),
                     KV_ERR_INVALID);
    assert_string_equal(kv_last_error(rig->client), "INVALID: the transaction is NULL");
}

static void one_slot_is_sent_only_on_request(void **state)
{
    const struct kv_txn_op del = {.op = KV_OP_DEL, .key = kv_str("a")};
    const struct kv_txn txn = {.then = &del, .then_count = 1};
    struct rig *rig = *state;
    struct rpc_options seen;

    (void)rig_call(rig, kv_transact_one_slot(&txn));
    assert_true(fake_server_options(rig->server, RPC_KV_TXN, &seen));
    assert_true(seen.one_slot);
    (void)rig_call(rig, kv_transact(&txn));
    assert_true(fake_server_options(rig->server, RPC_KV_TXN, &seen));
    assert_int_equal(seen.has & RPC_OPT_BIT(RPC_OPT_one_slot), 0);
}

static void one_that_only_reads_is_never_unknown(void **state)
{
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op o[] = {{.op = KV_OP_GET, .key = k},
                                  {.op = KV_OP_RANGE, .key = k, .value = k},
                                  {.op = KV_OP_DEL, .key = k}};
    const struct kv_txn txns[] = {
        {NULL, o, o, 0, 2, 2}, {NULL, o, o, 0, 3, 2}, {NULL, o, o, 0, 2, 3}};
    struct kv_request q[] = {kv_transact(&txns[0]), kv_transact(&txns[1]),
                             kv_transact(&txns[2]), kv_transact(&txns[0]),
                             kv_transact(&txns[0]), kv_transact(&txns[0])};
    struct rig *rig = *state;
    struct kv_options options = rig_options(rig);

    q[3].idem = k;
    q[4].w = 2;
    q[5].fence_lock = k;
    q[5].fence_token = 1;
    options.retries = 0;
    rig_client(rig, &options);
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_TXN,
                                                       .action = FAKE_DROP,
                                                       .times = FAKE_FOREVER});
    for (size_t i = 0; i < KV_ARRAY_COUNT(q); i++) {
        assert_int_equal(rig_call(rig, q[i]).outcome,
                         i == 0 || i == 5 ? KV_NOT_DONE : KV_UNKNOWN);
    }
}

static void say_groups(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at ats[] = {{.group = 3, .rev = 812}, {.group = 5, .rev = 440}};
    const struct rpc_txn_more more = {ats, 2, .tries = 4, .waited_ms = 17};

    rpc_reply_txn_more(b, q->msgid, ats, true, 812, NULL, 0, &more);
}

static void result_and_token_cover_all_groups(void **state)
{
    const struct kv_compare c = {.what = KV_WHAT_REV, .key = kv_str("k")};
    const struct kv_txn txn = COMPARE(&c);
    uint64_t revs[KV_GROUPS_MAX] = {0};
    struct rig *rig = *state;
    struct kv_client *client = NULL;
    const struct kv_result *r;
    struct map *map = fake_server_map(&rig->server, 1, 6, 1);
    struct kv_view token;

    fake_server_set_map(rig->server, map, (const uint32_t[8]){0});
    kv_mem_free(map);
    fake_server_script(rig->server, (struct fake_step){.method = RPC_KV_TXN,
                                                       .action = FAKE_SAYS,
                                                       .says = say_groups});
    assert_int_equal(kv_open(fake_server_endpoint(rig->server), &client), 0);
    r = kv_wait(client, kv_transact(&txn));
    assert_int_equal(r->ats_count, 2);
    assert_true(r->at.group == 3 && r->ats[1].group == 5 && r->ats[1].rev == 440);
    assert_true(r->tries == 4 && r->waited_ms == 17);
    token = kv_token(client);
    (void)token_raise(kv_bytes(token.data, token.len), revs);
    assert_true(revs[3] == 812 && revs[5] == 440);
    kv_result_free(r);
    kv_free(client);
}

static void limit_selects_the_ttl_options(void **state)
{
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op ops[] = {
        {KV_OP_INCR, k, .ttl_ms = 0},
        {KV_OP_INCR, k, .ttl_ms = 7},
        {KV_OP_INCR, k, .limit = KV_TXN_SET_TTL},
        {KV_OP_INCR, k, .limit = KV_TXN_SET_TTL, .ttl_ms = 7},
        {KV_OP_INCR, k, .limit = KV_TXN_KEEP_TTL, .ttl_ms = 7},
        {KV_OP_PUT, k, k, .limit = KV_TXN_KEEP_TTL},
    };
    const struct kv_bytes key = kv_bytes_str("k");
    const struct rpc_txn_op sent[] = {
        {RPC_TXN_INCR, key, .ttl_ms = 0},
        {RPC_TXN_INCR, key, .ttl_ms = 7},
        {RPC_TXN_INCR, key, .drops_ttl = true},
        {RPC_TXN_INCR, key, .ttl_ms = 7},
        {RPC_TXN_INCR, key, .ttl_ms = 7, .keep_ttl = true},
        {RPC_TXN_PUT, key, key, .keep_ttl = true},
    };
    const char *wrong = NULL;
    struct kv_view first;
    struct buf got, want;

    (void)state;
    buf_init(&got, 4096);
    buf_init(&want, 4096);
    assert_int_equal(kv_txn_pack(&(struct kv_txn){.then = ops, .then_count = 6},
                                 &(struct kv_extension){0}, &got, &first, &wrong),
                     0);
    rpc_txn_encode(&want, &(struct rpc_txn){.ops = {sent}, .ops_count = {6}});
    assert_true(kv_bytes_equal(buf_bytes(&got), buf_bytes(&want)));
    buf_close(&got);
    buf_close(&want);
}

#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_RIG(compares_are_checked),
        WITH_RIG(operations_are_checked),
        cmocka_unit_test(limit_selects_the_ttl_options),
        WITH_RIG(lists_have_a_greatest_size),
        WITH_RIG(one_slot_is_sent_only_on_request),
        WITH_RIG(one_that_only_reads_is_never_unknown),
        WITH_RIG(result_and_token_cover_all_groups),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/txn", tests, NULL, NULL);
}
