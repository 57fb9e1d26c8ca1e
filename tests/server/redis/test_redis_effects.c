/* tests/server/redis/test_redis_effects.c - whole nodes: keyspace events, Unix expiry
 * times, and what watches see of splices and bulk deletes. */
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/event.h"
#include "server/apply/effect.h"
#include "server/history/history_disk.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

/* ---- keyspace events ---- */

/* Checks the payloads of the subscriber's next messages, and that no more follow. */
static void assert_messages(struct net *net, struct net_client *c, const char *want)
{
    char got[256] = "";
    size_t len = 0;

    net_run_ms(net, 200);
    while (has_answer(net, c)) {
        len += (size_t)snprintf(got + len, sizeof got - len, "%s",
                                strrchr(hear(net, c, 1), ' '));
    }
    assert_string_equal(got + (len > 0), want);
}

static void every_node_sends_the_events_of_all_classes(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *subscribers[NODES + 1];

    for (uint32_t id = 1; id <= NODES; id++) {
        subscribers[id] = net_connect(net, id);
        (void)ask(net, subscribers[id], "psubscribe __keyspace@*");
    }
    assert_asks(c, "config set notify-keyspace-events Kgh", "+OK");
    /* The key exists neither before nor after the entry. */
    assert_has(ask(net, c, "multi\nsadd k 1\nsrem k 1\nincr k\ndel k\nexec"), "*4 :1");
    assert_asks(c, "hset h a 1 b 2\nhdel h a\nexpire h 9", ":2 :1 :1");
    for (uint32_t id = 1; id <= NODES; id++) {
        assert_messages(net, subscribers[id],
                        "sadd srem del incrby del hset hdel expire");
    }
}

static void events_that_exceed_their_entry_are_named_by_type(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1), *subscriber = net_connect(net, 2);

    (void)ask(net, subscriber, "psubscribe __keyspace@*");
    assert_asks(c,
                "select 1\n"
                "eval \"for k=1,2 do redis.call('set',k,string.rep('x',752000)) end "
                "for i=1,8000 do redis.call('incr','n') end return 1\" 0",
                "+OK :1");
    assert_messages(net, subscriber, "set set set");
}

static void a_subscriber_stays_connected_while_the_groups_bootstrap(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = 4, .replicas = 3});
    struct net_client *subscriber;

    (void)state;
    net_start_all(net);
    subscriber = net_connect(net, 3);
    assert_has(ask(net, subscriber, "psubscribe __keyspace@*"), "psubscribe");
    assert_false(net_is_ready(net, NULL));
    assert_true(net_run_until(net, net_is_ready, NULL, 5000));
    net_run_ms(net, 1000);
    assert_true(subscriber->open);
    assert_asks(net_connect(net, 1), "sadd k 1", ":1");
    assert_messages(net, subscriber, "sadd");
    net_free(net);
}

/* ---- expiry times ---- */

static void a_unix_expiry_time_survives_a_failover_and_a_move(void **state)
{
    struct net *net = *state;
    char key[RESHARD_KEY_BYTES];
    struct net_client *c;
    uint32_t leader;

    reshard_key(net, "k", 0, 4, 1, 3, key);
    leader = leader_of(net, key);
    c = net_connect(net, follower_of(net, key));
    say(net, c, "set %s v pxat 4000000000001\n", key);
    assert_no_errors(net, c, 1);
    net_kill(net, leader);
    net_run_ms(net, 3000);
    assert_int_equal(net_start(net, leader), 0);
    reshard_to(net, "1-3");
    for (uint32_t id = 1; id <= NODES; id++) {
        c = net_connect(net, id);
        say(net, c, "pexpiretime %s\n", key);
        assert_string_equal(hear(net, c, 1), ":4000000000001");
    }
}

/* ---- watches ---- */

struct watcher {
    struct net_client *client;
    struct rpc_decoder decoder;
    uint8_t pos[256];
    size_t pos_len;
};

static void watcher_open(struct net *net, struct watcher *w)
{
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str("{db1}");
    q.options.prefix = q.options.prev = true;
    q.options.pos = kv_bytes(w->pos, w->pos_len);
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix) | RPC_OPT_BIT(RPC_OPT_prev) |
                    (w->pos_len > 0 ? RPC_OPT_BIT(RPC_OPT_pos) : 0);
    w->client = net_connect(net, 1);
    assert_int_equal(net_call(net, w->client, &q, &w->decoder, &reply), 0);
    assert_int_equal(reply.error, 0);
    w->pos_len = reply.pos.len;
    memcpy(w->pos, reply.pos.data, reply.pos.len);
}

/* Returns the next notification that has changes. */
static struct rpc_events watcher_next(struct net *net, struct watcher *w)
{
    struct rpc_event first = {.type = RPC_EVENT_PROGRESS};
    struct kv_bytes message;
    struct rpc_events events;

    for (int ms = 0; first.type == RPC_EVENT_PROGRESS; ms++) {
        assert_true(ms < 2000);
        if (net_take(w->client, &message)) {
            assert_int_equal(rpc_events_decode(&w->decoder, message, &events), 0);
            rpc_event_get(&events, 0, &first);
        } else {
            net_run_ms(net, 1);
        }
    }
    assert_int_not_equal(first.type, RPC_EVENT_END);
    return events;
}

/* Returns a hash of the values and previous values of the next `count` events. */
static uint64_t watcher_hash(struct net *net, struct watcher *w, uint32_t count)
{
    uint64_t hash = 0;

    while (count > 0) {
        struct rpc_events events = watcher_next(net, w);
        struct rpc_event e;

        for (uint32_t i = 0; i < events.events.count; i++, count--) {
            rpc_event_get(&events, i, &e);
            hash = kv_hash64_seed(e.value.data, e.value.len, hash);
            hash = e.has_prev ? kv_hash64_seed(e.prev.data, e.prev.len, hash) : hash;
        }
    }
    return hash;
}

static void the_history_on_disk_stores_a_changed_collection_once(void **state)
{
    enum {
        MEMBER_BYTES = 20000,
        CHANGES = 60
    };
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
    struct watcher live = {0};
    struct net_client *c;
    uint64_t hash;

    (void)state;
    net->nodes[1].config.history_disk_bytes = 64 * 1024 * 1024;
    net_start_ready(net);
    net_run_ms(net, 1000);
    assert_int_equal(rpc_decoder_init(&live.decoder), 0);
    watcher_open(net, &live);
    c = net_connect(net, 1);
    assert_asks(c, "select 1", "+OK");
    for (int i = 0; i < CHANGES; i++) {
        if (i == 0) {
            say_large(net, c, "sadd", "s", MEMBER_BYTES);
        } else if (i % 30 == 1) { /* The second SET makes a base outdated. */
            say_large(net, c, "set", "t", 1100);
        } else if (i % 2 == 0) {
            say(net, c, "setrange t %d %d\n", i * 17, i);
        } else {
            say(net, c, i % 6 == 1 ? "srem s %d\n" : "sadd s %d\n",
                i % 6 == 1 ? i - 4 : i);
        }
        (void)hear_raw(net, c);
    }
    hash = watcher_hash(net, &live, CHANGES);
    net_run_ms(net, 2500);
    assert_in_range(history_disk_stats(net->nodes[1].node->history_disk).bytes,
                    MEMBER_BYTES, 8 * MEMBER_BYTES);
    net_kill(net, 1);
    net_start_ready(net);
    net_run_ms(net, 1000);
    watcher_open(net, &live);
    assert_int_equal(watcher_hash(net, &live, CHANGES), hash);
    rpc_decoder_close(&live.decoder);
    net_free(net);
}

/* A block refers to at most 256 keys, and a batch notes at most 256 splices. */
static void the_history_on_disk_stores_further_splices_whole(void **state)
{
    static const uint32_t spans[][2] = {{1, 260}, {1, 200}, {61, 260}, {1, 260}};
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
    struct watcher live = {0};
    struct net_client *c;
    uint32_t changes = 0;
    uint64_t hash;

    (void)state;
    net->nodes[1].config.history_disk_bytes = 64 * 1024 * 1024;
    net->nodes[1].config.history_bytes_max = 8 * 1024 * 1024;
    net_start_ready(net);
    net_run_ms(net, 1000);
    assert_int_equal(rpc_decoder_init(&live.decoder), 0);
    watcher_open(net, &live);
    c = net_connect(net, 1);
    assert_asks(c, "select 1", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(spans); i++) {
        say(net, c, "eval \"for k=%u,%u do redis.call('setrange',k,%zu,k) end\" 0\n",
            spans[i][0], spans[i][1], 1100 - 100 * i);
        assert_no_errors(net, c, 1);
        changes += spans[i][1] - spans[i][0] + 1;
    }
    hash = watcher_hash(net, &live, changes);
    net_run_ms(net, 2500);
    net_kill(net, 1);
    net_start_ready(net);
    net_run_ms(net, 1000);
    watcher_open(net, &live);
    assert_int_equal(watcher_hash(net, &live, changes), hash);
    rpc_decoder_close(&live.decoder);
    net_free(net);
}

static void a_watch_receives_a_bulk_delete_in_parts(void **state)
{
    enum {
        KEYS = EFFECTS_MAX + 3000,
        LINE_KEYS = 20
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct watcher w = {0};
    struct rpc_events events;

    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    assert_asks(c, "select 1", "+OK");
    for (int pass = 0; pass < 2; pass++) {
        if (pass == 1) {
            assert_int_equal(rpc_decoder_init(&w.decoder), 0);
            watcher_open(net, &w);
            assert_asks(c, "multi", "+OK");
        }
        for (int at = 0; at < KEYS; at += LINE_KEYS) {
            char line[256] = "";
            size_t len = 0;

            for (int i = at; i < at + LINE_KEYS; i++) {
                len += (size_t)snprintf(line + len, sizeof line - len, " %d%s", i,
                                        pass == 0 ? " v" : "");
            }
            say(net, c, "%s%s\n", pass == 0 ? "mset" : "unlink", line);
        }
        assert_no_errors(net, c, KEYS / LINE_KEYS);
    }
    say(net, c, "exec\n");
    assert_no_errors(net, c, 1);
    assert_asks(c, "dbsize", ":0");
    events = watcher_next(net, &w);
    assert_int_equal(events.events.count, EFFECTS_MAX);
    w.pos_len = events.pos.len;
    memcpy(w.pos, events.pos.data, events.pos.len);
    assert_int_equal(watcher_next(net, &w).events.count, KEYS - EFFECTS_MAX);
    watcher_open(net, &w); /* The first part's position skips no delete. */
    (void)watcher_hash(net, &w, KEYS);
    rpc_decoder_close(&w.decoder);
    step_size_set(0);
}

/* A block ends at 4 MiB of first versions, or at 32 MiB of decoded changes. */
static void the_history_on_disk_splits_splices_of_large_values(void **state)
{
    enum {
        KEYS = 5,
        CHANGES = 2 * KEYS + 20
    };
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});
    struct watcher live = {0};
    struct net_client *c;
    uint64_t hashes[CHANGES];

    (void)state;
    net->nodes[1].config.history_disk_bytes = 1024 * 1024 * 1024;
    net->nodes[1].config.history_bytes_max = 64 * 1024 * 1024;
    net_start_ready(net);
    net_run_ms(net, 1000);
    assert_int_equal(rpc_decoder_init(&live.decoder), 0);
    watcher_open(net, &live);
    c = net_connect(net, 1);
    assert_asks(c, "select 1", "+OK");
    for (int i = 0; i < CHANGES; i++) {
        say(net, c, "setrange %d %d x\n", i < 2 * KEYS ? i % KEYS : 4, 1000000 - i);
        assert_no_errors(net, c, 1);
        hashes[i] = watcher_hash(net, &live, 1);
    }
    net_run_ms(net, 2500);
    net_kill(net, 1);
    net_start_ready(net);
    net_run_ms(net, 1000);
    watcher_open(net, &live);
    for (int i = 0; i < CHANGES; i++) {
        assert_int_equal(watcher_hash(net, &live, 1), hashes[i]);
    }
    rpc_decoder_close(&live.decoder);
    net_free(net);
}

REDIS_TESTS_MAIN(
    REDIS_TEST(every_node_sends_the_events_of_all_classes),
    REDIS_TEST(events_that_exceed_their_entry_are_named_by_type),
    cmocka_unit_test(a_subscriber_stays_connected_while_the_groups_bootstrap),
    REDIS_TEST(a_unix_expiry_time_survives_a_failover_and_a_move),
    cmocka_unit_test(the_history_on_disk_stores_a_changed_collection_once),
    cmocka_unit_test(the_history_on_disk_stores_further_splices_whole),
    ALONE_TEST(a_watch_receives_a_bulk_delete_in_parts),
    cmocka_unit_test(the_history_on_disk_splits_splices_of_large_values))
