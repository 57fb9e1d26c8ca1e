/* tests/lib/mem_notes.c - notes of the memory store. */
#include "common/base/err.h"
#include "tests/lib/mem_store_parts.h"

static uint32_t place_of(struct mem_store *m, const char *name)
{
    uint32_t i = 0;

    while (m->notes[i].name != NULL && strcmp(m->notes[i].name, name) != 0) {
        i++;
        KV_ASSERT(i < MEM_NOTES_MAX);
    }
    m->notes[i].name = name;
    return i;
}

int mem_notes_load(struct mem_store *m, const char *name, uint8_t *out, size_t room,
                   size_t *out_bytes)
{
    struct kv_bytes value = m->notes[place_of(m, name)].value;

    if (value.data == NULL) {
        return KV_ENOTFOUND;
    }
    if (value.len > room) {
        return KV_EDAMAGED;
    }
    memcpy(out, value.data, value.len);
    *out_bytes = value.len;
    return 0;
}

int mem_notes_save(struct mem_store *m, const char *name, struct kv_bytes value)
{
    uint32_t at = place_of(m, name);
    struct mem_undo_more *more =
        mem_store_undo_new(m, MEM_UNDO_NOTE, MEM_STATE, NULL)->more;

    KV_ASSERT(value.len <= STORE_NOTE_BYTES_MAX);
    more->note_at = at;
    more->note = m->notes[at].value;
    m->notes[at].value = mem_store_copy(value);
    return 0;
}

void mem_notes_undo(struct mem_store *m, struct mem_undo *u)
{
    kv_mem_free((void *)m->notes[u->more->note_at].value.data);
    m->notes[u->more->note_at].value = u->more->note;
}

void mem_notes_forget(struct mem_undo *u)
{
    if (u->kind == MEM_UNDO_NOTE) {
        kv_mem_free((void *)u->more->note.data);
    }
}

void mem_notes_close(struct mem_store *m)
{
    for (uint32_t i = 0; i < MEM_NOTES_MAX; i++) {
        kv_mem_free((void *)m->notes[i].value.data);
        m->notes[i] = (struct mem_note){0};
    }
}
