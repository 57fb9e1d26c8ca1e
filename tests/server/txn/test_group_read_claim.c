/* tests/server/txn/test_group_read_claim.c - read-only transactions beside steady
 * writers, on three nodes.
 * Tier: ci */
#include "server/txn/group_read_claim.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#define GETS  "get A1 get B1 get C1"
#define RANGE "get A1 range A C9"

enum {
    LOAD_MS = 1000,
    REQUEST_MS_MAX = 400, /* About 100 round trips. */
};

/* ---- one reader, stopped while it has claims ---- */

static bool is_claimed(const char *name)
{
    return replica((uint32_t)(name[0] - 'A' + 1), name)->apply.read_claims.count > 0;
}

/* Starts a read whose first attempt takes claims, and holds B's first reply. */
static struct net_client *stop_with_claims(const char *text)
{
    the_net->nodes[1].node->config.limits.unclaimed_tries = 0;
    return stop_at(hold_votes, txn(text));
}

static void claims_hold_writers_back_without_an_entry(void **state)
{
    uint64_t rev = group_rev(replica(2, "B"));
    struct net_client *reader = stop_with_claims("get A1 range A B5");
    struct net_client *put = begin(2, on(RPC_KV_PUT, "B2", "x"));
    struct net_client *redis = net_connect(*state, 2);

    say(*state, redis, "SET %s x\n", key("B3"));
    assert_waits(put, 20);
    assert_false(has_answer(*state, redis));
    assert_int_equal(group_rev(replica(2, "B")), rev);
    assert_get(2, "B1", "50");
    assert_string_equal(run(2, within(20, on(RPC_KV_PUT, "B5", "x"))), "ok");
    net_release(*state);
    assert_ends(reader, "then 100 [2]");
    assert_int_equal(last.reply.tries, 1);
    assert_false(is_claimed("A") || is_claimed("B") || is_claimed("C"));
    assert_ends(put, "ok");
    assert_string_equal(hear(*state, redis, 1), "+OK");
}

static bool hold_coordinator(struct net *net, const struct peer_frame *f)
{
    return hold_votes(net, f) || is_method(f, "txn.");
}

static void a_claim_ends_without_its_coordinator(void **state)
{
    struct net_client *reader = stop_with_claims(GETS);

    the_net->hold = hold_coordinator;
    assert_string_equal(run(2, within(250, on(RPC_KV_PUT, "B1", "x"))), "ok");
    assert_string_equal(run(1, within(100, on(RPC_KV_INCR, "A1", ""))), "101");
    for (int i = 0; i < 100; i++) { /* The reader waits for B without claims. */
        net_run_ms(*state, 20);
        assert_false(is_claimed("A"));
    }
    net_release(*state);
    assert_ends(reader, "then 101 x 0");
}

static void a_slow_read_takes_claims_in_its_second_attempt(void **state)
{
    struct net_client *reader = stop_at(hold_questions, txn(GETS));
    uint32_t none = 0;

    net_run_ms(*state, 150);
    (void)run(2, on(RPC_KV_INCR, "B1", ""));
    for (int round = 0; round < 2; round++) {
        assert_false(is_claimed("B"));
        net_release(*state);
        the_net->hold = hold_votes;
        assert_true(net_run_until(*state, has_held, &none, 100));
    }
    assert_true(is_claimed("B"));
    net_release(*state);
    assert_ends(reader, "then 100 51 0");
    assert_int_equal(last.reply.tries, 2);
    /* The next read of these keys delays nobody. */
    reader = stop_at(hold_questions, txn(GETS));
    assert_false(is_claimed("A") || is_claimed("B") || is_claimed("C"));
    net_release(*state);
    assert_ends(reader, "then 100 51 0");
}

static void a_slow_first_round_is_repeated_with_its_claims(void **state)
{
    struct net_client *reader = stop_with_claims("get A1 get B1");

    the_net->nodes[1].wall_off_ms = -1000;
    assert_txn(1, "incr A1 1 incr C1 1", "then 101 1");
    net_run_ms(*state, 100);
    net_release(*state);
    assert_ends(reader, "then 101 50");
    assert_int_equal(last.reply.tries, 1);
}

static void a_lost_claim_costs_one_attempt(void **state)
{
    struct net_client *reader = stop_with_claims(GETS);

    txn_locks_clear(&replica(2, "B")->apply.read_claims);
    assert_string_equal(run(2, on(RPC_KV_PUT, "B1", "x")), "ok");
    net_release(*state);
    assert_ends(reader, "then 100 x 0");
    assert_int_equal(last.reply.tries, 2);
}

static void only_an_older_transaction_passes_a_claim(void **state)
{
    struct net_client *reader = stop_with_claims("get A1 get B1");
    struct net_client *younger = begin(2, txn("incr B1 1 incr C1 1"));

    assert_waits(younger, 30);
    assert_int_equal(stats(3, "C").txn_open, 0);
    the_net->nodes[1].wall_off_ms = -1000;
    assert_txn(1, "incr A1 1 incr C1 1", "then 101 1");
    net_release(*state);
    assert_has(end(reader), "then 101 5");
    assert_int_equal(last.reply.tries, 2);
    assert_ends(younger, "then 51 2");
    assert_in_range(last.reply.tries, 2, 3);
}

/* Starts a reader that claims B1 in its first attempt. */
static struct net_client *younger_reader_begin(void)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        the_net->nodes[id].node->config.limits.unclaimed_tries = 0;
    }
    return begin(3, txn("get B1 get C2"));
}

static void a_younger_reader_lets_a_waiting_write_go_first(void **state)
{
    struct net_client *older = stop_with_claims(GETS), *younger;
    struct net_client *put = begin(2, on(RPC_KV_PUT, "B1", "x"));

    assert_waits(put, 10);
    younger = younger_reader_begin();
    assert_waits(younger, 30);
    net_release(*state);
    assert_ends(older, "then 100 50 0");
    assert_ends(put, "ok");
    assert_has(end(younger), "then x ");
}

static bool expiry_waits(struct net *net, void *ctx)
{
    (void)net;
    return group_read_claim_holds_expiry(ctx);
}

static void a_younger_reader_lets_a_waiting_expiry_go_first(void **state)
{
    struct net_client *older = stop_with_claims(GETS), *younger;
    struct rpc_request q = on(RPC_KV_PUT, "B2", "x");

    OPTION(q, ttl_ms, 10);
    assert_string_equal(run(2, q), "ok");
    assert_true(net_run_until(*state, expiry_waits, replica(2, "B"), 100));
    younger = younger_reader_begin();
    assert_waits(younger, 30);
    net_release(*state);
    assert_ends(older, "then 100 50 0");
    assert_has(end(younger), "then 50 ");
}

/* Each round takes 300 ms, so the deadline leaves no time for a fourth attempt. */
static void a_slow_reader_claims_sooner_and_for_longer(void **state)
{
    struct net_client *reader = stop_at(hold_questions, within(2000, txn(GETS)));
    struct net_client *writers[8];
    uint32_t count = 0;

    while (!is_answered(*state, reader)) {
        assert_true(count < KV_ARRAY_COUNT(writers));
        writers[count++] = begin(2, on(RPC_KV_INCR, "B1", ""));
        net_run_ms(*state, 300);
        net_release(*state);
        the_net->hold = hold_votes;
        net_run_ms(*state, 5);
    }
    assert_ends(reader, "then 100 52 0");
    assert_int_equal(last.reply.tries, 2);
    net_release(*state);
    while (count > 0) {
        (void)end(writers[--count]);
    }
}

/* ---- steady load ---- */

struct load {
    uint32_t clients;
    const char *text;
};

/* Each client repeats its transaction, which must succeed in time. Returns the most
 * attempts that a transaction of the first row needed. */
static uint32_t load_run(const struct load *rows)
{
    struct net_client *calls[128] = {0};
    uint64_t end_ms = now_ms() + LOAD_MS;
    uint32_t tries = 0, open = 0;

    the_net->delay_us = 2000;
    for (uint32_t step = 0; now_ms() < end_ms || open > 0; step++) {
        struct net_client **c = calls;

        for (const struct load *row = rows; row->text != NULL; row++) {
            for (uint32_t i = 0; i < row->clients; i++, c++) {
                if (*c != NULL && is_answered(the_net, *c)) {
                    assert_has(end(*c), "then ");
                    tries = row == rows ? KV_MAX(tries, last.reply.tries) : tries;
                    *c = NULL;
                    open--;
                } else if (*c == NULL && now_ms() < end_ms && step >= 5 * i) {
                    *c = begin(1 + i % NODES, within(REQUEST_MS_MAX, txn(row->text)));
                    open++;
                }
            }
        }
        net_run_us(the_net, 500);
    }
    return tries;
}

/* B2 is in the slot of B1, and no claim of GETS delays its writers. */
static void single_writes_and_overlapping_readers_take_turns(void **state)
{
    (void)state;
    assert_int_equal(load_run((struct load[]){{16, GETS},
                                              {16, "get C1 get B1 get A1"},
                                              {4, "incr A1 1"},
                                              {4, "incr B1 1"},
                                              {4, "incr B2 1"},
                                              {4, "incr C1 1"},
                                              {0}}),
                     4);
}

static void transactions_and_overlapping_readers_take_turns(void **state)
{
    (void)state;
    assert_in_range(load_run((struct load[]){{24, RANGE},
                                             {2, "incr A1 1 incr B1 1"},
                                             {2, "incr C1 1 incr B2 1 incr A2 1"},
                                             {4, "incr C2 1"},
                                             {0}}),
                    4, 10);
}

static void writers_with_a_slow_clock_starve_no_reader(void **state)
{
    (void)state;
    the_net->nodes[2].wall_off_ms = -3600000;
    assert_in_range(load_run((struct load[]){{1, "get A1 get B1"},
                                             {1, "incr B1 1 incr C1 1"},
                                             {2, "incr B1 1 get C2"},
                                             {8, "incr B1 1 get C3"},
                                             {0}}),
                    4, 10);
}

/* Puts keys within RANGE, and returns when the first one is due. */
static void keys_become_due(uint32_t count, uint32_t apart_ms)
{
    uint64_t start_ms = now_ms() + 7 * count;

    for (uint32_t i = 0; i < count; i++) {
        char name[16];
        struct rpc_request q;

        (void)snprintf(name, sizeof name, "%c2-%u", "ABC"[i % 3], i);
        q = on(RPC_KV_PUT, name, "x");
        OPTION(q, ttl_ms, (uint32_t)(start_ms - now_ms()) + apart_ms * i);
        assert_string_equal(run(1, q), "ok");
    }
    net_run_ms(the_net, (uint32_t)(start_ms - now_ms()));
}

static void expiry_and_overlapping_readers_take_turns(void **state)
{
    (void)state;
    keys_become_due(300, 3);
    assert_int_equal(load_run((struct load[]){{24, RANGE}, {0}}), 4);
    assert_string_equal(last.words, "then 100 [3]");
}

static void expiry_and_overlapping_range_locks_take_turns(void **state)
{
    static const char *const keys[] = {"A3", "A4", "A5", "A6", "A7", "A8"};
    char texts[KV_ARRAY_COUNT(keys)][64];
    struct load rows[KV_ARRAY_COUNT(keys) + 1] = {0};

    (void)state;
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(keys); i++) {
        (void)snprintf(texts[i], sizeof texts[i], "put %s x range B B9 range C C9",
                       keys[i]);
        rows[i] = (struct load){2, texts[i]};
    }
    keys_become_due(270, 3);
    (void)load_run(rows);
    assert_string_equal(last.words, "then ok [1] [1]");
}

REDIS_TESTS_MAIN(CROSS_TEST(claims_hold_writers_back_without_an_entry),
                 CROSS_TEST(a_claim_ends_without_its_coordinator),
                 CROSS_TEST(a_slow_read_takes_claims_in_its_second_attempt),
                 CROSS_TEST(a_slow_first_round_is_repeated_with_its_claims),
                 CROSS_TEST(a_lost_claim_costs_one_attempt),
                 CROSS_TEST(only_an_older_transaction_passes_a_claim),
                 CROSS_TEST(a_younger_reader_lets_a_waiting_write_go_first),
                 CROSS_TEST(a_younger_reader_lets_a_waiting_expiry_go_first),
                 CROSS_TEST(a_slow_reader_claims_sooner_and_for_longer),
                 CROSS_TEST(single_writes_and_overlapping_readers_take_turns),
                 CROSS_TEST(transactions_and_overlapping_readers_take_turns),
                 CROSS_TEST(writers_with_a_slow_clock_starve_no_reader),
                 CROSS_TEST(expiry_and_overlapping_readers_take_turns),
                 CROSS_TEST(expiry_and_overlapping_range_locks_take_turns))
