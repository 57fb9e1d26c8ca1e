/* tests/server/txn/test_coordinator_split.c - splitting a transaction by group, and
 * merging the results into one reply. */
#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_fixture_txn.h"

static uint64_t entries(void)
{
    return group_rev(replica(1, "A")) + group_rev(replica(2, "B")) +
           group_rev(replica(3, "C"));
}

static void results_come_in_the_order_of_the_request(void **state)
{
    (void)state;
    for (uint32_t node = 1; node <= NODES; node++) {
        assert_txn(
            node,
            "if B1 = 50 if C1 = 0 then put A2 x get B1 incr C1 7 get A2 put B2 y "
            "range B B9 incr C1 -7 get a9 del B2 get B2 else get A1",
            "then ok 50 7 x ok [2] 0 - ok -");
        assert_int_equal(last.reply.ats.count, 3);
        assert_int_equal(last.ats[0].group, group_named("B"));
        assert_int_equal(last.ats[1].group, group_named("C"));
        assert_int_equal(last.ats[2].group, group_named("A"));
        assert_int_equal(last.reply.at.group, group_named("B"));
        assert_int_equal(last.reply.rev, last.revs[4]);
        assert_int_equal(last.ats[1].rev, last.revs[2]);
        assert_int_equal(last.ats[2].rev, last.revs[0]);
        assert_int_equal(last.reply.tries, 1);
        assert_int_equal(last.reply.waited_ms, 0);
    }
}

static void a_false_compare_of_any_group_chooses_else(void **state)
{
    (void)state;
    assert_txn(2, "if A1 = 9 if B1 = 50 then del B1 else incr C1 1 get B1",
               "else 1 50");
    assert_txn(2, "if A1 = 100 if B1 = 9 then del A1 else incr C1 1", "else 2");
    assert_txn(2, "if A1 = 100 if B1 = 9 then del A1 del B1", "else");
    assert_txn(2, "if A1 = 100 if B1 = 50", "then");
    assert_txn(2, "get A1 get B1 get C1", "then 100 50 2");
}

static void slots_of_one_group_take_one_entry(void **state)
{
    uint64_t before = entries();

    (void)state;
    assert_txn(2, "incr A1 -1 incr a1 1", "then 99 1");
    assert_int_equal(entries(), before + 1);
    assert_int_equal(last.reply.ats.count, 1);
    assert_int_equal(last.reply.tries, 0);
    assert_get(3, "a1", "1");
    assert_txn(2, "incr A1 -1 incr B1 1 incr C1 1", "then 98 51 1");
    assert_int_equal(entries(), before + 1 + 5);
}

static void only_reads_take_no_entry(void **state)
{
    uint64_t before = entries();
    struct rpc_request q;

    (void)state;
    for (uint32_t node = 1; node <= NODES; node++) {
        assert_txn(node, "get A1", "then 100");
        assert_txn(node, "get A1 get a1", "then 100 -");
        assert_txn(node, "get A1 get B1 range C C9", "then 100 50 [1]");
        assert_int_equal(last.reply.ats.count, 3);
        assert_int_equal(last.reply.rev, group_rev(replica(1, "A")));
        assert_txn(node, "if C1 = 1 then get A1 else get B1", "else 50");
    }
    assert_int_equal(entries(), before);
    assert_string_equal(run(2, once("r", txn("get A1 get B1"))), "then 100 50");
    assert_true(entries() > before);
    before = entries();
    q = txn("get A1 get B1");
    OPTION(q, w, 3);
    assert_string_equal(run(2, q), "then 100 50");
    assert_true(entries() > before);
}

static void the_option_one_slot_refuses_keys_of_several_slots(void **state)
{
    static const char *const texts[] = {"put A1 x put B1 x", "put A1 x put a1 x",
                                        "get A1 else get B1"};
    struct rpc_request q = txn("get A1 put A2 x");

    (void)state;
    OPTION(q, one_slot, true);
    assert_string_equal(run(2, q), "then 100 ok");
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        q = txn(texts[i]);
        OPTION(q, one_slot, true);
        assert_has(run(2, q), "are in different slots; give all keys the same {tag}");
        assert_int_equal(last.reply.error, KV_ECROSSSLOT);
        assert_has(last.words, key("A1"));
        assert_null(strstr(last.words, "upgrade"));
    }
    q = txn("range A B");
    OPTION(q, one_slot, true);
    assert_has(run(2, q), "CROSS_SLOT");
    assert_get(1, "A1", "100");
}

static void a_compared_lock_is_of_the_first_slot(void **state)
{
    unsigned long long token = lock_take("Bl");
    char text[100];

    (void)state;
    (void)snprintf(text, sizeof text, "if A1 = 100 if Bl lock %llu then del C1", token);
    assert_has(run(1, txn(text)),
               "must be in the slot of the first compare; put the lock");
    assert_int_equal(last.reply.error, KV_EBADREQUEST);
    (void)snprintf(text, sizeof text, "if Bl lock %llu then incr C1 1", token);
    assert_txn(1, text, "then 1");
    (void)snprintf(text, sizeof text, "if Bl lock %llu then del C1", token + 1);
    assert_txn(1, text, "else");
    assert_get(1, "C1", "1");
}

static void assert_names(const char *transaction, const char *failed_key)
{
    const char *error = run(3, txn(transaction));

    assert_has(error, "the value of key ");
    assert_has(error, key(failed_key));
}

static void a_failure_in_any_group_changes_none(void **state)
{
    (void)state;
    assert_txn(1, "put A2 x put B2 x", "then ok ok");
    assert_names("del A1 del B1 incr B2 1", "B2");
    assert_names("del A1 del B1 incr A2 1", "A2");
    assert_names("del A1 incr A2 1", "A2");
    assert_int_equal(last.reply.error, KV_EBADREQUEST);
    assert_names("incr A1 1 incr C1 1 incr B1 9223372036854775807", "B1");
    assert_int_equal(last.reply.error, KV_EOVERFLOW);
    /* Only the deciding group knows the branch, and both fail in another group. */
    assert_txn(1, "put B3 x", "then ok");
    assert_names("if A1 = 100 then incr B2 1 else incr B3 1", "B2");
    assert_names("if A1 = 7 then incr B2 1 else incr B3 1", "B3");
    assert_names("if A1 = 7 then incr B2 1 else incr A2 1", "A2");
    /* An older coordinator could not decode a vote that names the operation. */
    for (uint32_t node = 1; node <= NODES; node++) {
        the_net->nodes[node].node->map.level = LEVEL_FENCED_READS - 1;
    }
    assert_has(run(3, txn("del A1 del B1 incr B2 1")),
               "BAD_REQUEST a value that the then branch increments");
    assert_txn(3, "get A1 get B1 else incr B2 1", "then 100 50");
}

static void sizes_add_up_over_the_groups(void **state)
{
    static const char *const texts[] = {"get A2 get B2 get C2",
                                        "del A1 get A2 get B2 get C2",
                                        "del A1 get B2 get B2 get C2"};

    (void)state;
    assert_txn(1, "put A2 *700000 put B2 *700000", "then ok ok");
    assert_txn(1, "put A3 x put C2 *800000 put C3 *700000", "then ok ok ok");
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        assert_has(run(2, txn(texts[i])), "TOO_LARGE the transaction reads more than");
    }
    assert_txn(2, "get A1 get B2 get C2", "then 100 *700000 *800000");
    assert_txn(2, "incr A1 1 get B2 get C2", "then 101 *700000 *800000");
}

static void accepts_a_transaction_up_to_the_size_limit(void **state)
{
    const int second = PART_TXN_BYTES_MAX - KV_VALUE_BYTES_MAX;
    char text[100];

    (void)state;
    (void)snprintf(text, sizeof text, "put A2 *%d put B2 *%d", KV_VALUE_BYTES_MAX,
                   second);
    assert_has(run(3, txn(text)), "for a transaction over several slots; split it");
    for (int i = 0; i < 2; i++) {
        (void)snprintf(text, sizeof text, "del %s9 put B2 *%d put B3 *%d del C9",
                       i == 0 ? "A" : "B", KV_VALUE_BYTES_MAX, second - 100);
        assert_has(run(3, once(text + 4, txn(text))), "then");
    }
}

static void numbered_keys_have_the_order_of_their_transactions(void **state)
{
    char first[100];

    (void)state;
    (void)snprintf(first, sizeof first, "%.99s", run(1, txn("incr A1 0 add Bq x")));
    assert_has(first, key("Bq"));
    assert_true(strcmp(run(1, txn("incr A1 0 add Bq y")), first) > 0);
    assert_txn(3, "range Bq Br", "then [2]");
}

static void a_token_covers_all_parts(void **state)
{
    uint64_t revs[NODES];

    (void)state;
    for (int i = 0; i < 3; i++) {
        struct rpc_request q = i < 2 ? once("t", txn("incr A1 1 incr B1 1 incr C1 1"))
                                     : txn("get A1 get B1 get C1");

        OPTION(q, token, kv_bytes_str(""));
        assert_string_equal(run(2, q),
                            i == 1 ? "then repeated 101 51 1" : "then 101 51 1");
        if (i == 0) {
            memcpy(revs, last.revs, sizeof revs);
        }
        assert_true(token_rev(last.reply.token, group_named("A")) >= revs[0]);
        assert_true(token_rev(last.reply.token, group_named("B")) >= revs[1]);
        assert_true(token_rev(last.reply.token, group_named("C")) >= revs[2]);
    }
}

static void a_closed_cluster_takes_those_of_its_restore(void **state)
{
    struct rpc_request q;
    struct net_client *c = stop_at(hold_ends, txn("incr A1 1 incr B1 1"));

    rpc_request_init(&q, RPC_CLUSTER_CLOSE, 0);
    q.token = 7;
    assert_string_equal(run(3, q), "ok");
    net_run_ms(*state, 500);
    net_release(*state);
    assert_ends(c, "then 101 51"); /* A decided transaction completes. */
    assert_has(run(1, within(100, txn("del A1 del B1"))), "is being restored");
    assert_has(run(2, within(100, txn("get A1 get B1"))), "is being restored");
    q = txn("incr A1 1 incr B1 1");
    OPTION(q, restore, 7);
    assert_string_equal(run(3, q), "then 102 52");
}

static void permissions_count_for_each_key_and_parts_are_for_nodes(void **state)
{
    struct net *net = *state;
    char permissions[100];

    tags_find(net);
    (void)snprintf(permissions, sizeof permissions, "rw:%s rw:%s r:%s", key("A"),
                   key("B"), key("C"));
    user_put(net, "ann", permissions);
    assert_ends(begin_on(connect_as(net, 3, "ann"), txn("incr A1 1 incr B1 2 get C1")),
                "then 1 2 -");
    assert_has(end(begin_on(connect_as(net, 3, "ann"), txn("incr A1 1 else put C1 x"))),
               "DENIED");
    assert_has(end(begin_on(connect_as(net, 3, "ann"), txn("get A1 get a1"))),
               "DENIED");
    assert_ends(begin_on(connect_as(net, 2, "ann"), txn("get A1 get B1")), "then 1 2");
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        if (rpc_method_kind(m) == RPC_KIND_PART) {
            assert_has(end(begin_on(connect_tls(net, 2, "root"), on(m, "B1", "x"))),
                       "DENIED");
        }
    }
}

REDIS_TESTS_MAIN(CROSS_TEST(results_come_in_the_order_of_the_request),
                 CROSS_TEST(a_false_compare_of_any_group_chooses_else),
                 CROSS_TEST(slots_of_one_group_take_one_entry),
                 CROSS_TEST(only_reads_take_no_entry),
                 CROSS_TEST(the_option_one_slot_refuses_keys_of_several_slots),
                 CROSS_TEST(a_compared_lock_is_of_the_first_slot),
                 CROSS_TEST(a_failure_in_any_group_changes_none),
                 CROSS_TEST(sizes_add_up_over_the_groups),
                 CROSS_TEST(accepts_a_transaction_up_to_the_size_limit),
                 CROSS_TEST(numbered_keys_have_the_order_of_their_transactions),
                 CROSS_TEST(a_token_covers_all_parts),
                 CROSS_TEST(a_closed_cluster_takes_those_of_its_restore),
                 AUTH_TEST(permissions_count_for_each_key_and_parts_are_for_nodes))
