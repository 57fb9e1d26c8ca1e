/* server/watch/watch_mark.c - the marks of consistent watches (mark_rule.h).
 *
 * A consistent watch is always a relay. When it finds a change, it holds its events
 * back and waits for a snapshot of its keys that returns no rows. It then delivers the
 * events up to the snapshot's token, and sends a mark. For watches over several slots:
 *
 *   IDLE ──a watch waits──► RUNNING ──token──► REACHING ──feeds are there──► IDLE
 *                              └──error──► IDLE, and no watch holds events back
 *
 * A node runs one snapshot at a time, for the keys of many watches. A snapshot may hold
 * writers back, and its marks cost the node time, so a pause follows that grows with
 * both. After a failure, events flow unmarked until a snapshot succeeds again. A watch
 * ends if it gets no cut, or does not advance toward its cut, for MARK_OVERDUE_MS.
 *
 * Within one slot, a snapshot is one linearizable read, which is sent at once and does
 * not depend on other groups. The end of a revision is not enough: a write can precede
 * the part of an earlier transaction in the log. */
#include "server/reshard/token_check.h"
#include "server/txn/snapshot_range.h"
#include "server/watch/mark_rule.h"
#include "server/watch/watch_mark_internal.h"

enum {
    MARK_HOLD_MS = 1000, /* The deadline of a snapshot, unless the last one was slow. */
    MARK_PROBE_MS = 5000,  /* Its deadline after a failure, and the longest one. */
    MARK_REACH_MS = 100,   /* The longest wait for feeds. */
    MARK_PAUSE_FACTOR = 4, /* Of a snapshot's duration. */
    /* A mark costs about 45 µs per watch. The pause is ten times that cost while it
     * stays short, and otherwise four times. */
    MARK_WATCHES_PER_MS = 2,
    MARK_SHORT_PAUSE_MS = 60,
    MARK_MANY_WATCHES_PER_MS = 6,
    MARK_COMMITS = 16, /* That a snapshot may take beyond these deadlines. */
    MARK_PAUSE_MS_MIN = 2,
    MARK_PAUSE_MS_MAX = 1000,
    MARK_READERS_MAX = 256, /* Watches that share a read of one slot. */
    MARK_TIMER_MS = 20,     /* The resolution of option mark_ms. */
};

/* ---- cuts ---- */

static struct watch_cut *cut_new(const struct node *n, uint32_t keys_max)
{
    struct watch_cut *cut = kv_mem_zalloc(sizeof *cut + keys_max * sizeof *cut->keys);

    if (cut != NULL) {
        cut->refs = 1;
        cut->last_group = map_last_group(&n->map);
        buf_init(&cut->token, KV_TOKEN_BYTES_MAX);
        buf_init(&cut->bounds, (size_t)KV_TXN_WIDE_RANGES_MAX * 2 * KV_BOUND_BYTES_MAX);
    }
    return cut;
}

void watch_cut_release(struct watch_cut **io_cut)
{
    struct watch_cut *cut = *io_cut;

    *io_cut = NULL;
    if (cut != NULL && --cut->refs == 0) {
        buf_close(&cut->token);
        buf_close(&cut->bounds);
        kv_mem_free(cut);
    }
}

struct watch_cut *watch_cut_of_token(const struct node *n, struct kv_bytes token)
{
    struct watch_cut *cut = cut_new(n, 0);

    if (cut != NULL && !relay_pos_set(&cut->token, token)) {
        watch_cut_release(&cut);
    }
    return cut;
}

static bool cut_has_keys(const struct watch_cut *cut, const struct watch_node *keys)
{
    for (uint32_t i = 0; i < cut->keys_count; i++) {
        if (watch_node_covers(&cut->keys[i], keys)) {
            return true;
        }
    }
    return false;
}

/* A group that was added and retired since the cut began is in neither token. */
static bool cut_fits(struct watches *ws, const struct watch_cut *cut,
                     struct kv_bytes pos)
{
    const struct map *map = &ws->node->map;
    uint32_t pos_end = token_raise(pos, ws->revs);
    uint32_t cut_end = token_raise(buf_bytes(&cut->token), ws->cut_revs);
    uint32_t end = KV_MAX(KV_MAX(pos_end, cut_end), map_last_group(map) + 1u);
    uint32_t at = 0;
    bool fits = cut->last_group == map_last_group(map);

    for (uint32_t id = 0; id < end; id++) {
        bool is_in_map = at < map->groups_count && map->groups[at].id == id;

        if (!mark_rule_fits(is_in_map && id != NODE_META_GROUP, ws->revs[id],
                            ws->cut_revs[id])) {
            fits = false;
        }
        if (is_in_map) {
            at++;
        }
        ws->revs[id] = ws->cut_revs[id] = 0;
    }
    return fits;
}

static bool is_not_passed(const void *pos, struct token_at cut)
{
    return mark_rule_fits(true, token_rev(*(const struct kv_bytes *)pos, cut.group),
                          cut.rev);
}

/* The events of one slot have a single order, in which the cut names one owner. */
static bool slot_cut_fits(struct kv_bytes cut, struct kv_bytes pos)
{
    return token_every(cut, is_not_passed, &pos);
}

bool watch_cut_fits(struct watches *ws, const struct watch_cut *cut,
                    const struct watch *w, struct kv_bytes pos)
{
    struct kv_bytes token = buf_bytes(&cut->token);

    if (w->scope == WATCH_ALL) {
        return cut_fits(ws, cut, pos);
    }
    return token_rev(token, ws->node->map.slots[w->slot]) != 0 &&
           slot_cut_fits(token, pos);
}

/* ---- lists ---- */

void watch_mark_move(struct watches *ws, struct watch_marks *m, enum mark_list_id list)
{
    if (m->list != MARK_UNLISTED) {
        dlist_remove(&ws->snapshots.lists[m->list], &m->link);
    }
    m->list = list;
    if (list != MARK_UNLISTED) {
        dlist_append(&ws->snapshots.lists[list], &m->link);
    }
}

static void marks_wake(struct watches *ws, struct watch_marks *m)
{
    watch_mark_move(ws, m, MARK_UNLISTED);
    if (m->watch->list == WATCH_IDLE) {
        watch_move(ws, m->watch, WATCH_READY);
    }
}

/* `cut` is NULL if the snapshot has failed. */
static void list_wake(struct watches *ws, enum mark_list_id list,
                      const struct watch_cut *cut)
{
    struct watch_marks *m;

    while ((m = watch_marks_first(ws, list)) != NULL) {
        if (m->watch != NULL) {
            marks_wake(ws, m);
        } else {
            watch_ticket_keep(ws, m, cut);
        }
    }
}

/* ---- a watch ---- */

int watch_mark_new(struct watches *ws, struct watch *w, const struct rpc_options *o,
                   struct kv_bytes target)
{
    struct watch_marks *m = kv_mem_zalloc(sizeof *m);
    const struct node *n = ws->node;

    if (m == NULL) {
        return KV_ENOMEM;
    }
    *m = (struct watch_marks){
        .watch = w,
        .id = w->id,
        .keys = &w->node,
        .needs_mark = o->mark_now,
        .needs_later = o->mark_now,
        .begun_count = ws->snapshots.begun_count,
        .interval_ms = o->mark_ms,
        .due_ms = o->mark_now ? n->now_ms : n->now_ms + o->mark_ms,
    };
    if (target.len > 0 && !watch_ticket_redeem(ws, m, o->pos, target) &&
        token_check_passes(n, target, 0)) {
        m->cut = watch_cut_of_token(n, target);
        if (m->cut != NULL && !watch_cut_fits(ws, m->cut, w, o->pos)) {
            watch_cut_release(&m->cut);
        }
    }
    w->marks = m;
    w->bytes += sizeof *m;
    ws->stats.bytes += sizeof *m;
    return 0;
}

void watch_mark_free(struct watches *ws, struct watch *w)
{
    watch_mark_move(ws, w->marks, MARK_UNLISTED);
    watch_cut_release(&w->marks->cut);
    kv_mem_free(w->marks);
}

struct kv_bytes watch_mark_goal(const struct watch *w)
{
    if (w->marks == NULL || w->marks->cut == NULL) {
        return kv_bytes(NULL, 0);
    }
    return buf_bytes(&w->marks->cut->token);
}

bool watch_mark_holds(const struct watches *ws, const struct watch *w)
{
    const struct watch_marks *m = w->marks;

    if (m == NULL || m->cut != NULL || ws->node->now_ms < m->due_ms) {
        return false;
    }
    return w->scope == WATCH_SLOT || !ws->snapshots.is_failing;
}

bool watch_mark_is_pending(const struct watch *w)
{
    return w->marks != NULL && (w->marks->needs_mark || w->marks->is_withheld);
}

bool watch_mark_waits(const struct watches *ws, const struct watch *w)
{
    return watch_mark_is_pending(w) && watch_mark_holds(ws, w);
}

void watch_mark_withheld(struct watch *w)
{
    w->marks->is_withheld = true;
}

void watch_count_events(struct watches *ws, struct watch *w, uint32_t count)
{
    ws->stats.events += count;
    if (w->marks != NULL && count > 0) {
        w->marks->needs_mark = true;
    }
}

void watch_mark_advanced(struct watch *w)
{
    if (w->marks != NULL && w->marks->cut != NULL) {
        w->marks->has_advanced = true;
        w->marks->overdue_ms = 0;
    }
}

static uint64_t overdue_at_ms(const struct watches *ws, const struct watch_marks *m)
{
    if (m->overdue_ms == 0) {
        return UINT64_MAX;
    }
    return m->overdue_ms + node_timeout_ms(ws->node, 0, MARK_COMMITS * 3 / 2);
}

void watch_mark_end_if_overdue(struct watches *ws, struct watch *w)
{
    const struct watch_marks *m = w->marks;

    if (m != NULL && !m->is_poll && ws->node->now_ms >= overdue_at_ms(ws, m) &&
        w->end_code == 0) {
        w->relay->is_overdue = true;
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
}

void watch_mark_poll(struct watches *ws, struct watch *w, struct watch_state *io_state)
{
    struct watch_marks *m = w->marks;

    m->is_poll = true;
    io_state->overdue_ms = overdue_at_ms(ws, m);
    io_state->awaits_mark = m->cut != NULL || watch_mark_is_pending(w);
    /* The feed and the snapshot continue without the poll. */
    if (io_state->awaits_mark && w->list != WATCH_READY &&
        (w->relay->is_reader || watch_mark_waits(ws, w))) {
        io_state->is_behind = false;
    }
}

void watch_mark_check_cut(struct watches *ws, struct watch *w)
{
    struct watch_marks *m = w->marks;

    if (m == NULL || m->cut == NULL || w->scope != WATCH_ALL ||
        m->epoch == ws->node->map.epoch) {
        return;
    }
    m->epoch = ws->node->map.epoch;
    if (!cut_fits(ws, m->cut, buf_bytes(&w->relay->pos))) {
        watch_cut_release(&m->cut);
    }
}

/* Takes the latest snapshot, if it brings the watch a mark or an event. */
static bool cut_take(struct watches *ws, struct watch *w)
{
    struct watch_marks *m = w->marks;
    struct watch_cut *cut = ws->snapshots.latest;

    if (cut == NULL || !cut_has_keys(cut, &w->node) ||
        (m->needs_later && !mark_rule_is_later(cut->number, m->begun_count)) ||
        (!m->needs_mark &&
         token_covers(buf_bytes(&w->relay->pos), buf_bytes(&cut->token))) ||
        !cut_fits(ws, cut, buf_bytes(&w->relay->pos))) {
        return false;
    }
    cut->refs++;
    cut->users_count++;
    m->cut = cut;
    m->overdue_ms = 0;
    m->epoch = ws->node->map.epoch;
    m->is_withheld = false;
    watch_mark_move(ws, m, MARK_UNLISTED);
    return true;
}

/* The watches that wait for one read of a slot. */
struct slot_read {
    uint32_t count;
    uint64_t ids[];
};

/* Gives the watch its cut, or lets its events flow unmarked for a while. */
static void slot_read_end(struct watches *ws, struct watch_marks *m,
                          struct watch_cut *cut)
{
    const struct watch *w = m->watch;

    if (w == NULL) {
        watch_ticket_keep(ws, m, cut);
        return;
    }
    m->is_reading = false;
    if (cut != NULL &&
        slot_cut_fits(buf_bytes(&cut->token), buf_bytes(&w->relay->pos))) {
        cut->refs++;
        m->cut = cut;
        m->overdue_ms = 0;
    } else {
        m->due_ms = ws->node->now_ms + MARK_PAUSE_MS_MAX;
    }
    m->is_withheld = false;
    marks_wake(ws, m);
}

static void on_slot_read(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct slot_read *read = owner;
    struct watch_cut *cut = NULL;

    if (reply->error == 0 && reply->token.len > 0) {
        cut = watch_cut_of_token(n, reply->token);
    }
    for (uint32_t i = 0; i < read->count; i++) {
        struct watch *w = idmap_find(&n->watches->table, read->ids[i]);
        struct watch_marks *m =
            w != NULL ? w->marks : watch_ticket_find(n->watches, read->ids[i]);

        if (m != NULL && m->is_reading) {
            slot_read_end(n->watches, m, cut);
        }
    }
    watch_cut_release(&cut);
    kv_mem_free(read);
}

/* Sends one read for the first watch that needs it, and for those with the same keys
 * that follow it, as the readers of a feed do. */
static void slot_read_begin(struct watches *ws)
{
    struct watch_marks *first = watch_marks_first(ws, MARK_TO_READ);
    struct snapshot_keys keys = {first->keys->begin, first->keys->end,
                                 first->keys->is_key};
    struct watch_marks *m = watch_marks_next(first);
    struct slot_read *read;
    uint32_t count = 1;

    while (m != NULL && count < step_size(MARK_READERS_MAX) &&
           watch_node_covers(first->keys, m->keys)) {
        m = watch_marks_next(m);
        count++;
    }
    read = kv_mem_zalloc(sizeof *read + count * sizeof *read->ids);
    if (read == NULL) {
        slot_read_end(ws, first, NULL);
        return;
    }
    while (read->count < count) {
        m = watch_marks_first(ws, MARK_TO_READ);
        m->is_reading = true;
        read->ids[read->count++] = m->id;
        watch_mark_move(ws, m, MARK_UNLISTED);
    }
    snapshot_token_submit(ws->node, &keys, 1, NULL,
                          ws->node->now_ms + node_timeout_ms(ws->node, 2 * MARK_HOLD_MS,
                                                             MARK_COMMITS / 2),
                          on_slot_read, read);
}

/* Returns false if there is no memory. */
static bool mark_write(struct watches *ws, struct watch *w, struct buf *b)
{
    struct watch_marks *m = w->marks;
    struct rpc_event_writer out;

    rpc_event_begin(&out, b, w->id);
    rpc_event_add(&out, &(struct rpc_event){.type = RPC_EVENT_MARK});
    rpc_event_end(&out, watch_token(ws, w));
    if (b->error != 0) {
        buf_rewind(b, out.mark);
        return false;
    }
    watch_told(ws, w);
    m->needs_mark = m->needs_later = false;
    m->due_ms = ws->node->now_ms + m->interval_ms;
    ws->stats.marks++;
    watch_ticket_drop(ws, m);
    return true;
}

enum watch_mark_step watch_mark_step(struct watches *ws, struct watch *w, struct buf *b)
{
    struct watch_marks *m = w->marks;

    if (b == NULL) {
        /* A slow client would not get its mark sooner from another node. */
        if (m->cut != NULL || !ws->snapshots.is_failing) {
            m->overdue_ms = 0;
        }
        return MARK_STEP_BEHIND;
    }
    if (m->is_withheld && !watch_mark_holds(ws, w)) {
        m->is_withheld = false;
    }
    if (m->cut == NULL && !watch_mark_is_pending(w)) {
        m->overdue_ms = 0;
        return MARK_STEP_DONE;
    }
    /* The option mark_ms, or the pause after a failed read, delays the mark. */
    if (ws->node->now_ms < m->due_ms) {
        watch_mark_move(ws, m, MARK_LATER);
        ws->snapshots.later_ms = KV_MIN(ws->snapshots.later_ms, m->due_ms);
        return MARK_STEP_DONE;
    }
    if (m->overdue_ms == 0) {
        m->overdue_ms = ws->node->now_ms + MARK_OVERDUE_MS;
    }
    if (m->cut == NULL) {
        if (w->scope == WATCH_ALL && cut_take(ws, w)) {
            return MARK_STEP_AGAIN;
        }
        if (!m->is_reading && (m->list == MARK_UNLISTED || m->list == MARK_LATER)) {
            watch_mark_move(ws, m, w->scope == WATCH_ALL ? MARK_WAITING : MARK_TO_READ);
        }
        return MARK_STEP_DONE;
    }
    if (!token_covers(watch_token(ws, w), watch_mark_goal(w))) {
        return MARK_STEP_BEHIND;
    }
    /* The client needs no mark if it has neither received an event nor asked. */
    if (m->needs_mark && !mark_write(ws, w, b)) {
        return MARK_STEP_BEHIND;
    }
    watch_cut_release(&m->cut);
    m->overdue_ms = 0;
    return MARK_STEP_AGAIN;
}

/* ---- snapshots ---- */

static void snapshot_publish(struct watches *ws)
{
    struct watch_snapshots *s = &ws->snapshots;

    watch_cut_release(&s->latest);
    s->latest = s->running;
    s->running = NULL;
    s->phase = SNAPSHOT_IDLE;
    list_wake(ws, MARK_RUNNING, s->latest);
}

static void on_snapshot(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct watches *ws = owner;
    struct watch_snapshots *s = &ws->snapshots;

    s->ended_ms = n->now_ms;
    s->is_failing = reply->error != 0 || reply->token.len == 0;
    if (!s->is_failing) {
        s->is_failing = !relay_pos_set(&s->running->token, reply->token);
    }
    if (s->is_failing) {
        watch_cut_release(&s->running);
        s->phase = SNAPSHOT_IDLE;
        list_wake(ws, MARK_RUNNING, NULL);
        list_wake(ws, MARK_WAITING, NULL);
        return;
    }
    s->took_ms = (uint32_t)(n->now_ms - s->begun_ms);
    s->phase = SNAPSHOT_REACHING;
    for (struct watch_marks *m = watch_marks_first(ws, MARK_RUNNING); m != NULL;
         m = watch_marks_next(m)) {
        if (m->watch != NULL && m->watch->relay->is_reader) {
            relay_feed_want(ws, m->watch->relay->feed, buf_bytes(&s->running->token));
        }
    }
}

static struct kv_bytes bound_keep(struct watch_cut *cut, struct kv_bytes bound)
{
    size_t at = cut->bounds.len;

    buf_append_bytes(&cut->bounds, bound);
    return kv_bytes(cut->bounds.data + at, bound.len);
}

/* Chooses the keys of the next snapshot, for the watches that have waited longest. If
 * they have too many different bounds, the last ones widen to those of their feeds. */
static void keys_choose(struct watches *ws, struct watch_cut *cut)
{
    struct watch_marks *m;

    while ((m = watch_marks_first(ws, MARK_WAITING)) != NULL) {
        const struct watch_node *keys = m->keys;

        if (!cut_has_keys(cut, keys)) {
            if (cut->keys_count == step_size(KV_TXN_WIDE_RANGES_MAX)) {
                return;
            }
            if (cut->keys_count >= step_size(KV_TXN_WIDE_RANGES_MAX) * 3 / 4) {
                keys = relay_feeds_widen(ws, keys);
            }
            cut->keys[cut->keys_count++] =
                (struct watch_node){.begin = bound_keep(cut, keys->begin),
                                    .end = bound_keep(cut, keys->end)};
        }
        watch_mark_move(ws, m, MARK_RUNNING);
    }
}

static void snapshot_begin(struct watches *ws)
{
    struct snapshot_keys keys[KV_TXN_WIDE_RANGES_MAX];
    struct watch_snapshots *s = &ws->snapshots;
    struct node *n = ws->node;
    struct watch_cut *cut = cut_new(n, KV_TXN_WIDE_RANGES_MAX);
    uint32_t wait_ms = MARK_HOLD_MS + MARK_PAUSE_FACTOR * s->took_ms;

    s->running = cut;
    s->begun_ms = n->now_ms;
    if (cut == NULL || buf_grow(&cut->bounds, cut->bounds.max) != 0) {
        on_snapshot(n, ws, &(struct rpc_reply){.error = KV_EBUSY});
        return;
    }
    cut->number = ++s->begun_count;
    s->phase = SNAPSHOT_RUNNING;
    ws->stats.snapshots++;
    keys_choose(ws, cut);
    /* The others advance in the queue, and would be last again after a restart. */
    for (struct watch_marks *m = watch_marks_first(ws, MARK_WAITING);
         m != NULL && !s->is_failing; m = watch_marks_next(m)) {
        m->overdue_ms = n->now_ms + MARK_OVERDUE_MS;
    }
    for (uint32_t i = 0; i < cut->keys_count; i++) {
        keys[i] = (struct snapshot_keys){cut->keys[i].begin, cut->keys[i].end, false};
    }
    if (s->is_failing || wait_ms > MARK_PROBE_MS) {
        wait_ms = MARK_PROBE_MS;
    }
    snapshot_token_submit(n, keys, cut->keys_count, NULL,
                          n->now_ms + node_timeout_ms(n, wait_ms, MARK_COMMITS),
                          on_snapshot, ws);
}

/* Returns when the next snapshot begins, or UINT64_MAX. */
static uint64_t snapshot_due_ms(const struct watches *ws)
{
    const struct watch_snapshots *s = &ws->snapshots;
    /* Not node_timeout_ms(), which also grows with the round trip to a node that no
     * snapshot needs. A longer timeout is harmless, but this pause delays marks. */
    uint32_t pause_ms_max = MARK_PAUSE_MS_MAX + MARK_COMMITS / 2 * ws->node->commit_ms;
    uint32_t users_count = s->latest != NULL ? s->latest->users_count : 0;
    uint32_t marks_ms =
        KV_MIN(users_count / MARK_WATCHES_PER_MS, (uint32_t)MARK_SHORT_PAUSE_MS);
    uint32_t pause_ms = MARK_PAUSE_MS_MIN + MARK_PAUSE_FACTOR * s->took_ms +
                        KV_MAX(marks_ms, users_count / MARK_MANY_WATCHES_PER_MS);

    if (s->phase != SNAPSHOT_IDLE || dlist_is_empty(&s->lists[MARK_WAITING])) {
        return UINT64_MAX;
    }
    if (s->is_failing) {
        return s->ended_ms + MARK_PAUSE_MS_MAX;
    }
    return s->ended_ms + KV_MIN(pause_ms, pause_ms_max);
}

void watch_marks_tick(struct watches *ws)
{
    struct watch_snapshots *s = &ws->snapshots;
    uint64_t now_ms = ws->node->now_ms;
    struct watch_marks *m, *next;

    if (!dlist_is_empty(&s->lists[MARK_LATER]) && now_ms >= s->later_ms) {
        s->later_ms = UINT64_MAX;
        for (m = watch_marks_first(ws, MARK_LATER); m != NULL; m = next) {
            next = watch_marks_next(m);
            if (m->due_ms <= now_ms) {
                marks_wake(ws, m);
            } else {
                s->later_ms =
                    KV_MIN(s->later_ms, KV_MAX(m->due_ms, now_ms + MARK_TIMER_MS));
            }
        }
    }
    watch_tickets_expire(ws);
    while (!dlist_is_empty(&s->lists[MARK_TO_READ])) {
        slot_read_begin(ws);
    }
    if (now_ms >= snapshot_due_ms(ws)) {
        snapshot_begin(ws);
    }
}

bool watch_marks_flush(struct watches *ws)
{
    struct watch_snapshots *s = &ws->snapshots;

    if (s->phase != SNAPSHOT_REACHING ||
        (ws->node->now_ms < s->ended_ms + MARK_REACH_MS && relay_feeds_lag(ws))) {
        return false;
    }
    snapshot_publish(ws);
    return true;
}

uint64_t watch_marks_deadline_ms(const struct watches *ws)
{
    const struct watch_snapshots *s = &ws->snapshots;
    uint64_t first = s->phase == SNAPSHOT_REACHING ? s->ended_ms + MARK_REACH_MS
                                                   : snapshot_due_ms(ws);

    if (!dlist_is_empty(&s->lists[MARK_TO_READ])) {
        return ws->node->now_ms;
    }
    if (!dlist_is_empty(&s->lists[MARK_LATER])) {
        first = KV_MIN(first, s->later_ms);
    }
    return first;
}

void watch_marks_close(struct watches *ws)
{
    watch_cut_release(&ws->snapshots.running);
    watch_cut_release(&ws->snapshots.latest);
    watch_tickets_close(ws);
}
