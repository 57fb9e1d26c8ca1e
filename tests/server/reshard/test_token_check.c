/* tests/server/reshard/test_token_check.c - the token test, and reads at every
 * consistency level on whole nodes while slots move. */
#include "common/base/arena.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "rpc/token.h"
#include "server/group/group_internal.h"
#include "server/reshard/group_move.h"
#include "server/reshard/token_check.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 40,
    NODES = 3,
    PATIENCE_MS = 60000,
};

static struct net *net;
static struct rpc_decoder decoder;
static struct rpc_reply reply;
static struct net_client *clients[NODES + 1];
static uint32_t short_pages; /* Ended by hidden rows: KEYS is below the limit. */

static struct map *map_at(uint32_t node)
{
    return &net->nodes[node].node->map;
}

static struct group *group_on(uint32_t node, group_id group)
{
    return node_group(net->nodes[node].node, group);
}

/* Valid until the next call. */
static const char *key_of(uint32_t i)
{
    static char key[16];

    (void)snprintf(key, sizeof key, "k%05u", i);
    return key;
}

/* Returns the error of `reply`. */
static int call(uint32_t node, struct rpc_request *q)
{
    assert_int_equal(net_call(net, clients[node], q, &decoder, &reply), 0);
    assert_int_equal(reply.at.version, 0);
    return reply.error;
}

static void call_ok(uint32_t node, struct rpc_request *q)
{
    if (call(node, q) != 0) {
        fail_msg("%s: %.*s", rpc_method_name(q->method), (int)reply.error_detail.len,
                 (const char *)reply.error_detail.data);
    }
}

/* Every key has the value "old" and a lock of the same name. */
static void start(uint32_t groups)
{
    net = net_ready(NODES, groups);
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    for (uint32_t node = 1; node <= NODES; node++) {
        clients[node] = net_connect(net, node);
    }
    for (uint32_t i = 0; i < KEYS; i++) {
        struct rpc_request q;

        assert_int_equal(net_put(net, 1, key_of(i), "old"), 0);
        rpc_request_init(&q, RPC_LOCK_ACQUIRE, 0);
        q.key = q.options.owner = kv_bytes_str(key_of(i));
        q.options.ttl_ms = 10 * PATIENCE_MS;
        q.options.has = RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms);
        call_ok(1, &q);
    }
    net_run_ms(net, 200);
}

static int teardown(void **state)
{
    (void)state;
    for (uint32_t node = 1; node <= NODES; node++) {
        node_check(net->nodes[node].node, false);
    }
    step_size_set(0);
    rpc_decoder_close(&decoder);
    net_free(net);
    return 0;
}

static struct rpc_request read_of(enum rpc_method method, enum rpc_level level)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.options.level = level;
    q.options.has = level == RPC_LINEARIZABLE ? 0 : RPC_OPT_BIT(RPC_OPT_level);
    return q;
}

/* Returns the error of `reply`. */
static int get(uint32_t node, uint32_t key, enum rpc_level level, struct kv_bytes token)
{
    struct rpc_request q = read_of(RPC_KV_GET, level);

    q.key = kv_bytes_str(key_of(key));
    q.options.token = token;
    q.options.deadline_ms = 1000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms) |
                     (token.len > 0 ? RPC_OPT_BIT(RPC_OPT_token) : 0);
    return call(node, &q);
}

/* ---- the token test ---- */

static bool passes(group_id group, uint64_t rev, group_id except)
{
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    size_t len = token_make(map_at(1)->cluster, group, rev, token);

    return token_check_passes(net->nodes[1].node, kv_bytes(token, len), except);
}

static void a_position_passes_only_below_the_gap(void **state)
{
    uint64_t gap;

    (void)state;
    start(2);
    gap = group_rev(group_on(1, 2)) + MOVE_REV_GAP;
    assert_true(passes(2, gap - 1, 0));
    assert_false(passes(2, gap, 0));
    assert_false(passes(2, gap, 1));
    assert_true(passes(2, gap, 2));
    assert_true(passes(MAP_GROUP_META, UINT64_MAX, 0));
    assert_false(passes(3, 1, 0));
    map_at(1)->last_group = 3; /* Group 3 is retired. */
    assert_true(passes(3, UINT64_MAX, 0));
    assert_false(passes(4, 1, 0));
}

/* ---- reads during a job ---- */

static void assert_lists_all(uint32_t node, enum rpc_method method,
                             enum rpc_level level)
{
    struct rpc_request q = read_of(method, level);
    uint8_t next[KV_BOUND_BYTES_MAX];
    uint32_t seen = 0;

    do {
        call_ok(node, &q);
        for (uint32_t i = 0; i < reply.items.count; i++) {
            struct rpc_item item;

            rpc_reply_item_get(&reply, i, &item);
            assert_true(kv_bytes_equal(item.key, kv_bytes_str(key_of(seen++))));
        }
        if (reply.more) {
            assert_true(kv_bytes_compare(reply.next, q.begin) > 0);
            q.begin =
                kv_bytes(memcpy(next, reply.next.data, reply.next.len), reply.next.len);
            short_pages++;
        }
    } while (reply.more);
    assert_int_equal(method == RPC_KV_COUNT ? reply.count : seen, KEYS);
}

static bool is_moving(struct net *unused, void *ctx)
{
    (void)unused, (void)ctx;
    return map_at(1)->move.id != 0;
}

/* Reads without a pause during each move, and now and then in between. */
static void read_through_job(const char *ids, enum rpc_method method)
{
    static const enum rpc_level levels[] = {RPC_LINEARIZABLE, RPC_SESSION, RPC_STALE,
                                            RPC_QUORUM};
    uint64_t end_us = net->now_us + (uint64_t)PATIENCE_MS * 1000;
    uint64_t layout = map_at(1)->layout;

    reshard_start(net, ids);
    for (uint32_t i = 0; map_at(1)->job != MAP_JOB_NONE || map_at(1)->layout == layout;
         i++) {
        uint32_t node = 1 + i % NODES;

        assert_true(net->now_us < end_us);
        if (method == RPC_KV_GET) {
            assert_int_equal(get(node, i / 4 % KEYS, levels[i % 4], kv_bytes(NULL, 0)),
                             0);
            assert_true(kv_bytes_equal(reply.value, kv_bytes_str("old")));
        } else {
            assert_lists_all(node, method,
                             levels[method == RPC_LOCK_LIST ? 0 : i / NODES % 3]);
        }
        net_run_us(net, 500);
        (void)net_run_until(net, is_moving, NULL, 250);
    }
}

static void ranges_return_every_key_once(void **state)
{
    (void)state;
    start(1);
    read_through_job("1-2", RPC_KV_RANGE);
    step_size_set(8); /* A group stops after as many hidden rows. */
    short_pages = 0;
    read_through_job("2", RPC_KV_RANGE);
    assert_true(short_pages > 0 || step_size(KEYS) == KEYS);
}

static void counts_and_lock_lists_cover_every_slot_once(void **state)
{
    (void)state;
    start(1);
    step_size_set(8);
    read_through_job("1-2", RPC_KV_COUNT);
    short_pages = 0;
    read_through_job("2", RPC_LOCK_LIST);
    assert_true(short_pages > 0 || step_size(KEYS) == KEYS);
}

static void gets_find_their_key_at_every_level(void **state)
{
    (void)state;
    start(1);
    read_through_job("2", RPC_KV_GET);
}

/* ---- a handoff that a node has missed ---- */

static bool has_released(struct net *unused, void *ctx)
{
    (void)unused;
    for (uint32_t node = 1; node <= NODES; node++) {
        if (group_on(node, 1)->move_state->handoff_index != 0 &&
            group_is_leader(group_on(node, 1))) {
            *(uint32_t *)ctx = node;
            return true;
        }
    }
    return false;
}

static bool has_switched(struct net *unused, void *ctx)
{
    (void)unused;
    return map_at(*(uint32_t *)ctx)->layout != 0;
}

/* Runs until group 1's leader has appended RELEASE, and returns that node. */
static uint32_t run_to_release(void)
{
    uint32_t leader = 0;

    start(1);
    reshard_start(net, "1-2");
    assert_true(net_run_until(net, is_moving, NULL, PATIENCE_MS));
    reshard_run_until(net, has_released, &leader);
    return leader;
}

static uint32_t key_find(uint32_t node, bool moves)
{
    uint32_t key = 0;

    while (map_move_has_slot(&map_at(node)->move, slot_of(kv_bytes_str(key_of(key)))) !=
           moves) {
        key++;
    }
    assert_true(key < KEYS);
    return key;
}

static void a_node_that_missed_a_handoff_serves_no_newer_session(void **state)
{
    uint32_t leader = run_to_release(), cut = leader % NODES + 1;
    uint32_t moved = key_find(leader, true), kept = key_find(leader, false);
    struct rpc_request q = read_of(RPC_KV_PUT, RPC_LINEARIZABLE);
    uint8_t bytes[TOKEN_ONE_BYTES_MAX];
    struct kv_bytes token, none = kv_bytes(NULL, 0);

    (void)state;
    net_isolate(net, cut, true);
    assert_true(net_run_until(net, has_switched, &leader, PATIENCE_MS));
    assert_int_equal(group_version(group_on(cut, 1)), 0);
    q.key = kv_bytes_str(key_of(moved));
    q.value = kv_bytes_str("new");
    call_ok(leader, &q);
    token = kv_bytes(
        bytes, token_make(map_at(1)->cluster, reply.at.group, reply.at.rev, bytes));

    assert_int_equal(get(cut, moved, RPC_SESSION, none), 0);
    assert_true(kv_bytes_equal(reply.value, kv_bytes_str("old")));
    assert_int_not_equal(get(cut, moved, RPC_SESSION, token), 0);
    q = read_of(RPC_KV_RANGE, RPC_SESSION);
    q.options.token = token;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_token);
    assert_int_not_equal(call(cut, &q), 0);

    /* The map arrives before the entries. */
    *map_at(cut) = *map_at(leader);
    assert_int_not_equal(get(cut, kept, RPC_SESSION, none), 0);
    assert_int_equal(get(cut, kept, RPC_STALE, none), 0);
    assert_int_not_equal(get(cut, moved, RPC_STALE, none), 0);

    net_isolate(net, cut, false);
    net_run_ms(net, 3000);
    assert_int_equal(get(cut, moved, RPC_SESSION, token), 0);
    assert_true(kv_bytes_equal(reply.value, kv_bytes_str("new")));
    assert_int_equal(reply.at.level, RPC_SESSION);
    assert_int_equal(reply.at.node, cut);
}

static void a_quorum_read_follows_its_slot(void **state)
{
    uint32_t leader = run_to_release();

    (void)state;
    assert_int_equal(map_at(leader)->layout, 0);
    assert_int_equal(get(leader, key_find(leader, true), RPC_QUORUM, kv_bytes(NULL, 0)),
                     0);
    assert_int_equal(reply.at.group, 2);
    assert_true(kv_bytes_equal(reply.value, kv_bytes_str("old")));
}

static void a_range_waits_while_slots_have_no_owner(void **state)
{
    struct rpc_request q = read_of(RPC_KV_RANGE, RPC_LINEARIZABLE);
    uint32_t leader = run_to_release();
    group_id source = 1;

    (void)state;
    reshard_run_until(net, reshard_has_handed_off, &source);
    for (uint32_t node = 1; node <= NODES; node++) {
        net_hang(net, node, true); /* ACQUIRE cannot commit. */
    }
    q.options.deadline_ms = 100;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(call(leader, &q), KV_ETIMEOUT);
    for (uint32_t node = 1; node <= NODES; node++) {
        net_hang(net, node, false);
    }
    assert_lists_all(leader, RPC_KV_RANGE, RPC_LINEARIZABLE);
}

static void an_unsettled_group_serves_no_local_or_quorum_read(void **state)
{
    static const enum rpc_level levels[] = {RPC_SESSION, RPC_STALE, RPC_QUORUM};
    uint32_t follower;

    (void)state;
    start(1);
    follower = net_leader(net, 1) % NODES + 1;
    for (size_t i = 0; i < KV_ARRAY_COUNT(levels); i++) {
        assert_int_equal(get(follower, 0, levels[i], kv_bytes(NULL, 0)), 0);
        assert_int_equal(reply.at.level, levels[i]);
    }
    map_at(follower)->last_group = 2;
    map_at(follower)->move = (struct map_move){.from = 1, .is_unsettled = true};
    assert_int_equal(get(follower, 0, RPC_QUORUM, kv_bytes(NULL, 0)), KV_ETIMEOUT);
    for (size_t i = 0; i < 2; i++) { /* The leader's node knows of no rescue. */
        assert_int_equal(get(follower, 0, levels[i], kv_bytes(NULL, 0)), 0);
        assert_int_equal(reply.at.node, net_leader(net, 1));
    }
}

int main(int argc, char **argv)
{
#define TEST(name) cmocka_unit_test_teardown(name, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_position_passes_only_below_the_gap),
        TEST(ranges_return_every_key_once),
        TEST(counts_and_lock_lists_cover_every_slot_once),
        TEST(gets_find_their_key_at_every_level),
        TEST(a_node_that_missed_a_handoff_serves_no_newer_session),
        TEST(a_quorum_read_follows_its_slot),
        TEST(a_range_waits_while_slots_have_no_owner),
        TEST(an_unsettled_group_serves_no_local_or_quorum_read),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/token_check", tests, NULL, NULL);
}
