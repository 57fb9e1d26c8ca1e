/* tests/lib/mem_discarded.c - the files of discarded replicas in the memory store. The
 * only fault that they simulate is a full disk. */
#include <stdio.h>

#include "common/base/err.h"
#include "tests/lib/mem_store_parts.h"

static void file_free(struct mem_discarded_file *f)
{
    if (f != NULL) {
        buf_close(&f->bytes);
        kv_mem_free(f);
    }
}

const char *mem_discarded_dir(struct store *s)
{
    return ((struct mem_store *)s)->is_discarded_waived ? NULL : "discarded";
}

static int piece_write(struct mem_store *m, const struct store_discarded *w)
{
    struct mem_discarded_file *f;

    if (w->offset == 0) {
        file_free(m->partial);
        m->partial = kv_mem_zalloc(sizeof *m->partial);
    }
    f = m->partial;
    if (f == NULL) {
        return KV_ENOSPACE;
    }
    if (w->offset == 0) {
        buf_init(&f->bytes, SIZE_MAX / 2);
        (void)snprintf(f->name, sizeof f->name, "node%u-%s.jsonl", w->node, w->name);
    }
    for (const struct mem_discarded_file *old = m->discarded; old != NULL;
         old = old->next) {
        if (strcmp(old->name, f->name) == 0) {
            return KV_EEXIST;
        }
    }
    KV_ASSERT(f->bytes.len == w->offset);
    buf_append_bytes(&f->bytes, w->bytes);
    if (m->is_full || m->is_discarded_full || f->bytes.error != 0) {
        return KV_ENOSPACE;
    }
    if (w->is_last) {
        f->next = m->discarded;
        m->discarded = f;
        m->partial = NULL;
    }
    return 0;
}

int mem_discarded_write(struct store *s, const struct store_discarded *w)
{
    struct mem_store *m = (struct mem_store *)s;
    int rc = w->is_canceled ? 0 : piece_write(m, w);

    if (rc != 0 || w->is_canceled) {
        file_free(m->partial);
        m->partial = NULL;
    }
    return rc;
}

void mem_discarded_list(struct store *s, uint32_t node, store_discarded_fn *found,
                        void *ctx)
{
    (void)node;
    for (const struct mem_discarded_file *f = ((struct mem_store *)s)->discarded;
         f != NULL; f = f->next) {
        found(ctx, "discarded", f->name);
    }
}

void mem_store_discarded_set(struct mem_store *m, bool is_full, bool is_waived)
{
    m->is_discarded_full = is_full;
    m->is_discarded_waived = is_waived;
}

uint32_t mem_store_discarded_count(struct mem_store *m, const char *part,
                                   const char *text)
{
    uint32_t count = 0;

    for (const struct mem_discarded_file *f = m->discarded; f != NULL; f = f->next) {
        for (size_t at = 0;
             strstr(f->name, part) != NULL && at + strlen(text) <= f->bytes.len; at++) {
            count += memcmp(f->bytes.data + at, text, strlen(text)) == 0;
        }
    }
    return count;
}

void mem_store_discarded_delete(struct mem_store *m)
{
    file_free(m->partial);
    m->partial = NULL;
    while (m->discarded != NULL) {
        struct mem_discarded_file *f = m->discarded;

        m->discarded = f->next;
        file_free(f);
    }
}
