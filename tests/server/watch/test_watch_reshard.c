/* tests/server/watch/test_watch_reshard.c - whole nodes: watches run through resharding
 * jobs.
 *
 * Each key counts up from 1, so a missing, repeated or reordered event shows in its
 * value. Watchers resume at the next node whenever a watch ends, as libkv does. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/event.h"
#include "rpc/token.h"
#include "tests/lib/node_net.h"

enum {
    NODES = 3,
    KEYS = 16,           /* "ka", "kb", ... */
    WATCHERS = KEYS + 1, /* One for each key, and the last one for all. */
    ROUNDS_MAX = 1000,
};

struct watcher {
    struct net_client *client; /* NULL: the watch is not open. */
    uint32_t opened;
    uint32_t seen[KEYS];
    uint8_t pos[128];
    size_t pos_len;
};

static struct world {
    struct net *net;
    struct rpc_decoder decoder;
    struct watcher watchers[WATCHERS];
    uint32_t written, turn;
} world;

static const struct map *map_of(uint32_t node)
{
    return &world.net->nodes[node].node->map;
}

static void pos_set(struct watcher *w, struct kv_bytes pos)
{
    assert_in_range(pos.len, 1, sizeof w->pos);
    memcpy(w->pos, pos.data, pos.len);
    w->pos_len = pos.len;
}

static void watcher_open(uint32_t i)
{
    struct watcher *w = &world.watchers[i];
    const uint8_t key[] = {'k', (uint8_t)('a' + i)};
    struct rpc_request q;
    struct rpc_reply reply;

    rpc_request_init(&q, RPC_KV_WATCH, 0);
    q.options.prefix = i == KEYS;
    q.options.prev = true;
    q.options.pos = kv_bytes(w->pos, w->pos_len);
    q.options.has = RPC_OPT_BIT(RPC_OPT_prefix) | RPC_OPT_BIT(RPC_OPT_prev) |
                    (w->pos_len > 0 ? RPC_OPT_BIT(RPC_OPT_pos) : 0);
    q.key = kv_bytes(key, i == KEYS ? 1 : 2);
    w->client = net_connect(world.net, world.turn++ % NODES + 1);
    assert_int_equal(net_call(world.net, w->client, &q, &world.decoder, &reply), 0);
    if (reply.error == 0) {
        w->opened++;
        pos_set(w, reply.pos);
        return;
    }
    assert_int_equal(reply.error, KV_ENOLEADER);
    net_disconnect(world.net, w->client);
    w->client = NULL;
}

static void watcher_read(struct watcher *w)
{
    struct kv_bytes message;
    struct rpc_events events;
    struct rpc_event e;
    char value[16];

    while (w->client != NULL && net_take(w->client, &message)) {
        assert_int_equal(rpc_events_decode(&world.decoder, message, &events), 0);
        pos_set(w, events.pos);
        for (uint32_t i = 0; i < events.events.count; i++) {
            rpc_event_get(&events, i, &e);
            if (e.type == RPC_EVENT_END) {
                net_disconnect(world.net, w->client);
                w->client = NULL;
            } else if (e.type != RPC_EVENT_PROGRESS) {
                uint32_t *seen = &w->seen[e.key.data[1] - 'a'];

                assert_int_equal(e.type, RPC_EVENT_PUT);
                assert_int_equal(e.has_prev, *seen > 0);
                (void)snprintf(value, sizeof value, "%u", ++*seen);
                assert_true(kv_bytes_equal(e.value, kv_bytes_str(value)));
            }
        }
    }
}

/* Returns true once every watch is open and has delivered every change. */
static bool watchers_run(void)
{
    bool is_complete = true;

    for (uint32_t i = 0; i < WATCHERS; i++) {
        struct watcher *w = &world.watchers[i];

        watcher_read(w);
        if (w->client == NULL) {
            watcher_open(i);
            is_complete = false;
        }
        for (uint32_t k = 0; k < KEYS; k++) {
            is_complete &= w->seen[k] == (i == k || i == KEYS ? world.written : 0);
        }
    }
    return is_complete;
}

static void keys_write(void)
{
    char value[16];

    (void)snprintf(value, sizeof value, "%u", ++world.written);
    for (uint32_t k = 0; k < KEYS; k++) {
        const char key[] = {'k', (char)('a' + k), '\0'};

        assert_int_equal(net_put(world.net, k % NODES + 1, key, value), 0);
    }
}

static bool is_job_over(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        if (map_of(node)->job != MAP_JOB_NONE ||
            map_of(node)->epoch != map_of(1)->epoch) {
            return false;
        }
    }
    return true;
}

static bool has_job(struct net *net, void *ctx)
{
    (void)net, (void)ctx;
    return map_of(1)->job != MAP_JOB_NONE;
}

/* Runs a job under writes, until every watcher has all of them. */
static void reshard(const char *ids)
{
    struct net_answer answer;
    struct rpc_request q;
    uint32_t round = 0;

    rpc_request_init(&q, RPC_CLUSTER_SET_GROUPS, 0);
    q.value = kv_bytes_str(ids);
    q.count = map_last_group(map_of(1));
    assert_int_equal(net_call_once(world.net, 1, &q, &answer), 0);
    assert_true(net_run_until(world.net, has_job, NULL, 5000));
    while (!is_job_over()) {
        assert_true(round++ < ROUNDS_MAX);
        keys_write();
        (void)watchers_run();
        net_run_ms(world.net, map_of(1)->move.id != 0 ? 1 : 200);
    }
    keys_write();
    while (!watchers_run()) {
        assert_true(round++ < ROUNDS_MAX);
        net_run_ms(world.net, 20);
    }
}

static bool is_group_1_closed(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t node = 1; node <= NODES; node++) {
        if (node_group(net->nodes[node].node, 1) != NULL) {
            return false;
        }
    }
    return true;
}

static void watches_deliver_each_change_once_through_two_jobs(void **state)
{
    const struct watcher *all = &world.watchers[KEYS];
    uint32_t moved = 0;

    (void)state;
    world.net = net_ready(NODES, 2);
    assert_int_equal(rpc_decoder_init(&world.decoder), 0);
    for (uint32_t round = 0; !watchers_run(); round++) {
        assert_true(round < ROUNDS_MAX);
        net_run_ms(world.net, 20);
    }
    reshard("1-4");
    reshard("2-4");
    for (uint32_t k = 0; k < KEYS; k++) {
        moved += world.watchers[k].opened > 1;
    }
    assert_in_range(moved, 1, KEYS - 1);
    assert_int_equal(all->opened, 3); /* It ends only when the groups change. */
    assert_int_equal(token_rev(kv_bytes(all->pos, all->pos_len), 1), 0);
    assert_true(net_run_until(world.net, is_group_1_closed, NULL, 30000));
    rpc_decoder_close(&world.decoder);
    net_free(world.net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(watches_deliver_each_change_once_through_two_jobs),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch_reshard", tests, NULL, NULL);
}
