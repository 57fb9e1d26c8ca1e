/* tests/lib/mem_history.c - the history files of the memory store. They survive a wipe
 * and a rollback of the other data, which the server must detect. */
#include "common/base/err.h"
#include "tests/lib/mem_store_parts.h"

/* The list is sorted, newest file first. */
static struct mem_history_file **link_of(struct store *s, uint64_t file)
{
    struct mem_history_file **link = &((struct mem_store *)s)->history;

    while (*link != NULL && (*link)->number > file) {
        link = &(*link)->next;
    }
    return link;
}

void mem_history_list(struct store *s, store_file_fn *found, void *ctx)
{
    for (struct mem_history_file *f = ((struct mem_store *)s)->history; f != NULL;
         f = f->next) {
        found(ctx, f->number, f->bytes.len);
    }
}

int mem_history_write(struct store *s, struct store_offset at, struct kv_bytes bytes)
{
    struct mem_history_file **link = link_of(s, at.file), *f = *link;

    if (((struct mem_store *)s)->is_full) {
        return KV_ENOSPACE;
    }
    if (f == NULL || f->number != at.file) {
        f = at.offset == 0 ? kv_mem_zalloc(sizeof *f) : NULL;
        if (f == NULL) {
            return KV_ENOTFOUND;
        }
        *f = (struct mem_history_file){.next = *link, .number = at.file};
        buf_init(&f->bytes, SIZE_MAX / 2);
        *link = f;
    }
    if (f->bytes.len < at.offset) {
        return KV_EIO; /* An earlier write failed. */
    }
    buf_rewind(&f->bytes, (size_t)at.offset);
    buf_append_bytes(&f->bytes, bytes);
    return f->bytes.error != 0 ? KV_ENOSPACE : 0;
}

int mem_history_read(struct store *s, struct store_offset at, uint8_t *out, size_t len)
{
    const struct mem_history_file *f = *link_of(s, at.file);

    if (f == NULL || f->number != at.file) {
        return KV_ENOTFOUND;
    }
    if (at.offset + len > f->bytes.len) {
        return KV_EDAMAGED;
    }
    memcpy(out, f->bytes.data + at.offset, len);
    return 0;
}

void mem_history_trim(struct store *s, uint64_t first_file)
{
    struct mem_history_file **link = first_file > 0 ? link_of(s, first_file - 1) : NULL;

    while (link != NULL && *link != NULL) {
        struct mem_history_file *f = *link;

        *link = f->next;
        buf_close(&f->bytes);
        kv_mem_free(f);
    }
}

uint64_t mem_store_history_bytes(const struct mem_store *m)
{
    uint64_t bytes = 0;

    for (const struct mem_history_file *f = m->history; f != NULL; f = f->next) {
        bytes += f->bytes.len;
    }
    return bytes;
}

void mem_store_tear_history(struct mem_store *m, size_t bytes)
{
    if (m->history != NULL) {
        m->history->bytes.len -= KV_MIN(bytes, m->history->bytes.len);
    }
}

bool mem_store_flip_history(struct mem_store *m, uint64_t chance)
{
    uint64_t bytes = mem_store_history_bytes(m);
    struct mem_history_file *f = m->history;
    uint64_t at;

    if (bytes == 0) {
        return false;
    }
    for (at = chance / 8 % bytes; at >= f->bytes.len; f = f->next) {
        at -= f->bytes.len;
    }
    f->bytes.data[at] ^= (uint8_t)(1u << chance % 8);
    return true;
}
