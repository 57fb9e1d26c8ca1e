/* client/kvctl/kv/watch_state.c - keeps a copy of the watched keys, and reports it.
 *
 * kvctl reads the keys, and then applies the events of a consistent watch from the
 * first page's token. The copy is exact at each mark (docs/watches.md). The watch goes
 * on while the command runs, so a slow command skips to the current state. */
#include "client/kvctl/kv/watch_state.h"

#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/kv/key_copy.h"
#include "common/io/monotonic.h"

enum {
    STATE_MIB = 1024 * 1024,
    STATE_COPY_BYTES_MAX = 256 * STATE_MIB,
    STATE_JSON_GROWTH = 6, /* A control character takes six bytes in JSON. */
    STATE_PAUSE_MS = 1000, /* Between two reads of all keys. */
};

struct state_watch {
    struct ctl *ctl;
    const struct watch_state_options *options;
    const char *variables[3]; /* ctl_variables() */
    struct key_copy copy;
    struct kv_watch *watch; /* NULL: the keys must be read. */
    uint64_t read_at_ms;    /* Not before. */
    bool has_warned;        /* Of a failed read, since the last successful one. */
    bool has_state;         /* A mark has come. */
    uint64_t reports_count;
    uint64_t reported_hash;
    int status;
};

static void size_check(struct state_watch *w)
{
    if (w->status == CTL_OK &&
        KV_MAX(w->copy.visible_bytes, w->copy.staged_bytes) > STATE_COPY_BYTES_MAX) {
        w->status = ctl_fail(CTL_DATA,
                             "the watched keys exceed %d MiB; watch fewer keys, or "
                             "omit --state to get only the changes",
                             STATE_COPY_BYTES_MAX / STATE_MIB);
    }
}

/* ---- the watch ---- */

static void watch_ended(struct state_watch *w, const struct kv_watch_batch *batch)
{
    w->watch = NULL;
    if (batch->error == KV_ERR_OTHER_CLUSTER) {
        w->status = ctl_other_cluster_fail();
    } else if (ctl_error_is_final(batch->error)) {
        w->status = ctl_fail(batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_USAGE,
                             "watch: %s", ctl_advice(w->ctl, batch->text));
    }
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct state_watch *w = ctx;

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        watch_ended(w, batch);
        return;
    }
    if (batch->text[0] != '\0') {
        ctl_say_cause(batch->text, "watch");
        return;
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];

        key_copy_stage(&w->copy, e->key, e->type == KV_EVENT_PUT ? e->value : kv_nil());
    }
    if (batch->marked) {
        key_copy_commit(&w->copy);
        w->has_state = true;
    }
    size_check(w);
}

static void watch_begin(struct state_watch *w, struct kv_view pos)
{
    struct kv_client *client = w->ctl->client;
    struct kv_watch_options o = w->options->keys;
    int rc;

    o.pos = pos;
    o.callback = on_batch;
    o.ctx = w;
    rc = kv_watch_start_consistent(client, &o, true, w->options->mark_ms, &w->watch);
    if (rc != 0) {
        w->status = ctl_fail(CTL_USAGE, "watch: %s", kv_last_error(client));
        return;
    }
    kv_watch_coalesce(w->watch);
}

/* ---- reading the keys ---- */

/* Returns the staged page, which the caller must free, or NULL after a failure. */
static const struct kv_result *page_read(struct state_watch *w,
                                         struct kv_request request)
{
    const struct kv_result *r = NULL;

    ctl_deadline_renew(w->ctl);
    request.deadline_ms = w->ctl->timeout_ms;
    request.level = KV_LEVEL_LINEARIZABLE; /* No page may be older than the token. */
    w->status = ctl_fence(w->ctl, &request);
    if (w->status == CTL_OK) {
        w->status = ctl_wait(w->ctl, request, &r);
    }
    if (w->status != CTL_OK) {
        return NULL;
    }
    if (r->error != 0) {
        if (ctl_error_is_final(r->error) || r->error == KV_ERR_FENCED) {
            w->status = ctl_result_fail(w->ctl, r);
        } else if (!w->has_warned) {
            ctl_say_cause(r->text, "watch: cannot read the keys; retrying");
        }
        w->has_warned = true;
        kv_result_free(r);
        return NULL;
    }
    if (request.op == KV_OP_GET && r->found) {
        key_copy_stage(&w->copy, request.key, r->value);
    }
    for (size_t i = 0; i < r->items_count; i++) {
        key_copy_stage(&w->copy, r->items[i].key, r->items[i].value);
    }
    size_check(w);
    return r;
}

/* `end` has room for a key. */
static struct kv_request first_request(const struct kv_watch_options *keys,
                                       uint8_t *end)
{
    struct kv_request range = kv_range(keys->key, keys->end);

    if (keys->what == KV_WATCH_KEY) {
        return kv_get(keys->key);
    }
    if (keys->what == KV_WATCH_PREFIX) {
        range.value = kv_mem(end, ctl_prefix_end(keys->key.data, end));
    }
    range.limit = KV_RANGE_ITEMS_MAX;
    return range;
}

/* Stages all keys in place of the copy, and starts the watch. */
static void keys_read(struct state_watch *w)
{
    uint8_t end[KV_KEY_BYTES_MAX];
    struct kv_request request = first_request(&w->options->keys, end);
    const struct kv_result *page;
    struct kv_view token;
    uint8_t *pos;

    key_copy_stage_clear(&w->copy);
    page = page_read(w, request);
    if (page == NULL) {
        return;
    }
    token = kv_token(w->ctl->client);
    pos = ctl_memory_require(kv_mem_zalloc(token.len + 1));
    memcpy(pos, token.data, token.len);
    while (page != NULL && page->more && w->status == CTL_OK) {
        const struct kv_result *previous = page;

        request.key = previous->next;
        page = page_read(w, request);
        kv_result_free(previous);
    }
    if (page != NULL && w->status == CTL_OK) {
        w->has_warned = false;
        watch_begin(w, kv_mem(pos, token.len));
    }
    kv_result_free(page);
    kv_mem_free(pos);
}

/* ---- reporting ---- */

/* Returns CTL_OK, the status of --count's last run, or CTL_DATA after a message. */
static int command_run(struct state_watch *w, struct kv_view state)
{
    struct ctl_child c = {.words = w->options->command, .variables = w->variables};
    int status = ctl_child_start_with(&c, state);

    if (status != CTL_OK) {
        return status;
    }
    while (!ctl_child_poll(&c, false)) {
        ctl_loop_turn(w->ctl, STATE_PAUSE_MS);
    }
    if (w->reports_count == w->options->count) {
        return c.status;
    }
    return ctl_child_failure_say(&c);
}

static void state_report(struct state_watch *w)
{
    struct buf text;
    int status;

    w->reports_count++;
    w->reported_hash = w->copy.hash;
    buf_init(&text, (size_t)STATE_JSON_GROWTH * STATE_COPY_BYTES_MAX);
    key_copy_json(&w->copy, &text);
    if (text.error != 0) {
        status = ctl_fail(CTL_DATA, "out of memory");
    } else if (w->options->command != NULL) {
        status = command_run(w, kv_mem(text.data, text.len));
    } else {
        (void)fwrite(text.data, 1, text.len, stdout);
        status = ctl_flush(CTL_OK);
    }
    buf_close(&text);
    if (w->status == CTL_OK) { /* The watch may have failed while the command ran. */
        w->status = status;
    }
}

static void step(struct state_watch *w)
{
    if (w->has_state && (w->reports_count == 0 || w->copy.hash != w->reported_hash)) {
        state_report(w);
    } else if (w->watch == NULL && monotonic_ms() >= w->read_at_ms) {
        keys_read(w);
        w->read_at_ms = monotonic_ms() + STATE_PAUSE_MS;
    } else {
        ctl_loop_turn(w->ctl, STATE_PAUSE_MS);
    }
}

int watch_state_run(struct ctl *ctl, const struct watch_state_options *options)
{
    struct state_watch w = {.ctl = ctl, .options = options};
    const struct kv_result *result = NULL;

    if (options->keys.what == KV_WATCH_PREFIX &&
        options->keys.key.len > KV_KEY_BYTES_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix is longer than 480 bytes");
    }
    ctl->is_long_running = true;
    w.status = ctl_loop_open(ctl);
    if (w.status == CTL_OK) {
        ctl_loop_default_signals(ctl);
        /* Unreachable nodes are an error at the start. Later, the watch waits. */
        w.status = ctl_call(ctl, kv_status(), &result);
        kv_result_free(result);
    }
    if (w.status != CTL_OK) {
        return w.status;
    }
    ctl_variables(ctl, w.variables);
    while (w.status == CTL_OK && w.reports_count < options->count) {
        step(&w);
    }
    if (w.watch != NULL) {
        kv_watch_stop(w.watch);
    }
    key_copy_close(&w.copy);
    return w.status;
}
