/* tests/server/request/test_index_read.c - linearizable reads that followers answer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/state.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/node_parts.h"
#include "server/request/router.h"
#include "tests/lib/node_net.h"

static void get_at(struct net *net, uint32_t node, const char *key,
                   struct net_answer *out)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str(key);
    (void)net_call_once(net, node, &q, out);
}

static uint64_t forwards(struct net *net, uint32_t node)
{
    struct router_stats stats;

    router_stats_get(net->nodes[node].node->router, &stats);
    return stats.forwards;
}

static bool batch_count(struct net *net, const struct peer_frame *frame)
{
    *(uint32_t *)net->lose_ctx += frame->head.kind == PEER_READ_INDEX;
    return false;
}

/* Whichever node is written to, the others know it at once, and answer themselves. */
static void a_follower_sees_what_was_just_written(void **state)
{
    struct net *net = net_ready(3, 2);
    uint32_t own = 0;
    char value[16];
    struct net_answer a;

    (void)state;
    for (uint32_t i = 0; i < 60; i++) {
        snprintf(value, sizeof value, "%u", i);
        assert_int_equal(net_put(net, 1 + i % 3, "k", value), 0);
        get_at(net, 1 + (i + 1) % 3, "k", &a);
        assert_int_equal(a.error, 0);
        assert_string_equal(a.value, value);
        assert_int_equal(a.at.level, RPC_LINEARIZABLE);
        assert_int_equal(a.at.age_ms, 0);
        own += a.at.node == 1 + (i + 1) % 3;
    }
    assert_int_equal(own, 60);
    net_free(net);
}

static void one_question_serves_all_reads_of_a_turn(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t node = net_leader(net, 1) % 3 + 1;
    struct net_client *c = net_connect(net, node);
    struct kv_bytes message;
    struct rpc_request q;
    uint64_t before;
    uint32_t answers = 0, batches = 0;
    struct buf all;

    (void)state;
    assert_int_equal(net_put(net, node, "k", "v"), 0);
    net->lose_ctx = &batches;
    net->hold = batch_count;
    before = forwards(net, node);
    buf_init(&all, 1 << 20);
    for (uint32_t i = 0; i < 100; i++) {
        rpc_request_init(&q, RPC_KV_GET, i);
        q.key = kv_bytes_str("k");
        rpc_request_encode(&all, &q);
    }
    net_send(net, c, all.data, all.len);
    net_run_ms(net, 100);
    while (net_take(c, &message)) {
        answers++;
    }
    assert_int_equal(answers, 100);
    assert_int_equal(batches, 1);
    assert_int_equal(forwards(net, node) - before, 0);
    buf_close(&all);
    net_free(net);
}

/* A turn that gave something to readers took 2 ms. */
static bool let_time_pass(struct net *net, void *ctx)
{
    struct node *n = net->nodes[*(const uint32_t *)ctx].node;

    net->now_us += n->served_bytes > 0 ? 2000 : 0;
    n->served_bytes = 0;
    return false;
}

/* Large values are given out over many turns; the leader is not asked for them. */
static void reads_that_wait_their_turn_stay_here(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t node = net_leader(net, 1) % 3 + 1;
    struct net_client *c = net_connect(net, node);
    uint8_t *value = kv_mem_zalloc(900 * 1000);
    uint64_t before = forwards(net, node);
    struct kv_bytes message;
    struct rpc_request q;
    uint32_t answers = 0;
    struct buf all;

    (void)state;
    buf_init(&all, 1 << 20);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str("k");
    q.value = kv_bytes(value, 900 * 1000);
    rpc_request_encode(&all, &q);
    net_send(net, c, all.data, all.len);
    net_run_ms(net, 100);
    assert_true(net_take(c, &message));
    buf_reset(&all);
    for (uint32_t i = 0; i < 70; i++) {
        rpc_request_init(&q, RPC_KV_GET, i);
        q.key = kv_bytes_str("k");
        rpc_request_encode(&all, &q);
    }
    net_send(net, c, all.data, all.len);
    (void)net_run_until(net, let_time_pass, &node, 1000);
    while (net_take(c, &message)) {
        answers++;
        assert_true(message.len > 900 * 1000);
    }
    assert_int_equal(answers, 70);
    assert_int_equal(forwards(net, node) - before, 1); /* The put. */
    kv_mem_free(value);
    buf_close(&all);
    net_free(net);
}

/* Raft's messages to one node are lost; everything else arrives. */
static bool lose_raft(struct net *net, uint32_t from, uint32_t to,
                      struct kv_bytes frames)
{
    (void)from;
    return to == *(const uint32_t *)net->lose_ctx && frames.len > 5 &&
           frames.data[5] == PEER_RAFT;
}

/* A follower that has not heard of the last writes lets the leader answer. */
static void a_follower_that_lags_leaves_it_to_the_leader(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t leader = net_leader(net, 1);
    uint32_t node = leader % 3 + 1;
    struct net_answer a;

    (void)state;
    assert_int_equal(net_put(net, leader, "k", "old"), 0);
    net_run_ms(net, 100);
    net->lose_ctx = &node;
    net->lose = lose_raft;
    assert_int_equal(net_put(net, leader, "k", "new"), 0);
    get_at(net, node, "k", &a);
    assert_int_equal(a.error, 0);
    assert_string_equal(a.value, "new");
    assert_int_not_equal(a.at.node, node);
    net_free(net);
}

static void a_read_outlives_the_leader(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t leader = net_leader(net, 1);
    struct net_answer a;

    (void)state;
    assert_int_equal(net_put(net, leader, "k", "v"), 0);
    net_kill(net, leader);
    get_at(net, leader % 3 + 1, "k", &a);
    assert_int_equal(a.error, 0);
    assert_string_equal(a.value, "v");
    net_free(net);
}

/* ---- frames between nodes ---- */

static bool frame_count(struct net *net, const struct peer_frame *frame)
{
    (void)frame;
    ++*(uint32_t *)net->lose_ctx;
    return false;
}

/* Returns the frames that a request causes. Its reply must contain `wanted`. Heartbeats
 * can fall into an attempt, so the lowest count of several is taken. */
static uint32_t frames_of(struct net *net, uint32_t node, struct kv_bytes request,
                          const char *wanted)
{
    uint32_t least = UINT32_MAX, count;

    net->lose_ctx = &count;
    net->hold = frame_count;
    for (uint32_t i = 0; i < 5; i++) {
        struct net_client *c = net_connect(net, node);

        count = 0;
        net_send(net, c, request.data, request.len);
        net_run_ms(net, 5);
        least = KV_MIN(least, count);
        assert_non_null(memmem(c->in.data, c->in.len, wanted, strlen(wanted)));
        net_disconnect(net, c);
    }
    net->hold = NULL;
    return least;
}

static uint32_t frames_of_rpc(struct net *net, uint32_t node,
                              const struct rpc_request *q, const char *wanted)
{
    uint32_t count;
    struct buf b;

    buf_init(&b, 1024);
    rpc_request_encode(&b, q);
    count = frames_of(net, node, buf_bytes(&b), wanted);
    buf_close(&b);
    return count;
}

/* Takes the lock "l", and returns its keepalive. */
static struct rpc_request lock_take(struct net *net, uint32_t node)
{
    struct rpc_decoder decoder;
    struct rpc_reply reply;
    struct rpc_request q;

    net_request_of(&q, RPC_LOCK_ACQUIRE);
    q.key = kv_bytes_str("l");
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(net_call(net, net_connect(net, node), &q, &decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    rpc_request_init(&q, RPC_LOCK_KEEPALIVE, 0);
    q.key = kv_bytes_str("l");
    q.token = reply.lock_token;
    rpc_decoder_close(&decoder);
    return q;
}

static void assert_frames_through_follower(uint32_t voters, uint32_t frames)
{
    static const char redis[] = "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
    static const char http[] = "GET /v1/kv/k HTTP/1.1\r\nHost: localhost\r\n\r\n";
    struct net *net = net_new(
        &(struct net_options){.nodes = voters, .groups = 1, .replicas = voters});
    struct rpc_request get, keepalive;
    uint32_t node;

    net_start_ready(net);
    net_run_ms(net, 1000);
    node = net_leader(net, 1) % voters + 1;
    assert_int_equal(net_put(net, node, "k", "stored"), 0);
    keepalive = lock_take(net, node);
    rpc_request_init(&get, RPC_KV_GET, 0);
    get.key = kv_bytes_str("k");
    assert_int_equal(frames_of_rpc(net, node, &get, "stored"), frames);
    assert_int_equal(frames_of(net, node, kv_bytes_str(redis), "stored"), frames);
    assert_int_equal(frames_of(net, node, kv_bytes_str(http), "stored"), frames);
    assert_int_equal(frames_of_rpc(net, node, &keepalive, "ttl_ms"), frames);
    get.options.deadline_ms = 50; /* Too short for a question: it is forwarded. */
    get.options.has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    assert_int_equal(frames_of_rpc(net, node, &get, "stored"), frames);
    net_free(net);
}

static void a_follower_of_three_voters_needs_two_frames(void **state)
{
    (void)state;
    assert_frames_through_follower(3, 2);
}

static void a_follower_of_five_voters_needs_a_round(void **state)
{
    (void)state;
    assert_frames_through_follower(5, 2 + 2 * 4);
}

/* ---- batches ---- */

enum {
    GROUPS = 12,
};

/* Three nodes, each of which leads some groups. */
static struct net *net_of_many_groups(void)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 3, .groups = GROUPS, .replicas = 3});
    uint32_t leaders = 0;

    net_start_ready(net);
    net_run_ms(net, 1000);
    for (group_id id = 1; id <= GROUPS; id++) {
        leaders |= 1u << net_leader(net, id);
    }
    assert_int_equal(leaders, 0xe);
    assert_int_equal(net_put(net, 1, "k", "stored"), 0);
    net_run_ms(net, 200);
    return net;
}

/* Returns the first group after `after` that the node leads. */
static group_id group_led_by(struct net *net, uint32_t node, group_id after)
{
    do {
        assert_true(++after <= GROUPS);
    } while (net_leader(net, after) != node);
    return after;
}

static struct rpc_request range_of_all(void)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_RANGE, 0);
    return q;
}

static void a_range_needs_two_frames_for_each_other_node(void **state)
{
    struct net *net = net_of_many_groups();
    struct rpc_request q = range_of_all();

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    assert_int_equal(frames_of_rpc(net, 1, &q, "stored"), 4);
    net_free(net);
    step_size_set(0);
}

/* Appends a get of a key of this group. */
static void get_encode(struct net *net, group_id group, struct buf *b)
{
    struct rpc_request q;
    char key[16];
    uint32_t i = 0;

    rpc_request_init(&q, RPC_KV_GET, group);
    do {
        snprintf(key, sizeof key, "%u", i++);
        q.key = kv_bytes_str(key);
    } while (net->nodes[1].node->map.slots[slot_of(q.key)] != group);
    rpc_request_encode(b, &q);
}

static void a_failing_group_delays_no_other_of_its_batch(void **state)
{
    struct net *net = net_of_many_groups();
    group_id failing = group_led_by(net, 2, 0), other = group_led_by(net, 2, failing);
    struct group *g = node_group(net->nodes[2].node, failing);
    struct net_client *c = net_connect(net, 1);
    uint32_t batches = 0, msgid;
    struct kv_bytes message, tail;
    struct buf b;

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    buf_init(&b, 1024);
    get_encode(net, failing, &b);
    get_encode(net, other, &b);
    net->lose_ctx = &batches;
    net->hold = batch_count;
    g->handing_over = true;
    net_send(net, c, b.data, b.len);
    net_run_ms(net, 3);
    assert_int_equal(batches, 1);
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_response_split(message, &msgid, &tail), 0);
    assert_int_equal(msgid, other);
    assert_false(net_take(c, &message));
    g->handing_over = false;
    assert_true(net_run_until(net, net_has_reply, c, 1000));
    assert_true(net_take(c, &message));
    assert_int_equal(rpc_response_split(message, &msgid, &tail), 0);
    assert_int_equal(rpc_tail_error(tail, &message), 0);
    buf_close(&b);
    net_free(net);
    step_size_set(0);
}

static bool hold_raft(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_RAFT;
}

static void followers_impair(struct net *net, group_id group, bool is_impaired)
{
    for (uint32_t node = 2; node <= 3; node++) {
        node_group(net->nodes[node].node, group)->raft->impaired = is_impaired;
    }
}

static void a_leader_that_no_follower_confirms_needs_a_round(void **state)
{
    struct net *net = net_of_many_groups();
    group_id group = group_led_by(net, 1, 0);
    struct net_client *c = net_connect(net, 1);
    struct rpc_request q = range_of_all();

    (void)state;
    net->hold = hold_raft;
    followers_impair(net, group, true);
    (void)net_ask(net, c, &q);
    assert_false(net_run_until(net, net_has_reply, c, 20));
    followers_impair(net, group, false);
    net_release(net);
    assert_true(net_run_until(net, net_has_reply, c, 20));
    assert_non_null(memmem(c->in.data, c->in.len, "stored", 6));
    net_free(net);
}

static bool hold_reply(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_READ_INDEX_REPLY;
}

static void a_late_reply_answers_no_later_batch(void **state)
{
    struct net *net = net_ready(3, 1);
    uint32_t leader = net_leader(net, 1), node = leader % 3 + 1;
    struct net_client *c = net_connect(net, node);
    struct rpc_request q;
    struct net_answer a;

    (void)state;
    assert_int_equal(net_put(net, leader, "k", "old"), 0);
    net->hold = hold_reply;
    get_at(net, node, "k", &a);
    assert_string_equal(a.value, "old");
    assert_int_equal(a.at.node, leader);
    net->lose_ctx = &node;
    net->lose = lose_raft;
    assert_int_equal(net_put(net, leader, "k", "new"), 0);
    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str("k");
    (void)net_ask(net, c, &q);
    net_run_ms(net, 3);
    net_release(net);
    assert_true(net_run_until(net, net_has_reply, c, 1000));
    assert_non_null(memmem(c->in.data, c->in.len, "new", 3));
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_follower_sees_what_was_just_written),
        cmocka_unit_test(one_question_serves_all_reads_of_a_turn),
        cmocka_unit_test(reads_that_wait_their_turn_stay_here),
        cmocka_unit_test(a_follower_that_lags_leaves_it_to_the_leader),
        cmocka_unit_test(a_read_outlives_the_leader),
        cmocka_unit_test(a_follower_of_three_voters_needs_two_frames),
        cmocka_unit_test(a_follower_of_five_voters_needs_a_round),
        cmocka_unit_test(a_range_needs_two_frames_for_each_other_node),
        cmocka_unit_test(a_failing_group_delays_no_other_of_its_batch),
        cmocka_unit_test(a_leader_that_no_follower_confirms_needs_a_round),
        cmocka_unit_test(a_late_reply_answers_no_later_batch),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/index_read", tests, NULL, NULL);
}
