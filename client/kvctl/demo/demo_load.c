/* client/kvctl/demo/demo_load.c - the writers and readers of the demo. */
#include "client/kvctl/demo/demo_load.h"

#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/loop.h"
#include "common/io/monotonic.h"

enum {
    /* Rate limits, because the demo may share the machine with other work. */
    WRITES_PER_MS = 2,
    READS_PER_MS = 1,
    SAVED_MS = 100, /* Burst size of the token buckets. */
    CALL_MS = 2000,
    TROUBLE_MS = 5000,
};

static void worker_go(struct demo_worker *w);

uint64_t demo_load_now(const struct demo_load *l)
{
    return monotonic_ms() - l->asleep_ms;
}

/* ---- one worker ---- */

static uint64_t worker_wait_ms(const struct demo_worker *w)
{
    return w->waits ? demo_load_now(w->load) - w->since : 0;
}

static void trouble_note(struct demo_load *l, const char *text)
{
    (void)snprintf(l->trouble, sizeof l->trouble, "%s", text);
}

static void on_result(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct demo_worker *w = ctx;
    struct demo_load *l = w->load;

    w->is_calling = false;
    if (client != l->client) {
        return; /* The client is being freed. */
    }
    if (r->error != 0) {
        trouble_note(l, r->text);
        return; /* The next tick retries. */
    }
    if (!w->puts) {
        ledger_get_done(&l->ledger, w->key, r);
        w->has_key = false;
    } else if (ledger_put_done(&l->ledger, w->key, r)) {
        l->gap_ms = KV_MAX(l->gap_ms, worker_wait_ms(w));
        w->has_key = w->waits = false;
    }
    w->puts = false;
    worker_go(w);
}

static void worker_take(struct demo_worker *w)
{
    struct demo_load *l = w->load;
    ptrdiff_t number = w - l->workers;

    w->puts = number < DEMO_WRITERS && !l->ledger.is_closing;
    if (l->ledger.is_closing) {
        w->has_key = ledger_take_read(&l->ledger, &w->key);
    } else if (w->puts && l->writes_due > 0) {
        l->writes_due--;
        w->has_key = ledger_take_write(&l->ledger, &w->key);
        if (!w->waits) {
            w->since = demo_load_now(l);
        }
        w->waits = true;
    } else if (!w->puts && number < DEMO_WRITERS + DEMO_READERS && l->reads_due > 0) {
        l->reads_due--;
        w->has_key = ledger_take_read(&l->ledger, &w->key);
    }
}

static void worker_go(struct demo_worker *w)
{
    struct demo_load *l = w->load;
    struct ledger_texts texts;
    struct kv_request request;

    if (!w->has_key) {
        worker_take(w);
    }
    if (!w->has_key) {
        return;
    }
    if (w->puts) {
        request = ledger_put(&l->ledger, w->key, &texts);
    } else {
        request = ledger_get(w->key, &texts);
    }
    w->is_calling = kv_start(l->client, request, on_result, w) == 0;
    if (!w->is_calling) {
        trouble_note(l, kv_last_error(l->client));
    }
}

/* ---- all workers ---- */

int demo_client(struct ctl *ctl, const char *endpoints, enum kv_routing routing,
                struct kv_client **out)
{
    struct kv_options options;

    kv_options_init(&options);
    options.endpoints = endpoints;
    options.loop = ctl_loop_uv(ctl);
    options.routing = routing;
    options.deadline_ms = CALL_MS;
    return kv_new(&options, out);
}

int demo_load_open(struct demo_load *l, struct ctl *ctl, const char *endpoints)
{
    l->ctl = ctl;
    l->endpoints = endpoints;
    l->ticked_at = demo_load_now(l);
    l->bar_at = l->ticked_at + DEMO_BAR_MS;
    for (uint32_t i = 0; i < DEMO_WORKERS; i++) {
        l->workers[i] = (struct demo_worker){.load = l};
    }
    return demo_client(ctl, endpoints, KV_ROUTE_LEADER, &l->client);
}

static uint64_t wait_longest_ms(const struct demo_load *l)
{
    uint64_t most = 0;

    for (uint32_t i = 0; i < DEMO_WRITERS; i++) {
        most = KV_MAX(most, worker_wait_ms(&l->workers[i]));
    }
    return most;
}

void demo_load_tick(struct demo_load *l)
{
    uint64_t now = demo_load_now(l);
    uint64_t passed = now - l->ticked_at;

    l->ticked_at = now;
    l->writes_due = KV_MIN(l->writes_due + passed * WRITES_PER_MS,
                           (uint64_t)SAVED_MS * WRITES_PER_MS);
    l->reads_due =
        KV_MIN(l->reads_due + passed * READS_PER_MS, (uint64_t)SAVED_MS * READS_PER_MS);
    l->gap_ms = KV_MAX(l->gap_ms, wait_longest_ms(l));
    for (; l->bar_at <= now; l->bar_at += DEMO_BAR_MS) {
        memmove(l->bars, l->bars + 1, sizeof l->bars - sizeof l->bars[0]);
        l->bars[DEMO_BARS - 1] = (uint32_t)(l->ledger.acknowledged - l->bar_from);
        l->bar_from = l->ledger.acknowledged;
    }
    if (wait_longest_ms(l) < CALL_MS / 2 && !l->ledger.is_closing) {
        l->trouble[0] = '\0';
    }
    for (uint32_t i = 0; i < DEMO_WORKERS; i++) {
        if (!l->workers[i].is_calling) {
            worker_go(&l->workers[i]);
        }
    }
}

void demo_load_close(struct demo_load *l)
{
    struct kv_client *client = l->client;

    l->client = NULL;
    kv_free(client);
}

/* Replaces the client, so that no request is in flight. */
int demo_load_close_begin(struct demo_load *l)
{
    demo_load_close(l);
    ledger_close_begin(&l->ledger);
    return demo_load_open(l, l->ctl, l->endpoints);
}

void demo_load_view(const struct demo_load *l, struct demo_view *out)
{
    bool is_troubled = l->trouble[0] != '\0' && wait_longest_ms(l) > TROUBLE_MS;

    memcpy(out->bars, l->bars, sizeof out->bars);
    out->gap_ms = l->gap_ms;
    out->acknowledged = l->ledger.acknowledged;
    out->lost = l->ledger.lost;
    out->trouble = is_troubled ? l->trouble : NULL;
    out->is_closing = l->ledger.is_closing;
    out->unread = l->ledger.unread;
}
