/* tests/lib/mem_audit.c - the audit files of the memory store. The only fault that they
 * simulate is a full disk; a crash loses nothing. */
#include <stdio.h>

#include "common/base/err.h"
#include "tests/lib/mem_store_parts.h"

static struct mem_audit_file **link_of(struct store *s, const char *name)
{
    struct mem_audit_file **link = &((struct mem_store *)s)->audit;

    while (*link != NULL && strcmp((*link)->name, name) != 0) {
        link = &(*link)->next;
    }
    return link;
}

int mem_audit_list(struct store *s, void (*found)(void *ctx, const char *name),
                   void *ctx)
{
    for (struct mem_audit_file *f = ((struct mem_store *)s)->audit; f != NULL;
         f = f->next) {
        found(ctx, f->name);
    }
    return 0;
}

int mem_audit_tail(struct store *s, const char *name, struct store_tail *io)
{
    const struct mem_audit_file *f = *link_of(s, name);

    if (f == NULL) {
        return KV_ENOTFOUND;
    }
    io->file_bytes = f->len;
    io->len = KV_MIN(io->len, f->len);
    memcpy(io->data, f->data + f->len - io->len, io->len);
    return 0;
}

int mem_audit_append(struct store *s, const char *name, uint64_t offset,
                     struct kv_bytes bytes)
{
    struct mem_audit_file **link = link_of(s, name), *f = *link;

    if ((f != NULL ? f->len : 0) != offset) {
        return KV_ELOST;
    }
    if (((struct mem_store *)s)->is_full) {
        return KV_ENOSPACE;
    }
    f = kv_mem_realloc(f, sizeof *f + offset + bytes.len);
    if (f == NULL) {
        return KV_ENOSPACE;
    }
    if (offset == 0) {
        f->next = NULL;
        (void)snprintf(f->name, sizeof f->name, "%s", name);
    }
    memcpy(f->data + offset, bytes.data, bytes.len);
    f->len = offset + bytes.len;
    *link = f;
    return 0;
}

int mem_audit_cut(struct store *s, const char *name, uint64_t bytes)
{
    struct mem_audit_file **link = link_of(s, name), *f = *link;

    if (f != NULL && bytes == 0) {
        *link = f->next;
        kv_mem_free(f);
    } else if (f != NULL) {
        f->len = KV_MIN(f->len, (size_t)bytes);
    }
    return 0;
}

void mem_audit_close(struct mem_store *m)
{
    while (m->audit != NULL) {
        (void)mem_audit_cut(&m->base, m->audit->name, 0);
    }
}
