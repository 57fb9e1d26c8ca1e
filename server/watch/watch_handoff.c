/* server/watch/watch_handoff.c - watches across moves of slots between groups.
 *
 * A key's changes are in the source up to RELEASE, with revision R, and in the
 * destination after ACQUIRE, with revision T. They arrive once and in order because
 * neither the events nor the position of a watch pass T in the destination before its
 * position in the source has reached R. A part that must not pass a handoff has a
 * `limit`. What happens there depends on the scope of the watch:
 *
 *   WATCH_ALL    It waits before T until its part in the source has reached R. It ends
 *                when a group is added or retired.
 *   WATCH_SLOT   It ends at the R that takes its slot. The handoff records lead from
 *                the slot's owner back to the group in which a position continues.
 *   WATCH_PART   It ends at R or before T. The client resumes with the new layout and
 *                the merged position of all its parts, which shows whether T may pass.
 *   WATCH_GROUP  It ends before R or T and cannot resume across them, because the
 *                positions of the client's other watches are unknown.
 *
 * A watch opens only on replicas whose versions equal those of the map, so the records
 * show every earlier handoff, and watches_on_handoff() sees every later one. A snapshot
 * ends the watch. */
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/apply/apply_move.h"
#include "server/group/group.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/reshard/token_check.h"
#include "server/watch/watch_parts.h"

/* ---- handoff records ---- */

/* The revision of the handoff in the group that has the record. */
static uint64_t own_rev(const struct move_handoff *h)
{
    return h->is_inbound ? h->acquired_rev : h->released_rev;
}

static bool has_slot(const struct move_handoff *h, uint16_t slot)
{
    return (h->slots[slot / 8] >> (slot % 8) & 1) != 0;
}

/* Steps back to the group's latest ACQUIRE before the move `io->move` whose revision is
 * above `after`. Returns 0, KV_ENOTFOUND or a storage error. */
static int acquire_before(struct group *g, uint64_t after, struct move_handoff *io)
{
    if (group_move_state(g)->version_rev <= after) {
        return KV_ENOTFOUND;
    }
    do {
        int rc = group_handoff_before(g, io->move, io);

        if (rc != 0) {
            return rc;
        }
        if (own_rev(io) <= after) {
            return KV_ENOTFOUND;
        }
    } while (!io->is_inbound);
    return 0;
}

/* ---- limits ---- */

static void limit_at(struct watch *w, struct watch_part *part, uint64_t rev)
{
    w->is_resharding = true;
    part->limit = rev;
    part->source = 0;
}

static void limit_before_acquire(struct watch *w, struct watch_part *part,
                                 const struct move_handoff *h)
{
    limit_at(w, part, h->acquired_rev - 1);
    if (w->scope == WATCH_ALL && watch_part_of(w, h->peer) != NULL) {
        part->source = h->peer;
        part->released_rev = h->released_rev;
    }
}

/* Limits a part of a watch over all groups at its next ACQUIRE after `after`. Sources
 * that were retired before the watch opened have been checked by begin_in_group().
 * Returns 0 or a storage error. */
static int limit_at_next_acquire(struct node *n, struct watch *w,
                                 struct watch_part *part, uint64_t after)
{
    struct move_handoff h = {.move = UINT64_MAX};
    int rc;

    part->limit = 0;
    while ((rc = acquire_before(node_group(n, part->group), after, &h)) == 0) {
        if (h.move > w->layout || watch_part_of(w, h.peer) != NULL) {
            limit_before_acquire(w, part, &h);
        }
    }
    return rc == KV_ENOTFOUND ? 0 : rc;
}

static void end_now(struct watches *ws, struct watch *w)
{
    if (w->end_code == 0) {
        w->is_rerouted = true;
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
}

bool watch_handoff_advance(struct watches *ws, struct watch *w)
{
    bool has_advanced = false;

    for (uint32_t i = 0; i < w->parts_count && w->end_code == 0; i++) {
        struct watch_part *part = &w->parts[i];
        struct watch_part *source;

        if (!watch_part_is_at_limit(part)) {
            continue;
        }
        source = watch_part_of(w, part->source);
        if (source == NULL) {
            end_now(ws, w);
        } else if (watch_position(ws->node, source) >= part->released_rev) {
            /* A snapshot must not take the source's position back before RELEASE. */
            source->after = KV_MAX(source->after, part->released_rev);
            part->after = KV_MAX(part->after, part->limit + 1);
            has_advanced = true;
            if (limit_at_next_acquire(ws->node, w, part, part->after) != 0) {
                end_now(ws, w);
            }
        }
    }
    if (w->has_retired_group && !has_advanced) {
        end_now(ws, w);
    }
    return has_advanced && w->end_code == 0;
}

/* ---- opening ---- */

/* A node that has a replica of every group, or 0. Several take turns, because one of
 * them may be down. */
static uint32_t node_with_all_groups(struct node *n)
{
    const struct map *m = &n->map;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct map_node *node = &m->nodes[n->watches->hints++ % m->nodes_count];
        bool has_all = node->state != MAP_AWAY && node->state != MAP_JOINING;

        for (uint32_t k = 0; has_all && k < m->groups_count; k++) {
            has_all = m->groups[k].id == NODE_META_GROUP ||
                      map_replica_wanted(m, &m->groups[k], node->id) != 0;
        }
        if (has_all) {
            return node->id;
        }
    }
    return 0;
}

enum request_verdict watch_handoff_redirect(struct node *n, struct request *req)
{
    uint32_t node = 0;

    if (n->map.has_added && !watch_has_layout(&req->rpc)) {
        node = node_with_all_groups(n);
    }
    if (node != 0) {
        router_send_to(n, req, node);
    }
    return node != 0 ? REQUEST_TAKEN : REQUEST_PASSED;
}

/* A client that sends no layout may have taken its groups from a map that lacks one. */
static bool may_omit_group(const struct node *n, enum watch_scope scope)
{
    return scope == WATCH_GROUP && n->map.has_added;
}

enum request_verdict watch_handoff_admit(struct node *n, struct request *req,
                                         enum watch_scope scope)
{
    const struct rpc_options *o = &req->rpc.options;

    if (may_omit_group(n, scope)) {
        reply_error(req, KV_EBADREQUEST,
                    "a group was added, so a watch of group %u needs option layout; "
                    "upgrade libkv, or give one node all groups with a reader or kvctl "
                    "cluster set-replicas",
                    o->group);
    } else if (scope == WATCH_PART &&
               (o->layout != n->map.layout || o->group > map_last_group(&n->map) ||
                map_group_is_retired(&n->map, o->group))) {
        reply_error(req, KV_ENOLEADER,
                    "the map of node %u does not have group %u at layout %llu; fetch "
                    "the cluster map and try again",
                    n->config.id, o->group, (unsigned long long)o->layout);
    } else if (o->pos.len > 0 && !token_check_passes(n, o->pos, 0)) {
        reply_error(req, KV_ENOLEADER,
                    "the watch position is far ahead of node %u; try again",
                    n->config.id);
    } else {
        return REQUEST_PASSED;
    }
    return REQUEST_TAKEN;
}

static enum request_verdict refuse_busy(struct request *req, group_id id)
{
    reply_error(req, KV_ENOLEADER, "group %u is handing over slots; try again", id);
    return REQUEST_TAKEN;
}

static enum request_verdict refuse_moved(struct request *req, group_id id)
{
    reply_error(req, KV_ECOMPACTED,
                "keys have moved to or from group %u since the watch position; try "
                "another node, or read the keys and start a new watch",
                id);
    return REQUEST_TAKEN;
}

static enum request_verdict refuse_unread(struct request *req, group_id id, int rc)
{
    reply_error(req, KV_ENOLEADER,
                "cannot read the handoff records of group %u: %s; try another node", id,
                kv_err_text(rc));
    return REQUEST_TAKEN;
}

/* Follows the slot back from its owner to the group in which the position continues. */
static enum request_verdict begin_in_slot(struct node *n, struct request *req,
                                          struct watch *w, struct watch_part *part)
{
    struct kv_bytes pos = req->rpc.options.pos;
    struct move_handoff h = {.move = UINT64_MAX};

    for (;;) {
        struct group *g = node_group(n, part->group);
        int rc;

        part->after = token_rev(pos, part->group);
        do {
            rc = acquire_before(g, part->after, &h);
        } while (rc == 0 && !has_slot(&h, w->slot));
        if (rc == KV_ENOTFOUND) { /* The group has owned the slot since `after`. */
            if (part->after == 0 && part->limit != 0) {
                return refuse_moved(req, part->group);
            }
            return REQUEST_PASSED;
        }
        if (rc != 0) {
            return refuse_unread(req, part->group, rc);
        }
        if (token_rev(pos, h.peer) >= h.released_rev) {
            part->after = h.acquired_rev;
            return REQUEST_PASSED;
        }
        /* The position is before the RELEASE, so it continues in the source. */
        g = node_group(n, h.peer);
        if (g == NULL || node_replica_on(n, h.peer, n->config.id) == 0) {
            return refuse_moved(req, h.peer);
        }
        if (!group_can_show(g) || group_version(g) < h.move ||
            map_group_is_unsettled(&n->map, h.peer)) {
            return refuse_busy(req, h.peer);
        }
        part->group = h.peer;
        limit_at(w, part, h.released_rev);
    }
}

/* Checks every ACQUIRE after the position. A group that the position does not name
 * starts just before its first ACQUIRE. */
static enum request_verdict begin_in_group(struct node *n, struct request *req,
                                           struct watch *w, struct watch_part *part)
{
    struct kv_bytes pos = req->rpc.options.pos;
    struct group *g = node_group(n, part->group);
    struct move_handoff h = {.move = UINT64_MAX};
    uint64_t from = part->after;
    int rc;

    while ((rc = acquire_before(g, from, &h)) == 0) {
        if (from == 0) {
            part->after = h.acquired_rev - 1;
        }
        if (token_rev(pos, h.peer) >= h.released_rev) {
            continue;
        }
        if (map_group_is_retired(&n->map, h.peer)) {
            return refuse_moved(req, h.peer);
        }
        limit_before_acquire(w, part, &h);
    }
    if (rc != KV_ENOTFOUND) {
        return refuse_unread(req, part->group, rc);
    }
    if (part->after != 0 && part->after < group_move_state(g)->version_rev) {
        if (w->scope == WATCH_GROUP) {
            return refuse_moved(req, part->group);
        }
        w->owes_progress = w->scope == WATCH_PART;
    }
    return REQUEST_PASSED;
}

enum request_verdict watch_handoff_begin(struct node *n, struct request *req,
                                         struct watch *w, struct watch_part *part)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)part->group);

    if (group_version(node_group(n, part->group)) != mg->version ||
        map_group_is_unsettled(&n->map, part->group)) {
        return refuse_busy(req, part->group);
    }
    if (req->rpc.options.pos.len == 0) {
        return REQUEST_PASSED;
    }
    if (w->scope == WATCH_SLOT) {
        return begin_in_slot(n, req, w, part);
    }
    return begin_in_group(n, req, w, part);
}

enum request_verdict watch_handoff_check_order(struct node *n, struct request *req,
                                               struct watch *w)
{
    struct kv_bytes pos = req->rpc.options.pos;

    if (pos.len == 0 || w->scope == WATCH_SLOT || w->scope == WATCH_GROUP) {
        return REQUEST_PASSED;
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        const struct watch_part *part = &w->parts[i];
        struct move_handoff h = {.move = UINT64_MAX};
        int rc;

        while ((rc = acquire_before(node_group(n, part->group), 0, &h)) == 0) {
            const struct watch_part *source = watch_part_of(w, h.peer);
            uint64_t rev = source != NULL ? source->after : token_rev(pos, h.peer);

            if (h.acquired_rev <= part->after && rev < h.released_rev &&
                !map_group_is_retired(&n->map, h.peer)) {
                return refuse_moved(req, h.peer);
            }
        }
        if (rc != KV_ENOTFOUND) {
            return refuse_unread(req, part->group, rc);
        }
    }
    return REQUEST_PASSED;
}

/* ---- events ---- */

static void part_on_handoff(struct watches *ws, struct watch *w,
                            struct watch_part *part, const struct move_handoff *h)
{
    if (part->limit != 0 ||
        (w->scope == WATCH_SLOT && (h->is_inbound || !has_slot(h, w->slot)))) {
        return;
    }
    if (w->scope == WATCH_GROUP) {
        limit_at(w, part, own_rev(h) - 1);
    } else if (h->is_inbound) {
        limit_before_acquire(w, part, h);
    } else if (w->scope != WATCH_ALL) {
        limit_at(w, part, h->released_rev);
    }
    if (!part->is_pending && part->limit != 0) {
        part->after = KV_MAX(part->after, part->limit);
        part->is_pending = true;
    }
    if (w->list == WATCH_IDLE) { /* Another part may have waited for this RELEASE. */
        watch_move(ws, w, WATCH_READY);
    }
}

void watches_on_handoff(struct node *n, struct group *g)
{
    struct watches *ws = n->watches;
    const struct move_handoff *h = &group_move_state(g)->last;
    group_id id = group_id_get(g);
    uint32_t cursor = 0;
    struct watch *w;

    if (h->move == 0) {
        return;
    }
    /* A new group needs previous values from its first change on. */
    if (ws->prev_count > 0 || n->now_ms < ws->prev_ms) {
        history_keep_prev(group_history(g), true, group_rev(g) - 1);
    }
    while (ws->groups[id].count > 0 && (w = idmap_next(&ws->table, &cursor)) != NULL) {
        struct watch_part *part = watch_part_of(w, id);

        if (part != NULL) {
            part_on_handoff(ws, w, part, h);
        }
    }
}

void watch_handoff_on_reset(struct watches *ws, struct watch *w,
                            struct watch_part *part)
{
    if (ws->node->map.last_group != 0 ||
        group_version(node_group(ws->node, part->group)) != 0) {
        part->is_pending = true;
        end_now(ws, w);
    }
}

void watches_on_layout(struct node *n)
{
    struct watches *ws = n->watches;
    const struct map *m = &n->map;
    uint32_t cursor = 0;
    struct watch *w;

    if (m->last_group == 0) {
        return;
    }
    ws->relays_ms = n->now_ms;
    watches_prev_look(ws);
    while ((w = idmap_next(&ws->table, &cursor)) != NULL) {
        if (w->relay != NULL) {
            continue;
        }
        /* Ids are never reused, so a new group has the highest one. */
        if (may_omit_group(n, w->scope) ||
            (w->scope == WATCH_ALL &&
             m->groups[m->groups_count - 1].id > w->parts[w->parts_count - 1].group)) {
            end_now(ws, w);
        }
        for (uint32_t i = 0; i < w->parts_count; i++) {
            if (map_group_is_unsettled(m, w->parts[i].group)) {
                end_now(ws, w);
            } else if (map_group_is_retired(m, w->parts[i].group)) {
                w->has_retired_group = w->is_resharding = true;
                watch_move(ws, w, WATCH_READY);
            }
        }
    }
}
