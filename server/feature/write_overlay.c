/* server/feature/write_overlay.c - a hash table of rows, also linked in log order. */
#include "server/feature/write_overlay.h"

#include "common/base/err.h"
#include "server/apply/fields.h"

static size_t bytes_of(struct kv_bytes key, const struct eval_row *row)
{
    return sizeof(struct write_overlay_row) + key.len + row->value.len;
}

static struct write_overlay_row *row_of(struct dlist_link *link)
{
    return DLIST_ITEM(link, struct write_overlay_row, link);
}

static void forget(struct write_overlay *a, struct write_overlay_row *r)
{
    dlist_remove(&a->by_index, &r->link);
    name_table_remove(&a->rows, &r->named);
    a->bytes -= bytes_of(r->named.name, &r->row);
    kv_mem_free(r);
}

/* Returns an unlinked copy of the row, or NULL if out of memory. */
static struct write_overlay_row *copy_of(const struct eval_key *k, raft_index index)
{
    struct kv_bytes key = k->named.name;
    struct write_overlay_row *r = kv_mem_realloc(NULL, bytes_of(key, &k->row));
    uint8_t *value;

    if (r == NULL) {
        return NULL;
    }
    *r = (struct write_overlay_row){
        .named = {.kind = k->named.kind, .name = kv_bytes(r + 1, key.len)},
        .index = index,
        .exists = k->exists,
        .row = k->row};
    value = fields_put_bytes((uint8_t *)(r + 1), key);
    (void)fields_put_bytes(value, k->row.value);
    r->row.value.data = value;
    return r;
}

static void take(struct write_overlay *a, struct write_overlay_row *r)
{
    struct write_overlay_row *old =
        name_table_find(&a->rows, r->named.kind, r->named.name);

    if (old != NULL) {
        forget(a, old);
    }
    dlist_append(&a->by_index, &r->link);
    a->bytes += bytes_of(r->named.name, &r->row);
    name_table_add(&a->rows, &r->named);
}

int write_overlay_put(struct write_overlay *a, const struct eval_key *changed,
                      raft_index index)
{
    struct dlist_link *copies = NULL; /* A stack, linked by `next`. */
    int rc = 0;

    /* Copy all rows before replacing any: a value written by EXPIRE or RENAME may still
     * point into the overlay row from which it was read. */
    for (const struct eval_key *k = changed; k != NULL && rc == 0;
         k = k->next_changed) {
        struct write_overlay_row *r = copy_of(k, index);

        if (r == NULL) {
            rc = KV_ENOMEM;
        } else {
            r->link.next = copies;
            copies = &r->link;
        }
    }
    for (struct dlist_link *next; copies != NULL; copies = next) {
        next = copies->next;
        take(a, row_of(copies));
    }
    return rc;
}

void write_overlay_drop(struct write_overlay *a, raft_index index)
{
    while (!dlist_is_empty(&a->by_index) && row_of(a->by_index.first)->index <= index) {
        forget(a, row_of(a->by_index.first));
    }
}

void write_overlay_close(struct write_overlay *a)
{
    write_overlay_drop(a, UINT64_MAX);
    KV_ASSERT(a->bytes == 0);
    name_table_close(&a->rows);
}
