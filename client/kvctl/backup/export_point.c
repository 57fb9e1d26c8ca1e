/* client/kvctl/backup/export_point.c - collects the changes during an export, up to a
 * mark. */
#include <stdio.h>

#include "client/kvctl/backup/backup_take.h"
#include "client/kvctl/backup/export.h"
#include "client/kvctl/core/loop.h"
#include "common/io/monotonic.h"

enum {
    POINT_WATCH_MS = 20000, /* A watch leaves a partitioned node within this time. */
    POINT_POLL_MS = 100,
};

static void point_lose(struct export_point *p, int error, const char *why)
{
    if (p->error == 0) {
        p->error = error;
        (void)snprintf(p->why, sizeof p->why, "%s", why);
    }
}

static void change_keep(void *ctx, const struct backup_change *change)
{
    struct export_point *p = ctx;

    if (p->error != 0 || kv_bytes_compare(change->key, p->from) < 0) {
        return;
    }
    if (p->changes.bytes > EXPORT_BYTES_MAX ||
        !backup_latest_put(&p->changes, change, false)) {
        point_lose(p, KV_ERR_NO_MEMORY, "too many keys have changed meanwhile");
    }
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct export_point *p = ctx;
    uint64_t now_ms = monotonic_ms();

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        point_lose(p, batch->error, batch->text);
        p->watch = NULL;
    }
    if (p->error != 0) {
        return;
    }
    (void)snprintf(p->why, sizeof p->why, "%s", batch->text);
    for (size_t i = 0; i < batch->events_count; i++) {
        struct backup_change change = backup_change_of(batch, i, now_ms);

        backup_merge_change(&p->merge, &change);
    }
    if (batch->pos.len > 0) {
        buf_reset(&p->pos);
        buf_append(&p->pos, batch->pos.data, batch->pos.len);
    }
    if (p->merge.held.error != 0 || p->pos.error != 0) {
        point_lose(p, KV_ERR_NO_MEMORY, "too many keys have changed meanwhile");
    } else if (batch->marked && p->merge.phase == BACKUP_MOMENT) {
        backup_merge_mark(&p->merge);
    }
}

/* Replaces the watch with one that continues at its position. */
static void watch_restart(struct export_point *p, bool mark_now)
{
    struct kv_watch_options options;
    int rc;

    kv_watch_stop(p->watch);
    p->watch = NULL;
    backup_watch_options(&options);
    options.key = kv_str(p->prefix);
    options.pos = kv_mem(p->pos.data, p->pos.len);
    options.callback = on_batch;
    options.ctx = p;
    rc = kv_watch_start_consistent(p->ctl->client, &options, mark_now, KV_OPTION_MS_MAX,
                                   &p->watch);
    if (rc != 0) {
        point_lose(p, rc, kv_last_error(p->ctl->client));
    } else {
        kv_watch_coalesce(p->watch);
    }
}

void export_point_begin(struct export_point *p)
{
    struct kv_view token = kv_token(p->ctl->client);

    p->began_ms = monotonic_ms();
    backup_merge_init(&p->merge, EXPORT_BYTES_MAX, change_keep, p);
    buf_init(&p->pos, EXPORT_BYTES_MAX);
    buf_append(&p->pos, token.data, token.len);
    if (p->pos.len == 0) {
        point_lose(p, KV_ERR_PROTOCOL, "the first page has no position");
        return;
    }
    backup_merge_position(&p->merge, buf_bytes(&p->pos));
    watch_restart(p, false);
    (void)backup_merge_page_begin(&p->merge, &(struct kv_bytes){0});
}

void export_point_page(struct export_point *p, const struct kv_result *page)
{
    if (p->error != 0) {
        return;
    }
    if (page->more && page->next.len == 0) {
        point_lose(p, KV_ERR_PROTOCOL, "a page has no continuation key");
        return;
    }
    backup_merge_page_end(&p->merge, page->more,
                          kv_bytes(page->next.data, page->next.len));
    if (page->more) {
        /* A linearizable page is never older than the watch, so it needs no token. */
        (void)backup_merge_page_begin(&p->merge, &(struct kv_bytes){0});
    } else {
        /* Only a mark that is requested after the last page is as new as all pages. */
        watch_restart(p, true);
    }
}

int export_point_wait(struct export_point *p)
{
    uint64_t now_ms = monotonic_ms();
    /* On a narrow link, the watch may be as far behind as the scan was long. */
    uint64_t until_ms =
        now_ms + (now_ms - p->began_ms) + p->ctl->timeout_ms + POINT_WATCH_MS;

    while (p->error == 0 && p->merge.phase != BACKUP_DONE) {
        ctl_loop_turn(p->ctl, POINT_POLL_MS);
        p->ctl->ended_by = ctl_loop_signal(p->ctl);
        if (p->ctl->ended_by != 0) {
            return CTL_UNKNOWN;
        }
        if (p->merge.phase != BACKUP_DONE && monotonic_ms() > until_ms) {
            if (p->why[0] == '\0') {
                point_lose(p, KV_ERR_TIMEOUT, "the changes did not arrive in time");
            }
            p->error = KV_ERR_TIMEOUT;
        }
    }
    kv_watch_stop(p->watch);
    p->watch = NULL;
    return CTL_OK;
}

void export_point_close(struct export_point *p)
{
    kv_watch_stop(p->watch);
    p->watch = NULL;
    backup_merge_close(&p->merge);
    backup_latest_close(&p->changes);
    buf_close(&p->pos);
}
