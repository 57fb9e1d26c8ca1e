/* server/watch/watch_relay_feed.c - feeds: one relay serves many watches of a node.
 *
 * A feed is a relay, its source, that stores its notifications instead of sending them.
 * They stay in the order in which the source received them, which respects handoffs of
 * slots. A client's relay becomes a reader of a feed that has its keys, once the feed
 * has all changes after its position. Until then, and after it has fallen behind, it
 * polls the replicas itself. A feed never waits for a reader, and outlives its last
 * one, so that the next poll of an HTTP client sends nothing to other nodes.
 *
 * A feed fetches only watched keys. It costs one poll per group, so a node has few
 * feeds over all groups, and merges the two most similar ones when it needs another.
 * Feeds within one slot are not merged, which keeps them independent of other groups.
 *
 * A client's position may be past an ACQUIRE but before its RELEASE, and only replicas
 * can tell (watch_handoff_check_order()). After each change of the layout, the feed
 * therefore accepts only positions at which its source had passed all handoffs. */
#include "common/base/step_size.h"
#include "server/cluster/bootstrap.h"
#include "server/request/conn.h"
#include "server/watch/watch_relay.h"

enum {
    FEEDS_WIDE_POLLS = 256, /* Of all wide feeds with the same options, but */
    FEEDS_WIDE_MIN = 4,     /* at least this many feeds, */
    FEEDS_WIDE_MAX = 32,    /* and at most this many. */
    FEEDS_SLOT_MAX = 256,
    FEEDS_BYTES_MAX = 32 * 1024 * 1024, /* Of all notes. */
    FEED_NOTE_MS = 60 * 1000,           /* How long a notification is kept. */
    FEED_WANT_MS = 1000,                /* How long a wanted position is pursued. */
    FEED_RETRY_MS = 100,                /* After a feed has failed. */
    FEED_RING_MIN = 16,
    FEED_STEP_BYTES = 512, /* With small step sizes, feeds still keep a few notes. */
};

/* The notes of a split revision follow each other, and only the last one advances the
 * position. A reader needs the first of them, so `need_begin` and `need_end` cover the
 * revision in that one. */
struct feed_note {
    group_id group;
    uint32_t events_count;
    uint64_t rev;                  /* The group's position after it. */
    uint64_t need_begin, need_end; /* The positions that lack it, and no older note. */
    uint64_t arrived_ms;
    size_t bytes;
    struct rpc_event events[]; /* Their keys and values follow. */
};

struct relay_feed {
    struct relay_feed *next;
    struct watch *source;
    /* The notes with the numbers [first, end); note N is at N modulo ring_count. */
    struct feed_note **ring;
    uint32_t ring_count;
    uint64_t first, end;
    size_t notes_bytes;
    struct buf floor; /* Empty while the source is not settled. */
    struct buf wanted;
    uint64_t wanted_ms;
    struct watch_index index; /* The readers that are not pending, */
    uint32_t resting_count;   /* and their number. */
    uint32_t users_count;     /* Relays whose `feed` it is. */
    uint64_t unused_ms;       /* Since when there are none. */
};

static struct feed_note *note_at(const struct relay_feed *f, uint64_t number)
{
    return f->ring[number % f->ring_count];
}

static struct kv_bytes feed_pos(const struct relay_feed *f)
{
    return buf_bytes(&f->source->relay->pos);
}

struct watch *relay_feed_source(const struct relay_feed *f)
{
    return f->source;
}

struct kv_bytes relay_feed_floor(const struct node *n, const struct relay_feed *f)
{
    if (!watch_relay_is_current(n, f->source)) {
        return kv_bytes(NULL, 0);
    }
    return buf_bytes(&f->floor);
}

/* ---- readers ---- */

/* Makes a resting reader pending at the end of the feed. It stays in the index. */
static void reader_catch_up(struct watches *ws, struct watch_relay *r)
{
    struct kv_bytes pos = feed_pos(r->feed);

    r->has_moved = r->has_moved || !token_covers(buf_bytes(&r->pos), pos);
    if (relay_pos_merge(ws, &r->pos, pos)) {
        r->next_note = r->feed->end;
    } else {
        /* Without memory it keeps its position, and has fallen behind. */
        r->next_note = 0;
    }
    r->is_pending = true;
    r->feed->resting_count--;
}

static void reader_wake(struct watches *ws, struct watch *w)
{
    if (!w->relay->is_pending) {
        reader_catch_up(ws, w->relay);
        if (w->list == WATCH_IDLE) {
            watch_move(ws, w, WATCH_READY);
        }
    }
}

void relay_feed_rest(struct watch *w)
{
    struct watch_relay *r = w->relay;

    if (r->is_pending && r->next_note == r->feed->end) {
        r->is_pending = false;
        r->feed->resting_count++;
    }
}

/* Returns the number of the oldest note that a position lacks. The position is at or
 * after the floor. */
static uint64_t note_find(struct watches *ws, const struct relay_feed *f,
                          struct kv_bytes pos)
{
    uint32_t pos_end = token_raise(pos, ws->revs);
    uint32_t feed_end = token_raise(feed_pos(f), ws->cut_revs);
    uint32_t behind_count = 0;
    uint64_t number = f->end;

    for (uint32_t id = 0; id < feed_end; id++) {
        if (ws->revs[id] < ws->cut_revs[id]) {
            behind_count++;
        }
    }
    while (behind_count > 0) {
        const struct feed_note *note;

        KV_ASSERT(number > f->first);
        note = note_at(f, --number);
        if (note->need_begin <= ws->revs[note->group] &&
            ws->revs[note->group] < note->need_end) {
            behind_count--;
        }
    }
    memset(ws->revs, 0, pos_end * sizeof *ws->revs);
    memset(ws->cut_revs, 0, feed_end * sizeof *ws->cut_revs);
    return number;
}

bool relay_feed_is_reached(const struct node *n, const struct watch *w)
{
    const struct watch_relay *r = w->relay;
    struct kv_bytes floor;

    if (r->feed == NULL) {
        return false;
    }
    floor = relay_feed_floor(n, r->feed);
    return floor.len > 0 && token_covers(buf_bytes(&r->pos), floor);
}

static void reader_join(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    struct relay_feed *f = r->feed;

    if (r->pos.len == 0 && f->source->relay->is_open) {
        r->is_reader = relay_pos_set(&r->pos, feed_pos(f));
        r->next_note = f->end;
    } else if (relay_feed_is_reached(ws->node, w)) {
        r->is_reader = true;
        r->next_note = note_find(ws, f, buf_bytes(&r->pos));
    }
    if (r->is_reader) {
        r->is_pending = true;
        watch_index_add(&f->index, &w->node);
    }
}

static void reader_leave(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    if (r->is_reader) {
        if (!r->is_pending) {
            reader_catch_up(ws, r);
        }
        watch_index_remove(&r->feed->index, &w->node);
        r->is_reader = false;
    }
}

/* Returns false if a later mark must come before some of the note. */
static bool note_write(struct relay_writer *writer, const struct feed_note *note)
{
    uint64_t age_ms = writer->ws->node->now_ms - note->arrived_ms;
    bool is_whole = true;

    writer->ws->looked_bytes += note->bytes;
    for (uint32_t i = 0; is_whole && i < note->events_count; i++) {
        is_whole = relay_writer_add(writer, note->group, &note->events[i], age_ms);
    }
    if (!is_whole && writer->holds) {
        return false;
    }
    return relay_writer_advance(writer, note->group, note->rev) && is_whole;
}

/* Writes one notification from the note *io_number on. Later notes of other groups may
 * precede the next mark, so a note beyond it is skipped, and read again afterwards.
 * Returns false if the client or the node has no room. */
static bool notification_write(struct watches *ws, struct watch *w, struct buf *b,
                               uint64_t *io_number)
{
    struct watch_relay *r = w->relay;
    const struct relay_feed *f = r->feed;
    size_t output_bytes_max = conn_output_room(ws->node);
    uint64_t next = r->next_note;
    struct relay_writer writer;
    bool has_room = true;

    relay_writer_begin(&writer, ws, w, b);
    for (; *io_number < f->end; ++*io_number) {
        const struct feed_note *note = note_at(f, *io_number);

        has_room = writer.split_rev != 0 || writer.holds ||
                   b->len + writer.note.held_bytes + note->bytes <= output_bytes_max;
        if (!has_room ||
            !watch_note_has_room(&writer.note, note->events_count, note->bytes)) {
            break;
        }
        if (note_write(&writer, note)) {
            /* The reader's next note stays at the first one that was skipped. */
            if (next == *io_number) {
                next++;
            }
        } else if (writer.holds) {
            *io_number = f->end;
            break;
        }
    }
    if (!relay_writer_end(&writer)) {
        return false;
    }
    r->next_note = next;
    return has_room;
}

enum watch_list_id relay_feed_read(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    uint64_t number = r->next_note;
    struct buf *b = NULL;

    while (number < r->feed->end) {
        /* The rest of a split revision follows even if the buffer is full. */
        if (r->split_rev == 0 || b == NULL) {
            b = watch_out(ws, w);
        }
        if (b == NULL || !notification_write(ws, w, b, &number)) {
            relay_end_if_split(ws, w);
            return WATCH_BLOCKED;
        }
    }
    return WATCH_IDLE;
}

/* ---- notes ---- */

static void note_drop(struct watches *ws, struct relay_feed *f)
{
    struct feed_note *note = note_at(f, f->first++);
    uint8_t pos[TOKEN_ONE_BYTES_MAX];
    size_t len =
        token_make(bootstrap_cluster(ws->node), note->group, note->need_end, pos);

    /* A note from before the floor may belong to a retired group. */
    if (f->floor.len > 0 && !map_group_is_retired(&ws->node->map, note->group) &&
        !relay_pos_merge(ws, &f->floor, kv_bytes(pos, len))) {
        buf_close(&f->floor);
    }
    f->notes_bytes -= note->bytes;
    ws->feeds_bytes -= note->bytes;
    kv_mem_free(note);
}

/* Drops the oldest notes of the largest feeds, but not the newest one of `own`. */
static void notes_limit(struct watches *ws, const struct relay_feed *own)
{
    size_t most = KV_MIN(ws->bytes_max / 2, (size_t)FEEDS_BYTES_MAX);

    while (ws->feeds_bytes >
           (size_t)step_size((uint32_t)(most / FEED_STEP_BYTES)) * FEED_STEP_BYTES) {
        struct relay_feed *largest = NULL;

        for (struct relay_feed *f = ws->feeds; f != NULL; f = f->next) {
            uint64_t kept_count = f == own ? 1 : 0;

            if (f->end - f->first > kept_count &&
                (largest == NULL || f->notes_bytes > largest->notes_bytes)) {
                largest = f;
            }
        }
        if (largest == NULL) {
            return;
        }
        note_drop(ws, largest);
    }
}

static bool ring_reserve(struct relay_feed *f)
{
    uint32_t count = KV_MAX(2 * f->ring_count, step_size(FEED_RING_MIN));
    struct feed_note **ring;

    if (f->end - f->first < f->ring_count) {
        return true;
    }
    ring = kv_mem_zalloc(count * sizeof(struct feed_note *));
    if (ring == NULL) {
        return false;
    }
    for (uint64_t number = f->first; number < f->end; number++) {
        ring[number % count] = note_at(f, number);
    }
    kv_mem_free(f->ring);
    f->ring = ring;
    f->ring_count = count;
    return true;
}

static uint8_t *bytes_keep(struct kv_bytes *io_bytes, uint8_t *at)
{
    if (io_bytes->len > 0) {
        memcpy(at, io_bytes->data, io_bytes->len);
    }
    io_bytes->data = at;
    return at + io_bytes->len;
}

/* Copies the changes of a notification. Returns NULL without memory. */
static struct feed_note *note_new(const struct rpc_events *events)
{
    uint32_t count = events != NULL ? events->events.count : 0;
    size_t bytes = sizeof(struct feed_note) + count * sizeof(struct rpc_event);
    struct feed_note *note;
    struct rpc_event event;
    uint8_t *at;

    for (uint32_t i = 0; i < count; i++) {
        rpc_event_get(events, i, &event);
        bytes += event.key.len + event.value.len + event.prev.len;
    }
    note = kv_mem_zalloc(bytes);
    if (note == NULL) {
        return NULL;
    }
    note->bytes = bytes;
    at = (uint8_t *)(note->events + count);
    for (uint32_t i = 0; i < count; i++) {
        rpc_event_get(events, i, &event);
        if (rpc_event_is_change(event.type)) {
            at = bytes_keep(&event.key, at);
            at = bytes_keep(&event.value, at);
            at = bytes_keep(&event.prev, at);
            note->events[note->events_count++] = event;
            note->need_end = event.rev;
        }
    }
    return note;
}

static void on_match(struct watch_node *node, void *ctx)
{
    struct watches *ws = ctx;

    ws->stats.matches++;
    reader_wake(ws, (struct watch *)node);
}

/* If too many changes match too many readers, all readers look for themselves. */
static void readers_wake(struct watches *ws, struct relay_feed *f,
                         const struct feed_note *note)
{
    for (uint32_t i = 0; i < note->events_count && f->resting_count > 0; i++) {
        if (!watches_have_matched_enough(ws)) {
            watch_index_match(&f->index, note->events[i].key, on_match, ws);
            continue;
        }
        for (struct watch *w = watch_relay_first(ws); w != NULL;
             w = watch_relay_next(w)) {
            if (w->relay->feed == f && w->relay->is_reader) {
                reader_wake(ws, w);
            }
        }
    }
}

bool relay_feed_append(struct watches *ws, struct relay_feed *f,
                       const struct relay_note *from)
{
    struct watch_relay *source = f->source->relay;
    struct buf *pos = &source->pos;
    uint64_t rev_before = token_rev(buf_bytes(pos), from->group);
    uint8_t one[TOKEN_ONE_BYTES_MAX];
    struct feed_note *note;
    bool is_merged;

    if (from->events == NULL && from->rev <= rev_before) {
        return true;
    }
    if (pos->cap - pos->len < sizeof one && buf_grow(pos, sizeof one) != 0) {
        buf_rewind(pos, pos->len);
        return false;
    }
    if (!ring_reserve(f)) {
        return false;
    }
    note = note_new(from->events);
    if (note == NULL) {
        return false;
    }
    note->group = from->group;
    note->rev = KV_MAX(from->rev, rev_before);
    note->need_begin = KV_MAX(rev_before, source->split_rev);
    note->need_end = KV_MAX(note->need_end, note->rev);
    source->split_rev = note->need_end > note->rev ? note->need_end : 0;
    note->arrived_ms = ws->node->now_ms;
    readers_wake(ws, f, note);
    is_merged = relay_pos_merge(ws, pos,
                                kv_bytes(one, token_make(bootstrap_cluster(ws->node),
                                                         note->group, note->rev, one)));
    KV_ASSERT(is_merged);
    f->ring[f->end++ % f->ring_count] = note;
    f->notes_bytes += note->bytes;
    ws->feeds_bytes += note->bytes;
    notes_limit(ws, f);
    if (f->wanted.len > 0 && token_covers(buf_bytes(pos), buf_bytes(&f->wanted))) {
        buf_reset(&f->wanted);
        ws->look_ms = ws->node->now_ms; /* Blocked readers may have waited for it. */
    }
    return true;
}

/* ---- the source ---- */

/* Removes the groups that the source no longer follows from its position. */
static void pos_prune(struct watches *ws, struct relay_feed *f)
{
    const struct node *n = ws->node;
    uint32_t end = token_raise(feed_pos(f), ws->revs);
    bool is_set;

    for (uint32_t id = 0; id < end; id++) {
        if (map_group_is_retired(&n->map, id)) {
            ws->revs[id] = 0;
        }
    }
    is_set =
        relay_pos_set(&f->source->relay->pos,
                      kv_bytes(ws->token, token_pack(token_fold(bootstrap_cluster(n)),
                                                     ws->revs, end, ws->token)));
    KV_ASSERT(is_set);
    memset(ws->revs, 0, end * sizeof *ws->revs);
}

void relay_feed_set_settled(struct watches *ws, struct relay_feed *f, bool is_settled)
{
    if (!is_settled) {
        buf_reset(&f->floor);
    }
    if (!is_settled || f->floor.len > 0) {
        return;
    }
    pos_prune(ws, f);
    if (!relay_pos_set(&f->floor, feed_pos(f))) {
        return;
    }
    for (struct watch *w = watch_relay_first(ws); w != NULL; w = watch_relay_next(w)) {
        if (w->relay->feed == f && !w->relay->is_reader) {
            watch_move(ws, w, WATCH_READY);
        }
    }
}

struct kv_bytes relay_feed_wanted(const struct node *n, const struct relay_feed *f,
                                  uint64_t *out_since_ms)
{
    *out_since_ms = f->wanted_ms;
    if (n->now_ms >= f->wanted_ms + FEED_WANT_MS ||
        token_covers(feed_pos(f), buf_bytes(&f->wanted))) {
        return kv_bytes(NULL, 0);
    }
    return buf_bytes(&f->wanted);
}

void relay_feed_want(struct watches *ws, struct relay_feed *f, struct kv_bytes pos)
{
    uint64_t since_ms;
    struct kv_bytes wanted = relay_feed_wanted(ws->node, f, &since_ms);

    if (token_covers(wanted.len > 0 ? wanted : feed_pos(f), pos)) {
        return;
    }
    if (wanted.len == 0) {
        buf_reset(&f->wanted);
        f->wanted_ms = ws->node->now_ms;
    }
    if (relay_pos_merge(ws, &f->wanted, pos)) {
        watch_move(ws, f->source, WATCH_READY);
    }
}

void relay_feeds_hurry(struct watches *ws)
{
    uint64_t since_ms;

    for (struct relay_feed *f = ws->feeds; f != NULL; f = f->next) {
        if (relay_feed_wanted(ws->node, f, &since_ms).len > 0) {
            watch_move(ws, f->source, WATCH_READY);
        }
    }
}

const struct watch_node *relay_feeds_widen(const struct watches *ws,
                                           const struct watch_node *keys)
{
    const struct relay_feed *f = ws->feeds;

    while (f != NULL && !watch_node_covers(&f->source->node, keys)) {
        f = f->next;
    }
    return f != NULL ? &f->source->node : keys;
}

bool relay_feeds_lag(const struct watches *ws)
{
    const struct relay_feed *f = ws->feeds;
    uint64_t since_ms;

    while (f != NULL && relay_feed_wanted(ws->node, f, &since_ms).len == 0) {
        f = f->next;
    }
    return f != NULL;
}

/* ---- finding, starting and ending feeds ---- */

static bool is_same_kind(const struct watch *a, const struct watch *b)
{
    return a->scope == b->scope && a->wants_prev == b->wants_prev &&
           a->wants_ttl == b->wants_ttl;
}

/* Starts a feed of `keys` with the options of `model`. Returns NULL without memory. */
static struct relay_feed *feed_new(struct watches *ws, const struct watch *model,
                                   const struct watch_node *keys)
{
    struct relay_feed *f = kv_mem_zalloc(sizeof *f);

    if (f == NULL || watch_index_init(&f->index) != 0) {
        goto fail;
    }
    f->source = watch_add_bare(ws, model, keys);
    if (f->source == NULL) {
        goto fail;
    }
    if (watch_relay_new(ws, f->source, NULL) != 0) {
        watch_remove(ws, f->source);
        goto fail;
    }
    f->source->relay->filled = f;
    f->first = f->end = 1;
    f->unused_ms = ws->node->now_ms;
    buf_init(&f->floor, KV_TOKEN_BYTES_MAX);
    buf_init(&f->wanted, KV_TOKEN_BYTES_MAX);
    f->next = ws->feeds;
    ws->feeds = f;
    return f;
fail:
    if (f != NULL) {
        watch_index_close(&f->index);
    }
    kv_mem_free(f);
    return NULL;
}

/* If the source cannot reach a group, the feed's readers would not either. */
static void feed_free(struct watches *ws, struct relay_feed *f)
{
    const struct watch_relay *source = f->source->relay;
    bool has_failed = f->source->end_code == KV_ENOLEADER;
    struct relay_feed **link = &ws->feeds;

    for (struct watch *w = watch_relay_first(ws); w != NULL; w = watch_relay_next(w)) {
        struct watch_relay *r = w->relay;

        if (r->feed != f) {
            continue;
        }
        if (has_failed && w->end_code == 0 && (r->is_reader || !r->is_open)) {
            r->error = source->error;
            w->end_code = KV_ENOLEADER;
        }
        reader_leave(ws, w);
        r->feed = NULL;
        watch_move(ws, w, WATCH_READY);
    }
    if (f->source->end_code != 0) {
        ws->feeds_retry_ms = ws->node->now_ms + FEED_RETRY_MS;
    }
    while (*link != f) {
        link = &(*link)->next;
    }
    *link = f->next;
    buf_close(&f->floor);
    while (f->first < f->end) {
        note_drop(ws, f);
    }
    buf_close(&f->wanted);
    watch_index_close(&f->index);
    kv_mem_free(f->ring);
    kv_mem_free(f);
}

/* Makes room for a wide feed of `w`, by replacing two or more feeds with one. */
static void feeds_merge(struct watches *ws, const struct watch *w)
{
    const struct watch_node *nodes[FEEDS_WIDE_MAX + 1] = {&w->node};
    uint8_t space[KV_BOUND_BYTES_MAX];
    const struct relay_feed *merged;
    struct relay_feed *next;
    struct watch_node keys;
    uint32_t count = 1;

    for (struct relay_feed *f = ws->feeds; f != NULL; f = f->next) {
        if (is_same_kind(f->source, w) && count < KV_ARRAY_COUNT(nodes)) {
            nodes[count++] = &f->source->node;
        }
    }
    watch_nodes_merge_closest(nodes, count, space, &keys);
    merged = feed_new(ws, w, &keys);
    for (struct relay_feed *f = ws->feeds; merged != NULL && f != NULL; f = next) {
        next = f->next;
        if (f != merged && is_same_kind(f->source, w) &&
            watch_node_covers(&merged->source->node, &f->source->node)) {
            watch_remove(ws, f->source);
        }
    }
}

/* Returns a feed that has the keys of `w`, or NULL and the number of its kind. */
static struct relay_feed *feed_find(const struct watches *ws, const struct watch *w,
                                    uint32_t *out_count)
{
    *out_count = 0;
    for (struct relay_feed *f = ws->feeds; f != NULL; f = f->next) {
        if (is_same_kind(f->source, w)) {
            if (watch_node_covers(&f->source->node, &w->node)) {
                return f;
            }
            ++*out_count;
        }
    }
    return NULL;
}

static struct relay_feed *feed_get(struct watches *ws, const struct watch *w)
{
    uint32_t wide_max = FEEDS_WIDE_POLLS / KV_MAX(node_data_groups_count(ws->node), 1u);
    uint32_t most = w->scope == WATCH_SLOT
                        ? FEEDS_SLOT_MAX
                        : KV_MIN(KV_MAX(wide_max, (uint32_t)FEEDS_WIDE_MIN),
                                 (uint32_t)FEEDS_WIDE_MAX);
    uint32_t count;
    struct relay_feed *f = feed_find(ws, w, &count);

    if (f != NULL || ws->node->now_ms < ws->feeds_retry_ms) {
        return f;
    }
    if (count >= step_size(most) && w->scope == WATCH_SLOT) {
        return NULL;
    }
    if (count >= step_size(most)) {
        feeds_merge(ws, w);
        f = feed_find(ws, w, &count);
    }
    if (f == NULL) {
        f = feed_new(ws, w, &w->node);
    }
    return f;
}

void relay_feed_follow(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    if (r->feed == NULL) {
        r->feed = feed_get(ws, w);
        if (r->feed == NULL) {
            return;
        }
        r->feed->users_count++;
    }
    if (r->is_reader && !r->is_pending) {
        reader_catch_up(ws, r);
    }
    if (r->is_reader && r->next_note < r->feed->first) {
        reader_leave(ws, w);
    }
    if (!r->is_reader) {
        reader_join(ws, w);
    }
}

void relay_feed_leave(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    if (r->filled != NULL) {
        feed_free(ws, r->filled);
    } else if (r->feed != NULL) {
        reader_leave(ws, w);
        r->feed->users_count--;
        r->feed->unused_ms = ws->node->now_ms;
    }
}

void relay_feeds_tick(struct watches *ws)
{
    uint64_t now_ms = ws->node->now_ms;
    struct relay_feed *next;

    for (struct relay_feed *f = ws->feeds; f != NULL; f = next) {
        next = f->next;
        while (f->first < f->end &&
               note_at(f, f->first)->arrived_ms + FEED_NOTE_MS <= now_ms) {
            note_drop(ws, f);
        }
        if (f->users_count == 0 && f->unused_ms + WATCH_FEED_LINGER_MS <= now_ms) {
            watch_remove(ws, f->source);
        }
    }
}
