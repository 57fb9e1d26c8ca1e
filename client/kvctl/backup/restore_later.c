/* client/kvctl/backup/restore_later.c - finds the last line for each key that has
 * several.
 *
 * Rows are appended. When the array is full it is sorted, and only the last line of
 * each key is kept, so a counter that changed a million times needs one row. */
#include <stdlib.h>

#include "client/kvctl/backup/restore.h"
#include "common/base/hash.h"

enum {
    LATER_ROWS_MIN = 1024,
};

static struct later_row row_of(struct kv_view key, uint64_t line)
{
    return (struct later_row){
        {kv_hash64_seed(key.data, key.len, 1), kv_hash64_seed(key.data, key.len, 2)},
        line};
}

static int compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int by_key(const void *one, const void *other)
{
    const struct later_row *a = one;
    const struct later_row *b = other;

    if (a->hash[0] != b->hash[0]) {
        return compare(a->hash[0], b->hash[0]);
    }
    return compare(a->hash[1], b->hash[1]);
}

void later_end(struct later *l)
{
    size_t kept = 0;

    if (l->count == 0) {
        return;
    }
    qsort(l->rows, l->count, sizeof *l->rows, by_key);
    for (size_t i = 1; i < l->count; i++) {
        if (by_key(&l->rows[kept], &l->rows[i]) == 0) {
            l->rows[kept].line = KV_MAX(l->rows[kept].line, l->rows[i].line);
        } else {
            l->rows[++kept] = l->rows[i];
        }
    }
    l->count = kept + 1;
}

bool later_add(struct later *l, struct kv_view key, uint64_t line)
{
    if (l->count == l->cap) {
        size_t cap;

        later_end(l);
        cap = KV_MAX(2 * l->count, (size_t)LATER_ROWS_MIN);
        if (cap > l->cap) {
            struct later_row *rows = kv_mem_realloc(l->rows, cap * sizeof *rows);

            if (rows == NULL) {
                return false;
            }
            l->rows = rows;
            l->cap = cap;
        }
    }
    l->rows[l->count++] = row_of(key, line);
    return true;
}

bool later_has(const struct later *l, struct kv_view key, uint64_t line)
{
    struct later_row wanted = row_of(key, line);
    const struct later_row *row;

    if (l->count == 0) {
        return false;
    }
    row = bsearch(&wanted, l->rows, l->count, sizeof wanted, by_key);
    return row != NULL && row->line > line;
}

void later_close(struct later *l)
{
    kv_mem_free(l->rows);
    *l = (struct later){0};
}
