/* client/kvctl/backup/backup_take.c - a backup's watch and paged scan. */
#include "client/kvctl/backup/backup_take.h"

#include <stdio.h>
#include <uv.h>

#include "common/io/monotonic.h"
#include "rpc/feature_level.h"

enum {
    TAKE_ATTEMPTS = 3,
    TAKE_UNVERIFIED_ATTEMPTS = 8, /* Enough for a rolling restart of seven nodes. */
    TAKE_HELD_BYTES = 256 * 1024 * 1024,
};

/* ---- keys ---- */

/* Returns the expiry time for a line; 0 if the key has no TTL. */
static uint64_t until_of(uint64_t now_ms, uint64_t ttl_ms)
{
    return ttl_ms == 0 ? 0 : now_ms + KV_MIN(ttl_ms, KV_LONG_TTL_MS_MAX - now_ms);
}

static void key_write(struct backup *b, const struct backup_line *line)
{
    backup_write_line(&b->writer, line);
    backup_filter_note(b, line);
}

void backup_change_write(void *ctx, const struct backup_change *c)
{
    key_write(ctx, &(struct backup_line){.kind = c->is_gone ? BACKUP_GONE : BACKUP_KEY,
                                         .key = kv_mem(c->key.data, c->key.len),
                                         .value = kv_mem(c->value.data, c->value.len),
                                         .rev = c->rev,
                                         .until_ms = c->until_ms});
}

struct backup_change backup_change_of(const struct kv_watch_batch *batch, size_t i,
                                      uint64_t now_ms)
{
    const struct kv_event *e = &batch->events[i];
    uint64_t ttl_ms = batch->ttl_ms == NULL ? 0 : batch->ttl_ms[i];
    /* A leased key is left out, so for the backup its put is a deletion. */
    bool is_gone = e->type != KV_EVENT_PUT || (ttl_ms & KV_TTL_LEASED) != 0;

    return (struct backup_change){.key = kv_bytes(e->key.data, e->key.len),
                                  .value = kv_bytes(e->value.data, e->value.len),
                                  .rev = e->rev,
                                  .until_ms = is_gone ? 0 : until_of(now_ms, ttl_ms),
                                  .is_gone = is_gone};
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct backup *b = ctx;
    struct kv_bytes pos = kv_bytes(batch->pos.data, batch->pos.len);
    uint64_t now_ms = backup_clock_ms(&b->out.clock);

    (void)client;
    (void)watch;
    (void)snprintf(b->watch_why, sizeof b->watch_why, "%s", batch->text);
    if (batch->error != 0) {
        b->watch_error = batch->error;
        b->watch = NULL;
        return;
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        struct backup_change change = backup_change_of(batch, i, now_ms);

        change.group = b->slots[kv_slot(batch->events[i].key)];
        backup_merge_change(&b->merge, &change);
    }
    if (batch->events_count > 0 && pos.len == 0) {
        b->is_starved = true;
    }
    /* A multi-group watch that is still starting may have the position of only some
     * groups. */
    if (batch->text[0] == '\0' && token_is_valid(pos, 0)) {
        backup_merge_position(&b->merge, pos);
    }
}

void backup_watch_options(struct kv_watch_options *out)
{
    kv_watch_options_init(out);
    out->what = KV_WATCH_PREFIX;
    out->key = kv_str("");
    out->ttl = true;
    out->long_ttl = true;
    out->leased = true;
}

static int watch_begin(struct backup *b)
{
    struct kv_watch_options options;

    backup_watch_options(&options);
    options.callback = on_batch;
    options.ctx = b;
    if (kv_watch_start(b->ctl->client, &options, &b->watch) != 0) {
        return ctl_fail(CTL_DATA, "%s", kv_last_error(b->ctl->client));
    }
    return backup_watch_wait(b, BACKUP_UNPLACED);
}

int backup_page_take(struct backup *b)
{
    struct kv_bytes token;
    struct kv_bytes from = backup_merge_page_begin(&b->merge, &token);
    struct kv_request request = kv_range(kv_mem(from.data, from.len), kv_str(""));
    struct kv_extension extension = {.leased = true};
    uint64_t began_us = monotonic_us();
    const struct kv_result *r;
    uint64_t now_ms;
    int status;

    request.with_ttl = true;
    request.change = KV_CHANGE_LONG_TTL;
    /* A continuous backup outlives rollbacks, after which nodes refuse its token. */
    request.level = b->stall != NULL ? KV_LEVEL_LINEARIZABLE : KV_LEVEL_SESSION;
    if (kv_token_add(b->ctl->client, kv_mem(token.data, token.len)) != 0) {
        return ctl_fail(CTL_REFUSED, "the endpoints belong to different clusters");
    }
    status = backup_ask(b, kv_extend(request, &extension, sizeof extension), 0, &r);
    if (status != CTL_OK) {
        return status;
    }
    backup_sources_note(b, r, began_us);
    now_ms = backup_clock_ms(&b->out.clock);
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];

        /* A leased key is deleted when its lock ends, and a backup has no locks. */
        if ((kv_item_ttl_ms(item) & KV_TTL_LEASED) != 0) {
            continue;
        }
        key_write(b, &(struct backup_line){.kind = BACKUP_KEY,
                                           .key = item->key,
                                           .value = item->value,
                                           .rev = item->rev,
                                           .until_ms =
                                               until_of(now_ms, kv_item_ttl_ms(item))});
    }
    if (r->more && (r->next.len == 0 || r->next.len > KV_BOUND_BYTES_MAX)) {
        status = ctl_fail(CTL_DATA, "%s sent a page with an invalid continuation key",
                          r->endpoint);
    } else {
        backup_merge_page_end(&b->merge, r->more, kv_bytes(r->next.data, r->next.len));
    }
    kv_result_free(r);
    if (status != CTL_OK) {
        return status;
    }
    return backup_errors_check(b);
}

static int scan(struct backup *b)
{
    int status = CTL_OK;

    while (status == CTL_OK && b->merge.phase != BACKUP_MOMENT) {
        uint64_t began_us = monotonic_us();

        status = backup_page_take(b);
        ctl_progress_show(&b->progress, b->writer.tally.counts.keys);
        if (status == CTL_OK && b->merge.phase != BACKUP_MOMENT) {
            status = backup_pace(b, began_us);
        }
    }
    return status;
}

/* ---- cluster settings ---- */

/* Describes the largest write quorum of any group that owns keys. One above the
 * majority comes first, because only an operator sets that. */
static void w_describe(const struct kv_cluster *c, char out[BACKUP_W_BYTES])
{
    size_t rank_max = 0;

    for (size_t i = 0; i < c->groups_count; i++) {
        const struct kv_group *g = &c->groups[i];
        size_t w = g->w != 0 ? g->w : g->nodes_count / 2 + 1;
        size_t rank = w > g->nodes_count / 2 + 1 ? w + KV_REPLICAS_MAX : w;

        if (g->id != 0 && rank > rank_max) {
            rank_max = rank;
            (void)snprintf(out, BACKUP_W_BYTES, "%zu of %zu", w, g->nodes_count);
        }
    }
}

/* ---- the whole backup ---- */

int backup_cluster_read(struct backup *b)
{
    const struct kv_result *r;
    int status = backup_ask(b, kv_status(), 0, &r);

    if (status != CTL_OK) {
        return status;
    }
    if (r->cluster->id != 0) { /* A node that waits to join knows nothing. */
        b->header.cluster = r->cluster->id;
        b->header.level = r->cluster->level;
        b->header.min_client = (uint32_t)r->number;
        w_describe(r->cluster, b->end.w);
    }
    kv_result_free(r);
    if (backup_level_needed(&b->header) > LEVEL_NEWEST) {
        return ctl_fail(
            CTL_REFUSED,
            "the cluster is at feature level %u, but this kvctl supports only %d and "
            "might miss data; use a newer kvctl",
            b->header.level, LEVEL_NEWEST);
    }
    if (b->header.cluster == 0) {
        return ctl_fail(CTL_REFUSED,
                        "the cluster is not bootstrapped yet. See: kvctl status");
    }
    if (b->header.level < LEVEL_AGE) {
        return ctl_fail(
            CTL_REFUSED,
            "a backup needs feature level %d, but the cluster has %u; start "
            "a majority of the nodes",
            LEVEL_AGE, b->header.level);
    }
    return CTL_OK;
}

void backup_header_renew(struct backup *b)
{
    backup_filters_trim(b);
    b->header.has_bits = json_object_size(b->rows) > 0;
    b->header.began_ms = ctl_clock_ms();
    if (uv_random(NULL, NULL, &b->header.id, sizeof b->header.id, 0, NULL) != 0) {
        b->header.id = monotonic_ns() ^ b->header.began_ms << 20;
    }
    b->header.id = b->header.id >> 1 | 1;
}

void backup_forget(struct backup *b)
{
    (void)json_object_clear(b->filters);
    (void)json_object_clear(b->rows);
    b->row_copies = 0;
    b->polls_until_us = b->watch_at_us = 0;
    backup_latest_close(&b->latest);
}

int backup_prepare(struct backup *b)
{
    struct kv_request all = kv_range(kv_str(""), kv_str(""));
    const struct kv_result *r;
    int status = backup_cluster_read(b);

    if (status != CTL_OK) {
        return status;
    }
    all.limit = 1;
    all.level = KV_LEVEL_LINEARIZABLE;
    status = backup_ask(b, all, KV_ERR_DENIED, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error != 0) {
        status = backup_denied(b, "permission to read all keys");
    }
    kv_result_free(r);
    backup_header_renew(b);
    if (status != CTL_OK) {
        return status;
    }
    return backup_users_take(b, false);
}

/* Writes the keys, the users and the changes up to the barrier. The caller stops the
 * watch. */
static int keys_take(struct backup *b)
{
    int status = backup_map_take(b);

    if (status != CTL_OK) {
        return status;
    }
    status = watch_begin(b);
    if (status != CTL_OK) {
        return status;
    }
    status = scan(b);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_barrier_take(b);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_users_take(b, true);
    if (status != CTL_OK) {
        return status;
    }
    return backup_watch_wait(b, BACKUP_LAST);
}

static int attempt_run(struct backup *b)
{
    int status;

    backup_merge_init(&b->merge, TAKE_HELD_BYTES, backup_change_write, b);
    b->filters = json_object();
    b->is_starved = b->filters == NULL;
    b->sources_count = 0;
    b->is_unverified = false;
    status = keys_take(b);
    kv_watch_stop(b->watch);
    b->watch = NULL;
    b->watch_error = 0;
    if (status == CTL_OK) {
        status = backup_errors_check(b);
    }
    if (status == CTL_OK) {
        status = backup_filters_take(b);
    }
    if (status == CTL_OK) {
        status = backup_sources_verify(b);
    }
    backup_merge_close(&b->merge);
    json_decref(b->filters);
    return status;
}

/* Discards or voids all lines written so far. */
static int restart(struct backup *b)
{
    int status = CTL_OK;

    ctl_say("restarting the backup: %s", b->watch_why);
    if (b->out.is_file) {
        status = backup_out_rewind(&b->out);
        backup_write_header(&b->writer, &b->out.text, &b->header);
    } else {
        backup_write_line(
            &b->writer,
            &(struct backup_line){.kind = BACKUP_AGAIN, .key = kv_str("COMPACTED")});
    }
    if (status != CTL_OK) {
        return status;
    }
    return backup_drain(b, 0);
}

int backup_take(struct backup *b)
{
    int status;

    b->has_started = true;
    backup_write_header(&b->writer, &b->out.text, &b->header);
    status = attempt_run(b);
    for (int failures = 0, unverified = 0; status == BACKUP_RESTART;) {
        bool has_moved = false;

        if (b->is_unverified) {
            unverified++;
        }
        if (unverified == TAKE_UNVERIFIED_ATTEMPTS) {
            return ctl_fail(
                CTL_REFUSED,
                "the backup failed %d times; in the last attempt, %s. See: kvctl check",
                unverified, b->watch_why);
        }
        status = backup_map_has_changed(b, &has_moved);
        /* A handoff does not count as a failure, because a job has a limited number of
         * them. */
        if (!has_moved && !b->is_unverified) {
            failures++;
        }
        if (status == CTL_OK && failures == TAKE_ATTEMPTS) {
            status = BACKUP_RESTART;
            break;
        }
        if (has_moved) {
            (void)snprintf(b->watch_why, sizeof b->watch_why, BACKUP_MOVED);
        }
        if (status == CTL_OK) {
            status = restart(b);
        }
        if (status == CTL_OK) {
            status = attempt_run(b);
        }
    }
    if (status == BACKUP_RESTART) {
        return ctl_fail(
            CTL_REFUSED,
            "the backup failed %d times because the groups changed or the nodes "
            "discarded changes before kvctl received them. Run it closer to a node, "
            "or with --fast",
            TAKE_ATTEMPTS);
    }
    if (status == CTL_OK) {
        backup_write_end(&b->writer, &b->end);
        status = backup_drain(b, 0);
    }
    return status;
}
