/* client/kvctl/backup/follow_watch.c - the watch of a continuous backup, and its queue
 * of changes.
 *
 * The callback only appends to the queue, so changes never come between a page and its
 * request, or between a mark and its recovery point.
 *
 * From the queue, each key's last change goes to a table (backup_latest.h), which is
 * written at the mark. The base needs a change only if its scan has passed the key when
 * the change leaves the queue; any later page includes it. A change can be older than
 * the page that it follows, but the newer ones then arrive before the base's mark. */
#include <stdio.h>

#include "client/kvctl/backup/follow.h"
#include "common/base/step_size.h"
#include "common/io/monotonic.h"

enum {
    /* At this size the watch stops until the queue is written. */
    QUEUE_BYTES_MAX = 64 * 1024 * 1024,
    QUEUE_BYTES_KEPT = 1024 * 1024, /* A larger buffer is freed once it is empty. */
    WRITE_BYTES = 64 * 1024,
    CONGESTED_US = 1000 * 1000,
    CONGESTED_BYTES = 512 * 1024,
    POLL_PAUSE_US = 2000 * 1000,
    POLLS_US = 600 * 1000 * 1000,
};

/* A node omits values only once the buffers of a narrow link are full, and replies then
 * wait behind seconds of changes. If a step is that slow and most changes are
 * overwritten, the watch therefore polls for a while: it runs up to a mark and pauses.
 * It does not always poll, because the nodes' history must bridge each pause. */
static void watch_pace(struct follow *f, bool is_marked)
{
    struct backup *b = &f->changes.backup;
    uint64_t now_us = monotonic_us();
    bool begins = now_us >= b->polls_until_us &&
                  now_us >= b->queued_us + CONGESTED_US &&
                  b->latest.replaced_bytes > b->latest.bytes + CONGESTED_BYTES;

    if (begins) {
        b->polls_until_us = now_us + POLLS_US;
    }
    if (now_us < b->polls_until_us && (begins || is_marked) && f->mark != MARK_ASKED) {
        follow_watch_stop(f);
        b->watch_at_us = now_us + POLL_PAUSE_US;
    }
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct follow *f = ctx;
    struct backup *b = &f->changes.backup;
    uint64_t now_ms = backup_clock_ms(&b->out.clock);
    bool has_moved = !kv_bytes_equal(kv_bytes(batch->pos.data, batch->pos.len),
                                     kv_bytes(f->pos.data, f->pos.len));

    (void)client;
    (void)watch;
    (void)snprintf(b->watch_why, sizeof b->watch_why, "%s", batch->text);
    if (batch->error != 0) {
        b->watch_error = batch->error;
        b->watch = NULL;
        return;
    }
    if (f->queue.len == 0) {
        b->queued_us = monotonic_us();
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        struct backup_change change = backup_change_of(batch, i, now_ms);

        backup_change_push(&f->queue, &change);
    }
    if (f->queue.error != 0 ||
        (batch->pos.len == 0 && (batch->events_count > 0 || batch->marked))) {
        b->is_starved = true;
    }
    if (batch->pos.len > 0 && batch->pos.len <= sizeof f->pos.data) {
        f->pos.len = batch->pos.len;
        memcpy(f->pos.data, batch->pos.data, batch->pos.len);
    }
    if (batch->marked && f->mark == MARK_ASKED) {
        f->mark = MARK_RECEIVED;
        f->marked_ms = now_ms + 1; /* The clock rounds down. */
        f->marked_bytes = f->queue.len;
        f->marked_pos = f->pos;
    }
    watch_pace(f, batch->marked);
    /* A watch that stops within a revision would start with that revision again. */
    if (f->queue.len >= step_size(QUEUE_BYTES_MAX) && batch->events_count > 0 &&
        has_moved) {
        follow_watch_stop(f);
    }
}

int follow_watch_start(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    struct kv_watch_options options;
    bool mark_now = f->mark == MARK_ASKED || monotonic_us() < b->polls_until_us;

    follow_watch_stop(f);
    b->watch_at_us = 0;
    backup_watch_options(&options);
    options.pos = kv_mem(f->pos.data, f->pos.len);
    options.callback = on_batch;
    options.ctx = f;
    if (kv_watch_start_consistent(f->ctl->client, &options, mark_now, KV_OPTION_MS_MAX,
                                  &b->watch) != 0) {
        return ctl_fail(CTL_DATA, "%s", kv_last_error(f->ctl->client));
    }
    kv_watch_coalesce(b->watch);
    return CTL_OK;
}

void follow_watch_stop(struct follow *f)
{
    kv_watch_stop(f->changes.backup.watch);
    f->changes.backup.watch = NULL;
}

static int file_flush(struct follow_file *file)
{
    struct backup_out *out = &file->backup.out;

    if (file->is_open &&
        (backup_out_waiting(out) >= WRITE_BYTES || out->text.error != 0)) {
        return backup_out_write(out, 0);
    }
    return CTL_OK;
}

static bool base_has_passed(const struct follow *f, struct kv_bytes key)
{
    return f->base.is_open && backup_merge_has_passed(&f->base.backup.merge, key);
}

static int held_write(struct follow *f, const struct backup_held *held)
{
    int status;

    if (f->changes.is_open) {
        backup_change_write(&f->changes.backup, &held->change);
    }
    /* Another base may have begun since. */
    if (held->is_for_base && base_has_passed(f, held->change.key)) {
        backup_change_write(&f->base.backup, &held->change);
    }
    status = file_flush(&f->changes);
    if (status != CTL_OK) {
        return status;
    }
    return file_flush(&f->base);
}

static int change_hold(struct follow *f, const struct backup_change *change)
{
    struct backup *b = &f->changes.backup;
    struct backup_held *held;
    int status = CTL_OK;

    if (!backup_latest_put(&b->latest, change, base_has_passed(f, change->key))) {
        b->is_starved = true;
        return backup_errors_check(b);
    }
    while (status == CTL_OK && (held = backup_latest_evict(&b->latest)) != NULL) {
        status = held_write(f, held);
        kv_mem_free(held);
    }
    return status;
}

int follow_queue_write(struct follow *f)
{
    struct backup_latest *latest = &f->changes.backup.latest;
    size_t end = f->mark == MARK_RECEIVED ? f->marked_bytes : f->queue.len;
    int status = CTL_OK;

    for (size_t at = 0; at < end && status == CTL_OK;) {
        struct backup_change change = backup_change_next(&f->queue, &at);

        status = change_hold(f, &change);
    }
    if (f->mark == MARK_RECEIVED) {
        for (uint32_t i = 0; i < latest->keys.count && status == CTL_OK; i++) {
            status = held_write(f, latest->order[i]);
        }
        backup_latest_close(latest);
    }
    if (end > 0) {
        memmove(f->queue.data, f->queue.data + end, f->queue.len - end);
        buf_rewind(&f->queue, f->queue.len - end);
    }
    f->marked_bytes = 0;
    if (f->queue.len == 0 && f->queue.cap > QUEUE_BYTES_KEPT) {
        buf_close(&f->queue);
    }
    return status;
}

/* After a declared rollback, the nodes refuse the position themselves. After an
 * undeclared one, a watch waits until the abandoned revisions have been issued
 * again. */
int follow_rollback_check(struct follow *f)
{
    /* This range covers all groups but cannot contain a key. */
    struct kv_request request = kv_range(kv_str(""), kv_mem("\0", 1));
    struct backup *b = &f->changes.backup;
    struct follow_pos pos = f->pos;
    const struct kv_result *r;
    int status;

    request.limit = 1;
    request.level = KV_LEVEL_LINEARIZABLE;
    status = backup_ask(b, request, 0, &r);
    if (status != CTL_OK) {
        return status;
    }
    for (size_t i = 0; i < r->ats_count && status == CTL_OK; i++) {
        uint64_t rev = token_rev(kv_bytes(pos.data, pos.len), r->ats[i].group);

        if (r->ats[i].rev < rev) {
            (void)snprintf(
                b->watch_why, sizeof b->watch_why,
                "the cluster was rolled back: group %u is at revision %llu, but "
                "the backup has reached %llu",
                r->ats[i].group, (unsigned long long)r->ats[i].rev,
                (unsigned long long)rev);
            status = BACKUP_RESTART;
        }
    }
    kv_result_free(r);
    return status;
}
