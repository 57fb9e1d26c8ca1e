/* tests/bench/rival_work_libkv.c - the operations of rival_work.h, through libkv.
 *
 * Each worker is a libkv client. Without -S, sessions are off, as in kvctl bench,
 * because etcd does not deduplicate writes either. A lease is a lock; the first renewal
 * of each in a run looks up its token. With batches, the renewals that the workers
 * begin in one iteration of the loop go into one kv_lock_renew(). A worker still has
 * one renewal in flight, as with etcd. */
#include <stdio.h>
#include <unistd.h>

#include "client/kv.h"
#include "common/base/arena.h"
#include "tests/bench/rival_work.h"

struct libkv_worker {
    const struct rival_setup *setup;
    struct kv_client *client;
    uint64_t *lease_tokens; /* By number, 0 if unknown. All workers share the array. */
    char owner[32];
    uint64_t token; /* Of the lock, while it is held. */
    bool is_watching;
};

static void libkv_send(const struct rival_setup *setup, struct rival_worker *w);

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct rival_worker *w = ctx;
    struct libkv_worker *k = w->store;

    (void)client;
    if (r->error != 0) {
        rival_work_done(w, r->text);
        return;
    }
    if (r->op == KV_OP_LOCK_INFO) {
        if (r->items_count == 0) {
            rival_die("a lease has expired");
        }
        k->lease_tokens[w->number] = r->items[0].rev;
        libkv_send(k->setup, w);
        return;
    }
    if ((r->op == KV_OP_LOCK && !r->held) || (w->op == RIVAL_UNLOCK && !r->released)) {
        rival_work_done(w, "the lock was not acquired or not released");
        return;
    }
    if (w->op == RIVAL_LOCK) {
        k->token = r->token;
    } else if (w->op == RIVAL_GET && r->found) {
        rival_work_row(w, w->key, strlen(w->key), r->value.len);
    }
    for (size_t i = 0; w->op == RIVAL_SCAN && i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];

        rival_work_row(w, item->key.data, item->key.len, item->value.len);
    }
    rival_work_done(w, NULL);
}

struct libkv_batch {
    size_t count;
    struct rival_worker *workers[KV_RENEW_MAX];
    struct kv_lease leases[KV_RENEW_MAX];
};

/* Its `data` is the batch that is being collected, or NULL. */
static uv_idle_t collector;

static void on_renewed(struct kv_client *client, struct kv_lease *leases, size_t count,
                       void *ctx)
{
    struct libkv_batch *b = ctx;

    (void)client;
    for (size_t i = 0; i < count; i++) {
        int error = leases[i].error;

        rival_work_done(b->workers[i], error == 0 ? NULL : kv_strerror(error));
    }
    kv_mem_free(b);
}

static void batch_send(uv_idle_t *idle)
{
    struct libkv_batch *b = idle->data;
    const struct libkv_worker *k = b->workers[0]->store;

    idle->data = NULL;
    (void)uv_idle_stop(idle);
    if (kv_lock_renew(k->client, b->leases, b->count, on_renewed, b) != 0) {
        rival_die(kv_last_error(k->client));
    }
}

static void batch_add(struct rival_worker *w, uint64_t token)
{
    struct libkv_batch *b = collector.data;

    if (b == NULL) {
        b = kv_mem_zalloc(sizeof *b);
        if (b == NULL) {
            rival_die("out of memory");
        }
        collector.data = b;
        (void)uv_idle_start(&collector, batch_send);
    }
    b->workers[b->count] = w;
    b->leases[b->count] = (struct kv_lease){.name = kv_str(w->key), .token = token};
    b->count++;
    if (b->count == KV_RENEW_MAX) {
        batch_send(&collector);
    }
}

static void libkv_send(const struct rival_setup *setup, struct rival_worker *w)
{
    struct libkv_worker *k = w->store;
    struct kv_view key = kv_str(w->key);
    struct kv_request request = kv_get(key);

    switch (w->op) {
    case RIVAL_GET:
        break;
    case RIVAL_PUT:
        request = kv_put(key, kv_mem(setup->rival->value, setup->rival->value_bytes));
        break;
    case RIVAL_SCAN:
        request = kv_range(key, kv_str(setup->prefix_end));
        request.limit = w->rows_left;
        break;
    case RIVAL_LOCK:
        request = kv_lock(key, kv_str(k->owner));
        request.wait_ms = setup->deadline_ms;
        request.deadline_ms = 4 * setup->deadline_ms;
        break;
    case RIVAL_UNLOCK:
        request = kv_lock_release(key, k->token);
        break;
    case RIVAL_GRANT:
        request = kv_lock(key, kv_str(k->owner));
        request.ttl_ms = setup->rival->lease_s * 1000;
        break;
    case RIVAL_RENEW:
        if (setup->batches && k->lease_tokens[w->number] != 0) {
            batch_add(w, k->lease_tokens[w->number]);
            return;
        }
        request = k->lease_tokens[w->number] == 0
                      ? kv_lock_info(key)
                      : kv_lock_keepalive(key, k->lease_tokens[w->number]);
        break;
    }
    if (kv_start(k->client, request, on_result, w) != 0) {
        rival_die(kv_last_error(k->client));
    }
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct rival_worker *w = ctx;
    struct libkv_worker *k = w->store;

    (void)client, (void)watch;
    if (batch->error != 0) {
        rival_die(batch->text);
    }
    if (!k->is_watching && batch->text[0] == '\0') {
        k->is_watching = true;
        rival_work_ready(w);
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        rival_work_event(w, batch->events[i].value.data, batch->events[i].value.len);
    }
    if (batch->marked || !k->setup->caches) {
        rival_work_mark(w);
    }
}

static void watch_start(const struct rival_setup *setup, struct rival_worker *w)
{
    struct libkv_worker *k = w->store;
    struct kv_watch_options options;
    struct kv_watch *watch;
    int rc;

    kv_watch_options_init(&options);
    options.what = setup->caches ? KV_WATCH_PREFIX : KV_WATCH_KEY;
    options.key = kv_str(setup->caches ? setup->rival->prefix : w->key);
    options.callback = on_batch;
    options.ctx = w;
    rc = setup->caches
             ? kv_watch_start_consistent(k->client, &options, false, 0, &watch)
             : kv_watch_start(k->client, &options, &watch);
    if (rc != 0) {
        rival_die(kv_last_error(k->client));
    }
}

static void libkv_open(const struct rival_setup *setup, struct rival_worker *w)
{
    struct libkv_worker *k = kv_mem_zalloc(sizeof *k);
    const struct libkv_worker *previous = w->id > 0 ? w[-1].store : NULL;
    struct kv_options options;
    int rc;

    if (k == NULL) {
        rival_die("out of memory");
    }
    if (setup->batches && w->id == 0) {
        (void)uv_idle_init(setup->loop, &collector);
    }
    w->store = k;
    k->setup = setup;
    k->lease_tokens = previous != NULL
                          ? previous->lease_tokens
                          : kv_mem_zalloc(setup->rival->keys * sizeof *k->lease_tokens);
    if (k->lease_tokens == NULL) {
        rival_die("out of memory");
    }
    (void)snprintf(k->owner, sizeof k->owner, "%d-%u", (int)getpid(), (unsigned)w->id);
    if (previous != NULL && w->id % setup->workers_per_client != 0) {
        k->client = previous->client;
        rival_work_ready(w);
        return;
    }
    kv_options_init(&options);
    options.endpoints = setup->endpoints;
    options.loop = setup->loop;
    options.sessions = setup->rival->has_sessions ? KV_SESSIONS_ON : KV_SESSIONS_OFF;
    options.tls_dir = setup->rival->tls_dir;
    options.deadline_ms = setup->deadline_ms;
    if (setup->rival->shared && previous != NULL) {
        options.beside = previous->client;
    }
    rc = kv_new(&options, &k->client);
    if (rc != 0) {
        rival_die(kv_strerror(rc));
    }
    if (setup->watches) {
        watch_start(setup, w);
    } else {
        rival_work_ready(w);
    }
}

const struct rival_store rival_store_libkv = {libkv_open, libkv_send};
