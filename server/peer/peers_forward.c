/* server/peer/peers_forward.c - requests passed on, and their answers. */
#include "common/base/err.h"
#include "rpc/scan.h"
#include "server/peer/peers_parts.h"
#include "server/request/router.h"
#include "server/request/admission.h"
#include "storage/failpoint.h"

enum {
    FORWARD_QUEUE_BYTES_MAX = 32 * 1024 * 1024, /* Unsent, above which nothing is passed
                                                 * on to that node. */
    /* The same for large answers to reads: entries go the same way, and need room. */
    FORWARD_VALUES_BYTES_MAX = PEERS_APPEND_QUEUE_BYTES_MAX / 2,
    FORWARD_SMALL_BYTES = 1024, /* Of an answer that is sent in any case. */
    /* Of the window, per PEERS_LOOK_MS. That is about a sixth of the link's rate. */
    FORWARD_SHARE_PARTS = 32,
    FORWARD_RATE_PARTS = 8,
    FORWARD_OVERLOADED_MS = 2000, /* After a refusal. */
};

void peers_forward_refused(struct node *n, uint32_t node)
{
    struct peer *p = peers_find(n->peers, node);

    if (p != NULL) {
        p->overloaded_until_ms = n->now_ms + FORWARD_OVERLOADED_MS;
    }
}

bool peers_is_overloaded(const struct node *n, uint32_t node)
{
    const struct peer *p = peers_find(n->peers, node);

    return p != NULL && n->now_ms < p->overloaded_until_ms;
}

/* Returns the unsent bytes below which a write needs no share of the link. */
static uint32_t free_bytes_of(const struct node *n, const struct peer *p, bool is_part)
{
    if (is_part) {
        return p->window_bytes / 4 * 3;
    }
    return p->window_bytes / (n->now_ms < p->overloaded_until_ms ? 32 : 2);
}

/* Large writes get twice the share, or half of it if their leader refuses writes. */
static uint64_t large_pause_ms(const struct node *n, const struct peer *p, size_t bytes,
                               uint32_t share_bytes)
{
    uint64_t ms = bytes * PEERS_LOOK_MS / share_bytes;

    return n->now_ms < p->overloaded_until_ms ? 2 * ms : ms / 2;
}

bool peers_forward_admit(struct node *n, uint32_t node, size_t bytes,
                         enum peers_forward_rank rank)
{
    struct peer *p = peers_find(n->peers, node);
    uint64_t queued;
    uint32_t share_bytes;

    if (p == NULL || p->link == NULL) {
        return true;
    }
    queued = n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len;
    if (queued < free_bytes_of(n, p, false)) {
        p->forward_large_ms = 0;
    }
    if (queued < free_bytes_of(n, p, rank == PEERS_FORWARD_PART)) {
        return true;
    }
    /* The window of a fast link is less than its rate would give it. */
    share_bytes = (uint32_t)KV_MAX((uint64_t)p->window_bytes / FORWARD_SHARE_PARTS,
                                   p->sent_bytes / FORWARD_RATE_PARTS);
    /* Entries and replies alone can keep the link full. The share of large writes is
     * kept for those that would starve otherwise. */
    if (bytes > share_bytes) {
        if (n->now_ms < p->forward_large_ms || rank == PEERS_FORWARD_NEW) {
            return false;
        }
        p->forward_large_ms = n->now_ms + large_pause_ms(n, p, bytes, share_bytes);
        return true;
    }
    if (n->now_ms >= p->forward_share_ms + PEERS_LOOK_MS) {
        p->forward_share_ms = n->now_ms;
        p->forward_share_bytes = 0;
    }
    if (p->forward_share_bytes + bytes > share_bytes) {
        return false;
    }
    p->forward_share_bytes += (uint32_t)bytes;
    return true;
}

/* Returns the output for a forward or a reply of so many bytes. */
static struct buf *frames_of(const struct node *n, struct peer *p, bool may_overtake,
                             size_t bytes)
{
    if (may_overtake && bytes <= FORWARD_SMALL_BYTES &&
        ping_control_takes_small(n, p)) {
        return &p->control_out.frames;
    }
    return &p->out.frames;
}

int peers_forward(struct node *n, const struct peers_forward *f)
{
    struct peer *p = peers_find(n->peers, f->node);
    struct peer_head head = peers_head(n, f->node, PEER_FORWARD);
    struct peer_forward body = {
        .id = f->id, .deadline_ms = f->deadline_ms, .request = f->request};
    struct buf *frames;
    size_t mark;

    KV_ASSERT(f->id != 0 && f->deadline_ms >= 1);
    if (p == NULL || p->link == NULL || p->link->state != LINK_UP) {
        return KV_ECLOSED;
    }
    if (n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len >
        priority_bound(f->priority, FORWARD_QUEUE_BYTES_MAX)) {
        return KV_EBUSY;
    }
    if (f->is_part) {
        head.flags = (uint16_t)(PEERS_FLAG_PART | f->group);
    }
    body.confirmation = f->confirmation;
    body.group = f->group;
    /* If the main link refuses this turn's output, all forwards from out_forward_first
     * on count as unsent. None of those may therefore take the other link. */
    frames =
        frames_of(n, p, f->may_overtake && p->out_forward_first == 0, f->request.len);
    mark = peer_frame_begin(frames, &head);
    (void)KV_FAILPOINT(forward);
    peer_forward_encode(frames, &body);
    if (peer_frame_end(frames, mark) != 0) {
        return KV_EBUSY;
    }
    n->peers->stats.frames_out++;
    if (frames != &p->out.frames) {
        p->control->forwards_until_ms =
            KV_MAX(p->control->forwards_until_ms, n->now_ms + f->deadline_ms);
    } else if (p->out_forward_first == 0) {
        p->out_forward_first = f->id;
    }
    return 0;
}

_Static_assert((int)KV_GROUPS_MAX <= (int)PEERS_FLAG_PART,
               "a group id fits below PEERS_FLAG_PART");

/* Has this forward been seen before? Notes it. One that comes more than 64 ids late
 * counts as seen: its sender hears nothing, so the outcome of a write is unknown. */
static bool forward_is_old(struct peer_forwards_seen *seen, uint64_t id)
{
    uint64_t back;

    if (id > seen->top) {
        uint64_t step = id - seen->top;

        seen->bits = step >= 64 ? 1 : seen->bits << step | 1;
        seen->top = id;
        return false;
    }
    back = seen->top - id;
    if (back >= 64 || (seen->bits >> back & 1) != 0) {
        return true;
    }
    seen->bits |= (uint64_t)1 << back;
    return false;
}

/* Answers a forward for which there is no request. */
static void forward_refuse(struct node *n, struct peer *p, uint64_t id, int code,
                           const char *text)
{
    struct rpc_error e = {0};
    struct kv_bytes tail;
    uint32_t msgid;
    struct buf b;

    (void)rpc_error_set(&e, code, "%s", text);
    buf_init(&b, 1024);
    rpc_reply_error(&b, 0, &e);
    if (b.error == 0 && rpc_response_split(buf_bytes(&b), &msgid, &tail) == 0) {
        peers_forward_reply(n, &(struct request_asker){p->node, p->nonce, id, false},
                            tail, true);
    }
    buf_close(&b);
}

int forward_take(struct node *n, struct peer *p, struct peer_forwards_seen *seen,
                 const struct peer_frame *f)
{
    struct peer_forward body;
    struct rpc_error error;
    struct request *req;
    int rc = peer_forward_decode(&n->peers->decoder, f->body, &body);

    if (rc != 0) {
        return rc;
    }
    if (forward_is_old(seen, body.id)) {
        return 0;
    }
    if (n->phase != NODE_RUNNING) {
        forward_refuse(n, p, body.id, KV_ENOLEADER, "the node is starting or stopping");
        return 0;
    }
    if (scan_whole(&scan_limits_request, body.request.data, body.request.len) != 0) {
        forward_refuse(n, p, body.id, KV_EBADREQUEST,
                       "the forwarded request is malformed");
        return 0;
    }
    req = admission_admit(n, body.request, &error);
    if (req == NULL) {
        forward_refuse(n, p, body.id, KV_EBUSY, error.text);
        return 0;
    }
    req->origin = REQ_FROM_PEER;
    req->asker = (struct request_asker){p->node, p->nonce, body.id,
                                        req->priority == PRIORITY_URGENT};
    req->deadline_ms =
        n->now_ms + KV_MIN(body.deadline_ms, (uint32_t)NODE_DEADLINE_MS_MAX);
    req->confirmation = body.confirmation;
    req->confirmation_group = body.group;
    if ((f->head.flags & PEERS_FLAG_PART) != 0) {
        req->is_part = true;
        req->group = f->head.flags & (PEERS_FLAG_PART - 1);
    }
    n->hooks->dispatch(n, req);
    return 0;
}

/* Unsent bytes of a link, above which no request is carried out for that node. */
static uint64_t answer_bound(const struct request_asker *to)
{
    return priority_bound(to->is_urgent ? PRIORITY_URGENT : PRIORITY_ORDINARY,
                          FORWARD_QUEUE_BYTES_MAX);
}

bool peers_forward_has_room(const struct node *n, const struct request_asker *to)
{
    const struct peer *p = peers_find(n->peers, to->node);

    return p != NULL && p->link != NULL && p->link->state == LINK_UP &&
           n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len <
               answer_bound(to);
}

void peers_forward_reply(struct node *n, const struct request_asker *to,
                         struct kv_bytes tail, bool is_write)
{
    struct peer *p = peers_find(n->peers, to->node);
    struct peer_head head = peers_head(n, to->node, PEER_FORWARD_REPLY);
    struct peer_forward_reply body = {.id = to->id, .tail = tail};
    struct buf *frames;
    size_t mark;

    if (p == NULL || p->link == NULL || p->link->state != LINK_UP ||
        p->nonce != to->nonce) {
        return;
    }
    if (!is_write && tail.len > FORWARD_SMALL_BYTES &&
        n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len >
            (to->is_urgent ? answer_bound(to) : FORWARD_VALUES_BYTES_MAX)) {
        struct rpc_error error;

        admission_error(n, to->is_urgent ? PRIORITY_URGENT : PRIORITY_ORDINARY,
                        FORWARD_VALUES_BYTES_MAX / 1024,
                        "the link to the forwarding node is congested; try again",
                        &error);
        forward_refuse(n, p, to->id, KV_EBUSY, error.text);
        return;
    }
    frames = frames_of(n, p, is_write || to->is_urgent, tail.len);
    mark = peer_frame_begin(frames, &head);
    (void)KV_FAILPOINT(forward_reply);
    peer_forward_reply_encode(frames, &body);
    if (peer_frame_end(frames, mark) == 0) {
        n->peers->stats.frames_out++;
    } else if (tail.len > FORWARD_SMALL_BYTES) {
        forward_refuse(
            n, p, to->id, is_write ? KV_EUNKNOWN : KV_EBUSY,
            "out of memory for the response; read the key to check its state");
    }
}

bool peers_channels(struct node *n, uint32_t node, struct kv_bytes body)
{
    struct peer *p = peers_find(n->peers, node);
    struct peer_head head = peers_head(n, node, PEER_CHANNELS);
    size_t mark;

    if (p == NULL || p->link == NULL || p->link->state != LINK_UP ||
        n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len >
            FORWARD_VALUES_BYTES_MAX) {
        return false;
    }
    mark = peer_frame_begin(&p->out.frames, &head);
    buf_append_bytes(&p->out.frames, body);
    if (peer_frame_end(&p->out.frames, mark) != 0) {
        return false;
    }
    n->peers->stats.frames_out++;
    return true;
}

int forward_reply_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peer_forward_reply reply;
    int rc = peer_forward_reply_decode(&n->peers->decoder, body, &reply);

    if (rc == 0) {
        router_forward_done(n, p->node, reply.id, reply.tail);
    }
    return rc;
}
