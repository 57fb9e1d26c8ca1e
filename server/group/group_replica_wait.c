/* server/group/group_replica_wait.c - delays the reply to a write with option w until w
 * voters have stored its entry.
 *
 * The write is already committed and applied, so it succeeds in any case. If leadership
 * changes, the deadline passes or too many replies are waiting, the reply is sent
 * early. It then reports how many replicas are known to have the entry, which may be
 * fewer than w. */
#include "server/group/group_internal.h"
#include "server/request/quorum_rule.h"

/* Counts the voters that this leader knows to have the entry on disk. */
static uint32_t holders_of(const struct group *g, const struct raft_status *s,
                           raft_index index)
{
    const struct raft_config *c = group_config(g);
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        if (c->voters[i] == s->id) {
            count += s->last_durable >= index;
        }
        for (uint32_t k = 0; k < s->peers_count; k++) {
            const struct raft_peer_status *p = &s->peers[k];

            count += p->id == c->voters[i] && !p->amnesiac && p->match >= index;
        }
    }
    return KV_BUG(g->node->config, K36) ? c->voters_count : count;
}

bool group_held_refuses(const struct group *g, const struct request *req)
{
    return req->rpc.options.w > group_config(g)->voters_count &&
           /* A decided transaction cannot be rejected. */
           req->rpc.method != RPC_TXN_END;
}

static void held_push(struct group *g, struct request *req)
{
    stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
    request_list_push(&g->held, req);
    g->held_bytes += req->arena.used_bytes;
}

/* Sends the reply. The request must not be in a list. */
static void held_end(struct group *g, struct request *req)
{
    g->held_bytes -= req->arena.used_bytes;
    reply_result(req, req->held);
}

void group_held_reply(struct group *g, struct request *req,
                      const struct reply_result *r)
{
    const struct raft_config *c = group_config(g);
    struct reply_result least = *r;

    if (req->rpc.options.w == 0) {
        reply_result(req, r);
        return;
    }
    /* The entry is committed, so at least W replicas have it. During a change of W only
     * the smaller value is certain, because the entry may have been committed before
     * the change was proposed. */
    least.at.replicas = quorum_w_of(c->voters_count, c->w);
    if (c->voters_old_count > 0) {
        least.at.replicas =
            KV_MIN(least.at.replicas, quorum_w_of(c->voters_old_count, c->w_old));
    }
    req->held = g->held_bytes + req->arena.used_bytes > GROUP_HELD_BYTES_MAX
                    ? NULL
                    : arena_alloc(&req->arena, sizeof *req->held);
    if (req->held == NULL) {
        reply_result(req, &least);
        return;
    }
    *req->held = least;
    held_push(g, req);
}

void group_held_flush(struct group *g)
{
    struct request *req = g->held.head;
    struct raft_status s;

    if (req != NULL) {
        raft_status_get(g->raft, &s);
    }
    while (req != NULL) {
        struct request *next = req->next;
        bool leads = group_leads(g) && g->term == req->pos.term;

        if (leads) {
            req->held->at.replicas =
                KV_MAX(req->held->at.replicas, holders_of(g, &s, req->pos.index));
        }
        if (!leads || req->held->at.replicas >= req->rpc.options.w) {
            request_list_remove(&g->held, req);
            held_end(g, req);
        }
        req = next;
    }
}

void group_held_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request_list late = request_list_expire(&g->held, now_ms, io_next_ms);
    struct request *req;

    while ((req = request_list_pop(&late)) != NULL) {
        held_end(g, req);
    }
}

void group_held_end_all(struct group *g)
{
    struct request *req;

    while ((req = request_list_pop(&g->held)) != NULL) {
        held_end(g, req);
    }
}
