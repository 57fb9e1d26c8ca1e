/* tests/server/watch/test_watch_mark.c - consistent watches and feeds on whole nodes.
 * Tier: ci */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "rpc/event.h"
#include "rpc/feature_level.h"
#include "server/apply/effect.h"
#include "server/cluster/balance.h"
#include "server/group/group.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_reshard_fixture.h"
#include "tests/lib/node_watch_fixture.h"

enum {
    MANY = 6,
    BULK_KEYS = EFFECTS_MAX + 200,
    BULK_LINE_KEYS = 20,
};

static int setup_many(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = MANY, .groups = 6, .replicas = 3});

    net_start_ready(net);
    net_run_ms(net, 1000);
    *state = net;
    return 0;
}

static uint64_t log_entries(struct net *net)
{
    uint64_t sum = 0;

    for (uint32_t i = 1; i < reshard_map(net)->groups_count; i++) {
        group_id id = reshard_map(net)->groups[i].id;

        sum += group_rev(node_group(net->nodes[net_leader(net, id)].node, id));
    }
    return sum;
}

static bool has_any_response(struct net *net, void *ctx)
{
    struct net_client **clients = ctx;

    return web_has_response(net, clients[0]) || web_has_response(net, clients[1]);
}

/* Writes one version after the other while a cache polls each node in turn, until there
 * are `count` of them and no resharding job runs. */
static void cache_follow(struct net *net, struct cache *cache, unsigned long count)
{
    struct net_client *writer = net_connect(net, 1);
    unsigned long written = 0;
    uint32_t turn = 0;
    bool is_writing = true;

    version_post(net, writer, ++written, 1);
    cache_poll(net, cache, 1, "");
    while (is_writing || cache->version < written) {
        assert_true(net_run_until(net, has_any_response,
                                  (struct net_client *[]){writer, cache->client},
                                  PATIENCE_MS));
        assert_true(turn < 5000 && written < 5000);
        if (web_has_response(net, cache->client)) {
            (void)cache_hear(net, cache);
            cache_poll(net, cache, 1 + ++turn % net->nodes_count, "");
            continue;
        }
        assert_response(web_hear(net, writer), 200, "");
        is_writing = written < count || reshard_map(net)->job != 0;
        if (is_writing) {
            net_run_ms(net, reshard_map(net)->job == 0       ? 0
                            : reshard_map(net)->move.id != 0 ? 10
                                                             : 200);
            version_post(net, writer, ++written, 1);
        }
    }
}

static const struct rpc_options plain = {0}, consistent = {.consistent = true};

/* ---- marks ---- */

static void each_mark_is_a_whole_version_on_any_node(void **state)
{
    struct net *net = *state;
    struct cache cache;

    cache_start(net, &cache);
    cache_follow(net, &cache, 60);
    assert_true(cache.marks_count > 2);
}

static void each_mark_is_a_whole_version_during_resharding(void **state)
{
    struct net *net = *state;
    struct cache cache;

    cache_start(net, &cache);
    reshard_start(net, "2-7");
    cache_follow(net, &cache, 10);
    assert_true(cache.marks_count > 2);
}

static void marks_go_on_at_a_node_with_a_hung_disk(void **state)
{
    struct net *net = *state;
    struct cache cache;

    cache_start(net, &cache);
    cache_follow(net, &cache, 1);
    cache_poll(net, &cache, 2, "");
    net_hang(net, 2, true);
    /* The replicas go on applying until their leaders' windows are full. */
    for (int i = 0; i < 400; i++) {
        char key[16];

        snprintf(key, sizeof key, "other%d", i);
        assert_int_equal(net_put(net, 1, key, "v"), 0);
        net_run_ms(net, 15); /* Meanwhile the node gives up its leaderships. */
    }
    for (unsigned long version = 2; version <= 3; version++) {
        uint64_t end_us = net->now_us + 4000 * 1000;

        version_write(net, version, 1);
        while (cache.version < version) {
            (void)cache_hear(net, &cache);
            assert_true(net->now_us < end_us);
            cache_poll(net, &cache, 2, "");
        }
    }
    net_hang(net, 2, false);
}

static void only_a_change_or_a_request_causes_a_mark(void **state)
{
    struct net *net = *state;
    struct cache cache;
    uint64_t entries;

    step_size_set(UINT32_MAX);
    cache_start(net, &cache);
    cache_poll(net, &cache, 2, ",'wait_ms':500");
    assert_int_equal(net_put(net, 1, "other", "v"), 0);
    assert_false(cache_hear(net, &cache));
    assert_int_equal(stats_of(net).snapshots, 0);

    entries = log_entries(net);
    cache_poll(net, &cache, 2, ",'mark_now':true");
    assert_true(net_run_until(net, web_has_response, cache.client, 10));
    assert_true(cache_hear(net, &cache));
    assert_int_equal(log_entries(net), entries);

    version_write(net, 1, 1);
    cache_poll(net, &cache, 2, ",'mark_now':true,'wait_ms':0");
    assert_true(cache_hear(net, &cache));
    assert_int_equal(cache.version, 1);
    assert_int_equal(stats_of(net).snapshots, 2);
    step_size_set(0);
}

static void watches_of_different_keys_share_a_snapshot(void **state)
{
    static const char *const prefixes[] = {"w/", "w/", "w", "x/", "y/"};
    struct stream streams[KV_ARRAY_COUNT(prefixes)];
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    uint64_t before;

    step_size_set(UINT32_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(prefixes); i++) {
        stream_open(net, &streams[i], 2, prefixes[i], consistent);
    }
    before = stats_of(net).snapshots;
    web_post(net, c, "kv.txn",
             "{'then':[['put','w/{t}','1'],['put','x/{t}','1'],['put','y/{t}','1']]}");
    assert_response(web_hear(net, c), 200, "");
    net_run_ms(net, 100);
    for (size_t i = 0; i < KV_ARRAY_COUNT(prefixes); i++) {
        stream_is(&streams[i], 1, 1);
    }
    assert_int_equal(stats_of(net).snapshots - before, 1);
    step_size_set(0);
}

/* The first watch's snapshot makes the second one wait for a pause. Its client then has
 * no room until its feed is beyond the snapshot. */
static void changes_of_other_keys_do_not_outdate_a_snapshot(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    struct stream all, first, second;
    struct rpc_request q;

    step_size_set(UINT32_MAX);
    stream_open(net, &all, 1, "", consistent);
    stream_open(net, &first, 1, "w/", now);
    net_disconnect(net, all.client); /* Its feed stays. */
    while (stats_of(net).snapshots == 0) {
        net_run_ms(net, 1);
    }
    stream_open(net, &second, 1, "w/", now);
    net_stall(second.client, true);
    second.client->queued = (uint64_t)2 * 1024 * 1024;
    rpc_request_init(&q, RPC_HELLO, 0);
    (void)net_ask(net, second.client, &q);
    net_run_ms(net, 100);
    assert_int_equal(net_put(net, 1, "other", "v"), 0);
    net_run_ms(net, 100);
    assert_int_equal(stats_of(net).marks, 1);
    net_stall(second.client, false);
    net_run_ms(net, 100);
    assert_int_equal(stats_of(net).marks, 2);
    assert_int_equal(stats_of(net).snapshots, 2);
    step_size_set(0);
}

/* Each poll ends at its size limit, and a further version is written before the
 * next. */
static void a_poller_that_never_catches_up_reaches_marks(void **state)
{
    struct net *net = *state;
    unsigned long written = 0;
    struct cache cache;

    step_size_set(1);
    cache_start(net, &cache);
    while (cache.marks_count < 2) {
        assert_true(written < 100);
        version_write(net, ++written, 1);
        cache_poll(net, &cache, 1 + (uint32_t)written % net->nodes_count, "");
        (void)cache_hear(net, &cache);
    }
    assert_true(cache.unmarked_count > 0);
    assert_true(cache.version < written);
    step_size_set(0);
}

static bool is_poll(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return memmem(frame->body.data, frame->body.len, "kv.watch", 8) != NULL;
}

/* The cache starts before the feed, so it polls the replicas itself. Those of other
 * nodes answer after version 2, and omit version 1. By then, another watch has caused a
 * snapshot of version 1, which the cache takes. */
static void a_mark_lacks_no_change_that_was_omitted_before_its_cut(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    struct stream other;
    struct cache cache;

    step_size_set(UINT32_MAX);
    cache_start(net, &cache);
    version_write(net, 1, 1);
    net_run_ms(net, 100);
    stream_open(net, &other, 1, "w/", plain);
    net_run_ms(net, 100);
    net_disconnect(net, other.client); /* Its feed stays. */

    net->hold = is_poll;
    cache_poll(net, &cache, 1, ",'coalesce':true,'mark_now':true");
    net_run_ms(net, 10);
    stream_open(net, &other, 1, "w/", now);
    net_run_ms(net, 200);
    net_disconnect(net, other.client);
    version_write(net, 2, 1);
    net_run_ms(net, 100);
    net_release(net);
    while (!cache_hear(net, &cache)) {
        assert_true(cache.unmarked_count < 10);
        cache_poll(net, &cache, 1, ",'coalesce':true");
    }
    assert_int_equal(cache.version, 1);
    step_size_set(0);
}

static void without_a_quorum_events_flow_unmarked(void **state)
{
    struct net *net = *state;
    uint32_t lost[2] = {0}, count = 0, node = 0;
    char key[] = "w/a";
    struct stream stream;

    for (uint32_t id = 1; id <= MANY; id++) {
        if (node_replica_on(net->nodes[1].node, 1, id) != 0 && count < 2) {
            lost[count++] = id;
        } else {
            node = id;
        }
    }
    stream_open(net, &stream, node, "w/", consistent);
    net_isolate(net, lost[0], true);
    net_isolate(net, lost[1], true);
    net_run_ms(net, 2000);
    while (node_replica_on(net->nodes[1].node, group_of(net, key), lost[0]) != 0 &&
           node_replica_on(net->nodes[1].node, group_of(net, key), lost[1]) != 0) {
        key[2]++;
    }
    assert_int_equal(net_put(net, node, key, "1"), 0);
    net_run_ms(net, 1200);
    stream_is(&stream, 1, 0);
    assert_int_equal(net_put(net, node, key, "2"), 0);
    net_run_ms(net, 60);
    stream_is(&stream, 2, 0);
    net_isolate(net, lost[0], false);
    net_isolate(net, lost[1], false);
    net_run_ms(net, 5000);
    stream_is(&stream, 2, 1);
}

/* The relay polls a group's leader, which then hears nothing, but is still heard. */
static void a_relay_leaves_a_replica_that_gets_no_polls(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    uint32_t deaf = leader_of(net, "w/0"), node = 1;
    struct stream first, second;

    while (node_replica_on(net->nodes[1].node, group_of(net, "w/0"), node) != 0) {
        node++;
    }
    stream_open(net, &first, node, "w/", plain);
    net_run_ms(net, 100);
    for (uint32_t id = 1; id <= MANY; id++) {
        net->cut[id][deaf] = id != deaf;
    }
    net_run_ms(net, 1500);
    assert_int_equal(net_put(net, node, "w/0", "v"), 0);
    stream_open(net, &second, node, "w/", now);
    net_run_ms(net, 1500);
    stream_is(&first, 1, 0);
    stream_is(&second, 1, 1);
}

/* The first snapshot is slow, but the next one no longer needs the distant node. */
static void a_distant_node_does_not_lengthen_the_pause_of_marks(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    uint32_t distant = leader_of(net, "w/0"), node = 1 + distant % net->nodes_count;
    struct stream first, second;

    /* Small steps cause no election. */
    while (net->nodes[distant].far_us < 400 * 1000) {
        net->nodes[distant].far_us += 25 * 1000;
        net_run_ms(net, 200);
    }
    stream_open(net, &first, node, "w/", now);
    while (stats_of(net).marks == 0 || balance_leading(net->nodes[distant].node) > 0) {
        assert_true(net->now_us < 60 * 1000 * 1000);
        net_run_ms(net, 10);
    }
    stream_open(net, &second, node, "w/", now);
    net_run_ms(net, 1100);
    stream_is(&second, 0, 1);
}

static void one_slot_needs_no_snapshot_of_all_groups(void **state)
{
    const struct rpc_options now = {
        .consistent = true, .mark_now = true, .has = RPC_OPT(mark_now)};
    struct net *net = *state;
    struct stream streams[MANY];

    for (uint32_t i = 0; i < MANY; i++) {
        stream_open(net, &streams[i], i + 1, "{t}", now);
    }
    net_run_ms(net, 100);
    for (uint32_t n = 0; n < 3; n++) {
        for (uint32_t i = 0; i < MANY; i++) {
            stream_is(&streams[i], n, n + 1);
        }
        assert_int_equal(net_put(net, 1, "{t}k", "v"), 0);
        net_run_ms(net, 100);
    }
    assert_int_equal(stats_of(net).snapshots, 0);
}

static void more_watches_of_a_slot_than_share_a_read_get_their_marks(void **state)
{
    struct net *net = *state;
    struct stream streams[257];

    step_size_set(UINT32_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_open(net, &streams[i], 1, "{t}", consistent);
    }
    assert_int_equal(net_put(net, 1, "{t}k", "v"), 0);
    net_run_ms(net, 100);
    for (size_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_is(&streams[i], 1, 1);
    }
    step_size_set(0);
}

static bool is_txn_end(struct net *net, const struct peer_frame *frame)
{
    (void)net;
    return memmem(frame->body.data, frame->body.len, "txn.end", 7) != NULL;
}

/* The put of {t}b is later than a transaction whose part in that slot is
 * outstanding. */
static void a_mark_of_one_slot_waits_for_a_decided_transaction(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *reader = net_connect(net, 1);
    struct stream stream;
    char key[] = "a";

    while (leader_of(net, key) == leader_of(net, "{t}")) {
        key[0]++;
    }
    stream_open(net, &stream, 1, "{t}", consistent);
    net->hold = is_txn_end;
    web_post(net, c, "kv.txn", "{'then':[['put','%s','1'],['put','{t}a','1']]}", key);
    net_run_ms(net, 20);
    web_post(net, reader, "kv.get", "{'key':'%s'}", key);
    assert_response(web_hear(net, reader), 200, "'value':'1'");
    assert_int_equal(net_put(net, 1, "{t}b", "1"), 0);
    net_run_ms(net, 50);
    stream_is(&stream, 0, 0);
    net->hold = NULL;
    net_release(net);
    net_run_ms(net, 100);
    stream_is(&stream, 2, 1);
}

static void marks_keep_their_interval_while_events_flow(void **state)
{
    const struct rpc_options slow = {
        .consistent = true, .mark_ms = 1000, .has = RPC_OPT(mark_ms)};
    struct net *net = *state;
    struct stream wide, slot;

    stream_open(net, &wide, 2, "", slow);
    stream_open(net, &slot, 2, "{t}", slow);
    for (uint32_t n = 1; n <= 5; n++) {
        assert_int_equal(net_put(net, 1, "{t}k", "v"), 0);
        net_run_ms(net, 300);
        stream_is(&wide, n, n >= 4);
        stream_is(&slot, n, n >= 4);
    }
    net_run_ms(net, 5000);
    stream_is(&wide, 5, 2);
    stream_is(&slot, 5, 2);
}

/* Sends `command` for the keys {t}0, {t}1 and so on, each followed by `value`. */
static void bulk_say(struct net *net, struct net_client *c, const char *command,
                     const char *value)
{
    for (int at = 0; at < BULK_KEYS; at += BULK_LINE_KEYS) {
        char line[512];
        size_t len = 0;

        for (int i = at; i < at + BULK_LINE_KEYS; i++) {
            len +=
                (size_t)snprintf(line + len, sizeof line - len, " {t}%d%s", i, value);
        }
        say(net, c, "%s%s\n", command, line);
    }
    assert_no_errors(net, c, BULK_KEYS / BULK_LINE_KEYS);
}

static void no_mark_splits_a_revision_of_several_notifications(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct stream wide, slot;

    step_size_set(UINT32_MAX);
    bulk_say(net, c, "mset", " v");
    stream_open(net, &wide, 1, "", consistent);
    stream_open(net, &slot, 1, "{t}", consistent);
    assert_asks(c, "multi", "+OK");
    bulk_say(net, c, "unlink", "");
    say(net, c, "exec\n");
    assert_no_errors(net, c, 1);
    net_run_ms(net, 200);
    stream_is(&wide, BULK_KEYS, 1);
    stream_is(&slot, BULK_KEYS, 1);
    assert_int_equal(wide.marked_count, BULK_KEYS);
    assert_int_equal(slot.marked_count, BULK_KEYS);
    step_size_set(0);
}

/* Writes `count` values of 900 kB. */
static void large_write(struct net *net, int count)
{
    struct net_client *c = net_connect(net, 1);

    for (int i = 0; i < count; i++) {
        say(net, c, "setrange w/{t}%d 900000 x\n", i);
        assert_no_errors(net, c, 1);
    }
}

/* Changes those values in one revision. */
static void large_append(struct net *net, int count)
{
    struct net_client *c = net_connect(net, 1);

    assert_asks(c, "multi", "+OK");
    for (int i = 0; i < count; i++) {
        say(net, c, "append w/{t}%d x\n", i);
        assert_no_errors(net, c, 1);
    }
    say(net, c, "exec\n");
    assert_no_errors(net, c, 1);
    net_run_ms(net, 500);
}

static void a_revision_may_exceed_a_response(void **state)
{
    struct net *net = *state;
    struct stream direct, relayed;

    step_size_set(UINT32_MAX);
    large_write(net, 10);
    stream_open(net, &direct, 1, "w/", plain);
    stream_open(net, &relayed, 1, "w/", consistent);
    large_append(net, 10);
    stream_is(&direct, 10, 0);
    stream_is(&relayed, 10, 1);
    assert_int_equal(relayed.marked_count, 10);
    step_size_set(0);
}

/* With a step size of 3, the feed keeps both notifications of five deletions, and only
 * the last ones of forty. One reader stays, and one joins afterwards. */
static void no_reader_of_a_feed_misses_a_part_of_a_revision(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    step_size_set(3);
    for (uint32_t count = 5; count <= 40; count += 35) {
        struct stream stream;
        struct cache cache;
        uint32_t polled_count = 0;
        char keys[512] = "";
        const char *said;

        for (uint32_t i = 0; i < count; i++) {
            char *key = keys + strlen(keys);

            (void)snprintf(key, 16, " w/{t}%u", i);
            assert_int_equal(net_put(net, 1, key + 1, "v"), 0);
        }
        net_run_ms(net, 100);
        stream_open(net, &stream, 1, "w/", consistent);
        cache_start(net, &cache);
        say(net, c, "del%s\n", keys);
        assert_no_errors(net, c, 1);
        net_run_ms(net, 200);
        stream_is(&stream, count, 1);
        cache_poll(net, &cache, 1, "");
        for (said = web_hear(net, cache.client); (said = strstr(said, "'del'"));
             said++) {
            polled_count++;
        }
        assert_int_equal(polled_count, count);
        net_disconnect(net, stream.client);
    }
    step_size_set(0);
}

static void bad_options_and_positions_are_refused(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    assert_response(web_call(net, c, "kv.watch", "{'key':'k','mark_now':true}"), 400,
                    "consistent");
    assert_response(
        web_call(net, c, "kv.watch", "{'prefix':'','consistent':true,'group':1}"), 400,
        "group");
    assert_response(web_call(net, c, "kv.watch",
                             "{'key':'k','consistent':true,'pos':'0201000707'}"),
                    400, "corrupted");
}

/* ---- feeds ---- */

static void further_watches_and_polls_use_the_feed(void **state)
{
    struct net *net = *state;
    struct stream streams[10];
    struct cache cache;
    uint32_t open;

    step_size_set(UINT32_MAX);
    stream_open(net, &streams[0], 1, "w/", plain);
    net_run_ms(net, 100);
    open = stats_of(net).open;
    for (size_t i = 1; i < KV_ARRAY_COUNT(streams); i++) {
        stream_open(net, &streams[i], 1, i % 2 == 0 ? "w/" : "w/1", plain);
    }
    cache_start(net, &cache);
    cache_poll(net, &cache, 1, "");
    net_run_ms(net, 100);
    assert_int_equal(stats_of(net).open, open + KV_ARRAY_COUNT(streams));

    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(net_put(net, 1, "unwatched", "v"), 0);
    }
    assert_int_equal(stats_of(net).events, 0);
    version_write(net, 1, 1);
    assert_true(cache_hear(net, &cache));
    net_run_ms(net, 100);
    for (size_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_is(&streams[i], i % 2 == 0 ? KEYS : 1, 0);
        net_disconnect(net, streams[i].client);
    }
    net_run_ms(net, WATCH_FEED_LINGER_MS - 200);
    assert_int_not_equal(stats_of(net).open, 0);
    net_run_ms(net, 400);
    assert_int_equal(stats_of(net).open, 0);
    step_size_set(0);
}

static void many_prefixes_share_few_feeds_and_miss_nothing(void **state)
{
    struct net *net = *state;
    struct stream streams[12];
    char key[16];

    step_size_set(3);
    for (uint32_t n = 0; n < KV_ARRAY_COUNT(streams); n++) {
        (void)snprintf(key, sizeof key, "%s/%u/", n % 2 == 0 ? "app" : "svc", n);
        stream_open(net, &streams[n], 1, key, plain);
        for (uint32_t i = 0; i <= n; i++) {
            (void)snprintf(key, sizeof key, "%s/%u/%u", i % 2 == 0 ? "app" : "svc", i,
                           n);
            assert_int_equal(net_put(net, 2, key, "v"), 0);
        }
    }
    net_run_ms(net, 500);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(streams); i++) {
        stream_is(&streams[i], (uint32_t)KV_ARRAY_COUNT(streams) - i, 0);
    }
    assert_in_range(stats_of(net).open, 1, KV_ARRAY_COUNT(streams) + 3 * (1 + 6));
    step_size_set(0);
}

static void a_slow_reader_delays_nobody_and_misses_nothing(void **state)
{
    struct net *net = *state;
    struct stream slow, fast;
    struct rpc_request q;

    step_size_set(UINT32_MAX);
    stream_open(net, &slow, 1, "w/", plain);
    stream_open(net, &fast, 1, "w/", plain);
    net_stall(slow.client, true);
    slow.client->queued = (uint64_t)2 * 1024 * 1024;
    rpc_request_init(&q, RPC_HELLO, 0);
    (void)net_ask(net, slow.client, &q); /* With the reply, the node sees the queue. */
    for (uint32_t n = 1; n <= 3; n++) {
        version_write(net, n, 1);
        net_run_ms(net, 100);
        stream_is(&fast, n * KEYS, 0);
    }
    net_run_ms(net, 61000); /* The feed drops its old notes. */
    net_stall(slow.client, false);
    net_run_ms(net, 200);
    stream_is(&slow, 3 * KEYS, 0);
    step_size_set(0);
}

static void a_ttl_runs_while_its_event_is_in_the_feed(void **state)
{
    const struct rpc_options ttl = {.ttl = true, .has = RPC_OPT(ttl)};
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct stream stream;
    struct cache cache;

    step_size_set(UINT32_MAX);
    stream_open(net, &stream, 1, "w/", ttl);
    cache_start(net, &cache);
    assert_response(
        web_call(net, c, "kv.put", "{'key':'w/0','value':'1','ttl_ms':9000}"), 200, "");
    net_run_ms(net, 4000);
    stream_is(&stream, 1, 0);
    assert_in_range(stream.ttl_ms, 8800, 9000);
    web_post(net, c, "kv.watch", "{'prefix':'w/','ttl':true,'pos':'%s'}", cache.pos);
    assert_in_range(strtoul(web_field(web_hear(net, c), "ttl_ms"), NULL, 10), 4800,
                    5100);
    step_size_set(0);
}

static void keyspace_notifications_work_on_every_node_after_resharding(void **state)
{
    struct net *net = *state;
    struct net_client *writer = net_connect(net, 1);

    reshard_to(net, "1-7");
    net_run_ms(net, 2000);
    for (uint32_t node = 1; node <= MANY; node++) {
        struct net_client *c = net_connect(net, node);

        assert_asks(c, "subscribe __keyevent@0__:set",
                    "*3 subscribe __keyevent@0__:set :1");
        for (uint32_t i = 0; i < 30; i++) {
            say(net, writer, "set k%u v\n", i);
            assert_no_errors(net, writer, 1);
            assert_formatted(hear(net, c, 1), "*3 message __keyevent@0__:set k%u", i);
        }
        net_disconnect(net, c);
    }
}

#define MANY_TEST(name) cmocka_unit_test_setup_teardown(name, setup_many, teardown)

REDIS_TESTS_MAIN(REDIS_TEST(each_mark_is_a_whole_version_on_any_node),
                 MANY_TEST(each_mark_is_a_whole_version_during_resharding),
                 REDIS_TEST(marks_go_on_at_a_node_with_a_hung_disk),
                 MANY_TEST(only_a_change_or_a_request_causes_a_mark),
                 REDIS_TEST(watches_of_different_keys_share_a_snapshot),
                 REDIS_TEST(changes_of_other_keys_do_not_outdate_a_snapshot),
                 MANY_TEST(a_poller_that_never_catches_up_reaches_marks),
                 MANY_TEST(a_mark_lacks_no_change_that_was_omitted_before_its_cut),
                 MANY_TEST(without_a_quorum_events_flow_unmarked),
                 MANY_TEST(a_relay_leaves_a_replica_that_gets_no_polls),
                 REDIS_TEST(a_distant_node_does_not_lengthen_the_pause_of_marks),
                 MANY_TEST(one_slot_needs_no_snapshot_of_all_groups),
                 ALONE_TEST(more_watches_of_a_slot_than_share_a_read_get_their_marks),
                 REDIS_TEST(a_mark_of_one_slot_waits_for_a_decided_transaction),
                 REDIS_TEST(marks_keep_their_interval_while_events_flow),
                 ALONE_TEST(no_mark_splits_a_revision_of_several_notifications),
                 ALONE_TEST(no_reader_of_a_feed_misses_a_part_of_a_revision),
                 ALONE_TEST(a_revision_may_exceed_a_response),
                 ALONE_TEST(bad_options_and_positions_are_refused),
                 MANY_TEST(further_watches_and_polls_use_the_feed),
                 MANY_TEST(many_prefixes_share_few_feeds_and_miss_nothing),
                 MANY_TEST(a_slow_reader_delays_nobody_and_misses_nothing),
                 MANY_TEST(a_ttl_runs_while_its_event_is_in_the_feed),
                 MANY_TEST(keyspace_notifications_work_on_every_node_after_resharding))
