/* tests/server/watch/test_watch_ticket.c - marks that take longer than a poll, or are
 * overdue.
 * Tier: ci */
#include <stdlib.h>

#include "server/watch/watch_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_watch_fixture.h"

static const struct rpc_options consistent = {.consistent = true};

/* Sends one poll. Returns the response, and keeps its position. */
static const char *poll_call(struct net *net, uint32_t node, const char *options,
                             char pos[POS_BYTES])
{
    struct net_client *c = net_connect(net, node);
    const char *said;

    web_post(net, c, "kv.watch", "{'consistent':true,'pos':'%s',%s}", pos, options);
    assert_true(net_run_until(net, web_has_response, c, 11000));
    said = web_hear(net, c);
    if (strtol(said, NULL, 10) == 200) {
        (void)snprintf(pos, POS_BYTES, "%s", web_field(said, "pos"));
    }
    net_disconnect(net, c);
    return said;
}

/* Delays the requests of snapshots. */
static bool is_read(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return frame->head.kind == PEER_READ_INDEX ||
           memmem(frame->body.data, frame->body.len, "kv.range", 8) != NULL ||
           memmem(frame->body.data, frame->body.len, "txn.read", 8) != NULL ||
           memmem(frame->body.data, frame->body.len, "kv.txn", 6) != NULL;
}

static const char *const short_polls[] = {"'prefix':'w/','wait_ms':1",
                                          "'key':'w/0','wait_ms':1"};

/* Reads advance only between polls. Those go to one node, or alternate between the two
 * that do not lead w/0. */
static void a_mark_arrives_although_no_poll_outlasts_a_snapshot(void **state)
{
    struct net *net = *state;

    step_size_set(UINT32_MAX);
    for (uint32_t row = 0; row < 4; row++) {
        uint32_t leader = leader_of(net, "w/0"), count = 0;
        const char *said = "";
        struct cache cache;

        cache_start(net, &cache);
        assert_int_equal(net_put(net, 1, "w/0", "v"), 0);
        net_run_ms(net, 2000);
        while (strstr(said, "'mark':true") == NULL) {
            uint64_t begin_us = net->now_us;

            assert_true(count++ < 5);
            net->hold = is_read;
            said = poll_call(net, 1 + (leader + (row < 2 ? 0 : count % 2)) % 3,
                             short_polls[row % 2], cache.pos);
            assert_in_range(net->now_us - begin_us, 0, 110 * 1000);
            net_release(net);
            net_run_ms(net, 300);
        }
        assert_true(count > 1);
        assert_response(said, 200, "'key':'w/0'");
    }
    step_size_set(0);
}

static void a_new_request_does_not_take_the_cut_of_an_earlier_one(void **state)
{
    struct net *net = *state;
    struct cache cache;

    cache_start(net, &cache);
    net->hold = is_read;
    cache_poll(net, &cache, 1, ",'mark_now':true,'wait_ms':1");
    assert_false(cache_hear(net, &cache));
    net_release(net);
    net_run_ms(net, 300);
    version_write(net, 1, 1);
    for (const char *now = ",'mark_now':true"; cache.marks_count == 0; now = "") {
        cache_poll(net, &cache, 1, now);
        (void)cache_hear(net, &cache);
    }
    assert_int_equal(cache.version, 1);
}

/* The node's latest snapshot fits the position, but predates the write. */
static void a_resumed_request_does_not_take_a_cut_from_before_it(void **state)
{
    struct net *net = *state;
    struct cache cache;

    step_size_set(UINT32_MAX);
    cache_start(net, &cache);
    cache_poll(net, &cache, 1, ",'mark_now':true");
    assert_true(cache_hear(net, &cache));
    version_write(net, 1, 1);
    net->hold = is_read;
    cache_poll(net, &cache, 1, ",'mark_now':true,'wait_ms':1");
    assert_false(cache_hear(net, &cache));
    cache_poll(net, &cache, 1, ",'wait_ms':1");
    assert_false(cache_hear(net, &cache));
    net_release(net);
    cache_poll(net, &cache, 1, "");
    assert_true(cache_hear(net, &cache));
    assert_int_equal(cache.version, 1);
    step_size_set(0);
}

/* The node keeps one ticket. */
static void a_poll_whose_ticket_was_dropped_gets_its_mark(void **state)
{
    struct net *net = *state;
    uint32_t node = 1 + leader_of(net, "w/0") % 3;
    struct net_client *readers[3];
    struct cache caches[3];

    for (size_t i = 0; i < 3; i++) {
        cache_start(net, &caches[i]);
    }
    step_size_set(1);
    assert_int_equal(net_put(net, 1, "w/0", "v"), 0);
    net_run_ms(net, 100);
    for (size_t i = 0; i < 3; i++) {
        net->hold = is_read;
        assert_response(poll_call(net, node, short_polls[1], caches[i].pos), 200,
                        "'events':[]");
        net_release(net);
        net_run_ms(net, 100);
        assert_int_equal(net->nodes[node].node->watches->tickets.count, 1);
    }
    for (size_t i = 0; i < 3; i++) {
        readers[i] = net_connect(net, node);
        web_post(net, readers[i], "kv.watch",
                 "{'key':'w/0','consistent':true,'pos':'%s'}", caches[i].pos);
    }
    for (size_t i = 0; i < 3; i++) {
        assert_response(web_hear(net, readers[i]), 200, "'mark':true");
    }
    step_size_set(0);
}

/* Polls beside steady writes until the node refuses. Returns how long that took. */
static uint64_t refusal_ms(struct net *net, uint32_t node, const char *options,
                           char pos[POS_BYTES])
{
    uint64_t begin_us = net->now_us;
    const char *said;

    do {
        assert_true(net->now_us - begin_us < 12 * 1000 * 1000);
        assert_int_equal(net_put(net, 1, "w/0", "v"), 0);
        net_run_ms(net, 200);
        said = poll_call(net, node, options, pos);
        assert_null(strstr(said, "'mark':true"));
    } while (strtol(said, NULL, 10) == 200);
    assert_response(said, 503, "'error':'NO_LEADER'");
    return (net->now_us - begin_us) / 1000;
}

/* Released clients warn only if all nodes keep refusing. */
static void polls_fail_on_each_node_while_their_mark_is_overdue(void **state)
{
    struct net *net = *state;
    uint32_t node = 1 + leader_of(net, "w/0") % 3, count = 0;
    struct cache cache;

    step_size_set(UINT32_MAX);
    cache_start(net, &cache);
    net->hold = is_read;
    assert_in_range(refusal_ms(net, node, short_polls[0], cache.pos), 10000, 11000);
    assert_in_range(refusal_ms(net, 1 + node % 3, short_polls[0], cache.pos), 2000,
                    3000);
    assert_in_range(refusal_ms(net, node, "'prefix':'w/'", cache.pos), 0, 500);
    net_release(net);
    while (strstr(poll_call(net, node, short_polls[0], cache.pos), "'mark':true") ==
           NULL) {
        assert_true(count++ < 10);
        net_run_ms(net, 500);
    }
    net_run_ms(net, 70 * 1000); /* The other node's ticket expires. */
    assert_int_equal(stats_of(net).bytes, 0);
    step_size_set(0);
}

/* Each snapshot takes 0.7 s, and is followed by a pause of a second. */
static void a_watch_outlasts_a_long_queue_of_snapshots(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    struct stream streams[10];

    step_size_set(UINT32_MAX);
    net->hold = is_read;
    for (size_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_open(net, &streams[i], 1, (char[]){(char)('a' + i), 0}, now);
    }
    step_size_set(1);
    for (uint32_t i = 0; i < 30; i++) {
        net->hold = is_read;
        net_run_ms(net, 700);
        net_release(net);
        assert_true(i != 15 || stats_of(net).marks < KV_ARRAY_COUNT(streams));
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_is(&streams[i], 0, 1);
    }
    step_size_set(0);
}

static void only_a_stream_whose_mark_is_overdue_ends(void **state)
{
    const struct rpc_options rare = {
        .consistent = true, .mark_ms = 60000, .has = RPC_OPT(mark_ms)};
    struct net *net = *state;
    struct stream overdue, quiet, later;
    struct kv_bytes message;

    stream_open(net, &overdue, 1, "w/", consistent);
    stream_open(net, &quiet, 1, "x/", consistent);
    stream_open(net, &later, 1, "w/", rare);
    net->hold = is_read;
    assert_int_equal(net_put(net, 1, "w/0", "v"), 0);
    net_run_ms(net, 9900);
    stream_is(&overdue, 1, 0);
    net_run_ms(net, 400);
    do {
        assert_true(net_take(overdue.client, &message));
    } while (memmem(message.data, message.len, "NO_LEADER", 9) == NULL);
    stream_is(&quiet, 0, 0);
    stream_is(&later, 1, 0);
    net_release(net);
}

REDIS_TESTS_MAIN(REDIS_TEST(a_mark_arrives_although_no_poll_outlasts_a_snapshot),
                 REDIS_TEST(a_new_request_does_not_take_the_cut_of_an_earlier_one),
                 REDIS_TEST(a_resumed_request_does_not_take_a_cut_from_before_it),
                 REDIS_TEST(a_poll_whose_ticket_was_dropped_gets_its_mark),
                 REDIS_TEST(polls_fail_on_each_node_while_their_mark_is_overdue),
                 REDIS_TEST(a_watch_outlasts_a_long_queue_of_snapshots),
                 REDIS_TEST(only_a_stream_whose_mark_is_overdue_ends))
