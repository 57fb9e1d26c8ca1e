/* tests/server/feature/test_group_witness.c - a stale row of one replica changes
 * neither the other replicas nor what a client is told. */
#include "rpc/feature_level.h"
#include "server/feature/group_witness.h"
#include "server/feature/witness_reads.h"
#include "storage/row.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"

#define PAY "if A1 = 100 then put A1 paid put B1 paid else get A1"

static uint32_t questions;

static bool are_checkpointed(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= NODES; id++) {
        for (group_id i = 1; net->nodes[id].up && i <= GROUPS; i++) {
            const struct group *g = node_group(net->nodes[id].node, i);

            if (state_delta_bytes(g->st) > 0 || !group_is_idle(g)) {
                return false;
            }
        }
    }
    return true;
}

static void checkpoint(void)
{
    net_run_ms(the_net, 10);
    assert_true(net_run_until(the_net, are_checkpointed, NULL, 4 * PATIENCE_MS));
}

/* Has the node's store return `value` for the row, or no row if `value` is NULL. */
static void stale(uint32_t node, uint8_t kind, const char *name, const char *value)
{
    struct row row = {.kind = kind, .rev = 1, .deleted = value == NULL};

    checkpoint();
    row.key = kv_bytes_str(key(name));
    row.slot = slot_of(row.key);
    row.value = kv_bytes_str(value != NULL ? value : "");
    mem_store_stale_row(the_net->nodes[node].store, group_named(name), &row);
}

static bool has_damage(struct net *net, void *ctx)
{
    return net->nodes[*(uint32_t *)ctx].node->damages_found > 0;
}

static void assert_only_damaged(uint32_t node)
{
    assert_true(node == 0 || net_run_until(the_net, has_damage, &node, 5000));
    for (uint32_t id = 1; id <= NODES; id++) {
        assert_true(id == node || !the_net->nodes[id].up || !has_damage(the_net, &id));
    }
}

/* The outcome is unknown, and the retry gets that of the healthy replicas. */
static void assert_retry_gets(struct rpc_request q, const char *want)
{
    q = once("retry", q);
    assert_has(run(1, q), "UNKNOWN");
    assert_only_damaged(1);
    assert_string_equal(run(2, q), want);
}

static bool count_questions(struct net *net, const struct peer_frame *f)
{
    struct peer_witness w;

    if (f->head.kind == PEER_WITNESS) {
        assert_int_equal(peer_witness_decode(&net->nodes[1].node->decoder, f->body, &w),
                         0);
        questions += w.verb == PEER_WITNESS_ASK;
    }
    return false;
}

static bool hold_reports(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_WITNESS && f->head.to == 1;
}

static void an_incr_is_not_answered_from_a_stale_row(void **state)
{
    (void)state;
    stale(1, ROW_KV, "A1", "7");
    assert_retry_gets(on(RPC_KV_INCR, "A1", ""), "101");
}

static void a_transaction_does_not_miss_a_row(void **state)
{
    (void)state;
    stale(1, ROW_KV, "A1", NULL);
    assert_retry_gets(txn("if A1 = 100 then incr A2 5 else incr A2 9"),
                      "then repeated 5");
}

static void a_stale_decider_tears_no_transaction(void **state)
{
    (void)state;
    assert_txn(1, "put A1 0", "then ok");
    stale(1, ROW_KV, "A1", "100");
    assert_string_not_equal(run(1, txn(PAY)), "then ok ok");
    assert_only_damaged(1);
    assert_txn(3, "get A1 get B1", "then 0 50");
}

static void a_stale_vote_decides_nothing(void **state)
{
    (void)state;
    stale(2, ROW_KV, "B1", "7");
    (void)run(1, txn("put A1 paid if B1 = 7 then put B1 paid"));
    assert_only_damaged(2);
    assert_txn(3, "get A1 get B1", "then 100 50");
}

static bool hold_recovery(struct net *net, const struct peer_frame *f)
{
    return hold_ends(net, f) || is_method(f, "txn.ask");
}

static void a_missing_decision_aborts_no_participant(void **state)
{
    struct net *net = *state;
    struct row *rows;
    struct arena arena;
    uint32_t count;
    bool more;

    assert_has(end(stop_at(hold_recovery, within(50, txn(PAY)))), "UNKNOWN");
    checkpoint();
    arena_init(&arena, 1024, 0);
    assert_int_equal(state_range(replica(1, "A")->st, ROW_TXN, kv_bytes_str("d"),
                                 kv_bytes_str("e"), 9, 999, &arena, &rows, &count,
                                 &more),
                     0);
    assert_int_equal(count, 1);
    rows[0].deleted = true;
    mem_store_stale_row(net->nodes[1].store, group_named("A"), &rows[0]);
    arena_close(&arena);
    net->hold = hold_ends;
    net_run_ms(net, 2 * PATIENCE_MS);
    assert_only_damaged(1);
    net_release(net);
    assert_txn(3, "get A1 get B1", "then paid paid");
}

static void a_held_lock_is_not_granted_again(void **state)
{
    struct rpc_request q = on(RPC_LOCK_ACQUIRE, "A9", "");

    (void)state;
    q.permits = 1;
    OPTION(q, ttl_ms, 600000);
    OPTION(q, owner, kv_bytes_str("first"));
    assert_string_equal(run(1, q), "ok");
    assert_true(last.reply.acquired);
    stale(1, ROW_LOCK, "A9", NULL);
    q.key = kv_bytes_str(key("A9"));
    OPTION(q, owner, kv_bytes_str("second"));
    assert_has(run(1, q), "UNKNOWN");
    assert_only_damaged(1);
    assert_string_equal(run(2, q), "ok");
    assert_false(last.reply.acquired);
}

static void redis_effects_of_a_stale_row_are_skipped(void **state)
{
    struct net *net = *state;
    struct net_client *first = net_connect(net, 1), *second = net_connect(net, 1);

    stale(1, ROW_KV, "A1", "7");
    say(net, first, "INCR %s\n", key("A1"));
    say(net, second, "INCR %s\n", key("A1")); /* It builds on the first one. */
    assert_has(hear(net, first, 1), "UNKNOWN");
    assert_has(hear(net, second, 1), "UNKNOWN");
    assert_only_damaged(1);
    assert_get(2, "A1", "100");
}

static void a_flush_does_not_trust_a_stale_range(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    stale(1, ROW_KV, "A1", NULL);
    say(net, c, "FLUSHALL\n");
    if (strcmp(hear(net, c, 1), "+OK") == 0) {
        assert_get(2, "A1", "-");
    }
    assert_only_damaged(1);
}

/* A delete leaves the stale row, and the next write reads only the delta. */
static void a_wrong_delta_is_noticed_by_the_next_hot_write(void **state)
{
    (void)state;
    stale(1, ROW_KV, "A1", NULL);
    assert_txn(1, "put A2 1", "then ok");
    assert_string_equal(run(1, on(RPC_KV_DEL, "A1", "")), "ok");
    assert_has(run(1, on(RPC_KV_INCR, "A2", "")), "UNKNOWN");
    assert_only_damaged(1);
}

static void a_stale_follower_delays_nothing(void **state)
{
    uint64_t begin_ms;

    (void)state;
    stale(2, ROW_KV, "A1", "7");
    begin_ms = now_ms();
    assert_string_equal(run(1, on(RPC_KV_INCR, "A1", "")), "101");
    assert_in_range(now_ms() - begin_ms, 0, 10);
    assert_only_damaged(2);
}

static void two_replicas_settle_it_by_their_sums(void **state)
{
    stale(2, ROW_KV, "A1", "7");
    net_kill(*state, 3);
    assert_string_equal(run(1, on(RPC_KV_INCR, "A1", "")), "101");
    assert_only_damaged(2);
}

static void a_stale_leader_of_two_replicas_gives_way(void **state)
{
    stale(1, ROW_KV, "A1", "7");
    net_kill(*state, 3);
    assert_retry_gets(on(RPC_KV_INCR, "A1", ""), "101");
}

static void a_dissent_outlasts_the_digest_of_its_voter(void **state)
{
    struct net *net = *state;
    struct net_client *c;
    uint8_t none[PEER_WITNESS_DIGEST_BYTES] = {0};
    struct peer_witness report = {.group = group_named("A"),
                                  .verb = PEER_WITNESS_REPORT,
                                  .count = 1,
                                  .digests = kv_bytes(none, sizeof none)};

    stale(1, ROW_KV, "A1", "7");
    net_kill(net, 3);
    net->nodes[1].state_hangs = true; /* It does not find its damage. */
    c = begin(1, within(1000, on(RPC_KV_INCR, "A1", "")));
    assert_waits(c, 20);
    net->hold = hold_reports;
    report.first = group_applied(replica(1, "A"));
    node_group_touch(net->nodes[1].node, report.group);
    group_witness_take(replica(1, "A"), 2, &report);
    assert_has(end(c), "UNKNOWN");
    net->nodes[1].state_hangs = false;
    net_release(net);
    assert_only_damaged(1);
}

static void an_overruled_replica_is_heard_again_for_later_entries(void **state)
{
    struct net *net = *state;
    struct row row = {.kind = ROW_KV, .rev = 1, .value = kv_bytes_str("7")};
    struct peer_witness ask = {
        .group = group_named("A"), .verb = PEER_WITNESS_ASK, .first = 1000, .count = 1};

    stale(2, ROW_KV, "A1", "7");
    net_kill(net, 3);
    net->nodes[2].state_hangs = true; /* It does not find its damage. */
    /* An open question keeps the exchange with node 2 alive, as steady writes do. */
    group_witness_take(replica(1, "A"), 2, &ask);
    assert_string_equal(run(1, on(RPC_KV_INCR, "A1", "")), "101");
    assert_only_damaged(0);

    row.key = kv_bytes_str(key("A2"));
    row.slot = slot_of(row.key);
    mem_store_stale_row(net->nodes[1].store, group_named("A"), &row);
    assert_has(run(1, on(RPC_KV_INCR, "A2", "")), "UNKNOWN");
    assert_only_damaged(1);
}

static void silence_releases_no_result(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    checkpoint();
    net->hold = hold_reports;
    c = begin(1, within(60000, on(RPC_KV_INCR, "A1", "")));
    assert_waits(c, 10000);
    net->hold = NULL; /* The held reports are as good as lost. */
    assert_ends(c, "101");
    assert_only_damaged(0);
}

static void an_entry_in_doubt_delays_no_plain_write(void **state)
{
    struct net *net = *state;
    struct net_client *first, *second;

    checkpoint();
    first = stop_at(hold_reports, on(RPC_KV_INCR, "A1", ""));
    assert_string_equal(run(1, on(RPC_KV_PUT, "A2", "5")), "ok");
    second = begin(1, on(RPC_KV_INCR, "A2", "")); /* It reads nothing from the store. */
    assert_waits(second, 20);
    assert_false(is_answered(net, first));
    net_release(net);
    assert_ends(first, "101");
    assert_ends(second, "6");
}

static void a_value_in_doubt_is_neither_read_nor_evaluated(void **state)
{
    struct net *net = *state;
    struct net_client *incr, *get, *redis = net_connect(net, 1);

    stale(1, ROW_KV, "A1", "7");
    incr = stop_at(hold_reports, on(RPC_KV_INCR, "A1", ""));
    net_run_ms(net, 10);
    say(net, redis, "INCR %s\n", key("A1"));
    net_run_ms(net, 10);
    get = begin(1, on(RPC_KV_GET, "A1", ""));
    assert_waits(get, 20);
    net_release(net);
    assert_has(end(incr), "UNKNOWN");
    assert_in_range(strtol(end(get), NULL, 10), 101, 102);
    assert_has(hear(net, redis, 1), "102");
    assert_get(2, "A1", "102");
}

static void a_read_of_several_groups_shows_no_value_in_doubt(void **state)
{
    struct net *net = *state;
    struct net_client *incr, *read;

    stale(1, ROW_KV, "A1", "7");
    incr = stop_at(hold_reports, on(RPC_KV_INCR, "A1", ""));
    net_run_ms(net, 10);
    read = begin(1, txn("get A1 get B1"));
    assert_waits(read, 20);
    net_release(net);
    assert_has(end(incr), "UNKNOWN");
    assert_ends(read, "then 101 50");
}

static void a_read_that_waits_for_a_witness_is_not_starved(void **state)
{
    struct net *net = *state;
    struct net_client *incr, *late, *get, *put;

    checkpoint();
    incr = stop_at(hold_reports, on(RPC_KV_INCR, "A1", ""));
    net_run_ms(net, 10);
    late = begin(1, within(30, on(RPC_KV_GET, "A1", "")));
    get = begin(1, on(RPC_KV_GET, "A1", ""));
    assert_has(end(late), "before another replica confirmed");
    put = begin(1, on(RPC_KV_PUT, "A2", "5"));
    assert_waits(put, 20);
    net_release(net);
    assert_ends(incr, "101");
    assert_ends(get, "101");
    assert_ends(put, "ok");
}

static void a_result_in_doubt_ends_at_its_deadline(void **state)
{
    (void)state;
    checkpoint();
    assert_has(end(stop_at(hold_reports, within(200, on(RPC_KV_INCR, "A1", "")))),
               "no other replica has confirmed");
}

static void a_preview_from_before_a_checkpoint_confirms_nothing(void **state)
{
    uint8_t fingerprint[8] = {1};
    struct witness_preview preview = {
        .begin = 5, .end = 9, .base = 4, .fingerprints = kv_bytes(fingerprint, 8)};
    struct witness_reads reads = {0};

    (void)state;
    witness_reads_preview(&reads, &preview, 4, 4);
    witness_reads_add(&reads, 6, 4, preview.fingerprints);
    assert_true(witness_reads_are_confirmed(&reads));
    witness_reads_add(&reads, 7, 5, preview.fingerprints);
    assert_false(witness_reads_are_confirmed(&reads));
    witness_reads_close(&reads);
}

static void a_former_leader_waits_too(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    stale(1, ROW_KV, "A1", "7");
    c = stop_at(hold_reports, on(RPC_KV_INCR, "A1", ""));
    node_group_touch(net->nodes[1].node, group_named("A"));
    assert_int_equal(group_transfer(replica(1, "A"), 2), 0);
    assert_waits(c, 20);
    assert_false(group_leads(replica(1, "A")));
    net_release(net);
    assert_has(end(c), "UNKNOWN");
}

static bool hold_acknowledgments(struct net *net, const struct peer_frame *f)
{
    return hold_reports(net, f) || (f->head.kind == PEER_RAFT && f->head.to == 1);
}

static bool is_deposed(struct net *net, void *ctx)
{
    (void)net;
    return !group_leads(ctx);
}

static void an_entry_that_is_applied_after_the_deposal_is_in_doubt_too(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    stale(1, ROW_KV, "A1", "7");
    net_hang_states(net, true); /* No snapshot may replace the entry. */
    c = stop_at(hold_acknowledgments, within(60000, on(RPC_KV_INCR, "A1", "")));
    assert_true(net_run_until(net, is_deposed, replica(1, "A"), PATIENCE_MS));
    assert_false(is_answered(net, c));
    net->hold = NULL;
    assert_has(end(c), "no other replica has confirmed");
    net_hang_states(net, false);
    assert_only_damaged(1);
    assert_get(2, "A1", "101");
}

/* Only node 1 gets the entry of node 2, and so is elected next. */
static bool hold_all_but_node_1(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.to == 2 || (f->head.from == 2 && f->head.to == 3);
}

/* The new leader applies the entry of the first attempt without a witness. */
static void a_retry_is_not_answered_from_an_earlier_leaders_entry(void **state)
{
    struct rpc_request q = once("retry", on(RPC_KV_INCR, "A1", ""));
    struct net *net = *state;
    struct net_client *first;

    stale(1, ROW_KV, "A1", "7");
    node_group_touch(net->nodes[1].node, group_named("A"));
    assert_int_equal(group_transfer(replica(1, "A"), 2), 0);
    net_run_ms(net, 20);
    assert_true(group_leads(replica(2, "A")));
    net->hold = hold_all_but_node_1;
    first = begin(2, q);
    assert_waits(first, 5);
    net_kill(net, 2);
    assert_ends(first, "CLOSED");
    assert_has(run(1, q), "UNKNOWN");
    assert_only_damaged(1);
    assert_string_equal(run(3, q), "101");
}

static void a_lone_write_needs_no_further_round_trip(void **state)
{
    struct net *net = *state;
    uint64_t begin_ms, put_ms;

    checkpoint();
    net->delay_us = 10000;
    begin_ms = now_ms();
    assert_string_equal(run(1, on(RPC_KV_PUT, "A2", "x")), "ok");
    put_ms = now_ms() - begin_ms;
    assert_string_equal(run(1, on(RPC_KV_INCR, "A1", "")), "101");
    assert_true(now_ms() - begin_ms < 2 * put_ms + 10);
}

/* Sends the request with all rows in the store, and expects no question for it. */
static void assert_is_previewed(struct rpc_request q, const char *want)
{
    struct net_client *c;

    checkpoint();
    the_net->hold = count_questions;
    questions = 0;
    c = begin(1, q);
    assert_has(end(c), want);
    if (questions != 0) {
        fail_msg("%s needed a question", rpc_method_name(q.method));
    }
}

static struct rpc_request lock_request(enum rpc_method method, const char *name)
{
    struct rpc_request q = on(method, name, "");

    OPTION(q, owner, kv_bytes_str("me"));
    if (method == RPC_LOCK_ACQUIRE) {
        q.permits = 1;
        OPTION(q, ttl_ms, 600000);
    }
    return q;
}

static void previews_cover_each_kind_of_write(void **state)
{
    struct rpc_request q = on(RPC_KV_PUT, "A3", "1");
    char text[64];
    uint64_t token;

    (void)state;
    assert_is_previewed(on(RPC_KV_INCR, "A1", ""), "101");
    assert_is_previewed(once("a", on(RPC_KV_INCR, "A2", "")), "1");
    OPTION(q, ttl_ms, 600000);
    assert_string_equal(run(1, q), "ok");
    assert_is_previewed(on(RPC_KV_INCR, "A3", ""), "2");
    assert_is_previewed(once("b", on(RPC_KV_GETSET, "A3", "x")), "2");
    assert_is_previewed(once("c", txn("if A1 = 101 then del A2 get A3 add A4 v")),
                        "then ok x");
    assert_is_previewed(txn("put a1 x range A A9"), "then ok");
    assert_is_previewed(once("d", txn("incr A1 1 incr B1 1 put C2 x")),
                        "then 102 51 ok");
    assert_is_previewed(lock_request(RPC_LOCK_ACQUIRE, "A"), "ok");
    token = last.reply.lock_token;
    assert_is_previewed(fenced("A", token, on(RPC_KV_PUT, "A5", "x")), "ok");
    (void)snprintf(text, sizeof text, "put A6 x lease %llu", (unsigned long long)token);
    assert_is_previewed(txn(text), "then ok");
    assert_is_previewed(lock_request(RPC_LOCK_ACQUIRE, "A7"), "ok");
    assert_is_previewed(lock_request(RPC_LOCK_RELEASE, "A7"), "ok");
    assert_is_previewed(on(RPC_KV_DELRANGE, "A1", "A4"), "2");
}

static void concurrent_writes_need_no_question(void **state)
{
    static const char *const names[] = {"A1", "A2", "A3", "A4", "A5", "A6"};
    struct net_client *clients[KV_ARRAY_COUNT(names)];
    struct net *net = *state;

    checkpoint();
    net->hold = count_questions;
    net->delay_us = 10000;
    questions = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        clients[i] = begin(1, on(i % 2 == 0 ? RPC_KV_DEL : RPC_KV_INCR, names[i], ""));
        net_run_ms(net, 3);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_ends(clients[i], i % 2 == 0 ? "ok" : "1");
    }
    assert_int_equal(questions, 0);
}

static void plain_writes_get_no_preview(void **state)
{
    struct net *net = *state;

    checkpoint();
    net->hold = hold_reports;
    assert_string_equal(run(1, on(RPC_KV_PUT, "A2", "x")), "ok");
    assert_string_equal(run(1, on(RPC_KV_DEL, "A1", "")), "ok");
    assert_false(has_held(net, &(uint32_t){0}));
}

/* The voters keep a limited number of digests, and must not lose the one in doubt. */
static void the_log_grows_only_so_far_beyond_an_entry_in_doubt(void **state)
{
    const uint8_t id[PART_ID_BYTES] = {0};
    struct command own = {.kind = COMMAND_TXN_FORGET, .value = kv_bytes(id, sizeof id)};
    struct group *g = replica(1, "A");
    struct net *net = *state;
    struct net_client *incr, *put;
    raft_index last_allowed;

    checkpoint();
    incr = stop_at(hold_reports, within(60000, on(RPC_KV_INCR, "A1", "")));
    last_allowed = g->last.index + PEER_WITNESS_ENTRIES_MAX - 1;
    while (g->last.index < last_allowed - 1) {
        node_group_touch(net->nodes[1].node, g->id);
        assert_int_equal(group_propose(g, &own), 0);
        net_run_ms(net, g->last.index % 64 == 0 ? 2 : 0);
    }
    assert_string_equal(run(1, on(RPC_KV_PUT, "A2", "1")), "ok");
    put = begin(1, on(RPC_KV_PUT, "A2", "2"));
    assert_waits(put, 200);
    assert_int_equal(group_propose(g, &own), KV_EBUSY);
    assert_int_equal(g->last.index, last_allowed);
    net_release(net);
    assert_ends(incr, "101");
    assert_ends(put, "ok");
    node_group_touch(net->nodes[1].node, g->id);
    assert_int_equal(group_propose(g, &own), 0);
}

/* Below LEVEL_MIN, followers of kvd 0.8.0 agree on a digest of another kind. */
static void odd_digests_outvote_no_leader(void **state)
{
    static const uint8_t odd[PEER_WITNESS_DIGEST_BYTES] = {1};
    struct net *net = *state;
    struct group *g = node_group(net->nodes[1].node, group_named("A"));
    struct net_client *c;

    checkpoint();
    c = stop_at(hold_reports, within(60000, on(RPC_KV_INCR, "A1", "")));
    assert_waits(c, 100);
    for (uint32_t node = 2; node <= NODES; node++) {
        group_witness_take(g, node,
                           &(struct peer_witness){.verb = PEER_WITNESS_REPORT,
                                                  .first = group_applied(g),
                                                  .count = 1,
                                                  .digests = {odd, sizeof odd}});
    }
    assert_ends(c, "101");
    assert_only_damaged(0);
}

/* The client must be told a token that still has its lease of 300 ms. */
static void assert_holds_after(const char *name, uint64_t held_ms)
{
    struct rpc_request q = lock_request(RPC_LOCK_ACQUIRE, name);
    struct net_client *c;
    uint64_t token;

    OPTION(q, ttl_ms, 300);
    checkpoint();
    c = stop_at(hold_reports, within(20000, q));
    token = group_rev(replica(1, "A"));
    assert_waits(c, held_ms);
    net_release(the_net);
    assert_ends(c, "ok");
    assert_true(last.reply.acquired);
    assert_int_equal(last.reply.lock_token, token);
    q = on(RPC_LOCK_KEEPALIVE, name, "");
    q.token = last.reply.lock_token;
    assert_string_equal(run(1, q), "ok");
}

static void a_grant_that_is_held_back_keeps_its_lease(void **state)
{
    (void)state;
    assert_holds_after("A8", 100);
    assert_holds_after("A9", 3000);
}

static void a_grant_that_is_released_meanwhile_is_not_repeated(void **state)
{
    struct net_client *acquire, *release;

    checkpoint();
    acquire =
        stop_at(hold_reports, within(20000, lock_request(RPC_LOCK_ACQUIRE, "A9")));
    assert_waits(acquire, 10);
    release = begin(1, within(20000, lock_request(RPC_LOCK_RELEASE, "A9")));
    assert_waits(release, 10);
    net_release(*state);
    assert_ends(release, "ok");
    assert_ends(acquire, "ok");
    assert_false(last.reply.acquired);
}

/* Leaves an incr and a get at node 1 waiting for a witness. */
static void waiters_begin(uint32_t deadline_ms, struct net_client **out_incr,
                          struct net_client **out_get)
{
    checkpoint();
    *out_incr = stop_at(hold_reports, within(deadline_ms, on(RPC_KV_INCR, "A1", "")));
    net_run_ms(the_net, 10);
    *out_get = begin(1, within(deadline_ms, on(RPC_KV_GET, "A1", "")));
    net_run_ms(the_net, 10);
    assert_int_equal(replica(1, "A")->waiting.witnesses.count, 1);
    assert_int_equal(replica(1, "A")->waiting.witness_reads.count, 1);
}

static void a_replica_that_stops_ends_the_requests_that_wait(void **state)
{
    struct group *g = replica(1, "A");
    struct net_client *incr, *get;
    struct net *net = *state;

    waiters_begin(60000, &incr, &get);
    node_group_touch(net->nodes[1].node, g->id);
    group_halt(g, KV_EFORMAT, "a test");
    net_run_ms(net, 1);
    assert_int_equal(g->waiting.witnesses.count + g->waiting.witness_reads.count, 0);
    assert_has(end(incr), "UNKNOWN");
    assert_ends(get, "101"); /* From the next leader. */
    net_kill(net, 1);
}

static void a_node_may_end_while_requests_wait(void **state)
{
    struct net_client *incr, *get;

    waiters_begin(60000, &incr, &get);
    net_kill(*state, 1);
    assert_ends(incr, "CLOSED");
    assert_ends(get, "CLOSED");
    assert_get(2, "A1", "101");
}

static void a_former_leader_answers_the_requests_that_wait(void **state)
{
    struct net_client *incr, *get;
    struct net *net = *state;

    waiters_begin(60000, &incr, &get);
    node_group_touch(net->nodes[1].node, group_named("A"));
    assert_int_equal(group_transfer(replica(1, "A"), 2), 0);
    net_run_ms(net, 20);
    assert_false(group_leads(replica(1, "A")));
    net_release(net);
    assert_ends(incr, "101");
    assert_ends(get, "101");
}

static void an_isolated_leader_ends_the_requests_that_wait(void **state)
{
    struct net_client *incr, *get;

    waiters_begin(5000, &incr, &get);
    net_isolate(*state, 1, true);
    assert_has(end(incr), "UNKNOWN");
    (void)end(get);
    assert_int_not_equal(last.reply.error, 0);
    assert_false(group_leads(replica(1, "A")));
}

REDIS_TESTS_MAIN(CROSS_TEST(an_incr_is_not_answered_from_a_stale_row),
                 CROSS_TEST(a_transaction_does_not_miss_a_row),
                 CROSS_TEST(a_stale_decider_tears_no_transaction),
                 CROSS_TEST(a_stale_vote_decides_nothing),
                 CROSS_TEST(a_missing_decision_aborts_no_participant),
                 CROSS_TEST(a_held_lock_is_not_granted_again),
                 CROSS_TEST(redis_effects_of_a_stale_row_are_skipped),
                 CROSS_TEST(a_flush_does_not_trust_a_stale_range),
                 CROSS_TEST(a_wrong_delta_is_noticed_by_the_next_hot_write),
                 CROSS_TEST(a_stale_follower_delays_nothing),
                 CROSS_TEST(two_replicas_settle_it_by_their_sums),
                 CROSS_TEST(a_stale_leader_of_two_replicas_gives_way),
                 CROSS_TEST(a_dissent_outlasts_the_digest_of_its_voter),
                 CROSS_TEST(an_overruled_replica_is_heard_again_for_later_entries),
                 CROSS_TEST(silence_releases_no_result),
                 CROSS_TEST(an_entry_in_doubt_delays_no_plain_write),
                 CROSS_TEST(a_value_in_doubt_is_neither_read_nor_evaluated),
                 CROSS_TEST(a_read_of_several_groups_shows_no_value_in_doubt),
                 CROSS_TEST(a_read_that_waits_for_a_witness_is_not_starved),
                 CROSS_TEST(a_result_in_doubt_ends_at_its_deadline),
                 CROSS_TEST(a_preview_from_before_a_checkpoint_confirms_nothing),
                 CROSS_TEST(a_former_leader_waits_too),
                 CROSS_TEST(an_entry_that_is_applied_after_the_deposal_is_in_doubt_too),
                 CROSS_TEST(a_retry_is_not_answered_from_an_earlier_leaders_entry),
                 CROSS_TEST(a_lone_write_needs_no_further_round_trip),
                 CROSS_TEST(previews_cover_each_kind_of_write),
                 CROSS_TEST(concurrent_writes_need_no_question),
                 CROSS_TEST(plain_writes_get_no_preview),
                 CROSS_TEST(the_log_grows_only_so_far_beyond_an_entry_in_doubt),
                 CROSS_TEST(odd_digests_outvote_no_leader),
                 CROSS_TEST(a_grant_that_is_held_back_keeps_its_lease),
                 CROSS_TEST(a_grant_that_is_released_meanwhile_is_not_repeated),
                 CROSS_TEST(a_replica_that_stops_ends_the_requests_that_wait),
                 CROSS_TEST(a_node_may_end_while_requests_wait),
                 CROSS_TEST(a_former_leader_answers_the_requests_that_wait),
                 CROSS_TEST(an_isolated_leader_ends_the_requests_that_wait))
