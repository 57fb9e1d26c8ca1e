/* jepsen/nemesis/bulk.c - sends large puts, and records their outcomes; see bulk.h. */
#include "jepsen/nemesis/bulk.h"

#include <stdatomic.h>
#include <stdio.h>
#include <uv.h>

#include "common/base/arena.h"
#include "common/base/bytes.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "jepsen/env/auth.h"
#include "jepsen/text.h"

enum {
    BULK_KEYS = 251,         /* A prime, so that each key passes through each node. */
    BULK_DEADLINE_MS = 3000, /* Without retries. Also bounds the puts in flight. */
    BULK_CLIENTS = 16,       /* With retries. */
    BULK_TICK_MS = 5,
    BULK_LATE_MS = 1000, /* Puts that are overdue by more are skipped. */
};

_Static_assert((int)BULK_CLIENTS >= (int)CLUSTER_NODES_MAX, "a client for each node");

struct bulk {
    struct bulk_options o;
    uv_loop_t loop;
    uv_timer_t timer;
    uv_thread_t thread;
    _Atomic bool is_stopping;
    struct kv_client *clients[BULK_CLIENTS];
    uint32_t clients_count;
    uint32_t in_flight;
    uint64_t due_ns; /* Of the next put. */
    _Atomic uint64_t sent, acknowledged;
    struct bulk_log log;
    size_t log_room;
};

struct bulk_call {
    struct bulk *bulk;
    uint64_t begin_ns;
};

static void put_record(struct bulk *b, uint64_t begin_ns, bool is_ok)
{
    struct bulk_log *log = &b->log;

    b->acknowledged += is_ok;
    if (log->count == b->log_room) {
        const size_t room = 2 * b->log_room + BULK_KEYS;
        struct bulk_put *puts = kv_mem_realloc(log->puts, room * sizeof *puts);

        if (puts == NULL) {
            log->is_incomplete = true;
            return;
        }
        log->puts = puts;
        b->log_room = room;
    }
    log->puts[log->count++] = (struct bulk_put){begin_ns, monotonic_ns(), is_ok};
}

static void put_start(struct bulk *b);

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct bulk_call *call = ctx;
    struct bulk *b = call->bulk;

    (void)client;
    b->in_flight--;
    put_record(b, call->begin_ns, r->error == 0);
    kv_mem_free(call);
    if (b->o.writers != 0 && !b->is_stopping) {
        put_start(b);
    }
}

static void put_start(struct bulk *b)
{
    static const char value[BULK_VALUE_BYTES];
    const uint64_t number = b->sent++;
    struct kv_client *client = b->clients[number % b->clients_count];
    struct bulk_call *call = kv_mem_zalloc(sizeof *call);
    char key[24];

    if (call == NULL) {
        b->log.is_incomplete = true;
        return;
    }
    *call = (struct bulk_call){.bulk = b, .begin_ns = monotonic_ns()};
    snprintf(key, sizeof key, "bulk/%u", (unsigned)(number % BULK_KEYS));
    if (kv_start(client, kv_put(kv_str(key), kv_mem(value, sizeof value)), on_result,
                 call) != 0) {
        put_record(b, call->begin_ns, false);
        kv_mem_free(call);
        return;
    }
    b->in_flight++;
}

static void on_timer(uv_timer_t *timer)
{
    struct bulk *b = timer->data;
    const uint64_t now_ns = monotonic_ns();

    if (b->is_stopping) {
        if (b->o.mask != 0 || b->in_flight == 0) {
            uv_stop(&b->loop);
        }
        return;
    }
    if (b->o.writers != 0) {
        for (uint32_t i = b->in_flight; i < b->o.writers; i++) {
            put_start(b);
        }
        return;
    }
    /* A pause of kvjepsen must not turn into a burst. */
    if (now_ns > b->due_ns + BULK_LATE_MS * NS_PER_MS) {
        b->due_ns = now_ns;
    }
    while (b->due_ns <= now_ns) {
        b->due_ns += BULK_VALUE_BYTES * (uint64_t)NS_PER_S / b->o.bytes_per_s;
        put_start(b);
    }
}

static void bulk_run(void *argument)
{
    struct bulk *b = argument;

    uv_run(&b->loop, UV_RUN_DEFAULT);
}

static bool client_add(struct bulk *b, struct cluster *c, uint32_t mask)
{
    char endpoints[CLUSTER_NODES_MAX * CLUSTER_ADDRESS_BYTES] = "";
    struct kv_options options;

    for (uint32_t node = 1; node <= cluster_size(c); node++) {
        struct cluster_node_info info;

        if ((mask & CLUSTER_BIT(node)) != 0) {
            cluster_node(c, node, &info);
            text_add(endpoints, sizeof endpoints, "%s%s",
                     endpoints[0] != '\0' ? "," : "", info.client);
        }
    }
    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = &b->loop;
    if (b->o.mask != 0) {
        options.deadline_ms = options.connect_ms = BULK_DEADLINE_MS;
        options.retries = 0;
        options.routing = KV_ROUTE_ENDPOINTS;
    }
    auth_options(c, auth_worker(c), &options);
    if (kv_new(&options, &b->clients[b->clients_count]) != 0) {
        return false;
    }
    b->clients_count++;
    return true;
}

static bool clients_add(struct bulk *b, struct cluster *c)
{
    for (uint32_t node = 1; node <= cluster_size(c); node++) {
        if ((b->o.mask & CLUSTER_BIT(node)) != 0 &&
            !client_add(b, c, CLUSTER_BIT(node))) {
            return false;
        }
    }
    while (b->o.mask == 0 && b->clients_count < BULK_CLIENTS) {
        if (!client_add(b, c, CLUSTER_ALL(cluster_size(c)))) {
            return false;
        }
    }
    return true;
}

/* Completes the puts that are still in flight, as failures. */
static void loop_close(struct bulk *b)
{
    for (uint32_t i = 0; i < b->clients_count; i++) {
        kv_free(b->clients[i]);
    }
    uv_close((uv_handle_t *)&b->timer, NULL);
    uv_run(&b->loop, UV_RUN_DEFAULT);
    uv_loop_close(&b->loop);
}

struct bulk *bulk_start(struct cluster *c, const struct bulk_options *o)
{
    struct bulk *b = kv_mem_zalloc(sizeof *b);

    KV_ASSERT(o->bytes_per_s != 0 || o->writers != 0);
    if (b == NULL) {
        return NULL;
    }
    if (uv_loop_init(&b->loop) != 0) {
        kv_mem_free(b);
        return NULL;
    }
    b->o = *o;
    b->due_ns = monotonic_ns();
    uv_timer_init(&b->loop, &b->timer);
    b->timer.data = b;
    uv_timer_start(&b->timer, on_timer, 0, BULK_TICK_MS);
    if (!clients_add(b, c)) {
        goto fail;
    }
    if (uv_thread_create(&b->thread, bulk_run, b) != 0) {
        goto fail;
    }
    return b;

fail:
    loop_close(b);
    kv_mem_free(b);
    return NULL;
}

uint64_t bulk_backlog_bytes(const struct bulk *b)
{
    const uint64_t acknowledged = b->acknowledged; /* First, because both only grow. */

    return (b->sent - acknowledged) * BULK_VALUE_BYTES;
}

void bulk_finish(struct bulk *b)
{
    b->is_stopping = true;
}

uint64_t bulk_stop(struct bulk *b, struct bulk_log *out_log)
{
    uint64_t bytes;

    if (b == NULL) {
        return 0;
    }
    bulk_finish(b);
    (void)uv_thread_join(&b->thread);
    loop_close(b);
    bytes = b->acknowledged * BULK_VALUE_BYTES;
    if (out_log != NULL) {
        *out_log = b->log;
    } else {
        kv_mem_free(b->log.puts);
    }
    kv_mem_free(b);
    return bytes;
}
