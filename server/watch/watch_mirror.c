/* server/watch/watch_mirror.c - one relay over the groups that this node lacks.
 *
 * Redis keyspace notifications come from the entries that local replicas apply. The
 * mirror supplies the changes in all other groups. It ends when that set of groups or
 * the layout changes, because its events could then overlap with the local ones. */
#include "rpc/feature_level.h"
#include "server/watch/watch_parts.h"

static bool is_needed(struct node *n)
{
    if (!n->map_known || n->map.epoch == n->watches->complete_epoch) {
        return false;
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id id = n->map.groups[i].id;

        if (id != NODE_META_GROUP && node_replica_on(n, id, n->config.id) == 0) {
            return true;
        }
    }
    n->watches->complete_epoch = n->map.epoch;
    return false;
}

int watch_mirror_open(struct node *n)
{
    struct watches *ws = n->watches;

    if (!ws->has_mirror && !is_needed(n)) {
        return 0;
    }
    if (!ws->has_mirror) {
        const struct watch all = {.scope = WATCH_ALL};
        struct watch *w = watch_add_bare(ws, &all, &all.node);

        ws->has_mirror = true;
        ws->mirror.watch = w;
        if (w != NULL) {
            w->sink = &ws->mirror;
            if (watch_relay_new(ws, w, NULL) != 0) {
                watch_remove(ws, w);
            }
        }
    }
    if (ws->mirror.watch == NULL) {
        watch_mirror_close(n);
        return KV_ENOLEADER;
    }
    ws->was_mirror_open = watch_relay_is_open(ws->mirror.watch);
    return ws->was_mirror_open ? 0 : KV_EAGAIN;
}

struct buf *watch_mirror_notes(const struct node *n)
{
    return n->watches->mirror.notes.len > 0 ? &n->watches->mirror.notes : NULL;
}

bool watch_mirror_has_news(const struct node *n)
{
    const struct watches *ws = n->watches;

    return ws->has_mirror &&
           (ws->mirror.watch == NULL || ws->mirror.notes.len > 0 ||
            (!ws->was_mirror_open && watch_relay_is_open(ws->mirror.watch)));
}

void watch_mirror_close(struct node *n)
{
    struct watches *ws = n->watches;

    if (ws->mirror.watch != NULL) {
        watch_remove(ws, ws->mirror.watch);
    }
    buf_close(&ws->mirror.notes);
    ws->has_mirror = ws->was_mirror_open = false;
}
