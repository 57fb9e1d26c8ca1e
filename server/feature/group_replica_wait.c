/* server/feature/group_replica_wait.c - delays the reply to a write with option w until
 * w voters have stored its entry.
 *
 * The write is already committed and applied, so it succeeds in any case. If leadership
 * changes, the deadline passes or too many replies are waiting, the reply is sent
 * early. It then reports how many replicas are known to have the entry, which may be
 * fewer than w.
 *
 * The reply to a step of a range delete also waits here while group_pace_waits(), which
 * delays the client's next step. */
#include "server/feature/group_replica_wait.h"

#include "server/feature/group_pace.h"
#include "server/request/quorum_rule.h"

enum {
    REPLICA_WAIT_BYTES_MAX = 8 * 1024 * 1024,
};

struct group_replica_wait {
    size_t bytes; /* Of the results of the waiting writes. */
};

GROUP_FEATURE_STATE(replica_wait);

/* Counts the voters that this leader knows to have the entry on disk. */
static uint32_t holders_of(const struct group *g, const struct raft_status *s,
                           raft_index index)
{
    const struct raft_config *c = group_config(g);
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        if (c->voters[i] == s->id && s->last_durable >= index) {
            count++;
        }
        for (uint32_t k = 0; k < s->peers_count; k++) {
            const struct raft_peer_status *p = &s->peers[k];

            if (p->id == c->voters[i] && !p->amnesiac && p->match >= index) {
                count++;
            }
        }
    }
    return count;
}

/* A committed entry is on at least W replicas. During a change of W only the smaller
 * value is certain, because the entry may have been committed before the change was
 * proposed. */
static uint32_t holders_min(const struct raft_config *c)
{
    uint32_t w = quorum_w_of(c->voters_count, c->w);

    if (c->voters_old_count == 0) {
        return w;
    }
    return KV_MIN(w, quorum_w_of(c->voters_old_count, c->w_old));
}

bool group_replica_wait_is_impossible(const struct group *g, const struct request *req)
{
    return req->rpc.options.w > group_config(g)->voters_count &&
           /* A decided transaction cannot be rejected. */
           req->rpc.method != RPC_TXN_END;
}

enum request_verdict group_replica_wait_admit(struct group *g, struct request *req)
{
    if (!group_replica_wait_is_impossible(g, req)) {
        return REQUEST_PASSED;
    }
    reply_error(req, KV_EBADQUORUM,
                "group %u: w is %u, but the group has %u voters; nothing was changed",
                g->id, req->rpc.options.w, group_config(g)->voters_count);
    return REQUEST_TAKEN;
}

static void wait_begin(struct group *g, struct request *req)
{
    stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
    group_wait(g, &g->waiting.replicas, req);
    g->replica_wait_state->bytes += req->arena.used_bytes;
}

void group_replica_wait_end(struct group *g, struct request *req)
{
    g->replica_wait_state->bytes -= req->arena.used_bytes;
    reply_result(req, req->held);
}

static bool is_paced(const struct group *g, const struct reply_result *r)
{
    return r->more && group_pace_waits(g);
}

enum request_verdict group_replica_wait_reply(struct group *g, struct request *req,
                                              const struct apply_result *r,
                                              struct reply_result *io_reply)
{
    (void)r;
    if (req->rpc.options.w == 0 && !is_paced(g, io_reply)) {
        return REQUEST_PASSED;
    }
    if (req->rpc.options.w != 0) {
        io_reply->at.replicas = holders_min(group_config(g));
    } else if (req->deadline_ms > g->now_ms) {
        /* Leaves time for the reply to reach the client. */
        req->deadline_ms -= (req->deadline_ms - g->now_ms) / 2;
        group_expire_by(g, req->deadline_ms);
    }
    req->held = NULL;
    if (g->replica_wait_state->bytes + req->arena.used_bytes <=
        REPLICA_WAIT_BYTES_MAX) {
        req->held = arena_alloc(&req->arena, sizeof *req->held);
    }
    if (req->held == NULL) {
        return REQUEST_PASSED; /* The reply then reports what is certain now. */
    }
    *req->held = *io_reply;
    wait_begin(g, req);
    return REQUEST_TAKEN;
}

void group_replica_wait_flush(struct group *g)
{
    struct request *req = g->waiting.replicas.head;
    struct raft_status s;

    if (req != NULL) {
        raft_status_get(g->raft, &s);
    }
    while (req != NULL) {
        struct request *next = req->next;
        bool leads = group_leads(g) && g->term == req->pos.term;

        if (leads && req->rpc.options.w != 0) {
            req->held->at.replicas =
                KV_MAX(req->held->at.replicas, holders_of(g, &s, req->pos.index));
        }
        if (!leads ||
            (req->held->at.replicas >= req->rpc.options.w && !is_paced(g, req->held))) {
            request_list_remove(&g->waiting.replicas, req);
            group_replica_wait_end(g, req);
        }
        req = next;
    }
}

void group_replica_wait_check(const struct group *g, bool is_quiet)
{
    const struct group_replica_wait *s = g->replica_wait_state;
    size_t bytes = 0;

    (void)is_quiet;
    for (const struct request *req = g->waiting.replicas.head; req != NULL;
         req = req->next) {
        bytes += req->arena.used_bytes;
    }
    KV_ASSERT(bytes == s->bytes);
}
