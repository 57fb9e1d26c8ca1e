/* server/group/group_proposals.c - the writes that wait for their log entries, in a
 * ring that is indexed by the entry's index.
 *
 *   added ──its index is applied, with its term──► its result (group_reply.c)
 *     ├──its index is applied with another term──► certainly not applied: router
 *     └──deadline, stop, or a snapshot covers its index──► UNKNOWN
 */
#include "server/group/group_internal.h"

static struct request **ring_slot(struct group *g, raft_index index)
{
    return &g->ring[index % g->options.limits.ring_max];
}

/* Requests of an older term may wait beyond the end of a log that was truncated since,
 * or far before it. */
uint32_t group_proposals_room(const struct group *g)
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

void group_proposals_add(struct group *g, struct request *req, struct raft_pos pos)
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

struct request *group_proposals_take(struct group *g, raft_index index)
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

void group_proposals_stage(struct group *g, raft_index after, raft_index upto,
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

void group_proposals_outdated(struct group *g, raft_index after, raft_term term)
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

void group_proposals_lost(struct group *g, raft_index index)
{
    while (g->proposed_count > 0 && g->ring_begin <= index) {
        raft_index at = g->ring_begin;

        if (at >= g->ring_end) {
            break;
        }
        end_chain_unknown(
            g, group_proposals_take(g, at),
            "this node fell behind and installed a snapshot that covers the write's "
            "log index");
    }
}

/* ---- deadlines and stops ---- */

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

void group_proposals_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    for (raft_index i = g->ring_begin; g->proposed_count > 0 && i < g->ring_end; i++) {
        expire_slot(g, ring_slot(g, i), now_ms, io_next_ms);
    }
}

void group_proposals_stop(struct group *g)
{
    for (raft_index i = g->ring_begin; g->proposed_count > 0 && i < g->ring_end; i++) {
        end_chain_unknown(g, group_proposals_take(g, i), g->stop_reason);
    }
}
