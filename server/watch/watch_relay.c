/* server/watch/watch_relay.c - watches of groups that have no replica here.
 *
 * A relay has one part per group. Each part polls one of the group's replicas
 * (watch_poll.c), and the relay passes the notifications on with the merged position of
 * all parts. Every poll carries that position and the layout of the map, from which the
 * replica orders the events of a slot that has moved (WATCH_PART in watch_handoff.c).
 *
 *   IDLE ──sent──► ASKED ──► ANSWERED ──passed on, or dropped──► IDLE
 *                    └──the replica does not respond─────────────┘
 *
 * The position advances only with what the client was sent. Any answer may therefore be
 * dropped, and no poll is sent while the client has no room for events. A part tries
 * the replicas in turn. The watch ends with COMPACTED if all of them lack the position,
 * and with NO_LEADER if a part's polls fail for RELAY_STUCK_MS. A replica that holds
 * its events back for lack of memory has not failed: the part backs off and goes on.
 *
 * kv.watch is answered when every part has had one answer, so that a refused position
 * is an error, and a short poll over HTTP returns the events of all groups. */
#include <stdio.h>

#include "rpc/event.h"
#include "rpc/scan.h"
#include "server/cluster/leader_cache.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/subrequest.h"
#include "server/watch/watch_parts.h"

enum {
    RELAY_ANSWER_MS = 3000, /* For opening, and for a poll beyond its wait. */
    RELAY_STUCK_MS = 10 * 1000,
    RELAY_RETRY_MS = 50, /* After all replicas have failed, or at a handoff. */
    RELAY_BACKOFF_MS_MAX = 400,
    RELAY_CHECK_MS = 100,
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
    uint32_t replica;    /* Modulo their number: whom it asks. */
    uint32_t compacted;  /* Replicas in a row that lack the position. */
    uint32_t backoff_ms; /* After the last answer; 0 if that brought progress. */
    uint32_t node;       /* ASKED: who was asked, */
    uint64_t ask;        /* and the id of the poll. */
    uint64_t due_ms;     /* IDLE: not before; ASKED: the deadline. */
    uint64_t stuck_ms;   /* Since when it fails; 0 if it does not. */
    struct buf answer;   /* ANSWERED: the notifications, then the position. */
    size_t notes_bytes;
};

struct watch_relay {
    struct watch *prev, *next;
    struct request *req;  /* Of the client, until it is answered. */
    struct rpc_request q; /* What the parts ask for. */
    struct buf pos;
    bool is_open, has_moved;
    uint64_t open_ms; /* When opening fails. */
    uint64_t epoch;   /* Of the map from which the parts were made. */
    struct relay_part *parts;
    uint32_t parts_count;
    struct rpc_error error; /* Of the last poll that failed. */
};

/* ---- parts ---- */

/* Abandons the part's poll or answer. */
static void part_reset(struct watches *ws, struct relay_part *p)
{
    struct node *n = ws->node;
    bool was_asked = p->state == RELAY_ASKED;
    struct rpc_request q;
    struct buf b;

    conn_output_hold(n, -(int64_t)p->answer.len);
    buf_close(&p->answer);
    p->state = RELAY_IDLE;
    p->due_ms = 0;
    if (!was_asked) {
        return;
    }
    (void)idmap_remove(&ws->asks, p->ask);
    if (p->node == n->config.id) {
        watch_poll_cancel(ws, &(struct request_asker){.id = p->ask});
    } else if (n->phase != NODE_HALTED) {
        rpc_request_init(&q, RPC_KV_UNWATCH, 0);
        q.watch = p->ask;
        buf_init(&b, KV_REQUEST_BYTES_MAX);
        rpc_request_encode(&b, &q);
        if (b.error == 0) { /* Otherwise the poll ends after its wait. */
            (void)router_ask(n, p->node, buf_bytes(&b), RELAY_ANSWER_MS);
        }
        buf_close(&b);
    }
}

static uint32_t replicas_count(const struct node *n, const struct relay_part *p)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)p->group);

    return mg != NULL && mg->replicas_count > 0 ? mg->replicas_count : 1;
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
    p->compacted = is_compacted ? p->compacted + 1 : 0;
    p->replica++;
    p->due_ms = n->now_ms + (p->replica % count == 0 ? RELAY_RETRY_MS : 0);
    p->stuck_ms = p->stuck_ms != 0 ? p->stuck_ms : n->now_ms;
    if (w->end_code != 0) {
        return;
    }
    (void)rpc_error_set(&w->relay->error, is_compacted ? KV_ECOMPACTED : code, "%.*s",
                        (int)text.len, text.len > 0 ? (const char *)text.data : "");
    if (p->compacted >= count || code == KV_EBADREQUEST) {
        watch_over(ws, w, w->relay->error.code, 0);
    } else if (n->now_ms >= p->stuck_ms + RELAY_STUCK_MS) {
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
}

/* Only keeps the answer: it may arrive while other watches are being served. */
static void part_on_reply(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct watches *ws = n->watches;
    struct relay_part *p = owner;
    struct kv_bytes notes = reply->value;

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
    if (notes.len > conn_output_room(n)) {
        p->is_behind = true; /* They are fetched again when there is memory. */
        p->notes_bytes = 0;
        return;
    }
    buf_append_bytes(&p->answer, notes);
    buf_append_bytes(&p->answer, reply->pos);
    p->notes_bytes = notes.len;
    conn_output_hold(n, (int64_t)p->answer.len);
    if (p->answer.error != 0) {
        part_fail(ws, p, KV_EBUSY, kv_bytes_str("no memory for the events"));
    }
}

bool watches_on_peer_reply(struct node *n, uint32_t from, uint64_t id,
                           struct kv_bytes tail)
{
    struct watches *ws = n->watches;
    struct relay_part *p = ws->relays != NULL ? idmap_find(&ws->asks, id) : NULL;
    struct rpc_reply reply;

    if (p == NULL || p->node != from) {
        return false;
    }
    if (rpc_reply_decode_tail(&n->decoder, tail, RPC_KV_WATCH, &reply) != 0) {
        reply = (struct rpc_reply){.error = KV_EBUSY};
    }
    part_on_reply(n, p, &reply);
    return true;
}

/* Returns the id of the poll, or 0 if it cannot be sent. */
static uint64_t poll_send(struct node *n, uint32_t node, const struct rpc_request *q)
{
    uint64_t id = 0;
    struct buf b;

    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, q);
    if (b.error == 0 && peers_is_responsive(n, node)) {
        id = router_ask(n, node, buf_bytes(&b), q->options.deadline_ms);
    }
    buf_close(&b);
    return id;
}

static void part_ask(struct watches *ws, struct relay_part *p)
{
    struct node *n = ws->node;
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)p->group);
    const struct watch_relay *r = p->watch->relay;
    struct rpc_request q = r->q;
    struct request *req;

    q.options.group = p->group;
    q.options.layout = p->watch->layout;
    q.options.pos = buf_bytes(&r->pos);
    q.options.wait_ms = p->is_behind ? 0 : POLL_WAIT_MS;
    q.options.deadline_ms = POLL_WAIT_MS + RELAY_ANSWER_MS;
    p->node = mg->replicas[p->replica % replicas_count(n, p)].node;
    p->ask = ws->asks.count == ws->asks.max ? 0
             : p->node == n->config.id      ? RELAY_LOCAL_ASK | ++ws->last_id
                                            : poll_send(n, p->node, &q);
    if (p->ask == 0 || idmap_add(&ws->asks, p->ask, p) != 0) {
        part_fail(ws, p, KV_ENOLEADER, kv_bytes_str("a replica cannot be reached"));
        return;
    }
    p->state = RELAY_ASKED;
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

        if (relay_covers(n, w, id) &&
            (count == r->parts_count || r->parts[count++].group != id)) {
            return false;
        }
    }
    return count == r->parts_count && w->layout == n->map.layout;
}

static void parts_free(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    for (uint32_t i = 0; r->parts != NULL && i < r->parts_count; i++) {
        part_reset(ws, &r->parts[i]);
    }
    ws->stats.bytes -= r->parts_count * sizeof *r->parts;
    w->bytes -= r->parts_count * sizeof *r->parts;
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

    parts_free(ws, w);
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
            buf_init(&p->answer, KV_RESPONSE_BYTES_MAX);
            while (p->replica < mg->replicas_count &&
                   mg->replicas[p->replica].node != first) {
                p->replica++;
            }
            r->parts_count++;
        }
    }
    ws->stats.bytes += r->parts_count * sizeof *r->parts;
    w->bytes += r->parts_count * sizeof *r->parts;
}

/* ---- events ---- */

/* Returns the relay's position advanced to `pos`, in ws->token. */
static struct kv_bytes pos_merged(struct watches *ws, const struct watch_relay *r,
                                  struct kv_bytes pos)
{
    struct kv_bytes own = buf_bytes(&r->pos);
    bool is_usable = token_is_valid(pos, 0) && token_is_kin(own, pos);

    return kv_bytes(ws->token,
                    token_merge(own, is_usable ? pos : kv_bytes(NULL, 0), ws->token));
}

/* `pos` is a result of pos_merged(). Returns false if there is no memory for it. */
static bool pos_set(struct watch_relay *r, struct kv_bytes pos)
{
    if (pos.len > r->pos.len && buf_grow(&r->pos, pos.len - r->pos.len) != 0) {
        buf_rewind(&r->pos, r->pos.len);
        return false;
    }
    r->has_moved |= r->pos.data != NULL && !kv_bytes_equal(pos, buf_bytes(&r->pos));
    buf_reset(&r->pos);
    buf_append_bytes(&r->pos, pos);
    return true;
}

/* Passes on the changes of one notification. Returns false if they did not fit. */
static bool note_write(struct watches *ws, struct watch *w,
                       const struct rpc_events *events, struct buf *b)
{
    struct kv_bytes pos = pos_merged(ws, w->relay, events->pos);
    struct rpc_event_writer out;

    rpc_event_begin(&out, b, w->id);
    for (uint32_t i = 0; i < events->events.count; i++) {
        struct rpc_event event;

        rpc_event_get(events, i, &event);
        if (event.type != RPC_EVENT_PROGRESS && event.type != RPC_EVENT_END) {
            rpc_event_add(&out, &event);
        }
    }
    rpc_event_end(&out, pos);
    if (b->error != 0 || !pos_set(w->relay, pos)) {
        buf_rewind(b, out.mark);
        return false;
    }
    conn_output_add(ws->node, b->len - out.mark);
    ws->stats.events += out.count;
    w->relay->has_moved &= out.count == 0;
    return true;
}

/* Passes on as much of a part's answer as fits into `b`, which may be NULL. */
static void part_write(struct watches *ws, struct relay_part *p, struct buf *b)
{
    struct watch_relay *r = p->watch->relay;
    struct kv_bytes rest = kv_bytes(p->answer.data, p->notes_bytes), text = {0};
    uint64_t before = token_rev(buf_bytes(&r->pos), p->group);
    uint64_t events_before = ws->stats.events;
    bool has_advanced;
    bool is_written = b != NULL && p->answer.len > 0;
    int code = 0;
    struct scan scan;

    scan_init(&scan, &scan_limits_response);
    while (is_written && rest.len > 0) {
        struct kv_bytes one = rest;
        struct rpc_events events;
        struct rpc_event first;

        is_written = scan_feed(&scan, rest.data, rest.len, &one.len) == 0 &&
                     rpc_events_decode(&ws->node->decoder, one, &events) == 0 &&
                     events.events.count > 0 && note_write(ws, p->watch, &events, b);
        if (is_written) {
            rpc_event_get(&events, 0, &first);
            code = first.type == RPC_EVENT_END ? rpc_error_read(first.value, &text) : 0;
            rest = kv_bytes(rest.data + one.len, rest.len - one.len);
        }
    }
    is_written =
        is_written && pos_set(r, pos_merged(ws, r,
                                            kv_bytes(p->answer.data + p->notes_bytes,
                                                     p->answer.len - p->notes_bytes)));
    ws->looked_bytes += p->answer.len;
    has_advanced = token_rev(buf_bytes(&r->pos), p->group) != before;
    if (code == 0 || has_advanced) {
        p->stuck_ms = p->compacted = 0;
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
        p->is_behind = true;
        p->backoff_ms = RELAY_RETRY_MS;
    } else if (p->is_behind && !has_advanced && ws->stats.events == events_before) {
        p->replica++;
        p->backoff_ms =
            KV_MIN(p->backoff_ms + RELAY_RETRY_MS, (uint32_t)RELAY_BACKOFF_MS_MAX);
    } else {
        p->backoff_ms = 0;
    }
    p->due_ms = ws->node->now_ms + p->backoff_ms;
}

/* ---- the watch ---- */

int watch_relay_new(struct watches *ws, struct watch *w, struct request *req)
{
    struct node *n = ws->node;
    struct watch_relay *r = NULL;
    struct rpc_options *o;

    if (ws->asks.cells != NULL || idmap_init(&ws->asks, WATCHES_MAX) == 0) {
        r = kv_mem_zalloc(sizeof *r);
    }
    if (r == NULL) {
        return KV_ENOMEM;
    }
    buf_init(&r->pos, KV_TOKEN_BYTES_MAX);
    if (req != NULL && !pos_set(r, req->rpc.options.pos)) {
        kv_mem_free(r);
        return KV_ENOMEM;
    }
    rpc_request_init(&r->q, RPC_KV_WATCH, 0);
    r->q.is_range = !w->node.is_key;
    r->q.key = r->q.begin = w->node.begin;
    r->q.end = w->node.end;
    o = &r->q.options;
    o->prev = w->wants_prev;
    o->ttl = w->wants_ttl;
    o->long_ttl = w->wants_long_ttl;
    o->leased = w->wants_leased;
    o->only = w->only;
    o->has = RPC_OPT_BIT(RPC_OPT_prev) | RPC_OPT_BIT(RPC_OPT_ttl) |
             RPC_OPT_BIT(RPC_OPT_long_ttl) | RPC_OPT_BIT(RPC_OPT_pos) |
             RPC_OPT_BIT(RPC_OPT_wait_ms) | RPC_OPT_BIT(RPC_OPT_deadline_ms) |
             (o->leased ? RPC_OPT_BIT(RPC_OPT_leased) : 0) |
             (w->only != 0 ? RPC_OPT_BIT(RPC_OPT_only) : 0) |
             (w->scope == WATCH_SLOT
                  ? 0
                  : RPC_OPT_BIT(RPC_OPT_group) | RPC_OPT_BIT(RPC_OPT_layout));
    r->req = req;
    r->open_ms = KV_MIN(n->now_ms + RELAY_ANSWER_MS,
                        req != NULL ? req->deadline_ms : UINT64_MAX);
    r->next = ws->relays;
    if (r->next != NULL) {
        r->next->relay->prev = w;
    }
    ws->relays = w;
    ws->relays_ms = KV_MIN(ws->relays_ms, r->open_ms);
    ws->stats.bytes += sizeof *r;
    w->bytes += sizeof *r;
    w->relay = r;
    if (req != NULL) {
        request_move(req, REQ_WAITING);
    }
    watch_move(ws, w, WATCH_READY);
    return 0;
}

struct request *watch_relay_free(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    struct request *req = r->req;

    parts_free(ws, w);
    *(r->prev == NULL ? &ws->relays : &r->prev->relay->next) = r->next;
    if (r->next != NULL) {
        r->next->relay->prev = r->prev;
    }
    buf_close(&r->pos);
    kv_mem_free(r);
    return req;
}

void watch_relay_why(const struct watch *w, const struct node *n, struct rpc_error *out)
{
    const struct rpc_error *last = &w->relay->error;

    if (w->end_code == last->code && last->code != KV_ENOLEADER) {
        *out = *last;
    } else {
        (void)rpc_error_set(out, w->end_code,
                            "node %u cannot follow the groups of this watch; try "
                            "another node%s%s",
                            n->config.id, last->len > 0 ? ". Last error: " : "",
                            last->text);
    }
}

/* Returns true once every part has an answer. Without a position, the watch then starts
 * after those answers. */
static bool relay_open(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    bool starts_now = r->pos.len == 0;

    for (uint32_t i = 0; i < r->parts_count; i++) {
        struct relay_part *p = &r->parts[i];

        if (starts_now && p->state == RELAY_ANSWERED &&
            p->answer.len == p->notes_bytes) {
            part_fail(ws, p, KV_ENOLEADER, kv_bytes_str("a replica gave no position"));
        }
        if (p->state != RELAY_ANSWERED) {
            return false;
        }
    }
    for (uint32_t i = 0; starts_now && i < r->parts_count; i++) {
        struct relay_part *p = &r->parts[i];

        if (!pos_set(r, pos_merged(ws, r,
                                   kv_bytes(p->answer.data + p->notes_bytes,
                                            p->answer.len - p->notes_bytes)))) {
            watch_over(ws, w, KV_ENOLEADER, 0);
            return false;
        }
        part_reset(ws, p);
    }
    r->is_open = true;
    return true;
}

/* Passes on what has arrived, and sends the polls that are due. Returns the list in
 * which the watch waits. */
static enum watch_list_id relay_advance(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    enum watch_list_id wait = WATCH_IDLE;
    uint64_t events = ws->stats.events;
    bool is_closed =
        ws->node->map.closed != 0; /* Replicas refuse polls during a restore. */
    bool has_room = !r->is_open || watch_out(ws, w) != NULL;

    for (uint32_t i = 0; r->is_open && i < r->parts_count && w->end_code == 0; i++) {
        if (r->parts[i].state == RELAY_ANSWERED) {
            part_write(ws, &r->parts[i], watch_out(ws, w));
        }
    }
    if (ws->stats.events != events) {
        return WATCH_NEXT_TURN; /* An HTTP poll ends before it needs further events. */
    }
    for (uint32_t i = 0; i < r->parts_count && w->end_code == 0; i++) {
        struct relay_part *p = &r->parts[i];

        p->stuck_ms = is_closed ? 0 : p->stuck_ms;
        while (has_room && !is_closed && p->state == RELAY_IDLE &&
               p->due_ms <= ws->node->now_ms && w->end_code == 0) {
            part_ask(ws, p);
        }
        wait = p->state == RELAY_IDLE ? WATCH_BLOCKED : wait;
    }
    return wait;
}

enum watch_list_id watch_relay_step(struct watches *ws, struct watch *w,
                                    struct request **out_opened)
{
    struct node *n = ws->node;
    struct watch_relay *r = w->relay;

    if (r->epoch != n->map.epoch && (r->parts == NULL || !parts_are_current(n, w))) {
        if (w->sink != NULL && r->is_open) { /* Local and relayed events could mix. */
            watch_over(ws, w, KV_ENOLEADER, 0);
        } else {
            parts_make(ws, w);
        }
    }
    r->epoch = n->map.epoch;
    if (w->end_code == 0 && !r->is_open && relay_open(ws, w)) {
        *out_opened = r->req;
        r->req = NULL;
        return WATCH_READY;
    }
    if (w->end_code == 0 &&
        (n->phase != NODE_RUNNING || (!r->is_open && n->now_ms >= r->open_ms))) {
        watch_over(ws, w, KV_ENOLEADER, 0);
    }
    return w->end_code == 0 ? relay_advance(ws, w) : WATCH_IDLE;
}

void watch_relays_tick(struct watches *ws)
{
    struct node *n = ws->node;

    ws->relays_ms = n->now_ms + RELAY_CHECK_MS;
    for (struct watch *w = ws->relays; w != NULL; w = w->relay->next) {
        struct watch_relay *r = w->relay;
        bool is_due =
            !r->is_open || r->epoch != n->map.epoch || n->phase != NODE_RUNNING;

        for (uint32_t i = 0; i < r->parts_count; i++) {
            struct relay_part *p = &r->parts[i];

            if (p->state == RELAY_ASKED && p->node != n->config.id &&
                (n->now_ms >= p->due_ms || !peers_is_responsive(n, p->node))) {
                part_fail(ws, p, KV_ENOLEADER,
                          kv_bytes_str("a replica does not respond"));
                is_due = true;
            }
        }
        if (is_due) {
            watch_move(ws, w, WATCH_READY);
        }
        if (!r->is_open) {
            ws->relays_ms = KV_MIN(ws->relays_ms, KV_MAX(r->open_ms, n->now_ms + 1));
        }
    }
}

struct watch_relay_state watch_relay_state(const struct watch *w)
{
    const struct watch_relay *r = w->relay;
    struct watch_relay_state state = {
        .pos = buf_bytes(&r->pos), .is_open = r->is_open, .has_moved = r->has_moved};

    for (uint32_t i = 0; i < r->parts_count; i++) {
        state.is_behind |= r->parts[i].is_behind || r->parts[i].state == RELAY_ANSWERED;
    }
    return state;
}

void watch_relay_told(struct watch *w)
{
    w->relay->has_moved = false;
}
