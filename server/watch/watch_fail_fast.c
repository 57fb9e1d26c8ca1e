/* server/watch/watch_fail_fast.c - the option fail_fast of watches.
 *
 * Such a watch leaves a node that is cut off from all of its groups. While one of them
 * has a quorum here, its events still arrive, and WATCH_CUT_OFF_MS applies. */
#include "server/request/cut_off.h"
#include "server/watch/watch_parts.h"

enum {
    FAIL_FAST_CHECK_MS = 250,
};

/* A relay has no parts, and is taken to cover every group that can have its keys. */
static bool covers(const struct node *n, const struct watch *w, group_id group)
{
    for (uint32_t i = 0; i < w->parts_count; i++) {
        if (w->parts[i].group == group) {
            return true;
        }
    }
    if (w->parts_count > 0) {
        return false;
    }
    return w->scope != WATCH_SLOT || n->map.slots[w->slot] == group;
}

group_id watch_fail_fast_group(const struct node *n, const struct watch *w)
{
    group_id found = 0;

    if (!w->fails_fast || n->watches->cut_off_count == 0) {
        return 0;
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;

        if (group == MAP_GROUP_META || !covers(n, w, group)) {
            continue;
        }
        if (!cut_off_is_from(n, group)) {
            return 0;
        }
        found = group;
    }
    return found;
}

bool watches_fail_fast_update(struct watches *ws)
{
    const struct node *n = ws->node;
    uint32_t before = ws->cut_off_count;

    if (n->now_ms < ws->cut_off_check_ms) {
        return false;
    }
    ws->cut_off_check_ms = n->now_ms + FAIL_FAST_CHECK_MS;
    ws->cut_off_count = 0;
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        if (cut_off_is_from(n, n->map.groups[i].id)) {
            ws->cut_off_count++;
        }
    }
    return ws->cut_off_count > before;
}
