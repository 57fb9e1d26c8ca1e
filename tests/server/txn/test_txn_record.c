/* tests/server/txn/test_txn_record.c - the results of a retried transaction.
 *
 * The tests of the coordinator cover leader changes, delegation and moves of slots. */
#include "server/apply/txn_record.h"
#include "tests/lib/machine.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

/* ---- through a cluster ---- */

static void assert_repeats(struct rpc_request q, const struct txn_reply *first)
{
    const char *again = run(2, q);

    assert_true(last.reply.repeated);
    assert_string_equal(again + strlen("then repeated"), first->words + strlen("then"));
    assert_memory_equal(last.revs, first->revs,
                        first->reply.results.count * sizeof *last.revs);
}

static void every_verb_is_repeated_after_changes_and_restarts(void **state)
{
    static const char *const texts[] = {
        "incr A1 -200 get A1 get A7 put A2 x range A0 A9 del A2 del A2 add Aq x",
        "get A1 incr a1 1 incr A1 1 incr a1 1",
        "incr A1 1 put B2 x get C1 range B0 B9 del B2 add Cq x incr A1 1 get B7",
        "if A1 = 0 then put A2 x else get B1 incr C1 1",
    };
    static struct txn_reply first[KV_ARRAY_COUNT(texts)];

    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        (void)run(3, once(texts[i], txn(texts[i])));
        assert_true(last.reply.results.count > 0);
        first[i] = last;
    }
    assert_txn(1, "put A1 0 put B1 0 put C1 0", "then ok ok ok");
    for (uint32_t round = 0; round < 2; round++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
            assert_repeats(once(texts[i], txn(texts[i])), &first[i]);
        }
        for (uint32_t node = 1; node <= NODES; node++) {
            net_kill(*state, node);
            assert_int_equal(net_start(*state, node), 0);
        }
        assert_true(net_run_until(*state, net_is_ready, NULL, PATIENCE_MS));
    }
}

static void assert_lacks_values(const char *words)
{
    assert_has(words, "UNKNOWN");
    assert_has(words, "is the rev of the first attempt");
}

static void a_retry_has_all_results_up_to_the_limit_or_fails(void **state)
{
    static const char *const texts[] = {"get B2 del B2", "incr A1 1 get B2 del B2"};
    static struct txn_reply first;
    char text[32];

    (void)state;
    for (uint32_t i = 0; i < 4; i++) {
        uint32_t excess = i / 2;
        uint64_t since_ms = now_ms();

        (void)snprintf(text, sizeof text, "put B2 *%u", TXN_RECORD_BYTES_MAX + excess);
        assert_txn(1, text, "then ok");
        (void)snprintf(text, sizeof text, "%u", i);
        assert_has(run(1, once(text, txn(texts[i % 2]))), " *");
        first = last;
        if (excess == 0) {
            assert_repeats(once(text, txn(texts[i % 2])), &first);
        } else {
            assert_lacks_values(run(1, once(text, txn(texts[i % 2]))));
        }
        assert_in_range(now_ms() - since_ms, 0, 100);
    }
}

static void a_retried_getset_or_cas_has_its_value_or_fails(void **state)
{
    static const struct {
        uint32_t bytes;
        bool is_stored;
    } rows[] = {
        {0, true},
        {100, true},
        {TXN_RECORD_BYTES_MAX - 1, true},
        {TXN_RECORD_BYTES_MAX, true},
        {TXN_RECORD_BYTES_MAX + 1, false},
    };
    char idem[16], value[16];

    (void)state;
    for (uint32_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        struct rpc_request q = on(i % 2 == 0 ? RPC_KV_GETSET : RPC_KV_CAS, "B2", "new");

        (void)snprintf(idem, sizeof idem, "%u", i);
        (void)snprintf(value, sizeof value, "*%u", rows[i / 2].bytes);
        assert_string_equal(run(1, on(RPC_KV_PUT, "B2", value)), "ok");
        (void)run(1, once(idem, q));
        assert_true(last.reply.has_value && last.reply.value.len == rows[i / 2].bytes);
        assert_string_equal(run(1, on(RPC_KV_PUT, "B2", "later")), "ok");
        if (rows[i / 2].is_stored) {
            (void)run(3, once(idem, q));
            assert_true(last.reply.repeated && last.reply.has_value);
            assert_int_equal(last.reply.value.len, rows[i / 2].bytes);
        } else {
            assert_lacks_values(run(3, once(idem, q)));
        }
        assert_get(1, "B2", "later");
    }
}

static void a_retry_waits_for_a_part_that_only_reads(void **state)
{
    struct rpc_request q = once("", txn("incr A1 1 get B1"));
    struct net_client *original, *copy;

    /* With an idempotency key, the part's pending receipt would stop the copy. */
    q.options.has &= ~RPC_OPT_BIT(RPC_OPT_idem);
    OPTION(q, session, 7);
    OPTION(q, seq, 1);
    original = stop_at(hold_ends, q);
    copy = begin(3, q);
    assert_has(run(3, within(200, q)), "UNKNOWN the transaction was applied");
    assert_waits(copy, 1);
    net_release(*state);
    assert_ends(original, "then 101 50");
    assert_ends(copy, "then repeated 101 50");
}

static void results_survive_the_loss_of_a_participants_reply(void **state)
{
    struct net_client *c =
        stop_at(hold_ends, within(PATIENCE_MS, once("k", txn("incr A1 1 incr B1 1"))));

    net_release(*state);
    net_cut(*state, 1, 2, true); /* After the END. */
    net_run_ms(*state, 5);
    net_kill(*state, 2);
    assert_ends(c, "then 101 51");
}

/* ---- rows and merging ---- */

static struct machine *machine;

static int machine_setup(void **state)
{
    (void)state;
    machine = machine_new();
    (void)machine_own_all(machine, 0);
    return 0;
}

static int machine_teardown(void **state)
{
    (void)state;
    machine_free(machine);
    return 0;
}

#define MACHINE_TEST(name) \
    cmocka_unit_test_setup_teardown(name, machine_setup, machine_teardown)

/* Bodies as in server/apply/txn.h. */
#define BODY(count, ops)  kv_bytes("\0" count "\0" ops, sizeof(ops) + 2)
#define GET(key)          "\1\1\0" key
#define DEL(key)          "\3\1\0" key
#define RANGE_OF_ONE(end) "\5\3\0{a}\4\0{a}" end "\1\0\0\0"

static struct command numbered(struct kv_bytes body, uint64_t seq, uint64_t ack)
{
    return (struct command){.kind = COMMAND_TXN_WIDE,
                            .slot = txn_first_slot(body),
                            .keeps_results = true,
                            .txn = body,
                            .session = {7, seq, ack, machine->time_ms, false}};
}

static void value_put(const char *name, size_t bytes)
{
    static const uint8_t zeros[TXN_RECORD_BYTES_MAX];
    struct command c = machine_command(COMMAND_KV_PUT, name);

    c.value = kv_bytes(zeros, bytes);
    assert_int_equal(machine_run(machine, &c).code, 0);
}

/* Merges the records of `c` for the transaction `body`, as if their hashes were
 * equal. */
static const struct rpc_txn_result *merged(struct command c, struct kv_bytes body,
                                           uint64_t rev)
{
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct part p = {.rev = rev,
                     .list = RPC_TXN_THEN,
                     .label = txn_record_label(&c, room),
                     .txn = c.txn};
    struct txn_records records = {0};

    assert_int_equal(txn_record_collect(&machine->apply, &p, &machine->keep, &records),
                     0);
    p.txn = body;
    return txn_record_merge(&records, &p, &machine->keep);
}

/* Logs from below feature level 19 have such entries. */
static void an_entry_without_preserves_stores_at_most_4_kib(void **state)
{
    (void)state;
    for (uint32_t excess = 0; excess <= 1; excess++) {
        struct command c = numbered(BODY("\1", GET("a")), 1 + excess, 1);
        uint64_t rev;

        value_put("a", 4096 - TXN_RECORD_ITEM_BYTES - strlen("a") + excess);
        rev = machine_run(machine, &c).rev;
        assert_int_equal(merged(c, c.txn, rev) == NULL, excess);
    }
}

static void a_result_is_returned_only_for_its_own_operation(void **state)
{
    struct command c = numbered(BODY("\2", GET("a") RANGE_OF_ONE("z")), 1, 1);
    const struct rpc_txn_result *r;
    uint64_t rev;

    (void)state;
    value_put("{a}x", 1);
    value_put("{a}y", 1);
    rev = machine_run(machine, &c).rev;
    machine_checkpoint(machine);
    r = merged(c, c.txn, rev);
    assert_true(r != NULL && r[1].more && r[1].items_count == 1 &&
                kv_bytes_equal(r[1].next, kv_bytes("{a}x", 5)));
    assert_null(merged(c, BODY("\2", GET("b") RANGE_OF_ONE("z")), rev));
    assert_null(merged(c, BODY("\2", DEL("a") RANGE_OF_ONE("z")), rev));
    assert_null(merged(c, BODY("\2", GET("a") RANGE_OF_ONE("m")), rev));
}

static void records_of_an_earlier_use_are_ignored(void **state)
{
    struct command c = numbered(BODY("\2", GET("a") GET("b")), 1, 1);
    uint64_t rev = machine->apply.entry_rev;
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct part p = {.id.number = 2,
                     .list = RPC_TXN_THEN,
                     .label = txn_record_label(&c, room),
                     .txn = BODY("\1", GET("a"))};
    const struct rpc_txn_result missing = {0};

    (void)state;
    assert_int_equal(txn_record_put(&machine->apply, &p, &missing), 0);
    p.txn = BODY("\1", GET("b"));
    for (p.id.number = 1; p.id.number <= 2; p.id.number++) {
        assert_null(merged(c, c.txn, rev));
        assert_int_equal(txn_record_put(&machine->apply, &p, &missing), 0);
    }
    assert_non_null(merged(c, c.txn, rev));
    assert_null(merged(c, c.txn, rev + 1));
}

static void records_go_when_crowded_out_acknowledged_or_expired(void **state)
{
    struct command sweep = {
        .kind = COMMAND_RECEIPT_SWEEP, .rows_max = 9, .key = kv_bytes("", 1)};
    struct kv_bytes body = BODY("\1", GET("a"));
    struct command c;
    uint64_t revs[18];

    (void)state;
    value_put("a", 4000);
    for (uint64_t seq = 1; seq <= 17; seq++) {
        c = numbered(body, seq, 1);
        revs[seq] = machine_run(machine, &c).rev;
    }
    assert_null(merged(numbered(body, 1, 1), body, revs[1]));
    assert_non_null(merged(numbered(body, 2, 1), body, revs[2]));
    c = numbered(body, 18, 17);
    (void)machine_run(machine, &c);
    assert_null(merged(numbered(body, 16, 1), body, revs[16]));
    machine->time_ms += KV_RETENTION_MS;
    (void)machine_run(machine, &sweep);
    assert_non_null(merged(numbered(body, 17, 1), body, revs[17]));
    machine->time_ms++;
    (void)machine_run(machine, &sweep);
    assert_null(merged(numbered(body, 17, 1), body, revs[17]));
}

static uint32_t receipt_rows(void)
{
    struct kv_bytes all = {0}, next;
    uint32_t count;

    assert_int_equal(state_count(machine->st, ROW_RECEIPT, all, all, UINT32_MAX,
                                 &machine->keep, &count, &next),
                     0);
    return count;
}

static void a_full_window_keeps_all_records_until_they_are_acknowledged(void **state)
{
    static const size_t sizes[] = {TXN_RECORD_SHARED_BYTES_MAX - 50, 5000};
    struct command sweep = {
        .kind = COMMAND_RECEIPT_SWEEP, .rows_max = 9, .key = kv_bytes("", 1)};
    struct kv_bytes body = BODY("\1", GET("a"));
    uint64_t revs[RECEIPT_RESULTS_MAX], ack = 1;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++, ack += RECEIPT_RESULTS_MAX) {
        value_put("a", sizes[i]);
        for (uint64_t at = 0; at < RECEIPT_RESULTS_MAX; at++) {
            struct command c = numbered(body, ack + at, ack);

            c.preserves = true;
            revs[at] = machine_run(machine, &c).rev;
        }
        for (uint64_t at = 0; at < RECEIPT_RESULTS_MAX; at++) {
            const struct rpc_txn_result *r =
                merged(numbered(body, ack + at, ack), body, revs[at]);

            assert_true(r != NULL && r->value.len == sizes[i]);
        }
        assert_int_equal(receipt_rows(), 2 + i * RECEIPT_RESULTS_MAX);
    }
    struct command next = numbered(body, ack, ack);

    next.preserves = true;
    (void)machine_run(machine, &next);
    assert_int_equal(receipt_rows(), 3);
    machine->time_ms += KV_RETENTION_MS + 1;
    (void)machine_run(machine, &sweep);
    assert_int_equal(receipt_rows(), 0);
}

/* The `ack` of a write with ack_all says nothing about the session's other writes. */
static void ack_all_leaves_the_records_of_transactions(void **state)
{
    struct command c = numbered(BODY("\1", GET("a")), 1, 1);
    struct command getset = machine_command(COMMAND_KV_GETSET, "a");
    uint64_t rev;

    (void)state;
    value_put("a", 10);
    c.preserves = getset.preserves = true;
    rev = machine_run(machine, &c).rev;
    getset.session = (struct command_session){7, 2, 2, machine->time_ms, true};
    assert_int_equal(machine_run(machine, &getset).value.len, 10);
    assert_int_equal(machine_run(machine, &getset).value.len, 10);
    assert_non_null(merged(c, c.txn, rev));
}

static void a_request_without_memory_still_stores_its_results(void **state)
{
    struct command c = numbered(BODY("\2", GET("a") DEL("a")), 1, 1);
    struct apply_result r;

    (void)state;
    value_put("a", 4000);
    arena_close(&machine->keep);
    arena_init(&machine->keep, 512, 1024);
    assert_true(machine_run(machine, &c).results_lost);
    arena_close(&machine->keep);
    arena_init(&machine->keep, 512, 0);
    r = machine_run(machine, &c);
    assert_true(r.is_repeated && r.results_count == 2 &&
                r.results[0].value.len == 4000 && r.results[1].deleted);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CROSS_TEST(every_verb_is_repeated_after_changes_and_restarts),
        CROSS_TEST(a_retry_has_all_results_up_to_the_limit_or_fails),
        CROSS_TEST(a_retried_getset_or_cas_has_its_value_or_fails),
        CROSS_TEST(a_retry_waits_for_a_part_that_only_reads),
        CROSS_TEST(results_survive_the_loss_of_a_participants_reply),
        MACHINE_TEST(an_entry_without_preserves_stores_at_most_4_kib),
        MACHINE_TEST(a_result_is_returned_only_for_its_own_operation),
        MACHINE_TEST(records_of_an_earlier_use_are_ignored),
        MACHINE_TEST(records_go_when_crowded_out_acknowledged_or_expired),
        MACHINE_TEST(a_full_window_keeps_all_records_until_they_are_acknowledged),
        MACHINE_TEST(ack_all_leaves_the_records_of_transactions),
        MACHINE_TEST(a_request_without_memory_still_stores_its_results),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/txn_record", tests, NULL, NULL);
}
