/* tests/server/history/test_history_disk.c - whole nodes: watches resume from disk.
 *
 * The nth put of a key has the number n in its value, so a watcher notices every
 * change that is skipped or repeated. The history in memory holds a few puts only. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/event.h"
#include "server/history/history_disk.h"
#include "server/watch/watch.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_net.h"

enum {
    KEYS = 8,
    VALUE_BYTES = 1000,
    BUDGET_BYTES = 8 * 1024 * 1024,
    CHECKPOINT_MS = 1100, /* An idle group has written its checkpoint. */
};

struct cluster {
    struct net *net;
    uint32_t written[KEYS];
    uint32_t total;
    uint8_t filler; /* The other bytes of the values. */
};

/* A copy of a closed watcher resumes from the same position. */
struct watcher {
    struct net_client *client;
    uint8_t pos[256];
    size_t pos_len;
    uint32_t heard[KEYS];
    uint32_t total, progress;
    bool wants_prev;
    int ended;
};

static struct rpc_decoder decoder;

static struct cluster cluster_start(uint32_t nodes, uint32_t groups, uint64_t budget)
{
    struct net_options o = {.nodes = nodes, .groups = groups, .replicas = nodes};
    struct cluster c = {.net = net_new(&o)};

    for (uint32_t id = 1; id <= nodes; id++) {
        c.net->nodes[id].config.history_bytes_max = 8192;
        c.net->nodes[id].config.history_disk_bytes = budget;
    }
    net_start_ready(c.net);
    return c;
}

static void start(struct cluster *c, uint32_t node)
{
    assert_int_equal(net_start(c->net, node), 0);
    assert_true(net_run_until(c->net, net_is_ready, NULL, 10000));
    net_run_ms(c->net, 1000);
}

static void restart(struct cluster *c, uint32_t node)
{
    net_kill(c->net, node);
    start(c, node);
}

static void put_many(struct cluster *c, uint32_t node, uint32_t count, uint32_t keys)
{
    struct net_client *client = net_connect(c->net, node);
    uint8_t value[VALUE_BYTES];
    struct rpc_request q;
    struct rpc_reply reply;

    memset(value, c->filler, sizeof value);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t key[] = {'k', (uint8_t)(i % keys)};

        kv_put_u32le(value, ++c->written[key[1]]);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes(key, sizeof key);
        q.value = kv_bytes(value, sizeof value);
        assert_int_equal(net_call(c->net, client, &q, &decoder, &reply), 0);
        assert_int_equal(reply.error, 0);
    }
    c->total += count;
    net_disconnect(c->net, client);
}

static void pos_take(struct watcher *w, struct kv_bytes pos)
{
    assert_in_range(pos.len, 1, sizeof w->pos);
    memcpy(w->pos, pos.data, pos.len);
    w->pos_len = pos.len;
}

static void watcher_open(struct cluster *c, struct watcher *w, uint32_t node)
{
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.key = kv_bytes_str("k");
    q.options.prefix = true;
    q.options.prev = w->wants_prev;
    q.options.pos = kv_bytes(w->pos, w->pos_len);
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix) | RPC_OPT_BIT(RPC_OPT_prev) |
                    (w->pos_len > 0 ? RPC_OPT_BIT(RPC_OPT_pos) : 0);
    w->client = net_connect(c->net, node);
    assert_int_equal(net_call(c->net, w->client, &q, &decoder, &reply), 0);
    w->ended = reply.error;
    if (reply.error == 0) {
        pos_take(w, reply.pos);
    }
}

static void hear(const struct cluster *c, struct watcher *w, const struct rpc_event *e)
{
    if (e->type == RPC_EVENT_END) {
        const char *text = (const char *)e->value.data;

        w->ended = kv_err_from_word(text, strcspn(text, " "));
    } else if (e->type == RPC_EVENT_PROGRESS) {
        w->progress++;
    } else {
        uint32_t number = ++w->heard[e->key.data[1]];

        assert_int_equal(kv_get_u32le(e->value.data), number);
        assert_int_equal(e->value.data[VALUE_BYTES - 1], c->filler);
        assert_int_equal(e->has_prev, w->wants_prev && number > 1);
        assert_true(!e->has_prev || kv_get_u32le(e->prev.data) == number - 1);
        w->total++;
    }
}

static void watcher_listen(struct cluster *c, struct watcher *w)
{
    struct kv_bytes message;
    struct rpc_events events;
    struct rpc_event e;

    while (net_take(w->client, &message)) {
        assert_int_equal(rpc_events_decode(&decoder, message, &events), 0);
        for (uint32_t i = 0; i < events.events.count; i++) {
            rpc_event_get(&events, i, &e);
            hear(c, w, &e);
        }
        pos_take(w, events.pos);
    }
}

/* Listens until the watcher has heard every put or has ended, and disconnects. Returns
 * the error with which it ended. */
static int watcher_finish(struct cluster *c, struct watcher *w)
{
    for (uint32_t ms = 0; w->ended == 0 && w->total < c->total; ms++) {
        assert_true(ms < 5000);
        net_run_ms(c->net, 1);
        watcher_listen(c, w);
    }
    net_disconnect(c->net, w->client);
    return w->ended;
}

static struct watcher position_now(struct cluster *c)
{
    struct watcher w = {.total = c->total};

    memcpy(w.heard, c->written, sizeof w.heard);
    net_run_ms(c->net, 100);
    watcher_open(c, &w, 1);
    assert_int_equal(watcher_finish(c, &w), 0);
    return w;
}

static int resume(struct cluster *c, struct watcher w, uint32_t node)
{
    watcher_open(c, &w, node);
    return watcher_finish(c, &w);
}

static uint64_t disk_bytes(struct cluster *c)
{
    struct watches_stats stats;

    net_run_ms(c->net, 2 * CHECKPOINT_MS);
    watches_stats_get(c->net->nodes[1].node->watches, &stats);
    assert_int_equal(stats.history_bytes,
                     mem_store_history_bytes(c->net->nodes[1].store));
    return stats.history_bytes;
}

static void resumes_at_every_replica_after_a_rolling_restart(void **state)
{
    struct cluster c = cluster_start(3, 2, BUDGET_BYTES);
    struct watcher w = position_now(&c);

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        put_many(&c, node, 31, KEYS);
        assert_int_equal(resume(&c, w, node), 0);
        net_run_ms(c.net, CHECKPOINT_MS);
        put_many(&c, node, 31, KEYS); /* Written once more when the log is replayed. */
        restart(&c, node);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(resume(&c, w, node), 0);
    }
    net_free(c.net);
}

/* Each start begins a file. */
static void the_oldest_of_too_many_files_are_deleted(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher oldest = position_now(&c), later = oldest;

    (void)state;
    for (uint32_t i = 0; i < 260; i++) {
        later = i == 10 ? position_now(&c) : later;
        put_many(&c, 1, 1, KEYS);
        net_run_ms(c.net, CHECKPOINT_MS);
        net_kill(c.net, 1);
        net_start_ready(c.net);
    }
    assert_int_equal(resume(&c, oldest, 1), KV_ECOMPACTED);
    assert_int_equal(resume(&c, later, 1), 0);
    net_free(c.net);
}

static void a_full_write_queue_leaves_a_gap_that_no_watch_passes(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct node_config *config = &c.net->nodes[1].node->config;
    struct watcher before = position_now(&c), after;
    size_t memory_bytes = config->memory_bytes_max;

    (void)state;
    put_many(&c, 1, 20, KEYS);
    config->memory_bytes_max = 0; /* The queue's limit is a part of it. */
    put_many(&c, 1, 20, KEYS);
    config->memory_bytes_max = memory_bytes;
    put_many(&c, 1, 1, KEYS);
    after = position_now(&c);
    put_many(&c, 1, 20, KEYS);
    assert_int_equal(resume(&c, before, 1), KV_ECOMPACTED);
    assert_int_equal(resume(&c, after, 1), 0);
    net_free(c.net);
}

static void previous_values_are_served_only_where_they_were_kept(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher w = position_now(&c);

    (void)state;
    put_many(&c, 1, 20, KEYS);
    net_run_ms(c.net, 20 * 1000); /* No watch wants them after the start. */
    put_many(&c, 1, 20, KEYS);
    net_run_ms(c.net, CHECKPOINT_MS);
    assert_int_equal(resume(&c, w, 1), 0);
    w.wants_prev = true;
    watcher_open(&c, &w, 1);
    assert_int_equal(watcher_finish(&c, &w), KV_ECOMPACTED);
    assert_int_equal(w.total, 20);
    net_free(c.net);
}

static void one_key_can_use_the_whole_budget_and_no_more(void **state)
{
    const uint64_t budget = (uint64_t)256 * 1024;
    struct cluster c = cluster_start(1, 4, budget);
    struct watcher old = position_now(&c), recent;

    (void)state;
    put_many(&c, 1, 100, 1);
    recent = position_now(&c);
    put_many(&c, 1, 100, 1); /* 200 KB with the previous values. */
    assert_in_range(disk_bytes(&c), budget / 8 * 7, budget);
    assert_int_equal(resume(&c, old, 1), KV_ECOMPACTED);
    assert_int_equal(resume(&c, recent, 1), 0);

    c.net->nodes[1].config.history_disk_bytes = budget / 4;
    restart(&c, 1);
    assert_in_range(disk_bytes(&c), 1, budget / 4);
    assert_int_equal(resume(&c, recent, 1), KV_ECOMPACTED);
    c.net->nodes[1].config.history_disk_bytes = 0;
    restart(&c, 1);
    put_many(&c, 1, 20, 1);
    assert_int_equal(disk_bytes(&c), 0);
    net_free(c.net);
}

/* Every node misses some writes and catches up by snapshots. */
static void a_watch_passes_the_gaps_of_each_node_on_another(void **state)
{
    struct cluster c = cluster_start(3, 2, BUDGET_BYTES);
    struct watcher w = position_now(&c);

    (void)state;
    for (uint32_t node = 1; node <= 3; node++) {
        c.net->nodes[node].config.log_window = 4;
        restart(&c, node);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        put_many(&c, node, 16, KEYS);
        net_kill(c.net, node);
        assert_true(net_run_until(c.net, net_is_ready, NULL, 10000));
        put_many(&c, node % 3 + 1, 100, KEYS);
        start(&c, node);
    }
    put_many(&c, 1, 16, KEYS);
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(resume(&c, w, node), KV_ECOMPACTED);
    }
    for (uint32_t attempt = 0; w.total < c.total; attempt++) {
        assert_true(attempt < 12);
        watcher_open(&c, &w, attempt % 3 + 1);
        (void)watcher_finish(&c, &w);
    }
    net_free(c.net);
}

static void damage_ends_a_watch_and_never_changes_its_events(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 12; round++) {
        struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
        struct mem_store *store = c.net->nodes[1].store;
        struct watcher w = position_now(&c);

        put_many(&c, 1, 40, KEYS);
        net_run_ms(c.net, CHECKPOINT_MS);
        if (round % 3 == 0) {
            mem_store_tear_history(store, 20000 + 999 * round);
        } else { /* The first round damages the first head. */
            assert_true(mem_store_flip_history(store, (round - 1) * 8 * 4001));
        }
        if (round % 2 == 0) {
            restart(&c, 1);
        }
        watcher_open(&c, &w, 1);
        assert_int_equal(watcher_finish(&c, &w), KV_ECOMPACTED);
        watcher_open(&c, &w, 1);
        assert_int_equal(w.ended, KV_ECOMPACTED);

        w = position_now(&c);
        restart(&c, 1);
        put_many(&c, 1, 40, KEYS);
        assert_int_equal(resume(&c, w, 1), 0);
        net_free(c.net);
    }
}

static void ignores_the_history_of_another_log_with_equal_revisions(void **state)
{
    struct cluster a = cluster_start(1, 1, BUDGET_BYTES);
    struct cluster b = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher w = position_now(&a);
    struct mem_history_file *files;

    (void)state;
    (void)position_now(&b);
    b.filler = 'b';
    put_many(&a, 1, 40, KEYS);
    put_many(&b, 1, 40, KEYS);
    assert_int_equal(disk_bytes(&a), disk_bytes(&b));
    assert_int_equal(group_rev(node_group(a.net->nodes[1].node, 1)),
                     group_rev(node_group(b.net->nodes[1].node, 1)));
    files = a.net->nodes[1].store->history;
    a.net->nodes[1].store->history = b.net->nodes[1].store->history;
    b.net->nodes[1].store->history = files;
    restart(&a, 1);
    watcher_open(&a, &w, 1);
    assert_int_equal(w.ended, KV_ECOMPACTED);
    net_free(a.net);
    net_free(b.net);
}

static void history_shrinks_with_the_free_space_and_returns(void **state)
{
    const uint64_t margin = (uint64_t)128 * 1024 * 1024;
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct store_stats *stats = &c.net->nodes[1].store->stats;
    struct watcher w = position_now(&c);

    (void)state;
    put_many(&c, 1, 40, KEYS);
    stats->state_room_bytes = margin + 8 * disk_bytes(&c);
    assert_true(disk_bytes(&c) > 0);
    stats->state_room_bytes = margin / 2;
    put_many(&c, 1, 40, KEYS);
    assert_int_equal(disk_bytes(&c), 0);
    assert_int_equal(resume(&c, w, 1), KV_ECOMPACTED);
    stats->state_room_bytes = 2 * margin;
    assert_int_equal(disk_bytes(&c), 0);
    w = position_now(&c);
    put_many(&c, 1, 40, KEYS);
    assert_int_equal(resume(&c, w, 1), 0);
    net_free(c.net);
}

static void puts_succeed_after_the_files_were_deleted(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher w = position_now(&c);

    (void)state;
    put_many(&c, 1, 40, KEYS);
    mem_history_trim(mem_store_base(c.net->nodes[1].store), UINT64_MAX);
    put_many(&c, 1, 40, KEYS);
    assert_int_equal(disk_bytes(&c), 0);
    assert_int_equal(net_lines(c.net, "watch_history=dropped"), 1);
    assert_int_equal(resume(&c, w, 1), KV_ECOMPACTED);
    net_run_ms(c.net, 10 * 1000);
    w = position_now(&c);
    put_many(&c, 1, 40, KEYS);
    assert_int_equal(resume(&c, w, 1), 0);
    net_free(c.net);
}

/* The second watch is further back than the cache reaches. */
static void watches_take_turns_reading(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher first = position_now(&c), second = first;

    (void)state;
    put_many(&c, 1, 400, KEYS);
    net_run_ms(c.net, CHECKPOINT_MS);
    c.net->disk_us = 1000;
    watcher_open(&c, &first, 1);
    net_run_ms(c.net, 30);
    watcher_open(&c, &second, 1);
    assert_int_equal(watcher_finish(&c, &first), 0);
    watcher_listen(&c, &second);
    assert_in_range(second.total, 200, 399);
    assert_int_equal(watcher_finish(&c, &second), 0);
    net_free(c.net);
}

static void a_small_history_in_memory_causes_no_progress_events(void **state)
{
    struct cluster c = cluster_start(1, 1, BUDGET_BYTES);
    struct watcher w = {0};
    char value[VALUE_BYTES] = {0};

    (void)state;
    memset(value, 'x', sizeof value - 1);
    watcher_open(&c, &w, 1);
    for (uint32_t i = 0; i < 50; i++) {
        assert_int_equal(net_put(c.net, 1, "other", value), 0);
    }
    watcher_listen(&c, &w);
    assert_in_range(w.progress, 0, 1);
    net_free(c.net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(resumes_at_every_replica_after_a_rolling_restart),
        cmocka_unit_test(the_oldest_of_too_many_files_are_deleted),
        cmocka_unit_test(a_full_write_queue_leaves_a_gap_that_no_watch_passes),
        cmocka_unit_test(previous_values_are_served_only_where_they_were_kept),
        cmocka_unit_test(one_key_can_use_the_whole_budget_and_no_more),
        cmocka_unit_test(a_watch_passes_the_gaps_of_each_node_on_another),
        cmocka_unit_test(damage_ends_a_watch_and_never_changes_its_events),
        cmocka_unit_test(ignores_the_history_of_another_log_with_equal_revisions),
        cmocka_unit_test(history_shrinks_with_the_free_space_and_returns),
        cmocka_unit_test(puts_succeed_after_the_files_were_deleted),
        cmocka_unit_test(watches_take_turns_reading),
        cmocka_unit_test(a_small_history_in_memory_causes_no_progress_events),
    };
    int failed;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    if (rpc_decoder_init(&decoder) != 0) {
        return 1;
    }
    failed = cmocka_run_group_tests_name("server/history_disk", tests, NULL, NULL);
    rpc_decoder_close(&decoder);
    return failed;
}
