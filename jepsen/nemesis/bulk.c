/* jepsen/nemesis/bulk.c - sends large puts at a fixed rate; see bulk.h. */
#include "jepsen/nemesis/bulk.h"

#include <stdatomic.h>
#include <stdio.h>
#include <uv.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/duration.h"
#include "jepsen/env/auth.h"

enum {
    BULK_VALUE_BYTES = 16384,
    BULK_KEYS = 251,         /* A prime, so that each key passes through each node. */
    BULK_DEADLINE_MS = 3000, /* Also bounds the puts in flight. */
};

struct bulk {
    uv_loop_t loop;
    uv_timer_t timer;
    uv_thread_t thread;
    _Atomic bool is_stopping;
    struct kv_client *clients[CLUSTER_NODES_MAX];
    uint32_t clients_count;
    uint32_t sent;
    uint64_t acknowledged_bytes;
};

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct bulk *b = ctx;

    (void)client;
    if (r->error == 0) {
        b->acknowledged_bytes += BULK_VALUE_BYTES;
    }
}

static void on_timer(uv_timer_t *timer)
{
    static const char value[BULK_VALUE_BYTES];
    struct bulk *b = timer->data;
    struct kv_client *client = b->clients[b->sent % b->clients_count];
    char key[24];

    if (b->is_stopping) {
        uv_stop(&b->loop);
        return;
    }
    snprintf(key, sizeof key, "bulk/%u", b->sent++ % BULK_KEYS);
    /* A put that cannot start counts like one that fails. */
    (void)kv_start(client, kv_put(kv_str(key), kv_mem(value, sizeof value)), on_result,
                   b);
}

static void bulk_run(void *argument)
{
    struct bulk *b = argument;

    uv_run(&b->loop, UV_RUN_DEFAULT);
}

static bool client_add(struct bulk *b, struct cluster *c, uint32_t node)
{
    struct cluster_node_info info;
    struct kv_options options;

    cluster_node(c, node, &info);
    kv_options_init(&options);
    options.endpoints = info.client;
    options.loop = &b->loop;
    options.deadline_ms = options.connect_ms = BULK_DEADLINE_MS;
    options.retries = 0;
    options.routing = KV_ROUTE_ENDPOINTS;
    auth_options(c, auth_worker(c), &options);
    if (kv_new(&options, &b->clients[b->clients_count]) != 0) {
        return false;
    }
    b->clients_count++;
    return true;
}

static void bulk_free(struct bulk *b)
{
    for (uint32_t i = 0; i < b->clients_count; i++) {
        kv_free(b->clients[i]);
    }
    uv_close((uv_handle_t *)&b->timer, NULL);
    uv_run(&b->loop, UV_RUN_DEFAULT);
    uv_loop_close(&b->loop);
    kv_mem_free(b);
}

struct bulk *bulk_start(struct cluster *c, uint32_t mask, uint32_t bytes_per_s)
{
    const uint32_t period_ms =
        KV_MAX(BULK_VALUE_BYTES * (uint32_t)MS_PER_S / bytes_per_s, 1u);
    struct bulk *b = kv_mem_zalloc(sizeof *b);

    KV_ASSERT(mask != 0);
    if (b == NULL) {
        return NULL;
    }
    if (uv_loop_init(&b->loop) != 0) {
        kv_mem_free(b);
        return NULL;
    }
    uv_timer_init(&b->loop, &b->timer);
    b->timer.data = b;
    uv_timer_start(&b->timer, on_timer, 0, period_ms);
    for (uint32_t node = 1; node <= cluster_size(c); node++) {
        if ((mask & CLUSTER_BIT(node)) != 0 && !client_add(b, c, node)) {
            goto fail;
        }
    }
    if (uv_thread_create(&b->thread, bulk_run, b) != 0) {
        goto fail;
    }
    return b;

fail:
    bulk_free(b);
    return NULL;
}

uint64_t bulk_stop(struct bulk *b)
{
    uint64_t bytes;

    if (b == NULL) {
        return 0;
    }
    b->is_stopping = true;
    (void)uv_thread_join(&b->thread);
    bytes = b->acknowledged_bytes;
    bulk_free(b);
    return bytes;
}
