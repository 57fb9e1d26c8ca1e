/* client/kvctl/backup/restore_fill.c - puts all keys of a backup into a cluster and
 * verifies them.
 *
 *   put keys without TTL ──► compare count and checksum ──► put keys with TTL
 *
 * Keys with a TTL come last, so that the restore consumes little of their TTL. Each is
 * verified individually, because a checksum over them would change as they expire. */
#include "client/kvctl/backup/restore.h"

struct fill {
    struct putter *putter;
    struct sum persistent;
    uint64_t expiring;
    /* When resuming: a page of the cluster's keys, and the position in it. */
    bool is_resumed;
    const struct kv_result *page;
    size_t at;
};

static int compare(struct kv_view a, struct kv_view b)
{
    return kv_bytes_compare(kv_bytes(a.data, a.len), kv_bytes(b.data, b.len));
}

/* Replaces *io_page with the page that starts at `begin`, which may point into the old
 * page. */
static int page_read(struct ctl *ctl, struct kv_view begin,
                     const struct kv_result **io_page)
{
    struct kv_request request = kv_range(begin, kv_str(""));
    const struct kv_result *r = NULL;
    int status;

    request.level = KV_LEVEL_LINEARIZABLE;
    request.with_ttl = true;
    status = restore_call(ctl, request, &r);
    kv_result_free(*io_page);
    *io_page = r;
    return status;
}

/* Sets *out if an earlier run has put this key. Most keys of a backup are in ascending
 * order, so one scan of the cluster finds them; the others are sent again. */
static int is_there(struct fill *f, struct kv_view key, bool *out)
{
    if (f->page == NULL || (f->page->more && compare(key, f->page->next) >= 0)) {
        int status = page_read(f->putter->ctl, key, &f->page);

        f->at = 0;
        if (status != CTL_OK) {
            return status;
        }
    }
    while (f->at < f->page->items_count &&
           compare(f->page->items[f->at].key, key) < 0) {
        f->at++;
    }
    *out = f->at < f->page->items_count && compare(f->page->items[f->at].key, key) == 0;
    return CTL_OK;
}

static int persistent_put(void *ctx, const struct backup_line *l)
{
    struct fill *f = ctx;
    bool is_done = false;
    int status = CTL_OK;

    if (l->kind != BACKUP_KEY) {
        return putter_put(f->putter, l);
    }
    if (l->until_ms != 0) {
        return putter_turn(f->putter);
    }
    sum_add(&f->persistent, l->key, l->value);
    if (f->is_resumed && !filter_is_head(l->value)) { /* A filter may lack bits. */
        status = is_there(f, l->key, &is_done);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (is_done) {
        return putter_turn(f->putter);
    }
    return putter_put(f->putter, l);
}

static int expiring_put(void *ctx, const struct backup_line *l)
{
    struct fill *f = ctx;

    if (l->kind == BACKUP_KEY && l->until_ms == 0) {
        return putter_turn(f->putter);
    }
    if (l->kind == BACKUP_KEY) {
        f->expiring++;
    }
    return putter_put(f->putter, l);
}

static int persistent_compare(struct ctl *ctl, struct sum wanted)
{
    struct ctl_progress progress = {.what = "keys read back"};
    const struct kv_result *page = NULL;
    struct sum got = {0};
    int status = page_read(ctl, kv_str(""), &page);

    while (status == CTL_OK) {
        for (size_t i = 0; i < page->items_count; i++) {
            if (page->items[i].ttl_ms == 0) {
                sum_add(&got, page->items[i].key, page->items[i].value);
            }
        }
        ctl_progress_show(&progress, got.count);
        if (!page->more) {
            break;
        }
        status = page_read(ctl, page->next, &page);
    }
    kv_result_free(page);
    ctl_progress_end(&progress);
    if (status == CTL_OK && (got.count != wanted.count || got.hash != wanted.hash)) {
        return ctl_fail(
            CTL_DATA,
            "verification failed: the backup has %s without a TTL (checksum %016llx), "
            "but the cluster has %s (checksum %016llx)",
            restore_count(ctl, wanted.count, "key"), (unsigned long long)wanted.hash,
            restore_count(ctl, got.count, "key"), (unsigned long long)got.hash);
    }
    return status;
}

int restore_fill(struct putter *p, struct source *s, bool is_resumed,
                 uint64_t *out_keys)
{
    struct fill f = {.putter = p, .is_resumed = is_resumed};
    int status;

    p->put.has_if_rev = true; /* Never overwrite an existing key. */
    status = putter_end(p, source_walk(s, persistent_put, &f));
    kv_result_free(f.page);
    if (status == CTL_OK) {
        status = persistent_compare(p->ctl, f.persistent);
    }
    if (status == CTL_OK && s->until_ms_max > 0) {
        p->put.has_if_rev = false; /* Reset the TTLs that an earlier run has set. */
        p->reads_back = true;
        status = putter_end(p, source_walk(s, expiring_put, &f));
    }
    *out_keys = f.persistent.count + f.expiring;
    return status;
}
