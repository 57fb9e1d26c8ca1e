/* server/watch/watch_note.c - builds one notification of changes. */
#include "server/watch/watch_note.h"

#include "common/base/hash.h"

enum {
    NOTE_EVENTS = 4096, /* A single revision can exceed this. */
    NOTE_CELLS = 2 * NOTE_EVENTS,
    /* Two versions of the largest value must fit, or neither would be omitted. */
    NOTE_COALESCED_BYTES = 2 * KV_VALUE_BYTES_MAX + WATCH_NOTE_BYTES,
};

/* The events that are not written yet, in order, and a hash table of their keys. */
struct note_table {
    struct note_held {
        struct rpc_event event;
        uint32_t cell;
    } held[NOTE_EVENTS];
    const struct note_held *cells[NOTE_CELLS]; /* The last event of each key. */
};

void watch_note_begin(struct watch_note *note, struct watches *ws,
                      const struct watch *w, struct buf *b)
{
    if (w->coalesces && ws->note_table == NULL) { /* Without it, nothing is omitted. */
        ws->note_table = kv_mem_zalloc(sizeof *ws->note_table);
    }
    *note = (struct watch_note){.table = w->coalesces ? ws->note_table : NULL};
    rpc_event_begin(&note->out, b, w->id);
}

size_t watch_note_bytes(const struct watch_note *note)
{
    return note->out.b->len - note->out.mark + note->held_bytes;
}

bool watch_note_has_room(const struct watch_note *note, uint32_t count, size_t bytes)
{
    size_t bytes_max =
        note->table != NULL ? NOTE_COALESCED_BYTES : step_size(WATCH_NOTE_BYTES);

    return note->added_count == 0 ||
           (note->added_count + count <= step_size(NOTE_EVENTS) &&
            watch_note_bytes(note) + bytes <= bytes_max);
}

static size_t event_bytes(const struct rpc_event *event)
{
    return WATCH_EVENT_BYTES + event->key.len + event->value.len;
}

static void held_write(struct watch_note *note)
{
    for (uint32_t i = 0; i < note->held_count; i++) {
        const struct note_held *held = &note->table->held[i];

        if (note->table->cells[held->cell] == held) {
            note->table->cells[held->cell] = NULL;
            rpc_event_add(&note->out, &held->event);
        }
    }
    note->held_count = 0;
    note->held_bytes = 0;
}

void watch_note_add(struct watch_note *note, const struct rpc_event *event)
{
    struct note_table *t = note->table;
    uint32_t cell;

    note->added_count++;
    if (t == NULL) {
        rpc_event_add(&note->out, event);
        return;
    }
    if (note->held_count == NOTE_EVENTS) {
        held_write(note);
    }
    cell = (uint32_t)(kv_hash64(event->key.data, event->key.len) % NOTE_CELLS);
    while (t->cells[cell] != NULL &&
           !kv_bytes_equal(t->cells[cell]->event.key, event->key)) {
        cell = (cell + 1) % NOTE_CELLS;
    }
    note->held_bytes += event_bytes(event);
    if (t->cells[cell] != NULL) {
        note->held_bytes -= event_bytes(&t->cells[cell]->event);
    }
    t->held[note->held_count] = (struct note_held){*event, cell};
    t->cells[cell] = &t->held[note->held_count++];
}

void watch_note_end(struct watch_note *note, struct kv_bytes pos)
{
    held_write(note);
    rpc_event_end(&note->out, pos);
}
