/* server/group/group_propose.c - a leader turns its queued writes into log entries. All
 * that arrived in one event loop iteration share a proposal.
 *
 *   queue ──proposal gates (write_path.c)──► batch ──Raft──► group_proposals.c
 *     ├──cannot commit in time (write_flow.h)──► BUSY
 *     └──deadline──► TIMEOUT;  no longer the leader──► router
 */
#include "server/group/group_store.h"
#include "server/group/write_path.h"

enum {
    RESERVE_PART = 16, /* Of the Raft window, for the leader's own entries. */
    RESERVE_MIN = 6,   /* More than the core keeps for itself. */
    RETRY_PART = 8,    /* Of a batch that the core has refused, for the next try. */
};

/* ---- one batch ---- */

struct kv_bytes group_propose_encode(struct group *g, const struct command *c,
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

/* Adds the write that has passed the gates. Returns false if it must wait for the next
 * batch. */
static bool batch_add(struct group *g, struct write_batch *b)
{
    size_t bytes = command_bytes(&b->command);
    struct kv_bytes payload;

    b->bytes += bytes;
    /* The first write always fits. Later ones already depend on an evaluated write. */
    if (b->bytes > g->options.limits.batch_bytes_max && b->count > 0 &&
        !b->is_evaluated) {
        return false;
    }
    payload = group_propose_encode(g, &b->command, bytes);
    if (payload.data == NULL) {
        return false;
    }
    b->items[b->count++] = (struct raft_proposal){.payload = payload};
    return true;
}

/* Encodes up to `max` writes from the front of the queue, where they stay. */
static void batch_fill(struct group *g, struct write_batch *b, uint32_t max)
{
    struct request *next;

    b->first_index = g->last.index + 1;
    b->count = b->evaluated_count = 0;
    b->bytes = 0;
    b->is_blocked = b->is_closed = false;
    arena_reset(&g->batch);
    for (struct request *req = g->queued.head;
         req != NULL && b->count < max && !b->is_closed; req = next) {
        next = req->next; /* A gate may take the request out of the queue. */
        b->is_evaluated = false;
        if (write_path_propose(g, req, b) == REQUEST_PASSED && !b->is_closed) {
            b->is_closed = !batch_add(g, b);
        }
    }
}

/* Moves the writes of an appended batch from the queue to the proposals. */
static void batch_appended(struct group *g, const struct write_batch *b, raft_term term)
{
    uint64_t now_us = node_clock_us(g->node);

    KV_ASSERT(g->last.term == term);
    for (uint32_t i = 0; i < b->count; i++) {
        struct request *req = request_list_pop(&g->queued);

        stages_enter(req, TRACE_DISK, now_us);
        request_move(req, REQ_PROPOSED);
        group_proposals_add(g, req, (struct raft_pos){b->first_index + i, term});
        write_path_proposed(g, req);
    }
    g->stats.proposals += b->count;
}

/* Proposes up to `max` queued writes. Returns 0 if the queue has become shorter,
 * KV_EAGAIN if its first write waits, KV_EBUSY if the core or the memory has no room,
 * or KV_ENOTLEADER. */
static int batch_propose(struct group *g, uint32_t max)
{
    struct raft_event ev = {.kind = RAFT_EV_PROPOSE};
    uint32_t queued = g->queued.count;
    raft_term term = g->term;
    struct write_batch b;
    int rc;

    batch_fill(g, &b, max);
    if (b.count == 0) {
        write_path_batch_ended(g, &b);
        if (g->queued.count < queued) {
            return 0;
        }
        return b.is_blocked ? KV_EAGAIN : KV_EBUSY;
    }
    ev.u.propose.items = b.items;
    ev.u.propose.count = b.count;
    rc = group_feed(g, &ev);
    write_path_batch_ended(g, &b);
    /* The core also reports damage that it met after it had appended the entries. */
    if (g->last.index + 1 < b.first_index + b.count) {
        KV_ASSERT(rc != 0);
        return rc;
    }
    batch_appended(g, &b, term);
    return 0;
}

/* ---- the queue ---- */

/* Returns how many more writes may be in flight. Clients leave a part of the core's
 * window to group_propose(), which they would otherwise starve. */
static uint32_t flight_room(const struct group *g)
{
    uint32_t window = g->options.limits.raft.window;
    uint32_t most = window - KV_MAX(window / RESERVE_PART, (uint32_t)RESERVE_MIN);
    raft_index used = g->last.index - KV_MIN(g->commit, g->durable);

    if (used >= most) {
        return 0;
    }
    return KV_MIN(most - (uint32_t)used, group_proposals_room(g));
}

/* Proposes batches until the queue is empty. `max` is the largest batch that the core
 * may take, and `count` the writes that the limits allow now. */
static void queue_propose(struct group *g)
{
    uint32_t max = g->options.limits.batch_max;

    while (g->queued.head != NULL && !g->propose_blocked) {
        /* Overload, a nearly full disk and a slow checkpoint each limit the batch. */
        uint32_t count = group_space_count(g, group_admission_count(g, max));
        int rc = KV_EBUSY;

        max = KV_MIN(max, flight_room(g));
        if (max > 0) {
            count = group_store_admit(g, KV_MIN(max, count));
        }
        if (count == 0) {
            return; /* Apply or group_store_deadline_ms() wakes the group. */
        }
        if (max > 0) {
            rc = batch_propose(g, count);
        }
        if (rc == KV_EAGAIN) {
            return; /* Apply, the disk or the next iteration wakes the group. */
        }
        if (rc == KV_EBUSY) {
            max /= RETRY_PART; /* The core takes all of a batch or nothing. */
            g->propose_blocked = max == 0;
        } else if (rc != 0) {
            /* A transfer is going on, or the role changed in this step. */
            g->handing_over = g->role == RAFT_LEADER;
            group_reroute_list(g, &g->queued, true);
        }
    }
}

void group_propose_flush(struct group *g)
{
    if (!group_is_leader(g)) {
        /* During a transfer, the router would return the writes at once. */
        group_reroute_list(g, &g->queued, g->handing_over);
        return;
    }
    if (write_path_holds(g)) {
        /* This wait says nothing about the group's capacity. */
        write_flow_hold(&g->flow, g->now_ms, false);
        return;
    }
    queue_propose(g);
    group_admission_shed(g);
}

void group_write_late(struct group *g, struct request *req)
{
    g->stats.not_done++;
    reply_error(req, KV_ETIMEOUT,
                "group %u: timed out before the write was appended to the log; %s",
                g->id, write_path_late_remedy(g));
}

void group_write_stopped(struct group *g, struct request *req)
{
    reply_error(req, KV_ENOLEADER, "group %u: %s; try another node", g->id,
                g->stop_reason);
}
