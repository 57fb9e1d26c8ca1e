/* server/watch/watch_note.h - builds one notification of changes.
 *
 * For a watch with the option `coalesce`, it omits a change if a later one has the same
 * key, and only the remaining changes count toward its size. The caller adds no events
 * from both sides of a mark (mark_rule.h).
 *
 * Threads: loop thread. A node builds one notification at a time. */
#ifndef KV_SERVER_WATCH_WATCH_NOTE_H
#define KV_SERVER_WATCH_WATCH_NOTE_H

#include "rpc/event.h"
#include "server/watch/watch_parts.h"

struct watch_note {
    struct rpc_event_writer out;
    struct note_table *table; /* NULL unless it coalesces. */
    uint32_t added_count;     /* Including the omitted events. */
    uint32_t held_count;      /* Of the table. */
    size_t held_bytes;
};

void watch_note_begin(struct watch_note *note, struct watches *ws,
                      const struct watch *w, struct buf *b);
/* Returns the size of the events so far. */
size_t watch_note_bytes(const struct watch_note *note);
/* True if it should also take this many events with this size. An empty one does. */
bool watch_note_has_room(const struct watch_note *note, uint32_t count, size_t bytes);
/* The event's key and values must stay valid until watch_note_end(). */
void watch_note_add(struct watch_note *note, const struct rpc_event *event);
/* As rpc_event_end(). note->out.count is then the number of events written. */
void watch_note_end(struct watch_note *note, struct kv_bytes pos);

#endif
