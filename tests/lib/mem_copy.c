/* tests/lib/mem_copy.c - copies and restores the disk of the memory store. */
#include "tests/lib/mem_store_parts.h"

struct mem_image {
    struct store_identity identity;
    struct mem_note notes[MEM_NOTES_MAX];
    uint32_t groups_end;
    struct mem_group *groups; /* Without snapshot files, which are recreated. */
};

static void log_copy(struct mem_log *to, const struct mem_log *from)
{
    *to = *from;
    to->begin = 0;
    to->room = from->count;
    to->slots = kv_mem_zalloc((from->count + 1) * sizeof *to->slots);
    KV_ASSERT(to->slots != NULL);
    for (size_t i = 0; i < from->count; i++) {
        to->slots[i] = mem_store_copy(from->slots[from->begin + i]);
    }
}

static void group_copy(struct mem_group *to, const struct mem_group *from)
{
    *to =
        (struct mem_group){.meta = from->meta, .was_state_lost = from->was_state_lost};
    log_copy(&to->log, &from->log);
    mem_rows_share(&to->rows, &from->rows);
}

static void notes_copy(struct mem_note *to, const struct mem_note *from)
{
    for (uint32_t i = 0; i < MEM_NOTES_MAX; i++) {
        to[i] = from[i];
        if (from[i].value.data != NULL) {
            to[i].value = mem_store_copy(from[i].value);
        }
    }
}

struct mem_image *mem_store_image(const struct mem_store *m)
{
    struct mem_image *image = kv_mem_zalloc(sizeof *image);

    KV_ASSERT(image != NULL);
    image->identity = m->identity;
    image->groups_end = m->groups_end;
    notes_copy(image->notes, m->notes);
    image->groups = kv_mem_zalloc((m->groups_end + 1) * sizeof *image->groups);
    KV_ASSERT(image->groups != NULL);
    for (uint32_t i = 0; i < m->groups_end; i++) {
        if (m->groups[i] != NULL) {
            group_copy(&image->groups[i], m->groups[i]);
        }
    }
    return image;
}

void mem_store_put_back(struct mem_store *m, const struct mem_image *image,
                        bool in_place)
{
    mem_store_empty(m); /* Changes the result of the `place` operation. */
    m->place -= in_place;
    m->identity = image->identity;
    notes_copy(m->notes, image->notes);
    for (uint32_t i = 0; i < image->groups_end; i++) {
        group_copy(mem_store_group(m, i), &image->groups[i]);
    }
}

void mem_image_free(struct mem_image *image)
{
    if (image == NULL) {
        return;
    }
    for (uint32_t i = 0; i < image->groups_end; i++) {
        mem_log_close(&image->groups[i].log);
        mem_rows_drop(&image->groups[i].rows);
    }
    for (uint32_t i = 0; i < MEM_NOTES_MAX; i++) {
        kv_mem_free((void *)image->notes[i].value.data);
    }
    kv_mem_free(image->groups);
    kv_mem_free(image);
}
