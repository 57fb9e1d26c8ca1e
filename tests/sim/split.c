/* tests/sim/split.c - joins the notifications of a revision that a node has split. */
#include "tests/sim/split.h"

#include <stdlib.h>

#include "rpc/token.h"
#include "server/apply/history.h"
#include "tests/sim/shards.h"
#include "tests/sim/truth.h"

/* An event does not name its group, but only one has changed the key at its
 * revision. */
static bool is_ahead(const struct sim *s, const struct rpc_event *e,
                     struct kv_bytes pos)
{
    for (uint32_t g = 1; g <= s->last_group; g++) {
        struct history_change change;
        struct kv_bytes changes;
        bool is_known = token_rev(pos, g) < e->rev &&
                        shards_rev(s, g, shards_index(s, g, e->rev)) == e->rev &&
                        truth_find(s, g, e->rev, &changes);

        while (is_known && history_take(&changes, &change)) {
            if (kv_bytes_equal(change.key, e->key)) {
                return true;
            }
        }
    }
    return false;
}

static void event_keep(struct rpc_event *e)
{
    struct kv_bytes *fields[] = {&e->key, &e->value, &e->prev};
    uint8_t *at = malloc(e->key.len + e->value.len + e->prev.len + 1);

    KV_ASSERT(at != NULL);
    for (size_t i = 0; i < KV_ARRAY_COUNT(fields); i++) {
        if (fields[i]->len > 0) {
            memcpy(at, fields[i]->data, fields[i]->len);
        }
        fields[i]->data = at;
        at += fields[i]->len;
    }
}

void split_add(const struct sim *s, struct split *split,
               const struct rpc_events *events)
{
    struct rpc_event *all =
        realloc(split->events, (split->count + events->events.count) * sizeof *all);

    KV_ASSERT(all != NULL);
    split->events = all;
    for (uint32_t i = 0; i < events->events.count; i++) {
        rpc_event_get(events, i, &all[split->count]);
        if (rpc_event_is_change(all[split->count].type)) {
            event_keep(&all[split->count++]);
        }
    }
    split->whole_count = split->count;
    while (split->whole_count > 0 &&
           is_ahead(s, &all[split->whole_count - 1], events->pos)) {
        split->whole_count--;
    }
}

bool split_has_later(const struct split *split, struct kv_bytes key, uint64_t rev)
{
    for (uint32_t i = 0; i < split->whole_count; i++) {
        if (split->events[i].rev >= rev && kv_bytes_equal(split->events[i].key, key)) {
            return true;
        }
    }
    return false;
}

void split_clear(struct split *split)
{
    for (uint32_t i = 0; i < split->count; i++) {
        free((void *)(uintptr_t)split->events[i].key.data);
    }
    free(split->events);
    *split = (struct split){0};
}
