/* tests/server/txn/test_coordinator_reshard.c - transactions while slots move.
 *
 * Each test removes the group of the keys A... and a..., which node 1 leads. The keys
 * A... move to the group of C..., and the keys a... to the group of B.... */
#include "rpc/ring.h"
#include "server/txn/coordinator.h"
#include "server/request/router.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"
#include "tests/lib/node_reshard_fixture.h"

static group_id leaving;
static char staying[20]; /* The ids of the other groups. */

/* ---- setup ---- */

static void tag_pick(uint32_t tag, const char *name, const uint16_t *target,
                     group_id to)
{
    for (uint32_t i = 0;
         group_named(name) != leaving || target[slot_of(kv_bytes_str(key(name)))] != to;
         i++) {
        assert_true(i < 1000);
        (void)snprintf(tags[tag], sizeof tags[tag], "%c%u", name[0], i);
    }
}

static int moving_setup(void **state)
{
    static uint16_t target[KV_SLOTS];
    uint16_t ids[GROUPS - 1];
    struct arena scratch;

    (void)setup(state);
    tags_find(*state);
    leaving = group_named("A");
    for (uint32_t i = 0; i < GROUPS - 1; i++) {
        ids[i] = (uint16_t)(i + 1 + (i + 1 >= leaving));
    }
    (void)snprintf(staying, sizeof staying, "%u,%u,%u", ids[0], ids[1], ids[2]);
    arena_init(&scratch, 4096, 0);
    assert_int_equal(
        ring_build(ids, GROUPS - 1, reshard_map(the_net)->vnodes, &scratch, target), 0);
    arena_close(&scratch);
    tag_pick(0, "A", target, group_named("C"));
    tag_pick(3, "a", target, group_named("B"));
    return 0;
}

#define MOVING_TEST(name) \
    cmocka_unit_test_setup_teardown(name, moving_setup, cross_teardown)

static bool have_keys_moved(struct net *net, void *ctx)
{
    (void)ctx;
    return group_named("A") != leaving && group_named("a") != leaving &&
           reshard_map(net)->move.id == 0;
}

static bool is_retired(struct net *net, void *ctx)
{
    (void)ctx;
    return map_group_is_retired(reshard_map(net), leaving);
}

static void keys_move(void)
{
    reshard_start(the_net, staying);
    assert_true(net_run_until(the_net, have_keys_moved, NULL, PATIENCE_MS));
}

static bool hold_prepares(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 1 && is_method(f, "txn.prepare");
}

/* ---- retries ---- */

static void a_retry_in_the_other_form_is_not_applied_again(void **state)
{
    static const struct {
        const char *text, *first, *again;
    } rows[] = {
        /* One group, then two. */
        {"incr A1 1 incr a1 2", "then 1 2", "then repeated 1 2"},
        {"if A2 = 1 then put a2 x else incr a2 3", "else 3", "else repeated 3"},
        /* Two groups, then one: with and without a move of the receipt. */
        {"incr a3 4 incr B3 5", "then 4 5", "then repeated 4 5"},
        {"incr B4 6 incr a4 7", "then 6 7", "then repeated 6 7"},
        /* Two groups, then two others. */
        {"incr A5 8 incr B5 9", "then 8 9", "then repeated 8 9"},
    };
    uint64_t revs[KV_ARRAY_COUNT(rows)];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(run(3, once(rows[i].text, txn(rows[i].text))),
                            rows[i].first);
        revs[i] = last.reply.rev;
    }
    keys_move();
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_string_equal(run(3, once(rows[i].text, txn(rows[i].text))),
                            rows[i].again);
        assert_int_equal(last.reply.rev, revs[i]);
    }
    /* Another transaction with the same idempotency key matches neither form. */
    assert_has(run(3, once(rows[0].text, txn("incr A1 1 incr a1 1"))), "BAD_REQUEST");
    assert_txn(2, "get A1 get a1 get a2 get a3 get B3 get B4 get a4 get A5 get B5",
               "then 1 2 3 4 5 6 7 8 9");
}

static void the_receipt_of_a_delegated_transaction_moves_with_its_first_key(
    void **state)
{
    /* The first has one group after the move, and the second has two. */
    static const char *const texts[] = {"incr a1 1 incr B1 1", "incr A1 1 incr B1 1"};
    const struct claim hot = {.begin = kv_bytes_str(key("B1"))};
    uint64_t revs[KV_ARRAY_COUNT(texts)];

    (void)state;
    for (uint32_t i = 0; i < 100; i++) {
        coordinator_conflict_count(the_net->nodes[1].node, &hot);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        uint64_t before = stats(2, "B").proposals;

        assert_has(run(3, once(texts[i], txn(texts[i]))), "then 1");
        assert_int_equal(stats(2, "B").proposals, before + 1); /* Only the DECIDE. */
        revs[i] = last.reply.rev;
    }
    keys_move();
    for (size_t i = 0; i < KV_ARRAY_COUNT(texts); i++) {
        assert_string_equal(run(3, once(texts[i], txn(texts[i]))),
                            i == 0 ? "then repeated 1 1" : "then repeated 1 2");
        assert_int_equal(last.reply.rev, revs[i]);
    }
    assert_txn(2, "get a1 get A1 get B1", "then 1 1 2");
}

/* ---- requests that a handoff overtakes ---- */

static bool hold_parts_from_3(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 3 &&
           (is_method(f, "txn.prepare") || is_method(f, "txn.read") ||
            is_method(f, "kv.range") || f->head.kind == PEER_READ_INDEX);
}

static void parts_for_a_former_owner_are_sent_to_the_new_one(void **state)
{
    struct net_client *write, *read;

    (void)state;
    assert_txn(1, "put a2 two put C2 three", "then ok ok");
    the_net->hold = hold_parts_from_3;
    write = begin(3, within(PATIENCE_MS, txn("incr C1 1 incr a1 2")));
    read = begin(3, within(PATIENCE_MS, txn("get C2 get a2")));
    keys_move();
    assert_false(is_answered(the_net, write) || is_answered(the_net, read));
    net_release(the_net);
    assert_ends(write, "then 1 2");
    assert_ends(read, "then three two");
}

static void results_follow_the_split_and_not_the_new_map(void **state)
{
    struct net_client *c;

    (void)state;
    c = stop_at(hold_ends, within(PATIENCE_MS, txn("incr a1 1 incr B1 2 incr A1 3")));
    keys_move();
    net_release(the_net);
    assert_ends(c, "then 1 2 3");
}

/* Holds ACQUIRE for the keys a..., which then have no owner. */
static bool hold_acquire(struct net *net, const struct peer_frame *f)
{
    const struct group *g = node_group(net->nodes[1].node, leaving);

    return is_method(f, "move.step") && !group_owns(g, slot_of(kv_bytes_str(key("a"))));
}

static uint64_t forwards_of(uint32_t node)
{
    struct router_stats s;

    router_stats_get(the_net->nodes[node].node->router, &s);
    return s.forwards;
}

static void transactions_wait_for_a_slot_without_an_owner(void **state)
{
    static const char *const rows[][2] = {
        {"incr a1 1 incr A1 2", "then 1 2"}, {"incr A2 3 incr a2 4", "then 3 4"},
        {"incr a3 5 incr B3 6", "then 5 6"}, {"incr B4 7 incr a4 8", "then 7 8"},
        {"get A0 get a0", "then x y"},       {"get B0 get a0", "then z y"},
    };
    struct net_client *clients[KV_ARRAY_COUNT(rows)];
    uint32_t none = 0;
    uint64_t forwards;

    (void)state;
    assert_txn(1, "put A0 x put a0 y put B0 z", "then ok ok ok");
    the_net->hold = hold_acquire;
    reshard_start(the_net, staying);
    assert_true(net_run_until(the_net, has_held, &none, PATIENCE_MS));

    forwards = forwards_of(3);
    assert_has(run(3, within(200, txn("incr C1 1 incr a1 1"))), "TIMEOUT");
    assert_in_range(forwards_of(3) - forwards, 5, 25); /* One per 10 ms. */

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        clients[i] = begin(1, txn(rows[i][0]));
    }
    assert_waits(clients[0], 100);
    net_release(the_net);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_ends(clients[i], rows[i][1]);
    }
}

/* Every round has writers and readers in flight on all nodes, so that the pauses and
 * handoffs find requests in each state. */
static void no_transaction_fails_or_is_torn_during_a_job(void **state)
{
    static const char *const writes[] = {
        "incr A1 1 incr a1 1", "incr a2 1 incr B2 1", "incr B3 1 incr a3 1",
        "incr C4 1 incr A4 1", "add a5 x add C5 y",
    };
    static const char *const reads[] = {"get A1 get a1", "get a2 get B2",
                                        "get B3 get a3", "get C4 get A4"};
    struct net_client *writers[KV_ARRAY_COUNT(writes)], *readers[KV_ARRAY_COUNT(reads)];
    uint32_t round = 0;
    uint64_t rev = 0;

    (void)state;
    reshard_start(the_net, staying);
    while (!have_keys_moved(the_net, NULL)) {
        assert_true(++round < 2000);
        for (uint32_t i = 0; i < KV_ARRAY_COUNT(writes); i++) {
            writers[i] = begin(1 + (round + i) % NODES, txn(writes[i]));
        }
        for (uint32_t i = 0; i < KV_ARRAY_COUNT(reads); i++) {
            readers[i] = begin(1 + (round + i) % NODES, txn(reads[i]));
        }
        for (uint32_t i = 0; i < KV_ARRAY_COUNT(reads); i++) {
            char one[16], two[16];

            assert_int_equal(sscanf(end(readers[i]), "then %15s %15s", one, two), 2);
            assert_string_equal(one, two);
            assert_formatted(end(writers[i]), "then %u %u", round, round);
        }
        assert_has(end(writers[KV_ARRAY_COUNT(reads)]), "then");
        assert_true(last.revs[0] > rev); /* It is the number of the added key. */
        rev = last.revs[0];
    }
    assert_true(round > 10);
}

/* ---- retired groups ---- */

static void a_group_without_slots_completes_its_decision_first(void **state)
{
    struct net_client *retry;
    const char *text = "incr a1 1 incr B1 2";

    (void)state;
    assert_has(end(stop_at(hold_ends, within(200, once("id", txn(text))))), "UNKNOWN");
    keys_move();
    retry = begin(2, once("id", txn(text)));
    assert_waits(retry, 200); /* For the locks of the first sending. */
    net_disconnect(the_net, retry);
    assert_false(net_run_until(the_net, is_retired, NULL, 12000));
    net_release(the_net);
    assert_true(net_run_until(the_net, is_retired, NULL, 13000));
    assert_txn(2, "get a1 get B1", "then 1 2");
}

static bool has_prepared(struct net *net, void *ctx)
{
    return !all_are_free(net, ctx);
}

static void a_part_of_a_retired_coordinator_is_aborted(void **state)
{
    (void)state;
    assert_has(end(stop_at(hold_prepares, within(200, txn("put A1 1 put B1 2")))),
               "TIMEOUT");
    reshard_to(the_net, staying);
    net_release(the_net);
    reshard_run_until(the_net, has_prepared, NULL);
    assert_true(net_run_until(the_net, all_are_free, NULL, 1000));
    assert_txn(2, "get A1 get B1", "then - -");
}

/* Holds the replies to txn.end, once the part is applied. */
static bool hold_end_replies(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_FORWARD_REPLY &&
           memmem(f->body.data, f->body.len, "succeeded", 9) != NULL &&
           replica(2, "B")->apply.decisions_count > 0;
}

static void a_decision_does_not_wait_for_a_retired_participant(void **state)
{
    the_net->hold = hold_end_replies;
    assert_has(run(2, within(200, txn("put B1 1 put A1 2"))), "UNKNOWN");
    reshard_start(the_net, staying);
    assert_true(net_run_until(the_net, is_retired, NULL, PATIENCE_MS));
    assert_int_equal(replica(2, "B")->apply.decisions_count, 1);
    assert_true(net_run_until(the_net, all_are_free, state, 10000));
    assert_txn(2, "get B1 get A1", "then 1 2");
}

REDIS_TESTS_MAIN(
    MOVING_TEST(a_retry_in_the_other_form_is_not_applied_again),
    MOVING_TEST(the_receipt_of_a_delegated_transaction_moves_with_its_first_key),
    MOVING_TEST(parts_for_a_former_owner_are_sent_to_the_new_one),
    MOVING_TEST(results_follow_the_split_and_not_the_new_map),
    MOVING_TEST(transactions_wait_for_a_slot_without_an_owner),
    MOVING_TEST(no_transaction_fails_or_is_torn_during_a_job),
    MOVING_TEST(a_group_without_slots_completes_its_decision_first),
    MOVING_TEST(a_part_of_a_retired_coordinator_is_aborted),
    MOVING_TEST(a_decision_does_not_wait_for_a_retired_participant))
