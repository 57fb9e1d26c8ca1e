/* server/watch/watch_poll.c - serves the polls of relayed watches (watch_relay.h).
 *
 * A poll is a kv.watch that a node sends. It opens an ordinary watch, and is answered
 * as soon as that watch has sent something, or after POLL_WAIT_MS. Without the option
 * wait_ms it is answered as soon as the watch has caught up. The watch is then removed,
 * so a replica keeps no state for a relay between polls. The result has
 *
 *   value  the notifications, one after the other
 *   pos    the position after them; empty if the watch has ended
 *   more   whether further changes are pending
 *   at     its revision is 0, or the option `skip` for the rest of a split revision
 *
 * One revision can exceed a response. A poll with `skip` therefore ends wherever a
 * revision is split, and the relay repeats it from the same position. */
#include "common/base/hash.h"
#include "rpc/event.h"
#include "server/request/reply.h"
#include "server/watch/watch_parts.h"

enum {
    POLL_REPLY_HEADER_BYTES = KV_TOKEN_BYTES_MAX + 256,
    POLLS_SHARE = 4,   /* Polls may take a quarter of the node's requests, */
    POLL_BYTES = 1024, /* and of their memory, which is half of the node's. */
};

struct watch_poll {
    struct watch_sink sink; /* First member. */
    struct request *req;
    uint64_t key;
    uint64_t end_ms;
    struct dlist_link link; /* In polls_by_age. */
};

static uint64_t key_of(const struct request_asker *asker)
{
    const uint64_t words[] = {asker->node, asker->nonce, asker->id};

    return kv_hash64(words, sizeof words) | 1;
}

/* Returns NULL if there is no poll. */
static struct watch_poll *poll_oldest(const struct watches *ws)
{
    return DLIST_ITEM(ws->polls_by_age.first, struct watch_poll, link);
}

/* Frees the poll and its watch, and returns its request. */
static struct request *poll_end(struct watches *ws, struct watch_poll *p)
{
    struct request *req = p->req;

    dlist_remove(&ws->polls_by_age, &p->link);
    (void)idmap_remove(&ws->polls, p->key);
    if (p->sink.watch != NULL) {
        watch_remove(ws, p->sink.watch);
    }
    buf_close(&p->sink.notes);
    kv_mem_free(p);
    return req;
}

static void poll_answer(struct watches *ws, struct watch_poll *p)
{
    const struct watch *w = p->sink.watch;
    struct rpc_at at = {.node = ws->node->config.id, .level = RPC_STALE};
    struct kv_bytes pos = kv_bytes(NULL, 0);
    struct buf b;

    if (watch_sink_is_split(&p->sink)) {
        at.rev = p->sink.skip_count;
    }
    if (w != NULL) {
        pos = watch_token(ws, w);
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_poll(&b, &at, buf_bytes(&p->sink.notes), pos,
                   w == NULL || w->list != WATCH_IDLE);
    reply_encoded(poll_end(ws, p), &b);
    buf_close(&b);
}

uint32_t watch_polls_max(const struct node *n)
{
    return (uint32_t)KV_MIN((size_t)n->config.requests_max,
                            n->config.memory_bytes_max / 2 / POLL_BYTES) /
           POLLS_SHARE;
}

/* Returns a new poll in ws->polls, or NULL if it does not fit or its key is taken. */
static struct watch_poll *poll_new(struct watches *ws, uint64_t key)
{
    uint32_t most = watch_polls_max(ws->node);
    struct watch_poll *p;

    if (ws->polls.cells == NULL && (most == 0 || idmap_init(&ws->polls, most) != 0)) {
        return NULL;
    }
    if (idmap_find(&ws->polls, key) != NULL) {
        return NULL;
    }
    p = kv_mem_zalloc(sizeof *p);
    if (p == NULL) {
        return NULL;
    }
    if (idmap_add(&ws->polls, key, p) != 0) {
        kv_mem_free(p);
        return NULL;
    }
    return p;
}

void watch_poll_begin(struct watches *ws, struct request *req, struct watch *w)
{
    struct node *n = ws->node;
    uint64_t key = key_of(&req->asker);
    struct watch_poll *p = poll_new(ws, key);

    if (p == NULL) {
        watch_remove(ws, w);
        reply_error(req, KV_EBUSY, "node %u serves too many watches for other nodes",
                    n->config.id);
        return;
    }
    *p = (struct watch_poll){.sink.watch = w,
                             .sink.may_split =
                                 (req->rpc.options.has & RPC_OPT(skip)) != 0,
                             .sink.skip_count = req->rpc.options.skip,
                             .req = req,
                             .key = key,
                             .end_ms = n->now_ms + POLL_WAIT_MS};
    buf_init(&p->sink.notes, KV_RESPONSE_BYTES_MAX - POLL_REPLY_HEADER_BYTES);
    dlist_append(&ws->polls_by_age, &p->link);
    w->sink = &p->sink;
    request_move(req, REQ_WAITING);
    watch_move(ws, w, WATCH_READY);
}

void watch_poll_written(struct watches *ws, struct watch_sink *sink)
{
    struct watch_poll *p = (struct watch_poll *)sink;

    if (sink->notes.len > 0 ||
        (p->req->rpc.options.wait_ms == 0 && sink->watch->list != WATCH_READING)) {
        poll_answer(ws, p);
    }
}

void watch_poll_cancel(struct watches *ws, const struct request_asker *asker)
{
    struct watch_poll *p;

    if (dlist_is_empty(&ws->polls_by_age)) {
        return;
    }
    p = idmap_find(&ws->polls, key_of(asker));
    if (p != NULL) {
        poll_answer(ws, p);
    }
}

void watch_polls_expire(struct watches *ws, uint64_t now_ms)
{
    struct watch_poll *p;

    while ((p = poll_oldest(ws)) != NULL && p->end_ms <= now_ms) {
        poll_answer(ws, p);
    }
}

uint64_t watch_polls_deadline_ms(const struct watches *ws)
{
    const struct watch_poll *p = poll_oldest(ws);

    return p != NULL ? p->end_ms : UINT64_MAX;
}
