/* server/request/router_forward.c - forwards requests to other nodes, and handles their
 * answers or the lack of one. */
#include "server/request/router_internal.h"

#include "common/base/err.h"
#include "common/util/address.h"
#include "server/cluster/leader_cache.h"
#include "server/group/group.h"
#include "server/group/write_flow.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/admission.h"
#include "server/request/once.h"
#include "server/request/range.h"
#include "server/request/reply.h"
#include "server/stages.h"

enum {
    ROUTER_OVERLOADED_WAIT_MS = 200,
    ROUTER_OVERDUE_MS = 300,
    ROUTER_ANSWER_MS = 50, /* Left for the other node's answer to come back. */
};

/* ---- forwarding ---- */

/* Certainly nothing was done. The next try comes after a pause that doubles, so that no
 * node is hammered. */
static void back_off(struct node *n, struct request *req)
{
    uint32_t pause = (uint32_t)ROUTER_BACKOFF_MS_MIN << KV_MIN(req->tries, 8u);

    req->retry_ms = KV_MAX(req->retry_ms,
                           n->now_ms + KV_MIN(pause, (uint32_t)ROUTER_BACKOFF_MS_MAX));
}

/* The message that another node gets for a request. Empty: no memory. */
static struct kv_bytes forward_message(struct node *n, const struct request *req)
{
    struct buf *b = &n->router->message;

    /* The message of a template lacks the value of `since` (subrequest.h). */
    if (req->origin != REQ_FROM_REDIS && (req->rpc.options.has & RPC_OPT(since)) == 0) {
        return req->message;
    }
    buf_reset(b);
    rpc_request_encode(b, &req->rpc);
    return b->error == 0 ? buf_bytes(b) : kv_bytes(NULL, 0);
}

/* A write waits for room on a link as long as it could wait in its leader's queue. A
 * large one waits only briefly for a leader that is refusing writes anyway. */
static uint64_t link_patience_ms(const struct node *n, const struct request *req,
                                 uint32_t leader)
{
    uint64_t ms = (req->deadline_ms - req->link_full_ms) / FLOW_QUEUE_PARTS;

    if (!req->is_part && req->message.len > FLOW_SMALL_BYTES &&
        peers_is_overloaded(n, leader)) {
        return KV_MIN(ms, (uint64_t)ROUTER_OVERLOADED_WAIT_MS);
    }
    return ms;
}

/* A write must be overdue before it is refused, or it could never pass a full link. */
static bool is_overdue(const struct node *n, const struct request *req, uint32_t leader)
{
    return req->link_full_ms != 0 &&
           n->now_ms - req->link_full_ms >= KV_MIN(link_patience_ms(n, req, leader) / 2,
                                                   (uint64_t)ROUTER_OVERDUE_MS);
}

void router_link_await(struct node *n, struct request *req, uint32_t leader)
{
    uint64_t waited_ms;

    if (req->link_full_ms == 0) {
        req->link_full_ms = n->now_ms;
    }
    waited_ms = n->now_ms - req->link_full_ms;
    if (admission_may_be_late(req) && waited_ms > link_patience_ms(n, req, leader)) {
        admission_reply_late(req, waited_ms,
                             "group %u: the link to its leader, node %u, is full; "
                             "write less, or use a longer timeout",
                             req->group, leader);
        return;
    }
    req->retry_ms =
        n->now_ms + 1 + KV_MIN(waited_ms / 8, (uint64_t)ROUTER_BACKOFF_MS_MAX);
    router_wait_push(n, req, req->group);
}

bool router_link_admits(struct node *n, const struct request *req, uint32_t leader)
{
    enum peers_forward_rank rank = PEERS_FORWARD_NEW;

    if (req->is_part) {
        rank = PEERS_FORWARD_PART;
    } else if (is_overdue(n, req, leader)) {
        rank = PEERS_FORWARD_OVERDUE;
    }
    return peers_forward_admit(n, leader, req->message.len, rank);
}

void router_forward(struct node *n, struct request *req, uint32_t leader)
{
    struct router *r = n->router;
    uint64_t left = req->deadline_ms - n->now_ms;
    /* The other node gives up a little earlier, so that its answer, which knows more
     * than our silence, arrives in time. */
    uint64_t theirs =
        left - KV_MIN(left / 4, (uint64_t)ROUTER_ANSWER_MS + n->timing.trip_ms);
    struct peers_forward f = {
        .node = leader,
        .id = r->forward_id + 1,
        .deadline_ms = (uint32_t)KV_MAX(theirs, (uint64_t)1),
        .may_overtake = req->is_write || req->priority == PRIORITY_URGENT,
        .is_part = req->is_part,
        .group = req->group,
        .priority = req->priority,
        .request = forward_message(n, req),
    };
    uint32_t position = node_position(n, leader);
    const struct group *g = req->is_write ? NULL : node_group(n, req->group);

    if (g != NULL) {
        f.confirmation = group_read_confirmation(g, req);
    }
    /* A client that writes through this node is likely to read or watch here next. */
    n->has_follower_reads |= req->is_write && !req->is_part;
    if (position == UINT32_MAX || r->forwards.count >= r->forwards.max ||
        f.request.len == 0 || peers_forward(n, &f) != 0) {
        req->tries++;
        back_off(n, req);
        router_wait_push(n, req, req->group);
        return;
    }
    req->link_full_ms = 0;
    r->forward_id++;
    r->stats.forwards++;
    req->sent_forward_id = f.id;
    req->sent_to = leader;
    req->stages.passed_to = leader;
    stages_enter(req, TRACE_PEERS, node_recent_us(n));
    request_move(req, REQ_FORWARDED);
    request_list_push(&r->forwarded[position], req);
    KV_ASSERT(idmap_add(&r->forwards, f.id, req) == 0);
}

uint64_t router_ask(struct node *n, uint32_t node, struct kv_bytes message,
                    uint32_t deadline_ms, bool may_overtake)
{
    struct peers_forward f = {.node = node,
                              .id = n->router->forward_id + 1,
                              .deadline_ms = deadline_ms,
                              .priority = PRIORITY_URGENT,
                              .may_overtake = may_overtake,
                              .request = message};

    return peers_forward(n, &f) == 0 ? ++n->router->forward_id : 0;
}

static void forward_remove(struct node *n, struct request *req)
{
    struct router *r = n->router;

    KV_ASSERT(req->phase == REQ_FORWARDED);
    KV_ASSERT(idmap_remove(&r->forwards, req->sent_forward_id) == req);
    request_list_remove(&r->forwarded[node_position(n, req->sent_to)], req);
    req->sent_forward_id = 0;
}

/* ---- answers to forwards ---- */

/* NOT_LEADER carries the leader's client address: the node that has it, 0 if none. */
static uint32_t node_of_address(const struct node *n, struct kv_bytes text)
{
    char address[ADDRESS_TEXT_BYTES];
    uint32_t i;

    for (i = 0; i < n->map.nodes_count; i++) {
        (void)address_print(n->map.nodes[i].host, n->map.nodes[i].client_port, address);
        if (kv_bytes_equal(text, kv_bytes_str(address))) {
            return n->map.nodes[i].id;
        }
    }
    return 0;
}

static void forward_later(struct node *n, struct request *req)
{
    n->router->stats.retries++;
    back_off(n, req);
    req->tries++;
    router_wait_push(n, req, req->group);
}

/* That node does not lead, or is gone: another way, after a pause. */
static void forward_again(struct node *n, struct request *req, uint32_t hint)
{
    leader_cache_missed(n, req->group, req->sent_to, hint);
    forward_later(n, req);
}

/* May it be sent again although it may have been done? An owner that asks again,
 * as the same owner, finds its token or its place; a numbered run its receipt;
 * a part of a transaction its vote or its end; a step of a move its effect. */
static bool may_repeat(const struct request *req)
{
    return !req->is_write || rpc_method_repeat(req->rpc.method) == RPC_REPEAT_ALWAYS ||
           req->may_resend ||
           (req->origin == REQ_FROM_REDIS && req->rpc.options.session != 0);
}

void router_new_leader(struct node *n, group_id group, uint32_t leader)
{
    for (uint32_t i = 0; leader != 0 && i < STORE_NODES_MAX; i++) {
        struct request *req = n->router->forwarded[i].head;

        while (req != NULL && req->sent_to != leader) {
            struct request *next = req->next;

            if (req->group == group && may_repeat(req)) {
                req->may_be_held = req->may_be_held || req->is_write;
                forward_remove(n, req);
                forward_again(n, req, leader);
            }
            req = next;
        }
    }
    router_wake(n, group);
}

void router_forward_done(struct node *n, uint32_t from_node, uint64_t forward_id,
                         struct kv_bytes tail)
{
    struct router *r = n->router;
    struct request *req = idmap_find(&r->forwards, forward_id);
    struct kv_bytes text;
    int code;

    if (req == NULL || req->sent_to != from_node) {
        r->stats.forwards_stale +=
            !n->hooks->peer_reply(n, from_node, forward_id, tail);
        return;
    }
    forward_remove(n, req);
    if (req->message.len >= FLOW_FREE_BYTES) {
        router_wake(n, req->group); /* Other large writes may wait for the link. */
    }
    code = rpc_tail_error(tail, &text);
    if (code == KV_EBUSY && req->is_write &&
        rpc_error_detail_parse(code, text).cause == RPC_CAUSE_OVERLOAD) {
        peers_forward_refused(n, from_node);
    }
    if (code == KV_ENOTLEADER) {
        forward_again(n, req, node_of_address(n, text));
    } else if (code == KV_ENOLEADER) {
        forward_again(n, req, 0);
    } else if (code == KV_EUNKNOWN && req->is_write && may_repeat(req) &&
               rpc_error_detail_parse(code, text).cause != RPC_CAUSE_NO_VALUES) {
        /* A leader says so, too, when the deadline passes. A node without a replica
         * that forgot him would know none until the next STATE. */
        req->may_be_held = true;
        forward_later(n, req);
    } else if (once_restamp(n, req, code, text)) {
        forward_later(n, req);
    } else if (range_resubmit(n, req) == REQUEST_PASSED) {
        reply_tail(req, tail);
    }
}

void router_forward_unsent(struct node *n, uint32_t node, uint64_t first_id)
{
    struct router *r = n->router;
    uint32_t position = node_position(n, node);
    struct request *req = position == UINT32_MAX ? NULL : r->forwarded[position].head;

    while (req != NULL) {
        struct request *next = req->next;

        if (req->sent_forward_id >= first_id) {
            forward_remove(n, req);
            forward_again(n, req, 0);
        }
        req = next;
    }
}

void router_link_lost(struct node *n, uint32_t node)
{
    struct router *r = n->router;
    uint32_t position = node_position(n, node);
    struct request *req = position == UINT32_MAX ? NULL : r->forwarded[position].head;

    while (req != NULL) {
        struct request *next = req->next;

        forward_remove(n, req);
        if (!may_repeat(req)) {
            r->stats.forwards_unknown++;
            reply_error(
                req, KV_EUNKNOWN,
                "group %u: the link to node %u was lost after the write was sent; read "
                "the key to see whether the write was applied",
                req->group, node);
        } else {
            req->may_be_held = req->is_write;
            if (peers_is_up(n, node)) {
                forward_later(n, req); /* Only the control link: it may still lead. */
            } else {
                forward_again(n, req, 0);
            }
        }
        req = next;
    }
}

/* ---- time ---- */

/* True for a write that waits for a silent former leader, although its client could
 * safely send it to the new one. */
static bool is_due_for_client_retry(const struct node *n, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    bool is_deduplicated = o->session != 0 || (o->has & RPC_OPT_BIT(RPC_OPT_idem)) != 0;
    uint32_t leader;

    if (!is_deduplicated || may_repeat(req) || peers_is_responsive(n, req->sent_to)) {
        return false;
    }
    leader = leader_cache_find(n, req->group);
    return leader != 0 && leader != req->sent_to;
}

void router_forwarded_sweep(struct node *n)
{
    struct router *r = n->router;
    uint32_t i;

    for (i = 0; i < STORE_NODES_MAX; i++) {
        struct request *req = r->forwarded[i].head;

        while (req != NULL) {
            struct request *next = req->next;
            bool is_late = n->now_ms >= req->deadline_ms;

            if (is_late || is_due_for_client_retry(n, req)) {
                forward_remove(n, req);
                r->stats.forwards_unknown += req->is_write ? 1 : 0;
                reply_error(
                    req, req->is_write ? KV_EUNKNOWN : KV_ETIMEOUT,
                    "group %u: no reply from node %u before %s", req->group,
                    req->sent_to,
                    is_late ? "the deadline"
                            : "it lost its leadership; send the same request again");
            }
            req = next;
        }
    }
}
