/* server/watch/watch_feed.c - from a group's history into clients' buffers. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/event.h"
#include "server/apply/effect.h"
#include "server/auth/principal.h"
#include "server/group/group.h"
#include "server/request/conn.h"
#include "server/node_parts.h"
#include "server/apply/binding_rule.h"
#include "server/watch/mark_rule.h"
#include "server/watch/watch_note.h"

#include <stdio.h>

enum {
    WATCH_LOOK_MS = 20,                      /* Until a blocked one is tried again. */
    WATCH_FLUSH_BYTES = 8 * 1024 * 1024,     /* Of changes that a turn looks at. */
    WATCH_BATCH_BYTES_MAX = 3 * 1024 * 1024, /* More: without the values before. */
    WATCH_SPLIT_BYTES = KV_RESPONSE_BYTES_MAX - 2 * WATCH_NOTE_BYTES,
    WATCH_WRITE_COST = 1024, /* Serving a watch costs as much as so many bytes. */
    WATCH_SWEEP_COUNT = 512, /* Positions told in a turn. */
};

_Static_assert((int)KV_REQUEST_BYTES_MAX < (int)WATCH_BATCH_BYTES_MAX,
               "what one request changed fits into a notification");
_Static_assert(6 * KV_RANGE_ITEMS_MAX + 64 <= KV_RESPONSE_NODES_MAX,
               "a range that one entry deleted does, too");
_Static_assert(7 * EFFECTS_MAX + 64 <= KV_RESPONSE_NODES_MAX,
               "and so many keys of one run, with their times");

/* ---- what a batch belongs to ---- */

struct watch_found {
    struct watches *ws;
    group_id group;
    uint64_t rev;
    enum history_cause cause;
    struct history_place place;
};

static bool is_wanted(const struct watch *w, enum history_cause cause)
{
    if (cause == HISTORY_TOUCH) {
        return w->wants_ttl && w->only != RPC_ONLY_DEL;
    }
    return w->only == 0 || (w->only == RPC_ONLY_PUT) == (cause == HISTORY_PUT);
}

static void part_mark(const struct watch_found *f, struct watch *w,
                      struct watch_part *part)
{
    if (part == NULL || part->is_pending || f->rev <= part->after) {
        return;
    }
    part->is_pending = true;
    part->after = f->rev - 1; /* Nothing before was for it, or it was told. */
    part->at = f->place;
    if (w->list == WATCH_IDLE) {
        watch_move(f->ws, w, WATCH_READY);
    }
}

static void on_found(struct watch_node *node, void *ctx)
{
    const struct watch_found *f = ctx;
    struct watch *w = (struct watch *)node;

    f->ws->stats.matches++;
    if (is_wanted(w, f->cause)) {
        part_mark(f, w, watch_part_of(w, f->group));
    }
}

/* Replaces the index when too many changes match too many watches: every watch of the
 * group then reads the history for itself, over several turns. */
static void parts_mark_all(const struct watch_found *f)
{
    bool *is_marked = &f->ws->groups[f->group].is_all_pending;
    uint32_t cursor = 0;
    struct watch *w;

    *is_marked = true;
    while ((w = idmap_next(&f->ws->table, &cursor)) != NULL) {
        struct watch_part *part = watch_part_of(w, f->group);

        part_mark(f, w, part);
        *is_marked &= part == NULL || part->is_pending;
    }
}

/* Was a quarter of the retained history written since this last returned true? */
static bool quarter_take(struct watches *ws, struct watch_group *wg,
                         const struct history *h)
{
    struct history_disk_stats disk = history_disk_stats(ws->node->history_disk);

    if (disk.bytes_max <= h->bytes_max) {
        return history_quarter(h, &wg->marked_bytes);
    }
    if (disk.added_bytes - ws->marked_disk_bytes <= disk.bytes_max / 4) {
        return false;
    }
    ws->marked_disk_bytes = disk.added_bytes;
    return true;
}

void watches_on_batch(struct node *n, struct group *g)
{
    struct watches *ws = n->watches;
    struct history *h = group_history(g);
    struct watch_group *wg = &ws->groups[group_id_get(g)];
    struct watch_found f = {.ws = ws, .group = group_id_get(g)};
    struct history_batch batch;
    struct history_change change;
    struct history_place next;

    if (wg->count == 0) {
        return;
    }
    f.place = history_newest(h);
    next = f.place;
    if (!history_next(&next, &batch)) {
        return;
    }
    f.rev = batch.rev;
    while (!wg->is_all_pending && history_take(&batch.changes, &change)) {
        if (watches_have_matched_enough(ws)) {
            parts_mark_all(&f);
            break;
        }
        f.cause = change.cause;
        watch_index_match(&ws->index, change.key, on_found, &f);
    }
    /* Before what a client's last position needs is dropped, it gets another. */
    if (quarter_take(ws, wg, h)) {
        ws->progress_ms = n->now_ms;
    }
}

void watch_over(struct watches *ws, struct watch *w, int code, uint64_t floor)
{
    w->end_code = code;
    w->end_floor = floor;
    if (w->list == WATCH_IDLE) {
        watch_move(ws, w, WATCH_READY);
    }
}

void watches_on_reset(struct node *n, struct group *g)
{
    struct watches *ws = n->watches;
    uint64_t floor = history_floor(group_history(g), false);
    uint32_t cursor = 0;
    struct watch *w;

    if (ws->groups[group_id_get(g)].count == 0) {
        return;
    }
    while ((w = idmap_next(&ws->table, &cursor)) != NULL) {
        struct watch_part *part = watch_part_of(w, group_id_get(g));

        if (part == NULL) {
            continue;
        }
        /* Not pending: it had been told all that was applied before, but we do not know
         * any more how far that was. What the client was told last is safe. */
        part->after = part->is_pending ? part->after : KV_MAX(part->after, part->told);
        part->at = (struct history_place){0}; /* It lay in what was dropped. */
        if (part->after >= floor) {
            watch_handoff_on_reset(ws, w, part);
            continue; /* A snapshot that is older than what the damaged state had. */
        }
        part->is_pending = true;
        /* One that ends already, for another group, has not told its position yet. */
        if (w->end_code == 0) {
            watch_over(ws, w, KV_ECOMPACTED, floor);
        }
    }
}

/* The first watch that waited has started the read, so it goes last: the next read
 * is for another watch. */
void watches_on_disk(struct node *n)
{
    struct watches *ws = n->watches;
    struct watch *first = ws->lists[WATCH_READING].head;

    if (first == NULL) {
        return;
    }
    while (first->next != NULL) {
        watch_move(ws, first->next, WATCH_READY);
    }
    watch_move(ws, first, WATCH_READY);
}

void watches_reauthorize(struct node *n, uint64_t conn,
                         const struct principal *principal)
{
    struct watch *w = idmap_find(&n->watches->by_conn, conn);
    uint32_t needs = rpc_method_needs(RPC_KV_WATCH);
    struct kv_bytes permissions;

    for (w = w != NULL && principal_permissions(principal, &permissions) ? w : NULL;
         w != NULL; w = w->next_of_conn) {
        uint32_t has = w->node.is_key
                           ? user_actions_on(permissions, w->node.begin)
                           : user_actions_over(permissions, w->node.begin, w->node.end);

        if ((has & needs) != needs && w->end_code == 0) {
            watch_over(n->watches, w, KV_EDENIED, 0);
        }
    }
}

/* ---- writing ---- */

struct buf *watch_out(struct watches *ws, struct watch *w)
{
    if (w->sink == NULL) {
        return conn_notify_begin(ws->node, w->conn);
    }
    if (w->sink->skip_count > 0 && w->sink->notes.len > 0) {
        return NULL; /* Its relay collects only one split revision at a time. */
    }
    return w->sink->notes.len < step_size(WATCH_NOTE_BYTES) ? &w->sink->notes : NULL;
}

enum rpc_event_type watch_event_type(enum history_cause cause)
{
    static const enum rpc_event_type types[] = {
        [HISTORY_PUT] = RPC_EVENT_PUT,           [HISTORY_TOUCH] = RPC_EVENT_PUT,
        [HISTORY_DEL] = RPC_EVENT_DEL,           [HISTORY_EXPIRE] = RPC_EVENT_EXPIRE,
        [HISTORY_DELRANGE] = RPC_EVENT_DELRANGE,
    };

    return types[cause];
}

/* Would what the batch has for this watch fit with the values before? */
static bool prevs_fit(const struct watch *w, const struct history_batch *batch)
{
    struct kv_bytes rest = batch->changes;
    struct history_change c;
    uint64_t bytes = 0;

    if ((uint64_t)batch->bytes + batch->prev_bytes <= WATCH_BATCH_BYTES_MAX) {
        return true;
    }
    while (history_take(&rest, &c)) {
        if (is_wanted(w, c.cause) && watch_node_holds(&w->node, c.key)) {
            bytes += WATCH_EVENT_BYTES + c.key.len + c.value.len + c.prev.len;
        }
    }
    return bytes <= WATCH_BATCH_BYTES_MAX;
}

/* Redis commands can change more keys or bytes than a notification takes. All
 * notifications of such a batch but the last carry the position before it. Returns
 * false if a poll ends within the batch. */
static bool add_batch(struct watches *ws, struct watch_note *note,
                      const struct watch *w, const struct group *g,
                      const struct history_batch *batch)
{
    bool prev = w->wants_prev && prevs_fit(w, batch);
    struct kv_bytes rest = batch->changes;
    struct history_change c;

    while (history_take(&rest, &c)) {
        struct rpc_event event = {.type = watch_event_type(c.cause),
                                  .key = c.key,
                                  .has_value =
                                      watch_event_type(c.cause) == RPC_EVENT_PUT,
                                  .value = c.value,
                                  .rev = batch->rev,
                                  .has_prev = prev && c.has_prev,
                                  .prev = c.prev};

        if (!is_wanted(w, c.cause) || !watch_node_holds(&w->node, c.key) ||
            (w->sink != NULL && ++w->sink->seen_count <= w->sink->skip_count)) {
            continue;
        }
        if (note->added_count == step_size(EFFECTS_MAX) ||
            watch_note_bytes(note) + c.value.len > WATCH_SPLIT_BYTES) {
            if (w->sink != NULL && w->sink->may_split) {
                w->sink->skip_count = --w->sink->seen_count;
                return false;
            }
            watch_note_end(note, watch_token(ws, w));
            watch_note_begin(note, ws, w, note->out.b);
        }
        event.ttl_ms =
            w->wants_ttl ? group_left_ms(g, c.until_ms, w->wants_long_ttl) : 0;
        event.leased = w->wants_leased && binding_until_is(c.until_ms);
        watch_note_add(note, &event);
    }
    return true;
}

/* Call after a poll's notifications did not fit. Returns true after ending a poll that
 * would never get past its largest batch. */
static bool poll_rewind(struct watches *ws, struct watch *w,
                        const struct watch_sink *before, size_t batch_bytes)
{
    w->sink->skip_count = before->skip_count;
    w->sink->seen_count = before->seen_count;
    w->is_too_large = !before->may_split && before->notes.len == 0 &&
                      batch_bytes > WATCH_BATCH_BYTES_MAX;
    if (w->is_too_large) {
        watch_over(ws, w, KV_ECOMPACTED, 0);
    }
    return w->is_too_large;
}

/* Advances a part that has written all of `span`, or if that is NULL, all of memory. */
static void part_pass(struct watch_part *part, const struct history_span *span)
{
    if (span != NULL) {
        part->after =
            part->limit != 0 ? KV_MIN(span->end_rev, part->limit) : span->end_rev;
        part->is_pending = true;
    } else {
        part->at = (struct history_place){0};
        part->after = KV_MAX(part->after, part->limit);
        part->is_pending = part->limit != 0;
    }
}

/* Writes batches of one group behind the part's place, from `span` or, if that is NULL,
 * from memory. False: nothing fitted, or the node has no memory for more output. */
static bool part_write(struct watches *ws, struct watch *w, struct watch_part *part,
                       struct history_span *span, struct buf *b)
{
    struct group *g = node_group(ws->node, part->group);
    const struct history *h = group_history(g);
    struct watch_part before = *part;
    struct watch_note note;
    struct history_batch batch;
    struct history_place next;
    struct watch_sink counts = w->sink != NULL ? *w->sink : (struct watch_sink){0};
    /* The first part of a revision may itself have taken the room. */
    size_t room = counts.skip_count > 0 ? SIZE_MAX : conn_output_room(ws->node);
    size_t mark = buf_mark(b), largest = 0;
    bool has_room = true;

    if (span != NULL) {
        part->at = (struct history_place){0};
    } else if (part->at.chunk == NULL || history_floor(h, false) >= part->after) {
        part->at = history_find(h, part->after);
    }
    next = part->at;
    watch_note_begin(&note, ws, w, b);
    part->is_pending = false;
    while ((span != NULL ? history_batch_take(&span->batches, &batch)
                         : history_next(&next, &batch)) &&
           (part->limit == 0 || batch.rev <= part->limit)) {
        has_room = b->len + note.held_bytes + batch.bytes +
                       (w->wants_prev ? batch.prev_bytes : 0) <=
                   room;
        if (!has_room ||
            !watch_note_has_room(&note, batch.count,
                                 (size_t)batch.bytes + batch.prev_bytes) ||
            (note.added_count > 0 &&
             !mark_rule_may_omit(part->after, batch.rev, w->cut_rev))) {
            part->is_pending = true;
            break;
        }
        ws->looked_bytes += batch.changes.len;
        if (batch.rev > part->after) {
            part->is_pending = true; /* The position is part->after. */
            largest = KV_MAX(largest, (size_t)batch.bytes);
            if (!add_batch(ws, &note, w, g, &batch)) {
                break;
            }
            part->is_pending = false;
            part->after = batch.rev;
        }
        part->at = next;
    }
    if (!part->is_pending) {
        part_pass(part, span);
    }
    watch_note_end(&note, watch_token(ws, w));
    if (b->error != 0) {
        buf_rewind(b, mark);
        *part = before;
        return w->sink != NULL && poll_rewind(ws, w, &counts, largest);
    }
    if (note.out.count > 0) {
        watch_told(ws, w);
    }
    conn_output_add(ws->node, b->len - mark);
    ws->stats.events += note.out.count;
    return has_room;
}

/* Tells that it is over, and removes it. False: the buffer took nothing. */
static bool write_end(struct watches *ws, struct watch *w, struct buf *b)
{
    struct rpc_event_writer out;
    char text[KV_ERROR_TEXT_MAX + 1];
    struct rpc_event event = {.type = RPC_EVENT_END, .has_value = true};

    (void)snprintf(
        text, sizeof text,
        w->end_code == KV_ENOLEADER
            ? "%s node %u has lost contact with the leader of a group (local revision "
              "%llu); resume from pos on another node"
        : w->end_code == KV_EOVERFLOW
            ? "%s the watch fell behind: node %u retains only changes after revision "
              "%llu; resume from pos on a node that retains more"
        : w->is_at_gap
            ? "%s node %u lacks some changes before revision %llu; resume from pos on "
              "another node"
            : "%s node %u installed a snapshot at revision %llu; resume from pos on "
              "another node",
        kv_err_word(w->end_code), ws->node->config.id,
        (unsigned long long)w->end_floor);
    if (w->relay != NULL) {
        struct rpc_error why;

        watch_relay_why(w, ws->node, &why);
        (void)snprintf(text, sizeof text, "%s %.*s", kv_err_word(why.code),
                       KV_ERROR_TEXT_MAX - 20, why.text);
    }
    event.value = kv_bytes_str(
        w->end_code == KV_EDENIED
            ? "DENIED the user has lost the permission to watch these keys; resume "
              "from pos after it is granted again"
        : w->is_too_large
            ? "COMPACTED a revision is too large to relay below feature level 17; "
              "read the keys again, and run: kvctl cluster upgrade"
        : w->is_rerouted
            ? "NO_LEADER resharding has changed the groups of this watch; resume from "
              "pos"
            : text);
    rpc_event_begin(&out, b, w->id);
    rpc_event_add(&out, &event);
    rpc_event_end(&out, watch_token(ws, w));
    if (b->error != 0) {
        buf_rewind(b, out.mark);
        return false;
    }
    ws->stats.overflows += w->end_code == KV_EOVERFLOW;
    watch_remove(ws, w);
    return true;
}

/* Sends a part's pending events up to its limit, or ends the watch if they are not
 * retained. Returns the list in which the watch must wait, or WATCH_IDLE. */
static enum watch_list_id part_drain(struct watches *ws, struct watch *w,
                                     struct watch_part *part, struct buf *b)
{
    struct node *n = ws->node;
    const struct history *h = group_history(node_group(n, part->group));

    while (part->is_pending && w->end_code == 0) {
        struct history_query q = {part->group, part->after, w->wants_prev};
        bool is_on_disk = part->after < history_floor(h, w->wants_prev);
        struct history_span span = {0};
        int rc = is_on_disk ? history_disk_find(n->history_disk, q) : 0;

        if (rc == 0 && watch_part_is_at_limit(part)) {
            break;
        }
        if (rc == 0 && is_on_disk) {
            rc = history_disk_read(n->history_disk, q, &span);
        }
        if (rc == KV_EAGAIN) {
            return WATCH_READING;
        }
        if (rc != 0) {
            w->is_at_gap = rc == KV_ECOMPACTED;
            watch_over(ws, w, rc, watch_floor(n, part->group, w->wants_prev));
            break;
        }
        if (watch_out(ws, w) == NULL ||
            !part_write(ws, w, part, is_on_disk ? &span : NULL, b)) {
            return WATCH_BLOCKED;
        }
    }
    return WATCH_IDLE;
}

/* Drains one part after the other, with the same result. At most one part is then in
 * the middle of the history on disk, which lets a watch that ends at a gap resume on a
 * node whose gaps are elsewhere. */
static enum watch_list_id parts_write(struct watches *ws, struct watch *w,
                                      struct buf *b)
{
    enum watch_list_id wait = WATCH_IDLE;

    for (uint32_t i = 0; i < w->parts_count && w->end_code == 0 && wait == WATCH_IDLE;
         i++) {
        wait = part_drain(ws, w, &w->parts[i], b);
    }
    return wait;
}

static void watch_progress(struct watches *ws, struct watch *w);

/* Returns false if the relay has ended and its client must still be told. */
static bool relay_write(struct watches *ws, struct watch *w)
{
    struct request *opened = NULL;
    enum watch_list_id wait;

    watch_move(ws, w, WATCH_IDLE);
    wait = watch_relay_step(ws, w, &opened);
    if (w->end_code != 0 && watch_relay_is_open(w) &&
        (w->conn != 0 || w->sink != NULL)) {
        return false;
    }
    if (w->end_code != 0) {
        watch_remove(ws, w);
        return true;
    }
    if (w->list == WATCH_IDLE) { /* Otherwise a local replica has already answered. */
        watch_move(ws, w, wait);
    }
    if (opened != NULL) {
        watch_reply(ws, opened, w);
    }
    return true;
}

/* Tells a watch what it has not heard, as far as there is room. */
static void watch_write(struct watches *ws, struct watch *w)
{
    struct node *n = ws->node;
    struct buf *b;

    if (w->relay != NULL && relay_write(ws, w)) {
        return;
    }
    b = watch_out(ws, w);
    if (b == NULL ||
        n->map.closed != 0) { /* It hears of a restore when that is whole. */
        watch_move(ws, w, WATCH_BLOCKED);
        return;
    }
    do {
        enum watch_list_id wait = parts_write(ws, w, b);

        if (wait != WATCH_IDLE) {
            watch_move(ws, w, wait);
            return;
        }
    } while (w->is_resharding && watch_handoff_advance(ws, w));
    if (w->end_code != 0) {
        if (!write_end(ws, w, b)) {
            watch_move(ws, w, WATCH_BLOCKED);
        }
        return;
    }
    watch_move(ws, w, WATCH_IDLE);
    if (w->owes_progress) {
        w->owes_progress = false;
        watch_progress(ws, w);
    }
}

/* ---- progress ---- */

/* Tells the position, if it moved, to a watch that has heard everything. */
static void watch_progress(struct watches *ws, struct watch *w)
{
    struct rpc_event event = {.type = RPC_EVENT_PROGRESS};
    struct rpc_event_writer out;
    bool has_moved = w->relay != NULL && watch_relay_has_moved(w);
    struct buf *b;

    for (uint32_t i = 0; i < w->parts_count; i++) {
        has_moved =
            has_moved || watch_position(ws->node, &w->parts[i]) > w->parts[i].told;
    }
    if (!has_moved || w->list != WATCH_IDLE) {
        return;
    }
    b = watch_out(ws, w);
    if (b == NULL) {
        return; /* It will hear with the next round. */
    }
    event.rev = w->parts_count == 1 ? watch_position(ws->node, &w->parts[0]) : 0;
    rpc_event_begin(&out, b, w->id);
    rpc_event_add(&out, &event);
    rpc_event_end(&out, watch_token(ws, w));
    if (b->error != 0) {
        buf_rewind(b, out.mark);
        return;
    }
    watch_told(ws, w);
}

bool watch_is_cut_off(const struct node *n, const struct watch *w, uint64_t *out_rev)
{
    if (n->now_ms < n->start_ms + WATCH_CUT_OFF_MS) {
        return false;
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        const struct group *g = node_group(n, w->parts[i].group);

        if (!group_can_show(g) || group_age_ms(g) > WATCH_CUT_OFF_MS ||
            node_replica_on(n, w->parts[i].group, n->config.id) == 0 ||
            map_group_is_unsettled(&n->map, w->parts[i].group)) {
            *out_rev = group_rev(g);
            return true;
        }
    }
    return false;
}

static void sweep(struct watches *ws)
{
    struct watch *w;
    uint64_t rev = 0;
    uint32_t count = 0;

    while (count < step_size(WATCH_SWEEP_COUNT)) {
        w = idmap_next(&ws->table, &ws->sweep);
        if (w == NULL) {
            ws->is_sweeping = false;
            return;
        }
        if (w->end_code == 0 && watch_is_cut_off(ws->node, w, &rev)) {
            watch_over(ws, w, KV_ENOLEADER, rev);
        } else if (w->end_code == 0 && watch_fail_fast_group(ws->node, w) != 0) {
            watch_over(ws, w, KV_ENOLEADER, w->parts_count > 0 ? w->parts[0].after : 0);
        }
        if (w->conn != 0) {
            watch_progress(ws, w);
        }
        count++;
    }
}

/* Large histories that nobody watched for long shrink. */
static void histories_shrink(struct watches *ws)
{
    struct node *n = ws->node;

    for (group_id id = 0; id < n->groups_end; id++) {
        struct watch_group *wg = &ws->groups[id];
        struct group *g = node_group(n, id);

        if (wg->is_wide && wg->count == 0 && g != NULL &&
            n->now_ms >= wg->idle_ms + WATCH_KEEP_MS) {
            wg->is_wide = false;
            history_limit(group_history(g), group_history_bytes(n, false));
        }
    }
}

void watches_tick(struct node *n)
{
    struct watches *ws = n->watches;

    if (ws->stats.open == 0 && n->now_ms < ws->progress_ms) {
        return;
    }
    watch_polls_expire(ws, n->phase == NODE_RUNNING ? n->now_ms : UINT64_MAX);
    if (n->now_ms >= ws->relays_ms) {
        watch_relays_tick(ws);
    }
    watch_marks_tick(ws);
    if (watches_fail_fast_update(ws) || n->now_ms >= ws->progress_ms) {
        ws->progress_ms = n->now_ms + WATCH_PROGRESS_MS;
        /* A round under way goes on to its end, or the last watches starve. */
        ws->sweep = ws->is_sweeping ? ws->sweep : 0;
        ws->is_sweeping = true;
        histories_shrink(ws);
        watches_prev_look(ws);
    }
    if (n->now_ms >= ws->look_ms) {
        ws->look_ms = n->now_ms + WATCH_LOOK_MS;
        while (ws->lists[WATCH_BLOCKED].head != NULL) {
            watch_move(ws, ws->lists[WATCH_BLOCKED].head, WATCH_READY);
        }
    }
}

static void ready_write(struct watches *ws)
{
    struct watch *w;

    while ((w = ws->lists[WATCH_READY].head) != NULL &&
           ws->looked_bytes < step_size(WATCH_FLUSH_BYTES)) {
        struct watch_sink *poll = w->relay == NULL ? w->sink : NULL;

        ws->looked_bytes += WATCH_WRITE_COST;
        watch_write(ws, w);
        if (poll != NULL) {
            watch_poll_written(ws, poll);
        }
    }
}

bool watches_flush(struct node *n)
{
    struct watches *ws = n->watches;
    bool has_peers = !dlist_is_empty(&ws->relays) || !dlist_is_empty(&ws->polls_by_age);
    struct watch *w;

    for (group_id id = 0; watches_have_matched_enough(ws) && id < n->groups_end; id++) {
        ws->groups[id].is_all_pending = false;
    }
    ws->matches_before = ws->stats.matches;
    /* A local replica may have caught up. After a full turn, the feeds may still be
     * READY from that one, and waking them again would keep the loop from sleeping. */
    if (ws->snapshots.phase == SNAPSHOT_REACHING &&
        ws->looked_bytes < step_size(WATCH_FLUSH_BYTES)) {
        relay_feeds_hurry(ws);
    }
    ws->looked_bytes = 0;
    ready_write(ws);
    if (watch_marks_flush(ws)) {
        ready_write(ws);
    }
    while ((w = ws->lists[WATCH_NEXT_TURN].head) != NULL) {
        watch_move(ws, w, WATCH_READY);
    }
    if (ws->is_sweeping) {
        sweep(ws);
    }
    return has_peers;
}

uint64_t watches_deadline_ms(const struct node *n)
{
    const struct watches *ws = n->watches;
    uint64_t first = watch_polls_deadline_ms(ws), marks_ms;

    if (ws->lists[WATCH_READY].head != NULL || ws->is_sweeping) {
        return n->now_ms;
    }
    if (ws->lists[WATCH_BLOCKED].head != NULL) {
        first = KV_MIN(first, ws->look_ms);
    }
    if (!dlist_is_empty(&ws->relays)) {
        first = KV_MIN(first, ws->relays_ms);
    }
    marks_ms = ws->stats.open > 0 ? watch_marks_deadline_ms(ws) : UINT64_MAX;
    first = KV_MIN(first, marks_ms);
    return ws->stats.open > 0 ? KV_MIN(first, ws->progress_ms) : UINT64_MAX;
}
