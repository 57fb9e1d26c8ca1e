/* client/kvctl/backup/export_spool.c - holds an export's pages in a temporary file.
 *
 * Each page is its length as a size_t, followed by its queue. Only the process that has
 * written the file reads it. */
#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/backup/export.h"
#include "client/kvctl/backup/restore.h"

enum {
    PRINT_BYTES = 1024 * 1024,
};

static bool write_all(int fd, const void *data, size_t len)
{
    for (size_t at = 0; at < len;) {
        ssize_t count = write(fd, (const uint8_t *)data + at, len - at);

        if (count < 0) {
            return false;
        }
        at += (size_t)count;
    }
    return true;
}

bool export_spool_add(struct export_spool *s, const struct buf *page)
{
    if (!s->is_open) {
        s->fd = source_temporary_open();
        s->is_open = s->fd >= 0;
    }
    if (!s->is_open || !write_all(s->fd, &page->len, sizeof page->len) ||
        !write_all(s->fd, page->data, page->len)) {
        return false;
    }
    s->pages_count++;
    return true;
}

/* ---- replay ---- */

struct replay {
    const struct backup_latest *changes;
    uint32_t changes_done;
    struct buf page, out;
    export_print_fn print;
    void *ctx;
};

static int held_compare(const void *a, const void *b)
{
    const struct backup_held *const *left = a, *const *right = b;

    return kv_bytes_compare((*left)->change.key, (*right)->change.key);
}

static int page_load(int fd, off_t *io_at, struct buf *page)
{
    size_t len = 0;

    buf_reset(page);
    if (pread(fd, &len, sizeof len, *io_at) == (ssize_t)sizeof len) {
        (void)buf_reserve(page, len);
        *io_at += (off_t)(sizeof len + len);
        if (page->error == 0 &&
            pread(fd, page->data, len, *io_at - (off_t)len) == (ssize_t)len) {
            return CTL_OK;
        }
    }
    return ctl_fail(CTL_DATA,
                    "cannot read the export's temporary file in %s: %s. Set TMPDIR to "
                    "another directory",
                    source_dir(), strerror(errno));
}

static int out_print(struct replay *r)
{
    int status = r->print(r->ctx, &r->out);

    buf_reset(&r->out);
    return status;
}

static int out_add(struct replay *r, const struct backup_change *key)
{
    if (!key->is_gone) {
        backup_change_push(&r->out, key);
    }
    if (r->out.len < PRINT_BYTES && r->out.error == 0) {
        return CTL_OK;
    }
    return out_print(r);
}

/* Returns the first change that is not applied yet, or NULL. */
static const struct backup_change *change_peek(const struct replay *r)
{
    if (r->changes_done == r->changes->keys.count) {
        return NULL;
    }
    return &r->changes->order[r->changes_done]->change;
}

static int page_merge(struct replay *r)
{
    int status = CTL_OK;

    for (size_t at = 0; at < r->page.len && status == CTL_OK;) {
        size_t next = at;
        struct backup_change key = backup_change_next(&r->page, &next);
        const struct backup_change *change = change_peek(r);
        int order = change == NULL ? 1 : kv_bytes_compare(change->key, key.key);

        if (order >= 0) {
            at = next;
        }
        if (order <= 0) {
            r->changes_done++;
        }
        status = out_add(r, order <= 0 ? change : &key);
    }
    if (status != CTL_OK) {
        return status;
    }
    return out_print(r);
}

int export_spool_replay(struct export_spool *s, struct backup_latest *changes,
                        export_print_fn print, void *ctx)
{
    struct replay r = {.changes = changes, .print = print, .ctx = ctx};
    int status = CTL_OK;
    off_t at = 0;

    buf_init(&r.page, EXPORT_BYTES_MAX);
    buf_init(&r.out, EXPORT_BYTES_MAX);
    if (changes->keys.count > 0) {
        qsort(changes->order, changes->keys.count, sizeof(struct backup_held *),
              held_compare);
    }
    for (uint64_t i = 0; i < s->pages_count && status == CTL_OK; i++) {
        status = page_load(s->fd, &at, &r.page);
        if (status == CTL_OK) {
            status = page_merge(&r);
        }
    }
    for (; status == CTL_OK && change_peek(&r) != NULL; r.changes_done++) {
        status = out_add(&r, change_peek(&r));
    }
    if (status == CTL_OK) {
        status = out_print(&r);
    }
    buf_close(&r.page);
    buf_close(&r.out);
    if (s->is_open) {
        (void)close(s->fd);
    }
    *s = (struct export_spool){0};
    return status;
}
