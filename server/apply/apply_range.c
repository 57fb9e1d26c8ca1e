/* server/apply/apply_range.c - range reads that pass over hidden rows. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/apply.h"

enum {
    PAGE_KEYS_MAX = 256,
    PAGE_BLOCK_BYTES = 16 * 1024,
    COLD_ROW_BYTES = 16 * 1024, /* Assumed of a value that is not in the page cache. */
};

/* The result must not depend on how the keys are divided into pages, because a range
 * delete has to stop at the same key on all replicas. */
struct walk {
    struct apply *a;
    struct apply_range *range;
    struct arena *arena;
    struct move_cursor at;
    uint32_t rows_capacity, skipped;
    size_t bytes;
};

static int range_whole(struct apply *a, struct apply_range *io, struct arena *arena)
{
    const struct store_span span = {.kind = io->kind,
                                    .begin = io->begin,
                                    .end = io->end,
                                    .rows_max = io->rows_max,
                                    .bytes_max = io->bytes_max,
                                    .value_bytes_max = io->value_bytes_max};
    struct move_cursor next;
    int rc;

    if (io->counts_only) {
        rc = state_count(a->st, io->kind, io->begin, io->end, io->rows_max, arena,
                         &io->count, &io->next);
        io->more = io->next.len > 0;
        return rc;
    }
    rc = state_span(a->st, &span, arena, &io->rows, &io->count, &io->more);
    if (rc != 0 || !io->more) {
        return rc;
    }
    move_cursor_pass(&next, io->rows[io->count - 1].key);
    return arena_copy(arena, move_cursor_key(&next), &io->next);
}

static int row_add(struct walk *w, struct kv_bytes key)
{
    struct apply_range *r = w->range;
    size_t used_bytes;
    struct row *row;
    int rc;

    if (r->count == w->rows_capacity) {
        struct row *rows = r->rows;

        w->rows_capacity = KV_MIN(r->rows_max, KV_MAX(16, 2 * w->rows_capacity));
        r->rows = arena_alloc(w->arena, w->rows_capacity * sizeof *rows);
        if (r->rows == NULL) {
            return KV_ENOMEM;
        }
        if (r->count > 0) {
            memcpy(r->rows, rows, r->count * sizeof *rows);
        }
    }
    row = &r->rows[r->count];
    used_bytes = w->arena->used_bytes;
    w->a->looked_bytes += STATE_SEEK_WORK_BYTES;
    rc = state_get(w->a->st, r->kind, key, w->arena, row);
    if (rc == KV_ENOTFOUND && state_is_gathering(w->a->st)) {
        *row = (struct row){.kind = r->kind};
        w->bytes += COLD_ROW_BYTES;
        rc = 0;
    }
    if (rc == 0 && r->value_bytes_max != 0 && row->value.len > r->value_bytes_max) {
        *row = (struct row){.kind = r->kind, .omitted = true};
        w->bytes = r->bytes_max;
    }
    if (rc == 0 && w->arena->used_bytes == used_bytes) { /* It is a view of a delta. */
        rc = arena_copy(w->arena, row->value, &row->value);
    }
    if (rc != 0) {
        return rc;
    }
    w->bytes += key.len + row->value.len;
    return arena_copy(w->arena, key, &row->key);
}

/* Passes a hidden key, and with it all keys that begin with its prefix{tag}. */
static void hidden_pass(struct walk *w, struct kv_bytes key)
{
    struct kv_bytes tag = slot_tag(key);

    w->skipped++;
    move_cursor_pass(&w->at, key);
    if (tag.len < key.len && (w->range->kind == ROW_KV || w->range->kind == ROW_LOCK)) {
        w->at.key_len = (uint16_t)(tag.data + tag.len + 1 - key.data);
        w->at.key[w->at.key_len - 1]++;
    }
}

static int key_visit(struct walk *w, struct kv_bytes key)
{
    struct apply_range *r = w->range;
    uint16_t slot = move_row_slot(r->kind, key);
    bool is_hidden = slot < KV_SLOTS && !apply_owns(w->a, slot);
    int rc = 0;

    if (is_hidden) {
        r->more = w->skipped >= step_size(MOVE_SKIP_MAX);
    } else {
        r->more = r->count == r->rows_max ||
                  (!r->counts_only && r->count > 0 && w->bytes >= r->bytes_max);
    }
    if (r->more) {
        return arena_copy(w->arena, move_cursor_key(&w->at), &r->next);
    }
    if (is_hidden) {
        hidden_pass(w, key);
        return 0;
    }
    if (!r->counts_only) {
        rc = row_add(w, key);
    }
    if (rc == 0) {
        r->count++;
    }
    move_cursor_pass(&w->at, key);
    return rc;
}

int apply_range(struct apply *a, struct apply_range *io, struct arena *arena)
{
    struct walk w = {.a = a, .range = io, .arena = arena};
    uint32_t page_keys = KV_MIN(io->rows_max, PAGE_KEYS_MAX / 2) * 2;
    struct kv_bytes begin = io->begin;
    struct arena page;
    bool more = true;
    int rc = 0;

    *io = (struct apply_range){io->kind,
                               io->begin,
                               io->end,
                               io->rows_max,
                               io->bytes_max,
                               .counts_only = io->counts_only,
                               .value_bytes_max = io->value_bytes_max};
    if (a->move.rule.hidden == MOVE_HIDDEN_NONE) {
        return range_whole(a, io, arena);
    }
    arena_init(&page, PAGE_BLOCK_BYTES, 0);
    while (rc == 0 && more && !io->more &&
           (io->end.len == 0 || kv_bytes_compare(begin, io->end) < 0)) {
        struct row *rows;
        uint32_t count = 0;

        arena_reset(&page);
        rc = state_keys(a->st, io->kind, begin, io->end, step_size(page_keys), &page,
                        &rows, &count, &more);
        for (uint32_t i = 0; rc == 0 && i < count && !io->more; i++) {
            if (kv_bytes_compare(rows[i].key, move_cursor_key(&w.at)) >= 0) {
                rc = key_visit(&w, rows[i].key);
            }
        }
        begin = move_cursor_key(&w.at);
        page_keys = KV_MIN(2 * page_keys, PAGE_KEYS_MAX);
    }
    arena_close(&page);
    return rc;
}
