/* server/request/router.c - finds the leader for a request, or lets it wait for one. */
#include "server/cluster/change.h"
#include "server/group/group.h"
#include "server/request/router_internal.h"

#include <stdio.h>

#include "common/base/err.h"
#include "common/util/address.h"
#include "rpc/feature_level.h"
#include "common/util/idmap.h"
#include "server/handlers.h"
#include "server/request/count.h"
#include "server/request/cut_off.h"
#include "server/request/index_read.h"
#include "server/node_parts.h"
#include "server/cluster/leader_cache.h"
#include "server/peer/peers.h"
#include "server/request/level_gate.h"
#include "server/request/range.h"
#include "server/request/reply.h"
#include "server/stages.h"
#include "server/request/admission.h"
#include "server/txn/coordinator.h"

enum {
    ROUTER_FORWARD_SWEEP_MS = 50,
};

/* ---- life ---- */

int router_new(struct node *n, uint32_t requests_max, struct router **out)
{
    struct router *r = kv_mem_zalloc(sizeof(*r));

    (void)n;
    if (r == NULL) {
        return KV_ENOMEM;
    }
    if (idmap_init(&r->forwards,
                   (uint32_t)priority_bound(PRIORITY_URGENT, requests_max)) != 0) {
        kv_mem_free(r);
        return KV_ENOMEM;
    }
    buf_init(&r->message, KV_REQUEST_BYTES_MAX);
    *out = r;
    return 0;
}

void router_free(struct router *r)
{
    uint32_t i;

    if (r == NULL) {
        return;
    }
    for (i = 0; i < ROUTER_LISTS; i++) {
        while (r->waiting[i].head != NULL) {
            struct request *req = r->waiting[i].head;

            request_list_remove(&r->waiting[i], req);
            reply_error(req, KV_ENOLEADER, "the node has stopped");
        }
    }
    for (i = 0; i < STORE_NODES_MAX; i++) {
        while (r->forwarded[i].head != NULL) {
            struct request *req = r->forwarded[i].head;

            request_list_remove(&r->forwarded[i], req);
            reply_error(req, req->is_write ? KV_EUNKNOWN : KV_ENOLEADER,
                        "the node has stopped");
        }
    }
    idmap_close(&r->forwards);
    buf_close(&r->message);
    kv_mem_free(r);
}

/* ---- waiting ---- */

void router_wake(struct node *n, group_id group)
{
    struct router *r = n->router;

    if (r->waiting[group].head != NULL) {
        r->woken[group / 64] |= (uint64_t)1 << (group % 64);
    }
}

void router_wake_all(struct node *n)
{
    memcpy(n->router->woken, n->router->lists_waiting, sizeof(n->router->woken));
}

void router_wait_push(struct node *n, struct request *req, uint32_t list)
{
    struct router *r = n->router;

    if (r->waiting[list].count >=
        priority_bound(req->priority, n->config.waiting_max)) {
        admission_reply(req, r->waiting[list].count,
                        "too many requests are waiting for a leader; try again later");
        return;
    }
    stages_enter(req, TRACE_QUEUE, node_recent_us(n));
    req->stages.passed_to = 0;
    request_move(req, REQ_WAITING);
    request_list_push(&r->waiting[list], req);
    r->lists_waiting[list / 64] |= (uint64_t)1 << (list % 64);
    r->waiting_count++;
}

static void wait_remove(struct router *r, struct request *req, uint32_t list)
{
    request_list_remove(&r->waiting[list], req);
    r->waiting_count--;
    if (r->waiting[list].head == NULL) {
        r->lists_waiting[list / 64] &= ~((uint64_t)1 << (list % 64));
    }
}

/* ---- answers of the router's own ---- */

static void answer_may_be_held(struct request *req)
{
    if (request_is_redis_batch(req) || req->may_resend) {
        reply_error(
            req, KV_EUNKNOWN,
            "group %u: no reply before the deadline; read the key to see whether the "
            "write was applied",
            req->group);
        return;
    }
    reply_error(
        req, KV_EUNKNOWN,
        "group %u: no reply before the deadline, and the lock may be held; retry as "
        "the same owner, or release the lock",
        req->group);
}

void router_send_to(struct node *n, struct request *req, uint32_t leader)
{
    const struct map_node *m = map_node_find(&n->map, leader);
    char address[ADDRESS_TEXT_BYTES];

    if (req->may_be_held && req->origin == REQ_FROM_PEER) {
        answer_may_be_held(req); /* The other node asks the next leader. */
    } else if (m == NULL) {
        reply_error(req, KV_ENOLEADER, "group %u: this node knows no leader; try again",
                    req->group);
    } else {
        (void)address_print(m->host, m->client_port, address);
        reply_error(req, KV_ENOTLEADER, "%s", address);
    }
}

enum request_verdict router_admit_closed(struct node *n, struct request *req)
{
    enum rpc_kind kind;

    if (req->rpc.options.restore == n->map.closed) {
        return REQUEST_PASSED;
    }
    kind = rpc_method_kind(req->rpc.method);
    if (kind == RPC_KIND_NODE || kind == RPC_KIND_GROUP || req->is_part) {
        return REQUEST_PASSED;
    }
    if (req->may_be_held) {
        answer_may_be_held(req);
    } else if (req->rpc.options.restore == 0 && n->map.closed == MAP_AWAITS_RESTORE) {
        reply_error(req, KV_ENOLEADER,
                    "the cluster is being restored and accepts requests when the "
                    "restore completes (id %016llx); start it with: kvctl restore FILE",
                    (unsigned long long)n->map.closed);
    } else if (req->rpc.options.restore == 0) {
        reply_error(
            req, KV_ENOLEADER,
            "the cluster is being restored and accepts requests when the restore "
            "completes; if kvctl restore has exited, run it again");
    } else {
        reply_error(req, KV_ENOLEADER,
                    "node %u has no record that the cluster is closed for this restore",
                    n->config.id);
    }
    return REQUEST_TAKEN;
}

/* Even a stale read needs the leader if the local replica is halted. */
static const char *late_remedy(const struct node *n, group_id id)
{
    const struct group *g = node_group(n, id);
    const char *outdated = peers_outdated(n);

    if (g != NULL && group_halted(g) != 0) {
        return "this node's replica is halted; for the reason, run: kvctl check";
    }
    if (outdated != NULL) {
        return outdated;
    }
    return "check that a majority of its nodes is up and reachable: kvctl status";
}

/* The deadline passed while it waited: certainly not done. */
static void answer_late(struct node *n, struct request *req, uint32_t list)
{
    struct rpc_error view;

    if (req->may_be_held) {
        answer_may_be_held(req);
    } else if (list == ROUTER_NO_GROUP) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                    serving_brief_bytes(n), serving_text(n));
    } else if (rpc_method_changes_map(req->rpc.method) &&
               change_lacks_quorum(n, &view)) {
        reply_error(req, view.code, "%s", view.text);
    } else if (leader_cache_find(n, list) == 0 && cut_off_explain(n, list, &view)) {
        reply_error(req, KV_ENOLEADER, "group %u: no leader before the deadline; %s",
                    list, view.text);
    } else if (leader_cache_find(n, list) == 0) {
        reply_error(req, KV_ENOLEADER, "group %u: no leader before the deadline; %s",
                    list, late_remedy(n, list));
    } else {
        reply_error(req, KV_ETIMEOUT,
                    "group %u: the deadline passed before the request was sent; %s",
                    list, late_remedy(n, list));
    }
}

/* ---- routing ---- */

/* A node that has a replica of the group, for a read that need not see the leader:
 * the leader if it is known, else one after the other. 0: none can be asked now. */
static uint32_t replica_node(const struct node *n, const struct request *req)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)req->group);
    uint32_t leader = leader_cache_find(n, req->group);
    uint32_t i, at;

    if (req->tries == 0 && leader != 0 && leader != n->config.id &&
        peers_is_responsive(n, leader)) {
        return leader;
    }
    for (i = 0; mg != NULL && i < mg->replicas_count; i++) {
        at = mg->replicas[(i + req->tries) % mg->replicas_count].node;
        if (at != n->config.id && peers_is_responsive(n, at)) {
            return at;
        }
    }
    return 0;
}

/* A read of level session or stale: any replica will do. One that passes goes to the
 * leader, which knows more than the replica that was asked. */
static enum request_verdict route_local(struct node *n, struct request *req,
                                        struct group *g)
{
    enum rpc_level level = req->rpc.options.level;
    uint32_t other;

    if (req->is_write || (level != RPC_SESSION && level != RPC_STALE)) {
        return REQUEST_PASSED;
    }
    if (g != NULL) {
        node_group_touch(n, req->group);
        return group_submit_local(g, req);
    }
    if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward) {
        return REQUEST_PASSED;
    }
    other = req->retry_ms > n->now_ms ? 0 : replica_node(n, req);
    if (other == 0) {
        router_wait_push(n, req, req->group);
    } else {
        router_forward(n, req, other);
    }
    return REQUEST_TAKEN;
}

/* A request for the replicas of the node that it names, which is not this one. */
static void route_to_node(struct node *n, struct request *req)
{
    if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward) {
        router_send_to(n, req, req->rpc.node);
    } else if (req->retry_ms > n->now_ms || !peers_is_responsive(n, req->rpc.node)) {
        if (cut_off_admit(n, req, req->group) == REQUEST_PASSED) {
            router_wait_push(n, req, req->group);
        }
    } else {
        router_forward(n, req, req->rpc.node);
    }
}

enum request_verdict router_hand_over(struct node *n, struct request *req)
{
    if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward || req->tries > 0 ||
        n->now_ms >= req->deadline_ms) {
        return REQUEST_PASSED;
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;
        uint32_t leader = leader_cache_find(n, group);

        if (leader != 0 && leader != n->config.id && peers_is_responsive(n, leader)) {
            req->group = group;
            router_forward(n, req, leader);
            return REQUEST_TAKEN;
        }
    }
    return REQUEST_PASSED;
}

/* Takes a request whose router_hand_over() has failed. No single group may answer it,
 * so it starts again at this node. */
static enum request_verdict route_back(struct node *n, struct request *req)
{
    if (req->is_part ||
        (req->rpc.method != RPC_KV_RANGE && req->rpc.method != RPC_KV_COUNT)) {
        return REQUEST_PASSED;
    }
    req->retry_ms = 0;
    if (req->rpc.method == RPC_KV_RANGE) {
        range_submit(n, req);
    } else {
        count_submit(n, req);
    }
    return REQUEST_TAKEN;
}

/* Where a request goes now. It is in no list. A put or a linearizable get passes the
 * special cases, and then goes to the local replica or to the leader's node. */
static void route(struct node *n, struct request *req)
{
    struct group *g = node_group(n, req->group);
    uint32_t leader;

    if (req->rpc.method == RPC_CLUSTER_CHECK_ROWS ||
        req->rpc.method == RPC_KV_HISTORY) {
        route_to_node(n, req);
        return;
    }
    if (route_back(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (router_admit_closed(n, req) == REQUEST_TAKEN ||
        route_local(n, req, g) == REQUEST_TAKEN) {
        return;
    }
    if (req->is_cross && !req->is_write &&
        coordinator_read_submit(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (g != NULL && group_is_leader(g)) {
        if (req->retry_ms > n->now_ms) {
            router_wait_push(n, req, req->group); /* It backs off after a failure. */
        } else if (!req->is_part || index_read_submit(n, req) == REQUEST_PASSED) {
            node_group_touch(n, req->group);
            group_submit(g, req);
        }
        return;
    }
    leader = leader_cache_find(n, req->group);
    if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward) {
        /* It must not be forwarded, so its sender is told who leads. */
        router_send_to(n, req, leader == n->config.id ? 0 : leader);
    } else if (leader == 0 || leader == n->config.id || req->retry_ms > n->now_ms ||
               !peers_is_responsive(n, leader)) {
        /* No leader can be asked now. Each sweep of the waiting requests comes here
         * again. */
        if (cut_off_admit(n, req, req->group) == REQUEST_PASSED) {
            router_wait_push(n, req, req->group);
        }
    } else if (req->is_write && req->priority != PRIORITY_URGENT &&
               !router_link_admits(n, req, leader)) {
        router_link_await(n, req, leader); /* The link to the leader is full. */
    } else if (index_read_submit(n, req) == REQUEST_PASSED) {
        /* It is no read that this node's replica can serve. */
        router_forward(n, req, leader);
    }
}

/* The group that a request is for: of its key, or named; ROUTER_NO_GROUP without a map.
 * False: the request named one that is not there, and was taken care of. */
static bool group_find(struct node *n, struct request *req)
{
    bool is_for_group = rpc_method_kind(req->rpc.method) == RPC_KIND_GROUP;
    bool has_group_param = handler_is(req->rpc.method, HANDLER_NAMES_GROUP);
    uint16_t owner;

    if (is_for_group && !has_group_param &&
        (!handler_is(req->rpc.method, HANDLER_ANY_GROUP) ||
         req->group == NODE_META_GROUP)) {
        req->group = n->map_known ? NODE_META_GROUP : ROUTER_NO_GROUP;
        return true;
    }
    if (!has_group_param && !req->is_part) {
        owner = n->map_known ? n->map.slots[req->slot] : (uint16_t)RING_NO_GROUP;
        req->group = owner == RING_NO_GROUP ? ROUTER_NO_GROUP : owner;
        return true;
    }
    if (!req->is_part) {
        req->group = n->map_known ? req->rpc.group : ROUTER_NO_GROUP;
        if (!n->map_known) {
            return true;
        }
    }
    if (n->map_known && req->group < KV_GROUPS_MAX &&
        map_group_find(&n->map, (uint16_t)req->group) != NULL) {
        return true;
    }
    if (range_resubmit(n, req) == REQUEST_TAKEN) {
        return false;
    }
    if (req->is_part) {
        reply_error(req, KV_ENOLEADER, "group %u is not known to this node",
                    req->group);
        return false;
    }
    /* The majority may have added the group since this node was cut off. */
    if (cut_off_admit(n, req, NODE_META_GROUP) == REQUEST_PASSED) {
        reply_error(req, KV_EBADREQUEST, "there is no group %u", req->group);
    }
    return false;
}

void router_submit(struct node *n, struct request *req)
{
    bool is_new = req->phase == REQ_READING;

    if (n->phase == NODE_HALTED) {
        reply_error(req, KV_ENOLEADER, "the node has stopped");
        return;
    }
    if (level_gate_admit(n, req) == REQUEST_TAKEN ||
        (is_new && admission_admit_bulk(n, req) == REQUEST_TAKEN) ||
        !group_find(n, req)) {
        return;
    }
    if (n->now_ms >= req->deadline_ms) {
        answer_late(n, req, req->group);
        return;
    }
    if (req->group == ROUTER_NO_GROUP) {
        if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward) {
            answer_late(n, req, req->group);
        } else {
            router_wait_push(n, req, ROUTER_NO_GROUP);
        }
        return;
    }
    if (!is_new) {
        const struct group *g = node_group(n, req->group);

        /* A group gave it back: not again in this turn. */
        req->retry_ms = KV_MAX(req->retry_ms, n->now_ms + 1);
        if (req->origin == REQ_FROM_PEER && (g == NULL || !group_is_leader(g))) {
            uint32_t leader = leader_cache_find(n, req->group);

            router_send_to(n, req, leader == n->config.id ? 0 : leader);
            return;
        }
    }
    route(n, req);
}

/* Tries a list's requests again: all that may, or whose deadline has passed. */
static void list_try(struct node *n, uint32_t list, bool woken)
{
    struct router *r = n->router;
    uint32_t left = r->waiting[list].count;
    struct request *req = r->waiting[list].head;

    /* What goes back to the same list goes to its end: each is looked at once. */
    for (; left > 0 && req != NULL; left--) {
        struct request *next = req->next;

        if (n->now_ms >= req->deadline_ms) {
            wait_remove(r, req, list);
            answer_late(n, req, list);
        } else if (list == ROUTER_NO_GROUP ? n->map_known
                                           : woken || req->retry_ms <= n->now_ms) {
            wait_remove(r, req, list);
            if (woken) {
                req->retry_ms = 0;
            }
            if (list == ROUTER_NO_GROUP) {
                router_submit(n, req);
            } else if (n->map.last_group == 0 || group_find(n, req)) {
                route(n, req); /* Its slot may have moved. */
            }
        }
        req = next;
    }
}

bool router_flush(struct node *n)
{
    struct router *r = n->router;
    uint64_t todo[NODE_GROUP_WORDS];
    uint32_t cursor = 0;
    group_id list;
    bool any = false;

    memcpy(todo, r->woken, sizeof(todo));
    memset(r->woken, 0, sizeof(r->woken));
    while (node_bits_next(todo, &cursor, &list)) {
        if (list < ROUTER_LISTS && r->waiting[list].head != NULL) {
            any = true;
            list_try(n, list, true);
        }
    }
    return any;
}

/* ---- time ---- */

void router_tick(struct node *n)
{
    struct router *r = n->router;
    uint32_t cursor = 0;
    group_id list;

    if (r->waiting_count > 0 && n->now_ms >= r->sweep_ms) {
        r->sweep_ms = n->now_ms + ROUTER_SWEEP_MS;
        while (node_bits_next(r->lists_waiting, &cursor, &list)) {
            list_try(n, list, false);
        }
    }
    if (r->forwards.count > 0 && n->now_ms >= r->forward_sweep_ms) {
        r->forward_sweep_ms = n->now_ms + ROUTER_FORWARD_SWEEP_MS;
        router_forwarded_sweep(n);
    }
}

uint64_t router_deadline_ms(const struct node *n)
{
    const struct router *r = n->router;
    uint64_t first = r->waiting_count > 0 ? r->sweep_ms : UINT64_MAX;

    return r->forwards.count > 0 ? KV_MIN(first, r->forward_sweep_ms) : first;
}

void router_stats_get(const struct router *r, struct router_stats *out)
{
    *out = r->stats;
    out->waiting = r->waiting_count;
    out->forwarded = r->forwards.count;
}

void router_check(const struct router *r, bool is_quiet)
{
    uint32_t waiting = 0, forwarded = 0;

    for (uint32_t i = 0; i < ROUTER_LISTS; i++) {
        bool is_marked = (r->lists_waiting[i / 64] >> (i % 64) & 1) != 0;

        KV_ASSERT(is_marked == (r->waiting[i].head != NULL));
        request_list_check(&r->waiting[i]);
        waiting += r->waiting[i].count;
    }
    for (uint32_t i = 0; i < STORE_NODES_MAX; i++) {
        request_list_check(&r->forwarded[i]);
        forwarded += r->forwarded[i].count;
    }
    KV_ASSERT(waiting == r->waiting_count);
    KV_ASSERT(forwarded == r->forwards.count);
    KV_ASSERT_IMPLIES(is_quiet, waiting + forwarded == 0);
}

void router_memory_add(const struct router *r, struct memory_usage *u)
{
    memory_add(u, MEMORY_REQUESTS, r);
    memory_add(u, MEMORY_REQUESTS, r->forwards.cells);
    memory_add_buf(u, MEMORY_REQUESTS, &r->message);
}
