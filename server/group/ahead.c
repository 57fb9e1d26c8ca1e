/* server/group/ahead.c - a table by key, and a list by index. */
#include "server/group/ahead.h"

#include "raft/base/err.h"
#include "server/apply/fields.h"

static size_t bytes_of(struct kv_bytes key, const struct run_row *row)
{
    return sizeof(struct ahead_row) + key.len + row->value.len;
}

static void forget(struct ahead *a, struct ahead_row *r)
{
    *(r->older != NULL ? &r->older->newer : &a->oldest) = r->newer;
    *(r->newer != NULL ? &r->newer->older : &a->newest) = r->older;
    names_remove(&a->rows, &r->named);
    a->bytes -= bytes_of(r->named.name, &r->row);
    kv_mem_free(r);
}

int ahead_put(struct ahead *a, const struct run_key *changed, raft_index index)
{
    for (const struct run_key *k = changed; k != NULL; k = k->next_changed) {
        struct kv_bytes key = k->named.name;
        struct ahead_row *r = names_find(&a->rows, k->named.kind, key);
        uint8_t *value;

        if (r != NULL) {
            forget(a, r);
        }
        r = kv_mem_realloc(NULL, bytes_of(key, &k->row));
        if (r == NULL) {
            return KV_ENOMEM;
        }
        *r = (struct ahead_row){
            .named = {.kind = k->named.kind, .name = kv_bytes(r + 1, key.len)},
            .older = a->newest,
            .index = index,
            .exists = k->exists,
            .row = k->row};
        value = fields_put_bytes((uint8_t *)(r + 1), key);
        (void)fields_put_bytes(value, k->row.value);
        r->row.value.data = value;
        *(a->newest != NULL ? &a->newest->newer : &a->oldest) = r;
        a->newest = r;
        a->bytes += bytes_of(key, &k->row);
        names_add(&a->rows, &r->named);
    }
    return 0;
}

void ahead_drop(struct ahead *a, raft_index index)
{
    while (a->oldest != NULL && a->oldest->index <= index) {
        forget(a, a->oldest);
    }
}

void ahead_close(struct ahead *a)
{
    ahead_drop(a, UINT64_MAX);
    KV_ASSERT(a->bytes == 0);
    names_close(&a->rows);
}
