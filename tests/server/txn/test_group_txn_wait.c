/* tests/server/txn/test_group_txn_wait.c - requests that conflict with the locks of a
 * cross-group transaction, through whole nodes. */
#include "server/txn/group_txn_wait.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#include "common/base/step_size.h"
#include "rpc/event.h"

#define MOVE "incr A1 -30 incr B1 30 put B2 new"

/* Decides MOVE but withholds the decision from group B. */
static struct net_client *decided(void)
{
    return stop_at(hold_ends, txn(MOVE));
}

static void finish(struct net_client *c)
{
    net_release(the_net);
    assert_ends(c, "then 70 80 ok");
}

static void reads_wait_at_leaders_and_followers(void **state)
{
    struct net_client *c = decided(), *readers[NODES][5];
    static const char *const want[] = {"80", "new", "[2]", "[2]", "then 80"};

    (void)state;
    assert_get(3, "A1", "70");
    assert_get(3, "B3", "-");
    assert_string_equal(run(3, on(RPC_KV_RANGE, "B3", "B9")), "[0]");
    for (uint32_t i = 0; i < NODES; i++) {
        readers[i][0] = begin(i + 1, on(RPC_KV_GET, "B1", ""));
        readers[i][1] = begin(i + 1, on(RPC_KV_GET, "B2", ""));
        readers[i][2] = begin(i + 1, on(RPC_KV_RANGE, "B", "B9"));
        readers[i][3] = begin(i + 1, on(RPC_KV_COUNT, "B", "B9"));
        readers[i][4] = begin(i + 1, txn("get B1"));
    }
    assert_waits(readers[0][0], 20);
    assert_true(replica(3, "B")->waiting.txn_keys.count > 0);
    assert_waits(readers[0][0], 100);
    assert_int_equal(replica(2, "B")->waiting.txn_keys.count, NODES * 5);
    finish(c);
    for (uint32_t i = 0; i < NODES * 5; i++) {
        assert_ends(readers[i / 5][i % 5], want[i % 5]);
    }
}

static void a_follower_answers_when_the_lock_ends_soon(void **state)
{
    struct net_client *c = decided(), *reader = begin(3, on(RPC_KV_GET, "B1", ""));

    (void)state;
    assert_waits(reader, 10);
    finish(c);
    assert_ends(reader, "80");
    assert_int_equal(last.reply.at.node, 3);
}

static void weaker_levels_do_not_wait(void **state)
{
    struct net_client *c = decided();

    (void)state;
    for (uint32_t i = 0; i < NODES * RPC_LEVELS_COUNT; i++) {
        struct rpc_request q = on(RPC_KV_GET, "B1", "");

        OPTION(q, level, (enum rpc_level)(i / NODES));
        if (q.options.level != RPC_LINEARIZABLE) {
            assert_string_equal(run(1 + i % NODES, within(100, q)), "50");
        }
    }
    finish(c);
}

static void what_is_only_read_keeps_out_writers_alone(void **state)
{
    struct net_client *c = stop_at(hold_votes, txn("del A1 get B1 range B5 B7"));
    struct net_client *put = begin(3, on(RPC_KV_PUT, "B1", "x"));
    struct net_client *insert = begin(3, on(RPC_KV_PUT, "B6", "x"));

    assert_get(3, "B1", "50");
    assert_txn(3, "incr C1 1 get B1", "then 1 50");
    assert_string_equal(run(3, on(RPC_KV_PUT, "B7", "x")), "ok");
    assert_waits(put, 20);
    assert_waits(insert, 1);
    net_release(*state);
    assert_ends(c, "then ok 50 -");
    assert_ends(put, "ok");
    assert_ends(insert, "ok");
}

static void writes_wait_and_keep_their_order(void **state)
{
    struct rpc_request cas = on(RPC_KV_CAS, "B1", ""),
                       touch = on(RPC_KV_TOUCH, "B2", "");
    struct net_client *c = decided(), *writers[8];
    static const char *const want[] = {"81", "ok", "7",  "then 10",
                                       "ok", "ok", "ok", "1"};
    uint64_t rev = group_rev(replica(2, "B"));

    (void)state;
    cas.has_expected = cas.has_replacement = true;
    cas.expected = kv_bytes_str("81");
    cas.replacement = kv_bytes_str("7");
    touch.count = 60000;
    writers[0] = begin(2, on(RPC_KV_INCR, "B1", ""));
    writers[1] = begin(2, cas);
    writers[2] = begin(2, on(RPC_KV_GETSET, "B1", "9"));
    writers[3] = begin(2, txn("incr B1 1"));
    writers[4] = begin(2, touch);
    writers[5] = begin(2, on(RPC_KV_PUT, "B2", "x"));
    writers[6] = begin(2, on(RPC_KV_DEL, "B1", ""));
    writers[7] = begin(2, on(RPC_KV_INCR, "B1", ""));
    assert_waits(writers[0], 300);
    assert_int_equal(group_rev(replica(2, "B")), rev);
    assert_int_equal(stats(2, "B").txn_waits, 8);
    finish(c);
    for (size_t i = 0; i < KV_ARRAY_COUNT(writers); i++) {
        assert_ends(writers[i], want[i]);
        assert_true(last.reply.swapped || (i != 1 && i != 4));
    }
}

static void a_range_delete_waits(void **state)
{
    struct net_client *c = decided();
    struct net_client *del = begin(3, on(RPC_KV_DELRANGE, "B", "B9"));

    (void)state;
    assert_string_equal(run(3, on(RPC_KV_DELRANGE, "B3", "B9")), "[0]");
    assert_waits(del, 100);
    finish(c);
    assert_ends(del, "[2]");
}

static void put_for(const char *name, uint32_t ttl_ms)
{
    struct rpc_request q = on(RPC_KV_PUT, name, "5");

    OPTION(q, ttl_ms, ttl_ms);
    assert_string_equal(run(2, q), "ok");
}

static void a_locked_key_expires_after_the_transaction(void **state)
{
    struct net_client *c;
    uint64_t rev;

    put_for("B5", 100);
    put_for("B6", 300);
    c = stop_at(hold_ends, txn("del A1 get B5"));
    rev = group_rev(replica(2, "B"));
    net_run_ms(*state, 2000);
    assert_int_equal(group_rev(replica(2, "B")), rev + 1); /* The EXPIRE of B6. */
    assert_get(2, "B6", "-");
    net_release(*state);
    assert_ends(c, "then ok 5");
    net_run_ms(*state, 5);
    assert_get(2, "B5", "-");
}

/* Stops a transaction that has locked B5 until that key is due. */
static struct net_client *due_and_locked(const char *text)
{
    struct net_client *c;

    put_for("B5", 100);
    c = stop_at(hold_ends, txn(text));
    net_run_ms(the_net, 150);
    return c;
}

static void later_transactions_wait_behind_an_expiry(void **state)
{
    struct net_client *c = due_and_locked("del A1 range B B9");
    struct net_client *get = begin(3, txn("incr C1 1 get B5"));
    struct net_client *range = begin(3, txn("incr C2 1 range B4 B6"));

    assert_waits(get, 1000); /* The holder is overdue by then. */
    assert_waits(range, 1);
    assert_txn(3, "incr C3 1 get B1", "then 1 50");
    assert_txn(3, "incr C1 1 get A2", "then 1 -"); /* Who waits has no locks. */
    assert_get(3, "B5", "5");
    assert_has(run(3, within(50, txn("incr C4 1 get B5"))), "TIMEOUT");
    net_release(*state);
    assert_ends(c, "then ok [2]");
    assert_ends(get, "then 2 -");
    assert_ends(range, "then 1 -");
}

static void a_new_leader_queues_the_expiry_again(void **state)
{
    struct net_client *c = due_and_locked("del A1 get B5"), *later;

    assert_int_equal(group_transfer(replica(2, "B"), 3), 0);
    net_run_ms(*state, 50);
    assert_true(group_is_leader(replica(3, "B")));
    later = begin(3, txn("incr C1 1 get B5"));
    assert_waits(later, 100);
    net_release(*state);
    assert_ends(c, "then ok 5");
    assert_ends(later, "then 1 -");
}

/* The read keeps the renewal from passing the lock, so both resume together. */
static void a_waiting_renewal_precedes_the_expiry(void **state)
{
    struct net_client *c = due_and_locked("del A1 get B5 put B6 x");
    struct rpc_request q = on(RPC_KV_TOUCH, "B5", "");
    struct net_client *touch, *read, *later;

    q.count = 60000;
    touch = begin(2, q);
    read = begin(2, on(RPC_KV_GET, "B6", ""));
    later = begin(3, txn("incr C1 1 get B5"));
    assert_waits(later, 50);
    net_release(*state);
    assert_ends(c, "then ok 5 ok");
    assert_ends(read, "x");
    assert_ends(touch, "ok");
    assert_true(last.reply.swapped);
    assert_ends(later, "then 1 5");
}

static bool has_two_parts(struct net *net, void *ctx)
{
    (void)net;
    return ((struct group *)ctx)->apply.locks.count == 2;
}

static void a_redis_command_reserves_each_key_that_it_has_waited_for(void **state)
{
    struct net *net = *state;
    struct net_client *first = stop_at(hold_ends, txn("del A1 get B5"));
    struct net_client *redis = net_connect(net, 2), *second, *third;

    say(net, redis, "mset %s x %s y\n", key("B5"), key("B6"));
    net_run_ms(net, 10);
    second = begin(1, txn("del A2 get B6"));
    assert_true(net_run_until(net, has_two_parts, replica(2, "B"), 20));
    net_release(net);
    net->hold = hold_ends;
    net_run_ms(net, 10);
    third = begin(3, txn("incr C1 1 get B5"));
    assert_waits(third, 20);
    net_release(net);
    assert_string_equal(hear(net, redis, 1), "+OK");
    assert_ends(third, "then 1 x");
    assert_ends(second, "then ok -");
    assert_ends(first, "then ok -");
}

static void redis_clients_wait_and_are_answered_in_order(void **state)
{
    struct net *net = *state;
    struct net_client *c = decided(), *r[5];

    for (uint32_t i = 0; i < KV_ARRAY_COUNT(r); i++) {
        r[i] = net_connect(net, 1 + i % NODES);
    }
    say(net, r[0], "mget %s %s\n", key("B3"), key("B2"));
    say(net, r[1], "set %s 1\nincr %s\nincr %s\nget %s\nget %s\n", key("B7"), key("B7"),
        key("B1"), key("B7"), key("A1"));
    say(net, r[2],
        "eval \"redis.call('incr',KEYS[1]) return redis.call('get',KEYS[2])\""
        " 2 %s %s\n",
        key("B8"), key("B2"));
    say(net, r[3], "multi\nincr %s\nstrlen %s\nexec\n", key("B9"), key("B2"));
    say(net, r[4], "keys %s\n", key("B2*"));
    net_run_ms(net, 200);
    assert_false(has_answer(net, r[0]) || has_answer(net, r[2]) ||
                 has_answer(net, r[4]));
    finish(c);
    assert_string_equal(hear(net, r[0], 1), "*2 _ new");
    assert_string_equal(hear(net, r[1], 5), "+OK :2 :81 2 70");
    assert_string_equal(hear(net, r[2], 1), "new");
    assert_string_equal(hear(net, r[3], 4), "+OK +QUEUED +QUEUED *2 :1 :3");
    assert_has(hear(net, r[4], 1), key("B2"));
    assert_get(1, "B8", "1");
}

/* The second SET, of a free key, must not pass the first one. */
static void a_redis_pipeline_writes_in_order(void **state)
{
    struct net *net = *state;
    struct net_client *c = decided(), *r = net_connect(net, 3);

    say(net, r, "set %s x\n", key("B2"));
    net_run_ms(net, 10);
    say(net, r, "set %s y\nget %s\n", key("B3"), key("B2"));
    net_run_ms(net, 100);
    assert_get(2, "B3", "-");
    finish(c);
    assert_string_equal(hear(net, r, 3), "+OK +OK x");
}

static void a_part_ends_the_fill_tokens_of_its_keys(void **state)
{
    static const char *const names[] = {"A5", "B5", "B6"};

    (void)state;
    for (int i = 0; i < 3; i++) {
        struct rpc_request q = on(RPC_KV_GET, names[i], "");

        OPTION(q, fill_ms, 5000);
        assert_string_equal(run(3, q), "-");
        q = on(RPC_KV_PUT, names[i], "old");
        OPTION(q, fill, last.reply.fill);
        assert_has(run(3, txn("del A5 del B5 get B6")), "then");
        assert_string_equal(run(3, q), "ok");
        assert_int_equal(last.reply.swapped, i == 2);
    }
}

/* Changes that have come since the last call; all are of one notification. */
static uint32_t changes_of(struct net_client *w)
{
    struct rpc_events events;
    struct kv_bytes message;
    struct rpc_decoder d;
    uint32_t count = 0;

    assert_int_equal(rpc_decoder_init(&d), 0);
    while (net_take(w, &message)) {
        uint32_t before = count;

        assert_int_equal(rpc_events_decode(&d, message, &events), 0);
        for (uint32_t i = 0; i < events.events.count; i++) {
            struct rpc_event e;

            rpc_event_get(&events, i, &e);
            count += e.type == RPC_EVENT_PUT;
        }
        assert_true(before == 0 || before == count);
    }
    rpc_decoder_close(&d);
    return count;
}

static void a_watch_sees_a_part_when_it_is_carried_out(void **state)
{
    struct rpc_request q = on(RPC_KV_WATCH, "B", "");
    struct net_client *w, *c;
    struct kv_bytes answer;

    step_size_set(UINT32_MAX); /* Small steps split the revision. */
    OPTION(q, prefix, true);
    w = begin(3, q);
    assert_true(net_run_until(*state, is_answered, w, 1000) && net_take(w, &answer));
    assert_txn(1, "if A1 = 0 then put B1 x", "else");
    c = decided();
    net_run_ms(*state, 200);
    assert_int_equal(changes_of(w), 0);
    finish(c);
    net_run_ms(*state, 200);
    assert_int_equal(changes_of(w), 2);
    step_size_set(0);
}

static void each_group_checks_and_marks_a_fence(void **state)
{
    uint64_t old = lock_take("Cl"), token = lock_take("Cl");

    (void)state;
    assert_string_equal(run(3, fenced("Cl", token, txn("incr A1 1 incr B1 1"))),
                        "then 101 51");
    assert_has(run(3, fenced("Cl", old, on(RPC_KV_PUT, "A1", "x"))), "FENCED");
    assert_has(run(3, fenced("Cl", old, on(RPC_KV_PUT, "B1", "x"))), "FENCED");
    assert_has(run(3, fenced("Cl", old, txn("del A1 del B1"))), "FENCED");
    assert_has(run(3, fenced("Cl", old, txn("get A1 get B1"))), "FENCED");
    assert_txn(3, "get A1 get B1", "then 101 51");
}

/* Its token is new to B, so the read goes through the log first. */
static void a_newer_holder_finds_what_the_older_one_wrote(void **state)
{
    struct net_client *c = stop_at(hold_ends, fenced("Cl", lock_take("Cl"), txn(MOVE)));
    uint64_t token = lock_take("Cl");
    struct net_client *get = begin(2, fenced("Cl", token, on(RPC_KV_GET, "B1", "")));

    (void)state;
    assert_waits(get, 100);
    finish(c);
    assert_ends(get, "80");
}

static void a_timeout_names_key_and_decider(void **state)
{
    struct net_client *c = decided();
    char want[200];

    (void)state;
    (void)snprintf(want, sizeof want,
                   "TIMEOUT group %u: \"%s\" has been locked by a transaction",
                   group_named("B"), key("B1"));
    for (uint32_t node = 1; node <= NODES; node++) {
        assert_has(run(node, within(200, on(RPC_KV_GET, "B1", ""))), want);
        assert_has(run(node, within(200, on(RPC_KV_PUT, "B1", "x"))), want);
        assert_has(run(node, within(200, txn("del C1 del B1"))), want);
        assert_has(run(node, within(200, txn("del B1 del C1"))), want);
        assert_has(run(node, within(200, txn("get C1 get B1"))), want);
    }
    (void)snprintf(want, sizeof want,
                   "ms; group %u, its coordinator, has not completed it",
                   group_named("A"));
    assert_has(last.words, want);
    assert_has(run(2, within(200, on(RPC_KV_DELRANGE, "B", "B9"))),
               "a key at or after ");
    finish(c);
    assert_txn(1, "get B1 get C1", "then 80 0");
}

static void a_full_disk_takes_ends_and_no_votes(void **state)
{
    struct net *net = *state;
    struct net_client *c = decided();

    for (uint32_t id = 1; id <= NODES; id++) {
        mem_store_full(net->nodes[id].store, true);
    }
    (void)run(2, on(RPC_KV_PUT, "B5", "x")); /* The nodes find it out. */
    assert_has(run(2, within(500, on(RPC_KV_PUT, "B5", "x"))), "NO_SPACE");
    assert_has(run(2, within(500, txn("put C5 x put B5 x"))), "NO_SPACE");
    finish(c);
    assert_true(net_run_until(net, all_are_free, NULL, 5000));
    for (uint32_t id = 1; id <= NODES; id++) {
        mem_store_full(net->nodes[id].store, false);
    }
}

static void a_decision_bypasses_a_full_wait_queue(void **state)
{
    struct net_client *c = decided(), *waiters[4];

    replica(2, "B")->options.limits.queued_max = 4;
    for (int i = 0; i < 4; i++) {
        waiters[i] = begin(2, on(RPC_KV_INCR, "B1", ""));
        net_run_ms(*state, 1);
    }
    assert_has(run(2, on(RPC_KV_INCR, "B1", "")),
               "too many requests are waiting for keys locked by transactions");
    assert_int_equal(last.reply.error, KV_EBUSY);
    finish(c);
    for (int i = 0; i < 4; i++) {
        (void)end(waiters[i]);
        assert_int_equal(last.reply.number, 81 + i);
    }
}

static void readers_do_not_starve_a_writer(void **state)
{
    struct net_client *c = stop_at(hold_ends, txn("incr A1 1 get B1")), *next;
    struct net_client *put = begin(2, on(RPC_KV_PUT, "B1", "x"));

    assert_waits(put, 10);
    next = begin(3, txn("incr C1 1 get B1"));
    assert_waits(next, 50);
    net_release(*state);
    assert_ends(c, "then 101 50");
    assert_ends(put, "ok");
    assert_ends(next, "then 1 x");
}

static void a_waiter_for_a_stalled_group_blocks_nobody(void **state)
{
    struct net_client *c = stop_at(hold_ends, txn("incr A1 1 get B1"));
    struct net_client *put = begin(2, on(RPC_KV_PUT, "B1", "x"));

    assert_waits(put, 10);
    assert_string_equal(run(3, within(300, txn("incr C1 1 get B1"))), "then 1 50");
    net_release(*state);
    assert_ends(c, "then 101 50");
    assert_ends(put, "ok");
}

static void waiters_follow_the_next_leader(void **state)
{
    struct net_client *c = decided(), *put = begin(2, on(RPC_KV_INCR, "B1", ""));
    struct net_client *get = begin(2, on(RPC_KV_GET, "B2", ""));

    assert_waits(put, 10);
    net_isolate(*state, 2, true);
    net_run_ms(*state, 1500);
    net_isolate(*state, 2, false);
    net_release(*state);
    assert_has(end(c), "then 70 80 ok");
    assert_ends(put, "81");
    assert_ends(get, "new");
}

REDIS_TESTS_MAIN(CROSS_TEST(reads_wait_at_leaders_and_followers),
                 CROSS_TEST(a_follower_answers_when_the_lock_ends_soon),
                 CROSS_TEST(weaker_levels_do_not_wait),
                 CROSS_TEST(what_is_only_read_keeps_out_writers_alone),
                 CROSS_TEST(writes_wait_and_keep_their_order),
                 CROSS_TEST(a_range_delete_waits),
                 CROSS_TEST(a_locked_key_expires_after_the_transaction),
                 CROSS_TEST(later_transactions_wait_behind_an_expiry),
                 CROSS_TEST(a_new_leader_queues_the_expiry_again),
                 CROSS_TEST(a_waiting_renewal_precedes_the_expiry),
                 CROSS_TEST(a_redis_command_reserves_each_key_that_it_has_waited_for),
                 CROSS_TEST(redis_clients_wait_and_are_answered_in_order),
                 CROSS_TEST(a_redis_pipeline_writes_in_order),
                 CROSS_TEST(a_part_ends_the_fill_tokens_of_its_keys),
                 CROSS_TEST(a_watch_sees_a_part_when_it_is_carried_out),
                 CROSS_TEST(each_group_checks_and_marks_a_fence),
                 CROSS_TEST(a_newer_holder_finds_what_the_older_one_wrote),
                 CROSS_TEST(a_timeout_names_key_and_decider),
                 CROSS_TEST(a_full_disk_takes_ends_and_no_votes),
                 CROSS_TEST(a_decision_bypasses_a_full_wait_queue),
                 CROSS_TEST(readers_do_not_starve_a_writer),
                 CROSS_TEST(a_waiter_for_a_stalled_group_blocks_nobody),
                 CROSS_TEST(waiters_follow_the_next_leader))
