/* tests/server/txn/test_atomic_read.c - ranges, counts and read-only transactions show
 * one point in time, on three nodes. */
#include "common/base/step_size.h"
#include "server/apply/history.h"
#include "server/txn/atomic_read.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

static struct rpc_request all(enum rpc_method method)
{
    return on(method, "A", "C9");
}

static struct rpc_request first(uint32_t limit)
{
    struct rpc_request q = all(RPC_KV_RANGE);

    OPTION(q, limit, limit);
    return q;
}

static void put(uint32_t node, const char *name, const char *value)
{
    assert_string_equal(run(node, on(RPC_KV_PUT, name, value)), "ok");
}

/* ---- round trips ---- */

static void every_read_takes_one_round_trip_and_no_entry(void **state)
{
    static const struct {
        const char *text, *want;
    } rows[] = {
        {"get A1 get B1 get C1", "then 100 50 0"},
        {"get B1 get B2", "then 50 -"},
        {"range A C9", "then [3]"},
        {"if A1 = 100 if C1 = 0 then get B1 get A1 else get C1", "then 50 100"},
        {"if A1 = 100 if C1 = 1 then get B1 get A1 else get C1 get A1", "else 0 100"},
        {"range", "[3]"},
        {"count", "[3]"},
    };
    uint64_t rev = group_rev(replica(2, "B"));

    step_size_set(UINT32_MAX);
    the_net->delay_us = 10000;
    net_run_ms(*state, 1000);
    for (uint32_t i = 0; i < NODES * KV_ARRAY_COUNT(rows); i++) {
        const char *text = rows[i / NODES].text;
        struct rpc_request q = all(text[0] == 'c' ? RPC_KV_COUNT : RPC_KV_RANGE);
        uint64_t begin_ms = now_ms();

        if (strchr(text, ' ') != NULL) {
            q = txn(text);
        }
        assert_string_equal(run(1 + i % NODES, q), rows[i / NODES].want);
        /* The client's own round trip takes as long as one between nodes. */
        assert_in_range(now_ms() - begin_ms, 20, 45);
    }
    assert_int_equal(group_rev(replica(2, "B")), rev);
    step_size_set(0);
}

static void only_the_chosen_branch_counts_toward_the_limits(void **state)
{
    (void)state;
    assert_txn(1, "put B2 *700000 put B3 *700000", "then ok ok");
    assert_txn(1, "put C2 *700000 put C3 *700000", "then ok ok");
    assert_txn(1, "if A1 = 100 then range B C else range A C9", "then [3]");
    assert_txn(1, "if A1 = 1 then range A C9 else range A C", "else [4]");
    assert_int_equal(last.reply.tries, 1);
    assert_has(run(1, txn("if A1 = 1 then get A1 else range A C9")), "TOO_LARGE");
}

/* ---- one point in time ---- */

/* Node 1 reads C at once, and B only after both writes. */
static void a_later_write_is_not_seen_without_an_earlier_one(void **state)
{
    struct net_client *count = stop_at(hold_questions, all(RPC_KV_COUNT));

    assert_string_equal(run(3, on(RPC_KV_DEL, "C1", "")), "ok");
    put(2, "B2", "x");
    net_release(*state);
    assert_ends(count, "[3]");
}

static bool hold_acks_for_node_1(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_RAFT && f->head.to == 1;
}

static void on_ready(void *owner)
{
    *(bool *)owner = true;
}

/* A read would not notice the entry's commit as a change. Two reads could then see the
 * writes to two groups in opposite orders. */
static void an_uncommitted_entry_is_no_base_revision(void **state)
{
    struct net_client *writer =
        stop_at(hold_acks_for_node_1, on(RPC_KV_PUT, "A1", "x"));
    struct atomic_part part = {.group = group_named("A")};
    struct atomic_read read;
    bool is_ready = false;

    atomic_read_init(&read, the_net->nodes[1].node, now_ms() + PATIENCE_MS);
    read.parts = &part;
    read.parts_count = 1;
    atomic_read_begin(&read, 0, on_ready, &is_ready);
    assert_true(is_ready);
    net_release(*state);
    assert_ends(writer, "ok");
    assert_int_equal(part.since, last.reply.rev - 1);
}

static void a_range_waits_for_a_partly_applied_transaction(void **state)
{
    struct net_client *writer = stop_at(hold_ends, txn("del A1 put B2 x"));
    struct net_client *range = begin(3, all(RPC_KV_RANGE));
    struct net_client *count = begin(3, all(RPC_KV_COUNT));

    assert_waits(range, 20);
    net_release(*state);
    assert_ends(range, "[3]");
    assert_ends(count, "[3]");
    assert_ends(writer, "then ok ok");
}

/* ---- what a read depends on ---- */

static uint32_t questions_count;

static bool questions_note(struct net *net, const struct peer_frame *f)
{
    questions_count += hold_questions(net, f);
    return false;
}

/* Writes a key during the first attempt. Returns true if the read was repeated. */
static bool write_repeats(struct rpc_request q, const char *name, const char *want)
{
    struct net_client *reader = stop_at(hold_questions, q);

    put(2, name, "x");
    net_release(the_net);
    questions_count = 0;
    the_net->hold = questions_note;
    assert_ends(reader, want);
    return questions_count > 0;
}

static void a_page_depends_only_on_the_keys_up_to_its_last(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX);
    assert_false(write_repeats(first(2), "B2", "[2]"));
    assert_true(write_repeats(first(2), "B1", "[2]"));
    assert_true(write_repeats(first(2), "B0", "[2]"));
    /* A page that is not full says that no other key exists. */
    assert_true(write_repeats(first(9), "C2", "[6]"));
    assert_false(last.reply.more);
    /* One that is full does not, if a later key has changed. */
    assert_false(write_repeats(first(6), "C3", "[6]"));
    assert_true(last.reply.more);
    step_size_set(0);
}

/* The keys of a {tag} share a slot. */
static void a_transaction_depends_only_on_its_keys(void **state)
{
    (void)state;
    assert_false(write_repeats(txn("get A1 get B1"), "B2", "then 100 50"));
    assert_true(write_repeats(txn("get A1 get B1"), "B1", "then 100 x"));
}

static void a_lock_after_the_page_does_not_delay_it(void **state)
{
    struct net_client *writer = stop_at(hold_ends, txn("put A2 x put B2 x"));

    assert_string_equal(run(3, within(20, first(3))), "[3]");
    assert_has(run(3, within(1000, first(4))), "has been locked by a transaction");
    net_release(*state);
    assert_ends(writer, "then ok ok");
}

/* ---- progress ---- */

/* Repeats the writes until the read is answered, and returns its result. */
static const char *read_beside(struct rpc_request q, const char *name,
                               const char *value)
{
    struct net_client *writers[8] = {0}, *reader = NULL;

    the_net->delay_us = 2000;
    for (uint32_t step = 0; reader == NULL || !is_answered(the_net, reader); step++) {
        struct net_client **w = &writers[step % KV_ARRAY_COUNT(writers)];

        if (*w != NULL && is_answered(the_net, *w)) {
            assert_string_equal(end(*w), "ok");
            *w = NULL;
        }
        if (*w == NULL) {
            *w = begin(2, within(200, on(RPC_KV_PUT, name, value)));
        }
        if (step == 100) {
            reader = begin(1, within(200, q));
        }
        net_run_us(the_net, 1300);
    }
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(writers); i++) {
        assert_ends(writers[i], "ok");
    }
    return end(reader);
}

static void steady_writers_starve_no_range_or_count(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX);
    assert_string_equal(read_beside(all(RPC_KV_RANGE), "B1", "x"), "[3]");
    assert_string_equal(read_beside(first(2), "B1", "x"), "[2]");
    assert_string_equal(read_beside(all(RPC_KV_COUNT), "B1", "x"), "[3]");
    step_size_set(0);
}

/* The history keeps only the newest change. */
static void writes_that_displace_the_history_starve_no_range(void **state)
{
    (void)state;
    step_size_set(UINT32_MAX);
    for (uint32_t id = 1; id <= NODES; id++) {
        struct history *h = group_history(replica(id, "B"));

        h->pool = NULL;
        history_limit(h, 1);
    }
    assert_string_equal(read_beside(on(RPC_KV_RANGE, "A", "B5"), "B7", "*20000"),
                        "[2]");
    assert_string_equal(read_beside(on(RPC_KV_COUNT, "A", "B5"), "B7", "*20000"),
                        "[2]");
    step_size_set(0);
}

static void a_fenced_range_is_atomic(void **state)
{
    uint64_t token = lock_take("Cl");
    struct rpc_request q = fenced("Cl", token, all(RPC_KV_RANGE));
    struct net_client *reader;

    assert_string_equal(run(1, q), "[3]");
    reader = stop_at(hold_questions, q);
    assert_txn(3, "del C1 put B2 x", "then ok ok");
    net_release(*state);
    assert_ends(reader, "[3]");
    assert_has(run(1, fenced("Cl", lock_take("Cl"), all(RPC_KV_RANGE))), "[3]");
    assert_has(run(1, fenced("Cl", token, all(RPC_KV_RANGE))), "FENCED");
}

static void a_client_cannot_choose_the_base_revision(void **state)
{
    struct rpc_request q = all(RPC_KV_RANGE);

    (void)state;
    OPTION(q, since, 0);
    assert_has(run(1, q), "BAD_REQUEST option since is reserved for nodes");
}

REDIS_TESTS_MAIN(CROSS_TEST(a_client_cannot_choose_the_base_revision),
                 CROSS_TEST(every_read_takes_one_round_trip_and_no_entry),
                 CROSS_TEST(only_the_chosen_branch_counts_toward_the_limits),
                 CROSS_TEST(a_later_write_is_not_seen_without_an_earlier_one),
                 CROSS_TEST(an_uncommitted_entry_is_no_base_revision),
                 CROSS_TEST(a_range_waits_for_a_partly_applied_transaction),
                 CROSS_TEST(a_page_depends_only_on_the_keys_up_to_its_last),
                 CROSS_TEST(a_transaction_depends_only_on_its_keys),
                 CROSS_TEST(a_lock_after_the_page_does_not_delay_it),
                 CROSS_TEST(steady_writers_starve_no_range_or_count),
                 CROSS_TEST(writes_that_displace_the_history_starve_no_range),
                 CROSS_TEST(a_fenced_range_is_atomic))
