/* server/watch/watch_relay_poll.c - a relay's polls of the replicas.
 *
 * A relay that polls has one part per group. Each part polls one of the group's
 * replicas (watch_poll.c), and the relay passes the notifications on with the merged
 * position of all parts. Every poll carries that position and the layout of the map,
 * from which the replica orders the events of a slot that has moved (WATCH_PART in
 * watch_handoff.c).
 *
 *   IDLE ──sent──► ASKED ──► ANSWERED ──passed on, or dropped──► IDLE
 *                    └──the replica does not respond─────────────┘
 *
 * The position advances only with what the client was sent. Any answer may therefore be
 * dropped, and no poll is sent while the client has no room for events. A part tries
 * the replicas in turn. The watch ends with COMPACTED if all of them lack the position,
 * and with NO_LEADER if a part's polls fail for RELAY_STUCK_MS. A replica that holds
 * its events back for lack of memory has not failed: the part backs off and goes on.
 * A consistent watch also ends with COMPACTED if only the replicas that respond lack
 * the position. No node serves it without a relay, so NO_LEADER would keep a cache
 * outdated for as long as one replica is down.
 *
 * A replica does not report that a group has advanced without a change of the watched
 * keys. A part that must reach a position, for a mark or for a feed, therefore ends its
 * waiting poll and sends polls that do not wait. */
#include <stdio.h>

#include "common/base/hash.h"
#include "rpc/event.h"
#include "rpc/feature_level.h"
#include "rpc/scan.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/leader_cache.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/watch/mark_rule.h"
#include "server/watch/watch_relay.h"

enum {
    RELAY_STUCK_MS = 10 * 1000,
    RELAY_RETRY_MS = 50, /* After all replicas have failed, or at a handoff. */
    RELAY_BACKOFF_MS_MAX = 400,
    RELAY_LOCAL_LAG_MS = 50, /* A feed waits this long for its local replica. */
    RELAY_STALLED_MS = 1000, /* A replica that is so late or out of date is left. */
};

#define RELAY_LOCAL_ASK ((uint64_t)1 << 63) /* In the id of a poll of this node. */

enum relay_part_state {
    RELAY_IDLE,
    RELAY_ASKED,
    RELAY_ANSWERED,
};

struct relay_part {
    struct watch *watch;
    group_id group;
    enum relay_part_state state;
    bool is_behind;      /* Its replica may have changes that the client lacks. */
    bool has_caught_up;  /* A replica has had no more changes, in this layout. */
    bool lacks_goal;     /* It has not reached the position that the relay needs, */
    bool may_hurry;      /* and its replica may have. */
    bool is_hurried;     /* Its last poll was not to wait for that reason. */
    uint32_t failures;   /* Polls in a row. */
    uint32_t replica;    /* Modulo their number: whom it asks. */
    uint32_t compacted;  /* Replicas in a row that lack the position. */
    uint32_t backoff_ms; /* After the last answer; 0 if that brought progress. */
    uint32_t node;       /* ASKED: who was asked, */
    uint64_t ask;        /* and the id of the poll. */
    uint64_t asked_cut;  /* cut_id() at its last poll. */
    uint64_t answer_ms;  /* ASKED: when the replica must stop waiting for changes. */
    uint64_t due_ms;     /* IDLE: not before; ASKED: the deadline. */
    uint64_t stuck_ms;   /* Since when it fails; 0 if it does not. */
    struct buf answer;   /* ANSWERED: the notifications, then the position. */
    size_t notes_bytes;
    uint32_t skip_count; /* Not 0: `answer` ends within a revision. */
};

/* ---- parts ---- */

/* Makes the replica answer the part's poll now. */
static void poll_end(struct watches *ws, const struct relay_part *p)
{
    struct node *n = ws->node;
    struct rpc_request q;
    struct buf b;

    if (p->node == n->config.id) {
        watch_poll_cancel(ws, &(struct request_asker){.id = p->ask});
    } else if (n->phase != NODE_HALTED) {
        rpc_request_init(&q, RPC_KV_UNWATCH, 0);
        q.watch = p->ask;
        buf_init(&b, KV_REQUEST_BYTES_MAX);
        rpc_request_encode(&b, &q);
        if (b.error == 0) { /* Otherwise the poll ends after its wait. */
            (void)router_ask(n, p->node, buf_bytes(&b), RELAY_ANSWER_MS, false);
        }
        buf_close(&b);
    }
}

/* Abandons the part's poll or answer. */
static void part_reset(struct watches *ws, struct relay_part *p)
{
    bool was_asked = p->state == RELAY_ASKED;

    conn_output_hold(ws->node, -(int64_t)p->answer.len);
    buf_close(&p->answer);
    p->skip_count = 0;
    p->state = RELAY_IDLE;
    p->due_ms = 0;
    if (was_asked) {
        (void)idmap_remove(&ws->asks, p->ask);
        poll_end(ws, p);
    }
}

static uint32_t replicas_count(const struct node *n, const struct relay_part *p)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)p->group);

    return mg != NULL && mg->replicas_count > 0 ? mg->replicas_count : 1;
}

static uint32_t part_node(const struct node *n, const struct relay_part *p)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)p->group);

    return mg->replicas[p->replica % replicas_count(n, p)].node;
}

/* Returns false if that node has no replica. */
static bool part_turn_to(const struct node *n, struct relay_part *p, uint32_t node)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)p->group);

    for (uint32_t i = 0; i < mg->replicas_count; i++) {
        if (mg->replicas[i].node == node) {
            p->replica = i;
            return true;
        }
    }
    return false;
}

/* A local replica answers polls for some time after it has lost its leader, and that
 * time counts if no other replica helps. */
static bool part_is_stuck(const struct node *n, const struct relay_part *p)
{
    const struct group *g = node_group(n, p->group);

    return n->now_ms >= p->stuck_ms + RELAY_STUCK_MS ||
           (p->failures >= replicas_count(n, p) && g != NULL &&
            n->now_ms >= n->start_ms + WATCH_CUT_OFF_MS &&
            group_age_ms(g) > WATCH_CUT_OFF_MS);
}

/* Turns to the next replica, or ends the watch if no other can help. */
static void part_fail(struct watches *ws, struct relay_part *p, int code,
                      struct kv_bytes text)
{
    struct node *n = ws->node;
    struct watch *w = p->watch;
    uint32_t count = replicas_count(n, p);
    bool is_compacted = code == KV_ECOMPACTED || code == KV_EOVERFLOW;

    part_reset(ws, p);
    if (is_compacted) {
        p->compacted++;
    } else {
        p->compacted = 0;
    }
    p->failures++;
    p->replica++;
    p->due_ms = n->now_ms;
    if (p->replica % count == 0) {
        p->due_ms += RELAY_RETRY_MS;
    }
    if (p->stuck_ms == 0) {
        p->stuck_ms = n->now_ms;
    }
    if (w->end_code != 0) {
        return;
    }
    (void)rpc_error_set(&w->relay->error, is_compacted ? KV_ECOMPACTED : code, "%.*s",
                        (int)text.len, text.len > 0 ? (const char *)text.data : "");
    if (p->compacted >= count || code == KV_EBADREQUEST) {
        watch_over(ws, w, w->relay->error.code, 0);
    } else if (is_compacted && w->marks != NULL && p->failures >= count) {
        watch_over(ws, w, KV_ECOMPACTED, 0);
    } else if (part_is_stuck(n, p)) {
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
}

/* Only keeps the answer: it may arrive while other watches are being served. */
static void part_on_reply(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct watches *ws = n->watches;
    struct relay_part *p = owner;
    struct kv_bytes notes = reply->value;
    size_t held_bytes = p->answer.len;

    if (p->state != RELAY_ASKED) {
        return;
    }
    (void)idmap_remove(&ws->asks, p->ask);
    p->state = RELAY_ANSWERED;
    if (p->watch->list != WATCH_READY) {
        watch_move(ws, p->watch, WATCH_READY);
    }
    if (reply->error != 0) {
        part_fail(ws, p, reply->error, reply->error_detail);
        return;
    }
    p->is_behind = reply->more;
    /* The local replica has checked the room, and its notes have just taken it. */
    if (held_bytes == 0 && p->node != n->config.id && notes.len > conn_output_room(n)) {
        p->is_behind = true; /* They are fetched again when there is memory. */
        p->notes_bytes = 0;
        return;
    }
    buf_append_bytes(&p->answer, notes);
    p->notes_bytes = p->answer.len;
    p->skip_count = (uint32_t)reply->at.rev;
    if (p->skip_count == 0) {
        buf_append_bytes(&p->answer, reply->pos);
    }
    conn_output_hold(n, (int64_t)(p->answer.len - held_bytes));
    if (p->answer.error != 0) {
        part_fail(ws, p, KV_EBUSY, kv_bytes_str("no memory for the events"));
    } else if (p->skip_count != 0 && (notes.len == 0 || reply->pos.len == 0)) {
        part_fail(ws, p, KV_EBUSY, kv_bytes_str("a replica stopped within a revision"));
    } else if (p->skip_count != 0) {
        /* The next poll appends the rest of the split revision to this answer. */
        p->state = RELAY_IDLE;
        p->due_ms = 0;
    }
}

bool watches_on_peer_reply(struct node *n, uint32_t from, uint64_t id,
                           struct kv_bytes tail)
{
    struct watches *ws = n->watches;
    struct relay_part *p;
    struct rpc_reply reply;

    if (dlist_is_empty(&ws->relays)) {
        return false;
    }
    p = idmap_find(&ws->asks, id);
    if (p == NULL || p->node != from) {
        return false;
    }
    if (rpc_reply_decode_tail(&n->decoder, tail, RPC_KV_WATCH, &reply) != 0) {
        reply = (struct rpc_reply){.error = KV_EBUSY};
    }
    part_on_reply(n, p, &reply);
    return true;
}

void watches_on_peer_lost(struct node *n, uint32_t node)
{
    struct watches *ws = n->watches;
    struct relay_part *p;
    uint32_t cursor = 0;

    while (!dlist_is_empty(&ws->relays) &&
           (p = idmap_next(&ws->asks, &cursor)) != NULL) {
        if (p->node == node) {
            p->due_ms = n->now_ms;
        }
    }
}

/* Returns the id of the poll, or 0 if it cannot be sent. */
static uint64_t poll_send(struct node *n, uint32_t node, const struct rpc_request *q)
{
    uint64_t id = 0;
    struct buf b;

    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, q);
    if (b.error == 0 && peers_is_responsive(n, node)) {
        id = router_ask(n, node, buf_bytes(&b), q->options.deadline_ms, false);
    }
    buf_close(&b);
    return id;
}

static void poll_make(const struct relay_part *p, struct rpc_request *out)
{
    const struct watch *w = p->watch;
    struct rpc_options *o = &out->options;

    rpc_request_init(out, RPC_KV_WATCH, 0);
    out->is_range = !w->node.is_key;
    out->key = out->begin = w->node.begin;
    out->end = w->node.end;
    o->prev = w->wants_prev;
    o->ttl = w->wants_ttl;
    o->long_ttl = w->wants_long_ttl;
    o->leased = w->wants_leased;
    o->only = w->only;
    o->group = p->group;
    o->layout = w->layout;
    o->pos = buf_bytes(&w->relay->pos);
    o->wait_ms = p->is_behind || p->is_hurried ? 0 : POLL_WAIT_MS;
    o->deadline_ms = POLL_WAIT_MS + RELAY_ANSWER_MS;
    o->has = RPC_OPT(prev) | RPC_OPT(ttl) | RPC_OPT(long_ttl) | RPC_OPT(pos) |
             RPC_OPT(wait_ms) | RPC_OPT(deadline_ms);
    if (o->leased) {
        o->has |= RPC_OPT(leased);
    }
    if (w->only != 0) {
        o->has |= RPC_OPT(only);
    }
    if (w->scope != WATCH_SLOT) {
        o->has |= RPC_OPT(group) | RPC_OPT(layout);
    }
}

/* Identifies the cut across which a replica must omit nothing; 0 if there is none. */
static uint64_t cut_id(const struct watch *w)
{
    struct kv_bytes goal = watch_mark_goal(w);

    if (!w->coalesces || goal.len == 0) {
        return 0;
    }
    return kv_hash64(goal.data, goal.len) | 1;
}

/* Lets the replica omit changes, unless the cut does not fit into the position. */
static void poll_coalesce(const struct watch *w, struct rpc_options *o,
                          uint8_t space[KV_TOKEN_BYTES_MAX])
{
    struct kv_bytes goal = watch_mark_goal(w);
    size_t len = token_unmarked_make(o->pos, goal, space);

    o->coalesce = len > o->pos.len + goal.len;
    o->has |= RPC_OPT(coalesce);
    o->pos = kv_bytes(space, len);
}

static void part_ask(struct watches *ws, struct relay_part *p)
{
    struct node *n = ws->node;
    struct rpc_request q;
    struct request *req;
    uint8_t space[KV_TOKEN_BYTES_MAX];

    p->is_hurried = p->may_hurry;
    /* A partial answer may have omitted changes for another mark. */
    if (p->asked_cut != cut_id(p->watch)) {
        part_reset(ws, p);
        p->asked_cut = cut_id(p->watch);
    }
    poll_make(p, &q);
    q.options.skip = p->skip_count;
    if (q.options.pos.len > 0) {
        q.options.has |= RPC_OPT(skip);
    }
    if (p->watch->coalesces && q.options.pos.len > 0) {
        poll_coalesce(p->watch, &q.options, space);
    }
    p->node = part_node(n, p);
    if (ws->asks.count == ws->asks.max) {
        p->ask = 0;
    } else if (p->node == n->config.id) {
        ws->last_id++;
        p->ask = RELAY_LOCAL_ASK | ws->last_id;
    } else {
        p->ask = poll_send(n, p->node, &q);
    }
    if (p->ask == 0 || idmap_add(&ws->asks, p->ask, p) != 0) {
        part_fail(ws, p, KV_ENOLEADER, kv_bytes_str("a replica cannot be reached"));
        return;
    }
    p->state = RELAY_ASKED;
    p->answer_ms = n->now_ms + q.options.wait_ms;
    p->due_ms = n->now_ms + q.options.deadline_ms;
    if (p->node != n->config.id) {
        return;
    }
    req = subrequest_create(n, &q, p->due_ms, part_on_reply, p);
    if (req != NULL) {
        req->asker.id = p->ask;
        watch_submit(n, req);
    }
}

/* The mirror has only the groups that this node lacks. */
static bool relay_covers(const struct node *n, const struct watch *w, group_id id)
{
    return id != NODE_META_GROUP &&
           (w->scope != WATCH_SLOT || n->map.slots[w->slot] == id) &&
           (w->sink == NULL || node_replica_on(n, id, n->config.id) == 0);
}

static bool parts_are_current(const struct node *n, const struct watch *w)
{
    const struct watch_relay *r = w->relay;
    uint32_t count = 0;

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id id = n->map.groups[i].id;

        if (!relay_covers(n, w, id)) {
            continue;
        }
        if (count == r->parts_count || r->parts[count].group != id) {
            return false;
        }
        count++;
    }
    return count == r->parts_count && w->layout == n->map.layout;
}

bool watch_relay_is_current(const struct node *n, const struct watch *w)
{
    return w->relay->epoch == n->map.epoch || parts_are_current(n, w);
}

void relay_parts_free(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    for (uint32_t i = 0; r->parts != NULL && i < r->parts_count; i++) {
        part_reset(ws, &r->parts[i]);
    }
    ws->stats.bytes -= r->parts_count * sizeof *r->parts;
    w->bytes -= r->parts_count * sizeof *r->parts;
    if (relay_is_catch_up(w)) {
        ws->catch_up_count -= r->parts_count;
    }
    kv_mem_free(r->parts);
    r->parts = NULL;
    r->parts_count = 0;
}

/* Each part begins with this node's replica, or else with the leader. */
static void parts_make(struct watches *ws, struct watch *w)
{
    const struct node *n = ws->node;
    struct watch_relay *r = w->relay;
    uint32_t most = w->scope == WATCH_SLOT ? 1 : n->map.groups_count;

    relay_parts_free(ws, w);
    w->layout = n->map.layout;
    if (ws->stats.bytes + most * sizeof *r->parts <= ws->bytes_max) {
        r->parts = kv_mem_zalloc(most * sizeof *r->parts);
    }
    if (r->parts == NULL) {
        (void)rpc_error_set(&r->error, KV_EBUSY, "no capacity for more watches");
        watch_over(ws, w, KV_ENOLEADER, 0);
        return;
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        const struct map_group *mg = &n->map.groups[i];
        uint32_t first = node_replica_on(n, mg->id, n->config.id) != 0
                             ? n->config.id
                             : leader_cache_find(n, mg->id);
        struct relay_part *p = &r->parts[r->parts_count];

        if (relay_covers(n, w, mg->id)) {
            *p = (struct relay_part){.watch = w, .group = mg->id, .is_behind = true};
            buf_init(&p->answer, CONN_OUTPUT_BYTES_MAX);
            (void)part_turn_to(n, p, first);
            r->parts_count++;
        }
    }
    ws->stats.bytes += r->parts_count * sizeof *r->parts;
    w->bytes += r->parts_count * sizeof *r->parts;
    if (relay_is_catch_up(w)) {
        ws->catch_up_count += r->parts_count;
    }
}

/* ---- events ---- */

static bool at_take(const void *ctx, struct token_at at)
{
    struct relay_note *const *note = ctx;

    (*note)->group = at.group;
    (*note)->rev = at.rev;
    return false;
}

/* A poll has one group, which for one slot may be an earlier or later owner. */
static struct relay_note note_of(const struct node *n, const struct relay_part *p,
                                 const struct rpc_events *events, struct kv_bytes pos)
{
    struct relay_note note = {.group = p->group, .events = events}, *at = &note;

    if (token_is_valid(pos, bootstrap_cluster(n))) {
        (void)token_every(pos, at_take, &at);
    }
    return note;
}

/* Passes a note on to the feed that the relay fills, or to `b`. Returns false if there
 * is no memory, or if some of it must wait for a mark, which sets *out_is_withheld. */
static bool note_write(struct watches *ws, struct watch *w, struct relay_note note,
                       struct buf *b, bool *out_is_withheld)
{
    struct relay_writer writer;
    struct rpc_event event;
    bool is_whole = true;

    if (w->relay->filled != NULL) {
        return relay_feed_append(ws, w->relay->filled, &note);
    }
    relay_writer_begin(&writer, ws, w, b);
    for (uint32_t i = 0;
         is_whole && note.events != NULL && i < note.events->events.count; i++) {
        rpc_event_get(note.events, i, &event);
        is_whole = relay_writer_add(&writer, note.group, &event, 0);
        if (!is_whole) { /* The position of a split revision can be further behind. */
            note.rev = KV_MAX(note.rev, event.rev - 1);
        }
    }
    if (is_whole || !writer.holds) {
        if (!relay_writer_advance(&writer, note.group, note.rev)) {
            is_whole = false;
        }
    }
    if (!relay_writer_end(&writer)) {
        return false;
    }
    *out_is_withheld = !is_whole;
    return is_whole;
}

static struct kv_bytes answer_pos(const struct relay_part *p)
{
    return kv_bytes(p->answer.data + p->notes_bytes, p->answer.len - p->notes_bytes);
}

/* Chooses the time and the replica of the next poll, after one that brought nothing
 * although the part needs more. */
static void part_back_off(const struct node *n, struct relay_part *p)
{
    uint32_t leader = leader_cache_find(n, p->group);

    if (!p->is_behind && leader != p->node && p->backoff_ms == 0 &&
        part_turn_to(n, p, leader)) {
        p->backoff_ms = 1; /* Only once, because the leader may be unreachable. */
        return;
    }
    p->replica++;
    p->backoff_ms =
        KV_MIN(p->backoff_ms + RELAY_RETRY_MS, (uint32_t)RELAY_BACKOFF_MS_MAX);
}

/* Decodes and removes the first notification of `*io_rest`. Returns false if it is
 * malformed or has no event. */
static bool notification_take(struct node *n, struct scan *scan,
                              struct kv_bytes *io_rest, struct rpc_events *out)
{
    struct kv_bytes one = *io_rest;

    if (scan_feed(scan, io_rest->data, io_rest->len, &one.len) != 0) {
        return false;
    }
    if (rpc_events_decode(&n->decoder, one, out) != 0) {
        return false;
    }
    *io_rest = kv_bytes(io_rest->data + one.len, io_rest->len - one.len);
    return out->events.count > 0;
}

/* Passes on as much of a part's answer as fits into `b`, which may be NULL. */
static void part_write(struct watches *ws, struct relay_part *p, struct buf *b)
{
    struct node *n = ws->node;
    struct watch *w = p->watch;
    struct watch_relay *r = w->relay;
    struct kv_bytes rest = kv_bytes(p->answer.data, p->notes_bytes), text = {0};
    uint64_t before = token_rev(buf_bytes(&r->pos), p->group);
    uint64_t events_before = ws->stats.events;
    bool has_advanced, is_withheld = false;
    bool is_written = (b != NULL || r->filled != NULL) && p->answer.len > 0;
    int code = 0;
    struct scan scan;

    scan_init(&scan, &scan_limits_response);
    while (is_written && rest.len > 0) {
        struct rpc_events events;
        struct rpc_event first;

        is_written = notification_take(n, &scan, &rest, &events);
        if (is_written) {
            is_written =
                note_write(ws, w, note_of(n, p, &events, events.pos), b, &is_withheld);
        }
        if (is_written) {
            rpc_event_get(&events, 0, &first);
            code = 0;
            if (first.type == RPC_EVENT_END) {
                code = rpc_error_read(first.value, &text);
            }
        }
    }
    /* The answer's own position counts only after all of its events. */
    if (is_written) {
        is_written =
            note_write(ws, w, note_of(n, p, NULL, answer_pos(p)), b, &is_withheld);
    }
    relay_end_if_split(ws, w);
    ws->looked_bytes += p->answer.len;
    has_advanced = token_rev(buf_bytes(&r->pos), p->group) != before;
    if (code == 0 || has_advanced) {
        p->stuck_ms = p->compacted = p->failures = 0;
    }
    if (code != 0) {
        char copy[KV_ERROR_TEXT_MAX + 1]; /* part_fail() frees the answer. */

        (void)snprintf(copy, sizeof copy, "%.*s", (int)text.len,
                       (const char *)text.data);
        part_fail(ws, p, code, kv_bytes_str(copy));
        return;
    }
    part_reset(ws, p);
    if (!is_written) {
        /* The dropped events are fetched again. */
        p->is_behind = true;
        p->backoff_ms = is_withheld ? 0 : RELAY_RETRY_MS;
    } else if ((p->is_behind || p->is_hurried) && !has_advanced &&
               ws->stats.events == events_before) {
        part_back_off(n, p);
    } else {
        p->backoff_ms = 0;
    }
    p->has_caught_up = p->has_caught_up || !p->is_behind;
    p->due_ms = n->now_ms + p->backoff_ms;
}

void relay_parts_deliver(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    for (uint32_t i = 0; i < r->parts_count && w->end_code == 0; i++) {
        struct relay_part *p = &r->parts[i];

        if (p->state == RELAY_ANSWERED &&
            !mark_rule_takes_answer(p->asked_cut, cut_id(w))) {
            part_reset(ws, p);
            p->is_behind = true;
        } else if (p->state == RELAY_ANSWERED) {
            part_write(ws, p, watch_out(ws, w));
        }
    }
}

void relay_parts_store(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    size_t looked_bytes = ws->looked_bytes;
    bool is_settled = true;

    for (uint32_t i = 0; i < r->parts_count; i++) {
        struct relay_part *p = &r->parts[i];
        bool is_due = p->state == RELAY_ANSWERED && w->end_code == 0;

        /* The readers get a turn before their notes would be dropped. */
        if (is_due &&
            ws->looked_bytes - looked_bytes >
                step_size((uint32_t)KV_MIN(ws->bytes_max / 8, (size_t)UINT32_MAX))) {
            watch_move(ws, w, WATCH_READY);
        } else if (is_due) {
            part_write(ws, p, NULL);
        }
        is_settled = is_settled && p->has_caught_up;
    }
    relay_feed_set_settled(ws, r->filled, is_settled);
}

bool relay_parts_lag(const struct watch_relay *r)
{
    bool is_behind = r->parts == NULL;

    for (uint32_t i = 0; !is_behind && i < r->parts_count; i++) {
        is_behind = r->parts[i].is_behind || r->parts[i].state == RELAY_ANSWERED;
    }
    return is_behind;
}

/* ---- polling ---- */

static bool replica_is_stalled(const struct node *n, const struct relay_part *p)
{
    const struct group *g = node_group(n, p->group);
    uint64_t limit_ms = node_timeout_ms(n, RELAY_STALLED_MS, 4);

    if (p->node != n->config.id) {
        /* After a cut in one direction, a node is still heard, but gets no polls. */
        bool is_overdue = n->now_ms > p->answer_ms + limit_ms;

        return is_overdue || peers_is_stuck(n, p->node) || peers_is_slow(n, p->node);
    }
    return g != NULL && group_age_ms(g) > limit_ms;
}

/* A replica with a hung disk or a slow link still answers polls, but shows changes
 * late. Returns true if the part has left such a replica for the leader. */
static bool part_leave_stalled(struct watches *ws, struct relay_part *p)
{
    const struct node *n = ws->node;
    uint32_t leader;

    if (!replica_is_stalled(n, p)) {
        return false;
    }
    leader = leader_cache_find(n, p->group);
    if (leader == 0 || leader == p->node || p->failures > 0 ||
        map_group_find(&n->map, (uint16_t)p->group) == NULL ||
        (leader != n->config.id && !peers_is_responsive(n, leader)) ||
        !part_turn_to(n, p, leader)) {
        return false;
    }
    part_reset(ws, p);
    return true;
}

bool relay_parts_expire(struct watches *ws, struct watch *w)
{
    struct node *n = ws->node;
    bool has_failed = false;

    for (uint32_t i = 0; i < w->relay->parts_count; i++) {
        struct relay_part *p = &w->relay->parts[i];

        if (p->state == RELAY_ASKED && p->node != n->config.id &&
            (n->now_ms >= p->due_ms || !peers_is_responsive(n, p->node))) {
            part_fail(ws, p, KV_ENOLEADER, kv_bytes_str("a replica does not respond"));
            has_failed = true;
        } else if (p->state == RELAY_ASKED && part_leave_stalled(ws, p)) {
            has_failed = true;
        }
    }
    return has_failed;
}

/* Notes which parts have not reached the position that the relay needs next. Returns
 * false if it needs none. */
static bool parts_compare(struct watches *ws, struct watch *w)
{
    const struct node *n = ws->node;
    struct watch_relay *r = w->relay;
    uint64_t since_ms = 0;
    struct kv_bytes goal;
    uint32_t pos_end = 0, goal_end;

    if (r->filled != NULL) {
        goal = relay_feed_wanted(n, r->filled, &since_ms);
    } else {
        goal = watch_mark_goal(w);
    }
    if (goal.len == 0 && r->feed != NULL) {
        goal = relay_feed_floor(n, r->feed);
    }
    goal_end = token_raise(goal, ws->cut_revs);
    if (goal_end > 0) {
        pos_end = token_raise(buf_bytes(&r->pos), ws->revs);
    }
    for (struct relay_part *p = r->parts; p < r->parts + r->parts_count; p++) {
        uint64_t rev = ws->cut_revs[p->group];
        const struct group *g = node_group(n, p->group);

        p->lacks_goal = ws->revs[p->group] < rev;
        p->may_hurry = p->lacks_goal && (g == NULL || group_rev(g) >= rev ||
                                         n->now_ms >= since_ms + RELAY_LOCAL_LAG_MS ||
                                         part_node(n, p) != n->config.id);
    }
    memset(ws->revs, 0, pos_end * sizeof *ws->revs);
    memset(ws->cut_revs, 0, goal_end * sizeof *ws->cut_revs);
    return goal.len > 0;
}

enum watch_list_id relay_parts_poll(struct watches *ws, struct watch *w)
{
    struct node *n = ws->node;
    struct watch_relay *r = w->relay;
    bool needs_only_goal = parts_compare(ws, w) && r->is_open && relay_is_catch_up(w);
    bool is_closed = n->map.closed != 0; /* Replicas refuse polls during a restore. */
    enum watch_list_id wait = WATCH_IDLE;

    for (uint32_t i = 0; i < r->parts_count && w->end_code == 0; i++) {
        struct relay_part *p = &r->parts[i];

        if (is_closed || (needs_only_goal && !p->lacks_goal)) {
            p->stuck_ms = p->failures = 0;
            if (is_closed) {
                wait = WATCH_BLOCKED;
            }
            continue;
        }
        if (p->state == RELAY_ASKED && p->may_hurry && !p->is_hurried &&
            !p->is_behind) {
            p->is_hurried = true;
            p->answer_ms = KV_MIN(p->answer_ms, n->now_ms);
            poll_end(ws, p);
        }
        while (p->state == RELAY_IDLE && p->due_ms <= n->now_ms && w->end_code == 0) {
            part_ask(ws, p);
        }
        if (p->state == RELAY_IDLE || (p->lacks_goal && !p->may_hurry)) {
            wait = WATCH_BLOCKED;
        }
    }
    return wait;
}

bool relay_parts_update(struct watches *ws, struct watch *w)
{
    const struct node *n = ws->node;
    struct watch_relay *r = w->relay;

    if (r->parts != NULL && watch_relay_is_current(n, w)) {
        return true;
    }
    if (r->parts == NULL && relay_is_catch_up(w) && ws->catch_up_count > 0 &&
        ws->catch_up_count + n->map.groups_count > step_size(watch_polls_max(n) / 2)) {
        return false;
    }
    if (r->is_open && w->sink != NULL) { /* Local and relayed events could mix. */
        watch_over(ws, w, KV_ENOLEADER, 0);
    } else if (r->is_open && r->filled != NULL && w->scope == WATCH_SLOT) {
        watch_over(ws, w, KV_ECOMPACTED, 0); /* New positions omit the old owner. */
    } else {
        parts_make(ws, w);
    }
    if (r->filled != NULL) {
        relay_feed_set_settled(ws, r->filled, false);
    }
    return true;
}

/* A replica refuses a position that is past an ACQUIRE unless it names the source, so
 * the mirror's position also needs the groups that are here. Returns false without
 * memory. */
static bool pos_add_local(struct watches *ws, struct watch_relay *r)
{
    const struct node *n = ws->node;
    uint32_t count = 0;
    uint8_t token[KV_TOKEN_BYTES_MAX];

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id id = n->map.groups[i].id;
        const struct group *g = node_group(n, id);

        if (id != NODE_META_GROUP && g != NULL && group_rev(g) > 0 &&
            node_replica_on(n, id, n->config.id) != 0) {
            ws->ats[count++] = (struct token_at){id, group_rev(g)};
        }
    }
    return relay_pos_merge(
        ws, &r->pos,
        kv_bytes(token, token_build(bootstrap_cluster(n), ws->ats, count, token)));
}

bool relay_parts_open(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    bool starts_now = r->pos.len == 0;

    for (uint32_t i = 0; i < r->parts_count; i++) {
        struct relay_part *p = &r->parts[i];

        if (starts_now && p->state == RELAY_ANSWERED &&
            note_of(ws->node, p, NULL, answer_pos(p)).rev == 0) {
            part_fail(ws, p, KV_ENOLEADER, kv_bytes_str("a replica gave no position"));
        }
        if (p->state != RELAY_ANSWERED) {
            return false;
        }
    }
    for (uint32_t i = 0; starts_now && i < r->parts_count; i++) {
        struct relay_part *p = &r->parts[i];

        if (!relay_pos_merge(ws, &r->pos, answer_pos(p))) {
            watch_over(ws, w, KV_ENOLEADER, 0);
            return false;
        }
        p->has_caught_up = true;
        part_reset(ws, p);
    }
    if (w->sink != NULL && !pos_add_local(ws, r)) {
        watch_over(ws, w, KV_ENOLEADER, 0);
        return false;
    }
    return true;
}
