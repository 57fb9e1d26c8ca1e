/* client/kvctl/kv/key_copy.c - visible and staged keys in two ordered trees. */
#include "client/kvctl/kv/key_copy.h"

#include <search.h>

#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/out.h"
#include "common/base/hash.h"

enum {
    ENTRY_OVERHEAD_BYTES = 96, /* The struct, its tree node, and malloc's headers. */
};

struct copied_key {
    uint32_t key_len, value_len;
    bool is_deleted;
    uint8_t bytes[]; /* The key, and then the value. */
};

static struct kv_view entry_key(const struct copied_key *e)
{
    return kv_mem(e->bytes, e->key_len);
}

static struct kv_view entry_value(const struct copied_key *e)
{
    return kv_mem(e->bytes + e->key_len, e->value_len);
}

static uint64_t entry_bytes(const struct copied_key *e)
{
    return (uint64_t)ENTRY_OVERHEAD_BYTES + e->key_len + e->value_len;
}

static uint64_t entry_hash(const struct copied_key *e)
{
    return kv_hash64_seed(e->bytes + e->key_len, e->value_len,
                          kv_hash64(e->bytes, e->key_len));
}

static int entry_compare(const void *left, const void *right)
{
    const struct copied_key *a = left, *b = right;

    return kv_bytes_compare(kv_bytes(a->bytes, a->key_len),
                            kv_bytes(b->bytes, b->key_len));
}

/* Adds the entry to a tree. Returns the entry that it has replaced, or NULL. */
static struct copied_key *entry_insert(void **tree, struct copied_key *e)
{
    struct copied_key **place = ctl_memory_require(tsearch(e, tree, entry_compare));
    struct copied_key *old = *place;

    *place = e;
    return old == e ? NULL : old;
}

void key_copy_stage(struct key_copy *c, struct kv_view key, struct kv_view value)
{
    struct copied_key *e =
        ctl_memory_require(kv_mem_zalloc(sizeof *e + key.len + value.len));
    struct copied_key *old;

    e->key_len = (uint32_t)key.len;
    e->value_len = (uint32_t)value.len;
    e->is_deleted = value.data == NULL;
    memcpy(e->bytes, key.data, key.len);
    if (!e->is_deleted) {
        memcpy(e->bytes + key.len, value.data, value.len);
    }
    c->staged_bytes += entry_bytes(e);
    old = entry_insert(&c->staged, e);
    if (old != NULL) {
        c->staged_bytes -= entry_bytes(old);
        kv_mem_free(old);
    }
}

void key_copy_stage_clear(struct key_copy *c)
{
    tdestroy(c->staged, kv_mem_free);
    c->staged = NULL;
    c->staged_bytes = 0;
    c->is_replacing = true;
}

/* Takes ownership of the staged entry. */
static void entry_commit(struct key_copy *c, struct copied_key *e)
{
    struct copied_key *old = entry_insert(&c->visible, e);

    if (old != NULL) {
        c->hash -= entry_hash(old);
        c->visible_bytes -= entry_bytes(old);
        kv_mem_free(old);
    }
    if (e->is_deleted) {
        (void)tdelete(e, &c->visible, entry_compare);
        kv_mem_free(e);
        return;
    }
    c->hash += entry_hash(e);
    c->visible_bytes += entry_bytes(e);
}

void key_copy_commit(struct key_copy *c)
{
    if (c->is_replacing) {
        tdestroy(c->visible, kv_mem_free);
        *c = (struct key_copy){.staged = c->staged};
    }
    while (c->staged != NULL) {
        /* A node of the tree begins with the pointer to its entry. */
        struct copied_key *e = *(struct copied_key **)c->staged;

        (void)tdelete(e, &c->staged, entry_compare);
        entry_commit(c, e);
    }
    c->staged_bytes = 0;
}

/* twalk() passes no context to its callback, and musl has no twalk_r(). */
static _Thread_local struct listing {
    struct buf *out;
    const char *separator;
} listing;

static int text_append(const char *text, size_t len, void *out)
{
    buf_append(out, text, len);
    return 0;
}

static void entry_list(const void *node, VISIT visit, int depth)
{
    const struct copied_key *e = *(struct copied_key *const *)node;
    json_t *item;

    (void)depth;
    if (visit != postorder && visit != leaf) { /* These two are in key order. */
        return;
    }
    item = json_object();
    ctl_json_bytes(item, "key", entry_key(e));
    ctl_json_bytes(item, "value", entry_value(e));
    buf_printf(listing.out, "%s", listing.separator);
    (void)json_dump_callback(item, text_append, listing.out, JSON_COMPACT);
    json_decref(item);
    listing.separator = ",";
}

void key_copy_json(const struct key_copy *c, struct buf *out)
{
    buf_printf(out, "{\"items\":[");
    listing = (struct listing){.out = out, .separator = ""};
    twalk(c->visible, entry_list);
    buf_printf(out, "]}\n");
}

void key_copy_close(struct key_copy *c)
{
    tdestroy(c->visible, kv_mem_free);
    tdestroy(c->staged, kv_mem_free);
    *c = (struct key_copy){0};
}
