/* server/watch/watch_relay.c - watches whose events come from polls of replicas.
 *
 * A watch is a relay if the node lacks one of its groups, or if it is consistent. A
 * client's relay usually reads a feed that it shares with others (watch_relay_feed.c),
 * and polls only to reach that feed (watch_relay_poll.c).
 *
 * kv.watch is answered when the relay reads a feed, or when every part has had one
 * answer. A refused position is thus an error, and a short poll over HTTP returns the
 * events of all groups. */
#include "server/watch/watch_relay.h"

enum {
    RELAY_CHECK_MS = 100,
};

static struct watch *watch_of(struct dlist_link *link)
{
    const struct watch_relay *r = DLIST_ITEM(link, struct watch_relay, link);

    return r != NULL ? r->watch : NULL;
}

struct watch *watch_relay_first(const struct watches *ws)
{
    return watch_of(ws->relays.first);
}

struct watch *watch_relay_next(const struct watch *w)
{
    return watch_of(w->relay->link.next);
}

int watch_relay_new(struct watches *ws, struct watch *w, struct request *req)
{
    struct node *n = ws->node;
    struct watch_relay *r;

    if (ws->asks.cells == NULL && idmap_init(&ws->asks, WATCHES_MAX) != 0) {
        return KV_ENOMEM;
    }
    r = kv_mem_zalloc(sizeof *r);
    if (r == NULL) {
        return KV_ENOMEM;
    }
    buf_init(&r->pos, KV_TOKEN_BYTES_MAX);
    if (req != NULL && !relay_pos_set(&r->pos, req->rpc.options.pos)) {
        kv_mem_free(r);
        return KV_ENOMEM;
    }
    r->req = req;
    r->open_ms = n->now_ms + RELAY_ANSWER_MS;
    if (req != NULL) {
        r->open_ms = KV_MIN(r->open_ms, req->deadline_ms);
    }
    r->watch = w;
    dlist_prepend(&ws->relays, &r->link);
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

struct request *watch_relay_free(struct watches *ws, struct watch *w,
                                 struct rpc_error *out_error)
{
    struct watch_relay *r = w->relay;
    struct request *req = r->req;

    relay_feed_leave(ws, w);
    if (req != NULL) {
        if (w->end_code == 0) {
            w->end_code = KV_ENOLEADER;
        }
        watch_relay_why(w, ws->node, out_error);
    }
    relay_parts_free(ws, w);
    dlist_remove(&ws->relays, &r->link);
    buf_close(&r->pos);
    kv_mem_free(r);
    return req;
}

void watch_relay_why(const struct watch *w, const struct node *n, struct rpc_error *out)
{
    const struct rpc_error *last = &w->relay->error;

    if (w->relay->is_overdue) {
        (void)rpc_error_set(out, KV_ENOLEADER, WATCH_OVERDUE_FORMAT, n->config.id);
    } else if (w->end_code == last->code && last->code != KV_ENOLEADER) {
        *out = *last;
    } else {
        (void)rpc_error_set(out, w->end_code,
                            "node %u cannot follow the groups of this watch; try "
                            "another node%s%s",
                            n->config.id, last->len > 0 ? ". Last error: " : "",
                            last->text);
    }
}

/* Delivers what has arrived and the marks that are due, and polls again. */
static enum watch_list_id client_advance(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;
    enum watch_mark_step step = MARK_STEP_AGAIN;
    enum watch_list_id wait = WATCH_IDLE;
    uint64_t events = ws->stats.events;
    struct buf *b = watch_out(ws, w);

    watch_mark_check_cut(ws, w);
    while (step == MARK_STEP_AGAIN && w->end_code == 0) {
        /* Changes of other keys would move the position past the awaited cut. */
        bool may_move = !watch_mark_waits(ws, w);

        wait = WATCH_IDLE;
        if (may_move && r->is_reader) {
            wait = relay_feed_read(ws, w);
        }
        if (may_move) {
            relay_parts_deliver(ws, w);
        }
        if (w->marks == NULL || w->end_code != 0) {
            step = MARK_STEP_DONE;
        } else {
            step = watch_mark_step(ws, w, b);
        }
    }
    if (r->is_reader) {
        if (step == MARK_STEP_BEHIND) {
            relay_feed_want(ws, r->feed, watch_mark_goal(w));
            return WATCH_BLOCKED;
        }
        if (!watch_mark_waits(ws, w)) {
            relay_feed_rest(w);
        }
        return wait;
    }
    if (ws->stats.events != events) {
        return WATCH_NEXT_TURN; /* An HTTP poll ends before it needs further events. */
    }
    if (b == NULL || watch_mark_waits(ws, w)) {
        if (relay_is_catch_up(w)) {
            relay_parts_free(ws, w); /* Other relays may be waiting for their turn. */
        }
        return b == NULL ? WATCH_BLOCKED : WATCH_IDLE;
    }
    if (relay_feed_is_reached(ws->node, w)) {
        return WATCH_NEXT_TURN; /* Its next step makes it a reader. */
    }
    wait = relay_parts_poll(ws, w);
    return step == MARK_STEP_BEHIND ? WATCH_BLOCKED : wait;
}

enum watch_list_id watch_relay_step(struct watches *ws, struct watch *w,
                                    struct request **out_opened)
{
    struct node *n = ws->node;
    struct watch_relay *r = w->relay;
    bool can_step = true;

    if (w->end_code != 0) {
        return WATCH_IDLE;
    }
    if (w->conn != 0 && n->phase == NODE_RUNNING) {
        relay_feed_follow(ws, w);
    }
    if (r->is_reader) {
        relay_parts_free(ws, w);
    } else if (r->parts == NULL && r->feed != NULL &&
               !relay_feed_source(r->feed)->relay->is_open) {
        can_step = false; /* Once the feed is open, it may save this relay's polls. */
    } else {
        can_step = relay_parts_update(ws, w);
    }
    r->epoch = n->map.epoch;
    if (w->end_code == 0 && !r->is_open && can_step &&
        (r->is_reader || relay_parts_open(ws, w))) {
        r->is_open = true;
        *out_opened = r->req;
        r->req = NULL;
        if (r->filled == NULL) {
            return WATCH_READY; /* The reply to kv.watch must precede the events. */
        }
    }
    if (w->end_code == 0 &&
        (n->phase != NODE_RUNNING || (!r->is_open && n->now_ms >= r->open_ms))) {
        bool is_compacted = w->marks != NULL && r->error.code == KV_ECOMPACTED;

        watch_over(ws, w, is_compacted ? KV_ECOMPACTED : KV_ENOLEADER, 0);
    }
    if (w->end_code != 0) {
        return WATCH_IDLE;
    }
    if (!can_step) {
        return WATCH_BLOCKED;
    }
    if (r->is_open && r->filled == NULL) {
        return client_advance(ws, w);
    }
    if (r->is_open) {
        relay_parts_store(ws, w);
    }
    return relay_parts_poll(ws, w);
}

void watch_relays_tick(struct watches *ws)
{
    struct node *n = ws->node;

    ws->relays_ms = n->now_ms + RELAY_CHECK_MS;
    relay_feeds_tick(ws);
    for (struct watch *w = watch_relay_first(ws); w != NULL; w = watch_relay_next(w)) {
        struct watch_relay *r = w->relay;
        bool is_due = relay_parts_expire(ws, w) || !r->is_open ||
                      r->epoch != n->map.epoch || n->phase != NODE_RUNNING;

        watch_mark_end_if_overdue(ws, w);
        /* Its feed may have started, or its floor may have risen or gone. */
        if (is_due || (relay_is_catch_up(w) && r->parts != NULL)) {
            watch_move(ws, w, WATCH_READY);
        }
        if (!r->is_open) {
            ws->relays_ms = KV_MIN(ws->relays_ms, KV_MAX(r->open_ms, n->now_ms + 1));
        }
    }
}

bool watch_relay_is_open(const struct watch *w)
{
    return w->relay->is_open;
}

bool watch_relay_is_behind(const struct watch *w)
{
    const struct watch_relay *r = w->relay;

    return relay_parts_lag(r->is_reader ? relay_feed_source(r->feed)->relay : r);
}

/* Returns the position of the feed with which a reader advances, or an empty one. */
static struct kv_bytes resting_pos(const struct watch_relay *r)
{
    if (!r->is_reader || r->is_pending) {
        return kv_bytes(NULL, 0);
    }
    return buf_bytes(&relay_feed_source(r->feed)->relay->pos);
}

bool watch_relay_has_moved(const struct watch *w)
{
    const struct watch_relay *r = w->relay;

    return r->is_open &&
           (r->has_moved || !token_covers(buf_bytes(&r->pos), resting_pos(r)));
}

struct kv_bytes watch_relay_pos(struct watches *ws, const struct watch *w)
{
    struct kv_bytes own = buf_bytes(&w->relay->pos), shared = resting_pos(w->relay);

    if (shared.len == 0) {
        return own;
    }
    return kv_bytes(ws->token, token_merge(own, shared, ws->token));
}

void watch_relay_told(struct watches *ws, struct watch *w)
{
    struct watch_relay *r = w->relay;

    r->has_moved = false;
    if (resting_pos(r).len > 0 && !relay_pos_merge(ws, &r->pos, resting_pos(r))) {
        r->has_moved = true;
    }
}
