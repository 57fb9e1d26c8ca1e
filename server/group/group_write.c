/* server/group/group_write.c - writes in, one PROPOSE per turn out.
 *
 *   queued ──PROPOSE──► ring[index] ──applied, own term──► done
 *     │                    ├──applied, another term──► certainly not done: router
 *     │                    └──deadline, or the index went by in a snapshot──► UNKNOWN
 *     ├──cannot commit in time (write_flow.h)──► BUSY
 *     ├──an earlier attempt is in the log──► waits for it (group_retry.h)
 *     └──deadline──► TIMEOUT (nothing was appended);  not leader──► router
 */
#include "rpc/feature_level.h"
#include "server/apply/initial_rev.h"
#include "server/cluster/change.h"
#include "server/condition.h"
#include "server/feature/fill.h"
#include "server/feature/group_barrier.h"
#include "server/feature/group_eval.h"
#include "server/feature/group_replica_wait.h"
#include "server/feature/group_retry.h"
#include "server/feature/group_time.h"
#include "server/group/group_store.h"
#include "server/legacy/raise_rule.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_lock.h"
#include "server/request/admission.h"
#include "server/request/router.h"
#include "server/reshard/group_move.h"
#include "server/txn/coordinator.h"
#include "server/txn/group_txn.h"
#include "server/txn/group_txn_wait.h"

enum {
    RESERVE_PART = 16, /* Of the Raft window, for the leader's own entries. */
    RESERVE_MIN = 6,   /* More than the core keeps for itself. */
};

/* ---- the ring of proposed writes ---- */

static struct request **ring_slot(struct group *g, raft_index index)
{
    return &g->ring[index % g->options.limits.ring_max];
}

/* Indexes that may still be proposed with a request. Requests of an older term may
 * wait at indexes behind the end of a log that was cut since, or far before it. */
static uint32_t ring_room(const struct group *g)
{
    raft_index next = g->last.index + 1;
    raft_index begin = g->proposed_count == 0 ? next : KV_MIN(g->ring_begin, next);
    raft_index end = g->proposed_count == 0 ? next : KV_MAX(g->ring_end, next);

    if (end - begin > g->options.limits.ring_max ||
        next - begin >= g->options.limits.ring_max) {
        return 0;
    }
    return (uint32_t)(begin + g->options.limits.ring_max - next);
}

static void ring_put(struct group *g, struct request *req, struct raft_pos pos)
{
    struct request **slot = ring_slot(g, pos.index);

    req->pos = pos;
    if (g->proposed_count == 0) {
        g->ring_begin = pos.index;
        g->ring_end = pos.index + 1;
    }
    g->ring_begin = KV_MIN(g->ring_begin, pos.index);
    g->ring_end = KV_MAX(g->ring_end, pos.index + 1);
    KV_ASSERT(g->ring_end - g->ring_begin <= g->options.limits.ring_max);
    req->next = *slot; /* An older term's request may still be undecided there. */
    *slot = req;
    g->proposed_count++;
}

bool group_write_is_waiting(const struct group *g, raft_index index)
{
    return g->proposed_count > 0 && index >= g->ring_begin && index < g->ring_end &&
           g->ring[index % g->options.limits.ring_max] != NULL;
}

struct request *group_write_take(struct group *g, raft_index index)
{
    struct request *chain;

    if (g->proposed_count == 0 || index < g->ring_begin || index >= g->ring_end) {
        return NULL;
    }
    chain = *ring_slot(g, index);
    *ring_slot(g, index) = NULL;
    for (const struct request *req = chain; req != NULL; req = req->next) {
        KV_ASSERT(req->pos.index == index);
        request_fetch_rest(req);
        g->proposed_count--;
    }
    if (index == g->ring_begin) {
        g->ring_begin++;
    }
    return chain;
}

void group_write_stage(struct group *g, raft_index after, raft_index upto,
                       enum trace_stage next)
{
    for (raft_index i = KV_MAX(g->ring_begin, after + 1);
         g->proposed_count > 0 && i <= upto && i < g->ring_end; i++) {
        for (struct request *req = *ring_slot(g, i); req != NULL; req = req->next) {
            if (next == TRACE_APPLY) {
                request_fetch(req);
            }
            if (next == TRACE_APPLY && req->stages.now == TRACE_DISK) {
                req->stages.now = TRACE_PEERS; /* They were enough without this disk. */
            }
            if (req->stages.now < next) {
                stages_enter(req, next, node_recent_us(g->node));
            }
        }
    }
}

void group_write_outdated(struct group *g, raft_index after, raft_term term)
{
    for (raft_index i = KV_MAX(g->ring_begin, after + 1);
         g->proposed_count > 0 && i < g->ring_end; i++) {
        struct request **at = ring_slot(g, i);

        while (*at != NULL) {
            struct request *req = *at;

            if (req->pos.term >= term) {
                at = &req->next;
                continue;
            }
            *at = req->next;
            req->next = NULL;
            g->proposed_count--;
            g->stats.not_done++;
            group_reroute(g, req, false);
        }
    }
}

void group_write_end_unknown(struct group *g, struct request *req, const char *why)
{
    if (!req->is_write) {
        g->stats.not_done++;
        reply_error(req, KV_ETIMEOUT,
                    "group %u: the read's fencing token was not recorded in time: %s",
                    g->id, why);
        return;
    }
    g->stats.unknown++;
    reply_error(req, KV_EUNKNOWN,
                "group %u: %s; read the key to see whether it was applied", g->id, why);
}

static void end_chain_unknown(struct group *g, struct request *chain, const char *why)
{
    while (chain != NULL) {
        struct request *req = chain;

        chain = req->next;
        req->next = NULL;
        group_write_end_unknown(g, req, why);
    }
}

void group_write_lost(struct group *g, raft_index index)
{
    while (g->proposed_count > 0 && g->ring_begin <= index) {
        raft_index at = g->ring_begin;

        if (at >= g->ring_end) {
            break;
        }
        end_chain_unknown(
            g, group_write_take(g, at),
            "this node fell behind and installed a snapshot that covers the write's "
            "log index");
    }
}

/* ---- proposing ---- */

/* The payload of a proposed command of `bytes`, in `batch`; NULL: no memory. */
static struct kv_bytes command_payload(struct group *g, const struct command *c,
                                       size_t bytes)
{
    uint8_t *payload = arena_alloc(&g->batch, bytes);

    KV_ASSERT(command_may_propose(c->kind, g->node->map.level));
    if (payload == NULL) {
        return kv_bytes(NULL, 0);
    }
    command_encode(c, payload);
    return kv_bytes(payload, bytes);
}

/* Queued writes on their way into one PROPOSE. */
struct batch {
    struct raft_proposal items[RAFT_PROPOSALS_MAX];
    uint32_t count;
    uint32_t runs; /* The first ones: `pending` does not know the others yet. */
    bool waits;    /* The next one is a run that cannot be evaluated now. */
};

/* Returns true if the write must not be proposed now, and has left the queue. */
static bool batch_defers(struct group *g, struct request *req)
{
    if (g->node->map.last_group != 0 && group_move_defers(g, req)) {
        return true;
    }
    return group_barrier_holds(g) && group_barrier_defer(g, req);
}

/* Encodes up to `max` of them, oldest first. */
static void batch_encode(struct group *g, struct batch *b, uint32_t max)
{
    struct request *next;
    size_t bytes = 0;

    b->count = b->runs = 0;
    b->waits = false;
    arena_reset(&g->batch);
    for (struct request *req = g->queued.head; req != NULL && b->count < max;
         req = next) {
        bool is_run = request_is_redis_batch(req);
        raft_index earlier;
        struct command c;
        size_t len;
        int rc = 0;

        next = req->next;
        if (batch_defers(g, req)) {
            continue;
        }
        earlier = group_retry_note(g, req, g->last.index + b->count + 1);
        if (earlier > g->last.index) {
            return; /* It is in this batch, which may still fail. */
        }
        if (earlier != 0) {
            request_list_remove(&g->queued, req);
            group_retry_wait(g, req, earlier);
            continue;
        }
        if (is_run &&
            (b->runs < b->count || bytes > g->options.limits.batch_bytes_max)) {
            return;
        }
        if (is_run) {
            rc = group_eval_command(g, req, g->last.index + b->count, &c);
        } else {
            group_command_of(g, req, &c);
        }
        b->waits = rc != 0;
        if (rc != 0) {
            return;
        }
        if (!is_run &&
            (group_txn_wait_has_holders(g) || c.kind == COMMAND_TXN_PREPARE) &&
            group_txn_wait_write(g, req, &c, g->last.index + b->count + 1)) {
            continue;
        }
        if (fill_is_asked(req)) {
            fill_put(g, req, &c);
        } else if (fill_has_keys(g)) {
            fill_end_command(g, &c, g->last.index + b->count + 1);
        }
        b->runs += is_run;
        len = command_bytes(&c);
        bytes += len;
        if (!is_run && b->count > 0 && bytes > g->options.limits.batch_bytes_max) {
            return;
        }
        b->items[b->count] =
            (struct raft_proposal){.payload = command_payload(g, &c, len)};
        if (b->items[b->count].payload.data == NULL) {
            return;
        }
        b->count++;
    }
}

/* Proposes up to `max` queued writes. 0, KV_ENOTLEADER, KV_EBUSY: none was taken;
 * KV_EAGAIN: the first one waits. */
static int propose_some(struct group *g, uint32_t max)
{
    struct raft_event ev = {.kind = RAFT_EV_PROPOSE};
    struct raft_pos pos = {g->last.index, g->term};
    uint32_t queued = g->queued.count, count;
    uint64_t now_us;
    struct batch b;
    int rc;

    batch_encode(g, &b, max);
    count = b.count;
    if (count == 0 && (b.waits || g->queued.count < queued)) {
        group_txn_wait_proposed(g);
        return g->queued.count < queued ? 0 : KV_EAGAIN;
    }
    ev.u.propose.items = b.items;
    ev.u.propose.count = count;
    rc = count == 0 ? KV_EBUSY : group_feed(g, &ev); /* Else no memory for one. */
    group_txn_wait_proposed(g);
    if (g->last.index < pos.index + b.runs) {
        group_eval_forget(g);
    }
    if (count == 0) {
        return rc;
    }
    if (rc != 0 && g->last.index < pos.index + count) {
        return rc; /* Else it met damage as well, and has appended them all the same. */
    }
    KV_ASSERT(g->last.index >= pos.index + count && g->last.term == pos.term);
    now_us = node_clock_us(g->node);
    for (uint32_t i = 0; i < count; i++) {
        struct request *req = request_list_pop(&g->queued);

        stages_enter(req, TRACE_DISK, now_us);
        request_move(req, REQ_PROPOSED);
        pos.index++;
        ring_put(g, req, pos);
        if (fill_is_asked(req)) {
            fill_put_appended(g, req);
        }
    }
    g->stats.proposals += count;
    return 0;
}

/* Returns how many more writes may be in flight. Clients leave a part of the core's
 * window to group_propose(), which they would otherwise starve. */
static uint32_t flight_room(const struct group *g)
{
    uint32_t window = g->options.limits.raft.window;
    uint32_t most = window - KV_MAX(window / RESERVE_PART, (uint32_t)RESERVE_MIN);
    raft_index used = g->last.index - KV_MIN(g->commit, g->durable);

    return used < most ? KV_MIN(most - (uint32_t)used, ring_room(g)) : 0;
}

static void propose_queued(struct group *g)
{
    uint32_t max = g->options.limits.batch_max;

    while (g->queued.head != NULL && !g->propose_blocked) {
        uint32_t fitting = group_space_count(g, group_admission_count(g, max));
        int rc;

        max = KV_MIN(max, flight_room(g));
        if (max > 0) {
            fitting = group_store_admit(g, KV_MIN(max, fitting));
        }
        if (fitting == 0) {
            return; /* Apply or group_store_deadline_ms() wakes the group. */
        }
        rc = max == 0 ? KV_EBUSY : propose_some(g, fitting);
        if (rc == KV_EAGAIN) {
            return; /* Apply, the disk or the next turn wakes the group. */
        }
        if (rc == KV_EBUSY && max > 1) {
            max /= 8; /* The core takes all of a batch or nothing. */
            g->propose_blocked = max == 0;
        } else if (rc == KV_EBUSY) {
            g->propose_blocked = true;
        } else if (rc != 0) {
            /* A transfer is going on, or the role changed in this step. */
            g->handing_over = g->role == RAFT_LEADER;
            group_reroute_list(g, &g->queued, true);
        }
    }
}

int group_propose(struct group *g, const struct command *c)
{
    return group_is_leader(g) && group_move_holds(g) ? KV_EBUSY
                                                     : group_propose_now(g, c);
}

int group_propose_now(struct group *g, const struct command *c)
{
    struct raft_proposal item;
    struct raft_event ev = {.kind = RAFT_EV_PROPOSE};

    if (!group_is_leader(g)) {
        return KV_ENOTLEADER;
    }
    if (group_time_holds_command(g, c)) {
        return KV_EBUSY;
    }
    if (raise_rule_is_due(g->node->map.level) &&
        (g->id != NODE_META_GROUP || c->kind != COMMAND_MAP_SET)) {
        return KV_EBUSY;
    }
    arena_reset(&g->batch);
    item.payload = command_payload(g, c, command_bytes(c));
    if (item.payload.data == NULL) {
        return KV_EBUSY;
    }
    ev.u.propose.items = &item;
    ev.u.propose.count = 1;
    return group_feed(g, &ev);
}

void group_write_flush(struct group *g)
{
    if (!group_is_leader(g)) {
        group_reroute_list(g, &g->queued, g->handing_over);
        return;
    }
    if (raise_rule_is_due(g->node->map.level)) {
        write_flow_hold(&g->flow, g->now_ms, false);
        return; /* The next map wakes the group. */
    }
    if (group_wants_slots(g)) {
        group_bootstrap_propose_slots(g);
        return; /* Requests wait until it is applied. */
    }
    if (group_owes_jump(g)) {
        group_bootstrap_propose_jump(g);
        return;
    }
    if (g->queued.head != NULL) {
        group_space_check_queued(g);
    }
    if (group_move_holds(g) || group_time_holds(g)) {
        /* This wait says nothing about capacity. */
        write_flow_hold(&g->flow, g->now_ms, false);
        return;
    }
    propose_queued(g);
    group_admission_shed(g);
}

/* ---- deadlines and the end ---- */

static void expire_slot(struct group *g, struct request **slot, uint64_t now_ms,
                        uint64_t *io_next_ms)
{
    struct request **link = slot;

    while (*link != NULL) {
        struct request *req = *link;

        if (req->deadline_ms > now_ms) {
            *io_next_ms = KV_MIN(*io_next_ms, req->deadline_ms);
            link = &req->next;
            continue;
        }
        *link = req->next;
        req->next = NULL;
        g->proposed_count--;
        group_write_end_unknown(
            g, req,
            group_leads(g)
                ? "timed out before enough replicas had stored the write"
                : "leadership changed, and the write timed out before its outcome "
                  "was known");
    }
}

void group_write_late(struct group *g, struct request *req)
{
    const char *remedy = raise_rule_is_due(g->node->map.level)
                             ? "writes need feature level 18; restart all nodes with "
                               "this kvd"
                             : "try again, or use a longer timeout";

    g->stats.not_done++;
    reply_error(req, KV_ETIMEOUT,
                "group %u: timed out before the write was appended to the log; %s",
                g->id, remedy);
}

void group_write_stopped(struct group *g, struct request *req)
{
    reply_error(req, KV_ENOLEADER, "group %u: %s; try another node", g->id,
                g->stop_reason);
}

void group_proposals_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    for (raft_index i = g->ring_begin; g->proposed_count > 0 && i < g->ring_end; i++) {
        expire_slot(g, ring_slot(g, i), now_ms, io_next_ms);
    }
}

void group_proposals_stop(struct group *g)
{
    for (raft_index i = g->ring_begin; g->proposed_count > 0 && i < g->ring_end; i++) {
        end_chain_unknown(g, group_write_take(g, i), g->stop_reason);
    }
}
